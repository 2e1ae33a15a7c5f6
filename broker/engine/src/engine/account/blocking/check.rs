//! Which accounts have a block list (XEP-0191). Most accounts block no address, and then no row is read.

use crate::engine::account::avatar;
use crate::engine::{Engine, Io};
use crate::identity::SessionIdentity;
use heronry_xmpp::jid::BareJid;

impl Engine {
    /// At the start of a term, gives each session what its account's row holds: whether it has a block list, the
    /// features that it uses, its identity, and the avatar hash.
    pub(crate) fn read_blocks(&mut self, io: &Io<'_>) {
        let sessions = self.sessions.iter();
        let accounts: Vec<_> = sessions.map(|(index, session)| (index, session.full.bare())).collect();
        for (index, account) in accounts {
            let row = self.account(&account, io).ok().flatten().unwrap_or_default();
            if let Some(session) = self.sessions.get_mut(index) {
                session.blocks = row.blocks;
                session.uses = row.uses.unwrap_or_default();
                session.identity = SessionIdentity::of(row.identity).with(session.identity.grant());
                // The edge has attached the presence as the device wrote it.
                if let Some(hash) = &row.avatar {
                    let presence = session.presence.take();
                    session.presence = presence.map(|presence| avatar::with_hash(presence, hash));
                }
            }
        }
    }

    /// Whether an account of this shard blocks any address.
    pub fn has_block_list(&self, account: &BareJid, io: &Io<'_>) -> bool {
        let session = self.sessions.of_account(account.as_str()).first();
        match session.and_then(|index| self.sessions.get(*index)) {
            Some(session) => session.blocks,
            None => self.account_blocks(account, io),
        }
    }
}
