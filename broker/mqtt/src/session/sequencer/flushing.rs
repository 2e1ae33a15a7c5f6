//! Flushes: a shard waits until another has sent it all that is published there so far. It does before it delivers a
//! retained value, for the value's publisher, and before a new leader adds to the subscriptions that it has inherited.

use std::collections::BTreeMap;

use super::Sequencer;
use super::calls::{Call, NO_PAGE};
use super::frames::Frames;
use crate::MqttService;
use crate::session::{Client, FrameRef, Sessions, State};
use heronry_broker_engine::engine::{Effect, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Reply};
use heronry_broker_engine::link::mqtt::{Filter, SECOND};
use heronry_mqtt::Reason;

/// Microseconds of a new term in which edges repeat the frames of their connections.
const REPEAT_TIME: u64 = SECOND;

/// A [`PeerBody::Flush`] that is not answered.
#[derive(Debug)]
pub(super) struct Flush {
    from: ShardId,
    call: u64,
    /// It waits for the turns up to this call; `None` until all frames that the edge repeats have begun.
    through: Option<u64>,
}

fn flush_call(to: ShardId, waiting: FrameRef) -> Call {
    Call::new(to, Some(PeerBody::Flush(String::new())), waiting, NO_PAGE)
}

impl MqttService<'_> {
    /// A term begins with a subscription, for which a former leader may have delivered messages without rows.
    pub(in crate::session) fn expect_repeats(&mut self) {
        if self.mqtt.sessions.unflushed.is_empty()
            && self.engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER
        {
            self.mqtt.sessions.unflushed = (0..self.engine.config().map.shards()).map(ShardId).collect();
        }
    }

    /// Asks all shards for those messages, once in a term. Otherwise a SUBSCRIBE would wait for a shard that fails days later.
    pub(crate) fn ask_for_repeats(&mut self, io: &mut Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        if sessions.unflushed.is_empty() || std::mem::replace(&mut self.mqtt.sequencer.has_asked_for_repeats, true) {
            return;
        }
        for to in sessions.unflushed.clone() {
            self.call_topic(flush_call(to, FrameRef::default()).lasting(), io);
        }
    }

    /// Holds the frames of a client until those messages have come again, and returns whether it does. A further filter
    /// would match some that are older than what the client has had.
    pub(super) fn await_repeats(&mut self, name: &str, filters: &[Filter], io: &mut Io<'_>) -> bool {
        let sessions = &self.mqtt.sessions;
        if sessions.unflushed.is_empty()
            || !self.client_is(name, io, |client| client.subscriptions > 0)
            || filters.iter().all(|it| self.is_subscribed(name, &it.filter, io))
        {
            return false;
        }
        let shards = sessions.unflushed.clone();
        let Some(held) = self.hold_frames(name, shards.len()) else {
            return false;
        };
        for to in shards {
            self.call_topic(flush_call(to, held.clone()), io);
        }
        true
    }

    /// A shard has answered [`Self::await_repeats`]. After a time-out the SUBSCRIBE asks again, unless the end of its
    /// connection waits behind it.
    pub(crate) fn repeats_are_done(&mut self, from: ShardId, held: &FrameRef, reason: Reason, io: &mut Io<'_>) {
        if !reason.is_error() || self.mqtt.sequencer.is_leaving(held.client()) {
            self.mqtt.sessions.unflushed.remove(&from);
        }
        self.frame_step(held, 0, Reason::SUCCESS, io);
    }

    /// Takes a [`PeerBody::Flush`].
    pub(in crate::session) fn flush_asked(&mut self, from: ShardId, call: u64, name: &str, io: &mut Io<'_>) {
        let flushes = self.mqtt.sequencer.flushes.entry(name.to_owned()).or_default();
        flushes.push(Flush {
            from,
            call,
            through: None,
        });
        self.answer_flushes(name, io);
    }

    /// Answers the flushes for which a client's earlier turns are taken.
    pub(super) fn answer_flushes(&mut self, name: &str, io: &mut Io<'_>) {
        self.mqtt.sessions.wake(self.engine, name, io);
        let Sessions {
            clients,
            inherited,
            wills,
            unheard_at,
            ..
        } = &self.mqtt.sessions;
        let Sequencer {
            frames,
            calls,
            flushes: all,
            ..
        } = &mut self.mqtt.sequencer;
        let client = clients.if_awake(name).filter(|client| client.has_connection());
        let is_early = io.now.0 < wills.term_began.max(*unheard_at) + REPEAT_TIME;
        let frames = frames.get(name);
        let may_repeat = |client: &Client| {
            (client.state == State::Inherited && !inherited.has_answered(client.edge))
                || (is_early && client.connection < wills.term_began)
                || frames.is_some_and(Frames::has_waiting_repeat)
        };
        let flushes = all.get_mut(name);
        let Some(flushes) = flushes.filter(|_| !client.is_some_and(may_repeat)) else {
            return;
        };
        let first = frames.and_then(|frames| frames.turns.first_call());
        let is_due = |flush: &mut Flush| {
            let through = *flush.through.get_or_insert_with(|| calls.last());
            first.is_none_or(|first| first > through)
        };
        for Flush { from, call, .. } in flushes.extract_if(.., is_due) {
            let reply = |reply| PeerBody::Reply(reply).to(from, call);
            let replies = (reply(Reply::default()), reply(Reply::of(Reason::UNSPECIFIED_ERROR)));
            let outbox = BTreeMap::from([(from, self.engine.last_durable(from, io))]);
            let mut transaction = Transaction::of_shard();
            transaction.cause(Effect::AfterEffects(outbox, Box::new(replies)));
            self.engine.finish(transaction, io);
        }
        if flushes.is_empty() {
            all.remove(name);
        }
    }

    /// Answers the flushes of connections that have ended or resumed.
    pub(crate) fn tick_flushes(&mut self, io: &mut Io<'_>) {
        if self.engine.has_unheard() {
            self.mqtt.sessions.unheard_at = io.now.0;
        }
        for name in Vec::from_iter(self.mqtt.sequencer.flushes.keys().cloned()) {
            self.answer_flushes(&name, io);
        }
    }
}
