//! Ticks: the half seconds in which an edge counts the deadlines of its connections, so that one fits into four bytes.

use std::num::NonZeroU32;
use std::time::Duration;

/// How often connections are told whose deadlines have come.
pub(super) const TICK: Duration = Duration::from_millis(500);

/// So many [`TICK`]s after the clock's beginning, and one more: so an `Option` of it is no larger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tick(NonZeroU32);

impl Tick {
    /// It has come already.
    pub(super) const PAST: Self = Self(NonZeroU32::MIN);

    /// It does not come.
    pub(super) const NEVER: Self = Self(NonZeroU32::MAX);

    /// The last one at this time.
    pub(super) fn at(elapsed: Duration) -> Self {
        Self(count(elapsed.as_millis() / TICK.as_millis()))
    }

    /// The first one that is not before this time.
    pub(super) fn not_before(deadline: Duration) -> Self {
        Self(count(deadline.as_millis().div_ceil(TICK.as_millis())))
    }
}

fn count(ticks: u128) -> NonZeroU32 {
    NonZeroU32::MIN.saturating_add(u32::try_from(ticks).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_has_come_at_its_tick_and_not_earlier() {
        for deadline in [0, 1, 499, 500, 501, 86_400_000].map(Duration::from_millis) {
            let tick = Tick::not_before(deadline);
            assert!(Tick::at(deadline + TICK) >= tick, "{deadline:?} is missed");
            let early = deadline.saturating_sub(Duration::from_millis(1));
            assert!(deadline.is_zero() || Tick::at(early) < tick, "{deadline:?} comes early");
        }
        assert_eq!(Tick::not_before(Duration::ZERO), Tick::PAST);
        assert_eq!(Tick::not_before(Duration::MAX), Tick::NEVER);
    }
}
