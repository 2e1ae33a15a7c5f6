//! Recovery: sessions and routes are read from their rows when a term begins, and come back from a backup.

use prost::Message;

use super::MqttService;
use super::rows::{Position, SubscriptionRow, client_key, end_of, split_key};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::rows::{damaged_row, for_each_row};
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
    /// Reads the routes, and the sessions in these slots, at the start of a term.
    pub(crate) fn load_mqtt(&mut self, slots: &[u16], io: &Io<'_>) -> Result<(), RowsError> {
        self.topics().load_routes(io)?;
        self.load_splits(io)?;
        self.load_fleets(io.rows)?;
        self.load_wills(io)?;
        slots.iter().try_for_each(|slot| self.load_sessions(*slot, io))
    }

    fn load_sessions(&mut self, slot: u16, io: &Io<'_>) -> Result<(), RowsError> {
        let rows = io.rows;
        let prefix = |table: Table| Key::from([&slot.to_be_bytes()[..], &[table as u8]].concat());
        for_each_row(rows, &prefix(Table::MqttMember), |key, value| {
            self.load_member(key, value)
        })?;
        let sessions = for_each_row(rows, &prefix(Table::MqttSession), |key, value| {
            let (name, row) = (split_key(key)?.0, SessionRow::decode(&value[..]).ok()?);
            self.mqtt.sessions.load(name, &row);
            self.identify(name, &row, io).ok()?;
            self.note_arrival(name, &row);
            self.note_grace(name, &row);
            Some(())
        })?;
        if sessions == 0 {
            return Ok(());
        }
        for_each_row(rows, &prefix(Table::MqttSubscription), |key, value| {
            let (name, filter) = split_key(key)?;
            let filter = std::str::from_utf8(filter).ok()?;
            self.load_subscription(name, filter, SubscriptionRow::decode(&value[..]).ok()?);
            Some(())
        })?;
        let queues = prefix(Table::MqttQueue);
        let mut from = queues.clone();
        while let Some((first, _)) = rows.scan(&queues, &from, 1)?.pop() {
            let (name, _) = split_key(&first).ok_or_else(|| damaged_row(&first))?;
            from = end_of(&client_key(self.engine, Table::MqttQueue, name, &[]));
            let last = rows.scan_back(&queues, &from, 1)?;
            for key in last.iter().map(|(key, _)| key).chain([&first]) {
                self.load_queue_row(name, key).ok_or_else(|| damaged_row(key))?;
            }
        }
        Ok(())
    }

    fn load_queue_row(&mut self, name: &str, key: &Key) -> Option<()> {
        let position = Position::of_key(key)?;
        self.engine.advance_clock(position.seq);
        self.mqtt.sessions.load_queued(name, position);
        Some(())
    }

    /// Restores a row of a session, in a batch of its own. A persistent session comes back without its connection and
    /// its will, and its expiry begins anew; other sessions are left out. `None`: the row is damaged.
    pub(crate) fn restore_mqtt_session(&mut self, key: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let (name, rest) = split_key(key)?;
        let (table, mut transaction) = (Table::of_key(key)?, Transaction::of_shard());
        // The slot of a hosted session may now be in the shard of its account.
        let key = &client_key(self.engine, table, name, rest);
        match (table, self.mqtt.sessions.contains(name)) {
            (Table::MqttSession, false) if !self.is_member(name) => {
                let (row, now) = (SessionRow::decode(value.clone()).ok()?, self.engine.stamp(io).0);
                if row.expiry > 0 {
                    let sent = if row.left_at == 0 { now } else { row.sent };
                    let row = SessionRow {
                        left_at: now,
                        sent,
                        will: None,
                        is_restored: true,
                        ..row
                    };
                    self.mqtt.sessions.load(name, &row);
                    self.identify(name, &row, io).ok()?;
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
                self.load_queue_row(name, key)?;
                // The outboxes of this cluster count anew.
                let (row, origin) = (QueueRow::decode(value.clone()).ok()?, None);
                transaction.put(key.clone(), &QueueRow { origin, ..row });
            }
            (_, true) => transaction.put_bytes(key.clone(), value.clone()),
        }
        self.engine.finish(transaction, io);
        Some(())
    }
}
