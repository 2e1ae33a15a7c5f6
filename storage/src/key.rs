//! Key layout: how keys look on disk. All numbers are big endian, so that the order of bytes is the order of numbers.
//!
//! | column family | key | value |
//! |---|---|---|
//! | `log` | shard u16, index u64 | the record |
//! | `raft` | shard u16, kind u8 | [`Kind`]: the vote, the purged position, the applied position, the generations |
//! | `rows` | slot u16, generation u32, rest of the row's key | the row |
//! | `meta` | `format` | version of this form, u32 |
//! | `meta` | `node` | the node's id, u64 |
//! | `meta` | `shards` | how many shards there were at the founding, u16 |
//! | `meta` | `generation` | the last generation ever given out, u32 |
//! | `meta` | `note.` name | what the cluster notes about this node |
//! | `meta` | `doomed` generation u32 | empty: rows of this generation are nobody's; they are removed at the next start |
//! | `meta` | `doomed` generation u32, first slot u16, last slot u16 | likewise, in these slots only; format 2 |
//! | `meta` | `removed` shard u16 | empty: the shard was removed once |
//!
//! A *generation* is one filling of one shard: what was applied from the log's beginning, or an installed snapshot.
//! Numbers are given out once per store. A generation stands behind the slot, and not before, so that a set of slots
//! stays a set of key ranges.
//!
//! In format 1 a shard has one generation, a u32. A cut gives slots to other shards together with their generation, so
//! in format 2 more may follow: for each further run of slots the first slot, u16, and its generation, u32. A store has
//! format 1 until a cut is applied in it.
//!
//! Most keys of rows go on with a byte for their table, and a name that ends with a zero byte. A key up to there is its [`stem`].

use bytes::{BufMut, Bytes, BytesMut};

use crate::{ShardId, rocks::Run};

/// The format of a new store.
pub(crate) const FORMAT_FOUNDED: u32 = 1;
/// The format of a store in which a cut was applied.
pub(crate) const FORMAT_CUT: u32 = 2;
/// The newest format. A store with a greater one is refused.
pub(crate) const FORMAT: u32 = FORMAT_CUT;

pub(crate) const META_FORMAT: &[u8] = b"format";
pub(crate) const META_NODE: &[u8] = b"node";
pub(crate) const META_SHARDS: &[u8] = b"shards";
pub(crate) const META_GENERATION: &[u8] = b"generation";
pub(crate) const META_DOOMED: &[u8] = b"doomed";

/// The name by which a file says that its filter has each [`stem`].
pub(crate) const STEMS: &str = "heronry.stem.1";

/// Bytes of the slot at the front of a row's key.
pub(crate) const SLOT_BYTES: usize = 2;
const GENERATION_BYTES: usize = 4;

/// What the column family `raft` keeps for a shard.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Vote = b'v' as isize,
    Purged = b'p' as isize,
    Applied = b'a' as isize,
    Generation = b'g' as isize,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Vote, Self::Purged, Self::Applied, Self::Generation];
}

pub(crate) fn log(shard: ShardId, index: u64) -> [u8; 10] {
    let mut key = [0; 10];
    key[..2].copy_from_slice(&shard.0.to_be_bytes());
    key[2..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The index in a key of the column family `log`.
pub(crate) fn log_index(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(2..10)?.try_into().ok()?)).filter(|_| key.len() == 10)
}

pub(crate) fn raft(shard: ShardId, kind: Kind) -> [u8; 3] {
    let [high, low] = shard.0.to_be_bytes();
    [high, low, kind as u8]
}

pub(crate) fn note(name: &str) -> Vec<u8> {
    [b"note.", name.as_bytes()].concat()
}

/// The shard in a key of the column families `log` and `raft`.
pub(crate) fn shard(key: &[u8]) -> Option<ShardId> {
    Some(ShardId(u16::from_be_bytes(key.get(..2)?.try_into().ok()?)))
}

pub(crate) fn removed(shard: ShardId) -> Vec<u8> {
    [&b"removed"[..], &shard.0.to_be_bytes()].concat()
}

pub(crate) fn doomed(run: &Run) -> Vec<u8> {
    let mut key = META_DOOMED.to_vec();
    key.put_u32(run.generation);
    if *run != Run::whole(run.generation) {
        key.put_u16(*run.slots.start());
        key.put_u16(*run.slots.end());
    }
    key
}

/// The rows that a key of the column family `meta` made by [`doomed`] names.
pub(crate) fn doomed_run(key: &[u8]) -> Option<Run> {
    let (generation, slots) = key.strip_prefix(META_DOOMED)?.split_first_chunk()?;
    let generation = u32::from_be_bytes(*generation);
    match *slots {
        [] => Some(Run::whole(generation)),
        [a, b, c, d] => Some(Run {
            slots: u16::from_be_bytes([a, b])..=u16::from_be_bytes([c, d]),
            generation,
        }),
        _ => None,
    }
}

/// A row's key as it is on disk; `None` when it is too short to have a slot.
pub(crate) fn row(key: &[u8], generation: u32) -> Option<Vec<u8>> {
    let (slot, rest) = key.split_at_checked(SLOT_BYTES)?;
    let mut disk = Vec::with_capacity(key.len() + GENERATION_BYTES);
    disk.extend_from_slice(slot);
    disk.put_u32(generation);
    disk.extend_from_slice(rest);
    Some(disk)
}

/// The row's key in a key on disk; `None` when it is too short to be one.
pub(crate) fn row_key(disk: &[u8]) -> Option<Bytes> {
    let (slot, rest) = disk.split_at_checked(SLOT_BYTES)?;
    let (_, rest) = rest.split_at_checked(GENERATION_BYTES)?;
    let mut key = BytesMut::with_capacity(slot.len() + rest.len());
    key.put_slice(slot);
    key.put_slice(rest);
    Some(key.freeze())
}

/// The slot and the generation of a key on disk.
pub(crate) fn row_place(disk: &[u8]) -> Option<(u16, u32)> {
    let slot = u16::from_be_bytes(disk.get(..2)?.try_into().ok()?);
    Some((slot, u32::from_be_bytes(disk.get(2..6)?.try_into().ok()?)))
}

/// The beginning of a row's key on disk, up to its first zero byte behind the table and the first byte of the name. Keys with the
/// same stem are adjacent. Files have filters of stems, so another rule needs another [`STEMS`].
pub(crate) fn stem(disk: &[u8]) -> Option<&[u8]> {
    let skipped = SLOT_BYTES + GENERATION_BYTES + 2;
    let zero = disk.get(skipped..)?.iter().position(|byte| *byte == 0)?;
    disk.get(..=skipped + zero)
}

/// The first key of a slot's rows of one generation.
pub(crate) fn row_first(slot: u16, generation: u32) -> [u8; 6] {
    let mut key = [0; 6];
    key[..2].copy_from_slice(&slot.to_be_bytes());
    key[2..].copy_from_slice(&generation.to_be_bytes());
    key
}

/// The least key that is greater than every key that starts with `prefix`; `None`: there is none.
pub(crate) fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut next = prefix[..=last].to_vec();
    next[last] += 1;
    Some(next)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn log_keys_sort_by_shard_then_index(a: (u16, u64), b: (u16, u64)) {
            let (left, right) = (log(ShardId(a.0), a.1), log(ShardId(b.0), b.1));
            prop_assert_eq!(left.cmp(&right), a.cmp(&b));
            prop_assert_eq!(log_index(&left), Some(a.1));
        }

        #[test]
        fn row_keys_of_one_generation_sort_as_the_rows_do(a: Vec<u8>, b: Vec<u8>, slots: (u16, u16), generation: u32) {
            let a = [&slots.0.to_be_bytes()[..], &a].concat();
            let b = [&slots.1.to_be_bytes()[..], &b].concat();
            let (left, right) = (row(&a, generation).unwrap(), row(&b, generation).unwrap());
            prop_assert_eq!(left.cmp(&right), a.cmp(&b));
            prop_assert_eq!(row_key(&left).unwrap(), a);
            prop_assert_eq!(row_place(&left), Some((slots.0, generation)));
        }

        #[test]
        fn a_key_has_the_stem_of_its_prefix(prefix in prop::collection::vec(0..3u8, 0..16), rest: Vec<u8>) {
            let key = [&prefix[..], &rest].concat();
            if let Some(found) = stem(&prefix) {
                prop_assert_eq!(stem(&key), Some(found));
                prop_assert_eq!(stem(found), Some(found));
            }
        }

        #[test]
        fn no_key_with_the_prefix_reaches_its_successor(prefix: Vec<u8>, rest: Vec<u8>) {
            let key = [&prefix[..], &rest].concat();
            if let Some(next) = successor(&prefix) {
                prop_assert!(key < next);
                prop_assert!(!next.starts_with(&prefix));
            } else {
                prop_assert!(prefix.iter().all(|byte| *byte == 0xff));
            }
        }

        #[test]
        fn bytes_that_are_no_keys_are_refused(bytes: Vec<u8>) {
            prop_assert_eq!(log_index(&bytes).is_some(), bytes.len() == 10);
            prop_assert_eq!(row_key(&bytes).is_some(), bytes.len() >= 6);
            prop_assert_eq!(row(&bytes, 1).is_some(), bytes.len() >= 2);
            let _ = doomed_run(&bytes);
        }
    }

    #[test]
    fn doomed_keys_name_their_rows() {
        assert_eq!(doomed(&Run::whole(0x0102_0304)), b"doomed\x01\x02\x03\x04");
        for slots in [0..=u16::MAX, 0..=0, 7..=u16::MAX] {
            let run = Run { slots, generation: 9 };
            assert_eq!(doomed_run(&doomed(&run)), Some(run));
        }
        assert_eq!(doomed_run(META_GENERATION), None);
    }
}
