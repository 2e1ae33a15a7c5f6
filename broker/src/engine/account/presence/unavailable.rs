//! A session that ends says farewell to whoever saw it. That it has is noted in the batch that ends it (`Table::Farewell`), until
//! everybody has been told: whoever leads next says it again. A node that is alone needs no such note, for there those who
//! see end with those who are seen.

use std::sync::Arc;

use prost::Message;

use crate::engine::{Effect, Engine, Hooks, Io, PendingBroadcast, Router, SessionIndex, Transaction};
use crate::link::SessionId;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// A resource that is gone.
#[derive(Clone, PartialEq, prost::Message)]
struct UnavailableRow {
    #[prost(string, tag = "1")]
    resource: String,
    /// Those with a subscription saw it.
    #[prost(bool, tag = "2")]
    was_available: bool,
    /// It had shown itself to these of its own accord.
    #[prost(string, repeated, tag = "3")]
    directed: Vec<String>,
}

fn unavailable_key(account: &BareJid, session: SessionId) -> Key {
    account_key(Table::Unavailable, account.as_str(), &session.to_bytes())
}

impl Engine {
    /// The session is about to end: whoever saw its resource is told.
    pub(crate) fn broadcast_unavailable(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(place) else {
            return;
        };
        let (account, id) = (session.full.bare(), session.id);
        let directed = session.flags.iter().flat_map(|flags| &flags.directed);
        let row = UnavailableRow {
            resource: session.full.resource().to_owned(),
            was_available: session.presence.is_some(),
            directed: directed.map(|jid| jid.as_str().to_owned()).collect(),
        };
        let broadcast = (!self.alone).then(|| PendingBroadcast::Unavailable(account.clone(), id));
        let told = self.becomes_unavailable(transaction, place, None, broadcast.as_ref(), io);
        if told && broadcast.is_some() {
            transaction.put(unavailable_key(&account, id), &row);
        }
    }

    /// A resource without an XMPP session is available, or is not any more because its connection has `ended`.
    pub(crate) fn announce_resource(
        &mut self,
        transaction: &mut Transaction,
        full: &FullJid,
        ended: Option<SessionId>,
        io: &mut Io<'_>,
    ) {
        let account = full.bare();
        let type_ = ended.map_or(PresenceType::Available, |_| PresenceType::Unavailable);
        let presence = Arc::new(Stanza::presence(type_, []).with_from(full));
        let mut to = self.unavailable_recipients(&account, true, Vec::new(), io);
        to.extend(
            self.sessions
                .of_account(account.as_str())
                .first()
                .map(|_| Jid::from(&account)),
        );
        let noted = ended.filter(|_| !self.alone);
        let broadcast = noted.map(|id| PendingBroadcast::Unavailable(account.clone(), id));
        if self.send_presence(transaction, presence, to, Vec::new(), broadcast.as_ref(), io)
            && let Some(id) = noted
        {
            let row = UnavailableRow {
                resource: full.resource().to_owned(),
                was_available: true,
                directed: Vec::new(),
            };
            transaction.put(unavailable_key(&account, id), &row);
        }
    }

    /// One of those that are told of a presence has been.
    pub(crate) fn broadcast_done(&mut self, broadcast: PendingBroadcast, io: &mut Io<'_>) {
        let Some(left) = self.pending_broadcasts.get_mut(&broadcast) else {
            return;
        };
        *left -= 1;
        if *left > 0 {
            return;
        }
        self.pending_broadcasts.remove(&broadcast);
        match broadcast {
            PendingBroadcast::Frame(session, frame) => {
                // The account may have something in flight that the frame has caused.
                let Some(place) = self.sessions.find(session) else {
                    return;
                };
                let Some(account) = self.sessions.get(place).map(|session| session.full.bare()) else {
                    return;
                };
                let mut transaction = Transaction::of(&account);
                transaction.effects.push(Effect::Done(session, frame));
                self.finish(transaction, io);
            }
            PendingBroadcast::Unavailable(account, session) => {
                if self.late_unavailable.contains(&(account.clone(), session)) {
                    return;
                }
                let mut transaction = Transaction::of(&account);
                transaction.delete(unavailable_key(&account, session));
                self.finish(transaction, io);
            }
        }
    }

    /// A shard has had no leader for so long that it is not waited for. A frame is accepted all the same; a farewell is said again
    /// when there is one.
    pub(crate) fn broadcast_expired(&mut self, broadcast: PendingBroadcast, io: &mut Io<'_>) {
        if let PendingBroadcast::Unavailable(account, session) = &broadcast
            && self.late_unavailable.len() < self.config.limits.forwards_max
        {
            self.late_unavailable.insert((account.clone(), *session));
        }
        self.broadcast_done(broadcast, io);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A former leader may not have told everybody that this session has ended.
    pub(crate) fn repeat_unavailable(&mut self, account: &BareJid, session: SessionId, io: &mut Io<'_>) {
        let key = unavailable_key(account, session);
        let row = self.engine.overlay.over(io.rows).row(&key).unwrap_or_else(|error| {
            tracing::error!(%error, "a farewell cannot be read");
            None
        });
        let Some(row) = row else { return };
        let row = UnavailableRow::decode(row).ok();
        let full = row.as_ref().and_then(|row| account.with_resource(&row.resource).ok());
        let mut transaction = Transaction::of(account);
        let mut told = false;
        if let (Some(row), Some(full)) = (row, full)
            // What its successor shows has been seen since.
            && self.engine.sessions.of_resource(account.as_str(), full.resource()).is_none()
            && self.available_clients(full.as_str()).is_empty()
        {
            let directed = row.directed.iter().filter_map(|jid| Jid::parse(jid).ok()).collect();
            let to = self
                .engine
                .unavailable_recipients(account, row.was_available, directed, io);
            let unavailable = Arc::new(Stanza::presence(PresenceType::Unavailable, []).with_from(&full));
            let broadcast = PendingBroadcast::Unavailable(account.clone(), session);
            told = self
                .engine
                .send_presence(&mut transaction, unavailable, to, Vec::new(), Some(&broadcast), io);
        }
        if !told {
            transaction.delete(key);
        }
        self.finish(transaction, io);
    }

    /// Some shard has a leader again.
    pub(crate) fn broadcast_late_unavailable(&mut self, io: &mut Io<'_>) {
        for (account, session) in std::mem::take(&mut self.engine.late_unavailable) {
            self.repeat_unavailable(&account, session, io);
        }
    }
}
