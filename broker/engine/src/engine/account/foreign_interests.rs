//! Interests of foreign contacts: which of an account's pubsub nodes their resources want to be notified of (XEP-0163
//! §4.2).
//!
//! A foreign resource has no session here, so the account keeps a row for it from its available presence to its
//! unavailable one. Its capabilities are looked up in the shard's cache, and the resource is asked when they are not
//! there.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::engine::hooks::Nodes;
use crate::engine::{Engine, Hooks, Io, Router, Transaction};
use crate::feature::Context;
use crate::link::address::{NodeAddress, NodeId};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, Kind, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::caps::{self, Caps};

/// Bytes of the `<c/>` elements of one presence. A resource that has more is notified of nothing.
const CAPS_BYTES_MAX: usize = 2048;

/// An available resource of a foreign contact.
#[derive(Clone, PartialEq, prost::Message)]
struct ForeignResourceRow {
    #[prost(string, tag = "1")]
    resource: String,
    /// A presence with nothing but its capabilities, as [`Stanza::encode`] writes it.
    #[prost(bytes = "bytes", tag = "2")]
    caps: Bytes,
    /// The ids of the nodes that it wants to be notified of.
    #[prost(string, repeated, tag = "3")]
    nodes: Vec<String>,
    /// When it announced these capabilities, in the shard's microseconds.
    #[prost(uint64, tag = "4")]
    at: u64,
    /// Whether a query for its capabilities is unanswered.
    #[prost(bool, tag = "5")]
    asked: bool,
}

impl ForeignResourceRow {
    fn caps(&self) -> Option<Caps> {
        Caps::of(&Stanza::decode(self.caps.clone()).ok()?)
    }

    fn query_id(&self) -> String {
        format!("capabilities-{:x}", self.at)
    }
}

/// The key of a resource's row; for a bare JID, what the keys of all its resources begin with.
fn key(account: &BareJid, contact: &Jid) -> Key {
    let rest = [contact.bare_str(), contact.resource().unwrap_or_default()].join("\0");
    account_key(Table::ForeignResource, account.as_str(), rest.as_bytes())
}

/// Deletes the rows of a contact with which the account has no subscription left.
pub(crate) fn forget_contact(context: &mut Context<'_>, contact: &Jid) -> Result<(), StanzaError> {
    let prefix = key(context.account, &contact.to_bare().into());
    for (key, _) in context.scan(&prefix, &prefix, context.config.limits.sessions_per_account_max)? {
        context.delete(key);
    }
    Ok(())
}

impl<H: Hooks> Router<'_, H> {
    /// Tracks a foreign resource by the presence that it sends to an account.
    pub(crate) fn foreign_presence(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        from: &Jid,
        presence: &Stanza,
        io: &mut Io<'_>,
    ) {
        match presence.kind {
            Kind::Presence(PresenceType::Available) => self.foreign_available(transaction, account, from, presence, io),
            Kind::Presence(PresenceType::Unavailable | PresenceType::Error) => {
                for (resource, _) in self.engine.foreign_resources(account, from, io) {
                    transaction.delete(key(account, &resource));
                }
            }
            _ => {}
        }
    }

    fn foreign_available(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        from: &Jid,
        presence: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(caps) = Caps::of(presence) else { return };
        let state = self.engine.state_between(account, from, io).unwrap_or_default();
        let mut announced = presence.without(|child| !matches!(child.ns(), caps::NS | caps::NS_2));
        (announced.from, announced.to, announced.id) = (None, None, None);
        let is_near = state.discloses() || state.receives() || self.nodes().knows_device(account, from);
        if !is_near || announced.size() > CAPS_BYTES_MAX {
            return;
        }
        let resources = self.engine.foreign_resources(account, &from.to_bare().into(), io);
        let before = resources.iter().find(|(resource, _)| resource == from);
        let before = before.map(|(_, row)| row);
        if before.is_some_and(|row| !row.asked && row.caps().as_ref() == Some(&caps)) {
            return;
        }
        // A server that crashes sends no unavailable presence for its resources.
        if before.is_none()
            && resources.len() >= self.engine.config.limits.sessions_per_account_max
            && let Some((oldest, _)) = resources.iter().min_by_key(|(_, row)| row.at)
        {
            transaction.delete(key(account, oldest));
        }
        let row = ForeignResourceRow {
            resource: from.resource().unwrap_or_default().to_owned(),
            caps: announced.encode(),
            nodes: before.map(|row| row.nodes.clone()).unwrap_or_default(),
            at: self.engine.stamp(io).0,
            asked: true,
        };
        let proof = caps.proof.as_ref();
        if let Some(nodes) = proof.and_then(|proof| self.engine.capabilities.nodes(proof)) {
            return self.put_interests(transaction, account, from, row, &nodes, io);
        }
        transaction.put(key(account, from), &row);
        let query = Stanza::iq(IqType::Get, row.query_id(), Some(&caps.question()));
        let query = query.with_from(account).with_to(from.clone());
        self.engine.durably(transaction, Arc::new(query), io);
    }

    /// Takes a response to the account itself, if it answers a query for the capabilities of a foreign resource.
    pub(crate) fn foreign_capabilities_answered(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        answer: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(from) = answer.from.as_ref().filter(|from| self.engine.config.is_foreign(from)) else {
            return;
        };
        let mut resources = self.engine.foreign_resources(account, from, io).into_iter();
        let asked = resources
            .find(|(resource, row)| resource == from && row.asked && answer.id.as_deref() == Some(&row.query_id()));
        let Some((_, row)) = asked else { return };
        let query = answer.payload_element().ok().filter(|_| !answer.kind.is_error());
        let Some((caps, query)) = row.caps().zip(query) else {
            return self.put_interests(transaction, account, from, row, &[], io);
        };
        let (interests, proven) = caps.answered(&query);
        let nodes = self.engine.bounded(interests);
        if let Some(proof) = caps.proof.filter(|_| proven) {
            let max = self.engine.config.limits.capabilities_max;
            self.engine.capabilities.learn(proof, Arc::clone(&nodes), max);
        }
        self.put_interests(transaction, account, from, row, &nodes, io);
    }

    /// Stores a resource's interests, and sends it the last items of the new nodes among them (§4.3.4).
    fn put_interests(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        resource: &Jid,
        mut row: ForeignResourceRow,
        nodes: &[Box<str>],
        io: &mut Io<'_>,
    ) {
        let known = std::mem::replace(&mut row.nodes, nodes.iter().map(ToString::to_string).collect());
        row.asked = false;
        transaction.put(key(account, resource), &row);
        row.nodes.retain(|node| !known.contains(node));
        self.send_last_items(account, resource, &row.nodes, io);
    }

    /// A foreign contact may now see the account's presence: its resources get the last items that they are interested
    /// in.
    pub(crate) fn welcome_foreign(&mut self, account: &BareJid, contact: &Jid, io: &mut Io<'_>) {
        for (resource, row) in self.engine.foreign_resources(account, contact, io) {
            if !self.engine.blocks(account, &resource, io) {
                self.send_last_items(account, &resource, &row.nodes, io);
            }
        }
    }

    /// Sends each item in a transaction of its own: together they may exceed one batch.
    fn send_last_items(&mut self, account: &BareJid, resource: &Jid, nodes: &[String], io: &mut Io<'_>) {
        for node in nodes.iter().filter_map(|node| NodeId::new(node)) {
            let node = NodeAddress::new(account.clone(), node);
            let item = self.nodes().last_item_for(&node, resource, io);
            if let Some(item) = item {
                let mut transaction = Transaction::of(account);
                self.engine.durably(&mut transaction, Arc::new(item), io);
                self.finish(transaction, io);
            }
        }
    }
}

impl Engine {
    /// The resources at a foreign address that want to be notified of an account's node.
    pub fn interested_foreign(&self, node: &NodeAddress, contact: &Jid, io: &Io<'_>) -> Vec<Jid> {
        let resources = self.foreign_resources(&node.service, contact, io).into_iter();
        let interested = resources.filter(|(_, row)| row.nodes.iter().any(|wanted| wanted == node.node.as_str()));
        interested.map(|(resource, _)| resource).collect()
    }

    /// The available resources of a bare JID, or the one of a full JID.
    fn foreign_resources(&self, account: &BareJid, contact: &Jid, io: &Io<'_>) -> Vec<(Jid, ForeignResourceRow)> {
        let (prefix, max) = (key(account, contact), self.config.limits.sessions_per_account_max);
        let rows = self
            .overlay
            .over(io.rows)
            .scan(&prefix, &prefix, max)
            .unwrap_or_else(|error| {
                tracing::error!(%error, "the resources of a foreign contact cannot be read");
                Vec::new()
            });
        let read = |(_, row): (Key, Bytes)| {
            let row = ForeignResourceRow::decode(row).ok()?;
            let resource: Jid = match row.resource.as_str() {
                // Gateways send presence from bare JIDs.
                "" => contact.to_bare().into(),
                resource => contact.to_bare().with_resource(resource).ok()?.into(),
            };
            (contact.is_bare() || resource == *contact).then_some((resource, row))
        };
        rows.into_iter().filter_map(read).collect()
    }
}
