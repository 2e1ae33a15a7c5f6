//! Closing of a stream (RFC 6120 §4.4), and the deadlines that lead to it.
//!
//! Both sides acknowledge what they have before the closing tag, so a managed stream that ends in order neither loses
//! nor repeats a stanza.

use std::fmt::Display;
use std::time::Duration;

use super::{Io, Phase, ServerStream, not_allowed};
use heronry_broker_engine::federation::{Failure, Step, StreamEvent};
use heronry_xmpp::stream::{StreamCondition, StreamError};

/// How long the shard is waited for before the closing tag, and the peer after it.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

impl ServerStream {
    /// Ends the stream in order, with this error if the peer should know why.
    pub fn shut_down(&mut self, error: Option<StreamError>, io: &mut Io<'_>) {
        if self.is_ending() {
            return;
        }
        if self.phase == Phase::Header && self.purpose.is_none() {
            // RFC 6120 §4.9.1.2.
            self.write_header(io);
        }
        self.claims.clear();
        (self.phase, self.phase_deadline) = (Phase::Draining(error), io.elapsed + CLOSE_TIMEOUT);
    }

    /// Ends the stream with an error; no further stanza is taken.
    pub fn fail(&mut self, error: StreamError, io: &mut Io<'_>) {
        self.note_failure(&error);
        self.shut_down(Some(error), io);
    }

    /// Ends the stream with an error; no further input is read.
    pub fn abort(&mut self, error: StreamError, io: &mut Io<'_>) {
        self.peer_closed = true;
        self.fail(error, io);
    }

    /// The socket is gone.
    pub fn disconnected(&mut self, reason: impl Display, io: &mut Io<'_>) {
        if !self.is_ending() {
            self.note_failure(reason);
        }
        self.close(io);
    }

    /// Ends the stream if the policy no longer accepts one of its pairs.
    pub fn policy_changed(&mut self, io: &mut Io<'_>) {
        let mut pairs = self.pairs.iter();
        if !pairs.all(|(pair, identity)| io.policy.accepts(&pair.remote, identity.proof)) {
            self.failure = Some(Failure::temporary(Step::Policy, "the policy has changed"));
            self.shut_down(Some(not_allowed()), io);
        }
    }

    /// When [`Self::tick`] has something to do, by the clock of [`Io::elapsed`].
    pub fn deadline(&self) -> Duration {
        if !self.established || self.is_ending() {
            return self.phase_deadline;
        }
        let silence = match self.outbound.waits_since() {
            Some(since) => since + self.settings.acknowledge_timeout,
            None => self.active + self.settings.idle_timeout,
        };
        silence.min(self.certificate_expires())
    }

    /// Time has passed.
    pub fn tick(&mut self, io: &mut Io<'_>) {
        if io.elapsed < self.deadline() || self.is_ending() {
            return;
        }
        if io.elapsed >= self.certificate_expires() {
            // RFC 6120 §13.7.2.3.
            self.shut_down(Some(StreamError::reset().with_text("your certificate has expired")), io);
        } else if self.established && self.outbound.waits_since().is_none() {
            self.shut_down(None, io);
        } else {
            self.note_failure("the server does not answer in time");
            self.shut_down(Some(StreamError::connection_timeout()), io);
        }
    }

    /// Whether the socket is to be closed, after the last bytes.
    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// Once nothing is left of the stream: whether it was established, or why not.
    pub fn outcome(&self) -> Option<Result<(), Failure>> {
        let unfinished = || Failure::temporary(Step::Edge, "the edge has ended the stream");
        (self.is_closed() && !self.inbound.has_session()).then(|| match self.established {
            true => Ok(()),
            false => Err(self.failure.clone().unwrap_or_else(unfinished)),
        })
    }

    pub(super) fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Draining(_) | Phase::Closing | Phase::Closed)
    }

    /// Ends a negotiation that cannot succeed.
    pub(super) fn give_up(&mut self, failure: Failure, io: &mut Io<'_>) {
        self.failure = Some(failure);
        self.shut_down(None, io);
    }

    pub(super) fn closed_by_peer(&mut self, error: Option<&StreamError>, io: &mut Io<'_>) {
        self.peer_closed = true;
        match error {
            Some(error) => self.note_failure(format_args!("the server says {error}")).permanent |= is_permanent(error),
            None if self.established => {}
            None => _ = self.note_failure("the server has closed the stream"),
        }
        self.shut_down(None, io);
    }

    pub(super) fn continue_closing(&mut self, io: &mut Io<'_>) {
        if let Phase::Draining(error) = &self.phase
            && (self.inbound.is_drained() || io.elapsed >= self.phase_deadline)
        {
            self.inbound.acknowledge(io);
            self.outbound.request_acknowledgement(io);
            let mut end = String::new();
            error.iter().for_each(|error| error.write(&mut end));
            end.push_str("</stream:stream>");
            io.bytes.extend_from_slice(end.as_bytes());
            (self.phase, self.phase_deadline) = (Phase::Closing, io.elapsed + CLOSE_TIMEOUT);
        }
        let expects_more = !self.peer_closed && !self.pairs.is_empty() && io.elapsed < self.phase_deadline;
        if self.phase == Phase::Closing && !expects_more {
            self.close(io);
        }
        if self.is_closed() && io.elapsed >= self.phase_deadline {
            self.inbound.detach(io);
            self.inbound.ended();
        } else if self.is_closed() && self.inbound.is_drained() {
            self.inbound.detach(io);
        }
    }

    fn close(&mut self, io: &mut Io<'_>) {
        if !self.is_closed() {
            self.claims.clear();
            self.report_acknowledged(io);
            self.report(StreamEvent::Closed(self.failure.clone()), io);
            (self.phase, self.phase_deadline) = (Phase::Closed, io.elapsed + self.settings.edge.orphan_timeout);
        }
    }

    /// Keeps the first reason for the end, with the step at which it came.
    fn note_failure(&mut self, reason: impl Display) -> &mut Failure {
        let step = match self.phase {
            Phase::Proceed | Phase::Handshake => Step::Tls,
            Phase::Certificate => Step::Certificate,
            Phase::Sasl => Step::Sasl,
            Phase::Dialback(_) => Step::Dialback,
            _ => Step::Stream,
        };
        self.failure.get_or_insert_with(|| Failure::temporary(step, reason))
    }

    fn certificate_expires(&self) -> Duration {
        let ends = self.pairs.iter().filter_map(|(_, identity)| identity.expires);
        ends.min().unwrap_or(Duration::MAX)
    }
}

/// Whether the same input would end another stream with the same error.
fn is_permanent(error: &StreamError) -> bool {
    match &error.condition {
        StreamCondition::HostGone | StreamCondition::HostUnknown | StreamCondition::NotAuthorized => true,
        StreamCondition::ResourceConstraint => false,
        condition => condition.is_fault_of_peer(),
    }
}
