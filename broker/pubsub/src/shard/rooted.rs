//! Services whose root collection has a subscriber (XEP-0248 §8.1). Their nodes in this shard send their notifications
//! to the root too.

use std::collections::BTreeMap;

use crate::PubsubService;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;

/// The most services that a new leader reads.
const SERVICES_MAX: usize = 4096;

impl PubsubService<'_> {
    /// Records that a service's root has a subscriber or, with `incarnation` 0, that it has none.
    pub(super) fn set_rooted(&mut self, transaction: &mut Transaction, service: &BareJid, incarnation: u64) {
        let key = shard_key(Table::PubsubRooted, self.engine.own_slot(), service.as_str().as_bytes());
        if incarnation == 0 {
            self.pubsub.rooted.remove(service);
            transaction.delete(key);
        } else {
            self.pubsub.rooted.insert(service.clone(), incarnation);
            let row = Value::copy_from_slice(&incarnation.to_be_bytes());
            transaction.put_bytes(key, row);
        }
    }

    /// Restores the row of a service whose root had a subscriber; `None` if the row is damaged.
    pub(crate) fn restore_rooted(&mut self, transaction: &mut Transaction, key: &Key, value: &Value) -> Option<()> {
        let service = BareJid::parse(std::str::from_utf8(key.get(3..)?).ok()?).ok()?;
        self.set_rooted(transaction, &service, u64::from_be_bytes(*value.first_chunk()?));
        Some(())
    }

    /// Reads the rows at the start of a term.
    pub(super) fn load_rooted(&mut self, io: &Io<'_>) {
        let prefix = shard_key(Table::PubsubRooted, self.engine.own_slot(), &[]);
        let rows = io.rows.scan(&prefix, &prefix, SERVICES_MAX).unwrap_or_else(|error| {
            tracing::error!(%error, "who is subscribed to root collections cannot be read");
            Vec::new()
        });
        let read = |(key, row): (Key, Value)| {
            let service = std::str::from_utf8(key.get(prefix.len()..)?).ok()?;
            Some((BareJid::parse(service).ok()?, u64::from_be_bytes(*row.first_chunk()?)))
        };
        self.pubsub.rooted = rows.into_iter().filter_map(read).collect::<BTreeMap<_, _>>();
    }
}
