//! Withdrawals: what a restore to an earlier time would undo at a provider.

use heronry_xmpp::xep::trust::IdentityStatus;

use crate::contracts::{ContractRow, HAS_ENDED};
use crate::evaluation::Kind;
use crate::identities::IdentityRow;

/// Trust that somebody has taken back, with the id of the contract or the identity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Withdrawal {
    /// A party or an operator has ended a contract.
    Ended(String),
    /// An identity signs nothing more.
    Obsolete(String),
    /// An identity's key is in the wrong hands.
    Compromised(String),
}

impl Withdrawal {
    /// The one that a row of a provider records.
    pub fn in_row(key: &[u8], row: &[u8]) -> Option<Self> {
        let kind = *key.get(3..)?.splitn(2, |byte| *byte == 0).nth(1)?.first()?;
        if kind == Kind::Contract as u8 {
            let row: ContractRow = serde_json::from_slice(row).ok()?;
            return row.reason?.contains(HAS_ENDED).then_some(Self::Ended(row.summary.id));
        }
        let row: IdentityRow = (kind == Kind::Identity as u8)
            .then(|| serde_json::from_slice(row))?
            .ok()?;
        match row.identity.status {
            _ if row.is_of_partner => None,
            IdentityStatus::Obsolete => Some(Self::Obsolete(row.identity.id)),
            IdentityStatus::Compromised => Some(Self::Compromised(row.identity.id)),
            _ => None,
        }
    }
}
