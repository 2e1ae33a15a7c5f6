//! The CoAP gateway: topics, messages, things and LwM2M registration over UDP, DTLS, TCP and TLS.
//!
//! `transport` turns sockets into one `link` for each client. A `peer` answers that client's requests in order, from
//! `topics`, `things`, `observe` and `lwm2m`. The manual is `docs/connect/coap.md`.

mod blocks;
mod config;
mod formats;
mod link;
mod lwm2m;
mod message;
mod observe;
mod peer;
mod request;
mod things;
mod topics;
mod transport;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use heronry_gateway::{Gateway, StartError};

pub use config::{Config, Lwm2m};

/// What all listeners share.
struct Server {
    config: Config,
    gateway: Gateway,
    directory: lwm2m::Directory,
}

/// Opens the listeners and serves them until the gateway shuts down.
///
/// # Errors
/// An address cannot be bound, or the configuration is invalid.
#[inline(never)]
pub fn start<'a>(config: &'a Config, gateway: &'a Gateway) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let server = Arc::new(Server {
            directory: lwm2m::Directory::new(&config.lwm2m, gateway)?,
            config: config.clone(),
            gateway: gateway.clone(),
        });
        transport::listen(&server).await
    })
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system has randomness");
    bytes
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
