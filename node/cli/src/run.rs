//! `heronry run`: from start to signal to end.

use std::{
    future::Future, net::SocketAddr, os::unix::process::CommandExt as _, process::Command, thread, time::Duration,
};

use clap::Args;
use heronry_broker::shard::Stop;
use heronry_node_admin::{Admin, AdminAddress, AdminOptions, Token, token};
use heronry_node_config::{Config, Loaded, LogFormat, StartError, data};
use heronry_node_server::{DataDirectory, Node, rebuild};
use heronry_node_telemetry::{self as telemetry, metrics::Recorded};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{
    Failure, kernel, say,
    trying::{self, Trying},
};

/// How often what histograms have gathered is put into buckets, whether or not somebody reads `/metrics`.
pub(super) const METRICS_UPKEEP: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct BrokerArgs {
    /// For a first try: also open MQTT and HTTP on loopback, make a demo account, and print commands to paste
    #[arg(long = "try")]
    tries: bool,
    #[command(flatten)]
    run: RunArgs,
}

#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Which log lines are written to standard error, for example info or warn,heronry_node=debug [default: log.filter]
    #[arg(long, value_name = "FILTER", env = "HERONRY_LOG")]
    log: Option<String>,
    /// How log lines are written [default: log.format]
    #[arg(long, value_name = "FORMAT", value_enum, env = "HERONRY_LOG_FORMAT")]
    log_format: Option<LogFormat>,
}

/// How long the store may take to close when everything else has ended, and the log to be read: both together.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// `flags` are those that other commands need to find this broker.
pub(super) fn run(args: &BrokerArgs, mut loaded: Loaded, flags: &str) -> Result<(), Failure> {
    loaded.check_runnable().map_err(StartError::Config)?;
    let trying = args.tries.then(|| Trying::new(&mut loaded));
    let metrics = prepare(&args.run, &loaded)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(heronry_node_server::link_threads())
        .enable_all()
        .build()
        .map_err(|error| StartError::Failed(format!("threads cannot be started: {error}")))?;
    let ended = runtime.block_on(serve(&loaded, metrics, flags, trying));
    // Nothing is left that anybody waits for.
    runtime.shutdown_background();
    // A task that ends now may be the last to hold the store, and RocksDB must not be cut off in the middle of its end.
    if !heronry_storage::wait_until_closed(CLOSE_TIMEOUT.saturating_sub(telemetry::FLUSH_TIMEOUT)) {
        tracing::warn!("the store is not closed in time; what was acknowledged is committed");
    }
    let stop = match ended {
        Err(StartError::StoreCorrupt { data, problem }) if rebuild::is_ordered(&data) => {
            tracing::error!(
                problem,
                "the store is damaged: the node starts again, to be rebuilt from other replicas"
            );
            Stop::Restart
        }
        ended => ended?,
    };
    telemetry::flush_logs();
    match stop {
        Stop::Restart => Err(start_again()),
        Stop::Shutdown => Ok(()),
    }
}

/// Sets up metrics, the log and the data directory.
pub(super) fn prepare(args: &RunArgs, loaded: &Loaded) -> Result<Recorded, Failure> {
    heronry_node_runtime::gateways::check(&loaded.config.gateway).map_err(Failure::usage)?;
    let config = &loaded.config;
    let filter = args.log.as_ref().unwrap_or(&config.log.filter);
    // First, so that lines are counted.
    let metrics = super::metrics::metrics()?.with_former_names(config.admin.former_metric_names);
    let format = args.log_format.unwrap_or(config.log.format);
    telemetry::logs(filter, format, config.limits.log_bytes_waiting_max)?;
    loaded.notices().for_each(|notice| tracing::info!("{notice}"));
    data::make(config.data()).map_err(|error| StartError::data(config.data(), error))?;
    heronry_malloc::return_large_blocks();
    kernel::small_pages();
    // Before the policy changes: a ping must not wait for a running thread.
    heronry_cluster::start_liveness_thread();
    kernel::batch_scheduling(config.batch_scheduling);
    Ok(metrics)
}

/// Replaces the process with a new start of its command line. Returns only when that fails.
fn start_again() -> Failure {
    let mut words = std::env::args_os();
    let error = Command::new(words.next().unwrap_or_default()).args(words).exec();
    Failure::new(1, format!("the program cannot be started again: {error}"))
}

async fn serve(
    loaded: &Loaded,
    metrics: Recorded,
    flags: &str,
    mut trying: Option<Trying>,
) -> Result<Stop, StartError> {
    let config = &loaded.config;
    // From the first moment: a signal while we start ends us as well.
    let mut signals = Signals::new()?;
    let mut hangup = listen(SignalKind::hangup())?;
    let (node, admin) = tokio::select! {
        started = start(config, metrics.clone()) => started.inspect_err(|error| {
            if matches!(error, StartError::StoreCorrupt { .. }) {
                rebuild::order(config.data());
            }
        })?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            return Ok(Stop::Shutdown);
        }
    };
    node.follow_federation_policy(loaded.read_from.clone());
    trying::forget(config);
    let open = async {
        node.open().await?;
        if let Some(trying) = &mut trying {
            trying.prepare(config, &node, admin.address()).await;
        }
        Ok(true)
    };
    let opened = tokio::select! {
        opened = open => opened,
        failure = node.failed() => Err(failure),
        name = signals.next() => {
            tracing::info!(signal = name, "stopped while starting");
            Ok(false)
        }
    };
    if !matches!(opened, Ok(true)) {
        tokio::join!(node.shutdown(), admin.stop());
        return opened.map(|_| Stop::Shutdown);
    }
    let upkeep = tokio::spawn(async move {
        loop {
            tokio::time::sleep(METRICS_UPKEEP).await;
            metrics.keep_up();
        }
    });
    announce(config, &node, admin.address(), flags, trying);

    let mut failed = std::pin::pin!(node.failed());
    let ended = loop {
        tokio::select! {
            name = signals.next() => {
                tracing::info!(signal = name, "stopping");
                break Ok(Stop::Shutdown);
            }
            order = heronry_node_runtime::stop_order::due() => {
                tracing::info!(?order, "stopping");
                break Ok(order);
            }
            _ = hangup.recv() => node.look_at_certificate(),
            failure = &mut failed => break Err(failure),
        }
    };
    upkeep.abort();
    let stop = async { tokio::join!(node.shutdown(), admin.stop()) };
    tokio::select! {
        stopped = within(config.limits.shutdown_timeout, stop) => match stopped {
            Some(_) => tracing::info!("stopped"),
            None => tracing::warn!("stopped before every connection was closed; what was acknowledged is committed"),
        },
        name = signals.next() => {
            tracing::warn!(signal = name, "stopped at once");
            return ended.map(|_| Stop::Shutdown);
        }
    }
    ended
}

/// Every address is taken before the node founds a cluster or joins one: what cannot be is known while it costs
/// nothing.
async fn start(config: &Config, metrics: Recorded) -> Result<(Node, Admin), StartError> {
    let directory = DataDirectory::open(config).await?;
    let address = AdminAddress::take(config).await?;
    // The store is ours now, so the token cannot be another process's.
    let token =
        Token::of_broker(config.data()).map_err(|error| StartError::data(config.data().join(token::FILE), error))?;
    let node = Node::begin_in(directory, config.clone()).await?;
    let admin = Admin::start_dyn(address, config, node.dyn_broker(), AdminOptions { token, metrics });
    Ok((node, admin))
}

/// The first line is stable, scripts wait for it; the others are for people. Nothing waits until they are read.
fn announce(config: &Config, node: &Node, admin: SocketAddr, flags: &str, trying: Option<Trying>) {
    let mut ready = "heronry: ready".to_owned();
    for (name, addresses) in [
        ("c2s", node.c2s()),
        ("c2s_tls", node.c2s_tls()),
        ("mqtt", node.mqtt()),
        ("mqtt_tls", node.mqtt_tls()),
    ] {
        for address in addresses {
            ready.push_str(&format!(", {name} {address}"));
        }
    }
    for (name, address) in node.http().iter().chain(&node.gateways()) {
        ready.push_str(&format!(", {name} {address}"));
    }
    let ready = format!("{ready}, admin {admin}");

    let called = std::env::args().next().unwrap_or_else(|| "heronry".to_owned());
    let program = super::quoted(&called);
    let data = config.data().display();
    let (account, login) = first_login(config, [node.c2s(), node.c2s_tls(), node.mqtt(), node.mqtt_tls()]);
    let help = format!(
        "
  add an account   {program} user add {account}{flags}{login}
  look             {program} status{flags}
                   http://{admin}/metrics
  stop             Ctrl-C; accounts and messages stay in {data}
"
    );
    let (mut config, flags) = (config.clone(), flags.to_owned());
    config.admin.listen = admin;
    let saying = thread::Builder::new().name("announce".to_owned()).spawn(move || {
        say(ready);
        if env!("HERONRY_BASE_PROFILE") != "release" {
            say("heronry: this build is not optimized and not for measuring; `make build` creates the release build");
        }
        say(help);
        if let Some(trying) = trying {
            say(trying.text(&config, &called, &flags));
        }
    });
    if let Err(error) = saying {
        tracing::warn!(%error, "standard output does not say that the broker is ready: there is no thread for it");
    }
}

/// An account to try, and the line that says how it logs in. The line is empty without a listener of XMPP or MQTT.
fn first_login(config: &Config, [c2s, c2s_tls, mqtt, mqtt_tls]: [&[SocketAddr]; 4]) -> (String, String) {
    let domain = config.domains.first().map_or("localhost", String::as_str);
    let certificate = match &config.tls.certificate {
        Some(_) => "",
        None => " (the certificate is one we signed ourselves: accept it)",
    };
    let line = |client: &str, address: &SocketAddr, tls: &str, certificate: &str| {
        let port = address.port();
        format!("\n  log in           with any {client}, port {port} of this machine{tls}{certificate}")
    };
    let by_xmpp = |address, tls| {
        let client = format!("XMPP client as juliet@{domain}");
        (format!("juliet@{domain}"), line(&client, address, tls, certificate))
    };
    let by_mqtt = |address: &SocketAddr, tls, certificate| {
        let names = config.gateway.mqtt.names_at(|| Some(*address));
        let account = format!("juliet@{}", names.domain.as_deref().unwrap_or(domain));
        (account, line("MQTT client as juliet", address, tls, certificate))
    };
    match (c2s, c2s_tls, mqtt, mqtt_tls) {
        ([address, ..], ..) => by_xmpp(address, ""),
        (_, [address, ..], ..) => by_xmpp(address, ", with TLS from the start"),
        (.., [address, ..], _) => by_mqtt(address, "", ""),
        (.., [address, ..]) => by_mqtt(address, ", with TLS", certificate),
        _ => (format!("juliet@{domain}"), String::new()),
    }
}

pub(super) fn listen(kind: SignalKind) -> Result<Signal, StartError> {
    signal(kind).map_err(|error| StartError::Failed(format!("signals cannot be received: {error}")))
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(limit, work).await.ok()
}

/// SIGTERM and SIGINT.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub(super) fn new() -> Result<Self, StartError> {
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
        })
    }

    /// Waits for one. Cancel safe.
    pub(super) async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_advises_a_client_for_a_listener_that_exists() {
        let (mut config, at) = (Config::default(), [SocketAddr::from(([127, 0, 0, 1], 7))]);
        config.gateway.mqtt.domain = Some("plant".to_owned());
        let (account, line) = first_login(&config, [&at, &[], &at, &[]]);
        assert_eq!(account, "juliet@localhost");
        assert!(line.contains("XMPP client as juliet@localhost, port 7"), "{line}");
        let (account, line) = first_login(&config, [&[], &[], &at, &[]]);
        assert_eq!(account, "juliet@plant");
        assert!(
            line.ends_with("MQTT client as juliet, port 7 of this machine"),
            "{line}"
        );
        assert_eq!(first_login(&config, [&[]; 4]).1, "");
    }
}
