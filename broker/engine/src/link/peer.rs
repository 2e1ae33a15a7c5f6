//! Messages between shards, and between the replicas of one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::copies::CopyMessage;
use super::{Attachment, Delivery, Durable, EdgeId, Origin, SessionId, Term};
use crate::engine::account::roster::relation::RosterRelation;
use crate::identity::SessionIdentity;
use crate::link::mqtt::peer::PeerMessage;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xml::Element;

/// Messages between the replicas of one shard, mostly when one of them begins to lead. Each is about the leader's term.
#[derive(Clone, Debug)]
pub enum ToReplica {
    /// The sender begins to lead, and asks for the deliveries that the receiver had in flight as leader.
    NewLeader,
    /// The deliveries that the sender had in flight as leader, or in the copies that it drops, in parts.
    UnderWay {
        /// The sessions with their deliveries.
        sessions: Vec<UnderWay>,
        /// Nothing follows.
        last: bool,
    },
    /// All those deliveries are as safe as they can be: the receiver may forget them.
    Safe,
    /// An edge has not attached these sessions: the sender asks for the state that the receiver had of them as leader.
    /// Not below feature level 7.
    Missing {
        /// Which edge.
        edge: EdgeId,
        /// Which sessions.
        sessions: Vec<SessionId>,
        /// Nothing follows.
        last: bool,
        /// The tenure of the copies that the receiver is to add, as their holder; 0: none.
        tenure: u64,
    },
    /// The answer, in parts: those that the sender knew. Not below feature level 7.
    Attach {
        /// As their edge would have attached them.
        sessions: Vec<Attachment>,
        /// The sessions that the sender has not woken in all of that term.
        asleep: Vec<SessionId>,
        /// Nothing follows.
        last: bool,
        /// How the sender knows them.
        knowledge: Knowledge,
    },
    /// About the copies of sessions at a follower. Not below feature level 30.
    Copies {
        /// The tenure of their holder.
        tenure: u64,
        /// The message.
        message: CopyMessage,
    },
}

/// How a replica knows the state of a session. The greater is the better, unless it is outdated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Knowledge {
    /// The term that the state is of. Older programs do not say.
    pub term: Term,
    /// It is a copy that the replica holds, and not what the replica knew as the leader.
    pub is_copy: bool,
    /// Another replica may have led since. The state counts only if the session has slept through that term.
    pub is_outdated: bool,
}

/// Stanzas from devices to a session that counted as safe because a leader and the session's edge had them.
#[derive(Clone, Debug)]
pub struct UnderWay {
    /// The receiving session.
    pub session: SessionId,
    /// The deliveries, in order.
    pub deliveries: Vec<Delivery>,
}

/// Between shards.
#[derive(Clone, Debug)]
pub enum ToPeer {
    /// A stanza for an account of the receiver. Ephemeral: kept by the sender until answered.
    Forward(Forward),
    /// Answers a [`Self::Forward`]: the receiver of the stanza has taken responsibility.
    Answer {
        /// The session that sent the stanza.
        session: SessionId,
        /// Its frame.
        frame: u64,
        /// Stanzas for that session: a result, an error, or nothing.
        replies: Vec<Arc<Stanza>>,
    },
    /// Presence for accounts of the receiver. Ephemeral: kept by the sender until acknowledged.
    PresenceBroadcast(PresenceBroadcast),
    /// Asks for last items for a resource that has become available. Ephemeral: kept by the sender until acknowledged.
    /// Not below feature level 3.
    LastItemsRequest(Box<LastItemsRequest>),
    /// A requested last item. Not kept: after a loss the request is repeated, and may then find another item.
    LastItem(Arc<Stanza>),
    /// Acknowledges a [`Self::PresenceBroadcast`] or a [`Self::LastItemsRequest`].
    Acknowledged {
        /// Which one.
        number: u64,
    },
    /// A durable effect, numbered per pair of shards; done once, in order.
    Durable {
        /// Its number, from 1.
        number: u64,
        /// The sender knows that the effects up to this number are done.
        done: u64,
        /// The effect.
        effect: Durable,
    },
    /// Durable effects up to this number are done.
    Done {
        /// The last one.
        number: u64,
        /// How long the oldest notification that the shard has not delivered has waited there.
        behind: Duration,
    },
    /// The sender is elected, and slow to take over: messages are to wait longer. Not below feature level 24.
    TakingOver,
    /// The sender makes progress, so what waits for it is not to be given up. Not below feature level 30.
    Progressing {
        /// Whether the sender is slow itself. Otherwise it has only heard that another shard is.
        is_slow: bool,
    },
    /// Between sessions and topics of MQTT. Not below feature level 8.
    Mqtt(Box<PeerMessage>),
    /// About streams and their consumers. Not below feature level 14.
    Streams(Box<super::streams::PeerMessage>),
    /// Asks for an address's relation to an account of the receiver. Ephemeral: kept by the sender until answered.
    RelationQuery(Box<RelationQuery>),
    /// Answers a [`Self::RelationQuery`].
    RelationReply {
        /// Which one.
        number: u64,
        /// The relation according to the account's roster.
        roster_relation: RosterRelation,
        /// The answer of a pubsub node, if the query was for one.
        relative: Box<[u8]>,
    },
}

/// A query that a pubsub node needs answered before it can answer a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationQuery {
    /// Identifies the query to its sender.
    pub number: u64,
    /// The account that is asked.
    pub account: BareJid,
    /// The address whose relation is asked for.
    pub about: BareJid,
    /// Empty, or a question for a pubsub node instead of the account (`pubsub::collection_nodes`). Not below feature
    /// level 3.
    pub relation: Bytes,
}

/// A stanza on its way between accounts.
#[derive(Clone, Debug)]
pub struct Forward {
    /// The session that sent it.
    pub session: SessionId,
    /// Its frame.
    pub frame: u64,
    /// Frames up to here will not be repeated any more.
    pub settled: u64,
    /// Whether it may have been evaluated before.
    pub repeat: bool,
    /// The stanza, `from` stamped.
    pub stanza: Arc<Stanza>,
    /// The parsed pubsub request, once a shard has read it. It stays in the process: other cluster nodes parse it
    /// again.
    pub query: Option<Arc<Element>>,
    /// The identity of the sender's session, where access rules may ask for it: with a message or a pubsub request.
    pub identity: SessionIdentity,
}

/// A request for the last items of the accounts' nodes that a resource is interested in (XEP-0163 §4.3.4).
#[derive(Clone, Debug)]
pub struct LastItemsRequest {
    /// Identifies the request to its sender.
    pub number: u64,
    /// Which resource.
    pub resource: FullJid,
    /// The accounts that own the nodes.
    pub accounts: Vec<BareJid>,
    /// The ids of the nodes.
    pub nodes: Arc<[Box<str>]>,
}

/// A resource's presence broadcast and probes (RFC 6121 §4): one message per shard, with one copy of the presence.
#[derive(Clone, Debug)]
pub struct PresenceBroadcast {
    /// Identifies the broadcast to its sender.
    pub number: u64,
    /// The presence, `from` stamped, without a `to`.
    pub presence: Arc<Stanza>,
    /// The recipients.
    pub to: Vec<Jid>,
    /// Accounts whose presence its sender asks for (RFC 6121 §4.3).
    pub probes: Vec<BareJid>,
}

/// A frame of a session, as the note of its execution names it.
#[derive(Clone, Copy, Debug)]
pub struct FrameId {
    /// The sender's session.
    pub session: SessionId,
    /// The frame's number.
    pub frame: u64,
    /// Frames of the session up to this number cannot be repeated any more.
    pub settled: u64,
}

impl FrameId {
    /// The frame's stanza on its way to an entity.
    pub fn forward(self, repeat: bool, stanza: Arc<Stanza>) -> Forward {
        let Self {
            session,
            frame,
            settled,
        } = self;
        Forward {
            session,
            frame,
            settled,
            repeat,
            stanza,
            query: None,
            identity: SessionIdentity::default(),
        }
    }
}

impl Forward {
    /// The same, from a sender with this identity.
    pub fn by(self, identity: SessionIdentity) -> Self {
        Self { identity, ..self }
    }

    /// The origin of its stanza's deliveries.
    pub(crate) fn origin(&self) -> Origin {
        let Self { session, frame, .. } = *self;
        Origin::Frame { session, frame }
    }

    /// The frame that it carries.
    pub fn id(&self) -> FrameId {
        let Self {
            session,
            frame,
            settled,
            ..
        } = *self;
        FrameId {
            session,
            frame,
            settled,
        }
    }
}
