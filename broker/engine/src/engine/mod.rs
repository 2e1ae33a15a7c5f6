//! The engine of a shard: sessions, accounts, terms, transactions, and the messages between shards.
//!
//! `Shard` is the public front. Behind it, [`Engine`] has the state and the methods that
//! services may call. [`Router`] is the engine together with the services: it takes the shard's inputs, calls services
//! through [`Service`] and [`hooks`], and alone performs effects.
//!
//! Each evaluation is a [`Transaction`]. [`Engine::finish`] proposes its writes as one batch and queues its effects,
//! which wait in the pipeline until the entity's last batch is committed. The router then performs them
//! ([`commits`]). A stanza takes this path ([`stanzas`]):
//!
//! ```text
//! frames   Submit ► the sender's account: own request, or Forward to the recipient's shard
//! inbox    Forward ► the recipient's account (RFC 6121 §8.5), or a service
//! deliver  ► Session: queue, credit, rows when there is no socket ► Deliver to the edge
//! frames   Answer ► the frame is done ► Accepted
//! ```
//!
//! - Terms: [`terms`] begins one, and [`copies`] keeps sessions at a third node.
//! - Sessions: [`session`] is the record and its table, and [`lifecycle`] binds, resumes and ends them.
//! - Accounts: [`account`] has roster, presence and extensions. [`rights`] decides what an account may do.
//! - Other shards: [`shards`] has messages and answers, [`durable`] exactly-once effects, and [`shared`] the rows that every
//!   shard has. [`split`] cuts the shard into its successors.
//! - Upgrades: [`migrations`] derives new kinds of rows from those of earlier versions.
//! - MQTT: [`mqtt_index`] has what a leader needs to know of the sessions that sleep.
//! - Streams: [`streams`] has the catalogs and the ends of the parts, and appends records.
//! - Other domains: [`foreign`] routes to [`component`] connections and to the queues of [`federation`].
//! - Load: [`actors`] gives busy entities an actor, and [`overload`] sheds load.
//! - Operators: [`operations`] and [`trace`]; [`admin_access`] keeps the keys, sessions and audit entries of the admin port.

pub mod account;
pub(crate) mod actors;
mod admin_access;
pub(crate) mod commits;
pub mod component;
mod copies;
pub mod durable;
pub mod federation;
pub mod foreign;
pub mod hooks;
mod io;
pub(crate) mod lifecycle;
mod migrations;
pub mod mqtt_index;
pub(crate) mod operations;
mod overload;
#[cfg(feature = "testkit")]
mod probes;
pub mod rights;
mod router;
mod service;
pub mod session;
pub(crate) mod shards;
pub(crate) mod shared;
mod split;
pub(crate) mod stanzas;
pub mod streams;
pub(crate) mod terms;
mod trace;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use crate::component::Components;
use crate::engine::account::capabilities::Capabilities;
use crate::engine::account::commands::orders::Commands;
use crate::engine::account::notices::Notices;
use crate::engine::federation::Queues;
use crate::failure_domains::FailureDomains;
use crate::link::{NodeId, SessionId, ShardId, Term};
use crate::rows::{Deadlines, View, WorkingRows};
use heronry_rows::{Key, Rows, Timestamp, Value};
use heronry_xmpp::jid::BareJid;
use lifecycle::endings::Endings;
use lifecycle::gone::Gone;
use overload::Overload;
use shards::gathering::Gatherings;
use shards::peers::Peers;
use terms::carried_over::CarriedOver;

use operations::scans::Scans;
use session::Session;
use shards::revocations::Revocations;

pub use crate::config::{Config, Conflict, Creators, IqFromStrangers, Limits};
pub use crate::engine::account::commands::administration::{Stop, access_lists::AccessLists};
pub use crate::engine::account::management::{
    Account, Administer, Administered, Existing, Imported, ImportedAccount, Listed, SessionInfo, accounts_beginning,
    accounts_of,
};
pub use crate::engine::account::tokens::HeldToken;
pub use crate::levels::{HIGHEST as FEATURE_LEVEL, INSPECTION as INSPECTION_LEVEL, SUCCESSION as SUCCESSION_LEVEL};
pub use crate::shard_map::ShardMap;

pub use lifecycle::{connections, endings, sweeps};
pub use operations::{browsing, scans};
pub use shared::owners;

pub use actors::BusyEntity;
pub use commits::pipeline::BatchNo;
pub use io::{Activity, Event, Io, Output, Stats};
pub use migrations::{Migration, OldRows};
pub use operations::audit::{Act, Audit};
pub use operations::backlog::{HOPS_MAX, Lane};
pub use operations::inspection::{AccountFacts, Findings, Inspect, Inspection, SubscribersOf, Subscription, Will};
pub use operations::losses::Loss;
pub use operations::refusals::RefusalReason;
pub use operations::restore::NotRestored;
pub use operations::restore::{Phase, Restore};
pub use operations::scans::Scan;
pub use overload::{Lull, Relief};
pub use stanzas::operator::OPERATOR_RESOURCE;
pub use trace::TraceStep;

pub use commits::pipeline::Pipeline;
pub(crate) use commits::transaction::PendingBroadcast;
pub use commits::transaction::{Effect, Transaction};
pub use hooks::Hooks;
pub use hooks::ServiceFunctions;
pub use operations::restore::restored_account;
pub use router::Router;
pub use service::{Departure, Log, Service, ServiceCollector, ServiceTask};
pub use session::table::SessionIndex;
pub(crate) use session::table::Sessions;
pub use shards::gathering::{Collector, Gathering, Next};
pub use shards::peers::Pressure;
pub use shared::roles::OtherSessions;
pub use terms::proofs::{Address, AllAwake, Awake};

#[derive(Debug)]
enum Role {
    Following,
    /// It has the term, and reads what belongs to the shard as a whole.
    Loading,
    /// It waits for sessions without which it cannot lead.
    CatchingUp,
    Leading,
    /// It has the term, and evaluates nothing before its split is cut or given up, or its [round](operations::standby) has ended.
    Sealed,
}

/// The state of a shard without that of its services, and all methods that a service may call.
#[derive(Debug)]
pub struct Engine {
    id: ShardId,
    config: Arc<Config>,
    services: &'static ServiceFunctions,
    term: Term,
    role: Role,
    loading: Option<Box<terms::loading::Loading>>,
    /// The last time that was given to a batch or a row.
    clock: u64,
    /// Uncommitted writes and cached rows, over the applied rows that each step is given.
    overlay: WorkingRows,
    pipeline: Pipeline<Effect>,
    overload: Overload,
    /// Effects that wait for no commit and may be performed.
    ready: VecDeque<Effect>,
    /// Whether the router is performing `ready`, which it must not re-enter.
    performing: bool,
    /// Operators' live traces.
    traces: Vec<trace::Trace>,
    /// Dry runs of access rules.
    trials: Vec<operations::rules::DryRun>,
    labels_audited: rights::Audited,
    verdicts: rights::VerdictCache,
    losses: operations::losses::Losses,
    meter: crate::quotas::Meter,
    sessions: Sessions,
    sessions_bound: u32,
    peers: Peers,
    patience: shards::patience::Patience,
    progress: shards::progress::Progress,
    /// The number of unacknowledged presence broadcasts for each frame or ended session that waits for them.
    pending_broadcasts: HashMap<PendingBroadcast, usize>,
    /// Ended sessions whose unavailable presence missed a shard that had no leader.
    late_unavailable: BTreeSet<(BareJid, SessionId)>,
    /// Stanzas for other servers.
    federation: Queues,
    /// Connections and sessions that are queued to end.
    endings: Endings,
    sweeps: VecDeque<lifecycle::sweeps::Sweep>,
    /// The sessions whose queues are read again after a replay, until their slice.
    backlogs: VecDeque<SessionId>,
    /// When the driver was asked for the slice of recovery that is still to come.
    recovery_asked_at: Option<std::time::Duration>,
    /// The counters of ended sessions.
    gone: Gone,
    /// Answers that wait until pubsub nodes have applied a roster change.
    revocations: Revocations,
    /// The domains whose things all shards know the owners of.
    sharing: shared::owners::Sharing,
    /// Whether the things service has rows from an earlier term or a backup, and so perhaps of another configuration.
    has_inherited_things: bool,
    exclusions: rights::Exclusions,
    /// When push notifications are repeated or given up.
    push_deadlines: Deadlines,
    /// When notes of executed frames expire.
    executed_deadlines: Deadlines,
    /// Whether this is the only cluster node.
    alone: bool,
    failure_domains: Arc<FailureDomains>,
    /// A whole backup is being restored, or the shard is dormant, so logins are refused.
    restoring: bool,
    /// Whether a restore has come to its end.
    is_restored: bool,
    standby: operations::standby::Standby,
    /// Sessions whose accepted prefix grew since the last [`Router::flush`].
    accepted: Vec<SessionIndex>,
    resumptions: lifecycle::resumptions::Resumptions,
    /// Set from the beginning of a term until all accounts are awake.
    takeover: Option<Box<terms::waking::Takeover>>,
    /// The test kit holds the background pass of the takeover back.
    is_pass_held: bool,
    /// How far each edge has attached in this term.
    edges: terms::attach::Edges,
    taken_for_dead: terms::clients::TakenForDead,
    /// The edges that are in a round of their own.
    returning: std::collections::BTreeMap<crate::link::EdgeId, terms::returning::Round>,
    /// The notification interests of devices (XEP-0115).
    capabilities: Capabilities,
    /// How stanzas are spread over the connections of components.
    components: Components,
    /// Administrators' commands in progress.
    commands: Commands,
    /// Frames that wait for the answers of several shards.
    gatherings: Gatherings,
    holds: commits::holds::Holds,
    /// Removed accounts that the services have yet to forget.
    departing: BTreeSet<BareJid>,
    /// Sessions whose queues are not read until a replay is over; `None` without a replay.
    paused: Option<BTreeSet<SessionId>>,
    /// Requests that look at many rows.
    scans: Scans,
    /// The catalogs, and the ends of this shard's parts.
    streams: streams::State,
    /// The domains that have connection events.
    connections: lifecycle::connections::Connections,
    /// The entities that have an actor.
    actors: actors::Actors,
    notices: Notices,
    /// Deliveries that were in flight when the last round ended.
    carried_over: CarriedOver,
    /// The copies of this leader's exposed sessions.
    copies: copies::Copies,
    /// The copies that this replica holds for another leader.
    held_copies: copies::HeldCopies,
    migrations: migrations::Migrations,
    mqtt_index: mqtt_index::State,
    /// How far a split is.
    split: split::Splitting,
    /// The cluster's feature level, which decides whether rows and messages that older versions do not know may be
    /// used.
    feature_level: u32,
}

impl Engine {
    /// See `Shard::new`.
    pub fn new(id: ShardId, config: Arc<Config>, services: &'static ServiceFunctions) -> Self {
        let (alone, feature_level) = (config.alone, config.feature_level);
        Self {
            id,
            meter: crate::quotas::Meter::new(&config),
            config,
            services,
            alone,
            failure_domains: Arc::default(),
            restoring: false,
            is_restored: false,
            standby: operations::standby::Standby::default(),
            pending_broadcasts: HashMap::new(),
            late_unavailable: BTreeSet::new(),
            federation: Queues::default(),
            endings: Endings::default(),
            sweeps: VecDeque::new(),
            backlogs: VecDeque::new(),
            recovery_asked_at: None,
            gone: Gone::default(),
            revocations: Revocations::default(),
            sharing: shared::owners::Sharing::default(),
            has_inherited_things: false,
            exclusions: rights::Exclusions::default(),
            push_deadlines: Deadlines::default(),
            executed_deadlines: Deadlines::default(),
            term: Term::default(),
            role: Role::Following,
            loading: None,
            clock: 0,
            overlay: WorkingRows::default(),
            pipeline: Pipeline::new(),
            overload: Overload::default(),
            ready: VecDeque::new(),
            performing: false,
            traces: Vec::new(),
            trials: Vec::new(),
            labels_audited: rights::Audited::default(),
            verdicts: rights::VerdictCache::default(),
            losses: operations::losses::Losses::default(),
            sessions: Sessions::default(),
            sessions_bound: 0,
            peers: Peers::default(),
            patience: shards::patience::Patience::default(),
            progress: shards::progress::Progress::default(),
            accepted: Vec::new(),
            resumptions: lifecycle::resumptions::Resumptions::default(),
            takeover: None,
            is_pass_held: false,
            edges: terms::attach::Edges::default(),
            taken_for_dead: Default::default(),
            returning: Default::default(),
            capabilities: Capabilities::default(),
            components: Components::default(),
            commands: Commands::default(),
            gatherings: Gatherings::default(),
            holds: commits::holds::Holds::default(),
            departing: BTreeSet::new(),
            paused: None,
            scans: Scans::default(),
            streams: streams::State::default(),
            connections: lifecycle::connections::Connections::default(),
            actors: actors::Actors::default(),
            notices: Notices::default(),
            carried_over: CarriedOver::default(),
            copies: copies::Copies::default(),
            held_copies: copies::HeldCopies::default(),
            migrations: migrations::Migrations::default(),
            mqtt_index: mqtt_index::State::default(),
            split: split::Splitting::default(),
            feature_level,
        }
    }

    /// See `Shard::id`.
    #[inline]
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// The slot of the shard's own rows.
    pub fn own_slot(&self) -> crate::tables::OwnSlot {
        self.config.map.own_slot(self.id)
    }

    /// See `Shard::term`.
    pub fn term(&self) -> Term {
        self.term
    }

    /// See `Shard::is_leading`.
    pub fn is_leading(&self) -> bool {
        matches!(self.role, Role::Leading)
    }

    /// See `Shard::is_following`.
    pub fn is_following(&self) -> bool {
        matches!(self.role, Role::Following)
    }

    /// See `Shard::set_alone`.
    pub fn set_alone(&mut self, alone: bool) {
        self.alone = alone;
        self.copies.is_outdated = true;
    }

    /// See `Shard::set_failure_domains`.
    pub fn set_failure_domains(&mut self, domains: Arc<FailureDomains>) {
        self.failure_domains = domains;
        self.copies.is_outdated = true;
    }

    /// See `Shard::set_feature_level`.
    pub fn set_feature_level(&mut self, level: u32) {
        self.feature_level = self.feature_level.max(level);
        self.copies.is_outdated = true;
    }

    /// See `Shard::stats`.
    pub fn stats(&self) -> Stats {
        let detached = self.sessions.detached();
        let (actor_bytes, actor_requests) = self.actors.load();
        Stats {
            actor_bytes,
            actor_requests,
            attached: self.sessions.len() - detached,
            detached,
            component_connections: self.component_connections().sum(),
            components_disconnected: self.component_connections().filter(|count| *count == 0).count(),
            forwards: self.peers.forwards(),
            copies: self.held_copies.len(),
            uncopied: self.copies.uncopied(),
            restoring: self.restoring && !self.is_dormant() && self.is_leading(),
            restores_domain: self.restores_domain() && self.is_leading(),
            shedding: self.overload.is_shedding && self.is_leading(),
            unmigrated: self.unmigrated(),
            ..Stats::default()
        }
    }

    /// The next timestamp of the shard. Stamps strictly increase (docs/reference/design.md §4.8).
    #[inline]
    pub fn stamp(&mut self, io: &Io<'_>) -> Timestamp {
        self.clock = io.now.0.max(self.clock + 1);
        Timestamp(self.clock)
    }

    /// The configuration.
    #[inline]
    pub fn config(&self) -> &Arc<Config> {
        &self.config
    }

    /// The configuration, for tests that change it.
    #[cfg(feature = "testkit")]
    pub fn config_mut(&mut self) -> &mut Config {
        Arc::make_mut(&mut self.config)
    }

    /// The cluster's feature level.
    #[inline]
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// Whether this is the only cluster node.
    #[inline]
    pub fn is_alone(&self) -> bool {
        self.alone
    }

    /// Whether one failure may take this node and that one, so that two copies at them count as one.
    #[inline]
    pub fn fails_with(&self, node: NodeId) -> bool {
        node == self.config.node || self.failure_domains.is_close(node)
    }

    /// Whether a whole backup is being restored.
    pub fn is_restoring(&self) -> bool {
        self.restoring
    }

    /// Whether one domain is being restored, while the others are served.
    pub fn restores_domain(&self) -> bool {
        self.config.tenants.restored.is_some()
    }

    /// Whether rows may lack others that are still to be restored. Deadlines that would read those have to wait.
    pub fn restores_any(&self) -> bool {
        self.restoring || self.restores_domain()
    }

    /// Whether the shard finishes its work for a split. A job of many steps then waits for the next tick.
    pub fn is_draining(&self) -> bool {
        self.split.is_draining()
    }

    /// All sessions.
    #[inline]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// A session, unless it has ended.
    pub fn session(&self, index: SessionIndex) -> Option<&Session> {
        self.sessions.get(index)
    }

    /// As [`Self::session`].
    pub fn session_mut(&mut self, index: SessionIndex) -> Option<&mut Session> {
        self.sessions.get_mut(index)
    }

    /// The other shards.
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    /// The batches that are not committed.
    pub fn pipeline(&self) -> &Pipeline<Effect> {
        &self.pipeline
    }

    /// The rows, with the writes of all finished transactions.
    #[inline]
    pub fn rows<'a, 'r: 'a>(&'a self, io: &Io<'r>) -> View<'a> {
        self.overlay.over(io.rows)
    }

    /// A decoded row. One that cannot be read is logged and counts as missing, and `Shard` voids the round.
    pub fn row_or_log<M: prost::Message + Default>(&self, key: &Key, io: &Io<'_>) -> Option<M> {
        let row = self
            .rows(io)
            .row(key)
            .inspect_err(|error| tracing::error!(%error, "a row cannot be read"));
        M::decode(row.ok()??).ok()
    }

    /// At most `limit` rows under a prefix. A failed read finds none, as in [`Self::row_or_log`].
    pub fn scan_or_log(&self, prefix: &Key, from: &Key, limit: usize, io: &Io<'_>) -> Vec<(Key, Value)> {
        let rows = self.rows(io).scan(prefix, from, limit);
        rows.inspect_err(|error| tracing::error!(%error, "rows cannot be read"))
            .unwrap_or_default()
    }

    /// The committed rows under a prefix, if there are at most `max`. They are remembered for the next time.
    pub fn few_rows(&mut self, prefix: &Key, max: usize, io: &Io<'_>) -> Option<Vec<(Key, Value)>> {
        self.overlay.few_applied(prefix, max, io.rows).ok()?
    }

    /// Whether everything that an entity has written is committed.
    #[inline]
    pub fn is_settled(&self, entity: &str) -> bool {
        self.pipeline.is_committed(self.pipeline.waits_for(Some(entity)))
    }

    /// The next batch counts as one of this entity, too.
    pub fn will_write(&mut self, entity: &str) {
        self.pipeline.will_write(entity);
    }

    /// The relation query with this number has its reply, and is not repeated.
    pub fn query_answered(&mut self, number: u64) {
        self.peers.answered(number);
    }

    /// The last stamp, in microseconds.
    pub fn clock(&self) -> u64 {
        self.clock
    }

    /// A time that no stamp so far is later than, and all further ones are.
    pub fn last_stamp(&self, io: &Io<'_>) -> u64 {
        self.clock.max(io.now.0.saturating_sub(1))
    }

    /// All further stamps are later than this one.
    pub fn advance_clock(&mut self, stamp: u64) {
        self.clock = self.clock.max(stamp);
    }
}
