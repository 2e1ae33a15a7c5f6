//! Deadlines of a bound connection: a device that is silent, a shard that does not answer, buffers to give back.

use std::time::Duration;

use super::Bound;
use crate::silence::Verdict;
use crate::{Config, EdgeLimits, Io};
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::link::Conn;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::random::token;
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xep::sm::Nonza;
use heronry_xmpp::xml::Element;

impl Bound {
    pub(crate) fn tick(&mut self, conn: Conn, config: &Config, io: &mut Io<'_>) {
        let timeout = config.limits.acknowledge_timeout;
        let asked = self.pending.asked;
        if asked.is_some_and(|(_, since)| io.elapsed.saturating_sub(since) >= timeout) {
            self.answer_request(true, io);
        }
        if self.outgoing.enable_expected_until().is_some_and(|at| at <= io.elapsed) {
            self.outgoing.expect_no_enable();
        }
        if self.outgoing.has_news() {
            self.tell(conn, io);
        }
        if let Some(repeats) = self.repeats.as_mut().filter(|it| it.is_stale(io.elapsed)) {
            // A leader to which it has not attached may still have the rows of these deliveries.
            match io.has_long_waits() || io.shards.leading(self.slot).is_none() {
                true => repeats.prolong(io.elapsed),
                false => self.repeats = None,
            }
        }
        self.pending.shrink();
        self.outgoing.shrink();
    }

    /// Something has come from the device.
    pub(crate) fn record_activity(&mut self, now: Duration) {
        self.silence.ends(now);
    }

    /// When nothing has been said for too long, sees whether the device is there. Says whether it is not.
    pub(crate) fn is_gone(&mut self, config: &Config, io: &mut Io<'_>) -> bool {
        if self.is_mute() {
            return false;
        }
        match self.silence.judge(io.elapsed, &config.limits) {
            Verdict::Wait => {}
            Verdict::Probe => io.bytes.push(b' '),
            Verdict::Ask if self.managed.is_some() => self.write_nonza(&Nonza::Request, io),
            Verdict::Ask => self.ping(config, io),
            Verdict::Gone => return true,
        }
        false
    }

    /// XEP-0199 §4.1. Whatever the device answers, it is there.
    fn ping(&self, config: &Config, io: &mut Io<'_>) {
        let ping = Element::new("ping", ping::NS);
        let mut ping = Stanza::iq(IqType::Get, token(io.random), Some(&ping)).with_to(&self.full);
        ping.from = BareJid::new(None, self.full.domain()).ok().map(Jid::from);
        if self.is_component() {
            ping.to = ping.from.take();
            ping.from = config.responder.domains.first().map(Jid::from);
        }
        ping.write(io.bytes);
    }

    /// From now on the shard is waited for.
    pub(crate) fn waits_from(&mut self, elapsed: Duration) {
        self.pending.make_mut().waits_since = Some(elapsed);
    }

    /// A wait for the shard counts from then, unless it has begun later.
    pub(crate) fn shard_progressed(&mut self, at: Duration) {
        if self.pending.waits_since.is_some_and(|since| since < at) {
            self.waits_from(at);
        }
    }

    /// Whether the shard has not answered for too long.
    pub(crate) fn is_orphan(&self, config: &Config, io: &Io<'_>) -> bool {
        self.orphaned_at(&config.limits).is_some_and(|at| io.elapsed >= at)
    }

    /// Whether a device that waits for nothing is better off at another edge when nobody is known to have led its shard
    /// for `time`. Perhaps that is so for this edge only. Then its session can be resumed elsewhere, and half of the
    /// time for that is left.
    pub(crate) fn waits_in_vain(&self, time: Duration) -> bool {
        time >= Duration::from_secs(self.resumable_for.into()) / 2
    }

    /// When nobody will ask any more for a session that has lost its socket: it could not be resumed if somebody did.
    pub(crate) fn given_up_at(&self, clean: bool, limits: &EdgeLimits) -> Option<Duration> {
        let resumable_for = if clean { 0 } else { self.resumable_for };
        let keep = Duration::from_secs(resumable_for.into()).max(limits.orphan_timeout);
        self.pending.waits_since.map(|since| since + keep)
    }

    /// When the shard will have been waited for for too long.
    pub(crate) fn orphaned_at(&self, limits: &EdgeLimits) -> Option<Duration> {
        self.pending.waits_since.map(|since| since + limits.orphan_timeout)
    }

    /// When time matters next. What the shard has accepted, and what it has not been told, is seen to soon: buffers are
    /// given back then.
    pub(crate) fn deadline(&self, limits: &EdgeLimits) -> Option<Duration> {
        let can_shrink = self.pending.can_shrink() || self.outgoing.can_shrink();
        if !self.pending.frames.is_empty() || self.outgoing.has_news() || can_shrink {
            return Some(Duration::ZERO);
        }
        let asked = self.pending.asked;
        let deadlines = [
            asked.map(|(_, since)| since + limits.acknowledge_timeout),
            self.orphaned_at(limits),
            self.outgoing.enable_expected_until(),
            self.expiry.deadline(),
            self.repeats.as_ref().map(|repeats| repeats.stale_at()),
            self.silence.deadline(limits).filter(|_| !self.is_mute()),
        ];
        deadlines.into_iter().flatten().min()
    }
}
