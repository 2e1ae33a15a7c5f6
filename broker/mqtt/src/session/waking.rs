//! Waking: a client is made of its rows. It may sleep whenever that would give the same client again.

use prost::Message as _;

use super::queue::bytes_of;
use super::{Client, Sessions, State};
use crate::rows::{Position, SubscriptionRow, client_key, end_of, split_key, subscription_key};
use crate::{Mqtt, MqttService};
use heronry_broker_engine::actors::successor;
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::link::mqtt::{Options, queue};
use heronry_broker_engine::link::{EdgeId, NodeId};
use heronry_broker_engine::rows::{read_row, unreadable};
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::{QueueRow, SessionRow};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::BareJid;

/// Subscriptions that are read at once.
const PAGE: usize = 64;

/// A client that has been read from its rows.
#[derive(Debug)]
pub(super) struct Woken {
    pub(super) client: Client,
    /// Its subscriptions below `$queue/`.
    pub(super) consumers: Vec<(String, Options)>,
}

impl Sessions {
    /// The state in which a session wakes whose connection began at this time. One of a former term has to resume if its
    /// edge has not [answered](super::inherited), or if it has work: a queue, a retrieval, a consumer or a shared subscription.
    pub(super) fn state_on_waking(&self, connection: u64, edge: EdgeId, has_work: bool) -> State {
        let is_of_term = self.first_stamp.is_some_and(|first| connection > first);
        match is_of_term || (!has_work && self.inherited.has_answered(edge)) {
            true => State::Connected,
            false => State::Inherited,
        }
    }

    /// The client that the rows make; `None` if there is no such session, or if a read fails and so voids the round.
    pub(super) fn read_rows(&self, engine: &Engine, rows: &dyn Rows, name: &str) -> Option<Woken> {
        let index = engine.mqtt_index(rows);
        let (summary, row, rows) = (index.summary(name)?, index.session(name)?, index.stored());
        let mut client = Client {
            last_id: self.clients.last_id(name),
            subscriptions: summary.subscriptions,
            shares: summary.shared > 0 || row.hands_on,
            has_received: true,
            has_sequenced: true,
            identity: self.identity_in(engine, rows, name, &row),
            ..Client::default()
        };
        read_ends_of_queue(&mut client, engine, rows, name)?;
        let edge = EdgeId {
            node: NodeId(row.edge_node),
            start: row.edge_start,
        };
        let has_work = client.queue.is_some() || client.shares || summary.awaiting > 0 || summary.to_consumers > 0;
        let state = match row.left_at {
            0 => self.state_on_waking(row.connection, edge, has_work),
            _ => State::Disconnected,
        };
        client.follow(&row, state);
        for filter in index.awaiting(name).take(summary.awaiting as usize) {
            let row: SubscriptionRow = read_row(rows, &subscription_key(engine, name, &filter)).ok()??;
            client.request_retained(engine.config(), name, &filter, row.options);
        }
        let consumers =
            subscriptions(rows, subscription_key(engine, name, queue::PREFIX)).take(summary.to_consumers as usize);
        let consumers = consumers.map(|(filter, row)| (filter, row.options)).collect();
        Some(Woken { client, consumers })
    }

    /// The identity of a client's account, with the grant in the row of its session.
    pub(crate) fn identity_in(
        &self,
        engine: &Engine,
        rows: &dyn Rows,
        name: &str,
        row: &SessionRow,
    ) -> SessionIdentity {
        let account = account_of(name);
        let changed = self.new_identities.iter().rfind(|(of, _)| **of == *account);
        let identity = match (changed, BareJid::parse(account)) {
            (Some((_, identity)), _) => identity.clone(),
            (None, Ok(jid)) if engine.config().shard_of(account) == engine.id() => {
                let row = Engine::account_in(rows, &jid).map_err(unreadable);
                SessionIdentity::of(row.ok().flatten().and_then(|row| row.identity))
            }
            _ => self.fleets.identity(account),
        };
        identity.with(row.grant.as_deref())
    }
}

/// `None` if a read fails.
fn read_ends_of_queue(client: &mut Client, engine: &Engine, rows: &dyn Rows, name: &str) -> Option<()> {
    let prefix = client_key(engine, Table::MqttQueue, name, &[]);
    let Some((key, row)) = rows.scan(&prefix, &prefix, 1).map_err(unreadable).ok()?.pop() else {
        return Some(());
    };
    let (last, _) = rows
        .scan_back(&prefix, &end_of(&prefix), 1)
        .map_err(unreadable)
        .ok()?
        .pop()?;
    let (mut first, row) = (Position::of_key(&key)?, QueueRow::decode(row).unwrap_or_default());
    // The bytes of the first row count as queued too.
    first.offset = first
        .offset
        .saturating_sub(bytes_of(&row, name) as u64 + row.payload_bytes);
    client.take_queued(first);
    client.take_queued(Position::of_key(&last)?);
    Some(())
}

/// The subscriptions whose keys begin with a prefix.
fn subscriptions(rows: &dyn Rows, prefix: Key) -> impl Iterator<Item = (String, SubscriptionRow)> {
    let mut next = Some(prefix.clone());
    let pages = std::iter::from_fn(move || {
        let page = rows.scan(&prefix, &next.take()?, PAGE).map_err(unreadable).ok()?;
        next = page.get(PAGE - 1).map(|(last, _)| successor(last));
        Some(page)
    });
    pages.flatten().filter_map(|(key, row)| {
        let filter = std::str::from_utf8(split_key(&key)?.1).ok()?;
        Some((filter.to_owned(), SubscriptionRow::decode(row).ok()?))
    })
}

impl MqttService<'_> {
    /// Adds a session from a backup, whose row the caller writes.
    pub(crate) fn restore_client(&mut self, name: &str, row: &SessionRow, io: &Io<'_>) {
        let identity = self
            .mqtt
            .sessions
            .identity_in(self.engine, &self.engine.rows(io), name, row);
        let client = self.mqtt.sessions.update(name, row, State::Disconnected);
        (client.has_received, client.has_sequenced, client.identity) = (true, true, identity);
    }

    /// Adds a row from a backup to a session's queue. The caller writes it in this transaction.
    pub(crate) fn restore_queued(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        position: Position,
        io: &Io<'_>,
    ) {
        self.engine.advance_clock(position.seq);
        if let Some(client) = self.mqtt.sessions.wake(self.engine, name, io) {
            client.take_queued(position);
            if client.shares {
                self.mqtt.sessions.watch(name);
            }
        }
        self.note_queue(transaction, name, io);
    }
}

impl Mqtt {
    /// Whether nothing of a client is only in memory, and nothing waits for it there.
    pub(super) fn may_sleep(&self, name: &str, client: &Client) -> bool {
        let sessions = &self.sessions;
        let is_in_rows = match client.state {
            State::Disconnected => client
                .queue
                .as_ref()
                .is_none_or(|queue| queue.is_in_rows() && !client.shares),
            state => {
                state == sessions.state_on_waking(client.connection, client.edge, client.shares)
                    && !sessions.inherited.is_pulled(client)
                    && (client.queue.is_none() && client.retrieval.is_none())
                    && !(client.shares || client.is_silent || client.may_miss_restore || sessions.consuming.has(name))
            }
        };
        is_in_rows
            && !(self.sequencer.has_frames(name)
                || sessions.checks.contains_key(name)
                || sessions.watched.contains_key(name))
    }
}
