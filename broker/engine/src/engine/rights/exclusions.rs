//! Exclusions: a node's word to the shards of its readers that some of them have lost their right.
//!
//! A message in a queue has passed its node. When it leaves, its reader's shard compares it with the exclusions that have
//! come since. A shard keeps the newest ones in memory and in rows, under digests, so they name no account.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use super::accounts::{DIGEST_BYTES, digest};
use super::facts::Source;
use super::{Accounts, Facts};
use crate::engine::{Engine, Io, Transaction};
use crate::rows::{for_each_row, read_row};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError};
use heronry_xmpp::jid::Jid;

/// What an exclusion counts against `limits.pubsub.exclusions_bytes_max`, without its list of accounts.
const ROW_BYTES: usize = 128;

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
    /// It is of a subscription by office, and holds for later messages too: no node learns of a dismissal.
    #[prost(bool, tag = "3")]
    is_standing: bool,
}

/// A leader's copy of the rows.
#[derive(Debug, Default)]
pub(crate) struct Exclusions {
    rows: BTreeMap<Name, ExclusionRow>,
    by_age: BTreeSet<(u64, Name)>,
    bytes: usize,
}

impl Exclusions {
    fn insert(&mut self, name: Name, row: ExclusionRow) {
        self.remove(name);
        self.bytes += ROW_BYTES + row.readers.size();
        self.by_age.insert((row.at, name));
        self.rows.insert(name, row);
    }

    fn remove(&mut self, name: Name) -> Option<ExclusionRow> {
        let row = self.rows.remove(&name)?;
        self.bytes -= ROW_BYTES + row.readers.size();
        self.by_age.remove(&(row.at, name));
        Some(row)
    }
}

impl Facts<'_> {
    /// Those who may still get a message of a qualified topic that was queued at this stamp; `None` if the node has
    /// excluded nobody since. `subscriber` is as in [`Exclusion`].
    pub fn remaining_readers(&self, topic: &str, subscriber: &str, queued_at: u64) -> Option<Accounts> {
        let name = || name_of(topic, subscriber);
        let row: ExclusionRow = match self.source {
            Source::Step(engine, _) if engine.has_exclusion_since(0) => engine.exclusions.rows.get(&name())?.clone(),
            Source::Rows(rows, slot) => match read_row(rows, &key_of(slot, name())) {
                Ok(row) => row?,
                Err(_) => return Some(Accounts::administrators()),
            },
            Source::Step(..) | Source::Nothing => return None,
        };
        (row.is_standing || queued_at < row.at).then_some(row.readers)
    }
}

impl Engine {
    /// Whether any exclusion has come after this stamp.
    #[inline]
    pub fn has_exclusion_since(&self, stamp: u64) -> bool {
        self.exclusions.bytes > 0 && self.exclusions.by_age.last().is_some_and(|(at, _)| *at > stamp)
    }

    /// Notes that an address has a subscription to a qualified topic, which ends its exclusion. If it has one only as an
    /// administrator, its notifications leave a queue only while it is one.
    pub fn note_subscription(
        &mut self,
        transaction: &mut Transaction,
        (topic, subscriber): (&str, &Jid),
        is_by_office: bool,
        io: &Io<'_>,
    ) {
        let name = || name_of(topic, subscriber.as_str());
        if is_by_office && self.feature_level() >= crate::levels::EXCLUSIONS {
            let row = ExclusionRow {
                at: self.stamp(io).0,
                readers: Accounts::administrators(),
                is_standing: true,
            };
            self.keep_exclusion(transaction, name(), row);
        } else if self.has_exclusion_since(0) {
            self.forget_exclusion(transaction, name());
        }
    }

    /// Takes an exclusion from a node.
    pub(crate) fn exclusion_arrives(&mut self, transaction: &mut Transaction, exclusion: Exclusion, io: &Io<'_>) {
        let (name, readers) = (name_of(&exclusion.topic, &exclusion.subscriber), exclusion.readers);
        let at = match Jid::parse(&exclusion.subscriber) {
            _ if readers.is_everybody() => None,
            _ if exclusion.is_amendment => self.exclusions.rows.get(&name).map(|row| row.at),
            Ok(subscriber) if !self.has_waiting_stanzas(transaction, &subscriber, io) => None,
            _ => Some(self.stamp(io).0),
        };
        let is_standing = false;
        match at {
            Some(at) => self.keep_exclusion(
                transaction,
                name,
                ExclusionRow {
                    at,
                    readers,
                    is_standing,
                },
            ),
            None => self.forget_exclusion(transaction, name),
        }
    }

    /// Reads the exclusions at the start of a term.
    pub(crate) fn load_exclusions(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.exclusions = Exclusions::default();
        let prefix = shard_key(Table::Exclusion, self.own_slot(), &[]);
        for_each_row(io.rows, &prefix, |key, value| {
            // From a slice, so that the copy does not keep a whole page.
            self.exclusions
                .insert(*key.last_chunk()?, ExclusionRow::decode(&value[..]).ok()?);
            Some(())
        })
        .map(drop)
    }

    /// Whether the account of an address has stanzas that are stored, queued or not acknowledged.
    fn has_waiting_stanzas(&self, transaction: &mut Transaction, jid: &Jid, io: &Io<'_>) -> bool {
        let indexes = self.sessions.of_account(jid.bare_str()).iter();
        let mut sessions = indexes.filter_map(|index| self.sessions.get(*index));
        sessions.any(|session| session.drain.is_some() || session.outbound.bytes() > 0)
            || self.stored_count(transaction, &jid.to_bare(), io).messages > 0
    }

    fn keep_exclusion(&mut self, transaction: &mut Transaction, name: Name, row: ExclusionRow) {
        transaction.replace(key_of(self.own_slot(), name), &row);
        self.exclusions.insert(name, row);
        while self.exclusions.bytes > self.config.limits.pubsub.exclusions_bytes_max
            && let Some(&(_, oldest)) = self.exclusions.by_age.first()
        {
            self.forget_exclusion(transaction, oldest);
        }
    }

    fn forget_exclusion(&mut self, transaction: &mut Transaction, name: Name) {
        if self.exclusions.remove(name).is_some() {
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
