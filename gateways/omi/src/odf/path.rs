//! O-DF paths and their topics.

use serde::{Deserialize, Serialize};

/// Characters of an id that have a meaning in topics, and their escapes.
const ESCAPES: [(char, &str); 5] = [('/', "%2F"), ('+', "%2B"), ('#', "%23"), ('$', "%24"), ('%', "%25")];

/// `Objects` (empty), an Object (`plant/7/`) or an InfoItem (`plant/7/temp`, which is its topic).
///
/// An Object's path is a prefix of all paths in it, so a subtree is a range of a sorted map.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Path(String);

impl Path {
    /// Levels of a path. An envelope with such a path still fits the depth of a stanza.
    pub(crate) const DEPTH_MAX: usize = 16;

    /// Bytes of a path. The broker may allow fewer for a topic.
    pub(crate) const BYTES_MAX: usize = 1000;

    /// `None` for a topic that O-DF cannot name: it has one level only, an empty one, or too many.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_name = |level: &str| !level.is_empty() && escape(unescape(level).trim()) == level;
        let path = Self(text.to_owned());
        (text.contains('/') && path.depth() <= Self::DEPTH_MAX && path.levels().all(is_name)).then_some(path)
    }

    pub(crate) fn object(&self, id: &str) -> Self {
        Self(format!("{}{}/", self.0, escape(id)))
    }

    pub(crate) fn item(&self, name: &str) -> Self {
        Self(format!("{}{}", self.0, escape(name)))
    }

    /// `path` as seen from the root when this Object is its root.
    pub(crate) fn join(&self, path: &Self) -> Self {
        Self(format!("{}{}", self.0, path.0))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_item(&self) -> bool {
        !self.0.is_empty() && !self.0.ends_with('/')
    }

    pub(crate) fn depth(&self) -> usize {
        self.levels().count()
    }

    /// The Object's id or the InfoItem's name.
    pub(crate) fn name(&self) -> String {
        unescape(self.levels().last().unwrap_or_default())
    }

    /// The first `depth` levels.
    pub(crate) fn truncated(&self, depth: usize) -> Self {
        Self(self.0.split_inclusive('/').take(depth).collect())
    }

    /// Whether `other` is this path or below it.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        self == other || !self.is_item() && other.0.starts_with(&self.0)
    }

    fn levels(&self) -> impl Iterator<Item = &str> {
        self.0.split_terminator('/')
    }
}

/// A percent sign is escaped only where it could be mistaken for an escape.
fn escape(name: &str) -> String {
    let mut level = String::with_capacity(name.len());
    for (at, c) in name.char_indices() {
        match ESCAPES.iter().find(|(special, _)| *special == c) {
            Some((_, code)) if c != '%' || ESCAPES.iter().any(|(_, code)| name[at..].starts_with(code)) => {
                level.push_str(code);
            }
            _ => level.push(c),
        }
    }
    level
}

fn unescape(level: &str) -> String {
    ESCAPES
        .iter()
        .fold(level.to_owned(), |name, (c, code)| name.replace(code, &c.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_is_one_level_of_a_topic() {
        for (name, topic) in [
            ("km/h", "a/km%2Fh"),
            ("100%", "a/100%"),
            ("%2F", "a/%252F"),
            ("#+°", "a/%23%2B°"),
        ] {
            let path = Path::default().object("a").item(name);
            assert_eq!((path.as_str(), &*path.name()), (topic, name));
            assert_eq!(Path::parse(topic), Some(path));
        }
    }

    #[test]
    fn some_topics_have_no_path() {
        for topic in ["temp", "/a/b", "a//b", "$odf/a/b", "a/ b", &"a/".repeat(17)] {
            assert_eq!(Path::parse(topic), None, "{topic}");
        }
    }
}
