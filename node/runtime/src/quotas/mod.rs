//! The ledger of a node: the usage figures of each domain, and the pace of its messages (`docs/access/tenants.md`).
//!
//! Shards and connections add to a domain's [`Totals`]. [`exchange`] brings in those of other nodes, [`sample`] derives
//! rates and averages, and [`pace`] turns the quota of messages into waiting times.

mod exchange;
mod metrics;
mod pace;
mod sample;
pub mod written;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use heronry_broker::{
    domains::DomainRow,
    quotas::{self, Figure, Totals},
};
use heronry_proto::{admin::DomainUsage, administer::Figures};

pub use self::metrics::METRICS;
use self::{exchange::Exchange, pace::Pace, sample::Sample};
pub(crate) use self::{exchange::Report, pace::Waiting};
use crate::links::Router;

/// How often figures are sampled, and reported if they have changed.
const PERIOD: Duration = Duration::from_millis(500);

/// The domains of a node.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The domains that are or were served bound them.
    tenants: Mutex<BTreeMap<Box<str>, Arc<Tenant>>>,
    exchange: Mutex<Exchange>,
    /// The connections that wait for the pace of their domain.
    pub waiting: Waiting,
    /// The domains that have metrics.
    exported: Mutex<Vec<Box<str>>>,
}

/// What the connections and shards of a node share of one domain.
#[derive(Debug, Default)]
pub(crate) struct Tenant {
    pub(crate) totals: Arc<Totals>,
    pub(crate) pace: Pace,
    sample: Mutex<Sample>,
    /// The connections at this node's edge, by protocol.
    connections: Mutex<BTreeMap<&'static str, u64>>,
}

impl Tenant {
    /// Counts a connection that has got a session, or with -1 one that has ended.
    pub(crate) fn count_connection(&self, protocol: &'static str, change: i64) {
        let mut connections = lock(&self.connections);
        let count = connections.entry(protocol).or_default();
        *count = count.saturating_add_signed(change);
    }
}

impl Ledger {
    /// The entry of a domain, which is made if there is none.
    pub(crate) fn tenant(&self, domain: &str) -> Arc<Tenant> {
        let mut tenants = lock(&self.tenants);
        match tenants.get(domain) {
            Some(tenant) => Arc::clone(tenant),
            None => Arc::clone(tenants.entry(domain.into()).or_default()),
        }
    }

    /// What a domain uses in the whole cluster.
    pub fn usage(&self, domain: &str) -> DomainUsage {
        let totals = &self.tenant(domain).totals;
        DomainUsage {
            connections: totals.get(Figure::Connections),
            messages_per_second: totals.get(Figure::MessagesPerSecond),
            topics: totals.get(Figure::Topics),
            stored_bytes: totals.get(Figure::StoredBytes),
        }
    }

    /// Adds this node's part of the usage and the connections of a domain, or of all if that is empty.
    pub fn add_own(&self, domain: &str, figures: &mut Figures) {
        figures.usage.resize(Figure::COUNT, 0);
        let tenants = lock(&self.tenants);
        for (_, tenant) in tenants
            .iter()
            .filter(|(name, _)| domain.is_empty() || ***name == *domain)
        {
            for (sum, value) in figures.usage.iter_mut().zip(tenant.totals.all_here()) {
                *sum += value.max(0).cast_unsigned();
            }
            for (protocol, count) in &*lock(&tenant.connections) {
                *figures.connections.entry((*protocol).to_owned()).or_default() += count;
            }
        }
    }

    /// Takes the quotas of messages from the rows of domains, and forgets the past of domains that are not served.
    pub fn set_domains(&self, configured: &[String], rows: &[DomainRow]) {
        let unlimited = configured.iter().map(|domain| (domain.as_str(), None));
        let of_rows = rows
            .iter()
            .map(|row| (row.name.as_str(), row.quotas.messages_per_second));
        let quotas: BTreeMap<_, _> = unlimited.chain(of_rows).collect();
        quotas.keys().for_each(|domain| drop(self.tenant(domain)));
        let mut has_changed = false;
        for (domain, tenant) in &*lock(&self.tenants) {
            let quota = quotas.get(&**domain);
            if quota.is_none() {
                tenant.totals.reset();
                *lock(&tenant.sample) = Sample::default();
            }
            has_changed |= tenant.pace.set_quota(quota.copied().flatten(), &tenant.totals);
        }
        if has_changed {
            self.waiting.end_all();
        }
    }

    fn sample(&self) {
        for tenant in lock(&self.tenants).values() {
            lock(&tenant.sample).take(&tenant.totals);
            tenant.pace.share(&tenant.totals);
        }
    }
}

impl quotas::Ledger for Ledger {
    fn totals(&self, domain: &str) -> Arc<Totals> {
        Arc::clone(&self.tenant(domain).totals)
    }
}

/// Samples and exchanges the figures of a node until it ends.
pub async fn keep_books(router: Weak<Router>) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(router) = router.upgrade() else { return };
        let ledger = router.registry().ledger();
        ledger.sample();
        ledger.exchange(&router);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
