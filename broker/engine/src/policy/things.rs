//! Rules about things: `thing:owner`, `thing:reader` and `thing:controller`, and the `${thing}` of their filters.
//!
//! A [`Place`] reads a thing's name out of a topic, which is then the value of a placeholder like any other. Only when
//! such a rule matches, and no other has, are the [`Owners`] asked.

use super::owners::{Owners, Relation};
use super::rules::Entry;
use super::subject::Party;
use super::template::{Part, Placeholder, parts};
use super::trie::{Edge, NodeId};
use super::{PartyKind, RuleRow, Rules};
use crate::config::Config;
use crate::devices::events::is_event_topic;
use crate::identity::local_account;
use heronry_mqtt::topic;
use heronry_xmpp::jid::BareJid;

/// The value of `${thing}` where a subscription has a wildcard: a thing that the subject may come to have. No topic and
/// no rule has this name.
const ANY_THING: &str = "\0";

/// Stands for the other placeholders while a template is taken apart.
const OTHER_VALUE: &str = "\u{1}";

/// Where the topics of a rule have the name of a thing.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The rule's filter, with `+` for each level that has a placeholder.
    filter: String,
    /// The level with the name, counted from 0, and its text before and after the name.
    level: usize,
    before: String,
    after: String,
}

/// Whether a template has `${thing}` exactly once, in a level without another placeholder.
pub fn names_one_thing(template: &str) -> bool {
    Place::of(template).is_some()
}

impl RuleRow {
    /// Whether `who` or `to` has an entry with `thing:`.
    pub fn names_things(&self) -> bool {
        let mut parties = self.who.iter().chain(&self.to);
        parties.any(|party| party.kind() == PartyKind::Thing)
    }
}

impl Place {
    pub(super) fn of(template: &str) -> Option<Self> {
        let text = |part| match part {
            Part::Text(text) => text,
            Part::Value(Placeholder::Thing) => ANY_THING,
            Part::Value(_) => OTHER_VALUE,
        };
        let marked: String = parts(template).ok()?.into_iter().map(text).collect();
        let levels = Vec::from_iter(marked.split('/'));
        let level = levels.iter().position(|level| level.contains(ANY_THING))?;
        let (before, after) = levels[level].split_once(ANY_THING)?;
        let has_value = |level: &str| level.contains(ANY_THING) || level.contains(OTHER_VALUE);
        let wild = levels.iter().map(|level| if has_value(level) { "+" } else { *level });
        (marked.matches(ANY_THING).count() == 1 && !has_value(before) && !has_value(after)).then(|| Self {
            filter: Vec::from_iter(wild).join("/"),
            level,
            before: before.to_owned(),
            after: after.to_owned(),
        })
    }

    /// The name that a subscription's filter has here, or [`ANY_THING`].
    pub(super) fn name_in_filter<'f>(&self, filter: &'f str) -> Option<&'f str> {
        let mut levels = filter.split('/').enumerate();
        match levels.find(|(at, level)| *at == self.level || *level == "#")?.1 {
            "+" | "#" => Some(ANY_THING),
            level => self.name_in_level(level),
        }
    }

    fn name_in<'t>(&self, name: &'t str) -> Option<&'t str> {
        let level = topic::matches(&self.filter, name).then(|| name.split('/').nth(self.level))??;
        // Connection events encode names, so this one would be that of another account.
        self.name_in_level(level)
            .filter(|thing| !(thing.contains('%') && is_event_topic(name)))
    }

    fn name_in_level<'l>(&self, level: &'l str) -> Option<&'l str> {
        level.strip_prefix(&*self.before)?.strip_suffix(&*self.after)
    }
}

impl Rules {
    /// For each place of `${thing}`, the levels of a topic up to the one with this name; `None` if an earlier level varies.
    pub(crate) fn stems_of_thing(&self, name: &str) -> impl Iterator<Item = Option<String>> {
        self.places.iter().map(move |place| {
            let mut stem = String::new();
            for level in place.filter.split('/').take(place.level) {
                stem.extend([Some(level).filter(|level| *level != "+")?, "/"]);
            }
            Some(stem + &place.before + name + &place.after)
        })
    }

    /// A rule below this root that is for the party because of the thing that a topic names.
    pub(super) fn rule_by_thing(&self, root: NodeId, party: &Party<'_>, topic: &[u8]) -> Option<Entry> {
        let owners = party.owners.filter(|_| self.trie.has_edge(root, Edge::Relation))?;
        let text = std::str::from_utf8(topic).ok()?;
        self.places.iter().find_map(|place| {
            let name = place.name_in(text)?;
            let is_assumed = name == ANY_THING && party.thing == Some(ANY_THING);
            let party = Party {
                thing: Some(name),
                ..*party
            };
            self.find_relation(root, |relation, filters| {
                let at_end = |mark| self.entry_for(mark, &party, Some(topic));
                let entry = self.trie.find(filters, topic, &party, &at_end)?;
                let thing = || local_account(name, &self.domain).ok();
                let holds = is_assumed || owners.relate(&party, relation, thing()?.as_str(), entry.line);
                holds.then_some(entry)
            })
        })
    }

    /// A rule below this root that allows a message because its recipient is a thing, or its sender.
    pub(super) fn message_by_thing(&self, root: NodeId, sender: &Party<'_>, recipient: &Party<'_>) -> Option<Entry> {
        let owners = sender.owners.filter(|_| self.names_things)?;
        let between = |parent: NodeId, account: &Party<'_>, thing: &Party<'_>| {
            // Only the accounts of the policy's domain have a name.
            thing.name?;
            self.find_relation(parent, |relation, end| {
                let entry = self.entry_for(self.trie.mark(end), sender, None)?;
                let holds = owners.relate(account, relation, thing.account, entry.line);
                holds.then_some(entry)
            })
        };
        between(root, sender, recipient).or_else(|| {
            sender.find(|kind, name| between(self.trie.child(root, kind.into(), name.as_bytes())?, recipient, sender))
        })
    }

    /// The first result for a child that an entry with `thing:` leads to.
    pub(super) fn find_relation<T>(
        &self,
        parent: NodeId,
        mut look: impl FnMut(Relation, NodeId) -> Option<T>,
    ) -> Option<T> {
        Relation::ALL.into_iter().find_map(|relation| {
            let child = self.trie.child(parent, Edge::Relation, relation.name().as_bytes())?;
            look(relation, child)
        })
    }
}

impl Config {
    /// The accounts that a qualified topic names where the rules in force have `${thing}`.
    pub fn things_named_by(&self, qualified_topic: &str) -> Vec<BareJid> {
        let Some((domain, topic)) = self.split_topic(qualified_topic) else {
            return Vec::new();
        };
        let places = self
            .policies
            .rules_of(domain)
            .into_iter()
            .flat_map(|rules| &rules.places);
        let thing = |place: &Place| local_account(place.name_in(&topic[1..])?, domain).ok();
        places.filter_map(thing).collect()
    }

    /// Whether a qualified topic has the name of a thing where a rule with `thing:` looks for one.
    pub fn names_thing(&self, qualified_topic: &str) -> bool {
        self.split_topic(qualified_topic).is_some_and(|(domain, topic)| {
            let mut places = self
                .policies
                .rules_of(domain)
                .into_iter()
                .flat_map(|rules| &rules.places);
            places.any(|place| place.name_in(&topic[1..]).is_some())
        })
    }

    /// The latest of the times that `since` has for the things which a qualified topic names.
    pub(crate) fn latest_claim(&self, qualified_topic: &str, since: impl Fn(&str) -> Option<u64>) -> Option<u64> {
        let things = self.things_named_by(qualified_topic);
        things.iter().filter_map(|thing| since(thing.as_str())).max()
    }

    /// What the shard of a qualified topic can tell about a value with this stamp.
    pub fn date_value(&self, owners: &Owners<'_>, qualified_topic: &str, at: u64) -> Dating {
        if !self.policies.name_things() {
            return Dating::Present;
        }
        let things = self.things_named_by(qualified_topic);
        let times = things.iter().map(|thing| owners.owned_since(thing.as_str()));
        let dating = |since| match since {
            Some(since) if at < since => Dating::Former,
            Some(_) => Dating::Present,
            None => Dating::Unknown,
        };
        times.map(dating).max().unwrap_or(Dating::Unknown)
    }
}

/// Whose a value is, among the owners of the things that its topic names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dating {
    /// It is of the present owner, or no policy names things.
    Present,
    /// The shard has no copy of an owner, so the reader's shard decides.
    Unknown,
    /// It is from before the present owner's claim.
    Former,
}
