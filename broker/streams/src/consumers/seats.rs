//! The members of a consumer as one part knows them: their credit, their turns, and the offers that they are to get.

use std::collections::{BTreeMap, VecDeque};

use super::ledger::{Holder, Ledger, Readers, Takers};
use heronry_broker_engine::link::streams::{Credit, Handed, Offer};
use heronry_broker_engine::link::{ShardId, Term};

/// Bytes of an offer with more than one record. Any link takes that.
const OFFER_BYTES_MAX: u32 = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Seats {
    /// Each member with the term of its shard, its credit and its reader.
    all: BTreeMap<Holder, (Term, Credit, Readers)>,
    /// The readers that have had members, by their bits. Full: a new one replaces one without members, or else shares the
    /// last bit.
    readers: Vec<Box<str>>,
    /// Those with credit, the next one first.
    turns: VecDeque<Holder>,
    /// The offers that are not sent, with the bytes of the last one.
    offers: BTreeMap<Holder, (Vec<Offer>, u32)>,
}

impl Seats {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn has_credit(&self) -> bool {
        !self.turns.is_empty()
    }

    /// Takes a member, or its new [rights](heronry_broker_engine::link::streams::Pull::account), and offers it what has been withheld.
    pub(super) fn enter(&mut self, holder: Holder, term: Term, reader: &str, ledger: &mut Ledger) {
        // A member that leaves names no reader.
        if reader.is_empty() && self.all.contains_key(&holder) {
            return;
        }
        let known = self.readers.iter().position(|known| **known == *reader);
        let bit = 1 << known.unwrap_or_else(|| self.add_reader(reader, ledger));
        let seat = self.all.entry(holder).or_insert_with(|| (term, Credit::default(), 0));
        if std::mem::replace(&mut seat.2, bit) != bit {
            ledger.offer_withheld_to(bit);
        }
    }

    /// Returns the number of its bit.
    fn add_reader(&mut self, reader: &str, ledger: &mut Ledger) -> usize {
        let (count, seated) = (self.readers.len(), self.all.values().fold(0, |all, seat| all | seat.2));
        if count < Readers::BITS as usize {
            self.readers.push(reader.into());
            return count;
        }
        let free = Readers::trailing_ones(seated) as usize;
        let Some(former) = self.readers.get_mut(free) else {
            return count - 1;
        };
        *former = reader.into();
        ledger.forget(1 << free);
        free
    }

    /// Whether the members of one account may differ in their rights: rules tell them apart, or some have differed.
    pub(super) fn may_differ(&self) -> bool {
        self.readers.len() > 1 || self.readers.iter().any(|reader| reader.contains('/'))
    }

    pub(super) fn reader_of(&self, holder: Holder) -> Readers {
        self.all.get(&holder).map_or(0, |seat| seat.2)
    }

    /// Whether any member is of none of these readers.
    pub(super) fn has_other_than(&self, readers: Readers) -> bool {
        self.all.values().any(|seat| seat.2 & readers == 0)
    }

    pub(super) fn leave(&mut self, holder: Holder) {
        self.end_credit(holder);
        self.all.remove(&holder);
        self.offers.remove(&holder);
    }

    /// The members of a shard's leaders before this term.
    pub(super) fn of_former_terms(&self, shard: ShardId, term: Term) -> Vec<Holder> {
        let seats = self.all.range((shard, 0)..=(shard, u64::MAX));
        seats
            .filter(|(_, seat)| seat.0 < term)
            .map(|(holder, _)| *holder)
            .collect()
    }

    /// Takes a member's [credit](heronry_broker_engine::link::streams::Pull::credit).
    pub(super) fn grant(&mut self, holder: Holder, credit: Credit) {
        if credit.is_used_up() {
            return self.end_credit(holder);
        }
        let Some((_, former, _)) = self.all.get_mut(&holder) else {
            return;
        };
        if std::mem::replace(former, credit).is_used_up() {
            self.turns.push_back(holder);
        }
        self.offer(holder).is_last = false;
    }

    /// Gives up a member's credit. One that lives asks again.
    pub(super) fn end_credit(&mut self, holder: Holder) {
        if let Some((_, credit, _)) = self.all.get_mut(&holder)
            && !std::mem::take(credit).is_used_up()
        {
            self.end_turns(holder);
        }
    }

    fn end_turns(&mut self, holder: Holder) {
        if let Some(position) = self.turns.iter().rposition(|other| *other == holder) {
            self.turns.remove(position);
        }
        self.offer(holder).is_last = true;
    }

    /// The member that gets the next record. The one that has just failed it does only if no other has credit.
    pub(super) fn next(&mut self, takers: Takers, failed: Option<Holder>, barred: Readers) -> Option<Holder> {
        match takers {
            Takers::None => None,
            Takers::Only(holder) => self
                .all
                .get(&holder)
                .filter(|seat| !seat.1.is_used_up() && seat.2 & barred == 0)
                .map(|_| holder),
            Takers::Any => {
                let turns = (1..).zip(&self.turns);
                let mut able = turns.filter(|(_, holder)| barred == 0 || self.reader_of(**holder) & barred == 0);
                let first = able.next()?;
                let (turns, _) = able.next().filter(|_| Some(*first.1) == failed).unwrap_or(first);
                self.turns.rotate_left(turns);
                self.turns.back().copied()
            }
        }
    }

    pub(super) fn give(&mut self, holder: Holder, handed: Handed) {
        let (offers, bytes) = self.offers.entry(holder).or_default();
        let size = handed.bytes();
        if *bytes > 0 && bytes.saturating_add(size) > OFFER_BYTES_MAX {
            offers.push(Offer::default());
            *bytes = 0;
        }
        *bytes = bytes.saturating_add(size);
        self.offer(holder).records.push(handed);
        if let Some((_, credit, _)) = self.all.get_mut(&holder) {
            credit.take(size);
            if credit.is_used_up() {
                self.end_turns(holder);
            }
        }
    }

    /// Tells a member that it has a record no more.
    pub(super) fn withdraw(&mut self, holder: Holder, at: u64) {
        if self.all.contains_key(&holder) {
            self.offer(holder).withdrawn.push(at);
        }
    }

    fn offer(&mut self, holder: Holder) -> &mut Offer {
        let (offers, _) = self.offers.entry(holder).or_default();
        if offers.is_empty() {
            offers.push(Offer::default());
        }
        let last = offers.len() - 1;
        &mut offers[last]
    }

    /// The offers to send. While the part `is_searching`, no member is told that there are no records.
    pub(super) fn take_offers(&mut self, is_searching: bool) -> impl Iterator<Item = (Holder, Offer)> {
        let is_due =
            move |_: &Holder, (offers, _): &mut (Vec<Offer>, u32)| !is_searching || offers[0] != Offer::default();
        let due = self.offers.extract_if(.., is_due);
        due.flat_map(|(holder, (offers, _))| offers.into_iter().map(move |offer| (holder, offer)))
    }
}
