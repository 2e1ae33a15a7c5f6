//! Pubsub effects: the durable effects between pubsub nodes and the shards of their subscribers.

pub mod attachments;
pub mod notice;
pub mod options;
mod row;

use std::sync::Arc;

use super::address::NodeAddress;
use crate::engine::account::roster::relation::RosterRelation;
use crate::link::Serial;
use crate::link::pubsub::attachments::Attached;
use crate::link::pubsub::notice::{CollectionNotice, News, Way};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;
use options::Options;

/// A notification for all subscribers in a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notify {
    /// The node.
    pub address: NodeAddress,
    /// Its incarnation, which distinguishes the nodes that have had this address.
    pub incarnation: u64,
    /// Its number in the node's sequence: subscriptions that began there or later do not get it.
    pub number: u64,
    /// Only available resources get it, whatever the type of the message.
    pub only_available: bool,
    /// The node is gone: the subscriptions end with it.
    pub ends: bool,
    /// Subscriptions end without a notification (`pubsub#notify_delete`).
    pub silent: bool,
    /// How it is to be delivered.
    pub terms: Terms,
    /// Its path to the node, when that is a collection.
    pub way: Way,
    /// The message, without a `to`.
    pub stanza: Arc<Stanza>,
}

impl Notify {
    /// Its identity, if its node's shard has given it one.
    pub fn serial(&self) -> Option<Serial> {
        (self.terms.serial > 0).then(|| Serial::new(self.address.slot(), self.incarnation, self.terms.serial))
    }
}

/// A node's terms for the delivery of a notification.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Terms {
    /// When it was published, in microseconds; 0 if unknown.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The milliseconds within which all subscribers shall have it; 0 for no deadline.
    #[prost(uint32, tag = "2")]
    pub within: u32,
    /// The policy for a subscriber that cannot take it: one of the pubsub service's `SlowSubscribers`.
    #[prost(int32, tag = "3")]
    pub slow: i32,
    /// The stamp of its [`Serial`]; 0: it has none.
    #[prost(uint64, tag = "4")]
    pub serial: u64,
}

impl Eq for Terms {}

impl Terms {
    /// The time by which all subscribers shall have it, in microseconds.
    pub fn deadline(&self) -> Option<u64> {
        (self.within > 0).then(|| self.at.saturating_add(u64::from(self.within) * 1000))
    }
}

/// A subscription as the subscriber's shard stores it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SubscriberRow {
    /// The subscriber's options.
    #[prost(message, optional, tag = "1")]
    pub options: Option<Options>,
    /// The number of the last notification before the subscription.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The last item is sent to a resource that becomes available.
    #[prost(bool, tag = "3")]
    pub last_on_presence: bool,
    /// It is notified only while its account administers the service.
    #[prost(bool, tag = "4")]
    pub is_by_office: bool,
    /// It is notified only while access rules open its node. Older programs neither set nor read it.
    #[prost(bool, tag = "5")]
    pub is_by_rules: bool,
}

impl Eq for SubscriberRow {}

/// A finding of a subscriber's shard, which is reported to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A notification came back with an error that means that the recipient does not exist (XEP-0060 §12.4).
    Undeliverable,
    /// A temporary subscription is over: its subscriber is unavailable (§12.5).
    Unavailable,
    /// A resource has become available and wants the last item (§12.2), or all items that it has missed (XEP-0312).
    Available {
        /// The start of its absence, in microseconds; 0 if its presence does not state one.
        since: u64,
    },
}

/// A step in counting the nodes of an account against its quota. The numbers are stored and sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum QuotaStep {
    /// The node's shard asks the account's for a place.
    Ask = 0,
    /// A place is reserved.
    Grant = 1,
    /// The quota is used up.
    Refuse = 2,
    /// The node exists, and counts.
    Add = 3,
    /// The node counts no more.
    Subtract = 4,
}

/// An effect of pubsub, from one shard on another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PubsubEffect {
    /// Subscribers are notified.
    Notify(Notify),
    /// Contacts of an account are notified of one of its nodes, at their interested resources (XEP-0163 §4.3.2). Not
    /// below feature level 3.
    NotifyContacts {
        /// The notification.
        notify: Notify,
        /// Accounts of the shard; devices of it not below feature level 5.
        contacts: Vec<Jid>,
        /// Some of them may be subscribed, too; those are notified as subscribers.
        has_followers: bool,
    },
    /// The subscriber's shard adds or updates a subscription.
    Follow {
        /// The node.
        address: NodeAddress,
        /// Its incarnation.
        incarnation: u64,
        /// The subscribed address.
        jid: Jid,
        /// The SubID.
        subid: String,
        /// The settings for its notifications.
        row: SubscriberRow,
    },
    /// The subscriber's shard stops notifying a subscription.
    Unfollow {
        /// The node.
        address: NodeAddress,
        /// Its incarnation.
        incarnation: u64,
        /// The subscribed address.
        jid: Jid,
        /// The SubID.
        subid: String,
    },
    /// A subscription depends on an owner's roster, so the owner's account reports changes of the relation. Not below
    /// feature level 3.
    Grant {
        /// The node.
        address: NodeAddress,
        /// Its incarnation.
        incarnation: u64,
        /// The owner of the roster.
        owner: BareJid,
        /// The subscriber.
        contact: BareJid,
        /// The relation that granted access.
        roster_relation: RosterRelation,
    },
    /// A subscriber's relation in the roster of an owner has changed.
    RelationChanged {
        /// The receiving node.
        address: NodeAddress,
        /// Its incarnation.
        incarnation: u64,
        /// The subscriber.
        contact: BareJid,
        /// The new relation.
        roster_relation: RosterRelation,
    },
    /// A notice from a node's child or collection (XEP-0248). Not below feature level 3.
    CollectionNotice(CollectionNotice),
    /// The root collection of a service (XEP-0248 §8.1) has got its first subscriber or lost its last. Not below
    /// feature level 4.
    Rooted {
        /// The root.
        address: NodeAddress,
        /// Its incarnation; 0 when it has no subscriber.
        incarnation: u64,
    },
    /// Attachments or their models have changed (XEP-0470). Not below feature level 4.
    Attached {
        /// The receiving node.
        address: NodeAddress,
        /// The change.
        attached: Attached,
    },
    /// A step between the shards of a node and of its creator. Not below feature level 11.
    Quota {
        /// The node.
        address: NodeAddress,
        /// Its creator.
        account: BareJid,
        /// The step.
        step: QuotaStep,
    },
    /// A subscriber's shard reports a finding to the node.
    Report {
        /// The node.
        address: NodeAddress,
        /// Its incarnation; 0 for any.
        incarnation: u64,
        /// The subscribed address; for [`Finding::Available`] the resource.
        jid: Jid,
        /// The SubID; empty for all subscriptions of the address.
        subid: String,
        /// The finding.
        finding: Finding,
    },
}

impl PubsubEffect {
    /// The serial of a notification that has one.
    pub fn serial(&self) -> Option<Serial> {
        match self {
            Self::Notify(notify) => notify.serial(),
            _ => None,
        }
    }

    /// How a notification is to be delivered.
    pub fn terms(&self) -> Terms {
        match self {
            Self::Notify(notify) | Self::NotifyContacts { notify, .. } => notify.terms,
            _ => Terms::default(),
        }
    }

    /// Whether it changes the stored state of a node, as opposed to only the recipients of notifications or a delivery
    /// to a device.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Notify(_) | Self::NotifyContacts { .. } | Self::Follow { .. } | Self::Unfollow { .. } => false,
            // Restored nodes are counted anew.
            Self::Quota { .. } => false,
            Self::CollectionNotice(notice) => !matches!(notice.news, News::Event(_)),
            Self::Report { finding, .. } => !matches!(finding, Finding::Available { .. }),
            Self::Grant { .. } | Self::RelationChanged { .. } | Self::Rooted { .. } | Self::Attached { .. } => true,
        }
    }

    /// The node it is about.
    pub fn address(&self) -> &NodeAddress {
        match self {
            Self::Notify(Notify { address, .. })
            | Self::NotifyContacts {
                notify: Notify { address, .. },
                ..
            }
            | Self::Follow { address, .. }
            | Self::Unfollow { address, .. }
            | Self::Grant { address, .. }
            | Self::RelationChanged { address, .. }
            | Self::CollectionNotice(CollectionNotice { address, .. })
            | Self::Rooted { address, .. }
            | Self::Attached { address, .. }
            | Self::Quota { address, .. }
            | Self::Report { address, .. } => address,
        }
    }
}
