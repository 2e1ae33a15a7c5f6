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
pub(crate) struct Asked<'a> {
    /// The client's full JID.
    pub(crate) name: &'a str,
    pub(crate) identity: &'a SessionIdentity,
    pub(crate) action: Action,
    /// Qualified.
    pub(crate) topic: &'a str,
    /// [`Policies::changes`](crate::policy::Policies::changes), plus those of the owners of things.
    pub(crate) policies: u64,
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
    /// Whether there is an entry, or else `rules` allow it.
    pub(crate) fn allow(&self, asked: &Asked<'_>, rules: impl FnOnce() -> bool) -> bool {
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
            return true;
        }
        let is_allowed = rules();
        if is_allowed {
            asked.name.clone_into(&mut entry.name);
            asked.topic.clone_into(&mut entry.topic);
            (entry.identity, entry.action, entry.policies) = (asked.identity.clone(), asked.action, asked.policies);
        }
        is_allowed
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
        let allowed = asked("a@b/c", &plain, Action::Publish, "s/t", 1);
        assert!(!cache.allow(&allowed, || false) && cache.allow(&allowed, || true));
        for other in [
            asked("a@b/d", &plain, Action::Publish, "s/t", 1),
            asked("a@b/c", &granted, Action::Publish, "s/t", 1),
            asked("a@b/c", &plain, Action::Retain, "s/t", 1),
            asked("a@b/c", &plain, Action::Subscribe, "s/t", 1),
            asked("a@b/c", &plain, Action::Publish, "s/u", 1),
            asked("a@b/c", &plain, Action::Publish, "s/t", 2),
        ] {
            assert!(!cache.allow(&other, || false));
        }
        assert!(cache.allow(&allowed, || false));
    }
}
