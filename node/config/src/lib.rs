//! Configuration: every key with its type, default and doc, and where its value came from.
//!
//! The struct of a section, here or in its service or gateway, is the only place that declares a key; `sections` lists
//! them. [`keys`] reads names, docs, defaults and expected types out of their schema; loading, `heronry config show`
//! and `docs/reference/configuration.md` are computed from that list.
//!
//! Precedence: flag, then environment, then file, then default. An unknown key is an error in each of them.

mod admin;
pub mod admin_role;
mod archive;
mod auth;
mod backup;
mod check;
pub mod client_identity;
mod common_keys;
mod component;
mod contact;
pub mod data;
mod data_policy;
mod delivery;
mod edge;
mod external_services;
mod federation;
mod former_keys;
pub mod gateway;
mod http;
pub mod keys;
mod limits;
mod listener_kind;
mod listeners;
mod load;
mod location;
mod logins;
mod memory;
mod origins;
mod peer;
mod problem;
mod pubsub;
mod push;
mod registration;
mod sections;
mod show;
mod sinks;
mod start_error;
pub mod text_file;
pub mod things;
mod tls;
pub mod trust;
mod upload;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU32},
};

use heronry_broker::{account::disco::capabilities, shard};
use heronry_gateway::units;
use heronry_xmpp::{
    jid::{BareJid, Jid},
    sasl::{self, UnknownUsers},
    stream::{ResponderConfig, TlsPolicy},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use heronry_broker::{edge::EdgeLimits, shard::Limits as ShardLimits};

pub(crate) use self::listeners::is_at;
pub use self::{
    admin::{Admin, Oidc},
    archive::Archive,
    auth::{Auth, Mechanism, ResourceConflict},
    backup::Backup,
    component::{ByDomain, Component},
    contact::Contact,
    data_policy::DataPolicy,
    delivery::{Delivery, IqFromStrangers},
    edge::Edge,
    external_services::ExternalServices,
    federation::Federation,
    limits::{BeforeAuth, Federation as FederationLimits, Group as GroupLimits, Rate, Store as StoreLimits},
    load::{ConfigError, Loaded, Source, Sources},
    logins::{HttpHook, Jwt},
    memory::{Budget, Memory},
    peer::Peer,
    pubsub::{Creators, Pubsub},
    push::Push,
    registration::{Inviters, Registration},
    sections::{Config, Limits},
    show::{duration_text, markdown, toml},
    sinks::Sinks,
    start_error::StartError,
    tls::{ExpiredList, Tls, TlsVersion},
    upload::Upload,
};
pub use self::{
    http::HttpConfig,
    limits::count,
    listener_kind::{Begins, Site},
    listeners::reachable,
    location::Location,
    logins::TOKEN_BYTES_MAX,
    origins::OriginPattern,
    show::without_secrets,
};

/// How log lines are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// A role of a cluster node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum Role {
    /// Holds sockets: listeners, TLS, framing, authentication.
    Edge,
    /// Holds shards: accounts, storage, Raft.
    Core,
}

/// `[core]`: accounts and sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Core {
    /// Threads that evaluate stanzas. When not set: as many as the process may use processors.
    pub threads: Option<u16>,
}

/// `[storage]`: what survives a crash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// The data directory. One process at a time uses it.
    #[schemars(with = "units::Path")]
    pub data: PathBuf,
    /// The time within which this node's files lose what `heronry user erase` has removed. After erasures it rewrites all its
    /// files, about twice in this time; half of it has to be enough for that. The same on all nodes.
    #[serde(with = "units::Time")]
    pub erase_within: std::time::Duration,
}

/// `[log]`: lines on standard error. They carry no stanza bodies and no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Which lines are written: a level (`error`, `warn`, `info`, `debug`, `trace`), or levels by module such as
    /// `warn,heronry_node=debug`. `--log` of `heronry run` goes before it. Of the libraries for Raft and TLS only
    /// errors are written, unless the filter names them: `info,openraft=info`.
    pub filter: String,
    /// How they are written: `text` for people, `json` for machines, one object a line. `--log-format` goes before it.
    pub format: LogFormat,
}

/// `[telemetry]`: traces of stanzas, for OpenTelemetry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Telemetry {
    /// Where spans are sent, with OTLP over gRPC: `http://127.0.0.1:4317`, for example, or `https://` for TLS. When not set, nothing is traced,
    /// and that costs nothing.
    pub otlp_endpoint: Option<String>,
    /// File with the authorities (PEM) that vouch for an `https://` endpoint, in place of those that browsers trust. Those of the system are
    /// in `/etc/ssl/certs/ca-certificates.crt`, for example.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// Which part of stanzas is traced, from 0 to 1. A stanza is traced on its whole way or not at all.
    pub sampling_ratio: f64,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            data: PathBuf::from("./heronry-data"),
            erase_within: std::time::Duration::from_secs(24 * 3600),
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            filter: "info".to_owned(),
            format: LogFormat::Text,
        }
    }
}

impl Default for Telemetry {
    fn default() -> Self {
        Self {
            otlp_endpoint: None,
            ca: None,
            sampling_ratio: 0.01,
        }
    }
}

impl Role {
    /// As it is written in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Edge => "edge",
            Self::Core => "core",
        }
    }
}

impl Config {
    /// The address a client on this machine uses for the admin port: an unspecified address means loopback.
    pub fn admin_address(&self) -> SocketAddr {
        reachable(self.admin.listen)
    }

    /// Whether an address with this domain may mean the local name of an account.
    pub fn may_be_local_name(&self, domain: &str) -> bool {
        let has_local_names = self.gateway.local_names || self.gateway.mqtt.local_names;
        has_local_names && !self.domains.iter().any(|served| served == domain)
    }

    /// How streams are negotiated; `unknown_users` answers for accounts that do not exist, `feature_level` is the
    /// cluster's.
    pub fn responder(&self, unknown_users: UnknownUsers, feature_level: Arc<AtomicU32>) -> ResponderConfig {
        // They have been prepared when the configuration was read.
        let domains = self
            .domains
            .iter()
            .filter_map(|domain| BareJid::new(None, domain).ok())
            .collect();
        let mechanisms = self
            .auth
            .mechanisms
            .iter()
            .flat_map(|mechanism| match (mechanism, mechanism.scram_hash()) {
                (_, Some(hash)) => vec![sasl::Mechanism::scram_plus(hash), sasl::Mechanism::scram(hash)],
                (Mechanism::Anonymous, None) => vec![sasl::Mechanism::Anonymous],
                (_, None) => vec![sasl::Mechanism::Plain],
            });
        let before_auth = &self.limits.before_auth;
        let mut limits_before_auth = before_auth.xml();
        if self.auth.outside().tokens {
            // In base64.
            limits_before_auth.stanza_bytes_max += TOKEN_BYTES_MAX / 3 * 4;
        }
        ResponderConfig {
            tls: if self.tls.required {
                TlsPolicy::Required
            } else {
                TlsPolicy::Optional
            },
            mechanisms: mechanisms.collect(),
            anonymous_domain: domain_of(self.auth.anonymous_domain.as_deref()),
            registration: self.auth.registration.then(|| self.auth.scram_hashes().into()),
            capabilities: capabilities::stream_features(&self.discoverable()).into(),
            invitations: self.registration.invitations != Inviters::Nobody,
            signed_registration: self.registration.signed,
            advertises_limits: true,
            ping_after: Some(self.limits.edge.ping_after).filter(|after| !after.is_zero()),
            limits_before_auth,
            limits_after_auth: self.limits.xml(),
            sasl_retries_max: before_auth.sasl_retries_max,
            bind_retries_max: before_auth.bind_retries_max,
            elements_max: before_auth.elements_max,
            feature_level,
            tokens: !self.auth.token_lifetime.is_zero(),
            outside: sasl::OutsideMethods {
                certificates: !client_identity::Identities::new(&self.tls).is_ok_and(|it| it.are_addresses()),
                ..self.auth.outside()
            },
            outside_certificates_level: heronry_broker::levels::OUTSIDE_LOGINS,
            ..ResponderConfig::new(domains, unknown_users)
        }
    }

    /// The settings of shards that decide what disco#info says of the domain.
    fn discoverable(&self) -> shard::Config {
        shard::Config {
            registration: self.auth.registration,
            registration_keys: self.registration.settings(),
            external_services: self.external_services.without_secret(),
            contact_addresses: self.contact.addresses(),
            data_policy: self.stated_data_policy().unwrap_or_default(),
            ..shard::Config::alone("localhost", 1)
        }
    }

    /// The pubsub services that a search reaches on to.
    pub(crate) fn pubsub_partners(&self) -> Vec<Jid> {
        let allowed = self.federation.allow.iter().filter(|domain| !domain.contains('*'));
        let by_default = || allowed.map(|domain| format!("pubsub.{domain}")).collect();
        let partners: Vec<String> = self.pubsub.partners.clone().unwrap_or_else(by_default);
        partners
            .iter()
            .filter_map(|partner| domain_of(Some(partner)))
            .map(Jid::from)
            .collect()
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.storage.data
    }
}

/// A domain that was prepared when the configuration was read.
fn domain_of(name: Option<&str>) -> Option<BareJid> {
    name.and_then(|name| BareJid::new(None, name).ok())
}
