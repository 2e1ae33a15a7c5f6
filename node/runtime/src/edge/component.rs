//! Component connections (XEP-0114): served like those of devices, with their own negotiation and their own rates.

use std::sync::Arc;

use heronry_broker::edge;
use heronry_node_config::{Begins, Config};
use heronry_xmpp::{sasl::UnknownUsers, stream::ResponderConfig};

use super::{
    Edge,
    traffic::{Traffic, TrafficLimits},
};

/// What the connections of components share.
pub(super) struct Components {
    pub(super) config: Arc<edge::Config>,
    traffic: Traffic,
}

impl Edge {
    /// Takes the components of this configuration. To be called before listeners are opened.
    pub fn serve_components(&self, config: &Config) {
        let secrets = config
            .components()
            .into_iter()
            .map(|component| (component.domain.clone(), component.secret().into()));
        let of_clients = &self.config.responder;
        let responder = ResponderConfig {
            component_secrets: Some(secrets.collect()),
            added_domains: of_clients.added_domains.clone(),
            limits_before_auth: of_clients.limits_before_auth,
            limits_after_auth: of_clients.limits_after_auth,
            // No account is looked up on these streams.
            ..ResponderConfig::new(of_clients.domains.clone(), UnknownUsers::new(&[], &[]))
        };
        let _ = self.components.set(Components {
            config: Arc::new(edge::Config {
                responder: Arc::new(responder),
                limits: config.limits.component_edge_limits(),
                location: None,
            }),
            traffic: Traffic::new(TrafficLimits::of_component(&config.limits)),
        });
    }

    /// What components share, if the listener is one of theirs.
    pub(super) fn components_at(&self, begins: Begins) -> Option<&Components> {
        matches!(begins, Begins::Component { .. }).then(|| self.components.get())?
    }

    /// The rates that bound the connections of a listener.
    pub(super) fn traffic_at(&self, begins: Begins) -> &Traffic {
        self.components_at(begins)
            .map_or(&self.traffic, |components| &components.traffic)
    }
}
