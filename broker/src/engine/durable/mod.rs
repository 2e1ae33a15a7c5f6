//! Durable effects: what a shard has another one do, or itself, exactly once and in order (docs/design.md §4.7).
//!
//! An effect is a row of its shard's [outbox] with a number per pair of shards, written by the batch that causes it. The target, in its
//! [inbox], notes the last one it has done in the batch that does it. No more than a window of them is under way: the others wait as rows until
//! the target says that it is done with some, which it puts off while it has too much to do.

mod inbox;
mod outbox;
pub(super) mod unconfirmed;

use prost::Message;

use super::{Engine, Io};
use heronry_rows::{Key, Rows};

pub(super) use inbox::Inbox;
pub(super) use outbox::Outbox;

/// The number of the last durable effect: of the outbox for a shard, or of a shard's that was done here.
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
