//! Messages between shards, and between the replicas of one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{Attachment, Delivery, Durable, EdgeId, SessionId};
use crate::engine::account::roster::relation::RosterRelation;
use crate::pubsub::topic::peer::PeerMessage;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xml::Element;

/// What the replicas of one shard say to each other when another of them begins to lead. Each message is about the term of the one
/// that leads.
#[derive(Clone, Debug)]
pub enum ToReplica {
    /// The sender begins to lead: it wants what the receiver had under way when it led.
    NewLeader,
    /// What the sender had under way, in parts.
    UnderWay {
        /// To whom, and what.
        sessions: Vec<UnderWay>,
        /// Nothing follows.
        last: bool,
    },
    /// All of it is as safe as it can be: the receiver may forget it.
    Safe,
    /// That edge has not attached these sessions: the sender wants what the receiver knew of them when it led. Not below feature level 7.
    Missing {
        /// Which edge.
        edge: EdgeId,
        /// Which sessions.
        sessions: Vec<SessionId>,
        /// Nothing follows.
        last: bool,
    },
    /// The answer, in parts: those that the sender knew. Not below feature level 7.
    Attach {
        /// As their edge would have attached them.
        sessions: Vec<Attachment>,
        /// Nothing follows.
        last: bool,
    },
}

/// What devices had sent to a session, and was safe because a leader and the session's edge had it.
#[derive(Clone, Debug)]
pub struct UnderWay {
    /// To which session.
    pub session: SessionId,
    /// What, in order.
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
    /// Presence for accounts of the receiver. Ephemeral: kept by the sender until told.
    PresenceBroadcast(PresenceBroadcast),
    /// Last items for a resource that has become available. Ephemeral: kept by the sender until told. Not below feature level 3.
    LastItemsRequest(Box<LastItemsRequest>),
    /// A last item that was wanted. Not kept: what gets lost is wanted again, and may be another one then.
    LastItem(Arc<Stanza>),
    /// Answers a [`Self::PresenceBroadcast`] or a [`Self::LastItemsRequest`]: it has been told.
    Acknowledged {
        /// Which one.
        number: u64,
    },
    /// A durable effect, numbered per pair of shards; done once, in order.
    Durable {
        /// Its number, from 1.
        number: u64,
        /// Its shard knows that those up to this number are done.
        done: u64,
        /// What is to be done.
        effect: Durable,
    },
    /// Durable effects up to this number are done.
    Done {
        /// The last one.
        number: u64,
        /// How long the oldest notification that the shard has not delivered has waited there.
        behind: Duration,
    },
    /// Between sessions and topics of MQTT. Not below feature level 8.
    Mqtt(Box<PeerMessage>),
    /// Asks what an account of the receiver thinks of somebody. Ephemeral: kept by the sender until answered.
    RelationQuery(Box<RelationQuery>),
    /// Answers a [`Self::RelationQuery`].
    RelationReply {
        /// Which one.
        number: u64,
        /// What that is.
        roster_relation: RosterRelation,
        /// What a pubsub node says that was asked.
        relative: Box<[u8]>,
    },
}

/// What a pubsub node has to know before it answers somebody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationQuery {
    /// Names it to its sender.
    pub number: u64,
    /// The account that is asked.
    pub account: BareJid,
    /// About whom.
    pub about: BareJid,
    /// Empty, or what is asked of a pubsub node instead of the account ([`crate::pubsub::collection_nodes`]). Not below feature level 3.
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
    /// What it asks of pubsub nodes, once a shard has read that. It stays in the process: other cluster nodes read it again.
    pub query: Option<Arc<Element>>,
}

/// A resource wants the last items of those nodes of accounts that it is interested in (XEP-0163 §4.3.4).
#[derive(Clone, Debug)]
pub struct LastItemsRequest {
    /// Names it to its sender.
    pub number: u64,
    /// Which resource.
    pub resource: FullJid,
    /// Whose nodes.
    pub accounts: Vec<BareJid>,
    /// The ids of the nodes.
    pub nodes: Arc<[Box<str>]>,
}

/// What a resource shows to many (RFC 6121 §4), and whom it wants to see: one message per shard, the presence in it once.
#[derive(Clone, Debug)]
pub struct PresenceBroadcast {
    /// Names it to its sender.
    pub number: u64,
    /// The presence, `from` stamped, without a `to`.
    pub presence: Arc<Stanza>,
    /// Who shall have it.
    pub to: Vec<Jid>,
    /// Accounts whose presence its sender asks for (RFC 6121 §4.3).
    pub probes: Vec<BareJid>,
}
