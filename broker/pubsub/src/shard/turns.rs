//! Notification scheduling: the node that is due first delivers next. It delivers one slice at a time, so that a large
//! audience does not hold up other nodes.

use std::collections::{BTreeSet, HashMap, VecDeque};

use heronry_broker_engine::link::address::NodeAddress;
use heronry_rows::Key;

/// The delay after which the next slice of a notification without a deadline is due, in microseconds. More urgent ones
/// come first for at most this long.
const UNHURRIED: u64 = 5_000_000;

/// The notifications of a shard that are not delivered. Those of one node follow each other; those of different nodes
/// take turns.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The due time of each node with notifications, except for the node that is delivering.
    due: BTreeSet<(u64, NodeAddress)>,
    by_node: HashMap<NodeAddress, VecDeque<Waiting>>,
    /// The stamps of all notifications: the first is the oldest.
    stamps: BTreeSet<u64>,
    /// The last time at which a node was scheduled: no two share one.
    clock: u64,
}

#[derive(Debug)]
struct Waiting {
    stamp: u64,
    /// The time by which all subscribers shall have it, in microseconds.
    deadline: Option<u64>,
    /// The key of the subscriber at which it continues.
    from: Option<Key>,
}

/// A node's turn to deliver one slice of a notification.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) address: NodeAddress,
    pub(super) stamp: u64,
    /// The key of the subscriber at which it continues; `None` for the first slice.
    pub(super) from: Option<Key>,
}

impl Turns {
    /// How many notifications there are.
    pub(super) fn len(&self) -> usize {
        self.stamps.len()
    }

    /// The stamp of the oldest.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.stamps.first().copied()
    }

    /// Whether a node has any.
    pub(super) fn has(&self, address: &NodeAddress) -> bool {
        self.by_node.contains_key(address)
    }

    /// The stamps of a node's notifications after `stamp`, up to `last`: the next `max` of them, in their order.
    pub(super) fn later(&self, address: &NodeAddress, stamp: u64, last: u64, max: usize) -> Vec<u64> {
        let waiting = self.by_node.get(address).into_iter().flatten();
        let later = waiting.map(|waiting| waiting.stamp).filter(|later| *later > stamp);
        later.take_while(|later| *later <= last).take(max).collect()
    }

    /// Schedules a notification of a node.
    pub(super) fn add(&mut self, address: NodeAddress, stamp: u64, deadline: Option<u64>, now: u64) {
        self.stamps.insert(stamp);
        let waiting = self.by_node.entry(address.clone()).or_default();
        waiting.push_back(Waiting {
            stamp,
            deadline,
            from: None,
        });
        // A node with an earlier notification is already scheduled, or is delivering.
        if waiting.len() == 1 {
            self.wait(address, deadline, now);
        }
    }

    /// The next turn. Its node gets no other before [`Self::over`].
    pub(super) fn next(&mut self) -> Option<Turn> {
        let (_, address) = self.due.pop_first()?;
        let first = self.by_node.get(&address)?.front()?;
        Some(Turn {
            stamp: first.stamp,
            from: first.from.clone(),
            address,
        })
    }

    /// Ends a turn. The notification continues at `from`, or is done if that is `None`.
    pub(super) fn over(&mut self, turn: Turn, from: Option<Key>, now: u64) {
        let Some(waiting) = self.by_node.get_mut(&turn.address) else {
            return;
        };
        if from.is_none() {
            waiting.pop_front();
            self.stamps.remove(&turn.stamp);
        } else if let Some(first) = waiting.front_mut() {
            first.from = from;
        }
        match waiting.front().map(|next| next.deadline) {
            Some(deadline) => self.wait(turn.address, deadline, now),
            None => {
                self.by_node.remove(&turn.address);
            }
        }
    }

    /// Ends a turn that has done nothing.
    pub(super) fn again(&mut self, turn: Turn, now: u64) {
        let first = self.by_node.get(&turn.address).and_then(VecDeque::front);
        if let Some(deadline) = first.map(|first| first.deadline) {
            self.wait(turn.address, deadline, now);
        }
    }

    fn wait(&mut self, address: NodeAddress, deadline: Option<u64>, now: u64) {
        self.clock = now.max(self.clock + 1);
        let whenever = self.clock.saturating_add(UNHURRIED);
        self.due.insert((deadline.unwrap_or(whenever), address));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: &str) -> NodeAddress {
        NodeAddress::of_entity(&format!("pubsub.example.org/{id}")).expect("an address")
    }

    /// Delivers all notifications, three pages each, and returns the order of the pages.
    fn order(mut turns: Turns, now: u64) -> Vec<u64> {
        let mut order = Vec::new();
        while let Some(turn) = turns.next() {
            order.push(turn.stamp);
            let pages = order.iter().filter(|stamp| **stamp == turn.stamp).count();
            turns.over(turn, (pages < 3).then(Key::new), now);
        }
        assert_eq!((turns.len(), turns.oldest()), (0, None));
        order
    }

    #[test]
    fn nodes_take_turns_and_the_notifications_of_one_follow_each_other() {
        let mut turns = Turns::default();
        for (stamp, id) in [(1, "a"), (2, "a"), (3, "b")] {
            turns.add(node(id), stamp, None, 0);
        }
        assert_eq!((turns.len(), turns.oldest()), (3, Some(1)));
        assert_eq!(order(turns, 0), [1, 3, 1, 3, 1, 3, 2, 2, 2]);
    }

    #[test]
    fn the_earliest_deadline_comes_first() {
        let mut turns = Turns::default();
        turns.add(node("whenever"), 1, None, 0);
        turns.add(node("soon"), 2, Some(900_000), 0);
        turns.add(node("at-once"), 3, Some(20_000), 0);
        assert_eq!(order(turns, 0), [3, 3, 3, 2, 2, 2, 1, 1, 1]);
    }

    #[test]
    fn whoever_is_not_in_a_hurry_has_a_turn_all_the_same() {
        let mut turns = Turns::default();
        turns.add(node("whenever"), 1, None, 0);
        turns.add(node("urgent"), 2, Some(UNHURRIED + 100), 100);
        assert_eq!(turns.next().map(|turn| turn.stamp), Some(1));
    }
}
