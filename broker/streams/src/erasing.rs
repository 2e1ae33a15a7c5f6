//! Erasure in streams: records, dead letters and births become blanks, so that positions and counts stay as they are. The
//! list of erasures is here too (`docs/decisions/0062-erasure.md`).

use bytes::Bytes;

use super::{StreamsService, index};
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::streams::births::BirthRows;
use heronry_broker_engine::engine::streams::rows::{self, part_in, part_key, time_in};
use heronry_broker_engine::engine::streams::{Part, Stored};
use heronry_broker_engine::engine::{Event, Io, Output, Transaction};
use heronry_broker_engine::erasure::{Erasing, Erasure, SOURCES_MAX, Step, mark_key};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::policy::FIRST_SHARD;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Rows that are read at once.
const ROWS: usize = 32;

/// A slice ends after so many rows, or so many bytes of payloads.
const SLICE: (usize, usize) = (1024, 2 << 20);

/// Erasures in a page of their list.
const PAGE: usize = 100;

/// The search of one slice in a part.
struct Search {
    erasure: Erasure,
    step: Step,
    shard: ShardId,
    part: Part,
    /// The key of the last row that was looked at; empty at the beginning of the part.
    after: Key,
}

impl StreamsService<'_> {
    /// Answers a step of an erasure, and returns whether it is one of this service.
    pub(super) fn erase(&mut self, ticket: u64, request: &Erasing, io: &mut Io<'_>) -> bool {
        let (mut transaction, erasure) = (Transaction::of_shard(), &request.erasure);
        let mut found = Ok(Browsed::default());
        match request.step() {
            Step::Await | Step::Items | Step::Retained | Step::Topics => return false,
            Step::List => found = self.erasures(erasure.domain(), &request.from, io),
            Step::Note => transaction.put(erasure_key(erasure.domain(), &erasure.place()), erasure),
            Step::Mark => {
                self.streams.consumers.drop_backlogs();
                transaction.put(mark_key(self.engine.id()), &self.engine.stamp(io).0);
            }
            Step::Records | Step::Copies | Step::DeadLetters | Step::Births if request.keys.is_empty() => {
                self.search_part(ticket, request, io);
                return true;
            }
            Step::Records | Step::Copies | Step::DeadLetters | Step::Births => {
                let blanked = request
                    .keys
                    .iter()
                    .try_for_each(|key| self.blank(&mut transaction, erasure, key, io));
                found = blanked.and(found);
                io.out
                    .push(Output::Count(Event::Stream("erased", request.keys.len() as u64)));
            }
        }
        self.engine
            .answer_browse(transaction, ticket, found.map_err(unreadable), io);
        true
    }

    /// Deletes the erasures of a removed domain.
    pub(super) fn forget_erasures(&mut self, domain: &str, io: &mut Io<'_>) -> Result<(), RowsError> {
        if self.engine.id() == FIRST_SHARD && !self.erasures(domain, &[], io)?.replies.is_empty() {
            let mut transaction = Transaction::of_shard();
            transaction.writes.push(Write::DeleteRange(
                erasure_key(domain, &[]),
                erasure_key(domain, &[0xff]),
            ));
            self.engine.finish(transaction, io);
        }
        Ok(())
    }

    fn erasures(&self, domain: &str, from: &[u8], io: &Io<'_>) -> Result<Browsed, RowsError> {
        let prefix = erasure_key(domain, &[]);
        let rows = self
            .engine
            .rows(io)
            .scan(&prefix, &erasure_key(domain, from), PAGE + 1)?;
        Ok(Browsed {
            next: rows.get(PAGE).map(|(key, _)| key.slice(prefix.len()..)),
            replies: rows.into_iter().take(PAGE).map(|(_, row)| row).collect(),
            ..Browsed::default()
        })
    }

    /// The cursor is a key in a part, or the prefix of a part that is not begun.
    fn search_part(&mut self, ticket: u64, request: &Erasing, io: &mut Io<'_>) {
        let (shard, first) = (self.engine.id(), part_in(&request.from));
        let streams = self.engine.catalogs().of(request.erasure.domain());
        let parts = streams.flat_map(|it| self.engine.parts().of(it.stream.id));
        let mut parts = Vec::from_iter(parts.filter(|part| Some(part.id) >= first));
        parts.sort_unstable_by_key(|part| part.id);
        let beginning = |part: &Part| part_key(Table::StreamRecord, shard, part.id, &[]);
        let Some(mut part) = parts.first().copied().cloned() else {
            return self
                .engine
                .answer_browse(Transaction::of_shard(), ticket, Ok(Browsed::default()), io);
        };
        let next_part = parts.get(1).copied().map(beginning);
        // The scan waits for all batches so far.
        part.committed = part.head;
        let goes_on = first == Some(part.id) && request.from != beginning(&part);
        let search = Search {
            erasure: request.erasure.clone(),
            step: request.step(),
            shard,
            part,
            after: if goes_on { request.from.clone() } else { Key::new() },
        };
        self.engine
            .browse_in_slices(ticket, Browsed::default(), io, move |rows, found| {
                let last = match search.step {
                    Step::Births => search.births(rows, &mut found.replies),
                    _ => search.records(rows, found),
                };
                found.next = last.map_err(unreadable)?.or_else(|| next_part.clone());
                Ok(true)
            });
    }

    /// Leaves alone what retention has deleted since the search, and what is too late for the erasure.
    fn blank(&self, transaction: &mut Transaction, erasure: &Erasure, key: &Key, io: &Io<'_>) -> Result<(), RowsError> {
        let Some((part, at)) = part_in(key)
            .and_then(|id| self.engine.parts().get(id))
            .zip(time_in(key))
            .filter(|(_, at)| erasure.before.is_none_or(|before| *at < before))
        else {
            return Ok(());
        };
        let (shard, id) = (self.engine.id(), part.id);
        if Table::of_key(key) == Some(Table::StreamBirth) {
            let row = self.engine.rows(io).row(key)?.unwrap_or_default();
            let writes = BirthRows { shard, id }.erased((key, &row), erasure);
            transaction.writes.extend(writes.into_iter().flatten());
        } else if let Some(blank) = io
            .rows
            .row(key)?
            .filter(|_| at > part.floor.at)
            .and_then(|row| rows::erased(&row))
        {
            transaction.put_bytes(key.clone(), blank);
            let entry = part_key(Table::StreamDeadLetter, shard, id, &at.to_be_bytes());
            if io.rows.row(&entry)?.is_some() {
                transaction.delete(entry);
            }
        }
        Ok(())
    }
}

impl Search {
    /// Adds the keys of the records to erase. Returns the last key that was looked at, unless that ends the part.
    fn records(&self, rows: &dyn Rows, answer: &mut Browsed) -> Result<Option<Key>, RowsError> {
        let Self { erasure, part, .. } = self;
        let key = |at: u64| part_key(Table::StreamRecord, self.shard, part.id, &at.to_be_bytes());
        let (mut after, mut size) = (time_in(&self.after).unwrap_or_default(), (0, 0));
        let mut take = |Stored { record, .. }| {
            let message = &record.message;
            let is_of_step = !record.is_erased() && record.dead_letter.is_some() == (self.step == Step::DeadLetters);
            if is_of_step && erasure.takes(&record.publisher, &message.topic, || message.clone()) {
                answer.replies.push(key(record.at));
                erasure.note_source(&record.publisher, &message.topic, answer);
            }
            size = (size.0 + 1, size.1 + message.payload.len());
            size.0 < SLICE.0 && size.1 < SLICE.1 && answer.publications.len() < SOURCES_MAX
        };
        after = match self.step {
            Step::Records if erasure.topics.is_empty() => {
                index::records_after(part, rows, &erasure.account, after, take)?
            }
            Step::Copies => index::records_after(part, rows, erasure.domain(), after, take)?,
            step => loop {
                let found = match step {
                    Step::DeadLetters => part.read_dead_letters(rows, after, ROWS)?,
                    _ => part.read(rows, after, ROWS)?,
                };
                if found.is_empty() {
                    return Ok(None);
                }
                if !found
                    .into_iter()
                    .inspect(|stored| after = stored.mark.at)
                    .all(&mut take)
                {
                    break after;
                }
            },
        };
        Ok((after < part.committed.at).then(|| key(after)))
    }

    /// As [`Self::records`].
    fn births(&self, rows: &dyn Rows, keys: &mut Vec<Bytes>) -> Result<Option<Key>, RowsError> {
        let (shard, id) = (self.shard, self.part.id);
        let births = BirthRows { shard, id };
        let (prefix, from) = (births.publishers(), Key::from([&self.after[..], &[0]].concat()));
        let found = rows.scan(&prefix, (&from).max(&prefix), SLICE.0)?;
        let own = found
            .iter()
            .filter(|(key, row)| births.erased((key, row), &self.erasure).is_some());
        keys.extend(own.map(|(key, _)| key.clone()));
        Ok(found.get(SLICE.0 - 1).map(|(key, _)| key.clone()))
    }
}

/// Takes the erasures out of the rows of a backup. The marks of its shards are about other disks.
pub(super) fn restore(transaction: &mut Transaction, rows: &mut Vec<&(Key, Value)>) {
    for (key, row) in rows.extract_if(.., |(key, _)| Table::of_key(key) == Some(Table::Erasure)) {
        if key.len() > mark_key(FIRST_SHARD).len() {
            transaction.put_bytes(OwnSlot::lasting(FIRST_SHARD).rebase(key), row.clone());
        }
    }
}

fn erasure_key(domain: &str, rest: &[u8]) -> Key {
    shard_key(
        Table::Erasure,
        OwnSlot::lasting(FIRST_SHARD),
        &[domain.as_bytes(), &[0], rest].concat(),
    )
}
