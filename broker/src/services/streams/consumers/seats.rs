//! The members of a consumer as one part knows them: their credit, their turns, and the offers that they are to get.

use std::collections::{BTreeMap, VecDeque};

use super::ledger::{Accounts, Holder, Takers};
use crate::link::streams::{Credit, Handed, Offer};
use crate::link::{ShardId, Term};

/// Bytes of an offer with more than one record. Any link takes that.
const OFFER_BYTES_MAX: u32 = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Seats {
    /// Each member with the term of its shard, its credit and its account.
    all: BTreeMap<Holder, (Term, Credit, Accounts)>,
    /// The accounts that have had members, by their bits. Full: further ones share the last bit.
    accounts: Vec<Box<str>>,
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

    /// Takes a member, and returns its account if it is new.
    pub(super) fn enter(&mut self, holder: Holder, term: Term, account: &str) -> Option<Accounts> {
        if self.all.contains_key(&holder) {
            return None;
        }
        let bit = self.accounts.iter().take_while(|known| ***known != *account).count();
        if bit == self.accounts.len() && bit + 1 < Accounts::BITS as usize {
            self.accounts.push(account.into());
        }
        self.all.insert(holder, (term, Credit::default(), 1 << bit));
        Some(1 << bit)
    }

    pub(super) fn account_of(&self, holder: Holder) -> Accounts {
        self.all.get(&holder).map_or(0, |seat| seat.2)
    }

    /// Whether any member is of none of these accounts.
    pub(super) fn has_other_than(&self, accounts: Accounts) -> bool {
        self.all.values().any(|seat| seat.2 & accounts == 0)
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

    /// Takes a member's [credit](crate::link::streams::Pull::credit).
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
    pub(super) fn next(&mut self, takers: Takers, failed: Option<Holder>, barred: Accounts) -> Option<Holder> {
        match takers {
            Takers::None => None,
            Takers::Only(holder) => self
                .all
                .get(&holder)
                .filter(|seat| !seat.1.is_used_up() && seat.2 & barred == 0)
                .map(|_| holder),
            Takers::Any => {
                let turns = (1..).zip(&self.turns);
                let mut able = turns.filter(|(_, holder)| barred == 0 || self.account_of(**holder) & barred == 0);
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
