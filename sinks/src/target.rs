//! The `Target` trait: what a runner asks of a target, and what a target may ask of the cluster.

use std::{future::pending, sync::Arc};

use futures::future::BoxFuture;
use heronry_mqtt::Publish;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::{Access, Position, Record, RecordId, Settings};

/// An open connection to another system.
///
/// After a [`Problem`] the runner drops it, waits, opens another and reads again from the last confirmed position, so a
/// target needs no retries. It may also be dropped at any `await`. The runner sets no deadline: a target bounds each of
/// its steps with [`Context::within`].
pub trait Target: Send {
    /// The position that the target holds itself, from which the runner reads in place of [`Context::position`]. The
    /// runner asks once, before the first batch.
    fn resumed(&mut self) -> Option<Written> {
        None
    }

    /// How far it has the records, if it is restored to a time before the sink's last seek or retry. A retry then gives
    /// it all later records, and not only dead letters.
    fn restored_to(&self) -> Option<Position> {
        None
    }

    /// Writes a batch, or gathers it for later. The cluster has the confirmed position, and the dead letters behind it,
    /// before the next call.
    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Written, Problem>>;

    /// When [`write`](Self::write) is to be called even without records, because something has been gathered.
    fn due(&self) -> Option<Instant> {
        None
    }

    /// What its operator should know although it works, in a sentence.
    fn warning(&self) -> Option<String> {
        None
    }

    /// Waits until the connection fails between two batches. It must be cancel safe.
    fn broken(&mut self) -> BoxFuture<'_, Problem> {
        Box::pin(pending())
    }
}

/// The next records of a stream that pass the sink's filter.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Those of each part are in order. There may be none, when only `through` has moved or the target is due.
    pub records: Vec<Record>,
    /// Records for which a condition cannot be decided. The runner makes dead letters of them, and a target that holds
    /// the position keeps them for [`Target::resumed`].
    pub rejected: Vec<Rejected>,
    /// The position after this batch, with all parts whose shards answer.
    pub through: Position,
}

/// What a target has confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The records up to here are safe in the target, or rejected. It is empty while the target only gathers.
    pub through: Position,
    /// Records that become dead letters as soon as this or a later `through` has passed them.
    pub rejected: Vec<Rejected>,
}

/// A record that does not fit the target, and never will.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejected {
    /// The record.
    pub id: RecordId,
    /// A sentence.
    pub reason: String,
}

/// Why a sink has to wait: a sentence for its operator, without secrets. No record is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Problem(pub String);

/// What a target is opened with.
#[derive(Clone)]
pub struct Context {
    /// The sink's domain.
    pub domain: String,
    /// The sink's name.
    pub sink: String,
    /// The name of its stream.
    pub stream: String,
    /// When that stream was made, which tells it from one of the same name in another cluster.
    pub stream_id: u64,
    /// When the sink was made or last moved by `sink seek`, in microseconds since the Unix epoch.
    pub generation: u64,
    /// When its settings were last changed, in the same unit.
    pub version: u64,
    /// They have passed [`check`](crate::check).
    pub settings: Settings,
    /// The addresses and secrets that it may use.
    pub access: Access,
    /// Its position in the cluster, with all parts whose shards answer.
    pub position: Position,
    /// What was last given to [`Cluster::save_note`], or nothing. It outlives a change and a seek, but no removal.
    pub note: String,
    /// The cluster that has the stream.
    pub cluster: Arc<dyn Cluster>,
}

/// What a target may ask of the cluster.
pub trait Cluster: Send + Sync {
    /// Replaces the sink's note, of at most 256 KiB, durably. It fails if another runner has the sink by now.
    fn save_note(&self, note: String) -> BoxFuture<'_, Result<(), Problem>>;

    /// Publishes messages in the sink's domain, those of one topic in order, and returns when they are as safe as after
    /// a PUBACK. The result has the reason for each one that is refused for good. After a problem some may have been
    /// published.
    fn publish(&self, messages: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>>;

    /// When the sink's stream was restored from backups, in microseconds since the Unix epoch, the latest last.
    fn restores(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Whether a reader of this cluster's stream can have come to a position. Another is that of a copy of its data.
    fn has_position(&self, _part: u32, _at: u64) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(true) })
    }

    /// How many parts the sink's stream has; 0 if that is not known.
    fn parts(&self) -> usize {
        0
    }

    /// Its time of day, since the Unix epoch.
    fn now(&self) -> std::time::Duration {
        std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    /// Whether the sink has had a problem since it last wrote a whole batch. A target then begins with little at a time:
    /// the amount may have been the cause, and what is under way at a failure is repeated.
    fn has_failed(&self) -> bool {
        false
    }

    /// A few of the latest records that the sink has yet to write, all later than a position. A target that refuses a
    /// whole batch may show with them that it takes any.
    fn newest<'a>(&'a self, _after: &'a Position) -> BoxFuture<'a, Vec<Record>> {
        Box::pin(async { Vec::new() })
    }

    /// The last page of records up to a position in each part, oldest first.
    fn passed<'a>(&'a self, _through: &'a Position) -> BoxFuture<'a, Result<Vec<Record>, Problem>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Reports that the other broker has forgotten a bridge's session, with the messages that waited in it.
    fn has_lost_session(&self) {}
}

impl Context {
    /// As [`Self::stream_id`], but each cluster that is restored from a backup has another.
    pub fn copy(&self) -> u64 {
        self.cluster.restores().pop().unwrap_or(self.stream_id)
    }

    /// The result of one step, such as a request with its answer.
    ///
    /// # Errors
    /// The step has taken longer than the sink's `timeout`.
    pub async fn within<T>(&self, step: impl Future<Output = T>) -> Result<T, Problem> {
        let limit = self.settings.timeout();
        let late = |_| Problem(format!("the target has not answered within {limit:?}"));
        timeout(limit, step).await.map_err(late)
    }
}
