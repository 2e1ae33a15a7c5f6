//! Interning: the shards of a process hold one index of equal rules between them, and compile a schema once.

use std::any::Any;
use std::sync::{Arc, PoisonError, Weak};

use heronry_payload::{Definitions, Readers};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::{RuleRow, Rules};

/// The indexes that are in use, by the digest of what they are made of. Its clones share them.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::disallowed_types,
    reason = "an index never changes, so no decision depends on who has made it"
)]
pub(super) struct Interned(Arc<std::sync::Mutex<Vec<Entry>>>);

type Entry = ([u8; 32], Weak<dyn Any + Send + Sync>);

impl Interned {
    /// As [`Rules::new`]. Shards that want the same rules wait for the first, which takes no longer than their own work would.
    pub(super) fn rules(&self, domain: &str, rows: &[RuleRow]) -> Option<Arc<Rules>> {
        rows.first()?;
        let mut hasher = Sha256::new_with_prefix([domain.as_bytes(), &[0]].concat());
        rows.iter()
            .for_each(|row| hasher.update(row.encode_length_delimited_to_vec()));
        self.shared(hasher.finalize().into(), || Rules::new(domain, rows))
    }

    /// As [`Readers::new`].
    pub(super) fn readers(&self, definitions: &Definitions) -> Option<Arc<Readers>> {
        self.shared(Sha256::digest(definitions.encode_to_vec()).into(), || {
            Some(Readers::new(definitions))
        })
    }

    fn shared<T: Any + Send + Sync>(&self, digest: [u8; 32], make: impl FnOnce() -> Option<T>) -> Option<Arc<T>> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut equal = entries.iter().filter(|(of, _)| *of == digest);
        if let Some(index) = equal.find_map(|(_, index)| index.upgrade()?.downcast().ok()) {
            return Some(index);
        }
        let index = Arc::new(make()?);
        entries.retain(|(_, index)| index.strong_count() > 0);
        entries.push((digest, Arc::<T>::downgrade(&index)));
        Some(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_rules_of_one_domain_are_shared_and_none_is_kept_without_a_user() {
        let interned = Interned::default();
        let rules = |domain, line| {
            let row = RuleRow {
                line,
                ..RuleRow::default()
            };
            interned.clone().rules(domain, &[row]).unwrap()
        };
        let first = rules("a", 1);
        let others = [rules("a", 1), rules("a", 2), rules("b", 1)];
        assert_eq!(others.map(|other| Arc::ptr_eq(&first, &other)), [true, false, false]);
        assert_eq!(Arc::strong_count(&first), 1);
    }
}
