//! Verification of tokens, and of passwords by the HTTP hook (docs/access/logins.md). The broker's edge asks, and the account's
//! shard admits what is verified here.

mod hook;
mod http;
mod jwt;
mod oidc;
pub mod report;
#[cfg(test)]
mod testing;

use std::{borrow::Cow, net::IpAddr, time::Duration};

use heronry_broker::{
    edge::{Verdict, Verified, Verify},
    identity::{Identity, LoginGrant, NameError, account_of, local_account, spelling},
    link::admission::Admission,
};
use heronry_node_clock::unix_time;
use heronry_node_config::{Config, StartError};
use heronry_xmpp::sasl::{Condition, OutsideMethod};

pub use self::oidc::{OidcLogin, OidcProvider};
use self::{hook::Hook, jwt::Tokens};

/// The verifiers that are configured.
pub struct Verifier {
    tokens: Option<Tokens>,
    hook: Option<Hook>,
}

/// A login, with what only the node knows of its connection.
pub struct Attempt {
    /// The credentials that the client has shown.
    pub login: Verify,
    /// The client's IP address.
    pub address: IpAddr,
    /// The name of its protocol.
    pub protocol: &'static str,
}

/// Why a login is not verified.
#[derive(Debug)]
struct Refusal {
    /// The name for metrics and logs.
    outcome: &'static str,
    /// A sentence for the operator, without secrets.
    why: Cow<'static, str>,
}

impl Verifier {
    /// Reads the files that the configuration names, and asks nobody.
    ///
    /// # Errors
    /// One of those files cannot be used.
    pub fn new(config: &Config) -> Result<Self, StartError> {
        let first_domain = config.domains.first().map_or("", String::as_str);
        Ok(Self {
            tokens: Tokens::new(&config.auth.jwt, first_domain)?,
            hook: Hook::new(&config.auth.http, first_domain)?,
        })
    }

    /// Verifies a login in bounded time, and reports a refusal, whose sentence `explain` gets.
    pub async fn verify(&self, attempt: &Attempt, explain: impl FnOnce(&str)) -> Verdict {
        let request = &attempt.login.request;
        // A token of our issuer is a secret that the hook must not learn, also when it was refused.
        let is_token = || {
            self.tokens
                .as_ref()
                .is_some_and(|it| it.is_of_issuer(request.presented.expose()))
        };
        let verified = match (request.method, &self.tokens, &self.hook) {
            (OutsideMethod::Token, Some(tokens), _) => tokens.verify(request.presented.expose()).await,
            (OutsideMethod::Password, _, Some(hook)) if hook.judges(attempt) && !is_token() => {
                hook.verify(attempt).await
            }
            _ => return Err(Condition::NotAuthorized),
        };
        verified.map(Box::new).map_err(|refusal| {
            report::refused(attempt, &refusal);
            explain(&refusal.why);
            match refusal.outcome {
                Refusal::UNAVAILABLE => Condition::TemporaryAuthFailure,
                _ => Condition::NotAuthorized,
            }
        })
    }
}

impl Refusal {
    const UNAVAILABLE: &str = "unavailable";

    fn new(outcome: &'static str, why: impl Into<Cow<'static, str>>) -> Self {
        let why = why.into();
        Self { outcome, why }
    }

    /// The client is to try again.
    fn unavailable(why: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::UNAVAILABLE, why)
    }
}

/// The admission of a name to `domain`, on the strictest terms. An address of another domain is a name as any other, so
/// nobody leads out of the domain.
fn named(name: &str, domain: &str) -> Result<Admission, NameError> {
    // These would be taken off, and the name would become another user's.
    if name.trim() != name || name.contains(heronry_xmpp::typed::is_invisible) {
        return Err(NameError::Forbidden);
    }
    let is_here = account_of(name, domain).is_ok_and(|account| account.domain() == domain);
    let local = name
        .rsplit_once('@')
        .filter(|_| is_here)
        .map_or(name, |(local, _)| local);
    let account = local_account(local, domain)?;
    Ok(Admission {
        account: account.to_string(),
        name: spelling(local, &account),
        ..Admission::default()
    })
}

/// A login that ends at `expiry`, since 1970 as `now` is.
fn verified(admission: Admission, identity: Identity, expiry: Option<Duration>, now: Duration) -> Verified {
    let expires_at = expiry.map(|expiry| expiry.as_micros().try_into().unwrap_or(u64::MAX));
    Verified {
        admission,
        grant: LoginGrant { identity, expires_at },
        lifetime: expiry.map(|expiry| expiry.saturating_sub(now)),
    }
}
