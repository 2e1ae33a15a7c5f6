//! Unavailable presence for sessions that end. The batch that ends a session also writes a row (`Table::Unavailable`),
//! which stays until all recipients have the presence, so the next leader can send it again. A single node needs no
//! such row: there the recipients' sessions end together with the sender's.

use std::sync::Arc;

use prost::Message;

use crate::engine::terms::waiting::Work;
use crate::engine::{Departure, Effect, Engine, Hooks, Io, PendingBroadcast, Router, SessionIndex, Transaction};
use crate::link::SessionId;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, Write};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// A resource that is gone.
#[derive(Clone, PartialEq, prost::Message)]
struct UnavailableRow {
    #[prost(string, tag = "1")]
    resource: String,
    /// Whether it was available, and so visible to presence subscribers.
    #[prost(bool, tag = "2")]
    was_available: bool,
    /// The recipients of its directed presence.
    #[prost(string, repeated, tag = "3")]
    directed: Vec<String>,
}

fn unavailable_key(account: &BareJid, session: SessionId) -> Key {
    account_key(Table::Unavailable, account.as_str(), &session.to_bytes())
}

/// Moves the departures of a transaction that no router finishes into a transaction of their own, and returns the
/// effect that finishes that one. A row for each session lets the next leader report it if only the first is committed.
pub(in crate::engine) fn postpone_departures(transaction: &mut Transaction) -> Effect {
    let mut report = Transaction::of_shard();
    report.departures = std::mem::take(&mut transaction.departures);
    for Departure { session, full, .. } in &report.departures {
        let key = unavailable_key(&full.bare(), *session);
        if transaction.written(&key).is_none() {
            let resource = full.resource().to_owned();
            transaction.put(
                key.clone(),
                &UnavailableRow {
                    resource,
                    ..UnavailableRow::default()
                },
            );
            report.writes.push(Write::Delete(key));
        }
    }
    Effect::Departed(Box::new(report))
}

impl Engine {
    /// Sends unavailable presence for a session that is about to end, to all that have seen its resource.
    pub(crate) fn broadcast_unavailable(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        let (account, id) = (session.full.bare(), session.id);
        let directed = session.flags.iter().flat_map(|flags| &flags.directed);
        let row = UnavailableRow {
            resource: session.full.resource().to_owned(),
            was_available: session.presence.is_some(),
            directed: directed.map(|jid| jid.as_str().to_owned()).collect(),
        };
        let pending = (!self.alone).then(|| PendingBroadcast::Unavailable(account.clone(), id));
        let is_sent = self.becomes_unavailable(transaction, index, None, pending.as_ref(), io);
        if is_sent && pending.is_some() {
            transaction.put(unavailable_key(&account, id), &row);
        }
    }

    /// Broadcasts the presence of a resource without an XMPP session: available, or unavailable if its connection has
    /// `ended`.
    pub fn announce_resource(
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
        let awake = self.woken(&account, io);
        if awake.is_none_or(|it| !self.sessions.of_account(&it).is_empty()) {
            to.push(Jid::from(&account));
        }
        let noted = ended.filter(|_| !self.alone);
        let pending = noted.map(|id| PendingBroadcast::Unavailable(account.clone(), id));
        if self.send_presence(transaction, presence, to, Vec::new(), pending.as_ref(), io)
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

    /// One of the shards that a broadcast waits for has delivered it.
    pub(crate) fn broadcast_done(&mut self, pending: PendingBroadcast, io: &mut Io<'_>) {
        let Some(left) = self.pending_broadcasts.get_mut(&pending) else {
            return;
        };
        *left -= 1;
        if *left > 0 {
            return;
        }
        self.pending_broadcasts.remove(&pending);
        match pending {
            PendingBroadcast::Frame(session, frame) => {
                // The account may have something in flight that the frame has caused.
                let Some(index) = self.sessions.find(session) else {
                    return;
                };
                let Some(account) = self.sessions.get(index).map(|session| session.full.bare()) else {
                    return;
                };
                let mut transaction = Transaction::of(&account);
                transaction.cause(Effect::Done(session, frame));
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

    /// A shard has had no leader for so long that the broadcast stops waiting for it. A frame is accepted all the same;
    /// the unavailable presence of an ended session is sent again when there is a leader.
    pub(crate) fn broadcast_expired(&mut self, pending: PendingBroadcast, io: &mut Io<'_>) {
        if let PendingBroadcast::Unavailable(account, session) = &pending
            && self.late_unavailable.len() < self.config.limits.forwards_max
        {
            self.late_unavailable.insert((account.clone(), *session));
        }
        self.broadcast_done(pending, io);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Sends the unavailable presence of an ended session again, since it may not have reached all recipients.
    pub(crate) fn repeat_unavailable(&mut self, account: &BareJid, session: SessionId, io: &mut Io<'_>) {
        let Some(awake) = self.engine.woken(account, io) else {
            return self
                .engine
                .wait_for(account.as_str(), Work::Unavailable(account.clone(), session));
        };
        let key = unavailable_key(account, session);
        let row = self.engine.overlay.over(io.rows).row(&key).unwrap_or_else(|error| {
            tracing::error!(%error, "an unavailable presence cannot be read");
            None
        });
        let Some(row) = row else { return };
        let row = UnavailableRow::decode(row).ok();
        let full = row.as_ref().and_then(|row| account.with_resource(&row.resource).ok());
        let mut transaction = Transaction::of(account);
        let mut is_sent = false;
        if let (Some(row), Some(full)) = (row, full)
            // A new session or client with the same resource must not appear unavailable.
            && self.engine.sessions.of_resource(&awake, full.resource()).is_none()
            && self.available_clients(full.as_str(), io).is_empty()
        {
            let directed = row.directed.iter().filter_map(|jid| Jid::parse(jid).ok()).collect();
            let engine = &mut *self.engine;
            let to = engine.unavailable_recipients(account, row.was_available, directed, io);
            let unavailable = Arc::new(Stanza::presence(PresenceType::Unavailable, []).with_from(&full));
            let pending = PendingBroadcast::Unavailable(account.clone(), session);
            is_sent = engine.send_presence(&mut transaction, unavailable, to, Vec::new(), Some(&pending), io);
            let is_last = self
                .engine
                .sessions_of_account(&awake)
                .all(|other| other.priority.is_none());
            transaction.departures.push(Departure {
                session,
                full,
                frame: None,
                is_last,
            });
        }
        if !is_sent {
            transaction.delete(key);
        }
        self.finish(transaction, io);
    }

    /// A shard has a leader again: repeats the unavailable presence whose broadcast had expired.
    pub(crate) fn broadcast_late_unavailable(&mut self, io: &mut Io<'_>) {
        for (account, session) in std::mem::take(&mut self.engine.late_unavailable) {
            self.repeat_unavailable(&account, session, io);
        }
    }
}
