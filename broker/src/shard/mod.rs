//! A shard: the accounts, sessions and services of a set of slots, evaluated on one node and in one order.
//!
//! A [`Shard`] does no I/O. Each step gets an [`Io`] with the applied rows, the clocks and randomness, and appends
//! [`Output`]s to it. The caller feeds the shard:
//!
//! - its role: [`Shard::lead`], [`Shard::follow`], and [`Shard::failed`] when a commit fails or a link breaks;
//! - messages: [`Shard::from_edge`], [`Shard::from_peer`], [`Shard::from_replica`] and [`Shard::administer`], with
//!   [`Shard::flush`] after each run of them;
//! - changes in the cluster: [`Shard::peer_leads`] and [`Shard::edge_died`];
//! - the time: [`Shard::tick`], several times a second.
//!
//! The caller performs the outputs in order. Most are messages to send or events to count. These need an answer:
//!
//! | Output | The caller | Then calls |
//! |---|---|---|
//! | [`Output::Propose`] | makes a batch durable and applies it | [`Shard::committed`] |
//! | [`Output::Actor`] | drives an [actor](heronry_broker_engine::actors) | [`Shard::from_actor`] |
//! | [`Output::Recover`] | lets other work go first | [`Shard::recover`] |
//! | [`Output::Scan`] | calls [`Scan::read`] | [`Shard::scanned`] |
//! | [`Output::Cut`], [`Output::StartOver`] | commits the cut of a [split](heronry_broker_engine::split), if any | [`Shard::failed`] |
//!
//! The shard goes on evaluating while batches are in flight. It holds back the replies and deliveries of an entity
//! until that entity's batches are committed, so no reply reports a state that a failure undoes. Messages carry a
//! [`Term`], and those of a former leader are dropped.
//!
//! A failed read voids the round: nothing is put out from that step on, until a tick asks to start over.
//!
//! The private module `engine` describes the inside.

use std::sync::Arc;
use std::time::Duration;

use crate::mqtt;
use crate::services::Services;
use heronry_broker_engine::actors::{Activation, Reply};
use heronry_broker_engine::engine::{Engine, Router};
use heronry_broker_engine::link::{EdgeId, ShardId, Term, ToPeer, ToReplica, ToShard};
use heronry_broker_engine::rows::Watched;
use heronry_broker_engine::standby::Dormant;
use heronry_broker_engine::tables::Table;
use heronry_rows::{Batch, Rows, RowsError, Timestamp};

pub use crate::pubsub::shard::SlowSubscriber;
pub use crate::services::domain_rows::DomainRows;
pub use crate::services::place::place_of;
pub use heronry_broker_engine::engine::{
    AccessLists, Account, AccountFacts, Act, Administer, Administered, Audit, BatchNo, BusyEntity, Config, Conflict,
    Creators, Event, Existing, FEATURE_LEVEL, Findings, HOPS_MAX, HeldToken, INSPECTION_LEVEL, Imported,
    ImportedAccount, Inspect, Inspection, Io, IqFromStrangers, Lane, Limits, Listed, Loss, Lull, Migration,
    OPERATOR_RESOURCE, Output, Phase, RefusalReason, Relief, Restore, SUCCESSION_LEVEL, Scan, SessionInfo, ShardMap,
    Stats, Stop, SubscribersOf, Subscription, TraceStep, Will, accounts_beginning, accounts_of,
};
pub use heronry_broker_engine::tables::{RestorePlace, UnknownRow};

/// From a failed read to the next round. Senders then repeat their messages, so the read may well fail again.
const VOID_TIME: Duration = Duration::from_secs(1);

/// A shard. See the module's description.
#[derive(Debug)]
pub struct Shard {
    pub(crate) engine: Engine,
    services: Services,
    /// When a failed read has voided this round, as [`Io::elapsed`].
    voided_at: Option<Duration>,
}

impl Shard {
    /// A shard that does nothing before [`Self::lead`] is called.
    pub fn new(id: ShardId, config: Arc<Config>) -> Self {
        Self {
            engine: Engine::new(id, config, &crate::services::FUNCTIONS),
            services: Services::default(),
            voided_at: None,
        }
    }

    /// The shard's id.
    pub fn id(&self) -> ShardId {
        self.engine.id()
    }

    /// The map by which it evaluates, or has evaluated last; before its first term that of the founding.
    pub fn map(&self) -> &ShardMap {
        &self.engine.config().map
    }

    /// The shard's current term or, while it follows, its last one.
    pub fn term(&self) -> Term {
        self.engine.term()
    }

    /// Whether the shard evaluates stanzas: it leads, and it is not sealed for a split.
    pub fn is_leading(&self) -> bool {
        self.engine.is_leading()
    }

    /// Whether a new leader's background pass is under way, and whether its roll call is.
    pub fn pass_and_roll_call(&self) -> (bool, bool) {
        self.engine.pass_and_roll_call()
    }

    /// Whether this replica follows: another one leads, or none does.
    pub fn is_following(&self) -> bool {
        self.engine.is_following()
    }

    /// Sets whether this is the only cluster node ([`Config::alone`]).
    pub fn set_alone(&mut self, alone: bool) {
        self.engine.set_alone(alone);
    }

    /// Sets which cluster nodes may fail together.
    pub fn set_failure_domains(&mut self, domains: Arc<crate::failure_domains::FailureDomains>) {
        self.engine.set_failure_domains(domains);
    }

    /// Raises the cluster's feature level; a lower value is ignored.
    pub fn set_feature_level(&mut self, level: u32) {
        self.engine.set_feature_level(level);
    }

    /// The shard's current state, for status and metrics.
    pub fn stats(&self) -> Stats {
        let (stats, pubsub) = (self.engine.stats(), &self.services.pubsub);
        let (connected, disconnected) = match self.engine.is_loading() {
            true => (0, 0),
            false => self.engine.mqtt_sessions(),
        };
        Stats {
            attached: stats.attached + connected,
            detached: stats.detached + disconnected,
            awake_clients: self.services.mqtt.sessions.count_awake(),
            notifications: pubsub.notifications(),
            behind: pubsub.behind,
            has_sinks: self.engine.is_leading() && crate::streams::has_sinks(&self.engine),
            needed_nodes_permille: pubsub.topics.usage.needed_permille,
            ..stats
        }
    }

    /// The devices that were slow to take notifications lately, the slowest first.
    pub fn slow_subscribers(&self) -> Vec<SlowSubscriber> {
        self.services.pubsub.slow_subscribers()
    }

    /// The few entities whose actors work the most, the busiest first.
    pub fn busiest_entities(&self) -> Vec<BusyEntity> {
        self.engine.busiest_entities()
    }

    /// Begins a term, or another round of the term that the shard was in before it followed: forgets all state that is
    /// not durable and asks all edges to attach. The rows must hold everything that was committed in earlier terms and
    /// rounds.
    ///
    /// # Errors
    /// When the rows cannot be read; the shard then follows.
    pub fn lead(&mut self, term: u64, io: &mut Io<'_>) -> Result<(), RowsError> {
        self.load_standby(io)?;
        self.step(io, |router, io| router.lead(term, io))
    }

    /// Lets a follower begin to read what it needs in order to lead, from the rows as these batches will leave them. The next
    /// [`Self::lead`] goes on from there, so [`Self::follow`] must precede that if the rows have turned out otherwise.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn load_ahead(&mut self, unapplied: &[Batch], io: &mut Io<'_>) -> Result<(), RowsError> {
        if self.is_following() {
            let mut writes = unapplied.iter().flat_map(|batch| &batch.writes);
            if writes.any(|write| Table::of_key(write.key()) == Some(Table::Standby)) {
                // These decide which rows it may see.
                self.follow(io);
                return Ok(());
            }
            self.load_standby(io)?;
        }
        self.step(io, |router, io| router.load_ahead(unapplied, io))
    }

    /// Does the next slice of the work that a failure has left, such as reading its sessions.
    ///
    /// # Errors
    /// When the rows cannot be read; the shard then follows.
    pub fn recover(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        self.step(io, |router, io| router.continue_recovery(io))
    }

    /// Begins another round of the same term. To be called when a batch could not be committed, which voids everything
    /// evaluated since, or when a link has broken and may have lost messages.
    ///
    /// # Errors
    /// When the rows cannot be read; the shard then follows.
    pub fn failed(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        if !self.is_following() {
            self.voided_at = None;
            self.load_standby(io)?;
        }
        self.step(io, |router, io| router.failed(io))
    }

    /// Makes this replica a follower. It forgets everything but the deliveries in flight, which it reports to the new
    /// leader once that has announced itself. Held effects are never performed.
    pub fn follow(&mut self, io: &mut Io<'_>) {
        self.voided_at = None;
        self.step(io, |router, io| router.follow(io));
    }

    /// Goes on waiting for edges that have not attached and are known to live, as when their link is about to be
    /// relayed: `attach_timeout` counts from the last sign of life. The wait for an edge ends when it has
    /// attached nothing for `forward_timeout`. To be called before each [`tick`](Self::tick).
    pub fn await_living_edges(&mut self, lives: impl Fn(EdgeId) -> bool, elapsed: Duration) {
        self.engine.await_living_edges(lives, elapsed);
    }

    /// Has the next [`tick`](Self::tick) stop waiting for edges that are probably dead, as if their time were over.
    pub fn pass_over_edges(&mut self, is_absent: impl Fn(EdgeId) -> bool) {
        self.engine.pass_over_edges(&is_absent);
        self.services.mqtt.pass_over_edges(is_absent);
    }

    /// The caller has not given the shard its messages for the time `lag`, as when the process was paused. That time is
    /// added to the shard's time-outs, for the answers may be among those messages.
    pub fn fell_behind(&mut self, lag: Duration, elapsed: Duration) {
        self.engine.fell_behind(lag, elapsed);
    }

    /// Takes a message from an edge; `term` is this shard's term as the edge knows it.
    pub fn from_edge(&mut self, edge: EdgeId, term: Term, message: ToShard, io: &mut Io<'_>) {
        // The login of an unreadable account is refused, and its device must not stall the shard by trying again.
        let refuses_by_itself = matches!(message, ToShard::Credentials { .. });
        self.watch(io, refuses_by_itself, |shard, io| {
            shard.evaluate(io, |router, io| router.from_edge(edge, term, message, io));
        });
    }

    /// Takes another shard's announcement that it leads `term`.
    pub fn peer_leads(&mut self, peer: ShardId, term: Term, io: &mut Io<'_>) {
        self.step(io, |router, io| router.peer_leads(peer, term, io));
    }

    /// Takes a message from another shard in its `term`; `known` is this shard's term as the sender knows it. A message
    /// for another term is dropped: the sender repeats all unanswered ones when it learns of the current term.
    pub fn from_peer(&mut self, peer: ShardId, term: Term, known: Term, message: ToPeer, io: &mut Io<'_>) {
        self.step(io, |router, io| router.from_peer(peer, term, known, message, io));
    }

    /// Takes a message about `term` from another replica of this shard.
    pub fn from_replica(&mut self, replica: EdgeId, term: Term, message: ToReplica, io: &mut Io<'_>) {
        self.step(io, |router, io| router.from_replica(replica, term, message, io));
    }

    /// Carries out an operator's request; [`Output::Administered`] has the result, once it is committed.
    pub fn administer(&mut self, ticket: u64, request: Administer, io: &mut Io<'_>) {
        let rows = io.rows;
        self.step(io, |router, io| match request {
            Administer::Restore(Restore::Standby(request)) => router.administer_standby(ticket, *request, rows, io),
            request => router.administer(ticket, request, io),
        });
    }

    /// All batches up to `no` are durable and applied.
    pub fn committed(&mut self, no: BatchNo, io: &mut Io<'_>) {
        self.step(io, |router, io| router.committed(no, io));
    }

    /// Takes the reply of an entity's actor to an [`Output::Actor`] of this term.
    pub fn from_actor(&mut self, activation: Activation, reply: Reply, io: &mut Io<'_>) {
        self.step(io, |router, io| router.actor_replies(activation, reply, io));
    }

    /// An entity's actor has panicked, and the caller has dropped it. The shard asks a new one what it had asked that one.
    pub fn actor_failed(&mut self, activation: Activation, io: &mut Io<'_>) {
        self.step(io, |router, io| router.actor_failed(activation, io));
    }

    /// Answers [`Output::Scan`]; `None` if the scan has failed.
    pub fn scanned(&mut self, scan: Option<Box<Scan>>, io: &mut Io<'_>) {
        self.watch(io, false, |shard, io| shard.engine.scanned(scan, io));
        self.step(io, |_, _| ());
    }

    /// An edge is gone, with all its sockets.
    pub fn edge_died(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.step(io, |router, io| router.edge_died(edge, io));
    }

    /// An edge that was taken for dead is back, and gets a round of its own in this term. The caller drops the shard's
    /// messages for that edge until the next `Lead`. A shard that does not serve yet asks to start over.
    pub fn edge_returned(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.step(io, |router, io| router.edge_returned(edge, io));
    }

    /// Handles timeouts and periodic work. To be called several times a second.
    pub fn tick(&mut self, io: &mut Io<'_>) {
        self.step(io, |router, io| router.tick(io));
        if self.voided_at.is_some_and(|at| io.elapsed >= at + VOID_TIME) && !self.is_following() {
            io.out.push(Output::StartOver);
        }
    }

    /// To be called after a run of messages: reports finished durable effects to other shards, and accepted frames to
    /// edges.
    pub fn flush(&mut self, io: &mut Io<'_>) {
        self.step(io, |router, io| router.flush(io));
    }

    /// The newest batch that is to be proposed without delay. Later ones are logouts that no device waits for: they may
    /// wait a moment to share the commit of another batch.
    pub fn urgent_batch(&self) -> BatchNo {
        self.engine.urgent_batch()
    }

    /// Whether [`Self::from_edge`] would take this message now without reading a row.
    pub fn is_routine_from_edge(&self, message: &ToShard) -> bool {
        let Self { engine, services, .. } = self;
        !engine.flush_may_read()
            && !engine.config().policies.read_rows()
            && match message {
                ToShard::Mqtt { request, .. } => {
                    mqtt::is_routine_request(engine, &services.mqtt, &services.pubsub, request)
                }
                _ => engine.is_routine_from_edge(services, message),
            }
    }

    /// Whether [`Self::from_peer`] would take this message now without reading a row.
    pub fn is_routine_from_peer(&self, message: &ToPeer) -> bool {
        let Self { engine, services, .. } = self;
        !engine.flush_may_read()
            && !engine.config().policies.read_rows()
            && match message {
                ToPeer::Mqtt(message) => mqtt::is_routine_message(engine, &services.mqtt, &services.pubsub, message),
                _ => engine.is_routine_from_peer(services, message),
            }
    }

    /// Whether the next [`Self::flush`] may send durable effects from their rows. Until then nothing is routine.
    pub fn flush_may_read(&self) -> bool {
        self.engine.flush_may_read()
    }

    /// Whether the shard has been offered batches while it shed load, and has not [consulted](Self::consult) since.
    pub fn has_shed(&self) -> bool {
        self.engine.has_shed()
    }

    /// Reports the shard's refusals, and stops refusing if the overload of its node seems to be over.
    pub fn consult(&mut self, relief: &mut Relief, elapsed: Duration) {
        self.engine.consult(relief, elapsed);
    }

    /// Whether the other `trace_…` functions have anything to do.
    pub fn is_traced(&self) -> bool {
        self.engine.is_traced()
    }

    /// To be called before [`Self::from_edge`].
    pub fn trace_from_edge(&mut self, edge: EdgeId, message: &ToShard, now: Timestamp) {
        self.engine.trace_from_edge(edge, message, now);
    }

    /// To be called before [`Self::from_peer`].
    pub fn trace_from_peer(&mut self, from: ShardId, message: &ToPeer, now: Timestamp) {
        self.engine.trace_from_peer(from, message, now);
    }

    /// To be called before [`Self::committed`].
    pub fn trace_committed(&mut self, no: BatchNo, now: Timestamp) {
        self.engine.trace_committed(no, now);
    }

    /// To be called after every step of the shard, with its outputs.
    pub fn trace_outputs(&mut self, outputs: &[Output], now: Timestamp, elapsed: Duration) {
        self.engine.trace_outputs(outputs, now, elapsed);
    }

    /// Finds out whether the next round is dormant. The shard follows if it cannot.
    fn load_standby(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        self.engine.load_standby(io.rows).inspect_err(|_| self.follow(io))
    }

    /// Takes one step, which a failed read voids.
    fn step<T>(&mut self, io: &mut Io<'_>, step: impl FnOnce(&mut Router<'_, Services>, &mut Io<'_>) -> T) -> T {
        self.watch(io, false, |shard, io| shard.evaluate(io, step))
    }

    /// Voids the round if a read fails in work that does not refuse by itself. Drops the outputs of a void round.
    fn watch<T>(
        &mut self,
        io: &mut Io<'_>,
        refuses_by_itself: bool,
        work: impl FnOnce(&mut Self, &mut Io<'_>) -> T,
    ) -> T {
        let (rows, outputs, done) = (Watched::new(io.rows), io.out.len(), self.engine.done_at_once());
        let result = work(self, &mut io.reading(&rows));
        if (rows.has_failed() && !refuses_by_itself) || self.voided_at.is_some() {
            self.voided_at.get_or_insert(io.elapsed);
            io.out.truncate(outputs);
            self.engine.void_at_once(done);
        }
        result
    }

    /// Evaluates one step, and performs the effects that may leave after it.
    fn evaluate<T>(&mut self, io: &mut Io<'_>, step: impl FnOnce(&mut Router<'_, Services>, &mut Io<'_>) -> T) -> T {
        let dormant = Dormant(io.rows);
        let rows: &dyn Rows = if self.engine.is_dormant() { &dormant } else { io.rows };
        let io = &mut io.reading(rows);
        let mut router = Router::new(&mut self.engine, &mut self.services);
        let result = step(&mut router, io);
        router.perform_ready(io);
        router.settle_meter();
        self.services.mqtt.end_step(&self.engine, io);
        result
    }
}

#[cfg(feature = "testkit")]
impl Shard {
    /// Voids a leader's round, as a failed read does.
    pub(crate) fn void(&mut self, elapsed: Duration) {
        if !self.is_following() {
            self.voided_at.get_or_insert(elapsed);
        }
    }

    pub(crate) fn services(&self) -> &Services {
        &self.services
    }

    /// The identities of an account's sessions in this shard, those of XMPP first.
    pub(crate) fn identities_of(
        &self,
        account: &str,
        rows: &dyn Rows,
    ) -> Vec<heronry_broker_engine::identity::SessionIdentity> {
        let sessions = self.engine.sessions().of_account_if_awake(account).iter();
        let sessions = sessions.filter_map(|index| Some(self.engine.session(*index)?.identity.clone()));
        sessions
            .chain(self.services.mqtt.sessions.identities_of(&self.engine, account, rows))
            .collect()
    }
}
