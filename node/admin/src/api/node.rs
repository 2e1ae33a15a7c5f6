//! Routes for the process that answers: its status, configuration, log, self-test, debug bundle and end.

use std::collections::BTreeMap;

use heronry_node_config as config;
use heronry_node_telemetry::metrics::Recorded;
use heronry_proto::admin::LogFilterRequest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{Json, Operation, Problem, Time};
use crate::{
    Role::{Administrator, Operator, Reader},
    domains::to_the_end,
    reports::{Bundle, BundleParts, NodeStatus},
    self_test::{NO_LISTENER, SelfTest, listeners},
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /status", "show_status", Reader, status, "Show how this node is").grpc(&["Status"]),
        Operation::new("GET /configuration", "show_configuration", Reader, configuration, "Show this node's configuration")
            .grpc(&["Configuration"]),
        Operation::new("GET /log", "show_log_filter", Reader, log, "Show what this node logs").grpc(&["LogFilter"]),
        Operation::new("PUT /log", "set_log_filter", Administrator, set_log, "Change what this node logs")
            .details("The filter holds until the process ends."),
        Operation::new("POST /self-test", "run_self_test", Operator, self_test, "Test this node as a device would")
            .details("A temporary account logs in at the first address of `edge.c2s`, and sends itself a message."),
        Operation::new("GET /debug-bundle", "make_debug_bundle", Reader, bundle, "Collect facts for a report"),
        Operation::new("POST /stop", "stop_node", Administrator, stop, "Stop this node, as SIGTERM does")
            .grpc(&["Stop"]),
    ]
}

/// The configuration of a node.
#[derive(Serialize, JsonSchema)]
struct Configuration {
    /// The keys that differ from their defaults, with their values as TOML and without secrets.
    keys: BTreeMap<String, String>,
    /// The addresses at which it listens, by their keys.
    listeners: BTreeMap<&'static str, Vec<String>>,
    /// The SASL mechanisms for passwords.
    mechanisms: Vec<config::Mechanism>,
    certificates: Option<NodeCertificates>,
}

/// The certificates that a node shows to clients at present.
#[derive(Serialize, JsonSchema)]
struct NodeCertificates {
    /// When the first of them ends.
    expires: Time,
    /// When the first of the lists in `tls.client_crl` ends.
    revocation_lists_expire: Option<Time>,
    /// What an operator should know about them, a sentence each.
    warnings: Vec<String>,
}

/// What a node logs.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LogFilter {
    /// A level, or levels by module, such as `warn,heronry_node=debug`.
    #[schemars(example = &"info")]
    filter: String,
}

/// The outcome of a self-test.
#[derive(Serialize, JsonSchema)]
struct SelfTestOutcome {
    passed: bool,
    /// The address that was tried.
    server: String,
    /// Why it has failed.
    reason: Option<String>,
    login_seconds: Option<f64>,
    message_seconds: Option<f64>,
}

async fn status(admin: AdminService) -> Result<Json<NodeStatus>, Problem> {
    Ok(Json(admin.node_status().await.into()))
}

async fn configuration(admin: AdminService) -> Result<Json<Configuration>, Problem> {
    let keys = config::without_secrets(admin.config());
    let mut listeners = BTreeMap::<_, Vec<_>>::new();
    for (key, address) in admin.config().listeners() {
        listeners.entry(key).or_default().push(address.to_string());
    }
    let time = |seconds: i64| Time::of_seconds(seconds.try_into().unwrap_or(0));
    let shown = admin.broker().certificates().map(|tls| tls.current());
    Ok(Json(Configuration {
        keys,
        listeners,
        mechanisms: admin.config().auth.mechanisms.clone(),
        certificates: shown.map(|shown| NodeCertificates {
            expires: time(shown.not_after),
            revocation_lists_expire: shown.revocation_lists_good_until.map(time),
            warnings: shown.warnings.clone(),
        }),
    }))
}

async fn log(admin: AdminService) -> Result<Json<LogFilter>, Problem> {
    let filter = admin.change_log_filter(LogFilterRequest::default())?.filter;
    Ok(Json(LogFilter { filter }))
}

async fn set_log(admin: AdminService, Json(new): Json<LogFilter>) -> Result<Json<LogFilter>, Problem> {
    let filter = Some(new.filter);
    let filter = admin.change_log_filter(LogFilterRequest { filter })?.filter;
    Ok(Json(LogFilter { filter }))
}

/// The caller names no address: the broker would connect to it from inside its network.
async fn self_test(admin: AdminService) -> Result<Json<SelfTestOutcome>, Problem> {
    let listener = listeners(admin.config()).next();
    let (protocol, listener) = listener.ok_or_else(|| Status::failed_precondition(NO_LISTENER))?;
    let server = config::reachable(listener);
    let test = SelfTest::new(&admin.served_domain("")?)?;
    let outcome = to_the_end(async move {
        admin.add_account(test.adding()).await?;
        let outcome = test.run(protocol, server).await;
        admin.delete_account(test.deleting()).await.map(|_| outcome)
    });
    let outcome = outcome.await?;
    Ok(Json(SelfTestOutcome {
        passed: outcome.is_ok(),
        server: server.to_string(),
        login_seconds: outcome.as_ref().ok().map(|times| times.login.as_secs_f64()),
        message_seconds: outcome.as_ref().ok().map(|times| times.message.as_secs_f64()),
        reason: outcome.err(),
    }))
}

async fn bundle(admin: AdminService, recorded: Recorded) -> Result<Json<Bundle>, Problem> {
    let measured = admin.clone();
    // It reads files of the operating system's.
    let metrics = tokio::task::spawn_blocking(move || {
        measured.broker().measure();
        recorded.render()
    });
    let broker = admin.broker();
    let parts = BundleParts {
        node: admin.node_status().await,
        cluster: broker.cluster_status().await.map_err(|error| error.to_string()),
        settings: broker.cluster_settings(None).await.map_err(|error| error.to_string()),
        configuration: Ok(config::without_secrets(admin.config())),
        metrics: metrics.await.map_err(|error| error.to_string()),
    };
    Ok(Json(parts.into()))
}

async fn stop(admin: AdminService) -> Result<(), Problem> {
    admin.stop_process();
    Ok(())
}
