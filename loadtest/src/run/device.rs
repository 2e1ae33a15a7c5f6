//! A device, whatever it speaks: its messages in flight, and what it enters in the tally and the books.

use std::{collections::VecDeque, rc::Rc, time::Duration};

use fastrand::Rng;
use heronry_mqtt::QoS;
use tokio::sync::OwnedSemaphorePermit;

use super::{
    Failure,
    alarms::NEVER,
    books::Arrival,
    outcome::Counts,
    pattern::Values,
    payload::Stamp,
    plan::{GroupPlan, Target},
    route::{Cause, Route, Setback},
    scenario::Protocol,
    schedule::{Schedule, derive, place},
    world::{Note, World},
};
use crate::measure::machine::monotonic_us;

/// One device. It holds no buffer while it is idle. Times are by [`monotonic_us`].
#[derive(Debug)]
pub(super) struct Device {
    pub(super) world: Rc<World>,
    /// Its number in this process, its group's position in the plan, and its index in that group.
    pub(super) id: u32,
    pub(super) group: usize,
    pub(super) index: u32,
    first_flow: usize,
    schedule: Option<Schedule>,
    /// For the lives of connections and the pauses between them.
    pub(super) random: Rng,
    /// Counts on with each failure, to take the next address.
    pub(super) turn: u32,
    /// When it wants or wanted to be connected, and when the latest attempt began.
    pub(super) wanted_at: u64,
    pub(super) attempted_at: u64,
    /// Held from the start of an attempt until the device is ready.
    pub(super) permit: Option<OwnedSemaphorePermit>,
    /// It is logged in and subscribed.
    pub(super) is_ready: bool,
    pub(super) was_ready: bool,
    /// Its session has its subscription.
    is_subscribed: bool,
    /// The server has accepted one of its messages.
    pub(super) was_acknowledged: bool,
    /// Its session is new, and is owed nothing from before.
    is_excused: bool,
    /// Unanswered messages, oldest first. The first `written` of them are known to the server on this connection.
    pub(super) in_flight: VecDeque<Message>,
    pub(super) written: usize,
    /// The server's bounds on this connection.
    pub(super) window: u16,
    pub(super) keep_alive_seconds: u16,
    /// Bytes that the socket has not taken yet.
    pub(super) out: Vec<u8>,
}

/// A message in flight. Its payload follows from this and the seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    pub(super) thing: u32,
    pub(super) sequence: u32,
    due: u64,
    /// MQTT's packet identifier, or the number of the stanza (XEP-0198); 0 before it is written.
    pub(super) id: u32,
    /// QoS 2: PUBREC has come.
    pub(super) is_released: bool,
}

impl Device {
    pub(super) fn new(world: Rc<World>, id: u32, group: usize, index: u32) -> Self {
        let plan = &world.plan.groups[group];
        let place = place(world.seed, plan, world.plan.part, index);
        let seed = |purpose| derive(world.seed, &plan.name, [index, purpose]);
        let first_flow = world.books.borrow().first_flow(&world.plan, group, index);
        let schedule = plan
            .publish
            .as_ref()
            .map(|publish| Schedule::new(publish, seed(0), place));
        let random = Rng::with_seed(seed(1));
        let wanted_at = world.began + (plan.ramp_us as f64 * place) as u64;
        Self {
            world,
            id,
            group,
            index,
            first_flow,
            schedule,
            random,
            turn: index,
            wanted_at,
            attempted_at: wanted_at,
            permit: None,
            is_ready: false,
            was_ready: false,
            is_subscribed: false,
            was_acknowledged: false,
            is_excused: false,
            in_flight: VecDeque::new(),
            written: 0,
            window: 0,
            keep_alive_seconds: 0,
            out: Vec::new(),
        }
    }

    pub(super) fn plan(&self) -> &GroupPlan {
        &self.world.plan.groups[self.group]
    }

    pub(super) fn route(&self) -> &Route {
        &self.world.routes[self.plan().server]
    }

    pub(super) fn qos(&self) -> QoS {
        self.plan()
            .publish
            .as_ref()
            .map_or(QoS::AtMostOnce, |publish| publish.qos)
    }

    /// The topic, node or address that the messages of a thing go to.
    pub(super) fn target(&self, thing: u32) -> String {
        match self.plan().publish.as_ref().map(|publish| &publish.target) {
            Some(Target::Topic(topic)) => topic.text(&self.plan().values(self.index, thing)),
            Some(Target::Group(to)) => {
                let group = &self.world.plan.groups[*to];
                group.address(self.index % group.count)
            }
            None => String::new(),
        }
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.world.tally.borrow_mut().counts[self.group]);
    }

    /// A sentence about this device and the address that it uses.
    pub(super) fn sentence(&self, text: &str) -> String {
        let (address, _) = self.route().ends(self.turn);
        format!("{} at {address}: {text}", self.plan().client_id(self.index))
    }

    /// Keeps the group's first sentence of a kind.
    pub(super) fn note(&self, kind: Note, text: &str) {
        let notes = &mut self.world.tally.borrow_mut().notes;
        notes.entry((self.group, kind)).or_insert_with(|| self.sentence(text));
    }

    /// Ends the run.
    pub(super) fn fail(&self, text: &str) {
        self.world.fail(Failure::Server(self.sentence(text)));
    }

    /// The server has let it in, with its earlier session or a new one. Gives the filter or node that it has yet to
    /// subscribe to.
    pub(super) fn log_in(&mut self, is_continued: bool) -> Option<String> {
        self.route().is_proven.set(true);
        if !is_continued {
            self.count(|counts| counts.sessions_lost += u64::from(self.is_subscribed && self.plan().is_persistent));
            // An MQTT server that loses a persistent session breaks its promise. XMPP may refuse a resumption.
            self.is_excused = !self.plan().is_persistent || self.plan().protocol == Protocol::Xmpp;
            self.is_subscribed = false;
        }
        self.plan().filter(self.index).filter(|_| !self.is_subscribed)
    }

    /// It is logged in and subscribed.
    pub(super) fn become_ready(&mut self) {
        if std::mem::replace(&mut self.is_ready, true) {
            return;
        }
        if std::mem::take(&mut self.is_excused) {
            self.world.books.borrow_mut().excuse(self.id);
        }
        let (tally, now) = (&mut *self.world.tally.borrow_mut(), monotonic_us());
        tally.connected += 1;
        tally.counts[self.group].connects += 1;
        let latencies = &mut tally.latencies[self.group];
        latencies.connect.record(between(self.attempted_at, now));
        match self.was_ready {
            true => latencies.reconnect.record(between(self.wanted_at, now)),
            false => tally.arrived += 1,
        }
        (self.was_ready, self.is_subscribed, self.permit) = (true, true, None);
    }

    /// When its next message is due; [`NEVER`] if none is before the end.
    pub(super) fn next_due(&self) -> u64 {
        let times = self.world.times.get();
        let due = self.schedule.as_ref().map(|it| times.start.saturating_add(it.due_us()));
        due.filter(|due| *due < times.end).unwrap_or(NEVER)
    }

    /// Numbers the next message that is due by `now`, passing over those that have waited too long.
    pub(super) fn take_due(&mut self, now: u64) -> Option<Message> {
        loop {
            let (thing, due) = self.pass_due(now)?;
            if now - due > self.plan().publish.as_ref()?.give_up_us {
                self.count(|counts| counts.unsent += 1);
                continue;
            }
            return Some(Message {
                thing,
                sequence: self.world.books.borrow_mut().send(self.first_flow + thing as usize),
                due,
                id: 0,
                is_released: false,
            });
        }
    }

    /// What the placeholders of a message stand for.
    pub(super) fn values(&self, message: &Message) -> Values<'_> {
        let plan = self.plan();
        Values {
            sequence: message.sequence,
            due_us: self.world.unix_us(message.due),
            seed: derive(
                self.world.seed,
                &plan.name,
                [self.index, message.thing, message.sequence],
            ),
            ..plan.values(self.index, message.thing)
        }
    }

    /// The server has accepted the message at this position of those in flight.
    pub(super) fn acknowledged(&mut self, position: usize) {
        let Some(message) = self.remove(position) else { return };
        self.was_acknowledged = true;
        self.world
            .books
            .borrow_mut()
            .acknowledge(self.first_flow + message.thing as usize);
        let (tally, latency) = (
            &mut *self.world.tally.borrow_mut(),
            between(message.due, monotonic_us()),
        );
        tally.counts[self.group].acknowledged += 1;
        tally.recent_acknowledgements.record(latency);
        if self.world.is_measured(message.due) {
            tally.latencies[self.group].acknowledgement.record(latency);
        }
    }

    /// The server has refused a message. That ends the run if it would refuse every message of this device.
    pub(super) fn refused(&mut self, thing: u32, sequence: u32, setback: &Setback) {
        if thing >= self.plan().things() {
            return;
        }
        if let Some(position) = self.position(thing, sequence) {
            self.remove(position);
        }
        self.world
            .books
            .borrow_mut()
            .refuse(self.first_flow + thing as usize, sequence);
        self.count(|counts| counts.refused += 1);
        self.note(Note::Refusal, &setback.text);
        if setback.cause == Cause::Refused && !self.was_acknowledged {
            self.fail(&setback.text);
        }
    }

    /// Where a message is among those in flight.
    pub(super) fn position(&self, thing: u32, sequence: u32) -> Option<usize> {
        self.in_flight
            .iter()
            .position(|it| (it.thing, it.sequence) == (thing, sequence))
    }

    /// Gives up the messages in flight.
    pub(super) fn abandon(&mut self) {
        self.written = 0;
        for message in std::mem::take(&mut self.in_flight) {
            self.world
                .books
                .borrow_mut()
                .abandon(self.first_flow + message.thing as usize, message.sequence);
            self.count(|counts| counts.unacknowledged += 1);
        }
    }

    /// A payload, or a stanza with one, has arrived. What has no stamp of this run is not counted.
    pub(super) fn delivered(&self, bytes: &[u8]) {
        let Some(stamp) = Stamp::find(bytes) else { return };
        let Some(due) = self.world.time_of(stamp.due_us) else {
            return;
        };
        let arrival = self.world.books.borrow_mut().arrive(&self.world.plan, self.id, &stamp);
        let tally = &mut *self.world.tally.borrow_mut();
        let counts = &mut tally.counts[self.group];
        match arrival {
            Arrival::InOrder => {}
            Arrival::OutOfOrder => counts.out_of_order += 1,
            Arrival::Unchecked => counts.unchecked += 1,
            Arrival::Repeated => counts.repeated += 1,
            Arrival::Redelivered => counts.redelivered += 1,
        }
        if matches!(arrival, Arrival::Repeated | Arrival::Redelivered) {
            return;
        }
        counts.delivered += 1;
        let latency = between(due, monotonic_us());
        tally.recent_deliveries.record(latency);
        if self.world.is_measured(due) {
            tally.latencies[self.group].delivery.record(latency);
        }
    }

    /// Moves the schedule past a message that is due by `now`, and gives its thing and its time.
    fn pass_due(&mut self, now: u64) -> Option<(u32, u64)> {
        let due = Some(self.next_due()).filter(|due| *due <= now)?;
        let publish = self.world.plan.groups[self.group].publish.as_ref()?;
        let thing = self.schedule.as_mut()?.advance(publish);
        self.world.tally.borrow_mut().offered[self.group] += u64::from(self.world.is_measured(due));
        Some((thing, due))
    }

    fn remove(&mut self, position: usize) -> Option<Message> {
        let message = self.in_flight.remove(position)?;
        self.written -= usize::from(position < self.written);
        if self.in_flight.is_empty() {
            self.in_flight = VecDeque::new();
        }
        Some(message)
    }
}

/// A device ends with its task, wherever that waits, and settles its accounts then.
impl Drop for Device {
    fn drop(&mut self) {
        self.abandon();
        let now = monotonic_us();
        while self.pass_due(now).is_some() {
            self.count(|counts| counts.unsent += 1);
        }
        if !self.is_ready && (self.is_excused || !self.plan().is_persistent) {
            self.world.books.borrow_mut().excuse(self.id);
        }
    }
}

pub(super) fn between(earlier: u64, later: u64) -> Duration {
    Duration::from_micros(later.saturating_sub(earlier))
}
