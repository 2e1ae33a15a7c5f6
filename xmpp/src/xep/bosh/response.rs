//! Responses of a BOSH server.

use std::time::Duration;

use bytes::Bytes;

use super::{NS, NS_XMPP};
use crate::stream::framed::{write_attribute, write_standalone};
use crate::xml::{Element, Limits, OpenTag, STREAM, STREAMS, StreamPrefixes};

/// A terminal binding condition (XEP-0124 §17.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The request is malformed.
    BadRequest,
    /// The domain is not served.
    HostUnknown,
    /// The first request names no domain.
    ImproperAddressing,
    /// The session is unknown, or the request is outside of its window.
    ItemNotFound,
    /// A limit is exceeded.
    PolicyViolation,
    /// The stream has ended with the error in the response (XEP-0206 §6).
    RemoteStreamError,
    /// The server is stopped or drained.
    SystemShutdown,
}

impl Condition {
    /// The value of `condition`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::BadRequest => "bad-request",
            Self::HostUnknown => "host-unknown",
            Self::ImproperAddressing => "improper-addressing",
            Self::ItemNotFound => "item-not-found",
            Self::PolicyViolation => "policy-violation",
            Self::RemoteStreamError => "remote-stream-error",
            Self::SystemShutdown => "system-shutdown",
        }
    }

    /// The condition that goes with a `<stream:error/>`.
    pub fn of_stream_error(error: &[u8]) -> Self {
        let error = Element::parse_in(error, &Limits::trusted(), &StreamPrefixes::client()).ok();
        let is_in = |own: &Self| error.iter().any(|error| error.child(own.name(), STREAMS).is_some());
        let mut own = [Self::HostUnknown, Self::ImproperAddressing, Self::SystemShutdown].into_iter();
        own.find(is_in).unwrap_or(Self::RemoteStreamError)
    }
}

/// What the server grants a session (§7.2). Times are sent in whole seconds.
#[derive(Clone, Debug)]
pub struct Terms {
    /// The session's identifier, a secret.
    pub sid: Box<str>,
    /// How long a request is held at most.
    pub wait: Duration,
    /// How many requests are held at most.
    pub hold: usize,
    /// How long the client may leave the server without a request.
    pub inactivity: Duration,
    /// The shortest time between two empty requests of a polling session.
    pub polling: Duration,
    /// The longest pause.
    pub pause_max: Duration,
    /// The version of BOSH that both sides have.
    pub version: (u32, u32),
}

impl Terms {
    /// How many requests the client may have open: the size of the window (§14.2).
    pub const fn requests(&self) -> usize {
        self.hold + 1
    }
}

/// A response that is being put together; empty by default.
#[derive(Debug, Default)]
pub struct Response {
    attributes: String,
    payloads: Vec<u8>,
}

impl Response {
    /// A terminal error without payloads.
    pub fn terminal(condition: Condition) -> Self {
        let mut response = Self::default();
        response.terminate(Some(condition));
        response
    }

    /// A recoverable error (§17.3).
    pub fn recoverable() -> Self {
        let mut response = Self::default();
        write_attribute("type", Some("error"), &mut response.attributes);
        response
    }

    /// Makes it the session creation response (§7.2, XEP-0206 §4) for the stream that begins with `header`.
    pub fn grant(&mut self, terms: &Terms, header: &OpenTag) {
        let version = format!("{}.{}", terms.version.0, terms.version.1);
        for (name, value) in [
            ("sid", Some(&*terms.sid)),
            ("ver", Some(&version)),
            ("from", header.from.as_deref()),
            ("authid", header.id.as_deref()),
            ("xmlns:xmpp", Some(NS_XMPP)),
            ("xmpp:version", header.version.as_deref()),
            ("xmpp:restartlogic", Some("true")),
        ] {
            write_attribute(name, value, &mut self.attributes);
        }
        for (name, number) in [
            ("wait", terms.wait.as_secs()),
            ("hold", terms.hold as u64),
            ("requests", terms.requests() as u64),
            ("inactivity", terms.inactivity.as_secs()),
            ("polling", terms.polling.as_secs()),
            ("maxpause", terms.pause_max.as_secs()),
        ] {
            write_attribute(name, Some(&number.to_string()), &mut self.attributes);
        }
    }

    /// Makes it the session's last response. It grants nothing.
    pub fn terminate(&mut self, condition: Option<Condition>) {
        self.attributes.clear();
        write_attribute("type", Some("terminate"), &mut self.attributes);
        write_attribute("condition", condition.map(Condition::name), &mut self.attributes);
    }

    /// Adds a top-level element of the stream.
    pub fn push(&mut self, element: &[u8]) {
        write_standalone(element, &mut self.payloads);
    }

    /// Whether an element has been added.
    pub fn has_payloads(&self) -> bool {
        !self.payloads.is_empty()
    }

    /// Whether it tells the client nothing.
    pub fn is_empty(&self) -> bool {
        self.attributes.is_empty() && self.payloads.is_empty()
    }

    /// The body of the HTTP response.
    pub fn to_bytes(&self) -> Bytes {
        let attributes = &self.attributes;
        if self.payloads.is_empty() {
            return format!("<body xmlns='{NS}'{attributes}/>").into();
        }
        // XEP-0206 §2 wants the prefix declared here.
        let start = format!("<body xmlns='{NS}' xmlns:stream='{STREAM}'{attributes}>");
        [start.as_bytes(), &self.payloads, b"</body>"].concat().into()
    }
}
