//! Usage of a service's nodes: when each was last published to, and whether anybody needs it.
//!
//! A node's state has its [`UsageRow`], so a publish that is stored writes no further row. `passed` notes the
//! publishes that are not stored, `spare` removes topics to make room, `expiry` applies a policy's `expire_after`, and
//! `quota` counts the nodes of each account. `review` walks all nodes after an upgrade or a change of settings.
//! `domain` checks the quotas of the node's domain, and `counts` has the numbers of a service's nodes.

pub(crate) mod counts;
mod domain;
mod expiry;
mod passed;
mod quota;
mod review;
mod spare;

use std::collections::BTreeMap;

use super::Topics;
use crate::config::PublishModel;
use crate::rows::place;
use crate::{AccessModel, Config, Evaluation, Node, PubsubService};
use heronry_broker_engine::engine::Creators;
use heronry_broker_engine::engine::{Event, Io, Loss, Output};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::pubsub::{NodeCountRow, node_count_key};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
pub(super) use passed::LastPassed;
pub(crate) use quota::QuotaVerdict;

/// A day in the shard's microseconds.
const DAY: u64 = 86_400 * SECOND;

/// The `retained_until` of a value without an expiry.
const FOREVER: u64 = u64::MAX;

/// The usage of one node. Times are the shard's microseconds.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct UsageRow {
    /// The last publish of which a row knows.
    #[prost(uint64, tag = "1")]
    used_at: u64,
    /// Publishes that are not stored leave no trace up to this time; 0 if nothing is known about them.
    #[prost(uint64, tag = "2")]
    used_until: u64,
    /// A request has created or configured the node.
    #[prost(bool, tag = "3")]
    is_declared: bool,
    /// Some item was published otherwise than with QoS 0.
    #[prost(bool, tag = "4")]
    has_acknowledged: bool,
    /// The end of the retained value; 0 if there is none.
    #[prost(uint64, tag = "5")]
    retained_until: u64,
    /// The node's entry in the index of spare topics.
    #[prost(message, optional, tag = "6")]
    entry: Option<spare::Entry>,
    /// The node counts towards its creator's quota.
    #[prost(bool, tag = "7")]
    is_counted: bool,
}

/// A leader's state of the usage of its nodes.
#[derive(Debug, Default)]
pub struct Usage {
    unnoted: passed::Unnoted,
    /// When a publish last found no room there. Any topic may have been in use then.
    overflowed_at: u64,
    heads: spare::Heads,
    quotas: quota::Quotas,
    reviews: review::Reviews,
    /// The services whose nodes are being counted again.
    recounts: Vec<BareJid>,
    /// The number of each service's nodes that are not spare.
    needed: BTreeMap<BareJid, u64>,
    /// The largest of these numbers at the last tick, in thousandths of `nodes_per_shard_max`.
    pub needed_permille: u64,
}

/// Tracks the usage of a node, during one of its evaluations.
pub(crate) struct Tracker<'e, 'a> {
    cx: &'e mut Evaluation<'a>,
}

/// Usage's part of an evaluation.
#[derive(Default)]
pub(crate) struct AsUsed<'a> {
    /// `None` in an evaluation whose writes are not kept.
    pub(crate) topics: Option<&'a Topics>,
    /// As `topics`.
    pub(crate) meter: Option<&'a heronry_broker_engine::quotas::Meter>,
    /// The node's usage takes account of all that the evaluation has written.
    is_settled: bool,
    removed: Vec<Removed>,
}

/// The consequences of an evaluation for the leader's state.
#[derive(Default)]
pub(crate) struct Outcome {
    removed: Vec<Removed>,
    count: Option<NodeCountRow>,
}

/// A topic that has lost its values without a request.
struct Removed {
    address: NodeAddress,
    /// The label in the metric.
    cause: &'static str,
    /// The acknowledged values that count as lost.
    lost: u64,
}

impl UsageRow {
    /// The part that holds in a cluster to which a backup is restored. The node's review adds the rest.
    pub fn restored(self) -> Self {
        Self {
            used_at: self.used_at,
            is_declared: self.is_declared,
            has_acknowledged: self.has_acknowledged,
            retained_until: FOREVER,
            ..Self::default()
        }
    }
}

impl Node {
    /// Whether it is a topic at which all accounts of its domain may publish and read.
    pub(crate) fn is_open_topic(&self) -> bool {
        let config = &self.config;
        config.topic && config.access_model() == AccessModel::Open && config.publish_model() == PublishModel::Open
    }

    /// Notes whether a request has chosen the node's configuration.
    pub(crate) fn set_declared(&mut self, is_declared: bool) {
        if let Some(usage) = &mut self.state.usage {
            usage.is_declared = is_declared;
        }
    }

    /// Whether the next publish would make the same node again, apart from its values and its owner.
    fn is_implicit(&self) -> bool {
        let (row, state) = (&self.row, &self.state);
        self.is_unconfigured()
            && (self.is_open_topic() || row.is_state)
            && state.subscriptions + state.pending == 0
            && row.has_own_max_items != Some(true)
            && row.parents.is_empty()
    }

    /// Whether a publish has made it, and nobody has configured it, chained it, or given out an affiliation.
    pub(crate) fn is_unconfigured(&self) -> bool {
        let (row, state) = (&self.row, &self.state);
        state.usage.is_some_and(|usage| !usage.is_declared)
            && state.affiliations == row.owners.len() as u64
            && row.owners.iter().all(|owner| *owner == row.creator)
            && row.chain.is_none()
    }
}

impl<'a> Evaluation<'a> {
    /// The tracker of the node's usage.
    pub(crate) fn tracker(&mut self) -> Tracker<'_, 'a> {
        Tracker { cx: self }
    }
}

impl Tracker<'_, '_> {
    /// Whether a node of this address gets a [`UsageRow`].
    pub(crate) fn has_usage(&self) -> bool {
        self.cx.feature_level >= levels::USAGE && !self.cx.address.is_of_account() && !self.cx.address.node.is_root()
    }

    /// The usage of a node that is created now.
    pub(crate) fn new_usage(&self) -> Option<UsageRow> {
        self.has_usage().then(|| UsageRow {
            used_at: self.cx.now.0,
            used_until: self.cx.now.0,
            is_declared: true,
            ..UsageRow::default()
        })
    }

    /// Whether the item that is being published is an MQTT message with QoS 0.
    pub(crate) fn has_qos_0(&self) -> bool {
        self.cx.topic.source.as_ref().is_some_and(|message| message.qos == 0)
    }

    /// Notes a publish in the node's state, which the caller stores.
    pub(crate) fn note_publish(&mut self, node: &mut Node, has_qos_0: bool) -> Result<(), StanzaError> {
        let Some(former) = node.state.usage else { return Ok(()) };
        let used_until = self.cx.now.0 + self.unnoted_time(node);
        if used_until < former.used_until {
            self.note_passed_after(used_until);
        }
        node.state.usage = Some(UsageRow {
            used_at: former.used_at.max(self.cx.now.0),
            used_until,
            has_acknowledged: former.has_acknowledged || !(has_qos_0 || node.row.is_state),
            ..former
        });
        self.settle_usage(node)
    }

    /// Brings the node's usage up to date with its rows, the leader's memory and the settings. The caller stores the
    /// state, and sets the deadline.
    pub(crate) fn review_usage(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        let usage = match node.state.usage {
            Some(usage) => usage,
            None if self.has_usage() => self.usage_of_former_version(node)?,
            None => return Ok(()),
        };
        let (passed_at, latest) = (self.passed_at(), self.cx.now.0 + self.unnoted_time(node));
        let is_known = usage.used_until > 0 && passed_at <= usage.used_until;
        let (used_at, used_until) = match is_known {
            true => (usage.used_at, usage.used_until.min(latest)),
            false => (usage.used_at.max(passed_at), latest),
        };
        self.note_passed_after(used_until);
        node.state.usage = Some(UsageRow {
            used_at,
            used_until,
            retained_until: self.retained_until(node)?,
            ..usage
        });
        self.count_for_creator(node);
        self.index_if_spare(node)
    }

    /// Undoes what the usage of a node that is being deleted has caused.
    pub(crate) fn forget_usage(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        self.uncount_for_creator(node);
        self.set_entry(node, None)
    }

    /// The evaluation has succeeded. It may have changed whether its node is needed.
    pub(crate) fn usage_outcome(&mut self) -> Result<Outcome, StanzaError> {
        const NEEDS: [Table; 4] = [
            Table::PubsubNode,
            Table::PubsubAffiliation,
            Table::PubsubSubscription,
            Table::MqttRetained,
        ];
        if self.cx.address.is_of_account() {
            return Ok(Outcome::default());
        }
        if !self.cx.usage.is_settled
            && self.has_written(&NEEDS)
            && let Ok(Some(mut node)) = self.cx.node_if_any()
        {
            let former = node.state.clone();
            self.settle_usage(&mut node)?;
            if node.state != former {
                self.cx.put_state(&node);
            }
        }
        let count = match self.has_written(&[Table::PubsubNodeCount]) {
            true => self
                .cx
                .rows
                .read(&node_count_key(self.cx.own_slot(), &self.cx.address.service))?,
            false => None,
        };
        let removed = std::mem::take(&mut self.cx.usage.removed);
        Ok(Outcome { removed, count })
    }

    /// Updates the node's index entry and deadline. Neither is read or written if it is still right.
    fn settle_usage(&mut self, node: &mut Node) -> Result<(), StanzaError> {
        self.cx.usage.is_settled = true;
        let Some(mut usage) = node.state.usage else {
            return Ok(());
        };
        if self.has_written(&[Table::MqttRetained]) {
            usage.retained_until = self.retained_until(node)?;
            node.state.usage = Some(usage);
        }
        self.index_if_spare(node)?;
        let next = node.state.next_deadline;
        if self.usage_deadline(node).is_some_and(|end| next == 0 || end < next) {
            self.cx.expire_later(node)?;
        }
        Ok(())
    }

    fn has_written(&self, tables: &[Table]) -> bool {
        let mut written = self
            .cx
            .rows
            .writes()
            .iter()
            .filter_map(|write| Table::of_key(write.key()));
        written.any(|table| tables.contains(&table))
    }

    fn retained_until(&self, node: &Node) -> Result<u64, StanzaError> {
        let message = self
            .cx
            .retained_row()?
            .and_then(|row| self.cx.retained_message(node, &row));
        let end = |seconds| self.cx.now.0 + u64::from(seconds) * SECOND;
        Ok(message.map_or(0, |message| message.expiry.map_or(FOREVER, end)))
    }

    /// The usage of a node from below [`levels::USAGE`]. It counts as made by a publish if it has the default
    /// configuration, unless its history shows that it is older than its first item.
    fn usage_of_former_version(&self, node: &Node) -> Result<UsageRow, StanzaError> {
        let default = Config {
            access_model: node.config.access_model,
            publish_model: node.config.publish_model,
            ..self.cx.topic_config(Config::of_service(self.cx.limits()))
        };
        let first = self.cx.oldest_item(node)?.filter(|(_, item)| item.place == place(1, 0));
        let was_empty = node.state.sequence == 0 || first.is_some_and(|(_, item)| item.at != node.incarnation());
        Ok(UsageRow {
            used_at: self
                .cx
                .newest_item(node)?
                .map_or_else(|| node.incarnation(), |(_, item)| item.at),
            is_declared: was_empty
                || self.cx.config.pubsub_creators == Creators::Admins
                || node.row.config_within(self.cx.limits()) != default,
            has_acknowledged: true,
            ..UsageRow::default()
        })
    }
}

impl Usage {
    fn set_count(&mut self, service: &BareJid, count: &NodeCountRow) {
        let needed = count.nodes.saturating_sub(count.spare);
        self.needed.insert(service.clone(), needed);
    }
}

impl PubsubService<'_> {
    /// Carries out the consequences of a node's evaluation, whose transaction is the next to be finished.
    pub(crate) fn usage_evaluated(&mut self, service: &BareJid, outcome: Outcome, io: &mut Io<'_>) {
        if let Some(count) = outcome.count {
            self.pubsub.topics.usage.set_count(service, &count);
        }
        for Removed { address, cause, lost } in outcome.removed {
            self.forget_rights(address.entity(), io);
            self.engine.will_write(address.entity());
            io.out.push(Output::Count(Event::TopicRemoved(cause)));
            // A line for each topic would flood the log of a shard that stays full.
            self.engine.count_loss(Loss::TopicEvicted, service.as_str(), lost, io);
        }
    }

    /// Does the periodic work. No row is read unless something has changed.
    pub(crate) fn tick_usage(&mut self, io: &mut Io<'_>) {
        self.note_passed(io);
        self.review_nodes(io);
        self.recount_nodes(io);
        let usage = &mut self.pubsub.topics.usage;
        usage.quotas.expire(io.elapsed);
        let needed = usage.needed.values().max().copied().unwrap_or_default();
        usage.needed_permille = needed * 1000 / self.engine.config().limits.pubsub.nodes_per_shard_max.max(1);
    }
}
