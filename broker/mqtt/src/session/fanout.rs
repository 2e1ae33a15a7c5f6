//! Fan-outs: a message for more subscriptions than one slice is delivered slice by slice, as the
//! [actor of its topic](heronry_broker_engine::actors::node_actor) hands them out (`docs/decisions/0038-actors.md`).
//!
//! A slice is a range of clients' names, so each client is in one, whatever changes between them. A durable effect is
//! delivered without rows as long as that is possible. From then on each slice is a batch, which notes where a next
//! leader goes on.

use std::sync::Arc;

use super::delivering::Whom;
use super::index::Wanted;
use crate::{MqttService, Task};
use heronry_broker_engine::actors::audience::{Gap, Member, Slice, Update};
use heronry_broker_engine::actors::node_actor::{SliceAnswer, SliceRequest};
use heronry_broker_engine::actors::{Entity, Request};
use heronry_broker_engine::engine::durable::postponed::Progress;
use heronry_broker_engine::engine::hooks::AtOnce;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::topic_index::{literal_prefix, unqualified};
use heronry_mqtt::topic;
use heronry_rows::Key;

/// The clients that may get one message without a row. They may all need theirs in one step.
const ROWLESS_MAX: usize = 2000;

/// A message that is being delivered. Its topic has no other, since those wait in its [line](super::lines).
#[derive(Debug)]
pub(super) struct Fanout {
    ticket: u64,
    deliver: Deliver,
    /// The shard and the number of its durable effect; `None` with QoS 0.
    source: Option<(ShardId, u64)>,
    /// Whether it is a message from a JID for a fleet, and no publication.
    is_relayed: bool,
    /// The name at which the next slice begins.
    from: Key,
    /// The clients that have it without a row; `None` once it writes rows.
    rowless: Option<Vec<Box<str>>>,
}

fn key_of(client: &str) -> Key {
    client.as_bytes().to_vec().into()
}

impl MqttService<'_> {
    /// The most subscriptions that are served in one step.
    pub(super) fn slice_size(&self) -> usize {
        self.engine.config().limits.pubsub.follower_rows.max(1)
    }

    /// How many subscriptions a delivery is for; `None` if they are more than a slice.
    pub(super) fn few_subscriptions(&mut self, deliver: &Deliver, io: &Io<'_>) -> Option<usize> {
        if deliver.is_for_members {
            return Some(0);
        }
        let (topic, too_many) = (&deliver.publication.topic, self.slice_size().saturating_add(1));
        let index = self.read_subscriptions(Wanted::first(topic, too_many), io);
        Some(index.count_matching(topic, too_many)).filter(|count| *count < too_many)
    }

    /// Tells the actors of the topics that match a qualified filter that a client's subscription to it has changed.
    pub(super) fn subscription_changed(&mut self, name: &str, filter: &str) {
        let matches = |of: &str| topic::matches(unqualified(filter), unqualified(of));
        self.engine
            .actors()
            .client_changed(name, literal_prefix(filter), matches);
    }

    /// Begins a fan-out, or goes on where a former leader has stopped.
    pub(super) fn begin_fanout(
        &mut self,
        ticket: u64,
        source: Option<(ShardId, u64)>,
        (deliver, is_relayed): (Deliver, bool),
        io: &mut Io<'_>,
    ) {
        // Its first slice follows the deliveries that wait for a commit.
        let transaction = deliver.transaction();
        let mut fanout = Fanout {
            ticket,
            deliver,
            source,
            is_relayed,
            from: Key::new(),
            rowless: Some(Vec::new()),
        };
        if let Some(source) = source
            && let Some(done) = self
                .progress_of(source, io)
                .or_else(|| is_relayed.then(Default::default))
        {
            fanout.from = key_of(&done.client);
            self.turn_to_rows(&mut fanout, source.0, io);
        }
        self.go_on_after(transaction, fanout, io);
    }

    /// Has the next slice asked for when a transaction is committed.
    fn go_on_after(&mut self, mut transaction: Transaction, fanout: Fanout, io: &mut Io<'_>) {
        let topic = fanout.deliver.publication.topic.clone();
        transaction.cause(Task::NextSlice(topic.clone()));
        self.mqtt.sessions.fanouts.insert(topic, fanout);
        self.engine.finish(transaction, io);
    }

    /// Asks a topic's actor for the next slice of its fan-out.
    pub(crate) fn ask_for_slice(&mut self, topic: &str, io: &mut Io<'_>) {
        if let Some(fanout) = self.mqtt.sessions.fanouts.get(topic) {
            let request = Request::Slice(SliceRequest::of_clients(fanout.from.clone(), self.slice_size()));
            self.engine.actors().ask(Entity::Topic(topic.into()), request, io);
        }
    }

    /// Delivers a slice.
    pub(crate) fn slice_arrives(&mut self, topic: &str, answer: SliceAnswer, io: &mut Io<'_>) {
        let Some((name, mut fanout)) = self.mqtt.sessions.fanouts.remove_entry(topic) else {
            return;
        };
        let slice = self.current_slice(topic, answer, io);
        let whom = Whom::Slice(&slice);
        match (fanout.source, &mut fanout.rowless) {
            (None, _) => _ = self.deliver_at_most_once(&fanout.deliver, whom, None, io),
            (Some(source), None) => return self.write_slice(fanout, source, &slice, io),
            (Some(source), Some(clients)) => {
                let has_room = clients.len() + slice.members.len() <= ROWLESS_MAX;
                let taken = has_room.then(|| self.deliver_without_rows(source, &fanout.deliver, whom, io));
                let Some(AtOnce::Delivered(more)) = taken else {
                    self.turn_to_rows(&mut fanout, source.0, io);
                    return self.go_on_after(Transaction::of_shard(), fanout, io);
                };
                clients.extend(more);
            }
        }
        if let Some(next) = &slice.next {
            fanout.from = next.clone();
            self.mqtt.sessions.fanouts.insert(name, fanout);
            return self.ask_for_slice(topic, io);
        }
        if let Some(((from, _), clients)) = fanout.source.zip(fanout.rowless) {
            self.engine.defer(Progress::Delivered(clients).of(from));
        }
        self.engine.defer(Task::LeaveLines(fanout.ticket));
    }

    /// Gives all that precedes the next slice its rows, because that slice's batch says that all before it is safe.
    fn turn_to_rows(&mut self, fanout: &mut Fanout, from: ShardId, io: &mut Io<'_>) {
        let clients = fanout.rowless.take().unwrap_or_default();
        self.keep_in_rows(clients.iter().map(|client| &**client), io);
        self.engine.defer(Progress::NeedsRows.of(from));
    }

    /// Queues a slice in rows. The next one waits for their commit, so other batches find little ahead of them.
    fn write_slice(&mut self, mut fanout: Fanout, source: (ShardId, u64), slice: &Arc<Slice>, io: &mut Io<'_>) {
        // The service's other messages with QoS 0 would wait for a batch that is the service's.
        let mut transaction = Transaction::of_shard();
        match fanout.is_relayed {
            true => self.relay_to_slice(&mut transaction, source, &fanout.deliver, slice, io),
            false => self.deliver_in_rows(&mut transaction, source, fanout.deliver.clone(), Whom::Slice(slice), io),
        }
        if let Some(next) = &slice.next {
            fanout.from = next.clone();
            return self.go_on_after(transaction, fanout, io);
        }
        self.engine.note_postponed(&mut transaction, source);
        transaction.cause(Task::LeaveLines(fanout.ticket));
        self.engine.finish(transaction, io);
    }

    /// The slice that an actor has answered with, as it is now. The actor is told one that it lacks.
    fn current_slice(&mut self, topic: &str, answer: SliceAnswer, io: &Io<'_>) -> Arc<Slice> {
        let entity = Entity::Topic(topic.into());
        let gap = match answer.slice {
            Ok(slice) if self.engine.actors().is_current(&entity, &slice) => return slice,
            Ok(slice) => Gap::at(slice.from.clone()),
            Err(gap) => gap,
        };
        let slice = self.fill(topic, gap, io);
        self.engine.actors().tell(&entity, Update::Slice(slice.clone()));
        Arc::new(slice)
    }

    /// The slice that begins at a gap. Its last client has all its subscriptions in it.
    fn fill(&mut self, topic: &str, gap: Gap, io: &Io<'_>) -> Slice {
        let from = String::from_utf8_lossy(&gap.from).into_owned();
        // A filter has one entry for each client, and one more tells where the next slice begins.
        let wanted = Wanted {
            first: &from,
            ..Wanted::first(topic, self.slice_size().saturating_add(1))
        };
        self.read_subscriptions(wanted, io);
        let sessions = &self.mqtt.sessions;
        let mut matching = sessions
            .subscriptions
            .as_read()
            .matching_by_owner(topic, &from)
            .peekable();
        let (mut members, mut room) = (Vec::new(), self.slice_size());
        while room > 0
            && let Some(&(client, ..)) = matching.peek()
        {
            let own = std::iter::from_fn(|| matching.next_if(|(owner, ..)| *owner == client));
            let subscriptions: Arc<[_]> = own.map(|(_, key, options)| (Box::from(key), *options)).collect();
            room = room.saturating_sub(subscriptions.len());
            let edge = sessions.clients.if_awake(client).map(|client| client.edge);
            members.push((key_of(client), Member::Client(subscriptions, edge)));
        }
        gap.fill(members, matching.peek().map(|(client, ..)| key_of(client)))
    }
}
