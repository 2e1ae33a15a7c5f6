//! Collection rows: the children of a collection, and the collections of a child.

use crate::of_node;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::tables::Table;
use heronry_rows::Key;

/// A collection, in the row of its child.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ParentRow {
    /// Its id.
    #[prost(string, tag = "1")]
    pub(crate) node: String,
    /// Its incarnation, which distinguishes the nodes that have had that id.
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    /// It is an aggregator: it neither lists its children nor passes their notifications on.
    #[prost(bool, tag = "45")]
    pub(crate) is_aggregator: bool,
}

/// A child of a collection.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct ChildRow {
    /// Its incarnation, which distinguishes the nodes that have had its id.
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
}

/// The last notification that a collection has received from a descendant other than a child. With it, a notification
/// that arrives on several paths is relayed once.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct ShownRow {
    /// The descendant's incarnation.
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The number of its last notification.
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
}

/// The key prefix of a collection's children.
pub(crate) fn children_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubChild, address, &incarnation.to_be_bytes())
}

/// The key of [`ChildRow`].
pub(crate) fn child_key(address: &NodeAddress, incarnation: u64, child: &NodeId) -> Key {
    let rest = [&incarnation.to_be_bytes(), child.as_str().as_bytes()].concat();
    of_node(Table::PubsubChild, address, &rest)
}

/// Parses the rest of such a key after the prefix.
pub(crate) fn child_of(rest: &[u8]) -> Option<NodeId> {
    NodeId::new(std::str::from_utf8(rest).ok()?)
}

/// The key prefix of [`ShownRow`].
pub(crate) fn heard_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubHeard, address, &incarnation.to_be_bytes())
}

/// The key of [`ShownRow`].
pub(crate) fn heard_key(address: &NodeAddress, incarnation: u64, origin: &str) -> Key {
    let rest = [&incarnation.to_be_bytes(), origin.as_bytes()].concat();
    of_node(Table::PubsubHeard, address, &rest)
}
