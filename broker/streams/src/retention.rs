//! Retention: the oldest records of a part are deleted as one range, when they are too old or their stream is too
//! large. A stream is looked at only after it has changed, and at the time when its oldest record or digest expires.

use std::collections::{BTreeMap, BTreeSet};

use super::StreamsService;
use super::sizes::size_of_part;
use heronry_broker_engine::engine::streams::{Mark, Part, PartId};
use heronry_broker_engine::engine::{Event, Io, Output};
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::link::streams::{Size, Stream, WhenFull};
use heronry_rows::{Rows, RowsError};

/// Parts that one tick looks at, and those of them that it cuts.
const PARTS_PER_TICK: usize = 256;
const CUTS_PER_TICK: usize = 16;

/// Expired records wait for a sixteenth of their age within these bounds, so that one range deletion takes many.
const DELAY: (u64, u64) = (SECOND, 600 * SECOND);

/// Ticks for which a stream that is too large loses no record that is younger than the estimate for all parts.
const CAREFUL_TICKS: u32 = 4;

/// What retention remembers of the streams of a shard.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// When a record of a stream has to be deleted for its age, with the stream's id.
    deadlines: BTreeSet<(u64, u64)>,
    deadline_of: BTreeMap<u64, u64>,
    /// For how many ticks the streams that are too large have been so.
    too_large_for: BTreeMap<u64, u32>,
    /// When digests expire next, for the streams that have some.
    digests_due: BTreeMap<u64, u64>,
}

/// The records to delete from a part: so many bytes of the oldest, and none after a time.
struct Cut {
    part: Part,
    bytes: u64,
    through: u64,
    /// For metrics.
    cause: &'static str,
}

impl Retention {
    pub(super) fn forget(&mut self, stream: u64) {
        self.set_deadline(stream, None);
        self.too_large_for.remove(&stream);
        self.digests_due.remove(&stream);
    }

    fn set_deadline(&mut self, stream: u64, deadline: Option<u64>) {
        if let Some(former) = self.deadline_of.remove(&stream) {
            self.deadlines.remove(&(former, stream));
        }
        self.deadline_of.extend(deadline.map(|at| (stream, at)));
        self.deadlines.extend(deadline.map(|at| (at, stream)));
    }
}

impl StreamsService<'_> {
    /// Looks at the streams that have changed or are due.
    pub(super) fn retain(&mut self, io: &mut Io<'_>) {
        let due = self.streams.retention.deadlines.range(..=(io.now.0, u64::MAX));
        for stream in Vec::from_iter(due.take(PARTS_PER_TICK).map(|(_, stream)| *stream)) {
            self.streams.retention.set_deadline(stream, None);
            self.look_again(stream);
        }
        let changed = self.engine.parts_mut().take_changed(PARTS_PER_TICK);
        let (mut ids, mut cuts) = (Vec::with_capacity(changed.len()), 0);
        for PartId { stream: id, .. } in changed {
            if cuts >= CUTS_PER_TICK {
                self.look_again(id);
            } else if !ids.contains(&id) {
                ids.push(id);
                cuts += self.retain_stream(id, io);
                for part in Vec::from_iter(self.engine.parts().of(id).map(|part| part.id)) {
                    self.index(part, io);
                }
            }
        }
        self.share_sizes(&ids, io);
    }

    fn look_again(&mut self, stream: u64) {
        let id = self.engine.parts().own(stream);
        self.engine.parts_mut().note_change(id);
    }

    /// Returns the number of cuts.
    fn retain_stream(&mut self, id: u64, io: &mut Io<'_>) -> usize {
        let Some(stream) = self.stream_by_id(id).cloned() else {
            return 0;
        };
        let parts = Vec::from_iter(self.engine.parts().of(id).cloned());
        let is_due = |part: &&Part| deadline(&stream, part).is_some_and(|at| at <= io.now.0);
        let expired = parts.iter().filter(is_due).map(|part| Cut {
            part: part.clone(),
            bytes: u64::MAX,
            through: io.now.0.saturating_sub(stream.max_age.saturating_mul(SECOND)),
            cause: "expired",
        });
        let mut cuts = Vec::from_iter(expired);
        if !cuts.is_empty() {
            // The sizes are others afterwards.
            self.look_again(id);
        } else if stream.max_bytes > 0 {
            cuts = match stream.when_full() {
                WhenFull::DropOldest => self.oldest(&stream, parts),
                WhenFull::Refuse => self.consumed(&stream, parts, io),
            };
        }
        cuts.retain(|cut| cut.bytes > 0 && (1..=cut.through).contains(&cut.part.first_at));
        for cut in &cuts {
            let end = cut.end(io.rows);
            match end.and_then(|end| self.engine.cut_part(cut.part.id, end, io)) {
                Ok(records) => io.out.push(Output::Count(Event::Stream(cut.cause, records))),
                Err(error) => tracing::error!(%error, "records of a stream cannot be deleted"),
            }
        }
        let known = self
            .streams
            .retention
            .digests_due
            .remove(&id)
            .filter(|at| *at > io.now.0);
        let digests_due = known.or_else(|| self.engine.expire_digests(&stream, io));
        self.streams
            .retention
            .digests_due
            .extend(digests_due.map(|at| (id, at)));
        let deadlines = self.engine.parts().of(id);
        let next = deadlines
            .filter_map(|part| deadline(&stream, part))
            .chain(digests_due)
            .min();
        self.streams.retention.set_deadline(id, next);
        cuts.len()
    }

    /// This shard's share of the oldest records of a stream that is too large. A sixteenth of its bound becomes free,
    /// and up to another where a part has older records than those that other parts have lost.
    ///
    /// Every shard estimates the time up to which all parts together have that much. Where records are spread so
    /// unevenly that a few ticks do not mend the estimate, the bound counts for more than the order between parts.
    fn oldest(&mut self, stream: &Stream, parts: Vec<Part>) -> Vec<Cut> {
        let sizes = Vec::from_iter(self.sizes_of(stream.id));
        let total: u64 = sizes.iter().map(|size| size.bytes).sum();
        let (max, too_large_for) = (stream.max_bytes, &mut self.streams.retention.too_large_for);
        let (horizon, through) = if total > max {
            let ticks = too_large_for.entry(stream.id).or_default();
            *ticks = ticks.saturating_add(1);
            let horizon = horizon(&sizes, total - (max - max / 16));
            let through = if *ticks <= CAREFUL_TICKS { horizon } else { u64::MAX };
            self.look_again(stream.id);
            (horizon, through)
        } else {
            too_large_for.remove(&stream.id);
            // Other shards may have made room before this one has heard of the need.
            let deleted = sizes.iter().map(|size| size.floor_at).max().unwrap_or(0);
            if total <= max - max / 8 || !parts.iter().any(|part| (1..=deleted).contains(&part.first_at)) {
                return Vec::new();
            }
            (horizon(&sizes, total - (max - max / 8)), deleted)
        };
        let cut = |part: Part| Cut {
            bytes: bytes_through(&size_of_part(&part), horizon),
            part,
            through,
            cause: "dropped",
        };
        parts.into_iter().map(cut).collect()
    }

    /// The records that all consumers are done with, of a stream that would soon refuse. They go from seven eighths of
    /// its bound on, down to three quarters, so that it refuses nothing while its consumers keep up.
    fn consumed(&mut self, stream: &Stream, parts: Vec<Part>, io: &Io<'_>) -> Vec<Cut> {
        let (total, max) = (
            self.sizes_of(stream.id).map(|size| size.bytes).sum::<u64>(),
            stream.max_bytes,
        );
        let catalogs = self.engine.catalogs();
        let definition = parts
            .first()
            .and_then(|part| catalogs.definition(&part.domain, &part.stream));
        let Some(definition) = definition.filter(|it| total > max - max / 8 && !it.consumers.is_empty()) else {
            return Vec::new();
        };
        let consumers = Vec::from_iter(definition.consumers.values().cloned());
        self.look_again(stream.id);
        let excess = total - (max - max / 4);
        let cut = |part: Part| Cut {
            // The parts that have most may be those whose consumers are behind.
            bytes: if total < max {
                share(excess, part.bytes(), total)
            } else {
                excess
            },
            through: (consumers.iter().map(|it| self.written_position(part.id, it, io)).min()).unwrap_or(0),
            part,
            cause: "consumed",
        };
        parts.into_iter().map(cut).collect()
    }
}

impl Cut {
    /// The last record to delete, found by bisection. It may take an eighth more than was asked for.
    fn end(&self, rows: &dyn Rows) -> Result<Mark, RowsError> {
        let wanted = self.part.floor.bytes.saturating_add(self.bytes);
        let (mut too_early, mut end) = (self.part.first_at - 1, self.part.mark_at(rows, self.through)?);
        while end.bytes > wanted.saturating_add(self.bytes / 8) && end.at > too_early + 1 {
            let middle = too_early.midpoint(end.at);
            match self.part.mark_at(rows, middle)? {
                mark if mark.bytes >= wanted => end = mark,
                _ => too_early = middle,
            }
        }
        Ok(end)
    }
}

/// When the oldest record of a part has to be deleted for its age.
fn deadline(stream: &Stream, part: &Part) -> Option<u64> {
    let age = stream.max_age.saturating_mul(SECOND);
    let delay = (age / 16).clamp(DELAY.0, DELAY.1);
    (age > 0 && part.first_at > 0).then(|| part.first_at.saturating_add(age).saturating_add(delay))
}

/// The earliest time up to which parts of these sizes have so many bytes together, as an estimate.
fn horizon(sizes: &[Size], bytes: u64) -> u64 {
    let (mut too_early, mut horizon) = (0, sizes.iter().map(|size| size.last_at).max().unwrap_or(0));
    while horizon > too_early + 1 {
        let middle = too_early.midpoint(horizon);
        match sizes.iter().map(|size| bytes_through(size, middle)).sum::<u64>() >= bytes {
            true => horizon = middle,
            false => too_early = middle,
        }
    }
    horizon
}

/// The bytes that a part has up to a time, if its records are spread evenly between its first and its last.
fn bytes_through(size: &Size, time: u64) -> u64 {
    let span = size.last_at.saturating_sub(size.first_at) + 1;
    share(size.bytes, (time + 1).saturating_sub(size.first_at).min(span), span)
}

/// The fraction `part` of `whole` of an amount, rounded up.
fn share(amount: u64, part: u64, whole: u64) -> u64 {
    let share = (u128::from(amount) * u128::from(part)).div_ceil(whole.max(1).into());
    u64::try_from(share).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(bytes: u64, first_at: u64, last_at: u64) -> Size {
        Size {
            stream: 1,
            bytes,
            first_at,
            last_at,
            floor_at: 0,
        }
    }

    #[test]
    fn the_oldest_parts_have_to_make_the_room() {
        let sizes = [
            size(100, 1, 100),
            size(0, 0, 0),
            size(1000, 201, 300),
            size(1000, 251, 350),
        ];
        let shares = |bytes| sizes.map(|size| bytes_through(&size, horizon(&sizes, bytes)));
        assert_eq!(shares(50), [50, 0, 0, 0]);
        assert_eq!(shares(300), [100, 0, 200, 0]);
        assert_eq!(shares(800), [100, 0, 600, 100]);
        assert_eq!(shares(5000), [100, 0, 1000, 1000]);
    }
}
