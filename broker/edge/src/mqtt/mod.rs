//! MQTT connection at its edge, without I/O: login, keep-alive, aliases and flow control. Sessions and topics are the
//! shards' ([`heronry_broker_engine::link::mqtt`]).
//!
//! It is a state of [`Connection`], so sockets, admission, bans and leader changes are handled as for XMPP. Section
//! numbers refer to MQTT 5.

mod aliases;
mod deliveries;
mod gateway;
mod last_words;
mod limits;
mod listener;
mod login;
mod records;
mod renewal;
mod requests;
mod session;
#[cfg(test)]
mod tests;
mod translate;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use self::last_words::{LastWords, is_outage};
pub use self::listener::{Anonymous, Listener};
use self::login::Login;
use self::session::Session;
use self::writer::Writer;
use super::{Attach, Connection, Io, Output, State, Verdict};
use heronry_broker_engine::devices::{Cause, Incident};
use heronry_broker_engine::link::mqtt::Notice;
use heronry_broker_engine::link::{Conn, ToEdge, ToShard};
use heronry_broker_engine::sizes;
use heronry_mqtt::{Error, Frame, Framer, Packet, QoS, Reason};
use heronry_xmpp::sasl::{ChannelBindings, PasswordVerdict};
use heronry_xmpp::stream::{StreamCondition, StreamError};

const UNREACHABLE: Error = Error::new(Reason::SERVER_UNAVAILABLE, "the cluster does not answer now");

/// What the MQTT connections of an edge share.
pub struct Config {
    /// Domains and timeouts, as for XMPP.
    pub edge: Arc<super::Config>,
    /// Bounds.
    pub limits: Limits,
}

/// Bounds on one MQTT connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes of a client's packet. More: Packet too large.
    pub packet_bytes_max: usize,
    /// Bytes of a message's payload. More: Quota exceeded, or with QoS 0, which has no answer, Packet too large.
    pub payload_bytes_max: usize,
    /// The shards' bound on a payload as XML.
    pub item_bytes_max: usize,
    /// The same below [`heronry_broker_engine::levels::SIZES`].
    pub former_item_bytes_max: usize,
    /// Bytes that wait for a slow client's socket. Full: messages with QoS 0 are dropped.
    pub backlog_bytes_max: usize,
    /// Topic aliases in each direction. A higher one: Topic Alias invalid.
    pub topic_aliases_max: u16,
    /// Whether persistent sessions are offered aliases also if their client takes none itself.
    pub persistent_aliases: bool,
    /// Seconds of keep-alive that an MQTT 5 client gets when it asks for more or for none; 0: what it asks for.
    pub keep_alive_max: u16,
    /// How long a client that waits for nothing keeps its socket while its shard has no leader. Then it is to try
    /// another edge.
    pub idle_orphan_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            packet_bytes_max: sizes::FORMER_STANZA_BYTES,
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            item_bytes_max: sizes::FORMER_ITEM_BYTES,
            former_item_bytes_max: sizes::FORMER_ITEM_BYTES,
            backlog_bytes_max: 4 << 20,
            topic_aliases_max: 32,
            persistent_aliases: false,
            keep_alive_max: 0,
            idle_orphan_timeout: Duration::from_secs(300),
        }
    }
}

/// What is to be counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A client has got its session.
    Connected,
    /// A connection has ended before that, for this reason.
    Refused(Reason),
    /// A connected client is gone: with success after its DISCONNECT, without a reason when the socket was lost.
    Disconnected(Option<Reason>),
    /// A client has published.
    Received(QoS),
    /// A message is written to a client.
    Sent(QoS),
    /// A message with QoS 0 is dropped, because the client reads too slowly.
    TooSlow,
    /// A message is dropped, because it is above the client's Maximum Packet Size.
    TooLarge,
}

/// One connection.
pub(super) struct Client {
    config: Arc<Config>,
    conn: Conn,
    framer: Framer,
    writer: Writer,
    phase: Phase,
    last_words: LastWords,
}

enum Phase {
    Login(Box<Login>),
    Session(Session),
    Over,
}

/// What a phase works with.
struct Context<'a, 'io> {
    config: &'a Config,
    conn: Conn,
    writer: &'a mut Writer,
    io: &'a mut Io<'io>,
}

impl Context<'_, '_> {
    fn write(&mut self, packet: &Packet) {
        self.writer.write(packet, self.io);
    }

    #[inline]
    fn decode(&mut self, frame: Frame) -> Result<Packet, Error> {
        let mut invalid = None;
        Packet::decode_noting(frame, self.writer.version, &mut invalid).inspect_err(|error| {
            if let Some(topic) = &invalid {
                self.fail_at(*error, &format!("{:?}", Incident::shortened(topic.as_str())));
            }
        })
    }

    /// Closes the connection with an error whose text is followed by the offending value.
    #[cold]
    fn fail_at(&mut self, error: Error, value: &str) {
        self.writer
            .fail(error.reason, Some(&format!("{}: {value}", error.text)), self.io);
    }

    fn count(&mut self, event: Event) {
        self.io.out.push(Output::Mqtt(event));
    }

    /// Without a leader nothing is sent: what matters is repeated when there is one.
    fn send(&mut self, slot: u16, message: ToShard) {
        self.io.send(slot, message);
    }
}

impl Connection {
    /// An MQTT connection that was accepted at `now`, by the clock of [`Io::elapsed`]. `tls` names the accounts of its
    /// client certificate.
    pub fn mqtt(conn: Conn, config: Arc<Config>, tls: Option<ChannelBindings>, now: Duration) -> Self {
        Self {
            conn,
            config: Arc::clone(&config.edge),
            state: State::Mqtt(Box::new(Client {
                config,
                conn,
                framer: Framer::default(),
                writer: Writer::default(),
                phase: Phase::Login(Box::new(Login::new(tls, now))),
                last_words: LastWords::default(),
            })),
        }
    }

    /// Whether it is fed by [`Self::mqtt_input`] instead of [`Self::frame`].
    pub fn is_mqtt(&self) -> bool {
        matches!(self.state, State::Mqtt(_))
    }

    /// Takes bytes from `input` up to the end of one MQTT packet. Returns the size of its body if it is complete.
    pub fn mqtt_input(&mut self, input: &mut &[u8], io: &mut Io<'_>) -> Option<usize> {
        match &mut self.state {
            State::Mqtt(client) => client.input(input, io),
            _ => None,
        }
    }

    /// Whether an MQTT client waits for CONNACK. The caller then looks out for the end of its input, and calls
    /// [`Self::mqtt_hung_up`].
    pub fn awaits_connack(&self) -> bool {
        matches!(&self.state, State::Mqtt(client) if client.writer.is_connecting())
    }

    /// The client has closed its side of the socket before CONNACK. What it has sent after CONNECT is still carried
    /// out, unless that would replace another connection or session. Says whether the client is authenticated; until
    /// then the call is to be repeated.
    pub fn mqtt_hung_up(&mut self) -> bool {
        if let State::Mqtt(client) = &mut self.state
            && let Phase::Session(session) = &mut client.phase
        {
            session.hung_up();
            return true;
        }
        false
    }

    /// Whether the device is read until its input ends, even after [`Output::Close`] or a failed write. It has a session,
    /// or a will that its DISCONNECT would discard.
    pub fn listens(&self) -> bool {
        self.is_bound() || matches!(&self.state, State::Mqtt(client) if client.awaits_last_words())
    }

    /// The number of MQTT packets other than PUBLISH that were written since the last call.
    pub fn take_mqtt_answers(&mut self) -> u16 {
        match &mut self.state {
            State::Mqtt(client) => std::mem::take(&mut client.writer.answers),
            _ => 0,
        }
    }

    /// The version of MQTT that its client speaks, and the seconds of its keep-alive, once it has asked for a session.
    pub fn mqtt_terms(&self) -> Option<(&'static str, u16)> {
        let State::Mqtt(client) = &self.state else { return None };
        let version = match client.writer.version {
            _ if client.writer.dialect.is_3_1 => "3.1",
            heronry_mqtt::Version::V3_1_1 => "3.1.1",
            heronry_mqtt::Version::V5 => "5.0",
        };
        Some((version, client.session()?.keep_alive()))
    }

    /// To be called twice a second while the socket is not read, for its shard or for the message rate of its domain,
    /// and once after that. Keeps both sides from taking the other for dead.
    pub fn held_back(&mut self, is_held: bool, io: &mut Io<'_>) {
        if is_held {
            self.record_activity(io.elapsed);
        }
        if let State::Mqtt(client) = &mut self.state
            && let (Phase::Session(session), mut cx) = client.parts(io)
        {
            session.held_back(is_held, &mut cx);
        }
    }

    /// Whether it is an MQTT connection without a keep-alive, which only TCP can find dead.
    pub fn needs_tcp_keepalive(&self) -> bool {
        matches!(&self.state, State::Mqtt(client) if client.session().is_some_and(|session| !session.has_keep_alive()))
    }
}

impl Client {
    fn session(&self) -> Option<&Session> {
        match &self.phase {
            Phase::Session(session) => Some(session),
            Phase::Login(_) | Phase::Over => None,
        }
    }

    /// The account, from CONNACK until the connection ends.
    pub(super) fn account(&self) -> Option<&str> {
        self.session().filter(|_| self.is_connected()).map(Session::account)
    }

    pub(super) fn address(&self) -> Option<&str> {
        self.session().map(Session::address)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.writer.is_connected()
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub(super) fn slot(&self) -> Option<u16> {
        match &self.phase {
            Phase::Login(login) => login.slot(),
            _ => self.session().map(Session::slot),
        }
    }

    pub(super) fn wants_input(&self) -> bool {
        match &self.phase {
            Phase::Login(login) => login.wants_input(),
            _ => (self.is_connected() && self.session().is_some_and(Session::has_room)) || self.awaits_last_words(),
        }
    }

    fn input(&mut self, input: &mut &[u8], io: &mut Io<'_>) -> Option<usize> {
        let frame = match (&self.phase, input.first()) {
            (Phase::Login(_), Some(&header)) if self.framer.is_empty() && header != Frame::CONNECT => {
                Err(Error::protocol("the first packet is not CONNECT"))
            }
            _ => self.framer.next(input, self.config.packet_bound().bytes).transpose()?,
        };
        let size = match &frame {
            Ok(frame) => Some(frame.body.len()),
            Err(error) if error.reason == Reason::PACKET_TOO_LARGE => {
                let bytes = self.framer.refused_bytes(input);
                io.report(Incident::of_size(bytes, &self.config.packet_bound()));
                None
            }
            Err(_) => None,
        };
        if self.awaits_last_words() {
            self.take_last_word(frame, io);
            return size;
        }
        self.step(io, |phase, cx| match phase {
            Phase::Login(login) => {
                if let Some(session) = login.connect(frame?, cx)? {
                    *phase = Phase::Session(session);
                }
                Ok(())
            }
            Phase::Session(session) => match frame {
                Err(error) if error.reason == Reason::PACKET_TOO_LARGE => {
                    Err(session.beyond_limit(error, &cx.config.packet_bound().to_string(), cx))
                }
                frame => session.packet(cx.decode(cx.writer.dialect.normalize(frame?))?, cx),
            },
            Phase::Over => Ok(()),
        });
        size
    }

    pub(super) fn record_activity(&mut self, now: Duration) {
        if let Phase::Session(session) = &mut self.phase {
            session.record_activity(now);
        }
    }

    pub(super) fn shard_progressed(&mut self, at: Duration) {
        if let Phase::Session(session) = &mut self.phase {
            session.shard_progressed(at);
        }
    }

    pub(super) fn from_shard(&mut self, message: ToEdge, io: &mut Io<'_>) {
        match message {
            ToEdge::Credentials { credentials, .. } => self.log_in(io, |login, cx| login.credentials(*credentials, cx)),
            ToEdge::Admitted { answer, .. } => self.log_in(io, |login, cx| login.admitted(&answer, cx)),
            ToEdge::Mqtt { notice, .. } => match *notice {
                Notice::Closed(code) => self.ended(u8::try_from(code).map_or(Reason::UNSPECIFIED_ERROR, Reason), io),
                notice => self.in_session(io, |session, cx| session.notice(notice, cx)),
            },
            _ => {}
        }
    }

    /// The shard has ended the connection, or with success confirms the edge's end.
    fn ended(&mut self, reason: Reason, io: &mut Io<'_>) {
        let limit = limits::behind_refused_connect(reason).filter(|_| !self.is_connected());
        self.await_last_words(reason);
        self.writer
            .fail(heronry_broker_engine::quotas::Quota::for_client(reason), limit, io);
        let last_words = self.last_words;
        if last_words == LastWords::Heard {
            self.last_words = LastWords::Ignored;
        }
        let goes_on = match (self.parts(io), last_words) {
            ((Phase::Session(session), _), LastWords::Awaited) => {
                session.end_is_confirmed();
                true
            }
            (_, LastWords::Ignored) if reason == Reason::SUCCESS => false,
            ((Phase::Session(session), mut cx), _) => session.insist_on_end(&mut cx),
            _ => false,
        };
        if !goes_on {
            self.forget(io);
        }
    }

    pub(super) fn password_verified(&mut self, verdict: PasswordVerdict, io: &mut Io<'_>) {
        self.log_in(io, |login, cx| login.password_verified(verdict, cx));
    }

    pub(super) fn verified(&mut self, verdict: Verdict, io: &mut Io<'_>) {
        match self.phase {
            Phase::Login(_) => self.log_in(io, |login, cx| login.verified(verdict, cx)),
            _ => self.in_session(io, |session, cx| session.verified(verdict, cx)),
        }
    }

    pub(super) fn password_refused(&mut self, io: &mut Io<'_>) {
        self.end(
            Reason::SERVER_BUSY,
            Some("too many passwords are being verified (limits.edge.passwords_waiting_max)"),
            io,
        );
    }

    /// The edge ends the connection for a cause that is not MQTT's own, such as a ban or a shutdown.
    pub(super) fn fail(&mut self, error: &StreamError, io: &mut Io<'_>) {
        let reason = match error.condition {
            StreamCondition::SystemShutdown => Reason::SERVER_SHUTTING_DOWN,
            StreamCondition::PolicyViolation => Reason::ADMINISTRATIVE_ACTION,
            StreamCondition::ResourceConstraint => Reason::MESSAGE_RATE_TOO_HIGH,
            StreamCondition::Reset => Reason::NOT_AUTHORIZED,
            _ => Reason::SERVER_UNAVAILABLE,
        };
        self.end(reason, error.text.as_deref(), io);
    }

    /// The shard has had no leader for `time`. A client that waits for an answer has a deadline of its own.
    pub(super) fn orphaned(&mut self, time: Duration, io: &mut Io<'_>) {
        if time >= self.config.limits.idle_orphan_timeout {
            self.end(UNREACHABLE.reason, Some(UNREACHABLE.text), io);
        }
    }

    pub(super) fn written(&mut self, bytes: u64, io: &mut Io<'_>) {
        if let (Phase::Session(session), mut cx) = self.parts(io) {
            session.written(bytes, &mut cx);
        }
    }

    pub(super) fn flush(&mut self, io: &mut Io<'_>) {
        self.in_session(io, Session::flush);
    }

    /// The socket is gone, or nothing more is read from it.
    pub(super) fn closed(&mut self, io: &mut Io<'_>) {
        self.ignore_last_words(io);
        self.lose(Cause::SocketClosed, false, io);
    }

    fn lose(&mut self, cause: Cause, is_outage: bool, io: &mut Io<'_>) {
        self.writer.close(None, io);
        if !self.awaits_last_words() {
            self.framer = Framer::default();
        }
        match self.parts(io) {
            (Phase::Login(_), _) => self.forget(io),
            (Phase::Session(session), mut cx) => session.lost(cause, is_outage, &mut cx),
            (Phase::Over, _) => {}
        }
    }

    pub(super) fn attach(&self) -> Attach {
        self.session().map_or(Attach::Nothing, |_| Attach::Asking(self.conn))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.session().is_some_and(Session::is_idle)
    }

    /// See [`Connection::pulled`].
    pub(super) fn pulled(&mut self, io: &mut Io<'_>) -> bool {
        let (Phase::Session(session), mut cx) = self.parts(io) else {
            return false;
        };
        session.resume(&mut cx);
        true
    }

    pub(super) fn leading(&mut self, io: &mut Io<'_>) {
        match self.parts(io) {
            (Phase::Login(login), mut cx) => login.ask_again(&mut cx),
            (Phase::Session(session), mut cx) => session.repeat(&mut cx),
            (Phase::Over, _) => {}
        }
    }

    pub(super) fn ask_anew(&mut self, io: &mut Io<'_>) {
        if let (Phase::Login(login), mut cx) = self.parts(io) {
            login.ask_anew(&mut cx);
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let limits = &self.config.edge.limits;
        match &self.phase {
            Phase::Login(login) => login.deadline(self.conn, limits),
            _ => self.session().filter(|_| !self.writer.is_closed())?.deadline(limits),
        }
    }

    pub(super) fn tick(&mut self, io: &mut Io<'_>) {
        if self.deadline().is_none_or(|deadline| io.elapsed < deadline) {
            return;
        }
        let error = match &self.phase {
            Phase::Login(login) => login.timed_out(io),
            Phase::Session(session) if !self.writer.is_closed() => session.timed_out(io.elapsed),
            _ => return,
        };
        if error.reason == Reason::KEEP_ALIVE_TIMEOUT
            && let (Phase::Session(session), mut cx) = self.parts(io)
        {
            cx.fail_at(error, &format!("{} s", session.keep_alive()));
        }
        self.end(error.reason, Some(error.text), io);
    }

    fn end(&mut self, reason: Reason, text: Option<&str>, io: &mut Io<'_>) {
        if self.awaits_last_words() {
            if !is_outage(reason) {
                self.ignore_last_words(io);
            }
            return;
        }
        self.await_last_words(reason);
        self.writer.fail(reason, text, io);
        self.lose(
            Cause::of_reason(reason, text.unwrap_or_default()),
            is_outage(reason),
            io,
        );
    }

    fn forget(&mut self, io: &mut Io<'_>) {
        self.phase = Phase::Over;
        io.out.push(Output::Forget);
    }

    fn parts<'a, 'io>(&'a mut self, io: &'a mut Io<'io>) -> (&'a mut Phase, Context<'a, 'io>) {
        let cx = Context {
            config: &self.config,
            conn: self.conn,
            writer: &mut self.writer,
            io,
        };
        (&mut self.phase, cx)
    }

    /// Takes a step, whose error ends the connection.
    fn step(&mut self, io: &mut Io<'_>, step: impl FnOnce(&mut Phase, &mut Context<'_, '_>) -> Result<(), Error>) {
        let (phase, mut cx) = self.parts(io);
        if let Err(error) = step(phase, &mut cx) {
            self.end(error.reason, Some(error.text), io);
        }
    }

    fn log_in(
        &mut self,
        io: &mut Io<'_>,
        step: impl FnOnce(&mut Login, &mut Context<'_, '_>) -> Result<Option<Session>, Error>,
    ) {
        self.step(io, |phase, cx| {
            if let Phase::Login(login) = phase
                && let Some(session) = step(login, cx)?
            {
                *phase = Phase::Session(session);
            }
            Ok(())
        });
    }

    fn in_session(
        &mut self,
        io: &mut Io<'_>,
        step: impl FnOnce(&mut Session, &mut Context<'_, '_>) -> Result<(), Error>,
    ) {
        self.step(io, |phase, cx| match phase {
            Phase::Session(session) => step(session, cx),
            Phase::Login(_) | Phase::Over => Ok(()),
        });
    }
}
