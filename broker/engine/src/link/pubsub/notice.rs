//! Collection notices: the durable effects between a node and its collections.

use std::sync::Arc;

use bytes::Bytes;

use crate::link::address::{NodeAddress, NodeId};
use heronry_xmpp::stanza::Stanza;

/// News for a relative.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionNotice {
    /// The receiving node.
    pub address: NodeAddress,
    /// Its incarnation, which distinguishes the nodes that have had this address.
    pub incarnation: u64,
    /// The sending node, which is of the same service.
    pub from: Source,
    /// The content.
    pub news: News,
}

/// The node that a notice or a notification comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its id.
    pub node: NodeId,
    /// Its incarnation, which distinguishes the nodes that have had that id.
    pub incarnation: u64,
}

/// The content of a notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// To a collection: the sender has become its child.
    Joined {
        /// The child has just been created.
        created: bool,
    },
    /// To a collection: the sender is no longer its child.
    Left {
        /// The child has been deleted, and has announced that.
        deleted: bool,
    },
    /// To a child: the sender has become its collection.
    Adopted {
        /// The sender is an aggregator.
        by_aggregator: bool,
    },
    /// To a child: the sender is no longer its collection.
    Disowned,
    /// To a collection: a notification of a descendant.
    Event(Event),
}

/// A notification on its way up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The node where it originated.
    pub origin: Source,
    /// Its number in that node's sequence.
    pub number: u64,
    /// Its path so far.
    pub way: Way,
    /// The message, as that node's own subscribers get it.
    pub stanza: Arc<Stanza>,
    /// For aggregators.
    pub provenance: Option<Box<Provenance>>,
}

/// The path of a notification to a collection, by which subscriptions filter (§6.1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Way {
    /// The depth of the originating node below the collection; 0 for the collection itself.
    pub depth: u32,
    /// It is about a node, and not about items.
    pub of_nodes: bool,
    /// Nodes whose subscribers have it already.
    pub told: Vec<NotifiedNode>,
}

/// A node whose subscribers have a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotifiedNode {
    /// The node.
    pub node: Source,
    /// The depth of the originating node below it.
    pub depth: u32,
    /// The notification's number at that node; later subscriptions have not received it. 0 if unknown.
    pub number: u64,
}

/// [`Source`] in a row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SourceRow {
    #[prost(string, tag = "1")]
    pub(crate) node: String,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
}

/// [`Way`] in a row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WayRow {
    #[prost(uint32, tag = "1")]
    pub(crate) depth: u32,
    #[prost(bool, tag = "2")]
    pub(crate) of_nodes: bool,
    #[prost(message, repeated, tag = "3")]
    pub(crate) told: Vec<NotifiedNodeRow>,
}

/// [`NotifiedNode`] in a row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NotifiedNodeRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) node: Option<SourceRow>,
    #[prost(uint32, tag = "2")]
    pub(crate) depth: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
}

/// [`CollectionNotice`] in a row, without its address.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CollectionNoticeRow {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(message, optional, tag = "2")]
    pub(crate) from: Option<SourceRow>,
    /// `created`, `deleted` or `by_aggregator`.
    #[prost(bool, tag = "3")]
    pub(crate) flag: bool,
    #[prost(message, optional, tag = "4")]
    pub(crate) origin: Option<SourceRow>,
    #[prost(uint64, tag = "5")]
    pub(crate) number: u64,
    #[prost(message, optional, tag = "6")]
    pub(crate) way: Option<WayRow>,
    #[prost(bytes = "bytes", tag = "7")]
    pub(crate) stanza: Bytes,
    #[prost(message, optional, boxed, tag = "45")]
    pub(crate) provenance: Option<Box<Provenance>>,
}

pub(crate) const JOINED: u32 = 1;
pub(crate) const LEFT: u32 = 2;
pub(crate) const ADOPTED: u32 = 3;
pub(crate) const DISOWNED: u32 = 4;
pub(crate) const EVENT: u32 = 5;

impl Source {
    pub(crate) fn row(&self) -> SourceRow {
        SourceRow {
            node: self.node.to_string(),
            incarnation: self.incarnation,
        }
    }

    pub(crate) fn of_row(row: &SourceRow) -> Option<Self> {
        Some(Self {
            node: NodeId::written(&row.node)?,
            incarnation: row.incarnation,
        })
    }
}

impl NotifiedNode {
    pub(crate) fn row(&self) -> NotifiedNodeRow {
        NotifiedNodeRow {
            node: Some(self.node.row()),
            depth: self.depth,
            number: self.number,
        }
    }

    pub(crate) fn of_row(row: &NotifiedNodeRow) -> Option<Self> {
        Some(Self {
            node: Source::of_row(row.node.as_ref()?)?,
            depth: row.depth,
            number: row.number,
        })
    }
}

impl Way {
    pub(crate) fn row(&self) -> WayRow {
        WayRow {
            depth: self.depth,
            of_nodes: self.of_nodes,
            told: self.told.iter().map(NotifiedNode::row).collect(),
        }
    }

    pub(crate) fn of_row(row: &WayRow) -> Self {
        Self {
            depth: row.depth,
            of_nodes: row.of_nodes,
            told: row.told.iter().filter_map(NotifiedNode::of_row).collect(),
        }
    }
}

impl CollectionNotice {
    pub(crate) fn row(&self) -> CollectionNoticeRow {
        let row = CollectionNoticeRow {
            from: Some(self.from.row()),
            ..CollectionNoticeRow::default()
        };
        let (kind, flag) = match &self.news {
            News::Joined { created } => (JOINED, *created),
            News::Left { deleted } => (LEFT, *deleted),
            News::Adopted { by_aggregator } => (ADOPTED, *by_aggregator),
            News::Disowned => (DISOWNED, false),
            News::Event(event) => {
                return CollectionNoticeRow {
                    kind: EVENT,
                    origin: Some(event.origin.row()),
                    number: event.number,
                    way: Some(event.way.row()),
                    stanza: event.stanza.encode(),
                    provenance: event.provenance.clone(),
                    ..row
                };
            }
        };
        CollectionNoticeRow { kind, flag, ..row }
    }

    pub(crate) fn of_row(address: NodeAddress, incarnation: u64, row: CollectionNoticeRow) -> Option<Self> {
        let news = match row.kind {
            JOINED => News::Joined { created: row.flag },
            LEFT => News::Left { deleted: row.flag },
            ADOPTED => News::Adopted {
                by_aggregator: row.flag,
            },
            DISOWNED => News::Disowned,
            EVENT => News::Event(Event {
                origin: Source::of_row(row.origin.as_ref()?)?,
                number: row.number,
                way: Way::of_row(row.way.as_ref()?),
                stanza: Arc::new(Stanza::decode(row.stanza).ok()?),
                provenance: row.provenance,
            }),
            _ => return None,
        };
        Some(Self {
            address,
            incarnation,
            from: Source::of_row(row.from.as_ref()?)?,
            news,
        })
    }
}

/// The data that an aggregator needs about a notification besides its items.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Provenance {
    /// When the source committed it, in microseconds of the source's shard.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The source's tags of the form `key=value`.
    #[prost(string, repeated, tag = "2")]
    pub tags: Vec<String>,
    /// The number of running totals in the chain of immediate publishes that led to it.
    #[prost(uint32, tag = "3")]
    pub totals: u32,
}

/// How many levels above a node its notifications are relayed.
pub const DEPTH_MAX: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::stanza::MessageType;

    #[test]
    fn news_are_read_back() {
        let address = NodeAddress::of_entity("pubsub.example.org/blogs").expect("an address");
        let from = Source {
            node: NodeId::new("musings").expect("an id"),
            incarnation: 7,
        };
        let event = Event {
            origin: from.clone(),
            number: 9,
            way: Way {
                depth: 2,
                of_nodes: true,
                told: vec![NotifiedNode {
                    node: from.clone(),
                    depth: 1,
                    number: 4,
                }],
            },
            stanza: Arc::new(Stanza::message(MessageType::Headline, []).with_id("9:musings")),
            provenance: Some(Box::default()),
        };
        for news in [
            News::Joined { created: true },
            News::Left { deleted: true },
            News::Adopted { by_aggregator: true },
            News::Disowned,
            News::Event(event),
        ] {
            let notice = CollectionNotice {
                address: address.clone(),
                incarnation: 3,
                from: from.clone(),
                news,
            };
            assert_eq!(CollectionNotice::of_row(address.clone(), 3, notice.row()), Some(notice));
        }
    }
}
