//! A broker of one edge and one shard that strangers talk to in XML or MQTT: what is said, and what is heard.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::actors::Actors;
use super::step;
use crate::edge::{self, Attach, Connection, Shards, mqtt};
use crate::shard::{self, Account, Administer, BatchNo, Config, Event, Output, Scan, Shard};
use heronry_broker_engine::federation::{Pair, Report};
use heronry_broker_engine::link::{Call, Conn, Delivery, EdgeId, Lazy, ShardId, Term, ToEdge, ToShard};
use heronry_broker_engine::tables::SHARD_SLOTS;
use heronry_broker_engine::testkit::Disk;
use heronry_broker_engine::testkit::Seed;
use heronry_rows::{Batch, Key, Timestamp};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{ChannelBindings, Condition, Mechanism, PasswordJob, UnknownUsers};
use heronry_xmpp::stream::{NegotiationPhase, ResponderConfig, StreamError, TlsPolicy};
use heronry_xmpp::xml::Framer;

/// The wall clock when everything begins, in microseconds.
const BEGINNING: u64 = 1_700_000_000_000_000;

/// A lone broker for `example.org`. Everything happens at once, but for commits while they are
/// [held](Self::hold_commits).
pub struct Lone {
    disk: Disk,
    shard: Shard,
    relief: shard::Relief,
    shard_config: Arc<Config>,
    edge_config: Arc<edge::Config>,
    roster_relation: LoggedIn,
    /// The shard has said a lazy `Lead`, and awaits the answer to its `Leading`.
    is_lazy: bool,
    /// How often the process has been started.
    starts: u64,
    /// Edges of former starts that the shard has not been told of.
    dead: Vec<EdgeId>,
    strangers: BTreeMap<Conn, Stranger>,
    seed: Seed,
    elapsed: Duration,
    to_shard: VecDeque<(Term, ToShard)>,
    to_edge: VecDeque<(Term, ToEdge)>,
    proposed: VecDeque<(BatchNo, Batch)>,
    /// The actors of the shard's entities.
    pub actors: Actors,
    scan: Option<Box<Scan>>,
    jobs: VecDeque<(Conn, Box<PasswordJob>)>,
    logins: VecDeque<(Conn, Box<edge::Verify>)>,
    held: bool,
    reads_held: bool,
    is_checked: bool,
    /// The TLS channel of whoever connects from now on.
    pub channel: Option<ChannelBindings>,
    /// Verifies outside logins, at this time of the wall clock.
    pub verifier: fn(&edge::Verify, Timestamp) -> edge::Verdict,
    /// Work on passwords is not done.
    pub passwords_full: bool,
    /// What an operator would have counted of the shard.
    pub counted: Vec<Event>,
    /// The pairs for which the shard has asked for a stream.
    pub dials: Vec<Pair>,
    /// What it has said to streams with other servers.
    pub to_servers: Vec<ToEdge>,
    /// The most rows that the shard has read in one step.
    pub rows_read_max: usize,
    /// Messages of the edge that the shard took for routine. None of them has read a row.
    pub routine_steps: usize,
    /// Of authentications: how, and after how many failures for the same account; or why not.
    pub authentications: Vec<Result<(Mechanism, u8), Condition>>,
    /// Of negotiations that took too long.
    pub timed_out: Vec<NegotiationPhase>,
}

#[derive(Clone, Copy, Default)]
struct LoggedIn {
    term: Term,
    leads: bool,
}

impl Shards for LoggedIn {
    fn leading(&self, _: u16) -> Option<(ShardId, Term)> {
        self.leads.then_some((ShardId(0), self.term))
    }

    fn is_elsewhere(&self, _: u16) -> bool {
        false
    }
}

/// Somebody at the other end of a socket.
struct Stranger {
    connection: Connection,
    framer: Framer,
    input: VecDeque<u8>,
    heard: Vec<u8>,
    taken: u64,
    /// What its socket has not taken.
    unsent: Vec<u8>,
    stalled: bool,
    open: bool,
    /// Its edge has ended the stream.
    ended: bool,
}

impl Lone {
    /// A broker that leads, with TLS not required; `configure` may change that and more.
    pub fn new(configure: impl FnOnce(&mut ResponderConfig, &mut Config, &mut edge::EdgeLimits)) -> Self {
        Self::start(true, configure)
    }

    /// As [`Self::new`], without the [checks of each step](super::take_step): for measuring and fuzzing.
    pub fn unchecked(configure: impl FnOnce(&mut ResponderConfig, &mut Config, &mut edge::EdgeLimits)) -> Self {
        Self::start(false, configure)
    }

    fn start(
        is_checked: bool,
        configure: impl FnOnce(&mut ResponderConfig, &mut Config, &mut edge::EdgeLimits),
    ) -> Self {
        let domain = BareJid::new(None, "example.org").expect("a proper domain");
        let mut responder = ResponderConfig::new(vec![domain], UnknownUsers::new(b"secret", &[4096]));
        responder.tls = TlsPolicy::Off;
        responder.plain_without_tls = true;
        let mut shard_config = Config::alone("example.org", 1);
        let mut limits = edge::EdgeLimits {
            // Those who say nothing for hours are meant to.
            probe_after: Duration::ZERO,
            ping_after: Duration::ZERO,
            ..edge::EdgeLimits::default()
        };
        configure(&mut responder, &mut shard_config, &mut limits);
        let shard_config = Arc::new(shard_config);
        let mut lone = Self {
            disk: Disk::default(),
            shard: Shard::new(ShardId(0), Arc::clone(&shard_config)),
            shard_config,
            edge_config: Arc::new(edge::Config {
                responder: Arc::new(responder),
                limits,
                location: None,
            }),
            is_lazy: false,
            roster_relation: LoggedIn::default(),
            starts: 1,
            dead: Vec::new(),
            strangers: BTreeMap::new(),
            seed: Seed::new(7),
            elapsed: Duration::ZERO,
            to_shard: VecDeque::new(),
            to_edge: VecDeque::new(),
            proposed: VecDeque::new(),
            actors: Actors::default(),
            scan: None,
            jobs: VecDeque::new(),
            logins: VecDeque::new(),
            verifier: |_, _| Err(Condition::NotAuthorized),
            held: false,
            reads_held: false,
            is_checked,
            channel: None,
            passwords_full: false,
            counted: Vec::new(),
            dials: Vec::new(),
            to_servers: Vec::new(),
            relief: shard::Relief::default(),
            rows_read_max: 0,
            routine_steps: 0,
            authentications: Vec::new(),
            timed_out: Vec::new(),
        };
        lone.lead();
        lone
    }

    fn lead(&mut self) {
        let term = self.roster_relation.term.term + 1;
        self.with_shard(|shard, io| shard.lead(term, io).expect("readable"));
        self.run();
    }

    /// An operator adds an account.
    pub fn add(&mut self, account: Account) {
        self.administer(Administer::Add(account));
    }

    /// An operator wants this done.
    pub fn administer(&mut self, request: Administer) {
        self.with_shard(|shard, io| shard.administer(0, request, io));
        self.run();
    }

    /// An edge that was given up returns. It holds an ended session, with the deliveries that `conn` has not confirmed.
    pub fn attach_late_like(&mut self, conn: Conn, change: impl FnOnce(&mut Vec<Delivery>)) {
        let connection = &mut self.strangers.get_mut(&conn).expect("a connection").connection;
        let Attach::Session(mut ended) = connection.attach(&(0..SHARD_SLOTS)) else {
            panic!("it has no session");
        };
        (ended.session.term, ended.conn) = (0, Conn(u64::MAX));
        change(&mut ended.unreleased);
        let (sessions, asking, last) = (vec![*ended], Vec::new(), true);
        self.to_shard
            .push_back((self.roster_relation.term, ToShard::Attach { sessions, asking, last }));
        self.run();
    }

    /// A stream with another server reports.
    pub fn report(&mut self, conn: Conn, report: Report) {
        let report = Box::new(report);
        self.to_shard
            .push_back((self.roster_relation.term, ToShard::Federation { conn, report }));
        self.run();
    }

    /// Whoever connects from now on is asked to come back to this place (XEP-0198 §5).
    pub fn be_at(&mut self, place: &str) {
        Arc::make_mut(&mut self.edge_config).location = Some(place.into());
    }

    /// Somebody connects and says this.
    pub fn connect(&mut self, xml: &str) -> (Conn, String) {
        let (config, channel) = (Arc::clone(&self.edge_config), self.channel.clone());
        let conn = self.accept(|conn| Connection::new(conn, config, channel));
        let heard = self.say(conn, xml);
        (conn, heard)
    }

    /// An MQTT client opens a socket. The edge is at the highest feature level from now on.
    pub fn connect_mqtt(&mut self) -> Conn {
        let level = &self.edge_config.responder.feature_level;
        level.store(heronry_broker_engine::levels::HIGHEST, Ordering::Relaxed);
        let config = Arc::new(mqtt::Config {
            edge: Arc::clone(&self.edge_config),
            limits: mqtt::Limits::default(),
        });
        let (channel, now) = (self.channel.clone(), self.elapsed);
        self.accept(|conn| Connection::mqtt(conn, config, channel, now))
    }

    fn accept(&mut self, connection: impl FnOnce(Conn) -> Connection) -> Conn {
        let conn = Conn(self.strangers.len() as u64 + 1);
        let stranger = Stranger {
            connection: connection(conn),
            framer: Framer::new(),
            input: VecDeque::new(),
            heard: Vec::new(),
            taken: 0,
            unsent: Vec::new(),
            stalled: false,
            open: true,
            ended: false,
        };
        self.strangers.insert(conn, stranger);
        conn
    }

    /// Somebody says this; what does it hear?
    pub fn say(&mut self, conn: Conn, xml: &str) -> String {
        self.write(conn, xml.as_bytes());
        self.heard(conn)
    }

    /// A client writes these bytes.
    pub fn write(&mut self, conn: Conn, bytes: &[u8]) {
        if let Some(stranger) = self.strangers.get_mut(&conn) {
            stranger.input.extend(bytes);
            stranger.connection.record_activity(self.elapsed);
        }
        self.feed(conn);
        self.run();
    }

    /// What somebody has heard since.
    pub fn heard(&mut self, conn: Conn) -> String {
        String::from_utf8_lossy(&self.read(conn)).into_owned()
    }

    /// The same as bytes.
    pub fn read(&mut self, conn: Conn) -> Vec<u8> {
        let stranger = self.strangers.get_mut(&conn);
        stranger
            .map(|stranger| std::mem::take(&mut stranger.heard))
            .unwrap_or_default()
    }

    /// What everybody has heard since is of no interest.
    pub fn forget_heard(&mut self) {
        self.strangers.values_mut().for_each(|stranger| stranger.heard.clear());
    }

    /// Whether somebody's stream goes on.
    pub fn is_open(&self, conn: Conn) -> bool {
        let stranger = self.strangers.get(&conn);
        stranger.is_some_and(|stranger| stranger.open && !stranger.ended)
    }

    /// The edge ends somebody's stream because it goes away.
    pub fn shut_down(&mut self, conn: Conn) {
        self.with_connection(conn, |connection, io| {
            connection.shut_down(StreamError::system_shutdown(), io);
        });
        self.run();
    }

    /// Somebody's socket is gone.
    pub fn cut(&mut self, conn: Conn) {
        if let Some(stranger) = self.strangers.get_mut(&conn) {
            stranger.open = false;
        }
        self.with_connection(conn, |connection, io| connection.closed(io));
        self.run();
    }

    /// Time passes, half a second at a time.
    pub fn pass(&mut self, time: Duration) {
        let end = self.elapsed + time;
        while self.elapsed < end {
            self.elapsed += Duration::from_millis(500);
            self.with_shard(Shard::tick);
            for conn in self.strangers.keys().copied().collect::<Vec<_>>() {
                self.with_connection(conn, |connection, io| {
                    if connection.deadline().is_some_and(|at| at <= io.elapsed) {
                        connection.tick(io);
                    }
                });
            }
            self.run();
        }
    }

    /// From now on nothing is committed.
    pub fn hold_commits(&mut self) {
        self.held = true;
    }

    /// So many of the batches that are held are committed, with one entry of the log: they are heard of at once. Says
    /// how many are left.
    pub fn commit(&mut self, batches: usize) -> usize {
        let mut last = None;
        let batches = batches.min(self.proposed.len());
        for (no, batch) in self.proposed.drain(..batches) {
            self.disk.apply(&batch);
            last = Some(no);
        }
        if let Some(no) = last {
            self.with_shard(|shard, io| shard.committed(no, io));
        }
        self.run();
        self.proposed.len()
    }

    /// From now on pages of rows are not read, or they are again.
    pub fn hold_reads(&mut self, held: bool) {
        self.reads_held = held;
        self.run();
    }

    /// From now on somebody's socket takes nothing, or takes everything again.
    pub fn stall(&mut self, conn: Conn, stalled: bool) {
        if let Some(stranger) = self.strangers.get_mut(&conn) {
            stranger.stalled = stalled;
        }
        self.with_connection(conn, |_, _| {});
        self.run();
    }

    /// The shard, for whoever wants to know what it says of itself.
    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// The shard gets another leader. What had been proposed is committed, or is not; nobody has heard of it.
    pub fn fail_over(&mut self, committed: bool) {
        for (_, batch) in std::mem::take(&mut self.proposed) {
            if committed {
                self.disk.apply(&batch);
            }
        }
        self.held = false;
        self.actors.clear();
        self.scan = None;
        self.to_edge.clear();
        self.shard = Shard::new(ShardId(0), Arc::clone(&self.shard_config));
        self.lead();
    }

    /// The process is killed and started again. What had been proposed is committed, or is not; sockets are gone, and
    /// nobody has heard why.
    pub fn kill(&mut self, committed: bool) {
        self.starts += 1;
        self.to_shard.clear();
        self.jobs.clear();
        for stranger in self.strangers.values_mut() {
            stranger.open = false;
            stranger.connection = Connection::new(stranger.connection.conn(), Arc::clone(&self.edge_config), None);
        }
        self.fail_over(committed);
        // The background pass begins with the first tick.
        self.with_shard(Shard::tick);
        self.run();
    }

    fn edge(&self) -> EdgeId {
        EdgeId {
            node: self.shard_config.node,
            start: self.starts,
        }
    }

    /// A batch could not be committed, nor any after it: the shard begins another round of its term.
    pub fn start_over(&mut self) {
        self.proposed.clear();
        self.held = false;
        self.actors.clear();
        self.scan = None;
        self.with_shard(|shard, io| shard.failed(io).expect("readable"));
        self.run();
    }

    /// The keys of all rows of an account.
    pub fn rows_of(&self, account: &str) -> Vec<Key> {
        let slot = heronry_xmpp::jid::slot(account).to_be_bytes();
        let own = |key: &&Key| {
            key.starts_with(&slot) && key.get(3..).is_some_and(|rest| rest.starts_with(account.as_bytes()))
        };
        self.disk.keys().filter(own).cloned().collect()
    }

    /// The size of all rows, keys and values, in bytes.
    pub fn row_bytes(&self) -> usize {
        self.disk.bytes()
    }

    /// The keys of all rows of the shard itself.
    pub fn rows_of_shard(&self) -> Vec<Key> {
        let slot = heronry_broker_engine::tables::SHARD_SLOTS.to_be_bytes();
        self.disk.keys().filter(|key| key.starts_with(&slot)).cloned().collect()
    }

    fn run(&mut self) {
        loop {
            if let Some(edge) = self.dead.pop() {
                self.with_shard(|shard, io| shard.edge_died(edge, io));
            } else if let Some((term, message)) = self.to_shard.pop_front() {
                let edge = self.edge();
                let is_routine = self.shard.is_routine_from_edge(&message);
                let read_before = std::mem::take(&mut self.rows_read_max);
                self.with_shard(|shard, io| shard.from_edge(edge, term, message, io));
                assert!(!is_routine || self.rows_read_max == 0, "a routine step has read rows");
                self.rows_read_max = self.rows_read_max.max(read_before);
                self.routine_steps += usize::from(is_routine);
            } else if let Some((term, message)) = self.to_edge.pop_front() {
                self.from_shard(term, message);
            } else if let Some((conn, job)) = self.jobs.pop_front() {
                let full = self.passwords_full;
                self.with_connection(conn, |connection, io| match full {
                    false => connection.password_done(job.run(), io),
                    true => connection.password_refused(io),
                });
                self.feed(conn);
            } else if let Some((conn, login)) = self.logins.pop_front() {
                let verdict = (self.verifier)(&login, Timestamp(BEGINNING + self.elapsed.as_micros() as u64));
                self.with_connection(conn, |connection, io| connection.verified(verdict, io));
                self.feed(conn);
            } else if !self.reads_held
                && let Some(outcome) = self.actors.run(&self.disk)
            {
                self.with_shard(|shard, io| outcome.tell(shard, io));
            } else if !self.reads_held
                && let Some(mut scan) = self.scan.take()
            {
                scan.read(&self.disk);
                self.with_shard(|shard, io| shard.scanned(Some(scan), io));
            } else if !self.held && !self.proposed.is_empty() {
                while let Some((no, batch)) = self.proposed.pop_front() {
                    self.disk.apply(&batch);
                    self.with_shard(|shard, io| shard.committed(no, io));
                }
            } else {
                return;
            }
        }
    }

    fn recover(&mut self) {
        self.with_shard(|shard, io| shard.recover(io).expect("readable"));
    }

    fn with_shard(&mut self, step: impl FnOnce(&mut Shard, &mut shard::Io<'_>)) {
        let mut out = Vec::new();
        let own = self.edge();
        let mut io = shard::Io {
            rows: &self.disk,
            now: Timestamp(BEGINNING + self.elapsed.as_micros() as u64),
            elapsed: self.elapsed,
            random: &mut self.seed,
            out: &mut out,
        };
        let rows_read = step::take(&mut self.shard, &mut io, self.is_checked, |shard, io| {
            step(shard, io);
            if shard.has_shed() {
                shard.consult(&mut self.relief, self.elapsed);
            }
        });
        self.rows_read_max = self.rows_read_max.max(rows_read);
        for output in out {
            match output {
                Output::Propose { no, batch } => self.proposed.push_back((no, batch)),
                Output::Edge { term, message, .. } | Output::AllEdges { term, message } => {
                    self.to_edge.push_back((term, message));
                }
                Output::Dial { pair, .. } => self.dials.push(*pair),
                Output::Actor(order) => self.actors.push(*order),
                Output::Recover => self.recover(),
                Output::Scan(scan) => self.scan = Some(scan),
                Output::Count(event) => self.counted.push(event),
                Output::Await(edges) => self.dead.extend(edges.into_iter().filter(|edge| *edge != own)),
                Output::Cut(_) | Output::Pause { .. } | Output::StartOver => panic!("only a world splits"),
                Output::Peer { .. }
                | Output::AllPeers { .. }
                | Output::Replica { .. }
                | Output::Administered { .. }
                | Output::Stop(..)
                | Output::Incident(_)
                | Output::Removed(_)
                | Output::Discard(_)
                | Output::Audit(_) => {}
            }
        }
    }

    fn from_shard(&mut self, term: Term, message: ToEdge) {
        match &message {
            // This edge has all its connections attach at once.
            ToEdge::Lead { lazy, .. } => {
                self.is_lazy = *lazy != Lazy::NONE;
                self.roster_relation = LoggedIn { term, leads: false };
                let (mut sessions, mut asking) = (Vec::new(), Vec::new());
                for stranger in self.strangers.values_mut() {
                    match stranger.connection.attach(&(0..SHARD_SLOTS)) {
                        Attach::Session(attachment) => sessions.push(*attachment),
                        Attach::Asking(conn) => asking.push(conn),
                        Attach::Nothing => {}
                    }
                }
                let last = true;
                let attach = ToShard::Attach { sessions, asking, last };
                return self.to_shard.push_back((term, attach));
            }
            ToEdge::Leading => {
                self.roster_relation = LoggedIn { term, leads: true };
                for conn in self.strangers.keys().copied().collect::<Vec<_>>() {
                    self.with_connection(conn, |connection, io| connection.leading(&(0..SHARD_SLOTS), io));
                    self.feed(conn);
                }
                if std::mem::take(&mut self.is_lazy) {
                    self.to_shard.push_back((term, ToShard::Answered(Call::Leading)));
                }
                return;
            }
            _ if term != self.roster_relation.term => return,
            ToEdge::Pull(conns) => {
                let mut gone = conns.clone();
                for conn in conns {
                    if self.strangers.contains_key(conn) {
                        self.with_connection(*conn, |connection, io| {
                            if connection.pulled(&(0..SHARD_SLOTS), io) {
                                gone.retain(|it| it != conn);
                            }
                        });
                    }
                }
                return self.to_shard.push_back((term, ToShard::Gone(gone)));
            }
            _ => {}
        }
        let conn = match &message {
            ToEdge::Accepted(accepted) => {
                for (conn, up_to) in accepted.clone() {
                    self.with_connection(conn, |connection, io| connection.accepted(up_to, io));
                    self.feed(conn);
                }
                return;
            }
            ToEdge::Fanout(fanout) => {
                for (conn, delivery) in fanout.deliveries() {
                    let message = ToEdge::Deliver { conn, delivery };
                    self.with_connection(conn, |connection, io| connection.from_shard(message, io));
                }
                return;
            }
            ToEdge::MqttFanout(fanout) => {
                for (conn, notice) in fanout.notices() {
                    let message = ToEdge::Mqtt { conn, notice };
                    self.with_connection(conn, |connection, io| connection.from_shard(message, io));
                }
                return;
            }
            ToEdge::Credentials { conn, .. }
            | ToEdge::Registered { conn, .. }
            | ToEdge::Redeemed { conn, .. }
            | ToEdge::Admitted { conn, .. }
            | ToEdge::Remember { conn, .. }
            | ToEdge::Voided { conn, .. }
            | ToEdge::Token { conn, .. }
            | ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Deliver { conn, .. }
            | ToEdge::Mqtt { conn, .. }
            | ToEdge::Detached { conn }
            | ToEdge::Declined { conn }
            | ToEdge::Close { conn, .. } => *conn,
            ToEdge::Lead { .. }
            | ToEdge::Leading
            | ToEdge::Pull(_)
            | ToEdge::RollCall { .. }
            | ToEdge::Progressing
            | ToEdge::Dial(_) => return,
        };
        if !self.strangers.contains_key(&conn) {
            return self.to_servers.push(message);
        }
        self.with_connection(conn, |connection, io| connection.from_shard(message, io));
        self.feed(conn);
    }

    fn feed(&mut self, conn: Conn) {
        while let Some(stranger) = self.strangers.get_mut(&conn) {
            if !stranger.connection.wants_frames() || stranger.input.is_empty() {
                return;
            }
            if stranger.connection.is_mqtt() {
                self.feed_packet(conn);
                continue;
            }
            let length = stranger.input.len();
            let mut input: &[u8] = stranger.input.make_contiguous();
            let frame = stranger.framer.next(&mut input, &stranger.connection.limits());
            let used = length - input.len();
            stranger.input.drain(..used);
            match frame {
                Ok(Some(frame)) => self.with_connection(conn, |connection, io| connection.frame(frame, io)),
                Ok(None) => return,
                Err(error) => self.with_connection(conn, |connection, io| connection.malformed(error, io)),
            }
        }
    }

    /// Gives an MQTT connection its input up to the end of one packet.
    fn feed_packet(&mut self, conn: Conn) {
        let input = self.strangers.get_mut(&conn).map(|stranger| &mut stranger.input);
        let mut input = input.map(std::mem::take).unwrap_or_default();
        let length = input.len();
        let mut rest: &[u8] = input.make_contiguous();
        self.with_connection(conn, |connection, io| {
            connection.mqtt_input(&mut rest, io);
        });
        let used = length - rest.len();
        input.drain(..used);
        if let Some(stranger) = self.strangers.get_mut(&conn) {
            stranger.input = input;
        }
    }

    fn with_connection(&mut self, conn: Conn, step: impl FnOnce(&mut Connection, &mut edge::Io<'_>)) {
        let Some(mut stranger) = self.strangers.remove(&conn) else {
            return;
        };
        let (mut bytes, mut out) = (Vec::new(), Vec::new());
        let mut io = edge::Io {
            shards: &self.roster_relation,
            elapsed: self.elapsed,
            random: &mut self.seed,
            bytes: &mut bytes,
            taken: stranger.taken,
            out: &mut out,
        };
        step(&mut stranger.connection, &mut io);
        stranger.connection.flush(&mut io);
        let total = io.taken + io.bytes.len() as u64;
        if stranger.open && !stranger.stalled {
            stranger.connection.written(total, &mut io);
            stranger.heard.append(&mut stranger.unsent);
            stranger.heard.append(&mut bytes);
        } else {
            stranger.unsent.append(&mut bytes);
        }
        stranger.taken = total;
        for output in out {
            match output {
                edge::Output::Shard { term, message, .. } => self.to_shard.push_back((term, message)),
                edge::Output::Restart => stranger.framer.restart(),
                edge::Output::Close => stranger.ended = true,
                edge::Output::Password(job) | edge::Output::Register(job) | edge::Output::Complete(job) => {
                    self.jobs.push_back((conn, job));
                }
                edge::Output::Verify(login) => self.logins.push_back((conn, login)),
                edge::Output::TimedOut(phase) => self.timed_out.push(phase),
                edge::Output::Authenticated {
                    mechanism,
                    failed_before,
                } => self.authentications.push(Ok((mechanism, failed_before))),
                edge::Output::NotAuthenticated(condition) => self.authentications.push(Err(condition)),
                edge::Output::Silent
                | edge::Output::Judged(_)
                | edge::Output::Claims { .. }
                | edge::Output::Mqtt(_)
                | edge::Output::AtFault(_)
                | edge::Output::Incident(_)
                | edge::Output::Forget
                | edge::Output::StartTls => {}
            }
        }
        self.strangers.insert(conn, stranger);
    }
}
