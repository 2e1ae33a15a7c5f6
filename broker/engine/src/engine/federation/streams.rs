//! Streams of a pair as its queue knows them: which one carries, and when to dial again.

use std::time::Duration;

use super::{Queue, Queues, SLICE};
use crate::engine::{Engine, Io};
use crate::federation::{Failure, Report, Step, StreamEvent, StreamInfo};
use crate::link::{Conn, EdgeId, ToEdge};
use heronry_rows::Timestamp;
use heronry_xmpp::backoff::{Backoff, jittered};

/// The pause after the first failed attempt; it doubles with each further one.
const RETRY_FIRST: Duration = Duration::from_millis(250);

/// Every so many pairs of a shard lengthen the pause after a failed dial by [`RETRY_FIRST`]: each attempt costs DNS
/// queries and a socket.
const PAIRS_PER_RETRY: usize = 4;

/// After a permanent failure, a stanza waits at most this long for the next attempt.
const RETRY_AWAITED: Duration = Duration::from_secs(2);

/// How long a new leader waits for the streams of the former one.
const REPORTS_AWAITED: Duration = Duration::from_millis(500);

impl Queues {
    /// A term begins in which edges may hold streams already.
    pub(crate) fn await_reports(&mut self, now: Duration) {
        self.quiet_until = now + REPORTS_AWAITED;
    }

    /// An edge is gone with its streams, and with the attempts that it may have been making.
    pub(crate) fn edge_died(&mut self, edge: EdgeId) {
        for queue in self.pairs.values_mut() {
            queue.streams.retain(|(holder, _), _| *holder != edge);
            if queue.carrier.take_if(|(holder, _)| *holder == edge).is_some() || queue.dialing {
                queue.entries.rewind();
                (queue.dialing, queue.dial_at) = (false, Duration::ZERO);
            }
        }
    }
}

impl Queue {
    /// The permanent failure with which new stanzas are returned at once.
    pub(super) fn cached_failure(&self, now: Duration) -> Option<&Failure> {
        let pauses = !self.dialing && self.dial_at > now + RETRY_AWAITED;
        self.failure.as_ref().filter(|failure| failure.permanent && pauses)
    }

    /// Whether the pair can be forgotten. A failure is remembered for `keep`.
    pub(super) fn is_idle(&self, now: Duration, keep: Duration) -> bool {
        let is_remembered = (self.dialing || self.failure.is_some()) && now < self.dial_at + keep;
        self.entries.is_empty() && self.streams.is_empty() && !is_remembered
    }

    /// Notes a stream. Returns whether it offers to carry while another one does.
    fn opened(&mut self, stream: (EdgeId, Conn), mut info: StreamInfo) -> bool {
        if info.sends && self.carrier.is_none() {
            (self.carrier, self.dialing, self.failure) = (Some(stream), false, None);
        }
        let is_declined = info.sends && self.carrier != Some(stream);
        info.sends &= !is_declined;
        self.streams.insert(stream, info);
        if !self.dialing {
            // The remote server is back.
            self.dial_at = Duration::ZERO;
        }
        is_declined
    }

    /// Pauses before the next attempt, with jitter (RFC 6120 §3.3). A permanent failure refuses the entries up to
    /// `affected`.
    fn back_off(&mut self, failure: Option<Failure>, affected: Timestamp, longest: Duration, io: &mut Io<'_>) {
        if failure.as_ref().is_some_and(|failure| failure.permanent) {
            self.refused.0 = self.refused.0.max(affected.0);
        }
        let mut jitter = [0];
        io.random.fill(&mut jitter);
        let pause = Backoff::new(RETRY_FIRST, longest).delay_after(self.attempts);
        self.dial_at = io.elapsed + jittered(pause, f64::from(jitter[0]) / 256.0);
        // An attempt that did not leave the cluster has cost the remote server nothing.
        if failure.as_ref().is_none_or(|failure| failure.step >= Step::Dns) {
            self.attempts = self.attempts.saturating_add(1);
        }
        (self.dialing, self.failure) = (false, failure);
    }
}

impl Engine {
    /// An edge reports on a stream.
    pub(crate) fn stream_reported(&mut self, edge: EdgeId, conn: Conn, report: Report, io: &mut Io<'_>) {
        let Report { pair, event } = report;
        let (term, retry_max) = (self.term(), self.config.limits.federation.retry_max);
        let crowd = u32::try_from(self.federation.pairs.len() / PAIRS_PER_RETRY).unwrap_or(u32::MAX);
        let queue = self.federation.pairs.entry(pair.clone()).or_default();
        let carries = queue.carrier == Some((edge, conn));
        match event {
            StreamEvent::Open(info) => {
                if queue.opened((edge, conn), info) {
                    io.send_to_edge(edge, term, ToEdge::Declined { conn });
                }
            }
            StreamEvent::Acknowledged(stamp) if carries => {
                queue.attempts = 0;
                self.remote_acknowledged(&pair, stamp, io);
            }
            StreamEvent::Closed(failure) => {
                queue.streams.remove(&(edge, conn));
                if carries {
                    queue.carrier = None;
                    // A stanza that has made the remote server end the stream would do so again.
                    let unacknowledged = queue.entries.rewind().unwrap_or_default();
                    queue.back_off(failure, unacknowledged, retry_max, io);
                }
            }
            StreamEvent::DialFailed(failure) if queue.dialing => {
                // Never the first retry: a partner that restarts is not to wait for dead domains.
                let crowd = if queue.attempts == 0 { 0 } else { crowd };
                let extra = RETRY_FIRST.saturating_mul(crowd).min(retry_max / 2);
                queue.back_off(Some(failure), Timestamp(self.clock), retry_max - extra, io);
                queue.dial_at += extra;
            }
            StreamEvent::Acknowledged(_) | StreamEvent::DialFailed(_) => {}
        }
        self.bounce_overdue(&pair, SLICE, io);
        self.send_queued(&pair, io);
    }
}
