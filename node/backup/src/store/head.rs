//! The content of a segment or of a part of a base. These messages are in stores, so their numbers are never reused.

use bytes::Bytes;
use heronry_proto::backup::LogCursor;

use crate::secrets::Secrets;

/// The fenced clusters that a head remembers.
const FENCED_MAX: usize = 64;

/// The losses that a head remembers. An older one counts as damage again.
const LOSSES_MAX: usize = 32;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Object {
    /// In a base, only `cluster` and `series` are set.
    #[prost(message, required, tag = "1")]
    pub(crate) head: Head,
    /// A `heronry.log.v1.Entry`.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) writes: Bytes,
}

/// The state of a backup after one segment. Times are microseconds since 1970.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Head {
    /// Of its segment, from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The id of the cluster that has the path.
    #[prost(string, tag = "2")]
    pub cluster: String,
    /// What operators call that.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The segment since which no write is missing.
    #[prost(uint64, tag = "4")]
    pub(crate) series: u64,
    /// Of the last mark, or of the beginning of the series. It never falls.
    #[prost(uint64, tag = "5")]
    pub time: u64,
    /// The newest whole base of the series.
    #[prost(message, optional, tag = "6")]
    pub(crate) base: Option<Base>,
    /// The last segment that ends at a mark and has a base, and its time; 0 before the first.
    #[prost(uint64, tag = "7")]
    pub(crate) reach: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) reach_time: u64,
    /// Segments and bases below this number may be deleted.
    #[prost(uint64, tag = "9")]
    pub(crate) floor: u64,
    /// Up to where the shards are shipped, in their order. None: the series has yet to begin.
    #[prost(message, repeated, tag = "10")]
    pub(crate) cursors: Vec<LogCursor>,
    /// The number of the last change of bans that is shipped.
    #[prost(uint64, tag = "11")]
    pub(crate) bans: u64,
    /// The number of shards at the founding.
    #[prost(uint32, tag = "12")]
    pub founded: u32,
    /// Their number now.
    #[prost(uint32, tag = "13")]
    pub shards: u32,
    /// What a cluster that takes the rows must be at.
    #[prost(uint32, tag = "14")]
    pub feature_level: u32,
    /// The configured domains.
    #[prost(string, repeated, tag = "15")]
    pub domains: Vec<String>,
    /// The highest term and the latest stamp of any shard.
    #[prost(uint64, tag = "16")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "17")]
    pub(crate) at: u64,
    #[prost(message, required, tag = "18")]
    pub(crate) secrets: Secrets,
    /// [`Base::after`] of the newest whole base in any series.
    #[prost(uint64, tag = "19")]
    pub(crate) last_base: u64,
    /// The last segment with writes.
    #[prost(uint64, tag = "20")]
    pub(crate) last_change: u64,
    /// As in `heronry.backup.v1.Status`.
    #[prost(uint64, tag = "21")]
    pub(crate) gap_from: u64,
    #[prost(uint64, tag = "22")]
    pub(crate) gap_until: u64,
    /// The standby that has asked the cluster to hand over.
    #[prost(string, optional, tag = "23")]
    pub(crate) successor: Option<String>,
    /// The cluster has stopped before this mark.
    #[prost(bool, tag = "24")]
    pub(crate) is_last: bool,
    /// The clusters that have had the path.
    #[prost(string, repeated, tag = "25")]
    pub(crate) fenced: Vec<String>,
    /// The oldest first.
    #[prost(message, repeated, tag = "26")]
    pub(crate) losses: Vec<Loss>,
    /// The last one. The mark before it has the one before.
    #[prost(message, optional, tag = "27")]
    pub(crate) pause: Option<Pause>,
}

/// The last segments of a series, which the cluster has given up because the store has lost some of them, or their base.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Loss {
    #[prost(uint64, tag = "1")]
    pub(crate) first: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) last: u64,
}

/// A time in which rows changed and no mark was taken, as while the store hung. No write is missing, but no mark has the rows
/// of that time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Pause {
    /// The segment of the mark before it.
    #[prost(uint64, tag = "1")]
    pub(crate) mark: u64,
    /// Until when that mark had the current rows.
    #[prost(uint64, tag = "2")]
    pub(crate) from: u64,
    /// The time of the next mark.
    #[prost(uint64, tag = "3")]
    pub(crate) until: u64,
}

/// All rows, each as of some moment after a segment.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Base {
    /// That segment, which names the base.
    #[prost(uint64, tag = "1")]
    pub(crate) after: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) parts: u64,
    /// When it was begun.
    #[prost(uint64, tag = "3")]
    pub(crate) time: u64,
}

impl Head {
    /// That of a next segment that changes nothing.
    pub(crate) fn next(&self) -> Self {
        Self {
            number: self.number + 1,
            ..self.clone()
        }
    }

    /// That of a next segment which is no sequel of this one.
    pub(crate) fn next_series(&self, now: u64) -> Self {
        Self {
            series: self.number + 1,
            time: now.max(self.time + 1000),
            base: None,
            cursors: Vec::new(),
            gap_from: self.reach_time,
            gap_until: 0,
            ..self.next()
        }
    }

    /// That of the segment by which a cluster takes the path.
    pub(crate) fn fence(&self, cluster: String, now: u64) -> Self {
        let formers = std::iter::once(&self.cluster).chain(&self.fenced);
        Self {
            fenced: formers.filter(|it| **it != cluster).take(FENCED_MAX).cloned().collect(),
            cluster,
            successor: None,
            is_last: false,
            ..self.next_series(now)
        }
    }

    /// Notes that its segments from this one on are lost. A new series has to follow.
    pub(crate) fn give_up_from(&mut self, first: u64) {
        self.losses.retain(|loss| (self.floor..first).contains(&loss.last));
        self.losses.drain(..self.losses.len().saturating_sub(LOSSES_MAX - 1));
        self.losses.push(Loss {
            first,
            last: self.number,
        });
    }

    /// The loss that has a segment, if a later base has made up for it.
    pub(crate) fn replaced_loss(&self, segment: u64) -> Option<Loss> {
        let has = |loss: &Loss| (loss.first..=loss.last).contains(&segment) && loss.last < self.last_base;
        self.losses.iter().copied().find(has)
    }

    /// Its pause, if that follows the mark in this segment.
    pub(crate) fn pause_after(&self, mark: u64) -> Option<Pause> {
        self.pause.filter(|pause| pause.mark == mark)
    }

    /// Whether no write is missing between the two.
    pub(crate) fn is_of_series(&self, other: &Self) -> bool {
        (self.series, &self.cluster) == (other.series, &other.cluster)
    }
}
