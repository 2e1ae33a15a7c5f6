//! A connection without a session: it negotiates, and asks its account's shard on the way.

use std::sync::Arc;
use std::time::Duration;

use super::bound::{Bound, enabled};
use super::outside::{self, Expiry, Outside, Verdict};
use super::redemption::Redemption;
use super::{Config, Connection, EdgeLimits, Io, Output, Patience, Random, State, add_keys};
use heronry_broker_engine::link::{Binding, Conn, ResumeRefused, ToEdge, ToShard};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Condition, Credentials, DeriveKeys, MissingKeys, PasswordJob, ScramKeys};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::stream::{self, Established, NegotiationPhase, Responder, StreamError};
use heronry_xmpp::xep::csi::ClientState;
use heronry_xmpp::xep::sm;
use heronry_xmpp::xml::{Frame, Limits, StreamPrefixes};

/// A stream that is being negotiated.
pub(super) struct Negotiating {
    pub(super) responder: Box<Responder>,
    asked: Option<Asked>,
    /// Keys are made for this account, which is not there yet.
    registering: Option<BareJid>,
    /// How far a registration with a key is.
    pub(super) redemption: Option<Box<Redemption>>,
    /// The outside login that is being judged, or has let the client in.
    pub(super) outside: Option<Box<Outside>>,
    /// The peer is a gateway, which may go on with MQTT.
    pub(super) mqtt: Option<Arc<super::mqtt::Config>>,
    /// Whose credentials have been asked for last.
    claimed: Option<BareJid>,
    /// For whom attempts have failed, as often as that may be on one stream.
    failed: Vec<BareJid>,
    /// What is waited for, and since when.
    phase: NegotiationPhase,
    phase_since: Option<Duration>,
}

/// A request to a shard that is not answered.
struct Asked {
    slot: u16,
    since: Duration,
    request: ToShard,
}

impl Negotiating {
    pub(super) fn new(responder: Box<Responder>) -> Self {
        Self {
            responder,
            asked: None,
            registering: None,
            redemption: None,
            outside: None,
            mqtt: None,
            claimed: None,
            failed: Vec::new(),
            phase: NegotiationPhase::Header,
            phase_since: None,
        }
    }

    pub(super) fn limits(&self) -> Limits {
        self.responder.limits()
    }

    pub(super) fn wants_frames(&self) -> bool {
        !self.responder.is_waiting()
    }

    pub(super) fn slot(&self) -> Option<u16> {
        self.asked.as_ref().map(|asked| asked.slot)
    }

    pub(super) fn frame(&mut self, frame: Frame, io: &mut Io<'_>) -> Vec<stream::Output> {
        self.responder.frame(frame, io.random)
    }

    /// Asks again what is not answered.
    pub(super) fn ask_again(&mut self, io: &mut Io<'_>) {
        if let Some(asked) = &self.asked {
            io.send(asked.slot, asked.request.clone());
        }
    }

    /// See [`Connection::ask_anew`].
    pub(super) fn ask_anew(&mut self, io: &mut Io<'_>) {
        self.asked.iter_mut().for_each(|asked| asked.since = io.elapsed);
        self.ask_again(io);
    }

    pub(super) fn ask(&mut self, account: &str, request: ToShard, io: &mut Io<'_>) {
        self.asked = Some(Asked {
            slot: heronry_xmpp::jid::slot(account),
            since: io.elapsed,
            request,
        });
        self.ask_again(io);
    }

    fn claims(&mut self, account: &BareJid, io: &mut Io<'_>) {
        self.claimed = Some(account.clone());
        io.out.push(Output::Claims {
            account: account.as_str().into(),
            client: Box::default(),
        });
    }

    /// The wait for an answer counts from then, unless it has begun later.
    pub(super) fn shard_progressed(&mut self, at: Duration) {
        if let Some(asked) = &mut self.asked {
            asked.since = asked.since.max(at);
        }
    }

    /// Whether the answer has been awaited for longer than `timeout`.
    pub(super) fn is_late(&self, timeout: Duration, io: &Io<'_>) -> bool {
        self.late_at(timeout).is_none_or(|at| io.elapsed >= at)
    }

    /// When the answer will have been awaited for longer than `timeout`; `None` when none is.
    pub(super) fn late_at(&self, timeout: Duration) -> Option<Duration> {
        self.asked.as_ref().map(|asked| asked.since + timeout)
    }

    /// Keys have been made for the account that the device wants.
    pub(super) fn register(&mut self, conn: Conn, keys: Box<[ScramKeys]>, io: &mut Io<'_>) {
        if let Some(account) = self.registering.take() {
            let name = account.clone();
            self.ask(name.as_str(), ToShard::Register { conn, account, keys }, io);
        } else {
            self.redeem(conn, keys, io);
        }
    }

    /// Takes the verdict on an outside login.
    pub(super) fn verified(
        &mut self,
        conn: Conn,
        verdict: Verdict,
        config: &Config,
        io: &mut Io<'_>,
    ) -> Vec<stream::Output> {
        let step = self.outside.as_mut().map(|it| it.verified(verdict, config, io));
        self.admit(conn, step, io)
    }

    fn admit(&mut self, conn: Conn, step: Option<outside::Step>, io: &mut Io<'_>) -> Vec<stream::Output> {
        match step {
            Some(outside::Step::Ask(admission)) => {
                let (account, admission) = (admission.account.clone(), Box::new(admission));
                self.ask(&account, ToShard::Admit { conn, admission }, io);
                Vec::new()
            }
            Some(outside::Step::Done(result)) => {
                self.outside.take_if(|_| result.is_err());
                self.responder.outside_verified(result, io.random)
            }
            None => Vec::new(),
        }
    }

    /// Nobody works on the device's password.
    pub(super) fn password_refused(&mut self, io: &mut Io<'_>) -> Vec<stream::Output> {
        if self.registering.take().is_some() || self.redemption.take().is_some() {
            let text = "too many accounts are being made; try later \
                    (limits.rate.registrations_per_address_per_hour, limits.rate.registrations_per_hour)";
            let error = StanzaError::resource_constraint().with_text(text);
            return self.responder.registered(Err(error), io.random);
        }
        let error = StreamError::resource_constraint()
            .with_text("too many passwords are being verified (limits.edge.passwords_waiting_max)");
        self.responder.error(error, io.random)
    }

    pub(super) fn asks_for_a_session(&self) -> bool {
        self.asked
            .as_ref()
            .is_some_and(|asked| matches!(asked.request, ToShard::Bind { .. } | ToShard::Resume { .. }))
    }

    /// Notes what is waited for now.
    fn note_phase(&mut self, now: Duration) {
        let phase = self.responder.phase();
        if self.phase != phase {
            self.phase = phase;
            self.phase_since = Some(now);
        }
    }

    /// When [`Self::expire`] has something to do next.
    pub(super) fn deadline(&self, conn: Conn, limits: &EdgeLimits) -> Option<Duration> {
        let Some(since) = self.phase_since else {
            // It notes the time.
            return Some(Duration::ZERO);
        };
        let patience = limits.patience.with(self.phase);
        let phase = patience.map(|patience| since + Patience::staggered(patience, conn));
        let expires_at = self.outside.as_ref().and_then(|outside| outside.expiry.deadline());
        let deadlines = phase.into_iter().chain(expires_at);
        deadlines.chain(self.late_at(limits.answer_timeout)).min()
    }

    /// Gives up on a device that takes too long, and on a request that nobody answers: then the device may try again.
    pub(super) fn expire(&mut self, conn: Conn, limits: &EdgeLimits, io: &mut Io<'_>) -> Vec<stream::Output> {
        let since = *self.phase_since.get_or_insert(io.elapsed);
        if self.outside.as_ref().is_some_and(|it| it.expiry.has_passed(io.elapsed)) {
            let error = StreamError::reset().with_text("the login has expired");
            return self.responder.error(error, io.random);
        }
        let patience = limits.patience.with(self.phase);
        let is_over = |patience| io.elapsed.saturating_sub(since) >= Patience::staggered(patience, conn);
        if patience.is_some_and(is_over) {
            io.out.push(Output::TimedOut(self.phase));
            return self.responder.error(StreamError::connection_timeout(), io.random);
        }
        let timeout = limits.answer_timeout;
        if self.asked.is_none() || !self.is_late(timeout, io) {
            return Vec::new();
        }
        if self.asks_for_a_session() {
            // It may yet be carried out: the connection ends, and waits for the answer to give the session back.
            let error = StreamError::internal_server_error().with_text("the account cannot be reached now");
            return self.responder.error(error, io.random);
        }
        match self.asked.take().map(|asked| asked.request) {
            // The stream ends: a late answer could pass for that about another key.
            Some(ToShard::Redeem { .. }) => {
                let error = StreamError::resource_constraint().with_text("the registration cannot be completed now");
                self.responder.error(error, io.random)
            }
            Some(ToShard::Register { .. }) => {
                // It may yet be made. Then the device can log in.
                let error = StanzaError::resource_constraint().with_text("the account cannot be reached now");
                self.responder.registered(Err(error), io.random)
            }
            Some(ToShard::Admit { .. }) => {
                let unanswered = outside::Step::Done(Err(Condition::TemporaryAuthFailure));
                self.admit(conn, Some(unanswered), io)
            }
            Some(ToShard::Token { .. }) => self.responder.token(Err(Condition::TemporaryAuthFailure), io.random),
            _ => self.responder.credentials(Credentials::Unavailable, io.random),
        }
    }
}

impl Connection {
    /// Lets the negotiation take a step and does what comes of it.
    pub(super) fn negotiate(
        &mut self,
        step: impl FnOnce(&mut Negotiating, &mut Io<'_>) -> Vec<stream::Output>,
        io: &mut Io<'_>,
    ) {
        let State::Negotiating(negotiating) = &mut self.state else {
            return;
        };
        for output in step(negotiating, io) {
            match output {
                stream::Output::Send(bytes) => io.bytes.extend_from_slice(&bytes),
                stream::Output::StartTls => io.out.push(Output::StartTls),
                stream::Output::Restart => io.out.push(Output::Restart),
                stream::Output::VerifyPassword(job) => {
                    io.out.push(Output::Password(Box::new(PasswordJob::Verify(job))));
                }
                stream::Output::VerifyOutside(request) => {
                    if let Some(named) = &request.presented.named {
                        negotiating.claims(named, io);
                    }
                    negotiating.outside = Some(Outside::begin(*request, "", negotiating.responder.tls(), io));
                }
                stream::Output::CheckInvitation(token) => negotiating.check_invitation(self.conn, &token, io),
                stream::Output::Register(request) if request.authorization.is_some() => {
                    negotiating.begin_redemption(self.conn, request, &self.config.responder, io);
                }
                stream::Output::Register(request) => {
                    let hashes = self.config.responder.registration.as_deref().unwrap_or_default();
                    let keys = DeriveKeys::new(request.password, hashes, io.random);
                    negotiating.registering = Some(request.account);
                    io.out.push(Output::Register(Box::new(PasswordJob::Derive(keys))));
                }
                stream::Output::AddKeys { account, version, keys } => add_keys(account, version, keys, io),
                stream::Output::Complete {
                    account,
                    version,
                    password,
                    hashes,
                } => {
                    let keys = DeriveKeys::new(password, &hashes, io.random);
                    let missing = MissingKeys { account, version, keys };
                    io.out.push(Output::Complete(Box::new(PasswordJob::Complete(missing))));
                }
                stream::Output::Authenticated { account, mechanism } => {
                    tracing::debug!(%account, %mechanism, "authenticated");
                    let failed = std::mem::take(&mut negotiating.failed);
                    let failed_before = failed.iter().filter(|claimed| **claimed == account).count();
                    io.out.push(Output::Authenticated {
                        mechanism,
                        failed_before: u8::try_from(failed_before).unwrap_or(u8::MAX),
                    });
                }
                stream::Output::NotAuthenticated(condition) => {
                    negotiating.outside = None;
                    let claimed = negotiating.claimed.take();
                    negotiating
                        .failed
                        .extend(claimed.filter(|_| condition == Condition::NotAuthorized));
                    io.out.push(Output::NotAuthenticated(condition));
                }
                stream::Output::AskCredentials(request) => {
                    let account = request.account.clone();
                    negotiating.claims(&account, io);
                    let ask = ToShard::Credentials {
                        conn: self.conn,
                        account: request.account,
                        hash: request.hash,
                    };
                    negotiating.ask(account.as_str(), ask, io);
                }
                stream::Output::Token(request) => {
                    let account = request.account.clone();
                    negotiating.claims(&account, io);
                    let ask = ToShard::Token {
                        conn: self.conn,
                        request: Box::new(request),
                    };
                    negotiating.ask(account.as_str(), ask, io);
                }
                stream::Output::Bind(request) if negotiating.asks_for_mqtt(&request) => {
                    return self.switch_to_mqtt(&request, io);
                }
                stream::Output::Bind(request) => {
                    let account = Box::new(request.jid.bare());
                    let resource = Some(request.jid.resource().into());
                    let ask = ToShard::Bind {
                        conn: self.conn,
                        account,
                        resource,
                        version: request.version,
                        own: request.own,
                        enable: request.enable,
                        carbons: request.carbons,
                        grant: negotiating.outside.as_deref().and_then(Outside::grant),
                        remote: None,
                    };
                    negotiating.ask(request.jid.bare_str(), ask, io);
                }
                stream::Output::Resume(request) => {
                    let account = request.account.clone();
                    let ask = ToShard::Resume {
                        conn: self.conn,
                        account: request.account,
                        version: request.version,
                        previd: request.previd,
                        h: request.h.0,
                        grant: negotiating.outside.as_deref().and_then(Outside::grant),
                        remote: None,
                    };
                    negotiating.ask(account.as_str(), ask, io);
                }
                stream::Output::Close(_) => {
                    io.out.push(Output::Close);
                    if let State::Negotiating(negotiating) = std::mem::replace(&mut self.state, State::Over) {
                        self.leave(negotiating, io);
                    }
                    return;
                }
            }
        }
        if let State::Negotiating(negotiating) = &mut self.state {
            negotiating.note_phase(io.elapsed);
        }
    }

    /// As [`Self::negotiate`], for a step that concerns only the responder.
    pub(super) fn respond(
        &mut self,
        step: impl FnOnce(&mut Responder, &mut dyn Random) -> Vec<stream::Output>,
        io: &mut Io<'_>,
    ) {
        self.negotiate(|negotiating, io| step(&mut negotiating.responder, io.random), io);
    }

    /// The socket is gone, or will be: only a session that may have been bound keeps the connection.
    pub(super) fn leave(&mut self, negotiating: Box<Negotiating>, io: &mut Io<'_>) {
        if negotiating.asks_for_a_session() {
            self.state = State::Leaving(negotiating);
        } else {
            self.forget(io);
        }
    }

    /// The answer to a request for a session comes when nobody is there any more.
    pub(super) fn give_back(&mut self, message: ToEdge, io: &mut Io<'_>) {
        let State::Leaving(negotiating) = &self.state else {
            return;
        };
        let Some(slot) = negotiating.slot() else { return };
        // Of a new session the device has not heard: there is nothing it could resume.
        let is_new = matches!(message, ToEdge::Bound { .. });
        match message {
            ToEdge::Bound {
                result: Ok(binding), ..
            }
            | ToEdge::Resumed {
                result: Ok(binding), ..
            } => {
                let bound = Bound::new(*binding, slot, StreamPrefixes::default(), None, io);
                self.detach(Box::new(bound), is_new, io);
            }
            ToEdge::Bound { .. } | ToEdge::Resumed { .. } => self.forget(io),
            _ => {}
        }
    }

    /// A shard has answered a request of the negotiation.
    pub(super) fn answered(&mut self, message: ToEdge, io: &mut Io<'_>) {
        let State::Negotiating(negotiating) = &mut self.state else {
            return;
        };
        let Some(asked) = negotiating.asked.take() else { return };
        match (asked.request, message) {
            (ToShard::Credentials { .. }, ToEdge::Credentials { credentials, .. }) => {
                self.respond(|responder, random| responder.credentials(*credentials, random), io);
            }
            (ToShard::Token { .. }, ToEdge::Token { result, .. }) => {
                let result = result.map(|granted| *granted);
                self.respond(|responder, random| responder.token(result, random), io);
            }
            (ToShard::Redeem { request, .. }, ToEdge::Redeemed { conn, result }) => {
                self.negotiate(
                    |negotiating, io| negotiating.key_answered(conn, *request, result, io),
                    io,
                );
            }
            (ToShard::Admit { admission, .. }, ToEdge::Admitted { conn, answer })
                if admission.account == answer.account =>
            {
                let step = negotiating.outside.as_mut().map(|it| it.admitted(&answer, io));
                self.negotiate(|negotiating, io| negotiating.admit(conn, step, io), io);
            }
            (ToShard::Register { .. }, ToEdge::Registered { result, .. }) => {
                self.respond(|responder, random| responder.registered(result, random), io);
            }
            (ToShard::Bind { .. }, ToEdge::Bound { result, .. }) => match result {
                Ok(binding) => self.begin(*binding, asked.slot, false, io),
                Err(error) => self.respond(|responder, random| responder.bind_refused(&error, random), io),
            },
            (ToShard::Resume { .. }, ToEdge::Resumed { result, .. }) => match result {
                Ok(binding) => self.begin(*binding, asked.slot, true, io),
                Err(refused) => self.respond(
                    |responder, random| responder.resume_refused(failed(&refused), random),
                    io,
                ),
            },
            // Not the answer to what is asked: it is still awaited.
            (request, _) => negotiating.asked = Some(Asked { request, ..asked }),
        }
    }

    /// A session begins, or goes on.
    fn begin(&mut self, binding: Binding, slot: u16, resumed: bool, io: &mut Io<'_>) {
        let State::Negotiating(negotiating) = std::mem::replace(&mut self.state, State::Over) else {
            return;
        };
        let managed = binding.managed.as_ref();
        let established = if resumed {
            // Frames are counted from the base on; h is how many of those are accepted.
            let handled = binding.accepted.wrapping_sub(managed.map_or(0, |managed| managed.base));
            negotiating
                .responder
                .resumed(&binding.full, sm::Counter(handled as u32))
        } else {
            let enabled = managed.map(|managed| enabled(managed, &self.config));
            negotiating.responder.bound(&binding.full, enabled)
        };
        let Established {
            send,
            prefixes,
            lang,
            inactive,
        } = established;
        io.bytes.extend_from_slice(&send);
        let mut bound = Bound::new(binding, slot, prefixes, lang, io);
        bound.expiry = negotiating.outside.map_or(Expiry::NEVER, |outside| outside.expiry);
        if inactive {
            bound.indicated(self.conn, ClientState::Inactive, io);
        }
        self.state = State::Bound(Box::new(bound));
    }
}

fn failed(refused: &ResumeRefused) -> sm::Failed {
    let condition = Some(refused.error.condition);
    sm::Failed {
        condition,
        h: refused.h.map(sm::Counter),
    }
}
