//! Entries of a pair's queue: stanzas in order, of which the first are under way on a stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::Transaction;
use crate::engine::session::{Item, QueueRow, Receipt};
use crate::link::{Addressee, Delivery};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::stanza::Stanza;

/// Bytes that an entry counts besides its stanza.
const ENTRY_BYTES: usize = 256;

/// A stanza that the remote server has not acknowledged.
#[derive(Debug)]
pub(super) struct Entry {
    /// Its stamp is the number of its delivery and the key of its row.
    pub(super) item: Item,
    /// The sender that keeps the stanza until it is answered.
    pub(super) owed: Option<(Receipt, u64)>,
    /// When it entered the queue in this term.
    pub(super) since: Duration,
    /// It has a row.
    pub(super) stored: bool,
    /// The transaction that caused it is committed.
    pub(super) ready: bool,
}

/// The entries of a pair, oldest first.
#[derive(Debug, Default)]
pub(super) struct Entries {
    all: VecDeque<Entry>,
    bytes: usize,
    /// How many were given to the current stream, and their bytes.
    sent: usize,
    sent_bytes: usize,
    /// How many of the first have no sender that waits.
    answered: usize,
}

/// The bytes that a stanza counts against the limits.
pub(super) fn weight(stanza: &Stanza) -> usize {
    stanza.size() + ENTRY_BYTES
}

impl Entry {
    pub(super) fn key(&self, own: OwnSlot) -> Key {
        shard_key(Table::FederationQueue, own, &self.item.at.0.to_be_bytes())
    }

    /// Writes its row. Its sender may forget it once that is committed.
    pub(super) fn store(&mut self, transaction: &mut Transaction, own: OwnSlot) {
        self.stored = true;
        transaction.put(self.key(own), &QueueRow::new(&self.item, false));
        if let Some((receipt, _)) = self.owed.take() {
            transaction.answer(receipt, Vec::new());
        }
    }
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += weight(&entry.item.stanza);
        self.all.push_back(entry);
    }

    /// Takes the oldest entry if it is `done`.
    pub(super) fn pop_if(&mut self, done: impl FnOnce(&Entry) -> bool) -> Option<Entry> {
        let entry = self.all.pop_front_if(|entry| done(entry))?;
        let bytes = weight(&entry.item.stanza);
        self.bytes -= bytes;
        self.answered = self.answered.saturating_sub(1);
        if self.sent > 0 {
            self.sent -= 1;
            self.sent_bytes -= bytes;
        }
        Some(entry)
    }

    pub(super) fn mark_ready(&mut self, at: Timestamp) {
        if let Ok(index) = self.all.binary_search_by_key(&at.0, |entry| entry.item.at.0) {
            self.all[index].ready = true;
        }
    }

    /// The oldest entry whose sender waits.
    pub(super) fn first_unanswered(&mut self) -> Option<&mut Entry> {
        while self.all.get(self.answered)?.owed.is_none() {
            self.answered += 1;
        }
        self.all.get_mut(self.answered)
    }

    /// The next stanza for the stream, while less than `window_bytes` are under way.
    pub(super) fn next_delivery(&mut self, window_bytes: usize) -> Option<Delivery> {
        let entry = self.all.get(self.sent)?;
        if !entry.ready || self.sent_bytes >= window_bytes {
            return None;
        }
        let Item { origin, at, stanza } = &entry.item;
        self.sent += 1;
        self.sent_bytes += weight(stanza);
        Some(Delivery {
            seq: at.0,
            origin: *origin,
            at: *at,
            stanza: Arc::clone(stanza),
            to: Addressee::Named,
        })
    }

    /// Forgets what was given to the stream, and returns the stamp of the last of it.
    pub(super) fn rewind(&mut self) -> Option<Timestamp> {
        self.sent_bytes = 0;
        let last = std::mem::take(&mut self.sent).checked_sub(1)?;
        self.all.get(last).map(|entry| entry.item.at)
    }
}
