//! Domains as tenants: those that are added while the cluster runs, and the settings of all (`docs/access/tenants.md`).
//!
//! Each shard has a copy of every domain as a row, and in its [`Config`], where evaluations read it. No question about
//! one address looks at more than one domain's row.

mod changes;
mod rights;
mod rows;

use std::collections::HashMap;
use std::sync::Arc;

pub use self::changes::{ADMINS_MAX, DOMAINS_MAX};
pub use self::rows::{DomainAnswer, DomainChange, DomainRequest, DomainRow, DomainState, DomainStep, Purge, Quotas};
use crate::config::Config;

/// The domains that have a row: the added ones, and configured ones with settings.
#[derive(Clone, Debug, Default)]
pub struct Tenants {
    by_name: Arc<HashMap<Box<str>, Arc<DomainRow>>>,
    /// How many are isolated.
    isolated: usize,
    changes: u64,
    /// The domain that is being restored alone. It counts as isolated, for its rules come last.
    pub(crate) restored: Option<String>,
}

impl Tenants {
    /// The row of a domain.
    pub fn of(&self, domain: &str) -> Option<&DomainRow> {
        match self.by_name.is_empty() {
            true => None,
            false => self.by_name.get(domain).map(|row| &**row),
        }
    }

    /// All rows, in the order of their names.
    pub fn sorted(&self) -> Vec<&DomainRow> {
        let mut rows: Vec<_> = self.by_name.values().map(|row| &**row).collect();
        rows.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        rows
    }

    /// A number that changes with any row. It means nothing in another process.
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether no domain has a row.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Whether any domain is isolated.
    pub const fn isolates_any(&self) -> bool {
        self.isolated > 0 || self.restored.is_some()
    }

    /// Takes a row in place of the domain's former one. A row that says nothing, as after a removal, is not kept.
    pub fn replace(&mut self, row: DomainRow) {
        let by_name = Arc::make_mut(&mut self.by_name);
        let former = by_name.remove(row.name.as_str());
        self.isolated = self.isolated + usize::from(row.isolated) - usize::from(former.is_some_and(|it| it.isolated));
        self.changes += 1;
        if !row.is_blank() {
            by_name.insert(row.name.as_str().into(), Arc::new(row));
        }
    }

    /// Takes these rows in place of all.
    pub fn replace_all(&mut self, rows: impl IntoIterator<Item = DomainRow>) {
        (self.by_name, self.isolated) = (Arc::default(), 0);
        self.changes += 1;
        rows.into_iter().for_each(|row| self.replace(row));
    }
}

impl Config {
    /// Whether `domain` is served here: configured, or added and not yet wholly removed.
    pub fn serves(&self, domain: &str) -> bool {
        self.is_configured(domain) || self.tenants.of(domain).is_some_and(is_added)
    }

    /// All domains that are served, the configured ones first.
    pub fn served_domains(&self) -> impl Iterator<Item = &str> {
        let added = self.tenants.sorted().into_iter().filter(|row| is_added(row));
        let added = added.map(|row| row.name.as_str());
        let configured = self.domains.iter().map(|domain| &**domain);
        configured.chain(added.filter(|domain| !self.is_configured(domain)))
    }

    /// The nearest served domain of which a service's domain is a subdomain.
    pub fn domain_of(&self, service: &str) -> Option<&str> {
        // Access rules ask for each message, and for a few bytes this is faster than a search for a character.
        let above = &service[service.bytes().position(|byte| byte == b'.')? + 1..];
        if let Some(configured) = self.domains.iter().find(|domain| ***domain == *above) {
            return Some(&**configured);
        }
        let added = self.tenants.of(above).filter(|row| is_added(row));
        added.map(|row| row.name.as_str()).or_else(|| self.domain_of(above))
    }

    /// The served domain whose service with this label has the domain `service`.
    pub(crate) fn domain_below<'a>(&self, label: &str, service: &'a str) -> Option<&'a str> {
        let domain = service.strip_prefix(label)?.strip_prefix('.')?;
        (self.serves(domain) && !self.serves(service)).then_some(domain)
    }

    /// Whether this is the domain of a pubsub service.
    pub fn is_pubsub_service(&self, service: &str) -> bool {
        self.domain_below(&self.pubsub_label, service).is_some()
    }

    /// The domain of a served domain's pubsub service; `None` if there are no such services.
    pub fn pubsub_service_of(&self, domain: &str) -> Option<String> {
        (!self.pubsub_label.is_empty()).then(|| [&*self.pubsub_label, ".", domain].concat())
    }

    /// The domains of all pubsub services.
    pub fn pubsub_services(&self) -> impl Iterator<Item = String> {
        let domains = self.served_domains();
        domains.filter_map(|domain| self.pubsub_service_of(domain))
    }

    fn is_configured(&self, domain: &str) -> bool {
        self.domains.iter().any(|configured| **configured == *domain)
    }
}

fn is_added(row: &DomainRow) -> bool {
    row.state() != DomainState::NotAdded
}
