//! Leases of sinks: what runners and the first shard tell each other (`docs/decisions/0042-sinks.md`).

use std::time::Duration;

use super::{Consumer, Sink};

/// How long a runner may go on after it has sent a [`Renewal`] that was answered.
pub const LEASE: Duration = Duration::from_secs(4);

/// The bytes of a [`Note`] at most.
pub const NOTE_BYTES_MAX: usize = 256 << 10;

/// A runner keeps its sinks, and offers to run more.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Renewal {
    /// A random number of the runner, not 0.
    #[prost(fixed64, tag = "1")]
    pub runner: u64,
    /// What operators call it.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The sinks that it runs.
    #[prost(message, repeated, tag = "3")]
    pub running: Vec<SinkState>,
    /// It has stopped its sinks and takes none.
    #[prost(bool, tag = "4")]
    pub is_leaving: bool,
    /// The highest feature level of its program; 0 below 18.
    #[prost(uint32, tag = "5")]
    pub level: u32,
}

/// How a sink that runs is doing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SinkState {
    /// Its domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The [`Lease::revision`] that runs.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// The name of its runner, which the first shard sets.
    #[prost(string, tag = "4")]
    pub runner: String,
    /// Why it waits, as a sentence; empty while it works.
    #[prost(string, tag = "5")]
    pub problem: String,
    /// When it began to wait, by the runner's clock.
    #[prost(uint64, tag = "6")]
    pub since: u64,
}

/// A sink that a runner is to run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// Its domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Grows when it is changed or moved, and when its stream gets more parts.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// `None` if the runner has this revision.
    #[prost(message, optional, tag = "4")]
    pub definition: Option<SinkDefinition>,
}

/// What the catalog has about a sink.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SinkDefinition {
    /// Its target.
    #[prost(message, required, tag = "1")]
    pub sink: Sink,
    /// Its position.
    #[prost(message, required, tag = "2")]
    pub consumer: Consumer,
    /// Its stream.
    #[prost(message, required, tag = "3")]
    pub stream: super::Stream,
}

/// Reads or replaces the text that a sink's target keeps in the cluster. Only the sink's runner may.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Note {
    /// The name of the sink.
    #[prost(string, tag = "1")]
    pub sink: String,
    /// [`Renewal::runner`].
    #[prost(fixed64, tag = "2")]
    pub runner: u64,
    /// The new text, if any.
    #[prost(string, optional, tag = "3")]
    pub text: Option<String>,
}
