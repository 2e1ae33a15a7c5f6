//! PEP recipients without a subscription (XEP-0163 §4): the contacts that the node admits, and the account's own
//! resources. The shard of each recipient knows which of its resources are interested.

use std::collections::BTreeSet;

use crate::{AccessModel, Affiliation, Evaluation, Node, Refusal, SendLast};
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::account::roster::row::{ContactRow, contact_key, contacts};
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::Form;

impl Evaluation<'_> {
    /// The addresses that may be notified without a subscription: accounts, and devices that have sent directed
    /// presence to this account (XEP-0060 §9.1.3).
    pub(crate) fn contacts_to_notify(&self, node: &Node) -> Result<Vec<Jid>, StanzaError> {
        let account = &self.address.service;
        let max = self.config.limits.roster_items_max + self.config.limits.subscription_requests_max;
        let contacts = contacts(&self.rows.view(), account, max).map_err(unreadable)?;
        let mut to = vec![Jid::from(account)];
        for (contact, row) in contacts {
            let (contact, roster_relation) = (contact.to_bare(), RosterRelation::of(row));
            let jid = Jid::from(&contact);
            if roster_relation.subscribed
                && (self.config.is_account(&jid) || self.config.reaches(&jid))
                && self.welcomes(node, &contact, &roster_relation)?
            {
                to.push(jid);
            }
        }
        for device in self.directed_presence.into_iter().flatten() {
            if self.is_open_to_directed_presence(node, device)? {
                to.push(device.clone());
            }
        }
        Ok(to)
    }

    /// XEP-0060 §8.2.2: a form offers the groups of the account's roster, and those that it names already. A service's
    /// node has no single roster to offer.
    pub(crate) fn offer_roster_groups(&self, form: &mut Form) -> Result<(), StanzaError> {
        let field = form
            .fields
            .iter_mut()
            .find(|field| field.var == "pubsub#roster_groups_allowed");
        let Some(field) = field else { return Ok(()) };
        let mut groups: BTreeSet<String> = field.values.iter().cloned().collect();
        if self.address.is_of_account() {
            let max = self.config.limits.roster_items_max + self.config.limits.subscription_requests_max;
            let contacts = contacts(&self.rows.view(), &self.address.service, max).map_err(unreadable)?;
            groups.extend(contacts.into_iter().flat_map(|(_, row)| row.groups));
        }
        field.options = groups.into_iter().collect();
        Ok(())
    }

    /// Whether a device is notified because of its directed presence. A subscriber to the account's presence is
    /// notified as a contact instead.
    fn is_open_to_directed_presence(&self, node: &Node, device: &Jid) -> Result<bool, StanzaError> {
        let account = device.to_bare();
        let roster_relation = self.relation_here(&account)?;
        let is_open = node.config.access_model() == AccessModel::Open;
        Ok(is_open && !roster_relation.subscribed && self.welcomes(node, &account, &roster_relation)?)
    }

    /// The relation of a contact in the roster of the node's account.
    pub(crate) fn relation_here(&self, contact: &BareJid) -> Result<RosterRelation, StanzaError> {
        let row: Option<ContactRow> = self.rows.read(&contact_key(&self.address.service, contact.as_str()))?;
        Ok(row.map_or_else(RosterRelation::default, RosterRelation::of))
    }

    /// Whether the node's access model admits an entity without a subscription (XEP-0060 §4.5).
    pub(crate) fn welcomes(
        &self,
        node: &Node,
        entity: &BareJid,
        roster_relation: &RosterRelation,
    ) -> Result<bool, StanzaError> {
        if *entity == self.address.service {
            return Ok(true);
        }
        // The owner is affiliated; most nodes have no other affiliation.
        let affiliation = if node.state.affiliations > 1 {
            self.affiliation(node, entity)?
        } else {
            Affiliation::None
        };
        let mut standing = node.standing_of(affiliation);
        standing.is_in_roster = node.config.lets_in(roster_relation);
        Ok(standing.check_reading().is_ok())
    }

    /// The last item, for a resource that has become available and is interested in the node (§4.3.4).
    pub(crate) fn last_item_for_contact(&mut self) -> Result<(), Refusal> {
        let Ok(node) = self.node() else { return Ok(()) };
        if node.config.send_last_published_item() != SendLast::OnSubAndPresence || node.state.items == 0 {
            return Ok(());
        }
        let entity = self.origin.to_bare();
        let roster_relation = self.relation_here(&entity)?;
        let shares = self
            .directed_presence
            .is_some_and(|directed_presence| directed_presence.contains(self.origin));
        let is_near = roster_relation.subscribed
            || entity == self.address.service
            || (shares && self.is_open_to_directed_presence(&node, self.origin)?);
        if is_near && self.welcomes(&node, &entity, &roster_relation)? {
            let to = self.origin.clone();
            self.send_last_item(&node, &to)?;
        }
        Ok(())
    }

    /// Whether the account's list of nodes shows this one to the requester (§6.2), which must be allowed to subscribe
    /// or to retrieve items.
    pub(crate) fn shows(&self, node: &Node) -> Result<bool, StanzaError> {
        let entity = self.origin.to_bare();
        let roster_relation = self.relation_here(&entity)?;
        let asks_an_owner = node.config.access_model() == AccessModel::Authorize
            && !matches!(
                self.affiliation(node, &entity)?,
                Affiliation::Outcast | Affiliation::PublishOnly
            );
        Ok(asks_an_owner || self.welcomes(node, &entity, &roster_relation)?)
    }
}
