//! Answers that wait until pubsub nodes have heard what they say is done.
//!
//! Who is let in at a node by an owner's roster is so until the roster says something else, which the node hears by a durable effect. Its shard may be behind, and
//! others may publish there as soon as somebody is told that a contact has lost its right. So nobody is told before.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::transaction::Effect;
use super::{Engine, Hooks, Io, RefusalReason, Router, Transaction};
use crate::link::ShardId;
use heronry_xmpp::jid::BareJid;

/// Answers that wait.
#[derive(Debug, Default)]
pub(super) struct Heard {
    waiting: VecDeque<Waiting>,
    asked: VecDeque<Asked>,
    /// Until then any shard may have asked a former leader.
    inherited_until: Duration,
}

#[derive(Debug)]
struct Waiting {
    /// Up to which number each shard has to have done what it is owed.
    after: BTreeMap<ShardId, u64>,
    /// They may say meanwhile that they have let in somebody upon what they were told before: what comes of that has to be done, too.
    again: Option<Vec<ShardId>>,
    since: Duration,
    answer: Effect,
    /// In its place when a shard does not hear of it in time.
    late: Effect,
}

/// A shard has asked for what an account's roster says about somebody.
#[derive(Debug)]
struct Asked {
    account: BareJid,
    about: BareJid,
    by: ShardId,
    at: Duration,
}

impl Heard {
    /// A term begins.
    pub(super) fn begin(&mut self, until: Duration) {
        self.inherited_until = until;
    }
}

impl Engine {
    /// A pubsub node of that shard is told that a roster knows somebody, and may let it in.
    pub(crate) fn note_query(&mut self, account: &BareJid, about: &BareJid, by: ShardId, io: &Io<'_>) {
        let forgotten = io.elapsed.saturating_sub(self.config.limits.forward_timeout);
        while self.heard.asked.pop_front_if(|asked| asked.at < forgotten).is_some() {}
        if self.heard.asked.len() >= self.config.limits.forwards_max {
            // Whoever it was: everybody is told.
            self.heard.asked.clear();
            self.heard.inherited_until = io.elapsed + self.config.limits.forward_timeout;
        }
        self.heard.asked.push_back(Asked {
            account: account.clone(),
            about: about.clone(),
            by,
            at: io.elapsed,
        });
    }

    /// The shards whose nodes may just be letting in somebody upon what the account's roster said before.
    pub(crate) fn shards_that_queried(
        &self,
        account: &BareJid,
        about: &BareJid,
        has_nodes: bool,
        io: &Io<'_>,
    ) -> Vec<ShardId> {
        if io.elapsed < self.heard.inherited_until {
            return (0..self.config.map.shards()).map(ShardId).collect();
        }
        let is_it = |asked: &&Asked| asked.account == *account && asked.about == *about;
        let mut shards: Vec<ShardId> = self.heard.asked.iter().filter(is_it).map(|asked| asked.by).collect();
        // The account's own nodes need not ask.
        shards.extend(has_nodes.then_some(self.id));
        shards.sort_unstable();
        shards.dedup();
        shards
    }

    /// Answers when all nodes that this turn tells of a roster have heard of it.
    pub(crate) fn answer_after_revocation(&self, transaction: &mut Transaction, answer: Effect, late: Effect) {
        let told = transaction.effects.iter().filter_map(|effect| match effect {
            Effect::Durable { to, number, effect } if effect.is_about_roster() => Some((*to, *number)),
            _ => None,
        });
        let after: BTreeMap<ShardId, u64> = told.collect();
        transaction
            .effects
            .push(Effect::WhenHeard(after, Box::new((answer, late))));
    }

    /// Answers when everything that is owed to any shard now is done.
    pub(crate) fn answer_after_all_effects(
        &self,
        transaction: &mut Transaction,
        answer: Effect,
        late: Effect,
        io: &Io<'_>,
    ) {
        let shards = (0..self.config.map.shards()).map(ShardId);
        let after = shards.map(|shard| (shard, self.last_durable(shard, io))).collect();
        transaction
            .effects
            .push(Effect::WhenHeard(after, Box::new((answer, late))));
    }
}

impl<H: Hooks> Router<'_, H> {
    /// That is committed.
    pub(super) fn hold_answer(
        &mut self,
        after: BTreeMap<ShardId, u64>,
        (answer, late): (Effect, Effect),
        io: &mut Io<'_>,
    ) {
        self.engine.heard.waiting.push_back(Waiting {
            again: Some(after.keys().copied().collect()),
            after,
            since: io.elapsed,
            answer,
            late,
        });
        self.release_answers(io);
    }

    /// Some shard has done something.
    pub(super) fn release_answers(&mut self, io: &mut Io<'_>) {
        if self.engine.heard.waiting.is_empty() {
            return;
        }
        for mut waiting in std::mem::take(&mut self.engine.heard.waiting) {
            waiting
                .after
                .retain(|shard, number| !self.engine.has_done(*shard, *number));
            if waiting.after.is_empty()
                && let Some(shards) = waiting.again.take()
            {
                let owed = shards
                    .into_iter()
                    .map(|shard| (shard, self.engine.last_durable(shard, io)));
                waiting.after = owed
                    .filter(|(shard, number)| !self.engine.has_done(*shard, *number))
                    .collect();
            }
            if waiting.after.is_empty() {
                self.engine.ready.push_back(waiting.answer);
            } else {
                self.engine.heard.waiting.push_back(waiting);
            }
        }
        self.perform_ready(io);
    }

    /// A shard may have no leader for long.
    pub(super) fn expire_held_answers(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.config.limits.forward_timeout);
        while let Some(waiting) = self.engine.heard.waiting.pop_front_if(|waiting| waiting.since < oldest) {
            io.count_refusal(RefusalReason::NodesNotTold);
            self.engine.ready.push_back(waiting.late);
        }
        self.perform_ready(io);
    }
}
