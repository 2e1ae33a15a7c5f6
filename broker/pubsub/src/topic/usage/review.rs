//! Reviews: a walk over all nodes of a service, a slice in each tick. It gives nodes of former versions their usage,
//! sets the deadlines of a new policy, and counts nodes for a new quota. A row has its progress for the next leader.

use std::sync::Arc;

use super::{Tracker, Usage};
use crate::index::review_key;
use crate::{PubsubService, nodes_prefix};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::rows::{read_row, unreadable};
use heronry_broker_engine::tables::pubsub::NodeCountRow;
use heronry_broker_engine::tables::pubsub::node_count_key;
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// Nodes that are reviewed in one tick.
const NODES: usize = 128;

/// A leader's state of reviews.
#[derive(Debug, Default)]
pub(super) struct Reviews {
    /// The changes of policies, and whether there was a quota, when `services` was filled.
    settings: Option<(u64, bool)>,
    /// The services whose review may be unfinished.
    services: Vec<BareJid>,
}

/// The last review of a service's nodes in a shard.
#[derive(Clone, PartialEq, prost::Message)]
struct ReviewRow {
    /// The version of the domain's policy; 0 if no topic expires.
    #[prost(uint64, tag = "1")]
    policy: u64,
    #[prost(bool, tag = "2")]
    has_quota: bool,
    /// The id from which it goes on; `None` when it is finished.
    #[prost(bytes = "vec", optional, tag = "3")]
    next: Option<Vec<u8>>,
}

impl Usage {
    /// Has the next tick look at all services again.
    pub(crate) fn forget_reviews(&mut self) {
        self.reviews = Reviews::default();
    }
}

impl Tracker<'_, '_> {
    /// Reviews the node, if there is one. Nothing is written if nothing has changed.
    fn review(&mut self) -> Result<(), StanzaError> {
        let Ok(mut node) = self.cx.node() else { return Ok(()) };
        let former = node.state.clone();
        self.review_usage(&mut node)?;
        self.settle_usage(&mut node)?;
        if node.state != former {
            self.cx.put_state(&node);
        }
        Ok(())
    }
}

impl PubsubService<'_> {
    /// Does the next slice of the unfinished reviews.
    pub(super) fn review_nodes(&mut self, io: &mut Io<'_>) {
        if self.engine.feature_level() < levels::USAGE {
            return;
        }
        let (config, reviews) = (self.engine.config(), &mut self.pubsub.topics.usage.reviews);
        let settings = (
            config.policies.changes() + config.tenants.changes(),
            config.limits.pubsub.topics_per_account_max > 0,
        );
        if reviews.settings.replace(settings) != Some(settings) {
            let services = config.pubsub_services();
            reviews.services = services.filter_map(|service| BareJid::parse(&service).ok()).collect();
        }
        let mut budget = NODES;
        while budget > 0
            && let Some(service) = self.pubsub.topics.usage.reviews.services.last().cloned()
            && let Ok(Some(nodes)) = self.review_slice(&service, budget, io)
        {
            budget = budget.saturating_sub(nodes + 1);
            self.pubsub.topics.usage.reviews.services.pop();
        }
    }

    /// Reviews one node in a transaction of its own.
    pub(super) fn review_node(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        let (mut transaction, origin) = (Transaction::of_node(address), Jid::from(&address.service));
        let failure = "the usage of a pubsub node cannot be reviewed";
        self.change_node(&mut transaction, address, &origin, failure, io, |node| {
            node.tracker().review()
        });
        self.engine.finish(transaction, io);
    }

    /// Reviews up to `max` nodes. Returns their number if they were the last.
    fn review_slice(&mut self, service: &BareJid, max: usize, io: &mut Io<'_>) -> Result<Option<usize>, StanzaError> {
        let (slot, config) = (self.engine.own_slot(), Arc::clone(self.engine.config()));
        let rows = self.engine.rows(io);
        let count: NodeCountRow = read_row(&rows, &node_count_key(slot, service))?.unwrap_or_default();
        self.pubsub.topics.usage.set_count(service, &count);
        let policy = config
            .domain_of(service.domain())
            .and_then(|domain| config.policies.of(domain));
        let policy = policy.filter(|policy| policy.shortest_expiry().is_some());
        let mut review = ReviewRow {
            policy: policy.map_or(0, heronry_broker_engine::policy::Policy::version),
            has_quota: config.limits.pubsub.topics_per_account_max > 0,
            next: None,
        };
        let from = match read_row::<ReviewRow>(&rows, &review_key(slot, service))? {
            Some(last) if (last.policy, last.has_quota) == (review.policy, review.has_quota) => last.next,
            None if count.nodes == 0 => None,
            _ => Some(Vec::new()),
        };
        let Some(from) = from else { return Ok(Some(0)) };
        let prefix = nodes_prefix(slot, service);
        let nodes = rows.scan(&prefix, &[&prefix[..], &from].concat(), max + 1);
        let nodes = nodes.map_err(unreadable)?;
        let mut ids = nodes.iter().map(|(key, _)| key.get(prefix.len()..).unwrap_or_default());
        for id in ids.by_ref().take(max) {
            if let Some(node) = std::str::from_utf8(id).ok().and_then(NodeId::new) {
                self.review_node(&NodeAddress::new(service.clone(), node), io);
            }
        }
        review.next = ids.next().map(<[u8]>::to_vec);
        let mut transaction = Transaction::of_shard();
        transaction.put(review_key(slot, service), &review);
        self.engine.finish(transaction, io);
        Ok(review.next.is_none().then_some(nodes.len()))
    }
}
