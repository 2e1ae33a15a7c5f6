//! Vitals: what a node knows of its own state. Pings have their own thread, so they alone do not show that the node
//! works. And a node that was late cannot tell whether the others were silent (docs/decisions/0005-cluster.md).

use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use heronry_storage::Store;
use tokio::time::Instant;

use super::lock;
use crate::metrics;

/// Threads of groups or links that have not taken a turn for so long count as deadlocked.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// The same while the disk hangs: then they wait for it, and cannot hand leaderships over.
const STUCK_ON_DISK_AFTER: Duration = Duration::from_millis(500);

/// A timer that fires so much after its time is late. A throttled cgroup holds a thread up for less.
const LATE_AFTER: Duration = Duration::from_millis(250);

/// The state of this process.
pub(crate) struct Vitals {
    store: Weak<dyn Store>,
    stall_after: Duration,
    times: Mutex<Times>,
}

struct Times {
    /// When the threads of groups and links have last taken a turn.
    turned: Instant,
    /// When the next pings are due; `None`: nobody is pinged.
    due: Option<Instant>,
    /// When this node was last found to be late.
    late: Option<Instant>,
}

impl Vitals {
    pub(crate) fn new(store: &Arc<dyn Store>, stall_after: Duration) -> Self {
        let times = Times {
            turned: Instant::now(),
            due: None,
            late: None,
        };
        Self {
            store: Arc::downgrade(store),
            stall_after,
            times: Mutex::new(times),
        }
    }

    /// The threads of groups and links have taken a turn that was due then.
    pub(crate) fn turned(&self, due: Instant) {
        lock(&self.times).turned = Instant::now();
        if due.elapsed() >= LATE_AFTER {
            metrics::late("groups", due.elapsed());
        }
    }

    /// Pings are due next at that time.
    pub(super) fn pings_at(&self, due: Option<Instant>) {
        let (now, is_stuck) = (Instant::now(), self.is_stuck());
        let mut times = lock(&self.times);
        let former = std::mem::replace(&mut times.due, due);
        let late_by = former.map(|due| now - due).filter(|by| *by >= LATE_AFTER);
        // A node that has promised nothing has no leader either.
        if late_by.is_some() || is_stuck {
            times.late = Some(now);
        }
        drop(times);
        if let Some(by) = late_by {
            metrics::late("liveness", by);
        }
    }

    /// When this node was last late. After a pause it does not matter which thread wakes first.
    pub(crate) fn late_at(&self) -> Option<Instant> {
        let (now, times) = (Instant::now(), lock(&self.times));
        let is_overdue = times.due.is_some_and(|due| now >= due + LATE_AFTER);
        if is_overdue { Some(now) } else { times.late }
    }

    /// Whether this node was late within that time.
    pub(crate) fn was_late(&self, within: Duration) -> bool {
        self.late_at().is_some_and(|at| at.elapsed() < within)
    }

    /// Whether the disk holds up a write for too long.
    pub(crate) fn disk_hangs(&self) -> bool {
        let store = self.store.upgrade();
        store.is_some_and(|store| store.stalled() >= self.stall_after)
    }

    /// Whether the other threads have ceased to work. Such a node neither makes promises nor asks for any.
    pub(crate) fn is_stuck(&self) -> bool {
        let idle = lock(&self.times).turned.elapsed();
        idle >= STUCK_AFTER || (idle >= STUCK_ON_DISK_AFTER && self.disk_hangs())
    }
}

#[cfg(test)]
mod tests {
    use heronry_storage::{MemoryStore, NodeId};
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn threads_that_take_no_turn_are_stuck_after_five_seconds_or_with_their_disk() {
        let disk = MemoryStore::new(NodeId(1));
        let store: Arc<dyn Store> = Arc::new(disk.clone());
        let vitals = Vitals::new(&store, SECOND);
        advance(4 * SECOND).await;
        assert!(!vitals.is_stuck());
        advance(SECOND).await;
        assert!(vitals.is_stuck());
        vitals.turned(Instant::now());
        disk.stall(SECOND);
        assert!(vitals.disk_hangs() && !vitals.is_stuck());
        advance(SECOND).await;
        assert!(vitals.is_stuck());
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_known_before_the_thread_of_pings_has_woken() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new(NodeId(1)));
        let vitals = Vitals::new(&store, SECOND);
        vitals.pings_at(Some(Instant::now() + SECOND));
        advance(SECOND + LATE_AFTER / 2).await;
        assert!(!vitals.was_late(SECOND));
        advance(SECOND).await;
        assert!(vitals.was_late(SECOND));
        vitals.pings_at(None);
        assert!(vitals.was_late(SECOND));
        advance(SECOND).await;
        assert!(!vitals.was_late(SECOND));
    }
}
