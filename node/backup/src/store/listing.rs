//! Listing what a store has, by reading few objects. Only `checking` shows that it is whole.

use std::{ops::RangeInclusive, sync::Arc};

use object_store::prefix::PrefixStore;

use super::{Head, Store};
use crate::{Error, Result};

impl Store {
    /// The stores in the folders directly below it, sorted by name. They are only for reading.
    ///
    /// # Errors
    /// When it cannot be asked.
    pub async fn folders(&self) -> Result<Vec<Self>> {
        let listed = self.retrying(|objects| objects.list_with_delimiter(None)).await;
        let mut folders = listed.map_err(|error| self.failed(&error))?.common_prefixes;
        folders.sort_unstable();
        let objects = self.objects().await.map_err(|error| self.failed(&error))?;
        let below = folders.into_iter().map(|folder| {
            let url = format!("{}/{folder}", self.url);
            Self {
                bucket: self.bucket.clone(),
                key: self.key.clone(),
                patience: self.patience,
                ..Self::of(&url, Arc::new(PrefixStore::new(Arc::clone(objects), folder)))
            }
        });
        Ok(below.collect())
    }

    /// The newest head and the times that it covers, the oldest first; `None` if it has no continuous backup.
    ///
    /// # Errors
    /// When the newest series cannot be read.
    pub async fn outline(&self) -> Result<Option<(Head, Vec<RangeInclusive<u64>>)>> {
        let last = match self.last_number().await? {
            0 => return Ok(None),
            number => self.segment(number).await?.head,
        };
        let (mut times, mut mark) = (Vec::new(), last.reach);
        while mark >= last.floor.max(1) {
            match self.series_until(mark, last.floor).await {
                Ok(Some((series, earlier))) => {
                    times.push(series);
                    mark = earlier.min(mark - 1);
                }
                Ok(None) => break,
                // The store has lost what came before a gap.
                Err(Error::Damaged(_)) if !times.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        times.reverse();
        Ok(Some((last, times)))
    }

    /// The times of the series that ends with a mark, and the last mark before them. `None`: its bases are not kept.
    async fn series_until(&self, mark: u64, floor: u64) -> Result<Option<(RangeInclusive<u64>, u64)>> {
        let has_base = |head: &Head| head.base.is_some_and(|base| base.after >= floor);
        let end = self.segment(mark).await?.head;
        if !has_base(&end) {
            return Ok(None);
        }
        let start = end.series.max(floor);
        // A binary search for the first mark with a base that is kept.
        let (mut low, mut high, mut from) = (start + 1, mark, end.time);
        while low < high {
            let middle = low.midpoint(high);
            let head = self.segment(middle).await?.head;
            match has_base(&head) {
                true => (high, from) = (middle, head.time),
                false => low = middle + 1,
            }
        }
        Ok(Some((from..=end.time, self.segment(start).await?.head.reach)))
    }
}
