//! Peers: the other shards, and the messages that wait for their answers. A stanza for another shard's account is kept
//! until that shard answers; when it gets a new leader, all unanswered messages are sent again, in order. Effects that
//! must happen exactly once are in [outboxes](crate::engine::durable).

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;
use std::time::Duration;

use crate::engine::durable::{Inbox, Outbox};
use crate::engine::hooks::Nodes;
use crate::engine::{Hooks, Io, Output, PendingBroadcast, RefusalReason, Router};
use crate::link::{Forward, LastItemsRequest, PresenceBroadcast, RelationQuery, SessionId, ShardId, Term, ToPeer};
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Other shards, as this one knows them.
#[derive(Debug, Default)]
pub struct Peers {
    pub(crate) known: HashMap<ShardId, Peer, BuildHasherDefault<ShardHasher>>,
    /// For each shard, the number up to which its durable effects are done here, if that is not reported yet.
    pub(crate) unreported: BTreeMap<ShardId, u64>,
    /// When the rows of this shard's durable effects that are done were last removed.
    pub(crate) removed_at: Duration,
    /// How many durable effects have been done without a row, in all rounds.
    pub(crate) done_at_once: u64,
    /// The number of the last message that was kept for an answer.
    last: u64,
    /// Shards with a new leader, and the number from which it has not been sent the unanswered messages.
    repeating: BTreeMap<ShardId, u64>,
}

/// Fibonacci hashing of shard numbers. No client chooses them, and a fixed order keeps simulations repeatable.
#[derive(Default)]
pub(crate) struct ShardHasher(u64);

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
pub(crate) struct Peer {
    /// The highest term seen. Kept when this shard starts over.
    term: Term,
    /// Whether the peer has announced that it leads that term.
    pub(crate) leads: bool,
    /// Unanswered messages, in order.
    forwards: VecDeque<Unanswered>,
    /// Those up to this number may have reached a former leader.
    last_repeat: u64,
    /// This shard's durable effects for the peer.
    pub(in crate::engine) outbox: Outbox,
    /// The peer's durable effects for this shard.
    pub(in crate::engine) inbox: Inbox,
}

impl Peer {
    /// Removes what has waited since before `oldest`, and the later message stanzas of the same conversations. A sender
    /// that loses the error with its session repeats them all, so none may arrive without the first (RFC 6120 §10.1).
    fn take_expired(&mut self, oldest: Duration) -> Vec<Unanswered> {
        let overdue = self.forwards.iter().take_while(|it| it.since < oldest).count();
        let mut expired: Vec<Unanswered> = self.forwards.drain(..overdue).collect();
        let interrupted: BTreeSet<_> = expired.iter().filter_map(Unanswered::conversation).collect();
        if !interrupted.is_empty() {
            let follows = |later: &Unanswered| later.conversation().is_some_and(|it| interrupted.contains(&it));
            let (following, others): (VecDeque<_>, _) = self.forwards.drain(..).partition(follows);
            self.forwards = others;
            expired.extend(following);
        }
        expired
    }
}

#[derive(Debug)]
struct Unanswered {
    number: u64,
    message: Ephemeral,
    since: Duration,
}

impl Unanswered {
    /// Whether it is the stanza in that frame.
    fn is_of(&self, session: SessionId, frame: u64) -> bool {
        matches!(&self.message, Ephemeral::Forward(forward) if forward.session == session && forward.frame == frame)
    }

    fn is_message(&self) -> bool {
        matches!(&self.message, Ephemeral::Forward(forward) if forward.stanza.kind.is_message())
    }

    /// The session, the sender and the recipient's bare JID, if it is a message stanza.
    fn conversation(&self) -> Option<(SessionId, &str, &str)> {
        let Ephemeral::Forward(Forward { session, stanza, .. }) = &self.message else {
            return None;
        };
        let (from, to) = (stanza.from.as_ref()?.as_str(), stanza.to.as_ref()?.bare_str());
        stanza.kind.is_message().then_some((*session, from, to))
    }
}

/// A message that is kept in memory until the other shard has answered.
#[derive(Clone, Debug)]
enum Ephemeral {
    Forward(Forward),
    PresenceBroadcast(PresenceBroadcast, Option<PendingBroadcast>),
    RelationQuery(RelationQuery),
    LastItemsRequest(LastItemsRequest),
}

impl Ephemeral {
    /// The message as it is sent; `again` marks a stanza as a possible repeat, for a new leader.
    fn to_peer(&self, again: bool) -> ToPeer {
        match self {
            Self::Forward(forward) => ToPeer::Forward(Forward {
                repeat: forward.repeat || again,
                ..forward.clone()
            }),
            Self::PresenceBroadcast(broadcast, _) => ToPeer::PresenceBroadcast(broadcast.clone()),
            Self::RelationQuery(query) => ToPeer::RelationQuery(Box::new(query.clone())),
            Self::LastItemsRequest(request) => ToPeer::LastItemsRequest(Box::new(request.clone())),
        }
    }
}

impl Peers {
    /// The state of a shard, which is known from now on.
    pub(crate) fn entry(&mut self, peer: ShardId) -> &mut Peer {
        self.known.entry(peer).or_default()
    }

    /// Whether a message of that term is accepted. Notes the term if it is newer.
    pub(crate) fn admits(&mut self, peer: ShardId, term: Term) -> bool {
        let known = self.entry(peer);
        if term > known.term {
            known.term = term;
            known.leads = false;
        }
        term == known.term
    }

    /// The term in which that shard is known.
    pub fn term(&self, peer: ShardId) -> Term {
        self.known.get(&peer).map(|peer| peer.term).unwrap_or_default()
    }

    /// Notes that a shard has caught up in its newest term. This is noted in any role, because it is announced only
    /// once.
    pub(crate) fn leads(&mut self, peer: ShardId) {
        self.entry(peer).leads = true;
    }

    /// Whether that shard has announced that it leads its newest term.
    pub fn is_led(&self, peer: ShardId) -> bool {
        self.known.get(&peer).is_some_and(|peer| peer.leads)
    }

    /// Removes the presence broadcast or request for last items that a shard has acknowledged. Returns what waits for
    /// the broadcast.
    pub(crate) fn acknowledged(&mut self, peer: ShardId, number: u64) -> Option<PendingBroadcast> {
        let peer = self.known.get_mut(&peer)?;
        let is_match = |unanswered: &Unanswered| match &unanswered.message {
            Ephemeral::PresenceBroadcast(broadcast, _) => broadcast.number == number,
            Ephemeral::LastItemsRequest(request) => request.number == number,
            Ephemeral::Forward(_) | Ephemeral::RelationQuery(_) => false,
        };
        let position = peer.forwards.iter().position(is_match)?;
        match peer.forwards.remove(position)?.message {
            Ephemeral::PresenceBroadcast(_, pending) => pending,
            Ephemeral::Forward(_) | Ephemeral::RelationQuery(_) | Ephemeral::LastItemsRequest(_) => None,
        }
    }

    /// Removes a relation query that has its reply.
    pub(crate) fn answered(&mut self, number: u64) {
        let is_match = |unanswered: &Unanswered| matches!(&unanswered.message, Ephemeral::RelationQuery(query) if query.number == number);
        for peer in self.known.values_mut() {
            if let Some(position) = peer.forwards.iter().position(is_match) {
                peer.forwards.remove(position);
            }
        }
    }

    /// The number of unanswered messages.
    pub fn forwards(&self) -> usize {
        self.known.values().map(|peer| peer.forwards.len()).sum()
    }

    /// How that shard keeps up with this one's durable effects.
    pub fn pressure(&self, peer: ShardId, elapsed: Duration) -> Pressure {
        let peer = self.known.get(&peer);
        peer.map(|peer| peer.outbox.pressure(elapsed)).unwrap_or_default()
    }

    /// Forgets the numbers of durable effects, which begin anew under another map.
    pub(crate) fn forget_numbers(&mut self) {
        self.known.values_mut().for_each(|peer| peer.inbox = Inbox::default());
    }

    /// Starts over: forgets all but the peers' terms, and the progress of their durable effects that no row records.
    pub(crate) fn forget(&mut self) {
        self.unreported.clear();
        self.repeating.clear();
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
    /// Sends a message to another shard, addressed to its known term. The recipient drops it in any later term.
    pub(crate) fn to_peer(&self, to: ShardId, message: ToPeer, io: &mut Io<'_>) {
        if self.engine.is_dormant() {
            return;
        }
        io.out.push(Output::Peer {
            to,
            term: self.engine.term,
            known: self.engine.peers.term(to),
            message,
        });
    }

    /// Forwards a stanza to another shard. A repeat of a frame that is still unanswered is not forwarded: one answer
    /// settles both.
    pub(crate) fn forward(&mut self, to: ShardId, forward: Forward, io: &mut Io<'_>) {
        let is_same = |unanswered: &Unanswered| unanswered.is_of(forward.session, forward.frame);
        if !(forward.repeat && self.engine.peers.entry(to).forwards.iter().any(is_same)) {
            self.send_until_answered(to, Ephemeral::Forward(forward), io);
        }
    }

    /// Forwards presence for accounts of another shard. At `forwards_max` it is dropped, which presence tolerates.
    pub(crate) fn forward_broadcast(
        &mut self,
        to: ShardId,
        broadcast: PresenceBroadcast,
        pending: Option<PendingBroadcast>,
        io: &mut Io<'_>,
    ) {
        if self.engine.peers.forwards() >= self.engine.config.limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            if let Some(pending) = pending {
                self.engine.broadcast_done(pending, io);
            }
            return;
        }
        self.send_until_answered(to, Ephemeral::PresenceBroadcast(broadcast, pending), io);
    }

    /// Requests the last items of accounts of another shard. At `forwards_max` the request is dropped, and the resource
    /// gets items only with the next publish.
    pub(crate) fn forward_last_items_request(&mut self, to: ShardId, request: LastItemsRequest, io: &mut Io<'_>) {
        if self.engine.peers.forwards() >= self.engine.config.limits.forwards_max {
            return io.count_refusal(RefusalReason::ForwardsFull);
        }
        self.send_until_answered(to, Ephemeral::LastItemsRequest(request), io);
    }

    /// Sends a relation query to an account of another shard.
    pub(crate) fn forward_query(&mut self, to: ShardId, query: RelationQuery, io: &mut Io<'_>) {
        self.send_until_answered(to, Ephemeral::RelationQuery(query), io);
    }

    /// Keeps a message until it is answered, and sends it now if the shard has a leader that has been sent all earlier ones.
    fn send_until_answered(&mut self, to: ShardId, message: Ephemeral, io: &mut Io<'_>) {
        let peers = &mut self.engine.peers;
        peers.last += 1;
        let (number, since, is_in_turn) = (peers.last, io.elapsed, !peers.repeating.contains_key(&to));
        let peer = peers.entry(to);
        let sent = (peer.leads && is_in_turn).then(|| message.to_peer(false));
        peer.forwards.push_back(Unanswered { number, message, since });
        if let Some(sent) = sent {
            self.to_peer(to, sent, io);
        }
    }

    /// Begins to send all unanswered messages again, to a shard's new leader that has caught up.
    pub(crate) fn send_again(&mut self, to: ShardId, io: &mut Io<'_>) {
        // The outbox goes first, so that an account's removal arrives before any stanza of a new account with its
        // address.
        self.send_outbox(to, io);
        self.engine.peers.repeating.insert(to, 0);
        self.engine.peers.entry(to).last_repeat = self.engine.peers.last;
        self.repeat_slice(io);
        self.broadcast_late_unavailable(io);
    }

    /// Continues [`Self::send_again`].
    pub(crate) fn repeat_slice(&mut self, io: &mut Io<'_>) {
        let Peers { known, repeating, .. } = &mut self.engine.peers;
        let Some((to, from)) = repeating.pop_first() else {
            return;
        };
        if let Some(Peer {
            forwards, last_repeat, ..
        }) = known.get(&to).filter(|peer| peer.leads)
        {
            let mut rest = forwards.range(forwards.partition_point(|it| it.number < from)..);
            let slice = rest.by_ref().take(self.engine.config.recovery_slice);
            let again = Vec::from_iter(slice.map(|it| it.message.to_peer(it.number <= *last_repeat)));
            repeating.extend(rest.next().map(|it| (to, it.number)));
            again.into_iter().for_each(|message| self.to_peer(to, message, io));
        }
        if !self.engine.peers.repeating.is_empty() {
            self.engine.recover_later(io);
        }
    }

    /// Another shard has taken responsibility for a stanza.
    pub(crate) fn peer_answers(
        &mut self,
        from: ShardId,
        session: SessionId,
        frame: u64,
        replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) {
        let forwards = &mut self.engine.peers.entry(from).forwards;
        if let Some(position) = forwards.iter().position(|unanswered| unanswered.is_of(session, frame)) {
            // A request may wait at its recipient on purpose.
            if let Some(answered) = forwards.remove(position).filter(Unanswered::is_message) {
                self.engine.note_answer(answered.since, io.elapsed);
            }
            self.answered(session, frame, replies, io);
        }
    }

    /// Gives up messages that a shard, for example one without a leader, has not answered within `forward_timeout`.
    pub(crate) fn expire_forwards(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.forward_timeout());
        let crate::engine::Engine { peers, progress, .. } = &mut *self.engine;
        let silent = peers.known.iter_mut().filter(|(shard, _)| !progress.is_heard(**shard));
        let expired: Vec<Unanswered> = silent.flat_map(|(_, peer)| peer.take_expired(oldest)).collect();
        for Unanswered { message, .. } in expired {
            io.count_refusal(RefusalReason::ForwardTimeout);
            match message {
                Ephemeral::Forward(forward) => {
                    let error = forward.stanza.error(&StanzaError::recipient_unavailable());
                    let replies = error.map(Arc::new).into_iter().collect();
                    self.answered(forward.session, forward.frame, replies, io);
                }
                Ephemeral::PresenceBroadcast(_, Some(pending)) => self.engine.broadcast_expired(pending, io),
                Ephemeral::PresenceBroadcast(_, None) | Ephemeral::LastItemsRequest(_) => {}
                // The requester's shard gives up the request at the same time.
                Ephemeral::RelationQuery(query) => self.nodes().query_expired(query.number, io),
            }
        }
    }
}

/// How another shard, or this one, keeps up with the durable effects for it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pressure {
    /// Durable effects for it that are not done.
    pub owed: u64,
    /// How long a notification waits there now, at least.
    pub delay: Duration,
}
