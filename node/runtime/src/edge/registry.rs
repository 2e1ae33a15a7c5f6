//! The middle of an edge: its connections, and what is known of the shards.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use heronry_broker::{
    link::{Call, Conn, EdgeId, Lazy, NodeId, ShardId, Term, ToEdge, ToShard},
    shard::ShardMap,
};
use heronry_node_telemetry::Traces;
use heronry_proto::administer::Connection;
use heronry_xmpp::stream::StreamError;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::{
    attaching::{Answer, Attaching, Attachments},
    bans::Beginning,
    connections::Connections,
    credit::Credit,
    federation::{self, Federation},
    mailbox::{ConnectionMailbox, ToConnection},
    metrics,
};
use crate::{
    by_shard::ByShard,
    incidents::Incidents,
    links::Outboxes,
    quotas::Ledger,
    shard::{Inboxes, Traffic, bytes_of},
    wire::Item,
};

/// The most recipients of one message that are woken like any other connection.
const FEW_RECIPIENTS: usize = 16;

/// How often at most a leader is told that its attachments are still to come.
const ATTACHING_EVERY: Duration = Duration::from_secs(1);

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

    /// Takes what a connection has for a shard, and empties `messages`. Says whether there is room for more; if not,
    /// the connection reads no further until it is told that there is.
    pub(crate) fn submit(&self, shard: ShardId, conn: Conn, messages: &mut Vec<(Term, ToShard)>) -> bool {
        let known = self.known(shard);
        if known.is_some_and(|known| known.attachments.is_pending()) {
            self.send_part(shard);
        }
        let room = match known {
            Some(known) if known.elsewhere.load(Ordering::Acquire) => self.submit_far(known, shard, conn, messages),
            _ => self
                .inboxes
                .of(shard)
                .is_none_or(|inbox| inbox.take_from(self.id, conn, messages)),
        };
        messages.clear();
        room
    }

    /// As [`Self::submit`], to a shard on another node: what that has not taken is bounded like what waits in an inbox
    /// here.
    fn submit_far(&self, known: &Known, shard: ShardId, conn: Conn, messages: &mut Vec<(Term, ToShard)>) -> bool {
        let (messages_max, bytes_max) = self.inboxes.bounds();
        // Held meanwhile: once the link is said to have broken, nothing more of this term is sent.
        let mut state = lock(&known.state);
        let (term, node) = (state.leadership.term, state.node);
        for (of, message) in messages.drain(..) {
            if of != term || !state.is_reached {
                // It is said again when somebody leads.
                continue;
            }
            state.messages += 1;
            state.bytes += bytes_of(&message) as u64;
            let item = Item::ToShard {
                to: shard,
                term,
                message,
            };
            self.outboxes.send(node, &item);
        }
        let room = state.messages < messages_max as u64 && state.bytes < bytes_max as u64;
        if !room {
            state.held.push(conn);
        }
        room
    }

    /// The leader on another node has taken so much.
    pub(crate) fn taken(&self, shard: ShardId, term: Term, messages: u64, bytes: u64) {
        let Some(known) = self.known(shard) else { return };
        let (messages_max, bytes_max) = self.inboxes.bounds();
        let mut held = {
            let mut state = lock(&known.state);
            if state.leadership.term != term {
                return metrics::fenced();
            }
            state.messages = state.messages.saturating_sub(messages);
            state.bytes = state.bytes.saturating_sub(bytes);
            if state.messages >= messages_max as u64 || state.bytes >= bytes_max as u64 {
                return;
            }
            std::mem::take(&mut state.held)
        };
        self.has_room(&mut held);
    }

    /// Has a part of what this edge holds of a shard sent to whoever leads it.
    pub(super) fn attach(&self, shard: ShardId, epoch: u32, message: ToShard) {
        let Some(known) = self.known(shard) else { return };
        let mut state = lock(&known.state);
        if state.leadership.epoch != epoch {
            return;
        }
        state.is_attaching &= !matches!(
            message,
            ToShard::Attach { last: true, .. } | ToShard::Answered(Call::Lead)
        );
        self.send_attachments(shard, state, message);
        self.say_attaching();
    }

    /// Sends an empty part to the leaders whose connections still wait for their turn behind those of other shards. A
    /// leader waits for an edge as long as parts come.
    fn say_attaching(&self) {
        let now = Instant::now();
        let mut told = lock(&self.told_attaching);
        if now < *told.get_or_insert(now) + ATTACHING_EVERY {
            return;
        }
        *told = Some(now);
        drop(told);
        for (shard, known) in self.shards.iter() {
            let state = lock(&known.state);
            if state.is_attaching {
                let (sessions, asking, last) = (Vec::new(), Vec::new(), false);
                self.send_attachments(shard, state, ToShard::Attach { sessions, asking, last });
            }
        }
    }

    fn send_attachments(&self, shard: ShardId, state: MutexGuard<'_, State>, message: ToShard) {
        let term = state.leadership.term;
        if state.leadership.elsewhere {
            let item = Item::ToShard {
                to: shard,
                term,
                message,
            };
            self.outboxes.send(state.node, &item);
        } else {
            drop(state);
            self.inboxes.take_one(shard, self.id, term, message);
        }
    }

    /// Sends a probe after what a shard on that node has been sent.
    pub(super) fn probe(&self, node: NodeId, shard: ShardId, number: u64) {
        if node != self.id.node {
            self.outboxes.send(node, &Item::Probe { shard, number });
        } else if let Some(inbox) = self.inboxes.of(shard) {
            inbox.traffic(Traffic::Probe { edge: self.id, number });
        }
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

    /// A shard says something to a connection. What is not of its highest term is refused (docs/reference/design.md §4.6).
    /// Connections that are to wake for it are added to `woken`, for [`Self::wake`].
    pub(crate) fn take_from(
        self: &Arc<Self>,
        shard: ShardId,
        term: Term,
        message: ToEdge,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let known = self.leadership(shard);
        if known.term != term {
            return metrics::fenced();
        }
        let conn = match &message {
            ToEdge::Accepted(accepted) => {
                for (conn, up_to) in accepted {
                    woken.extend(
                        self.connections
                            .mailbox(*conn)
                            .filter(|mailbox| mailbox.accepted(*up_to)),
                    );
                }
                return;
            }
            ToEdge::Fanout(fanout) => {
                let messages = fanout
                    .deliveries()
                    .map(|(conn, delivery)| (conn, ToEdge::Deliver { conn, delivery }));
                return self.fan_out((shard, known), messages, woken);
            }
            ToEdge::MqttFanout(fanout) => {
                let messages = fanout
                    .notices()
                    .map(|(conn, notice)| (conn, ToEdge::Mqtt { conn, notice }));
                return self.fan_out((shard, known), messages, woken);
            }
            ToEdge::Credentials { conn, .. }
            | ToEdge::Registered { conn, .. }
            | ToEdge::Redeemed { conn, .. }
            | ToEdge::Admitted { conn, .. }
            | ToEdge::Token { conn, .. }
            | ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Remember { conn, .. }
            | ToEdge::Voided { conn, .. }
            | ToEdge::Deliver { conn, .. }
            | ToEdge::Mqtt { conn, .. }
            | ToEdge::Detached { conn }
            | ToEdge::Declined { conn }
            | ToEdge::Close { conn, .. } => *conn,
            ToEdge::Dial(pair) => return federation::dial(self, shard, term, (**pair).clone()),
            ToEdge::Progressing => return self.progresses(shard, term),
            ToEdge::Pull(conns) => return self.wake_many(self.pull(shard, known, conns), woken),
            ToEdge::RollCall { credit } => return self.wake_many(self.roll_call(shard, known, *credit), woken),
            // These are announced.
            ToEdge::Lead { .. } | ToEdge::Leading => return,
        };
        match self.connections.mailbox(conn) {
            Some(mailbox) => woken.extend(
                self.put(shard, &mailbox, ToConnection::Shard(message))
                    .then_some(mailbox),
            ),
            None if message.needs_connection() => self.say_gone(shard, known, vec![conn]),
            None => {}
        }
    }

    /// Leaves a message of a shard, behind the news that an idle connection has missed. Says whether it is to wake.
    pub(super) fn put(&self, shard: ShardId, mailbox: &ConnectionMailbox, message: ToConnection) -> bool {
        mailbox.put_listed(message, || {
            self.connections.list(mailbox.conn());
            ToConnection::Standing(shard, self.leadership(shard))
        })
    }

    /// Leaves a message for each of these connections.
    fn fan_out(
        &self,
        (shard, known): (ShardId, ShardLeadership),
        messages: impl Iterator<Item = (Conn, ToEdge)>,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let mut gone = Vec::new();
        let recipients = messages.filter_map(|(conn, message)| {
            let mailbox = self.connections.mailbox(conn);
            gone.extend(mailbox.is_none().then_some(conn));
            mailbox.filter(|mailbox| self.put(shard, mailbox, ToConnection::Shard(message)))
        });
        self.wake_many(recipients, woken);
        self.say_gone(shard, known, gone);
    }

    /// A few connections are added to `woken`, and many are woken in bulk.
    fn wake_many(
        &self,
        mailboxes: impl IntoIterator<Item = Arc<ConnectionMailbox>>,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        let before = woken.len();
        woken.extend(mailboxes);
        if woken.len() - before > FEW_RECIPIENTS {
            lock(&self.woken_in_bulk).extend(woken.drain(before..));
            self.wake.notify_one();
        }
    }

    /// Wakes these connections, from one of the edge's own threads: other threads would have to rouse them for each of
    /// them.
    pub fn wake(&self, mailboxes: &mut Vec<Arc<ConnectionMailbox>>) {
        if mailboxes.is_empty() {
            return;
        }
        lock(&self.woken).append(mailboxes);
        self.wake.notify_one();
    }

    /// Wakes connections for other threads, for ever.
    pub(super) async fn carry(&self) {
        loop {
            self.wake.notified().await;
            let woken = std::mem::take(&mut *lock(&self.woken));
            woken.iter().for_each(|mailbox| mailbox.wake());
            let woken = std::mem::take(&mut *lock(&self.woken_in_bulk));
            super::workers::wake_in_bulk(|| woken.iter().for_each(|mailbox| mailbox.wake()));
        }
    }

    /// A shard begins a new term on that node, under a map of so many shards as [`ToEdge::Lead`] says. The connections
    /// in its slots attach in their turn, except the idle ones of a `lazy` protocol.
    pub(crate) fn lead(self: &Arc<Self>, shard: ShardId, node: NodeId, term: Term, shards: u16, lazy: Lazy) {
        let Some(known) = self.known(shard) else { return };
        self.grow(shards);
        let (slots, known, mut held) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            let is_own_round = term == state.leadership.term && state.leadership.elsewhere && state.node == node;
            if shards != map.after_split() || (term <= state.leadership.term && !is_own_round) {
                return metrics::fenced();
            }
            let (leads, elsewhere) = (false, node != self.id.node);
            (state.node, state.is_reached, state.messages, state.bytes) = (node, false, 0, 0);
            let epoch = self.epochs.fetch_add(1, Ordering::Relaxed) + 1;
            state.leadership = ShardLeadership {
                term,
                epoch,
                lazy,
                leads,
                elsewhere,
            };
            (state.is_attaching, state.is_interrupted) = (true, false);
            known.elsewhere.store(elsewhere, Ordering::Release);
            (map.slots_of(shard), state.leadership, std::mem::take(&mut state.held))
        };
        self.has_room(&mut held);
        let answer = if known.is_lazy() {
            Answer::To(Call::Lead)
        } else {
            Answer::Last
        };
        let attaching = Attaching::new(self, (shard, slots), known, answer);
        let tell =
            |mailbox: &ConnectionMailbox| mailbox.lead(&attaching, lazy, || self.connections.list(mailbox.conn()));
        match lazy {
            Lazy::ALL => self.connections.for_each_listed_in(attaching.slots(), tell),
            _ => self.connections.for_each_in(attaching.slots(), tell),
        }
    }

    /// A shard has caught up in its term. The connections that have attached hear of it in their turn.
    pub(crate) fn leading(self: &Arc<Self>, shard: ShardId, term: Term) {
        let Some(known) = self.known(shard) else { return };
        let (slots, known) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            if state.leadership.term != term {
                return metrics::fenced();
            }
            (state.leadership.leads, state.is_reached) = (true, true);
            (map.slots_of(shard), state.leadership)
        };
        let answer = if known.is_lazy() {
            Answer::To(Call::Leading)
        } else {
            Answer::Nothing
        };
        let call = Attaching::new(self, (shard, slots), known, answer);
        self.connections.for_each_listed_in(call.slots(), |mailbox| {
            mailbox.send_if_in(call.slots(), || ToConnection::Leading(Arc::clone(&call)));
        });
    }

    /// A shard makes progress in its term. The next tick notes the time.
    pub(crate) fn progresses(&self, shard: ShardId, term: Term) {
        if let Some(known) = self.known(shard) {
            let mut state = lock(&known.state);
            state.has_progressed |= state.leadership.term == term;
        }
    }

    /// When that shard has last reported progress, or with `None` any shard.
    pub(super) fn progressed_at(&self, shard: Option<ShardId>) -> Option<Duration> {
        match shard {
            Some(shard) => self.known(shard)?.progressed_at.get(),
            None => self.progressed_at.get(),
        }
    }

    /// Who led a shard in this term does so no more, or pauses for a split. Connections keep what they read until a
    /// higher term leads.
    pub(crate) fn resigned(&self, shard: ShardId, term: Term) {
        let Some(known) = self.known(shard) else { return };
        let (slots, mut held) = {
            let map = self.read_map();
            let mut state = lock(&known.state);
            if state.leadership.term != term || !std::mem::take(&mut state.leadership.leads) {
                return;
            }
            (map.slots_of(shard), std::mem::take(&mut state.held))
        };
        self.connections.for_each_listed_in(&slots, |mailbox| {
            mailbox.leave_if_in(&slots, ToConnection::Resigned(shard, term));
        });
        self.has_room(&mut held);
    }

    /// The link to that node is broken and may be resumed, or has been. Connections go on sending meanwhile.
    pub(crate) fn set_interrupted(&self, node: NodeId, is_interrupted: bool) {
        for known in self.shards.values() {
            let mut state = lock(&known.state);
            if state.node == node {
                state.is_interrupted = is_interrupted;
            }
        }
    }

    /// There is no link to that node any more: nobody is known to lead what it led.
    pub(crate) fn unreachable(&self, node: NodeId) {
        let mut held = Vec::new();
        for known in self.shards.values() {
            let mut state = lock(&known.state);
            if state.node == node {
                (state.leadership.leads, state.is_reached) = (false, false);
                held.append(&mut state.held);
            }
        }
        // What they read they keep, within their own bounds.
        self.has_room(&mut held);
    }

    /// Tells connections of shards that have had no leader for `timeout`, and again whenever that has passed: their
    /// devices may be better off at another edge. A leader that is taking over counts while it reports progress.
    pub(super) fn tell_orphans(&self, elapsed: Duration, timeout: Duration) {
        let map = self.map();
        for shard in (0..map.shards()).map(ShardId) {
            let Some(known) = self.known(shard) else { continue };
            let time = {
                let mut state = lock(&known.state);
                let has_progressed = std::mem::take(&mut state.has_progressed);
                if has_progressed {
                    known.progressed_at.set(elapsed);
                    self.progressed_at.set(elapsed);
                }
                if state.is_served() || has_progressed {
                    state.leaderless = None;
                    continue;
                }
                let since = *state.leaderless.get_or_insert(elapsed);
                if elapsed.saturating_sub(since.max(state.told_orphans)) < timeout {
                    continue;
                }
                state.told_orphans = elapsed;
                elapsed.saturating_sub(since)
            };
            let slots = map.slots_of(shard);
            self.connections.for_each_in(&slots, |mailbox| {
                mailbox.send_if_in(&slots, || ToConnection::Orphaned(time));
            });
        }
    }

    /// There is room in a shard's inbox: these connections may send again.
    pub(crate) fn has_room(&self, held: &mut Vec<Conn>) {
        for mailbox in held.drain(..).filter_map(|conn| self.connections.mailbox(conn)) {
            mailbox.send(ToConnection::HasRoom);
        }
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

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use heronry_broker::edge::Activity;

    use super::*;
    use crate::shard::ShardLimits;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn registry() -> Arc<ConnectionRegistry> {
        let id = EdgeId {
            node: NodeId(1),
            start: 2,
        };
        let inboxes = Arc::new(Inboxes::new(&ShardLimits::default()));
        let outboxes = Arc::new(Outboxes::default());
        Arc::new(ConnectionRegistry::new(
            id,
            ShardMap::even(2),
            inboxes,
            outboxes,
            Traces::off(),
        ))
    }

    #[test]
    fn a_lower_term_is_not_heard_any_more() {
        let registry = registry();
        let (shard, one, two) = (ShardId(1), Term { term: 1, round: 0 }, Term { term: 2, round: 0 });
        registry.lead(shard, NodeId(1), one, 0, Lazy::NONE);
        registry.leading(shard, one);
        registry.lead(shard, NodeId(1), two, 0, Lazy::NONE);
        registry.leading(shard, one);
        assert_eq!(
            registry.leadership(shard),
            ShardLeadership {
                term: two,
                epoch: 2,
                lazy: Lazy::NONE,
                leads: false,
                elsewhere: false,
            }
        );
        let mailbox = registry.connections.open(HERE);
        registry.enter_slot(&mailbox, 4095);
        let (conn, waker) = (mailbox.conn(), std::task::Waker::noop());
        registry.take_from(shard, one, ToEdge::Detached { conn }, &mut Vec::new());
        assert!(mailbox.take(waker).messages.is_empty());
        registry.take_from(shard, two, ToEdge::Detached { conn }, &mut Vec::new());
        assert_eq!(mailbox.take(waker).messages.len(), 1);
    }

    #[test]
    fn a_lead_with_more_shards_silences_the_former_map_and_reaches_only_its_slots() {
        let registry = registry();
        let term = |term| Term { term, round: 0 };
        for shard in [0, 1].map(ShardId) {
            registry.lead(shard, NodeId(1), term(1), 0, Lazy::NONE);
            registry.leading(shard, term(1));
        }
        let [stays, moves] = [2048, 4095].map(|slot| {
            let mailbox = registry.connections.open(HERE);
            registry.enter_slot(&mailbox, slot);
            mailbox
        });
        registry.lead(ShardId(3), NodeId(1), term(2), 4, Lazy::NONE);
        registry.leading(ShardId(3), term(2));
        assert_eq!(registry.leadership_of(4095).shard, ShardId(3));
        assert!(!registry.leadership_of(0).known.leads);

        let (conn, waker) = (stays.conn(), std::task::Waker::noop());
        registry.take_from(ShardId(1), term(1), ToEdge::Detached { conn }, &mut Vec::new());
        registry.lead(ShardId(1), NodeId(1), term(2), 0, Lazy::NONE);
        registry.leading(ShardId(1), term(2));
        assert!(stays.take(waker).messages.is_empty());
        let told = moves.take(waker).messages;
        assert!(matches!(told[..], [ToConnection::Lead(_), ToConnection::Leading(..)]));

        registry.lead(ShardId(1), NodeId(1), term(3), 4, Lazy::NONE);
        assert_eq!(stays.take(waker).messages.len(), 1);
        assert!(moves.take(waker).messages.is_empty());
    }

    /// An edge with three connections of the second shard, of which only the first is listed.
    fn mostly_idle() -> (Arc<ConnectionRegistry>, [Arc<ConnectionMailbox>; 3]) {
        let (registry, term) = (registry(), Term { term: 1, round: 0 });
        for shard in [0, 1].map(ShardId) {
            registry.lead(shard, NodeId(1), term, 0, Lazy::ALL);
            registry.leading(shard, term);
        }
        let mailboxes = [Activity::Busy, Activity::IdleXmpp, Activity::IdleMqtt].map(|activity| {
            let mailbox = registry.connections.open(HERE);
            registry.enter_slot(&mailbox, 4095);
            mailbox.rest(activity);
            mailbox
        });
        registry.unlist_idle();
        registry.unlist_idle();
        (registry, mailboxes)
    }

    fn taken(mailbox: &ConnectionMailbox) -> Vec<ToConnection> {
        mailbox.take(std::task::Waker::noop()).messages
    }

    #[test]
    fn a_lazy_lead_leaves_out_the_idle_connections_of_its_protocols() {
        let only_mqtt = Lazy {
            xmpp: false,
            mqtt: true,
        };
        for (lazy, told) in [(Lazy::ALL, [2, 0, 0]), (only_mqtt, [2, 2, 0]), (Lazy::NONE, [2, 2, 2])] {
            let ((registry, mailboxes), term) = (mostly_idle(), Term { term: 2, round: 0 });
            registry.lead(ShardId(1), NodeId(1), term, 0, lazy);
            registry.leading(ShardId(1), term);
            assert_eq!(mailboxes.each_ref().map(|mailbox| taken(mailbox).len()), told);
        }
    }

    #[test]
    fn a_silent_connection_hears_of_the_new_term_before_anything_in_it() {
        let ((registry, [_, speaks, is_sent]), term) = (mostly_idle(), Term { term: 2, round: 0 });
        let told = registry.leadership_of(4095);
        registry.lead(ShardId(1), NodeId(1), term, 0, Lazy::ALL);
        registry.leading(ShardId(1), term);
        registry.list(&speaks, 4095, Some(told));
        for mailbox in [speaks, is_sent] {
            let conn = mailbox.conn();
            registry.take_from(ShardId(1), term, ToEdge::Detached { conn }, &mut Vec::new());
            let told = taken(&mailbox);
            assert!(
                matches!(told[..], [ToConnection::Standing(_, known), ToConnection::Shard(_)] if known.term == term)
            );
        }
    }

    #[test]
    fn the_roll_call_reaches_each_connection_once_within_its_credit() {
        let ((registry, mailboxes), term) = (mostly_idle(), Term { term: 2, round: 0 });
        registry.lead(ShardId(1), NodeId(1), term, 0, Lazy::ALL);
        for called in [[1, 1, 0], [0, 0, 1], [0, 0, 0]] {
            registry.take_from(ShardId(1), term, ToEdge::RollCall { credit: 2 }, &mut Vec::new());
            let is_call = |message: &&ToConnection| matches!(message, ToConnection::Called(_));
            assert_eq!(
                mailboxes.each_ref().map(|it| taken(it).iter().filter(is_call).count()),
                called
            );
        }
    }
}
