//! Routes: which shards have subscribers to which filters, and which clients are in which shared subscription.
//!
//! A filter without a wildcard has its route in the shard of its topic. One with a wildcard, and a member of a shared
//! subscription, has one in every shard. Filters that differ only in the names of their subscribers share the route of a
//! [pattern](super::patterns), and other filters that are much alike share that of a [shape](super::shapes).
//!
//! A route from before a [split](heronry_broker_engine::split) is *inherited*: it leads to all successors of its shard, until all shards
//! have announced their routes anew. That of a member needs no such care, since its client's name tells the successor.

use prost::Message;

use super::access::Access;
use super::group::Group;
use super::patterns::Patterns;
use super::route_rows::{Inheritance, Kept};
use super::shapes::Shapes;
use crate::PubsubService;
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::engine::{Engine, Event, Io, Loss, Output, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::RouteRow;
use heronry_broker_engine::link::mqtt::peer::{
    Audience, HandOn, Member, Publication, Publish, Routing, Share, account_of,
};
use heronry_broker_engine::policy::{Dating, Owners};
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::topic_index::Index;

/// Bytes that name the clients which get one message by shared subscriptions, about 2 000 groups. Beyond: it is dropped
/// for the others and counted.
const MEMBERS_BYTES_MAX: usize = 96 << 10;

/// Members of a group that are offered one message and may not read it. Beyond: the message is lost for the group.
const DECLINED_MAX: usize = 64;

/// Filters with a shape whose keepers one message asks. Beyond: it goes to all shards that may have a subscriber.
const LACKING_MAX: usize = 4;

#[derive(Debug, Default)]
pub struct Routes {
    /// The copied routes of wildcards by filter and shard, each with the number of shards when it was made.
    plain: Index<(ShardId, u16)>,
    patterns: Patterns,
    pub(super) shapes: Shapes,
    /// By filter and group.
    shared: Index<Group>,
    pub(super) kept: Kept,
    pub(super) inheritance: Inheritance,
}

impl Routes {
    /// Takes a copied route. The key is a filter and a shard, or a filter, a group and a client, with zero bytes between them;
    /// or that of a pattern or a shape.
    pub(super) fn set(&mut self, key: &str, row: Option<RouteRow>) {
        if let Some((name, client)) = group_and_client(key) {
            let mut group = self.shared.get_mut(name).map(std::mem::take).unwrap_or_default();
            group.set(client, row);
            self.shared.set(name, Some(group).filter(|group| !group.is_empty()));
        } else if self.shapes.set(key, row.is_some()).is_none() && self.patterns.set(key, row.is_some()).is_none() {
            self.plain.set(key, row.map(|row| (row.target(), row.shards as u16)));
            match row.is_some() || self.plain.contains(filter_in(key)) {
                true => self.shapes.add_sample(filter_in(key)),
                false => self.shapes.remove_sample(filter_in(key)),
            }
        }
    }

    /// The shape for a qualified filter with a wildcard, unless too few filters are like it. `pattern` is that of its subscriber.
    pub fn shape_for(&self, filter: &str, pattern: Option<&str>) -> Option<String> {
        self.shapes.shape_for(filter, pattern, &self.patterns)
    }

    /// An announced shape that covers a qualified filter with a wildcard.
    pub fn shape_of(&self, filter: &str) -> Option<&str> {
        self.shapes.covering(filter)
    }

    /// Whether any shard has announced this shape.
    pub fn has_shape(&self, shape: &str) -> bool {
        self.shapes.contains(shape)
    }

    /// Lets a filter with a copied route count for the shapes of others.
    pub fn add_sample(&mut self, filter: &str) {
        self.shapes.add_sample(filter);
    }

    /// Whether a topic matches a shape.
    pub fn is_shaped(&self, topic: &str) -> bool {
        !self.shapes.filters(topic).is_empty()
    }

    /// Whether this shard can route a message of a topic without reading a row.
    #[inline]
    pub fn are_cached(&self, topic: &str, is_here: bool, engine: &Engine) -> bool {
        let is_cached = |filter: &String| self.kept.contains(filter) || engine.config().shard_of(filter) != engine.id();
        (!is_here || self.kept.contains(topic))
            && (self.shapes.is_empty() || self.shapes.filters(topic).iter().all(is_cached))
    }

    /// Whether a shared subscription without a wildcard has this topic.
    pub(super) fn has_group(&self, topic: &str) -> bool {
        self.shared.contains(topic)
    }

    /// Whether a filter with a wildcard has a copied route to a shard, by this key.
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
        self.inheritance.heard.contains(&shard)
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

    /// The shards with members of the shared subscriptions that match a topic, perhaps repeated.
    pub(super) fn shards_of_members(&self, topic: &str) -> impl Iterator<Item = ShardId> + use<'_> {
        let groups = self.shared.matching(topic).into_iter();
        groups.flat_map(|(_, group)| group.shards())
    }

    /// The shards to which the copied routes of filters and patterns lead a topic's messages, perhaps repeated.
    pub(super) fn copied_shards(&self, topic: &str, map: &ShardMap) -> Vec<ShardId> {
        let (routes, may_be_inherited) = (self.plain.matching(topic).into_iter(), self.inheritance.from.is_some());
        let mut shards = match may_be_inherited {
            false => routes.map(|(_, (shard, _))| *shard).collect(),
            true => routes
                .flat_map(|(_, (shard, then))| map.successors(*shard, *then))
                .collect(),
        };
        self.patterns.add_shards(&mut shards, topic, map, may_be_inherited);
        shards
    }
}

impl PubsubService<'_> {
    /// Adds the shards with a route for a topic or a filter that this shard keeps.
    #[inline]
    pub(super) fn add_kept_routes(&self, shards: &mut Vec<ShardId>, name: &str, io: &Io<'_>) {
        let (at, rows) = (
            (&self.engine.config().map, self.engine.own_slot()),
            self.engine.rows(io),
        );
        self.pubsub.topics.routes.kept.add_shards(shards, name, at, &rows);
    }

    /// Where a message goes that its topic has taken at this stamp. The routing of a sequenced message may
    /// [lack](Routing::lacking) routes.
    pub(super) fn routing(&mut self, publish: &Publish, access: &Access, at: u64, io: &mut Io<'_>) -> Routing {
        let (topic, acknowledged) = (&*publish.topic, usize::from(publish.message.qos > 0));
        let (mut audiences, mut lacking) = (Vec::new(), None);
        if access.delivers_notifications {
            let lacking_max = if publish.is_sequenced { LACKING_MAX } else { 0 };
            let (shards, filters) = self.subscribed_shards(topic, access, lacking_max, io);
            audiences = self.audiences_in(shards, topic, access, acknowledged, io);
            lacking = (!filters.is_empty()).then(|| Box::new(access.lacking(filters)));
        }
        Routing {
            at,
            audiences,
            lacking,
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
        let (shards, _) = self.subscribed_shards(topic, access, 0, io);
        self.audiences_in(shards, topic, access, acknowledged, io)
    }

    /// The shards with subscribers to a topic, without groups, and up to `lacking_max` filters whose routes are not known here.
    /// If there are more, the shards are all that may have a subscriber.
    fn subscribed_shards(
        &mut self,
        topic: &str,
        access: &Access,
        lacking_max: usize,
        io: &mut Io<'_>,
    ) -> (Vec<ShardId>, Vec<String>) {
        let routes = &self.pubsub.topics.routes;
        let (mut shards, mut filters) = (
            routes.copied_shards(topic, &self.engine.config().map),
            routes.shapes.filters(topic),
        );
        shards.extend_from_slice(&access.shards);
        if !access.is_leased {
            self.add_kept_routes(&mut shards, topic, io);
        }
        filters.retain(|filter| !self.add_known_routes(&mut shards, filter, io));
        if filters.len() > lacking_max {
            shards.extend(
                self.pubsub
                    .topics
                    .routes
                    .shapes
                    .shards(topic, &self.engine.config().map),
            );
            io.out.push(Output::Count(Event::Lease("missed-for-filter")));
            for filter in filters.drain(..).take(LACKING_MAX) {
                self.ask_for_routes(&filter, io);
            }
        }
        (shards, filters)
    }

    /// Reads the routes that this shard keeps for one of its topics, so that the topic's next message is routine.
    pub(super) fn cache_routes(&mut self, topic: &str, io: &Io<'_>) {
        if !self.pubsub.topics.routes.are_cached(topic, true, self.engine) {
            self.add_kept_routes(&mut Vec::new(), topic, io);
            for filter in self.pubsub.topics.routes.shapes.filters(topic) {
                self.add_known_routes(&mut Vec::new(), &filter, io);
            }
        }
    }

    fn audiences_in(
        &mut self,
        mut shards: Vec<ShardId>,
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
            self.engine.note_value(topic);
            let shares = members.iter_mut().filter_map(|(_, member)| member.share.as_mut());
            shares.for_each(|share| share.at = at);
        }
        shards.extend(members.iter().map(|(shard, _)| shard));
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
        let (config, rows) = (self.engine.config(), self.engine.rows(io));
        let dating = config.date_value(&Owners::new(&rows, self.engine.own_slot(), config), topic, share.at);
        let share = Some(Share {
            has_returned,
            is_former: dating != Dating::Present,
            is_undated: dating == Dating::Unknown && self.engine.may_lack_copies(),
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
pub(super) fn filter_in(key: &str) -> &str {
    key.split_once('\0').map_or(key, |(filter, _)| filter)
}

/// The group and the client in the key of a route, if that is a member's.
pub(super) fn group_and_client(key: &str) -> Option<(&str, &str)> {
    key.rsplit_once('\0').filter(|(name, _)| name.contains('\0'))
}

fn member(client: &str, row: &RouteRow) -> Member {
    Member {
        client: client.to_owned(),
        options: row.shared.unwrap_or_default(),
        share: None,
    }
}
