//! A shard: the accounts and sessions of a set of slots, evaluated in one place and one order.
//!
//! Sans-io. The caller feeds it what edges ([`Shard::from_edge`]), other shards ([`Shard::from_peer`]), the store
//! ([`Shard::committed`], [`Shard::page`]) and the clock ([`Shard::tick`]) say, and performs the [`Output`]s. A stanza goes:
//!
//! ```text
//! frames   Submit ► the sender's account: own request, or Forward to the recipient's shard
//! inbox    Forward ► the recipient's account: RFC 6121 §8.5
//! deliver  ► Session: queue, credit, rows when there is no socket ► Deliver to the edge
//! frames   Answer ► the frame is done ► Accepted
//! ```
//!
//! Each evaluation is a [`Transaction`]: its writes become one batch, its effects wait for that batch, or for the
//! entity's last one, to be committed ([`pipeline`]). [`attach`] is how a new term begins, [`negotiation`] is bind, resume
//! and enable, [`detach`] how sessions lose their socket and end, [`endings`] when,
//! [`displacement`] which of them make room for others, [`handover`] who gets what their devices
//! have not confirmed, [`peers`] what is owed to and by other shards, [`scans`] what takes many rows,
//! [`presence`](crate::account::presence) who sees whom, `capabilities` who wants to be notified of what, `subscription` how they come to, [`consequences`] what a feature may cause,
//! [`heard`] which answers wait for other shards.

pub mod account;
mod attach;
mod audit;
mod backlog;
mod carried_over;
pub mod component;
mod consequences;
mod deliver;
mod detach;
mod displacement;
mod drain;
pub(crate) mod durable;
pub(crate) mod endings;
mod executed;
pub(crate) mod federation;
pub(crate) mod foreign;
mod former_leader;
mod frames;
mod gone;
mod handover;
mod heard;
mod inbox;
mod inspection;
mod io;
mod losses;
mod lost;
mod negotiation;
mod operator;
mod overload;
mod peers;
mod performing;
mod pipeline;
mod refusals;
mod restore;
mod results;
mod routine;
pub(crate) mod scans;
pub(crate) mod session;
mod sessions;
mod trace;
mod transaction;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

pub use crate::account::commands::administration::{Stop, access_lists::AccessLists};
pub use crate::account::management::{
    Account, Administer, Administered, Existing, Imported, Listed, SessionInfo, accounts_beginning, accounts_of,
};
pub use crate::account::tokens::HeldToken;
pub use crate::config::{Config, Conflict, IqFromStrangers, Limits, ShardMap};
pub use crate::levels::{HIGHEST as FEATURE_LEVEL, INSPECTION as INSPECTION_LEVEL, SUCCESSION as SUCCESSION_LEVEL};
pub use crate::pubsub::shard::SlowSubscriber;
pub use audit::{Act, Audit};
pub use backlog::{HOPS_MAX, Lane};
pub use inspection::{Findings, Inspect, Inspection, SubscribersOf, Subscription, Will};
pub use io::{Event, Io, Output, Read, Reader, Stats};
pub use losses::Loss;
pub use operator::OPERATOR_RESOURCE;
pub use overload::Relief;
pub use pipeline::BatchNo;
pub use refusals::RefusalReason;
pub use restore::{Phase, Restore, RestorePlace, UnknownRow, place_of};
pub use scans::Scan;
pub use trace::TraceStep;

use crate::account::capabilities::Capabilities;
use crate::account::commands::administration;
use crate::account::commands::orders::Commands;
use crate::account::multicast::Multicasts;
use crate::account::notices::Notices;
use crate::archive;
use crate::component::Components;
use crate::engine::federation::Queues;
use crate::extensions;
use crate::link::{EdgeId, Finding, SessionId, ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard};
use crate::mqtt::{self, Mqtt};
use crate::muc::shard::Rooms;
use crate::pubsub::shard::Pubsub;
use crate::rows::{Deadlines, WorkingRows};
use crate::things::Things;
use attach::CatchingUp;
use carried_over::CarriedOver;
use endings::{Detach, Ending, Endings, Subject};
use gone::Gone;
use heard::Heard;
use heronry_rows::{Key, RowsError, Timestamp, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::sm::Enable;
use lost::Resumption;
use negotiation::Wanted;
use overload::Overload;
use peers::Peers;
use pipeline::Pipeline;
use scans::Scans;
pub(crate) use sessions::{SessionIndex, Sessions};
use smallvec::SmallVec;
pub(crate) use transaction::{Effect, PendingBroadcast, Transaction};

#[derive(Debug)]
enum Role {
    Following,
    CatchingUp(Box<CatchingUp>),
    Leading,
}

/// A shard. See the module's description.
#[derive(Debug)]
pub struct Shard {
    pub(crate) id: ShardId,
    pub(crate) config: Arc<Config>,
    term: Term,
    role: Role,
    /// The last time that was given to a batch or a row.
    pub(crate) clock: u64,
    /// What is in flight and what is remembered, over the applied rows that each step is given.
    pub(crate) overlay: WorkingRows,
    pub(crate) pipeline: Pipeline<Effect>,
    overload: Overload,
    /// Effects that may leave.
    pub(crate) ready: VecDeque<Effect>,
    /// Whether they are leaving right now.
    performing: bool,
    /// Operators' live traces.
    traces: Vec<trace::Trace>,
    losses: losses::Losses,
    pub(crate) sessions: Sessions,
    sessions_bound: u32,
    pub(crate) peers: Peers,
    /// What waits until presence has been told.
    pub(crate) telling: HashMap<PendingBroadcast, usize>,
    /// Farewells that some shard had no leader for.
    pub(crate) late_unavailable: BTreeSet<(BareJid, SessionId)>,
    /// Stanzas for other servers.
    pub(crate) federation: Queues,
    /// Connections and sessions that wait for their turn to end.
    endings: Endings,
    /// How far sessions had come that are over.
    gone: Gone,
    /// Answers that wait until pubsub nodes have heard of a roster.
    heard: Heard,
    /// How far the search for expired archives is.
    pub(crate) archive_expiry: archive::Expiry,
    /// When push notifications are repeated or given up.
    pub(crate) push_deadlines: Deadlines,
    /// Whether this is the only cluster node.
    pub(crate) alone: bool,
    /// A backup is being restored: nobody logs in.
    pub(crate) restoring: bool,
    /// Sessions whose accepted prefix grew since the last [`Shard::flush`].
    accepted: Vec<SessionIndex>,
    /// What devices are interested in.
    pub(crate) capabilities: Capabilities,
    /// How stanzas are spread over the connections of components.
    pub(crate) components: Components,
    /// What rooms have under way.
    pub(crate) rooms: Rooms,
    /// What pubsub has under way.
    pub(crate) pubsub: Pubsub,
    /// Sessions and topics of MQTT.
    pub(crate) mqtt: Mqtt,
    /// What administrators have under way.
    pub(crate) commands: Commands,
    /// Multicast stanzas whose copies are not all answered.
    pub(crate) multicasts: Multicasts,
    /// Requests that look at many rows.
    scans: Scans,
    /// What the things service has under way.
    pub(crate) things: Things,
    pub(crate) notices: Notices,
    /// What was under way when the last round ended.
    kept: CarriedOver,
    /// The cluster's feature level: what is written and said that older programs do not know.
    pub(crate) feature_level: u32,
}

impl Shard {
    /// A shard that does nothing until it is told to [`Self::lead`].
    pub fn new(id: ShardId, config: Arc<Config>) -> Self {
        let (alone, feature_level) = (config.alone, config.feature_level);
        Self {
            id,
            config,
            alone,
            restoring: false,
            telling: HashMap::new(),
            late_unavailable: BTreeSet::new(),
            federation: Queues::default(),
            endings: Endings::default(),
            gone: Gone::default(),
            heard: Heard::default(),
            archive_expiry: archive::Expiry::default(),
            push_deadlines: Deadlines::default(),
            term: Term::default(),
            role: Role::Following,
            clock: 0,
            overlay: WorkingRows::default(),
            pipeline: Pipeline::new(),
            overload: Overload::default(),
            ready: VecDeque::new(),
            performing: false,
            traces: Vec::new(),
            losses: losses::Losses::default(),
            sessions: Sessions::default(),
            sessions_bound: 0,
            peers: Peers::default(),
            accepted: Vec::new(),
            capabilities: Capabilities::default(),
            components: Components::default(),
            rooms: Rooms::default(),
            pubsub: Pubsub::default(),
            mqtt: Mqtt::default(),
            commands: Commands::default(),
            multicasts: Multicasts::default(),
            scans: Scans::default(),
            things: Things::default(),
            notices: Notices::default(),
            kept: CarriedOver::default(),
            feature_level,
        }
    }

    /// Which shard this is.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// The term it is or was in.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Whether it evaluates: it leads, and all its edges have attached.
    pub fn is_leading(&self) -> bool {
        matches!(self.role, Role::Leading)
    }

    /// Whether another leads, or nobody.
    pub fn is_following(&self) -> bool {
        matches!(self.role, Role::Following)
    }

    /// There are other cluster nodes from now on, or there are none ([`Config::alone`]).
    pub fn set_alone(&mut self, alone: bool) {
        self.alone = alone;
    }

    /// The cluster's feature level, which only grows.
    pub fn set_feature_level(&mut self, level: u32) {
        self.feature_level = self.feature_level.max(level);
    }

    /// What is going on.
    pub fn stats(&self) -> Stats {
        let detached = self.sessions.detached();
        let (connected, disconnected) = self.mqtt.sessions.counts();
        Stats {
            attached: self.sessions.len() - detached + connected,
            detached: detached + disconnected,
            component_connections: self.component_connections().sum(),
            components_disconnected: self.component_connections().filter(|count| *count == 0).count(),
            forwards: self.peers.forwards(),
            restoring: self.restoring && self.is_leading(),
            shedding: self.overload.is_shedding && self.is_leading(),
            notifications: self.notifications(),
            behind: self.pubsub.behind,
        }
    }

    /// Begins a term, or another round of the one it was in before it followed: forgets what is not durable and asks all edges to
    /// attach. The rows must hold everything that was committed in earlier terms and rounds.
    ///
    /// # Errors
    /// When the rows cannot be read; the shard then follows.
    pub fn lead(&mut self, term: u64, io: &mut Io<'_>) -> Result<(), RowsError> {
        let round = if self.term.term == term && self.term != Term::default() {
            self.term.round + 1
        } else {
            0
        };
        self.begin(Term { term, round }, io)
    }

    /// A batch could not be committed, so everything evaluated since is void; or a link has broken and what went over it may be
    /// lost. Begins another round of the same term.
    ///
    /// # Errors
    /// When the rows cannot be read; the shard then follows.
    pub fn failed(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        if matches!(self.role, Role::Following) {
            return Ok(());
        }
        io.out.push(Output::Count(Event::StartedOver));
        self.begin(
            Term {
                term: self.term.term,
                round: self.term.round + 1,
            },
            io,
        )
    }

    /// Another leads: forgets everything but what was under way, which that one is told when it has said so. Nothing it held back ever
    /// leaves.
    pub fn follow(&mut self, io: &mut Io<'_>) {
        self.forget();
        self.tell_successor(io);
    }

    /// An edge says something, in the term it knows.
    pub fn from_edge(&mut self, edge: EdgeId, term: Term, message: ToShard, io: &mut Io<'_>) {
        if term != self.term {
            return io.out.push(Output::Count(Event::Fenced));
        }
        match (&mut self.role, message) {
            (Role::CatchingUp(_), ToShard::Attach { sessions, asking, last }) => {
                self.attach(edge, sessions, &asking, last, io);
            }
            (Role::Leading, message) => self.edge_message(edge, message, io),
            // An edge sends nothing else before it has heard that the shard leads.
            _ => {}
        }
    }

    fn edge_message(&mut self, edge: EdgeId, message: ToShard, io: &mut Io<'_>) {
        match message {
            ToShard::Credentials { conn, account, hash } => self.credentials(edge, conn, &account, hash, io),
            ToShard::AddKeys { account, version, keys } => self.add_keys(&account, version, &keys, io),
            ToShard::Token { conn, request } => self.tokens(edge, conn, &request, io),
            ToShard::Redeem { conn, request } => self.key_requested(edge, conn, &request, io),
            ToShard::Register { conn, account, keys } => self.register(edge, conn, &account, &keys, io),
            ToShard::Bind {
                conn,
                account,
                resource,
                version,
                own,
                enable,
                carbons,
            } => {
                let wanted = Wanted {
                    resource: resource.as_deref(),
                    own,
                    enable,
                    carbons,
                };
                self.end_before_login(&account, io);
                self.bind(edge, conn, &account, version, &wanted, io);
            }
            ToShard::Resume {
                conn,
                account,
                version,
                previd,
                h,
            } => {
                self.end_before_login(&account, io);
                let resumption = Resumption {
                    edge,
                    conn,
                    account,
                    version,
                    previd,
                    h,
                };
                self.resume(resumption, io);
            }
            ToShard::Enable {
                conn,
                session,
                base,
                resume,
                max,
            } => {
                if let Some(place) = self.sessions.at(session, edge, conn) {
                    let enable = Enable {
                        resume,
                        max_seconds: max,
                    };
                    self.enable(place, base, enable, io);
                }
            }
            ToShard::Submit {
                conn,
                session,
                frame,
                settled,
                repeat,
                stanza,
                finding,
            } => {
                if let Some(place) = self.sessions.at(session, edge, conn)
                    && self.number(place, frame, settled, io)
                {
                    match finding.map(|finding| *finding) {
                        None => self.submit(place, frame, repeat, stanza, io),
                        Some(Finding::Refused(error)) => self.bounce(place, frame, &stanza, error, io),
                        Some(Finding::NewPassword(keys)) if extensions::commands::is_command(&stanza) => {
                            let stanza = Arc::new(administration::keys::put_in(&stanza, &keys));
                            self.submit(place, frame, repeat, stanza, io);
                        }
                        Some(Finding::NewPassword(keys)) => {
                            self.change_password(place, frame, repeat, &stanza, &keys, io);
                        }
                    }
                }
            }
            ToShard::Progress {
                conn,
                session,
                received,
                released,
                voided,
                inactive,
            } => {
                if let Some(place) = self.sessions.at(session, edge, conn) {
                    self.progress(place, received, released, &voided, io);
                    self.client_state(place, inactive, io);
                }
            }
            ToShard::Detach {
                conn,
                session,
                released,
                voided,
                clean,
            } => {
                let detach = Box::new(Detach {
                    edge,
                    conn,
                    session,
                    released,
                    voided,
                    clean,
                });
                self.end_in_turn([(Subject::Session(session), Ending::Detach(detach))], io);
            }
            ToShard::Mqtt { conn, request } => self.mqtt_request(edge, conn, request, io),
            ToShard::Federation { conn, report } => self.stream_reported(edge, conn, *report, io),
            ToShard::Attach { sessions, .. } => self.attach_late(edge, sessions, io),
        }
    }

    /// Another shard says that it leads `term` from now on.
    pub fn peer_leads(&mut self, peer: ShardId, term: Term, io: &mut Io<'_>) {
        if !self.peers.admits(peer, term) {
            return io.out.push(Output::Count(Event::Fenced));
        }
        self.peers.leads(peer);
        self.overload = Overload::after_failover(io.elapsed);
        if self.is_leading() {
            self.send_again(peer, io);
            self.repeat_mqtt_calls(peer, io);
        }
    }

    /// Another shard, in its `term`, says something to this one, which it knows in the term `known`. What it had for another term it says
    /// again, from the beginning, when it has heard of this one.
    pub fn from_peer(&mut self, peer: ShardId, term: Term, known: Term, message: ToPeer, io: &mut Io<'_>) {
        if !self.peers.admits(peer, term) || known != self.term || !self.is_leading() {
            return io.out.push(Output::Count(Event::Fenced));
        }
        match message {
            ToPeer::Forward(forward) => self.forwarded(peer, forward, io),
            ToPeer::Answer {
                session,
                frame,
                replies,
            } => self.peer_answers(peer, session, frame, replies, io),
            ToPeer::PresenceBroadcast(tell) => self.tell_arrives(peer, tell, io),
            ToPeer::LastItemsRequest(want) => self.want_arrives(peer, *want, io),
            ToPeer::LastItem(item) => self.last_item_arrives(item, io),
            ToPeer::Acknowledged { number } => {
                if let Some(broadcast) = self.peers.told(peer, number) {
                    self.broadcast_done(broadcast, io);
                }
            }
            ToPeer::Durable { number, done, effect } => self.durable_arrives(peer, number, done, effect, io),
            ToPeer::Done { number, behind } => self.durables_done(peer, number, behind, io),
            ToPeer::Mqtt(message) => self.run_mqtt(mqtt::Task::Receive(peer, message), io),
            ToPeer::RelationQuery(ask) => self.ask_arrives(peer, &ask, io),
            ToPeer::RelationReply {
                number,
                roster_relation,
                relative,
            } => self.relation_answered(number, roster_relation, relative.into(), io),
        }
    }

    /// Another replica of this shard says something, about that term.
    pub fn from_replica(&mut self, replica: EdgeId, term: Term, message: ToReplica, io: &mut Io<'_>) {
        match message {
            ToReplica::NewLeader => self.succeeded_by(replica, term, io),
            ToReplica::UnderWay { sessions, last } if term == self.term => self.inherit(replica, sessions, last, io),
            // Of a leader before this one was, it is about something else.
            ToReplica::Safe if self.is_following() && term > self.term => self.kept.forget(),
            ToReplica::Missing { edge, sessions, last } if self.is_following() && term > self.term => {
                self.attach_for_edge(replica, term, edge, &sessions, last, io);
            }
            ToReplica::Attach { sessions, last } if term == self.term => {
                self.attached_by_former(sessions, last, io);
            }
            ToReplica::UnderWay { .. } | ToReplica::Safe | ToReplica::Missing { .. } | ToReplica::Attach { .. } => {
                io.out.push(Output::Count(Event::Fenced));
            }
        }
    }

    /// All batches up to `no` are durable and applied.
    pub fn committed(&mut self, no: BatchNo, io: &mut Io<'_>) {
        self.overlay.settle(no.0);
        let released = self.pipeline.committed(no);
        self.kept.committed(no);
        self.overload.committed(no, &self.config.limits, io.elapsed);
        self.ready.extend(released);
        self.perform_ready(io);
        self.endings_committed(io);
    }

    /// Answers [`Output::Read`].
    pub fn page(&mut self, reader: Reader, ticket: u64, rows: Vec<(Key, Value)>, io: &mut Io<'_>) {
        if !self.is_leading() {
            return;
        }
        match reader {
            Reader::Session(session) => self.drained(session, ticket, rows, io),
            Reader::Rooms => self.dispatches_read(ticket, rows, io),
            Reader::Notifying => self.followers_read(ticket, rows, io),
        }
    }

    /// An edge is gone, with all its sockets.
    pub fn edge_died(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        match &mut self.role {
            Role::Following => {}
            Role::CatchingUp(catching_up) => {
                catching_up.edge_died(edge);
                self.try_to_lead(io);
            }
            Role::Leading => {
                self.federation.edge_died(edge);
                self.mqtt_edge_died(edge, io);
                let lost = |(session, conn)| (Subject::Session(session), Ending::EdgeLost(session, edge, conn));
                self.end_in_turn(self.sessions.of_edge(edge).into_iter().map(lost), io);
            }
        }
    }

    /// Time has passed. To be called some times a second.
    pub fn tick(&mut self, io: &mut Io<'_>) {
        match &mut self.role {
            Role::Following => {}
            Role::CatchingUp(catching_up) => {
                if catching_up.is_late(io.elapsed) {
                    catching_up.give_up();
                }
                self.try_to_lead(io);
            }
            Role::Leading => {
                self.expire_forwards(io);
                self.tick_federation(io);
                self.commit_overdue_notifications(io);
                self.forget_done_effects(io);
                self.forget_executed(io);
                self.expire_archives(io);
                self.tick_push(io);
                self.sessions.forget_given(io.elapsed);
                self.tick_things(io);
                self.tick_capabilities(io);
                self.tick_rooms(io);
                self.tick_components(io);
                self.tick_pubsub(io);
                self.run_mqtt(mqtt::Task::Tick, io);
                self.tick_endings(io);
                self.tick_commands(io);
                self.answer_late(io);
                self.write_losses(io);
                self.overload.tick(io.elapsed);
            }
        }
    }

    /// To be called when a run of messages has been taken: tells other shards what was done for them, and edges what was accepted.
    pub fn flush(&mut self, io: &mut Io<'_>) {
        self.say_all_done(io);
        if self.accepted.is_empty() {
            return;
        }
        self.accepted.sort_unstable();
        self.accepted.dedup();
        let mut by_edge: SmallVec<[(EdgeId, Vec<_>); 1]> = SmallVec::new();
        let sessions = self.accepted.drain(..).filter_map(|place| self.sessions.get(place));
        for session in sessions.filter(|session| session.is_attached()) {
            let accepted = (session.conn, session.inbound.accepted());
            match by_edge.binary_search_by_key(&session.edge, |(edge, _)| *edge) {
                Ok(index) => by_edge[index].1.push(accepted),
                Err(index) => by_edge.insert(index, (session.edge, vec![accepted])),
            }
        }
        for (to, accepted) in by_edge {
            io.out.push(Output::Edge {
                to,
                term: self.term,
                message: ToEdge::Accepted(accepted),
            });
        }
    }

    /// The shard's time: never back, never the same twice (docs/design.md §4.8).
    pub(crate) fn stamp(&mut self, io: &Io<'_>) -> Timestamp {
        self.clock = io.now.0.max(self.clock + 1);
        Timestamp(self.clock)
    }

    /// Follows, and forgets everything but what was under way.
    fn forget(&mut self) {
        if !matches!(self.role, Role::Following) {
            let led = self.is_leading();
            let sessions = std::mem::take(&mut self.sessions);
            let uncommitted = self.pipeline.held().filter_map(|effect| match effect {
                Effect::InRows(session, under_way) => Some((*session, &under_way[..])),
                _ => None,
            });
            self.kept.keep(sessions, led, uncommitted);
        }
        self.role = Role::Following;
        self.overlay.clear();
        self.pipeline = Pipeline::new();
        self.ready.clear();
        self.sessions = Sessions::default();
        self.peers.forget();
        self.telling.clear();
        self.late_unavailable.clear();
        self.federation = Queues::default();
        self.endings = Endings::default();
        self.gone = Gone::default();
        self.heard = Heard::default();
        self.components = Components::default();
        self.push_deadlines = Deadlines::default();
        self.accepted.clear();
        self.rooms = Rooms::default();
        self.pubsub = Pubsub::default();
        self.mqtt = Mqtt::default();
        self.commands = Commands::default();
        self.multicasts = Multicasts::default();
        self.scans = Scans::default();
        self.things = Things::default();
    }
}
