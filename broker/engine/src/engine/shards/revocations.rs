//! Held answers: the answer to a roster change waits until pubsub nodes have applied the change.
//!
//! Access that a node grants by its owner's roster lasts until a durable effect revokes it. The node's shard may be
//! behind, and a client may publish there as soon as it learns that a contact has lost access. So the answer is held
//! until the node has the revocation. Likewise, a new password or a removal is answered when all shards have ended the
//! MQTT clients of the account, and a change of a thing's [owner](crate::engine::shared::owners) when all shards have it.
//!
//! A client repeats a request that has timed out. The repeat changes nothing, so it waits for the *open* revocations of its
//! entity: those that some shard has not confirmed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::commits::transaction::{Effect, Entity};
use crate::engine::session::Receipt;
use crate::engine::{Engine, Hooks, Io, RefusalReason, Router, Transaction};
use crate::link::{Durable, ShardId};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Effects that another shard may have left to do when a removal is answered without it.
const REMOVALS_AHEAD: u64 = 256;

/// The held answers, and the recent relation queries.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    waiting: VecDeque<Waiting>,
    queries: VecDeque<Query>,
    /// Until this time, any shard may have made a query that is not in `queries`, for example to a former leader.
    inherited_until: Duration,
    /// The last effects about rights of each entity, for each shard. Full: further ones are kept under [`ANY_ENTITY`].
    open: BTreeMap<Box<str>, BTreeMap<ShardId, u64>>,
    /// The effects of former leaders up to these numbers have not been searched for revocations.
    unsearched: BTreeMap<ShardId, u64>,
}

/// The name for revocations whose entity is not known.
const ANY_ENTITY: &str = "";

#[derive(Debug)]
struct Waiting {
    /// For each shard, the number of the last durable effect that it has to carry out.
    after: BTreeMap<ShardId, u64>,
    /// Shards to wait for a second time. They may meanwhile report access granted on an earlier reply, and the effects
    /// of that report have to be done too.
    again: Option<Vec<ShardId>>,
    since: Duration,
    answer: Effect,
    /// Replaces `answer` when a shard does not confirm in time.
    late: Effect,
}

/// A shard's query about a contact in an account's roster.
#[derive(Debug)]
struct Query {
    account: BareJid,
    about: BareJid,
    by: ShardId,
    at: Duration,
}

impl Revocations {
    /// Begins a term: all shards count as having queried until `until`.
    pub(crate) fn begin(&mut self, until: Duration) {
        self.inherited_until = until;
    }

    /// Former leaders have left effects for a shard, up to this number.
    pub(crate) fn inherit(&mut self, to: ShardId, last: u64) {
        self.unsearched.insert(to, last);
    }

    fn note(&mut self, entity: &str, to: ShardId, number: u64) {
        let last = self.open.entry(entity.into()).or_default().entry(to).or_default();
        *last = number.max(*last);
    }

    /// Shards wait for longer than usual, and so may use the replies of a former leader for another `time`.
    pub(crate) fn prolong(&mut self, now: Duration, time: Duration) {
        if now < self.inherited_until {
            self.inherited_until = now + time;
        }
    }
}

impl Engine {
    /// Notes that a pubsub node of shard `by` has learned of a contact in the account's roster, and may grant it
    /// access.
    pub fn note_query(&mut self, account: &BareJid, about: &BareJid, by: ShardId, io: &Io<'_>) {
        let forgotten = io.elapsed.saturating_sub(self.config.limits.forward_timeout_max());
        let may_forget = !self.has_long_waits();
        let queries = &mut self.revocations.queries;
        while queries
            .pop_front_if(|query| may_forget && query.at < forgotten)
            .is_some()
        {}
        if queries.len() >= self.config.limits.forwards_max {
            // Too many queries to remember: all shards count as having queried.
            queries.clear();
            self.revocations.inherited_until = io.elapsed + self.config.limits.forward_timeout_max();
        }
        queries.push_back(Query {
            account: account.clone(),
            about: about.clone(),
            by,
            at: io.elapsed,
        });
    }

    /// The shards whose nodes may be granting access to a contact on the former state of the account's roster.
    pub fn shards_that_queried(
        &self,
        account: &BareJid,
        about: &BareJid,
        has_nodes: bool,
        io: &Io<'_>,
    ) -> Vec<ShardId> {
        if io.elapsed < self.revocations.inherited_until {
            return (0..self.config.map.shards()).map(ShardId).collect();
        }
        let is_match = |query: &&Query| query.account == *account && query.about == *about;
        let queries = self.revocations.queries.iter().filter(is_match);
        let mut shards: Vec<ShardId> = queries.map(|query| query.by).collect();
        // The account's own nodes read the roster without a query.
        shards.extend(has_nodes.then_some(self.id));
        shards.sort_unstable();
        shards.dedup();
        shards
    }

    /// Holds an answer until the transaction's durable effects about rights are done, and those about a removed account
    /// if it may have had rights by things. The answer to any removal waits for a shard that leads and is far behind, which
    /// paces a caller that removes many accounts.
    pub fn answer_after_revocation(&self, transaction: &mut Transaction, answer: Effect, late: Effect) {
        let is_behind = |to: ShardId, number: u64| {
            !self.has_done(to, number.saturating_sub(REMOVALS_AHEAD)) && (to == self.id || self.peers.is_led(to))
        };
        let is_awaited = |effect: &Durable, to, number| {
            effect.changes_rights()
                || (matches!(effect, Durable::Gone(_)) && (self.shares_owners() || is_behind(to, number)))
        };
        let revocations = transaction.effects.iter().filter_map(|effect| match effect {
            Effect::Durable { to, number, effect } if is_awaited(effect, *to, *number) => Some((*to, *number)),
            _ => None,
        });
        let after: BTreeMap<ShardId, u64> = revocations.collect();
        transaction.cause(Effect::AfterEffects(after, Box::new((answer, late))));
    }

    /// Notes a transaction's durable effect about rights.
    #[cold]
    pub(crate) fn note_revocation(&mut self, transaction: &Transaction, to: ShardId, number: u64) {
        let has_room = self.revocations.open.len() < self.config.limits.forwards_max;
        let entity = transaction.entity.as_ref().filter(|_| has_room);
        self.revocations
            .note(entity.map_or(ANY_ENTITY, Entity::name), to, number);
    }

    /// Whether a shard may lack a revocation of the transaction's entity, also one from an earlier transaction.
    pub fn has_open_revocations(&mut self, transaction: &Transaction, io: &Io<'_>) -> bool {
        for (to, last) in std::mem::take(&mut self.revocations.unsearched) {
            match self.search_revocation(to, last, io) {
                ControlFlow::Break(Some(number)) => self.revocations.note(ANY_ENTITY, to, number),
                ControlFlow::Break(None) => {}
                ControlFlow::Continue(rest) => self.revocations.inherit(to, rest),
            }
        }
        !self.open_revocations(transaction).is_empty()
    }

    fn open_revocations(&self, transaction: &Transaction) -> BTreeMap<ShardId, u64> {
        let Revocations { open, unsearched, .. } = &self.revocations;
        let names = transaction.entity.iter().map(Entity::name).chain([ANY_ENTITY]);
        let mut after = BTreeMap::new();
        for (to, number) in names.filter_map(|name| open.get(name)).flatten().chain(unsearched) {
            if !self.has_done(*to, *number) {
                let last: &mut u64 = after.entry(*to).or_default();
                *last = (*last).max(*number);
            }
        }
        after
    }

    /// Holds an answer until the entity [has no open revocation](Self::has_open_revocations) of those so far.
    pub fn answer_after_open_revocations(&self, transaction: &mut Transaction, answer: Effect, late: Effect) {
        let after = self.open_revocations(transaction);
        transaction.cause(Effect::AfterEffects(after, Box::new((answer, late))));
    }

    /// Holds an answer until all durable effects so far, for any shard, are done.
    pub fn answer_after_all_effects(&self, transaction: &mut Transaction, answer: Effect, late: Effect, io: &Io<'_>) {
        let shards = (0..self.config.map.shards()).map(ShardId);
        let after = shards.map(|shard| (shard, self.last_durable(shard, io))).collect();
        transaction.cause(Effect::AfterEffects(after, Box::new((answer, late))));
    }
}

/// The answer to a request that has ended the clients of a fleet, when some shard has not confirmed that in time.
pub(crate) fn fleet_timed_out(receipt: Receipt, request: &Stanza) -> Effect {
    let text = "it is done, but not all shards have ended the account's MQTT clients yet";
    let error = request.error(&StanzaError::recipient_unavailable().with_text(text));
    Effect::Answer(receipt, error.map(Arc::new).into_iter().collect())
}

impl<H: Hooks> Router<'_, H> {
    /// Holds an answer whose transaction is committed.
    pub(crate) fn hold_answer(
        &mut self,
        after: BTreeMap<ShardId, u64>,
        (answer, late): (Effect, Effect),
        io: &mut Io<'_>,
    ) {
        let again = Some(after.keys().copied().collect());
        self.release_or_keep(
            Waiting {
                after,
                again,
                since: io.elapsed,
                answer,
                late,
            },
            io,
        );
        self.perform_ready(io);
    }

    /// Releases the answers whose durable effects are done.
    pub(crate) fn release_answers(&mut self, io: &mut Io<'_>) {
        if self.engine.revocations.waiting.is_empty() {
            return;
        }
        for waiting in std::mem::take(&mut self.engine.revocations.waiting) {
            self.release_or_keep(waiting, io);
        }
        self.perform_ready(io);
    }

    fn release_or_keep(&mut self, mut waiting: Waiting, io: &Io<'_>) {
        let engine = &*self.engine;
        let is_awaited = |shard: &ShardId, number: &mut u64| !engine.has_done(*shard, *number);
        waiting.after.retain(is_awaited);
        if waiting.after.is_empty()
            && let Some(shards) = waiting.again.take()
        {
            let latest = shards.into_iter().map(|shard| (shard, engine.last_durable(shard, io)));
            waiting.after.extend(latest);
            waiting.after.retain(is_awaited);
        }
        if waiting.after.is_empty() {
            self.engine.ready.push_back(waiting.answer);
        } else {
            self.engine.revocations.waiting.push_back(waiting);
        }
    }

    /// Replaces answers that have waited for `forward_timeout`: a shard may be without a leader for long.
    pub(crate) fn expire_held_answers(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.forward_timeout());
        let engine = &mut *self.engine;
        let mut open = std::mem::take(&mut engine.revocations.open);
        open.retain(|_, last| last.iter().any(|(to, number)| !engine.has_done(*to, *number)));
        engine.revocations.open = open;
        let mut at = 0;
        while let Some(waiting) = engine.revocations.waiting.get(at).filter(|it| it.since < oldest) {
            if waiting.after.keys().all(|shard| engine.makes_progress(*shard)) {
                at += 1;
            } else if let Some(waiting) = engine.revocations.waiting.remove(at) {
                io.count_refusal(RefusalReason::NodesNotTold);
                engine.ready.push_back(waiting.late);
            }
        }
        self.perform_ready(io);
    }
}
