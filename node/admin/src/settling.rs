//! Settling: before a backup reads the shards, what has been acknowledged comes to rest in them
//! (`broker/engine/src/engine/operations/backlog.rs`).

use std::time::Duration;

use futures::future::try_join_all;
use heronry_broker::shard::{Findings, HOPS_MAX, Inspect, Lane};
use heronry_node_control::ShardOfMap;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::service::AdminService;

/// How long a shard may have no leader, or pass nothing on.
const STUCK_MAX: Duration = Duration::from_secs(60);

/// The pause between two looks at a shard.
const LOOK_EVERY: Duration = Duration::from_millis(10);

impl AdminService {
    /// Returns when every message that was acknowledged before the call is in a row of its recipient, or has been
    /// delivered.
    pub(super) async fn settle(&self) -> Result<(), Status> {
        self.on_all_shards(|all| self.settle_shards(all)).await
    }

    async fn settle_shards(&self, shards: Vec<ShardOfMap>) -> Result<(), Status> {
        for _ in 0..HOPS_MAX {
            try_join_all(shards.clone().into_iter().map(|shard| self.pass_backlog(shard))).await?;
        }
        for shard in shards {
            let mut next = Some(0);
            while let Some(from) = next {
                let found = self.inspect_patiently(shard, Inspect::KeepUnconfirmed(from)).await?;
                next = found.next;
            }
        }
        Ok(())
    }

    /// Waits until a shard has passed on what it has now.
    async fn pass_backlog(&self, shard: ShardOfMap) -> Result<(), Status> {
        let awaited = self.inspect_patiently(shard, Inspect::Backlog(())).await?.lanes;
        let left = |lanes: &[Lane]| -> Vec<u64> {
            let pairs = lanes.iter().zip(&awaited);
            pairs.map(|(now, then)| then.last.saturating_sub(now.done)).collect()
        };
        let (mut lanes, mut moved) = (awaited.clone(), Instant::now());
        while !Lane::have_passed(&lanes, &awaited) {
            if moved.elapsed() >= STUCK_MAX {
                return Err(Status::unavailable(format!(
                    "shard {} has passed no message on for a minute: see `heronry cluster status`, or add --no-wait",
                    shard.shard().0
                )));
            }
            sleep(LOOK_EVERY).await;
            let later = self.inspect_patiently(shard, Inspect::Backlog(())).await?.lanes;
            if left(&later) != left(&lanes) {
                moved = Instant::now();
            }
            lanes = later;
        }
        Ok(())
    }

    /// A shard whose leader has died is asked again.
    async fn inspect_patiently(&self, shard: ShardOfMap, question: Inspect) -> Result<Findings, Status> {
        let until = Instant::now() + STUCK_MAX;
        loop {
            match self.inspect(shard, question.clone()).await {
                Err(error) if error.code() == Code::Unavailable && Instant::now() < until => {
                    sleep(LOOK_EVERY * 25).await;
                }
                found => return found,
            }
        }
    }
}
