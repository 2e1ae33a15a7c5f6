//! Listing what a store has, by reading few objects. Only `checking` shows that it is whole.

use std::{ops::RangeInclusive, sync::Arc};

use object_store::prefix::PrefixStore;

use super::{Head, Store};
use crate::{Error, Result};

/// Marks that are restored from one base, and have no pause between them.
struct Period {
    /// The time of the first.
    from: u64,
    /// The last.
    end: Head,
    /// The number of the mark before the first.
    earlier: u64,
    /// Whether the store has all parts of the base.
    has_base: bool,
}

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

    /// The newest head and the times whose bases are there, the oldest first; `None` if it has no continuous backup.
    ///
    /// # Errors
    /// When the newest marks cannot be read.
    pub async fn outline(&self) -> Result<Option<(Head, Vec<RangeInclusive<u64>>)>> {
        let last = match self.last_number().await? {
            0 => return Ok(None),
            number => self.segment(number).await?.head,
        };
        let (mut times, mut mark) = (Vec::<RangeInclusive<u64>>::new(), last.reach);
        // The end of the period that follows, if that can be restored.
        let mut next: Option<Head> = None;
        while mark >= last.floor.max(1) {
            if let Some(loss) = last.replaced_loss(mark) {
                (mark, next) = match self.segment(loss.first.saturating_sub(1)).await {
                    Err(Error::Damaged(_)) => break,
                    before => (before?.head.reach.min(mark - 1), None),
                };
                continue;
            }
            let period = match self.period_until(mark, last.floor).await {
                Ok(Some(period)) => period,
                Ok(None) => break,
                // The store has lost what came before a gap.
                Err(Error::Damaged(_)) if mark < last.reach => break,
                Err(error) => return Err(error),
            };
            if period.has_base {
                let later = next.filter(|it| it.is_of_series(&period.end));
                let until = match later.map(|it| it.pause_after(mark)) {
                    Some(Some(pause)) => Some(pause.from),
                    Some(None) => times.pop().map(|it| *it.end()),
                    None => None,
                };
                times.push(period.from..=until.unwrap_or(period.end.time));
            }
            mark = period.earlier.min(mark - 1);
            next = period.has_base.then_some(period.end);
        }
        times.reverse();
        Ok(Some((last, times)))
    }

    /// The period that ends with a mark. `None`: its base is not kept.
    async fn period_until(&self, mark: u64, floor: u64) -> Result<Option<Period>> {
        let end = self.segment(mark).await?.head;
        let Some(base) = end.base.filter(|base| base.after >= floor) else {
            return Ok(None);
        };
        let has_base = self.lacking_part(base).await?.is_none();
        if let Some(pause) = end.pause.filter(|pause| pause.mark > base.after)
            && self.segment(pause.mark).await?.head.base == end.base
        {
            return Ok(Some(Period {
                from: pause.until,
                end,
                earlier: pause.mark,
                has_base,
            }));
        }
        // A binary search for the first mark with this base.
        let (mut low, mut high, mut from) = (base.after + 1, mark, end.time);
        while low < high {
            let middle = low.midpoint(high);
            let head = self.segment(middle).await?.head;
            match head.base == end.base {
                true => (high, from) = (middle, head.time),
                false => low = middle + 1,
            }
        }
        Ok(Some(Period {
            from,
            end,
            earlier: self.segment(high - 1).await?.head.reach,
            has_base,
        }))
    }
}
