//! `heronry gateway`: gateways in a process of their own, which keeps no data.

use std::sync::Arc;

use axum::{Router, http::StatusCode, routing::get};
use clap::{Args, builder::PossibleValuesParser};
use heronry_gateway::{Gateway, Secret};
use heronry_node_admin::AdminAddress;
use heronry_node_config::{Config, Loaded, StartError};
use heronry_node_runtime::gateways;
use heronry_node_telemetry::{self as telemetry, metrics::Recorded};
use heronry_node_tls::Tls;
use tokio::signal::unix::SignalKind;

use super::{
    Failure,
    run::{RunArgs, Signals, listen, prepare},
    say,
};

#[derive(Debug, Args)]
pub(super) struct GatewayArgs {
    /// Which gateways; MQTT is served by edges [default: all that are configured]
    #[arg(value_name = "GATEWAY", value_parser = PossibleValuesParser::new(gateways::NAMES))]
    names: Vec<String>,
    #[command(flatten)]
    run: RunArgs,
}

pub(super) fn run(args: &GatewayArgs, loaded: &Loaded) -> Result<(), Failure> {
    let config = &loaded.config;
    let names = args.selected(config).map_err(Failure::usage)?;
    let Some(secret) = config.gateway.secret().filter(|_| !config.gateway.broker.is_empty()) else {
        let sentence = "set `gateway.broker` to the `gateway.accept` of an edge, and `gateway.secret` as there";
        return Err(Failure::usage(sentence));
    };
    let metrics = prepare(&args.run, loaded)?;
    tracing::info!(
        open_files_max = heronry_node_server::files_max(),
        ?names,
        "starting gateways"
    );
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| StartError::Failed(format!("threads cannot be started: {error}")))?;
    let ended = runtime.block_on(async {
        let mut signals = Signals::new()?;
        tokio::select! {
            failed = serve(&names, config, secret, metrics) => failed,
            name = signals.next() => {
                tracing::info!(signal = name, "stopped");
                Ok(())
            }
        }
    });
    runtime.shutdown_background();
    telemetry::flush_logs();
    Ok(ended?)
}

impl GatewayArgs {
    fn selected(&self, config: &Config) -> Result<Vec<&str>, String> {
        let enabled: Vec<_> = gateways::enabled(&config.gateway).collect();
        match self.names.iter().find(|name| !enabled.contains(&name.as_str())) {
            Some(name) => Err(format!(
                "the gateway `{name}` is not configured: set `gateway.{name}.listen`"
            )),
            None if enabled.is_empty() => {
                Err("no gateway is configured: set `gateway.http.listen`, for example".to_owned())
            }
            None if self.names.is_empty() => Ok(enabled),
            None => Ok(self.names.iter().map(String::as_str).collect()),
        }
    }
}

async fn serve(names: &[&str], config: &Config, secret: Secret, metrics: Recorded) -> Result<(), StartError> {
    let mut hangup = listen(SignalKind::hangup())?;
    let tls = Arc::new(Tls::load(config)?);
    tokio::spawn(Arc::clone(&tls).watch());
    if config.tls.client_ca.is_some() {
        tls.revoked.await_list();
    }
    let added = heronry_xmpp::stream::AddedDomains::default();
    let frame = gateways::frame(
        config,
        added,
        config.gateway.brokers(),
        secret.clone(),
        Arc::clone(&tls),
    )?;
    let admin = AdminAddress::bind(config)
        .await?
        .serve(probes(frame.clone(), metrics), config, Some(Arc::clone(&tls)));
    gateways::start(names, config, &frame).await?;
    while frame.own_client().await.is_err() {
        tracing::warn!("no edge accepts the gateways: check `gateway.broker`, `gateway.secret` and `domains`");
    }
    if config.tls.client_ca.is_some() {
        // Not before: an edge that takes no gateway hangs up, as one without a list does.
        let (edges, revoked) = (config.gateway.broker.clone(), tls.revoked.clone());
        tokio::spawn(gateways::revocations::follow(edges, secret, revoked));
        tls.revoked.follow().await;
    }
    let listening = frame
        .listening()
        .into_iter()
        .map(|(key, address)| format!(", {key} {address}"));
    say(format_args!(
        "heronry: ready{}, admin {}",
        listening.collect::<String>(),
        admin.address()
    ));
    while hangup.recv().await.is_some() {
        tls.hurry();
    }
    Ok(())
}

fn probes(frame: Gateway, metrics: Recorded) -> Router {
    let ready = move || {
        std::future::ready(match frame.is_connected() {
            true => (StatusCode::OK, "ok\n"),
            false => (
                StatusCode::SERVICE_UNAVAILABLE,
                "there is no connection to the broker\n",
            ),
        })
    };
    Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(move || std::future::ready(metrics.render())))
}
