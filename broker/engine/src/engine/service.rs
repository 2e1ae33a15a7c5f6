//! The life cycle that every service implements.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use super::rights::{Denial, DeviceRequest, Explained};
use super::session::Receipt;
use super::{Awake, Config, Io, Next, NotRestored, SessionIndex, Transaction};
use crate::actors::{Answer, Entity};
use crate::browse::Browse;
use crate::config::Subdomain;
use crate::link::{Durable, Forward, SessionId, ShardId};
use heronry_rows::{Key, RowsError, Timestamp, Value};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// A kind of entity beside accounts, during one step of its shard: the service's own state together with the
/// [`Engine`](super::Engine).
///
/// The state begins as its `Default` in every term. No method is called while another one of a service runs: the
/// effects of a transaction are performed after the method has returned.
///
/// The methods without a body are the life cycle. The others concern only some services.
pub trait Service {
    /// Work that the service leaves to itself for later, as an [`Effect`](super::Effect).
    type Task: Any + Send;

    /// What the service keeps while other shards answer a request ([`Gathering`](super::Gathering)).
    type Collector: Any + Send;

    /// Its addresses. A service with some needs [`Self::sent`] and [`Self::forwarded`].
    const SUBDOMAIN: Option<Subdomain> = None;

    /// The shard leads a new term: the service reads its unfinished work from its rows.
    fn begin_term(&mut self, io: &mut Io<'_>);

    /// Time has passed. The shard calls this several times a second.
    fn tick(&mut self, io: &mut Io<'_>);

    /// Performs a task.
    fn perform(&mut self, task: Self::Task, io: &mut Io<'_>);

    /// Carries out a durable effect in the transaction that notes it, or returns an effect of another service.
    /// `source` is the sending shard and its number for the effect.
    fn durable_arrives(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        effect: Durable,
        io: &mut Io<'_>,
    ) -> Option<Durable>;

    /// A session has ended, or has sent unavailable presence.
    fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure, io: &mut Io<'_>);

    /// Forgets a removed account in this shard, and returns whether nothing is left to do. `budget` is the number of
    /// entities that may still be changed in this step; the shard calls again until all services are done.
    fn account_removed(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool;

    /// Takes the service's rows out of a chunk of a backup and restores them.
    ///
    /// # Errors
    /// When a row is damaged or the store cannot be read.
    fn restore(
        &mut self,
        transaction: &mut Transaction,
        rows: &mut Vec<&(Key, Value)>,
        io: &mut Io<'_>,
    ) -> Result<(), NotRestored>;

    /// The documents that the service follows, unless the broker's list of extensions has them.
    fn specs() -> impl Iterator<Item = &'static Spec> {
        std::iter::empty()
    }

    /// Whether an address is the service's.
    fn has(config: &Config, to: &Jid) -> bool {
        Self::SUBDOMAIN.is_some_and(|subdomain| subdomain.has(config, to))
    }

    /// The shard and the effect that bring a stanza to the service exactly once, if the service waits for such a
    /// stanza. The number is the feature level.
    fn route_durable(_: &Config, _: u32, _: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
        None
    }

    /// A session of this shard has sent a stanza to an address that the service [has](Self::has), in the frame with
    /// this number; the flag marks a possible repeat. The service settles the frame or forwards it.
    fn sent(&mut self, _: SessionIndex, _: u64, _: bool, _: Arc<Stanza>, _: &mut Io<'_>) {}

    /// A stanza has arrived for an address of the service in this shard. The service answers the receipt once.
    fn forwarded(&mut self, _: Receipt, _: Forward, _: &mut Io<'_>) {}

    /// Takes the replies of one shard; the flag says that no other shard is awaited.
    fn collect(&mut self, _: Self::Collector, _: Vec<Arc<Stanza>>, _: bool, _: &mut Io<'_>) -> Next {
        Next::Done
    }

    /// Takes a stanza that has arrived as a durable effect, and returns whether it was for the service.
    fn take_stanza(&mut self, _: &mut Transaction, _to: &Awake<Jid>, _: &Arc<Stanza>, _: &mut Io<'_>) -> bool {
        false
    }

    /// The durable effect in an outbox row that refers to other rows of the service.
    fn effect_in_row(&mut self, _: &Value, _: &Io<'_>) -> Option<Durable> {
        None
    }

    /// What the service has taken from other shards and not delivered yet, if it keeps such a log.
    fn log(&self) -> Option<Log> {
        None
    }

    /// Takes the answer of an actor that the service has asked, or returns that for an entity of another service.
    fn actor_answers(&mut self, _: &Entity, answer: Answer, _: &mut Io<'_>) -> Option<Answer> {
        Some(answer)
    }

    /// Answers an operator's request under this ticket if it concerns the service, and returns whether it does.
    fn browse(&mut self, _: u64, _: &Browse, _: &mut Io<'_>) -> bool {
        false
    }

    /// Asks the decision about an attempt at a topic, with the facts that the service has in this shard. Nothing changes.
    ///
    /// # Errors
    /// The denial.
    fn explain(&mut self, _: &mut Explained<'_>, _: &Io<'_>) -> Result<(), Denial> {
        Ok(())
    }

    /// Asks the decision about a gateway's request for a device of this shard, with the facts that the service has.
    ///
    /// # Errors
    /// The denial.
    fn check_request(&mut self, _: &DeviceRequest, _: &mut Io<'_>) -> Result<(), Denial> {
        Ok(())
    }

    /// A session of a former term is in memory, and has been sent nothing in this one.
    fn session_taken_up(&mut self, _: SessionIndex, _: &mut Io<'_>) {}

    /// A session has sent initial presence or has been resumed, so its account can be reached.
    fn account_wakes(&mut self, _: &BareJid, _: &mut Io<'_>) {}

    /// Deletes the entities that a removed domain has in a slot of this shard, and returns whether none is left. The
    /// last number is a budget, as in [`Self::account_removed`]. The domain's accounts have been removed before.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn domain_removed(&mut self, _: &str, _: u16, _: &mut usize, _: &mut Io<'_>) -> Result<bool, RowsError> {
        Ok(true)
    }

    /// The shard drains for a split: the service turns what it has only in memory, or keeps in other shards' outboxes,
    /// into rows, and returns how much work it has left. The shard calls this instead of [`Self::tick`], after each run
    /// of messages, and cannot be sealed before all services return 0.
    fn drain(&mut self, _: &mut Io<'_>) -> u64 {
        0
    }

    /// Adds writes to the batch that cuts the sealed shard into its successors under that map. They
    /// may be in the successors' own and lasting slots, and are not copied. The transaction may have no effects. Many writes
    /// are committed before the cut, and again by each later leader.
    ///
    /// # Errors
    /// When the store cannot be read; the cut is then tried again.
    fn cut(&mut self, _: &mut Transaction, _: &super::ShardMap, _: &mut Io<'_>) -> Result<(), RowsError> {
        Ok(())
    }

    /// Adds to the transaction that removes an account, in the account's own shard.
    ///
    /// # Errors
    /// When the store cannot be read; the account then stays.
    fn removing_account(&mut self, _: &mut Transaction, _: &BareJid, _: &mut Io<'_>) -> Result<(), StanzaError> {
        Ok(())
    }
}

/// A [task](Service::Task) of some service. The engine queues it and cannot look inside.
#[derive(Debug)]
pub struct ServiceTask(Box<dyn Any + Send>);

impl ServiceTask {
    /// A task of the service `S`. No two services have the same type of task.
    pub fn of<S: Service>(task: S::Task) -> Self {
        Self(Box::new(task))
    }

    /// The task, if it is one of the service `S`.
    ///
    /// # Errors
    /// Itself.
    pub fn take<S: Service>(self) -> Result<Box<S::Task>, Self> {
        self.0.downcast().map_err(Self)
    }
}

/// A [collector](Service::Collector) of some service. The engine keeps it and cannot look inside.
#[derive(Debug)]
pub struct ServiceCollector(Box<dyn Any + Send>);

impl ServiceCollector {
    /// A collector of the service `S`. No two services have the same type of collector.
    pub fn of<S: Service>(collector: S::Collector) -> Self {
        Self(Box::new(collector))
    }

    /// The collector, if it is one of the service `S`.
    ///
    /// # Errors
    /// Itself.
    pub fn take<S: Service>(self) -> Result<Box<S::Collector>, Self> {
        self.0.downcast().map_err(Self)
    }
}

/// A session that has ended or has become unavailable.
#[derive(Debug)]
pub struct Departure {
    /// The session, which may be gone.
    pub session: SessionId,
    /// Its address.
    pub full: FullJid,
    /// The frame with its unavailable presence; `None` when the session has ended.
    pub frame: Option<u64>,
    /// Whether no other session of the account is available.
    pub is_last: bool,
}

/// The state of a service's log of deliveries.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// The stamp of the oldest entry that is not delivered.
    pub oldest: Option<u64>,
    /// Whether other shards have to wait before they send more.
    pub is_full: bool,
}

impl Log {
    /// How long the oldest entry has waited.
    pub fn delay(self, now: Timestamp) -> Duration {
        Duration::from_micros(self.oldest.map_or(0, |stamp| now.0.saturating_sub(stamp)))
    }
}
