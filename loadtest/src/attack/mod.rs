//! Attackers: strangers that stand in the door, devices that do not read, stanzas without end, wrong passwords.
//!
//! They work in a thread of their own that gives way to everybody else, so that what is measured at the same time is
//! the server and not them. Each kind comes from an address of its own.

mod guessing;
mod insiders;
mod strangers;

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, anyhow};
use serde::Serialize;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    sync::oneshot,
    task::JoinSet,
    time::sleep,
};

use crate::options::ServerOptions;

/// The first address of the attackers.
const FIRST_ADDRESS: u8 = 11;
/// Connections of strangers from one address: servers have a bound on them, and who attacks knows that.
const STRANGERS_PER_ADDRESS: usize = 2500;
/// Ways in which attackers of a kind end that are told apart. Further ones are counted together.
const ENDS_MAX: usize = 16;
/// Of what a server says at the end, so much is looked at.
const HEARD_BYTES_MAX: usize = 8 * 1024;

/// Who attacks.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Whom.
    pub server: ServerOptions,
    /// The first account that attackers with a password may use. There are as many as
    /// [`slow_readers`](Self::slow_readers) and [`oversized`](Self::oversized) together.
    pub first_account: usize,
    /// Connections that never log in.
    pub strangers: usize,
    /// Devices that read nothing.
    pub slow_readers: usize,
    /// Devices that send stanzas without end.
    pub oversized: usize,
    /// Connections that try wrong passwords.
    pub guessers: usize,
    /// Each one's wait before it tries again.
    pub pause: Duration,
}

impl Plan {
    /// How many connections there are at the same time.
    pub fn connections(&self) -> usize {
        self.strangers + self.slow_readers + self.oversized + self.guessers
    }
}

/// What one kind of attackers has met with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// Connections, or guesses.
    pub attempts: u64,
    /// How they ended, in the server's words where it had any.
    pub ends: BTreeMap<String, u64>,
}

/// What all kinds have met with, by their names.
pub type Outcomes = BTreeMap<&'static str, Outcome>;

/// An attack that is going on.
#[derive(Debug)]
pub struct Attack {
    ledger: Arc<Ledger>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<()>>,
}

#[derive(Debug, Default)]
struct Ledger(Mutex<Outcomes>);

impl Ledger {
    fn tries(&self, who: &'static str) {
        self.with(who, |outcome| outcome.attempts += 1);
    }

    fn ended(&self, who: &'static str, how: String) {
        self.with(who, |outcome| {
            let known = outcome.ends.len() < ENDS_MAX || outcome.ends.contains_key(&how);
            let how = if known { how } else { "otherwise".to_owned() };
            *outcome.ends.entry(how).or_default() += 1;
        });
    }

    fn with(&self, who: &'static str, change: impl FnOnce(&mut Outcome)) {
        let mut outcomes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        change(outcomes.entry(who).or_default());
    }

    fn read(&self) -> Outcomes {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Attack {
    /// Begins.
    ///
    /// # Errors
    /// When there is no thread to be had.
    pub fn begin(plan: Plan) -> io::Result<Self> {
        let ledger = Arc::new(Ledger::default());
        let (stop, stopped) = oneshot::channel();
        let counted = Arc::clone(&ledger);
        let thread = thread::Builder::new().name("attackers".to_owned()).spawn(move || {
            // On Linux a thread has a niceness of its own. Without it the attackers take more time from what is
            // measured.
            let _ = rustix::process::nice(19);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            tokio::task::LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    // An error means that nobody wants the attack any more.
                    _ = stopped => Ok(()),
                    ended = attack(plan, counted) => ended,
                }
            })
        })?;
        Ok(Self { ledger, stop, thread })
    }

    /// What has come of it so far.
    pub fn outcomes(&self) -> Outcomes {
        self.ledger.read()
    }

    /// Ends it.
    ///
    /// # Errors
    /// When the attackers could not go on, for instance since this process may not open so many files.
    pub fn end(self) -> anyhow::Result<Outcomes> {
        drop(self.stop);
        let ended = self.thread.join();
        ended
            .map_err(|_| anyhow!("the attackers panicked"))?
            .context("the attack")?;
        Ok(self.ledger.read())
    }
}

async fn attack(plan: Plan, ledger: Arc<Ledger>) -> anyhow::Result<()> {
    let plan = std::rc::Rc::new(plan);
    let mut attackers: JoinSet<anyhow::Result<std::convert::Infallible>> = JoinSet::new();
    for number in 0..plan.strangers {
        let from = address(number / STRANGERS_PER_ADDRESS);
        attackers.spawn_local(strangers::stand(plan.clone(), ledger.clone(), from));
    }
    let next = plan.strangers.div_ceil(STRANGERS_PER_ADDRESS);
    for number in 0..plan.slow_readers {
        let account = plan.first_account + number;
        attackers.spawn_local(insiders::read_nothing(
            plan.clone(),
            ledger.clone(),
            account,
            address(next),
        ));
    }
    for number in 0..plan.oversized {
        let account = plan.first_account + plan.slow_readers + number;
        attackers.spawn_local(insiders::send_without_end(
            plan.clone(),
            ledger.clone(),
            account,
            address(next + 1),
        ));
    }
    for number in 0..plan.guessers {
        attackers.spawn_local(guessing::guess(plan.clone(), ledger.clone(), number, address(next + 2)));
    }
    match attackers.join_next().await {
        // They never end but with an error.
        Some(ended) => match ended.context("an attacker panicked")?? {},
        None => std::future::pending().await,
    }
}

fn address(number: usize) -> IpAddr {
    Ipv4Addr::new(
        127,
        0,
        0,
        FIRST_ADDRESS.saturating_add(u8::try_from(number).unwrap_or(u8::MAX)),
    )
    .into()
}

/// A connection from this address; the error is in words, as what came of the attempt.
async fn connect(server: SocketAddr, from: IpAddr) -> Result<TcpStream, String> {
    let connected = async {
        let socket = TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        socket.connect(server).await
    };
    connected
        .await
        .map_err(|error: io::Error| format!("no connection: {}", error.kind()))
}

/// Writes what `said` gives until it gives nothing more, reads until the server closes, and says how it ended.
async fn until_closed(io: impl AsyncRead + AsyncWrite, mut said: impl Iterator<Item = Vec<u8>>) -> String {
    let (mut reader, mut writer) = tokio::io::split(io);
    let say = async {
        for bytes in &mut said {
            if writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err() {
                break;
            }
        }
        // What the server says about it is still to be heard.
        std::future::pending::<()>().await;
    };
    let mut heard = Vec::new();
    let hear = async {
        let mut bytes = [0; 1024];
        while let Ok(count @ 1..) = reader.read(&mut bytes).await {
            heard.extend_from_slice(&bytes[..count]);
            let excess = heard.len().saturating_sub(HEARD_BYTES_MAX);
            heard.drain(..excess);
        }
    };
    tokio::select! {
        () = say => {}
        () = hear => {}
    }
    last_word(&heard)
}

/// The condition of a stream error or of a refused authentication, if there was one.
fn last_word(heard: &[u8]) -> String {
    let heard = String::from_utf8_lossy(heard);
    for before in ["<stream:error><", "<failure xmlns='urn:ietf:params:xml:ns:xmpp-sasl'><"] {
        if let Some((_, condition)) = heard.rsplit_once(before) {
            let end = condition.find(|c: char| !c.is_ascii_alphanumeric() && c != '-');
            return condition[..end.unwrap_or(condition.len())].to_owned();
        }
    }
    "closed without a word".to_owned()
}

async fn rest(plan: &Plan) {
    // Never without any: a server that refuses at once would be asked by a loop that does nothing else.
    sleep(plan.pause.max(Duration::from_millis(1))).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_last_word_is_its_condition() {
        for (heard, expected) in [
            ("", "closed without a word"),
            ("<stream:stream><stream:features/>", "closed without a word"),
            (
                "<x/><stream:error><policy-violation xmlns='urn:x'/><text>y</text></stream:error></stream:stream>",
                "policy-violation",
            ),
            (
                "<failure xmlns='urn:ietf:params:xml:ns:xmpp-sasl'><not-authorized/></failure>",
                "not-authorized",
            ),
        ] {
            assert_eq!(last_word(heard.as_bytes()), expected);
        }
    }

    #[test]
    fn kinds_of_ends_are_bounded() {
        let ledger = Ledger::default();
        (0..100).for_each(|number| ledger.ended("x", number.to_string()));
        let ends = &ledger.read()["x"].ends;
        assert_eq!((ends.len(), ends["otherwise"]), (ENDS_MAX + 1, 100 - ENDS_MAX as u64));
    }
}
