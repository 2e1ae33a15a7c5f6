//! The time of day: a machine's own, unless that has left the time of most cores (docs/decisions/0053-bad-days.md).
//!
//! A clock is described by its *base*: what it shows, less what this process's monotonic clock shows. A base changes
//! only when the clock is set or drifts, so a step of the machine's clock is seen at the first reading after it.
//! The only core has no other clock to ask, and believes a step once it has lasted.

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

/// For how long the only core goes by its former time after a step of its clock, at most.
const STEP_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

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
    /// When the only core believes the step that its clock has made.
    step_counts_at: Option<Instant>,
    /// The microseconds for which the machine had been suspended at the last look.
    suspended: i64,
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

    /// Whether most cores have confirmed a time. Until then nothing corrects the machine's clock.
    pub fn is_agreed(&self) -> bool {
        self.agreed.load(Relaxed) != 0
    }

    /// Takes the time that a node has told a moment ago, in a process that is no node itself.
    pub fn follow(&self, told: SystemTime, skew_max: Duration) {
        self.skew_max
            .store(skew_max.as_micros().try_into().unwrap_or(u64::MAX), Relaxed);
        self.agreed.store(self.base(micros(told)), Relaxed);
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

    /// What other nodes are told. The only core speaks for the cluster, so it passes no step on that it doubts.
    pub(crate) fn told(&self) -> i64 {
        match self.is_only_core(&self.others()) {
            true => micros(self.now()),
            false => self.shown(),
        }
    }

    /// The corrected time.
    pub(crate) fn now(&self) -> SystemTime {
        self.time.corrected((self.machine)())
    }

    /// Names the nodes whose majority has the right time.
    pub(crate) fn set_cores(&self, cores: BTreeSet<NodeId>) {
        let mut others = self.others();
        others.cores = cores;
        if self.is_only_core(&others) && !self.time.is_agreed() {
            self.time.agreed.store(self.time.base(self.shown()), Relaxed);
        }
    }

    /// Lets the only core follow its machine's clock: a drift and a suspension at once, a step when it has lasted. That
    /// takes no longer than the machine's `uptime`, since one without a battery learns the time soon after it boots.
    pub(crate) fn look(&self, suspended: Duration, uptime: Duration) {
        let (mut others, suspended) = (self.others(), suspended.as_micros() as i64);
        let slept = suspended - std::mem::replace(&mut others.suspended, suspended);
        let waits_until = others.step_counts_at.take();
        if !self.is_only_core(&others) {
            return;
        }
        let (own, former) = (self.time.base(self.shown()), self.time.agreed.load(Relaxed) + slept);
        let until = waits_until.unwrap_or_else(|| Instant::now() + uptime.min(STEP_WAIT_MAX));
        let is_doubted = !self.time.are_near(own, former) && Instant::now() < until;
        others.step_counts_at = is_doubted.then_some(until);
        self.time.agreed.store(if is_doubted { former } else { own }, Relaxed);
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

    fn is_only_core(&self, others: &Others) -> bool {
        others.cores.iter().eq([&self.me])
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
    async fn a_process_that_is_no_node_believes_its_machine_only_near_the_told_time() {
        let time = TimeOfDay::default();
        let at = |after_noon: i64| UNIX_EPOCH + Duration::from_secs((NOON + after_noon) as u64);
        time.follow(at(0), Duration::from_secs(5));
        tokio::time::advance(Duration::from_secs(60)).await;
        let believed = [-7200, 63, 7200].map(|shown| time.corrected(at(shown)));
        assert_eq!(believed, [60, 63, 60].map(at));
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

    /// So many seconds pass at a machine that has been up for `uptime` seconds, with a look before and after.
    async fn pass(clocks: &Clocks, machine: &AtomicI64, seconds: u64, uptime: u64) {
        clocks.look(Duration::ZERO, Duration::from_secs(uptime));
        tokio::time::advance(Duration::from_secs(seconds)).await;
        machine.fetch_add(seconds as i64, Relaxed);
        clocks.look(Duration::ZERO, Duration::from_secs(uptime + seconds));
    }

    const DAY: u64 = 86_400;

    #[tokio::test(start_paused = true)]
    async fn the_only_core_names_a_step_and_never_believes_one_that_is_taken_back() {
        for step in [7200, -7200] {
            let (clocks, machine) = cluster(1);
            for passed in [600, 1200] {
                machine.fetch_add(step, Relaxed);
                assert_eq!(after_noon(&clocks), passed - 600);
                pass(&clocks, &machine, 600, DAY).await;
                assert_eq!(after_noon(&clocks), passed);
                assert_eq!(clocks.told(), (NOON + passed) * 1_000_000);
                assert_eq!(clocks.wrong(), [(NodeId(1), step as f64)].into());
                machine.fetch_sub(step, Relaxed);
                pass(&clocks, &machine, 0, DAY).await;
                assert_eq!((after_noon(&clocks), clocks.wrong().len()), (passed, 0));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_only_core_believes_a_step_that_lasts_and_sooner_after_a_boot() {
        for (uptime, wait) in [(DAY, 900), (30, 30)] {
            let (clocks, machine) = cluster(1);
            machine.fetch_add(7200, Relaxed);
            pass(&clocks, &machine, wait - 1, uptime).await;
            assert_eq!(after_noon(&clocks), wait as i64 - 1);
            pass(&clocks, &machine, 1, uptime).await;
            assert_eq!((after_noon(&clocks), clocks.wrong().len()), (7200 + wait as i64, 0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_only_core_follows_a_drift_and_a_suspension_at_once() {
        let (clocks, machine) = cluster(1);
        for _ in 0..10 {
            machine.fetch_add(1, Relaxed);
            pass(&clocks, &machine, 0, DAY).await;
        }
        assert_eq!(after_noon(&clocks), 10);
        machine.fetch_add(7200, Relaxed);
        clocks.look(Duration::from_secs(7200), Duration::from_secs(DAY));
        assert_eq!((after_noon(&clocks), clocks.wrong().len()), (7210, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_hears_no_other_core_has_no_agreed_time() {
        let clocks = Clocks::new(NodeId(1), Arc::default(), Duration::from_secs(5), SystemTime::now);
        clocks.set_cores((1..=3).map(NodeId).collect());
        clocks.look(Duration::ZERO, Duration::ZERO);
        assert!(!clocks.time.is_agreed());
        clocks.heard(NodeId(2), clocks.shown());
        assert!(clocks.time.is_agreed());
    }
}
