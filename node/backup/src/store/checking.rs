//! Whether a continuous backup is whole: by reading every object, or by listing those that its newest mark needs.

use std::ops::RangeInclusive;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_cluster::decode_batches;
use object_store::path::Path;

use super::{
    Base, FOLDER_SEGMENTS, Head, LOG, Object, Store, base_folder, log_folder, part_name, reading::AHEAD, segment_name,
};
use crate::{Error, Result, written};

/// What a continuous backup has.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// Its newest head.
    pub last: Head,
    /// The times that can be restored, the oldest first.
    pub times: Vec<RangeInclusive<u64>>,
    /// The objects that were read.
    pub objects: u64,
    /// Whether the store has lost objects within the time that is kept, and the cluster has written a new base since.
    pub has_replaced_loss: bool,
}

/// A check on its way from the oldest segment to the newest.
#[derive(Default)]
struct Check {
    found: Checked,
    /// The first that was met.
    damage: Option<String>,
    /// Whether damage follows a time that can be restored.
    has_time_before_damage: bool,
    /// The lowest number of a base that nothing damaged follows.
    whole_from: u64,
    /// The last segment and the last mark since then.
    before: Option<Head>,
    mark: Head,
}

impl Store {
    /// Reads every object that is kept, and calls `count` for each.
    ///
    /// # Errors
    /// For the first that is missing or damaged, with the times that are left. A loss that the cluster has made
    /// up for with a new base is a gap like any other.
    pub async fn check(&self, count: impl Fn()) -> Result<Checked> {
        loop {
            let Check {
                found,
                damage,
                has_time_before_damage,
                ..
            } = self.read_all(&count).await?;
            let Some(damage) = damage else { return Ok(found) };
            // Retention may have passed the reading.
            if !self.last().await.is_ok_and(|last| last.floor > found.last.floor) {
                let times = found
                    .times
                    .iter()
                    .map(|it| format!("{} to {}", written(*it.start()), written(*it.end())));
                return Err(Error::Damaged(match Vec::from_iter(times).join(", ") {
                    none if none.is_empty() => damage,
                    times if !has_time_before_damage => format!("{damage}; {times} can be restored"),
                    times => {
                        format!("{damage}; {times} can be restored, a time before the damage with --without-later")
                    }
                }));
            }
        }
    }

    /// An object that the newest mark needs and that is gone. Each turn lists the base, and another folder of segments.
    pub(crate) async fn lacking(&self, last: &Head, turn: u64) -> Result<Option<String>> {
        let Some(base) = last.base else { return Ok(None) };
        let first = base.after / FOLDER_SEGMENTS;
        let from = (first + turn % (last.number / FOLDER_SEGMENTS - first + 1)) * FOLDER_SEGMENTS;
        let part = self.lacking_part(base).await?;
        let mut needed = from.max(base.after + 1)..=last.number.min(from + FOLDER_SEGMENTS - 1);
        let segment = needed.find(absent(self.numbered(&log_folder(from).into()).await?));
        Ok(part
            .map(|part| part_name(base.after, part))
            .or_else(|| segment.map(segment_name)))
    }

    /// The first part of a base that is gone.
    pub(super) async fn lacking_part(&self, base: Base) -> Result<Option<u64>> {
        Ok((0..base.parts).find(absent(self.numbered(&base_folder(base.after).into()).await?)))
    }

    async fn read_all(&self, count: &impl Fn()) -> Result<Check> {
        let (end, mut check) = (self.end().await?, Check::default());
        check.found.last = self.readable_head(end).await?;
        self.reach_of(&check.found.last)?;
        let mut next = check.found.last.floor.max(1);
        check.whole_from = next;
        for (_, folder) in self.numbered(&LOG.into()).await? {
            let mut listed = self.numbered(&folder).await?;
            listed.retain(|(number, _)| {
                (next..=end).contains(number) && check.found.last.replaced_loss(*number).is_none()
            });
            let read = |(number, _)| async move { (number, self.segment(number).await) };
            let mut segments = stream::iter(listed).map(read).buffered(AHEAD);
            while let Some((number, segment)) = segments.next().await {
                if number > next {
                    check.skip(self, next, number - 1)?;
                }
                if let Err(error) = check.take(self, segment, count).await {
                    check.note(error, number)?;
                }
                next = number + 1;
            }
        }
        Ok(check)
    }
}

impl Check {
    /// Goes on behind a damaged segment. Any other error ends the check.
    fn note(&mut self, error: Error, number: u64) -> Result<()> {
        let Error::Damaged(damage) = error else {
            return Err(error);
        };
        self.damage.get_or_insert(damage);
        self.has_time_before_damage |= !self.found.times.is_empty();
        (self.whole_from, self.before, self.mark) = (number, None, Head::default());
        Ok(())
    }

    /// Goes on behind segments that are missing or given up. They are no damage if the cluster has replaced them all. If no
    /// time precedes them, it is enough that it has replaced some: the store was emptied.
    fn skip(&mut self, store: &Store, first: u64, last: u64) -> Result<()> {
        let Checked { last: head, times, .. } = &self.found;
        let is_replaced = match times.is_empty() {
            true => head
                .losses
                .iter()
                .any(|loss| (first..=last).contains(&loss.last) && head.replaced_loss(loss.last).is_some()),
            false => head.replaced_loss(first).is_some_and(|loss| loss.last == last),
        };
        if !is_replaced {
            return self.note(store.missing(&segment_name(first)), last);
        }
        self.found.has_replaced_loss = true;
        (self.whole_from, self.before, self.mark) = (last, None, Head::default());
        Ok(())
    }

    async fn take(&mut self, store: &Store, segment: Result<Object>, count: &impl Fn()) -> Result<()> {
        let Object { head, writes } = segment?;
        decode_batches(writes)?;
        if head.series != head.number && self.before.as_ref().is_some_and(|before| !head.is_of_series(before)) {
            return Err(store.foreign(&segment_name(head.number)));
        }
        if let Some(base) = head
            .base
            .filter(|base| head.reach == head.number && base.after >= self.whole_from)
        {
            if self.mark.base != head.base {
                let mut parts = store.writes((0..base.parts).map(|part| part_name(base.after, part)), &head);
                while parts.try_next().await?.is_some() {
                    count();
                }
                self.found.objects += base.parts;
            }
            let known = self.found.times.pop_if(|_| head.is_of_series(&self.mark));
            let from = match (known, head.pause_after(self.mark.number)) {
                (Some(times), Some(pause)) => {
                    self.found.times.push(*times.start()..=pause.from);
                    head.time
                }
                (known, _) => known.map_or(head.time, |times| *times.start()),
            };
            self.found.times.push(from..=head.time);
            self.mark = head.clone();
        }
        (self.before, self.found.objects) = (Some(head), self.found.objects + 1);
        count();
        Ok(())
    }
}

/// Tells whether a number is not in a sorted list.
fn absent(listed: Vec<(u64, Path)>) -> impl Fn(&u64) -> bool {
    move |number| listed.binary_search_by_key(number, |it| it.0).is_err()
}
