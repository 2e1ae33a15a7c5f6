//! `[pubsub]`: the services, and who may create nodes.

pub use heronry_broker::shard::Creators;
use heronry_gateway::units;
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Config;

/// `[pubsub]`: publish-subscribe (XEP-0060).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pubsub {
    /// The label that makes a domain's pubsub service of the domain: `pubsub.example.org` is that of `example.org`. When empty there
    /// are none. Nodes of a service belong to its address, so another label finds none of them.
    pub service: String,
    /// Who may make nodes: `everybody` at this broker, accounts of the service's own `domain`, or `admins` alone. Accounts in `auth.admins` always may.
    /// With access rules it does not limit the topics that a publish makes.
    pub create: Creators,
    /// Whether owners may have their nodes repeat nodes of other domains (XEP-0253), or only `auth.admins`. A chain subscribes in the name of the
    /// service, so it reads whatever a partner has opened to that address.
    pub owners_chain: bool,
    /// Whether all accounts of a domain may publish and subscribe to a topic that MQTT or another gateway has created. Otherwise only its
    /// creator may, and those whom it affiliates. In a domain with access rules, these decide instead.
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

impl Config {
    /// The domains of pubsub services.
    pub fn pubsub_services(&self) -> Vec<Box<str>> {
        let label = &self.pubsub.service;
        let domains = self.domains.iter().filter(|_| !label.is_empty());
        domains.map(|domain| format!("{label}.{domain}").into()).collect()
    }

    /// The key of `[pubsub]` whose value cannot be used, and why.
    pub(super) fn pubsub_problem(&self) -> Option<(&'static str, String)> {
        let label = &self.pubsub.service;
        let problem = self.pubsub_services().into_iter().find_map(|service| {
            if self.domains.iter().any(|domain| **domain == *service) {
                return Some(format!("is `{label}`, and `{service}` is one of `domains`"));
            }
            let is_prepared = BareJid::new(None, &service).is_ok_and(|prepared| prepared.domain() == &*service);
            (!is_prepared).then(|| format!("is `{label}`, which is no label of a domain in lower case"))
        });
        Some(("pubsub.service", problem?))
    }
}
