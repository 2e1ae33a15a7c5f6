//! The shard's side of a [split](crate::split): its row, and the steps that change it.
//!
//! - [`copying`] fills the own slots of the successors, and keeps them current;
//! - [`sessions`] saves the state of the connected sessions that go to new shards;
//! - [`draining`] finishes the work that is only in memory or between two shards;
//! - [`cutting`] seals the shard, makes its last batch, and lets the successors begin together.
//!
//! All phases but the drain are in the row. A new term therefore ends a drain, and its attempt with it.

pub(super) mod copying;
pub(super) mod cutting;
mod draining;
mod sessions;

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use self::copying::Successors;
use self::cutting::PeerTerm;
use self::draining::Drain;
use super::{Administered, BatchNo, Effect, Engine, Hooks, Io, Output, Role, Router, ShardMap, Transaction};
use crate::link::ShardId;
use crate::rows::damaged_row;
use crate::split::{Action, Phase, Progress, Step};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError, Write};

/// The row of [`Table::Split`]. A shard that has never had a step has none.
#[derive(Clone, PartialEq, prost::Message)]
struct SplitRow {
    /// The number of shards; 0 before the first cut.
    #[prost(uint32, tag = "1")]
    shards: u32,
    /// The number of shards after the split that is under way; 0 without one.
    #[prost(uint32, tag = "2")]
    target: u32,
    /// The key in the own slot at which copying goes on; `None` when the copies are complete.
    #[prost(bytes = "bytes", optional, tag = "3")]
    cursor: Option<Key>,
    /// Copies of a committed write follow in later batches. A term that begins so has to copy everything again.
    #[prost(bool, tag = "4")]
    is_torn: bool,
    /// The attempts below this number have begun or are given up.
    #[prost(uint64, tag = "5")]
    attempts: u64,
    #[prost(bool, tag = "6")]
    is_sealed: bool,
    /// While sealed: the terms in which the other shards were known at the seal.
    #[prost(message, repeated, tag = "7")]
    sealed_terms: Vec<PeerTerm>,
    /// The stamp of the last cut, in microseconds.
    #[prost(uint64, tag = "8")]
    cut_at: u64,
    /// Terms of the shards before the last cut.
    #[prost(message, repeated, tag = "9")]
    former_terms: Vec<PeerTerm>,
    /// The sum of the last terms of the shard's ancestors. The ids of its sessions count on from there.
    #[prost(uint64, tag = "10")]
    terms_before: u64,
}

impl SplitRow {
    fn key(shard: ShardId) -> Key {
        shard_key(Table::Split, OwnSlot::lasting(shard), &[])
    }

    /// The write that makes it the row of that shard.
    fn write(&self, shard: ShardId) -> Write {
        Write::Put(Self::key(shard), self.encode_to_vec().into())
    }
}

/// [`Splitting::terms_before`] in the row of any shard.
pub(super) fn terms_before_in(row: &[u8]) -> u64 {
    SplitRow::decode(row).map_or(0, |row| row.terms_before)
}

/// A shard's state in a split, for one round of a term.
#[derive(Debug, Default)]
pub(super) struct Splitting {
    /// With the changes that are not committed yet.
    row: SplitRow,
    /// Set from `Prepare` on: writes to the own slot are mirrored.
    pub(super) successors: Option<Box<Successors>>,
    /// The last batch of the newest slice of copies.
    slice: BatchNo,
    passes: sessions::Passes,
    /// Set while the edges are paused and the shard is not sealed.
    drain: Option<Drain>,
    /// Counts the messages of edges and other shards.
    pub(super) taken: u64,
    /// The services' writes for the cut have gone ahead of it in this round.
    has_spilled: bool,
    /// No further step changes anything, for another round is about to begin.
    is_ending: bool,
    /// The shard asks for that round when this batch is committed.
    ends_after: Option<BatchNo>,
    /// Edges have not heard yet that the shard leads. They do at this time at the latest.
    leads_by: Option<Duration>,
}

impl Splitting {
    /// Whether the shard finishes its work, and takes none from timers or operators.
    pub(super) fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Whether the shard evaluates nothing.
    pub(super) fn is_sealed(&self) -> bool {
        self.row.is_sealed
    }

    /// What the ids of sessions add to the shard's term, so that they are higher than those of its ancestors.
    pub(super) fn terms_before(&self) -> u64 {
        self.row.terms_before
    }

    /// The number of shards after the split that is under way; 0 without one.
    pub(super) fn target(&self) -> u32 {
        self.row.target
    }

    fn phase(&self) -> Phase {
        match &self.row {
            row if row.target == 0 => Phase::Whole,
            row if row.is_sealed => Phase::Sealed,
            row if row.cursor.is_some() => Phase::Copying,
            _ if self.is_draining() && !self.is_ending => Phase::Draining,
            _ => Phase::Ready,
        }
    }
}

impl Engine {
    /// Reads the row before anything else of a term, and gives the configuration its map.
    ///
    /// # Errors
    /// When the row cannot be read, or names a number of shards that this cluster cannot have.
    pub(super) fn load_split(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let key = SplitRow::key(self.id);
        let row = SplitRow::decode(io.rows.row(&key)?.unwrap_or_default()).map_err(|_| damaged_row(&key))?;
        let current = self.config.map.clone();
        let map_of = |shards: u32| -> Result<ShardMap, RowsError> {
            let map = u16::try_from(shards)
                .ok()
                .and_then(|shards| current.with_shards(shards));
            map.ok_or_else(|| damaged_row(&key))
        };
        let shards = row.shards.max(current.founded().into());
        if shards != u32::from(current.shards()) {
            Arc::make_mut(&mut self.config).map = map_of(shards)?;
            self.peers.forget_numbers();
        }
        if row.target > 0 {
            self.split.successors = Some(Successors::new(self, map_of(row.target)?));
        }
        self.advance_clock(row.cut_at);
        self.split.row = row;
        Ok(())
    }

    /// A shard is not ready for a drain before all its accounts are awake, and most of its sessions are saved.
    fn split_phase(&self) -> Phase {
        match self.split.phase() {
            Phase::Ready if self.takeover.is_some() || !self.has_saved_most() => Phase::Copying,
            phase => phase,
        }
    }

    /// The write after which the ids of sessions are higher than those of so many more terms.
    pub(super) fn skip_terms(&mut self, terms: u64) -> Write {
        self.split.row.terms_before += terms;
        self.split.row.write(self.id)
    }

    /// Proposes the row after these writes.
    fn save_split(&mut self, mut writes: Vec<Write>, io: &mut Io<'_>) -> BatchNo {
        writes.push(self.split.row.write(self.id));
        self.propose(None, writes, io)
    }

    /// Saves the row of a shard that serves again. If it has paused its edges, only another round makes all senders repeat
    /// what they have kept.
    fn serve_again(&mut self, writes: Vec<Write>, io: &mut Io<'_>) {
        let split = &mut self.split;
        let was_paused = std::mem::take(&mut split.row.is_sealed) || split.is_draining();
        split.row.sealed_terms.clear();
        let batch = self.save_split(writes, io);
        if was_paused {
            (self.split.is_ending, self.split.ends_after) = (true, Some(batch));
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes a step, and answers once all that the shard has written is committed.
    pub(super) fn administer_split(&mut self, ticket: u64, step: Step, io: &mut Io<'_>) {
        let engine = &*self.engine;
        let is_able = matches!(engine.role, Role::Leading | Role::Sealed)
            && engine.standby.ends_after.is_none()
            && (!engine.restores_any() || engine.standby.is_following());
        if !is_able || engine.feature_level < crate::levels::SPLIT {
            let result = Administered::Unavailable;
            return io.out.push(Output::Administered { ticket, result });
        }
        if !engine.split.is_ending && step.attempt.saturating_add(1) >= engine.split.row.attempts {
            self.engine.continue_saving(io);
            self.take_split_step(step, io);
        }
        let phase = self.engine.split_phase();
        let backlog = match phase {
            Phase::Draining => self.drain_all(io),
            Phase::Sealed => 0,
            _ if self.engine.is_dormant() => 0,
            Phase::Whole | Phase::Copying | Phase::Ready => self.engine.peers.backlog(),
        };
        let engine = &*self.engine;
        let progress = Progress {
            shards: engine.config.map.shards(),
            phase,
            attempt: engine.split.row.attempts.saturating_sub(1),
            backlog,
            effects: engine.split.taken + engine.peers.effects_sent(),
        };
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::Administered(ticket, Administered::Split(progress)));
        self.finish(transaction, io);
    }

    /// Takes a step of the latest attempt or of a new one, if it fits the phase.
    fn take_split_step(&mut self, step: Step, io: &mut Io<'_>) {
        let (phase, split) = (self.engine.split_phase(), &mut self.engine.split);
        let is_target = split.row.target == u32::from(step.shards);
        let is_new = step.attempt >= split.row.attempts;
        let next_attempt = step.attempt.saturating_add(1);
        match (step.action, phase) {
            (Action::Prepare, Phase::Whole | Phase::Copying | Phase::Ready) if is_new && !is_target => {
                self.engine.prepare_split(step.shards, io);
            }
            (Action::Drain, Phase::Ready | Phase::Draining) if is_new && is_target => {
                split.row.attempts = next_attempt;
                self.engine.begin_draining(io);
            }
            (Action::Seal, Phase::Draining) if !is_new && is_target => {
                let backlog = self.drain_all(io);
                if backlog == 0 {
                    self.engine.seal_for_split(io);
                }
            }
            (Action::Cut, Phase::Sealed) if is_target => {
                if let Err(error) = self.cut(io) {
                    tracing::error!(%error, "the shard cannot be cut");
                }
            }
            (Action::Resume, phase) if is_new || matches!(phase, Phase::Draining | Phase::Sealed) => {
                split.row.attempts = next_attempt;
                self.engine.serve_again(Vec::new(), io);
            }
            (Action::Cancel, phase) if step.attempt > split.row.attempts || phase != Phase::Whole => {
                split.row.attempts = split.row.attempts.max(step.attempt);
                let deletions = copying::discard(split);
                self.engine.serve_again(deletions, io);
            }
            _ => {}
        }
    }

    /// Batches have been committed: the next slice may begin, or the next round.
    #[inline]
    pub(super) fn split_committed(&mut self, io: &mut Io<'_>) {
        let (split, pipeline) = (&mut self.engine.split, &self.engine.pipeline);
        if split
            .ends_after
            .take_if(|batch| pipeline.is_committed(*batch))
            .is_some()
        {
            io.out.push(Output::StartOver);
        } else if split.successors.is_some() {
            self.engine.copy_slice(io);
            self.engine.continue_keeping_deliveries(io);
            self.engine.continue_saving(io);
        }
    }
}
