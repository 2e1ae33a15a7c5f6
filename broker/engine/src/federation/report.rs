//! Reports of edges to the queue of a pair: streams that open, acknowledge and close, and attempts that fail.

use std::fmt;
use std::net::SocketAddr;

use super::{Pair, Proof};

/// Characters of a reason that are kept: parts of it are written by the remote server.
const REASON_CHARS_MAX: usize = 300;

/// A message from an edge to the queue of a pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Which queue.
    pub pair: Pair,
    /// What has happened.
    pub event: StreamEvent,
}

/// An event of a server-to-server stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamEvent {
    /// The stream is authenticated. Repeated in every term, and when its properties change.
    Open(StreamInfo),
    /// The remote server has the deliveries of this term up to this number.
    Acknowledged(u64),
    /// The stream has ended, in order or by this failure.
    Closed(Option<Failure>),
    /// The stream that the queue asked for could not be opened.
    DialFailed(Failure),
}

/// The properties of an authenticated stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamInfo {
    /// The address of the remote server.
    pub address: SocketAddr,
    /// How it has proved its identity.
    pub proof: Proof,
    /// The stream carries stanzas to it, or offers to.
    pub sends: bool,
    /// The stream carries stanzas from it.
    pub receives: bool,
    /// The stream is encrypted.
    pub tls: bool,
    /// Stanzas are acknowledged (XEP-0198).
    pub managed: bool,
}

/// A step on the way to an authenticated stream, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The configuration allows the domain.
    Policy,
    /// The edge can take another stream.
    Edge,
    /// The domain's servers and their addresses are found.
    Dns,
    /// One of them takes a connection.
    Tcp,
    /// It speaks XMPP for the domain.
    Stream,
    /// The connection is encrypted.
    Tls,
    /// Its certificate gives the required trust.
    Certificate,
    /// It accepts our certificate (XEP-0178).
    Sasl,
    /// It accepts our key (XEP-0220).
    Dialback,
}

/// Why there is no stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Where it failed.
    pub step: Step,
    /// One line for an operator.
    pub reason: String,
    /// Another attempt would fail in the same way, so stanzas do not wait for one.
    pub permanent: bool,
}

impl Step {
    /// All of them.
    pub const ALL: [Self; 9] = [
        Self::Policy,
        Self::Edge,
        Self::Dns,
        Self::Tcp,
        Self::Stream,
        Self::Tls,
        Self::Certificate,
        Self::Sasl,
        Self::Dialback,
    ];

    /// Its name in metrics, on the command line and between cluster nodes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Edge => "edge",
            Self::Dns => "dns",
            Self::Tcp => "tcp",
            Self::Stream => "stream",
            Self::Tls => "tls",
            Self::Certificate => "certificate",
            Self::Sasl => "sasl",
            Self::Dialback => "dialback",
        }
    }
}

impl Failure {
    /// A failure that may pass. The reason is shortened and loses its control characters.
    pub fn temporary(step: Step, reason: impl fmt::Display) -> Self {
        let printable = |char: char| if char.is_control() { ' ' } else { char };
        let reason = reason.to_string();
        Self {
            step,
            reason: reason.chars().take(REASON_CHARS_MAX).map(printable).collect(),
            permanent: false,
        }
    }

    /// A failure that lasts until an operator of either side acts.
    pub fn permanent(step: Step, reason: impl fmt::Display) -> Self {
        Self {
            permanent: true,
            ..Self::temporary(step, reason)
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.step.name(), self.reason)
    }
}
