//! Index rows of a shard: indexes of its nodes, deadlines, leftovers of nodes, and its subscribers to nodes of any
//! shard. These rows belong to the shard and not to a slot.

use bytes::Bytes;

use super::config::Config;
use super::rows::NodeRow;
use crate::node_search;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::rows::Deadlines;
use heronry_broker_engine::tables::pubsub::of_service;
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, Jid};

/// A node, as the service's list of nodes shows it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NodeOfShardRow {
    #[prost(string, tag = "1")]
    pub(crate) title: String,
    /// Whether the node is visible to all entities.
    #[prost(bool, tag = "2")]
    pub(crate) listed: bool,
    /// The node is in a collection, which lists it.
    #[prost(bool, tag = "3")]
    pub(crate) nested: bool,
    /// The node's search terms, sorted.
    #[prost(string, repeated, tag = "4")]
    pub(crate) terms: Vec<String>,
    /// The node's location, as a `geo` URI.
    #[prost(string, tag = "5")]
    pub(crate) location: String,
}

impl NodeOfShardRow {
    /// The entry of a node with this row and configuration.
    pub(crate) fn of(row: &NodeRow, config: &Config) -> Self {
        Self {
            title: config.title.clone(),
            listed: config.is_listed(),
            nested: row.parents.iter().any(|parent| !parent.is_aggregator),
            terms: node_search::terms(config).into_iter().collect(),
            location: config.location.clone(),
        }
    }
}

/// The remaining work on a node, which is done in slices.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LeftoverRow {
    /// [`NodeAddress::entity`].
    #[prost(string, tag = "1")]
    pub(crate) entity: String,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    /// The key prefixes of the rows to remove.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) prefixes: Vec<Bytes>,
    /// Subscriptions from this key on have to be rechecked: the access model has changed.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub(crate) recheck: Option<Bytes>,
    /// Subscriptions from this key on have to be sent to their shards again: the node has begun or ceased to send its
    /// last item on presence.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(crate) follow: Option<Bytes>,
    /// Pending subscriptions have to be approved: the node has become open.
    #[prost(bool, tag = "6")]
    pub(crate) admit: bool,
}

impl LeftoverRow {
    /// Whether nothing remains to be done.
    pub(crate) fn is_done(&self) -> bool {
        self.prefixes.is_empty() && self.recheck.is_none() && self.follow.is_none() && !self.admit
    }
}

/// The key prefix of a service's nodes.
pub(crate) fn nodes_prefix(slot: OwnSlot, service: &BareJid) -> Key {
    of_service(Table::PubsubNodeOfShard, slot, service, &[])
}

/// The key of [`NodeOfShardRow`].
pub(crate) fn node_of_shard_key(slot: OwnSlot, address: &NodeAddress) -> Key {
    let node = address.node.as_str().as_bytes();
    of_service(Table::PubsubNodeOfShard, slot, &address.service, &[node])
}

/// The key prefix of the nodes with a search term.
pub(crate) fn term_prefix(slot: OwnSlot, service: &BareJid, term: &str) -> Key {
    of_service(Table::PubsubTerm, slot, service, &[term.as_bytes(), &[0]])
}

/// The key prefix of the nodes with a search term that begins with `beginning`.
pub(crate) fn terms_prefix(slot: OwnSlot, service: &BareJid, beginning: &str) -> Key {
    of_service(Table::PubsubTerm, slot, service, &[beginning.as_bytes()])
}

/// The key of a node under a search term.
pub(crate) fn term_key(slot: OwnSlot, address: &NodeAddress, term: &str) -> Key {
    let node = address.node.as_str().as_bytes();
    of_service(
        Table::PubsubTerm,
        slot,
        &address.service,
        &[term.as_bytes(), &[0], node],
    )
}

/// The key prefix of a queue of spare topics. A time and a node's id follow it.
pub(crate) fn spare_prefix(slot: OwnSlot, service: &BareJid, has_acknowledged: bool) -> Key {
    of_service(Table::PubsubSpare, slot, service, &[&[u8::from(has_acknowledged)]])
}

/// The key of the last review of a service's nodes.
pub(crate) fn review_key(slot: OwnSlot, service: &BareJid) -> Key {
    of_service(Table::PubsubReview, slot, service, &[])
}

/// The key prefix of a service's nodes at which an entity has an affiliation or a subscription.
pub(crate) fn entity_prefix(slot: OwnSlot, service: &BareJid, entity: &BareJid) -> Key {
    if service.local().is_some() {
        let prefix = entity_at_accounts_prefix(slot, entity);
        return [&prefix[..], service.as_str().as_bytes(), b"/"].concat().into();
    }
    of_service(
        Table::PubsubNodeOfEntity,
        slot,
        service,
        &[entity.as_str().as_bytes(), &[0]],
    )
}

/// Like [`entity_prefix`], for the nodes of all accounts together: no list names the accounts at whose nodes an entity
/// is known.
pub(crate) fn entity_at_accounts_prefix(slot: OwnSlot, entity: &BareJid) -> Key {
    shard_key(
        Table::PubsubNodeOfEntity,
        slot,
        &[ACCOUNTS, &[0], entity.as_str().as_bytes(), &[0]].concat(),
    )
}

/// Stands for all accounts where a service's name would be; no service has it.
const ACCOUNTS: &[u8] = b"@";

/// The key of a node under [`entity_prefix`].
pub(crate) fn entity_key(slot: OwnSlot, address: &NodeAddress, incarnation: u64, entity: &BareJid) -> Key {
    let prefix = entity_prefix(slot, &address.service, entity);
    let (node, incarnation) = (address.node.as_str().as_bytes(), incarnation.to_be_bytes());
    [&prefix[..], node, &[0], &incarnation].concat().into()
}

/// Parses the rest of a key after [`entity_prefix`]: the node and its incarnation.
pub(crate) fn node_of_entity(rest: &[u8]) -> Option<(NodeId, u64)> {
    let (rest, incarnation) = rest.split_last_chunk::<8>()?;
    let node = rest.strip_suffix(&[0])?;
    let node = NodeId::written(std::str::from_utf8(node).ok()?)?;
    Some((node, u64::from_be_bytes(*incarnation)))
}

/// Parses the rest of a key after [`entity_at_accounts_prefix`].
pub(crate) fn node_of_account_of_entity(rest: &[u8]) -> Option<(NodeAddress, u64)> {
    let (rest, incarnation) = rest.split_last_chunk::<8>()?;
    let address = NodeAddress::of_entity(std::str::from_utf8(rest.strip_suffix(&[0])?).ok()?)?;
    Some((address, u64::from_be_bytes(*incarnation)))
}

/// The node in an [`entity_key`], which is given from its service on.
pub(super) fn node_in_entity_key(rest: &[u8]) -> Option<NodeAddress> {
    let mut parts = rest.splitn(3, |byte| *byte == 0);
    let (service, node) = (parts.next()?, parts.nth(1)?);
    if service == ACCOUNTS {
        return Some(node_of_account_of_entity(node)?.0);
    }
    let service = BareJid::parse(std::str::from_utf8(service).ok()?).ok()?;
    Some(NodeAddress::new(service, node_of_entity(node)?.0))
}

/// The key of a node's deadline.
pub(crate) fn deadline_key(slot: OwnSlot, due: u64, address: &NodeAddress) -> Key {
    Deadlines::key(Table::PubsubDeadline, slot, due, address.entity().as_bytes())
}

/// The key prefix of leftovers.
pub(crate) fn leftovers_prefix(slot: OwnSlot) -> Key {
    shard_key(Table::PubsubLeftover, slot, &[])
}

/// The key of a leftover.
pub(crate) fn leftover_key(slot: OwnSlot, stamp: u64) -> Key {
    shard_key(Table::PubsubLeftover, slot, &stamp.to_be_bytes())
}

/// The key prefix of a node's subscribers in this shard.
pub(crate) fn subscribers_prefix(slot: OwnSlot, address: &NodeAddress, incarnation: u64) -> Key {
    let rest = [address.entity().as_bytes(), &[0], &incarnation.to_be_bytes()].concat();
    shard_key(Table::PubsubSubscriber, slot, &rest)
}

/// The key of a subscriber. After the prefix it equals the subscription's key.
pub(crate) fn subscriber_key(slot: OwnSlot, address: &NodeAddress, incarnation: u64, jid: &Jid, subid: &str) -> Key {
    let prefix = subscribers_prefix(slot, address, incarnation);
    [&prefix[..], jid.as_str().as_bytes(), &[0], subid.as_bytes()]
        .concat()
        .into()
}

/// The key prefix of the notifications that are being delivered.
pub(crate) fn notifyings_prefix(slot: OwnSlot) -> Key {
    shard_key(Table::PubsubNotifying, slot, &[])
}

/// The key of a notification that is being delivered.
pub(crate) fn notifying_key(slot: OwnSlot, stamp: u64) -> Key {
    shard_key(Table::PubsubNotifying, slot, &stamp.to_be_bytes())
}

/// The key prefix of the messages that the outbox refers to.
pub(crate) fn events_prefix(slot: OwnSlot) -> Key {
    shard_key(Table::PubsubEvent, slot, &[])
}

/// The key of a message that the outbox refers to.
pub(crate) fn event_key(slot: OwnSlot, stamp: u64) -> Key {
    shard_key(Table::PubsubEvent, slot, &stamp.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_back() {
        let address = NodeAddress::of_entity("pubsub.example.org/a/b").expect("an address");
        let entity = BareJid::parse("juliet@example.org").expect("an address");
        let (slot, incarnation) = (
            OwnSlot::lasting(heronry_broker_engine::link::ShardId(3)),
            0x0102_0304_0500_0708,
        );
        let prefix = entity_prefix(slot, &address.service, &entity);
        let key = entity_key(slot, &address, incarnation, &entity);
        assert_eq!(
            node_of_entity(&key[prefix.len()..]),
            Some((address.node.clone(), incarnation))
        );
        let of_account = NodeAddress::of_entity("romeo@example.org/a/b").expect("an address");
        let key = entity_key(slot, &of_account, incarnation, &entity);
        let prefix = entity_prefix(slot, &of_account.service, &entity);
        assert_eq!(
            node_of_entity(&key[prefix.len()..]),
            Some((of_account.node.clone(), incarnation))
        );
        let prefix = entity_at_accounts_prefix(slot, &entity);
        assert_eq!(
            node_of_account_of_entity(&key[prefix.len()..]),
            Some((of_account, incarnation))
        );
    }
}
