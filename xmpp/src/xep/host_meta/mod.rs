//! host-meta (XEP-0156, RFC 6415): where a domain's WebSocket and BOSH endpoints are.

use crate::spec::Spec;
use crate::xml::Element;

/// XEP-0156.
pub static SPEC: Spec = Spec {
    document: "XEP-0156",
    title: "Discovering Alternative XMPP Connection Methods",
    version: "1.4.0",
    host_features: &[],
    account_features: &[],
};

/// The link relation of a WebSocket endpoint.
pub const WEBSOCKET: &str = "urn:xmpp:alt-connections:websocket";

/// The link relation of a BOSH endpoint.
pub const BOSH: &str = "urn:xmpp:alt-connections:xbosh";

const NS_XRD: &str = "http://docs.oasis-open.org/ns/xri/xrd-1.0";

/// The XRD document with these links, each a relation and a URL.
pub fn xrd(links: &[(&str, String)]) -> String {
    let link = |(rel, href): &(&str, String)| {
        Element::new("Link", NS_XRD)
            .with_attr("rel", *rel)
            .with_attr("href", href)
    };
    let mut document = "<?xml version='1.0' encoding='utf-8'?>\n".to_owned();
    let root = Element::new("XRD", NS_XRD).with_children(links.iter().map(link));
    root.write_str(&mut document, "");
    document
}
