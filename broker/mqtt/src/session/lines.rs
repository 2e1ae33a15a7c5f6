//! Lines: what has to wait for a [fan-out](super::fanout) that takes several steps.
//!
//! A delivery waits behind earlier ones of its publisher and of its topic, a durable effect behind earlier ones of its
//! shard, and a page of retained values behind the deliveries of its topics. Everything else passes.

use std::collections::{BTreeMap, VecDeque};

use prost::Message as _;

use super::Page;
use crate::{MqttService, Task};
use heronry_broker_engine::actors::node_actor::SliceRequest;
use heronry_broker_engine::actors::{Entity, Request};
use heronry_broker_engine::engine::durable::postponed::Progress;
use heronry_broker_engine::engine::{Io, RefusalReason, Transaction};
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_broker_engine::link::{Durable, ShardId};
use heronry_broker_pubsub::topic::credit::DELIVERY_BYTES;
use heronry_rows::Key;

/// The work that has waited and is done in one step, in slices of a fan-out.
const SLICES_AT_ONCE: usize = 4;

/// The work that waits or is under way, by tickets that count its arrival.
#[derive(Debug, Default)]
pub(super) struct Lines {
    places: BTreeMap<u64, Place>,
    /// The tickets in each line that has any.
    tickets: BTreeMap<Line, VecDeque<u64>>,
    last: u64,
    /// The tickets that have become the first in all their lines, and whose work has not begun.
    due: VecDeque<u64>,
    /// The recipients of the work that has begun since the last pause.
    spent: usize,
    is_paused: bool,
    /// The memory of all messages with QoS 0. Beyond `qos0_bytes_max`: new ones are dropped.
    bytes: usize,
}

/// An order that has to be kept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    Shard(ShardId),
    Publisher(String),
    Topic(String),
}

#[derive(Debug)]
struct Place {
    lines: Vec<Line>,
    /// `None` once it has begun.
    work: Option<Work>,
    /// Its part of [`Lines::bytes`].
    bytes: usize,
}

/// What may have to wait.
#[derive(Debug)]
pub(super) enum Work {
    /// A message with QoS 0.
    Volatile(Box<Deliver>),
    /// An effect of any service, with its shard and number. The window of that shard bounds them.
    Durable((ShardId, u64), Durable),
    /// The rounds of clients bound them.
    Page(Box<Page>),
}

/// The delivery of MQTT that a durable effect is, if any.
pub(super) fn delivery_in(effect: &Durable) -> Option<&Deliver> {
    match effect {
        Durable::Mqtt(effect) => effect.delivery(),
        _ => None,
    }
}

fn lines_of(from: Option<ShardId>, deliver: Option<&Deliver>) -> impl Iterator<Item = Line> {
    let of_delivery = deliver.into_iter().flat_map(|Deliver { publication, .. }| {
        [
            Line::Publisher(publication.publisher.clone()),
            Line::Topic(publication.topic.clone()),
        ]
    });
    from.map(Line::Shard).into_iter().chain(of_delivery)
}

impl Lines {
    /// Whether a delivery, or a durable effect of that shard, has to wait.
    #[inline]
    pub(super) fn hold_up(&self, from: Option<ShardId>, deliver: Option<&Deliver>) -> bool {
        !self.places.is_empty() && lines_of(from, deliver).any(|line| self.tickets.contains_key(&line))
    }

    /// How much work waits or is under way.
    pub(super) fn unfinished(&self) -> usize {
        self.places.len()
    }

    /// Whether a page of retained values has to wait.
    pub(super) fn hold_up_page(&self, page: &Page) -> bool {
        !self.places.is_empty() && !self.of_page(page).is_empty()
    }

    fn of_page(&self, page: &Page) -> Vec<Line> {
        let lines = page.topics().map(Line::Topic);
        lines.filter(|line| self.tickets.contains_key(line)).collect()
    }

    fn is_first(&self, ticket: u64) -> bool {
        let leads = |line: &Line| self.tickets.get(line).and_then(VecDeque::front) == Some(&ticket);
        self.places
            .get(&ticket)
            .is_some_and(|place| place.lines.iter().all(leads))
    }

    /// Returns the ticket.
    fn enter(&mut self, work: Work) -> u64 {
        let (lines, bytes) = match &work {
            Work::Volatile(deliver) => (
                lines_of(None, Some(&**deliver)).collect(),
                DELIVERY_BYTES + deliver.encoded_len(),
            ),
            Work::Durable((from, _), effect) => (lines_of(Some(*from), delivery_in(effect)).collect(), 0),
            Work::Page(page) => (self.of_page(page), 0),
        };
        self.last += 1;
        self.bytes += bytes;
        for line in &lines {
            self.tickets.entry(line.clone()).or_default().push_back(self.last);
        }
        let work = Some(work);
        self.places.insert(self.last, Place { lines, work, bytes });
        self.last
    }

    /// Removes a ticket that is the first in its lines.
    fn leave(&mut self, ticket: u64) {
        let Some(place) = self.places.remove(&ticket) else {
            return;
        };
        self.bytes -= place.bytes;
        for line in place.lines {
            let next = self.tickets.get_mut(&line).and_then(|tickets| {
                tickets.pop_front();
                tickets.front().copied()
            });
            match next {
                Some(next) if self.is_first(next) => self.due.push_back(next),
                Some(_) => {}
                None => drop(self.tickets.remove(&line)),
            }
        }
    }
}

impl MqttService<'_> {
    /// Takes work that has to wait, or that needs several steps.
    pub(super) fn line_up(&mut self, work: Work, io: &mut Io<'_>) {
        let lines = &mut self.mqtt.sessions.lines;
        if let Work::Volatile(deliver) = &work
            && lines.bytes > self.engine.config().limits.mqtt.qos0_bytes_max
        {
            io.report(deliver.publication.dropped());
            return io.count_refusal(RefusalReason::MqttBehind);
        }
        let ticket = lines.enter(work);
        if lines.is_first(ticket) {
            self.begin_work(ticket, io);
        }
    }

    /// The work with this ticket is done: what has waited for it begins.
    pub(crate) fn leave_lines(&mut self, ticket: u64, io: &mut Io<'_>) {
        self.mqtt.sessions.lines.leave(ticket);
        self.advance_lines(io);
    }

    /// Begins the work that is due, and pauses when a step has had enough.
    fn advance_lines(&mut self, io: &mut Io<'_>) {
        let budget = self.slice_size().saturating_mul(SLICES_AT_ONCE);
        while self.mqtt.sessions.lines.spent < budget
            && let Some(ticket) = self.mqtt.sessions.lines.due.pop_front()
        {
            let spent = self.begin_work(ticket, io);
            self.mqtt.sessions.lines.spent += 1 + spent;
        }
        let lines = &mut self.mqtt.sessions.lines;
        if !lines.due.is_empty() && !std::mem::replace(&mut lines.is_paused, true) {
            // Otherwise all that has waited would gather behind one commit.
            let mut transaction = Transaction::of_shard();
            transaction.cause(Task::PauseLines);
            self.engine.finish(transaction, io);
        }
    }

    /// Lets the shard's other work have a turn. Only an actor's answer is sure to come in another step, and soon.
    pub(crate) fn pause_lines(&mut self, io: &mut Io<'_>) {
        let request = Request::Slice(SliceRequest::of_clients(Key::new(), 0));
        self.engine.actors().ask(Entity::Deliveries, request, io);
    }

    /// Takes the answer to [`Self::pause_lines`].
    pub(crate) fn resume_lines(&mut self, io: &mut Io<'_>) {
        let lines = &mut self.mqtt.sessions.lines;
        (lines.spent, lines.is_paused) = (0, false);
        self.advance_lines(io);
    }

    /// Does work that has its turn, or begins its fan-out. Returns how many recipients it has in this step, at most.
    fn begin_work(&mut self, ticket: u64, io: &mut Io<'_>) -> usize {
        let place = self.mqtt.sessions.lines.places.get_mut(&ticket);
        let Some(work) = place.and_then(|place| place.work.take()) else {
            return 0;
        };
        if let Work::Durable(source, effect) = &work
            && let Some(deliver) = self.relayed_in_slices(*source, effect, io)
        {
            self.begin_fanout(ticket, Some(*source), (deliver, true), io);
            return 0;
        }
        let (source, deliver) = match &work {
            Work::Volatile(deliver) => (None, Some(&**deliver)),
            Work::Durable(source, effect) => (Some(*source), delivery_in(effect)),
            Work::Page(_) => (None, None),
        };
        let mut recipients = 0;
        if let Some(deliver) = deliver {
            let Some(few) = self.few_subscriptions(deliver, io) else {
                self.begin_fanout(ticket, source, (deliver.clone(), false), io);
                return 0;
            };
            recipients = (few + deliver.members.len()) * deliver.publication.messages.len();
        }
        match work {
            Work::Volatile(deliver) => self.deliver_in_turn(*deliver, None, io),
            Work::Durable((from, _), effect) => self.engine.defer(Progress::Due(effect).of(from)),
            Work::Page(page) => {
                recipients = page.count();
                self.deliver_page_in_turn(*page, io);
            }
        }
        // An effect that arrives before the inbox has heard of this one still has to wait.
        self.engine.defer(Task::LeaveLines(ticket));
        recipients
    }
}
