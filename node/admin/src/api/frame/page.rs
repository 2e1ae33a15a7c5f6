//! Pages of lists. A cursor is JSON in base64, so a list's position is any type that serde writes and reads.

use axum::{http::StatusCode, response::Response};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Problem,
    description::Described,
    input::{Incoming, Input},
    output::{self, Output},
};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1000;

/// How often a source is asked for one page. A page that is not full by then is sent as it is.
const FETCHES_MAX: usize = 256;

/// A part of a list. Lists are no snapshots: what is made or removed meanwhile may be missed or listed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub struct Page<T> {
    /// At most `limit` items. A page may have fewer, or none, and still have a next one.
    pub items: Vec<T>,
    /// The `cursor` of the next page; null after the last.
    pub next: Option<String>,
}

/// The input that says which page is wanted.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Paging {
    /// The `next` of the page before.
    cursor: Option<String>,
    /// The most items in the page.
    #[serde(default = "limit_default")]
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    pub(crate) limit: usize,
}

const fn limit_default() -> usize {
    LIMIT_DEFAULT
}

fn cursor<P: Serialize>(position: P) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(&position).unwrap_or_default())
}

impl<T> Page<T> {
    /// A page, and the position at which the next one begins.
    pub(crate) fn new<P: Serialize>(items: Vec<T>, next: Option<P>) -> Self {
        Self {
            items,
            next: next.map(cursor),
        }
    }

    /// The same page with other items.
    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page {
            items: self.items.into_iter().map(convert).collect(),
            next: self.next,
        }
    }
}

impl Paging {
    /// As many items as a page may have, from the `next` of the page before.
    pub const fn largest(cursor: Option<String>) -> Self {
        Self {
            cursor,
            limit: LIMIT_MAX,
        }
    }

    /// For a released gRPC method, which has positions in place of cursors, and limits of its own.
    pub(crate) fn at<P: Serialize>(position: P, limit: usize) -> Self {
        Self {
            cursor: Some(cursor(position)),
            limit,
        }
    }

    /// The position that [`Page::new`] was given; `None` for the first page. A caller can forge it.
    pub(crate) fn position<P: DeserializeOwned>(&self) -> Result<Option<P>, Problem> {
        let Some(cursor) = self.cursor.as_ref().filter(|cursor| !cursor.is_empty()) else {
            return Ok(None);
        };
        let json = URL_SAFE_NO_PAD.decode(cursor).unwrap_or_default();
        let position = serde_json::from_slice(&json).map(Some);
        position.map_err(|_| Problem::invalid("the cursor is not one of this list: use the `next` of the page before"))
    }

    /// The page of a list that is in memory, in the order of a key that no two items share.
    pub(crate) fn cut<T, K>(&self, mut items: Vec<T>, key: impl Fn(&T) -> K) -> Result<Page<T>, Problem>
    where
        K: Ord + Serialize + DeserializeOwned,
    {
        if let Some(after) = self.position::<K>()? {
            items.retain(|item| key(item) > after);
        }
        items.sort_by_cached_key(&key);
        let next = (items.len() > self.limit).then(|| key(&items[self.limit - 1]));
        items.truncate(self.limit);
        Ok(Page::new(items, next))
    }

    /// Fills a page from a source whose own pages may be short. `fetch` gets a position and the most items that it may
    /// give, and tells where the source goes on.
    pub(crate) async fn gather<T, P, F>(&self, mut fetch: impl FnMut(Option<P>, usize) -> F) -> Result<Page<T>, Problem>
    where
        P: Serialize + DeserializeOwned,
        F: Future<Output = Result<(Vec<T>, Option<P>), Problem>>,
    {
        let (mut items, mut position) = (Vec::new(), self.position()?);
        for _ in 0..FETCHES_MAX {
            let (more, next) = fetch(position, self.limit - items.len()).await?;
            items.extend(more);
            position = next;
            if position.is_none() || items.len() >= self.limit {
                break;
            }
        }
        Ok(Page::new(items, position))
    }
}

impl Input for Paging {
    fn describe(described: &mut Described<'_>) {
        described.parameters::<Self>();
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        let paging: Self = request.query.take()?;
        match paging.limit {
            1..=LIMIT_MAX => Ok(paging),
            _ => Err(Problem::malformed(format!("limit: it is from 1 to {LIMIT_MAX}"))),
        }
    }
}

impl<T: Serialize + JsonSchema + Send + 'static> Output for Page<T> {
    fn describe(described: &mut Described<'_>) {
        described.answer::<Self>(StatusCode::OK);
    }

    fn respond(self) -> Result<Response, Problem> {
        output::json(StatusCode::OK, &self)
    }
}

/// At most `count` items of a source's page, whose size the caller cannot choose, for [`Paging::gather`]. A position is
/// that of the source's page and the key after which it goes on, so that removals in between skip nothing.
pub(crate) fn page_of<T, P>(
    mut items: Vec<T>,
    key: impl Fn(&T) -> String,
    (page, after): (P, String),
    next_page: Option<P>,
    count: usize,
) -> (Vec<T>, Option<(P, String)>) {
    items.retain(|item| key(item) > after);
    items.sort_by_cached_key(&key);
    if items.len() <= count {
        return (items, next_page.map(|page| (page, String::new())));
    }
    items.truncate(count);
    let last = items.last().map(key).unwrap_or_default();
    (items, Some((page, last)))
}
