//! Patience: a request that may be repeated is asked again while a shard has no leader.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::BrokerError;

/// How long it is asked again. The command line waits longer.
pub const PATIENCE: Duration = Duration::from_secs(12);

/// The pause before it is asked again.
pub const TRY_AGAIN: Duration = Duration::from_millis(200);

/// An error that may say that the broker is only unavailable at present.
pub trait Transient {
    /// Whether a later attempt may succeed.
    fn is_transient(&self) -> bool;
}

impl Transient for BrokerError {
    fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

impl Transient for Status {
    fn is_transient(&self) -> bool {
        self.code() == Code::Unavailable
    }
}

/// The first result that is not a [transient](Transient) error, or that error when the patience is over.
pub async fn patiently<T, E: Transient, F>(ask: impl FnMut() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    patiently_until(Instant::now() + PATIENCE, ask).await
}

/// As [`patiently`], for requests that share one deadline.
pub async fn patiently_until<T, E: Transient, F>(until: Instant, mut ask: impl FnMut() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    loop {
        match ask().await {
            Err(error) if error.is_transient() && Instant::now() < until => {}
            result => return result,
        }
        sleep(TRY_AGAIN).await;
    }
}
