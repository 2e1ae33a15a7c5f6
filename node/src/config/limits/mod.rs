//! `[limits]`: every bound in the program, composed from the bounds of its parts, whose defaults are theirs.

mod archive;
mod before_auth;
mod component;
mod edge;
mod federation;
mod group;
mod http;
mod link;
mod mqtt;
mod muc;
mod pubsub;
mod push;
mod rate;
mod shard;
mod sizes;
mod store;
mod things;
mod upload;

use std::time::Duration;

use heronry_xmpp::xml;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) use self::sizes::PAYLOAD_BYTES;
pub use self::{
    before_auth::BeforeAuth, edge::Edge, federation::Federation, group::Group, rate::Rate, shard::Shard, store::Store,
};
use self::{link::Link, pubsub::Pubsub};
use super::units;

/// `[limits]`: every bound in the program. What happens at a bound is said with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Largest payload of a publish or message in every protocol, whatever its bytes are: `1 KiB` to `8 MiB`. It
    /// applies to all topics at once. The keys that say so follow it unless they are set, from feature level 10 on.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub payload_bytes_max: usize,
    /// Largest stanza or other top-level element of a stream, after authentication. More ends the stream with
    /// `policy-violation` (RFC 6120 §4.9.3.14), as do the other bounds on XML. Also the largest MQTT packet.
    /// Follows `limits.payload_bytes_max`: twice that and 128 KiB.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub stanza_bytes_max: usize,
    /// Largest message between edge and core. More than `stanza_bytes_max`, less than `entry_bytes_max`. Unless it is
    /// set, it fits the highest `payload_bytes_max`, so that nodes may differ in that key.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub frame_bytes_max: usize,
    /// Largest entry of a shard's log. What one stanza writes must fit. Unless it is set: three times
    /// `frame_bytes_max`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub entry_bytes_max: usize,
    /// Deepest nesting of elements in a stanza.
    pub depth_max: u16,
    /// Most attributes of one element, namespace declarations included.
    pub attributes_max: u16,
    /// Longest name of an element or attribute, prefix included, in bytes.
    pub name_bytes_max: u16,
    /// Longest name of a namespace, in bytes.
    pub namespace_bytes_max: u16,
    /// Most namespace declarations in one stanza, repetitions included.
    pub namespaces_max: u16,
    /// Most child elements of one element.
    pub children_max: u32,
    /// Most connections of the admin port at a time; further ones wait.
    pub admin_connections_max: u16,
    /// Bytes of accounts that `heronry user import` has committed at a time, as one entry of a shard's log. Less than
    /// `entry_bytes_max`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub import_batch_bytes: usize,
    /// Most such batches under way, over all shards; beyond it the import is not read. One import runs at a time, another waits.
    pub import_batches_max: u16,
    /// Most shards whose rows are read on this node, or sent to it, for backups at a time; further ones wait and are tried again.
    pub backup_shards_max: u16,
    /// Most spans of traced stanzas that wait to be sent to `telemetry.otlp_endpoint`; beyond it they are dropped and counted.
    pub spans_waiting_max: u32,
    /// Most bytes of log lines that wait for whoever reads standard error; beyond it they are dropped and counted, and the log says so when it is
    /// read again. As many again may be on their way.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub log_bytes_waiting_max: usize,
    /// How long ending may take after SIGTERM or SIGINT, at most `10s`. What has been acknowledged is committed already.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub shutdown_timeout: Duration,
    /// `[limits.before_auth]`
    pub before_auth: BeforeAuth,
    /// `[limits.component]`
    pub component: component::Component,
    /// `[limits.edge]`
    pub edge: Edge,
    /// `[limits.federation]`
    pub federation: Federation,
    /// `[limits.http]`
    pub http: http::Http,
    /// `[limits.upload]`
    pub upload: upload::Upload,
    /// `[limits.shard]`
    pub shard: Shard,
    /// `[limits.archive]`
    pub archive: archive::Archive,
    /// `[limits.muc]`
    pub muc: muc::Muc,
    /// `[limits.mqtt]`
    pub mqtt: mqtt::MqttLimits,
    /// `[limits.push]`
    pub push: push::Push,
    /// `[limits.gateway]`
    pub gateway: heronry_gateway::Limits,
    /// `[limits.things]`
    pub things: things::ThingLimits,
    /// `[limits.pubsub]`
    pub pubsub: Pubsub,
    /// `[limits.group]`
    pub group: Group,
    /// `[limits.link]`
    pub link: Link,
    /// `[limits.storage]`
    pub storage: Store,
    /// `[limits.rate]`
    pub rate: Rate,
    /// The sizes below feature level 10, which are no keys.
    #[serde(skip)]
    pub former: sizes::Former,
}

impl Limits {
    /// The bounds on XML of authenticated peers.
    pub const fn xml(&self) -> xml::Limits {
        xml::Limits {
            stanza_bytes_max: self.stanza_bytes_max,
            depth_max: self.depth_max,
            attributes_max: self.attributes_max,
            name_bytes_max: self.name_bytes_max,
            namespace_bytes_max: self.namespace_bytes_max,
            namespaces_max: self.namespaces_max,
            children_max: self.children_max,
            white_space: true,
        }
    }

    /// Spans that may wait to be sent.
    pub(crate) fn spans_waiting(&self) -> usize {
        count(self.spans_waiting_max)
    }
}

/// A number from the configuration as the number of things in memory.
fn count(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// A default of a part as a number in the configuration.
fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Default for Limits {
    fn default() -> Self {
        let mut limits = Self::of_parts();
        limits.follow_payload(&|_| false);
        limits
    }
}

impl Limits {
    /// The defaults of the parts, before any size follows that of payloads.
    fn of_parts() -> Self {
        let xml = xml::Limits::after_auth();
        Self {
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            former: sizes::Former::default(),
            stanza_bytes_max: xml.stanza_bytes_max,
            frame_bytes_max: 512 << 10,
            entry_bytes_max: heronry_cluster::Options::default().entry_bytes_max,
            depth_max: xml.depth_max,
            attributes_max: xml.attributes_max,
            name_bytes_max: xml.name_bytes_max,
            namespace_bytes_max: xml.namespace_bytes_max,
            namespaces_max: xml.namespaces_max,
            children_max: xml.children_max,
            admin_connections_max: 64,
            import_batch_bytes: 64 << 10,
            import_batches_max: 32,
            backup_shards_max: 4,
            spans_waiting_max: 4096,
            log_bytes_waiting_max: 1 << 20,
            shutdown_timeout: Duration::from_secs(8),
            before_auth: BeforeAuth::default(),
            component: component::Component::default(),
            edge: Edge::default(),
            federation: Federation::default(),
            http: http::Http::default(),
            upload: upload::Upload::default(),
            shard: Shard::default(),
            archive: archive::Archive::default(),
            muc: muc::Muc::default(),
            mqtt: mqtt::MqttLimits::default(),
            push: push::Push::default(),
            gateway: heronry_gateway::Limits::default(),
            things: things::ThingLimits::default(),
            pubsub: Pubsub::default(),
            group: Group::default(),
            link: Link::default(),
            storage: Store::default(),
            rate: Rate::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use heronry_broker::{edge::EdgeLimits, shard};
    use heronry_cluster::transport::TransportLimits;

    use super::*;

    #[test]
    fn defaults_are_those_of_the_parts() {
        let limits = Limits::of_parts();
        assert_eq!(limits.xml(), xml::Limits::after_auth());
        assert_eq!(limits.before_auth.xml(), xml::Limits::before_auth());
        // These two cannot be compared but as text.
        assert_eq!(
            format!("{:?}", limits.edge_limits()),
            format!("{:?}", EdgeLimits::default())
        );
        assert_eq!(
            format!("{:?}", limits.shard_limits()),
            format!("{:?}", shard::Limits::default())
        );
        assert_eq!(limits.group_options(), heronry_cluster::Options::default());
        assert_eq!(limits.transport_limits(), TransportLimits::default());
        assert_eq!(limits.store_options(), heronry_storage::Options::default());
    }
}
