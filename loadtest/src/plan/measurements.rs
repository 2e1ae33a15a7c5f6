//! The measurements that a plan rests on. `loadtest/compare/million.py` and `scale_out.py` write their parts of
//! `measured.json`.

use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::report::{Rows, bytes, microseconds, row};

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Measurements {
    pub(super) sessions: Sessions,
    pub(super) operations: Operations,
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

/// One operation, or all of one second. Cores and disks are summed over the replicas.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(super) struct Cost {
    pub(super) edge_us: f64,
    pub(super) core_us: f64,
    /// With devices and between nodes, TCP/IP headers included.
    pub(super) network_bytes: f64,
    pub(super) written_bytes: f64,
}

impl Cost {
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
        let Self { sessions, operations } = self;
        vec![
            row("measured by", &sessions.source),
            row("… session at a core", bytes(sessions.core_bytes)),
            row("… socket in the kernel", bytes(sessions.socket_bytes)),
            row("… device on disk", bytes(sessions.disk_bytes)),
            row("measured by", &operations.source),
            row("… session at an edge", bytes(operations.edge_session_bytes)),
            row("… login", operations.login.text()),
            row("… message", operations.message.text()),
            row("… publish", operations.publish.text()),
        ]
    }
}
