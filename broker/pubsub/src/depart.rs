//! Removal of an account from a node, so that the next holder of its address inherits no rights.

use super::evaluation::Evaluation;
use super::rows::Affiliation;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;

impl Evaluation<'_> {
    /// Ends the subscriptions and the affiliation of `account`. A node that it alone owned is deleted, because no owner
    /// would be left to change it. An open topic stays: it holds the values of other accounts, too.
    pub(crate) fn depart(&mut self, incarnation: u64, account: &BareJid) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        if node.incarnation() != incarnation {
            return Ok(());
        }
        let is_common = node.row.is_unowned || (self.tracker().has_usage() && node.is_open_topic());
        if node.row.owners == [account.as_str()] && (!is_common || node.row.is_state) {
            return self.remove_node(&mut node, None);
        }
        if node.row.creator == account.as_str() {
            self.tracker().uncount_for_creator(&mut node);
        }
        for found in self.subscriptions_of(&node, account)? {
            self.end_subscription(&mut node, &found)?;
        }
        let affiliation = self.affiliation(&node, account)?;
        if affiliation != Affiliation::None {
            let was_owner = affiliation == Affiliation::Owner;
            self.affiliate(&mut node, account, affiliation, Affiliation::None)?;
            if was_owner {
                self.put_node(&node);
            }
        }
        self.put_state(&node);
        self.forget_entity(&node, &Jid::from(account))
    }
}
