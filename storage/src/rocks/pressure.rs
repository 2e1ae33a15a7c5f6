//! Write pressure: how the store keeps up.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use crate::metrics;

/// How long an answer to "would RocksDB delay a write?" is good.
const PRESSURE_AGE: Duration = Duration::from_millis(50);

/// Writes of rows that are told apart. While so many hang, the oldest of them are known, and no other matters.
const APPLYING_MAX: usize = 8;

/// How the store keeps up, for whoever asks.
pub(super) struct Pressure {
    since: Instant,
    pub(super) queued_bytes: AtomicUsize,
    /// When the commit under way began, microseconds after `since`; 0: none is.
    pub(super) committing: [AtomicU64; 1],
    /// As `committing`, of writes of rows. Several shards apply at a time, so each write has a place of its own.
    pub(super) applying: [AtomicU64; APPLYING_MAX],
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

    /// A write that may hang has begun, and is noted in a free one of these places; it ends when the guard is dropped.
    pub(super) fn busy<'a>(&self, places: &'a [AtomicU64]) -> Busy<'a> {
        let now = self.now();
        let free = places.iter().find(|place| {
            place
                .compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        });
        Busy(free)
    }

    /// How long the oldest write under way has taken so far; zero: none is.
    pub(super) fn stalled(&self) -> Duration {
        let places = self.committing.iter().chain(&self.applying);
        let oldest = places
            .map(|began| began.load(Ordering::Relaxed))
            .filter(|began| *began > 0)
            .min();
        oldest.map_or(Duration::ZERO, |began| {
            Duration::from_micros(self.now().saturating_sub(began))
        })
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

/// A write under way. `None`: all places were taken.
pub(super) struct Busy<'a>(Option<&'a AtomicU64>);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        if let Some(place) = self.0 {
            place.store(0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;

    const MOMENT: Duration = Duration::from_millis(2);

    #[test]
    fn a_full_disk_is_noticed_while_another_thread_asks_about_it() {
        let pressure = Pressure::new();
        let first = pressure.full(|| {
            assert!(pressure.full(|| false));
            false
        });
        assert!(first);
    }

    #[test]
    fn a_write_that_hangs_is_not_hidden_by_those_that_begin_and_end_after_it() {
        let pressure = Pressure::new();
        assert_eq!(pressure.stalled(), Duration::ZERO);
        let hangs = pressure.busy(&pressure.applying);
        sleep(MOMENT);
        let others: Vec<_> = (0..2 * APPLYING_MAX)
            .map(|_| pressure.busy(&pressure.applying))
            .collect();
        assert!(pressure.stalled() >= MOMENT);
        drop(others);
        assert!(pressure.stalled() >= MOMENT);
        drop(hangs);
        assert_eq!(pressure.stalled(), Duration::ZERO);
    }
}
