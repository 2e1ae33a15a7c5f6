//! The ledger of a consumer in one part: the records that it has read and that are not done, and which of them may be
//! given out. Records are named by their times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heronry_broker_engine::link::ShardId;

/// A member as a part knows it: its shard, and its number there.
pub(super) type Holder = (ShardId, u64);

/// A set of readers, a bit for each. A reader stands for the members that have the same rights.
pub(super) type Readers = u32;

/// A record that is not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// A digest of its publisher. Publishers with the same digest wait for each other, which does no harm.
    pub(super) publisher: u32,
    /// How many tries have failed.
    pub(super) tries: u32,
    /// Whether a member may have had it.
    pub(super) is_repeat: bool,
    /// Those that may not read it.
    pub(super) barred: Readers,
    pub(super) place: Place,
}

/// Where a record is. Times are those of [`Io::elapsed`](heronry_broker_engine::engine::Io::elapsed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// It waits for a member, if possible for another than this one.
    Due(Option<Holder>),
    /// At a member, until it times out.
    Held(Holder, Duration),
    /// It is due at this time: after the pause between two tries, or unless a member claims it after a failover.
    Resting(Duration),
    /// No member may read it. It holds up no other record, and at this time rights are asked again.
    Withheld(Duration),
}

/// Which members may be given a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Takers {
    Any,
    Only(Holder),
    None,
}

/// The open records.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    open: BTreeMap<u64, Entry>,
    /// The due records; of an ordered consumer only those that no other of their publisher precedes.
    due: BTreeSet<u64>,
    /// By publisher, if the consumer is ordered.
    lanes: Option<BTreeMap<u32, Lane>>,
    held: usize,
    /// The records from which any reader is barred.
    barred: BTreeSet<u64>,
    /// No record times out or ends its rest before.
    next_deadline: Option<Duration>,
}

/// The open records of one publisher.
#[derive(Debug, Default)]
struct Lane {
    /// Those that are at no member, and whether each is due.
    waiting: BTreeMap<u64, bool>,
    /// The member that has the others, how many they are, and how many of them have failed before.
    holder: Option<Holder>,
    held: usize,
    retried: usize,
}

impl Lane {
    fn due(&self) -> Option<u64> {
        let (at, is_due) = self.waiting.first_key_value()?;
        is_due.then_some(*at)
    }
}

impl Place {
    /// The member that has the record.
    pub(super) fn holder(self) -> Option<Holder> {
        match self {
            Self::Held(holder, _) => Some(holder),
            Self::Due(_) | Self::Resting(_) | Self::Withheld(_) => None,
        }
    }

    fn deadline(self) -> Option<Duration> {
        match self {
            Self::Held(_, deadline) | Self::Resting(deadline) | Self::Withheld(deadline) => Some(deadline),
            Self::Due(_) => None,
        }
    }
}

impl Ledger {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// How many are at members.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.open.first_key_value().map(|(at, _)| *at)
    }

    pub(super) fn entry(&self, at: u64) -> Option<Entry> {
        self.open.get(&at).copied()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (u64, Entry)> + Clone {
        self.open.iter().map(|(at, entry)| (*at, *entry))
    }

    pub(super) fn has_deadlines(&self) -> bool {
        self.next_deadline.is_some() && !self.open.is_empty()
    }

    /// Sets whether each publisher's records are at one member at a time.
    pub(super) fn set_ordered(&mut self, is_ordered: bool) {
        if is_ordered != self.lanes.is_some() {
            let open = std::mem::take(self).open;
            self.lanes = is_ordered.then(BTreeMap::new);
            for (at, entry) in open {
                self.insert(at, entry);
            }
        }
    }

    /// Adds a record that it does not have.
    pub(super) fn insert(&mut self, at: u64, entry: Entry) {
        let (holder, is_due) = (entry.place.holder(), matches!(entry.place, Place::Due(_)));
        self.open.insert(at, entry);
        self.barred.extend((entry.barred != 0).then_some(at));
        self.held += usize::from(holder.is_some());
        self.next_deadline = self.next_deadline.into_iter().chain(entry.place.deadline()).min();
        if self.lanes.is_none() && is_due {
            self.due.insert(at);
        }
        self.change_lane(entry.publisher, |lane| match holder {
            Some(_) => {
                (lane.holder, lane.held) = (holder, lane.held + 1);
                lane.retried += usize::from(entry.tries > 0);
            }
            None if matches!(entry.place, Place::Withheld(_)) => {}
            None => _ = lane.waiting.insert(at, is_due),
        });
    }

    pub(super) fn remove(&mut self, at: u64) -> Option<Entry> {
        let entry = self.open.remove(&at)?;
        let is_held = entry.place.holder().is_some();
        self.held -= usize::from(is_held);
        self.due.remove(&at);
        self.barred.remove(&at);
        self.change_lane(entry.publisher, |lane| match is_held {
            true => (lane.held, lane.retried) = (lane.held - 1, lane.retried - usize::from(entry.tries > 0)),
            false => _ = lane.waiting.remove(&at),
        });
        Some(entry)
    }

    /// Puts a record elsewhere, if it has that record.
    pub(super) fn move_to(&mut self, at: u64, place: Place) {
        if let Some(entry) = self.remove(at) {
            self.insert(at, Entry { place, ..entry });
        }
    }

    /// From how many records a reader is barred.
    pub(super) fn barred(&self) -> usize {
        self.barred.len()
    }

    /// Makes the withheld records due that a reader has not been asked about.
    pub(super) fn offer_withheld_to(&mut self, reader: Readers) {
        let is_new = |entry: Entry| matches!(entry.place, Place::Withheld(_)) && entry.barred & reader == 0;
        let new = self.barred.iter().filter(|at| self.entry(**at).is_some_and(is_new));
        for at in Vec::from_iter(new.copied()) {
            self.move_to(at, Place::Due(None));
        }
    }

    /// Lifts the bars of a reader, whose bit another one has got.
    pub(super) fn forget(&mut self, reader: Readers) {
        for at in Vec::from_iter(self.barred.iter().copied()) {
            if let Some(entry) = self.entry(at).filter(|entry| entry.barred & reader != 0) {
                let barred = entry.barred & !reader;
                let place = match entry.place {
                    Place::Withheld(_) => Place::Due(None),
                    place => place,
                };
                self.remove(at);
                self.insert(at, Entry { barred, place, ..entry });
            }
        }
    }

    fn change_lane(&mut self, publisher: u32, change: impl FnOnce(&mut Lane)) {
        let Some(lanes) = &mut self.lanes else { return };
        let lane = lanes.entry(publisher).or_default();
        if let Some(first) = lane.due() {
            self.due.remove(&first);
        }
        change(lane);
        self.due.extend(lane.due());
        if lane.held == 0 && lane.waiting.is_empty() {
            lanes.remove(&publisher);
        }
    }

    /// The first record after this time that waits for nothing but a member.
    pub(super) fn next_due(&self, after: u64) -> Option<(u64, Entry)> {
        let at = *self.due.range(after.saturating_add(1)..).next()?;
        Some((at, self.entry(at)?))
    }

    /// The members that may have a record of this publisher now. A record that has failed before travels alone, so
    /// that those behind it do not share its fate.
    pub(super) fn takers(&self, at: u64, publisher: u32) -> Takers {
        let Some(lane) = self.lanes.as_ref().and_then(|lanes| lanes.get(&publisher)) else {
            return Takers::Any;
        };
        match lane.holder.filter(|_| lane.held > 0) {
            _ if lane.retried > 0 || lane.waiting.range(..at).next().is_some() => Takers::None,
            Some(holder) => Takers::Only(holder),
            None => Takers::Any,
        }
    }

    /// Makes the records due whose rest is over. Returns those that are to be taken from their members, each with
    /// whether it has timed out: the others are of a publisher whose earlier record has.
    pub(super) fn overdue(&mut self, now: Duration) -> Vec<(u64, bool)> {
        if self.next_deadline.is_none_or(|deadline| deadline > now) {
            return Vec::new();
        }
        let (mut taken, mut rested, mut stuck, mut next) = (Vec::new(), Vec::new(), BTreeSet::new(), None);
        for (at, entry) in self.entries() {
            match entry.place {
                Place::Held(..) if stuck.contains(&entry.publisher) => taken.push((at, false)),
                Place::Held(_, deadline) if deadline <= now => {
                    stuck.extend(self.lanes.as_ref().map(|_| entry.publisher));
                    taken.push((at, true));
                }
                Place::Resting(deadline) | Place::Withheld(deadline) if deadline <= now => rested.push((at, entry)),
                place => next = next.into_iter().chain(place.deadline()).min(),
            }
        }
        self.next_deadline = next;
        for (at, entry) in rested {
            let (barred, place) = (0, Place::Due(None));
            self.remove(at);
            self.insert(at, Entry { barred, place, ..entry });
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Holder = (ShardId(0), 1);
    const LATER: Duration = Duration::from_secs(30);

    fn ordered(entries: &[(u64, u32, u32, Place)]) -> Ledger {
        let mut ledger = Ledger::default();
        for &(at, publisher, tries, place) in entries {
            let entry = Entry {
                publisher,
                tries,
                is_repeat: false,
                barred: 0,
                place,
            };
            ledger.insert(at, entry);
        }
        ledger.set_ordered(true);
        ledger
    }

    #[test]
    fn a_resting_record_holds_up_only_its_publisher() {
        let due = Place::Due(None);
        let mut ledger = ordered(&[(1, 7, 1, Place::Resting(LATER)), (2, 7, 0, due), (3, 8, 0, due)]);
        assert_eq!(Vec::from_iter(&ledger.due), [&3]);
        assert_eq!(ledger.takers(4, 7), Takers::None);
        assert_eq!(ledger.overdue(LATER), []);
        assert_eq!(Vec::from_iter(&ledger.due), [&1, &3]);

        ledger.move_to(1, Place::Held(ONE, LATER * 2));
        assert_eq!(ledger.takers(2, 7), Takers::None, "a second try travels alone");
        ledger.remove(1);
        ledger.move_to(2, Place::Held(ONE, LATER * 2));
        assert_eq!([7, 9].map(|of| ledger.takers(4, of)), [Takers::Only(ONE), Takers::Any]);
    }

    #[test]
    fn of_one_publisher_only_the_first_record_times_out() {
        let held = |factor| Place::Held(ONE, LATER * factor);
        let mut ledger = ordered(&[(1, 7, 0, held(1)), (2, 8, 0, held(2)), (3, 7, 0, held(2))]);
        assert_eq!(ledger.overdue(LATER / 2), []);
        assert_eq!(ledger.overdue(LATER), [(1, true), (3, false)]);
    }
}
