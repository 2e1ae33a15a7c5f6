//! When an overload is over. Late commits do not tell: the small entries of a shard that sheds load cost so much more for each batch that
//! it would go on refusing a load which it carries with larger ones. So the offered rate is compared with the shard's capacity.

use std::time::Duration;

/// The least time over which the offered rate is measured.
const WINDOW: Duration = Duration::from_millis(40);

/// A window is also long enough for the shard to commit so many batches.
const WINDOW_BATCHES: f64 = 24.0;

/// The part of the capacity below which an overload is over.
const RELIEF: f64 = 0.75;

/// The rate at which batches are offered to a shard that sheds load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// Batches a second that were committed while the queue stood.
    capacity: f64,
    window_began: Duration,
    /// Batches that were evaluated or refused in this window.
    offered: u64,
    /// The rate of the last window, as a part of the capacity.
    last_load: f64,
    is_excessive: bool,
}

impl Demand {
    /// More is offered than `capacity` batches a second.
    pub(super) fn above(capacity: f64, now: Duration) -> Self {
        Self {
            capacity,
            window_began: now,
            offered: 0,
            last_load: f64::INFINITY,
            is_excessive: true,
        }
    }

    pub(super) fn is_excessive(&self) -> bool {
        self.is_excessive
    }

    /// Counts a batch. Two windows in a row must agree, for a stall leaves one empty and crowds the next.
    pub(super) fn count(&mut self, now: Duration) {
        let window = now.saturating_sub(self.window_began);
        let possible = self.capacity * window.as_secs_f64();
        if window >= WINDOW && possible >= WINDOW_BATCHES {
            let load = self.offered as f64 / possible;
            if load.max(self.last_load) < RELIEF {
                self.is_excessive = false;
            } else if load.min(self.last_load) > 1.0 {
                self.is_excessive = true;
            }
            (self.window_began, self.offered, self.last_load) = (now, 0, load);
        }
        self.offered += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_change_of_the_rate_counts_and_a_stall_does_not() {
        let (mut demand, mut now) = (Demand::above(1000.0, Duration::ZERO), Duration::ZERO);
        // Batches, the microseconds before each, and the verdict after them.
        for (batches, gap, is_excessive) in [
            (300, 666, true),
            (1, 200_000, true),
            (300, 666, true),
            (300, 1100, true),
            (60, 2000, false),
            (1, 200_000, false),
            (100, 0, false),
            (25, 2000, false),
            (300, 1100, false),
            (180, 666, true),
        ] {
            for _ in 0..batches {
                now += Duration::from_micros(gap);
                demand.count(now);
            }
            assert_eq!(demand.is_excessive(), is_excessive, "{now:?}");
        }
    }
}
