//! MQTT in the shards (`docs/decisions/0027-mqtt.md` and `0034-path-of-a-publish.md`). Sections cited are those of MQTT
//! 5.0.
//!
//! ```text
//! edge ► the publisher's session ► the subscribers' sessions ► edges
//!           ▼ asks    ▲ routes, and a lease for further messages
//!        the topic's pubsub node
//! ```
//!
//! The sessions of an account that has many are in all shards (`session::fleet`).
//!
//! - `service`: the handler; `rows`, `recovery`: what is stored, and how it is loaded;
//! - `session`: connections, subscriptions, queues and wills of clients;
//! - `pubsub::topic`: rights, routes and retained values of pubsub nodes, the index of filters, and the bound on QoS 0;
//! - [`link`]: messages between edges and shards, and their conversion to XML payloads; [`peer`]: messages between
//!   shards.

mod recovery;
mod rows;
mod service;
mod session;

pub use heronry_broker_engine::config::mqtt::Limits;
pub use heronry_broker_engine::levels::MQTT as FEATURE_LEVEL;
pub use heronry_broker_engine::link::mqtt as link;
pub use heronry_broker_engine::link::mqtt::peer;
pub use heronry_broker_engine::topic_index::{is_private, is_topic};
pub use service::MqttService;
pub use session::payloads::payload_in;
pub use session::{is_routine_message, is_routine_request};

use heronry_broker_engine::actors::audience::Slice;
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::streams;
use heronry_broker_engine::engine::streams::PartId;
use heronry_broker_engine::link::mqtt::peer::Deliver;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::BareJid;
use session::{FrameRef, Page, Queued};

/// A leader's state of MQTT. The next leader reads sessions from rows, and edges repeat their open requests.
#[derive(Debug, Default)]
pub struct Mqtt {
    /// The sessions of its clients.
    pub sessions: session::Sessions,
    sequencer: session::Sequencer,
}

/// A step of MQTT. Steps run as effects, one after the other, so none is interrupted by what it causes.
#[derive(Debug)]
pub enum Task {
    /// A connection's session is committed.
    Connected(FrameRef, link::Connected),
    /// A step that a frame waits for has ended, with this reason code.
    Step(FrameRef, Reason),
    /// A frame's message is committed. Its step ends when this other shard has recorded it.
    StepAfterRecord(FrameRef, heronry_broker_engine::link::ShardId),
    /// A connection's messages with QoS 0 have their routes, or have left after a commit.
    Sent(String),
    /// The things service has the message of this client's first turn.
    CopiedToTwin(String),
    /// This will of a client is on its way to subscribers.
    WillReturned(String, rows::WillRow),
    /// No message that is older than the values of this page can follow them.
    Page(Box<Page>),
    /// A row of a session's queue is committed.
    Queued(Box<Queued>),
    /// Sending from this client's queue continues.
    SendQueue(String),
    /// A publication is delivered to the subscribers that get it with QoS 0, or to those in a slice.
    DeliverOnce(Box<Deliver>, Option<std::sync::Arc<Slice>>, Option<link::Origin>),
    /// The note of an effect is committed that a subscription has missed before its SUBACK.
    OmissionNoted,
    /// The fan-out of this qualified topic goes on.
    NextSlice(String),
    /// The work with this ticket no longer holds up later work.
    LeaveLines(u64),
    /// The work that has begun after waiting is committed, and more is due.
    PauseLines,
    /// The connections of an account end; the text is for metrics.
    Expel(BareJid, &'static str),
    /// The pass over the connections of former terms goes on.
    Inherit,
    /// The queued ending of this client is carried out.
    End(std::sync::Arc<str>, Cause),
    /// The ends of the next clients of an account are queued.
    EndNext(session::ToEnd),
    /// The wills with this digest are recalled, from this client on.
    Recall(u64, String),
    /// The new subscription with this key in the index gets the counters below `$SYS`.
    Counters(String),
    /// A slice of the tail of this part has been read, or cannot be.
    Tail(PartId, Option<Box<streams::Slice>>),
    /// Another shard has done durable effects that calls or publishes may wait for.
    EffectsDone,
    /// A hosted session is reported to the shard of its account again.
    Report(std::sync::Arc<str>),
    /// This session is settled again, since its client may be back under another identifier.
    Settle(std::sync::Arc<str>),
    /// The clients of a fleet that this row ends have ended.
    Revoked(Box<str>, link::fleet::FleetRow),
    /// Those ends are committed; the fleet's account is in this shard.
    RevocationCommitted(heronry_broker_engine::link::ShardId),
}
