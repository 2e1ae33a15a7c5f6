//! Patience: a request that may be repeated is asked again while a shard has no leader.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::BrokerError;

/// How long it is asked again. The command line waits longer.
pub const PATIENCE: Duration = Duration::from_secs(12);

/// The pause before it is asked again.
pub const TRY_AGAIN: Duration = Duration::from_millis(200);

/// The first result that is not [`BrokerError::Unavailable`], or that error when the patience is over.
pub async fn patiently<T, F>(ask: impl FnMut() -> F) -> Result<T, BrokerError>
where
    F: Future<Output = Result<T, BrokerError>>,
{
    patiently_until(Instant::now() + PATIENCE, ask).await
}

/// As [`patiently`], for requests that share one deadline.
pub async fn patiently_until<T, F>(until: Instant, mut ask: impl FnMut() -> F) -> Result<T, BrokerError>
where
    F: Future<Output = Result<T, BrokerError>>,
{
    loop {
        match ask().await {
            Err(BrokerError::Unavailable(_)) if Instant::now() < until => {}
            result => return result,
        }
        sleep(TRY_AGAIN).await;
    }
}
