//! The operator's rule for callback targets. It is applied to the addresses that are dialed, so a name cannot lead
//! around it.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use ipnet::IpNet;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use serde::{Deserialize, Serialize};

use crate::{Callbacks, Error, ErrorKind};

/// Loopback, private, shared, link-local, multicast and reserved ranges (RFC 6890), and the IPv6 ranges that embed IPv4
/// addresses.
pub const NOT_PUBLIC: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 \
    192.168.0.0/16 198.18.0.0/15 224.0.0.0/3 ::/8 2001::/32 2002::/16 fc00::/6";

/// An IP network, written as `192.0.2.0/24` or as a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network(IpNet);

#[derive(Clone, Debug, Default)]
pub(crate) struct Targets {
    allow: Arc<[Network]>,
    deny: Arc<[Network]>,
}

impl Network {
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl std::str::FromStr for Network {
    type Err = ipnet::AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse::<IpAddr>()
            .map(IpNet::from)
            .or_else(|_| text.parse())
            .map(Self)
    }
}

impl TryFrom<String> for Network {
    type Error = ipnet::AddrParseError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> Self {
        network.0.to_string()
    }
}

/// The IPv4 address that an address in NAT64's well-known prefix stands for (RFC 6052 §2.1).
pub fn behind_nat64(address: IpAddr) -> Option<Ipv4Addr> {
    let IpAddr::V6(address) = address else { return None };
    let bits = address.to_bits();
    (bits >> 32 == 0x64_ff9b << 64).then(|| Ipv4Addr::from_bits(bits as u32))
}

pub(crate) fn not_public() -> Vec<Network> {
    NOT_PUBLIC
        .split(' ')
        .map(|text| text.parse().expect("the list has networks"))
        .collect()
}

impl Callbacks {
    /// Whether a URL that a user has named may lead to this address.
    pub fn permits(&self, address: IpAddr) -> bool {
        Targets::of(self).permits(address)
    }
}

impl Targets {
    pub(crate) fn of(config: &Callbacks) -> Self {
        Self {
            allow: config.allow.as_slice().into(),
            deny: config.deny.as_slice().into(),
        }
    }

    /// The permitted addresses of a name or an IP address.
    pub(crate) async fn addresses(&self, host: &str) -> Result<Vec<SocketAddr>, Error> {
        let found = tokio::net::lookup_host((host, 0)).await;
        let found = found.map_err(|_| Error::new(ErrorKind::Unavailable, format!("{host} cannot be resolved")))?;
        let permitted: Vec<_> = found.filter(|address| self.permits(address.ip())).collect();
        if permitted.is_empty() {
            let text = format!("callbacks may not reach {host}: the operator can add it to gateway.callbacks.allow");
            return Err(Error::new(ErrorKind::Forbidden, text));
        }
        Ok(permitted)
    }

    fn permits(&self, address: IpAddr) -> bool {
        let has = |network: &Network| match behind_nat64(address) {
            // A network that holds the whole prefix says nothing about the host behind it.
            Some(host) => network.contains(host.into()) || (network.0.prefix_len() > 96 && network.contains(address)),
            None => network.contains(address),
        };
        let is_in = |networks: &[Network]| networks.iter().any(has);
        is_in(&self.allow) || !is_in(&self.deny)
    }
}

impl Resolve for Targets {
    fn resolve(&self, name: Name) -> Resolving {
        let targets = self.clone();
        Box::pin(async move { Ok(Box::new(targets.addresses(name.as_str()).await?.into_iter()) as Addrs) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allow_makes_exceptions_to_deny() {
        let config = Callbacks {
            allow: vec!["127.0.0.7".parse().unwrap()],
            ..Callbacks::default()
        };
        let permits = |address: &str| Targets::of(&config).permits(address.parse().unwrap());
        assert_eq!(["127.0.0.7", "192.0.2.1", "2001:db8::1"].map(permits), [true; 3]);
        assert_eq!(["127.0.0.8", "::ffff:127.0.0.8", "::1"].map(permits), [false; 3]);
    }

    #[test]
    fn an_address_behind_nat64_is_judged_as_its_ipv4_address() {
        for allow in ["127.0.0.7", "64:ff9b::/96"] {
            let targets = Targets::of(&Callbacks {
                allow: vec![allow.parse().unwrap()],
                ..Callbacks::default()
            });
            let permits = |address: &str| targets.permits(address.parse().unwrap());
            assert_eq!(["64:ff9b::192.0.2.1", "64:ff9b::10.0.0.1"].map(permits), [true, false]);
        }
    }
}
