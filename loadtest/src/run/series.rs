//! The time series: an entry each second, with what the watched processes used.

use std::{collections::BTreeMap, str::FromStr, time::Duration};

use super::{
    Failure,
    outcome::{Counts, Load, Phase, ProcessUse, Second},
    world::World,
};
use crate::measure::{
    latency::{Latencies, Summary},
    machine::monotonic_us,
    process::Process,
};

/// A process to watch: `PID` or `NAME=PID`.
#[derive(Clone, Debug)]
pub struct Pid {
    name: String,
    id: u32,
}

#[derive(Debug)]
pub(super) struct Series {
    pub(super) entries: Vec<Second>,
    /// When the last entry ended, by [`monotonic_us`], and the totals then.
    pub(super) last_at: u64,
    totals: Counts,
    pub(super) generator: Watched,
    pub(super) processes: BTreeMap<String, Watched>,
}

#[derive(Debug)]
pub(super) struct Watched {
    process: Process,
    /// Its CPU time at the end of the last entry.
    cpu: Duration,
    /// Of the measured phase, without the figures for each message.
    pub(super) used: ProcessUse,
}

impl FromStr for Pid {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, id) = text.rsplit_once('=').unwrap_or((text, text));
        let id = id.parse().map_err(|_| "write PID or NAME=PID")?;
        let name = name.to_owned();
        Ok(Self { name, id })
    }
}

impl Series {
    pub(super) fn new(pids: &[Pid], began: u64) -> Result<Self, Failure> {
        let mut processes = BTreeMap::new();
        for Pid { name, id } in pids {
            let watched = Watched::new(*id);
            if watched.used.ended {
                return Err(Failure::Usage(format!("--pid: there is no process {id}")));
            }
            if processes.insert(name.clone(), watched).is_some() {
                return Err(Failure::Usage(format!("--pid: two processes are called {name}")));
            }
        }
        Ok(Self {
            entries: Vec::new(),
            last_at: began,
            totals: Counts::default(),
            generator: Watched::new(std::process::id()),
            processes,
        })
    }

    /// Ends an entry now.
    pub(super) fn add(&mut self, world: &World) -> &Second {
        let (tally, now, phase) = (&mut *world.tally.borrow_mut(), monotonic_us(), world.phase.get());
        let seconds = (now - self.last_at).max(1) as f64 / 1e6;
        let totals = tally.totals();
        let counts = totals.zip(self.totals, u64::saturating_sub);
        (self.last_at, self.totals) = (now, totals);
        let processes = self.processes.iter_mut();
        let loads = processes.filter_map(|(name, watched)| Some((name.clone(), watched.sample(phase, seconds)?)));
        self.entries.push(Second {
            at: (now - world.began) as f64 / 1e6,
            seconds,
            phase,
            connected: tally.connected,
            counts,
            acknowledgement: take(&mut tally.recent_acknowledgements, counts.acknowledged),
            delivery: take(&mut tally.recent_deliveries, counts.delivered),
            generator: self.generator.sample(phase, seconds).unwrap_or_default(),
            processes: loads.collect(),
        });
        &self.entries[self.entries.len() - 1]
    }

    /// How long a phase took, in seconds.
    pub(super) fn seconds(&self, phase: Phase) -> f64 {
        self.entries
            .iter()
            .filter(|entry| entry.phase == phase)
            .fold(0.0, |sum, entry| sum + entry.seconds)
    }
}

impl Watched {
    fn new(pid: u32) -> Self {
        let mut watched = Self {
            process: Process::new(pid),
            cpu: Duration::ZERO,
            used: ProcessUse {
                pid,
                ..ProcessUse::default()
            },
        };
        watched.sample(Phase::Ramp, 1.0);
        watched
    }

    /// What it used in the `seconds` since the last sample; `None` once it has ended.
    fn sample(&mut self, phase: Phase, seconds: f64) -> Option<Load> {
        // A process that has ended has no memory, and keeps its entry in /proc until its parent asks.
        let sample = self
            .process
            .cpu_and_memory()
            .ok()
            .filter(|(_, rss_bytes)| *rss_bytes > 0);
        self.used.ended |= sample.is_none();
        let (cpu, rss_bytes) = sample.filter(|_| !self.used.ended)?;
        let cpu_seconds = cpu.saturating_sub(std::mem::replace(&mut self.cpu, cpu)).as_secs_f64();
        if phase == Phase::Measure {
            self.used.cpu_seconds += cpu_seconds;
            self.used.rss_bytes_max = self.used.rss_bytes_max.max(rss_bytes);
        }
        Some(Load {
            cpu_share: cpu_seconds / seconds,
            rss_bytes,
        })
    }
}

/// Summarizes and forgets `count` latencies. A quiet second is spared the walk over an empty histogram.
fn take(latencies: &mut Latencies, count: u64) -> Summary {
    if count == 0 {
        return Summary::default();
    }
    let summary = latencies.summary();
    latencies.clear();
    summary
}
