//! The world: what the devices of one process share.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
    time::SystemTime,
};

use tokio::sync::Semaphore;

use super::{
    Failure,
    alarms::{Alarms, NEVER},
    books::Books,
    outcome::{Counts, Histograms, Phase},
    plan::Plan,
    route::Route,
    scenario::Scenario,
};
use crate::measure::{latency::Latencies, machine::monotonic_us};

/// The causes of disconnects that are told apart in a group. Further ones count as [`OTHER_CAUSES`].
const CAUSES_MAX: usize = 16;
const OTHER_CAUSES: &str = "other causes";

/// Times are by [`monotonic_us`].
#[derive(Debug)]
pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) routes: Vec<Route>,
    pub(super) seed: u64,
    pub(super) patience_us: u64,
    /// When the ramp began, and the same in microseconds since 1970.
    pub(super) began: u64,
    pub(super) began_unix_us: u64,
    pub(super) phase: Cell<Phase>,
    pub(super) times: Cell<Times>,
    pub(super) alarms: Alarms,
    pub(super) logins: Arc<Semaphore>,
    pub(super) books: RefCell<Books>,
    pub(super) tally: RefCell<Tally>,
    /// What ends the run.
    pub(super) failure: RefCell<Option<Failure>>,
}

/// When the warm-up starts, the measured phase starts, and that ends. All are [`NEVER`] until they are known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) start: u64,
    pub(super) measure: u64,
    pub(super) end: u64,
}

/// All that devices count.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// For each group.
    pub(super) counts: Vec<Counts>,
    pub(super) latencies: Vec<Histograms>,
    /// The disconnects by their causes.
    pub(super) closes: Vec<BTreeMap<String, u64>>,
    /// Messages that were due in the measured phase.
    pub(super) offered: Vec<u64>,
    /// Devices that are ready now, that ever were, and that have nothing left to do in the drain.
    pub(super) connected: u64,
    pub(super) arrived: u64,
    pub(super) finished: u64,
    /// The latencies since the last entry of the series.
    pub(super) recent_acknowledgements: Latencies,
    pub(super) recent_deliveries: Latencies,
    /// How late alarms were answered in the measured phase.
    pub(super) lateness: Latencies,
    /// The first sentence of each kind for each group.
    pub(super) notes: BTreeMap<(usize, Note), String>,
    /// Why the latest attempt to connect has failed.
    pub(super) last_setback: Option<String>,
    /// What this process has run out of.
    pub(super) starvation: Option<String>,
}

/// A kind of note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    ConnectFailure,
    Disconnect,
    Refusal,
}

impl World {
    pub(super) fn new(scenario: &Scenario, plan: Plan) -> Result<Self, Failure> {
        let routes = scenario.servers.iter().map(|(name, server)| Route::new(name, server));
        let routes = routes.collect::<Result<_, _>>()?;
        let books = RefCell::new(Books::new(&plan)?);
        let alarms = Alarms::new(plan.devices() as usize);
        let groups = plan.groups.len();
        Ok(Self {
            plan,
            routes,
            seed: scenario.seed,
            patience_us: scenario.patience.us(),
            began: monotonic_us(),
            began_unix_us: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64,
            phase: Cell::default(),
            times: Cell::new(Times {
                start: NEVER,
                measure: NEVER,
                end: NEVER,
            }),
            alarms: alarms.map_err(|error| Failure::Generator(format!("the system gives no timer: {error}")))?,
            logins: Arc::new(Semaphore::new(scenario.logins_at_once as usize)),
            books,
            tally: RefCell::new(Tally {
                counts: vec![Counts::default(); groups],
                latencies: (0..groups).map(|_| Histograms::default()).collect(),
                closes: vec![BTreeMap::new(); groups],
                offered: vec![0; groups],
                ..Tally::default()
            }),
            failure: RefCell::default(),
        })
    }

    /// Ends the run, unless an earlier failure does.
    pub(super) fn fail(&self, failure: Failure) {
        self.failure.borrow_mut().get_or_insert(failure);
    }

    /// Whether a time is in the measured phase.
    pub(super) fn is_measured(&self, time: u64) -> bool {
        let times = self.times.get();
        (times.measure..times.end).contains(&time)
    }

    /// A time of this run in microseconds since 1970.
    pub(super) fn unix_us(&self, time: u64) -> u64 {
        time - self.began + self.began_unix_us
    }

    /// The reverse; `None` for a time before this run.
    pub(super) fn time_of(&self, unix_us: u64) -> Option<u64> {
        unix_us.checked_sub(self.began_unix_us)?.checked_add(self.began)
    }
}

impl Tally {
    /// Counts a connection that has ended although the scenario did not cut it.
    pub(super) fn count_disconnect(&mut self, group: usize, cause: &str) {
        self.counts[group].disconnects += 1;
        let closes = &mut self.closes[group];
        let has_room = closes.len() < CAUSES_MAX || closes.contains_key(cause);
        let cause = if has_room { cause } else { OTHER_CAUSES };
        *closes.entry(cause.to_owned()).or_default() += 1;
    }

    pub(super) fn totals(&self) -> Counts {
        let add = |sum: Counts, counts: &Counts| sum.zip(*counts, u64::saturating_add);
        self.counts.iter().fold(Counts::default(), add)
    }
}
