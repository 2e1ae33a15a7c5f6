//! Records as XML, in batches that a session's queue and a client's limits allow.

use heronry_broker_engine::engine::Engine;
use heronry_broker_engine::engine::rights::ReadPermit;
use heronry_broker_engine::link::streams::Record;
use heronry_broker_engine::link::streams::RecordId;
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xep::queueing;
use heronry_xmpp::xep::streams::{self, NS, PREFIX, Page};
use heronry_xmpp::xml::{Element, Limits, Node, StreamPrefixes, Verbatim};

/// The reason of the dead letter that a record becomes if it [never fits](Fit::Never).
pub(super) const TOO_LARGE: &str = "no stanza can carry it (limits.pubsub.payload_bytes_max)";

/// What a record's XML has beside its payload at most: its topic, its publisher and a position.
const HEAD_BYTES: usize = 16 << 10;

/// The records of one answer, or the notifications that leave together.
pub(super) struct Batch {
    page: Vec<Verbatim>,
    /// How many more records it takes, and how many more bytes of XML unless it is empty.
    room: usize,
    bytes: usize,
    record_bytes_max: usize,
}

/// Whether a batch has taken a record.
pub(super) enum Fit {
    Yes,
    /// It has not, and takes no later one.
    Later,
    /// No batch would.
    Never,
}

/// The bytes of the records that are read for one batch. As XML they are mostly less than a batch takes.
pub(super) fn batch_bytes(engine: &Engine) -> u32 {
    u32::try_from(engine.config().limits.session_queue_bytes_max / 5).unwrap_or(u32::MAX)
}

impl Batch {
    pub(super) fn new(engine: &Engine, room: usize) -> Self {
        let limits = &engine.config().limits;
        let item = limits.pubsub.payload_bound(engine.feature_level()).bytes;
        Self {
            page: Vec::new(),
            room,
            bytes: item.min(limits.session_queue_bytes_max / 2),
            record_bytes_max: item + HEAD_BYTES,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.page.is_empty()
    }

    pub(super) fn add(&mut self, record: &streams::Record) -> Fit {
        if self.room == 0 {
            return Fit::Later;
        }
        let mut xml = String::new();
        record.to_element().write_str(&mut xml, NS);
        let is_too_wide = record.payload.properties.len() >= Limits::after_auth().children_max as usize;
        if xml.len() > self.record_bytes_max || (is_too_wide && !record.is_too_large) {
            return Fit::Never;
        }
        if xml.len() > self.bytes && !self.is_empty() {
            self.room = 0;
            return Fit::Later;
        }
        (self.room, self.bytes) = (self.room - 1, self.bytes.saturating_sub(xml.len()));
        self.page.push(Verbatim::known(&xml));
        Fit::Yes
    }

    pub(super) fn into_page(self, position: Option<String>) -> Element {
        let mut page = Page::envelope(position);
        for record in self.page {
            page.push_verbatim(record);
        }
        page
    }
}

/// A record as its reader gets it.
pub(super) fn of(permit: &ReadPermit<'_, RecordId>, record: Record) -> streams::Record {
    streams::Record {
        id: permit.object().to_string(),
        time: record.at,
        publisher: Some(record.publisher).filter(|publisher| !publisher.is_empty()),
        // A record is no retained value, and does not expire on its way to a member.
        payload: Payload {
            retain: false,
            expiry: None,
            ..record.message.to_payload()
        },
        topic: record.message.topic,
        ..streams::Record::default()
    }
}

/// The content of the notification of a record (XEP-0254 §2.2).
pub(super) fn item(node: &str, record: &streams::Record) -> [Element; 2] {
    let mut item = Element::new("item", NS_EVENT).with_attr("id", &*record.id);
    if let Some(publisher) = &record.publisher {
        item.set_attr("publisher", publisher);
    }
    match element_in(&record.payload) {
        Some(element) => item.push_verbatim(element),
        None => item.push_child(record.payload.to_element()),
    }
    [queueing::event(node, [item]), record.to_head()]
}

/// A headline, so that none is stored for the account when the session ends.
pub(super) fn notification(to: &FullJid, content: &[Element]) -> Stanza {
    let mut message = Stanza::message(MessageType::Headline, content).with_to(to.clone());
    message.from = Jid::parse(&format!("{PREFIX}{}", to.domain())).ok();
    message
}

/// The payload of an item of other XML as it was published: a record has that as `application/xml`.
fn element_in(payload: &Payload) -> Option<Verbatim> {
    if *payload != Payload::new(payload.bytes.clone(), Some("application/xml")) {
        return None;
    }
    // As deep as it will stand, because any protocol may have published it.
    let xml = format!("<a xmlns=''><a><a><item>{}</item></a></a></a>", payload.text()?);
    let (limits, scope) = (Limits::after_auth().of_any_size(), StreamPrefixes::client());
    let outer = Element::parse_keeping(xml, &limits, &scope, |element| element.name() == "item").ok()?;
    let item = (0..3).try_fold(&outer, |parent, _| match parent.nodes() {
        [Node::Element(only)] => Some(only),
        _ => None,
    })?;
    match item.nodes() {
        [Node::Verbatim(element)] => Some(element.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_element_stands_for_itself() {
        let kept = |xml: &'static str, type_| element_in(&Payload::new(xml, Some(type_))).map(|it| it.xml().to_owned());
        let xml = "<a  xmlns=\"urn:a\">1</a >";
        assert_eq!(kept(xml, "application/xml").as_deref(), Some(xml));
        assert_eq!(kept(xml, "text/plain"), None);
        assert_eq!(kept("<a/>", "application/xml").as_deref(), Some("<a xmlns=''/>"));
        for other in [
            "",
            "1",
            "<a>",
            "<a/><b/>",
            "<a/></item><item>",
            "<?xml version='1.0'?><a/>",
            "<p:a/>",
        ] {
            assert_eq!(kept(other, "application/xml"), None, "{other}");
        }
    }
}
