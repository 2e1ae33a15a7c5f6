//! Outside logins at the edge, for XMPP and MQTT alike: the caller verifies a token, a password or a certificate, the
//! account's shard admits the login, and the connection ends with it (docs/decisions/0036-logins.md).

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Config, Io, Output};
use heronry_broker_engine::identity::{Identity, LoginGrant};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::admission::{Admission, Admitted, Refusal};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{CertifiedName, ChannelBindings, Condition, OutsideMethod, OutsideRequest};

/// A login for the caller to verify.
#[derive(Clone, Debug)]
pub struct Verify {
    /// What the client has sent.
    pub request: OutsideRequest,
    /// The client identifier of MQTT; empty for XMPP.
    pub client: Box<str>,
    /// The names in the client's certificate.
    pub certified: Vec<CertifiedName>,
}

/// A login that the caller has verified.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The account, and on which terms it is entered.
    pub admission: Admission,
    /// What the session gets.
    pub grant: LoginGrant,
    /// The time until the grant expires. An edge has no calendar.
    pub lifetime: Option<Duration>,
}

/// The answer to a [`Verify`]. A refusal is `not-authorized` or `temporary-auth-failure`.
pub type Verdict = Result<Box<Verified>, Condition>;

/// What has become of a verified login.
#[derive(Debug)]
pub struct Judged {
    /// How it was verified.
    pub method: OutsideMethod,
    /// Its account.
    pub account: String,
    /// Absent if it is admitted.
    pub refusal: Option<Refusal>,
}

/// When a login ends, in tenths of a second of [`Io::elapsed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expiry(u32);

/// One outside login, from its verification until it has a session.
pub(super) struct Outside {
    method: OutsideMethod,
    /// The account that a token's user name means, until it is known to be the token's or not to exist.
    named: Option<BareJid>,
    verified: Option<Box<Verified>>,
    pub(super) expiry: Expiry,
}

/// What an outside login needs next.
pub(super) enum Step {
    /// The answer of this account's shard, for [`Outside::admitted`].
    Ask(Admission),
    /// Nothing: this is the answer for the SASL exchange.
    Done(Result<(BareJid, u64), Condition>),
}

impl Expiry {
    pub(super) const NEVER: Self = Self(u32::MAX);

    /// Rounded up: a client that is told that its login has expired would else get in again with the same token.
    pub(super) fn after(lifetime: Option<Duration>, now: Duration) -> Self {
        let tenths = lifetime.map(|lifetime| now.saturating_add(lifetime).as_micros().div_ceil(100_000));
        tenths
            .and_then(|tenths| tenths.try_into().ok())
            .map_or(Self::NEVER, Self)
    }

    pub(super) fn deadline(self) -> Option<Duration> {
        (self != Self::NEVER).then(|| Duration::from_millis(100) * self.0)
    }

    pub(super) fn has_passed(self, now: Duration) -> bool {
        self.deadline().is_some_and(|deadline| now >= deadline)
    }
}

impl Outside {
    /// Has the caller verify the request.
    pub(super) fn begin(
        request: OutsideRequest,
        client: &str,
        tls: Option<&ChannelBindings>,
        io: &mut Io<'_>,
    ) -> Box<Self> {
        let method = request.method;
        let named = request.presented.named.clone();
        Self::verify(request, client, tls, io);
        Box::new(Self {
            method,
            named: named.filter(|_| method == OutsideMethod::Token),
            verified: None,
            expiry: Expiry::NEVER,
        })
    }

    /// As [`Self::begin`], for a client that is admitted already.
    pub(super) fn verify(request: OutsideRequest, client: &str, tls: Option<&ChannelBindings>, io: &mut Io<'_>) {
        io.out.push(Output::Verify(Box::new(Verify {
            request,
            client: client.into(),
            certified: tls.map(|tls| tls.certified().to_vec()).unwrap_or_default(),
        })));
    }

    /// What the session gets. A certificate may give nothing; a grant of the others also says that the client has not
    /// proven the account's password.
    pub(super) fn grant(&self) -> Option<Box<LoginGrant>> {
        let grant = &self.verified.as_ref()?.grant;
        (self.method != OutsideMethod::Certificate || *grant != LoginGrant::default()).then(|| Box::new(grant.clone()))
    }

    /// Takes the caller's verdict.
    pub(super) fn verified(&mut self, verdict: Verdict, config: &Config, io: &mut Io<'_>) -> Step {
        let verified = match verdict {
            Ok(verified) => self.verified.insert(verified),
            Err(condition) => return Step::Done(Err(condition)),
        };
        self.expiry = Expiry::after(verified.lifetime, io.elapsed);
        self.named.take_if(|named| named.as_str() == verified.admission.account);
        if config.responder.feature_level.load(Ordering::Relaxed) < levels::OUTSIDE_LOGINS {
            return self.done(Err(Refusal::Unavailable), io);
        }
        self.ask()
    }

    /// Takes the answer to [`Step::Ask`].
    pub(super) fn admitted(&mut self, answer: &Admitted, io: &mut Io<'_>) -> Step {
        match (self.named.take(), answer.result()) {
            (Some(_), Err(Refusal::UnknownAccount)) => self.ask(),
            (None, result) | (_, result @ Err(Refusal::Unavailable)) => self.done(result, io),
            (Some(_), _) => self.done(Err(Refusal::OtherAccount), io),
        }
    }

    /// Clients send any user name with a token, such as `jwt`. It only must not be that of another account, which is
    /// asked first.
    fn ask(&self) -> Step {
        match (&self.named, &self.verified) {
            (Some(named), _) => Step::Ask(Admission {
                account: named.to_string(),
                enters_admins: true,
                ..Admission::default()
            }),
            (None, Some(verified)) => Step::Ask(Admission {
                given: Some(Box::new(Identity {
                    roles: verified.grant.identity.roles.clone(),
                    ..Identity::default()
                })),
                ..verified.admission.clone()
            }),
            (None, None) => Step::Done(Err(Condition::TemporaryAuthFailure)),
        }
    }

    fn done(&self, result: Result<u64, Refusal>, io: &mut Io<'_>) -> Step {
        let account = self.verified.as_ref().map_or("", |it| &it.admission.account);
        io.out.push(Output::Judged(Box::new(Judged {
            method: self.method,
            account: account.to_owned(),
            refusal: result.err(),
        })));
        Step::Done(match (BareJid::parse(account), result) {
            (Ok(account), Ok(version)) => Ok((account, version)),
            (_, Err(Refusal::Unavailable)) => Err(Condition::TemporaryAuthFailure),
            _ => Err(Condition::NotAuthorized),
        })
    }
}
