//! Addresses of pubsub nodes: a service and a node id.

use std::fmt;

use heronry_xmpp::jid::{self, BareJid};

/// The id of a pubsub node: unique within its service, never empty, without further meaning (XEP-0060 §12.9, §12.15).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(Box<str>);

/// The longest id of a node or an item, in bytes: as long as a resource (RFC 7622 §3.4).
pub const ID_BYTES_MAX: usize = 1023;

impl NodeId {
    /// An id from a request, unless it is empty or too long.
    pub fn new(id: &str) -> Option<Self> {
        // XML has no zero byte; keys of rows rely on that.
        let proper = !id.is_empty() && id.len() <= ID_BYTES_MAX && !id.contains('\0');
        proper.then(|| Self(id.into()))
    }

    /// The root collection of a service, which is known by having no id (XEP-0248 §8.1).
    pub fn root() -> Self {
        Self("".into())
    }

    /// An id that no node has.
    pub fn unused() -> Self {
        Self("\u{1}".into())
    }

    /// Whether it is the root collection.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// An id that the broker has written, which may be that of the root.
    pub fn written(id: &str) -> Option<Self> {
        if id.is_empty() {
            Some(Self::root())
        } else {
            Self::new(id)
        }
    }

    /// The id.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The address of a pubsub node. A node of a service with its own domain is an entity: its name, `service/node id`, has
/// a slot like an account's address, and no account has such a name. A node of an account (XEP-0163) is evaluated by
/// the account, and its rows are in the account's slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeAddress {
    /// The service.
    pub service: BareJid,
    /// The node.
    pub node: NodeId,
    entity: Box<str>,
}

impl NodeAddress {
    /// The address of a node.
    pub fn new(service: BareJid, node: NodeId) -> Self {
        let entity = format!("{service}/{node}").into_boxed_str();
        Self { service, node, entity }
    }

    /// Parses the result of [`Self::entity`].
    pub fn of_entity(entity: &str) -> Option<Self> {
        let (service, node) = entity.split_once('/')?;
        let service = BareJid::parse(service).ok()?;
        Some(Self::new(service, NodeId::written(node)?))
    }

    /// Service and node in one: no two nodes share it.
    pub fn entity(&self) -> &str {
        &self.entity
    }

    /// Whether it is an account's.
    pub fn is_of_account(&self) -> bool {
        self.service.local().is_some()
    }

    /// The name of the entity that evaluates: the node itself, or the account that has it.
    pub fn evaluator(&self) -> &str {
        if self.is_of_account() {
            self.service.as_str()
        } else {
            &self.entity
        }
    }

    /// The slot it belongs to.
    pub fn slot(&self) -> u16 {
        jid::slot(self.evaluator())
    }
}

/// A sequence number and a node, as the id of a notification (XEP-0060 §12.4): an error that comes back finds the node.
pub fn notification_id(number: u64, node: &NodeId) -> Box<str> {
    format!("{number}:{node}").into_boxed_str()
}

/// The node that sent the notification with this id.
pub fn node_of_notification(id: &str) -> Option<NodeId> {
    let (number, node) = id.split_once(':')?;
    number.parse::<u64>().ok()?;
    NodeId::written(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entity_is_read_back() {
        let service = BareJid::parse("pubsub.example.org").expect("an address");
        for id in ["sensors", "a/b", "http://jabber.org/protocol/tune", "42:x"] {
            let address = NodeAddress::new(service.clone(), NodeId::new(id).expect("an id"));
            assert_eq!(NodeAddress::of_entity(address.entity()), Some(address.clone()), "{id}");
            let notification = notification_id(7, &address.node);
            assert_eq!(node_of_notification(&notification), Some(address.node), "{id}");
        }
        let root = NodeAddress::new(service, NodeId::root());
        assert_eq!(NodeAddress::of_entity(root.entity()), Some(root.clone()));
        assert!(node_of_notification(&notification_id(7, &root.node)).is_some_and(|node| node.is_root()));
    }

    #[test]
    fn an_accounts_nodes_are_in_its_slot() {
        let account = BareJid::parse("juliet@example.org").expect("an address");
        let address = NodeAddress::new(account.clone(), NodeId::new("urn:a/b").expect("an id"));
        assert_eq!(NodeAddress::of_entity(address.entity()), Some(address.clone()));
        assert_eq!(address.slot(), jid::slot(account.as_str()));
    }

    #[test]
    fn an_id_is_neither_empty_nor_endless() {
        assert_eq!(NodeId::new(""), None);
        assert_eq!(NodeId::new("a\0b"), None);
        assert!(NodeId::new(&"x".repeat(ID_BYTES_MAX)).is_some());
        assert_eq!(NodeId::new(&"x".repeat(ID_BYTES_MAX + 1)), None);
    }
}
