//! Inspection of an account's subscriptions by operators.

use prost::Message as _;

use crate::rows::subscriptions_prefix;
use crate::{PubsubService, SubscriptionRow, entity_prefix, node_of_entity};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::{Io, Subscription};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// Nodes of one shard that are looked at. Further ones are left out.
const NODES_MAX: usize = 128;

/// Subscriptions of an account to one node that are shown, and as many of its resources.
const PER_NODE_MAX: usize = 8;

impl PubsubService<'_> {
    /// The subscriptions in force that an account and its resources have to this shard's nodes of their domain's service.
    pub(super) fn subscriptions_of_account(&self, account: &BareJid, io: &Io<'_>) -> Vec<Subscription> {
        let service = self.engine.config().pubsub_service_of(account.domain());
        let Some(service) = service.and_then(|service| BareJid::parse(&service).ok()) else {
            return Vec::new();
        };
        let index = entity_prefix(self.engine.own_slot(), &service, account);
        let nodes = self.engine.scan_or_log(&index, &index, NODES_MAX, io).into_iter();
        let mut found = Vec::new();
        for (node, incarnation) in nodes.filter_map(|(key, _)| node_of_entity(key.get(index.len()..)?)) {
            let filter = node.as_str().to_owned();
            let all = subscriptions_prefix(&NodeAddress::new(service.clone(), node), incarnation);
            let prefixes = [0, b'/'].map(|end| Key::from([&all[..], account.as_str().as_bytes(), &[end]].concat()));
            let rows = prefixes.map(|prefix| self.engine.scan_or_log(&prefix, &prefix, PER_NODE_MAX, io));
            found.extend(rows.into_iter().flatten().filter_map(|(key, value)| {
                let (jid, _) = subscriber_of(key.get(all.len()..)?)?;
                (!SubscriptionRow::decode(value).ok()?.pending).then(|| Subscription {
                    client: jid.to_string(),
                    filter: filter.clone(),
                    ..Subscription::default()
                })
            }));
        }
        found
    }
}
