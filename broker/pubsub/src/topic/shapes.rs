//! Shapes: what the filters of many devices have in common (`docs/decisions/0055-routes-of-fleets.md`).
//!
//! The shape of `cmd/4711/#` is `cmd/+/#` with the note that its second level is *open*. Only the shape has a route in every
//! shard. The route of the filter is in the shard that the filter's name hashes to, its *keeper*. A topic that matches the shape
//! fills the open levels, and so tells the filter and its keeper.
//!
//! A shape is written as the qualified filter, a zero byte, an asterisk, and the numbers of the open levels.

use std::collections::BTreeMap;

use super::patterns::{Patterns, pattern_in};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::topic_index::{is_private, is_system, unqualified};
use heronry_mqtt::topic;

/// Copied filters that differ from another one in the same single level, from which that one gets a shape.
const ALIKE_MIN: usize = 32;

/// Copied filters of one structure from which another one gets a shape, however they differ.
const SAMPLES_MAX: usize = 256;

/// The shapes, and the copied filters from which further ones are derived.
#[derive(Debug, Default)]
pub(super) struct Shapes {
    routes: Patterns,
    /// Copied filters that no shape covers, by their [structure](structure_of).
    samples: BTreeMap<String, Vec<Box<str>>>,
}

/// The shape in the key of a route, if that is a shape's.
pub fn shape_in(key: &str) -> Option<&str> {
    pattern_in(key).filter(|shape| shape.contains("\0*"))
}

impl Shapes {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// Adds or removes a route. `None`: the key is not that of a shape.
    pub(super) fn set(&mut self, key: &str, exists: bool) -> Option<()> {
        let shape = shape_in(key)?;
        if exists && !self.contains(shape) {
            for samples in self.samples.values_mut() {
                samples.retain(|filter| !covers(shape, filter));
            }
            self.samples.retain(|_, samples| !samples.is_empty());
        }
        self.routes.set(key, exists)
    }

    pub(super) fn contains(&self, shape: &str) -> bool {
        self.routes.0.get(shape).is_some()
    }

    /// The filters that match a topic and may have a route at their keepers.
    #[inline]
    pub(super) fn filters(&self, topic: &str) -> Vec<String> {
        if self.is_empty() {
            return Vec::new();
        }
        let shapes = self.routes.0.matching(topic).into_iter();
        let mut filters = Vec::from_iter(shapes.filter_map(|(shape, _)| filled(shape, topic)));
        filters.sort_unstable();
        filters.dedup();
        filters
    }

    /// The shards with any subscriber of the shapes that match a topic, perhaps repeated.
    pub(super) fn shards(&self, topic: &str, map: &ShardMap) -> Vec<ShardId> {
        let routes = self.routes.0.matching(topic).into_iter().flat_map(|(_, routes)| routes);
        routes.flat_map(|(shard, then)| map.successors(*shard, *then)).collect()
    }

    /// Notes a filter that has a route in every shard.
    pub(super) fn add_sample(&mut self, filter: &str) {
        let Some(structure) = structure_of(filter) else { return };
        let has_room = |all: &Vec<Box<str>>| all.len() < SAMPLES_MAX && all.iter().all(|it| **it != *filter);
        if self.samples.get(&structure).is_none_or(has_room) && self.covering(filter).is_none() {
            self.samples.entry(structure).or_default().push(filter.into());
        }
    }

    /// Notes that a filter has lost its last such route.
    pub(super) fn remove_sample(&mut self, filter: &str) {
        let Some(structure) = structure_of(filter) else { return };
        if let Some(samples) = self.samples.get_mut(&structure) {
            samples.retain(|it| **it != *filter);
            if samples.is_empty() {
                self.samples.remove(&structure);
            }
        }
    }

    pub(super) fn covering(&self, filter: &str) -> Option<&str> {
        let example = filter.replace(['+', '#'], "-");
        let mut shapes = self.routes.0.matching(&example).into_iter().map(|(shape, _)| shape);
        shapes.find(|shape| covers(shape, filter))
    }

    /// The shape for a qualified filter with a wildcard, unless too few filters are like it. A shape makes each topic that
    /// it matches look for a route, so it is as narrow as possible, and it comes late where one of the `patterns` serves.
    /// Filters that the filter's own `pattern` is about to replace do not count.
    pub(super) fn shape_for(&self, filter: &str, pattern: Option<&str>, patterns: &Patterns) -> Option<String> {
        let structure = structure_of(filter)?;
        if let Some(shape) = self.covering(filter) {
            return Some(shape.to_owned());
        }
        let samples = self.samples.get(&structure).filter(|all| all.len() >= ALIKE_MIN)?;
        let replaced = pattern.and_then(|it| it.split('\0').next());
        let differences = |other: &str| {
            let pairs = filter.split('/').zip(other.split('/')).enumerate();
            Vec::from_iter(pairs.filter(|(_, (own, other))| own != other).map(|(at, _)| at))
        };
        let others =
            (samples.iter()).filter(|it| ***it != *filter && !replaced.is_some_and(|by| topic::matches(by, it)));
        let mut nearest = Vec::from_iter(others.map(|other| differences(other)));
        nearest.sort_by_key(Vec::len);
        let mut open = nearest.get(..ALIKE_MIN)?.concat();
        open.sort_unstable();
        open.dedup();
        let levels = (filter.split('/').enumerate()).map(|(at, level)| if open.contains(&at) { "+" } else { level });
        let general = Vec::from_iter(levels).join("/");
        let is_due = samples.len() >= SAMPLES_MAX || (open.len() == 1 && !patterns.0.contains(&general));
        let numbers = Vec::from_iter(open.iter().map(usize::to_string)).join(",");
        is_due.then(|| format!("{general}\0*{numbers}"))
    }
}

/// A qualified filter with an asterisk for each level that may be open; `None` if it never gets a shape.
fn structure_of(filter: &str) -> Option<String> {
    // §4.7.2: `+` does not match a first level that begins with `$`.
    let stays = |at: usize, level: &str| at == 0 || matches!(level, "+" | "#") || (at == 1 && level.starts_with('$'));
    let levels = (filter.split('/').enumerate()).map(|(at, level)| if stays(at, level) { level } else { "*" });
    let is_reserved = is_private(unqualified(filter)) || is_system(unqualified(filter));
    (!is_reserved).then(|| Vec::from_iter(levels).join("/"))
}

/// The filter that has a topic's levels where a shape is open.
fn filled(shape: &str, topic: &str) -> Option<String> {
    let (general, numbers) = shape.split_once("\0*")?;
    let mut open = numbers.split(',').filter_map(|it| it.parse::<usize>().ok()).peekable();
    let (mut filter, mut own) = (String::with_capacity(topic.len() + general.len()), topic.split('/'));
    for (at, level) in general.split('/').enumerate() {
        let own = own.next();
        filter.push_str(if open.next_if_eq(&at).is_some() { own? } else { level });
        filter.push('/');
    }
    filter.pop();
    Some(filter)
}

/// Whether each topic of a filter matches a shape, and fills it to that filter.
fn covers(shape: &str, filter: &str) -> bool {
    let general = shape.split('\0').next().unwrap_or_default();
    let example = filter.replace(['+', '#'], "-");
    filled(shape, &example).is_some_and(|it| it == filter)
        && topic::matches(unqualified(general), unqualified(&example))
}

#[cfg(test)]
mod tests {
    use super::super::patterns::pattern_key;
    use super::*;

    /// The shape that the next filter gets after so many, each with its number for `N`.
    fn shape(written: &str, count: usize, pattern: Option<&str>) -> Option<String> {
        let (mut shapes, filter) = (Shapes::default(), |it: usize| {
            format!("s/{written}").replace('N', &it.to_string())
        });
        ["s/a/b/#", "s/a/#"].into_iter().for_each(|it| shapes.add_sample(it));
        (0..count).for_each(|number| shapes.add_sample(&filter(number)));
        let shape = shapes.shape_for(&filter(count), pattern, &Patterns::default());
        shape.map(|it| it.replace('\0', " "))
    }

    #[test]
    fn only_the_levels_in_which_many_filters_differ_are_open() {
        for (written, count, expected) in [
            ("cmd/N/#", ALIKE_MIN, "s/cmd/+/# *2"),
            ("N/cmd/#", ALIKE_MIN, "s/+/cmd/# *1"),
            ("N/#", ALIKE_MIN, "s/+/# *1"),
            ("+/N/+", ALIKE_MIN, "s/+/+/+ *2"),
            ("$aws/N/#", ALIKE_MIN, "s/$aws/+/# *2"),
            ("site/N/device/N/#", SAMPLES_MAX, "s/site/+/device/+/# *2,4"),
        ] {
            assert_eq!(shape(written, count, None).as_deref(), Some(expected));
            assert_eq!(shape(written, count - 2, None), None, "{written}");
        }
        assert_eq!(shape("$N/#", SAMPLES_MAX, None), None);
        assert_eq!(shape("$SYS/N/#", SAMPLES_MAX, None), None);
        assert_eq!(shape("c/N/#", SAMPLES_MAX, Some("s/c/+/#\x002 d")), None);
    }

    #[test]
    fn a_shape_covers_only_the_filters_that_its_topics_tell() {
        let mut shapes = Shapes::default();
        shapes.set(&pattern_key("s/+/+/#\0*1", "0"), true).unwrap();
        for (filter, is_covered) in [
            ("s/7/+/#", true),
            ("s//+/#", true),
            ("s/7/x/#", false),
            ("s/+/+/#", false),
        ] {
            assert_eq!(shapes.covering(filter).is_some(), is_covered, "{filter}");
        }
        assert_eq!([shapes.covering("s/$x/+/#"), shapes.covering("s/7/+/+")], [None; 2]);
        for topic in ["s/7/x", "s/7/x/y/z"] {
            assert_eq!(shapes.filters(topic), ["s/7/+/#"]);
        }
        assert_eq!(shapes.filters("s/7"), [""; 0]);
    }
}
