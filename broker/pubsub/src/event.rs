//! Event notifications: builds the messages of XEP-0060 for subscribers and owners.

use super::config::{Config, ItemReply, NotificationType};
use super::evaluation::{Evaluation, Node};
use super::payload::SubscriptionState;
use super::rows::ItemRow;
use heronry_broker_engine::actors::body;
use heronry_broker_engine::link::address::{NodeId, notification_id};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::data_forms::{self, Field, FieldType, Form};
use heronry_xmpp::xep::date_time::{date_time, date_time_micros};
use heronry_xmpp::xep::pubsub::{NS_EVENT, NS_SEQUENCE};
use heronry_xmpp::xml::{Element, Verbatim};

/// The type of the form that asks an owner for approval (§8.6).
pub(crate) const AUTHORIZATION_FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#subscribe_authorization";

const NS_DELAY: &str = "urn:xmpp:delay";

impl Evaluation<'_> {
    /// A notification for all subscribers, with the next number of the node's sequence.
    pub(crate) fn numbered(&self, node: &mut Node, content: Element) -> Stanza {
        node.state.sequence += 1;
        node.state.recount(self, node.row.incarnation);
        let sequence = Element::new("sequence", NS_SEQUENCE)
            .with_attr("number", node.state.sequence.to_string())
            .with_attr("epoch", format!("{:x}", node.incarnation()));
        let event = Element::new("event", NS_EVENT).with_child(content);
        let type_ = message_type(&node.config);
        Stanza::message(type_, [&event, &sequence].into_iter().chain(&self.provenance))
            .with_from(&self.address.service)
            .with_id(notification_id(node.state.sequence, &self.address.node))
    }

    /// Sends one address a message with the id of a notification.
    fn send_notification(&mut self, to: &Jid, type_: MessageType, children: &[Element]) {
        let number = self.message_number();
        let message = Stanza::message(type_, children)
            .with_from(&self.address.service)
            .with_to(to.clone())
            .with_id(notification_id(number, &self.address.node));
        self.send(message);
    }

    /// Sends the last item to one address (§6.1.7).
    pub(crate) fn send_last_item_of_node(&mut self, node: &Node, to: &Jid, id: &str, item: &ItemRow) {
        if self.hides(item, to) {
            return;
        }
        let mut message = self.last_item_message(node, id, item);
        if self.wants_body(node, to)
            && let Some(body) = body::of_notification(&message)
        {
            message = message.with_appended(&body);
        }
        self.send(message.with_to(to.clone()));
    }

    /// The notification of an earlier item, without a recipient.
    pub(crate) fn last_item_message(&mut self, node: &Node, id: &str, item: &ItemRow) -> Stanza {
        let element = item_element(NS_EVENT, &node.config, id, item, node.config.deliver_payloads);
        let event = Element::new("event", NS_EVENT).with_child(items_event(&self.address.node, [element]));
        // The reader's shard compares an exact stamp with the time of the thing's claim.
        let stamp = match self.is_undated(item) {
            true => date_time_micros(item.at),
            false => date_time(item.at),
        };
        let delay = Element::new("delay", NS_DELAY)
            .with_attr("from", self.address.service.as_str())
            .with_attr("stamp", stamp);
        let number = self.message_number();
        let label = self.label_element(&item.label);
        Stanza::message(message_type(&node.config), [&event, &delay].into_iter().chain(&label))
            .with_from(&self.address.service)
            .with_id(notification_id(number, &self.address.node))
    }

    /// Whether the subscriber has asked for a body, and the node's type has one (§12.8).
    fn wants_body(&self, node: &Node, subscriber: &Jid) -> bool {
        super::options::has_body(&node.config.type_)
            && self.subscriptions_of(node, &subscriber.to_bare()).is_ok_and(|found| {
                found
                    .iter()
                    .any(|found| found.row.options.unwrap_or_default().include_body)
            })
    }

    /// Notifies one address of a subscription's new state (§12.14).
    pub(crate) fn notify_subscription(&mut self, to: &Jid, subscriber: &Jid, subid: &str, state: SubscriptionState) {
        let subscription = Element::new("subscription", NS_EVENT)
            .with_attr("node", self.address.node.as_str())
            .with_attr("jid", subscriber.as_str())
            .with_attr("subid", subid)
            .with_attr("subscription", state.word());
        let event = Element::new("event", NS_EVENT).with_child(subscription);
        self.send_notification(to, MessageType::Normal, &[event]);
    }

    /// Notifies the owners of a subscription's new state, if `pubsub#notify_sub` is set.
    pub(crate) fn notify_owners(&mut self, node: &Node, subscriber: &Jid, subid: &str, state: SubscriptionState) {
        if !node.config.notify_sub {
            return;
        }
        for owner in node.row.owners.iter().filter_map(|owner| Jid::parse(owner).ok()) {
            if owner.as_str() != subscriber.bare_str() {
                self.notify_subscription(&owner, subscriber, subid, state);
            }
        }
    }

    /// Asks an owner to approve a subscription (§8.6).
    pub(crate) fn ask_owner(&mut self, owner: &Jid, subscriber: &Jid, subid: &str) {
        let form = Form {
            title: Some("Somebody wants to subscribe to a node"),
            ..Form::new(data_forms::Kind::Form, AUTHORIZATION_FORM_TYPE)
        };
        let fields = [
            (FieldType::Hidden, "pubsub#subid", None, subid),
            (
                FieldType::TextSingle,
                "pubsub#node",
                Some("Node ID"),
                self.address.node.as_str(),
            ),
            (
                FieldType::JidSingle,
                "pubsub#subscriber_jid",
                Some("Subscriber address"),
                subscriber.as_str(),
            ),
            (
                FieldType::Boolean,
                "pubsub#allow",
                Some("Allow this address to subscribe to this node?"),
                "false",
            ),
        ];
        let form = fields.into_iter().fold(form, |form, (type_, var, label, value)| {
            form.with(Field {
                label,
                ..Field::of(type_, var, vec![value.to_owned()])
            })
        });
        self.send_notification(owner, MessageType::Normal, &[form.to_element()]);
    }
}

/// The type of a node's notifications.
fn message_type(config: &Config) -> MessageType {
    match config.notification_type() {
        NotificationType::Headline => MessageType::Headline,
        NotificationType::Normal => MessageType::Normal,
    }
}

/// The `<items/>` of an event, with these entries.
pub(crate) fn items_event(node: &NodeId, entries: impl IntoIterator<Item = Element>) -> Element {
    Element::new("items", NS_EVENT)
        .with_attr("node", node.as_str())
        .with_children(entries)
}

/// `<retract/>` in `<items/>` (§7.2.2.1).
pub(crate) fn retract_element(id: &str) -> Element {
    Element::new("retract", NS_EVENT).with_attr("id", id)
}

/// An `<item/>` in the namespace of its parent.
pub(crate) fn item_element(ns: &'static str, config: &Config, id: &str, item: &ItemRow, with_payload: bool) -> Element {
    let mut element = Element::new("item", ns).with_attr("id", id);
    if config.itemreply() == ItemReply::Publisher {
        element.set_attr("publisher", &*item.publisher);
    }
    if with_payload && !item.payload.is_empty() {
        element.push_verbatim(Verbatim::known(&item.payload));
    }
    element
}
