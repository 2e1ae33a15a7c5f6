//! Routes: which shards have subscribers to which filters, and which clients are in which shared subscription.
//!
//! A filter without a wildcard has its route in the shard of its topic. One with a wildcard, and a member of a shared
//! subscription, has one in every shard.

use prost::Message;

use super::access::Access;
use super::group::Group;
use super::peer::{Audience, HandOn, Member, Publication, Publish, Route, Routing, Share, account_of};
use super::rows::RouteRow;
use crate::engine::{Io, Loss, RefusalReason, Transaction};
use crate::levels;
use crate::link::ShardId;
use crate::pubsub::PubsubService;
use crate::pubsub::topic::index::Index;
use crate::rows::for_each_row;
use crate::tables::{Table, shard_key};
use heronry_rows::RowsError;

/// Bytes that name the clients which get one message by shared subscriptions, about 2 000 groups. Beyond: it is dropped
/// for the others and counted.
const MEMBERS_BYTES_MAX: usize = 96 << 10;

/// Members of a group that are offered one message and may not read it. Beyond: the message is lost for the group.
const DECLINED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// By filter and shard.
    plain: Index<ShardId>,
    /// By filter and group.
    shared: Index<Group>,
}

impl Routes {
    pub(super) fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.shared.is_empty()
    }

    /// The key is a filter and a shard, or a filter, a group and a client, with zero bytes between them.
    pub(crate) fn set(&mut self, key: &str, row: Option<RouteRow>) {
        let Some((name, client)) = key.rsplit_once('\0').filter(|(name, _)| name.contains('\0')) else {
            return self.plain.set(key, row.as_ref().map(RouteRow::target));
        };
        let mut group = self.shared.get_mut(name).map(std::mem::take).unwrap_or_default();
        group.set(client, row);
        self.shared.set(name, Some(group).filter(|group| !group.is_empty()));
    }

    /// The members of the shared subscriptions that match a topic, each with the key of its group.
    pub(crate) fn members(&self, topic: &str) -> impl Iterator<Item = (&str, &str, &RouteRow)> + use<'_> {
        let groups = self.shared.matching(topic).into_iter();
        groups.flat_map(|(key, group)| group.members().map(move |(client, row)| (key, client, row)))
    }

    /// The route of the member of a group that could best take a message of this one.
    pub(crate) fn other_member(&self, share: &Share, client: &str) -> Option<&RouteRow> {
        let mut members = self.shared.get(&share.group)?.members();
        members.find(|(other, _)| *other != client).map(|(_, row)| row)
    }

    /// Whether another member of a group than this one is connected and has room in its window.
    pub(crate) fn has_other_ready(&self, share: &Share, client: &str) -> bool {
        self.other_member(share, client).is_some_and(|row| row.rank() == 0)
    }

    /// The shards that may get a topic's messages, perhaps repeated.
    pub(super) fn shards(&self, topic: &str) -> Vec<ShardId> {
        let plain = self.plain.matching(topic).into_iter().map(|(_, shard)| *shard);
        let groups = self.shared.matching(topic).into_iter();
        plain.chain(groups.flat_map(|(_, group)| group.shards())).collect()
    }
}

impl PubsubService<'_> {
    pub(crate) fn set_route(&mut self, transaction: &mut Transaction, route: Route) {
        self.pubsub.topics.routes.set(&route.key, route.row);
        let key = shard_key(Table::MqttRoute, self.engine.own_slot(), route.key.as_bytes());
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
        let routes = shard_key(Table::MqttRoute, self.engine.own_slot(), &[]);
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

    /// Where a message goes that its topic has taken at this stamp.
    pub(super) fn routing(&mut self, publish: &Publish, access: &Access, at: u64, io: &mut Io<'_>) -> Routing {
        let acknowledged = usize::from(publish.message.qos > 0);
        Routing {
            at,
            audiences: match access.delivers_notifications {
                true => self.audiences(&publish.topic, access, acknowledged, io),
                false => Vec::new(),
            },
            drops_payload: !access.delivers_payloads,
            is_stored_later: false,
            is_closed: access.is_closed(),
            is_private: access.is_private(),
        }
    }

    /// The subscribers of a topic by shard, with the next member of each group. They are for a publication with so many
    /// `acknowledged` messages.
    pub(super) fn audiences(
        &mut self,
        topic: &str,
        access: &Access,
        acknowledged: usize,
        io: &mut Io<'_>,
    ) -> Vec<Audience> {
        let (mut members, left_out) = self.next_members(topic, access, acknowledged > 0);
        if left_out > 0 {
            io.count_refusal(RefusalReason::MqttGroups);
            let lost = (left_out * acknowledged) as u64;
            self.engine.count_loss(Loss::MqttSharedGroups, topic, lost, io);
        }
        let plain = self.pubsub.topics.routes.plain.matching(topic).into_iter();
        let mut shards: Vec<ShardId> = plain.map(|(_, shard)| *shard).collect();
        shards.extend(members.iter().map(|(shard, _)| *shard));
        shards.sort_unstable();
        shards.dedup();
        let audience = |shard| {
            let here = members.extract_if(.., |(of, _)| *of == shard).map(|(_, member)| member);
            Audience::new(shard, access.readers_in(shard).clone(), here.collect())
        };
        shards.into_iter().map(audience).collect()
    }

    /// One member of each matching group, and how many groups are left out.
    fn next_members(&self, topic: &str, access: &Access, is_acknowledged: bool) -> (Vec<(ShardId, Member)>, usize) {
        let may_be_handed_on = (is_acknowledged && self.engine.feature_level() >= levels::HANDING_ON)
            || self.engine.config().policies.have_rules();
        let (mut chosen, mut bytes, mut left_out) = (Vec::new(), 0, 0);
        for (key, group) in self.pubsub.topics.routes.shared.matching(topic) {
            let reads = |client: &str, row: &RouteRow| self.member_reads(access, client, row);
            let Some((client, row)) = group.choose(self.engine.id(), reads) else {
                continue;
            };
            let mut member = member(client, row);
            bytes += member.encoded_len();
            if bytes > MEMBERS_BYTES_MAX {
                left_out += 1;
                continue;
            }
            // Beyond that size the members that follow keep what they get.
            member.share = (may_be_handed_on && chosen.len() * key.len() <= MEMBERS_BYTES_MAX).then(|| Share {
                group: key.to_owned(),
                was_open: access.readers_in(row.target()).is_everybody(),
                has_returned: false,
                declined: Vec::new(),
            });
            chosen.push((row.target(), member));
        }
        (chosen, left_out)
    }

    fn member_reads(&self, access: &Access, client: &str, row: &RouteRow) -> bool {
        let readers = access.readers_in(row.target());
        readers.contains(account_of(client), self.engine.config())
    }

    /// Gives a message of a shared subscription to another member that may read its topic, or else back.
    pub(crate) fn hand_on(
        &mut self,
        transaction: &mut Transaction,
        HandOn { publication, share }: HandOn,
        io: &mut Io<'_>,
    ) {
        let Publication {
            topic,
            publisher: former,
            ..
        } = &publication;
        let access = self.stored_access(topic, account_of(former), io);
        let reads = |client: &str, row: &RouteRow| match &access {
            _ if share.is_declined_by(client) => false,
            Some(access) => self.member_reads(access, client, row),
            None => share.was_open,
        };
        let (group, here) = (self.pubsub.topics.routes.shared.get(&share.group), self.engine.id());
        let other = group.and_then(|group| group.choose(here, |client, row| client != former && reads(client, row)));
        if other.is_none() && share.is_declined_by(former) {
            // No member may read it, so nobody misses it.
            return;
        }
        let next = other.or_else(|| group?.members().find(|(client, _)| client == former));
        let Some((client, row)) = next.filter(|_| share.declined.len() < DECLINED_MAX) else {
            let lost = publication.messages.iter().filter(|message| message.qos > 0).count() as u64;
            return self.engine.count_loss(Loss::MqttSharedMember, former, lost, io);
        };
        let has_returned = client == former;
        let share = Some(Share {
            has_returned,
            ..share.clone()
        });
        let (to, member) = (
            row.target(),
            Member {
                share,
                ..member(client, row)
            },
        );
        self.send_to_members(transaction, publication, to, vec![member], io);
    }
}

fn member(client: &str, row: &RouteRow) -> Member {
    Member {
        client: client.to_owned(),
        options: row.shared.unwrap_or_default(),
        share: None,
    }
}
