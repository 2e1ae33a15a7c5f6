//! JSON Web Tokens (RFC 7519) of one issuer, verified as RFC 8725 advises.

mod claims;
mod key_ring;
mod keys;
mod signatures;
#[cfg(test)]
mod tests;

use std::{sync::Once, time::Duration};

use heronry_broker::{edge::Verified, link::admission::Admission};
use heronry_node_config::{Jwt, StartError, TOKEN_BYTES_MAX};
use jsonwebtoken::{AlgorithmFamily, Header, Validation, dangerous::insecure_decode_claims, errors::ErrorKind};
use serde_json::{Map, Value};
use tokio::{sync::Semaphore, time::Instant};

pub(super) use self::{
    claims::Claims,
    key_ring::{endpoint_of, provider_metadata},
};
use self::{key_ring::KeyRing, keys::Key};
use super::{Refusal, named, unix_time, verified};

/// Logins that wait for keys. Full: "try again".
const WAITING_MAX: usize = 4096;

/// The verifier of tokens.
pub(super) struct Tokens {
    config: Jwt,
    issuer: String,
    domain: String,
    keys: KeyRing,
    waiting: Semaphore,
    split_warning: Once,
}

impl Tokens {
    /// `None` if no issuer is configured.
    pub(super) fn new(config: &Jwt, first_domain: &str) -> Result<Option<Self>, StartError> {
        let issuer = config.issuer.as_deref();
        issuer.map(|it| Self::of_issuer(config, it, first_domain)).transpose()
    }

    pub(super) fn of_issuer(config: &Jwt, issuer: &str, first_domain: &str) -> Result<Self, StartError> {
        signatures::install();
        if config.audience.as_deref() == Some("account") {
            tracing::warn!(
                "auth.jwt.audience is `account`, which Keycloak writes into the tokens of all clients of a realm"
            );
        }
        Ok(Self {
            config: config.clone(),
            issuer: issuer.to_owned(),
            domain: config.domain.as_deref().unwrap_or(first_domain).to_owned(),
            keys: KeyRing::new(config, issuer)?,
            waiting: Semaphore::new(WAITING_MAX),
            split_warning: Once::new(),
        })
    }

    pub(super) async fn verify(&self, token: &[u8]) -> Result<Verified, Refusal> {
        let claims = self.claims(token).await?;
        self.login(&claims, unix_time())
    }

    /// The claims of a token that the issuer has signed for our audience. Its times are not checked yet.
    pub(super) async fn claims(&self, token: &[u8]) -> Result<Claims, Refusal> {
        let (token, since) = (token.trim_ascii(), Instant::now());
        let header = self.header(token)?;
        let mut claims = self.decode(token, &header, &self.keys.current().await)?;
        if claims.is_none() {
            let busy = |_| Refusal::unavailable("too many logins wait for keys");
            let _waiting = self.waiting.try_acquire().map_err(busy)?;
            let keys = self.keys.renewed(since).await;
            let keys = keys.map_err(|why| Refusal::unavailable(format!("the keys cannot be loaded: {why}")))?;
            claims = self.decode(token, &header, &keys)?;
        }
        claims.ok_or_else(|| {
            let (algorithm, id) = (header.alg, header.kid.as_deref().unwrap_or("none"));
            let why = format!("no key of the issuer has signed the token (alg {algorithm:?}, kid {id})");
            Refusal::new("bad-signature", why)
        })
    }

    /// Whether a secret is a token that names the issuer, valid or not.
    pub(super) fn is_of_issuer(&self, secret: &[u8]) -> bool {
        let claims = insecure_decode_claims::<Map<String, Value>>(secret.trim_ascii());
        claims.is_ok_and(|claims| claims.get("iss").and_then(Value::as_str) == Some(self.issuer.as_str()))
    }

    /// The header of a token that may be the issuer's. No other token makes keys load, or waits for them.
    fn header(&self, token: &[u8]) -> Result<Header, Refusal> {
        if token.len() > TOKEN_BYTES_MAX {
            let why = format!("the token has more than {TOKEN_BYTES_MAX} bytes");
            return Err(Refusal::new("malformed", why));
        }
        let claims = insecure_decode_claims::<Map<String, Value>>(token);
        let claims = claims.map_err(|_| Refusal::new("malformed", "the token's claims are no JSON object"))?;
        let issuer = claims.get("iss").unwrap_or(&Value::Null);
        if *issuer != self.issuer {
            return Err(Refusal::new("wrong-issuer", format!("auth.jwt.issuer is not {issuer}")));
        }
        let header = jsonwebtoken::decode_header(token).ok();
        let why = "the token's alg is none of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and EdDSA";
        header
            .filter(|header| header.alg.family() != AlgorithmFamily::Hmac)
            .ok_or_else(|| Refusal::new("bad-algorithm", why))
    }

    /// The claims of a token for our audience; `None` if none of these keys has signed it.
    fn decode(&self, token: &[u8], header: &Header, keys: &[Key]) -> Result<Option<Claims>, Refusal> {
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "exp"]);
        validation.set_issuer(&[&self.issuer]);
        validation.validate_aud = false;
        // The library has one leeway for all times, and does not look at `iat`.
        validation.validate_exp = false;
        for key in keys.iter().filter(|key| key.fits(header)) {
            let error = match jsonwebtoken::decode(token, &key.public, &validation) {
                Ok(decoded) => return self.for_audience(Claims::new(decoded.claims)).map(Some),
                Err(error) => error.into_kind(),
            };
            return Err(match error {
                ErrorKind::InvalidSignature => continue,
                ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
                    Refusal::new("bad-claim", format!("the token has no valid {name}"))
                }
                _ => Refusal::new("malformed", "the token is damaged, or needs an extension"),
            });
        }
        Ok(None)
    }

    fn for_audience(&self, claims: Claims) -> Result<Claims, Refusal> {
        let (name, ours) = (&self.config.audience_claim, self.config.audience.as_ref());
        match claims.texts(name) {
            all if all.is_empty() => Err(Refusal::new("bad-claim", format!("the token has no valid {name}"))),
            all if ours.is_some_and(|ours| all.contains(ours)) => Ok(claims),
            _ => Err(Refusal::new(
                "wrong-audience",
                format!("the token's {name} lacks auth.jwt.audience"),
            )),
        }
    }

    fn login(&self, claims: &Claims, now: Duration) -> Result<Verified, Refusal> {
        let config = &self.config;
        let expiry = claims.expiry(now, config.leeway)?;
        if claims.is_unverified(&config.account_claim) {
            let why = format!(
                "the issuer has not verified {} (auth.jwt.account_claim)",
                config.account_claim
            );
            return Err(Refusal::new("bad-claim", why));
        }
        if let (None, Some(claim)) = (config.split_roles, claims.ambiguous(config)) {
            self.split_warning.call_once(|| {
                tracing::warn!(claim, "a token's text is split into several roles: set auth.jwt.split_roles to false, or to true if that is meant");
            });
        }
        let name = claims.text(&config.account_claim).unwrap_or_default();
        let admission = named(&name, &self.domain).map_err(|problem| {
            let why = format!(
                "{} names no account (auth.jwt.account_claim): {problem}",
                config.account_claim
            );
            Refusal::new("bad-claim", why)
        })?;
        let admission = Admission {
            creates: config.create_accounts,
            enters_admins: config.allow_admins,
            enters_passwords: config.allow_password_accounts,
            ..admission
        };
        Ok(verified(admission, claims.identity(config)?, Some(expiry), now))
    }
}
