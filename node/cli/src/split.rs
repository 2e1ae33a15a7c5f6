//! `heronry cluster split`.

use std::time::Duration;

use clap::Args;
use heronry_node_admin::reports::cluster::ShardCount;
use heronry_node_config::Config;
use heronry_proto::admin::{ClusterCancelSplitRequest, ClusterSplitRequest, Sharding, SplitProgress, StatusRequest};
use serde_json::json;
use tonic::Status;

use super::{
    Failure,
    client::{self, Client},
    output::counted,
    progress, say,
};

/// How often it is looked how far a split is.
const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(super) struct SplitArgs {
    /// How many shards there are to be: the present number, doubled once or several times
    #[arg(long, value_name = "N", required_unless_present = "cancel")]
    shards: Option<u32>,
    /// Give up the split that is under way, unless it is decided
    #[arg(long, conflicts_with = "shards")]
    cancel: bool,
    /// Wait until it has ended, which is the default
    #[arg(long = "wait", conflicts_with = "no_wait")]
    _wait: bool,
    /// Return when it has begun
    #[arg(long)]
    no_wait: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &SplitArgs, config: &Config) -> Result<(), Failure> {
    let begun = match args.shards {
        Some(shards) => client::call(config, Client::cluster_split, ClusterSplitRequest { shards })?,
        None => client::call(config, Client::cluster_cancel_split, ClusterCancelSplitRequest {})?,
    };
    let sharding = match &begun.split {
        Some(split) if !args.no_wait => client::ask_for_long(config, async |admin| until_ended(admin, split).await)?,
        _ => begun.clone(),
    };
    let shards = counted(sharding.shards, "shard");
    if !args.no_wait && args.shards.is_some_and(|wanted| sharding.shards < wanted) {
        return Err(Failure::refused(format!(
            "the split was cancelled, or the shards did not come to rest: the cluster has {shards}"
        )));
    }
    say(match (&begun.split, args.cancel) {
        _ if args.json => format!("{:#}", json!(ShardCount::from(&sharding))),
        (Some(split), _) if args.no_wait => format!("{}: `heronry cluster status` says how far it is", in_words(split)),
        (Some(_), false) => format!("the cluster has {shards} now"),
        (Some(_), true) => format!("the split is cancelled: the cluster has {shards}"),
        (None, false) => format!("the cluster has {shards} already"),
        (None, true) => format!("no split is under way: the cluster has {shards}"),
    });
    Ok(())
}

/// The shards once that split has ended.
async fn until_ended(admin: &mut Client, awaited: &SplitProgress) -> Result<Sharding, Status> {
    let bar = progress::bar(None);
    loop {
        let status = admin.status(StatusRequest {}).await?.into_inner();
        let sharding = status.sharding.unwrap_or_default();
        let Some(split) = sharding.split.as_ref().filter(|split| split.to == awaited.to) else {
            bar.finish_and_clear();
            return Ok(sharding);
        };
        bar.set_message(in_words(split));
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The rows that a status has about a split, each with its name: one that is under way, or one that is advised.
pub(super) fn rows(sharding: Option<&Sharding>) -> impl Iterator<Item = (&'static str, String)> {
    let split = sharding.and_then(|sharding| sharding.split.as_ref());
    let advice = sharding.map(|sharding| sharding.advice.clone());
    let advice = advice.filter(|advice| !advice.is_empty());
    let split = split.map(|split| ("split", in_words(split)));
    split.into_iter().chain(advice.map(|advice| ("advice", advice)))
}

fn in_words(split: &SplitProgress) -> String {
    let mut words = format!("{} into {}, {}", counted(split.from, "shard"), split.to, split.stage);
    if split.attempts_given_up > 0 {
        words += &format!(" (attempts given up: {})", split.attempts_given_up);
    }
    if !split.waits_for.is_empty() {
        words += &format!(", waits for {}", split.waits_for);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_says_what_a_split_waits_for() {
        let sharding = Sharding {
            split: Some(SplitProgress {
                from: 16,
                to: 64,
                stage: "attempting".to_owned(),
                attempts_given_up: 2,
                waits_for: "the backlog of shard 3".to_owned(),
            }),
            ..Sharding::default()
        };
        let words = "16 shards into 64, attempting (attempts given up: 2), waits for the backlog of shard 3";
        assert_eq!(Vec::from_iter(rows(Some(&sharding))), [("split", words.to_owned())]);
        assert_eq!(rows(Some(&Sharding::default())).count(), 0);
    }
}
