//! Deadline indexes: rows whose keys are a prefix, a time, and the name of what is due then.
//!
//! Times are the shard's microseconds, as eight big-endian bytes.

use super::unreadable;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, Value};

/// The sweeper of one index. It reads no row before the earliest deadline, so its holder has to [note](Self::note)
/// every deadline that it writes, and to replace it in a new term. The default knows nothing and reads at once.
#[derive(Debug, Default)]
pub struct Deadlines {
    /// No deadline is earlier. Scans begin here, after the tombstones of the deadlines that were met.
    earliest: u64,
}

/// A deadline that has come. It is due again in every sweep until its row is deleted.
pub struct Due {
    /// Its time.
    pub at: u64,
    /// The part of the key after the time.
    pub name: Key,
    /// The key of its row.
    pub key: Key,
    /// The value of its row.
    pub value: Value,
}

impl Deadlines {
    /// The key of a deadline in an index that is a whole table of a shard.
    pub fn key(table: Table, slot: OwnSlot, at: u64, name: &[u8]) -> Key {
        shard_key(table, slot, &[&at.to_be_bytes(), name].concat())
    }

    /// Notes a deadline that is written before the next sweep.
    pub fn note(&mut self, at: u64) {
        self.earliest = self.earliest.min(at);
    }

    /// Whether a sweep at this time would read a row.
    pub const fn may_be_due(&self, now: u64) -> bool {
        self.earliest <= now
    }

    /// Up to `max` deadlines under `prefix` that are not after `now`, the earliest first. A failed read is logged and
    /// finds none; the next sweep repeats it.
    pub fn due(&mut self, prefix: &[u8], rows: &dyn Rows, now: u64, max: usize) -> Vec<Due> {
        if self.earliest > now {
            return Vec::new();
        }
        let scan = |from: u64, limit| {
            rows.scan(prefix, &[prefix, &from.to_be_bytes()].concat(), limit)
                .map_err(unreadable)
        };
        let Ok(mut found) = scan(self.earliest, 1) else {
            return Vec::new();
        };
        self.earliest = found.first().map_or(u64::MAX, |(key, _)| time_of(key, prefix));
        if self.earliest <= now && max > 1 {
            found = scan(self.earliest, max).unwrap_or_default();
        }
        let deadlines = found.into_iter().map(|(key, value)| Due {
            at: time_of(&key, prefix),
            name: key.slice(key.len().min(prefix.len() + 8)..),
            key,
            value,
        });
        deadlines.take_while(|due| due.at <= now).collect()
    }
}

/// A damaged key is due at once, so that it does not hide those after it.
fn time_of(key: &[u8], prefix: &[u8]) -> u64 {
    let time = key.get(prefix.len()..).and_then(<[u8]>::first_chunk);
    time.map_or(0, |time| u64::from_be_bytes(*time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::{Counted, EvaluationRows};
    use crate::testkit::Disk;

    #[test]
    fn deadlines_are_due_in_order_until_deleted_and_not_read_before() {
        let (disk, mut deadlines) = (Disk::default(), Deadlines::default());
        let slot = OwnSlot::lasting(crate::link::ShardId(0));
        let (prefix, key) = (shard_key(Table::Deadline, slot, &[]), |at| {
            Deadlines::key(Table::Deadline, slot, at, b"n")
        });
        // The times that are due, two at most, and whether any row was read.
        let sweep = |deadlines: &mut Deadlines, rows: &EvaluationRows<'_>, now| {
            let view = rows.view();
            let counted = Counted::new(&view);
            let due = deadlines.due(&prefix, &counted, now, 2);
            assert!(due.iter().all(|due| due.name == "n" && due.key == key(due.at)));
            (due.iter().map(|due| due.at).collect::<Vec<_>>(), counted.read() > 0)
        };
        let mut rows = EvaluationRows::new(&disk);
        for at in [30, 10, 20] {
            rows.put(key(at), &());
        }
        assert_eq!(sweep(&mut deadlines, &rows, 1), (vec![], true));
        assert_eq!(sweep(&mut deadlines, &rows, 9), (vec![], false));
        assert_eq!(sweep(&mut deadlines, &rows, 10), (vec![10], true));
        assert_eq!(sweep(&mut deadlines, &rows, 30), (vec![10, 20], true));
        rows.delete(key(10));
        assert_eq!(sweep(&mut deadlines, &rows, 30), (vec![20, 30], true));
        rows.put(key(5), &());
        deadlines.note(5);
        assert_eq!(sweep(&mut deadlines, &rows, 5), (vec![5], true));
    }
}
