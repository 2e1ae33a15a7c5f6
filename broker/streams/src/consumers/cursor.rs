//! The cursor of a consumer in one part: it reads records and deals them to members. `settling` takes them back.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::backlog::{Backlog, is_backlog, records_of_read};
use super::ledger::{Entry, Holder, Ledger, Place};
use super::row::{self, Counts, PositionRow};
use super::seats::Seats;
use super::succession::Succession;
use heronry_broker_engine::engine::streams::{Mark, Part, PartId, Stored};
use heronry_broker_engine::link::streams::{Consumer, ConsumerFigures, Handed, Record, Rejected};
use heronry_mqtt::topic;
use heronry_rows::{Rows, RowsError};

/// Records of a consumer in one part that are read and not done. Full: no more are read.
const OPEN_MAX: usize = 16_384;

/// The work of one step: records that are read, and their bytes.
const STEP: (usize, u64) = (512, 1 << 20);

/// After so long, members are asked again about a record that none may read.
const ASK_AGAIN: Duration = Duration::from_secs(60);

/// A consumer in one part.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) part: PartId,
    pub(super) consumer: Consumer,
    /// The last record that it has read.
    pub(super) through: Mark,
    pub(super) backlog: Backlog,
    pub(super) ledger: Ledger,
    /// Later records that a former leader has given out, each with the member that has it; `None` if it is done.
    pub(super) ahead: BTreeMap<u64, Option<Holder>>,
    /// No former leader has given out a later record.
    pub(super) inherited: u64,
    /// When this leader's term began. A former leader has given out no later record either.
    pub(super) began: u64,
    /// Records that are to become dead letters. Nothing is given out before they have.
    pub(super) given_up: Vec<Rejected>,
    pub(super) counts: Counts,
    pub(super) seats: Seats,
    /// It gives nothing out before that is over.
    pub(super) succession: Succession,
    has_ancestors: bool,
    /// It gives nothing out before this time, so that members can claim what they have of a former leader.
    pub(super) paused_until: Option<Duration>,
    /// It gives nothing out before its row is committed, which lets the shard do other work.
    pub(super) is_yielding: bool,
    /// Whether its row is out of date.
    pub(super) is_dirty: bool,
    /// Its position in its last row that is committed.
    pub(super) saved: u64,
}

/// What a step may still read.
struct Budget(usize, u64);

impl Budget {
    fn spend(&mut self, record: &Record) {
        (self.0, self.1) = (
            self.0.saturating_sub(1),
            self.1.saturating_sub(record.message.payload.len() as u64),
        );
    }

    fn is_spent(&self) -> bool {
        self.0 == 0 || self.1 == 0
    }
}

impl Cursor {
    /// The cursor of a consumer that is new or has been moved. [`Self::catch_up`] brings it to its start.
    pub(super) fn new(part: &Part, consumer: Consumer) -> Self {
        let row = PositionRow {
            through: if consumer.start.is_end { part.head } else { part.floor },
            ..PositionRow::default()
        };
        Self {
            inherited: 0,
            saved: 0,
            is_dirty: true,
            ..Self::of_row(part, consumer, &row, None)
        }
    }

    /// The cursor that a former leader has left.
    pub(super) fn of_row(part: &Part, consumer: Consumer, row: &PositionRow, paused_until: Option<Duration>) -> Self {
        let mut ledger = Ledger::default();
        ledger.set_ordered(consumer.ordered);
        for ((at, &tries), &publisher) in row::from_steps(&row.open).zip(&row.tries).zip(&row.publishers) {
            let entry = Entry {
                publisher,
                tries,
                is_repeat: true,
                barred: 0,
                place: paused_until.map_or(Place::Due(None), Place::Resting),
            };
            ledger.insert(at, entry);
        }
        Self {
            part: part.id,
            consumer,
            through: row.through,
            saved: ledger.first().map_or(row.through.at, |first| first.saturating_sub(1)),
            backlog: Backlog::default(),
            ledger,
            ahead: row::from_steps(&row.done).map(|at| (at, None)).collect(),
            inherited: part.head.at,
            began: 0,
            given_up: Vec::new(),
            counts: row.counts,
            seats: Seats::default(),
            succession: match row.has_succeeded {
                true => Succession::default(),
                false => Succession::of(part),
            },
            has_ancestors: !part.ancestors.is_empty(),
            paused_until,
            is_yielding: false,
            is_dirty: false,
        }
    }

    pub(super) fn to_row(&self) -> PositionRow {
        let open = self.ledger.entries();
        let done = self.ahead.iter().filter(|(_, holder)| holder.is_none());
        PositionRow {
            consumer: self.consumer.id,
            through: self.through,
            open: row::to_steps(open.clone().map(|(at, _)| at)),
            tries: open.clone().map(|(_, entry)| entry.tries).collect(),
            publishers: open.map(|(_, entry)| entry.publisher).collect(),
            done: row::to_steps(done.map(|(at, _)| *at)),
            counts: self.counts,
            has_succeeded: self.has_ancestors && self.succession.is_over(),
        }
    }

    /// The time up to which it skips records from the start.
    pub(super) fn start(&self) -> u64 {
        let start = &self.consumer.start;
        if start.is_end {
            0
        } else {
            start.position.of_part(self.part.part)
        }
    }

    /// All records up to this time are done.
    pub(super) fn position(&self) -> u64 {
        let first = self.ledger.first();
        first.map_or_else(|| self.through.at.max(self.start()), |first| first.saturating_sub(1))
    }

    /// As its saved position, but beyond records that no member may read.
    pub(super) fn saved_but_for_withheld(&self) -> u64 {
        let is_withheld = |entry: &Entry| matches!(entry.place, Place::Withheld(_));
        let mut open = self.ledger.entries();
        if self.is_dirty || !open.next().is_some_and(|(_, entry)| is_withheld(&entry)) {
            return self.saved;
        }
        open.find(|(_, entry)| !is_withheld(entry))
            .map_or(self.through.at, |(at, _)| at - 1)
    }

    /// Keeps a record that no member may read, unless the stream would refuse publishes for its sake.
    fn withhold(&mut self, at: u64, part: &Part, now: Duration) {
        if part.is_full() {
            self.finish(at);
            self.counts.skipped += 1;
        } else {
            self.ledger.move_to(at, Place::Withheld(now + ASK_AGAIN));
        }
    }

    /// Passes the records before its start, and those that retention has deleted.
    pub(super) fn catch_up(&mut self, part: &Part, rows: &dyn Rows) -> Result<(), RowsError> {
        let before = (self.through, self.counts);
        if self.through.at < self.start().min(part.committed.at) {
            self.pass_over(part.mark_at(rows, self.start())?, false);
        }
        self.pass_over(part.floor, true);
        // A member may still acknowledge what it has.
        let deleted = self.ledger.entries().take_while(|(at, _)| *at <= part.floor.at);
        let deleted = deleted.filter(|(_, entry)| entry.place.holder().is_none());
        for at in Vec::from_iter(deleted.map(|(at, _)| at)) {
            self.ledger.remove(at);
            self.counts.missed += 1;
        }
        self.is_dirty |= before != (self.through, self.counts);
        Ok(())
    }

    /// Moves on to a mark, unless it is there, and reads nothing on the way.
    pub(super) fn pass_over(&mut self, mark: Mark, is_missed: bool) {
        if mark.at > self.through.at {
            self.counts.missed += u64::from(is_missed) * mark.records.saturating_sub(self.through.records);
            self.through = mark;
            self.ahead = self.ahead.split_off(&(mark.at + 1));
        }
    }

    /// Whether a record has been given out, or may have been, and is not done.
    pub(super) fn is_open(&self, at: u64) -> bool {
        let is_inherited = (self.through.at + 1..=self.inherited).contains(&at);
        let is_ahead = self.ahead.get(&at).map_or(self.ahead.len() < OPEN_MAX, Option::is_some);
        self.ledger.entry(at).is_some() || (is_inherited && is_ahead)
    }

    /// Whether it would read a further record.
    pub(super) fn wants_records(&self) -> bool {
        (self.seats.has_credit() || !self.ahead.is_empty()) && self.ledger.len() < OPEN_MAX
    }

    /// Gives out the records that are due, and then new ones. Returns whether there is more to do than one step may.
    pub(super) fn deal(&mut self, part: &Part, rows: &dyn Rows, now: Duration) -> Result<bool, RowsError> {
        if self.is_yielding || self.paused_until.is_some() {
            return Ok(false);
        }
        self.catch_up(part, rows)?;
        if !self.succession.is_over() {
            return Ok(false);
        }
        let (mut budget, mut after) = (Budget(STEP.0, STEP.1), 0);
        while self.seats.has_credit()
            && let Some((at, entry)) = self.ledger.next_due(after)
        {
            if budget.is_spent() {
                return Ok(true);
            }
            after = at;
            let failed = if let Place::Due(failed) = entry.place {
                failed
            } else {
                None
            };
            if !self.seats.has_other_than(entry.barred) {
                self.withhold(at, part, now);
            } else if let Some(holder) = self
                .seats
                .next(self.ledger.takers(at, entry.publisher), failed, entry.barred)
            {
                let stored = part.record(rows, at)?;
                self.ledger.remove(at);
                match stored {
                    Some(stored) if stored.record.is_erased() => self.is_dirty = true,
                    Some(Stored { record, .. }) => {
                        budget.spend(&record);
                        self.give(holder, record, entry, now);
                    }
                    None => (self.counts.missed, self.is_dirty) = (self.counts.missed + 1, true),
                }
            }
        }
        while self.wants_records() && self.through.at < part.committed.at {
            if budget.is_spent() {
                return Ok(true);
            }
            if let Some(stored) = self.backlog.records.pop_front() {
                budget.spend(&stored.record);
                if stored.mark.at > self.through.at {
                    self.read(stored, now);
                }
            } else if self.backlog.is_awaited || is_backlog(part, self.through) {
                break;
            } else {
                self.backlog.records = part
                    .read(rows, self.through.at, records_of_read(part, self.through))?
                    .into();
                if self.backlog.records.is_empty() {
                    self.pass_over(part.committed, true);
                }
            }
        }
        if self.seats.len() == 0 || self.through.at >= part.committed.at {
            self.backlog.records = VecDeque::new();
        }
        Ok(false)
    }

    /// Whether it would read on, if a scan were started for that.
    pub(super) fn lacks_backlog(&self, part: &Part) -> bool {
        let is_dealing = !self.is_yielding && self.paused_until.is_none() && self.succession.is_over();
        let has_none = self.backlog.records.is_empty() && !self.backlog.is_awaited;
        is_dealing && has_none && self.wants_records() && is_backlog(part, self.through)
    }

    /// Takes the record after the last one.
    fn read(&mut self, Stored { mark, record }: Stored, now: Duration) {
        (self.through, self.is_dirty) = (mark, true);
        let mut claimed = None;
        while let Some(first) = self.ahead.first_entry().filter(|first| *first.key() <= mark.at) {
            claimed = Some(first.remove_entry()).filter(|(at, _)| *at == mark.at);
        }
        let filters = &self.consumer.topics;
        let is_wanted = filters.is_empty() || filters.iter().any(|it| topic::matches(it, &record.message.topic));
        if record.dead_letter.is_some() || !is_wanted {
            return;
        }
        let entry = Entry {
            publisher: row::digest(&record.publisher),
            tries: 0,
            is_repeat: mark.at <= self.inherited.min(self.began),
            barred: 0,
            place: Place::Due(None),
        };
        match claimed {
            Some((_, None)) => {}
            Some((at, Some(holder))) => self.hold(holder, at, entry, now),
            None => match self.seats.next(self.ledger.takers(mark.at, entry.publisher), None, 0) {
                Some(holder) => self.give(holder, record, entry, now),
                None => self.ledger.insert(mark.at, entry),
            },
        }
    }

    fn give(&mut self, holder: Holder, record: Record, entry: Entry, now: Duration) {
        self.hold(holder, record.at, entry, now);
        let Entry { tries, is_repeat, .. } = entry;
        self.seats.give(
            holder,
            Handed {
                record,
                tries,
                is_repeat,
            },
        );
    }

    fn hold(&mut self, holder: Holder, at: u64, entry: Entry, now: Duration) {
        let place = Place::Held(holder, now + self.consumer.time_out());
        self.ledger.insert(at, Entry { place, ..entry });
    }

    pub(super) fn figures(&self, part: &Part, rows: &dyn Rows) -> Result<ConsumerFigures, RowsError> {
        let unread = part.committed.records.saturating_sub(self.through.records);
        let done = self.ahead.values().filter(|holder| holder.is_none()).count();
        let oldest_at = match self.ledger.first() {
            None if unread > 0 => part
                .read(rows, self.through.at, 1)?
                .first()
                .map_or(0, |next| next.mark.at),
            first => first.unwrap_or_default(),
        };
        Ok(ConsumerFigures {
            name: self.consumer.name.clone(),
            position: self.position(),
            lag: unread.saturating_sub(done as u64) + self.ledger.len() as u64,
            oldest_at,
            unacknowledged: (self.ledger.held() + self.ahead.len() - done) as u64,
            members: self.seats.len() as u32,
            dead_letters: self.counts.dead_letters,
            missed: self.counts.missed,
            skipped: self.counts.skipped,
        })
    }
}
