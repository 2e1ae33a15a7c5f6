//! Erasures after a mark, and the account that each was about: a name may have had several.

use std::collections::BTreeMap;

use heronry_broker::{
    account::management::AccountRow,
    erasure::Erasure,
    tables::{Table, account_key},
};
use heronry_cluster::{Key, Value};

use super::{
    Later,
    history::Branch,
    witness::{Witness, copy, decode},
};

/// All erasures of the mark and since, by their keys. Those of one name are in the order of their times.
pub(super) struct Erasures(BTreeMap<Key, Known>);

struct Known {
    erasure: Erasure,
    /// The branch in which it was ordered. `None`: the mark has its effect, or it is the work of a restore.
    branch: Option<usize>,
}

impl Erasures {
    /// Of those at the mark only the unfinished ones are repeated, unless a later one has done their work.
    pub(super) fn at_mark(then: &Witness) -> Self {
        let mut all = Self(BTreeMap::new());
        for (key, erasure) in then.all::<Erasure>(Table::Erasure) {
            let is_finished = erasure.finished_at.is_some();
            for (_, earlier) in all.0.range_mut(name_in(key)..) {
                earlier
                    .branch
                    .take_if(|_| is_finished && erasure.includes(&earlier.erasure));
            }
            all.add(key, erasure, (!is_finished).then_some(0));
        }
        all
    }

    /// An erasure is noted before it begins, so one that appears finished was brought by the restore of a domain. After a gap
    /// the base decides.
    pub(super) fn take_write(&mut self, key: &Key, row: &Value, branch: usize, is_after_gap: bool) {
        let Some(erasure) = decode::<Erasure>(row) else { return };
        let is_finished = erasure.finished_at.is_some();
        if !is_finished || !is_after_gap || self.0.contains_key(key) {
            self.add(key, erasure, (!is_finished).then_some(branch));
        }
    }

    /// `restored_after` is the time of the mark, if this is the first base of another cluster.
    pub(super) fn take_base(&mut self, base: &Witness, branch: usize, restored_after: Option<u64>) {
        for (key, erasure) in base.all::<Erasure>(Table::Erasure) {
            let is_act = restored_after.is_none_or(|mark| erasure.at > mark && !self.is_repeat(key, &erasure, base));
            self.add(key, erasure, is_act.then_some(branch));
        }
    }

    /// The keys of the accounts whose names may have to be erased.
    pub(super) fn accounts(&self) -> impl Iterator<Item = Key> {
        let acts = self.0.values().filter(|it| it.branch.is_some());
        acts.map(|it| account_of(&it.erasure))
    }

    /// Adds what each erasure means at the mark. `former` has the last account of each name up to then.
    pub(super) fn add_to(&self, later: &mut Later, former: &BTreeMap<Key, Value>, branches: &[Branch]) {
        for Known { erasure, branch } in self.0.values() {
            let Some(branch) = branch else { continue };
            let holder = former.get(&account_of(erasure)).and_then(decode::<AccountRow>);
            fit(
                erasure.clone(),
                holder.map(|it| it.created()),
                &branches[*branch],
                later,
            );
        }
    }

    /// What is known of an erasure's origin stays.
    fn add(&mut self, key: &Key, erasure: Erasure, branch: Option<usize>) {
        let finished_at = erasure.finished_at;
        let known = self.0.entry(copy(key)).or_insert(Known { erasure, branch });
        known.erasure.finished_at = known.erasure.finished_at.or(finished_at);
    }

    /// Older versions noted the repeat of an erasure as a new one. Their cluster then lacks the end of the original.
    fn is_repeat(&self, key: &Key, erasure: &Erasure, base: &Witness) -> bool {
        let has_finished = |key: &Key| {
            let row = base.rows.get(key).and_then(decode::<Erasure>);
            row.is_some_and(|row| row.finished_at.is_some())
        };
        let mut earlier = self.0.range(name_in(key)..key.clone());
        erasure.created.is_none() && earlier.any(|(key, it)| it.erasure.topics == erasure.topics && !has_finished(key))
    }
}

/// Adds an erasure to the list of its kind. The last account of its name up to the mark was made at `holder`.
fn fit(mut erasure: Erasure, holder: Option<u64>, branch: &Branch, later: &mut Later) {
    let is_before_fork = |created: &u64| branch.forked_at.is_none_or(|fork| *created < fork);
    let shared_holder = holder.filter(is_before_fork);
    // If the row does not say, it was about the last account that its cluster had by then.
    let key = account_of(&erasure);
    let mut made = branch.now.seen.made.range((key.clone(), 0)..=(key, erasure.at));
    let last_made = made.next_back().map(|(_, created)| *created);
    let inferred = last_made.or_else(|| shared_holder.filter(|holder| *holder <= erasure.at));
    erasure.created = erasure.created.or(inferred);
    let is_shared = shared_holder.is_some() || erasure.created.as_ref().is_some_and(is_before_fork);
    let (list, before) = match (erasure.created, holder) {
        (Some(created), Some(holder)) if created == holder => (&mut later.erasures, None),
        _ if branch.forked_at.is_some() && !is_shared => (&mut later.foreign_erasures, branch.forked_at),
        (Some(created), Some(holder)) if created > holder => {
            (&mut later.successor_erasures, branch.forked_at.or(Some(erasure.at)))
        }
        _ => (&mut later.erasures, holder),
    };
    list.push(Erasure { before, ..erasure });
}

fn account_of(erasure: &Erasure) -> Key {
    account_key(Table::Account, &erasure.account, &[])
}

/// The key of an erasure without its time.
fn name_in(key: &Key) -> Key {
    key.slice(..key.len().saturating_sub(size_of::<u64>()))
}
