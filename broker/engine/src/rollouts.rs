//! Rollouts as operators ask about them (`docs/guides/rollouts.md`).
//!
//! These types are also the wire format between nodes, and parts of rows. They need feature level 16. Times are the
//! shard's microseconds.

use bytes::Bytes;

/// The highest rate, in things a minute.
pub const RATE_MAX: u32 = 30_000;

/// An operator's request to the shard that has the things service of a domain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// A served domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The rollout; empty for a list.
    #[prost(string, tag = "2")]
    pub name: String,
    /// `None` if the request is of a newer version.
    #[prost(oneof = "What", tags = "3, 4, 5, 6, 7")]
    pub what: Option<What>,
}

/// What a [`Request`] wants.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum What {
    /// All rollouts of the domain, without their documents.
    #[prost(message, tag = "3")]
    List(()),
    /// The rollout.
    #[prost(message, tag = "4")]
    Show(()),
    /// Makes the rollout, and answers with it.
    #[prost(message, tag = "5")]
    Create(Box<Plan>),
    /// Brings the rollout into a [`State`], and answers with it unless it is gone.
    #[prost(enumeration = "State", tag = "6")]
    Become(i32),
    /// A page of its devices.
    #[prost(message, tag = "7")]
    Devices(DevicePage),
}

/// A new rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Plan {
    /// A JSON object; empty if there is a package.
    #[prost(string, tag = "1")]
    pub document: String,
    /// The package that makes the document.
    #[prost(message, optional, tag = "2")]
    pub package: Option<Package>,
    /// The conditions of its search as the operator has written them.
    #[prost(string, repeated, tag = "3")]
    pub target: Vec<String>,
    /// The `<search/>` (XEP-0347 §3.15) with these conditions.
    #[prost(bytes = "bytes", tag = "6")]
    pub search: Bytes,
    /// How it proceeds.
    #[prost(message, required, tag = "4")]
    pub pace: Pace,
    /// It only searches until it is resumed.
    #[prost(bool, tag = "5")]
    pub is_paused: bool,
}

/// A software package.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Package {
    /// Its name.
    #[prost(string, tag = "1")]
    pub file_name: String,
    /// Where devices get it. Empty: the package of this name that an administrator has announced.
    #[prost(string, tag = "2")]
    pub url: String,
    /// Checked by devices.
    #[prost(string, tag = "3")]
    pub signature: String,
    /// Its size.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
}

/// How fast a rollout proceeds, and when it stops itself.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Pace {
    /// Things a minute, at first.
    #[prost(uint32, tag = "1")]
    pub rate: u32,
    /// The rate doubles with every so many successes.
    #[prost(uint32, optional, tag = "2")]
    pub double_after: Option<u32>,
    /// Where the doubling ends, if before [`RATE_MAX`].
    #[prost(uint32, optional, tag = "3")]
    pub rate_max: Option<u32>,
    /// The most things that have the job and have not finished it.
    #[prost(uint32, optional, tag = "4")]
    pub at_once: Option<u32>,
    /// How long a thing has from when it is sent the job.
    #[prost(uint32, tag = "5")]
    pub timeout_seconds: u32,
    /// The share of failures and time-outs among the results that stops it.
    #[prost(uint32, tag = "6")]
    pub stop_percent: u32,
    /// The results that it needs for that judgement.
    #[prost(uint32, tag = "7")]
    pub stop_after: u32,
}

/// The state of a rollout. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum State {
    /// It sends jobs.
    Running = 0,
    /// An operator has paused it.
    Paused = 1,
    /// It has paused itself because of failures.
    Stopped = 2,
    /// Every thing has a result.
    Finished = 3,
    /// It sends no job any more.
    Cancelled = 4,
    /// Its rows are being deleted.
    Deleting = 5,
}

impl State {
    /// As operators read it.
    pub const fn name(self) -> &'static str {
        ["running", "paused", "stopped", "finished", "cancelled", "deleting"][self as usize]
    }
}

/// The state of a thing in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum DeviceState {
    /// It waits for its turn, or sleeps.
    Queued = 0,
    /// It was sent the job.
    Sent = 1,
    /// It has said that it works on it.
    Running = 2,
    /// It has said so.
    Succeeded = 3,
    /// It has said so, or takes no jobs.
    Failed = 4,
    /// It has had no result in time.
    TimedOut = 5,
    /// It will not get the job.
    Cancelled = 6,
}

impl DeviceState {
    /// All, in the order of their numbers.
    pub const ALL: [Self; 7] = [
        Self::Queued,
        Self::Sent,
        Self::Running,
        Self::Succeeded,
        Self::Failed,
        Self::TimedOut,
        Self::Cancelled,
    ];

    /// Their names, likewise.
    pub const NAMES: [&str; 7] = [
        "queued",
        "sent",
        "running",
        "succeeded",
        "failed",
        "timed_out",
        "cancelled",
    ];

    /// As operators and things write it.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

/// A page of a rollout's devices, in the order of their states and of the times at which they got them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DevicePage {
    /// Only those in this state.
    #[prost(enumeration = "DeviceState", optional, tag = "1")]
    pub state: Option<i32>,
    /// [`Browsed::next`](crate::browse::Browsed::next) of the page before, or nothing.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Bytes,
    /// The size of the page.
    #[prost(uint32, tag = "3")]
    pub limit: u32,
}

/// A rollout with its progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rollout {
    /// Unique in its domain.
    #[prost(string, tag = "1")]
    pub name: String,
    /// When it was made.
    #[prost(uint64, tag = "2")]
    pub created: u64,
    /// What it does.
    #[prost(enumeration = "State", tag = "3")]
    pub state: i32,
    /// Its search has not ended, so things are still added.
    #[prost(bool, tag = "4")]
    pub is_searching: bool,
    /// As in its [`Plan`].
    #[prost(string, repeated, tag = "5")]
    pub target: Vec<String>,
    /// Likewise.
    #[prost(message, required, tag = "6")]
    pub pace: Pace,
    /// Things a minute, as far as the rate has grown.
    #[prost(uint32, tag = "7")]
    pub rate: u32,
    /// How many things are in each of [`DeviceState::ALL`].
    #[prost(uint64, repeated, tag = "8")]
    pub counts: Vec<u64>,
    /// The queued things that were asleep at their turn and have not returned.
    #[prost(uint64, tag = "9")]
    pub asleep: u64,
    /// What things get, as JSON; empty in a list.
    #[prost(string, tag = "10")]
    pub document: String,
}

/// A thing in a rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Device {
    /// Its account.
    #[prost(string, tag = "1")]
    pub address: String,
    /// How far it is.
    #[prost(enumeration = "DeviceState", tag = "2")]
    pub state: i32,
    /// When that, or the detail, has last changed.
    #[prost(uint64, tag = "3")]
    pub since: u64,
    /// What the thing or the service says about it.
    #[prost(string, tag = "4")]
    pub detail: String,
}
