//! Digests: a subscription with `pubsub#digest` (XEP-0060 §16.4.2) gets several notifications in one message, at
//! intervals.
//!
//! A pending digest is stored in the subscriber's shard, so it survives a failover: a row for each notification, one
//! with their count, and one keyed by the due time. A full digest is sent at once.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::followers::split_followed_key;
use crate::{PubsubService, office};
use heronry_broker_archive::AccountArchives;
use heronry_broker_engine::actors::subscriber::Subscriber;
use heronry_broker_engine::engine::{Awake, Io, Transaction};
use heronry_broker_engine::link::pubsub::{Notify, SubscriberRow};
use heronry_broker_engine::rows::{Deadlines, Due};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// Digests that are sent in one tick.
const DIGESTS: usize = 256;

/// The bytes of slot and table in a subscriber's key, before the name of the subscription.
const KEY_BEGINS: usize = 3;

/// The pending digest of one subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct DigestRow {
    /// The stamp of the last notification that was put here. A new leader delivers notifications again: those up to
    /// this one are known.
    #[prost(uint64, tag = "1")]
    last: u64,
    /// When the digest is sent, in microseconds; 0 if it is empty.
    #[prost(uint64, tag = "2")]
    due: u64,
    #[prost(uint64, tag = "3")]
    notifications: u64,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    /// The node notifies only available resources.
    #[prost(bool, tag = "5")]
    only_available: bool,
}

/// The kinds of digest rows.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Part {
    /// (subscriber): [`DigestRow`].
    Head = 0,
    /// (time, subscriber): nothing.
    Due = 1,
    /// (subscriber, stamp): a message.
    Notification = 2,
}

/// The subscriber in the key of a digest row.
pub fn subscriber_of_digest(key: &[u8]) -> Option<Jid> {
    subscriber_in_digest(key.get(KEY_BEGINS..)?)
}

/// The same for what follows the table in that key.
pub(crate) fn subscriber_in_digest(rest: &[u8]) -> Option<Jid> {
    let (part, rest) = rest.split_first()?;
    let name = match *part {
        part if part == Part::Head as u8 => rest,
        part if part == Part::Due as u8 => rest.get(8..)?,
        part if part == Part::Notification as u8 => rest.split_last_chunk::<8>()?.0.strip_suffix(&[0])?,
        _ => return None,
    };
    split_followed_key(name).map(|(_, _, jid, _)| jid)
}

impl PubsubService<'_> {
    /// Restores a digest row from a backup, under a key of this shard.
    pub(crate) fn restore_digest(&mut self, transaction: &mut Transaction, key: &Key, value: &Value) {
        self.pubsub.digest_deadlines = Deadlines::default();
        let rest = key.get(KEY_BEGINS..).unwrap_or_default();
        transaction.put_bytes(
            shard_key(Table::PubsubDigest, self.engine.own_slot(), rest),
            value.clone(),
        );
    }

    fn digest_key(&self, part: Part, rest: &[&[u8]]) -> Key {
        let rest = [&[part as u8], rest.concat().as_slice()].concat();
        shard_key(Table::PubsubDigest, self.engine.own_slot(), &rest)
    }

    /// The digest of a subscriber, without the changes of the current transaction.
    fn digest(&self, subscriber: &[u8], io: &Io<'_>) -> Option<DigestRow> {
        let row = self.engine.rows(io).row(&self.digest_key(Part::Head, &[subscriber]));
        DigestRow::decode(row.ok()??).ok()
    }

    /// Adds a notification to a subscriber's digest instead of delivering it; `stanza` is its form for that subscriber.
    pub(super) fn add_to_digest(
        &mut self,
        transaction: &mut Transaction,
        notify: &Notify,
        stamp: u64,
        subscriber: &Subscriber,
        stanza: &Stanza,
        io: &Io<'_>,
    ) {
        let Some(name) = subscriber.key.get(KEY_BEGINS..) else {
            return;
        };
        let mut digest = self.digest(name, io).unwrap_or_default();
        if digest.last >= stamp {
            return;
        }
        let stanza = stanza.encode();
        let limits = &self.engine.config().limits.pubsub;
        digest.last = stamp;
        digest.notifications += 1;
        digest.bytes += stanza.len() as u64;
        digest.only_available = notify.only_available;
        let full =
            digest.notifications >= limits.page_entries_max as u64 || digest.bytes >= limits.page_bytes_max as u64;
        let due = match digest.due {
            _ if full => io.now.0.max(1),
            0 => io.now.0.saturating_add(subscriber.options().digest_interval()),
            due => due,
        };
        if due != digest.due {
            if digest.due > 0 {
                transaction.delete(self.digest_key(Part::Due, &[&digest.due.to_be_bytes(), name]));
            }
            let due_key = self.digest_key(Part::Due, &[&due.to_be_bytes(), name]);
            transaction.put_bytes(due_key, Bytes::new());
            self.pubsub.digest_deadlines.note(due);
            digest.due = due;
        }
        let notification = self.digest_key(Part::Notification, &[name, &[0], &stamp.to_be_bytes()]);
        transaction.put_bytes(notification, stanza);
        transaction.put(self.digest_key(Part::Head, &[name]), &digest);
    }

    /// Sends the digests that are due.
    pub(super) fn send_digests(&mut self, io: &mut Io<'_>) {
        if !self.engine.are_all_awake() {
            return;
        }
        let (prefix, rows) = (self.digest_key(Part::Due, &[]), self.engine.rows(io));
        for Due { at, name, key, .. } in self.pubsub.digest_deadlines.due(&prefix, &rows, io.now.0, DIGESTS) {
            if self.digest(&name, io).is_some_and(|digest| digest.due == at) {
                self.send_digest(&name, io);
            } else {
                // No digest is due at this time.
                let mut transaction = Transaction::of_shard();
                transaction.delete(key);
                self.engine.finish(transaction, io);
            }
        }
    }

    /// Sends the digest of a subscriber, unless it is empty.
    fn send_digest(&mut self, name: &[u8], io: &mut Io<'_>) {
        let Some((_, _, jid, _)) = split_followed_key(name) else {
            return;
        };
        // For an account that sleeps, the digest stays in its rows until it is due.
        let Some(jid) = self.engine.if_awake(jid, io) else {
            return;
        };
        // The transaction is the account's, so that deliveries to its sessions leave in the order in which they were
        // numbered.
        let mut transaction = Transaction::of(&jid.to_bare());
        self.deliver_digest(&mut transaction, &jid, name, io);
        if !transaction.writes.is_empty() {
            self.engine.finish(transaction, io);
        }
    }

    fn deliver_digest(&mut self, transaction: &mut Transaction, jid: &Awake<Jid>, name: &[u8], io: &mut Io<'_>) {
        let only_available = self.digest(name, io).is_some_and(|digest| digest.only_available);
        let Some(stanza) = self.take_digest(transaction, name, false, io) else {
            return;
        };
        let stanza = Arc::new(stanza.with_to(jid));
        let subscriber = shard_key(Table::PubsubSubscriber, self.engine.own_slot(), name);
        let subscriber = self.engine.rows(io).row(&subscriber).ok().flatten();
        let subscriber = subscriber
            .and_then(|row| SubscriberRow::decode(row).ok())
            .unwrap_or_default();
        let service = stanza.from.as_ref().map(Jid::to_bare);
        if service.is_some_and(|service| !office::counts(self.engine.config(), &service, jid, &subscriber)) {
            return;
        }
        if self.engine.config().is_foreign(jid) {
            return self.engine.durably(transaction, stanza, io);
        }
        let Some(options) = subscriber.options else {
            return;
        };
        let engine = &mut *self.engine;
        if !only_available && !options.asks_for_presence() {
            if !engine.deliver_from_service::<AccountArchives>(transaction, jid, &stanza, io) {
                let at = self.engine.stamp(io);
                self.undeliverable(transaction, jid, &stanza, at, io);
            }
            return;
        }
        for index in self.shown_as(jid, &options) {
            self.engine.enqueue_durably(transaction, index, Arc::clone(&stanza), io);
        }
    }

    /// Takes a subscriber's digest out of its rows, as one message with the id of its last notification. Unless `all`
    /// is set, the message has only as much as fits, and the rest is due now.
    fn take_digest(&self, transaction: &mut Transaction, name: &[u8], all: bool, io: &Io<'_>) -> Option<Stanza> {
        let digest = self.digest(name, io).filter(|digest| digest.due > 0)?;
        let limits = &self.engine.config().limits.pubsub;
        let waiting = usize::try_from(digest.notifications).unwrap_or(usize::MAX);
        let page = limits.page_entries_max.max(1);
        let most = if all { waiting } else { waiting.min(page) };
        let prefix = self.digest_key(Part::Notification, &[name, &[0]]);
        let rows = self.engine.rows(io).scan(&prefix, &prefix, most).ok()?;
        let (mut stanzas, mut bytes) = (Vec::with_capacity(rows.len()), 0);
        for (key, row) in rows {
            if !all && !stanzas.is_empty() && bytes + row.len() > limits.page_bytes_max {
                break;
            }
            bytes += row.len();
            stanzas.extend(Stanza::decode(row).ok());
            transaction.delete(key);
        }
        let left = digest.notifications.saturating_sub(stanzas.len() as u64);
        let goes_on = left > 0 && !stanzas.is_empty();
        let rest = DigestRow {
            due: if goes_on { digest.due + 1 } else { 0 },
            notifications: left,
            bytes: digest.bytes.saturating_sub(bytes as u64),
            ..digest
        };
        transaction.delete(self.digest_key(Part::Due, &[&digest.due.to_be_bytes(), name]));
        if rest.due > 0 {
            // The sweeper needs no note: it has not passed the earlier deadline that this one replaces.
            let due = self.digest_key(Part::Due, &[&rest.due.to_be_bytes(), name]);
            transaction.put_bytes(due, Bytes::new());
        }
        transaction.put(self.digest_key(Part::Head, &[name]), &rest);
        let id = stanzas.last()?.id.clone()?;
        let (first, others) = stanzas.split_first()?;
        Some(first.with_children_of(others).with_id(id))
    }

    /// A subscriber's pending digest with the last notification of its node appended; `None` if no digest is pending.
    pub(super) fn last_of_digest(
        &self,
        transaction: &mut Transaction,
        subscriptions: &[Subscriber],
        last: &Stanza,
        io: &Io<'_>,
    ) -> Option<Stanza> {
        let digesting = subscriptions.iter().filter(|subscriber| subscriber.options().digest);
        let mut waited = digesting
            .filter_map(|subscriber| self.take_digest(transaction, subscriber.key.get(KEY_BEGINS..)?, true, io));
        let waited = waited.next()?.with_children_of([last]);
        Some(match &last.id {
            Some(id) => waited.with_id(id.clone()),
            None => waited,
        })
    }

    /// Discards the digest of a subscription that has ended.
    pub(super) fn forget_digest(&self, transaction: &mut Transaction, subscriber: &Key, io: &Io<'_>) {
        let Some(name) = subscriber.get(KEY_BEGINS..) else {
            return;
        };
        if self.digest(name, io).is_some() {
            self.take_digest(transaction, name, true, io);
            transaction.delete(self.digest_key(Part::Head, &[name]));
        }
    }

    /// Sends a subscriber's digest at once, because it has turned digests off or its node is gone.
    pub(super) fn end_digest(&mut self, subscriber: &Key, io: &mut Io<'_>) {
        if let Some(name) = subscriber.get(KEY_BEGINS..) {
            self.send_digest(name, io);
        }
    }
}
