//! Consumers in the parts of a shard.
//!
//! A `cursor` reads a part and deals its records to the members in their `seats`, and its `ledger` has those that are
//! not done. `settling` takes them back or makes `dead_letters` of them. The `row` of a cursor is written once a tick,
//! unless an answer or a dead letter depends on it. `requests` are those of sinks, operators and retention.
//! `backlog` reads old records, and `succession` holds a part back that a split has added.

mod backlog;
mod cursor;
mod dead_letters;
mod ledger;
mod requests;
mod row;
mod seats;
mod settling;
mod succession;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;

use super::{StreamsService, Task};
pub(crate) use backlog::BacklogPage;
use cursor::Cursor;
use heronry_broker_engine::engine::streams::PartId;
use heronry_broker_engine::engine::{Effect, Event, Io, Output, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{Consumer, MemberBody, MemberMessage, Offer, Position, Pull, Stream};
use heronry_broker_engine::rows::damaged_row;
use heronry_rows::{Rows, RowsError};
use ledger::{Holder, Place};
use row::{PositionRow, position_key};
use settling::Settled;

/// How long the records of a former leader wait for their members to claim them.
const GRACE: Duration = Duration::from_secs(1);

/// Cursors that one tick looks at. The others are next.
const TICK_MAX: usize = 256;

/// Dead letters that a cursor makes in one step. The others follow their commit.
const DEAD_LETTERS_MAX: usize = 256;

/// The id of a consumer, and the number of a part.
pub(crate) type CursorId = (u64, u32);

/// A leader's state of consumers. A cursor is read from its row when it is first needed.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    cursors: BTreeMap<CursorId, Cursor>,
    /// The consumers that wait for a part's next record.
    waiting: BTreeSet<(PartId, u64)>,
    /// The cursors that are to be written or have a deadline, and the last that a tick has looked at.
    busy: BTreeSet<CursorId>,
    ticked: CursorId,
    /// When the [`GRACE`] of this term ends.
    grace_ends: Option<Duration>,
    /// When this term began, in the time of records.
    began: u64,
}

impl Consumers {
    /// Forgets the records that cursors have read ahead, as some may be erased.
    pub(super) fn drop_backlogs(&mut self) {
        for cursor in self.cursors.values_mut() {
            cursor.backlog.records.clear();
        }
    }
}

impl StreamsService<'_> {
    pub(super) fn begin_consumers(&mut self, io: &Io<'_>) {
        // No connection outlives the process of a lone node.
        let has_survivors = !self.engine.is_alone() || self.engine.term().round > 0;
        self.streams.consumers.grace_ends = has_survivors.then(|| io.elapsed + GRACE);
        self.streams.consumers.began = self.engine.last_stamp(io);
    }

    /// A consumer has been made, changed, moved or removed in this shard's catalog, by this transaction. The stream and
    /// its parts are still there, also if they are removed next.
    pub(super) fn consumer_changed(
        &mut self,
        transaction: &mut Transaction,
        stream: &Stream,
        (former, new): (Option<&Consumer>, Option<&Consumer>),
    ) {
        for part in Vec::from_iter(self.engine.parts().of(stream.id).cloned()) {
            let cursors = &mut self.streams.consumers.cursors;
            let known = former.and_then(|former| cursors.remove(&(former.id, part.id.part)));
            match (former, new) {
                (Some(former), Some(new)) if former.id == new.id => {
                    let Some(mut cursor) = known else { continue };
                    cursor.ledger.set_ordered(new.ordered);
                    cursor.consumer = new.clone();
                    cursors.insert((new.id, part.id.part), cursor);
                    self.streams.consumers.busy.insert((new.id, part.id.part));
                }
                (_, Some(new)) => {
                    cursors.insert((new.id, part.id.part), Cursor::new(&part, new.clone()));
                    self.save(transaction, (new.id, part.id.part));
                }
                (Some(former), None) => transaction.delete(position_key(self.engine.id(), part.id, &former.name)),
                (None, None) => {}
            }
            if let Some(ended) = former.filter(|former| new.is_none_or(|new| new.id != former.id)) {
                self.streams.consumers.waiting.remove(&(part.id, ended.id));
            }
        }
    }

    /// The cursor of a consumer; `None` if this shard does not have both the consumer and the part.
    fn cursor(&mut self, id: CursorId, io: &Io<'_>) -> Result<Option<&mut Cursor>, RowsError> {
        let consumers = &mut self.streams.consumers;
        if !consumers.cursors.contains_key(&id) && !self.engine.is_restoring() {
            let catalogs = self.engine.catalogs();
            let mut definitions = catalogs.domains().flat_map(|domain| catalogs.of(domain));
            let found = definitions.find_map(|definition| {
                let consumer = definition.consumers.values().find(|consumer| consumer.id == id.0)?;
                let (stream, part) = (definition.stream.id, id.1);
                Some((self.engine.parts().get(PartId { stream, part })?, consumer.clone()))
            });
            let Some((part, mut consumer)) = found else {
                return Ok(None);
            };
            let key = position_key(self.engine.id(), part.id, &consumer.name);
            let row = self.engine.rows(io).row(&key)?.unwrap_or_default();
            let row = PositionRow::decode(row).map_err(|_| damaged_row(&key))?;
            let paused_until = consumers
                .grace_ends
                .filter(|until| *until > io.elapsed && !consumer.is_sink);
            // A restore or a split has added this part, and its end has moved since the consumer was made.
            if row.consumer != consumer.id && std::mem::take(&mut consumer.start.is_end) {
                consumer.start.position = Position::before(consumer.id);
            }
            let mut cursor = match row.consumer == consumer.id {
                true => Cursor::of_row(part, consumer, &row, paused_until),
                false if part.ancestors.is_empty() => Cursor::new(part, consumer),
                // A former leader may have given out records before it wrote a first row.
                false => Cursor::of_row(part, consumer, &PositionRow::default(), paused_until),
            };
            cursor.began = consumers.began;
            consumers.cursors.insert(id, cursor);
            consumers.busy.insert(id);
        }
        Ok(consumers.cursors.get_mut(&id))
    }

    /// Has a transaction write the row of a cursor.
    fn save(&mut self, transaction: &mut Transaction, id: CursorId) {
        if let Some(cursor) = self.streams.consumers.cursors.get_mut(&id) {
            cursor.is_dirty = false;
            let key = position_key(self.engine.id(), cursor.part, &cursor.consumer.name);
            transaction.replace(key, &cursor.to_row());
            transaction.cause(Task::Saved(id, cursor.position()));
        }
    }

    /// The row of a cursor is committed with this position.
    pub(super) fn position_is_saved(&mut self, id: CursorId, position: u64, io: &mut Io<'_>) {
        if let Some(cursor) = self.streams.consumers.cursors.get_mut(&id) {
            cursor.saved = position;
            if std::mem::take(&mut cursor.is_yielding) {
                self.serve(id, &Settled::default(), false, io);
            }
        }
    }

    /// Takes a message about a member from a shard, which may be this one.
    pub(super) fn member_message(&mut self, from: ShardId, message: MemberMessage, io: &mut Io<'_>) {
        let (holder, id) = ((from, message.member), (message.consumer, message.part));
        let taken = match message.body {
            Some(MemberBody::Pull(pull)) => self.member_pulls(holder, id, &pull, io),
            Some(MemberBody::Settle(settlement)) => self.request_settles(holder, id, &settlement, io),
            Some(MemberBody::Make(consumer)) => return self.make_consumer(holder, *consumer, io),
            _ => return self.member_is_told(message, io),
        };
        if let Err(error) = taken {
            tracing::error!(%error, "the position of a consumer cannot be read");
        }
    }

    fn member_pulls(&mut self, holder: Holder, id: CursorId, pull: &Pull, io: &mut Io<'_>) -> Result<(), RowsError> {
        let (term, mut settled) = (self.engine.peers().term(holder.0), Settled::default());
        let cursor = match self.cursor(id, io) {
            Ok(Some(cursor)) => cursor,
            failed => {
                let failed = failed.map(drop);
                let offer = Offer {
                    is_unknown: true,
                    ..Offer::default()
                };
                self.engine.defer(to_member(holder, id, MemberBody::Offer(offer)));
                return failed;
            }
        };
        cursor.seats.enter(holder, term, &pull.account, &mut cursor.ledger);
        for settlement in &pull.settled {
            cursor.settle(Some(holder), settlement, io.elapsed, &mut settled);
        }
        if let Some(credit) = pull.credit {
            cursor.seats.grant(holder, credit);
        }
        if pull.leaves {
            cursor.dismiss(&[holder], Place::Due(None));
        }
        self.serve(id, &settled, pull.leaves, io);
        Ok(())
    }

    /// Counts what was settled, makes dead letters, deals records, and sends the offers. The row is written at the next tick,
    /// unless it `is_due`.
    fn serve(&mut self, id: CursorId, settled: &Settled, is_due: bool, io: &mut Io<'_>) {
        let counts = [
            ("acknowledged", settled.acknowledged),
            ("released", settled.released),
            ("timed-out", settled.timed_out),
            ("skipped", settled.skipped),
            ("withheld", settled.withheld),
        ];
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        io.out
            .extend(counts.map(|(what, count)| Output::Count(Event::Consumer(what, count))));
        let given_up = self.give_up_next(id, DEAD_LETTERS_MAX, io);
        let consumers = &mut self.streams.consumers;
        let Some(cursor) = consumers.cursors.get_mut(&id) else {
            return;
        };
        let Some(part) = self.engine.parts().get(cursor.part) else {
            return;
        };
        // A skipped record takes no room, so only a commit keeps a member of this shard from skipping all in one step.
        let was_yielding = cursor.is_yielding;
        cursor.is_yielding |= settled.skipped + settled.withheld > 0 || !cursor.given_up.is_empty();
        let dealt = given_up.and_then(|()| cursor.deal(part, io.rows, io.elapsed));
        if let Err(error) = &dealt {
            tracing::error!(%error, "the records of a consumer cannot be read");
            cursor.paused_until = Some(io.elapsed + GRACE);
        }
        cursor.is_yielding |= dealt.unwrap_or_default();
        let lacking = cursor.lacks_backlog(part).then(|| (part.clone(), cursor.through));
        cursor.backlog.is_awaited |= lacking.is_some();
        let is_searching = cursor.is_yielding || cursor.backlog.is_awaited || cursor.is_about_to_begin(part);
        let saved = cursor.saved;
        if cursor.is_held_back(part) {
            let first_at = part.first_at;
            cursor.ask_ancestors(self.engine, first_at, io.elapsed);
            consumers.busy.insert(id);
        }
        for (holder, offer) in cursor.seats.take_offers(is_searching) {
            let offer = MemberBody::Offer(Offer { saved, ..offer });
            self.engine.defer(to_member(holder, id, offer));
        }
        if cursor.wants_records() {
            consumers.waiting.insert((cursor.part, id.0));
            self.engine.parts_mut().await_records(cursor.part);
        }
        if cursor.is_dirty || cursor.paused_until.is_some() || cursor.ledger.has_deadlines() {
            consumers.busy.insert(id);
        }
        if (is_due && cursor.is_dirty) || (cursor.is_yielding && !was_yielding) {
            let mut transaction = Transaction::of_shard();
            self.save(&mut transaction, id);
            self.engine.finish(transaction, io);
        }
        if let Some((part, after)) = lacking {
            backlog::read(self.engine, id, part, after, io);
        }
    }

    /// A part that was awaited has committed records.
    pub(super) fn feed_consumers(&mut self, part: PartId, io: &mut Io<'_>) {
        let waiting = self
            .streams
            .consumers
            .waiting
            .extract_if((part, 0)..=(part, u64::MAX), |_| true);
        for (_, consumer) in Vec::from_iter(waiting) {
            self.serve((consumer, part.part), &Settled::default(), false, io);
        }
    }

    /// Another shard leads a new term, so its members are gone. Their successors may claim their records.
    pub(super) fn orphan_members(&mut self, shard: ShardId, io: &Io<'_>) {
        let (term, consumers) = (self.engine.peers().term(shard), &mut self.streams.consumers);
        for (id, cursor) in &mut consumers.cursors {
            let gone = cursor.seats.of_former_terms(shard, term);
            cursor.dismiss(&gone, Place::Resting(io.elapsed + GRACE));
            consumers.busy.extend(cursor.ledger.has_deadlines().then_some(*id));
        }
    }

    /// Writes the rows that are out of date, so that a split repeats no acknowledged record. Returns how many are left.
    pub(super) fn save_cursors(&mut self, io: &mut Io<'_>) -> u64 {
        let Consumers { busy, cursors, .. } = &self.streams.consumers;
        let is_dirty = |id: &CursorId| cursors.get(id).is_some_and(|cursor| cursor.is_dirty);
        let dirty = Vec::from_iter(busy.iter().copied().filter(is_dirty));
        for id in dirty.iter().take(TICK_MAX) {
            let mut transaction = Transaction::of_shard();
            self.save(&mut transaction, *id);
            self.engine.finish(transaction, io);
        }
        dirty.len().saturating_sub(TICK_MAX) as u64
    }

    pub(super) fn tick_consumers(&mut self, io: &mut Io<'_>) {
        let Consumers { busy, ticked, .. } = &self.streams.consumers;
        let next = busy
            .range((ticked.0, ticked.1.saturating_add(1))..)
            .chain(busy.range(..=*ticked));
        for id in Vec::from_iter(next.take(TICK_MAX).copied()) {
            let (consumers, mut settled) = (&mut self.streams.consumers, Settled::default());
            consumers.busy.remove(&id);
            consumers.ticked = id;
            if let Some(cursor) = consumers.cursors.get_mut(&id) {
                cursor.expire(io.elapsed, &mut settled);
                self.serve(id, &settled, true, io);
            }
        }
    }
}

fn to_member((shard, member): Holder, (consumer, part): CursorId, body: MemberBody) -> Effect {
    Effect::Peer(shard, MemberMessage::new(member, consumer, part, body).into())
}
