//! Erasures: what the admin port asks each shard after it has removed an account
//! (`docs/decisions/0062-erasure.md`). Not below feature level 23. Every step may be repeated.

use bytes::Bytes;

use crate::browse::{Browsed, Publication};
use crate::devices::events::{account_in, is_event_topic};
use crate::link::ShardId;
use crate::link::mqtt::Message;
use crate::policy::Subject;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_mqtt::{Properties, Property, topic};
use heronry_rows::Key;

/// The user property with which a published dead letter names the publisher of its record.
pub const PROPERTY_ORIGINAL_PUBLISHER: &str = "heronry-original-publisher";

/// The [sources](Erasure::note_source) after which a search may end its slice.
pub const SOURCES_MAX: usize = 64;

/// An erasure, and the row that it leaves in the first shard. Times are microseconds since 1970.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erasure {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// Filters of the topics in its domain that lose the values of all publishers.
    #[prost(string, repeated, tag = "2")]
    pub topics: Vec<String>,
    /// When it began.
    #[prost(uint64, tag = "3")]
    pub at: u64,
    /// From when on nothing was readable; `None` while it is under way, or if it was broken off.
    #[prost(uint64, optional, tag = "4")]
    pub finished_at: Option<u64>,
    /// When its account was made, which tells that from others of its name. `None` if the account was deleted already, and
    /// in rows of older versions.
    #[prost(uint64, optional, tag = "5")]
    pub created: Option<u64>,
    /// Only values before this time are erased, and the account that has the name stays. Only the temporary node of a
    /// restore is asked so, and it is never stored.
    #[prost(uint64, optional, tag = "6")]
    pub before: Option<u64>,
}

/// A request about an erasure, for one shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erasing {
    /// For [`Step::List`] its `account` is a domain.
    #[prost(message, required, tag = "1")]
    pub erasure: Erasure,
    /// What the shard does.
    #[prost(enumeration = "Step", tag = "2")]
    pub step: i32,
    /// The `next` of the last answer in this step. An answer without one ends the step.
    #[prost(bytes = "bytes", tag = "3")]
    pub from: Bytes,
    /// Without any, the shard searches a slice of its rows, and answers with keys in `replies`. With those, it erases
    /// their rows.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub keys: Vec<Key>,
}

impl Erasing {
    /// The `from` that precedes all keys, and begins a search that changes nothing. With an empty one, [`Step::Items`]
    /// also drops the values that are only in memory.
    pub const ONLY_SEARCH: &[u8] = &[0];
}

/// The steps of an [`Erasing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Step {
    /// The first shard answers with a page of a domain's encoded erasures.
    List = 0,
    /// The first shard stores the erasure.
    Note = 1,
    /// The shard has forgotten the account, and has deleted the rows of its removed pubsub nodes.
    Await = 2,
    /// The records of streams.
    Records = 3,
    /// Their dead letters.
    DeadLetters = 4,
    /// The Sparkplug births that streams keep.
    Births = 5,
    /// The histories of topics.
    Items = 6,
    /// Their retained values.
    Retained = 7,
    /// The topics that are left empty.
    Topics = 8,
    /// The shard writes its [mark](mark_key).
    Mark = 9,
    /// The records of dead letters that were published.
    Copies = 10,
}

impl Step {
    /// The steps that all shards take, in rounds. What is under way between shards comes to rest before each round.
    pub const ROUNDS: [&'static [Self]; 3] = [
        &[Self::Await],
        &[Self::Records, Self::Births],
        &[
            Self::Copies,
            Self::DeadLetters,
            Self::Items,
            Self::Retained,
            Self::Topics,
            Self::Await,
            Self::Mark,
        ],
    ];
}

impl Erasure {
    /// The domain of its account.
    pub fn domain(&self) -> &str {
        Subject::at(&self.account, None).domain()
    }

    /// Its place in the list of its domain, as a cursor.
    pub fn place(&self) -> Vec<u8> {
        [self.account.as_bytes(), &[0], &self.at.to_be_bytes()].concat()
    }

    /// Whether it is for the same name as another, and has all filters of that.
    pub fn includes(&self, other: &Self) -> bool {
        self.account == other.account && other.topics.iter().all(|filter| self.topics.contains(filter))
    }

    /// Whether it takes all values of a topic, as clients write it.
    pub fn takes_topic(&self, name: &str) -> bool {
        let is_own = || account_in(name, self.domain()).is_some_and(|it| it.as_str() == self.account);
        self.topics.iter().any(|filter| topic::matches(filter, name)) || (is_event_topic(name) && is_own())
    }

    /// Adds the topic and the account of a value that it takes to an answer, once, unless that is its own account.
    pub fn note_source(&self, publisher: &str, topic: &str, found: &mut Browsed) {
        let account = Subject::at(publisher, None).account;
        let is_known = |it: &Publication| it.publisher == account && it.topic == topic;
        if account != self.account && !found.publications.iter().any(is_known) {
            found.publications.push(Publication {
                topic: topic.to_owned(),
                publisher: account.to_owned(),
                ..Publication::default()
            });
        }
    }

    /// Whether it takes what a full or bare JID has published. `message` is asked for only if that is the broker.
    pub fn takes(&self, publisher: &str, topic: &str, message: impl FnOnce() -> Message) -> bool {
        let is_of = |jid: &str, account: &str| Subject::at(jid, None).account == account;
        let names_original = |property| match property {
            Property::User(name, value) => match name.as_str() {
                PROPERTY_ORIGINAL_PUBLISHER => is_of(value.as_str(), &self.account),
                crate::link::streams::PROPERTY_ORIGINAL_TOPIC => self.takes_topic(value.as_str()),
                _ => false,
            },
            _ => false,
        };
        let is_copy = || Properties::new(message().properties).is_ok_and(|all| all.iter().any(names_original));
        is_of(publisher, &self.account) || self.takes_topic(topic) || (is_of(publisher, self.domain()) && is_copy())
    }
}

/// The key of the row that changes whenever a shard has erased something. Its replicas then rewrite their files.
pub fn mark_key(shard: ShardId) -> Key {
    shard_key(Table::Erasure, OwnSlot::lasting(shard), &[])
}
