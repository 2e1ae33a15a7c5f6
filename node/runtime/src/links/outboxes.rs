//! Outboxes. What waits to go over links: one outbox for each node there is a link to.
//!
//! Whoever adds to an outbox sends it before its thread rests ([`flush_now`]), so a frame holds what many had to say.
//! The order of what is added is that of what is sent. An outbox lasts as long as the other process, across the connections of
//! their link.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use bytes::Bytes;
use heronry_broker::link::{EdgeId, NodeId, ShardId, Term, ToEdge, ToReplica};
use heronry_proto::link::{Position, position};

use super::sequence::{Counts, Sequence, Verdict};
use super::{Links, metrics};
use crate::wire::{self, Item, Writer};

/// A frame of several items is at most this long, bytes.
const FRAME_BYTES: usize = 64 << 10;

thread_local! {
    /// Outboxes that this thread is about to send.
    static TO_SEND: RefCell<Vec<Arc<Outbox>>> = const { RefCell::new(Vec::new()) };
}

/// Sends what this thread has added to outboxes.
pub fn flush_now() {
    // Sending may run code of a runtime, which may rest: nothing is borrowed then.
    for outbox in TO_SEND.take() {
        outbox.flush();
    }
}

/// The outboxes of the nodes there are links to; none on a node that is alone.
#[derive(Default)]
pub struct Outboxes {
    links: OnceLock<Arc<dyn Links>>,
    peers: RwLock<BTreeMap<NodeId, Arc<Outbox>>>,
    /// How often an edge has been chosen.
    turns: AtomicUsize,
    /// Whether frames are kept for the return of a link.
    resumes: Arc<AtomicBool>,
}

/// What waits to go to one process.
pub(crate) struct Outbox {
    peer: EdgeId,
    has_edge: bool,
    links: Arc<dyn Links>,
    resumes: Arc<AtomicBool>,
    pending: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    frame: Writer,
    sequence: Sequence,
    /// Nothing is added until the link starts over.
    is_given_up: bool,
    /// The shards here have been told that the process is dead.
    is_dead: bool,
    /// A thread is going to send it.
    told: bool,
    /// The last [`Item::Mark`] of this link.
    mark: u64,
    /// The last term of each shard that had been led here when the link came back with a gap.
    muted: BTreeMap<ShardId, (Term, Muted)>,
}

/// What a term says no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Muted {
    /// Anything.
    Wholly,
    /// Anything to the edge, until it asks that to attach.
    ToEdge,
}

/// What a frame has shown.
pub(super) enum Arrival {
    /// It is the next one.
    InTurn,
    /// It is late: the link has broken.
    Late,
    /// The link goes on where it broke.
    Resumed,
    /// Frames are lost, and the link has to [start over](Outbox::start_over).
    Gap {
        /// Whether the shards here have been told that the process is dead.
        is_dead: bool,
    },
}

impl std::fmt::Debug for Outboxes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Outboxes({:?})", self.read().keys())
    }
}

impl Outboxes {
    /// From now on there may be links. The first call counts.
    pub(super) fn go_over(&self, links: Arc<dyn Links>) {
        let _ = self.links.set(links);
    }

    /// The links, if there are any.
    pub(super) fn links(&self) -> Option<&Arc<dyn Links>> {
        self.links.get()
    }

    /// From now on links are resumed.
    pub(super) fn resume_links(&self) {
        self.resumes.store(true, Ordering::Release);
    }

    pub(super) fn resumes(&self) -> bool {
        self.resumes.load(Ordering::Acquire)
    }

    /// Makes the outbox of a process, in place of that of its node's former one.
    pub(super) fn make(&self, peer: EdgeId) -> Option<Arc<Outbox>> {
        let links = Arc::clone(self.links.get()?);
        let pending = Pending {
            sequence: Sequence::new(links.queue_bytes_max()),
            ..Pending::default()
        };
        let outbox = Arc::new(Outbox {
            peer,
            has_edge: links.has_edge(peer.node),
            links,
            resumes: Arc::clone(&self.resumes),
            pending: Mutex::new(pending),
        });
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(former) = peers.insert(peer.node, Arc::clone(&outbox)) {
            former.give_up(false);
        }
        Some(outbox)
    }

    /// The outbox of that very process, if there has been a link to it.
    pub(super) fn of(&self, process: EdgeId) -> Option<Arc<Outbox>> {
        let peers = self.read();
        peers
            .get(&process.node)
            .filter(|outbox| outbox.peer == process)
            .cloned()
    }

    /// The nodes that there is a link to.
    pub(super) fn linked(&self) -> Vec<NodeId> {
        let peers = self.read();
        let linked = peers.values().filter(|outbox| outbox.is_connected());
        linked.map(|outbox| outbox.peer.node).collect()
    }

    /// One of the edges that there is a link to, each in its turn.
    pub(super) fn any_edge(&self) -> Option<EdgeId> {
        let peers = self.read();
        let mut edges = peers
            .values()
            .filter(|outbox| outbox.is_connected() && outbox.links.has_edge(outbox.peer.node));
        let turn = self
            .turns
            .fetch_add(1, Ordering::Relaxed)
            .checked_rem(edges.clone().count())?;
        edges.nth(turn).map(|outbox| outbox.peer)
    }

    /// Says something to the node, if there is a link.
    pub fn send(&self, node: NodeId, item: &Item) {
        match self.read().get(&node) {
            Some(outbox) => outbox.add(item),
            None => metrics::lost("no-link"),
        }
    }

    /// Says something to that very process.
    pub(super) fn send_to(&self, process: EdgeId, item: &Item) {
        match self.read().get(&process.node).filter(|outbox| outbox.peer == process) {
            Some(outbox) => outbox.add(item),
            None => metrics::lost("no-link"),
        }
    }

    /// Says something to every node, or to those with sockets.
    pub(super) fn send_to_all(&self, edges_only: bool, item: &Item) {
        let peers = self.read();
        for outbox in peers.values().filter(|outbox| outbox.has_edge || !edges_only) {
            outbox.try_add(item);
        }
    }

    fn read(&self) -> std::sync::RwLockReadGuard<'_, BTreeMap<NodeId, Arc<Outbox>>> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outbox {
    pub(super) fn has_edge(&self) -> bool {
        self.has_edge
    }

    fn is_connected(&self) -> bool {
        self.pending().sequence.is_connected()
    }

    /// There is a new connection. Says where this end is, and which shards it leads. Nothing else is sent before the other
    /// end's greeting has [arrived](Self::arrives), or the outbox is [opened](Self::open).
    pub(super) fn greet(&self, led: impl Iterator<Item = (ShardId, Term)>) {
        let mut pending = self.pending();
        let Counts { received, forgotten } = pending.sequence.greet();
        let led = led.map(|(shard, term)| position::Led {
            shard: shard.0.into(),
            term: term.term,
        });
        let greeting = position::Greeting {
            forgotten,
            led: led.collect(),
        };
        let position = Position {
            received,
            number: 0,
            greeting: Some(greeting),
        };
        self.send(wire::position(self.peer.start, position), &mut pending);
    }

    /// Sends what waits, and all that follows.
    pub(super) fn open(&self) {
        let mut pending = self.pending();
        pending.sequence.open();
        self.go_on(&mut pending);
    }

    /// The connection has ended.
    pub(super) fn interrupt(&self) {
        self.pending().sequence.interrupt();
    }

    /// The link will not be resumed.
    pub(super) fn give_up(&self, is_dead: bool) {
        let mut pending = self.pending();
        pending.sequence.interrupt();
        pending.sequence.give_up();
        pending.is_given_up = true;
        pending.is_dead |= is_dead;
    }

    /// Drops all that has not arrived. What is of a term in `muted`, or of a lower one, does not follow it.
    pub(super) fn start_over(&self, muted: BTreeMap<ShardId, (Term, Muted)>) {
        let mut pending = self.pending();
        pending.frame.take();
        pending.sequence.start_over();
        (pending.is_given_up, pending.is_dead, pending.mark, pending.muted) = (false, false, 0, muted);
        let position = Position {
            number: pending.sequence.last() + 1,
            ..Position::default()
        };
        pending.sequence.push(wire::position(self.peer.start, position));
    }

    /// A frame of so many bytes has come. Only one without a position has items.
    pub(super) fn arrives(&self, position: Option<&Position>, bytes: usize) -> Arrival {
        let pending = &mut *self.pending();
        if !pending.sequence.is_connected() {
            return Arrival::Late;
        }
        let greeting = position.and_then(|it| Some((it.received, it.greeting.as_ref()?.forgotten)));
        let verdict = match greeting {
            Some((received, forgotten)) => pending.sequence.greeted(Counts { received, forgotten }),
            None => pending.sequence.awaits_greeting().then_some(Verdict::Gap),
        };
        let mut arrival = Arrival::InTurn;
        match (verdict, position) {
            (Some(Verdict::Gap), _) => {
                let is_dead = pending.is_dead && greeting.is_some();
                return Arrival::Gap { is_dead };
            }
            (Some(Verdict::Outdated), _) => {
                self.links.break_link(self.peer.node);
                return Arrival::Late;
            }
            (Some(Verdict::Whole), _) => arrival = Arrival::Resumed,
            // This end has not waited for the greeting.
            (None, _) if greeting.is_some() => {}
            (None, Some(position)) if position.number == 0 => pending.sequence.forget_through(position.received),
            (None, _) => {
                if let Some(received) = pending.sequence.receive(position.map(|it| it.number), bytes) {
                    let position = Position {
                        received,
                        ..Position::default()
                    };
                    self.send(wire::position(self.peer.start, position), pending);
                }
            }
        }
        self.go_on(pending);
        arrival
    }

    /// Adds an item; the thread sends it before it rests.
    pub(super) fn add(self: &Arc<Self>, item: &Item) {
        if !self.try_add(item) {
            metrics::lost("no-link");
        }
    }

    /// As [`Self::add`]. Returns `false` if the link is given up.
    fn try_add(self: &Arc<Self>, item: &Item) -> bool {
        let mut pending = self.pending();
        if pending.is_given_up {
            return false;
        }
        if !pending.muted.is_empty() && pending.is_muted(item) {
            metrics::lost("muted");
            return true;
        }
        let mark = self.links.mark();
        if std::mem::replace(&mut pending.mark, mark) < mark
            && let Some(frame) = pending.frame.add(self.peer.start, &Item::Mark(mark), FRAME_BYTES)
        {
            self.push(frame, &mut pending);
        }
        if let Some(frame) = pending.frame.add(self.peer.start, item, FRAME_BYTES) {
            self.push(frame, &mut pending);
        }
        if pending.frame.len() >= FRAME_BYTES {
            self.send_pending(&mut pending);
        } else if !std::mem::replace(&mut pending.told, true) {
            TO_SEND.with_borrow_mut(|outboxes| outboxes.push(Arc::clone(self)));
        }
        true
    }

    fn flush(&self) {
        let mut pending = self.pending();
        pending.told = false;
        self.go_on(&mut pending);
    }

    /// Sends all that may be sent. While frames wait, the last one stays open for more items.
    fn go_on(&self, pending: &mut Pending) {
        self.send_waiting(pending);
        if !pending.told && !pending.sequence.is_backed_up() {
            self.send_pending(pending);
        }
    }

    /// Frames leave in order: the lock is held.
    fn send_pending(&self, pending: &mut Pending) {
        if let Some(frame) = pending.frame.take() {
            self.push(frame, pending);
        }
    }

    fn push(&self, frame: Bytes, pending: &mut Pending) {
        if !pending.sequence.push(frame) {
            self.links.break_link(self.peer.node);
        }
        self.send_waiting(pending);
    }

    fn send_waiting(&self, pending: &mut Pending) {
        let is_kept = self.resumes.load(Ordering::Acquire);
        while let Some(frame) = pending.sequence.next_to_send(is_kept) {
            self.send(frame, pending);
        }
    }

    fn send(&self, frame: Bytes, pending: &mut Pending) {
        metrics::sent();
        if !self.links.send(self.peer.node, frame) {
            pending.sequence.interrupt();
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pending {
    /// Whether an item is of a term that says no such thing any more. The next round of its shard ends that.
    fn is_muted(&mut self, item: &Item) -> bool {
        let Some((shard, term)) = speaker(item) else {
            return false;
        };
        let Some(&(muted, how)) = self.muted.get(&shard) else {
            return false;
        };
        if term == muted && how == Muted::ToEdge {
            match item {
                Item::ToEdge {
                    message: ToEdge::Lead { .. },
                    ..
                } => {}
                Item::ToEdge { .. } | Item::Taken { .. } => return true,
                _ => return false,
            }
        } else if term <= muted {
            return true;
        }
        self.muted.remove(&shard);
        false
    }
}

/// The shard of this node that speaks in an item, and its term.
fn speaker(item: &Item) -> Option<(ShardId, Term)> {
    match item {
        Item::ToEdge { from, term, .. } | Item::ToPeer { from, term, .. } | Item::Leads { shard: from, term } => {
            Some((*from, *term))
        }
        Item::Taken { shard, term, .. } => Some((*shard, *term)),
        Item::Probe { .. } | Item::Probed { .. } => None,
        // Who has led says it in the term of who leads.
        Item::ToReplica {
            message: ToReplica::UnderWay { .. } | ToReplica::Attach { .. },
            ..
        } => None,
        Item::ToReplica {
            message: ToReplica::Copies { message, .. },
            ..
        } if message.is_from_follower() => None,
        Item::ToReplica { shard, term, .. } => Some((*shard, *term)),
        Item::ToShard { .. } | Item::Resigned { .. } | Item::Figures(_) | Item::Mark(_) => None,
    }
}
