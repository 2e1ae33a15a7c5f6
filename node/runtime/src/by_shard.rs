//! Table by shard, for a number of shards that grows while other threads read it.

use std::sync::OnceLock;

use heronry_broker::{link::ShardId, tables::SHARD_SLOTS};

/// Entries that are made together.
const RUN: u16 = 16;

/// An entry for every shard that a split can make. Entries are made in runs at their first use, and never move, so a
/// reader takes no lock.
#[derive(Debug)]
pub(crate) struct ByShard<T> {
    runs: Box<[OnceLock<Box<[T]>>]>,
}

impl<T> Default for ByShard<T> {
    fn default() -> Self {
        Self {
            runs: (0..SHARD_SLOTS / RUN).map(|_| OnceLock::new()).collect(),
        }
    }
}

impl<T> ByShard<T> {
    /// The entry of a shard; `None` for a number that no map has.
    #[inline]
    pub(crate) fn of(&self, shard: ShardId) -> Option<&T>
    where
        T: Default,
    {
        self.of_or(shard, |_| T::default())
    }

    /// As [`Self::of`], with the function that makes entries.
    #[inline]
    pub(crate) fn of_or(&self, shard: ShardId, make: impl FnMut(ShardId) -> T) -> Option<&T> {
        let (run, place) = (shard.0 / RUN, shard.0 % RUN);
        let make = || (run * RUN..(run + 1) * RUN).map(ShardId).map(make).collect();
        let entries = self.runs.get(usize::from(run))?.get_or_init(make);
        entries.get(usize::from(place))
    }

    /// The entries that have been made, in the order of their shards. Some may be of shards that do not exist.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ShardId, &T)> {
        let runs = (0..SHARD_SLOTS / RUN).zip(&self.runs);
        let made = runs.filter_map(|(run, entries)| Some((run, entries.get()?)));
        made.flat_map(|(run, entries)| (run * RUN..).map(ShardId).zip(entries.iter()))
    }

    /// As [`Self::iter`], without the shards.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, entry)| entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_runs_of_used_shards_are_made() {
        let table = ByShard::default();
        for shard in [4095, 17].map(ShardId) {
            assert_eq!(table.of_or(shard, |shard| shard), Some(&shard));
        }
        assert_eq!(table.of_or(ShardId(4096), |shard| shard), None);
        assert!(table.iter().all(|(shard, entry)| shard == *entry));
        assert!(table.values().map(|shard| shard.0).eq((16..32).chain(4080..4096)));
    }
}
