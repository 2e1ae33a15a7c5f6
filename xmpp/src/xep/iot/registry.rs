//! Thing Registry (XEP-0347): what things and owners ask of it, and what it tells them. [`search`](super::search) has
//! the search.

use super::{Generation, Interface, NodeRef, Tags, address, flag, required_address, set_flag, unknown};
use crate::jid::BareJid;
use crate::stanza::StanzaError;
use crate::xml::Element;

/// A change of the registry, in an iq set.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A thing registers (§3.6). The result is empty, or [`Notice::Claimed`] with its owner.
    Register {
        /// Its node.
        node: NodeRef,
        /// What a claim must repeat.
        tags: Tags,
        /// It is public at once, and its own owner (§3.7).
        self_owned: bool,
    },
    /// An owner claims a thing (§3.9). The result is [`Notice::Claimed`] with the thing.
    Claim {
        /// Exactly those that it has registered.
        tags: Tags,
        /// Whether searches find it.
        public: bool,
    },
    /// Tags are changed (§3.13, §3.14). The result is empty, or [`Notice::Disowned`].
    Update {
        /// The thing, when its owner asks.
        thing: Option<BareJid>,
        /// Its node.
        node: NodeRef,
        /// The tags that change; an empty text deletes one.
        tags: Tags,
    },
    /// An owner takes a thing out of searches (§3.10).
    Remove(BareJid, NodeRef),
    /// A thing leaves the registry (§3.16).
    Unregister(NodeRef),
    /// An owner gives a thing up (§3.17).
    Disown(BareJid, NodeRef),
}

impl Request {
    /// Reads a request.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let (node, tags) = (NodeRef::of(element), Tags::of(element)?);
        Ok(match element.name() {
            "register" => Self::Register {
                node,
                tags,
                self_owned: flag(element, "selfOwned")?.unwrap_or(false),
            },
            "mine" => Self::Claim {
                tags,
                public: flag(element, "public")?.unwrap_or(true),
            },
            "update" => Self::Update {
                thing: address(element, "jid")?,
                node,
                tags,
            },
            "remove" => Self::Remove(required_address(element, "jid")?, node),
            "unregister" => Self::Unregister(node),
            "disown" => Self::Disown(required_address(element, "jid")?, node),
            _ => return Err(unknown(element)),
        })
    }

    /// Writes the request.
    pub fn to_element(&self, generation: Generation) -> Element {
        match self {
            Self::Register { node, tags, self_owned } => {
                let mut register = about(generation, "register", None, node);
                set_flag(&mut register, "selfOwned", *self_owned);
                tags.onto(register)
            }
            Self::Claim { tags, public } => {
                tags.onto(with_public(generation.element(Interface::Registry, "mine"), *public))
            }
            Self::Update { thing, node, tags } => tags.onto(about(generation, "update", thing.as_ref(), node)),
            Self::Remove(thing, node) => about(generation, "remove", Some(thing), node),
            Self::Unregister(node) => about(generation, "unregister", None, node),
            Self::Disown(thing, node) => about(generation, "disown", Some(thing), node),
        }
    }
}

/// What the registry says in a result, or to a thing in an iq set that wants an empty result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The thing has an owner.
    Claimed {
        /// The other party: the owner for a thing, the thing for an owner.
        jid: BareJid,
        /// The thing's node.
        node: NodeRef,
        /// Whether searches find it.
        public: bool,
    },
    /// Searches do not find it any more.
    Removed(NodeRef),
    /// It has no owner, and should register again.
    Disowned(NodeRef),
}

impl Notice {
    /// Reads a notice.
    pub fn parse(element: &Element) -> Result<Self, StanzaError> {
        let node = NodeRef::of(element);
        Ok(match element.name() {
            "claimed" => Self::Claimed {
                jid: required_address(element, "jid")?,
                node,
                public: flag(element, "public")?.unwrap_or(true),
            },
            "removed" => Self::Removed(node),
            "disowned" => Self::Disowned(node),
            _ => return Err(unknown(element)),
        })
    }

    /// Writes the notice.
    pub fn to_element(&self, generation: Generation) -> Element {
        match self {
            Self::Claimed { jid, node, public } => with_public(about(generation, "claimed", Some(jid), node), *public),
            Self::Removed(node) => about(generation, "removed", None, node),
            Self::Disowned(node) => about(generation, "disowned", None, node),
        }
    }
}

fn about(generation: Generation, name: &'static str, jid: Option<&BareJid>, node: &NodeRef) -> Element {
    let mut element = generation.element(Interface::Registry, name);
    if let Some(jid) = jid {
        element.set_attr("jid", jid.as_str());
    }
    node.onto(element)
}

fn with_public(element: Element, public: bool) -> Element {
    if public {
        element
    } else {
        element.with_attr("public", "false")
    }
}
