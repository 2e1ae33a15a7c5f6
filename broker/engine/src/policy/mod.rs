//! Policies: a domain's access rules, and its settings for topics by filter (`docs/access/policy.md`).
//!
//! The node reads the file. Each shard has a copy of every domain's policy as a row, and in its [`Config`], where
//! evaluations read it.
//!
//! `rules` decides about a `subject` by a `trie` of the rules' `template`s, and `overlap` about a filter. `asking` finds
//! the rules that govern a topic or a message, and `trial` has operators' questions and the counts of a dry run.
//! `things` has the rules that follow the `owners` of things, and `grants` the topics that contracts pass on.
//! `standing` has the rules that give rights to things, and `requests` those that admit requests to devices.
//! `labels` has the catalogue of security labels, and `formats` the readers of payloads.
//! By `interning`, all shards of a process share the index of the rules.

mod asking;
mod formats;
mod grants;
mod interning;
mod labels;
mod needs;
mod overlap;
mod owners;
mod requests;
mod rows;
mod rules;
mod standing;
mod subject;
mod template;
#[cfg(test)]
mod tests;
mod things;
mod trial;
mod trie;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use heronry_payload::Readers;

pub use self::asking::Attempt;
pub use self::formats::InvalidPayload;
pub use self::grants::stem_of;
pub(crate) use self::grants::{GrantedLevels, grantors_in};
use self::interning::Interned;
pub(crate) use self::labels::Holder;
pub use self::labels::{Bounds, Catalogue, Label, LabelDenial, Level};
pub use self::labels::{CLEARANCE, LABEL_BYTES_MAX, is_label_name};
pub(crate) use self::needs::WideRow;
pub use self::needs::{Need, Needs, NodeReliance, Widening, WideningStep};
pub use self::owners::{Callers, Extent, OwnerRule, Owners, ThingAccess};
pub(crate) use self::owners::{CopyRow, Kept};
pub use self::owners::{OwnersEffect, Relation, pin_copy};
pub use self::rows::{
    CatalogueRow, LabelRow, PartyKind, PartyRow, PolicyRequest, PolicyRow, RuleRow, TopicLabelsRow, TopicsRow,
};
pub use self::rules::{Rules, Verdict};
pub use self::standing::{HeldRoles, RoleSharing, SharedRoles, StandingRow, StandingRule, role_mark};
pub use self::subject::{Action, Subject};
pub use self::template::{InvalidTemplate, Part, Placeholder, literal, parts};
pub use self::things::Dating;
pub use self::things::names_one_thing;
pub use self::trial::{Explanation, Question, Refusal, RefusedBy, RulesAnswer, RulesQuery, RulesRequest, Tally, Trial};
use crate::config::Config;
use crate::link::ShardId;
use crate::topic_index::Index;

/// The shard that gives policies their versions, and so always has the latest.
pub const FIRST_SHARD: ShardId = ShardId(0);

/// What a policy says about one topic. `None` leaves the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicSettings {
    /// The number of values in the topic's history. With 0 only a retained value makes a node.
    pub keep: Option<u32>,
    /// The time without a publish after which the topic is removed.
    pub expire_after: Option<Duration>,
}

/// The policy of one domain.
#[derive(Debug, Default)]
pub struct Policy {
    version: u64,
    /// The entries of `[[topics]]` that have settings, by their filter with an empty qualifier.
    topics: Index<Entry>,
    shortest_expiry: Option<Duration>,
    rules: Option<Arc<Rules>>,
    requests: Option<Arc<Rules>>,
    standing: Vec<StandingRule>,
    catalogue: Option<Arc<Catalogue>>,
    readers: Option<Arc<Readers>>,
    ignores_denied_publish: bool,
    is_provisional: bool,
}

#[derive(Debug)]
struct Entry {
    /// The entry's place among all, from the most specific filter on.
    rank: usize,
    settings: TopicSettings,
}

/// The policies of all domains that have one.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    by_domain: BTreeMap<Box<str>, Arc<Policy>>,
    /// The rules that are in a dry run, by domain.
    on_trial: BTreeMap<Box<str>, Arc<Rules>>,
    /// Those of them that allow `request`.
    requests_on_trial: BTreeMap<Box<str>, Arc<Rules>>,
    /// Whether any domain has rules, in force or on trial.
    has_rules: bool,
    /// Whether any of them has an entry with `thing:`.
    name_things: bool,
    /// The [`GrantedLevels`] of the shard's rows; 0 while the trust provider is off.
    pub granted_levels: u32,
    has_labels: bool,
    has_formats: bool,
    has_settings: bool,
    changes: u64,
    interned: Interned,
}

/// The `expire_after` of an entry that exempts its topics from that of a wider filter.
const NEVER: Duration = Duration::ZERO;

impl Policy {
    fn of(domain: &str, row: &PolicyRow, interned: &Interned) -> Self {
        let mut topics = Index::default();
        let is_setting = |entry: &&TopicsRow| entry.keep.is_some() || entry.expire_after_seconds.is_some();
        for (rank, entry) in row.topics.iter().filter(is_setting).enumerate() {
            let settings = TopicSettings {
                keep: entry.keep,
                expire_after: entry.expire_after_seconds.map(Duration::from_secs),
            };
            topics.set(&format!("/{}\0", entry.filter), Some(Entry { rank, settings }));
        }
        let expiries = row.topics.iter().filter_map(|entry| entry.expire_after_seconds);
        let standing = row.standing.iter().cloned().map(StandingRule::new);
        Self {
            version: row.version,
            standing: standing.collect(),
            topics,
            shortest_expiry: expiries.map(Duration::from_secs).filter(|after| *after != NEVER).min(),
            rules: interned.rules(domain, &row.rules),
            requests: interned.rules(domain, &row.requests),
            catalogue: row.catalogue.as_ref().and_then(|row| Catalogue::new(domain, row)),
            readers: row.payloads.as_ref().and_then(|it| interned.readers(it)),
            ignores_denied_publish: row.ignores_denied_publish,
            is_provisional: row.is_provisional,
        }
    }

    /// The access rules; `None` if the policy has none.
    #[inline]
    pub fn rules(&self) -> Option<&Rules> {
        self.rules.as_deref()
    }

    /// Whether a publish that rules refuse is acknowledged to a client of MQTT 3.1.1, instead of ending its connection.
    pub const fn ignores_denied_publish(&self) -> bool {
        self.ignores_denied_publish
    }

    /// When the policy was applied, in microseconds of [`FIRST_SHARD`]. It grows with each change of the domain's
    /// policy, is the same in all shards and terms, and is never 0.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The least `expire_after` of all entries; `None` if no topic expires.
    pub const fn shortest_expiry(&self) -> Option<Duration> {
        self.shortest_expiry
    }

    /// Each key comes from the most specific entry that has it. `topic` has an empty qualifier.
    fn settings(&self, topic: &str) -> TopicSettings {
        let mut entries = self.topics.matching(topic);
        entries.sort_unstable_by_key(|(_, entry)| entry.rank);
        let all = || entries.iter().map(|(_, entry)| entry.settings);
        TopicSettings {
            keep: all().find_map(|settings| settings.keep),
            expire_after: all()
                .find_map(|settings| settings.expire_after)
                .filter(|after| *after != NEVER),
        }
    }
}

impl PolicyRow {
    /// A function from a topic, as clients write it, to the settings that this policy gives it.
    pub fn settings_by_topic(&self) -> impl Fn(&str) -> TopicSettings + use<> {
        let row = Self {
            topics: self.topics.clone(),
            ..Self::default()
        };
        let policy = Policy::of("", &row, &Interned::default());
        move |topic| policy.settings(&["/", topic].concat())
    }
}

impl Policies {
    /// The policy of a domain.
    pub fn of(&self, domain: &str) -> Option<&Policy> {
        self.by_domain.get(domain).map(|policy| &**policy)
    }

    /// The domains that have a policy, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Policy)> {
        self.by_domain.iter().map(|(domain, policy)| (&**domain, &**policy))
    }

    /// A number that changes whenever this shard takes on or drops any policy. It means nothing in another process.
    #[inline]
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether any domain has access rules, in force or in a dry run. It costs nothing.
    #[inline]
    pub const fn have_rules(&self) -> bool {
        self.has_rules
    }

    /// Whether any domain has security labels. It costs nothing.
    #[inline]
    pub const fn have_labels(&self) -> bool {
        self.has_labels
    }

    /// Whether any rule has an entry with `thing:`, in force or in a dry run. Only then does a decision read rows.
    #[inline]
    pub const fn name_things(&self) -> bool {
        self.name_things
    }

    /// Whether a verdict may read rows: those of owners, or of contracts.
    #[inline]
    pub const fn read_rows(&self) -> bool {
        self.name_things || self.granted_levels != 0
    }

    /// Whether a domain has access rules, in force or in a dry run.
    pub fn has_rules(&self, domain: &str) -> bool {
        self.has_rules && (self.rules_of(domain).is_some() || self.on_trial.contains_key(domain))
    }

    /// Whether a rule of a domain names `message`, in force or in a dry run.
    pub(crate) fn govern_messages(&self, domain: &str) -> bool {
        let mut all = self
            .rules_of(domain)
            .into_iter()
            .chain(self.on_trial.get(domain).map(|rules| &**rules));
        all.any(|rules| rules.name(Action::Message))
    }

    /// The access rules that are in force in a domain.
    pub fn rules_of(&self, domain: &str) -> Option<&Rules> {
        self.of(domain)?.rules()
    }

    /// The rules with `things` of a domain.
    pub fn standing_in(&self, domain: &str) -> &[StandingRule] {
        self.of(domain).map_or(&[], |policy| &policy.standing)
    }

    /// Whether a domain's policy is [provisional](PolicyRow::is_provisional).
    pub fn is_provisional(&self, domain: &str) -> bool {
        self.of(domain).is_some_and(|policy| policy.is_provisional)
    }

    /// Whether any domain has a dry run.
    pub(crate) fn have_trials(&self) -> bool {
        !self.on_trial.is_empty()
    }

    /// Begins a dry run of these rules, or ends the domain's if there are none.
    pub(crate) fn put_on_trial(&mut self, domain: &str, rules: &[RuleRow]) {
        let (requests, others): (Vec<_>, Vec<_>) = rules.iter().cloned().partition(RuleRow::is_about_requests);
        for (on_trial, rules) in [(&mut self.requests_on_trial, requests), (&mut self.on_trial, others)] {
            match self.interned.rules(domain, &rules) {
                Some(rules) => on_trial.insert(domain.into(), rules),
                None => on_trial.remove(domain),
            };
        }
        self.changed();
    }

    /// Whether no domain has a policy.
    pub fn is_empty(&self) -> bool {
        self.by_domain.is_empty()
    }

    /// The version of a domain's policy; 0 if it has none.
    pub(crate) fn version_of(&self, domain: &str) -> u64 {
        self.of(domain).map_or(0, Policy::version)
    }

    pub(crate) fn replace(&mut self, domain: &str, row: &PolicyRow) {
        self.by_domain
            .insert(domain.into(), Arc::new(Policy::of(domain, row, &self.interned)));
        self.changed();
    }

    pub(crate) fn remove(&mut self, domain: &str) {
        self.by_domain.remove(domain);
        self.changed();
    }

    pub(crate) fn replace_all(&mut self, rows: &[(String, PolicyRow)]) {
        let policies = rows.iter().map(|(domain, row)| {
            (
                domain.as_str().into(),
                Arc::new(Policy::of(domain, row, &self.interned)),
            )
        });
        self.by_domain = policies.collect();
        self.changed();
    }

    fn changed(&mut self) {
        self.has_rules = !self.on_trial.is_empty() || self.by_domain.values().any(|policy| policy.rules.is_some());
        let in_force = self.by_domain.values().filter_map(|policy| policy.rules());
        let mut all = in_force.chain(self.on_trial.values().map(|rules| &**rules));
        self.name_things = all.any(|rules| rules.names_things);
        self.has_labels = self.by_domain.values().any(|policy| policy.catalogue.is_some());
        self.has_formats = self.by_domain.values().any(|policy| policy.readers.is_some());
        self.has_settings = self.by_domain.values().any(|policy| !policy.topics.is_empty());
        self.changes += 1;
    }
}

impl Config {
    /// What its domain's policy says about a qualified topic, such as `pubsub.example.org/plant/7`.
    pub fn topic_settings(&self, qualified_topic: &str) -> TopicSettings {
        if !self.policies.has_settings {
            return TopicSettings::default();
        }
        let found = self.split_topic(qualified_topic);
        let settings = found.and_then(|(domain, topic)| Some(self.policies.of(domain)?.settings(topic)));
        settings.unwrap_or_default()
    }

    /// The domain whose policy holds for a qualified topic, and the topic with an empty qualifier. `None` for the node
    /// of an account.
    pub(crate) fn split_topic<'t>(&self, qualified_topic: &'t str) -> Option<(&str, &'t str)> {
        let end = qualified_topic.bytes().position(|byte| byte == b'/' || byte == b'@')?;
        let (service, topic) = qualified_topic.split_at(end);
        Some((self.domain_of(service)?, topic)).filter(|_| topic.as_bytes()[0] == b'/')
    }
}
