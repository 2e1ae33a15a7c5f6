//! The pace of work that no device waits for (`docs/decisions/0057-large-jobs.md`).
//!
//! Such a job has one slice in flight, but all shards of a node have such jobs at once, and each commit of a device waits behind
//! their slices. So the slices shrink while commits are late.

use std::time::Duration;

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
    pub(in crate::engine) fn slice(self, full: usize) -> usize {
        full.div_ceil(self.0.max(1) as usize)
    }

    /// A commit has taken so long. Twice the target leaves a quarter of a slice. With a target of zero no commit is late.
    pub(super) fn follow(&mut self, took: Duration, target: Duration) {
        self.recover();
        if took > target && !target.is_zero() {
            let divisor = took.div_duration_f32(target).powi(2) as u32;
            self.0 = self.0.max(divisor.min(DIVISOR_MAX));
        }
    }

    /// Doubles the slices.
    pub(super) fn recover(&mut self) {
        self.0 /= 2;
    }
}

/// A lull begins no sooner than so many of its lengths after the last one, so that a series of failovers stops no job.
const LULLS_APART: u32 = 4;

/// The time after a failover in which jobs pause, because the messages that have waited need all processors.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lull(Option<Duration>);

impl Lull {
    /// Begins one of that length, unless the last one is too recent.
    pub fn begin(&mut self, now: Duration, length: Duration) {
        if self.0.is_none_or(|end| now >= end + length * LULLS_APART) {
            self.0 = Some(now + length);
        }
    }

    /// How long it will last.
    pub fn left(self, now: Duration) -> Duration {
        self.0.unwrap_or_default().saturating_sub(now)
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
        let paused = (0..1000).filter(|now| {
            lull.begin(*now * MS, 10 * MS);
            !lull.left(*now * MS).is_zero()
        });
        assert_eq!(paused.count(), 200);
    }

    #[test]
    fn no_slice_is_empty_and_a_target_of_zero_shrinks_none() {
        assert_eq!(Pace::slowest().slice(1), 1);
        let mut pace = Pace::default();
        pace.follow(60_000 * MS, Duration::ZERO);
        assert_eq!(pace.slice(512), 512);
    }
}
