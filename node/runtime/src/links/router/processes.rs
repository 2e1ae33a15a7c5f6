//! What becomes of links, and of the processes at their other ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use heronry_broker::link::{EdgeId, ShardId};
use heronry_proto::link::position::Greeting;

use super::{Led, Life, Router, UNKNOWN, announcement, leading, lock, succession};
use crate::links::outboxes::{Muted, Outbox};
use crate::links::{flush_now, metrics};
use crate::shard::Control;

impl Router {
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
    pub(super) fn close_gap(&self, peer: EdgeId, outbox: &Arc<Outbox>, greeting_of_dead: Option<&Greeting>) {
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
}
