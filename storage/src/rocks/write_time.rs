//! Write times: how long the disk holds up a write. The time in which the writer waits for a processor, or the whole
//! process is stopped, says nothing about the disk.
//!
//! Whoever asks about a slow write looks at the state of its thread. `schedstat` would not do: the kernel adds a wait to
//! it only when the wait has ended.

use std::{
    sync::atomic::{AtomicI32, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The least time from one look at a writer to the next, microseconds. A faster write costs no look.
const LOOK_EVERY: u64 = 50_000;

/// The most that one look counts, microseconds. A node looks more often than that unless it is stopped itself.
const LOOK_COUNTS_MAX: u64 = 500_000;

/// A place for one write at a time. It takes no lock, since the thread of liveness reads it.
#[derive(Default)]
pub(super) struct WriteTime {
    /// When the write began or was last looked at, microseconds; 0: the place is free.
    looked: AtomicU64,
    /// Microseconds for which the writer was found blocked.
    blocked: AtomicU64,
    /// The kernel's id of the writer.
    thread: AtomicI32,
}

impl WriteTime {
    /// Notes a write of this thread in a free one of these places. `now` is not 0.
    pub(super) fn begin(places: &[Self], now: u64) -> Busy<'_> {
        thread_local!(static THREAD: i32 = rustix::thread::gettid().as_raw_nonzero().get());
        let takes = |place: &&Self| place.looked.compare_exchange(0, now, Relaxed, Relaxed).is_ok();
        Busy(places.iter().find(takes).inspect(|place| {
            // A look at the write before this one may have ended late.
            place.blocked.store(0, Relaxed);
            place.thread.store(THREAD.with(|thread| *thread), Relaxed);
        }))
    }

    /// How long the write has been blocked so far; zero: there is none.
    pub(super) fn blocked(&self, now: u64, is_runnable: impl FnOnce(i32) -> bool) -> Duration {
        let looked = self.looked.load(Relaxed);
        if looked == 0 {
            return Duration::ZERO;
        }
        let passed = now.saturating_sub(looked);
        if passed >= LOOK_EVERY
            && self.looked.compare_exchange(looked, now, Relaxed, Relaxed).is_ok()
            && !is_runnable(self.thread.load(Relaxed))
        {
            self.blocked.fetch_add(passed.min(LOOK_COUNTS_MAX), Relaxed);
        }
        Duration::from_micros(self.blocked.load(Relaxed))
    }
}

/// Whether a thread of this process runs or waits for a processor (`proc_pid_stat(5)`). Without `/proc` none does.
pub(super) fn is_runnable(thread: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/self/task/{thread}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('R'))
}

/// A write under way. `None`: all places were taken.
pub(super) struct Busy<'a>(Option<&'a WriteTime>);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        if let Some(place) = self.0 {
            place.blocked.store(0, Relaxed);
            place.looked.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TENTH: u64 = 100_000;

    #[test]
    fn only_the_time_in_which_the_writer_is_blocked_counts() {
        let places = [WriteTime::default()];
        let write = WriteTime::begin(&places, TENTH);
        // This thread is the writer, and it runs.
        for tenths in 2..=30 {
            assert_eq!(places[0].blocked(tenths * TENTH, is_runnable), Duration::ZERO);
        }
        let hung = (31..=40).map(|tenths| places[0].blocked(tenths * TENTH, |_| false));
        assert_eq!(hung.max(), Some(Duration::from_secs(1)));
        drop(write);
        assert_eq!(places[0].blocked(41 * TENTH, |_| false), Duration::ZERO);
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let places = [WriteTime::default()];
        let _write = WriteTime::begin(&places, TENTH);
        assert!(places[0].blocked(51 * TENTH, |_| false) < Duration::from_secs(1));
    }

    #[test]
    fn a_write_that_hangs_is_not_hidden_by_those_that_begin_and_end_after_it() {
        let places: [WriteTime; 2] = Default::default();
        let _hangs = WriteTime::begin(&places, TENTH);
        drop([2, 3, 4].map(|tenths| WriteTime::begin(&places, tenths * TENTH)));
        assert_eq!(places[0].blocked(5 * TENTH, |_| false), Duration::from_millis(400));
    }
}
