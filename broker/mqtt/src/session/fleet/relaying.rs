//! Messages between members and JIDs. Both directions pass the account's shard, which has its block list and decides
//! whether a message is stored.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;

use super::super::messages::Sent;
use super::super::payloads::BATCH_BYTES;
use super::super::{Client, Sessions, things};
use crate::MqttService;
use crate::rows::{client_key, split_key};
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Effect, Gathering, Io, Loss, RefusalReason, Transaction};
use heronry_broker_engine::link::mqtt::fleet::{FleetEffect, Listens, News, Report};
use heronry_broker_engine::link::mqtt::peer::{Deliver, EffectBody, Publication, account_of};
use heronry_broker_engine::link::mqtt::{Message, Options};
use heronry_broker_engine::link::{Durable, Forward, ShardId};
use heronry_broker_engine::tables::Table;
use heronry_mqtt::topic;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::StanzaError;

/// Subscriptions of members that are looked at for a message. If there are more, all hosts get it.
const LISTENERS_MAX: usize = 512;

/// The same for each host, with QoS 1. A host that gets such a message without having a subscriber counts a loss.
const LISTENERS_PER_HOST: usize = 16;

/// Connected clients that are looked at when none of those subscriptions takes a message.
const CONNECTED_MAX: usize = 64;

/// A message for a bare JID as the delivery of a [fan-out](super::super::fanout).
fn delivery_to(address: &str, message: &Message) -> Option<Deliver> {
    (account_of(address) == address).then(|| Deliver {
        publication: Publication {
            topic: format!("{address}/{}", message.topic),
            messages: vec![message.clone()],
            ..Publication::default()
        },
        ..Deliver::default()
    })
}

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

    /// The hosts in which a member at an address has subscribed to a message, and can take it; and whether these are all.
    fn hosts_subscribed(&self, to: &Jid, message: &Message, io: &Io<'_>) -> (BTreeSet<ShardId>, bool) {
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
                return (hosts, true);
            }
            let max = LISTENERS_MAX.max(usize::from(message.qos > 0) * LISTENERS_PER_HOST * all);
            for (looked_at, (name, options)) in index.listeners(to.as_str(), &message.topic).enumerate() {
                if looked_at == max {
                    return (hosts, false);
                }
                if add(&name, options) {
                    break;
                }
            }
            return (hosts, true);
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
        (hosts, true)
    }

    /// The message in a durable effect, if it is for more clients of a fleet than one step serves, or a former leader has begun to
    /// deliver it.
    pub(in super::super) fn relayed_in_slices(
        &mut self,
        source: (ShardId, u64),
        effect: &Durable,
        io: &Io<'_>,
    ) -> Option<Deliver> {
        let Durable::Mqtt(effect) = effect else { return None };
        let Some(EffectBody::Fleet(FleetEffect {
            name,
            news: Some(News::Message(message)),
        })) = &effect.body
        else {
            return None;
        };
        let deliver = delivery_to(name, message)?;
        (self.few_subscriptions(&deliver, io).is_none() || self.progress_of(source, io).is_some()).then_some(deliver)
    }

    /// Whether a client of this shard at an address can take a message. Only one slice of a fleet's subscriptions is looked at.
    fn is_taken_here(&mut self, to: &Jid, message: &Message, io: &Io<'_>) -> bool {
        let recipients = self.clients_subscribed(to, &message.topic, self.slice_size(), io);
        let mut recipients = recipients.iter();
        recipients.any(|(name, it)| it.qos.min(message.qos) > 0 || self.client_is(name, io, Client::is_reached))
    }

    /// Whether one of the first connected clients of a fleet has subscribed to a message.
    fn has_connected_listener(&mut self, account: &str, message: &Message, io: &Io<'_>) -> bool {
        let index = self.engine.mqtt_index(io.rows);
        let kinds = [Kind::ConnectedMember, Kind::Connected].into_iter();
        let names = kinds.flat_map(|kind| index.names(kind, account, "").take(CONNECTED_MAX));
        let clients = Vec::from_iter(names.filter_map(|name| Jid::parse(&name).ok()));
        clients
            .iter()
            .any(|it| !self.hosts_subscribed(it, message, io).0.is_empty() || self.is_taken_here(it, message, io))
    }

    /// Gives a message to the clients of a fleet in all shards. Returns whether any is known to take it.
    pub(in super::super) fn message_for_fleet(
        &mut self,
        transaction: &mut Transaction,
        to: &Jid,
        message: &Message,
        io: &mut Io<'_>,
    ) -> bool {
        let own = self.engine.id();
        let are_many = delivery_to(to.as_str(), message).is_some_and(|it| self.few_subscriptions(&it, io).is_none());
        let Sessions { fleets, lines, .. } = &mut self.mqtt.sessions;
        let is_relayed_here = fleets.known.get_mut(to.bare_str()).is_some_and(|fleet| {
            // The fan-out of a former leader may be under way.
            fleet.is_relayed_here |= are_many || lines.hold_up(Some(own), None);
            fleet.is_relayed_here
        });
        let (mut hosts, is_complete) = self.hosts_subscribed(to, message, io);
        let mut is_taken = false;
        if !is_relayed_here {
            let recipients = self.clients_subscribed(to, &message.topic, usize::MAX, io);
            is_taken = self.give_to_clients(transaction, recipients, message, io);
        } else if self.is_taken_here(to, message, io) {
            hosts.insert(own);
        }
        // A message that nobody is known to take goes to the account as well, which may store it.
        let is_wanted = !hosts.is_empty()
            || ((are_many || !is_complete)
                && (message.qos == 0 || self.has_connected_listener(to.as_str(), message, io)));
        hosts.extend(
            self.other_shards()
                .filter(|_| !is_complete)
                .chain(are_many.then_some(own)),
        );
        (self.send_to_hosts(transaction, to, message, hosts, io) && is_wanted) || is_taken
    }

    /// Gives a message to the clients of an account in other shards.
    pub(in super::super) fn message_for_members(
        &mut self,
        transaction: &mut Transaction,
        to: &Jid,
        message: &Message,
        io: &mut Io<'_>,
    ) {
        if self.mqtt.sessions.fleets.contains(to.bare_str()) {
            let (mut hosts, is_complete) = self.hosts_subscribed(to, message, io);
            hosts.extend(self.other_shards().filter(|_| !is_complete));
            self.send_to_hosts(transaction, to, message, hosts, io);
        }
    }

    /// Returns whether any host is sent the message. One that is `forwards_max` effects behind gets nothing, as if its queues
    /// were full.
    fn send_to_hosts(
        &mut self,
        transaction: &mut Transaction,
        to: &Jid,
        message: &Message,
        hosts: BTreeSet<ShardId>,
        io: &mut Io<'_>,
    ) -> bool {
        let (mut part, mut bytes, mut is_taken) = (Transaction::of_shard(), 0, false);
        for host in hosts {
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
        let recipients = self.clients_subscribed(&jid, &message.topic, usize::MAX, io);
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
