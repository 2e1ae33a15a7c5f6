//! Rebuild of a damaged store from the other replicas (docs/decisions/0032-damaged-replicas.md).
//!
//! The store is set aside, and the process joins as a new node and evicts the one that it was. One file in the data
//! directory, renamed at each step, says how far that is:
//!
//! | file | |
//! |---|---|
//! | `replaceable` | every shard of this node has a majority of voters without it |
//! | `rebuild` | the store is damaged: the next start sets it aside |
//! | `replaced` | the store is in `damaged/`, and the former node still has replicas in the cluster's map |
//!
//! It holds the node's id and addresses of cores, a line each, for a damaged store cannot be asked for them.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use heronry_cluster::{
    NodeId, RocksStore, blocking,
    joining::SEEDS_MAX,
    map::ClusterMap,
    member::{Member, WeakMember},
};
use heronry_node_config::{Config, StartError, data};

const REPLACEABLE: &str = "replaceable";
const REBUILD: &str = "rebuild";
const REPLACED: &str = "replaced";

/// Where a damaged store is kept until its replicas are rebuilt.
const DAMAGED: &str = "damaged";

/// From one attempt to evict the former node to the next.
const EVICT_EVERY: Duration = Duration::from_secs(1);

/// Addresses of cores that the file holds.
const ADDRESSES_MAX: usize = 5;

/// The node that this data directory was before its store was set aside.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FormerNode {
    id: NodeId,
    cores: Vec<String>,
}

impl FormerNode {
    /// The one that is still to be replaced, if there is one.
    pub(super) fn of(data: &Path) -> Option<Self> {
        let text = fs::read_to_string(data.join(REPLACED)).ok()?;
        let mut lines = text.lines();
        let id = NodeId(u64::from_str_radix(lines.next()?, 16).ok()?);
        let cores = lines.map(str::to_owned).collect();
        Some(Self { id, cores })
    }

    /// Has the new node join the former one's cluster, and never found another.
    pub(super) fn lead_back(&self, config: &mut Config) {
        let peer = &mut config.peer;
        peer.bootstrap = None;
        for core in &self.cores {
            if !peer.seeds.contains(core) && peer.seeds.len() < SEEDS_MAX {
                peer.seeds.push(core.clone());
            }
        }
    }
}

/// Has the next start set the store aside, if other replicas have all that it holds.
pub fn order(data: &Path) {
    match rename(data, REPLACEABLE, REBUILD) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => tracing::error!(%error, "no rebuild can be ordered"),
        _ => {}
    }
}

/// Whether the next start sets the store aside.
pub fn is_ordered(data: &Path) -> bool {
    data.join(REBUILD).exists()
}

/// Sets the store aside, if that is ordered.
pub(super) fn set_aside(data: &Path) -> Result<(), StartError> {
    if is_ordered(data) {
        let damaged = data.join(DAMAGED);
        RocksStore::set_aside(data, &damaged)?;
        // The map may have changed between the order and the end of that process.
        let noted = absent(fs::remove_file(data.join(REPLACEABLE))).and_then(|()| rename(data, REBUILD, REPLACED));
        noted.map_err(|error| StartError::data(data, error))?;
        tracing::warn!(kept = %damaged.display(), "the damaged store is set aside: this node joins as a new one");
    }
    Ok(())
}

/// Whether every shard of this node has a majority of voters without it that answer.
pub(super) fn others_suffice(member: &Member) -> bool {
    let map = member.map().borrow().clone();
    map.is_some_and(|map| is_replaceable(&map, member.id().node, |node| member.is_alive(node)))
}

/// Replaces the former node, if there is one; then keeps the file `replaceable` true, for ever.
pub(super) async fn follow(weak: WeakMember, data: PathBuf, former: Option<FormerNode>) {
    let Some((me, mut maps)) = weak.upgrade().map(|member| (member.id().node, member.map())) else {
        return;
    };
    if let Some(former) = former {
        if evict(&weak, former.id).await.is_none() {
            return;
        }
        change(&data, |data| {
            absent(fs::remove_dir_all(data.join(DAMAGED)))?;
            fs::remove_file(data.join(REPLACED))
        })
        .await;
        tracing::info!(former = %former.id, "the replicas of the damaged store are rebuilt");
    }
    let mut written = None;
    maps.mark_changed();
    while maps.changed().await.is_ok() {
        let Some(map) = maps.borrow_and_update().clone() else {
            continue;
        };
        let text = is_replaceable(&map, me, |_| true).then(|| describe(&map, me));
        if written.replace(text.clone()).as_ref() != Some(&text) {
            change(&data, |data| match text {
                Some(text) => data::write_secret(&data.join(REPLACEABLE), text.as_bytes()),
                None => absent(fs::remove_file(data.join(REPLACEABLE))),
            })
            .await;
        }
    }
}

/// Evicts the former node, and waits until its replicas are on others. `None`: this node has stopped.
async fn evict(weak: &WeakMember, former: NodeId) -> Option<()> {
    loop {
        let member = weak.upgrade()?;
        let map = member.map().borrow().clone();
        match map {
            Some(map) if map.members().any(|(node, _)| node == former) => {
                if let Err(error) = member.evict(former, false).await {
                    tracing::debug!(%error, "the former node is not evicted yet");
                }
            }
            Some(map) if map.shards_of(former).is_empty() => return Some(()),
            _ => {}
        }
        drop(member);
        tokio::time::sleep(EVICT_EVERY).await;
    }
}

/// Whether the cluster has other members, and every shard a majority of voters other than `me` that count.
fn is_replaceable(map: &ClusterMap, me: NodeId, counts: impl Fn(NodeId) -> bool) -> bool {
    let others_suffice = |voters: std::collections::BTreeSet<NodeId>| {
        let others = voters.iter().filter(|node| **node != me && counts(**node));
        !voters.contains(&me) || others.count() * 2 > voters.len()
    };
    // An evicted node must not come back by itself.
    map.members().any(|(node, _)| node == me) && map.shards.values().map(|shard| shard.voters()).all(others_suffice)
}

fn describe(map: &ClusterMap, me: NodeId) -> String {
    let cores = map.members().filter(|(node, member)| *node != me && member.roles.core);
    let addresses = cores.take(ADDRESSES_MAX).map(|(_, member)| member.address.as_str());
    addresses.fold(format!("{me}\n"), |text, address| text + address + "\n")
}

fn rename(data: &Path, from: &str, to: &str) -> io::Result<()> {
    fs::rename(data.join(from), data.join(to))?;
    File::open(data)?.sync_all()
}

/// What was to be removed may have been absent.
fn absent(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Changes the data directory beside the runtime's threads.
async fn change(data: &Path, change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static) {
    let data = data.to_owned();
    if let Ok(Err(error)) = blocking(move || change(&data)).await {
        tracing::warn!(%error, "what a rebuild of the store needs cannot be kept");
    }
}
