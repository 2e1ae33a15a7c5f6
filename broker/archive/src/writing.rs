//! Writes to an archive: a message is appended or replaced, a series is cut, all is deleted.

use prost::Message;

use super::rows::{ArchiveRow, MessageRow, Offset, Series, WEEK, fingerprint, followed_by};
use super::{Archive, ArchiveId, Class, Entry};
use heronry_broker_engine::rows::decode;
use heronry_rows::{Value, Write};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::random::Random;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Archive<'_> {
    /// Appends a message, unless its class is not kept. `writes` are those of the evaluation so far; `with` is
    /// [`Entry::with`].
    pub fn append(
        &self,
        writes: &mut Vec<Write>,
        class: Class,
        stanza: &Stanza,
        with: &Jid,
        random: &mut dyn Random,
    ) -> Result<Option<ArchiveId>, StanzaError> {
        if !self.keeps(class) {
            return Ok(None);
        }
        let mut archive = self.row_after(writes)?;
        let ends = archive.series.iter().map(|series| series.end.at);
        let at = ends.fold(self.now.0, u64::max);
        let stanza = stanza.encode();
        let bytes = stanza.len() as u64;
        let series = match archive.take(class) {
            Some(series) => self.make_room(writes, class, series, bytes)?,
            None => None,
        };
        let mut series = series.unwrap_or_else(|| {
            writes.push(Write::Put(self.expiry_key(class, at), Value::new()));
            let first = Offset {
                at,
                ..Offset::default()
            };
            Series {
                class: class as u32,
                first,
                end: first,
            }
        });

        let mut nonce = [0; 8];
        random.fill(&mut nonce);
        let row = MessageRow {
            stanza,
            with: with.as_str().to_owned(),
            nonce: u64::from_be_bytes(nonce),
            offset: Offset { at, ..series.end },
        };
        writes.push(Write::Put(self.message_key(class, at), row.encode_to_vec().into()));
        let conversation = followed_by(&self.week_prefix(class, at / WEEK), fingerprint(with.bare_str()));
        writes.push(Write::Put(followed_by(&conversation, at), Value::new()));

        series.end = Offset {
            at: at + 1,
            messages: series.end.messages + 1,
            bytes: series.end.bytes + bytes,
        };
        archive.series.push(series);
        writes.push(self.write_of(&archive));
        Ok(Some(row.id(class)))
    }

    /// Replaces a message by `entry.stanza`, such as a tombstone (XEP-0424 §4). Its id, time and address stay (XEP-0313
    /// §3.2).
    ///
    /// # Errors
    /// `item-not-found` when the archive does not have it.
    pub fn replace(&self, writes: &mut Vec<Write>, entry: &Entry) -> Result<(), StanzaError> {
        let ArchiveId { at, class, .. } = entry.id;
        let mut row = self.message_row(class, at.0)?.ok_or_else(StanzaError::item_not_found)?;
        // An append in the same evaluation may have cut it off.
        let archive = self.row_after(writes)?;
        if archive
            .by_class()
            .any(|(of, series)| of == class && series.first.at <= at.0)
        {
            row.stanza = entry.stanza.encode();
            writes.push(Write::Put(self.message_key(class, at.0), row.encode_to_vec().into()));
        }
        Ok(())
    }

    /// Deletes all messages, with a few writes however many they are.
    pub fn delete(&self, writes: &mut Vec<Write>) -> Result<(), StanzaError> {
        let archive = self.row_after(writes)?;
        for (class, series) in archive.by_class() {
            self.cut(writes, class, *series, series.end);
        }
        if !archive.series.is_empty() {
            writes.push(Write::Delete(self.key()));
        }
        Ok(())
    }

    /// Deletes the expired messages of a class, and returns their number.
    pub(super) fn expire(&self, writes: &mut Vec<Write>, class: Class) -> Result<u64, StanzaError> {
        let mut archive = self.row_after(writes)?;
        let Some(series) = archive.take(class) else {
            return Ok(0);
        };
        let first = self.seek(class, &series, self.horizon(class))?;
        archive.series.extend(self.cut(writes, class, series, first));
        writes.push(self.write_of(&archive));
        Ok(first.messages.saturating_sub(series.first.messages))
    }

    /// What remains of a series that has to take `bytes` more.
    fn make_room(
        &self,
        writes: &mut Vec<Write>,
        class: Class,
        series: Series,
        bytes: u64,
    ) -> Result<Option<Series>, StanzaError> {
        let max = self.config.limits.archive.bytes_max as u64;
        let size_from = |first: Offset| series.end.bytes.saturating_sub(first.bytes) + bytes;
        if size_from(series.first) <= max {
            return Ok(Some(series));
        }
        // An eighth goes at once, so that range deletions are rare. Offsets grow with time: a binary search finds
        // where.
        let (mut low, mut high, mut first) = (series.first.at, series.end.at, series.end);
        while low < high {
            let middle = low.midpoint(high);
            match self.seek(class, &series, middle)? {
                found if size_from(found) > max - max / 8 => low = found.at.max(middle) + 1,
                found => (high, first) = (middle, found),
            }
        }
        Ok(self.cut(writes, class, series, first))
    }

    /// Deletes the messages before `first`, and returns the rest of the series if there is one.
    fn cut(&self, writes: &mut Vec<Write>, class: Class, series: Series, first: Offset) -> Option<Series> {
        let (oldest, is_all) = (series.first.at, first == series.end);
        writes.push(Write::DeleteRange(
            self.message_key(class, oldest.min(first.at)),
            self.message_key(class, first.at),
        ));
        let weeks = oldest / WEEK..first.at / WEEK + u64::from(is_all);
        if !weeks.is_empty() {
            writes.push(Write::DeleteRange(
                self.week_prefix(class, weeks.start),
                self.week_prefix(class, weeks.end),
            ));
        }
        writes.push(Write::Delete(self.expiry_key(class, oldest)));
        if is_all {
            return None;
        }
        writes.push(Write::Put(self.expiry_key(class, first.at), Value::new()));
        Some(Series { first, ..series })
    }

    /// The archive's row as the evaluation's own writes leave it.
    fn row_after(&self, writes: &[Write]) -> Result<ArchiveRow, StanzaError> {
        let key = self.key();
        match writes.iter().rfind(|write| *write.key() == key) {
            Some(Write::Put(_, row)) => decode(row.clone()),
            Some(_) => Ok(ArchiveRow::default()),
            None => self.row(),
        }
    }

    fn write_of(&self, archive: &ArchiveRow) -> Write {
        match archive.series.is_empty() {
            true => Write::Delete(self.key()),
            false => Write::Put(self.key(), archive.encode_to_vec().into()),
        }
    }
}
