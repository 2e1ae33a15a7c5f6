//! The cache of verdicts: what access rules have lately allowed the busy clients of a shard, so that a run of messages to one topic
//! asks them once.
//!
//! An entry names the policies, the owners and the identity that it was given for, so no change has to find it.

use std::cell::RefCell;
use std::hash::BuildHasher as _;

use hashbrown::DefaultHashBuilder;

use crate::identity::SessionIdentity;
use crate::policy::Action;

/// Sets for reading, and as many for writing. A question's hash chooses its set.
const SETS: usize = 16;

/// Entries of a set. With one, two topics of a device could replace each other at every turn.
const WAYS: usize = 8;

/// The longest client name and topic, together, that get an entry.
const BYTES_MAX: usize = 256;

/// A question to the rules.
pub(super) struct Asked<'a> {
    /// The client's full JID.
    pub(super) name: &'a str,
    pub(super) identity: &'a SessionIdentity,
    pub(super) action: Action,
    /// Qualified.
    pub(super) topic: &'a str,
    /// [`Policies::changes`](crate::policy::Policies::changes), plus those of the owners of things.
    pub(super) policies: u64,
}

/// The cache of a shard. It takes no memory until there are rules.
#[derive(Debug, Default)]
pub(crate) struct VerdictCache {
    sets: RefCell<Vec<Set>>,
    hasher: DefaultHashBuilder,
}

#[derive(Debug, Default)]
struct Set {
    /// Those of `entries`, apart from them so that a search reads little memory.
    hashes: [u64; WAYS],
    entries: [Entry; WAYS],
    /// Entries that it has ever taken.
    taken: u64,
}

/// An [`Asked`] that was allowed. An unused one has no name.
#[derive(Debug, Default)]
struct Entry {
    name: String,
    identity: SessionIdentity,
    action: Action,
    topic: String,
    policies: u64,
}

impl VerdictCache {
    /// Allows what has an entry, and asks `rules` about all else.
    pub(super) fn check<E>(&self, asked: &Asked<'_>, rules: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if asked.name.len() + asked.topic.len() > BYTES_MAX {
            return rules();
        }
        let mut sets = self.sets.borrow_mut();
        if sets.is_empty() {
            sets.resize_with(2 * SETS, Set::default);
        }
        let hash = self.hasher.hash_one((asked.name, asked.topic)) ^ asked.action as u64;
        let set = &mut sets[2 * (hash as usize % SETS) + usize::from(asked.action == Action::Subscribe)];
        let found = set.hashes.iter().position(|known| *known == hash);
        if found.is_some_and(|way| set.entries[way].is_for(asked)) {
            return Ok(());
        }
        rules()?;
        let way = found.unwrap_or_else(|| set.make_room(&self.hasher));
        set.hashes[way] = hash;
        let entry = &mut set.entries[way];
        asked.name.clone_into(&mut entry.name);
        asked.topic.clone_into(&mut entry.topic);
        (entry.identity, entry.action, entry.policies) = (asked.identity.clone(), asked.action, asked.policies);
        Ok(())
    }
}

impl Set {
    /// The way for a new entry: an unused one, else any. Among too many that take turns, the oldest would be the next.
    fn make_room(&mut self, hasher: &DefaultHashBuilder) -> usize {
        self.taken += 1;
        let is_full = self.taken > WAYS as u64;
        let way = if is_full {
            hasher.hash_one(self.taken)
        } else {
            self.taken
        };
        way as usize % WAYS
    }
}

impl Entry {
    fn is_for(&self, asked: &Asked<'_>) -> bool {
        self.policies == asked.policies
            && self.action == asked.action
            && self.identity.is(asked.identity)
            && self.name == asked.name
            && self.topic == asked.topic
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::LoginGrant;

    #[test]
    fn an_entry_holds_only_for_what_was_allowed() {
        let (cache, plain) = (VerdictCache::default(), SessionIdentity::default());
        let granted = plain.with(Some(&LoginGrant::default()));
        let asked = |name, identity, action, topic, policies| Asked {
            name,
            identity,
            action,
            topic,
            policies,
        };
        let allows =
            |asked: &Asked<'_>, by_rules: bool| cache.check(asked, || by_rules.then_some(()).ok_or(())).is_ok();
        let allowed = asked("a@b/c", &plain, Action::Publish, "s/t", 1);
        assert!(!allows(&allowed, false) && allows(&allowed, true));
        for other in [
            asked("a@b/d", &plain, Action::Publish, "s/t", 1),
            asked("a@b/c", &granted, Action::Publish, "s/t", 1),
            asked("a@b/c", &plain, Action::Retain, "s/t", 1),
            asked("a@b/c", &plain, Action::Subscribe, "s/t", 1),
            asked("a@b/c", &plain, Action::Publish, "s/u", 1),
            asked("a@b/c", &plain, Action::Publish, "s/t", 2),
        ] {
            assert!(!allows(&other, false));
        }
        assert!(allows(&allowed, false));
    }

    #[test]
    fn topics_in_turn_ask_the_rules_once_whatever_their_hashes() {
        let identity = SessionIdentity::default();
        for _ in 0..200 {
            let cache = VerdictCache::default();
            for by_rules in [Ok(()), Err("asked again")] {
                for topic in ["s/a", "s/b", "s/c", "s/d", "s/e"] {
                    let asked = Asked {
                        name: "a@b/c",
                        identity: &identity,
                        action: Action::Publish,
                        topic,
                        policies: 1,
                    };
                    assert_eq!(cache.check(&asked, || by_rules), Ok(()));
                }
            }
        }
    }
}
