//! Retention: a head first raises the floor, and then what is below it is deleted. Only objects with our names are.

use std::ops::Range;

use futures::{StreamExt as _, stream};
use object_store::path::Path;

use super::{BASES, FOLDER_SEGMENTS, Head, LOG, Store};
use crate::Result;

impl Store {
    /// Deletes what is below the floor of a head. Returns the highest floor that leaves all times from `oldest` on, and the
    /// newest that can be restored.
    pub(crate) async fn retain(&self, last: &Head, oldest: u64) -> Result<u64> {
        self.delete_bases(0..last.floor).await?;
        for (thousand, folder) in self.numbered(&LOG.into()).await? {
            if thousand.saturating_mul(FOLDER_SEGMENTS) < last.floor {
                self.delete_below(&folder, last.floor).await?;
            }
        }
        let found = self.search(last, oldest).await?;
        let needed = found.map_or(0, |head| head.base.map_or(head.series, |base| base.after));
        Ok(needed.min(last.last_base).max(last.floor))
    }

    /// Whether a deletion leaves the data in the store for ever, as in a versioned bucket without a lifecycle rule.
    pub(crate) async fn keeps_deleted(&self) -> bool {
        match &self.bucket {
            Some((client, path)) => client.keeps_deleted(path).await,
            None => false,
        }
    }

    /// Deletes the bases that follow these segments.
    pub(crate) async fn delete_bases(&self, after: Range<u64>) -> Result<()> {
        for (number, folder) in self.numbered(&BASES.into()).await? {
            if after.contains(&number) {
                self.delete_below(&folder, u64::MAX).await?;
            }
        }
        Ok(())
    }

    async fn delete_below(&self, folder: &Path, end: u64) -> Result<()> {
        let mut objects = self.numbered(folder).await?;
        objects.retain(|(number, _)| *number < end);
        self.delete(objects.into_iter().map(|(_, path)| path).collect()).await
    }

    pub(super) async fn delete(&self, paths: Vec<Path>) -> Result<()> {
        let objects = self.objects().await.map_err(|error| self.failed(&error))?;
        let mut deletions = objects.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(deleted) = deletions.next().await {
            match deleted {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        Ok(())
    }
}
