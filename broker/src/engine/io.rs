//! Shard inputs and outputs: what a shard is given, and what it wants done.

use std::time::Duration;

use super::{Administered, Audit, BatchNo, Scan};
use crate::federation::Pair;
use crate::link::{EdgeId, SessionId, ShardId, Term, ToEdge, ToPeer, ToReplica};
use heronry_rows::{Batch, Key, Rows, Timestamp};
use heronry_xmpp::random::Random;

/// What a step of a shard may use, and where its outputs go.
pub struct Io<'a> {
    /// The shard's applied rows, as of now.
    pub rows: &'a dyn Rows,
    /// The wall clock.
    pub now: Timestamp,
    /// A clock that never jumps, since whenever: for time-outs.
    pub elapsed: Duration,
    /// For resources and SM-IDs.
    pub random: &'a mut dyn Random,
    /// What is to be performed, in order.
    pub out: &'a mut Vec<Output>,
}

/// What a shard wants done. Everything but [`Self::Propose`] and [`Self::Read`] carries the shard's term.
#[derive(Debug)]
pub enum Output {
    /// Make this batch durable, after all before it, if the shard is still in this term; then call [`Shard::committed`](super::Shard::committed).
    /// If it cannot be, call [`Shard::failed`](super::Shard::failed).
    Propose {
        /// Its number.
        no: BatchNo,
        /// Its writes.
        batch: Batch,
    },
    /// Send this to an edge.
    Edge {
        /// Which edge.
        to: EdgeId,
        /// The shard's term.
        term: Term,
        /// What.
        message: ToEdge,
    },
    /// Send this to every edge there is, and to each that comes later as its first message from this shard.
    AllEdges {
        /// The shard's term.
        term: Term,
        /// [`ToEdge::Lead`] or [`ToEdge::Leading`].
        message: ToEdge,
    },
    /// Send [`ToEdge::Dial`] to one edge.
    Dial {
        /// The shard's term.
        term: Term,
        /// The pair that needs a stream.
        pair: Box<Pair>,
    },
    /// These edges are waited for: call [`Shard::edge_died`](super::Shard::edge_died) for those that no longer live.
    Await(Vec<EdgeId>),
    /// Send this to whoever leads that shard.
    Peer {
        /// Which shard.
        to: ShardId,
        /// This shard's term.
        term: Term,
        /// The term in which this shard knows the other: in any other it is not to be heard.
        known: Term,
        /// What.
        message: ToPeer,
    },
    /// Send this to the shard's other replicas: to the one on that node, or to all, and then also to each that comes later.
    Replica {
        /// To which; `None`: to all.
        to: Option<EdgeId>,
        /// The term it is about.
        term: Term,
        /// What.
        message: ToReplica,
    },
    /// Tell all other shards, and each that comes later, that this one leads.
    AllPeers {
        /// This shard's term.
        term: Term,
    },
    /// Read these rows as they are applied now, and call [`Shard::page`](super::Shard::page). Work that may take a while: not on the shard's thread.
    Read(Read),
    /// Call [`Scan::read`] with the rows that are applied now, which may take a while: not on the shard's thread; then [`Shard::scanned`](super::Shard::scanned). There is
    /// no other before that.
    Scan(Box<Scan>),
    /// An [`Administer`](super::Administer) request has been carried out.
    Administered {
        /// The caller's number for it.
        ticket: u64,
        /// What came of it.
        result: Administered,
    },
    /// Something an operator counts.
    Count(Event),
    /// End the process after this delay (XEP-0133 §4.30, §4.31).
    Stop(super::Stop, Duration),
    /// Something for the audit log.
    Audit(Box<Audit>),
}

/// Who wants a page of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reader {
    /// A session that is drained.
    Session(SessionId),
    /// Dispatches of rooms that wait for delivery.
    Rooms,
    /// A notification, for its followers.
    Notifying,
}

/// A page of rows somebody wants.
#[derive(Clone, Debug)]
pub struct Read {
    /// Who.
    pub reader: Reader,
    /// Which of its reads: the answer carries it.
    pub ticket: u64,
    /// What their keys begin with.
    pub prefix: Key,
    /// The first key.
    pub from: Key,
    /// How many at most.
    pub limit: usize,
}

/// What an operator counts: refusals and ends, each with its reason.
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
    /// A push notification was `sent`, `repeated` or `accepted`, has `failed`, or has `disabled` its registration.
    Push(&'static str),
    /// The shard started over after a failed commit, or after messages may have been lost.
    StartedOver,
    /// The things service has done this.
    Things(Activity),
    /// A message was of a former term.
    Fenced,
    /// A notification has been given to all of its subscribers in this shard, so long after it was published.
    Notified(Duration),
    /// This happened in a room.
    Room(&'static str),
    /// A room's dispatch has been delivered, so long after it arrived in this shard.
    RoomDelivered(Duration),
    /// A device did not take a notification when it came; this was done, as the node's configuration says.
    SlowSubscriber(&'static str),
}

/// What is going on, for `heronry status` and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Sessions with a socket.
    pub attached: usize,
    /// Sessions without one, waiting to be resumed.
    pub detached: usize,
    /// Connections of components, which count as attached sessions too.
    pub component_connections: usize,
    /// Components that are configured and have no connection.
    pub components_disconnected: usize,
    /// Stanzas waiting for other shards.
    pub forwards: usize,
    /// A backup is being restored: nobody logs in.
    pub restoring: bool,
    /// Load is being shed: some stanzas are refused with `resource-constraint`.
    pub shedding: bool,
    /// Notifications that not all their subscribers in this shard have been given.
    pub notifications: usize,
    /// For how long the oldest of them had waited at the last tick.
    pub behind: Duration,
}

/// What an operator counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// `registered`, `claimed`, `disowned` or `unregistered`.
    Registry(&'static str),
    /// `allowed` or `denied`.
    Decision(&'static str),
    /// An owner was asked.
    Question,
    /// `relayed`, `twin`, `queued` or `timeout`.
    Bridge(&'static str),
    /// A search has examined so many rows of one shard.
    Searched(usize),
    /// A request got an error with this condition.
    Refused(&'static str),
}
