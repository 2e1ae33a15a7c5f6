//! Reading a continuous backup: which mark has a time, and which writes lead to it.

use std::ops::RangeInclusive;

use futures::{StreamExt as _, stream, stream::BoxStream};
use heronry_broker::levels;
use heronry_cluster::{Write, decode_batches};

use super::{Base, Head, Object, Store, part_name, segment_name};
use crate::{Error, Result, written};

/// Objects that are fetched at a time.
pub(super) const AHEAD: usize = 8;

/// Damaged segments in a row that a search steps over.
const DAMAGED_MAX: u64 = 64;

impl Object {
    pub(crate) fn into_writes(self) -> Result<Vec<Write>> {
        Ok(decode_batches(self.writes)?
            .into_iter()
            .flat_map(|batch| batch.writes)
            .collect())
    }
}

impl Store {
    /// The last mark that is not later than a time, or the newest.
    ///
    /// # Errors
    /// When that time cannot be restored.
    pub async fn mark(&self, at: Option<u64>) -> Result<Head> {
        let mark = match at {
            Some(at) => self.mark_at(at).await?,
            None => self.segment(self.reach_of(&self.last().await?)?).await?.head,
        };
        match mark.feature_level <= levels::HIGHEST {
            true => Ok(mark),
            false => Err(Error::Newer(format!(
                "{} needs feature level {}: upgrade this program",
                self.url, mark.feature_level
            ))),
        }
    }

    /// All writes that give the rows at a mark, an object at a time.
    pub fn replay<'s>(&'s self, mark: &'s Head) -> BoxStream<'s, Result<Vec<Write>>> {
        let Base { after, parts, .. } = mark.base.unwrap_or_default();
        let base = self.writes((0..parts).map(move |part| part_name(after, part)), mark);
        base.chain(self.replay_after(after, mark)).boxed()
    }

    /// The newest head.
    pub(crate) async fn last(&self) -> Result<Head> {
        Ok(self.segment(self.end().await?).await?.head)
    }

    /// The writes between a segment of its series and a mark.
    pub(crate) fn replay_after<'s>(&'s self, after: u64, mark: &'s Head) -> BoxStream<'s, Result<Vec<Write>>> {
        self.writes((after + 1..=mark.number).map(segment_name), mark)
    }

    pub(crate) fn segments(&self, numbers: RangeInclusive<u64>) -> BoxStream<'_, Result<Object>> {
        stream::iter(numbers)
            .map(|number| self.segment(number))
            .buffered(AHEAD)
            .boxed()
    }

    /// The last head that is kept, can be read, and is not later than a time.
    pub(super) async fn search(&self, last: &Head, time: u64) -> Result<Option<Head>> {
        let (mut low, mut high, mut found) = (last.floor.max(1), last.number, None);
        while low <= high {
            let middle = low.midpoint(high);
            let head = match self.readable_head(middle).await {
                // All objects up to there are gone.
                Err(Error::Damaged(_)) if self.number_before(middle).await? == 0 => {
                    low = middle + 1;
                    continue;
                }
                head => head?,
            };
            match head.time <= time {
                true => (low, found) = (middle + 1, Some(head)),
                false => high = middle - 1,
            }
        }
        Ok(found)
    }

    async fn mark_at(&self, at: u64) -> Result<Head> {
        let end = self.end().await?;
        let last = self.readable_head(end).await?;
        self.reach_of(&last)?;
        let is_kept = |head: &Head| head.base.is_some_and(|base| base.after >= last.floor);
        if let Some(found) = self.search(&last, at).await?.filter(is_kept) {
            let next = match found.time < at && found.number < end && last.replaced_loss(found.number + 1).is_none() {
                true => Some(self.segment(found.number + 1).await?.head).filter(|next| next.is_of_series(&found)),
                false => None,
            };
            let pause = next.as_ref().and_then(|next| next.pause_after(found.reach));
            if let Some(pause) = pause.filter(|pause| pause.from < at) {
                return Err(Error::Unusable(format!(
                    "{} does not have {}: the nearest times that it has are {} and {}",
                    self.url,
                    written(at),
                    written(pause.from),
                    written(pause.until)
                )));
            }
            if found.time == at || next.is_some() {
                return Ok(self.segment(found.reach).await?.head);
            }
        }
        Err(Error::Unusable(match at > last.reach_time {
            true => format!(
                "{} ends at {}, before {}: without --at, that end is restored",
                self.url,
                written(last.reach_time),
                written(at)
            ),
            false => format!(
                "{} does not have {}: --check without --at lists the times that it has",
                self.url,
                written(at)
            ),
        }))
    }

    pub(super) fn writes<'s>(
        &'s self,
        names: impl Iterator<Item = String> + Send + 's,
        mark: &'s Head,
    ) -> BoxStream<'s, Result<Vec<Write>>> {
        let read = move |name: String| async move {
            let object: Object = self.get_message(name.clone()).await?;
            if object.head.is_of_series(mark) {
                Ok(object)
            } else {
                Err(self.foreign(&name))
            }
        };
        stream::iter(names)
            .map(read)
            .buffered(AHEAD)
            .map(|object| object?.into_writes())
            .boxed()
    }

    /// The head of a segment or, if that is damaged, of the nearest one before it.
    pub(super) async fn readable_head(&self, number: u64) -> Result<Head> {
        let (mut read, mut earlier) = (self.segment(number).await, number);
        for _ in 0..DAMAGED_MAX {
            if matches!(read, Err(Error::Damaged(_))) && earlier > 0 {
                earlier = self.number_before(earlier).await?;
                read = self.segment(earlier).await.or(read);
            }
        }
        Ok(read?.head)
    }

    pub(super) async fn end(&self) -> Result<u64> {
        match self.last_number().await? {
            0 => Err(Error::Unusable(format!(
                "there is no continuous backup at {}",
                self.url
            ))),
            end => Ok(end),
        }
    }

    pub(super) fn reach_of(&self, last: &Head) -> Result<u64> {
        match last.reach {
            0 => Err(Error::Unavailable(format!(
                "the first base at {} is not whole yet",
                self.url
            ))),
            reach => Ok(reach),
        }
    }

    pub(super) fn foreign(&self, name: &str) -> Error {
        Error::Damaged(format!("{}/{name} is of another backup", self.url))
    }
}
