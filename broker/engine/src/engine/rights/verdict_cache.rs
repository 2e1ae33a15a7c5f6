//! The cache of verdicts: what access rules have lately allowed the busy clients of a shard, so that a run of messages to one topic
//! asks them once.
//!
//! An entry names the policies, the owners and the identity that it was given for, so no change has to find it.

use std::cell::RefCell;
use std::hash::BuildHasher as _;

use hashbrown::DefaultHashBuilder;

use crate::identity::SessionIdentity;
use crate::policy::Action;

/// Entries for reading, and as many for writing. A new one replaces the one with its hash.
const PLACES: usize = 128;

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
    places: RefCell<Vec<Entry>>,
    hasher: DefaultHashBuilder,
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
        let mut places = self.places.borrow_mut();
        if places.is_empty() {
            places.resize_with(2 * PLACES, Entry::default);
        }
        let place = self.hasher.hash_one((asked.name, asked.topic)) as usize % PLACES;
        let entry = &mut places[2 * place + usize::from(asked.action == Action::Subscribe)];
        if entry.is_for(asked) {
            return Ok(());
        }
        rules()?;
        asked.name.clone_into(&mut entry.name);
        asked.topic.clone_into(&mut entry.topic);
        (entry.identity, entry.action, entry.policies) = (asked.identity.clone(), asked.action, asked.policies);
        Ok(())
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
}
