//! `[limits.push]`: push notifications.

use std::time::Duration;

use heronry_broker::account::push;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{count, number};

/// `[limits.push]`: registrations for push notifications, and retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Push {
    /// Registrations of one account; beyond it the one that was enabled longest ago is removed.
    pub registrations_max: u32,
    /// Size of one registration with its publish options; beyond it the request gets `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub registration_bytes_max: usize,
    /// Size of a message's body in a summary; the rest is left out.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub body_bytes_max: usize,
    /// How long a notification waits for the app server's result before it is repeated. Each repeat waits twice as long.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub retry_after: Duration,
    /// How often one notification is sent at most; then it has failed.
    pub attempts_max: u32,
    /// Failed notifications in a row with which a registration is removed.
    pub failures_max: u32,
}

impl Push {
    pub(super) fn limits(&self) -> push::Limits {
        push::Limits {
            registrations_max: count(self.registrations_max),
            registration_bytes_max: self.registration_bytes_max,
            body_bytes_max: self.body_bytes_max,
            retry_after: self.retry_after,
            attempts_max: self.attempts_max,
            failures_max: self.failures_max,
        }
    }
}

impl Default for Push {
    fn default() -> Self {
        let limits = push::Limits::default();
        Self {
            registrations_max: number(limits.registrations_max),
            registration_bytes_max: limits.registration_bytes_max,
            body_bytes_max: limits.body_bytes_max,
            retry_after: limits.retry_after,
            attempts_max: limits.attempts_max,
            failures_max: limits.failures_max,
        }
    }
}
