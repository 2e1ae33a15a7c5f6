//! Client connection. One connection of a device at its edge: from the first byte to the last.
//!
//! Sans-io. The caller frames the bytes of a socket ([`heronry_xmpp::xml::Framer`]), feeds frames
//! ([`Connection::frame`]) and what shards say ([`Connection::from_shard`]), and performs the [`Output`]s. While
//! [`Connection::wants_frames`] is false it does not read: that is the device's back-pressure.
//!
//! An edge owns nothing durable, but it keeps what no shard replicates: the frames that are not accepted yet, the
//! deliveries that are not released yet, the device's presence. When a shard gets a new leader the edge attaches with
//! them ([`Connection::attach`]) and, once told [`ToEdge::Leading`], sends again what is unanswered.
//!
//! A connection knows the slot of its address and no shard. So a [split](heronry_broker_engine::split) is a new leader of that slot.

mod attaching;
pub mod bosh;
mod bound;
mod changing;
mod component;
mod config;
pub(crate) mod forged;
mod inactive;
pub mod mqtt;
mod negotiating;
mod outgoing;
mod outside;
mod pending;
mod redemption;
pub mod server_stream;
mod silence;

use std::sync::Arc;
use std::time::Duration;

pub use attaching::{Activity, Attach};
pub use config::{Config, EdgeLimits, Patience};
pub use outside::{Judged, Verdict, Verified, Verify};

use bound::Bound;
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::engine::session::REMEMBER;
use heronry_broker_engine::link::{Conn, Finding, ShardId, Term, ToEdge, ToShard};
use heronry_xmpp::jid::{self, BareJid};
use heronry_xmpp::random::Random;
use heronry_xmpp::sasl::{ChannelBindings, Condition, Mechanism, PasswordDone, PasswordJob, Relayed, ScramKeys};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::stream::{NegotiationPhase, Responder, StreamError};
use heronry_xmpp::xml::{Frame, Limits, XmlError};
use negotiating::Negotiating;

/// What is known of the shards.
pub trait Shards {
    /// The shard that has a slot and its term, once it has said that it leads; `None` while none has.
    fn leading(&self, slot: u16) -> Option<(ShardId, Term)>;

    /// Whether that shard is evaluated on another node: then a delivery is confirmed as soon as it is here, for its
    /// sender waits until two nodes have it (docs/reference/design.md §4.2).
    fn is_elsewhere(&self, slot: u16) -> bool;

    /// Whether the cluster has other nodes. A shard on this node then waits for the confirmation too, if it has a copy of
    /// the session at one of them, and otherwise commits a message before it sends it.
    fn has_peers(&self) -> bool {
        false
    }

    /// When that shard has last said [`ToEdge::Progressing`], by the clock of [`Io::elapsed`].
    fn progressed_at(&self, _slot: u16) -> Option<Duration> {
        None
    }

    /// When any shard has last said so.
    fn any_progressed_at(&self) -> Option<Duration> {
        None
    }
}

/// What a step of a connection may use, and where its outputs go.
pub struct Io<'a> {
    /// What is known of the shards.
    pub shards: &'a dyn Shards,
    /// A clock that never jumps.
    pub elapsed: Duration,
    /// For stream ids, nonces and resources.
    pub random: &'a mut dyn Random,
    /// Bytes for the socket, after those written before.
    pub bytes: &'a mut Vec<u8>,
    /// How many bytes this connection put into `bytes` that were taken out of it since.
    pub taken: u64,
    /// What else is to be done, in order.
    pub out: &'a mut Vec<Output>,
}

impl Io<'_> {
    /// How many bytes the connection has put out so far.
    fn put_out(&self) -> u64 {
        self.taken + self.bytes.len() as u64
    }

    #[cold]
    fn report(&mut self, incident: Incident) {
        self.out.push(Output::Incident(Box::new(incident)));
    }

    fn has_long_waits(&self) -> bool {
        has_long_waits(self.shards.any_progressed_at(), self.elapsed)
    }

    /// Sends a message to the leader of a slot's shard, if it has one.
    fn send(&mut self, slot: u16, message: ToShard) {
        if let Some((to, term)) = self.shards.leading(slot) {
            self.out.push(Output::Shard { to, term, message });
        }
    }
}

/// What a connection wants done.
#[derive(Debug)]
pub enum Output {
    /// Send this to the shard that leads in this term.
    Shard {
        /// Which shard.
        to: ShardId,
        /// The term the message is for.
        term: Term,
        /// What.
        message: ToShard,
    },
    /// When all bytes before are written: forget what was read and not framed, restart the framer, do the TLS
    /// handshake, and call [`Connection::tls_established`]. When the handshake fails, call [`Connection::closed`] and
    /// close the socket.
    StartTls,
    /// Restart the framer: a stream header comes next.
    Restart,
    /// Run it on the pool for passwords, and call [`Connection::password_done`]; when there is no room,
    /// [`Connection::password_refused`].
    Password(Box<PasswordJob>),
    /// As [`Self::Password`], for somebody who wants an account, if it may have one: otherwise call
    /// [`Connection::password_refused`].
    Register(Box<PasswordJob>),
    /// As [`Self::Password`], but nobody waits for it: when there is no room it is not done.
    Complete(Box<PasswordJob>),
    /// Verify it, and call [`Connection::verified`] in bounded time.
    Verify(Box<Verify>),
    /// A login that was verified is admitted, or is not. To be counted, and logged if it is refused.
    Judged(Box<Judged>),
    /// A login begins under these names, which nothing has proved. To be logged if it is refused.
    Claims {
        /// The account, or the user name if that names none.
        account: Box<str>,
        /// The client identifier of MQTT; empty for XMPP.
        client: Box<str>,
    },
    /// Somebody has authenticated. To be counted.
    Authenticated {
        /// How.
        mechanism: Mechanism,
        /// Attempts of this connection that failed for the very same account: with another mechanism, or a slip of the
        /// finger.
        failed_before: u8,
    },
    /// Somebody has not. To be counted.
    NotAuthenticated(Condition),
    /// The negotiation took too long there. To be counted.
    TimedOut(NegotiationPhase),
    /// The device does not say whether it is there, and its stream ends. To be counted.
    Silent,
    /// The stream of a session ends because of what its device has done. To be counted.
    AtFault(&'static str),
    /// Something has happened on an MQTT connection. To be counted.
    Mqtt(mqtt::Event),
    /// Something has gone wrong for the device. To be recorded under [`Connection::address`], or under the names that a
    /// login has claimed. A session that its shard has ended has no address here: the shard reports that.
    Incident(Box<Incident>),
    /// The stream is over. When all bytes are written, wait a moment for the device's end tag and close the socket.
    Close,
    /// The shard has taken over what there was of a session: the connection may be dropped.
    Forget,
}

/// One connection of a device.
pub struct Connection {
    conn: Conn,
    config: Arc<Config>,
    state: State,
}

enum State {
    Negotiating(Box<Negotiating>),
    Bound(Box<Bound>),
    /// The socket is gone while a session was asked for: the answer is awaited, to give the session back.
    Leaving(Box<Negotiating>),
    /// The socket is gone; the shard has not answered yet.
    Detaching {
        bound: Box<Bound>,
        clean: bool,
    },
    /// It speaks MQTT, in whichever phase.
    Mqtt(Box<mqtt::Client>),
    Over,
}

impl Connection {
    /// A connection that has just been accepted; `tls` when it begins with TLS (XEP-0368).
    pub fn new(conn: Conn, config: Arc<Config>, tls: Option<ChannelBindings>) -> Self {
        let responder = Responder::new(Arc::clone(&config.responder), tls);
        Self {
            conn,
            config,
            state: State::Negotiating(Box::new(Negotiating::new(responder))),
        }
    }

    /// Neither offers nor accepts STARTTLS: for WebSocket and BOSH. To be called before the first frame.
    pub fn forbid_starttls(&mut self) {
        if let State::Negotiating(negotiating) = &mut self.state {
            negotiating.responder.forbid_starttls();
        }
    }

    /// The peer is a gateway that brings this login. To be called before the first frame.
    pub fn relay(&mut self, relayed: Relayed) {
        if let State::Negotiating(negotiating) = &mut self.state {
            negotiating.responder.relay(relayed);
        }
    }

    /// The peer is a gateway, which may learn that an account has an old hash. To be called before the first frame.
    pub fn trust_as_gateway(&mut self) {
        if let State::Negotiating(negotiating) = &mut self.state {
            negotiating.responder.trust_as_gateway();
        }
    }

    /// Which connection of its edge this is.
    pub fn conn(&self) -> Conn {
        self.conn
    }

    /// Whether a resource is bound: the time for negotiation is no longer running.
    pub fn is_bound(&self) -> bool {
        match &self.state {
            State::Mqtt(client) => client.is_connected(),
            state => matches!(state, State::Bound(_)),
        }
    }

    /// Reads the memory that a delivery needs, so that it is in the processor's cache. It changes nothing.
    #[inline]
    pub fn prefetch(&self) {
        if let State::Bound(bound) = &self.state {
            bound.prefetch();
        }
    }

    /// Whether it serves a temporary account that nobody had to prove anything for (XEP-0175).
    pub fn is_anonymous(&self) -> bool {
        matches!(&self.state, State::Bound(bound) if bound.is_anonymous())
    }

    /// The account it serves, as a bare JID, once a resource is bound.
    pub fn account(&self) -> Option<&str> {
        match &self.state {
            State::Bound(bound) => Some(bound.account()),
            State::Mqtt(client) => client.account(),
            _ => None,
        }
    }

    /// The full JID of its session, until the shard has taken that over.
    pub fn address(&self) -> Option<&str> {
        match &self.state {
            State::Bound(bound) | State::Detaching { bound, .. } => Some(bound.address()),
            State::Mqtt(client) => client.address(),
            _ => None,
        }
    }

    /// Whether nothing is left of it.
    pub fn is_over(&self) -> bool {
        match &self.state {
            State::Mqtt(client) => client.is_over(),
            state => matches!(state, State::Over),
        }
    }

    /// The domain that the device wants, as its stream header says, while it negotiates.
    pub fn wanted_domain(&self) -> Option<&str> {
        match &self.state {
            State::Negotiating(negotiating) => negotiating.responder.domain(),
            _ => None,
        }
    }

    /// The slot of its session, or of the address that it asks about.
    pub fn slot(&self) -> Option<u16> {
        match &self.state {
            State::Negotiating(negotiating) | State::Leaving(negotiating) => negotiating.slot(),
            State::Bound(bound) | State::Detaching { bound, .. } => Some(bound.slot()),
            State::Mqtt(client) => client.slot(),
            State::Over => None,
        }
    }

    /// The limits for the next frame.
    pub fn limits(&self) -> Limits {
        match &self.state {
            State::Negotiating(negotiating) => negotiating.limits(),
            _ => self.config.responder.limits_after_auth,
        }
    }

    /// Whether the next frame may be fed. If not, the socket is not to be read.
    pub fn wants_frames(&self) -> bool {
        match &self.state {
            State::Negotiating(negotiating) => negotiating.wants_frames(),
            State::Bound(bound) => bound.wants_frames(&self.config.limits),
            State::Mqtt(client) => client.wants_input(),
            State::Leaving(_) | State::Detaching { .. } | State::Over => false,
        }
    }

    /// Whether it has a session, and is not read until its shard has answered. See [`Self::held_back`].
    pub fn waits_for_shard(&self) -> bool {
        self.is_bound() && !self.wants_frames()
    }

    /// Takes a frame of the device.
    pub fn frame(&mut self, frame: Frame, io: &mut Io<'_>) {
        match &mut self.state {
            State::Negotiating(_) => self.negotiate(|negotiating, io| negotiating.frame(frame, io), io),
            State::Bound(bound) => {
                let taken = bound.frame(self.conn, &self.config, frame, io);
                self.go_on(taken, io);
            }
            State::Leaving(_) | State::Detaching { .. } | State::Mqtt(_) | State::Over => {}
        }
    }

    /// The device sent what is no frame.
    pub fn malformed(&mut self, error: XmlError, io: &mut Io<'_>) {
        self.fail(StreamError::from(error), io);
    }

    /// Ends the stream with an error.
    pub fn fail(&mut self, error: StreamError, io: &mut Io<'_>) {
        match &mut self.state {
            State::Negotiating(_) => {
                io.report(Incident::of_stream_end(IncidentKind::Login, Some(&error)));
                self.respond(|responder, random| responder.error(error, random), io);
            }
            State::Bound(_) => self.end(End::Error(error), io),
            State::Mqtt(client) => client.fail(&error, io),
            State::Leaving(_) | State::Detaching { .. } | State::Over => {}
        }
    }

    /// The TLS handshake is done.
    pub fn tls_established(&mut self, bindings: ChannelBindings, io: &mut Io<'_>) {
        let established = |negotiating: &mut Negotiating, _: &mut Io<'_>| {
            negotiating.responder.tls_established(bindings);
            Vec::new()
        };
        self.negotiate(established, io);
    }

    /// The work on a password is done.
    pub fn password_done(&mut self, done: PasswordDone, io: &mut Io<'_>) {
        match (&mut self.state, done) {
            (_, PasswordDone::Rehashed(verdict, account, version, keys)) => {
                // The keys are committed before the session, which the same shard begins.
                add_keys(account, version, keys, io);
                self.password_done(PasswordDone::Verified(verdict), io);
            }
            (_, PasswordDone::Completed(account, version, keys)) => add_keys(account, version, keys, io),
            (State::Negotiating(_), PasswordDone::Verified(verdict)) => {
                self.respond(|responder, random| responder.password_verified(verdict, random), io);
            }
            (State::Negotiating(negotiating), PasswordDone::Derived(keys)) => negotiating.register(self.conn, keys, io),
            (State::Mqtt(client), PasswordDone::Verified(verdict)) => client.password_verified(verdict, io),
            (State::Bound(bound), PasswordDone::Derived(keys)) => {
                let changed = bound.password_changes(self.conn, Finding::NewPassword(keys), io);
                self.go_on(changed, io);
            }
            _ => {}
        }
    }

    /// The answer to [`Output::Verify`].
    pub fn verified(&mut self, verdict: Verdict, io: &mut Io<'_>) {
        if let State::Mqtt(client) = &mut self.state {
            return client.verified(verdict, io);
        }
        let (conn, config) = (self.conn, Arc::clone(&self.config));
        self.negotiate(|negotiating, io| negotiating.verified(conn, verdict, &config, io), io);
    }

    /// The work on a password will not be done.
    pub fn password_refused(&mut self, io: &mut Io<'_>) {
        match &mut self.state {
            State::Negotiating(_) => self.negotiate(Negotiating::password_refused, io),
            State::Mqtt(client) => client.password_refused(io),
            State::Bound(bound) => {
                let refused = Finding::Refused(StanzaError::resource_constraint());
                let refused = bound.password_changes(self.conn, refused, io);
                self.go_on(refused, io);
            }
            _ => {}
        }
    }

    /// So many of the bytes this connection has put out, in all, are in the hands of the operating system.
    pub fn written(&mut self, bytes: u64, io: &mut Io<'_>) {
        match &mut self.state {
            State::Bound(bound) => bound.written(self.conn, &self.config, bytes, io),
            State::Mqtt(client) => client.written(bytes, io),
            _ => {}
        }
    }

    /// The socket is gone, without the device having said good-bye.
    pub fn closed(&mut self, io: &mut Io<'_>) {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Bound(bound) => self.detach(bound, false, io),
            State::Negotiating(negotiating) => self.leave(negotiating, io),
            going @ (State::Detaching { .. } | State::Leaving(_)) => self.state = going,
            State::Mqtt(mut client) => {
                client.closed(io);
                self.state = State::Mqtt(client);
            }
            State::Over => {}
        }
    }

    /// The edge goes away: the stream ends with `error`, and the session may be resumed elsewhere, or here later. The
    /// device may have said something that is on its way, and is heard until it ends the stream, too (RFC 6120 §4.4),
    /// or the caller has waited long enough and says [`Self::closed`].
    pub fn shut_down(&mut self, error: StreamError, io: &mut Io<'_>) {
        match &mut self.state {
            State::Bound(bound) if bound.is_mute() => {}
            State::Bound(bound) => {
                bound.falls_silent(Cause::of_stream_error(&error));
                say_end(Some(&error), io);
            }
            _ => self.fail(error, io),
        }
    }

    /// Something has come from the device, if only white space.
    pub fn record_activity(&mut self, now: Duration) {
        match &mut self.state {
            State::Bound(bound) => bound.record_activity(now),
            State::Mqtt(client) => client.record_activity(now),
            _ => {}
        }
    }

    /// Sees whether the device is still there.
    fn listen(&mut self, io: &mut Io<'_>) {
        if let State::Bound(bound) = &mut self.state
            && bound.is_gone(&self.config, io)
        {
            io.out.push(Output::Silent);
            self.shut_down(StreamError::connection_timeout(), io);
        }
    }

    /// Nobody is known to have led the shard for `time`, which is [`EdgeLimits::orphan_timeout`] or more.
    pub fn orphaned(&mut self, time: Duration, io: &mut Io<'_>) {
        match &mut self.state {
            State::Bound(bound) if bound.waits_in_vain(time) => self.send_away(io),
            State::Mqtt(client) => client.orphaned(time, io),
            _ => {}
        }
    }

    /// The stream of a session ends, so that its device may try another edge. The session is kept here: whoever leads
    /// its shard next asks for it.
    fn send_away(&mut self, io: &mut Io<'_>) {
        if let State::Bound(bound) = &mut self.state {
            bound.waits_from(io.elapsed);
            // RFC 6120 §4.9.3.16: the device is to come back, to whichever edge can serve it.
            let error = StreamError::reset().with_text("the account cannot be reached now");
            self.shut_down(error, io);
        }
    }

    /// As [`ToEdge::Accepted`], for this connection alone.
    pub fn accepted(&mut self, up_to: u64, io: &mut Io<'_>) {
        match &mut self.state {
            State::Bound(bound) => bound.accepted(up_to, io),
            State::Detaching { bound, .. } => bound.note_accepted(up_to),
            State::Negotiating(_) | State::Leaving(_) | State::Mqtt(_) | State::Over => {}
        }
    }

    /// Whether [`Self::accepted`] matters at once: the window is full, or the device asked. Otherwise it may come with
    /// whatever comes next.
    pub fn awaits_acceptance(&self) -> bool {
        match &self.state {
            State::Bound(bound) => bound.awaits_acceptance(&self.config.limits),
            _ => false,
        }
    }

    /// A shard says something to this connection; its term is the newest there is.
    pub fn from_shard(&mut self, message: ToEdge, io: &mut Io<'_>) {
        match (&mut self.state, message) {
            (State::Negotiating(_), message) => self.answered(message, io),
            (State::Bound(bound), ToEdge::Close { error, .. }) => {
                // The session is no longer this connection's: there is nothing to detach.
                bound.confirmed(u64::MAX, io);
                if !bound.is_mute() {
                    say_end(Some(&error), io);
                }
                self.forget(io);
            }
            (State::Bound(bound), message) => {
                let taken = bound.from_shard(self.conn, &self.config, message, io);
                self.go_on(taken, io);
            }
            (State::Leaving(_), message) => self.give_back(message, io),
            (State::Detaching { .. }, ToEdge::Detached { .. } | ToEdge::Close { .. }) => {
                self.forget(io);
            }
            (State::Detaching { bound, .. }, ToEdge::Deliver { delivery, .. }) => {
                bound.deliver(delivery, &self.config, io);
            }
            (State::Detaching { bound, .. }, message) => bound.note(&message),
            (State::Mqtt(client), message) => client.from_shard(message, io),
            (State::Over, _) => {}
        }
    }

    /// The caller has not sent the request of a login: it is sent again, and the time for its answer begins now.
    pub fn ask_anew(&mut self, io: &mut Io<'_>) {
        match &mut self.state {
            State::Negotiating(negotiating) => negotiating.ask_anew(io),
            State::Mqtt(client) => client.ask_anew(io),
            _ => {}
        }
    }

    /// Messages have been taken: what was put off until now is done.
    pub fn flush(&mut self, io: &mut Io<'_>) {
        match &mut self.state {
            State::Bound(bound) => bound.flush(self.conn, &self.config, io),
            State::Mqtt(client) => client.flush(io),
            _ => {}
        }
    }

    /// Time has passed. To be called when [`Self::deadline`] has come; at any other time it does no harm.
    pub fn tick(&mut self, io: &mut Io<'_>) {
        if let Some(at) = self.slot().and_then(|slot| io.shards.progressed_at(slot)) {
            self.shard_progressed(at);
        }
        match &mut self.state {
            State::Negotiating(_) => {
                let config = Arc::clone(&self.config);
                let conn = self.conn;
                self.negotiate(|negotiating, io| negotiating.expire(conn, &config.limits, io), io);
            }
            State::Bound(bound) if bound.expiry.has_passed(io.elapsed) => {
                // RFC 6120 §4.9.3.16. The session ends with the stream, so it cannot be resumed.
                let error = StreamError::reset().with_text("the login has expired");
                self.end(End::Error(error), io);
            }
            State::Bound(bound) => {
                bound.tick(self.conn, &self.config, io);
                if bound.is_orphan(&self.config, io) {
                    self.send_away(io);
                } else {
                    self.listen(io);
                }
            }
            State::Detaching { bound, clean } => {
                let given_up_at = bound.given_up_at(*clean, &self.config.limits);
                if given_up_at.is_some_and(|at| io.elapsed >= at) {
                    self.forget(io);
                }
            }
            State::Mqtt(client) => client.tick(io),
            State::Leaving(negotiating) => {
                if negotiating.is_late(self.config.limits.orphan_timeout, io) {
                    self.forget(io);
                }
            }
            State::Over => {}
        }
    }

    /// A wait for the shard counts from its last report of progress. A login keeps its time-out.
    fn shard_progressed(&mut self, at: Duration) {
        match &mut self.state {
            State::Bound(bound) | State::Detaching { bound, .. } => bound.shard_progressed(at),
            State::Leaving(negotiating) => negotiating.shard_progressed(at),
            State::Mqtt(client) => client.shard_progressed(at),
            State::Negotiating(_) | State::Over => {}
        }
    }

    /// When [`Self::tick`] has something to do next, by the clock of [`Io::elapsed`], unless something happens before.
    /// A time that has passed means soon: half a second later, together with others, is early enough.
    pub fn deadline(&self) -> Option<Duration> {
        let limits = &self.config.limits;
        match &self.state {
            State::Negotiating(negotiating) => negotiating.deadline(self.conn, limits),
            State::Bound(bound) => bound.deadline(limits),
            State::Detaching { bound, clean } => bound.given_up_at(*clean, limits),
            State::Leaving(negotiating) => negotiating.late_at(limits.orphan_timeout).or(Some(Duration::ZERO)),
            State::Mqtt(client) => client.deadline(),
            State::Over => None,
        }
    }

    fn forget(&mut self, io: &mut Io<'_>) {
        self.state = State::Over;
        io.out.push(Output::Forget);
    }

    /// Ends a bound stream that cannot go on.
    fn go_on(&mut self, step: Result<(), End>, io: &mut Io<'_>) {
        if let Err(end) = step {
            self.end(end, io);
        }
    }

    /// Ends a bound stream.
    fn end(&mut self, end: End, io: &mut Io<'_>) {
        let State::Bound(mut bound) = std::mem::replace(&mut self.state, State::Over) else {
            return;
        };
        if bound.is_mute() {
            // The device answers that the stream is over, which is not to say that it gives its session up.
            return self.detach(bound, false, io);
        }
        say_end(end.error(), io);
        bound.falls_silent(end.error().map_or(Cause::Closed, Cause::of_stream_error));
        self.detach(bound, !matches!(end, End::Failed), io);
    }

    fn detach(&mut self, mut bound: Box<Bound>, clean: bool, io: &mut Io<'_>) {
        bound.falls_silent(Cause::SocketClosed);
        bound.say_detached(self.conn, clean, io);
        self.state = State::Detaching { bound, clean };
    }
}

/// Whether senders anywhere may be waiting for longer than their time-outs, and so may repeat old stanzas.
fn has_long_waits(any_progressed_at: Option<Duration>, now: Duration) -> bool {
    any_progressed_at.is_some_and(|at| now <= at + REMEMBER)
}

/// Ends a stream from this side.
fn say_end(error: Option<&StreamError>, io: &mut Io<'_>) {
    io.report(Incident::of_stream_end(IncidentKind::Disconnect, error));
    let mut text = String::new();
    if let Some(error) = error {
        error.write(&mut text);
        if error.condition.is_fault_of_peer() {
            io.out.push(Output::AtFault(error.condition.name()));
        }
    }
    text.push_str("</stream:stream>");
    io.bytes.extend_from_slice(text.as_bytes());
    io.out.push(Output::Close);
}

/// Gives an account keys that it lacks, if its shard has a leader: otherwise it still lacks them at the next login.
fn add_keys(account: BareJid, version: u64, keys: Box<[ScramKeys]>, io: &mut Io<'_>) {
    let slot = jid::slot(account.as_str());
    io.send(slot, ToShard::AddKeys { account, version, keys });
}

/// How a bound stream ends on its own.
enum End {
    /// The device closed it (RFC 6120 §4.4).
    Closed,
    /// The device says that something is wrong with it (RFC 6120 §4.9.1.1), not that its session is over (XEP-0198 §5).
    Failed,
    /// The device broke a rule.
    Error(StreamError),
}

impl End {
    fn error(&self) -> Option<&StreamError> {
        match self {
            Self::Closed | Self::Failed => None,
            Self::Error(error) => Some(error),
        }
    }
}

impl From<StreamError> for End {
    fn from(error: StreamError) -> Self {
        Self::Error(error)
    }
}
