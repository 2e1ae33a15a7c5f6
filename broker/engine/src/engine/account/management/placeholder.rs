//! Placeholders: disabled accounts that hold the names of those whose domain is still to be restored.
//!
//! Rows name an account only by its address. While the name is taken, no other account inherits their rights, and the
//! removal of the placeholder ends them as that of the account would have.

use std::collections::BTreeMap;

use super::{AccountRow, Listed};
use crate::identity::Identity;

/// The attribute of a placeholder. Its value is the restored domain that names the account.
const ATTRIBUTE: &str = "heronry-placeholder-for";

/// Whether an account is a placeholder. One that an operator has enabled is none any more.
pub fn is_placeholder(is_disabled: bool, mut attributes: impl Iterator<Item = impl AsRef<str>>) -> bool {
    is_disabled && attributes.any(|name| name.as_ref() == ATTRIBUTE)
}

impl AccountRow {
    /// The placeholder for the account that was made at that time, and has rights in `domain`.
    pub fn placeholder(created: u64, domain: &str) -> Self {
        let identity = Identity {
            attributes: BTreeMap::from([(ATTRIBUTE.to_owned(), domain.to_owned())]),
            ..Identity::default()
        };
        Self::new(created, created, &[])
            .with_identity(identity)
            .disable(created)
    }

    /// Whether it is the placeholder for that account.
    pub(crate) fn stands_for(&self, account: &Self) -> bool {
        let attributes = self.identity.iter().flat_map(|it| it.attributes.keys());
        self.created == account.created && is_placeholder(self.disabled, attributes)
    }
}

impl Listed {
    /// See [`is_placeholder`].
    pub fn is_placeholder(&self) -> bool {
        is_placeholder(self.is_disabled, self.identity.attributes.keys())
    }
}
