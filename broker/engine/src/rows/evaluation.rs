//! Rows of one evaluation of an account, a pubsub node, a room or a thing, and the error for a row that cannot be read.

use prost::Message;

use super::{Overlay, View};
use heronry_rows::{Key, Rows, Value, Write};
use heronry_xmpp::stanza::StanzaError;

/// The result of a read. The error is always [`unreadable`].
type Result<T> = std::result::Result<T, StanzaError>;

/// The shard's rows under the writes that one evaluation has made so far. Dropping it discards the writes.
pub struct EvaluationRows<'a> {
    /// The rows as they were before the evaluation.
    pub before: &'a dyn Rows,
    written: Overlay,
    writes: Vec<Write>,
}

impl<'a> EvaluationRows<'a> {
    /// These rows, without a write yet.
    pub fn new(before: &'a dyn Rows) -> Self {
        Self {
            before,
            written: Overlay::default(),
            writes: Vec::new(),
        }
    }

    /// The same rows, for a function that takes any [`Rows`].
    pub fn view(&self) -> View<'_> {
        self.written.over(self.before)
    }

    /// A row, decoded.
    pub fn read<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>> {
        self.read_bytes(key)?.map(decode).transpose()
    }

    /// A row as it is stored.
    pub fn read_bytes(&self, key: &[u8]) -> Result<Option<Value>> {
        self.written.over(self.before).row(key).map_err(unreadable)
    }

    /// Up to `limit` rows under `prefix`, from `from` on.
    pub fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>> {
        self.view().scan(prefix, from, limit).map_err(unreadable)
    }

    /// Up to `limit` rows under `prefix` before `before`, the last first.
    pub fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>> {
        self.view().scan_back(prefix, before, limit).map_err(unreadable)
    }

    /// Up to `limit` decoded rows whose keys continue `prefix` with something greater than `after`, each with that rest
    /// of its key.
    pub fn page<M: Message + Default>(&self, prefix: &[u8], after: &[u8], limit: usize) -> Result<Vec<(Key, M)>> {
        let rows = self.scan(prefix, &[prefix, after, &[0]].concat(), limit)?;
        let decoded = |(key, value): (Key, Value)| Ok((key.slice(prefix.len()..), decode(value)?));
        rows.into_iter().map(decoded).collect()
    }

    /// The first [page](Self::page), without keys.
    pub fn first<M: Message + Default>(&self, prefix: &[u8], limit: usize) -> Result<Vec<M>> {
        Ok(self.page(prefix, &[], limit)?.into_iter().map(|(_, row)| row).collect())
    }

    /// Creates or replaces a row.
    pub fn put(&mut self, key: Key, row: &impl Message) {
        self.put_bytes(key, row.encode_to_vec().into());
    }

    /// As [`Self::put`], for a row that is encoded already.
    pub fn put_bytes(&mut self, key: Key, value: Value) {
        self.write(Write::Put(key, value));
    }

    /// Removes a row.
    pub fn delete(&mut self, key: Key) {
        self.write(Write::Delete(key));
    }

    /// Adds a write of any kind.
    pub fn write(&mut self, write: Write) {
        self.written.write(0, &write);
        self.writes.push(write);
    }

    /// The writes so far, in the order in which they were made.
    pub fn writes(&self) -> &[Write] {
        &self.writes
    }

    /// All writes, in the order in which they were made.
    pub fn into_writes(self) -> Vec<Write> {
        self.writes
    }

    /// Fewer writes with the same result: the range deletions, then the last write of each row in the order of keys.
    pub fn into_last_writes(mut self) -> Vec<Write> {
        self.writes.retain(|write| matches!(write, Write::DeleteRange(..)));
        self.writes.extend(self.written.into_rows());
        self.writes
    }
}

/// A row, decoded, for a reader that writes nothing.
pub fn read_row<M: Message + Default>(rows: &dyn Rows, key: &[u8]) -> Result<Option<M>> {
    rows.row(key).map_err(unreadable)?.map(decode).transpose()
}

/// The message that a row holds.
pub fn decode<M: Message + Default>(row: Value) -> Result<M> {
    M::decode(row).map_err(|error| unreadable(format_args!("{}: {error}", std::any::type_name::<M>())))
}

/// Logs that the store has failed or a row is damaged, and returns the error for the client: `internal-server-error`.
#[cold]
pub fn unreadable(error: impl std::fmt::Display) -> StanzaError {
    tracing::error!(%error, "a row cannot be read");
    StanzaError::internal_server_error()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::Disk;

    #[test]
    fn last_writes_are_one_for_each_row_in_the_order_of_keys() {
        let (disk, [a, b, c]) = (Disk::default(), ["a", "b", "c"].map(Key::from));
        let mut rows = EvaluationRows::new(&disk);
        rows.put(c.clone(), &1u32);
        rows.write(Write::DeleteRange(a.clone(), b.clone()));
        rows.put(a.clone(), &());
        rows.delete(c.clone());
        let range = Write::DeleteRange(a.clone(), b);
        assert_eq!(
            rows.into_last_writes(),
            [range, Write::Put(a, Value::new()), Write::Delete(c)]
        );
    }

    #[test]
    fn a_damaged_row_is_an_internal_server_error() {
        let error = decode::<u32>(Value::from_static(&[0xff])).unwrap_err();
        assert_eq!(error.condition, StanzaError::internal_server_error().condition);
    }
}
