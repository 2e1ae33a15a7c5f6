//! Last items on gaining access: a contact that gains access to an account's node is sent its last item (XEP-0060
//! §12.2, 5 and 6), if its devices are interested.

use std::collections::BTreeSet;

use crate::{AccessModel, Config, Evaluation, Node, SendLast};
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::link::pubsub::notice::Way;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

impl Evaluation<'_> {
    /// Sends the last item to the contacts that the node admits now and did not admit with the configuration `before`.
    pub(crate) fn notify_admitted(&mut self, node: &Node, before: &Config) -> Result<(), StanzaError> {
        if !self.address.is_of_account() || !node.config.admits_others_than(before) {
            return Ok(());
        }
        let former = Node {
            config: before.clone(),
            ..node.clone()
        };
        let former: BTreeSet<Jid> = self.contacts_to_notify(&former)?.into_iter().collect();
        let mut new = self.contacts_to_notify(node)?;
        new.retain(|contact| !former.contains(contact));
        self.bring_last_item(node, new)
    }

    /// Sends the last item to a contact whose new roster groups give it access.
    pub(crate) fn take_groups(
        &mut self,
        contact: &BareJid,
        before: &RosterRelation,
        now: &RosterRelation,
    ) -> Result<(), StanzaError> {
        let Ok(node) = self.node() else { return Ok(()) };
        let gains = node.config.access_model() == AccessModel::Roster
            && !self.welcomes(&node, contact, before)?
            && self.welcomes(&node, contact, now)?;
        if gains {
            self.bring_last_item(&node, vec![Jid::from(contact)])?;
        }
        Ok(())
    }

    /// Whether an entity is notified of an account's node as a contact of the account.
    pub(crate) fn is_told(&self, node: &Node, contact: &BareJid) -> Result<bool, StanzaError> {
        if !self.address.is_of_account() {
            return Ok(false);
        }
        let roster_relation = self.relation_here(contact)?;
        Ok(roster_relation.subscribed && self.welcomes(node, contact, &roster_relation)?)
    }

    /// Sends the last item to those of these contacts that are interested.
    pub(crate) fn bring_last_item(&mut self, node: &Node, contacts: Vec<Jid>) -> Result<(), StanzaError> {
        let sends = node.config.send_last_published_item() == SendLast::OnSubAndPresence;
        if contacts.is_empty() || !sends || !node.config.deliver_notifications {
            return Ok(());
        }
        if let Some((id, item)) = self.newest_item(node)? {
            let message = self.last_item_message(node, &id, &item);
            let notify = self.notification(node, message, false, Way::default());
            self.notify_contacts(node, notify, contacts);
        }
        Ok(())
    }
}
