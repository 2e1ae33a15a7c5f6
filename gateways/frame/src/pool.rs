//! The session pool: one connection for each account, shared by all of its requests. A token of an identity provider or
//! a password for the hook has a connection of its own, which the broker ends when that login expires.
//!
//! Only the broker judges credentials. What it has accepted from an address is cached as long as the connection lasts,
//! and the broker ends that when the password changes or the account is disabled.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use heronry_client::{Client, ClientKeys, ConnectError, Events, Mechanism, Options, Password, jid::BareJid};
use heronry_xmpp::sasl::Condition;
use tokio::time::{Instant, timeout};

use crate::{
    Credentials, Error, ErrorKind, Gateway, Grant, Origin, Protocol, RefusedLogin, RelayedLogin, Session,
    credentials::Form, link::Link, lock, metrics, random_id, tokens::Token,
};

/// Logins in progress. Those of one account wait for each other, so a burst of requests opens one connection.
const LOGINS_MAX: usize = 256;

/// How long a login from another address than the connection's own is cached: so long a ban of that address may take.
const LOGIN_LIFETIME: Duration = Duration::from_secs(60);

/// Cached logins of one account. Full: further addresses log in with each request.
const CACHED_MAX: usize = 16_384;

/// Unused connections of relayed logins that one account keeps. A client may bring a new token with each request, and
/// the broker bounds the sessions of an account.
const UNUSED_RELAYED_MAX: usize = 3;

pub(crate) struct Pool {
    entries: Mutex<BTreeMap<Key, Entry>>,
    logins: Vec<tokio::sync::Mutex<()>>,
}

/// Who shares a connection.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The account that the user name means, which for a relayed login may be none, or not the connection's.
    named: Option<BareJid>,
    /// The digest of a relayed login: another one may give other rights. `None` for all that know the password.
    relayed: Option<u128>,
}

/// What logs in to a session's account again.
pub(crate) enum Proof {
    Keys(ClientKeys),
    Relayed(RelayedLogin),
}

struct Entry {
    link: Arc<Link>,
    /// Every session has a clone.
    users: Arc<()>,
    used: Instant,
    /// What each accepted credential stands for, by its digest.
    proofs: HashMap<u128, Arc<Proof>>,
    /// The address for which the connection was opened, unless its login is relayed: no connection ends when the hook
    /// changes its mind.
    address: Option<IpAddr>,
    /// When other addresses have logged in.
    others: HashMap<IpAddr, Instant>,
}

/// A login as the pool knows it.
struct Attempt {
    key: Key,
    address: IpAddr,
    digest: u128,
}

impl Gateway {
    /// The session of the account that the credentials are for; cheap enough to call for each request. The broker
    /// applies its bans and its limit on failed logins to `peer`.
    ///
    /// # Errors
    /// `Unauthorized` for wrong credentials, `Busy` at a limit or for a banned address, `Unavailable` without the
    /// broker, or while that cannot verify them.
    pub async fn login(&self, credentials: &Credentials, peer: Option<IpAddr>) -> Result<Session, Error> {
        self.login_by(Protocol::Http, credentials, peer).await
    }

    /// As [`login`](Self::login), for a client of another protocol than HTTP. The broker's hook is told which.
    ///
    /// # Errors
    /// As [`login`](Self::login).
    pub async fn login_by(
        &self,
        protocol: Protocol,
        credentials: &Credentials,
        peer: Option<IpAddr>,
    ) -> Result<Session, Error> {
        let result = self.check_credentials(protocol, credentials, peer).await;
        let is_refused = matches!(&result, Err(error) if error.kind == ErrorKind::Unauthorized);
        if is_refused && self.0.config.added_domains.is_incomplete() {
            return Err(Error::new(ErrorKind::Unavailable, "the broker awaits a restore"));
        }
        if let Some(peer) = peer.filter(|_| is_refused) {
            let account = match &credentials.0 {
                Form::Password { user, .. } => {
                    let account = self.account_of_login(user);
                    account.map_or_else(|_| user.clone(), |it| it.to_string())
                }
                Form::Token(_) | Form::Grant(_) | Form::Certificate(_) => String::new(),
            };
            let mut login = RefusedLogin::of(peer, "gateway", RefusedLogin::NOT_AUTHORIZED);
            login.account = account.into();
            login.log();
        }
        result
    }

    async fn check_credentials(
        &self,
        protocol: Protocol,
        credentials: &Credentials,
        peer: Option<IpAddr>,
    ) -> Result<Session, Error> {
        let (user, secret) = match &credentials.0 {
            Form::Token(token) if Token::parse(token).is_some() => {
                return self.login_with_token(protocol, token, peer).await;
            }
            Form::Grant(grant) => return self.login_with_grant_by(Some(protocol), grant, peer).await,
            Form::Certificate(sealed) => {
                let login = self
                    .certificate_login(protocol, sealed)
                    .ok_or_else(Error::unauthorized)?;
                return self
                    .login_relayed(login, None, peer)
                    .await?
                    .ok_or_else(Error::unauthorized);
            }
            Form::Token(token) => ("", token),
            Form::Password { user, password } => (user.as_str(), password),
        };
        let digest = self.secret().number("cached password", &[secret.as_bytes()]);
        let own = self
            .account_of_login(user)
            .ok()
            .map(|account| (self.attempt(&account, digest, peer), account));
        let is_known = own.as_ref().is_some_and(|(own, _)| self.0.pool.proof(own).is_some());
        if let Some(login) = self.relayed(protocol, user, secret).filter(|_| !is_known)
            && let Some(session) = self.login_relayed(login, None, peer).await?
        {
            return Ok(session);
        }
        let (attempt, account) = own.ok_or_else(Error::unauthorized)?;
        let password = Password::as_sent(secret.as_bytes()).map_err(|_| Error::unauthorized())?;
        let known = self.0.pool.proof(&attempt);
        let connecting = || self.connect(&account, attempt.address, Some(password.clone()), known, Some(protocol));
        if let Some(session) = self.session_for(&attempt, connecting).await? {
            return Ok(session);
        }
        // The account has an old hash, which the edge replaces when it is given the right password.
        let login = self.login_to_relay(protocol, user, secret);
        if let Some(session) = self.login_relayed(login, None, peer).await? {
            return Ok(session);
        }
        let connecting = || self.connect(&account, attempt.address, Some(password), None, Some(protocol));
        self.session_for(&attempt, connecting)
            .await?
            .ok_or_else(Error::unauthorized)
    }

    pub(crate) async fn login_with_grant(&self, grant: &Grant, peer: Option<IpAddr>) -> Result<Session, Error> {
        self.login_with_grant_by(None, grant, peer).await
    }

    pub(crate) async fn login_with_grant_by(
        &self,
        protocol: Option<Protocol>,
        grant: &Grant,
        peer: Option<IpAddr>,
    ) -> Result<Session, Error> {
        let session = if let Some((account, keys)) = grant.open(self.secret()) {
            let digest = self.secret().number("cached keys", &[keys.expose().as_bytes()]);
            let attempt = self.attempt(&account, digest, peer);
            let known = Some(Arc::new(Proof::Keys(keys)));
            let connecting = || self.connect(&account, attempt.address, None, known, protocol);
            self.session_for(&attempt, connecting).await?
        } else {
            let (account, login) = grant.open_relayed(self.secret()).ok_or_else(Error::unauthorized)?;
            let session = self.login_relayed(login, Some(&account), peer).await?;
            session.filter(|session| *session.account() == account)
        };
        session.ok_or_else(Error::unauthorized)
    }

    /// `None` if the secret is the account's own password.
    async fn login_relayed(
        &self,
        login: RelayedLogin,
        account: Option<&BareJid>,
        peer: Option<IpAddr>,
    ) -> Result<Option<Session>, Error> {
        let (digest, named) = (login.digest(self.secret()), login.named());
        let address = peer.unwrap_or_else(|| self.secret().stand_in(&digest.to_be_bytes()));
        let key = Key {
            named: named.clone(),
            relayed: Some(digest),
        };
        let attempt = Attempt { key, address, digest };
        let connecting = || async move {
            let connected = self.relay(&login, account, address).await;
            if let (Err(_), Some(named)) = (&connected, &named) {
                self.0.pool.distrust(named, address);
            }
            Ok(connected?.map(|(client, events)| (client, events, Proof::Relayed(login))))
        };
        self.session_for(&attempt, connecting).await
    }

    fn attempt(&self, account: &BareJid, digest: u128, peer: Option<IpAddr>) -> Attempt {
        Attempt {
            key: Key::of(account),
            address: peer.unwrap_or_else(|| self.secret().stand_in(account.as_str().as_bytes())),
            digest,
        }
    }

    /// The cached session, or else that of the connection which `connect` opens, if it opens one.
    async fn session_for<F>(&self, attempt: &Attempt, connect: impl FnOnce() -> F) -> Result<Option<Session>, Error>
    where
        F: Future<Output = Result<Option<(Client, Events, Proof)>, Error>>,
    {
        if let Some(session) = self.cached(attempt) {
            return Ok(Some(session));
        }
        let asking = async {
            let name = attempt.key.named.as_ref().map_or("", BareJid::as_str).as_bytes();
            let lane = attempt
                .key
                .relayed
                .unwrap_or_else(|| self.secret().number("lane", &[name]));
            let _turn = self.0.pool.logins[(lane % LOGINS_MAX as u128) as usize].lock().await;
            if let Some(session) = self.cached(attempt) {
                return Ok(Some(session));
            }
            match connect().await? {
                Some((client, events, proof)) => self.adopt(attempt, client, events, Arc::new(proof)).await.map(Some),
                None => Ok(None),
            }
        };
        timeout(self.limits().request_timeout, Box::pin(asking)).await?
    }

    fn cached(&self, attempt: &Attempt) -> Option<Session> {
        let mut entries = lock(&self.0.pool.entries);
        let entry = entries
            .get_mut(&attempt.key)
            .filter(|entry| !entry.link.closed.is_cancelled())?;
        let proof = Arc::clone(entry.proofs.get(&attempt.digest)?);
        let since = entry.others.get(&attempt.address);
        let is_recent = since.is_some_and(|since| since.elapsed() < LOGIN_LIFETIME);
        (entry.address == Some(attempt.address) || is_recent).then(|| entry.session(self, proof))
    }

    /// Pools a new connection, or closes it if the pool has one that lasts.
    async fn adopt(
        &self,
        attempt: &Attempt,
        client: Client,
        events: Events,
        proof: Arc<Proof>,
    ) -> Result<Session, Error> {
        let (pool, account) = (&self.0.pool, client.jid().bare());
        // The ping fails on a connection that the broker has just ended.
        if let Some(link) = pool.link_of(&attempt.key).filter(|link| link.account == account)
            && link.ping().await.is_ok()
            && let Some(session) = self.remember(attempt, &proof)
        {
            client.close().await;
            return Ok(session);
        }
        let is_relayed = attempt.key.relayed.is_some();
        if is_relayed {
            pool.close_unused_relayed(&account);
        }
        pool.make_room(self.limits().sessions_max)?;
        let link = Link::open(client, attempt.address, self).await?;
        let entry = Entry {
            link: Arc::clone(&link),
            users: Arc::default(),
            used: Instant::now(),
            proofs: HashMap::new(),
            address: Some(attempt.address).filter(|_| !is_relayed),
            others: HashMap::new(),
        };
        lock(&pool.entries).insert(attempt.key.clone(), entry);
        let session = self.remember(attempt, &proof);
        tokio::spawn(self.clone().keep(attempt.key.clone(), link, events));
        session.ok_or_else(Error::disconnected)
    }

    /// Logs in by SCRAM. Keys that are `known` save their derivation. `None`: the account has an old hash, which SCRAM
    /// cannot prove.
    async fn connect(
        &self,
        account: &BareJid,
        address: IpAddr,
        password: Option<Password>,
        known: Option<Arc<Proof>>,
        protocol: Option<Protocol>,
    ) -> Result<Option<(Client, Events, Proof)>, Error> {
        let options = self.scram_options(account, address, password, known.as_deref())?;
        let protocol = protocol.map(|protocol| Protocol::NAMES[protocol as usize]);
        let options = options.resource(crate::gateway::resource(protocol));
        let connected = Client::connect(options).await;
        let (client, events) = match connected.inspect_err(|_| self.0.pool.distrust(account, address)) {
            Ok(connected) => connected,
            Err(ConnectError::NotAuthenticated(failure)) if failure.condition == Condition::CredentialsExpired => {
                return Ok(None);
            }
            Err(error) => return Err(self.login_error(&error)),
        };
        let keys = client.keys().cloned();
        Ok(keys.map(|keys| (client, events, Proof::Keys(keys))))
    }

    /// The options of a login by SCRAM, with the keys that are `known` if there are any.
    pub(crate) fn scram_options(
        &self,
        account: &BareJid,
        address: IpAddr,
        password: Option<Password>,
        known: Option<&Proof>,
    ) -> Result<Options, Error> {
        // Keys that no longer fit make the client fall back to the password: for a grant that is one which no account
        // has.
        let password = password.or_else(|| Password::new(&random_id()).ok());
        let secret = heronry_client::Secret::new(password.ok_or_else(Error::unauthorized)?);
        let options = |secret| self.options(account.clone(), secret, Origin::Client(address));
        Ok(match known {
            Some(Proof::Keys(keys)) => options(secret.with_keys(keys.clone())).mechanism(Mechanism::Scram {
                hash: keys.server_side().hash(),
                plus: true,
            }),
            _ => options(secret),
        })
    }

    pub(crate) fn login_error(&self, error: &ConnectError) -> Error {
        tracing::debug!(%error, "a gateway's login failed");
        match error {
            ConnectError::NotAuthenticated(_) if error.is_transient() => {
                Error::new(ErrorKind::Unavailable, "the login cannot be verified now; try again")
            }
            ConnectError::NotAuthenticated(_) => Error::unauthorized(),
            ConnectError::Negotiation(heronry_xmpp::stream::InitiatorError::Bind(refusal)) if error.is_transient() => {
                Error::from(refusal)
            }
            ConnectError::Tls(_) | ConnectError::Negotiation(_) if self.is_connected() => Error::new(
                ErrorKind::Busy,
                "the broker refuses logins from this address at the moment",
            ),
            _ => Error::disconnected(),
        }
    }

    fn remember(&self, attempt: &Attempt, proof: &Arc<Proof>) -> Option<Session> {
        let mut entries = lock(&self.0.pool.entries);
        let entry = entries.get_mut(&attempt.key)?;
        if entry.others.len() < CACHED_MAX && entry.proofs.len() < CACHED_MAX {
            entry.proofs.insert(attempt.digest, Arc::clone(proof));
            entry.others.insert(attempt.address, Instant::now());
        }
        Some(entry.session(self, Arc::clone(proof)))
    }

    /// Serves a connection until it ends or has been unused for the idle timeout.
    async fn keep(self, key: Key, link: Arc<Link>, events: Events) {
        let _counted = metrics::Counted::new(metrics::SESSIONS);
        let (pool, idle_timeout) = (&self.0.pool, self.limits().idle_timeout);
        let expiry = async {
            while pool.retain(&key, &link, |entry| entry.idle_for() < idle_timeout) {
                tokio::time::sleep(idle_timeout / 4).await;
            }
        };
        tokio::select! {
            () = link.distribute(events) => {}
            () = link.closed.cancelled() => {}
            () = expiry => {}
        }
        pool.retain(&key, &link, |_| false);
        link.close().await;
    }
}

impl Pool {
    /// The connection of those that know the account's password.
    pub(crate) fn link(&self, account: &BareJid) -> Option<Arc<Link>> {
        self.link_of(&Key::of(account))
    }

    fn link_of(&self, key: &Key) -> Option<Arc<Link>> {
        lock(&self.entries).get(key).map(|entry| Arc::clone(&entry.link))
    }

    /// What a credential stands for that the broker has accepted, from whichever address.
    fn proof(&self, attempt: &Attempt) -> Option<Arc<Proof>> {
        let entries = lock(&self.entries);
        let entry = entries
            .get(&attempt.key)
            .filter(|entry| !entry.link.closed.is_cancelled())?;
        entry.proofs.get(&attempt.digest).cloned()
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        lock(&self.entries)
            .values()
            .map(|entry| Arc::clone(&entry.link))
            .collect()
    }

    /// After a failed login the address has to ask the broker again. Otherwise the cache would confirm guesses that the
    /// broker throttles.
    fn distrust(&self, named: &BareJid, address: IpAddr) {
        let mut entries = lock(&self.entries);
        let from_first = entries.range_mut(Key::of(named)..);
        for (_, entry) in from_first.take_while(|(key, _)| key.named.as_ref() == Some(named)) {
            entry.others.remove(&address);
            entry.address.take_if(|own| *own == address);
        }
    }

    fn close_unused_relayed(&self, account: &BareJid) {
        let entries = lock(&self.entries);
        let relayed = entries.iter().filter(|(key, _)| key.relayed.is_some());
        let of_account = relayed
            .map(|(_, entry)| entry)
            .filter(|entry| entry.link.account == *account);
        let mut unused: Vec<_> = of_account.filter(|entry| !entry.is_used()).collect();
        unused.sort_unstable_by_key(|entry| entry.used);
        for entry in unused.iter().rev().skip(UNUSED_RELAYED_MAX) {
            entry.link.closed.cancel();
        }
    }

    /// Removes the link unless `keep` holds. Returns whether it is in the pool.
    fn retain(&self, key: &Key, link: &Arc<Link>, keep: impl FnOnce(&mut Entry) -> bool) -> bool {
        let mut entries = lock(&self.entries);
        let Some(entry) = entries.get_mut(key).filter(|entry| Arc::ptr_eq(&entry.link, link)) else {
            return false;
        };
        entry.others.retain(|_, since| since.elapsed() < LOGIN_LIFETIME);
        let is_kept = keep(entry);
        if !is_kept {
            entries.remove(key);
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
            .iter()
            .filter(|(_, entry)| !entry.is_used())
            .min_by_key(|(_, entry)| entry.used);
        let (key, oldest) = oldest.ok_or_else(|| {
            Error::new(
                ErrorKind::Busy,
                "the gateway has too many sessions (limits.gateway.sessions_max)",
            )
        })?;
        let key = key.clone();
        oldest.link.closed.cancel();
        entries.remove(&key);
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

impl Key {
    fn of(account: &BareJid) -> Self {
        Self {
            named: Some(account.clone()),
            relayed: None,
        }
    }
}

impl Entry {
    fn session(&mut self, gateway: &Gateway, proof: Arc<Proof>) -> Session {
        self.used = Instant::now();
        Session {
            gateway: gateway.clone(),
            link: Arc::clone(&self.link),
            proof,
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
