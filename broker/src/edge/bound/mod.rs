//! A connection with a session: frames in, deliveries out, stream management (XEP-0198).

use std::sync::Arc;
use std::time::Duration;

use super::changing::{self, Change};
use super::component;
use super::forged::without_forged;
use super::inactive::can_wait;
use super::outgoing::{Outgoing, Progress};
use super::pending::{Pending, UnacceptedFrame};
use super::silence::{Silence, Verdict};
use super::{Config, EdgeLimits, End, Io, Output};
use crate::account::ping;
use crate::lazy_box::LazyBox;
use crate::link::{
    Addressee, Attachment, Binding, Conn, Delivery, Finding, Managed, Origin, SessionFlags, SessionId, ShardId, ToEdge,
    ToShard,
};
use crate::session::{GIVEN_MAX, Repeats};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::random::token;
use heronry_xmpp::sasl::{self, PasswordJob};
use heronry_xmpp::stanza::{Condition, IqType, Kind, Parsed, PresenceType, Stanza};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::csi::ClientState;
use heronry_xmpp::xep::sm::{self, Counter, Nonza};
use heronry_xmpp::xml::{Element, Frame, StreamPrefixes};

/// A session at its edge.
pub(super) struct Bound {
    session: SessionId,
    full: FullJid,
    shard: ShardId,
    prefixes: StreamPrefixes,
    lang: Option<Box<str>>,
    /// Frames up to here are accepted.
    accepted: u64,
    pending: LazyBox<Pending>,
    outgoing: Outgoing,
    /// XEP-0198, once enabled: the frame after which the device's stanzas count.
    managed: Option<u64>,
    /// The last presence without a `to`, while available.
    presence: Option<Arc<Stanza>>,
    /// What else the device has said, as the shard puts it.
    flags: Option<Arc<SessionFlags>>,
    repeats: Option<Box<Repeats>>,
    silence: Silence,
    /// How long the session may be resumed when its socket is gone, in seconds; 0: not at all.
    resumable_for: u32,
    /// Nothing is written any more: the stream's end has been (RFC 6120 §4.4), or the socket is gone. What the device has said before it could
    /// know is taken as ever.
    mute: bool,
}

impl Bound {
    pub(super) fn new(
        binding: Binding,
        shard: ShardId,
        prefixes: StreamPrefixes,
        lang: Option<Box<str>>,
        io: &Io<'_>,
    ) -> Self {
        let acknowledged = binding.managed.as_ref().map(|managed| managed.acknowledged);
        let resumable_for = binding.managed.as_ref().map_or(0, resumable_for);
        let mut outgoing = Outgoing::after(binding.released, acknowledged);
        outgoing.written(io.taken);
        Self {
            session: binding.session,
            full: binding.full,
            shard,
            prefixes,
            lang,
            accepted: binding.accepted,
            pending: LazyBox::default(),
            outgoing,
            managed: binding.managed.map(|managed| managed.base),
            presence: binding.presence,
            flags: binding.flags,
            repeats: Repeats::of(binding.given, io.elapsed),
            silence: Silence::since(io.elapsed),
            resumable_for,
            mute: false,
        }
    }

    pub(super) fn shard(&self) -> ShardId {
        self.shard
    }

    pub(super) fn account(&self) -> &str {
        self.full.bare_str()
    }

    fn is_component(&self) -> bool {
        self.full.local().is_none()
    }

    pub(super) fn is_anonymous(&self) -> bool {
        self.full.local().is_some_and(sasl::is_reserved)
    }

    pub(super) fn prefetch(&self) {
        std::hint::black_box((self.accepted, self.mute, self.full.as_str().bytes().next()));
        self.outgoing.prefetch();
        if let Some(repeats) = &self.repeats {
            repeats.prefetch();
        }
    }

    pub(super) fn wants_frames(&self, limits: &EdgeLimits) -> bool {
        self.pending.enabling.is_none()
            && self.pending.changing.is_none()
            && self.pending.frames.len() < limits.frames_max
            && self.pending.frames_bytes < limits.frames_bytes_max
    }

    pub(super) fn frame(&mut self, conn: Conn, config: &Config, frame: Frame, io: &mut Io<'_>) -> Result<(), End> {
        let bytes = match frame {
            Frame::Element(bytes) => bytes,
            Frame::Close => return Err(End::Closed),
            Frame::Open(_) => return Err(StreamError::invalid_xml().into()),
        };
        if self.is_component() {
            let (stanza, finding) = component::stanza(bytes, self.full.domain(), &self.prefixes, config)?;
            self.keep_and_submit(conn, Arc::new(stanza), finding, io);
            return Ok(());
        }
        match Stanza::parse(bytes, &config.responder.limits_after_auth, &self.prefixes) {
            Ok(Parsed::Stanza(stanza)) => match changing::change(&self.full, &stanza, &config.responder, io.random) {
                None => self.stanza(conn, without_forged(stanza, &config.responder.domains), None, io),
                Some(change) => self.change_password(conn, change, io),
            },
            Ok(Parsed::Refused { head, error }) => self.stanza(conn, head, Some(Finding::Refused(error)), io),
            Ok(Parsed::Other(element)) => match Nonza::parse(&element) {
                Some(Ok(nonza)) => self.nonza(conn, nonza, io),
                // XEP-0198 §6: what is wrong with these the client may mend.
                Some(Err(_)) if matches!(element.name(), "enable" | "resume") => {
                    self.write_nonza(&Nonza::Failed(Condition::BadRequest.into()), io);
                    Ok(())
                }
                Some(Err(malformed)) => Err(StreamError::invalid_xml().with_text(malformed.to_string()).into()),
                None => {
                    if let Some(error) = StreamError::parse(&element) {
                        tracing::debug!(condition = error.condition.name(), "a device gives its stream up");
                        return Err(End::Failed);
                    }
                    let state = ClientState::parse(&element).ok_or_else(StreamError::unsupported_stanza_type)?;
                    self.indicated(conn, state, io);
                    Ok(())
                }
            },
            Err(error) => Err(StreamError::from(error).into()),
        }
    }

    /// XEP-0077 §3.3.
    fn change_password(&mut self, conn: Conn, change: Change, io: &mut Io<'_>) -> Result<(), End> {
        match change.keys {
            None => self.stanza(conn, change.stanza, None, io),
            Some(Err(error)) => self.stanza(conn, change.stanza, Some(Finding::Refused(error)), io),
            Some(Ok(keys)) => {
                self.pending.make_mut().changing = Some(Box::new(change.stanza));
                io.out.push(Output::Password(Box::new(PasswordJob::Derive(keys))));
                Ok(())
            }
        }
    }

    /// Keys have been made of the new password, or will not be.
    pub(super) fn password_changes(&mut self, conn: Conn, finding: Finding, io: &mut Io<'_>) -> Result<(), End> {
        match self.pending.make_mut().changing.take() {
            Some(stanza) => self.stanza(conn, *stanza, Some(finding), io),
            None => Ok(()),
        }
    }

    fn stanza(&mut self, conn: Conn, mut stanza: Stanza, finding: Option<Finding>, io: &mut Io<'_>) -> Result<(), End> {
        // RFC 6120 §8.1.2.1: the full or the bare JID of this very session, or nothing.
        let claim = stanza.from.as_ref().map(|from| from.as_str());
        if claim.is_some_and(|claim| claim != self.full.as_str() && claim != self.full.bare_str()) {
            return Err(StreamError::invalid_from().into());
        }
        stanza.from = Some(self.full.clone().into());
        if stanza.lang.is_none() {
            // RFC 6120 §8.1.5.
            stanza.lang.clone_from(&self.lang);
        }
        let stanza = Arc::new(stanza);
        match stanza.kind {
            Kind::Presence(PresenceType::Available) if stanza.to.is_none() => self.presence = Some(Arc::clone(&stanza)),
            Kind::Presence(PresenceType::Unavailable) if stanza.to.is_none() => self.presence = None,
            _ => {}
        }
        self.keep_and_submit(conn, stanza, finding, io);
        Ok(())
    }

    fn keep_and_submit(&mut self, conn: Conn, stanza: Arc<Stanza>, finding: Option<Finding>, io: &mut Io<'_>) {
        let finding = finding.map(Box::new);
        let kept = UnacceptedFrame { stanza, finding };
        self.pending.make_mut().frames_bytes += kept.stanza.size();
        self.pending.make_mut().frames.push_back(kept.clone());
        self.submit(conn, self.last_frame(), kept, false, io);
    }

    fn last_frame(&self) -> u64 {
        self.accepted + self.pending.frames.len() as u64
    }

    fn submit(&mut self, conn: Conn, frame: u64, kept: UnacceptedFrame, repeat: bool, io: &mut Io<'_>) {
        let UnacceptedFrame { stanza, finding } = kept;
        let session = self.session;
        let message = ToShard::Submit {
            conn,
            session,
            frame,
            settled: self.accepted,
            repeat,
            stanza,
            finding,
        };
        self.send(message, io);
        self.pending.make_mut().waits_since.get_or_insert(io.elapsed);
    }

    fn send(&self, message: ToShard, io: &mut Io<'_>) {
        // Without a leader it stays here: `submit_again` sends what is unanswered.
        if let Some(term) = io.shards.leading(self.shard) {
            io.out.push(Output::Shard {
                to: self.shard,
                term,
                message,
            });
        }
    }

    fn nonza(&mut self, conn: Conn, nonza: Nonza, io: &mut Io<'_>) -> Result<(), End> {
        match nonza {
            Nonza::Enable(_) if self.managed.is_some() => {
                // XEP-0198 §3 would also have the stream end, which helps nobody: its session is managed, as the client wants it.
                self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io);
            }
            // It could not be told.
            Nonza::Enable(_) if self.mute => {}
            Nonza::Enable(enable) => {
                self.pending.make_mut().enabling = Some(enable);
                self.enable(conn, io);
            }
            Nonza::Resume(_) => self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io),
            Nonza::Request if self.managed.is_none() => {
                self.write_nonza(&Nonza::Failed(Condition::UnexpectedRequest.into()), io);
            }
            Nonza::Request => self.acknowledge(io),
            Nonza::Ack(ack) if self.managed.is_some() => {
                self.outgoing.acknowledge(ack.h).map_err(StreamError::from)?;
            }
            // Counting has not begun.
            Nonza::Ack(_) => {}
            Nonza::Enabled(_) | Nonza::Resumed(_) | Nonza::Failed(_) => {
                return Err(StreamError::unsupported_stanza_type().into());
            }
        }
        Ok(())
    }

    fn enable(&mut self, conn: Conn, io: &mut Io<'_>) {
        let Some(enable) = self.pending.enabling else { return };
        let base = self.last_frame();
        let (session, resume, max) = (self.session, enable.resume, enable.max_seconds);
        self.send(
            ToShard::Enable {
                conn,
                session,
                base,
                resume,
                max,
            },
            io,
        );
        self.pending.make_mut().waits_since.get_or_insert(io.elapsed);
    }

    /// XEP-0198 §4: `<r/>` is answered at once, or as soon as what came before it is accepted.
    fn acknowledge(&mut self, io: &mut Io<'_>) {
        let last = self.last_frame();
        if last == self.accepted && self.pending.asked.is_none() {
            return self.write_ack(io);
        }
        self.pending.make_mut().asked.get_or_insert((last, io.elapsed)).0 = last;
        self.answer_request(false, io);
    }

    /// An answer that cannot wait (`now`) is followed by an unrequested one (XEP-0198 §4): a quiet device may not ask again for hours.
    fn answer_request(&mut self, now: bool, io: &mut Io<'_>) {
        let Some(pending) = self.pending.get_mut() else { return };
        let owed = pending.owes_ack.take_if(|frame| *frame <= self.accepted);
        let asked = pending.asked.take_if(|(frame, _)| now || *frame <= self.accepted);
        if let Some((frame, _)) = asked.filter(|(frame, _)| *frame > self.accepted) {
            pending.owes_ack = Some(frame);
        }
        if owed.is_some() || asked.is_some() {
            self.write_ack(io);
        }
    }

    fn write_ack(&self, io: &mut Io<'_>) {
        if let Some(base) = self.managed {
            let h = Counter(self.accepted.saturating_sub(base) as u32);
            self.write_nonza(&Nonza::Ack(sm::Ack { h }), io);
        }
    }

    pub(super) fn from_shard(
        &mut self,
        conn: Conn,
        config: &Config,
        message: ToEdge,
        io: &mut Io<'_>,
    ) -> Result<(), End> {
        match message {
            ToEdge::Accepted(accepted) => accepted.iter().for_each(|(_, up_to)| self.accepted(*up_to, io)),
            ToEdge::Deliver { delivery, .. } => self.deliver(delivery, config, io),
            ToEdge::Managed { managed, .. } => self.managed(&managed, config, io),
            ToEdge::Remember { flags, .. } => self.flags = flags,
            // Answers to what was asked before there was a session, or after there is none.
            _ => {}
        }
        if self.outgoing.untold_bytes() >= config.limits.progress_bytes {
            self.tell(conn, io);
        }
        Ok(())
    }

    /// What the shard says that matters also without a socket.
    pub(super) fn note(&mut self, message: &ToEdge) {
        match message {
            ToEdge::Accepted(accepted) => accepted.iter().for_each(|(_, up_to)| self.note_accepted(*up_to)),
            ToEdge::Remember { flags, .. } => self.flags.clone_from(flags),
            _ => {}
        }
    }

    /// The shard has accepted frames.
    pub(super) fn accepted(&mut self, up_to: u64, io: &mut Io<'_>) {
        // A device that keeps sending always has a frame pending: only a shard that accepts nothing is waited for.
        if up_to > self.accepted && self.pending.waits_since.is_some() {
            self.waits_from(io.elapsed);
        }
        self.note_accepted(up_to);
        self.answer_request(false, io);
    }

    /// Whether the device waits for frames to be accepted.
    pub(super) fn awaits_acceptance(&self, limits: &EdgeLimits) -> bool {
        !self.wants_frames(limits) || self.pending.asked.is_some() || self.pending.owes_ack.is_some()
    }

    /// The shard has accepted frames.
    pub(super) fn note_accepted(&mut self, up_to: u64) {
        if let Some(pending) = self.pending.get_mut() {
            self.accepted += pending.accept(up_to.saturating_sub(self.accepted));
        }
    }

    pub(super) fn deliver(&mut self, delivery: Delivery, config: &Config, io: &mut Io<'_>) {
        if !self.outgoing.receive(delivery.seq) {
            return;
        }
        if let Origin::Notification(_) = delivery.origin {
            self.outgoing.note_awaited();
        }
        let repeats = self.repeats.get_or_insert_default();
        if repeats.is_repeat(delivery.origin, io.elapsed) {
            self.outgoing.void(delivery.seq);
            return;
        }
        if self.outgoing.is_inactive() && can_wait(&delivery.stanza) {
            if self.outgoing.hold(delivery) > config.limits.held_bytes_max {
                self.write_held(io);
            }
            return;
        }
        self.write_held(io);
        self.write_delivery(delivery, io);
    }

    /// What comes too late is kept. The shard may forget that it gave it, and must not hear then that the frame it answers was accepted and
    /// the answer is nowhere.
    fn write_delivery(&mut self, delivery: Delivery, io: &mut Io<'_>) {
        if self.mute {
            return self.outgoing.keep(delivery);
        }
        delivery.write(&self.full, io.bytes);
        self.outgoing.sent(delivery, io.put_out());
    }

    fn write_nonza(&self, nonza: &Nonza, io: &mut Io<'_>) {
        if !self.mute {
            nonza.write(io.bytes);
        }
    }

    /// The stream's end has been written, or its socket is gone.
    pub(super) fn falls_silent(&mut self) {
        self.mute = true;
    }

    /// Whether nothing is written any more.
    pub(super) fn is_mute(&self) -> bool {
        self.mute
    }

    /// What waits for an inactive device waits no longer.
    fn write_held(&mut self, io: &mut Io<'_>) {
        for delivery in self.outgoing.take_held() {
            self.write_delivery(delivery, io);
        }
    }

    /// XEP-0352 §4.2, §5.1: what this means is done before the device's next frame.
    pub(super) fn indicated(&mut self, conn: Conn, state: ClientState, io: &mut Io<'_>) {
        let was_inactive = self.outgoing.is_inactive();
        match state {
            ClientState::Inactive => self.outgoing.become_inactive(),
            ClientState::Active => {
                for delivery in self.outgoing.become_active() {
                    self.write_delivery(delivery, io);
                }
            }
        }
        if self.outgoing.is_inactive() != was_inactive {
            self.tell(conn, io);
        }
    }

    fn managed(&mut self, managed: &Managed, config: &Config, io: &mut Io<'_>) {
        if self.pending.make_mut().enabling.take().is_none() {
            return;
        }
        if self.pending.frames.is_empty() {
            self.pending.make_mut().waits_since = None;
        }
        // The shard gave these before: they do not count.
        self.write_held(io);
        self.outgoing.count_from_here();
        self.managed = Some(managed.base);
        self.resumable_for = resumable_for(managed);
        self.write_nonza(&Nonza::Enabled(enabled(managed, config)), io);
    }

    pub(super) fn written(&mut self, conn: Conn, config: &Config, bytes: u64, io: &mut Io<'_>) {
        if self.outgoing.written(bytes) {
            self.silence.note_sent(io.elapsed);
        }
        if self.outgoing.untold_bytes() >= config.limits.progress_bytes {
            self.tell(conn, io);
        }
    }

    pub(super) fn flush(&mut self, conn: Conn, config: &Config, io: &mut Io<'_>) {
        if !self.mute && self.outgoing.asks() {
            self.write_nonza(&Nonza::Request, io);
        }
        let tell =
            self.outgoing.has_received_news() && (self.outgoing.is_awaited() || io.shards.is_elsewhere(self.shard));
        if tell || self.outgoing.untold_bytes() >= config.limits.progress_bytes {
            self.tell(conn, io);
        }
    }

    pub(super) fn tick(&mut self, conn: Conn, config: &Config, io: &mut Io<'_>) {
        let timeout = config.limits.acknowledge_timeout;
        let asked = self.pending.asked;
        if asked.is_some_and(|(_, since)| io.elapsed.saturating_sub(since) >= timeout) {
            self.answer_request(true, io);
        }
        if self.outgoing.has_news() {
            self.tell(conn, io);
        }
        self.repeats.take_if(|repeats| repeats.is_stale(io.elapsed));
        self.pending.shrink();
        self.outgoing.shrink();
    }

    /// Something has come from the device.
    pub(super) fn record_activity(&mut self, now: Duration) {
        self.silence.ends(now);
    }

    /// When nothing has been said for too long, sees whether the device is there. Says whether it is not.
    pub(super) fn is_gone(&mut self, config: &Config, io: &mut Io<'_>) -> bool {
        if self.mute {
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
    pub(super) fn waits_from(&mut self, elapsed: Duration) {
        self.pending.make_mut().waits_since = Some(elapsed);
    }

    /// Whether the shard has not answered for too long.
    pub(super) fn is_orphan(&self, config: &Config, io: &Io<'_>) -> bool {
        self.orphaned_at(&config.limits).is_some_and(|at| io.elapsed >= at)
    }

    /// Whether a device that waits for nothing is better off at another edge when nobody is known to have led its shard for `time`. Perhaps
    /// that is so for this edge only. Then its session can be resumed elsewhere, and half of the time for that is left.
    pub(super) fn waits_in_vain(&self, time: Duration) -> bool {
        time >= Duration::from_secs(self.resumable_for.into()) / 2
    }

    /// When nobody will ask any more for a session that has lost its socket: it could not be resumed if somebody did.
    pub(super) fn given_up_at(&self, clean: bool, limits: &EdgeLimits) -> Option<Duration> {
        let resumable_for = if clean { 0 } else { self.resumable_for };
        let keep = Duration::from_secs(resumable_for.into()).max(limits.orphan_timeout);
        self.pending.waits_since.map(|since| since + keep)
    }

    /// When the shard will have been waited for for too long.
    pub(super) fn orphaned_at(&self, limits: &EdgeLimits) -> Option<Duration> {
        self.pending.waits_since.map(|since| since + limits.orphan_timeout)
    }

    /// When time matters next. What the shard has accepted, and what it has not been told, is seen to soon: buffers are given back then.
    pub(super) fn deadline(&self, limits: &EdgeLimits) -> Option<Duration> {
        let can_shrink = self.pending.can_shrink() || self.outgoing.can_shrink();
        if !self.pending.frames.is_empty() || self.outgoing.has_news() || can_shrink {
            return Some(Duration::ZERO);
        }
        let asked = self.pending.asked;
        let deadlines = [
            asked.map(|(_, since)| since + limits.acknowledge_timeout),
            self.orphaned_at(limits),
            self.repeats.as_ref().map(|repeats| repeats.stale_at()),
            self.silence.deadline(limits).filter(|_| !self.mute),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn tell(&mut self, conn: Conn, io: &mut Io<'_>) {
        if io.shards.leading(self.shard).is_none() {
            return;
        }
        let Progress {
            received,
            released,
            voided,
        } = self.outgoing.tell();
        self.send(
            ToShard::Progress {
                conn,
                session: self.session,
                received,
                released,
                voided,
                inactive: self.outgoing.is_inactive(),
            },
            io,
        );
    }

    /// The socket is gone.
    pub(super) fn say_detached(&mut self, conn: Conn, clean: bool, io: &mut Io<'_>) {
        self.pending.make_mut().waits_since.get_or_insert(io.elapsed);
        if io.shards.leading(self.shard).is_some() {
            let Progress { released, voided, .. } = self.outgoing.tell();
            self.send(
                ToShard::Detach {
                    conn,
                    session: self.session,
                    released,
                    voided,
                    clean,
                },
                io,
            );
        }
    }

    pub(super) fn attachment(&mut self, conn: Conn) -> Attachment {
        // What was dropped as a repeat is simply not among what is unreleased.
        self.outgoing.tell();
        let mut seen = self.repeats.as_ref().map(|repeats| repeats.seen()).unwrap_or_default();
        if self.is_component() {
            // It hears from thousands, and an attachment is one message. The other repeats are still dropped here.
            seen.drain(..seen.len().saturating_sub(GIVEN_MAX));
        }
        Attachment {
            session: self.session,
            conn,
            full: self.full.clone(),
            accepted: self.accepted,
            received: self.outgoing.received(),
            released: self.outgoing.released(),
            acknowledged: self.outgoing.acknowledged(),
            seen,
            unreleased: self.unreleased(),
            presence: self.presence.clone(),
            flags: self.flags.clone(),
        }
    }

    /// What is not released, oldest first, each with its address: whoever hears of it does not know with whom it was shared.
    fn unreleased(&self) -> Vec<Delivery> {
        let mut unreleased = self.outgoing.unreleased();
        for delivery in &mut unreleased {
            delivery.stanza = delivery.addressed(&self.full);
            delivery.to = Addressee::Named;
        }
        unreleased
    }

    /// A new leader has caught up.
    pub(super) fn submit_again(&mut self, conn: Conn, io: &mut Io<'_>) {
        if self.outgoing.is_inactive() != self.flags.as_ref().is_some_and(|flags| flags.inactive) {
            self.tell(conn, io);
        }
        let frames: Vec<UnacceptedFrame> = self.pending.frames.iter().cloned().collect();
        for (frame, kept) in (self.accepted + 1..).zip(frames) {
            self.submit(conn, frame, kept, true, io);
        }
        self.enable(conn, io);
        if self.pending.waits_since.is_some() {
            self.waits_from(io.elapsed);
        }
    }
}

/// How long a session may be resumed, in seconds.
fn resumable_for(managed: &Managed) -> u32 {
    managed.id.as_ref().map_or(0, |_| managed.max)
}

/// What the device is told of stream management as it was agreed (XEP-0198 §3).
pub(super) fn enabled(managed: &Managed, config: &Config) -> sm::Enabled {
    let resume = managed.id.is_some();
    sm::Enabled {
        id: managed.id.clone(),
        resume,
        max_seconds: resume.then_some(managed.max),
        location: config.location.clone().filter(|_| resume),
    }
}
