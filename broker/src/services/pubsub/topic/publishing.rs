//! Publishing: a topic takes a client's message, as an item of its node or, with QoS 0, without a row.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::Topics;
use super::access::Access;
use crate::engine::{Engine, Io, Loss, Pressure, RefusalReason, Transaction};
use crate::link::mqtt::{FRAMES_MAX, Message, reason_of};
use crate::link::{FrameId, ShardId};
use crate::pubsub::payload::NewItem;
use crate::pubsub::topic::peer::{PeerBody, Publication, Publish, Reply, account_of, session_id, transaction_of_topic};
use crate::pubsub::{Evaluation, NodeAddress, PubsubService, Refusal, Waiver, attachments};
use heronry_mqtt::Reason;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xml::Verbatim;

/// Bytes that `<payload/>` adds to a text.
const ELEMENT_BYTES: usize = "<payload xmlns='urn:heronry:payload:0'></payload>".len();

/// With so many publishes waiting for a topic, those with QoS 0 that no connection waits for are dropped.
const UNANSWERED_MAX: usize = 1024;

/// A publish that waits until its topic's subscribers have caught up, or its rights have been applied to all of them.
#[derive(Debug)]
pub(super) struct Parked {
    from: ShardId,
    call: u64,
    publish: Publish,
    since: Duration,
}

/// How a node evaluates a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Unless subscribers are too far behind.
    Normal,
    /// As `Normal`, and nothing is kept of it.
    Trial,
    /// However far behind subscribers are, and without these checks.
    Accepted(Waiver),
    /// It was delivered at this time, and only becomes an item.
    Delivered(Timestamp),
}

impl PubsubService<'_> {
    /// A message from a session of `from`, which waits for a reply unless `call` is 0.
    pub(crate) fn topic_takes(&mut self, from: ShardId, call: u64, publish: Publish, io: &mut Io<'_>) {
        if let Some(access) = self.volatile_access(&publish, io) {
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
            return io.count_refusal(RefusalReason::OutboxFull);
        }
        waiting.push_back(parked);
    }

    /// The rights at the topic, if the message needs no evaluation by its node.
    fn volatile_access(&mut self, publish: &Publish, io: &Io<'_>) -> Option<Arc<Access>> {
        let (topic, publisher, message) = (&publish.topic, &publish.publisher, &publish.message);
        if let Some(access) = self.pubsub.topics.cached_access(self.engine, topic, publisher, message) {
            return Some(access);
        }
        let account = account_of(publisher);
        if !self.pubsub.topics.may_pass_on(self.engine, topic, account, message)
            || self.pubsub.topics.cache.access(topic).is_some()
        {
            return None;
        }
        let access = self.look_at_topic(topic, account, io, |evaluation| {
            let is_reserved = attachments::is_reserved(&evaluation.address.node);
            let node = evaluation.node().ok().filter(|_| !is_reserved)?;
            evaluation.topic_access(&node).ok().map(Arc::new)
        })?;
        let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
        self.pubsub.topics.cache.add(topic, &access, bytes_max);
        self.pubsub.topics.cached_access(self.engine, topic, publisher, message)
    }

    /// Reads rows of a topic's node on behalf of an account.
    pub(super) fn look_at_topic<T>(
        &self,
        topic: &str,
        account: &str,
        io: &Io<'_>,
        look: impl FnOnce(&Evaluation<'_>) -> Option<T>,
    ) -> Option<T> {
        let (address, origin) = (NodeAddress::of_entity(topic)?, Jid::parse(account).ok()?);
        let (relations, rows) = (HashMap::new(), self.engine.rows(io));
        let mut evaluation = Evaluation::new(&origin, &address, io.now, self.engine.config(), &relations, &rows);
        evaluation.feature_level = self.engine.feature_level();
        look(&evaluation)
    }

    /// QoS 0 without a write.
    fn pass_on(&mut self, from: ShardId, call: u64, publish: Publish, access: &Access, io: &mut Io<'_>) {
        let mut publication = Publication {
            topic: publish.topic,
            publisher: publish.publisher,
            messages: vec![publish.message],
        };
        let is_settled = self.engine.is_settled(&publication.topic);
        let mut transaction = match is_settled {
            true => Transaction::of_shard(),
            false => transaction_of_topic(&publication.topic),
        };
        self.route_publication(&mut transaction, &publication, access, io);
        reply(&mut transaction, from, call, Reason::SUCCESS);
        if is_settled {
            self.engine.defer_all(transaction.effects);
        } else {
            self.engine.finish(transaction, io);
        }
        let publish = Publish {
            topic: publication.topic,
            publisher: publication.publisher,
            message: publication.messages.pop().unwrap_or_default(),
            ..publish
        };
        let at = self.engine.stamp(io);
        let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
        self.pubsub.topics.cache.set_unstored(publish, at, bytes_max);
    }

    /// Precedes a request to a node: if its last message had QoS 0, that becomes an item first, so that a read sees the
    /// latest value.
    pub(crate) fn store_last_message(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        if let Some((publish, at)) = self.pubsub.topics.cache.take_unstored(address.entity()) {
            let mut transaction = Transaction::of_node(address);
            self.evaluate_message(&mut transaction, address, &publish, Mode::Delivered(at), io);
            self.engine.finish(transaction, io);
        }
    }

    /// Returns whether the publish is answered; otherwise it has to wait.
    fn try_to_publish(&mut self, parked: &Parked, io: &mut Io<'_>) -> bool {
        let (from, call, publish) = (parked.from, parked.call, &parked.publish);
        let Some(address) = NodeAddress::of_entity(&publish.topic) else {
            return true;
        };
        if self.pubsub.is_closing(&address) || self.engine.is_departing(account_of(&publish.publisher)) {
            return false;
        }
        let mut transaction = Transaction::of_node(&address);
        let (session, frame) = (session_id(from, publish.connection), publish.frame);
        let mut reason = Reason::SUCCESS;
        if !publish.repeat || self.engine.executed(&publish.topic, session, frame, io).is_none() {
            let is_trial = publish.message.qos == 2;
            let mode = if is_trial { Mode::Trial } else { Mode::Normal };
            reason = self.evaluate_message(&mut transaction, &address, publish, mode, io);
        }
        if reason == Reason::SERVER_BUSY {
            return false;
        }
        // A lone node has no failover that a connection survives.
        if !transaction.writes.is_empty() && !self.engine.is_alone() && !publish.message.is_volatile() {
            let settled = frame.saturating_sub(FRAMES_MAX as u64);
            let id = FrameId {
                session,
                frame,
                settled,
            };
            self.engine.note_executed(&mut transaction, &publish.topic, id, &[], io);
        }
        reply(&mut transaction, from, call, reason);
        self.engine.finish(transaction, io);
        true
    }

    /// A will, or a message with QoS 2.
    pub(crate) fn topic_takes_durably(&mut self, transaction: &mut Transaction, publish: &Publish, io: &mut Io<'_>) {
        let Some(address) = NodeAddress::of_entity(&publish.topic) else {
            return;
        };
        if publish.is_will()
            && let Some(waiting) = self.pubsub.topics.parked.get_mut(&publish.topic)
        {
            // They are of the connection that has ended, were never acknowledged, and would follow its will.
            waiting.retain(|parked| parked.publish.publisher != publish.publisher);
        }
        let waiver = if publish.is_will() { Waiver::Room } else { Waiver::All };
        let reason = self.evaluate_message(transaction, &address, publish, Mode::Accepted(waiver), io);
        if reason.is_error() && !publish.is_will() {
            self.engine.count_loss(Loss::MqttTopicReplaced, &publish.topic, 1, io);
        }
    }

    /// Publishes a message as an item. *Server busy* means that subscribers are too far behind.
    fn evaluate_message(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        publish: &Publish,
        mode: Mode,
        io: &mut Io<'_>,
    ) -> Reason {
        let Ok(origin) = Jid::parse(&publish.publisher) else {
            return Reason::NOT_AUTHORIZED;
        };
        let item = NewItem {
            id: None,
            payload: Some(Verbatim::known(&publish.message.to_xml())),
        };
        let mut verdict = None;
        let answer = self.at_node(transaction, address, &origin, io, |evaluation| {
            evaluation.topic.source = Some(publish.message.clone());
            match mode {
                Mode::Accepted(waiver) => (evaluation.pressure, evaluation.waiver) = (&|_| Pressure::default(), waiver),
                Mode::Delivered(at) => (evaluation.now, evaluation.topic.topics) = (at, None),
                Mode::Normal | Mode::Trial => {}
            }
            let answer = evaluation.publish(&[item], None);
            if mode == Mode::Trial && answer.is_ok() {
                verdict = Some(Reason::SUCCESS);
                // Nothing is kept of an evaluation that fails.
                return Err(StanzaError::undefined_condition().into());
            }
            verdict = evaluation.strained.take().map(|_| Reason::SERVER_BUSY);
            answer
        });
        verdict.unwrap_or_else(|| {
            let Err(refusal) = answer else { return Reason::SUCCESS };
            io.count_refusal(RefusalReason::MqttPublish);
            match refusal {
                Refusal::Error(error) => reason_of(&error),
                _ => Reason::NOT_AUTHORIZED,
            }
        })
    }

    /// Tries the parked publishes again. One that is older than `forward_timeout` has been refused by its session's
    /// shard.
    pub(crate) fn retry_parked_publishes(&mut self, io: &mut Io<'_>) {
        let oldest = io.elapsed.saturating_sub(self.engine.config().limits.forward_timeout);
        let mut topics = std::mem::take(&mut self.pubsub.topics.parked);
        topics.retain(|_, waiting| {
            while waiting
                .pop_front_if(|parked| parked.since < oldest || self.try_to_publish(parked, io))
                .is_some()
            {}
            !waiting.is_empty()
        });
        self.pubsub.topics.parked = topics;
    }
}

fn reply(transaction: &mut Transaction, to: ShardId, call: u64, reason: Reason) {
    if call != 0 {
        transaction.cause(PeerBody::Reply(Reply::of(reason)).to(to, call));
    }
}

impl Topics {
    fn may_pass_on(&self, engine: &Engine, topic: &str, account: &str, message: &Message) -> bool {
        message.is_volatile() && !self.parked.contains_key(topic) && !engine.is_departing(account)
    }

    /// As [`PubsubService::volatile_access`], without reading a row.
    pub(crate) fn cached_access(
        &self,
        engine: &Engine,
        topic: &str,
        client: &str,
        message: &Message,
    ) -> Option<Arc<Access>> {
        let account = account_of(client);
        if !self.may_pass_on(engine, topic, account, message) {
            return None;
        }
        let access = self.cache.access(topic)?;
        let fits = message.payload.len() + message.properties.len() + ELEMENT_BYTES <= access.volatile_bytes_max?;
        (fits && access.publishers.contains(account, engine.config())).then_some(access)
    }
}
