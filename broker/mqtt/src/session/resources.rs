//! Clients as resources of their accounts: a connected one is available, and operators see its session.

use std::ops::Bound;
use std::sync::Arc;

use super::{Client, Sessions};
use crate::MqttService;
use heronry_broker_engine::engine::hooks::ClientIndex;
use heronry_broker_engine::engine::{Config, Io, SessionInfo, Transaction};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::link::mqtt::peer::{account_of, session_id};
use heronry_broker_engine::link::{Conn, EdgeId, ShardId};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// Clients of one account in the answer to a request for its presence. The others of a larger fleet are seen when they
/// connect.
const SHOWN_MAX: usize = 256;

impl ClientIndex for Sessions {
    fn edges(&self) -> impl Iterator<Item = EdgeId> {
        self.inherited_edges.iter().copied()
    }

    fn edges_of_members(&self) -> impl Iterator<Item = EdgeId> {
        let members = self
            .consuming
            .subscribers()
            .filter_map(|name| self.clients.if_awake(name));
        members
            .filter(|client| client.has_connection())
            .map(|client| client.edge)
    }

    fn connections_at<'s>(&'s self, jid: &'s Jid) -> impl Iterator<Item = ((EdgeId, Conn), &'s str)> {
        let one = self.clients.if_awake(jid.as_str()).map(|client| (jid.as_str(), client));
        let all = self.clients.awake_of(jid.bare_str()).take_while(|_| jid.is_bare());
        let connected = one.into_iter().chain(all).filter(|(_, client)| client.has_connection());
        connected.map(|(name, client)| ((client.edge, client.conn), name))
    }

    fn presences(&self, address: &str, type_: PresenceType) -> Vec<Arc<Stanza>> {
        let one = self.clients.if_awake(address).map(|client| (address, client));
        let all = self
            .clients
            .awake_of(address)
            .take_while(|_| account_of(address) == address);
        let connected = one.into_iter().chain(all).filter(|(_, client)| client.has_connection());
        let members = self.fleets.directory.at(address);
        let members = members.filter_map(|(name, is_connected)| is_connected.then_some(name));
        let names = connected.map(|(name, _)| name).chain(members);
        let senders = names.filter_map(|name| Jid::parse(name).ok()).take(SHOWN_MAX);
        senders
            .map(|from| Arc::new(Stanza::presence(type_, []).with_from(from)))
            .collect()
    }

    fn connected_accounts(&self) -> impl Iterator<Item = &str> {
        let connected = self
            .clients
            .awake_from(Bound::Unbounded)
            .filter(|(_, client)| client.has_connection());
        let accounts = connected.map(|(name, _)| account_of(name));
        accounts.chain(self.fleets.directory.connected_accounts())
    }

    fn clients_after<'s>(&'s self, jid: &'s str) -> impl Iterator<Item = (&'s str, Option<&'s SessionIdentity>)> {
        let clients = self.clients.awake_from(Bound::Excluded(jid));
        clients.map(|(name, client)| (name, client.has_connection().then_some(&client.identity)))
    }

    fn logins_of<'s>(&'s self, account: &'s str) -> impl Iterator<Item = (&'s str, &'s SessionIdentity)> {
        self.clients
            .awake_of(account)
            .map(|(name, client)| (name, &client.identity))
    }

    fn listed(&self, skipped: usize) -> impl Iterator<Item = SessionInfo> {
        self.clients
            .awake_from(Bound::Unbounded)
            .skip(skipped)
            .filter_map(|(name, client)| info(name, client))
    }

    fn listed_of(&self, account: &BareJid, skipped: usize) -> impl Iterator<Item = SessionInfo> {
        self.clients
            .awake_of(account.as_str())
            .skip(skipped)
            .filter_map(|(name, client)| info(name, client))
    }

    fn listed_at(&self, client: &str) -> Option<SessionInfo> {
        info(client, self.clients.if_awake(client)?)
    }

    fn may_take_messages(&self, account: &str) -> bool {
        (!self.subscriptions.is_empty() && self.count_of(account) > 0) || self.fleets.directory.may_listen(account)
    }

    fn is_fleet(&self, account: &str) -> bool {
        self.fleets.contains(account)
    }

    fn is_revoking_for(&self, shard: ShardId) -> bool {
        self.fleets.is_revoking_for(shard)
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

impl MqttService<'_> {
    /// Broadcasts to the account's presence subscribers that a client is available, or that the connection `ended` is
    /// over. A host leaves that to the shard of the account.
    pub(super) fn announce_client(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        ended: Option<u64>,
        io: &mut Io<'_>,
    ) {
        if self.home_of(name).is_none()
            && let Ok(full) = FullJid::parse(name)
        {
            let ended = ended.map(|connection| session_id(self.engine.id(), connection));
            self.engine.announce_resource(transaction, &full, ended, io);
        }
    }
}

/// Whether the blacklist or the whitelist of XEP-0133 shuts a client out.
pub(super) fn is_client_barred(config: &Config, name: &str) -> bool {
    config.access_lists.bar_any() && Jid::parse(name).is_ok_and(|jid| config.is_barred(&jid))
}
