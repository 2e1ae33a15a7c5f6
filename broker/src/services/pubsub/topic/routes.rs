//! Routes: which shards have subscribers to which filters, and which clients are in which shared subscription.
//!
//! A filter without a wildcard has its route in the shard of its topic, one with a wildcard in every shard.

use std::cell::Cell;

use prost::Message;

use super::access::Access;
use crate::engine::{Io, Loss, RefusalReason, Transaction};
use crate::link::{Durable, ShardId};
use crate::pubsub::topic::credit::DELIVERY_BYTES;
use crate::pubsub::topic::index::Index;
use crate::pubsub::topic::peer::{Deliver, EffectBody, Member, PeerBody, Publication, Route, account_of};
use crate::pubsub::topic::rows::RouteRow;
use crate::pubsub::{PubsubService, event_key};
use crate::rows::for_each_row;
use crate::tables::{Table, shard_key};
use heronry_rows::RowsError;

/// Bytes of the copies of a publication in outboxes. Beyond: they refer to one row.
const COPIES_BYTES_MAX: usize = 32 << 10;

/// Bytes of the names of the clients that get one message by shared subscriptions, about 2 000 groups. Beyond: it is
/// dropped for the others and counted.
const MEMBERS_BYTES_MAX: usize = 96 << 10;

#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// By filter and shard.
    plain: Index<ShardId>,
    /// By filter, group and client. The first member of a group has the group's round-robin counter.
    shared: Index<(RouteRow, Cell<usize>)>,
}

impl Routes {
    pub(super) fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.shared.is_empty()
    }

    pub(crate) fn set(&mut self, key: &str, row: Option<RouteRow>) {
        let plain = row.filter(|row| row.shared.is_none());
        let shared = row.filter(|row| row.shared.is_some());
        self.plain.set(key, plain.as_ref().map(shard_of));
        self.shared.set(key, shared.map(|row| (row, Cell::new(0))));
    }

    /// The members of the shared subscriptions that match a topic, by filter, group and client.
    pub(crate) fn members(&self, topic: &str) -> impl Iterator<Item = (&str, RouteRow)> + use<'_> {
        let members = self.shared.matching(topic).into_iter();
        members.map(|(key, (row, _))| (key, *row))
    }

    /// The shards that may get a topic's messages, perhaps repeated.
    pub(super) fn shards(&self, topic: &str) -> Vec<ShardId> {
        let plain = self.plain.matching(topic).into_iter().map(|(_, shard)| *shard);
        let shared = self.members(topic).map(|(_, row)| shard_of(&row));
        plain.chain(shared).collect()
    }
}

fn shard_of(row: &RouteRow) -> ShardId {
    ShardId(row.shard as u16)
}

/// The filter with its group, and the client, in the key of a shared route.
fn split(key: &str) -> (&str, &str) {
    key.rsplit_once('\0').unwrap_or_default()
}

impl PubsubService<'_> {
    pub(crate) fn set_route(&mut self, transaction: &mut Transaction, route: Route) {
        self.pubsub.topics.routes.set(&route.key, route.row);
        let key = shard_key(Table::MqttRoute, self.engine.id().0, route.key.as_bytes());
        match route.row {
            Some(row) => transaction.put(key, &row),
            None => transaction.delete(key),
        }
    }

    /// Reads the routes at the start of a term.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub(crate) fn load_routes(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let routes = shard_key(Table::MqttRoute, self.engine.id().0, &[]);
        for_each_row(io.rows, &routes, |key, value| {
            let name = std::str::from_utf8(key.get(routes.len()..)?).ok()?;
            self.pubsub
                .topics
                .routes
                .set(name, Some(RouteRow::decode(&value[..]).ok()?));
            Some(())
        })?;
        Ok(())
    }

    /// Sends a publication to each shard with subscribers: as a durable effect, unless it has QoS 0.
    pub(super) fn route_publication(
        &mut self,
        transaction: &mut Transaction,
        publication: &Publication,
        access: &Access,
        io: &mut Io<'_>,
    ) {
        let (mut members, left_out) = self.next_members(&publication.topic, access, io);
        let acknowledged = publication.messages.iter().filter(|message| message.qos > 0).count();
        let lost = (left_out * acknowledged) as u64;
        self.engine
            .count_loss(Loss::MqttSharedGroups, &publication.topic, lost, io);
        let plain = self.pubsub.topics.routes.plain.matching(&publication.topic).into_iter();
        let mut shards: Vec<ShardId> = plain.map(|(_, shard)| *shard).collect();
        shards.extend(members.iter().map(|(shard, _)| *shard));
        shards.sort_unstable();
        shards.dedup();
        let is_durable = acknowledged > 0;
        let is_large = is_durable && shards.len() > 1 && shards.len() * publication.encoded_len() > COPIES_BYTES_MAX;
        let event = is_large.then(|| self.engine.stamp(io).0);
        if let Some(stamp) = event {
            transaction.put(event_key(self.engine.id(), stamp), publication);
        }
        for shard in shards {
            let here = members.extract_if(.., |(of, _)| *of == shard);
            let deliver = Deliver {
                publication: publication.clone(),
                readers: access.readers_in(shard).clone(),
                members: here.map(|(_, member)| member).collect(),
                event: None,
            };
            if is_large {
                let reference = Deliver {
                    publication: Publication::default(),
                    event,
                    ..deliver.clone()
                };
                let row = Durable::from(EffectBody::Deliver(reference)).encode();
                self.engine
                    .enqueue_durable(transaction, shard, EffectBody::Deliver(deliver).into(), row, io);
            } else if is_durable {
                self.engine
                    .enqueue_effect(transaction, shard, EffectBody::Deliver(deliver).into(), io);
            } else {
                self.send_at_most_once(transaction, shard, deliver, io);
            }
        }
    }

    fn send_at_most_once(&mut self, transaction: &mut Transaction, to: ShardId, deliver: Deliver, io: &mut Io<'_>) {
        let max = self.engine.config().limits.mqtt.qos0_bytes_max;
        let credit = self.pubsub.topics.credits.entry(to).or_default();
        if credit.take(DELIVERY_BYTES + deliver.encoded_len(), max) {
            transaction.cause(PeerBody::Deliver(deliver).to(to, 0));
        } else {
            io.count_refusal(RefusalReason::MqttBehind);
        }
        let probe = credit.probe(max).map(PeerBody::Probe);
        transaction.effects.extend(probe.map(|probe| probe.to(to, 0)));
    }

    /// One member of each matching shared subscription (§4.8.2), round-robin among the members that may read the topic;
    /// connected ones are preferred. Also returns how many subscriptions are left out.
    fn next_members(&self, topic: &str, access: &Access, io: &mut Io<'_>) -> (Vec<(ShardId, Member)>, usize) {
        let routes = self.pubsub.topics.routes.shared.matching(topic);
        let config = self.engine.config();
        let (mut chosen, mut bytes, mut left_out) = (Vec::new(), 0, 0);
        for group in routes.chunk_by(|(one, _), (other, _)| split(one).0 == split(other).0) {
            let mut able: Vec<(&str, &RouteRow)> = group.iter().map(|(key, (row, _))| (split(key).1, row)).collect();
            able.retain(|(client, row)| access.readers_in(shard_of(row)).contains(account_of(client), config));
            if able.iter().any(|(_, row)| row.connected) {
                able.retain(|(_, row)| row.connected);
            }
            let Some((_, (_, turns))) = group.first().filter(|_| !able.is_empty()) else {
                continue;
            };
            // Each shard begins with another member.
            let turn = turns
                .replace(turns.get().wrapping_add(1))
                .wrapping_add(self.engine.id().0.into());
            let (client, row) = able[turn % able.len()];
            let member = Member {
                client: client.to_owned(),
                options: row.shared.unwrap_or_default(),
            };
            bytes += member.encoded_len();
            if bytes > MEMBERS_BYTES_MAX {
                left_out += 1;
                continue;
            }
            chosen.push((shard_of(row), member));
        }
        if left_out > 0 {
            io.count_refusal(RefusalReason::MqttGroups);
        }
        (chosen, left_out)
    }
}
