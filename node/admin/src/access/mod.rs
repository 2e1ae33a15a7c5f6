//! Access to the admin port: which caller a request's token, key or cookie stands for (`docs/access/admin-access.md`).
//!
//! The token is compared here, so it works whatever state the cluster is in. Keys and sessions are rows of the first
//! shard, whose leader is asked for each request.

mod cookies;
mod guesses;
mod keys;
mod provider;
mod secret;
mod sessions;

use std::time::Duration;

use axum::http::{header, request::Parts};
use heronry_broker::{
    admin_access::{AccessAnswer, AccessRequest, AccessStep, Credential, Proof, owner_id},
    policy::FIRST_SHARD,
    shard::{Administer, Administered},
};
use heronry_node_control::{BrokerError, patience::patiently_until};
use heronry_node_login::OidcProvider;
use heronry_node_telemetry::OPERATOR;
use tokio::time::Instant;
use tonic::Status;

pub use self::sessions::LINK_LIFETIME;
pub(super) use self::sessions::Session;
use self::{
    guesses::Guesses,
    secret::{Kind, Secret},
    sessions::LocalSessions,
};
use super::{Caller, Role, Token, http::Shared, metrics, service::AdminService};

/// How long a request waits for the first shard: longer than a failover takes.
const PATIENCE: Duration = Duration::from_secs(6);

/// After this time a request that is still arriving has its caller checked again.
pub(super) const RECHECK_AFTER: Duration = Duration::from_secs(1);

/// What a node holds to recognize callers.
#[derive(Default)]
pub(super) struct Access {
    /// `None` in a service that only this process calls.
    token: Option<Token>,
    provider: Option<OidcProvider>,
    guesses: Guesses,
    local: LocalSessions,
}

impl Access {
    pub(super) fn new(token: Token, provider: Option<OidcProvider>) -> Self {
        Self {
            token: Some(token),
            provider,
            ..Self::default()
        }
    }
}

impl Shared {
    /// The service for the caller of a request.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` without valid credentials, `PERMISSION_DENIED` for a forged request of a browser,
    /// `RESOURCE_EXHAUSTED` after too many wrong guesses, and `UNAVAILABLE` when a key cannot be checked now.
    pub(super) async fn service_for(&self, head: &Parts) -> Result<AdminService, Status> {
        let session = self.service.session_of(head).await?;
        Ok(self.service.for_caller(session.caller))
    }

    /// As [`Self::service_for`], if the caller has the role for the whole cluster or, with `checks_domain`, for any domain.
    pub(super) async fn admit(&self, head: &Parts, role: Role, checks_domain: bool) -> Result<AdminService, Status> {
        let admin = self.service_for(head).await?;
        match checks_domain {
            true => admin.caller().require_role(role)?,
            false => admin.caller().require(role, None)?,
        }
        Ok(admin)
    }
}

impl AdminService {
    /// The rights of a request by its header `Authorization`, or else by its cookie. Errors are those of
    /// [`Shared::service_for`].
    pub(super) async fn session_of(&self, head: &Parts) -> Result<Session, Status> {
        if let Some(shown) = bearer(head) {
            return Session::of(&self.holder_of(shown, head).await?, None);
        }
        let Some(cookie) = cookies::read(head, cookies::SESSION) else {
            return Err(refused(
                "the header `Authorization: Bearer` with the token or a key is needed",
            ));
        };
        cookies::refuse_forgery(head, cookie)?;
        // Nobody types a cookie, so it is no guess, and a guesser at the same address ends no session.
        let found = match Secret::proof_of(Kind::Session, cookie) {
            Some(proof) => self.find_session(proof).await?,
            None => None,
        };
        let found = found.ok_or_else(|| refused("the session has ended: log in again"))?;
        Session::of(&found, Some(cookie))
    }

    /// The rights of the token or a key, as a session of it would have them.
    async fn holder_of(&self, shown: &str, head: &Parts) -> Result<Credential, Status> {
        let Access { token, guesses, .. } = self.access();
        if let Some(token) = token.as_ref().filter(|token| token.is(shown)) {
            // A guess that has hit must not be told from one that has missed.
            if token.can_be_guessed() {
                guesses.admit(head, None)?;
            }
            return Ok(token_holder());
        }
        let key = self.recognize(Kind::Key, shown, head).await?;
        let key = key.ok_or_else(|| refused("that is neither the token of this node nor a valid key"))?;
        Ok(Credential {
            name: keys::caller_name(&key.name, &key.domain),
            key_hash: Some(key.proof.hash.clone()),
            ..key
        })
    }

    /// What a key or a link stands for. One that stands for nothing counts as a guess.
    async fn recognize(&self, kind: Kind, shown: &str, head: &Parts) -> Result<Option<Credential>, Status> {
        let guesses = &self.access().guesses;
        guesses.admit(head, Some(shown))?;
        let found = match Secret::proof_of(kind, shown) {
            Some(proof) if kind == Kind::Key => self.find(AccessStep::FindKey(proof), PATIENCE).await?,
            Some(proof) => self.find_session(proof).await?,
            None => None,
        };
        guesses.note(head, shown, found.is_some());
        Ok(found)
    }

    /// Below feature level 13 there is nothing to find.
    async fn find(&self, step: AccessStep, patience: Duration) -> Result<Option<Credential>, Status> {
        match self.ask_about_access(step, patience).await {
            Ok(mut answer) => Ok(answer.credentials.pop()),
            Err(BrokerError::Refused(_)) => Ok(None),
            Err(error) => Err(Status::unavailable(format!(
                "keys and sessions cannot be checked now, but the token can: {error}"
            ))),
        }
    }

    /// Has the first shard take a step, which is repeated for so long while that is unavailable.
    pub(super) async fn ask_about_access(
        &self,
        step: AccessStep,
        patience: Duration,
    ) -> Result<AccessAnswer, BrokerError> {
        let request = Administer::Access(Box::new(AccessRequest { step: Some(step) }));
        let ask = || self.broker().ask_shard(FIRST_SHARD, request.clone());
        match patiently_until(Instant::now() + patience, ask).await? {
            Administered::Access(answer) => match answer.refusal {
                Some(sentence) => Err(BrokerError::Refused(sentence)),
                None => Ok(*answer),
            },
            _ => Err(BrokerError::Failed("the shard has not answered about keys".to_owned())),
        }
    }
}

/// The token, key or cookie by which the caller of a request is recognized.
pub(super) fn shown_secret(head: &Parts) -> Option<&str> {
    bearer(head).or_else(|| cookies::read(head, cookies::SESSION))
}

/// The secret in the header `Authorization`. A proxy in front may have put another scheme there for itself.
fn bearer(head: &Parts) -> Option<&str> {
    let (scheme, secret) = head
        .headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// The rights of the token. Its owner has the empty name, which no key can have.
fn token_holder() -> Credential {
    rights(owner_id("", ""), OPERATOR, Role::Administrator, "")
}

fn rights(owner: Vec<u8>, name: &str, role: Role, domain: &str) -> Credential {
    Credential {
        proof: Proof {
            owner,
            hash: Vec::new(),
        },
        name: name.to_owned(),
        role: role.name().to_owned(),
        domain: domain.to_owned(),
        ..Credential::default()
    }
}

fn caller_of(credential: &Credential) -> Result<Caller, Status> {
    Ok(Caller {
        name: credential.name.clone(),
        role: credential.role.parse().map_err(Status::permission_denied)?,
        domain: Some(credential.domain.clone()).filter(|domain| !domain.is_empty()),
    })
}

fn refused(sentence: &str) -> Status {
    metrics::refused("token");
    Status::unauthenticated(sentence)
}
