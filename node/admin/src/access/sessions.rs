//! Sessions of the console, and the one-time links that begin one.
//!
//! They are rows of the first shard, and so valid at every node. The console is needed most while that shard is down,
//! so a node also keeps in memory those that it has made for the token.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::http::{HeaderMap, request::Parts};
use heronry_broker::admin_access::{AccessStep, Credential, Opening, Proof, SESSIONS_MAX};
use heronry_node_clock::{micros, unix_micros};
use heronry_node_control::BrokerError;
use heronry_proto::admin::ConsoleLinkReply;
use tonic::Status;

use super::{
    PATIENCE, bearer, caller_of, cookies, refused,
    secret::{Kind, Secret},
    token_holder,
};
use crate::{Caller, service::AdminService};

/// How long a link waits to be opened.
pub const LINK_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// How long a session that this node knows waits for the first shard.
const LOCAL_PATIENCE: Duration = Duration::from_secs(1);

/// The rights of a request, and how long they last.
pub(crate) struct Session {
    pub(crate) caller: Caller,
    /// In microseconds since the Unix epoch.
    pub(crate) expires: Option<u64>,
    /// `None` for a request that shows the token or a key.
    pub(crate) csrf_token: Option<String>,
}

/// The token's sessions and links that this node has made. Full: the oldest is forgotten.
#[derive(Default)]
pub(super) struct LocalSessions(Mutex<VecDeque<Local>>);

#[derive(Clone)]
struct Local {
    credential: Credential,
    /// Whether the first shard has it too. Then that decides while it answers.
    is_stored: bool,
}

impl Session {
    pub(super) fn of(credential: &Credential, cookie: Option<&str>) -> Result<Self, Status> {
        Ok(Self {
            caller: caller_of(credential)?,
            expires: credential.expires,
            csrf_token: cookie.map(cookies::csrf_token),
        })
    }
}

impl LocalSessions {
    fn add(&self, credential: Credential, is_stored: bool) {
        let mut all = self.all();
        if all.len() == SESSIONS_MAX {
            all.pop_front();
        }
        all.push_back(Local { credential, is_stored });
    }

    fn find(&self, proof: &Proof) -> Option<Local> {
        let found = self.all().iter().find(|it| it.credential.proof == *proof).cloned();
        found.filter(|it| !it.credential.has_expired(unix_micros()))
    }

    fn remove(&self, proof: &Proof) -> Option<Local> {
        let mut all = self.all();
        let place = all.iter().position(|it| it.credential.proof == *proof)?;
        all.remove(place)
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<Local>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AdminService {
    /// Begins a session with the token or a key. The headers set its cookie.
    pub(crate) async fn log_in(&self, key: &str, head: &Parts) -> Result<(HeaderMap, Session), Status> {
        let holder = self.holder_of(key.trim(), head).await?;
        self.begin_session(holder, None, head).await
    }

    /// As [`Self::log_in`], with a link that is used up by it.
    pub(crate) async fn log_in_once(&self, link: &str, head: &Parts) -> Result<(HeaderMap, Session), Status> {
        let link = self.recognize(Kind::Link, link, head).await?.ok_or_else(used_link)?;
        let stored = self.access().local.remove(&link.proof).is_none();
        let stored = stored.then(|| link.proof.clone());
        let holder = Credential { expires: None, ..link };
        self.begin_session(holder, stored, head).await
    }

    /// Ends the session of a request at all nodes. The headers delete its cookie.
    pub(crate) async fn log_out(&self, head: &Parts) -> Result<HeaderMap, Status> {
        let cookie = cookies::read(head, cookies::SESSION);
        if let Some(proof) = cookie.and_then(|cookie| Secret::proof_of(Kind::Session, cookie)) {
            let local = &self.access().local;
            if local.find(&proof).is_none_or(|it| it.is_stored) {
                self.find(AccessStep::Close(proof.clone()), PATIENCE).await?;
            }
            local.remove(&proof);
            self.audit_in(
                self.caller().domain.as_deref().unwrap_or_default(),
                "log-out",
                "console",
            );
        }
        let port = &self.config().admin;
        Ok(cookies::set(cookies::SESSION, "", Duration::ZERO, head, port))
    }

    /// A link for the token or key of a request. A session gets none: it could renew itself for ever.
    pub(crate) async fn one_time_link(&self, head: &Parts) -> Result<ConsoleLinkReply, Status> {
        let shown = bearer(head).ok_or_else(|| Status::permission_denied("a link needs the token or a key"))?;
        let holder = self.holder_of(shown, head).await?;
        let admin = self.for_caller(Session::of(&holder, None)?.caller);
        admin.audit_in(&holder.domain, "add-console-link", "console");
        let (secret, _) = self.store(Kind::Link, holder, LINK_LIFETIME, None).await?;
        Ok(ConsoleLinkReply {
            // Browsers send no fragment, so the secret is in no log of a proxy, and a preview does not use it up.
            path: format!("/#/login?link={secret}"),
            origin: self.config().admin.origin().unwrap_or_default(),
        })
    }

    /// A valid session or link.
    pub(super) async fn find_session(&self, proof: Proof) -> Result<Option<Credential>, Status> {
        let (sessions, step) = (&self.access().local, AccessStep::FindSession(proof.clone()));
        let Some(local) = sessions.find(&proof) else {
            return self.find(step, PATIENCE).await;
        };
        if local.is_stored
            && let Ok(Ok(None)) = tokio::time::timeout(LOCAL_PATIENCE, self.find(step, Duration::ZERO)).await
        {
            sessions.remove(&proof);
            return Ok(None);
        }
        Ok(Some(local.credential))
    }

    /// `link` is a stored link that is used up.
    pub(super) async fn begin_session(
        &self,
        holder: Credential,
        link: Option<Proof>,
        head: &Parts,
    ) -> Result<(HeaderMap, Session), Status> {
        let port = &self.config().admin;
        let (secret, stored) = self.store(Kind::Session, holder, port.session_lifetime, link).await?;
        let session = Session::of(&stored, Some(secret.as_str()))?;
        let admin = self.for_caller(session.caller.clone());
        admin.audit_in(&stored.domain, "log-in", "console");
        let cookie = cookies::set(cookies::SESSION, &secret, port.session_lifetime, head, port);
        Ok((cookie, session))
    }

    /// Makes a session or link with the rights of `holder`, and gives its secret.
    async fn store(
        &self,
        kind: Kind,
        holder: Credential,
        lifetime: Duration,
        link: Option<Proof>,
    ) -> Result<(String, Credential), Status> {
        let is_of_token = holder.proof.owner == token_holder().proof.owner;
        let Secret { text, proof } = Secret::new(kind, holder.proof.owner.clone())?;
        let created = unix_micros();
        let expires = created.saturating_add(micros(lifetime));
        let session = Credential {
            proof,
            created,
            expires: Some(holder.expires.map_or(expires, |of_key| of_key.min(expires))),
            ..holder
        };
        let may_stay_here = is_of_token && link.is_none();
        let step = AccessStep::Open(Opening {
            session: session.clone(),
            link,
        });
        let is_stored = match self.ask_about_access(step, PATIENCE).await {
            Ok(answer) if answer.credentials.is_empty() => return Err(used_link()),
            Ok(_) => true,
            Err(BrokerError::Unavailable(_) | BrokerError::Refused(_)) if may_stay_here => false,
            Err(error) => return Err(error.into()),
        };
        // A link in two places could be used twice.
        if is_of_token && (kind == Kind::Session || !is_stored) {
            self.access().local.add(session.clone(), is_stored);
        }
        Ok((text, session))
    }
}

fn used_link() -> Status {
    refused("this link has been used or has expired: `heronry console` prints a new one")
}
