//! The floor: messages or notifications through a relay that understands nothing. What it costs no server can save.

use std::{
    convert::Infallible,
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    process::{Child, Command, Stdio},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, anyhow};
use heronry_xmpp::xml::Framer;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
};

use super::{
    fanout::{self, Measured},
    messages::{self, Messages},
};
use crate::{
    fleet::check_room,
    measure::{machine, process::Process},
    options::FloorOptions,
    pubsub::{Completed, Fanouts, Heard, Numbered, listen},
    relay,
    report::Report,
    traffic::{End, Pair, Tally},
};

/// What stands before and after the payload of a notification (XEP-0060 §7.1.2.1), about as long as a server's.
const NOTIFICATION: (&str, &str) = (
    "<message from='pubsub.localhost' to='u1000@localhost/resource' type='headline' id='0123456789abcdef0123456789abcdef'>\
     <event xmlns='http://jabber.org/protocol/pubsub#event'><items node='0123456789abcdef'><item id='0123456789abcdef'>",
    "</item></items></event></message>",
);

/// Starts a relay as a process of its own and measures it as if it were a server.
///
/// # Errors
/// When the relay cannot be started or a connection to it is lost.
pub async fn run(options: &FloorOptions) -> anyhow::Result<Report<Messages>> {
    let relay = RelayProcess::start(options.relay_pin)?;
    let tally = Rc::new(Tally::default());
    let mut pairs = Vec::with_capacity(options.traffic.pairs);
    for number in 0..options.traffic.pairs {
        let sender = End::new(relay.connect(number as u32, 0).await?, Framer::headless());
        let receiver = End::new(relay.connect(number as u32, 1).await?, Framer::headless());
        let to = format!("u{number}@localhost/resource");
        let traffic = &options.traffic;
        pairs.push(Pair::new(
            sender,
            receiver,
            &to,
            traffic.window,
            traffic.body_bytes,
            tally.clone(),
        ));
    }
    let process = Process::new(relay.child.id());
    let (result, verdict) = messages::measure(pairs, &options.traffic, &tally, Some(process)).await?;
    Ok(Report::new("floor", result, verdict))
}

/// As [`run`], with one publisher and so many subscribers. An item is published when all have the one before.
///
/// # Errors
/// Also when the process may not open so many sockets.
pub async fn fanout(options: &FloorOptions, subscribers: u32) -> anyhow::Result<Report<Measured>> {
    check_room(u64::from(subscribers) + 1, machine::open_files_max())?;
    let relay = RelayProcess::start(options.relay_pin)?;
    let mut ends = Vec::with_capacity(subscribers as usize);
    for _ in 0..subscribers {
        let mut stream = relay.connect(0, relay::SUBSCRIBER).await?;
        stream.read_u8().await.context("subscribing at the relay")?;
        ends.push(End::new(stream, Framer::headless()));
    }
    let publisher = relay.connect(0, relay::PUBLISHER).await?;
    let (complete, completed) = mpsc::unbounded_channel();
    let (heard, tally) = (Rc::new(Heard::new(ends.len(), complete)), Fanouts::default());
    let times = (options.traffic.warm_up, options.traffic.duration);
    let process = Process::new(relay.child.id());
    let payload = Numbered::new(options.traffic.body_bytes);
    let measured = tokio::select! {
        measured = fanout::measure(subscribers, times, Some(process), &tally, &heard, &mut []) => measured?,
        Err(error) = publish(publisher, &payload, completed, &tally) => return Err(error),
        stopped = listen(ends, heard.clone()) => return Err(stopped.into()),
    };
    let verdict = measured.generator.clone();
    Ok(Report::new("floor", measured, verdict))
}

/// Writes one notification after the other, until that fails.
async fn publish(
    mut publisher: TcpStream,
    payload: &Numbered,
    mut completed: mpsc::UnboundedReceiver<Completed>,
    tally: &Fanouts,
) -> anyhow::Result<Infallible> {
    loop {
        let (item, mut text) = (machine::monotonic_us(), NOTIFICATION.0.to_owned());
        payload.write(item, &mut text);
        text.push_str(NOTIFICATION.1);
        publisher.write_all(text.as_bytes()).await?;
        let complete = completed.recv().await.context("the subscribers have ended")?;
        let last = complete.map_err(|why| anyhow!(why))?.at;
        tally
            .last
            .borrow_mut()
            .record(Duration::from_micros(last.saturating_sub(item)));
        tally.items.set(tally.items.get() + 1);
    }
}

/// What the relay's process does: prints its port, relays, and ends with its standard input.
///
/// # Errors
/// When it cannot listen or relay.
pub fn relay() -> anyhow::Result<()> {
    let pin = std::env::var(PIN).ok().map(|processor| processor.parse()).transpose()?;
    if let Some(processor) = pin {
        machine::pin(processor)?;
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?.port());
    io::stdout().flush()?;
    std::thread::spawn(|| {
        let _ = io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    });
    Ok(relay::run(&listener)?)
}

/// The environment variable that tells the relay its processor.
const PIN: &str = "HERONRY_LOADTEST_RELAY_PIN";

struct RelayProcess {
    child: Child,
    port: u16,
}

impl RelayProcess {
    fn start(pin: Option<usize>) -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("relay").stdin(Stdio::piped()).stdout(Stdio::piped());
        if let Some(processor) = pin {
            command.env(PIN, processor.to_string());
        }
        let mut child = command.spawn().context("starting the relay")?;
        let mut line = String::new();
        if let Some(output) = child.stdout.take() {
            BufReader::new(output).read_line(&mut line)?;
        }
        let mut relay = Self { child, port: 0 };
        relay.port = line.trim().parse().context("the relay did not start")?;
        Ok(relay)
    }

    async fn connect(&self, pair: u32, side: u8) -> anyhow::Result<TcpStream> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.set_nodelay(true)?;
        stream.write_all(&relay::hello(pair, side)).await?;
        Ok(stream)
    }
}

impl Drop for RelayProcess {
    fn drop(&mut self) {
        // Both fail only when it has ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
