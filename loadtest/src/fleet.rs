//! Accounts, and how they log in.

use std::{
    cell::RefCell,
    collections::HashMap,
    fs,
    net::{IpAddr, Ipv4Addr},
    ops::Range,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, bail};
use heronry_client::{
    ClientKeys, ConnectError, Mechanism, Options, Password, Secret, Server, Tls, Trust,
    connection::{OpenSession, Transport},
    jid::BareJid,
    xml::{Framer, Limits},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    measure::machine,
    options::{ServerOptions, TlsMode},
    traffic::End,
};

/// Files a process has open beside its sockets, generously.
const OTHER_FILES: u64 = 64;

/// How long a server may be busy with sessions that have ended.
const PATIENCE: Duration = Duration::from_secs(120);

/// The accounts of a run. Clones are the same fleet.
#[derive(Clone, Debug)]
pub struct Fleet(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    server: ServerOptions,
    tls: Tls,
    mechanism: Option<Mechanism>,
    /// Keys of accounts that have logged in before, when they are kept; see [`Fleet::keys_of`].
    keys: Option<RefCell<HashMap<usize, ClientKeys>>>,
}

impl Fleet {
    /// The accounts of `server`. With `keep_keys` a second login of the same account needs no key derivation, which
    /// would otherwise be the generator's largest cost. Nor does the first login of one that has the password of
    /// another, if the salt is the same, too.
    ///
    /// # Errors
    /// When certificates cannot be read or the mechanism is unknown.
    pub fn new(server: &ServerOptions, keep_keys: bool) -> anyhow::Result<Self> {
        let trust = || -> anyhow::Result<Trust> {
            let trust = match &server.ca {
                None => Trust::dangerous_accept_any(),
                Some(path) => {
                    let pem = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
                    Trust::certificates(&pem).with_context(|| path.display().to_string())?
                }
            };
            Ok(trust.without_resumption())
        };
        let tls = match server.tls {
            TlsMode::None => Tls::None,
            TlsMode::Starttls => Tls::StartTls(trust()?),
            TlsMode::Direct => Tls::Direct(trust()?),
        };
        let mechanism = |name: &String| Mechanism::from_name(name).with_context(|| format!("unknown mechanism {name}"));
        Ok(Self(Rc::new(Inner {
            server: server.clone(),
            tls,
            mechanism: server.mechanism.as_ref().map(mechanism).transpose()?,
            keys: (keep_keys || have_one_password(server)).then(RefCell::default),
        })))
    }

    /// Whether this process may open that many sockets.
    ///
    /// # Errors
    /// When it may not.
    pub fn check_room(&self, sockets: usize) -> anyhow::Result<()> {
        check_room(sockets as u64, machine::open_files_max())
    }

    /// Logs an account in, by its number.
    ///
    /// # Errors
    /// When that fails; the message names the account.
    pub async fn open(&self, number: usize) -> anyhow::Result<OpenSession> {
        let session = OpenSession::open(&self.options(number)?).await;
        let session = session.with_context(|| format!("{} cannot log in", self.0.server.user(number)))?;
        self.keep_keys(number, &session);
        Ok(session)
    }

    /// Connects for an account without negotiating anything: for other protocols than XMPP.
    ///
    /// # Errors
    /// When the connection or the TLS handshake fails, and for STARTTLS.
    pub async fn connect(&self, number: usize) -> anyhow::Result<Transport> {
        let server = &self.0.server;
        let source = source_address(number, server.source_addresses);
        let connect = Transport::connect(server.server, source, PATIENCE);
        match &self.0.tls {
            Tls::None => Ok(connect.await?),
            Tls::Direct(trust) => Ok(connect.await?.encrypt(trust, &server.domain, false).await?),
            _ => bail!("only XMPP has STARTTLS: use --tls direct"),
        }
    }

    /// Logs an account in when the server has time for it again: thousands of sessions that have just ended keep it
    /// busy.
    ///
    /// # Errors
    /// When that fails in a way that does not pass by itself, or not within two minutes.
    pub async fn open_afterwards(&self, number: usize) -> anyhow::Result<OpenSession> {
        let began = Instant::now();
        loop {
            let refused = match self.open(number).await {
                Ok(session) => return Ok(session),
                Err(refused) => refused,
            };
            let passes = refused
                .downcast_ref::<ConnectError>()
                .is_some_and(ConnectError::is_transient);
            if !passes || began.elapsed() > PATIENCE {
                return Err(refused);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Keeps the keys with which an account has logged in, if they are to be kept.
    pub fn keep_keys(&self, number: usize, session: &OpenSession) {
        if let (Some(keys), Some(new)) = (&self.0.keys, &session.keys) {
            let mut keys = keys.borrow_mut();
            keys.entry(self.keys_of(number)).or_insert_with(|| new.clone());
        }
    }

    /// Whose keys an account has: its own, or those of the first, when all have one password. Keys for another salt are
    /// derived again.
    fn keys_of(&self, number: usize) -> usize {
        if have_one_password(&self.0.server) { 0 } else { number }
    }

    /// Logs accounts in, `concurrency` at a time, and gives their sessions in order. Calls `done` after each.
    ///
    /// # Errors
    /// The first that fails.
    pub async fn log_in(
        &self,
        numbers: Range<usize>,
        concurrency: usize,
        done: impl FnMut(&OpenSession),
    ) -> anyhow::Result<Vec<OpenSession>> {
        let open = |number| {
            let fleet = self.clone();
            async move { fleet.open(number).await }
        };
        together(numbers, concurrency, open, done).await
    }

    /// The server and the accounts on it.
    pub fn server(&self) -> &ServerOptions {
        &self.0.server
    }

    /// How an account logs in, by its number: in the way that every server knows, so that they can be compared.
    ///
    /// # Errors
    /// When prefix, domain or password template make no account.
    pub fn options(&self, number: usize) -> anyhow::Result<Options> {
        let server = &self.0.server;
        let account = BareJid::new(Some(&server.user(number)), &server.domain)?;
        let mut secret = Secret::new(Password::new(&server.password(number))?);
        if let Some(keys) = self
            .0
            .keys
            .as_ref()
            .and_then(|keys| keys.borrow().get(&self.keys_of(number)).cloned())
        {
            secret = secret.with_keys(keys);
        }
        let mut options = Options::with_secret(account, secret)
            .server(Server::Address(server.server))
            .tls(self.0.tls.clone())
            .channel_binding(server.channel_binding)
            .sasl2(false);
        if let Some(mechanism) = self.0.mechanism {
            options = options.mechanism(mechanism);
        }
        if let Some(address) = source_address(number, server.source_addresses) {
            options = options.source(address);
        }
        Ok(options)
    }
}

fn have_one_password(server: &ServerOptions) -> bool {
    server.password(0) == server.password(1)
}

/// Does something for each number, `concurrency` at a time, and gives what came of it in order. Calls `done` after
/// each.
///
/// # Errors
/// The first that fails.
pub async fn together<T: 'static, J: Future<Output = anyhow::Result<T>> + 'static>(
    numbers: Range<usize>,
    concurrency: usize,
    job: impl Fn(usize) -> J,
    mut done: impl FnMut(&T),
) -> anyhow::Result<Vec<T>> {
    let mut results: Vec<Option<T>> = numbers.clone().map(|_| None).collect();
    let (mut waiting, mut running) = (numbers.clone(), JoinSet::new());
    loop {
        while running.len() < concurrency.max(1)
            && let Some(number) = waiting.next()
        {
            let job = job(number);
            running.spawn_local(async move { (number, job.await) });
        }
        let Some(result) = running.join_next().await else { break };
        let (number, result) = result.context("a job panicked")?;
        let result = result?;
        done(&result);
        results[number - numbers.start] = Some(result);
    }
    Ok(results.into_iter().flatten().collect())
}

impl From<OpenSession> for End<Transport> {
    /// What the server said before anybody listened is dropped.
    fn from(session: OpenSession) -> Self {
        let OpenSession {
            transport,
            mut framer,
            unread,
            ..
        } = session;
        drain(&mut framer, &unread);
        Self::new(transport, framer)
    }
}

fn drain(framer: &mut Framer, mut unread: &[u8]) {
    // An error comes again with the next bytes.
    while let Ok(Some(_)) = framer.next(&mut unread, &Limits::after_auth()) {}
}

/// Fails when a process with that limit of open files cannot hold so many sockets.
pub(crate) fn check_room(sockets: u64, open_files_max: Option<u64>) -> anyhow::Result<()> {
    match open_files_max {
        Some(max) if sockets + OTHER_FILES > max => {
            bail!("{sockets} sessions at once, but this process may open only {max} files: start more generators")
        }
        _ => Ok(()),
    }
}

fn source_address(number: usize, addresses: u8) -> Option<IpAddr> {
    let index = number.checked_rem(addresses.into())?;
    Some(Ipv4Addr::new(127, 0, 0, 1 + index as u8).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_sockets_than_files_are_refused_before_anything_is_opened() {
        assert!(check_room(19_000, Some(20_000)).is_ok());
        assert!(check_room(19_990, Some(20_000)).is_err());
        assert!(check_room(u64::from(u32::MAX), None).is_ok());
    }

    #[test]
    fn accounts_take_turns_on_the_source_addresses() {
        assert_eq!(source_address(5, 0), None);
        assert_eq!(source_address(5, 2), Some(Ipv4Addr::new(127, 0, 0, 2).into()));
        assert_eq!(source_address(249, 250), Some(Ipv4Addr::new(127, 0, 0, 250).into()));
    }
}
