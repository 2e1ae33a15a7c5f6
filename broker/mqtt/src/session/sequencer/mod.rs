//! The sequencer keeps the order of each connection: its messages leave and its requests are answered in the order of its
//! frames, whichever shard answers first (`docs/decisions/0034-path-of-a-publish.md`).
//!
//! A publish passes four files, each once:
//!
//! 1. `advancing` begins its frame, and answers that at the end;
//! 2. `admission` takes or refuses it;
//! 3. `asking` gets its routing, from a lease or by a call;
//! 4. `sending` commits it and sends it on, when it is its turn.
//!
//! `frames`, `turns` and `calls` have the state. `shadows` and `births` are for special topics, and `flushing` for shards that wait
//! until a client's messages have left.

mod admission;
mod advancing;
mod asking;
mod births;
mod calls;
mod flushing;
mod frames;
mod sending;
mod shadows;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use hashbrown::HashMap;

use super::FrameRef;
use frames::{Frames, Lane};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Disconnect;
use heronry_broker_engine::link::mqtt::peer::{Publish, Reply};
use heronry_mqtt::Reason;
use turns::{Turn, Turns};

pub(super) use admission::{Target, refuse_target, target_of};
pub(super) use births::is_birth;
pub(crate) use calls::Call;
pub(super) use frames::Running;
pub(super) use shadows::asks_twin;

/// The open requests of a shard's connections. It has nothing of an idle one.
#[derive(Debug, Default)]
pub(crate) struct Sequencer {
    /// By client.
    frames: HashMap<String, Frames>,
    calls: calls::Calls,
    /// The clients whose first publish waits for room in the outbox for a shard.
    strained: BTreeMap<ShardId, VecDeque<String>>,
    /// The clients whose first publish waits for their edge to answer a check.
    checked: BTreeSet<String>,
    /// By the client whose publishes they wait for. The pages that other shards have open bound them.
    flushes: BTreeMap<String, Vec<flushing::Flush>>,
    /// Whether this leader has sent the flushes of its term.
    has_asked_for_repeats: bool,
}

impl Sequencer {
    /// The frames of a client's present connection.
    fn open(&mut self, name: &str, connection: u64) -> &mut Frames {
        self.frames.entry_ref(name).or_insert_with(|| Frames {
            connection,
            ..Frames::default()
        })
    }

    /// The frames of a connection that lasts.
    fn frames_of(&mut self, frame_ref: &FrameRef) -> Option<&mut Frames> {
        let frames = self.frames.get_mut(&*frame_ref.client);
        frames.filter(|frames| frames.connection == frame_ref.connection)
    }

    /// The turns of such a connection, and the calls by which they ask.
    fn turns_of(&mut self, frame_ref: &FrameRef) -> Option<(&mut Turns, &mut calls::Calls)> {
        let frames = self.frames.get_mut(&*frame_ref.client)?;
        (frames.connection == frame_ref.connection).then_some((&mut frames.turns, &mut self.calls))
    }

    fn add_turn(&mut self, turn: Turn) {
        let turns = &mut self.open(&turn.publish.publisher, turn.publish.connection).turns;
        turns.insert(turns.open.len(), turn);
    }

    /// Adds a turn that needs no topic, unless it has no number and so gets no answer.
    fn add_answered(&mut self, turn: Turn, answer: Result<(), Reason>) {
        if turn.publish.frame != 0 {
            let answer = Some(answer.map(|()| None));
            self.add_turn(Turn { answer, ..turn });
        }
    }

    /// The question of a call for a new leader of its topic's shard. There is none with QoS 0, which is never repeated,
    /// and none of a connection that has ended, which would follow its will.
    fn repeat_of(&mut self, frame_ref: &FrameRef, call: u64) -> Option<Publish> {
        let publish = &self.frames_of(frame_ref)?.turns.of_call(call)?.publish;
        (!publish.message.is_volatile()).then(|| Publish {
            // Only its frame tells a repeat from the next message.
            repeat: publish.frame != 0,
            ..publish.clone()
        })
    }

    /// Forgets a client's connection, and returns the DISCONNECT that has waited behind its other frames.
    pub(super) fn close(&mut self, name: &str) -> Option<Disconnect> {
        self.frames.remove(name)?.disconnect()
    }

    /// Whether such a DISCONNECT waits.
    pub(super) fn is_leaving(&self, name: &str) -> bool {
        self.frames.get(name).and_then(Frames::disconnect).is_some()
    }

    /// Whether a client has a request that is not finished.
    pub(super) fn has_frames(&self, name: &str) -> bool {
        self.frames.contains_key(name)
    }

    /// How many frames of a client have begun and are not answered.
    pub(super) fn running(&self, name: &str) -> usize {
        self.frames.get(name).map_or(0, |frames| frames.running.len())
    }

    /// Puts a finished SUBSCRIBE back for one more step.
    pub(super) fn postpone(&mut self, name: &str, frame: u64, done: Running) {
        if let Some(frames) = self.frames.get_mut(name) {
            frames
                .running
                .push_front((frame, Lane::Subscribe, Running { steps: 1, ..done }));
        }
    }

    /// Whether a call or a publish waits for another shard to do durable effects.
    pub(super) fn awaits_effects(&self) -> bool {
        self.calls.holds_any() || !self.strained.is_empty()
    }

    /// Whether all open frames of a client are publishes that need no row.
    pub(super) fn needs_no_row(&self, name: &str) -> bool {
        let are_volatile = |frames: &Frames| frames.are_direct() && frames.turns.are_volatile();
        self.frames.get(name).is_none_or(are_volatile) && !self.flushes.contains_key(name)
    }

    /// Whether a client's call is about a Sparkplug birth, whose copy needs rows.
    pub(super) fn asks_birth(&self, config: &Config, name: &str, call: u64) -> bool {
        let birth = || self.frames.get(name)?.turns.birth_of(config, call);
        config.retains_births && birth().is_some()
    }

    /// The topics whose messages go to a shard once a call has this reply.
    pub(super) fn delivered_in<'s>(
        &'s self,
        shard: ShardId,
        call: u64,
        reply: &'s Reply,
    ) -> impl Iterator<Item = &'s str> {
        let frames = self.publisher(call).and_then(|name| self.frames.get(name));
        frames
            .into_iter()
            .flat_map(move |it| it.turns.delivered_in(shard, call, reply))
    }
}
