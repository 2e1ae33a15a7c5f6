//! Uploaded files (XEP-0363) over HTTP: PUT with a signed ticket, GET for everybody who has the URL.
//!
//! Slots are granted by [`heronry_broker::upload`]; connections are accepted by the edge.

mod get;
mod metrics;
mod put;
mod range;
mod store;
mod transfers;

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use heronry_broker::upload::{FileId, SigningKey, Ticket};
use heronry_node_clock::Clock;
use heronry_node_config::Config;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::BareJid;
use hyper::{Method, StatusCode, header};
use percent_encoding::percent_decode_str;

use self::transfers::Transfers;
pub use self::{metrics::METRICS, store::FileStore};
use crate::edge::http::{
    Request,
    response::{self, HttpError, Response},
};

/// The longest time between two sweeps for expired files.
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(600);

const METHODS: &str = "GET, HEAD, PUT, OPTIONS";

const NOT_FOUND: HttpError = HttpError(StatusCode::NOT_FOUND, "there is no such file");

/// Asks whether an account is enabled and has existed since a time. `None`: its shard does not answer.
pub type IsActive = Box<dyn Fn(BareJid, Timestamp) -> BoxFuture<'static, Option<bool>> + Send + Sync>;

/// The files of a cluster, as one edge serves them.
pub struct Uploads {
    store: FileStore,
    key: SigningKey,
    is_active: IsActive,
    clock: Clock,
    transfers: Transfers,
    stall_timeout: Duration,
    transfer_timeout: Duration,
    sweep_interval: Duration,
}

/// The file that a URL names.
struct Target {
    id: FileId,
    filename: String,
}

impl Uploads {
    /// Serves the files in `store`.
    pub fn new(config: &Config, store: FileStore, key: SigningKey, is_active: IsActive, clock: Clock) -> Self {
        let limits = &config.limits.upload;
        Self {
            store,
            key,
            is_active,
            clock,
            transfers: Transfers::new(limits.transfers_max, limits.transfers_per_account_max),
            stall_timeout: limits.stall_timeout,
            transfer_timeout: limits.transfer_timeout,
            sweep_interval: config.upload.retention.min(SWEEP_INTERVAL_MAX),
        }
    }

    /// Answers a request. `permit` is kept until the transfer ends.
    pub async fn serve(self: &Arc<Self>, request: Request, permit: impl Send + 'static) -> Response {
        let target = Target::of(request.uri().path()).filter(|target| target.id.expires > self.now());
        let response = match (request.method(), target) {
            (&Method::OPTIONS, _) => Ok(response::preflight(METHODS)),
            (_, None) => Err(NOT_FOUND),
            (&Method::GET | &Method::HEAD, Some(target)) => self.get(&target, &request, permit).await,
            (&Method::PUT, Some(target)) => {
                let uploads = Arc::clone(self);
                // In a task of its own, so that it cleans up when the connection is dropped.
                let put = tokio::spawn(async move { (uploads.put(&target, request).await, permit) });
                put.await.map_err(store_failed).and_then(|(response, _)| response)
            }
            _ => Ok(response::method_not_allowed(METHODS)),
        };
        let mut response = response.unwrap_or_else(Response::from);
        // §8. The URL is the only credential, so the origin of a page does not matter.
        response::set(&mut response, header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        response::set(&mut response, header::ACCESS_CONTROL_EXPOSE_HEADERS, "*");
        response
    }

    /// Deletes expired files, for ever. Every edge does; they need not agree.
    #[inline(never)]
    pub fn sweep(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                if let Err(error) = self.store.delete_expired(self.now()).await {
                    store_failed(error);
                }
                tokio::time::sleep(self.sweep_interval).await;
            }
        })
    }

    /// Whether the account that was granted a ticket is neither disabled nor removed.
    async fn has_owner(&self, ticket: &Ticket) -> Result<bool, HttpError> {
        let owner = BareJid::parse(&ticket.owner).map_err(store_failed)?;
        let is_active = (self.is_active)(owner, Timestamp(ticket.issued)).await;
        is_active.ok_or(HttpError(
            StatusCode::SERVICE_UNAVAILABLE,
            "the file's account cannot be reached",
        ))
    }

    /// Seconds since the Unix epoch.
    fn now(&self) -> u64 {
        Duration::from_micros(self.clock.wall().0).as_secs()
    }
}

impl Target {
    /// From the last two segments: a proxy may keep or strip the path of `upload.url`.
    fn of(path: &str) -> Option<Self> {
        let mut segments = path.rsplit('/');
        let filename = percent_decode_str(segments.next()?).decode_utf8().ok()?.into_owned();
        let id = FileId::parse(segments.next()?)?;
        Some(Self { id, filename })
    }

    fn matches(&self, ticket: &Ticket) -> bool {
        FileId::parse(&ticket.file) == Some(self.id) && ticket.filename == self.filename
    }
}

/// Logs and counts a failure of the store, and returns what the client is told.
fn store_failed(error: impl std::fmt::Display) -> HttpError {
    tracing::warn!(%error, "the store of uploaded files failed");
    metrics::store_failed();
    HttpError(StatusCode::SERVICE_UNAVAILABLE, "the file store is not available")
}
