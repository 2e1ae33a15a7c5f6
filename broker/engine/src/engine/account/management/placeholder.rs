//! Placeholders: disabled accounts that hold the names of those whose domain is still to be restored.
//!
//! Rows name an account only by its address. While the name is taken, no other account inherits their rights, and the
//! removal of the placeholder ends them as that of the account would have. Nothing else can be done with a placeholder.

use std::collections::BTreeMap;

use super::{AccountRow, Listed};
use crate::identity::Identity;

/// The attribute of a placeholder. Its value has the restored domains that name the account, separated by blanks.
pub const PLACEHOLDER_FOR: &str = "heronry-placeholder-for";

impl AccountRow {
    /// The placeholder for the account that was made at that time, and has rights in these domains.
    pub fn placeholder(created: u64, domains: String) -> Self {
        let identity = Identity {
            attributes: BTreeMap::from([(PLACEHOLDER_FOR.to_owned(), domains)]),
            ..Identity::default()
        };
        Self::new(created, created, &[])
            .with_identity(identity)
            .disable(created)
    }

    /// Whether it is a placeholder.
    pub(crate) fn is_placeholder(&self) -> bool {
        let is_marked = |identity: &Identity| identity.attributes.contains_key(PLACEHOLDER_FOR);
        self.disabled && self.identity.as_ref().is_some_and(is_marked)
    }
}

impl Listed {
    /// The domains in which a placeholder has rights; `None` for any other account.
    pub fn placeholder_for(&self) -> Option<impl Iterator<Item = &str>> {
        let domains = self
            .identity
            .attributes
            .get(PLACEHOLDER_FOR)
            .filter(|_| self.is_disabled);
        domains.map(|domains| domains.split(' '))
    }
}
