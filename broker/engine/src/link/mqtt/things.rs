//! What shards send each other for the topics of things.

use super::Message;
use super::peer::{Audience, Deliver, Publication, Publish};
use crate::engine::rights::Accounts;

/// The topic of the events for a thing.
pub const EVENTS: &str = "$things/events";

/// Parameters that a message sets at a thing for one caller, or else the command that it is. The caller's right is asked
/// about again when the message leaves a queue.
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
    /// Until this time a later connection gets the message too; 0 if none does. Older programs neither set nor read it.
    #[prost(uint64, tag = "5")]
    pub until: u64,
    /// In place of all the above. Not below feature level 29.
    #[prost(message, optional, tag = "6")]
    pub attempt: Option<Attempt>,
}

/// One sending of a command, of which the things service wants a [`CommandReceipt`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Attempt {
    /// The id of the command.
    #[prost(string, tag = "1")]
    pub id: String,
    /// When it was sent. `None` for the document of a rollout, which each connection is sent anew.
    #[prost(uint64, optional, tag = "2")]
    pub sent: Option<u64>,
}

impl Attempt {
    /// The attempt that a message with these facts is, if any.
    #[inline]
    pub fn of(commands: &[Commanded]) -> Option<&Self> {
        commands.first()?.attempt.as_ref()
    }
}

impl From<Attempt> for Commanded {
    fn from(attempt: Attempt) -> Self {
        Self {
            attempt: Some(attempt),
            ..Self::default()
        }
    }
}

/// A command has left the queue of a client, or has not got into it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CommandReceipt {
    /// A full JID.
    #[prost(string, tag = "1")]
    pub client: String,
    /// The command.
    #[prost(message, required, tag = "2")]
    pub attempt: Attempt,
    /// Why it has.
    #[prost(enumeration = "Outcome", tag = "3")]
    pub outcome: i32,
    /// When the connection began that has acknowledged it; otherwise 0.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
}

/// What has become of an [`Attempt`] in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Outcome {
    /// The command has ended or expired, or was sent anew.
    Outdated = 0,
    /// PUBACK or PUBREC has come.
    Acknowledged = 1,
    /// The session has ended.
    SessionEnded = 2,
    /// The sender or the device has lost a right.
    Denied = 3,
    /// A restore has paused the commands of the device.
    Paused = 4,
    /// The queue had no room.
    QueueFull = 5,
    /// It exceeds the client's Maximum Packet Size.
    TooLarge = 6,
    /// A backup has the command, but neither its row in the queue nor its receipt.
    NotRestored = 7,
    /// It is a rollout's job, which is checked again before a new connection gets it.
    Unchecked = 8,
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
