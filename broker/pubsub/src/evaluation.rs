//! Node evaluation: the inputs and effects of one evaluation of a pubsub node, and the dispatch of requests to their
//! use cases.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::config::Config as NodeConfig;
use super::errors;
use super::labels::AsLabelled;
use super::payload::Action;
use super::rows::{Affiliation, AffiliationRow, NodeRow, StateRow, affiliation_key, node_key, state_key};
use super::rules::Governed;
use crate::collection_nodes::relation::{Relatives, Role};
use crate::order_by::{InOrder, OrderReading};
use crate::topic::AsTopic;
use crate::topic::usage::AsUsed;
use heronry_broker_engine::config::pubsub::Limits;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::rights::Exclusion;
use heronry_broker_engine::engine::{Config, Pressure, RefusalReason};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::pubsub::notice::Way;
use heronry_broker_engine::link::pubsub::{Notify, PubsubEffect};
use heronry_broker_engine::rows::EvaluationRows;
use heronry_broker_engine::tables::OwnSlot;
use heronry_rows::{Rows, Timestamp};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The context of one evaluation. Reads see the evaluation's own writes.
pub(crate) struct Evaluation<'a> {
    /// The authenticated requester.
    pub(crate) origin: &'a Jid,
    /// The node that evaluates: its rows are the ones to read and write.
    pub(crate) address: &'a NodeAddress,
    /// The shard's time, which no other evaluation of the shard has.
    pub(crate) now: Timestamp,
    pub(crate) config: &'a Config,
    /// The requester's relations in the rosters of owners, as far as they have been queried.
    pub(crate) relations: &'a HashMap<BareJid, RosterRelation>,
    pub(crate) rows: EvaluationRows<'a>,
    /// Gets the things whose owners the shard does not know, if the request can wait for them.
    pub(crate) needs: Option<&'a heronry_broker_engine::policy::Needs>,
    pub(crate) effects: Vec<NodeEffect>,
    /// Stanzas that the requester gets before the answer.
    pub(crate) replies: Vec<Stanza>,
    /// The addresses that its notifications carry when they repeat those of a remote node (XEP-0253 §3).
    pub(super) provenance: Option<Element>,
    /// The number of messages made so far, which keeps their ids distinct.
    messages: u64,
    /// The backlog towards a shard of subscribers.
    pub(crate) pressure: &'a dyn Fn(ShardId) -> Pressure,
    /// The reason for a refusal because of that backlog, for metrics.
    pub(crate) strained: Option<RefusalReason>,
    /// The cluster's feature level.
    pub(crate) feature_level: u32,
    /// The incarnation of the service's root collection, if that has subscribers.
    pub(crate) rooted: Option<u64>,
    /// Devices without a subscription that have sent directed presence to the node's account (§9.1.3).
    pub(crate) directed_presence: Option<&'a BTreeSet<Jid>>,
    /// The answers of other nodes about becoming this one's child or collection.
    pub(crate) relatives: Relatives,
    /// The order of the items, once that has been read.
    pub(crate) order: Option<Arc<[InOrder]>>,
    /// The node is left with more items than it may have: the answer waits until they are gone.
    pub(crate) has_surplus: bool,
    /// The access model has changed and some subscriptions are not rechecked yet. No notification may be sent until
    /// they are.
    pub(crate) is_closing: bool,
    /// The earliest deadline that it has written; `u64::MAX`: none.
    pub(crate) deadline: u64,
    /// Through how many running totals of aggregators a publish has come here, this one included.
    pub(crate) totals: u32,
    /// The node's part as an MQTT topic.
    pub(crate) topic: AsTopic<'a>,
    /// The part that records the use of the node.
    pub(crate) usage: AsUsed<'a>,
    /// The part that is about security labels.
    pub(crate) labels: AsLabelled,
    /// The checks that a publish is spared.
    pub(crate) waiver: Waiver,
    /// `None` unless access rules apply to the requester and are checked here. Those of an MQTT client are checked in
    /// its own shard.
    pub(crate) governed: Option<Governed>,
}

/// The checks that a publish is spared because its publisher cannot be sent a refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Waiver {
    #[default]
    None,
    /// A will does not fail for lack of room in the shard or the node.
    Room,
    /// A message that is acknowledged has passed every check before, and is published whatever has changed since.
    All,
}

impl Waiver {
    /// By how much a count of nodes or items may pass its limit. The windows of publishers bound the acknowledged
    /// messages.
    pub(super) fn excess_max(self) -> u64 {
        match self {
            Self::None => 0,
            Self::Room => 100_000,
            Self::All => u64::MAX,
        }
    }
}

/// An effect of an evaluation besides its rows and its answer. Effects keep the order in which they were added.
#[derive(Clone, Debug)]
pub(crate) enum NodeEffect {
    /// A message is routed to its `to` exactly once, even across failures.
    Send(Stanza),
    /// The subscribers in these shards are notified.
    Notify(Notify, Vec<ShardId>),
    /// These contacts are notified if they are interested: all devices of an account, or one. `true`: some of them may
    /// also be subscribers.
    NotifyContacts(Notify, Vec<Jid>, bool),
    /// A durable effect for another shard, or for this one.
    Durable(ShardId, PubsubEffect),
    /// A shard learns who may still get the messages that wait there.
    Exclude(ShardId, Exclusion),
    /// This account's shard is to report its identity.
    ReadAs(String),
}

/// Why a request is not simply carried out.
#[derive(Clone, Debug)]
pub(crate) enum Refusal {
    /// It is not carried out at all.
    Error(StanzaError),
    /// It is carried out in part; the element lists the changes that were not made (§8.8.2.4, §8.9.2.4).
    Partly(StanzaError, Box<Element>),
    /// This account has to be queried first for its roster relation to the requester.
    Ask(BareJid),
    /// This node has to agree first to become a relative.
    AskNode(NodeId, Role),
    /// The node is a topic of this account's shadow or commands, whose shard has to say first whether it objects.
    AskThing(BareJid, Role),
    /// The requester's account has to reserve a place in its quota first. Requests to the node wait until then.
    AskQuota,
    /// The shard has to ask for copies of owners first.
    AskOwners,
    /// Another shard keeps a route for the node's topic, and has to lend it first. Requests to the node wait until then.
    AskRoutes,
    /// The node has many items, whose order has to be read first.
    ReadOrder(OrderReading),
}

impl From<StanzaError> for Refusal {
    fn from(error: StanzaError) -> Self {
        Self::Error(error)
    }
}

/// The answer to a request: the content of its result, if any.
pub(crate) type Answer = Result<Option<Element>, Refusal>;

/// A node that exists.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) row: NodeRow,
    pub(crate) config: NodeConfig,
    pub(crate) state: StateRow,
}

impl Node {
    pub(crate) fn incarnation(&self) -> u64 {
        self.row.incarnation
    }
}

impl<'a> Evaluation<'a> {
    /// An evaluation upon these rows.
    pub(crate) fn new(
        origin: &'a Jid,
        address: &'a NodeAddress,
        now: Timestamp,
        config: &'a Config,
        relations: &'a HashMap<BareJid, RosterRelation>,
        rows: &'a dyn Rows,
    ) -> Self {
        Self {
            origin,
            address,
            now,
            config,
            relations,
            rows: EvaluationRows::new(rows),
            effects: Vec::new(),
            replies: Vec::new(),
            provenance: None,
            messages: 0,
            pressure: &|_| Pressure::default(),
            strained: None,
            feature_level: config.feature_level,
            rooted: None,
            directed_presence: None,
            relatives: Relatives::default(),
            order: None,
            has_surplus: false,
            is_closing: false,
            deadline: u64::MAX,
            totals: 0,
            topic: AsTopic::default(),
            usage: AsUsed::default(),
            labels: AsLabelled::default(),
            waiver: Waiver::None,
            governed: None,
            needs: None,
        }
    }

    /// Carries out a request.
    ///
    /// # Errors
    /// The reason why the request is not carried out, or only in part.
    pub(crate) fn request(&mut self, action: Action) -> Answer {
        if self.origin.bare_str() != self.address.service.as_str()
            && heronry_xmpp::sasl::is_anonymous(&self.origin.to_bare())
        {
            // §6.1.3.6, and creation too: both leave state behind, and an anonymous address may later belong to another
            // user.
            let leaves = matches!(action, Action::Create { .. } | Action::Subscribe { .. });
            if leaves {
                return Err(StanzaError::forbidden()
                    .with_type(heronry_xmpp::stanza::ErrorType::Cancel)
                    .into());
            }
        }
        self.protect_births(&action)?;
        if let Some(answer) = self.intercept_at_state(&action) {
            return answer;
        }
        self.obeys_rules(&action)?;
        let about_the_node = matches!(
            action,
            Action::Info | Action::DefaultOptions | Action::OwnSubscriptions | Action::OwnAffiliation
        );
        if about_the_node && self.address.is_of_account() && !self.shows(&self.node()?)? {
            // XEP-0163 §6.2: the requester may not even learn that the node exists.
            return Err(StanzaError::item_not_found().into());
        }
        match action {
            Action::Create { named, configuration } => self.create(named, configuration.as_ref()),
            Action::Subscribe { jid, options } => self.subscribe(&jid, options.as_ref()),
            Action::Unsubscribe { jid, subid } => self.unsubscribe(&jid, subid.as_deref()),
            Action::Options { jid, subid } => self.options(&jid, subid.as_deref()),
            Action::SetOptions { jid, subid, form } => self.set_options(&jid, subid.as_deref(), &form),
            Action::DefaultOptions => self.default_options(),
            Action::Items(query) => self.items(&query),
            Action::Publish { items, preconditions } => self.publish(&items, preconditions.as_ref()),
            Action::Retract { ids, notify } => self.retract(&ids, notify),
            Action::OwnSubscriptions => self.own_subscriptions(),
            Action::OwnAffiliation => self.own_affiliation(),
            Action::Configuration => self.configuration(),
            Action::Configure { form } => self.configure(form.as_ref()),
            Action::Delete { redirect } => self.delete_node(redirect),
            Action::Purge => self.purge(),
            Action::Subscriptions { page } => self.subscriptions(page),
            Action::ModifySubscriptions(changes) => self.modify_subscriptions(changes),
            Action::Associate(children) => self.associate(&children),
            Action::Affiliations { page } => self.affiliations(page),
            Action::ModifyAffiliations(changes) => self.modify_affiliations(changes),
            Action::Archive(query) => self.archive(&query),
            Action::Info => self.info(),
            Action::Labels(request) => self.offer_labels(&request),
            Action::DiscoItems { page } => self.disco_items(page),
        }
    }

    pub(crate) fn limits(&self) -> &'a Limits {
        &self.config.limits.pubsub
    }

    /// The slot of the own rows of the shard that evaluates.
    pub(crate) fn own_slot(&self) -> OwnSlot {
        self.config.map.own_slot(self.config.map.shard_of(self.address.slot()))
    }

    /// The node.
    ///
    /// # Errors
    /// `item-not-found`, or `gone` when it has moved (§6.1.3.11).
    pub(crate) fn node(&self) -> Result<Node, StanzaError> {
        if let Some(node) = self.node_if_any()? {
            return Ok(node);
        }
        self.root_if_asked().ok_or_else(StanzaError::item_not_found)
    }

    /// The node, if there is one.
    ///
    /// # Errors
    /// `gone` when it has moved (§6.1.3.11).
    pub(crate) fn node_if_any(&self) -> Result<Option<Node>, StanzaError> {
        let Some(row) = self.rows.read::<NodeRow>(&node_key(self.address))? else {
            return Ok(None);
        };
        if let Some(moved) = &row.moved {
            return Err(errors::moved(moved));
        }
        Ok(Some(self.as_ruled(Node {
            config: row.config_within(self.limits()),
            state: self.rows.read(&state_key(self.address))?.unwrap_or_default(),
            row,
        })))
    }

    /// The node, if the requester is an owner.
    ///
    /// # Errors
    /// As [`Self::node`], and `forbidden`.
    pub(crate) fn owned_node(&self) -> Result<Node, StanzaError> {
        let node = self.node()?;
        match self.asks_as(&node)? {
            Affiliation::Owner => Ok(node),
            _ => Err(StanzaError::forbidden()),
        }
    }

    pub(crate) fn affiliation(&self, node: &Node, entity: &BareJid) -> Result<Affiliation, StanzaError> {
        let row: Option<AffiliationRow> = self
            .rows
            .read(&affiliation_key(self.address, node.incarnation(), entity))?;
        Ok(row.map_or(Affiliation::None, |row| row.affiliation()))
    }

    /// Stores the node's state.
    pub(crate) fn put_state(&mut self, node: &Node) {
        self.rows.put(state_key(self.address), &node.state);
    }

    /// Stores the node's row with its configuration.
    pub(crate) fn put_node(&mut self, node: &Node) {
        let row = node.row.with_config(&node.config, self.limits(), self.feature_level);
        self.rows.put(node_key(self.address), &row);
    }

    /// A message number that is unique within and across evaluations.
    pub(crate) fn message_number(&mut self) -> u64 {
        self.messages += 1;
        // A thousand messages fit between two stamps of a shard, and so does the year 2500 into 64 bits.
        self.now.0.saturating_mul(1000).saturating_add(self.messages)
    }

    /// Sends a message to one address.
    pub(crate) fn send(&mut self, message: Stanza) {
        self.effects.push(NodeEffect::Send(message));
    }

    /// Notifies the subscribers of the node and of its collections and, at an account's node, the interested contacts.
    pub(crate) fn notify(&mut self, node: &Node, message: Stanza, ends: bool) {
        self.notify_collections(node, &message, &Way::default());
        self.notify_by(node, message, ends, Way::default());
    }

    /// Ends the subscriptions of a deleted node without a notification.
    pub(crate) fn end_silently(&mut self, node: &Node, message: Stanza) {
        if !node.state.followers.is_empty() {
            let notify = Notify {
                silent: true,
                ..self.notification(node, message, true, Way::default())
            };
            self.notify_subscribers(node, notify);
        }
    }

    /// Notifies the node's subscribers whose options accept this [`Way`].
    pub(crate) fn notify_by(&mut self, node: &Node, message: Stanza, ends: bool, way: Way) {
        let has_subscribers = !node.state.followers.is_empty();
        if !has_subscribers && !self.address.is_of_account() {
            return;
        }
        let notify = self.notification(node, message, ends, way);
        if self.address.is_of_account() {
            match self.contacts_to_notify(node) {
                Ok(contacts) => self.notify_contacts(node, notify.clone(), contacts),
                Err(error) => tracing::error!(?error, "contacts are not notified"),
            }
        }
        if has_subscribers {
            self.notify_subscribers(node, notify);
        }
    }

    /// Notifies those of the contacts that are interested.
    pub(crate) fn notify_contacts(&mut self, node: &Node, notify: Notify, contacts: Vec<Jid>) {
        let has_subscribers = !node.state.followers.is_empty();
        self.effects
            .push(NodeEffect::NotifyContacts(notify, contacts, has_subscribers));
    }

    pub(crate) fn notification(&self, node: &Node, message: Stanza, ends: bool, way: Way) -> Notify {
        Notify {
            address: self.address.clone(),
            incarnation: node.incarnation(),
            number: node.state.sequence,
            only_available: node.config.presence_based_delivery,
            ends,
            silent: false,
            terms: node.config.terms(self.now),
            way,
            stanza: Arc::new(message),
        }
    }

    fn notify_subscribers(&mut self, node: &Node, notify: Notify) {
        let shards = node.state.subscriber_shards(&self.config.map);
        self.effects.push(NodeEffect::Notify(notify, shards.collect()));
    }
}
