//! Shard evaluator. One shard at work: a run of messages in, what comes of it performed.

mod inline;
mod terms;
mod traces;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use heronry_broker::{
    actors::Activation,
    link::{EdgeId, ShardId, Term, ToEdge, ToPeer},
    shard::{Administered, BatchNo, Config, Io, Output, Relief, Shard},
};
use heronry_cluster::{Forecast, Group, Leadership, ShardRows};
use heronry_node_clock::{Clock, SystemRandom};
use heronry_node_telemetry::Trace;
use heronry_rows::Timestamp;
use tokio::sync::oneshot;

use super::{
    Control, Inbox, ShardLimits, Statuses, Traffic,
    entity_actor::{Home, Report},
    entity_supervisor::EntitySupervisor,
    inbox::{Far, Run, Take},
    metrics::{self, Outcomes, Runs},
    proposer::Proposer,
};
use crate::{
    background::Scheduler,
    edge::ConnectionMailbox,
    incidents::Peer,
    links::{Router, flush_now},
};

/// Ticks after which a shard tells how it is.
const STATS_EVERY: u32 = 4;

/// A shard without sessions is idle when it has had no message for so long.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// The ticks that an idle leader and an idle follower leave out after each. Only deadlines in rows can be due then.
const RESTS: (u8, u8) = (3, 39);

/// How long a leader may be without its lease before edges are told that nobody leads.
const LEASE_PATIENCE: Duration = Duration::from_secs(3);

/// A leader that has not read its inbox for so long has fallen behind. An idle one reads it every second.
const LAG_MIN: Duration = Duration::from_secs(2);

/// What a shard needs of its surroundings.
#[derive(Clone)]
pub(super) struct Surroundings {
    pub(super) config: Arc<Config>,
    pub(super) router: Arc<Router>,
    pub(super) statuses: Arc<Statuses>,
    pub(super) relief: Arc<Mutex<Relief>>,
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) clock: Clock,
    pub(super) limits: ShardLimits,
}

/// A shard and what it works with.
pub(super) struct Evaluator {
    id: ShardId,
    shard: Shard,
    group: Group,
    rows: ShardRows,
    around: Surroundings,
    proposer: Proposer,
    entities: EntitySupervisor,
    /// Operators who wait, by ticket.
    tickets: HashMap<u64, oneshot::Sender<Administered>>,
    last_ticket: u64,
    /// The term that a former actor of this shard was in last: a new one must be greater.
    former: Term,
    /// The time of the last batch of earlier terms.
    floor: Timestamp,
    now: Timestamp,
    elapsed: Duration,
    ticks: u32,
    /// When it last had a message or a session.
    used_at: Duration,
    /// When it last took its traffic.
    read_at: Duration,
    /// Since when it leads and has no lease.
    unleased: Option<Duration>,
    /// It leads in this term again, once what it had proposed in it has ended.
    leads_again: Option<u64>,
    /// When it tries again to load rows that it could not read.
    reloads_at: Option<Duration>,
    /// The rows from which this follower loads ahead, and until when it keeps them.
    forecast: Option<(Forecast, Duration)>,
    /// Until when it takes the silence of its leader for another false alarm.
    wary_until: Duration,
    /// When it has last asked for a turn of recovery.
    turn_asked_at: Duration,
    /// What edges of other nodes have sent and have not been told was taken.
    taken: Vec<Far>,
    run: Run,
    out: Vec<Output>,
    /// Connections that are to wake.
    woken: Vec<Arc<ConnectionMailbox>>,
    runs: Runs,
    outcomes: Outcomes,
    /// Traced stanzas whose batches are not committed, and since when.
    committing: Vec<(BatchNo, Trace, SystemTime)>,
}

#[cfg(feature = "simulation")]
impl Inbox {
    /// Looks at the shard between two runs of messages.
    pub fn inspect<T>(&self, look: impl FnOnce(&Shard) -> T) -> Option<T> {
        let shared = self.evaluator()?;
        let evaluator = shared.try_lock().ok()?;
        evaluator.as_ref().map(|evaluator| look(&evaluator.shard))
    }
}

impl Evaluator {
    pub(super) fn new(group: Group, former: Term, around: Surroundings) -> Self {
        let id = ShardId(group.shard().0);
        let rows = group.rows();
        let inboxes = around.router.inboxes();
        let mut shard = Shard::new(id, Arc::clone(&around.config));
        shard.set_alone(around.router.is_alone());
        shard.set_failure_domains(around.router.failure_domains());
        shard.set_feature_level(around.router.feature_level());
        Self {
            id,
            shard,
            proposer: Proposer::new(id, group.clone(), Arc::clone(inboxes), around.limits),
            entities: EntitySupervisor::new(Home {
                shard: id,
                rows: rows.clone(),
                inboxes: Arc::clone(inboxes),
                scheduler: Arc::clone(&around.scheduler),
            }),
            group,
            rows,
            around,
            tickets: HashMap::new(),
            last_ticket: 0,
            former,
            floor: Timestamp::default(),
            now: Timestamp::default(),
            elapsed: Duration::ZERO,
            ticks: 0,
            used_at: Duration::ZERO,
            read_at: Duration::ZERO,
            unleased: None,
            leads_again: None,
            reloads_at: None,
            forecast: None,
            wary_until: Duration::ZERO,
            turn_asked_at: Duration::ZERO,
            taken: Vec::new(),
            run: Run::default(),
            out: Vec::new(),
            woken: Vec::new(),
            runs: Runs::new(),
            outcomes: Outcomes::new(),
            committing: Vec::new(),
        }
    }

    /// The term the shard is or was in.
    pub(super) fn term(&self) -> Term {
        self.shard.term().max(self.former)
    }

    /// Takes what is in the inbox and does what comes of it.
    pub(super) fn run(&mut self) {
        let inboxes = Arc::clone(self.around.router.inboxes());
        let Some(inbox) = inboxes.of(self.id) else { return };
        let began = Instant::now();
        let mut run = std::mem::take(&mut self.run);
        let mut messages = self.run_fast(inbox, &mut run);
        loop {
            let room = self.proposer.has_room();
            let take = if !self.may_act() {
                Take::Leadership
            } else if room {
                Take::All
            } else {
                Take::Control
            };
            inbox.take(take, &mut run);
            self.read_clock();
            messages += run.leadership.len() + run.control.len() + run.traffic.len();
            self.note_lag(take);
            self.evaluate(&mut run);
            self.around.router.registry().has_room(&mut run.held);
            if take == Take::Leadership {
                if self.may_act() {
                    continue;
                }
                // What is left is looked at at the next tick.
                self.await_lease();
                break;
            }
            if room {
                break;
            }
            if !self.proposer.has_room() {
                metrics::traffic_held();
                break;
            }
        }
        // No other thread could evaluate what has come during this run.
        messages += self.run_fast(inbox, &mut run);
        self.run = run;
        if messages > 0 {
            self.used_at = self.elapsed;
        } else if self.elapsed >= self.used_at + IDLE_AFTER && self.unleased.is_none() {
            inbox.rest(if self.shard.is_following() { RESTS.1 } else { RESTS.0 });
        }
        self.runs.evaluated(messages, began.elapsed());
    }

    /// Evaluates the fast lane as a run of its own, whose outputs wait for no other message. Returns how many it had.
    fn run_fast(&mut self, inbox: &Inbox, run: &mut Run) -> usize {
        if !(self.is_steady() && self.may_act() && inbox.take_fast(&mut run.traffic)) {
            return 0;
        }
        let messages = run.traffic.len();
        self.read_clock();
        self.evaluate(run);
        messages
    }

    fn read_clock(&mut self) {
        self.now = self.around.clock.wall().max(Timestamp(self.floor.0 + 1));
        self.elapsed = self.around.clock.elapsed();
    }

    /// Tells a leader how long its traffic may have waited, before it looks at its time-outs.
    fn note_lag(&mut self, take: Take) {
        let lag = self.elapsed.saturating_sub(self.read_at);
        if lag >= LAG_MIN && !self.shard.is_following() {
            self.shard.fell_behind(lag, self.elapsed);
        }
        if take == Take::All {
            self.read_at = self.elapsed;
        }
    }

    /// Whether what it is told may be evaluated, and what comes of it leave: it follows, or leads and nobody else can.
    fn may_act(&self) -> bool {
        #[cfg(feature = "simulation")]
        if !self.shard.is_following() && self.around.router.withholds_leases() {
            return false;
        }
        self.shard.is_following() || self.group.has_lease(heronry_cluster::Term(self.shard.term().term))
    }

    /// It leads and has no lease: for a moment that is nothing. Later edges are told, and it begins another round when
    /// it is back.
    fn await_lease(&mut self) {
        if self.shard.is_following() {
            return;
        }
        metrics::unleased();
        let since = *self.unleased.get_or_insert(self.elapsed);
        if self.elapsed.saturating_sub(since) >= LEASE_PATIENCE {
            self.around.router.resigns(self.id);
        }
    }

    fn evaluate(&mut self, run: &mut Run) {
        for leadership in run.leadership.drain(..) {
            match leadership {
                Leadership::Leader { term } => self.lead(term.0),
                Leadership::Follower { leader: None } if self.forecast.is_some() => self.leads_again = None,
                Leadership::Follower { .. } | Leadership::Closed => self.follow(),
            }
        }
        self.take_messages(run);
        self.act();
        if self.proposer.has_failed() {
            self.start_over();
            self.act();
        }
        self.tell_taken(run);
        self.around.router.registry().wake(&mut self.woken);
        flush_now();
        let leads = self.shard.is_leading().then(|| self.shard.term());
        self.around.statuses.leads(self.id, leads);
    }

    /// Gives the shard the messages of a run, and its tick.
    fn take_messages(&mut self, run: &mut Run) {
        for message in run.control.drain(..) {
            self.control(message);
        }
        for message in run.traffic.drain(..) {
            self.traffic(message);
        }
        if std::mem::take(&mut run.tick) {
            self.tick();
        }
        if self.shard.has_shed() {
            let mut relief = self.around.relief.lock().unwrap_or_else(PoisonError::into_inner);
            self.shard.consult(&mut relief, self.elapsed);
        }
        self.step(Shard::flush);
    }

    /// Lets what has been evaluated leave. Without the lease it stays: it leaves with the next run that has it, or
    /// never.
    fn act(&mut self) {
        if self.may_act() {
            if self
                .unleased
                .take()
                .is_some_and(|since| self.elapsed.saturating_sub(since) >= LEASE_PATIENCE)
            {
                // Edges have been told that nobody leads.
                self.proposer.give_up();
            }
            self.perform();
            self.proposer.propose(self.shard.urgent_batch());
        }
    }

    /// Other nodes' edges hear now and then how much of theirs was taken, so that they go on.
    fn tell_taken(&mut self, run: &mut Run) {
        for far in run.far.drain(..) {
            match self.taken.iter_mut().find(|known| known.edge == far.edge) {
                Some(known) => {
                    known.messages += far.messages;
                    known.bytes += far.bytes;
                }
                None => self.taken.push(far),
            }
        }
        if self.taken.is_empty() {
            return;
        }
        let (messages_max, bytes_max) = self.around.router.inboxes().bounds();
        let due = |far: &mut Far| far.messages >= messages_max as u64 / 4 || far.bytes >= bytes_max as u64 / 4;
        let term = self.shard.term();
        for far in self.taken.extract_if(.., due) {
            self.around
                .router
                .taken(far.edge, self.id, term, far.messages, far.bytes);
        }
    }

    fn traffic(&mut self, message: Traffic) {
        if let Traffic::Probe { edge, number } = message {
            return self.around.router.probed(edge, self.id, number);
        }
        let traced = match self.around.router.registry().traces().now() {
            None => None,
            Some(began) => self.trace_of(&message).map(|trace| (trace, began, self.out.len())),
        };
        if self.shard.is_traced() {
            self.trace_live(&message);
        }
        self.step(|shard, io| match message {
            Traffic::Edge { edge, term, message } => shard.from_edge(edge, term, message, io),
            Traffic::Peer {
                from,
                term,
                known,
                message,
            } => shard.from_peer(from, term, known, message, io),
            Traffic::Replica { from, term, message } => shard.from_replica(from, term, message, io),
            Traffic::PeerLeads { peer, term } => shard.peer_leads(peer, term, io),
            Traffic::Probe { .. } => {}
        });
        if let Some((trace, began, outputs)) = traced {
            self.traced(trace, began, outputs);
        }
    }

    fn control(&mut self, message: Control) {
        match message {
            Control::Again(term) => {
                if term == self.shard.term() && !self.shard.is_following() {
                    self.proposer.give_up();
                }
            }
            Control::EdgeDied(edge) => self.step(|shard, io| shard.edge_died(edge, io)),
            Control::EdgeReturned(edge, term) => {
                if term == self.shard.term() && !self.shard.is_following() {
                    self.step(|shard, io| shard.edge_returned(edge, io));
                }
            }
            Control::Mark(mark) => drop(mark),
            Control::Lingered => self.proposer.lingered(),
            Control::Alone(alone) => self.shard.set_alone(alone),
            Control::FailureDomains(domains) => self.shard.set_failure_domains(domains),
            Control::Copies { from, term, message } => {
                self.step(|shard, io| shard.from_replica(from, term, message, io));
            }
            Control::FeatureLevel(level) => {
                self.drop_forecast();
                self.shard.set_feature_level(level);
            }
            Control::LoadAhead => self.load_ahead(),
            Control::Recover => self.recover(),
            Control::Proposed {
                term,
                no,
                batches,
                result,
            } => {
                self.proposer.ended(term, &result);
                // A cut has no batch of the shard's.
                if term == self.proposer.term() && result.is_ok() && batches > 0 {
                    self.around.statuses.has_committed(batches);
                    let id = self.id;
                    for (_, trace, began) in self.committing.extract_if(.., |(of, ..)| *of <= no) {
                        trace.committed(id, began);
                    }
                    self.shard.trace_committed(no, self.now);
                    self.step(|shard, io| shard.committed(no, io));
                }
                if let Some(term) = self.leads_again.take() {
                    self.lead(term);
                }
            }
            Control::Entity {
                term,
                activation,
                report,
            } => {
                if term == self.shard.term() && !self.shard.is_following() {
                    self.entity_reports(activation, report);
                }
            }
            #[cfg(feature = "simulation")]
            Control::FailEntity => self.entities.next_panics = true,
            Control::Scanned { term, scan } => {
                if term == self.shard.term() {
                    self.step(|shard, io| shard.scanned(scan, io));
                }
            }
            Control::Administer { shards, answer, .. } if shards.is_some_and(|it| it != self.shard.map().shards()) => {
                // The operator may have gone.
                let _ = answer.send(Administered::Unavailable);
            }
            Control::Administer { request, answer, .. } => {
                self.last_ticket += 1;
                let ticket = self.last_ticket;
                self.tickets.insert(ticket, answer);
                self.step(|shard, io| shard.administer(ticket, *request, io));
            }
            #[cfg(feature = "simulation")]
            Control::Fail => panic!("a test wants it to"),
        }
    }

    fn tick(&mut self) {
        self.reload_if_due();
        self.check_forecast();
        let router = &self.around.router;
        self.shard
            .await_living_edges(|edge| router.may_live(edge), self.elapsed);
        self.shard.pass_over_edges(|edge| router.is_absent(edge));
        self.step(Shard::tick);
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(STATS_EVERY) {
            let stats = self.shard.stats();
            if stats.attached + stats.detached > 0 {
                self.used_at = self.elapsed;
            }
            self.around.statuses.stats(self.id, stats);
            let slow = self.shard.slow_subscribers();
            self.around.statuses.slow_subscribers(self.id, slow);
            self.around
                .statuses
                .busy_entities(self.id, self.shard.busiest_entities());
        }
    }

    fn entity_reports(&mut self, activation: Activation, report: Report) {
        match report {
            Report::Reply(reply) => self.step(|shard, io| shard.from_actor(activation, *reply, io)),
            Report::Failed(kind) => {
                tracing::error!(shard = self.id.0, kind, "the actor of an entity failed; it starts anew");
                metrics::entity_failed(kind);
                self.entities.remove(activation);
                self.step(|shard, io| shard.actor_failed(activation, io));
            }
            Report::Unreadable(error) => {
                tracing::error!(shard = self.id.0, %error, "the rows of an entity cannot be read");
                self.proposer.give_up();
            }
        }
    }

    /// Lets the shard take one step; what comes of it is in `out`.
    fn step<R>(&mut self, step: impl FnOnce(&mut Shard, &mut Io<'_>) -> R) -> R {
        let outputs = self.out.len();
        let mut io = Io {
            rows: &self.rows,
            now: self.now,
            elapsed: self.elapsed,
            random: &mut SystemRandom,
            out: &mut self.out,
        };
        let result = step(&mut self.shard, &mut io);
        if self.shard.is_traced() {
            let outputs = self.out.get(outputs..).unwrap_or_default();
            self.shard.trace_outputs(outputs, self.now, self.elapsed);
        }
        result
    }

    /// Does what the steps want done, in order.
    fn perform(&mut self) {
        while !self.out.is_empty() {
            let mut out = std::mem::take(&mut self.out);
            for output in out.drain(..) {
                self.perform_one(output);
            }
            if self.out.is_empty() {
                // Its memory is used again.
                self.out = out;
            } else if !self.may_act() {
                // Further steps were taken meanwhile, and may have read from a damaged store.
                return;
            }
        }
    }

    fn perform_one(&mut self, output: Output) {
        match output {
            Output::Propose { no, batch } => self.proposer.push(no, batch),
            Output::Cut(cut) => {
                // A reader of the shard's rows sees by the node's map that some of them may be gone.
                let factor = u16::try_from(cut.successors.len() + 1).unwrap_or(u16::MAX);
                let shards = self.shard.map().shards().saturating_mul(factor);
                self.around.router.registry().grow(shards);
                self.proposer.cut(cut);
            }
            Output::Edge { to, term, message } => {
                match &message {
                    ToEdge::Deliver { delivery, .. } => self.outcomes.delivered(delivery.origin, &delivery.stanza),
                    ToEdge::Fanout(fanout) => self.outcomes.notified(fanout.recipients.len()),
                    _ => {}
                }
                self.around.router.to_edge(to, self.id, term, message, &mut self.woken);
            }
            Output::AllEdges {
                term,
                message: ToEdge::Progressing,
            } => self.around.router.progresses(self.id, term),
            Output::AllEdges { term, message } => {
                let shards = self.shard.map().after_split();
                self.around.router.announce(self.id, term, shards, &message);
            }
            Output::Pause { term } => self.around.router.pause(self.id, term),
            Output::Recover => self.recover_later(),
            Output::StartOver => self.proposer.give_up(),
            Output::Dial { term, pair } => self.around.router.dial(self.id, term, pair),
            Output::Await(edges) => self.await_edges(&edges),
            Output::Peer {
                to,
                term,
                known,
                message,
            } => {
                if let ToPeer::Forward(forward) = &message {
                    self.outcomes.forwarded(&forward.stanza);
                }
                self.around.router.to_peer(self.id, term, to, known, message);
            }
            Output::Replica { to, term, message } => self.around.router.to_replica(self.id, to, term, message),
            Output::AllPeers { term } => self.around.router.leads(self.id, term),
            Output::Actor(order) => self.entities.order(self.shard.term(), *order),
            Output::Scan(scan) => self.entities.scan(self.shard.term(), scan),
            Output::Administered { ticket, result } => {
                if let Some(answer) = self.tickets.remove(&ticket) {
                    // Whoever asked may have gone.
                    let _ = answer.send(result);
                }
            }
            Output::Discard(state) => drop(tokio::spawn(heronry_cluster::blocking(move || drop(state)))),
            Output::Count(event) => metrics::event(event),
            Output::Incident(incident) => self
                .around
                .router
                .registry()
                .incidents()
                .add(*incident, Peer::default()),
            Output::Removed(account) => self.around.router.registry().incidents().account_removed(&account),
            Output::Stop(stop, delay) => crate::stop_order::schedule(stop, delay),
            Output::Audit(line) => self.around.statuses.audit.write_of_shard(&line),
        }
    }

    /// Edges that are known to be dead are not waited for. Nor is the next tick, if no node hears one.
    fn await_edges(&mut self, edges: &[EdgeId]) {
        for edge in edges {
            if self.around.router.is_dead(*edge) {
                self.step(|shard, io| shard.edge_died(*edge, io));
            }
        }
        if edges.iter().any(|edge| self.around.router.is_absent(*edge)) {
            self.tick();
        }
    }
}
