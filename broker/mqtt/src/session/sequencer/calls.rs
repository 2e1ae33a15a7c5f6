//! Calls: queries of sessions that wait for another shard. They are repeated to its next leader, and fail after
//! `forward_timeout`. Those of SUBSCRIBE and UNSUBSCRIBE last as long as their connection: a success would be false, and
//! most clients do not subscribe again after a refusal.
//!
//! Their number is bounded by the frames that each connection may have open.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::Sequencer;
use super::frames::Frames;
use crate::MqttService;
use crate::session::FrameRef;
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{Engine, Io, RefusalReason};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Publish, Reply};
use heronry_mqtt::Reason;

/// The part of a flush that is about no page of retained values.
pub(super) const NO_PAGE: u32 = u32::MAX;

/// Overdue calls that last which one tick looks at. The next tick goes on behind them.
const LASTING_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Calls {
    /// The number of the last one. Each leader begins at random, so a reply to its predecessor matches none.
    last: Option<u64>,
    open: BTreeMap<u64, Pending>,
    /// Calls that are held until a shard has done the durable effects up to a number: that number, and the call's.
    held: BTreeMap<ShardId, VecDeque<(u64, u64)>>,
    /// Shards that have let a publish time out, and have not replied since.
    silent: BTreeSet<ShardId>,
    /// Shards with a new leader, and the number from which it has not been sent the calls.
    repeating: BTreeMap<ShardId, u64>,
    /// New queries that wait behind those repeats. They are no repeats, so one with QoS 0 is sent too.
    behind: BTreeMap<u64, PeerBody>,
    /// The number from which the next tick looks for overdue calls.
    expire_from: u64,
}

#[derive(Debug)]
struct Pending {
    call: Call,
    since: Duration,
    is_held: bool,
}

/// A query that a frame waits for.
#[derive(Debug)]
pub(crate) struct Call {
    to: ShardId,
    query: Query,
    frame_ref: FrameRef,
    /// Which filter of the frame it is about, or which page of retained values.
    part: u32,
    /// It has no time-out while its client can get the answer.
    is_lasting: bool,
}

#[derive(Debug)]
enum Query {
    /// The call only waits.
    Nothing,
    /// The message is among the frames of its client.
    Publish,
    Other(Box<PeerBody>),
}

impl Call {
    /// A call without a query only waits for durable effects, such as routes.
    pub(crate) fn new(to: ShardId, query: Option<PeerBody>, frame_ref: FrameRef, part: u32) -> Self {
        let query = query.map_or(Query::Nothing, |query| Query::Other(Box::new(query)));
        Self {
            to,
            query,
            frame_ref,
            part,
            is_lasting: false,
        }
    }

    /// The same call for a SUBACK or UNSUBACK, which has no time-out.
    pub(in crate::session) fn lasting(self) -> Self {
        let is_lasting = true;
        Self { is_lasting, ..self }
    }
}

impl Calls {
    /// Whether a call waits for routes to be installed.
    pub(super) fn holds_any(&self) -> bool {
        !self.held.is_empty()
    }

    /// No call so far has a higher number.
    pub(super) fn last(&self) -> u64 {
        self.last.unwrap_or_default()
    }

    pub(super) fn is_silent(&self, shard: ShardId) -> bool {
        self.silent.contains(&shard)
    }

    /// Asks a topic's shard about a message, and returns the number of the call.
    pub(super) fn ask_topic(
        &mut self,
        engine: &mut Engine,
        to: ShardId,
        publish: &Publish,
        frame_ref: FrameRef,
        io: &mut Io<'_>,
    ) -> u64 {
        let call = Call {
            to,
            query: Query::Publish,
            frame_ref,
            part: 0,
            is_lasting: false,
        };
        let number = self.add(call, false, io);
        self.send(engine, to, number, PeerBody::Publish(publish.clone()));
        number
    }

    /// Asks the keeper of a filter for its routes, and returns the number of the call.
    pub(super) fn ask_keeper(
        &mut self,
        engine: &mut Engine,
        (to, question): (ShardId, PeerBody),
        frame_ref: FrameRef,
        io: &mut Io<'_>,
    ) -> u64 {
        let number = self.add(Call::new(to, Some(question.clone()), frame_ref, 0), false, io);
        self.send(engine, to, number, question);
        number
    }

    /// Ends such a call, which that shard has answered, and returns the frame that has waited for it.
    pub(super) fn keeper_answered(&mut self, keeper: ShardId, number: u64) -> Option<FrameRef> {
        self.silent.remove(&keeper);
        self.behind.remove(&number);
        self.open.remove(&number).map(|pending| pending.call.frame_ref)
    }

    /// Leaves out the number after the last call's, for [`Self::ask_reserved`].
    pub(super) fn reserve(&mut self) {
        self.last = self.last.map(|last| last + 1);
    }

    /// As [`Self::ask_topic`], under a reserved number. Its time counts from `since`, when that was reserved.
    pub(super) fn ask_reserved(
        &mut self,
        engine: &mut Engine,
        (number, since): (u64, Duration),
        publish: &Publish,
        frame_ref: FrameRef,
    ) {
        let (to, is_held) = (engine.config().shard_of(&publish.topic), false);
        let call = Call {
            query: Query::Publish,
            ..Call::new(to, None, frame_ref, 0)
        };
        self.open.insert(number, Pending { call, since, is_held });
        self.send(engine, to, number, PeerBody::Publish(publish.clone()));
    }

    /// The number for the next call, or for [`Self::ask_reserved`].
    pub(super) fn next_number(&mut self, io: &mut Io<'_>) -> u64 {
        let last = self.last.get_or_insert_with(|| {
            let mut start = [0; 8];
            io.random.fill(&mut start);
            u64::from_be_bytes(start) >> 1
        });
        *last += 1;
        *last
    }

    /// Sends a query, unless its shard has no leader, or earlier ones are still to be repeated.
    fn send(&mut self, engine: &mut Engine, to: ShardId, number: u64, query: PeerBody) {
        if self.repeating.get(&to).is_some_and(|from| number >= *from) {
            self.behind.insert(number, query);
        } else if to == engine.id() || engine.peers().is_led(to) {
            engine.defer(query.to(to, number));
        }
    }

    fn add(&mut self, call: Call, is_held: bool, io: &mut Io<'_>) -> u64 {
        let (number, since) = (self.next_number(io), io.elapsed);
        self.open.insert(number, Pending { call, since, is_held });
        number
    }
}

impl Sequencer {
    /// Whether some shard has let a call time out. A message that lacks its routes then goes to all shards, this one too.
    pub(in crate::session) fn knows_silent_shard(&self) -> bool {
        !self.calls.silent.is_empty()
    }

    /// How many calls are sent and not answered.
    pub(in crate::session) fn calls_under_way(&self) -> usize {
        self.calls.open.values().filter(|pending| !pending.is_held).count()
    }

    /// The client whose message this call publishes.
    pub(in crate::session) fn publisher(&self, number: u64) -> Option<&str> {
        let Call { query, frame_ref, .. } = &self.calls.open.get(&number)?.call;
        matches!(query, Query::Publish).then(|| frame_ref.client())
    }

    /// Whether a call is for a SUBACK or UNSUBACK that its client can still get, or for the shard itself.
    fn lasts(&self, call: &Call) -> bool {
        let is_open = |frames: &Frames| frames.connection == call.frame_ref.connection && frames.disconnect().is_none();
        let client = call.frame_ref.client();
        call.is_lasting && (client.is_empty() || self.frames.get(client).is_some_and(is_open))
    }

    /// Adds a call that is not sent, and returns its number. It ends by [`MqttService::call_answered`] or in time.
    pub(in crate::session) fn hold_call(&mut self, call: Call, io: &mut Io<'_>) -> u64 {
        self.calls.add(call, true, io)
    }
}

impl MqttService<'_> {
    pub(crate) fn call_topic(&mut self, call: Call, io: &mut Io<'_>) {
        let number = self.mqtt.sequencer.calls.add(call, false, io);
        self.send_call(number);
    }

    /// Sends a call once its shard has installed all routes that it has been sent so far.
    pub(crate) fn call_topic_after_routes(&mut self, call: Call, io: &mut Io<'_>) {
        let (to, after) = (call.to, self.engine.last_durable(call.to, io));
        if self.engine.has_done(to, after) {
            return self.call_topic(call, io);
        }
        let number = self.mqtt.sequencer.calls.add(call, true, io);
        self.mqtt
            .sequencer
            .calls
            .held
            .entry(to)
            .or_default()
            .push_back((after, number));
    }

    /// Sends a call that was held, or sends one again.
    fn send_call(&mut self, number: u64) {
        let Some(Pending { call, is_held, .. }) = self.mqtt.sequencer.calls.open.get_mut(&number) else {
            return;
        };
        *is_held = false;
        let to = call.to;
        let new = self.mqtt.sequencer.calls.behind.remove(&number);
        let query = match &call.query {
            _ if new.is_some() => new,
            Query::Nothing => None,
            Query::Publish => {
                let frame_ref = call.frame_ref.clone();
                self.mqtt.sequencer.repeat_of(&frame_ref, number).map(PeerBody::Publish)
            }
            Query::Other(query) => Some(PeerBody::clone(query)),
        };
        match (to, query) {
            (to, Some(query)) => self.mqtt.sequencer.calls.send(self.engine, to, number, query),
            (_, None) => self
                .engine
                .defer(PeerBody::Reply(Reply::default()).to(self.engine.id(), number)),
        }
    }

    /// Sends the calls whose routes are installed, and forgets those that have timed out.
    pub(crate) fn release_calls(&mut self) {
        let mut held = std::mem::take(&mut self.mqtt.sequencer.calls.held);
        held.retain(|to, calls| {
            while let Some((_, number)) = calls.pop_front_if(|(after, number)| {
                self.engine.has_done(*to, *after) || !self.mqtt.sequencer.calls.open.contains_key(number)
            }) {
                self.send_call(number);
            }
            !calls.is_empty()
        });
        self.mqtt.sequencer.calls.held = held;
    }

    /// A shard has a new leader: unanswered calls are to be sent again.
    pub(crate) fn repeat_mqtt_calls(&mut self, to: ShardId) {
        self.pubsub.topics.credits.remove(&to);
        self.mqtt.sequencer.calls.repeating.insert(to, 0);
    }

    pub(crate) fn repeat_slice_of_calls(&mut self, io: &mut Io<'_>) {
        let Calls { open, repeating, .. } = &mut self.mqtt.sequencer.calls;
        let Some((to, from)) = repeating.pop_first() else {
            return;
        };
        let mut open = open.range(from..);
        let slice = open.by_ref().take(self.engine.config().recovery_slice);
        let repeated = slice.filter(|(_, pending)| pending.call.to == to && !pending.is_held);
        let numbers = Vec::from_iter(repeated.map(|(number, _)| *number));
        repeating.extend(open.next().map(|(number, _)| (to, *number)));
        if !repeating.is_empty() {
            self.engine.recover_later(io);
        }
        numbers.into_iter().for_each(|number| self.send_call(number));
    }

    pub(crate) fn call_answered(&mut self, number: u64, reply: Reply, io: &mut Io<'_>) {
        let Some(Pending { call, since, .. }) = self.mqtt.sequencer.calls.open.remove(&number) else {
            return;
        };
        self.mqtt.sequencer.calls.behind.remove(&number);
        let Call {
            to,
            query,
            frame_ref,
            part,
            ..
        } = call;
        match query {
            Query::Publish => {
                self.mqtt.sequencer.calls.silent.remove(&to);
                if !reply.reason().is_error() {
                    self.engine.note_answer(since, io.elapsed);
                }
                self.topic_answered(&frame_ref, number, reply, io);
            }
            Query::Nothing => self.frame_step(&frame_ref, part as usize, reply.reason(), io),
            Query::Other(query) => match *query {
                PeerBody::Retained(read) => self.retained_page_arrives(frame_ref, to, read, reply, io),
                PeerBody::AskRoutes(_) => {
                    self.mqtt.sequencer.calls.silent.insert(to);
                    self.routes_found(&frame_ref, number, None, io);
                }
                PeerBody::Flush(_) if part == NO_PAGE => self.repeats_are_done(to, &frame_ref, reply.reason(), io),
                PeerBody::Flush(_) => self.sequencer_flushed(&frame_ref, part, io),
                _ => self.frame_step(&frame_ref, part as usize, reply.reason(), io),
            },
        }
    }

    pub(crate) fn expire_calls(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.forward_timeout());
        let (mut from, mut lasting) = (std::mem::take(&mut self.mqtt.sequencer.calls.expire_from), 0);
        while let Some((&number, Pending { call, since, .. })) = self.mqtt.sequencer.calls.open.range(from..).next()
            && *since < oldest
        {
            from = number + 1;
            if self.engine.makes_progress(call.to) || self.mqtt.sequencer.lasts(call) {
                lasting += 1;
                if lasting == LASTING_MAX {
                    self.mqtt.sequencer.calls.expire_from = from;
                    break;
                }
                continue;
            }
            io.count_refusal(RefusalReason::ForwardTimeout);
            let silent = matches!(call.query, Query::Publish).then_some(call.to);
            let reason = match &call.query {
                Query::Publish => Reason::UNSPECIFIED_ERROR,
                Query::Other(query) if matches!(**query, PeerBody::Retained(_) | PeerBody::Flush(_)) => {
                    Reason::UNSPECIFIED_ERROR
                }
                // Its connection is over, it has only held back other work, or its record is safe in the outbox.
                _ => Reason::SUCCESS,
            };
            if reason.is_error() {
                io.report(Incident::of_mqtt_refusal(call.frame_ref.client(), "", reason));
            }
            self.call_answered(number, Reply::of(reason), io);
            self.mqtt.sequencer.calls.silent.extend(silent);
        }
        self.release_calls();
    }
}
