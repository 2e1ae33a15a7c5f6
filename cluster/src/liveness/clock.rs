//! Clock of promises: it goes on while the machine is suspended. That of [`Instant`] does not (`clock_gettime(2)`,
//! `CLOCK_MONOTONIC`), and a leader that wakes up would think that it still has its lease.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// The clock of one process. A machine that is paused from outside, as a virtual one may be, has no clock that notices.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PromiseClock {
    /// Reads a clock that counts suspensions.
    boot_time: fn() -> Duration,
    /// By how much it was ahead of the other at first, and not less.
    ahead: Duration,
}

impl PromiseClock {
    pub(crate) fn start() -> Self {
        Self::with(|| read(ClockId::Boottime))
    }

    fn with(boot_time: fn() -> Duration) -> Self {
        // In this order, and later in the other: what passes between two readings must not look like a suspension.
        let monotonic = read(ClockId::Monotonic);
        let ahead = boot_time().saturating_sub(monotonic);
        Self { boot_time, ahead }
    }

    /// Now, and what the machine has slept since the start.
    pub(crate) fn now(&self) -> Instant {
        let boot_time = (self.boot_time)();
        let suspended = boot_time
            .saturating_sub(read(ClockId::Monotonic))
            .saturating_sub(self.ahead);
        Instant::now() + suspended
    }
}

/// The time since the machine has booted.
pub(crate) fn uptime() -> Duration {
    read(ClockId::Boottime)
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    // Neither is ever negative.
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::from_secs(seconds) + Duration::from_nanos(u64::try_from(time.tv_nsec).unwrap_or_default())
}

#[cfg(test)]
pub(super) mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static SUSPENDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    /// A clock of a machine that this thread [suspends](suspend).
    pub(in super::super) fn clock() -> PromiseClock {
        PromiseClock::with(|| read(ClockId::Monotonic) + SUSPENDED.get())
    }

    pub(in super::super) fn suspend(time: Duration) {
        SUSPENDED.set(SUSPENDED.get() + time);
    }

    /// Has the clock show what a thread has read before the suspensions.
    pub(in super::super) fn turn_back() {
        SUSPENDED.set(Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_the_usual_time_unless_the_machine_was_suspended() {
        for clock in [PromiseClock::start(), clock()] {
            for _ in 0..10_000 {
                assert_eq!(clock.now(), Instant::now());
            }
        }
        let clock = clock();
        suspend(Duration::from_secs(60));
        let ahead = clock.now() - Instant::now();
        assert!(
            ahead > Duration::from_secs(59) && ahead <= Duration::from_secs(60),
            "{ahead:?}"
        );
    }
}
