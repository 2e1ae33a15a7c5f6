//! XEP-0254: PubSub Queueing: what a subscriber asks of a queue, and what the service answers and notifies.

use super::data_forms::{self, Field, FieldType, Form, Kind};
use super::pubsub::{self, NS_ERRORS, NS_EVENT};
use super::streams::{Outcome, RECORDS_MAX, Settle, at_most};
use crate::spec::Spec;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// The namespace of `<unlock/>`, and the disco feature (§3).
pub const NS: &str = "urn:xmpp:pubsub:queueing:0";

/// XEP-0254.
pub static SPEC: Spec = Spec {
    document: "XEP-0254",
    title: "PubSub Queueing",
    version: "0.1",
    host_features: &[],
    account_features: &[],
};

/// The option that says how many items a subscriber holds at a time (§2.1).
const QUEUE_REQUESTS: &str = "pubsub#queue_requests";

const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#subscribe_options";

/// What a `<pubsub/>` asks of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// §2.1.
    Subscribe(Subscribe),
    /// Ends the session's subscription to this node (XEP-0060 §6.2).
    Unsubscribe(String),
    /// `<retract/>` (§2.3) or `<unlock/>` (§2.4).
    Settle(Settle),
}

/// A request for a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe {
    /// The queue.
    pub node: String,
    /// The subscriber, as the request names it.
    pub jid: String,
    /// `pubsub#queue_requests`; `None` unless it is a number above 0.
    pub window: Option<u32>,
}

impl Request {
    /// Reads a `<pubsub/>`.
    ///
    /// # Errors
    /// Those of XEP-0060 for a missing node or item, and `feature-not-implemented` for any other request.
    pub fn parse(pubsub: &Element) -> Result<Self, StanzaError> {
        let action = pubsub.children().find(|child| child.name() != "options");
        let action = action.ok_or_else(StanzaError::feature_not_implemented)?;
        let missing = |name: &'static str| StanzaError::bad_request().with_application(Element::new(name, NS_ERRORS));
        let node = || {
            action
                .attr("node")
                .map(str::to_owned)
                .ok_or_else(|| missing("nodeid-required"))
        };
        let outcome = match (action.name(), action.ns()) {
            ("subscribe", pubsub::NS) => {
                return Ok(Self::Subscribe(Subscribe {
                    node: node()?,
                    jid: action.attr("jid").unwrap_or_default().to_owned(),
                    window: window(pubsub),
                }));
            }
            ("unsubscribe", pubsub::NS) => return Ok(Self::Unsubscribe(node()?)),
            ("retract", pubsub::NS) => Outcome::Acknowledge,
            ("unlock", NS) => Outcome::Release,
            _ => {
                let text = "a queue takes only subscribe, unsubscribe, retract and unlock";
                return Err(StanzaError::feature_not_implemented().with_text(text));
            }
        };
        let id = |item: &Element| {
            item.attr("id")
                .map(str::to_owned)
                .ok_or_else(|| missing("item-required"))
        };
        let (node, ids) = (node()?, at_most(RECORDS_MAX, "items", action.children().map(id))?);
        if ids.is_empty() {
            return Err(missing("item-required"));
        }
        Ok(Self::Settle(Settle { node, ids, outcome }))
    }
}

impl Subscribe {
    /// The content and the error of the answer to a request without a window (§2.1, example 1).
    pub fn configuration_required(&self) -> (Element, StanzaError) {
        let field = Element::new("field", data_forms::NS)
            .with_attr("type", "text-single")
            .with_attr("var", QUEUE_REQUESTS)
            .with_child(Element::new("required", data_forms::NS));
        let form = Form::new(Kind::Form, FORM_TYPE).to_element().with_child(field);
        let content = [self.element("subscribe"), self.element("options").with_child(form)];
        let error = StanzaError::not_acceptable().with_application(Element::new("configuration-required", NS_ERRORS));
        (Element::new("pubsub", pubsub::NS).with_children(content), error)
    }

    /// The payload of the result, with the window that holds (§2.1, example 3).
    pub fn result(&self, window: u32) -> Element {
        let field = Field::of(FieldType::TextSingle, QUEUE_REQUESTS, vec![window.to_string()]);
        let form = Form::new(Kind::Result, FORM_TYPE).with(field).to_element();
        Element::new("pubsub", pubsub::NS)
            .with_child(self.element("subscription").with_attr("subscription", "subscribed"))
            .with_child(Element::new("options", pubsub::NS).with_child(form))
    }

    fn element(&self, name: &'static str) -> Element {
        Element::new(name, pubsub::NS)
            .with_attr("jid", &*self.jid)
            .with_attr("node", &*self.node)
    }
}

/// The `<event/>` about these items of a queue.
pub fn event(node: &str, entries: impl IntoIterator<Item = Element>) -> Element {
    let items = Element::new("items", NS_EVENT).with_attr("node", node);
    Element::new("event", NS_EVENT).with_child(items.with_children(entries))
}

/// The entry of an event which says that an item is deleted (§2.3, example 7).
pub fn retracted(id: &str) -> Element {
    Element::new("retract", NS_EVENT).with_attr("id", id)
}

/// The entry of an event which says that an item is no longer the subscriber's (§2.4). Example 11 has another
/// namespace, which §7.1 does not define.
pub fn unlocked(id: &str) -> Element {
    Element::new("unlock", NS).with_attr("id", id)
}

/// The `<event/>` which says that the service has ended a subscription (XEP-0060 §12.14).
pub fn unsubscribed(node: &str, jid: &str) -> Element {
    let subscription = Element::new("subscription", NS_EVENT)
        .with_attr("node", node)
        .with_attr("jid", jid)
        .with_attr("subscription", "none");
    Element::new("event", NS_EVENT).with_child(subscription)
}

fn window(pubsub: &Element) -> Option<u32> {
    let form = Form::parse(pubsub.child("options", pubsub::NS)?.child("x", data_forms::NS)?).ok()?;
    let window = form.value(QUEUE_REQUESTS)?.trim().parse().ok()?;
    (window > 0).then_some(window)
}
