//! Node configuration. What a node can be told to do: a form, with methods for the fields that are used most (XEP-0060
//! §16.4.4).

use std::time::Duration;

use heronry_xmpp::xml::Element;

use super::{GeoPoint, form::Fields};

/// Who may subscribe to a node and read its items (§4.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessModel {
    /// Everybody.
    Open,
    /// Who may see an owner's presence.
    Presence,
    /// Who is in certain groups of an owner's roster ([`NodeConfig::roster_groups`]).
    Roster,
    /// Whom an owner approves.
    Authorize,
    /// Whom an owner has made a member.
    Whitelist,
}

/// Who may publish to a node (§16.4.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishModel {
    /// Its owners, and those they have made publishers.
    Publishers,
    /// Subscribers too.
    Subscribers,
    /// Everybody.
    Open,
}

/// When the last item is sent by itself (§6.1.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendLast {
    /// Never.
    Never,
    /// To who subscribes.
    OnSubscription,
    /// Also to subscribers that become available.
    OnSubscriptionAndPresence,
}

/// What becomes of notifications that a subscriber's device cannot take now. Heronry's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowSubscribers {
    /// They wait.
    Keep,
    /// Only the newest waits.
    Newest,
    /// The device is disconnected, unless it has lost its connection already.
    Disconnect,
}

/// The configuration of a node. What is not said stays as it is, or is the service's default for a new node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeConfig(Fields);

impl NodeConfig {
    const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#node_config";
    const PRECONDITIONS_FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#publish-options";

    /// Nothing said yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// A name for people.
    #[must_use]
    pub fn title(self, title: &str) -> Self {
        self.field("pubsub#title", [title])
    }

    /// The namespace of payloads. Heronry refuses others.
    #[must_use]
    pub fn payload(self, namespace: &str) -> Self {
        self.field("pubsub#type", [namespace])
    }

    /// Words by which the node is found ([`Search::tags`](super::Search::tags)).
    #[must_use]
    pub fn tags(self, tags: &[&str]) -> Self {
        self.field("heronry#tags", tags.iter().copied())
    }

    /// What the thing behind the node can do, as namespaces ([`Search::features`](super::Search::features)).
    #[must_use]
    pub fn features(self, namespaces: &[&str]) -> Self {
        self.field("heronry#features", namespaces.iter().copied())
    }

    /// Where the thing behind the node is ([`Search::near`](super::Search::near)).
    #[must_use]
    pub fn location(self, place: GeoPoint) -> Self {
        self.field("heronry#location", [place.to_string()])
    }

    /// The node has other nodes in it and no items of its own (XEP-0248).
    #[must_use]
    pub fn collection(self) -> Self {
        self.field("pubsub#node_type", ["collection"])
    }

    /// The node is in these collections and in no others.
    #[must_use]
    pub fn within(self, collections: &[&str]) -> Self {
        self.field("pubsub#collection", collections.iter().copied())
    }

    /// Who may subscribe and read items.
    #[must_use]
    pub fn access(self, model: AccessModel) -> Self {
        let word = match model {
            AccessModel::Open => "open",
            AccessModel::Presence => "presence",
            AccessModel::Roster => "roster",
            AccessModel::Authorize => "authorize",
            AccessModel::Whitelist => "whitelist",
        };
        self.field("pubsub#access_model", [word])
    }

    /// The groups that [`AccessModel::Roster`] lets in.
    #[must_use]
    pub fn roster_groups(self, groups: &[&str]) -> Self {
        self.field("pubsub#roster_groups_allowed", groups.iter().copied())
    }

    /// Who may publish.
    #[must_use]
    pub fn publish_model(self, model: PublishModel) -> Self {
        let word = match model {
            PublishModel::Publishers => "publishers",
            PublishModel::Subscribers => "subscribers",
            PublishModel::Open => "open",
        };
        self.field("pubsub#publish_model", [word])
    }

    /// Whether items are kept. Without that nobody can ask for what was missed.
    #[must_use]
    pub fn persist_items(self, persist: bool) -> Self {
        self.field("pubsub#persist_items", [if persist { "1" } else { "0" }])
    }

    /// How many items are kept; the oldest go.
    #[must_use]
    pub fn max_items(self, max: u32) -> Self {
        self.field("pubsub#max_items", [&*max.to_string()])
    }

    /// After what time items go by themselves, in whole seconds.
    #[must_use]
    pub fn item_expire(self, after: Duration) -> Self {
        self.field("pubsub#item_expire", [&*after.as_secs().to_string()])
    }

    /// Whether subscribers hear of items that are retracted or too old.
    #[must_use]
    pub fn notify_retract(self, notify: bool) -> Self {
        self.field("pubsub#notify_retract", [if notify { "1" } else { "0" }])
    }

    /// When the last item is sent by itself.
    #[must_use]
    pub fn send_last(self, when: SendLast) -> Self {
        let word = match when {
            SendLast::Never => "never",
            SendLast::OnSubscription => "on_sub",
            SendLast::OnSubscriptionAndPresence => "on_sub_and_presence",
        };
        self.field("pubsub#send_last_published_item", [word])
    }

    /// The time in which every subscriber is to have been given a notification. While the server cannot do that,
    /// publishing is refused: `resource-constraint`, and [`is_transient`](crate::RequestError::is_transient).
    #[must_use]
    pub fn delivery_deadline(self, within: Duration) -> Self {
        self.field("heronry#delivery_deadline", [&*within.as_millis().to_string()])
    }

    /// What becomes of notifications that a subscriber's device cannot take now.
    #[must_use]
    pub fn slow_subscribers(self, policy: SlowSubscribers) -> Self {
        let word = match policy {
            SlowSubscribers::Keep => "keep",
            SlowSubscribers::Newest => "newest",
            SlowSubscribers::Disconnect => "disconnect",
        };
        self.field("heronry#slow_subscribers", [word])
    }

    /// Any field, by its name in the form.
    #[must_use]
    pub fn field<T: Into<String>>(mut self, var: &str, values: impl IntoIterator<Item = T>) -> Self {
        self.0.set(var, values.into_iter().map(Into::into).collect());
        self
    }

    /// The values of a field; `None` when it is not said.
    pub fn values(&self, var: &str) -> Option<&[String]> {
        self.0.values(var)
    }

    /// Reads the form of a service.
    pub(super) fn read(x: &Element) -> Option<Self> {
        Fields::read(x).map(Self)
    }

    pub(super) fn submission(&self) -> Element {
        self.0.submission(Self::FORM_TYPE)
    }

    /// The element beside a request that creates; none when nothing is said.
    pub(super) fn beside(&self, name: &'static str, ns: &'static str) -> Option<Element> {
        (!self.0.is_empty()).then(|| Element::new(name, ns).with_child(self.submission()))
    }

    /// The element beside a request that publishes (§7.1.5).
    pub(super) fn preconditions(&self) -> Element {
        let form = self.0.submission(Self::PRECONDITIONS_FORM_TYPE);
        Element::new("publish-options", super::NS).with_child(form)
    }
}
