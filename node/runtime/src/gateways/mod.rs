//! Gateways that are clients of the broker: what they share. MQTT is the edge's own.

mod metrics;
pub mod revocations;

use std::sync::Arc;

use heronry_client::Server;
use heronry_gateway::{Gateway, Secret};
use heronry_node_config::{Config, StartError};
use heronry_node_tls::Tls;

pub use self::metrics::{METRICS, begin_metrics};
pub use heronry_node_config::gateway::list::{NAMES, check, enabled, start};

/// What the gateways of this process share. It connects to `broker` in the background.
pub fn frame(
    config: &Config,
    added_domains: heronry_xmpp::stream::AddedDomains,
    broker: Vec<Server>,
    secret: Secret,
    tls: Arc<Tls>,
) -> Result<Gateway, StartError> {
    let (watching, doubts) = (Arc::clone(&tls), tls.revoked.doubts());
    let gateway = Gateway::new(heronry_gateway::Config {
        domains: config.domains.clone(),
        added_domains,
        local_names: config.gateway.local_names,
        pubsub_service: config.pubsub.service.clone(),
        broker,
        broker_ca: config.gateway.broker_ca.clone(),
        secret,
        outside: config.auth.outside(),
        tls: Some(Arc::new(move |local| tls.current().of_gateway(local))),
        lapses: Some(Arc::new(move |local, chain| watching.lapse(local, chain))),
        proxies: config
            .edge
            .http_proxies
            .iter()
            .filter_map(|network| network.parse().ok())
            .collect(),
        callbacks: config.gateway.callbacks.clone(),
        limits: config.limits.gateway.clone(),
    })?;
    gateway.wait_during(doubts);
    Ok(gateway)
}
