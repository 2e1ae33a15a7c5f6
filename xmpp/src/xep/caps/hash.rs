//! Capabilities hashes. How a disco#info becomes a hash: XEP-0115 §5.1 and §5.4, XEP-0390 §4.1.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};

use super::{Algorithm, Format};
use crate::xep::data_forms;
use crate::xep::disco;
use crate::xml::{Element, XML};

impl Format {
    /// What stands between the words of what is hashed.
    pub(super) const fn separators(self) -> &'static [char] {
        match self {
            Self::Ver => &['<'],
            Self::Separated => &['\u{1c}', '\u{1d}', '\u{1e}', '\u{1f}'],
        }
    }
}

/// What is hashed of a disco#info; `None` when that is ill-formed.
pub(super) fn input(format: Format, query: &Element) -> Option<String> {
    match format {
        Format::Ver => ver(query),
        Format::Separated => separated(query),
    }
}

/// The hash as presence and features have it.
pub(super) fn digest(algorithm: Algorithm, hashed: &str) -> String {
    match algorithm {
        Algorithm::Sha1 => STANDARD.encode(Sha1::digest(hashed)),
        Algorithm::Sha256 => STANDARD.encode(Sha256::digest(hashed)),
        Algorithm::Sha512 => STANDARD.encode(Sha512::digest(hashed)),
    }
}

/// XEP-0115 §5.1.
fn ver(query: &Element) -> Option<String> {
    let mut identities = BTreeSet::new();
    let mut features = BTreeSet::new();
    let mut forms = BTreeSet::new();
    for child in query.children() {
        let is_new = match (child.name(), child.ns()) {
            ("identity", disco::NS_INFO) => identities.insert(identity(child)),
            ("feature", disco::NS_INFO) => features.insert(child.attr("var").unwrap_or_default()),
            ("x", data_forms::NS) => match form(child)? {
                // §5.4, rule 6: another kind of form is no part of it.
                None => true,
                Some(form) => forms.insert(form),
            },
            _ => true,
        };
        if !is_new {
            return None;
        }
    }
    let mut types: Vec<&str> = forms.iter().map(|(type_, _)| &**type_).collect();
    types.dedup();
    if types.len() < forms.len() {
        return None;
    }
    let mut hashed = String::new();
    for [category, type_, lang, name] in identities {
        hashed.push_str(&format!("{category}/{type_}/{lang}/{name}<"));
    }
    for feature in features {
        hashed.push_str(feature);
        hashed.push('<');
    }
    for (type_, fields) in &forms {
        hashed.push_str(type_);
        hashed.push('<');
        for (var, values) in fields {
            for word in [var].into_iter().chain(values) {
                hashed.push_str(word);
                hashed.push('<');
            }
        }
    }
    Some(hashed)
}

/// Category, type, language and name.
fn identity(element: &Element) -> [&str; 4] {
    [
        element.attr("category"),
        element.attr("type"),
        element.attr_ns("lang", XML),
        element.attr("name"),
    ]
    .map(Option::unwrap_or_default)
}

/// Its fields by their names, each with its values in their order.
type Fields = BTreeSet<(String, Vec<String>)>;

/// A form's type and its other fields; `None` within when it has no such type, outside when it has several (§5.4, rules
/// 5 and 6).
fn form(x: &Element) -> Option<Option<(String, Fields)>> {
    let mut types = BTreeSet::new();
    let mut fields = Fields::new();
    for field in x.children().filter(|child| child.is("field", data_forms::NS)) {
        let values = field.children().filter(|child| child.is("value", data_forms::NS));
        let mut values: Vec<String> = values.map(Element::text).collect();
        if field.attr("var") != Some("FORM_TYPE") {
            values.sort_unstable();
            fields.insert((field.attr("var").unwrap_or_default().to_owned(), values));
        } else if field.attr("type") == Some("hidden") {
            types.extend(values);
        }
    }
    let mut types = types.into_iter();
    match (types.next(), types.next()) {
        (_, Some(_)) => None,
        (type_, None) => Some(type_.map(|type_| (type_, fields))),
    }
}

/// XEP-0390 §4.1.
fn separated(query: &Element) -> Option<String> {
    let (mut features, mut identities, mut forms) = (Vec::new(), Vec::new(), Vec::new());
    for child in query.children() {
        match (child.name(), child.ns()) {
            ("feature", disco::NS_INFO) => features.push(format!("{}\u{1f}", child.attr("var")?)),
            ("identity", disco::NS_INFO) => {
                let words = identity(child).map(|word| format!("{word}\u{1f}"));
                identities.push(format!("{}\u{1e}", words.concat()));
            }
            ("x", data_forms::NS) => forms.push(separated_form(child)?),
            _ => return None,
        }
    }
    let mut hashed = String::new();
    for mut part in [features, identities, forms] {
        part.sort_unstable();
        hashed.extend(part);
        hashed.push('\u{1c}');
    }
    Some(hashed)
}

fn separated_form(x: &Element) -> Option<String> {
    let mut fields = Vec::new();
    for field in x.children() {
        if !field.is("field", data_forms::NS) {
            // `<reported/>` and `<item/>` are no part of such a form.
            return None;
        }
        let values = field.children().filter(|child| child.is("value", data_forms::NS));
        let mut values: Vec<String> = values.map(|value| format!("{}\u{1f}", value.text())).collect();
        values.sort_unstable();
        fields.push(format!("{}\u{1f}{}\u{1e}", field.attr("var")?, values.concat()));
    }
    if !fields.iter().any(|field| field.starts_with("FORM_TYPE\u{1f}")) {
        return None;
    }
    fields.sort_unstable();
    Some(format!("{}\u{1d}", fields.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xml::Limits;

    fn hash(format: Format, algorithm: Algorithm, xml: &str) -> Option<String> {
        let query = Element::parse(xml, &Limits::after_auth()).expect("well-formed");
        input(format, &query).map(|hashed| digest(algorithm, &hashed))
    }

    /// XEP-0115 §5.2, §5.3.
    #[test]
    fn the_examples_of_xep_0115() {
        let simple = "<query xmlns='http://jabber.org/protocol/disco#info'><identity category='client' type='pc' name='Exodus 0.9.1'/>
            <feature var='http://jabber.org/protocol/disco#info'/><feature var='http://jabber.org/protocol/disco#items'/>
            <feature var='http://jabber.org/protocol/muc'/><feature var='http://jabber.org/protocol/caps'/></query>";
        let complex = "<query xmlns='http://jabber.org/protocol/disco#info'><identity xml:lang='en' category='client' name='Psi 0.11' type='pc'/>
            <identity xml:lang='el' category='client' name='Ψ 0.11' type='pc'/><feature var='http://jabber.org/protocol/caps'/>
            <feature var='http://jabber.org/protocol/disco#info'/><feature var='http://jabber.org/protocol/disco#items'/>
            <feature var='http://jabber.org/protocol/muc'/><x xmlns='jabber:x:data' type='result'>
            <field var='FORM_TYPE' type='hidden'><value>urn:xmpp:dataforms:softwareinfo</value></field>
            <field var='ip_version'><value>ipv4</value><value>ipv6</value></field><field var='os'><value>Mac</value></field>
            <field var='os_version'><value>10.5.1</value></field><field var='software'><value>Psi</value></field>
            <field var='software_version'><value>0.11</value></field></x></query>";
        for (xml, ver) in [
            (simple, "QgayPKawpkPSDYmwT/WM94uAlu0="),
            (complex, "q07IKJEyjvHSyhy//CH0CxmKi8w="),
        ] {
            assert_eq!(hash(Format::Ver, Algorithm::Sha1, xml).as_deref(), Some(ver));
        }
    }

    /// XEP-0390 §4.5.1.
    #[test]
    fn the_example_of_xep_0390() {
        let features = [
            "http://jabber.org/protocol/si",
            "http://jabber.org/protocol/bytestreams",
            "http://jabber.org/protocol/chatstates",
            "http://jabber.org/protocol/disco#info",
            "http://jabber.org/protocol/disco#items",
            "urn:xmpp:ping",
            "jabber:iq:time",
            "jabber:iq:privacy",
            "jabber:iq:version",
            "http://jabber.org/protocol/rosterx",
            "urn:xmpp:time",
            "jabber:x:oob",
            "http://jabber.org/protocol/ibb",
            "http://jabber.org/protocol/si/profile/file-transfer",
            "urn:xmpp:receipts",
            "jabber:iq:roster",
            "jabber:iq:last",
        ];
        let features: String = features.iter().map(|var| format!("<feature var='{var}'/>")).collect();
        let xml = format!(
            "<query xmlns='http://jabber.org/protocol/disco#info'><identity category='client' name='BombusMod' type='mobile'/>{features}</query>"
        );
        assert_eq!(
            hash(Format::Separated, Algorithm::Sha256, &xml).as_deref(),
            Some("kzBZbkqJ3ADrj7v08reD1qcWUwNGHaidNUgD7nHpiw8=")
        );
    }

    /// XEP-0115 §5.4, rules 3 to 5.
    #[test]
    fn what_is_said_twice_is_ill_formed() {
        let form = "<x xmlns='jabber:x:data' type='result'><field var='FORM_TYPE' type='hidden'><value>urn:a</value></field><field var='V'/></x>";
        for twice in [
            "<identity category='a' type='b'/><identity category='a' type='b'/>".to_owned(),
            "<feature var='a'/><feature var='a'/>".to_owned(),
            format!("{form}{}", form.replace("'V'", "'W'")),
            form.replace("</value>", "</value><value>urn:b</value>"),
        ] {
            let xml = format!("<query xmlns='http://jabber.org/protocol/disco#info'>{twice}</query>");
            assert_eq!(hash(Format::Ver, Algorithm::Sha1, &xml), None, "{twice}");
        }
    }
}
