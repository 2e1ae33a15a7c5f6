//! Scrubbing: after an erasure this node purges its logs and rewrites its files (`docs/decisions/0062-erasure.md`).

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use heronry_broker::{erasure::mark_key, link};
use heronry_cluster::{Store, StoreError, blocking, map::METADATA};
use heronry_storage::{Rows as _, ShardId, Value};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use super::{LocalBroker, metrics};

/// The bounds of the pause after the start, before logs are purged, and after a failure.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));

/// What a scrub is for. A new attempt keeps it, so that it purges no further entries.
#[derive(Clone)]
struct Due {
    /// As from [`new_mark`].
    marks: Vec<(String, Value)>,
    /// The last entry to purge from each log.
    applied: Vec<(ShardId, u64)>,
}

/// Looks at the shards' marks twice `within` this time, until the node ends. `notes_last` is the time for which shards
/// keep their answers for repeated requests, with the names of erased topics.
pub(super) async fn follow(broker: Weak<LocalBroker>, within: Duration, notes_last: Duration) {
    let pause = (within / 16).clamp(PAUSE.0, PAUSE.1);
    let delay = (notes_last + pause).min(within / 8);
    let (mut due, mut back_off) = (None, pause);
    while broker.strong_count() > 0 {
        sleep(pause).await;
        let looked = Instant::now();
        match scrub(&broker, &mut due, delay, pause).await {
            Ok(()) => {
                // Erasures may have come during the failures.
                if back_off == pause {
                    sleep((within / 2).saturating_sub(looked.elapsed() + delay + 3 * pause)).await;
                }
                (due, back_off) = (None, pause);
            }
            Err(StoreError::Closed) => return,
            Err(error) => {
                metrics::scrubbed("failed");
                tracing::warn!(%error, "erased data is still on this node's disk");
                sleep(back_off).await;
                back_off = (2 * back_off).min((within / 16).max(2 * pause));
            }
        }
    }
}

/// Does nothing unless a mark has changed. The node may end during each wait, so nothing of it is held then.
async fn scrub(
    broker: &Weak<LocalBroker>,
    due: &mut Option<Due>,
    delay: Duration,
    pause: Duration,
) -> Result<(), StoreError> {
    let node = || broker.upgrade().ok_or(StoreError::Closed);
    let groups = || node().map(|it| it.groups.list().into_iter().filter(|group| group.shard() != METADATA));
    let mut marks = Vec::new();
    for group in groups()? {
        marks.extend(new_mark(&*node()?.store, group.shard())?);
    }
    if due.is_none() && !marks.is_empty() {
        sleep(delay).await;
        let applied = groups()?.map(|group| (group.shard(), group.applied())).collect();
        *due = Some(Due { marks, applied });
    }
    let Some(Due { marks, applied }) = due.clone() else {
        return Ok(());
    };
    // Other replicas get these entries first, and need no snapshot.
    sleep(pause).await;
    for (shard, upto) in &applied {
        if let Some(group) = node()?.groups.group(*shard) {
            group.purge_log(*upto);
        }
    }
    sleep(pause).await;
    for (shard, upto) in applied {
        if node()?
            .store
            .log_state(shard)?
            .range
            .is_some_and(|(first, _)| first <= upto)
        {
            return Err(StoreError::Io(format!("the log of shard {shard} is not purged yet")));
        }
    }
    let (done, result) = oneshot::channel();
    node()?.store.scrub(Box::new(|it| drop(done.send(it))));
    result.await.unwrap_or(Err(StoreError::Closed))?;
    let store = Arc::clone(&node()?.store);
    let noted = blocking(move || {
        marks
            .into_iter()
            .try_for_each(|(name, mark)| store.set_note(&name, mark))
    });
    noted.await.unwrap_or(Err(StoreError::Closed))?;
    metrics::scrubbed("done");
    tracing::info!("erased data is off this node's disk");
    Ok(())
}

/// The mark of a shard and the name of the store's note of it, if the two differ.
fn new_mark(store: &dyn Store, shard: ShardId) -> Result<Option<(String, Value)>, StoreError> {
    let mark = store.rows(shard).row(&mark_key(link::ShardId(shard.0)));
    let Some(mark) = mark.map_err(|error| StoreError::Io(error.to_string()))? else {
        return Ok(None);
    };
    let name = format!("scrubbed.{shard}");
    Ok((store.note(&name)?.as_ref() != Some(&mark)).then_some((name, mark)))
}
