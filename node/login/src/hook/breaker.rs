//! Circuit breaker: a hook that keeps failing gets one request at a time, at growing intervals, until it answers.

use std::time::Duration;

use tokio::time::Instant;

/// Failures in a row that open the breaker. One login that the hook cannot digest keeps nobody else out.
const FAILURES_MAX: u32 = 5;

const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(8);

/// The recent failures of the hook.
#[derive(Default)]
pub(super) struct Breaker {
    failures: u32,
    /// While it is open: when the next request may go, and the pause after that.
    open: Option<(Instant, Duration)>,
}

impl Breaker {
    /// Whether a request may go now.
    pub(super) fn lets_pass(&mut self, now: Instant) -> bool {
        let Some((next, delay)) = self.open else { return true };
        if now >= next {
            self.open = Some((now + delay, (delay * 2).min(DELAY_MAX)));
        }
        now >= next
    }

    /// Whether a login is refused without waiting for its turn.
    pub(super) fn refuses(&self, now: Instant) -> bool {
        self.open.is_some_and(|(next, _)| now < next)
    }

    /// Notes how a request has ended. Returns whether that has opened or closed the breaker.
    pub(super) fn note(&mut self, is_answered: bool, now: Instant) -> bool {
        if is_answered {
            return std::mem::take(self).open.is_some();
        }
        self.failures = self.failures.saturating_add(1);
        if self.failures == FAILURES_MAX {
            self.open = Some((now + DELAY_MIN, DELAY_MIN * 2));
        }
        self.failures == FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_hook_is_asked_ever_more_rarely_until_it_answers() {
        let (mut breaker, start) = (Breaker::default(), Instant::now());
        let mut asked = Vec::new();
        for tenth in 0..300 {
            let now = start + Duration::from_millis(100) * tenth;
            if breaker.lets_pass(now) {
                asked.push(tenth);
                breaker.note(false, now);
            }
        }
        assert_eq!(asked, [0, 1, 2, 3, 4, 9, 19, 39, 79, 159, 239]);
        assert!(breaker.note(true, start) && breaker.lets_pass(start));
    }
}
