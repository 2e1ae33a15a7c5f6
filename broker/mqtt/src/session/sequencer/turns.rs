//! Turns: the publishes of a connection that wait for their routing, or for earlier ones.

use std::collections::VecDeque;
use std::time::Duration;

use heronry_broker_engine::engine::{BatchNo, Effect, Engine, Pipeline};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{Audience, Publish, Reply, Routing};
use heronry_mqtt::Reason;

/// The publishes of a connection that are not sent on yet, in order. Its edge bounds their number.
#[derive(Debug, Default)]
pub(super) struct Turns {
    pub(super) open: VecDeque<Turn>,
    /// How many of them need a commit or an answer: all but those with QoS 0 that are neither retained nor recorded.
    pub(super) kept: usize,
    /// How many of them are retained.
    pub(super) retained: usize,
    /// The first one waits for room in an outbox, or until its copy is in the twin.
    pub(super) is_held: bool,
    /// The batch that the last message which is sent on waits for.
    pub(super) committing: BatchNo,
}

/// A publish between its admission and its sending.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The number of its call; without a call, of the one before.
    pub(super) call: u64,
    pub(super) publish: Publish,
    /// Its packet identifier.
    pub(super) id: u32,
    /// As in [`link::Publish`](heronry_broker_engine::link::mqtt::Publish).
    pub(super) is_strict: bool,
    /// A stream records it if its topic takes it.
    pub(super) is_recorded: bool,
    /// The shard of its account, if that is another and records it for a stream with `unique_by`.
    pub(super) recorder: Option<ShardId>,
    /// The twin of its account gets it if its topic takes it, and its label allows that.
    pub(super) is_for_twin: bool,
    /// It may answer a command, so its acknowledgement follows the batch that stores the answer.
    pub(super) is_answer: bool,
    /// The things service has yet to make that batch.
    pub(super) awaits_answer: bool,
    /// It has QoS 0 and its topic's shard is silent, so it is dropped rather than waited for.
    pub(super) is_dispensable: bool,
    /// The number of the call for a route that its routing lacks.
    pub(super) routes_call: Option<u64>,
    pub(super) since: Duration,
    /// The topic's answer. It has no routing if the topic's shard delivers the message.
    pub(super) answer: Option<Result<Option<Routing>, Reason>>,
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The call of the first one.
    pub(super) fn first_call(&self) -> Option<u64> {
        self.open.front().map(|turn| turn.call)
    }

    /// Whether none needs a row.
    pub(super) fn are_volatile(&self) -> bool {
        self.kept == 0
    }

    /// Whether all messages have left.
    pub(super) fn are_over(&self, pipeline: &Pipeline<Effect>) -> bool {
        self.open.is_empty() && pipeline.is_committed(self.committing)
    }

    /// Whether the first one can be taken.
    pub(super) fn is_due(&self) -> bool {
        let is_answered = |turn: &Turn| turn.answer.is_some() && turn.routes_call.is_none();
        let is_due = |first: &Turn| is_answered(first) || (first.is_dispensable && self.open.iter().any(is_answered));
        !self.is_held && self.open.front().is_some_and(is_due)
    }

    /// The topics whose messages go to a shard once a call has this reply.
    pub(super) fn delivered_in<'t>(
        &'t self,
        shard: ShardId,
        call: u64,
        reply: &'t Reply,
    ) -> impl Iterator<Item = &'t str> {
        let due = self.open.iter().map_while(move |turn| match &turn.answer {
            Some(answer) => Some((turn, answer.as_ref().ok().and_then(Option::as_ref))),
            None if turn.call == call => Some((turn, reply.routing.as_ref())),
            None => turn.is_dispensable.then_some((turn, None)),
        });
        due.filter_map(move |(turn, routing)| {
            let is_reached = routing?.audiences.iter().any(|audience| audience.shard() == shard);
            is_reached.then_some(turn.publish.topic.as_str())
        })
    }

    pub(super) fn insert(&mut self, at: usize, turn: Turn) {
        self.kept += usize::from(!turn.publish.message.is_volatile() || turn.is_recorded);
        self.retained += usize::from(turn.publish.message.retain);
        self.open.insert(at, turn);
    }

    pub(super) fn of_call(&mut self, call: u64) -> Option<&mut Turn> {
        let at = self.open.partition_point(|turn| turn.call < call);
        self.open
            .get_mut(at)
            .filter(|turn| turn.call == call && turn.answer.is_none())
    }
}

impl Turn {
    /// Where its topic has said that it goes.
    pub(super) fn routing_mut(&mut self) -> Option<&mut Routing> {
        self.answer.as_mut()?.as_mut().ok()?.as_mut()
    }

    /// A shard that the message is for and whose outbox is full.
    pub(super) fn strained_by(&self, engine: &Engine, elapsed: Duration) -> Option<ShardId> {
        let routing = self
            .answer
            .as_ref()?
            .as_ref()
            .ok()?
            .as_ref()
            .filter(|_| self.publish.message.qos > 0)?;
        let mut shards = routing.audiences.iter().map(Audience::shard).chain(self.recorder);
        shards.find(|shard| is_full(engine, *shard, elapsed))
    }
}

pub(super) fn is_full(engine: &Engine, to: ShardId, elapsed: Duration) -> bool {
    engine.peers().pressure(to, elapsed).owed >= engine.config().limits.pubsub.outbox_max
}
