//! Rights between domains: what a domain's administrators may do, and what isolation stops.

use super::DomainState;
use crate::config::Config;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;

impl Config {
    /// Whether an account administers `place`, which is a served domain or that of a service. An administrator of the
    /// cluster administers all.
    pub fn administers(&self, jid: &Jid, place: &str) -> bool {
        let is_own = || place == jid.domain() || (!self.serves(place) && self.domain_of(place) == Some(jid.domain()));
        let row = self.tenants.of(jid.domain());
        self.is_admin(jid) || (row.is_some_and(|row| row.admins.iter().any(|it| it == jid.bare_str())) && is_own())
    }

    /// The bare JIDs of all that administer a served domain.
    pub fn administrators_of(&self, domain: &str) -> impl Iterator<Item = &str> + use<'_> {
        let own = self.tenants.of(domain).map_or(&[][..], |row| &row.admins);
        let listed = self.access_lists.admins().iter().chain(own).map(String::as_str);
        self.admins.iter().map(|admin| &**admin).chain(listed)
    }

    /// Whether an account administers at least its own domain.
    pub fn administers_own(&self, jid: &Jid) -> bool {
        self.administers(jid, jid.domain())
    }

    /// Whether an account has rights beyond its domain. A domain's administrator could take these by its password.
    /// The name of the gateways' account is spared quotas in every domain.
    pub(crate) fn has_cluster_rights(&self, jid: &Jid) -> bool {
        let observes = self.presence_observers.iter().any(|it| it.as_str() == jid.bare_str());
        self.is_admin(jid) || jid.local() == Some(SERVICE_ACCOUNT) || observes
    }

    /// Whether a domain takes new clients and accounts: it is served, and not being removed.
    pub fn admits(&self, domain: &str) -> bool {
        let state = || self.tenants.of(domain).map(super::DomainRow::state);
        self.is_configured(domain) || state() == Some(DomainState::Added)
    }

    /// Whether isolation lies between two addresses. The operator and the gateways act for the broker, and reach all.
    pub(crate) fn separates(&self, one: &Jid, other: &Jid) -> bool {
        if !self.tenants.isolates_any() || one.domain() == other.domain() {
            return false;
        }
        let tenants = [one, other].map(|jid| self.tenant_of(jid));
        let is_isolated = |domain: &&str| {
            self.tenants.of(domain).is_some_and(|row| row.isolated) || self.tenants.restored.as_deref() == Some(*domain)
        };
        let is_broker = |jid: &Jid| self.is_gateway(jid) || self.is_operator(jid);
        tenants[0] != tenants[1] && tenants.iter().flatten().any(is_isolated) && !is_broker(one) && !is_broker(other)
    }

    /// Whether isolation lies between a stanza's sender and its recipient.
    pub(crate) fn isolation_stops(&self, stanza: &Stanza) -> bool {
        let addresses = stanza.from.as_ref().zip(stanza.to.as_ref());
        addresses.is_some_and(|(from, to)| self.separates(from, to))
    }

    /// The served domain to which an account, a service or a component belongs. `None` for another server.
    fn tenant_of<'a>(&'a self, jid: &'a Jid) -> Option<&'a str> {
        let domain = jid.domain();
        if self.serves(domain) {
            return Some(domain);
        }
        match self.component(domain) {
            Some(component) => Some(component.host.as_str()),
            None => self.domain_of(domain).filter(|_| !self.is_foreign(jid)),
        }
    }
}
