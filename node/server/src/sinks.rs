//! Wiring of the runner of sinks on a core. It gets its threads when the cluster has a sink.

use std::{sync::Arc, thread::available_parallelism};

use heronry_node_config::{Role, StartError};
use heronry_node_sinks::{Local, Runner};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{Node, Threads};

/// The sinks of this process. They end when it is dropped.
pub(super) struct SinkPart {
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl SinkPart {
    /// Lets each sink finish its batch, and hands them over.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        let _ = self.task.await;
    }
}

impl Node {
    /// Has this node run sinks while a shard that it leads knows any, and for as long as it has some.
    pub(super) fn open_sinks(&self) {
        if !self.config.sinks.run || !self.config.roles.contains(&Role::Core) {
            return;
        }
        let (broker, config) = (Arc::downgrade(&self.dyn_broker()), Arc::new(self.config.clone()));
        let name = format!("node {}", heronry_cluster::NodeId(self.broker.node.0));
        let runner = Runner::new(name, Arc::new(Local { broker, config }), &self.config);
        let (mut has_sinks, stop) = (self.broker.statuses.has_sinks(), CancellationToken::new());
        let stopped = stop.clone();
        let work = async move {
            let first = async { has_sinks.wait_for(|has_sinks| *has_sinks).await.is_ok() };
            if stopped.run_until_cancelled(first).await != Some(true) {
                return Ok(());
            }
            let threads = Threads::of_sinks(available_parallelism().map_or(1, usize::from))?;
            threads.run(runner.run(has_sinks, stopped)).await
        };
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let ended: Result<(), StartError> = work.await;
            if let Err(error) = ended {
                tracing::error!(%error, "this node runs no sinks");
            }
        }));
        if let Some(running) = self.running().as_mut() {
            running.sinks = Some(SinkPart { stop, task });
        }
    }
}
