//! Discovery of the service (XEP-0030, XEP-0254 §3). An account sees its own consumers, and nothing of the others.

use heronry_broker_engine::engine::Engine;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xep::streams::{NS, PREFIX};
use heronry_xmpp::xep::{pubsub, queueing};
use heronry_xmpp::xml::Element;

const FEATURES: [&str; 8] = [
    NS_INFO,
    NS_ITEMS,
    pubsub::NS,
    "http://jabber.org/protocol/pubsub#retract-items",
    "http://jabber.org/protocol/pubsub#subscribe",
    "http://jabber.org/protocol/pubsub#subscription-options",
    NS,
    queueing::NS,
];

/// Nodes in one answer; further ones are left out.
const ITEMS_MAX: usize = 256;

/// The reply to anything but a request about records. `account` is the sender's, if it is of the service's domain.
pub(crate) fn stateless_reply(engine: &Engine, account: Option<&str>, stanza: &Stanza) -> Option<Stanza> {
    if matches!(stanza.kind, Kind::Presence(_)) {
        return None;
    }
    match discovered(engine, account, stanza) {
        Ok(result) => Some(stanza.result(Some(&result))),
        Err(error) => stanza.error(&error),
    }
}

fn discovered(engine: &Engine, account: Option<&str>, stanza: &Stanza) -> Result<Element, StanzaError> {
    let service = stanza.to.as_ref().map_or("", |to| to.as_str());
    let domain = service
        .strip_prefix(PREFIX)
        .filter(|domain| engine.config().stream_domains.contains(*domain));
    let query = stanza
        .payload_element()
        .ok()
        .filter(|_| stanza.kind == Kind::Iq(IqType::Get));
    let (domain, query) = domain.zip(query).ok_or_else(StanzaError::service_unavailable)?;
    let consumers = engine
        .catalogs()
        .of(domain)
        .flat_map(|stream| stream.consumers.values());
    let own = consumers.filter(|consumer| Some(consumer.account.as_str()) == account);
    let mut nodes = own.map(|consumer| format!("{}/{}", consumer.stream, consumer.name));
    let node = query.attr("node").filter(|node| !node.is_empty());
    if node.is_some_and(|node| !nodes.any(|own| own == node)) {
        return Err(StanzaError::item_not_found());
    }
    let item = |node| {
        Element::new("item", NS_ITEMS)
            .with_attr("jid", service)
            .with_attr("node", node)
    };
    let result = match (query.name(), query.ns()) {
        ("query", NS_INFO) => info(if node.is_some() { "leaf" } else { "service" }),
        ("query", NS_ITEMS) if node.is_some() => Element::new("query", NS_ITEMS),
        ("query", NS_ITEMS) => Element::new("query", NS_ITEMS).with_children(nodes.take(ITEMS_MAX).map(item)),
        _ => return Err(StanzaError::service_unavailable()),
    };
    Ok(node
        .into_iter()
        .fold(result, |result, node| result.with_attr("node", node)))
}

fn info(type_: &str) -> Element {
    let identity = Element::new("identity", NS_INFO)
        .with_attr("category", "pubsub")
        .with_attr("type", type_);
    let features = FEATURES.map(|feature| Element::new("feature", NS_INFO).with_attr("var", feature));
    Element::new("query", NS_INFO)
        .with_child(identity)
        .with_children(features)
}
