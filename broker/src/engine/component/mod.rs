//! Components (XEP-0114): programs that serve a domain of their own over one or more connections.
//!
//! Their addresses are foreign, and each connection is a domain session (`foreign`). `delivery` chooses the connection for a stanza,
//! `privilege` (XEP-0356) lets a component act for accounts, and `delegation` (XEP-0355) lets it answer in their place.

pub(crate) mod delegation;
mod delivery;
mod presence;
pub(crate) mod privilege;
pub(crate) mod relay;
mod session;

pub use delegation::Delegation;
pub use privilege::Privileges;

use std::collections::{BTreeMap, HashMap};

use crate::engine::Config;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::secret::SecretText;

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

/// Which of a component's connections gets a stanza. The response to an iq goes to the connection that sent the request in any case.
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

/// Bounds for components, in place of those for a device.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Connections of one component. Beyond: the stream error `resource-constraint`.
    pub connections_max: usize,
    /// Bytes under way to one connection, one stanza more or less. Beyond: its session queues in rows.
    pub credit_bytes: usize,
    /// Bytes queued in rows for one connection. Beyond: senders get `resource-constraint`, and the connection stays.
    pub queue_bytes_max: usize,
    /// Unanswered requests whose connection a shard remembers. Beyond: responses to the older half go to all connections.
    pub open_requests_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 32,
            credit_bytes: 128 << 10,
            queue_bytes_max: 2 << 20,
            open_requests_max: 65_536,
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
