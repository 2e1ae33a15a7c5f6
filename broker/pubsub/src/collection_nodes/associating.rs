//! Association and dissociation of children (XEP-0248 §7.2, §7.5 and §7.6).
//!
//! The requester must own the child and be admitted by the collection (`pubsub#children_association_policy`).

use std::collections::BTreeSet;

use super::PARENTS_MAX;
use super::relation::{Relative, Role};
use super::rows::{ChildRow, ParentRow, child_key, child_of, children_prefix};
use crate::config::{Config, NodeType};
use crate::rules::is_enforced;
use crate::{Answer, Evaluation, Node, NodeEffect, Refusal, errors};
use heronry_broker_engine::engine::account::disco;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::pubsub::notice::{CollectionNotice, News, Source};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind};
use heronry_xmpp::xep::rsm::{Given, Page, Position};
use heronry_xmpp::xml::Element;

const COLLECTION: &str = "pubsub#collection";
const CHILDREN: &str = "pubsub#children";

/// Ancestors of a node that are examined in the search for a cycle. Beyond: `not-allowed`.
const ANCESTORS_MAX: usize = 256;

/// Children that a form shows. A node with more shows none, because submitting a partial list would remove the others.
const CHILDREN_SHOWN_MAX: usize = 256;

/// The collections and children in a submitted configuration; `None` for an absent field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kinship {
    pub(crate) collections: Option<Vec<NodeId>>,
    pub(crate) children: Option<Vec<NodeId>>,
}

impl Kinship {
    /// Whether a field of a configuration is one of these.
    pub(crate) fn is_field(var: &str) -> bool {
        [COLLECTION, CHILDREN].contains(&var)
    }

    /// Whether the node is in exactly the named collections, if the form names any, and the form has no field of
    /// children.
    pub(crate) fn is_of(&self, node: &Node) -> bool {
        let parents = node.row.parents.iter().map(|parent| &*parent.node);
        let known: BTreeSet<&str> = parents.collect();
        let matches_parents = |ids: &Vec<NodeId>| ids.iter().map(NodeId::as_str).collect::<BTreeSet<_>>() == known;
        self.collections.as_ref().is_none_or(matches_parents) && self.children.is_none()
    }

    /// Parses a form. An empty value stands for the root, which is above all nodes (§7.2.1).
    ///
    /// # Errors
    /// A node id is invalid.
    pub(crate) fn of(form: &Form) -> Result<Self, StanzaError> {
        let nodes = |var: &str| {
            let field = form.fields.iter().find(|field| field.var == var);
            let ids = field.map(|field| field.values.iter().filter(|value| !value.is_empty()));
            let read = |id: &String| NodeId::new(id).ok_or_else(StanzaError::not_acceptable);
            ids.map(|ids| ids.map(read).collect::<Result<BTreeSet<_>, _>>())
                .transpose()
                .map(|ids| ids.map(|ids| ids.into_iter().collect()))
        };
        Ok(Self {
            collections: nodes(COLLECTION)?,
            children: nodes(CHILDREN)?,
        })
    }
}

/// §7.2.1: the default configuration form, with the fields for collections and children.
pub(crate) fn default_form(config: &Config) -> Form {
    let form = config.form(Kind::Form).with(collections_field(Kind::Form, Vec::new()));
    match config.node_type() {
        NodeType::Collection => form.with(children_field(Kind::Form, Vec::new())),
        NodeType::Leaf => form,
    }
}

fn collections_field(kind: Kind, collections: Vec<String>) -> Field {
    relatives_field(kind, COLLECTION, "The collections that the node is in", collections)
}

fn children_field(kind: Kind, children: Vec<String>) -> Field {
    relatives_field(kind, CHILDREN, "The nodes that are in the collection", children)
}

fn relatives_field(kind: Kind, var: &str, label: &'static str, nodes: Vec<String>) -> Field {
    let field = Field::of(FieldType::TextMulti, var, nodes);
    match kind {
        Kind::Form => Field {
            label: Some(label),
            ..field
        },
        _ => Field { type_: None, ..field },
    }
}

impl Evaluation<'_> {
    /// Gives the node the relatives that a configuration names; `created` marks a new node. The caller writes the
    /// node's row.
    pub(crate) fn relate(&mut self, node: &mut Node, kinship: &Kinship, created: bool) -> Result<(), Refusal> {
        if let Some(collections) = &kinship.collections {
            self.be_in(node, collections, created)?;
        }
        if let Some(children) = &kinship.children {
            let former = self.children(node, usize::MAX)?;
            if !node.config.takes_children() && !children.is_empty() {
                return Err(errors::invalid_relation().into());
            }
            for child in children.iter().filter(|child| !former.contains(child)) {
                self.adopt(node, child)?;
            }
            for child in former.iter().filter(|child| !children.contains(child)) {
                self.disown(node, child)?;
            }
        }
        Ok(())
    }

    /// Makes the node a child of exactly these collections.
    fn be_in(&mut self, node: &mut Node, collections: &[NodeId], created: bool) -> Result<(), Refusal> {
        if collections.len() > PARENTS_MAX {
            return Err(errors::max_nodes_exceeded().into());
        }
        let former = std::mem::take(&mut node.row.parents);
        for collection in collections {
            if let Some(known) = former.iter().find(|parent| parent.node == collection.as_str()) {
                node.row.parents.push(known.clone());
                continue;
            }
            let relative = self.relative(collection, Role::Collection)?;
            let incarnation = relative.incarnation;
            if node.config.takes_children() {
                self.is_not_above(&self.address.node, std::slice::from_ref(collection))?;
            }
            node.row.parents.push(ParentRow {
                node: collection.to_string(),
                incarnation,
                is_aggregator: relative.is_aggregator,
            });
            self.send_to_relative(node, collection, incarnation, News::Joined { created });
        }
        for parent in former {
            if let Some(id) = NodeId::new(&parent.node).filter(|id| !collections.contains(id)) {
                self.send_to_relative(node, &id, parent.incarnation, News::Left { deleted: false });
            }
        }
        Ok(())
    }

    /// Removes a node from its collections after it has announced its deletion.
    pub(crate) fn leave_collections(&mut self, node: &Node) {
        for parent in &node.row.parents {
            if let Some(id) = NodeId::new(&parent.node) {
                self.send_to_relative(node, &id, parent.incarnation, News::Left { deleted: true });
            }
        }
    }

    /// §7.5, §7.6: associates and dissociates children for an owner of the collection.
    pub(crate) fn associate(&mut self, children: &[(NodeId, bool)]) -> Answer {
        let mut node = self.owned_node()?;
        if !node.config.takes_children() {
            return Err(errors::invalid_relation().into());
        }
        for (child, wanted) in children {
            let is_child = self.is_child(&node, child)?;
            match wanted {
                true if is_child => {}
                true => self.adopt(&mut node, child)?,
                false if is_child => self.disown(&mut node, child)?,
                // §7.6.3.1.
                false => return Err(StanzaError::bad_request().into()),
            }
        }
        self.put_state(&node);
        Ok(None)
    }

    fn adopt(&mut self, node: &mut Node, child: &NodeId) -> Result<(), Refusal> {
        let relative = self.relative(child, Role::Child)?;
        let incarnation = relative.incarnation;
        if relative.is_collection || relative.is_aggregator {
            let parents: Vec<NodeId> = node
                .row
                .parents
                .iter()
                .filter_map(|parent| NodeId::new(&parent.node))
                .collect();
            if *child == self.address.node {
                return Err(errors::invalid_relation().into());
            }
            self.is_not_above(child, &parents)?;
        }
        if node.state.children >= node.config.children_max(self.limits()) {
            return Err(errors::max_nodes_exceeded().into());
        }
        let by_aggregator = node.config.is_aggregator();
        self.send_to_relative(node, child, incarnation, News::Adopted { by_aggregator });
        self.put_child(
            node,
            &Source {
                node: child.clone(),
                incarnation,
            },
        )?;
        self.notify_of_child(node, "associate", child);
        Ok(())
    }

    fn disown(&mut self, node: &mut Node, child: &NodeId) -> Result<(), Refusal> {
        let key = child_key(self.address, node.incarnation(), child);
        let Some(row) = self.rows.read::<ChildRow>(&key)? else {
            return Ok(());
        };
        self.send_to_relative(node, child, row.incarnation, News::Disowned);
        self.forget_child(node, child)?;
        self.notify_of_child(node, "dissociate", child);
        Ok(())
    }

    /// Checks that a node is neither one of these collections nor an ancestor of one, which would make a cycle.
    fn is_not_above(&self, node: &NodeId, collections: &[NodeId]) -> Result<(), Refusal> {
        let mut seen = BTreeSet::new();
        let mut ahead = collections.to_vec();
        while let Some(next) = ahead.pop() {
            if next == *node || seen.len() >= ANCESTORS_MAX {
                return Err(errors::invalid_relation().into());
            }
            if seen.insert(next.clone()) {
                let parents = match self.relatives.get(&next, Role::Collection) {
                    Some(known) => &known.parents,
                    None => &self.asked(&next, Role::Ancestor)?.parents,
                };
                ahead.extend(parents.iter().filter_map(|parent| NodeId::new(parent)));
            }
        }
        Ok(())
    }

    /// The reply of a prospective relative; its objection becomes an error.
    pub(crate) fn relative(&self, node: &NodeId, role: Role) -> Result<Relative, Refusal> {
        if self.feature_level < heronry_broker_engine::levels::COLLECTIONS {
            return Err(errors::unsupported("collections").into());
        }
        Ok(self.asked(node, role)?.willing()?.clone())
    }

    fn asked(&self, node: &NodeId, role: Role) -> Result<&Relative, Refusal> {
        let known = self.relatives.get(node, role);
        known.ok_or_else(|| Refusal::AskNode(node.clone(), role))
    }

    /// Sends news to another node of the service, exactly once.
    pub(super) fn send_to_relative(&mut self, node: &Node, recipient: &NodeId, incarnation: u64, news: News) {
        let address = NodeAddress::new(self.address.service.clone(), recipient.clone());
        let shard: ShardId = self.config.map.shard_of(address.slot());
        let notice = CollectionNotice {
            address,
            incarnation,
            from: self.source(node),
            news,
        };
        self.effects
            .push(NodeEffect::Durable(shard, PubsubEffect::CollectionNotice(notice)));
    }

    /// This node.
    pub(super) fn source(&self, node: &Node) -> Source {
        Source {
            node: self.address.node.clone(),
            incarnation: node.incarnation(),
        }
    }

    /// Whether a node is a child of this one.
    pub(super) fn is_child(&self, node: &Node, child: &NodeId) -> Result<bool, StanzaError> {
        let row: Option<ChildRow> = self.rows.read(&child_key(self.address, node.incarnation(), child))?;
        Ok(row.is_some())
    }

    pub(super) fn put_child(&mut self, node: &mut Node, child: &Source) -> Result<(), StanzaError> {
        if !self.is_child(node, &child.node)? {
            node.state.children += 1;
        }
        let row = ChildRow {
            incarnation: child.incarnation,
        };
        self.rows
            .put(child_key(self.address, node.incarnation(), &child.node), &row);
        Ok(())
    }

    pub(super) fn forget_child(&mut self, node: &mut Node, child: &NodeId) -> Result<(), StanzaError> {
        if self.is_child(node, child)? {
            node.state.children = node.state.children.saturating_sub(1);
            self.rows.delete(child_key(self.address, node.incarnation(), child));
        }
        Ok(())
    }

    /// The first children, in the order of their ids.
    fn children(&self, node: &Node, max: usize) -> Result<Vec<NodeId>, StanzaError> {
        if node.state.children == 0 {
            return Ok(Vec::new());
        }
        let prefix = children_prefix(self.address, node.incarnation());
        let rows = self.rows.scan(
            &prefix,
            &prefix,
            max.min(usize::try_from(node.state.children).unwrap_or(usize::MAX)),
        )?;
        let read = |(key, _): (heronry_rows::Key, _)| key.get(prefix.len()..).and_then(child_of);
        Ok(rows.into_iter().filter_map(read).collect())
    }

    /// The node's configuration with its relatives (§7.2.1).
    pub(crate) fn configuration_form(&self, node: &Node, kind: Kind) -> Result<Form, StanzaError> {
        let collections = node.row.parents.iter().map(|parent| parent.node.clone()).collect();
        let mut form = node.config.form(kind);
        self.show_keep(node, &mut form);
        self.show_labels(&node.config, &mut form);
        if kind == Kind::Form {
            self.offer_roster_groups(&mut form)?;
        }
        let form = form.with(collections_field(kind, collections));
        if !node.config.takes_children() || node.state.children > CHILDREN_SHOWN_MAX as u64 {
            return Ok(form);
        }
        let children = self.children(node, CHILDREN_SHOWN_MAX)?;
        if !children.iter().all(|child| self.rules_show(child)) {
            return Ok(form);
        }
        let children = children.iter().map(NodeId::to_string).collect();
        Ok(form.with(children_field(kind, children)))
    }

    /// §5.2: lists the children of this node.
    pub(crate) fn list_children(&self, node: &Node, page: Option<&Page>) -> Answer {
        let prefix = children_prefix(self.address, node.incarnation());
        let most = self.limits().page_entries_max;
        let asked = page.cloned().unwrap_or_default();
        let max = asked.max.unwrap_or(most).min(most);
        let from = |id: &str, behind: &[u8]| [&prefix[..], id.as_bytes(), behind].concat();
        let (rows, backwards) = match &asked.position {
            Position::First => (self.rows.scan(&prefix, &prefix, max)?, false),
            Position::After(id) => (self.rows.scan(&prefix, &from(id, &[0]), max)?, false),
            Position::Before(id) => (self.rows.scan_back(&prefix, &from(id, &[]), max)?, true),
            Position::Last => (self.rows.scan_back(&prefix, &from("", &[0xff]), max)?, true),
        };
        let read = |(key, _): (heronry_rows::Key, _)| key.get(prefix.len()..).and_then(child_of);
        let mut children: Vec<NodeId> = rows.into_iter().filter_map(read).collect();
        children.retain(|child| self.rules_show(child));
        if backwards {
            children.reverse();
        }
        let index = (asked.position == Position::First).then_some(0);
        let given = Given {
            first: children.first().map(|first| (first.to_string(), index)),
            last: children.last().map(NodeId::to_string),
            count: usize::try_from(node.state.children)
                .ok()
                .filter(|_| !is_enforced(self.config, &self.address.service)),
        };
        let is_all = page.is_none() && children.len() as u64 == node.state.children;
        let item = |child: &NodeId| {
            Element::new("item", disco::NS_ITEMS)
                .with_attr("jid", self.address.service.as_str())
                .with_attr("node", child.as_str())
        };
        let query = Element::new("query", disco::NS_ITEMS)
            .with_attr("node", self.address.node.as_str())
            .with_children(children.iter().map(item));
        Ok(Some(query.with_children((!is_all).then(|| given.to_element()))))
    }
}
