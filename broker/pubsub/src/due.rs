//! Expiry of items and subscriptions (XEP-0060 §12.19, `pubsub#item_expire`), and reports that a subscriber is gone or
//! has lost access.

use super::config::{AccessModel, SendLast};
use super::evaluation::{Evaluation, Node};
use super::index::deadline_key;
use super::items::end_of_item;
use super::offline::PUBLISHER;
use super::rows::{Affiliation, leases_prefix};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::link::pubsub::Finding;
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// The number of items, and of subscriptions, that expire in one evaluation. The rest expires a moment later.
const ENDING_MAX: usize = 64;

impl Evaluation<'_> {
    /// Handles the node's deadline `due`: ends the items, leases and windows that have expired, or the whole topic.
    pub(crate) fn due(&mut self, due: u64) -> Result<(), StanzaError> {
        self.rows.delete(deadline_key(self.own_slot(), due, self.address));
        let Ok(mut node) = self.node() else { return Ok(()) };
        if node.state.next_deadline != due {
            // An earlier deadline has replaced this one.
            return Ok(());
        }
        node.state.next_deadline = 0;
        // After a restore from a backup, the shards do not know yet that the root has subscribers.
        self.announce_rooted(&node);
        self.tracker().review_usage(&mut node)?;
        if self.tracker().expire_if_unused(&mut node)? {
            return Ok(());
        }
        self.end_items(&mut node)?;
        self.end_leases(&mut node)?;
        self.close_windows(&mut node)?;
        self.evict(&mut node, 0)?;
        self.expire_later(&mut node)?;
        self.put_state(&node);
        Ok(())
    }

    fn end_items(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let mut ended = Vec::new();
        while ended.len() < ENDING_MAX
            && let Some((id, item)) = self.oldest_item(node)?
            && end_of_item(&node.config, item.at).is_some_and(|end| end <= self.now.0)
        {
            self.drop_item(node, &id, &item);
            ended.push(id);
        }
        if node.config.notify_retract {
            self.notify_retracted(node, &ended);
        }
        Ok(())
    }

    fn end_leases(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let prefix = leases_prefix(self.address, node.incarnation());
        for (key, _) in self.rows.scan(&prefix, &prefix, ENDING_MAX)? {
            let (end, jid, subid) = lease_of(&key, &prefix).ok_or_else(StanzaError::internal_server_error)?;
            if end > self.now.0 {
                break;
            }
            match self.subscription_at(node, &jid, &subid)? {
                Some(found) => self.deny(node, &found)?,
                None => self.rows.delete(key),
            }
        }
        Ok(())
    }

    /// Sets the node's deadline to its next expiry.
    pub(crate) fn expire_later(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let mut next = None;
        if node.config.item_expire > 0 {
            next = self
                .oldest_item(node)?
                .and_then(|(_, item)| end_of_item(&node.config, item.at));
        }
        let prefix = leases_prefix(self.address, node.incarnation());
        let lease = self.rows.scan(&prefix, &prefix, 1)?;
        let lease = lease.first().and_then(|(key, _)| lease_of(key, &prefix));
        next = next
            .into_iter()
            .chain(lease.map(|(end, ..)| end))
            .chain(self.next_window_deadline(node)?)
            .chain(self.tracker().usage_deadline(node))
            .min();
        if node.state.items > self.items_max(node) {
            next = Some(self.now.0);
        }
        let next = next.unwrap_or_default();
        if next == node.state.next_deadline {
            return Ok(());
        }
        if node.state.next_deadline > 0 {
            self.rows
                .delete(deadline_key(self.own_slot(), node.state.next_deadline, self.address));
        }
        if next > 0 {
            self.deadline = self.deadline.min(next);
            self.rows
                .put_bytes(deadline_key(self.own_slot(), next, self.address), bytes::Bytes::new());
        }
        node.state.next_deadline = next;
        Ok(())
    }

    /// Handles a finding of a subscriber's shard. `incarnation` 0 stands for the current node.
    pub(crate) fn hear(
        &mut self,
        incarnation: u64,
        jid: &Jid,
        subid: &str,
        finding: Finding,
    ) -> Result<(), StanzaError> {
        if subid == PUBLISHER {
            return self.publisher_is_offline(incarnation, jid);
        }
        let Ok(mut node) = self.node() else { return Ok(()) };
        if incarnation != 0 && incarnation != node.incarnation() {
            return Ok(());
        }
        match finding {
            Finding::Undeliverable | Finding::Unavailable => {
                let found = self.subscriptions_at(&node, jid)?;
                for found in found
                    .into_iter()
                    .filter(|found| subid.is_empty() || found.subid == subid)
                {
                    self.end_subscription(&mut node, &found)?;
                }
                self.put_state(&node);
            }
            Finding::Available { since } => match since {
                _ if node.config.send_last_published_item() != SendLast::OnSubAndPresence => {}
                // The subscriber's shard does not know yet that the subscription has ended.
                _ if !self.is_subscribed(&node, jid)? => {}
                0 => self.send_last_item(&node, jid)?,
                since => self.send_missed_items(&node, jid, Timestamp(since))?,
            },
        }
        Ok(())
    }

    /// Whether a resource is subscribed, or its account.
    fn is_subscribed(&self, node: &Node, resource: &Jid) -> Result<bool, StanzaError> {
        let mut found = self.subscriptions_at(node, &Jid::from(resource.to_bare()))?;
        found.extend(self.subscriptions_at(node, resource)?);
        Ok(found.iter().any(|found| self.is_in_force(found)))
    }

    /// Handles a change in an owner's roster that may have admitted a subscriber (XEP-0163 §7.1). A contact that has
    /// lost access loses its subscriptions; another owner's roster may admit it again.
    pub(crate) fn relation_changed(
        &mut self,
        incarnation: u64,
        contact: &BareJid,
        roster_relation: &RosterRelation,
    ) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        let asks_rosters = matches!(node.config.access_model(), AccessModel::Presence | AccessModel::Roster);
        if incarnation != node.incarnation()
            || !asks_rosters
            || node.config.lets_in(roster_relation)
            || self.affiliation(&node, contact)? != Affiliation::None
        {
            return Ok(());
        }
        for found in self.subscriptions_of(&node, contact)? {
            self.expel(&mut node, &found)?;
        }
        self.put_state(&node);
        Ok(())
    }
}

/// Reads the key of a lease.
fn lease_of(key: &Key, prefix: &Key) -> Option<(u64, Jid, String)> {
    let (end, rest) = key.get(prefix.len()..)?.split_first_chunk::<8>()?;
    let (jid, subid) = subscriber_of(rest)?;
    Some((u64::from_be_bytes(*end), jid, subid))
}
