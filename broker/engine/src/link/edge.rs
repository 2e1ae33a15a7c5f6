//! Messages between an edge and a shard.

use std::sync::Arc;

use super::admission::{Admission, Admitted};
use super::mqtt;
use super::{Conn, Delivery, Fanout, Origin, SessionId};
use crate::devices::Remote;
use crate::engine::account::registration::keys::KeyRequest;
use crate::federation::{Pair, Report};
use crate::identity::LoginGrant;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::sasl::{self, Credentials, ScramHash, ScramKeys};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;
use heronry_xmpp::xep::fast::{Granted, TokenRequest};
use heronry_xmpp::xep::sm;

/// From an edge to the shard of the account it serves.
#[derive(Clone, Debug)]
pub enum ToShard {
    /// Asks for the keys that verify this account's password; answered by [`ToEdge::Credentials`].
    Credentials {
        /// Where the answer goes.
        conn: Conn,
        /// The account.
        account: BareJid,
        /// The hash of the chosen mechanism; `None` for PLAIN: any key the account has.
        hash: Option<ScramHash>,
    },
    /// XEP-0077: asks for a new account; answered by [`ToEdge::Registered`]. Asked again with the same keys it is the
    /// same request.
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
    /// Keys of an account's password for hash functions that it has none for (XEP-0480). There is no answer. Not below
    /// feature level 3.
    AddKeys {
        /// The account.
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
        /// The request.
        request: Box<TokenRequest>,
    },
    /// Asks whether a login that is verified outside may enter its account; answered by [`ToEdge::Admitted`]. Not
    /// below feature level 12.
    Admit {
        /// Where the answer goes.
        conn: Conn,
        /// The login.
        admission: Box<Admission>,
    },
    /// Asks for a session; answered by [`ToEdge::Bound`].
    Bind {
        /// The authenticated connection.
        conn: Conn,
        /// The authenticated account. In a box, since every message has the size of the largest.
        account: Box<BareJid>,
        /// The resource asked for; the account chooses when absent (RFC 6120 §7.6).
        resource: Option<Box<str>>,
        /// The version of the credentials that were verified.
        version: u64,
        /// The resource identifies the client (XEP-0386 §3.2.1), so a session that has it is a former connection of the
        /// same client. Not below feature level 3.
        own: bool,
        /// XEP-0198 §9.1: stream management begins with the session. Not below feature level 3.
        enable: Option<sm::Enable>,
        /// The session has carbons from the beginning (XEP-0386). Not below feature level 3.
        carbons: bool,
        /// What the login gives this session. Not below feature level 12.
        grant: Option<Box<LoginGrant>>,
        /// The other end of the connection; see [`ToShard::remote_mut`].
        remote: Option<Box<Remote>>,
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
        /// What this login gives the session, in place of the former one's grant. Not below feature level 12.
        grant: Option<Box<LoginGrant>>,
        /// The other end of the connection; see [`ToShard::remote_mut`].
        remote: Option<Box<Remote>>,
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
        /// The last frame that the edge knows to be accepted.
        settled: u64,
        /// Whether the edge has sent it before, to a former leader.
        repeat: bool,
        /// The stanza.
        stanza: Arc<Stanza>,
        /// The result of the edge's own checks.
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
        /// The edge writes nothing before [`ToEdge::Voided`]. Not below feature level 31.
        awaits_answer: bool,
    },
    /// The socket is gone; answered by [`ToEdge::Detached`].
    Detach {
        /// The closed connection.
        conn: Conn,
        /// Which session.
        session: SessionId,
        /// The last delivery the core may forget.
        released: u64,
        /// Deliveries the edge dropped as repeats.
        voided: Vec<u64>,
        /// Whether the device closed its stream (RFC 6120 §4.4) or a stream error did: then there is nothing to resume.
        clean: bool,
        /// Why the connection has ended. Older programs do not say.
        cause: Option<crate::devices::Cause>,
    },
    /// News of a stream with another server. Not below feature level 8.
    Federation {
        /// The stream's connection.
        conn: Conn,
        /// The news.
        report: Box<Report>,
    },
    /// A request of an MQTT client. Not below feature level 8.
    Mqtt {
        /// Its connection.
        conn: Conn,
        /// The request.
        request: Box<mqtt::Request>,
    },
    /// What connections hold of the shard. Each attaches once after a [`ToEdge::Lead`], before its other messages.
    Attach {
        /// Its sessions, a part of them.
        sessions: Vec<Attachment>,
        /// Connections that wait for an answer to bind or resume, and will ask again.
        asking: Vec<Conn>,
        /// Whether all connections of the edge have attached now.
        last: bool,
    },
    /// The connections that were called have spoken, and others have not. Only after a [lazy](Lazy) `Lead`.
    Answered(Call),
    /// The edge does not have these connections, which were pulled or sent a delivery. Only after a [lazy](Lazy) `Lead`.
    Gone(Vec<Conn>),
}

/// The protocols whose idle connections stay silent after a [`ToEdge::Lead`], until they act or are asked for. None
/// below [feature level 31](crate::levels::LAZY_ATTACHMENT).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lazy {
    /// XMPP clients. Components and other servers always attach at once.
    pub xmpp: bool,
    /// MQTT clients.
    pub mqtt: bool,
}

impl Lazy {
    /// All connections attach at once.
    pub const NONE: Self = Self {
        xmpp: false,
        mqtt: false,
    };

    /// Only busy connections attach at once.
    pub const ALL: Self = Self { xmpp: true, mqtt: true };
}

/// What [`ToShard::Answered`] answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// [`ToEdge::Lead`]: the busy connections have attached, and all of a protocol that is not lazy.
    Lead,
    /// [`ToEdge::Leading`]: those connections have also repeated their requests.
    Leading,
    /// [`ToEdge::RollCall`]: the credit is used up.
    RollCall,
}

/// The result of an edge's checks of a stanza, which the shard takes in the order of frames.
#[derive(Clone, Debug)]
pub enum Finding {
    /// The stanza cannot be processed. It is answered with this error, and counts like any other.
    Refused(StanzaError),
    /// The stanza changes the password (XEP-0077 §3.3). The edge has removed the password and derived these keys.
    NewPassword(Box<[ScramKeys]>),
}

/// A session as its edge knows it: the state that is not replicated and that the next leader needs.
#[derive(Clone, Debug)]
pub struct Attachment {
    /// Which session.
    pub session: SessionId,
    /// Its connection at this edge.
    pub conn: Conn,
    /// Its address.
    pub full: FullJid,
    /// The last frame that the edge knows to be accepted.
    pub accepted: u64,
    /// The last delivery that reached the edge.
    pub received: u64,
    /// Deliveries up to here may be forgotten.
    pub released: u64,
    /// XEP-0198: what the device had acknowledged at `released`.
    pub acknowledged: u32,
    /// The origins of the latest deliveries to the device. Remaining rows of those are not delivered again.
    pub seen: Vec<Origin>,
    /// The deliveries after `released`, without those dropped as repeats.
    pub unreleased: Vec<Delivery>,
    /// The device's last presence without a `to`, while it is available (RFC 6121 §4.2).
    pub presence: Option<Arc<Stanza>>,
    /// The session's flags, as the shard last sent them.
    pub flags: Option<Arc<SessionFlags>>,
}

/// The state that a device has set in this session besides its presence. Not replicated: the edge keeps the copy that
/// the shard sends ([`ToEdge::Remember`]) and hands it to the next leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionFlags {
    /// It asked for the roster: it gets roster pushes (RFC 6121 §2.1.6).
    pub roster: bool,
    /// It asked for the block list: it gets pushes of blocks (XEP-0191 §3.3).
    pub blocklist: bool,
    /// It retrieves stored messages itself (XEP-0013).
    pub retrieves_stored: bool,
    /// Its messages are stored until it removes them (`urn:heronry:inbox:0`).
    pub has_inbox: bool,
    /// It is inactive (XEP-0352). Kept only for accounts with push notifications, and not beyond the socket.
    pub inactive: bool,
    /// It wants copies of what the account's other resources send and receive (XEP-0280 §4).
    pub carbons: bool,
    /// The addresses to which it has sent directed presence (RFC 6121 §4.6).
    pub directed: Vec<Jid>,
    /// The nodes that it wants to be notified of; `None` until they are known.
    pub interests: Option<Interests>,
}

/// The pubsub nodes, of any account, that a device wants to be notified of (XEP-0060 §9.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interests {
    /// Their ids, in their order.
    pub nodes: Arc<[Box<str>]>,
    /// When the interests became known, in the shard's time. The device gets earlier publishes as last items.
    pub since: Timestamp,
}

/// The initial state of a bound or resumed session at its edge.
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
    /// The flags of a resumed session, or those that the device set together with its authentication.
    pub flags: Option<Arc<SessionFlags>>,
    /// The origins of the latest deliveries to the device at its former edges.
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
    /// A new term begins, or from feature level 30 on a round of this edge alone: attach. Nothing else is accepted until [`Self::Leading`].
    Lead {
        /// The number of shards by which the shard evaluates; 0 before the first split. An edge that knows fewer takes this
        /// map first, and one that knows more does not attach.
        shards: u16,
        /// Which idle connections stay silent.
        lazy: Lazy,
    },
    /// The shard serves: repeat the unanswered requests, then continue.
    Leading,
    /// These connections attach now, unless they have. An MQTT client resumes in any case. Only after a [lazy](Lazy) `Lead`.
    Pull(Vec<Conn>),
    /// The next connections attach, unless they have. Answered by [`ToShard::Answered`], or by the last
    /// [`ToShard::Attach`] when none is left. Only after a [lazy](Lazy) `Lead`.
    RollCall {
        /// How many at most.
        credit: u32,
    },
    /// Some shard is slow, and this one makes progress: the time-outs of what waits for it begin anew. Not below feature
    /// level 30.
    Progressing,
    /// Answers [`ToShard::Credentials`].
    Credentials {
        /// The requesting connection.
        conn: Conn,
        /// The answer.
        credentials: Box<Credentials>,
    },
    /// Answers [`ToShard::Register`]: committed, or refused.
    Registered {
        /// The requesting connection.
        conn: Conn,
        /// Done, or the error of XEP-0077 §3.1.
        result: Result<(), StanzaError>,
    },
    /// Answers [`ToShard::Redeem`].
    Redeemed {
        /// The requesting connection.
        conn: Conn,
        /// The key's secret for [`KeyRequest::Look`], empty for the other steps; or the refusal.
        result: Result<String, StanzaError>,
    },
    /// Answers [`ToShard::Token`]: committed, or refused.
    Token {
        /// The requesting connection.
        conn: Conn,
        /// The grant, or the SASL failure (RFC 6120 §6.5).
        result: Result<Box<Granted>, sasl::Condition>,
    },
    /// Answers [`ToShard::Admit`]: committed, or refused.
    Admitted {
        /// The requesting connection.
        conn: Conn,
        /// The answer.
        answer: Box<Admitted>,
    },
    /// Answers [`ToShard::Bind`]: committed, or refused.
    Bound {
        /// The requesting connection.
        conn: Conn,
        /// The session, or the error of RFC 6120 §7.6.2, §7.7.2.
        result: Result<Box<Binding>, StanzaError>,
    },
    /// Answers [`ToShard::Resume`]; the unacknowledged stanzas follow as deliveries.
    Resumed {
        /// The requesting connection.
        conn: Conn,
        /// The session, or the refusal.
        result: Result<Box<Binding>, ResumeRefused>,
    },
    /// Answers [`ToShard::Enable`]; deliveries after it count.
    Managed {
        /// The requesting connection.
        conn: Conn,
        /// The agreed parameters.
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
    /// The session's flags, which the edge keeps for its next attachment.
    Remember {
        /// Its connection.
        conn: Conn,
        /// Replaces the previous flags; `None` for no flags.
        flags: Option<Arc<SessionFlags>>,
    },
    /// Answers [`ToShard::Progress`]: the shard, and the session's copy, count no delivery that the edge has dropped.
    Voided {
        /// The session's connection.
        conn: Conn,
        /// As in that report.
        received: u64,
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
        notice: Box<mqtt::Notice>,
    },
    /// For many MQTT clients. Not below feature level 8.
    MqttFanout(Box<mqtt::Fanout>),
    /// Answers [`ToShard::Detach`]: the edge may forget the session.
    Detached {
        /// The closed connection.
        conn: Conn,
    },
    /// Ends the stream; the session is no longer this connection's.
    Close {
        /// Its connection.
        conn: Conn,
        /// The stream error for the device.
        error: StreamError,
    },
}

impl ToEdge {
    /// Whether an edge says [`ToShard::Gone`] if it does not have the connection. Other messages often cross an end.
    pub fn needs_connection(&self) -> bool {
        match self {
            Self::Mqtt { notice, .. } => matches!(**notice, mqtt::Notice::Deliver(_) | mqtt::Notice::Check(())),
            message => matches!(message, Self::Deliver { .. }),
        }
    }
}

impl ToShard {
    /// Whether the edge says it for its connections together, so that it takes none of their room at the shard.
    #[inline]
    pub fn is_of_attaching(&self) -> bool {
        matches!(self, Self::Attach { .. } | Self::Answered(_) | Self::Gone(_))
    }

    /// In a request for a session, the place for the other end of the connection, which only the owner of the socket knows.
    #[inline]
    pub fn remote_mut(&mut self) -> Option<&mut Option<Box<Remote>>> {
        match self {
            Self::Bind { remote, .. } | Self::Resume { remote, .. } => Some(remote),
            Self::Mqtt { request, .. } => match &mut request.action {
                Some(mqtt::Action::Connect(connect)) => Some(&mut connect.remote),
                _ => None,
            },
            _ => None,
        }
    }
}
