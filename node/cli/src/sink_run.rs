//! `heronry sink run`: sinks in a process of their own, which keeps no data and reaches the shards through admin ports.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, UNIX_EPOCH},
};

use axum::{Router, http::StatusCode, routing::get};
use futures::future::BoxFuture;
use heronry_broker::link::{
    mqtt::Message,
    streams::{Answer, Request, What},
};
use heronry_cluster::TimeOfDay;
use heronry_node_admin::AdminAddress;
use heronry_node_config::{Config, Loaded, StartError};
use heronry_node_sinks::{Runner, Shards};
use heronry_node_telemetry::{self as telemetry, metrics::Recorded};
use heronry_node_tls::Tls;
use heronry_proto::admin::{SinkRelayReply, SinkRelayRequest};
use heronry_sinks::Problem;
use prost::Message as _;
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::{
    Failure,
    client::{self, Client},
    run::{METRICS_UPKEEP, RunArgs, Signals, prepare},
    say,
};

/// How long a node may take to relay a renewal, so that there is time to ask another before the leases end.
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long it may take for anything else, such as a read that waits.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Requests on one connection. An admin port takes 32 at a time, and each part of each sink has a read that waits.
const REQUESTS_MAX: usize = 30;

/// Connections to the port. Full: requests wait for each other.
const CONNECTIONS_MAX: usize = 16;

/// The admin ports of nodes, of which one is used until it fails.
struct Ports {
    addresses: Vec<String>,
    /// How often the port has been changed, and a client for each connection. A request holds a reference to its own.
    current: Mutex<(usize, Vec<Arc<Client>>)>,
    config: Config,
}

pub(super) fn run(args: &RunArgs, loaded: &Loaded) -> Result<(), Failure> {
    let metrics = prepare(args, loaded)?;
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| StartError::Failed(format!("threads cannot be started: {error}")))?;
    let ended = runtime.block_on(serve(&loaded.config, metrics));
    runtime.shutdown_background();
    telemetry::flush_logs();
    ended
}

async fn serve(config: &Config, metrics: Recorded) -> Result<(), Failure> {
    let mut signals = Signals::new()?;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = format!("process {} on {}", std::process::id(), host.trim());
    let runner = Runner::new(name, Arc::new(Ports::new(config)?), config);
    let mut ready = "heronry: ready".to_owned();
    // Without `sinks.broker`, `admin.listen` is the address of the broker.
    let _admin = if config.sinks.broker.is_empty() {
        None
    } else {
        let tls = config.admin.tls.then(|| Tls::load(config)).transpose()?.map(Arc::new);
        let routes = probes(runner.contact(), metrics.clone());
        let admin = AdminAddress::bind(config).await?.serve(routes, config, tls);
        ready = format!("{ready}, admin {}", admin.address());
        Some(admin)
    };
    tokio::spawn(tell(runner.contact(), ready));
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(METRICS_UPKEEP).await;
            metrics.keep_up();
        }
    });
    let ((_wanting, is_wanted), stop) = (watch::channel(true), CancellationToken::new());
    tokio::join!(runner.run(is_wanted, stop.clone()), async {
        let signal = signals.next().await;
        tracing::info!(signal, "stopping");
        stop.cancel();
    });
    Ok(())
}

/// Says when the broker has first answered, and logs each new reason why it does not.
async fn tell(mut contact: watch::Receiver<Result<(), Problem>>, ready: String) {
    let (mut ready, mut told) = (Some(ready), Vec::new());
    while contact.changed().await.is_ok() {
        let now = contact.borrow_and_update().clone();
        match now {
            Ok(()) => {
                ready.take().into_iter().for_each(say);
                told.clear();
            }
            Err(problem) if told.contains(&problem) || told.len() >= 16 => {}
            Err(problem) => {
                tracing::warn!(%problem, "no sinks can be had");
                told.push(problem);
            }
        }
    }
}

fn probes(contact: watch::Receiver<Result<(), Problem>>, metrics: Recorded) -> Router {
    let ready = move || {
        std::future::ready(match &*contact.borrow() {
            Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
            Err(problem) => (StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n")),
        })
    };
    Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(move || std::future::ready(metrics.render())))
}

impl Ports {
    fn new(config: &Config) -> Result<Self, Failure> {
        let mut addresses = config.sinks.broker.clone();
        if addresses.is_empty() {
            addresses.push(config.admin_address().to_string());
        }
        let clients: Result<Vec<_>, _> = addresses
            .iter()
            .map(|address| client::lasting(config, address))
            .collect();
        Ok(Self {
            current: Mutex::new((0, vec![Arc::new(clients?.swap_remove(0))])),
            addresses,
            config: config.clone(),
        })
    }

    async fn relay(&self, request: SinkRelayRequest, limit: Duration) -> Result<SinkRelayReply, Problem> {
        let (turn, held) = self.least_busy();
        let mut client = Client::clone(&held);
        let why = match timeout(limit, client.sink_relay(request)).await {
            Ok(Ok(reply)) => return Ok(reply.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unauthenticated => "set HERONRY_ADMIN_TOKEN as there".to_owned(),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "it does not answer".to_owned(),
        };
        // Of the requests that fail together, the first moves on. A new client has the present token and certificate,
        // and a load balancer may give it another node.
        let mut current = self.current();
        if current.0 == turn
            && let Ok(next) = client::lasting(&self.config, self.address(turn + 1))
        {
            *current = (turn + 1, vec![Arc::new(next)]);
        }
        Err(Problem(format!(
            "the broker at {} cannot be used: {why}",
            self.address(turn)
        )))
    }

    /// The turn of the port, and a client whose connection has room for a request.
    fn least_busy(&self) -> (usize, Arc<Client>) {
        let (turn, clients) = &mut *self.current();
        if clients.len() < CONNECTIONS_MAX
            && clients.iter().all(|it| Arc::strong_count(it) > REQUESTS_MAX)
            && let Ok(further) = client::lasting(&self.config, self.address(*turn))
        {
            clients.push(Arc::new(further));
        }
        let client = clients.iter().min_by_key(|it| Arc::strong_count(it));
        (*turn, Arc::clone(client.expect("a port begins with a client")))
    }

    fn address(&self, turn: usize) -> &str {
        &self.addresses[turn % self.addresses.len()]
    }

    fn current(&self) -> MutexGuard<'_, (usize, Vec<Arc<Client>>)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shards for Ports {
    fn ask(&self, part: u32, request: Request) -> BoxFuture<'_, Result<Answer, Problem>> {
        let is_renewal = matches!(request.what, Some(What::Renew(_)));
        let relayed = SinkRelayRequest {
            request: Some(request.encode_to_vec().into()),
            part,
            ..SinkRelayRequest::default()
        };
        Box::pin(async move {
            let reply = self
                .relay(relayed, if is_renewal { RENEWAL_TIMEOUT } else { TIMEOUT })
                .await?;
            // Only the answer to a renewal is sure to be recent. The first precedes all sinks.
            if is_renewal && reply.time != 0 {
                let told = UNIX_EPOCH + Duration::from_micros(reply.time);
                TimeOfDay::of_process().follow(told, self.config.limits.link.clock_skew_max);
            }
            Answer::decode(reply.answer).map_err(|error| Problem(format!("the broker's answer is damaged: {error}")))
        })
    }

    fn publish(
        &self,
        domain: String,
        sink: String,
        messages: Vec<Message>,
    ) -> BoxFuture<'_, Result<Vec<String>, Problem>> {
        let relayed = SinkRelayRequest {
            domain,
            sink,
            messages: messages.iter().map(|message| message.encode_to_vec().into()).collect(),
            ..SinkRelayRequest::default()
        };
        Box::pin(async move { Ok(self.relay(relayed, TIMEOUT).await?.refusals) })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use heronry_node_admin::Token;

    use super::*;

    #[tokio::test]
    async fn reads_that_wait_fill_no_connection() {
        let (data, silent) = (
            tempfile::tempdir().unwrap(),
            std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
        );
        Token::of_broker(data.path()).unwrap();
        let mut config = Config::default();
        config.storage.data = data.path().into();
        config.sinks.broker = vec![silent.local_addr().unwrap().to_string()];
        let ports = Ports::new(&config).unwrap();
        let under_way = |requests| {
            let mut reads =
                Vec::from_iter((0..requests).map(|_| Box::pin(ports.relay(SinkRelayRequest::default(), TIMEOUT))));
            assert!(reads.iter_mut().all(|read| read.now_or_never().is_none()));
            Vec::from_iter(ports.current().1.iter().map(|client| Arc::strong_count(client) - 1))
        };
        assert_eq!(under_way(16), [16]);
        assert_eq!(under_way(4 * 16), [30, 30, 4]);
        assert_eq!(under_way(3), [1, 1, 1]);
        assert_eq!(under_way(1000).len(), CONNECTIONS_MAX);
    }
}
