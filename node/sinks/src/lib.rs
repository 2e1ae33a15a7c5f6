//! Sinks in a process: the runner that holds their leases, and a pump for each (`docs/decisions/0042-sinks.md`).
//!
//! The targets are in the crate `heronry-sinks`. How each sink is doing is known to the first shard
//! ([`What::Sinks`](heronry_broker::link::streams::What::Sinks)).

mod lookups;
pub mod metrics;
mod parts;
mod publishing;
mod pump;
mod retained;
mod runner;
mod shards;

use std::sync::Arc;

use futures::future::BoxFuture;
use heronry_mqtt::Publish;
use heronry_node_config::{Config, text_file};
use heronry_sinks::{Access, Cluster, Context, Position, Problem, Record, Settings, Trial, TrialRows};

pub use self::{
    runner::Runner,
    shards::{Local, Shards, relay, sample},
};

/// The result of `sink test`.
pub struct Tested {
    /// What the sink would do with the sample, if there is one.
    pub trial: Option<(Trial, TrialRows)>,
    /// Why this node cannot use the target at present, as a sentence.
    pub problem: Option<String>,
}

/// Checks the settings of a sink before they are stored. `is_trusted`: the caller administers the whole cluster.
///
/// # Errors
/// A sentence that says what to change.
pub async fn check(config: &Config, settings: &Settings, is_trusted: bool) -> Result<(), String> {
    heronry_sinks::check(settings, &access(config, is_trusted)).await
}

/// Connects to the target of checked settings, and makes the row of a sample. Nothing is written.
pub async fn test(config: &Config, settings: &Settings, is_trusted: bool, sample: Option<&Record>) -> Tested {
    let probed = heronry_sinks::probe(Context {
        domain: String::new(),
        sink: "test".to_owned(),
        stream: String::new(),
        stream_id: 0,
        generation: 0,
        version: 0,
        settings: settings.clone(),
        access: access(config, is_trusted),
        position: Position::new(),
        note: String::new(),
        cluster: Arc::new(ReadOnly),
    });
    let probed = probed.await;
    Tested {
        trial: sample.map(|sample| heronry_sinks::try_rows(probed.as_ref().unwrap_or(settings), sample)),
        problem: probed.err().map(|problem| problem.0),
    }
}

fn access(config: &Config, is_trusted: bool) -> Access {
    Access {
        is_trusted,
        callbacks: Arc::new(config.gateway.callbacks.clone()),
        read_file: text_file::read,
    }
}

/// The cluster during a test.
struct ReadOnly;

impl Cluster for ReadOnly {
    fn save_note(&self, _: String) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async { Err(Problem("a test writes nothing".to_owned())) })
    }

    fn publish(&self, _: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>> {
        Box::pin(async { Err(Problem("a test publishes nothing".to_owned())) })
    }
}
