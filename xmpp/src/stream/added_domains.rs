//! Added domains: those that a server has come to serve while it runs.

#![expect(
    clippy::disallowed_types,
    reason = "a setting that all connections share, as the feature level is; no decision writes it"
)]

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use crate::jid::BareJid;

type ByName = HashMap<Box<str>, BareJid>;

/// A set of domains that may change at any time. All clones see the same set.
#[derive(Clone, Debug, Default)]
pub struct AddedDomains(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    by_name: RwLock<ByName>,
    is_incomplete: AtomicBool,
}

impl AddedDomains {
    /// Takes these domains in place of all.
    pub fn replace(&self, domains: impl IntoIterator<Item = BareJid>) {
        let by_name = domains.into_iter().map(|domain| (domain.as_str().into(), domain));
        let by_name = by_name.collect();
        *self.0.by_name.write().unwrap_or_else(PoisonError::into_inner) = by_name;
    }

    /// Says whether domains that have clients may still be missing, as before a restore.
    pub fn set_incomplete(&self, is_incomplete: bool) {
        self.0.is_incomplete.store(is_incomplete, Ordering::Release);
    }

    /// Whether a client of an unknown domain is told to try later. Many give up for good when they are refused.
    pub fn is_incomplete(&self) -> bool {
        self.0.is_incomplete.load(Ordering::Acquire)
    }

    /// The domain with this prepared name.
    pub fn get(&self, name: &str) -> Option<BareJid> {
        self.read().get(name).cloned()
    }

    /// Whether there is a domain with this prepared name.
    pub fn contains(&self, name: &str) -> bool {
        self.read().contains_key(name)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.read().is_empty()
    }

    /// All of them, in the order of their names.
    pub fn sorted(&self) -> Vec<BareJid> {
        let mut domains: Vec<_> = self.read().values().cloned().collect();
        domains.sort_unstable();
        domains
    }

    fn read(&self) -> RwLockReadGuard<'_, ByName> {
        self.0.by_name.read().unwrap_or_else(PoisonError::into_inner)
    }
}
