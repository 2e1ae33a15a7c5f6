//! Waits between a gateway's attempts: [`backoff`] with jitter and a clock.

use std::time::Duration;

use heronry_xmpp::backoff::{self, jittered};

const FIRST: Duration = Duration::from_millis(250);

/// Delays between attempts, from 250 ms on.
#[derive(Debug)]
pub struct Backoff {
    delays: backoff::Backoff,
    max: Duration,
}

impl Backoff {
    /// With this longest delay.
    pub const fn up_to(max: Duration) -> Self {
        let delays = backoff::Backoff::new(FIRST, max);
        Self { delays, max }
    }

    /// Between half of the current delay and all of it; the delay doubles.
    pub(crate) fn delay(&mut self) -> Duration {
        let [share] = crate::secret::random();
        jittered(self.delays.next_delay(), 1.0 - f64::from(share) / 256.0)
    }

    /// Waits after an attempt that has lasted so long. One that worked for a while resets the delay.
    pub async fn wait(&mut self, lasted: Duration) {
        if lasted > self.max {
            *self = Self::up_to(self.max);
        }
        tokio::time::sleep(self.delay()).await;
    }
}
