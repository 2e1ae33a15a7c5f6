//! Exclusions: a node tells the shards of its readers who may still get the messages that wait there.

use std::collections::BTreeMap;

use super::access::Found;
use super::evaluation::{Evaluation, Node, NodeEffect};
use heronry_broker_engine::engine::rights::{Accounts, Affiliation, Exclusion};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// In each function, the caller stores the node's state.
impl Evaluation<'_> {
    /// Ends a subscription against its subscriber's will. Unless the node admits that anyway, it loses what waits too.
    pub(crate) fn expel(&mut self, node: &mut Node, found: &Found) -> Result<(), StanzaError> {
        self.deny(node, found)?;
        if !found.row.pending && self.config.is_account(&found.jid) && !self.admits_without_office(node, &found.jid)? {
            let shard = self.config.shard_of_jid(&found.jid);
            self.send_exclusion(node, (shard, found.jid.as_str()), Accounts::administrators(), false);
        }
        Ok(())
    }

    /// Gives an account that reads with this affiliation what still waits for it from a former subscription.
    pub(crate) fn readmit(&mut self, node: &mut Node, account: &BareJid, affiliation: Affiliation) {
        if node.state.has_excluded || node.state.has_had_office {
            let readers = match affiliation {
                Affiliation::None if node.row.is_open_by_rules => Accounts::by_rules(),
                _ => Accounts::default(),
            };
            let shard = self.config.shard_of(account.as_str());
            self.send_exclusion(node, (shard, account.as_str()), readers, true);
        }
    }

    /// Tells the shards where MQTT messages of the node may wait who its readers are after a change. `changed`: the accounts
    /// that it concerns, if not all. `is_loss`: some are no readers any more.
    pub(crate) fn announce_readers(
        &mut self,
        node: &mut Node,
        changed: Option<&[BareJid]>,
        is_loss: bool,
    ) -> Result<(), StanzaError> {
        // Messages that only access rules have allowed may wait for a reader that has a right of its own now.
        let is_news = is_loss || (node.config.topic && !self.config.topics_are_open);
        let is_due = (is_news || node.state.has_excluded) && !self.address.is_of_account();
        if !is_due || self.topic.topics.is_none() {
            return Ok(());
        }
        let mut shards = BTreeMap::new();
        // A queue outlasts its subscription, and so its route.
        if self.can_be_topic() && (is_loss || node.state.has_excluded) {
            shards.extend(self.shards_of_clients(changed)?.into_iter().map(|it| (it, !is_loss)));
        }
        shards.extend(self.reached_shards().into_iter().map(|shard| (shard, !is_news)));
        if !shards.is_empty() {
            let access = self.topic_access(node)?;
            for (shard, is_amendment) in shards {
                self.send_exclusion(node, (shard, ""), access.readers_in(shard).clone(), is_amendment);
            }
        }
        Ok(())
    }

    /// The shards in which these accounts, or any, may have MQTT clients.
    fn shards_of_clients(&self, accounts: Option<&[BareJid]>) -> Result<Vec<ShardId>, StanzaError> {
        Ok(match accounts.map(|accounts| accounts.iter().map(BareJid::as_str)) {
            Some(names) if self.fleets_among(names.clone())?.is_empty() => {
                names.map(|name| self.config.shard_of(name)).collect()
            }
            _ => (0..self.config.map.shards()).map(ShardId).collect(),
        })
    }

    fn send_exclusion(
        &mut self,
        node: &mut Node,
        (shard, subscriber): (ShardId, &str),
        readers: Accounts,
        is_amendment: bool,
    ) {
        if self.feature_level < levels::EXCLUSIONS {
            return;
        }
        node.state.has_excluded = true;
        let exclusion = Exclusion {
            topic: self.address.entity().to_owned(),
            subscriber: subscriber.to_owned(),
            readers,
            is_amendment,
        };
        self.effects.push(NodeEffect::Exclude(shard, exclusion));
    }
}
