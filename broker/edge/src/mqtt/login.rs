//! Login: CONNECT is checked, and its password, its token or the client certificate is verified as SASL PLAIN or
//! EXTERNAL would be.

mod anonymous;

use std::sync::atomic::Ordering;
use std::time::Duration;

use heronry_mqtt::{Connect, Dialect, Error, Frame, Packet, Reason, Version};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{
    ChannelBindings, Condition, Credentials, Mechanism, OutsideMethods, PasswordJob, PasswordVerdict, Presented,
    ServerExchange, ServerStep, is_jwt,
};
use heronry_xmpp::stream::NegotiationPhase;

use super::gateway::Proven;
use super::renewal::{Enhanced, Tenure, UNDECIDED};
use super::{Context, Listener, UNREACHABLE, session::Session, translate::Terms};
use crate::outside;
use crate::outside::{Expiry, Outside, Verdict};
use crate::{EdgeLimits, Io, Output, Patience};
use heronry_broker_engine::link::admission::Admitted;
use heronry_broker_engine::link::mqtt::ANONYMOUS;
use heronry_broker_engine::link::{Conn, ToShard};

const WRONG_CREDENTIALS: Error = Error::new(Reason::BAD_USER_NAME_OR_PASSWORD, "wrong user name or password");
const NO_CREDENTIALS: Error = Error::new(
    Reason::NOT_AUTHORIZED,
    "log in with the user name and password of an account, or with its certificate",
);

/// A connection whose client is not authenticated.
pub(super) struct Login {
    tls: ChannelBindings,
    /// When the wait for CONNECT, or for a shard, began.
    since: Duration,
    /// From CONNECT on.
    attempt: Option<(ServerExchange, Terms)>,
    /// The request that a shard has not answered, and the slot that it is about.
    asked: Option<(ToShard, u16)>,
    /// The outside login that is being judged.
    outside: Option<Box<Outside>>,
    pub(super) listener: Listener,
    /// The CONNECT that is anonymous unless the shard knows its user name.
    undecided: Option<Box<Connect>>,
    /// The login of a gateway, whose CONNECT has no credentials.
    pub(super) proven: Option<Box<Proven>>,
}

impl Login {
    pub(super) fn new(tls: Option<ChannelBindings>, now: Duration) -> Self {
        Self {
            tls: tls.unwrap_or_else(ChannelBindings::none),
            since: now,
            attempt: None,
            asked: None,
            outside: None,
            listener: Listener::default(),
            undecided: None,
            proven: None,
        }
    }

    /// What follows CONNECT is not read before CONNACK (§3.1.4).
    pub(super) fn wants_input(&self) -> bool {
        self.attempt.is_none()
    }

    pub(super) fn slot(&self) -> Option<u16> {
        self.asked.as_ref().map(|(_, slot)| *slot)
    }

    pub(super) fn connect(&mut self, frame: Frame, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        // Clients of other versions understand the refusal of 3.1.1.
        cx.writer.begin(Version::of_connect(&frame).unwrap_or(Version::V3_1_1));
        cx.writer.dialect = Dialect::of_connect(&frame);
        let Packet::Connect(mut connect) = cx.decode(frame)? else {
            return Err(Error::protocol("the first packet is not CONNECT"));
        };
        if self.listener.is_by_certificate {
            (connect.username, connect.password) = (None, None);
        }
        // The device SDKs of AWS describe themselves after the user name, or in its place.
        if let Some((name, _)) = connect
            .username
            .as_ref()
            .and_then(|name| name.as_str().split_once("?SDK="))
        {
            connect.username = (!name.is_empty()).then(|| name.into());
        }
        let (name, responder) = (connect.username.as_ref(), &cx.config.edge.responder);
        let named = name.map(|name| {
            self.listener
                .account(name.as_str(), responder)
                .map_or_else(|| name.as_str().into(), |it| it.to_string())
        });
        let named = self.proven.as_ref().map(|it| it.account.to_string()).or(named);
        cx.io.out.push(Output::Claims {
            account: named.unwrap_or_default().into(),
            client: connect.client_id.as_str().into(),
        });
        let mut terms = Terms::of(&connect, &cx.config.limits, cx.io)?;
        cx.writer.bytes_max = terms.packet_bytes_max;
        cx.writer.takes_reasons = terms.takes_reasons;
        if responder.feature_level.load(Ordering::Relaxed) < heronry_broker_engine::levels::MQTT {
            return Err(Error::new(
                Reason::SERVER_UNAVAILABLE,
                "the cluster's feature level is too low for MQTT",
            ));
        }
        if let Some(proven) = self.proven.take() {
            return proven.open(terms, cx).map(Some);
        }
        if responder.added_domains.is_incomplete() && self.is_of_unknown_domain(&connect, cx) {
            return Err(UNDECIDED);
        }
        let enhanced = Enhanced::of(&connect.properties);
        enhanced.check(responder.outside.tokens && !self.listener.is_by_certificate)?;
        if let Some(method) = enhanced.method {
            let token = enhanced.data.or_else(|| connect.password.take());
            connect.password = Some(token.filter(|token| is_jwt(token)).ok_or(WRONG_CREDENTIALS)?);
            terms.authenticates_by(method);
            return self.begin(&connect, terms, cx);
        }
        if self.may_be_anonymous(&connect, cx) {
            let named = name.and_then(|name| self.listener.account(name.as_str(), responder));
            return self.begin_anonymous(connect, named, terms, cx);
        }
        self.begin(&connect, terms, cx)
    }

    fn begin(&mut self, connect: &Connect, terms: Terms, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        let (exchange, step) = self.exchange(connect, cx)?;
        self.attempt = Some((exchange, terms));
        self.take(step, cx)
    }

    /// The SASL exchange that stands for this CONNECT, and its first step. A password goes before a certificate.
    fn exchange(&self, connect: &Connect, cx: &mut Context<'_, '_>) -> Result<(ServerExchange, ServerStep), Error> {
        let responder = &cx.config.edge.responder;
        let outside = responder.outside_now();
        let name = connect.username.as_ref().map_or("", |name| name.as_str());
        let named = self.listener.account(name, responder);
        let password = connect.password.as_deref().filter(|password| !password.is_empty());
        if let Some(password) = password.filter(|_| !name.is_empty() || outside.tokens || outside.passwords) {
            let exchange = ServerExchange::new(Mechanism::Plain, "", ChannelBindings::none());
            let methods = if has_wildcard(connect) {
                OutsideMethods::default()
            } else {
                outside
            };
            let mut exchange = exchange.with_outside(methods, None);
            let step = exchange.log_in(Presented::new(name, named, password));
            return Ok((exchange, step));
        }
        if named.is_none() && !name.is_empty() {
            return Err(WRONG_CREDENTIALS);
        }
        let mut certified = self.certified(cx);
        certified.retain(|account| named.as_ref().is_none_or(|named| named == account));
        certified.dedup();
        let [account] = &certified[..] else {
            return Err(NO_CREDENTIALS);
        };
        let exchange = ServerExchange::new(Mechanism::External, account.domain(), self.tls.clone());
        let mut exchange = exchange.with_outside(outside, None);
        let step = exchange.receive(account.as_str().as_bytes(), cx.io.random);
        Ok((exchange, step))
    }

    /// Whether the user name, the listener or the certificate means a domain that is not served.
    fn is_of_unknown_domain(&self, connect: &Connect, cx: &Context<'_, '_>) -> bool {
        let name = connect.username.as_ref().filter(|name| !name.is_empty());
        let name = name.map_or(ANONYMOUS, |name| name.as_str());
        self.listener.account(name, &cx.config.edge.responder).is_none()
            || self.certified(cx).len() < self.tls.all_accounts().len()
    }

    /// The accounts that the client's certificate names.
    fn certified(&self, cx: &Context<'_, '_>) -> Vec<BareJid> {
        let mut accounts = self.tls.all_accounts();
        accounts.retain(|account| cx.config.edge.responder.served(account.domain()).is_some());
        accounts
    }

    fn ask(&mut self, account: &str, request: ToShard, cx: &mut Context<'_, '_>) {
        self.asked = Some((request, heronry_xmpp::jid::slot(account)));
        self.ask_anew(cx);
    }

    pub(super) fn ask_anew(&mut self, cx: &mut Context<'_, '_>) {
        self.since = cx.io.elapsed;
        self.ask_again(cx);
    }

    pub(super) fn ask_again(&self, cx: &mut Context<'_, '_>) {
        if let Some((request, slot)) = self.asked.clone() {
            cx.send(slot, request);
        }
    }

    pub(super) fn verified(&mut self, verdict: Verdict, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        let outside = self.outside.as_mut().ok_or(WRONG_CREDENTIALS)?;
        let step = outside.verified(verdict, &cx.config.edge, cx.io);
        self.admit(step, cx)
    }

    pub(super) fn admitted(&mut self, answer: &Admitted, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        if let Some(connect) = self.undecided.take() {
            return self.decide_anonymous(&connect, answer, cx);
        }
        let is_answered = |(request, _): &mut (ToShard, u16)| match request {
            ToShard::Admit { admission, .. } => admission.account == answer.account,
            _ => false,
        };
        let (Some(_), Some(outside)) = (self.asked.take_if(is_answered), &mut self.outside) else {
            return Ok(None);
        };
        let step = outside.admitted(answer, cx.io);
        self.admit(step, cx)
    }

    fn admit(&mut self, step: outside::Step, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        match step {
            outside::Step::Ask(admission) => {
                let (conn, account, admission) = (cx.conn, admission.account.clone(), Box::new(admission));
                self.ask(&account, ToShard::Admit { conn, admission }, cx);
                Ok(None)
            }
            outside::Step::Done(result) => {
                self.outside.take_if(|_| result.is_err());
                let (exchange, _) = self.attempt.as_mut().ok_or(WRONG_CREDENTIALS)?;
                let step = exchange.outside_verified(result);
                self.take(step, cx)
            }
        }
    }

    pub(super) fn credentials(
        &mut self,
        credentials: Credentials,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Session>, Error> {
        let is_answered = |(request, _): &mut (ToShard, u16)| matches!(request, ToShard::Credentials { .. });
        let (Some(_), Some((exchange, _))) = (self.asked.take_if(is_answered), &mut self.attempt) else {
            return Ok(None);
        };
        let step = exchange.credentials(credentials, &cx.config.edge.responder.unknown_users);
        self.take(step, cx)
    }

    pub(super) fn password_verified(
        &mut self,
        verdict: PasswordVerdict,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Session>, Error> {
        let (exchange, _) = self.attempt.as_mut().ok_or(WRONG_CREDENTIALS)?;
        let step = exchange.password_verified(verdict);
        self.take(step, cx)
    }

    fn take(&mut self, step: ServerStep, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        match step {
            ServerStep::AskCredentials(request) => {
                let (conn, account, hash) = (cx.conn, request.account.clone(), None);
                self.ask(
                    request.account.as_str(),
                    ToShard::Credentials { conn, account, hash },
                    cx,
                );
            }
            ServerStep::VerifyOutside(request) => {
                let client = self.attempt.as_ref().map_or("", |(_, terms)| terms.own_client_id());
                self.outside = Some(Outside::begin(*request, client, Some(&self.tls), cx.io));
            }
            ServerStep::VerifyPassword(job) => cx.io.out.push(Output::Password(Box::new(PasswordJob::Verify(job)))),
            ServerStep::Success { account, version, .. } => {
                let (exchange, mut terms) = self.attempt.take().ok_or(WRONG_CREDENTIALS)?;
                cx.io.out.push(Output::Authenticated {
                    mechanism: exchange.mechanism(),
                    failed_before: 0,
                });
                terms.request.version = version;
                terms.request.grant = self.outside.as_deref().and_then(Outside::grant);
                let expiry = self.outside.as_ref().map_or(Expiry::NEVER, |outside| outside.expiry);
                terms.tenure = Tenure::of(expiry, terms.method.take());
                return Session::open(&account, terms, cx).map(Some);
            }
            ServerStep::Failure(failure) => {
                cx.io.out.push(Output::NotAuthenticated(failure.condition));
                return Err(match failure.condition {
                    Condition::TemporaryAuthFailure => UNDECIDED,
                    _ => WRONG_CREDENTIALS,
                });
            }
            // Neither mechanism has these.
            ServerStep::Challenge(_) | ServerStep::VerifyToken { .. } => return Err(WRONG_CREDENTIALS),
        }
        Ok(None)
    }

    pub(super) fn deadline(&self, conn: Conn, limits: &EdgeLimits) -> Option<Duration> {
        if self.wants_input() {
            return Some(self.since + Patience::staggered(limits.patience.header, conn));
        }
        self.asked.as_ref().map(|_| self.since + limits.answer_timeout)
    }

    /// Why the connection ends at [`Self::deadline`].
    pub(super) fn timed_out(&self, io: &mut Io<'_>) -> Error {
        if !self.wants_input() {
            return UNREACHABLE;
        }
        io.out.push(Output::TimedOut(NegotiationPhase::Header));
        Error::protocol("CONNECT did not come in time")
    }
}

/// Whether the user name has `#` or `+`. Such a name takes no token and no hook, and is not anonymous.
fn has_wildcard(connect: &Connect) -> bool {
    let name = connect.username.as_ref();
    name.is_some_and(|name| name.as_str().contains(['#', '+']))
}
