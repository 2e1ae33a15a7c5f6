//! Census: the map by which an entity counts its members in each shard, and their recount after a
//! [split](crate::split).
//!
//! A pubsub node or a room sends to the shards for which it has a count. A split changes no such row, so a count then
//! stands for all successors of its shard. The counts stay exact under their former map, and each use of the entity
//! counts a slice of its members under the new one, until the new counts replace the former.

use std::collections::BTreeMap;

use bytes::Bytes;
use heronry_xmpp::stanza::StanzaError;

use crate::link::ShardId;
use crate::rows::EvaluationRows;
use crate::shard_map::ShardMap;

/// Members that are counted in one evaluation.
const SLICE: usize = 128;

/// A part of an entity's row. Without it the counts are by the map of the founding. Not below feature level 15.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Census {
    /// The number of shards by which the entity's counts are kept; 0 for the founding.
    #[prost(uint32, tag = "1")]
    shards: u32,
    /// The number of shards of the recount that is under way; 0 if there is none.
    #[prost(uint32, tag = "2")]
    recounted_shards: u32,
    /// The last member that the recount has passed: the end of its key.
    #[prost(bytes = "bytes", tag = "3")]
    passed: Bytes,
    /// The members up to that one, by shard.
    #[prost(btree_map = "uint32, uint32", tag = "4")]
    counts: BTreeMap<u32, u32>,
}

/// The census of counts that are by this map.
pub fn of(map: &ShardMap) -> Option<Box<Census>> {
    let shards = map.after_split().into();
    (shards > 0).then(|| {
        Box::new(Census {
            shards,
            ..Census::default()
        })
    })
}

/// The shards that the count for a shard stands for.
pub fn shards(census: Option<&Census>, map: &ShardMap, counted: u32) -> impl Iterator<Item = ShardId> + use<> {
    // It was a `ShardId`.
    map.successors(ShardId(counted as u16), counted_by(census, map))
}

/// Notes that a member in `shard` is added or removed, and returns the shard whose count has to change. `member` is the
/// end of its key.
pub fn note(census: Option<&mut Census>, map: &ShardMap, member: &[u8], shard: ShardId, by: i32) -> u32 {
    let counted = shard.0 % counted_by(census.as_deref(), map);
    if let Some(census) = census
        && census.recounted_shards == u32::from(map.shards())
        && *member <= *census.passed
    {
        census.add(shard, by);
    }
    counted.into()
}

/// Whether the counts are by a former map.
pub fn is_outdated(census: Option<&Census>, map: &ShardMap) -> bool {
    counted_by(census, map) < map.shards()
}

/// Counts the next slice of the rows under a prefix. `shard_of` gets the end of a key with its row, and returns `None`
/// for a row that is no member. After the last slice it returns the counts that the entity has to keep from now on.
///
/// # Errors
/// When the rows cannot be read. The census is unchanged then.
pub fn recount<M: prost::Message + Default>(
    census: &mut Option<Box<Census>>,
    map: &ShardMap,
    rows: &EvaluationRows<'_>,
    prefix: &[u8],
    shard_of: impl Fn(&[u8], M) -> Option<ShardId>,
) -> Result<Option<BTreeMap<u32, u32>>, StanzaError> {
    let recounted_shards = u32::from(map.shards());
    let mut next = match census.as_deref() {
        Some(census) if census.recounted_shards == recounted_shards => census.clone(),
        former => Census {
            shards: former.map_or(0, |former| former.shards),
            recounted_shards,
            ..Census::default()
        },
    };
    let slice = rows.page::<M>(prefix, &next.passed, SLICE)?;
    let is_last = slice.len() < SLICE;
    for (member, row) in slice {
        if let Some(shard) = shard_of(&member, row) {
            next.add(shard, 1);
        }
        next.passed = member;
    }
    if is_last {
        *census = of(map);
        return Ok(Some(next.counts));
    }
    *census = Some(Box::new(next));
    Ok(None)
}

impl Census {
    fn add(&mut self, shard: ShardId, by: i32) {
        let count = self.counts.remove(&shard.0.into()).unwrap_or_default();
        let count = count.saturating_add_signed(by);
        self.counts.extend((count > 0).then_some((shard.0.into(), count)));
    }
}

fn counted_by(census: Option<&Census>, map: &ShardMap) -> u16 {
    // It was a number of shards.
    census.map_or(0, |census| census.shards as u16).max(map.founded())
}
