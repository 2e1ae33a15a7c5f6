//! Reading a continuous backup: which mark has a time, and which writes lead to it.

use std::ops::RangeInclusive;

use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use heronry_broker::levels;
use heronry_cluster::{Write, decode_batches};

use super::{Base, Head, Object, Store, part_name, segment_name};
use crate::{Error, Result, written};

/// Objects that are fetched at a time.
const AHEAD: usize = 8;

/// Damaged segments in a row that a search steps over.
const DAMAGED_MAX: u64 = 64;

/// What a continuous backup has.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// Its newest head.
    pub last: Head,
    /// The times that can be restored, the oldest first.
    pub times: Vec<RangeInclusive<u64>>,
    /// The objects that were read.
    pub objects: u64,
}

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

    /// Reads every object that is kept, and calls `count` for each.
    ///
    /// # Errors
    /// At the first that is missing or damaged, with the times before it.
    pub async fn check(&self, count: impl Fn()) -> Result<Checked> {
        loop {
            let end = self.end().await?;
            let mut checked = Checked {
                last: self.readable_head(end).await?,
                ..Checked::default()
            };
            self.reach_of(&checked.last)?;
            return match (self.check_up_to(end, &mut checked, &count).await, checked.times.last()) {
                // Retention has passed the reading.
                (Err(_), _) if self.last().await.is_ok_and(|last| last.floor > checked.last.floor) => continue,
                (Err(Error::Damaged(problem)), Some(times)) => Err(Error::Damaged(format!(
                    "{problem}; before it, {} to {} can be restored with --at and --without-later",
                    written(*times.start()),
                    written(*times.end())
                ))),
                (result, _) => result.map(|()| checked),
            };
        }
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
            let head = self.readable_head(middle).await?;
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
        if let Some(found) = self.search(&last, at).await?.filter(is_kept)
            && (found.time == at
                || (found.number < end && self.segment(found.number + 1).await?.head.is_of_series(&found)))
        {
            return Ok(self.segment(found.reach).await?.head);
        }
        Err(Error::Unusable(match at > last.reach_time {
            true => format!(
                "{} ends at {}, before {}",
                self.url,
                written(last.reach_time),
                written(at)
            ),
            false => format!(
                "{} does not have {}: --check lists the times that it has",
                self.url,
                written(at)
            ),
        }))
    }

    async fn check_up_to(&self, end: u64, checked: &mut Checked, count: &impl Fn()) -> Result<()> {
        let floor = checked.last.floor.max(1);
        let (mut segments, mut before, mut mark) = (self.segments(floor..=end), None, Head::default());
        while let Some(Object { head, writes }) = segments.try_next().await? {
            decode_batches(writes)?;
            if head.series != head.number && before.is_some_and(|before| !head.is_of_series(&before)) {
                return Err(self.foreign(&segment_name(head.number)));
            }
            if let Some(base) = head
                .base
                .filter(|base| head.reach == head.number && base.after >= floor)
            {
                if mark.base != head.base {
                    let mut parts = self.writes((0..base.parts).map(|part| part_name(base.after, part)), &head);
                    while parts.try_next().await?.is_some() {
                        count();
                    }
                    checked.objects += base.parts;
                }
                let known = checked.times.pop_if(|_| head.is_of_series(&mark));
                checked
                    .times
                    .push(known.map_or(head.time, |times| *times.start())..=head.time);
                mark = head.clone();
            }
            (before, checked.objects) = (Some(head), checked.objects + 1);
            count();
        }
        Ok(())
    }

    fn writes<'s>(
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
    async fn readable_head(&self, number: u64) -> Result<Head> {
        let mut read = self.segment(number).await;
        for earlier in (number.saturating_sub(DAMAGED_MAX).max(1)..number).rev() {
            if matches!(read, Err(Error::Damaged(_))) {
                read = self.segment(earlier).await.or(read);
            }
        }
        Ok(read?.head)
    }

    async fn end(&self) -> Result<u64> {
        match self.last_number().await? {
            0 => Err(Error::Unusable(format!(
                "there is no continuous backup at {}",
                self.url
            ))),
            end => Ok(end),
        }
    }

    fn reach_of(&self, last: &Head) -> Result<u64> {
        match last.reach {
            0 => Err(Error::Unavailable(format!(
                "the first base at {} is not whole yet",
                self.url
            ))),
            reach => Ok(reach),
        }
    }

    fn foreign(&self, name: &str) -> Error {
        Error::Damaged(format!("{}/{name} is of another backup", self.url))
    }
}
