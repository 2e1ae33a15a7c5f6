//! The oneM2M (Mca) and ETSI M2M (mIa, dIa) gateway over HTTP.
//!
//! Both standards are views of one resource `tree`, in which a container is a topic and a content instance is an item.
//! `onem2m` and `etsi` translate addresses and representations, and `remote` is the client of a foreign CSE or SCL.
//! The manual is `docs/connect/onem2m.md`.

mod config;
mod etsi;
mod fan_out;
#[cfg(test)]
mod fuzz;
mod http;
mod onem2m;
mod remote;
mod tree;

use std::sync::{Arc, OnceLock};

use axum::Router;
use futures::future::BoxFuture;
use heronry_gateway::{Error, ErrorKind, Gateway, Jobs, StartError, xml};
use heronry_xmpp::xml::Element;
use tokio::sync::Semaphore;

pub use config::{Config, Remote, Standard};

/// What all requests and jobs share.
struct Service {
    config: Config,
    gateway: Gateway,
    /// One job for each resource that notifies or expires, described by its path.
    jobs: OnceLock<Jobs<String>>,
    /// Bounds the notifications of changes that are being delivered.
    announcements: Arc<Semaphore>,
    bookmarks: tree::Bookmarks,
}

impl Service {
    fn jobs(self: &Arc<Self>) -> &Jobs<String> {
        self.jobs.get_or_init(|| {
            let service = self.clone();
            self.gateway
                .jobs("onem2m", move |job| tree::run_job(service.clone(), job))
        })
    }
}

/// Opens the listeners, and starts notifying subscribers and exchanging data with the remote.
///
/// # Errors
/// An address cannot be bound, or the configuration is invalid.
#[inline(never)]
pub fn start<'a>(config: &'a Config, gateway: &'a Gateway) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        config
            .check()
            .map_err(|(key, reason)| StartError::Config(format!("{key} {reason}")))?;
        let service = Arc::new(Service {
            config: config.clone(),
            gateway: gateway.clone(),
            jobs: OnceLock::new(),
            announcements: Arc::new(Semaphore::new(tree::ANNOUNCEMENTS_MAX)),
            bookmarks: tree::Bookmarks::default(),
        });
        let router = Router::new().fallback(http::handle).with_state(service.clone());
        gateway.serve("gateway.onem2m.listen", &config.listen, false, router.clone())?;
        gateway.serve("gateway.onem2m.listen_tls", &config.listen_tls, true, router)?;
        service.jobs();
        remote::start(&service);
        Ok(())
    })
}

type Result<T, E = Error> = std::result::Result<T, E>;

fn invalid(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadRequest, text)
}

fn not_found() -> Error {
    Error::new(ErrorKind::NotFound, "there is no such resource")
}

/// Turns errors of these kinds into `None`.
fn unless<T>(kinds: &[ErrorKind], result: Result<T, impl Into<Error>>) -> Result<Option<T>> {
    match result.map_err(Into::into) {
        Err(error) if kinds.contains(&error.kind) => Ok(None),
        result => result.map(Some),
    }
}

/// Replaces the characters that XML cannot carry.
fn printable(text: &str) -> String {
    text.replace(|c: char| !xml::is_text(c.encode_utf8(&mut [0; 4])), "\u{fffd}")
}

fn parse_xml(body: &[u8]) -> Result<Element> {
    xml::parse_document(body).map_err(|error| invalid(format!("the body is not XML: {error}")))
}
