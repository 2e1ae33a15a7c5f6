//! The task of one connection: its socket, its framer, and the [`Connection`] that decides.
//!
//! Everything that moves is on the thread's scratch pad; what a connection keeps while it is idle is what [`Task`]
//! lists.

mod certificate;
mod credit;
mod incidents;
mod inputs;
mod leadership;
mod logins;
mod metering;
mod outside;
mod reading;
mod writing;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use heronry_broker::{
    edge::{Connection, Io, Output, mqtt},
    link::{Conn, Finding, ShardId, Term, ToShard},
};
use heronry_node_clock::SystemRandom;
use heronry_node_config::Begins;
use heronry_node_telemetry::Trace;
use heronry_xmpp::{
    sasl::{ChannelBindings, Condition, Mechanism, OutsideMethod, PasswordJob},
    stream::{NegotiationPhase, StreamError},
    xml::Framer,
};

use self::{
    certificate::Certificate,
    credit::LoginCredit,
    leadership::View,
    logins::Logins,
    reading::{READS, Unread},
};
use super::{
    Edge,
    admission::{ConnectionPermit, UnauthenticatedPermit},
    credit::{Sent, Share, cost},
    mailbox::{ConnectionMailbox, ToConnection},
    metrics::{self, Phase},
    registry::SlotLeadership,
    socket::Socket,
    tcp::Tcp,
    tick::Tick,
    traffic::Allowance,
    workers::Job,
};
use crate::{links::flush_now, shard::tell_now};

/// Bytes read at once; also what may be read and wait because the connection wants no frames.
const READ_BYTES: usize = 16 << 10;

/// Turns of connections after which shards are told of what came, at the latest.
const TURNS: u32 = 32;

/// Buffers larger than this are not kept on the scratch pad.
const SCRATCH_BYTES: usize = 256 << 10;

/// One connection, from accept to the last message of its shard.
pub(super) struct Task {
    edge: Arc<Edge>,
    mailbox: Arc<ConnectionMailbox>,
    _place: ConnectionPermit,
    connection: Connection,
    begins: Begins,
    socket: Socket,
    framer: Framer,
    /// The shard it has to do with, as it knows it.
    leadership: Cell<Option<SlotLeadership>>,
    /// Read from the socket, and not yet wanted.
    unread: Unread,
    /// Not yet taken by the socket.
    unsent: Vec<u8>,
    /// Bytes the socket has taken.
    taken: u64,
    /// Messages from the device and to it, modulo 2^32.
    received: u32,
    sent: u32,
    /// While it negotiates.
    negotiation: Option<Box<Negotiation>>,
    /// Since it has a session.
    established: Option<Box<Established>>,
    /// Its domain, since it has a session.
    tenant: Option<Arc<crate::quotas::Tenant>>,
    /// When the socket is closed whatever the device does.
    closing: Option<Tick>,
    shut_down: bool,
    /// What the socket has taken is not yet in the hands of the operating system.
    unflushed: bool,
    /// TLS begins when everything is written.
    upgrades: bool,
    /// Its shard has no room for more.
    held: bool,
    /// What it may send while shards are behind.
    share: Share,
    /// It has said too much and is not read before the next tick.
    waits: bool,
    /// It is not read until its turn in the message rate of its domain has come.
    is_paced: bool,
    /// Its device does not read what it is sent, and has said enough for so many ticks.
    choked: u8,
    /// When it will be told that time has passed.
    due: Tick,
    /// As it is counted.
    phase: Phase,
}

/// What a connection has only while it negotiates.
struct Negotiation {
    since: Duration,
    /// When STARTTLS was agreed upon.
    tls_since: Duration,
    stranger: UnauthenticatedPermit,
    /// Bytes read.
    bytes: usize,
    /// Its password is in the pool.
    awaits_password: bool,
    credit: LoginCredit,
    /// A certificate has let the device in, or its listener needs one.
    certified: bool,
    certificate: Option<Box<Certificate>>,
    /// What the client of a gateway speaks whose login is relayed.
    relayed_protocol: Option<&'static str>,
    logins: Logins,
    claim: incidents::Claim,
}

/// What a connection has only while it has a session.
struct Established {
    /// How much it may say.
    allowance: Allowance,
    /// Streams of its account have ended too often through its own fault: it is not read before that is some time ago.
    comes_too_soon: bool,
    /// It is a stranger all the same (XEP-0175).
    _anonymous: Option<Box<UnauthenticatedPermit>>,
    /// When is looked whether the certificate that has let the device in would do so still, for the session does not
    /// outlast it.
    certificate_due: Tick,
    /// That certificate, if a gateway has relayed it.
    relayed: Option<Box<Certificate>>,
    /// The client's address, at an edge whose sockets may come from a load balancer.
    proxied: Option<Box<IpAddr>>,
}

/// What a turn works with; one for each thread.
struct Scratch {
    read: Box<[u8]>,
    bytes: Vec<u8>,
    out: Vec<Output>,
    /// For `to`.
    to_shard: Vec<(Term, ToShard)>,
    to: ShardId,
    elapsed: Duration,
    turns: u32,
    /// Whether the connection is known to be listed in this turn.
    is_listed: Cell<bool>,
    /// When the turn began, if anything is traced.
    began: Option<SystemTime>,
    /// What is traced and on its way to the device in this turn.
    delivering: Vec<(Trace, SystemTime)>,
    counts: metering::Counts,
}

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch {
        read: vec![0; READ_BYTES].into(),
        bytes: Vec::new(),
        out: Vec::new(),
        to_shard: Vec::new(),
        to: ShardId(0),
        elapsed: Duration::ZERO,
        turns: 0,
        is_listed: Cell::new(false),
        began: None,
        delivering: Vec::new(),
        counts: metering::Counts::default(),
    });
}

impl Task {
    pub(super) fn new(
        edge: Arc<Edge>,
        place: ConnectionPermit,
        stranger: UnauthenticatedPermit,
        socket: Socket,
        tls: Option<ChannelBindings>,
        begins: Begins,
    ) -> Self {
        let mailbox = edge.registry.connections.open(stranger.address());
        // Who was banned since the connection was taken is seen either here or by whoever bans, who looks at all ports.
        if edge.admission.bans.have(stranger.address()) {
            mailbox.send(ToConnection::Banned);
        }
        let since = edge.clock.elapsed();
        let mut negotiation = Box::new(Negotiation {
            since,
            tls_since: since,
            logins: Logins::new(stranger.address(), begins),
            stranger,
            bytes: 0,
            awaits_password: false,
            credit: LoginCredit::default(),
            certified: false,
            certificate: None,
            relayed_protocol: None,
            claim: incidents::Claim::default(),
        });
        let tls = tls.map(|bindings| negotiation.read_certificate(&edge, &socket, begins, bindings));
        let mut connection = connection_at(&edge, begins, mailbox.conn(), tls);
        if let Some(shared) = edge.mqtt_at(begins) {
            connection = connection.at_listener(mqtt::Listener {
                anonymous: match negotiation.certificate.as_ref().is_some_and(|it| it.is_unnamed) {
                    true => mqtt::Anonymous::Refused,
                    false => shared.settings.anonymous_at(|| socket.local()),
                },
                is_by_certificate: negotiation.certificate.as_ref().is_some_and(|it| it.is_identity),
                ..shared.settings.names_at(|| socket.local())
            });
        }
        edge.phases.enter(Phase::Negotiating);
        Self {
            edge,
            mailbox,
            _place: place,
            connection,
            begins,
            socket,
            framer: Framer::new(),
            leadership: Cell::new(None),
            unread: Unread::default(),
            unsent: Vec::new(),
            taken: 0,
            received: 0,
            sent: 0,
            negotiation: Some(negotiation),
            established: None,
            tenant: None,
            closing: None,
            shut_down: false,
            unflushed: false,
            upgrades: false,
            held: false,
            share: Share::default(),
            waits: false,
            is_paced: false,
            choked: 0,
            due: Tick::NEVER,
            phase: Phase::Negotiating,
        }
    }

    /// With bytes that have been read from its socket already.
    pub(super) fn with_unread(mut self, unread: &[u8]) -> Self {
        self.unread = unread.into();
        self
    }

    /// Runs it on a worker, or as a tokio task if it has no TCP socket.
    pub(super) fn start(mut self) {
        match Arc::clone(&self.edge).workers.get() {
            Some(workers) if self.tcp().is_some() => workers.spawn(self),
            _ => drop(tokio::spawn(self)),
        }
    }

    /// Takes a turn: messages, input, output.
    fn turn(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) -> Poll<()> {
        scratch.elapsed = self.edge.clock.elapsed();
        scratch.began = self.edge.registry.traces().now();
        if !self.unsent.is_empty() {
            scratch.bytes = std::mem::take(&mut self.unsent);
        }
        let taken = self.mailbox.take(context.waker());
        scratch.is_listed.set(taken.is_listed);
        let sent_before = self.taken;
        let (is_due, mut reads) = (taken.tick, READS);
        self.messages(taken, scratch);
        if is_due {
            if self.connection.is_mqtt() || self.connection.is_bound() {
                // A ping or an answer to one that has waited for a slow edge is in time.
                self.read(context, scratch, &mut reads);
            }
            self.tick(scratch);
        }
        if let Socket::Bosh(bosh) = &mut self.socket {
            bosh.receive(context);
        }
        loop {
            self.handshake(context, scratch);
            self.read(context, scratch, &mut reads);
            self.step(scratch, Connection::flush);
            if self.closing.is_some() {
                // The device may be back on another thread as soon as it reads the end. By then its shard has to know
                // how far the deliveries came, or the new session would get them again.
                self.submit(scratch);
            }
            self.write(context, scratch);
            if !(self.upgrades && scratch.bytes.is_empty()) {
                break;
            }
            self.upgrades = false;
            // RFC 6120 §5.4.3.3: what came in the clear is forgotten.
            self.unread = Unread::default();
            self.framer.restart();
            let tls = self.edge.tls.current();
            self.socket.begin_tls(&tls, self.connection.wanted_domain());
            if let Some(negotiation) = &mut self.negotiation {
                negotiation.tls_since = scratch.elapsed;
            }
        }
        if scratch.began.is_some() {
            self.end_deliveries(scratch);
        }
        if let Socket::Bosh(bosh) = &mut self.socket {
            bosh.expire(context);
        }
        self.close(context, scratch);
        self.submit(scratch);
        self.count_phase();
        self.settle_counts(self.taken - sent_before, scratch);
        self.rest(context, scratch)
    }

    /// What was traced has been given to the socket, as far as that took it.
    fn end_deliveries(&self, scratch: &mut Scratch) {
        let written = scratch.bytes.is_empty();
        let shard = self.leadership.get().map(|it| it.shard);
        for (trace, began) in scratch.delivering.drain(..) {
            if let Some(shard) = shard {
                trace.delivered(self.mailbox.conn(), shard, began, written);
            }
        }
    }

    fn count_phase(&mut self) {
        let phase = if self.socket.is_gone() || self.closing.is_some() {
            Phase::Closing
        } else if self.socket.is_handshake() {
            Phase::Handshake
        } else if self.connection.is_bound() {
            Phase::Bound
        } else {
            Phase::Negotiating
        };
        if phase != self.phase {
            self.edge.phases.enter(phase);
            self.edge.phases.leave(std::mem::replace(&mut self.phase, phase));
        }
    }

    /// Lets the connection take one step and does what comes of it, but for the socket's part.
    fn step(&mut self, scratch: &mut Scratch, step: impl FnOnce(&mut Connection, &mut Io<'_>)) {
        let view = View {
            registry: &self.edge.registry,
            mailbox: &self.mailbox,
            leadership: &self.leadership,
            is_listed: &scratch.is_listed,
        };
        let mut io = Io {
            shards: &view,
            elapsed: scratch.elapsed,
            random: &mut SystemRandom,
            bytes: &mut scratch.bytes,
            taken: self.taken,
            out: &mut scratch.out,
        };
        step(&mut self.connection, &mut io);
        if !scratch.out.is_empty() {
            self.outputs(scratch);
        }
    }

    fn outputs(&mut self, scratch: &mut Scratch) {
        let mut out = std::mem::take(&mut scratch.out);
        let (mut refused, mut failed) = (false, false);
        for output in out.drain(..) {
            match output {
                Output::Shard { to, term, mut message } => {
                    if self.negotiation.is_some() && !self.may_ask(to, &message, scratch.elapsed) {
                        continue;
                    }
                    if let Some(remote) = message.remote_mut() {
                        *remote = self.remote();
                    }
                    if let ToShard::Submit {
                        session,
                        frame,
                        stanza,
                        repeat: false,
                        finding,
                        ..
                    } = &message
                    {
                        if let Some(began) = scratch.began
                            && let Some(trace) = self.edge.registry.traces().of(*session, *frame)
                        {
                            trace.read(began, stanza);
                        }
                        let malformed = matches!(finding.as_deref(), Some(Finding::Refused(_)));
                        self.edge.stanzas.read(stanza.kind, malformed);
                        self.edge.registry.has_read();
                        self.meter_stanza(stanza, scratch);
                    }
                    if scratch.to != to {
                        self.submit(scratch);
                        scratch.to = to;
                    }
                    scratch.to_shard.push((term, message));
                }
                Output::StartTls => self.upgrades = true,
                Output::Restart => self.framer.restart(),
                Output::Password(job) => {
                    refused |= !self.edge.passwords.work_on(job, &self.mailbox);
                    self.negotiation.iter_mut().for_each(|it| it.awaits_password = !refused);
                }
                Output::Register(job) => refused |= !self.register(job, scratch.elapsed),
                Output::Complete(job) => {
                    self.edge.passwords.work_on(job, &self.mailbox);
                }
                Output::Verify(verify) if verify.request.method == OutsideMethod::Certificate => {
                    self.verify_certificate(&verify.request.presented);
                }
                Output::Verify(verify) => self.verify(*verify),
                Output::Judged(judged) => {
                    self.report(&judged);
                    self.explain_judgement(&judged);
                }
                Output::Claims { account, client } => {
                    self.claim(&account, &client);
                    self.note_login(|logins| logins.claims(account, client));
                }
                Output::Incident(incident) => self.record(*incident),
                Output::Authenticated {
                    mechanism,
                    failed_before,
                } => {
                    metrics::authenticated(mechanism.name());
                    if let Some(negotiation) = &mut self.negotiation {
                        negotiation.stranger.is_forgiven(failed_before);
                        negotiation.logins.forgive(failed_before);
                        negotiation.certified |= mechanism == Mechanism::External;
                    }
                }
                Output::NotAuthenticated(condition) => {
                    metrics::not_authenticated(condition.name());
                    if !self.connection.is_mqtt() {
                        self.record_sasl_failure(condition);
                        self.note_login(|logins| logins.refused(condition.name()));
                    }
                    let negotiation = self
                        .negotiation
                        .as_ref()
                        .filter(|_| condition == Condition::NotAuthorized);
                    failed |= negotiation.is_some_and(|negotiation| !negotiation.stranger.has_failed(scratch.elapsed));
                }
                Output::TimedOut(phase) => metrics::timed_out(name(phase)),
                Output::Silent => metrics::silent(),
                Output::Mqtt(event) => {
                    if let mqtt::Event::Refused(reason) = event {
                        self.note_login(|logins| logins.refused(super::mqtt::refusal(reason)));
                    }
                    self.edge.count_mqtt(event);
                    self.meter_mqtt(event, scratch);
                }
                Output::AtFault(condition) => {
                    metrics::at_fault(condition);
                    if let Some(established) = &self.established {
                        self.edge
                            .traffic_at(self.begins)
                            .is_at_fault(&established.allowance, scratch.elapsed);
                    }
                }
                Output::Close => {
                    self.note_login(Logins::log);
                    self.closing = Some(Tick::not_before(scratch.elapsed + self.edge.limits.close_timeout));
                }
                // Seen from its state.
                Output::Forget => {}
            }
        }
        scratch.out = out;
        if failed {
            metrics::failed_too_often();
            let error = StreamError::policy_violation()
                .with_text("too many failed authentications (limits.rate.failed_logins_per_address_per_minute)");
            self.step(scratch, |connection, io| connection.fail(error, io));
        }
        if refused {
            self.step(scratch, Connection::password_refused);
        }
    }

    fn note_login(&mut self, note: impl FnOnce(&mut Logins)) {
        if let Some(negotiation) = &mut self.negotiation {
            note(&mut negotiation.logins);
        }
    }

    /// Has keys made for a new account, if there may be one and there is room. Says whether that is so.
    fn register(&self, job: Box<PasswordJob>, now: Duration) -> bool {
        let Some(negotiation) = &self.negotiation else {
            return false;
        };
        if let Err(quota) = negotiation.stranger.registers(now) {
            metrics::registration_refused(quota);
            return false;
        }
        let taken = self.edge.passwords.work_on(job, &self.mailbox);
        if !taken {
            negotiation.stranger.has_not_registered();
        }
        taken
    }

    /// Sends what there is for a shard.
    fn submit(&mut self, scratch: &mut Scratch) {
        if scratch.to_shard.is_empty() {
            return;
        }
        let cost: u32 = scratch.to_shard.iter().map(|(_, message)| cost(message)).sum();
        let room = self
            .edge
            .registry
            .submit(scratch.to, self.mailbox.conn(), &mut scratch.to_shard);
        if cost > 0 {
            let has_more = !self.connection.wants_frames();
            self.edge.spend(
                scratch.to,
                self.mailbox.conn(),
                Sent { cost, has_more },
                &mut self.share,
            );
        }
        if !room && !self.held {
            metrics::held();
            self.held = true;
        }
    }

    /// Puts away what the turn has left.
    fn rest(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) -> Poll<()> {
        if self.socket.is_gone() && self.connection.is_over() {
            scratch.bytes.clear();
            return Poll::Ready(());
        }
        if scratch.bytes.len() > READ_BYTES {
            // A long backlog is not copied at every turn.
            self.unsent = std::mem::take(&mut scratch.bytes);
        } else if !scratch.bytes.is_empty() {
            self.unsent = scratch.bytes.as_slice().into();
            scratch.bytes.clear();
        }
        if scratch.bytes.capacity() > SCRATCH_BYTES {
            scratch.bytes = Vec::new();
        }
        // One that is due is told at the next tick whatever else it waits for.
        if self.due > Tick::at(scratch.elapsed) {
            let due = self.deadline();
            if due < self.due {
                self.due = due;
                self.edge.registry.connections.tick_at(self.mailbox.conn(), due);
            }
        }
        if scratch.is_listed.get() {
            self.mailbox.rest(self.activity());
        }
        if self.connection.awaits_acceptance() && self.mailbox.wants_accepted() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// A new connection, for the protocol of its listener.
fn connection_at(edge: &Edge, begins: Begins, conn: Conn, tls: Option<ChannelBindings>) -> Connection {
    if let Some(mqtt) = edge.mqtt_at(begins) {
        return Connection::mqtt(conn, Arc::clone(&mqtt.config), tls, edge.clock.elapsed());
    }
    if let Some(components) = edge.components_at(begins) {
        return Connection::new(conn, Arc::clone(&components.config), None);
    }
    if let Begins::Http { .. } = begins {
        let mut connection = Connection::new(conn, Arc::clone(&edge.config_http), tls);
        connection.forbid_starttls();
        return connection;
    }
    let config = if tls.is_some() { &edge.config_tls } else { &edge.config };
    let mut connection = Connection::new(conn, Arc::clone(config), tls);
    if begins == Begins::Gateway {
        connection.trust_as_gateway();
        if let Some(mqtt) = edge.mqtt.get() {
            connection.offer_mqtt(Arc::clone(&mqtt.config));
        }
    }
    connection
}

/// A name for metrics.
fn name(phase: NegotiationPhase) -> &'static str {
    match phase {
        NegotiationPhase::Header => "header",
        NegotiationPhase::Handshake => "tls",
        NegotiationPhase::Features => "auth",
        NegotiationPhase::Step => "auth-step",
        NegotiationPhase::Binding => "bind",
        NegotiationPhase::Ours => "ours",
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let (over, turns) = SCRATCH.with_borrow_mut(|scratch| {
            let over = self.turn(context, scratch);
            scratch.turns = (scratch.turns + 1) % TURNS;
            (over, scratch.turns)
        });
        if turns == 0 {
            // This thread may not rest for long; shards and other nodes need not wait for that.
            tell_now();
            flush_now();
        }
        over
    }
}

impl Job for Task {
    fn tcp(&mut self) -> Option<&mut Tcp> {
        self.socket.tcp()
    }

    fn prefetch(&self) {
        std::hint::black_box((
            self.taken,
            self.due,
            self.unsent.len(),
            self.socket.is_gone(),
            self.leadership.get(),
        ));
        std::hint::black_box((self.mailbox.conn(), Arc::strong_count(&self.mailbox)));
        self.connection.prefetch();
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.mailbox.leave();
        self.edge.phases.leave(self.phase);
        self.count_connection(-1);
        self.edge.registry.connections.close(self.mailbox.conn());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_each_of_a_million_idle_connections_has_is_small() {
        assert!(size_of::<Task>() <= 224, "{}", size_of::<Task>());
        assert!(
            size_of::<ConnectionMailbox>() <= 80,
            "{}",
            size_of::<ConnectionMailbox>()
        );
    }

    #[test]
    fn what_is_said_of_every_stanza_is_small() {
        assert!(size_of::<ToConnection>() <= 80, "{}", size_of::<ToConnection>());
        assert!(size_of::<(Term, ToShard)>() <= 96, "{}", size_of::<(Term, ToShard)>());
        assert!(size_of::<Output>() <= 112, "{}", size_of::<Output>());
        assert!(
            size_of::<heronry_broker::shard::Output>() <= 120,
            "{}",
            size_of::<heronry_broker::shard::Output>()
        );
    }
}
