//! Passing: a topic takes a message without an evaluation of its node, and writes nothing.

use std::collections::HashMap;
use std::sync::Arc;

use super::Topics;
use super::access::Access;
use super::peer::{PeerBody, Publish, Reply, account_of, transaction_of_topic};
use crate::engine::{Engine, Io, Transaction};
use crate::link::ShardId;
use crate::link::mqtt::Message;
use crate::pubsub::{Evaluation, NodeAddress, PubsubService, attachments};
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;

/// Bytes that `<payload/>` adds to a text.
const ELEMENT_BYTES: usize = "<payload xmlns='urn:heronry:payload:0'></payload>".len();

impl PubsubService<'_> {
    /// The rights at the topic, if the message needs no evaluation by its node.
    pub(super) fn unstored_access(&mut self, publish: &Publish, io: &Io<'_>) -> Option<Arc<Access>> {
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
        self.stored_access(topic, account, io)?;
        self.pubsub.topics.cached_access(self.engine, topic, publisher, message)
    }

    /// The rights at a topic that has a node. They are cached from now on.
    pub(super) fn stored_access(&mut self, topic: &str, account: &str, io: &Io<'_>) -> Option<Arc<Access>> {
        if let Some(access) = self.pubsub.topics.cache.access(topic) {
            return Some(access);
        }
        let access = self.look_at_topic(topic, account, io, |evaluation| {
            let is_reserved = attachments::is_reserved(&evaluation.address.node);
            let node = evaluation.node().ok().filter(|_| !is_reserved)?;
            evaluation.topic_access(&node).ok().map(Arc::new)
        })?;
        let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
        self.pubsub.topics.cache.add(topic, &access, bytes_max);
        Some(access)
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

    /// Routes a message without a write, and keeps it as the topic's last value.
    pub(super) fn pass_on(&mut self, from: ShardId, call: u64, publish: Publish, access: &Access, io: &mut Io<'_>) {
        let is_settled = self.engine.is_settled(&publish.topic);
        let mut transaction = match is_settled {
            true => Transaction::of_shard(),
            false => transaction_of_topic(&publish.topic),
        };
        let (at, mut reply) = (self.engine.stamp(io), Reply::of(Reason::SUCCESS));
        let routing = self.routing(&publish, access, at.0, io);
        match publish.is_sequenced {
            true => reply.routing = Some(routing),
            false => self.send_routed(&mut transaction, publish.clone(), routing, io),
        }
        if call != 0 {
            transaction.cause(PeerBody::Reply(reply).to(from, call));
        }
        if is_settled {
            self.engine.defer_all(transaction.effects);
        } else {
            self.engine.finish(transaction, io);
        }
        let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
        self.pubsub.topics.cache.set_unstored(publish, at, bytes_max);
    }
}

impl Topics {
    fn may_pass_on(&self, engine: &Engine, topic: &str, account: &str, message: &Message) -> bool {
        message.is_volatile() && !self.parked.contains_key(topic) && !engine.is_departing(account)
    }

    /// As [`PubsubService::unstored_access`], without reading a row.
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
