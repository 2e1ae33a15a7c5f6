//! Clients as resources of their accounts: a connected one is available, and operators see its session.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Client, Sessions};
use crate::MqttService;
use heronry_broker_engine::engine::hooks::ClientIndex;
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::{Config, Engine, Io, SessionInfo, Transaction};
use heronry_broker_engine::identity::SessionIdentity;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::link::mqtt::peer::{account_of, session_id};
use heronry_broker_engine::link::{EdgeId, ShardId};
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// Clients of one account in the answer to a request for its presence. The others of a larger fleet are seen when they
/// connect.
const SHOWN_MAX: usize = 256;

/// Clients that one request passes on its way to the page of a list.
const PASSED_MAX: usize = 2048;

/// Places in lists that a leader remembers.
const PLACES_MAX: usize = 64;

/// The places that lists have reached lately, so that a page need not count the clients before it: an address, a number of its
/// clients, and the name of the last of these.
#[derive(Debug, Default)]
pub(super) struct ListedUntil(VecDeque<(String, usize, String)>);

impl ListedUntil {
    /// The nearest place before a page: the number of clients passed, and the name from which on the others follow.
    fn before(&self, address: &str, skipped: usize) -> (usize, String) {
        let places = self
            .0
            .iter()
            .filter(|(of, passed, _)| of == address && *passed <= skipped);
        let nearest = places.max_by_key(|(_, passed, _)| *passed);
        nearest.map_or_else(Default::default, |(_, passed, last)| (*passed, format!("{last}\u{1}")))
    }

    fn note(&mut self, address: &str, passed: usize, last: &str) {
        self.0.retain(|place| (&*place.0, place.1) != (address, passed));
        self.0.truncate(PLACES_MAX - 1);
        self.0.push_front((address.to_owned(), passed, last.to_owned()));
    }
}

impl ClientIndex for Sessions {
    fn edges(&self) -> impl Iterator<Item = EdgeId> {
        self.inherited_edges.iter().copied()
    }

    fn presences(&self, engine: &Engine, address: &str, type_: PresenceType, io: &Io<'_>) -> Vec<Arc<Stanza>> {
        let index = engine.mqtt_index(io.rows);
        let members = self
            .fleets
            .contains(account_of(address))
            .then(|| index.names(Kind::ConnectedMember, address, ""));
        let names = index
            .connections(address, "")
            .map(|(name, _)| name)
            .chain(members.into_iter().flatten());
        let senders = names.filter_map(|name| Jid::parse(&name).ok()).take(SHOWN_MAX);
        senders
            .map(|from| Arc::new(Stanza::presence(type_, []).with_from(from)))
            .collect()
    }

    fn identity_of(&self, engine: &Engine, client: &str, io: &Io<'_>) -> Option<SessionIdentity> {
        let index = engine.mqtt_index(io.rows);
        Some(self.identity_in(engine, index.stored(), client, &index.session(client)?))
    }

    fn listed(
        &self,
        engine: &Engine,
        address: &str,
        (skipped, max): (usize, usize),
        io: &Io<'_>,
    ) -> Option<Vec<SessionInfo>> {
        let mut places = self.listed_until.borrow_mut();
        let (passed, from) = places.before(address, skipped);
        let mut names = engine.mqtt_index(io.rows).names(Kind::Session, address, &from);
        if passed < skipped {
            let passed_now = PASSED_MAX.min(skipped - passed);
            let Some(last) = names.nth(passed_now - 1) else {
                return Some(Vec::new());
            };
            places.note(address, passed + passed_now, &last);
            if passed + passed_now < skipped {
                return None;
            }
        }
        let names = Vec::from_iter(names.take(max));
        if let Some(last) = names.last().filter(|_| names.len() == max && max > 1) {
            places.note(address, skipped + max, last);
        }
        let listed = |name: &String| match self.clients.if_awake(name) {
            Some(client) => info(name, client),
            // A list wakes nobody.
            None => info(name, &self.read_rows(engine, io.rows, name)?.client),
        };
        Some(names.iter().filter_map(listed).collect())
    }

    fn may_take_messages(&self, engine: &Engine, account: &str) -> bool {
        (engine.has_mqtt_subscriptions() && !self.without_clients.contains(account)) || self.fleets.contains(account)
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
