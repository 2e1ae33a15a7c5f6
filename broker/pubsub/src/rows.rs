//! The rows of a pubsub node (`docs/decisions/0011-publish-subscribe.md`), and how their keys are made.

use super::chaining::ChainRow;
use super::config::Config;
use crate::collection_nodes::rows::ParentRow;
use crate::topic::usage::UsageRow;
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::census;
use heronry_broker_engine::census::Census;
pub(crate) use heronry_broker_engine::engine::rights::Affiliation;
use heronry_broker_engine::identity::Identity;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::SubscriberRow;
use heronry_broker_engine::link::pubsub::options::Options;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::sizes::FORMER_ITEM_BYTES;
use heronry_broker_engine::tables::{Table, named_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// The part of a node that only its owners change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NodeRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) config: Option<Config>,
    /// A bare JID.
    #[prost(string, tag = "2")]
    pub(crate) creator: String,
    /// When it was made, in the shard's microseconds: no two nodes that follow each other under one address share it.
    #[prost(uint64, tag = "3")]
    pub(crate) incarnation: u64,
    /// Bare JIDs, in their order. They are among the affiliations, too.
    #[prost(string, repeated, tag = "4")]
    pub(crate) owners: Vec<String>,
    /// The redirect of a deleted node (§8.4). The row then has only this and the incarnation.
    #[prost(string, optional, tag = "5")]
    pub(crate) moved: Option<String>,
    /// The collections it is in (XEP-0248).
    #[prost(message, repeated, tag = "6")]
    pub(crate) parents: Vec<ParentRow>,
    /// Whether an owner has chosen `pubsub#max_items`, which then holds against the domain's policy. A row from before
    /// feature level 11 does not say: there any value but the default counts as chosen.
    #[prost(bool, optional, tag = "20")]
    pub(crate) has_own_max_items: Option<bool>,
    /// An owner has chosen the size of payloads; see [`NodeRow::config_within`].
    #[prost(bool, tag = "55")]
    pub(crate) has_own_payload_size: bool,
    /// The remote node that it repeats (XEP-0253).
    #[prost(message, optional, tag = "60")]
    pub(crate) chain: Option<ChainRow>,
    /// Its creator has no owner's powers while the domain has access rules. Not below feature level 12.
    #[prost(bool, tag = "110")]
    pub(crate) is_unowned: bool,
    /// Who has last configured this aggregator under access rules. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "111")]
    pub(crate) reader: Option<Box<ReaderRow>>,
    /// Its creator has it only as the owner of a thing.
    #[prost(message, optional, boxed, tag = "112")]
    pub(crate) tenure: Option<Box<TenureRow>>,
    /// Its access model is *open* only while the domain has access rules. Older programs neither set nor read it.
    #[prost(bool, tag = "113")]
    pub(crate) is_open_by_rules: bool,
    /// The broker has published a device's state here. Not below feature level 14.
    #[prost(bool, tag = "270")]
    pub(crate) is_state: bool,
}

/// The thing on which the [tenure](super::tenure) of a node depends.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TenureRow {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub(crate) thing: String,
    /// The thing has lost the owner that it had when the node was made.
    #[prost(bool, tag = "2")]
    pub(crate) has_ended: bool,
}

/// The client with whose rights an aggregator reads its sources.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReaderRow {
    /// A full or bare JID.
    #[prost(string, tag = "1")]
    pub(crate) address: String,
    /// Its roles and attributes at that time. They count until its account's shard has reported the present ones.
    #[prost(message, optional, tag = "2")]
    pub(crate) identity: Option<Identity>,
    /// Those among them that its login has given. `None` from below feature level 21, and for a foreign address.
    #[prost(message, optional, tag = "3")]
    pub(crate) given: Option<Identity>,
}

impl NodeRow {
    /// The configuration. A payload size from the former default upwards stands for the service's current limit, unless
    /// an owner chose it.
    pub(crate) fn config_within(&self, limits: &super::Limits) -> Config {
        let mut config = self.config.clone().unwrap_or_default();
        if !self.has_own_payload_size && config.max_payload_size >= FORMER_ITEM_BYTES as u64 {
            config.max_payload_size = limits.payload_bytes_max as u64;
        }
        config
    }

    /// The row with a configuration, as [`Self::config_within`] reads it.
    pub(crate) fn with_config(&self, config: &Config, limits: &super::Limits, feature_level: u32) -> Self {
        let mut config = config.known_at(feature_level);
        let is_own = config.max_payload_size != limits.payload_bytes_max as u64;
        if !is_own {
            config.max_payload_size = config.max_payload_size.max(FORMER_ITEM_BYTES as u64);
        }
        Self {
            config: Some(config),
            has_own_payload_size: is_own && feature_level >= heronry_broker_engine::levels::SIZES,
            ..self.clone()
        }
    }
}

/// The part of a node that nearly every write changes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StateRow {
    /// The number of the last notification.
    #[prost(uint64, tag = "1")]
    pub(crate) sequence: u64,
    /// Grows when all items are removed.
    #[prost(uint64, tag = "2")]
    pub(crate) generation: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) items: u64,
    /// The number of subscriptions in force.
    #[prost(uint64, tag = "4")]
    pub(crate) subscriptions: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) pending: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) affiliations: u64,
    /// The shards with subscribers, each once, by the map of the `census`.
    #[prost(message, repeated, tag = "7")]
    pub(crate) followers: Vec<SubscribersRow>,
    /// The time of the node's deadline row, for its next expiry; 0: there is none.
    #[prost(uint64, tag = "8")]
    pub(crate) next_deadline: u64,
    /// All pending subscriptions are in their index: none is older than the index.
    #[prost(bool, tag = "9")]
    pub(crate) pending_indexed: bool,
    /// Resources whose end purges the node.
    #[prost(string, repeated, tag = "10")]
    pub(crate) publishers: Vec<String>,
    /// The number of children (XEP-0248).
    #[prost(uint64, tag = "11")]
    pub(crate) children: u64,
    /// No item has a place before this one. After many removals, a scan from the beginning would have to skip each
    /// removed row.
    #[prost(uint64, tag = "12")]
    pub(crate) oldest: u64,
    /// No publish of this generation has had more than one item, so an item's place follows from its sequence number.
    #[prost(bool, tag = "13")]
    pub(crate) one_each: bool,
    /// Some subscription has been allowed by [office](super::office) or by access rules alone.
    #[prost(bool, tag = "14")]
    pub(crate) has_had_office: bool,
    /// It has sent an [exclusion](super::exclusions), which a new right has to amend.
    #[prost(bool, tag = "109")]
    pub(crate) has_excluded: bool,
    /// Its subscriptions from older programs have been marked if only access rules allow them, or that is under way.
    #[prost(bool, tag = "113")]
    pub(crate) is_rules_checked: bool,
    /// `None` at the nodes of accounts, and at those from below [`heronry_broker_engine::levels::USAGE`] until their review.
    #[prost(message, optional, tag = "25")]
    pub usage: Option<UsageRow>,
    /// Of an aggregator: its running totals, or its groups of windows that are not published.
    #[prost(uint64, tag = "45")]
    pub(crate) open_windows: u64,
    /// `None` without subscribers, and in a cluster that has not been split.
    #[prost(message, optional, boxed, tag = "370")]
    pub(crate) census: Option<Box<Census>>,
}

/// How many subscriptions of a node are of accounts in one shard.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct SubscribersRow {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) count: u64,
}

impl StateRow {
    /// The shards that may have subscribers.
    pub(crate) fn subscriber_shards(&self, map: &ShardMap) -> impl Iterator<Item = ShardId> {
        let counted = self.followers.iter();
        counted.flat_map(move |counted| census::shards(self.census.as_deref(), map, counted.shard))
    }

    /// Counts a slice of the subscriptions by shard again, if the shards have been split since they were counted.
    pub(crate) fn recount(&mut self, cx: &super::Evaluation<'_>, incarnation: u64) {
        let map = &cx.config.map;
        if self.followers.is_empty() || !census::is_outdated(self.census.as_deref(), map) {
            return;
        }
        let shard_of = |rest: &[u8], row: SubscriptionRow| {
            let (jid, _) = subscriber_of(rest).filter(|_| !row.pending)?;
            Some(cx.config.shard_of_jid(&jid))
        };
        let prefix = subscriptions_prefix(cx.address, incarnation);
        // If the rows cannot be read, the former counts still name all shards with subscribers.
        if let Ok(Some(counts)) = census::recount(&mut self.census, map, &cx.rows, &prefix, shard_of) {
            let row = |(shard, count): (u32, u32)| SubscribersRow {
                shard,
                count: count.into(),
            };
            self.followers = counts.into_iter().map(row).collect();
        }
    }

    /// Counts a new subscription of an address in this shard.
    pub(crate) fn follow(&mut self, map: &ShardMap, shard: ShardId, jid: &str, subid: &str) {
        self.subscriptions += 1;
        if self.followers.is_empty() {
            self.census = census::of(map);
        }
        let member = [jid, subid].join("\0");
        let shard = census::note(self.census.as_deref_mut(), map, member.as_bytes(), shard, 1);
        match self.followers.iter_mut().find(|subscribers| subscribers.shard == shard) {
            Some(subscribers) => subscribers.count += 1,
            None => self.followers.push(SubscribersRow { shard, count: 1 }),
        }
    }

    /// Counts the end of a subscription in this shard.
    pub(crate) fn unfollow(&mut self, map: &ShardMap, shard: ShardId, jid: &str, subid: &str) {
        self.subscriptions = self.subscriptions.saturating_sub(1);
        let member = [jid, subid].join("\0");
        let shard = census::note(self.census.as_deref_mut(), map, member.as_bytes(), shard, -1);
        if let Some(position) = self.followers.iter().position(|subscribers| subscribers.shard == shard)
            && let Some(subscribers) = self.followers.get_mut(position)
        {
            subscribers.count = subscribers.count.saturating_sub(1);
            if subscribers.count == 0 {
                self.followers.swap_remove(position);
            }
        }
        if self.followers.is_empty() {
            self.census = None;
        }
    }
}

/// An affiliation.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct AffiliationRow {
    #[prost(enumeration = "Affiliation", tag = "1")]
    pub(crate) affiliation: i32,
}

/// A subscription that is in force, or waits for approval.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct SubscriptionRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) options: Option<Options>,
    /// It waits for an owner's approval.
    #[prost(bool, tag = "2")]
    pub(crate) pending: bool,
    /// The node's sequence number when the subscription came into force; it gets later notifications.
    #[prost(uint64, tag = "3")]
    pub(crate) since: u64,
    /// The number of recent errors with which the subscriber has answered notifications.
    #[prost(uint32, tag = "4")]
    pub(crate) bounces: u32,
    /// When the last of them came, in microseconds.
    #[prost(uint64, tag = "5")]
    pub(crate) bounced_at: u64,
    /// Only its account's [office](super::office) has allowed it.
    #[prost(bool, tag = "6")]
    pub(crate) is_by_office: bool,
    /// That has been checked, which older programs did not do.
    #[prost(bool, tag = "7")]
    pub(crate) is_office_checked: bool,
    /// Its node has admitted it only because access rules [open](super::unowned) that.
    #[prost(bool, tag = "8")]
    pub(crate) is_by_rules: bool,
}

/// An item.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ItemRow {
    /// The publisher's XML, as a document ([`Verbatim`](heronry_xmpp::xml::Verbatim)); empty for an item without
    /// payload.
    #[prost(string, tag = "1")]
    pub(crate) payload: String,
    /// A bare JID.
    #[prost(string, tag = "2")]
    pub(crate) publisher: String,
    /// When it was published, in the shard's microseconds.
    #[prost(uint64, tag = "3")]
    pub(crate) at: u64,
    /// Its place among the items: see [`place`].
    #[prost(uint64, tag = "4")]
    pub(crate) place: u64,
    /// The name of its security label; empty for none. Not below feature level 17.
    #[prost(string, tag = "200")]
    pub(crate) label: String,
}

/// The place of an item, which orders it in its node: the sequence number of its notification, then its position in the
/// batch. Places grow.
pub(crate) fn place(sequence: u64, position: usize) -> u64 {
    // A batch has at most `batch_items_max` items, which the configuration keeps below 65 536.
    sequence << 16 | (position as u64 & 0xffff)
}

/// The key of a row of a node: in its slot, which for a node of an account is the account's.
pub fn of_node(table: Table, address: &NodeAddress, rest: &[u8]) -> Key {
    named_key(address.slot(), table, address.entity(), rest)
}

/// The key of [`NodeRow`].
pub fn node_key(address: &NodeAddress) -> Key {
    of_node(Table::PubsubNode, address, &[])
}

/// The key of [`StateRow`].
pub(crate) fn state_key(address: &NodeAddress) -> Key {
    of_node(Table::PubsubState, address, &[])
}

/// The key prefix of a node's affiliations.
pub(crate) fn affiliations_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubAffiliation, address, &incarnation.to_be_bytes())
}

/// The key of an affiliation.
pub(crate) fn affiliation_key(address: &NodeAddress, incarnation: u64, entity: &BareJid) -> Key {
    let rest = [&incarnation.to_be_bytes(), entity.as_str().as_bytes()].concat();
    of_node(Table::PubsubAffiliation, address, &rest)
}

/// The key prefix of a node's subscriptions.
pub(crate) fn subscriptions_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubSubscription, address, &incarnation.to_be_bytes())
}

/// The key of a subscription; with an empty SubID, the key prefix of all subscriptions of that address.
pub(crate) fn subscription_key(address: &NodeAddress, incarnation: u64, jid: &str, subid: &str) -> Key {
    let rest = [&incarnation.to_be_bytes(), jid.as_bytes(), &[0], subid.as_bytes()].concat();
    of_node(Table::PubsubSubscription, address, &rest)
}

/// The key prefix of the index of pending subscriptions.
pub(crate) fn pending_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubPending, address, &incarnation.to_be_bytes())
}

/// The index key of a pending subscription. After the prefix it equals the subscription's key.
pub(crate) fn pending_key(address: &NodeAddress, incarnation: u64, jid: &Jid, subid: &str) -> Key {
    let jid = jid.as_str();
    let rest = [&incarnation.to_be_bytes(), jid.as_bytes(), &[0], subid.as_bytes()].concat();
    of_node(Table::PubsubPending, address, &rest)
}

/// The key prefix of a node's leases: subscriptions with an expiry time.
pub(crate) fn leases_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubLease, address, &incarnation.to_be_bytes())
}

/// The key of a lease. After the expiry time it equals the rest of the subscription's key.
pub(crate) fn lease_key(address: &NodeAddress, incarnation: u64, end: u64, jid: &Jid, subid: &str) -> Key {
    let numbers = [incarnation.to_be_bytes(), end.to_be_bytes()].concat();
    let rest = [&numbers[..], jid.as_str().as_bytes(), &[0], subid.as_bytes()].concat();
    of_node(Table::PubsubLease, address, &rest)
}

/// The key prefix of a node's items.
pub(crate) fn items_prefix(address: &NodeAddress, incarnation: u64, generation: u64) -> Key {
    let rest = [incarnation.to_be_bytes(), generation.to_be_bytes()].concat();
    of_node(Table::PubsubItem, address, &rest)
}

/// The key of an item.
pub(crate) fn item_key(address: &NodeAddress, incarnation: u64, generation: u64, id: &str) -> Key {
    let numbers = [incarnation, generation].map(u64::to_be_bytes);
    let parts = [address.entity().as_bytes(), &[0], numbers.as_flattened(), id.as_bytes()];
    heronry_broker_engine::tables::key(address.slot(), Table::PubsubItem, &parts)
}

/// The key prefix of the index of items by age.
pub(crate) fn order_prefix(address: &NodeAddress, incarnation: u64, generation: u64) -> Key {
    let rest = [incarnation.to_be_bytes(), generation.to_be_bytes()].concat();
    of_node(Table::PubsubItemOrder, address, &rest)
}

/// The value in the index of items by age: the item's id and, if it has been published again, its first place. Ids have
/// no zero byte.
pub(crate) fn order_value(id: &str, created: Option<u64>) -> Value {
    match created {
        Some(created) => [id.as_bytes(), &[0], &created.to_be_bytes()].concat().into(),
        None => Value::copy_from_slice(id.as_bytes()),
    }
}

/// Parses an [`order_value`].
pub(crate) fn read_order(value: &[u8]) -> Option<(String, Option<u64>)> {
    let mut parts = value.splitn(2, |byte| *byte == 0);
    let (id, place) = (parts.next()?, parts.next());
    let created = place.map(<[u8; 8]>::try_from).transpose().ok()?.map(u64::from_be_bytes);
    Some((std::str::from_utf8(id).ok()?.to_owned(), created))
}

/// The key of an item by its age; its row is an [`order_value`].
pub(crate) fn order_key(address: &NodeAddress, incarnation: u64, generation: u64, place: u64) -> Key {
    let numbers = [incarnation, generation, place].map(u64::to_be_bytes);
    of_node(Table::PubsubItemOrder, address, numbers.as_flattened())
}

/// The place that an [`order_key`] ends with.
pub(crate) fn place_in(order_key: &[u8]) -> Option<u64> {
    order_key.last_chunk().map(|place| u64::from_be_bytes(*place))
}

impl SubscriptionRow {
    /// The row of the subscriber's shard, for a node with this configuration.
    pub(crate) fn for_subscriber(&self, config: &super::Config) -> SubscriberRow {
        SubscriberRow {
            options: self.options,
            since: self.since,
            last_on_presence: config.send_last_published_item() == super::SendLast::OnSubAndPresence,
            is_by_office: self.is_by_office,
            is_by_rules: self.is_by_rules,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscribers_are_counted_by_shard() {
        let (mut state, map) = (StateRow::default(), ShardMap::even(8));
        for shard in [3, 5, 3] {
            state.follow(&map, ShardId(shard), "juliet@example.org", "1");
        }
        assert_eq!((state.subscriptions, state.followers.len()), (3, 2));
        state.unfollow(&map, ShardId(5), "juliet@example.org", "1");
        assert_eq!(state.followers, [SubscribersRow { shard: 3, count: 2 }]);
        state.unfollow(&map, ShardId(3), "juliet@example.org", "1");
        state.unfollow(&map, ShardId(3), "juliet@example.org", "1");
        assert_eq!((state.subscriptions, state.followers.len()), (0, 0));
    }

    #[test]
    fn the_subscriptions_of_an_address_are_not_those_of_a_longer_one() {
        let address = NodeAddress::of_entity("pubsub.example.org/a").expect("an address");
        let short = subscription_key(&address, 1, "a@example.org", "");
        let long = subscription_key(&address, 1, "a@example.org/device", "x");
        assert!(!long.starts_with(&short));
        let prefix = subscriptions_prefix(&address, 1);
        let read = subscriber_of(&long[prefix.len()..]).expect("a subscriber");
        assert_eq!((read.0.as_str(), &*read.1), ("a@example.org/device", "x"));
    }
}
