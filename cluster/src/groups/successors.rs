//! Successors in the registry: the groups that cuts begin, and calls that come for them before they are here.

use std::{sync::Arc, time::Duration};

use heronry_proto::group as proto;
use heronry_storage::ShardId;
use tokio::time::timeout;

use super::Shared;
use crate::{Group, StartError, group::Origin};

/// How long a candidate's question waits for a cut that is about to be applied. The candidate waits longer.
const ASK_PATIENCE: Duration = Duration::from_millis(250);

/// Starts the groups that cuts have put into the store, for ever. After a crash they start with all others.
pub(super) async fn start(shared: Arc<Shared>) {
    loop {
        for (parent, shard) in shared.peers.cuts.begun().await {
            match (create_unless_removed(&shared, shard).await, shared.group(parent)) {
                (Ok(Some(group)), Some(parent)) => drop(tokio::spawn(group.succeed(parent))),
                (Ok(_), _) => {}
                // The next process starts it.
                (Err(_), _) if shared.is_ending.load(super::SeqCst) => {}
                (Err(error), _) => tracing::error!(%shard, %error, "a new shard cannot be started"),
            }
        }
    }
}

/// The cut that has begun the group of a call; `None`: the group was founded, or the call does not say.
pub(super) fn origin(call: &proto::Call) -> Option<Origin> {
    use proto::call::What;
    let origin = match call.what.as_ref()? {
        What::Append(append) => append.origin.as_ref(),
        What::Vote(ask) | What::PreVote(ask) => ask.origin.as_ref(),
        What::TakeOver(_) => None,
    };
    Origin::from_proto(origin?)
}

/// The replica for a call to a successor that does not run here. `writes`: the call is a leader's.
///
/// A cut that is on its way is waited for, which saves a snapshot. Otherwise the replica begins empty, also for a
/// candidate: a member that has passed the cut by a snapshot is needed for a majority. One that was removed has
/// forgotten its votes, and comes back only for a leader.
///
/// # Errors
/// A sentence for the caller, which tries again.
pub(super) async fn replica(shared: &Shared, shard: ShardId, origin: Origin, writes: bool) -> Result<Group, String> {
    let parent = shared.group(origin.parent);
    if parent.is_some_and(|parent| parent.will_apply(origin)) {
        // An append is refused at once, since it could hold up the parent's.
        if !writes {
            let mut changes = shared.changes.subscribe();
            let _ = timeout(ASK_PATIENCE, changes.wait_for(|_| shared.group(shard).is_some())).await;
        }
        let late = || format!("the cut of shard {} is not applied here yet", origin.parent);
        return shared.group(shard).ok_or_else(late);
    }
    let created = match writes {
        true => shared.create(shard, false).await.map(Some),
        false => create_unless_removed(shared, shard).await,
    };
    created
        .map_err(|error| error.to_string())?
        .ok_or_else(|| format!("there is no replica of shard {shard} here"))
}

async fn create_unless_removed(shared: &Shared, shard: ShardId) -> Result<Option<Group>, StartError> {
    let changing = shared.changing.lock().await;
    if shared.store.was_removed(shard)? {
        return Ok(shared.group(shard));
    }
    shared.create_while(&changing, shard, false).await.map(Some)
}
