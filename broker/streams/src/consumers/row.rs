//! The row of a consumer in one part.

use heronry_broker_engine::engine::streams::rows::part_key;
use heronry_broker_engine::engine::streams::{Mark, PartId};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;

/// How far a consumer has come. It does not say which member has a record.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PositionRow {
    /// The consumer's id. A row with another one is from before it was moved.
    #[prost(uint64, tag = "1")]
    pub(super) consumer: u64,
    /// The last record that it has read.
    #[prost(message, required, tag = "2")]
    pub(super) through: Mark,
    /// The records up to there that are not done: the time of each less that of the one before.
    #[prost(uint64, repeated, tag = "3")]
    pub(super) open: Vec<u64>,
    /// For each of those, the tries that have failed.
    #[prost(uint32, repeated, tag = "4")]
    pub(super) tries: Vec<u32>,
    /// For each of those, the digest of its publisher.
    #[prost(fixed32, repeated, tag = "5")]
    pub(super) publishers: Vec<u32>,
    /// Later records that are done, in the form of `open`: a former leader had given them out.
    #[prost(uint64, repeated, tag = "6")]
    pub(super) done: Vec<u64>,
    #[prost(message, required, tag = "7")]
    pub(super) counts: Counts,
    /// A split has added the part, and the consumer waits for no ancestor any more.
    #[prost(bool, tag = "380")]
    pub(super) has_succeeded: bool,
}

/// The records that a consumer has left behind without an acknowledgement, as in
/// [`ConsumerFigures`](heronry_broker_engine::link::streams::ConsumerFigures).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Counts {
    #[prost(uint64, tag = "1")]
    pub(super) dead_letters: u64,
    #[prost(uint64, tag = "2")]
    pub(super) missed: u64,
    #[prost(uint64, tag = "3")]
    pub(super) skipped: u64,
}

pub(super) fn position_key(shard: ShardId, part: PartId, consumer: &str) -> Key {
    part_key(Table::StreamPosition, shard, part, consumer.as_bytes())
}

/// Ascending times as a row has them.
pub(super) fn to_steps(times: impl Iterator<Item = u64>) -> Vec<u64> {
    let steps = times.scan(0, |last, at| Some(at - std::mem::replace(last, at)));
    steps.collect()
}

/// Reads what [`to_steps`] wrote.
pub(super) fn from_steps(steps: &[u64]) -> impl Iterator<Item = u64> {
    steps.iter().scan(0, |at: &mut u64, step| {
        *at = at.saturating_add(*step);
        Some(*at)
    })
}

/// The digest of a publisher: FNV-1a, which no version may change.
pub(super) fn digest(publisher: &str) -> u32 {
    let step = |digest: u32, byte| (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    publisher.bytes().fold(0x811c_9dc5, step)
}
