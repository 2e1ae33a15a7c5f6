//! What operators and the runners of sinks ask a shard about streams, and its answers.

use super::{Catalog, Change, Changing, ConsumerName, REPORTS, Record, Repeats, Stream};
use crate::levels;
use crate::link::mqtt::Message;

/// A request to the leader of a shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// The domain. [`What::Catalog`] and [`What::Figures`] are about all domains if it is empty.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// `None` if it is of a newer version.
    #[prost(oneof = "What", tags = "2, 3, 4, 5, 6, 7, 280, 281, 282, 283")]
    pub what: Option<What>,
}

impl Request {
    /// The feature level that it needs.
    pub fn level(&self) -> u32 {
        let is_newer = |it: &Stream| it.unique.is_some() || it.topics.iter().any(|filter| filter.starts_with(REPORTS));
        match &self.what {
            Some(What::Change(it)) if matches!(&it.change, Some(Change::PutStream(it)) if is_newer(it)) => {
                levels::UNIQUE_RECORDS
            }
            Some(What::Change(it)) if matches!(it.change, Some(Change::ControlSink(_))) => levels::SINK_CONTROL,
            Some(What::Retained(_)) => levels::SINK_CONTROL,
            Some(What::Change(it)) if matches!(&it.change, Some(Change::PutSink(sink)) if sink.level > 0) => {
                levels::SINK_ROWS
            }
            Some(What::Lookup(_)) => levels::SINK_ROWS,
            Some(What::Read(read)) if !read.publisher.is_empty() => levels::PUBLISHER_INDEX,
            _ => levels::STREAMS,
        }
    }
}

/// The subject of a [`Request`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum What {
    /// To the first shard. It answers with [`Answer::catalogs`] when all shards have the change.
    #[prost(message, tag = "2")]
    Change(Box<Changing>),
    /// To any shard: [`Answer::catalogs`].
    #[prost(message, tag = "3")]
    Catalog(()),
    /// To each shard: [`Answer::figures`] of its parts of the stream with this name, or of all if that is empty.
    #[prost(string, tag = "4")]
    Figures(String),
    /// To the shard of a part: [`Answer::page`].
    #[prost(message, tag = "5")]
    Read(Read),
    /// To the shard of a part. It answers when that is committed.
    #[prost(message, tag = "6")]
    Commit(Commit),
    /// To the first shard: [`Answer::leases`].
    #[prost(message, tag = "280")]
    Renew(super::Renewal),
    /// To the first shard: [`Answer::note`].
    #[prost(message, tag = "281")]
    Note(super::Note),
    /// To the first shard: [`Answer::sinks`], of all domains if none is named.
    #[prost(message, tag = "282")]
    Sinks(()),
    /// To each shard: [`Answer::retained`].
    #[prost(message, tag = "7")]
    Retained(RetainedPage),
    /// To the shard of a part or of accounts: [`Answer::found`].
    #[prost(message, tag = "283")]
    Lookup(Box<super::Lookup>),
}

/// Some of a shard's retained values, or the question for them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetainedPage {
    /// The MQTT filter that they match.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// Where the next page begins; `None` before the first and after the last.
    #[prost(string, optional, tag = "2")]
    pub next: Option<String>,
    /// The values.
    #[prost(message, repeated, tag = "3")]
    pub values: Vec<Message>,
    /// The number of shards.
    #[prost(uint32, tag = "4")]
    pub shards: u32,
}

/// Reads committed records of one part, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Read {
    /// The name of the stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The part.
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// Only records with a later time are read; `u64::MAX` asks for the end, as [`Page::through`].
    #[prost(uint64, tag = "3")]
    pub after: u64,
    /// Records at most; 0: as many as fit. A page also ends at about 1 MiB, and may be empty although the part has more.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
    /// Milliseconds for which the shard waits for a record if it has none; no more than 30 000 count.
    #[prost(uint32, tag = "5")]
    pub wait: u32,
    /// Only records whose topic matches one of these MQTT filters; none: all.
    #[prost(string, repeated, tag = "6")]
    pub topics: Vec<String>,
    /// In place of ordinary records, the dead letters of the consumer with this name, or of all if that is empty.
    #[prost(string, optional, tag = "7")]
    pub dead_letters: Option<String>,
    /// Only the records of this account or full JID; empty: of all. Not below feature level 23.
    #[prost(string, tag = "8")]
    pub publisher: String,
    /// Unless this is 0, the read goes backwards from before this time, and `after` and `wait` are 0. Then the page has
    /// the latest record first, and [`Page::through`] is the next `before`.
    #[prost(uint64, tag = "290")]
    pub before: u64,
}

/// The answer to a [`Read`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Page {
    /// In the order of their times.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Record>,
    /// The next [`Read::after`]: the time of the last record that was looked at.
    #[prost(uint64, tag = "2")]
    pub through: u64,
    /// The part has further records.
    #[prost(bool, tag = "3")]
    pub has_more: bool,
    /// The parts of the stream if a split has added some, else 0. A reader that knows fewer has to take up the
    /// others before it takes this page.
    #[prost(uint32, tag = "380")]
    pub parts: u32,
}

/// Moves a sink's position in one part forwards.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Commit {
    /// The sink's consumer.
    #[prost(message, required, tag = "1")]
    pub consumer: ConsumerName,
    /// Its [id](super::Consumer::id). The commit is refused if it has been moved since.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// The part.
    #[prost(uint32, tag = "3")]
    pub part: u32,
    /// The records up to this time are done.
    #[prost(uint64, tag = "4")]
    pub through: u64,
    /// Those of them that become dead letters, unless the position has passed them already.
    #[prost(message, repeated, tag = "5")]
    pub rejected: Vec<Rejected>,
    /// How many records since the last commit the sink has skipped. They are counted only if the position moves, so a
    /// retry counts nothing twice. Older programs ignore it.
    #[prost(uint64, tag = "6")]
    pub skipped: u64,
}

/// A record that does not fit its target.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rejected {
    /// Its time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// A sentence.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// The answer to a [`Request`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The request has had no effect.
    #[prost(message, optional, tag = "1")]
    pub refusal: Option<Refusal>,
    /// One for each domain that has streams.
    #[prost(message, repeated, tag = "2")]
    pub catalogs: Vec<Catalog>,
    /// One for each part.
    #[prost(message, repeated, tag = "3")]
    pub figures: Vec<PartFigures>,
    /// What was read.
    #[prost(message, optional, tag = "4")]
    pub page: Option<Page>,
    /// All sinks that the runner has from now on.
    #[prost(message, repeated, tag = "280")]
    pub leases: Vec<super::Lease>,
    /// The note of a sink, if it was read.
    #[prost(string, tag = "281")]
    pub note: String,
    /// One for each sink that has a runner.
    #[prost(message, repeated, tag = "282")]
    pub sinks: Vec<super::SinkState>,
    /// Retained values.
    #[prost(message, optional, tag = "5")]
    pub retained: Option<RetainedPage>,
    /// What was looked up.
    #[prost(message, optional, tag = "283")]
    pub found: Option<super::Found>,
    /// With a page, the version of the policy that has its topics' formats; 0 without one, and below feature level 22.
    #[prost(uint64, tag = "284")]
    pub policy_version: u64,
}

/// Why a request is refused.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refusal {
    /// For programs.
    #[prost(enumeration = "RefusalKind", tag = "1")]
    pub kind: i32,
    /// For people.
    #[prost(string, tag = "2")]
    pub sentence: String,
}

impl Refusal {
    /// A refusal with its sentence.
    pub fn new(kind: RefusalKind, sentence: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            sentence: sentence.into(),
        }
    }
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        Self {
            refusal: Some(refusal),
            ..Self::default()
        }
    }
}

/// The kinds of a [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum RefusalKind {
    /// A name or a setting is wrong.
    Invalid = 0,
    /// There is no such stream, consumer or sink.
    NotFound = 1,
    /// The name is taken, the stream has a sink, or the consumer has been moved.
    Conflict = 2,
    /// A limit is reached.
    Limit = 3,
    /// The account may not do that.
    Forbidden = 4,
}

/// The state of one part of a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartFigures {
    /// The stream's domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The stream's name.
    #[prost(string, tag = "2")]
    pub stream: String,
    /// The part.
    #[prost(uint32, tag = "3")]
    pub part: u32,
    /// The records that it has.
    #[prost(uint64, tag = "4")]
    pub records: u64,
    /// Their bytes, as `max_bytes` counts them.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// The time of the oldest; 0 without records.
    #[prost(uint64, tag = "6")]
    pub first_at: u64,
    /// The time of the newest; 0 without records.
    #[prost(uint64, tag = "7")]
    pub last_at: u64,
    /// The records that it has ever taken.
    #[prost(uint64, tag = "8")]
    pub appended: u64,
    /// It refuses publishes.
    #[prost(bool, tag = "9")]
    pub is_refusing: bool,
    /// One for each consumer and sink of the stream.
    #[prost(message, repeated, tag = "10")]
    pub consumers: Vec<ConsumerFigures>,
    /// What `unique_by` has found, if anything.
    #[prost(message, optional, tag = "11")]
    pub repeats: Option<Repeats>,
}

/// The state of a consumer in one part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConsumerFigures {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// All records up to this time are done.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// The records that are not done, those that its filters will skip included.
    #[prost(uint64, tag = "3")]
    pub lag: u64,
    /// The time of the oldest of them; 0 without any.
    #[prost(uint64, tag = "4")]
    pub oldest_at: u64,
    /// The records that are at members.
    #[prost(uint64, tag = "5")]
    pub unacknowledged: u64,
    /// The members that the part knows.
    #[prost(uint32, tag = "6")]
    pub members: u32,
    /// The records that it has given up.
    #[prost(uint64, tag = "7")]
    pub dead_letters: u64,
    /// The records that retention has deleted before they were done.
    #[prost(uint64, tag = "8")]
    pub missed: u64,
    /// The records that it has skipped because their member could not read them, or because of a sink's conditions.
    #[prost(uint64, tag = "9")]
    pub skipped: u64,
}
