//! Reading: the questions that the index answers. A failed read finds nothing, and voids the round.

use std::collections::BTreeSet;

use prost::Message;

use super::InMemory;
use super::layout::{ConnectedRow, Kind, Summary, name_in, number_in, pair};
use crate::actors::successor;
use crate::engine::{Engine, Migration};
use crate::link::mqtt::Options;
use crate::link::mqtt::peer::account_of;
use crate::link::{EdgeId, NodeId, ShardId};
use crate::rows::{View, read_row, unreadable};
use crate::tables::Table;
use crate::tables::mqtt::{SessionRow, client_key, slot_of_client};
use heronry_mqtt::topic;
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid;

/// The rows of an iterator's first scan, and of its longest. Most readers want only the first few.
const PAGE: (usize, usize) = (4, 256);

/// The index of a shard's MQTT sessions, with the writes of all finished transactions.
#[derive(Clone, Copy)]
pub struct MqttIndex<'a> {
    engine: &'a Engine,
    stored: View<'a>,
    unmigrated: Option<&'a InMemory>,
}

impl Engine {
    /// The index, over the rows of this step.
    #[inline]
    pub fn mqtt_index<'a>(&'a self, rows: &'a dyn Rows) -> MqttIndex<'a> {
        MqttIndex {
            engine: self,
            stored: self.overlay.over(rows),
            unmigrated: (!self.is_migrated(Migration::Sessions)).then_some(&self.mqtt_index.unmigrated),
        }
    }
}

impl<'a> MqttIndex<'a> {
    pub(super) fn rows(&self) -> &dyn Rows {
        match self.unmigrated {
            Some(rows) => rows,
            None => &self.stored,
        }
    }

    /// The rows of the sessions themselves.
    pub fn stored(&self) -> &dyn Rows {
        &self.stored
    }

    fn prefix(&self, kind: Kind, parts: &[&[u8]]) -> Key {
        kind.prefix(self.engine.own_slot(), parts)
    }

    /// The key of a session's entry that has no head.
    pub fn key(&self, kind: Kind, name: &str) -> Key {
        kind.key(self.engine.own_slot(), &[], name, slot_of_client(self.engine, name))
    }

    fn first(&self, prefix: &[u8], from: &[u8]) -> Option<Key> {
        Some(self.rows().scan(prefix, from, 1).map_err(unreadable).ok()?.pop()?.0)
    }

    fn scan(self, prefix: Key, from: Key) -> impl Iterator<Item = (Key, Value)> + use<'a> {
        let mut next = Some((from, PAGE.0));
        let pages = std::iter::from_fn(move || {
            let (from, limit) = next.take()?;
            let page = self.rows().scan(&prefix, &from, limit).map_err(unreadable).ok()?;
            next = page
                .get(limit - 1)
                .map(|(last, _)| (successor(last), PAGE.1.min(4 * limit)));
            Some(page)
        });
        pages.flatten()
    }

    /// The entries of a kind without a head at an address, from a name on. The empty address stands for all.
    fn entries(self, kind: Kind, address: &str, from: &str) -> impl Iterator<Item = (String, Value)> + use<'a> {
        let end: &[u8] = match address {
            "" => b"",
            _ if account_of(address) == address => b"/",
            _ => b"\0",
        };
        let entries = self.scan(
            self.prefix(kind, &[address.as_bytes(), end]),
            self.prefix(kind, &[from.as_bytes()]),
        );
        entries.filter_map(|(key, value)| Some((name_in(&key, 0)?.to_owned(), value)))
    }

    /// The clients at a bare or full address that have an entry of a kind without a head, in the order of their names, from a name
    /// on. The empty address stands for all.
    pub fn names(self, kind: Kind, address: &str, from: &str) -> impl Iterator<Item = String> + use<'a> {
        self.entries(kind, address, from).map(|(name, _)| name)
    }

    /// As [`Self::names`], for the sessions with a connection.
    pub fn connections(self, address: &str, from: &str) -> impl Iterator<Item = (String, ConnectedRow)> + use<'a> {
        let entries = self
            .entries(Kind::Connected, address, from)
            .take(if self.engine.mqtt_sessions().0 > 0 {
                usize::MAX
            } else {
                0
            });
        entries.filter_map(|(name, row)| Some((name, ConnectedRow::decode(row).ok()?)))
    }

    /// The summary of a session; `None` if there is no such session.
    pub fn summary(&self, name: &str) -> Option<Summary> {
        read_row(self.rows(), &self.key(Kind::Session, name)).ok()?
    }

    /// The filters of a session that await retained values.
    pub fn awaiting(self, name: &str) -> impl Iterator<Item = String> + use<'a> {
        let names = self.names(Kind::Awaiting, name, "");
        names.filter_map(|name| Some(name.split_once('\0')?.1.to_owned()))
    }

    /// The row of a session.
    pub fn session(&self, name: &str) -> Option<SessionRow> {
        read_row(&self.stored, &client_key(self.engine, Table::MqttSession, name, &[])).ok()?
    }

    /// How many sessions an account of this shard has, also in other shards.
    pub fn count_of(&self, account: &str) -> usize {
        let key = Kind::OfAccount.key(self.engine.own_slot(), &[], account, jid::slot(account));
        read_row::<u64>(self.rows(), &key)
            .unwrap_or_default()
            .unwrap_or_default() as usize
    }

    /// The edges that sessions name as holding their connections.
    pub fn edges(&self) -> Vec<EdgeId> {
        let (prefix, mut edges) = (self.prefix(Kind::OfEdge, &[]), Vec::new());
        let mut from = prefix.clone();
        while let Some(key) = self.first(&prefix, &from)
            && let Some((node, start)) = number_in(&key, 0).zip(number_in(&key, 1))
        {
            edges.push(EdgeId {
                node: NodeId(node),
                start,
            });
            from = self.prefix(Kind::OfEdge, &[&pair(node, start), &[1]]);
        }
        edges
    }

    /// Whether any session names this edge as holding its connection.
    pub fn has_connections_at(&self, edge: EdgeId) -> bool {
        let prefix = self.prefix(Kind::OfEdge, &[&pair(edge.node.0, edge.start)]);
        self.first(&prefix, &prefix).is_some()
    }

    /// When the newest connection began that has a will with this digest.
    pub fn last_arrival(&self, digest: u64) -> Option<u64> {
        let prefix = self.prefix(Kind::Arrival, &[&digest.to_be_bytes()]);
        let end = self.prefix(Kind::Arrival, &[&pair(digest, u64::MAX)]);
        number_in(
            &self
                .rows()
                .scan_back(&prefix, &end, 1)
                .map_err(unreadable)
                .ok()?
                .pop()?
                .0,
            1,
        )
    }

    /// The digests and the clients of the wills with a grace period, in that order, from one on.
    pub fn graces(self, digest: u64, name: &str) -> impl Iterator<Item = (u64, String)> + use<'a> {
        let from = self.prefix(Kind::Grace, &[&digest.to_be_bytes(), name.as_bytes()]);
        let entries = self.scan(self.prefix(Kind::Grace, &[]), from);
        entries.filter_map(|(key, _)| Some((number_in(&key, 0)?, name_in(&key, size_of::<u64>())?.to_owned())))
    }

    /// The clients whose will has this digest and a grace period, from a name on.
    pub fn in_grace(self, digest: u64, from: &str) -> impl Iterator<Item = String> + use<'a> {
        let [prefix, from] = ["", from].map(|name| self.prefix(Kind::Grace, &[&digest.to_be_bytes(), name.as_bytes()]));
        self.scan(prefix, from)
            .filter_map(|(key, _)| Some(name_in(&key, size_of::<u64>())?.to_owned()))
    }

    /// The hosts in which a member's will with this digest has a grace period.
    pub fn hosts_in_grace(&self, digest: u64) -> Vec<ShardId> {
        let (map, mut hosts) = (&self.engine.config().map, Vec::new());
        let prefix = self.prefix(Kind::MemberInGrace, &[&digest.to_be_bytes()]);
        let mut from = prefix.clone();
        while let Some(slot) = self
            .first(&prefix, &from)
            .and_then(|key| u16::try_from(number_in(&key, 1)?).ok())
        {
            let host = map.shard_of(slot);
            hosts.push(host);
            let next = u64::from(map.slots_of(host).end).max(u64::from(slot) + 1);
            from = self.prefix(Kind::MemberInGrace, &[&pair(digest, next)]);
        }
        hosts
    }

    /// The members of a fleet that have subscribed to a topic, as clients write it.
    pub fn listeners<'t>(self, account: &str, name: &'t str) -> impl Iterator<Item = (String, Options)> + use<'a, 't> {
        let (levels, mut filters) = (Vec::from_iter(name.split('/')), BTreeSet::new());
        // Goes down the levels of the topic, wherever a filter begins with those so far.
        let mut starts = vec![(account.to_owned(), 0)];
        while let Some((start, depth)) = starts.pop() {
            let prefix = self.prefix(Kind::Listener, &[start.as_bytes()]);
            if self.first(&prefix, &prefix).is_none() {
                continue;
            }
            filters.insert(format!("{start}/#"));
            match levels.get(depth) {
                Some(level) => starts.extend(
                    BTreeSet::from([*level, "+"])
                        .iter()
                        .map(|it| (format!("{start}/{it}"), depth + 1)),
                ),
                None => drop(filters.insert(start)),
            }
        }
        let scope = account.len() + 1;
        let matching = filters
            .into_iter()
            .filter(move |filter| topic::matches(&filter[scope..], name));
        let entries = matching.flat_map(move |filter| {
            let prefix = self.prefix(Kind::Listener, &[filter.as_bytes(), &[0]]);
            self.scan(prefix.clone(), prefix)
        });
        entries.filter_map(|(key, row)| {
            Some((
                name_in(&key, 0)?.split_once('\0')?.1.to_owned(),
                Options::decode(row).ok()?,
            ))
        })
    }
}
