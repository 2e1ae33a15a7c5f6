//! MQTT in the shards (`docs/decisions/0027-mqtt.md`). Sections cited are those of MQTT 5.0.
//!
//! ```text
//! edge ► the publisher's session ► the topic's pubsub node ► the subscribers' sessions ► edges
//!        shard of its account      shard of the node         shards of their accounts
//! ```
//!
//! - [`link`], [`peer`]: what edges and shards say to each other; `calls`: queries that wait for another shard; `credit`: the bound on QoS 0;
//! - `session`: connections, subscriptions, queues and wills of clients;
//! - `topic`: rights, routes and retained values of pubsub nodes;
//! - `index`: the filters that match a topic; `convert`: messages as XML payloads and back.

mod calls;
mod limits;
mod recovery;
mod rows;
mod service;
mod session;

pub use crate::levels::MQTT as FEATURE_LEVEL;
pub use crate::link::mqtt as link;
pub use crate::pubsub::topic::index::is_topic;
pub use crate::pubsub::topic::peer;
pub use limits::Limits;
pub(crate) use service::MqttService;
pub(crate) use session::{is_routine_message, is_routine_request};

use crate::engine::hooks::Cause;
use crate::pubsub::topic::peer::Deliver;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::BareJid;
use session::{FrameRef, Queued};

/// What a leader keeps in memory for MQTT. The next leader reads it from rows, or is asked again.
#[derive(Debug, Default)]
pub(crate) struct Mqtt {
    pub(crate) sessions: session::Sessions,
    calls: calls::Calls,
}

/// A step of MQTT. Steps run as effects, one after the other, so none is interrupted by what it causes.
#[derive(Debug)]
pub(crate) enum Task {
    /// A connection's session is committed.
    Connected(FrameRef, link::Connected),
    /// Something that a frame waits for has ended, for this reason.
    Step(FrameRef, Reason),
    /// A row of a session's queue is committed.
    Queued(Box<Queued>),
    /// The queue of this client goes on.
    SendQueue(String),
    /// Subscribers get what is for them with QoS 0.
    DeliverOnce(Box<Deliver>),
    /// The connections of an account end; the text is for metrics.
    Expel(BareJid, &'static str),
    /// It is the turn of this client to end.
    End(std::sync::Arc<str>, Cause),
    /// Another shard has installed routes that a call waited for.
    RoutesInstalled,
}
