//! The index of topic filters (§4.7), and the order in which a filter visits topics.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound;

use smallvec::{SmallVec, smallvec};

pub(crate) const WILDCARDS: [char; 2] = ['+', '#'];

/// Values by `filter`, a zero byte, and `owner`. The first level of every filter is literal: it is the service or
/// account that qualifies it.
///
/// A sorted map serves as the trie: a level exists if a key begins with it. That needs no memory for inner nodes. A lookup
/// searches only at the depths where some filter has a wildcard, and the filters of a fleet have theirs at one or two.
#[derive(Clone, Debug)]
pub struct Index<V> {
    pub(crate) exact: BTreeMap<Box<str>, V>,
    wild: BTreeMap<Box<str>, V>,
    /// For each level after the first, what the keys with a wildcard have there. The last is in use.
    depths: Vec<Depth>,
}

/// How many keys have `+` at one level, how many `#`, and how many end there otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Depth {
    single: i32,
    multi: i32,
    ends: i32,
}

/// A lookup gives up a path that no filter has after so many levels at the latest.
const UNCHECKED_LEVELS_MAX: usize = 4;

impl<V> Default for Index<V> {
    fn default() -> Self {
        Self {
            exact: BTreeMap::new(),
            wild: BTreeMap::new(),
            depths: Vec::new(),
        }
    }
}

/// Whether a qualified filter, or the key of one, has a wildcard.
pub fn is_wild(key: &str) -> bool {
    let filter = key.split('\0').next().unwrap_or_default();
    filter
        .split_once('/')
        .is_some_and(|(_, levels)| levels.contains(WILDCARDS))
}

/// As [`str::split_once`] for an ASCII byte, with fewer instructions. A message takes a dozen of these.
#[inline]
pub fn split_at_byte(text: &str, byte: u8) -> Option<(&str, &str)> {
    let at = memchr::memchr(byte, text.as_bytes())?;
    text.get(..at).zip(text.get(at + 1..))
}

/// A topic or filter as clients write it.
pub fn unqualified(name: &str) -> &str {
    split_at_byte(name, b'/').unwrap_or_default().1
}

/// Whether a client's topic or filter is of its own account, and names no pubsub node.
pub fn is_private(name: &str) -> bool {
    name.starts_with('$')
        && (matches!(name.split('/').next(), Some("$xmpp" | "$share")) || name == crate::link::mqtt::things::EVENTS)
}

/// Whether a client's topic or filter is below `$SYS`.
pub fn is_system(name: &str) -> bool {
    name.starts_with('$') && name.split('/').next() == Some("$SYS")
}

/// Whether no pubsub node is the topic of this name. Below `$SYS` there are only the topics in which bridges report
/// whether they are connected.
pub fn is_reserved(name: &str) -> bool {
    is_private(name) || (is_system(name) && !is_bridge_state(name))
}

/// Whether a client's topic is one in which a bridge reports whether it is connected.
pub fn is_bridge_state(name: &str) -> bool {
    name.starts_with("$SYS/broker/connection/") && name.ends_with("/state")
}

/// Whether MQTT clients can publish to the pubsub node of this name.
pub fn is_topic(name: &str) -> bool {
    heronry_mqtt::topic::is_name(name) && !is_reserved(name)
}

/// The entries whose keys begin with `prefix`.
pub fn with_prefix<'m, V, P: AsRef<str>>(
    map: &'m BTreeMap<Box<str>, V>,
    prefix: P,
) -> impl Iterator<Item = (&'m str, &'m V)> + use<'m, V, P> {
    let entries = map.range::<str, _>((Bound::Included(prefix.as_ref()), Bound::Unbounded));
    entries
        .map(|(key, value)| (&**key, value))
        .take_while(move |(key, _)| key.starts_with(prefix.as_ref()))
}

/// The entries of exactly this filter. Their zero byte sorts them before those of longer filters.
pub(crate) fn of_filter<'m, 'f, V>(
    map: &'m BTreeMap<Box<str>, V>,
    filter: &'f str,
) -> impl Iterator<Item = (&'m str, &'m V)> + use<'m, 'f, V> {
    with_prefix(map, filter).take_while(|(key, _)| key.as_bytes().get(filter.len()) == Some(&0))
}

impl<V> Index<V> {
    /// Whether it has no key.
    pub fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.wild.is_empty()
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&V> {
        if is_wild(key) { &self.wild } else { &self.exact }.get(key)
    }

    /// As [`Self::get`], to change it.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut V> {
        if is_wild(key) { &mut self.wild } else { &mut self.exact }.get_mut(key)
    }

    /// Adds or replaces an entry, or removes it for `None`.
    pub fn set(&mut self, key: &str, value: Option<V>) {
        self.replace(key, value);
    }

    /// As [`Self::set`]; returns the former value.
    pub fn replace(&mut self, key: &str, value: Option<V>) -> Option<V> {
        let (is_wild, is_added) = (is_wild(key), value.is_some());
        let map = if is_wild { &mut self.wild } else { &mut self.exact };
        let former = match value {
            Some(value) => map.insert(key.into(), value),
            None => map.remove(key),
        };
        if is_wild && is_added != former.is_some() {
            self.count_levels(key, if is_added { 1 } else { -1 });
        }
        former
    }

    fn count_levels(&mut self, key: &str, change: i32) {
        let filter = key.split('\0').next().unwrap_or_default();
        let count = filter.matches('/').count();
        self.depths.resize(count.max(self.depths.len()), Depth::default());
        for (at, (level, depth)) in filter.split('/').skip(1).zip(&mut self.depths).enumerate() {
            depth.single += change * i32::from(level == "+");
            depth.multi += change * i32::from(level == "#");
            depth.ends += change * i32::from(level != "#" && at + 1 == count);
        }
        while self.depths.pop_if(|last| *last == Depth::default()).is_some() {}
    }

    /// Whether an entry has exactly this filter.
    pub fn contains(&self, filter: &str) -> bool {
        self.owners_of(filter).next().is_some()
    }

    /// The owners of exactly this filter, in their order.
    pub fn owners_of<'i, 'f>(&'i self, filter: &'f str) -> impl Iterator<Item = &'i str> + use<'i, 'f, V> {
        let map = if is_wild(filter) { &self.wild } else { &self.exact };
        of_filter(map, filter).map(|(key, _)| &key[filter.len() + 1..])
    }

    /// The keys with a wildcard that are not before this text.
    pub fn wild_keys_from(&self, from: &str) -> impl Iterator<Item = &str> + use<'_, V> {
        let later = self.wild.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        later.map(|(key, _)| &**key)
    }

    /// The keys that begin with this text, in no order.
    pub fn keys_with<'i, 'p>(&'i self, prefix: &'p str) -> impl Iterator<Item = &'i str> + use<'i, 'p, V> {
        let entries = with_prefix(&self.exact, prefix).chain(with_prefix(&self.wild, prefix));
        entries.map(|(key, _)| key)
    }

    /// How many keys are from `from` on and before the later `end`, or `max` if that is less.
    pub fn count_between(&self, from: &str, end: &str, max: usize) -> usize {
        let between = (Bound::Included(from), Bound::Excluded(end));
        let [exact, wild] = [&self.exact, &self.wild].map(|map| map.range::<str, _>(between));
        exact.chain(wild).take(max).count()
    }

    /// The filter of the first key that is not before this text.
    pub fn first_filter_from(&self, from: &str) -> Option<&str> {
        let later = (Bound::Included(from), Bound::Unbounded);
        let firsts = [&self.exact, &self.wild].map(|map| map.range::<str, _>(later).next());
        firsts
            .into_iter()
            .flatten()
            .map(|(key, _)| key)
            .min()?
            .split('\0')
            .next()
    }

    /// The keys and values of the filters that match a topic. Those of one filter are adjacent and sorted.
    pub fn matching(&self, topic: &str) -> Vec<(&str, &V)> {
        let mut found = Vec::new();
        self.visit_filters(topic, |map, filter| found.extend(of_filter(map, filter)));
        found
    }

    /// As [`Self::matching`]; `None` if there are more than `max`, of which no more are looked at.
    pub fn matching_at_most(&self, topic: &str, max: usize) -> Option<Vec<(&str, &V)>> {
        let (mut found, enough) = (Vec::new(), max.saturating_add(1));
        self.visit_filters(topic, |map, filter| {
            found.extend(of_filter(map, filter).take(enough - found.len()));
        });
        (found.len() <= max).then_some(found)
    }

    /// The owners, keys and values of the filters that match a topic, in the order of the owners from `first` on. Only
    /// the entries that are taken are looked at, and one more of each filter.
    pub fn matching_by_owner<'i>(
        &'i self,
        topic: &str,
        first: &str,
    ) -> impl Iterator<Item = (&'i str, &'i str, &'i V)> + use<'i, V> {
        let (mut filters, mut heads) = (Vec::new(), BinaryHeap::new());
        self.visit_filters(topic, |map, filter| {
            let (prefix, start) = ([filter, "\0"].concat(), [filter, "\0", first].concat());
            let entries = map.range::<str, _>((Bound::Included(start.as_str()), Bound::Unbounded));
            let owned =
                entries.map_while(move |(key, value)| Some((key.strip_prefix(prefix.as_str())?, &**key, value)));
            let mut owned = owned.peekable();
            if let Some(&(owner, ..)) = owned.peek() {
                heads.push(Reverse((owner, filters.len())));
                filters.push(owned);
            }
        });
        std::iter::from_fn(move || {
            let Reverse((_, position)) = heads.pop()?;
            let entry = filters[position].next();
            heads.extend(filters[position].peek().map(|&(owner, ..)| Reverse((owner, position))));
            entry
        })
    }

    /// How many entries [`Self::matching`] has, or `max` if that is less.
    pub fn count_matching(&self, topic: &str, max: usize) -> usize {
        let mut count = 0;
        self.visit_filters(topic, |map, filter| {
            count += of_filter(map, filter).take(max - count).count();
        });
        count
    }

    /// Visits the filters that match a topic and may have entries, each with the map that would have them.
    pub(crate) fn visit_filters<'i>(&'i self, topic: &str, mut visit: impl FnMut(&'i BTreeMap<Box<str>, V>, &str)) {
        if !self.exact.is_empty() {
            visit(&self.exact, topic);
        }
        let Some((scope, levels)) = (!self.wild.is_empty()).then(|| split_at_byte(topic, b'/')).flatten() else {
            return;
        };
        let mut path = String::with_capacity(topic.len() + 4);
        // How much of the path stays, the level that follows with its depth, and what is left of the topic.
        let mut open: SmallVec<[_; 4]> = smallvec![(0, scope, 0, Some(levels))];
        while let Some((length, level, depth, rest)) = open.pop() {
            path.truncate(length);
            path.push_str(level);
            if rest.is_none() && self.depths[depth - 1].ends > 0 {
                visit(&self.wild, &path);
            }
            let Some(below) = self.depths.get(depth) else { continue };
            path.push('/');
            // §4.7.2: no wildcard matches a first level that begins with `$`.
            let takes_wildcards = depth > 0 || !levels.starts_with('$');
            let has_longer_filters = below.ends > 0 || depth + 1 < self.depths.len();
            if let Some(rest) = rest.filter(|_| has_longer_filters) {
                let forks = takes_wildcards && below.single > 0;
                let is_checked = depth > 0 && (forks || depth % UNCHECKED_LEVELS_MAX == 0);
                if is_checked && with_prefix(&self.wild, &path).next().is_none() {
                    continue;
                }
                let (next, rest) = split_at_byte(rest, b'/').map_or((rest, None), |(next, rest)| (next, Some(rest)));
                open.push((path.len(), next, depth + 1, rest));
                if forks {
                    open.push((path.len(), "+", depth + 1, rest));
                }
            }
            if takes_wildcards && below.multi > 0 {
                path.push('#');
                visit(&self.wild, &path);
            }
        }
    }
}

/// The common prefix of all topics that match a qualified filter.
pub fn literal_prefix(filter: &str) -> &str {
    let prefix = filter.split(WILDCARDS).next().unwrap_or_default();
    // `a/#` also matches `a`.
    let parent = prefix.strip_suffix('/').filter(|parent| parent.contains('/'));
    parent.filter(|_| filter[prefix.len()..] == *"#").unwrap_or(prefix)
}

/// Where a search of sorted topics goes on after `topic`: none in between matches the filter.
pub fn seek_after(filter: &str, topic: &str) -> String {
    let (mut wanted, mut start) = (filter.split('/'), 0);
    for level in topic.split('/') {
        let parent = &topic[..start];
        // `0` is the character after `/`.
        let after_parent = || format!("{}0", parent.strip_suffix('/').unwrap_or(topic));
        match wanted.next() {
            Some("#") => break,
            Some(wanted) if wanted == "+" || wanted == level => start += level.len() + 1,
            Some(wanted) => {
                let candidates = [format!("{parent}{wanted}"), format!("{parent}{wanted}/")];
                return candidates
                    .into_iter()
                    .find(|next| **next > *topic)
                    .unwrap_or_else(after_parent);
            }
            None => return after_parent(),
        }
    }
    format!("{topic}\0")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use heronry_mqtt::topic::{is_filter, matches};

    use super::*;

    /// All paths of up to three of these levels.
    fn paths(levels: &[&str]) -> BTreeSet<String> {
        let mut paths = vec!["s".to_owned()];
        for _ in 0..3 {
            for path in paths.clone() {
                paths.extend(levels.iter().map(|level| format!("{path}/{level}")));
            }
        }
        paths.into_iter().skip(1).collect()
    }

    fn filters() -> Vec<String> {
        let paths = paths(&["", "a", "a-", "$", "+", "#"]).into_iter();
        paths.filter(|filter| is_filter(filter)).collect()
    }

    const LEVELS: [&str; 5] = ["", "a", "a-", "a0", "$"];

    #[test]
    fn the_index_finds_what_comparing_every_filter_finds() {
        let (mut index, filters) = (Index::default(), filters());
        for filter in &filters {
            index.set(&format!("{filter}\0owner/+"), Some(filter));
        }
        for topic in paths(&LEVELS) {
            let mut found: Vec<_> = index.matching(&topic).into_iter().map(|(_, filter)| *filter).collect();
            found.sort();
            let expected: Vec<_> = filters
                .iter()
                .filter(|filter| matches(unqualified(filter), unqualified(&topic)))
                .collect();
            assert_eq!(found, expected, "{topic}");
        }
    }

    #[test]
    fn a_few_filters_are_found_while_others_come_and_go() {
        let (filters, topics) = (filters(), paths(&LEVELS));
        let mut index = Index::default();
        for (at, filter) in filters.iter().enumerate() {
            let held = &filters[at.saturating_sub(1)..=at];
            (0..2).for_each(|_| index.set(&format!("{filter}\0o"), Some(filter)));
            for gone in &filters[at.saturating_sub(3)..at.saturating_sub(1)] {
                index.set(&format!("{gone}\0o"), None);
            }
            for topic in &topics {
                let found = BTreeSet::from_iter(index.matching(topic).into_iter().map(|(_, filter)| *filter));
                let expected = held.iter().filter(|it| matches(unqualified(it), unqualified(topic)));
                assert_eq!(found, expected.collect(), "{topic}");
            }
        }
        filters.iter().for_each(|it| index.set(&format!("{it}\0o"), None));
        assert_eq!(index.depths, []);
    }

    #[test]
    fn matches_come_by_owner_from_any_owner_on() {
        let mut index = Index::default();
        for key in ["s/a\0b", "s/a\0d", "s/a/b\0c", "s/+\0a", "s/+\0d", "s/#\0c", "s/b\0e"] {
            index.set(key, Some(()));
        }
        let owners = |first| String::from_iter(index.matching_by_owner("s/a", first).map(|(owner, ..)| owner));
        assert_eq!(["", "c", "d0"].map(owners), ["abcdd", "cdd", ""]);
        assert_eq!(
            [4, 5].map(|max| index.matching_at_most("s/a", max).is_some()),
            [false, true]
        );
    }

    #[test]
    fn seeking_skips_subtrees_and_no_match() {
        let topics = paths(&LEVELS);
        for filter in filters() {
            let prefix = literal_prefix(&filter);
            let (mut from, mut visited) = (prefix.to_owned(), BTreeSet::new());
            while let Some(topic) = topics.range(from..).next().filter(|topic| topic.starts_with(prefix)) {
                assert!(visited.insert(topic), "{filter} visits {topic} twice");
                from = seek_after(&filter, topic);
            }
            let missed = topics
                .iter()
                .find(|topic| matches(&filter, topic) && !visited.contains(topic));
            assert_eq!(missed, None, "{filter}");
        }
        assert_eq!(seek_after("s/+/state", "s/7/log/1"), "s/7/state");
        assert_eq!(seek_after("s/+/state", "s/7/trace/1"), "s/70");
    }
}
