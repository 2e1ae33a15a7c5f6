//! Leases: the shard of a publisher routes a topic's messages without asking (`docs/decisions/0056-leases-of-topics.md`).
//!
//! `lending` is the side of the topic's shard, and `borrowing` that of the publisher's. Both rely on the order of the messages
//! between two shards: a recall arrives before every later grant or renewal, or else one of them begins another term.
//! `filters` lends the routes of filters with a shape. `vacancies` lends the absence of retained values to the shards of subscribers.

pub(super) mod borrowing;
pub(super) mod filters;
pub(super) mod lending;
mod vacancies;

use std::time::Duration;

use heronry_broker_engine::engine::Engine;

/// How long all leases between two shards count after their holder has asked for one, or for their renewal.
const LEASE_TIME: Duration = Duration::from_secs(3);

/// The memory of a lease besides the name of its topic, in bytes.
const ENTRY_BYTES: usize = 64;

/// Leases that have filled their memory for so long are all given up, to make room for the topics that are in use by then.
const FULL_TIME: Duration = Duration::from_secs(600);

/// The memory that the leases of one side take.
#[derive(Debug, Default)]
struct Memory {
    bytes: usize,
    full_since: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Room {
    Left,
    Full,
    /// It has been full for [`FULL_TIME`].
    Stale,
}

impl Memory {
    fn room(&mut self, engine: &Engine, elapsed: Duration) -> Room {
        if self.bytes < engine.config().limits.mqtt.topic_cache_bytes {
            self.full_since = None;
            return Room::Left;
        }
        match elapsed < *self.full_since.get_or_insert(elapsed) + FULL_TIME {
            true => Room::Full,
            false => Room::Stale,
        }
    }
}
