//! Publishing: a topic takes a client's message as an item of its node, and tells the client's shard where it goes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::access::Access;
use crate::payload::NewItem;
use crate::{PubsubService, Refusal, Waiver};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};
use heronry_broker_engine::engine::{Io, Loss, Pressure, RefusalReason, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Publish, Reply, Returned, Routing, account_of, session_id};
use heronry_broker_engine::link::mqtt::{FRAMES_MAX, LABEL_DENIED, reason_of};
use heronry_broker_engine::link::{FrameId, ShardId};
use heronry_broker_engine::policy::LabelDenial;
use heronry_mqtt::Reason;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::Verbatim;

/// With so many publishes waiting for a topic, those with QoS 0 that no connection waits for are dropped.
const UNANSWERED_MAX: usize = 1024;

/// A publish that waits until its topic's subscribers have caught up, or its rights have been applied to all of them.
#[derive(Debug)]
pub(super) struct Parked {
    from: ShardId,
    call: u64,
    pub(super) publish: Publish,
    since: Duration,
}

/// How a node evaluates a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Unless subscribers are too far behind.
    Normal,
    /// As `Normal`, and nothing is kept of it.
    Trial,
    /// It has passed its trial, and only sets the retained value.
    Retain,
    /// However far behind subscribers are, and without these checks.
    Accepted(Waiver),
    /// It was delivered at this time, and only becomes an item.
    Delivered(Timestamp),
}

/// The rights at a topic that has taken a message, and its stamp; `None` if the message needs no [`Routing`].
type Taken = Option<(Arc<Access>, u64)>;

impl PubsubService<'_> {
    /// A message from a session of `from`, which waits for a reply unless `call` is 0.
    pub fn topic_takes(&mut self, from: ShardId, call: u64, publish: Publish, io: &mut Io<'_>) {
        if let Some(access) = self.unstored_access(&publish, io) {
            return self.pass_on(from, call, publish, &access, io);
        }
        let parked = Parked {
            from,
            call,
            publish,
            since: io.elapsed,
        };
        if !self.pubsub.topics.parked.contains_key(&parked.publish.topic) && self.try_to_publish(&parked, io) {
            return;
        }
        let topic = parked.publish.topic.clone();
        let waiting = self.pubsub.topics.parked.entry(topic).or_default();
        if call == 0 && waiting.len() >= UNANSWERED_MAX {
            let (publisher, topic) = (&parked.publish.publisher, &parked.publish.message.topic);
            io.report(Incident::of_overload(
                publisher,
                topic,
                "too many messages wait for the topic",
            ));
            return io.count_refusal(RefusalReason::OutboxFull);
        }
        waiting.push_back(parked);
    }

    /// Precedes a request to a node: if its last message had QoS 0, that becomes an item first, so that a read sees the
    /// latest value.
    pub(crate) fn store_last_message(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        if let Some((publish, at)) = self.pubsub.topics.cache.take_unstored(address.entity()) {
            let mut transaction = Transaction::of_node(address);
            let (here, mode) = (self.engine.id(), Mode::Delivered(at));
            // A node that has changed since may refuse it.
            self.evaluate_message(&mut transaction, address, (here, &publish), mode, io)
                .ok();
            self.engine.finish(transaction, io);
        }
    }

    /// Returns whether the publish is answered; otherwise it has to wait.
    fn try_to_publish(&mut self, parked: &Parked, io: &mut Io<'_>) -> bool {
        let (from, publish) = (parked.from, &parked.publish);
        let Some(address) = NodeAddress::of_entity(&publish.topic) else {
            return true;
        };
        if self.pubsub.is_closing(&address) || self.engine.is_departing(account_of(&publish.publisher)) {
            return false;
        }
        let mut transaction = Transaction::of_node(&address);
        let taken = match publish.message.qos {
            2 => self.promise_item(&mut transaction, &address, (from, publish), io),
            _ => self.store_once(&mut transaction, &address, (from, publish), io),
        };
        let mut reply = Reply::of(taken.as_ref().err().copied().unwrap_or(Reason::SUCCESS));
        match taken {
            Err(Reason::SERVER_BUSY) => return false,
            Ok(Some((access, at))) if parked.call != 0 => {
                let (routing, is_stored_later) = (self.routing(publish, &access, at, io), publish.message.qos == 2);
                reply.routing = Some(Routing {
                    is_stored_later,
                    ..routing
                });
            }
            _ => {}
        }
        if parked.call != 0 {
            transaction.cause(PeerBody::Reply(reply).to(from, parked.call));
        }
        self.engine.finish(transaction, io);
        true
    }

    /// Finds out whether the node takes a message with QoS 2, and sets its retained value.
    fn promise_item(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        sent: (ShardId, &Publish),
        io: &mut Io<'_>,
    ) -> Result<Taken, Reason> {
        let taken = self.evaluate_message(transaction, address, sent, Mode::Trial, io)?;
        match sent.1.is_sequenced && sent.1.message.retain {
            true => self.evaluate_message(transaction, address, sent, Mode::Retain, io),
            false => Ok(taken),
        }
    }

    /// Stores a message with QoS 0 or 1, unless it is the repeat of one that is stored.
    fn store_once(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        (from, publish): (ShardId, &Publish),
        io: &mut Io<'_>,
    ) -> Result<Taken, Reason> {
        let first = publish.first_shard.map_or(from, |first| ShardId(first as u16));
        let (topic, session, frame) = (&publish.topic, session_id(first, publish.connection), publish.frame);
        // A leader that has not heard of the level yet may repeat what its predecessor had to deliver.
        let is_outdated =
            !publish.is_sequenced && self.engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER;
        if publish.repeat && !is_outdated && self.engine.executed(topic, session, frame, io).is_some() {
            // QoS 0 may have been delivered.
            if !publish.is_sequenced || publish.message.qos == 0 {
                return Ok(None);
            }
            if let Some(access) = self.stored_access(topic, account_of(&publish.publisher), io) {
                return Ok(Some((access, self.engine.stamp(io).0)));
            }
        }
        let taken = self.evaluate_message(transaction, address, (from, publish), Mode::Normal, io)?;
        // A lone node has no failover that a connection survives.
        if !transaction.writes.is_empty() && !self.engine.is_alone() && !publish.message.is_volatile() {
            let settled = frame.saturating_sub(FRAMES_MAX as u64);
            let id = FrameId {
                session,
                frame,
                settled,
            };
            self.engine.note_executed(transaction, topic, id, &[], io);
        }
        Ok(taken)
    }

    /// A will that needs no screening or has passed it, or a message with QoS 2, from a session of `from`.
    pub(super) fn take_durably(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        publish: Publish,
        io: &mut Io<'_>,
    ) {
        let is_will = publish.is_will();
        if is_will && let Some(waiting) = self.pubsub.topics.parked.get_mut(&publish.topic) {
            // They are of the connection that has ended, were never acknowledged, and would follow its will.
            waiting.retain(|parked| parked.publish.publisher != publish.publisher);
        }
        let mode = Mode::Accepted(if is_will { Waiver::Room } else { Waiver::All });
        let taken = NodeAddress::of_entity(&publish.topic).map_or(Ok(None), |address| {
            self.evaluate_message(transaction, &address, (from, &publish), mode, io)
        });
        if is_will && publish.is_sequenced {
            let routing = taken
                .ok()
                .flatten()
                .map(|(access, at)| self.routing(&publish, &access, at, io));
            self.return_will(
                transaction,
                from,
                Returned::new(publish, routing.unwrap_or_default()),
                io,
            );
        } else if taken.is_err() && !is_will {
            self.engine.count_loss(Loss::MqttTopicReplaced, &publish.topic, 1, io);
        }
    }

    /// Publishes a message from a session of `from` as an item.
    ///
    /// # Errors
    /// The node's refusal. *Server busy* means that subscribers are too far behind, or that a quota is being asked.
    fn evaluate_message(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        (from, publish): (ShardId, &Publish),
        mode: Mode,
        io: &mut Io<'_>,
    ) -> Result<Taken, Reason> {
        let origin = Jid::parse(&publish.publisher).map_err(|_| Reason::NOT_AUTHORIZED)?;
        let item = NewItem {
            id: None,
            payload: Some(Verbatim::known(&publish.message.to_xml())),
        };
        let needs_routing = publish.is_sequenced && publish.at.is_none() && !matches!(mode, Mode::Delivered(_));
        let cached = self.pubsub.topics.cache.current(&publish.topic, self.engine);
        let (mut taken, mut is_strained) = (None, false);
        let answer = self.at_node(transaction, address, &origin, io, |evaluation| {
            evaluation.topic.source = Some(publish.message.clone());
            evaluation.topic.is_checked = true;
            if publish.is_sequenced {
                let topic = &mut evaluation.topic;
                (topic.topics, topic.sequencer, topic.retained_at) = (None, Some(from), publish.at);
            } else {
                // Only dead letters come this way in the name of the operator.
                evaluation.topic.is_second_hand = evaluation.config.is_operator(evaluation.origin);
            }
            match mode {
                Mode::Accepted(waiver) => (evaluation.pressure, evaluation.waiver) = (&|_| Pressure::default(), waiver),
                Mode::Delivered(at) => {
                    (evaluation.now, evaluation.topic.topics, evaluation.topic.watched) = (at, None, None);
                }
                Mode::Normal | Mode::Trial | Mode::Retain => {}
            }
            let answer = match mode {
                Mode::Retain => evaluation.retain_ahead(&item, &publish.message),
                _ => evaluation.publish_items(&[item], None).map(drop),
            };
            is_strained = evaluation.strained.take().is_some();
            answer?;
            let access = needs_routing.then(|| evaluation.access_now(cached)).transpose()?;
            taken = Some(access.map(|access| (access, evaluation.now.0)));
            match mode {
                // Nothing is kept of an evaluation that fails.
                Mode::Trial => Err(StanzaError::undefined_condition().into()),
                _ => Ok(()),
            }
        });
        match (answer, taken) {
            (Ok(()), taken) => {
                let taken = taken.flatten();
                if let Some((access, _)) = &taken {
                    self.pubsub.topics.cache.add(&publish.topic, access, self.engine);
                }
                Ok(taken)
            }
            (Err(_), Some(taken)) if mode == Mode::Trial => Ok(taken),
            (Err(Refusal::AskQuota), _) => Err(Reason::SERVER_BUSY),
            (Err(_), _) if is_strained => Err(Reason::SERVER_BUSY),
            // That is recorded already.
            (Err(Refusal::Error(error)), _) if LabelDenial::has_caused(&error) => Err(LABEL_DENIED),
            (Err(refusal), _) => {
                io.count_refusal(RefusalReason::MqttPublish);
                let incident = match &refusal {
                    Refusal::Error(error) => Incident::new(IncidentKind::Refusal, Cause::of_stanza_error(error))
                        .with_detail(error.text.as_deref().unwrap_or_else(|| error.condition.name())),
                    _ => Incident::new(IncidentKind::Refusal, Cause::NotAuthorized),
                };
                io.report(incident.of(&publish.publisher).about(&publish.message.topic));
                Err(match refusal {
                    Refusal::Error(error) => reason_of(&error),
                    _ => Reason::NOT_AUTHORIZED,
                })
            }
        }
    }

    /// Tries the parked publishes of all topics again.
    pub(crate) fn retry_parked_publishes(&mut self, io: &mut Io<'_>) {
        let mut topics = std::mem::take(&mut self.pubsub.topics.parked);
        topics.retain(|_, waiting| self.retry_in_order(waiting, io));
        self.pubsub.topics.parked = topics;
    }

    /// Tries the parked publishes of one topic again.
    pub(super) fn retry_parked_at(&mut self, topic: &str, io: &mut Io<'_>) {
        if let Some((topic, mut waiting)) = self.pubsub.topics.parked.remove_entry(topic)
            && self.retry_in_order(&mut waiting, io)
        {
            self.pubsub.topics.parked.insert(topic, waiting);
        }
    }

    /// Returns whether some still wait. One that is older than the longest wait has been refused by its session's
    /// shard.
    fn retry_in_order(&mut self, waiting: &mut VecDeque<Parked>, io: &mut Io<'_>) -> bool {
        let longest = match self.engine.has_long_waits() {
            true => io.elapsed,
            false => self.engine.config().limits.forward_timeout_max(),
        };
        let oldest = io.elapsed.saturating_sub(longest);
        while waiting
            .pop_front_if(|parked| parked.since < oldest || self.try_to_publish(parked, io))
            .is_some()
        {}
        !waiting.is_empty()
    }
}
