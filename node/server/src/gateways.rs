//! Wiring of the gateways: their secret and service account, and the threads of those that run in this process.

use std::{
    net::SocketAddr,
    sync::{Arc, Weak},
    thread::available_parallelism,
};

use heronry_broker::shard::{Account, Existing};
use heronry_client::Server;
use heronry_gateway::{Gateway, Secret};
use heronry_node_config::{Begins, StartError};
use heronry_node_control::Broker as _;
use heronry_node_runtime::gateways;
use heronry_xmpp::{jid::BareJid, xep::gateway_store::SERVICE_ACCOUNT};

use super::{LocalBroker, Node, Threads, secret, start::stopped};

/// The gateways of this process. They end when it is dropped.
pub(super) struct GatewayPart {
    frame: Gateway,
    _threads: Threads,
}

impl Drop for GatewayPart {
    fn drop(&mut self) {
        self.frame.stop();
    }
}

impl Node {
    /// The TCP listeners of the gateways in this process and the edge's for them, each with its configuration key.
    pub fn gateways(&self) -> Vec<(&'static str, SocketAddr)> {
        let running = self.running();
        let listening = running.as_ref().and_then(|running| {
            let mut listening = running.gateways.as_ref()?.frame.listening();
            let own = running.listeners.addresses(Begins::Gateway);
            listening.extend(own.first().map(|own| ("gateway.accept_own", *own)));
            Some(listening)
        });
        listening.unwrap_or_default()
    }

    /// To be called when the edge listens.
    pub(super) async fn open_gateways(&self) -> Result<(), StartError> {
        let (edge, listeners) = {
            let running = self.running();
            let running = running.as_ref().ok_or_else(stopped)?;
            let listeners = running.listeners.addresses(Begins::Gateway);
            (Arc::clone(&running.edge_part.edge), listeners)
        };
        let Some(&own) = listeners.first() else { return Ok(()) };
        let secret = self.gateway_secret().await.ok_or_else(stopped)?;
        let (broker, account) = (Arc::downgrade(&self.broker), self.service_account(&secret)?);
        edge.serve_gateways(
            secret.clone(),
            self.config.gateway.local_names,
            Box::new(move || Box::pin(ensure(broker.clone(), account.clone()))),
        );

        let names: Vec<_> = gateways::enabled(&self.config.gateway).collect();
        if names.is_empty() {
            return Ok(());
        }
        heronry_gateway::clock::follow(|| std::time::UNIX_EPOCH + heronry_node_clock::unix_time());
        let threads = Threads::of_gateways(available_parallelism().map_or(1, usize::from))?;
        let (config, tls) = (self.config.clone(), Arc::clone(&self.tls));
        let added = self.broker.added_domains();
        let starting = threads.run(async move {
            let frame = gateways::frame(&config, added, vec![Server::Address(own)], secret, tls)?;
            gateways::start(&names, &config, &frame).await.map(|()| frame)
        });
        let part = GatewayPart {
            frame: starting.await??,
            _threads: threads,
        };
        self.running().as_mut().ok_or_else(stopped)?.gateways = Some(part);
        Ok(())
    }

    async fn gateway_secret(&self) -> Option<Secret> {
        if let Some(configured) = self.config.gateway.secret() {
            return Some(configured);
        }
        let maps = self.member()?.map();
        Some(Secret::new(&secret::agreed(maps).await?))
    }

    fn service_account(&self, secret: &Secret) -> Result<Account, StartError> {
        let domain = self.config.domains.first().map_or("", String::as_str);
        let jid = BareJid::new(Some(SERVICE_ACCOUNT), domain)
            .map_err(|error| StartError::Failed(format!("the gateways can have no account: {error}")))?;
        let hashes = self.config.auth.scram_hashes().into_iter();
        let keys = hashes.map(|hash| secret.account_keys(hash)).collect();
        Ok(Account { jid, keys })
    }
}

/// Writes nothing if the account has these keys. After a failure the gateway's login fails too, and is retried.
async fn ensure(broker: Weak<LocalBroker>, account: Account) {
    let Some(broker) = broker.upgrade() else { return };
    if let Err(error) = broker.user_import(Arc::from([account.into()]), Existing::Replace).await {
        tracing::debug!(?error, "the gateways' account cannot be created");
    }
}
