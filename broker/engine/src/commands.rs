//! Commands for devices, as operators send and see them (`docs/decisions/0060-commands.md`).
//!
//! These types are on disk and on the wire between nodes, not below feature level 23. Times are the shard's
//! microseconds since 1970, and durations are milliseconds.

use bytes::Bytes;

use crate::browse::Search;

/// What the Response Topic of a command begins with. Its id follows.
pub const ANSWERS: &str = "$things/answer/";

/// Bytes of an answer that are kept. In base64 they fit into a stanza.
pub const ANSWER_BYTES_MAX: usize = 128 << 10;

/// A request about the commands of a device, for the shard of its account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// A bare JID; empty for all devices.
    #[prost(string, tag = "1")]
    pub device: String,
    /// `None` if it is of a newer version.
    #[prost(oneof = "What", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub what: Option<What>,
}

/// What a [`Request`] asks. The texts are ids.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum What {
    /// Makes a command, or finds the one with the same key.
    #[prost(message, tag = "2")]
    Send(Box<Order>),
    /// One command.
    #[prost(string, tag = "3")]
    Show(String),
    /// The same, as soon as it has ended, or after two seconds.
    #[prost(string, tag = "4")]
    Await(String),
    /// Ends a command. Refused if it has ended in another way.
    #[prost(string, tag = "5")]
    Cancel(String),
    /// A page of the device's commands, the newest first. The search's text, if any, is the [name](State::name) of a state.
    #[prost(message, tag = "6")]
    List(Search),
    /// Likewise, for all devices of a shard in no order, without jobs and open `set`s.
    #[prost(message, tag = "7")]
    All(Search),
    /// Holds the commands of each device that has open ones, until those have ended. `outcomes` has a page of such devices. As
    /// the next, not below feature level 25.
    #[prost(message, tag = "8")]
    Pause(Search),
    /// Ends that, for one device or a page of all.
    #[prost(message, tag = "9")]
    Resume(Search),
}

/// What a sender wants. In both topics and in a payload that is text, `${id}` is the command's id and `${name}` the
/// device's user name, or its name in its profile.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Order {
    /// The idempotency key, among the commands that are kept of this device; may be empty.
    #[prost(string, tag = "1")]
    pub key: String,
    /// As clients write it. If it is empty, the payload is an `<iq/>` or its child, for an XMPP device.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The content.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// A filter for the device's publishes that answer it, besides those to its Response Topic; may be empty.
    #[prost(string, tag = "4")]
    pub answer_topic: String,
    /// Where such a publish has the id (RFC 6901); may be empty.
    #[prost(string, tag = "5")]
    pub answer_pointer: String,
    /// It ends when it is sent, and acknowledged if it could be resent.
    #[prost(bool, tag = "6")]
    pub needs_no_answer: bool,
    /// It is sent again until it is answered or expires.
    #[prost(bool, tag = "7")]
    pub is_repeatable: bool,
    /// It is not sent before this time; 0 for now.
    #[prost(uint64, tag = "8")]
    pub not_before: u64,
    /// How long it waits for the device from then on; 0 for a day.
    #[prost(uint64, tag = "9")]
    pub lifetime_millis: u64,
    /// How long its answer may take; 0 for `limits.things.answer_timeout`.
    #[prost(uint64, tag = "10")]
    pub timeout_millis: u64,
    /// The bare JID whose rights it needs at delivery; empty for those of an operator.
    #[prost(string, tag = "11")]
    pub account: String,
    /// The sender's name in the audit log.
    #[prost(string, tag = "12")]
    pub by: String,
    /// The roles and attributes with which `account` has sent it. They count for the access rules of its topics until the
    /// device's shard [follows](crate::engine::rights::Delegation) those of the account.
    #[prost(message, optional, boxed, tag = "13")]
    pub identity: Option<Box<crate::identity::Identity>>,
    /// Those of them that its login has given.
    #[prost(message, optional, boxed, tag = "14")]
    pub given: Option<Box<crate::identity::Identity>>,
    /// It is not resent to a session that has not acknowledged it. Below feature level 29 no command is.
    #[prost(bool, tag = "15")]
    pub is_at_most_once: bool,
}

/// A command, and what has become of it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub device: String,
    /// A number below 2³¹ that counts up for each device, or `job:` and the name of a rollout.
    #[prost(string, tag = "2")]
    pub id: String,
    /// What it has for the device.
    #[prost(enumeration = "Kind", tag = "3")]
    pub kind: i32,
    /// With its placeholders and defaults filled in.
    #[prost(message, required, tag = "4")]
    pub order: Order,
    /// How far it has come.
    #[prost(enumeration = "State", tag = "5")]
    pub state: i32,
    /// What it waits for, or why it has no answer, as a clause; may be empty.
    #[prost(string, tag = "6")]
    pub detail: String,
    /// When it was made; 0 if an older program did that.
    #[prost(uint64, tag = "7")]
    pub created: u64,
    /// It is not sent from this time on; 0 for a job, whose rollout decides.
    #[prost(uint64, tag = "8")]
    pub expires: u64,
    /// When it was first sent; 0 if never, or by an older program.
    #[prost(uint64, tag = "9")]
    pub sent: u64,
    /// How often it was sent. Redelivery within a session does not count.
    #[prost(uint32, tag = "10")]
    pub attempts: u32,
    /// When its state became final; 0 while it is open.
    #[prost(uint64, tag = "11")]
    pub ended: u64,
    /// The payload of the device's answer, or the XML in its iq.
    #[prost(bytes = "bytes", optional, tag = "12")]
    pub answer: Option<Bytes>,
    /// The answer was longer than [`ANSWER_BYTES_MAX`], and this is its beginning.
    #[prost(bool, tag = "13")]
    pub is_answer_cut: bool,
    /// The name of the rollout that has made it; may be empty.
    #[prost(string, tag = "14")]
    pub rollout: String,
    /// The full JIDs of the sessions that keep it until they acknowledge it. As the next, not below feature level 29.
    #[prost(string, repeated, tag = "15")]
    pub unacknowledged: Vec<String>,
    /// When the last persistent MQTT session acknowledged it; 0 if none has.
    #[prost(uint64, tag = "16")]
    pub acknowledged: u64,
}

/// What a [`Command`] has for its device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Kind {
    /// The topic and the payload of an [`Order`].
    Message = 0,
    /// Control of a twin that may wait. Its payload shows the values as a JSON object.
    Set = 1,
    /// The document of a rollout.
    Job = 2,
}

/// How far a [`Command`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum State {
    /// Never sent so far.
    Waiting = 0,
    /// Sent and not answered so far; final if it needs no answer.
    Sent = 1,
    /// The device has answered.
    Answered = 2,
    /// The device has answered with an error, or cannot take it.
    Failed = 3,
    /// Sent, and not answered in time. It may have been carried out.
    Unanswered = 4,
    /// Never sent.
    Expired = 5,
    /// Taken back; [`Command::attempts`] tells whether it was sent before.
    Cancelled = 6,
    /// A right was missing at its turn or for its answer; likewise.
    Refused = 7,
}

impl Request {
    /// The feature level from which all nodes answer it.
    pub const fn level(&self) -> u32 {
        match self.what {
            Some(What::Pause(_) | What::Resume(_)) => crate::levels::STANDBYS,
            _ => crate::levels::DEVICE_COMMANDS,
        }
    }
}

impl Kind {
    /// Its name in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Message => "message",
            Self::Set => "set",
            Self::Job => "job",
        }
    }
}

impl State {
    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Sent => "sent",
            Self::Answered => "answered",
            Self::Failed => "failed",
            Self::Unanswered => "unanswered",
            Self::Expired => "expired",
            Self::Cancelled => "cancelled",
            Self::Refused => "refused",
        }
    }
}
