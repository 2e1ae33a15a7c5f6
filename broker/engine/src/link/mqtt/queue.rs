//! Records of consumers between a client's shard and its edge. Not below feature level 14.
//!
//! They have no rows in the session. The edge knows which record is behind each packet identifier, so a next leader of
//! the shard can go on where its predecessor was.

use crate::link::streams::{Handed, Outcome, RecordId};

/// The filter of a consumer is this, its stream, a slash and its name.
pub const PREFIX: &str = "$queue/";

/// Records for a client, from one of its subscriptions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Records {
    /// The id of their consumer.
    #[prost(uint64, tag = "1")]
    pub consumer: u64,
    /// In their order.
    #[prost(message, repeated, tag = "2")]
    pub records: Vec<Handed>,
    /// They are sent with QoS 1. With QoS 0 the socket acknowledges a record by taking it.
    #[prost(bool, tag = "3")]
    pub has_qos: bool,
    /// The subscription identifier; 0 for none.
    #[prost(uint32, tag = "4")]
    pub identifier: u32,
    /// Their packet identifiers follow this one, as far as they are free.
    #[prost(uint32, tag = "5")]
    pub last_id: u32,
    /// Their packet identifiers instead, if the session keeps them. Not below feature level 31.
    #[prost(uint32, repeated, tag = "6")]
    pub packet_ids: Vec<u32>,
}

/// What has become of records that a client was sent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Receipts {
    /// In the order in which that happened.
    #[prost(message, repeated, tag = "1")]
    pub receipts: Vec<Receipt>,
}

/// What has become of one record.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Receipt {
    /// The id of its consumer.
    #[prost(uint64, tag = "1")]
    pub consumer: u64,
    /// Its time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// Its part.
    #[prost(uint32, tag = "3")]
    pub part: u32,
    /// The reason code of its PUBACK, or *Packet too large*. `None` while the client has it.
    #[prost(uint32, optional, tag = "4")]
    pub reason: Option<u32>,
    /// The one of [`Records::packet_ids`] that it was given; 0 if there were none.
    #[prost(uint32, tag = "5")]
    pub packet_id: u32,
}

impl Receipt {
    /// The record that it settles.
    pub fn id(self) -> RecordId {
        let Self { at, part, .. } = self;
        RecordId { at, part }
    }

    /// What it means for the record, with a sentence for its dead letter. Codes that blame the message reject it.
    pub fn outcome(self) -> (Outcome, String) {
        use heronry_mqtt::Reason;

        let Some(reason) = self.reason.map(|code| Reason(code as u8)) else {
            return (Outcome::Progress, String::new());
        };
        let answered = || format!("its member answered with the reason code {:#04x}", reason.0);
        match reason {
            Reason::PACKET_TOO_LARGE => (Outcome::Release, "it is above its member's Maximum Packet Size".into()),
            Reason::NOT_AUTHORIZED | Reason::TOPIC_NAME_INVALID | Reason::PAYLOAD_FORMAT_INVALID => {
                (Outcome::Reject, answered())
            }
            _ if reason.is_error() => (Outcome::Release, answered()),
            _ => (Outcome::Acknowledge, String::new()),
        }
    }
}
