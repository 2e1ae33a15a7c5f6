//! The block list at rest: one row per address, and whether an address is matched by one of them.

use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError};
use heronry_xmpp::jid::{BareJid, Jid};

/// The key of a blocked address.
pub(super) fn blocked_key(account: &BareJid, address: &str) -> Key {
    account_key(Table::Blocked, account.as_str(), address.as_bytes())
}

/// The prefix of the keys of an account's blocked addresses.
pub(super) fn blocked_prefix(account: &BareJid) -> Key {
    account_key(Table::Blocked, account.as_str(), &[])
}

/// Whether `other` is blocked: itself, its account, its domain with that resource, or its domain (XEP-0191 §6). An
/// account never blocks its own resources (§5).
pub fn matches(rows: &dyn Rows, account: &BareJid, other: &Jid) -> Result<bool, RowsError> {
    if other.bare_str() == account.as_str() {
        return Ok(false);
    }
    let mut addresses = vec![other.as_str().to_owned(), other.bare_str().to_owned()];
    if let Some(resource) = other.resource() {
        addresses.push(format!("{}/{resource}", other.domain()));
    }
    addresses.push(other.domain().to_owned());
    addresses.dedup();
    for address in addresses {
        if rows.row(&blocked_key(account, &address))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether blocking `blocked` blocks all that `other` stands for (§6).
pub fn covers(blocked: &Jid, other: &Jid) -> bool {
    let at_domain = || blocked.domain() == other.domain() && blocked.resource() == other.resource();
    blocked == other
        || blocked.as_str() == other.bare_str()
        || blocked.as_str() == other.domain()
        || (blocked.local().is_none() && blocked.resource().is_some() && at_domain())
}
