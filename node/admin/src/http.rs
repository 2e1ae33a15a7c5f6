//! Routes of the admin port, in the order a request meets them: the guards, then health, metrics and the console's
//! files for everybody, or the API and the Admin service for callers with a role. A path that is not here is 404: a
//! probe with a typing mistake must never succeed.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Request, State},
    handler::Handler,
    http::{HeaderMap, StatusCode, header},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::{MethodRouter, get},
};
use heronry_node_control::Probed;
use heronry_node_telemetry::metrics::Recorded;
use tonic::Status;

use super::{api, console, grpc, guard, metrics, service::AdminService, transport::Peer};

/// How long the answer to a change waits for its audit entry to be stored.
const AUDIT_PATIENCE: Duration = Duration::from_secs(1);

/// The refusal of a request without TLS. Commands recognize it by its words, also from brokers of other versions.
pub(super) const NEEDS_TLS: &str = "this port wants TLS: use https://";

/// The same for the user of a command.
pub(super) const COMMAND_NEEDS_TLS: &str = "the admin port wants TLS: add --set admin.tls=true";

/// What the routes share.
pub(super) struct Shared {
    pub(super) service: AdminService,
    pub(super) hosts: Vec<String>,
    pub(super) metrics: Recorded,
}

pub(super) fn router(shared: Arc<Shared>) -> Router {
    let api = Arc::new(api::Api::new(Arc::clone(&shared)));
    Router::new()
        .route("/healthz", probe(healthz))
        .route("/readyz", probe(readyz))
        .route("/metrics", get(render_metrics))
        .fallback(no_such_path)
        .with_state(Arc::clone(&shared))
        .merge(grpc::router(Arc::clone(&api)))
        .merge(api::router(api))
        .merge(console::router())
        .layer(middleware::from_fn_with_state(Arc::clone(&shared), await_audit))
        .layer(middleware::from_fn_with_state(Arc::clone(&shared), require_tls))
        .layer(middleware::from_fn_with_state(shared, refuse_strangers))
}

/// GET and HEAD, and OPTIONS, which is what `HAProxy` asks with unless it is told otherwise.
fn probe<H, T, S>(handler: H) -> MethodRouter<S>
where
    H: Handler<T, S>,
    T: 'static,
    S: Clone + Send + Sync + 'static,
{
    get(handler.clone()).options(handler)
}

async fn no_such_path() -> Response {
    let sentence = "there is no such path here; there are the console at /, /api/v1, /healthz, /readyz and /metrics\n";
    (StatusCode::NOT_FOUND, sentence).into_response()
}

/// Whether the process is of any use; if not, why not, a line each.
async fn healthz(State(shared): State<Arc<Shared>>) -> Response {
    let Probed { lives, problems, .. } = shared.service.broker().probed();
    match lives {
        true => "ok\n".into_response(),
        false => unavailable("failed", &problems),
    }
}

/// Whether clients can log in; and what is wrong, a line each, also when they can.
async fn readyz(State(shared): State<Arc<Shared>>) -> Response {
    let Probed { ready, problems, .. } = shared.service.broker().probed();
    match ready {
        true => lines("ready", &problems).into_response(),
        false => unavailable("not ready", &problems),
    }
}

fn unavailable(word: &str, problems: &[String]) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, lines(word, problems)).into_response()
}

fn lines(first: &str, others: &[String]) -> String {
    let others = others.iter().map(String::as_str);
    std::iter::once(first)
        .chain(others)
        .flat_map(|line| [line, "\n"])
        .collect()
}

async fn render_metrics(State(shared): State<Arc<Shared>>) -> Response {
    let of_streams = shared.service.stream_metrics().await;
    // It reads files of the operating system's.
    let rendered = tokio::task::spawn_blocking(move || {
        shared.service.broker().measure();
        shared.metrics.render() + &of_streams
    });
    match rendered.await {
        Ok(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

async fn refuse_strangers(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let refusal = match guard::check(request.version(), request.uri(), request.headers(), &shared.hosts) {
        Ok(()) => return next.run(request).await,
        Err(refusal) => refusal,
    };
    metrics::refused(refusal.name());
    let (status, sentence) = match refusal {
        guard::Refusal::NoHost => (StatusCode::BAD_REQUEST, "a Host header is needed\n"),
        guard::Refusal::ForeignHost => (
            StatusCode::MISDIRECTED_REQUEST,
            "this port is not that host: use its IP address, or add the name to admin.hosts\n",
        ),
        guard::Refusal::ForeignOrigin => (StatusCode::FORBIDDEN, "requests from other sites' pages are refused\n"),
    };
    match request.uri().path().starts_with(api::PREFIX) {
        true => api::Problem::new(status, refusal.name(), sentence.trim_end()).into_response(),
        false => (status, sentence).into_response(),
    }
}

async fn require_tls(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let has_tls = request.extensions().get::<Peer>().is_some_and(|peer| peer.has_tls);
    let is_public = matches!(request.uri().path(), "/healthz" | "/readyz" | "/metrics");
    if has_tls || is_public || !shared.service.config().admin.tls {
        return next.run(request).await;
    }
    metrics::refused("no_tls");
    match is_grpc(request.headers()) {
        true => Status::failed_precondition(COMMAND_NEEDS_TLS).into_http(),
        false => api::Problem::from(Status::permission_denied(NEEDS_TLS)).into_response(),
    }
}

/// Holds an answer back until the audit entries of its time are stored, so that any node lists them afterwards.
async fn await_audit(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let (trail, may_change) = (shared.service.trail(), !request.method().is_safe());
    let before = trail.written();
    let response = next.run(request).await;
    if may_change && trail.written() != before {
        trail.flush(AUDIT_PATIENCE).await;
    }
    response
}

pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}
