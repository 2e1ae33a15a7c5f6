//! A power cut: all devices lose their connection at once and come back at once. How long it takes until all are back,
//! and what that costs the server.
//!
//! A device comes back as the device SDK does: it asks for everything in one request, waits longer after each failure,
//! and heeds a server that says when it would have it. TLS sessions are not resumed, so the server does all of its
//! work.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, HashMap},
    rc::Rc,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context, bail};
use heronry_client::{
    ConnectError, LoginToken, Mechanism, Options, TokenCache,
    connection::OpenSession,
    jid::{BareJid, FullJid},
};
use heronry_xmpp::backoff::{Backoff, jittered};
use serde::Serialize;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    fleet::{Fleet, together},
    measure::{
        generator::Watch,
        latency::{Latencies, Summary},
        process::Process,
    },
    options::{Return, StormOptions, TlsMode},
    progress,
    report::{Report, Rows, ServerUse, Tabular, bytes, microseconds, row},
};

/// A device's wait after its first failure; each further one is twice as long, up to the longest.
const FIRST_WAIT: Duration = Duration::from_secs(1);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// Kinds of errors that are told apart. Further ones are counted together.
const ERRORS_MAX: usize = 16;

/// What was found.
#[derive(Clone, Debug, Serialize)]
pub struct Storm {
    /// How the devices came back.
    pub how: Return,
    /// Devices that lost their connection.
    pub sessions: usize,
    /// Those that had a session again.
    pub back: usize,
    /// From the cut until the last of those had it.
    pub back_seconds: f64,
    /// Sessions that went on (XEP-0198 §5). The others are new.
    pub resumed: usize,
    /// Devices that were let in by token (XEP-0484).
    pub by_token: usize,
    /// From the cut to the session, waits included.
    pub until_back: Summary,
    /// The attempt that succeeded, from connecting to the session.
    pub attempt: Summary,
    /// Devices that were told to come later.
    pub put_off: usize,
    /// Those of them that did, and are back.
    pub put_off_and_back: usize,
    /// Attempts that failed otherwise, by what went wrong.
    pub errors: BTreeMap<String, u64>,
    /// CPU time of the server for each return, with what it does about lost connections; `None` when its process id was
    /// not given.
    pub server_cpu_us_per_return: Option<f64>,
    /// The most memory the server had, from the cut on.
    pub server_peak_bytes: Option<u64>,
    /// Its memory before.
    pub server_bytes_before: Option<u64>,
    /// The server's process.
    pub server: Option<ServerUse>,
}

/// Logs everybody in, cuts all connections, and waits until all are back.
///
/// # Errors
/// When a device cannot log in at first, or is not let in again for a reason that does not pass.
pub async fn run(options: &StormOptions) -> anyhow::Result<Report<Storm>> {
    let how = options.how;
    if how == Return::Fast && (options.server.tls == TlsMode::None || options.server.mechanism.is_some()) {
        bail!("tokens are given inside TLS only, and not with a mechanism of our choice");
    }
    let fleet = Fleet::new(&options.server, true)?;
    fleet.check_room(options.sessions)?;
    let crew = Rc::new(Crew {
        fleet,
        tokens: Arc::default(),
        how,
        tally: Tally::default(),
    });
    let bar = progress::count("sessions", options.sessions as u64);
    let first = |number| {
        let crew = Rc::clone(&crew);
        async move { crew.enter(number, None).await.map(|entered| entered.session) }
    };
    let sessions = together(0..options.sessions, options.concurrency, first, |_| bar.inc(1)).await?;
    bar.finish_and_clear();
    sleep(options.settle).await;
    crew.tally.clear();

    let process = options.server.process();
    let sample = || {
        let sample = process.as_ref().map(Process::sample).transpose();
        sample.context("reading the server's process")
    };
    let before = sample()?;
    if let Some(process) = &process {
        process.forget_peak();
    }
    let watch = Watch::start()?;
    let cut = Instant::now();
    let lost: Vec<_> = sessions.into_iter().map(lose).collect::<Result<_, _>>()?;
    let mut returning = JoinSet::new();
    for (number, earlier) in lost.into_iter().enumerate() {
        let (crew, spread) = (Rc::clone(&crew), options.spread);
        returning.spawn_local(async move {
            sleep(spread.mul_f64(fraction(number))).await;
            crew.come_back(number, earlier, cut).await
        });
    }
    let bar = progress::count("back", options.sessions as u64);
    let mut back = Vec::with_capacity(options.sessions);
    let all = async {
        while let Some(session) = returning.join_next().await {
            back.push(session.context("a device panicked")??);
            bar.inc(1);
        }
        anyhow::Ok(cut.elapsed())
    };
    let took = match timeout(options.patience, all).await {
        Ok(took) => took?,
        // The last that came is the latest there is.
        Err(_) => Duration::from_micros(crew.tally.until_back.borrow().summary().max_us),
    };
    bar.finish_and_clear();
    // The server first: looking at ourselves costs it nothing.
    let (after, peak) = (sample()?, process.as_ref().and_then(|process| process.peak().ok()));
    let verdict = watch.end()?;
    returning.shutdown().await;

    let tally = &crew.tally;
    let server = before
        .zip(after)
        .map(|(before, after)| ServerUse::between(before, after, verdict.wall_seconds));
    let found = Storm {
        how,
        sessions: options.sessions,
        back: back.len(),
        back_seconds: took.as_secs_f64(),
        resumed: tally.resumed.get(),
        by_token: tally.by_token.get(),
        until_back: tally.until_back.borrow().summary(),
        attempt: tally.attempts.borrow().summary(),
        put_off: tally.put_off.get(),
        put_off_and_back: tally.put_off_and_back.get(),
        errors: tally.errors.borrow().clone(),
        server_cpu_us_per_return: server
            .as_ref()
            .map(|server| server.cpu_seconds * 1e6 / back.len().max(1) as f64),
        server_peak_bytes: peak,
        server_bytes_before: before.map(|before| before.rss_bytes),
        server,
    };
    Ok(Report::new("storm", found, verdict))
}

/// What a device remembers of a session that it has lost.
type Lost = (FullJid, Option<Box<str>>);

/// Resets a connection without closing its stream: so it looks when power or network are gone.
fn lose(session: OpenSession) -> std::io::Result<Lost> {
    session.transport.socket().set_zero_linger()?;
    Ok((session.jid, session.resumable))
}

/// All devices, and what they count.
struct Crew {
    fleet: Fleet,
    tokens: Arc<Tokens>,
    how: Return,
    tally: Tally,
}

#[derive(Default)]
struct Tally {
    resumed: Cell<usize>,
    by_token: Cell<usize>,
    until_back: RefCell<Latencies>,
    attempts: RefCell<Latencies>,
    put_off: Cell<usize>,
    put_off_and_back: Cell<usize>,
    errors: RefCell<BTreeMap<String, u64>>,
}

/// A device that has been let in.
struct Entered {
    session: OpenSession,
    resumed: bool,
    /// How long the attempt took that succeeded.
    attempt: Duration,
    was_put_off: bool,
}

impl Crew {
    async fn come_back(&self, number: usize, (jid, previd): Lost, cut: Instant) -> anyhow::Result<OpenSession> {
        let earlier = previd
            .filter(|_| self.how == Return::Resume)
            .map(|previd| (jid, previd));
        let entered = self.enter(number, earlier).await?;
        let tally = &self.tally;
        tally.until_back.borrow_mut().record(cut.elapsed());
        tally.attempts.borrow_mut().record(entered.attempt);
        count(&tally.resumed, entered.resumed);
        let by_token = matches!(entered.session.mechanism, Some(Mechanism::Token { .. }));
        count(&tally.by_token, by_token);
        count(&tally.put_off_and_back, entered.was_put_off);
        Ok(entered.session)
    }

    /// Comes until it is let in, as the SDK does.
    async fn enter(&self, number: usize, earlier: Option<(FullJid, Box<str>)>) -> anyhow::Result<Entered> {
        let options = self.options(number)?;
        let (mut backoff, mut was_put_off) = (Backoff::new(FIRST_WAIT, LONGEST_WAIT), false);
        loop {
            let began = Instant::now();
            let attempt = match earlier.clone() {
                // Nobody has said anything to it.
                Some(earlier) => OpenSession::resume(&options, earlier, 0).await,
                None => OpenSession::open_resumable(&options)
                    .await
                    .map(|session| (session, None)),
            };
            let error = match attempt {
                Ok((session, handled)) => {
                    self.fleet.keep_keys(number, &session);
                    return Ok(Entered {
                        session,
                        resumed: handled.is_some(),
                        attempt: began.elapsed(),
                        was_put_off,
                    });
                }
                Err(error) if error.is_transient() => error,
                Err(error) => {
                    let user = self.fleet.server().user(number);
                    return Err(error).with_context(|| format!("{user} cannot log in"));
                }
            };
            if let Some(after) = error.retry_after() {
                count(&self.tally.put_off, !was_put_off);
                was_put_off = true;
                sleep(after).await;
                continue;
            }
            self.tally.failed(&error);
            // Up to half of it less, and not the same for all.
            sleep(jittered(backoff.next_delay(), fraction(number))).await;
        }
    }

    fn options(&self, number: usize) -> anyhow::Result<Options> {
        let options = self.fleet.options(number)?.sasl2(true);
        Ok(options
            .tokens(self.how != Return::Scram)
            .token_cache(Arc::clone(&self.tokens) as Arc<dyn TokenCache>))
    }
}

impl Tally {
    fn clear(&self) {
        self.put_off.set(0);
        self.errors.borrow_mut().clear();
    }

    fn failed(&self, error: &ConnectError) {
        let mut errors = self.errors.borrow_mut();
        let mut what = error.to_string();
        if errors.len() >= ERRORS_MAX && !errors.contains_key(&what) {
            what = "others".to_owned();
        }
        *errors.entry(what).or_default() += 1;
    }
}

fn count(counter: &Cell<usize>, happened: bool) {
    counter.set(counter.get() + usize::from(happened));
}

/// From 0 to 1, well spread over the devices and the same in every run.
fn fraction(number: usize) -> f64 {
    const GOLDEN: f64 = 0.618_033_988_749_895;
    (number as f64 * GOLDEN).fract()
}

/// What devices keep in their flash.
#[derive(Default)]
struct Tokens(Mutex<HashMap<BareJid, LoginToken>>);

impl TokenCache for Tokens {
    fn load(&self, account: &BareJid) -> Option<LoginToken> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(account)
            .cloned()
    }

    fn replace(&self, account: &BareJid, token: &LoginToken) {
        let mut tokens = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tokens.insert(account.clone(), token.clone());
    }
}

impl Tabular for Storm {
    fn rows(&self) -> Rows {
        let mut rows = vec![
            row(
                "back",
                format!("{} of {} in {:.1} s", self.back, self.sessions, self.back_seconds),
            ),
            row("… sessions that went on", self.resumed.to_string()),
            row("… let in by token", self.by_token.to_string()),
            row(
                "from the cut to the session p50",
                microseconds(self.until_back.p50_us as f64),
            ),
            row(
                "from the cut to the session p99",
                microseconds(self.until_back.p99_us as f64),
            ),
            row("the attempt alone p50", microseconds(self.attempt.p50_us as f64)),
            row("the attempt alone p99", microseconds(self.attempt.p99_us as f64)),
            row(
                "told to come later",
                format!("{}, of which {} are back", self.put_off, self.put_off_and_back),
            ),
        ];
        for (what, count) in &self.errors {
            rows.push(row("failed attempts", format!("{count}: {what}")));
        }
        if let Some(cost) = self.server_cpu_us_per_return {
            rows.push(row("server CPU per return", microseconds(cost)));
        }
        if let Some(server) = &self.server {
            rows.push(row("server CPU", format!("{:.2} s", server.cpu_seconds)));
        }
        if let (Some(before), Some(peak)) = (self.server_bytes_before, self.server_peak_bytes) {
            let memory = format!("{}, at most {}", bytes(before as f64), bytes(peak as f64));
            rows.push(row("server memory before", memory));
        }
        rows
    }
}
