//! The engine's share of streams: the copy of the catalogs, the ends of the shard's parts, and appending
//! (`docs/decisions/0041-streams.md`). Any transaction may append. All else is the service `streams`.
//!
//! - [`catalogs`](mod@catalogs): the streams, consumers and sinks of all domains;
//! - [`parts`](mod@parts): where each part begins and ends, and how much of it is committed;
//! - `appending`: how a message becomes a row; [`rows`]: keys and rows;
//! - `tail`: whether a message that an MQTT client sends again is recorded;
//! - [`split`]: what a split does to their rows.

mod appending;
mod catalogs;
mod parts;
pub(crate) mod rows;
pub(crate) mod split;
mod tail;

pub(super) use appending::seal;
pub(crate) use appending::{Claim, Entry, admission, append, append_dead_letter, append_where};
pub(crate) use catalogs::{Catalogs, Definition};
pub(crate) use parts::{Part, PartId, Parts};
pub(crate) use rows::{Mark, Stored};
pub(crate) use tail::{Inheritance, Lack, Resent, Slice, Tail};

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
}

/// The catalogs of all domains, with the changes of all finished transactions.
pub(crate) fn catalogs(engine: &Engine) -> &Catalogs {
    &engine.streams.catalogs
}

/// The parts of this shard.
pub(crate) fn parts(engine: &Engine) -> &Parts {
    &engine.streams.parts
}

/// As [`parts`](fn@parts).
pub(crate) fn parts_mut(engine: &mut Engine) -> &mut Parts {
    &mut engine.streams.parts
}

/// Loads the catalogs and the parts at the start of a term.
///
/// # Errors
/// When a row cannot be read. A shard must not lead then, since it would acknowledge publishes without their records.
pub(super) fn load(engine: &mut Engine, io: &Io<'_>) -> Result<(), RowsError> {
    if !engine.config.stream_domains.is_empty() {
        Arc::make_mut(&mut engine.config).stream_domains.clear();
    }
    let prefix = shard_key(Table::StreamCatalog, engine.own_slot(), &[]);
    for_each_row(io.rows, &prefix, |key, value| {
        let change = Changing::decode(value.clone()).ok()?.change?;
        remember(engine, rows::domain_in(key)?, change);
        Some(())
    })?;
    load_parts(engine, io)
}

/// Finds the ends of all parts in the committed rows.
pub(super) fn load_parts(engine: &mut Engine, io: &Io<'_>) -> Result<(), RowsError> {
    let last_at = engine.streams.parts.load(&engine.meter, io.rows)?;
    engine.advance_clock(last_at);
    Ok(())
}

/// Puts one entry into the shard's catalog, or removes one. A stream is removed with all rows of its parts, and after
/// its consumers.
pub(crate) fn change(engine: &mut Engine, transaction: &mut Transaction, domain: &str, change: Change) {
    let Some(key) = rows::catalog_key(engine.own_slot(), domain, &change) else {
        return;
    };
    if let Change::RemoveStream(name) = &change
        && let Some(stream) = engine.streams.catalogs.stream(domain, name)
    {
        transaction.writes.extend(rows::deletions(engine.id, stream.id));
        engine.streams.parts.remove(&engine.meter, stream.id);
    }
    match change {
        Change::PutStream(_) | Change::PutConsumer(_) | Change::PutSink(_) => {
            transaction.put(key, &Changing::from(change.clone()));
        }
        _ => transaction.delete(key),
    }
    remember(engine, domain, change);
}

fn remember(engine: &mut Engine, domain: &str, mut change: Change) {
    match &mut change {
        Change::PutStream(stream) => {
            stream.grow(&engine.config.map);
            let founded = engine.config.map.founded();
            engine.streams.parts.add(domain, stream, (engine.id, founded));
            engine.advance_clock(stream.id);
        }
        Change::PutConsumer(consumer) => engine.advance_clock(consumer.id),
        Change::PutSink(sink) => engine.advance_clock(sink.version),
        _ => {}
    }
    let is_of_stream = matches!(change, Change::PutStream(_) | Change::RemoveStream(_));
    engine.streams.catalogs.apply(domain, change);
    if is_of_stream {
        super::connections::streams_changed(engine, domain);
    }
    let (has_streams, known) = (
        engine.streams.catalogs.of(domain).next().is_some(),
        &engine.config.stream_domains,
    );
    if has_streams != known.contains(domain) {
        let known = &mut Arc::make_mut(&mut engine.config).stream_domains;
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
pub(crate) fn cut(engine: &mut Engine, id: PartId, through: Mark, io: &mut Io<'_>) -> Result<u64, RowsError> {
    let mut transaction = Transaction::of_shard();
    let parts = &mut engine.streams.parts;
    let records = parts.cut(&engine.meter, &mut transaction, id, through, io.rows)?;
    engine.finish(transaction, io);
    Ok(records)
}

/// Notes that the batches up to `batch` are committed. Returns the parts that have grown and are
/// [awaited](Parts::await_records).
pub(super) fn committed(engine: &mut Engine, batch: BatchNo, io: &mut Io<'_>) -> Vec<PartId> {
    let (records, woken) = engine.streams.parts.committed(&engine.meter, batch);
    if records > 0 {
        io.out.push(Output::Count(Event::Stream("appended", records)));
    }
    woken
}
