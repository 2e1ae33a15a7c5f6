//! Loading: a shard reads the rows that belong to it as a whole before it leads (`docs/decisions/0059-waking.md`).
//!
//! Until their migrations are finished, that includes tables of MQTT that grow with the devices. These are read in slices. A
//! follower that is about to be elected loads *ahead*, from the rows as the entries in its log will leave them.

use std::ops::Range;

use crate::engine::hooks::{Clients, TablesAhead};
use crate::engine::{Engine, Hooks, Io, Migration, Overload, Role, Router};
use crate::link::Term;
use crate::rows::{Counted, Overlay, ReadAhead};
use crate::tables::Table;
use heronry_rows::{Batch, RowsError};

/// Rows read in one slice, one page more or less.
const SLICE: usize = 2048;

/// The rows of one scan.
const PAGE: usize = 256;

/// How far a shard has come.
#[derive(Debug)]
pub(crate) struct Loading {
    /// The writes that were not applied when it began to load ahead.
    expected: Overlay,
    /// The tables to read before the next slot, the last one first, each with the key at which it goes on.
    tables: Vec<(Table, Vec<u8>)>,
    /// The tables that are read in each slot, in this order.
    of_slots: Vec<Table>,
    slots: Range<u16>,
}

impl<H: Hooks> Router<'_, H> {
    /// Starts over in `term`, with what has been loaded ahead.
    pub(crate) fn begin(&mut self, term: Term, io: &mut Io<'_>) -> Result<(), RowsError> {
        if !(self.engine.is_following() && self.engine.is_loading()) {
            self.begin_loading(&[], io)?;
        }
        if let Some(successor) = self.engine.carried_over.successor_after(self.engine.term) {
            self.engine.outdate_sessions(successor);
        }
        if self.engine.split.is_sealed() {
            self.engine.stay_sealed(term, io);
            return Ok(());
        }
        (self.engine.term, self.engine.role) = (term, Role::Loading);
        self.engine.patience.said_at = io.elapsed;
        // A slice that was asked for as a follower may wait long for its turn.
        self.engine.recovery_asked_at = None;
        self.load(io)?;
        if self.engine.is_loading() {
            // On a full core the next ticks come late.
            self.ask_for_patience(io);
        }
        Ok(())
    }

    /// See `Shard::load_ahead`.
    pub fn load_ahead(&mut self, unapplied: &[Batch], io: &mut Io<'_>) -> Result<(), RowsError> {
        if self.engine.is_following() {
            self.begin_loading(unapplied, io)?;
        }
        self.load(io)
    }

    /// Reads the next slice, if the shard is loading.
    pub(crate) fn load(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        let Some(mut loading) = self.engine.loading.take() else {
            return Ok(());
        };
        let is_done = self.load_slice(&mut loading, io).inspect_err(|_| self.forget(io))?;
        if is_done && !self.engine.is_following() {
            self.engine.overload = Overload::after_failover(io.elapsed);
            self.engine.overload.begin_lull(io.elapsed, self.engine.config.lull);
            self.begin_takeover(io);
        } else {
            if !is_done {
                self.engine.recover_later(io);
            }
            self.engine.loading = Some(loading);
        }
        Ok(())
    }

    /// Forgets all, and reads what belongs to the shard as a whole. A sealed shard needs no more than a part of that.
    fn begin_loading(&mut self, unapplied: &[Batch], io: &mut Io<'_>) -> Result<(), RowsError> {
        self.forget(io);
        let mut expected = Overlay::default();
        for write in unapplied.iter().flat_map(|batch| &batch.writes) {
            expected.write(0, write);
        }
        let rows = expected.over(io.rows);
        let io = &io.reading(&rows);
        self.engine.load_split(io)?;
        self.engine.load_migrations(io)?;
        self.engine.load_holder(io)?;
        self.read_domains(io)?;
        self.read_policies(io)?;
        self.engine.load_owners(io)?;
        self.engine.load_things(io)?;
        self.engine.load_grants(io)?;
        self.engine.load_exclusions(io)?;
        self.engine.load_streams(io)?;
        self.engine.load_connections(io)?;
        self.load_restore(io)?;
        if !self.engine.split.is_sealed() {
            self.engine.read_federation_queues(io)?;
            self.clients().load(io)?;
            let TablesAhead { own, of_slots } = self.clients().tables_ahead();
            // A shard without migrations has to find out whether it is new.
            let is_needless = of_slots.is_empty() && self.engine.has_begun(Migration::Subscriptions);
            let slots = self.engine.config.map.slots_of(self.engine.id);
            let own_slot = self.engine.own_slot().number();
            self.engine.loading = Some(Box::new(Loading {
                expected,
                tables: own.into_iter().rev().map(|table| start_of(own_slot, table)).collect(),
                of_slots,
                slots: if is_needless { 0..0 } else { slots },
            }));
        }
        Ok(())
    }

    /// Returns whether everything is loaded.
    fn load_slice(&mut self, loading: &mut Loading, io: &mut Io<'_>) -> Result<bool, RowsError> {
        let view = loading.expected.over(io.rows);
        let rows = Counted::new(&view);
        // Sessions and their accounts are in the same order.
        let ahead = ReadAhead::new(&rows);
        let (io, mut slots) = (&io.reading(&ahead), 0);
        // The look at a slot does not count, so that a shard with few rows needs one step.
        while rows.read() - slots < SLICE {
            let Some((table, from)) = loading.tables.pop() else {
                let Some(slot) = loading.slots.next() else {
                    return Ok(true);
                };
                slots += 1;
                if !io.rows.scan(&slot.to_be_bytes(), &slot.to_be_bytes(), 1)?.is_empty() {
                    loading
                        .tables
                        .extend(loading.of_slots.iter().rev().map(|table| start_of(slot, *table)));
                } else {
                    self.engine.migrations.empty_slots += 1;
                }
                continue;
            };
            // Of a queue only the first row is read.
            let limit = if table == Table::MqttQueue { 1 } else { PAGE };
            let (page, mut next) = (io.rows.scan(&from[..PREFIX_BYTES], &from, limit)?, None);
            for (key, value) in &page {
                next = self.clients().load_row(table, (key, value), io)?;
            }
            if let Some((last, _)) = page.get(limit - 1) {
                let next = next.map_or_else(|| [last, &[0][..]].concat(), Vec::from);
                loading.tables.push((table, next));
            }
        }
        Ok(false)
    }
}

impl Engine {
    /// Whether it has loaded rows, or is at it, and has not asked the edges to attach.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.loading.is_some()
    }
}

fn start_of(slot: u16, table: Table) -> (Table, Vec<u8>) {
    (table, table_prefix(slot, table).into())
}

/// The length of a [`table_prefix`].
pub(super) const PREFIX_BYTES: usize = 3;

/// The prefix of the keys that a table has in a slot.
pub(crate) fn table_prefix(slot: u16, table: Table) -> [u8; PREFIX_BYTES] {
    let [high, low] = slot.to_be_bytes();
    [high, low, table as u8]
}
