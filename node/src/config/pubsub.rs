//! `[pubsub]`: the services, and who may create nodes.

use heronry_broker::pubsub;
use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[pubsub]`: publish-subscribe (XEP-0060).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pubsub {
    /// The label that makes a domain's pubsub service of the domain: `pubsub.example.org` is that of `example.org`. When empty there
    /// are none. Nodes of a service belong to its address, so another label finds none of them.
    pub service: String,
    /// Who may make nodes: `everybody` at this broker, accounts of the service's own `domain`, or `admins` alone. Accounts in `auth.admins` always may.
    pub create: Creators,
    /// Whether owners may have their nodes repeat nodes of other domains (XEP-0253), or only `auth.admins`. A chain subscribes in the name of the
    /// service, so it reads whatever a partner has opened to that address.
    pub owners_chain: bool,
    /// Whether all accounts of a domain may publish and subscribe to a topic that MQTT or another gateway has created. Otherwise only its
    /// creator may, and those whom it affiliates.
    pub open_topics: bool,
    /// Pubsub services of other domains that a search with `heronry#partners` reaches on to. When not set: `pubsub.DOMAIN` for each domain
    /// that `federation.allow` names at start.
    #[schemars(with = "Option<Vec<units::Domain>>")]
    pub partners: Option<Vec<String>>,
}

impl Default for Pubsub {
    fn default() -> Self {
        Self {
            service: "pubsub".to_owned(),
            create: Creators::Everybody,
            owners_chain: true,
            open_topics: true,
            partners: None,
        }
    }
}

impl Pubsub {
    /// Who may make nodes, as shards know it.
    pub(crate) fn creators(&self) -> pubsub::Creators {
        self.create.into()
    }
}

/// Who may make pubsub nodes, or rooms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(rename_all = "kebab-case")]
pub enum Creators {
    /// Accounts and components of this broker.
    Everybody,
    /// Accounts of the domain that the service is of.
    Domain,
    /// Accounts in `auth.admins`.
    Admins,
}

impl From<Creators> for pubsub::Creators {
    fn from(creators: Creators) -> Self {
        match creators {
            Creators::Everybody => Self::Everybody,
            Creators::Domain => Self::Domain,
            Creators::Admins => Self::Admins,
        }
    }
}
