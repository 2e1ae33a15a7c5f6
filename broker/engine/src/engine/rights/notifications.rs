//! The topics whose access rules hold at a pubsub node, and for its notifications.

use std::borrow::Cow;

use crate::engine::Config;
use crate::link::address::{NodeAddress, NodeId, node_of_notification};
use crate::link::pubsub::attachments;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::date_time::parse_date_time;
use heronry_xmpp::xep::delay;
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xml::Element;

/// Whether rules apply to the nodes at this address, or are tried on them.
pub fn is_governed(config: &Config, service: &str) -> bool {
    config.policies.have_rules()
        && config.is_pubsub_service(service)
        && config
            .domain_of(service)
            .is_some_and(|domain| config.policies.has_rules(domain))
}

/// The qualified topic whose rules hold at a node: its own, or that of the node to whose items it has attachments.
pub fn topic_of(node: &NodeAddress) -> Cow<'_, str> {
    match attachments::target_of(node) {
        Some(target) => format!("{}/{target}", node.service).into(),
        None => node.entity().into(),
    }
}

/// The qualified topics that a notification or a digest reveals: the node that sends it, and those below that it names.
/// The end of a node or of a subscription reveals nothing to the subscriber.
pub fn topics_in(stanza: &Stanza, config: &Config) -> Vec<String> {
    let service = stanza.from.as_ref().filter(|from| is_governed(config, from.as_str()));
    let Some((service, sender)) = service.zip(stanza.id.as_deref().and_then(node_of_notification)) else {
        return Vec::new();
    };
    let is_news = |change: &&Element| {
        let is_end = change.name() == "delete" || change.attr("subscription") == Some("none");
        !is_end || change.attr("node").unwrap_or_default() != sender.as_str()
    };
    let root = stanza.root_element().ok().filter(|_| stanza.kind.is_message());
    let events = root.iter().flat_map(Element::children);
    let changes = events
        .filter(|event| event.is("event", NS_EVENT))
        .flat_map(Element::children);
    let mut nodes = Vec::new();
    for change in changes.filter(is_news) {
        // XEP-0248 §5.3.2: `<collection/>` has an element that names the child.
        let named = std::iter::once(change).chain(change.children());
        nodes.extend(named.filter_map(|element| NodeId::new(element.attr("node")?)));
        nodes.extend(NodeId::new(sender.as_str()));
    }
    nodes.sort_unstable();
    nodes.dedup();
    let topic = |node| topic_of(&NodeAddress::new(service.to_bare(), node)).into_owned();
    nodes.into_iter().map(topic).collect()
}

/// The stamp of a last item whose node knows no owner of its thing. Only then does the node's `<delay/>` have microseconds.
pub(super) fn undated_stamp(notification: &Stanza) -> Option<u64> {
    let (root, service) = (notification.root_element().ok()?, notification.from.as_ref()?);
    let is_of_node = |child: &&Element| child.is("delay", delay::NS) && child.attr("from") == Some(service.as_str());
    let stamp = root.children().find(is_of_node)?.attr("stamp")?;
    parse_date_time(stamp).filter(|_| stamp.contains('.'))
}

/// Whether a stanza is a notification or a digest about items.
pub(super) fn has_items(stanza: &Stanza) -> bool {
    let is_about_items = |event: &Element| event.is("event", NS_EVENT) && event.child("items", NS_EVENT).is_some();
    stanza.kind.is_message()
        && stanza
            .root_element()
            .is_ok_and(|root| root.children().any(is_about_items))
}
