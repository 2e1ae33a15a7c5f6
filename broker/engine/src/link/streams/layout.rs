//! Layout of a stream: which shard has each part, and which parts precede one that a split has added.
//!
//! A stream is made or restored with some parts in some shards, which begins an [`Era`]. Each shard that a split adds
//! then gets the next part. The publishers of that part have their earlier records in its *ancestors*.

use super::{Stream, shard_of_part};
use crate::link::ShardId;
use crate::shard_map::ShardMap;
use crate::tables::SHARD_SLOTS;

/// The numbers with which a stream was made or restored. Not below feature level 15.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Era {
    /// Its parts at that time: one for each shard, or more after a restore into fewer shards.
    #[prost(uint32, tag = "1")]
    pub parts: u32,
    /// The shards at that time.
    #[prost(uint32, tag = "2")]
    pub shards: u32,
    /// The part of the first shard, a multiple of `shards`. All below it are ancestors of all others. Not below feature level 25.
    #[prost(uint32, tag = "3")]
    pub first: u32,
}

impl Era {
    fn part_of(self, shard: u32) -> u32 {
        match shard.checked_sub(self.shards) {
            Some(added) => self.parts + added,
            None => self.first + shard,
        }
    }

    /// The shard of a part that a split has added in this era.
    fn shard_of_added(self, part: u32) -> Option<u32> {
        Some(part.checked_sub(self.parts)? + self.shards)
    }
}

impl Stream {
    /// The shard that has a part, in a cluster that was founded with so many. No split changes that.
    pub fn shard_of(&self, part: u32, founded: u16) -> ShardId {
        let (parts, shards) = (self.parts, founded.into());
        let era = self.eras.last().copied().unwrap_or(Era {
            parts,
            shards,
            first: 0,
        });
        match era.shard_of_added(part) {
            Some(shard) => ShardId(shard as u16),
            None => shard_of_part(part, era.shards as u16),
        }
    }

    /// The part to which a shard appends.
    pub fn part_of(&self, shard: ShardId) -> u32 {
        let shard = shard.0.into();
        self.eras.last().map_or(shard, |era| era.part_of(shard))
    }

    /// The parts that may have earlier records of the publishers of a part, the nearest first. All those records are
    /// older than its first one, and were committed before it was added.
    pub fn ancestors(&self, part: u32) -> impl Iterator<Item = u32> {
        let parent = |part: &u32| {
            let mut eras = self.eras.iter().rev();
            let (era, shard) = eras.find_map(|era| Some((era, era.shard_of_added(*part)?)))?;
            let before_doubling = era.shards << shard.checked_div(era.shards)?.checked_ilog2()?;
            Some(era.part_of(shard - before_doubling))
        };
        let firsts = self.eras.iter().map(|era| era.first);
        let first = firsts.filter(|first| *first <= part).max().unwrap_or(0);
        let parents = std::iter::successors(parent(&part), parent);
        parents
            .take_while(move |parent| *parent >= first)
            .chain((0..first).rev())
    }

    /// How many parts splits have added since it was made or restored.
    pub fn added_parts(&self) -> u32 {
        self.eras.last().map_or(0, |era| self.parts.saturating_sub(era.parts))
    }

    /// Gives a stream that is made or restored at least a part for each shard.
    pub fn begin_era(&mut self, map: &ShardMap) {
        let (parts, shards) = (self.parts, map.shards().into());
        if self
            .eras
            .last()
            .is_some_and(|era| era.first > 0 && (era.parts, era.shards) == (parts, shards))
        {
            return;
        }
        self.eras.pop_if(|era| era.parts == parts && era.first == 0);
        self.parts = self.parts.max(shards);
        if !self.eras.is_empty() || map.shards() != map.founded() {
            let parts = self.parts;
            self.eras.push(Era {
                parts,
                shards,
                first: 0,
            });
        }
    }

    /// Prepares its restore from one map into another: if a publisher would change its part, all get new ones, so that
    /// their earlier records come first.
    pub fn keep_order(&mut self, former: &ShardMap, map: &ShardMap) {
        let mut restored = self.clone();
        restored.begin_era(map);
        if (0..SHARD_SLOTS).any(|slot| self.part_of(former.shard_of(slot)) != restored.part_of(map.shard_of(slot))) {
            let shards = map.shards().into();
            let first = self.parts.next_multiple_of(shards);
            self.parts = first + shards;
            let parts = self.parts;
            self.eras.push(Era { parts, shards, first });
        }
    }

    /// Notes the era that its row only implies, so that [`Self::shard_of`] needs no number of the cluster.
    pub fn note_era(&mut self, map: &ShardMap) {
        if self.eras.is_empty() {
            let (parts, shards) = (self.parts, map.founded().into());
            self.eras.push(Era {
                parts,
                shards,
                first: 0,
            });
        }
    }

    /// Adds a part for each shard that has come since its row was written.
    pub(crate) fn grow(&mut self, map: &ShardMap) {
        if map.shards() != map.founded() {
            self.note_era(map);
        }
        if let Some(era) = self.eras.last() {
            self.parts = self
                .parts
                .max(era.parts + u32::from(map.shards()).saturating_sub(era.shards));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(founded: u16, shards: u16) -> ShardMap {
        ShardMap::even(founded).with_shards(shards).unwrap()
    }

    fn ancestors(stream: &Stream, part: u32) -> Vec<u32> {
        stream.ancestors(part).collect()
    }

    #[test]
    fn the_former_parts_of_a_slot_are_ancestors_of_its_part() {
        let mut stream = Stream::default();
        stream.begin_era(&map(3, 3));
        assert_eq!((stream.parts, stream.eras.len()), (3, 0), "older versions read this");
        stream.grow(&map(3, 24));
        let maps = [3, 6, 12, 24].map(|shards| map(3, shards));
        for slot in 0..SHARD_SLOTS {
            let [formers @ .., part] = maps.each_ref().map(|map| stream.part_of(map.shard_of(slot)));
            for former in formers {
                assert!(former == part || ancestors(&stream, part).contains(&former), "{slot}");
            }
        }
        assert_eq!([2, 22].map(|part| ancestors(&stream, part)), [vec![], vec![10, 4, 1]]);
    }

    #[test]
    fn a_publishers_former_parts_stay_ancestors_through_restores_and_splits() {
        let (mut stream, mut former) = (Stream::default(), map(2, 2));
        stream.begin_era(&former);
        let mut history = vec![(stream.clone(), former.clone())];
        let (split, restore) = (true, false);
        let steps = [
            (split, 2, 4),
            (restore, 3, 3),
            (restore, 3, 3),
            (split, 3, 6),
            (restore, 3, 6),
            (restore, 1, 1),
        ];
        for (is_split, founded, shards) in steps {
            let map = map(founded, shards);
            if is_split {
                stream.grow(&map);
            } else {
                stream.keep_order(&former, &map);
                stream.begin_era(&map);
            }
            for slot in 0..SHARD_SLOTS {
                let part = stream.part_of(map.shard_of(slot));
                assert_eq!(stream.shard_of(part, founded), map.shard_of(slot));
                let mut formers = history.iter().map(|(stream, map)| stream.part_of(map.shard_of(slot)));
                assert!(formers.all(|it| it == part || ancestors(&stream, part).contains(&it)));
            }
            history.push((stream.clone(), map.clone()));
            former = map;
        }
        let parts = Vec::from_iter(history.iter().map(|(stream, _)| stream.parts));
        assert_eq!(parts, [2, 4, 9, 9, 12, 18, 19]);
    }

    #[test]
    fn parts_that_a_restore_has_put_together_stay_together_in_a_split() {
        let mut stream = Stream::default();
        stream.begin_era(&map(2, 2));
        stream.grow(&map(2, 4));
        stream.begin_era(&map(3, 3));
        stream.grow(&map(3, 6));
        let shards = Vec::from_iter((0..stream.parts).map(|part| stream.shard_of(part, 3).0));
        assert_eq!(shards, [0, 1, 2, 0, 3, 4, 5]);
        assert_eq!([0, 3].map(|shard| stream.part_of(ShardId(shard))), [0, 4]);
        assert_eq!([3, 6].map(|part| ancestors(&stream, part)), [vec![1], vec![2, 0]]);
    }
}
