//! Beats: the moments at which a node does its periodic work. Timers that end together wake a thread once, and what they
//! send shares a frame.

use std::time::Duration;

use tokio::time::Instant;

/// Moments at equal distances.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Beats {
    first: Instant,
    period: Duration,
}

impl Beats {
    /// The first one is now.
    pub(crate) fn new(period: Duration) -> Self {
        let (first, period) = (Instant::now(), period.max(Duration::from_millis(1)));
        Self { first, period }
    }

    /// These, and as many between them.
    pub(crate) fn halves(self) -> Self {
        let period = self.period / 2;
        Self { period, ..self }
    }

    /// The number of the last one, from 0.
    pub(crate) fn current(self) -> u64 {
        (self.first.elapsed().as_nanos() / self.period.as_nanos()) as u64
    }

    /// The next one whose number is a multiple of `every`.
    pub(crate) fn next(self, every: u64) -> Instant {
        let number = (self.current() + 1).next_multiple_of(every);
        self.first + Duration::from_nanos(self.period.as_nanos() as u64 * number)
    }
}
