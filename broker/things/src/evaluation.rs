//! Evaluation at one home: the rows that it sees, and the writes and stanzas that it causes. One that ends in an error
//! causes nothing.

use std::time::Duration;

use super::index::IndexTerm;
use super::provisioning::tokens::Proofs;
use super::route::{Request, service_of};
use super::row::Row;
use super::{Limits, Result};
use heronry_broker_engine::engine::session::Session;
use heronry_broker_engine::engine::{Activity, Engine};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::link::rollouts::RolloutEffect;
use heronry_broker_engine::rows::{EvaluationRows, Indexing, decode};
use heronry_broker_engine::tables::{Table, account_key};
use heronry_broker_pubsub::topic::things::Listeners;
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// How a request is answered.
pub(super) enum Reply {
    /// With an empty result.
    Done,
    /// With a result.
    With(Element),
    /// With a result that is decided again when a failover repeats the request: a remembered one could be older than
    /// its rule.
    Decision(Element),
    /// With a result, and then these messages. They may be large, so a repeated request is evaluated again, too.
    Followed(Element, Vec<Stanza>),
    /// With an error; what the evaluation has caused stands.
    Refused(StanzaError),
    /// By a later evaluation.
    Later,
}

impl Reply {
    /// What the sender of the request gets, in order.
    pub(super) fn into_stanzas(self, request: &Stanza) -> Vec<Stanza> {
        let result = |payload| request.kind.is_request().then(|| request.result(payload)).into_iter();
        match &self {
            Self::Done => result(None).collect(),
            Self::With(payload) | Self::Decision(payload) => result(Some(payload)).collect(),
            Self::Followed(payload, messages) => result(Some(payload)).chain(messages.iter().cloned()).collect(),
            Self::Refused(error) => request.error(error).into_iter().collect(),
            Self::Later => Vec::new(),
        }
    }
}

/// How many rows of one [quota](Row::quota) there are.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CountRow {
    #[prost(uint64, tag = "1")]
    rows: u64,
}

impl Row for CountRow {
    const TABLE: Table = Table::ThingCount;
}

/// What an evaluation has caused besides its writes.
#[derive(Default)]
pub(super) struct Caused {
    /// Sent as durable effects, in this order.
    pub(super) stanzas: Vec<Stanza>,
    /// Messages for MQTT clients, each a durable effect for that shard.
    pub(super) told: Vec<(ShardId, Deliver)>,
    /// Reports that streams record.
    pub(super) reports: Vec<heronry_broker_engine::link::mqtt::Message>,
    pub(super) counted: Vec<Activity>,
    /// Durable effects for the homes that they name.
    pub(super) rollouts: Vec<RolloutEffect>,
    /// Filters whose retained values go into the home's twin, or to its job.
    pub(super) retained: Vec<String>,
    /// Whether the home's line of commands may move.
    pub(super) stirs: bool,
    pub(super) incidents: Vec<heronry_broker_engine::devices::Incident>,
    /// Whether it has begun a subscription.
    pub(super) subscribes: bool,
    /// An account whose roles this shard has to follow.
    pub(super) delegates: Option<String>,
    /// Durable effects for the trust provider.
    pub(super) for_provider: Vec<heronry_broker_engine::link::trust::Step>,
}

/// See the module's description.
pub(super) struct Evaluation<'a> {
    pub(super) engine: &'a Engine,
    pub(super) limits: &'a Limits,
    /// `None` where the evaluation sends nothing.
    pub(super) listeners: Option<&'a dyn Listeners>,
    pub(super) home: BareJid,
    /// In the shard's microseconds; no two evaluations have the same.
    pub(super) now: u64,
    pub(super) random: &'a mut dyn Random,
    /// What is known about the tokens and the contracts of the request.
    pub(super) proofs: Proofs,
    /// That of the session whose request is evaluated.
    pub(super) identity: SessionIdentity,
    pub(super) caused: Caused,
    /// Whether it has looked for the sessions of the home.
    pub(super) has_sought_sessions: std::cell::Cell<bool>,
    /// Rows are written by [`Self::put`] and [`Self::delete`] only, which keep the index and the counts.
    pub(super) rows: EvaluationRows<'a>,
}

impl<'a> Evaluation<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        rows: &'a dyn Rows,
        home: BareJid,
        now: u64,
        random: &'a mut dyn Random,
    ) -> Self {
        Self {
            engine,
            limits: &engine.config().limits.things,
            listeners: None,
            home,
            now,
            random,
            proofs: Proofs::default(),
            identity: SessionIdentity::default(),
            caused: Caused::default(),
            has_sought_sessions: false.into(),
            rows: EvaluationRows::new(rows),
        }
    }

    /// Forgets all that it has written and caused, to go on after an error.
    pub(super) fn start_over(&mut self) {
        (self.rows, self.caused) = (EvaluationRows::new(self.rows.before), Caused::default());
    }

    /// See [`Listeners::listens`].
    pub(super) fn listens(&self, topic: &str) -> bool {
        self.listeners
            .is_some_and(|listeners| listeners.listens(self.engine, self.rows.before, &self.home, topic))
    }

    /// Whether the home has a row in this group of a [quota](Row::quota). That is cheaper to know than the rows.
    pub(super) fn has_any<R: Row>(&self, group: &[u8]) -> Result<bool> {
        Ok(self.rows.read_bytes(&count_key::<R>(&self.home, group))?.is_some())
    }

    /// How many it has.
    pub(super) fn counted<R: Row>(&self, group: &[u8]) -> Result<u64> {
        Ok(self.rows.read(&count_key::<R>(&self.home, group))?.unwrap_or_default())
    }

    /// The key of a row of this home.
    pub(super) fn key<R: Row>(&self, rest: impl AsRef<[u8]>) -> Key {
        account_key(R::TABLE, self.home.as_str(), rest.as_ref())
    }

    pub(super) fn get<R: Row>(&self, key: &Key) -> Result<Option<R>> {
        self.rows.read(key)
    }

    /// The row with this key, or item-not-found.
    pub(super) fn existing<R: Row>(&self, key: &Key) -> Result<R> {
        self.get(key)?.ok_or_else(StanzaError::item_not_found)
    }

    /// As [`Self::put`], for the home's row whose key ends with `rest`.
    pub(super) fn store<R: Row + PartialEq>(&mut self, rest: impl AsRef<[u8]>, row: &R) -> Result<()> {
        self.put(&self.key::<R>(rest), row)
    }

    /// Up to `limit` rows of this home whose keys go on with `rest`.
    pub(super) fn all<R: Row>(&self, rest: impl AsRef<[u8]>, limit: usize) -> Result<Vec<(Key, R)>> {
        let rows = self.scan(&self.key::<R>(rest), &[], limit)?.into_iter();
        rows.map(|(key, value)| Ok((key, decode(value)?))).collect()
    }

    /// Up to `limit` index entries that begin with a term, from the entry `from` on: each with the key of its row.
    pub(super) fn find(&self, term: &IndexTerm, from: &[u8], limit: usize) -> Result<Vec<(Key, Key)>> {
        self.scan(&term.prefix(self.engine.own_slot()), from, limit)
    }

    pub(super) fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>> {
        self.rows.scan(prefix, from.max(prefix), limit)
    }

    /// Writes a row, unless it is as it was. `resource-constraint`, and no change, when it is too large or one too
    /// many.
    pub(super) fn put<R: Row + PartialEq>(&mut self, key: &Key, row: &R) -> Result<()> {
        let max = R::bytes_max(self.limits);
        let old = self.get::<R>(key)?;
        match &old {
            Some(old) if old == row => return Ok(()),
            _ if row.encoded_len() > max.max(old.as_ref().map_or(0, R::encoded_len)) => {
                return Err(
                    StanzaError::resource_constraint().with_text(format!("more than {max} bytes would be stored"))
                );
            }
            _ => self.reindex(key, [old.as_ref(), Some(row)])?,
        }
        self.rows.put(key.clone(), row);
        Ok(())
    }

    /// Deletes a row if it is there.
    pub(super) fn delete<R: Row>(&mut self, key: &Key) -> Result<()> {
        if let Some(old) = self.get::<R>(key)? {
            self.reindex(key, [Some(&old), None])?;
            self.rows.delete(key.clone());
        }
        Ok(())
    }

    /// Sends a stanza from the service.
    pub(super) fn send(&mut self, to: impl Into<Jid>, stanza: Stanza) {
        let stanza = service_of(&self.home).map(|service| stanza.with_from(service).with_to(to));
        self.caused.stanzas.extend(stanza);
    }

    /// Sends a message from the service; one to a bare JID is stored while its account is offline.
    pub(super) fn tell(&mut self, to: impl Into<Jid>, payload: &Element) {
        self.send(to, Stanza::message(MessageType::Normal, [payload]));
    }

    /// Answers a request that got [`Reply::Later`].
    pub(super) fn reply(&mut self, request: &Request, reply: Result<Reply>) {
        let reply = reply.unwrap_or_else(Reply::Refused);
        self.caused.stanzas.extend(reply.into_stanzas(&request.stanza));
    }

    pub(super) fn count(&mut self, activity: Activity) {
        self.caused.counted.push(activity);
    }

    /// The time that is so much later.
    pub(super) fn after(&self, time: Duration) -> u64 {
        self.now
            .saturating_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
    }

    /// The lifetime that a client gets for the seconds that it asks for.
    pub(super) fn lifetime(&self, seconds: u64) -> Duration {
        Duration::from_secs(seconds).min(self.limits.lifetime_max)
    }

    /// The sessions of the home's account, the most recently bound last. While the account is waking, its devices count as
    /// absent, and catch up as after a resumption.
    pub(super) fn sessions(&self) -> impl Iterator<Item = &'a Session> + use<'a> {
        let sessions = self.engine.sessions();
        self.has_sought_sessions.set(true);
        sessions
            .of_account_if_awake(self.home.as_str())
            .iter()
            .filter_map(move |place| sessions.get(*place))
    }

    /// Follows the change of a row from the first to the second.
    fn reindex<R: Row>(&mut self, key: &Key, rows: [Option<&R>; 2]) -> Result<()> {
        let entry = |term: IndexTerm| (term.entry(self.engine.own_slot(), key), key.clone());
        let indexing = |row: &R| Indexing {
            entries: row.terms(&self.home).into_iter().map(entry).collect(),
            quotas: row.quota(self.limits).into_iter().collect(),
        };
        let change = rows.map(|row| row.map(indexing).unwrap_or_default());
        self.rows.reindex(change, |group| count_key::<R>(&self.home, group))
    }
}

/// The key of the [`CountRow`] of a group.
fn count_key<R: Row>(home: &BareJid, group: &[u8]) -> Key {
    account_key(CountRow::TABLE, home.as_str(), &[&[R::TABLE as u8], group].concat())
}
