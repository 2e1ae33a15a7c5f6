//! The router: the engine together with the services, for one step of a shard.

use std::sync::Arc;

use smallvec::SmallVec;

use super::account::commands;
use super::account::commands::administration;
use super::account::commands::orders::Commands;
use super::commits::pipeline::Pipeline;
use super::federation::Queues;
use super::hooks::{Clients, Nodes, Streams};
use super::lifecycle::endings::{Detach, Ending, Endings, Subject};
use super::lifecycle::gone::Gone;
use super::lifecycle::negotiation::Wanted;
use super::lifecycle::resumptions::Resumptions;
use super::lifecycle::sweeps::Lost;
use super::operations::scans::Scans;
use super::shards::gathering::Gatherings;
use super::shards::revocations::Revocations;
use super::terms::lost::Resumption;
use super::terms::waiting::Work;
use super::{Awake, BatchNo, Effect, Engine, Event, Hooks, Io, Output, Role, Service, Sessions, split, streams};
use crate::actors::{Activation, Answer, Entity, Reply};
use crate::component::Components;
use crate::engine::{ServiceCollector, ServiceTask};
use crate::link::{EdgeId, Finding, Forward, ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard};
use crate::rows::Deadlines;
use heronry_rows::RowsError;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::sm::Enable;

/// Takes the inputs from edges, other shards, the store and the clock, and performs effects.
///
/// Every function that may call a service is a method of this type. Services have only the [`Engine`], so none of them
/// can be called while it runs.
pub struct Router<'a, H> {
    pub(super) engine: &'a mut Engine,
    pub(super) hooks: &'a mut H,
}

impl<'a, H: Hooks> Router<'a, H> {
    /// A router for one step, which ends with [`Self::perform_ready`].
    pub fn new(engine: &'a mut Engine, hooks: &'a mut H) -> Self {
        engine.copies.has_held = false;
        Self { engine, hooks }
    }

    pub(super) fn services(&mut self) -> impl Service<Task = ServiceTask, Collector = ServiceCollector> {
        self.hooks.all(self.engine)
    }

    pub(super) fn nodes(&mut self) -> impl Nodes {
        self.hooks.nodes(self.engine)
    }

    pub(super) fn clients(&mut self) -> impl Clients {
        self.hooks.clients(self.engine)
    }

    pub(super) fn streams(&mut self) -> impl Streams {
        self.hooks.recorded(self.engine)
    }
}

impl<H: Hooks> Router<'_, H> {
    /// See `Shard::lead`.
    pub fn lead(&mut self, term: u64, io: &mut Io<'_>) -> Result<(), RowsError> {
        let last = self.engine.term;
        let is_same_term = last.term == term && last != Term::default();
        let round = if is_same_term { last.round + 1 } else { 0 };
        self.begin(Term { term, round }, io)
    }

    /// See `Shard::failed`.
    pub fn failed(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        if matches!(self.engine.role, Role::Following) {
            return Ok(());
        }
        io.out.push(Output::Count(Event::StartedOver));
        let (term, round) = (self.engine.term.term, self.engine.term.round + 1);
        self.begin(Term { term, round }, io)
    }

    /// See `Shard::follow`.
    pub fn follow(&mut self, io: &mut Io<'_>) {
        self.forget(io);
        self.report_to_successor(io);
    }

    /// See `Shard::from_edge`.
    pub fn from_edge(&mut self, edge: EdgeId, term: Term, message: ToShard, io: &mut Io<'_>) {
        if term != self.engine.term {
            return io.out.push(Output::Count(Event::Fenced));
        }
        match (&mut self.engine.role, message) {
            (Role::CatchingUp, message) if message.is_of_attaching() => self.edge_message(edge, message, io),
            (Role::Leading, message) if self.engine.returning.contains_key(&edge) => {
                self.returned_says(edge, message, io);
            }
            (Role::Leading, message) => {
                self.engine.split.taken += 1;
                match self.engine.takeover {
                    None => self.edge_message(edge, message, io),
                    Some(_) => self.admit_from_edge(edge, message, io),
                }
            }
            // An edge sends nothing else before the shard has announced that it leads.
            _ => {}
        }
    }

    pub(super) fn edge_message(&mut self, edge: EdgeId, message: ToShard, io: &mut Io<'_>) {
        match message {
            ToShard::Credentials { conn, account, hash } => self.credentials(edge, conn, &account, hash, io),
            ToShard::AddKeys { account, version, keys } => self.add_keys(&account, version, &keys, io),
            ToShard::Token { conn, request } => self.engine.tokens(edge, conn, &request, io),
            ToShard::Admit { conn, admission } => self.registrar().admit(edge, conn, &admission, io),
            ToShard::Redeem { conn, request } => self.registrar().key_requested(edge, conn, &request, io),
            ToShard::Register { conn, account, keys } => self.registrar().register(edge, conn, &account, &keys, io),
            login @ (ToShard::Bind { .. } | ToShard::Resume { .. }) => self.log_in(edge, login, io),
            ToShard::Enable {
                conn,
                session,
                base,
                resume,
                max: max_seconds,
            } => {
                if let Some(index) = self.engine.sessions.at(session, edge, conn) {
                    self.enable(index, base, Enable { resume, max_seconds }, io);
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
                if let Some(index) = self.engine.sessions.at(session, edge, conn)
                    && self.number(index, frame, settled, io)
                {
                    match finding.map(|finding| *finding) {
                        None => self.submit(index, frame, repeat, stanza, io),
                        Some(Finding::Refused(error)) => self.engine.bounce(index, frame, &stanza, error, io),
                        Some(Finding::NewPassword(keys)) if commands::is_command(&stanza) => {
                            let stanza = Arc::new(administration::keys::put_in(&stanza, &keys));
                            self.submit(index, frame, repeat, stanza, io);
                        }
                        Some(Finding::NewPassword(keys)) => {
                            self.registrar()
                                .change_password(index, frame, repeat, &stanza, &keys, io);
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
                awaits_answer,
            } => {
                if let Some(index) = self.engine.sessions.at(session, edge, conn) {
                    self.progress(index, received, released, &voided, io);
                    self.engine.pushes().client_state(index, inactive, io);
                    if awaits_answer {
                        self.engine.defer(Effect::Edge(edge, ToEdge::Voided { conn, received }));
                    }
                }
            }
            ToShard::Detach {
                conn,
                session,
                released,
                voided,
                clean,
                cause,
            } => {
                let detach = Box::new(Detach {
                    edge,
                    conn,
                    session,
                    released,
                    voided,
                    clean,
                    cause,
                });
                self.end_in_slices([(Subject::Session(session), Ending::Detach(detach))], io);
            }
            ToShard::Mqtt { conn, request } => self.mqtt_request(edge, conn, request, io),
            ToShard::Federation { conn, report } => self.engine.stream_reported(edge, conn, *report, io),
            ToShard::Attach { sessions, asking, last } => self.attach(edge, (sessions, asking), last, io),
            ToShard::Answered(call) => self.edge_answered(edge, call, io),
            ToShard::Gone(conns) => {
                self.engine.connections_gone(edge, &conns, io);
                self.clients_are_gone(edge, &conns, io);
            }
        }
    }

    /// Binds or resumes a session, once its account is awake.
    #[inline(never)]
    fn log_in(&mut self, edge: EdgeId, login: ToShard, io: &mut Io<'_>) {
        let (conn, name) = match &login {
            ToShard::Bind { conn, account, .. } => (*conn, BareJid::clone(account)),
            ToShard::Resume { conn, account, .. } => (*conn, BareJid::clone(account)),
            _ => return,
        };
        let Some(account) = self.engine.woken(&name, io).map(Awake::cloned) else {
            return self.engine.wait_for(name.as_str(), Work::Edge(edge, Box::new(login)));
        };
        if self.engine.takeover.is_some() {
            self.engine.claim_edge(edge, io);
        }
        self.end_before_login(&account, io);
        self.engine.spare(edge, conn);
        match login {
            ToShard::Bind {
                resource,
                version,
                own,
                enable,
                carbons,
                grant,
                remote,
                ..
            } => {
                let wanted = Wanted {
                    resource: resource.as_deref(),
                    own,
                    enable,
                    carbons,
                    grant: grant.as_deref(),
                    remote: remote.as_deref(),
                };
                self.bind(edge, conn, &account, version, &wanted, io);
            }
            ToShard::Resume {
                version,
                previd,
                h,
                grant,
                remote,
                ..
            } => {
                let resumption = Resumption {
                    edge,
                    conn,
                    account,
                    version,
                    previd,
                    h,
                    grant,
                    remote,
                };
                self.resume_when_settled(resumption, io);
            }
            _ => {}
        }
    }

    /// See `Shard::peer_leads`.
    pub fn peer_leads(&mut self, peer: ShardId, term: Term, io: &mut Io<'_>) {
        if !self.engine.peers.admits(peer, term) {
            return io.out.push(Output::Count(Event::Fenced));
        }
        self.engine.peers.leads(peer);
        self.engine.overload.peer_leads(io.elapsed);
        self.engine.overload.begin_lull(io.elapsed, self.engine.config.lull);
        if self.engine.is_leading() {
            self.send_again(peer, io);
            self.clients().peer_leads(peer);
            self.clients().repeat_slice(io);
            self.streams().peer_leads(peer, io);
            self.engine.announce_to_edges(io);
        }
    }

    /// See `Shard::from_peer`.
    pub fn from_peer(&mut self, peer: ShardId, term: Term, known: Term, message: ToPeer, io: &mut Io<'_>) {
        let is_deaf = !self.engine.is_leading() || self.engine.is_dormant();
        if !self.engine.peers.admits(peer, term) || known != self.engine.term || is_deaf {
            return io.out.push(Output::Count(Event::Fenced));
        }
        self.engine.split.taken += 1;
        self.peer_message(peer, message, io);
    }

    /// Takes a message of a shard, which may be this one.
    pub(super) fn peer_message(&mut self, peer: ShardId, message: ToPeer, io: &mut Io<'_>) {
        match message {
            ToPeer::Forward(forward) => self.forward_arrives(peer, forward, io),
            ToPeer::Answer {
                session,
                frame,
                replies,
            } => self.peer_answers(peer, session, frame, replies, io),
            ToPeer::PresenceBroadcast(broadcast) => self.broadcast_arrives(peer, broadcast, None, io),

            ToPeer::LastItem(item) => self.engine.last_item_arrives(item, io),
            ToPeer::Acknowledged { number } => {
                if let Some(pending) = self.engine.peers.acknowledged(peer, number) {
                    self.engine.broadcast_done(pending, io);
                }
            }
            ToPeer::Durable { number, done, effect } if self.engine.takeover.is_some() => {
                self.admit_from_shard(peer, Work::Durable(peer, number, done, effect), io);
            }
            ToPeer::Durable { number, done, effect } => self.durable_arrives(peer, number, done, effect, io),
            ToPeer::Done { number, behind } => self.durables_done(peer, number, behind, io),
            ToPeer::TakingOver => self.engine.patience.heard_at = Some(io.elapsed),
            ToPeer::Progressing { is_slow } => self.engine.progress.hears(peer, is_slow, io.elapsed),
            ToPeer::Mqtt(_) => self.clients().peer_message(peer, message, io),
            ToPeer::Streams(message) => self.streams().peer_message(peer, *message, io),
            ToPeer::LastItemsRequest(request) if self.engine.takeover.is_some() => {
                self.admit_from_shard(peer, Work::LastItems(peer, request), io);
            }
            ToPeer::LastItemsRequest(_) | ToPeer::RelationQuery(_) | ToPeer::RelationReply { .. } => {
                self.nodes().peer_message(peer, message, io);
            }
        }
    }

    /// Takes a stanza from a shard, which may be this one.
    #[inline]
    pub(super) fn forward_arrives(&mut self, from: ShardId, forward: Forward, io: &mut Io<'_>) {
        match self.engine.taken_over() {
            Some(all) => self.forwarded(from, forward.stanza.to.clone().map(|to| all.of(to)), forward, io),
            None => self.admit_from_shard(from, Work::Forward(from, Box::new(forward)), io),
        }
    }

    /// See `Shard::from_replica`.
    pub fn from_replica(&mut self, replica: EdgeId, term: Term, message: ToReplica, io: &mut Io<'_>) {
        match message {
            ToReplica::NewLeader => self.succeeded_by(replica, term, io),
            ToReplica::UnderWay { sessions, last } if term == self.engine.term => {
                self.inherit(replica, sessions, last, io);
            }
            // From a leader older than this replica's last term, the message concerns other deliveries.
            ToReplica::Safe if self.engine.is_following() && term > self.engine.term => {
                self.engine.carried_over.forget();
            }
            ToReplica::Missing {
                edge,
                sessions,
                last,
                tenure,
            } if self.engine.is_following() && term > self.engine.term => {
                self.attach_for_edge((replica, term), tenure, edge, &sessions, last, io);
            }
            ToReplica::Attach {
                sessions,
                asleep,
                last,
                knowledge,
            } if term == self.engine.term => {
                self.attached_by_replica((replica, knowledge), sessions, asleep, last);
            }
            ToReplica::Copies { tenure, message } => self.engine.copy_message(replica, term, tenure, message, io),
            ToReplica::UnderWay { .. } | ToReplica::Safe | ToReplica::Missing { .. } | ToReplica::Attach { .. } => {
                io.out.push(Output::Count(Event::Fenced));
            }
        }
    }

    /// See `Shard::committed`.
    pub fn committed(&mut self, no: BatchNo, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        if engine.standby.ends_after.is_some() {
            return engine.end_round_for_standby(no, io);
        }
        engine.overlay.settle(no.0, |key| engine.actors.row_changed(key));
        engine.ready.extend(engine.pipeline.committed(no));
        engine.carried_over.committed(no);
        engine.overload.committed(no, &engine.config.limits, io.elapsed);
        let grown = engine.records_committed(no, io);
        if !grown.is_empty() {
            self.streams().parts_have_grown(&grown, io);
        }
        self.perform_ready(io);
        self.endings_committed(io);
        self.split_committed(io);
    }

    /// See `Shard::from_actor`.
    pub fn actor_replies(&mut self, activation: Activation, reply: Reply, io: &mut Io<'_>) {
        match self.engine.actors().replied(activation, reply, io) {
            Some((Entity::Session(session), Answer::Page(page))) => self.engine.drained(session, page, io),
            Some((entity, answer)) => drop(self.services().actor_answers(&entity, answer, io)),
            None => {}
        }
    }

    /// See `Shard::actor_failed`.
    pub fn actor_failed(&mut self, activation: Activation, io: &mut Io<'_>) {
        self.engine.actors().failed(activation, io);
    }

    /// See `Shard::edge_died`.
    pub fn edge_died(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.engine.returning.remove(&edge);
        self.engine.taken_for_dead.insert(edge);
        if matches!(self.engine.role, Role::CatchingUp | Role::Leading) {
            self.engine.give_up_edge(edge, io.elapsed);
            self.settle_edges(io);
        }
    }

    /// Ends the connections of a dead edge.
    pub(super) fn bury_edge(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.engine.taken_for_dead.insert(edge);
        self.engine.holder_may_have_died(edge, io);
        self.engine.federation.edge_died(edge);
        self.engine.resumptions.edge_died(edge);
        self.clients().edge_died(edge);
        self.engine.begin_sweep(Lost::At(edge), Default::default());
        self.sweep_slice(io);
    }

    /// See `Shard::tick`.
    pub fn tick(&mut self, io: &mut Io<'_>) {
        self.end_forgotten_trials(io.elapsed);
        self.engine.carried_over.discard_retired(io);
        self.engine.expire_holds(io);
        self.tick_patience(io);
        match self.engine.is_leading() {
            true => self.engine.tick_copies(io),
            false => self.engine.held_copies.tick(io),
        }
        self.engine.overload.tick_lull(io.elapsed);
        match &mut self.engine.role {
            Role::Following | Role::Loading | Role::Sealed => {}
            Role::CatchingUp => self.tick_edges(io),
            Role::Leading if self.engine.split.is_draining() => self.tick_drain(io),
            Role::Leading if self.engine.standby.is_dormant => {
                self.tick_edges(io);
                self.engine.announce_to_edges(io);
                self.engine.copy_slice(io);
                self.engine.overload.tick(io.elapsed);
            }
            Role::Leading => {
                self.engine.announce_to_edges(io);
                self.tick_edges(io);
                self.engine.copy_slice(io);
                self.engine.save_for_split(io);
                self.engine.begin_migrations(io);
                self.expire_forwards(io);
                self.resume_overdue(io);
                self.engine.tick_federation(io);
                self.commit_overdue_notifications(io);
                if self.engine.peers.should_remove_done(io.elapsed) {
                    self.engine.forget_done_effects(io);
                }
                let has_long_waits = self.engine.has_long_waits();
                if !has_long_waits {
                    self.engine.forget_executed(io);
                }

                if let Some(all) = self.engine.all_awake() {
                    self.engine.pushes().tick_push(io);
                    self.engine.review_connections(all, self.hooks.client_index(), io);
                    self.engine.tick_components(all, io);
                }
                self.engine.sessions.forget_given(io.elapsed, has_long_waits);
                self.engine.actors().tick(io);

                self.tick_capabilities(io);
                self.engine.tick_owners(io);
                self.engine.read_more_exclusions(io);
                self.perform_ready(io);
                self.services().tick(io);
                if !self.engine.restoring {
                    self.forget_departed(io);
                }
                self.sweep_slice(io);
                self.tick_endings(io);
                self.tick_returning(io);
                self.administration().tick_commands(io);
                self.expire_held_answers(io);
                let losses = self.engine.write_losses(io);
                self.clients().lost_elsewhere(losses, io);
                self.perform_ready(io);
                self.tick_meter(io);
                self.engine.overload.tick(io.elapsed);
            }
        }
    }

    /// See `Shard::flush`.
    pub fn flush(&mut self, io: &mut Io<'_>) {
        if self.engine.takeover.is_some() {
            self.continue_takeover(io);
        }
        if self.engine.split.is_draining() {
            self.drain_effects(io);
        }
        self.report_done(io);
        self.perform_ready(io);
        self.resume_settled(io);
        if !self.engine.accepted.is_empty() {
            self.report_accepted(io);
        }
        self.engine.flush_copies(io);
    }

    fn report_accepted(&mut self, io: &mut Io<'_>) {
        self.engine.accepted.sort_unstable();
        self.engine.accepted.dedup();
        let mut by_edge: SmallVec<[(EdgeId, Vec<_>); 1]> = SmallVec::new();
        let indexes = self.engine.accepted.drain(..);
        let sessions = indexes.filter_map(|index| self.engine.sessions.get(index));
        for session in sessions.filter(|session| session.is_attached()) {
            let accepted = (session.conn, session.inbound.accepted());
            match by_edge.binary_search_by_key(&session.edge, |(edge, _)| *edge) {
                Ok(position) => by_edge[position].1.push(accepted),
                Err(position) => by_edge.insert(position, (session.edge, vec![accepted])),
            }
        }
        for (to, accepted) in by_edge {
            self.engine.send_through_gate(to, ToEdge::Accepted(accepted), io);
        }
    }

    /// Becomes a follower, and forgets everything but the deliveries in flight.
    pub(super) fn forget(&mut self, io: &mut Io<'_>) {
        if !matches!(self.engine.role, Role::Following) {
            let sessions = std::mem::take(&mut self.engine.sessions);
            let (unfinished, uncommitted) = (self.engine.takeover.take(), self.engine.pipeline.held());
            (self.engine.carried_over).keep(sessions, self.engine.term, unfinished, uncommitted);
        }
        self.engine.role = Role::Following;
        self.engine.loading = None;
        self.engine.overlay.clear();
        self.engine.pipeline = Pipeline::new();
        self.engine.progress.forget_batches();
        self.engine.holds = super::commits::holds::Holds::default();
        self.engine.copies = super::copies::Copies::default();
        self.engine.ready.clear();
        self.engine.sessions = Sessions::default();
        self.engine.peers.forget();
        self.engine.pending_broadcasts.clear();
        self.engine.late_unavailable.clear();
        self.engine.federation = Queues::default();
        self.engine.endings = Endings::default();
        self.engine.sweeps.clear();
        self.engine.returning.clear();
        self.engine.backlogs.clear();
        self.engine.recovery_asked_at = None;
        self.engine.gone = Gone::default();
        self.engine.takeover = None;
        self.engine.edges = super::terms::attach::Edges::default();
        self.engine.revocations = Revocations::default();
        self.engine.components = Components::default();
        self.engine.push_deadlines = Deadlines::default();
        self.engine.executed_deadlines = Deadlines::default();
        self.engine.accepted.clear();
        self.engine.resumptions = Resumptions::default();
        self.engine.departing.clear();
        self.engine.paused = None;
        self.engine.commands = Commands::default();
        self.engine.gatherings = Gatherings::default();
        self.engine.scans = Scans::default();
        self.engine.streams = streams::State::default();
        self.engine.connections = super::lifecycle::connections::Connections::default();
        self.engine.actors.forget();
        self.engine.split = split::Splitting::default();
        self.engine.migrations = super::migrations::Migrations::default();
        self.engine.standby.ends_after = None;
        self.engine.meter = crate::quotas::Meter::new(&self.engine.config);
        self.engine.mqtt_index = super::mqtt_index::State::default();
        io.out.push(Output::Discard(Box::new(std::mem::take(self.hooks))));
    }
}
