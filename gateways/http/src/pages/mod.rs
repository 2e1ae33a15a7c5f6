//! Web pages of devices. A link holds a ticket, which reaches one device and nothing else of the API.
//!
//! A page is a stranger's code, so it never runs in the API's origin: it gets a host name of its own ([`hosts`]), or
//! the opaque origin of a sandbox.

mod hosts;
mod tunnel;

use std::time::SystemTime;

use axum::{
    extract::{Path, Request, State},
    http::{HeaderValue, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use heronry_gateway::{Credentials, Error, ErrorKind, Grant, Peer, clock};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(crate) use self::hosts::Hosts;
use crate::{
    Api, cors,
    problem::{Answer, Json, Problem},
    request::{Caller, address},
};

const PREFIX: &str = "/pages/";
const PURPOSE: &str = "page";

/// Without `allow-same-origin`.
const SANDBOX: &str = "sandbox allow-scripts allow-forms allow-modals allow-popups allow-downloads";

#[derive(Serialize, Deserialize)]
struct Ticket {
    login: Login,
    device: String,
    /// The first label of the page's host name.
    label: String,
    issued: SystemTime,
}

/// A link ends with the token or the password that it was made with.
#[derive(Serialize, Deserialize)]
enum Login {
    Token(String),
    Grant(Grant),
}

pub(crate) async fn link(State(api): State<Api>, Caller(session): Caller, Path(device): Path<String>) -> Answer {
    let (secret, device) = (api.gateway.secret(), address(&session, &device)?.to_string());
    let ticket = Ticket {
        login: session
            .token()
            .map_or_else(|| Login::Grant(session.grant()), Login::Token),
        label: secret.sign(PURPOSE, &[session.account().as_str().as_bytes(), device.as_bytes()]),
        device,
        issued: clock::now(),
    };
    let sealed = secret.seal(PURPOSE, json!(ticket).to_string().into_bytes());
    let url = match &api.hosts {
        Some(hosts) => hosts.url(&ticket.label, &sealed),
        None => format!("{PREFIX}{sealed}/"),
    };
    Ok(Json(
        json!({"url": url, "expires_in": api.config.page_lifetime.as_secs()}),
    ))
}

/// Answers the requests for pages, which never reach the API.
pub(crate) async fn intercept(State(api): State<Api>, request: Request, next: Next) -> Response {
    if let Some(hosts) = &api.hosts
        && let Some(label) = hosts.label(request.headers())
    {
        return hosts.serve(&api, &label, request).await.into_response();
    }
    if !request.uri().path().starts_with(PREFIX) {
        return next.run(request).await;
    }
    let headers = [
        (header::CONTENT_SECURITY_POLICY, SANDBOX),
        (header::REFERRER_POLICY, "no-referrer"),
        // To a script in a sandbox its own URLs are another origin.
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    (headers, serve_sandboxed(&api, request).await).into_response()
}

async fn serve_sandboxed(api: &Api, request: Request) -> Answer<Response> {
    if let Some(response) = cors::preflight(&request) {
        return Ok(response);
    }
    let target = resource(&request);
    let (sealed, rest) = target[PREFIX.len()..].split_once('/').ok_or_else(invalid_link)?;
    let mut response = Ticket::open(api, sealed)?
        .forward(api, request, &format!("/{rest}"), &[])
        .await?;
    if let Some(location) = response.headers_mut().get_mut(header::LOCATION)
        && let Some(path) = location
            .to_str()
            .ok()
            .filter(|path| path.starts_with('/') && !path.starts_with("//"))
        && let Ok(below) = HeaderValue::try_from(format!("{PREFIX}{sealed}{path}"))
    {
        *location = below;
    }
    Ok(response)
}

impl Ticket {
    fn open(api: &Api, sealed: &str) -> Answer<Self> {
        api.gateway
            .secret()
            .unseal(PURPOSE, sealed)
            .and_then(|json| serde_json::from_slice::<Self>(&json).ok())
            .filter(|ticket| ticket.issued.elapsed().unwrap_or_default() < api.config.page_lifetime)
            .ok_or_else(invalid_link)
    }

    /// `more_headers` pass besides those that describe content.
    async fn forward(self, api: &Api, request: Request, resource: &str, more_headers: &[&str]) -> Answer<Response> {
        let credentials = match self.login {
            Login::Token(token) => Credentials::token(token),
            Login::Grant(grant) => Credentials::grant(grant),
        };
        let peer = request.extensions().get::<Peer>().map(|peer| peer.0);
        let session = api.gateway.login(&credentials, peer).await?;
        let tunnel = tunnel::Tunnel {
            device: tunnel::locate(&session, address(&session, &self.device)?).await?,
            session,
            limits: api.gateway.limits(),
            more_headers,
        };
        Ok(tunnel.exchange(request, resource).await?)
    }
}

/// Path and query.
fn resource(request: &Request) -> String {
    request
        .uri()
        .path_and_query()
        .map(ToString::to_string)
        .unwrap_or_default()
}

fn invalid_link() -> Problem {
    Error::new(
        ErrorKind::Forbidden,
        "the link to this page is not valid, or has expired",
    )
    .into()
}
