//! Permits: what access rules have lately allowed the busy clients of a shard, so that a run of messages to one topic
//! asks them once.
//!
//! A permit names the policies, the owners and the identity that it was given for, so no change has to find it.

use std::cell::RefCell;
use std::hash::BuildHasher as _;

use hashbrown::DefaultHashBuilder;

use crate::identity::SessionIdentity;
use crate::policy::Action;

/// Permits to read, and as many to write. A new one replaces the one with its hash.
const PLACES: usize = 128;

/// The longest client name and topic, together, that get a permit.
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

/// The permits of a shard. They take no memory until there are rules.
#[derive(Debug, Default)]
pub(super) struct Permits {
    places: RefCell<Vec<Permit>>,
    hasher: DefaultHashBuilder,
}

/// An [`Asked`] that was allowed. An unused one has no name.
#[derive(Debug, Default)]
struct Permit {
    name: String,
    identity: SessionIdentity,
    action: Action,
    topic: String,
    policies: u64,
}

impl Permits {
    /// Whether there is a permit, or else `rules` allow it.
    pub(super) fn allow(&self, asked: &Asked<'_>, rules: impl FnOnce() -> bool) -> bool {
        if asked.name.len() + asked.topic.len() > BYTES_MAX {
            return rules();
        }
        let mut places = self.places.borrow_mut();
        if places.is_empty() {
            places.resize_with(2 * PLACES, Permit::default);
        }
        let place = self.hasher.hash_one((asked.name, asked.topic)) as usize % PLACES;
        let permit = &mut places[2 * place + usize::from(asked.action == Action::Subscribe)];
        if permit.is_for(asked) {
            return true;
        }
        let is_allowed = rules();
        if is_allowed {
            asked.name.clone_into(&mut permit.name);
            asked.topic.clone_into(&mut permit.topic);
            (permit.identity, permit.action, permit.policies) = (asked.identity.clone(), asked.action, asked.policies);
        }
        is_allowed
    }
}

impl Permit {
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
    fn a_permit_holds_only_for_what_was_allowed() {
        let (permits, plain) = (Permits::default(), SessionIdentity::default());
        let granted = plain.with(Some(&LoginGrant::default()));
        let asked = |name, identity, action, topic, policies| Asked {
            name,
            identity,
            action,
            topic,
            policies,
        };
        let allowed = asked("a@b/c", &plain, Action::Publish, "s/t", 1);
        assert!(!permits.allow(&allowed, || false) && permits.allow(&allowed, || true));
        for other in [
            asked("a@b/d", &plain, Action::Publish, "s/t", 1),
            asked("a@b/c", &granted, Action::Publish, "s/t", 1),
            asked("a@b/c", &plain, Action::Retain, "s/t", 1),
            asked("a@b/c", &plain, Action::Subscribe, "s/t", 1),
            asked("a@b/c", &plain, Action::Publish, "s/u", 1),
            asked("a@b/c", &plain, Action::Publish, "s/t", 2),
        ] {
            assert!(!permits.allow(&other, || false));
        }
        assert!(permits.allow(&allowed, || false));
    }
}
