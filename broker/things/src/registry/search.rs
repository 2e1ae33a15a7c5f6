//! Search (XEP-0347 §3.15) and the list of an owner's things, as queries of a [listing](crate::listing).

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::Range;

use regex::{Regex, RegexBuilder};

use super::RecordRow;
use super::record::{name_term, tag_term};
use crate::index::{By, IndexTerm};
use crate::listing::Query;
use crate::route::Request;
use crate::row::home_of;
use crate::{Limits, Result};
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::at_most;
use heronry_broker_engine::rows::decode;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::iot::search::{Comparison, Condition, FoundThing, Search, Test};
use heronry_xmpp::xep::iot::{self, Generation, Interface, TagValue};
use heronry_xmpp::xml::Element;

/// Bytes of a regular expression as it is written, and as it is compiled. Matching takes time in proportion to the
/// latter and to the text.
const PATTERN_BYTES_MAX: usize = 512;
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// Masks and regular expressions in one search.
const PATTERNS_MAX: usize = 4;

/// A condition as the terms that may meet it.
pub(crate) struct Matcher {
    name: String,
    /// They do not overlap.
    ranges: Vec<Range<IndexTerm>>,
    /// What a text within them must match besides.
    pattern: Option<Regex>,
}

impl Matcher {
    fn new(domain: &str, Condition { name, test }: Condition) -> Result<Self> {
        let between = |like: &TagValue, lower: Bound<&TagValue>, upper: Bound<&TagValue>| {
            let start = match lower {
                Included(value) => tag_term(domain, &name, value),
                Excluded(value) => tag_term(domain, &name, value).end(),
                Unbounded => name_term(domain, &name, like),
            };
            start..match upper {
                Included(value) => tag_term(domain, &name, value).end(),
                Excluded(value) => tag_term(domain, &name, value),
                Unbounded => name_term(domain, &name, like).end(),
            }
        };
        let beginning = |text: &str| vec![name_term(domain, &name, &text.into()).bytes(text.as_bytes()).all()];
        let (ranges, pattern) = match &test {
            Test::Compare(comparison, value) => {
                let range = |(lower, upper)| between(value, lower, upper);
                (bounds(*comparison, value).into_iter().map(range).collect(), None)
            }
            Test::Within(min, max) => {
                let within = between(&min.value, min.bound(false).as_ref(), max.bound(false).as_ref());
                (vec![within], None)
            }
            Test::Outside(min, max) => {
                let below = between(&min.value, Unbounded, min.bound(true).as_ref());
                let above = between(&min.value, max.bound(true).as_ref(), Unbounded);
                let above = above.start.max(below.end.clone())..above.end;
                (vec![below, above], None)
            }
            Test::Mask { mask, wildcard } => {
                let parts: Vec<String> = mask.split(wildcard.as_str()).map(regex::escape).collect();
                let prefix = mask.split(wildcard.as_str()).next().unwrap_or_default();
                (beginning(prefix), Some(compiled(&parts.join(".*"))?))
            }
            Test::Regex(pattern) => (beginning(""), Some(compiled(pattern)?)),
        };
        Ok(Self { name, ranges, pattern })
    }

    pub(crate) fn matches(&self, domain: &str, record: &RecordRow) -> bool {
        record.tag(&self.name).is_some_and(|value| {
            let term = tag_term(domain, &self.name, &value);
            self.ranges.iter().any(|range| range.contains(&term))
                && self
                    .pattern
                    .as_ref()
                    .is_none_or(|pattern| pattern.is_match(&value.to_string()))
        })
    }
}

fn bounds(comparison: Comparison, value: &TagValue) -> Vec<(Bound<&TagValue>, Bound<&TagValue>)> {
    match comparison {
        Comparison::Equal => vec![(Included(value), Included(value))],
        Comparison::NotEqual => vec![(Unbounded, Excluded(value)), (Excluded(value), Unbounded)],
        Comparison::Greater => vec![(Excluded(value), Unbounded)],
        Comparison::GreaterOrEqual => vec![(Included(value), Unbounded)],
        Comparison::Less => vec![(Unbounded, Excluded(value))],
        Comparison::LessOrEqual => vec![(Unbounded, Included(value))],
    }
}

/// A regular expression for a whole text.
pub(crate) fn compiled(pattern: &str) -> Result<Regex> {
    at_most(PATTERN_BYTES_MAX, "bytes in a pattern", pattern.len())?;
    let regex = RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(COMPILED_BYTES_MAX)
        .nest_limit(32)
        .build();
    regex.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => iot::malformed("the regular expression is too complex"),
        _ => iot::malformed("the regular expression cannot be read; look-around and back-references are not supported"),
    })
}

/// The conditions of a `<search/>`, the most promising first.
pub(crate) fn matchers(domain: &str, search: &Element, limits: &Limits) -> Result<Vec<Matcher>> {
    let mut conditions = Search::parse(search)?.conditions;
    at_most(limits.tags_max, "conditions", conditions.len())?;
    let patterns = conditions
        .iter()
        .filter(|condition| matches!(condition.test, Test::Mask { .. } | Test::Regex(_)));
    at_most(PATTERNS_MAX, "masks and regular expressions", patterns.count())?;
    conditions.sort_by_key(|condition| match condition.test {
        Test::Compare(Comparison::Equal, _) => 0,
        Test::Within(..) | Test::Mask { .. } => 1,
        Test::Compare(..) | Test::Outside(..) => 2,
        Test::Regex(_) => 3,
    });
    conditions
        .into_iter()
        .map(|condition| Matcher::new(domain, condition))
        .collect()
}

/// The public things that meet all conditions. The key is not stored, so a condition on it finds nothing.
pub(crate) fn public(request: &Request, config: &Config) -> Result<Query> {
    let (domain, generation) = (request.domain().to_owned(), request.generation);
    let matchers = matchers(&domain, &request.payload, &config.limits.things)?;
    let mut sources: Vec<_> = matchers.iter().map(|matcher| matcher.ranges.clone()).collect();
    if sources.is_empty() {
        sources.push(vec![IndexTerm::new(By::Public).text(&domain).all()]);
    }
    let filter = move |key: &Key, row| {
        let record: RecordRow = decode(row)?;
        let matches = record.public && matchers.iter().all(|matcher| matcher.matches(&domain, &record));
        // Only the XEP names the owner.
        let (ns, with_owner) = (generation.ns(Interface::Registry), generation == Generation::Xep);
        matches.then(|| item(key, record, ns, with_owner)).transpose()
    };
    Ok(Query {
        root: request.element("found"),
        sources,
        filter: Box::new(filter),
        is_exact: false,
    })
}

/// The things of the sender, public or not.
pub(crate) fn owned(request: &Request, _: &Config) -> Result<Query> {
    let (owner, ns) = (request.sender.clone(), request.generation.ns(Interface::Rules));
    let sources = vec![vec![super::owner_term(request.domain(), owner.as_str()).all()]];
    let filter = move |key: &Key, row| {
        let record: RecordRow = decode(row)?;
        (record.owner == owner.as_str())
            .then(|| item(key, record, ns, true))
            .transpose()
    };
    Ok(Query {
        root: request.element("found"),
        sources,
        filter: Box::new(filter),
        is_exact: true,
    })
}

fn item(key: &Key, record: RecordRow, ns: &'static str, with_owner: bool) -> Result<Element> {
    let owner = BareJid::parse(&record.owner).ok().filter(|_| with_owner);
    Ok(FoundThing {
        jid: home_of(key)?,
        tags: record.tags(),
        node: record.node,
        owner,
    }
    .to_element(ns))
}
