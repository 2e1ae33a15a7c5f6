//! Reconfiguration: applies a node's changed configuration to its subscriptions, a slice at a time ([`LeftoverRow`]).

use super::access::Found;
use super::config::{AccessModel, Config, SendLast};
use super::evaluation::{Evaluation, Node};
use super::index::LeftoverRow;
use super::rows::{Affiliation, subscriptions_prefix};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

/// The number of subscriptions in one slice.
const SLICE: usize = 64;

impl Evaluation<'_> {
    /// Rechecks the first slice of subscriptions, and records the remaining work as a leftover.
    pub(super) fn look_at_subscribers(&mut self, node: &mut Node, before: &Config) -> Result<(), StanzaError> {
        let sends = |config: &Config| config.send_last_published_item() == SendLast::OnSubAndPresence;
        let knows = self.feature_level >= heronry_broker_engine::levels::RECONFIGURATION;
        // §14.3: a subscriber that has lost access gets no more notifications.
        let recheck = node.config.admits_others_than(before) && !node.config.lets_anybody_in();
        let may_spare_office =
            node.state.has_had_office && (node.config.admits_others_than(before) || node.row.is_unowned);
        let follow =
            knows && node.state.subscriptions > 0 && (sends(&node.config) != sends(before) || may_spare_office);
        let admit = knows && self.is_opened(node);
        if !recheck && !follow && !admit {
            return Ok(());
        }
        let all = subscriptions_prefix(self.address, node.incarnation());
        let mut rest = None;
        if recheck {
            rest = self.end_excluded(node, &all)?;
            self.is_closing = rest.is_some();
        }
        if rest.is_none() && !follow && !admit {
            return Ok(());
        }
        self.leave_over(node, |leftover| {
            leftover.recheck = rest;
            leftover.follow = follow.then_some(all);
            leftover.admit = admit;
        })
    }

    /// Whether the node is open and still has pending subscriptions.
    fn is_opened(&self, node: &Node) -> bool {
        node.config.access_model() == AccessModel::Open && node.state.pending > 0
    }

    /// Processes the next slice of a leftover's subscriptions.
    pub(crate) fn look_at_slice(&mut self, leftover: &mut LeftoverRow) -> Result<(), StanzaError> {
        let incarnation = leftover.incarnation;
        if let Some(from) = leftover.recheck.take() {
            leftover.recheck = self.recheck(incarnation, &from)?;
        } else if let Some(from) = leftover.follow.take() {
            leftover.follow = self.follow_again(incarnation, &from)?;
        } else if leftover.admit {
            leftover.admit = self.admit(incarnation)?;
        }
        Ok(())
    }

    /// Ends subscriptions from this key on that the node's access model does not allow any more. Returns the key at
    /// which to continue.
    fn recheck(&mut self, incarnation: u64, from: &Key) -> Result<Option<Key>, StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(None) };
        if node.incarnation() != incarnation || node.config.lets_anybody_in() {
            return Ok(None);
        }
        let next = self.end_excluded(&mut node, from)?;
        self.put_state(&node);
        Ok(next)
    }

    /// Ends the excluded subscriptions in one slice. The caller stores the node's state.
    fn end_excluded(&mut self, node: &mut Node, from: &Key) -> Result<Option<Key>, StanzaError> {
        let (found, next) = self.slice_of_subscriptions(node, from)?;
        for found in found {
            let subscriber = found.jid.to_bare();
            if self.affiliation(node, &subscriber)? == Affiliation::None && !self.is_let_in_here(node, &subscriber)? {
                self.expel(node, &found)?;
            }
        }
        Ok(next)
    }

    /// Whether the roster of the node's account admits a subscriber. The rosters of other accounts are not known here,
    /// so a subscriber that they admitted has to subscribe again.
    fn is_let_in_here(&mut self, node: &Node, subscriber: &BareJid) -> Result<bool, StanzaError> {
        let asks_roster = matches!(node.config.access_model(), AccessModel::Presence | AccessModel::Roster);
        if !self.address.is_of_account() || !asks_roster {
            return Ok(false);
        }
        let owner = self.address.service.clone();
        let roster_relation = self.relation_here(subscriber)?;
        let is_let_in = node.config.lets_in(&roster_relation);
        if is_let_in {
            self.granted(node, owner, subscriber.clone(), roster_relation);
        }
        Ok(is_let_in)
    }

    /// Sends the subscriptions from this key on to their shards again, with the current configuration. Returns the key
    /// at which to continue.
    fn follow_again(&mut self, incarnation: u64, from: &Key) -> Result<Option<Key>, StanzaError> {
        let Ok(node) = self.node() else { return Ok(None) };
        if node.incarnation() != incarnation {
            return Ok(None);
        }
        let (found, next) = self.slice_of_subscriptions(&node, from)?;
        for mut found in found.into_iter().filter(|found| !found.row.pending) {
            self.follow(&node, &found)?;
            self.review_office(&node, &mut found)?;
        }
        Ok(next)
    }

    /// Approves a slice of the pending subscriptions of an open node. Returns whether more may be left.
    fn admit(&mut self, incarnation: u64) -> Result<bool, StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(false) };
        if node.incarnation() != incarnation || !self.is_opened(&node) {
            return Ok(false);
        }
        let waiting = self.pending(&node, SLICE)?;
        let more = waiting.len() == SLICE;
        for found in waiting {
            self.approve(&mut node, found)?;
        }
        self.put_state(&node);
        Ok(more)
    }

    /// The first `max` subscriptions.
    pub(crate) fn first_subscriptions(&self, node: &Node, max: usize) -> Result<Vec<Found>, StanzaError> {
        let prefix = subscriptions_prefix(self.address, node.incarnation());
        self.found(&prefix, self.rows.scan(&prefix, &prefix, max)?)
    }

    fn slice_of_subscriptions(&self, node: &Node, from: &Key) -> Result<(Vec<Found>, Option<Key>), StanzaError> {
        let prefix = subscriptions_prefix(self.address, node.incarnation());
        let rows = self.rows.scan(&prefix, from, SLICE)?;
        let next = match rows.last() {
            Some((key, _)) if rows.len() == SLICE => Some([&key[..], &[0]].concat().into()),
            _ => None,
        };
        Ok((self.found(&prefix, rows)?, next))
    }
}
