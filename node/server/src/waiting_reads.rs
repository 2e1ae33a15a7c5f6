//! Reads of streams that wait for a record at another node. Each holds one of the calls that may be in flight between
//! two nodes, so they get no more than half of those.

use std::time::Duration;

use heronry_broker::{
    link::streams::{Request, What},
    shard::Administer,
    streams::WAIT_MAX,
};
use heronry_node_config::Config;
use tokio::sync::{Semaphore, SemaphorePermit};

/// How long a read waits for a place. Then it only asks for what is there.
const PLACE_TIMEOUT: Duration = Duration::from_millis(250);

/// The places of such reads.
pub(super) struct WaitingReads(Semaphore);

impl WaitingReads {
    pub(super) fn new(config: &Config) -> Self {
        Self(Semaphore::new(config.limits.link.calls_in_flight_max as usize / 2))
    }

    /// The request as another node is to get it, and the place that it holds meanwhile.
    pub(super) async fn admit(&self, mut request: Administer) -> (Administer, Option<SemaphorePermit<'_>>) {
        let mut place = None;
        if let Administer::Streams(streams) = &mut request
            && let Some(What::Read(read)) = &mut streams.what
            && read.wait > 0
        {
            let patience = PLACE_TIMEOUT.min(Duration::from_millis(read.wait.into()));
            place = tokio::time::timeout(patience, self.0.acquire())
                .await
                .ok()
                .and_then(Result::ok);
            if place.is_none() {
                read.wait = 0;
            }
        }
        (request, place)
    }
}

/// How long a shard may wait for a record before it answers a request.
pub(super) fn wait_of(request: &Request) -> Duration {
    match &request.what {
        Some(What::Read(read)) => Duration::from_millis(read.wait.into()).min(WAIT_MAX),
        _ => Duration::ZERO,
    }
}
