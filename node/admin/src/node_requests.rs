//! Requests of XEP-0060 to one pubsub node, and what is in their results, for commands and for the admin API.

use heronry_proto::admin::PubsubQueryRequest;
use heronry_xmpp::{
    xep::{data_forms, payload::RETAINED_ITEM, pubsub::NS, rsm},
    xml::{Element, Limits},
};
use serde_json::Value;

/// The namespace of XEP-0335.
const NS_JSON: &str = "urn:xmpp:json:0";

/// The request that has a node of a service carry out an action, which changes it if `set`.
pub fn query(service: &str, node: &str, set: bool, action: Element, page: Option<rsm::Page>) -> PubsubQueryRequest {
    let query = Element::new("pubsub", action.ns().to_owned()).with_child(action.with_attr("node", node));
    PubsubQueryRequest {
        service: service.to_owned(),
        set,
        xml: xml(&query.with_children(page.map(|page| page.to_element()))),
    }
}

/// The action that publishes a payload, under a new id if there is none.
pub fn publish(payload: Element, id: Option<String>) -> Element {
    let mut item = Element::new("item", NS).with_child(payload);
    if let Some(id) = id {
        item.set_attr("id", id);
    }
    Element::new("publish", NS).with_child(item)
}

/// The action that reads the retained value, or else the `last` newest items.
pub fn items(retained: bool, last: u32) -> Element {
    let action = Element::new("items", NS);
    match retained {
        true => action.with_child(Element::new("item", NS).with_attr("id", RETAINED_ITEM)),
        false => action.with_attr("max_items", last.to_string()),
    }
}

/// The payload of a text: an XML element as it is, and anything else as JSON.
pub fn payload_of(text: &str) -> Result<Element, String> {
    if text.trim_start().starts_with('<') {
        return Element::parse(text.trim(), &Limits::default())
            .map_err(|error| format!("the payload is not one XML element: {error}"));
    }
    let json = match serde_json::from_str::<Value>(text) {
        Ok(_) => text.to_owned(),
        Err(_) => Value::from(text).to_string(),
    };
    Ok(Element::new("json", NS_JSON).with_text(json))
}

/// The names and values of a node's configuration.
pub fn fields(form: &Element) -> impl Iterator<Item = (String, String)> {
    entries(form).flat_map(Element::children).filter_map(|field| {
        let name = field.attr("var").filter(|name| *name != "FORM_TYPE")?;
        let values = field.children().filter(|child| child.is("value", data_forms::NS));
        let values: Vec<_> = values.map(Element::text).collect();
        Some((name.to_owned(), values.join(", ")))
    })
}

/// The entry behind which the next page begins (XEP-0059).
pub fn last(answer: &Element) -> Option<String> {
    Some(answer.child("set", rsm::NS)?.child("last", rsm::NS)?.text())
}

/// What the list, or the form, in an answer consists of.
pub fn entries(answer: &Element) -> impl Iterator<Item = &Element> {
    let lists = answer.children().filter(|child| child.ns() != rsm::NS);
    lists.flat_map(Element::children)
}

/// The value of an attribute; empty when it is absent.
pub fn attribute(element: &Element, name: &str) -> String {
    element.attr(name).unwrap_or_default().to_owned()
}

/// An element as text.
pub fn xml(element: &Element) -> String {
    let mut xml = String::new();
    element.write_str(&mut xml, "");
    xml
}
