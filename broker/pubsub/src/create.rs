//! Node creation: on request (XEP-0060 §8.1) or by a publish (§7.1.4).

use super::config::{Config, FORM_TYPE, Improper, NodeType};
use super::errors;
use super::evaluation::{Answer, Evaluation, Node, Refusal};
use super::index::{NodeOfShardRow, entity_key, node_of_shard_key, term_key};
use super::rows::{Affiliation, AffiliationRow, NodeRow, StateRow, affiliation_key, node_key};
use crate::collection_nodes::Kinship;
use crate::pep;
use crate::{attachments, social_feed};
use heronry_broker_engine::config::pubsub::Limits;
use heronry_broker_engine::engine::account::anonymous::is_temporary;
use heronry_broker_engine::engine::account::vcard4;
use heronry_broker_engine::tables::pubsub::{NodeCountRow, node_count_key};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Form, boolean};
use heronry_xmpp::xep::payload::TOPIC_FIELD;
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::Element;

impl Evaluation<'_> {
    /// §8.1.2, §8.1.3; `named` is whether the creator chose the node's id.
    pub(crate) fn create(&mut self, named: bool, configuration: Option<&Form>) -> Answer {
        if attachments::is_reserved(&self.address.node) {
            // XEP-0470 §4.4.
            return Err(StanzaError::not_allowed().into());
        }
        if self
            .rows
            .read::<NodeRow>(&node_key(self.address))?
            .is_some_and(|row| row.moved.is_none())
        {
            return Err(StanzaError::conflict().into());
        }
        let is_unowned = self.is_under_rules() && self.leaves_unowned(configuration);
        if !(self.may_create() || (is_unowned && self.may_create_by_use())) {
            return Err(StanzaError::forbidden().into());
        }
        // A gateway creates the topics that it subscribes to, and an open one keeps nobody out.
        if !(is_unowned || (self.config.topics_are_open && self.leaves_unowned(configuration))) {
            self.screen_management()?;
        }
        let things = self.things_behind_right();
        let is_plain = configuration.is_none_or(|form| form.own_fields().next().is_none());
        let is_unowned = is_unowned || (is_plain && !things.is_empty() && self.is_under_rules());
        let tenure = if is_unowned { None } else { self.tenure_by(&things)? };
        let mut config = self.default_config_for(configuration);
        let mut kinship = Kinship::default();
        if let Some(form) = configuration {
            config = self.configured(&config, form)?;
            kinship = Kinship::of(form)?;
        }
        let mut node = self.new_node(config)?;
        node.row.tenure = tenure;
        if is_unowned {
            node.disown();
        }
        self.note_max_items(&mut node, configuration);
        self.note_reader(&mut node);
        self.relate(&mut node, &kinship, true)?;
        self.notify_root_of_new(&node);
        self.list(&node)?;
        self.put_node(&node);
        self.put_state(&node);
        let created = Element::new("create", NS).with_attr("node", self.address.node.as_str());
        Ok((!named).then(|| Element::new("pubsub", NS).with_child(created)))
    }

    /// The configuration to which a form is applied: that of the requested profile (XEP-0472 §5), or the default. An
    /// account's microblog is recognized by its name (XEP-0472 §5.2).
    pub(crate) fn default_config_for(&self, form: Option<&Form>) -> Config {
        let config = default_config(&self.address.service, self.limits());
        let requested_type = form.and_then(|form| form.value("pubsub#type"));
        let own = self.address.is_of_account().then(|| self.address.node.as_str());
        let is_topic = form.and_then(|form| boolean(form.value(TOPIC_FIELD)?)) == Some(true);
        match requested_type.or(own).filter(|type_| social_feed::is_profile(type_)) {
            Some(profile) => social_feed::configured(config, profile),
            None if own == Some(vcard4::CONTACTS_NODE) => Config {
                access_model: super::AccessModel::Whitelist as i32,
                max_items: 0,
                ..config
            },
            None if is_topic && self.can_be_topic() => self.topic_config(config),
            None => config,
        }
    }

    /// The configuration with a submitted form applied (§8.1.3, §8.2.4).
    pub(crate) fn configured(&self, config: &Config, form: &Form) -> Result<Config, StanzaError> {
        if form.form_type().is_some_and(|type_| type_ != FORM_TYPE) {
            return Err(StanzaError::bad_request());
        }
        let changed = config.with_submitted(form, self.limits()).map_err(improper)?;
        self.may_be(config.node_type(), changed.node_type())?;
        if changed.topic && !config.topic {
            // It may have subscribers of other domains.
            return Err(StanzaError::not_acceptable().with_text("only a new node of a service can be made a topic"));
        }
        self.may_aggregate(&changed)?;
        self.may_have_labels(config, &changed)?;
        Ok(changed)
    }

    /// Whether a node may become one of that type (XEP-0248 §7.2.3.4, §7.2.4).
    pub(crate) fn may_be(&self, from: NodeType, to: NodeType) -> Result<(), StanzaError> {
        match (from, to) {
            (NodeType::Collection, NodeType::Leaf) => Err(errors::invalid_relation()),
            (_, NodeType::Collection) if self.feature_level < heronry_broker_engine::levels::COLLECTIONS => {
                Err(errors::unsupported("collections"))
            }
            _ => Ok(()),
        }
    }

    /// A new node that the requester owns; see [`Self::new_node_of`].
    ///
    /// # Errors
    /// `forbidden` for an anonymous requester (XEP-0175 §3), at another account (XEP-0163 §2.2), or for a topic of another domain;
    /// `resource-constraint` when there are too many nodes; those of the creator's quota.
    pub(crate) fn new_node(&mut self, config: Config) -> Result<Node, Refusal> {
        let creator = self.origin.to_bare();
        let is_elsewhere = self.address.is_of_account() && creator != self.address.service;
        if is_elsewhere || creator.local().is_some_and(is_temporary) {
            return Err(StanzaError::forbidden().into());
        }
        if config.topic {
            self.may_make_topic()?;
        }
        self.tracker().is_within_quota()?;
        self.tracker().take_place_in_domain()?;
        Ok(self.new_node_of(&creator, config)?)
    }

    /// A new node that `creator` owns. Writes the node count, the owner's affiliation and its index entry; the caller
    /// stores the node.
    ///
    /// # Errors
    /// `resource-constraint` when there are too many nodes, and no topic makes room.
    pub(crate) fn new_node_of(&mut self, creator: &BareJid, config: Config) -> Result<Node, StanzaError> {
        let (slot, service) = (self.own_slot(), &self.address.service);
        let count_key = node_count_key(slot, service);
        let nodes = self.rows.read::<NodeCountRow>(&count_key)?.unwrap_or_default().nodes;
        let (max, key) = if self.address.is_of_account() {
            (self.limits().nodes_per_account_max, "nodes_per_account_max")
        } else {
            (self.limits().nodes_per_shard_max, "nodes_per_shard_max")
        };
        let has_room = nodes < max || (self.tracker().has_usage() && self.tracker().evict_spare(nodes, max)?);
        if !has_room && nodes >= max.saturating_add(self.waiver.excess_max()) {
            let text = format!("this service has too many nodes (limits.pubsub.{key})");
            return Err(StanzaError::resource_constraint().with_text(text));
        }
        self.change_counts(|count| count.nodes += 1)?;
        let incarnation = self.now.0;
        let owner = AffiliationRow {
            affiliation: Affiliation::Owner as i32,
        };
        self.rows
            .put(affiliation_key(self.address, incarnation, creator), &owner);
        self.rows.put_bytes(
            entity_key(slot, self.address, incarnation, creator),
            bytes::Bytes::new(),
        );
        let mut node = Node {
            row: NodeRow {
                chain: None,
                config: None,
                creator: creator.to_string(),
                has_own_max_items: None,
                has_own_payload_size: false,
                incarnation,
                is_open_by_rules: false,
                is_state: false,
                is_unowned: false,
                owners: vec![creator.to_string()],
                moved: None,
                parents: Vec::new(),
                reader: None,
                tenure: None,
            },
            config,
            state: StateRow {
                affiliations: 1,
                one_each: true,
                usage: self.tracker().new_usage(),
                ..StateRow::default()
            },
        };
        self.tracker().count_for_creator(&mut node);
        Ok(node)
    }

    /// Updates the node's entries in the list of nodes and in the search index.
    pub(crate) fn list(&mut self, node: &Node) -> Result<(), StanzaError> {
        let row = NodeOfShardRow::of(&node.row, &node.config);
        self.put_terms(&row.terms)?;
        self.rows.put(node_of_shard_key(self.own_slot(), self.address), &row);
        Ok(())
    }

    /// Removes the node from the list of nodes and from the search index.
    pub(crate) fn unlist(&mut self) -> Result<(), StanzaError> {
        self.put_terms(&[])?;
        self.rows.delete(node_of_shard_key(self.own_slot(), self.address));
        Ok(())
    }

    /// Replaces the node's search terms.
    fn put_terms(&mut self, terms: &[String]) -> Result<(), StanzaError> {
        let (slot, address) = (self.own_slot(), self.address);
        let former: NodeOfShardRow = self.rows.read(&node_of_shard_key(slot, address))?.unwrap_or_default();
        for lost in former.terms.iter().filter(|term| !terms.contains(term)) {
            self.rows.delete(term_key(slot, address, lost));
        }
        for new in terms.iter().filter(|term| !former.terms.contains(term)) {
            self.rows.put_bytes(term_key(slot, address, new), bytes::Bytes::new());
        }
        Ok(())
    }
}

/// The default configuration of a node of this service or account.
pub(crate) fn default_config(service: &BareJid, limits: &Limits) -> Config {
    if service.local().is_some() {
        pep::default_config(limits)
    } else {
        Config::of_service(limits)
    }
}

/// The stanza error for an invalid configuration.
pub(crate) fn improper(improper: Improper) -> StanzaError {
    match improper {
        Improper::AccessModel => errors::unsupported_access_model(),
        Improper::Value(var) => StanzaError::not_acceptable().with_text(format!("{var} has no such value")),
        Improper::Unknown(var) => StanzaError::not_acceptable().with_text(format!("there is no field {var}")),
    }
}
