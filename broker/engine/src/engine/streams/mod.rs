//! The engine's share of streams: the copy of the catalogs, the ends of the shard's parts, and appending
//! (`docs/decisions/0041-streams.md`). Any transaction may append. All else is the service `streams`.
//!
//! - [`Engine::catalogs`](mod@catalogs): the streams, consumers and sinks of all domains;
//! - [`Engine::parts`](mod@parts): where each part begins and ends, and how much of it is committed;
//! - `appending`: how a message becomes a row; [`rows`]: keys and rows;
//! - `tail`: whether a message that an MQTT client sends again is recorded;
//! - [`digests`]: whether a stream with `unique_by` has recorded a message;
//! - [`births`]: the names of Sparkplug's metrics;
//! - [`split`]: what a split does to their rows.

mod appending;
pub mod births;
mod catalogs;
pub mod digests;
mod parts;
pub mod rows;
pub mod split;
mod tail;

pub use appending::{Claim, Entry};
pub use catalogs::{Catalogs, Definition};
pub(crate) use parts::Parts;
pub use parts::{Part, PartId};
pub use rows::{Mark, Stored};
pub use tail::{Inheritance, Lack, Resent, Slice, Tail};

use std::sync::Arc;

use prost::Message as _;

use super::{BatchNo, Engine, Event, Io, Output, Transaction};
use crate::link::streams::{Change, Changing};
use crate::rows::for_each_row;
use crate::tables::{Table, shard_key};
use heronry_rows::RowsError;

/// What the engine knows of streams in one term.
#[derive(Debug, Default)]
pub(super) struct State {
    catalogs: Catalogs,
    parts: Parts,
    /// See [`Record::epoch`](crate::link::streams::Record::epoch).
    epoch: u32,
}

impl Engine {
    /// The catalogs of all domains, with the changes of all finished transactions.
    #[inline]
    pub fn catalogs(&self) -> &Catalogs {
        &self.streams.catalogs
    }

    /// The parts of this shard.
    pub fn parts(&self) -> &Parts {
        &self.streams.parts
    }

    /// As [`Engine::parts`].
    pub fn parts_mut(&mut self) -> &mut Parts {
        &mut self.streams.parts
    }

    /// Loads the catalogs and the parts at the start of a term.
    ///
    /// # Errors
    /// When a row cannot be read. A shard must not lead then, since it would acknowledge publishes without their records.
    pub(super) fn load_streams(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        if !self.config.stream_domains.is_empty() {
            Arc::make_mut(&mut self.config).stream_domains.clear();
        }
        let prefix = shard_key(Table::StreamCatalog, self.own_slot(), &[]);
        for_each_row(io.rows, &prefix, |key, value| {
            let change = Changing::decode(value.clone()).ok()?.change?;
            self.remember_in_catalog(rows::domain_in(key)?, change);
            Some(())
        })?;
        self.streams.epoch = (io.now.0 as u32).max(1);
        self.load_parts(io)
    }

    /// Finds the ends of all parts in the committed rows.
    pub(super) fn load_parts(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let last_at = self.streams.parts.load(&self.meter, io.rows)?;
        self.advance_clock(last_at);
        Ok(())
    }

    /// Deletes the rows of a domain's catalog, of its streams, and of these others. The shard then has to start over.
    pub(super) fn discard_streams(&self, transaction: &mut Transaction, domain: &str, others: Vec<u64>) {
        let bound = |last| {
            crate::tables::key(
                self.own_slot().number(),
                Table::StreamCatalog,
                &[domain.as_bytes(), &[last]],
            )
        };
        transaction
            .writes
            .push(heronry_rows::Write::DeleteRange(bound(0), bound(1)));
        for stream in self.catalogs().of(domain).map(|it| it.stream.id).chain(others) {
            transaction
                .writes
                .extend(rows::deletions(self.id, stream).chain([digests::deletion(self.own_slot(), stream)]));
        }
    }

    /// Puts one entry into the shard's catalog, or removes one. A stream is removed with all rows of its parts, and after
    /// its consumers.
    pub fn change_catalog(&mut self, transaction: &mut Transaction, domain: &str, change: Change) {
        let Some(key) = rows::catalog_key(self.own_slot(), domain, &change) else {
            return;
        };
        let changed = match &change {
            Change::PutStream(stream) => Some((&stream.name, &stream.unique)),
            Change::RemoveStream(name) => Some((name, &None)),
            _ => None,
        };
        if let Some((name, unique)) = changed
            && let Some(former) = self.streams.catalogs.stream(domain, name)
            && former.unique.is_some()
            && former.unique != *unique
        {
            transaction.writes.push(digests::deletion(self.own_slot(), former.id));
        }
        if let Change::RemoveStream(name) = &change
            && let Some(stream) = self.streams.catalogs.stream(domain, name)
        {
            transaction.writes.extend(rows::deletions(self.id, stream.id));
            self.streams.parts.remove(&self.meter, stream.id);
        }
        match change {
            Change::PutStream(_) | Change::PutConsumer(_) | Change::PutSink(_) => {
                transaction.put(key, &Changing::from(change.clone()));
            }
            _ => transaction.delete(key),
        }
        self.remember_in_catalog(domain, change);
    }

    fn remember_in_catalog(&mut self, domain: &str, mut change: Change) {
        match &mut change {
            Change::PutStream(stream) => {
                stream.grow(&self.config.map);
                let founded = self.config.map.founded();
                self.streams.parts.add(domain, stream, (self.id, founded));
                self.advance_clock(stream.id);
            }
            Change::PutConsumer(consumer) => self.advance_clock(consumer.id),
            Change::PutSink(sink) => self.advance_clock(sink.version),
            _ => {}
        }
        let is_of_stream = matches!(change, Change::PutStream(_) | Change::RemoveStream(_));
        self.streams.catalogs.apply(domain, change);
        if is_of_stream {
            self.streams_changed(domain);
        }
        let (has_streams, known) = (
            self.streams.catalogs.of(domain).next().is_some(),
            &self.config.stream_domains,
        );
        if has_streams != known.contains(domain) {
            let known = &mut Arc::make_mut(&mut self.config).stream_domains;
            match has_streams {
                true => known.insert(domain.into()),
                false => known.remove(domain),
            };
        }
    }

    /// Deletes the records of a part up to a mark, which is that of a committed one. Returns how many they were.
    ///
    /// # Errors
    /// When the store cannot be read; nothing is deleted then.
    pub fn cut_part(&mut self, id: PartId, through: Mark, io: &mut Io<'_>) -> Result<u64, RowsError> {
        let mut transaction = Transaction::of_shard();
        let parts = &mut self.streams.parts;
        let records = parts.cut(&self.meter, &mut transaction, id, through, io.rows)?;
        self.forget_births(&mut transaction, id, io);
        self.finish(transaction, io);
        Ok(records)
    }

    /// Notes that the batches up to `batch` are committed. Returns the parts that have grown and are
    /// [awaited](Parts::await_records).
    pub(super) fn records_committed(&mut self, batch: BatchNo, io: &mut Io<'_>) -> Vec<PartId> {
        let (records, woken) = self.streams.parts.committed(&self.meter, batch);
        if records > 0 {
            io.out.push(Output::Count(Event::Stream("appended", records)));
        }
        woken
    }
}
