//! Crowds: one shard with more sessions and rows than a [step](take_step) may touch. Edges are left out, and devices
//! confirm nothing.

mod failover;
mod index;
mod large_sessions;
mod loading;
mod patience;
mod recovery;
mod topics;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::sessions::repeats::command;
use heronry_broker::link::mqtt::{Action, Connect, Disconnect, Filter, Filters, Message, Notice, Request};
use heronry_broker::link::{Conn, EdgeId, Finding, NodeId, SessionId, ShardId, ToEdge, ToPeer, ToReplica, ToShard};
use heronry_broker::rows::Counted;
use heronry_broker::shard::{Account, Administer, Administered, Config, Io, Output, Shard};
use heronry_broker::tables::{Table, account_key};
use heronry_broker::testkit::{Actors, Disk, STEP_WORK_MAX, Seed, device_keys, probe, take_step};
use heronry_rows::{Batch, Timestamp, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, testing};
use heronry_xmpp::xep::sm::Enable;

const CROWD: u64 = 5000;
const _: () = assert!(CROWD > STEP_WORK_MAX as u64);

/// Rows that a crowd may have in the log before another client's.
const AHEAD_MAX: usize = 512;

const EDGE: EdgeId = EdgeId {
    node: NodeId(7),
    start: 1,
};

/// Connection `n` of XMPP is of the account `d<n>`; all MQTT clients are of the account `fleet`.
struct Crowd {
    shard: Shard,
    fleet: String,
    /// The edge of the connections that send next.
    edge: EdgeId,
    disk: Disk,
    rows_read: usize,
    scans: usize,
    seed: Seed,
    elapsed: Duration,
    /// The time of the last batch that is applied. The wall clock is never behind it.
    clock: u64,
    /// Batches, reads and scans that are not done.
    pending: VecDeque<Output>,
    actors: Actors,
    /// The session and the last frame of each connection.
    sessions: BTreeMap<u64, (SessionId, u64)>,
    /// What XMPP devices were sent, and how often.
    heard: Vec<(Arc<Stanza>, usize)>,
    notices: Vec<Notice>,
    /// The connection and the topic of each message that MQTT clients were sent.
    delivered: Vec<(u64, String)>,
    administered: Vec<Administered>,
    to_peers: Vec<ToPeer>,
    discarded: Vec<Box<dyn std::any::Any + Send>>,
    to_replicas: Vec<ToReplica>,
}

fn jid(name: &str) -> BareJid {
    BareJid::new(Some(name), "example.org").unwrap()
}

impl Crowd {
    fn new(alone: bool) -> Self {
        Self::of(Config {
            alone,
            registration: true,
            will_grace: Duration::from_secs(300),
            admins: vec!["d0@example.org".into()],
            ..Config::alone("example.org", 1)
        })
    }

    fn of(mut config: Config) -> Self {
        config.limits.mqtt.awake_sessions_max = 0;
        let mut crowd = Self {
            shard: Shard::new(ShardId(0), Arc::new(config)),
            fleet: "fleet".into(),
            edge: EDGE,
            disk: Disk::default(),
            rows_read: 0,
            scans: 0,
            seed: Seed::new(1),
            elapsed: Duration::ZERO,
            clock: 0,
            pending: VecDeque::new(),
            actors: Actors::default(),
            sessions: BTreeMap::new(),
            heard: Vec::new(),
            notices: Vec::new(),
            delivered: Vec::new(),
            administered: Vec::new(),
            to_peers: Vec::new(),
            discarded: Vec::new(),
            to_replicas: Vec::new(),
        };
        crowd.step(|shard, io| shard.lead(1, io).unwrap());
        crowd
    }

    fn step(&mut self, step: impl FnOnce(&mut Shard, &mut Io<'_>)) {
        let (rows, mut out) = (Counted::new(&self.disk), Vec::new());
        let mut io = Io {
            rows: &rows,
            now: Timestamp(self.clock.max(1_700_000_000_000_000 + self.elapsed.as_micros() as u64)),
            elapsed: self.elapsed,
            random: &mut self.seed,
            out: &mut out,
        };
        take_step(&mut self.shard, &mut io, step);
        self.rows_read += rows.read();
        self.scans += out.iter().filter(|it| matches!(it, Output::Scan(_))).count();
        for output in out {
            match output {
                Output::Propose { .. } | Output::Actor(_) | Output::Scan(_) | Output::Recover => {
                    self.pending.push_back(output);
                }
                Output::Discard(state) => self.discarded.push(state),
                Output::Peer { message, .. } => self.to_peers.push(message),
                Output::Replica { message, .. } => self.to_replicas.push(message),
                Output::Administered { result, .. } => self.administered.push(result),
                Output::Edge { message, .. } => match message {
                    ToEdge::Bound { conn, result } => drop(self.sessions.insert(conn.0, (result.unwrap().session, 0))),
                    ToEdge::Deliver { delivery, .. } => self.heard.push((delivery.stanza, 1)),
                    ToEdge::Fanout(fanout) => self.heard.push((Arc::clone(&fanout.stanza), fanout.recipients.len())),
                    ToEdge::Mqtt { conn, notice } => match *notice {
                        Notice::Deliver(delivery) => {
                            self.delivered.extend(delivery.message.map(|it| (conn.0, it.topic)));
                        }
                        notice => self.notices.push(notice),
                    },
                    ToEdge::MqttFanout(fanout) => {
                        let topic = fanout.delivery.message.unwrap().topic;
                        self.delivered
                            .extend(fanout.conns.into_iter().map(|conn| (conn, topic.clone())));
                    }
                    _ => {}
                },
                _ => {}
            }
        }
    }

    /// Lets time pass until the background pass has proposed a slice.
    fn take_over(&mut self) {
        let until = self.elapsed + Duration::from_secs(20);
        while !self.pending.iter().any(|it| matches!(it, Output::Propose { .. })) {
            assert!(self.elapsed < until);
            if !self.round() {
                self.elapsed += Duration::from_secs(1);
                self.step(Shard::tick);
            }
        }
    }

    /// Does what is pending, and what follows from that.
    fn run(&mut self) {
        while self.round() {}
    }

    /// Does what is pending now, and returns whether there was anything. Its batches are one entry of the log.
    fn round(&mut self) -> bool {
        let is_any = !self.pending.is_empty();
        let mut last = None;
        for output in std::mem::take(&mut self.pending) {
            match output {
                Output::Propose { no, batch } => {
                    self.disk.apply(&batch);
                    (last, self.clock) = (Some(no), self.clock.max(batch.at.0));
                }
                Output::Actor(order) => {
                    self.actors.push(*order);
                    if let Some(outcome) = self.actors.run(&self.disk) {
                        self.step(|shard, io| outcome.tell(shard, io));
                    }
                }
                Output::Recover => self.step(|shard, io| shard.recover(io).unwrap()),
                Output::Scan(mut scan) => {
                    scan.read(&self.disk);
                    self.step(|shard, io| shard.scanned(Some(scan), io));
                }
                _ => {}
            }
        }
        if let Some(no) = last {
            self.step(|shard, io| shard.committed(no, io));
        }
        is_any
    }

    /// So many ticks, each after this time.
    fn pass(&mut self, ticks: usize, time: Duration) {
        for _ in 0..ticks {
            self.elapsed += time;
            self.step(Shard::tick);
            self.run();
        }
    }

    fn send(&mut self, message: ToShard) {
        let edge = self.edge;
        self.step(|shard, io| shard.from_edge(edge, shard.term(), message, io));
    }

    fn administer(&mut self, request: Administer) {
        self.step(|shard, io| shard.administer(0, request, io));
    }

    /// The version of the credentials of an account, which is added if need be.
    fn account(&mut self, name: &str) -> u64 {
        let (keys, mut version) = (vec![device_keys().server_side()], 0);
        self.administer(Administer::Add(Account { jid: jid(name), keys }));
        self.step(|shard, io| version = probe::credentials_version(shard, &jid(name), io).unwrap());
        version
    }

    fn bind(&mut self, conn: u64, name: &str, resume: bool) {
        let version = self.account(name);
        self.send(ToShard::Bind {
            conn: Conn(conn),
            account: Box::new(jid(name)),
            resource: Some("a".into()),
            version,
            own: false,
            enable: resume.then_some(Enable {
                resume,
                max_seconds: None,
            }),
            carbons: false,
            grant: None,
            remote: None,
        });
    }

    /// Available devices; every second one may resume.
    fn with_devices(mut self) -> Self {
        for conn in 0..CROWD {
            self.bind(conn, &format!("d{conn}"), conn % 2 == 0);
            self.run();
            self.say(conn, "<presence/>");
        }
        self
    }

    fn say(&mut self, conn: u64, xml: &str) {
        self.submit(conn, xml, None);
        self.run();
    }

    fn submit(&mut self, conn: u64, xml: &str, finding: Option<Finding>) {
        let (session, frame) = self.sessions.get_mut(&conn).unwrap();
        *frame += 1;
        let submit = ToShard::Submit {
            conn: Conn(conn),
            session: *session,
            frame: *frame,
            settled: *frame - 1,
            repeat: false,
            stanza: Arc::new(testing::stanza(xml)),
            finding: finding.map(Box::new),
        };
        self.send(submit);
    }

    fn request(&mut self, client: u64, conn: u64, frame: u64, action: Action) {
        let request = Box::new(Request {
            client: format!("{}@example.org/{client}", self.fleet),
            frame,
            action: Some(action),
            ..Request::default()
        });
        let conn = Conn(CROWD + conn);
        self.send(ToShard::Mqtt { conn, request });
    }

    /// With a retained will, and a session that lasts a minute.
    fn connect(&mut self, client: u64, conn: u64, version: u64) {
        let connect = Connect {
            version,
            session_expiry: 60,
            will: Some(Message {
                topic: format!("gone/{client}"),
                payload: "gone".into(),
                qos: 1,
                retain: true,
                ..Message::default()
            }),
            ..Connect::default()
        };
        self.request(client, conn, 0, Action::Connect(Box::new(connect)));
    }

    /// MQTT clients, each with a subscription.
    fn with_clients(mut self) -> Self {
        let version = self.account("fleet");
        for client in 0..CROWD {
            self.connect(client, client, version);
            self.run();
            let filters = vec![Filter {
                filter: format!("orders/{client}"),
                ..Filter::default()
            }];
            self.request(client, client, 1, Action::Subscribe(Filters { filters }));
            self.run();
        }
        self
    }

    /// Sessions with a connection, and without.
    fn counts(&self) -> (u64, u64) {
        let stats = self.shard.stats();
        (stats.attached as u64, stats.detached as u64)
    }

    fn rows(&self, table: Table) -> u64 {
        self.disk.keys().filter(|key| Table::of_key(key) == Some(table)).count() as u64
    }

    fn times_heard(&self, part: &str) -> u64 {
        let heard = self
            .heard
            .iter()
            .filter(|(stanza, _)| testing::written(stanza).contains(part));
        heard.map(|(_, times)| *times as u64).sum()
    }

    #[track_caller]
    fn assert_little_is_ahead(&self) {
        let rows = self.pending.iter().map(|output| match output {
            Output::Propose { batch, .. } => batch.writes.len(),
            _ => 0,
        });
        let rows: usize = rows.sum();
        assert!((1..=AHEAD_MAX).contains(&rows), "{rows} rows are in the log");
    }
}

#[test]
fn devices_that_vanish_together_end_in_slices_and_so_do_their_sessions() {
    let mut crowd = Crowd::new(true).with_devices();
    for (conn, (session, _)) in crowd.sessions.clone() {
        crowd.send(ToShard::Detach {
            conn: Conn(conn),
            session,
            released: 0,
            voided: Vec::new(),
            clean: false,
            cause: None,
        });
    }
    crowd.assert_little_is_ahead();
    crowd.run();
    assert_eq!(crowd.counts(), (0, CROWD / 2));
    crowd.pass(1, Duration::from_secs(601));
    assert_eq!((crowd.counts(), crowd.rows(Table::Session)), ((0, 0), 0));
}

#[test]
fn a_device_of_a_dead_edge_that_returns_before_its_turn_keeps_its_new_session() {
    let mut crowd = Crowd::new(false).with_devices();
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.assert_little_is_ahead();
    crowd.bind(CROWD, &format!("d{}", CROWD - 1), false);
    crowd.run();
    assert_eq!(crowd.counts(), (1, CROWD / 2));
}

#[test]
fn sessions_that_no_edge_attaches_end_in_slices_and_keep_what_comes_meanwhile() {
    for (alone, waiting) in [(true, CROWD / 2), (false, 0)] {
        let mut crowd = Crowd::new(alone).with_devices();
        crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
        crowd.step(|shard, io| shard.lead(2, io).unwrap());
        crowd.run();
        crowd.step(|shard, io| shard.edge_died(EDGE, io));
        crowd.take_over();
        crowd.assert_little_is_ahead();
        let message = format!(
            "<message to='d{}@example.org/a' from='example.org'><body>late</body></message>",
            CROWD - 1
        );
        crowd.administer(Administer::Send(testing::stanza(&message).into()));
        crowd.run();
        assert_eq!((crowd.counts(), crowd.rows(Table::Stored)), ((0, waiting), 1));
    }
}

#[test]
fn clients_that_vanish_together_leave_their_wills_in_slices() {
    let mut crowd = Crowd::new(true).with_clients();
    for client in 0..CROWD {
        let disconnect = Disconnect {
            discard_will: client == CROWD - 1,
            ..Disconnect::default()
        };
        crowd.request(client, client, 0, Action::Disconnect(disconnect));
    }
    crowd.assert_little_is_ahead();
    // Its DISCONNECT comes first, so this is no take-over and causes no will.
    let version = crowd.account("fleet");
    crowd.connect(CROWD - 1, CROWD, version);
    crowd.run();
    assert_eq!(
        (crowd.counts(), crowd.rows(Table::MqttRetained)),
        ((1, CROWD - 1), CROWD - 1)
    );
    crowd.pass(1, Duration::from_secs(61));
    assert_eq!((crowd.counts(), crowd.rows(Table::MqttSubscription)), ((1, 0), 1));
}

#[test]
fn clients_of_a_dead_edge_end_in_slices() {
    let mut crowd = Crowd::new(false).with_clients();
    crowd.step(|shard, io| shard.edge_died(EDGE, io));
    crowd.assert_little_is_ahead();
    crowd.run();
    assert_eq!(crowd.counts(), (0, CROWD));
}

#[test]
fn an_account_with_many_clients_and_rows_is_disabled_and_removed_in_slices() {
    let mut crowd = Crowd::new(true).with_clients();
    let record = |number: u64| account_key(Table::GatewayRecord, "fleet@example.org", &number.to_be_bytes());
    let writes = (0..CROWD)
        .map(|number| Write::Put(record(number), Default::default()))
        .collect();
    crowd.disk.apply(&Batch {
        at: Timestamp(1),
        writes,
    });
    let version = crowd.account("fleet");
    for (request, sessions) in [
        (Administer::Disable(jid("fleet")), CROWD),
        (Administer::Delete(jid("fleet")), 0),
    ] {
        crowd.administered.clear();
        crowd.administer(request);
        crowd.assert_little_is_ahead();
        // The first client has had its turn, and tries again.
        crowd.connect(0, CROWD, version);
        assert_eq!(crowd.administered, []);
        crowd.run();
        assert_eq!(
            (crowd.counts(), &crowd.administered[..]),
            ((0, sessions), &[Administered::Done][..])
        );
    }
    let connected = crowd
        .notices
        .iter()
        .filter(|notice| matches!(notice, Notice::Connected(_)));
    assert_eq!(connected.count() as u64, CROWD);
    assert_eq!(
        [Table::GatewayRecord, Table::MqttSession].map(|table| crowd.rows(table)),
        [0, 0]
    );
}

#[test]
fn an_administrator_ends_many_clients_in_slices() {
    let mut crowd = Crowd::new(true).with_clients();
    crowd.bind(0, "d0", false);
    crowd.run();
    for (task, counts) in [("disable-user", (1, CROWD)), ("end-user-session", (1, 0))] {
        crowd.heard.clear();
        crowd.say(0, &command(task, &[("accountjids", "fleet@example.org")]));
        crowd.pass(1, Duration::from_millis(250));
        assert_eq!(
            (crowd.counts(), crowd.times_heard("'completed'/>")),
            (counts, 1),
            "{task}"
        );
    }
}

#[test]
fn an_owner_ends_many_clients_in_slices() {
    let request = |content| format!("<iq type='set' id='own'><query xmlns='jabber:iq:register'>{content}</query></iq>");
    let mut crowd = Crowd::new(true).with_clients();
    crowd.bind(0, "fleet", false);
    crowd.run();
    let version = crowd.account("fleet");
    let keys = [device_keys().server_side()].into();
    crowd.submit(0, &request(""), Some(Finding::NewPassword(keys)));
    crowd.assert_little_is_ahead();
    crowd.run();
    assert_eq!((crowd.counts(), crowd.times_heard("type='result'")), ((1, CROWD), 1));
    assert_ne!(crowd.account("fleet"), version);
    // The removal outlives its session, which a new login replaces.
    crowd.submit(0, &request("<remove/>"), None);
    crowd.bind(1, "fleet", false);
    crowd.run();
    assert_eq!((crowd.rows(Table::MqttSession), crowd.rows(Table::Account)), (0, 0));
}

fn pubsub(ns: &str, request: &str) -> String {
    let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{ns}'>{request}</pubsub>");
    format!("<iq type='set' id='q' to='pubsub.example.org'>{pubsub}</iq>")
}

#[test]
fn a_node_notifies_many_subscribers_and_is_deleted_in_slices() {
    let mut crowd = Crowd::new(true).with_devices();
    crowd.say(0, &pubsub("", "<create node='n'/>"));
    for conn in 0..CROWD {
        crowd.say(
            conn,
            &pubsub("", &format!("<subscribe node='n' jid='d{conn}@example.org'/>")),
        );
    }
    crowd.heard.clear();
    crowd.say(
        0,
        &pubsub(
            "",
            "<publish node='n'><item><news xmlns='urn:example'/></item></publish>",
        ),
    );
    crowd.say(0, &pubsub("#owner", "<delete node='n'/>"));
    crowd.pass(40, Duration::from_millis(250));
    assert_eq!(["<news ", "<delete "].map(|part| crowd.times_heard(part)), [CROWD; 2]);
}

#[test]
fn an_owner_of_many_things_and_nodes_is_removed_in_slices() {
    let mut crowd = Crowd::new(true).with_devices();
    for conn in 1..CROWD {
        let tags = format!("xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='{conn}'/>");
        let iq = |verb| format!("<iq type='set' id='q' to='things.example.org'><{verb} {tags}</{verb}></iq>");
        crowd.say(conn, &iq("register"));
        // The owner confirms no answer, so it needs a new session now and then.
        if conn % 100 == 1 {
            crowd.bind(CROWD + conn, "d0", false);
            crowd.run();
        }
        let owner = CROWD + conn - (conn - 1) % 100;
        crowd.say(owner, &iq("mine"));
        crowd.say(owner, &pubsub("", &format!("<create node='{conn}'/>")));
    }
    assert_eq!(crowd.times_heard("<claimed "), 2 * (CROWD - 1));
    crowd.heard.clear();
    crowd.administer(Administer::Delete(jid("d0")));
    crowd.pass(400, Duration::from_millis(250));
    assert_eq!(crowd.times_heard("<disowned "), CROWD - 1);
}

#[test]
fn a_room_speaks_to_many_occupants_and_is_destroyed_in_slices() {
    let mut crowd = Crowd::new(true).with_devices();
    let to_room = |request: &str| {
        let query = format!("<query xmlns='http://jabber.org/protocol/muc#owner'>{request}</query>");
        format!("<iq type='set' id='q' to='hall@conference.example.org'>{query}</iq>")
    };
    for conn in 0..CROWD {
        let muc = "<x xmlns='http://jabber.org/protocol/muc'/>";
        crowd.say(
            conn,
            &format!("<presence to='hall@conference.example.org/{conn}'>{muc}</presence>"),
        );
        if conn == 0 {
            let shown = "<field var='muc#roomconfig_presencebroadcast'><value>moderator</value></field>";
            crowd.say(
                0,
                &to_room(&format!("<x xmlns='jabber:x:data' type='submit'>{shown}</x>")),
            );
        }
    }
    crowd.heard.clear();
    crowd.say(
        0,
        "<message type='groupchat' to='hall@conference.example.org'><body>hark</body></message>",
    );
    crowd.pass(8, Duration::from_millis(250));
    crowd.say(0, &to_room("<destroy/>"));
    crowd.pass(80, Duration::from_millis(250));
    assert_eq!([">hark<", "<destroy"].map(|part| crowd.times_heard(part)), [CROWD; 2]);
}

#[test]
fn an_announcement_reaches_many_sessions_in_slices() {
    let mut crowd = Crowd::new(true).with_devices();
    crowd.say(0, &command("announce", &[("announcement", "hear ye")]));
    crowd.pass(4, Duration::from_millis(250));
    assert_eq!(crowd.times_heard("hear ye"), CROWD);
}

#[test]
fn a_session_that_becomes_available_during_an_announcement_gets_the_message_of_the_day_once() {
    let mut crowd = Crowd::new(true).with_devices();
    crowd.say(CROWD - 1, "<presence type='unavailable'/>");
    crowd.say(0, &command("set-motd", &[("motd", "hear ye")]));
    crowd.say(CROWD - 1, "<presence/>");
    crowd.pass(4, Duration::from_millis(250));
    assert_eq!(crowd.times_heard("hear ye"), CROWD);
}

#[test]
fn many_online_users_are_counted_in_slices() {
    let mut crowd = Crowd::new(true).with_devices();
    crowd.say(CROWD - 1, "<presence type='unavailable'/>");
    for (users, count) in [("online", CROWD), ("active", CROWD - 1), ("idle", 1)] {
        let answer = format!("<value>{count}</value>");
        crowd.submit(0, &command(&format!("get-{users}-users-num"), &[]), None);
        assert_eq!(crowd.times_heard(&answer), 0, "{users}");
        crowd.run();
        assert_eq!(crowd.times_heard(&answer), 1, "{users}");
    }
}

#[test]
fn a_former_leader_leaves_it_to_its_caller_to_free_the_sessions() {
    let mut crowd = Crowd::new(false);
    for conn in 0..2 {
        crowd.bind(conn, &format!("d{conn}"), true);
        crowd.run();
    }
    let term = heronry_broker::link::Term { term: 9, round: 0 };
    crowd.step(Shard::follow);
    crowd.discarded.clear();
    crowd.step(Shard::tick);
    assert!(crowd.discarded.is_empty(), "the next leader may still ask for them");
    crowd.step(|shard, io| shard.from_replica(EDGE, term, ToReplica::Safe, io));
    crowd.step(Shard::tick);
    assert_eq!(crowd.discarded.len(), 1);
}
