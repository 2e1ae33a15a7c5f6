//! O-DF: a tree of Objects with InfoItems and their values.
//!
//! Parsing is lenient about order and namespaces, and keeps only what the schemas allow. So whatever is written is
//! valid.

mod parse;
mod path;
mod write;

use std::collections::BTreeMap;

pub(crate) use self::path::Path;
use crate::time::Time;

/// An `Objects` element, by path. The Objects above every path are in it too; the root is not.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tree(BTreeMap<Path, Entry>);

/// An Object without its children, or an InfoItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Entry {
    pub(crate) details: Details,
    pub(crate) values: Vec<Value>,
}

/// All that describes an Object or an InfoItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Details {
    pub(crate) attributes: Attributes,
    /// An InfoItem's other names. An Object's ids, unless it has only one without attributes.
    pub(crate) names: Vec<Label>,
    pub(crate) descriptions: Vec<Label>,
    /// The InfoItems of `MetaData`, by name. In a read, an empty element asks for them.
    pub(crate) metadata: Option<BTreeMap<String, Entry>>,
}

/// Attribute values by namespace and name.
pub(crate) type Attributes = BTreeMap<(String, String), String>;

/// An `id`, `altname` or `description`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Label {
    pub(crate) text: String,
    pub(crate) attributes: Attributes,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Value {
    pub(crate) text: String,
    /// Nested O-DF, such as the parameters of a call.
    pub(crate) objects: Option<Tree>,
    pub(crate) type_: Option<String>,
    pub(crate) time: Option<Time>,
    pub(crate) attributes: Attributes,
}

impl Tree {
    /// The entry at `path`, which is added if it is missing.
    pub(crate) fn entry(&mut self, path: Path) -> &mut Entry {
        for depth in 1..path.depth() {
            self.0.entry(path.truncated(depth)).or_default();
        }
        self.0.entry(path).or_default()
    }

    pub(crate) fn get(&self, path: &Path) -> Option<&Entry> {
        self.0.get(path)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (&Path, &Entry)> {
        self.0.iter()
    }

    /// Roughly its bytes as XML.
    pub(crate) fn size(&self) -> usize {
        self.iter().map(|(path, entry)| entry.size(path.as_str())).sum()
    }

    pub(crate) fn paths(&self) -> Vec<Path> {
        self.0.keys().cloned().collect()
    }

    /// What a request is about: the paths with nothing below them. An empty tree names the root.
    pub(crate) fn leaves(&self) -> Vec<Path> {
        match self.is_empty() {
            true => vec![Path::default()],
            false => self.0.keys().filter(|path| self.is_leaf(path)).cloned().collect(),
        }
    }

    pub(crate) fn is_leaf(&self, path: &Path) -> bool {
        self.below(path).next().is_none()
    }

    /// One tree for each top-level Object, with its id.
    pub(crate) fn split(&self) -> BTreeMap<String, Self> {
        let mut trees = BTreeMap::<String, Self>::new();
        for (path, entry) in &self.0 {
            let tree = trees.entry(path.truncated(1).name()).or_default();
            tree.0.insert(path.clone(), entry.clone());
        }
        trees
    }

    fn below<'a>(&'a self, parent: &'a Path) -> impl Iterator<Item = (&'a Path, &'a Entry)> {
        let from_parent = self.0.range(parent..).take_while(|(path, _)| parent.contains(path));
        from_parent.filter(move |(path, _)| *path != parent)
    }
}

impl FromIterator<(Path, Entry)> for Tree {
    fn from_iter<I: IntoIterator<Item = (Path, Entry)>>(entries: I) -> Self {
        let mut tree = Self::default();
        for (path, entry) in entries.into_iter().filter(|(path, _)| path.depth() > 0) {
            tree.entry(path).merge(entry);
        }
        tree
    }
}

impl FromIterator<Path> for Tree {
    fn from_iter<I: IntoIterator<Item = Path>>(paths: I) -> Self {
        paths.into_iter().map(|path| (path, Entry::default())).collect()
    }
}

impl Value {
    /// Roughly its bytes as XML.
    pub(crate) fn size(&self) -> usize {
        let nested = self.objects.as_ref().map_or(0, Tree::size);
        element_size(&self.text, &self.attributes) + self.type_.as_ref().map_or(0, String::len) + nested
    }
}

impl Entry {
    fn size(&self, name: &str) -> usize {
        name.len() + self.details.size() + self.values.iter().map(Value::size).sum::<usize>()
    }

    fn merge(&mut self, newer: Self) {
        self.details.merge(newer.details);
        self.values.extend(newer.values);
    }
}

impl Details {
    /// Roughly their bytes as XML.
    pub(crate) fn size(&self) -> usize {
        let labels = self
            .names
            .iter()
            .chain(&self.descriptions)
            .map(|label| element_size(&label.text, &label.attributes));
        let metadata = self.metadata.iter().flatten().map(|(name, item)| item.size(name));
        element_size("", &self.attributes) + labels.chain(metadata).sum::<usize>()
    }

    /// Adds `newer`, which replaces attributes, names and metadata of the same name and descriptions in the same
    /// language.
    pub(crate) fn merge(&mut self, newer: Self) {
        self.attributes.extend(newer.attributes);
        if !newer.names.is_empty() {
            self.names = newer.names;
        }
        self.descriptions
            .retain(|old| newer.descriptions.iter().all(|new| new.attributes != old.attributes));
        self.descriptions.extend(newer.descriptions);
        if let Some(metadata) = newer.metadata {
            self.metadata.get_or_insert_default().extend(metadata);
        }
    }
}

fn element_size(text: &str, attributes: &Attributes) -> usize {
    const MARKUP_BYTES: usize = 80;
    let attributes = attributes
        .iter()
        .map(|((ns, name), value)| ns.len() + name.len() + value.len());
    MARKUP_BYTES + text.len() + attributes.sum::<usize>()
}
