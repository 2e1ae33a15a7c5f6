//! Settling: what becomes of a record that a member answers, keeps for too long, or leaves behind.

use std::time::Duration;

use super::cursor::Cursor;
use super::ledger::{Entry, Holder, Place};
use heronry_broker_engine::link::streams::{Outcome, Rejected, Settlement};

/// The pause before the third try. It doubles with each further one, up to the consumer's time-out.
const PAUSE: Duration = Duration::from_millis(250);

/// Records of a part that wait for a reader which has no member. Full: further ones are skipped, and counted.
const WITHHELD_MAX: usize = 4096;

/// Counts of the records that were settled.
#[derive(Debug, Default)]
pub(super) struct Settled {
    pub(super) acknowledged: u64,
    pub(super) released: u64,
    pub(super) timed_out: u64,
    pub(super) skipped: u64,
    pub(super) withheld: u64,
}

impl Cursor {
    /// Takes the word of a member, or of a request that may speak for any. An acknowledgement or a rejection holds also
    /// if it is late; all else only from the member that has the record.
    pub(super) fn settle(&mut self, by: Option<Holder>, settlement: &Settlement, now: Duration, settled: &mut Settled) {
        let (outcome, reason) = (settlement.outcome(), &settlement.reason);
        let tries = Some(&settlement.tries).filter(|tries| tries.len() == settlement.records.len());
        for (place, &at) in settlement.records.iter().enumerate() {
            if !self.is_open(at) {
                continue;
            }
            let holder = self.ledger.entry(at).and_then(|entry| entry.place.holder());
            let holder = holder.or_else(|| self.ahead.get(&at).copied().flatten());
            // A member claims no record from a new leader that it has released meanwhile.
            let is_uncounted = |entry: Entry| tries.is_some_and(|tries| entry.tries <= tries[place]);
            let is_unclaimed =
                holder.is_none() && outcome == Outcome::Release && self.ledger.entry(at).is_some_and(is_uncounted);
            let is_own = is_unclaimed || (holder.is_some() && (by.is_none() || by == holder));
            let is_final = matches!(outcome, Outcome::Acknowledge | Outcome::Reject);
            if let Some(other) = holder.filter(|holder| by != Some(*holder))
                && (is_final || (is_own && outcome != Outcome::Progress))
            {
                self.seats.withdraw(other, at);
            }
            match outcome {
                Outcome::Acknowledge => {
                    self.finish(at);
                    settled.acknowledged += 1;
                }
                Outcome::Reject => self.given_up.push(Rejected {
                    at,
                    reason: if reason.is_empty() {
                        "its member has rejected it"
                    } else {
                        reason
                    }
                    .to_owned(),
                }),
                Outcome::Progress if is_own || holder.is_none() => self.extend(at, holder.or(by), now),
                _ if !is_own => {}
                Outcome::Skip if self.leave_to_others(at) => settled.withheld += 1,
                Outcome::Skip => {
                    self.finish(at);
                    (self.counts.skipped, settled.skipped) = (self.counts.skipped + 1, settled.skipped + 1);
                }
                Outcome::Release => {
                    let reason = if reason.is_empty() {
                        "its member has released it"
                    } else {
                        reason
                    };
                    self.fail(at, reason, Some(now));
                    settled.released += 1;
                }
                _ => self.take_back(at, Place::Due(None), false),
            }
        }
    }

    /// Keeps a record that its member may not read, and returns whether another member can still get it.
    fn leave_to_others(&mut self, at: u64) -> bool {
        let has_others = self.consumer.account.is_empty() || self.seats.may_differ();
        let Some(entry) = self.ledger.entry(at).filter(|_| has_others) else {
            return false;
        };
        let barred = entry.barred | entry.place.holder().map_or(0, |holder| self.seats.reader_of(holder));
        let others = self.ledger.barred() - usize::from(entry.barred != 0);
        let is_kept = others < WITHHELD_MAX || self.seats.has_other_than(barred);
        if is_kept {
            let place = Place::Due(None);
            self.ledger.remove(at);
            self.ledger.insert(at, Entry { barred, place, ..entry });
        }
        is_kept
    }

    /// A record is done.
    pub(super) fn finish(&mut self, at: u64) {
        self.is_dirty = true;
        if self.ledger.remove(at).is_none() && at > self.through.at {
            self.ahead.insert(at, None);
        }
    }

    /// Begins the time-out of a record again. One that rests is claimed by that.
    fn extend(&mut self, at: u64, holder: Option<Holder>, now: Duration) {
        match (self.ledger.entry(at).map(|entry| entry.place), holder) {
            (Some(Place::Due(_)), _) | (_, None) => {}
            (Some(_), Some(holder)) => self
                .ledger
                .move_to(at, Place::Held(holder, now + self.consumer.time_out())),
            (None, holder) => _ = self.ahead.insert(at, holder),
        }
    }

    fn take_back(&mut self, at: u64, place: Place, is_seen: bool) {
        self.ahead.remove(&at);
        if let Some(entry) = self.ledger.remove(at) {
            let is_repeat = entry.is_repeat || is_seen;
            self.ledger.insert(
                at,
                Entry {
                    is_repeat,
                    place,
                    ..entry
                },
            );
        }
    }

    /// Counts a try. A record that is `released` at that time pauses before its next one.
    fn fail(&mut self, at: u64, reason: &str, released: Option<Duration>) {
        let Some(entry) = self.ledger.remove(at) else {
            return self.take_back(at, Place::Due(None), true);
        };
        let tries = entry.tries.saturating_add(1);
        let place = match released.filter(|_| tries > 1) {
            Some(now) => Place::Resting(now + (PAUSE * (1 << (tries - 2).min(20))).min(self.consumer.time_out())),
            None => Place::Due(entry.place.holder()),
        };
        let is_repeat = true;
        self.ledger.insert(
            at,
            Entry {
                tries,
                is_repeat,
                place,
                ..entry
            },
        );
        self.is_dirty = true;
        if tries >= self.consumer.tries() {
            let reason = format!("given up after try {tries}: {reason}");
            self.given_up.push(Rejected { at, reason });
        }
    }

    /// Ends pauses, and takes back the records that have timed out. Their members have to ask again for more.
    pub(super) fn expire(&mut self, now: Duration, settled: &mut Settled) {
        self.paused_until.take_if(|until| *until <= now);
        for (at, has_timed_out) in self.ledger.overdue(now) {
            if let Some(holder) = self.ledger.entry(at).and_then(|entry| entry.place.holder()) {
                self.seats.withdraw(holder, at);
                self.seats.end_credit(holder);
            }
            if has_timed_out {
                self.fail(at, "its member has not acknowledged it in time", None);
                settled.timed_out += 1;
            } else {
                self.take_back(at, Place::Due(None), true);
            }
        }
    }

    /// Forgets these members, which are sorted, and puts their records elsewhere. No try is counted.
    pub(super) fn dismiss(&mut self, gone: &[Holder], place: Place) {
        if gone.is_empty() {
            return;
        }
        let is_gone = |holder: Option<Holder>| holder.is_some_and(|holder| gone.binary_search(&holder).is_ok());
        let held = self.ledger.entries().filter(|(_, entry)| is_gone(entry.place.holder()));
        for at in Vec::from_iter(held.map(|(at, _)| at)) {
            self.take_back(at, place, true);
        }
        self.ahead.retain(|_, holder| !is_gone(*holder));
        for holder in gone {
            self.seats.leave(*holder);
        }
    }
}
