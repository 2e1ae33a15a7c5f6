//! The actors of entities, as state machines without I/O (`docs/decisions/0038-actors.md`).
//!
//! An entity is a passive record in its shard. While it has work of more than one step, it also has an actor: a
//! [`NodeActor`] keeps an audience, and a [`SessionActor`] a backlog. The shard asks for one slice or page at a time,
//! numbers the deliveries, and does all writing. An actor has nothing that is not in rows or in the shard, so it can be
//! dropped at any time.
//!
//! The shard decides which actors exist (`engine/actors.rs`) and says so by [`Order`]s. The caller keeps a [`Machine`]
//! for each [`Activation`], and drives it beside the shard's thread:
//!
//! ```text
//! Order ► receive ► next ─┬─ Read  ► the caller scans the applied rows ► page ► next
//!                         ├─ Reply ► Shard::from_actor                        ► next
//!                         └─ None  ► idle
//! ```

pub mod audience;
pub mod body;
pub mod node_actor;
pub mod rendering;
pub mod session_actor;
pub mod subscriber;

use crate::link::SessionId;
use crate::link::address::NodeAddress;
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::BareJid;

pub use node_actor::{NodeActor, NodeMessage};
pub use session_actor::{SessionActor, SessionMessage};

/// The entity that an actor works for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Entity {
    /// A pubsub node with subscribers in this shard.
    Node(NodeAddress),
    /// A room with occupants in this shard.
    Room(BareJid),
    /// A qualified topic with MQTT subscribers in this shard.
    Topic(Box<str>),
    /// The deliveries that have waited for topics. Their actor keeps nothing: its answer is their next turn.
    Deliveries,
    /// The session of the MQTT client with this full JID.
    Client(Box<str>),
    /// A session of XMPP.
    Session(SessionId),
    /// The shard's log of the rooms' dispatches, which is a backlog like a session's.
    Dispatches,
}

/// The number of an actor from its activation to its passivation or failure. A shard uses none twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Activation(pub(crate) u64);

/// What a shard wants of an actor. A message for an activation that has no actor starts one.
#[derive(Debug)]
pub enum Order {
    /// Give this to a node's actor.
    Node(Activation, NodeMessage),
    /// Give this to a session's actor.
    Session(Activation, SessionMessage),
    /// Drop the actor, of which the shard awaits no reply.
    Passivate(Activation),
}

/// The state machine of an actor. It replies once to each message.
pub trait Machine: Default + Send + 'static {
    /// The kind of actor, in metrics and logs.
    const KIND: &'static str;

    /// What its shard sends.
    type Message: Send + 'static;

    /// Takes a message, while it is idle.
    fn receive(&mut self, message: Self::Message);

    /// What the caller has to do next; `None` when the actor is idle.
    fn next(&mut self) -> Option<Want>;

    /// Takes the rows of the [`Want::Read`] that it has just returned.
    fn page(&mut self, rows: Vec<(Key, Value)>);
}

/// What an actor wants of its caller.
#[derive(Debug)]
pub enum Want {
    /// Read these rows as they are applied now, which may be slow, and call [`Machine::page`].
    Read(Read),
    /// Give this to `Shard::from_actor`.
    Reply(Reply),
}

/// A request for a page of rows.
#[derive(Clone, Debug)]
pub struct Read {
    /// The prefix of the keys.
    pub prefix: Key,
    /// The first key.
    pub from: Key,
    /// The most rows to return.
    pub limit: usize,
}

/// An actor's reply to a message.
#[derive(Debug)]
pub struct Reply {
    /// The memory that the actor holds until its next message, as an estimate.
    pub(crate) bytes: usize,
    pub(crate) answer: Answer,
}

/// What a shard asks an actor.
#[derive(Clone, Debug)]
pub enum Request {
    /// The next slice of an audience, from a node's actor.
    Slice(node_actor::SliceRequest),
    /// The next page of a backlog, from a session's actor.
    Page(session_actor::PageRequest),
}

/// The answer to the [`Request`] of the same name.
#[derive(Debug)]
pub enum Answer {
    /// From a node actor.
    Slice(node_actor::SliceAnswer),
    /// From a session actor.
    Page(session_actor::Page),
}

/// What has changed since an actor's last message, among the things that it may have in memory.
#[derive(Debug)]
pub(crate) enum Changes {
    /// The rows or members with these keys.
    Keys(Vec<Key>),
    /// Too much to list.
    All,
}

/// The most keys in [`Changes`].
const CHANGES_MAX: usize = 1024;

impl Default for Changes {
    fn default() -> Self {
        Self::Keys(Vec::new())
    }
}

impl Changes {
    pub(crate) fn add(&mut self, key: &Key) {
        match self {
            Self::Keys(keys) if keys.len() < CHANGES_MAX => keys.push(key.clone()),
            _ => *self = Self::All,
        }
    }
}

impl Request {
    /// The prefix of the rows that the actor reads for it, if it reads any.
    pub(crate) fn prefix(&self) -> Option<&Key> {
        match self {
            Self::Slice(request) => request.rows.as_ref(),
            Self::Page(request) => Some(&request.prefix),
        }
    }
}

/// The lowest key after this one.
pub fn successor(key: &[u8]) -> Key {
    [key, &[0]].concat().into()
}
