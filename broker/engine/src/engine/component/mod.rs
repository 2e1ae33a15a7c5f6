//! Components (XEP-0114): programs that serve a domain of their own over one or more connections.
//!
//! Their addresses are foreign, and each connection is a domain session (`foreign`). `delivery` chooses the connection
//! for a stanza, `privilege` (XEP-0356) lets a component act for accounts, and `delegation` (XEP-0355) lets it answer
//! in their place.

pub mod delegation;
mod delivery;
mod presence;
pub mod privilege;
pub(crate) mod relay;
mod session;

pub use delegation::Delegation;
pub use privilege::Privileges;

use std::collections::{BTreeMap, HashMap};

use crate::engine::Config;
use heronry_units as units;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::secret::SecretText;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A component as it is configured.
#[derive(Clone, Debug)]
pub struct Component {
    /// The domain that it serves.
    pub domain: BareJid,
    /// The served domain that it belongs to, whose disco#items lists it.
    pub host: BareJid,
    /// How stanzas are spread over its connections.
    pub balance: Balance,
    /// What it may do for the accounts of its host.
    pub privileges: Privileges,
    /// The requests that it answers for its host and the accounts there.
    pub delegations: Vec<Delegation>,
    secret: SecretText,
}

impl Component {
    /// A component without privileges and delegations.
    pub fn new(domain: BareJid, host: BareJid, secret: &str) -> Self {
        Self {
            domain,
            host,
            balance: Balance::default(),
            privileges: Privileges::default(),
            delegations: Vec::new(),
            secret: secret.into(),
        }
    }

    /// The secret that it connects with.
    pub fn secret(&self) -> &str {
        self.secret.expose()
    }
}

/// Which of a component's connections gets a stanza. The response to an iq goes to the connection that sent the request
/// in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Balance {
    /// All stanzas from one bare JID take one connection.
    #[default]
    Sender,
    /// All stanzas to one bare JID take one connection.
    Recipient,
    /// The connections take turns, which keeps no order.
    RoundRobin,
    /// The oldest connection gets everything, and the others stand by.
    Standby,
}

/// `[limits.component]`: bounds for components, in place of those for a device. Their traffic counts against no rate of devices.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Component")]
pub struct Limits {
    /// Connections of one component in the whole cluster. The next gets the stream error `resource-constraint`.
    #[serde(with = "units::U32")]
    pub connections_max: usize,
    /// Bytes under way to one connection. More is queued on disk.
    #[serde(with = "units::Bytes")]
    pub credit_bytes: usize,
    /// Bytes queued for one connection. Beyond them senders get `resource-constraint`, and the connection stays.
    /// Follows `limits.payload_bytes_max`: two of the largest stanzas.
    #[serde(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// Bytes of a connection's stanzas that are not accepted yet. Beyond them it is not read.
    #[serde(with = "units::Bytes")]
    pub frames_bytes_max: usize,
    /// Unanswered iq requests of components whose connection a shard remembers. The response to one that is forgotten goes to all connections.
    #[serde(with = "units::U32")]
    pub open_requests_max: usize,
    /// Stanzas of one connection in a minute, while `limits.rate.enabled`. Beyond them it is read more slowly, and never ended.
    pub stanzas_per_minute: u32,
    /// Bytes of one connection in a minute, likewise.
    #[serde(with = "units::Bytes")]
    pub bytes_per_minute: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 32,
            credit_bytes: 128 << 10,
            queue_bytes_max: 2 << 20,
            open_requests_max: 65_536,
            frames_bytes_max: 256 << 10,
            stanzas_per_minute: 6_000_000,
            bytes_per_minute: 8 << 30,
        }
    }
}

/// What a shard remembers of its components. A new leader begins without it.
#[derive(Debug, Default)]
pub(crate) struct Components {
    requests: delivery::OpenRequests,
    /// The next connection of each component with [`Balance::RoundRobin`].
    turns: HashMap<Box<str>, usize>,
    /// Components that have connected, and the number of the next session whose presence they get.
    presence_cursors: BTreeMap<BareJid, u32>,
}

impl Components {
    /// How many components have yet to get the presence of some sessions.
    pub(crate) fn presence_walks(&self) -> usize {
        self.presence_cursors.len()
    }
}

impl Config {
    /// The component that serves a domain.
    pub fn component(&self, domain: &str) -> Option<&Component> {
        self.components
            .iter()
            .find(|component| component.domain.as_str() == domain)
    }

    /// The components that belong to a served domain.
    pub(crate) fn components_of<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Component> {
        self.components
            .iter()
            .filter(move |component| component.host.as_str() == host)
    }
}
