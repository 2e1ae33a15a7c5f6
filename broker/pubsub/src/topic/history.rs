//! The history of a topic under its domain's policy (`keep`): how long it is, and publishes that need no node.

use std::borrow::Cow;

use crate::config::WhenFull;
use crate::payload::NewItem;
use crate::rows::StateRow;
use crate::{Config, Evaluation, Node, NodeRow, attachments};
use heronry_broker_engine::engine::account::anonymous::is_temporary;
use heronry_broker_engine::levels;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::Form;
use heronry_xmpp::xep::payload::{Payload, RETAINED_ITEM};

const MAX_ITEMS: &str = "pubsub#max_items";

impl Evaluation<'_> {
    /// The maximum number of a node's stored items, by its configuration or by the policy.
    pub(crate) fn items_max(&self, node: &Node) -> u64 {
        self.keep(node).unwrap_or_else(|| node.config.items_max(self.limits()))
    }

    /// The length that the policy gives a node's history. `None`: the policy says nothing, or an owner has chosen the
    /// length, a transient node, or one that refuses items when it is full.
    pub(crate) fn keep(&self, node: &Node) -> Option<u64> {
        let (keep, config) = (self.keep_by_name()?, &node.config);
        let is_own = node.row.has_own_max_items.unwrap_or_else(|| self.differs(config))
            || !config.persists_items()
            || config.takes_children()
            || config.publish_node_full() == WhenFull::Reject;
        (!is_own).then(|| keep.min(self.limits().items_per_node_max).into())
    }

    /// Whether a node has no items, and is to get none.
    pub(crate) fn keeps_nothing(&self, node: &Node) -> bool {
        node.state.items == 0 && self.keep(node) == Some(0)
    }

    fn keep_by_name(&self) -> Option<u32> {
        *self.topic.keep.get_or_init(|| {
            let keep = self.config.topic_settings(self.address.entity()).keep;
            keep.filter(|_| self.has_topic_name() && !attachments::is_reserved(&self.address.node))
        })
    }

    /// Whether the length of history is another than the default.
    fn differs(&self, config: &Config) -> bool {
        let limits = self.limits();
        config.max_items != u64::from(limits.default_items.min(limits.items_per_node_max))
    }

    /// Notes whether the length of a node's history is an owner's choice. A submitted form that names it makes it one.
    pub(crate) fn note_max_items(&self, node: &mut Node, form: Option<&Form>) {
        if self.feature_level >= levels::POLICIES && !self.address.is_of_account() {
            let was_own = node.row.has_own_max_items.unwrap_or_else(|| self.differs(&node.config));
            node.row.has_own_max_items = Some(was_own || form.is_some_and(names_max_items));
        }
    }

    /// Puts the policy's length of history into the fields that show a node's configuration.
    pub(crate) fn show_keep(&self, node: &Node, form: &mut Form) {
        if let Some(keep) = self.keep(node) {
            let fields = form.fields.iter_mut().filter(|field| field.var == MAX_ITEMS);
            fields.for_each(|field| field.values = vec![keep.to_string()]);
        }
    }

    /// A submitted form without the length of history if that only repeats the policy's: clients send back all fields
    /// that they were shown.
    pub(crate) fn without_keep<'f>(&self, node: &Node, form: &'f Form) -> Cow<'f, Form> {
        let mut form = Cow::Borrowed(form);
        if let Some(keep) = self.keep(node)
            && form.value(MAX_ITEMS).is_some_and(|value| value == keep.to_string())
        {
            form.to_mut().fields.retain(|field| field.var != MAX_ITEMS);
        }
        form
    }

    /// Whether preconditions, after [`Self::without_keep`], ask for another length of history than the policy gives.
    pub(crate) fn contradicts_keep(&self, node: &Node, preconditions: &Form) -> bool {
        self.keep(node).is_some() && names_max_items(preconditions)
    }

    /// The node that a publish would create, if that may stay unwritten because of `keep = 0`. It stands for the rights
    /// at a topic that has no node.
    pub(crate) fn unwritten_node(&self) -> Option<Node> {
        let creator = (self.keep_by_name() == Some(0)).then(|| self.origin.to_bare())?;
        let mut node = (!creator.local().is_some_and(is_temporary)).then(|| Node {
            row: NodeRow {
                creator: creator.to_string(),
                incarnation: self.now.0,
                owners: vec![creator.to_string()],
                ..NodeRow::default()
            },
            config: self.topic_config(self.default_config_for(None)),
            state: StateRow {
                affiliations: 1,
                ..StateRow::default()
            },
        });
        if let Some(node) = node.as_mut().filter(|_| self.is_under_rules()) {
            node.disown();
        }
        node
    }

    /// Stores the state of a node whose values have changed, unless the topic needs no node now.
    pub(crate) fn put_state_if_needed(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        self.tracker().discard_if_empty(node)?;
        if self.topic.unwritten.is_none() {
            self.put_state(node);
        }
        Ok(())
    }

    /// Whether one of these items would become the retained value of a topic.
    pub(crate) fn retains_any(&self, items: &[NewItem]) -> bool {
        if let Some(message) = &self.topic.source {
            return message.retain && !message.payload.is_empty();
        }
        items.iter().any(|item| {
            let payload = item.payload.as_ref().map(|payload| Payload::from_xml(payload.xml()));
            let is_current = item.id.as_deref() == Some(RETAINED_ITEM);
            payload.is_some_and(|payload| (payload.retain || is_current) && !payload.bytes.is_empty())
        })
    }
}

fn names_max_items(form: &Form) -> bool {
    form.own_fields().any(|field| field.var == MAX_ITEMS)
}
