//! The bridge against a broker that the test plays, and against mosquitto.

use std::{
    collections::VecDeque,
    fs,
    net::SocketAddr,
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use heronry_mqtt::{
    Ack, ConnAck, Dialect, Frame, Framer, Packet, Properties, Property, Publish, QoS, Reason, SubAck, Version,
    relay::{CROSSED, Crossed, Hop},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    join,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

use crate::{
    Cluster, Context, Problem, Record, Settings, Target, open,
    servers::{self, PATIENCE, Server},
    testing::{Memory, batch, context, record, settings},
    verdict::suite::{self, BAD, Mode, Stand},
};

/// The other end of a bridge.
struct Peer {
    socket: TcpStream,
    framer: Framer,
    frames: VecDeque<Frame>,
    version: Version,
}

/// A cluster whose commits wait for the test.
struct Slow(Semaphore);

impl Peer {
    async fn accept(listener: &TcpListener, version: Version) -> Self {
        Self {
            socket: listener.accept().await.unwrap().0,
            framer: Framer::default(),
            frames: VecDeque::new(),
            version,
        }
    }

    /// Accepts a login with MQTT 5.
    async fn greeting(listener: &TcpListener, limits: impl IntoIterator<Item = Property>) -> Self {
        let mut peer = Self::accept(listener, Version::V5).await;
        peer.frame().await;
        let properties = Properties::from_iter(limits);
        peer.send(Packet::ConnAck(ConnAck {
            properties,
            ..ConnAck::default()
        }))
        .await;
        peer
    }

    async fn frame(&mut self) -> Frame {
        while self.frames.is_empty() {
            let mut bytes = Vec::new();
            assert!(self.socket.read_buf(&mut bytes).await.unwrap() > 0);
            let mut rest = &bytes[..];
            self.frames
                .extend(std::iter::from_fn(|| self.framer.next(&mut rest, 1 << 20).unwrap()));
        }
        self.frames.pop_front().unwrap()
    }

    async fn packet(&mut self) -> Packet {
        Packet::decode(self.frame().await, self.version).unwrap()
    }

    async fn send(&mut self, packet: Packet) {
        let mut bytes = Vec::new();
        packet.encode(self.version, &mut bytes);
        self.socket.write_all(&bytes).await.unwrap();
    }

    /// Answers the next publish, which has to be the only one under way.
    async fn acknowledge(&mut self, reason: Reason) {
        let Packet::Publish(publish) = self.packet().await else {
            panic!()
        };
        assert!(self.frames.is_empty() && self.framer.is_empty());
        self.send(Packet::PubAck(Ack {
            reason,
            ..Ack::new(publish.id)
        }))
        .await;
    }
}

impl Cluster for Slow {
    fn save_note(&self, _: String) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async { Ok(()) })
    }

    fn publish(&self, messages: Vec<Publish>) -> BoxFuture<'_, Result<Vec<Result<(), String>>, Problem>> {
        Box::pin(async move {
            drop(self.0.acquire().await);
            Ok(vec![Ok(()); messages.len()])
        })
    }
}

async fn played(line: &str) -> (TcpListener, Context) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let json = json!({"to": format!("mqtt://{}", listener.local_addr().unwrap()), "bridge": [line]});
    (listener, context(settings(json), &Arc::default()))
}

/// Runs a bridge between two batches, until something else has happened.
async fn idle_until<T>(target: &mut dyn Target, event: impl Future<Output = T>) -> T {
    tokio::select! {
        problem = target.broken() => panic!("{problem}"),
        outcome = timeout(PATIENCE, event) => outcome.unwrap(),
    }
}

#[tokio::test]
async fn the_position_moves_only_as_far_as_the_acknowledgements() {
    let (listener, sink) = played("# out").await;
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, [Property::ReceiveMaximum(1)]));
    let (mut target, records) = (target.unwrap(), batch((1..=4).map(|at| record(at, "t", "x"))));
    let (written, ()) = join!(target.write(&records), async move {
        peer.acknowledge(Reason::SUCCESS).await;
        peer.acknowledge(Reason::TOPIC_NAME_INVALID).await;
        peer.packet().await;
        drop(listener);
    });
    let written = written.unwrap();
    assert_eq!((written.through[&0], written.rejected[0].id.at), (2, 2));
    assert!(target.broken().await.0.contains("is lost"));
}

#[tokio::test]
async fn a_missing_right_is_a_records_fault_only_if_another_is_taken() {
    let (listener, sink) = played("# out").await;
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, [Property::ReceiveMaximum(1)]));
    let (mut target, mut times) = (target.unwrap(), 1..);
    let (taken, refused) = (Reason::SUCCESS, Reason::NOT_AUTHORIZED);
    // A batch that is refused as a whole is settled by the next.
    for (second, rejected) in [(taken, 1), (refused, 0), (taken, 3), (refused, 0)] {
        let records = batch(times.by_ref().take(2).map(|at| record(at, "t", "x")));
        let (written, ()) = join!(target.write(&records), async {
            peer.acknowledge(refused).await;
            peer.acknowledge(second).await;
        });
        let written = written.unwrap();
        assert_eq!(
            (written.rejected.len(), written.through.is_empty()),
            (rejected, rejected == 0)
        );
    }
    tokio::time::sleep_until(target.due().unwrap()).await;
    assert!(target.write(&crate::Batch::default()).await.is_err());
}

#[tokio::test]
async fn a_record_with_qos_0_is_answered_by_a_centre_that_trusts_the_bridge() {
    let (listener, sink) = played("# out").await;
    let trust = Property::User(heronry_mqtt::relay::TRUSTED.into(), "trusted".into());
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, [trust]));
    let (mut target, mut records) = (target.unwrap(), batch([record(1, "t", "x")]));
    records.records[0].qos = 0;
    let (written, ()) = join!(target.write(&records), async {
        let Packet::Publish(publish) = peer.packet().await else {
            panic!()
        };
        let hop = Hop::all_in(&publish.properties).last().unwrap();
        assert_eq!((publish.qos, hop.after, hop.at), (QoS::AtLeastOnce, 0, 1));
        peer.send(Packet::PubAck(Ack::new(publish.id))).await;
    });
    assert_eq!(written.unwrap().through[&0], 1);
}

/// The hop with which the record of the time 10 crosses; `None` after a problem. The centre names one of `lasts` at each
/// connection, as that of the hops' first generation, and hangs up at the record on all connections but the last.
async fn hop_behind(lasts: &[u64], generation: u64, cluster: &Arc<Memory>) -> Option<Hop> {
    let (listener, sink) = played("# out").await;
    let (sink, mut hop) = (context(sink.settings, cluster), None);
    let centre = async {
        for (index, last) in lasts.iter().enumerate() {
            let crossed = Crossed {
                stream: 1,
                generation: 1,
                last: [(0, *last)].into(),
            };
            let mut peer =
                Peer::greeting(&listener, [Property::User(CROSSED.into(), crossed.to_string().into())]).await;
            if peer.socket.peek(&mut [0]).await.is_ok_and(|bytes| bytes > 0)
                && let Packet::Publish(publish) = peer.packet().await
                && index + 1 == lasts.len()
            {
                hop = Hop::all_in(&publish.properties).last();
                peer.send(Packet::PubAck(Ack::new(publish.id))).await;
            }
        }
    };
    let site = async {
        let mut target = open(Context { generation, ..sink }).await.unwrap();
        let mut records = batch([record(10, "t", "x")]);
        records.records[0].epoch = 77;
        target.write(&records).await
    };
    let (written, ()) = join!(site, centre);
    assert_eq!(written.is_ok(), hop.is_some());
    hop
}

/// A site that lacks the records of the times 5 and 20.
fn original(restores: Vec<u64>) -> Arc<Memory> {
    Arc::new(Memory {
        foreign: vec![5, 20],
        restores,
        ..Memory::default()
    })
}

#[tokio::test]
async fn a_record_behind_that_of_a_copy_crosses_under_a_new_generation() {
    for lasts in [&[20][..], &[1, 20], &[5]] {
        let site = original(Vec::new());
        assert_eq!(hop_behind(lasts, 1, &site).await, None);
        let hop = hop_behind(&[20], 1, &site).await.unwrap();
        assert!(hop.stream == 1 && hop.generation > 2, "{hop:?}");
        assert_eq!(hop_behind(&[20], 1, &site).await, Some(hop));
        // A seek ends the fork.
        assert_eq!(hop_behind(&[20], 2, &site).await.unwrap().generation, 2);
    }
}

#[tokio::test]
async fn a_site_that_has_the_last_record_keeps_its_generation_and_so_does_a_restored_one() {
    for (last, restores) in [(10, vec![]), (15, vec![]), (4, vec![]), (20, vec![30])] {
        let hop = hop_behind(&[last], 1, &original(restores)).await.unwrap();
        assert_eq!((hop.stream, hop.generation), (1, 1));
    }
}

#[tokio::test]
async fn a_hop_has_the_epoch_of_its_record() {
    assert_eq!(hop_behind(&[1], 1, &Arc::default()).await.unwrap().epoch, 77);
}

#[tokio::test]
async fn a_record_with_qos_0_can_show_that_the_other_broker_takes_any() {
    let (listener, sink) = played("# out").await;
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, []));
    let (mut target, mut records) = (target.unwrap(), batch((1..=2).map(|at| record(at, "t", "x"))));
    records.records[0].qos = 0;
    let (written, ()) = join!(target.write(&records), async {
        peer.packet().await;
        peer.acknowledge(Reason::NOT_AUTHORIZED).await;
        assert_eq!(peer.packet().await, Packet::PingReq);
        peer.send(Packet::PingResp).await;
        peer.acknowledge(Reason::SUCCESS).await;
    });
    let written = written.unwrap();
    assert_eq!((written.through[&0], written.rejected[0].id.at), (2, 2));
}

#[tokio::test]
async fn a_message_is_acknowledged_after_its_commit_and_in_order() {
    let ((listener, mut sink), cluster) = (played("# in").await, Arc::new(Slow(Semaphore::new(0))));
    sink.cluster = Arc::<Slow>::clone(&cluster);
    let (target, mut peer) = join!(open(sink), async {
        let mut peer = Peer::greeting(&listener, []).await;
        let Packet::Subscribe(request) = peer.packet().await else {
            panic!()
        };
        assert!(request.filters[0].1.no_local && request.filters[0].1.retain_as_published);
        let (id, reasons) = (request.id, vec![Reason::GRANTED_QOS_1]);
        peer.send(Packet::SubAck(SubAck {
            id,
            reasons,
            ..SubAck::default()
        }))
        .await;
        peer
    });
    idle_until(&mut *target.unwrap(), async {
        for id in [7, 3] {
            let (qos, topic) = (QoS::AtLeastOnce, "t".into());
            peer.send(Packet::Publish(Publish {
                qos,
                topic,
                id,
                ..Publish::default()
            }))
            .await;
        }
        // The answer to this shows that the bridge has read both.
        peer.send(Packet::PubRel(Ack::new(1))).await;
        assert_eq!(peer.packet().await, Packet::PubComp(Ack::new(1)));
        assert!(peer.packet().now_or_never().is_none());
        cluster.0.add_permits(1);
        for id in [7, 3] {
            assert_eq!(peer.packet().await, Packet::PubAck(Ack::new(id)));
        }
    })
    .await;
}

#[tokio::test]
async fn an_older_broker_gets_the_bit_for_bridges_if_it_takes_that() {
    for knows_bridges in [true, false] {
        let (listener, sink) = played("# out").await;
        let broker = async {
            let mut accepted = Vec::new();
            while accepted.len() < 2 {
                let mut peer = Peer::accept(&listener, Version::V3_1_1).await;
                let frame = peer.frame().await;
                let is_bridge = Dialect::of_connect(&frame).is_bridge;
                if Version::of_connect(&frame) == Some(Version::V5) {
                    let reason = Reason::UNSUPPORTED_PROTOCOL_VERSION;
                    peer.send(Packet::ConnAck(ConnAck {
                        reason,
                        ..ConnAck::default()
                    }))
                    .await;
                } else if knows_bridges || !is_bridge {
                    assert_eq!(is_bridge, knows_bridges);
                    peer.send(Packet::ConnAck(ConnAck::default())).await;
                    accepted.push(peer);
                }
            }
            accepted.pop().unwrap()
        };
        let (target, mut peer) = join!(open(sink), broker);
        let (mut target, records) = (target.unwrap(), batch([record(1, "t", "x")]));
        let (written, ()) = join!(target.write(&records), peer.acknowledge(Reason::SUCCESS));
        assert_eq!(written.unwrap().through[&0], 1);
    }
}

/// The times of the rejected records, and the topics that a broker has taken which hangs up at some.
///
/// A topic behind `|` is of the newest record, which is not in the batch.
async fn with_hang_ups(
    topics: &str,
    qos: u8,
    mut hangs_up: impl FnMut(&str) -> bool,
) -> Result<(Vec<u64>, String), Problem> {
    let ((listener, mut sink), mut taken) = (played("# out 1").await, std::collections::BTreeSet::new());
    let (topics, newest) = topics.split_once('|').unwrap_or((topics, ""));
    sink.cluster = Arc::new(Memory {
        newest: Mutex::new(Vec::from_iter(
            newest.split_terminator(' ').map(|topic| record(900, topic, "x")),
        )),
        ..Memory::default()
    });
    let broker = async {
        loop {
            let mut peer = Peer::greeting(&listener, []).await;
            while let Packet::Publish(publish) = peer.packet().await
                && !hangs_up(publish.topic.as_str())
            {
                taken.insert(publish.topic.as_str().to_owned());
                if publish.qos == QoS::AtLeastOnce {
                    peer.send(Packet::PubAck(Ack::new(publish.id))).await;
                }
            }
        }
    };
    let records = batch((1..).zip(topics.split(' ')).map(|(at, topic)| Record {
        qos,
        ..record(at, topic, "x")
    }));
    let written = tokio::select! {
        written = async { open(sink).await?.write(&records).await } => written?,
        () = broker => unreachable!(),
    };
    assert_eq!(written.through, records.through);
    Ok((
        written.rejected.iter().map(|it| it.id.at).collect(),
        taken.into_iter().collect(),
    ))
}

#[tokio::test]
async fn a_hang_up_is_a_records_fault_only_if_it_repeats_while_others_are_taken() {
    for qos in [0, 1] {
        let refused = with_hang_ups("a bad bad2 b bad c", qos, |topic| topic.starts_with("bad")).await;
        assert_eq!(refused, Ok((vec![2, 3, 5], "abc".to_owned())));
        let problem = with_hang_ups("a b c", qos, |_| true).await.unwrap_err();
        assert!(
            problem.0.contains("hangs up at the record 0000000000000001"),
            "{problem}"
        );
        for count in 1..=4 {
            let mut breaks = 0..count;
            let broken = with_hang_ups("a b c", qos, |_| breaks.next().is_some()).await;
            assert_eq!(broken, Ok((vec![], "abc".to_owned())));
        }
    }
}

#[tokio::test]
async fn many_records_that_end_the_connection_neither_hide_nor_multiply_a_good_one() {
    let rooms = with_hang_ups("1. 2. 3. 4. 5. 6. cellar 6.", 1, |topic| topic.ends_with('.')).await;
    assert_eq!(rooms, Ok((vec![1, 2, 3, 4, 5, 6, 8], "cellar".to_owned())));
    for (topics, expected) in [("bad bad bad bad good", 2), ("bad bad bad bad|good", 1)] {
        let mut good = 0;
        let refused = with_hang_ups(topics, 1, |topic| {
            good += u32::from(topic == "good");
            topic == "bad"
        });
        assert_eq!((refused.await.unwrap().0, good), (vec![1, 2, 3, 4], expected));
    }
}

#[tokio::test]
async fn a_record_that_is_refused_for_now_is_repeated_alone() {
    let (listener, mut sink) = played("# out").await;
    sink.cluster = Arc::new(Memory {
        has_failed: Mutex::new(true),
        ..Memory::default()
    });
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, []));
    let (mut target, records) = (target.unwrap(), batch((1..=9).map(|at| record(at, "t", "x"))));
    let (written, ()) = join!(target.write(&records), peer.acknowledge(Reason::QUOTA_EXCEEDED));
    assert!(written.unwrap_err().0.contains("a quota is used up"));
}

#[tokio::test]
async fn a_test_does_not_log_in_where_messages_may_wait() {
    let (listener, sink) = played("# both").await;
    crate::probe(sink).await.unwrap();
    assert_eq!(listener.accept().await.unwrap().0.read(&mut [0]).await.unwrap(), 0);
}

/// A mosquitto with a plain listener for all, and one with TLS and a password for the bridge.
struct Mosquitto {
    _server: Server,
    directory: TempDir,
    plain: SocketAddr,
    secure: SocketAddr,
    cluster: Arc<Memory>,
}

impl Mosquitto {
    fn start() -> Self {
        servers::install("mosquitto");
        servers::install("mosquitto-clients");
        let (directory, plain, secure) = (tempfile::tempdir().unwrap(), servers::address(), servers::address());
        servers::certify(secure, &directory.path().join("tls.pem"));
        let [first, second] = [plain, secure].map(|address| format!("listener {} {}", address.port(), address.ip()));
        let config = format!(
            "per_listener_settings true\nuser root\nlog_dest none\nmax_packet_size 2000\n{first}\nallow_anonymous true\n\
             {second}\ncertfile tls.pem\nkeyfile tls.pem\npassword_file users\n"
        );
        fs::write(directory.path().join("conf"), config).unwrap();
        let mut add_user = Command::new("mosquitto_passwd");
        add_user.args(["-c", "-b", "users", "site", "wherefore"]);
        assert!(add_user.current_dir(&directory).status().unwrap().success());
        let mut command = Command::new("/usr/sbin/mosquitto");
        command.args(["-c", "conf"]).current_dir(&directory);
        Self {
            _server: Server::start(&mut command).listening(secure),
            directory,
            plain,
            secure,
            cluster: Arc::default(),
        }
    }

    async fn open(&self, password: &str, bridge: Value) -> Result<Box<dyn Target>, Problem> {
        let (to, ca) = (
            format!("mqtts://site@{}", self.secure),
            self.directory.path().join("tls.pem"),
        );
        let json = json!({"to": to, "password": {"value": password}, "ca": {"file": ca}, "bridge": bridge});
        open(context(settings(json), &self.cluster)).await
    }

    /// What `mosquitto_pub` or `mosquitto_sub` prints.
    fn client(&self, line: &str) -> String {
        let (program, arguments) = line.split_once(' ').unwrap();
        let mut command = Command::new(format!("mosquitto_{program}"));
        command.args(["-h", &self.plain.ip().to_string(), "-p", &self.plain.port().to_string()]);
        String::from_utf8(command.args(arguments.split(' ')).output().unwrap().stdout).unwrap()
    }

    /// The next messages that the bridge has published in the cluster, as `TOPIC=PAYLOAD`, with `!` for RETAIN.
    async fn arrived(&self, target: &mut dyn Target, count: usize) -> Vec<String> {
        idle_until(target, async {
            while self.cluster.published.lock().unwrap().len() < count {
                sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        let published = std::mem::take(&mut *self.cluster.published.lock().unwrap());
        let text = |publish: &Publish| {
            let (payload, mark) = (publish.payload.escape_ascii(), if publish.retain { "!" } else { "" });
            format!("{}={payload}{mark}", publish.topic.as_str())
        };
        published.iter().map(text).collect()
    }
}

fn retained(at: u64, topic: &str, payload: &str) -> Record {
    Record {
        retain: true,
        ..record(at, topic, payload)
    }
}

#[tokio::test]
async fn real_mosquitto_and_the_bridge_exchange_retained_values_and_deletions_without_an_echo() {
    let mosquitto = Mosquitto::start();
    let problem = mosquitto.open("wrong", json!([])).await.err().unwrap();
    assert!(problem.0.starts_with("the other broker refuses the login"), "{problem}");
    mosquitto.client("pub -q 1 -r -t site/mode -m eco");
    let mut target = mosquitto
        .open("wherefore", json!(["# both 1 \"\" site/"]))
        .await
        .unwrap();
    assert_eq!(mosquitto.arrived(&mut *target, 1).await, ["mode=eco!"]);

    let volatile = Record {
        qos: 0,
        ..retained(3, "b", "2")
    };
    let large = record(4, "c", "x".repeat(2000));
    let records = batch([retained(1, "a", "1"), retained(2, "a", ""), volatile, large]);
    let rejected = target.write(&records).await.unwrap().rejected;
    assert!(
        rejected.len() == 1 && rejected[0].reason.ends_with("takes 2000"),
        "{rejected:?}"
    );
    assert_eq!(mosquitto.client("sub -v -t site/a -t site/b -C 1 -W 100"), "site/b 2\n");

    // An echo would have come first.
    mosquitto.client("pub -q 1 -r -n -t site/mode");
    assert_eq!(mosquitto.arrived(&mut *target, 1).await, ["mode=!"]);
}

#[tokio::test]
async fn real_mosquitto_keeps_messages_while_the_bridge_is_away() {
    let mosquitto = Mosquitto::start();
    drop(mosquitto.open("wherefore", json!(["a in", "b in"])).await.unwrap());
    mosquitto.client("pub -q 1 -t a -m 1 --repeat 100");
    let mut target = mosquitto.open("wherefore", json!(["a in"])).await.unwrap();
    assert_eq!(mosquitto.arrived(&mut *target, 100).await, ["a=1"; 100]);
}

#[tokio::test]
async fn real_mosquitto_retains_whether_the_bridge_is_connected() {
    let mosquitto = Mosquitto::start();
    let json = json!({"to": format!("mqtt://{}", mosquitto.plain), "state_topic": "links/7"});
    let (sink, state) = (
        context(settings(json), &mosquitto.cluster),
        "sub -t links/7 -C 1 -W 100",
    );
    let target = open(sink.clone()).await.unwrap();
    crate::probe(sink).await.unwrap();
    assert_eq!(mosquitto.client(state), "1\n");
    drop(target);
    let deadline = std::time::Instant::now() + PATIENCE;
    while mosquitto.client(state) != "0\n" {
        assert!(std::time::Instant::now() < deadline, "the will is not published");
    }
}

#[tokio::test]
async fn filters_go_in_eights_and_a_forgotten_session_is_reported() {
    let ((listener, mut sink), cluster) = (played("# in").await, Arc::<Memory>::default());
    sink.settings =
        settings(json!({"to": sink.settings.to, "bridge": Vec::from_iter((0..9).map(|n| format!("{n} in")))}));
    for lost in [0, 1] {
        let (target, _peer) = join!(open(context(sink.settings.clone(), &cluster)), async {
            let mut peer = Peer::greeting(&listener, []).await;
            for count in [8, 1] {
                let Packet::Subscribe(request) = peer.packet().await else {
                    panic!()
                };
                assert_eq!(request.filters.len(), count);
                let (id, reasons) = (request.id, vec![Reason::SUCCESS; count]);
                peer.send(Packet::SubAck(SubAck {
                    id,
                    reasons,
                    ..SubAck::default()
                }))
                .await;
            }
            peer
        });
        assert_eq!((target.err(), *cluster.lost_sessions.lock().unwrap()), (None, lost));
    }
}

/// The payloads that played brokers have taken.
#[derive(Default)]
struct Taken(Arc<Mutex<Vec<u64>>>);

impl Stand for Taken {
    async fn behave(&mut self, mode: Mode) -> Settings {
        let ((listener, sink), taken) = (played("# out 1").await, Arc::clone(&self.0));
        tokio::spawn(async move {
            let mut peer = Peer::greeting(&listener, [Property::ReceiveMaximum(1)]).await;
            while peer.socket.peek(&mut [0]).await.is_ok_and(|bytes| bytes > 0)
                && let Packet::Publish(publish) = peer.packet().await
            {
                let reason = match mode {
                    Mode::RefusesBad if publish.payload != BAD => {
                        taken
                            .lock()
                            .unwrap()
                            .push(serde_json::from_slice(&publish.payload).unwrap());
                        Reason::SUCCESS
                    }
                    Mode::RefusesBad | Mode::RefusesAll => Reason::NOT_AUTHORIZED,
                    Mode::Unavailable => Reason::QUOTA_EXCEEDED,
                };
                peer.send(Packet::PubAck(Ack {
                    reason,
                    ..Ack::new(publish.id)
                }))
                .await;
            }
        });
        sink.settings
    }

    async fn taken(&mut self) -> Vec<u64> {
        self.0.lock().unwrap().clone()
    }
}

#[tokio::test]
async fn it_passes_the_suite() {
    suite::run(Taken::default()).await;
}

#[tokio::test]
async fn a_right_that_is_lost_within_a_backlog_makes_no_dead_letters() {
    let (listener, sink) = played("# out").await;
    let (target, mut peer) = join!(open(sink), Peer::greeting(&listener, [Property::ReceiveMaximum(1)]));
    let (mut target, records) = (target.unwrap(), batch((1..=50).map(|at| record(at, "t", "x"))));
    let (written, ()) = join!(target.write(&records), async {
        for at in 1..=50 {
            peer.acknowledge(if at <= 5 {
                Reason::SUCCESS
            } else {
                Reason::NOT_AUTHORIZED
            })
            .await;
        }
    });
    let written = written.unwrap();
    assert_eq!((written.through[&0], written.rejected), (5, vec![]));
}
