//! Relief: detecting the end of an overload. Commit times do not show it: a shard that sheds load writes small entries,
//! which cost so much more per batch that it would keep refusing a load that it could carry with larger ones. One shard
//! cannot detect it either, because its throughput depends on what the others admit. So when the shards of a node
//! together refuse little, all try without a limit; if a queue results, the next try needs fewer refusals.

use std::time::Duration;

/// The least time over which refusals are counted.
const WINDOW: Duration = Duration::from_millis(100);

/// The least batches that are offered in a window.
const WINDOW_BATCHES: u64 = 64;

/// At first shards try when they refuse no more than one batch in so many.
const FIRST_ODDS: u64 = 3;

/// The least time before shards try. Their first limits may be too high, so that they refuse little.
const SETTLING: Duration = Duration::from_millis(500);

/// A try has failed if shedding begins again within this time.
const RELAPSE: Duration = Duration::from_secs(3);

/// Shards also try after so long, whatever they refuse.
const TRY_AFTER: Duration = Duration::from_secs(30);

/// Batches that were offered to shards while they shed load.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Offered {
    pub(super) all: u64,
    pub(super) refused: u64,
}

/// Decides when the shards of a node stop shedding load (`Shard::consult`). They all
/// share one.
#[derive(Debug, Default)]
pub struct Relief {
    /// Since when any shard sheds load.
    began: Option<Duration>,
    /// When the last try began.
    tried_at: Option<Duration>,
    /// Shards try when no more than one batch in so many is refused.
    odds: u64,
    window_began: Duration,
    window: Offered,
    reported_at: Duration,
}

impl Relief {
    /// Adds the counts of a shard that has shed load from `since` on. Returns whether it should try without a limit.
    pub(super) fn count(&mut self, since: Duration, offered: Offered, now: Duration) -> bool {
        if self.tried_at.is_some_and(|tried_at| since <= tried_at) {
            return true;
        }
        let is_ongoing = now < std::mem::replace(&mut self.reported_at, now) + RELAPSE;
        let began = match self.began {
            Some(began) if is_ongoing => began,
            _ => self.begin(now),
        };
        self.window.all += offered.all;
        self.window.refused += offered.refused;
        if self.window.all < WINDOW_BATCHES || now < self.window_began + WINDOW {
            return false;
        }
        let Offered { all, refused } = std::mem::take(&mut self.window);
        self.window_began = now;
        let refuses_little = refused <= all / self.odds;
        let wait = if refuses_little { SETTLING } else { TRY_AFTER };
        let is_time = now >= began + wait;
        if is_time {
            (self.began, self.tried_at) = (None, Some(now));
        }
        is_time
    }

    fn begin(&mut self, now: Duration) -> Duration {
        let is_relapse = self.tried_at.is_some_and(|tried_at| now < tried_at + RELAPSE);
        self.odds = if is_relapse {
            self.odds.saturating_mul(2).min(WINDOW_BATCHES)
        } else {
            FIRST_ODDS
        };
        (self.began, self.window_began, self.window) = (Some(now), now, Offered::default());
        now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// From `since` on each shard is offered 100 batches a millisecond, and refuses so many. Returns the time until the
    /// first one tries.
    fn tries_after(relief: &mut Relief, since: Duration, refusals: &[u64]) -> Duration {
        let mut time = Duration::ZERO;
        while !refusals
            .iter()
            .any(|&refused| relief.count(since, Offered { all: 100, refused }, since + time))
        {
            time += MS;
        }
        time
    }

    #[test]
    fn shards_that_together_refuse_little_try_soon_and_others_after_a_while() {
        for (refusals, expected) in [
            ([0, 0], SETTLING),
            ([60, 0], SETTLING),
            ([0, 80], TRY_AFTER),
            ([100, 100], TRY_AFTER),
        ] {
            let mut relief = Relief::default();
            assert_eq!(tries_after(&mut relief, MS, &refusals), expected, "{refusals:?}");
            assert_eq!(
                tries_after(&mut relief, MS, &[100]),
                Duration::ZERO,
                "the others try, too"
            );
        }
    }

    #[test]
    fn a_share_of_refusals_that_has_misled_counts_again_only_in_another_overload() {
        let (mut relief, mut now) = (Relief::default(), Duration::ZERO);
        for (pause, refused, expected) in [
            (MS, 25, SETTLING),
            (MS, 25, TRY_AFTER),
            (MS, 0, SETTLING),
            (RELAPSE, 25, SETTLING),
        ] {
            now += pause;
            assert_eq!(tries_after(&mut relief, now, &[refused]), expected, "{now:?}");
            now += expected;
        }
    }
}
