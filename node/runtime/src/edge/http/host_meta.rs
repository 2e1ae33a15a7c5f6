//! host-meta (XEP-0156): the URLs of the WebSocket and BOSH endpoints, as XML and as JSON.

use heronry_node_config::HttpConfig;
use heronry_xmpp::xep::host_meta;
use hyper::{Method, StatusCode, header, http::uri::Authority};
use serde_json::json;

use super::{
    Request,
    peer::Client,
    response::{self, HttpError, Response},
};

/// Serves `/.well-known/host-meta` and `/.well-known/host-meta.json`.
///
/// # Errors
/// Status 400 when neither the configuration nor the request names a host.
pub(super) fn serve(config: &HttpConfig, client: Client, request: &Request) -> Result<Response, HttpError> {
    let url = config.url.clone().or_else(|| requested_url(client, request));
    let url = url.ok_or(HttpError(
        StatusCode::BAD_REQUEST,
        "the Host header is missing or invalid",
    ))?;
    let links = [
        (host_meta::WEBSOCKET, format!("{}/ws", url.replacen("http", "ws", 1))),
        (host_meta::BOSH, format!("{url}/bosh")),
    ];
    let mut response = match *request.method() {
        Method::GET | Method::HEAD if request.uri().path().ends_with(".json") => {
            let links = links.map(|(rel, href)| json!({ "rel": rel, "href": href }));
            response::document("application/json", json!({ "links": links }).to_string())
        }
        Method::GET | Method::HEAD => response::document("application/xrd+xml", host_meta::xrd(&links)),
        Method::OPTIONS => response::preflight("GET, HEAD"),
        _ => response::method_not_allowed("GET, HEAD, OPTIONS"),
    };
    // §3: every page may read it.
    response::set(&mut response, header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    Ok(response)
}

fn requested_url(client: Client, request: &Request) -> Option<String> {
    let host = Authority::try_from(request.headers().get(header::HOST)?.as_bytes()).ok()?;
    Some(format!("{}://{host}", if client.https { "https" } else { "http" }))
}
