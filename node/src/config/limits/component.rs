//! `[limits.component]`: the bounds of a stream with many things behind it.

use heronry_broker::{component, edge::EdgeLimits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Limits, count, number, units};
use crate::edge::{Flow, TrafficLimits};

/// Bytes of the message that attaches a component's session to a new leader, beside its stanzas.
pub(super) const ATTACHMENT_BYTES: usize = 128 << 10;

/// `[limits.component]`: bounds for components, in place of those for a device. Their traffic counts against no rate of devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Component {
    /// Connections of one component in the whole cluster. The next gets the stream error `resource-constraint`.
    pub connections_max: u32,
    /// Bytes under way to one connection. More is queued on disk.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub credit_bytes: usize,
    /// Bytes queued for one connection. Beyond them senders get `resource-constraint`, and the connection stays.
    /// Follows `limits.payload_bytes_max`: two of the largest stanzas.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// Bytes of a connection's stanzas that are not accepted yet. Beyond them it is not read.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub frames_bytes_max: usize,
    /// Unanswered iq requests of components whose connection a shard remembers. The response to one that is forgotten goes to all connections.
    pub open_requests_max: u32,
    /// Stanzas of one connection in a minute, while `limits.rate.enabled`. Beyond them it is read more slowly, and never ended.
    pub stanzas_per_minute: u32,
    /// Bytes of one connection in a minute, likewise.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub bytes_per_minute: usize,
}

impl Component {
    pub(super) fn limits(&self) -> component::Limits {
        component::Limits {
            connections_max: count(self.connections_max),
            credit_bytes: self.credit_bytes,
            queue_bytes_max: self.queue_bytes_max,
            open_requests_max: count(self.open_requests_max),
        }
    }
}

impl Limits {
    /// The bounds of a component's connection at its edge.
    pub(crate) fn component_edge_limits(&self) -> EdgeLimits {
        EdgeLimits {
            frames_bytes_max: self.component.frames_bytes_max,
            ..self.edge_limits()
        }
    }

    /// How much a component may send.
    pub(crate) fn component_traffic(&self) -> TrafficLimits {
        let flow = Flow {
            stanzas: self.component.stanzas_per_minute,
            bytes: self.component.bytes_per_minute as u64,
        };
        TrafficLimits {
            connection: self.rate.enabled.then_some(flow),
            ..TrafficLimits::default()
        }
    }

    /// What is under way to a component goes to a new leader in one frame.
    pub(in crate::config) fn check_component_credit(&self) -> Result<(), (&'static str, String)> {
        let max = self
            .frame_bytes_max
            .saturating_sub(self.stanza_bytes_max.saturating_add(ATTACHMENT_BYTES));
        if (1..=max).contains(&self.component.credit_bytes) {
            return Ok(());
        }
        Err((
            "limits.component.credit_bytes",
            format!("must be between 1 and {max} bytes: more needs a larger `limits.frame_bytes_max`"),
        ))
    }
}

impl Default for Component {
    fn default() -> Self {
        let limits = component::Limits::default();
        Self {
            connections_max: number(limits.connections_max),
            credit_bytes: limits.credit_bytes,
            queue_bytes_max: limits.queue_bytes_max,
            frames_bytes_max: 256 << 10,
            open_requests_max: number(limits.open_requests_max),
            stanzas_per_minute: 6_000_000,
            bytes_per_minute: 8 << 30,
        }
    }
}
