//! Records as targets see them, and positions among them.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use heronry_mqtt::Properties;
use heronry_payload::{Context, Document, Format, Reader, sparkplug::Birth};
use serde::{Deserialize, Serialize};

/// For each part of a stream, the time up to which its records are done. A part that is not listed has 0.
pub type Position = BTreeMap<u32, u64>;

/// One publish in a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its id, which has its time.
    pub id: RecordId,
    /// Its MQTT topic.
    pub topic: String,
    /// The full JID of the publisher; empty for the broker itself.
    pub publisher: String,
    /// Any bytes.
    pub payload: Bytes,
    /// The properties that an MQTT subscriber gets.
    pub properties: Properties,
    /// 0, 1 or 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The seconds after its time at which the message expires.
    pub expiry: Option<u32>,
    /// When another Heronry has taken it, if a trusted bridge has relayed it. `publisher` is then the one there.
    pub origin_at: Option<u64>,
    /// Stands for the term in which its part has taken it; 0 if that is not known.
    pub epoch: u32,
    /// `None` if its topic has no format, or the sink reads no payloads.
    pub decoder: Option<Decoder>,
    /// Those of its account, if the sink reads any.
    pub attributes: Option<Arc<BTreeMap<String, String>>>,
}

/// How the payload of a record is read.
#[derive(Clone, Debug)]
pub struct Decoder {
    /// With the format and the schema of its topic.
    pub reader: Reader,
    /// What names the metrics of Sparkplug.
    pub birth: Option<Arc<Birth>>,
}

impl PartialEq for Decoder {
    fn eq(&self, other: &Self) -> bool {
        // A birth whose range has a NaN is still itself.
        let [own, others] = [self, other].map(|it| it.birth.as_ref().map(Arc::as_ptr));
        self.reader == other.reader && (own == others || self.birth == other.birth)
    }
}

impl Eq for Decoder {}

impl Record {
    /// When a broker has first taken it, in microseconds since the Unix epoch.
    pub fn time(&self) -> u64 {
        self.origin_at.unwrap_or(self.id.at)
    }

    /// Whether it deletes the retained value of a topic with a format. Protobuf would read that as zeros.
    pub(crate) const fn is_deletion(&self) -> bool {
        self.retain && self.payload.is_empty() && self.decoder.is_some()
    }

    pub(crate) fn format(&self) -> Option<Format> {
        self.decoder.as_ref()?.reader.format()
    }

    /// Its payload, which is JSON unless its topic has a format, or why that cannot be decoded or fails its schema.
    pub(crate) fn document(&self) -> Result<Document<'_>, String> {
        let Some(Decoder { reader, birth }) = &self.decoder else {
            return Document::json(&self.payload).map_err(|_| match heronry_payload::text(&self.payload) {
                Ok(_) => "the payload is not JSON".to_owned(),
                Err(_) => "the payload is not JSON, and the policy gives its topic no `format`".to_owned(),
            });
        };
        let (birth, at) = (birth.as_deref(), Some(self.time()));
        let document = reader.read_with(&self.payload, Context { birth, at })?;
        reader.validate(&document)?;
        Ok(document)
    }
}

/// The id of a record in its stream, written as `1798344830123456-0003`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordId {
    /// Microseconds since the Unix epoch. They ascend strictly in each part.
    pub at: u64,
    /// The number of the part.
    pub part: u32,
}

impl RecordId {
    /// The part of a message that is in no stream.
    pub const NO_PART: u32 = u32::MAX;

    /// Whether a position has passed this record.
    pub fn is_behind(self, position: &Position) -> bool {
        position.get(&self.part).is_some_and(|at| self.at <= *at)
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016}-{:04}", self.at, self.part)
    }
}
