//! Configuration: every key with its type, default and doc, and where its value came from.
//!
//! The structs below are the only place that names a key. [`keys`] reads names, docs, defaults and expected types out of
//! their schema; loading, `heronry config show` and `docs/configuration.md` are computed from that list.
//!
//! Precedence: flag, then environment, then file, then default. An unknown key is an error in each of them.

mod archive;
mod check;
mod component;
mod contact;
mod data_policy;
mod external_services;
mod federation;
mod former_keys;
pub mod gateway;
mod http;
pub mod keys;
mod limits;
mod load;
mod muc;
mod push;
mod registration;
mod show;
pub mod things;
mod upload;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU32},
    time::Duration,
};

use heronry_broker::{
    account::disco::capabilities,
    pubsub,
    shard::{self, Conflict},
};
use heronry_gateway::units;
use heronry_xmpp::{
    jid::{BareJid, Jid},
    sasl::{self, ScramHash, UnknownUsers},
    stream::{ResponderConfig, TlsPolicy},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{edge::Network, telemetry::LogFormat};

pub(crate) use self::show::without_secrets;
pub use self::{
    archive::Archive,
    component::{ByDomain, Component},
    contact::Contact,
    data_policy::DataPolicy,
    external_services::ExternalServices,
    federation::Federation,
    limits::{
        BeforeAuth, Edge as EdgeLimits, Federation as FederationLimits, Group as GroupLimits, Limits, Rate,
        Shard as ShardLimits, Store as StoreLimits,
    },
    load::{ConfigError, Loaded, Source, Sources},
    push::Push,
    registration::{Inviters, Registration},
    show::{markdown, toml},
    upload::Upload,
};

/// All of the configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The domains served: the part of an address after the `@`. The first is the default.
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
    /// `[data_policy]`
    pub data_policy: DataPolicy,
    /// `[upload]`
    pub upload: Upload,
    /// Protocols other than XMPP.
    pub gateway: gateway::Gateway,
    /// `[contact]`
    pub contact: Contact,
    /// `[muc]`
    pub muc: muc::Muc,
    /// `[external_services]`
    pub external_services: ExternalServices,
    /// `[pubsub]`
    pub pubsub: Pubsub,
    /// `[things]`
    pub things: things::Things,
    /// `[admin]`
    pub admin: Admin,
    /// `[peer]`
    pub peer: Peer,
    /// `[storage]`
    pub storage: Storage,
    /// `[log]`
    pub log: Log,
    /// `[telemetry]`
    pub telemetry: Telemetry,
    /// `[limits]`
    pub limits: Limits,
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

/// `[edge]`: the sockets of clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Edge {
    /// Where clients connect, starting in the clear and upgrading with STARTTLS (RFC 6120 §5). An address or a list; an
    /// empty list opens none.
    #[schemars(with = "Vec<units::Address>")]
    pub c2s: Vec<SocketAddr>,
    /// Where clients connect with TLS from the first byte (XEP-0368). An address or a list; an empty list opens none.
    #[schemars(with = "Vec<units::Address>")]
    pub c2s_tls: Vec<SocketAddr>,
    /// Where `/ws` (RFC 7395), `/bosh` (XEP-0206) and `/.well-known/host-meta` (XEP-0156) are served without TLS, for a proxy in front that ends
    /// TLS. An address or a list; an empty list opens none.
    #[schemars(with = "Vec<units::Address>")]
    pub http: Vec<SocketAddr>,
    /// As `http`, with TLS and the certificate of `[tls]`.
    #[schemars(with = "Vec<units::Address>")]
    pub https: Vec<SocketAddr>,
    /// The URL to which host-meta appends `/ws` and `/bosh`, such as `https://xmpp.example.org`. When not set: scheme and host of each request.
    pub http_url: Option<String>,
    /// Networks of reverse proxies in front of `http`, `https` and `upload.listen` that name the client in `X-Forwarded-For`: bans and limits are
    /// about that address then. The header of other peers is ignored.
    pub http_proxies: Vec<String>,
    /// Origins of the web pages that may use `/ws` and `/bosh`: `https://app.example.org`, `https://*.example.org`, or `*` for all. Others get
    /// status 403. Clients that send no `Origin` are not affected.
    pub origins: Vec<String>,
    /// The address at which devices reach this edge's `c2s`: a name or an IP address, with a port. When another edge is drained its devices are
    /// sent there (`see-other-host`, RFC 6120 §4.9.3.19); without it they find their own way.
    pub advertise: Option<String>,
    /// As `advertise`, of `c2s_tls`.
    pub advertise_tls: Option<String>,
    /// Whether devices are asked to resume their sessions at this very edge when a connection breaks (`location`, XEP-0198 §5): it
    /// still has what they have not acknowledged. They can resume at every edge; a device that finds this one dead loses the time of an attempt.
    pub location: bool,
    /// Networks from which no connection is taken, such as `192.0.2.0/24`, or single addresses. `heronry ban` changes others while the cluster runs.
    pub banned: Vec<String>,
    /// Networks of load balancers, such as `10.0.0.0/8`, or single addresses, that say whose connection they pass on with the PROXY protocol (version 1
    /// or 2): bans and limits are about that address then. Each of their connections has to begin with it; nobody else is believed.
    pub proxies: Vec<String>,
    /// Threads that serve sockets, and links to other nodes where there are no shards. When not set: as many as the process may use processors.
    pub threads: Option<u16>,
}

/// `[core]`: accounts and sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Core {
    /// Threads that evaluate stanzas. When not set: as many as the process may use processors.
    pub threads: Option<u16>,
}

/// `[tls]`: encryption of client connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// Whether clients must use TLS before they authenticate.
    pub required: bool,
    /// File with the server's certificate and those between it and the authority (PEM or DER). Without it the broker signs one itself
    /// and keeps it in the data directory, which is good for trying out and nothing else.
    #[schemars(with = "Option<units::Path>")]
    pub certificate: Option<PathBuf>,
    /// File with the private key of `certificate` (PEM or DER, not encrypted); it may be the same file.
    #[schemars(with = "Option<units::Path>")]
    pub key: Option<PathBuf>,
    /// Files with further certificates, for `domains` that `certificate` is not for. Each holds a chain and its private key (PEM). A
    /// client sees the first one for the domain that it wants, and `certificate` when there is none.
    #[schemars(with = "Vec<units::Path>")]
    pub further_certificates: Vec<PathBuf>,
    /// The oldest version of TLS that is spoken: `1.2` or `1.3`. Of 1.2 only what RFC 9325 recommends: forward secrecy,
    /// authenticated encryption, extended master secret.
    pub min_version: TlsVersion,
    /// File with certificates (PEM) of authorities that vouch for clients. With it clients are asked for a certificate, and who shows one
    /// logs in without a password (SASL EXTERNAL): as the account that its `xmppAddr` names, or, without any, as `lamp@example.org` for
    /// the host name `lamp.example.org`. Its subject is not looked at. A certificate of anybody else ends the connection.
    #[schemars(with = "Option<units::Path>")]
    pub client_ca: Option<PathBuf>,
    /// File with those authorities' lists of revoked certificates (PEM). With it a certificate whose authority has no list there is refused,
    /// too.
    #[schemars(with = "Option<units::Path>")]
    pub client_crl: Option<PathBuf>,
    /// What becomes of clients with a certificate when their authority's list in `client_crl` has run out: `accept` lets those log in who are not
    /// in it, and those who were revoked since; `refuse` ends their connections and takes no new ones until there is another list. Both are logged.
    pub client_crl_expired: ExpiredList,
    /// How often the files above are looked at. When they have changed, new connections see the new certificate and
    /// nobody is disconnected; what cannot be used is logged, and the former certificate stays. SIGHUP has them looked at at
    /// once.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub check_interval: Duration,
}

/// What a list of revoked certificates is worth that has run out (RFC 5280 §5.1.2.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum ExpiredList {
    /// It says who was revoked until then.
    Accept,
    /// Nothing: nobody is known not to be revoked.
    Refuse,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub enum TlsVersion {
    /// RFC 5246.
    #[serde(rename = "1.2")]
    Tls12,
    /// RFC 8446.
    #[serde(rename = "1.3")]
    Tls13,
}

/// `[auth]`: who may log in, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// SASL mechanisms offered. `PLAIN` is offered inside TLS only; SCRAM is also offered without TLS when `tls.required` is
    /// `false`. New accounts get keys for every SCRAM mechanism listed here. `ANONYMOUS` is not offered unless it
    /// is listed: it gives anybody a temporary account, which talks to others, stores nothing and is gone with its
    /// connection (XEP-0175).
    pub mechanisms: Vec<Mechanism>,
    /// The only domain whose clients are offered `ANONYMOUS`; one of `domains`. When not set: all of them.
    #[schemars(with = "Option<units::Domain>")]
    pub anonymous_domain: Option<String>,
    /// Whether anybody may make an account, change its password and remove it (XEP-0077). Offered without TLS only when
    /// `tls.required` is `false`; `limits.rate` says how often.
    pub registration: bool,
    /// What happens when a client asks for a resource that another connection of its account has: `replace` ends the other connection,
    /// `refuse` gives the client an error, `rename` gives it another resource. A connection that is lost stands in nobody's way.
    pub resource_conflict: ResourceConflict,
    /// How long a token is good that a client asks for to log in with the next time, in place of its password (XEP-0484). A client that uses
    /// one gets another when half of the time is over; a new password makes all of them void. `0s`: there are no tokens.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub token_lifetime: Duration,
    /// Accounts that may administer the broker over XMPP. At pubsub services they may do what a node's owners may, at every node.
    #[schemars(with = "Vec<units::BareJid>")]
    pub admins: Vec<String>,
}

/// What is done about two clients that want one resource (RFC 6120 §7.7.2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum ResourceConflict {
    /// The newer connection has it.
    Replace,
    /// The former connection keeps it.
    Refuse,
    /// The newer connection gets another one.
    Rename,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub enum Mechanism {
    /// RFC 7677's pattern with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// RFC 7677.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// RFC 5802.
    #[serde(rename = "SCRAM-SHA-1")]
    ScramSha1,
    /// RFC 4616.
    #[serde(rename = "PLAIN")]
    Plain,
    /// RFC 4505.
    #[serde(rename = "ANONYMOUS")]
    Anonymous,
}

/// `[delivery]`: who reaches whom. The same on all nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Delivery {
    /// What becomes of a request (`<iq/>`) to one device from an account that may not see its presence (RFC 6121 §8.5.3.1). `refuse`: the
    /// sender gets the error that it gets when there is no such device, so nobody finds out who is online by asking. That is right for
    /// things, and wherever accounts are of people who do not know each other. `deliver`: a device that is available gets the request, and
    /// its answer goes back. File transfer and calls between people who are not in each other's rosters need that; but a client that
    /// answers, if only with an error, shows the sender that it is there. Who is blocked or asks for idle times (XEP-0012) is refused in
    /// any case.
    pub iq_from_strangers: IqFromStrangers,
}

/// What becomes of a request to a device from an account that may not see its presence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "lowercase")]
pub enum IqFromStrangers {
    /// It is refused.
    Refuse,
    /// The device gets it.
    Deliver,
}

/// `[pubsub]`: publish-subscribe (XEP-0060).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pubsub {
    /// The label that makes a domain's pubsub service of the domain: `pubsub.example.org` is that of `example.org`. When empty there
    /// are none. Nodes of a service belong to its address, so another label finds none of them.
    pub service: String,
    /// Who may make nodes: `everybody` at this broker, accounts of the service's own `domain`, or `admins` alone. Accounts in `auth.admins` always may.
    pub create: Creators,
    /// Whether owners may have their nodes repeat nodes of other domains (XEP-0253), or only `auth.admins`. A chain subscribes in the name of the
    /// service, so it reads whatever a partner has opened to that address.
    pub owners_chain: bool,
    /// Whether all accounts of a domain may publish and subscribe to a topic that MQTT or another gateway has created. Otherwise only its
    /// creator may, and those whom it affiliates.
    pub open_topics: bool,
    /// Pubsub services of other domains that a search with `heronry#partners` reaches on to. When not set: `pubsub.DOMAIN` for each domain
    /// that `federation.allow` names at start.
    #[schemars(with = "Option<Vec<units::Domain>>")]
    pub partners: Option<Vec<String>>,
}

/// Who may make pubsub nodes, or rooms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "kebab-case")]
pub enum Creators {
    /// Accounts and components of this broker.
    Everybody,
    /// Accounts of the domain that the service is of.
    Domain,
    /// Accounts in `auth.admins`.
    Admins,
}

/// `[admin]`: the port for operators: health, metrics, and the Admin service that the command line uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Admin {
    /// Where `/healthz`, `/readyz`, `/metrics` and the Admin service are. The first two and `/metrics` need no token.
    #[schemars(with = "units::Address")]
    pub listen: SocketAddr,
    /// DNS names by which this port may be addressed, besides `localhost` and every IP address. A request whose `Host` is
    /// another name is refused, so that a web page cannot reach the port through a name of its own.
    pub hosts: Vec<String>,
    /// Whether `/metrics` has each metric a second time, under the name that it had before all began with `heronry_`: for dashboards and alerts that
    /// were made for those.
    pub former_metric_names: bool,
}

/// `[peer]`: the connections between cluster nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// What the cluster is called. Nodes of a cluster with another name are refused, and certificates must be for this name.
    pub cluster: String,
    /// Where this node stands, for example a rack or an availability zone: replicas of a shard are put into different zones, when there are enough.
    pub zone: String,
    /// Where other cluster nodes connect.
    #[schemars(with = "Option<units::Address>")]
    pub listen: Option<SocketAddr>,
    /// The address that other cluster nodes are told: a name or an IP address, with a port.
    pub advertise: Option<String>,
    /// Members to ask for admission; of a name with several addresses each is tried. A node without seeds founds a cluster alone; a node with seeds never does.
    pub seeds: Vec<String>,
    /// Found a cluster together once this many nodes with empty disks have met.
    pub bootstrap: Option<u16>,
    /// Settings of the whole cluster that this node sets each time it starts, as `heronry cluster set` does: `["replace_after=30m"]`.
    pub settings: Vec<String>,
    /// File with the certificate chain (PEM) shown to other cluster nodes.
    #[schemars(with = "Option<units::Path>")]
    pub certificate: Option<PathBuf>,
    /// File with the private key (PEM) of `certificate`.
    #[schemars(with = "Option<units::Path>")]
    pub key: Option<PathBuf>,
    /// File with the authorities (PEM) that sign certificates of cluster nodes.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// Allows links between nodes without certificates also where other machines can reach `listen`.
    pub insecure: bool,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            cluster: "heronry".to_owned(),
            zone: String::new(),
            listen: None,
            advertise: None,
            seeds: Vec::new(),
            bootstrap: None,
            settings: Vec::new(),
            certificate: None,
            key: None,
            ca: None,
            insecure: false,
        }
    }
}

/// `[storage]`: what survives a crash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// The data directory. One process at a time uses it.
    #[schemars(with = "units::Path")]
    pub data: PathBuf,
}

/// `[log]`: lines on standard error. They carry no stanza bodies and no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Which lines are written: a level (`error`, `warn`, `info`, `debug`, `trace`), or levels by module such as
    /// `warn,heronry_node=debug`. `--log` of `heronry run` goes before it. Of the library for Raft only errors are written, unless the filter
    /// names it: `info,openraft=info`.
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
            data_policy: DataPolicy::default(),
            upload: Upload::default(),
            gateway: gateway::Gateway::default(),
            contact: Contact::default(),
            muc: muc::Muc::default(),
            external_services: ExternalServices::default(),
            pubsub: Pubsub::default(),
            things: things::Things::default(),
            admin: Admin::default(),
            peer: Peer::default(),
            storage: Storage::default(),
            log: Log::default(),
            telemetry: Telemetry::default(),
            limits: Limits::default(),
        }
    }
}

impl Default for Pubsub {
    fn default() -> Self {
        Self {
            service: "pubsub".to_owned(),
            create: Creators::Everybody,
            owners_chain: true,
            open_topics: true,
            partners: None,
        }
    }
}

impl Pubsub {
    /// Who may make nodes, as shards know it.
    pub(crate) fn creators(&self) -> pubsub::Creators {
        self.create.into()
    }
}

impl From<Creators> for pubsub::Creators {
    fn from(creators: Creators) -> Self {
        match creators {
            Creators::Everybody => Self::Everybody,
            Creators::Domain => Self::Domain,
            Creators::Admins => Self::Admins,
        }
    }
}

impl Config {
    /// The domains of pubsub services.
    pub(crate) fn pubsub_services(&self) -> Vec<Box<str>> {
        let label = &self.pubsub.service;
        let domains = self.domains.iter().filter(|_| !label.is_empty());
        domains.map(|domain| format!("{label}.{domain}").into()).collect()
    }
}

impl Default for Edge {
    fn default() -> Self {
        let any = std::net::Ipv4Addr::UNSPECIFIED;
        Self {
            c2s: vec![(any, 5222).into()],
            c2s_tls: vec![(any, 5223).into()],
            http: Vec::new(),
            https: Vec::new(),
            http_url: None,
            http_proxies: Vec::new(),
            origins: vec!["*".to_owned()],
            advertise: None,
            advertise_tls: None,
            location: false,
            banned: Vec::new(),
            proxies: Vec::new(),
            threads: None,
        }
    }
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            required: true,
            certificate: None,
            key: None,
            further_certificates: Vec::new(),
            min_version: TlsVersion::Tls12,
            client_ca: None,
            client_crl: None,
            client_crl_expired: ExpiredList::Accept,
            check_interval: Duration::from_secs(60),
        }
    }
}

impl Default for Auth {
    fn default() -> Self {
        use Mechanism::{Plain, ScramSha1, ScramSha256, ScramSha512};
        Self {
            mechanisms: vec![ScramSha512, ScramSha256, ScramSha1, Plain],
            anonymous_domain: None,
            registration: false,
            resource_conflict: ResourceConflict::Replace,
            token_lifetime: Duration::from_secs(21 * 24 * 3600),
            admins: Vec::new(),
        }
    }
}

impl Default for Delivery {
    fn default() -> Self {
        Self {
            iq_from_strangers: IqFromStrangers::Refuse,
        }
    }
}

impl Default for Admin {
    fn default() -> Self {
        Self {
            listen: (std::net::Ipv4Addr::LOCALHOST, 5280).into(),
            hosts: Vec::new(),
            former_metric_names: true,
        }
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            data: PathBuf::from("./heronry-data"),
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

impl Mechanism {
    /// The hash whose keys the mechanism needs; `None` for PLAIN, which is checked against any of them, and for ANONYMOUS.
    pub const fn scram_hash(self) -> Option<ScramHash> {
        match self {
            Self::ScramSha512 => Some(ScramHash::Sha512),
            Self::ScramSha256 => Some(ScramHash::Sha256),
            Self::ScramSha1 => Some(ScramHash::Sha1),
            Self::Plain | Self::Anonymous => None,
        }
    }
}

impl From<ResourceConflict> for Conflict {
    fn from(conflict: ResourceConflict) -> Self {
        match conflict {
            ResourceConflict::Replace => Self::Replace,
            ResourceConflict::Refuse => Self::Refuse,
            ResourceConflict::Rename => Self::Rename,
        }
    }
}

impl From<IqFromStrangers> for shard::IqFromStrangers {
    fn from(setting: IqFromStrangers) -> Self {
        match setting {
            IqFromStrangers::Refuse => Self::Refuse,
            IqFromStrangers::Deliver => Self::Deliver,
        }
    }
}

impl Edge {
    /// The networks that are banned; what is none was refused when the configuration was read.
    pub(crate) fn banned(&self) -> Vec<Network> {
        self.banned.iter().filter_map(|network| network.parse().ok()).collect()
    }

    /// The networks of proxies; as above.
    pub(crate) fn proxies(&self) -> Vec<Network> {
        self.proxies.iter().filter_map(|network| network.parse().ok()).collect()
    }
}

impl Auth {
    /// The hashes that new accounts get keys for.
    pub fn scram_hashes(&self) -> Vec<ScramHash> {
        let hashes: Vec<_> = self
            .mechanisms
            .iter()
            .filter_map(|mechanism| mechanism.scram_hash())
            .collect();
        // PLAIN alone is checked against keys, too.
        if hashes.is_empty() {
            vec![ScramHash::Sha512]
        } else {
            hashes
        }
    }
}

impl Config {
    /// The address a client on this machine uses for the admin port: an unspecified address means loopback.
    pub fn admin_address(&self) -> SocketAddr {
        let mut address = self.admin.listen;
        match address {
            SocketAddr::V4(v4) if v4.ip().is_unspecified() => address.set_ip(std::net::Ipv4Addr::LOCALHOST.into()),
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => address.set_ip(std::net::Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        address
    }

    /// How streams are negotiated; `unknown_users` answers for accounts that do not exist, `feature_level` is the cluster's.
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
            limits_before_auth: before_auth.xml(),
            limits_after_auth: self.limits.xml(),
            sasl_retries_max: before_auth.sasl_retries_max,
            bind_retries_max: before_auth.bind_retries_max,
            elements_max: before_auth.elements_max,
            feature_level,
            tokens: !self.auth.token_lifetime.is_zero(),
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
