//! The command line. Every subcommand takes the same flags and finds the same configuration.

mod api_key;
mod apply;
mod audit;
mod backups;
mod ban;
mod browse;
mod bundle;
mod certificate;
mod client;
mod cluster;
mod config;
mod console;
mod context;
mod device;
mod device_commands;
mod device_list;
mod domain;
mod erasure;
mod export;
mod failure;
mod federation;
mod gateway;
mod hook;
mod identity;
mod import;
mod kernel;
mod key;
pub mod metrics;
mod migrate;
mod moment;
mod networks;
mod operate;
mod output;
mod party;
mod policy;
mod probe;
mod progress;
mod publish;
mod pubsub;
mod quorum;
mod quotas;
#[cfg(test)]
mod route_tests;
mod run;
mod schema;
mod self_test;
mod setup;
mod sink_run;
mod split;
mod status;
mod streams;
mod thing;
mod tree;
mod trust;
mod trying;
mod user;
mod watch;

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use heronry_node_config::{Loaded, Sources};

use self::{
    failure::Failure,
    output::{Form, Verbs},
};

/// A clustered MQTT and XMPP broker for devices.
#[derive(Debug, Parser)]
#[command(name = "heronry", version, max_term_width = 110, disable_help_subcommand = true)]
#[command(after_help = "`heronry COMMAND --help` describes a command. To try the broker: heronry run --try")]
struct Cli {
    #[command(flatten)]
    configuration: ConfigurationArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Configuration")]
struct ConfigurationArgs {
    /// Read this TOML file (`heronry config show` prints one)
    #[arg(long, value_name = "FILE", env = "HERONRY_CONFIG", global = true)]
    config: Option<PathBuf>,
    /// Use this data directory [default: ./heronry-data]
    #[arg(long, value_name = "DIR", global = true)]
    data: Option<PathBuf>,
    /// Set a key, for example --set tls.required=false
    #[arg(long, value_name = "KEY=VALUE", global = true)]
    set: Vec<String>,
    /// Ask the broker of this context (`heronry context`)
    #[arg(long, value_name = "NAME", env = "HERONRY_CONTEXT", global = true)]
    context: Option<String>,
}

// The help keeps this order, and `tree::GROUPS` says where each of its groups begins.
#[derive(Debug, Subcommand)]
enum Command {
    /// Start the broker
    Run(run::BrokerArgs),
    /// Print the broker's health: exit code 0 healthy, 1 degraded, 2 cannot be asked
    Status(status::StatusArgs),
    /// Print a link that logs in to the console once
    Console(Form),
    /// Accounts, with which devices and people log in
    User(Verbs<user::UserCommand>),
    /// Find devices, online or not
    #[command(subcommand)]
    Device(device::DeviceCommand),
    /// Say why a device does not connect or does not get its messages
    WhyNot(device::WhyNotArgs),
    /// Topics (pubsub nodes in XMPP), with their values and subscribers
    #[command(subcommand, alias = "pubsub")]
    Topic(pubsub::PubsubCommand),
    /// Publish a message to a topic, which is created if there is none
    Publish(publish::PublishArgs),
    /// Stop a running broker, as SIGTERM does
    Stop,
    /// Write the configuration, certificates and access rules for production
    Init(setup::init::InitArgs),
    /// Check a running cluster against the checklist for production
    ///
    /// The exit code is 0 if no point fails, 1 if one does, and 2 if the broker cannot be asked. Only the configuration
    /// of the node that is asked can be checked, so run this at each.
    Doctor(setup::doctor::DoctorArgs),
    /// Check or print the configuration
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Make the domains, policies and streams of a running broker what a file says
    Apply(apply::ApplyArgs),
    /// Domains (tenants), with their administrators, quotas and isolation
    #[command(subcommand)]
    Domain(domain::DomainCommand),
    /// Move the clients of another broker into a running one
    #[command(subcommand)]
    Migrate(migrate::MigrateCommand),
    /// Names for brokers, in place of flags
    Context(Verbs<context::ContextCommand>),
    /// Print what a shell needs to complete commands
    ///
    /// For example: heronry completion bash > /etc/bash_completion.d/heronry
    Completion {
        /// Which shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    ///
    /// For example: heronry manual > /usr/local/share/man/man1/heronry.1
    Manual,
    /// Access rules of a domain, and what its topics keep
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Registration keys and invitations, with which clients make their own accounts
    Key(Verbs<key::KeyCommand>),
    /// Revoke the certificate of a client
    Certificate(Verbs<certificate::CertificateCommand>),
    /// Addresses from which no connection is taken
    Ban(Verbs<ban::BanCommand>),
    /// API keys for the admin port, each with a role
    ApiKey(Verbs<api_key::ApiKeyCommand>),
    /// Print who has changed what, the latest first
    Audit(audit::AuditArgs),
    /// The trust provider: its keys, identities, templates, contracts and statements
    Trust(trust::TrustArgs),
    /// Log in as an account to get an identity, and to propose, sign and end contracts
    Party(party::PartyArgs),
    /// Streams, which record all publishes to some topics
    #[command(subcommand)]
    Stream(streams::StreamCommand),
    /// Consumers: queues of a stream's records
    #[command(subcommand)]
    Consumer(streams::ConsumerCommand),
    /// Sinks, which write a stream's records to a database or another system
    #[command(subcommand)]
    Sink(streams::SinkCommand),
    /// Schemas that the payloads of topics have to fit
    Schema(schema::SchemaArgs),
    /// Commands that wait for their devices, and the answers
    #[command(name = "command")]
    ForDevice(Verbs<device_commands::Verb>),
    /// Things: devices with owners, tags, rules and twins
    Thing(Verbs<thing::ThingCommand>),
    /// Rollouts, which send an update or another job to many things
    #[command(subcommand)]
    Rollout(thing::rollouts::RolloutCommand),
    /// Sessions, with their subscriptions and queues
    Session(Verbs<operate::SessionCommand>),
    /// Say how many messages wait for an account, or drop them
    Messages(operate::MessagesArgs),
    /// Send a message to an account
    Send(operate::SendArgs),
    /// Chat rooms
    Room(Verbs<browse::RoomCommand>),
    /// Connections with other XMPP servers
    #[command(subcommand)]
    Federation(federation::FederationCommand),
    /// The nodes, shards and settings of a cluster
    Cluster(Verbs<cluster::ClusterCommand>),
    /// Write everything that a cluster keeps to a directory or to S3, or list backups
    Backup(backups::backup::BackupArgs),
    /// Bring back a cluster or one domain from a backup, or make a standby
    Restore(backups::restore::RestoreArgs),
    /// Run gateways in a process of their own
    Gateway(gateway::GatewayArgs),
    /// What Kubernetes runs before it stops a node or upgrades a cluster
    #[command(subcommand)]
    Hook(hook::HookCommand),
    /// Watch a node's rates, its busiest shards and the cluster's members
    ///
    /// A topic or a session is listed only while it is busy enough to have an actor.
    Top(watch::TopArgs),
    /// Print each step of the MQTT packets and stanzas from and to an address
    Trace(watch::TraceArgs),
    /// Say what a running broker logs, or change it until it ends
    Log(operate::LogArgs),
    /// Log in with a temporary account and send it a message, as a device would
    ///
    /// The broker's certificate is not verified.
    SelfTest(self_test::SelfTestArgs),
    /// Ask a running broker as a load balancer does: exit code 0 for 200, else 1
    Probe(probe::ProbeArgs),
    /// Collect status, configuration and metrics for a report, without secrets
    DebugBundle(bundle::BundleArgs),
}

/// Does what the arguments say and gives the process's exit code.
pub fn main() -> ExitCode {
    let cli = match tree::parse(&Vec::from_iter(std::env::args_os())) {
        Ok(cli) => cli,
        // Help and version are "errors" that go to standard output and mean success.
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { failure::USAGE } else { 0 });
        }
    };
    execute(cli.command, &cli.configuration).unwrap_or_else(|failure| failure.report())
}

fn execute(command: Command, flags: &ConfigurationArgs) -> Result<ExitCode, Failure> {
    let config = || flags.load_with_context().map(|loaded| loaded.config);
    match command {
        Command::Run(args) => run::run(&args, flags.load()?, &flags.flags())?,
        Command::Gateway(args) => gateway::run(&args, &flags.load()?)?,
        Command::User(Verbs { verb, form }) => user::run(verb, form, &flags.load_with_context()?)?,
        Command::Domain(command) => domain::run(command, &config()?)?,
        Command::Apply(args) => return apply::run(&args, &config()?),
        Command::Key(Verbs { verb, form }) => key::run(verb, form, &config()?)?,
        Command::Ban(Verbs { verb, form }) => ban::run(verb, form, &config()?)?,
        Command::Policy(command) => return policy::run(command, &config()?),
        Command::Schema(args) => return schema::run(args, &config()?),
        Command::Certificate(Verbs { verb, form }) => certificate::run(verb, form, &config()?)?,
        Command::Device(command) => device::run(command, &config()?)?,
        Command::ForDevice(Verbs { verb, form }) => device_commands::run(verb, form, &config()?)?,
        Command::WhyNot(args) => device::why_not(args, &config()?)?,
        Command::Session(Verbs { verb, form }) => operate::session(verb, form, &config()?)?,
        Command::Messages(args) => operate::messages(args, &config()?)?,
        Command::Send(args) => operate::send(args, &config()?)?,
        Command::Topic(command) => pubsub::run(command, &config()?)?,
        Command::Publish(args) => publish::run(args, &config()?)?,
        Command::Stream(command) => streams::stream(command, &config()?)?,
        Command::Consumer(command) => streams::consumer(command, &config()?)?,
        Command::Sink(command) => streams::sink(command, flags)?,
        Command::Room(Verbs { verb, form }) => browse::room(verb, form, &config()?)?,
        Command::Thing(Verbs { verb, form }) => thing::run(verb, form, config)?,
        Command::Rollout(command) => thing::rollouts::run(command, &config()?)?,
        Command::Party(args) => party::run(args, flags)?,
        Command::Trust(args) => trust::run(args, &config()?)?,
        Command::Trace(args) => watch::trace(&args, &config()?)?,
        Command::Top(args) => watch::top(&args, &config()?)?,
        Command::SelfTest(args) => self_test::run(&args, &config()?)?,
        Command::DebugBundle(args) => bundle::run(&args, &config()?)?,
        Command::Console(form) => console::run(form, &config()?)?,
        Command::ApiKey(Verbs { verb, form }) => api_key::run(verb, form, &config()?)?,
        Command::Audit(args) => audit::run(args, &config()?)?,
        Command::Context(Verbs { verb, form }) => context::run(verb, form, flags)?,
        Command::Hook(command) => hook::run(command, || Ok(flags.load()?.config))?,
        Command::Log(args) => operate::log(args, &config()?)?,
        Command::Stop => operate::stop(&config()?)?,
        Command::Probe(args) => probe::run(&args, &config()?)?,
        Command::Completion { shell } => {
            clap_complete::generate(shell, &mut tree::command(), "heronry", &mut std::io::stdout());
        }
        Command::Manual => manual()?,
        Command::Cluster(Verbs { verb, form }) => cluster::run(verb, form, &config()?)?,
        Command::Federation(command) => federation::run(command, &config()?)?,
        Command::Backup(args) => backups::backup::run(&args, &config()?)?,
        Command::Restore(args) => backups::restore::run(&args, &config()?)?,
        Command::Migrate(command) => migrate::run(command, flags)?,
        Command::Status(args) => return Ok(status::run(&args, flags.load_with_context())),
        Command::Init(args) => setup::init::run(args, flags)?,
        Command::Doctor(args) => return Ok(setup::doctor::run(&args, flags.load_with_context())),
        Command::Config(command) => config::run(&command, flags)?,
    }
    Ok(ExitCode::SUCCESS)
}

impl ConfigurationArgs {
    fn sources(&self) -> Sources {
        // Names and values that are not Unicode cannot be keys of ours.
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Sources {
            file: self.config.clone(),
            environment: std::env::vars_os().filter_map(text).collect(),
            set: self.set.clone(),
            data: self.data.clone(),
        }
    }

    /// The flags as they were given, with a space before each.
    fn flags(&self) -> String {
        let paths = [("--config", &self.config), ("--data", &self.data)];
        let paths = paths
            .into_iter()
            .filter_map(|(flag, path)| Some((flag, path.as_ref()?.to_string_lossy())));
        let set = self.set.iter().map(|assignment| ("--set", assignment.into()));
        paths
            .chain(set)
            .map(|(flag, value)| format!(" {flag} {}", quoted(&value)))
            .collect()
    }

    fn load(&self) -> Result<Loaded, Failure> {
        Ok(Loaded::load(&self.sources())?)
    }

    /// For commands that ask a broker: a context stands for a configuration file.
    fn load_with_context(&self) -> Result<Loaded, Failure> {
        let name = match (&self.context, &self.config, &self.data) {
            (Some(_), Some(_), _) => {
                let sentence = "a context and a configuration file both name a broker: leave out --context or --config";
                return Err(Failure::usage(sentence));
            }
            (None, None, None) => context::current(),
            (named, ..) => named.clone(),
        };
        let Some(name) = name else { return self.load() };
        let file = Some(context::file_of(&name)?);
        Ok(Loaded::load(&Sources { file, ..self.sources() })?)
    }
}

/// A word as a shell takes it.
fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

/// Writes the manual page of the program, and those of its commands behind it.
fn manual() -> Result<(), Failure> {
    let mut program = tree::command();
    // Gives each command its whole name.
    program.build();
    let commands = program.get_subcommands().cloned();
    let mut page = Vec::new();
    std::iter::once(program.clone())
        .chain(commands)
        .try_for_each(|command| clap_mangen::Man::new(command).render(&mut page))
        .map_err(|error| Failure::new(1, format!("the manual cannot be written: {error}")))?;
    say(String::from_utf8_lossy(&page).trim_end());
    Ok(())
}

/// One line on standard output; a reader that has gone away is not our failure.
fn say(line: impl std::fmt::Display) {
    let _ = write_line(line);
}

/// A remark on standard error, beside what was asked for.
fn note(remark: impl std::fmt::Display) {
    use std::io::Write as _;
    let _ = writeln!(std::io::stderr(), "heronry: {remark}");
}

/// As [`say`], for commands that end when their reader has gone.
fn write_line(line: impl std::fmt::Display) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush())
}

/// A device's text on one line, without characters that a terminal would obey.
fn printable(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() {
            true => line.extend(c.escape_default()),
            false => line.push(c),
        }
    }
    line
}

#[cfg(test)]
mod tests {

    #[test]
    fn flags_are_given_back_as_a_shell_takes_them() {
        use clap::Parser as _;
        let words = [
            "heronry",
            "--data",
            "/a b",
            "status",
            "--set",
            "edge.c2s=[::1]:1",
            "--set",
            "domains=it's",
        ];
        let cli = super::Cli::try_parse_from(words).unwrap();
        assert_eq!(
            cli.configuration.flags(),
            " --data '/a b' --set 'edge.c2s=[::1]:1' --set 'domains=it'\\''s'"
        );
    }
}
