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
mod convert;
mod credit;
mod index;
mod limits;
pub mod link;
pub mod peer;
mod recovery;
mod rows;
mod session;
pub(crate) mod topic;

pub use crate::levels::MQTT as FEATURE_LEVEL;
pub use index::is_topic;
pub use limits::Limits;
pub(crate) use recovery::is_session_row;
pub(crate) use rows::topic_of_retained;
pub(crate) use session::Cause;

use crate::engine::{Effect, Io, Shard};
use crate::link::{Conn, EdgeId, ShardId, ToPeer};
use heronry_mqtt::Reason;
use heronry_xmpp::jid::BareJid;
use peer::{Deliver, PeerBody, PeerMessage};
use session::{Queued, Ticket};

/// Microseconds of a second.
const SECOND: u64 = 1_000_000;

/// What a leader keeps in memory for MQTT. The next leader reads it from rows, or is asked again.
#[derive(Debug, Default)]
pub(crate) struct Mqtt {
    pub(crate) sessions: session::Sessions,
    pub(crate) topics: topic::Topics,
    calls: calls::Calls,
}

/// A step of MQTT. Steps run as effects, one after the other, so none is interrupted by what it causes.
#[derive(Debug)]
pub(crate) enum Task {
    /// A connection wants something.
    Request(EdgeId, Conn, Box<link::Request>),
    /// A shard, perhaps this one, has sent this.
    Receive(ShardId, Box<PeerMessage>),
    /// This may leave for a shard, perhaps this one.
    Send(ShardId, Box<PeerMessage>),
    /// A connection's session is committed.
    Connected(Ticket, link::Connected),
    /// Something that a frame waits for has ended, for this reason.
    Step(Ticket, Reason),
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
    /// The earliest deadline of a session has come.
    Expire,
    /// Another shard has installed routes that a call waited for.
    RoutesInstalled,
    /// Time has passed.
    Tick,
}

impl Shard {
    /// Takes a step of MQTT, after those that are due.
    pub(crate) fn run_mqtt(&mut self, task: Task, io: &mut Io<'_>) {
        self.ready.push_back(Effect::Mqtt(task));
        self.perform_ready(io);
    }

    pub(crate) fn perform_mqtt(&mut self, task: Task, io: &mut Io<'_>) {
        match task {
            Task::Request(edge, conn, request) => self.client_requests(edge, conn, *request, io),
            Task::Send(to, message) if to != self.id => self.to_peer(to, ToPeer::Mqtt(message), io),
            Task::Send(from, message) | Task::Receive(from, message) => match message.body {
                Some(PeerBody::Publish(publish)) => self.topic_takes(from, message.call, publish, io),
                Some(PeerBody::MayRead(read)) => self.answer_may_read(from, message.call, &read, io),
                Some(PeerBody::Retained(read)) => self.answer_retained(from, message.call, &read, io),
                Some(PeerBody::Reply(reply)) => self.call_answered(message.call, reply, io),
                Some(PeerBody::Deliver(deliver)) => self.volatile_delivery_arrives(deliver, io),
                Some(PeerBody::Probe(probe)) => self.ready.push_back(PeerBody::Echo(probe).to(from, 0)),
                Some(PeerBody::Echo(probe)) => self.mqtt.topics.credits.entry(from).or_default().echo(probe),
                None => {}
            },
            Task::Connected(ticket, connected) => self.client_connected(&ticket, connected, io),
            Task::Step(ticket, reason) => self.frame_step(&ticket, 0, reason, io),
            Task::Queued(queued) => self.queue_row_committed(*queued, io),
            Task::SendQueue(client) => self.send_queue(&client, io),
            Task::DeliverOnce(deliver) => self.deliver_at_most_once(&deliver, io),
            Task::Expel(account, why) => {
                self.disconnect_clients(&account.into(), why, io);
            }
            Task::End(client, cause) => self.end_client(&client, cause, io),
            Task::Expire => self.settle_first_deadline(io),
            Task::RoutesInstalled => self.release_calls(),
            Task::Tick => {
                self.retry_parked_publishes(io);
                self.expire_calls(io);
                self.expire_clients(io);
            }
        }
    }
}
