//! Demand: what a fleet does in each second, and what that costs a cluster.

use std::time::Duration;

use serde::Serialize;

use super::{
    PlanOptions, REPLICAS,
    measurements::{Cost, Measurements},
};

/// The operations of all devices.
#[derive(Debug, Serialize)]
pub(super) struct Demand {
    pub(super) publishes_per_second: f64,
    pub(super) messages_per_second: f64,
    pub(super) logins_per_second: f64,
}

/// A fleet and the measurements for it. Where one is missing, the nearest stands in; [`Model::gaps`] says which.
pub(super) struct Model<'a> {
    pub(super) options: &'a PlanOptions,
    pub(super) measured: &'a Measurements,
}

impl Model<'_> {
    pub(super) fn devices(&self) -> f64 {
        self.options.devices as f64
    }

    /// The part of a resource that may be in use.
    pub(super) fn utilization(&self) -> f64 {
        f64::from(self.options.utilization) / 100.0
    }

    pub(super) fn demand(&self) -> Demand {
        let options = self.options;
        let rate = |every: Option<Duration>| every.map_or(0.0, |every| self.devices() / every.as_secs_f64());
        let publishes = rate(options.publish_every);
        // The cost of a publish includes one subscriber, and that of a record none.
        let included = u32::from(options.stream_retention.is_none());
        let deliveries = publishes * f64::from(options.subscribers.saturating_sub(included));
        Demand {
            publishes_per_second: publishes,
            messages_per_second: rate(options.message_every) + deliveries,
            logins_per_second: rate(Some(options.reconnect_every)),
        }
    }

    /// What one second costs a cluster with so many cores.
    pub(super) fn per_second(&self, cores: f64) -> Cost {
        let demand = self.demand();
        // Logins and publishes share their commits, so both together decide how full those are.
        let rate = (demand.publishes_per_second + demand.logins_per_second) / cores;
        let scaling = self.measured.scaling.as_ref();
        Cost::default()
            .plus(demand.publishes_per_second, self.publish(rate))
            .plus(demand.messages_per_second, self.measured.operations.message)
            .plus(demand.logins_per_second, self.login().dearer(self.low_load(rate)))
            .dearer(scaling.map_or(1.0, |scaling| scaling.core_us.at(cores) / scaling.core_us.at(REPLICAS)))
    }

    /// A login at saturated cores.
    pub(super) fn login(&self) -> Cost {
        let xmpp = self.measured.operations.login;
        self.mixed(xmpp, self.measured.mqtt.as_ref().map_or(xmpp, |mqtt| mqtt.login))
    }

    /// Memory of one device at its edge, with the socket.
    pub(super) fn edge_bytes(&self) -> f64 {
        let xmpp = self.measured.operations.edge_session_bytes;
        let mqtt = self.measured.mqtt.as_ref().map_or(xmpp, |mqtt| mqtt.edge_session_bytes);
        xmpp + self.mqtt_share() * (mqtt - xmpp) + self.measured.sessions.socket_bytes
    }

    /// One replica of all that is stored for one device.
    pub(super) fn disk_bytes(&self) -> f64 {
        let options = self.options;
        let values = match (options.publish_every, options.stream_retention) {
            (None, _) => 0.0,
            (Some(_), None) => f64::from(options.keep) * f64::from(options.item_bytes),
            (Some(every), Some(retention)) => {
                let record = match &self.measured.stream {
                    Some(stream) => stream.record_overhead_bytes + f64::from(options.payload_bytes),
                    None => options.item_bytes.into(),
                };
                retention.div_duration_f64(every) * record
            }
        };
        self.measured.sessions.disk_bytes + values
    }

    /// Whether the topic of each device has a history, and so a pubsub node.
    pub(super) fn keeps_items(&self) -> bool {
        self.options.publish_every.is_some() && self.options.stream_retention.is_none() && self.options.keep > 0
    }

    /// The measurements that this plan lacks, each with what it does instead and the command that measures it.
    pub(super) fn gaps(&self) -> Vec<&'static str> {
        let (options, measured) = (self.options, self.measured);
        let gaps = [
            (
                options.mqtt > 0 && measured.mqtt.is_none(),
                "MQTT sessions and logins count as those of XMPP (make scale-out)",
            ),
            (
                measured.scaling.is_none(),
                "more than three cores count as perfectly even (make scale-out)",
            ),
            (
                measured.load.is_none(),
                "each publish counts as a stored one at saturated cores, though low load costs more (make bench)",
            ),
            (
                options.stream_retention.is_some() && measured.stream.is_none(),
                "a record counts as a stored publish of --item-bytes (make million)",
            ),
            (
                measured.idle.is_none(),
                "links between nodes count as free (make million)",
            ),
        ];
        gaps.into_iter()
            .filter_map(|(lacks, gap)| lacks.then_some(gap))
            .collect()
    }

    /// A publish at so many commits a second for each core.
    fn publish(&self, rate: f64) -> Cost {
        let stored = self.measured.operations.publish;
        let saturated = match (
            self.options.stream_retention,
            &self.measured.stream,
            &self.measured.load,
        ) {
            (Some(_), Some(stream), _) => stream.record.dearer(1.0 / self.low_load(stream.rate_per_core)),
            (None, _, Some(load)) if !self.keeps_items() => self.mixed(stored, load.message),
            _ => stored,
        };
        saturated.dearer(self.low_load(rate))
    }

    /// How many times dearer a commit is at this rate of a core than at the highest that was measured.
    fn low_load(&self, rate: f64) -> f64 {
        let load = self.measured.load.as_ref();
        load.map_or(1.0, |load| load.core_us.at(rate) / load.core_us.at(f64::INFINITY))
    }

    fn mixed(&self, xmpp: Cost, mqtt: Cost) -> Cost {
        Cost::default()
            .plus(1.0 - self.mqtt_share(), xmpp)
            .plus(self.mqtt_share(), mqtt)
    }

    fn mqtt_share(&self) -> f64 {
        f64::from(self.options.mqtt) / 100.0
    }
}
