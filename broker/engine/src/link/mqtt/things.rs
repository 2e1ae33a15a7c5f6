//! What shards send each other for the topics of things.

use super::Message;
use super::peer::{Audience, Deliver, Publication, Publish};
use crate::engine::rights::Accounts;

/// The topic of the events for a thing.
pub const EVENTS: &str = "$things/events";

/// Parameters that a message sets at a thing for one caller. The caller's right is asked about again when the message
/// leaves a queue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Commanded {
    /// This and `caller` are bare JIDs.
    #[prost(string, tag = "1")]
    pub thing: String,
    /// The account that has asked for them.
    #[prost(string, tag = "2")]
    pub caller: String,
    /// The node of the thing that has them.
    #[prost(message, required, tag = "3")]
    pub node: heronry_xmpp::xep::iot::NodeRef,
    /// Their names.
    #[prost(string, repeated, tag = "4")]
    pub names: Vec<String>,
}

/// A client of an account has subscribed to what waits for a thing, or has returned with such a subscription.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Subscribed {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// The topic filter.
    #[prost(string, tag = "2")]
    pub filter: String,
}

/// A publication to the topic of a shadow, which goes on to its audiences only if that account is no thing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Screened {
    /// The bare JID that the topic names.
    #[prost(string, tag = "1")]
    pub account: String,
    /// The messages.
    #[prost(message, required, tag = "2")]
    pub publication: Publication,
    /// Their subscribers, by shard.
    #[prost(message, repeated, tag = "3")]
    pub audiences: Vec<Audience>,
    /// A will that its topic has yet to take, in place of a publication. Not below feature level 18.
    #[prost(message, optional, boxed, tag = "4")]
    pub will: Option<Box<ScreenedWill>>,
}

impl Screened {
    /// A will whose topic names this account.
    pub fn of_will(account: String, will: ScreenedWill) -> Self {
        Self {
            account,
            will: Some(Box::new(will)),
            ..Self::default()
        }
    }
}

/// A will between the shard of its topic and that of the thing which the topic may name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScreenedWill {
    /// The will, with its topic.
    #[prost(message, required, tag = "1")]
    pub will: Publish,
    /// The shard of its client.
    #[prost(uint32, tag = "2")]
    pub from: u32,
    /// No thing objects, and the will is on its way back to its topic.
    #[prost(bool, tag = "3")]
    pub has_passed: bool,
}

impl Deliver {
    /// Whether it is a command for clients of one device, which passes no topic. Not below feature level 23.
    #[inline]
    pub const fn is_command(&self) -> bool {
        self.is_for_members && self.readers.are_of_shadow
    }

    /// Whether a member of a shared subscription has handed it on.
    #[inline]
    pub const fn is_handed_on(&self) -> bool {
        self.is_for_members && !self.readers.are_of_shadow
    }

    /// A message of the things service to a qualified topic.
    pub fn of_things(topic: String, message: Message, readers: Accounts, at: u64) -> Self {
        Self {
            publication: Publication {
                topic,
                publisher: String::new(),
                messages: vec![message],
                at,
                commands: Vec::new(),
            },
            readers,
            ..Self::default()
        }
    }
}
