//! The domain name system; the only file that knows the resolver.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use hickory_resolver::{
    TokioResolver,
    config::{ConnectionConfig, NameServerConfig, ResolverConfig},
    net::runtime::TokioRuntimeProvider,
    proto::rr::RData,
};

use super::{names::Answer, place::Encryption, service::Record};

/// Records taken from one answer. An answer has no bound of its own but the 64 KiB of a DNS message.
const RECORDS_MAX: usize = 32;

/// Asks name servers. Made anew for every search: connections are rare, and a device between them should not hold a
/// cache.
pub(super) struct Resolver(TokioResolver);

impl Resolver {
    /// With these name servers, or with those of the operating system when there are none.
    pub(super) fn new(servers: &[SocketAddr]) -> io::Result<Self> {
        let built = match servers {
            [] => TokioResolver::builder_tokio().and_then(|builder| builder.build()),
            servers => {
                let config = ResolverConfig::from_name_servers(servers.iter().map(name_server).collect());
                TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).build()
            }
        };
        built.map(Self).map_err(io::Error::other)
    }

    /// The records of a service of a domain.
    pub(super) async fn service(&self, service: &str, domain: &str, encryption: Encryption) -> Answer {
        // Fully qualified, so that no search domain is tried.
        let name = format!("_{service}._tcp.{}.", domain.trim_end_matches('.'));
        let lookup = match self.0.srv_lookup(name).await {
            Ok(lookup) => lookup,
            Err(error) => {
                tracing::debug!(%error, service, domain, "no service records");
                return Answer::Nothing;
            }
        };
        let records = lookup.answers().iter().filter_map(|record| match &record.data {
            RData::SRV(srv) => Some(srv),
            _ => None,
        });
        let records: Vec<_> = records
            .take(RECORDS_MAX)
            .map(|srv| Record {
                priority: srv.priority,
                weight: srv.weight,
                target: srv.target.to_ascii(),
                port: srv.port,
                encryption,
            })
            .collect();
        match &records[..] {
            [] => Answer::Nothing,
            [only] if only.target == "." => Answer::Refused,
            _ => Answer::Records(records.into_iter().filter(|record| record.target != ".").collect()),
        }
    }

    /// The addresses of a host.
    pub(super) async fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let name = format!("{}.", host.trim_end_matches('.'));
        let found = self.0.lookup_ip(name).await.map_err(io::Error::other)?;
        Ok(found.iter().collect())
    }
}

fn name_server(address: &SocketAddr) -> NameServerConfig {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    let at_port = |mut connection: ConnectionConfig| {
        connection.port = address.port();
        connection
    };
    server.connections = server.connections.into_iter().map(at_port).collect();
    server
}
