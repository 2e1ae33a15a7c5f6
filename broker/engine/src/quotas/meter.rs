//! The meter of a shard: its part of each domain's figures, and the checks of quotas.
//!
//! Changes reach the [`Totals`] at the end of a step, so a client that replaces another frees no place in between. A
//! place within a quota is taken at once, and is given back at the end of the step unless it was used.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;

use super::stored::Stored;
use super::survey::{Survey, name_in};
use super::{Figure, Figures, Ledger, Quota, Totals, domain_of_client};
use crate::config::Config;
use crate::engine::Io;
use crate::link::ShardId;
use crate::tables::Table;
use crate::tables::pubsub::{NodeCountRow, node_count_key};
use heronry_rows::{Rows, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;

/// Changes of figures during a step, by domain.
#[derive(Debug, Default)]
pub struct Tally(BTreeMap<Box<str>, Figures>);

impl Tally {
    /// Changes a figure of the domain that a client counts for.
    pub fn count(&mut self, client: &str, figure: Figure, change: i64) {
        if let Some(domain) = domain_of_client(client) {
            self.add(domain, figure, change);
        }
    }

    /// Counts `change` sessions of a client, with a connection or without.
    pub fn count_session(&mut self, client: &str, is_connected: bool, change: i64) {
        match is_connected {
            true => self.count(client, Figure::Connections, change),
            false => self.count(client, Figure::AbsentSessions, change),
        }
    }

    pub(crate) fn add(&mut self, domain: &str, figure: Figure, change: i64) {
        match self.0.get_mut(domain) {
            _ if change == 0 => {}
            Some(figures) => figures[figure as usize] += change,
            None => self.0.entry(domain.into()).or_default()[figure as usize] = change,
        }
    }

    fn of(&self, domain: &str, figure: Figure) -> i64 {
        self.0.get(domain).map_or(0, |figures| figures[figure as usize])
    }
}

/// What a shard has added to the totals of a domain. Dropping it takes that back, for the next leader to count.
#[derive(Debug)]
struct Share {
    totals: Arc<Totals>,
    figures: Figures,
}

impl Drop for Share {
    fn drop(&mut self) {
        let taken_back = |index| {
            if Figure::is_counter(index) {
                0
            } else {
                -self.figures[index]
            }
        };
        self.totals.add_all(&std::array::from_fn(taken_back));
    }
}

/// The meter of a shard, for one term. Without a ledger it counts and refuses nothing.
#[derive(Debug)]
pub struct Meter {
    ledger: Option<Arc<dyn Ledger>>,
    /// Evaluations take places while they borrow the engine.
    books: RefCell<Books>,
    /// The number of nodes of each pubsub service, with its domain.
    topics: BTreeMap<Box<str>, (Box<str>, i64)>,
    stored: Stored,
}

#[derive(Debug, Default)]
struct Books {
    shares: BTreeMap<Box<str>, Share>,
    changes: Tally,
    /// Takes back the places that were taken in this step. Their uses are among the changes.
    returned: Tally,
    /// Topics that count before their node exists, each with its domain and until when. Their quota bounds them.
    promised: BTreeMap<Box<str>, (Box<str>, Timestamp)>,
}

impl Books {
    fn share(&mut self, ledger: &dyn Ledger, domain: &str) -> &mut Share {
        self.shares.entry(domain.into()).or_insert_with(|| Share {
            totals: ledger.totals(domain),
            figures: Figures::default(),
        })
    }
}

impl Meter {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            ledger: config.ledger.clone(),
            books: RefCell::default(),
            topics: BTreeMap::new(),
            stored: Stored::default(),
        }
    }

    /// Reads the numbers of topics at the start of a term, and has all stored bytes surveyed.
    pub(crate) fn begin_term(&mut self, config: &Config, shard: ShardId, rows: &dyn Rows) {
        if self.ledger.is_none() {
            return;
        }
        for service in config
            .pubsub_services()
            .filter_map(|service| BareJid::parse(&service).ok())
        {
            match rows.row(&node_count_key(config.map.own_slot(shard), &service)) {
                Ok(row) => self.set_topics(config, service.as_str(), row.as_ref()),
                Err(error) => tracing::error!(%error, "a number of topics cannot be read"),
            }
        }
        self.stored.begin_term(config, shard);
    }

    /// The figures of a domain in the whole cluster.
    pub fn totals(&self, domain: &str) -> Option<Arc<Totals>> {
        Some(self.ledger.as_ref()?.totals(domain))
    }

    /// Takes a place for the connection of a client that has none.
    ///
    /// # Errors
    /// [`Quota::Connections`].
    pub fn take_connection(&self, config: &Config, client: &str) -> Result<(), Quota> {
        let limited = domain_of_client(client).and_then(|it| Some((it, config.tenants.of(it)?.quotas.connections?)));
        match limited {
            Some((domain, max)) if !self.take(domain, Figure::Connections, max) => Err(Quota::Connections),
            _ => Ok(()),
        }
    }

    /// Takes a place for a new node of a service. One that is created in a later step keeps it `until` then.
    ///
    /// # Errors
    /// [`Quota::Topics`].
    pub fn take_topic(&self, config: &Config, topic: &str, until: Option<Timestamp>) -> Result<(), Quota> {
        let Some((domain, max)) = quota_of(config, topic, |quotas| quotas.topics) else {
            return Ok(());
        };
        if self.books.borrow().promised.contains_key(topic) {
            return Ok(());
        }
        if !self.take(domain, Figure::Topics, max) {
            return Err(Quota::Topics);
        }
        if let Some(until) = until.filter(|_| self.ledger.is_some()) {
            let mut books = self.books.borrow_mut();
            books.promised.insert(topic.into(), (domain.into(), until));
            books.changes.add(domain, Figure::Topics, 1);
        }
        Ok(())
    }

    /// Whether the domain of an address or a topic may store nothing more.
    pub fn is_full(&self, config: &Config, address: &str) -> bool {
        !self.has_room(config, address, 1)
    }

    /// Whether the domain of an address or a topic may store so many further bytes.
    pub fn has_room(&self, config: &Config, address: &str, bytes: u64) -> bool {
        let limited = quota_of(config, address, |quotas| quotas.stored_bytes);
        let Some(((domain, max), ledger)) = limited.zip(self.ledger.as_deref()) else {
            return true;
        };
        let mut books = self.books.borrow_mut();
        let stored = books.share(ledger, domain).totals.get(Figure::StoredBytes);
        let stored = stored.saturating_add_signed(books.changes.of(domain, Figure::StoredBytes));
        stored.saturating_add(bytes) <= max
    }

    /// Counts stored bytes that are known without a survey, as those of streams are.
    pub(crate) fn count_stored(&self, domain: &str, change: i64) {
        if self.ledger.is_some() {
            self.books.borrow_mut().changes.add(domain, Figure::StoredBytes, change);
        }
    }

    /// Counts a write. `rows` are those before it.
    pub(crate) fn note(&mut self, config: &Config, write: &Write, rows: &dyn Rows, now: Timestamp) {
        let Some(table) = Table::of_key(write.key()).filter(|_| self.ledger.is_some()) else {
            return;
        };
        let books = self.books.get_mut();
        match (table, write) {
            (Table::PubsubNodeCount, Write::Put(key, row)) => self.set_topics(config, name_in(key), Some(row)),
            (Table::PubsubNodeCount, Write::Delete(key)) => self.set_topics(config, name_in(key), None),
            (Table::PubsubNode, Write::Put(key, _)) if !books.promised.is_empty() => {
                if let Some((domain, _)) = books.promised.remove(name_in(key)) {
                    books.changes.add(&domain, Figure::Topics, -1);
                }
            }
            _ => self.stored.note(config, (table, write), rows, now, &mut books.changes),
        }
    }

    /// Gives up the places of topics that were never created. Returns the survey of stored bytes that is due, if any.
    pub(crate) fn tick(&mut self, config: &Arc<Config>, is_restoring: bool, io: &Io<'_>) -> Option<Survey> {
        let Books { promised, changes, .. } = self.books.get_mut();
        for (_, (domain, _)) in promised.extract_if(.., |_, (_, until)| *until <= io.now) {
            changes.add(&domain, Figure::Topics, -1);
        }
        self.stored.next_survey(config, is_restoring, io)
    }

    /// Takes the result of the survey; `None` if it has failed.
    pub(crate) fn surveyed(&mut self, survey: Option<Survey>, io: &Io<'_>) {
        self.stored
            .surveyed(survey, io.elapsed, &mut self.books.get_mut().changes);
    }

    /// Ends a step: the meter's own changes and those of the sessions reach the totals.
    pub(crate) fn settle(&mut self, of_sessions: [&mut Tally; 3]) {
        let books = self.books.get_mut();
        let ([xmpp, index, mqtt], changes, returned) = (of_sessions, &mut books.changes, &mut books.returned);
        if [&*xmpp, &*index, &*mqtt, &*changes, &*returned]
            .iter()
            .all(|it| it.0.is_empty())
        {
            return;
        }
        let mut sums = BTreeMap::<Box<str>, Figures>::new();
        for (domain, figures) in [xmpp, index, mqtt, changes, returned]
            .into_iter()
            .flat_map(|it| std::mem::take(&mut it.0))
        {
            add(sums.entry(domain).or_default(), &figures);
        }
        let Some(ledger) = &self.ledger else { return };
        for (domain, figures) in sums {
            let share = books.share(&**ledger, &domain);
            share.totals.add_all(&figures);
            add(&mut share.figures, &figures);
            if share.figures == Figures::default() {
                books.shares.remove(&domain);
            }
        }
    }

    fn take(&self, domain: &str, figure: Figure, max: u64) -> bool {
        let Some(ledger) = &self.ledger else { return true };
        let mut books = self.books.borrow_mut();
        // A place that this step has taken and used is in the totals and among the changes.
        let changed = books.changes.of(domain, figure);
        let unsettled = (changed + books.returned.of(domain, figure)).max(changed.min(0));
        let max = i64::try_from(max).unwrap_or(i64::MAX).saturating_sub(unsettled);
        let share = books.share(&**ledger, domain);
        let is_taken = share.totals.take(figure, max);
        share.figures[figure as usize] += i64::from(is_taken);
        books.returned.add(domain, figure, -i64::from(is_taken));
        is_taken
    }

    fn set_topics(&mut self, config: &Config, service: &str, row: Option<&Value>) {
        let changes = &mut self.books.get_mut().changes;
        if let Some((domain, former)) = self.topics.remove(service) {
            changes.add(&domain, Figure::Topics, -former);
        }
        // The nodes of an account (PEP) are no topics.
        if let Some(domain) = config.domain_of(service).filter(|_| !service.contains('@'))
            && let Some(count) = row.and_then(|row| NodeCountRow::decode(row.clone()).ok())
        {
            let topics = count.nodes.saturating_sub(count.states).cast_signed();
            changes.add(domain, Figure::Topics, topics);
            self.topics.insert(service.into(), (domain.into(), topics));
        }
    }
}

/// The domain that an address or a qualified topic counts for.
pub(super) fn domain_of<'a>(config: &'a Config, address: &'a str) -> Option<&'a str> {
    let bare = address.split_once('/').map_or(address, |(bare, _)| bare);
    let host = bare.split_once('@').map_or(bare, |(_, host)| host);
    config.serves(host).then_some(host).or_else(|| config.domain_of(host))
}

/// The domain of an address or a qualified topic with one of its quotas, if it has that.
pub(super) fn quota_of<'a>(
    config: &'a Config,
    address: &'a str,
    quota: impl FnOnce(&crate::domains::Quotas) -> Option<u64>,
) -> Option<(&'a str, u64)> {
    if config.tenants.is_empty() {
        return None;
    }
    let domain = domain_of(config, address)?;
    Some((domain, quota(&config.tenants.of(domain)?.quotas)?))
}

fn add(sum: &mut Figures, figures: &Figures) {
    sum.iter_mut().zip(figures).for_each(|(sum, value)| *sum += value);
}
