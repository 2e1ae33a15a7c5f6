//! The trie of a policy's rules: paths lead through an entry of `who` and then through the levels of a filter.
//!
//! A walk costs a few lookups for each level of the topic, however many rules there are, and allocates nothing. Nodes
//! are small and lie in one vector.

use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable};

use super::PartyKind;
use super::subject::{Party, is_usable};
use super::template::{Part, Placeholder};

/// The place of a node in its trie. No node has 0.
pub(super) type NodeId = u32;

/// Up to so many children are compared one by one, which is cheaper than hashing.
const FEW: u8 = 3;

/// The longest label of an [`Edge::Piece`]; longer text takes several.
const PIECE_BYTES_MAX: usize = u32::BITS as usize - 1;

/// The step that leads to a node, together with its label.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Edge {
    /// The label is the rest of a level.
    #[default]
    Level,
    /// The label is text before a placeholder.
    Piece,
    /// `+`.
    AnyLevel,
    /// `#`. Its children are placeholders, and hold for a client that lacks the value.
    AnyLevels,
    // Placeholders. The label is the name of the attribute or claim.
    Name,
    Client,
    Attribute,
    Claim,
    Thing,
    // Entries of `who` and `to`.
    Everybody,
    Anonymous,
    Domain,
    Role,
    Account,
    Relation,
}

/// The edges that are a part of a level.
const TEMPLATES: u16 = Edge::Piece.bit()
    | Edge::Name.bit()
    | Edge::Client.bit()
    | Edge::Attribute.bit()
    | Edge::Claim.bit()
    | Edge::Thing.bit();

#[derive(Debug, Default)]
struct Node {
    parent: NodeId,
    edge: Edge,
    /// The range of its label in [`Trie::labels`].
    label: (u32, u32),
    first_child: NodeId,
    next_sibling: NodeId,
    /// The number of its children, up to 255.
    children: u8,
    /// A bit for each kind of edge to a child, and for each length of the pieces among them.
    edges: u16,
    piece_lengths: u32,
    /// What its owner notes at the end of a path; 0 elsewhere.
    mark: u32,
}

/// Paths from any number of roots.
#[derive(Debug)]
pub(super) struct Trie {
    nodes: Vec<Node>,
    labels: Vec<u8>,
    /// All nodes but the roots, by parent, edge and label.
    by_edge: HashTable<NodeId>,
    hasher: DefaultHashBuilder,
}

impl Edge {
    #[inline]
    const fn bit(self) -> u16 {
        1 << self as u16
    }

    fn of(placeholder: Placeholder<'_>) -> (Self, &[u8]) {
        match placeholder {
            Placeholder::Account => (Self::Name, &[]),
            Placeholder::Client => (Self::Client, &[]),
            Placeholder::Attribute(name) => (Self::Attribute, name.as_bytes()),
            Placeholder::Claim(name) => (Self::Claim, name.as_bytes()),
            Placeholder::Thing => (Self::Thing, &[]),
        }
    }
}

impl From<PartyKind> for Edge {
    fn from(kind: PartyKind) -> Self {
        match kind {
            PartyKind::Everybody => Self::Everybody,
            PartyKind::Anonymous => Self::Anonymous,
            PartyKind::Domain => Self::Domain,
            PartyKind::Role => Self::Role,
            PartyKind::Account => Self::Account,
            PartyKind::Thing => Self::Relation,
        }
    }
}

impl Node {
    #[inline]
    fn label<'l>(&self, labels: &'l [u8]) -> &'l [u8] {
        &labels[self.label.0 as usize..self.label.1 as usize]
    }
}

impl Default for Trie {
    fn default() -> Self {
        Self {
            nodes: vec![Node::default()],
            labels: Vec::new(),
            by_edge: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
        }
    }
}

/// The first level of a topic or filter, and what follows its slash.
#[inline]
pub(super) fn first_level(levels: &[u8]) -> (&[u8], Option<&[u8]>) {
    match levels.iter().position(|byte| *byte == b'/') {
        Some(at) => (&levels[..at], Some(&levels[at + 1..])),
        None => (levels, None),
    }
}

impl Trie {
    /// Frees the room for further paths.
    pub(super) fn shrink(&mut self) {
        self.nodes.shrink_to_fit();
        self.labels.shrink_to_fit();
    }

    pub(super) fn add_root(&mut self) -> NodeId {
        self.nodes.push(Node::default());
        self.nodes.len() as NodeId - 1
    }

    /// The child behind an edge, which is made if it is new.
    pub(super) fn add(&mut self, parent: NodeId, edge: Edge, label: &[u8]) -> NodeId {
        if let Some(child) = self.child(parent, edge, label) {
            return child;
        }
        let (id, start) = (self.nodes.len() as NodeId, self.labels.len() as u32);
        self.labels.extend_from_slice(label);
        let above = &mut self.nodes[parent as usize];
        above.children = above.children.saturating_add(1);
        above.edges |= edge.bit();
        if edge == Edge::Piece {
            above.piece_lengths |= 1 << label.len();
        }
        let next_sibling = std::mem::replace(&mut above.first_child, id);
        self.nodes.push(Node {
            parent,
            edge,
            label: (start, self.labels.len() as u32),
            next_sibling,
            ..Node::default()
        });
        let hash = |id: &NodeId| {
            let node = &self.nodes[*id as usize];
            hash_of(&self.hasher, node.parent, node.edge, node.label(&self.labels))
        };
        self.by_edge.insert_unique(hash(&id), id, hash);
        id
    }

    /// Adds the path of a filter, and returns its ends. One that `fails_closed` has a further end for each placeholder:
    /// for a client that lacks the value, it matches whatever follows the levels before its first placeholder.
    pub(super) fn add_filter(&mut self, root: NodeId, filter: &[Part<'_>], fails_closed: bool) -> Vec<NodeId> {
        let (mut node, mut text, mut ends) = (root, Vec::new(), Vec::new());
        // The node before the first level with a placeholder, and whether the current level has one.
        let (mut fixed, mut has_value) = (None, false);
        for part in filter {
            match *part {
                Part::Text(levels) => {
                    for byte in levels.bytes() {
                        if byte == b'/' {
                            node = self.add_level(node, &std::mem::take(&mut text), std::mem::take(&mut has_value));
                        } else {
                            text.push(byte);
                        }
                    }
                }
                Part::Value(placeholder) => {
                    let (fixed, (edge, name)) = (*fixed.get_or_insert(node), Edge::of(placeholder));
                    for piece in std::mem::take(&mut text).chunks(PIECE_BYTES_MAX) {
                        node = self.add(node, Edge::Piece, piece);
                    }
                    (node, has_value) = (self.add(node, edge, name), true);
                    if fails_closed {
                        let level = self.add(fixed, Edge::AnyLevel, &[]);
                        let levels = self.add(level, Edge::AnyLevels, &[]);
                        ends.push(self.add(levels, edge, name));
                    }
                }
            }
        }
        ends.push(self.add_level(node, &text, has_value));
        ends
    }

    fn add_level(&mut self, parent: NodeId, text: &[u8], follows_value: bool) -> NodeId {
        match text {
            b"+" if !follows_value => self.add(parent, Edge::AnyLevel, &[]),
            b"#" if !follows_value => self.add(parent, Edge::AnyLevels, &[]),
            _ => self.add(parent, Edge::Level, text),
        }
    }

    #[inline]
    pub(super) fn mark(&self, node: NodeId) -> u32 {
        self.nodes[node as usize].mark
    }

    pub(super) fn set_mark(&mut self, node: NodeId, mark: u32) {
        self.nodes[node as usize].mark = mark;
    }

    #[inline]
    pub(super) fn is_leaf(&self, node: NodeId) -> bool {
        self.nodes[node as usize].edges == 0
    }

    #[inline]
    pub(super) fn has_edge(&self, node: NodeId, edge: Edge) -> bool {
        self.nodes[node as usize].edges & edge.bit() != 0
    }

    #[inline]
    pub(super) fn child(&self, parent: NodeId, edge: Edge, label: &[u8]) -> Option<NodeId> {
        let node = &self.nodes[parent as usize];
        if node.edges & edge.bit() == 0 {
            return None;
        }
        self.look_up(parent, node, edge, label)
    }

    fn look_up(&self, parent: NodeId, node: &Node, edge: Edge, label: &[u8]) -> Option<NodeId> {
        let is_it = |id: &NodeId| {
            let child = &self.nodes[*id as usize];
            child.edge == edge && child.parent == parent && child.label(&self.labels) == label
        };
        if node.children > FEW {
            let hash = hash_of(&self.hasher, parent, edge, label);
            return self.by_edge.find(hash, is_it).copied();
        }
        let mut child = node.first_child;
        while child != 0 && !is_it(&child) {
            child = self.nodes[child as usize].next_sibling;
        }
        (child != 0).then_some(child)
    }

    /// The children of a node, each with its edge and label.
    pub(super) fn children(&self, parent: NodeId) -> impl Iterator<Item = (NodeId, Edge, &[u8])> {
        let mut next = self.nodes[parent as usize].first_child;
        std::iter::from_fn(move || {
            let (id, node) = (next, &self.nodes[next as usize]);
            next = node.next_sibling;
            (id != 0).then(|| (id, node.edge, node.label(&self.labels)))
        })
    }

    /// The first result of `at_end` for the mark of a filter that matches a topic. MQTT 5.0 §4.7.2: a leading wildcard
    /// matches no topic that begins with `$`. Neither does a leading placeholder, whose value a client may choose.
    pub(super) fn find<T>(
        &self,
        root: NodeId,
        topic: &[u8],
        party: &Party<'_>,
        at_end: &dyn Fn(u32) -> Option<T>,
    ) -> Option<T> {
        if topic.first() != Some(&b'$') {
            return self.find_below(root, Some(topic), party, at_end);
        }
        let (level, rest) = first_level(topic);
        self.after_text(root, level, party, &mut |next| {
            self.find_below(next, rest, party, at_end)
        })
    }

    /// As [`Self::find`], for the levels that are left of a topic.
    pub(super) fn find_below<T>(
        &self,
        mut node: NodeId,
        mut levels: Option<&[u8]>,
        party: &Party<'_>,
        at_end: &dyn Fn(u32) -> Option<T>,
    ) -> Option<T> {
        loop {
            let edges = self.nodes[node as usize].edges;
            if let Some(any) = self.child(node, Edge::AnyLevels, &[])
                && let found @ Some(_) = self.find_at_open_end(any, party, at_end)
            {
                return found;
            }
            let Some(left) = levels else {
                return at_end(self.mark(node));
            };
            let (level, rest) = first_level(left);
            levels = rest;
            // Most nodes have only one way on.
            if edges & (TEMPLATES | Edge::AnyLevel.bit()) == 0 {
                node = self.child(node, Edge::Level, level)?;
                continue;
            }
            let next = &mut |next: NodeId| self.find_below(next, rest, party, at_end);
            if let found @ Some(_) = self.after_level(node, level, party, next) {
                return found;
            }
            node = self.child(node, Edge::AnyLevel, &[])?;
        }
    }

    /// As [`Self::find`], at a `#`: for its own mark, and those of the placeholders for which the party has no value.
    fn find_at_open_end<T>(&self, any: NodeId, party: &Party<'_>, at_end: &dyn Fn(u32) -> Option<T>) -> Option<T> {
        if let found @ Some(_) = at_end(self.mark(any)) {
            return found;
        }
        let mut lacking = self
            .children(any)
            .filter(|(_, edge, name)| value_of(party, *edge, name).is_none());
        lacking.find_map(|(end, ..)| at_end(self.mark(end)))
    }

    /// The first result of `next` for a node to which text and placeholders lead that spell this level.
    pub(super) fn after_level<T>(
        &self,
        node: NodeId,
        level: &[u8],
        party: &Party<'_>,
        next: &mut dyn FnMut(NodeId) -> Option<T>,
    ) -> Option<T> {
        let found = self.after_text(node, level, party, next);
        let edges = self.nodes[node as usize].edges;
        if found.is_some() || edges & TEMPLATES == 0 {
            return found;
        }
        let mut after_value = |edge: Edge, name: &str, value: &str| {
            let rest = level.strip_prefix(value.as_bytes())?;
            let child = self.child(node, edge, name.as_bytes())?;
            is_usable(value).then(|| self.after_level(child, rest, party, next))?
        };
        for (edge, value) in [
            (Edge::Name, party.name),
            (Edge::Client, party.client),
            (Edge::Thing, party.thing),
        ] {
            if edges & edge.bit() != 0
                && let Some(value) = value
                && let found @ Some(_) = after_value(edge, "", value)
            {
                return found;
            }
        }
        let identity = party.identity?;
        let maps = [(Edge::Attribute, &identity.attributes), (Edge::Claim, &identity.claims)];
        let mut maps = maps.into_iter().filter(|(edge, _)| edges & edge.bit() != 0);
        maps.find_map(|(edge, values)| values.iter().find_map(|(name, value)| after_value(edge, name, value)))
    }

    /// As [`Self::after_level`], for the paths that begin with text.
    pub(super) fn after_text<T>(
        &self,
        node: NodeId,
        level: &[u8],
        party: &Party<'_>,
        next: &mut dyn FnMut(NodeId) -> Option<T>,
    ) -> Option<T> {
        if let Some(child) = self.child(node, Edge::Level, level)
            && let found @ Some(_) = next(child)
        {
            return found;
        }
        let mut lengths = self.nodes[node as usize].piece_lengths;
        while lengths != 0 {
            let (piece, rest) = level.split_at_checked(lengths.trailing_zeros() as usize)?;
            if let Some(child) = self.child(node, Edge::Piece, piece)
                && let found @ Some(_) = self.after_level(child, rest, party, next)
            {
                return found;
            }
            lengths &= lengths - 1;
        }
        None
    }
}

/// The value of the placeholder that an edge stands for, if the party has a usable one.
pub(super) fn value_of<'p>(party: &Party<'p>, edge: Edge, name: &[u8]) -> Option<&'p str> {
    let name = || std::str::from_utf8(name).ok();
    let value = match edge {
        Edge::Name => party.name?,
        Edge::Client => party.client?,
        Edge::Thing => party.thing?,
        Edge::Attribute => party.identity?.attributes.get(name()?)?.as_str(),
        Edge::Claim => party.identity?.claims.get(name()?)?.as_str(),
        _ => return None,
    };
    is_usable(value).then_some(value)
}

fn hash_of(hasher: &DefaultHashBuilder, parent: NodeId, edge: Edge, label: &[u8]) -> u64 {
    hasher.hash_one((u64::from(parent) << 8 | edge as u64, label))
}
