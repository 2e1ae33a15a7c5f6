//! What a roster says about one contact, for access rules.

use super::row::ContactRow;

/// What somebody is to an account, as the account's roster says (§4.5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RosterRelation {
    /// Whether it is subscribed to the account's presence.
    pub subscribed: bool,
    /// The roster groups it is in.
    pub groups: Vec<String>,
}

impl RosterRelation {
    /// Whether somebody who is `next` may be let in less than before.
    pub(crate) fn loses(&self, next: &Self) -> bool {
        let left = |group| !next.groups.contains(group);
        self.subscribed && (!next.subscribed || self.groups.iter().any(left))
    }

    /// What a contact is, as its row says.
    pub(crate) fn of(contact: ContactRow) -> Self {
        Self {
            subscribed: contact.state().discloses(),
            groups: contact.groups,
        }
    }
}
