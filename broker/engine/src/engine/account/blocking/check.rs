//! Which accounts have a block list (XEP-0191). Most accounts block no address, and then no row is read.

use crate::engine::{Engine, Io};
use heronry_xmpp::jid::BareJid;

impl Engine {
    /// Whether an account of this shard blocks any address.
    #[inline]
    pub fn has_block_list(&self, account: &BareJid, io: &Io<'_>) -> bool {
        let session = self.sessions.of_account_if_awake(account.as_str()).first();
        match session.and_then(|index| self.sessions.get(*index)) {
            Some(session) => session.blocks,
            None => self.account_blocks(account, io),
        }
    }
}
