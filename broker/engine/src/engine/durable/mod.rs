//! Durable effects: work that a shard passes to another shard or to itself, done exactly once and in order
//! (docs/reference/design.md §4.7).
//!
//! An effect is a row in its shard's [outbox], numbered per pair of shards and written by the batch that causes it. The
//! target notes the number in its [inbox], in the batch that carries the effect out. At most one window of effects is
//! in flight. The others wait as rows until the target acknowledges some, which it delays while it is overloaded.

mod inbox;
mod outbox;
pub mod postponed;
pub(super) mod unconfirmed;

use prost::Message;

use super::{Engine, Io};
use heronry_rows::{Key, Rows};

pub(super) use inbox::Inbox;
pub(super) use outbox::Outbox;

/// The number of the last durable effect in the outbox for a shard, or of the last one from a shard that was done here.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LastRow {
    #[prost(uint64, tag = "1")]
    number: u64,
}

impl Engine {
    fn last_number(&self, key: &Key, io: &Io<'_>) -> u64 {
        last_number(&self.overlay.over(io.rows), key)
    }
}

fn last_number(rows: &dyn Rows, key: &Key) -> u64 {
    let row = rows.row(key).ok().flatten();
    row.and_then(|row| LastRow::decode(row).ok())
        .map_or(0, |row| row.number)
}
