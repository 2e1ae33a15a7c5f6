//! XMPP and MQTT over WebSocket (RFC 7395, MQTT 5 §6, RFC 6455): the opening handshake.

mod decoder;
mod socket;

use axum::body::Body;
use heronry_node_config::Site;
use heronry_xmpp::stream::websocket::SUBPROTOCOL;
use hyper::{StatusCode, header};
use tungstenite::handshake::server::create_response_with_body;

pub(in crate::edge) use self::socket::WebSocket;
use super::{
    Request,
    peer::{self, Client, Peer, Permits},
    response::{self, HttpError, Response},
};

/// Answers a handshake. After status 101 the connection becomes a [`WebSocket`]. No extension is negotiated, so there
/// is no compression.
///
/// # Errors
/// Status 400 without the subprotocol `xmpp` (RFC 7395 §3.1), or `mqtt` or one of its names from before 3.1.1.
pub(super) fn upgrade(peer: &Peer, site: Site, client: Client, request: &Request) -> Result<Response, HttpError> {
    let (subprotocols, purpose, not_offered): (&[&'static str], _, _) = match site {
        Site::Mqtt => (
            &["mqtt", "mqttv3.1", "mqttv3.1.1"],
            "this is an endpoint for MQTT over WebSocket",
            "Sec-WebSocket-Protocol must include mqtt",
        ),
        _ => (
            &[SUBPROTOCOL],
            "this is an endpoint for XMPP over WebSocket",
            "Sec-WebSocket-Protocol must include xmpp",
        ),
    };
    let Ok(mut response) = create_response_with_body(request, Body::empty) else {
        // RFC 6455 §4.2.2
        let mut response = HttpError(StatusCode::UPGRADE_REQUIRED, purpose).into();
        response::set(&mut response, header::UPGRADE, "websocket");
        response::set(&mut response, header::SEC_WEBSOCKET_VERSION, "13");
        return Ok(response);
    };
    let is_offered =
        |name: &&str| peer::list(request.headers(), "sec-websocket-protocol").any(|offered| offered == name.as_bytes());
    let Some(subprotocol) = subprotocols.iter().copied().find(is_offered) else {
        return Err(HttpError(StatusCode::BAD_REQUEST, not_offered));
    };
    // One socket counts once: as a stream from here on.
    peer.exempt();
    *peer.permits() = Permits::default();
    match peer.admit_stream(site, client) {
        Ok(stream) => {
            peer.permits().upgraded = Some(stream);
            response::set(&mut response, header::SEC_WEBSOCKET_PROTOCOL, subprotocol);
        }
        Err(error) => {
            response = error.into();
            response::set(&mut response, header::CONNECTION, "close");
        }
    }
    Ok(response)
}
