//! Link protocol: what edges and shards, and shards among themselves, say to each other.
//!
//! Edge and core are two parties that exchange these messages, also inside one process. Between any two of them messages
//! arrive in the order they were sent or not at all: when one of them dies, or when the link between their nodes breaks, after
//! which nothing follows in the same term. Every message carries the shard it is about
//! and the [`Term`] in which its sender knows that shard: receivers remember the highest term per shard and refuse
//! lower ones, so whoever led before cannot act any more. Between shards it carries both: that of the sender, and the one in which
//! the sender knows the receiver.
//!
//! One rule keeps both sides simple: **nothing is sent into a term before that term has said [`ToEdge::Leading`]** (or, to other
//! shards, that it leads). Until then an edge keeps what it read and a shard keeps what it wants to forward; both then send
//! all that is unanswered again, in order, marked as a repeat.

mod delivery;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

pub(crate) use delivery::shared;
pub use delivery::{Addressee, Delivery, Fanout, Recipient, Serial};

use crate::account::registration::keys::{KeyRequest, RegistrationEffect};
use crate::federation::{Pair, Report};
use crate::mqtt;
use crate::muc::dispatch::{Dispatch, Inbound};
use crate::pubsub::RosterRelation;
use crate::pubsub::effect::PubsubEffect;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::sasl::{self, Credentials, ScramHash, ScramKeys};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::fast::{Granted, TokenRequest};
use heronry_xmpp::xep::sm;
use heronry_xmpp::xml::Element;

/// A set of slots whose entities are evaluated in one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

/// The fencing number of a shard: grows each time evaluation starts over, be it elsewhere (`term`) or in the same place
/// after a batch could not be committed (`round`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term {
    /// Given by whoever decides where a shard is evaluated; never goes back.
    pub term: u64,
    /// Counts the fresh starts within `term`.
    pub round: u32,
}

/// A cluster node, by the random id in its data directory.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// As it is displayed.
impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One life of an edge: a restarted edge is another one, its predecessor's sockets are gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EdgeId {
    /// The cluster node the edge runs on.
    pub node: NodeId,
    /// Random per start of the process.
    pub start: u64,
}

/// A socket of an edge; never used twice in one life of the edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

/// One bound resource, from bind to unbind, across any number of sockets. Of two sessions with one full JID the higher wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    /// The term in which the session was bound.
    pub term: u64,
    /// Counts the sessions bound in that term by that shard.
    pub counter: u32,
    /// The shard that bound it.
    pub shard: u16,
}

impl SessionId {
    /// The id as it stands in row keys: order-preserving.
    pub fn to_bytes(self) -> [u8; 14] {
        let mut bytes = [0; 14];
        bytes[..8].copy_from_slice(&self.term.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.counter.to_be_bytes());
        bytes[12..].copy_from_slice(&self.shard.to_be_bytes());
        bytes
    }

    /// Reads what [`Self::to_bytes`] wrote.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; 14] = bytes.try_into().ok()?;
        let (term, rest) = bytes.split_first_chunk::<8>()?;
        let (counter, rest) = rest.split_first_chunk::<4>()?;
        let (shard, _) = rest.split_first_chunk::<2>()?;
        Some(Self {
            term: u64::from_be_bytes(*term),
            counter: u32::from_be_bytes(*counter),
            shard: u16::from_be_bytes(*shard),
        })
    }
}

/// What a stanza stems from. The recipient's edge drops a stanza whose origin it has already had, so a repeat after a
/// failover is not seen by the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Origin {
    /// Sent by a device: the `frame`-th stanza of that session.
    Frame {
        /// The sender's session.
        session: SessionId,
        /// The sender's frame number.
        frame: u64,
    },
    /// An answer (result, bounce) to the recipient's own `frame`-th stanza.
    Answer {
        /// The frame that is answered.
        frame: u64,
    },
    /// A stored stanza, by its place in the account's store.
    Stored {
        /// The row's stamp.
        stamp: u64,
    },
    /// A pubsub notification, by its place in its node's order. Not below feature level 9.
    Notification(Serial),
    /// The broker's own, never repeated.
    None,
}

/// From an edge to the shard of the account it serves.
#[derive(Clone, Debug)]
pub enum ToShard {
    /// Asks for what is needed to verify this account's password; answered by [`ToEdge::Credentials`].
    Credentials {
        /// Where the answer goes.
        conn: Conn,
        /// Whose.
        account: BareJid,
        /// The hash of the chosen mechanism; `None` for PLAIN: any key the account has.
        hash: Option<ScramHash>,
    },
    /// XEP-0077: asks for a new account; answered by [`ToEdge::Registered`]. Asked again with the same keys it is the same request.
    Register {
        /// Where the answer goes.
        conn: Conn,
        /// Its address.
        account: BareJid,
        /// Keys made of its password.
        keys: Box<[ScramKeys]>,
    },
    /// A step of a registration with a key; answered by [`ToEdge::Redeemed`]. Not below feature level 8.
    Redeem {
        /// Where the answer goes.
        conn: Conn,
        /// Which step.
        request: Box<KeyRequest>,
    },
    /// Keys of an account's password for hash functions that it has none for (XEP-0480); nobody waits for an answer. Not below feature
    /// level 3.
    AddKeys {
        /// Whose.
        account: BareJid,
        /// The version of the credentials that they belong to.
        version: u64,
        /// The keys.
        keys: Box<[ScramKeys]>,
    },
    /// XEP-0484: has a token verified or made; answered by [`ToEdge::Token`]. Not below feature level 3.
    Token {
        /// Where the answer goes.
        conn: Conn,
        /// What is wanted.
        request: Box<TokenRequest>,
    },
    /// Asks for a session; answered by [`ToEdge::Bound`].
    Bind {
        /// The authenticated connection.
        conn: Conn,
        /// The authenticated account.
        account: BareJid,
        /// The resource asked for; the account chooses when absent (RFC 6120 §7.6).
        resource: Option<Box<str>>,
        /// The version of the credentials that were verified.
        version: u64,
        /// The resource is the client's own name (XEP-0386 §3.2.1): whoever has it is a former connection of the very client. Not below
        /// feature level 3.
        own: bool,
        /// XEP-0198 §9.1: stream management begins with the session. Not below feature level 3.
        enable: Option<sm::Enable>,
        /// The session has carbons from the beginning (XEP-0386). Not below feature level 3.
        carbons: bool,
    },
    /// XEP-0198 §5: asks for a former session; answered by [`ToEdge::Resumed`].
    Resume {
        /// The authenticated connection.
        conn: Conn,
        /// The authenticated account.
        account: BareJid,
        /// The version of the credentials that were verified.
        version: u64,
        /// The SM-ID of the former stream.
        previd: Box<str>,
        /// How many stanzas the device has handled.
        h: u32,
    },
    /// XEP-0198 §3: asks for stream management; the edge reads no further until [`ToEdge::Managed`].
    Enable {
        /// The session's connection.
        conn: Conn,
        /// Which session.
        session: SessionId,
        /// The last frame before `<enable/>`: the device's count starts after it.
        base: u64,
        /// Whether the session shall be resumable.
        resume: bool,
        /// The resumption time the device would like, in seconds.
        max: Option<u32>,
    },
    /// One stanza of the device.
    Submit {
        /// The session's connection.
        conn: Conn,
        /// Which session.
        session: SessionId,
        /// Its number, from 1.
        frame: u64,
        /// Up to where the edge has heard that frames are accepted.
        settled: u64,
        /// Whether the edge sent it before, to whoever led then.
        repeat: bool,
        /// The stanza.
        stanza: Arc<Stanza>,
        /// What the edge found out about it.
        finding: Option<Box<Finding>>,
    },
    /// How far deliveries have come.
    Progress {
        /// The session's connection.
        conn: Conn,
        /// Which session.
        session: SessionId,
        /// The last delivery that is at the edge.
        received: u64,
        /// The last delivery the core may forget: written to the socket or, under XEP-0198, acknowledged by the device.
        released: u64,
        /// Deliveries the edge dropped as repeats: they do not count for the device.
        voided: Vec<u64>,
        /// Whether the device is inactive (XEP-0352).
        inactive: bool,
    },
    /// The socket is gone; answered by [`ToEdge::Detached`].
    Detach {
        /// The connection that was.
        conn: Conn,
        /// Which session.
        session: SessionId,
        /// The last delivery the core may forget.
        released: u64,
        /// Deliveries the edge dropped as repeats.
        voided: Vec<u64>,
        /// Whether the device closed its stream (RFC 6120 §4.4) or a stream error did: then there is nothing to resume.
        clean: bool,
    },
    /// News of a stream with another server. Not below feature level 8.
    Federation {
        /// The stream's connection.
        conn: Conn,
        /// The news.
        report: Box<Report>,
    },
    /// What an MQTT client wants. Not below feature level 8.
    Mqtt {
        /// Its connection.
        conn: Conn,
        /// The request.
        request: Box<mqtt::link::Request>,
    },
    /// The answer to [`ToEdge::Lead`]: everything this edge holds of the shard.
    Attach {
        /// Its sessions, a part of them.
        sessions: Vec<Attachment>,
        /// Connections that wait for an answer to bind or resume, and will ask again.
        asking: Vec<Conn>,
        /// Whether this is the last part.
        last: bool,
    },
}

/// What an edge finds out about a stanza before the shard evaluates it in its turn.
#[derive(Clone, Debug)]
pub enum Finding {
    /// It cannot be processed, and why: it is answered, and counts like any other.
    Refused(StanzaError),
    /// It changes the password (XEP-0077 §3.3) to the one of these keys; the stanza does not say it any more.
    NewPassword(Box<[ScramKeys]>),
}

/// One session as its edge knows it: what is not replicated, so that whoever leads next can go on.
#[derive(Clone, Debug)]
pub struct Attachment {
    /// Which session.
    pub session: SessionId,
    /// Its connection at this edge.
    pub conn: Conn,
    /// Its address.
    pub full: FullJid,
    /// Frames up to here were accepted, as far as the edge has heard.
    pub accepted: u64,
    /// The last delivery that reached the edge.
    pub received: u64,
    /// Deliveries up to here may be forgotten.
    pub released: u64,
    /// XEP-0198: what the device had acknowledged at `released`.
    pub acknowledged: u32,
    /// What the device has been sent lately: rows of it that are left are done with.
    pub seen: Vec<Origin>,
    /// The deliveries after `released`, without those dropped as repeats.
    pub unreleased: Vec<Delivery>,
    /// The device's last presence without a `to`, while it is available (RFC 6121 §4.2).
    pub presence: Option<Arc<Stanza>>,
    /// What else the device has said, as the shard last put it.
    pub flags: Option<Arc<SessionFlags>>,
}

/// What a device has said in this session besides its presence. Not replicated: the edge keeps what the shard tells it
/// ([`ToEdge::Remember`]) and hands it to the next leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionFlags {
    /// It asked for the roster: it gets roster pushes (RFC 6121 §2.1.6).
    pub roster: bool,
    /// It asked for the block list: it gets pushes of blocks (XEP-0191 §3.3).
    pub blocklist: bool,
    /// It retrieves stored messages itself (XEP-0013).
    pub retrieves_stored: bool,
    /// It is inactive (XEP-0352). Kept only for accounts with push notifications, and not beyond the socket.
    pub inactive: bool,
    /// It wants copies of what the account's other resources send and receive (XEP-0280 §4).
    pub carbons: bool,
    /// To whom it has sent presence of its own accord (RFC 6121 §4.6).
    pub directed: Vec<Jid>,
    /// What it wants to be notified of; `None` until that is known.
    pub interests: Option<Interests>,
}

/// The pubsub nodes that a device wants to be notified of, whosever they are (XEP-0060 §9.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interests {
    /// Their ids, in their order.
    pub nodes: Arc<[Box<str>]>,
    /// Since when that is known, in the shard's time. What it was notified of before, the device gets as a last item.
    pub since: Timestamp,
}

/// What a bound or resumed session starts with at its edge.
#[derive(Clone, Debug)]
pub struct Binding {
    /// Which session.
    pub session: SessionId,
    /// Its address.
    pub full: FullJid,
    /// The last accepted frame: the device's next stanza is the one after.
    pub accepted: u64,
    /// The last delivery that needs no repeating.
    pub released: u64,
    /// XEP-0198, on a session that is resumed or begins with it.
    pub managed: Option<Managed>,
    /// The last presence without a `to`, while available.
    pub presence: Option<Arc<Stanza>>,
    /// What else the device has said, on a resumed session or together with its authentication.
    pub flags: Option<Arc<SessionFlags>>,
    /// What the device was given lately at its former edges.
    pub given: Vec<Origin>,
}

/// XEP-0198 as agreed for a session.
#[derive(Clone, Debug)]
pub struct Managed {
    /// The SM-ID for the device; absent when the session cannot be resumed.
    pub id: Option<Box<str>>,
    /// How long the session outlives its socket, in seconds.
    pub max: u32,
    /// The frame after which the device's stanzas count.
    pub base: u64,
    /// How many of our stanzas the device had acknowledged at [`Binding::released`].
    pub acknowledged: u32,
}

/// Why a session was not resumed (XEP-0198 §5).
#[derive(Clone, Debug)]
pub struct ResumeRefused {
    /// The condition within `<failed/>`.
    pub error: StanzaError,
    /// How many of the device's stanzas had been handled, when that is still known.
    pub h: Option<u32>,
}

/// From a shard to an edge.
#[derive(Clone, Debug)]
pub enum ToEdge {
    /// A new term begins: attach. Nothing else is accepted until [`Self::Leading`].
    Lead,
    /// All edges have attached: send what is unanswered, then go on.
    Leading,
    /// Answers [`ToShard::Credentials`].
    Credentials {
        /// Who asked.
        conn: Conn,
        /// The answer.
        credentials: Box<Credentials>,
    },
    /// Answers [`ToShard::Register`]: committed, or refused.
    Registered {
        /// Who asked.
        conn: Conn,
        /// Done, or the error of XEP-0077 §3.1.
        result: Result<(), StanzaError>,
    },
    /// Answers [`ToShard::Redeem`].
    Redeemed {
        /// Who asked.
        conn: Conn,
        /// The key's secret for [`KeyRequest::Look`], empty for the other steps; or the refusal.
        result: Result<String, StanzaError>,
    },
    /// Answers [`ToShard::Token`]: committed, or refused.
    Token {
        /// Who asked.
        conn: Conn,
        /// What came of it, or why nothing (RFC 6120 §6.5).
        result: Result<Box<Granted>, sasl::Condition>,
    },
    /// Answers [`ToShard::Bind`]: committed, or refused.
    Bound {
        /// Who asked.
        conn: Conn,
        /// The session, or the error of RFC 6120 §7.6.2, §7.7.2.
        result: Result<Box<Binding>, StanzaError>,
    },
    /// Answers [`ToShard::Resume`]; what is unacknowledged follows as deliveries.
    Resumed {
        /// Who asked.
        conn: Conn,
        /// The session, or why not.
        result: Result<Box<Binding>, ResumeRefused>,
    },
    /// Answers [`ToShard::Enable`]; deliveries after it count.
    Managed {
        /// Who asked.
        conn: Conn,
        /// What was agreed.
        managed: Managed,
    },
    /// The longest prefix of frames that is accepted, for each of these connections.
    Accepted(Vec<(Conn, u64)>),
    /// A stanza for the device.
    Deliver {
        /// Its connection.
        conn: Conn,
        /// The stanza and its number.
        delivery: Delivery,
    },
    /// A stanza for many devices.
    Fanout(Box<Fanout>),
    /// What the device has said, to be attached with its session.
    Remember {
        /// Its connection.
        conn: Conn,
        /// In place of what was to be remembered before; `None` for nothing.
        flags: Option<Arc<SessionFlags>>,
    },
    /// Asks for a stream to another server; answered by [`ToShard::Federation`]. Not below feature level 8.
    Dial(Box<Pair>),
    /// Another stream carries the queue that this one has offered to carry. Not below feature level 8.
    Declined {
        /// The stream's connection.
        conn: Conn,
    },
    /// For an MQTT client. Not below feature level 8.
    Mqtt {
        /// Its connection.
        conn: Conn,
        /// An answer or a delivery.
        notice: Box<mqtt::link::Notice>,
    },
    /// For many MQTT clients. Not below feature level 8.
    MqttFanout(Box<mqtt::link::Fanout>),
    /// Answers [`ToShard::Detach`]: the edge may forget the session.
    Detached {
        /// The connection that was.
        conn: Conn,
    },
    /// Ends the stream; the session is no longer this connection's.
    Close {
        /// Its connection.
        conn: Conn,
        /// What the device is told.
        error: StreamError,
    },
}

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
    Mqtt(Box<mqtt::peer::PeerMessage>),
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

/// What one shard owes another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Durable {
    /// This stanza is routed to its `to`.
    Stanza(Arc<Stanza>),
    /// A part of a registration with a key. Not below feature level 8.
    Registration(Arc<RegistrationEffect>),
    /// Pubsub nodes and the shards of their subscribers. Not below feature level 2.
    Pubsub(Arc<PubsubEffect>),
    /// What a room has for the clients of a shard. Not below feature level 8.
    RoomDispatch(Arc<Dispatch>),
    /// A stanza for a room. Not below feature level 8.
    RoomInbound(Arc<Inbound>),
    /// Routes and messages of MQTT. Not below feature level 8.
    Mqtt(Box<mqtt::peer::MqttEffect>),
    /// An account is gone: whoever gets its address next is nothing to anybody. Not below feature level 3.
    Gone(BareJid),
}

/// What [`Durable::encode`] begins with that is no stanza: those begin with their version, 1.
const PUBSUB: u8 = 2;
const GONE: u8 = 3;
const ROOM_DISPATCH: u8 = 10;
pub(crate) const ROOM_INBOUND: u8 = 11;
/// In outboxes only: a reference to the row of a dispatch.
pub(crate) const ROOM_DISPATCH_ROW: u8 = 12;
const REGISTRATION: u8 = 25;
const MQTT: u8 = 80;

impl Durable {
    /// As bytes for rows and links.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Stanza(stanza) => stanza.encode(),
            Self::Registration(effect) => [vec![REGISTRATION], prost::Message::encode_to_vec(&**effect)]
                .concat()
                .into(),
            Self::Pubsub(effect) => Self::pubsub_bytes(&effect.encode()),
            Self::RoomDispatch(dispatch) => [vec![ROOM_DISPATCH], dispatch.encode_to_vec()].concat().into(),
            Self::RoomInbound(inbound) => [vec![ROOM_INBOUND], inbound.encode_to_vec()].concat().into(),
            Self::Mqtt(effect) => [vec![MQTT], effect.encode_to_vec()].concat().into(),
            Self::Gone(account) => [&[GONE], account.as_str().as_bytes()].concat().into(),
        }
    }

    /// The bytes of an effect of pubsub that is encoded already.
    pub(crate) fn pubsub_bytes(effect: &[u8]) -> Bytes {
        [&[PUBSUB], effect].concat().into()
    }

    /// The encoded effect of pubsub in these bytes, if it is one.
    pub(crate) fn pubsub_in(bytes: &Bytes) -> Option<Bytes> {
        (bytes.first() == Some(&PUBSUB)).then(|| bytes.slice(1..))
    }

    /// The effect of MQTT in these bytes, if it is one.
    pub(crate) fn mqtt_in(bytes: &Bytes) -> Option<mqtt::peer::MqttEffect> {
        bytes.first().filter(|kind| **kind == MQTT)?;
        Message::decode(bytes.slice(1..)).ok()
    }

    /// Reads what [`Self::encode`] wrote; `None` when it is something else.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        if let Some((&REGISTRATION, effect)) = bytes.split_first() {
            return prost::Message::decode(effect)
                .ok()
                .map(Arc::new)
                .map(Self::Registration);
        }
        if let Some((&GONE, account)) = bytes.split_first() {
            return BareJid::parse(std::str::from_utf8(account).ok()?).ok().map(Self::Gone);
        }
        match bytes.first() {
            Some(&ROOM_DISPATCH) => {
                return Some(Self::RoomDispatch(Arc::new(Dispatch::decode(bytes.slice(1..)).ok()?)));
            }
            Some(&MQTT) => return Self::mqtt_in(&bytes).map(Box::new).map(Self::Mqtt),
            Some(&ROOM_INBOUND) => return Some(Self::RoomInbound(Arc::new(Inbound::decode(bytes.slice(1..)).ok()?))),
            _ => {}
        }
        match Self::pubsub_in(&bytes) {
            Some(effect) => PubsubEffect::decode(effect).map(Arc::new).map(Self::Pubsub),
            None => Stanza::decode(bytes).ok().map(Arc::new).map(Self::Stanza),
        }
    }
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
