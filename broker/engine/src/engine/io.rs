//! Inputs and outputs of a shard: what the caller provides for a step, and what it performs afterwards.

use std::time::Duration;

use super::{Administered, Audit, BatchNo, Migration, Scan};
use crate::actors::Order;
use crate::federation::Pair;
use crate::link::{EdgeId, ShardId, Term, ToEdge, ToPeer, ToReplica};
use heronry_rows::{Batch, Rows, Timestamp};
use heronry_xmpp::random::Random;

/// The inputs of one step of a shard, and the buffer for its outputs.
pub struct Io<'a> {
    /// The shard's applied rows, as of now.
    pub rows: &'a dyn Rows,
    /// The wall clock.
    pub now: Timestamp,
    /// A monotonic clock with any origin, for timeouts.
    pub elapsed: Duration,
    /// Randomness, for example for resources and SM-IDs.
    pub random: &'a mut dyn Random,
    /// The outputs, to be performed in order.
    pub out: &'a mut Vec<Output>,
}

impl Io<'_> {
    /// The same with other rows.
    pub fn reading<'r>(&'r mut self, rows: &'r dyn Rows) -> Io<'r> {
        Io {
            rows,
            now: self.now,
            elapsed: self.elapsed,
            random: &mut *self.random,
            out: &mut *self.out,
        }
    }

    /// Puts out a message to an edge, which waits for no commit.
    #[inline]
    pub(super) fn send_to_edge(&mut self, to: EdgeId, term: Term, message: ToEdge) {
        self.out.push(Output::Edge { to, term, message });
    }

    /// Puts out a message to another replica of the shard, or with `None` to all of them.
    pub(super) fn send_to_replica(&mut self, to: Option<EdgeId>, term: Term, message: ToReplica) {
        self.out.push(Output::Replica { to, term, message });
    }
}

/// An action for the caller to perform. Messages to edges, shards and replicas carry a term.
#[derive(Debug)]
pub enum Output {
    /// Make this batch durable, after all before it, if the shard is still in this term; then call
    /// `Shard::committed`. If that fails, call
    /// `Shard::failed`.
    Propose {
        /// Its number.
        no: BatchNo,
        /// Its writes.
        batch: Batch,
    },
    /// Commit this as the shard's next entry, if it is still in this term. Whether that succeeds or not, call
    /// `Shard::failed`: the next round reads from the rows which slots are left.
    Cut(Box<crate::split::Cut>),
    /// Tell all edges that the shard leads no longer, so that they keep what they read until its next
    /// [`ToEdge::Leading`]. They still take its messages of this term, and other shards and operators still reach it.
    Pause {
        /// The shard's term.
        term: Term,
    },
    /// Call `Shard::recover`, after other shards have had their turn.
    Recover,
    /// Call `Shard::failed`, as if a proposal had failed.
    StartOver,
    /// Send this to an edge.
    Edge {
        /// The recipient.
        to: EdgeId,
        /// The shard's term.
        term: Term,
        /// The message.
        message: ToEdge,
    },
    /// Send this to every edge there is, and to each that comes later as its first message from this shard.
    AllEdges {
        /// The shard's term.
        term: Term,
        /// [`ToEdge::Lead`] or [`ToEdge::Leading`]; or [`ToEdge::Progressing`], which is for no later edge.
        message: ToEdge,
    },
    /// Send [`ToEdge::Dial`] to one edge.
    Dial {
        /// The shard's term.
        term: Term,
        /// The pair that needs a stream.
        pair: Box<Pair>,
    },
    /// The shard waits for these edges: call `Shard::edge_died` for those that are
    /// dead.
    Await(Vec<EdgeId>),
    /// Send this to the leader of another shard.
    Peer {
        /// The recipient.
        to: ShardId,
        /// This shard's term.
        term: Term,
        /// The recipient's term as this shard knows it. In any other term the recipient drops the message.
        known: Term,
        /// The message.
        message: ToPeer,
    },
    /// Send this to the shard's other replicas: to the one on that node, or to all, and then also to each that comes
    /// later.
    Replica {
        /// The replica's node; `None` for all replicas.
        to: Option<EdgeId>,
        /// The term it is about.
        term: Term,
        /// The message.
        message: ToReplica,
    },
    /// Announce to all other shards, and to each that comes later, that this one leads.
    AllPeers {
        /// This shard's term.
        term: Term,
    },
    /// Carry out this order for an entity's actor. Its reply goes to
    /// `Shard::from_actor`, and a panic to
    /// `Shard::actor_failed`.
    Actor(Box<Order>),
    /// Call [`Scan::read`] with the rows that are applied now, off the shard's thread because it may be slow; then call
    /// `Shard::scanned`. No other scan is put out before that.
    Scan(Box<Scan>),
    /// Drop this off the shard's thread. It is state of a former term, and takes long to free if that had many sessions.
    Discard(Box<dyn std::any::Any + Send>),
    /// An [`Administer`](super::Administer) request has been carried out.
    Administered {
        /// The caller's number for it.
        ticket: u64,
        /// The result.
        result: Administered,
    },
    /// Count an event in the metrics.
    Count(Event),
    /// End the process after this delay (XEP-0133 §4.30, §4.31).
    Stop(super::Stop, Duration),
    /// Write an entry to the audit log.
    Audit(Box<Audit>),
    /// Add this to the record of incidents.
    Incident(Box<crate::devices::Incident>),
    /// Take the incidents of this account out of the records of all nodes, for it is removed.
    Removed(Box<str>),
}

/// An event for metrics, mostly with a label for its reason or kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A stanza was refused, for one of [`RefusalReason::NAMES`](super::RefusalReason::NAMES).
    Refused(&'static str),
    /// So many acknowledged messages were lost.
    Lost(super::Loss, u64),
    /// A stanza for another server was given up with this error condition.
    FederationBounce(&'static str),
    /// A stanza went `to` a component, or came `from` one.
    Component(&'static str),
    /// A session ended.
    SessionEnded(&'static str),
    /// The owner of an account did this to it (XEP-0077).
    Account(&'static str),
    /// A service of the domain was used: invitations, multicast, TURN credentials.
    Service(&'static str),
    /// A message was stored.
    Stored,
    /// So many messages of archives were `archived`, `retrieved` or `expired`.
    Archive(&'static str, u64),
    /// So many records of streams were `appended`, `left-out`, `repeated` or `read`, or were deleted as `expired`,
    /// `dropped` or `consumed`.
    Stream(&'static str, u64),
    /// So many records of consumers were `delivered`, `acknowledged`, `released` or `skipped`, have `timed-out`, or have
    /// become a `dead-letter`.
    Consumer(&'static str, u64),
    /// A push notification was `sent`, `repeated` or `accepted`, has `failed`, or has `disabled` its registration.
    Push(&'static str),
    /// The shard started over after a failed commit, or after messages may have been lost.
    StartedOver,
    /// All XMPP sessions are in memory, so long after the term began.
    TakenOver(Duration),
    /// The shard has told others that it is slow and makes progress.
    Slow,
    /// An entity has to wait for an actor, because all are busy.
    Deferred,
    /// An actor was passivated because it was `idle`, or for the bound on their `count` or their `bytes`.
    Passivated(&'static str),
    /// So many MQTT sessions were `woken` from their rows, or have `slept` again.
    Sleep(&'static str, u64),
    /// An activity of the things service.
    Things(Activity),
    /// An identity has got the status of this name.
    Identity(&'static str),
    /// A contract has.
    Contract(&'static str),
    /// A use of a contract was `counted` or `refused`.
    ContractUse(&'static str),
    /// A message of another term was dropped.
    Fenced,
    /// A notification has been given to all of its subscribers in this shard, so long after it was published.
    Notified(Duration),
    /// A topic was `evicted` to make room, or has `expired`.
    TopicRemoved(&'static str),
    /// The lease of a topic was `granted` or `recalled`, or a recall had no answer and was `waited-out`. The keeper of a
    /// filter's routes was `asked-for-filter`, or a message has `missed-for-filter` and gone to all shards that may want it.
    Lease(&'static str),
    /// A payload that does not fit its topic was `refused`, or `accepted` all the same.
    InvalidPayload(&'static str),
    /// A Sparkplug birth is being retained.
    SparkplugBirth,
    /// This happened in a room.
    Room(&'static str),
    /// A room's dispatch has been delivered, so long after it arrived in this shard.
    RoomDelivered(Duration),
    /// A device did not take a notification when it came; this was done, as the node's configuration says.
    SlowSubscriber(&'static str),
}

/// A shard's current state, for `heronry status` and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Sessions with a socket.
    pub attached: usize,
    /// Sessions without one, waiting to be resumed.
    pub detached: usize,
    /// MQTT sessions that are in memory.
    pub awake_clients: usize,
    /// Copies of sessions that this replica holds for a leader.
    pub copies: usize,
    /// Resumable sessions whose edge fails together with this leader, and that have no copy.
    pub uncopied: usize,
    /// Connections of components, which count as attached sessions too.
    pub component_connections: usize,
    /// Components that are configured and have no connection.
    pub components_disconnected: usize,
    /// Stanzas waiting for other shards.
    pub forwards: usize,
    /// A backup is being restored, so logins are refused.
    pub restoring: bool,
    /// One domain is being restored.
    pub restores_domain: bool,
    /// Load is being shed: some stanzas are refused with `resource-constraint`.
    pub shedding: bool,
    /// Some domain has a sink.
    pub has_sinks: bool,
    /// Notifications that have not reached all their subscribers in this shard.
    pub notifications: usize,
    /// For how long the oldest of them had waited at the last tick.
    pub behind: Duration,
    /// The pubsub nodes that would not make room, in thousandths of their limit, at the service that has the most.
    pub needed_nodes_permille: u64,
    /// The memory that the actors of entities hold, as an estimate.
    pub actor_bytes: usize,
    /// Requests to these actors that have no reply yet.
    pub actor_requests: usize,
    /// For each of [`Migration::ALL`], the leading shards that have not finished it.
    pub unmigrated: [usize; Migration::ALL.len()],
}

/// An activity of the things service, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// `registered`, `claimed`, `disowned` or `unregistered`.
    Registry(&'static str),
    /// `allowed` or `denied`.
    Decision(&'static str),
    /// An owner was asked.
    Question,
    /// `relayed`, `twin`, `queued`, `timeout`, `reported` or `desired`.
    Bridge(&'static str),
    /// By a profile: a message was `read`, a value `unreadable`, a command `sent`, or a delivery `withheld`.
    Profile(&'static str),
    /// A rollout has entered this state.
    Rollout(&'static str),
    /// A thing has entered this state in a rollout.
    Job(&'static str),
    /// A command has entered this state.
    Command(&'static str),
    /// A search has examined so many rows of one shard.
    Searched(usize),
    /// A request got an error with this condition.
    Refused(&'static str),
}
