//! Catching up with a room: what was said between two sessions is fetched from its archive (XEP-0313).

use std::time::SystemTime;

use heronry_xmpp::{
    jid::BareJid,
    stanza::{Condition, IqType, Kind, MessageType, Stanza},
    xep::{
        data_forms::{self, Field, Form},
        delay, mam,
        rsm::{self, Page, Position},
        stanza_ids::identified,
    },
    xml::{CLIENT, Element},
};
use tracing::warn;

/// The id of our queries and of their results. A room has one at a time.
pub(super) const QUERY_ID: &str = "catch-up";

const NS_FORWARD: &str = "urn:xmpp:forward:0";

/// How far the application has come in a room's archive.
#[derive(Debug)]
pub(super) struct Cursor {
    /// When we first entered, by our clock. It counts while no id is known.
    entered: SystemTime,
    /// The application has had every message up to the one with this id.
    pub(super) last: Option<String>,
    /// There is a gap after it, so live messages do not move it.
    pub(super) is_behind: bool,
}

impl Cursor {
    pub(super) fn new() -> Self {
        Self {
            entered: SystemTime::now(),
            last: None,
            is_behind: false,
        }
    }

    /// The request for the next page.
    pub(super) fn query(&self, room: &BareJid) -> Stanza {
        let bound = match &self.last {
            Some(last) => Page {
                max: None,
                position: Position::After(last.clone()),
            }
            .to_element(),
            None => {
                let start = Field::new("start", humantime::format_rfc3339_micros(self.entered).to_string());
                Form::new(data_forms::Kind::Submit, mam::NS).with(start).to_element()
            }
        };
        let query = Element::new("query", mam::NS)
            .with_attr("queryid", QUERY_ID)
            .with_child(bound);
        Stanza::iq(IqType::Set, QUERY_ID, Some(&query)).with_to(room)
    }

    /// Takes the answer that ends a page. Returns whether another page is to be asked for.
    pub(super) fn page_ended(&mut self, answer: &Stanza) -> bool {
        if let Some(error) = answer.stanza_error() {
            // That message has expired, so all that the archive has is newer.
            if error.condition == Condition::ItemNotFound && self.last.take().is_some() {
                return true;
            }
            warn!(room = ?answer.from, %error, "missed messages of a room cannot be fetched");
        }
        let fin = answer.payload_element().ok();
        let last = fin
            .as_ref()
            .and_then(|fin| fin.child("set", rsm::NS)?.child("last", rsm::NS))
            .map(Element::text);
        let is_complete = fin.and_then(|fin| data_forms::boolean(fin.attr("complete")?)) == Some(true);
        self.is_behind = !is_complete && last.is_some() && last != self.last;
        if last.is_some() {
            self.last = last;
        }
        self.is_behind
    }
}

/// The room's message in a result of our query, with its id and its time.
pub(super) fn recovered(result: &Element, room: &BareJid) -> Option<Stanza> {
    let result = result
        .child("result", mam::NS)
        .filter(|result| result.attr("queryid") == Some(QUERY_ID))?;
    let forwarded = result.child("forwarded", NS_FORWARD)?;
    let original = forwarded.child("message", CLIENT)?;
    let mut message = Stanza::new(
        Kind::Message(MessageType::Groupchat),
        original.children().chain(forwarded.child("delay", delay::NS)),
    );
    message.from = original.attr("from")?.parse().ok();
    message.id = original.attr("id").map(Box::from);
    let is_of_room = message.from.as_ref()?.bare_str() == room.as_str();
    is_of_room.then_some(identified(message, room, result.attr("id")?))
}
