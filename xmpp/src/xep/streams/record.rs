//! Records of a stream, and the pages in which requests get them.
//!
//! ```xml
//! <records xmlns='urn:heronry:streams:0'>
//!   <record id='1798344830123456-0003' topic='devices/7' time='2026-12-27T04:13:50.123456Z'
//!           publisher='meter@example.org/7' tries='1'><payload xmlns='urn:heronry:payload:0'>21.5</payload></record>
//! </records>
//! ```

use super::NS;
use crate::xep::date_time::{date_time_micros, parse_date_time};
use crate::xep::payload::{self, Payload, printable};
use crate::xml::Element;

/// One publish in a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Unique in its stream, and the same each time that it is given out.
    pub id: String,
    /// Where it was published.
    pub topic: String,
    /// When the stream has taken it, in microseconds since the Unix epoch.
    pub time: u64,
    /// The full JID of the publisher; `None` for the broker itself.
    pub publisher: Option<String>,
    /// How often a queue has given it out, this time included; 0 outside a queue.
    pub tries: u32,
    /// The position after it, if a read has asked for [positions](super::Read::has_positions).
    pub position: Option<String>,
    /// Its bytes and properties.
    pub payload: Payload,
    /// The payload is left out, because no stanza can carry it. A queue makes a dead letter of such a record instead.
    pub is_too_large: bool,
}

/// The answer to a fetch or a read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Fewer than were asked for if the service has no more at hand, or if they are large.
    pub records: Vec<Record>,
    /// Where the next read begins; empty in the answer to a fetch.
    pub position: String,
}

impl Record {
    /// Reads a `<record/>`; `None` if it is malformed.
    pub fn parse(element: &Element) -> Option<Self> {
        let payload = element.child("payload", payload::NS);
        Some(Self {
            id: element.attr("id")?.to_owned(),
            topic: element.attr("topic")?.to_owned(),
            time: parse_date_time(element.attr("time")?)?,
            publisher: element.attr("publisher").map(str::to_owned),
            tries: element.attr("tries").map_or(Ok(0), str::parse).ok()?,
            position: element.attr("position").map(str::to_owned),
            payload: payload.map_or_else(|| Some(Payload::default()), Payload::parse)?,
            is_too_large: payload.is_none(),
        })
    }

    /// The `<record/>` with its payload.
    pub fn to_element(&self) -> Element {
        let payload = (!self.is_too_large).then(|| self.payload.to_element());
        self.to_head().with_children(payload)
    }

    /// The `<record/>` without its payload, as it stands beside the item of a notification.
    pub fn to_head(&self) -> Element {
        let mut element = Element::new("record", NS)
            .with_attr("id", &*self.id)
            .with_attr("topic", printable(&self.topic))
            .with_attr("time", date_time_micros(self.time));
        for (name, value) in [
            ("publisher", self.publisher.clone()),
            ("tries", (self.tries > 0).then(|| self.tries.to_string())),
            ("position", self.position.clone()),
        ] {
            if let Some(value) = value {
                element.set_attr(name, value);
            }
        }
        element
    }
}

impl Page {
    /// Reads `<records/>`; `None` if it is malformed.
    pub fn parse(element: &Element) -> Option<Self> {
        let records = element.children().filter(|child| child.is("record", NS));
        element.is("records", NS).then_some(Self {
            records: records.map(Record::parse).collect::<Option<_>>()?,
            position: element.attr("position").unwrap_or_default().to_owned(),
        })
    }

    /// `<records/>` without its records, which the service adds as far as they fit.
    pub fn envelope(position: Option<String>) -> Element {
        let element = Element::new("records", NS);
        match position {
            Some(position) => element.with_attr("position", position),
            None => element,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xml::Limits;

    #[test]
    fn a_page_is_read_back_with_every_byte() {
        let full = Record {
            id: "17-0003".to_owned(),
            topic: "a/'b'\n".to_owned(),
            time: 1_798_344_830_123_456,
            publisher: Some("meter@example.org/7".to_owned()),
            tries: 2,
            position: Some("p0.3_11".to_owned()),
            payload: Payload::new(vec![0, 255], Some("a/b")),
            is_too_large: false,
        };
        let too_large = Record {
            is_too_large: true,
            ..Record::default()
        };
        let (records, position) = (vec![full, Record::default(), too_large], "p0".to_owned());
        let element = Page::envelope(Some(position.clone())).with_children(records.iter().map(Record::to_element));
        let element = Element::parse(element.to_bytes(), &Limits::after_auth()).unwrap();
        assert_eq!(Page::parse(&element), Some(Page { records, position }));
    }
}
