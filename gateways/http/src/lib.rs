//! The HTTP gateway: a REST API with server-sent events, webhooks, and the web pages of devices (XEP-0332).
//!
//! `openapi.json` describes the API, `docs/connect/http.md` is its manual.

mod commands;
mod config;
mod cors;
mod devices;
mod event;
mod inbox;
mod jwks;
mod matches;
mod pages;
mod problem;
mod records;
mod request;
mod stream;
mod things;
mod tokens;
mod topics;
mod trust;
mod webhooks;

use std::sync::Arc;

use axum::{
    Router,
    extract::{Request, State},
    http::header::CONTENT_TYPE,
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::{delete, get, post},
};
use futures::future::BoxFuture;
use heronry_gateway::{Error, ErrorKind, Gateway, Jobs, Protocol, StartError};

pub use self::config::Config;
use self::{pages::Hosts, problem::Problem, request::LoggedIn, webhooks::Webhook};

const OPENAPI: &str = include_str!("../openapi.json");

/// What the handlers share.
struct Shared {
    config: Config,
    gateway: Gateway,
    webhooks: Jobs<Webhook>,
    hosts: Option<Hosts>,
    keys: jwks::Cache,
}

type Api = Arc<Shared>;

/// Opens the listeners and starts to deliver webhooks.
///
/// # Errors
/// An address cannot be bound, or `pages_url` is malformed.
#[inline(never)]
pub fn start<'a>(config: &'a Config, gateway: &'a Gateway) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let router = router(Arc::new(Shared {
            hosts: config.pages_url.as_deref().map(Hosts::parse).transpose()?,
            keys: jwks::Cache::default(),
            config: config.clone(),
            gateway: gateway.clone(),
            webhooks: gateway.jobs("webhook", webhooks::deliver),
        }));
        gateway.serve("gateway.http.listen", &config.listen, false, router.clone())?;
        gateway.serve("gateway.http.listen_tls", &config.listen_tls, true, router)
    })
}

fn router(api: Api) -> Router {
    let topic = get(topics::read)
        .put(topics::publish)
        .post(topics::publish)
        .delete(topics::delete);
    let thing = get(things::read).patch(things::set).delete(things::disown);
    let rules = get(things::rules).post(things::set_rule).delete(things::delete_rules);
    Router::new()
        .route("/openapi.json", get(([(CONTENT_TYPE, "application/json")], OPENAPI)))
        .route("/.well-known/jwks.json", get(jwks::read))
        .route("/v1/tokens", get(tokens::list).post(tokens::create))
        .route("/v1/tokens/{id}", delete(tokens::revoke))
        .route("/v1/topics", get(topics::list))
        .route("/v1/topics/{*topic}", topic)
        .route("/v1/history/{*topic}", get(topics::history))
        .route("/v1/events", get(stream::open))
        .route("/v1/streams/{stream}/records", get(records::read))
        .route("/v1/streams/{stream}/events", get(records::follow))
        .route("/v1/queues/{stream}/{consumer}/fetch", post(records::fetch))
        .route("/v1/queues/{stream}/{consumer}/{verb}", post(records::settle))
        .route("/v1/inbox/{receipt}", delete(inbox::accept))
        .route("/v1/messages/{*jid}", post(devices::send))
        .route("/v1/commands", get(commands::list).post(commands::send))
        .route("/v1/commands/{jid}/{id}", get(commands::show).delete(commands::cancel))
        .route("/v1/things", get(things::list).post(things::register))
        .route("/v1/things/{jid}", thing.post(things::post))
        .route("/v1/things/{jid}/commands/{name}", post(things::execute))
        .route("/v1/things/{jid}/state", get(things::state).patch(things::update_state))
        .route("/v1/things/{jid}/rules", rules)
        .route("/v1/things/{jid}/rules/{action}/{who}", delete(things::delete_rule))
        .route("/v1/questions", get(things::questions))
        .route("/v1/webhooks", get(webhooks::list))
        .route(
            "/v1/webhooks/{id}",
            get(webhooks::read).put(webhooks::put).delete(webhooks::delete),
        )
        .route("/v1/pages/{*jid}", post(pages::link))
        .nest("/v1/trust", trust::router())
        .fallback(async || Problem::not_found("there is no such path: /openapi.json describes the API"))
        .layer(from_fn_with_state(Arc::clone(&api), cors::allow))
        .layer(from_fn_with_state(Arc::clone(&api), pages::intercept))
        .layer(from_fn_with_state(Arc::clone(&api), count))
        .with_state(api)
}

/// Counts a request, and reports its refusal if its client has logged in.
async fn count(State(api): State<Api>, mut request: Request, next: Next) -> Response {
    let (method, uri, logged_in) = (request.method().clone(), request.uri().clone(), LoggedIn::default());
    request.extensions_mut().insert(logged_in.clone());
    let response = next.run(request).await;
    let error = response.extensions().get::<Error>();
    if let Some((error, session)) = error.zip(logged_in.0.get()) {
        session.report_refusal(&format!("HTTP {method} {}", uri.path()), error);
    }
    let failure = error.map(|error| error.kind);
    let failure = failure.or_else(|| response.status().is_client_error().then_some(ErrorKind::BadRequest));
    api.gateway.count(Protocol::Http, failure.map_or(Ok(()), Err));
    response
}
