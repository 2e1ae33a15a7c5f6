//! The pace of work that no device waits for (`docs/decisions/0057-large-jobs.md`).
//!
//! Such a job has one slice in flight, but all shards of a node have such jobs at once, and each commit of a device waits behind
//! their slices. So the slices shrink while commits are late, or the turns of the slices themselves.

use std::time::Duration;

use crate::config::COMMIT_DELAY_TARGET;
use crate::engine::Engine;

/// The most by which a slice is divided.
const DIVISOR_MAX: u32 = 16;

/// By how much slices are divided. 0 counts as 1.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Pace(u32);

impl Pace {
    /// The pace after a failover, while the messages that have waited for it are worked off.
    pub(super) fn slowest() -> Self {
        Self(DIVISOR_MAX)
    }

    /// The present size of a slice that is `full` in a shard whose commits are in time.
    fn slice(self, full: usize) -> usize {
        full.div_ceil(self.0.max(1) as usize)
    }

    /// A commit has taken so long.
    pub(super) fn follow(&mut self, took: Duration, target: Duration) {
        self.recover();
        self.slow_down(took, target);
    }

    /// A commit or a slice has waited so long. Twice the target leaves a quarter of a slice.
    pub(in crate::engine) fn slow_down(&mut self, waited: Duration, target: Duration) {
        let target = if target.is_zero() { COMMIT_DELAY_TARGET } else { target };
        if waited > target {
            let divisor = waited.div_duration_f32(target).powi(2) as u32;
            self.0 = self.0.max(divisor.min(DIVISOR_MAX));
        }
    }

    /// Doubles the slices.
    pub(super) fn recover(&mut self) {
        self.0 /= 2;
    }
}

impl Engine {
    /// The present size of a slice of background work, which is `full` while the shard keeps up.
    #[inline]
    pub fn paced(&self, full: usize) -> usize {
        self.overload.pace.slice(full)
    }
}

/// In the long run, lulls take one in so many parts of the time, so that a series of failovers stops no job.
const LULL_SHARE: u32 = 5;

/// So many lulls may follow each other at once: a node may die just after the hand-overs that have brought it back.
const LULLS_IN_A_ROW: u32 = 4;

/// The time after a failover in which jobs pause, because the messages that have waited need all processors.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lull {
    end: Duration,
    /// When jobs will have had their share of the time for all lulls so far.
    paid_at: Duration,
}

impl Lull {
    /// Has it last for that length from now on, unless there have been too many.
    pub fn begin(&mut self, now: Duration, length: Duration) {
        let added = length.saturating_sub(self.left(now));
        let paid_at = self.paid_at.max(now) + added * LULL_SHARE;
        if paid_at <= now + length * LULL_SHARE * LULLS_IN_A_ROW {
            (self.end, self.paid_at) = (now + length, paid_at);
        }
    }

    /// How long it will last.
    pub fn left(self, now: Duration) -> Duration {
        self.end.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn slices_shrink_at_once_and_double_with_each_commit_in_time() {
        let mut pace = Pace::default();
        let slices = [1, 25, 51, 51, 60_000, 1, 1, 1, 1, 1].map(|took| {
            pace.follow(took * MS, 25 * MS);
            pace.slice(512)
        });
        assert_eq!(slices, [512, 512, 128, 128, 32, 64, 128, 256, 512, 512]);
    }

    #[test]
    fn failovers_in_a_row_leave_four_fifths_of_the_time_to_jobs() {
        let mut lull = Lull::default();
        let paused = (0..2000).filter(|now| {
            lull.begin(*now * MS, 10 * MS);
            *now >= 1000 && !lull.left(*now * MS).is_zero()
        });
        assert_eq!(paused.count(), 200);
    }

    #[test]
    fn a_failover_has_its_lull_just_after_two_waves_of_hand_overs() {
        let mut lull = Lull::default();
        for now in [0, 10, 500, 520, 2200] {
            lull.begin(now * MS, 500 * MS);
            assert_eq!(lull.left(now * MS), 500 * MS, "{now}");
        }
    }

    #[test]
    fn no_slice_is_empty_and_slices_shrink_also_where_no_load_is_shed() {
        assert_eq!(Pace::slowest().slice(1), 1);
        let mut pace = Pace::default();
        pace.follow(51 * MS, Duration::ZERO);
        assert_eq!(pace.slice(512), 128);
    }

    #[test]
    fn a_turn_in_time_does_not_undo_what_late_commits_have_shrunk() {
        let mut pace = Pace::default();
        pace.follow(51 * MS, 25 * MS);
        let slices = [1, 101].map(|waited| {
            pace.slow_down(waited * MS, 25 * MS);
            pace.slice(512)
        });
        assert_eq!(slices, [128, 32]);
    }
}
