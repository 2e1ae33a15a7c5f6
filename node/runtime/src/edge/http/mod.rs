//! HTTP at the edge: WebSocket, BOSH and host-meta on `edge.http` and `edge.https`, files on `upload.listen`.
//!
//! A WebSocket or a BOSH session becomes the [`Socket`](super::socket::Socket) of an ordinary connection task, so
//! logins, limits, bans, drains and resumption are those of TCP (`docs/decisions/0021-web-bindings.md`).

mod bosh;
mod connection;
mod host_meta;
mod metrics;
mod peer;
pub(crate) mod response;
mod routes;
mod websocket;

use std::sync::Arc;

use heronry_node_config::HttpConfig;

pub use self::metrics::METRICS;
pub(super) use self::{bosh::BoshSocket, connection::accept, websocket::WebSocket};
use crate::upload::Uploads;

/// A request, with a body that is still to be read.
pub type Request = hyper::Request<hyper::body::Incoming>;

/// What the HTTP listeners of an edge share.
pub struct Http {
    config: HttpConfig,
    bosh: bosh::Sessions,
    uploads: Option<Arc<Uploads>>,
}

impl Http {
    /// Listeners with these settings; `uploads` serves [`Site::Upload`](heronry_node_config::Site::Upload).
    pub fn new(config: HttpConfig, uploads: Option<Arc<Uploads>>) -> Self {
        metrics::register();
        Self {
            config,
            bosh: bosh::Sessions::default(),
            uploads,
        }
    }
}
