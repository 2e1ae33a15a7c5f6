//! Subscription options. What a subscription can be told to do: a form, with methods for the fields that are used most
//! (XEP-0060 §16.4.2).

use std::time::{Duration, SystemTime};

use heronry_xmpp::xml::Element;

use super::form::Fields;
use crate::Show;

/// Options of a subscription (§6.3). What is not said is the service's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscribeOptions {
    fields: Fields,
    /// For this device and not for the account.
    pub(super) this_device: bool,
}

/// What who subscribes to a collection hears of (XEP-0248 §6.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Below {
    /// Items of the nodes in it.
    Items,
    /// Which nodes there are, and how they are configured.
    Nodes,
    /// Both.
    Everything,
}

impl SubscribeOptions {
    const FORM_TYPE: &str = "http://jabber.org/protocol/pubsub#subscribe_options";

    /// The account subscribes, for good: all of its devices that are there are notified, so say that you are
    /// ([`Client::set_presence`](crate::Client::set_presence)).
    pub fn new() -> Self {
        Self::default()
    }

    /// This device subscribes and not the account: it is notified whether it has said that it is there or not. A
    /// subscription for an address that never comes back stays until the service finds out.
    #[must_use]
    pub fn for_this_device(mut self) -> Self {
        self.this_device = true;
        self
    }

    /// The subscription ends then (§12.18).
    #[must_use]
    pub fn until(self, end: SystemTime) -> Self {
        let end = humantime::format_rfc3339_seconds(end).to_string();
        self.field("pubsub#expire", [end])
    }

    /// The subscription ends when we are not there any more (§12.5).
    #[must_use]
    pub fn until_unavailable(self) -> Self {
        self.field("pubsub#expire", ["presence"])
    }

    /// Only devices that show one of these are notified.
    #[must_use]
    pub fn only_while(self, shows: &[Show]) -> Self {
        let word = |show: &Show| show.word().unwrap_or("online");
        self.field("pubsub#show-values", shows.iter().map(word))
    }

    /// Notifications are collected and come together, at most once in this time.
    #[must_use]
    pub fn digest(self, every: Duration) -> Self {
        self.field("pubsub#digest", ["1"])
            .field("pubsub#digest_frequency", [every.as_millis().to_string()])
    }

    /// What we hear of a collection: of the nodes in it, or, when `deep`, also of what is in collections in it, and so
    /// on.
    #[must_use]
    pub fn below(self, what: Below, deep: bool) -> Self {
        let word = match what {
            Below::Items => "items",
            Below::Nodes => "nodes",
            Below::Everything => "all",
        };
        self.field("pubsub#subscription_type", [word])
            .field("pubsub#subscription_depth", [if deep { "all" } else { "1" }])
    }

    /// Any field, by its name in the form.
    #[must_use]
    pub fn field<T: Into<String>>(mut self, var: &str, values: impl IntoIterator<Item = T>) -> Self {
        self.fields.set(var, values.into_iter().map(Into::into).collect());
        self
    }

    /// The values of a field; `None` when it is not said.
    pub fn values(&self, var: &str) -> Option<&[String]> {
        self.fields.values(var)
    }

    /// Reads the form of a service.
    pub(super) fn read(x: &Element) -> Option<Self> {
        Some(Self {
            fields: Fields::read(x)?,
            this_device: false,
        })
    }

    pub(super) fn submission(&self) -> Element {
        self.fields.submission(Self::FORM_TYPE)
    }

    /// The element beside a request to subscribe; none when nothing is said.
    pub(super) fn beside(&self) -> Option<Element> {
        (!self.fields.is_empty()).then(|| Element::new("options", super::NS).with_child(self.submission()))
    }
}
