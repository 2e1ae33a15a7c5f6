//! Rights at a topic, in a form that a shard can apply without the node's rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;

use super::rows::fleet_key;
use super::usage::LastPassed;
use crate::rows::{AffiliationRow, affiliations_prefix};
use crate::{Affiliation, Evaluation, Node};
use heronry_broker_engine::engine::rights::Accounts;
use heronry_broker_engine::engine::{Config, Creators};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::fleet::FleetRow;
use heronry_broker_engine::link::mqtt::lease::{Lacking, Terms};
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::policy::{Bounds, Level};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_xmpp::stanza::StanzaError;

/// Readers in the shards that have listed ones, and in the others. A fleet is listed for all.
type Readers = (BTreeMap<ShardId, Accounts>, Accounts);

fn in_shard((listed, others): &Readers, shard: ShardId) -> &Accounts {
    listed.get(&shard).unwrap_or(others)
}

/// Which accounts of its domain may do what at a topic.
#[derive(Debug, Default)]
pub struct Access {
    /// Others may be allowed by `pubsub#publish_model` *subscribers*, which the node itself decides.
    pub(super) publishers: Accounts,
    readers: Readers,
    /// The largest message that needs no evaluation unless it is stored; `None` if the node checks payloads, has XMPP
    /// subscribers or collections, or has a history that the policy ends.
    pub(super) volatile_bytes_max: Option<usize>,
    /// The policy says `keep = 0`: no message is stored unless it is retained.
    pub(super) keeps_nothing: bool,
    /// Nobody has configured the node, so access rules open it.
    is_unconfigured: bool,
    /// The topic has no node.
    pub(super) is_unwritten: bool,
    /// The count of [changes](heronry_broker_engine::policy::Policies::changes) of policies at which all this was true.
    pub(super) policy_changes: u64,
    /// It holds only until a thing has another owner.
    pub(super) has_tenure: bool,
    /// `pubsub#deliver_notifications` and `pubsub#deliver_payloads`.
    pub(super) delivers_notifications: bool,
    pub(super) delivers_payloads: bool,
    pub(super) last_passed: LastPassed,
    /// `None` in a domain without security labels.
    pub(super) labels: Option<Bounds>,
    /// Under a lease, the shards with subscribers to the topic itself, whose routes only its own shard has.
    pub(super) shards: Vec<ShardId>,
    pub(super) is_leased: bool,
}

impl Access {
    /// The rights to one message that has no node.
    pub(super) fn of_readers(readers: Accounts) -> Self {
        Self {
            readers: (BTreeMap::new(), readers),
            ..Self::default()
        }
    }

    /// The terms of a lease for a topic with routes to these shards; `None` if its own shard has to see each message.
    pub(super) fn terms(&self, shards: Vec<u32>) -> Option<Terms> {
        let (listed, labels) = (self.readers.0.iter(), self.labels.as_ref());
        Some(Terms {
            bytes_max: self.volatile_bytes_max.filter(|_| !self.has_tenure)? as u64,
            publishers: self.publishers.clone(),
            readers: self.readers.1.clone(),
            listed_readers: listed.map(|(shard, it)| (shard.0.into(), it.clone())).collect(),
            shards,
            keeps_nothing: self.keeps_nothing,
            is_unconfigured: self.is_unconfigured,
            is_unwritten: self.is_unwritten,
            clearance: labels.map(|it| it.catalogue.name(&it.clearance).to_owned()),
            default_label: labels.and_then(Bounds::default_name).map(str::to_owned),
        })
    }

    /// The rights under a lease for a qualified topic; `None` if they have labels that this shard's policy lacks.
    pub(super) fn of_terms(terms: &Terms, topic: &str, config: &Config) -> Option<Self> {
        let labels = match (&terms.clearance, config.catalogue_at(account_of(topic))) {
            (None, None) => None,
            (Some(clearance), Some(catalogue)) => Some(Bounds {
                clearance: Some(catalogue.level(clearance)).filter(|it| matches!(it, Level::Known(_)))?,
                default: terms.default_label.as_ref().map(|name| catalogue.level(name)),
                catalogue: Arc::clone(catalogue),
            }),
            _ => return None,
        };
        let listed = terms.listed_readers.iter();
        let listed = listed.map(|(shard, it)| (ShardId(*shard as u16), it.clone()));
        Some(Self {
            publishers: terms.publishers.clone(),
            readers: (listed.collect(), terms.readers.clone()),
            volatile_bytes_max: Some(terms.bytes_max as usize),
            keeps_nothing: terms.keeps_nothing,
            is_unconfigured: terms.is_unconfigured,
            is_unwritten: terms.is_unwritten,
            policy_changes: config.policies.changes(),
            has_tenure: false,
            delivers_notifications: true,
            delivers_payloads: true,
            last_passed: LastPassed::default(),
            labels,
            shards: terms.shards.iter().map(|shard| ShardId(*shard as u16)).collect(),
            is_leased: true,
        })
    }

    /// What another shard needs to add the subscribers of these filters to a routing.
    pub(super) fn lacking(&self, filters: Vec<String>) -> Lacking {
        let listed = self.readers.0.iter();
        Lacking {
            filters,
            readers: self.readers.1.clone(),
            listed_readers: listed.map(|(shard, it)| (shard.0.into(), it.clone())).collect(),
        }
    }

    /// Whether both were read under the same policies, and have the labels of the same domain.
    pub(super) fn has_policy_of(&self, other: &Self) -> bool {
        let catalogue = |access: &Self| access.labels.as_ref().map(|it| Arc::as_ptr(&it.catalogue));
        self.policy_changes == other.policy_changes && catalogue(self) == catalogue(other)
    }

    pub(crate) fn readers_in(&self, shard: ShardId) -> &Accounts {
        in_shard(&self.readers, shard)
    }

    /// Whether some account of the domain may not read the topic.
    pub(super) fn is_closed(&self) -> bool {
        !(self.readers.0.values().all(Accounts::is_everybody) && self.readers.1.is_everybody())
    }

    /// Whether it is closed also under access rules.
    pub(super) fn is_private(&self) -> bool {
        self.is_closed() && !self.is_unconfigured && !self.is_unwritten
    }

    /// Whether the readers in a shard differ for this account from those for any other.
    pub(super) fn lists_reader(&self, account: &str, shard: ShardId) -> bool {
        self.readers_in(shard).lists(account)
    }

    /// Bytes of its lists.
    pub(super) fn size(&self) -> usize {
        let sets = self.readers.0.values().chain([&self.readers.1, &self.publishers]);
        sets.map(Accounts::size).sum()
    }
}

/// Whether MQTT clients of an account with this affiliation get a node's messages. No roster is consulted for them and
/// they wait for no approval, so every access model but *open* requires an affiliation.
pub(crate) fn reads(node: &Node, affiliation: Affiliation) -> bool {
    node.config.subscribe && node.standing_of(affiliation).check_reading().is_ok()
}

fn publishes(node: &Node, affiliation: Affiliation) -> bool {
    node.standing_of(affiliation).check_publishing().is_ok()
}

impl Evaluation<'_> {
    pub(crate) fn topic_access(&self, node: &Node) -> Result<Access, StanzaError> {
        let mut affiliated = self.all_affiliated(node)?;
        let members = affiliated.iter().filter(|(_, affiliation)| reads(node, *affiliation));
        let without_rules = (node.row.is_open_by_rules)
            .then(|| self.by_shard(true, members.map(|(account, _)| account.as_str())))
            .transpose()?;
        for (account, affiliation) in &mut affiliated {
            *affiliation = node.in_effect(account, *affiliation);
        }
        let exceptions = |may: fn(&Node, Affiliation) -> bool| {
            let differs = move |(_, affiliation): &&(String, Affiliation)| {
                may(node, *affiliation) != may(node, Affiliation::None)
            };
            affiliated.iter().filter(differs).map(|(account, _)| account.as_str())
        };
        let mut readers = self.by_shard(!reads(node, Affiliation::None), exceptions(reads))?;
        if let Some(others) = without_rules {
            let shards = readers.0.keys().chain(others.0.keys());
            let both = |shard| {
                (
                    shard,
                    in_shard(&readers, shard)
                        .clone()
                        .or_without_rules(in_shard(&others, shard).clone()),
                )
            };
            readers.0 = shards.copied().map(both).collect();
            readers.1 = readers.1.or_without_rules(others.1);
        }
        let config = &node.config;
        let is_plain = config.type_.is_empty()
            && !config.takes_children()
            && config.deliver_notifications
            && config.deliver_payloads
            && !self.is_no_topic(node);
        let is_observed = !node.state.followers.is_empty() || !node.row.parents.is_empty();
        let ends_history = node.state.items > 0 && self.keep(node) == Some(0);
        Ok(Access {
            last_passed: LastPassed::of(node),
            labels: self.label_bounds(node),
            shards: Vec::new(),
            is_leased: false,
            publishers: Accounts::new(!publishes(node, Affiliation::None), exceptions(publishes)),
            readers,
            delivers_notifications: config.deliver_notifications,
            delivers_payloads: config.deliver_payloads,
            keeps_nothing: self.keeps_nothing(node),
            is_unconfigured: node.is_unconfigured(),
            is_unwritten: false,
            has_tenure: node.row.tenure.as_ref().is_some_and(|tenure| !tenure.has_ended),
            policy_changes: self.config.policies.changes(),
            volatile_bytes_max: (is_plain && !is_observed && !ends_history)
                .then(|| config.payload_bound(self.limits(), self.feature_level).bytes),
        })
    }

    /// [`Accounts::new`] for each shard.
    fn by_shard<'a>(&self, only: bool, listed: impl Iterator<Item = &'a str> + Clone) -> Result<Readers, StanzaError> {
        let mut by_shard: BTreeMap<ShardId, Vec<&str>> = BTreeMap::new();
        let fleets = self.fleets_among(listed.clone())?;
        for account in listed.filter(|account| !fleets.contains(account)) {
            let listed = by_shard.entry(self.config.shard_of(account));
            listed.or_insert_with(|| fleets.iter().copied().collect()).push(account);
        }
        let sets = by_shard
            .into_iter()
            .map(|(shard, listed)| (shard, Accounts::new(only, listed)));
        Ok((sets.collect(), Accounts::new(only, fleets)))
    }

    /// The rights at a topic without a node, where each publish counts as creating one. Unless topics are open, they
    /// hold only for this publisher.
    pub(super) fn unwritten_access(&self, node: &Node) -> Result<Access, StanzaError> {
        let mut access = self.topic_access(node)?;
        access.is_unwritten = true;
        if node.row.is_open_by_rules {
            access.readers = (BTreeMap::new(), Accounts::by_rules());
        }
        if self.config.pubsub_creators == Creators::Admins && !self.is_under_rules() {
            access.publishers = Accounts::new(true, []);
            access.readers = (BTreeMap::new(), Accounts::new(!reads(node, Affiliation::None), []));
        }
        Ok(access)
    }

    /// Those of these accounts that have clients in all shards.
    pub(crate) fn fleets_among<'a>(
        &self,
        accounts: impl Iterator<Item = &'a str>,
    ) -> Result<BTreeSet<&'a str>, StanzaError> {
        let (slot, mut accounts) = (self.own_slot(), accounts.peekable());
        let (all, mut fleets) = (shard_key(Table::MqttFleet, slot, &[]), BTreeSet::new());
        if accounts.peek().is_none() || self.rows.scan(&all, &all, 1)?.is_empty() {
            return Ok(fleets);
        }
        for account in accounts {
            if self.rows.read::<FleetRow>(&fleet_key(slot, account))?.is_some() {
                fleets.insert(account);
            }
        }
        Ok(fleets)
    }

    /// The stored affiliations of a node.
    pub(crate) fn all_affiliated(&self, node: &Node) -> Result<Vec<(String, Affiliation)>, StanzaError> {
        let count = usize::try_from(node.state.affiliations).unwrap_or(usize::MAX);
        if count == node.row.owners.len() {
            let owners = node.row.owners.iter();
            return Ok(owners.map(|owner| (owner.clone(), Affiliation::Owner)).collect());
        }
        let prefix = affiliations_prefix(self.address, node.incarnation());
        let affiliated = self.rows.scan(&prefix, &prefix, count)?.into_iter().map(|(key, row)| {
            let account = std::str::from_utf8(key.get(prefix.len()..)?).ok()?;
            Some((account.to_owned(), AffiliationRow::decode(row).ok()?.affiliation()))
        });
        affiliated
            .collect::<Option<_>>()
            .ok_or_else(StanzaError::internal_server_error)
    }
}
