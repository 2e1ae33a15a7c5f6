//! Router: who leads what, and what nodes tell each other of it.

use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError,
    atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering},
};

use bytes::Bytes;
use heronry_broker::failure_domains::FailureDomains;
use heronry_broker::federation::Pair;
use heronry_broker::link::{EdgeId, Lazy, NodeId, ShardId, Term, ToEdge, ToPeer, ToReplica};
use heronry_proto::link::position::Greeting;

use super::outboxes::{Arrival, Muted, Outbox};
use super::{Links, Outboxes, flush_now, metrics};
use crate::{
    by_shard::ByShard,
    edge::{ConnectionMailbox, ConnectionRegistry},
    shard::{Control, Inbox, Inboxes, Traffic, tell_now},
    wire::{self, Item},
};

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

    // --- what shards of this node say ---

    /// A shard of this node begins a term under a map of so many shards, or has caught up in it: all edges hear of it.
    pub(crate) fn announce(&self, shard: ShardId, term: Term, shards: u16, message: &ToEdge) {
        let mut led = lock(&self.led);
        let (lazy, leads) = match message {
            ToEdge::Lead { lazy, .. } => (*lazy, false),
            _ => (led.get(&shard).map_or(Lazy::NONE, |led| led.lazy), true),
        };
        led.insert(
            shard,
            Led {
                term,
                shards: Some(shards),
                lazy,
                leads,
                is_peer: leads,
            },
        );
        self.outboxes
            .send_to_all(true, &announcement(shard, term, (shards, lazy), leads));
        drop(led);
        match leads {
            true => self.registry.leading(shard, term),
            false => self.registry.lead(shard, self.own().node, term, shards, lazy),
        }
    }

    /// A shard of this node makes progress: all edges hear of it.
    pub(crate) fn progresses(&self, from: ShardId, term: Term) {
        let message = ToEdge::Progressing;
        self.registry.progresses(from, term);
        self.outboxes.send_to_all(true, &Item::ToEdge { from, term, message });
    }

    /// A shard of this node has caught up: all other shards hear of it.
    pub fn leads(&self, shard: ShardId, term: Term) {
        let mut led = lock(&self.led);
        led.entry(shard).and_modify(|led| led.is_peer |= led.term == term);
        self.outboxes.send_to_all(false, &leading(shard, term));
        drop(led);
        self.peer_leads(shard, term, self.own().node);
        self.to_all_here(shard, term);
    }

    /// A shard of this node pauses for a split: edges keep what they read, while shards and operators still reach it.
    pub(crate) fn pause(&self, shard: ShardId, term: Term) {
        let mut led = lock(&self.led);
        let lazy = led.get(&shard).map_or(Lazy::NONE, |led| led.lazy);
        led.insert(
            shard,
            Led {
                term,
                shards: None,
                lazy,
                leads: false,
                is_peer: true,
            },
        );
        self.outboxes.send_to_all(true, &Item::Resigned { shard, term });
        drop(led);
        self.registry.resigned(shard, term);
    }

    /// A shard of this node is led by it no more.
    pub(crate) fn resigns(&self, shard: ShardId) {
        let mut led = lock(&self.led);
        let Some(Led { term, .. }) = led.remove(&shard) else {
            return;
        };
        lock(&self.resigned).insert(shard, term);
        self.outboxes.send_to_all(true, &Item::Resigned { shard, term });
        drop(led);
        self.registry.resigned(shard, term);
        if let Some(leader) = self.leaders.of(shard) {
            let said = lock(&leader.said);
            if said.node == self.own().node {
                leader.place.store(UNKNOWN, Ordering::Release);
            }
        }
    }

    /// A shard of this node says something to an edge.
    pub(crate) fn to_edge(
        &self,
        to: EdgeId,
        from: ShardId,
        term: Term,
        message: ToEdge,
        woken: &mut Vec<Arc<ConnectionMailbox>>,
    ) {
        if to == self.own() {
            self.registry.take_from(from, term, message, woken);
        } else {
            self.outboxes.send_to(to, &Item::ToEdge { from, term, message });
        }
    }

    /// A shard of this node needs a stream to another server: from this node's edge, which saves a hop, or else from
    /// any.
    pub fn dial(&self, from: ShardId, term: Term, pair: Box<Pair>) {
        let edge = match self.registry.federation() {
            Some(federation) if !federation.is_leaving() => self.own(),
            _ => self.outboxes.any_edge().unwrap_or_else(|| self.own()),
        };
        self.to_edge(edge, from, term, ToEdge::Dial(pair), &mut Vec::new());
    }

    /// A shard of this node says something to another shard, if it is known who leads that.
    pub(crate) fn to_peer(&self, from: ShardId, term: Term, to: ShardId, known: Term, message: ToPeer) {
        self.to_peer_with(from, term, to, known, message, |inbox, traffic| {
            inbox.traffic(traffic);
        });
    }

    /// As [`Self::to_peer`]; `put` leaves the message in the inbox of a shard that this node leads.
    pub(crate) fn to_peer_with(
        &self,
        from: ShardId,
        term: Term,
        to: ShardId,
        known: Term,
        message: ToPeer,
        put: impl FnOnce(&Inbox, Traffic),
    ) {
        let Some(leader) = self.leaders.of(to) else {
            return;
        };
        match leader.place.load(Ordering::Acquire) {
            HERE => {
                if let Some(inbox) = self.inboxes.of(to) {
                    put(
                        inbox,
                        Traffic::Peer {
                            from,
                            term,
                            known,
                            message,
                        },
                    );
                }
            }
            ELSEWHERE => {
                let node = lock(&leader.said).node;
                self.outboxes.send(
                    node,
                    &Item::ToPeer {
                        from,
                        term,
                        to,
                        known,
                        message,
                    },
                );
            }
            _ => metrics::lost("no-leader"),
        }
    }

    /// A shard's replica on this node says something to that on another, or to all of them.
    pub(crate) fn to_replica(&self, shard: ShardId, to: Option<EdgeId>, term: Term, message: ToReplica) {
        let item = Item::ToReplica { shard, term, message };
        match to {
            Some(process) => self.outboxes.send_to(process, &item),
            None => self.outboxes.send_to_all(false, &item),
        }
    }

    /// The node that leads a shard, as far as it has said so; whether it still does, it knows itself.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        let leader = self.leaders.of(shard)?;
        let said = lock(&leader.said);
        (leader.place.load(Ordering::Acquire) != UNKNOWN).then_some(said.node)
    }

    /// A shard of this node has taken so much of what another node's edge had sent it.
    pub(crate) fn taken(&self, edge: EdgeId, shard: ShardId, term: Term, messages: u64, bytes: u64) {
        let item = Item::Taken {
            shard,
            term,
            messages,
            bytes,
        };
        self.outboxes.send_to(edge, &item);
    }

    /// A shard of this node answers the probe of an edge.
    pub(crate) fn probed(&self, edge: EdgeId, shard: ShardId, number: u64) {
        match edge == self.own() {
            true => self.registry.credit.answered(edge.node, shard, number),
            false => self.outboxes.send_to(edge, &Item::Probed { shard, number }),
        }
    }

    /// The nodes that there is a link to.
    pub(crate) fn linked(&self) -> Vec<NodeId> {
        self.outboxes.linked()
    }

    /// Sends nodes the usage figures of domains.
    pub(crate) fn send_figures(&self, reports: Vec<(NodeId, crate::quotas::Report)>) {
        for (node, report) in reports {
            self.outboxes.send(node, &Item::Figures(report));
        }
        flush_now();
    }

    /// Whether that edge will never attach again: its process is known to have ended, or its node belongs to the
    /// cluster no more.
    pub(crate) fn is_dead(&self, edge: EdgeId) -> bool {
        let own = self.own();
        if edge.node == own.node {
            return edge.start != own.start;
        }
        if lock(&self.lives)
            .get(&edge.node)
            .is_some_and(|life| life.dead || life.start != edge.start)
        {
            return true;
        }
        self.outboxes.links().is_none_or(|links| !links.is_member(edge.node))
    }

    /// Whether that edge is heard, by this node or by another: a shard that catches up goes on waiting for it.
    pub fn may_live(&self, edge: EdgeId) -> bool {
        self.outboxes.links().is_some_and(|links| links.may_live(edge))
    }

    /// Whether that edge has no link with any node: a shard that catches up does not wait for it.
    pub(crate) fn is_absent(&self, edge: EdgeId) -> bool {
        self.outboxes.links().is_some_and(|links| links.is_absent(edge))
    }

    /// A shard is on this node from now on, or its actor is a new one: it hears who leads the others.
    pub(crate) fn introduce(&self, shard: ShardId) {
        let Some(inbox) = self.inboxes.of(shard) else { return };
        for (peer, leader) in self.leaders.iter() {
            let said = lock(&leader.said);
            if peer != shard && leader.place.load(Ordering::Acquire) != UNKNOWN {
                inbox.traffic(Traffic::PeerLeads { peer, term: said.term });
            }
        }
    }

    // --- what becomes of links ---

    /// The link with that process works; `again`: it worked before, and what was under way then may be lost.
    pub fn up(&self, peer: EdgeId, again: bool) {
        let led = lock(&self.led);
        let terms = || led.iter().map(|(shard, led)| (*shard, led.term));
        let (known, resumes) = (self.outboxes.of(peer), self.outboxes.resumes());
        let Some(outbox) = known.clone().or_else(|| self.outboxes.make(peer)) else {
            return;
        };
        if known.is_some() && resumes {
            // The other end's greeting shows whether anything is lost.
            outbox.greet(terms());
        } else {
            if known.is_some() || (again && !resumes) {
                outbox.interrupt();
                self.start_over(peer, &outbox, &led, false);
            } else {
                self.registry.unreachable(peer.node);
                for (shard, led) in led.iter() {
                    Self::introduce_to_edge(&outbox, *shard, led);
                    self.introduce_to_shards(&outbox, *shard, led);
                }
            }
            outbox.greet(terms());
            outbox.open();
        }
        drop(led);
        self.registry.ledger().link_is_new(peer.node);
        let life = Life {
            start: peer.start,
            dead: false,
        };
        let former = lock(&self.lives).insert(peer.node, life);
        if let Some(former) = former.filter(|former| former.start != peer.start && !former.dead) {
            self.edge_died(EdgeId {
                node: peer.node,
                start: former.start,
            });
        }
        flush_now();
    }

    fn introduce_to_edge(outbox: &Arc<Outbox>, shard: ShardId, led: &Led) {
        if let Some(shards) = led.shards.filter(|_| outbox.has_edge()) {
            outbox.add(&announcement(shard, led.term, (shards, led.lazy), false));
            if led.leads {
                outbox.add(&announcement(shard, led.term, (shards, led.lazy), true));
            }
        }
    }

    fn introduce_to_shards(&self, outbox: &Arc<Outbox>, shard: ShardId, led: &Led) {
        if led.is_peer {
            outbox.add(&leading(shard, led.term));
        }
        if self.feature_level() >= heronry_broker::levels::SUCCESSION {
            outbox.add(&succession(shard, led.term));
        }
    }

    /// Frames from or to that process are lost. The shards here begin another round. If the process `is_void`, those that
    /// serve keep theirs, and give only its edge one.
    fn start_over(&self, peer: EdgeId, outbox: &Arc<Outbox>, led: &BTreeMap<ShardId, Led>, is_void: bool) {
        metrics::returned(if is_void { "own-round" } else { "started-over" });
        // Until a round begins nothing is sent, and nobody is heard who speaks of one before.
        self.registry.unreachable(peer.node);
        let how = |led: &Led| {
            if is_void && led.leads {
                Muted::ToEdge
            } else {
                Muted::Wholly
            }
        };
        let resigned = lock(&self.resigned).clone().into_iter();
        let resigned = resigned.map(|(shard, term)| (shard, (term, Muted::Wholly)));
        let leading = led.iter().map(|(shard, led)| (*shard, (led.term, how(led))));
        outbox.start_over(resigned.chain(leading).collect());
        for (shard, led) in led {
            if how(led) == Muted::Wholly {
                self.control(*shard, Control::Again(led.term));
                continue;
            }
            self.introduce_to_shards(outbox, *shard, led);
            if outbox.has_edge() {
                self.control(*shard, Control::EdgeReturned(peer, led.term));
            }
        }
    }

    /// The greeting of that process shows that frames are lost. If it was taken for dead, and every shard that it leads has
    /// a successor, none of them matters any more.
    fn close_gap(&self, peer: EdgeId, outbox: &Arc<Outbox>, greeting_of_dead: Option<&Greeting>) {
        let is_succeeded = |shard: u32, term: u64| {
            let leader = u16::try_from(shard).ok().and_then(|it| self.leaders.of(ShardId(it)));
            leader.is_some_and(|leader| lock(&leader.said).term.term > term)
        };
        let is_void = greeting_of_dead.is_some_and(|it| it.led.iter().all(|led| is_succeeded(led.shard, led.term)));
        if is_void {
            // A shard there that has only lacked its lease announces itself again.
            for leader in self.leaders.values() {
                let said = lock(&leader.said);
                if said.node == peer.node {
                    leader.place.store(UNKNOWN, Ordering::Release);
                }
            }
        }
        self.start_over(peer, outbox, &lock(&self.led), is_void);
        outbox.open();
        self.registry.ledger().link_is_new(peer.node);
    }

    /// The link with that process has broken.
    pub fn down(&self, peer: EdgeId) {
        let Some(outbox) = self.outboxes.of(peer) else { return };
        if self.outboxes.resumes() {
            outbox.interrupt();
            self.registry.set_interrupted(peer.node, true);
        } else {
            outbox.give_up(false);
            self.registry.unreachable(peer.node);
        }
    }

    /// That process has been declared dead.
    pub fn lost(&self, peer: EdgeId) {
        if let Some(outbox) = self.outboxes.of(peer) {
            outbox.give_up(true);
            self.registry.unreachable(peer.node);
        }
        {
            let mut lives = lock(&self.lives);
            let life = lives.entry(peer.node).or_insert(Life {
                start: peer.start,
                dead: false,
            });
            if life.start != peer.start || std::mem::replace(&mut life.dead, true) {
                return;
            }
        }
        self.edge_died(peer);
    }

    fn edge_died(&self, edge: EdgeId) {
        self.control_all(|| Control::EdgeDied(edge));
    }

    // --- what comes over links ---

    /// A frame has come from that process. One that makes no sense breaks the link.
    pub fn message(&self, from: EdgeId, frame: Bytes) {
        let bytes = frame.len();
        let (to, items, position) = match wire::read_all(frame) {
            Ok(read) => read,
            Err(error) => {
                metrics::refused("malformed");
                tracing::warn!(node = %from.node, %error, "what came over a link makes no sense: it is broken");
                if let Some(links) = self.outboxes.links() {
                    links.break_link(from.node);
                }
                return;
            }
        };
        let Some(outbox) = self.outboxes.of(from).filter(|_| to == self.own().start) else {
            return metrics::refused("not-for-us");
        };
        match outbox.arrives(position.as_ref(), bytes) {
            Arrival::InTurn => {}
            Arrival::Late => return metrics::refused("not-for-us"),
            Arrival::Resumed => self.registry.set_interrupted(from.node, false),
            Arrival::Gap { is_dead } => {
                let greeting = position.as_ref().and_then(|it| it.greeting.as_ref());
                self.close_gap(from, &outbox, greeting.filter(|_| is_dead));
            }
        }
        metrics::received(items.len());
        let mut woken = Vec::new();
        for item in items {
            self.item(from, item, &mut woken);
        }
        self.registry.wake(&mut woken);
        tell_now();
        flush_now();
    }

    fn item(&self, from: EdgeId, item: Item, woken: &mut Vec<Arc<ConnectionMailbox>>) {
        match item {
            Item::ToShard { to, term, message } => {
                let inbox = self.inboxes.of(to);
                if !inbox.is_some_and(|inbox| inbox.take_far(from, term, message)) {
                    metrics::misdirected();
                }
            }
            Item::ToEdge {
                from: shard,
                term,
                message: ToEdge::Lead { shards, lazy },
            } => self.registry.lead(shard, from.node, term, shards, lazy),
            Item::ToEdge {
                from: shard,
                term,
                message: ToEdge::Leading,
            } => self.registry.leading(shard, term),
            Item::ToEdge {
                from: shard,
                term,
                message,
            } => self.registry.take_from(shard, term, message, woken),
            Item::ToPeer {
                from: shard,
                term,
                to,
                known,
                message,
            } => {
                let traffic = Traffic::Peer {
                    from: shard,
                    term,
                    known,
                    message,
                };
                if !self.inboxes.of(to).is_some_and(|inbox| inbox.traffic_of_link(traffic)) {
                    metrics::misdirected();
                }
            }
            Item::Taken {
                shard,
                term,
                messages,
                bytes,
            } => self.registry.taken(shard, term, messages, bytes),
            // A leader that took these behind its traffic would give up a holder that is not slow at all.
            Item::ToReplica {
                shard,
                term,
                message: message @ ToReplica::Copies { .. },
            } => {
                self.control(shard, Control::Copies { from, term, message });
            }
            Item::ToReplica { shard, term, message } => {
                let replica = Traffic::Replica { from, term, message };
                // To all nodes: most have none.
                if let Some(inbox) = self.inboxes.of(shard) {
                    inbox.traffic_of_link(replica);
                }
            }
            Item::Leads { shard, term } => {
                self.peer_leads(shard, term, from.node);
                self.to_all_here(shard, term);
            }
            Item::Resigned { shard, term } => self.registry.resigned(shard, term),
            Item::Mark(number) => self
                .outboxes
                .links()
                .into_iter()
                .for_each(|links| links.pass_mark(number)),
            Item::Probe { shard, number } => {
                if let Some(inbox) = self.inboxes.of(shard) {
                    inbox.traffic_of_link(Traffic::Probe { edge: from, number });
                }
            }
            Item::Probed { shard, number } => self.registry.credit.answered(from.node, shard, number),
            Item::Figures(report) => self.registry.ledger().report_arrives(from, report),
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
