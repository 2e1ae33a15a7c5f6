//! Bookmarks: where the pages ended that clients have read by offset. The request for the next page goes on from there,
//! as with a cursor, so a whole list costs its length and not the square of it.

use std::collections::VecDeque;
use std::time::Duration;

use sha2::{Digest, Sha256};

use crate::route::Request;
use heronry_xmpp::xml::Element;

/// Bookmarks of one shard. Beyond: the oldest is dropped, and its next page is counted from the beginning.
const BOOKMARKS_MAX: usize = 1024;

/// How long a page and the next count as one reading of a list.
const LIFETIME: Duration = Duration::from_secs(60);

/// Oldest first.
#[derive(Debug, Default)]
pub(super) struct Bookmarks(VecDeque<Bookmark>);

#[derive(Debug)]
struct Bookmark {
    page: [u8; 32],
    cursor: String,
    until: Duration,
}

impl Bookmarks {
    /// Notes that the page at `offset` of a request's list begins at `cursor`.
    pub(super) fn put(&mut self, request: &Request, offset: usize, cursor: String, elapsed: Duration) {
        if self.0.len() == BOOKMARKS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Bookmark {
            page: page_name(request, offset),
            cursor,
            until: elapsed + LIFETIME,
        });
    }

    /// The newest cursor for the page at `offset`. Each is used once.
    pub(super) fn take(&mut self, request: &Request, offset: usize, elapsed: Duration) -> Option<String> {
        let page = page_name(request, offset);
        let position = self.0.iter().rposition(|bookmark| bookmark.page == page)?;
        let bookmark = self.0.remove(position)?;
        (elapsed < bookmark.until).then_some(bookmark.cursor)
    }
}

/// Reader, list and offset of a page, whatever its size.
fn page_name(request: &Request, offset: usize) -> [u8; 32] {
    let mut list = Element::clone(&request.payload);
    list.remove_attr("offset");
    list.remove_attr("maxCount");
    let name = Sha256::new().chain_update(format!("{} {} {offset} ", request.sender, request.domain()));
    name.chain_update(list.to_bytes()).finalize().into()
}
