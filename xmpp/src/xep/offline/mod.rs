//! XEP-0013: Flexible Offline Message Retrieval.

use crate::jid::{BareJid, Jid};
use crate::stanza::{IqType, Kind, Stanza, StanzaError};
use crate::xep::data_forms::{self, Field, Form};
use crate::xep::disco::{NS_INFO, NS_ITEMS};
use crate::xml::Element;

/// The namespace of XEP-0013, and its node in service discovery.
pub const NS: &str = "http://jabber.org/protocol/offline";

/// What a client asks of its stored messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Their number (§2.2).
    Count,
    /// Their nodes and senders (§2.3).
    Headers,
    /// The messages of these nodes (§2.4).
    View(Vec<String>),
    /// That those of these nodes are removed (§2.5).
    Remove(Vec<String>),
    /// All messages (§2.6).
    Fetch,
    /// That all are removed (§2.7).
    Purge,
}

impl Request {
    /// Reads an iq with `<offline/>`, or with a discovery of the node [`NS`].
    ///
    /// # Errors
    /// `bad-request` when it asks for nothing or for different things, or removes with an iq of type get.
    pub fn parse(iq: &Stanza) -> Result<Self, StanzaError> {
        let payload = iq.payload_element().map_err(|_| StanzaError::bad_request())?;
        let children: Vec<&Element> = payload.children().filter(|child| child.ns() == NS).collect();
        let nodes = |action| {
            let node = |item: &&Element| {
                let is_wanted = item.name() == "item" && item.attr("action") == Some(action);
                item.attr("node").filter(|_| is_wanted).map(str::to_owned)
            };
            children.iter().map(node).collect::<Option<Vec<_>>>()
        };
        // Some clients read with an iq of type set.
        let may_remove = iq.kind == Kind::Iq(IqType::Set);
        let request = match (payload.ns(), &children[..]) {
            (NS_INFO, _) => Some(Self::Count),
            (NS_ITEMS, _) => Some(Self::Headers),
            (_, []) => None,
            (_, [only]) if only.name() == "fetch" => Some(Self::Fetch),
            (_, [only]) if only.name() == "purge" => may_remove.then_some(Self::Purge),
            _ => nodes("view")
                .map(Self::View)
                .or_else(|| nodes("remove").filter(|_| may_remove).map(Self::Remove)),
        };
        request.ok_or_else(StanzaError::bad_request)
    }
}

/// The answer to [`Request::Count`].
pub fn count(messages: u32) -> Element {
    let identity = Element::new("identity", NS_INFO)
        .with_attr("category", "automation")
        .with_attr("type", "message-list");
    let form = Form::new(data_forms::Kind::Result, NS).with(Field::new("number_of_messages", messages.to_string()));
    Element::new("query", NS_INFO).with_attr("node", NS).with_children([
        identity,
        Element::new("feature", NS_INFO).with_attr("var", NS),
        form.to_element(),
    ])
}

/// The answer to [`Request::Headers`], from the node and the sender of each message.
pub fn headers(account: &BareJid, messages: impl Iterator<Item = (String, Option<Jid>)>) -> Element {
    let items = messages.map(|(node, sender)| {
        Element::new("item", NS_ITEMS)
            .with_attr("jid", account.as_str())
            .with_attr("node", node)
            .with_attr("name", sender.as_ref().map_or_else(|| account.domain(), Jid::as_str))
    });
    Element::new("query", NS_ITEMS)
        .with_attr("node", NS)
        .with_children(items)
}

/// A stored message with its node, as a client gets it on request (§2.4).
pub fn retrieved(message: &Stanza, node: &str) -> Stanza {
    message.with_appended(&Element::new("offline", NS).with_child(Element::new("item", NS).with_attr("node", node)))
}

/// Whether a message was made by [`retrieved`].
pub fn is_retrieved(message: &Stanza) -> bool {
    message.may_have(|ns| ns == NS)
        && message
            .root_element()
            .is_ok_and(|root| root.child("offline", NS).is_some())
}
