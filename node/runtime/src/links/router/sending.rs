//! What the shards of this node say to edges, shards and replicas, and what they know of them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use heronry_broker::federation::Pair;
use heronry_broker::link::{EdgeId, Lazy, NodeId, ShardId, Term, ToEdge, ToPeer, ToReplica};

use super::{ELSEWHERE, HERE, Led, Router, UNKNOWN, announcement, leading, lock};
use crate::edge::ConnectionMailbox;
use crate::links::{flush_now, metrics};
use crate::shard::{Inbox, Traffic};
use crate::wire::Item;

impl Router {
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
}
