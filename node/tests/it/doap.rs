//! `heronry.doap` says in a form for programs which extensions the broker speaks (XEP-0453): xmpp.org and others read
//! it. Computed from the same lines as disco#info and the table in docs/reference/extensions.md.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use heronry_broker::extensions;

const HEAD: &str = "<?xml version='1.0' encoding='UTF-8'?>
<!-- Written by `make docs`. -->
<rdf:RDF xmlns:rdf='http://www.w3.org/1999/02/22-rdf-syntax-ns#'
         xmlns='http://usefulinc.com/ns/doap#'
         xmlns:xmpp='https://linkmauve.fr/ns/xmpp-doap#'>
  <Project>
    <name>Heronry</name>
    <shortdesc xml:lang='en'>A clustered MQTT and XMPP broker for things</shortdesc>
    <category rdf:resource='https://linkmauve.fr/ns/xmpp-doap#category-server'/>
    <programming-language>Rust</programming-language>
    <os>Linux</os>
    <license rdf:resource='https://www.apache.org/licenses/LICENSE-2.0'/>
";

const TAIL: &str = "  </Project>
</rdf:RDF>
";

/// What everything else stands upon, and no extension names.
const BASE: [&str; 3] = ["RFC 6120", "RFC 6121", "RFC 7622"];

fn doap() -> String {
    let mut text = HEAD.to_owned();
    let documents = || extensions::specs().map(|spec| spec.document);
    let rfcs: BTreeSet<&str> = documents()
        .chain(BASE)
        .filter_map(|name| name.strip_prefix("RFC "))
        .collect();
    for number in rfcs {
        writeln!(
            text,
            "    <implements rdf:resource='https://www.rfc-editor.org/info/rfc{number}'/>"
        )
        .unwrap();
    }
    let xep = |spec: &'static heronry_xmpp::spec::Spec| Some((spec.document.strip_prefix("XEP-")?, spec.version));
    let xeps: BTreeSet<(&str, &str)> = extensions::specs().filter_map(xep).collect();
    for (number, version) in xeps {
        write!(
            text,
            "    <implements>
      <xmpp:SupportedXep>
        <xmpp:xep rdf:resource='https://xmpp.org/extensions/xep-{number}.html'/>
        <xmpp:version>{version}</xmpp:version>
      </xmpp:SupportedXep>
    </implements>
"
        )
        .unwrap();
    }
    text + TAIL
}

/// `make docs` writes it.
#[test]
fn the_doap_file_is_what_the_program_speaks() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../heronry.doap");
    let doap = doap();
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(path, &doap).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        written == doap,
        "heronry.doap is not what the program says: run `make docs`"
    );
}
