//! Clients as resources of their accounts: a connected one is available, and operators see its session.

use std::sync::Arc;

use super::{Client, Sessions, session_id};
use crate::engine::{Io, SessionInfo, Shard, Transaction};
use crate::mqtt::SECOND;
use crate::mqtt::rows::account_of;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// Clients of one account that somebody is shown who asks for its presence. Of a larger fleet the others are seen when they connect.
const SHOWN_MAX: usize = 256;

impl Sessions {
    /// A presence of this type from each connected client at a bare or full JID.
    fn presences(&self, address: &str, type_: PresenceType) -> Vec<Arc<Stanza>> {
        let one = self.clients.get(address).map(|client| (address, &**client));
        let all = self.of_account(address).take_while(|_| account_of(address) == address);
        let connected = one.into_iter().chain(all).filter(|(_, client)| client.has_connection());
        let senders = connected.filter_map(|(name, _)| Jid::parse(name).ok()).take(SHOWN_MAX);
        senders
            .map(|from| Arc::new(Stanza::presence(type_, []).with_from(from)))
            .collect()
    }

    /// The account of each connected client.
    pub(crate) fn connected_accounts(&self) -> impl Iterator<Item = &str> {
        let connected = self.clients.iter().filter(|(_, client)| client.has_connection());
        connected.map(|(name, _)| account_of(name))
    }

    /// The sessions of an account after the first `skipped` ones, for operators.
    pub(crate) fn listed_of(&self, account: &BareJid, skipped: usize) -> impl Iterator<Item = SessionInfo> {
        self.of_account(account.as_str())
            .skip(skipped)
            .filter_map(|(name, client)| info(name, client))
    }

    /// All sessions after the first `skipped` ones, for operators.
    pub(crate) fn listed(&self, skipped: usize) -> impl Iterator<Item = SessionInfo> {
        self.clients
            .iter()
            .skip(skipped)
            .filter_map(|(name, client)| info(name, client))
    }
}

fn info(name: &str, client: &Client) -> Option<SessionInfo> {
    let (in_flight, queued_bytes) = client.queue.as_ref().map_or((0, 0), |queue| queue.backlog());
    Some(SessionInfo {
        full: FullJid::parse(name).ok()?,
        edge: client.edge.node,
        bound_at: u32::try_from(client.connection / SECOND).unwrap_or_default(),
        detached_since: (!client.has_connection()).then_some(client.left_at),
        resumable: client.is_persistent,
        priority: client.has_connection().then_some(0),
        unconfirmed: u32::try_from(in_flight).unwrap_or(u32::MAX),
        queued_bytes,
        is_mqtt: true,
    })
}

impl Shard {
    /// The presence of the connected clients at a bare or full JID.
    pub(crate) fn available_clients(&self, address: &str) -> Vec<Arc<Stanza>> {
        self.mqtt.sessions.presences(address, PresenceType::Available)
    }

    /// Sends somebody a presence of this type from each connected client of an account.
    pub(crate) fn show_clients(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        type_: PresenceType,
        to: &Jid,
        io: &mut Io<'_>,
    ) {
        for presence in self.mqtt.sessions.presences(account.as_str(), type_) {
            self.tell(transaction, presence, vec![to.clone()], Vec::new(), None, io);
        }
    }

    /// Tells who sees the account that a client is available, or that the connection `ended` is over.
    pub(super) fn announce_client(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        ended: Option<u64>,
        io: &mut Io<'_>,
    ) {
        if let Ok(full) = FullJid::parse(name) {
            let ended = ended.map(|connection| session_id(self.id, connection));
            self.announce_resource(transaction, &full, ended, io);
        }
    }

    /// Whether the blacklist or the whitelist of XEP-0133 shuts a client out.
    pub(super) fn is_client_barred(&self, name: &str) -> bool {
        self.config.access_lists.bar_anybody() && Jid::parse(name).is_ok_and(|jid| self.config.is_barred(&jid))
    }
}
