//! Copies of a shard's own rows in the own slots of its successors.
//!
//! A cursor goes through the own slot, a slice for each commit. Every write to that slot is mirrored meanwhile, whether
//! the cursor has passed it or not. Slices read the writes in flight and batches are applied in order, so a copy is
//! never older than its row. Nothing reads copies before the cut: they pass by the overlay and the meter.

use super::Splitting;
use crate::engine::{Config, Engine, Io, ShardMap};
use crate::link::ShardId;
use crate::split::Heirs;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Bytes of copies in one batch, unless a single one is larger.
pub(super) const BATCH_BYTES: usize = 64 << 10;

/// Rows read and copies made, and the bytes of both, after which a slice ends at full [pace](Engine::paced).
const SLICE: (usize, usize) = (2048, 512 << 10);

/// Rows that are read at once.
const PAGE_ROWS: usize = 32;

/// The shards that one shard becomes, itself among them.
#[derive(Debug)]
pub(in crate::engine) struct Successors {
    services: &'static crate::engine::ServiceFunctions,
    /// The slot whose rows are copied.
    own: OwnSlot,
    /// The map after the split.
    pub(super) map: ShardMap,
    pub(super) shards: Vec<ShardId>,
}

impl Successors {
    pub(super) fn new(engine: &Engine, map: ShardMap) -> Box<Self> {
        Box::new(Self {
            services: engine.services,
            own: engine.own_slot(),
            shards: map.successors(engine.id, engine.config.map.shards()).collect(),
            map,
        })
    }

    /// Adds the writes that do to the copies what `write` does to the own slot. `rows` are those before it.
    #[cold]
    pub(in crate::engine) fn mirror(&self, config: &Config, write: &Write, rows: &dyn Rows, copies: &mut Vec<Write>) {
        let key = write.key();
        let table = Table::of_key(key).filter(|table| is_copied(*table) && OwnSlot::of_key(key) == Some(self.own));
        let (Some(table), Some(rest)) = (table, key.get(3..)) else {
            return;
        };
        let value = match write {
            Write::Put(_, value) => Some(value),
            Write::Delete(_) => None,
            Write::DeleteRange(first, end) => {
                let range = |slot: OwnSlot| Write::DeleteRange(slot.rebase(first), slot.rebase(end));
                return copies.extend(self.slots(Heirs::All).map(range));
            }
        };
        let of = |value: Option<&Value>| (self.services.heirs)(config, table, rest, value);
        let next = value.map_or(Heirs::None, |value| of(Some(value)));
        let former = match of(None) {
            // The value may decide, and one read costs less than a deletion for each successor.
            Heirs::All if next != Heirs::All => match rows.row(key) {
                Ok(row) => row.map_or(Heirs::None, |row| of(Some(&row))),
                Err(_) => Heirs::All,
            },
            former => former,
        };
        if former != next {
            copies.extend(self.slots(former).map(|slot| Write::Delete(slot.rebase(key))));
        }
        if let Some(value) = value {
            copies.extend(self.copies(next, key, value));
        }
    }

    fn copies(&self, heirs: Heirs, key: &Key, value: &Value) -> impl Iterator<Item = Write> {
        self.slots(heirs)
            .map(move |slot| Write::Put(slot.rebase(key), value.clone()))
    }

    /// The own slots of the successors that are heirs.
    fn slots(&self, heirs: Heirs) -> impl Iterator<Item = OwnSlot> {
        let only = match heirs {
            Heirs::OfClient(account, _) if self.shards.contains(&self.map.shard_of(account)) => {
                Some(self.map.shard_of(account))
            }
            Heirs::OfSlot(slot) | Heirs::OfClient(_, slot) => Some(self.map.shard_of(slot)),
            Heirs::All | Heirs::None => None,
        };
        let shards = self.shards.iter().copied();
        let shards = shards.filter(move |shard| heirs == Heirs::All || only == Some(*shard));
        shards.map(|shard| self.map.own_slot(shard))
    }

    /// The copies of the rows from `cursor` on, and the cursor of the next slice if there is one.
    fn slice(&self, engine: &Engine, rows: &dyn Rows, cursor: &Key) -> Result<(Vec<Write>, Option<Key>), RowsError> {
        let (config, most) = (&*engine.config, (engine.paced(SLICE.0), engine.paced(SLICE.1)));
        let (mut copies, mut read, mut bytes) = (Vec::new(), 0, 0);
        let first = cursor.get(2).copied().unwrap_or_default();
        let tables = (first..=u8::MAX).filter_map(Table::of_number);
        for table in tables.filter(|table| is_copied(*table)) {
            let prefix = shard_key(table, self.own, &[]);
            let mut from = Some(cursor.clone());
            while let Some(start) = from.take() {
                let page = rows.scan(&prefix, &start.max(prefix.clone()), PAGE_ROWS)?;
                from = page.get(PAGE_ROWS - 1).map(|(last, _)| crate::actors::successor(last));
                for (key, value) in page {
                    if read + copies.len() >= most.0 || bytes >= most.1 {
                        return Ok((copies, Some(key)));
                    }
                    let before = copies.len();
                    let heirs = (self.services.heirs)(config, table, &key[prefix.len()..], Some(&value));
                    copies.extend(self.copies(heirs, &key, &value));
                    read += 1;
                    bytes += (1 + copies.len() - before) * (key.len() + value.len());
                }
            }
        }
        Ok((copies, None))
    }
}

/// Whether a table may have heirs. A scan of the outboxes would step over the tombstones of all their effects.
fn is_copied(table: Table) -> bool {
    !table.is_lasting() && table != Table::Outbox
}

impl Engine {
    /// Begins to copy for so many shards, unless the cluster cannot grow to that number. Former copies are deleted.
    pub(super) fn prepare_split(&mut self, shards: u16, io: &mut Io<'_>) {
        let map = &self.config.map;
        let Some(map) = map.with_shards(shards).filter(|_| shards > map.shards()) else {
            return;
        };
        let deletions = discard(&mut self.split);
        self.split.successors = Some(Successors::new(self, map));
        let row = &mut self.split.row;
        (row.target, row.cursor) = (shards.into(), Some(Key::new()));
        self.split.slice = self.save_split(deletions, io);
    }
}

/// Stops copying and mirroring. Returns the deletions of all copies.
pub(super) fn discard(split: &mut Splitting) -> Vec<Write> {
    (split.row.target, split.row.cursor, split.row.is_torn) = (0, None, false);
    split.passes = Default::default();
    let successors = split.successors.take();
    let slots = successors.iter().flat_map(|successors| successors.slots(Heirs::All));
    slots.map(|slot| slot.deletion(0..u8::MAX)).collect()
}

impl Engine {
    /// Goes on where the former term has stopped, before the new one writes anything else.
    pub(in crate::engine) fn take_over_copying(&mut self, io: &mut Io<'_>) {
        match &self.split.successors {
            Some(successors) if self.split.row.is_torn => {
                let shards = successors.map.shards();
                self.prepare_split(shards, io);
            }
            _ => self.copy_slice(io),
        }
    }

    /// Copies the next slice, if there is one and the last is committed. A failed read is repeated at the next tick.
    pub(in crate::engine) fn copy_slice(&mut self, io: &mut Io<'_>) {
        let split = &self.split;
        let (Some(successors), Some(cursor)) = (&split.successors, &split.row.cursor) else {
            return;
        };
        if !self.pipeline.is_committed(split.slice) {
            return;
        }
        match successors.slice(self, &self.overlay.over(io.rows), cursor) {
            Ok((copies, cursor)) => {
                self.propose_in_parts(copies, io);
                self.split.row.cursor = cursor;
                self.split.slice = self.save_split(Vec::new(), io);
            }
            Err(error) => tracing::error!(%error, "the shard's own rows cannot be copied"),
        }
    }

    /// Proposes the writes of an entity with their copies: in one batch, or in several if that might not fit into an entry.
    #[cold]
    pub(in crate::engine) fn propose_mirrored(
        &mut self,
        entity: Option<&str>,
        mut writes: Vec<Write>,
        copies: Vec<Write>,
        io: &mut Io<'_>,
    ) {
        if writes.iter().chain(&copies).map(Write::size).sum::<usize>() <= BATCH_BYTES {
            writes.extend(copies);
            self.propose(entity, writes, io);
            return;
        }
        self.split.row.is_torn = true;
        writes.push(self.split.row.write(self.id));
        self.propose(entity, writes, io);
        self.propose_in_parts(copies, io);
        self.split.row.is_torn = false;
        self.save_split(Vec::new(), io);
    }

    /// Proposes writes to the slots of successors, in as many batches as they need.
    pub(super) fn propose_in_parts(&mut self, copies: Vec<Write>, io: &mut Io<'_>) {
        let mut copies = copies.into_iter().peekable();
        while let Some(first) = copies.next() {
            let (mut bytes, mut part) = (first.size(), vec![first]);
            while let Some(copy) = copies.next_if(|copy| bytes + copy.size() <= BATCH_BYTES) {
                bytes += copy.size();
                part.push(copy);
            }
            self.propose(None, part, io);
        }
    }
}
