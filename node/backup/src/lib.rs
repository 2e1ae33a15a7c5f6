//! Continuous backup (`docs/decisions/0064-continuous-backup.md`).
//!
//! Each process has one [`Backups`], which passes [`Marks`] and answers other nodes. The leader of the first shard is the
//! *runner*: it does the `shipping` into a [`Store`] or, in a `standby`, follows one. A [`Mirror`] brings writes into dormant
//! shards, from a store or from the [`Disks`] of stopped nodes. [`Later`] is what a restore to an earlier time would undo.

mod bans;
mod cluster;
mod error;
mod later;
mod marks;
mod metrics;
mod questions;
mod rescue;
mod runner;
mod secrets;
mod shipping;
mod standby;
mod status;
mod store;

use std::sync::{Arc, OnceLock, atomic::AtomicBool};

use heronry_cluster::{
    map::ClusterMap,
    member::{Member, WeakMember},
};
use heronry_node_clock::Clock;
use heronry_node_config::{Config, StartError};
use heronry_node_runtime::links::Router;
use heronry_proto::backup::Status;
use tokio::sync::{mpsc, watch};

pub use object_store::ObjectStore;

pub use self::{
    cluster::Cluster,
    error::{Error, Result},
    later::{Later, RESTORE_POINT},
    marks::Marks,
    metrics::METRICS,
    rescue::{Disks, Replica},
    standby::Mirror,
    status::written,
    store::{Checked, Head, Store},
};

/// The part of a process in the continuous backup of its cluster.
pub struct Backups {
    /// What the links of this process ask and tell.
    pub marks: Arc<Marks>,
    config: Config,
    router: Arc<Router>,
    clock: Clock,
    /// The store behind every URL, in a simulation.
    objects: Option<Arc<dyn ObjectStore>>,
    member: OnceLock<WeakMember>,
    /// The runner's, as far as this node has heard.
    status: watch::Sender<Status>,
    /// The way to the runner, while that is here.
    orders: watch::Sender<Option<mpsc::Sender<runner::Ordered>>>,
    /// Then even a mark without changes is written, so that the store has the time that the status has named.
    is_stopping: AtomicBool,
}

impl Backups {
    /// One that does nothing before it [belongs to](Self::belong_to) a member and [runs](Self::run).
    pub fn new(config: &Config, router: Arc<Router>, clock: Clock, objects: Option<Arc<dyn ObjectStore>>) -> Self {
        Self {
            marks: Arc::default(),
            config: config.clone(),
            router,
            clock,
            objects,
            member: OnceLock::new(),
            status: watch::Sender::default(),
            orders: watch::Sender::new(None),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Reads the key and the credentials that a core needs for `backup.to`. The store is not contacted.
    ///
    /// # Errors
    /// When one of them is missing.
    pub fn check(config: &Config) -> std::result::Result<(), StartError> {
        let is_core = config.roles.contains(&heronry_node_config::Role::Core);
        let url = config.backup.to.as_deref().filter(|_| is_core);
        let opened = url.map(|url| Store::open(url, &config.backup)).transpose();
        opened
            .map(drop)
            .map_err(|error| StartError::Failed(format!("backup.to: {error}")))
    }

    /// From now on groups are known, and other nodes may be asked.
    pub fn belong_to(&self, member: &WeakMember) {
        let _ = (self.member.set(member.clone()), self.marks.member.set(member.clone()));
    }

    fn member(&self) -> Result<Member> {
        let member = self.member.get().and_then(WeakMember::upgrade);
        member.ok_or_else(|| Error::Unavailable("this node is starting or stopping".to_owned()))
    }

    fn map(&self) -> Result<Arc<ClusterMap>> {
        let map = self.member()?.map().borrow().clone();
        map.ok_or_else(|| Error::Unavailable("this node belongs to no cluster yet".to_owned()))
    }

    fn store(&self, url: &str) -> Result<Store> {
        match &self.objects {
            Some(objects) => Ok(Store::of(url, Arc::clone(objects))),
            None => Store::open(url, &self.config.backup),
        }
    }

    /// Microseconds since 1970, in whole milliseconds: so a time is found as it is printed.
    fn now(&self) -> u64 {
        self.clock.wall().0 / 1000 * 1000
    }
}
