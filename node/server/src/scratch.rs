//! A scratch node: a cluster of one core within a command, which turns rows of another cluster into a single backup.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures::future::BoxFuture;
use heronry_node_backup::{Cluster, Head};
use heronry_node_clock::Clock;
use heronry_node_config::{Config, Role, StartError};

use super::{Node, platform::Platform, start};

/// The time that the scratch node of this process had at its start, and when that was.
static BEGUN: OnceLock<(SystemTime, Instant)> = OnceLock::new();

impl Node {
    /// Starts an empty node that could follow the cluster of a mark. It has no socket and runs no sink, and its clock begins at that
    /// mark, so nothing expires. Of `own` only the services and the limits count. All of a process share the clock of the first.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn scratch(own: &Config, mark: &Head, data: &Path) -> BoxFuture<'static, Result<Self, StartError>> {
        let mut config = Config {
            domains: mark.domains.clone(),
            roles: vec![Role::Core],
            tls: Default::default(),
            auth: Default::default(),
            upload: Default::default(),
            peer: Default::default(),
            backup: Default::default(),
            telemetry: Default::default(),
            ..own.clone()
        };
        config.auth.admins.clone_from(&own.auth.admins);
        config.peer.cluster.clone_from(&mark.name);
        (config.storage.data, config.sinks.run) = (data.to_owned(), false);
        config.limits.group.shards = mark.founded as u16;
        BEGUN.get_or_init(|| (UNIX_EPOCH + Duration::from_micros(mark.time), Instant::now()));
        Box::pin(async move {
            let machine = Platform {
                clock: Clock::with_wall(|| BEGUN.get().map_or(UNIX_EPOCH, |(time, at)| *time + at.elapsed())),
                ..Platform::real(start::open_store(&config).await?)
            };
            let node = start::start(config, machine).await?;
            node.open().await.map(|()| node)
        })
    }

    /// The shards of a scratch node, for a [`Mirror`](heronry_node_backup::Mirror).
    pub fn scratch_cluster(&self) -> Cluster {
        Cluster::new(Arc::clone(&self.broker.accounts.backups), self.dyn_broker(), 0)
    }

    /// The configuration that it runs with.
    pub fn config(&self) -> &Config {
        &self.config
    }
}
