//! Routes: which shards have subscribers to which filters, and which clients are in which shared subscription.
//!
//! A filter without a wildcard has its route in the shard of its topic. One with a wildcard, and a member of a shared
//! subscription, has one in every shard. Filters that differ only in the names of their subscribers share the route of a
//! [pattern](super::patterns).
//!
//! A route from before a [split](heronry_broker_engine::split) is *inherited*: it leads to all successors of its shard, until all shards
//! have announced their routes anew. That of a member needs no such care, since its client's name tells the successor.

use std::collections::BTreeSet;

use prost::Message;

use super::access::Access;
use super::group::Group;
use super::patterns::Patterns;
use super::rows::{SplitRow, shard_of_session};
use crate::PubsubService;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::engine::{Io, Loss, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::RouteRow;
use heronry_broker_engine::link::mqtt::peer::{
    Audience, HandOn, Member, Publication, Publish, Route, Routing, Share, account_of,
};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_broker_engine::topic_index::{Index, is_wild};
use heronry_rows::RowsError;

/// Bytes that name the clients which get one message by shared subscriptions, about 2 000 groups. Beyond: it is dropped
/// for the others and counted.
const MEMBERS_BYTES_MAX: usize = 96 << 10;

/// Members of a group that are offered one message and may not read it. Beyond: the message is lost for the group.
const DECLINED_MAX: usize = 64;

/// Inherited routes that are dropped in one tick.
const DROPPED: usize = 512;

#[derive(Debug, Default)]
pub struct Routes {
    /// By filter and shard, each with the number of shards when it was made.
    plain: Index<(ShardId, u16)>,
    patterns: Patterns,
    /// By filter and group.
    shared: Index<Group>,
    /// The keys of the inherited routes.
    inherited: Vec<String>,
    /// The shards that have announced all their routes since the last split.
    heard: BTreeSet<ShardId>,
}

impl Routes {
    pub(super) fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.patterns.is_empty() && self.shared.is_empty()
    }

    /// The key is a filter and a shard, or a filter, a group and a client, with zero bytes between them; or that of a
    /// pattern.
    pub(crate) fn set(&mut self, key: &str, row: Option<RouteRow>) {
        let Some((name, client)) = group_and_client(key) else {
            if self.patterns.set(key, row.is_some()).is_none() {
                self.plain.set(key, row.map(|row| (row.target(), row.shards as u16)));
            }
            return;
        };
        let mut group = self.shared.get_mut(name).map(std::mem::take).unwrap_or_default();
        group.set(client, row);
        self.shared.set(name, Some(group).filter(|group| !group.is_empty()));
    }

    /// Whether a filter has a route to a shard, by this key.
    pub fn contains(&self, key: &str) -> bool {
        self.plain.get(key).is_some()
    }

    /// The keys of the routes of filters with a wildcard, from this text on.
    pub fn wild_keys_from(&self, from: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.plain.wild_keys_from(from)
    }

    /// Whether a pattern has a route to a shard, from after the last split.
    pub fn has_pattern(&self, pattern: &str, shard: ShardId, map: &ShardMap) -> bool {
        self.patterns.contains(pattern, shard, map)
    }

    /// The patterns that have routes, from this text on.
    pub fn patterns_from(&self, from: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.patterns.keys_from(from)
    }

    /// Whether a shard may announce a route for this pattern.
    pub fn admits(&self, pattern: &str) -> bool {
        !self.patterns.is_taken(pattern)
    }

    /// Whether a shard has announced all its routes since the last split.
    pub fn has_heard(&self, shard: ShardId) -> bool {
        self.heard.contains(&shard)
    }

    /// The members of the shared subscriptions that match a topic, each with the key of its group.
    pub fn members(&self, topic: &str) -> impl Iterator<Item = (&str, &str, &RouteRow)> + use<'_> {
        let groups = self.shared.matching(topic).into_iter();
        groups.flat_map(|(key, group)| group.members().map(move |(client, row)| (key, client, row)))
    }

    /// The route of the member of a group that could best take a message of this one.
    pub fn other_member(&self, share: &Share, client: &str) -> Option<&RouteRow> {
        let mut members = self.shared.get(&share.group)?.members();
        members.find(|(other, _)| *other != client).map(|(_, row)| row)
    }

    /// Whether another member of a group than this one is connected and has room in its window.
    pub fn has_other_ready(&self, share: &Share, client: &str) -> bool {
        self.other_member(share, client).is_some_and(|row| row.rank() == 0)
    }

    /// The shards that may get a topic's messages, perhaps repeated.
    pub(crate) fn shards(&self, topic: &str, map: &ShardMap) -> Vec<ShardId> {
        let (mut shards, groups) = (self.plain_shards(topic, map), self.shared.matching(topic).into_iter());
        shards.extend(groups.flat_map(|(_, group)| group.shards()));
        shards
    }

    /// The shards with subscribers to a topic itself; `None` if a shared subscription is among those.
    pub(super) fn own_shards(&self, topic: &str, map: &ShardMap) -> Option<Vec<u32>> {
        let is_own = |key: &str| filter_in(key) == topic;
        let routes = self.plain.matching(topic).into_iter().filter(|(key, _)| is_own(key));
        let shards = routes.flat_map(|(_, (shard, then))| map.successors(*shard, *then));
        let is_shared = self.shared.matching(topic).iter().any(|(key, _)| is_own(key));
        (!is_shared).then(|| shards.map(|shard| shard.0.into()).collect())
    }

    /// As [`Self::shards`], without shared subscriptions.
    fn plain_shards(&self, topic: &str, map: &ShardMap) -> Vec<ShardId> {
        let routes = self.plain.matching(topic).into_iter();
        let mut shards = match self.inherited.is_empty() {
            true => routes.map(|(_, (shard, _))| *shard).collect(),
            false => routes
                .flat_map(|(_, (shard, then))| map.successors(*shard, *then))
                .collect(),
        };
        self.patterns
            .add_shards(&mut shards, topic, map, !self.inherited.is_empty());
        shards
    }
}

impl PubsubService<'_> {
    /// Adds, changes or removes a route.
    pub fn set_route(&mut self, transaction: &mut Transaction, route: Route, io: &mut Io<'_>) {
        // The holders of leases have the routes of wildcards themselves. One route too many is harmless.
        match filter_in(&route.key) {
            filter if is_wild(filter) => {}
            topic if route.row.is_none() => self.recall_own_lease(topic, io),
            topic => self.recall_lease(topic, io),
        }
        self.pubsub.topics.routes.set(&route.key, route.row);
        let key = shard_key(Table::MqttRoute, self.engine.own_slot(), route.key.as_bytes());
        match route.row {
            Some(row) => transaction.put(key, &row),
            None => transaction.delete(key),
        }
    }

    /// Takes a route from its row at the start of a term; `None` if that is damaged.
    pub fn load_route(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let routes = shard_key(Table::MqttRoute, self.engine.own_slot(), &[]);
        let (config, known) = (self.engine.config(), &mut self.pubsub.topics.routes);
        let name = std::str::from_utf8(key.get(routes.len()..)?).ok()?;
        let mut row = RouteRow::decode(value).ok()?;
        match group_and_client(name) {
            Some((_, client)) => row.shard = shard_of_session(config, client, row.shard, row.shards),
            None if row.shards != u32::from(config.map.after_split()) => known.inherited.push(name.to_owned()),
            None => {}
        }
        known.set(name, Some(row));
        Some(())
    }

    /// Reads which shards have announced their routes since the last split, at the start of a term.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub fn load_announcements(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let (config, known) = (self.engine.config(), &mut self.pubsub.topics.routes);
        if config.map.after_split() > 0 {
            let prefix = SplitRow::Announced.key(self.engine.own_slot(), None);
            for_each_row(io.rows, &prefix, |key, _| {
                known.heard.insert(ShardId(u16::from_be_bytes(*key.last_chunk()?)));
                Some(())
            })?;
        }
        Ok(())
    }

    /// Notes that a shard has announced all its routes since the last split.
    pub fn routes_announced(&mut self, transaction: &mut Transaction, by: ShardId) {
        self.pubsub.topics.routes.heard.insert(by);
        transaction.put(SplitRow::Announced.key(self.engine.own_slot(), Some(by.0)), &());
    }

    /// Drops the next inherited routes, once all shards have announced theirs.
    pub(crate) fn drop_inherited_routes(&mut self, io: &mut Io<'_>) {
        let Routes { inherited, heard, .. } = &mut self.pubsub.topics.routes;
        if inherited.is_empty() || heard.len() < usize::from(self.engine.config().map.shards()) {
            return;
        }
        let dropped = inherited.split_off(inherited.len().saturating_sub(DROPPED));
        if inherited.is_empty() {
            inherited.shrink_to_fit();
        }
        let mut transaction = Transaction::of_shard();
        for key in dropped {
            self.set_route(&mut transaction, Route { key, row: None }, io);
        }
        self.engine.finish(transaction, io);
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
            default_label: access
                .labels
                .as_ref()
                .and_then(|labels| labels.default_name().map(str::to_owned)),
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
        if !members.is_empty() && self.engine.config().policies.name_things() {
            let at = self.engine.stamp(io).0;
            let shares = members.iter_mut().filter_map(|(_, member)| member.share.as_mut());
            shares.for_each(|share| share.at = at);
        }
        let mut shards = self.pubsub.topics.routes.plain_shards(topic, &self.engine.config().map);
        shards.extend(members.iter().map(|(shard, _)| shard).chain(&access.shards));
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
            || self.engine.config().policies.have_rules()
            || self.engine.config().policies.have_labels();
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
                is_by_rules: access.readers_in(row.target()).needs_rules(client),
                ..Share::default()
            });
            chosen.push((row.target(), member));
        }
        (chosen, left_out)
    }

    fn member_reads(&self, access: &Access, client: &str, row: &RouteRow) -> bool {
        let readers = access.readers_in(row.target());
        readers.contains(client, self.engine.config())
    }

    /// Gives a message of a shared subscription to another member that may read its topic, or else back.
    pub fn hand_on(&mut self, transaction: &mut Transaction, HandOn { publication, share }: HandOn, io: &mut Io<'_>) {
        let Publication {
            topic,
            publisher: former,
            ..
        } = &publication;
        let access = self.stored_access(topic, account_of(former), io).or_else(|| {
            let (config, own) = (self.engine.config(), Accounts::new(true, share.own_reader.as_deref()));
            let readers = || Accounts::default().or_without_rules(own).at_present(topic, config);
            (share.is_by_rules && !config.topics_are_open).then(|| Access::of_readers(readers()).into())
        });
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
        let since = self.engine.config().policies.name_things().then(|| {
            let rows = self.engine.rows(io);
            let owners =
                heronry_broker_engine::policy::Owners::new(&rows, self.engine.own_slot(), self.engine.config());
            self.engine.config().owned_since(&owners, topic)
        });
        let share = Some(Share {
            has_returned,
            is_former: since.is_some_and(|since| since.is_none_or(|since| share.at < since)),
            is_undated: since == Some(None) && self.engine.may_lack_copies(),
            ..share.clone()
        });
        let (to, member) = (
            row.target(),
            Member {
                share,
                ..member(client, row)
            },
        );
        let readers = access.map_or_else(Accounts::default, |access| access.readers_in(to).clone());
        self.send_to_members(transaction, publication, Audience::new(to, readers, vec![member]), io);
    }
}

/// The qualified filter with which the key of a route begins.
fn filter_in(key: &str) -> &str {
    key.split_once('\0').map_or(key, |(filter, _)| filter)
}

/// The group and the client in the key of a route, if that is a member's.
fn group_and_client(key: &str) -> Option<(&str, &str)> {
    key.rsplit_once('\0').filter(|(name, _)| name.contains('\0'))
}

fn member(client: &str, row: &RouteRow) -> Member {
    Member {
        client: client.to_owned(),
        options: row.shared.unwrap_or_default(),
        share: None,
    }
}
