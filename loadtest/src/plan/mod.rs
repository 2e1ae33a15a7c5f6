//! The capacity model: nodes, memory, disk and network for a fleet, extrapolated from measurements, and the
//! limit that it reaches first (docs/operate/capacity.md).

mod demand;
mod limits;
mod measurements;

use std::{io::Write as _, path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use serde::Serialize;

use self::{
    demand::{Demand, Model},
    limits::Limit,
    measurements::{Cost, Measurements},
};
use crate::report::{Rows, aligned, bytes, row};

const GIB: f64 = (1 << 30) as f64;
const REPLICAS: f64 = 3.0;
/// Assumed for a node without sessions: the program, and the store's default buffers and cache.
const NODE_BYTES: f64 = 0.25 * GIB;
/// Assumed room for compaction and snapshots, as a multiple of the data.
const DISK_FACTOR: f64 = 2.0;
/// More cores make commits smaller and so dearer, which may call for more cores. This ends the search for their number.
const ROUNDS_MAX: usize = 64;

/// Estimates nodes, memory, disk and network for a fleet of devices with TLS, says which limit it reaches first, and shows the
/// measurements that this rests on.
#[derive(Debug, Args)]
pub struct PlanOptions {
    /// Devices, all connected.
    #[arg(long, value_parser = value_parser!(u64).range(1..=10_000_000_000))]
    devices: u64,
    /// Percent of them that speak MQTT; the others speak XMPP.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = value_parser!(u8).range(0..=100))]
    mqtt: u8,
    /// How often each device publishes a persisted item, such as 900s or 15m. Without it: never.
    #[arg(long, value_name = "TIME", value_parser = period)]
    publish_every: Option<Duration>,
    /// Publishes go into a stream that keeps them for this long, such as 7d, and topics keep nothing.
    #[arg(long, value_name = "TIME", value_parser = period, requires = "publish_every")]
    stream_retention: Option<Duration>,
    /// Bytes of the payload of a record in that stream.
    #[arg(long, default_value_t = 100, requires = "stream_retention")]
    payload_bytes: u32,
    /// Subscribers of each item, or consumers of the stream.
    #[arg(long, default_value_t = 1)]
    subscribers: u32,
    /// Items kept for each device.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    keep: u32,
    /// Bytes of a stored item, with its key and metadata.
    #[arg(long, default_value_t = 400)]
    item_bytes: u32,
    /// How often each device sends or receives a 1:1 message. Without it: never.
    #[arg(long, value_name = "TIME", value_parser = period)]
    message_every: Option<Duration>,
    /// How often each device connects again.
    #[arg(long, value_name = "TIME", value_parser = period, default_value = "1day")]
    reconnect_every: Duration,
    /// Processors of one node.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..=4096))]
    node_cpus: u32,
    /// Memory of one node, in GiB.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..))]
    node_memory_gib: u32,
    /// Disk of one core, in GiB.
    #[arg(long, default_value_t = 4096, value_parser = value_parser!(u32).range(1..))]
    node_disk_gib: u32,
    /// The most connections of one edge; its limit of open files must be higher.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    edge_connections: u32,
    /// Percent of a node's processors and memory that may be in use while another node is down.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u8).range(1..=100))]
    utilization: u8,
    /// Measurements of your own hardware instead of the built-in ones (docs/operate/capacity.md).
    #[arg(long, value_name = "FILE")]
    measurements: Option<PathBuf>,
    /// Print JSON instead of the tables.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Plan {
    #[serde(flatten)]
    demand: Demand,
    edges: Tier,
    cores: Tier,
    shards: u64,
    shards_for: &'static str,
    open_files_per_edge: u64,
    disk_bytes_per_core: f64,
    /// Of the whole cluster.
    per_second: Cost,
    /// How long the spare processors take to log all devices in.
    reconnect_seconds: f64,
    /// The nearest first.
    limits: Vec<Limit>,
    /// What stands in for measurements that are missing.
    not_measured: Vec<&'static str>,
    measurements: Measurements,
}

/// The nodes of one role, and what each uses while all are up.
#[derive(Debug, Serialize)]
struct Tier {
    nodes: u64,
    limited_by: &'static str,
    busy_cpus: f64,
    memory_bytes: f64,
    /// The nodes that the load fills, without the spare one and the minimum.
    #[serde(skip)]
    filled: f64,
}

/// Prints the plan.
///
/// # Errors
/// When the file of measurements cannot be read.
pub fn run(options: &PlanOptions) -> anyhow::Result<()> {
    let plan = Plan::new(options, Measurements::load(options.measurements.as_deref())?);
    let text = match options.json {
        true => serde_json::to_string_pretty(&plan)? + "\n",
        false => plan.text(options),
    };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

impl Plan {
    fn new(options: &PlanOptions, measurements: Measurements) -> Self {
        let model = Model {
            options,
            measured: &measurements,
        };
        let devices = model.devices();
        let connections = ("connections", devices / f64::from(options.edge_connections));
        let edge_us = model.per_second(REPLICAS).edge_us;
        let edges = Tier::new(&model, edge_us, devices * model.edge_bytes(), connections, 1.0);
        let disk_bytes = devices * model.disk_bytes() * REPLICAS * DISK_FACTOR;
        let cores = Tier::of_cores(&model, edges.nodes, disk_bytes);
        let reconnect = |tier: &Tier, us: f64| {
            devices * us / 1e6 / (tier.nodes as f64 * (f64::from(options.node_cpus) - tier.busy_cpus))
        };
        let ((shards, shards_for), login) = (limits::shards(&model, cores.nodes), model.login());
        Self {
            demand: model.demand(),
            shards,
            shards_for,
            // While another edge is down; a link has up to three connections.
            open_files_per_edge: options
                .devices
                .div_ceil(edges.nodes - 1)
                .saturating_add(cores.nodes.saturating_mul(3)),
            disk_bytes_per_core: disk_bytes / cores.nodes as f64,
            per_second: model.per_second(cores.nodes as f64),
            reconnect_seconds: reconnect(&edges, login.edge_us).max(reconnect(&cores, login.core_us)),
            limits: limits::limits(&model, cores.filled, edges.filled),
            not_measured: model.gaps(),
            edges,
            cores,
            measurements,
        }
    }

    fn text(&self, options: &PlanOptions) -> String {
        let limit = |limit: &Limit| {
            let exceeded = if limit.devices < options.devices as f64 {
                ": EXCEEDED"
            } else {
                ""
            };
            row(
                format!("{:.1} million", limit.devices / 1e6),
                format!("{}{exceeded}", limit.what),
            )
        };
        let gaps: String = self.not_measured.iter().flat_map(|&gap| ["  ", gap, "\n"]).collect();
        format!(
            "estimate for {} devices, on nodes with {} processors and {} GiB used to {} %\n{}\
             what breaks first, by the number of such devices\n{}extrapolated from\n{}{}{gaps}",
            options.devices,
            options.node_cpus,
            options.node_memory_gib,
            options.utilization,
            aligned(&self.rows()),
            aligned(&self.limits.iter().map(limit).collect()),
            aligned(&self.measurements.rows()),
            if gaps.is_empty() { "" } else { "not measured, so that\n" },
        )
    }

    fn rows(&self) -> Rows {
        let (publishes, messages, logins) = (
            self.demand.publishes_per_second,
            self.demand.messages_per_second,
            self.demand.logins_per_second,
        );
        let written = bytes(self.per_second.written_bytes / self.cores.nodes as f64);
        let megabits = self.per_second.network_bytes * 8.0 / 1e6;
        vec![
            row(
                "each second",
                format!("{publishes:.0} publishes, {messages:.0} messages, {logins:.0} logins"),
            ),
            row("edge nodes", self.edges.text()),
            row(
                "… open files of each",
                format!("more than {}", self.open_files_per_edge),
            ),
            row("core nodes", self.cores.text()),
            row(
                "limits.group.shards",
                format!(
                    "{} (for {}); fewer can be split later, and none can be joined",
                    self.shards, self.shards_for
                ),
            ),
            row(
                "disk of each core",
                format!("{}, {written} written a second", bytes(self.disk_bytes_per_core)),
            ),
            row(
                "network",
                format!("{megabits:.1} Mbit/s, with devices and between nodes"),
            ),
            row(
                "all devices log in again",
                format!("in {:.0} s at best", self.reconnect_seconds.ceil()),
            ),
        ]
    }
}

impl Tier {
    /// As many nodes as the scarcest resource needs, at least `least`, and a spare one. `other` is a further need, in
    /// nodes.
    fn new(model: &Model<'_>, cpu_us_per_second: f64, memory: f64, other: (&'static str, f64), least: f64) -> Self {
        let (options, cpus, share) = (model.options, cpu_us_per_second / 1e6, model.utilization());
        let needs = [
            ("processors", cpus / (f64::from(options.node_cpus) * share)),
            (
                "memory",
                memory / ((f64::from(options.node_memory_gib) * GIB - NODE_BYTES) * share),
            ),
        ];
        let (limited_by, filled) = needs
            .into_iter()
            .fold(other, |most, need| if need.1 > most.1 { need } else { most });
        let nodes = filled.max(least).ceil() + 1.0;
        Self {
            nodes: nodes as u64,
            limited_by,
            busy_cpus: cpus / nodes,
            memory_bytes: NODE_BYTES + memory / nodes,
            filled,
        }
    }

    /// The fewest cores that carry what the fleet costs so many cores.
    fn of_cores(model: &Model<'_>, edges: u64, disk_bytes: f64) -> Self {
        let disk = ("disk", disk_bytes / (f64::from(model.options.node_disk_gib) * GIB));
        let memory = model.devices() * model.measured.sessions.core_bytes;
        let link_us = model.measured.idle.as_ref().map_or(0.0, |idle| idle.link_us);
        let needed_by = |cores: f64| {
            // The bound lets the search end. Links that cost more show among the limits.
            let links_us = (link_us * (cores - 1.0 + edges as f64)).min(1e6 * model.utilization() / 2.0);
            let cpu_us = model.per_second(cores).core_us + cores * links_us;
            Self::new(model, cpu_us, memory, disk, REPLICAS - 1.0)
        };
        let mut cores = needed_by(REPLICAS);
        for _ in 0..ROUNDS_MAX {
            let (former, next) = (cores.nodes, needed_by(cores.nodes as f64));
            cores = next;
            if cores.nodes <= former {
                break;
            }
        }
        if cores.filled <= REPLICAS - 1.0 {
            cores.limited_by = "replicas";
        }
        cores
    }

    fn text(&self) -> String {
        let Self {
            nodes,
            limited_by,
            busy_cpus,
            ..
        } = self;
        format!(
            "{nodes} (for {limited_by}), each using {busy_cpus:.1} processors and {} of memory",
            bytes(self.memory_bytes)
        )
    }
}

/// A time with its unit, or a number of seconds as in the scenarios.
fn period(text: &str) -> Result<Duration, &'static str> {
    let seconds = || Duration::try_from_secs_f64(text.parse().ok()?).ok();
    let period = humantime::parse_duration(text).ok().or_else(seconds);
    period
        .filter(|period| !period.is_zero())
        .ok_or("a time above zero, such as 900s or 15m")
}
