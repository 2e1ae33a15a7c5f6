//! Streams in the link protocol: records, the catalog, and what operators and sinks ask a shard
//! (`docs/decisions/0041-streams.md`). Not below feature level 14.
//!
//! These types are rows and the wire format. Times are a shard's microseconds since the Unix epoch.

mod catalog;
mod layout;
mod leases;
mod lookup;
mod members;
mod peer;
mod record;
mod requests;
mod unique;

pub use catalog::{
    Catalog, Change, Changing, Consumer, ConsumerName, Retry, Seek, Sink, SinkControl, Start, Stream, WhenFull,
};
pub use layout::Era;
pub use leases::{LEASE, Lease, NOTE_BYTES_MAX, Note, Renewal, SinkDefinition, SinkState};
pub use lookup::{AccountAttributes, DataMessage, Found, LOOKUPS_MAX, LastBirth, Lookup};
pub use members::{
    Credit, Handed, MemberBody, MemberMessage, Offer, Outcome, PROPERTY_ID, PROPERTY_ORIGINAL_ID,
    PROPERTY_ORIGINAL_TOPIC, PROPERTY_PUBLISHER, PROPERTY_REASON, PROPERTY_TIME, PROPERTY_TRIES, Pull, Settlement,
};
pub use peer::{EffectBody, PartPage, PartRead, PeerBody, Precedence, Size, Sizes, StopRead, Update};
pub use peer::{PeerMessage, StreamsEffect};
pub use record::{DeadLetter, NotAnId, Position, REPORTS, Record, RecordId};
pub use requests::{
    Answer, Commit, ConsumerFigures, Page, PartFigures, Read, Refusal, RefusalKind, Rejected, Request, RetainedPage,
    What,
};
pub use unique::{Referral, Repeats, Unique, UniqueKey};

use super::ShardId;

/// The shard that gets a part when a stream is made in so many shards, or restored into them. See [`Stream::shard_of`].
pub fn shard_of_part(part: u32, shards: u16) -> ShardId {
    ShardId((part % u32::from(shards.max(1))) as u16)
}
