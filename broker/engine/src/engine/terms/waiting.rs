//! Work that waits for an account to [wake](super::waking), and the router's entrances at which it is held.
//!
//! Each account has one queue, so nothing for it overtakes anything else. A durable effect that waits also holds up the later
//! effects, stanzas and presence of its shard, in a *lane*. Nothing is acknowledged while it waits, so the windows of the
//! senders bound the queues, and a next leader gets it all again. The deadlines of edges and replicas bound the wait.

use std::sync::Arc;

use crate::engine::hooks::Nodes;
use crate::engine::{Administer, Effect, Engine, Hooks, Io, PendingBroadcast, RefusalReason, Router};
use crate::link::pubsub::PubsubEffect;
use crate::link::{
    Attachment, Durable, EdgeId, Forward, LastItemsRequest, PresenceBroadcast, SessionId, ShardId, ToPeer, ToShard,
};
use heronry_xmpp::jid::{BareJid, Jid};

/// An input of the shard that needs the sessions of an account.
#[derive(Debug)]
pub(crate) enum Work {
    /// A message of a connection.
    Edge(EdgeId, Box<ToShard>),
    /// An attachment that no row agrees with.
    Stale(EdgeId, Box<Attachment>),
    /// A stanza from that shard.
    Forward(ShardId, Box<Forward>),
    /// A durable effect from that shard, with its number and the last one that the shard knows to be done.
    Durable(ShardId, u64, u64, Durable),
    /// A presence broadcast, or its part for one account. The last part acknowledges it.
    Presence(Box<PresenceBroadcast>, Arc<Broadcaster>),
    /// A request for last items from that shard. It follows the directed presence that entitles its sender to them.
    LastItems(ShardId, Box<LastItemsRequest>),
    /// An operator's request with its ticket.
    Administer(u64, Box<Administer>),
    /// The unavailable presence of an ended session, which may not have reached all recipients.
    Unavailable(BareJid, SessionId),
    /// The task of a service.
    Effect(Effect),
}

/// The shard that has sent a presence broadcast, and what waits for the broadcast if that is this shard.
#[derive(Debug)]
pub(crate) struct Broadcaster(ShardId, Option<PendingBroadcast>);

impl Work {
    /// A whole presence broadcast.
    pub(crate) fn presence(from: ShardId, broadcast: PresenceBroadcast, pending: Option<PendingBroadcast>) -> Self {
        Self::Presence(Box::new(broadcast), Arc::new(Broadcaster(from, pending)))
    }
}

/// The account whose sessions a durable effect looks at on its arrival. Services that deliver later wake for themselves.
fn account_of(effect: &Durable) -> Option<&str> {
    match effect {
        Durable::Stanza(stanza) => stanza.to.as_ref().map(Jid::bare_str),
        Durable::Registration(effect) => Some(&effect.to),
        Durable::Exclusion(exclusion) => exclusion.subscriber.split('/').next().filter(|it| !it.is_empty()),
        // A subscription without digests sends the pending one.
        Durable::Pubsub(effect) => match &**effect {
            PubsubEffect::Follow { jid, .. } => Some(jid.bare_str()),
            _ => None,
        },
        _ => None,
    }
}

impl Engine {
    /// Puts work into the queue of an account, or returns it if the account has none.
    pub(crate) fn queue_work(&mut self, account: &str, work: Work) -> Option<Work> {
        let Some(takeover) = &mut self.takeover else {
            return Some(work);
        };
        let Some(waiting) = takeover.accounts.get_mut(account) else {
            return Some(work);
        };
        waiting.work.push_back(work);
        takeover.works += 1;
        None
    }

    /// Queues work for an account that has begun to wake, and is not awake.
    pub(crate) fn wait_for(&mut self, account: &str, work: Work) {
        let unqueued = self.queue_work(account, work);
        debug_assert!(unqueued.is_none(), "{account} does not wake");
    }

    /// Queues work until all accounts are awake.
    pub(crate) fn queue_after_pass(&mut self, work: Work) {
        if let Some(takeover) = &mut self.takeover {
            takeover.after_pass.push_back(work);
        }
    }

    /// Whether work is a durable effect whose account is not awake.
    fn holds_up_lane(&mut self, work: &Work, io: &Io<'_>) -> bool {
        matches!(work, Work::Durable(.., effect) if account_of(effect).is_some_and(|it| !self.wake_account(it, io)))
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes the message of an edge while accounts may sleep.
    #[cold]
    pub(crate) fn admit_from_edge(&mut self, edge: EdgeId, message: ToShard, io: &mut Io<'_>) {
        let account: Option<Arc<str>> = match &message {
            ToShard::Admit { admission, .. } => Some(admission.account.as_str().into()),
            ToShard::Enable { session, .. }
            | ToShard::Submit { session, .. }
            | ToShard::Progress { session, .. }
            | ToShard::Detach { session, .. } => {
                let takeover = self.engine.takeover.as_ref();
                takeover.and_then(|it| it.by_session.get(session).cloned())
            }
            _ => None,
        };
        let work = Work::Edge(edge, Box::new(message));
        match account {
            Some(account) if !self.engine.wake_account(&account, io) => self.engine.wait_for(&account, work),
            _ => self.evaluate_work(work, io),
        }
    }

    /// Takes work from a shard, which may be this one, while accounts may sleep.
    #[cold]
    pub(crate) fn admit_from_shard(&mut self, from: ShardId, work: Work, io: &mut Io<'_>) {
        let is_held_up = self.engine.holds_up_lane(&work, io);
        match &mut self.engine.takeover {
            Some(takeover) if is_held_up || takeover.lanes.contains_key(&from) => {
                takeover.lanes.entry(from).or_default().push_back(work);
                takeover.works += 1;
            }
            _ => self.evaluate_work(work, io),
        }
    }

    /// Takes the first work of a lane that is no longer held up. Returns whether there was one.
    pub(super) fn continue_lanes(&mut self, io: &mut Io<'_>) -> bool {
        let lanes = self.engine.takeover.iter().flat_map(|it| it.lanes.keys().copied());
        for from in Vec::from_iter(lanes) {
            let lane = self.engine.takeover.as_mut().and_then(|it| it.lanes.get_mut(&from));
            let Some(work) = lane.and_then(|lane| lane.pop_front()) else {
                continue;
            };
            let is_held_up = self.engine.holds_up_lane(&work, io);
            let Some(takeover) = &mut self.engine.takeover else {
                return false;
            };
            if is_held_up {
                takeover.lanes.entry(from).or_default().push_front(work);
                continue;
            }
            takeover.works -= 1;
            takeover.lanes.retain(|_, lane| !lane.is_empty());
            self.evaluate_work(work, io);
            return true;
        }
        false
    }

    /// Evaluates a stanza if its recipient is awake, and queues it otherwise.
    fn admit_forward(&mut self, from: ShardId, forward: Box<Forward>, io: &mut Io<'_>) {
        let Some(to) = forward.stanza.to.clone() else {
            return self.forwarded(from, None, *forward, io);
        };
        // An administrator's order may concern any account.
        if to.local().is_none() && self.engine.config.serves(to.domain()) && !self.engine.are_all_awake() {
            return self.engine.queue_after_pass(Work::Forward(from, forward));
        }
        match self.engine.woken(&to, io) {
            Some(to) => self.forwarded(from, Some(to.cloned()), *forward, io),
            None => self.engine.wait_for(to.bare_str(), Work::Forward(from, forward)),
        }
    }

    /// Divides a broadcast: each account that is not awake gets a part of its own.
    fn admit_presence(&mut self, all: &PresenceBroadcast, broadcaster: Arc<Broadcaster>, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let (mut to, mut probes, mut parts) = (Vec::new(), Vec::new(), Vec::new());
        for jid in &all.to {
            match engine.woken(jid, io) {
                Some(jid) => to.push(jid.cloned()),
                None => parts.push((jid.to_bare(), vec![jid.clone()], Vec::new())),
            }
        }
        for account in &all.probes {
            match engine.woken(account, io) {
                Some(account) => probes.push(account.cloned()),
                None => parts.push((account.clone(), Vec::new(), vec![account.clone()])),
            }
        }
        let works = engine.takeover.as_ref().map_or(0, |it| it.works);
        // No window bounds the presence that this shard sends without waiting for it.
        let is_dropped =
            broadcaster.0 == engine.id && broadcaster.1.is_none() && works >= engine.config.limits.forwards_max;
        for (account, to, probes) in parts {
            if is_dropped {
                io.count_refusal(RefusalReason::ForwardsFull);
                break;
            }
            let part = Box::new(PresenceBroadcast {
                number: all.number,
                presence: Arc::clone(&all.presence),
                to,
                probes,
            });
            engine.wait_for(account.as_str(), Work::Presence(part, Arc::clone(&broadcaster)));
        }
        self.deliver_broadcast(&all.presence, to, probes, io);
        if let Some(Broadcaster(from, pending)) = Arc::into_inner(broadcaster) {
            // An earlier step may have left a part at the gate.
            self.engine.copies.has_held = true;
            self.acknowledge_broadcast((from, all.number), pending, io);
        }
    }

    /// Evaluates work whose turn it is, unless it has to wait for an account.
    pub(super) fn evaluate_work(&mut self, work: Work, io: &mut Io<'_>) {
        match work {
            Work::Edge(edge, message) => self.edge_message(edge, *message, io),
            Work::Stale(edge, attachment) => self.attach_late(edge, *attachment, io),
            Work::Forward(from, forward) => self.admit_forward(from, forward, io),
            Work::Durable(from, number, done, effect) => self.durable_arrives(from, number, done, effect, io),
            Work::Presence(broadcast, broadcaster) => self.admit_presence(&broadcast, broadcaster, io),
            Work::LastItems(from, request) => {
                let accounts = request.accounts.iter().map(BareJid::as_str);
                match self.engine.wake_accounts(accounts, io).map(str::to_owned) {
                    Some(account) => self.engine.wait_for(&account, Work::LastItems(from, request)),
                    None => self.nodes().peer_message(from, ToPeer::LastItemsRequest(request), io),
                }
            }
            Work::Administer(ticket, request) => self.administer(ticket, *request, io),
            Work::Unavailable(account, session) => {
                let pending = PendingBroadcast::Unavailable(account.clone(), session);
                // The row may be of this term.
                if !self.engine.pending_broadcasts.contains_key(&pending) {
                    self.repeat_unavailable(&account, session, io);
                }
            }
            Work::Effect(effect) => self.engine.defer(effect),
        }
        self.perform_ready(io);
    }
}
