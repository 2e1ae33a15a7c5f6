//! MQTT's part of the link protocol: the messages between an edge and the shard of a client's session. Not below
//! feature level 8.
//!
//! The edge has authenticated the client and validated every topic, filter and property. When the shard gets a new
//! leader the edge names the connection as asking; after `Leading` it repeats an
//! unanswered [`Connect`], or sends [`Action::Resume`] and then repeats its unanswered frames and its [`Disconnect`].
//! Publishes with QoS 0 that are not retained are never repeated.

mod convert;
pub mod fleet;
mod identifier;
pub mod lease;
pub mod peer;
pub mod queue;
pub mod things;

pub use convert::{LABEL_DENIED, LABEL_DENIED_TEXT, reason_of};
pub use identifier::client_id;
pub use identifier::client_jid;

use bytes::Bytes;

use crate::identity::LoginGrant;
use crate::link::Conn;

/// The topics of retained Sparkplug births begin with this.
pub const CERTIFICATES: &str = "$sparkplug/certificates/";

/// The localpart of the account that a domain's anonymous MQTT clients share. It has no row, and the form that is
/// [reserved](heronry_xmpp::sasl::is_reserved) for anonymous accounts: nobody can make it or log in to it.
pub const ANONYMOUS: &str = "anonymous-00000000000000000000000000000000";

/// An application message (MQTT 5 §1.2).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Message {
    /// The topic name.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The content.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// 0, 1 or 2.
    #[prost(uint32, tag = "3")]
    pub qos: u32,
    /// The RETAIN flag.
    #[prost(bool, tag = "4")]
    pub retain: bool,
    /// The properties that are forwarded unchanged, as on the wire: no alias, expiry, will delay or subscription
    /// identifier.
    #[prost(bytes = "bytes", tag = "5")]
    pub properties: Bytes,
    /// Seconds until it expires (§3.3.2.3.3).
    #[prost(uint32, optional, tag = "6")]
    pub expiry: Option<u32>,
}

/// A retained value of another broker, from an operator to the shard of its topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImportedValue {
    /// The domain of the topic.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The topic's node, with its service.
    #[prost(string, tag = "2")]
    pub node: String,
    /// It has a payload and the RETAIN flag.
    #[prost(message, required, tag = "3")]
    pub message: Message,
}

/// The state of a device, from the shard of its session to that of its topic. Not below feature level 14.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeviceState {
    /// The qualified topic.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The number of the event.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The event; `None` if the device is to have no state.
    #[prost(message, optional, tag = "3")]
    pub message: Option<Message>,
}

/// From a connection to its shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Request {
    /// The client's prepared full JID: its account, and its client identifier as the resource.
    #[prost(string, tag = "1")]
    pub client: String,
    /// Numbers publishes, releases, subscribes, unsubscribes and renewals of a connection, ascending from 1; each is answered by
    /// [`Done`], in order. 0 for all else, and for a publish with QoS 0 that is not retained and needs no answer.
    #[prost(uint64, tag = "2")]
    pub frame: u64,
    /// Whether the frame was sent to a former leader.
    #[prost(bool, tag = "3")]
    pub repeat: bool,
    /// The client's action.
    #[prost(oneof = "Action", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 130, 260, 261")]
    pub action: Option<Action>,
}

/// Unanswered frames of one connection at most.
pub const FRAMES_MAX: usize = 128;

/// Pages of retained values that a shard sends before [`Notice::Flush`].
pub const RETAINED_PAGES: usize = 48;

/// The Receive Maximum of the server. Unreleased packet identifiers are rows, so a client may use all of them.
pub const RECEIVE_MAX: u16 = u16::MAX;

/// An action of a client or of its edge.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Action {
    /// Answered by [`Notice::Connected`], [`Notice::InUse`], [`Notice::Elsewhere`] or [`Notice::Closed`]; nothing but
    /// [`Disconnect`] is sent until then. The shard of the account gets it first.
    #[prost(message, tag = "4")]
    Connect(Box<Connect>),
    /// The connection is still there, and this is the highest [`Delivery::seq`] that it has had.
    #[prost(uint64, tag = "5")]
    Resume(u64),
    /// PUBLISH.
    #[prost(message, tag = "6")]
    Publish(Publish),
    /// PUBREL, with its packet identifier.
    #[prost(uint32, tag = "7")]
    Release(u32),
    /// SUBSCRIBE.
    #[prost(message, tag = "8")]
    Subscribe(Filters),
    /// UNSUBSCRIBE; options are ignored.
    #[prost(message, tag = "9")]
    Unsubscribe(Filters),
    /// PUBREC for the delivery with this `seq`; answered by a [`Delivery`] without a message.
    #[prost(uint64, tag = "10")]
    Received(u64),
    /// These deliveries are complete: PUBACK, PUBCOMP, a PUBREC with an error, or too large for the client.
    #[prost(message, tag = "11")]
    Acknowledged(Acknowledged),
    /// Answers [`Notice::Flush`].
    #[prost(message, tag = "12")]
    Flushed(()),
    /// The socket is gone; answered by [`Notice::Closed`] once the frames before it are done. If the shard has ended the
    /// connection before, it still discards a will that waits, and answers with success.
    #[prost(message, tag = "13")]
    Disconnect(Disconnect),
    /// Answers [`Notice::Probe`].
    #[prost(uint64, tag = "14")]
    Echo(u64),
    /// Answers [`Notice::Check`]: the socket has been read, and the connection has not ended.
    #[prost(message, tag = "15")]
    Checked(()),
    /// AUTH: the session has this grant in place of its former one. Not below feature level 12.
    #[prost(message, tag = "130")]
    Renew(Box<LoginGrant>),
    /// The client has answered these records. Not below feature level 14.
    #[prost(message, tag = "260")]
    Settled(queue::Receipts),
    /// Before [`Self::Resume`]: the records that the client has, or has lately acknowledged. Not below feature level 14.
    #[prost(message, tag = "261")]
    Holding(queue::Receipts),
}

/// CONNECT.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Connect {
    /// The version of the credentials that were verified.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// Whether a former session is discarded.
    #[prost(bool, tag = "2")]
    pub clean_start: bool,
    /// Seconds that the session outlives the connection; `u32::MAX` for 3.1.1 without Clean Session.
    #[prost(uint32, tag = "3")]
    pub session_expiry: u32,
    /// The client's Receive Maximum, which the shard observes; 0 if it named none.
    #[prost(uint32, tag = "4")]
    pub receive_maximum: u32,
    /// The will.
    #[prost(message, optional, tag = "5")]
    pub will: Option<Message>,
    /// Seconds that the will waits for the client to come back.
    #[prost(uint32, tag = "6")]
    pub will_delay: u32,
    /// It is answered by [`Notice::InUse`] if it would end a connection, a session or the wait of a will.
    #[prost(bool, tag = "7")]
    pub yields: bool,
    /// Microseconds since the edge has read it. It replaces no connection whose CONNECT came later.
    #[prost(uint64, tag = "8")]
    pub age: u64,
    /// What the login gives this session. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub grant: Option<Box<LoginGrant>>,
    /// A stamp of the account's shard, where the client may have had a session. Its connection events in another shard
    /// get greater numbers, whatever the clocks say.
    #[prost(uint64, tag = "270")]
    pub not_before: u64,
    /// The other end of the connection. Older programs neither set nor read it.
    #[prost(message, optional, boxed, tag = "23")]
    pub remote: Option<Box<crate::devices::Remote>>,
    /// The request is repeated for a connection that has ended before its CONNACK, so it opens no session. Earlier versions
    /// open one, which the connection's end then closes.
    #[prost(bool, tag = "310")]
    pub has_ended: bool,
}

/// PUBLISH from a client.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Publish {
    /// The packet identifier, by which the shard recognizes a repeat with QoS 2.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The message.
    #[prost(message, required, tag = "2")]
    pub message: Message,
    /// It has QoS 2 and no DUP flag (§3.3.1.1). Older programs neither set nor read it.
    #[prost(bool, tag = "60")]
    pub is_first: bool,
    /// Its refusal ends the connection, and the client repeats it, so no later publish may pass it. Older programs
    /// neither set nor read it.
    #[prost(bool, tag = "61")]
    pub is_strict: bool,
    /// It has QoS 1 and the DUP flag (§3.3.1.1). Older programs neither set nor read it.
    #[prost(bool, tag = "270")]
    pub is_resent: bool,
}

/// The filters of a SUBSCRIBE or UNSUBSCRIBE.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Filters {
    /// In the packet's order.
    #[prost(message, repeated, tag = "1")]
    pub filters: Vec<Filter>,
}

/// A topic filter with its options.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Filter {
    /// As the client wrote it, `$share/group/` included.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// How messages are delivered.
    #[prost(message, required, tag = "2")]
    pub options: Options,
}

/// Subscription options (§3.8.3.1).
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Options {
    /// The highest QoS.
    #[prost(uint32, tag = "1")]
    pub qos: u32,
    /// The client's own publishes are left out.
    #[prost(bool, tag = "2")]
    pub no_local: bool,
    /// Forwarded messages keep their RETAIN flag.
    #[prost(bool, tag = "3")]
    pub retain_as_published: bool,
    /// Retained values are sent 0: always, 1: for a new subscription, 2: never.
    #[prost(uint32, tag = "4")]
    pub retain_handling: u32,
    /// The subscription identifier; 0 for none.
    #[prost(uint32, tag = "5")]
    pub identifier: u32,
}

/// Deliveries that are complete.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Acknowledged {
    /// The `seq` of each.
    #[prost(uint64, repeated, tag = "1")]
    pub seqs: Vec<u64>,
    /// How many deliveries were skipped as too large for the client since the last report. Older programs ignore it.
    #[prost(uint32, tag = "60")]
    pub too_large: u32,
}

/// The end of a connection.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Disconnect {
    /// The client sent DISCONNECT with reason 0.
    #[prost(bool, tag = "1")]
    pub discard_will: bool,
    /// Another session expiry, in seconds (§3.14.2.2.2).
    #[prost(uint32, optional, tag = "2")]
    pub session_expiry: Option<u32>,
    /// The broker has ended the connection for a cause of its own, so the will waits for the grace period.
    #[prost(bool, tag = "3")]
    pub is_outage: bool,
    /// The [number](crate::devices::Cause::number) of the cause. Older programs neither set nor read it.
    #[prost(uint32, tag = "270")]
    pub cause: u32,
}

/// From a shard to a connection. Reasons are the codes of MQTT 5.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Notice {
    /// The session is committed.
    #[prost(message, tag = "1")]
    Connected(Connected),
    /// A frame is done.
    #[prost(message, tag = "2")]
    Done(Done),
    /// PUBLISH or PUBREL for the client.
    #[prost(message, tag = "3")]
    Deliver(Delivery),
    /// More retained values wait: answer [`Action::Flushed`] when everything before is written to the socket.
    #[prost(message, tag = "4")]
    Flush(()),
    /// The connection has no session, for this reason: refused, taken over, or disconnected. The edge may forget it.
    #[prost(uint32, tag = "5")]
    Closed(u32),
    /// Answered at once by [`Action::Echo`], whatever the socket does: it shows how far the edge is behind.
    #[prost(uint64, tag = "6")]
    Probe(u64),
    /// Answers a [`Connect`] that yields. The edge sends it again without, unless the client has closed its socket
    /// meanwhile.
    #[prost(message, tag = "7")]
    InUse(()),
    /// Another connection wants the session, or a publish has timed out: answer [`Action::Checked`], or
    /// [`Action::Disconnect`] if that is what the socket holds. Not below feature level 10.
    #[prost(message, tag = "8")]
    Check(()),
    /// Answers a [`Connect`]: the session belongs into this shard. The edge sends it there, as all that follows. Not
    /// below feature level 11.
    #[prost(uint32, tag = "30")]
    Elsewhere(u32),
    /// Precedes [`Notice::Elsewhere`], for [`Connect::not_before`]. Not below feature level 14.
    #[prost(uint64, tag = "270")]
    NotBefore(u64),
    /// Records of a consumer for the client. Not below feature level 14.
    #[prost(message, tag = "260")]
    Records(queue::Records),
    /// Precedes [`Notice::Connected`] for a trusted bridge, as often as its parts need. Not below feature level 18.
    #[prost(message, tag = "301")]
    Crossed(Crossed),
}

/// The last records that a bridge has relayed in its session, as in [`heronry_mqtt::relay::Crossed`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Crossed {
    /// The stream in their hops.
    #[prost(uint64, tag = "1")]
    pub stream: u64,
    /// The generation in their hops.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// Their times, by part.
    #[prost(btree_map = "uint32, uint64", tag = "3")]
    pub last: std::collections::BTreeMap<u32, u64>,
}

/// A [`Notice`] as a message of its own.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Envelope {
    /// `None` if it is of a newer program.
    #[prost(oneof = "Notice", tags = "1, 2, 3, 4, 5, 6, 7, 8, 30, 260, 270, 301")]
    pub notice: Option<Notice>,
}

/// CONNACK.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Connected {
    /// Whether a former session continues.
    #[prost(bool, tag = "1")]
    pub session_present: bool,
    /// The session expiry that was granted, in seconds.
    #[prost(uint32, tag = "2")]
    pub session_expiry: u32,
    /// How many deliveries may be in flight. Older programs neither set nor read it.
    #[prost(uint32, tag = "300")]
    pub window: u32,
    /// Whether the client may relay records. Older programs neither set nor read it.
    #[prost(bool, tag = "301")]
    pub is_trusted_bridge: bool,
}

/// The answer to a frame.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Done {
    /// Which frame.
    #[prost(uint64, tag = "1")]
    pub frame: u64,
    /// One for each filter, or one.
    #[prost(bytes = "vec", tag = "2")]
    pub reasons: Vec<u8>,
    /// A sentence about a refusal, if the edge could not know it. Older programs ignore it.
    #[prost(string, optional, tag = "260")]
    pub explanation: Option<String>,
}

/// PUBLISH or PUBREL for a client.
///
/// A new leader repeats every delivery that it does not know to be complete. The edge writes no packet twice: for a
/// `seq` that it has had it repeats [`Action::Received`] or [`Action::Acknowledged`] if the client has come that far.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Delivery {
    /// Ascending within a session, with gaps; 0 with QoS 0.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// The packet identifier; 0 with QoS 0.
    #[prost(uint32, tag = "2")]
    pub id: u32,
    /// The DUP flag.
    #[prost(bool, tag = "3")]
    pub dup: bool,
    /// With QoS, RETAIN and expiry as this client gets them; `None` for PUBREL.
    #[prost(message, optional, tag = "4")]
    pub message: Option<Message>,
    /// The identifiers of the matching subscriptions.
    #[prost(uint32, repeated, tag = "5")]
    pub identifiers: Vec<u32>,
    /// The durable effect that has brought it, by which the edge recognizes a repeat. Not below feature level 11.
    #[prost(message, optional, tag = "6")]
    pub origin: Option<Origin>,
    /// It is queued only in the leader's memory. The next leader gets its effect again, and gives it another `seq`.
    #[prost(bool, tag = "7")]
    pub has_no_row: bool,
}

/// A durable effect for a client's shard. The client gets those of one shard in the order of their numbers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Origin {
    /// The shard in whose outbox it is, in the lower 16 bits. The upper ones have the number of shards after a split,
    /// since outboxes begin anew then.
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    /// Its number there.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// One delivery with QoS 0 for many connections of an edge.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Fanout {
    /// The delivery for each connection.
    #[prost(message, required, tag = "1")]
    pub delivery: Delivery,
    /// The connections.
    #[prost(uint64, repeated, tag = "2")]
    pub conns: Vec<u64>,
}

impl Fanout {
    /// The notice for each connection.
    pub fn notices(&self) -> impl Iterator<Item = (Conn, Box<Notice>)> {
        let notice = || Box::new(Notice::Deliver(self.delivery.clone()));
        self.conns.iter().map(move |conn| (Conn(*conn), notice()))
    }
}

/// Microseconds of a second.
pub const SECOND: u64 = 1_000_000;

impl Request {
    /// The message that it publishes, if that has QoS 0 and is not retained.
    #[inline]
    pub fn volatile_message(&self) -> Option<&Message> {
        match &self.action {
            Some(Action::Publish(publish)) if publish.message.is_volatile() => Some(&publish.message),
            _ => None,
        }
    }
}
