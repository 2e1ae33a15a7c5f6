//! Shard map: which shard has each slot.
//!
//! A cluster is founded with equal runs of slots. A [split](crate::split) doubles the number of shards once or several
//! times. In a doubling from `n`, shard `s` keeps the lower half of its slots, and shard `s + n` gets the upper half.
//! So two numbers give the whole map, and what shard `s` of `n` had is now in the shards that equal `s` modulo `n`.

use std::ops::Range;
use std::sync::Arc;

use crate::link::ShardId;
use crate::tables::{OwnSlot, SHARD_SLOTS, Table};

/// The shard of each slot. Clones share the table.
#[derive(Clone, Debug)]
pub struct ShardMap {
    by_slot: Arc<[ShardId]>,
    founded: u16,
    doublings: u8,
}

impl ShardMap {
    /// The map of a new cluster: equal runs of slots for each of `shards` shards; at least one shard, at most one per
    /// slot.
    pub fn even(shards: u16) -> Self {
        Self::doubled(shards.clamp(1, SHARD_SLOTS), 0)
    }

    /// The map of the same cluster with so many shards, before or after this one. `None` unless the number at its
    /// founding doubles to that one, and each shard has a slot.
    pub fn with_shards(&self, shards: u16) -> Option<Self> {
        let factor = shards / self.founded;
        let is_reached = shards <= SHARD_SLOTS && shards.is_multiple_of(self.founded) && factor.is_power_of_two();
        is_reached.then(|| Self::doubled(self.founded, factor.trailing_zeros() as u8))
    }

    fn doubled(founded: u16, doublings: u8) -> Self {
        let shard = |slot: u16| {
            // Below the number of shards, which is a u16.
            let run = (u32::from(slot) * u32::from(founded << doublings) / u32::from(SHARD_SLOTS)) as u16;
            // The first doubling has decided by the highest of the low bits.
            let halves = run.reverse_bits().checked_shr(16 - u32::from(doublings)).unwrap_or(0);
            ShardId((run >> doublings) + founded * halves)
        };
        Self {
            by_slot: (0..SHARD_SLOTS).map(shard).collect(),
            founded,
            doublings,
        }
    }

    /// The shard of a slot.
    pub fn shard_of(&self, slot: u16) -> ShardId {
        self.by_slot.get(usize::from(slot)).copied().unwrap_or(ShardId(0))
    }

    /// One more than the highest number of a shard.
    pub fn shards(&self) -> u16 {
        self.founded << self.doublings
    }

    /// The number of shards with which the cluster was founded.
    pub fn founded(&self) -> u16 {
        self.founded
    }

    /// The number of shards as messages and rows carry it: 0 before the first split.
    pub fn after_split(&self) -> u16 {
        if self.doublings == 0 { 0 } else { self.shards() }
    }

    /// The slot of a shard's own rows under this map.
    pub fn own_slot(&self, shard: ShardId) -> OwnSlot {
        OwnSlot::new(shard, self.doublings)
    }

    /// Whether a row is no shard's under this map: a copy for a future successor, or one that a cut has left behind.
    pub fn is_spare(&self, key: &[u8]) -> bool {
        let is_unused = OwnSlot::of_key(key).is_some_and(|slot| slot != self.own_slot(slot.shard()));
        is_unused && Table::of_key(key).is_some_and(|table| !table.is_lasting())
    }

    /// The shards that now have the slots which `shard` had when there were `then` shards; `shard` is the first. A row
    /// stores the number 0 for the founding.
    pub fn successors(&self, shard: ShardId, then: u16) -> impl Iterator<Item = ShardId> + use<> {
        let then = then.max(self.founded);
        (shard.0..self.shards()).step_by(then.into()).map(ShardId)
    }

    /// The name of a shard in an id or a cursor that may outlive this map: `5`, or `5-32` once there are 32 after a split.
    pub fn label(&self, shard: ShardId) -> String {
        match self.after_split() {
            0 => shard.0.to_string(),
            shards => format!("{}-{shards}", shard.0),
        }
    }

    /// The [successors](Self::successors) of the shard that a label of this map or of an earlier one names. `None` if
    /// the cluster has never had such a shard.
    pub fn labelled(&self, label: &str) -> Option<impl Iterator<Item = ShardId> + use<>> {
        let (shard, then) = match label.split_once('-') {
            Some((shard, then)) => (shard, then.parse().ok()?),
            None => (label, self.founded),
        };
        let shard = shard.parse::<u16>().ok().filter(|shard| *shard < then)?;
        let is_earlier = self.shards().is_multiple_of(then) && then.is_multiple_of(self.founded);
        is_earlier.then(|| self.successors(ShardId(shard), then))
    }

    /// The shard that has the row with this key. Until a cut, the rows of a successor are its parent's.
    pub fn shard_of_key(&self, key: &[u8]) -> ShardId {
        match OwnSlot::of_key(key) {
            Some(slot) => ShardId(slot.shard().0 % self.shards()),
            None => self.shard_of(key.first_chunk().copied().map_or(0, u16::from_be_bytes)),
        }
    }

    /// All slots in which a shard may have rows, in order: its addresses, and the own slots of it and its successors under any map.
    pub fn all_slots_of(&self, shard: ShardId) -> impl Iterator<Item = u16> {
        let counts = (0..).map(|doublings: u8| (doublings, self.founded << doublings));
        let own = counts
            .take_while(|(_, count)| *count <= SHARD_SLOTS)
            .flat_map(move |(doublings, count)| {
                let end = if doublings == 0 { SHARD_SLOTS } else { count };
                let shards = (shard.0..end).step_by(self.shards().into());
                shards.map(move |shard| OwnSlot::new(ShardId(shard), doublings).number())
            });
        self.slots_of(shard).chain(own)
    }

    /// The slots of a shard; none for a shard that the map lacks.
    pub fn slots_of(&self, shard: ShardId) -> Range<u16> {
        let is_its = |owner: &ShardId| *owner == shard;
        let first = self.by_slot.iter().position(is_its).unwrap_or(0);
        let slots = self.by_slot[first..].iter().take_while(|owner| is_its(owner)).count();
        // There are 4 096 slots.
        first as u16..(first + slots) as u16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successors_share_the_slots_of_their_shard() {
        for founded in [1, 3, 12, 16] {
            let first = ShardMap::even(founded);
            for (then, now) in [(1, 2), (1, 8), (2, 4), (4, 256)] {
                let [former, map] = [then, now].map(|factor| first.with_shards(founded * factor).unwrap());
                for shard in (0..former.shards()).map(ShardId) {
                    let successors = map.successors(shard, former.shards());
                    let runs: Vec<_> = successors.map(|successor| map.slots_of(successor)).collect();
                    assert!(runs.iter().all(|run| !run.is_empty()));
                    let mut slots: Vec<_> = runs.into_iter().flatten().collect();
                    slots.sort_unstable();
                    assert_eq!(slots, Vec::from_iter(former.slots_of(shard)));
                }
            }
        }
    }

    #[test]
    fn a_label_names_the_successors_of_its_shard() {
        let [founded, once, twice] = [3, 6, 12].map(|shards| ShardMap::even(3).with_shards(shards).unwrap());
        let named = |label: &str| Some(Vec::from_iter(twice.labelled(label)?.map(|shard| shard.0)));
        assert_eq!(named(&founded.label(ShardId(1))), Some(vec![1, 4, 7, 10]));
        assert_eq!(named(&once.label(ShardId(4))), Some(vec![4, 10]));
        assert_eq!(named(&twice.label(ShardId(4))), Some(vec![4]));
        for label in ["", "3", "6-6", "1-4", "1-24", "0-0", "1-", "x"] {
            assert_eq!(named(label), None, "{label}");
        }
    }

    #[test]
    fn only_doublings_up_to_a_shard_for_each_slot_are_maps() {
        let map = ShardMap::even(16);
        let reached: Vec<_> = (0..=u16::MAX)
            .filter(|shards| map.with_shards(*shards).is_some())
            .collect();
        assert_eq!(reached, [16, 32, 64, 128, 256, 512, 1024, 2048, 4096]);
    }
}
