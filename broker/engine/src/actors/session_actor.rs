//! The actor of a session with a backlog. It has the cursor, reads and decodes one page ahead of it, and hands the shard
//! as much as the device's window takes.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message as _;

use super::{Answer, Changes, Machine, Read, Reply, Want, successor};
use crate::engine::account::stored::{StoredRow, stamp_of};
use crate::engine::session::{Item, QueueRow};
use crate::link::Origin;
use crate::link::rooms::Dispatch;
use crate::tables::mqtt;
use heronry_rows::{Key, Timestamp, Value};
use heronry_xmpp::jid::BareJid;

/// The state of a session's actor.
#[derive(Debug, Default)]
pub struct SessionActor {
    /// The last request, whose `from` is the cursor: the shard has been given all rows before it.
    request: Option<PageRequest>,
    is_answered: bool,
    /// All rows from the cursor up to `unread`.
    ahead: VecDeque<Entry>,
    /// Where the next read begins; `None` if there are no further rows.
    unread: Option<Key>,
    /// The most memory for rows that the shard has not asked for yet.
    bytes_max: usize,
    /// The size of the page that was read last, which stands for that of the next.
    page_bytes: usize,
    /// Whether a page is to be read after the reply.
    reads_ahead: bool,
}

/// A message of a shard to a session's actor.
#[derive(Debug)]
pub struct SessionMessage {
    pub(crate) changes: Changes,
    /// The most memory for rows that are read ahead.
    pub(crate) bytes_max: usize,
    pub(crate) request: PageRequest,
}

/// A request for the next rows of a backlog.
#[derive(Clone, Debug)]
pub struct PageRequest {
    /// The kind of its rows.
    pub source: Source,
    /// What the keys of its rows begin with.
    pub prefix: Key,
    /// The first key that the shard has not taken.
    pub from: Key,
    /// The most rows in one read.
    pub limit: usize,
    /// The most rows in the page.
    pub room: usize,
    /// The page ends with the row that fills so many bytes. It has at least one row if there is any.
    pub window: usize,
}

/// The kind of rows in a backlog.
#[derive(Clone, Debug)]
pub enum Source {
    /// The stored messages of this account.
    Stored(BareJid),
    /// The queue of an XMPP session.
    Queue,
    /// The dispatches of rooms.
    Dispatches,
    /// The queue of an MQTT session.
    Mqtt,
}

/// The next rows of a backlog.
#[derive(Debug)]
pub struct Page {
    /// In the order of their keys.
    pub entries: Vec<Entry>,
    /// Whether no row followed when the shard asked.
    pub(crate) is_last: bool,
}

/// A row of a backlog.
#[derive(Debug)]
pub struct Entry {
    /// The row's key.
    pub key: Key,
    pub(crate) value: Value,
    /// `None` if the row cannot be read.
    pub content: Option<Content>,
}

/// A decoded row.
#[derive(Debug)]
pub enum Content {
    /// A stanza as the device gets it.
    Stanza(Item),
    /// What a room has sent.
    Dispatch(Arc<Dispatch>),
    /// A delivery to an MQTT client, without its payload if that is shared.
    Queued(Box<mqtt::QueueRow>),
}

impl Source {
    fn decode(&self, key: &Key, value: Value) -> Option<Content> {
        match self {
            Self::Stored(account) => {
                let stamp = stamp_of(key);
                Some(Content::Stanza(Item {
                    origin: Origin::Stored { stamp },
                    at: Timestamp(stamp),
                    stanza: StoredRow::decode(value).ok()?.delivered(account)?,
                }))
            }
            Self::Queue => QueueRow::decode(value).ok()?.item().map(Content::Stanza),
            Self::Dispatches => Dispatch::decode(value).ok().map(Arc::new).map(Content::Dispatch),
            Self::Mqtt => mqtt::QueueRow::decode(value).ok().map(Box::new).map(Content::Queued),
        }
    }
}

impl Entry {
    /// What it takes of a window.
    fn size(&self) -> usize {
        match &self.content {
            Some(Content::Stanza(item)) => item.stanza.size(),
            Some(Content::Queued(row)) => self.value.len() + row.shared_bytes(),
            _ => self.value.len(),
        }
    }

    /// The memory that it holds, as an estimate.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.value.len() + self.size()
    }
}

impl Machine for SessionActor {
    const KIND: &'static str = "session";

    type Message = SessionMessage;

    fn receive(&mut self, message: SessionMessage) {
        let request = message.request;
        let continues = |last: &PageRequest| last.prefix == request.prefix && last.from == request.from;
        let first_stale = match message.changes {
            Changes::Keys(keys) if self.request.as_ref().is_some_and(continues) => {
                keys.into_iter().filter(|key| *key >= request.from).min()
            }
            _ => {
                (self.ahead, self.unread) = (VecDeque::new(), None);
                Some(request.from.clone())
            }
        };
        if let Some(stale) = first_stale {
            self.ahead.retain(|entry| entry.key < stale);
            self.unread = self.unread.take().into_iter().chain([stale]).min();
        }
        (self.request, self.is_answered, self.bytes_max) = (Some(request), false, message.bytes_max);
    }

    fn next(&mut self) -> Option<Want> {
        let request = self.request.as_ref()?;
        let is_needed = !self.is_answered && self.ahead.is_empty();
        if let Some(from) = self.unread.clone()
            && (is_needed || std::mem::take(&mut self.reads_ahead))
        {
            let (prefix, limit) = (request.prefix.clone(), request.limit.max(1));
            return Some(Want::Read(Read { prefix, from, limit }));
        }
        self.reply().map(Want::Reply)
    }

    fn page(&mut self, rows: Vec<(Key, Value)>) {
        let Some(request) = &self.request else { return };
        let last = rows.last().filter(|_| rows.len() >= request.limit);
        self.unread = last.map(|(key, _)| successor(key));
        self.page_bytes = 0;
        for (key, value) in rows {
            let content = request.source.decode(&key, value.clone());
            let entry = Entry { key, value, content };
            self.page_bytes += entry.bytes();
            self.ahead.push_back(entry);
        }
    }
}

impl SessionActor {
    /// Moves the cursor over what fits into the window, unless the request has its reply.
    fn reply(&mut self) -> Option<Reply> {
        let request = self.request.as_mut().filter(|_| !self.is_answered)?;
        let (mut entries, mut size) = (Vec::new(), 0);
        while (entries.is_empty() || (entries.len() < request.room && size < request.window))
            && let Some(entry) = self.ahead.pop_front()
        {
            size += entry.size();
            entries.push(entry);
        }
        if let Some(last) = entries.last() {
            request.from = successor(&last.key);
        }
        let held: usize = self.ahead.iter().map(Entry::bytes).sum();
        // The shard asks for dispatches from the one that it is at, so it would not use those after them.
        let is_read_on = self.unread.is_some() && !matches!(request.source, Source::Dispatches);
        self.reads_ahead = is_read_on && self.ahead.len() < request.limit && held + self.page_bytes <= self.bytes_max;
        self.is_answered = true;
        let is_last = self.ahead.is_empty() && self.unread.is_none();
        Some(Reply {
            bytes: held + if self.reads_ahead { self.page_bytes } else { 0 },
            answer: Answer::Page(Page { entries, is_last }),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testkit::Seed;

    /// A backlog whose rows have ten bytes, and its actor.
    #[derive(Default)]
    struct Backlog {
        actor: SessionActor,
        rows: BTreeSet<u8>,
        changes: Changes,
        /// The reads that a reply had to wait for.
        awaited: usize,
    }

    fn key(n: u8) -> Key {
        vec![7, n].into()
    }

    impl Backlog {
        fn toggle(&mut self, n: u8) {
            if !self.rows.remove(&n) {
                self.rows.insert(n);
            }
            self.changes.add(&key(n));
        }

        fn ask(&mut self, after: u8, window: usize, bytes_max: usize) -> (Vec<u8>, bool) {
            let request = PageRequest {
                source: Source::Queue,
                prefix: vec![7].into(),
                from: successor(&key(after)),
                limit: 4,
                room: 4,
                window,
            };
            self.actor.receive(SessionMessage {
                changes: std::mem::take(&mut self.changes),
                bytes_max,
                request,
            });
            let mut page = None;
            while let Some(next) = self.actor.next() {
                match next {
                    Want::Read(read) => {
                        self.awaited += usize::from(page.is_none());
                        let keys = self.rows.iter().map(|n| key(*n)).filter(|key| *key >= read.from);
                        let rows = keys.take(read.limit).map(|key| (key, vec![0xff; 10].into()));
                        self.actor.page(rows.collect());
                    }
                    Want::Reply(reply) => assert!(page.replace(reply.answer).is_none()),
                }
            }
            let Some(Answer::Page(page)) = page else { panic!() };
            (page.entries.iter().map(|entry| entry.key[1]).collect(), page.is_last)
        }
    }

    #[test]
    fn only_the_first_page_waits_for_a_read() {
        for (bytes_max, awaited) in [(usize::MAX, 1), (0, 3)] {
            let mut backlog = Backlog::default();
            backlog.rows.extend(1..=10);
            assert_eq!(backlog.ask(0, 1000, bytes_max), (vec![1, 2, 3, 4], false));
            assert_eq!(backlog.ask(4, 11, bytes_max), (vec![5, 6], false));
            assert_eq!(backlog.ask(6, 0, bytes_max), (vec![7], false));
            let (mut rest, is_last) = backlog.ask(7, 1000, bytes_max);
            if !is_last {
                rest.extend(backlog.ask(8, 1000, bytes_max).0);
            }
            assert_eq!((rest, backlog.awaited), (vec![8, 9, 10], awaited));
        }
    }

    #[test]
    fn a_page_is_what_the_rows_are_whatever_has_changed() {
        let (mut backlog, mut seed, mut after) = (Backlog::default(), Seed::new(1), 0);
        for _ in 0..5000 {
            for _ in 0..seed.below(3) {
                backlog.toggle(1 + seed.below(40) as u8);
            }
            let (page, is_last) = backlog.ask(after, seed.below(60), usize::MAX);
            let rest = Vec::from_iter(backlog.rows.range(after + 1..).copied());
            assert!(rest.starts_with(&page), "{page:?} of {rest:?}");
            assert!(if is_last { page == rest } else { !page.is_empty() });
            // The shard may take less than it is given, and begins anew at the end.
            let taken = page.iter().rev().nth(usize::from(seed.below(8) == 0));
            after = if is_last && seed.below(2) == 0 {
                0
            } else {
                taken.copied().unwrap_or(after)
            };
        }
    }
}
