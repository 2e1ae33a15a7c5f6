//! Last login times (§4.9). A device that has not logged in for a long time may be lost.

use crate::tables::{Table, account_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// The time of an account's last login. Resuming a session is not a login.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LastLoginRow {
    /// In the shard's microseconds.
    #[prost(uint64, tag = "1")]
    pub at: u64,
}

/// The key of an account's [`LastLoginRow`].
pub fn key(account: &BareJid) -> Key {
    account_key(Table::LastLogin, account.as_str(), &[])
}
