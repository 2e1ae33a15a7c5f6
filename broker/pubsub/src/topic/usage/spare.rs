//! Spare topics, which make room for new nodes when a service has `nodes_per_shard_max` in a shard.
//!
//! A topic is spare if it is [implicit](Node::is_implicit) and has no retained value. The index has exactly these, in
//! two queues for each service: those that only had QoS 0, and the others. A publish does not move an entry. A topic
//! that was used since it got its entry has a second chance when it reaches the head.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::{FOREVER, Removed, Tracker};
use crate::index::spare_prefix;
use crate::rows::{affiliation_key, item_key, order_key, order_prefix, read_order};
use crate::{Evaluation, Node, entity_key};
use heronry_broker_engine::engine::Creators;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::rows::{Deadlines, Due};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// Entries of a queue that one creation looks at.
const HEAD_ENTRIES: usize = 64;

/// While the longest unused topic is not among these entries, a service may pass its limit by this fraction rather than
/// lose a topic that is in use. That is enough for the creations to get twice through the whole queue.
const EXCESS_DIVISOR: u64 = HEAD_ENTRIES as u64 / 2;

/// Topics that one creation removes in a service that is beyond its limit.
const EVICTED_MAX: usize = 2;

/// A history of up to so many items is deleted with its topic, a longer one in slices. Slices alone would not keep up
/// with a client that makes a topic for each message.
const ITEMS_AT_ONCE: u64 = 128;

/// The place of a topic in the index.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Entry {
    /// The queue.
    #[prost(bool, tag = "1")]
    has_acknowledged: bool,
    /// The topic's `used_at` when the entry was written.
    #[prost(uint64, tag = "2")]
    at: u64,
}

/// Where each queue begins, by its key prefix, so that a scan passes no tombstones. Evaluations update it, and it stays
/// true if they fail.
pub(super) type Heads = RefCell<BTreeMap<Key, Deadlines>>;

/// The spare topics at the head of a queue.
#[derive(Default)]
struct Candidates {
    /// Each with its last use, the longest unused first.
    topics: Vec<(u64, NodeAddress)>,
    /// No other topic of the queue was last used before this time.
    others_since: u64,
}

impl Tracker<'_, '_> {
    /// Removes spare topics of a service that has `nodes` and may have `max`. Returns whether it may get another node.
    pub(crate) fn evict_spare(&mut self, nodes: u64, max: u64) -> Result<bool, StanzaError> {
        let wanted = if nodes > max { EVICTED_MAX } else { 1 };
        let mut candidates = self.candidates(false, wanted)?;
        if candidates.topics.is_empty() {
            candidates = self.candidates(true, wanted)?;
        }
        let may_exceed = nodes < max.saturating_add(max / EXCESS_DIVISOR);
        for (position, (used_at, address)) in candidates.topics.iter().take(wanted).enumerate() {
            if *used_at > candidates.others_since && (may_exceed || position > 0) {
                break;
            }
            // One evaluation has one leftover row.
            if self.at_other_node(address, |mut topic| topic.evict_topic())? > ITEMS_AT_ONCE {
                break;
            }
        }
        Ok(!candidates.topics.is_empty())
    }

    /// Deletes an implicit topic that only its retained value kept, because the policy says `keep = 0`. That is not
    /// done where a topic without a node would have other rights. The caller stores the state of a node that stays.
    pub(crate) fn discard_if_empty(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let config = self.cx.config;
        let is_open_without =
            (config.topics_are_open && config.pubsub_creators != Creators::Admins) || self.cx.is_under_rules();
        if self.cx.keeps_nothing(node) && is_open_without && node.is_implicit() && self.cx.retained_row()?.is_none() {
            self.discard(node)?;
            self.cx.topic.unwritten = Some(self.cx.unwritten_node().ok_or_else(StanzaError::forbidden)?);
        }
        Ok(())
    }

    /// Deletes an implicit topic.
    pub(super) fn discard(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let (address, incarnation, generation) = (self.cx.address, node.incarnation(), node.state.generation);
        if node.state.items <= ITEMS_AT_ONCE {
            let prefix = order_prefix(address, incarnation, generation);
            let first = order_key(address, incarnation, generation, node.state.oldest);
            for (key, value) in self.cx.rows.scan(&prefix, &first, node.state.items as usize)? {
                let (id, _) = read_order(&value).ok_or_else(StanzaError::internal_server_error)?;
                self.cx.rows.delete(item_key(address, incarnation, generation, &id));
                self.cx.rows.delete(key);
            }
            for owner in node.row.owners.iter().filter_map(|owner| BareJid::parse(owner).ok()) {
                self.cx.rows.delete(affiliation_key(address, incarnation, &owner));
                self.cx
                    .rows
                    .delete(entity_key(self.cx.own_slot(), address, incarnation, &owner));
            }
            (node.state.items, node.state.affiliations) = (0, 0);
        }
        self.cx.remove_node(node, None)
    }

    /// Puts the node into the queue where it belongs, if any. An entry in the right queue stays where it is.
    pub(super) fn index_if_spare(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let queue = |entry: Option<Entry>| entry.map(|entry| entry.has_acknowledged);
        let wanted = entry_for(node);
        match queue(wanted) == queue(node.state.usage.and_then(|usage| usage.entry)) {
            true => Ok(()),
            false => self.set_entry(node, wanted),
        }
    }

    /// Replaces the node's entry. The caller stores the node's state.
    pub(super) fn set_entry(&mut self, node: &mut Node, entry: Option<Entry>) -> Result<(), StanzaError> {
        let Some(usage) = node.state.usage.as_mut().filter(|usage| usage.entry != entry) else {
            return Ok(());
        };
        let (slot, address) = (self.cx.own_slot(), self.cx.address);
        let prefix = |entry: Entry| spare_prefix(slot, &address.service, entry.has_acknowledged);
        let name = address.node.as_str().as_bytes();
        let key = |entry: Entry| Key::from([&prefix(entry)[..], &entry.at.to_be_bytes(), name].concat());
        let former = std::mem::replace(&mut usage.entry, entry);
        if let Some(former) = former {
            self.cx.rows.delete(key(former));
        }
        if let Some(entry) = entry {
            self.cx.rows.put_bytes(key(entry), Bytes::new());
            if let Some(topics) = self.cx.usage.topics
                && let Some(head) = topics.usage.heads.borrow_mut().get_mut(&prefix(entry))
            {
                head.note(entry.at);
            }
        }
        if former.is_some() != entry.is_some() {
            let by = if entry.is_some() { 1 } else { -1 };
            self.cx
                .change_counts(|count| count.spare = count.spare.saturating_add_signed(by))?;
        }
        Ok(())
    }

    /// Looks at the head of a queue until its `wanted` longest unused topics are known.
    fn candidates(&mut self, has_acknowledged: bool, wanted: usize) -> Result<Candidates, StanzaError> {
        let head = self.head_of_queue(has_acknowledged);
        let mut found = Candidates {
            topics: Vec::new(),
            others_since: head.get(HEAD_ENTRIES - 1).map_or(u64::MAX, |last| last.at),
        };
        for entry in head {
            if found.topics.get(wanted - 1).is_some_and(|(at, _)| *at <= entry.at) {
                break;
            }
            let node = std::str::from_utf8(&entry.name).ok().and_then(NodeId::new);
            let node = node.ok_or_else(StanzaError::internal_server_error)?;
            let address = NodeAddress::new(self.cx.address.service.clone(), node);
            if let Some(used_at) = self.at_other_node(&address, |mut topic| topic.second_chance())? {
                let position = found.topics.partition_point(|(at, _)| *at <= used_at);
                found.topics.insert(position, (used_at, address));
            }
        }
        Ok(found)
    }

    fn head_of_queue(&self, has_acknowledged: bool) -> Vec<Due> {
        let Some(topics) = self.cx.usage.topics else {
            return Vec::new();
        };
        let prefix = spare_prefix(self.cx.own_slot(), &self.cx.address.service, has_acknowledged);
        let mut heads = topics.usage.heads.borrow_mut();
        let head = heads.entry(prefix.clone()).or_default();
        // Every entry is due; the greatest time stands for an empty queue.
        head.due(&prefix, self.cx.rows.before, u64::MAX - 1, HEAD_ENTRIES)
    }

    /// Moves the topic's entry to the time of its last use, and returns that unless the topic is needed.
    fn second_chance(&mut self) -> Result<Option<u64>, StanzaError> {
        let Ok(mut node) = self.cx.node() else { return Ok(None) };
        let Some(mut usage) = node.state.usage else {
            return Ok(None);
        };
        usage.used_at = usage.used_at.max(self.passed_at());
        node.state.usage = Some(usage);
        let entry = entry_for(&node);
        if entry != usage.entry {
            self.set_entry(&mut node, entry)?;
            self.cx.put_state(&node);
        }
        Ok(entry.map(|entry| entry.at))
    }

    /// Deletes the topic, and returns the number of items that it had.
    fn evict_topic(&mut self) -> Result<u64, StanzaError> {
        let mut node = self.cx.node()?;
        let items = node.state.items;
        let has_acknowledged = node.state.usage.is_some_and(|usage| usage.has_acknowledged);
        self.cx.usage.removed.push(Removed {
            address: self.cx.address.clone(),
            cause: "evicted",
            lost: if has_acknowledged { items } else { 0 },
        });
        self.discard(&mut node).map(|()| items)
    }

    /// Evaluates at another node of the shard. Its writes and effects become this evaluation's.
    fn at_other_node<T>(
        &mut self,
        address: &NodeAddress,
        evaluate: impl FnOnce(Tracker<'_, '_>) -> Result<T, StanzaError>,
    ) -> Result<T, StanzaError> {
        let rows = self.cx.rows.view();
        let mut other = Evaluation::new(
            self.cx.origin,
            address,
            self.cx.now,
            self.cx.config,
            self.cx.relations,
            &rows,
        );
        (other.feature_level, other.usage.topics) = (self.cx.feature_level, self.cx.usage.topics);
        let result = evaluate(other.tracker())?;
        self.cx.effects.append(&mut other.effects);
        self.cx.usage.removed.append(&mut other.usage.removed);
        for write in other.rows.into_writes() {
            self.cx.rows.write(write);
        }
        Ok(result)
    }
}

/// The entry that a node would get now; `None` if it is not spare.
fn entry_for(node: &Node) -> Option<Entry> {
    let usage = node.state.usage?;
    // The state of a device that is gone makes room, too.
    let is_dispensable = usage.retained_until == 0 || (node.row.is_state && usage.retained_until != FOREVER);
    (is_dispensable && node.is_implicit()).then_some(Entry {
        has_acknowledged: usage.has_acknowledged,
        at: usage.used_at,
    })
}
