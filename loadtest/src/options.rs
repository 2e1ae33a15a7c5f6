//! The command line.

use std::{
    net::{SocketAddr, ToSocketAddrs},
    path::PathBuf,
    time::Duration,
};

use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::Serialize;
use tokio::time::{Instant, Interval, interval_at};

/// Simulated devices that measure any MQTT or XMPP server. `run` takes a scenario; the other commands each measure one thing.
///
/// Their accounts must exist: user number n is PREFIXn@DOMAIN with the password of the template.
#[derive(Debug, Parser)]
#[command(name = "heronry-loadtest", version)]
pub struct Options {
    /// What to do.
    #[command(subcommand)]
    pub scenario: Scenario,
}

#[derive(Debug, Subcommand)]
#[allow(missing_docs, reason = "each variant's documentation is its type's")]
pub enum Scenario {
    Run(crate::run::RunOptions),
    Idle(IdleOptions),
    Messages(MessagesOptions),
    Login(LoginOptions),
    Things(crate::scenario::things::ThingsOptions),
    Floor(FloorOptions),
    Fanout(FanoutOptions),
    Room(crate::scenario::room::RoomOptions),
    Bystander(crate::scenario::bystander::BystanderOptions),
    Telemetry(TelemetryOptions),
    Mixed(MixedOptions),
    Steady(SteadyOptions),
    Storm(StormOptions),
    Hostile(HostileOptions),
    Overload(crate::scenario::overload::OverloadOptions),
    Mqtt(crate::scenario::mqtt::MqttOptions),
    /// Opens MQTT connections and leaves them idle: bytes of server memory per connection, and its CPU time.
    #[command(mut_arg("presence", |presence| presence.hide(true)))]
    #[command(mut_arg("server", |server| server.default_value(crate::mqtt::DEFAULT_SERVER)))]
    MqttIdle(IdleOptions),
    Readings(crate::scenario::readings::ReadingsOptions),
    Replay(crate::scenario::replay::ReplayOptions),
    Scenarios(crate::shipped::ScenariosOptions),
    Compare(crate::compare::CompareOptions),
    Merge(crate::compare::MergeOptions),
    #[command(hide = true)]
    Page(crate::compare::PageOptions),
    Plan(crate::plan::PlanOptions),
    #[command(hide = true)]
    Crowd(crate::crowd::CrowdOptions),
    Bikes(crate::bikes::BikesOptions),
    Demo(crate::demo::DemoOptions),
    Check(CheckOptions),
    /// The relay that `floor` measures; not meant to be started by hand.
    #[command(hide = true)]
    Relay,
}

/// Opens sessions and leaves them idle: bytes of server memory per session, and its CPU time.
#[derive(Debug, Args)]
pub struct IdleOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Numbers of sessions at which memory is read, ascending.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,19000")]
    pub steps: Vec<usize>,
    /// Sessions being opened at the same time.
    #[arg(long, default_value_t = 64)]
    pub concurrency: usize,
    /// Wait after each step before memory is read, in seconds: collectors run, buffers shrink.
    #[arg(long, value_parser = seconds, default_value = "5")]
    pub settle: Duration,
    /// Then count the server's CPU time for so many seconds, before the first session and after each step. It needs `--pid`. 0: not.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, default_value = "0")]
    pub watch: Duration,
    /// Send initial presence in every session.
    #[arg(long)]
    pub presence: bool,
}

/// Pairs of sessions exchange chat messages: CPU time per message, latencies, messages per second.
#[derive(Debug, Args)]
pub struct MessagesOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub traffic: TrafficOptions,
    /// Where those log in who receive, if elsewhere than those who send: another edge of a cluster.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub receivers: Option<SocketAddr>,
}

/// Logs in and out again and again: logins per second of server CPU time.
#[derive(Debug, Args)]
pub struct LoginOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Accounts that take turns.
    #[arg(long, default_value_t = 100)]
    pub users: usize,
    /// Logins going on at the same time.
    #[arg(long, default_value_t = 32)]
    pub concurrency: usize,
    /// Contacts of each account. A login then also asks for the roster, says that it is there and waits until every contact's
    /// presence has come. The contacts are as many further accounts as there are users, which stay all the time; before
    /// anything is measured they all subscribe to each other, unless they have.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub contacts: usize,
    /// Measured time in seconds.
    #[arg(long, value_parser = seconds, default_value = "10")]
    pub duration: Duration,
}

/// One publishes and all others are notified (XEP-0060), an item at a time: CPU time per notification, time until the last subscriber
/// has it.
#[derive(Debug, Args)]
pub struct FanoutOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub pubsub: PubsubOptions,
    /// Sessions that are subscribed.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub subscribers: u32,
    /// Further edges of the server. Subscribers are spread over all of them.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, value_delimiter = ',')]
    pub also: Vec<SocketAddr>,
    /// Processes that share the subscribers: each has one event loop, and may open only so many files. There are at least as many as edges.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub processes: usize,
    /// Which of these processes this is, and the node to subscribe to; not meant to be said by hand.
    #[arg(long, hide = true, requires = "node")]
    pub part: Option<u32>,
    #[arg(long, hide = true, requires = "part")]
    #[allow(missing_docs, reason = "said with part")]
    pub node: Option<String>,
    /// Then measure once more with so many further subscribers that read nothing and acknowledge nothing (XEP-0198): the server has to keep what is
    /// for them, and the others are not to notice.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub slow: u32,
    /// Items that the node keeps; 0: none, they are only passed on.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub keep: u32,
    /// Time between the last notification of an item and the next item, in seconds.
    #[arg(long, value_parser = seconds, default_value = "0")]
    pub pause: Duration,
}

/// Many publish to nodes of their own, and few listen (XEP-0060): CPU time per publish, publishes per second. Each item is confirmed
/// before its publisher sends the next, and makes one notification.
#[derive(Debug, Args)]
pub struct TelemetryOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub pubsub: PubsubOptions,
    /// Sessions that publish, and their nodes.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    pub publishers: u32,
    /// Sessions that share the subscriptions.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub subscribers: u32,
    /// Items that each node keeps; 0: none, they are only passed on.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    pub keep: u32,
    /// Time from the confirmation of an item to the next one of its publisher, in seconds.
    #[arg(long, value_parser = seconds, default_value = "0")]
    pub pause: Duration,
}

/// Everything at once, at a steady rate: sensors publish, everybody is told of a configuration, and pairs exchange messages. How long
/// each waits for the others.
#[derive(Debug, Args)]
pub struct MixedOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub pubsub: PubsubOptions,
    /// Sessions that publish to nodes of their own, which keep ten items.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    pub publishers: u32,
    /// From one item of a publisher to its next, in seconds.
    #[arg(long, value_parser = seconds, default_value = "1")]
    pub publish_every: Duration,
    /// Sessions that are subscribed to the configuration.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub subscribers: u32,
    /// From one configuration to the next, in seconds.
    #[arg(long, value_parser = seconds, default_value = "2")]
    pub configure_every: Duration,
    /// Pairs of sessions; in each there is always one message on the way.
    #[arg(long, default_value_t = 2)]
    pub pairs: usize,
}

/// The pubsub service and what is published.
#[derive(Clone, Debug, Args)]
pub struct PubsubOptions {
    /// Address of the pubsub service, if it is not pubsub.DOMAIN. The first account must be allowed to create nodes.
    #[arg(long, value_name = "DOMAIN")]
    pub service: Option<String>,
    /// Bytes of text in each item.
    #[arg(long, default_value_t = 100)]
    pub payload_bytes: usize,
    /// Logins and subscriptions going on at the same time.
    #[arg(long, default_value_t = 32)]
    pub concurrency: usize,
    /// Time before measuring starts, in seconds.
    #[arg(long, value_parser = seconds, default_value = "2")]
    pub warm_up: Duration,
    /// Measured time in seconds.
    #[arg(long, value_parser = seconds, default_value = "10")]
    pub duration: Duration,
}

/// What any server must pay: the message traffic through a relay that reads and writes and understands nothing.
#[derive(Debug, Args)]
pub struct FloorOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub traffic: TrafficOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Measure notifications instead of messages: the relay writes what one publisher says to so many sockets.
    #[arg(long, conflicts_with_all = ["pairs", "window", "rate"], value_parser = clap::value_parser!(u32).range(1..))]
    pub subscribers: Option<u32>,
    /// Pin the relay to this processor.
    #[arg(long)]
    pub relay_pin: Option<usize>,
    /// Pin the generator to this processor.
    #[arg(long)]
    pub pin: Option<usize>,
}

/// Devices talk at a steady rate and come back when their connection is lost: what becomes of sockets and messages while something
/// happens to the server.
#[derive(Debug, Args)]
pub struct SteadyOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Further addresses of the server. Devices take turns in where they go first, and go to the next when that is gone.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, value_delimiter = ',')]
    pub also: Vec<SocketAddr>,
    /// Devices; each sends to the account of the next.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub devices: u32,
    /// Devices that log in at the same time.
    #[arg(long, default_value_t = 16)]
    pub concurrency: usize,
    /// From one round of a device to the next, in seconds; it also waits for its acknowledgements.
    #[arg(long, value_parser = seconds, default_value = "1")]
    pub interval: Duration,
    /// Messages in each round.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=128))]
    pub burst: u32,
    /// Bytes of text in each body.
    #[arg(long, default_value_t = 100)]
    pub body_bytes: usize,
    /// A device writes or reads a row of its account (XEP-0049) in every so many rounds; 0 is never.
    #[arg(long, value_name = "ROUNDS", default_value_t = 5)]
    pub rows_every: u32,
    /// A device publishes an item to a pubsub node, which it shares with two others, in every so many rounds; 0 is never.
    #[arg(long, value_name = "ROUNDS", default_value_t = 0)]
    pub publish_every: u32,
    /// How long, in seconds; Ctrl-C ends it sooner. What is under way then may arrive within a minute.
    #[arg(long, value_parser = seconds, default_value = "10")]
    pub duration: Duration,
    /// Write what devices see to this file, as lines of JSON for `check`.
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Say every second on standard output how it goes.
    #[arg(long)]
    pub watch: bool,
}

/// All devices lose their connection at once, without a word, and all come back at once, as after a power cut: how long until all are
/// back, and what it costs the server. Devices heed a server that tells them to come later.
#[derive(Debug, Args)]
pub struct StormOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Devices, each with an account of its own.
    #[arg(long, default_value_t = 15_000)]
    pub sessions: usize,
    /// How they come back.
    #[arg(long = "return", value_enum, value_name = "HOW", default_value_t = Return::Resume)]
    pub how: Return,
    /// Devices that log in at the same time before the cut.
    #[arg(long, default_value_t = 64)]
    pub concurrency: usize,
    /// Time between the last login and the cut, in seconds.
    #[arg(long, value_parser = seconds, default_value = "5")]
    pub settle: Duration,
    /// Devices wait up to so long before their first attempt, in seconds, evenly spread. 0: all come in the same moment.
    #[arg(long, value_parser = seconds, default_value = "0")]
    pub spread: Duration,
    /// Who is not back after so many seconds is not waited for.
    #[arg(long, value_parser = seconds, default_value = "300")]
    pub patience: Duration,
}

/// How a device comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Return {
    /// Its session goes on (XEP-0198); it authenticates by token where there is TLS, else by password.
    Resume,
    /// A new session, by token (XEP-0484). Needs TLS.
    Fast,
    /// A new session, by password.
    Scram,
}

/// A kind of attackers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "said with the number of each")]
pub enum Attacker {
    Strangers,
    SlowReaders,
    Oversized,
    Guessers,
}

/// Well-behaved devices exchange messages while others attack: what they notice of it, and what the server refuses. The attackers come
/// from addresses of their own, 127.0.0.11 and up: the server's limits for an address should be those it is shipped with.
#[derive(Debug, Args)]
pub struct HostileOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Only these kinds attack.
    #[arg(long, value_enum, value_name = "KIND", value_delimiter = ',')]
    pub only: Vec<Attacker>,
    /// Well-behaved pairs: one sends and the other receives.
    #[arg(long, default_value_t = 50)]
    pub pairs: usize,
    /// From the arrival of a pair's message to its next, in seconds.
    #[arg(long, value_parser = seconds, default_value = "0.01")]
    pub pause: Duration,
    /// Connections that stand open without logging in. When the server closes one the next is opened.
    #[arg(long, default_value_t = 5000)]
    pub strangers: usize,
    /// Devices that send themselves more and more and read none of it.
    #[arg(long, default_value_t = 20)]
    pub slow_readers: usize,
    /// Devices that send stanzas without end.
    #[arg(long, default_value_t = 8)]
    pub oversized: usize,
    /// Connections that try wrong passwords at the same time.
    #[arg(long, default_value_t = 16)]
    pub guessers: usize,
    /// An attacker's wait before it tries again, in seconds: less costs the generator more.
    #[arg(long, value_parser = seconds, default_value = "0.01")]
    pub attack_pause: Duration,
    /// Time before each of the two measurements, in seconds.
    #[arg(long, value_parser = seconds, default_value = "5")]
    pub warm_up: Duration,
    /// Time of each measurement, in seconds.
    #[arg(long, value_parser = seconds, default_value = "20")]
    pub duration: Duration,
}

/// Reads histories that `steady --history` has written, and says which promises of a server do not hold in them. Each file is a
/// history of its own. Exit code 1: something does not hold.
#[derive(Debug, Args)]
pub struct CheckOptions {
    /// Histories.
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
}

/// Message traffic: in each pair A sends and B receives; B never answers.
#[derive(Clone, Debug, Args)]
pub struct TrafficOptions {
    /// Pairs of sessions.
    #[arg(long, default_value_t = 50)]
    pub pairs: usize,
    /// Messages of each pair that were sent and not yet received.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub window: u32,
    /// Messages per second of all pairs together, with window 1. Without it they are sent as fast as they arrive.
    #[arg(long, conflicts_with = "window", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub rate: Option<u32>,
    /// Bytes of text in each body.
    #[arg(long, default_value_t = 100)]
    pub body_bytes: usize,
    /// Time before measuring starts, in seconds.
    #[arg(long, value_parser = seconds, default_value = "2")]
    pub warm_up: Duration,
    /// Measured time in seconds.
    #[arg(long, value_parser = seconds, default_value = "10")]
    pub duration: Duration,
}

/// The server and the accounts on it.
#[derive(Clone, Debug, Args)]
pub struct ServerOptions {
    /// Address of the server.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, default_value = "127.0.0.1:5222")]
    pub server: SocketAddr,
    /// XMPP domain of the accounts.
    #[arg(long, default_value = "localhost")]
    pub domain: String,
    /// Local part of the accounts before their number.
    #[arg(long, value_name = "PREFIX", default_value = "u")]
    pub user_prefix: String,
    /// Passwords; {n} becomes the account's number.
    #[arg(long, value_name = "TEMPLATE", default_value = "p{n}")]
    pub password_template: String,
    /// Number of the first account.
    #[arg(long, default_value_t = 0)]
    pub first_user: usize,
    /// How the stream is encrypted.
    #[arg(long, value_enum, default_value_t = TlsMode::None)]
    pub tls: TlsMode,
    /// Certificates (PEM) the server's must be signed by or be one of. Without it any certificate will do.
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Only this SASL mechanism; otherwise the strongest SCRAM offered.
    #[arg(long, value_name = "NAME")]
    pub mechanism: Option<String>,
    /// Bind authentication to the TLS connection where offered. Off, so that servers that differ in it can be compared.
    #[arg(long)]
    pub channel_binding: bool,
    /// Connect from this many addresses, 127.0.0.1 and up: each has some 28 000 ports. 0 leaves it to the system.
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=250))]
    pub source_addresses: u8,
    /// The server's process on this machine, to be measured, or its processes.
    #[arg(long, value_delimiter = ',')]
    pub pid: Vec<u32>,
    /// Measure their descendants too.
    #[arg(long, requires = "pid")]
    pub pid_tree: bool,
    /// Pin the generator to this processor.
    #[arg(long, value_name = "CPU")]
    pub pin: Option<usize>,
}

/// Where the result goes.
#[derive(Clone, Debug, Args)]
pub struct OutputOptions {
    /// Write the report as JSON to this file; - is standard output, without the table.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "XMPP's words")]
pub enum TlsMode {
    None,
    Starttls,
    Direct,
}

impl HostileOptions {
    /// How many attackers of a kind there are.
    pub fn count(&self, kind: Attacker) -> usize {
        let count = match kind {
            Attacker::Strangers => self.strangers,
            Attacker::SlowReaders => self.slow_readers,
            Attacker::Oversized => self.oversized,
            Attacker::Guessers => self.guessers,
        };
        if self.only.is_empty() || self.only.contains(&kind) {
            count
        } else {
            0
        }
    }
}

impl TrafficOptions {
    /// When pair `number` sends, if there is a rate. The pairs' turns are evenly spread.
    pub fn pace(&self, number: usize) -> Option<Interval> {
        let gap = Duration::from_secs(1) / self.rate?;
        Some(interval_at(
            Instant::now() + gap * number as u32,
            gap * self.pairs as u32,
        ))
    }
}

impl ServerOptions {
    /// Local part of account `number` counted from the first.
    pub fn user(&self, number: usize) -> String {
        format!("{}{}", self.user_prefix, self.first_user + number)
    }

    /// Its password.
    pub fn password(&self, number: usize) -> String {
        self.password_template
            .replace("{n}", &(self.first_user + number).to_string())
    }

    /// The process to measure.
    pub fn process(&self) -> Option<crate::measure::process::Process> {
        use crate::measure::process::Process;
        let processes = (!self.pid.is_empty()).then(|| Process::all(self.pid.clone()));
        match self.pid_tree {
            true => processes.map(Process::and_descendants),
            false => processes,
        }
    }
}

pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let mut found = text.to_socket_addrs().map_err(|error| error.to_string())?;
    found.next().ok_or_else(|| "no such host".to_owned())
}

pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "a number of seconds".to_owned())?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parse(line: &str) -> Result<Options, clap::Error> {
        Options::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn the_command_line_is_consistent() {
        Options::command().debug_assert();
    }

    #[test]
    fn accounts_are_numbered_from_the_first() {
        let Ok(Options {
            scenario: Scenario::Login(login),
        }) = parse("x login --user-prefix dev --first-user 10 --password-template p-{n}!")
        else {
            panic!("login");
        };
        assert_eq!(
            (login.server.user(5), login.server.password(5)),
            ("dev15".into(), "p-15!".into())
        );
    }

    #[test]
    fn steps_are_a_list_and_durations_are_seconds() {
        let Ok(Options {
            scenario: Scenario::Idle(idle),
        }) = parse("x idle --steps 5,7 --settle 0.5")
        else {
            panic!("idle");
        };
        assert_eq!((idle.steps, idle.settle), (vec![5, 7], Duration::from_millis(500)));
    }

    #[test]
    fn attackers_are_chosen_by_their_kind() {
        let Ok(Options {
            scenario: Scenario::Hostile(hostile),
        }) = parse("x hostile --only strangers,oversized --oversized 3")
        else {
            panic!("hostile");
        };
        let kinds = [
            Attacker::Strangers,
            Attacker::SlowReaders,
            Attacker::Oversized,
            Attacker::Guessers,
        ];
        assert_eq!(kinds.map(|kind| hostile.count(kind)), [5000, 0, 3, 0]);
    }

    #[test]
    fn nonsense_is_refused() {
        for line in [
            "x messages --window 0",
            "x login --duration -1",
            "x idle --tls ssl3",
            "x idle --pid-tree",
            "x idle --server example.org",
            "x storm --return soon",
            "x hostile --only friends",
            "x fanout --part 1",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
