//! Succession: a consumer begins a part that a split has added only when it is done with the older records of that
//! part's [ancestors](heronry_broker_engine::link::streams::Stream::ancestors).
//!
//! The new part asks, and asks again while a member waits. So an ancestor keeps no state, and a failover needs no case.

use std::time::Duration;

use super::super::StreamsService;
use super::cursor::Cursor;
use super::settling::Settled;
use heronry_broker_engine::engine::streams::Part;
use heronry_broker_engine::engine::{Effect, Engine, Io};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{PeerBody, Precedence};

/// The time between two questions to an ancestor.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The ancestors that a cursor waits for.
#[derive(Debug, Default)]
pub(super) struct Succession {
    awaited: Vec<(u32, ShardId)>,
    ask_at: Duration,
    /// An ancestor has said that the consumer is not done.
    is_refused: bool,
}

impl Succession {
    /// That of a cursor which has not begun its part.
    pub(super) fn of(part: &Part) -> Self {
        Self {
            awaited: part.ancestors.to_vec(),
            ..Self::default()
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.awaited.is_empty()
    }
}

impl Cursor {
    /// Whether only ancestors keep its records from a member.
    pub(super) fn is_held_back(&self, part: &Part) -> bool {
        !self.succession.is_over() && self.seats.has_credit() && self.through.at < part.committed.at
    }

    /// Whether it is held back for no more than the time of an answer, as far as it knows.
    pub(super) fn is_about_to_begin(&self, part: &Part) -> bool {
        self.is_held_back(part) && !self.succession.is_refused
    }

    /// Asks the ancestors that hold it back, unless it has just done so.
    pub(super) fn ask_ancestors(&mut self, engine: &mut Engine, first_at: u64, now: Duration) {
        if now < self.succession.ask_at {
            return;
        }
        self.succession.ask_at = now + ASK_EVERY;
        for &(ancestor, shard) in &self.succession.awaited {
            let question = Precedence {
                consumer: self.consumer.id,
                part: self.part.part,
                ancestor,
                before: first_at,
                is_done: false,
            };
            engine.defer(Effect::Peer(shard, PeerBody::AskAncestor(question).into()));
        }
    }
}

impl StreamsService<'_> {
    /// Answers by the committed row, so no failover repeats a record of this part after one of its successor.
    pub(crate) fn successor_asks(&mut self, from: ShardId, question: Precedence, io: &Io<'_>) {
        let current = self.current((question.consumer, question.ancestor), io).ok().flatten();
        let is_done = current.is_some_and(|(cursor, part)| {
            let last = part.mark_at(io.rows, question.before.saturating_sub(1));
            last.is_ok_and(|last| last.at <= cursor.saved_but_for_withheld().max(cursor.start()).max(part.floor.at))
        });
        let answer = PeerBody::AncestorSays(Precedence { is_done, ..question });
        self.engine.defer(Effect::Peer(from, answer.into()));
    }

    pub(crate) fn ancestor_answers(&mut self, answer: Precedence, io: &mut Io<'_>) {
        let id = (answer.consumer, answer.part);
        let Some(cursor) = self.streams.consumers.cursors.get_mut(&id) else {
            return;
        };
        let succession = &mut cursor.succession;
        match answer.is_done {
            true => succession.awaited.retain(|(part, _)| *part != answer.ancestor),
            false => succession.is_refused = true,
        }
        self.serve(id, &Settled::default(), false, io);
    }
}
