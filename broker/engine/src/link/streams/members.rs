//! Messages between the shard of a member and the parts of its stream. None is kept: a member says again what it holds
//! when a part has a new leader, and a part takes back what the members of a former leader held.

use super::{Consumer, PeerBody, Record, Refusal};
use crate::link::ToPeer;

/// The user property with a record's id. This and the following ones are added where a record is an MQTT message.
pub const PROPERTY_ID: &str = "heronry-id";
/// Its time, as in RFC 3339.
pub const PROPERTY_TIME: &str = "heronry-time";
/// The JID of its publisher.
pub const PROPERTY_PUBLISHER: &str = "heronry-publisher";
/// How many tries have failed, if any has.
pub const PROPERTY_TRIES: &str = "heronry-tries";
/// In the publish of a dead letter: the id of the record that was given up.
pub const PROPERTY_ORIGINAL_ID: &str = "heronry-original-id";
/// The topic of that record.
pub const PROPERTY_ORIGINAL_TOPIC: &str = "heronry-original-topic";
/// Why it was given up.
pub const PROPERTY_REASON: &str = "heronry-reason";

/// A message about a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberMessage {
    /// The member, by a stamp of its shard; or a request of no member, by such a stamp.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// The [id](Consumer::id) of the consumer.
    #[prost(uint64, tag = "2")]
    pub consumer: u64,
    /// The part.
    #[prost(uint32, tag = "3")]
    pub part: u32,
    /// `None` if it is of a newer version.
    #[prost(oneof = "MemberBody", tags = "4, 5, 6, 7, 8, 9, 10")]
    pub body: Option<MemberBody>,
}

impl MemberMessage {
    /// A message about a member of a consumer in a part.
    pub fn new(member: u64, consumer: u64, part: u32, body: MemberBody) -> Self {
        let body = Some(body);
        Self {
            member,
            consumer,
            part,
            body,
        }
    }
}

impl From<MemberMessage> for ToPeer {
    fn from(message: MemberMessage) -> Self {
        PeerBody::Member(message).into()
    }
}

/// The content of a [`MemberMessage`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MemberBody {
    /// To a part.
    #[prost(message, tag = "4")]
    Pull(Pull),
    /// From a part.
    #[prost(message, tag = "5")]
    Offer(Offer),
    /// To a part, which answers with [`Self::Settled`] when that is committed.
    #[prost(message, tag = "6")]
    Settle(Settlement),
    /// From a part.
    #[prost(message, tag = "7")]
    Settled(()),
    /// To the first shard: a member is the first to use this consumer, of the domain of its account.
    #[prost(message, tag = "8")]
    Make(Box<Consumer>),
    /// From the first shard, if it has not made it; and within a shard, to the member's owner.
    #[prost(message, tag = "9")]
    Ended(Refusal),
    /// Within a shard, to the member's owner.
    #[prost(message, tag = "10")]
    Joined(()),
}

/// What a member tells a part, which takes the fields in their order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pull {
    /// What has become of records.
    #[prost(message, repeated, tag = "1")]
    pub settled: Vec<Settlement>,
    /// What the part may offer, now or when it has records. It answers with an [`Offer`] at once. With a credit
    /// that is used up, the part gives up the last one, and answers if some of that was left.
    #[prost(message, optional, tag = "2")]
    pub credit: Option<Credit>,
    /// The member is gone. Other members get its records, also those that are on their way to it.
    #[prost(bool, tag = "3")]
    pub leaves: bool,
    /// The member's account, and what else decides its rights: members with equal texts may read the same records. It has
    /// a `/` if rules tell the account's clients apart. Older programs neither set nor read it.
    #[prost(string, tag = "4")]
    pub account: String,
}

/// Room for records.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Credit {
    /// How many.
    #[prost(uint32, tag = "1")]
    pub records: u32,
    /// Their bytes, one record more or less.
    #[prost(uint32, tag = "2")]
    pub bytes: u32,
}

impl Credit {
    /// Whether it allows no record.
    pub fn is_used_up(self) -> bool {
        self.records == 0 || self.bytes == 0
    }

    /// Takes the room for a record of so many bytes.
    pub fn take(&mut self, bytes: u32) {
        (self.records, self.bytes) = (self.records.saturating_sub(1), self.bytes.saturating_sub(bytes));
    }
}

/// Records of one part with the same outcome.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Settlement {
    /// What has become of them.
    #[prost(enumeration = "Outcome", tag = "1")]
    pub outcome: i32,
    /// Their times.
    #[prost(uint64, repeated, tag = "2")]
    pub records: Vec<u64>,
    /// A sentence for their dead letters.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// In a request, the failed tries of each record when its member got it, or none. By these a part's new leader tells a
    /// release from its repeat. Older programs neither set nor read them.
    #[prost(uint32, repeated, tag = "4")]
    pub tries: Vec<u32>,
}

/// What a member says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Outcome {
    /// The member still has it, and its time-out begins again.
    Progress = 0,
    /// It is done.
    Acknowledge = 1,
    /// This try has failed. The next comes at once, and later ones after a growing pause.
    Release = 2,
    /// It becomes a dead letter.
    Reject = 3,
    /// The member's client has not seen it. It goes to the next member, and no try is counted.
    Decline = 4,
    /// The member may not read it, so it is left to other accounts.
    Skip = 5,
}

/// What a part tells a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Offer {
    /// Records that are the member's from now on.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Handed>,
    /// The times of records that are the member's no more: they have timed out, or another has settled them. This
    /// precedes `records`.
    #[prost(uint64, repeated, tag = "2")]
    pub withdrawn: Vec<u64>,
    /// The part has none of the member's credit left.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
    /// The part's shard has not heard of the consumer yet, or has heard of its end.
    #[prost(bool, tag = "4")]
    pub is_unknown: bool,
    /// The records up to this time are done, and a next leader of the part knows that.
    #[prost(uint64, tag = "5")]
    pub saved: u64,
}

/// A record for a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Handed {
    /// The record.
    #[prost(message, required, tag = "1")]
    pub record: Record,
    /// How many tries have failed.
    #[prost(uint32, tag = "2")]
    pub tries: u32,
    /// A member has had it before.
    #[prost(bool, tag = "3")]
    pub is_repeat: bool,
}

impl Handed {
    /// What it takes of a [`Credit`].
    pub fn bytes(&self) -> u32 {
        let Record { publisher, message, .. } = &self.record;
        let bytes = publisher.len() + message.topic.len() + message.payload.len() + message.properties.len();
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }
}
