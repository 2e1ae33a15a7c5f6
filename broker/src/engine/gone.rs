//! Counters of ended sessions: how many stanzas of its device a session had handled when it ended. Who wants to go on
//! with it hears that (XEP-0198 §5), and need not send again what came through.
//!
//! It is no more than a courtesy, so it is kept in memory: a new leader says only that there is no such session.

use std::collections::{HashMap, VecDeque};

use sha2::{Digest, Sha256};

use crate::engine::session::Session;
use heronry_xmpp::jid::BareJid;

/// Sessions that are remembered. Beyond: the one that ended first is forgotten.
const REMEMBERED: usize = 4096;

/// Says which session it was, and whose.
type Name = [u8; 32];

/// Sessions that could have been resumed.
#[derive(Debug, Default)]
pub(super) struct Gone {
    handled: HashMap<Name, u32>,
    /// The one that ended first comes first.
    order: VecDeque<Name>,
}

impl Gone {
    /// The session ends, and its device has not said that it is done with it.
    pub(super) fn note(&mut self, session: &Session) {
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

    /// How many stanzas the account's session with this SM-ID had handled, modulo 2³².
    pub(super) fn handled(&self, account: &BareJid, sm_id: &str) -> Option<u32> {
        self.handled.get(&name(account, &Sha256::digest(sm_id))).copied()
    }
}

fn name(account: &BareJid, id_hash: &[u8]) -> Name {
    let name = Sha256::new().chain_update(id_hash).chain_update(account.as_str());
    name.finalize().into()
}
