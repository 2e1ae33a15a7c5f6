//! Sharing: a member of a shared subscription that does not keep up is skipped, and hands its messages on to another
//! (§4.8.2).

use std::time::Duration;

use prost::Message as _;

use super::backlog::Reading;
use super::payloads::{Batch, load_payload};
use super::queue::read_queue;
use super::{Client, Sessions, State};
use crate::MqttService;
use crate::rows::Position;
use heronry_broker_engine::engine::{Io, Loss, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, HandOn, Publication, Share, account_of};
use heronry_broker_engine::tables::mqtt::QueueRow;

/// How long a member keeps its messages while it is away or acknowledges nothing.
const PATIENCE: Duration = Duration::from_secs(1);

/// Rows that are read at once, and in one tick for all members.
const ROWS: (usize, usize) = (256, 4096);

/// What the ticks have seen of a member.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// Its [progress](progress_of), and since when.
    progress: (Progress, Duration),
    /// Whether its window was full at the last tick, and at the one before too.
    was_full: bool,
    is_busy: bool,
    /// Rows up to this `seq` are handed on, or stay.
    looked_at: u64,
    /// The group of the next row, if that had no other member that was ready.
    alone_in: Option<Share>,
}

type Progress = (bool, u64, usize);

/// Whether a member has a connection, and how far its queue is sent and acknowledged. With each change its rows are
/// looked at anew: those in flight stay with a member that is connected, but not once it has left.
fn progress_of(client: &Client) -> Progress {
    client.queue.as_deref().map_or_else(Progress::default, |queue| {
        let first = client.connection + queue.first_seq();
        (client.has_connection(), first, queue.in_flight.len())
    })
}

impl Sessions {
    /// Has the ticks look at a client for as long as it has a queue.
    pub(super) fn watch(&mut self, name: &str) {
        let client = self.clients.if_awake_mut(name);
        if let Some(client) = client
            && let Some(queue) = client.queue.as_mut().filter(|queue| !queue.is_watched)
        {
            (queue.is_watched, client.shares) = (true, true);
            self.watched.entry(name.into()).or_default();
        }
    }

    /// Whether other members should be preferred to this one.
    pub(super) fn is_busy(&self, name: &str) -> bool {
        self.watched.get(name).is_some_and(|watch| watch.is_busy)
    }
}

impl Watch {
    /// Looks at the member at a tick. Returns whether it has stalled.
    fn update(&mut self, client: &Client, elapsed: Duration) -> bool {
        let queue = client.queue.as_deref();
        let is_full = client.state == State::Connected && queue.is_some_and(|queue| queue.room(client.window) == 0);
        self.is_busy = std::mem::replace(&mut self.was_full, is_full) && is_full;
        let progress = progress_of(client);
        if progress != self.progress.0 {
            (self.progress, self.looked_at, self.alone_in) = ((progress, elapsed), 0, None);
        }
        (is_full || client.state == State::Disconnected) && elapsed >= self.progress.1 + PATIENCE
    }
}

impl MqttService<'_> {
    /// Tells all shards which members are busy, and has those that have stalled hand their messages on.
    pub(crate) fn watch_members(&mut self, io: &mut Io<'_>) {
        if self.engine.feature_level() < levels::HANDING_ON || self.engine.is_restoring() {
            return;
        }
        let Sessions { watched, clients, .. } = &mut self.mqtt.sessions;
        let (mut changed, mut stalled, routes) = (Vec::new(), Vec::new(), &self.pubsub.topics.routes);
        watched.retain(|name, watch| {
            let Some(client) = clients.if_awake(name) else {
                return false;
            };
            if self.engine.is_closed_to(name) {
                return true;
            }
            let was_busy = watch.is_busy;
            let has_more = client
                .queue
                .as_ref()
                .is_some_and(|queue| queue.last.seq > watch.looked_at);
            if watch.update(client, io.elapsed)
                && has_more
                && watch
                    .alone_in
                    .as_ref()
                    .is_none_or(|share| routes.has_other_ready(share, name))
            {
                stalled.push(name.clone());
            }
            if watch.is_busy != was_busy && client.has_connection() {
                changed.push(name.clone());
            }
            client.queue.is_some()
        });
        for name in changed {
            self.update_shared_routes(&name, true, io);
        }
        let mut budget = ROWS.1;
        for name in stalled {
            while budget > 0 && self.hand_on_slice(&name, &mut budget, io).is_some() {}
        }
    }

    /// Hands on the next rows of a member that has stalled: those that are not sent, and all if it is away. `None`:
    /// there is nothing more to do now.
    fn hand_on_slice(&mut self, name: &str, budget: &mut usize, io: &mut Io<'_>) -> Option<()> {
        let Sessions { watched, clients, .. } = &mut self.mqtt.sessions;
        let (client, watch) = (clients.if_awake_mut(name)?, watched.get(name)?);
        let sent = client.sent();
        if !client.has_connection() {
            client.rewind(sent);
        }
        let queue = client.queue.as_deref()?;
        let (mut cursor, committed) = (queue.cursor, queue.committed);
        let (mut looked_at, mut alone_in) = (watch.looked_at.max(cursor.seq), None);
        let mut rows = read_queue(self.engine, name, looked_at, ROWS.0, io)?;
        rows.retain(|(position, _)| position.seq <= committed);
        *budget = budget.saturating_sub(rows.len().max(1));
        let (mut batch, has_more) = (Batch::new(), rows.len() == ROWS.0);
        let mut has_handed_on = false;
        for (position, row) in rows {
            let routes = &self.pubsub.topics.routes;
            if let Some(share) = row
                .share
                .as_ref()
                .filter(|share| !share.has_returned && may_move(&row, position, sent))
            {
                if !routes.has_other_ready(share, name) {
                    alone_in = Some(share.clone());
                    break;
                }
                self.hand_on_row(&mut batch, name, position, row, io);
                has_handed_on = true;
                if cursor.seq == looked_at {
                    cursor = position;
                }
            }
            looked_at = position.seq;
        }
        self.finish_batch(&mut batch, io);
        let Sessions { watched, clients, .. } = &mut self.mqtt.sessions;
        let (client, watch) = (clients.if_awake_mut(name)?, watched.get_mut(name)?);
        let queue = client.queue.as_mut()?;
        (queue.cursor, queue.reading) = (cursor, Reading::Changed);
        watch.progress.0 = progress_of(client);
        let is_stopped = alone_in.is_some();
        (watch.looked_at, watch.alone_in) = (if has_more || is_stopped { looked_at } else { committed }, alone_in);
        if has_handed_on {
            self.mqtt.sessions.hold_queue(name, self.engine, io);
        }
        (has_more && !is_stopped).then_some(())
    }

    /// A member's session ends: its queue is handed on as far as there are other members, and the rest is lost.
    /// Takes one slice, and returns whether that was the last.
    pub(super) fn hand_on_remains(&mut self, name: &str, io: &mut Io<'_>) -> bool {
        let client = self.mqtt.sessions.wake(self.engine, name, io);
        let Some(client) = client.filter(|client| client.shares && self.engine.feature_level() >= levels::HANDING_ON)
        else {
            return true;
        };
        let sent = client.sent();
        client.rewind(sent);
        let Some(mut queue) = client.queue.take() else {
            return true;
        };
        let rows = read_queue(self.engine, name, queue.cursor.seq, ROWS.0, io).unwrap_or_default();
        if let Some((last, _)) = rows.get(ROWS.0 - 1) {
            queue.cursor = *last;
            client.queue = Some(queue);
        }
        let (mut batch, mut lost, is_last) = (Batch::new(), 0, client.queue.is_none());
        for (position, row) in rows {
            let other = row
                .share
                .as_ref()
                .filter(|share| self.pubsub.topics.routes.other_member(share, name).is_some());
            if other.is_some() && may_move(&row, position, sent) {
                self.hand_on_row(&mut batch, name, position, row, io);
            } else {
                lost += u64::from(row.message.is_some());
                batch.transaction.delete(position.key(self.engine, name));
                batch.count(name.len() + size_of::<Position>());
            }
        }
        self.finish_batch(&mut batch, io);
        self.engine.count_loss(Loss::MqttSharedMember, name, lost, io);
        is_last
    }

    /// Replaces a row of a queue by a durable effect for its topic.
    pub(super) fn hand_on_row(
        &mut self,
        batch: &mut Batch,
        name: &str,
        position: Position,
        mut row: QueueRow,
        io: &mut Io<'_>,
    ) {
        if batch.is_full() {
            self.finish_batch(batch, io);
        }
        batch.transaction.delete(position.key(self.engine, name));
        let is_whole = load_payload(self.engine, &mut row, io).unwrap_or_default();
        let is_alive = row
            .message
            .as_mut()
            .is_some_and(|message| message.age(position.seq, io.now));
        batch.count(row.encoded_len() + 2 * name.len());
        match (is_whole, is_alive) {
            (true, true) => self.hand_on(&mut batch.transaction, name, row, io),
            (true, false) => self.engine.count_loss(Loss::MqttMessageExpired, name, 1, io),
            (false, _) => self.engine.count_loss(Loss::MqttSharedMember, name, 1, io),
        }
    }

    /// Has a message's topic choose another member than this one.
    pub(super) fn hand_on(&mut self, transaction: &mut Transaction, name: &str, row: QueueRow, io: &mut Io<'_>) {
        let Some((message, mut share)) = row.message.zip(row.share) else {
            return;
        };
        // A message of the things service holds only for the client that it was sent to.
        share.publisher = row.publisher.filter(|it| !it.is_empty()).or(share.publisher);
        if share.is_by_rules && !row.is_by_rules && !share.is_declined_by(name) {
            share.own_reader = Some(account_of(name).to_owned());
        }
        if self.engine.is_traced() {
            self.engine.trace_client("handed on", name, Some(&message), io.now);
        }
        let service = share.group.split('/').next().unwrap_or_default();
        let publication = Publication {
            topic: [service, "/", &message.topic].concat(),
            publisher: name.to_owned(),
            messages: vec![message],
            ..Publication::default()
        };
        let to = self.engine.config().shard_of(&publication.topic);
        self.engine.enqueue_effect(
            transaction,
            to,
            EffectBody::HandOn(HandOn { publication, share }).into(),
            io,
        );
    }
}

/// Whether another member may get the message of a row. §4.8.2: one with QoS 2 stays once its delivery may have begun.
fn may_move(row: &QueueRow, position: Position, sent: u64) -> bool {
    row.message
        .as_ref()
        .is_some_and(|message| message.qos == 1 || position.seq > sent)
}
