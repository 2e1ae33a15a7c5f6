//! Changes of domains: which of them the first shard makes, and why it refuses the others.

use super::{DomainChange, DomainRow, DomainState};
use crate::config::Config;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::sasl::is_reserved;

/// Domains that are added or have settings. Every shard and every node keeps all of them in memory.
pub const DOMAINS_MAX: usize = 4096;

/// Administrators of one domain.
pub const ADMINS_MAX: usize = 16;

impl Config {
    /// A domain's row after a change.
    ///
    /// # Errors
    /// A sentence that says why the change is not made.
    pub fn changed_domain(&self, former: &DomainRow, change: &DomainChange) -> Result<DomainRow, String> {
        use DomainState::{Added, NotAdded, Removing};
        let name = &change.name;
        match (former.state(), change.state.map(|_| change.state())) {
            (_, Some(Added | Removing)) if self.is_configured(name) => {
                return Err(format!(
                    "{name} is in `domains` of the configuration: it can be neither added nor removed by command"
                ));
            }
            (Removing, None | Some(Added)) => {
                return Err(format!(
                    "{name} is being removed: finish that with `heronry domain remove`"
                ));
            }
            (NotAdded, Some(Added)) => self.check_new_name(name)?,
            // A repeat, which brings the last step of a removal to the shards that lack it.
            (NotAdded, Some(Removing | NotAdded)) if former.version > 0 => return Ok(former.clone()),
            (NotAdded, _) if !self.is_configured(name) => return Err(format!("there is no domain {name}")),
            (Added, Some(NotAdded)) => return Err(format!("{name} has been added again meanwhile")),
            _ => {}
        }
        let is_account = |jid: BareJid| jid.domain() == name && jid.local().is_some_and(|local| !is_reserved(local));
        let is_stranger = |admin: &&String| !BareJid::parse(admin).is_ok_and(is_account);
        if let Some(stranger) = change.appointed.iter().find(is_stranger) {
            return Err(format!("{stranger} is no account of {name}, and cannot administer it"));
        }
        let mut row = former.with(change);
        if row.admins.len() > ADMINS_MAX {
            return Err(format!("a domain has at most {ADMINS_MAX} administrators"));
        }
        if self.tenants.of(name).is_none() && self.tenants.len() >= DOMAINS_MAX {
            return Err(format!("a cluster has at most {DOMAINS_MAX} domains"));
        }
        row.version += u64::from(row != *former);
        Ok(row)
    }

    /// Refuses a name if it, or that of one of its services, has another use.
    fn check_new_name(&self, name: &str) -> Result<(), String> {
        for wanted in self.services_of(name).chain([name.into()]) {
            let jid = BareJid::new(None, &wanted).ok().filter(|jid| *jid.as_str() == *wanted);
            let jid = jid.ok_or_else(|| format!("{name} cannot be added: {wanted} is no valid domain"))?;
            if !self.is_remote(&Jid::from(jid)) {
                return Err(format!(
                    "{name} cannot be added: {wanted} is a domain, a service or a component here"
                ));
            }
        }
        Ok(())
    }
}
