//! Recovery: sessions and routes are read from their rows when a term begins, and come back from a backup.

use prost::Message;

use super::MqttService;
use super::rows::{Position, SubscriptionRow, client_key, end_of, split_key};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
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
        self.load_wills(io)
    }

    /// See [`Clients::load_row`](heronry_broker_engine::engine::hooks::Clients::load_row).
    pub(crate) fn load_mqtt_row(
        &mut self,
        table: Table,
        (key, value): (&Key, &Value),
        io: &Io<'_>,
    ) -> Result<Option<Key>, RowsError> {
        let loaded = match table {
            Table::MqttRoute => self.topics().load_route(key, value),
            Table::MqttMember => self.load_member(key, value),
            Table::MqttSession => self.load_session(key, value, io),
            Table::MqttSubscription => split_key(key).and_then(|(name, filter)| {
                let row = SubscriptionRow::decode(&value[..]).ok()?;
                self.load_subscription(name, std::str::from_utf8(filter).ok()?, row);
                Some(())
            }),
            Table::MqttQueue => return self.load_queue(key, io).map(Some),
            _ => None,
        };
        loaded.map(|()| None).ok_or_else(|| damaged_row(key))
    }

    fn load_session(&mut self, key: &Key, value: &Value, io: &Io<'_>) -> Option<()> {
        let (name, row) = (split_key(key)?.0, SessionRow::decode(&value[..]).ok()?);
        let identity = self.identity_of_session(name, &row, |account| Engine::account_in(io.rows, account));
        self.mqtt.sessions.load(name, &row, identity.ok()?);
        self.note_arrival(name, &row);
        self.note_grace(name, &row);
        Some(())
    }

    /// Takes both ends of a queue, and returns a key beyond it.
    fn load_queue(&mut self, first: &Key, io: &Io<'_>) -> Result<Key, RowsError> {
        let (name, position) = split_key(first).ok_or_else(|| damaged_row(first))?;
        let prefix = first.slice(..first.len() - position.len());
        let end = end_of(&prefix);
        let last = io.rows.scan_back(&prefix, &end, 1)?;
        for key in last.iter().map(|(key, _)| key).chain([first]) {
            self.load_queue_row(name, key).ok_or_else(|| damaged_row(key))?;
        }
        Ok(end)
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
        match (table, self.has_session(name, io)) {
            (Table::MqttSession, false) if !self.is_member(name) => {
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
                    let identity = self.identity_of_session(name, &row, |account| self.engine.account(account, io));
                    self.mqtt.sessions.load(name, &row, identity.ok()?);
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
