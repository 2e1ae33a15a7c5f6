//! Void items: values that have expired or were deleted, in whichever protocol. No reader gets them.
//!
//! A void item keeps its place until it is evicted. So an expiry costs no deadline, and an older value does not become
//! the latest again.

use super::evaluation::{Evaluation, Node};
use super::rows::{ItemRow, item_key};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::payload;
use heronry_xmpp::xml::{Element, Limits};

impl Evaluation<'_> {
    /// Whether an item's `<payload/>` has expired, or stands for a deletion.
    pub(crate) fn is_void(&self, item: &ItemRow) -> bool {
        let xml = &item.payload;
        let may_be_void = xml.contains("expiry") || xml.ends_with("/>") || xml.contains("><");
        let age = self.now.0.saturating_sub(item.at);
        let is_void = |root: Element| payload::is_deletion(&root) || payload::has_expired(&root, age);
        self.can_be_topic()
            && may_be_void
            && xml.contains(payload::NS)
            && Element::parse(xml, &Limits::trusted()).is_ok_and(is_void)
    }

    /// Deletes the value of the item with this id, unless a later one has replaced that of `place`.
    pub(crate) fn void_item(&mut self, node: &Node, id: &str, place: u64) -> Result<(), StanzaError> {
        if let Some(item) = self.item(node, id)?.filter(|item| item.place == place) {
            let payload = format!("<payload xmlns='{}' retain='true'/>", payload::NS);
            let key = item_key(self.address, node.incarnation(), node.state.generation, id);
            self.rows.put(key, &ItemRow { payload, ..item });
        }
        Ok(())
    }

    /// The node's latest value: its newest item or, if that is void or the node keeps none, its retained value.
    pub(crate) fn latest_item(&self, node: &Node) -> Result<Option<(String, ItemRow)>, StanzaError> {
        match self.newest_item(node)? {
            Some((_, item)) if self.is_void(&item) => self.retained_item(node),
            None if self.keeps_nothing(node) => self.retained_item(node),
            newest => Ok(newest),
        }
    }
}
