//! Connections of gateways. Each begins with a signed preamble that names the gateway's client, so bans and limits
//! apply to that address and not to the gateway's. Then it is an ordinary connection with direct TLS.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, OnceLock},
};

use heronry_gateway::{Origin, RelayedLogin, Secret};
use heronry_node_config::Begins;
use heronry_xmpp::sasl::{Relayed, ScramHash, ScramKeys};
use tokio::{io::AsyncReadExt as _, net::TcpStream, time::timeout};

use super::{Edge, listener, metrics};
use crate::gateways::revocations;

/// The address under which the service account logs in. No client has it, so none can get it throttled.
const SERVICE_ADDRESS: std::net::Ipv6Addr = std::net::Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 1);

/// Creates the service account, or resets its keys.
pub(crate) type EnsureAccount = Box<dyn Fn() -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

pub(super) struct Gateways {
    secret: Secret,
    /// `gateway.local_names`.
    pub(super) has_local_names: bool,
    ensure_account: EnsureAccount,
    /// Those with which a gateway that relays a login proves itself. Derived for the first.
    keys: OnceLock<Arc<[ScramKeys]>>,
}

impl Edge {
    /// Accepts gateways that have this secret. Until then their connections are closed.
    pub fn serve_gateways(&self, secret: Secret, has_local_names: bool, ensure_account: EnsureAccount) {
        let _ = self.gateways.set(Gateways {
            secret,
            has_local_names,
            ensure_account,
            keys: OnceLock::new(),
        });
    }
}

pub(super) async fn introduced(edge: Arc<Edge>, mut stream: TcpStream, peer: SocketAddr) {
    let (Some(gateways), Some(place)) = (edge.gateways.get(), edge.admission.place()) else {
        return metrics::refused("full");
    };
    let mut preamble = [0; Origin::BYTES];
    let Ok(Ok(_)) = timeout(edge.limits.tls_timeout, stream.read_exact(&mut preamble)).await else {
        return metrics::refused("proxy");
    };
    let mut relayed = None;
    let address = match gateways.secret.origin(&preamble) {
        Some(Origin::Relay(address)) => {
            let reading = RelayedLogin::read(&mut stream, &gateways.secret);
            let Ok(Ok(login)) = timeout(edge.limits.tls_timeout, reading).await else {
                return metrics::refused("proxy");
            };
            let derive = || ScramHash::ALL.map(|hash| gateways.secret.account_keys(hash)).into();
            let (keys, presented) = (Arc::clone(gateways.keys.get_or_init(derive)), login.presented());
            relayed = Some(Box::new((Relayed { keys, presented }, login.protocol())));
            address
        }
        Some(Origin::Client(address)) => address,
        Some(Origin::Gateway) => {
            // At each login, so that the account is back after a restore or a removal.
            (gateways.ensure_account)().await;
            SERVICE_ADDRESS.into()
        }
        None if revocations::serve(&mut stream, &preamble, &gateways.secret, &edge.tls.revoked).await => return,
        None => {
            tracing::debug!(%peer, "a gateway has another `gateway.secret`");
            return metrics::refused("proxy");
        }
    };
    drop(place);
    let client = (address, peer.port()).into();
    listener::take_relayed(&edge, stream.into(), client, Begins::Gateway, relayed);
}
