//! `[edge]`: listeners, and who may reach them.

use std::net::SocketAddr;

use heronry_cluster::bans::Network;
use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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

impl Edge {
    /// The networks that are banned; what is none was refused when the configuration was read.
    pub fn banned(&self) -> Vec<Network> {
        self.banned.iter().filter_map(|network| network.parse().ok()).collect()
    }

    /// The networks of proxies; as above.
    pub fn proxies(&self) -> Vec<Network> {
        self.proxies.iter().filter_map(|network| network.parse().ok()).collect()
    }
}
