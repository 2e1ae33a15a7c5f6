//! The rows of a pubsub node (`docs/decisions/0011-publish-subscribe.md`), and how their keys are made.

use super::address::NodeAddress;
use super::chaining::ChainRow;
use super::config::Config;
use super::options::Options;
use crate::pubsub::collection_nodes::rows::ParentRow;
use crate::sizes::FORMER_ITEM_BYTES;
use crate::tables::{Table, named_key};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// A node: what changes only when an owner says so.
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
    /// The node is gone, and this is where to go instead (§8.4). Nothing else is said then.
    #[prost(string, optional, tag = "5")]
    pub(crate) moved: Option<String>,
    /// The collections it is in (XEP-0248).
    #[prost(message, repeated, tag = "6")]
    pub(crate) parents: Vec<ParentRow>,
    /// An owner has chosen the size of payloads; see [`NodeRow::config_within`].
    #[prost(bool, tag = "55")]
    pub(crate) has_own_payload_size: bool,
    /// The remote node that it repeats (XEP-0253).
    #[prost(message, optional, tag = "60")]
    pub(crate) chain: Option<ChainRow>,
}

impl NodeRow {
    /// The configuration. A size of payloads from the former default upwards stands for the service's limit, whatever
    /// that is by now, unless the row says that an owner chose it.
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
            has_own_payload_size: is_own && feature_level >= crate::levels::SIZES,
            ..self.clone()
        }
    }
}

/// What changes with nearly every request that changes anything.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StateRow {
    /// The number of the last notification.
    #[prost(uint64, tag = "1")]
    pub(crate) sequence: u64,
    /// Grows when all items are removed.
    #[prost(uint64, tag = "2")]
    pub(crate) generation: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) items: u64,
    /// Those that are notified.
    #[prost(uint64, tag = "4")]
    pub(crate) subscriptions: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) pending: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) affiliations: u64,
    /// Where those are who are notified; no shard twice, none without.
    #[prost(message, repeated, tag = "7")]
    pub(crate) followers: Vec<SubscribersRow>,
    /// The deadline row of the next thing that ends by itself; 0: there is none.
    #[prost(uint64, tag = "8")]
    pub(crate) next_deadline: u64,
    /// All that wait for approval are in their index: they have begun to wait since there is one.
    #[prost(bool, tag = "9")]
    pub(crate) pending_indexed: bool,
    /// Resources whose end purges the node.
    #[prost(string, repeated, tag = "10")]
    pub(crate) publishers: Vec<String>,
    /// Nodes that are in it (XEP-0248).
    #[prost(uint64, tag = "11")]
    pub(crate) children: u64,
    /// No item has a place before this one. Where many were removed a scan from the beginning would look at each of them.
    #[prost(uint64, tag = "12")]
    pub(crate) oldest: u64,
    /// No publish of this generation has made more than one item: the place of one is that of its number.
    #[prost(bool, tag = "13")]
    pub(crate) one_each: bool,
    /// Of an aggregator: its running totals, or its groups of windows that are not published.
    #[prost(uint64, tag = "45")]
    pub(crate) open_windows: u64,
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
    /// One subscription more in that shard.
    pub(crate) fn follow(&mut self, shard: u16) {
        self.subscriptions += 1;
        let shard = u32::from(shard);
        match self.followers.iter_mut().find(|followers| followers.shard == shard) {
            Some(followers) => followers.count += 1,
            None => self.followers.push(SubscribersRow { shard, count: 1 }),
        }
    }

    /// One less.
    pub(crate) fn unfollow(&mut self, shard: u16) {
        self.subscriptions = self.subscriptions.saturating_sub(1);
        let shard = u32::from(shard);
        if let Some(place) = self.followers.iter().position(|followers| followers.shard == shard)
            && let Some(followers) = self.followers.get_mut(place)
        {
            followers.count = followers.count.saturating_sub(1);
            if followers.count == 0 {
                self.followers.swap_remove(place);
            }
        }
    }
}

/// What somebody is to a node (§4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Affiliation {
    /// Nothing: there is no row.
    None = 0,
    /// May do everything.
    Owner = 1,
    /// May publish, subscribe and retrieve.
    Publisher = 2,
    /// May publish, and nothing else.
    PublishOnly = 3,
    /// May subscribe and retrieve.
    Member = 4,
    /// May do nothing.
    Outcast = 5,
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
    /// The sequence when it came into force: it gets what comes later.
    #[prost(uint64, tag = "3")]
    pub(crate) since: u64,
    /// Errors that the subscriber has answered notifications with, of late.
    #[prost(uint32, tag = "4")]
    pub(crate) bounces: u32,
    /// When the last of them came, in microseconds.
    #[prost(uint64, tag = "5")]
    pub(crate) bounced_at: u64,
}

/// An item.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ItemRow {
    /// The publisher's XML, as a document ([`Verbatim`](heronry_xmpp::xml::Verbatim)); empty for an item without payload.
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
}

/// The place of an item: the number of the notification that told of it, then its position in the batch. Places grow.
pub(crate) fn place(sequence: u64, position: usize) -> u64 {
    // A batch has at most `batch_items_max` items, which the configuration keeps below 65 536.
    sequence << 16 | (position as u64 & 0xffff)
}

/// The key of a row of a node: in its slot, which for a node of an account is the account's.
pub(crate) fn of_node(table: Table, address: &NodeAddress, rest: &[u8]) -> Key {
    named_key(address.slot(), table, address.entity(), rest)
}

/// The key of [`NodeRow`].
pub(crate) fn node_key(address: &NodeAddress) -> Key {
    of_node(Table::PubsubNode, address, &[])
}

/// The key of [`StateRow`].
pub(crate) fn state_key(address: &NodeAddress) -> Key {
    of_node(Table::PubsubState, address, &[])
}

/// What the keys of a node's affiliations begin with.
pub(crate) fn affiliations_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubAffiliation, address, &incarnation.to_be_bytes())
}

/// The key of an affiliation.
pub(crate) fn affiliation_key(address: &NodeAddress, incarnation: u64, entity: &BareJid) -> Key {
    let rest = [&incarnation.to_be_bytes(), entity.as_str().as_bytes()].concat();
    of_node(Table::PubsubAffiliation, address, &rest)
}

/// What the keys of a node's subscriptions begin with.
pub(crate) fn subscriptions_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubSubscription, address, &incarnation.to_be_bytes())
}

/// The key of a subscription; without a SubID, what the keys of all of that address begin with.
pub(crate) fn subscription_key(address: &NodeAddress, incarnation: u64, jid: &str, subid: &str) -> Key {
    let rest = [&incarnation.to_be_bytes(), jid.as_bytes(), &[0], subid.as_bytes()].concat();
    of_node(Table::PubsubSubscription, address, &rest)
}

/// What the keys of the index of those that wait for approval begin with.
pub(crate) fn pending_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubPending, address, &incarnation.to_be_bytes())
}

/// The key of one of them: what follows the prefix is as in the subscription's key.
pub(crate) fn pending_key(address: &NodeAddress, incarnation: u64, jid: &Jid, subid: &str) -> Key {
    let rest = [
        &incarnation.to_be_bytes(),
        jid.as_str().as_bytes(),
        &[0],
        subid.as_bytes(),
    ]
    .concat();
    of_node(Table::PubsubPending, address, &rest)
}

/// Reads what follows the prefix in a subscription's key: the address and the SubID.
pub(crate) fn subscriber_of(rest: &[u8]) -> Option<(Jid, String)> {
    let zero = rest.iter().position(|byte| *byte == 0)?;
    let (jid, subid) = (rest.get(..zero)?, rest.get(zero + 1..)?);
    let jid = Jid::parse(std::str::from_utf8(jid).ok()?).ok()?;
    Some((jid, std::str::from_utf8(subid).ok()?.to_owned()))
}

/// What the keys of subscriptions that end at a time begin with.
pub(crate) fn leases_prefix(address: &NodeAddress, incarnation: u64) -> Key {
    of_node(Table::PubsubLease, address, &incarnation.to_be_bytes())
}

/// The key that says when a subscription ends; what follows the time is as in its own key.
pub(crate) fn lease_key(address: &NodeAddress, incarnation: u64, end: u64, jid: &Jid, subid: &str) -> Key {
    let numbers = [incarnation.to_be_bytes(), end.to_be_bytes()].concat();
    let rest = [&numbers[..], jid.as_str().as_bytes(), &[0], subid.as_bytes()].concat();
    of_node(Table::PubsubLease, address, &rest)
}

/// What the keys of a node's items begin with.
pub(crate) fn items_prefix(address: &NodeAddress, incarnation: u64, generation: u64) -> Key {
    let rest = [incarnation.to_be_bytes(), generation.to_be_bytes()].concat();
    of_node(Table::PubsubItem, address, &rest)
}

/// The key of an item.
pub(crate) fn item_key(address: &NodeAddress, incarnation: u64, generation: u64, id: &str) -> Key {
    let numbers = [incarnation.to_be_bytes(), generation.to_be_bytes()].concat();
    let rest = [&numbers[..], id.as_bytes()].concat();
    of_node(Table::PubsubItem, address, &rest)
}

/// What the keys of the items by age begin with.
pub(crate) fn order_prefix(address: &NodeAddress, incarnation: u64, generation: u64) -> Key {
    let rest = [incarnation.to_be_bytes(), generation.to_be_bytes()].concat();
    of_node(Table::PubsubItemOrder, address, &rest)
}

/// What the row of an item by its age says: its id, and its first place when it has been published again since. Ids have no zero byte.
pub(crate) fn order_value(id: &str, created: Option<u64>) -> Value {
    match created {
        Some(created) => [id.as_bytes(), &[0], &created.to_be_bytes()].concat().into(),
        None => Value::copy_from_slice(id.as_bytes()),
    }
}

/// Reads such a row.
pub(crate) fn read_order(value: &[u8]) -> Option<(String, Option<u64>)> {
    let (id, created) = match value.iter().position(|byte| *byte == 0) {
        Some(zero) => (value.get(..zero)?, Some(value.get(zero + 1..)?)),
        None => (value, None),
    };
    let created = created
        .map(|place| place.try_into().map(u64::from_be_bytes))
        .transpose()
        .ok()?;
    Some((std::str::from_utf8(id).ok()?.to_owned(), created))
}

/// The key of an item by its age; its row is an [`order_value`].
pub(crate) fn order_key(address: &NodeAddress, incarnation: u64, generation: u64, place: u64) -> Key {
    let rest = [incarnation.to_be_bytes(), generation.to_be_bytes(), place.to_be_bytes()].concat();
    of_node(Table::PubsubItemOrder, address, &rest)
}

/// The place that an [`order_key`] ends with.
pub(crate) fn place_in(order_key: &[u8]) -> Option<u64> {
    order_key.last_chunk().map(|place| u64::from_be_bytes(*place))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_are_counted_by_shard() {
        let mut state = StateRow::default();
        for shard in [3, 5, 3] {
            state.follow(shard);
        }
        assert_eq!((state.subscriptions, state.followers.len()), (3, 2));
        state.unfollow(5);
        assert_eq!(state.followers, [SubscribersRow { shard: 3, count: 2 }]);
        state.unfollow(3);
        state.unfollow(3);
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
