//! Rows of streams in a [split](crate::split). Those of parts stay in the lasting slot, and each successor begins a part
//! of its own when it loads its copy of the catalog.

use super::rows::catalog_key;
use crate::engine::{Engine, ShardMap, Transaction, lifecycle::connections};
use crate::link::streams::{Change, Changing};
use crate::policy::{FIRST_SHARD, Subject};
use crate::split::Heirs;
use crate::tables::Table;
use heronry_xmpp::jid;

/// The heirs of a row of streams or of connection events. `rest` is its key after the table.
pub fn heirs(table: Table, rest: &[u8]) -> Heirs {
    if table == Table::StreamDigest {
        return super::digests::place_in(rest).map_or(Heirs::None, |(_, slot)| Heirs::OfSlot(slot));
    }
    // All need the catalog, and a new leader deletes the requests of sessions that it does not have.
    if table != Table::Connection {
        return Heirs::All;
    }
    let Some((device, is_mqtt)) = connections::device_in(rest) else {
        return Heirs::None;
    };
    let account = jid::slot(Subject::at(device, None).account);
    match is_mqtt {
        true => Heirs::OfClient(account, jid::slot(device)),
        false => Heirs::OfSlot(account),
    }
}

impl Engine {
    /// Has the cut of the first shard write the new number of parts, since a restore knows only that shard's catalog.
    pub fn note_parts_at_cut(&self, transaction: &mut Transaction, map: &ShardMap) {
        let catalogs = self.catalogs();
        for domain in catalogs.domains().filter(|_| self.id() == FIRST_SHARD) {
            for mut stream in catalogs.of(domain).map(|definition| definition.stream.clone()) {
                stream.grow(map);
                let change = Change::PutStream(stream);
                if let Some(key) = catalog_key(map.own_slot(FIRST_SHARD), domain, &change) {
                    transaction.put(key, &Changing::from(change));
                }
            }
        }
    }
}
