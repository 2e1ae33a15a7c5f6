//! Task of one server-to-server stream: its socket, its mailbox, its checks, and the [`ServerStream`] that decides.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, OptionFuture};
use heronry_broker::federation::stream::{Identity, Io, Output, Purpose, ServerStream};
use heronry_broker::federation::{Failure, Pair, Policy, Proof, Step};
use heronry_broker::link::{ShardId, Term, ToEdge, ToShard};
use heronry_gateway::handshake_failure;
use heronry_node_clock::SystemRandom;
use heronry_xmpp::{jid::BareJid, stream::StreamError, xml::Frame};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::metrics::{self, OpenStream};
use super::socket::{Progress, Socket};
use super::{Federation, Transcript, dns::Endpoint};
use crate::edge::admission::{ConnectionPermit, UnauthenticatedPermit};
use crate::edge::mailbox::{ConnectionMailbox, Taken, ToConnection};
use crate::edge::traffic::{self, Allowance};
use crate::{links::flush_now, shard::tell_now};

/// How long a domain that exceeds its rate is not read.
const THROTTLE: Duration = Duration::from_millis(250);

/// How long the socket may take for the last bytes.
const LAST_BYTES: Duration = Duration::from_millis(250);

/// One connection with another server.
pub(super) struct Task {
    federation: Arc<Federation>,
    stream: ServerStream,
    socket: Socket,
    address: SocketAddr,
    direct_tls: bool,
    mailbox: Arc<ConnectionMailbox>,
    policy: Arc<Policy>,
    /// `None` for an incoming connection.
    dialed: Option<Dialed>,
    /// An incoming connection counts as a stranger's until it is authenticated.
    stranger: Option<UnauthenticatedPermit>,
    /// Bytes of elements before that.
    negotiation_bytes: usize,
    authenticated: Option<Authenticated>,
    /// The local domain of a handshake that is due.
    starts_tls: Option<BareJid>,
    check: Option<BoxFuture<'static, Checked>>,
    throttled_until: Option<Duration>,
    now: Duration,
    out: Vec<Output>,
    to_shard: Vec<(Term, ToShard)>,
    pub(super) transcript: Transcript,
    _permit: ConnectionPermit,
}

struct Dialed {
    endpoint: Endpoint,
    remote: BareJid,
    began: Instant,
}

/// What a stream has from its first pair on.
struct Authenticated {
    shard: ShardId,
    /// The shard's term, while it leads.
    term: Option<Term>,
    allowance: Allowance,
    counted: OpenStream,
    _permit: Option<OwnedSemaphorePermit>,
}

enum Checked {
    Certificate(Result<Identity, Failure>),
    Key(Result<(), Failure>),
}

impl Task {
    pub(super) fn new(
        federation: Arc<Federation>,
        (tcp, permit): (TcpStream, ConnectionPermit),
        address: SocketAddr,
        direct_tls: bool,
    ) -> Result<Self, Failure> {
        let settings = Arc::clone(federation.settings()?);
        let mailbox = federation.edge.registry.connections.open(address.ip());
        let (now, policy) = (federation.edge.clock.elapsed(), federation.policy.borrow().clone());
        Ok(Self {
            federation,
            stream: ServerStream::new(mailbox.conn(), address, direct_tls, settings, now),
            socket: Socket::new(tcp),
            address,
            direct_tls,
            mailbox,
            policy,
            dialed: None,
            stranger: None,
            negotiation_bytes: 0,
            authenticated: None,
            starts_tls: None,
            check: None,
            throttled_until: None,
            now,
            out: Vec::new(),
            to_shard: Vec::new(),
            transcript: Transcript::new(),
            _permit: permit,
        })
    }

    /// Serves an outgoing connection whose dial `began` then. Fails when no stream was established.
    pub(super) async fn initiate(
        &mut self,
        endpoint: Endpoint,
        pair: Pair,
        purpose: Purpose,
        began: Instant,
    ) -> Result<(), Failure> {
        self.dialed = Some(Dialed {
            endpoint,
            remote: pair.remote.clone(),
            began,
        });
        if self.direct_tls {
            self.handshake(Some(&pair.local)).await?;
        }
        self.step(|stream, io| stream.initiate(pair, purpose, io));
        self.run().await
    }

    /// Serves an incoming connection. Fails when no stream was established.
    pub(super) async fn respond(&mut self, stranger: UnauthenticatedPermit) -> Result<(), Failure> {
        self.stranger = Some(stranger);
        if self.direct_tls {
            self.handshake(None).await?;
        }
        self.run().await
    }

    async fn run(&mut self) -> Result<(), Failure> {
        let mut policies = self.federation.policy.subscribe();
        self.policy = policies.borrow_and_update().clone();
        let mut timer = pin!(sleep(Duration::ZERO));
        let mut timer_at = self.now;
        loop {
            self.feed();
            if let Some(local) = self.starts_tls.take() {
                self.handshake(Some(&local)).await?;
                self.step(ServerStream::tls_established);
            }
            self.step(ServerStream::flush);
            self.submit();
            if self.stream.is_closed() {
                self.check = None;
                let _ = timeout(LAST_BYTES, self.socket.close()).await;
            }
            if let Some(outcome) = self.stream.outcome() {
                return outcome;
            }
            // A timer that is early costs less than one that is moved for every stanza.
            let deadline = self
                .stream
                .deadline()
                .min(self.throttled_until.unwrap_or(Duration::MAX));
            if deadline < timer_at {
                timer_at = deadline;
                timer.set(sleep(deadline.saturating_sub(self.federation.edge.clock.elapsed())));
            }
            let reads = self.wants_input();
            // All are cancel safe: their state is in the task.
            tokio::select! {
                mail = poll_fn(|context| poll_mail(&self.mailbox, context)) => self.woken().mail(mail),
                progress = poll_fn(|context| self.socket.poll(context, reads)) => self.woken().progress(progress),
                Some(checked) = OptionFuture::from(self.check.as_mut()) => self.woken().checked(checked),
                Ok(()) = policies.changed() => self.woken().policy_changed(),
                () = &mut timer => {
                    timer_at = Duration::MAX;
                    self.woken().tick();
                }
            }
        }
    }

    fn woken(&mut self) -> &mut Self {
        self.now = self.federation.edge.clock.elapsed();
        self
    }

    async fn handshake(&mut self, local: Option<&BareJid>) -> Result<(), Failure> {
        let handshake = async {
            let tcp = self.socket.take_for_tls().await?;
            match &self.dialed {
                Some(dialed) => {
                    self.federation
                        .connect_tls(tcp, local, &dialed.remote, self.direct_tls)
                        .await
                }
                None => self.federation.accept_tls(tcp, local).await,
            }
        };
        let done = timeout(self.federation.edge.limits.tls_timeout, Box::pin(handshake)).await;
        let done = done.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if let Err(error) = &done
            && self.dialed.is_none()
        {
            handshake_failure::log(self.address.ip(), "server", error);
            metrics::failed("in", Step::Tls);
        }
        let tls = done.map_err(|error| Failure::temporary(Step::Tls, error))?;
        let version = tls.get_ref().1.protocol_version().and_then(|version| version.as_str());
        self.transcript
            .push((Step::Tls, version.unwrap_or_default().replace('_', ".")));
        self.socket.continue_with(tls);
        Ok(())
    }

    /// A peer that does not read the answers to its requests is not read either.
    fn wants_input(&self) -> bool {
        let output_bytes_max = 2 * (self.federation.limits.window_bytes + self.stream.limits().stanza_bytes_max);
        self.stream.wants_frames() && self.throttled_until.is_none() && self.socket.output.len() < output_bytes_max
    }

    fn feed(&mut self) {
        while self.wants_input() {
            let frame = self.socket.frame(&self.stream.limits()).map_err(StreamError::from);
            let Some(frame) = frame.transpose() else { return };
            match frame.and_then(|frame| self.count(&frame).map(|()| frame)) {
                Ok(frame) => self.step(|stream, io| stream.frame(frame, io)),
                Err(error) => self.step(|stream, io| stream.abort(error, io)),
            }
        }
    }

    /// Counts a frame against the rate of its domain, or against the size of a negotiation.
    fn count(&mut self, frame: &Frame) -> Result<(), StreamError> {
        let Frame::Element(bytes) = frame else { return Ok(()) };
        if let Some(Authenticated { allowance, .. }) = &mut self.authenticated {
            if self.federation.traffic.take(allowance, bytes.len(), self.now) != traffic::Taken::More {
                metrics::throttled();
                self.throttled_until = Some(self.now + THROTTLE);
            }
            return Ok(());
        }
        self.negotiation_bytes += bytes.len();
        if self.negotiation_bytes > self.federation.edge.limits.negotiation_bytes_max {
            return Err(StreamError::policy_violation()
                .with_text("this negotiation is too long (limits.before_auth.bytes_max)"));
        }
        Ok(())
    }

    fn progress(&mut self, progress: io::Result<Progress>) {
        match progress {
            Ok(Progress::Read) => {}
            Ok(Progress::Flushed) => self.step(ServerStream::written),
            Err(error) => self.step(|stream, io| stream.disconnected(error, io)),
        }
    }

    fn tick(&mut self) {
        self.throttled_until.take_if(|until| *until <= self.now);
        self.step(ServerStream::tick);
    }

    fn policy_changed(&mut self) {
        self.policy = self.federation.policy.borrow().clone();
        self.step(ServerStream::policy_changed);
    }

    fn checked(&mut self, checked: Checked) {
        self.check = None;
        match checked {
            Checked::Key(result) => self.step(|stream, io| stream.key_checked(result, io)),
            Checked::Certificate(result) => {
                let verdict = match &result {
                    Ok(identity) => format!("the server has proved its domain ({})", identity.proof.name()),
                    Err(failure) => failure.reason.clone(),
                };
                self.transcript.push((Step::Certificate, verdict));
                self.step(|stream, io| stream.certificate_checked(result, io));
            }
        }
    }

    fn mail(&mut self, mail: Taken) {
        self.stream.accepted(mail.accepted);
        mail.messages.into_iter().for_each(|message| self.message(message));
    }

    fn message(&mut self, message: ToConnection) {
        match (message, &mut self.authenticated) {
            (ToConnection::Shard(message), Some(authenticated)) => {
                if matches!(message, ToEdge::Deliver { .. }) {
                    authenticated.counted.sent.increment(1);
                }
                self.step(|stream, io| stream.from_shard(message, io));
            }
            (ToConnection::Lead(attaching), Some(authenticated)) => {
                // Messages of the former term are repeated, and a successor must not get them.
                self.to_shard.clear();
                (authenticated.shard, authenticated.term) = (attaching.shard(), None);
                attaching.add(self.stream.attach());
            }
            (ToConnection::Leading(call), Some(authenticated)) if authenticated.term != Some(call.known().term) => {
                (authenticated.shard, authenticated.term) = (call.shard(), Some(call.known().term));
                self.step(ServerStream::leading);
            }
            // It has attached at `Lead`.
            (ToConnection::Called(call), Some(_)) => call.is_here(self.mailbox.conn()),
            (ToConnection::Resigned(_, term), Some(authenticated)) => {
                authenticated.term.take_if(|known| *known == term);
            }
            (ToConnection::Orphaned(_), _) => self.shut_down(StreamError::reset()),
            (ToConnection::End(_) | ToConnection::GoTo(_), _) => self.shut_down(StreamError::system_shutdown()),
            (ToConnection::Banned, _) if self.federation.edge.admission.bans.have(self.address.ip()) => {
                let error = StreamError::policy_violation().with_text("this address is banned");
                self.step(|stream, io| stream.abort(error, io));
            }
            (ToConnection::Describe(answer), _) => {
                // The operator may have gone.
                let _ = answer.send(heronry_proto::administer::Connection {
                    address: self.address.ip().to_canonical().to_string(),
                    protocol: "server".to_owned(),
                    transport: if self.socket.is_tls() { "tls" } else { "tcp" }.to_owned(),
                    tls: Some(self.socket.is_tls()),
                    ..Default::default()
                });
            }
            _ => {}
        }
    }

    fn shut_down(&mut self, error: StreamError) {
        self.step(|stream, io| stream.shut_down(Some(error), io));
    }

    /// Lets the stream take one step and performs its outputs.
    fn step(&mut self, step: impl FnOnce(&mut ServerStream, &mut Io<'_>)) {
        let mut out = std::mem::take(&mut self.out);
        let mut io = Io {
            feature_level: self
                .federation
                .edge
                .config
                .responder
                .feature_level
                .load(std::sync::atomic::Ordering::Relaxed),
            any_progressed_at: self.federation.edge.registry.progressed_at(None),
            policy: &self.policy,
            elapsed: self.now,
            random: &mut SystemRandom,
            bytes: &mut self.socket.output,
            taken: self.socket.taken,
            out: &mut out,
        };
        step(&mut self.stream, &mut io);
        out.drain(..).for_each(|output| self.perform(output));
        self.out = out;
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Shard(message) => {
                let Some(authenticated) = &self.authenticated else {
                    return;
                };
                if matches!(message, ToShard::Submit { repeat: false, .. }) {
                    authenticated.counted.received.increment(1);
                }
                self.to_shard.extend(authenticated.term.map(|term| (term, message)));
            }
            Output::StartTls(local) => self.starts_tls = Some(local),
            Output::Restart => self.socket.framer.restart(),
            Output::CheckCertificate(domain) => {
                let (federation, certificates) = (Arc::clone(&self.federation), self.socket.certificates());
                let dialed = self.dialed.as_ref().filter(|dialed| dialed.remote == domain);
                let endpoint = dialed.map(|dialed| dialed.endpoint.clone());
                let check = async move { federation.identify(&certificates, &domain, endpoint.as_ref()).await };
                self.check = Some(check.map(Checked::Certificate).boxed());
            }
            Output::CheckKey(request) => {
                self.check = Some(
                    Arc::clone(&self.federation)
                        .check_key(request)
                        .map(Checked::Key)
                        .boxed(),
                );
            }
            Output::Authenticated(pair, proof, by) => self.authenticate(&pair, proof, by),
            Output::Refused(remote, failure) => {
                metrics::failed("in", failure.step);
                tracing::info!(%remote, address = %self.address, %failure, "a server is refused");
            }
        }
    }

    fn authenticate(&mut self, pair: &Pair, proof: Proof, by: Step) {
        let Pair { remote, local } = pair;
        let direction = if self.dialed.is_some() { "out" } else { "in" };
        metrics::authenticated(direction, proof);
        tracing::info!(%local, %remote, address = %self.address, direction, proof = proof.name(), "a server is authenticated");
        if self.authenticated.is_some() {
            return;
        }
        if let Some(dialed) = &self.dialed {
            metrics::connected(dialed.began.elapsed());
            self.transcript.push((by, format!("the server accepts us as {local}")));
        }
        let permit = self.stranger.take().map(|_| self.federation.admit_incoming(remote));
        if matches!(permit, Some(None)) {
            metrics::failed("in", Step::Edge);
            let error = StreamError::resource_constraint()
                .with_text("this domain has too many streams (limits.federation.domain_streams_max)");
            return self.step(|stream, io| stream.abort(error, io));
        }
        let registry = &self.federation.edge.registry;
        let slot = heronry_xmpp::jid::slot(remote.as_str());
        let leadership = registry.enter_slot(&self.mailbox, slot);
        self.authenticated = Some(Authenticated {
            shard: leadership.shard,
            term: leadership.known.leads.then_some(leadership.known.term),
            allowance: self.federation.traffic.allowance(remote, ()),
            counted: OpenStream::new(direction),
            _permit: permit.flatten(),
        });
    }

    /// The shard's inbox needs no other bound than the window of unaccepted frames.
    fn submit(&mut self) {
        if let Some(authenticated) = self.authenticated.as_ref().filter(|_| !self.to_shard.is_empty()) {
            self.federation
                .edge
                .registry
                .submit(authenticated.shard, self.mailbox.conn(), &mut self.to_shard);
            tell_now();
            flush_now();
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.federation.edge.registry.connections.close(self.mailbox.conn());
    }
}

fn poll_mail(mailbox: &ConnectionMailbox, context: &Context<'_>) -> Poll<Taken> {
    let mail = mailbox.take(context.waker());
    let has_mail = mail.accepted > 0 || !mail.messages.is_empty() || mailbox.wants_accepted();
    if has_mail { Poll::Ready(mail) } else { Poll::Pending }
}
