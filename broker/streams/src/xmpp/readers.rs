//! Reads of accounts, without a consumer.
//!
//! A *round* asks all parts for a page and merges the pages by time. When a round finds nothing and the read may wait,
//! the parts wait for it, and the first page that one of them has ends that round.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::records::{self, Batch, Fit};
use super::rows::{self, READER, ReaderRow, Waiting};
use super::{Asking, Sender, XmppService, error_of, part_is_silent};
use crate::checks;
use crate::checks::no_stream;
use crate::members::rights;
use heronry_broker_engine::engine::rights::Party;
use heronry_broker_engine::engine::{Effect, Io, Transaction};
use heronry_broker_engine::link::streams as link;
use heronry_broker_engine::link::streams::{PartPage, PartRead, PeerBody, Position, Record, RecordId, StopRead};
use heronry_broker_engine::link::{SessionId, ShardId};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::streams::{Page, Read, Start};

/// How long after its wait a read goes on through records that it does not get, in microseconds.
const SEARCH_TIME: u64 = 1_000_000;

/// Microseconds after which a read that waits for slow shards is looked at again.
const LOOK_AGAIN: u64 = 1_000_000;

/// Records that each part is asked for, unless fewer are wanted or its share is greater.
const SHARE_MIN: u32 = 128;

/// Readers that one tick looks at.
const TICKED_MAX: usize = 256;

/// Rows that one tick deletes.
const FORGOTTEN_MAX: usize = 4096;

/// A read that is not answered.
#[derive(Debug)]
pub(super) struct Reader {
    session: SessionId,
    row: ReaderRow,
    /// The id of its stream.
    stream: u64,
    /// The shard of each part.
    shards: Vec<ShardId>,
    /// It has a row, and its frame is done.
    is_saved: bool,
    /// The parts wait for a record in this round.
    waits: bool,
    /// The parts that have not answered in this round, and the pages of the others.
    open: BTreeSet<u32>,
    pages: BTreeMap<u32, link::Page>,
    /// Its entry among the timers.
    due: u64,
}

impl XmppService<'_> {
    pub(super) fn read(&mut self, asking: &Asking<'_>, mut read: Read, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let (sender, frame) = (asking.sender, asking.frame);
        let mut readers = self
            .ids_of(sender.id)
            .filter_map(|id| self.streams.xmpp.readers.get(&id));
        let is_known = asking.is_repeat && readers.any(|reader| reader.row.frame == frame);
        drop(readers);
        if is_known {
            self.engine.finish(asking.transaction(), io);
            return Ok(());
        }
        self.check_room(sender.id)?;
        checks::filters(&mut read.filters, &self.engine.config().limits.streams).map_err(error_of)?;
        let parts = self.stream_for(sender, &read.stream, io)?.1.len() as u32;
        let mut position = match read.from {
            Start::Beginning => Position::default(),
            Start::End => Position {
                at: 0,
                parts: (0..parts).map(|part| (part, u64::MAX)).collect(),
            },
            Start::Time(time) => Position::before(time),
            Start::Position(text) => text.parse().map_err(|_| {
                let text = "a read begins at `beginning`, `end`, a time, or a position that the stream has given out";
                StanzaError::bad_request().with_text(text)
            })?,
        };
        position.parts.retain(|part, _| *part < parts);
        let row = ReaderRow {
            stream: read.stream,
            position,
            filters: read.filters,
            has_positions: read.has_positions,
            frame,
            waiting: Waiting::new(asking, &Page::envelope(None), read.max, read.wait, io),
        };
        self.add_reader(sender, row, false, io);
        Ok(())
    }

    /// Makes a reader of a former leader's row; `None` if it has had its answer.
    pub(super) fn read_again(&mut self, sender: &Sender, row: ReaderRow, io: &mut Io<'_>) -> Option<()> {
        (!self.has_answer(sender, row.frame)).then(|| self.add_reader(sender, row, true, io))
    }

    fn add_reader(&mut self, sender: &Sender, row: ReaderRow, is_saved: bool, io: &mut Io<'_>) {
        let reader = Reader {
            session: sender.id,
            row,
            stream: 0,
            shards: Vec::new(),
            is_saved,
            waits: false,
            open: BTreeSet::new(),
            pages: BTreeMap::new(),
            due: 0,
        };
        let id = self.engine.stamp(io).0;
        self.streams.xmpp.readers.insert(id, reader);
        self.streams.xmpp.by_session.insert((sender.id, id));
        self.begin_round(sender, id, false, io);
    }

    /// A stream's id and the shards of its parts, if the session may read it now.
    fn stream_for(&self, sender: &Sender, stream: &str, io: &mut Io<'_>) -> Result<(u64, Vec<ShardId>), StanzaError> {
        let found = self.engine.catalogs().stream(sender.full.domain(), stream);
        let found = found.ok_or_else(|| error_of(no_stream(stream)))?;
        rights::admit_reader(self.engine, &sender.subject(), stream, io).map_err(error_of)?;
        let shard_of = |part| found.shard_of(part, self.engine.config().map.founded());
        Ok((found.id, (0..found.parts).map(shard_of).collect()))
    }

    fn begin_round(&mut self, sender: &Sender, id: u64, waits: bool, io: &mut Io<'_>) {
        let Some(reader) = self.streams.xmpp.readers.get(&id) else {
            return;
        };
        let (stream, shards) = match self.stream_for(sender, &reader.row.stream, io) {
            Ok(found) => found,
            Err(error) => return self.end_read(sender, id, |waiting| waiting.error(&error), io),
        };
        let patience = self.engine.config().limits.forward_timeout.as_micros() as u64;
        let until = reader.row.waiting.until.max(io.now.0);
        self.set_timer(id, until + patience);
        let parts = shards.len() as u32;
        if let Some(reader) = self.streams.xmpp.readers.get_mut(&id) {
            (reader.stream, reader.waits, reader.open) = (stream, waits, (0..parts).collect());
            reader.shards = shards;
        }
        for part in 0..parts {
            self.ask_part(id, part, io);
        }
    }

    fn ask_part(&mut self, id: u64, part: u32, io: &Io<'_>) {
        let reader = self.streams.xmpp.readers.get(&id);
        let Some((reader, sender)) = reader.and_then(|reader| Some((reader, self.sender(reader.session)?))) else {
            return;
        };
        let ReaderRow { position, waiting, .. } = &reader.row;
        let share = 2 * waiting.max / (reader.open.len() + reader.pages.len()) as u32;
        let wait = if reader.waits { waiting.left(io) } else { Duration::ZERO };
        let read = link::Read {
            stream: reader.row.stream.clone(),
            part,
            after: position.of_part(part),
            limit: waiting.max.min(share.max(SHARE_MIN)).max(1),
            wait: wait.as_micros().div_ceil(1000) as u32,
            topics: reader.row.filters.clone(),
            ..link::Read::default()
        };
        let request = PartRead {
            reader: id,
            domain: sender.full.domain().to_owned(),
            read,
            bytes: records::batch_bytes(self.engine),
        };
        self.tell_part(id, part, PeerBody::Read(Box::new(request)));
    }

    fn tell_part(&mut self, id: u64, part: u32, body: PeerBody) {
        let reader = self.streams.xmpp.readers.get(&id);
        if let Some(shard) = reader.and_then(|reader| reader.shards.get(part as usize)) {
            self.engine.defer(Effect::Peer(*shard, body.into()));
        }
    }

    /// Asks a shard's new leader what the former one has not answered.
    pub(crate) fn peer_leads(&mut self, peer: ShardId, io: &Io<'_>) {
        let readers = self.streams.xmpp.readers.iter();
        let open = readers.flat_map(|(id, reader)| {
            let is_its = move |part: &&u32| reader.shards.get(**part as usize) == Some(&peer);
            reader.open.iter().filter(is_its).map(move |part| (*id, *part))
        });
        for (id, part) in Vec::from_iter(open) {
            self.ask_part(id, part, io);
        }
    }

    /// Takes a part's answer. One to an earlier round counts as well, if it has the same beginning.
    pub(crate) fn page_arrives(&mut self, page: PartPage, io: &mut Io<'_>) {
        let PartPage {
            reader: id,
            part,
            after,
            answer,
        } = page;
        let reader = self.streams.xmpp.readers.get(&id);
        let reader = reader.filter(|reader| reader.open.contains(&part) && reader.row.position.of_part(part) == after);
        let Some(sender) = reader.and_then(|reader| self.sender(reader.session)) else {
            return;
        };
        let answer = answer.unwrap_or_default();
        let (Some(page), Some(reader)) = (answer.page, self.streams.xmpp.readers.get_mut(&id)) else {
            let error = answer.refusal.map_or_else(part_is_silent, error_of);
            return self.end_read(&sender, id, |waiting| waiting.error(&error), io);
        };
        reader.open.remove(&part);
        reader.pages.insert(part, page);
        if reader.waits || reader.open.is_empty() {
            self.end_round(&sender, id, io);
        }
    }

    fn end_round(&mut self, sender: &Sender, id: u64, io: &mut Io<'_>) {
        self.stop_parts(id);
        let takes_records = self.takes_records(sender);
        let Some(reader) = self.streams.xmpp.readers.get_mut(&id) else {
            return;
        };
        let (pages, row) = (std::mem::take(&mut reader.pages), &mut reader.row);
        let has_more = pages.values().any(|page| page.has_more || !page.records.is_empty());
        let mut batch = Batch::new(self.engine, if takes_records { row.waiting.max as usize } else { 0 });
        merge(&mut row.position, pages, |record, after| {
            let party = Party::named(sender.full.as_str(), sender.identity.as_deref());
            let Some(permit) = rights::may_read(self.engine, &party, &record, io) else {
                return true;
            };
            let mut record = records::of(&permit, record);
            record.position = row.has_positions.then(|| after.to_string());
            let mut fit = batch.add(&record);
            if matches!(fit, Fit::Never) {
                record.is_too_large = true;
                fit = batch.add(&record);
            }
            matches!(fit, Fit::Yes)
        });
        let searches = has_more && row.waiting.max > 0;
        let (stream, position) = (row.stream.clone(), row.position.to_string());
        if !batch.is_empty() || io.now.0 >= row.waiting.until + if searches { SEARCH_TIME } else { 0 } {
            let page = self
                .stream_for(sender, &stream, io)
                .map(|_| batch.into_page(Some(position)));
            let reply = |waiting: &Waiting| match &page {
                Ok(page) => waiting.result(Some(page)),
                Err(error) => waiting.error(error),
            };
            return self.end_read(sender, id, reply, io);
        }
        if (io.now.0 < row.waiting.until || !takes_records) && !std::mem::replace(&mut reader.is_saved, true) {
            let mut transaction = sender.transaction();
            transaction.put(rows::key(self.engine, READER, sender.id, row.frame), row);
            transaction.cause(Effect::Done(sender.id, row.frame));
            self.engine.finish(transaction, io);
        }
        match takes_records {
            true => self.begin_round(sender, id, !has_more, io),
            false => self.set_timer(id, io.now.0),
        }
    }

    /// Goes on with the readers whose session was full, and fails those for which a part has not answered.
    pub(super) fn tick_readers(&mut self, io: &mut Io<'_>) {
        let due = self.streams.xmpp.timers.extract_if(..=(io.now.0, u64::MAX), |_| true);
        for (_, id) in Vec::from_iter(due.take(TICKED_MAX)) {
            let reader = self.streams.xmpp.readers.get(&id);
            match reader.and_then(|reader| Some((self.sender(reader.session)?, reader.open.is_empty()))) {
                Some((sender, true)) => self.begin_round(&sender, id, false, io),
                Some((_, false)) if self.awaits_only_slow_parts(id) => self.set_timer(id, io.now.0 + LOOK_AGAIN),
                Some((sender, false)) => self.end_read(&sender, id, |waiting| waiting.error(&part_is_silent()), io),
                None => {}
            }
        }
    }

    /// Whether the shards of all parts that have not answered a reader make progress.
    fn awaits_only_slow_parts(&self, id: u64) -> bool {
        self.streams.xmpp.readers.get(&id).is_some_and(|reader| {
            let mut shards = reader.open.iter().filter_map(|part| reader.shards.get(*part as usize));
            shards.all(|shard| self.engine.makes_progress(*shard))
        })
    }

    /// Deletes the rows of the reads whose answers have arrived.
    pub(super) fn forget_readers(&mut self, io: &mut Io<'_>) {
        let answered = &mut self.streams.xmpp.answered;
        if answered.is_empty() {
            return;
        }
        let mut transaction = Transaction::of_shard();
        for (session, frame) in Vec::from_iter(answered.drain(..answered.len().min(FORGOTTEN_MAX))) {
            match self.is_answer_under_way(session, frame) {
                true => self.streams.xmpp.answered.push_back((session, frame)),
                false => transaction.delete(rows::key(self.engine, READER, session, frame)),
            }
        }
        self.engine.finish(transaction, io);
    }

    fn set_timer(&mut self, id: u64, due: u64) {
        let state = &mut self.streams.xmpp;
        if let Some(reader) = state.readers.get_mut(&id) {
            state.timers.remove(&(std::mem::replace(&mut reader.due, due), id));
            state.timers.insert((due, id));
        }
    }

    /// Answers a read. Its row stays until a tick finds the answer at the edge.
    fn end_read(&mut self, sender: &Sender, id: u64, reply: impl FnOnce(&Waiting) -> Stanza, io: &mut Io<'_>) {
        let Some(row) = self.remove_reader(id) else {
            return;
        };
        let mut transaction = sender.transaction();
        self.answer(&mut transaction, sender, row.frame, reply(&row.waiting), io);
        transaction.cause(Effect::Done(sender.id, row.frame));
        self.engine.finish(transaction, io);
    }

    pub(super) fn remove_reader(&mut self, id: u64) -> Option<ReaderRow> {
        self.stop_parts(id);
        let state = &mut self.streams.xmpp;
        let reader = state.readers.remove(&id)?;
        state.timers.remove(&(reader.due, id));
        state.by_session.remove(&(reader.session, id));
        if reader.is_saved {
            state.answered.push_back((reader.session, reader.row.frame));
        }
        Some(reader.row)
    }

    /// Tells the parts that still wait for a reader that its round is over.
    fn stop_parts(&mut self, id: u64) {
        let Some(reader) = self.streams.xmpp.readers.get_mut(&id) else {
            return;
        };
        let (open, waits, stream) = (std::mem::take(&mut reader.open), reader.waits, reader.stream);
        for part in open.into_iter().filter(|_| waits) {
            self.tell_part(
                id,
                part,
                PeerBody::StopRead(StopRead {
                    reader: id,
                    stream,
                    part,
                }),
            );
        }
    }
}

/// Offers the records of the parts' pages in the order of their times, each with the position after it, until one is
/// not taken. Those that a part with more to read could precede are left for the next round. Moves the position past all
/// that was taken.
fn merge(position: &mut Position, pages: BTreeMap<u32, link::Page>, mut take: impl FnMut(Record, &Position) -> bool) {
    let unfinished = pages.iter().filter(|(_, page)| page.has_more);
    let horizon = unfinished
        .map(|(part, page)| RecordId {
            at: page.through,
            part: *part,
        })
        .min();
    let (mut records, mut ends) = (Vec::new(), Vec::new());
    for (part, page) in pages {
        if position.of_part(part) == u64::MAX {
            position.parts.insert(part, page.through);
        }
        ends.push(RecordId { at: page.through, part });
        records.extend(page.records);
    }
    records.sort_by_key(Record::id);
    let mut has_stopped = false;
    for record in records {
        let (id, mut after) = (record.id(), position.clone());
        after.pass(id);
        if !has_stopped && horizon.is_none_or(|horizon| id <= horizon) && take(record, &after) {
            *position = after;
        } else {
            has_stopped = true;
            ends.retain(|end| end.part != id.part);
        }
    }
    for end in ends {
        position.pass(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times that are taken of two pages, and the position of each part afterwards.
    fn merged(pages: [(&[u64], u64, bool); 2], max: usize) -> (Vec<u64>, [u64; 2]) {
        let pages = (0..).zip(pages).map(|(part, (times, through, has_more))| {
            let record = |at: &u64| Record {
                at: *at,
                part,
                ..Record::default()
            };
            let records = times.iter().map(record).collect();
            (
                part,
                link::Page {
                    records,
                    through,
                    has_more,
                    parts: 0,
                },
            )
        });
        let (mut position, mut taken) = (Position::default(), Vec::new());
        merge(&mut position, pages.collect(), |record, _| {
            taken.push(record.at);
            taken.len() <= max
        });
        taken.truncate(max);
        (taken, [0, 1].map(|part| position.of_part(part)))
    }

    #[test]
    fn pages_are_merged_by_time_and_no_record_is_passed_over() {
        assert_eq!(
            merged([(&[1, 4], 9, false), (&[2, 3], 3, false)], 9),
            (vec![1, 2, 3, 4], [9, 3])
        );
        assert_eq!(
            merged([(&[1, 4], 9, false), (&[2, 3], 3, false)], 2),
            (vec![1, 2], [1, 2])
        );
        assert_eq!(merged([(&[1, 4], 9, false), (&[2], 3, true)], 9), (vec![1, 2], [1, 3]));
        assert_eq!(merged([(&[4], 4, false), (&[], 3, true)], 9), (vec![], [0, 3]));
    }
}
