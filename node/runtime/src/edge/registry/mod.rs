//! The middle of an edge: its connections, and what is known of the shards.

mod delivering;
mod leadership;
mod submitting;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use heronry_broker::{
    link::{Conn, EdgeId, Lazy, NodeId, ShardId, Term},
    shard::ShardMap,
};
use heronry_node_telemetry::Traces;
use heronry_proto::administer::Connection;
use heronry_xmpp::stream::StreamError;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::{
    attaching::Attachments,
    bans::Beginning,
    connections::Connections,
    credit::Credit,
    federation::Federation,
    mailbox::{ConnectionMailbox, ToConnection},
};
use crate::{by_shard::ByShard, incidents::Incidents, links::Outboxes, quotas::Ledger, shard::Inboxes};

/// The middle of an edge. Shards give it what they have for connections; connections learn from it which shards lead.
#[derive(Debug)]
pub struct ConnectionRegistry {
    id: EdgeId,
    /// The node's present map. It is locked before a shard's state, which is always of this map.
    map: RwLock<ShardMap>,
    inboxes: Arc<Inboxes>,
    outboxes: Arc<Outboxes>,
    traces: Traces,
    ledger: Arc<Ledger>,
    incidents: Arc<Incidents>,
    shards: ByShard<Known>,
    pub(super) connections: Connections,
    pub(crate) credit: Credit,
    /// Set when this edge federates.
    pub(super) federation: OnceLock<Weak<Federation>>,
    /// Stanzas that devices have sent.
    read: AtomicU64,
    /// The last [`ShardLeadership::epoch`].
    epochs: AtomicU32,
    /// The cluster has other nodes.
    has_peers: AtomicBool,
    /// When any shard has last reported progress.
    progressed_at: Moment,
    /// When leaders were last told that their attachments are still to come.
    told_attaching: Mutex<Option<Instant>>,
    /// Connections that shards have mail for.
    woken: Mutex<Vec<Arc<ConnectionMailbox>>>,
    /// Those among many recipients of one message.
    woken_in_bulk: Mutex<Vec<Arc<ConnectionMailbox>>>,
    wake: Notify,
}

/// What is known of a shard: the highest term heard of, whether that term has said that it leads, and whether it does
/// so on another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardLeadership {
    pub(super) term: Term,
    /// The number of its `Lead` among all that this edge has taken. A connection attaches once in each epoch.
    pub(super) epoch: u32,
    lazy: Lazy,
    pub(super) leads: bool,
    pub(super) elsewhere: bool,
}

impl ShardLeadership {
    /// Whether some idle connections stay silent.
    pub(super) fn is_lazy(self) -> bool {
        self.lazy != Lazy::NONE
    }
}

/// A connection's slot, the shard that has it, and what the connection has been told of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotLeadership {
    pub(super) slot: u16,
    pub(super) shard: ShardId,
    pub(super) known: ShardLeadership,
}

/// A shard, as this edge knows it.
#[derive(Debug, Default)]
struct Known {
    /// Its leader is on another node.
    elsewhere: AtomicBool,
    /// When it has last reported progress.
    progressed_at: Moment,
    state: Mutex<State>,
    /// Its locks are taken before that of the state.
    attachments: Attachments,
}

/// A time of the edge's clock, in milliseconds; zero for never.
#[derive(Debug, Default)]
struct Moment(AtomicU64);

impl Moment {
    fn set(&self, elapsed: Duration) {
        let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        self.0.store(millis, Ordering::Relaxed);
    }

    fn get(&self) -> Option<Duration> {
        let millis = self.0.load(Ordering::Relaxed);
        (millis > 0).then(|| Duration::from_millis(millis))
    }
}

#[derive(Debug, Default)]
struct State {
    leadership: ShardLeadership,
    /// Where that term is.
    node: NodeId,
    /// It has led, and its link has not broken. Connections that have not heard of a resignation still reach it.
    is_reached: bool,
    /// The link to its leader is broken, and keeps what it is sent for its return.
    is_interrupted: bool,
    /// What its leader on another node was sent in this term and has not said it has taken.
    messages: u64,
    bytes: u64,
    /// Connections that read no more until it has taken more.
    held: Vec<Conn>,
    /// Its leader has not been sent the answer to its `Lead`.
    is_attaching: bool,
    /// It has reported progress since the last tick.
    has_progressed: bool,
    /// Since when nobody is known to lead it, as far as somebody has looked.
    leaderless: Option<Duration>,
    /// When its connections were told so last.
    told_orphans: Duration,
}

impl State {
    /// Whether the shard has a leader that is heard.
    fn is_served(&self) -> bool {
        self.leadership.leads && !self.is_interrupted
    }
}

impl ConnectionRegistry {
    /// A registry without connections.
    pub fn new(id: EdgeId, map: ShardMap, inboxes: Arc<Inboxes>, outboxes: Arc<Outboxes>, traces: Traces) -> Self {
        Self {
            id,
            map: RwLock::new(map),
            inboxes,
            outboxes,
            traces,
            ledger: Arc::default(),
            incidents: Arc::default(),
            shards: ByShard::default(),
            connections: Connections::new(),
            credit: Credit::default(),
            federation: OnceLock::new(),
            read: AtomicU64::new(0),
            epochs: AtomicU32::new(0),
            has_peers: AtomicBool::new(false),
            progressed_at: Moment::default(),
            told_attaching: Mutex::default(),
            woken: Mutex::default(),
            woken_in_bulk: Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// Which edge this is.
    pub fn id(&self) -> EdgeId {
        self.id
    }

    /// Whether the cluster has other nodes.
    pub(super) fn has_peers(&self) -> bool {
        self.has_peers.load(Ordering::Relaxed)
    }

    pub(crate) fn set_has_peers(&self, has_peers: bool) {
        self.has_peers.store(has_peers, Ordering::Relaxed);
    }

    /// What traces stanzas, at this edge and in the shards around it.
    pub fn traces(&self) -> &Traces {
        &self.traces
    }

    /// The usage figures of domains, which this edge and the shards around it keep.
    pub const fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    /// The record of incidents, which this edge and the shards around it keep.
    pub const fn incidents(&self) -> &Arc<Incidents> {
        &self.incidents
    }

    /// This edge's federation; `None` when it is off, or the node has no edge.
    pub fn federation(&self) -> Option<Arc<Federation>> {
        self.federation.get()?.upgrade()
    }

    /// Which shard has each slot, as far as this node has heard.
    pub fn map(&self) -> ShardMap {
        self.read_map().clone()
    }

    fn read_map(&self) -> RwLockReadGuard<'_, ShardMap> {
        self.map.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// A split into so many shards is decided. If that is news, no shard is heard until it begins a term under that map.
    pub fn grow(&self, shards: u16) {
        if shards <= self.read_map().shards() {
            return;
        }
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        let Some(grown) = map.with_shards(shards).filter(|_| shards > map.shards()) else {
            return;
        };
        *map = grown;
        let mut held = Vec::new();
        for known in self.shards.values() {
            held.append(&mut std::mem::take(&mut *lock(&known.state)).held);
        }
        drop(map);
        self.has_room(&mut held);
    }

    /// The shard that has a slot, and what is known of it now.
    pub(super) fn leadership_of(&self, slot: u16) -> SlotLeadership {
        let map = self.read_map();
        let shard = map.shard_of(slot);
        let known = self.leadership(shard);
        SlotLeadership { slot, shard, known }
    }

    /// As [`Self::leadership_of`]. The connection hears of every later change, for as long as it is listed.
    pub(super) fn enter_slot(&self, mailbox: &ConnectionMailbox, slot: u16) -> SlotLeadership {
        self.connections.set_slot(mailbox.conn(), slot);
        self.list(mailbox, slot, None)
    }

    /// As [`Self::enter_slot`], for an idle connection that has something to say. It is sent what it has not been `told`.
    pub(super) fn list(&self, mailbox: &ConnectionMailbox, slot: u16, told: Option<SlotLeadership>) -> SlotLeadership {
        let list = || self.connections.list(mailbox.conn());
        mailbox.has_to_do_with(slot, told, list, || self.leadership_of(slot))
    }

    /// Takes idle connections off the list. Those of a shard without a leader stay, to speak to the next one.
    pub(super) fn unlist_idle(&self) {
        let map = self.map();
        let is_led = Vec::from_iter((0..map.shards()).map(|shard| self.leader(ShardId(shard)).is_some()));
        let is_led = |slot| slot == u16::MAX || is_led.get(usize::from(map.shard_of(slot).0)) == Some(&true);
        self.connections.unlist_idle(|slot| !is_led(slot));
    }

    pub(super) fn attachments(&self, shard: ShardId) -> Option<&Attachments> {
        Some(&self.known(shard)?.attachments)
    }

    /// What is known of a shard now.
    pub(super) fn leadership(&self, shard: ShardId) -> ShardLeadership {
        self.known(shard)
            .map_or_else(ShardLeadership::default, |known| lock(&known.state).leadership)
    }

    /// Whether every shard is led by somebody, as far as is known here: then devices can log in.
    pub fn all_led(&self) -> bool {
        (0..self.read_map().shards()).all(|shard| self.leader(ShardId(shard)).is_some())
    }

    /// The node that leads a shard and serves, as far as is known here.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        let state = lock(&self.known(shard)?.state);
        state.is_served().then_some(state.node)
    }

    /// The term in which somebody leads a shard.
    #[cfg(feature = "simulation")]
    pub fn term_led(&self, shard: ShardId) -> Option<Term> {
        Some(self.leadership(shard))
            .filter(|leadership| leadership.leads)
            .map(|leadership| leadership.term)
    }

    fn known(&self, shard: ShardId) -> Option<&Known> {
        self.shards.of(shard)
    }

    /// How many connections there are.
    pub fn connections(&self) -> usize {
        self.connections.count()
    }

    /// A device has sent a stanza.
    pub(super) fn has_read(&self) {
        self.read.fetch_add(1, Ordering::Relaxed);
    }

    /// How many stanzas devices have sent since the node started.
    pub fn accepted(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    /// Asks a connection where it comes from; `None` when there is no such connection.
    pub fn describe(&self, conn: Conn) -> Option<oneshot::Receiver<Connection>> {
        let (answer, described) = oneshot::channel();
        self.connections.mailbox(conn)?.send(ToConnection::Describe(answer));
        Some(described)
    }

    /// Ends all streams with this error.
    pub(super) fn end_all(&self, error: &StreamError) {
        self.connections
            .for_each(|mailbox| mailbox.send(ToConnection::End(error.clone())));
    }

    /// Has those look whether they are banned now whose addresses begin like it.
    pub(super) fn end_banned(&self, may_be: impl Fn(Beginning) -> bool) {
        self.connections.for_each(|mailbox| {
            if may_be(mailbox.begins()) {
                mailbox.send(ToConnection::Banned);
            }
        });
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
