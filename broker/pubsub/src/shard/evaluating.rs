//! Evaluation of requests and durable effects by pubsub nodes, and the handling of the effects that nodes cause.

use std::collections::HashMap;
use std::sync::Arc;

use super::PubsubTask;
use super::asked::Asked;
use super::directed_presence::DIRECTED_PRESENCE;
use super::evicting::Evicting;
use super::relations::{Known, Whom};
use crate::order_by::OrderReading;
use crate::rules::{Governed, is_enforced};
use crate::types::Types;
use crate::{
    Action, Evaluation, Listing, Merging, NodeEffect, PubsubService, Question, Refusal, Verdict, chaining, event_key,
    is_get_pending, leftover_key, pending_asked, subscriber_key,
};
use heronry_broker_engine::devices::{Incident, Protocol};
use heronry_broker_engine::engine::account::disco;
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::owners::{LentOwners, Waiter};
use heronry_broker_engine::engine::rights::Party;
use heronry_broker_engine::engine::rights::notifications::topic_of;
use heronry_broker_engine::engine::scans::Subject;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Awake, Engine, Event, Io, Output, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::{Notify, PubsubEffect};
use heronry_broker_engine::link::{Durable, Forward};
use heronry_broker_engine::topic_index::unqualified;
use heronry_rows::{Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::Element;

impl PubsubService<'_> {
    /// A stanza for a pubsub service, for nodes of this shard.
    pub(crate) fn service_forwarded(&mut self, receipt: Receipt, mut forward: Forward, io: &mut Io<'_>) {
        if self.engine.awaits_copies_for(forward.session) {
            return self.engine.wait_for_copies(Waiter::request(receipt, forward), io);
        }
        let from = forward.stanza.from.as_ref().map(Jid::to_bare);
        let reply = match self.asked(&mut forward) {
            // Nodes would still take the sender for the removed account that had its address.
            Ok(_) if from.is_some_and(|from| self.engine.is_departing(from.as_str())) => {
                forward.stanza.error(&StanzaError::recipient_unavailable())
            }
            Ok(Asked::Node(address)) => return self.node_asked(receipt, forward, address, Known::default(), io),
            Ok(Asked::All(question)) => return self.list_nodes(receipt, forward, question, io),
            Ok(Asked::Nothing) => None,
            Ok(Asked::Service(content)) => Some(forward.stanza.result(content.as_ref())),
            Err(error) => self.engine.refused(&forward.stanza, &error, io),
        };
        // The reply may depend on an uncommitted batch of any node.
        self.engine.reply(receipt, reply, io);
    }

    /// Starts the scan for a request to all nodes: this shard's part of a service, or all nodes of an account.
    fn list_nodes(&mut self, receipt: Receipt, request: Forward, question: Question, io: &mut Io<'_>) {
        let Some((origin, service)) = addresses(&request.stanza) else {
            return;
        };
        let (now, config) = (self.engine.stamp(io), Arc::clone(self.engine.config()));
        let lent = match config.policies.name_things() && is_enforced(&config, &service) {
            true => self.engine.borrow_owners(origin.bare_str(), &request, io),
            false => Some(LentOwners::default()),
        };
        let Some(lent) = lent else {
            return self.engine.wait_for_copies(Waiter::request(receipt, request), io);
        };
        let listing =
            Listing::new(question, origin, service, self.engine.own_slot(), now, config).by(&request.identity, lent);
        self.engine.scan(receipt, request, Box::new(listing), io);
    }

    /// The reply after the scan has read all rows.
    pub(crate) fn nodes_listed(&self, listing: Listing, request: &Stanza, io: &Io<'_>) -> Option<Stanza> {
        let (_, service) = addresses(request)?;
        let (question, part) = listing.answer();
        if service.local().is_none() {
            return Some(request.result(Some(&part)));
        }
        let mut merging = Merging::new(question.clone(), 1, self.engine.config());
        merging.add(part);
        let list = merging.answer();
        if self.engine.is_stranger(request, io) && names_no_node(&list) {
            // An empty list would reveal that the account exists.
            return self.engine.refused(request, &StanzaError::service_unavailable(), io);
        }
        let list = match question {
            // A page continues after a node id, so resources cannot be paged.
            Question::Nodes(Types::All, None) if !self.engine.is_stranger(request, io) => {
                let Some(account) = self.engine.if_awake(&service, io) else {
                    return request.error(&StanzaError::recipient_unavailable());
                };
                list.with_children(self.available_resources(account))
            }
            _ => list,
        };
        Some(request.result(Some(&list)))
    }

    /// Evaluates a request again, now that the order of the node's items is known.
    pub(crate) fn order_read(&mut self, receipt: Receipt, request: Forward, ordering: ItemOrder, io: &mut Io<'_>) {
        let known = Known {
            order: Some(ordering.reading.order()),
            ..Known::default()
        };
        self.node_asked(receipt, request, ordering.address, known, io);
    }

    /// XEP-0030 §4.1, example 15: the available resources of an account, as items of it.
    fn available_resources(&self, account: Awake<&BareJid>) -> impl Iterator<Item = Element> {
        let indexes = self.engine.sessions().of_account(&account).iter();
        let sessions = indexes.filter_map(|index| self.engine.session(*index));
        let available = sessions.filter(|session| session.priority.is_some());
        available.map(|session| Element::new("item", disco::NS_ITEMS).with_attr("jid", session.full.as_str()))
    }

    /// A stanza for a node of this shard.
    pub(super) fn node_asked(
        &mut self,
        receipt: Receipt,
        forward: Forward,
        address: NodeAddress,
        known: Known,
        io: &mut Io<'_>,
    ) {
        let Some((origin, _)) = addresses(&forward.stanza) else {
            return;
        };
        let Some((receipt, forward, known)) = self.waits_for_closing(&address, (receipt, forward, known), io) else {
            return;
        };
        self.store_last_message(&address, io);
        let mut transaction = Transaction::of_node(&address);
        if forward.repeat
            && let Some(replies) = self
                .engine
                .executed(address.evaluator(), forward.session, forward.frame, io)
        {
            self.answer_of_node(&mut transaction, &address, (receipt, &forward.stanza), replies, io);
            return self.engine.finish(transaction, io);
        }
        let stanza = Arc::clone(&forward.stanza);
        let (mut replies, mut has_surplus) = (Vec::new(), false);
        let mut governed = Governed::at(self.engine.config(), &address.service, &origin, &forward.identity);
        let lacking = self.lease_to_await(&address, io).filter(|_| !known.has_awaited_lease);
        let request = |evaluation: &mut Evaluation<'_>| {
            evaluation.topic.awaits_lease = lacking.is_some();
            evaluation.governed = governed.take();
            evaluation.note_needs();
            evaluation.labels.identity = forward.identity.clone();
            evaluation.relatives = known.relatives.clone();
            evaluation.topic.things = known.things.clone();
            evaluation.topic.is_answered = stanza.kind.is_request();
            evaluation.order = known.order.clone();
            let answer = evaluate(evaluation, &stanza, forward.query.as_deref());
            let answer = evaluation.unless_retained(answer);
            let answer = evaluation.unless_lacking(answer);
            governed = evaluation.governed.take();
            replies = std::mem::take(&mut evaluation.replies);
            has_surplus = evaluation.has_surplus;
            answer
        };
        let answer = self.at_node_knowing(&mut transaction, &address, &origin, &known.relations, io, request);
        if let Some(governed) = governed.filter(|_| !matches!(answer, Err(Refusal::AskOwners | Refusal::AskRoutes))) {
            governed.record(self.engine, &origin, io);
        }
        let reply = match answer {
            Err(Refusal::Ask(account)) => {
                return self.query_relation(receipt, forward, address, known, Whom::Account(account), io);
            }
            Err(Refusal::AskNode(node, role)) => {
                return self.query_relation(receipt, forward, address, known, Whom::Node(node, role), io);
            }
            Err(Refusal::AskThing(thing, role)) => {
                return self.query_relation(receipt, forward, address, known, Whom::Thing(thing, role), io);
            }
            Err(Refusal::AskOwners) => return self.engine.wait_for_copies(Waiter::request(receipt, forward), io),
            Err(Refusal::AskQuota) => return self.node_asked(receipt, forward, address, known, io),
            Err(Refusal::AskRoutes) => {
                self.await_lease(&address, lacking.unwrap_or_default(), io);
                let has_awaited_lease = true;
                return self.node_asked(
                    receipt,
                    forward,
                    address,
                    Known {
                        has_awaited_lease,
                        ..known
                    },
                    io,
                );
            }
            Err(Refusal::ReadOrder(reading)) => {
                let order = Box::new(ItemOrder { address, reading });
                return self.engine.scan(receipt, forward, order, io);
            }
            Ok(content) if stanza.kind.is_request() => Some(stanza.result(content.as_ref())),
            Ok(_) => None,
            Err(Refusal::Error(error)) => {
                if address.service.local().is_none()
                    && let Some(incident) = incident_of(&stanza, unqualified(address.entity()), &error)
                {
                    io.report(incident.of(origin.as_str()));
                }
                self.engine.refused(&stanza, &error, io)
            }
            Err(Refusal::Partly(error, content)) => stanza.error_about(&content, &error),
        };
        let replies: Vec<Arc<Stanza>> = replies.into_iter().chain(reply).map(Arc::new).collect();
        if has_surplus {
            let evicting = Evicting {
                receipt,
                request: forward,
                address,
                replies,
            };
            return self.begin_evicting(transaction, Box::new(evicting), io);
        }
        if !transaction.writes.is_empty() {
            self.engine
                .note_executed(&mut transaction, address.evaluator(), forward.id(), &replies, io);
        }
        self.answer_of_node(&mut transaction, &address, (receipt, &stanza), replies, io);
        self.engine.finish(transaction, io);
    }

    /// Runs an evaluation that no requester waits for. A refusal is logged as `failure`, and gives `None`.
    pub(crate) fn change_node<T, E: Into<Refusal>>(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        origin: &Jid,
        failure: &str,
        io: &mut Io<'_>,
        change: impl FnOnce(&mut Evaluation<'_>) -> Result<T, E>,
    ) -> Option<T> {
        let outcome = self.at_node(transaction, address, origin, io, |node| change(node).map_err(E::into));
        outcome
            .inspect_err(|refusal| tracing::error!(?refusal, "{failure}"))
            .ok()
    }

    /// Runs an evaluation at a node, and adds its writes and effects to the transaction.
    pub(crate) fn at_node<T>(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        origin: &Jid,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        self.at_node_knowing(transaction, address, origin, &HashMap::new(), io, evaluate)
    }

    /// As [`Self::at_node`], with the relations of `origin` in the rosters that have been queried.
    fn at_node_knowing<T>(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        origin: &Jid,
        relations: &HashMap<BareJid, RosterRelation>,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let now = self.engine.stamp(io);
        let config = Arc::clone(self.engine.config());
        let rows = self.engine.rows(io);
        let pressure = |shard| self.engine.peers().pressure(shard, io.elapsed);
        let mut evaluation = Evaluation::new(origin, address, now, &config, relations, &rows);
        evaluation.pressure = &pressure;
        evaluation.feature_level = self.engine.feature_level();
        evaluation.rooted = self.pubsub.rooted.get(&address.service).copied();
        evaluation.directed_presence = self.pubsub.directed_presence.get(&address.service);
        evaluation.topic.topics = Some(&self.pubsub.topics);
        evaluation.topic.engine = Some(&*self.engine);
        evaluation.topic.watched = self.pubsub.topics.watches.is_active().then(Vec::new);
        evaluation.usage.topics = Some(&self.pubsub.topics);
        evaluation.usage.meter = Some(self.engine.meter());
        let answer = evaluate(&mut evaluation);
        let denial = evaluation.labels.denial.take();
        let invalid = std::mem::take(&mut evaluation.topic.invalid);
        if let Some(reason) = evaluation.strained {
            io.out.push(Output::Count(Event::Refused(reason.name())));
        }
        if !matches!(answer, Ok(_) | Err(Refusal::Partly(..))) {
            if let Err(Refusal::Error(error)) = &answer
                && let Some(quota) = heronry_broker_engine::quotas::Quota::of_error(error)
            {
                io.count_refusal(quota.refusal());
            }
            if let Some(refused) = invalid.last().filter(|it| it.is_refused) {
                self.engine
                    .record_invalid(origin.as_str(), address.entity(), refused, io);
            }
            if let Some(denial) = denial {
                self.engine
                    .record_refused(&Party::at(origin, None), address.entity(), &denial, io);
            }
            if matches!(answer, Err(Refusal::AskQuota)) {
                self.ask_for_place(address, &origin.to_bare(), io);
            }
            return answer;
        }
        let usage = evaluation.tracker().usage_outcome()?;
        let for_mqtt = evaluation.topic_outcome()?;
        if evaluation.changes_avatar() {
            self.engine
                .note_avatar(transaction, &address.service, evaluation.avatar_hash(), io);
        }
        let Evaluation { rows, effects, .. } = evaluation;
        transaction.writes.extend(rows.into_writes());
        self.pubsub.deadlines.note(evaluation.deadline);
        if evaluation.is_closing {
            self.begin_closing(transaction, address, leftover_key(self.engine.own_slot(), now.0));
        }
        for effect in effects {
            self.carry_out_for_node(transaction, effect, io);
        }
        if self.engine.shares_owners() && address.service.local().is_none() {
            self.engine.note_value(&topic_of(address));
        }
        for invalid in &invalid {
            self.engine
                .record_invalid(origin.as_str(), address.entity(), invalid, io);
        }
        self.usage_evaluated(&address.service, usage, io);
        self.topic_evaluated(transaction, address, for_mqtt, io);
        answer
    }

    fn carry_out_for_node(&mut self, transaction: &mut Transaction, effect: NodeEffect, io: &mut Io<'_>) {
        match effect {
            NodeEffect::Send(message) => self.engine.durably(transaction, Arc::new(message), io),
            // Older versions do not know this effect.
            NodeEffect::Durable(_, PubsubEffect::Grant { .. })
                if self.engine.feature_level() < heronry_broker_engine::levels::PEP => {}
            NodeEffect::Durable(shard, effect) => self.enqueue_pubsub_effect(transaction, shard, effect, io),
            NodeEffect::ReadAs(account) => {
                if self.engine.feature_level() < heronry_broker_engine::levels::FOLLOWED_OWNERS {
                    self.engine.widen(transaction, &account, io);
                }
                self.engine.request_delegation(transaction, &account, io);
            }
            NodeEffect::Exclude(shard, exclusion) => {
                self.engine
                    .enqueue_effect(transaction, shard, Durable::Exclusion(Box::new(exclusion)), io);
            }
            NodeEffect::Notify(mut notify, shards) => {
                self.assign_serial(&mut notify, io);
                let effect = PubsubEffect::Notify(notify);
                if let [shard] = shards[..] {
                    return self.enqueue_pubsub_effect(transaction, shard, effect, io);
                }
                let PubsubEffect::Notify(notify) = &effect else { return };
                let stamp = self.put_event(transaction, notify, io);
                let row = Durable::pubsub_bytes(&effect.encode_with_event(stamp));
                let effect = Arc::new(effect);
                for shard in shards {
                    let effect = Durable::Pubsub(Arc::clone(&effect));
                    self.engine.enqueue_durable(transaction, shard, effect, row.clone(), io);
                }
            }
            NodeEffect::NotifyContacts(notify, contacts, has_followers) => {
                self.send_to_contacts(transaction, &notify, contacts, has_followers, io);
            }
        }
    }

    /// Writes the message of a notification to one row for all outboxes, and returns its stamp.
    pub(super) fn put_event(&mut self, transaction: &mut Transaction, notify: &Notify, io: &Io<'_>) -> u64 {
        let stamp = self.engine.stamp(io).0;
        transaction.put_bytes(event_key(self.engine.own_slot(), stamp), notify.stanza.encode());
        stamp
    }

    /// Enqueues a durable effect for a shard, which may be this one.
    pub(super) fn enqueue_pubsub_effect(
        &mut self,
        transaction: &mut Transaction,
        shard: heronry_broker_engine::link::ShardId,
        effect: PubsubEffect,
        io: &mut Io<'_>,
    ) {
        let effect = Durable::Pubsub(Arc::new(effect));
        self.engine.enqueue_effect(transaction, shard, effect, io);
    }

    /// Enqueues a durable effect for the shard of the node that it is about.
    pub(super) fn enqueue_for_node(&mut self, transaction: &mut Transaction, effect: PubsubEffect, io: &mut Io<'_>) {
        let shard = self.engine.config().map.shard_of(effect.address().slot());
        self.enqueue_pubsub_effect(transaction, shard, effect, io);
    }

    /// The effect that an outbox row holds or refers to.
    pub(crate) fn pubsub_effect_in_row(&self, row: &Value, io: &Io<'_>) -> Option<Durable> {
        if let Some(effect) = Durable::mqtt_in(row) {
            return self.with_publication(effect, io);
        }
        let effect = Durable::pubsub_in(row)?;
        let rows = self.engine.rows(io);
        let event = |stamp| rows.row(&event_key(self.engine.own_slot(), stamp)).ok().flatten();
        let effect = PubsubEffect::decode_with_event(effect, event)?;
        Some(Durable::Pubsub(Arc::new(effect)))
    }

    /// Carries out a durable effect of pubsub in the transaction that notes it.
    pub(crate) fn pubsub_arrives(
        &mut self,
        transaction: &mut Transaction,
        effect: &Arc<PubsubEffect>,
        io: &mut Io<'_>,
    ) {
        match &**effect {
            PubsubEffect::Notify(_) | PubsubEffect::NotifyContacts { .. } => {
                let stamp = self.log_notification(transaction, effect, io);
                transaction.cause(PubsubTask::Notify(stamp, Arc::clone(effect)));
            }
            PubsubEffect::Follow {
                address,
                incarnation,
                jid,
                subid,
                row,
            } => {
                if !row.options.unwrap_or_default().digest {
                    let subscriber = subscriber_key(self.engine.own_slot(), address, *incarnation, jid, subid);
                    self.end_digest(&subscriber, io);
                }
                self.put_subscriber(transaction, address, *incarnation, jid, subid, row);
                self.note_grounds(transaction, (address, *incarnation), (jid, subid, Some(*row)), io);
            }
            PubsubEffect::Unfollow {
                address,
                incarnation,
                jid,
                subid,
            } => {
                let subscriber = subscriber_key(self.engine.own_slot(), address, *incarnation, jid, subid);
                self.forget_digest(transaction, &subscriber, io);
                self.delete_subscriber(transaction, address, *incarnation, jid, subid);
                self.note_grounds(transaction, (address, *incarnation), (jid, subid, None), io);
            }
            PubsubEffect::Grant {
                address,
                incarnation,
                owner,
                contact,
                roster_relation,
            } => self.put_grant(transaction, address, *incarnation, owner, contact, roster_relation, io),
            PubsubEffect::RelationChanged {
                address,
                incarnation,
                contact,
                roster_relation,
            } => {
                let failure = "a pubsub node cannot take what a roster says";
                self.change_node(transaction, address, &Jid::from(contact), failure, io, |node| {
                    node.relation_changed(*incarnation, contact, roster_relation)
                });
            }
            PubsubEffect::Attached { address, attached } => {
                let origin = Jid::from(&address.service);
                let failure = "a pubsub node cannot take what is attached";
                self.change_node(transaction, address, &origin, failure, io, |node| {
                    node.take_attached(attached)
                });
            }
            PubsubEffect::Rooted { address, incarnation } => {
                self.set_rooted(transaction, &address.service, *incarnation);
            }
            PubsubEffect::Quota { address, account, step } => {
                self.quota_step_arrives(transaction, address, account, *step, io);
            }
            PubsubEffect::CollectionNotice(notice) => {
                let origin = Jid::from(&notice.address.service);
                let failure = "a pubsub node cannot take what a relative tells it";
                self.change_node(transaction, &notice.address, &origin, failure, io, |node| {
                    node.take_collection_notice(notice)
                });
            }
            PubsubEffect::Report {
                address, jid, subid, ..
            } if subid == DIRECTED_PRESENCE => self.forget_directed_presence(transaction, &address.service, jid),
            PubsubEffect::Report {
                address,
                incarnation,
                jid,
                subid,
                finding,
            } => {
                let failure = "a pubsub node cannot take what is reported to it";
                self.change_node(transaction, address, jid, failure, io, |node| {
                    node.hear(*incarnation, jid, subid, *finding)
                });
            }
        }
    }
}

/// Whether a list of nodes, affiliations or subscriptions is empty.
fn names_no_node(list: &Element) -> bool {
    let entries = list
        .children()
        .flat_map(|child| [child].into_iter().chain(child.children()));
    entries.filter_map(|entry| entry.attr("node")).next().is_none()
}

/// The sender of a stanza and the service that it is for.
fn addresses(stanza: &Stanza) -> Option<(Jid, BareJid)> {
    Some((stanza.from.clone()?, stanza.to.as_ref()?.to_bare()))
}

/// Evaluates a stanza at a node.
pub(super) fn evaluate(
    evaluation: &mut Evaluation<'_>,
    stanza: &Stanza,
    query: Option<&Element>,
) -> Result<Option<Element>, Refusal> {
    evaluation.note_label(stanza);
    match stanza.kind {
        Kind::Iq(type_ @ (IqType::Get | IqType::Set)) => {
            let query = query.ok_or_else(StanzaError::bad_request)?;
            if is_get_pending(query) {
                return evaluation.ask_again().map(|_| Some(pending_asked()));
            }
            if chaining::is_command(query) {
                return evaluation.chain(query);
            }
            let action = Action::parse(type_, query, evaluation.limits())?;
            evaluation.request(action)
        }
        Kind::Message(_) if stanza.kind.is_error() => {
            let error = stanza.stanza_error().unwrap_or_else(StanzaError::undefined_condition);
            evaluation.came_back(&error)?;
            Ok(None)
        }
        Kind::Message(_) if chaining::subscriber(evaluation.config, stanza).is_some() => evaluation.repeat(stanza),
        Kind::Message(_) => match Verdict::of(stanza) {
            Some(verdict) => evaluation.judge(&verdict),
            None => Ok(None),
        },
        Kind::Presence(_) | Kind::Iq(IqType::Result | IqType::Error) => Ok(None),
    }
}

/// The order of a node's many items, while a scan reads it.
#[derive(Debug)]
pub struct ItemOrder {
    address: NodeAddress,
    reading: OrderReading,
}

impl Subject for ItemOrder {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        self.reading.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, _: &mut Io<'_>) {
        engine.defer(PubsubTask::Ordered(Box::new((receipt, request, *self))));
    }
}

impl Subject for Listing {
    fn read_slice(&mut self, rows: &dyn Rows) -> Result<bool, StanzaError> {
        self.read(rows)
    }

    fn end(self: Box<Self>, engine: &mut Engine, receipt: Receipt, request: Forward, _: &mut Io<'_>) {
        engine.defer(PubsubTask::Listed(Box::new((receipt, request, *self))));
    }
}

/// The incident of a refused request about a topic. A refused subscription or publish is one whatever its error, except
/// that of a gateway, which goes on to create a missing node.
#[cold]
fn incident_of(request: &Stanza, topic: &str, error: &StanzaError) -> Option<Incident> {
    let resource = request.from.as_ref().and_then(Jid::resource).unwrap_or_default();
    let is_for_messages =
        |query: Element| query.child("subscribe", NS).is_some() || query.child("publish", NS).is_some();
    if matches!(Protocol::of_resource(resource), Protocol::Xmpp) && request.payload_element().is_ok_and(is_for_messages)
    {
        return Some(Incident::of_any_service_error(topic, error));
    }
    Incident::of_service_error(topic, error)
}
