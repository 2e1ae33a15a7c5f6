//! The Admin service: requests are checked here, then asked of the broker.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::stream;
use heronry_node_config::Config;
use heronry_node_control::DynBroker;
use heronry_node_telemetry::AuditTrail;
use heronry_proto::admin::ScramKeySet;
use heronry_xmpp::{
    jid::BareJid,
    sasl::{Password, ScramHash, ScramKeys},
    xep::gateway_store::SERVICE_ACCOUNT,
};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;

use super::{Caller, Role, access::Access, credentials, overview::Overviews};

/// The replies of a call that has several.
pub(super) type Replies<T> = stream::BoxStream<'static, Result<T, Status>>;

/// The service for one caller; clones share everything.
pub(super) struct AdminService(Arc<Inner>, Arc<Caller>);

struct Inner {
    broker: Arc<dyn DynBroker>,
    config: Config,
    access: Access,
    trail: Arc<AuditTrail>,
    hashes: Vec<ScramHash>,
    started: Instant,
    /// Deriving keys costs a core some 20 ms: two at a time, the rest wait.
    derivations: Semaphore,
    /// One import at a time; the next waits.
    imports: Semaphore,
    overviews: Overviews,
}

/// What a request says an account logs in with.
pub(super) enum Credentials {
    Password(String),
    Keys(ScramKeySet),
}

impl Clone for AdminService {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0), Arc::clone(&self.1))
    }
}

impl AdminService {
    /// A service for this process's own calls, which have the rights of the token.
    pub(super) fn new(config: &Config, broker: Arc<dyn DynBroker>) -> Self {
        Self::with_access(config, broker, Access::default())
    }

    pub(super) fn with_access(config: &Config, broker: Arc<dyn DynBroker>, access: Access) -> Self {
        let inner = Arc::new(Inner {
            access,
            trail: broker.audit_trail(),
            broker,
            config: config.clone(),
            hashes: config.auth.scram_hashes(),
            started: Instant::now(),
            derivations: Semaphore::new(2),
            imports: Semaphore::new(1),
            overviews: Overviews::default(),
        });
        Self(inner, Arc::new(Caller::with_token()))
    }

    /// The same service, which acts for another caller.
    pub(super) fn for_caller(&self, caller: Caller) -> Self {
        Self(Arc::clone(&self.0), Arc::new(caller))
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.1
    }

    pub(super) fn access(&self) -> &Access {
        &self.0.access
    }

    pub(super) fn trail(&self) -> &AuditTrail {
        &self.0.trail
    }

    /// The domains that a name without one may be of: the caller's own, or else the configured ones.
    pub(super) fn implied_domains(&self) -> &[String] {
        let own = self.caller().domain.as_ref();
        own.map_or(&self.0.config.domains[..], std::slice::from_ref)
    }

    pub(super) fn config(&self) -> &Config {
        &self.0.config
    }

    pub(super) fn broker(&self) -> &dyn DynBroker {
        &*self.0.broker
    }

    pub(super) fn overviews(&self) -> &Overviews {
        &self.0.overviews
    }

    pub(super) fn uptime(&self) -> Duration {
        self.0.started.elapsed()
    }

    /// The bare JID of an account in one of our domains. When only one is configured, a name is enough.
    pub(super) fn account(&self, text: &str) -> Result<BareJid, Status> {
        let domains = self.implied_domains();
        let is_name = self.is_name(text);
        let account = match domains {
            [domain] if is_name => credentials::address(&format!("{text}@{domain}")),
            several if is_name => {
                let accounts: Vec<_> = several.iter().map(|domain| format!("{text}@{domain}")).collect();
                Err(format!("{text:?} has no domain: write {}", accounts.join(" or ")))
            }
            _ => credentials::address(text),
        };
        let account = account.map_err(Status::invalid_argument)?;
        self.caller().require_domain(account.domain())?;
        if !self.serves(account.domain())? {
            credentials::served(&account, &self.some_domain_names()).map_err(Status::invalid_argument)?;
        }
        Ok(account)
    }

    /// Whether an account is the one with which gateways log in.
    pub(super) fn is_of_gateways(&self, account: &BareJid) -> bool {
        let first = self.config().domains.first();
        first.is_some_and(|first| first == account.domain()) && account.local() == Some(SERVICE_ACCOUNT)
    }

    /// Keeps the logins of an account with powers over the whole cluster from a caller that does not have those.
    pub(super) fn require_right_to_enter(&self, account: &BareJid) -> Result<(), Status> {
        let Config { auth, .. } = self.config();
        match self.is_of_gateways(account) || auth.admins.iter().any(|admin| admin == account.as_str()) {
            true => self.caller().require(Role::Administrator, None),
            false => Ok(()),
        }
    }

    /// Whether a text can only be the name of an account.
    pub(super) fn is_name(&self, text: &str) -> bool {
        let is_domain = |domain: &String| domain.eq_ignore_ascii_case(text.split('/').next().unwrap_or(text));
        !text.is_empty() && !text.contains(['@', '.', '[']) && !self.0.config.domains.iter().any(is_domain)
    }

    /// The keys of an account. Those of a password are derived on another thread, for every enabled SCRAM hash.
    pub(super) async fn keys(&self, credentials: Option<Credentials>) -> Result<Vec<ScramKeys>, Status> {
        let Some(Credentials::Password(password)) = credentials else {
            return self.keys_now(credentials);
        };
        let password = prepared(&password)?;
        let permit = self.0.derivations.acquire().await;
        let _permit = permit.map_err(|_| Status::unavailable("the broker is stopping"))?;
        let hashes = self.0.hashes.clone();
        let derived = tokio::task::spawn_blocking(move || derive(&hashes, &password)).await;
        derived.unwrap_or_else(|error| Err(Status::internal(format!("keys were not derived: {error}"))))
    }

    /// As [`Self::keys`], on a thread that may be busy for as long as deriving takes.
    pub(super) fn keys_now(&self, credentials: Option<Credentials>) -> Result<Vec<ScramKeys>, Status> {
        match credentials {
            Some(Credentials::Password(password)) => derive(&self.0.hashes, &prepared(&password)?),
            Some(Credentials::Keys(set)) => credentials::keys(set).map_err(Status::invalid_argument),
            None => Err(Status::invalid_argument("a password or keys are needed")),
        }
    }

    /// Waits until no other import is under way.
    pub(super) async fn import_turn(&self) -> Option<SemaphorePermit<'_>> {
        // It is never closed.
        self.0.imports.acquire().await.ok()
    }
}

fn prepared(password: &str) -> Result<Password, Status> {
    credentials::password(password).map_err(Status::invalid_argument)
}

/// Keys for each of these hashes.
fn derive(hashes: &[ScramHash], password: &Password) -> Result<Vec<ScramKeys>, Status> {
    let mut failure = None;
    let mut random = |bytes: &mut [u8]| failure = getrandom::fill(bytes).err().or_else(|| failure.take());
    let keys = hashes
        .iter()
        .map(|hash| ScramKeys::generate(*hash, password, &mut random))
        .collect();
    match failure {
        None => Ok(keys),
        Some(error) => Err(Status::internal(format!("the system gives no random bytes: {error}"))),
    }
}
