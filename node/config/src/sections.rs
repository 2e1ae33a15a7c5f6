//! Sections of the configuration: the list of those at the top and of those in `[limits]`, and what shards get of them.
//!
//! A service of the broker declares its limits itself. This is the one file of the node that has to name a service.

use std::time::Duration;

use heronry_broker::{
    account::push, archive, component, edge::EdgeLimits, extensions, link::NodeId, mqtt, muc, pubsub, shard, things,
    trust, upload::SigningKey,
};
use heronry_rows::Timestamp;
use heronry_xmpp::xml;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Admin, Archive, Auth, Component, Contact, Core, DataPolicy, Delivery, Edge, ExternalServices, Federation, Log,
    Peer, Pubsub, Push, Registration, Role, Storage, Telemetry, Tls, Upload, gateway::Gateway, limits, things::Things,
    trust::Trust, units,
};

/// All of the configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The domains served: the part of an address after the `@`. The first is the default. `heronry domain add` adds others while the
    /// cluster runs.
    #[schemars(with = "Vec<units::Domain>")]
    pub domains: Vec<String>,
    /// What this cluster node does: `edge` holds sockets, `core` holds shards.
    pub roles: Vec<Role>,
    /// Whether the process runs with Linux's `SCHED_BATCH`, in which a thread that wakes does not interrupt a running one. Under load, logins
    /// and publishes then cost less CPU; on processors that other programs keep busy, a stanza can take some milliseconds longer. When not
    /// set: `true`, except under a seccomp filter, as in most containers. A policy or nice value that the process was started with is kept.
    pub batch_scheduling: Option<bool>,
    /// `[edge]`
    pub edge: Edge,
    /// `[core]`
    pub core: Core,
    /// `[component]`
    pub component: Component,
    /// `[tls]`
    pub tls: Tls,
    /// `[auth]`
    pub auth: Auth,
    /// `[registration]`
    pub registration: Registration,
    /// `[delivery]`
    pub delivery: Delivery,
    /// `[archive]`
    pub archive: Archive,
    /// `[federation]`
    pub federation: Federation,
    /// `[push]`
    pub push: Push,
    /// `[sinks]`
    pub sinks: super::Sinks,
    /// `[data_policy]`
    pub data_policy: DataPolicy,
    /// `[upload]`
    pub upload: Upload,
    /// Protocols other than XMPP.
    pub gateway: Gateway,
    /// `[contact]`
    pub contact: Contact,
    /// `[muc]`
    pub muc: muc::Section,
    /// `[external_services]`
    pub external_services: ExternalServices,
    /// `[pubsub]`
    pub pubsub: Pubsub,
    /// `[things]`
    pub things: Things,
    /// `[trust]`
    pub trust: Trust,
    /// `[admin]`
    pub admin: Admin,
    /// `[peer]`
    pub peer: Peer,
    /// `[storage]`
    pub storage: Storage,
    /// `[memory]`
    pub memory: crate::Memory,
    /// `[backup]`
    pub backup: crate::Backup,
    /// `[log]`
    pub log: Log,
    /// `[telemetry]`
    pub telemetry: Telemetry,
    /// `[limits]`
    pub limits: Limits,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            domains: vec!["localhost".to_owned()],
            roles: vec![Role::Edge, Role::Core],
            batch_scheduling: None,
            edge: Edge::default(),
            core: Core::default(),
            component: Component::default(),
            tls: Tls::default(),
            auth: Auth::default(),
            registration: Registration::default(),
            delivery: Delivery::default(),
            archive: Archive::default(),
            federation: Federation::default(),
            push: Push::default(),
            sinks: super::Sinks::default(),
            data_policy: DataPolicy::default(),
            backup: crate::Backup::default(),
            upload: Upload::default(),
            gateway: Gateway::default(),
            contact: Contact::default(),
            muc: muc::Section::default(),
            external_services: ExternalServices::default(),
            pubsub: Pubsub::default(),
            things: Things::default(),
            trust: Trust::default(),
            admin: Admin::default(),
            peer: Peer::default(),
            storage: Storage::default(),
            memory: crate::Memory::default(),
            log: Log::default(),
            telemetry: Telemetry::default(),
            limits: Limits::default(),
        }
    }
}

impl Config {
    /// The settings of shards. What only a running node knows has stand-ins, which the caller replaces: `map`, `node`,
    /// `alone`, `feature_level` and `started`.
    ///
    /// # Errors
    /// A sentence, when a value or a file that it names cannot be used.
    pub fn shard_config(&self, upload_key: &SigningKey) -> Result<shard::Config, String> {
        Ok(shard::Config {
            domains: self.domains.iter().map(|domain| domain.as_str().into()).collect(),
            tenants: heronry_broker::domains::Tenants::default(),
            muc: self.muc.settings(),
            pubsub_label: self.pubsub.service.as_str().into(),
            pubsub_creators: self.pubsub.create,
            admins: self.auth.admins.iter().map(|admin| admin.as_str().into()).collect(),
            components: self.components(),
            pubsub_partners: self.pubsub_partners(),
            owners_chain: self.pubsub.owners_chain,
            topics_are_open: self.pubsub.open_topics,
            will_grace: self.gateway.mqtt.will_grace,
            will_on_takeover: self.gateway.mqtt.will_on_takeover,
            sys_interval: self.gateway.mqtt.sys_interval,
            ledger: None,
            retains_births: self.gateway.mqtt.sparkplug,
            map: shard::ShardMap::even(1),
            node: NodeId::default(),
            alone: true,
            recovery_slice: shard::Config::RECOVERY_SLICE,
            lull: shard::Config::LULL,
            feature_level: shard::FEATURE_LEVEL,
            limits: self.limits.shard_limits(),
            conflict: self.auth.resource_conflict,
            iq_from_strangers: self.delivery.iq_from_strangers,
            presence_observers: self.gateway.presence_observers(),
            archive: self.archive.policies(&self.domains)?,
            push: self.push.settings()?,
            data_policy: self.stated_data_policy().unwrap_or_default(),
            token_lifetime: self.auth.token_lifetime,
            registration: self.auth.registration,
            federation: self.federation.enabled,
            registration_keys: self.registration.settings(),
            external_services: self.external_services.settings()?,
            access_lists: shard::AccessLists::default(),
            stream_domains: std::collections::BTreeSet::new(),
            policies: heronry_broker::policy::Policies::default(),
            contact_addresses: self.contact.addresses(),
            things: self.things.settings()?,
            trust: self.trust.settings(upload_key)?,
            upload: self.upload_service(upload_key),
            awaits_restore: self.backup.await_restore,
            started: Timestamp::default(),
            version: env!("CARGO_PKG_VERSION"),
            features: extensions::FEATURES,
        })
    }

    /// The first key of a service whose value cannot be used, and why. `domains` must be prepared.
    pub(super) fn service_problem(&self) -> Option<(&'static str, String)> {
        let problems = [
            self.muc.problem(&self.domains),
            self.pubsub_problem(),
            self.things.problem(),
            self.trust.problem(),
        ];
        problems.into_iter().flatten().next()
    }
}

/// `[limits]`: every bound in the program. What happens at a bound is said with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Largest payload of a publish or message in every protocol, whatever its bytes are: `1 KiB` to `8 MiB`. It
    /// applies to all topics at once. The keys that say so follow it unless they are set.
    #[serde(with = "units::Bytes")]
    pub payload_bytes_max: usize,
    /// Largest stanza or other top-level element of a stream, after authentication. More ends the stream with
    /// `policy-violation` (RFC 6120 §4.9.3.14), as do the other bounds on XML. Also the largest MQTT packet.
    /// Follows `limits.payload_bytes_max`: twice that and 128 KiB.
    #[serde(with = "units::Bytes")]
    pub stanza_bytes_max: usize,
    /// Largest message between edge and core. More than `stanza_bytes_max`, less than `entry_bytes_max`. Unless it is
    /// set, it fits the highest `payload_bytes_max`, so that nodes may differ in that key.
    #[serde(with = "units::Bytes")]
    pub frame_bytes_max: usize,
    /// Largest entry of a shard's log. What one stanza writes must fit. Unless it is set: three times
    /// `frame_bytes_max`.
    #[serde(with = "units::Bytes")]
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
    #[serde(with = "units::Bytes")]
    pub import_batch_bytes: usize,
    /// Most such batches under way, over all shards; beyond it the import is not read. One import runs at a time, another waits.
    pub import_batches_max: u16,
    /// Most shards whose rows are read on this node, or sent to it, for backups at a time; further ones wait and are tried again.
    pub backup_shards_max: u16,
    /// Most spans of traced stanzas that wait to be sent to `telemetry.otlp_endpoint`; beyond it they are dropped and counted.
    pub spans_waiting_max: u32,
    /// Most bytes of log lines that wait for whoever reads standard error; beyond it they are dropped and counted, and the log says so when it is
    /// read again. As many again may be on their way.
    #[serde(with = "units::Bytes")]
    pub log_bytes_waiting_max: usize,
    /// Most bytes of memory for the refusals, losses and disconnects of devices that `heronry why-not` shows; beyond it the oldest are
    /// forgotten. `0` keeps none.
    #[serde(with = "units::Bytes")]
    pub incident_bytes_max: usize,
    /// How long ending may take after SIGTERM or SIGINT, at most `10s`. What has been acknowledged is committed already.
    #[serde(with = "units::Time")]
    pub shutdown_timeout: Duration,
    /// `[limits.before_auth]`
    pub before_auth: limits::BeforeAuth,
    /// `[limits.component]`
    pub component: component::Limits,
    /// `[limits.edge]`
    pub edge: EdgeLimits,
    /// `[limits.federation]`
    pub federation: limits::Federation,
    /// `[limits.http]`
    pub http: limits::Http,
    /// `[limits.upload]`
    pub upload: limits::Upload,
    /// `[limits.shard]`
    pub shard: shard::Limits,
    /// `[limits.archive]`
    pub archive: archive::Limits,
    /// `[limits.muc]`
    pub muc: muc::Limits,
    /// `[limits.mqtt]`
    pub mqtt: mqtt::Limits,
    /// `[limits.streams]`
    pub streams: heronry_broker::streams::Limits,
    /// `[limits.push]`
    pub push: push::Limits,
    /// `[limits.gateway]`
    pub gateway: heronry_gateway::Limits,
    /// `[limits.things]`
    pub things: things::Limits,
    /// `[limits.trust]`
    pub trust: trust::Limits,
    /// `[limits.pubsub]`
    pub pubsub: pubsub::Limits,
    /// `[limits.group]`
    pub group: limits::Group,
    /// `[limits.link]`
    pub link: limits::Link,
    /// `[limits.storage]`
    pub storage: limits::Store,
    /// `[limits.rate]`
    pub rate: limits::Rate,
    /// The sizes below feature level 10, which are no keys.
    #[serde(skip)]
    pub former: limits::Former,
}

impl Limits {
    /// The defaults of the parts, before any size follows that of payloads.
    pub(super) fn of_parts() -> Self {
        let xml = xml::Limits::after_auth();
        Self {
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            former: limits::Former::default(),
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
            incident_bytes_max: 8 << 20,
            shutdown_timeout: Duration::from_secs(8),
            before_auth: limits::BeforeAuth::default(),
            component: component::Limits::default(),
            edge: EdgeLimits::default(),
            federation: limits::Federation::default(),
            http: limits::Http::default(),
            upload: limits::Upload::default(),
            shard: shard::Limits::default(),
            archive: archive::Limits::default(),
            muc: muc::Limits::default(),
            mqtt: mqtt::Limits::default(),
            streams: heronry_broker::streams::Limits::default(),
            push: push::Limits::default(),
            gateway: heronry_gateway::Limits::default(),
            things: things::Limits::default(),
            trust: trust::Limits::default(),
            pubsub: pubsub::Limits::default(),
            group: limits::Group::default(),
            link: limits::Link::default(),
            storage: limits::Store::default(),
            rate: limits::Rate::default(),
        }
    }

    /// The bounds of a shard, with those of its services.
    pub fn shard_limits(&self) -> shard::Limits {
        shard::Limits {
            component: self.component.clone(),
            archive: archive::Limits {
                // A page is one message between cluster nodes, like a stanza.
                page_bytes_max: self.archive.page_bytes_max.min(self.stanza_bytes_max),
                ..self.archive.clone()
            },
            push: self.push.clone(),
            federation: self.federation.queue_limits(),
            mqtt: mqtt::Limits {
                payload_bytes_max: self.payload_bytes_max,
                ..self.mqtt.clone()
            },
            muc: self.muc.clone(),
            streams: self.streams.clone(),
            things: self.things.clone(),
            trust: self.trust.clone(),
            pubsub: pubsub::Limits {
                former_payload_bytes_max: self.former.item,
                ..self.pubsub.clone()
            },
            ..self.shard.clone()
        }
    }
}
