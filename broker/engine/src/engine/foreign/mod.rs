//! Foreign addresses: those of [components](crate::component) and of remote domains, which are neither accounts nor
//! services of this cluster.
//!
//! All addresses of a foreign domain belong to one shard, that of the domain's name, and to one entity in it. A stream
//! that speaks for the domain is a *domain session* there: a session whose address has no localpart. Its frames are
//! numbered, accepted and submitted again like those of a device.
//!
//! ```text
//! incoming  Submit ► the domain's shard ► Forward to an account, a service or another foreign domain
//! outgoing  Forward, presence, durable effect, notification ► the domain's shard ► a component's session, or a remote server
//! ```

mod incoming;
mod outgoing;

pub use outgoing::{Outgoing, hash};

use super::Engine;
use crate::engine::Config;
use crate::link::ShardId;
use heronry_xmpp::jid::{BareJid, Jid};

/// The entity that evaluates for a foreign address.
pub fn domain_of(jid: &Jid) -> BareJid {
    jid.to_bare().to_domain()
}

impl Config {
    /// Whether the address is at none of the domains that are served here, and at none of their services.
    pub fn is_foreign(&self, jid: &Jid) -> bool {
        !self.serves(jid.domain()) && !self.is_service(jid) && !self.is_service(&domain_of(jid).into())
    }

    /// Whether the address is one of another server: foreign, and not a component's.
    pub fn is_remote(&self, jid: &Jid) -> bool {
        self.is_foreign(jid) && self.component(jid.domain()).is_none()
    }

    /// Whether the address is foreign and there is a way to it.
    pub fn reaches(&self, jid: &Jid) -> bool {
        self.component(jid.domain()).is_some() || (self.federation && self.is_foreign(jid))
    }

    /// The domains that this cluster speaks for towards other servers: those served, and those of services and
    /// components.
    pub fn local_domains(&self) -> Vec<BareJid> {
        let components = self
            .components
            .iter()
            .map(|component| component.domain.to_string().into());
        let with_services = |domain: &str| self.services_of(domain).chain([Box::from(domain)]);
        let all = self.served_domains().flat_map(with_services).chain(components);
        all.filter_map(|domain| BareJid::new(None, &domain).ok()).collect()
    }

    /// The shard that delivers to an address: that of its domain if it is foreign, else that of its bare JID.
    #[inline]
    pub fn shard_of_jid(&self, jid: &Jid) -> ShardId {
        match self.is_foreign(jid) {
            true => self.shard_of(jid.domain()),
            false => self.shard_of(jid.bare_str()),
        }
    }

    /// The entity that delivers to an address: its domain if it is foreign, else its bare JID.
    pub fn entity_of(&self, jid: &Jid) -> BareJid {
        match self.is_foreign(jid) {
            true => domain_of(jid),
            false => jid.to_bare(),
        }
    }
}

impl Engine {
    /// As [`Config::reaches`], once the cluster's feature level allows it.
    pub fn reaches(&self, jid: &Jid) -> bool {
        self.feature_level >= crate::levels::FOREIGN && self.config.reaches(jid)
    }
}
