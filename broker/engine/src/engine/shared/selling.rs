//! Selling: whether a shard needs its own time of a sale, and therefore a copy of the thing's owner.
//!
//! The buyer of a thing gets only the values that are stamped after the sale. Values have the stamps of their topics' shards,
//! and the sale has a stamp of the thing's shard. That stamp is exact for another shard if it has stamped no value of the thing
//! since, and gives only later stamps from now on.

use std::collections::VecDeque;

use crate::engine::{Engine, Io};
use crate::levels;
use crate::policy::ThingAccess;

/// Values that a shard remembers. They have to cover the time that the news of a sale takes.
const RECENT_MAX: usize = 4096;

/// Microseconds by which a shard moves its stamps ahead to reach the time of a sale.
const CATCH_UP_MAX: u64 = 1_000_000;

/// The latest values that a leader has stamped.
#[derive(Debug, Default)]
pub(super) struct RecentValues {
    /// Their stamps and qualified topics, the oldest first.
    values: VecDeque<(u64, String)>,
    /// No other value has a later stamp.
    pub(super) complete_after: u64,
}

impl RecentValues {
    fn note(&mut self, topic: &str, at: u64) {
        let is_full = self.values.len() >= RECENT_MAX;
        let (forgotten, mut buffer) = self.values.pop_front_if(|_| is_full).unwrap_or_default();
        self.complete_after = self.complete_after.max(forgotten);
        topic.clone_into(&mut buffer);
        self.values.push_back((at, buffer));
    }
}

impl Engine {
    /// Notes that a value of a qualified topic has got the shard's latest stamp, by which a sale may hide it.
    #[inline]
    pub fn note_value(&mut self, topic: &str) {
        if self.shares_owners() {
            self.sharing.recent.note(topic, self.clock);
        }
    }

    /// Takes the time of a sale from the thing's shard, and returns whether that is exact for this shard's values.
    pub(super) fn adopt_time_of_sale(&mut self, access: &ThingAccess, io: &Io<'_>) -> bool {
        let recent = &self.sharing.recent;
        let name = access.thing.split_once('@').unwrap_or_default().0;
        // A later policy may have the name in another place.
        let is_of_thing = |topic: &str| {
            topic.to_lowercase().contains(name)
                || (self.config.things_named_by(topic).iter()).any(|thing| thing.as_str() == access.thing)
        };
        let mut later = recent.values.iter().rev().take_while(|(at, _)| *at >= access.since);
        let is_exact = self.feature_level >= levels::SHARED_SALE_TIMES
            && self.may_lack_copies()
            && recent.complete_after < access.since
            && access.since <= io.now.0 + CATCH_UP_MAX
            && !later.any(|(_, topic)| is_of_thing(topic));
        if is_exact {
            self.advance_clock(access.since);
        }
        is_exact
    }
}
