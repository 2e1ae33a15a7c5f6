//! Platform. What a node runs on: a disk, a network, a clock and threads. A process has real ones, a simulation has its
//! own.

use std::sync::Arc;

use heronry_cluster::{
    Store,
    transport::{Net, Tcp},
};
use heronry_node_clock::Clock;

use super::membership::feature_level;

/// What a node runs on.
pub(super) struct Platform<N> {
    /// What survives the process.
    pub(super) store: Arc<dyn Store>,
    /// The network between nodes.
    pub(super) net: N,
    pub(super) clock: Clock,
    pub(super) threads: Run,
    /// The highest feature level of the program.
    pub(super) feature_level: u32,
    /// The name of the machine, unless `peer.machine` gives one.
    pub(super) name: String,
    /// What stands for the store of backups; `None`: URLs are opened.
    pub(super) objects: Option<Arc<dyn heronry_node_backup::ObjectStore>>,
}

/// On whose threads parts of a node run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Run {
    /// Each on its own.
    Apart,
    /// All on the runtime of whoever starts them, as a simulation wants it.
    #[cfg(test)]
    Together,
}

impl Platform<Tcp> {
    /// The machine this process is on.
    pub(super) fn real(store: Arc<dyn Store>) -> Self {
        Self {
            store,
            net: Tcp,
            clock: Clock::start(),
            threads: Run::Apart,
            feature_level: feature_level(),
            name: super::machine::detect(),
            objects: None,
        }
    }
}

impl<N: Net> Platform<N> {
    /// Options of groups here.
    pub(super) fn groups(&self, options: heronry_cluster::Options) -> heronry_cluster::Options {
        match self.threads {
            Run::Apart => options,
            #[cfg(test)]
            Run::Together => heronry_cluster::Options { threads: 0, ..options },
        }
    }
}
