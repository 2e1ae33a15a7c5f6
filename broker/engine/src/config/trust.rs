//! Settings and limits of the trust provider.

use std::time::Duration;

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::config::upload::SigningKey;

/// What the provider offers.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether each domain has a provider.
    pub enabled: bool,
    /// The domains of other brokers whose identities and tokens count here.
    pub partners: Vec<Box<str>>,
    /// Whose applications need no operator: `role:NAME`, or an account's name or bare JID that may end in `*`.
    pub approve: Vec<Box<str>>,
    /// How long an attestation lasts unless an operator says otherwise.
    pub identity_lifetime: Duration,
    /// How long an identity or a contract is kept after its end.
    pub keep: Duration,
    /// What encrypts the provider's private key.
    pub secret: SigningKey,
}

impl Settings {
    /// Whether the provider is on, and has this domain among its partners.
    pub fn lists_partner(&self, domain: &str) -> bool {
        self.enabled && self.partners.iter().any(|partner| **partner == *domain)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            enabled: false,
            partners: Vec::new(),
            approve: Vec::new(),
            identity_lifetime: Duration::from_secs(2 * 365 * 86_400),
            keep: Duration::from_secs(2 * 365 * 86_400),
            secret: SigningKey::default(),
        }
    }
}

/// `[limits.trust]`: what the trust provider of one domain keeps and does.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "TrustLimits")]
pub struct Limits {
    /// Bytes of a request, and of the terms of a contract. Beyond: `policy-violation`.
    #[serde(with = "units::Bytes")]
    pub document_bytes_max: usize,
    /// Identities of one account, with those that have ended and are still kept. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub identities_max: usize,
    /// Addresses that watch one identity, and that see its properties, each. Partners always may watch. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub watchers_max: usize,
    /// Templates. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub templates_max: usize,
    /// Contracts that one account has proposed and that are kept, whatever their state. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub contracts_max: usize,
    /// Those of them that not all parties have signed. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub proposals_max: usize,
    /// Things in the grants of one contract. Beyond: `policy-violation`.
    #[serde(with = "units::U32")]
    pub things_max: usize,
    /// Contracts in force that grant one account filters with the same levels before the first wildcard. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub filters_max: usize,
    /// Requests of one account that wait for other shards or for a partner. Beyond: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub waiting_max: usize,
    /// How long a request waits for a partner. Then: `remote-server-timeout`.
    #[serde(with = "units::Time")]
    pub answer_timeout: Duration,
    /// How long an application waits for an operator, and a proposal for its signatures. One that fails is kept as long again.
    #[serde(with = "units::Time")]
    pub proposal_lifetime: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            document_bytes_max: 48 << 10,
            identities_max: 32,
            watchers_max: 64,
            templates_max: 256,
            contracts_max: 1_000_000,
            proposals_max: 10_000,
            things_max: 1000,
            filters_max: 128,
            waiting_max: 256,
            answer_timeout: Duration::from_secs(20),
            proposal_lifetime: Duration::from_secs(30 * 86_400),
        }
    }
}
