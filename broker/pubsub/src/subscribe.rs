//! Subscriptions: subscribing, unsubscribing, options and retrieval (XEP-0060 §6.1 to §6.4, §5.6).

use super::access::{Entry, Found};
use super::config::{Config, NodeType, SendLast};
use super::errors;
use super::evaluation::{Answer, Evaluation, Node, NodeEffect};
use super::index::entity_key;
use super::payload::SubscriptionState;
use super::rows::{Affiliation, StateRow, SubscriptionRow, lease_key, subscription_key};
use crate::options::OptionsForm as _;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::pubsub::options::Options;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Form, Kind};
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::Element;

impl Evaluation<'_> {
    /// §6.1. A request with the options of an existing subscription of the address returns that subscription: several
    /// subscriptions of one address differ in their options (§6.1.6).
    pub(crate) fn subscribe(&mut self, jid: &Jid, form: Option<&Form>) -> Answer {
        if jid.bare_str() != self.origin.bare_str() {
            return Err(errors::invalid_jid().into());
        }
        let mut node = self.node()?;
        let entry = self.may_subscribe(&node)?;
        if self.address.node.is_root() && node.state == StateRow::default() {
            self.put_node(&node);
        }
        let mut options = Options::by_default();
        if let Some(form) = form {
            options = options
                .with_submitted(form, self.now)
                .ok_or_else(errors::invalid_options)?;
        }
        options.temporary |= node.config.tempsub;
        self.end_dismissed(&mut node, jid)?;
        let existing = self.subscriptions_at(&node, jid)?;
        if let Some(found) = existing.iter().find(|found| found.row.pending) {
            if entry == Entry::Pending {
                return Err(errors::pending_subscription().into());
            }
            return self.need_not_wait(node, found.clone(), entry);
        }
        let same = |found: &&Found| form.is_none() || found.row.options == Some(options);
        if let Some(found) = existing.iter().find(same) {
            return Ok(Some(subscribed(&node, self.address, found, form.map(|_| &options))));
        }
        let is_collection = node.config.node_type() == NodeType::Collection;
        let overlaps = |found: &Found| found.row.options.is_some_and(|known| known.overlaps(&options));
        if is_collection && existing.iter().any(overlaps) {
            return Err(StanzaError::conflict().into());
        }
        let limits = self.limits();
        let pending = entry == Entry::Pending;
        let bounds = [
            (
                existing.len() >= limits.subscriptions_per_jid_max,
                "subscriptions_per_jid_max",
            ),
            (
                node.state.subscriptions >= limits.subscriptions_per_node_max,
                "subscriptions_per_node_max",
            ),
            (
                pending && node.state.pending >= limits.pending_per_node_max,
                "pending_per_node_max",
            ),
        ];
        if let Some((_, key)) = bounds.into_iter().find(|(is_full, _)| *is_full) {
            let text = format!("there are too many subscriptions (limits.pubsub.{key})");
            return Err(errors::too_many_subscriptions().with_text(text).into());
        }
        let found = Found {
            jid: jid.clone(),
            subid: format!("{:x}", self.now.0),
            row: SubscriptionRow {
                options: Some(options),
                pending,
                since: node.state.sequence,
                ..SubscriptionRow::default()
            },
        };
        if !jid.is_bare() {
            self.make_room_for_resource(&mut node, &jid.to_bare())?;
        }
        self.rows.put_bytes(
            entity_key(self.own_slot(), self.address, node.incarnation(), &jid.to_bare()),
            bytes::Bytes::new(),
        );
        if pending {
            self.begin_waiting(&mut node, &found);
            self.put_subscription(&node, &found);
            for owner in node.row.owners.clone() {
                let owner = Jid::parse(&owner).map_err(|_| StanzaError::internal_server_error())?;
                self.ask_owner(&owner, jid, &found.subid);
            }
        } else {
            self.begin_subscription(&mut node, &found)?;
        }
        if let Entry::Granted(owner, roster_relation) = entry {
            self.granted(&node, owner, jid.to_bare(), roster_relation);
        }
        if options.expire > 0 {
            self.expire_later(&mut node)?;
        }
        self.put_state(&node);
        Ok(Some(subscribed(&node, self.address, &found, form.map(|_| &options))))
    }

    /// A device that subscribes with another resource each time it starts leaves a subscription each time: the oldest
    /// makes room for another.
    fn make_room_for_resource(&mut self, node: &mut Node, account: &BareJid) -> Result<(), StanzaError> {
        let mut found = self.subscriptions_of(node, account)?;
        found.retain(|found| !found.jid.is_bare());
        if found.len() < self.resource_subscriptions_max() {
            return Ok(());
        }
        // A SubID is the time of the subscription's creation.
        let oldest = found
            .iter()
            .min_by_key(|found| u64::from_str_radix(&found.subid, 16).unwrap_or_default());
        match oldest {
            Some(oldest) => self.end_subscription(node, oldest),
            None => Ok(()),
        }
    }

    /// Approves the requester's pending subscription, which no longer needs an approval.
    fn need_not_wait(&mut self, mut node: Node, found: Found, entry: Entry) -> Answer {
        self.approve(&mut node, found.clone())?;
        if let Entry::Granted(owner, roster_relation) = entry {
            self.granted(&node, owner, found.jid.to_bare(), roster_relation);
        }
        self.put_state(&node);
        let subscription =
            subscription_element(Some(self.address.node.as_str()), &found, SubscriptionState::Subscribed);
        Ok(Some(Element::new("pubsub", NS).with_child(subscription)))
    }

    /// Records at the owner's account that its roster admitted a subscriber, so that the account reports a change of
    /// the relation.
    pub(crate) fn granted(&mut self, node: &Node, owner: BareJid, contact: BareJid, roster_relation: RosterRelation) {
        let shard = self.config.shard_of(owner.as_str());
        let grant = PubsubEffect::Grant {
            address: self.address.clone(),
            incarnation: node.incarnation(),
            owner,
            contact,
            roster_relation,
        };
        self.effects.push(NodeEffect::Durable(shard, grant));
    }

    /// Puts a subscription in force: stores and counts it, registers it with its shard, notifies the owners and sends
    /// the last item.
    pub(crate) fn begin_subscription(&mut self, node: &mut Node, found: &Found) -> Result<(), StanzaError> {
        let found = &mut found.clone();
        found.row.is_by_office = self.subscribes_by_office(node, &found.jid)?;
        found.row.is_office_checked = true;
        found.row.is_by_rules =
            found.jid.bare_str() == self.origin.bare_str() && self.admits_by_rules(node, &found.jid)?;
        node.state.has_had_office |= found.row.is_by_office || found.row.is_by_rules;
        let shard = self.config.shard_of_jid(&found.jid);
        node.state
            .follow(&self.config.map, shard, found.jid.as_str(), &found.subid);
        if node.state.subscriptions == 1 {
            self.announce_rooted(node);
        }
        self.put_subscription(node, found);
        self.follow(node, found)?;
        self.notify_owners(node, &found.jid, &found.subid, SubscriptionState::Subscribed);
        if node.config.send_last_published_item() != SendLast::Never {
            self.send_last_item(node, &found.jid)?;
        }
        Ok(())
    }

    /// Sends the last item, if there is one.
    pub(crate) fn send_last_item(&mut self, node: &Node, to: &Jid) -> Result<(), StanzaError> {
        if let Some((id, item)) = self.latest_item(node)? {
            self.send_last_item_of_node(node, to, &id, &item);
        }
        Ok(())
    }

    /// The subscriber's shard notifies this subscription from now on, unless the account whose node it is blocks it.
    pub(super) fn follow(&mut self, node: &Node, found: &Found) -> Result<(), StanzaError> {
        if !self.is_blocked(&found.jid)? {
            self.follow_anyway(node, found);
        }
        Ok(())
    }

    /// The subscriber's shard notifies this subscription from now on.
    pub(crate) fn follow_anyway(&mut self, node: &Node, found: &Found) {
        let row = found.row.for_subscriber(&node.config);
        let shard = self.config.shard_of_jid(&found.jid);
        let follow = PubsubEffect::Follow {
            address: self.address.clone(),
            incarnation: node.incarnation(),
            jid: found.jid.clone(),
            subid: found.subid.clone(),
            row,
        };
        self.effects.push(NodeEffect::Durable(shard, follow));
    }

    /// Stores a subscription's row, and its lease if it has one.
    pub(super) fn put_subscription(&mut self, node: &Node, found: &Found) {
        let key = subscription_key(self.address, node.incarnation(), found.jid.as_str(), &found.subid);
        self.rows.put(key, &found.row);
        let end = found.row.options.unwrap_or_default().expire;
        if end > 0 {
            let lease = lease_key(self.address, node.incarnation(), end, &found.jid, &found.subid);
            self.rows.put_bytes(lease, bytes::Bytes::new());
        }
    }

    /// Ends a subscription, or a request for one.
    pub(crate) fn end_subscription(&mut self, node: &mut Node, found: &Found) -> Result<(), StanzaError> {
        self.rows.delete(subscription_key(
            self.address,
            node.incarnation(),
            found.jid.as_str(),
            &found.subid,
        ));
        self.end_lease(node, found);
        if found.row.pending {
            self.end_waiting(node, found);
        } else {
            let shard = self.config.shard_of_jid(&found.jid);
            node.state
                .unfollow(&self.config.map, shard, found.jid.as_str(), &found.subid);
            if node.state.subscriptions == 0 {
                self.announce_rooted(node);
            }
            let unfollow = PubsubEffect::Unfollow {
                address: self.address.clone(),
                incarnation: node.incarnation(),
                jid: found.jid.clone(),
                subid: found.subid.clone(),
            };
            self.effects.push(NodeEffect::Durable(shard, unfollow));
            self.notify_owners(node, &found.jid, &found.subid, SubscriptionState::None);
        }
        self.forget_entity(node, &found.jid)
    }

    fn end_lease(&mut self, node: &Node, found: &Found) {
        let end = found.row.options.unwrap_or_default().expire;
        if end > 0 {
            self.rows.delete(lease_key(
                self.address,
                node.incarnation(),
                end,
                &found.jid,
                &found.subid,
            ));
        }
    }

    /// Takes the node out of an entity's list when nothing connects them any more.
    pub(crate) fn forget_entity(&mut self, node: &Node, jid: &Jid) -> Result<(), StanzaError> {
        let entity = jid.to_bare();
        let connected = self.affiliation(node, &entity)? != Affiliation::None || self.has_subscriptions(node, jid)?;
        if !connected {
            self.rows
                .delete(entity_key(self.own_slot(), self.address, node.incarnation(), &entity));
        }
        Ok(())
    }

    /// §6.2.
    pub(crate) fn unsubscribe(&mut self, jid: &Jid, subid: Option<&str>) -> Answer {
        let mut node = self.node()?;
        self.own(jid)?;
        let found = self.subscription(&node, jid, subid, errors::not_subscribed)?;
        self.end_subscription(&mut node, &found)?;
        self.put_state(&node);
        let element = subscription_element(Some(self.address.node.as_str()), &found, SubscriptionState::None);
        Ok(Some(Element::new("pubsub", NS).with_child(element)))
    }

    /// §6.3.2.
    pub(crate) fn options(&self, jid: &Jid, subid: Option<&str>) -> Answer {
        let node = self.node()?;
        self.own(jid)?;
        let found = self.subscription(&node, jid, subid, errors::no_such_subscriber)?;
        let options = found.row.options.unwrap_or_else(Options::by_default);
        let element = Element::new("options", NS)
            .with_attr("node", self.address.node.as_str())
            .with_attr("jid", jid.as_str())
            .with_attr("subid", &*found.subid)
            .with_child(options.form(Kind::Form, &node.config).to_element());
        Ok(Some(Element::new("pubsub", NS).with_child(element)))
    }

    /// §6.3.5.
    pub(crate) fn set_options(&mut self, jid: &Jid, subid: Option<&str>, form: &Form) -> Answer {
        let mut node = self.node()?;
        self.own(jid)?;
        let mut found = self.subscription(&node, jid, subid, errors::no_such_subscriber)?;
        match form.kind {
            Kind::Cancel => return Ok(None),
            Kind::Submit => {}
            Kind::Form | Kind::Result => return Err(errors::invalid_options().into()),
        }
        let before = found.row.options.unwrap_or_else(Options::by_default);
        let mut options = before
            .with_submitted(form, self.now)
            .ok_or_else(errors::invalid_options)?;
        options.temporary |= node.config.tempsub;
        self.end_lease(&node, &found);
        found.row.options = Some(options);
        self.put_subscription(&node, &found);
        if !found.row.pending {
            self.follow(&node, &found)?;
        }
        self.expire_later(&mut node)?;
        self.put_state(&node);
        Ok(None)
    }

    /// §6.4.
    pub(crate) fn default_options(&self) -> Answer {
        let form = Options::by_default()
            .form(Kind::Result, &self.node()?.config)
            .to_element();
        let default = Element::new("default", NS)
            .with_attr("node", self.address.node.as_str())
            .with_child(form);
        Ok(Some(Element::new("pubsub", NS).with_child(default)))
    }

    /// §6.4, of all nodes.
    pub(crate) fn service_options() -> Element {
        let form = Options::by_default()
            .form(Kind::Result, &Config::default())
            .to_element();
        Element::new("pubsub", NS).with_child(Element::new("default", NS).with_child(form))
    }

    /// §5.6, of this node.
    pub(crate) fn own_subscriptions(&self) -> Answer {
        let node = self.node()?;
        let name = self.address.node.as_str();
        let found = self.subscriptions_of(&node, &self.origin.to_bare())?;
        let list = found
            .iter()
            .map(|found| subscription_element(Some(name), found, found.state()));
        let list = Element::new("subscriptions", NS)
            .with_attr("node", name)
            .with_children(list);
        Ok(Some(Element::new("pubsub", NS).with_child(list)))
    }

    /// Checks that `jid` belongs to the requester's account (§6.2.3.3, §6.3.4.1).
    fn own(&self, jid: &Jid) -> Result<(), StanzaError> {
        if jid.bare_str() == self.origin.bare_str() {
            Ok(())
        } else {
            Err(StanzaError::forbidden())
        }
    }
}

impl Found {
    pub(crate) fn state(&self) -> SubscriptionState {
        if self.row.pending {
            SubscriptionState::Pending
        } else {
            SubscriptionState::Subscribed
        }
    }
}

/// `<subscription/>` as subscribers see it.
pub(crate) fn subscription_element(node: Option<&str>, found: &Found, state: SubscriptionState) -> Element {
    let mut element = Element::new("subscription", NS);
    // The root is known by having no id.
    if let Some(node) = node.filter(|node| !node.is_empty()) {
        element.set_attr("node", node);
    }
    element
        .with_attr("jid", found.jid.as_str())
        .with_attr("subid", &*found.subid)
        .with_attr("subscription", state.word())
}

/// §6.1.2, and §6.3.7 when options were asked for.
fn subscribed(node: &Node, address: &NodeAddress, found: &Found, options: Option<&Options>) -> Element {
    let subscription = subscription_element(Some(address.node.as_str()), found, found.state());
    let pubsub = Element::new("pubsub", NS).with_child(subscription);
    match options {
        Some(options) => {
            let form = options.form(Kind::Result, &node.config).to_element();
            pubsub.with_child(Element::new("options", NS).with_child(form))
        }
        None => pubsub,
    }
}
