//! Delivery: a publication reaches the subscribers of a shard, with QoS 0 at once, otherwise through their queues.

use std::collections::BTreeMap;

use prost::Message as _;

use super::resources::is_client_barred;
use super::{State, notice_to};
use crate::engine::{Effect, Io, RefusalReason, Transaction};
use crate::link::mqtt::{Delivery, Fanout, Message, Notice, Options};
use crate::link::{Conn, EdgeId, ShardId, ToEdge};
use crate::mqtt::rows::{ProgressRow, QueueRow};
use crate::mqtt::{MqttService, Task};
use crate::pubsub::topic::credit::DELIVERY_BYTES;
use crate::pubsub::topic::peer::{Deliver, account_of};
use crate::tables::{Table, shard_key};
use heronry_rows::Value;

/// Bytes of queue rows in one batch, one row more or less.
pub(super) const BATCH_BYTES: usize = 128 << 10;

/// Connections in one message to an edge.
const FANOUT_MAX: usize = 4096;

/// How a client gets a message: what its matching subscriptions ask for together (§3.3.4).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Recipient {
    qos: u32,
    retain_as_published: bool,
    identifiers: Vec<u32>,
}

impl Recipient {
    pub(super) fn of(options: Options) -> Self {
        Self {
            qos: options.qos,
            retain_as_published: options.retain_as_published,
            identifiers: Some(options.identifier).filter(|id| *id != 0).into_iter().collect(),
        }
    }

    pub(super) fn gets(&self, message: &Message) -> QueueRow {
        QueueRow {
            message: Some(Message {
                qos: message.qos.min(self.qos),
                retain: message.retain && self.retain_as_published,
                ..message.clone()
            }),
            identifiers: self.identifiers.clone(),
        }
    }
}

impl From<QueueRow> for Delivery {
    fn from(QueueRow { message, identifiers }: QueueRow) -> Self {
        Self {
            message,
            identifiers,
            ..Self::default()
        }
    }
}

/// One recipient for each client among matching subscriptions, in the order of clients.
pub(super) fn merged<'s>(subscriptions: impl Iterator<Item = (&'s str, Options)>) -> Vec<(&'s str, Recipient)> {
    let mut recipients: Vec<_> = subscriptions
        .map(|(client, options)| (client, Recipient::of(options)))
        .collect();
    recipients.sort_by_key(|(client, _)| *client);
    recipients.dedup_by(|(client, next), (first_client, first)| {
        if client == first_client {
            first.qos = first.qos.max(next.qos);
            first.retain_as_published |= next.retain_as_published;
            first.identifiers.append(&mut next.identifiers);
        }
        client == first_client
    });
    recipients
}

impl MqttService<'_> {
    /// The clients and options of the subscriptions that match a qualified topic, without shared ones.
    pub(super) fn subscribers<'s>(&'s self, topic: &str) -> impl Iterator<Item = (&'s str, Options)> + use<'s> {
        let matching = self.mqtt.sessions.subscriptions.matching(topic).into_iter();
        matching.filter_map(|(key, options)| Some((key.split_once('\0')?.1, *options)))
    }

    fn recipients_of<'s>(&'s self, deliver: &'s Deliver) -> Vec<(&'s str, Recipient)> {
        let publication = &deliver.publication;
        let mut recipients = merged(self.subscribers(&publication.topic).filter(|(client, options)| {
            !(options.no_local && *client == publication.publisher)
                && deliver.readers.contains(account_of(client), self.engine.config())
        }));
        let members = deliver.members.iter();
        recipients.extend(members.map(|member| (&*member.client, Recipient::of(member.options))));
        recipients.retain(|(client, _)| !is_client_barred(self.engine.config(), client));
        recipients
    }

    /// A message with QoS 0 does not overtake those whose rows are being committed.
    pub(in crate::services::mqtt) fn volatile_delivery_arrives(&mut self, deliver: Deliver, io: &mut Io<'_>) {
        if self.engine.is_settled(deliver.service()) {
            return self.deliver_at_most_once(&deliver, io);
        }
        let mut transaction = deliver.transaction();
        transaction.cause(Task::DeliverOnce(Box::new(deliver)));
        self.engine.finish(transaction, io);
    }

    /// Delivers to the connected subscribers that get QoS 0. Subscribers at one edge with equal options share one
    /// message.
    pub(in crate::services::mqtt) fn deliver_at_most_once(&mut self, deliver: &Deliver, io: &mut Io<'_>) {
        let messages = &deliver.publication.messages;
        let qos = messages.first().map_or(0, |message| message.qos);
        let mut conns: Vec<((EdgeId, Recipient), Conn)> = Vec::new();
        for (name, recipient) in self.recipients_of(deliver) {
            if qos.min(recipient.qos) == 0
                && let Some(client) = self.mqtt.sessions.clients.get(name)
                && client.state == State::Connected
            {
                conns.push(((client.edge, Recipient { qos: 0, ..recipient }), client.conn));
            }
        }
        conns.sort_by(|one, other| one.0.cmp(&other.0));
        for alike in conns
            .chunk_by(|one, other| one.0 == other.0)
            .flat_map(|alike| alike.chunks(FANOUT_MAX))
        {
            let Some(((edge, recipient), _)) = alike.first() else {
                continue;
            };
            for message in messages {
                let delivery = recipient.gets(message).into();
                let conns = alike.iter().map(|(_, conn)| conn.0).collect();
                self.fan_out_to_edge(*edge, Fanout { delivery, conns }, io);
            }
        }
    }

    fn fan_out_to_edge(&mut self, edge: EdgeId, fanout: Fanout, io: &mut Io<'_>) {
        let Some(&last) = fanout.conns.last() else { return };
        let max = self.engine.config().limits.mqtt.qos0_bytes_max;
        let credit = self.mqtt.sessions.credits.entry(edge).or_default();
        if !credit.take(fanout.conns.len() * DELIVERY_BYTES + fanout.delivery.encoded_len(), max) {
            io.count_refusal(RefusalReason::MqttBehind);
        } else if fanout.conns.len() == 1 {
            self.engine
                .defer(notice_to(edge, Conn(last), Notice::Deliver(fanout.delivery)));
        } else {
            self.engine
                .defer(Effect::Edge(edge, ToEdge::MqttFanout(Box::new(fanout))));
        }
        let probe = credit.probe(max).map(Notice::Probe);
        self.engine
            .defer_all(probe.map(|probe| notice_to(edge, Conn(last), probe)));
    }

    /// Queues the messages of a durable effect. Rows that do not fit into the batch that notes the effect go into
    /// batches before it, each of which records the progress: a new leader that is sent the effect again continues from
    /// there.
    pub(in crate::services::mqtt) fn durable_delivery_arrives(
        &mut self,
        transaction: &mut Transaction,
        (from, number): (ShardId, u64),
        deliver: Deliver,
        io: &mut Io<'_>,
    ) {
        let progress_key = shard_key(Table::MqttProgress, self.engine.id().0, &from.0.to_be_bytes());
        let done = self
            .engine
            .row_or_log::<ProgressRow>(&progress_key, io)
            .filter(|done| done.number == number);
        let (rows_by_client, has_volatile) = self.queue_rows_for(&deliver);
        let (mut part, mut bytes, mut is_split) = (Transaction::of_shard(), 0, done.is_some());
        for (client, values) in rows_by_client {
            for (rows, value) in (1..).zip(values) {
                if matches!(&done, Some(done) if (&client, rows) <= (&done.client, done.rows)) {
                    continue;
                }
                bytes += self.queue_for_client(&mut part, &client, value, io);
                if bytes >= BATCH_BYTES {
                    let client = client.clone();
                    part.put(progress_key.clone(), &ProgressRow { number, client, rows });
                    self.engine.finish(part, io);
                    (part, bytes, is_split) = (Transaction::of_shard(), 0, true);
                }
            }
        }
        transaction.writes.extend(part.writes);
        transaction.effects.extend(part.effects);
        if is_split {
            transaction.delete(progress_key);
        }
        if has_volatile {
            transaction.cause(Task::DeliverOnce(Box::new(deliver)));
        }
    }

    /// The rows for each client's queue, and whether any client has subscribed with QoS 0. Equal rows share their
    /// memory.
    fn queue_rows_for(&self, deliver: &Deliver) -> (BTreeMap<String, Vec<Value>>, bool) {
        let mut by_client: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        let (mut encoded, mut has_volatile) = (BTreeMap::new(), false);
        for (client, recipient) in self.recipients_of(deliver) {
            if recipient.qos == 0 {
                has_volatile = true;
                continue;
            }
            let rows: &Vec<Value> = encoded.entry(recipient).or_insert_with_key(|recipient| {
                let messages = deliver.publication.messages.iter();
                messages
                    .map(|message| recipient.gets(message).encode_to_vec().into())
                    .collect()
            });
            by_client.entry(client.to_owned()).or_default().extend_from_slice(rows);
        }
        (by_client, has_volatile)
    }

    /// Delivers one message to one client, and returns whether the client could take it. With QoS 0 delivery does not
    /// wait for the transaction.
    pub(super) fn deliver_to_client(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        row: QueueRow,
        io: &mut Io<'_>,
    ) -> bool {
        if row.message.as_ref().is_some_and(|message| message.qos > 0) {
            return self.queue_for_client(transaction, name, row.encode_to_vec().into(), io) > 0;
        }
        let Some(client) = self.mqtt.sessions.connected(name) else {
            return false;
        };
        self.engine.defer(client.notice(Notice::Deliver(row.into())));
        true
    }
}
