//! Names: service records and addresses of hosts, from the operating system or from name servers of the application's
//! choice.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use tokio::net::lookup_host;

#[cfg(feature = "resolver")]
use super::resolver::Resolver;
use super::{place::Encryption, service::Record};

/// What the domain name system says about a service.
#[derive(Debug)]
#[cfg_attr(
    not(feature = "resolver"),
    expect(dead_code, reason = "without a resolver nobody says anything")
)]
pub(super) enum Answer {
    /// It is there.
    Records(Vec<Record>),
    /// The service is decidedly not available at the domain: the target is the root (RFC 2782).
    Refused,
    /// Nothing is said, or nobody says anything.
    Nothing,
}

/// Who is asked: these name servers for everything, or, when there are none, those of the operating system and its own
/// ways of finding addresses.
pub(super) struct Names {
    #[cfg(feature = "resolver")]
    servers: Vec<SocketAddr>,
}

impl Names {
    #[cfg_attr(
        not(feature = "resolver"),
        expect(unused_variables, reason = "the operating system is asked")
    )]
    pub(super) fn new(servers: &[SocketAddr]) -> Self {
        Self {
            #[cfg(feature = "resolver")]
            servers: servers.to_vec(),
        }
    }

    /// The records of a service, `xmpp-client` or `xmpps-client`, of a domain.
    #[cfg(feature = "resolver")]
    pub(super) async fn service(&self, service: &str, domain: &str, encryption: Encryption) -> Answer {
        match Resolver::new(&self.servers) {
            Ok(resolver) => resolver.service(service, domain, encryption).await,
            Err(_) => Answer::Nothing,
        }
    }

    /// Operating systems have no call for service records.
    #[cfg(not(feature = "resolver"))]
    pub(super) async fn service(&self, _: &str, _: &str, _: Encryption) -> Answer {
        Answer::Nothing
    }

    /// The addresses of a host.
    pub(super) async fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(ip) = host.parse() {
            return Ok(vec![ip]);
        }
        #[cfg(feature = "resolver")]
        if !self.servers.is_empty() {
            return Resolver::new(&self.servers)?.addresses(host).await;
        }
        Ok(lookup_host((host, 0)).await?.map(|address| address.ip()).collect())
    }
}
