//! The AMQP 1.0 gateway: a connection is a session of an account, and a link's address is a topic, a queue or a JID.
//!
//! fe2o3-amqp runs the protocol. `sasl` comes before it, and `screen` checks every frame that it gets.

mod connection;
mod credit;
mod encoding;
#[cfg(test)]
mod fuzz;
mod link;
mod message;
mod queue;
mod sasl;
mod screen;
mod source;

use std::net::SocketAddr;

use futures::future::BoxFuture;
use heronry_gateway::{Gateway, StartError, units};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::{net::TcpStream, time::timeout};

/// `[gateway.amqp]`: the gateway for AMQP 1.0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Addresses for AMQP without TLS, usually with port 5672. Passwords travel in clear.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Addresses for AMQP over TLS, usually with port 5671.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
}

impl Config {
    /// Whether there is anything to start.
    pub fn is_enabled(&self) -> bool {
        !self.listen.is_empty() || !self.listen_tls.is_empty()
    }
}

/// Opens the listeners.
///
/// # Errors
/// An address cannot be bound, or there is no certificate for `listen_tls`.
#[inline(never)]
pub fn start<'a>(config: &'a Config, gateway: &'a Gateway) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        for address in config.listen.iter().filter(|address| !address.ip().is_loopback()) {
            tracing::warn!(
                "gateway.amqp.listen takes passwords and tokens in clear at {address}: use TLS outside trusted networks"
            );
        }
        let (plain, secure) = (gateway.clone(), gateway.clone());
        gateway.accept("gateway.amqp.listen", &config.listen, move |socket, peer| {
            connection::serve(plain.clone(), Box::new(socket), peer.ip().to_canonical(), None)
        })?;
        if !config.listen_tls.is_empty() {
            gateway
                .tls(&[])
                .map_err(|error| StartError::Config(format!("gateway.amqp.listen_tls: {error}")))?;
        }
        gateway.accept("gateway.amqp.listen_tls", &config.listen_tls, move |socket, peer| {
            serve_tls(secure.clone(), socket, peer)
        })
    })
}

async fn serve_tls(gateway: Gateway, socket: TcpStream, peer: SocketAddr) {
    if let Ok(Ok(socket)) = timeout(connection::OPEN_TIMEOUT, gateway.accept_tls(&[], socket)).await {
        let certificate = gateway.certificate(&socket);
        let socket = Box::new(gateway.watched(socket));
        connection::serve(gateway, socket, peer.ip().to_canonical(), certificate).await;
    }
}
