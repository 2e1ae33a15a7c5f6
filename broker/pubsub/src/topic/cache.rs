//! The cache of topics that are published to. An entry is removed by the evaluation that changes its node's rights or
//! subscribers. A change of policy outdates all entries, and one of a thing's owner those with a tenure. Each is replaced at
//! its topic's next publish.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use prost::Message;

use super::access::Access;
use heronry_broker_engine::engine::Engine;
use heronry_broker_engine::link::mqtt::peer::Publish;
use heronry_rows::Timestamp;

#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: BTreeMap<Box<str>, Entry>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    access: Arc<Access>,
    unstored: Option<Unstored>,
    /// The count of [changes](Engine::owner_changes) of owners when it was made.
    owner_changes: u64,
}

/// The last message of a topic, if it had QoS 0 and is no item, and when it came.
pub(super) type Unstored = (Publish, Timestamp);

impl Entry {
    #[inline]
    fn is_current(&self, engine: &Engine) -> bool {
        self.access.policy_changes == engine.config().policies.changes()
            && (!self.access.has_tenure || self.owner_changes == engine.owner_changes())
    }

    fn size(&self, topic: &str) -> usize {
        let unstored = self.unstored.as_ref().map_or(0, |(publish, _)| publish.encoded_len());
        size_of::<Self>() + size_of::<Access>() + topic.len() + self.access.size() + unstored
    }
}

impl Cache {
    /// A topic's entry, even if it is outdated.
    pub(super) fn access(&self, topic: &str) -> Option<Arc<Access>> {
        self.entries.get(topic).map(|entry| Arc::clone(&entry.access))
    }

    /// A topic's entry, unless it is outdated.
    pub(super) fn current(&self, topic: &str, engine: &Engine) -> Option<Arc<Access>> {
        let entry = self.entries.get(topic).filter(|entry| entry.is_current(engine));
        entry.map(|entry| Arc::clone(&entry.access))
    }

    /// Adds a topic, or replaces its entry if that is outdated.
    pub(super) fn add(&mut self, topic: &str, access: &Arc<Access>, engine: &Engine) {
        let bytes_max = engine.config().limits.mqtt.topic_cache_bytes;
        let mut unstored = None;
        if let Some(entry) = self.entries.get(topic) {
            // Rights without a node may be those of one publisher: the latest is the likeliest to come again.
            if entry.is_current(engine) && !entry.access.is_unwritten {
                return;
            }
            unstored = self.take_unstored(topic).filter(|_| !access.keeps_nothing);
            self.remove(topic);
        }
        self.make_room(topic, bytes_max);
        let entry = Entry {
            access: Arc::clone(access),
            unstored,
            owner_changes: engine.owner_changes(),
        };
        self.bytes += entry.size(topic);
        self.entries.insert(topic.into(), entry);
    }

    pub(super) fn remove(&mut self, topic: &str) {
        self.bytes -= self.entries.remove(topic).map_or(0, |entry| entry.size(topic));
    }

    /// Removes the topics whose rights pass the test.
    pub(super) fn remove_if(&mut self, test: impl Fn(&Access) -> bool) {
        let removed = self.entries.extract_if(.., |_, entry| test(&entry.access));
        self.bytes -= removed.map(|(topic, entry)| entry.size(&topic)).sum::<usize>();
    }

    pub(super) fn set_unstored(&mut self, publish: Publish, at: Timestamp, bytes_max: usize) {
        self.make_room(&publish.topic, bytes_max);
        if let Some(entry) = self.entries.get_mut(&*publish.topic) {
            self.bytes += publish.encoded_len();
            let former = entry.unstored.replace((publish, at));
            self.bytes -= former.map_or(0, |(publish, _)| publish.encoded_len());
        }
    }

    pub(super) fn unstored(&self, topic: &str) -> Option<&Unstored> {
        self.entries.get(topic)?.unstored.as_ref()
    }

    /// The first topic in the order of names that is not before this text.
    pub(super) fn first_from(&self, from: &str) -> Option<&str> {
        let mut later = self.entries.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        later.next().map(|(topic, _)| &**topic)
    }

    pub(super) fn take_unstored(&mut self, topic: &str) -> Option<Unstored> {
        let unstored = self.entries.get_mut(topic)?.unstored.take()?;
        self.bytes -= unstored.0.encoded_len();
        Some(unstored)
    }

    /// Forgets the last messages that pass the test.
    pub(super) fn drop_unstored(&mut self, test: impl Fn(&Publish) -> bool) {
        let dropped = self
            .entries
            .values_mut()
            .filter_map(|entry| entry.unstored.take_if(|(it, _)| test(it)));
        self.bytes -= dropped.map(|(publish, _)| publish.encoded_len()).sum::<usize>();
    }

    /// Evicts the topics before this one in the order of names. Unlike LRU, that keeps some hits when a large fleet
    /// publishes round-robin.
    fn make_room(&mut self, topic: &str, bytes_max: usize) {
        while self.bytes > bytes_max {
            let mut before = self.entries.range::<str, _>((Bound::Unbounded, Bound::Excluded(topic)));
            let Some((evicted, _)) = before.next_back().or_else(|| self.entries.last_key_value()) else {
                return;
            };
            let evicted = evicted.clone();
            self.remove(&evicted);
        }
    }
}
