//! Pubsub effects: what pubsub nodes and the shards of their subscribers owe each other, as durable effects.

mod row;

use std::sync::Arc;

use super::address::NodeAddress;
use super::config::{Config, SendLast};
use super::options::Options;
use super::rows::SubscriptionRow;
use crate::engine::account::roster::relation::RosterRelation;
use crate::link::Serial;
use crate::pubsub::attachments::Attached;
use crate::pubsub::collection_nodes::notice::{CollectionNotice, News, Way};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::Stanza;

pub(crate) use super::config::SlowSubscribers;

/// A notification for everybody in a shard who is subscribed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notify {
    /// Of which node.
    pub address: NodeAddress,
    /// Of which of the nodes that have had this address.
    pub incarnation: u64,
    /// Its number in the node's sequence: subscriptions that began there or later do not get it.
    pub number: u64,
    /// Only available resources get it, whatever the type of the message.
    pub only_available: bool,
    /// The node is gone: the subscriptions end with it.
    pub ends: bool,
    /// Subscriptions end, and nobody is told (`pubsub#notify_delete`).
    pub silent: bool,
    /// How it is to be delivered.
    pub terms: Terms,
    /// How it has come to the node, when that is a collection.
    pub way: Way,
    /// The message, without a `to`.
    pub stanza: Arc<Stanza>,
}

impl Notify {
    /// Its identity, if its node's shard has given it one.
    pub(crate) fn serial(&self) -> Option<Serial> {
        (self.terms.serial > 0).then(|| Serial::new(self.address.slot(), self.incarnation, self.terms.serial))
    }
}

/// How a node wants a notification to be delivered.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Terms {
    /// When it was published, in microseconds; 0: nobody has said.
    #[prost(uint64, tag = "1")]
    pub(crate) at: u64,
    /// In how many milliseconds everybody shall have it; 0: whenever that is possible.
    #[prost(uint32, tag = "2")]
    pub(crate) within: u32,
    /// What becomes of it when a subscriber cannot take it: one of [`SlowSubscribers`].
    #[prost(int32, tag = "3")]
    pub(crate) slow: i32,
    /// The stamp of its [`Serial`]; 0: it has none.
    #[prost(uint64, tag = "4")]
    pub(crate) serial: u64,
}

impl Eq for Terms {}

impl Terms {
    /// When everybody shall have it, in microseconds.
    pub(crate) fn deadline(&self) -> Option<u64> {
        (self.within > 0).then(|| self.at.saturating_add(u64::from(self.within) * 1000))
    }
}

/// What the subscriber's shard knows of a subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SubscriberRow {
    /// What the subscriber has chosen.
    #[prost(message, optional, tag = "1")]
    pub(crate) options: Option<Options>,
    /// The number of the last notification before the subscription.
    #[prost(uint64, tag = "2")]
    pub(crate) since: u64,
    /// The last item is sent to a resource that becomes available.
    #[prost(bool, tag = "3")]
    pub(crate) last_on_presence: bool,
}

impl Eq for SubscriberRow {}

impl SubscriberRow {
    /// What a node's configuration and a subscription make of it.
    pub(crate) fn of(config: &Config, subscription: &SubscriptionRow) -> Self {
        Self {
            options: subscription.options,
            since: subscription.since,
            last_on_presence: config.send_last_published_item() == SendLast::OnSubAndPresence,
        }
    }
}

/// What a subscriber's shard has found out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A notification came back with an error that says that there is nobody (XEP-0060 §12.4).
    Undeliverable,
    /// A temporary subscription is over: its subscriber is unavailable (§12.5).
    Unavailable,
    /// A resource has become available and wants the last item (§12.2), or all that it has missed since then (XEP-0312), in
    /// microseconds; 0: it does not say.
    Available {
        /// Since when it was away.
        since: u64,
    },
}

/// An effect of pubsub, from one shard on another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PubsubEffect {
    /// Subscribers are notified.
    Notify(Notify),
    /// Contacts of an account are notified of one of its nodes, at those of their resources that want to be (XEP-0163 §4.3.2). Not below
    /// feature level 3.
    NotifyContacts {
        /// Of what.
        notify: Notify,
        /// Accounts of the shard; devices of it not below feature level 5.
        contacts: Vec<Jid>,
        /// Some of them may be subscribed, too; those are notified as subscribers.
        has_followers: bool,
    },
    /// This subscription is notified from now on, or in another way.
    Follow {
        /// To which node.
        address: NodeAddress,
        /// Of which of the nodes that have had this address.
        incarnation: u64,
        /// The subscribed address.
        jid: Jid,
        /// Which of its subscriptions.
        subid: String,
        /// What is asked of notifications.
        row: SubscriberRow,
    },
    /// This subscription is not notified any more.
    Unfollow {
        /// To which node.
        address: NodeAddress,
        /// Of which of the nodes that have had this address.
        incarnation: u64,
        /// The subscribed address.
        jid: Jid,
        /// Which of its subscriptions.
        subid: String,
    },
    /// Somebody is subscribed because an owner's roster lets it in: the owner's account says so when that changes. Not below feature level 3.
    Grant {
        /// To which node.
        address: NodeAddress,
        /// Which of the nodes that have had this address.
        incarnation: u64,
        /// Whose roster.
        owner: BareJid,
        /// Who is subscribed.
        contact: BareJid,
        /// What the roster said.
        roster_relation: RosterRelation,
    },
    /// The roster of an owner says something else about a subscriber.
    RelationChanged {
        /// Which node is to hear of it.
        address: NodeAddress,
        /// Which of the nodes that have had this address.
        incarnation: u64,
        /// Who is subscribed.
        contact: BareJid,
        /// What the roster says now.
        roster_relation: RosterRelation,
    },
    /// A node hears of its child or its collection (XEP-0248). Not below feature level 3.
    CollectionNotice(CollectionNotice),
    /// Somebody is subscribed to the root collection of a service (XEP-0248 §8.1), or nobody any more. Not below feature level 4.
    Rooted {
        /// The root.
        address: NodeAddress,
        /// Which of the roots that the service has had; 0: nobody is.
        incarnation: u64,
    },
    /// A node hears of attachments, or of who may see them (XEP-0470). Not below feature level 4.
    Attached {
        /// Which node.
        address: NodeAddress,
        /// What it hears.
        attached: Attached,
    },
    /// The node hears of its subscriber.
    Report {
        /// Which node.
        address: NodeAddress,
        /// Which of the nodes that have had this address; 0: whichever it is.
        incarnation: u64,
        /// The subscribed address; of [`Finding::Available`] the resource.
        jid: Jid,
        /// Which of its subscriptions; empty: all of them.
        subid: String,
        /// What.
        finding: Finding,
    },
}

impl PubsubEffect {
    /// The serial of a notification that has one.
    pub(crate) fn serial(&self) -> Option<Serial> {
        match self {
            Self::Notify(notify) => notify.serial(),
            _ => None,
        }
    }

    /// How a notification is to be delivered.
    pub(crate) fn terms(&self) -> Terms {
        match self {
            Self::Notify(notify) | Self::NotifyContacts { notify, .. } => notify.terms,
            _ => Terms::default(),
        }
    }

    /// Whether it changes what is kept about a node, and not only who is notified or what a device is sent now.
    pub(crate) fn is_lasting(&self) -> bool {
        match self {
            Self::Notify(_) | Self::NotifyContacts { .. } | Self::Follow { .. } | Self::Unfollow { .. } => false,
            Self::CollectionNotice(kin) => !matches!(kin.news, News::Event(_)),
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
            | Self::Report { address, .. } => address,
        }
    }
}
