//! Shards that commit slowly.

use std::time::Duration;

use super::World;

/// How slowly a shard commits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// From one batch to the next.
    period: Duration,
    next_at: Duration,
}

impl World {
    /// Has a shard, whoever leads it, commit one batch in each `period`. With zero it commits as fast as before.
    pub fn slow_down(&mut self, shard: usize, period: Duration) {
        let next_at = self.elapsed + period;
        self.paces.insert(shard, Pace { period, next_at });
    }

    pub(super) fn may_commit(&self, shard: usize) -> bool {
        self.paces.get(&shard).is_none_or(|pace| pace.next_at <= self.elapsed)
    }

    pub(super) fn has_committed(&mut self, shard: usize) {
        if let Some(pace) = self.paces.get_mut(&shard) {
            pace.next_at = self.elapsed + pace.period;
        }
    }
}
