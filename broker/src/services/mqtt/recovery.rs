//! Recovery: sessions and routes are read from their rows when a term begins, and come back from a backup.

use prost::Message;

use super::rows::{
    Position, RouteRow, SessionRow, SubscriptionRow, client_key, end_of, retained_key, split_key, topic_of_retained,
};
use crate::engine::{Io, Shard, Transaction};
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Rows that are read at once.
const PAGE: usize = 256;

/// Whether a row belongs to a session.
pub(crate) fn is_session_row(key: &[u8]) -> bool {
    matches!(
        Table::of_key(key),
        Some(Table::MqttSession | Table::MqttSubscription | Table::MqttQueue | Table::MqttReceived)
    )
}

impl Shard {
    /// A term begins.
    pub(crate) fn load_mqtt(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let routes = shard_key(Table::MqttRoute, self.id.0, &[]);
        for_each(io.rows, &routes, |key, value| {
            let name = std::str::from_utf8(key.get(routes.len()..)?).ok()?;
            self.mqtt.topics.routes.set(name, Some(RouteRow::decode(value).ok()?));
            Some(())
        })?;
        let map = self.config.map.clone();
        map.slots_of(self.id)
            .try_for_each(|slot| self.load_sessions(slot, io.rows))
    }

    fn load_sessions(&mut self, slot: u16, rows: &dyn Rows) -> Result<(), RowsError> {
        let prefix = |table: Table| Key::from([&slot.to_be_bytes()[..], &[table as u8]].concat());
        let sessions = for_each(rows, &prefix(Table::MqttSession), |key, value| {
            let (name, row) = (split_key(key)?.0, SessionRow::decode(value).ok()?);
            self.mqtt.sessions.load(name, &row);
            self.note_arrival(name, &row);
            Some(())
        })?;
        if sessions == 0 {
            return Ok(());
        }
        for_each(rows, &prefix(Table::MqttSubscription), |key, value| {
            let (name, filter) = split_key(key)?;
            self.load_subscription(
                name,
                std::str::from_utf8(filter).ok()?,
                SubscriptionRow::decode(value).ok()?,
            );
            Some(())
        })?;
        let queues = prefix(Table::MqttQueue);
        let mut from = queues.clone();
        while let Some((first, _)) = rows.scan(&queues, &from, 1)?.pop() {
            let (name, _) = split_key(&first).ok_or_else(|| damaged(&first))?;
            from = end_of(&client_key(Table::MqttQueue, name, &[]));
            let last = rows.scan_back(&queues, &from, 1)?;
            for key in last.iter().map(|(key, _)| key).chain([&first]) {
                self.load_queue_row(name, key).ok_or_else(|| damaged(key))?;
            }
        }
        Ok(())
    }

    fn load_queue_row(&mut self, name: &str, key: &Key) -> Option<()> {
        let position = Position::of_key(key)?;
        self.clock = self.clock.max(position.seq);
        self.mqtt.sessions.load_queued(name, position);
        Some(())
    }

    /// Restores a row of a session, in a batch of its own. A persistent session comes back without its connection and its will, and its expiry
    /// begins anew; other sessions are left out. `None`: the row is damaged.
    pub(crate) fn restore_mqtt_session(&mut self, key: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let (name, rest) = split_key(key)?;
        let mut transaction = Transaction::of_shard();
        match (Table::of_key(key)?, self.mqtt.sessions.contains(name)) {
            (Table::MqttSession, false) => {
                let (row, now) = (SessionRow::decode(value.clone()).ok()?, self.stamp(io).0);
                if row.expiry > 0 {
                    let sent = if row.left_at == 0 { now } else { row.sent };
                    let row = SessionRow {
                        left_at: now,
                        sent,
                        will: None,
                        ..row
                    };
                    self.mqtt.sessions.load(name, &row);
                    transaction.put(key.clone(), &row);
                }
            }
            (Table::MqttSession, true) | (_, false) => {}
            (Table::MqttSubscription, true) => {
                let row = SubscriptionRow::decode(value.clone()).ok()?;
                self.set_subscription(name, std::str::from_utf8(rest).ok()?, Some(row), io);
            }
            (Table::MqttReceived, true) => transaction.put(key.clone(), &true),
            (table, true) => {
                if table == Table::MqttQueue {
                    self.load_queue_row(name, key)?;
                }
                transaction.writes.push(Write::Put(key.clone(), value.clone()));
            }
        }
        self.finish(transaction, io);
        Some(())
    }

    /// Restores a retained value to the shard that has its topic now.
    pub(crate) fn restore_retained(&self, transaction: &mut Transaction, key: &Key, value: &Value) -> Option<()> {
        let key = retained_key(self.id, topic_of_retained(key)?);
        transaction.writes.push(Write::Put(key, value.clone()));
        Some(())
    }
}

/// Visits and counts the rows under a prefix; `None` says that one is damaged.
fn for_each(
    rows: &dyn Rows,
    prefix: &Key,
    mut visit: impl FnMut(&Key, &[u8]) -> Option<()>,
) -> Result<usize, RowsError> {
    let (mut from, mut count) = (prefix.to_vec(), 0);
    loop {
        let page = rows.scan(prefix, &from, PAGE)?;
        for (key, value) in &page {
            visit(key, value).ok_or_else(|| damaged(key))?;
        }
        count += page.len();
        let Some((last, _)) = page.get(PAGE - 1) else {
            return Ok(count);
        };
        from = [last, &[0][..]].concat();
    }
}

fn damaged(key: &[u8]) -> RowsError {
    RowsError(format!(
        "a row of MQTT cannot be read, its key is {}",
        key.escape_ascii()
    ))
}
