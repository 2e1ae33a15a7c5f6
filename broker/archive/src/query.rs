//! Pages of an archive (XEP-0313 §4). A page costs a few seeks and its own rows, however large the archive is.

use std::ops::Range;

use super::rows::{ArchiveRow, MessageRow, WEEK, fingerprint, followed_by, last_number};
use super::{Archive, ArchiveId, Class, Entry};
use heronry_broker_engine::rows::{decode, unreadable};
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::mam::Query;
use heronry_xmpp::xep::rsm::{Given, Position};

/// Bytes of a result besides the archived message and the query's id, about.
const ENVELOPE_BYTES: usize = 320;

/// Messages of a conversation that are examined for a page of one of its resources. Beyond: the page ends early and is
/// not complete.
const EXAMINED_MAX: usize = 512;

/// Rows that are read at once. A page of large messages ends after a few.
const READ_AHEAD: usize = 26;

/// A page of results.
#[derive(Debug, Default)]
pub(super) struct ResultPage {
    /// Oldest first.
    pub(super) entries: Vec<Entry>,
    pub(super) set: Given,
    /// No message follows in the direction of paging.
    pub(super) is_complete: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    Backward,
}

/// The messages of one series that a page may have, in the direction of paging.
struct Cursor {
    class: Class,
    /// The times that are still to be read.
    unread: Range<u64>,
    /// The times of the next messages, the very next one last, with their rows unless they come from an index.
    ahead: Vec<(u64, Option<Value>)>,
}

impl Archive<'_> {
    /// The message with this id.
    pub fn entry(&self, id: &str) -> Result<Option<Entry>, StanzaError> {
        let Some(id) = ArchiveId::parse(id).filter(|id| id.at.0 >= self.horizon(id.class)) else {
            return Ok(None);
        };
        let row = self.message_row(id.class, id.at.0)?.filter(|row| row.nonce == id.nonce);
        row.map(|row| row.into_entry(id.class)).transpose()
    }

    /// The newest `max` messages from `since` on, oldest first; no more than a page.
    pub fn latest(&self, max: usize, since: Option<Timestamp>) -> Result<Vec<Entry>, StanzaError> {
        let mut query = Query {
            start: since.map(|since| since.0),
            ..Query::default()
        };
        (query.page.max, query.page.position) = (Some(max), Position::Last);
        Ok(self.page(&query)?.entries)
    }

    /// The page that a query asks for.
    ///
    /// # Errors
    /// `item-not-found` for an id that the archive does not have (§4.1.3, §4.3.2), `not-acceptable` for more ids than a
    /// page holds.
    pub(super) fn page(&self, query: &Query) -> Result<ResultPage, StanzaError> {
        let archive = self.row()?;
        let all = self.times(query)?;
        let (times, direction) = match &query.page.position {
            Position::First => (all.clone(), Direction::Forward),
            Position::After(id) => (all.start.max(self.known(id)?.at.0 + 1)..all.end, Direction::Forward),
            Position::Before(id) => (all.start..all.end.min(self.known(id)?.at.0), Direction::Backward),
            Position::Last => (all.clone(), Direction::Backward),
        };
        if !query.ids.is_empty() {
            return self.merge(self.cursors_of_ids(&query.ids, &times)?, query, direction);
        }
        let cursors = archive.by_class().map(|(class, series)| Cursor {
            class,
            unread: times.start.max(series.first.at).max(self.horizon(class))..times.end.min(series.end.at),
            ahead: Vec::new(),
        });
        let mut page = self.merge(cursors.collect(), query, direction)?;
        if query.with.is_none() {
            let before = self.messages_before(&archive, all.start)?;
            let count = |end| {
                self.messages_before(&archive, end)
                    .map(|count| count.saturating_sub(before) as usize)
            };
            page.set.count = Some(count(all.end)?);
            // slixmpp stops at the page whose index and length add up to the count, also when it pages backward.
            if direction == Direction::Forward
                && let (Some((_, index)), Some(first)) = (&mut page.set.first, page.entries.first())
            {
                *index = Some(count(first.id.at.0)?);
            }
        }
        Ok(page)
    }

    /// The times that the filters of a query leave.
    fn times(&self, query: &Query) -> Result<Range<u64>, StanzaError> {
        let mut times = query.start.unwrap_or(0)..query.end.map_or(u64::MAX, |end| end.saturating_add(1));
        if let Some(id) = &query.after_id {
            times.start = times.start.max(self.known(id)?.at.0 + 1);
        }
        if let Some(id) = &query.before_id {
            times.end = times.end.min(self.known(id)?.at.0);
        }
        Ok(times)
    }

    fn known(&self, id: &str) -> Result<ArchiveId, StanzaError> {
        Ok(self.entry(id)?.ok_or_else(StanzaError::item_not_found)?.id)
    }

    /// How many messages were appended before this time or have expired.
    fn messages_before(&self, archive: &ArchiveRow, at: u64) -> Result<u64, StanzaError> {
        let before = |(class, series)| Ok(self.seek(class, series, at.max(self.horizon(class)))?.messages);
        archive.by_class().map(before).sum()
    }

    /// A cursor for each of these messages.
    fn cursors_of_ids(&self, ids: &[String], times: &Range<u64>) -> Result<Vec<Cursor>, StanzaError> {
        let max = self.config.limits.archive.page_messages_max;
        if ids.len() > max {
            return Err(StanzaError::not_acceptable().with_text(format!("a query may have {max} ids")));
        }
        let mut ids = ids.iter().map(|id| self.known(id)).collect::<Result<Vec<_>, _>>()?;
        ids.retain(|id| times.contains(&id.at.0));
        ids.sort_unstable();
        ids.dedup();
        let cursor = |id: ArchiveId| Cursor {
            class: id.class,
            unread: Range::default(),
            ahead: vec![(id.at.0, None)],
        };
        Ok(ids.into_iter().map(cursor).collect())
    }

    /// Fills a page from the cursors, in the order of time.
    fn merge(&self, mut cursors: Vec<Cursor>, query: &Query, direction: Direction) -> Result<ResultPage, StanzaError> {
        let limits = &self.config.limits.archive;
        let max = query.page.max.unwrap_or(usize::MAX).min(limits.page_messages_max);
        let envelope = ENVELOPE_BYTES + query.id.as_ref().map_or(0, String::len);
        let (mut page, mut bytes, mut skipped, mut last) = (ResultPage::default(), 0, 0, None);
        loop {
            let Some(entry) = self.next_entry(&mut cursors, query.with.as_ref(), direction)? else {
                page.is_complete = true;
                break;
            };
            if query.with.as_ref().is_some_and(|with| !self.is_with(&entry, with)) {
                skipped += 1;
                if skipped < EXAMINED_MAX {
                    continue;
                }
                // The next page goes on from here.
                last = Some(entry.id);
                break;
            }
            bytes += entry.stanza.size() + envelope;
            if page.entries.len() == max || (bytes > limits.page_bytes_max && !page.entries.is_empty()) {
                break;
            }
            last = Some(entry.id);
            page.entries.push(entry);
        }
        let mut first = page.entries.first().map(|entry| entry.id).or(last);
        if direction == Direction::Backward {
            page.entries.reverse();
            (first, last) = (last, first);
        }
        page.set.first = first.map(|id| (id.to_string(), None));
        page.set.last = last.map(|id| id.to_string());
        Ok(page)
    }

    /// §4.1.1.
    fn is_with(&self, entry: &Entry, with: &Jid) -> bool {
        if self.is_own_resource(with) {
            return [&entry.stanza.from, &entry.stanza.to]
                .into_iter()
                .flatten()
                .any(|party| party == with);
        }
        entry.with == *with || entry.with.bare_str() == with.as_str()
    }

    /// Whether an address is a resource of the account, or an occupant of the room. The index does not have those.
    pub(super) fn is_own_resource(&self, address: &Jid) -> bool {
        !address.is_bare() && address.bare_str() == self.owner.as_str()
    }

    fn next_entry(
        &self,
        cursors: &mut [Cursor],
        with: Option<&Jid>,
        direction: Direction,
    ) -> Result<Option<Entry>, StanzaError> {
        let indexed = with.filter(|with| !self.is_own_resource(with));
        for cursor in &mut *cursors {
            while cursor.ahead.is_empty() && !cursor.unread.is_empty() {
                self.read_ahead(cursor, indexed, direction)?;
            }
        }
        let cursors = cursors.iter_mut().filter(|cursor| !cursor.ahead.is_empty());
        let time = |cursor: &&mut Cursor| cursor.ahead.last().map(|(at, _)| *at);
        let next = match direction {
            Direction::Forward => cursors.min_by_key(time),
            Direction::Backward => cursors.max_by_key(time),
        };
        let Some((class, (at, row))) = next.and_then(|cursor| Some((cursor.class, cursor.ahead.pop()?))) else {
            return Ok(None);
        };
        let row: MessageRow = match row {
            Some(row) => decode(row)?,
            None => self
                .message_row(class, at)?
                .ok_or_else(|| unreadable("an indexed message is missing"))?,
        };
        row.into_entry(class).map(Some)
    }

    /// Reads on: in the messages, or in one week of the index of an address.
    fn read_ahead(&self, cursor: &mut Cursor, with: Option<&Jid>, direction: Direction) -> Result<(), StanzaError> {
        let Range { start, end } = cursor.unread;
        let (prefix, times) = match with {
            None => (self.message_prefix(cursor.class), start..end),
            Some(with) => {
                let week = if direction == Direction::Forward {
                    start
                } else {
                    end - 1
                } / WEEK;
                let prefix = followed_by(&self.week_prefix(cursor.class, week), fingerprint(with.bare_str()));
                (prefix, start.max(week * WEEK)..end.min((week + 1).saturating_mul(WEEK)))
            }
        };
        let rows = match direction {
            Direction::Forward => self.rows.scan(&prefix, &followed_by(&prefix, times.start), READ_AHEAD),
            Direction::Backward => self
                .rows
                .scan_back(&prefix, &followed_by(&prefix, times.end), READ_AHEAD),
        };
        let timed = |(key, row): (Key, Value)| (last_number(&key), with.is_none().then_some(row));
        let rows = rows.map_err(unreadable)?.into_iter().rev().map(timed);
        cursor.ahead = rows.filter(|(at, _)| times.contains(at)).collect();
        let stopped_at = cursor.ahead.first().filter(|_| cursor.ahead.len() == READ_AHEAD);
        match direction {
            Direction::Forward => cursor.unread.start = stopped_at.map_or(times.end, |(at, _)| at + 1),
            Direction::Backward => cursor.unread.end = stopped_at.map_or(times.start, |(at, _)| *at),
        }
        Ok(())
    }
}
