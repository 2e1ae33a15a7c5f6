//! The session pool: one connection for each account, shared by all of its requests.
//!
//! Only the broker judges credentials. What it has accepted from an address is cached as long as the connection lasts,
//! and the broker ends that when the password changes or the account is disabled.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use heronry_client::{Client, ClientKeys, ConnectError, Events, Mechanism, Password, jid::BareJid};
use tokio::time::{Instant, timeout};

use crate::{
    Credentials, Error, ErrorKind, Gateway, Grant, Origin, RefusedLogin, Session, credentials::Form, link::Link, lock,
    metrics, random_id,
};

/// Logins in progress. Those of one account wait for each other, so a burst of requests opens one connection.
const LOGINS_MAX: usize = 256;

/// How long a login from another address than the connection's own is cached: so long a ban of that address may take.
const LOGIN_LIFETIME: Duration = Duration::from_secs(60);

/// Cached logins of one account. Full: further addresses log in with each request.
const CACHED_MAX: usize = 16_384;

pub(crate) struct Pool {
    entries: Mutex<HashMap<BareJid, Entry>>,
    logins: Vec<tokio::sync::Mutex<()>>,
}

struct Entry {
    link: Arc<Link>,
    /// Every session has a clone.
    users: Arc<()>,
    used: Instant,
    /// The keys that each accepted credential stands for, by its digest.
    keys: HashMap<u128, Arc<ClientKeys>>,
    /// The address for which the connection was opened.
    address: Option<IpAddr>,
    /// When other addresses have logged in.
    others: HashMap<IpAddr, Instant>,
}

struct Attempt {
    account: BareJid,
    address: IpAddr,
    digest: u128,
    password: Option<Password>,
    keys: Option<ClientKeys>,
}

impl Gateway {
    /// The session of the account that the credentials are for; cheap enough to call for each request. The broker
    /// applies its bans and its limit on failed logins to `peer`.
    ///
    /// # Errors
    /// `Unauthorized` for wrong credentials, `Busy` at a limit or for a banned address, `Unavailable` without the
    /// broker.
    pub async fn login(&self, credentials: &Credentials, peer: Option<IpAddr>) -> Result<Session, Error> {
        let result = self.check_credentials(credentials, peer).await;
        if let (Err(error), Some(peer)) = (&result, peer)
            && error.kind == ErrorKind::Unauthorized
        {
            let account = match &credentials.0 {
                Form::Password { user, .. } => self.account(user).map_or_else(|_| user.clone(), |it| it.to_string()),
                Form::Token(_) | Form::Grant(_) => String::new(),
            };
            let mut login = RefusedLogin::of(peer, "gateway", RefusedLogin::NOT_AUTHORIZED);
            login.account = account.into();
            login.log();
        }
        result
    }

    async fn check_credentials(&self, credentials: &Credentials, peer: Option<IpAddr>) -> Result<Session, Error> {
        match &credentials.0 {
            Form::Token(token) => self.login_with_token(token, peer).await,
            Form::Grant(grant) => self.login_with_grant(grant, peer).await,
            Form::Password { user, password } => {
                let account = self.account(user).map_err(|_| Error::unauthorized())?;
                let attempt = Attempt {
                    address: peer.unwrap_or_else(|| self.secret().stand_in(&account)),
                    digest: self.secret().number("cached password", &[password.as_bytes()]),
                    password: Some(Password::new(password).map_err(|_| Error::unauthorized())?),
                    keys: None,
                    account,
                };
                self.session_for(attempt).await
            }
        }
    }

    pub(crate) async fn login_with_grant(&self, grant: &Grant, peer: Option<IpAddr>) -> Result<Session, Error> {
        let (account, keys) = grant.open(self.secret()).ok_or_else(Error::unauthorized)?;
        let attempt = Attempt {
            address: peer.unwrap_or_else(|| self.secret().stand_in(&account)),
            digest: self.secret().number("cached keys", &[keys.expose().as_bytes()]),
            password: None,
            keys: Some(keys),
            account,
        };
        self.session_for(attempt).await
    }

    async fn session_for(&self, mut attempt: Attempt) -> Result<Session, Error> {
        match self.cached(&mut attempt) {
            Some(session) => Ok(session),
            None => timeout(self.limits().request_timeout, Box::pin(self.ask_broker(attempt))).await?,
        }
    }

    /// When only the address is new, the attempt gets the keys and so saves their derivation.
    fn cached(&self, attempt: &mut Attempt) -> Option<Session> {
        let mut entries = lock(&self.0.pool.entries);
        let entry = entries
            .get_mut(&attempt.account)
            .filter(|entry| !entry.link.closed.is_cancelled())?;
        let keys = Arc::clone(entry.keys.get(&attempt.digest)?);
        let since = entry.others.get(&attempt.address);
        if entry.address == Some(attempt.address) || since.is_some_and(|since| since.elapsed() < LOGIN_LIFETIME) {
            return Some(entry.session(self, keys));
        }
        attempt.keys = Some(ClientKeys::clone(&keys));
        None
    }

    async fn ask_broker(&self, mut attempt: Attempt) -> Result<Session, Error> {
        let pool = &self.0.pool;
        let lane = self.secret().number("lane", &[attempt.account.as_str().as_bytes()]) % LOGINS_MAX as u128;
        let _turn = pool.logins[lane as usize].lock().await;
        if let Some(session) = self.cached(&mut attempt) {
            return Ok(session);
        }
        let (client, events) = self.connect(&attempt).await.inspect_err(|_| pool.distrust(&attempt))?;
        let keys = Arc::new(client.keys().ok_or_else(Error::unauthorized)?.clone());
        // The ping fails on a connection that the broker has just ended.
        if let Some(link) = pool.link(&attempt.account)
            && link.ping().await.is_ok()
            && let Some(session) = self.remember(&attempt, &keys)
        {
            client.close().await;
            return Ok(session);
        }
        pool.make_room(self.limits().sessions_max)?;
        let link = Link::open(client, self).await?;
        let entry = Entry {
            link: Arc::clone(&link),
            users: Arc::default(),
            used: Instant::now(),
            keys: HashMap::new(),
            address: Some(attempt.address),
            others: HashMap::new(),
        };
        lock(&pool.entries).insert(attempt.account.clone(), entry);
        let session = self.remember(&attempt, &keys);
        tokio::spawn(self.clone().keep(link, events));
        session.ok_or_else(Error::disconnected)
    }

    async fn connect(&self, attempt: &Attempt) -> Result<(Client, Events), Error> {
        // Keys that no longer fit make the client fall back to the password: for a grant that is one which no account
        // has.
        let password = attempt.password.clone().or_else(|| Password::new(&random_id()).ok());
        let secret = heronry_client::Secret::new(password.ok_or_else(Error::unauthorized)?);
        let options = |secret| self.options(attempt.account.clone(), secret, Origin::Client(attempt.address));
        let options = match &attempt.keys {
            None => options(secret),
            Some(keys) => options(secret.with_keys(keys.clone())).mechanism(Mechanism::Scram {
                hash: keys.server_side().hash(),
                plus: true,
            }),
        };
        Client::connect(options).await.map_err(|error| {
            tracing::debug!(%error, "a gateway's login failed");
            match error {
                ConnectError::NotAuthenticated(_) if !error.is_transient() => Error::unauthorized(),
                ConnectError::Tls(_) | ConnectError::Negotiation(_) if self.is_connected() => Error::new(
                    ErrorKind::Busy,
                    "the broker refuses logins from this address at the moment",
                ),
                _ => Error::disconnected(),
            }
        })
    }

    fn remember(&self, attempt: &Attempt, keys: &Arc<ClientKeys>) -> Option<Session> {
        let mut entries = lock(&self.0.pool.entries);
        let entry = entries.get_mut(&attempt.account)?;
        if entry.others.len() < CACHED_MAX && entry.keys.len() < CACHED_MAX {
            entry.keys.insert(attempt.digest, Arc::clone(keys));
            entry.others.insert(attempt.address, Instant::now());
        }
        Some(entry.session(self, Arc::clone(keys)))
    }

    /// Serves a connection until it ends or has been unused for the idle timeout.
    async fn keep(self, link: Arc<Link>, events: Events) {
        let _counted = metrics::Counted::new(metrics::SESSIONS);
        let (pool, idle_timeout) = (&self.0.pool, self.limits().idle_timeout);
        let expiry = async {
            while pool.retain(&link, |entry| entry.idle_for() < idle_timeout) {
                tokio::time::sleep(idle_timeout / 4).await;
            }
        };
        tokio::select! {
            () = link.distribute(events) => {}
            () = link.closed.cancelled() => {}
            () = expiry => {}
        }
        pool.retain(&link, |_| false);
        link.close().await;
    }
}

impl Pool {
    pub(crate) fn link(&self, account: &BareJid) -> Option<Arc<Link>> {
        lock(&self.entries).get(account).map(|entry| Arc::clone(&entry.link))
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        lock(&self.entries)
            .values()
            .map(|entry| Arc::clone(&entry.link))
            .collect()
    }

    /// After a failed login the address has to ask the broker again. Otherwise the cache would confirm guesses that the
    /// broker throttles.
    fn distrust(&self, attempt: &Attempt) {
        if let Some(entry) = lock(&self.entries).get_mut(&attempt.account) {
            entry.others.remove(&attempt.address);
            entry.address.take_if(|address| *address == attempt.address);
        }
    }

    /// Removes the link unless `keep` holds. Returns whether it is in the pool.
    fn retain(&self, link: &Arc<Link>, keep: impl FnOnce(&mut Entry) -> bool) -> bool {
        let mut entries = lock(&self.entries);
        let Some(entry) = entries
            .get_mut(&link.account)
            .filter(|entry| Arc::ptr_eq(&entry.link, link))
        else {
            return false;
        };
        entry.others.retain(|_, since| since.elapsed() < LOGIN_LIFETIME);
        let is_kept = keep(entry);
        if !is_kept {
            entries.remove(&link.account);
        }
        is_kept
    }

    fn make_room(&self, sessions_max: usize) -> Result<(), Error> {
        let mut entries = lock(&self.entries);
        if entries.len() < sessions_max {
            return Ok(());
        }
        metrics::limited("sessions");
        let oldest = entries
            .values()
            .filter(|entry| !entry.is_used())
            .min_by_key(|entry| entry.used);
        let oldest = oldest.ok_or_else(|| {
            Error::new(
                ErrorKind::Busy,
                "the gateway has too many sessions (limits.gateway.sessions_max)",
            )
        })?;
        let link = Arc::clone(&oldest.link);
        entries.remove(&link.account);
        link.closed.cancel();
        Ok(())
    }
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            entries: Mutex::default(),
            logins: std::iter::repeat_with(Default::default).take(LOGINS_MAX).collect(),
        }
    }
}

impl Entry {
    fn session(&mut self, gateway: &Gateway, keys: Arc<ClientKeys>) -> Session {
        self.used = Instant::now();
        Session {
            gateway: gateway.clone(),
            link: Arc::clone(&self.link),
            keys,
            token: None,
            _user: Arc::clone(&self.users),
        }
    }

    fn is_used(&self) -> bool {
        Arc::strong_count(&self.users) > 1
    }

    fn idle_for(&mut self) -> Duration {
        if self.is_used() {
            self.used = Instant::now();
        }
        self.used.elapsed()
    }
}
