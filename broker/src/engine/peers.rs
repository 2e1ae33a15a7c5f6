//! Other shards, and what waits for their answers: a stanza for another shard's account is kept until that shard answers; when it gets a new
//! leader, everything unanswered is sent again, in order. What must be done exactly once is in [outboxes](super::durable).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;
use std::time::Duration;

use super::durable::{Inbox, Outbox};
use super::hooks::Nodes;
use super::{Hooks, Io, Output, PendingBroadcast, RefusalReason, Router};
use crate::link::{Forward, LastItemsRequest, PresenceBroadcast, RelationQuery, SessionId, ShardId, Term, ToPeer};
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Other shards, as this one knows them.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(super) known: HashMap<ShardId, Peer, BuildHasherDefault<ShardHasher>>,
    /// Whose effects are done up to which number, and have not been told.
    pub(super) unsaid: BTreeMap<ShardId, u64>,
}

/// Fibonacci hashing of shard numbers. No client chooses them, and a fixed order keeps simulations repeatable.
#[derive(Default)]
pub(super) struct ShardHasher(u64);

impl Hasher for ShardHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    /// The highest term heard of. Kept when this shard starts over.
    term: Term,
    /// Whether that term has said that it leads.
    pub(super) leads: bool,
    /// Unanswered, in order.
    forwards: VecDeque<Pending>,
    /// What this shard owes it.
    pub(super) outbox: Outbox,
    /// What it has had done here.
    pub(super) inbox: Inbox,
}

#[derive(Debug)]
struct Pending {
    what: Ephemeral,
    since: Duration,
}

impl Pending {
    /// Whether it is the stanza in that frame.
    fn is_of(&self, session: SessionId, frame: u64) -> bool {
        matches!(&self.what, Ephemeral::Forward(forward) if forward.session == session && forward.frame == frame)
    }
}

/// What is kept until the other shard has answered.
#[derive(Clone, Debug)]
enum Ephemeral {
    Forward(Forward),
    PresenceBroadcast(PresenceBroadcast, Option<PendingBroadcast>),
    RelationQuery(RelationQuery),
    LastItemsRequest(LastItemsRequest),
}

impl Ephemeral {
    /// As it is sent again to a new leader.
    fn again(&self) -> ToPeer {
        match self {
            Self::Forward(forward) => ToPeer::Forward(Forward {
                repeat: true,
                ..forward.clone()
            }),
            Self::PresenceBroadcast(tell, _) => ToPeer::PresenceBroadcast(tell.clone()),
            Self::RelationQuery(ask) => ToPeer::RelationQuery(Box::new(ask.clone())),
            Self::LastItemsRequest(want) => ToPeer::LastItemsRequest(Box::new(want.clone())),
        }
    }
}

impl Peers {
    /// Whether a message from that term may be heard; notes a newer one.
    pub(super) fn admits(&mut self, peer: ShardId, term: Term) -> bool {
        let known = self.known.entry(peer).or_default();
        if term > known.term {
            known.term = term;
            known.leads = false;
        }
        term == known.term
    }

    /// The term in which that shard is known.
    fn term(&self, peer: ShardId) -> Term {
        self.known.get(&peer).map(|peer| peer.term).unwrap_or_default()
    }

    /// That shard has caught up in its newest term. Noted at any time: it is said only once.
    pub(super) fn leads(&mut self, peer: ShardId) {
        self.known.entry(peer).or_default().leads = true;
    }

    /// Whether that shard has said that it leads its newest term.
    pub(crate) fn is_led(&self, peer: ShardId) -> bool {
        self.known.get(&peer).is_some_and(|peer| peer.leads)
    }

    /// That shard has told a presence. Returns what waits for it.
    pub(super) fn told(&mut self, peer: ShardId, number: u64) -> Option<PendingBroadcast> {
        let peer = self.known.get_mut(&peer)?;
        let is_it = |pending: &Pending| match &pending.what {
            Ephemeral::PresenceBroadcast(tell, _) => tell.number == number,
            Ephemeral::LastItemsRequest(want) => want.number == number,
            Ephemeral::Forward(_) | Ephemeral::RelationQuery(_) => false,
        };
        let place = peer.forwards.iter().position(is_it)?;
        match peer.forwards.remove(place)?.what {
            Ephemeral::PresenceBroadcast(_, broadcast) => broadcast,
            Ephemeral::Forward(_) | Ephemeral::RelationQuery(_) | Ephemeral::LastItemsRequest(_) => None,
        }
    }

    /// A question has been answered.
    pub(crate) fn answered(&mut self, number: u64) {
        let is_it = |pending: &Pending| matches!(&pending.what, Ephemeral::RelationQuery(ask) if ask.number == number);
        for peer in self.known.values_mut() {
            if let Some(place) = peer.forwards.iter().position(is_it) {
                peer.forwards.remove(place);
            }
        }
    }

    /// Stanzas that wait for an answer.
    pub(crate) fn forwards(&self) -> usize {
        self.known.values().map(|peer| peer.forwards.len()).sum()
    }

    /// How that shard keeps up with what this one owes it.
    pub(crate) fn pressure(&self, peer: ShardId, elapsed: Duration) -> Pressure {
        let peer = self.known.get(&peer);
        peer.map(|peer| peer.outbox.pressure(elapsed)).unwrap_or_default()
    }

    /// This shard starts over: forgets all but the terms of the others, and what they had done here without a row.
    pub(super) fn forget(&mut self) {
        self.unsaid.clear();
        for peer in self.known.values_mut() {
            *peer = Peer {
                term: peer.term,
                leads: peer.leads,
                inbox: peer.inbox.over_again(),
                ..Peer::default()
            };
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Says something to another shard, in the term in which it is known: what leaves when that is over is not heard in the next.
    pub(crate) fn to_peer(&self, to: ShardId, message: ToPeer, io: &mut Io<'_>) {
        io.out.push(Output::Peer {
            to,
            term: self.engine.term,
            known: self.engine.peers.term(to),
            message,
        });
    }

    /// A stanza for an account of another shard. A frame that its device has sent again while it waits for its answer goes on waiting:
    /// one answer settles it.
    pub(super) fn forward(&mut self, to: ShardId, forward: Forward, io: &mut Io<'_>) {
        let peer = self.engine.peers.known.entry(to).or_default();
        if forward.repeat
            && peer
                .forwards
                .iter()
                .any(|pending| pending.is_of(forward.session, forward.frame))
        {
            return;
        }
        let message = peer.leads.then(|| ToPeer::Forward(forward.clone()));
        peer.forwards.push_back(Pending {
            what: Ephemeral::Forward(forward),
            since: io.elapsed,
        });
        if let Some(message) = message {
            self.to_peer(to, message, io);
        }
    }

    /// Presence for accounts of another shard. When too much waits for others it is dropped: presence is what may be.
    pub(super) fn forward_broadcast(
        &mut self,
        to: ShardId,
        tell: PresenceBroadcast,
        broadcast: Option<PendingBroadcast>,
        io: &mut Io<'_>,
    ) {
        if self.engine.peers.forwards() >= self.engine.config.limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            if let Some(broadcast) = broadcast {
                self.engine.broadcast_done(broadcast, io);
            }
            return;
        }
        let peer = self.engine.peers.known.entry(to).or_default();
        let message = peer.leads.then(|| ToPeer::PresenceBroadcast(tell.clone()));
        peer.forwards.push_back(Pending {
            what: Ephemeral::PresenceBroadcast(tell, broadcast),
            since: io.elapsed,
        });
        if let Some(message) = message {
            self.to_peer(to, message, io);
        }
    }

    /// Last items of accounts of another shard. When too much waits for others there are none: the next ones come when something
    /// is published.
    pub(super) fn forward_last_items_request(&mut self, to: ShardId, want: LastItemsRequest, io: &mut Io<'_>) {
        if self.engine.peers.forwards() >= self.engine.config.limits.forwards_max {
            return io.count_refusal(RefusalReason::ForwardsFull);
        }
        let peer = self.engine.peers.known.entry(to).or_default();
        let message = peer.leads.then(|| ToPeer::LastItemsRequest(Box::new(want.clone())));
        peer.forwards.push_back(Pending {
            what: Ephemeral::LastItemsRequest(want),
            since: io.elapsed,
        });
        if let Some(message) = message {
            self.to_peer(to, message, io);
        }
    }

    /// A question for an account of another shard.
    pub(super) fn ask(&mut self, to: ShardId, ask: RelationQuery, io: &mut Io<'_>) {
        let peer = self.engine.peers.known.entry(to).or_default();
        let message = peer.leads.then(|| ToPeer::RelationQuery(Box::new(ask.clone())));
        peer.forwards.push_back(Pending {
            what: Ephemeral::RelationQuery(ask),
            since: io.elapsed,
        });
        if let Some(message) = message {
            self.to_peer(to, message, io);
        }
    }

    /// Another shard has a leader that has caught up: everything it has not answered is sent again.
    pub(super) fn send_again(&mut self, to: ShardId, io: &mut Io<'_>) {
        // First: that an account is gone is known before whoever has its address now says anything.
        self.send_outbox(to, io);
        let peer = self.engine.peers.known.entry(to).or_default();
        let again: Vec<ToPeer> = peer.forwards.iter().map(|pending| pending.what.again()).collect();
        for message in again {
            self.to_peer(to, message, io);
        }
        self.broadcast_late_unavailable(io);
    }

    /// Another shard has taken responsibility for a stanza.
    pub(super) fn peer_answers(
        &mut self,
        from: ShardId,
        session: SessionId,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) {
        let peer = self.engine.peers.known.entry(from).or_default();
        let Some(place) = peer.forwards.iter().position(|pending| pending.is_of(session, frame)) else {
            return;
        };
        peer.forwards.remove(place);
        self.answered(session, frame, replies, io);
    }

    /// Answers what has waited too long for a shard that has no leader.
    pub(super) fn expire_forwards(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.config.limits.forward_timeout);
        let mut expired = Vec::new();
        for peer in self.engine.peers.known.values_mut() {
            while let Some(pending) = peer.forwards.pop_front_if(|pending| pending.since < oldest) {
                expired.push(pending.what);
            }
        }
        for what in expired {
            io.count_refusal(RefusalReason::ForwardTimeout);
            let forward = match what {
                Ephemeral::Forward(forward) => forward,
                Ephemeral::PresenceBroadcast(_, broadcast) => {
                    if let Some(broadcast) = broadcast {
                        self.engine.broadcast_expired(broadcast, io);
                    }
                    continue;
                }
                Ephemeral::LastItemsRequest(_) => continue,
                // Its sender's shard gives the request up at the same time.
                Ephemeral::RelationQuery(ask) => {
                    self.nodes().query_expired(ask.number);
                    continue;
                }
            };
            let error = forward.stanza.error(&StanzaError::recipient_unavailable());
            self.answered(
                forward.session,
                forward.frame,
                error.map(Arc::new).into_iter().collect(),
                io,
            );
        }
    }
}

/// How another shard, or this one, keeps up with what it is owed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pressure {
    /// Durable effects for it that are not done.
    pub(crate) owed: u64,
    /// How long a notification waits there now, at least.
    pub(crate) delay: Duration,
}
