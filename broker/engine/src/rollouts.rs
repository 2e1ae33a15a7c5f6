//! Rollouts as operators ask about them (`docs/things/rollouts.md`).
//!
//! These types are also the wire format between nodes, and parts of rows. They need [a feature level](Request::level).
//! Times are the shard's microseconds.

use bytes::Bytes;

use crate::commands::Order;
use crate::levels;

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
    #[prost(oneof = "What", tags = "3, 4, 5, 6, 7, 8, 9, 10")]
    pub what: Option<What>,
}

impl Request {
    /// The feature level from which all nodes understand it.
    pub const fn level(&self) -> u32 {
        match &self.what {
            Some(What::Create(plan)) if matches!(&plan.task, Some(Task { command: Some(order), .. }) if order.is_at_most_once) => {
                levels::REDELIVERED_COMMANDS
            }
            Some(What::Create(plan)) if plan.search.is_empty() || plan.task.is_some() || plan.persistence.is_some() => {
                levels::ROLLOUT_TASKS
            }
            Some(What::Retry(()) | What::Close(()) | What::Jobs(_)) => levels::ROLLOUT_TASKS,
            _ => levels::EVERY_THING,
        }
    }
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
    /// Queues the devices again that have failed, timed out or were skipped.
    #[prost(message, tag = "8")]
    Retry(()),
    /// An open rollout begins no further search.
    #[prost(message, tag = "9")]
    Close(()),
    /// The states of the device with this bare JID in all rollouts.
    #[prost(string, tag = "10")]
    Jobs(String),
}

/// A new rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Plan {
    /// A JSON object; empty if there is a package, or the task has the job.
    #[prost(string, tag = "1")]
    pub document: String,
    /// The package that makes the document.
    #[prost(message, optional, tag = "2")]
    pub package: Option<Package>,
    /// The conditions of its search as the operator has written them.
    #[prost(string, repeated, tag = "3")]
    pub target: Vec<String>,
    /// The `<search/>` (XEP-0347 §3.15) with these conditions, which counts below feature level 23; empty if there is none.
    #[prost(bytes = "bytes", tag = "6")]
    pub search: Bytes,
    /// How it proceeds.
    #[prost(message, required, tag = "4")]
    pub pace: Pace,
    /// It only searches until it is resumed.
    #[prost(bool, tag = "5")]
    pub is_paused: bool,
    /// What devices that know no documents get, and what counts as their success.
    #[prost(message, optional, tag = "7")]
    pub task: Option<Task>,
    /// Without it, it searches once and tries each device once.
    #[prost(message, optional, tag = "8")]
    pub persistence: Option<Persistence>,
}

/// What a job has besides a document, or in its place. Not below feature level 23.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Task {
    /// The command that each device gets. It reaches accounts that are no things, too.
    #[prost(message, optional, tag = "1")]
    pub command: Option<Order>,
    /// A JSON object with the values that each twin desires while it has the job; may be empty.
    #[prost(string, tag = "2")]
    pub desired: String,
    /// Conditions that a device all meets when it has succeeded. Without any, its answer decides, or that it has
    /// reported the desired values.
    #[prost(string, repeated, tag = "3")]
    pub success: Vec<String>,
    /// Only things with this profile take the command, which first has them report the texts that the conditions name;
    /// may be empty.
    #[prost(string, tag = "4")]
    pub profile: String,
}

/// How a rollout goes on after its first search and a device's first try. Not below feature level 23.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Persistence {
    /// It searches again and again, and does not finish.
    #[prost(bool, tag = "1")]
    pub is_open: bool,
    /// How often a device gets the job again after a failure or a time-out.
    #[prost(uint32, tag = "2")]
    pub retries: u32,
    /// How long after that it is queued again.
    #[prost(uint32, tag = "3")]
    pub retry_after_seconds: u32,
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
    /// It has come to its end, and no thing has succeeded. Not below feature level 23.
    Failed = 6,
}

impl State {
    /// The names of all, in the order of their numbers.
    pub const NAMES: [&str; 7] = [
        "running",
        "paused",
        "stopped",
        "finished",
        "cancelled",
        "deleting",
        "failed",
    ];

    /// As operators read it.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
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
    /// Its version cannot be compared with that in a condition. Not below feature level 29.
    Skipped = 7,
}

impl DeviceState {
    /// All, in the order of their numbers.
    pub const ALL: [Self; 8] = [
        Self::Queued,
        Self::Sent,
        Self::Running,
        Self::Succeeded,
        Self::Failed,
        Self::TimedOut,
        Self::Cancelled,
        Self::Skipped,
    ];

    /// Their names, likewise.
    pub const NAMES: [&str; 8] = [
        "queued",
        "sent",
        "running",
        "succeeded",
        "failed",
        "timed_out",
        "cancelled",
        "skipped",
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
    /// As in its [`Plan`]; none in a list.
    #[prost(message, optional, tag = "11")]
    pub task: Option<Task>,
    /// As in its [`Plan`], until it is closed.
    #[prost(message, optional, tag = "12")]
    pub persistence: Option<Persistence>,
    /// The things that have failed or timed out, and will be queued again.
    #[prost(uint64, tag = "13")]
    pub retrying: u64,
    /// Whether it searches all accounts, and not only things.
    #[prost(bool, tag = "14")]
    pub takes_accounts: bool,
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
    /// The name of the rollout.
    #[prost(string, tag = "5")]
    pub rollout: String,
    /// How often it was queued again after a failure or a time-out.
    #[prost(uint32, tag = "6")]
    pub retries: u32,
}
