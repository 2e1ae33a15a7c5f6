//! Write pressure: how the store keeps up.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use super::write_time::{Busy, WriteTime, is_runnable};
use crate::metrics;

/// How long an answer to "would RocksDB delay a write?" is good.
const PRESSURE_AGE: Duration = Duration::from_millis(50);

/// Writes of rows that are told apart. While so many hang, the oldest of them are known, and no other matters.
const APPLYING_MAX: usize = 8;

/// How the store keeps up, for whoever asks.
pub(super) struct Pressure {
    since: Instant,
    pub(super) queued_bytes: AtomicUsize,
    /// The commit under way.
    pub(super) committing: [WriteTime; 1],
    /// As `committing`, of writes of rows. Several shards apply at a time, so each write has a place of its own.
    pub(super) applying: [WriteTime; APPLYING_MAX],
    sampled: AtomicU64,
    delayed: AtomicBool,
    /// When the disk was last asked for its room, doubled, plus one if it was full; 0: never.
    room: AtomicU64,
}

impl Pressure {
    pub(super) fn new() -> Self {
        Self {
            since: Instant::now(),
            queued_bytes: AtomicUsize::new(0),
            committing: Default::default(),
            applying: Default::default(),
            sampled: AtomicU64::new(0),
            delayed: AtomicBool::new(false),
            room: AtomicU64::new(0),
        }
    }

    fn now(&self) -> u64 {
        // Microseconds of more than half a million years do not fit; zero means "none".
        u64::try_from(self.since.elapsed().as_micros())
            .unwrap_or(u64::MAX)
            .max(1)
    }

    /// A write that may hang has begun on this thread, and is noted in a free one of these places; it ends when the guard
    /// is dropped.
    pub(super) fn busy<'a>(&self, places: &'a [WriteTime]) -> Busy<'a> {
        WriteTime::begin(places, self.now())
    }

    /// How long the disk has held up the slowest write under way; zero: none is.
    pub(super) fn stalled(&self) -> Duration {
        let (now, places) = (self.now(), self.committing.iter().chain(&self.applying));
        let blocked = places.map(|place| place.blocked(now, is_runnable));
        blocked.max().unwrap_or_default()
    }

    /// Whether the disk has too little room, by an answer that is not older than [`PRESSURE_AGE`]. Threads that find none
    /// all ask: one that has begun to may be off its processor for long.
    pub(super) fn full(&self, has_room: impl FnOnce() -> bool) -> bool {
        let (now, known) = (self.now(), self.room.load(Ordering::Relaxed));
        if known != 0 && now.saturating_sub(known / 2) <= PRESSURE_AGE.as_micros() as u64 {
            return known % 2 == 1;
        }
        let full = !has_room();
        let answer = 2 * now + u64::from(full);
        let former = self.room.fetch_max(answer, Ordering::Relaxed);
        if former < answer && (former % 2 == 1) != full {
            metrics::full(full);
        }
        full
    }

    pub(super) fn delayed(&self, sample: impl FnOnce() -> bool) -> bool {
        let (now, sampled) = (self.now(), self.sampled.load(Ordering::Relaxed));
        let old = now.saturating_sub(sampled) > PRESSURE_AGE.as_micros() as u64;
        if old
            && self
                .sampled
                .compare_exchange(sampled, now, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        {
            let delayed = sample();
            if self.delayed.swap(delayed, Ordering::Relaxed) != delayed {
                metrics::pressed(delayed);
            }
        }
        self.delayed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_noticed_while_another_thread_asks_about_it() {
        let pressure = Pressure::new();
        let first = pressure.full(|| {
            assert!(pressure.full(|| false));
            false
        });
        assert!(first);
    }
}
