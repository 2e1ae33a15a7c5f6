//! Holds: a batch that ends a promise to another shard is proposed once that shard knows, or the promise has run out.
//!
//! Later batches wait behind it. No committed row contradicts a promise that still counts, so a next leader may answer
//! from the rows at once. A hold of *answers* lets batches pass, and so needs a next leader that waits too.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::engine::{BatchNo, Effect, Engine, Event, Io, Output};
use crate::link::ShardId;
use heronry_rows::Batch;

/// Bytes of held batches beyond which streams leave out messages with QoS 0. Those are the only writes that no sender
/// waits for, and the caller's bound on proposals does not see them.
const BYTES_MAX: usize = 16 << 20;

/// The holds of a term. Their deadlines bound them.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// By the shard that they wait for, the oldest first. No queue is empty.
    open: BTreeMap<ShardId, VecDeque<Hold>>,
    /// The same for holds of answers, each with its number and its deadline.
    of_answers: BTreeMap<ShardId, VecDeque<(u64, Duration)>>,
    /// Each with the number of the last hold that it waits for.
    answers: VecDeque<(u64, Effect)>,
    batches: VecDeque<(BatchNo, Batch)>,
    bytes: usize,
    /// The number of the last one.
    last: u64,
}

#[derive(Debug)]
struct Hold {
    number: u64,
    /// The first batch that waits.
    from: BatchNo,
    until: Duration,
}

impl Holds {
    /// Puts a batch out, or keeps it.
    #[inline]
    pub(crate) fn propose(&mut self, no: BatchNo, batch: Batch, io: &mut Io<'_>) {
        if self.open.is_empty() {
            return io.out.push(Output::Propose { no, batch });
        }
        self.bytes += batch.size();
        self.batches.push_back((no, batch));
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    fn release(&mut self, io: &mut Io<'_>) {
        self.open.retain(|_, holds| !holds.is_empty());
        let first = self.open.values().filter_map(|holds| Some(holds.front()?.from)).min();
        while let Some((no, batch)) = self
            .batches
            .pop_front_if(|(no, _)| first.is_none_or(|first| *no < first))
        {
            self.bytes -= batch.size();
            io.out.push(Output::Propose { no, batch });
        }
    }
}

impl Engine {
    /// Keeps the next batch and all later ones until [`Self::end_holds`] names the returned number, which is not 0, or
    /// [`Io::elapsed`] has reached `until`.
    pub fn hold_batches(&mut self, peer: ShardId, until: Duration) -> u64 {
        self.holds.last += 1;
        let (number, from) = (self.holds.last, self.pipeline.upcoming());
        let holds = self.holds.open.entry(peer).or_default();
        holds.push_back(Hold { number, from, until });
        number
    }

    /// As [`Self::hold_batches`], but only [`Self::defer_after_holds`] waits.
    pub fn hold_answers(&mut self, peer: ShardId, until: Duration) -> u64 {
        self.holds.last += 1;
        let holds = self.holds.of_answers.entry(peer).or_default();
        holds.push_back((self.holds.last, until));
        self.holds.last
    }

    /// Queues an answer for when all holds so far have ended.
    pub fn defer_after_holds(&mut self, answer: Effect) {
        match self.holds.open.is_empty() && self.holds.of_answers.is_empty() {
            true => self.defer(answer),
            false => self.holds.answers.push_back((self.holds.last, answer)),
        }
    }

    /// The number of the last hold that waits for a shard.
    pub fn last_hold(&self, peer: ShardId) -> Option<u64> {
        let of_answers = self.holds.of_answers.get(&peer).and_then(|holds| Some(holds.back()?.0));
        of_answers.max(self.holds.open.get(&peer).and_then(|holds| Some(holds.back()?.number)))
    }

    /// Ends the holds for a shard up to a number.
    pub fn end_holds(&mut self, peer: ShardId, through: u64, io: &mut Io<'_>) {
        if let Some(holds) = self.holds.open.get_mut(&peer) {
            while holds.pop_front_if(|hold| hold.number <= through).is_some() {}
        }
        if let Some(holds) = self.holds.of_answers.get_mut(&peer) {
            while holds.pop_front_if(|(number, _)| *number <= through).is_some() {}
        }
        self.release_held(io);
    }

    /// Ends the holds whose time is over.
    pub(crate) fn expire_holds(&mut self, io: &mut Io<'_>) {
        for holds in self.holds.open.values_mut() {
            while holds.pop_front_if(|hold| hold.until <= io.elapsed).is_some() {
                io.out.push(Output::Count(Event::Lease("waited-out")));
            }
        }
        for holds in self.holds.of_answers.values_mut() {
            while holds.pop_front_if(|(_, until)| *until <= io.elapsed).is_some() {
                io.out.push(Output::Count(Event::Lease("waited-out")));
            }
        }
        self.release_held(io);
    }

    fn release_held(&mut self, io: &mut Io<'_>) {
        self.holds.release(io);
        self.holds.of_answers.retain(|_, holds| !holds.is_empty());
        let of_batches = self.holds.open.values().filter_map(|holds| Some(holds.front()?.number));
        let of_answers = self
            .holds
            .of_answers
            .values()
            .filter_map(|holds| Some(holds.front()?.0));
        let first = of_batches.chain(of_answers).min().unwrap_or(u64::MAX);
        while let Some((_, answer)) = self.holds.answers.pop_front_if(|(last, _)| *last < first) {
            self.defer(answer);
        }
    }
}
