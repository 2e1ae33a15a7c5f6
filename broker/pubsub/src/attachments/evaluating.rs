//! Evaluation of attachment nodes, their target nodes and their summary nodes.

use super::summary::{Attachments, Summary};
use super::{NS, Target, is_summary, summary_of};
use crate::collection_nodes::relation::Role;
use crate::config::PublishModel;
use crate::payload::NewItem;
use crate::rows::items_prefix;
use crate::{Affiliation, Config, Evaluation, Node, NodeEffect, Refusal};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::pubsub::attachments::{Attached, Models};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::{Element, Limits};

/// Attachment nodes that are sent changed models in one slice; the others follow in later slices.
const NODES_PER_SLICE: usize = 64;

impl Evaluation<'_> {
    /// The target of this node, if it is an attachment node.
    pub(crate) fn target(&self) -> Option<Target> {
        (self.feature_level >= levels::ATTACHMENTS)
            .then(|| Target::of(self.address))
            .flatten()
    }

    /// The attachment node for a publish (§4.3), created with the first attachment of its item. The target node decides
    /// whether the publish is allowed.
    pub(crate) fn attachments_node(&mut self, target: &Target) -> Result<(Node, Affiliation), Refusal> {
        let models = self.relative(&target.node, Role::Target)?.models;
        let node = match self.node_if_any()? {
            Some(mut node) => {
                // The effect with changed models may not have arrived yet.
                if let Some(models) = &models {
                    self.take_models(&mut node, models, false)?;
                }
                node
            }
            None => self.node_of_service(&models.unwrap_or_default(), false)?,
        };
        // Each publisher has an item of its own.
        Ok((node, Affiliation::None))
    }

    /// Creates a node in the name of the target's owners.
    fn node_of_service(&mut self, models: &Models, is_summary: bool) -> Result<Node, StanzaError> {
        let mut owners = models.owners.iter().filter_map(|owner| BareJid::parse(owner).ok());
        let creator = owners.next().ok_or_else(StanzaError::item_not_found)?;
        let config = Config {
            max_items: 0,
            notify_retract: true,
            ..with_models(models, self.default_config_for(None), is_summary)
        };
        let mut node = self.new_node_of(&creator, config)?;
        for owner in owners {
            self.affiliate(&mut node, &owner, Affiliation::None, Affiliation::Owner)?;
        }
        self.list(&node)?;
        self.put_node(&node);
        Ok(node)
    }

    /// Checks that the items are attachments of the requester (§4.5).
    pub(crate) fn are_attachments(&self, items: &[NewItem]) -> Result<(), StanzaError> {
        let is_one = |item: &NewItem| {
            let payload = item.payload.as_ref();
            let payload = payload.and_then(|payload| Element::parse(payload.xml(), &Limits::trusted()).ok());
            item.id.as_deref() == Some(self.origin.bare_str())
                && payload.is_some_and(|payload| payload.is("attachments", NS))
        };
        if items.iter().all(is_one) {
            Ok(())
        } else {
            Err(StanzaError::bad_request())
        }
    }

    /// Sends the change of one entity's attachments to the summary node. `before` and `after` are payloads, empty for
    /// none. The node does not have a published item yet, and no longer has a removed one.
    pub(crate) fn attachments_changed(&mut self, node: &Node, target: &Target, before: &str, after: &str) {
        // Changed models reach this node by its summary item, so attachments that are not counted need one too.
        let is_only = node.state.items == 0;
        if is_only && after.is_empty() {
            return self.attachments_gone(node);
        }
        let (before, after) = (Attachments::of(before), Attachments::of(after));
        if is_only || before != after {
            let attached = Attached {
                item: target.item.clone(),
                noticed: i32::from(after.noticed) - i32::from(before.noticed),
                added: after.reactions.difference(&before.reactions).cloned().collect(),
                removed: before.reactions.difference(&after.reactions).cloned().collect(),
                ..Attached::default()
            };
            self.send_summary(node, &target.node, attached);
        }
    }

    /// Reports to the summary node that all attachments of an item are gone, with or without their node.
    pub(crate) fn attachments_gone(&mut self, node: &Node) {
        if let Some(target) = self.target() {
            let attached = Attached {
                item: target.item,
                cleared: true,
                ..Attached::default()
            };
            self.send_summary(node, &target.node, attached);
        }
    }

    /// Passes a node's changed access or publish model on to the attachments of its items (§4.3).
    pub(crate) fn models_changed(&mut self, node: &Node) {
        if self.feature_level >= levels::ATTACHMENTS && !super::is_reserved(&self.address.node) {
            self.send_summary(node, &self.address.node.clone(), Attached::default());
        }
    }

    fn send_summary(&mut self, node: &Node, target: &NodeId, attached: Attached) {
        if let Some(summary) = summary_of(target) {
            let models = Some(models_of(node));
            self.send_attached(&summary, Attached { models, ..attached });
        }
    }

    fn send_attached(&mut self, recipient: &NodeId, attached: Attached) {
        let address = NodeAddress::new(self.address.service.clone(), recipient.clone());
        let shard = self.config.map.shard_of(address.slot());
        let effect = PubsubEffect::Attached { address, attached };
        self.effects.push(NodeEffect::Durable(shard, effect));
    }

    /// Applies changed attachments to a summary node, or changed models to a summary or attachment node.
    pub(crate) fn take_attached(&mut self, attached: &Attached) -> Result<(), StanzaError> {
        let models = attached.models.clone().unwrap_or_default();
        let is_summary = is_summary(&self.address.node);
        if is_summary && !attached.item.is_empty() {
            return self.summarise(attached, &models);
        }
        let Some(mut node) = self.node_if_any()? else {
            return Ok(());
        };
        if self.take_models(&mut node, &models, is_summary)? {
            self.put_state(&node);
        }
        if is_summary {
            self.send_next_attachments(&node, attached)?;
        }
        Ok(())
    }

    /// Gives the node the models of its target, and returns whether they have changed. The caller writes the node's
    /// state.
    fn take_models(&mut self, node: &mut Node, models: &Models, is_summary: bool) -> Result<bool, StanzaError> {
        let before = node.config.clone();
        node.config = with_models(models, before.clone(), is_summary);
        if node.config == before {
            return Ok(false);
        }
        self.put_node(node);
        self.list(node)?;
        self.after_change(node, &before)?;
        Ok(true)
    }

    /// Sends changed models to the next slice of attachment nodes.
    fn send_next_attachments(&mut self, node: &Node, attached: &Attached) -> Result<(), StanzaError> {
        let target = self
            .address
            .node
            .as_str()
            .split_once('/')
            .and_then(|(_, node)| NodeId::new(node));
        let Some(target) = target else { return Ok(()) };
        let prefix = items_prefix(self.address, node.incarnation(), node.state.generation);
        let from = match &*attached.told {
            "" => prefix.to_vec(),
            told => [&prefix[..], told.as_bytes(), &[0]].concat(),
        };
        let rows = self.rows.scan(&prefix, &from, NODES_PER_SLICE)?;
        let items = rows
            .iter()
            .filter_map(|(key, _)| std::str::from_utf8(key.get(prefix.len()..)?).ok());
        let items: Vec<String> = items.map(str::to_owned).collect();
        let last = items.last().filter(|_| items.len() == NODES_PER_SLICE).cloned();
        for item in items {
            let target = Target {
                node: target.clone(),
                item,
            };
            if let Some(attachments) = target.attachments(&self.address.service) {
                let models = attached.models.clone();
                self.send_attached(
                    &attachments,
                    Attached {
                        models,
                        ..Attached::default()
                    },
                );
            }
        }
        if let Some(told) = last {
            let rest = Attached {
                told,
                ..attached.clone()
            };
            self.send_attached(&self.address.node.clone(), rest);
        }
        Ok(())
    }

    /// §4.6: updates the summary item, which counts the attachments of all entities.
    fn summarise(&mut self, attached: &Attached, models: &Models) -> Result<(), StanzaError> {
        let mut node = match self.node_if_any()? {
            Some(mut node) => {
                // A node without attachments may have missed a change of the models.
                if attached.models.is_some() && !attached.cleared {
                    self.take_models(&mut node, models, true)?;
                }
                node
            }
            None => self.node_of_service(models, true)?,
        };
        let former = self.item(&node, &attached.item)?;
        let mut summary = former
            .as_ref()
            .map(|item| Summary::of(&item.payload))
            .unwrap_or_default();
        if !attached.cleared {
            summary.change(attached.noticed, &attached.added, &attached.removed);
            let mut payload = String::new();
            summary.to_element().write_str(&mut payload, "");
            self.put_own_item(&mut node, &attached.item, &payload)?;
        } else if let Some(former) = former {
            self.drop_item(&mut node, &attached.item, &former);
            self.notify_retracted(&mut node, std::slice::from_ref(&attached.item));
        }
        self.put_state(&node);
        Ok(())
    }
}

/// The models of a node.
pub(crate) fn models_of(node: &Node) -> Models {
    let creator = std::iter::once(&node.row.creator).filter(|creator| node.row.owners.contains(creator));
    let others = node.row.owners.iter().filter(|owner| **owner != node.row.creator);
    Models {
        access_model: node.config.access_model,
        publish_model: node.config.publish_model,
        roster_groups_allowed: node.config.roster_groups_allowed.clone(),
        owners: creator.chain(others).cloned().collect(),
    }
}

/// Applies the models to the configuration of an attachment node, or of a summary node, to which only the service
/// publishes.
fn with_models(models: &Models, config: Config, is_summary: bool) -> Config {
    let publish_model = if is_summary {
        PublishModel::Publishers as i32
    } else {
        models.publish_model
    };
    Config {
        access_model: models.access_model,
        publish_model,
        roster_groups_allowed: models.roster_groups_allowed.clone(),
        ..config
    }
}
