//! Blocked subscribers of an account's nodes (XEP-0191 §3.3). They are not notified; their subscriptions stay, and take
//! effect again when the block ends.

use crate::{Evaluation, Found, Node, NodeEffect};
use heronry_broker_engine::engine::account::blocking;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// Subscriptions to one node that are examined when a whole domain is blocked.
const SUBSCRIPTIONS: usize = 4096;

impl Evaluation<'_> {
    /// Applies to this node that the account has blocked or unblocked an address.
    pub(crate) fn take_block(&mut self, address: &Jid, blocked: bool) -> Result<(), StanzaError> {
        let Some(node) = self.node_if_any()? else { return Ok(()) };
        let found = match address.local() {
            Some(_) => self.subscriptions_of(&node, &address.to_bare())?,
            None => self.first_subscriptions(&node, SUBSCRIPTIONS)?,
        };
        let concerned = |found: &&Found| !found.row.pending && blocking::covers(address, &found.jid);
        for mut found in found.iter().filter(concerned).cloned() {
            if blocked {
                self.silence(&node, &found.jid, &found.subid);
            } else {
                found.row.since = node.state.sequence;
                self.follow_anyway(&node, &found);
            }
        }
        Ok(())
    }

    /// Stops the notifications of a subscription in the subscriber's shard. The subscription stays.
    fn silence(&mut self, node: &Node, jid: &Jid, subid: &str) {
        let unfollow = PubsubEffect::Unfollow {
            address: self.address.clone(),
            incarnation: node.incarnation(),
            jid: jid.clone(),
            subid: subid.to_owned(),
        };
        let shard = self.config.shard_of_jid(jid);
        self.effects.push(NodeEffect::Durable(shard, unfollow));
    }

    /// Whether the node belongs to an account that blocks this address.
    pub(crate) fn is_blocked(&self, jid: &Jid) -> Result<bool, StanzaError> {
        Ok(self.address.is_of_account()
            && blocking::matches(&self.rows.view(), &self.address.service, jid).map_err(unreadable)?)
    }
}
