//! Exponential backoff (RFC 6120 §3.3), without a clock and without randomness of its own.

use std::time::Duration;

/// Delays between attempts. Each is twice the one before, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    /// Delays from `first` on. All later ones are at most `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { next: first, max }
    }

    /// The delay that is due; the one after it is twice as long.
    pub fn next_delay(&mut self) -> Duration {
        let doubled = self.delay_after(1);
        std::mem::replace(&mut self.next, doubled)
    }

    /// The delay that is due after so many others, at most the maximum: for a caller that counts attempts itself.
    pub fn delay_after(&self, attempts: u32) -> Duration {
        self.next.saturating_mul(2_u32.saturating_pow(attempts)).min(self.max)
    }
}

/// A delay with jitter, so that many callers do not return as one: all of it for a `share` of 0, half of it for 1.
///
/// # Panics
/// If the result is negative or too long for a [`Duration`].
pub fn jittered(delay: Duration, share: f64) -> Duration {
    delay.mul_f64(1.0 - share / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum() {
        let start = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        let mut backoff = start;
        for (attempts, seconds) in (0..).zip([1, 2, 4, 5, 5]) {
            assert_eq!(backoff.next_delay().as_secs(), seconds);
            assert_eq!(start.delay_after(attempts).as_secs(), seconds);
        }
        assert_eq!(start.delay_after(u32::MAX).as_secs(), 5);
    }

    #[test]
    fn jitter_takes_at_most_half() {
        let delays = [0.0, 0.5, 1.0].map(|share| jittered(Duration::from_secs(8), share));
        assert_eq!(delays, [8, 6, 4].map(Duration::from_secs));
    }
}
