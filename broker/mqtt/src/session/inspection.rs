//! Inspection of sessions by operators: filters, will and queue of one client, the subscribers of a topic, and the
//! messages that a session loses.

use super::index::Wanted;
use super::queue::read_queue;
use crate::MqttService;
use crate::rows::{Position, client_key, session_key};
use heronry_broker_engine::browse::Browse;
use heronry_broker_engine::engine::{Engine, Findings, Io, Loss, SubscribersOf, Subscription, Transaction, Will};
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_broker_engine::topic_index::unqualified;
use heronry_broker_pubsub::PubsubService;
use heronry_rows::{Key, Rows, Value};

/// Subscribers in one answer.
const PAGE: usize = 128;

/// Rows of a shared subscription's member that are counted one by one, since it may have handed on others between them.
const COUNTED_MAX: usize = 256;

/// Packet identifiers repeat after so many rows of a queue.
const IDS: u64 = u16::MAX as u64;

/// So many bytes of a queue have fewer rows than that: each counts at least its position.
const DISTINCT_BYTES: u64 = IDS * size_of::<Position>() as u64;

/// The identifiers begin with this by which a gateway follows wildcards for a client that only listens while it is there.
const LIVE_READER: &str = "gateway-wildcards-live-";

impl MqttService<'_> {
    /// All but the losses, which the shard of the account has; `None` if there is no such session.
    pub(crate) fn inspect_client(&self, name: &str, io: &Io<'_>) -> Option<Findings> {
        let client = self.mqtt.sessions.read(self.engine, name, io)?;
        let row: SessionRow = self.engine.row_or_log(&session_key(self.engine, name), io)?;
        let subscriptions = self.subscriptions_of_client(name, "", io).into_iter();
        let subscriptions = subscriptions.map(|(filter, row)| Subscription {
            filter,
            qos: row.options.qos,
            ..Subscription::default()
        });
        let oldest = client.queue.as_ref().and_then(|queue| queue.in_flight.front());
        Some(Findings {
            oldest_unconfirmed: oldest.map(|open| open.position.seq),
            conn: client.has_connection().then_some(client.conn.0),
            subscriptions: subscriptions.collect(),
            will: row.will.map(|will| Will {
                topic: will.topic,
                qos: will.qos,
                retain: will.retain,
                bytes: will.payload.len() as u64,
                delay: row.will_delay,
            }),
            queued: Some(self.queue_length(name, io)),
            expiry: Some(row.expiry),
            remote: row.remote,
            identity: client.identity.as_deref().cloned(),
            ..Findings::default()
        })
    }

    /// The subscribers among this shard's sessions; in the topic's shard also the members of shared subscriptions.
    pub(crate) fn inspect_subscribers(&self, page: &SubscribersOf, io: &Io<'_>) -> Findings {
        let sessions = &self.mqtt.sessions;
        let wanted = Wanted::first(&page.topic, page.from as usize + PAGE);
        let index = sessions.subscriptions.view(wanted, &self.engine.rows(io));
        let plain = index.matching(&page.topic).into_iter();
        let plain = plain.filter_map(|(key, options)| {
            let (filter, client) = key.split_once('\0')?;
            let connected = sessions.read(self.engine, client, io)?.has_connection();
            Some((client, None, filter, options.qos, connected))
        });
        let is_here = self.engine.config().shard_of(&page.topic) == self.engine.id();
        let shared = self.pubsub.topics.routes.members(&page.topic).filter(|_| is_here);
        let shared = shared.filter_map(|(key, client, row)| {
            let (filter, group) = key.split_once('\0')?;
            Some((client, Some(group), filter, row.shared?.qos, row.connected))
        });
        let subscription =
            |(client, group, filter, qos, connected): (&str, Option<&str>, &str, u32, bool)| Subscription {
                client: client.to_owned(),
                filter: match group {
                    Some(group) => format!("$share/{group}/{}", unqualified(filter)),
                    None => unqualified(filter).to_owned(),
                },
                qos,
                connected,
            };
        let all = plain.chain(shared).skip(page.from as usize);
        let subscriptions: Vec<_> = all.take(PAGE).map(subscription).collect();
        Findings {
            next: page
                .from
                .checked_add(PAGE as u32)
                .filter(|_| subscriptions.len() == PAGE),
            subscriptions,
            ..Findings::default()
        }
    }

    /// Has the topics answer an operator, with the subscriptions of this shard's sessions.
    pub(crate) fn browse_with_sessions(&mut self, ticket: u64, request: &Browse, io: &mut Io<'_>) -> bool {
        let (index, rows) = (&self.mqtt.sessions.subscriptions, io.rows);
        let subscribed =
            |topic: &str, max: usize| index.view(Wanted::first(topic, max), rows).count_matching(topic, max);
        PubsubService::new(self.engine, self.pubsub).browse_topics(ticket, request, subscribed, io)
    }

    /// A session ends that was to outlive its connection for `expiry` seconds: its queue is lost, unless it was
    /// that of a [`LIVE_READER`], who has left.
    pub(super) fn abandon_queue(&mut self, transaction: &mut Transaction, name: &str, expiry: u32, io: &mut Io<'_>) {
        let shares = self.client_is(name, io, |client| client.shares);
        let loss = match (shares, expiry) {
            (true, _) => Loss::MqttSharedMember,
            (false, 0) => Loss::MqttSessionEnded,
            (false, _) => Loss::MqttSessionExpired,
        };
        let messages = self.queue_length(name, io);
        if messages > 0 && !name.split_once('/').is_some_and(|(_, id)| id.starts_with(LIVE_READER)) {
            let max = self.engine.config().limits.mqtt.session_expiry_max;
            let bound = match expiry {
                0 => Loss::MqttSessionEnded.bound().to_owned(),
                _ if expiry < max => format!("its Session Expiry Interval: {expiry} s"),
                _ => format!("{}: {expiry} s", Loss::MqttSessionExpired.bound()),
            };
            self.engine.count_loss_at((loss, &bound), name, messages, io);
        }
        self.engine.forget_losses(transaction, name, io);
    }

    /// Deliveries that are not complete.
    fn queue_length(&self, name: &str, io: &Io<'_>) -> u64 {
        let client = self.mqtt.sessions.read(self.engine, name, io);
        let Some((queue, shares)) = client
            .as_ref()
            .and_then(|client| Some((client.queue.as_deref()?, client.shares)))
        else {
            return 0;
        };
        let (sent, last) = queue.unsent();
        let counted = shares.then(|| read_queue(self.engine, name, sent.seq, COUNTED_MAX, io));
        let counted = counted.flatten().unwrap_or_default();
        let next = self.row_after_seq(name, counted.last().map_or(sent.seq, |(row, _)| row.seq), io);
        let known = queue.backlog().0 as u64 + (queue.rowless.len() + counted.len()) as u64;
        known + next.map_or(0, |next| self.rows_between(name, next, last, io))
    }

    /// The rows from one to another, both included. Their packet identifiers count them, so a few reads for each
    /// megabyte are enough.
    fn rows_between(&self, name: &str, first: Position, last: Position, io: &Io<'_>) -> u64 {
        if last.offset.saturating_sub(first.offset) < DISTINCT_BYTES || last.seq.saturating_sub(first.seq) < IDS {
            return (u64::from(last.id) + IDS - u64::from(first.id)) % IDS + 1;
        }
        let middle = first.seq.midpoint(last.seq);
        let prefix = client_key(self.engine, Table::MqttQueue, name, &[]);
        let before = self
            .engine
            .rows(io)
            .scan_back(&prefix, &key_after(self.engine, name, middle), 1);
        let halves = position_in(&before.unwrap_or_default()).zip(self.row_after_seq(name, middle, io));
        halves.map_or(0, |(before, after)| {
            self.rows_between(name, first, before, io) + self.rows_between(name, after, last, io)
        })
    }

    fn row_after_seq(&self, name: &str, seq: u64, io: &Io<'_>) -> Option<Position> {
        let prefix = client_key(self.engine, Table::MqttQueue, name, &[]);
        position_in(
            &self
                .engine
                .scan_or_log(&prefix, &key_after(self.engine, name, seq), 1, io),
        )
    }
}

/// A key between the rows of a queue up to `seq` and the later ones.
fn key_after(engine: &Engine, name: &str, seq: u64) -> Key {
    client_key(engine, Table::MqttQueue, name, &(seq + 1).to_be_bytes())
}

fn position_in(rows: &[(Key, Value)]) -> Option<Position> {
    Position::of_key(&rows.first()?.0)
}
