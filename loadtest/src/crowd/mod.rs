//! A crowd: as many resumable sessions as one process may hold, driven by commands. `loadtest/compare/million.py`
//! starts one for each edge.
//!
//! Each line of standard input is a command in JSON, answered by one line of standard output. The process ends with its
//! input. Devices are paired: the even one sends and publishes, the odd one receives, and is the one that is cut off.

mod device;

use std::{
    cell::{Cell, RefCell},
    io::Write as _,
    net::SocketAddr,
    ops::Range,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use clap::Args;
use heronry_client::{ConnectError, Options, Server, connection::OpenSession};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    time::sleep,
};

use self::device::{Device, Sequence, TIMEOUT, increment};
use crate::{
    fleet::{Fleet, together},
    measure::latency::Latencies,
    options::ServerOptions,
    pubsub::{NodeKind, Numbered, Publication, Service},
};

const PAYLOAD_BYTES: usize = 100;
const ITEMS_KEPT: u32 = 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Sessions that `make million` drives; not meant to be started by hand.
#[derive(Debug, Args)]
pub struct CrowdOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    /// Further addresses of the server, used in turn. Connecting gets slow when half of the local ports lead to one address.
    #[arg(long, value_name = "IP:PORT", value_delimiter = ',')]
    pub also: Vec<SocketAddr>,
    /// Operations in flight.
    #[arg(long, default_value_t = 256)]
    pub concurrency: usize,
}

/// For instance `{"log_in": 1000}`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Command {
    /// Log devices in until there are so many.
    LogIn(usize),
    /// Send so many messages, pair after pair. Each is acknowledged, and has arrived unless its recipient is
    /// unreachable.
    Send(usize),
    /// Give so many pairs a pubsub node and a subscription, unless they have one.
    Subscribe(usize),
    /// Publish so many items, node after node. Each is confirmed, and its notification has arrived.
    Publish(usize),
    /// Make every recipient unreachable, send so many messages into the dead connections, and reset those.
    Cut(usize),
    /// Resume every recipient's session, and wait for the messages that it has missed.
    Resume,
    /// Only answer.
    Count,
}

/// The answer to a command. All counts but `operations` are totals since the start.
#[derive(Debug, Serialize)]
struct Answer {
    error: Option<String>,
    /// Operations that this command has completed, and how long each took.
    operations: u64,
    latencies: Latencies,
    connected: usize,
    /// Logins that were tried again after a temporary failure.
    retries: u32,
    /// Messages and items that the server has acknowledged; those of them that have not arrived; duplicates and
    /// reordered ones.
    acknowledged: u64,
    missing: u64,
    misplaced: u64,
}

struct Crowd {
    fleet: Fleet,
    addresses: Vec<SocketAddr>,
    concurrency: usize,
    service: Service,
    devices: RefCell<Vec<Rc<Device>>>,
    /// Pairs that have a pubsub node.
    nodes: Cell<usize>,
    retries: Cell<u32>,
    latencies: RefCell<Latencies>,
}

/// Executes commands until standard input ends.
///
/// # Errors
/// When a line is no command. A command that fails says so in its answer.
pub async fn run(options: &CrowdOptions) -> anyhow::Result<()> {
    let crowd = Rc::new(Crowd {
        fleet: Fleet::new(&options.server, false)?,
        addresses: [&[options.server.server], &options.also[..]].concat(),
        concurrency: options.concurrency,
        service: Service {
            address: format!("pubsub.{}", options.server.domain),
        },
        devices: RefCell::default(),
        nodes: Cell::default(),
        retries: Cell::default(),
        latencies: RefCell::default(),
    });
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let command = serde_json::from_str(&line).context("reading a command")?;
        let error = crowd.execute(command).await.err();
        writeln!(std::io::stdout(), "{}", serde_json::to_string(&crowd.answer(error))?)?;
    }
    Ok(())
}

impl Crowd {
    async fn execute(self: &Rc<Self>, command: Command) -> anyhow::Result<()> {
        match command {
            Command::LogIn(count) => {
                self.fleet.check_room(count)?;
                // The first one alone: it derives the keys for all.
                for count in [count.min(1), count] {
                    let present = self.devices.borrow().len();
                    let new = self.each(present..count, Self::log_in).await?;
                    self.devices.borrow_mut().extend(new);
                }
            }
            Command::Send(count) => drop(self.each(0..count, Self::send).await?),
            Command::Subscribe(count) => {
                let new = self
                    .each(self.nodes.get()..count.min(self.pairs()), Self::subscribe)
                    .await?;
                self.nodes.set(self.nodes.get() + new.len());
            }
            Command::Publish(count) => drop(self.each(0..count, Self::publish).await?),
            Command::Cut(count) => {
                self.each_recipient(|device| device.unreachable.set(true));
                self.each(0..count, Self::send).await?;
                self.each_recipient(Device::cut);
            }
            Command::Resume => drop(self.each(0..self.pairs(), Self::resume).await?),
            Command::Count => {}
        }
        Ok(())
    }

    /// Runs and times an operation for each number.
    async fn each<T: 'static, F: Future<Output = anyhow::Result<T>> + 'static>(
        self: &Rc<Self>,
        numbers: Range<usize>,
        operation: fn(Rc<Self>, usize) -> F,
    ) -> anyhow::Result<Vec<T>> {
        let timed = |number| {
            let crowd = Rc::clone(self);
            async move {
                let began = Instant::now();
                let result = operation(Rc::clone(&crowd), number).await?;
                crowd.latencies.borrow_mut().record(began.elapsed());
                Ok(result)
            }
        };
        together(numbers, self.concurrency, timed, |_| {}).await
    }

    async fn log_in(self: Rc<Self>, number: usize) -> anyhow::Result<Rc<Device>> {
        let options = self.options(number)?;
        let session = self.retrying(|| OpenSession::open_resumable(&options)).await?;
        self.fleet.keep_keys(number, &session);
        Device::new(session)
    }

    async fn resume(self: Rc<Self>, pair: usize) -> anyhow::Result<()> {
        let (options, [_, device]) = (self.options(2 * pair + 1)?, self.pair(pair)?);
        let attempt = || {
            OpenSession::resume(
                &options,
                (device.jid.clone(), device.sm_id.clone()),
                device.handled.get(),
            )
        };
        let (session, handled) = self.retrying(attempt).await?;
        ensure!(handled.is_some(), "the session of {} was not resumed", device.jid);
        device.attach(session)?;
        let arrived = device.reach(&device.messages.last, device.messages.sent.get()).await;
        arrived.context("waiting for missed messages")
    }

    async fn send(self: Rc<Self>, turn: usize) -> anyhow::Result<()> {
        let [sender, recipient] = self.pair(turn % self.pairs().max(1))?;
        let chat = Publication::chat(recipient.jid.as_str(), Numbered::new(PAYLOAD_BYTES));
        let (number, message) = next(&recipient.messages, &chat);
        sender.send(&message).await?;
        increment(&recipient.messages.acknowledged);
        if recipient.unreachable.get() {
            return Ok(());
        }
        recipient
            .reach(&recipient.messages.last, number)
            .await
            .context("waiting for a message")
    }

    async fn subscribe(self: Rc<Self>, pair: usize) -> anyhow::Result<()> {
        let [publisher, subscriber] = self.pair(pair)?;
        let node = publisher.jid.bare_str();
        let creation = Service::creation(node, NodeKind { items: ITEMS_KEPT });
        publisher.request(&self.service.request(&creation)).await?;
        let subscription = Service::subscription(node, subscriber.jid.as_str());
        subscriber.request(&self.service.request(&subscription)).await
    }

    async fn publish(self: Rc<Self>, turn: usize) -> anyhow::Result<()> {
        let [publisher, subscriber] = self.pair(turn.checked_rem(self.nodes.get()).context("there is no node")?)?;
        let publication = self
            .service
            .publication(publisher.jid.bare_str(), Numbered::new(PAYLOAD_BYTES));
        let (number, request) = next(&subscriber.items, &publication);
        publisher.request(&request).await?;
        increment(&subscriber.items.acknowledged);
        subscriber
            .reach(&subscriber.items.last, number)
            .await
            .context("waiting for a notification")
    }

    async fn retrying<T, F>(&self, attempt: impl Fn() -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<T, ConnectError>>,
    {
        let began = Instant::now();
        loop {
            match attempt().await {
                Err(error) if error.is_transient() && began.elapsed() < TIMEOUT => {
                    increment(&self.retries);
                    sleep(error.retry_after().unwrap_or(RETRY_AFTER)).await;
                }
                result => return result.context("logging in"),
            }
        }
    }

    fn options(&self, number: usize) -> anyhow::Result<Options> {
        let address = Server::Address(self.addresses[number / 2 % self.addresses.len()]);
        Ok(self.fleet.options(number)?.server(address).sasl2(true).tokens(false))
    }

    fn pairs(&self) -> usize {
        self.devices.borrow().len() / 2
    }

    fn pair(&self, number: usize) -> anyhow::Result<[Rc<Device>; 2]> {
        let devices = self.devices.borrow();
        devices
            .as_chunks()
            .0
            .get(number)
            .cloned()
            .context("too few devices have logged in")
    }

    fn each_recipient(&self, action: impl Fn(&Device)) {
        self.devices
            .borrow()
            .iter()
            .skip(1)
            .step_by(2)
            .for_each(|device| action(device));
    }

    fn answer(&self, error: Option<anyhow::Error>) -> Answer {
        let (devices, latencies) = (self.devices.borrow(), self.latencies.take());
        let total = |count: fn(&Sequence) -> u32| {
            let of = |device: &Rc<Device>| u64::from(count(&device.messages) + count(&device.items));
            devices.iter().map(of).sum()
        };
        Answer {
            error: error.map(|error| format!("{error:#}")),
            operations: latencies.summary().count,
            latencies,
            connected: devices.iter().filter(|device| device.is_connected()).count(),
            retries: self.retries.get(),
            acknowledged: total(|sequence| sequence.acknowledged.get()),
            missing: total(Sequence::missing),
            misplaced: total(|sequence| sequence.misplaced.get()),
        }
    }
}

/// The next number of a sequence, and the stanza that carries it.
fn next(sequence: &Sequence, publication: &Publication) -> (u32, String) {
    let (number, mut stanza) = (increment(&sequence.sent), String::new());
    publication.write(number.into(), &mut stanza);
    (number, stanza)
}
