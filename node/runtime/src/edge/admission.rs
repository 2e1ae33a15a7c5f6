//! Connection admission. Which connections are taken, and what strangers may do: as many connections as the process may
//! have, so many that have not logged in, of all and of one block of addresses, and so often; and while the edge is
//! behind with those it has, no others.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::bans::Bans;
use super::metrics;
use super::rates::{Block, Buckets, Rate};

/// Bounds on strangers.
#[derive(Clone, Copy, Debug)]
pub struct AdmissionLimits {
    /// Connections, and with them those that are told to come again later. Full: the next is closed at once.
    pub connections_max: usize,
    /// Connections that have not logged in. Full: the next is closed at once.
    pub(crate) strangers_max: usize,
    /// Of these, those of one block. Full: the next is closed at once.
    pub(crate) strangers_per_block_max: u32,
    /// Blocks that rates tell apart. Full: the others share.
    pub(crate) blocks_max: usize,
    /// Connections of one block. Beyond: closed at once.
    pub connections: Option<Rate>,
    /// Failed logins of one block. Beyond: the stream ends, and the block's next connections are closed at once.
    pub(crate) failed_logins: Option<Rate>,
    /// Accounts made by one block. Beyond: `resource-constraint`.
    pub(crate) registrations_per_block: Option<Rate>,
    /// Accounts made by all. Beyond: `resource-constraint`.
    pub(crate) registrations: Option<Rate>,
    /// How long connections may have to wait for their turn. Beyond: the next is told to come again later. Zero: for
    /// ever.
    pub(crate) behind_max: Duration,
}

/// Counts connections, and what strangers do.
#[derive(Debug)]
pub(super) struct Admission {
    limits: AdmissionLimits,
    connections: AtomicUsize,
    strangers: Mutex<UnauthenticatedCounts>,
    opened: Buckets,
    failed_logins: Buckets,
    registrations_per_block: Buckets,
    registrations: Buckets,
    pub(super) bans: Bans,
    /// How long connections wait for their turn, in milliseconds.
    behind: AtomicU64,
}

#[derive(Debug, Default)]
struct UnauthenticatedCounts {
    all: usize,
    by_block: HashMap<Block, u32>,
}

/// A socket of a device; it counts until this is dropped.
#[derive(Debug)]
pub(super) struct ConnectionPermit(Arc<Admission>);

/// A connection that has not logged in; it counts for its block until this is dropped.
#[derive(Debug)]
pub(super) struct UnauthenticatedPermit {
    admission: Arc<Admission>,
    address: IpAddr,
    block: Block,
}

/// Why a connection is not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// There are as many as there may be.
    Full,
    /// Too many have not logged in.
    UnauthenticatedCounts,
    /// Too many of this block have not logged in.
    Address,
    /// This block opens too many in a short time.
    Rate,
    /// Too many logins of this block have failed.
    FailedLogins,
    /// The edge is behind with those it has.
    Busy,
    /// Its address is banned.
    Banned,
}

impl Refusal {
    /// A name for metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::UnauthenticatedCounts => "strangers",
            Self::Address => "address",
            Self::Rate => "rate",
            Self::FailedLogins => "failed-logins",
            Self::Busy => "busy",
            Self::Banned => "banned",
        }
    }

    /// When whoever is refused may come again. Most are told nothing: that the edge is behind is not their doing.
    pub(super) fn over_after(self, behind: Duration) -> Option<Duration> {
        let after = (behind * 2).clamp(Duration::from_secs(2), Duration::from_secs(60));
        (self == Self::Busy).then_some(after)
    }
}

impl Admission {
    pub(super) fn new(limits: AdmissionLimits) -> Arc<Self> {
        let buckets = |rate| Buckets::new(rate, limits.blocks_max);
        Arc::new(Self {
            limits,
            connections: AtomicUsize::new(0),
            strangers: Mutex::default(),
            opened: buckets(limits.connections),
            failed_logins: buckets(limits.failed_logins),
            registrations_per_block: buckets(limits.registrations_per_block),
            registrations: buckets(limits.registrations),
            bans: Bans::default(),
            behind: AtomicU64::new(0),
        })
    }

    /// So long has a connection to wait for its turn now.
    pub(super) fn is_behind(&self, by: Duration) {
        let millis = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.behind.store(millis, Ordering::Relaxed);
    }

    /// How long connections wait for their turns.
    pub(super) fn behind(&self) -> Duration {
        Duration::from_millis(self.behind.load(Ordering::Relaxed))
    }

    /// Whether the edge is too far behind for new streams.
    pub(super) fn is_busy(&self) -> bool {
        !self.limits.behind_max.is_zero() && self.behind() > self.limits.behind_max
    }

    /// Takes a connection from `address`, or says why not.
    pub(super) fn admit(
        self: &Arc<Self>,
        address: IpAddr,
        now: Duration,
    ) -> Result<(ConnectionPermit, UnauthenticatedPermit), Refusal> {
        if self.bans.have(address) {
            return Err(Refusal::Banned);
        }
        if self.is_busy() {
            return Err(Refusal::Busy);
        }
        if self.failed_logins.is_empty(Block::of(address), now) {
            return Err(Refusal::FailedLogins);
        }
        self.count(address, now)
    }

    /// Takes an HTTP connection. It may be one of an established BOSH session, which neither load nor the failed logins
    /// of others must end.
    pub(super) fn admit_http(
        self: &Arc<Self>,
        address: IpAddr,
        now: Duration,
    ) -> Result<(ConnectionPermit, UnauthenticatedPermit), Refusal> {
        if self.bans.have(address) {
            return Err(Refusal::Banned);
        }
        self.count(address, now)
    }

    fn count(
        self: &Arc<Self>,
        address: IpAddr,
        now: Duration,
    ) -> Result<(ConnectionPermit, UnauthenticatedPermit), Refusal> {
        let block = Block::of(address);
        if !self.opened.take(block, now) {
            return Err(Refusal::Rate);
        }
        let place = self.place().ok_or(Refusal::Full)?;
        let mut strangers = self.strangers();
        if strangers.all >= self.limits.strangers_max {
            return Err(Refusal::UnauthenticatedCounts);
        }
        let count = strangers.by_block.entry(block).or_default();
        if *count >= self.limits.strangers_per_block_max {
            return Err(Refusal::Address);
        }
        *count += 1;
        strangers.all += 1;
        drop(strangers);
        metrics::strangers(1.0);
        let stranger = UnauthenticatedPermit {
            admission: Arc::clone(self),
            address,
            block,
        };
        Ok((place, stranger))
    }

    /// Counts a socket, unless there are as many as the process may have. One that is told to come again later counts
    /// like any other: a file too many, and the store could not open its own.
    pub(super) fn place(self: &Arc<Self>) -> Option<ConnectionPermit> {
        let place = ConnectionPermit(Arc::clone(self));
        let before = self.connections.fetch_add(1, Ordering::AcqRel);
        (before < self.limits.connections_max).then_some(place)
    }

    fn strangers(&self) -> MutexGuard<'_, UnauthenticatedCounts> {
        self.strangers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UnauthenticatedPermit {
    /// Where it comes from.
    pub(super) fn address(&self) -> IpAddr {
        self.address
    }

    /// The block of addresses that it is of.
    pub(super) fn block(&self) -> Block {
        self.block
    }

    /// Ends it, and takes the connection out of its block's rate.
    pub(super) fn refund(self) {
        self.admission.opened.give_back(self.block);
    }

    /// A login of this stranger has failed; says whether there may be another.
    pub(super) fn has_failed(&self, now: Duration) -> bool {
        self.admission.failed_logins.take(self.block, now)
    }

    /// So many of its failures were on the way to an account that it has logged in to.
    pub(super) fn is_forgiven(&self, failures: u8) {
        for _ in 0..failures {
            self.admission.failed_logins.give_back(self.block);
        }
    }

    /// Whether this stranger may have an account made. Otherwise a name for metrics of what is used up.
    pub(super) fn registers(&self, now: Duration) -> Result<(), &'static str> {
        let admission = &self.admission;
        if !admission.registrations_per_block.take(self.block, now) {
            return Err("address");
        }
        if !admission.registrations.take(Block::ALL, now) {
            admission.registrations_per_block.give_back(self.block);
            return Err("all");
        }
        Ok(())
    }

    /// The account was not made.
    pub(super) fn has_not_registered(&self) {
        self.admission.registrations_per_block.give_back(self.block);
        self.admission.registrations.give_back(Block::ALL);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Drop for UnauthenticatedPermit {
    fn drop(&mut self) {
        metrics::strangers(-1.0);
        let mut strangers = self.admission.strangers();
        strangers.all -= 1;
        if let Some(count) = strangers.by_block.get_mut(&self.block) {
            *count -= 1;
            if *count == 0 {
                strangers.by_block.remove(&self.block);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1000);
    const HOUR: Duration = Duration::from_secs(3600);

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn bounds(connections_max: usize, strangers_max: usize, strangers_per_block_max: u32) -> AdmissionLimits {
        AdmissionLimits {
            connections_max,
            strangers_max,
            strangers_per_block_max,
            blocks_max: 100,
            connections: None,
            failed_logins: None,
            registrations_per_block: None,
            registrations: None,
            behind_max: Duration::from_secs(2),
        }
    }

    fn hourly(permits: u32) -> Option<Rate> {
        Some(Rate { permits, period: HOUR })
    }

    #[test]
    fn while_the_edge_is_behind_nobody_else_is_taken() {
        let admission = Admission::new(bounds(100, 100, 100));
        admission.is_behind(Duration::from_secs(3));
        let refused = admission.admit(address("192.0.2.1"), NOW).unwrap_err();
        assert_eq!(refused, Refusal::Busy);
        assert_eq!(refused.over_after(admission.behind()), Some(Duration::from_secs(6)));
        admission.is_behind(Duration::from_secs(1));
        assert!(admission.admit(address("192.0.2.1"), NOW).is_ok());
    }

    #[test]
    fn who_is_banned_is_not_taken_and_told_nothing() {
        let admission = Admission::new(bounds(100, 100, 100));
        admission.bans.set(&["192.0.2.0/24".parse().unwrap()]);
        let refused = admission.admit(address("192.0.2.1"), NOW).unwrap_err();
        assert_eq!((refused, refused.over_after(NOW)), (Refusal::Banned, None));
        assert!(admission.admit(address("198.51.100.1"), NOW).is_ok());
    }

    #[test]
    fn one_address_has_so_many_strangers_and_no_more() {
        let admission = Admission::new(bounds(100, 100, 2));
        let one = admission.admit(address("192.0.2.1"), NOW).unwrap();
        let (_place, stranger) = admission.admit(address("::ffff:192.0.2.1"), NOW).unwrap();
        let refused = admission.admit(address("192.0.2.1"), NOW).unwrap_err();
        assert_eq!(refused, Refusal::Address);
        assert!(admission.admit(address("192.0.2.2"), NOW).is_ok());
        // It has logged in.
        drop(stranger);
        assert!(admission.admit(address("192.0.2.1"), NOW).is_ok());
        drop(one);
    }

    #[test]
    fn all_addresses_together_have_so_many_strangers_and_no_more() {
        let admission = Admission::new(bounds(100, 2, 100));
        let _one = admission.admit(address("192.0.2.1"), NOW).unwrap();
        let (_place, stranger) = admission.admit(address("192.0.2.2"), NOW).unwrap();
        let refused = admission.admit(address("192.0.2.3"), NOW).unwrap_err();
        assert_eq!(refused, Refusal::UnauthenticatedCounts);
        drop(stranger);
        assert!(admission.admit(address("192.0.2.3"), NOW).is_ok());
    }

    #[test]
    fn a_network_of_ipv6_is_one_address() {
        let admission = Admission::new(bounds(100, 100, 1));
        let _one = admission.admit(address("2001:db8::1"), NOW).unwrap();
        let refused = admission.admit(address("2001:db8::2"), NOW).unwrap_err();
        assert_eq!(refused, Refusal::Address);
        assert!(admission.admit(address("2001:db8:0:100::1"), NOW).is_ok());
    }

    #[test]
    fn there_are_so_many_connections_and_no_more() {
        let admission = Admission::new(bounds(2, 100, 100));
        let one = admission.admit(address("192.0.2.1"), NOW).unwrap();
        let _two = admission.admit(address("192.0.2.2"), NOW).unwrap();
        for _ in 0..2 {
            let refused = admission.admit(address("192.0.2.3"), NOW).unwrap_err();
            assert_eq!(refused, Refusal::Full);
        }
        drop(one);
        assert!(admission.admit(address("192.0.2.3"), NOW).is_ok());
    }

    #[test]
    fn a_socket_that_is_told_to_come_again_is_one_of_them() {
        let admission = Admission::new(bounds(2, 100, 100));
        let one = admission.place().unwrap();
        let _two = admission.admit(address("192.0.2.1"), NOW).unwrap();
        assert!(admission.place().is_none());
        assert_eq!(admission.admit(address("192.0.2.1"), NOW).unwrap_err(), Refusal::Full);
        drop(one);
        assert!(admission.place().is_some());
    }

    #[test]
    fn an_address_that_fails_to_log_in_too_often_is_not_heard_for_a_while() {
        let limits = AdmissionLimits {
            failed_logins: hourly(2),
            ..bounds(100, 100, 100)
        };
        let admission = Admission::new(limits);
        let (_place, stranger) = admission.admit(address("192.0.2.1"), NOW).unwrap();
        assert!(stranger.has_failed(NOW) && stranger.has_failed(NOW));
        stranger.is_forgiven(1);
        assert!(stranger.has_failed(NOW));
        assert!(!stranger.has_failed(NOW));
        let refused = admission.admit(address("192.0.2.1"), NOW).unwrap_err();
        assert_eq!(refused, Refusal::FailedLogins);
        assert!(admission.admit(address("192.0.2.2"), NOW).is_ok());
        assert!(admission.admit(address("192.0.2.1"), NOW + HOUR / 2).is_ok());
    }

    #[test]
    fn accounts_are_made_so_often_by_one_address_and_by_all() {
        let limits = AdmissionLimits {
            registrations_per_block: hourly(2),
            registrations: hourly(3),
            ..bounds(100, 100, 100)
        };
        let admission = Admission::new(limits);
        let (_place, one) = admission.admit(address("192.0.2.1"), NOW).unwrap();
        let (_place, two) = admission.admit(address("192.0.2.2"), NOW).unwrap();
        assert_eq!([one.registers(NOW), one.registers(NOW)], [Ok(()), Ok(())]);
        assert_eq!(one.registers(NOW), Err("address"));
        assert_eq!(two.registers(NOW), Ok(()));
        assert_eq!(two.registers(NOW), Err("all"));
        // One was not made.
        one.has_not_registered();
        assert_eq!(two.registers(NOW), Ok(()));
    }
}
