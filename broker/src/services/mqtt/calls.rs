//! Calls: queries of sessions that wait for the shard of a topic. They are repeated to its next leader, and fail after
//! `forward_timeout`.
//!
//! Their number is bounded by the frames that each connection may have open.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::MqttService;
use super::session::FrameRef;
use crate::engine::{Io, RefusalReason};
use crate::link::ShardId;
use crate::pubsub::topic::peer::{PeerBody, Reply};
use heronry_mqtt::Reason;

#[derive(Debug, Default)]
pub(super) struct Calls {
    /// The number of the last one. Each leader begins at random, so a reply to its predecessor matches none.
    last: Option<u64>,
    open: BTreeMap<u64, Pending>,
    /// Calls that are held until a shard has done the durable effects up to a number: that number, and the call's.
    held: BTreeMap<ShardId, VecDeque<(u64, u64)>>,
}

#[derive(Debug)]
struct Pending {
    call: Call,
    since: Duration,
    is_held: bool,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) to: ShardId,
    /// `None` only waits for routes.
    pub(super) query: Option<PeerBody>,
    pub(super) frame_ref: FrameRef,
    /// Which filter of the frame it is about, or the packet identifier of a publish.
    pub(super) part: u32,
}

impl Call {
    pub(super) fn new(to: ShardId, query: Option<PeerBody>, frame_ref: FrameRef, part: u32) -> Self {
        Self {
            to,
            query,
            frame_ref,
            part,
        }
    }
}

impl Calls {
    /// Whether a call waits for routes to be installed.
    pub(super) fn holds_any(&self) -> bool {
        !self.held.is_empty()
    }

    /// The client whose message with QoS 0 this call publishes.
    pub(super) fn volatile_publisher(&self, number: u64) -> Option<&str> {
        match &self.open.get(&number)?.call.query {
            Some(PeerBody::Publish(publish)) if publish.message.is_volatile() => Some(&publish.publisher),
            _ => None,
        }
    }

    fn add(&mut self, call: Call, is_held: bool, io: &mut Io<'_>) -> u64 {
        let last = self.last.get_or_insert_with(|| {
            let mut start = [0; 8];
            io.random.fill(&mut start);
            u64::from_be_bytes(start) >> 1
        });
        *last += 1;
        let since = io.elapsed;
        self.open.insert(*last, Pending { call, since, is_held });
        *last
    }
}

impl MqttService<'_> {
    pub(super) fn call_topic(&mut self, call: Call, io: &mut Io<'_>) {
        let number = self.mqtt.calls.add(call, false, io);
        self.send_call(number);
    }

    /// Sends a call once its shard has installed all routes that it has been sent so far.
    pub(super) fn call_topic_after_routes(&mut self, call: Call, io: &mut Io<'_>) {
        let (to, after) = (call.to, self.engine.last_durable(call.to, io));
        if self.engine.has_done(to, after) {
            return self.call_topic(call, io);
        }
        let number = self.mqtt.calls.add(call, true, io);
        self.mqtt.calls.held.entry(to).or_default().push_back((after, number));
    }

    fn send_call(&mut self, number: u64) {
        let Some(Pending { call, is_held, .. }) = self.mqtt.calls.open.get_mut(&number) else {
            return;
        };
        *is_held = false;
        let effect = match &call.query {
            None => PeerBody::Reply(Reply::default()).to(self.engine.id(), number),
            Some(query) if call.to == self.engine.id() || self.engine.peers().is_led(call.to) => {
                query.clone().to(call.to, number)
            }
            Some(_) => return,
        };
        self.engine.defer(effect);
    }

    /// Sends the calls whose routes are installed, and forgets those that have timed out.
    pub(super) fn release_calls(&mut self) {
        let mut held = std::mem::take(&mut self.mqtt.calls.held);
        held.retain(|to, calls| {
            while let Some((_, number)) = calls.pop_front_if(|(after, number)| {
                self.engine.has_done(*to, *after) || !self.mqtt.calls.open.contains_key(number)
            }) {
                self.send_call(number);
            }
            !calls.is_empty()
        });
        self.mqtt.calls.held = held;
    }

    /// A shard has a new leader: unanswered calls are sent again, except messages with QoS 0, and those of connections
    /// that have ended, which would follow their will.
    pub(crate) fn repeat_mqtt_calls(&mut self, to: ShardId) {
        self.pubsub.topics.credits.remove(&to);
        let mut repeated = Vec::new();
        for (number, Pending { call, is_held, .. }) in &mut self.mqtt.calls.open {
            if call.to != to || *is_held {
                continue;
            }
            match &mut call.query {
                Some(PeerBody::Publish(publish))
                    if publish.message.is_volatile() || self.mqtt.sessions.holder(&call.frame_ref).is_none() =>
                {
                    call.query = None;
                }
                Some(PeerBody::Publish(publish)) => publish.repeat = true,
                _ => {}
            }
            repeated.push(*number);
        }
        for number in repeated {
            self.send_call(number);
        }
    }

    pub(super) fn call_answered(&mut self, number: u64, reply: Reply, io: &mut Io<'_>) {
        let Some(Pending { call, .. }) = self.mqtt.calls.open.remove(&number) else {
            return;
        };
        match call.query {
            Some(PeerBody::Publish(publish)) if publish.message.qos == 2 && !reply.reason().is_error() => {
                self.accept_exactly_once(call.frame_ref, call.part, Some(publish), io);
            }
            Some(PeerBody::Publish(_)) => self.frame_step(&call.frame_ref, 0, reply.reason(), io),
            Some(PeerBody::Retained(read)) => self.retained_page_arrives(&call.frame_ref, call.to, read, reply, io),
            _ => self.frame_step(&call.frame_ref, call.part as usize, reply.reason(), io),
        }
    }

    pub(super) fn expire_calls(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.config().limits.forward_timeout);
        while let Some((&number, pending)) = self.mqtt.calls.open.first_key_value()
            && pending.since < oldest
        {
            io.count_refusal(RefusalReason::ForwardTimeout);
            let reason = match pending.call.query {
                Some(PeerBody::Publish(_) | PeerBody::Retained(_)) => Reason::UNSPECIFIED_ERROR,
                // The subscription holds: its route is in the outbox, and rights are checked for each message.
                _ => Reason::SUCCESS,
            };
            self.call_answered(number, Reply::of(reason), io);
        }
        self.release_calls();
    }
}
