//! Row layout: the generation in which a shard has the rows of each slot.

use std::{
    ops::{Range, RangeInclusive},
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use crate::StoreError;

/// A generation for every slot. No two shards have the same one for a slot, so each can write to any slot, and none
/// sees the rows of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The first slot and the generation of each run, in order. The first run begins at slot 0.
    runs: Vec<(u16, u32)>,
}

/// The rows of one generation in adjacent slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) slots: RangeInclusive<u16>,
    pub(crate) generation: u32,
}

/// The current layout of a shard. Clones are handles.
#[derive(Clone, Default)]
pub(super) struct CurrentLayout(Arc<RwLock<Layout>>);

impl Default for Layout {
    /// That of a shard before its first row.
    fn default() -> Self {
        Self::whole(0)
    }
}

impl Layout {
    /// One generation for all slots.
    pub(super) fn whole(generation: u32) -> Self {
        Self {
            runs: vec![(0, generation)],
        }
    }

    /// Whether the shard has no generation yet.
    pub(super) fn is_unused(&self) -> bool {
        self.runs == [(0, 0)]
    }

    /// The generation of a slot.
    pub(super) fn generation(&self, slot: u16) -> u32 {
        let after = self.runs.partition_point(|(first, _)| *first <= slot);
        self.runs[after - 1].1
    }

    /// The generation of a row's key, or of a prefix; 0 if it is too short to have a slot.
    pub(super) fn generation_of(&self, key: &[u8]) -> u32 {
        let slot = key.first_chunk().copied().map(u16::from_be_bytes);
        slot.map_or(0, |slot| self.generation(slot))
    }

    /// The runs that may have rows, in the order of their slots.
    pub(super) fn runs(&self) -> impl Iterator<Item = Run> + '_ {
        let lasts = self.runs.iter().skip(1).map(|(next, _)| next - 1).chain([u16::MAX]);
        let runs = self.runs.iter().zip(lasts).map(|(&(first, generation), last)| Run {
            slots: first..=last,
            generation,
        });
        runs.filter(|run| run.generation != 0)
    }

    /// Gives the rows in these slots to the layout that is returned. The generation `fresh`, which has no rows, takes
    /// their place here, and all other slots there.
    pub(super) fn give(&mut self, slots: &[Range<u16>], fresh: u32) -> Self {
        let bounds = slots.iter().flat_map(|range| [range.start, range.end]);
        let mut firsts: Vec<u16> = self.runs.iter().map(|(first, _)| *first).chain(bounds).collect();
        firsts.sort_unstable();
        let (mut kept, mut given) = (Vec::new(), Vec::new());
        for first in firsts {
            let (with_rows, without) = match slots.iter().any(|range| range.contains(&first)) {
                true => (&mut given, &mut kept),
                false => (&mut kept, &mut given),
            };
            with_rows.push((first, self.generation(first)));
            without.push((first, fresh));
        }
        kept.dedup_by_key(|(_, generation)| *generation);
        given.dedup_by_key(|(_, generation)| *generation);
        self.runs = kept;
        Self { runs: given }
    }

    /// As it is stored. Slot 0 is left out, so that a whole layout is its generation, as format 1 has it.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (first, generation) in &self.runs {
            bytes.extend(first.to_be_bytes());
            bytes.extend(generation.to_be_bytes());
        }
        bytes.split_off(2)
    }

    /// Reads what [`to_bytes`](Self::to_bytes) wrote.
    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, StoreError> {
        let bytes = [&[0, 0][..], bytes].concat();
        let (runs, rest) = bytes.as_chunks::<6>();
        let run = |&[a, b, c, d, e, f]: &[u8; 6]| (u16::from_be_bytes([a, b]), u32::from_be_bytes([c, d, e, f]));
        let runs: Vec<_> = runs.iter().map(run).collect();
        match rest.is_empty() && runs.is_sorted_by(|before, next| before.0 < next.0) {
            true => Ok(Self { runs }),
            false => Err(StoreError::Corrupt(
                "the generations of a shard are malformed".to_owned(),
            )),
        }
    }
}

impl Run {
    /// A generation in all slots.
    pub(crate) fn whole(generation: u32) -> Self {
        Self {
            slots: 0..=u16::MAX,
            generation,
        }
    }
}

impl CurrentLayout {
    pub(super) fn new(layout: Layout) -> Self {
        Self(Arc::new(RwLock::new(layout)))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Layout> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Layout> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cuts_move_the_generations_of_their_slots_and_share_none(
            cuts in prop::collection::vec((0..8usize, prop::collection::vec((0..20u16, 0..20u16), 0..4)), 0..8),
        ) {
            let mut layouts = vec![Layout::whole(1)];
            for (fresh, (parent, slots)) in (2..).zip(cuts) {
                let slots: Vec<_> = slots.into_iter().map(|(start, end)| start..end).collect();
                let parent = parent % layouts.len();
                let before = layouts[parent].clone();
                let given = layouts[parent].give(&slots, fresh);
                for slot in (0..21).chain([u16::MAX]) {
                    let expected = match slots.iter().any(|range| range.contains(&slot)) {
                        true => (fresh, before.generation(slot)),
                        false => (before.generation(slot), fresh),
                    };
                    prop_assert_eq!((layouts[parent].generation(slot), given.generation(slot)), expected);
                }
                layouts.push(given);
            }
            for layout in layouts {
                prop_assert_eq!(layout.runs().map(|run| run.slots.len()).sum::<usize>(), 1 << 16);
                prop_assert_eq!(Layout::from_bytes(&layout.to_bytes()), Ok(layout));
            }
        }

        #[test]
        fn bytes_are_a_layout_or_are_refused(bytes in prop::collection::vec(0..3u8, 0..24)) {
            if let Ok(layout) = Layout::from_bytes(&bytes) {
                prop_assert!(layout.runs().all(|run| layout.generation(*run.slots.end()) == run.generation));
                prop_assert_eq!(layout.to_bytes(), bytes);
            }
        }
    }

    #[test]
    fn a_whole_layout_is_stored_as_in_format_1() {
        assert_eq!(Layout::whole(7).to_bytes(), 7u32.to_be_bytes());
    }
}
