//! Networks: addresses that begin alike.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

/// Bits of an IPv4-mapped IPv6 address (`::ffff:192.0.2.1`, RFC 4291 §2.5.5.2) before the IPv4 address.
const MAPPED_BITS: u8 = 96;

/// Addresses that begin alike: `192.0.2.0/24`, `2001:db8::/32`, or one address. Ordered by address; those of IPv4 come
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network {
    /// With zeros behind the prefix.
    address: IpAddr,
    prefix: u8,
}

/// A text that names no network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is no address or network such as `192.0.2.7`, `192.0.2.0/24` or `2001:db8::/32`")]
pub struct NoNetwork(String);

impl FromStr for Network {
    type Err = NoNetwork;

    fn from_str(text: &str) -> Result<Self, NoNetwork> {
        let read = || {
            let (address, prefix) = match text.split_once('/') {
                Some((address, prefix)) => (address, Some(prefix)),
                None => (text, None),
            };
            let address: IpAddr = address.parse().ok()?;
            let prefix = match prefix {
                Some(prefix) => prefix.parse().ok()?,
                None => bits_of(address),
            };
            Self::new(address, prefix)
        };
        read().ok_or_else(|| NoNetwork(text.to_owned()))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

impl Network {
    /// The addresses that begin with the first `prefix` bits of this one; `None`: it has not so many. IPv4-mapped
    /// addresses are IPv4.
    pub fn new(address: IpAddr, prefix: u8) -> Option<Self> {
        if prefix > bits_of(address) {
            return None;
        }
        let (address, prefix) = match address {
            IpAddr::V6(v6) if prefix >= MAPPED_BITS && v6.to_ipv4_mapped().is_some() => {
                (address.to_canonical(), prefix - MAPPED_BITS)
            }
            _ => (address, prefix),
        };
        let address = beginning(address, prefix);
        Some(Self { address, prefix })
    }

    /// Its first address.
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// How many bits its addresses have in common.
    pub fn prefix(&self) -> u8 {
        self.prefix
    }

    /// For keys of rows: 4 or 6, the first address, the prefix. In the order of networks.
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let (version, address) = match self.address {
            IpAddr::V4(address) => (4, address.octets().to_vec()),
            IpAddr::V6(address) => (6, address.octets().to_vec()),
        };
        [&[version], &address[..], &[self.prefix]].concat()
    }

    /// Reads what [`to_bytes`](Self::to_bytes) wrote.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (version, rest) = bytes.split_first()?;
        let (prefix, address) = rest.split_last()?;
        let address = match version {
            4 => IpAddr::from(<[u8; 4]>::try_from(address).ok()?),
            6 => IpAddr::from(<[u8; 16]>::try_from(address).ok()?),
            _ => return None,
        };
        Self::new(address, *prefix).filter(|network| network.to_bytes() == bytes)
    }
}

fn bits_of(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// The first bits of an address, and zeros.
fn beginning(address: IpAddr, bits: u8) -> IpAddr {
    match address {
        IpAddr::V4(v4) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
            IpAddr::V4((u32::from(v4) & mask).into())
        }
        IpAddr::V6(v6) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from(u128::from(v6) & mask))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn networks_are_written_as_they_are_meant() {
        for (text, written) in [
            ("192.0.2.7", "192.0.2.7/32"),
            ("192.0.2.77/24", "192.0.2.0/24"),
            ("2001:db8::1/32", "2001:db8::/32"),
            ("::ffff:192.0.2.7", "192.0.2.7/32"),
            ("::ffff:192.0.2.7/120", "192.0.2.0/24"),
            ("0.0.0.0/0", "0.0.0.0/0"),
        ] {
            assert_eq!(text.parse::<Network>().unwrap().to_string(), written);
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for text in [
            "",
            "localhost",
            "192.0.2.0/33",
            "192.0.2/24",
            "::/129",
            "::1/",
            "1.2.3.4/-1",
        ] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn networks_are_read_from_bytes_and_texts_and_keep_their_order(one: (IpAddr, u8), other: (IpAddr, u8)) {
            let network = |(address, prefix): (IpAddr, u8)| Network::new(address, prefix % (bits_of(address) + 1)).unwrap();
            let (one, other) = (network(one), network(other));
            prop_assert_eq!(Network::from_bytes(&one.to_bytes()), Some(one));
            prop_assert_eq!(one.to_string().parse(), Ok(one));
            prop_assert_eq!(one.cmp(&other), one.to_bytes().cmp(&other.to_bytes()));
        }

        #[test]
        fn other_bytes_are_no_network_and_cause_no_panic(bytes: Vec<u8>) {
            if let Some(network) = Network::from_bytes(&bytes) {
                prop_assert_eq!(network.to_bytes(), bytes);
            }
        }
    }
}
