//! Items of an aggregator: the same members as attributes of an element, or as a JSON object.

use std::collections::BTreeSet;

use super::NS;
use crate::config::AggregateFormat;
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xml::Element;

/// A value in an item.
pub(super) enum Member {
    /// A string in JSON.
    Text(String),
    /// A finite number or a boolean, which XML and JSON write alike.
    Literal(String),
}

/// The payload with these members, in this order.
pub(super) fn payload(format: AggregateFormat, members: Vec<(&str, Member)>) -> Element {
    // A configuration may name a function twice.
    let mut names = BTreeSet::new();
    let members = members.into_iter().filter(|(name, _)| names.insert(*name));
    match format {
        AggregateFormat::Xml => members.fold(Element::new("aggregate", NS), |aggregate, (name, value)| {
            let (Member::Text(value) | Member::Literal(value)) = value;
            aggregate.with_attr(name.to_owned(), value)
        }),
        AggregateFormat::Json => {
            let members = members.map(|(name, value)| match value {
                Member::Text(text) => format!(r#""{name}":{}"#, serde_json::Value::String(text)),
                Member::Literal(literal) => format!(r#""{name}":{literal}"#),
            });
            let object = format!("{{{}}}", members.collect::<Vec<_>>().join(","));
            Payload::new(object, Some("application/json")).to_element()
        }
    }
}
