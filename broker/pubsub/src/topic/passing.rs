//! Passing: a topic takes a message without an evaluation of its node, and writes nothing.

use std::collections::HashMap;
use std::sync::Arc;

use super::Topics;
use super::access::Access;
use crate::{Evaluation, PubsubService, attachments};
use heronry_broker_engine::browse::Publication;
use heronry_broker_engine::engine::rights::{Facts, Party, Target, may_write};
use heronry_broker_engine::engine::{Config, Engine, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Publish, Reply, account_of, transaction_of_topic};
use heronry_broker_engine::policy::Bounds;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;

/// Bytes that `<payload/>` adds to a text.
const ELEMENT_BYTES: usize = "<payload xmlns='urn:heronry:payload:0'></payload>".len();

impl PubsubService<'_> {
    /// The rights at the topic, if the message needs no evaluation by its node.
    pub(super) fn unstored_access(&mut self, publish: &Publish, io: &Io<'_>) -> Option<Arc<Access>> {
        let (topic, account, message) = (&publish.topic, account_of(&publish.publisher), &publish.message);
        let topics = &self.pubsub.topics;
        if !may_be_unstored(publish, self.engine.config()) || !topics.may_pass_on(self.engine, topic, account) {
            return None;
        }
        let access = match topics.cache.current(topic, self.engine) {
            Some(access) => access,
            None => self.read_access(topic, account, io)?,
        };
        passes(&access, account, message, self.engine).then_some(access)
    }

    /// The rights at a topic that has a node. They are cached from now on.
    pub(super) fn stored_access(&mut self, topic: &str, account: &str, io: &Io<'_>) -> Option<Arc<Access>> {
        let cached = self.pubsub.topics.cache.current(topic, self.engine);
        let access = cached.or_else(|| self.read_access(topic, account, io));
        access.filter(|access| !access.is_unwritten)
    }

    /// Reads and caches the rights at a topic that has a node, or that needs none for a publish of this account.
    fn read_access(&mut self, topic: &str, account: &str, io: &Io<'_>) -> Option<Arc<Access>> {
        let access = self.look_at_topic(topic, account, io, |evaluation| {
            if attachments::is_reserved(&evaluation.address.node) {
                return None;
            }
            let access = match evaluation.node_if_any().ok()? {
                Some(node) => evaluation.topic_access(&node),
                None => evaluation
                    .unwritten_access(&evaluation.unwritten_node().filter(|_| evaluation.may_create_by_use())?),
            };
            access.ok().map(Arc::new)
        })?;
        self.pubsub.topics.cache.add(topic, &access, self.engine);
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

    /// Routes a message without a write, and keeps it as the topic's last value unless that keeps nothing.
    pub(super) fn pass_on(&mut self, from: ShardId, call: u64, mut publish: Publish, access: &Access, io: &mut Io<'_>) {
        publish
            .message
            .label_by_default(access.labels.as_ref().and_then(Bounds::default_name));
        let is_settled = self.engine.is_settled(&publish.topic);
        let mut transaction = match is_settled {
            true => Transaction::of_shard(),
            false => transaction_of_topic(&publish.topic),
        };
        let (at, mut reply) = (self.engine.stamp(io), Reply::of(Reason::SUCCESS));
        self.pubsub.topics.usage.passed(&publish.topic, &access.last_passed, at);
        if self.pubsub.topics.watches.is_active() {
            let publication = || Publication::of_message(&publish.message, &publish.publisher, at.0);
            self.pubsub.topics.watches.published(&publish.topic, publication);
        }
        if !publish.is_sequenced {
            let routing = self.routing(&publish, access, at.0, io);
            self.send_routed(&mut transaction, publish.clone(), routing, io);
        } else if call != 0 {
            reply.routing = Some(self.routing(&publish, access, at.0, io));
            if publish.wants_lease && is_settled {
                reply.lease = self.lend(from, &publish.topic, access, io);
            }
        } else {
            self.cache_routes(&publish.topic, io);
        }
        if call != 0 {
            transaction.cause(PeerBody::Reply(reply).to(from, call));
        }
        if is_settled {
            self.engine.defer_all(transaction.effects);
        } else {
            self.engine.finish(transaction, io);
        }
        if !access.keeps_nothing {
            self.engine.note_value(&publish.topic);
            let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
            self.pubsub.topics.cache.set_unstored(publish, at, bytes_max);
        }
    }
}

impl Topics {
    fn may_pass_on(&self, engine: &Engine, topic: &str, account: &str) -> bool {
        !self.parked.contains_key(topic) && !engine.is_departing(account)
    }

    /// As [`PubsubService::unstored_access`], for QoS 0 only and without reading a row.
    pub fn cached_access(&self, engine: &Engine, topic: &str, client: &str, message: &Message) -> Option<Arc<Access>> {
        let account = account_of(client);
        if !message.is_volatile()
            || !self.may_pass_on(engine, topic, account)
            || !self.routes.are_cached(topic, true, engine)
        {
            return None;
        }
        let access = self.cache.current(topic, engine);
        access.filter(|access| passes(access, account, message, engine))
    }
}

/// Whether some topic could take a message without a write. Only the publisher's shard can make QoS 1 and 2 durable
/// without the topic, and only a policy allows that.
pub(super) fn may_be_unstored(publish: &Publish, config: &Config) -> bool {
    publish.message.is_volatile() || (publish.is_sequenced && !publish.message.retain && !config.policies.is_empty())
}

/// Whether a topic takes an account's message, which is not retained, without an evaluation.
pub(super) fn passes(access: &Access, account: &str, message: &Message, engine: &Engine) -> bool {
    let bytes = message.payload.len() + message.properties.len() + ELEMENT_BYTES;
    let (facts, publisher) = (Facts::without_rows(engine.config()), Party::named(account, None));
    let may_write = |target: &Target<'_>| may_write(&facts, &publisher, message, target).is_ok();
    let takes_label = |bounds: &Bounds| {
        let label = bounds.label_for(bounds.catalogue.level_of(message));
        may_write(&Target::Copy(label.as_ref(), &bounds.clearance))
    };
    (message.qos == 0 || access.keeps_nothing)
        && access.volatile_bytes_max.is_some_and(|max| bytes <= max)
        && may_write(&Target::Publishers(&access.publishers))
        && access.labels.as_ref().is_none_or(takes_label)
        // An administrator would make a topic of their own, with other readers.
        && !(access.is_unwritten && access.publishers.is_of_others(account))
}
