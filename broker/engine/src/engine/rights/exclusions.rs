//! Exclusions: a node's word to the shards of its readers that some of them have lost their right.
//!
//! A message in a queue has passed its node. When it leaves, its reader's shard compares it with the exclusions that have
//! come since. A shard keeps the newest ones in memory and in rows, under digests, so they name no account. A subscription by
//! rules has one, too, so a new leader reads them in the background, and looks up single rows until then.
//!
//! An exclusion lists only the accounts of its shard. A backup may be restored into other shards, so a restored one has a
//! part for each shard of the backup.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use super::accounts::{DIGEST_BYTES, digest};
use super::facts::Source;
use super::{Accounts, Facts};
use crate::engine::{Engine, Io, Transaction};
use crate::rows::{damaged_row, read_row};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError};
use heronry_xmpp::jid::Jid;

/// What an exclusion counts against `limits.pubsub.exclusions_bytes_max`, without its list of accounts.
const ROW_BYTES: usize = 128;

/// Rows that a new leader reads before it serves, and in each tick after that.
const READ: (usize, usize) = (32, 1024);

/// The digest of a topic and a subscriber.
type Name = [u8; DIGEST_BYTES];

/// The durable effect by which a node says who may still get its waiting messages. Not below feature level 21.
#[derive(Clone, PartialEq, Message)]
pub struct Exclusion {
    /// The qualified topic of the node.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The address of the XMPP subscription that it is about; empty if it is about all MQTT clients.
    #[prost(string, tag = "2")]
    pub subscriber: String,
    /// Those who remain.
    #[prost(message, required, tag = "3")]
    pub readers: Accounts,
    /// Nobody has lost a right, so it only replaces the readers of an earlier exclusion.
    #[prost(bool, tag = "4")]
    pub is_amendment: bool,
}

impl Eq for Exclusion {}

#[derive(Clone, PartialEq, Message)]
struct ExclusionRow {
    /// The stamp of its arrival. It holds for messages that were queued before.
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(message, required, tag = "2")]
    readers: Accounts,
    /// It is of a subscription by office or by rules, and holds for later messages too: no node learns that those end.
    #[prost(bool, tag = "3")]
    is_standing: bool,
    /// The number of shards at the cluster's founding, by which its key tells the slots of its shard. 0 in an older row.
    #[prost(uint32, tag = "4")]
    founded: u32,
    /// If it is restored, these count in place of `readers`, and `at` is the latest of their stamps.
    #[prost(message, repeated, tag = "5")]
    parts: Vec<Part>,
}

/// An exclusion for the sessions in the slots `first..end`.
#[derive(Clone, PartialEq, Message)]
struct Part {
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(message, required, tag = "2")]
    readers: Accounts,
    #[prost(uint32, tag = "3")]
    first: u32,
    #[prost(uint32, tag = "4")]
    end: u32,
}

impl ExclusionRow {
    fn bytes(&self) -> usize {
        let sets = self.parts.iter().map(|part| &part.readers).chain([&self.readers]);
        sets.map(|readers| ROW_BYTES + readers.size()).sum()
    }

    /// What it says about the slots from `first` up to `end`.
    fn within(mut self, first: u16, end: u16) -> impl Iterator<Item = Part> {
        let (first, end) = (u32::from(first), u32::from(end));
        if self.parts.is_empty() {
            let at = if self.is_standing { u64::MAX } else { self.at };
            let readers = self.readers;
            self.parts.push(Part {
                at,
                readers,
                first,
                end,
            });
        }
        self.parts.into_iter().filter_map(move |mut part| {
            (part.first, part.end) = (part.first.max(first), part.end.min(end));
            (part.first < part.end).then_some(part)
        })
    }
}

/// A leader's copy of the rows.
#[derive(Debug, Default)]
pub(crate) struct Exclusions {
    rows: BTreeMap<Name, ExclusionRow>,
    by_age: BTreeSet<(u64, Name)>,
    bytes: usize,
    /// The key from which rows have not been read in this term.
    unread: Option<Key>,
}

impl Exclusions {
    fn insert(&mut self, name: Name, row: ExclusionRow) {
        self.remove(name);
        self.bytes += row.bytes();
        self.by_age.insert((row.at, name));
        self.rows.insert(name, row);
    }

    fn remove(&mut self, name: Name) -> Option<ExclusionRow> {
        let row = self.rows.remove(&name)?;
        self.bytes -= row.bytes();
        self.by_age.remove(&(row.at, name));
        Some(row)
    }
}

impl Facts<'_> {
    /// Those who may still get a message of a qualified topic that was queued at this stamp; `None` if the node has
    /// excluded nobody since. `subscriber` is as in [`Exclusion`], and `slot` is that of the queue.
    pub fn remaining_readers(&self, (topic, subscriber): (&str, &str), slot: u16, queued_at: u64) -> Option<Accounts> {
        let name = || name_of(topic, subscriber);
        let row = match &self.source {
            Source::Step(engine, rows) if engine.has_unread_exclusions() => {
                read_row(rows, &key_of(engine.own_slot(), name()))
            }
            Source::Step(engine, _) if engine.has_exclusion_since(0) => {
                Ok(engine.exclusions.rows.get(&name()).cloned())
            }
            Source::Rows(rows, own) => read_row::<ExclusionRow>(*rows, &key_of(*own, name())),
            Source::Step(..) | Source::Nothing => return None,
        };
        let Ok(row) = row else {
            return Some(Accounts::administrators());
        };
        let part = row?.within(slot, slot + 1).find(|part| queued_at < part.at)?;
        Some(part.readers.at_present(topic, self.config))
    }
}

impl Engine {
    /// Whether any exclusion may have come after this stamp.
    #[inline]
    pub fn has_exclusion_since(&self, stamp: u64) -> bool {
        self.has_unread_exclusions()
            || (self.exclusions.bytes > 0 && self.exclusions.by_age.last().is_some_and(|(at, _)| *at > stamp))
    }

    /// Whether a look-up of an exclusion reads a row.
    #[inline]
    pub fn has_unread_exclusions(&self) -> bool {
        self.exclusions.unread.is_some()
    }

    /// Notes that an address has a subscription to a qualified topic, which ends its exclusion. Its notifications leave a
    /// queue only while it is among the `readers`.
    pub fn note_subscription(
        &mut self,
        transaction: &mut Transaction,
        (topic, subscriber): (&str, &Jid),
        readers: Accounts,
        io: &Io<'_>,
    ) {
        let name = || name_of(topic, subscriber.as_str());
        if readers != Accounts::default() && self.feature_level() >= crate::levels::EXCLUSIONS {
            let row = ExclusionRow {
                at: self.stamp(io).0,
                readers,
                is_standing: true,
                ..ExclusionRow::default()
            };
            self.keep_exclusion(transaction, name(), row);
        } else if self.has_exclusion_since(0) {
            self.forget_exclusion(transaction, name());
        }
    }

    /// Takes an exclusion from a node.
    pub(crate) fn exclusion_arrives(&mut self, transaction: &mut Transaction, exclusion: Exclusion, io: &Io<'_>) {
        let (name, readers) = (name_of(&exclusion.topic, &exclusion.subscriber), exclusion.readers);
        // Where topics are private, one that admits all overrides the marks of queued messages.
        let is_needed = !(exclusion.is_amendment || self.config.topics_are_open);
        let since = match Jid::parse(&exclusion.subscriber) {
            _ if !is_needed && readers == Accounts::default() => None,
            _ if exclusion.is_amendment => self
                .exclusion(transaction, name, io)
                .map(|row| (row.at, row.is_standing)),
            Ok(subscriber) if !self.has_waiting_stanzas(transaction, &subscriber, io) => None,
            _ => Some((self.stamp(io).0, false)),
        };
        let Some((at, is_standing)) = since else {
            return self.forget_exclusion(transaction, name);
        };
        let row = ExclusionRow {
            at,
            readers,
            is_standing,
            ..ExclusionRow::default()
        };
        self.keep_exclusion(transaction, name, row);
    }

    /// Notes that an address has no subscription to a qualified topic any more. What [was noted](Self::note_subscription)
    /// stays for the notifications that wait.
    pub fn note_unsubscription(
        &mut self,
        transaction: &mut Transaction,
        (topic, subscriber): (&str, &Jid),
        io: &Io<'_>,
    ) {
        let row = self.exclusion(transaction, name_of(topic, subscriber.as_str()), io);
        if let Some(row) = row.filter(|row| row.is_standing) {
            let exclusion = Exclusion {
                topic: topic.to_owned(),
                subscriber: subscriber.to_string(),
                readers: row.readers,
                is_amendment: false,
            };
            self.exclusion_arrives(transaction, exclusion, io);
        }
    }

    /// Takes what a backup's row says about the slots of this shard; `None` if it is damaged.
    pub(crate) fn restore_exclusion(
        &mut self,
        transaction: &mut Transaction,
        key: &[u8],
        value: &[u8],
        io: &Io<'_>,
    ) -> Option<()> {
        let (name, former) = (*key.last_chunk()?, ExclusionRow::decode(value).ok()?);
        let known = self.exclusion(transaction, name, io);
        // Restored subscriptions make the standing ones again. One that has no parts is later than the backup.
        if former.is_standing || former.founded == 0 || known.as_ref().is_some_and(|row| row.parts.is_empty()) {
            return Some(());
        }
        let (mut row, own) = (known.unwrap_or_default(), self.config.map.slots_of(self.id));
        let then = OwnSlot::of_key(key)?.slots(former.founded.try_into().ok()?)?;
        for part in former.within(own.start.max(then.start), own.end.min(then.end)) {
            row.at = row.at.max(part.at);
            row.parts.retain(|other| other.first != part.first);
            row.parts.push(part);
        }
        if !row.parts.is_empty() {
            self.advance_clock(row.at);
            self.keep_exclusion(transaction, name, row);
        }
        Some(())
    }

    /// Reads the first exclusions at the start of a term.
    pub(crate) fn load_exclusions(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.exclusions = Exclusions::default();
        let prefix = shard_key(Table::Exclusion, self.own_slot(), &[]);
        self.take_exclusions(io.rows.scan(&prefix, &prefix, READ.0 + 1)?, READ.0)
    }

    /// Reads the next exclusions, if some are unread.
    pub(crate) fn read_more_exclusions(&mut self, io: &Io<'_>) {
        let Some(from) = &self.exclusions.unread else { return };
        let prefix = shard_key(Table::Exclusion, self.own_slot(), &[]);
        let page = self.overlay.uncached(io.rows).scan(&prefix, from, READ.1 + 1);
        if let Err(error) = page.and_then(|page| self.take_exclusions(page, READ.1)) {
            tracing::error!(%error, "exclusions cannot be read");
        }
    }

    /// Takes so many rows of a page. A further one is the first that is unread.
    fn take_exclusions(&mut self, page: Vec<(Key, heronry_rows::Value)>, count: usize) -> Result<(), RowsError> {
        for (key, value) in page.iter().take(count) {
            // From a slice, so that the copy does not keep a whole page.
            let row = key.last_chunk().zip(ExclusionRow::decode(&value[..]).ok());
            let (name, row) = row.ok_or_else(|| damaged_row(key))?;
            self.exclusions.insert(*name, row);
        }
        self.exclusions.unread = page.into_iter().nth(count).map(|(key, _)| key);
        Ok(())
    }

    fn exclusion(&self, transaction: &mut Transaction, name: Name, io: &Io<'_>) -> Option<ExclusionRow> {
        match self.has_unread_exclusions() {
            true => ExclusionRow::decode(self.row_after(transaction, &key_of(self.own_slot(), name), io)?).ok(),
            false => self.exclusions.rows.get(&name).cloned(),
        }
    }

    /// Whether the account of an address has stanzas that are stored, queued or not acknowledged.
    fn has_waiting_stanzas(&self, transaction: &mut Transaction, jid: &Jid, io: &Io<'_>) -> bool {
        // The queues of an account that sleeps are not known.
        let Some(awake) = self.if_awake(jid, io) else {
            return true;
        };
        let indexes = self.sessions.of_account(&awake).iter();
        let mut sessions = indexes.filter_map(|index| self.sessions.get(*index));
        sessions.any(|session| session.drain.is_some() || session.outbound.bytes() > 0)
            || self.stored_count(transaction, &jid.to_bare(), io).messages > 0
    }

    fn keep_exclusion(&mut self, transaction: &mut Transaction, name: Name, mut row: ExclusionRow) {
        row.founded = self.config.map.founded().into();
        transaction.replace(key_of(self.own_slot(), name), &row);
        self.exclusions.insert(name, row);
        while self.exclusions.bytes > self.config.limits.pubsub.exclusions_bytes_max
            && !self.has_unread_exclusions()
            && let Some(&(_, oldest)) = self.exclusions.by_age.first()
        {
            self.forget_exclusion(transaction, oldest);
        }
    }

    fn forget_exclusion(&mut self, transaction: &mut Transaction, name: Name) {
        if self.exclusions.remove(name).is_some() || self.has_unread_exclusions() {
            transaction.delete(key_of(self.own_slot(), name));
        }
    }
}

fn name_of(topic: &str, subscriber: &str) -> Name {
    digest(&[subscriber, "\0", topic].concat())
}

fn key_of(slot: OwnSlot, name: Name) -> Key {
    shard_key(Table::Exclusion, slot, &name)
}
