//! `pubsub#purge_offline` (XEP-0060 §16.4.4): a node is purged when a resource that has published to it goes offline.
//!
//! The publisher's shard detects that. In that shard the publisher has a temporary subscription (§12.5) without
//! delivery.

use super::evaluation::{Evaluation, Node, NodeEffect, Waiver};
use heronry_broker_engine::link::pubsub::options::Options;
use heronry_broker_engine::link::pubsub::{PubsubEffect, SubscriberRow};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// The SubID of such a subscription; other SubIDs are numbers.
pub(super) const PUBLISHER: &str = "publisher";

/// The number of publishing resources that one node watches. Beyond: a further resource cannot publish,
/// `resource-constraint`.
const PUBLISHERS_MAX: usize = 64;

impl Evaluation<'_> {
    /// Has the publisher's shard report when the publisher goes offline.
    pub(super) fn await_end_of_publisher(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let publisher = self.origin.as_str();
        let is_awaited = node.state.publishers.iter().any(|awaited| awaited == publisher);
        if !node.config.purge_offline || is_awaited {
            return Ok(());
        }
        if node.state.publishers.len() >= PUBLISHERS_MAX {
            if self.waiver != Waiver::None {
                return Ok(());
            }
            let text = "too many resources publish to this node, which is purged when one of them goes offline";
            return Err(StanzaError::resource_constraint().with_text(text));
        }
        node.state.publishers.push(publisher.to_owned());
        let row = SubscriberRow {
            options: Some(Options {
                deliver: false,
                temporary: true,
                ..Options::by_default()
            }),
            since: node.state.sequence,
            last_on_presence: false,
            is_by_office: false,
            is_by_rules: false,
        };
        let follow = PubsubEffect::Follow {
            address: self.address.clone(),
            incarnation: node.incarnation(),
            jid: self.origin.clone(),
            subid: PUBLISHER.to_owned(),
            row,
        };
        let shard = self.config.shard_of_jid(self.origin);
        self.effects.push(NodeEffect::Durable(shard, follow));
        Ok(())
    }

    /// A publisher has gone offline; `incarnation` is that of the node it published to, which may be gone, too.
    pub(super) fn publisher_is_offline(&mut self, incarnation: u64, publisher: &Jid) -> Result<(), StanzaError> {
        let unfollow = PubsubEffect::Unfollow {
            address: self.address.clone(),
            incarnation,
            jid: publisher.clone(),
            subid: PUBLISHER.to_owned(),
        };
        let shard = self.config.shard_of_jid(publisher);
        self.effects.push(NodeEffect::Durable(shard, unfollow));
        let Ok(mut node) = self.node() else { return Ok(()) };
        if node.incarnation() != incarnation {
            return Ok(());
        }
        node.state.publishers.retain(|awaited| awaited != publisher.as_str());
        if node.config.purge_offline && node.state.items > 0 {
            self.purge_node(&mut node)?;
        }
        self.put_state(&node);
        Ok(())
    }
}
