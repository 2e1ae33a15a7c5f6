//! Relaying of a node's notifications through its collections and their ancestors (XEP-0248 §5.3).
//!
//! Every collection relays a notification once: a child's when it comes directly from the child, a deeper descendant's
//! when it arrives for the first time. So a cycle that simultaneous associations have formed does no harm.

use std::sync::Arc;

use super::rows::{ParentRow, ShownRow, heard_key};
use crate::{Evaluation, Node};
use heronry_broker_engine::link::address::NodeId;
use heronry_broker_engine::link::address::notification_id;
use heronry_broker_engine::link::pubsub::notice::DEPTH_MAX;
use heronry_broker_engine::link::pubsub::notice::{CollectionNotice, Event, News, NotifiedNode, Source, Way};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0131.
const NS_SHIM: &str = "http://jabber.org/protocol/shim";

impl Evaluation<'_> {
    /// Applies a notice from a relative.
    pub(crate) fn take_collection_notice(&mut self, notice: &CollectionNotice) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        if node.incarnation() != notice.incarnation {
            return Ok(());
        }
        let from = &notice.from;
        match &notice.news {
            News::Event(event) => self.relay(&mut node, from, event)?,
            News::Joined { created } => {
                if !self.address.node.is_root() {
                    self.put_child(&mut node, from)?;
                }
                self.notify_of_child(&mut node, if *created { "create" } else { "associate" }, &from.node);
            }
            News::Left { deleted } => {
                self.forget_child(&mut node, &from.node)?;
                if !deleted {
                    self.notify_of_child(&mut node, "dissociate", &from.node);
                }
            }
            News::Adopted { .. } | News::Disowned => {
                node.row.parents.retain(|parent| parent.node != from.node.as_str());
                if let News::Adopted { by_aggregator } = notice.news {
                    node.row.parents.push(ParentRow {
                        node: from.node.to_string(),
                        incarnation: from.incarnation,
                        is_aggregator: by_aggregator,
                    });
                }
                self.put_node(&node);
                self.list(&node)?;
            }
        }
        self.put_state(&node);
        Ok(())
    }

    /// §5.3.1.2, §5.3.2: notifies the subscribers of a collection that a child has been added or removed.
    pub(super) fn notify_of_child(&mut self, node: &mut Node, what: &'static str, child: &NodeId) {
        if node.config.is_aggregator() {
            return;
        }
        let named = Element::new(what, NS_EVENT).with_attr("node", child.as_str());
        let content = match what {
            "create" => named,
            _ => Element::new("collection", NS_EVENT)
                .with_attr("node", self.address.node.as_str())
                .with_child(named),
        };
        let message = self.numbered(node, content);
        let way = Way {
            depth: 1,
            of_nodes: true,
            told: Vec::new(),
        };
        self.notify_collections(node, &message, &way);
        let message = match what {
            "create" => self.through_here(message),
            _ => message,
        };
        if node.config.deliver_notifications {
            self.notify_by(node, message, false, way);
        }
    }

    /// Sends a notification of this node to its collections.
    pub(crate) fn notify_collections(&mut self, node: &Node, message: &Stanza, way: &Way) {
        if node.row.parents.is_empty() && self.root_above(node).is_none() {
            return;
        }
        let of_nodes = way.of_nodes || !is_about_items(message);
        let event = Event {
            origin: self.source(node),
            number: node.state.sequence,
            way: Way {
                of_nodes,
                ..way.clone()
            },
            stanza: Arc::new(message.clone()),
            provenance: self.provenance(node),
        };
        self.pass_up(node, event);
    }

    fn pass_up(&mut self, node: &Node, mut event: Event) {
        event.way.told.push(NotifiedNode {
            node: self.source(node),
            depth: event.way.depth,
            number: node.state.sequence,
        });
        event.way.depth += 1;
        for (id, incarnation) in self.collections_of(node) {
            self.send_to_relative(node, &id, incarnation, News::Event(event.clone()));
            if node
                .row
                .parents
                .iter()
                .any(|parent| parent.is_aggregator && parent.node == id.as_str())
            {
                continue;
            }
            // A subscriber of several collections gets it from this one.
            event.way.told.push(NotifiedNode {
                node: Source { node: id, incarnation },
                depth: event.way.depth,
                number: 0,
            });
        }
    }

    fn relay(&mut self, node: &mut Node, from: &Source, event: &Event) -> Result<(), StanzaError> {
        let origin = &event.origin;
        // A collection whose tenure has ended is a leaf.
        if event.way.depth > DEPTH_MAX || *origin == self.source(node) || !node.config.takes_children() {
            return Ok(());
        }
        if from != origin {
            let key = heard_key(self.address, node.incarnation(), origin.node.as_str());
            let last_relayed: ShownRow = self.rows.read(&key)?.unwrap_or_default();
            let is_known = last_relayed.incarnation == origin.incarnation && last_relayed.number >= event.number;
            if is_known || self.is_child(node, &origin.node)? {
                return Ok(());
            }
            let row = ShownRow {
                incarnation: origin.incarnation,
                number: event.number,
            };
            self.rows.put(key, &row);
        }
        if !self.takes_from_below(node, &event.stanza) {
            return Ok(());
        }
        if node.config.is_aggregator() {
            return match self.may_aggregate_from(node, &origin.node)? {
                true => self.aggregate(node, event),
                false => Ok(()),
            };
        }
        node.state.sequence += 1;
        node.state.recount(self, node.row.incarnation);
        if node.config.deliver_notifications {
            let id = notification_id(node.state.sequence, &self.address.node);
            let message = self.through_here((*event.stanza).clone().with_id(id));
            self.notify_by(node, message, false, event.way.clone());
        }
        self.pass_up(node, event.clone());
        Ok(())
    }

    /// §5.3.1: adds the header that names this collection.
    fn through_here(&self, message: Stanza) -> Stanza {
        let header = Element::new("header", NS_SHIM)
            .with_attr("name", "Collection")
            .with_text(self.address.node.as_str());
        message.with_appended(&Element::new("headers", NS_SHIM).with_child(header))
    }
}

/// Whether a notification is one about items (§5.3.1.1), and not about their node.
fn is_about_items(message: &Stanza) -> bool {
    let event = message.payload_keeping(|element| element.is("items", NS_EVENT)).ok();
    let content = event.as_ref().and_then(|event| event.children().next());
    content.is_some_and(|content| ["items", "purge"].contains(&content.name()))
}
