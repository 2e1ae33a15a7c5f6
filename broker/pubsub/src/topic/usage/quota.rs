//! The quota `topics_per_account_max`. Without it nothing is counted or sent.
//!
//! An account's nodes are spread over all shards, so the account's shard counts them. A creation waits, with all later
//! requests to its node, until that shard has reserved a place for it. Reservations are in memory; the count changes
//! only with the durable effect of a batch that creates or deletes a node, so no failure makes it wrong.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Tracker;
use crate::shard::PubsubTask;
use crate::{Node, NodeEffect, PubsubService, Refusal, Waiver};
use heronry_broker_engine::engine::{Io, RefusalReason, Transaction};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::{PubsubEffect, QuotaStep};
use heronry_broker_engine::tables::pubsub::NodeCountRow;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// A leader's state of quotas.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    /// The nodes that accounts of this shard may create, each until a time. The quota bounds those of one account.
    reserved: BTreeMap<BareJid, BTreeMap<NodeAddress, Duration>>,
    /// The verdict for the requests that are being resumed.
    verdict: Option<QuotaVerdict>,
}

/// The answer of an account's shard.
#[derive(Debug)]
pub struct QuotaVerdict {
    address: NodeAddress,
    account: BareJid,
    is_granted: bool,
}

impl Quotas {
    /// Ends the reservations that no creation has used.
    pub(super) fn expire(&mut self, now: Duration) {
        self.reserved.retain(|_, nodes| {
            nodes.retain(|_, until| *until > now);
            !nodes.is_empty()
        });
    }
}

impl Tracker<'_, '_> {
    /// Checks that the requester's account has a place for this node.
    ///
    /// # Errors
    /// [`Refusal::AskQuota`] when its shard has to be asked first; `resource-constraint` when it has none, or when too
    /// much waits for that shard.
    pub(crate) fn is_within_quota(&mut self) -> Result<(), Refusal> {
        if !self.has_quota(self.cx.origin) || self.cx.waiver != Waiver::None {
            return Ok(());
        }
        let account = self.cx.origin.bare_str();
        let verdict = self
            .cx
            .usage
            .topics
            .and_then(|topics| topics.usage.quotas.verdict.as_ref());
        let text = match verdict
            .filter(|verdict| verdict.address == *self.cx.address && verdict.account.as_str() == account)
        {
            Some(verdict) if verdict.is_granted => return Ok(()),
            Some(_) => "the account has too many topics (limits.pubsub.topics_per_account_max)",
            None if (self.cx.pressure)(self.cx.config.shard_of(account)).owed < self.cx.limits().outbox_max => {
                return Err(Refusal::AskQuota);
            }
            None => {
                self.cx.strained = Some(RefusalReason::OutboxFull);
                "too much waits for the account's shard"
            }
        };
        Err(StanzaError::resource_constraint().with_text(text).into())
    }

    /// Counts a node that its creator owns, unless it is counted. The caller stores the node's state.
    pub(crate) fn count_for_creator(&mut self, node: &mut Node) {
        if self.cx.limits().topics_per_account_max > 0
            && !node.row.is_state
            && node.row.owners.contains(&node.row.creator)
            && Jid::parse(&node.row.creator).is_ok_and(|creator| self.has_quota(&creator))
        {
            self.set_counted(node, true);
        }
    }

    /// Gives the node's place back to its creator. The caller stores the node's state.
    pub(crate) fn uncount_for_creator(&mut self, node: &mut Node) {
        self.set_counted(node, false);
    }

    fn has_quota(&self, creator: &Jid) -> bool {
        self.cx.limits().topics_per_account_max > 0 && self.has_usage() && self.cx.config.is_account(creator)
    }

    fn set_counted(&mut self, node: &mut Node, is_counted: bool) {
        if let Some(usage) = node.state.usage.as_mut().filter(|usage| usage.is_counted != is_counted)
            && let Ok(account) = BareJid::parse(&node.row.creator)
        {
            usage.is_counted = is_counted;
            let shard = self.cx.config.shard_of(account.as_str());
            let step = if is_counted {
                QuotaStep::Add
            } else {
                QuotaStep::Subtract
            };
            let address = self.cx.address.clone();
            let effect = PubsubEffect::Quota { address, account, step };
            self.cx.effects.push(NodeEffect::Durable(shard, effect));
        }
    }
}

impl PubsubService<'_> {
    /// Asks an account's shard for a place. Requests to the node wait for the answer.
    pub(crate) fn ask_for_place(&mut self, address: &NodeAddress, account: &BareJid, io: &mut Io<'_>) {
        self.hold_requests(address);
        let mut transaction = Transaction::of_node(address);
        self.send_quota_step(&mut transaction, address, account, QuotaStep::Ask, io);
        self.engine.finish(transaction, io);
    }

    /// Carries out a step in the transaction that notes its effect.
    pub(crate) fn quota_step_arrives(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        account: &BareJid,
        step: QuotaStep,
        io: &mut Io<'_>,
    ) {
        if let QuotaStep::Grant | QuotaStep::Refuse = step {
            return transaction.cause(PubsubTask::QuotaAnswered(Box::new(QuotaVerdict {
                address: address.clone(),
                account: account.clone(),
                is_granted: step == QuotaStep::Grant,
            })));
        }
        let key = account_key(Table::PubsubCreated, account.as_str(), &[]);
        let mut count: NodeCountRow = self.engine.row_or_log(&key, io).unwrap_or_default();
        let limits = &self.engine.config().limits;
        let (max, until) = (
            limits.pubsub.topics_per_account_max,
            io.elapsed + limits.forward_timeout_max(),
        );
        let reserved = self
            .pubsub
            .topics
            .usage
            .quotas
            .reserved
            .entry(account.clone())
            .or_default();
        if step == QuotaStep::Ask {
            let has_place = max == 0 || reserved.contains_key(address) || count.nodes + (reserved.len() as u64) < max;
            reserved.extend(has_place.then(|| (address.clone(), until)));
            let answer = if has_place { QuotaStep::Grant } else { QuotaStep::Refuse };
            return self.send_quota_step(transaction, address, account, answer, io);
        }
        if step == QuotaStep::Add {
            reserved.remove(address);
            count.nodes += 1;
        } else {
            count.nodes = count.nodes.saturating_sub(1);
        }
        match count.nodes {
            0 => transaction.delete(key),
            _ => transaction.put(key, &count),
        }
    }

    /// Evaluates the requests and publishes that have waited for a verdict.
    pub(crate) fn quota_answered(&mut self, verdict: QuotaVerdict, io: &mut Io<'_>) {
        let address = verdict.address.clone();
        self.pubsub.topics.usage.quotas.verdict = Some(verdict);
        self.release_requests(&address, io);
        self.retry_parked_at(address.entity(), io);
        self.pubsub.topics.usage.quotas.verdict = None;
    }

    fn send_quota_step(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        account: &BareJid,
        step: QuotaStep,
        io: &mut Io<'_>,
    ) {
        let receiver = match step {
            QuotaStep::Grant | QuotaStep::Refuse => address.entity(),
            QuotaStep::Ask | QuotaStep::Add | QuotaStep::Subtract => account.as_str(),
        };
        let shard = self.engine.config().shard_of(receiver);
        let (address, account) = (address.clone(), account.clone());
        let effect = Durable::Pubsub(Arc::new(PubsubEffect::Quota { address, account, step }));
        self.engine.enqueue_effect(transaction, shard, effect, io);
    }
}
