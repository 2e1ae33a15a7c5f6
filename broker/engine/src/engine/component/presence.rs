//! Presence for privileged components (XEP-0356 §7): changes as they happen, and the presence of all available
//! resources when a component connects (§8).

use std::sync::Arc;

use super::privilege::PresenceAccess;
use crate::engine::{AllAwake, Config, Engine, Io, Transaction};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::PresenceType::{Available, Unavailable};
use heronry_xmpp::stanza::{Kind, Stanza};

/// Sessions that are looked at for one component in one tick.
const SESSIONS: u32 = 256;

impl Config {
    /// The components that have this access to an account, and the accounts that observe its presence.
    pub(crate) fn presence_watchers(&self, account: &BareJid, access: PresenceAccess) -> Vec<Jid> {
        let watchers = self
            .components_of(account.domain())
            .filter(|component| component.privileges.sees(access));
        let observers = self.presence_observers.iter().filter(|observer| {
            access == PresenceAccess::ManagedEntity
                && *observer != account
                && !self.is_gateway(&account.into())
                && !self.separates(&account.into(), &Jid::from(*observer))
        });
        watchers
            .map(|component| &component.domain)
            .chain(observers)
            .map(Jid::from)
            .collect()
    }
}

impl Engine {
    /// Copies a contact's presence for an account to the components that may see it (§7.4). Presence from their own
    /// host is skipped, since they get it already.
    pub(crate) fn copy_contact_presence(&mut self, account: &BareJid, presence: &Arc<Stanza>, io: &mut Io<'_>) {
        let Some(from) = presence.from.as_ref().filter(|from| from.domain() != account.domain()) else {
            return;
        };
        let mut watchers = self.config.presence_watchers(account, PresenceAccess::Roster);
        watchers.retain(|watcher| watcher.domain() != from.domain());
        let receives = || {
            self.state_between(account, from, io)
                .is_ok_and(|state| state.receives())
        };
        if !watchers.is_empty()
            && matches!(presence.kind, Kind::Presence(Available | Unavailable))
            && receives()
            && !self.blocks(account, from, io)
        {
            let mut transaction = Transaction::of(account);
            self.send_presence(&mut transaction, Arc::clone(presence), watchers, Vec::new(), None, io);
            self.finish(transaction, io);
        }
    }

    /// Sends each component that has connected the presence of some more sessions.
    pub(crate) fn tick_components(&mut self, all: AllAwake, io: &mut Io<'_>) {
        for (domain, first) in std::mem::take(&mut self.components.presence_cursors) {
            let end = first.saturating_add(SESSIONS);
            let component = self.config.component(domain.as_str());
            let host = component.map(|component| component.host.as_str());
            let sessions = self.sessions.numbered(all, first..end);
            let available: Vec<_> = sessions
                .filter(|session| Some(session.full.domain()) == host)
                .filter_map(|session| Some((session.full.bare(), session.presence.clone()?)))
                .collect();
            for (account, presence) in available {
                let mut transaction = Transaction::of(&account);
                let to = vec![Jid::from(&domain)];
                self.send_presence(&mut transaction, presence, to, Vec::new(), None, io);
                self.finish(transaction, io);
            }
            if self.sessions.is_beyond(end) {
                self.components.presence_cursors.insert(domain, end);
            }
        }
    }
}
