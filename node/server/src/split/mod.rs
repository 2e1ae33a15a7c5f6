//! Split of all shards: what an operator asks for, and the task that carries out the [`Coordinator`]'s orders where the
//! metadata group is led (`docs/decisions/0043-split.md`).

mod coordinator;
#[cfg(test)]
mod tests;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::{join_all, try_join_all};
use heronry_broker::{
    link::ShardId,
    shard::{Administer, Administered, Restore},
    split::{Progress, Step},
};
use heronry_cluster::{
    Term,
    map::{ClusterMap, Command, SplitCommand, Stage},
    member::Member,
};
use heronry_node_control::BrokerError;
use heronry_proto::admin::{Sharding, SplitProgress};
use heronry_storage::Metric;
use metrics::{counter, gauge};
use tokio::time::{Instant, sleep, timeout_at};

use self::coordinator::{Coordinator, LOOK_EVERY, Order};
use super::{accounts::Accounts, cluster};

/// The pause before a shard or the metadata group is asked again.
const AGAIN: Duration = Duration::from_millis(10);

/// The metrics of splits.
pub const METRICS: &[Metric] = &[
    Metric::gauge(
        "heronry_split_under_way",
        "1 while the cluster's shards are being split, else 0",
    ),
    Metric::counter("heronry_split_decisions_total", "Splits that this node has decided"),
    Metric::counter(
        "heronry_split_attempts_given_up_total",
        "Attempts at a split that this node has given up; ten cancel a split",
    ),
    Metric::gauge(
        "heronry_split_stall_seconds",
        "How long devices waited during the last attempt that this node has coordinated",
    ),
];

/// The shards of a cluster, as operators are told.
pub(super) fn sharding(map: &ClusterMap) -> Sharding {
    let split = map.split().map(|split| {
        let stage = match split.stage {
            Stage::Copying => "preparing",
            Stage::Trying => "attempting",
            Stage::Decided => "cutting",
            Stage::Cancelling | Stage::Ended => "cancelling",
        };
        SplitProgress {
            from: split.from.into(),
            to: split.to.into(),
            stage: stage.to_owned(),
            attempts_given_up: split.given_up,
            waits_for: split.waits_for.clone(),
        }
    });
    Sharding {
        shards: map.shards_now().into(),
        founded: map.shards_founded().into(),
        split,
        advice: map.split_advice().unwrap_or_default(),
    }
}

/// Begins a split into so many shards; without a number, cancels the one that is under way.
pub(super) async fn change(accounts: &Accounts, shards: Option<u32>) -> Result<Sharding, BrokerError> {
    let member = accounts.member()?;
    let map = member.map().borrow().clone();
    let map = map.ok_or_else(|| cluster::no_member(&member.waits_for()))?;
    let command = Command::Split(shards.map_or(SplitCommand::Cancel, SplitCommand::Begin));
    // What the map forbids is known here, with the sentence.
    let writes = command.evaluate(&map);
    let writes = writes.map_err(|refused| BrokerError::Refused(refused.to_string()))?;
    if shards.is_some() && !writes.is_empty() && is_restoring(accounts, map.shards_now()).await? {
        return Err(BrokerError::Refused(
            "a backup is being restored: split the shards when `heronry restore` has finished".to_owned(),
        ));
    }
    let changed = member.command(&command).await;
    let map = changed.map_err(|error| cluster::refused(error.into()))?;
    Ok(sharding(&map))
}

async fn is_restoring(accounts: &Accounts, shards: u16) -> Result<bool, BrokerError> {
    // Names of backups are random, so any restore is another than this one.
    let look = |shard| accounts.administer(ShardId(shard), Administer::Restore(Restore::Look { backup: 0 }));
    let answers = try_join_all((0..shards).map(look)).await?;
    Ok(answers.iter().any(|it| matches!(it, Administered::OtherRestore)))
}

/// Coordinates each split while this node leads the metadata group, until the node ends.
pub(super) fn follow(member: &Member, accounts: &Arc<Accounts>) {
    let (mut maps, accounts) = (member.map(), Arc::downgrade(accounts));
    gauge!("heronry_split_under_way").set(0.0);
    tokio::spawn(async move {
        let splits = |map: &Option<Arc<ClusterMap>>| map.as_ref().is_some_and(|map| map.split().is_some());
        while maps.wait_for(splits).await.is_ok() {
            gauge!("heronry_split_under_way").set(1.0);
            if coordinate(&accounts).await.is_none() {
                return;
            }
            gauge!("heronry_split_under_way").set(0.0);
        }
    });
}

/// Returns when the map has no split any more; `None` when the node ends first.
async fn coordinate(accounts: &Weak<Accounts>) -> Option<()> {
    let mut coordinating: Option<(Term, Coordinator)> = None;
    loop {
        let accounts = accounts.upgrade()?;
        let (map, term) = {
            let member = accounts.member().ok()?;
            let map = member.map().borrow().clone()?;
            (map, member.metadata_term())
        };
        let Some(split) = map.split() else { return Some(()) };
        let Some(term) = term else {
            sleep(LOOK_EVERY).await;
            continue;
        };
        let (_, coordinator) = match &mut coordinating {
            Some(known) if known.0 == term => known,
            other => other.insert((term, Coordinator::new(Instant::now()))),
        };
        match coordinator.next(split, Instant::now()) {
            Order::Wait(pause) => sleep(pause).await,
            Order::Commit(command) => commit(&accounts.member().ok()?, &map, command).await,
            Order::Ask { step, shards, until } => {
                let accounts = &*accounts;
                let asked = shards.into_iter().map(|shard| async move {
                    let answer = timeout_at(until, ask(accounts, ShardId(shard), step)).await;
                    (shard, answer.ok())
                });
                let answers = join_all(asked).await;
                if let Some(stall) = coordinator.answered(&map, &answers, Instant::now()) {
                    gauge!("heronry_split_stall_seconds").set(stall.as_secs_f64());
                    tracing::info!(?stall, "devices are served again after an attempt at a split");
                }
            }
        }
    }
}

/// Changes the map, or pauses if that has not made it newer than `before`.
async fn commit(member: &Member, before: &ClusterMap, command: SplitCommand) {
    if let Err(error) = member.command(&Command::Split(command.clone())).await {
        tracing::info!(?command, %error, "the map could not be changed");
        return sleep(LOOK_EVERY).await;
    }
    let after = member.map().borrow().clone();
    let Some(after) = after.filter(|after| after.last_split != before.last_split) else {
        return sleep(AGAIN).await;
    };
    match command {
        SplitCommand::Decide(_) if after.shards_now() > before.shards_now() => {
            counter!("heronry_split_decisions_total").increment(1);
        }
        SplitCommand::GiveUp(_) => counter!("heronry_split_attempts_given_up_total").increment(1),
        _ => {}
    }
    tracing::info!(?command, "a step of the split");
}

/// Has a shard take a step, as often as it takes to get an answer.
async fn ask(accounts: &Accounts, shard: ShardId, step: Step) -> Progress {
    loop {
        // A leader that has died would hold the question, and the devices, long after the next one is elected.
        let leader = accounts.router.leader(shard);
        let replaced = async {
            while accounts.router.leader(shard) == leader {
                sleep(AGAIN).await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = accounts.administer(shard, Administer::Split(step)) => answer,
            () = replaced => continue,
        };
        match answer {
            Ok(Administered::Split(progress)) => return progress,
            _ => sleep(AGAIN).await,
        }
    }
}
