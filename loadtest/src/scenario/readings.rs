//! Readings: MQTT devices that number their messages and survive the death of their edge, and what was acknowledged.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    fs::File,
    io::{self, BufWriter, Write as _},
    net::SocketAddr,
    path::PathBuf,
    rc::Rc,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::Context;
use clap::{Args, value_parser};
use heronry_mqtt::{Packet, Publish, QoS};
use serde::Serialize;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    fleet::{Fleet, together},
    measure::{
        generator::Watch,
        latency::{Latencies, Summary},
    },
    mqtt::{Client, DEFAULT_SERVER},
    options::{OutputOptions, ServerOptions, address, seconds},
    report::{Report, Rows, Tabular, microseconds, row},
};

const CONCURRENT_LOGINS: usize = 32;
/// Between two attempts of a device to come back.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a device tries to come back, and how long the last acknowledgements may take.
const PATIENCE: Duration = Duration::from_secs(180);

/// MQTT devices publish numbered readings to devices/NUMBER/reading with QoS 1, and repeat those that a lost connection has
/// left unacknowledged: readings per second, and how many of each device a database must have.
#[derive(Debug, Args)]
#[command(mut_arg("server", |server| server.default_value(DEFAULT_SERVER)))]
pub struct ReadingsOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Further addresses of the server. Devices take turns in where they go first, and go to the next when that is gone.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, value_delimiter = ',')]
    pub also: Vec<SocketAddr>,
    /// Addresses that come after those, and where no device goes first.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, value_delimiter = ',')]
    pub standby: Vec<SocketAddr>,
    /// Devices, each with an account and a persistent session.
    #[arg(long, default_value_t = 2000, value_parser = value_parser!(u32).range(1..))]
    pub devices: u32,
    /// Only every fourth device is like that. The others have clean sessions, reuse packet identifiers and repeat without
    /// DUP; two in four take a new client identifier for each connection, and half of those share one account.
    #[arg(long)]
    pub mixed_firmware: bool,
    /// From one reading of a device to its next, in seconds; 0: as fast as they are acknowledged.
    #[arg(long, value_parser = seconds, default_value = "1")]
    pub interval: Duration,
    /// Readings of a device that may be unacknowledged.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u16).range(1..=1000))]
    pub window: u16,
    /// Bytes of each payload, at least those of {"number":…}.
    #[arg(long, default_value_t = 100)]
    pub body_bytes: usize,
    /// How long, in seconds; Ctrl-C ends it sooner. The last acknowledgements are awaited in both cases.
    #[arg(long, value_parser = seconds, default_value = "10")]
    pub duration: Duration,
    /// End sooner, after so many readings of all devices together.
    #[arg(long)]
    pub count: Option<u64>,
    /// Write a line for each reading: device, number, and when it was first sent and when acknowledged, in µs since 1970.
    #[arg(long, value_name = "FILE")]
    pub times: Option<PathBuf>,
}

/// What was found.
#[derive(Debug, Serialize)]
pub struct Readings {
    /// For each device, how many of its readings were acknowledged. They have the numbers from 0 on.
    pub acknowledged: Vec<u64>,
    #[allow(missing_docs, reason = "said by its name")]
    pub readings_per_second: f64,
    /// Connections that were lost.
    pub reconnections: u64,
    /// Readings that were sent again.
    pub repeats: u64,
    /// From the first write of a reading to its PUBACK.
    pub latency: Summary,
}

/// How a device connects and repeats.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Firmware {
    /// It has a persistent session, counts its packet identifiers, and sets DUP.
    Careful,
    /// It does none of that.
    Clean,
    /// Nor does it keep its client identifier.
    Nameless,
    /// Nor has it an account of its own.
    Shared,
}

/// What all devices of a run share.
struct Load {
    /// One for each address.
    fleets: Vec<Fleet>,
    /// How many of them get first attempts.
    serving: usize,
    is_mixed: bool,
    interval: Duration,
    window: usize,
    body_bytes: usize,
    /// Readings that may still be begun.
    left: Cell<u64>,
    reconnections: Cell<u64>,
    repeats: Cell<u64>,
    latencies: RefCell<Latencies>,
    /// The file of `--times`, or its first error.
    times: RefCell<Option<io::Result<BufWriter<File>>>>,
}

struct Device {
    load: Rc<Load>,
    index: usize,
    acknowledged: u64,
    /// When each later reading was first sent.
    in_flight: VecDeque<Instant>,
    due: Instant,
}

/// Connects and publishes until the time is over and all readings are acknowledged.
///
/// # Errors
/// When a device is refused at first, cannot come back, or gets no acknowledgement.
pub async fn run(options: &ReadingsOptions) -> anyhow::Result<Report<Readings>> {
    let (load, devices) = (Rc::new(Load::new(options)?), options.devices as usize);
    load.fleets[0].check_room(devices)?;
    let connect = |index| {
        let load = Rc::clone(&load);
        async move { load.connect(index, 0).await }
    };
    let clients = together(0..devices, CONCURRENT_LOGINS, connect, |_| {}).await?;

    let (watch, mut running) = (Watch::start()?, JoinSet::new());
    for (index, client) in clients.into_iter().enumerate() {
        let device = Device {
            load: Rc::clone(&load),
            index,
            acknowledged: 0,
            in_flight: VecDeque::new(),
            due: Instant::now() + load.interval.mul_f64(index as f64 / devices as f64),
        };
        running.spawn_local(device.run(client));
    }
    let mut acknowledged = vec![0; devices];
    let finish = async {
        while let Some(ended) = running.join_next().await {
            let device = ended??;
            acknowledged[device.index] = device.acknowledged;
        }
        anyhow::Ok(())
    };
    let stop = async {
        timeout(options.duration, tokio::signal::ctrl_c()).await.ok();
        load.left.set(0);
        sleep(PATIENCE).await;
    };
    tokio::select! {
        finished = finish => finished?,
        () = stop => anyhow::bail!("the last readings were not acknowledged within {PATIENCE:?}"),
    }
    let verdict = watch.end()?;
    load.times
        .take()
        .map(|file| file?.flush())
        .transpose()
        .context("--times")?;
    let found = Readings {
        readings_per_second: acknowledged.iter().sum::<u64>() as f64 / verdict.wall_seconds,
        acknowledged,
        reconnections: load.reconnections.get(),
        repeats: load.repeats.get(),
        latency: load.latencies.borrow().summary(),
    };
    Ok(Report::new("readings", found, verdict))
}

impl Load {
    fn new(options: &ReadingsOptions) -> anyhow::Result<Self> {
        let fleet_at = |server| {
            let options = ServerOptions {
                server,
                ..options.server.clone()
            };
            Fleet::new(&options, false)
        };
        let addresses =
            std::iter::once(options.server.server).chain(options.also.iter().chain(&options.standby).copied());
        let times = options
            .times
            .as_ref()
            .map(File::create)
            .transpose()
            .context("--times")?;
        Ok(Self {
            times: RefCell::new(times.map(|file| Ok(BufWriter::new(file)))),
            fleets: addresses.map(fleet_at).collect::<anyhow::Result<_>>()?,
            serving: 1 + options.also.len(),
            is_mixed: options.mixed_firmware,
            interval: options.interval,
            window: options.window.into(),
            body_bytes: options.body_bytes,
            left: Cell::new(options.count.unwrap_or(u64::MAX)),
            reconnections: Cell::default(),
            repeats: Cell::default(),
            latencies: RefCell::default(),
        })
    }

    /// Connects a device at the address that is its turn after so many attempts.
    async fn connect(&self, index: usize, attempts: usize) -> anyhow::Result<Client> {
        let fleet = &self.fleets[(index % self.serving + attempts) % self.fleets.len()];
        let name = fleet.server().user(index);
        let account = match self.firmware(index) {
            Firmware::Careful => return Client::connect(fleet, index, Some(name)).await,
            Firmware::Clean => return Client::connect(fleet, index, None).await,
            Firmware::Nameless => index,
            // That of the first such device.
            Firmware::Shared => index % 4,
        };
        Client::connect_as(fleet, account, &format!("{name}-{attempts}"), true).await
    }

    /// Notes that a reading is acknowledged now.
    fn record(&self, device: usize, number: u64, took: Duration) {
        self.latencies.borrow_mut().record(took);
        let mut times = self.times.borrow_mut();
        if let Some(Ok(file)) = &mut *times {
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            let (sent, now) = (now.saturating_sub(took).as_micros(), now.as_micros());
            if let Err(error) = writeln!(file, "{device} {number} {sent} {now}") {
                *times = Some(Err(error));
            }
        }
    }

    fn firmware(&self, index: usize) -> Firmware {
        let all = [Firmware::Careful, Firmware::Clean, Firmware::Nameless, Firmware::Shared];
        all[if self.is_mixed { index % all.len() } else { 0 }]
    }
}

impl Device {
    async fn run(mut self, mut client: Client) -> anyhow::Result<Self> {
        let mut attempts = 0;
        while self.publish(&mut client).await.is_err() {
            self.load.reconnections.update(|count| count + 1);
            let lost = Instant::now();
            client = loop {
                attempts += 1;
                sleep(PAUSE).await;
                match self.load.connect(self.index, attempts).await {
                    Ok(client) => break client,
                    Err(error) if lost.elapsed() > PATIENCE => return Err(error),
                    Err(_) => {}
                }
            };
            // MQTT 3.1.1 §4.4
            for number in (self.acknowledged..).take(self.in_flight.len()) {
                client.queue(&self.reading(number, true));
                self.load.repeats.update(|count| count + 1);
            }
        }
        Ok(self)
    }

    /// Publishes on one connection until no reading is left.
    async fn publish(&mut self, client: &mut Client) -> anyhow::Result<()> {
        let load = Rc::clone(&self.load);
        let has_room = |device: &Self| device.in_flight.len() < load.window && load.left.get() > 0;
        loop {
            while has_room(self) && self.due <= Instant::now() {
                client.queue(&self.reading(self.acknowledged + self.in_flight.len() as u64, false));
                self.in_flight.push_back(Instant::now());
                self.due += load.interval;
                load.left.update(|left| left - 1);
            }
            client.flush().await?;
            if load.left.get() == 0 && self.in_flight.is_empty() {
                return Ok(());
            }
            let packets = tokio::select! {
                () = sleep_until(self.due), if has_room(self) => continue,
                packets = client.read() => packets?,
            };
            // PUBACKs come in the order of the publishes (§4.6).
            for _ in packets.iter().filter(|packet| matches!(packet, Packet::PubAck(_))) {
                let sent = self.in_flight.pop_front().context("a PUBACK too many")?;
                load.record(self.index, self.acknowledged, sent.elapsed());
                self.acknowledged += 1;
            }
        }
    }

    fn reading(&self, number: u64, dup: bool) -> Packet {
        let payload = format!(
            "{:1$}",
            format!(r#"{{"number":{number}}}"#),
            self.load.body_bytes.min(0xffff)
        );
        let (dup, ids) = match self.load.firmware(self.index) {
            Firmware::Careful => (dup, u16::MAX.into()),
            _ => (false, self.load.window as u64),
        };
        Packet::Publish(Publish {
            dup,
            qos: QoS::AtLeastOnce,
            topic: format!("devices/{}/reading", self.index).into(),
            id: (number % ids) as u16 + 1,
            payload: payload.into(),
            ..Publish::default()
        })
    }
}

/// The device and the number of a reading.
pub(super) fn reading_in(message: &Publish) -> Option<(usize, u64)> {
    let device = message.topic.as_str().strip_prefix("devices/")?.split_once('/')?.0;
    let number = std::str::from_utf8(&message.payload).ok()?.split([':', '}']).nth(1)?;
    device.parse().ok().zip(number.parse().ok())
}

impl Tabular for Readings {
    fn rows(&self) -> Rows {
        vec![
            row("acknowledged", self.acknowledged.iter().sum::<u64>().to_string()),
            row("readings per second", format!("{:.0}", self.readings_per_second)),
            row("connections lost", self.reconnections.to_string()),
            row("readings sent again", self.repeats.to_string()),
            row("PUBACK p50", microseconds(self.latency.p50_us as f64)),
            row("PUBACK p99", microseconds(self.latency.p99_us as f64)),
        ]
    }
}
