//! `[limits.http]`: HTTP connections and BOSH sessions.

use std::time::Duration;

use heronry_broker::edge::bosh;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;

/// `[limits.http]`: HTTP connections and BOSH sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Largest request line with headers, at least `8 KiB`. More gets status 431.
    #[serde(with = "units::Bytes")]
    pub head_bytes_max: usize,
    /// How long a connection stays open between two requests. The first must arrive within `limits.before_auth.header_timeout`.
    #[serde(with = "units::Time")]
    pub idle_timeout: Duration,
    /// Largest BOSH request after login; before it, `limits.before_auth.bytes_max` applies. More gets `policy-violation`.
    /// Follows `limits.payload_bytes_max`: the largest stanza and 768 KiB.
    #[serde(with = "units::Bytes")]
    pub bosh_bytes_max: usize,
    /// How long a BOSH request is held at most. Then it gets an empty response. Keep it below the timeout of proxies in front.
    #[serde(with = "units::Time")]
    pub bosh_wait_max: Duration,
    /// How long a BOSH client may have no request open. Then its connection counts as lost.
    #[serde(with = "units::Time")]
    pub bosh_inactivity: Duration,
    /// Longest pause that a BOSH client is granted in place of `bosh_inactivity`.
    #[serde(with = "units::Time")]
    pub bosh_pause_max: Duration,
}

impl Default for Http {
    fn default() -> Self {
        let bosh = bosh::Limits::default();
        Self {
            head_bytes_max: 32 << 10,
            idle_timeout: Duration::from_secs(75),
            bosh_bytes_max: 1 << 20,
            bosh_wait_max: bosh.wait_max,
            bosh_inactivity: bosh.inactivity,
            bosh_pause_max: bosh.pause_max,
        }
    }
}
