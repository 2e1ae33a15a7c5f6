//! Policies: a domain's settings for topics, by filter (`docs/policy.md`).
//!
//! Each shard has a copy of every domain's policy as a row, and in its [`Config`], where evaluations read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::config::Config;
use crate::pubsub::topic::index::Index;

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
    /// The entries of `[[topics]]`, by their filter with an empty qualifier.
    topics: Index<Entry>,
    shortest_expiry: Option<Duration>,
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
    changes: u64,
}

/// The `expire_after` of an entry that exempts its topics from that of a wider filter.
const NEVER: Duration = Duration::MAX;

impl Policy {
    /// A number that grows with each policy that is applied to the domain. It is the same in all shards and terms, and
    /// never 0.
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
    pub const fn changes(&self) -> u64 {
        self.changes
    }
}

impl Config {
    /// What its domain's policy says about a qualified topic, such as `pubsub.example.org/plant/7`.
    pub fn topic_settings(&self, qualified_topic: &str) -> TopicSettings {
        if self.policies.by_domain.is_empty() {
            return TopicSettings::default();
        }
        let (service, topic) = qualified_topic.split_at(qualified_topic.find('/').unwrap_or_default());
        let policy = self.domain_of(service).and_then(|domain| self.policies.of(domain));
        policy.map_or_else(TopicSettings::default, |policy| policy.settings(topic))
    }
}
