//! A pubsub node as a topic: its items become messages, whichever protocol published them, and one of them may be
//! retained.

use std::cell::OnceCell;
use std::sync::Arc;

use super::Topics;
use super::access::Access;
use super::recording::Recorded;
use crate::config::{AccessModel, ItemReply, PublishModel};
use crate::payload::{Action, NewItem};
use crate::topic::rows::{RetainedRow, retained_key};
use crate::{Affiliation, Config, Evaluation, ItemRow, Node, PubsubService, Refusal};
use heronry_broker_engine::browse;
use heronry_broker_engine::engine::account::anonymous::is_temporary;
use heronry_broker_engine::engine::rights::reserved_for_broker;
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::peer::Publication;
use heronry_broker_engine::link::mqtt::peer::Sequencer;
use heronry_broker_engine::link::mqtt::{CERTIFICATES, Message, SECOND};
use heronry_broker_engine::policy::InvalidPayload;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::topic_index::is_topic;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::payload::{self, Payload, RETAINED_ITEM};
use heronry_xmpp::xml::{Element, Limits};

/// MQTT's part of an evaluation.
#[derive(Default)]
pub(crate) struct AsTopic<'a> {
    /// `None` if no MQTT client is to get the published items.
    pub(crate) topics: Option<&'a Topics>,
    /// The engine that has the streams; `None` where nothing is published.
    pub(crate) engine: Option<&'a Engine>,
    /// What the shards of things have said about the names in topics of shadows.
    pub(crate) things: super::screening::Things,
    /// The evaluation is of an iq request.
    pub(crate) is_answered: bool,
    /// A publish has to wait for the lease of a filter.
    pub(crate) awaits_lease: bool,
    /// Whether the streams have admitted the published items.
    pub(super) is_admitted: bool,
    /// Whether the publisher's shard has checked the payload.
    pub(super) is_checked: bool,
    /// It is a dead letter or an imported value: the operator only passes it on, so it must not command a thing.
    pub(super) is_second_hand: bool,
    /// What is wrong with the published payloads.
    pub(crate) invalid: Vec<InvalidPayload>,
    /// The message that the item was made of.
    pub(super) source: Option<Message>,
    /// The policy's `keep` for the node's name, once it is looked up.
    pub(super) keep: OnceCell<Option<u32>>,
    /// The node that stands in for a topic that has none and gets none.
    pub(crate) unwritten: Option<Node>,
    /// The shard that delivers that message, unless it is this one's task.
    pub(super) sequencer: Option<ShardId>,
    /// The stamp at which the message was [retained ahead](Evaluation::retain_ahead) of its item.
    pub(super) retained_at: Option<u64>,
    /// What is published, for the watches of operators; `None` if they are not to see it.
    pub(crate) watched: Option<Vec<browse::Publication>>,
    has_published: bool,
    has_retained: bool,
    /// The messages for subscribers.
    messages: Vec<Message>,
    /// Those for streams.
    recorded: Vec<Message>,
}

/// The consequences of an evaluation for MQTT.
pub(crate) struct Outcome {
    changes_access: bool,
    has_published: bool,
    has_retained: bool,
    /// The rights at the topic, if there are messages for subscribers or for streams.
    access: Option<Arc<Access>>,
    routed: Option<Publication>,
    recorded: Option<Recorded>,
    watched: Option<Vec<browse::Publication>>,
}

impl Evaluation<'_> {
    /// Whether the node can be a topic and have a retained value.
    pub(crate) fn can_be_topic(&self) -> bool {
        self.feature_level >= heronry_broker_engine::levels::MQTT && !self.address.is_of_account()
    }

    /// Whether MQTT can name the node.
    pub(super) fn has_topic_name(&self) -> bool {
        self.can_be_topic() && is_topic(self.address.node.as_str())
    }

    /// Whether the node that these items create is a topic: they are payloads of a gateway.
    pub(crate) fn makes_topic(&self, items: &[NewItem]) -> bool {
        let is_payload =
            |xml: &str| Element::parse(xml, &Limits::trusted()).is_ok_and(|root| root.is("payload", payload::NS));
        let first = items.first().and_then(|item| item.payload.as_ref());
        self.can_be_topic() && first.is_some_and(|first| first.xml().contains(payload::NS) && is_payload(first.xml()))
    }

    /// The defaults of a new topic.
    pub(crate) fn topic_config(&self, config: Config) -> Config {
        let mut config = Config { topic: true, ..config };
        config.set_itemreply(ItemReply::Publisher);
        if self.config.topics_are_open {
            config.set_publish_model(PublishModel::Open);
        } else {
            config.set_access_model(AccessModel::Whitelist);
        }
        config
    }

    /// Whether *open* includes this address. A topic is open to its own domain and to components, or to all that
    /// access rules let in.
    pub(crate) fn is_open_to(&self, node: &Node, jid: &Jid) -> bool {
        self.is_open_without_rules(node, jid) || self.is_under_rules()
    }

    /// As [`Self::is_open_to`], if the domain had no rules.
    pub(crate) fn is_open_without_rules(&self, node: &Node, jid: &Jid) -> bool {
        let domain = jid.domain();
        let is_account = || !jid.local().is_some_and(is_temporary);
        !node.config.topic
            || (self.config.domain_of(self.address.service.domain()) == Some(domain) && is_account())
            || self.config.component(domain).is_some()
    }

    /// Keeps requests from changing a retained Sparkplug birth. Administrators may remove one.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn protect_births(&self, action: &Action) -> Result<(), StanzaError> {
        let writes = || match action {
            Action::Publish { .. } => true,
            Action::Create { .. }
            | Action::Configure { .. }
            | Action::Retract { .. }
            | Action::Purge
            | Action::Delete { .. } => !self.is_admin(),
            _ => false,
        };
        let topic = self.address.node.as_str();
        match reserved_for_broker(self.config, topic) {
            Some(denial) if topic.starts_with(CERTIFICATES) && self.can_be_topic() && writes() => Err(denial.error()),
            _ => Ok(()),
        }
    }

    /// The shards that are known here to have MQTT subscribers, perhaps repeated.
    pub(crate) fn routed_shards(&self) -> Vec<ShardId> {
        let Some(topics) = self.topic.topics.filter(|_| self.has_topic_name()) else {
            return Vec::new();
        };
        let (routes, topic, map) = (&topics.routes, self.address.entity(), &self.config.map);
        let (mut shards, rows, at) = (
            routes.copied_shards(topic, map),
            self.rows.view(),
            (map, self.own_slot()),
        );
        shards.extend(routes.shards_of_members(topic));
        routes.kept.add_shards(&mut shards, topic, at, &rows);
        for filter in routes.shapes.filters(topic) {
            match self.config.shard_of(&filter) {
                keeper if keeper == self.config.shard_of(topic) => {
                    routes.kept.add_shards(&mut shards, &filter, at, &rows);
                }
                keeper => shards.extend_from_slice(topics.borrowing.last_routes(keeper, &filter)),
            }
        }
        shards
    }

    /// The shards that may have MQTT subscribers, perhaps repeated.
    pub(crate) fn reached_shards(&self) -> Vec<ShardId> {
        let mut shards = self.routed_shards();
        if let Some(topics) = self.topic.topics.filter(|_| self.has_topic_name()) {
            shards.extend(topics.routes.shapes.shards(self.address.entity(), &self.config.map));
        }
        shards
    }

    /// Items have been published, with the security label of this name unless that is empty.
    pub(crate) fn topic_published(&mut self, node: &Node, items: &[(String, ItemRow)], label: &str) {
        if let Some(source) = &mut self.topic.source {
            add_label(source, label);
        }
        if self.topic.watched.is_some() && self.can_be_topic() {
            self.show_to_watches(items);
        }
        if !self.can_be_topic() || self.is_no_topic(node) {
            return;
        }
        self.topic.has_published = true;
        let is_routed = node.config.deliver_notifications && !self.reached_shards().is_empty();
        let is_recorded = self.is_recorded();
        if is_recorded && items.is_empty() {
            let nothing = Payload::new(bytes::Bytes::new(), None);
            let mut message = Message::of_payload(self.address.node.as_str(), nothing);
            add_label(&mut message, label);
            self.topic.recorded.push(message);
        }
        for (id, item) in items {
            let is_current = node.config.topic && id == RETAINED_ITEM;
            let source = self.topic.source.take();
            let is_native = source.is_some();
            if !(is_native || is_routed || is_recorded || is_current || item.payload.contains(payload::NS)) {
                continue;
            }
            let mut message = source.unwrap_or_else(|| self.message_of(item));
            message.retain |= is_current;
            if message.retain && self.topic.unwritten.is_none() {
                self.retain(node, id, item, &message, is_native);
            }
            self.topic.recorded.extend(is_recorded.then(|| message.clone()));
            if !node.config.deliver_payloads {
                message.payload.clear();
            }
            self.topic.messages.extend(is_routed.then_some(message));
        }
    }

    fn show_to_watches(&mut self, items: &[(String, ItemRow)]) {
        for (_, item) in items {
            let publication = match &self.topic.source {
                Some(message) => browse::Publication::of_message(message, self.origin.as_str(), item.at),
                None => self.publication_of(item),
            };
            self.topic.watched.get_or_insert_default().push(publication);
        }
    }

    fn message_of(&self, item: &ItemRow) -> Message {
        let mut message = Message::of_payload(self.address.node.as_str(), Payload::from_xml(&item.payload));
        match self.label_of(item) {
            Some(label) if item.label.is_empty() => message.add_label(label.catalogue.name(&label.level)),
            _ => add_label(&mut message, &item.label),
        }
        message
    }

    /// §3.3.1.3.
    fn retain(&mut self, node: &Node, id: &str, item: &ItemRow, message: &Message, is_native: bool) {
        let is_current = |at| {
            self.retained_row()
                .is_ok_and(|row| row.is_some_and(|row| row.item.at == at))
        };
        if !self.topic.retained_at.is_none_or(is_current) {
            return;
        }
        if message.payload.is_empty() {
            // If the rows cannot be read, the item stays in the history.
            if self.is_void(item)
                && let Ok(Some(row)) = self.retained_row()
            {
                let _ = self.void_item(node, &row.id, row.item.place);
            }
            return self.drop_retained();
        }
        let mut row = RetainedRow {
            item: item.clone(),
            message: is_native.then(|| message.clone()),
            id: id.to_owned(),
            sequencer: self.topic.sequencer.map(|shard| Sequencer {
                shard: shard.0.into(),
                client: self.origin.to_string(),
                shards: self.config.map.after_split().into(),
            }),
        };
        row.item.at = self.topic.retained_at.unwrap_or(item.at);
        if is_native {
            row.item.payload.clear();
        }
        self.topic.has_retained = true;
        self.rows
            .put(retained_key(self.own_slot(), self.address.entity()), &row);
    }

    /// Sets or deletes the retained value for a message with QoS 2, whose item follows later.
    pub(super) fn retain_ahead(&mut self, item: &NewItem, message: &Message) -> Result<(), Refusal> {
        let (mut node, _) = self.node_to_publish_to(std::slice::from_ref(item), None)?;
        if self.topic.unwritten.is_some() {
            return Ok(());
        }
        let (label, mut message) = (self.label_for(&node, std::slice::from_ref(item))?, message.clone());
        add_label(&mut message, &label);
        let row = ItemRow {
            label,
            payload: item
                .payload
                .as_ref()
                .map(|xml| xml.xml().to_owned())
                .unwrap_or_default(),
            publisher: self.origin.bare_str().to_owned(),
            at: self.now.0,
            place: 0,
        };
        self.retain(&node, RETAINED_ITEM, &row, &message, true);
        self.tracker().note_publish(&mut node, false)?;
        self.put_state(&node);
        Ok(())
    }

    pub(crate) fn drop_retained(&mut self) {
        if self.can_be_topic() {
            self.rows.delete(retained_key(self.own_slot(), self.address.entity()));
        }
    }

    pub(super) fn retained_row(&self) -> Result<Option<RetainedRow>, StanzaError> {
        match self.can_be_topic() {
            true => self.rows.read(&retained_key(self.own_slot(), self.address.entity())),
            false => Ok(None),
        }
    }

    /// The message of a retained value, unless it or its item has expired.
    pub(super) fn retained_message(&self, node: &Node, row: &RetainedRow) -> Option<Message> {
        let mut message = row.message.clone().unwrap_or_else(|| self.message_of(&row.item));
        message.retain = true;
        let age = self.now.0.saturating_sub(row.item.at) / SECOND;
        let has_expired = (1..=age).contains(&node.config.item_expire);
        (message.age(row.item.at, self.now) && !has_expired).then_some(message)
    }

    /// An item by its id; under [`RETAINED_ITEM`] the retained value, if there is one.
    pub(crate) fn item_or_retained(&self, node: &Node, id: &str) -> Result<Option<ItemRow>, StanzaError> {
        let item = || Ok(self.item(node, id)?.filter(|item| !self.is_void(item)));
        if id != RETAINED_ITEM {
            return item();
        }
        match self.retained_item(node)? {
            Some((_, retained)) => Ok(Some(retained)),
            None if node.config.topic => Ok(None),
            None => item(),
        }
    }

    /// The retained value as an item, with the id under which it was published.
    pub(crate) fn retained_item(&self, node: &Node) -> Result<Option<(String, ItemRow)>, StanzaError> {
        let row = self.retained_row()?;
        let row = row.filter(|row| self.retained_message(node, row).is_some());
        Ok(row.map(|RetainedRow { item, message, id, .. }| {
            let payload = message.map_or(item.payload, |message| message.to_xml());
            (id, ItemRow { payload, ..item })
        }))
    }

    /// Deletes the retained value if `id` names it, and returns whether it did.
    ///
    /// # Errors
    /// `forbidden` for a requester that could not replace it.
    pub(crate) fn retract_retained(
        &mut self,
        node: &Node,
        id: &str,
        affiliation: Affiliation,
    ) -> Result<bool, StanzaError> {
        let row = self.retained_row()?.filter(|row| id == RETAINED_ITEM || id == row.id);
        let Some(row) = row.filter(|row| self.is_cleared_for(&row.item)) else {
            return Ok(false);
        };
        self.note_removed_label(id, &row.item);
        if affiliation != Affiliation::Owner && row.item.publisher != self.origin.bare_str() {
            self.may_publish(node)?;
        }
        if id == RETAINED_ITEM {
            self.void_item(node, &row.id, row.item.place)?;
        }
        self.drop_retained();
        Ok(true)
    }

    fn changes_access(&self) -> bool {
        // A leftover row is written when a history ends.
        self.rows.writes().iter().any(|write| {
            matches!(
                Table::of_key(write.key()),
                Some(Table::PubsubNode | Table::PubsubAffiliation | Table::PubsubSubscription | Table::PubsubLeftover)
            )
        })
    }

    /// The rights at the topic after this evaluation's writes: the cached ones, if those still hold.
    pub(super) fn access_now(&self, cached: Option<Arc<Access>>) -> Result<Arc<Access>, StanzaError> {
        match (&self.topic.unwritten, cached.filter(|_| !self.changes_access())) {
            (Some(node), _) => Ok(Arc::new(self.unwritten_access(node)?)),
            (None, Some(access)) => Ok(access),
            (None, None) => Ok(Arc::new(self.topic_access(&self.node()?)?)),
        }
    }

    /// The evaluation has succeeded.
    pub(crate) fn topic_outcome(&mut self) -> Result<Outcome, StanzaError> {
        let mut outcome = Outcome {
            changes_access: self.changes_access(),
            has_published: self.topic.has_published,
            has_retained: self.topic.has_retained,
            access: None,
            routed: None,
            recorded: None,
            watched: self.topic.watched.take(),
        };
        if self.topic.messages.is_empty() && self.topic.recorded.is_empty() {
            return Ok(outcome);
        }
        let cache = self.topic.topics.map(|topics| &topics.cache);
        let cached = cache.and_then(|cache| cache.current(self.address.entity(), self.topic.engine?));
        let access = self.access_now(cached)?;
        let has_stamps = self.feature_level >= heronry_broker_engine::levels::SEQUENCER;
        outcome.routed = (!self.topic.messages.is_empty()).then(|| Publication {
            topic: self.address.entity().to_owned(),
            publisher: match self.topic.is_second_hand {
                true => self.origin.bare_str().to_owned(),
                false => self.origin.to_string(),
            },
            messages: std::mem::take(&mut self.topic.messages),
            at: if has_stamps { self.now.0 } else { 0 },
            commands: Vec::new(),
        });
        outcome.recorded = (!self.topic.recorded.is_empty()).then(|| Recorded {
            publisher: self.origin.to_string(),
            messages: std::mem::take(&mut self.topic.recorded),
            is_admitted: self.topic.is_admitted,
        });
        outcome.access = Some(access);
        Ok(outcome)
    }
}

#[inline]
fn add_label(message: &mut Message, label: &str) {
    if !label.is_empty() {
        message.add_label(label);
    }
}

impl PubsubService<'_> {
    /// Carries out the consequences of a node's evaluation for MQTT, in its transaction.
    pub(crate) fn topic_evaluated(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        outcome: Outcome,
        io: &mut Io<'_>,
    ) {
        for publication in outcome.watched.iter().flatten() {
            let watches = &mut self.pubsub.topics.watches;
            watches.published(address.entity(), || publication.clone());
        }
        if outcome.has_retained {
            self.note_retained(address.entity(), io);
        }
        if outcome.changes_access && !address.is_of_account() {
            self.forget_rights(address.entity(), io);
        } else if outcome.has_published {
            self.pubsub.topics.cache.take_unstored(address.entity());
        }
        let Some(access) = outcome.access else { return };
        self.pubsub.topics.cache.add(address.entity(), &access, self.engine);
        if let Some(recorded) = outcome.recorded {
            recorded.append(self.engine, transaction, (address.entity(), &access), io);
        }
        if let Some(publication) = outcome.routed {
            let acknowledged = publication.messages.iter().filter(|message| message.qos > 0).count();
            let audiences = self.audiences(&publication.topic, &access, acknowledged, io);
            self.send_screened(transaction, publication, audiences, io);
        }
    }
}
