//! Node configuration: retrieval and modification (XEP-0060 §8.2, §8.3).

use super::config::{AccessModel, Config, NodeType};
use super::evaluation::{Answer, Evaluation, Node};
use crate::collection_nodes::{Kinship, default_form};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Form, Kind};
use heronry_xmpp::xep::pubsub::{NS_EVENT, NS_OWNER};
use heronry_xmpp::xml::Element;

impl Evaluation<'_> {
    /// §8.2.1.
    pub(crate) fn configuration(&self) -> Answer {
        let node = self.owned_node()?;
        let configure = Element::new("configure", NS_OWNER)
            .with_attr("node", self.address.node.as_str())
            .with_child(self.configuration_form(&node, Kind::Form)?.to_element());
        Ok(Some(Element::new("pubsub", NS_OWNER).with_child(configure)))
    }

    /// §8.2.4.
    pub(crate) fn configure(&mut self, form: Option<&Form>) -> Answer {
        let Some(form) = form else {
            self.owned_node()?;
            return Ok(None);
        };
        let mut node = self.node_to_change()?;
        self.screen_management()?;
        if form.kind != Kind::Submit {
            return Err(StanzaError::bad_request().into());
        }
        let (form, row) = (&*self.without_keep(&node, form), node.row.clone());
        self.note_max_items(&mut node, Some(form));
        let before = std::mem::take(&mut node.config);
        node.config = self.configured(&before, form)?;
        node.row.is_open_by_rules &= node.config.access_model() == AccessModel::Open;
        self.may_lower_clearance(&node, &before)?;
        self.note_reader(&mut node);
        self.relate(&mut node, &Kinship::of(form)?, false)?;
        if node.config == before && node.row.parents == row.parents {
            if node.row != row {
                self.put_node(&node);
            }
            self.put_state(&node);
            self.has_surplus = self.surplus(&node) > 0;
            return Ok(None);
        }
        node.set_declared(true);
        self.put_node(&node);
        self.list(&node)?;
        self.after_change(&mut node, &before)?;
        if node.config.notify_config && node.config.deliver_notifications {
            let mut content = Element::new("configuration", NS_EVENT).with_attr("node", self.address.node.as_str());
            if node.config.deliver_payloads {
                content.push_child(self.configuration_form(&node, Kind::Result)?.to_element());
            }
            let message = self.numbered(&mut node, content);
            self.notify(&node, message, false);
        }
        self.put_state(&node);
        self.has_surplus = self.surplus(&node) > 0;
        Ok(None)
    }

    /// Applies a changed configuration to the node's items and subscriptions.
    pub(crate) fn after_change(&mut self, node: &mut Node, before: &Config) -> Result<(), StanzaError> {
        self.aggregation_changed(node, before)?;
        if self.items_max(node) == 0 {
            self.drop_items(node)?;
        }
        // Items beyond the new maximum are removed in slices, even if no request waits for that any more.
        self.evict(node, 0)?;
        self.expire_later(node)?;
        if node.config.admits_others_than(before) || node.config.publish_model() != before.publish_model() {
            self.models_changed(node);
        }
        if node.config.access_model() != before.access_model() {
            self.announce_readers(node, None, before.access_model() == AccessModel::Open)?;
        }
        self.look_at_subscribers(node, before)?;
        self.notify_admitted(node, before)
    }

    /// §8.3.
    pub(crate) fn default_configuration(config: &Config, type_: Option<&str>) -> Result<Element, StanzaError> {
        let node_type = match type_ {
            None | Some("leaf") => NodeType::Leaf,
            Some("collection") => NodeType::Collection,
            Some(_) => return Err(StanzaError::bad_request()),
        };
        let config = Config {
            node_type: node_type as i32,
            ..config.clone()
        };
        let default = Element::new("default", NS_OWNER).with_child(default_form(&config).to_element());
        Ok(Element::new("pubsub", NS_OWNER).with_child(default))
    }
}
