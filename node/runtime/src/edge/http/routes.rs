//! Routes of the HTTP listeners, and the checks that come before them: bans and origins.

use heronry_gateway::server::is_cross_origin;
use heronry_node_config::{OriginPattern, Site};
use hyper::{StatusCode, header};

use super::{
    Request, bosh, host_meta, metrics,
    peer::{Client, Peer},
    response::{self, HttpError, Response},
    websocket,
};
use crate::edge::admission::Refusal;

const NOT_FOUND: HttpError = HttpError(StatusCode::NOT_FOUND, "XMPP is at /ws and /bosh");

/// Answers one request.
pub(super) async fn serve(peer: &Peer, site: Site, request: Request) -> Response {
    let client = peer.client(request.headers());
    let (route, response) = match (site, request.uri().path().trim_end_matches('/')) {
        _ if peer.edge.admission.bans.have(client.address) => ("other", Err(Refusal::Banned.into())),
        (Site::Xmpp, "/ws") | (Site::Mqtt, _) => {
            let allowed = check_origin(peer, &request);
            (
                "websocket",
                allowed.and_then(|()| websocket::upgrade(peer, site, client, &request)),
            )
        }
        (Site::Xmpp, "/bosh") => ("bosh", serve_bosh(peer, client, request).await),
        (Site::Xmpp, "/.well-known/host-meta" | "/.well-known/host-meta.json") => {
            ("host-meta", host_meta::serve(&peer.http.config, client, &request))
        }
        (Site::Xmpp, _) => ("other", Err(NOT_FOUND)),
        (Site::Upload, _) => ("upload", serve_upload(peer, request).await),
    };
    let mut response = response.unwrap_or_else(Response::from);
    response::sandbox(&mut response);
    metrics::answered(route, response.status());
    response
}

async fn serve_bosh(peer: &Peer, client: Client, request: Request) -> Result<Response, HttpError> {
    check_origin(peer, &request)?;
    let origin = request.headers().get(header::ORIGIN).cloned();
    let mut response = bosh::serve(peer, client, request).await.unwrap_or_else(Response::from);
    if let Some(origin) = origin {
        response
            .headers_mut()
            .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        response::set(&mut response, header::VARY, "Origin");
    }
    Ok(response)
}

async fn serve_upload(peer: &Peer, request: Request) -> Result<Response, HttpError> {
    let uploads = peer.http.uploads.as_ref().ok_or(NOT_FOUND)?;
    // A transfer opens a file, or a socket to the object store.
    let descriptor = peer.edge.admission.place().ok_or(Refusal::Full)?;
    Ok(uploads.serve(request, descriptor).await)
}

/// RFC 6455 §10.2. A request without `Origin` is not a web page's.
fn check_origin(peer: &Peer, request: &Request) -> Result<(), HttpError> {
    let allowed = &peer.http.config.origins;
    // A browser shows its certificate on behalf of any page.
    let must_be_named = peer.has_certificate && is_cross_origin(request.headers());
    let mut named = allowed.iter().filter(|pattern| **pattern != OriginPattern::Any);
    match request.headers().get(header::ORIGIN) {
        Some(origin) if must_be_named && !named.any(|pattern| pattern.matches(origin.as_bytes())) => Err(HttpError(
            StatusCode::FORBIDDEN,
            "a page that uses a client certificate must be named in edge.origins",
        )),
        Some(origin) if !allowed.iter().any(|pattern| pattern.matches(origin.as_bytes())) => {
            Err(HttpError(StatusCode::FORBIDDEN, "this origin is not in edge.origins"))
        }
        _ => Ok(()),
    }
}
