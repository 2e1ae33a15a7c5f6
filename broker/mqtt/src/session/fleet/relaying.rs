//! Messages between members and JIDs. Both directions pass the account's shard, which has its block list and decides
//! whether a message is stored.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;

use super::super::messages::Sent;
use super::super::payloads::BATCH_BYTES;
use super::super::things;
use crate::MqttService;
use crate::rows::{client_key, split_key};
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Effect, Gathering, Io, Loss, RefusalReason, Transaction};
use heronry_broker_engine::link::mqtt::fleet::{Listens, News, Report};
use heronry_broker_engine::link::mqtt::{Message, Options};
use heronry_broker_engine::link::{Forward, ShardId};
use heronry_broker_engine::tables::Table;
use heronry_mqtt::topic;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// Subscriptions of members that are looked at for a message with QoS 0. If there are more, all hosts get it.
const LISTENERS_MAX: usize = 512;

impl MqttService<'_> {
    /// The other shard that has to know of a client's subscription to this filter, if any.
    pub(in super::super) fn relay_for(&self, name: &str, filter: &str) -> Option<ShardId> {
        let is_relayed = filter.starts_with("$xmpp/") || things::awaits(self.engine, name, filter);
        is_relayed.then(|| self.home_of(name)).flatten()
    }

    /// Reports a hosted client's subscription to messages from JIDs or for a thing, or its end.
    pub(in super::super) fn report_subscription(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        filter: &str,
        options: Option<Options>,
        io: &mut Io<'_>,
    ) {
        if let Some(home) = self.relay_for(name, filter) {
            let filter = filter.to_owned();
            self.send_news(transaction, home, name, News::Listens(Listens { filter, options }), io);
        }
    }

    /// The hosts in which a member at an address has subscribed to a message, and can take it.
    fn hosts_subscribed(&self, to: &Jid, message: &Message, io: &Io<'_>) -> BTreeSet<ShardId> {
        let (mut hosts, all) = (BTreeSet::new(), self.other_shards().count());
        // Returns whether no further member matters.
        let mut add = |name: &str, options: Options| {
            let is_able = |report: Report| report.is_connected == Some(true) || options.qos.min(message.qos) > 0;
            let host = self.host_of(name).filter(|host| !hosts.contains(host));
            hosts.extend(host.filter(|_| self.member(name, io).is_some_and(is_able)));
            hosts.len() == all
        };
        if to.is_bare() {
            let index = self.engine.mqtt_index(io.rows);
            if message.qos == 0 && index.names(Kind::ConnectedMember, to.as_str(), "").next().is_none() {
                return hosts;
            }
            for (looked_at, (name, options)) in index.listeners(to.as_str(), &message.topic).enumerate() {
                if message.qos == 0 && looked_at == LISTENERS_MAX {
                    return self.other_shards().collect();
                }
                if add(&name, options) {
                    break;
                }
            }
            return hosts;
        }
        // The index would yield the whole fleet.
        let prefix = client_key(self.engine, Table::MqttMember, to.as_str(), b"$");
        let max = self.engine.config().limits.mqtt.subscriptions_max as usize;
        for (key, row) in self.engine.scan_or_log(&prefix, &prefix, max, io) {
            let filter = split_key(&key).and_then(|(_, filter)| std::str::from_utf8(filter).ok());
            if filter.is_some_and(|filter| topic::matches(filter, &message.topic))
                && let Ok(options) = Options::decode(row)
            {
                add(to.as_str(), options);
            }
        }
        hosts
    }

    /// Sends a message to the hosts of those members that can take it. Returns whether there is any. A host that is
    /// `forwards_max` effects behind gets nothing, as if its queues were full.
    pub(in super::super) fn message_for_members(
        &mut self,
        transaction: &mut Transaction,
        to: &Jid,
        message: &Message,
        io: &mut Io<'_>,
    ) -> bool {
        if !self.mqtt.sessions.fleets.contains(to.bare_str()) {
            return false;
        }
        let (mut part, mut bytes, mut is_taken) = (Transaction::of_shard(), 0, false);
        for host in self.hosts_subscribed(to, message, io) {
            if self.engine.peers().pressure(host, io.elapsed).owed >= self.engine.config().limits.forwards_max as u64 {
                io.count_refusal(RefusalReason::MqttQueueFull);
                self.engine.count_loss(Loss::MqttQueueFull, to.as_str(), 1, io);
                continue;
            }
            if bytes >= BATCH_BYTES {
                self.engine.finish(part, io);
                (part, bytes) = (Transaction::of_shard(), 0);
            }
            self.send_news(&mut part, host, to.as_str(), News::Message(message.clone()), io);
            (bytes, is_taken) = (bytes + message.encoded_len(), true);
        }
        transaction.writes.extend(part.writes);
        transaction.effects.extend(part.effects);
        is_taken
    }

    /// A host takes a message that the account's shard has accepted for its clients.
    pub(super) fn message_for_hosted(
        &mut self,
        transaction: &mut Transaction,
        to: &str,
        message: &Message,
        io: &mut Io<'_>,
    ) {
        let Ok(jid) = Jid::parse(to) else { return };
        let recipients = self.clients_subscribed(&jid, &message.topic, io);
        if recipients.is_empty() && message.qos > 0 {
            self.engine.count_loss(Loss::MqttSessionEnded, to, 1, io);
        }
        self.give_to_clients(transaction, recipients, message, io);
    }

    /// Passes a member's message on to the shard of its recipient, unless the account blocks that address.
    pub(in super::super) fn relay_message(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
        let Some((from, to)) = forward.stanza.from.as_ref().zip(forward.stanza.to.as_ref()) else {
            return;
        };
        let (account, config) = (from.to_bare(), self.engine.config());
        let refusal = if self.engine.blocks(&account, to, io) {
            StanzaError::forbidden()
        } else if self.engine.peers().forwards() >= config.limits.forwards_max {
            StanzaError::resource_constraint()
        } else {
            let (shard, collector) = (config.shard_of_jid(to), Sent::Relayed(receipt).into());
            let gathering = Gathering {
                kind: "mqtt",
                account,
                collector,
            };
            self.engine
                .await_answers((forward.session, forward.frame), gathering, 1);
            return self.engine.defer(Effect::Forward(shard, forward));
        };
        let error = forward.stanza.error(&refusal).map(Arc::new);
        self.engine.defer(Effect::Answer(receipt, error.into_iter().collect()));
    }
}
