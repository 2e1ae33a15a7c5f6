//! HTTP at the edge: WebSocket, BOSH and host-meta on `edge.http` and `edge.https`, files on `upload.listen`.
//!
//! A WebSocket or a BOSH session becomes the [`Socket`](super::socket::Socket) of an ordinary connection task, so
//! logins, limits, bans, drains and resumption are those of TCP (`docs/decisions/0021-web-bindings.md`).

mod bosh;
mod connection;
mod host_meta;
mod metrics;
mod origins;
mod peer;
pub(crate) mod response;
mod routes;
mod websocket;

use std::{sync::Arc, time::Duration};

pub(super) use self::{bosh::BoshSocket, connection::accept, websocket::WebSocket};
pub(crate) use self::{metrics::METRICS, origins::OriginPattern};
use super::Network;
use crate::upload::Uploads;

/// A request, with a body that is still to be read.
pub(crate) type Request = hyper::Request<hyper::body::Incoming>;

/// What an HTTP listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    /// WebSocket, BOSH and host-meta.
    Xmpp,
    /// MQTT over WebSocket.
    Mqtt,
    /// Uploaded files.
    Upload,
}

impl Site {
    /// What operators call its listener.
    pub(super) fn listener_name(self, tls: bool) -> &'static str {
        match (self, tls) {
            (Self::Xmpp, false) => "http",
            (Self::Xmpp, true) => "https",
            (Self::Mqtt, false) => "mqtt_ws",
            (Self::Mqtt, true) => "mqtt_wss",
            (Self::Upload, _) => "upload",
        }
    }
}

/// Settings of the HTTP listeners.
#[derive(Debug)]
pub(crate) struct HttpConfig {
    /// Pages that may open streams.
    pub(crate) origins: Vec<OriginPattern>,
    /// Reverse proxies whose `X-Forwarded-For` is trusted.
    pub(crate) proxies: Vec<Network>,
    /// The public URL for host-meta, without a slash at its end; `None`: that of each request.
    pub(crate) url: Option<String>,
    /// How long a connection may be without a request. Then it is closed.
    pub(crate) idle_timeout: Duration,
    /// Bytes of a request's line and headers. More: status 431.
    pub(crate) head_bytes_max: usize,
    /// Bytes of a BOSH request after login. More: `policy-violation`.
    pub(crate) bosh_bytes_max: usize,
    /// Time limits of BOSH sessions.
    pub(crate) bosh: heronry_broker::edge::bosh::Limits,
}

/// What the HTTP listeners of an edge share.
pub(crate) struct Http {
    config: HttpConfig,
    bosh: bosh::Sessions,
    uploads: Option<Arc<Uploads>>,
}

impl Http {
    /// Listeners with these settings; `uploads` serves [`Site::Upload`].
    pub(crate) fn new(config: HttpConfig, uploads: Option<Arc<Uploads>>) -> Self {
        metrics::register();
        Self {
            config,
            bosh: bosh::Sessions::default(),
            uploads,
        }
    }
}
