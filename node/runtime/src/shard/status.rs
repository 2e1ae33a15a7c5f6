//! Shard status: what shards tell of themselves, for whoever asks at any time.

use std::sync::Arc;
use std::sync::{
    Mutex, PoisonError,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use heronry_broker::{
    link::{ShardId, Term},
    shard::{BusyEntity, SlowSubscriber, Stats},
};
use heronry_node_telemetry::AuditTrail;
use tokio::sync::watch;

use super::metrics;
use crate::by_shard::ByShard;

/// Slow subscribers that are named.
const SLOWEST: usize = 8;

/// Busy entities that are named.
const BUSIEST: usize = 10;

/// The states of all shards of this node.
#[derive(Debug, Default)]
pub struct Statuses {
    shards: ByShard<Status>,
    /// What accounts have done in these shards, and callers at the admin port.
    pub audit: Arc<AuditTrail>,
    /// How many shards are on this node, and how many of them lead.
    counts: watch::Sender<Counts>,
    /// Whether one that leads knows a sink.
    has_sinks: watch::Sender<bool>,
    entries: AtomicU64,
    batches: AtomicU64,
}

/// What has been committed since the node started.
#[derive(Clone, Copy, Debug)]
pub struct Committed {
    /// Log entries.
    pub entries: u64,
    /// The batches in them.
    pub batches: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    here: usize,
    leading: usize,
}

#[derive(Debug, Default)]
struct Status {
    here: AtomicBool,
    /// The term in which it leads; 0: it does not.
    term: AtomicU64,
    /// The last term that it has begun, and the number of shards in it.
    begun: Mutex<(u64, u16)>,
    stats: Mutex<Stats>,
    slow: Mutex<Vec<SlowSubscriber>>,
    busy: Mutex<Vec<BusyEntity>>,
}

impl Statuses {
    /// A shard is on this node, or it is not any more.
    pub(super) fn is_here(&self, shard: ShardId, here: bool) {
        let Some(status) = self.shards.of(shard) else {
            return;
        };
        match (status.here.swap(here, Ordering::AcqRel), here) {
            (false, true) => self.counts.send_modify(|counts| counts.here += 1),
            (true, false) => {
                self.leads(shard, None);
                self.stats(shard, Stats::default());
                self.slow_subscribers(shard, Vec::new());
                self.busy_entities(shard, Vec::new());
                self.counts.send_modify(|counts| counts.here -= 1);
            }
            _ => {}
        }
    }

    /// A shard leads in this term and evaluates, or it does not.
    pub(super) fn leads(&self, shard: ShardId, term: Option<Term>) {
        let Some(status) = self.shards.of(shard) else {
            return;
        };
        let term = term.map_or(0, |term| term.term);
        let before = status.term.swap(term, Ordering::AcqRel);
        match (before, term) {
            (0, 0) => {}
            (0, _) => self.counts.send_modify(|counts| counts.leading += 1),
            (_, 0) => self.counts.send_modify(|counts| counts.leading -= 1),
            _ => {}
        }
    }

    /// A shard has begun a term or a round under a map of so many shards.
    pub(super) fn begins(&self, shard: ShardId, term: Term, shards: u16) {
        if let Some(status) = self.shards.of(shard) {
            *status.begun.lock().unwrap_or_else(PoisonError::into_inner) = (term.term, shards);
        }
    }

    /// Whether a shard has begun this term under a map of so many shards.
    pub fn has_begun(&self, shard: ShardId, term: u64, shards: u16) -> bool {
        let status = self.shards.of(shard);
        status.is_some_and(|it| *it.begun.lock().unwrap_or_else(PoisonError::into_inner) == (term, shards))
    }

    /// What is going on in a shard.
    pub(super) fn stats(&self, shard: ShardId, stats: Stats) {
        if let Some(status) = self.shards.of(shard) {
            *status.stats.lock().unwrap_or_else(PoisonError::into_inner) = stats;
        }
        if stats.has_sinks != *self.has_sinks.borrow() {
            let knows = |status: &Status| status.stats.lock().unwrap_or_else(PoisonError::into_inner).has_sinks;
            self.has_sinks
                .send_modify(|has_sinks| *has_sinks = self.shards.values().any(knows));
        }
    }

    /// Whether a shard that this node leads knows a sink, some moments ago.
    pub fn has_sinks(&self) -> watch::Receiver<bool> {
        self.has_sinks.subscribe()
    }

    /// Who is slowest to take notifications in a shard.
    pub(super) fn slow_subscribers(&self, shard: ShardId, slow: Vec<SlowSubscriber>) {
        if let Some(status) = self.shards.of(shard) {
            *status.slow.lock().unwrap_or_else(PoisonError::into_inner) = slow;
        }
    }

    /// The few who are slowest to take notifications in all shards, the slowest first.
    pub fn slowest_subscribers(&self) -> Vec<SlowSubscriber> {
        let of = |status: &Status| status.slow.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut slowest: Vec<SlowSubscriber> = self.shards.values().flat_map(of).collect();
        slowest.sort_by_key(|slow| std::cmp::Reverse(slow.notifications));
        slowest.truncate(SLOWEST);
        slowest
    }

    /// The busiest entities of a shard.
    pub(super) fn busy_entities(&self, shard: ShardId, busy: Vec<BusyEntity>) {
        if let Some(status) = self.shards.of(shard) {
            *status.busy.lock().unwrap_or_else(PoisonError::into_inner) = busy;
        }
    }

    /// The few busiest entities of all shards, the busiest first. The actors that a node has in several shards count
    /// together.
    pub fn busiest_entities(&self) -> Vec<BusyEntity> {
        let of = |status: &Status| status.busy.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut busiest: Vec<BusyEntity> = self.shards.values().flat_map(of).collect();
        busiest.sort_by(|one, other| (one.kind, &one.name).cmp(&(other.kind, &other.name)));
        busiest.dedup_by(|next, sum| {
            let is_same = (next.kind, &next.name) == (sum.kind, &sum.name);
            if is_same {
                (sum.rate, sum.bytes) = (sum.rate + next.rate, sum.bytes + next.bytes);
            }
            is_same
        });
        busiest.sort_by_key(|busy| std::cmp::Reverse(busy.rate));
        busiest.truncate(BUSIEST);
        busiest
    }

    /// Tells what is going on in all shards, for metrics.
    pub fn measure(&self) {
        metrics::sums(&self.sums());
    }

    /// Waits until all shards that are on this node evaluate.
    #[cfg(feature = "simulation")]
    pub async fn until_all_lead(&self) {
        let mut counts = self.counts.subscribe();
        // It fails only when the sender is gone, and that is ours.
        let _ = counts.wait_for(|counts| counts.leading == counts.here).await;
    }

    /// The term in which a shard leads and evaluates.
    pub fn term(&self, shard: ShardId) -> Option<u64> {
        let status = self.shards.of(shard)?;
        Some(status.term.load(Ordering::Acquire)).filter(|term| *term != 0)
    }

    /// An entry of that many batches has been committed.
    pub(super) fn has_committed(&self, batches: usize) {
        self.entries.fetch_add(1, Ordering::Relaxed);
        self.batches.fetch_add(batches as u64, Ordering::Relaxed);
    }

    /// What has been committed since the node started.
    pub fn committed(&self) -> Committed {
        Committed {
            entries: self.entries.load(Ordering::Relaxed),
            batches: self.batches.load(Ordering::Relaxed),
        }
    }

    /// What is going on in a shard, some moments old.
    pub fn stats_of(&self, shard: ShardId) -> Stats {
        let status = self.shards.of(shard);
        status.map_or_else(Stats::default, |status| {
            *status.stats.lock().unwrap_or_else(PoisonError::into_inner)
        })
    }

    /// Sums over all shards, some moments old.
    pub fn sums(&self) -> Stats {
        let mut sums = Stats::default();
        for status in self.shards.values() {
            let stats = *status.stats.lock().unwrap_or_else(PoisonError::into_inner);
            sums.attached += stats.attached;
            sums.detached += stats.detached;
            sums.component_connections += stats.component_connections;
            sums.components_disconnected += stats.components_disconnected;
            sums.awake_clients += stats.awake_clients;
            sums.copies += stats.copies;
            sums.uncopied += stats.uncopied;
            for (sum, shards) in sums.unmigrated.iter_mut().zip(stats.unmigrated) {
                *sum += shards;
            }
            sums.forwards += stats.forwards;
            sums.actor_bytes += stats.actor_bytes;
            sums.actor_requests += stats.actor_requests;
            sums.notifications += stats.notifications;
            sums.behind = sums.behind.max(stats.behind);
            sums.needed_nodes_permille = sums.needed_nodes_permille.max(stats.needed_nodes_permille);
        }
        sums
    }
}
