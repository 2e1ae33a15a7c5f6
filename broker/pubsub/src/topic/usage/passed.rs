//! Publishes that a topic passes on without a write, as those with QoS 0. They count as use.
//!
//! The last one is known while the topic is cached. The node's row covers them up to its `used_until`; the first one
//! after that time is noted there by the next tick, so that the next leader knows of it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::{DAY, Tracker, Usage};
use crate::{Node, PubsubService};
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_rows::Timestamp;

/// Topics that wait to be noted. Full: a topic is noted after one of its later publishes, and expiry pauses.
const UNNOTED_MAX: usize = 65_536;

/// Topics that are noted in one tick.
const NOTED: usize = 256;

/// A topic is noted at most so often within its `expire_after`, and expires at most that fraction of it late.
const NOTES_PER_EXPIRY: u64 = 8;

/// The topics that wait to be noted, each with the time of its last publish.
pub(super) type Unnoted = BTreeMap<Box<str>, u64>;

/// The last publish that a cached topic has passed on. Both times are the shard's microseconds.
#[derive(Debug, Default)]
pub(crate) struct LastPassed {
    at: AtomicU64,
    used_until: AtomicU64,
}

impl LastPassed {
    /// The record for a node that has passed nothing on since its row was read.
    pub(crate) fn of(node: &Node) -> Self {
        Self {
            at: AtomicU64::new(0),
            used_until: AtomicU64::new(node.state.usage.map_or(u64::MAX, |usage| usage.used_until)),
        }
    }
}

impl Usage {
    /// Records a publish that its topic has not evaluated.
    pub(crate) fn passed(&mut self, topic: &str, last: &LastPassed, at: Timestamp) {
        last.at.store(at.0, Relaxed);
        if at.0 <= last.used_until.load(Relaxed) {
            return;
        }
        let has_room = self.unnoted.len() < UNNOTED_MAX;
        match self.unnoted.get_mut(topic) {
            Some(noted) => *noted = at.0,
            None if has_room => drop(self.unnoted.insert(topic.into(), at.0)),
            None => self.overflowed_at = at.0,
        }
    }
}

impl Tracker<'_, '_> {
    /// The microseconds after a noted publish in which further ones are not noted.
    pub(super) fn unnoted_time(&self, node: &Node) -> u64 {
        let after = self.expire_after(node);
        after.map_or(DAY, |after| DAY.min(after / NOTES_PER_EXPIRY))
    }

    /// The time of the last publish that this leader remembers having passed on; 0 if there is none.
    pub(super) fn passed_at(&self) -> u64 {
        let Some(topics) = self.cx.usage.topics else { return 0 };
        let cached = topics.cache.access(self.cx.address.entity());
        let cached = cached.map(|access| access.last_passed.at.load(Relaxed));
        let unnoted = topics.usage.unnoted.get(self.cx.address.entity()).copied();
        cached.max(unnoted).unwrap_or_default()
    }

    /// Tells the cached topic its new `used_until`.
    pub(super) fn note_passed_after(&self, used_until: u64) {
        let topics = self.cx.usage.topics;
        if let Some(access) = topics.and_then(|topics| topics.cache.access(self.cx.address.entity())) {
            access.last_passed.used_until.store(used_until, Relaxed);
        }
    }
}

impl PubsubService<'_> {
    /// Notes some of the waiting topics in their rows.
    pub(super) fn note_passed(&mut self, io: &mut Io<'_>) {
        let topics: Vec<_> = self.pubsub.topics.usage.unnoted.keys().take(NOTED).cloned().collect();
        for topic in topics {
            if let Some(address) = NodeAddress::of_entity(&topic) {
                self.review_node(&address, io);
            }
            self.pubsub.topics.usage.unnoted.remove(&topic);
        }
    }
}
