//! Exponential backoff with jitter.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(250);

/// Delays between attempts, from 250 ms on.
#[derive(Debug)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    /// With this longest delay.
    pub const fn up_to(max: Duration) -> Self {
        Self { next: FIRST, max }
    }

    /// Between half of the current delay and all of it; the delay doubles.
    pub(crate) fn delay(&mut self) -> Duration {
        let [share] = crate::secret::random();
        let delay = self.next / 2 + self.next * u32::from(share) / 512;
        self.next = (self.next * 2).min(self.max);
        delay
    }

    /// Waits after an attempt that has lasted so long. One that worked for a while resets the delay.
    pub async fn wait(&mut self, lasted: Duration) {
        if lasted > self.max {
            self.next = FIRST;
        }
        tokio::time::sleep(self.delay()).await;
    }
}
