//! Shard inbox: what waits for a shard. Mailboxes of actors have no bound, so a shard's mail is kept here and counted;
//! its actor is only told that there is some, once for a whole run of messages.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, atomic::Ordering};

use heronry_broker::{
    actors::Activation,
    failure_domains::FailureDomains,
    link::{Conn, EdgeId, ShardId, Term, ToPeer, ToReplica, ToShard},
    shard::{Administer, Administered, BatchNo, Scan},
};
use heronry_cluster::{Leadership, ProposeError};
use ractor::ActorRef;
use tokio::sync::oneshot;

use super::{
    ShardLimits,
    entity_actor::Report,
    inline::{Offers, SharedEvaluator},
    lanes::Lanes,
};
use crate::by_shard::ByShard;

/// Messages of one shard that are evaluated inline at once. More are worth a change of threads.
const INLINE_MAX: usize = 256;

/// The inboxes of all shards there are, by number; those of shards that are not on this node take nothing.
#[derive(Debug)]
pub struct Inboxes {
    by_shard: ByShard<Inbox>,
    offers: Arc<Offers>,
    messages_max: usize,
    bytes_max: usize,
}

/// The inbox of one shard.
#[derive(Debug)]
pub struct Inbox {
    shard: ShardId,
    queue: Mutex<Queue>,
    offers: Arc<Offers>,
    messages_max: usize,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Queue {
    /// The shard is on this node.
    here: bool,
    /// Whoever is to be told; `None` before the actor has started.
    actor: Option<ActorRef<Wake>>,
    evaluator: Weak<SharedEvaluator>,
    /// It has been told, and has not looked yet.
    told: bool,
    /// It has been offered for inline evaluation, and nobody has looked yet.
    offered: bool,
    tick: bool,
    /// Ticks that the shard does without, unless a message comes.
    rest: u8,
    leadership: Vec<Leadership>,
    control: Vec<Control>,
    traffic: Lanes,
    traffic_bytes: usize,
    /// Connections that read no more until there is room.
    held: Vec<Conn>,
    /// What of the traffic came from edges on other nodes.
    far: Vec<Far>,
}

/// What has come from the edge of another node, which bounds it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Far {
    pub(crate) edge: EdgeId,
    pub(crate) messages: u64,
    /// Bytes of stanzas.
    pub bytes: u64,
}

/// What the shard is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Take {
    /// Only what has changed about leadership: this node may not act for the shard.
    Leadership,
    /// Everything but traffic: proposals do not keep up.
    Control,
    /// Everything.
    All,
}

/// There is something in the inbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wake;

thread_local! {
    /// Actors that this thread is about to tell.
    static TO_TELL: RefCell<Vec<ActorRef<Wake>>> = const { RefCell::new(Vec::new()) };
}

/// Tells the actors whose telling was put off: by [`Inbox::take_from`], or while a frame of another node was read. A
/// thread that puts it off calls this before it rests: so a shard is told once of what many had to say.
pub fn tell_now() {
    // Telling may run code of the runtime, which may rest: nothing is borrowed then.
    let actors = TO_TELL.take();
    for actor in actors {
        // An actor that has ended is replaced or not needed.
        let _ = actor.cast(Wake);
    }
}

/// What is to be evaluated. Waits while the shard's proposals do not keep up.
#[derive(Debug)]
pub(crate) enum Traffic {
    /// An edge says something.
    Edge {
        /// Which edge.
        edge: EdgeId,
        /// The term it knows.
        term: Term,
        /// What.
        message: ToShard,
    },
    /// Another shard says something.
    Peer {
        /// Which shard.
        from: ShardId,
        /// Its term.
        term: Term,
        /// The term in which it knows this shard.
        known: Term,
        /// What.
        message: ToPeer,
    },
    /// Another replica of this shard says something.
    Replica {
        /// The process it is in.
        from: EdgeId,
        /// The term it is about.
        term: Term,
        /// What.
        message: ToReplica,
    },
    /// An edge asks to be told when what it has sent before is evaluated.
    Probe {
        /// Which edge.
        edge: EdgeId,
        /// For the answer.
        number: u64,
    },
    /// Another shard says that it leads.
    PeerLeads {
        /// Which shard.
        peer: ShardId,
        /// Its term.
        term: Term,
    },
}

/// What is never put off.
#[derive(Debug)]
pub enum Control {
    /// Messages of this term may have been lost with a link: another round begins.
    Again(Term),
    /// That edge is dead, with all its sockets.
    EdgeDied(EdgeId),
    /// That edge was taken for dead in this term, and is back.
    EdgeReturned(EdgeId, Term),
    /// There are other nodes, or there are none.
    Alone(bool),
    /// These nodes may fail together.
    FailureDomains(Arc<FailureDomains>),
    /// Another replica says something about the copies of sessions.
    Copies {
        /// The process it is in.
        from: EdgeId,
        /// The term it is about.
        term: Term,
        /// What.
        message: ToReplica,
    },
    /// The cluster's feature level is this one.
    FeatureLevel(u32),
    /// Batches have waited long enough for others to share their entry.
    Lingered,
    /// The leader has fallen silent, and this replica would follow it.
    LoadAhead,
    /// The next slice of the shard's recovery has its turn.
    Recover,
    /// A proposal has ended.
    Proposed {
        /// The term it was evaluated in.
        term: Term,
        /// Its last batch.
        no: BatchNo,
        /// How many batches there were.
        batches: usize,
        /// What became of it.
        result: Result<(), ProposeError>,
    },
    /// The actor of an entity has replied, or has failed.
    Entity {
        /// The term in which it was started.
        term: Term,
        /// The actor.
        activation: Activation,
        /// What has happened.
        report: Report,
    },
    /// The next actor of an entity that gets a message panics.
    #[cfg(feature = "simulation")]
    FailEntity,
    /// A request that looks at many rows has read a slice of them.
    Scanned {
        /// The term in which it was asked for.
        term: Term,
        /// How far it is; `None`: it has broken off.
        scan: Option<Box<Scan>>,
    },
    /// Dropped when the messages before it have been evaluated.
    Mark(oneshot::Sender<()>),
    /// An operator wants something.
    Administer {
        /// What.
        request: Box<Administer>,
        /// The number of shards by which it was routed. A shard with another map is unavailable for it.
        shards: Option<u16>,
        /// Who is to hear of it; dropped when nobody can say.
        answer: oneshot::Sender<Administered>,
    },
    /// The actor is to fail.
    #[cfg(feature = "simulation")]
    Fail,
}

impl Traffic {
    /// Whether the work for it does not grow with the shard's sessions or backlogs.
    fn is_light(&self) -> bool {
        match self {
            Self::Edge { message, .. } => !matches!(message, ToShard::Attach { .. }),
            Self::Peer { .. } | Self::Probe { .. } => true,
            Self::Replica { .. } | Self::PeerLeads { .. } => false,
        }
    }
}

impl Control {
    /// See [`Traffic::is_light`].
    fn is_light(&self) -> bool {
        match self {
            Self::Copies {
                message: ToReplica::Copies { message, .. },
                ..
            } => message.is_from_follower(),
            _ => matches!(self, Self::Proposed { result: Ok(()), .. } | Self::Lingered),
        }
    }
}

/// One run of messages.
#[derive(Debug, Default)]
pub struct Run {
    pub(crate) tick: bool,
    pub(crate) leadership: Vec<Leadership>,
    pub(crate) control: Vec<Control>,
    pub(crate) traffic: Vec<Traffic>,
    pub(crate) held: Vec<Conn>,
    pub(crate) far: Vec<Far>,
}

impl Inboxes {
    /// Empty inboxes.
    pub fn new(limits: &ShardLimits) -> Self {
        Self {
            by_shard: ByShard::default(),
            offers: Arc::default(),
            messages_max: limits.inbox_messages_max,
            bytes_max: limits.inbox_bytes_max,
        }
    }

    /// From now on what links bring, and the ends of proposals, are offered for inline evaluation.
    pub fn evaluate_on_links(&self) {
        self.offers.are_for_links.store(true, Ordering::Relaxed);
    }

    pub(super) fn offers(&self) -> &Offers {
        &self.offers
    }

    /// The inbox of a shard; `None` for a number that no map has.
    pub fn of(&self, shard: ShardId) -> Option<&Inbox> {
        self.by_shard.of_or(shard, |shard| Inbox {
            shard,
            offers: Arc::clone(&self.offers),
            queue: Mutex::default(),
            messages_max: self.messages_max,
            bytes_max: self.bytes_max,
        })
    }

    /// How many messages and bytes wait for one shard, about.
    pub(crate) fn bounds(&self) -> (usize, usize) {
        (self.messages_max, self.bytes_max)
    }

    /// Gives a shard a message of an edge that belongs to no connection, or to several.
    pub(crate) fn take_one(&self, shard: ShardId, edge: EdgeId, term: Term, message: ToShard) {
        if let Some(inbox) = self.of(shard) {
            inbox.traffic(Traffic::Edge { edge, term, message });
        }
    }

    /// Those of the shards that are on this node.
    pub(crate) fn here(&self) -> impl Iterator<Item = (ShardId, &Inbox)> {
        self.iter().filter(|(_, inbox)| inbox.is_here())
    }

    /// All that have been used, with their shards.
    pub fn iter(&self) -> impl Iterator<Item = (ShardId, &Inbox)> {
        self.by_shard.iter()
    }
}

impl Inbox {
    /// The shard is on this node from now on, and its actor about to start.
    pub fn open(&self) {
        self.queue().here = true;
    }

    /// The shard leaves this node: nothing is taken any more, and what is there is dropped. Returns the connections
    /// that were held.
    pub fn close(&self) -> Vec<Conn> {
        std::mem::take(&mut *self.queue()).held
    }

    /// Whether the shard is on this node.
    pub fn is_here(&self) -> bool {
        self.queue().here
    }

    /// From now on this actor is told.
    pub(super) fn belongs_to(&self, actor: ActorRef<Wake>, evaluator: Weak<SharedEvaluator>) {
        let mut queue = self.queue();
        queue.actor = Some(actor);
        queue.evaluator = evaluator;
        queue.told = false;
        tell(queue);
    }

    /// The evaluator of that actor.
    pub(super) fn evaluator(&self) -> Option<Arc<SharedEvaluator>> {
        self.queue().evaluator.upgrade()
    }

    /// Takes what a connection sends, and empties `messages`. Says whether there is room for more; if not, the
    /// connection reads no further until its edge is told that there is. Routine messages are offered for inline
    /// evaluation; of others the shard is told when this thread calls [`tell_now`].
    pub(crate) fn take_from(&self, edge: EdgeId, conn: Conn, messages: &mut Vec<(Term, ToShard)>) -> bool {
        let mut queue = self.queue();
        if !queue.here {
            return true;
        }
        let is_routine = messages.iter().all(|(_, message)| message.may_be_routine());
        let mut is_fast = false;
        for (term, message) in messages.drain(..) {
            queue.traffic_bytes += bytes_of(&message);
            is_fast |= queue.traffic.push(Traffic::Edge { edge, term, message });
        }
        let room = queue.traffic.len() < self.messages_max && queue.traffic_bytes < self.bytes_max;
        if !room {
            queue.held.push(conn);
        }
        if !is_routine {
            defer(&mut queue);
        }
        if queue.offer(is_fast) {
            drop(queue);
            self.offers.add(self.shard);
        }
        room
    }

    /// Takes a message of a shard that is evaluated inline. Says whether the caller must evaluate this one, too.
    pub(super) fn traffic_inline(&self, message: Traffic) -> bool {
        let mut queue = self.queue();
        if !queue.here {
            return false;
        }
        let is_fast = queue.traffic.push(message);
        queue.offer(is_fast)
    }

    /// Whether the actor is about to look.
    pub(super) fn is_told(&self) -> bool {
        self.queue().told
    }

    /// Moves the fast lane into `traffic`, which is empty, unless something has to come first. Says whether there was any.
    pub(super) fn take_fast(&self, traffic: &mut Vec<Traffic>) -> bool {
        let queue = &mut *self.queue();
        let may_overtake = queue.leadership.is_empty() && queue.control.iter().all(Control::is_light);
        let is_taken = may_overtake && queue.traffic.take_fast(traffic);
        queue.offered &= !is_taken;
        is_taken
    }

    /// Moves the traffic into `traffic`, which is empty, unless the actor has other work or there is too much. Says
    /// whether it did.
    pub(super) fn take_inline(&self, traffic: &mut Vec<Traffic>) -> bool {
        let mut queue = self.queue();
        let is_idle =
            queue.leadership.is_empty() && queue.control.is_empty() && queue.held.is_empty() && queue.far.is_empty();
        if !is_idle || queue.traffic.len() > INLINE_MAX {
            return false;
        }
        (queue.offered, queue.traffic_bytes, queue.rest) = (false, 0, 0);
        queue.traffic.take_all(traffic);
        true
    }

    /// Moves all messages into `run`, whose vectors are empty, if each is a short step and `budget` covers them. Says
    /// whether it did.
    pub(super) fn take_light(&self, run: &mut Run, budget: &mut usize) -> bool {
        let mut queue = self.queue();
        let messages = queue.control.len() + queue.traffic.len();
        let is_light = messages <= *budget
            && queue.leadership.is_empty()
            && queue.held.is_empty()
            && queue.control.iter().all(Control::is_light)
            && queue.traffic.iter().all(Traffic::is_light);
        if is_light {
            *budget -= messages;
            (queue.offered, queue.traffic_bytes, queue.rest) = (false, 0, 0);
            std::mem::swap(&mut queue.control, &mut run.control);
            queue.traffic.take_all(&mut run.traffic);
            std::mem::swap(&mut queue.far, &mut run.far);
        }
        is_light
    }

    /// Puts traffic that was taken and not evaluated before what has come since.
    pub(super) fn put_back(&self, traffic: impl Iterator<Item = Traffic>) {
        let queue = &mut *self.queue();
        let counted = traffic.inspect(|message| {
            if let Traffic::Edge { message, .. } = message {
                queue.traffic_bytes += bytes_of(message);
            }
        });
        queue.traffic.put_back(counted);
    }

    /// Declines an offer: the actor is told when this thread calls [`tell_now`].
    pub(super) fn leave_to_actor(&self) {
        let mut queue = self.queue();
        queue.offered = false;
        defer(&mut queue);
    }

    /// Takes one message that belongs to no connection, or to several. What may come this way is bounded by who sends
    /// it. Says whether the shard is here.
    pub(crate) fn traffic(&self, message: Traffic) -> bool {
        let mut queue = self.queue();
        if !queue.here {
            return false;
        }
        let is_offered = queue.traffic.push(message) && queue.offer(true);
        tell(queue);
        if is_offered {
            self.offers.add(self.shard);
        }
        true
    }

    /// As [`traffic`](Self::traffic), of another node: the shard is told when this thread calls [`tell_now`].
    pub(crate) fn traffic_of_link(&self, message: Traffic) -> bool {
        let mut queue = self.queue();
        if !queue.here {
            return false;
        }
        let is_fast = queue.traffic.push(message);
        self.offer_or(queue, is_fast, |mut queue| defer(&mut queue));
        true
    }

    /// Takes a message of another node's edge, which does not send more than it has been told was taken, but for one
    /// turn of each connection. Says whether the shard is here, which is told when this thread calls [`tell_now`].
    pub(crate) fn take_far(&self, edge: EdgeId, term: Term, message: ToShard) -> bool {
        let mut queue = self.queue();
        if !queue.here {
            return false;
        }
        if !message.is_of_attaching() {
            queue.count_far(edge, &message);
        }
        let is_fast = queue.traffic.push(Traffic::Edge { edge, term, message });
        self.offer_or(queue, is_fast, |mut queue| defer(&mut queue));
        true
    }

    /// Drops a message of another node's edge. It counts as taken, so that the edge keeps its room.
    pub(crate) fn drop_far(&self, edge: EdgeId, message: &ToShard) {
        self.queue().count_far(edge, message);
    }

    /// This node is something else in the shard's group now.
    pub fn leadership(&self, leadership: Leadership) {
        let mut queue = self.queue();
        if queue.here {
            queue.leadership.push(leadership);
            tell(queue);
        }
    }

    /// Takes what is never put off.
    pub fn control(&self, message: Control) {
        let mut queue = self.queue();
        if !queue.here {
            return;
        }
        let is_light = message.is_light();
        queue.control.push(message);
        match is_light {
            true => self.offer_or(queue, false, tell),
            false => tell(queue),
        }
    }

    /// Offers the shard to the threads of links, on a node where they evaluate. Elsewhere only the fast lane is offered.
    fn offer_or(&self, mut queue: MutexGuard<'_, Queue>, is_fast: bool, otherwise: fn(MutexGuard<'_, Queue>)) {
        let are_for_links = self.offers.are_for_links.load(Ordering::Relaxed);
        let is_offered = (are_for_links || is_fast) && queue.offer(is_fast);
        match are_for_links {
            true => drop(queue),
            false => otherwise(queue),
        }
        if is_offered {
            self.offers.add(self.shard);
        }
    }

    /// Time has passed.
    pub fn tick(&self) {
        let mut queue = self.queue();
        queue.traffic.tick();
        if queue.rest > 0 {
            queue.rest -= 1;
        } else if queue.here {
            queue.tick = true;
            tell(queue);
        }
    }

    /// Leaves out the next ticks, until a message is taken.
    pub(super) fn rest(&self, ticks: u8) {
        self.queue().rest = ticks;
    }

    /// Moves what is there, and wanted, into `run`, whose vectors are empty. What is left is looked at again when
    /// something comes, at the next tick at the latest.
    pub fn take(&self, what: Take, run: &mut Run) {
        let mut queue = self.queue();
        (queue.told, queue.rest) = (false, 0);
        std::mem::swap(&mut queue.leadership, &mut run.leadership);
        if what == Take::Leadership {
            return;
        }
        run.tick = std::mem::take(&mut queue.tick);
        std::mem::swap(&mut queue.control, &mut run.control);
        if what == Take::All {
            queue.traffic.take_all(&mut run.traffic);
            queue.traffic_bytes = 0;
            std::mem::swap(&mut queue.held, &mut run.held);
            std::mem::swap(&mut queue.far, &mut run.far);
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    #[inline]
    fn count_far(&mut self, edge: EdgeId, message: &ToShard) {
        let bytes = bytes_of(message) as u64;
        match self.far.iter_mut().find(|far| far.edge == edge) {
            Some(far) => (far.messages, far.bytes) = (far.messages + 1, far.bytes + bytes),
            None => self.far.push(Far {
                edge,
                messages: 1,
                bytes,
            }),
        }
    }

    /// Notes an offer, unless somebody is about to look anyway. The fast lane does not wait for the actor. Says whether it did.
    fn offer(&mut self, is_fast: bool) -> bool {
        (is_fast || !self.told) && !std::mem::replace(&mut self.offered, true)
    }
}

/// Tells the actor, unless it has been told.
fn tell(mut queue: MutexGuard<'_, Queue>) {
    if std::mem::replace(&mut queue.told, true) {
        return;
    }
    let Some(actor) = queue.actor.clone() else { return };
    drop(queue);
    // An actor that has ended is replaced or not needed.
    let _ = actor.cast(Wake);
}

/// Has [`tell_now`] tell the actor.
fn defer(queue: &mut Queue) {
    if !std::mem::replace(&mut queue.told, true)
        && let Some(actor) = queue.actor.clone()
    {
        TO_TELL.with_borrow_mut(|actors| actors.push(actor));
    }
}

/// What a message counts against the bound, bytes.
pub(crate) fn bytes_of(message: &ToShard) -> usize {
    const BASE: usize = 128;
    match message {
        ToShard::Submit { stanza, .. } => BASE + stanza.size(),
        ToShard::Mqtt { request, .. } => BASE + prost::Message::encoded_len(request),
        _ => BASE,
    }
}
