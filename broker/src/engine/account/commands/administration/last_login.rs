//! §4.9: when somebody has last logged in. A device that has not for long may be lost.

use crate::tables::{Table, account_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// When somebody has last logged in to an account; resuming a session is none.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct LastLoginRow {
    /// In the shard's microseconds.
    #[prost(uint64, tag = "1")]
    pub(crate) at: u64,
}

pub(crate) fn key(account: &BareJid) -> Key {
    account_key(Table::LastLogin, account.as_str(), &[])
}
