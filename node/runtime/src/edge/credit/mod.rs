//! Credit: what an edge may send to shards that are behind (`docs/decisions/0030-stanza-path.md`).
//!
//! Busy connections and logins wait here, so all queues behind the edge stay short, and a quiet connection passes them
//! quickly. A connection only waits with what it has not sent, so nothing changes its order. There is a [`Gate`] for
//! each node that leads shards and each kind of [`Work`].

mod gate;
mod share;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use heronry_broker::{
    levels,
    link::{Conn, NodeId, ShardId},
    shard::{Config, Lull},
};
use tokio::{sync::Notify, time::Instant};

pub(super) use self::share::{Sent, Share, cost};

use self::gate::{Gate, Rules};
use super::{ConnectionRegistry, Edge, mailbox::ToConnection, metrics};
use crate::links::flush_now;

/// The [cost] of what connections send between two samples.
const SAMPLE_COST: u32 = 1024;

/// Logins between two samples.
const SAMPLE_LOGINS: u32 = 8;

/// Logins that may be on their way to a node, however late its probes are.
const LOGINS_MIN: u32 = 16;

/// Logins that may be on their way to a node before its probes have shown that it takes more.
const LOGINS_UNPROBED_MAX: u32 = 128;

/// How often gates that are not idle look for overdue probes and new leaders.
const REVIEW: Duration = Duration::from_millis(25);

/// What waits at a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    /// The turn of a connection that has used up its [`Share`].
    Turn,
    /// The first request of a login.
    Login,
}

impl Work {
    const fn name(self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::Login => "login",
        }
    }

    fn rules(self, target: Duration) -> Rules {
        match self {
            Self::Turn => Rules {
                aim: target,
                counts_edge: true,
                turn: share::TURN,
                window_min: share::TURN,
                open_max: u32::MAX,
            },
            // With the lower aim, logins give way to connected devices. An edge that is behind must finish its logins.
            Self::Login => Rules {
                aim: target / 2,
                counts_edge: false,
                turn: 1,
                window_min: LOGINS_MIN,
                open_max: LOGINS_UNPROBED_MAX,
            },
        }
    }
}

/// The gates of an edge.
#[derive(Debug, Default)]
pub(crate) struct Credit {
    /// The cost of what connections have sent, and the number of logins, modulo 2^32.
    cost: AtomicU32,
    logins: AtomicU32,
    /// Whether any gate for turns is closed.
    is_closed: AtomicBool,
    gates: Mutex<Gates>,
    /// A gate may have something to release or to send.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Gates {
    all: BTreeMap<(NodeId, Work), Gate>,
    /// The last number of a ticket or a probe.
    number: u64,
    /// The pause of logins after a failover, and the time from which it counts.
    lull: Option<(Lull, Instant)>,
}

/// The place of a login in its queue. Dropping it gives the place up.
pub(super) struct Ticket {
    registry: Arc<ConnectionRegistry>,
    node: NodeId,
    shard: ShardId,
    number: u64,
}

/// What becomes of a request that begins a login.
pub(super) enum Login {
    /// The login has credit for all its requests.
    Passes,
    /// Its shard has no leader, or one that gives no credit.
    Unbounded,
    /// It is not to be sent before [`ToConnection::HasCredit`].
    Waits(Ticket),
}

impl Ticket {
    /// Whether its turn has come. Otherwise it was released because the shard is led elsewhere, or by nobody.
    pub(super) fn is_valid(&self) -> bool {
        self.registry.leader(self.shard) == Some(self.node)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.registry.credit.with(|gates| {
            if let Some(gate) = gates.all.get_mut(&(self.node, Work::Login)) {
                gate.leave(self.shard, self.number);
            }
        });
    }
}

impl Credit {
    /// A shard on that node has answered a probe.
    pub(crate) fn answered(&self, node: NodeId, shard: ShardId, number: u64) {
        let now = Instant::now();
        let took = self.with(|gates| {
            let of_node = gates.all.range_mut((node, Work::Turn)..=(node, Work::Login));
            of_node.filter_map(|(_, gate)| gate.answered(shard, number, now)).max()
        });
        took.into_iter().for_each(metrics::probed);
        self.changed.notify_one();
    }

    /// A shard has lost its leader, and has a new one. The messages that have waited go before logins.
    pub(super) fn fails_over(&self) {
        self.with(|gates| {
            let (lull, since) = gates.lull.get_or_insert_with(|| (Lull::default(), Instant::now()));
            lull.begin(since.elapsed(), Config::LULL);
        });
    }

    /// Whether logins have ever paused.
    #[cfg(test)]
    pub(super) fn has_had_lull(&self) -> bool {
        self.with(|gates| gates.lull.is_some())
    }

    /// Tells how many wait, for metrics.
    pub(super) fn measure(&self) {
        for work in [Work::Turn, Work::Login] {
            let waiting = self.with(|gates| {
                let of_work = gates.all.iter().filter(|((_, of), _)| *of == work);
                of_work.map(|(_, gate)| gate.waiting()).sum()
            });
            metrics::credit_waiting(work.name(), waiting);
        }
    }

    fn with<R>(&self, work: impl FnOnce(&mut Gates) -> R) -> R {
        let mut gates = self.gates.lock().unwrap_or_else(PoisonError::into_inner);
        let result = work(&mut gates);
        let mut all = gates.all.iter();
        let is_closed = all.any(|((_, work), gate)| *work == Work::Turn && gate.is_closed());
        self.is_closed.store(is_closed, Ordering::Relaxed);
        result
    }
}

/// Adds to a counter. Returns whether that has passed a multiple of `period`.
#[inline]
fn passes(counter: &AtomicU32, amount: u32, period: u32) -> bool {
    counter.fetch_add(amount, Ordering::Relaxed) % period + amount >= period
}

impl Edge {
    /// A connection has sent work to a shard. Afterwards its share may have to [wait](Share::waits) for
    /// [`ToConnection::HasCredit`].
    #[inline]
    pub(super) fn spend(&self, shard: ShardId, conn: Conn, sent: Sent, share: &mut Share) {
        let credit = &self.registry.credit;
        let is_sample = passes(&credit.cost, sent.cost, SAMPLE_COST);
        if (is_sample || credit.is_closed.load(Ordering::Relaxed)) && self.limits.has_turns && !share.waits() {
            self.spend_at_gate(shard, conn, sent, share, is_sample);
        }
    }

    #[inline(never)]
    fn spend_at_gate(&self, shard: ShardId, conn: Conn, sent: Sent, share: &mut Share, is_sample: bool) {
        self.at_gate(shard, Work::Turn, |gate, _, ticket| {
            if is_sample {
                gate.sample(shard, 0, Instant::now());
            }
            gate.spend(share, sent);
            if share.waits() {
                gate.wait(shard, ticket, conn);
            }
        });
        if share.waits() {
            metrics::credit_awaited(Work::Turn.name());
        }
        if is_sample || share.waits() {
            self.registry.credit.changed.notify_one();
        }
    }

    /// A login has its first request for a shard.
    pub(super) fn begin_login(&self, shard: ShardId, conn: Conn) -> Login {
        let credit = &self.registry.credit;
        let waits = self.at_gate(shard, Work::Login, |gate, node, number| {
            if gate.is_closed() {
                gate.wait(shard, number, conn);
                return Some((node, number));
            }
            if passes(&credit.logins, 1, SAMPLE_LOGINS) {
                gate.sample(shard, SAMPLE_LOGINS, Instant::now());
                credit.changed.notify_one();
            }
            None
        });
        match waits {
            None => Login::Unbounded,
            Some(None) => Login::Passes,
            Some(Some((node, number))) => {
                metrics::credit_awaited(Work::Login.name());
                credit.changed.notify_one();
                Login::Waits(Ticket {
                    registry: Arc::clone(&self.registry),
                    node,
                    shard,
                    number,
                })
            }
        }
    }

    /// Works at the gate of the node that leads a shard, with a new ticket. `None`: no node does that answers probes.
    fn at_gate<R>(&self, shard: ShardId, work: Work, with: impl FnOnce(&mut Gate, NodeId, u64) -> R) -> Option<R> {
        let target = self.config.limits.shard_delay_target;
        let node = self.registry.leader(shard).filter(|_| !target.is_zero())?;
        let is_far = node != self.registry.id().node;
        if is_far && self.config.responder.feature_level.load(Ordering::Relaxed) < levels::PROBES {
            return None;
        }
        Some(self.registry.credit.with(|gates| {
            gates.number += 1;
            let new = || Gate::new(work.rules(target), is_far, Instant::now());
            let gate = gates.all.entry((node, work)).or_insert_with(new);
            if let Some((lull, since)) = gates.lull.filter(|_| work == Work::Login) {
                gate.pause(lull.left(since.elapsed()), Instant::now());
            }
            with(gate, node, gates.number)
        }))
    }

    /// Gives waiting connections their turns, and sends probes after them, for ever.
    #[inline(never)]
    pub fn give_credit(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let credit = &self.registry.credit;
            loop {
                if self.release() {
                    match self.workers.get() {
                        Some(workers) => workers.end_of_round().await,
                        None => tokio::task::yield_now().await,
                    }
                    self.send_probes();
                }
                if credit.with(|gates| gates.all.values().all(Gate::is_idle)) {
                    credit.changed.notified().await;
                } else {
                    // Either is a reason to look again.
                    let _ = tokio::time::timeout(REVIEW, credit.changed.notified()).await;
                }
            }
        })
    }

    /// Wakes the connections whose turn it is. Returns whether there are probes to send.
    fn release(&self) -> bool {
        let (registry, now, mut conns) = (&self.registry, Instant::now(), Vec::new());
        let has_probes = registry.credit.with(|gates| {
            for ((node, _), gate) in &mut gates.all {
                gate.release(now, |shard| registry.leader(shard) == Some(*node), &mut conns);
            }
            gates.all.values().any(Gate::has_probes)
        });
        for mailbox in conns.into_iter().filter_map(|conn| registry.connections.mailbox(conn)) {
            mailbox.send(ToConnection::HasCredit);
        }
        has_probes
    }

    fn send_probes(&self) {
        let (now, mut probes) = (Instant::now(), BTreeSet::new());
        let number = self.registry.credit.with(|gates| {
            gates.number += 1;
            for ((node, _), gate) in &mut gates.all {
                gate.send(gates.number, now, |shard| {
                    probes.insert((*node, shard));
                });
            }
            gates.number
        });
        for (node, shard) in probes {
            self.registry.probe(node, shard, number);
        }
        flush_now();
    }
}
