//! The home domain of topics: an account of another domain may make ordinary nodes at a service, but no topic.

use crate::{Evaluation, Node};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

impl Evaluation<'_> {
    /// Checks that the requester is no account of another domain than the service's, or else an administrator.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn may_make_topic(&self) -> Result<(), StanzaError> {
        match self.is_of_other_domain(self.origin.bare_str()) {
            true => Err(StanzaError::forbidden().with_text("an account creates topics only in its own domain")),
            false => Ok(()),
        }
    }

    /// Whether an account of another domain has made this node. It is then for XMPP alone: otherwise that account would
    /// have planted a topic.
    pub(crate) fn is_no_topic(&self, node: &Node) -> bool {
        !node.config.topic && self.is_of_other_domain(&node.row.creator)
    }

    fn is_of_other_domain(&self, entity: &str) -> bool {
        let Some((_, domain)) = entity.split_once('@').filter(|_| !self.address.is_of_account()) else {
            return false;
        };
        let service = self.address.service.as_str();
        let label = service.strip_suffix(domain).and_then(|label| label.strip_suffix('.'));
        label != Some(&*self.config.pubsub_label)
            && self.config.serves(domain)
            && !Jid::parse(entity).is_ok_and(|entity| self.config.administers(&entity, service))
    }
}
