//! Publish-subscribe (XEP-0060): nodes of a service, or of an account (XEP-0163).
//!
//! ```no_run
//! # use heronry_client::{Client, jid::BareJid, pubsub::{Change, Item, NodeConfig, SubscribeOptions}, xml::Element};
//! # async fn example(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
//! let readings = client.pubsub(BareJid::parse("pubsub.example.org")?).node("kitchen/temperature");
//! readings.create(&NodeConfig::new().max_items(100)).await?;
//! readings.publish(&Item::new(Element::new("reading", "urn:example:1").with_text("21.5"))).await?;
//!
//! let mut changes = readings.follow(&SubscribeOptions::new()).await?;
//! while let Some(change) = changes.next().await {
//!     if let Change::Published(item) = change {
//!         println!("{}: {:?}", item.id, item.payload);
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Every verb is one request and returns when the service has answered: with Heronry, what was published is then
//! durable. [`Node::follow`] is more than a request: a subscription that outlives connections and sessions and asks for
//! what it missed.

mod approval;
mod collections;
mod config;
mod follower;
mod following;
mod form;
mod items;
mod node;
mod notification;
mod options;
mod owner;
mod position;
mod readers;
mod refusal;
mod search;
mod service;
mod since;

pub(crate) use self::readers::Readers;
pub use self::{
    approval::SubscriptionRequest,
    config::{AccessModel, NodeConfig, PublishModel, SendLast, SlowSubscribers},
    following::{Change, Following, Missed},
    items::{Item, ItemsQuery, Page},
    node::{Node, Subscribed, SubscriptionState},
    notification::Notification,
    options::{Below, SubscribeOptions},
    owner::Affiliation,
    position::{NotAPosition, Position},
    refusal::Refusal,
    search::{Found, GeoPoint, NotAPlace, Place, Search},
    service::Service,
    since::Since,
};

pub(crate) const NS: &str = "http://jabber.org/protocol/pubsub";
pub(crate) const OWNER: &str = "http://jabber.org/protocol/pubsub#owner";
pub(crate) const EVENT: &str = "http://jabber.org/protocol/pubsub#event";
/// What Heronry adds: numbers of notifications, and requests for those that were missed.
pub(crate) const SEQUENCE: &str = "urn:heronry:pubsub:0";
