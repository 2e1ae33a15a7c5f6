//! Staging: a standby keeps the writes that lead to its next mark in rows of their own, before it applies any of them.
//!
//! So it always has a whole mark, or all that it needs to reach one without the store. Each shard of the founding keeps the
//! writes for itself and its successors, because applying them may begin with a split.

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use heronry_broker::{
    link::ShardId,
    standby::{Answer, Reading, Step, staged_key},
    tables::Table,
};
use heronry_cluster::{Key, Write, decode_batches, encode_writes};

use super::mirror::{Mirror, SHARDS_AT_ONCE, gather, grouped};
use crate::{Error, Result};

/// Staged rows that are deleted at a time.
const DELETIONS_MAX: usize = 1024;

impl Mirror<'_> {
    /// Keeps these writes in place of those that were staged before. Not below [`heronry_broker::levels::STAGING`].
    pub(super) async fn stage(&self, objects: impl Stream<Item = Result<Vec<Write>>> + Unpin) -> Result<()> {
        self.unstage().await?;
        let (map, mut objects, mut number) = (self.cluster.broker.shard_map()?, objects.fuse(), 0);
        while let Some(writes) = gather(&mut objects).await? {
            let mut rows = Vec::new();
            for (shard, writes) in grouped(writes, |key| map.shard_of_key(key).0 % map.founded()) {
                for batch in self.batches(writes) {
                    number += 1;
                    rows.push(Write::Put(staged_key(ShardId(shard), number), encode_writes(batch)));
                }
            }
            self.distribute(rows).await?;
        }
        Ok(())
    }

    /// The staged writes. Those of one shard keep their order.
    pub(super) fn staged(&self) -> Result<BoxStream<'_, Result<Vec<Write>>>> {
        let decoded = |page: Result<Answer>| -> Result<Vec<Write>> {
            let mut writes = Vec::new();
            for row in page?.rows {
                let batches = decode_batches(row.value.unwrap_or_default())?;
                writes.extend(batches.into_iter().flat_map(|batch| batch.writes));
            }
            Ok(writes)
        };
        Ok(self.staged_pages()?.map(decoded).boxed())
    }

    /// Deletes them.
    pub(super) async fn unstage(&self) -> Result<()> {
        let (mut pages, mut deletions) = (self.staged_pages()?, Vec::new());
        while let Some(page) = pages.try_next().await? {
            // A copy, or a key would keep its whole page in memory.
            deletions.extend(
                page.rows
                    .iter()
                    .map(|row| Write::Delete(Key::copy_from_slice(&row.key))),
            );
            if deletions.len() >= DELETIONS_MAX {
                self.distribute(std::mem::take(&mut deletions)).await?;
            }
        }
        self.distribute(deletions).await
    }

    fn staged_pages(&self) -> Result<BoxStream<'_, Result<Answer>>> {
        let shards = 0..self.cluster.broker.shard_map()?.founded();
        let pages = Vec::from_iter(shards.map(|shard| self.staged_pages_of(ShardId(shard))));
        Ok(stream::iter(pages).flatten_unordered(SHARDS_AT_ONCE).boxed())
    }

    fn staged_pages_of(&self, shard: ShardId) -> BoxStream<'_, Result<Answer>> {
        let read = move |next: Option<Key>| async move {
            let Some(from) = next else { return Ok(None) };
            let table = Some(Table::Standby as u32);
            let mut page = self
                .cluster
                .step(shard, Some(Step::Read(Reading { table, from })))
                .await?;
            let next = page.next.take();
            Ok::<_, Error>(Some((page, next)))
        };
        stream::try_unfold(Some(staged_key(shard, 0)), read).boxed()
    }
}
