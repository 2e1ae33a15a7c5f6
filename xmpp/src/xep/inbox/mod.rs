//! The inbox, Heronry's own: messages stay in the account's store until a session removes them.
//!
//! A gateway's client accepts a message long after the gateway has received it. So the gateway gets only copies:
//!
//! ```xml
//! <inbox xmlns='urn:heronry:inbox:0' op='keep'/>
//! <inbox xmlns='urn:heronry:inbox:0' op='read' page='p1' after='0'/>
//! <message>…<offline xmlns='http://jabber.org/protocol/offline'>
//!   <stored xmlns='urn:heronry:inbox:0' stamp='17' page='p1'/></offline></message>
//! <inbox xmlns='urn:heronry:inbox:0' op='remove'><stored stamp='17'/></inbox>
//! ```
//!
//! A *stamp* names a stored message: the time at which it was accepted, in microseconds. The mark of a copy is inside
//! the `<offline/>` of XEP-0013, which the broker removes from what senders say.

use crate::stanza::{MessageType, Stanza};
use crate::xep::{mam, offline, pubsub};
use crate::xml::Element;

/// The namespace.
pub const NS: &str = "urn:heronry:inbox:0";

/// Stamps in one request or page.
pub const STAMPS_MAX: usize = 32;

/// Namespaces of messages that answer a gateway's own requests.
const FOR_THE_GATEWAY: [&str; 4] = [pubsub::NS_EVENT, mam::NS, "urn:xmpp:iot:sensordata", "urn:xmpp:http"];

/// A request of a session to its own account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// From now on messages for this session are stored, and it gets copies while its priority is not negative.
    Keep,
    /// Asks for copies of the next stored messages. They precede the answer, which is a [`Page`].
    Read {
        /// What the copies are marked with.
        page: String,
        /// The last stamp of the page before, or 0.
        after: u64,
    },
    /// Removes the messages of up to [`STAMPS_MAX`] stamps, as far as they are stored.
    Remove(Vec<u64>),
}

/// The answer to [`Request::Read`]. Without stamps, the store has been read to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The stamps that were read, in order. A message that has expired, or whose sender is blocked, has no copy.
    pub stamps: Vec<u64>,
    /// How many copies were sent.
    pub copies: usize,
}

/// What the broker adds to a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The stored message; `None` in a [`notice`].
    pub stamp: Option<u64>,
    /// The request that it answers; `None` for a message that has just come.
    pub page: Option<String>,
}

impl Request {
    /// Reads an `<inbox/>`; `None` if it is malformed.
    pub fn parse(element: &Element) -> Option<Self> {
        match element.attr("op")? {
            "keep" => Some(Self::Keep),
            "read" => Some(Self::Read {
                page: element.attr("page").filter(|page| page.len() <= 64)?.to_owned(),
                after: element.attr("after")?.parse().ok()?,
            }),
            "remove" => stamps_in(element).map(Self::Remove),
            _ => None,
        }
    }

    /// The payload of an iq of type set.
    pub fn to_element(&self) -> Element {
        let element = |op| Element::new("inbox", NS).with_attr("op", op);
        match self {
            Self::Keep => element("keep"),
            Self::Read { page, after } => element("read")
                .with_attr("page", &**page)
                .with_attr("after", after.to_string()),
            Self::Remove(stamps) => element("remove").with_children(stamps.iter().copied().map(stored)),
        }
    }
}

impl Page {
    /// Reads a `<page/>`; `None` if it is malformed.
    pub fn parse(element: &Element) -> Option<Self> {
        Some(Self {
            stamps: stamps_in(element)?,
            copies: element.attr("copies")?.parse().ok()?,
        })
    }

    /// The payload of the result.
    pub fn to_element(&self) -> Element {
        Element::new("page", NS)
            .with_attr("copies", self.copies.to_string())
            .with_children(self.stamps.iter().copied().map(stored))
    }
}

impl Mark {
    /// The mark of a copy or a notice.
    pub fn of(message: &Stanza) -> Option<Self> {
        let root = message.may_have(|ns| ns == NS).then(|| message.root_element().ok())??;
        let mark = root.child("offline", offline::NS)?.child("stored", NS)?;
        Some(Self {
            stamp: mark.attr("stamp").and_then(|stamp| stamp.parse().ok()),
            page: mark.attr("page").map(str::to_owned),
        })
    }
}

/// The copy of a stored message.
pub fn copy(message: &Stanza, stamp: u64, page: Option<&str>) -> Stanza {
    let mark = page
        .into_iter()
        .fold(stored(stamp), |mark, page| mark.with_attr("page", page));
    message.with_appended(&Element::new("offline", offline::NS).with_child(mark))
}

/// The message that says that the store may have messages of which the session has had no copy.
pub fn notice() -> Stanza {
    let mark = Element::new("offline", offline::NS).with_child(Element::new("stored", NS));
    Stanza::message(MessageType::Headline, [&mark])
}

/// Whether a message answers a request of the gateway itself, and so is not for its clients.
pub fn is_for_the_gateway(message: &Stanza) -> bool {
    message
        .payload()
        .is_some_and(|first| FOR_THE_GATEWAY.contains(&first.ns))
}

fn stored(stamp: u64) -> Element {
    Element::new("stored", NS).with_attr("stamp", stamp.to_string())
}

fn stamps_in(element: &Element) -> Option<Vec<u64>> {
    let stamps = element.children().map(|child| child.attr("stamp")?.parse().ok());
    stamps
        .collect::<Option<Vec<_>>>()
        .filter(|stamps| stamps.len() <= STAMPS_MAX)
}
