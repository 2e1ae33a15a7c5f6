//! Unowned nodes: under access rules, being the first to use a name gives no right.
//!
//! Rows keep the creator as the owner, as they do without rules, since quotas and the removal of accounts find a node
//! that way. An unowned node is *read* as open and without that owner. So the topics from before the rules need no
//! review, and are as they were when the rules are removed. A private topic that is stored as it was read has a mark,
//! by which it closes again.

use super::config::{AccessModel, Config, PublishModel};
use super::evaluation::{Evaluation, Node};
use super::rows::Affiliation;
use super::{attachments, errors, rules};
use crate::collection_nodes::Kinship;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Form, boolean};
use heronry_xmpp::xep::payload::TOPIC_FIELD;

impl Node {
    /// Opens the node to all that the rules allow, and takes an owner's powers from its creator.
    pub(super) fn disown(&mut self) {
        self.row.is_unowned = true;
        self.row.is_open_by_rules |= self.config.access_model() != AccessModel::Open;
        self.config = opened(std::mem::take(&mut self.config));
    }

    /// Undoes [`Self::disown`].
    fn reown(&mut self) {
        self.row.is_unowned = false;
        if std::mem::take(&mut self.row.is_open_by_rules) {
            self.config.set_access_model(AccessModel::Whitelist);
            if self.config.publish_model() == PublishModel::Open {
                self.config.set_publish_model(PublishModel::Publishers);
            }
        }
    }

    /// The affiliation that counts for an entity with this stored one.
    pub(super) fn in_effect(&self, entity: &str, stored: Affiliation) -> Affiliation {
        match stored {
            _ if self.has_lapsed() => Affiliation::None,
            Affiliation::Owner if self.row.is_unowned && entity == self.row.creator => Affiliation::None,
            stored => stored,
        }
    }

    /// The owners that have an owner's powers.
    pub(super) fn owners_in_effect(&self) -> Vec<String> {
        let has_powers = |owner: &&String| self.in_effect(owner, Affiliation::Owner) == Affiliation::Owner;
        self.row.owners.iter().filter(has_powers).cloned().collect()
    }
}

impl Evaluation<'_> {
    /// Whether rules are in force at this node. Those of a dry run and provisional ones must open nothing.
    pub(super) fn is_under_rules(&self) -> bool {
        rules::opens_nodes(self.config, &self.address.service)
    }

    /// A node as it counts under the domain's present policy.
    pub(super) fn as_ruled(&self, mut node: Node) -> Node {
        if !self.is_under_rules() {
            node.reown();
        } else if node.row.tenure.is_some() {
            self.apply_tenure(&mut node);
        } else if node.is_unconfigured() && !attachments::is_reserved(&self.address.node) {
            node.disown();
        }
        node
    }

    /// Whether a request to create a node asks for a topic and for nothing else, as gateways do before they subscribe.
    pub(super) fn leaves_unowned(&self, form: Option<&Form>) -> bool {
        form.is_some_and(|form| {
            form.value(TOPIC_FIELD).and_then(boolean) == Some(true)
                && form.own_fields().all(|field| field.var == TOPIC_FIELD)
        })
    }

    /// The configuration of a node that a publish with options makes under rules.
    ///
    /// # Errors
    /// `precondition-not-met` for an option that could keep others out. The length of the history is none.
    pub(super) fn unowned_config(&self, default: Config, options: &Form) -> Result<Config, StanzaError> {
        let wanted = opened(default.clone()).with_submitted(options, self.limits());
        let wanted = wanted.map_err(super::create::improper)?;
        let config = Config {
            max_items: wanted.max_items,
            ..default
        };
        // The default of a profile (XEP-0472) takes only its own payloads.
        if wanted != opened(config.clone()) || !config.type_.is_empty() || Kinship::of(options)? != Kinship::default() {
            let text = "under access rules a publish does not configure a node: create it first";
            return Err(errors::precondition_not_met().with_text(text));
        }
        Ok(config)
    }
}

fn opened(mut config: Config) -> Config {
    config.set_access_model(AccessModel::Open);
    config.set_publish_model(PublishModel::Open);
    config
}
