//! The cut: slots go to new shards by a change of [layouts](super::layout), and no row is moved.

use bytes::Bytes;
use rocksdb::WriteBatch;

use super::{META, RAFT, Shared, layout::Layout};
use crate::{Batch, Cut, ShardId, StoreError, key, key::Kind};

impl Shared {
    /// See [`Store::cut`](crate::Store::cut).
    pub(super) fn cut(&self, shard: ShardId, batches: &[Batch], applied: &Bytes, cut: &Cut) -> Result<(), StoreError> {
        let (meta, raft) = (self.family(META), self.family(RAFT));
        let mut batch = WriteBatch::default();
        let mut layouts = self.layouts();
        let current = layouts.entry(shard).or_default().clone();
        // Readers of the shard wait, so that none sees the batches without the cut.
        let mut layout = current.write();
        // One is for a shard that has none yet, one for the discarded slots, and one for each successor.
        let first = self.new_generations(&mut batch, 2 + cut.successors.len())?;
        let before = match layout.is_unused() {
            true => Layout::whole(first),
            false => layout.clone(),
        };
        let (mut kept, emptied) = (before.clone(), first + 1);
        let discarded = kept.give(&cut.discarded, emptied);
        let doomed: Vec<_> = discarded.runs().filter(|run| run.generation != emptied).collect();
        for run in &doomed {
            batch.put_cf(&meta, key::doomed(run), []);
        }
        let mut begun = Vec::new();
        for (successor, number) in cut.successors.iter().zip(1..) {
            let (shard, given) = (ShardId(successor.shard), kept.give(&successor.slots, emptied + number));
            batch.put_cf(&raft, key::raft(shard, Kind::Generation), given.to_bytes());
            batch.put_cf(&raft, key::raft(shard, Kind::Applied), &cut.applied);
            batch.put_cf(&raft, key::raft(shard, Kind::Purged), &cut.purged);
            batch.put_cf(&raft, key::raft(shard, Kind::Vote), &cut.vote);
            begun.push((shard, given));
        }
        batch.put_cf(&raft, key::raft(shard, Kind::Generation), kept.to_bytes());
        batch.put_cf(&meta, key::META_FORMAT, key::FORMAT_CUT.to_be_bytes());
        self.write_rows(shard, &before, batch, batches, applied)?;
        *layout = kept;
        drop(layout);
        for (shard, given) in begun {
            *layouts.entry(shard).or_default().write() = given;
        }
        drop(layouts);
        doomed.iter().try_for_each(|run| self.remove_run(run))
    }
}
