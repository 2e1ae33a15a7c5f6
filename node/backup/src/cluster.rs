//! The cluster as its runner acts on it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::try_join_all;
use heronry_broker::{
    shard::{Administer, Administered, Restore},
    standby::{Answer, Request, State, Step},
};
use heronry_node_control::{DynBroker, ShardOfMap, Target, patience::patiently_until};
use tokio::time::Instant;

use crate::{Backups, Result, error::unavailable};

/// How long a shard may be unavailable before a step fails.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(60);

/// The bits of a number that count within a term.
const COUNTER_BITS: u32 = 40;

/// The shards and nodes of a cluster, for one term of its first shard. Clones are handles.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) backups: Arc<Backups>,
    pub(crate) broker: Arc<dyn DynBroker>,
    /// The number of the last step.
    turns: Arc<AtomicU64>,
    /// The number of the last mark.
    pub(crate) marks: Arc<AtomicU64>,
    /// Held while a standby goes from one mark to the next without staging. An order waits for it.
    pub(crate) advancing: Arc<tokio::sync::Mutex<()>>,
}

impl Cluster {
    /// A later term's steps and marks take precedence.
    pub fn new(backups: Arc<Backups>, broker: Arc<dyn DynBroker>, term: u64) -> Self {
        let [turns, marks] = [term << COUNTER_BITS; 2].map(|first| Arc::new(AtomicU64::new(first)));
        Self {
            backups,
            broker,
            turns,
            marks,
            advancing: Arc::default(),
        }
    }

    /// Its id, as heads have it.
    pub(crate) fn id(&self) -> Result<String> {
        Ok(self.backups.map()?.cluster.to_string())
    }

    pub(crate) fn shards(&self) -> Result<Vec<ShardOfMap>> {
        Ok(ShardOfMap::all(&self.broker.shard_map()?))
    }

    /// Has a shard take a step; without one, it only answers.
    pub(crate) async fn step(&self, shard: impl Into<Target>, step: Option<Step>) -> Result<Answer> {
        let (shard, turn) = (shard.into(), self.turns.fetch_add(1, Ordering::Relaxed) + 1);
        let request = Administer::Restore(Restore::Standby(Box::new(Request { turn, step })));
        let ask = || self.broker.ask_shard(shard, request.clone());
        match patiently_until(Instant::now() + UNAVAILABLE_MAX, ask).await? {
            Administered::Standby(answer) if !answer.is_refused => Ok(*answer),
            _ => Err(unavailable(
                "a shard refuses a step: it has accounts, or another node has taken over",
            )),
        }
    }

    /// Brings all shards into a state. A next runner looks at the first one, so that is the first to stop and the last to serve.
    pub(crate) async fn enter(&self, state: State) -> Result<()> {
        let (shards, enter) = (self.shards()?, |shard: &ShardOfMap| {
            self.step(*shard, Some(Step::Enter(state.into())))
        });
        let (first, others) = shards.split_at(1);
        for shards in if state == State::Serving {
            [others, first]
        } else {
            [first, others]
        } {
            try_join_all(Vec::from_iter(shards.iter().map(enter))).await?;
        }
        Ok(())
    }

    /// Whether any shard has begun a restore and not finished it.
    pub(crate) async fn is_restoring(&self) -> Result<bool> {
        // Names of backups are random, so any restore is another than this one.
        let (request, until) = (
            Administer::Restore(Restore::Look { backup: 0 }),
            Instant::now() + UNAVAILABLE_MAX,
        );
        for shard in self.shards()? {
            let ask = || self.broker.ask_shard(Target::from(shard), request.clone());
            if matches!(patiently_until(until, ask).await?, Administered::OtherRestore) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether no shard has an account or restores a backup.
    pub(crate) async fn is_empty(&self) -> Result<bool> {
        let answers = try_join_all(self.shards()?.into_iter().map(|shard| self.step(shard, None))).await?;
        Ok(answers.iter().all(|answer| answer.is_empty))
    }
}
