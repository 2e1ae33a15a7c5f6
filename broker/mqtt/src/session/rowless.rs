//! Deliveries without a row: a message with QoS 1 for connected clients is queued in memory, while the outbox that it
//! has come from keeps it (`docs/decisions/0034-path-of-a-publish.md`).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::clients::Seen;
use super::delivering::{Recipient, Whom, origin_of};
use super::packet_ids::{id_of, lasting_id};
use super::payloads::{Batch, is_worth_sharing};
use super::queue::{Open, Queue, Queued, bytes_of};
use super::rights::Grounds;
use super::{Client, State};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::hooks::AtOnce;
use heronry_broker_engine::engine::rights::{Asking, ReadPermit};
use heronry_broker_engine::engine::{Effect, Io};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{Deliver, Publication};
use heronry_broker_engine::link::mqtt::things::Attempt;
use heronry_broker_engine::tables::mqtt::QueueRow;

/// Bytes that may wait behind a client's window. Beyond: deliveries get rows.
const WAITING_BYTES_MAX: u64 = 512 << 10;

/// A delivery without a row, for all clients that get it alike.
#[derive(Debug)]
pub(super) struct Rowless {
    pub(super) row: QueueRow,
    /// Whether its rows would share their payload.
    is_for_many: bool,
}

impl Rowless {
    /// The effect that tells the inbox that the message is safe with one more client.
    pub(super) fn confirmation(&self) -> Effect {
        let origin = self.row.origin.unwrap_or_default();
        Effect::Confirmed(ShardId(origin.shard as u16), origin.number)
    }
}

impl Client {
    /// Whether it is connected, and little waits in its queue.
    fn takes_rowless(&self, queue_bytes_max: u64) -> bool {
        let has_room = |queue: &Queue| queue.backlog().1 < WAITING_BYTES_MAX.min(queue_bytes_max);
        self.state == State::Connected && self.queue.as_deref().is_none_or(has_room)
    }
}

impl MqttService<'_> {
    /// Queues the message of a durable effect in memory. It needs rows instead if it has QoS 2, or some client gets it
    /// twice, is away, has a backlog, or has to hand it on. So does a command that gets a receipt, and a message that a new
    /// subscription [misses](Self::omits_opening).
    pub(super) fn deliver_without_rows(
        &mut self,
        source: (ShardId, u64),
        deliver: &Deliver,
        whom: Whom<'_>,
        io: &mut Io<'_>,
    ) -> AtOnce {
        self.read_recipients(deliver, whom, io);
        let Some(mut recipients) = self.recipients_of(deliver, whom, io) else {
            return AtOnce::Later;
        };
        let (origin @ Some(_), [message]) = (origin_of(self.engine, source), &deliver.publication.messages[..]) else {
            return AtOnce::No;
        };
        if recipients.windows(2).any(|pair| pair[0].0 == pair[1].0)
            || Attempt::of(&deliver.publication.commands).is_some()
            || self.mqtt.sessions.omissions > 0
            || self.omits_opening(deliver, whom)
        {
            return AtOnce::No;
        }
        let max = self.engine.config().limits.mqtt.queue_bytes_max;
        let all = recipients.len();
        recipients.retain(|(_, recipient)| recipient.qos > 0);
        let has_volatile = recipients.len() < all;
        let takes = |(name, recipient): &(&str, Recipient)| {
            let client = self.mqtt.sessions.read(self.engine, name, io);
            let mut is_handed_on = |client: &Client| {
                let share = recipient.share.as_ref();
                share.is_some_and(|share| {
                    share.is_former || client.may_get(self.engine, (name, deliver), Asking::Ahead, io).is_err()
                })
            };
            let takes = |client: Seen<'_>| client.takes_rowless(max as u64) && !is_handed_on(&client);
            recipient.qos.min(message.qos) == 1 && client.is_some_and(takes)
        };
        if !recipients.iter().all(takes) {
            return AtOnce::No;
        }
        let publisher =
            (recipients.iter()).find_map(|(name, _)| self.mqtt.sessions.publisher_for(self.engine, name, deliver, io));
        let (is_for_many, mut alike) = (is_worth_sharing(message, recipients.len()), BTreeMap::new());
        let (mut names, recipients): (Vec<Box<str>>, Vec<Recipient>) = recipients
            .into_iter()
            .map(|(name, recipient)| (name.into(), recipient))
            .unzip();
        let id = lasting_id(self.engine, source);
        let rowless_for = |(recipient, grounds, has_id): &(Recipient, Grounds, bool)| {
            let row = QueueRow {
                origin,
                id: if *has_id { id } else { 0 },
                first_sent_in: deliver.first_sent_in,
                publisher: publisher.clone(),
                commands: deliver.publication.commands.clone(),
                ..grounds.mark(recipient.gets(message))
            };
            Arc::new(Rowless { row, is_for_many })
        };
        let (is_for_one, mut recipients) = (recipients.len() == 1, recipients.into_iter());
        names.retain(|name| {
            let Some((recipient, client)) = recipients.next().zip(self.mqtt.sessions.read(self.engine, name, io))
            else {
                return false;
            };
            let has_id = client.needs_lasting_id(self.engine, deliver);
            let Ok(permit) = client.may_get(self.engine, (name, deliver), Asking::First, io) else {
                return false;
            };
            let kind = (recipient, Grounds::of(self.engine, name, deliver, io), has_id);
            let rowless = match is_for_one {
                true => rowless_for(&kind),
                false => Arc::clone(alike.entry(kind).or_insert_with_key(rowless_for)),
            };
            drop(client);
            self.queue_rowless(&permit, rowless, io);
            true
        });
        match whom {
            _ if !has_volatile => {}
            // Its fan-out has waited for the commits that it has to.
            Whom::Slice(_) => _ = self.deliver_at_most_once(deliver, whom, origin, io),
            Whom::Few | Whom::All => self.deliver_in_turn(deliver.clone(), origin, io),
        }
        AtOnce::Delivered(names)
    }

    fn queue_rowless(&mut self, permit: &ReadPermit<'_, &Publication>, rowless: Arc<Rowless>, io: &Io<'_>) {
        let name = permit.account();
        let Some(client) = self.mqtt.sessions.wake(self.engine, name, io) else {
            return;
        };
        if self.engine.is_traced() {
            self.engine
                .trace_client("queued", name, rowless.row.message.as_ref(), io.now);
        }
        let (bytes, is_shared) = (bytes_of(&rowless.row, name), rowless.row.share.is_some());
        if let Some(queue) = &mut client.queue {
            queue.before_rowless = queue.end_of_rows();
        }
        let (_, position) = client.append(self.engine.stamp(io).0, bytes);
        let Some(queue) = &mut client.queue else { return };
        queue.rowless.push_back(Open {
            position,
            id: id_of(position, &rowless.row),
            bytes,
            rowless: Some(rowless),
            needs_receipt: false,
        });
        let is_unwatched = is_shared && !queue.is_watched;
        // One that has to wait is asked about again.
        if client.next_rowless().is_some_and(|(next, _)| next == position) {
            client.send_rowless(permit, self.engine);
        }
        client.note_live(permit.object());
        if is_unwatched {
            self.mqtt.sessions.watch(name);
        }
    }

    /// Sends the deliveries that wait in a client's memory, as far as it is their turn.
    pub(super) fn send_waiting_rowless(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(client) = self.mqtt.sessions.connected_if_awake(name) {
            while let Some((position, row)) = client.next_rowless() {
                let Ok(permit) =
                    client.may_get_row(self.engine, (name, position), (row, Some(position)), Asking::Ahead, io)
                else {
                    // Only rows can be withheld.
                    self.keep_in_rows([name], io);
                    break;
                };
                client.send_rowless(&permit, self.engine);
            }
        }
    }

    /// Precedes new rows for these clients: the deliveries that wait in their memory get theirs first.
    pub(super) fn make_way_for_rows<'n>(&mut self, clients: impl IntoIterator<Item = &'n str>, io: &mut Io<'_>) {
        let has_waiting = |client: &Client| client.queue.as_ref().is_some_and(|queue| !queue.rowless.is_empty());
        let clients: Vec<_> = clients
            .into_iter()
            .filter(|name| self.mqtt.sessions.clients.is_awake_and(name, has_waiting))
            .collect();
        self.keep_in_rows(clients, io);
    }

    /// Writes the rows of all deliveries that these clients have without one, in batches of their own. A next leader
    /// may find some of the rows and get their effects again; the edge drops those repeats.
    pub(super) fn keep_in_rows<'n>(&mut self, clients: impl IntoIterator<Item = &'n str>, io: &mut Io<'_>) {
        let mut batch = Batch::new();
        for name in clients {
            let Some(queue) = self
                .mqtt
                .sessions
                .clients
                .if_awake_mut(name)
                .and_then(|client| client.queue.as_mut())
            else {
                continue;
            };
            let mut waiting = std::mem::take(&mut queue.rowless);
            let open = queue.in_flight.iter_mut().chain(&mut waiting);
            let deliveries: Vec<_> = open
                .filter_map(|open| Some((open.position, open.rowless.take()?)))
                .collect();
            for (position, rowless) in &deliveries {
                if batch.is_full() {
                    self.finish_batch(&mut batch, io);
                }
                self.put_queue_row(&mut batch, (name, *position), &rowless.row, rowless.is_for_many, io);
                batch.transaction.cause(rowless.confirmation());
            }
            if let Some(&(position, _)) = deliveries.last() {
                let queued = Queued {
                    client: name.to_owned(),
                    position,
                    next: None,
                };
                batch.transaction.cause(Task::Queued(Box::new(queued)));
            }
        }
        self.finish_batch(&mut batch, io);
    }
}
