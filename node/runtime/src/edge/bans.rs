//! Bans: networks from which no connection is taken, nor kept.

use std::{
    collections::HashSet,
    net::IpAddr,
    sync::{PoisonError, RwLock},
};

use heronry_cluster::bans::{Change, Network};

/// An IPv4 address, or the first half of one of IPv6: what a connection keeps of where it comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Beginning(u64);

/// Bits of an IPv6 address in a [`Beginning`].
const BEGINNING_BITS: u8 = 64;

impl Beginning {
    pub(super) fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V4(address) => u32::from(address).into(),
            IpAddr::V6(address) => (u128::from(address) >> 64) as u64,
        })
    }
}

/// Networks, by their prefixes: an address is looked for once for each length of prefix that there is, however many
/// networks there are.
///
/// It takes 11 to 18 bytes for a network of IPv4, and 32 to 52 for one of IPv6.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkSet {
    /// The first address, shifted, and the length of the prefix.
    v4: HashSet<u64>,
    v6: HashSet<(u64, u64, u8)>,
    /// How many networks have a prefix of which length, those of IPv6 behind those of IPv4.
    lengths: Vec<(u8, u32)>,
}

/// What is added to the length of a prefix of IPv6, so that both have a place in `lengths`.
const V6: u8 = 33;

impl NetworkSet {
    /// Adds a network; whether it is new.
    pub(crate) fn insert(&mut self, network: Network) -> bool {
        let (length, new) = match network.address() {
            IpAddr::V4(address) => (network.prefix(), self.v4.insert(v4(address.into(), network.prefix()))),
            IpAddr::V6(address) => (
                V6 + network.prefix(),
                self.v6.insert(v6(address.into(), network.prefix())),
            ),
        };
        if new {
            match self.lengths.iter_mut().find(|(known, _)| *known == length) {
                Some((_, count)) => *count += 1,
                None => self.lengths.push((length, 1)),
            }
        }
        new
    }

    /// Removes a network.
    pub(crate) fn remove(&mut self, network: Network) {
        let (length, known) = match network.address() {
            IpAddr::V4(address) => (network.prefix(), self.v4.remove(&v4(address.into(), network.prefix()))),
            IpAddr::V6(address) => (
                V6 + network.prefix(),
                self.v6.remove(&v6(address.into(), network.prefix())),
            ),
        };
        if known && let Some(place) = self.lengths.iter().position(|(known, _)| *known == length) {
            self.lengths[place].1 -= 1;
            if self.lengths[place].1 == 0 {
                self.lengths.swap_remove(place);
            }
        }
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.v4.len() + self.v6.len()
    }

    /// Whether an address is in one of them.
    pub(crate) fn has(&self, address: IpAddr) -> bool {
        let mut lengths = self.lengths.iter().map(|(length, _)| *length);
        match address {
            IpAddr::V4(address) => lengths.any(|length| length < V6 && self.v4.contains(&v4(address.into(), length))),
            IpAddr::V6(address) => {
                lengths.any(|length| length >= V6 && self.v6.contains(&v6(address.into(), length - V6)))
            }
        }
    }

    /// The networks whose addresses begin as those of these do, as far as a [`Beginning`] tells.
    fn beginnings(networks: impl Iterator<Item = Network>) -> Self {
        let mut set = Self::default();
        for network in networks {
            let prefix = match network.address() {
                IpAddr::V4(_) => network.prefix(),
                IpAddr::V6(_) => network.prefix().min(BEGINNING_BITS),
            };
            if let Some(network) = Network::new(network.address(), prefix) {
                set.insert(network);
            }
        }
        set
    }

    /// Whether an address that begins so may be in one of them.
    fn may_have(&self, Beginning(begins): Beginning) -> bool {
        u32::try_from(begins).is_ok_and(|address| self.has(IpAddr::V4(address.into())))
            || self.has(IpAddr::V6((u128::from(begins) << 64).into()))
    }
}

/// The first bits of an address and their number.
fn v4(address: u32, bits: u8) -> u64 {
    let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
    u64::from(address & mask) << 8 | u64::from(bits)
}

fn v6(address: u128, bits: u8) -> (u64, u64, u8) {
    let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
    let address = address & mask;
    ((address >> 64) as u64, address as u64, bits)
}

/// The networks that are banned.
#[derive(Debug, Default)]
pub(super) struct Bans(RwLock<Banned>);

#[derive(Debug, Default)]
struct Banned {
    /// By the configuration, and by settings of the cluster.
    settings: NetworkSet,
    /// By the cluster's list.
    list: NetworkSet,
}

/// Networks that are banned since a moment ago: connections from there are to end.
pub(super) struct Suspects(NetworkSet);

impl Suspects {
    fn of(networks: impl Iterator<Item = Network>) -> Option<Self> {
        let suspects = NetworkSet::beginnings(networks);
        (suspects.len() > 0).then_some(Self(suspects))
    }

    /// Whether an address that begins so may be one of them.
    pub(super) fn may_have(&self, begins: Beginning) -> bool {
        self.0.may_have(begins)
    }
}

impl Bans {
    /// Replaces those that are settings.
    pub(super) fn set(&self, networks: &[Network]) -> Option<Suspects> {
        let mut banned = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let mut settings = NetworkSet::default();
        let new: Vec<_> = networks
            .iter()
            .copied()
            .filter(|network| settings.insert(*network))
            .collect();
        banned.settings = settings;
        Suspects::of(new.into_iter())
    }

    /// Replaces the cluster's list.
    pub(super) fn replace(&self, networks: &[Network]) -> Option<Suspects> {
        let mut list = NetworkSet::default();
        for network in networks {
            list.insert(*network);
        }
        // What was there before is freed when nobody waits for it.
        let _before = std::mem::replace(&mut self.0.write().unwrap_or_else(PoisonError::into_inner).list, list);
        Suspects::of(networks.iter().copied())
    }

    /// Changes the cluster's list.
    pub(super) fn change(&self, changes: &[Change]) -> Option<Suspects> {
        let mut banned = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let mut new = Vec::new();
        for change in changes {
            match change.banned {
                Some(_) if banned.list.insert(change.network) => new.push(change.network),
                Some(_) => {}
                None => banned.list.remove(change.network),
            }
        }
        drop(banned);
        Suspects::of(new.into_iter())
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        let banned = self.0.read().unwrap_or_else(PoisonError::into_inner);
        banned.settings.len() + banned.list.len()
    }

    /// Whether a connection from there is not taken. `::ffff:a.b.c.d` is `a.b.c.d`.
    pub(super) fn have(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let banned = self.0.read().unwrap_or_else(PoisonError::into_inner);
        banned.list.has(address) || banned.settings.has(address)
    }
}

#[cfg(test)]
mod tests {
    use heronry_cluster::bans::Until;
    use proptest::prelude::*;

    use super::*;

    fn network(text: &str) -> Network {
        text.parse().unwrap()
    }

    #[test]
    fn networks_have_the_addresses_that_begin_like_them() {
        for (text, inside, outside) in [
            ("192.0.2.7", "192.0.2.7", "192.0.2.8"),
            ("192.0.2.77/24", "192.0.2.1", "192.0.3.1"),
            ("0.0.0.0/0", "203.0.113.1", "2001:db8::1"),
            ("2001:db8::/32", "2001:db8:1::1", "2001:db9::1"),
            ("2001:db8::7", "2001:db8::7", "2001:db8::8"),
            ("::/0", "::1", "127.0.0.1"),
        ] {
            let bans = Bans::default();
            let suspects = bans.set(&[network(text)]).unwrap();
            let [inside, outside]: [IpAddr; 2] = [inside, outside].map(|address| address.parse().unwrap());
            assert!(bans.have(inside), "{text} {inside}");
            assert!(!bans.have(outside), "{text} {outside}");
            assert!(suspects.may_have(Beginning::of(inside)), "{text} {inside}");
        }
        let bans = Bans::default();
        bans.set(&[network("192.0.2.0/24")]);
        assert!(bans.have("::ffff:192.0.2.1".parse().unwrap()));
    }

    #[test]
    fn bans_can_be_lifted_and_settings_stay() {
        let bans = Bans::default();
        let one = "192.0.2.1".parse().unwrap();
        let change = |text: &str, banned| Change {
            network: network(text),
            banned,
        };
        bans.set(&[network("203.0.113.0/24")]);
        let changes = [
            change("192.0.2.0/24", Some(Until::EVER)),
            change("192.0.2.1", Some(Until(5))),
        ];
        assert!(bans.change(&changes).is_some());
        assert!(bans.change(&changes).is_none(), "nobody is banned anew");
        assert_eq!(bans.len(), 3);
        bans.change(&[change("192.0.2.0/24", None)]);
        assert!(bans.have(one));
        bans.change(&[change("192.0.2.1", None)]);
        assert!(!bans.have(one));
        assert!(bans.replace(&[network("192.0.2.0/30")]).is_some());
        assert!(bans.have(one));
        bans.replace(&[]);
        assert!(!bans.have(one) && bans.have("203.0.113.1".parse().unwrap()));
    }

    proptest! {
        #[test]
        fn an_address_is_found_as_if_networks_were_looked_at_one_by_one(
            networks in prop::collection::vec((0u128..64, 0u8..8, any::<bool>(), any::<bool>()), 0..40),
            looked in prop::collection::vec((0u128..64, any::<bool>()), 20),
        ) {
            let address = |low: u128, v4: bool| match v4 {
                true => IpAddr::V4((low as u32).into()),
                false => IpAddr::V6((1 << 127 | low).into()),
            };
            let mut set = NetworkSet::default();
            let mut model = Vec::new();
            for (low, bits, v4, removed) in networks {
                let of = address(low, v4);
                let network = Network::new(of, if v4 { 32 } else { 128 } - bits).unwrap();
                if removed {
                    set.remove(network);
                    model.retain(|known| *known != network);
                } else if set.insert(network) {
                    model.push(network);
                }
            }
            prop_assert_eq!(set.len(), model.len());
            for (low, v4) in looked {
                let address = address(low, v4);
                let found = model.iter().any(|network| Network::new(address, network.prefix()) == Some(*network));
                prop_assert_eq!(set.has(address), found);
            }
        }
    }
}
