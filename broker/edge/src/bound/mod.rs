//! A connection with a session: frames in, deliveries out.

mod deadlines;
mod management;

use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) use management::enabled;

use super::changing::{self, Change};
use super::component;
use super::forged::without_forged;
use super::inactive::can_wait;
use super::outgoing::{Outgoing, Progress};
use super::outside::Expiry;
use super::pending::{Pending, UnacceptedFrame};
use super::silence::Silence;
use super::{Config, EdgeLimits, End, Io, Output};
use heronry_broker_engine::devices::{Cause, Incident};
use heronry_broker_engine::engine::session::{GIVEN_MAX, Repeats};
use heronry_broker_engine::lazy_box::{Idle, LazyBox};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::{
    Addressee, Attachment, Binding, Conn, Delivery, Finding, Origin, SessionFlags, SessionId, ToEdge, ToShard,
};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::sasl::{self, PasswordJob};
use heronry_xmpp::stanza::{Condition, Kind, Parsed, PresenceType, Stanza};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::csi::ClientState;
use heronry_xmpp::xep::sm::Nonza;
use heronry_xmpp::xml::{Frame, StreamPrefixes};

/// A session at its edge.
pub(super) struct Bound {
    session: SessionId,
    full: FullJid,
    slot: u16,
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
    pub(super) expiry: Expiry,
    /// Nothing is written any more: the stream's end has been (RFC 6120 §4.4), or the socket is gone. What the device
    /// has said before it could know is taken as ever.
    muted_by: Option<Cause>,
}

impl Bound {
    pub(super) fn new(
        binding: Binding,
        slot: u16,
        prefixes: StreamPrefixes,
        lang: Option<Box<str>>,
        io: &Io<'_>,
    ) -> Self {
        let acknowledged = binding.managed.as_ref().map(|managed| managed.acknowledged);
        let resumable_for = binding.managed.as_ref().map_or(0, management::resumable_for);
        let mut outgoing = Outgoing::after(binding.released, acknowledged);
        outgoing.written(io.taken);
        if binding.managed.is_none() && binding.full.local().is_some() {
            outgoing.expect_enable(io.elapsed + management::ENABLE_WAIT);
        }
        Self {
            session: binding.session,
            full: binding.full,
            slot,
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
            expiry: Expiry::NEVER,
            muted_by: None,
        }
    }

    pub(super) fn slot(&self) -> u16 {
        self.slot
    }

    pub(super) fn account(&self) -> &str {
        self.full.bare_str()
    }

    pub(super) fn address(&self) -> &str {
        self.full.as_str()
    }

    fn is_component(&self) -> bool {
        self.full.local().is_none()
    }

    pub(super) fn is_anonymous(&self) -> bool {
        self.full.local().is_some_and(sasl::is_reserved)
    }

    pub(super) fn prefetch(&self) {
        std::hint::black_box((self.accepted, self.muted_by, self.full.as_str().bytes().next()));
        self.outgoing.prefetch();
        if let Some(repeats) = &self.repeats {
            repeats.prefetch();
        }
    }

    pub(super) fn wants_frames(&self, limits: &EdgeLimits) -> bool {
        self.pending.enabling.is_none()
            && self.pending.changing.is_none()
            && !self.outgoing.is_due()
            && self.pending.frames.len() < limits.frames_max
            && self.pending.frames_bytes < limits.frames_bytes_max
    }

    pub(super) fn frame(&mut self, conn: Conn, config: &Config, frame: Frame, io: &mut Io<'_>) -> Result<(), End> {
        let bytes = match frame {
            Frame::Element(bytes) => bytes,
            Frame::Close => {
                // A device that only answers the end of the stream may resume its session.
                if !self.is_mute() {
                    self.outgoing.closed_by_device();
                }
                return Err(End::Closed);
            }
            Frame::Open(_) => return Err(StreamError::invalid_xml().into()),
        };
        if self.is_component() {
            let (stanza, finding) = component::stanza(bytes, self.full.domain(), &self.prefixes, config)?;
            self.keep_and_submit(conn, Arc::new(stanza), finding, io);
            return Ok(());
        }
        let size = bytes.len();
        match config.parse(bytes, &self.prefixes) {
            Ok(Parsed::Stanza(stanza)) => match changing::change(&self.full, &stanza, &config.responder, io.random) {
                None => {
                    let (domains, added) = (&config.responder.domains, &config.responder.added_domains);
                    self.stanza(conn, without_forged(stanza, domains, added), None, io)
                }
                Some(change) => self.change_password(conn, change, io),
            },
            Ok(Parsed::Refused { mut head, error }) => {
                if error.condition == Condition::JidMalformed {
                    // RFC 6120 §8.3.1: the error does not repeat what is no address, so it is from the server.
                    head.to = Some(self.full.bare().to_domain().into());
                }
                if let Some(bound) = error.text.as_ref().filter(|text| text.contains("stanza_bytes_max")) {
                    io.report(Incident::of_size(size, bound));
                }
                self.stanza(conn, head, Some(Finding::Refused(error)), io)
            }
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
        self.outgoing.expect_no_enable();
        let stanza = Arc::new(stanza);
        match stanza.kind {
            // A refused presence changes nothing, also when the next leader hears of this session.
            _ if finding.is_some() => {}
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
        io.send(self.slot, message);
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
            ToEdge::Voided { received, .. } => self.confirmed(received, io),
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
        if repeats.is_repeat_amid(delivery.origin, io.elapsed, || io.has_long_waits()) {
            self.outgoing.void(delivery.seq);
            return self.dropped(config, io);
        }
        if self.outgoing.is_inactive() && !self.outgoing.is_due() && can_wait(&delivery.stanza) {
            let (bytes, has_dropped) = self.outgoing.hold(delivery);
            if has_dropped {
                self.dropped(config, io);
            }
            if bytes > config.limits.held_bytes_max {
                self.write_held(io);
            }
            return;
        }
        if self.outgoing.is_unconfirmed() {
            return self.outgoing.postpone(delivery);
        }
        self.write_held(io);
        self.write_delivery(delivery, io);
    }

    /// A delivery is dropped. If the session can outlive this edge, later ones wait until the shard knows.
    fn dropped(&mut self, config: &Config, io: &Io<'_>) {
        let is_answered = config.responder.feature_level.load(Ordering::Relaxed) >= levels::CONFIRMED_VOIDS;
        if self.resumable_for > 0 && io.shards.has_peers() && is_answered {
            self.outgoing.await_confirmation();
        }
    }

    /// The shard knows what was dropped until this delivery came, or no longer needs to.
    pub(super) fn confirmed(&mut self, received: u64, io: &mut Io<'_>) {
        self.outgoing.confirmed(received);
        if self.outgoing.is_due() {
            self.write_held(io);
        }
    }

    /// What comes too late is kept. The shard may forget that it gave it, and must not hear then that the frame it
    /// answers was accepted and the answer is nowhere.
    fn write_delivery(&mut self, delivery: Delivery, io: &mut Io<'_>) {
        if self.is_mute() {
            return self.outgoing.keep(delivery);
        }
        delivery.write(&self.full, io.bytes);
        self.outgoing.sent(delivery, io.put_out());
        if self.pending.enabling.is_some() {
            self.outgoing.keep_written();
        }
    }

    /// The stream's end has been written, or its socket is gone. The first cause counts.
    pub(super) fn falls_silent(&mut self, cause: Cause) {
        self.muted_by.get_or_insert(cause);
    }

    /// Whether nothing is written any more.
    pub(super) fn is_mute(&self) -> bool {
        self.muted_by.is_some()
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
        self.outgoing.set_inactive(state == ClientState::Inactive);
        if state == ClientState::Active {
            self.write_held(io);
        }
        if self.outgoing.is_inactive() != was_inactive {
            self.tell(conn, io);
        }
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
        if !self.is_mute() && self.outgoing.asks() {
            self.write_nonza(&Nonza::Request, io);
        }
        let may_have_copy = || self.resumable_for > 0 && io.shards.has_peers();
        let tell = self.outgoing.has_received_news()
            && (self.outgoing.is_awaited() || io.shards.is_elsewhere(self.slot) || may_have_copy());
        if tell || self.outgoing.untold_bytes() >= config.limits.progress_bytes {
            self.tell(conn, io);
        }
    }

    fn tell(&mut self, conn: Conn, io: &mut Io<'_>) {
        if io.shards.leading(self.slot).is_none() {
            return;
        }
        let Progress {
            received,
            released,
            voided,
        } = self.outgoing.tell();
        let progress = ToShard::Progress {
            conn,
            session: self.session,
            received,
            released,
            voided,
            inactive: self.outgoing.is_inactive(),
            awaits_answer: self.outgoing.is_unconfirmed(),
        };
        self.send(progress, io);
    }

    /// The socket is gone.
    pub(super) fn say_detached(&mut self, conn: Conn, clean: bool, io: &mut Io<'_>) {
        self.pending.make_mut().waits_since.get_or_insert(io.elapsed);
        if io.shards.leading(self.slot).is_some() {
            let Progress { released, voided, .. } = self.outgoing.tell();
            let detach = ToShard::Detach {
                conn,
                session: self.session,
                released,
                voided,
                clean,
                cause: self.muted_by,
            };
            self.send(detach, io);
        }
    }

    /// Whether a new leader can do without it. Presence that is held for an inactive device does not count.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_idle() && self.outgoing.is_idle() && !self.is_mute() && !self.is_component()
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

    /// What is not released, oldest first, each with its address: whoever hears of it does not know with whom it was
    /// shared.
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
        if self.outgoing.is_unconfirmed()
            || self.outgoing.is_inactive() != self.flags.as_ref().is_some_and(|flags| flags.inactive)
        {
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
