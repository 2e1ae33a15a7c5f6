//! Roster relation: the part of a roster item that access rules use.

use super::row::ContactRow;

/// A contact's relation to an account, according to the account's roster (XEP-0060 §4.5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RosterRelation {
    /// Whether it is subscribed to the account's presence.
    pub subscribed: bool,
    /// The roster groups it is in.
    pub groups: Vec<String>,
}

impl RosterRelation {
    /// Whether the contact may lose access when its relation becomes `next`.
    pub fn loses(&self, next: &Self) -> bool {
        let left = |group| !next.groups.contains(group);
        self.subscribed && (!next.subscribed || self.groups.iter().any(left))
    }

    /// The relation in a contact's row.
    pub fn of(contact: ContactRow) -> Self {
        Self {
            subscribed: contact.state().discloses(),
            groups: contact.groups,
        }
    }
}
