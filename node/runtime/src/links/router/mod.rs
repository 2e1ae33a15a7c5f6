//! Router: who leads what, and what nodes tell each other of it.

mod processes;
mod receiving;
mod sending;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use heronry_broker::failure_domains::FailureDomains;
use heronry_broker::link::{EdgeId, Lazy, NodeId, ShardId, Term, ToEdge, ToReplica};
use heronry_node_tls::RevokedIds;

use crate::by_shard::ByShard;
use crate::edge::ConnectionRegistry;
use crate::links::{Links, Outboxes};
use crate::shard::{Control, Inboxes, Traffic};
use crate::wire::Item;

/// What is between this node's edge, its shards, and other nodes.
#[derive(Debug)]
pub struct Router {
    registry: Arc<ConnectionRegistry>,
    inboxes: Arc<Inboxes>,
    outboxes: Arc<Outboxes>,
    /// The shards this node leads. Locked while something is said to all nodes, and while a link comes up, so that no
    /// node hears of a term too late or never.
    led: Mutex<BTreeMap<ShardId, Led>>,
    /// The term in which each shard has last resigned. One that only lacks its lease still speaks in that term when the
    /// lease returns. Locked under `led`.
    resigned: Mutex<BTreeMap<ShardId, Term>>,
    leaders: ByShard<Leader>,
    /// Of each node the process heard of last.
    lives: Mutex<BTreeMap<NodeId, Life>>,
    alone: AtomicBool,
    failure_domains: Mutex<Arc<FailureDomains>>,
    feature_level: Arc<AtomicU32>,
    revoked: OnceLock<RevokedIds>,
    /// As if no majority supported this node.
    #[cfg(feature = "simulation")]
    withholds_leases: AtomicBool,
}

/// A shard this node leads: what has been announced.
#[derive(Clone, Copy, Debug)]
struct Led {
    term: Term,
    /// As in [`ToEdge::Lead`]; `None` while it pauses for a split, and edges are told nothing.
    shards: Option<u16>,
    /// As in [`ToEdge::Lead`].
    lazy: Lazy,
    leads: bool,
    /// Other shards have been told that it leads, which after a cut is earlier than edges are.
    is_peer: bool,
}

/// Who leads a shard, as far as other shards are concerned.
#[derive(Debug, Default)]
struct Leader {
    place: AtomicU8,
    said: Mutex<Said>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Said {
    term: Term,
    node: NodeId,
}

/// [`Leader::place`]: nobody has said that it leads.
const UNKNOWN: u8 = 0;
/// This node leads.
const HERE: u8 = 1;
/// Another node leads.
const ELSEWHERE: u8 = 2;

#[derive(Clone, Copy, Debug)]
struct Life {
    start: u64,
    dead: bool,
}

impl Router {
    /// A router without links to other nodes.
    pub fn new(registry: Arc<ConnectionRegistry>, inboxes: Arc<Inboxes>, outboxes: Arc<Outboxes>) -> Arc<Self> {
        Arc::new(Self {
            registry,
            inboxes,
            outboxes,
            led: Mutex::default(),
            resigned: Mutex::default(),
            leaders: ByShard::default(),
            lives: Mutex::default(),
            alone: AtomicBool::new(true),
            failure_domains: Mutex::default(),
            feature_level: Arc::default(),
            revoked: OnceLock::new(),
            #[cfg(feature = "simulation")]
            withholds_leases: AtomicBool::new(false),
        })
    }

    /// Makes this node's shards act as if their leases had run out, or ends that.
    #[cfg(feature = "simulation")]
    pub fn withhold_leases(&self, withhold: bool) {
        self.withholds_leases.store(withhold, Ordering::Release);
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn withholds_leases(&self) -> bool {
        self.withholds_leases.load(Ordering::Acquire)
    }

    /// Whether every shard is led by somebody, as far as shards of this node know.
    pub fn all_led(&self) -> bool {
        (0..self.shards()).all(|shard| self.leader(ShardId(shard)).is_some())
    }

    /// How many shards there are.
    pub fn shards(&self) -> u16 {
        self.registry.map().shards()
    }

    /// From now on there may be links to other nodes.
    pub fn go_over(&self, links: Arc<dyn Links>) {
        self.outboxes.go_over(links);
    }

    /// Which edge, and which process, this is.
    pub fn own(&self) -> EdgeId {
        self.registry.id()
    }

    /// The connections of this node's edge.
    pub fn registry(&self) -> &ConnectionRegistry {
        &self.registry
    }

    /// The inboxes of this node's shards.
    pub fn inboxes(&self) -> &Arc<Inboxes> {
        &self.inboxes
    }

    /// Whether this is the only node: then what is here is as safe as it can be.
    pub fn is_alone(&self) -> bool {
        self.alone.load(Ordering::Acquire)
    }

    /// There are other nodes in the cluster, or there are none.
    pub fn set_alone(&self, alone: bool) {
        self.registry.set_has_peers(!alone);
        if self.alone.swap(alone, Ordering::AcqRel) != alone {
            self.control_all(|| Control::Alone(alone));
        }
    }

    /// Which nodes may fail together.
    pub fn failure_domains(&self) -> Arc<FailureDomains> {
        Arc::clone(&lock(&self.failure_domains))
    }

    /// Tells the shards which nodes may fail together, if that has changed.
    pub fn set_failure_domains(&self, domains: FailureDomains) {
        let domains = Arc::new(domains);
        let former = std::mem::replace(&mut *lock(&self.failure_domains), Arc::clone(&domains));
        if former != domains {
            self.control_all(|| Control::FailureDomains(Arc::clone(&domains)));
        }
    }

    /// The cluster's feature level; zero as long as it is not known.
    pub fn feature_level(&self) -> u32 {
        self.feature_level.load(Ordering::Acquire)
    }

    /// The same, for somebody who looks at it again and again.
    pub fn shared_feature_level(&self) -> Arc<AtomicU32> {
        Arc::clone(&self.feature_level)
    }

    /// The cluster's feature level is this one.
    pub fn set_feature_level(&self, level: u32) {
        if level >= heronry_broker::levels::RESUMED_LINKS {
            self.outboxes.resume_links();
        }
        if self.feature_level.fetch_max(level, Ordering::AcqRel) < level {
            self.control_all(|| Control::FeatureLevel(level));
        }
    }

    /// Notes who leads a shard, unless somebody has said so in a higher term.
    fn peer_leads(&self, shard: ShardId, term: Term, node: NodeId) {
        let Some(leader) = self.leaders.of(shard) else {
            return;
        };
        let mut said = lock(&leader.said);
        if term >= said.term {
            *said = Said { term, node };
            let place = if node == self.own().node { HERE } else { ELSEWHERE };
            leader.place.store(place, Ordering::Release);
        }
    }

    /// The shards here hear that `shard` leads; each looks at the term itself.
    fn to_all_here(&self, shard: ShardId, term: Term) {
        for (_, inbox) in self.inboxes.here().filter(|(peer, _)| *peer != shard) {
            inbox.traffic(Traffic::PeerLeads { peer: shard, term });
        }
    }

    fn control(&self, shard: ShardId, control: Control) {
        if let Some(inbox) = self.inboxes.of(shard) {
            inbox.control(control);
        }
    }

    fn control_all(&self, control: impl Fn() -> Control) {
        self.inboxes.here().for_each(|(_, inbox)| inbox.control(control()));
    }
}

fn announcement(from: ShardId, term: Term, (shards, lazy): (u16, Lazy), leads: bool) -> Item {
    let message = if leads {
        ToEdge::Leading
    } else {
        ToEdge::Lead { shards, lazy }
    };
    Item::ToEdge { from, term, message }
}

fn succession(shard: ShardId, term: Term) -> Item {
    let message = ToReplica::NewLeader;
    Item::ToReplica { shard, term, message }
}

fn leading(shard: ShardId, term: Term) -> Item {
    Item::Leads { shard, term }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
