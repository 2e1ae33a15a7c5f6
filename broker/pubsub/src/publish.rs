//! Publishing of one item or a batch (XEP-0060 §7.1, §12.11).

use std::collections::{BTreeMap, BTreeSet};

use super::config::{OPTIONS_FORM_TYPE, WhenFull};
use super::create::improper;
use super::errors;
use super::evaluation::{Answer, Evaluation, Node, Refusal, Waiver};
use super::event::{item_element, items_event, retract_element};
use super::items::end_of_item;
use super::payload::NewItem;
use super::rows::{Affiliation, ItemRow, item_key, order_key, order_prefix, order_value, place, place_in, read_order};
use crate::attachments;
use crate::collection_nodes::Kinship;
use crate::labels;
use crate::social_feed;
use heronry_broker_engine::engine::Creators;
use heronry_broker_engine::engine::rights::{Facts, Target, may_write};
use heronry_broker_engine::sizes::Bound;
use heronry_rows::{Key, Value};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::Form;
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xep::pubsub::{NS, NS_EVENT};
use heronry_xmpp::xml::{Element, Limits, Verbatim};

/// The number of surplus items that one evaluation evicts after a node's maximum was lowered.
const EVICTED_MAX: usize = 64;

/// The number of additional items that are evicted at once while a request waits for the eviction.
const SURPLUS_MAX: usize = 192;

impl Evaluation<'_> {
    /// §7.1.
    pub(crate) fn publish(&mut self, items: &[NewItem], preconditions: Option<&Form>) -> Answer {
        if self.topic.awaits_lease {
            return Err(Refusal::AskRoutes);
        }
        self.screen()?;
        let published = self.publish_items(items, preconditions)?;
        let publish = Element::new("publish", NS).with_attr("node", self.address.node.as_str());
        // §7.1.2 requires ids only for items that came without one, but some clients always expect them.
        let ids = published
            .iter()
            .map(|(id, _)| Element::new("item", NS).with_attr("id", &**id));
        Ok(Some(Element::new("pubsub", NS).with_child(publish.with_children(ids))))
    }

    /// As [`Self::publish`], without the answer. Returns the items with their ids.
    pub(crate) fn publish_items(
        &mut self,
        items: &[NewItem],
        preconditions: Option<&Form>,
    ) -> Result<Vec<(String, ItemRow)>, Refusal> {
        if attachments::is_summary(&self.address.node) {
            return Err(StanzaError::forbidden().into());
        }
        let target = self.target();
        let (mut node, affiliation) = match &target {
            // XEP-0470 §4.3: options are ignored.
            Some(target) => self.attachments_node(target)?,
            None => self.node_to_publish_to(items, preconditions)?,
        };
        if let Some(form) = preconditions.filter(|_| target.is_none()) {
            self.compare(&node, form)?;
        }
        self.fits(&node, items)?;
        self.check_payloads(items)?;
        self.admit_items(&node, items)?;
        if let Some(target) = &target {
            self.are_attachments(items)?;
            for item in items {
                let former = self.item(&node, item.id.as_deref().unwrap_or_default())?;
                let before = former.map(|former| former.payload).unwrap_or_default();
                let after = item.payload.as_ref().map_or("", |payload| payload.xml());
                self.attachments_changed(&node, target, &before, after);
            }
        }
        let published = self.put_items(&mut node, affiliation, items)?;
        self.put_state_if_needed(&mut node)?;
        Ok(published)
    }

    /// Stores items and notifies subscribers. Returns the items with their ids.
    pub(super) fn put_items(
        &mut self,
        node: &mut Node,
        affiliation: Affiliation,
        items: &[NewItem],
    ) -> Result<Vec<(String, ItemRow)>, StanzaError> {
        self.protect_states()?;
        let label = self.label_for(node, items)?;
        self.count_label_in_dry_runs();
        self.keeps_up(node)?;
        self.check_rules(node)?;
        let may_store = self.tracker().may_store()?;
        let items_max = self.items_max(node);
        if node.config.persist_items && items.len() as u64 > items_max && self.keep(node).is_none() {
            return Err(errors::max_items_exceeded());
        }
        // §7.1.2.3: the service sets the publisher.
        let publisher = self.origin.bare_str().to_owned();
        let number = node.state.sequence + 1;
        node.state.one_each &= items.len() <= 1;
        let mut published = Vec::with_capacity(items.len());
        // Of a batch, a transient node or a short history keeps the last ones, or none.
        let items_max = usize::try_from(items_max).unwrap_or(usize::MAX);
        for (position, item) in items.iter().enumerate() {
            let row = ItemRow {
                payload: item
                    .payload
                    .as_ref()
                    .map_or_else(String::new, |payload| labels::stored_payload(payload.xml(), &label)),
                label: label.clone(),
                publisher: publisher.clone(),
                at: self.now.0,
                place: place(number, position),
            };
            if let Some((bytes, bound)) = self
                .exceeded_by(node, &row.payload)
                .filter(|_| self.waiver != Waiver::All)
            {
                return Err(errors::payload_too_big().with_text(format!("{bytes} bytes, but {bound}")));
            }
            let id = match &item.id {
                Some(id) => id.clone(),
                None => self.unused_id(node, position)?,
            };
            if may_store && items.len() - position <= items_max {
                // An id that the service has chosen is unused.
                let former = item.id.as_ref().map(|id| self.item(node, id)).transpose()?.flatten();
                self.put_item(node, affiliation, (&id, &row), former)?;
            }
            published.push((id, row));
        }
        let retracted = self.make_room(node, &published)?;
        self.await_end_of_publisher(node)?;
        let has_qos_0 = self.tracker().has_qos_0();
        self.notify_published(node, &published, &label);
        self.tracker().note_publish(node, has_qos_0)?;
        self.notify_retracted(node, &retracted);
        // Earlier items expire earlier, but the node's deadline may be that of a subscription, a year from now.
        let next = node.state.next_deadline;
        if end_of_item(&node.config, self.now.0).is_some_and(|end| next == 0 || end < next) {
            self.expire_later(node)?;
        }
        Ok(published)
    }

    /// The bound that an item exceeds with its XML or, if it is a `<payload/>`, with its content.
    fn exceeded_by(&self, node: &Node, xml: &str) -> Option<(usize, Bound)> {
        let content = Bound::payload(self.config.limits.mqtt.payload_bytes_max);
        let bytes_in = |xml| {
            Some(
                Payload::parse(&Element::parse(xml, &Limits::trusted()).ok()?)?
                    .bytes
                    .len(),
            )
        };
        if xml.len() > content.bytes
            && let Some(bytes) = bytes_in(xml).filter(|bytes| *bytes > content.bytes)
        {
            return Some((bytes, content));
        }
        let item = node.config.payload_bound(self.limits(), self.feature_level);
        (xml.len() > item.bytes).then_some((xml.len(), item))
    }

    /// The node, created if it does not exist (§7.1.4, §7.1.5), and the publisher's affiliation.
    pub(super) fn node_to_publish_to(
        &mut self,
        items: &[NewItem],
        preconditions: Option<&Form>,
    ) -> Result<(Node, Affiliation), Refusal> {
        if preconditions.is_some_and(|form| form.form_type() != Some(OPTIONS_FORM_TYPE)) {
            return Err(StanzaError::bad_request().into());
        }
        let kinship = preconditions.map(Kinship::of).transpose()?.unwrap_or_default();
        if let Some(node) = self.node_if_any()? {
            if self.is_no_topic(&node) && self.makes_topic(items) {
                let text = "this is no topic, but a node of another domain's account";
                return Err(StanzaError::forbidden().with_text(text).into());
            }
            let affiliation = match self.waiver {
                Waiver::All => self.asks_as(&node)?,
                Waiver::None | Waiver::Room => self.may_publish(&node)?,
            };
            if let Some(form) = preconditions.map(|form| self.without_keep(&node, form))
                && !(node.config.meets(&form, self.limits()).map_err(improper)?
                    && kinship.is_of(&node)
                    && !self.contradicts_keep(&node, &form))
            {
                return Err(errors::precondition_not_met().into());
            }
            return Ok((node, affiliation));
        }
        let is_elsewhere = self.address.is_of_account() && self.origin.bare_str() != self.address.service.as_str();
        if is_elsewhere || attachments::is_reserved(&self.address.node) {
            return Err(StanzaError::item_not_found().into());
        }
        let creating = Target::NewNode(self.may_create_by_use() || self.waiver == Waiver::All);
        if may_write(
            &Facts::without_rows(self.config),
            &self.requester(),
            self.address,
            &creating,
        )
        .is_err()
        {
            // §7.1.3.3.
            return Err(StanzaError::item_not_found().into());
        }
        let unwritten = self.unwritten_node().filter(|_| preconditions.is_none());
        if let Some(node) = unwritten.as_ref().filter(|_| !self.retains_any(items)) {
            self.may_make_topic()?;
            self.topic.unwritten = Some(node.clone());
            return Ok((node.clone(), Affiliation::Owner));
        }
        let mut config = self.default_config_for(preconditions);
        if unwritten.is_some() || self.makes_topic(items) {
            config = self.topic_config(config);
        }
        // Its users could not make it again.
        let mut is_declared = self.config.pubsub_creators == Creators::Admins && !self.is_under_rules();
        if let Some(form) = preconditions {
            // Unknown fields are refused here, too.
            let differs = !config.meets(form, self.limits()).map_err(improper)?;
            if self.is_under_rules() {
                config = self.unowned_config(config, form)?;
            } else {
                is_declared |= differs;
                config = config.with_submitted(form, self.limits()).map_err(improper)?;
            }
        }
        let mut node = self.new_node(config)?;
        node.set_declared(is_declared);
        self.note_max_items(&mut node, preconditions);
        self.relate(&mut node, &kinship, true)?;
        self.notify_root_of_new(&node);
        self.list(&node)?;
        self.put_node(&node);
        Ok((self.as_ruled(node), Affiliation::Owner))
    }

    /// Checks that the items suit the node's configuration (§4.3, §7.1.3.6, §7.1.3.7).
    pub(super) fn fits(&self, node: &Node, items: &[NewItem]) -> Result<(), StanzaError> {
        let config = &node.config;
        if config.takes_children() {
            // XEP-0248 §4.1. An aggregator makes its items itself.
            return Err(errors::unsupported("publish"));
        }
        if self.waiver == Waiver::All {
            return Ok(());
        }
        let silent_and_transient = !config.persist_items && !config.deliver_payloads;
        if items.is_empty() {
            return if silent_and_transient {
                Ok(())
            } else {
                Err(errors::item_required())
            };
        }
        if silent_and_transient {
            return Err(errors::item_forbidden());
        }
        for item in items {
            match &item.payload {
                None if config.deliver_payloads => return Err(errors::payload_required()),
                Some(payload) if !config.type_.is_empty() && !is_of(payload, &config.type_) => {
                    return Err(errors::invalid_payload());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// An id for an item that has none.
    fn unused_id(&self, node: &Node, position: usize) -> Result<String, StanzaError> {
        let mut id = format!("{:x}-{position}", self.now.0);
        // No other evaluation has this time, but a publisher may have chosen such an id.
        while self.item(node, &id)?.is_some() {
            id.push('-');
        }
        Ok(id)
    }

    /// The service itself publishes an item, in the name of the node's creator.
    pub(crate) fn put_own_item(&mut self, node: &mut Node, id: &str, payload: &str) -> Result<(), StanzaError> {
        let label = self.default_label(node);
        let row = ItemRow {
            payload: labels::stored_payload(payload, &label),
            label: label.clone(),
            publisher: node.row.creator.clone(),
            at: self.now.0,
            place: place(node.state.sequence + 1, 0),
        };
        let former = self.item(node, id)?;
        self.put_item(node, Affiliation::Owner, (id, &row), former)?;
        self.evict(node, 1)?;
        self.notify_published(node, &[(id.to_owned(), row)], &label);
        Ok(())
    }

    /// Stores an item in place of the `former` one with its id. Only owners and publishers may replace the item of
    /// another entity.
    fn put_item(
        &mut self,
        node: &mut Node,
        affiliation: Affiliation,
        (id, row): (&str, &ItemRow),
        former: Option<ItemRow>,
    ) -> Result<(), StanzaError> {
        let (incarnation, generation) = (node.incarnation(), node.state.generation);
        let mut created = None;
        match former {
            Some(former) => {
                let own = former.publisher == row.publisher;
                if !own && !matches!(affiliation, Affiliation::Owner | Affiliation::Publisher) {
                    return Err(StanzaError::forbidden());
                }
                let order = order_key(self.address, incarnation, generation, former.place);
                if self.feature_level >= heronry_broker_engine::levels::ORDER_BY {
                    let row = self.rows.read_bytes(&order)?;
                    let known = row.and_then(|row| read_order(&row)).and_then(|(_, created)| created);
                    created = Some(known.unwrap_or(former.place));
                }
                self.rows.delete(order);
            }
            None => node.state.items += 1,
        }
        self.rows.put(item_key(self.address, incarnation, generation, id), row);
        let order = order_key(self.address, incarnation, generation, row.place);
        self.rows.put_bytes(order, order_value(id, created));
        Ok(())
    }

    /// §7.1.2.5: evicts items from a full node. Returns the ids whose retraction has to be notified.
    fn make_room(&mut self, node: &mut Node, published: &[(String, ItemRow)]) -> Result<Vec<String>, StanzaError> {
        if self.surplus(node) == 0 {
            return Ok(Vec::new());
        }
        if self.keep(node) == Some(0) {
            return self.drop_items(node).map(|()| Vec::new());
        }
        let is_transient = !node.config.persist_items;
        if node.config.publish_node_full() == WhenFull::Reject && !is_transient {
            return match self.surplus(node) <= self.waiver.excess_max() {
                true => Ok(Vec::new()),
                false => Err(errors::node_full()),
            };
        }
        let evicted = self.evict(node, published.len())?;
        if self.surplus(node) > 0 {
            // A policy has shortened the history: the rest goes in slices.
            self.expire_later(node)?;
        }
        Ok(match node.config.publish_node_full() {
            WhenFull::RetractOldest if node.config.notify_retract && !is_transient => evicted,
            _ => Vec::new(),
        })
    }

    /// The number of items beyond the node's maximum.
    pub(super) fn surplus(&self, node: &Node) -> u64 {
        node.state.items.saturating_sub(self.items_max(node))
    }

    /// Evicts the next slice of surplus items. Returns whether more are left.
    pub(crate) fn evict_surplus(&mut self) -> Result<bool, StanzaError> {
        let Some(mut node) = self.node_if_any().ok().flatten() else {
            return Ok(false);
        };
        let evicted = self.evict(&mut node, SURPLUS_MAX)?;
        self.expire_later(&mut node)?;
        self.put_state(&node);
        Ok(!evicted.is_empty() && self.surplus(&node) > 0)
    }

    /// Evicts the oldest surplus items, at most [`EVICTED_MAX`] plus `more`. Returns their ids.
    pub(crate) fn evict(&mut self, node: &mut Node, more: usize) -> Result<Vec<String>, StanzaError> {
        let surplus = self.surplus(node);
        let surplus = usize::try_from(surplus).unwrap_or(usize::MAX).min(EVICTED_MAX + more);
        if surplus == 0 {
            return Ok(Vec::new());
        }
        let prefix = order_prefix(self.address, node.incarnation(), node.state.generation);
        let first = order_key(
            self.address,
            node.incarnation(),
            node.state.generation,
            node.state.oldest,
        );
        let oldest = match self.oldest_by_number(node, surplus)? {
            Some(oldest) => vec![oldest],
            None => self.rows.scan(&prefix, &first, surplus)?,
        };
        let mut evicted = Vec::with_capacity(oldest.len());
        for (key, id) in oldest {
            let (id, _) = read_order(&id).ok_or_else(StanzaError::internal_server_error)?;
            if self.catalogue().is_some()
                && node.config.notify_retract
                && let Some(item) = self.item(node, &id)?
            {
                self.note_removed_label(&id, &item);
            }
            node.state.oldest = place_in(&key).map_or(node.state.oldest, |place| place + 1);
            self.rows
                .delete(item_key(self.address, node.incarnation(), node.state.generation, &id));
            self.rows.delete(key);
            node.state.items = node.state.items.saturating_sub(1);
            evicted.push(id);
        }
        Ok(evicted)
    }

    /// The oldest item, if only that one is wanted and its place follows from its number: a point read costs less than
    /// a scan.
    fn oldest_by_number(&self, node: &Node, wanted: usize) -> Result<Option<(Key, Value)>, StanzaError> {
        if wanted != 1 || !node.state.one_each {
            return Ok(None);
        }
        let next = node.state.oldest.next_multiple_of(place(1, 0));
        let key = order_key(self.address, node.incarnation(), node.state.generation, next);
        Ok(self.rows.read_bytes(&key)?.map(|value| (key, value)))
    }

    /// §7.1.2.1, §7.1.2.2: notifies subscribers of the items, with one notification for a batch.
    fn notify_published(&mut self, node: &mut Node, published: &[(String, ItemRow)], label: &str) {
        self.topic_published(node, published, label);
        if node.config.topic && self.can_be_topic() && node.state.followers.is_empty() && node.row.parents.is_empty() {
            // The notification would have no recipient.
            node.state.sequence += 1;
            return;
        }
        let (config, with_payloads) = (&node.config, node.config.deliver_payloads);
        let entries = published
            .iter()
            .map(|(id, row)| item_element(NS_EVENT, config, id, row, with_payloads));
        let event = items_event(&self.address.node, entries);
        let message = self.numbered(node, event);
        if node.config.deliver_notifications {
            self.notify(node, self.labelled(message, label), false);
        }
    }

    /// §7.2.2.1: notifies subscribers of retracted items, with one notification for each security label.
    pub(crate) fn notify_retracted(&mut self, node: &mut Node, ids: &[String]) {
        if ids.is_empty() || !node.config.deliver_notifications {
            return;
        }
        let mut by_label: BTreeMap<String, BTreeSet<&String>> = BTreeMap::new();
        for id in ids {
            by_label.entry(self.label_of_removed(id)).or_default().insert(id);
        }
        for (label, ids) in by_label {
            let entries = ids.into_iter().map(|id| retract_element(id));
            let message = self.numbered(node, items_event(&self.address.node, entries));
            self.notify(node, self.labelled(message, &label), false);
        }
    }
}

/// Whether a payload suits a `pubsub#type`, which is a profile or a namespace.
fn is_of(payload: &Verbatim, type_: &str) -> bool {
    // It was accepted as part of its stanza.
    Element::parse(payload.xml(), &Limits::trusted()).is_ok_and(|payload| {
        if social_feed::is_profile(type_) {
            social_feed::is_post(&payload, type_)
        } else {
            payload.ns() == type_
        }
    })
}
