//! Reasons to wake a client: which stanzas are worth a push notification.

use crate::engine::account::chat_state;
use heronry_xmpp::stanza::{Kind, MessageType, PresenceType, Stanza};
use heronry_xmpp::xep::{carbons, hints, pubsub, stanza_ids};
use heronry_xmpp::xml::{CLIENT, Element};

/// Namespaces of payloads that can wait until a client is awake anyway: receipts, markers, and elements that only
/// accompany others.
const CAN_WAIT: [&str; 8] = [
    "urn:xmpp:receipts",
    "urn:xmpp:chat-markers:0",
    "http://jabber.org/protocol/chatstates",
    "http://jabber.org/protocol/muc#user",
    "urn:xmpp:occupant-id:0",
    hints::NS,
    stanza_ids::NS,
    CLIENT,
];

/// Why a client is woken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reason {
    pub(super) sender: String,
    /// The body of a message for a person; empty when it has no readable body. Each such message is counted. `None` for
    /// a stanza that is meant for a program: one notification covers any number of those.
    pub(super) body: Option<String>,
}

impl Reason {
    /// The reason to wake a client for this stanza, if there is one.
    pub(super) fn of(stanza: &Stanza) -> Option<Self> {
        let from = stanza.from.as_ref()?;
        let for_program = || Self {
            sender: from.as_str().to_owned(),
            body: None,
        };
        match stanza.kind {
            Kind::Message(MessageType::Error) => None,
            // Contacts change their avatars all day (XEP-0163).
            Kind::Message(_) if stanza.is_payload("event", pubsub::NS_EVENT) => {
                from.local().is_none().then(for_program)
            }
            Kind::Message(_) if chat_state::is_all(stanza) => None,
            Kind::Message(_) => Self::of_message(&stanza.root_element().ok()?),
            Kind::Presence(PresenceType::Subscribe) => Some(for_program()),
            Kind::Presence(_) => None,
            Kind::Iq(_) => {
                // Not the requests of the client's own server, such as roster pushes.
                let to = stanza.to.as_ref();
                let is_of_server = to.is_none_or(|to| [to.bare_str(), to.domain()].contains(&from.as_str()));
                (stanza.kind.is_request() && !is_of_server).then(for_program)
            }
        }
    }

    fn of_message(message: &Element) -> Option<Self> {
        if let Some(copy) = message.child("received", carbons::NS) {
            return Self::of_message(copy.child("forwarded", carbons::NS_FORWARD)?.child("message", CLIENT)?);
        }
        let can_wait = |child: &Element| CAN_WAIT.contains(&child.ns()) || child.ns() == carbons::NS;
        let body = match message.child("body", CLIENT) {
            Some(body) => Some(body.text()),
            None if message.children().any(is_for_person) => Some(String::new()),
            None if message.children().all(can_wait) => return None,
            None => None,
        };
        Some(Self {
            sender: message.attr("from")?.to_owned(),
            body,
        })
    }
}

/// Encrypted content (XEP-0380), a call (XEP-0353), an invitation (XEP-0249, XEP-0045 §7.8.2) or a mention (XEP-0452).
fn is_for_person(child: &Element) -> bool {
    match (child.name(), child.ns()) {
        ("encryption", "urn:xmpp:eme:0")
        | ("propose", "urn:xmpp:jingle-message:0")
        | ("x", "jabber:x:conference")
        | ("mentions", "urn:xmpp:mmn:0") => true,
        ("x", ns) => child.child("invite", ns).is_some(),
        _ => false,
    }
}
