//! Listing: one shard's part of a page, read from the index beside the shard's thread.
//!
//! Each condition of a query is a *source*: ranges of the index that hold all its matches. Sources are probed first.
//! Those that turn out to be small are intersected; when none is, the first is walked. Every candidate is checked
//! against its row, so a plan decides cost and order only. It does not depend on the offset: the pages of unchanged
//! rows fit together.
//!
//! Each item has a *position*: its index entry in a walk, its row's key in an intersection. A listing that is given one
//! goes on after it.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;

use super::Result;
use super::index::{IndexTerm, after};
use super::route::Request;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::OwnSlot;
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::malformed;
use heronry_xmpp::xep::iot::search::{CURSOR, Page};
use heronry_xmpp::xml::Element;

/// Entries read of each source in the rounds of probing.
const PROBES: [usize; 2] = [32, 1024];

/// Sources that are probed.
const SOURCES: usize = 4;

/// Candidates examined before other scans have their turn.
const SLICE: usize = 256;

/// A page ends before the item that would make it larger, so that it fits into a stanza.
pub(super) const PAGE_BYTES: usize = 128 << 10;

/// The attribute of a part with the position of each item, separated by spaces.
pub(super) const POSITIONS: &str = "positions";

/// Makes the query of a request.
pub(super) type Lister = fn(&Request, &Config) -> Result<Query>;

/// The item for a row, if it matches.
type Filter = Box<dyn Fn(&Key, Value) -> Result<Option<Element>> + Send + Sync>;

/// What is listed.
pub(super) struct Query {
    /// The result without items.
    pub(super) root: Element,
    /// The most promising first. No row is twice in one source. Without any, nothing is found.
    pub(super) sources: Vec<Vec<Range<IndexTerm>>>,
    pub(super) filter: Filter,
    /// Every row of the source matches, so an offset is counted without reading rows.
    pub(super) is_exact: bool,
}

/// The rows that remain to be examined.
#[derive(Clone, Debug, Default)]
struct Candidates {
    /// Position and key of each.
    rows: VecDeque<(Key, Key)>,
    unread: VecDeque<Range<Key>>,
}

impl Candidates {
    /// Reads entries until so many rows are known, or all.
    fn fill(&mut self, count: usize, rows: &dyn Rows) -> Result<()> {
        while self.rows.len() < count
            && let Some(Range { start, end }) = self.unread.pop_front()
        {
            let common = start.iter().zip(&end).take_while(|(start, end)| start == end).count();
            // A scan cannot be told the end of the range: small steps read little beyond it.
            let limit = (count - self.rows.len()).min(SLICE);
            let mut entries = rows.scan(&start[..common], &start, limit).map_err(unreadable)?;
            entries.retain(|(entry, _)| *entry < end);
            if let Some((last, _)) = entries.get(limit - 1) {
                self.unread.push_front(after(last)..end);
            }
            self.rows.extend(entries);
        }
        Ok(())
    }

    /// The rest of a walk after one of its entries; `None` if it has no such entry.
    fn after(mut self, position: &Key) -> Option<Self> {
        let passed = self.unread.iter().position(|range| range.contains(position))?;
        self.unread.drain(..passed);
        self.unread.front_mut()?.start = after(position);
        Some(self)
    }

    fn plan(sources: &[Vec<Range<IndexTerm>>], own: OwnSlot, position: Option<Key>, rows: &dyn Rows) -> Result<Self> {
        let keys = |range: &Range<IndexTerm>| range.start.prefix(own)..range.end.prefix(own);
        let unread = |source: &Vec<_>| Self {
            rows: VecDeque::new(),
            unread: source.iter().map(keys).collect(),
        };
        let mut sources: Vec<Self> = sources.iter().take(SOURCES).map(unread).collect();
        let probes = if sources.len() > 1 { &PROBES[..] } else { &[] };
        if let Some(position) = &position {
            match sources.first().and_then(|first| first.clone().after(position)) {
                Some(walk) => return Ok(walk),
                None if probes.is_empty() => return Err(unknown_cursor()),
                None => {}
            }
        }
        for count in probes {
            for source in &mut sources {
                source.fill(*count, rows)?;
            }
            let complete = sources.iter().filter(|source| source.unread.is_empty());
            let sets = complete.map(|source| source.rows.iter().map(|(_, row)| row).collect::<BTreeSet<&Key>>());
            if let Some(common) = sets.reduce(|left, right| &left & &right) {
                let ahead = common.into_iter().filter(|row| Some(*row) > position.as_ref());
                return Ok(Self {
                    rows: ahead.map(|row| (row.clone(), row.clone())).collect(),
                    unread: VecDeque::new(),
                });
            }
        }
        Ok(sources.into_iter().next().unwrap_or_default())
    }
}

/// A list of things, questions or positions, and how far it is read.
pub(crate) struct Listing {
    request: Request,
    lister: Lister,
    config: Arc<Config>,
    own: OwnSlot,
    /// Made with the first slice: a regular expression is compiled beside the shard's thread, too.
    plan: Option<(Query, Candidates)>,
    items: Vec<Element>,
    /// Of the items, encoded; only when the request has a cursor.
    positions: Vec<String>,
    bytes: usize,
    skipped: usize,
    more: bool,
    pub(super) examined: usize,
}

impl std::fmt::Debug for Listing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Listing({} examined)", self.examined)
    }
}

impl Listing {
    pub(super) fn new(request: Request, lister: Lister, own: OwnSlot, config: Arc<Config>) -> Self {
        Self {
            request,
            lister,
            config,
            own,
            plan: None,
            items: Vec::new(),
            positions: Vec::new(),
            bytes: 0,
            skipped: 0,
            more: false,
            examined: 0,
        }
    }

    /// Reads a slice; says whether it was the last.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<bool> {
        let page = Page::of(&self.request.payload)?;
        let cursor = self.request.payload.attr(CURSOR);
        let (query, candidates) = match &mut self.plan {
            Some(plan) => plan,
            unplanned => {
                let query = (self.lister)(&self.request, &self.config)?;
                let position = cursor
                    .filter(|cursor| !cursor.is_empty())
                    .map(|cursor| BASE64_URL.decode(cursor));
                let position = position.transpose().map_err(|_| unknown_cursor())?;
                // An index entry may be of the shard's own slot before a split.
                let position = position.map(|key| match OwnSlot::of_key(&key) {
                    Some(_) => self.own.rebase(&key),
                    None => Key::from(key),
                });
                let candidates = Candidates::plan(&query.sources, self.own, position, rows)?;
                unplanned.insert((query, candidates))
            }
        };
        candidates.fill(SLICE, rows)?;
        for _ in 0..SLICE {
            let Some((position, key)) = candidates.rows.pop_front() else {
                return Ok(true);
            };
            if query.is_exact && self.skipped < page.offset {
                self.skipped += 1;
                continue;
            }
            self.examined += 1;
            if self.examined > self.config.limits.things.search_rows_max {
                return Err(StanzaError::resource_constraint()
                    .with_text("the search examines too many things; add a condition with a value"));
            }
            let Some(row) = rows.row(&key).map_err(unreadable)? else {
                continue;
            };
            let Some(item) = (query.filter)(&key, row)? else {
                continue;
            };
            if self.skipped < page.offset {
                self.skipped += 1;
                continue;
            }
            self.more = Some(self.items.len()) == page.max_count || self.bytes > PAGE_BYTES;
            if self.more {
                return Ok(true);
            }
            let position = cursor.map(|_| BASE64_URL.encode(position));
            self.bytes += item.to_bytes().len() + position.as_ref().map_or(0, String::len);
            self.items.push(item);
            self.positions.extend(position);
        }
        Ok(false)
    }

    /// The result with this shard's items, and how many it has skipped.
    pub(super) fn into_part(self) -> Option<Element> {
        let (query, _) = self.plan?;
        let part = query.root.with_attr("skipped", self.skipped.to_string());
        let part = part.with_attr(POSITIONS, self.positions.join(" "));
        Some(part.with_attr("more", self.more.to_string()).with_children(self.items))
    }
}

/// The error for a cursor that no page of this list has given.
pub(super) fn unknown_cursor() -> StanzaError {
    malformed("the cursor is not one of this list")
}
