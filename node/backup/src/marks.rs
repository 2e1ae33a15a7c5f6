//! Marks: an index in the log of each shard, such that no entry before it was caused by one behind it.

use std::sync::{
    Mutex, OnceLock, PoisonError,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use heronry_cluster::{Group, Leadership, map::METADATA, member::WeakMember};
use heronry_proto::administer::Marked;
use prost::Message as _;

/// The marks of one process. It passes each before it takes a message that another has sent after that mark.
#[derive(Default)]
pub struct Marks {
    pub(crate) member: OnceLock<WeakMember>,
    /// Raised before the indexes are read, so that all later messages carry it.
    announced: AtomicU64,
    /// Raised after that, so that no such message is taken earlier.
    passed: AtomicU64,
    notes: Mutex<Vec<Note>>,
}

/// Where a shard was when its leader passed a mark.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Note {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// Of the last applied entry.
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    /// No batch up to there has a later time.
    #[prost(uint64, tag = "4")]
    pub(crate) at: u64,
}

impl Marks {
    /// The number that has to precede what this process sends; 0 before the first mark.
    pub fn number(&self) -> u64 {
        self.announced.load(Ordering::SeqCst)
    }

    /// Passes a mark, unless this or a later one is passed.
    pub fn pass(&self, number: u64) {
        if number > self.passed.load(Ordering::SeqCst) {
            self.notes_at(number);
        }
    }

    /// An operator's request for another node, or its answer, with the number.
    pub fn stamp(&self, message: Bytes) -> Bytes {
        match self.number() {
            0 => message,
            mark => [&message[..], &Marked { mark }.encode_to_vec()].concat().into(),
        }
    }

    /// Passes the mark of a [stamped](Self::stamp) message.
    pub fn pass_stamp(&self, message: &[u8]) {
        self.pass(Marked::decode(message).unwrap_or_default().mark);
    }

    /// Passes a mark, and gives the shards that were led here then; none if a later one is passed.
    pub(crate) fn notes_at(&self, number: u64) -> Vec<Note> {
        let mut notes = self.notes.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.announced.fetch_max(number, Ordering::SeqCst);
        if before < number {
            *notes = self.read();
            self.passed.store(number, Ordering::SeqCst);
        }
        if before <= number { notes.clone() } else { Vec::new() }
    }

    fn read(&self) -> Vec<Note> {
        let member = self.member.get().and_then(WeakMember::upgrade);
        let groups = member.map(|member| member.groups().list()).unwrap_or_default();
        let with_term = |group: Group| {
            let Leadership::Leader { term } = *group.leadership().borrow() else {
                return None;
            };
            (group.shard() != METADATA && group.has_lease(term)).then_some((group, term.0))
        };
        let led = Vec::from_iter(groups.into_iter().filter_map(with_term));
        let indexes = || Vec::from_iter(led.iter().map(|(group, _)| group.applied()));
        // Shards of one process need no link, so their indexes have to be those of one instant.
        let equal = (0..READINGS_MAX).find_map(|_| Some(indexes()).filter(|first| *first == indexes()));
        let notes = led
            .iter()
            .zip(equal.unwrap_or_default())
            .map(|((group, term), index)| Note {
                shard: group.shard().0.into(),
                term: *term,
                index,
                at: group.last_at().0,
            });
        notes.collect()
    }
}

/// Attempts at two equal readings. Without them the mark fails.
const READINGS_MAX: usize = 100;
