//! Indexes of retained values, for filters such as `+/pump7/state`.
//!
//! Rows are in the order of their topics, so such a filter has to visit every first level. That is quadratic when each
//! device of a fleet has one. Filters that differ only in their literal levels after a wildcard have one *shape*, and an
//! index finds the topics of a shape by those levels.
//!
//! An index is in the leader's memory. It begins when a search has read a page in vain, and each further page adds to it until
//! it is complete. It may name topics whose values are gone.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use heronry_broker_engine::topic_index::unqualified;

/// Indexes of one shard, and the bytes of all. Beyond: filters are searched without one.
const INDEXES_MAX: usize = 8;
const BYTES_MAX: usize = 32 << 20;

/// Memory that a topic takes besides its name, in bytes.
const ENTRY_BYTES: usize = 48;

/// How long an index is kept without use.
const IDLE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Indexes(Vec<Index>);

#[derive(Debug)]
struct Index {
    shape: Shape,
    /// Qualified topics, by the digest of their levels.
    topics: BTreeSet<(u64, Box<str>)>,
    bytes: usize,
    state: State,
    used_at: Duration,
}

#[derive(Debug, PartialEq)]
enum State {
    /// Rows from this topic on are not read yet.
    ReadUpTo(String),
    Complete,
    TooLarge,
}

#[derive(Debug, PartialEq)]
struct Shape {
    /// The qualified filter before its first wildcard.
    prefix: String,
    /// Whether each further level is literal, without a final `#`.
    literals: Vec<bool>,
    ends_open: bool,
}

impl Shape {
    /// `None` if no literal level follows a wildcard.
    fn of(filter: &str) -> Option<Self> {
        let levels = unqualified(filter);
        let (prefix, rest) = filter.split_at(filter.len() - levels.len() + levels.find('+')?);
        let closed = rest.strip_suffix("/#");
        let literals = Vec::from_iter(closed.unwrap_or(rest).split('/').map(|level| level != "+"));
        literals.contains(&true).then(|| Self {
            prefix: prefix.to_owned(),
            literals,
            ends_open: closed.is_some(),
        })
    }

    /// The digest of a filter of this shape, or of a topic that one could match.
    fn digest(&self, name: &str) -> Option<u64> {
        let (mut levels, mut hasher) = (name.strip_prefix(&self.prefix)?.split('/'), DefaultHasher::new());
        for is_literal in &self.literals {
            let level = levels.next()?;
            is_literal.then_some(level).hash(&mut hasher);
        }
        (self.ends_open || levels.next().is_none()).then(|| hasher.finish())
    }
}

impl Index {
    fn add(&mut self, topic: &str) {
        if self.state != State::TooLarge
            && let Some(digest) = self.shape.digest(topic)
            && self.topics.insert((digest, topic.into()))
        {
            self.bytes += ENTRY_BYTES + topic.len();
        }
    }
}

impl Indexes {
    /// Begins the index for a qualified filter, unless there is one.
    pub(super) fn begin(&mut self, filter: &str, now: Duration) {
        let shape = Shape::of(filter).filter(|shape| self.0.iter().all(|index| index.shape != *shape));
        if let Some(shape) = shape.filter(|_| self.0.len() < INDEXES_MAX) {
            self.0.push(Index {
                state: State::ReadUpTo(shape.prefix.clone()),
                shape,
                topics: BTreeSet::new(),
                bytes: 0,
                used_at: now,
            });
        }
    }

    /// Precedes a search. An index that is not complete gets more topics from `read`, which is given their prefix and the
    /// first name, and returns none at the end.
    pub(super) fn extend(&mut self, filter: &str, now: Duration, read: impl FnOnce(&str, &str) -> Option<Vec<String>>) {
        let position = self.position(filter);
        let Some(index) = position
            .map(|at| &mut self.0[at])
            .filter(|it| it.state != State::TooLarge)
        else {
            return;
        };
        index.used_at = now;
        if let State::ReadUpTo(from) = &index.state
            && let Some(topics) = read(&index.shape.prefix, from)
        {
            topics.iter().for_each(|topic| index.add(topic));
            index.state = topics
                .last()
                .map_or(State::Complete, |last| State::ReadUpTo(format!("{last}\0")));
            self.keep_bound();
        }
    }

    /// Notes that a qualified topic has a retained value.
    pub(super) fn add(&mut self, topic: &str) {
        self.0.iter_mut().for_each(|index| index.add(topic));
        self.keep_bound();
    }

    /// The topics from `from` on that a filter may match, in their order; `None` without a complete index.
    pub(super) fn candidates(&self, filter: &str, from: &str) -> Option<impl Iterator<Item = &str> + use<'_>> {
        let index = Some(&self.0[self.position(filter)?]).filter(|index| index.state == State::Complete)?;
        let digest = index.shape.digest(filter)?;
        let later = index.topics.range((digest, from.into())..);
        Some(later.map_while(move |(of, topic)| (*of == digest).then_some(&**topic)))
    }

    /// Drops those that are not in use. One that was too large may begin again.
    pub(crate) fn expire(&mut self, now: Duration) {
        self.0.retain(|index| now < index.used_at + IDLE_MAX);
    }

    fn position(&self, filter: &str) -> Option<usize> {
        let shape = self.0.first().and_then(|_| Shape::of(filter))?;
        self.0.iter().position(|index| index.shape == shape)
    }

    fn keep_bound(&mut self) {
        if self.0.iter().map(|index| index.bytes).sum::<usize>() > BYTES_MAX
            && let Some(largest) = self.0.iter_mut().max_by_key(|index| index.bytes)
        {
            (largest.topics, largest.bytes, largest.state) = (BTreeSet::new(), 0, State::TooLarge);
        }
    }
}

#[cfg(test)]
mod tests {
    use heronry_mqtt::topic::{is_filter, matches};

    use super::*;

    fn paths(levels: &[&str]) -> BTreeSet<String> {
        let mut paths = vec!["s".to_owned()];
        for _ in 0..4 {
            for path in paths.clone() {
                paths.extend(levels.iter().map(|level| format!("{path}/{level}")));
            }
        }
        paths.into_iter().skip(1).collect()
    }

    fn indexed(filter: &str, topics: &BTreeSet<String>) -> Indexes {
        let mut indexes = Indexes::default();
        indexes.begin(filter, Duration::ZERO);
        for _ in 0..=topics.len().div_ceil(50) {
            indexes.extend(filter, Duration::ZERO, |prefix, from| {
                let later = topics.range(from.to_owned()..).take_while(|it| it.starts_with(prefix));
                Some(later.take(50).cloned().collect())
            });
        }
        indexes
    }

    #[test]
    fn an_index_finds_what_comparing_every_topic_finds() {
        let (topics, mut indexed_filters) = (paths(&["", "a", "b"]), 0);
        for filter in paths(&["", "a", "+", "#"]).iter().filter(|filter| is_filter(filter)) {
            if let Some(found) = indexed(filter, &topics).candidates(filter, "") {
                let expected = topics.iter().filter(|topic| matches(filter, topic));
                assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{filter}");
                indexed_filters += 1;
            }
        }
        assert!(indexed_filters > 50);
    }

    #[test]
    fn an_index_is_given_up_when_it_is_too_large_or_unused() {
        let mut indexes = indexed("s/+/a", &BTreeSet::new());
        indexes.expire(IDLE_MAX / 2);
        assert!(indexes.candidates("s/+/b", "").is_some());
        (0..33).for_each(|n| indexes.add(&format!("s/{n}/{}", "x".repeat(1 << 20))));
        assert!(indexes.candidates("s/+/b", "").is_none() && indexes.0[0].topics.is_empty());
        indexes.expire(IDLE_MAX);
        assert!(indexes.0.is_empty());
    }
}
