//! Evaluation at one provider: its rows with their indexes, and the stanzas and effects that it causes. One that ends in an
//! error causes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::waiting::Findings;
use super::{Limits, Result, Settings};
use heronry_broker_engine::engine::{Engine, Event};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::trust::Step;
use heronry_broker_engine::rows::{EvaluationRows, Indexing, Quota, at_most, unreadable};
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::trust::{self, Changed, Time};

/// Entries of a page at most, the entries that it looks at, and the bytes after which it ends.
const PAGE: usize = 100;
const PAGE_BYTES: usize = 48 << 10;

/// The kinds of a provider's rows. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// Its only row has the signing keys.
    Keys = b'k',
    Identity = b'i',
    /// What changes about a contract.
    Contract = b'c',
    /// Its terms and signatures.
    Document = b'b',
    /// The uses of a contract in a month.
    Month = b'm',
    Template = b't',
    Waiting = b'w',
    /// (term, name): finds a row.
    Index = b'x',
    /// (group): the rows in a [`Quota`].
    Count = b'n',
    /// (time, kind, name): a row that is due then.
    Deadline = b'd',
    /// Only in deadlines: a contract that a backup has brought.
    Restored = b'r',
}

/// A kind of row, kept as JSON. [`Evaluation`] keeps its index entries, counts and deadline as it is put and deleted.
pub(super) trait Record: Serialize + DeserializeOwned {
    const KIND: Kind;

    /// What no two of its kind have in common.
    fn name(&self) -> String;

    /// The [terms](term) that find it.
    fn terms(&self) -> Vec<String> {
        Vec::new()
    }

    /// The groups in which it is counted, each a [`term`].
    fn quotas(&self, _: &Limits) -> Vec<Quota> {
        Vec::new()
    }

    /// When it has something to do.
    fn due(&self) -> Option<Time> {
        None
    }
}

/// A term of the index. No value has a zero byte.
pub(super) fn term(by: &str, value: &str) -> String {
    format!("{by}\0{value}\0")
}

/// What an evaluation has caused besides its writes.
#[derive(Default)]
pub(super) struct Caused {
    /// Sent as durable effects, in this order.
    pub(super) stanzas: Vec<Stanza>,
    pub(super) steps: Vec<(ShardId, Step)>,
    /// Answers that are sent when all shards have done the steps.
    pub(super) held: Vec<Stanza>,
    pub(super) events: Vec<Event>,
    /// The earliest deadline that it has written, in microseconds.
    pub(super) earliest: Option<u64>,
}

/// Who asks.
pub(super) struct Asker {
    pub(super) request: Arc<Stanza>,
    /// The bare JID of the request's sender.
    pub(super) account: BareJid,
    /// Whether it is the admin port, for this provider's domain.
    pub(super) is_operator: bool,
    /// What others have said while the request waited.
    pub(super) findings: Findings,
}

impl Asker {
    /// `forbidden` unless it is an operator.
    pub(super) fn must_be_operator(&self) -> Result<()> {
        match self.is_operator {
            true => Ok(()),
            false => Err(StanzaError::forbidden().with_text("only an operator may do this")),
        }
    }

    /// Whether it is this account, or an operator.
    pub(super) fn acts_for(&self, account: &str) -> bool {
        self.is_operator || self.account.as_str() == account
    }
}

/// See the module's description.
pub(super) struct Evaluation<'a> {
    pub(super) engine: &'a Engine,
    pub(super) settings: &'a Settings,
    pub(super) limits: &'a Limits,
    pub(super) provider: &'a BareJid,
    /// The domain that it is the provider of.
    pub(super) domain: &'a str,
    /// In the shard's microseconds; no two evaluations have the same.
    pub(super) stamp: u64,
    pub(super) now: Time,
    pub(super) random: &'a mut dyn Random,
    pub(super) caused: Caused,
    pub(super) rows: EvaluationRows<'a>,
}

/// The key of a provider's row.
pub(super) fn key(provider: &str, kind: Kind, name: &[u8]) -> Key {
    account_key(Table::Trust, provider, &[&[kind as u8], name].concat())
}

/// The key of the deadline of a provider's row.
pub(super) fn deadline_key(provider: &str, due: Time, kind: Kind, name: &[u8]) -> Key {
    key(
        provider,
        Kind::Deadline,
        &[&due.micros().to_be_bytes()[..], &[kind as u8], name].concat(),
    )
}

impl<'a> Evaluation<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        rows: &'a dyn Rows,
        provider: &'a BareJid,
        stamp: u64,
        random: &'a mut dyn Random,
    ) -> Self {
        Self {
            engine,
            settings: &engine.config().trust,
            limits: &engine.config().limits.trust,
            provider,
            domain: provider.domain().strip_prefix(trust::LABEL).unwrap_or_default(),
            stamp,
            now: Time::of_micros(stamp),
            random,
            caused: Caused::default(),
            rows: EvaluationRows::new(rows),
        }
    }

    /// Forgets all that it has written and caused, to go on after an error.
    pub(super) fn start_over(&mut self) {
        (self.rows, self.caused) = (EvaluationRows::new(self.rows.before), Caused::default());
    }

    pub(super) fn get<R: Record>(&self, name: &str) -> Result<Option<R>> {
        self.rows.read_bytes(&self.key(R::KIND, name))?.map(decode).transpose()
    }

    /// Writes a row. `resource-constraint` if it is one too many.
    pub(super) fn put<R: Record>(&mut self, row: &R) -> Result<()> {
        let name = row.name();
        self.reindex(&name, Some(row))?;
        let json = serde_json::to_vec(row).map_err(unreadable)?;
        self.rows.put_bytes(self.key(R::KIND, &name), json.into());
        Ok(())
    }

    /// Deletes a row if it is there.
    pub(super) fn delete<R: Record>(&mut self, name: &str) -> Result<()> {
        self.reindex::<R>(name, None)?;
        self.rows.delete(self.key(R::KIND, name));
        Ok(())
    }

    /// Up to `limit` rows whose names begin with a prefix, in their order.
    pub(super) fn all<R: Record>(&self, prefix: &str, limit: usize) -> Result<Vec<R>> {
        let prefix = self.key(R::KIND, prefix);
        let rows = self.rows.scan(&prefix, &prefix, limit)?;
        rows.into_iter().map(|(_, row)| decode(row)).collect()
    }

    /// The names of up to `limit` rows that a term finds, after this name.
    pub(super) fn find(&self, term: &str, after: &str, limit: usize) -> Result<Vec<String>> {
        let prefix = self.key(Kind::Index, term);
        let from = [&prefix[..], after.as_bytes(), &[0]].concat();
        let name = |(key, _): (Key, Value)| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        Ok(self.rows.scan(&prefix, &from, limit)?.into_iter().map(name).collect())
    }

    /// A page of what `show` makes of the rows that a term finds, and the name after which the next page begins.
    pub(super) fn page<R: Record, T: Serialize>(
        &self,
        term: &str,
        (after, limit): (Option<String>, Option<u32>),
        show: impl Fn(R) -> Option<T>,
    ) -> Result<(Vec<T>, Option<String>)> {
        let limit = limit.map_or(PAGE, |limit| (limit as usize).clamp(1, PAGE));
        let names = self.find(term, &after.unwrap_or_default(), PAGE + 1)?;
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (at, name) in names.iter().enumerate() {
            if at == PAGE || page.len() == limit || bytes >= PAGE_BYTES {
                return Ok((page, Some(names[at - 1].clone())));
            }
            if let Some(entry) = self.get(name)?.and_then(&show) {
                bytes += serde_json::to_vec(&entry).map_or(0, |json| json.len());
                page.push(entry);
            }
        }
        Ok((page, None))
    }

    /// An id that nobody guesses.
    pub(super) fn new_id(&mut self) -> String {
        let mut bytes = [0; 16];
        self.random.fill(&mut bytes);
        format!("{}@{}", heronry_xmpp::hex::encode(&bytes), self.domain)
    }

    /// Reads a bare JID, or the name of an account of the provider's domain.
    pub(super) fn account_named(&self, name: &str) -> Result<BareJid> {
        let account = match name.contains('@') {
            true => BareJid::parse(name).ok(),
            false => heronry_broker_engine::identity::local_account(name, self.domain).ok(),
        };
        let wrong = || StanzaError::bad_request().with_text(format!("{} is no account", quoted(name)));
        account.filter(|account| account.local().is_some()).ok_or_else(wrong)
    }

    /// Whether the identities of a domain count here: it is a listed partner, or served by this broker.
    pub(super) fn trusts(&self, domain: &str) -> bool {
        self.engine.config().serves(domain) || self.settings.lists_partner(domain)
    }

    /// Sends a stanza from the provider.
    pub(super) fn send(&mut self, to: impl Into<Jid>, stanza: Stanza) {
        self.caused
            .stanzas
            .push(stanza.with_from(self.provider.clone()).with_to(to));
    }

    /// Tells accounts or providers of a change, each once. The message is stored while an account is offline.
    pub(super) fn tell<'t>(&mut self, all: impl IntoIterator<Item = &'t String>, change: &Changed) {
        let payload = trust::element(Changed::NAME, change);
        for to in BTreeSet::from_iter(all)
            .into_iter()
            .filter_map(|to| BareJid::parse(to).ok())
        {
            self.send(to, Stanza::message(MessageType::Normal, [&payload]));
        }
    }

    /// Sends a step to the shard of an address.
    pub(super) fn step_to(&mut self, address: &str, step: Step) {
        self.caused.steps.push((self.engine.config().shard_of(address), step));
    }

    pub(super) fn key(&self, kind: Kind, name: &str) -> Key {
        key(self.provider.as_str(), kind, name.as_bytes())
    }

    /// Follows the change of a row to `new`.
    fn reindex<R: Record>(&mut self, name: &str, new: Option<&R>) -> Result<()> {
        let provider = self.provider.as_str();
        let indexing = |row: &R| {
            let terms = row
                .terms()
                .into_iter()
                .map(|term| self.key(Kind::Index, &(term + name)));
            let due = row
                .due()
                .map(|due| deadline_key(provider, due, R::KIND, name.as_bytes()));
            Indexing {
                entries: terms.chain(due).map(|key| (key, Value::new())).collect(),
                quotas: row.quotas(self.limits).into_iter().collect(),
            }
        };
        let change = [self.get::<R>(name)?.as_ref(), new].map(|row| row.map(indexing).unwrap_or_default());
        self.rows.reindex(change, |group| key(provider, Kind::Count, group))?;
        let deadlines = new.and_then(R::due).map(Time::micros).into_iter();
        self.caused.earliest = deadlines.chain(self.caused.earliest).min();
        Ok(())
    }
}

/// A text of a peer for an error: short, and with escapes for what XML lacks.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(100).collect::<String>())
}

/// A reason that a peer gives, as it is kept.
pub(super) fn checked_reason(reason: Option<String>) -> Result<Option<String>> {
    at_most(1024, "bytes in a reason", reason.as_ref().map_or(0, String::len))?;
    Ok(reason.filter(|reason| !reason.trim().is_empty()))
}

fn decode<R: DeserializeOwned>(row: Value) -> Result<R> {
    serde_json::from_slice(&row).map_err(unreadable)
}
