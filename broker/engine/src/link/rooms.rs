//! Dispatches: the steps that one evaluation of a room sends to the shards of its occupants, and the stanzas that those
//! shards send back. Both travel as durable effects, so every shard sees a room's steps once and in the room's order.

use bytes::Bytes;

use crate::engine::Config;
use crate::link::{SessionId, ShardId};
use heronry_xmpp::jid::Jid;

/// A real JID that a room talks to.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Client {
    /// The address.
    #[prost(string, tag = "1")]
    pub jid: String,
    /// Its [`SessionId`]; empty for an address that is no session of an account here, to which stanzas are routed.
    #[prost(bytes = "vec", tag = "2")]
    session: Vec<u8>,
    /// The session's frame that entered the room, or that is being evaluated.
    #[prost(uint64, tag = "3")]
    pub frame: u64,
}

impl Client {
    /// A session of this cluster, as of one of its frames.
    pub fn of_session(jid: &Jid, session: SessionId, frame: u64) -> Self {
        Self {
            jid: jid.as_str().to_owned(),
            session: session.to_bytes().to_vec(),
            frame,
        }
    }

    /// An address that is reached by ordinary routing, such as one of another domain.
    pub fn routed(jid: &str) -> Self {
        Self {
            jid: jid.to_owned(),
            ..Self::default()
        }
    }

    /// Its session, if it is one of this cluster.
    pub fn session(&self) -> Option<SessionId> {
        SessionId::from_bytes(&self.session)
    }

    /// Its bare JID.
    pub(crate) fn user(&self) -> &str {
        self.jid.split_once('/').map_or(&self.jid, |(bare, _)| bare)
    }

    /// The shard that delivers to it: that of its account, or of its domain if that is foreign.
    pub fn shard(&self, config: &Config) -> ShardId {
        config.map.shard_of(self.slot(config))
    }

    /// The slot by which it has that shard.
    pub fn slot(&self, config: &Config) -> u16 {
        let user = self.user();
        let domain = user.split_once('@').map_or(user, |(_, domain)| domain);
        heronry_xmpp::jid::slot(if config.serves(domain) { user } else { domain })
    }
}

/// The steps of one evaluation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Dispatch {
    /// The room's bare JID.
    #[prost(string, tag = "1")]
    pub room: String,
    /// In the order in which they are carried out.
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<Step>,
}

/// An action with the clients that it is for; for a broadcast, the clients that are excluded.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Step {
    /// Those of the receiving shard.
    #[prost(message, repeated, tag = "1")]
    pub clients: Vec<Client>,
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6")]
    pub action: Option<Action>,
}

/// An action for a shard of occupants. Stanzas are encoded and have no `to`.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Action {
    /// The clients get the room's broadcasts from here on.
    #[prost(message, tag = "2")]
    Listen(Seat),
    /// The clients get no more broadcasts.
    #[prost(message, tag = "3")]
    Unlisten(()),
    /// The clients get this stanza.
    #[prost(bytes = "bytes", tag = "4")]
    Send(Bytes),
    /// Listeners get a stanza.
    #[prost(message, tag = "5")]
    Broadcast(Broadcast),
    /// The room is destroyed.
    #[prost(message, tag = "6")]
    Close(Close),
}

/// The data that a listener's shard keeps about its occupant.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seat {
    /// The occupant's nickname.
    #[prost(string, tag = "1")]
    pub nick: String,
    /// Whether it has that role.
    #[prost(bool, tag = "2")]
    pub moderator: bool,
}

/// A stanza for the listeners of a room.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Broadcast {
    /// The encoded stanza.
    #[prost(bytes = "bytes", tag = "1")]
    pub stanza: Bytes,
    /// Its [`Audience`].
    #[prost(enumeration = "Audience", tag = "2")]
    pub audience: i32,
}

/// The listeners that a broadcast is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Audience {
    /// Every listener.
    All = 0,
    /// Those with that role.
    Moderators = 1,
    /// All others.
    NonModerators = 2,
}

impl Audience {
    /// Whether a listener is one of it.
    pub fn includes(self, seat: &Seat) -> bool {
        self == Self::All || (self == Self::Moderators) == seat.moderator
    }
}

/// Every listener gets a last presence, from its own occupant JID and with its own occupant id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Close {
    /// The encoded stanza.
    #[prost(bytes = "bytes", tag = "1")]
    pub presence: Bytes,
    /// The key of the room's occupant ids.
    #[prost(bytes = "bytes", tag = "2")]
    pub secret: Bytes,
}

/// A stanza that a shard sends to a room for a client: the unavailable presence of a session that has ended, an
/// account's vCard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Inbound {
    /// The client.
    #[prost(message, required, tag = "1")]
    pub sender: Client,
    /// Encoded, with `from` and `to`.
    #[prost(bytes = "bytes", tag = "2")]
    pub stanza: Bytes,
}

impl Step {
    /// Whether it is for every shard that has listeners.
    pub fn is_for_listeners(&self) -> bool {
        matches!(self.action, Some(Action::Broadcast(_) | Action::Close(_)))
    }
}

impl Dispatch {
    /// The part that concerns one shard.
    pub fn part_for(&self, shard: ShardId, config: &Config) -> Self {
        let part = |step: &Step| {
            let clients = step.clients.iter().filter(|client| client.shard(config) == shard);
            let clients: Vec<Client> = clients.cloned().collect();
            (step.is_for_listeners() || !clients.is_empty()).then(|| Step {
                clients,
                action: step.action.clone(),
            })
        };
        Self {
            room: self.room.clone(),
            steps: self.steps.iter().filter_map(part).collect(),
        }
    }
}
