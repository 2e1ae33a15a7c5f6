//! `[limits.rate]`: how often something may be done, and how much may be said.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;

/// `[limits.rate]`: how often strangers may do something, and how much devices may say. An address is a /32 of IPv4 or a /56 of IPv6; what it has not used it
/// may do all at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rate {
    /// Switches all of them.
    pub enabled: bool,
    /// Connections that one address may open in a minute; the next is closed at once.
    pub connections_per_address_per_minute: u32,
    /// Logins of one address that may fail in a minute, not counting those that a connection has on the way to the account it logs
    /// in to. Beyond it the stream ends with `policy-violation`, and connections of
    /// that address are closed at once until there is room again.
    pub failed_logins_per_address_per_minute: u32,
    /// Accounts that one address may make in an hour (XEP-0077); the next gets `resource-constraint`.
    pub registrations_per_address_per_hour: u32,
    /// Accounts that all addresses together may make in an hour; the next gets `resource-constraint`.
    pub registrations_per_hour: u32,
    /// Most addresses that each rate tells apart at a time; those beyond share.
    pub addresses_max: u32,
    /// Stanzas that one connection may send in a minute; beyond it, as beyond the next ones, it is read more slowly.
    pub stanzas_per_connection_per_minute: u32,
    /// Bytes of stanzas that one connection may send in a minute.
    #[serde(with = "units::Bytes")]
    pub bytes_per_connection_per_minute: usize,
    /// Stanzas that all connections of one account may send to this node in a minute.
    pub stanzas_per_account_per_minute: u32,
    /// Bytes of stanzas that all connections of one account may send to this node in a minute.
    #[serde(with = "units::Bytes")]
    pub bytes_per_account_per_minute: usize,
    /// Stanzas that all connections of one address may send to this node in a minute.
    pub stanzas_per_address_per_minute: u32,
    /// Bytes of stanzas that all connections of one address may send to this node in a minute.
    #[serde(with = "units::Bytes")]
    pub bytes_per_address_per_minute: usize,
    /// Stanzas that all connections may send to this node in a minute. When not set: as many as it can take.
    pub stanzas_per_minute: Option<u32>,
    /// Streams of one account that may end in a minute because of what its devices do, such as a stanza that is too large; the next ones are not
    /// read until some of that time has passed.
    pub faults_per_account_per_minute: u32,
    /// How long a connection may go on sending more than it may. Then its stream ends with `policy-violation`. `0s`: for ever.
    #[serde(with = "units::Time")]
    pub over_rate_timeout: Duration,
}

impl Default for Rate {
    fn default() -> Self {
        Self {
            enabled: true,
            connections_per_address_per_minute: 30_000,
            failed_logins_per_address_per_minute: 120,
            registrations_per_address_per_hour: 10,
            registrations_per_hour: 1000,
            addresses_max: 65_536,
            stanzas_per_connection_per_minute: 600_000,
            bytes_per_connection_per_minute: 1 << 30,
            stanzas_per_account_per_minute: 1_200_000,
            bytes_per_account_per_minute: 2 << 30,
            stanzas_per_address_per_minute: 12_000_000,
            bytes_per_address_per_minute: 16 << 30,
            stanzas_per_minute: None,
            faults_per_account_per_minute: 6,
            over_rate_timeout: Duration::from_secs(1800),
        }
    }
}
