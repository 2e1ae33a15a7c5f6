//! Values of wildcards in a stream of events. Server-sent events have no acknowledgements, so the last values stay at
//! the broker for a while, and a stream that resumes gets those that follow its `Last-Event-ID`.

use std::{collections::VecDeque, fmt, str::FromStr, time::Duration};

use heronry_gateway::{Match, Matches, Session, random_id};
use tokio::time::{Instant, sleep_until};

use crate::{
    event::{self, Event},
    inbox::STAY,
    problem::Answer,
};

/// How long values wait for a stream that has ended.
const LIFETIME: Duration = Duration::from_secs(60);

/// Bytes of the values that are kept. Like their number, that is half of what the broker sends ahead.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// The part of an event's id that is about wildcards.
#[derive(Clone)]
pub(crate) struct Bookmark {
    /// It is the same for a stream and those that resume it.
    stream: String,
    /// That of the last value.
    pub(crate) stamp: u64,
}

/// The values of one stream's filters.
pub(crate) struct Reader {
    matches: Matches,
    /// Values that were sent, with the time at which each is accepted.
    kept: VecDeque<(Instant, Match)>,
    kept_bytes: usize,
}

impl Reader {
    /// Follows the filters among `topics`, after a bookmark or from now on; `None` if there is no filter.
    pub(crate) async fn open(
        session: &Session,
        topics: &[&str],
        last: Option<Bookmark>,
    ) -> Answer<Option<(Self, Bookmark)>> {
        let is_new = last.is_none();
        let bookmark = last.unwrap_or_else(|| Bookmark {
            stream: random_id(),
            stamp: 0,
        });
        let Some(wildcards) = session.wildcards(&format!("events/{}", bookmark.stream), topics, LIFETIME)? else {
            return Ok(None);
        };
        let matches = match is_new {
            true => wildcards.subscribe().await?,
            false => wildcards.resume(bookmark.stamp).await?,
        };
        if let Some(refusal) = matches.refusal() {
            return Err(refusal.clone().into());
        }
        let reader = Self {
            matches,
            kept: VecDeque::new(),
            kept_bytes: 0,
        };
        Ok(Some((reader, bookmark)))
    }

    /// Whether values have waited since an earlier stream.
    pub(crate) const fn is_resumed(&self) -> bool {
        self.matches.is_resumed()
    }

    /// The next event, and its stamp.
    pub(crate) async fn next(&mut self) -> Option<(Event, Option<u64>)> {
        loop {
            while self.kept.len() > self.matches.window() / 2 || self.kept_bytes > KEPT_BYTES_MAX {
                self.accept_oldest();
            }
            let due = self.kept.front().map(|(due, _)| *due);
            let found = tokio::select! {
                biased;
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => None,
                found = self.matches.next() => Some(found?),
            };
            match found {
                None => self.accept_oldest(),
                Some(found) if found.is_readable().await => return Some(self.keep(found)),
                Some(found) => self.matches.accept(&found),
            }
        }
    }

    fn keep(&mut self, found: Match) -> (Event, Option<u64>) {
        let sent = (event::value(&found.value), found.stamp);
        if found.stamp.is_some() {
            self.kept_bytes += bytes_of(&found);
            self.kept.push_back((Instant::now() + STAY, found));
        }
        sent
    }

    fn accept_oldest(&mut self) {
        if let Some((_, oldest)) = self.kept.pop_front() {
            self.kept_bytes -= bytes_of(&oldest);
            self.matches.accept(&oldest);
        }
    }
}

fn bytes_of(found: &Match) -> usize {
    let payload = &found.value.payload;
    let properties = payload.properties.iter().map(|(name, text)| name.len() + text.len());
    found.value.topic.len() + payload.bytes.len() + properties.sum::<usize>()
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.stream, self.stamp)
    }
}

impl FromStr for Bookmark {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (stream, stamp) = text.split_once('.').ok_or(())?;
        Ok(Self {
            stream: stream.to_owned(),
            stamp: stamp.parse().map_err(drop)?,
        })
    }
}
