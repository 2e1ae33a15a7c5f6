//! Store of one evaluation: the shard's rows under the writes that the evaluation has made so far.

use std::collections::BTreeMap;

use prost::Message;

use super::Result;
use heronry_rows::{Key, Rows, Value, Write};
use heronry_xmpp::stanza::StanzaError;

/// Rows that read their own writes. Dropping it discards them.
pub(super) struct Store<'a> {
    /// The rows before the evaluation.
    pub(super) rows: &'a dyn Rows,
    /// `None`: deleted.
    changes: BTreeMap<Key, Option<Value>>,
}

impl<'a> Store<'a> {
    pub(super) fn new(rows: &'a dyn Rows) -> Self {
        Self {
            rows,
            changes: BTreeMap::new(),
        }
    }

    pub(super) fn get<T: Message + Default>(&self, key: &Key) -> Result<Option<T>> {
        let value = match self.changes.get(key) {
            Some(value) => value.clone(),
            None => self.rows.row(key).map_err(unreadable)?,
        };
        value.map(T::decode).transpose().map_err(unreadable)
    }

    /// Up to `limit` rows under `prefix` whose keys continue with something greater than `after`, each with that rest of its key.
    pub(super) fn scan<T: Message + Default>(&self, prefix: &Key, after: &[u8], limit: usize) -> Result<Vec<(Key, T)>> {
        let from = Key::from([prefix, after, &[0][..]].concat());
        let changes = self
            .changes
            .range(from.clone()..)
            .take_while(|(key, _)| key.starts_with(prefix));
        let stored = self
            .rows
            .scan(prefix, &from, limit.saturating_add(changes.clone().count()));
        let mut rows: BTreeMap<Key, Value> = stored.map_err(unreadable)?.into_iter().collect();
        for (key, change) in changes {
            match change {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        let decode =
            |(key, value): (Key, Value)| Ok((key.slice(prefix.len()..), T::decode(value).map_err(unreadable)?));
        rows.into_iter().take(limit).map(decode).collect()
    }

    /// The first `limit` rows under `prefix`.
    pub(super) fn first<T: Message + Default>(&self, prefix: &Key, limit: usize) -> Result<Vec<T>> {
        Ok(self.scan(prefix, &[], limit)?.into_iter().map(|(_, row)| row).collect())
    }

    pub(super) fn put(&mut self, key: Key, row: &impl Message) {
        self.changes.insert(key, Some(row.encode_to_vec().into()));
    }

    pub(super) fn delete(&mut self, key: Key) {
        self.changes.insert(key, None);
    }

    pub(super) fn into_writes(self) -> impl Iterator<Item = Write> + use<> {
        self.changes.into_iter().map(|(key, change)| match change {
            Some(value) => Write::Put(key, value),
            None => Write::Delete(key),
        })
    }
}

/// Logs that a row cannot be read, and returns what the client is told.
pub(super) fn unreadable(error: impl std::fmt::Display) -> StanzaError {
    tracing::error!(%error, "a row of a room cannot be read");
    StanzaError::internal_server_error()
}
