//! The scheduler of large jobs, such as fan-outs, backlogs and scans (`docs/decisions/0057-large-jobs.md`). Their slices
//! take turns, and other work comes between them.

use std::cell::Cell;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use heronry_rows::{Key, Rows, RowsError, Value};
use metrics::counter;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// For how long large jobs go on before they give way again: at least, and at most.
const QUANTUM: (Duration, Duration) = (Duration::from_micros(150), Duration::from_millis(20));

/// A slice that takes longer waits for a disk or a busy shard, and the next one begins beside it.
const TURN_MAX: Duration = Duration::from_millis(2);

/// A slice that has waited so long runs without a turn, since many jobs at once are no longer background.
const WAIT_MAX: Duration = Duration::from_millis(25);

/// The share of large jobs in a thread's time: after giving way, they go on for half as long as the others have taken.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Share {
    /// The end of the present quantum.
    until: Option<Instant>,
}

impl Share {
    /// Whether the quantum is over.
    pub(crate) fn is_used_up(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() >= until)
    }

    /// Lets other threads and tasks run, and begins the next quantum.
    pub(crate) async fn give_way(&mut self) {
        let began = Instant::now();
        // Under `SCHED_BATCH` a thread that has woken would wait for the kernel's next tick.
        std::thread::yield_now();
        tokio::task::yield_now().await;
        *self = Self::after_others(began);
    }

    /// The next quantum, when others have run since this time.
    fn after_others(began: Instant) -> Self {
        let now = Instant::now();
        let until = Some(now + ((now - began) / 2).clamp(QUANTUM.0, QUANTUM.1));
        Self { until }
    }
}

/// The rows of a slice that has a thread of its own. It lets other threads run between its quanta, since a slice is
/// much longer than one.
pub(crate) struct YieldingRows<'a>(&'a dyn Rows, Cell<Share>);

impl<'a> YieldingRows<'a> {
    pub(crate) fn new(rows: &'a dyn Rows) -> Self {
        Self(rows, Cell::new(Share::after_others(Instant::now())))
    }

    fn in_turn(&self) -> &dyn Rows {
        if self.1.get().is_used_up() {
            let began = Instant::now();
            std::thread::yield_now();
            self.1.set(Share::after_others(began));
        }
        self.0
    }
}

impl Rows for YieldingRows<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        self.in_turn().row(key)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.in_turn().scan(prefix, from, limit)
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.in_turn().scan_back(prefix, before, limit)
    }
}

/// Gives turns to the slices of all shards of a process.
#[derive(Debug)]
pub(crate) struct Scheduler {
    /// Each runs one slice at a time, the longest waiting first. A job has at most one slice waiting.
    lanes: Box<[Mutex<Share>]>,
    next: AtomicUsize,
}

impl Scheduler {
    /// A scheduler for shards that have so many threads.
    pub(crate) fn new(threads: usize) -> Self {
        Self {
            lanes: (0..threads.max(1)).map(|_| Mutex::default()).collect(),
            next: AtomicUsize::new(0),
        }
    }

    /// Runs a slice in its turn.
    pub(crate) async fn run<T>(&self, slice: impl Future<Output = T>) -> T {
        let mut slice = pin!(slice);
        let lane = &self.lanes[self.next.fetch_add(1, Ordering::Relaxed) % self.lanes.len()];
        if let Ok(mut share) = timeout(WAIT_MAX, lane.lock()).await {
            counter!("heronry_shard_slices_total", "turn" => "taken").increment(1);
            if share.is_used_up() {
                share.give_way().await;
            }
            if let Ok(result) = timeout(TURN_MAX, &mut slice).await {
                return result;
            }
        } else {
            counter!("heronry_shard_slices_total", "turn" => "missed").increment(1);
        }
        slice.await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{advance, sleep};

    use super::*;

    /// When each of so many slices of that length begins, in milliseconds.
    async fn beginnings(threads: usize, slices: usize, length: u64) -> Vec<u128> {
        let (scheduler, start) = (Scheduler::new(threads), Instant::now());
        let slice = || async {
            let began = start.elapsed().as_millis();
            sleep(Duration::from_millis(length)).await;
            began
        };
        join_all((0..slices).map(|_| scheduler.run(slice()))).await
    }

    #[tokio::test(start_paused = true)]
    async fn each_thread_has_one_slice_at_a_time() {
        assert_eq!(beginnings(1, 4, 1).await, [0, 1, 2, 3]);
        assert_eq!(beginnings(2, 4, 1).await, [0, 0, 1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_hangs_keeps_no_turn() {
        assert_eq!(beginnings(1, 3, 60_000).await, [0, 2, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_of_jobs_waits_no_longer_than_a_few() {
        assert_eq!(beginnings(1, 1000, 1).await.into_iter().max(), Some(25));
    }

    #[tokio::test(start_paused = true)]
    async fn large_jobs_get_half_as_much_time_as_others_have_taken() {
        let mut share = Share::default();
        tokio::join!(share.give_way(), advance(Duration::from_millis(10)));
        advance(Duration::from_millis(4)).await;
        assert!(!share.is_used_up());
        advance(Duration::from_millis(1)).await;
        assert!(share.is_used_up());
    }
}
