//! Removal: retraction of items, purge and deletion of a node (XEP-0060 §7.2, §8.4, §8.5).

use super::errors;
use super::evaluation::{Answer, Evaluation, Node};
use super::index::{LeftoverRow, deadline_key, leftover_key};
use super::rows::{
    Affiliation, ItemRow, NodeRow, affiliations_prefix, item_key, items_prefix, leases_prefix, node_key, order_key,
    order_prefix, pending_prefix, state_key, subscriptions_prefix,
};
use crate::collection_nodes::rows::{children_prefix, heard_prefix};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::pubsub::NS_EVENT;
use heronry_xmpp::xml::Element;

impl Evaluation<'_> {
    /// §7.2: owners retract any item, other entities only their own. A batch is retracted wholly or not at all
    /// (§12.11).
    pub(crate) fn retract(&mut self, ids: &[String], notify: bool) -> Answer {
        let mut node = self.node()?;
        if !node.config.persists_items() {
            return Err(errors::unsupported("persistent-items").into());
        }
        let target = self.target();
        let entity = self.origin.to_bare();
        let affiliation = self.asks_as(&node)?;
        if affiliation == Affiliation::Outcast {
            return Err(StanzaError::forbidden().into());
        }
        for id in ids {
            let was_retained = self.retract_retained(&node, id, affiliation)?;
            // XEP-0314 §6.2.
            let item = self.item(&node, id)?.filter(|item| self.is_cleared_for(item));
            let Some(item) = item.filter(|item| !(was_retained && self.is_void(item))) else {
                if was_retained {
                    continue;
                }
                // An entity that may not publish must not learn which items exist.
                self.may_publish(&node)?;
                return Err(StanzaError::item_not_found().into());
            };
            if affiliation != Affiliation::Owner && item.publisher != entity.as_str() {
                return Err(StanzaError::forbidden().into());
            }
            self.drop_item(&mut node, id, &item);
            if let Some(target) = &target {
                self.attachments_changed(&node, target, &item.payload, "");
            }
        }
        if notify || node.config.notify_retract {
            self.notify_retracted(&mut node, ids);
        }
        self.put_state_if_needed(&mut node)?;
        Ok(None)
    }

    /// Deletes the rows of an item.
    pub(crate) fn drop_item(&mut self, node: &mut Node, id: &str, item: &ItemRow) {
        let (incarnation, generation) = (node.incarnation(), node.state.generation);
        self.rows.delete(item_key(self.address, incarnation, generation, id));
        self.rows
            .delete(order_key(self.address, incarnation, generation, item.place));
        node.state.items = node.state.items.saturating_sub(1);
        self.note_removed_label(id, item);
    }

    /// §8.5.
    pub(crate) fn purge(&mut self) -> Answer {
        let mut node = self.owned_node()?;
        if !node.config.persists_items() {
            return Err(errors::unsupported("persistent-items").into());
        }
        self.purge_node(&mut node)?;
        self.put_state_if_needed(&mut node)?;
        Ok(None)
    }

    /// Removes all items and notifies subscribers (§8.5.2).
    pub(crate) fn purge_node(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        self.drop_items(node)?;
        self.drop_retained();
        self.attachments_gone(node);
        if node.config.is_aggregator() {
            self.drop_windows(node);
        }
        if node.config.deliver_notifications {
            let purge = Element::new("purge", NS_EVENT).with_attr("node", self.address.node.as_str());
            let message = self.numbered(node, purge);
            self.notify(node, message, false);
        }
        Ok(())
    }

    /// Removes all items at once by starting a new generation; their rows are deleted in slices.
    pub(crate) fn drop_items(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        if node.state.items == 0 {
            return Ok(());
        }
        let (incarnation, generation) = (node.incarnation(), node.state.generation);
        self.leave(
            node,
            vec![
                items_prefix(self.address, incarnation, generation),
                order_prefix(self.address, incarnation, generation),
            ],
        )?;
        node.state.generation += 1;
        node.state.one_each = true;
        node.state.items = 0;
        Ok(())
    }

    fn leave(&mut self, node: &Node, prefixes: Vec<heronry_rows::Key>) -> Result<(), StanzaError> {
        self.leave_over(node, |leftover| leftover.prefixes.extend(prefixes))
    }

    /// Records work on the node that is done later, in slices. One evaluation has one leftover row.
    pub(crate) fn leave_over(&mut self, node: &Node, add: impl FnOnce(&mut LeftoverRow)) -> Result<(), StanzaError> {
        let key = leftover_key(self.own_slot(), self.now.0);
        let mut leftover = self.rows.read::<LeftoverRow>(&key)?.unwrap_or_else(|| LeftoverRow {
            entity: self.address.entity().to_owned(),
            incarnation: node.incarnation(),
            ..LeftoverRow::default()
        });
        add(&mut leftover);
        self.rows.put(key, &leftover);
        Ok(())
    }

    /// §8.4.
    pub(crate) fn delete_node(&mut self, redirect: Option<String>) -> Answer {
        let mut node = self.owned_node()?;
        self.screen_management()?;
        self.remove_node(&mut node, redirect)?;
        Ok(None)
    }

    /// Deletes the node, with an optional redirect, and notifies its subscribers.
    pub(crate) fn remove_node(&mut self, node: &mut Node, redirect: Option<String>) -> Result<(), StanzaError> {
        let mut content = Element::new("delete", NS_EVENT).with_attr("node", self.address.node.as_str());
        if let Some(uri) = &redirect {
            content.push_child(Element::new("redirect", NS_EVENT).with_attr("uri", &**uri));
        }
        let message = self.numbered(node, content);
        if node.config.notify_delete {
            // Pending subscribers are notified, too (§8.4.2).
            let pending = usize::try_from(node.state.pending).unwrap_or(usize::MAX);
            for subscriber in self.pending(node, pending)? {
                self.send(message.clone().with_to(subscriber.jid));
            }
            self.notify(node, message, true);
        } else {
            self.end_silently(node, message);
        }
        self.unchain(node);
        self.drop_retained();
        self.leave_collections(node);
        self.attachments_gone(node);
        let (incarnation, generation) = (node.incarnation(), node.state.generation);
        let state = &node.state;
        if state.items + state.affiliations + state.subscriptions + state.pending + state.children > 0
            || node.config.takes_children()
        {
            self.leave(
                node,
                vec![
                    items_prefix(self.address, incarnation, generation),
                    order_prefix(self.address, incarnation, generation),
                    leases_prefix(self.address, incarnation),
                    pending_prefix(self.address, incarnation),
                    subscriptions_prefix(self.address, incarnation),
                    affiliations_prefix(self.address, incarnation),
                    children_prefix(self.address, incarnation),
                    heard_prefix(self.address, incarnation),
                ],
            )?;
        }
        self.tracker().forget_usage(node)?;
        if node.state.next_deadline > 0 {
            self.rows
                .delete(deadline_key(self.own_slot(), node.state.next_deadline, self.address));
        }
        self.rows.delete(state_key(self.address));
        self.unlist()?;
        self.change_counts(|count| {
            count.nodes = count.nodes.saturating_sub(1);
            count.states = count.states.saturating_sub(node.row.is_state.into());
        })?;
        // A redirect would outlast a tenure, and refuse the publishes of the thing's next owner.
        match redirect.filter(|_| node.row.tenure.is_none()) {
            Some(uri) => {
                let moved = NodeRow {
                    moved: Some(uri),
                    incarnation,
                    ..NodeRow::default()
                };
                self.rows.put(node_key(self.address), &moved);
            }
            None => self.rows.delete(node_key(self.address)),
        }
        Ok(())
    }
}
