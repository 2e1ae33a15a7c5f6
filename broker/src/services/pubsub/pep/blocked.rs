//! Subscribers whom an account blocks are not notified of its nodes (XEP-0191 §3.3): their subscriptions stay, and count again when the block is over.

use crate::engine::account::blocking;
use crate::pubsub::effect::PubsubEffect;
use crate::pubsub::{Evaluation, Found, Node, NodeEffect};
use crate::rows::unreadable;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// Subscriptions to one node that are looked at when a whole domain is blocked.
const SUBSCRIPTIONS: usize = 4096;

impl Evaluation<'_> {
    /// The account blocks this address from now on, or does so no more.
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

    /// The subscriber's shard does not notify this subscription, which stays.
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

    /// Whether the account whose node it is blocks somebody.
    pub(crate) fn is_blocked(&self, jid: &Jid) -> Result<bool, StanzaError> {
        Ok(self.address.is_of_account()
            && blocking::matches(&self.rows.view(), &self.address.service, jid).map_err(unreadable)?)
    }
}
