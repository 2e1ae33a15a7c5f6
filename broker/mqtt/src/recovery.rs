//! Recovery: sessions and routes are read from their rows when a term begins, and come back from a backup.

use prost::Message;

use super::MqttService;
use super::rows::{Position, SubscriptionRow, client_key, end_of, split_key};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::rows::damaged_row;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::{QueueRow, SessionRow};
use heronry_rows::{Key, RowsError, Value};

/// Whether a row belongs to a session.
pub(crate) fn is_session_row(key: &[u8]) -> bool {
    matches!(
        Table::of_key(key),
        Some(Table::MqttSession | Table::MqttSubscription | Table::MqttQueue | Table::MqttReceived)
    )
}

impl MqttService<'_> {
    /// Reads what belongs to the shard as a whole, at the start of a term.
    pub(crate) fn load_mqtt(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        self.topics().load_announcements(io)?;
        self.load_splits(io)?;
        self.load_index(io)?;
        self.load_fleets(io.rows)?;
        self.engine.load_mqtt_counts(io)?;
        self.load_edges(io);
        self.load_wills(io)
    }

    /// See [`Clients::load_row`](heronry_broker_engine::engine::hooks::Clients::load_row).
    pub(crate) fn load_mqtt_row(
        &mut self,
        table: Table,
        (key, value): (&Key, &Value),
        io: &Io<'_>,
    ) -> Result<Option<Key>, RowsError> {
        if !matches!(table, Table::MqttRoute | Table::MqttCopiedRoute) {
            self.load_into_session_index(table, (key, value), io);
        }
        let loaded = match table {
            Table::MqttRoute | Table::MqttCopiedRoute => self.topics().load_route(key, value),
            Table::MqttMember => Some(()),
            Table::MqttSession => SessionRow::decode(&value[..]).ok().map(drop),
            Table::MqttSubscription => split_key(key).and_then(|(name, filter)| {
                let row = SubscriptionRow::decode(&value[..]).ok()?;
                self.load_into_index(name, std::str::from_utf8(filter).ok()?, row.options);
                Some(())
            }),
            Table::MqttQueue => {
                let (_, position) = split_key(key).ok_or_else(|| damaged_row(key))?;
                return Ok(Some(end_of(&key[..key.len() - position.len()])));
            }
            _ => None,
        };
        loaded.map(|()| None).ok_or_else(|| damaged_row(key))
    }

    /// Restores a row of a session, in a batch of its own. A persistent session comes back without its connection and
    /// its will, and its expiry begins anew; other sessions are left out. `None`: the row is damaged.
    pub(crate) fn restore_mqtt_session(&mut self, key: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let (name, rest) = split_key(key)?;
        let (table, mut transaction) = (Table::of_key(key)?, Transaction::of_shard());
        // The slot of a hosted session may now be in the shard of its account.
        let key = &client_key(self.engine, table, name, rest);
        match (table, self.has_session(name, io)) {
            (Table::MqttSession, false) if !self.is_member(name, io) => {
                let (row, now) = (SessionRow::decode(value.clone()).ok()?, self.engine.stamp(io).0);
                if row.expiry > 0 && !row.is_ending {
                    let sent = if row.left_at == 0 { now } else { row.sent };
                    let row = SessionRow {
                        left_at: now,
                        contact_at: if row.left_at == 0 { 0 } else { row.last_contact() },
                        sent,
                        will: None,
                        is_restored: true,
                        ..row
                    };
                    self.restore_client(name, &row, io);
                    transaction.put(key.clone(), &row);
                    self.report_member(&mut transaction, name, &row, io);
                }
            }
            (Table::MqttSession, true) | (_, false) => {}
            (Table::MqttSubscription, true) => {
                let row = SubscriptionRow::decode(value.clone()).ok()?;
                self.set_subscription(name, std::str::from_utf8(rest).ok()?, Some(row), io);
            }
            (Table::MqttReceived, true) if rest.len() == size_of::<u32>() => transaction.put(key.clone(), &true),
            (Table::MqttQueue, true) => {
                self.restore_queued(&mut transaction, name, Position::of_key(key)?, io);
                // The outboxes of this cluster count anew.
                let (mut row, origin) = (QueueRow::decode(value.clone()).ok()?, None);
                // The thing may have carried out its control since, and only open commands are paused.
                row.commands.iter_mut().for_each(|command| command.until = 0);
                transaction.put(key.clone(), &QueueRow { origin, ..row });
            }
            (_, true) => transaction.put_bytes(key.clone(), value.clone()),
        }
        self.engine.finish(transaction, io);
        Some(())
    }
}
