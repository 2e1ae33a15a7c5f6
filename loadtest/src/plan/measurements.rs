//! The measurements that a plan rests on. `million.py`, `scale_out.py` and `bench.py` in `loadtest/compare` write
//! their parts of `measured.json`. A file of an earlier version has only the first two.

use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::report::{Rows, bytes, microseconds, row};

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Measurements {
    pub(super) sessions: Sessions,
    pub(super) operations: Operations,
    pub(super) mqtt: Option<Mqtt>,
    pub(super) scaling: Option<Scaling>,
    pub(super) load: Option<Load>,
    pub(super) stream: Option<Stream>,
    pub(super) idle: Option<Idle>,
}

/// What an idle session costs, from a run with many.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Sessions {
    /// The command and the machine.
    pub(super) source: String,
    /// Memory at the core that leads its shard.
    pub(super) core_bytes: f64,
    /// Kernel memory of one socket.
    pub(super) socket_bytes: f64,
    /// One replica of its account and session.
    pub(super) disk_bytes: f64,
}

/// What operations cost, from a run with three replicas and TLS.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Operations {
    /// The command and the machine.
    pub(super) source: String,
    /// Memory of a session at its edge.
    pub(super) edge_session_bytes: f64,
    pub(super) login: Cost,
    pub(super) message: Cost,
    /// Persisted, with one notification.
    pub(super) publish: Cost,
}

/// What an MQTT device with TLS and a password costs, from a run with three replicas.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Mqtt {
    pub(super) source: String,
    /// Memory of a session at its edge.
    pub(super) edge_session_bytes: f64,
    pub(super) login: Cost,
}

/// How much dearer an operation gets with more cores, from runs with the same rate for each core.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Scaling {
    pub(super) source: String,
    /// By the number of cores: the CPU of the busiest for one operation, times that number.
    pub(super) core_us: Curve,
}

/// What a delivered MQTT message with QoS 1 and `keep = 0` costs three cores at several rates.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Load {
    pub(super) source: String,
    /// By the messages a second for each core.
    pub(super) core_us: Curve,
    /// At the highest of those rates.
    pub(super) message: Cost,
}

/// What a record in a stream costs, and what its publisher notices of a core's death.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Stream {
    pub(super) source: String,
    /// An acknowledged publish without a subscriber.
    pub(super) record: Cost,
    /// The records a second for each core at which that was measured.
    pub(super) rate_per_core: f64,
    /// What a record counts besides its payload, before compression.
    pub(super) record_overhead_bytes: f64,
    /// The longest wait for an acknowledgement after a core was killed, and the sessions of one shard in that run.
    pub(super) stall_seconds: f64,
    pub(super) sessions_per_shard: f64,
}

/// What nodes cost without devices.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Idle {
    pub(super) source: String,
    /// CPU of a core in each second, divided by the nodes that it has links to.
    pub(super) link_us: f64,
}

/// Measured points `(x, y)` above zero, by ascending `x`; at least one.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(try_from = "Vec<(f64, f64)>")]
pub(super) struct Curve(Vec<(f64, f64)>);

/// One operation, or all of one second. Cores and disks are summed over the replicas.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) struct Cost {
    pub(super) edge_us: f64,
    pub(super) core_us: f64,
    /// With devices and between nodes, TCP/IP headers included.
    pub(super) network_bytes: f64,
    pub(super) written_bytes: f64,
}

impl TryFrom<Vec<(f64, f64)>> for Curve {
    type Error = &'static str;

    fn try_from(points: Vec<(f64, f64)>) -> Result<Self, Self::Error> {
        let is_positive = points.iter().all(|&(x, y)| x > 0.0 && y > 0.0);
        match is_positive && !points.is_empty() && points.is_sorted_by(|a, b| a.0 < b.0) {
            true => Ok(Self(points)),
            false => Err("a curve takes pairs of numbers above zero, in ascending order"),
        }
    }
}

impl Curve {
    /// A power law between two neighbouring points. Outside of the points no trend is assumed: the nearest holds.
    pub(super) fn at(&self, x: f64) -> f64 {
        let above = self.0.partition_point(|point| point.0 < x);
        let ((x0, y0), (x1, y1)) = (self.0[above.saturating_sub(1)], self.0[above.min(self.0.len() - 1)]);
        match x0 < x1 {
            true => y0 * (y1 / y0).powf((x / x0).log(x1 / x0)),
            false => y0,
        }
    }

    fn text(&self) -> String {
        let points = self.0.iter().map(|&(x, y)| format!("{} at {x:.0}", microseconds(y)));
        points.collect::<Vec<_>>().join(", ")
    }
}

impl Cost {
    /// This with `factor` times the CPU of cores.
    pub(super) fn dearer(self, factor: f64) -> Self {
        Self {
            core_us: self.core_us * factor,
            ..self
        }
    }

    /// This and `count` times `other`.
    pub(super) fn plus(self, count: f64, other: Self) -> Self {
        Self {
            edge_us: self.edge_us + count * other.edge_us,
            core_us: self.core_us + count * other.core_us,
            network_bytes: self.network_bytes + count * other.network_bytes,
            written_bytes: self.written_bytes + count * other.written_bytes,
        }
    }

    fn text(self) -> String {
        let [edge, core] = [self.edge_us, self.core_us].map(microseconds);
        let [network, written] = [self.network_bytes, self.written_bytes].map(bytes);
        format!("CPU {edge} at edges, {core} at cores; {network} network, {written} written")
    }
}

impl Measurements {
    /// Those of a file, or the built-in ones.
    pub(super) fn load(file: Option<&Path>) -> anyhow::Result<Self> {
        let Some(file) = file else {
            return Ok(serde_json::from_str(include_str!("measured.json"))?);
        };
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(file)?)?);
        read().with_context(|| format!("reading {}", file.display()))
    }

    pub(super) fn rows(&self) -> Rows {
        let (sessions, operations) = (&self.sessions, &self.operations);
        let mut rows = vec![
            row("measured by", &sessions.source),
            row("… session at a core", bytes(sessions.core_bytes)),
            row("… socket in the kernel", bytes(sessions.socket_bytes)),
            row("… device on disk", bytes(sessions.disk_bytes)),
            row("measured by", &operations.source),
            row("… session at an edge", bytes(operations.edge_session_bytes)),
            row("… login", operations.login.text()),
            row("… message", operations.message.text()),
            row("… publish", operations.publish.text()),
        ];
        if let Some(mqtt) = &self.mqtt {
            rows.extend([
                row("measured by", &mqtt.source),
                row("… MQTT session at an edge", bytes(mqtt.edge_session_bytes)),
                row("… MQTT login", mqtt.login.text()),
            ]);
        }
        if let Some(scaling) = &self.scaling {
            rows.extend([
                row("measured by", &scaling.source),
                row("… CPU by number of cores", scaling.core_us.text()),
            ]);
        }
        if let Some(load) = &self.load {
            rows.extend([
                row("measured by", &load.source),
                row("… MQTT message", load.message.text()),
                row("… CPU by rate of a core", load.core_us.text()),
            ]);
        }
        if let Some(stream) = &self.stream {
            let (stall, sessions) = (stream.stall_seconds, stream.sessions_per_shard);
            rows.extend([
                row("measured by", &stream.source),
                row("… record in a stream", stream.record.text()),
                row("… its size besides the payload", bytes(stream.record_overhead_bytes)),
                row(
                    "… failover",
                    format!("{stall:.1} s with {sessions:.0} sessions in a shard"),
                ),
            ]);
        }
        if let Some(idle) = &self.idle {
            rows.extend([
                row("measured by", &idle.source),
                row(
                    "… idle link of a core",
                    format!("CPU {} a second", microseconds(idle.link_us)),
                ),
            ]);
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_curve_passes_through_its_points_and_is_flat_outside() {
        let curve: Curve = serde_json::from_str("[[100, 800], [400, 200], [1600, 100]]").expect("a curve");
        let found = [0.0, 100.0, 200.0, 400.0, 1600.0, f64::INFINITY].map(|x| curve.at(x).round());
        assert_eq!(found, [800.0, 800.0, 400.0, 200.0, 100.0, 100.0]);
    }

    #[test]
    fn a_curve_without_points_or_order_is_refused() {
        for text in ["[]", "[[2, 1], [1, 1]]", "[[1, 0]]"] {
            assert!(serde_json::from_str::<Curve>(text).is_err(), "{text}");
        }
    }
}
