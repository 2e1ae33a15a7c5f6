//! Messages in a stream of events, and `/v1/inbox`. Server-sent events have no acknowledgements, so a message is
//! accepted
//!
//! - by a request that names its `receipt`,
//! - by a stream that resumes with its `Last-Event-ID`, or
//! - unless the stream has `accept=explicit`, when the client has kept the stream open after it.

use std::{collections::VecDeque, ops::RangeInclusive, time::Duration};

use axum::{extract::Path, http::StatusCode};
use heronry_gateway::{Delivery, Inbox};
use tokio::time::{Instant, sleep_until};

use crate::{
    event::{self, Event},
    problem::{Answer, Problem},
    request::Caller,
};

/// How long a client stays after a message to accept it.
pub(crate) const STAY: Duration = Duration::from_secs(5);

/// Messages and bytes that wait for that. Beyond them a client that has stayed once accepts the oldest, so that a
/// busy stream does not fill the account's store.
const WAITING_MAX: usize = 100;
const WAITING_BYTES_MAX: usize = 1 << 20;

/// The messages of one stream.
pub(crate) struct Reader {
    inbox: Inbox,
    is_explicit: bool,
    /// With the time at which each is accepted. Bounded by the account's store.
    waiting: VecDeque<(Instant, Delivery)>,
    waiting_bytes: usize,
    has_stayed: bool,
}

impl Reader {
    pub(crate) fn new(inbox: Inbox, is_explicit: bool) -> Self {
        Self {
            inbox,
            is_explicit,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            has_stayed: false,
        }
    }

    /// The next event, and the stamps that a client accepts by resuming after it.
    pub(crate) async fn next(&mut self) -> Option<(Event, Option<RangeInclusive<u64>>)> {
        let delivery = loop {
            let due = self.waiting.front().map(|(due, _)| *due);
            let is_full = self.waiting.len() > WAITING_MAX || self.waiting_bytes > WAITING_BYTES_MAX;
            if !(is_full && self.has_stayed) {
                tokio::select! {
                    biased;
                    () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.has_stayed = true,
                    delivery = self.inbox.take() => break delivery?,
                }
            }
            let (_, oldest) = self.waiting.pop_front()?;
            self.waiting_bytes -= oldest.message.payload.bytes.len();
            oldest.accept();
        };
        let mut event = event::message(&delivery.message);
        let Some(stamp) = delivery.stamp else {
            return Some((event, None));
        };
        event["receipt"] = stamp.to_string().into();
        if self.is_explicit {
            return Some((event, None));
        }
        self.waiting_bytes += delivery.message.payload.bytes.len();
        self.waiting.push_back((Instant::now() + STAY, delivery));
        let first = self.waiting.front().and_then(|(_, first)| first.stamp);
        Some((event, first.map(|first| first.min(stamp)..=stamp)))
    }
}

pub(crate) async fn accept(Caller(session): Caller, Path(receipt): Path<String>) -> Answer<StatusCode> {
    let stamp = receipt
        .parse()
        .map_err(|_| Problem::bad_request("this is not the `receipt` of a message"))?;
    session.accept(stamp..=stamp).await?;
    Ok(StatusCode::NO_CONTENT)
}
