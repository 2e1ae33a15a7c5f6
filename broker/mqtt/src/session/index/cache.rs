//! The part of the index of subscriptions that is in memory.
//!
//! A read learns a *range* of keys: the entries in it, and that there are no others. So one read answers for all topics that
//! fall between two filters, and a small index is soon in memory as a whole. Every change is made here too, so nothing is ever
//! invalidated. A cache that is full is emptied.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;

use hashbrown::HashSet;
use prost::Message as _;

use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::topic_index::{Index, split_at_byte};
use heronry_rows::{Key, Rows, Value};

/// The fewest rows of one read.
pub(super) const PAGE_MIN: usize = 4;

/// The approximate memory of an entry, a range or a topic, beside its text.
const ENTRY_BYTES: usize = 80;

/// Follows all keys, since no address contains this character.
const END: &str = "\u{10ffff}";

/// Entries of the index, by qualified filter and client. The default is a whole index without any.
#[derive(Debug, Default)]
pub(in crate::session) struct Cache {
    /// What the keys of the rows begin with.
    prefix: Key,
    entries: Index<Options>,
    /// Whether the rows may have further entries.
    is_partial: bool,
    /// If so, the ranges in which they have none: the first key of each, and the key after it. No two touch.
    ranges: BTreeMap<Box<str>, Box<str>>,
    /// The memory of the entries and the ranges.
    bytes: usize,
    /// Topics of which all matching entries are here, and their memory.
    topics: HashSet<Box<str>>,
    topic_bytes: usize,
}

/// Some of the entries that match a qualified topic.
#[derive(Clone, Copy)]
pub(in crate::session) struct Wanted<'a> {
    pub(in crate::session) topic: &'a str,
    /// What the names of the clients begin with.
    pub(in crate::session) clients: &'a str,
    /// The first name.
    pub(in crate::session) first: &'a str,
    /// How many of each filter.
    pub(in crate::session) count: usize,
}

impl<'a> Wanted<'a> {
    /// The first `count` entries of each matching filter.
    pub(in crate::session) const fn first(topic: &'a str, count: usize) -> Self {
        Self {
            topic,
            clients: "",
            first: "",
            count,
        }
    }

    /// All entries of the clients whose names begin so.
    pub(in crate::session) const fn of_clients(topic: &'a str, clients: &'a str) -> Self {
        Self {
            topic,
            clients,
            first: clients,
            count: usize::MAX,
        }
    }
}

impl Cache {
    /// An empty cache of the rows under a prefix. Unless it `is_partial`, the caller adds all entries.
    pub(super) fn new(prefix: Key, is_partial: bool) -> Self {
        Self {
            prefix,
            is_partial,
            ..Self::default()
        }
    }

    /// The key of an entry's row.
    pub(super) fn row_key(&self, key: &str) -> Key {
        [&self.prefix[..], key.as_bytes()].concat().into()
    }

    /// The memory of its entries, as an estimate.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The entries in memory. They are complete only as far as the caller has just had them read.
    #[inline]
    pub(in crate::session) const fn as_read(&self) -> &Index<Options> {
        &self.entries
    }

    /// The entries in memory, if all that match a qualified topic are known to be among them.
    #[inline]
    pub(in crate::session) fn cached(&self, topic: &str) -> Option<&Index<Options>> {
        (!self.is_partial || self.topics.contains(topic)).then_some(&self.entries)
    }

    /// An index with the wanted entries, for a caller that cannot change the cache.
    pub(in crate::session) fn view(&self, wanted: Wanted<'_>, rows: &dyn Rows) -> Cow<'_, Index<Options>> {
        self.cached(wanted.topic).map_or_else(
            || {
                let mut own = Self::new(self.prefix.clone(), true);
                own.read_matches(wanted, rows);
                Cow::Owned(own.entries)
            },
            Cow::Borrowed,
        )
    }

    /// Adds, changes or removes an entry. Later reads leave it alone, so its row may follow in the same step.
    pub(super) fn set(&mut self, key: &str, options: Option<Options>) {
        self.put(key, options);
        if self.is_partial && self.end_of_range(key).is_none() {
            self.add_range(key, &[key, "\0"].concat());
        }
    }

    /// Forgets the entries, or the topics, beyond their share of the memory. All changes must be in finished transactions.
    pub(super) fn trim(&mut self, bytes_max: usize) {
        if self.bytes > bytes_max - bytes_max / 4 {
            *self = Self::new(self.prefix.clone(), true);
        } else if self.topic_bytes > bytes_max / 4 {
            (self.topics, self.topic_bytes) = Default::default();
        }
    }

    /// Reads the wanted entries. The walk treats the sorted keys as a trie, and leaves a branch that is in memory as a whole.
    pub(super) fn read_matches(&mut self, wanted: Wanted<'_>, rows: &dyn Rows) {
        let Some((scope, levels)) = split_at_byte(wanted.topic, b'/') else {
            return;
        };
        let mut is_complete = wanted.first.is_empty();
        let mut read_filter = |cache: &mut Self, filter: &str| {
            let [prefix, from] = [wanted.clients, wanted.first].map(|name| [filter, "\0", name].concat());
            is_complete &= cache.read_keys(&prefix, &from, wanted.count, rows);
        };
        // The beginning of a filter, and what is left of the topic.
        let mut open = vec![(scope.to_owned(), Some(levels))];
        while let Some((path, rest)) = open.pop() {
            if rest.is_none() {
                read_filter(self, &path);
            }
            // §4.7.2: no wildcard matches a first level that begins with `$`.
            let takes_wildcards = path.len() > scope.len() || !levels.starts_with('$');
            let below = path + "/";
            if self.read_keys(&below, &below, 1, rows) {
                continue;
            }
            if takes_wildcards {
                read_filter(self, &[&below, "#"].concat());
            }
            if let Some(rest) = rest {
                let (next, rest) = split_at_byte(rest, b'/').map_or((rest, None), |(next, rest)| (next, Some(rest)));
                open.extend((takes_wildcards && next != "+").then(|| ([&below, "+"].concat(), rest)));
                open.push((below + next, rest));
            }
        }
        if is_complete && self.is_partial && self.topics.insert(wanted.topic.into()) {
            self.topic_bytes += ENTRY_BYTES + wanted.topic.len();
        }
    }

    /// Reads the first `count` keys that begin with `prefix`, from one of those on. Returns whether no further one is missing.
    pub(super) fn read_keys(&mut self, prefix: &str, from: &str, count: usize, rows: &dyn Rows) -> bool {
        loop {
            let (start, known) = match self.end_of_range(from) {
                Some(end) if end == END || !end.starts_with(prefix) => return true,
                Some(end) => (end.to_owned(), self.entries.count_between(from, end, count)),
                None => (from.to_owned(), 0),
            };
            if known >= count {
                return false;
            }
            // Most filters have one subscriber, so the pages grow with those that are found.
            let page = self.read_page(&start, known.min(count - known).max(PAGE_MIN), rows);
            self.keep(&start, &page);
        }
    }

    /// The next rows from a key on. A read that fails finds none, and voids the round.
    pub(super) fn read_page(&self, from: &str, limit: usize, rows: &dyn Rows) -> Page {
        let found = rows.scan(&self.prefix, &self.row_key(from), limit);
        let found = found.inspect_err(|error| tracing::error!(%error, "subscriptions cannot be read"));
        let decoded = |(key, value): (Key, Value)| {
            let options = Options::decode(value).inspect_err(|error| tracing::error!(%error, "a row is damaged"));
            let key = String::from_utf8_lossy(&key[self.prefix.len()..]).into_owned();
            (key, options.unwrap_or_default())
        };
        let entries = Vec::from_iter(found.unwrap_or_default().into_iter().map(decoded));
        let next = entries.get(limit - 1).map(|(last, _)| [last, "\0"].concat());
        Page {
            next: next.filter(|next| **next > *from),
            entries,
        }
    }

    /// Takes a page that has been read from a key on.
    pub(super) fn keep(&mut self, from: &str, page: &Page) {
        for (key, options) in &page.entries {
            if self.end_of_range(key).is_none() {
                self.put(key, Some(*options));
            }
        }
        if self.is_partial {
            self.add_range(from, page.next.as_deref().unwrap_or(END));
        }
    }

    fn put(&mut self, key: &str, options: Option<Options>) {
        let (former, bytes) = (self.entries.replace(key, options), ENTRY_BYTES + key.len());
        self.bytes = self.bytes + options.map_or(0, |_| bytes) - former.map_or(0, |_| bytes);
    }

    /// The key after the range that has this one.
    fn end_of_range(&self, key: &str) -> Option<&str> {
        if !self.is_partial {
            return Some(END);
        }
        let mut before = self.ranges.range::<str, _>((Bound::Unbounded, Bound::Included(key)));
        before.next_back().map(|(_, end)| &**end).filter(|end| *end > key)
    }

    /// Adds a range, and joins it with those that it touches.
    fn add_range(&mut self, from: &str, end: &str) {
        let (mut first, mut last) = (Box::<str>::from(from), Box::<str>::from(end));
        while let Some((touched, _)) = self
            .ranges
            .range::<str, _>((Bound::Unbounded, Bound::Included(end)))
            .next_back()
            .filter(|(_, until)| ***until >= *from)
            && let Some((start, until)) = self.ranges.remove_entry(&touched.clone())
        {
            self.bytes -= ENTRY_BYTES + start.len() + until.len();
            (first, last) = (first.min(start), last.max(until));
        }
        if first.is_empty() && &*last == END {
            (self.is_partial, self.topics, self.topic_bytes) = Default::default();
        } else {
            self.bytes += ENTRY_BYTES + first.len() + last.len();
            self.ranges.insert(first, last);
        }
    }
}

/// Consecutive entries.
pub(super) struct Page {
    pub(super) entries: Vec<(String, Options)>,
    /// Where the rows go on; `None` after the last.
    pub(super) next: Option<String>,
}
