//! The capacity model: nodes, memory, disk and network for a fleet, extrapolated linearly from measurements
//! (docs/capacity.md).

mod measurements;

use std::{io::Write as _, path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use serde::Serialize;

use self::measurements::{Cost, Measurements};
use crate::report::{Rows, aligned, bytes, row};

const GIB: f64 = (1 << 30) as f64;
const REPLICAS: f64 = 3.0;
/// Assumed for a node without sessions: the program, and the store's default buffers and cache.
const NODE_BYTES: f64 = 0.25 * GIB;
/// Assumed room for compaction and snapshots, as a multiple of the data.
const DISK_FACTOR: f64 = 2.0;
/// The default number of shards, and the most: one for each slot.
const SHARDS: (u64, u64) = (16, 4096);

/// Estimates nodes, memory, disk and network for a fleet of devices with TLS, and shows the measurements that this rests on.
#[derive(Debug, Args)]
pub struct PlanOptions {
    /// Devices, all connected.
    #[arg(long, value_parser = value_parser!(u64).range(1..=10_000_000_000))]
    devices: u64,
    /// How often each device publishes a persisted item, such as 900s or 15m. Without it: never.
    #[arg(long, value_name = "TIME", value_parser = period)]
    publish_every: Option<Duration>,
    /// Subscribers of each item. Each after the first is counted as a message.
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
    /// The most connections of one edge; its limit of open files must be higher.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    edge_connections: u32,
    /// Percent of a node's processors and memory that may be in use while another node is down.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u8).range(1..=100))]
    utilization: u8,
    /// Measurements of your own hardware instead of the built-in ones (docs/capacity.md).
    #[arg(long, value_name = "FILE")]
    measurements: Option<PathBuf>,
    /// Print JSON instead of the tables.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Plan {
    publishes_per_second: f64,
    messages_per_second: f64,
    logins_per_second: f64,
    edges: Tier,
    cores: Tier,
    shards: u64,
    disk_bytes_per_core: f64,
    /// Of the whole cluster.
    per_second: Cost,
    /// How long the spare processors take to log all devices in.
    reconnect_seconds: f64,
    measurements: Measurements,
}

/// The nodes of one role, and what each uses while all are up.
#[derive(Debug, Serialize)]
struct Tier {
    nodes: u64,
    limited_by: &'static str,
    busy_cpus: f64,
    memory_bytes: f64,
}

/// Prints the plan.
///
/// # Errors
/// When the file of measurements cannot be read.
pub fn run(options: &PlanOptions) -> anyhow::Result<()> {
    let plan = Plan::new(options, Measurements::load(options.measurements.as_deref())?);
    let text = match options.json {
        true => serde_json::to_string_pretty(&plan)? + "\n",
        false => format!(
            "estimate for {} devices, on nodes with {} processors and {} GiB used to {} %\n{}extrapolated linearly from\n{}",
            options.devices,
            options.node_cpus,
            options.node_memory_gib,
            options.utilization,
            aligned(&plan.rows()),
            aligned(&plan.measurements.rows())
        ),
    };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

impl Plan {
    fn new(options: &PlanOptions, measurements: Measurements) -> Self {
        let Measurements { sessions, operations } = &measurements;
        let devices = options.devices as f64;
        let rate = |every: Option<Duration>| every.map_or(0.0, |every| devices / every.as_secs_f64());
        let (publishes, logins) = (rate(options.publish_every), rate(Some(options.reconnect_every)));
        let messages = rate(options.message_every) + publishes * f64::from(options.subscribers.saturating_sub(1));
        let per_second = Cost::default()
            .plus(publishes, operations.publish)
            .plus(messages, operations.message)
            .plus(logins, operations.login);
        let edge_bytes = devices * (operations.edge_session_bytes + sessions.socket_bytes);
        let connections = ("connections", devices / f64::from(options.edge_connections));
        let edges = Tier::new(options, per_second.edge_us, edge_bytes, connections);
        let cores = Tier::new(
            options,
            per_second.core_us,
            devices * sessions.core_bytes,
            ("replicas", REPLICAS - 1.0),
        );
        let items = options
            .publish_every
            .map_or(0.0, |_| f64::from(options.keep) * f64::from(options.item_bytes));
        let reconnect = |tier: &Tier, us: f64| {
            devices * us / 1e6 / (tier.nodes as f64 * (f64::from(options.node_cpus) - tier.busy_cpus))
        };
        // A shard is evaluated by one thread at a time, so every processor of the cores needs one.
        let processors = cores.nodes.saturating_mul(options.node_cpus.into());
        Self {
            publishes_per_second: publishes,
            messages_per_second: messages,
            logins_per_second: logins,
            shards: processors.clamp(SHARDS.0, SHARDS.1).next_power_of_two(),
            disk_bytes_per_core: devices * (sessions.disk_bytes + items) * REPLICAS * DISK_FACTOR / cores.nodes as f64,
            reconnect_seconds: reconnect(&edges, operations.login.edge_us)
                .max(reconnect(&cores, operations.login.core_us)),
            edges,
            cores,
            per_second,
            measurements,
        }
    }

    fn rows(&self) -> Rows {
        let (publishes, messages, logins) = (
            self.publishes_per_second,
            self.messages_per_second,
            self.logins_per_second,
        );
        let written = bytes(self.per_second.written_bytes / self.cores.nodes as f64);
        let megabits = self.per_second.network_bytes * 8.0 / 1e6;
        vec![
            row(
                "each second",
                format!("{publishes:.0} publishes, {messages:.0} messages, {logins:.0} logins"),
            ),
            row("edge nodes", self.edges.text()),
            row("core nodes", self.cores.text()),
            row("limits.group.shards", self.shards.to_string()),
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
    /// As many nodes as the scarcest resource needs, and a spare one. `other` is a further need, in nodes.
    fn new(options: &PlanOptions, cpu_us_per_second: f64, memory: f64, other: (&'static str, f64)) -> Self {
        let (cpus, share) = (cpu_us_per_second / 1e6, f64::from(options.utilization) / 100.0);
        let needs = [
            ("processors", cpus / (f64::from(options.node_cpus) * share)),
            (
                "memory",
                memory / ((f64::from(options.node_memory_gib) * GIB - NODE_BYTES) * share),
            ),
        ];
        let (limited_by, need) = needs
            .into_iter()
            .fold(other, |most, need| if need.1 > most.1 { need } else { most });
        let nodes = need.ceil() + 1.0;
        Self {
            nodes: nodes as u64,
            limited_by,
            busy_cpus: cpus / nodes,
            memory_bytes: NODE_BYTES + memory / nodes,
        }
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
