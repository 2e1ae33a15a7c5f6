//! The pubsub service: its tasks and its life cycle in a shard.

use std::sync::Arc;

use super::evaluating::ItemOrder;
use super::evicting::Evicting;
use super::foreign::shard_awaiting;
use super::gathering::Answers;
use super::restoring::{RestoredNodes, is_pubsub};
use crate::topic::usage::QuotaVerdict;
use crate::{Listing, Pubsub};
use heronry_broker_engine::actors::{Answer, Entity};
use heronry_broker_engine::config::Subdomain;
use heronry_broker_engine::engine::ServiceTask;
use heronry_broker_engine::engine::rights::{Denial, Explained};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{
    Awake, Config, Departure, Effect, Engine, Io, Log, Next, NotRestored, Service, SessionIndex, Transaction,
};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Work that pubsub defers.
#[derive(Debug)]
pub enum PubsubTask {
    /// Subscribers are notified: the row with this stamp is committed.
    Notify(u64, Arc<PubsubEffect>),
    /// A node goes on with its turn: the account of a subscriber is awake.
    Awake(NodeAddress),
    /// A node removes the next items that it has no room for.
    Evict(Box<Evicting>),
    /// A node checks the next slice of its subscribers: the last slice is committed.
    GoOnClosing(NodeAddress),
    /// An account's shard has said whether the account may create a node.
    QuotaAnswered(Box<QuotaVerdict>),
    /// An answer lets a SUBACK leave, and waits for the recalls of leases.
    AfterRecalls(Box<Effect>),
    /// A scan has listed nodes for this request.
    Listed(Box<(Receipt, Forward, Listing)>),
    /// A scan has read the order of items for this request.
    Ordered(Box<(Receipt, Forward, ItemOrder)>),
}

/// The pubsub nodes of a shard and their subscribers there, during one of its steps.
pub struct PubsubService<'a> {
    pub(crate) engine: &'a mut Engine,
    pub(crate) pubsub: &'a mut Pubsub,
}

impl<'a> PubsubService<'a> {
    /// The service for one step.
    #[inline]
    pub fn new(engine: &'a mut Engine, pubsub: &'a mut Pubsub) -> Self {
        Self { engine, pubsub }
    }
}

impl Service for PubsubService<'_> {
    type Task = PubsubTask;
    type Collector = Box<Answers>;

    const SUBDOMAIN: Option<Subdomain> = Some(Subdomain::Pubsub);

    fn begin_term(&mut self, io: &mut Io<'_>) {
        self.inherit_leases(io);
        self.inherit_counts(io);
        self.await_resources(io);
        self.resume_notifying(io);
    }

    fn tick(&mut self, io: &mut Io<'_>) {
        self.tick_pubsub(io);
        self.retry_parked_publishes(io);
        self.migrate_routes(io);
        self.drop_inherited_routes(io);
        self.stop_awaiting_leases(io);
        self.tick_leases(io);
        self.pubsub.topics.watches.expire(io.elapsed);
        self.pubsub.topics.retained_indexes.expire(io.elapsed);
    }

    /// The closing of a node goes on with each commit, and causes durable effects. Successors replay the notifications.
    fn drain(&mut self, io: &mut Io<'_>) -> u64 {
        self.stop_awaiting_leases(io);
        self.retry_parked_publishes(io);
        self.pubsub.closing.len() as u64
    }

    fn perform(&mut self, task: PubsubTask, io: &mut Io<'_>) {
        match task {
            PubsubTask::Notify(stamp, notification) => self.begin_notifying(stamp, notification, io),
            PubsubTask::Awake(address) => self.continue_turn(&address, io),
            PubsubTask::Evict(evicting) => self.evict_slice(evicting, io),
            PubsubTask::GoOnClosing(address) => self.continue_closing(&address, io),
            PubsubTask::QuotaAnswered(verdict) => self.quota_answered(*verdict, io),
            PubsubTask::AfterRecalls(answer) => self.answer_after_recalls(*answer, io),
            PubsubTask::Listed(listed) => {
                let (receipt, request, listing) = *listed;
                self.engine
                    .reply(receipt, self.nodes_listed(listing, &request.stanza, io), io);
            }
            PubsubTask::Ordered(ordered) => self.order_read(ordered.0, ordered.1, ordered.2, io),
        }
    }

    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        _: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable> {
        let Durable::Pubsub(effect) = effect else {
            return Some(effect);
        };
        self.pubsub_arrives(transaction, &effect, io);
        None
    }

    fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure, io: &mut Io<'_>) {
        self.end_temporary(transaction, &Jid::from(&departure.full), departure.is_last, io);
    }

    fn account_removed(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool {
        let Ok(found) = self.nodes_of(account, *budget, io) else {
            return false;
        };
        *budget -= found.len();
        for (key, node) in found {
            self.forget_at_node(account, key, node, io);
        }
        *budget > 0
    }

    fn domain_removed(
        &mut self,
        domain: &str,
        slot: u16,
        budget: &mut usize,
        io: &mut Io<'_>,
    ) -> Result<bool, heronry_rows::RowsError> {
        *budget -= self.remove_nodes_of(domain, slot, *budget, io)?;
        Ok(*budget > 0)
    }

    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored> {
        let (mut nodes, mut others) = (RestoredNodes::default(), Vec::new());
        for row @ (key, value) in rows.drain(..) {
            let restored = match Table::of_key(key) {
                _ if is_pubsub(key) => self.restore_pubsub(transaction, &mut nodes, key, value, io)?,
                Some(Table::MqttRetained) => {
                    self.end_restored_state(transaction, key, value, io);
                    self.restore_retained(transaction, key, value, io)
                }
                Some(Table::PubsubRooted) => self.restore_rooted(transaction, key, value),
                Some(Table::PubsubLeftover) => {
                    self.restore_leftover(transaction, value, io);
                    continue;
                }
                Some(Table::PubsubDigest) => {
                    self.restore_digest(transaction, key, value);
                    continue;
                }
                Some(Table::Outbox) if let Some(effect) = Durable::pubsub_in(value) => PubsubEffect::decode(effect)
                    .map(|effect| self.restore_pubsub_effect(transaction, &Arc::new(effect), io)),
                _ => {
                    others.push(row);
                    continue;
                }
            };
            restored.ok_or(NotRestored::Damaged)?;
        }
        nodes.keep(transaction);
        self.pubsub.topics.usage.forget_reviews();
        self.pubsub.office_check = None;
        *rows = others;
        Ok(())
    }

    fn route_durable(config: &Config, _: u32, stanza: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
        Some((shard_awaiting(config, stanza)?, Durable::Stanza(Arc::clone(stanza))))
    }

    fn collect(&mut self, answers: Box<Answers>, replies: Vec<Arc<Stanza>>, is_last: bool, io: &mut Io<'_>) -> Next {
        self.gathered(*answers, replies, is_last, io)
    }

    fn take_stanza(
        &mut self,
        transaction: &mut Transaction,
        _: &Awake<Jid>,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) -> bool {
        let is_awaited = shard_awaiting(self.engine.config(), stanza).is_some();
        if is_awaited {
            self.awaited_response_arrives(transaction, stanza, io);
        }
        is_awaited
    }

    fn effect_in_row(&mut self, row: &Value, io: &Io<'_>) -> Option<Durable> {
        self.pubsub_effect_in_row(row, io)
    }

    fn log(&self) -> Option<Log> {
        let turns = &self.pubsub.notifying.turns;
        Some(Log {
            oldest: turns.oldest(),
            is_full: turns.len() >= self.engine.config().limits.pubsub.notifications_max.max(1),
        })
    }

    fn actor_answers(&mut self, entity: &Entity, answer: Answer, io: &mut Io<'_>) -> Option<Answer> {
        match (entity, answer) {
            (Entity::Node(address), Answer::Slice(answer)) => self.slice_arrives(address, answer, io),
            (_, answer) => return Some(answer),
        }
        None
    }

    fn explain(&mut self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
        self.explain_at_node(attempt, io)
    }

    fn removing_account(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        self.revoke_grants(transaction, account, io);
        self.forget_directed_presences(transaction, account);
        Ok(())
    }

    fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        self.service_sent(sender, frame, repeat, stanza, io);
    }

    fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        self.service_forwarded(receipt, forward, io);
    }
}

impl From<PubsubTask> for Effect {
    fn from(task: PubsubTask) -> Self {
        Self::Service(ServiceTask::of::<PubsubService>(task))
    }
}
