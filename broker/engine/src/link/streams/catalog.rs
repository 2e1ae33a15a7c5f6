//! The catalog: the streams, consumers and sinks of a domain. The first shard changes it, and every shard has a copy.

use std::time::Duration;

use super::{Era, Position, Unique};

/// What a domain has, each list in the order of the names.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Catalog {
    /// The domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// Its streams.
    #[prost(message, repeated, tag = "2")]
    pub streams: Vec<Stream>,
    /// The consumers of all streams, those of sinks included.
    #[prost(message, repeated, tag = "3")]
    pub consumers: Vec<Consumer>,
    /// Its sinks.
    #[prost(message, repeated, tag = "4")]
    pub sinks: Vec<Sink>,
}

/// The definition of a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Stream {
    /// Unique in its domain.
    #[prost(string, tag = "1")]
    pub name: String,
    /// When it was made, which the first shard sets. The keys of its rows have it, so a later stream of the same name
    /// inherits nothing.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// The MQTT filters whose publishes it records.
    #[prost(string, repeated, tag = "3")]
    pub topics: Vec<String>,
    /// Seconds after which a record is deleted; 0: never.
    #[prost(uint64, tag = "4")]
    pub max_age: u64,
    /// The bytes of the records of all parts together; 0: no bound.
    #[prost(uint64, tag = "5")]
    pub max_bytes: u64,
    /// What happens at `max_bytes`.
    #[prost(enumeration = "WhenFull", tag = "6")]
    pub when_full: i32,
    /// How many parts it has, which the first shard sets and a split raises.
    #[prost(uint32, tag = "7")]
    pub parts: u32,
    /// How it has come by its parts, the latest last. It is empty until a split concerns the stream.
    #[prost(message, repeated, tag = "380")]
    pub eras: Vec<Era>,
    /// When it was restored from backups, the latest last. Older programs neither set nor read it.
    #[prost(uint64, repeated, tag = "8")]
    pub restores: Vec<u64>,
    /// It records a repeated message once.
    #[prost(message, optional, tag = "9")]
    pub unique: Option<Unique>,
    /// When `unique` was last set or taken away, which moves the clients of fleets to other parts; 0: never.
    #[prost(uint64, tag = "10")]
    pub rerouted_at: u64,
}

impl Stream {
    /// The number that tells it from the same stream in the cluster of a backup, and in other restored ones.
    pub fn copy(&self) -> u64 {
        self.restores.last().copied().unwrap_or(self.id)
    }
}

/// What a stream does when it has `max_bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum WhenFull {
    /// It deletes its oldest records.
    DropOldest = 0,
    /// It deletes those that all of its consumers have acknowledged, and refuses publishes while there are none.
    Refuse = 1,
}

/// The definition of a consumer. A number that is 0 has its default.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Consumer {
    /// The name of its stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// Unique among the consumers of that stream.
    #[prost(string, tag = "2")]
    pub name: String,
    /// When it was made or last moved, which the first shard sets. A part whose position has another id begins again at
    /// `start`.
    #[prost(uint64, tag = "3")]
    pub id: u64,
    /// Where it was put at that time.
    #[prost(message, required, tag = "4")]
    pub start: Start,
    /// The bare JID whose sessions may be its members; empty: each account that may subscribe to it.
    #[prost(string, tag = "5")]
    pub account: String,
    /// It gets only records whose topic matches one of these MQTT filters; none: all records.
    #[prost(string, repeated, tag = "6")]
    pub topics: Vec<String>,
    /// Milliseconds after which an unacknowledged record is given out again.
    #[prost(uint64, tag = "7")]
    pub ack_timeout: u64,
    /// How often a record is given out before it is a dead letter.
    #[prost(uint32, tag = "8")]
    pub tries_max: u32,
    /// Where dead letters are published; empty: `dead-letters/STREAM/CONSUMER`.
    #[prost(string, tag = "9")]
    pub dead_letter_topic: String,
    /// One publisher's records are at one member at a time.
    #[prost(bool, tag = "10")]
    pub ordered: bool,
    /// It is the position of the sink with its name, and has no members.
    #[prost(bool, tag = "11")]
    pub is_sink: bool,
    /// It is a sink that no runner gets. This and the next are not set below feature level 18.
    #[prost(bool, tag = "12")]
    pub is_paused: bool,
    /// It is a sink that was moved back for its dead letters.
    #[prost(message, optional, tag = "13")]
    pub retry: Option<Retry>,
}

/// What a sink gets again: the records that it has given up since it was made or last moved.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Retry {
    /// Its former [id](Consumer::id).
    #[prost(uint64, tag = "1")]
    pub since: u64,
    /// Its former position. It gets all records after that.
    #[prost(message, required, tag = "2")]
    pub until: Position,
}

/// Pauses a sink, or lets it run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SinkControl {
    /// Its consumer.
    #[prost(message, required, tag = "1")]
    pub consumer: ConsumerName,
    /// [`Consumer::is_paused`].
    #[prost(bool, tag = "2")]
    pub is_paused: bool,
    /// It is moved back for this, unless it has been moved since.
    #[prost(message, optional, tag = "3")]
    pub retry: Option<Retry>,
}

impl Consumer {
    /// The default of [`Self::ack_timeout`].
    pub const ACK_TIMEOUT: Duration = Duration::from_secs(30);

    /// The default of [`Self::tries_max`].
    pub const TRIES_MAX: u32 = 10;

    /// [`Self::ack_timeout`], or its default.
    pub const fn time_out(&self) -> Duration {
        match self.ack_timeout {
            0 => Self::ACK_TIMEOUT,
            millis => Duration::from_millis(millis),
        }
    }

    /// [`Self::tries_max`], or its default.
    pub const fn tries(&self) -> u32 {
        match self.tries_max {
            0 => Self::TRIES_MAX,
            tries => tries,
        }
    }
}

/// Where a consumer begins. The default is the beginning of the stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Start {
    /// It begins after the last record that each part has when it learns of this; `position` is ignored.
    #[prost(bool, tag = "1")]
    pub is_end: bool,
    /// It begins here.
    #[prost(message, required, tag = "2")]
    pub position: Position,
}

/// The definition of a sink. Its position is the [`Consumer`] of the same name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sink {
    /// Unique in its domain.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The name of its stream.
    #[prost(string, tag = "2")]
    pub stream: String,
    /// When it was last changed, which the first shard sets.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// Its target and mapping as JSON, which no shard reads.
    #[prost(string, tag = "4")]
    pub settings: String,
    /// An administrator of the cluster has written the settings, so they may name files, variables and any address.
    #[prost(bool, tag = "5")]
    pub is_trusted: bool,
    /// The feature level that its settings need of the cluster and of its runner; 0: none.
    #[prost(uint32, tag = "6")]
    pub level: u32,
}

/// A change of a domain's catalog. Each may be repeated.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Change {
    /// Makes a stream, or changes it and keeps its records.
    #[prost(message, tag = "1")]
    PutStream(Stream),
    /// Removes the stream of this name with its records and consumers, unless it has a sink.
    #[prost(string, tag = "2")]
    RemoveStream(String),
    /// Makes a consumer, or changes it and keeps its position.
    #[prost(message, tag = "3")]
    PutConsumer(Consumer),
    /// Removes a consumer that is not a sink's.
    #[prost(message, tag = "4")]
    RemoveConsumer(ConsumerName),
    /// Moves a consumer or a sink.
    #[prost(message, tag = "5")]
    Seek(Seek),
    /// Makes a sink with its consumer, or changes it and keeps its position.
    #[prost(message, tag = "6")]
    PutSink(Sink),
    /// Removes the sink of this name with its consumer.
    #[prost(string, tag = "7")]
    RemoveSink(String),
    /// Pauses a sink, or lets it run.
    #[prost(message, tag = "10")]
    ControlSink(SinkControl),
}

/// A [`Change`] with its conditions.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Changing {
    /// `None` if it is of a newer version.
    #[prost(oneof = "Change", tags = "1, 2, 3, 4, 5, 6, 7, 10")]
    pub change: Option<Change>,
    /// A put is refused if its name has other settings already.
    #[prost(bool, tag = "8")]
    pub is_new: bool,
    /// With [`Change::PutSink`]: the `start`, `topics` and `dead_letter_topic` of the sink's consumer.
    #[prost(message, optional, tag = "9")]
    pub consumer: Option<Consumer>,
}

impl From<Change> for Changing {
    fn from(change: Change) -> Self {
        Self {
            change: Some(change),
            ..Self::default()
        }
    }
}

/// The name of a consumer in a domain.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct ConsumerName {
    /// Its stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// Its own name.
    #[prost(string, tag = "2")]
    pub name: String,
}

impl From<&Consumer> for ConsumerName {
    fn from(consumer: &Consumer) -> Self {
        Self {
            stream: consumer.stream.clone(),
            name: consumer.name.clone(),
        }
    }
}

/// Moves a consumer, backwards or forwards.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seek {
    /// Which one.
    #[prost(message, required, tag = "1")]
    pub consumer: ConsumerName,
    /// Where it goes on.
    #[prost(message, required, tag = "2")]
    pub to: Start,
}
