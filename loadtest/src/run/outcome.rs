//! The outcome of a run, as `--json` writes it and `compare` reads it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::scenario::{Encryption, Protocol};
use crate::measure::latency::{Latencies, Summary};

/// The version of the JSON's form; it grows when a field changes its meaning or goes away.
pub const FORMAT: u32 = 1;

/// All that a run has found. Texts are the user's or the server's, and need escaping.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// [`FORMAT`].
    pub format: u32,
    /// The scenario's name.
    pub name: String,
    /// The scenario's description.
    pub description: String,
    /// What tells this run from others of the scenario (`--label`). Default: the first address of the first server.
    pub label: String,
    /// The version of the load tool.
    pub version: String,
    /// When the ramp began, in seconds since 1970.
    pub unix_time: f64,
    /// The scenario's seed.
    pub seed: u64,
    /// Which part this is, from 0, and of how many.
    pub part: (u32, u32),
    /// The servers by their names.
    pub servers: BTreeMap<String, ServerUsed>,
    /// How long each phase took.
    pub phases: Phases,
    /// The figures of all groups together.
    pub totals: Figures,
    /// The figures of each group. Deliveries and books count at the group that receives.
    pub groups: BTreeMap<String, Figures>,
    /// The distributions behind the latencies of `totals`, which can be added up over parts.
    pub histograms: Histograms,
    /// One entry for each second, from the start of the ramp.
    pub series: Vec<Second>,
    /// Each threshold, those that hold by default included.
    pub thresholds: Vec<Judgement>,
    /// All thresholds were met, and the server was there at the end.
    pub passed: bool,
    /// The load tool's own load.
    pub generator: Generator,
    /// The processes of `--pid` by their names.
    pub processes: BTreeMap<String, ProcessUse>,
    /// Sentences on what went wrong on the way, such as the first refusal.
    pub notes: Vec<String>,
}

/// A server of the scenario, without credentials.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServerUsed {
    /// What devices spoke.
    pub protocol: Protocol,
    /// Whether with TLS.
    pub tls: Encryption,
    /// `IP:PORT`.
    pub addresses: Vec<String>,
}

/// A phase of a run. They follow each other in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Devices connect and subscribe.
    #[default]
    Ramp,
    /// All have connected, and wait for the start.
    Hold,
    /// They publish; rates and latencies are not yet taken.
    Warmup,
    /// They publish.
    Measure,
    /// No new message is due; outstanding ones arrive.
    Drain,
    /// Devices leave.
    Done,
}

/// The length of each [`Phase`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the phases, in seconds")]
pub struct Phases {
    pub ramp_seconds: f64,
    pub hold_seconds: f64,
    pub warmup_seconds: f64,
    pub measure_seconds: f64,
    pub drain_seconds: f64,
}

/// The figures of a group, or of all. Counts are of the whole run; rates and the latencies of messages are of the
/// measured phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    /// Devices in this part.
    pub devices: u64,
    /// The counts, as members of this object in JSON.
    #[serde(flatten)]
    pub counts: Counts,
    /// The disconnects by their causes, as sentences with the server's own words.
    #[serde(default)]
    pub closes: BTreeMap<String, u64>,
    /// Messages that became due, a second.
    pub offered_per_second: f64,
    /// Messages written for the first time, a second.
    pub sent_per_second: f64,
    /// Acknowledgements a second.
    pub acknowledged_per_second: f64,
    /// Deliveries a second, without repeats.
    pub delivered_per_second: f64,
    /// From the start of a successful attempt until the device is logged in and subscribed; of the whole run.
    pub connect: Summary,
    /// From when a device wanted to be back until it was, failed attempts included; of the whole run.
    pub reconnect: Summary,
    /// From when a message was due until its acknowledgement.
    pub acknowledgement: Summary,
    /// From when a message was due until a subscriber had it.
    pub delivery: Summary,
}

/// What happened how often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Logins that succeeded.
    pub connects: u64,
    /// Attempts that failed.
    pub connect_failures: u64,
    /// Connections that ended although the scenario did not cut them.
    pub disconnects: u64,
    /// Persistent sessions that the server no longer had.
    pub sessions_lost: u64,
    /// Wills of devices that have arrived at subscribers.
    #[serde(default)]
    pub wills: u64,
    /// Messages written for the first time.
    pub sent: u64,
    /// The bytes of their payloads.
    pub sent_bytes: u64,
    /// Messages that were due and never written.
    pub unsent: u64,
    /// Messages written again after a reconnect.
    pub resent: u64,
    /// Messages that the server has accepted. QoS 0 has none.
    pub acknowledged: u64,
    /// Messages that it has refused for now: busy, or over a quota.
    pub refused: u64,
    /// Messages with QoS 1 or 2 that never got an answer.
    pub unacknowledged: u64,
    /// Arrivals at subscribers, without repeats.
    pub delivered: u64,
    /// Of those, arrivals that the books do not follow: from another part, or by a subscription shared with one.
    pub unchecked: u64,
    /// Broken promise: acknowledged, and not delivered.
    pub lost: u64,
    /// Broken promise: delivered again with QoS 0 or 2.
    pub repeated: u64,
    /// Broken promise: delivered after a later message of the same thing.
    pub out_of_order: u64,
    /// Allowed: not delivered with QoS 0, or to a clean session that was away.
    pub dropped: u64,
    /// Allowed: delivered again with QoS 1.
    pub redelivered: u64,
}

/// Pairs of microseconds and how often they were recorded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "as in Figures")]
pub struct Histograms {
    pub connect: Latencies,
    pub reconnect: Latencies,
    pub acknowledgement: Latencies,
    pub delivery: Latencies,
}

/// What happened in about a second, in all groups. It is also a line of `--progress json`. A change of phase ends an
/// entry early, so a rate is a count divided by `seconds`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Second {
    /// Its end, in seconds since the start of the ramp.
    pub at: f64,
    /// Its length.
    pub seconds: f64,
    /// The phase that it belongs to.
    pub phase: Phase,
    /// Devices that were connected at its end.
    pub connected: u64,
    /// What happened in it, as members of this object in JSON. Losses are known only at the end of the run.
    #[serde(flatten)]
    pub counts: Counts,
    /// The latencies of the acknowledgements that came in it.
    pub acknowledgement: Summary,
    /// The latencies of the deliveries in it.
    pub delivery: Summary,
    /// The load tool's process.
    pub generator: Load,
    /// The processes of `--pid` that were alive, by their names.
    pub processes: BTreeMap<String, Load>,
}

/// What a process used in a [`Second`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Load {
    /// CPU time as a share of one processor.
    pub cpu_share: f64,
    /// Resident memory.
    pub rss_bytes: u64,
}

/// A threshold, and whether it was met.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Judgement {
    /// The group that it is about; `None` for the totals.
    pub group: Option<String>,
    /// The figure's name, such as `delivery_p99`.
    pub figure: String,
    /// The limit as it was written, such as `< 50ms`.
    pub limit: String,
    /// The figure for people, such as `3.20 ms`.
    pub found: String,
    /// The figure is within the limit.
    pub passed: bool,
}

/// The load tool's own load in the measured phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Generator {
    /// Its CPU time.
    pub cpu_seconds: f64,
    /// The same as a share of the one processor that it can use.
    pub cpu_share: f64,
    /// Its most resident memory in the whole run.
    pub rss_bytes_max: u64,
    /// How late it woke devices that had something to do. That time is part of the latencies.
    pub lateness: Summary,
    /// One sentence for each way in which it was itself the limit. Empty: it was not.
    pub limits: Vec<String>,
}

/// What a process of `--pid` used in the measured phase, or until it ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ProcessUse {
    /// Its id.
    pub pid: u32,
    /// Its CPU time.
    pub cpu_seconds: f64,
    /// The same as a share of one processor.
    pub cpu_share: f64,
    /// Its most resident memory.
    pub rss_bytes_max: u64,
    /// CPU microseconds for each delivery; `None` without deliveries.
    pub cpu_us_per_delivered: Option<f64>,
    /// CPU microseconds for each acknowledgement; `None` without acknowledgements.
    pub cpu_us_per_acknowledged: Option<f64>,
    /// It ended before the run did.
    pub ended: bool,
}

impl Outcome {
    /// Whether the server went away during the run, and no device came back.
    pub fn is_deserted(&self) -> bool {
        let (counts, last) = (&self.totals.counts, self.series.last());
        last.is_some_and(|last| last.connected == 0) && counts.connect_failures > 0 && counts.disconnects > 0
    }
}

impl Figures {
    /// Adds the disconnects of a group or a part, by their causes.
    pub fn add_closes(&mut self, other: &Self) {
        for (cause, count) in &other.closes {
            let sum = self.closes.entry(cause.clone()).or_default();
            *sum = sum.saturating_add(*count);
        }
    }
}

impl Phase {
    /// Its name, as in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ramp => "ramp",
            Self::Hold => "hold",
            Self::Warmup => "warmup",
            Self::Measure => "measure",
            Self::Drain => "drain",
            Self::Done => "done",
        }
    }
}

impl Counts {
    /// Combines each count with that of `other`, for instance by [`u64::saturating_add`].
    #[must_use]
    pub fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            connects: combine(self.connects, other.connects),
            connect_failures: combine(self.connect_failures, other.connect_failures),
            disconnects: combine(self.disconnects, other.disconnects),
            sessions_lost: combine(self.sessions_lost, other.sessions_lost),
            wills: combine(self.wills, other.wills),
            sent: combine(self.sent, other.sent),
            sent_bytes: combine(self.sent_bytes, other.sent_bytes),
            unsent: combine(self.unsent, other.unsent),
            resent: combine(self.resent, other.resent),
            acknowledged: combine(self.acknowledged, other.acknowledged),
            refused: combine(self.refused, other.refused),
            unacknowledged: combine(self.unacknowledged, other.unacknowledged),
            delivered: combine(self.delivered, other.delivered),
            unchecked: combine(self.unchecked, other.unchecked),
            lost: combine(self.lost, other.lost),
            repeated: combine(self.repeated, other.repeated),
            out_of_order: combine(self.out_of_order, other.out_of_order),
            dropped: combine(self.dropped, other.dropped),
            redelivered: combine(self.redelivered, other.redelivered),
        }
    }
}

impl Judgement {
    /// The threshold in words, such as `delivery_p99 of readers < 50ms`.
    pub fn rule(&self) -> String {
        match &self.group {
            Some(group) => format!("{} of {group} {}", self.figure, self.limit),
            None => format!("{} {}", self.figure, self.limit),
        }
    }
}
