//! Transports: each address serves datagrams and streams.

mod dtls;
mod framing;
#[cfg(test)]
mod fuzz;
mod reliability;
mod socket;
mod tcp;
mod udp;

use std::sync::Arc;

use heronry_gateway::StartError;

use crate::Server;

pub(crate) use reliability::{EXCHANGE_LIFETIME, MAX_TRANSMIT_WAIT};

pub(crate) async fn listen(server: &Arc<Server>) -> Result<(), StartError> {
    let (key, addresses) = ("gateway.coap.listen", &server.config.listen);
    udp::listen(server, key, addresses, None).await?;
    tcp::listen(server, key, addresses, false)?;
    for address in addresses.iter().filter(|address| !address.ip().is_loopback()) {
        tracing::warn!(%address, "{key} takes passwords and tokens in clear");
    }

    let (key, addresses) = ("gateway.coap.listen_tls", &server.config.listen_tls);
    if addresses.is_empty() {
        return Ok(());
    }
    udp::listen(server, key, addresses, Some(dtls::config(&server.gateway)?)).await?;
    tcp::listen(server, key, addresses, true)
}
