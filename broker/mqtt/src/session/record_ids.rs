//! The packet identifiers of records in flight to a persistent session (§4.4, `docs/decisions/0034-path-of-a-publish.md`).
//!
//! Parts deal records to any member, so no identifier can follow from a record. Instead the identifiers are committed before
//! their records leave. A record that returns to the session on a later connection gets its identifier again, and no other
//! record gets that one meanwhile. Acknowledgements are written with the next records, or when the connection ends.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::packet_ids::OF_RECORDS;
use crate::rows::{client_key, split_key};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::mqtt::queue::Receipt;
use heronry_broker_engine::link::streams::RecordId;
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;

/// The identifiers in one row.
const PAGE: u16 = 64;

/// The first byte behind the client in the keys of these rows, which have three. The other rows of the table have two or
/// four, and begin with a lower byte.
const MARK: u8 = 0xff;

/// A record, with the id of its consumer.
pub(super) type Named = (u64, RecordId);

#[derive(Clone, PartialEq, prost::Message)]
struct PageRow {
    /// None has a reason code.
    #[prost(message, repeated, tag = "1")]
    records: Vec<Receipt>,
}

/// The identifiers of a connected session.
#[derive(Debug, Default)]
pub(super) struct RecordIds {
    all: BTreeMap<u16, Named>,
    /// Those that this connection has not been sent.
    former: BTreeMap<Named, u16>,
    /// The pages whose rows are out of date.
    changed: BTreeSet<u16>,
    /// The one that was given last.
    last: u16,
}

impl RecordIds {
    /// Reads those of a session.
    pub(super) fn of(engine: &Engine, name: &str, io: &Io<'_>) -> Self {
        let (prefix, mut ids) = (client_key(engine, Table::MqttReceived, name, &[MARK]), Self::default());
        for (key, row) in engine.scan_or_log(&prefix, &prefix, OF_RECORDS.len() / usize::from(PAGE), io) {
            let row = PageRow::decode(row).ok();
            let row = row.filter(|_| split_key(&key).is_some_and(|(_, rest)| rest.len() == 3));
            for receipt in row.unwrap_or_default().records {
                let (id, record) = (receipt.packet_id as u16, (receipt.consumer, receipt.id()));
                ids.all.insert(id, record);
                // A record that has timed out may have had two.
                if let Some(other) = ids.former.insert(record, id) {
                    ids.all.remove(&other);
                    ids.changed.insert(other / PAGE);
                }
            }
        }
        let newest = ids.all.iter().max_by_key(|(_, (_, record))| record.at);
        ids.last = newest.map_or(0, |(id, _)| *id);
        ids
    }

    /// The identifier for a record, and whether a former connection may have been sent the record with it.
    pub(super) fn assign(&mut self, record: Named) -> (u16, bool) {
        if let Some(id) = self.former.remove(&record) {
            return (id, true);
        }
        // If none is free, half belong to former connections, whose records have gone to other members.
        let is_full = self.all.len() >= OF_RECORDS.len();
        let is_free = |id: &u16| {
            self.all
                .get(id)
                .is_none_or(|other| is_full && self.former.get(other) == Some(id))
        };
        let next = self.last.saturating_add(1).max(OF_RECORDS.start);
        self.last = (next..OF_RECORDS.end)
            .chain(OF_RECORDS)
            .find(is_free)
            .unwrap_or(OF_RECORDS.start);
        self.set(self.last, Some(record));
        (self.last, false)
    }

    /// Takes what the edge says about a record: the client has answered it, or has it from a former leader.
    pub(super) fn note(&mut self, receipt: &Receipt) {
        let (id, record) = (receipt.packet_id as u16, (receipt.consumer, receipt.id()));
        if self.all.get(&id) == Some(&record) {
            match receipt.reason {
                Some(_) => self.set(id, None),
                None => self.claim(id, record),
            }
        }
    }

    fn claim(&mut self, id: u16, record: Named) {
        if self.former.get(&record) == Some(&id) {
            self.former.remove(&record);
        }
    }

    fn set(&mut self, id: u16, record: Option<Named>) {
        let replaced = match record {
            Some(record) => self.all.insert(id, record),
            None => self.all.remove(&id),
        };
        if let Some(replaced) = replaced {
            self.claim(id, replaced);
        }
        self.changed.insert(id / PAGE);
    }

    /// Has a transaction bring the rows up to date.
    pub(super) fn write(&mut self, engine: &Engine, transaction: &mut Transaction, name: &str) {
        for page in std::mem::take(&mut self.changed) {
            let ids = self.all.range(page * PAGE..=page * PAGE + (PAGE - 1));
            let records = Vec::from_iter(ids.map(|(id, &(consumer, RecordId { at, part }))| Receipt {
                consumer,
                at,
                part,
                reason: None,
                packet_id: u32::from(*id),
            }));
            match records.is_empty() {
                true => transaction.delete(page_key(engine, name, page)),
                false => transaction.put(page_key(engine, name, page), &PageRow { records }),
            }
        }
    }
}

fn page_key(engine: &Engine, name: &str, page: u16) -> Key {
    let [high, low] = page.to_be_bytes();
    client_key(engine, Table::MqttReceived, name, &[MARK, high, low])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_of_records_that_never_return_are_used_again() {
        let mut ids = RecordIds::default();
        for connection in 0..5 {
            ids.former = ids.all.iter().map(|(id, record)| (*record, *id)).collect();
            let records = (0..4096).map(|at| (connection, RecordId { at, part: 0 }));
            let given = BTreeSet::from_iter(records.map(|record| ids.assign(record).0));
            assert_eq!((given.len(), ids.all.len()), (4096, ids.former.len() + 4096));
        }
    }
}
