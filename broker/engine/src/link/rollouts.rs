//! Durable effects of rollouts: between the things service of a domain, which has the rollout, and the shards of its
//! things. They need feature level 16.

use bytes::Bytes;

use crate::rollouts::{DeviceState, Task};
use heronry_xmpp::jid;

/// A step of one rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RolloutEffect {
    /// The account or service at which it is evaluated.
    #[prost(string, tag = "1")]
    pub home: String,
    /// The rollout's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When the rollout was made, which tells it from a deleted one of that name.
    #[prost(uint64, tag = "3")]
    pub created: u64,
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "Step", tags = "4, 5, 6, 7, 8, 9, 10")]
    pub step: Option<Step>,
}

/// What a [`RolloutEffect`] does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Step {
    /// To the shard that has the next records of the registry.
    #[prost(message, tag = "4")]
    Search(Search),
    /// Its answer.
    #[prost(message, tag = "5")]
    Found(Found),
    /// To a thing whose turn has come, with the document.
    #[prost(string, tag = "6")]
    Offer(String),
    /// To a thing whose job is over.
    #[prost(message, tag = "7")]
    Withdraw(()),
    /// From a thing.
    #[prost(message, tag = "8")]
    Report(Report),
    /// As [`Self::Offer`], for a job with a task. Not below feature level 23.
    #[prost(message, tag = "9")]
    Assign(Box<Assignment>),
    /// As [`Self::Withdraw`], after a time-out: the thing may still report a success. Not below feature level 29.
    #[prost(message, tag = "10")]
    TimeOut(()),
}

/// The job of a thing whose turn has come.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Assignment {
    /// Empty if the task has the job.
    #[prost(string, tag = "1")]
    pub document: String,
    /// That of the rollout.
    #[prost(message, required, tag = "2")]
    pub task: Task,
    /// The thing has had the job before.
    #[prost(bool, tag = "3")]
    pub is_retry: bool,
    /// The conditions of the rollout's search, which are checked again. Not below feature level 29.
    #[prost(string, repeated, tag = "4")]
    pub target: Vec<String>,
}

/// Asks a shard for the next things that match a rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Search {
    /// A `<search/>`; empty if `conditions` count.
    #[prost(bytes = "bytes", tag = "1")]
    pub query: Bytes,
    /// The beginning of a key, which has at least the slot.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Bytes,
    /// The things after which the slice ends, about. Older programs neither set nor read it.
    #[prost(uint32, tag = "3")]
    pub count: u32,
    /// As the operator has written them. As the next, not below feature level 23.
    #[prost(string, repeated, tag = "4")]
    pub conditions: Vec<String>,
    /// It also finds accounts that are no things.
    #[prost(bool, tag = "5")]
    pub takes_accounts: bool,
    /// As in the rollout's [`Task`]. Older programs neither set nor read this and the next.
    #[prost(string, repeated, tag = "6")]
    pub success: Vec<String>,
    /// A device that was connected since this time meets `state=online`.
    #[prost(uint64, optional, tag = "7")]
    pub online_since: Option<u64>,
}

/// The answer to a [`Search`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Found {
    /// Bare JIDs.
    #[prost(string, repeated, tag = "1")]
    pub things: Vec<String>,
    /// Where the search goes on, unless it has ended.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
    /// The things whose version is missing or cannot be compared, with their phase. Older programs neither set nor read it.
    #[prost(message, repeated, tag = "3")]
    pub skipped: Vec<Report>,
}

/// How far a thing is with its job.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub thing: String,
    /// Its [`Phase`].
    #[prost(enumeration = "Phase", tag = "2")]
    pub phase: i32,
    /// What the thing has said about it.
    #[prost(string, tag = "3")]
    pub detail: String,
    /// The job is sent, and waits in a session for the thing's acknowledgement. Not below feature level 29.
    #[prost(bool, tag = "29")]
    pub is_unacknowledged: bool,
}

/// How far a thing is. Operators see the first four as `queued`. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Phase {
    /// It has returned, and goes before those that were never tried.
    Woken = 0,
    /// The search has found it.
    Found = 1,
    /// Its shard is asked to give it the job.
    Offered = 2,
    /// Its shard will say when it returns.
    Asleep = 3,
    /// The thing has been sent its job.
    Sent = 4,
    /// It has said that it works on it.
    Running = 5,
    /// It has reported success.
    Succeeded = 6,
    /// It has reported a failure.
    Failed = 7,
    /// It has had no result in time.
    TimedOut = 8,
    /// The job has been withdrawn.
    Cancelled = 9,
    /// It no longer met the target at its turn, or lacks a value that this compares. As the next, it joins again when a
    /// search finds it, and is not below feature level 29.
    Unmatched = 10,
    /// Its version cannot be compared with that in a condition.
    Skipped = 11,
}

impl RolloutEffect {
    /// The slot whose shard carries it out.
    pub fn slot(&self) -> u16 {
        match &self.step {
            Some(Step::Search(search)) => slot_of(&search.from),
            _ => jid::slot(&self.home),
        }
    }
}

/// The slot in which a search goes on.
pub fn slot_of(from: &[u8]) -> u16 {
    from.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot))
}

impl Phase {
    /// All phases, in the order of their numbers.
    pub const ALL: [Self; 12] = [
        Self::Woken,
        Self::Found,
        Self::Offered,
        Self::Asleep,
        Self::Sent,
        Self::Running,
        Self::Succeeded,
        Self::Failed,
        Self::TimedOut,
        Self::Cancelled,
        Self::Unmatched,
        Self::Skipped,
    ];

    /// Those without a result.
    pub const OPEN: &[Self] = Self::ALL.split_at(Self::Succeeded as usize).0;

    /// Whether it has no result yet.
    pub fn is_open(self) -> bool {
        self < Self::Succeeded
    }

    /// What operators see.
    pub const fn state(self) -> DeviceState {
        match self {
            Self::Woken | Self::Found | Self::Offered | Self::Asleep => DeviceState::Queued,
            Self::Sent => DeviceState::Sent,
            Self::Running => DeviceState::Running,
            Self::Succeeded => DeviceState::Succeeded,
            Self::Failed => DeviceState::Failed,
            Self::TimedOut => DeviceState::TimedOut,
            Self::Cancelled | Self::Unmatched => DeviceState::Cancelled,
            Self::Skipped => DeviceState::Skipped,
        }
    }

    /// Those that operators see as this state.
    pub fn of(state: DeviceState) -> Vec<Self> {
        Self::ALL.into_iter().filter(|phase| phase.state() == state).collect()
    }
}
