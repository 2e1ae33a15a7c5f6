//! Targets of operators' requests: how a request names its shard, so that a split cannot misdirect it.
//!
//! A request travels with the number of shards by which it was routed, and a shard with another map does nothing. The
//! request is then routed again, or fails with [`BrokerError::Split`] if it was for one shard among all of a map.

use heronry_broker::{link::ShardId, shard::ShardMap, tables::SHARD_SLOTS};

use super::BrokerError;

/// The shard that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The shard that has this slot when the request is carried out.
    Slot(u16),
    /// This shard under any map, for what stays with it in a split.
    Shard(ShardId),
    /// A shard with the slots that it has under one map.
    OfMap(ShardOfMap),
}

/// A shard and its map in one number, which cursors carry. Before the first split it is the shard's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardOfMap(pub u16);

impl Target {
    /// Its shard under the present map.
    pub fn shard(self, map: &ShardMap) -> Result<ShardId, BrokerError> {
        match self {
            Self::Slot(slot) => Ok(map.shard_of(slot)),
            Self::Shard(shard) => Ok(shard),
            // A cursor may be forged.
            Self::OfMap(of) if of.is_of(map) => Ok(ShardId(of.shard().0 % map.shards())),
            Self::OfMap(_) => Err(BrokerError::Split),
        }
    }
}

impl From<ShardId> for Target {
    fn from(shard: ShardId) -> Self {
        Self::Shard(shard)
    }
}

impl From<ShardOfMap> for Target {
    fn from(shard: ShardOfMap) -> Self {
        Self::OfMap(shard)
    }
}

impl ShardOfMap {
    /// A shard of this map.
    pub fn new(shard: ShardId, map: &ShardMap) -> Self {
        Self(map.own_slot(shard).number() - SHARD_SLOTS)
    }

    /// The shard at which a list begins.
    pub fn first(map: &ShardMap) -> Self {
        Self::new(ShardId(0), map)
    }

    /// All shards of a map.
    pub fn all(map: &ShardMap) -> Vec<Self> {
        (0..map.shards()).map(|shard| Self::new(ShardId(shard), map)).collect()
    }

    /// The shard, without its map.
    pub const fn shard(self) -> ShardId {
        ShardId(self.0 % SHARD_SLOTS)
    }

    /// The next shard of its map; `None` after the last. `map` may be any map of the cluster.
    pub fn next(self, map: &ShardMap) -> Option<Self> {
        let shards = u32::from(map.founded()) << (self.0 / SHARD_SLOTS);
        let next = self.0.checked_add(1).map(Self);
        next.filter(|_| u32::from(self.shard().0) + 1 < shards)
    }

    fn is_of(self, map: &ShardMap) -> bool {
        Self::new(self.shard(), map) == self
    }
}

/// Runs an operation on all shards, and again on all shards of the new map if a cut has fallen into it.
pub async fn by_one_map<F: Future>(
    map: impl Fn() -> ShardMap,
    mut operation: impl FnMut(Vec<ShardOfMap>) -> F,
) -> F::Output {
    loop {
        let before = map();
        let result = operation(ShardOfMap::all(&before)).await;
        if map().shards() == before.shards() {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_cursor_goes_through_its_own_map_and_is_refused_by_a_later_one() {
        let former = ShardMap::even(3).with_shards(6).unwrap();
        let map = former.with_shards(24).unwrap();
        let walked = std::iter::successors(Some(ShardOfMap::first(&former)), |shard| shard.next(&map));
        assert_eq!(Vec::from_iter(walked), ShardOfMap::all(&former));
        let target = Target::from(ShardOfMap::new(ShardId(4), &former));
        assert_eq!(target.shard(&former), Ok(ShardId(4)));
        assert_eq!(target.shard(&map), Err(BrokerError::Split));
    }

    #[test]
    fn an_operation_that_a_cut_falls_into_is_repeated_for_all_successors() {
        let shards = Cell::new(2);
        let map = || ShardMap::even(2).with_shards(shards.get()).unwrap();
        let reached = by_one_map(map, |all| {
            shards.set(8);
            std::future::ready(all.len())
        });
        assert_eq!(reached.now_or_never(), Some(8));
    }
}
