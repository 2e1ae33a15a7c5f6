//! Counters of ended sessions: how many stanzas of its device a session had handled when it ended. A client whose
//! resumption fails receives the count (XEP-0198 §5), and need not resend those stanzas.
//!
//! The count is optional, so it is kept only in memory: a new leader answers only that there is no such session.

use std::collections::{HashMap, VecDeque};

use sha2::{Digest, Sha256};

use crate::engine::session::Session;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// The most sessions that are remembered. Full: the oldest is forgotten.
const REMEMBERED: usize = 4096;

/// A hash that identifies a session and its account.
type Name = [u8; 32];

/// Sessions that could have been resumed.
#[derive(Debug, Default)]
pub(crate) struct Gone {
    handled: HashMap<Name, u32>,
    /// Oldest first.
    order: VecDeque<Name>,
}

impl Gone {
    /// Records the count of a resumable session that ends without a clean close by its device.
    pub(crate) fn note(&mut self, session: &Session) {
        let Some(managed) = session.managed.as_ref().filter(|managed| managed.resumable) else {
            return;
        };
        let name = name(&session.full.bare(), &managed.id_hash);
        let handled = session.inbound.accepted().saturating_sub(managed.frame_base);
        if self.handled.insert(name, handled as u32).is_none() {
            self.order.push_back(name);
        }
        if self.order.len() > REMEMBERED
            && let Some(first) = self.order.pop_front()
        {
            self.handled.remove(&first);
        }
    }

    /// A session ends without having delivered this stanza. If that is an error, the count would pass a refused stanza off as
    /// handled, so the device gets no count and sends its unacknowledged stanzas again.
    pub(crate) fn drops(&mut self, session: &Session, stanza: &Stanza) {
        if let Some(managed) = session.managed.as_ref().filter(|_| stanza.kind.is_error()) {
            self.handled.remove(&name(&session.full.bare(), &managed.id_hash));
        }
    }

    /// How many stanzas the account's session with this SM-ID had handled, modulo 2³².
    pub(crate) fn handled(&self, account: &BareJid, sm_id: &str) -> Option<u32> {
        self.handled.get(&name(account, &Sha256::digest(sm_id))).copied()
    }
}

fn name(account: &BareJid, id_hash: &[u8]) -> Name {
    let name = Sha256::new().chain_update(id_hash).chain_update(account.as_str());
    name.finalize().into()
}
