//! Components of the world: a conversation names a connection of one as `gateway.example.org/1`.

use std::sync::Arc;

use super::conversation::DOMAIN;
use crate::edge;
use heronry_broker_engine::component::{Balance, Component, Delegation, Privileges};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::UnknownUsers;
use heronry_xmpp::stream::ResponderConfig;

/// The secret of every component.
pub const SECRET: &str = "wherefore";

/// The component of a domain, whose first label says how it is configured.
pub fn named(domain: &BareJid) -> Component {
    let mut component = Component::new(
        domain.clone(),
        BareJid::new(None, DOMAIN).expect("a proper domain"),
        SECRET,
    );
    match domain.as_str().split('.').next() {
        Some("round-robin") => component.balance = Balance::RoundRobin,
        Some("recipient") => component.balance = Balance::Recipient,
        Some("standby") => component.balance = Balance::Standby,
        Some("privileged") => {
            let permissions = [
                "roster:both",
                "message:outgoing",
                "iq:get:urn:xmpp:ping",
                "iq:set:http://jabber.org/protocol/pubsub",
                "presence:roster",
            ];
            component.privileges = Privileges::parse(permissions).expect("proper permissions");
        }
        Some("delegate") => {
            let namespaces = [
                "http://jabber.org/protocol/pubsub",
                "urn:example node",
                "urn:xmpp:delegation:2:bare:disco#items:*",
            ];
            component.delegations = namespaces
                .map(|text| Delegation::parse(text).expect("a proper namespace"))
                .into();
        }
        _ => {}
    }
    component
}

/// The listener for these components.
pub fn listener(components: &[Component]) -> Arc<edge::Config> {
    let domain = BareJid::new(None, DOMAIN).expect("a proper domain");
    let mut responder = ResponderConfig::new(vec![domain], UnknownUsers::new(b"secret", &[4096]));
    let secrets = components
        .iter()
        .map(|component| (component.domain.clone(), SECRET.into()));
    responder.component_secrets = Some(secrets.collect());
    Arc::new(edge::Config {
        responder: Arc::new(responder),
        limits: edge::EdgeLimits::default(),
        location: None,
    })
}
