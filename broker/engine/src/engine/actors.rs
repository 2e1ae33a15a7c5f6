//! Life cycle of the [actors](crate::actors) of a shard: which entities have one, and what each may be sent.
//!
//! An actor has one permit. A request takes it and the reply returns it, so a mailbox never holds more than one message.
//! What the actor has to learn meanwhile waits here and travels with the next request.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use super::{Engine, Event, Io, Limits, Output};
use crate::actors::audience::{Slice, Update};
use crate::actors::{Activation, Answer, Changes, Entity, NodeMessage, Order, Reply, Request, SessionMessage};
use heronry_rows::Key;

/// The pause before an actor that has failed twice in a row is started again. It doubles, up to `PAUSE_MAX`.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// The time over which an actor's rate is measured.
const PERIOD: Duration = Duration::from_secs(1);

/// The entities of one shard that [`Engine::busiest_entities`] names.
const BUSIEST: usize = 8;

/// The actors of a shard.
#[derive(Debug, Default)]
pub(super) struct Actors {
    active: BTreeMap<Activation, Active>,
    by_entity: HashMap<Entity, Activation>,
    /// The actors that have their permit, by the time of their last reply.
    idle: BTreeSet<(Duration, Activation)>,
    /// Requests that wait for a permit or for an actor. An entity's newer request replaces its older one.
    waiting: HashMap<Entity, Request>,
    /// The entities among those that have no actor, because all actors are busy.
    deferred: VecDeque<Entity>,
    /// The actors that read rows, by the prefix of these. No prefix begins with another.
    readers: BTreeMap<Key, Vec<Activation>>,
    /// The actors of topics, in the order in which a filter finds them.
    topics: BTreeMap<Box<str>, Activation>,
    /// The sum of the actors' memory.
    bytes: usize,
    last: Activation,
    /// When the rates were measured last.
    measured: Duration,
}

#[derive(Debug)]
struct Active {
    entity: Entity,
    /// The request that has the permit.
    sent: Option<Request>,
    /// The time of its last reply.
    replied: Duration,
    /// Its key in [`Actors::readers`].
    prefix: Option<Key>,
    update: Option<Update>,
    changes: Changes,
    bytes: usize,
    /// Failures since its last reply, and when it is started again after the last of them.
    failures: u32,
    restart_at: Option<Duration>,
    /// The members or rows that it has handed to the shard in this period, and in each second of the last.
    handed: u64,
    rate: u64,
}

/// An entity with an actor, for `heronry top`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyEntity {
    /// `node`, `room`, `topic` or `session`.
    pub kind: &'static str,
    /// Its address.
    pub name: String,
    /// The members of its audience or the rows of its backlog that it hands to the shard in a second.
    pub rate: u64,
    /// The memory that its actor holds, as an estimate.
    pub bytes: usize,
}

impl Actors {
    /// Forgets all actors, whose term is over.
    pub(super) fn forget(&mut self) {
        *self = Self {
            last: self.last,
            ..Self::default()
        };
    }

    /// The memory of all actors, and the requests that have no reply yet.
    pub(super) fn load(&self) -> (usize, usize) {
        let sent = self.active.values().filter(|active| active.sent.is_some());
        (self.bytes, sent.count() + self.waiting.len())
    }

    /// Notes that a write of this row is committed; `None` stands for a range of rows.
    pub(super) fn row_changed(&mut self, key: Option<&Key>) {
        if self.readers.is_empty() {
            return;
        }
        let Some(key) = key else {
            let readers = self.active.values_mut().filter(|active| active.prefix.is_some());
            return readers.for_each(|active| active.changes = Changes::All);
        };
        let before = self.readers.range::<Key, _>(..=key).next_back();
        let Some((_, readers)) = before.filter(|(prefix, _)| key.starts_with(prefix)) else {
            return;
        };
        for activation in readers {
            if let Some(active) = self.active.get_mut(activation) {
                active.changes.add(key);
            }
        }
    }

    fn of(&mut self, entity: &Entity) -> Option<&mut Active> {
        self.active.get_mut(self.by_entity.get(entity)?)
    }

    fn stop_reading(&mut self, activation: Activation, prefix: &Key) {
        if let Some(readers) = self.readers.get_mut(prefix) {
            readers.retain(|reader| *reader != activation);
            if readers.is_empty() {
                self.readers.remove(prefix);
            }
        }
    }

    /// Gives an entity an actor under a new number. `failures` and `restart_at` are those of [`Active`].
    fn add(&mut self, entity: Entity, failures: u32, restart_at: Option<Duration>) -> Activation {
        self.last.0 += 1;
        let activation = self.last;
        self.by_entity.insert(entity.clone(), activation);
        if let Entity::Topic(topic) = &entity {
            self.topics.insert(topic.clone(), activation);
        }
        let active = Active {
            entity,
            sent: None,
            replied: Duration::ZERO,
            prefix: None,
            update: None,
            changes: Changes::default(),
            bytes: 0,
            failures,
            restart_at,
            handed: 0,
            rate: 0,
        };
        self.active.insert(activation, active);
        activation
    }

    /// Drops an actor, and returns what was known of it.
    fn remove(&mut self, activation: Activation, io: &mut Io<'_>) -> Option<Active> {
        let active = self.active.remove(&activation)?;
        self.idle.remove(&(active.replied, activation));
        self.by_entity.remove(&active.entity);
        if let Entity::Topic(topic) = &active.entity {
            self.topics.remove(topic);
        }
        self.bytes -= active.bytes;
        if let Some(prefix) = &active.prefix {
            self.stop_reading(activation, prefix);
        }
        io.out.push(Output::Actor(Box::new(Order::Passivate(activation))));
        Some(active)
    }

    /// Drops the actor that has been idle for longest, and returns whether there was one.
    fn passivate(&mut self, reason: &'static str, io: &mut Io<'_>) -> bool {
        let Some((_, activation)) = self.idle.pop_first() else {
            return false;
        };
        self.remove(activation, io);
        io.out.push(Output::Count(Event::Passivated(reason)));
        true
    }
}

impl Engine {
    /// The actors of the shard's entities.
    pub fn actors(&mut self) -> Activations<'_> {
        Activations {
            actors: &mut self.actors,
            limits: &self.config.limits,
        }
    }
}

/// The actors of a shard with their limits, during one of its steps.
pub struct Activations<'a> {
    actors: &'a mut Actors,
    limits: &'a Limits,
}

impl Activations<'_> {
    /// Asks an entity's actor, which is activated if there is none. The answer comes in a later step, to
    /// [`Service::actor_answers`](super::Service::actor_answers), unless the entity asks again before.
    pub fn ask(&mut self, entity: Entity, request: Request, io: &mut Io<'_>) {
        let actors = &mut *self.actors;
        if actors.waiting.insert(entity.clone(), request).is_some() {
            return;
        }
        let Some(&activation) = actors.by_entity.get(&entity) else {
            actors.deferred.push_back(entity);
            self.activate(io);
            if !self.actors.deferred.is_empty() {
                io.out.push(Output::Count(Event::Deferred));
            }
            return;
        };
        let replied = actors.active.get(&activation).map(|active| active.replied);
        if replied.is_some_and(|replied| actors.idle.remove(&(replied, activation))) {
            self.send(activation, io);
        }
    }

    /// Tells an entity's actor what the shard has found in the slice of its last answer. It must precede the next
    /// request.
    pub fn tell(&mut self, entity: &Entity, update: Update) {
        if let Some(active) = self.actors.of(entity) {
            active.update = Some(update);
        }
    }

    /// Notes that a member has changed in an audience that is not read from rows.
    pub fn member_changed(&mut self, entity: &Entity, key: &Key) {
        if let Some(active) = self.actors.of(entity) {
            active.changes.add(key);
        }
    }

    /// Notes that an MQTT client has changed in the audiences of the topics that begin with `prefix` and pass a test.
    pub fn client_changed(&mut self, client: &str, prefix: &str, matches: impl Fn(&str) -> bool) {
        let Actors { topics, active, .. } = &mut *self.actors;
        let topics = topics.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        for (topic, activation) in topics.take_while(|(topic, _)| topic.starts_with(prefix)) {
            if let Some(active) = active.get_mut(activation).filter(|_| matches(topic)) {
                active.changes.add(&client.as_bytes().to_vec().into());
            }
        }
    }

    /// Whether no member has changed in the slice of an actor's last answer since it was asked for.
    pub fn is_current(&mut self, entity: &Entity, slice: &Slice) -> bool {
        self.actors.of(entity).is_some_and(|active| match &active.changes {
            Changes::Keys(keys) => !keys.iter().any(|key| slice.covers(key)),
            Changes::All => false,
        })
    }

    /// Takes a reply. Returns the answer unless its entity has asked anew.
    pub(super) fn replied(
        &mut self,
        activation: Activation,
        reply: Reply,
        io: &mut Io<'_>,
    ) -> Option<(Entity, Answer)> {
        let actors = &mut *self.actors;
        let Some(active) = actors.active.get_mut(&activation) else {
            // It was asked in a former round of the term, or before its failure was known.
            io.out.push(Output::Actor(Box::new(Order::Passivate(activation))));
            return None;
        };
        active.sent.take()?;
        actors.bytes = actors.bytes - active.bytes + reply.bytes;
        (active.bytes, active.failures, active.replied) = (reply.bytes, 0, io.elapsed);
        active.handed += match &reply.answer {
            Answer::Slice(answer) => answer.slice.as_ref().map_or(0, |slice| slice.members.len()),
            Answer::Page(page) => page.entries.len(),
        } as u64;
        if actors.waiting.contains_key(&active.entity) {
            self.send(activation, io);
            return None;
        }
        let entity = active.entity.clone();
        actors.idle.insert((io.elapsed, activation));
        while actors.bytes > self.limits.entities_bytes_max && actors.passivate("bytes", io) {}
        self.activate(io);
        Some((entity, reply.answer))
    }

    /// Replaces an actor that has failed, and repeats the request that it had. The new one has another number: that
    /// request may still be on its way, and its reply must not be taken for the reply to a later one.
    pub(super) fn failed(&mut self, activation: Activation, io: &mut Io<'_>) {
        let actors = &mut *self.actors;
        let Some(failed) = actors.remove(activation, io) else {
            return;
        };
        let Some(request) = failed.sent else { return };
        actors.waiting.entry(failed.entity.clone()).or_insert(request);
        let pause = |doublings: u32| PAUSE.saturating_mul(2_u32.saturating_pow(doublings)).min(PAUSE_MAX);
        let doublings = failed.failures.checked_sub(1);
        let restart_at = doublings.map(|doublings| io.elapsed + pause(doublings));
        let activation = actors.add(failed.entity, failed.failures + 1, restart_at);
        if restart_at.is_none() {
            self.send(activation, io);
        }
    }

    /// Passivates the actors that have lingered, restarts those whose pause is over, and measures rates.
    pub(super) fn tick(&mut self, io: &mut Io<'_>) {
        let actors = &mut *self.actors;
        let (now, linger) = (io.elapsed, self.limits.entity_linger);
        while actors.idle.first().is_some_and(|(replied, _)| *replied + linger <= now) {
            actors.passivate("idle", io);
        }
        let period = Some(now.saturating_sub(actors.measured)).filter(|period| *period >= PERIOD);
        let mut due = Vec::new();
        for (activation, active) in &mut actors.active {
            if let Some(period) = period {
                active.rate = std::mem::take(&mut active.handed) * 1000 / period.as_millis() as u64;
            }
            due.extend(active.restart_at.take_if(|at| *at <= now).map(|_| *activation));
        }
        if period.is_some() {
            actors.measured = now;
        }
        for activation in due {
            self.send(activation, io);
        }
    }

    /// Gives actors to the entities that wait for one, as far as there is room or an idle actor.
    fn activate(&mut self, io: &mut Io<'_>) {
        while !self.actors.deferred.is_empty()
            && (self.actors.active.len() < self.limits.entities_active_max.max(1) || self.actors.passivate("count", io))
            && let Some(entity) = self.actors.deferred.pop_front()
        {
            let activation = self.actors.add(entity, 0, None);
            self.send(activation, io);
        }
    }

    /// Sends an actor that has its permit the request that waits for it.
    fn send(&mut self, activation: Activation, io: &mut Io<'_>) {
        let actors = &mut *self.actors;
        let Some(active) = actors.active.get_mut(&activation) else {
            return;
        };
        let Some(request) = actors.waiting.remove(&active.entity) else {
            return;
        };
        let (update, changes) = (active.update.take(), std::mem::take(&mut active.changes));
        active.sent = Some(request.clone());
        if active.prefix.as_ref() != request.prefix() {
            if let Some(former) = std::mem::replace(&mut active.prefix, request.prefix().cloned()) {
                actors.stop_reading(activation, &former);
            }
            if let Some(prefix) = request.prefix() {
                actors.readers.entry(prefix.clone()).or_default().push(activation);
            }
        }
        let (bytes_max, count_max) = (self.limits.entities_bytes_max, self.limits.entities_active_max);
        let order = match request {
            Request::Slice(request) => {
                let message = NodeMessage {
                    update,
                    changes,
                    bytes_max: bytes_max / 2,
                    request,
                };
                Order::Node(activation, message)
            }
            Request::Page(request) => {
                // An actor that gives way to a deferred entity after its reply would read ahead in vain.
                let share = bytes_max / count_max.max(1);
                let message = SessionMessage {
                    changes,
                    bytes_max: if actors.deferred.is_empty() { share } else { 0 },
                    request,
                };
                Order::Session(activation, message)
            }
        };
        io.out.push(Output::Actor(Box::new(order)));
    }
}

impl Engine {
    /// The few entities of a shard whose actors hand it the most, the busiest first.
    pub fn busiest_entities(&self) -> Vec<BusyEntity> {
        let mut active = Vec::from_iter(self.actors.active.values());
        active.sort_by_key(|active| Reverse(active.rate));
        let describe = |active: &Active| {
            let (kind, name) = match &active.entity {
                Entity::Node(address) => ("node", address.entity().to_owned()),
                Entity::Room(room) => ("room", room.to_string()),
                Entity::Session(id) => ("session", self.session(self.sessions.find(*id)?)?.full.to_string()),
                Entity::Topic(topic) => ("topic", topic.to_string()),
                Entity::Client(client) => ("session", client.to_string()),
                Entity::Dispatches | Entity::Deliveries => return None,
            };
            let (rate, bytes) = (active.rate, active.bytes);
            Some(BusyEntity {
                kind,
                name,
                rate,
                bytes,
            })
        };
        active.into_iter().filter_map(describe).take(BUSIEST).collect()
    }
}
