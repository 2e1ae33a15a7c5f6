//! Collection queries: a node queries another before it becomes its child or its collection.

use bytes::Bytes;
use prost::Message;

use super::PARENTS_MAX;
use crate::attachments::Models;
use crate::config::{AssociationPolicy, NodeType};
use crate::{Affiliation, Evaluation, errors};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_xmpp::stanza::StanzaError;

/// The role in which a node is queried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Role {
    /// May the requester add a child to the node?
    Collection = 0,
    /// May the requester add the node to a collection?
    Child = 1,
    /// Only the node's parents are needed, for the search for a cycle.
    Ancestor = 2,
    /// May the requester attach to the node's items (XEP-0470), and which models apply to the attachments?
    Target = 3,
    /// Is the node a topic of a thing's shadow? The thing's shard answers, not the node. Not below feature level 18.
    Shadow = 4,
    /// Would a thing refuse the requester's publish as a command? Its shard answers. Not below feature level 21.
    Command = 5,
}

/// A question to a node, as the bytes of [`heronry_broker_engine::link::RelationQuery`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Question {
    /// [`NodeAddress::entity`].
    #[prost(string, tag = "1")]
    entity: String,
    #[prost(enumeration = "Role", tag = "2")]
    role: i32,
}

impl Question {
    pub(crate) fn new(address: &NodeAddress, role: Role) -> Self {
        Self {
            entity: address.entity().to_owned(),
            role: role as i32,
        }
    }

    /// Decodes the queried node and its role.
    pub(crate) fn read(bytes: Bytes) -> Option<(NodeAddress, Role)> {
        let question = Self::decode(bytes).ok()?;
        Some((NodeAddress::of_entity(&question.entity)?, question.role()))
    }
}

/// The reason why a node refuses a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Objection {
    /// The node agrees.
    None = 0,
    /// There is no such node.
    Missing = 1,
    /// The requester lacks the right.
    Forbidden = 2,
    /// It is a leaf and has no children (§7.2.3.1).
    Leaf = 3,
    /// It has the maximum of children or parents (§7.2.3.3).
    Full = 4,
}

/// A node's reply to a query.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Relative {
    #[prost(enumeration = "Objection", tag = "1")]
    objection: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(bool, tag = "3")]
    pub(crate) is_collection: bool,
    /// The collections it is in.
    #[prost(string, repeated, tag = "4")]
    pub(crate) parents: Vec<String>,
    /// The access and publish models, if it is queried as a target.
    #[prost(message, optional, tag = "5")]
    pub(crate) models: Option<Models>,
    #[prost(bool, tag = "45")]
    pub(crate) is_aggregator: bool,
}

impl Relative {
    /// Decodes a reply; an undecodable one counts as that of a missing node.
    pub(crate) fn read(bytes: Bytes) -> Self {
        Self::decode(bytes).unwrap_or_else(|_| Self::objecting(Objection::Missing))
    }

    /// The reply about a topic that names an account, which refuses the publish as a thing or does not.
    pub(crate) fn of_thing(refuses: bool) -> Self {
        Self::objecting(if refuses { Objection::Forbidden } else { Objection::None })
    }

    /// Whether it has an objection.
    pub(crate) fn objects(&self) -> bool {
        self.objection() != Objection::None
    }

    fn objecting(objection: Objection) -> Self {
        Self {
            objection: objection as i32,
            ..Self::default()
        }
    }

    /// The reply, or its objection as an error.
    pub(super) fn willing(&self) -> Result<&Self, StanzaError> {
        match self.objection() {
            Objection::None => Ok(self),
            Objection::Missing => Err(StanzaError::item_not_found()),
            Objection::Forbidden => Err(StanzaError::forbidden()),
            Objection::Leaf => Err(errors::invalid_relation()),
            Objection::Full => Err(errors::max_nodes_exceeded()),
        }
    }
}

impl Evaluation<'_> {
    /// This node's reply to a query; `origin` is the entity that requests the relation.
    pub(crate) fn answer_relative(&self, role: Role) -> Result<Relative, StanzaError> {
        let Ok(node) = self.node() else {
            return Ok(Relative::objecting(Objection::Missing));
        };
        let is_owner = self.asks_as(&node)? == Affiliation::Owner;
        let is_collection = node.config.node_type() == NodeType::Collection;
        let objection = match role {
            Role::Ancestor | Role::Shadow | Role::Command => Objection::None,
            Role::Target if is_collection => Objection::Missing,
            Role::Target if self.may_publish(&node).is_err() => Objection::Forbidden,
            Role::Target => Objection::None,
            Role::Child if !is_owner => Objection::Forbidden,
            Role::Child if node.row.parents.len() >= PARENTS_MAX => Objection::Full,
            Role::Child => Objection::None,
            Role::Collection if !node.config.takes_children() => Objection::Leaf,
            Role::Collection => {
                let whitelist = &node.config.children_association_whitelist;
                let is_let_in = match node.config.children_association_policy() {
                    _ if is_owner => true,
                    AssociationPolicy::All => true,
                    AssociationPolicy::Whitelist => whitelist.iter().any(|jid| jid == self.origin.bare_str()),
                    AssociationPolicy::Owners => false,
                };
                match is_let_in {
                    false => Objection::Forbidden,
                    true if node.state.children >= node.config.children_max(self.limits()) => Objection::Full,
                    true => Objection::None,
                }
            }
        };
        Ok(Relative {
            objection: objection as i32,
            incarnation: node.incarnation(),
            is_collection,
            is_aggregator: node.config.is_aggregator(),
            parents: node.row.parents.iter().map(|parent| parent.node.clone()).collect(),
            models: (role == Role::Target).then(|| crate::attachments::models_of(&node)),
        })
    }
}

/// The replies so far, by node and role.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relatives(Vec<(NodeId, Role, Relative)>);

impl Relatives {
    pub(crate) fn add(&mut self, node: NodeId, role: Role, relative: Relative) {
        self.0.push((node, role, relative));
    }

    pub(super) fn get(&self, node: &NodeId, role: Role) -> Option<&Relative> {
        let found = self
            .0
            .iter()
            .find(|(known, as_what, _)| known == node && *as_what == role);
        found.map(|(.., relative)| relative)
    }
}
