//! Subscriptions by office: those that a node has allowed only because their account administers the service.
//!
//! The rows of such a subscription are marked, in the node's shard and in the subscriber's. It counts only while the
//! account is an administrator. The mark goes when the node admits the account anyway.
//!
//! A subscription to a node that only access rules open is marked in the same way, and counts while the domain has rules.

use super::access::Found;
use super::evaluation::{Evaluation, Node};
use super::rows::subscriptions_prefix;
use super::rules;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::engine::rights::{AccessModel, Audience, Facts, Party, ReadCheck, Standing, check_read};
use heronry_broker_engine::link::pubsub::SubscriberRow;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

/// Whether a subscription of this address, with or without a mark, gives a right at a node of this service.
#[inline]
pub(super) fn counts(config: &Config, service: &BareJid, subscriber: &Jid, row: &SubscriberRow) -> bool {
    let needs_office = row.is_by_office || (row.is_by_rules && !rules::is_enforced(config, service));
    !needs_office || admits(config, subscriber, Audience::Office(service.domain()))
}

fn admits(config: &Config, reader: &Jid, audience: Audience<'_>) -> bool {
    let facts = Facts::without_rows(config);
    check_read(&facts, &Party::at(reader, None), ReadCheck::Audience(audience)).is_ok()
}

impl Evaluation<'_> {
    /// Whether a subscription is approved, and has not outlived the office or the rules that allowed it.
    pub(super) fn is_in_force(&self, found: &Found) -> bool {
        let marks = SubscriberRow {
            is_by_office: found.row.is_by_office,
            is_by_rules: found.row.is_by_rules,
            ..SubscriberRow::default()
        };
        !found.row.pending && counts(self.config, &self.address.service, &found.jid, &marks)
    }

    /// Whether the node admits an account only because there are access rules.
    pub(super) fn admits_by_rules(&self, node: &Node, jid: &Jid) -> Result<bool, StanzaError> {
        let is_opened = node.row.is_open_by_rules || !self.is_open_without_rules(node, jid);
        if !(is_opened && self.is_under_rules() && self.admits_without_office(node, jid)?) {
            return Ok(false);
        }
        let standing = Standing {
            access_model: match node.row.is_open_by_rules {
                true => AccessModel::Whitelist,
                false => node.config.access_model(),
            },
            is_of_open_domain: self.is_open_without_rules(node, jid),
            ..node.standing_of(self.affiliation(node, &jid.to_bare())?)
        };
        Ok(!admits(self.config, jid, Audience::Node(standing)))
    }

    /// Whether the requester subscribes its own account, and may do so only as an administrator.
    pub(super) fn subscribes_by_office(&self, node: &Node, jid: &Jid) -> Result<bool, StanzaError> {
        Ok(jid.bare_str() == self.origin.bare_str()
            && !self.address.is_of_account()
            && self.config.administers(jid, self.address.service.domain())
            && !self.admits_without_office(node, jid)?)
    }

    /// Marks the subscriptions that an older program has stored for an administrator, unless the node admits it anyway.
    pub(super) fn check_office(&mut self, administrator: &BareJid) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        for mut found in self.subscriptions_of(&node, administrator)? {
            if !found.row.is_office_checked && !found.row.pending && !self.admits_without_office(&node, &found.jid)? {
                (found.row.is_by_office, found.row.is_office_checked) = (true, true);
                self.put_subscription(&node, &found);
                self.follow(&node, &found)?;
                node.state.has_had_office = true;
                self.put_state(&node);
            }
        }
        Ok(())
    }

    /// Has the subscriptions to a node that only access rules open [reviewed](Self::review_office), once.
    #[inline]
    pub(super) fn check_rules(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        if !node.row.is_open_by_rules || node.state.is_rules_checked || node.state.subscriptions == 0 {
            return Ok(());
        }
        (node.state.is_rules_checked, node.state.has_had_office) = (true, true);
        let all = subscriptions_prefix(self.address, node.incarnation());
        self.leave_over(node, |leftover| leftover.follow = Some(all))
    }

    /// Takes the mark off a subscription if the node admits its account anyway. One of an older program gets it, if only
    /// access rules allow it.
    pub(super) fn review_office(&mut self, node: &Node, found: &mut Found) -> Result<(), StanzaError> {
        if !found.row.is_office_checked && !found.row.pending && self.admits_by_rules(node, &found.jid)? {
            (found.row.is_by_rules, found.row.is_office_checked) = (true, true);
            self.put_subscription(node, found);
            return self.follow(node, found);
        }
        let is_marked = found.row.is_by_office || (found.row.is_by_rules && !self.admits_by_rules(node, &found.jid)?);
        match is_marked && self.admits_without_office(node, &found.jid)? {
            true => self.clear_office(node, found),
            false => Ok(()),
        }
    }

    /// Takes the mark off a subscription.
    pub(super) fn clear_office(&mut self, node: &Node, found: &mut Found) -> Result<(), StanzaError> {
        (
            found.row.is_by_office,
            found.row.is_by_rules,
            found.row.is_office_checked,
        ) = (false, false, true);
        self.put_subscription(node, found);
        self.follow(node, found)
    }

    /// Ends the subscriptions of an address that have outlived its office or the rules, so that a new request replaces them.
    pub(super) fn end_dismissed(&mut self, node: &mut Node, jid: &Jid) -> Result<(), StanzaError> {
        if !node.state.has_had_office {
            return Ok(());
        }
        for found in self.subscriptions_at(node, jid)? {
            if !found.row.pending && !self.is_in_force(&found) {
                self.end_subscription(node, &found)?;
                self.put_state(node);
            }
        }
        Ok(())
    }

    /// No roster is asked for an administrator, and no owner.
    pub(super) fn admits_without_office(&self, node: &Node, jid: &Jid) -> Result<bool, StanzaError> {
        let affiliation = node.in_effect(jid.bare_str(), self.affiliation(node, &jid.to_bare())?);
        let standing = Standing {
            is_of_open_domain: self.is_open_to(node, jid),
            ..node.standing_of(affiliation)
        };
        Ok(admits(self.config, jid, Audience::Node(standing)))
    }
}
