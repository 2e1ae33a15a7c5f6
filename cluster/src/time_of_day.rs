//! The time of day: a machine's own, unless that has left the time of most cores (docs/decisions/0053-bad-days.md).
//!
//! A clock is described by its *base*: what it shows, less what this process's monotonic clock shows. A base changes
//! only when the clock is set or drifts, so a step of the machine's clock is seen at the first reading after it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, LazyLock, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use heronry_storage::NodeId;
use tokio::time::Instant;

/// For how long a reading of another node's clock counts.
const READING_LASTS: Duration = Duration::from_secs(15);

/// Clocks that are this close to the agreed time give no reason to look at the others, in microseconds.
const CLOSE: u64 = 500_000;

/// The correction of a machine's clock. It changes nothing until the cores of a cluster have agreed.
#[derive(Debug)]
pub struct TimeOfDay {
    origin: Instant,
    /// The base of most cores, in microseconds; 0: none.
    agreed: AtomicI64,
    /// The microseconds by which the machine's clock may differ from it.
    skew_max: AtomicU64,
}

/// The comparison of a node's clock with those of the others.
pub(crate) struct Clocks {
    me: NodeId,
    machine: Box<dyn Fn() -> SystemTime + Send + Sync>,
    time: Arc<TimeOfDay>,
    others: Mutex<Others>,
}

#[derive(Default)]
struct Others {
    cores: BTreeSet<NodeId>,
    /// The base of each node, and when it was read.
    bases: BTreeMap<NodeId, (i64, Instant)>,
}

impl Default for TimeOfDay {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
            agreed: AtomicI64::new(0),
            skew_max: AtomicU64::new(u64::MAX),
        }
    }
}

impl TimeOfDay {
    /// That of this process's machine.
    pub fn of_process() -> &'static Arc<Self> {
        static OWN: LazyLock<Arc<TimeOfDay>> = LazyLock::new(Arc::default);
        &OWN
    }

    /// The time by which this process judges deadlines.
    pub fn now() -> SystemTime {
        Self::of_process().corrected(SystemTime::now())
    }

    /// The time of day while the machine's clock shows `shown`.
    pub fn corrected(&self, shown: SystemTime) -> SystemTime {
        match self.agreed.load(Relaxed) {
            0 => shown,
            agreed if self.are_near(agreed, self.base(micros(shown))) => shown,
            agreed => UNIX_EPOCH + Duration::from_micros(agreed.max(0).cast_unsigned()) + self.origin.elapsed(),
        }
    }

    fn base(&self, shown: i64) -> i64 {
        shown.saturating_sub(self.origin.elapsed().as_micros() as i64)
    }

    fn are_near(&self, one: i64, other: i64) -> bool {
        one.abs_diff(other) <= self.skew_max.load(Relaxed)
    }
}

impl Clocks {
    pub(crate) fn new(
        me: NodeId,
        time: Arc<TimeOfDay>,
        skew_max: Duration,
        machine: impl Fn() -> SystemTime + Send + Sync + 'static,
    ) -> Self {
        time.skew_max
            .store(skew_max.as_micros().try_into().unwrap_or(u64::MAX), Relaxed);
        Self {
            me,
            machine: Box::new(machine),
            time,
            others: Mutex::default(),
        }
    }

    /// What the machine's clock shows, in microseconds since the Unix epoch.
    pub(crate) fn shown(&self) -> i64 {
        micros((self.machine)())
    }

    /// The corrected time.
    pub(crate) fn now(&self) -> SystemTime {
        self.time.corrected((self.machine)())
    }

    /// Names the nodes whose majority has the right time.
    pub(crate) fn set_cores(&self, cores: BTreeSet<NodeId>) {
        if cores.iter().all(|core| *core == self.me) {
            self.time.agreed.store(0, Relaxed);
        }
        self.others().cores = cores;
    }

    /// Takes what the clock of another node has shown a moment ago.
    pub(crate) fn heard(&self, node: NodeId, shown: i64) {
        let (base, own, mut others) = (self.time.base(shown), self.time.base(self.shown()), self.others());
        others.bases.insert(node, (base, Instant::now()));
        let agreed = self.time.agreed.load(Relaxed);
        if !others.cores.contains(&node) || base.abs_diff(agreed).max(own.abs_diff(agreed)) <= CLOSE {
            return;
        }
        let all = self.bases(&mut others).into_iter();
        let mut bases = Vec::from_iter(all.filter_map(|(node, base)| others.cores.contains(&node).then_some(base)));
        bases.sort_unstable();
        // Any majority that agrees includes the median.
        let Some(&median) = bases.get(bases.len() / 2) else {
            return;
        };
        if bases.iter().filter(|base| self.time.are_near(**base, median)).count() * 2 > others.cores.len() {
            self.time.agreed.store(median, Relaxed);
        }
    }

    /// The nodes whose clocks are wrong, each with the seconds by which it is ahead.
    pub(crate) fn wrong(&self) -> BTreeMap<NodeId, f64> {
        let right = self.time.base(micros(self.now()));
        let bases = self.bases(&mut self.others()).into_iter();
        let wrong = bases.filter(|(_, base)| !self.time.are_near(*base, right));
        wrong
            .map(|(node, base)| (node, base.saturating_sub(right) as f64 / 1e6))
            .collect()
    }

    /// The recent bases, with this node's own.
    fn bases(&self, others: &mut Others) -> Vec<(NodeId, i64)> {
        others.bases.retain(|_, (_, at)| at.elapsed() < READING_LASTS);
        let heard = others.bases.iter().map(|(node, (base, _))| (*node, *base));
        heard.chain([(self.me, self.time.base(self.shown()))]).collect()
    }

    fn others(&self) -> MutexGuard<'_, Others> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn micros(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_micros().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: i64 = 1_800_000_000;

    /// The clocks at node 1 of so many cores, which all show noon, and the seconds that its machine shows.
    fn cluster(cores: u64) -> (Clocks, Arc<AtomicI64>) {
        let machine = Arc::new(AtomicI64::new(NOON));
        let shown = Arc::clone(&machine);
        let read = move || UNIX_EPOCH + Duration::from_secs(shown.load(Relaxed) as u64);
        let clocks = Clocks::new(NodeId(1), Arc::default(), Duration::from_secs(5), read);
        clocks.set_cores((1..=cores).map(NodeId).collect());
        (2..=cores).for_each(|node| hear(&clocks, node, 0));
        (clocks, machine)
    }

    fn hear(clocks: &Clocks, node: u64, after_noon: i64) {
        clocks.heard(NodeId(node), (NOON + after_noon) * 1_000_000);
    }

    fn after_noon(clocks: &Clocks) -> i64 {
        micros(clocks.now()) / 1_000_000 - NOON
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_of_one_clock_is_named_and_never_believed() {
        for step in [7200, -7200] {
            let (clocks, machine) = cluster(3);
            machine.store(NOON + step, Relaxed);
            assert_eq!(after_noon(&clocks), 0);
            // Edges have no say, and a dead core changes nothing.
            tokio::time::advance(Duration::from_secs(60)).await;
            machine.fetch_add(60, Relaxed);
            hear(&clocks, 9, step + 60);
            hear(&clocks, 2, 60);
            assert_eq!(after_noon(&clocks), 60);
            assert_eq!(clocks.wrong(), [1, 9].map(|node| (NodeId(node), step as f64)).into());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_follows_a_majority() {
        let (clocks, machine) = cluster(3);
        hear(&clocks, 2, 600);
        assert_eq!(after_noon(&clocks), 0);
        hear(&clocks, 3, 600);
        assert_eq!(
            (after_noon(&clocks), clocks.wrong()),
            (600, [(NodeId(1), -600.0)].into())
        );
        machine.store(NOON + 601, Relaxed);
        assert_eq!((after_noon(&clocks), clocks.wrong().len()), (601, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_only_core_believes_its_machine() {
        let (clocks, machine) = cluster(3);
        clocks.set_cores([NodeId(1)].into());
        hear(&clocks, 2, 0);
        machine.store(NOON + 600, Relaxed);
        assert_eq!(after_noon(&clocks), 600);
    }
}
