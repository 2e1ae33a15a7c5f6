//! One connection between a scripted client and a scripted shard, in virtual time.

use super::*;
use crate::{EdgeLimits, Shards};
use heronry_broker_engine::link::mqtt::{Action, Connected, Delivery, Done, FRAMES_MAX, Message};
use heronry_broker_engine::link::{ShardId, Term};
use heronry_mqtt::{Ack, Connect, Outcome, Property, Publish, Version};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::sasl::{CertifiedName, Credentials, Password, ScramHash, ScramKeys, UnknownUsers};
use heronry_xmpp::stream::ResponderConfig;

const CONN: Conn = Conn(0);
const SLOTS: std::ops::Range<u16> = 0..heronry_broker_engine::tables::SHARD_SLOTS;

struct Leader(Option<Term>);

impl Shards for Leader {
    fn leading(&self, _: u16) -> Option<(ShardId, Term)> {
        self.0.map(|term| (ShardId(0), term))
    }

    fn is_elsewhere(&self, _: u16) -> bool {
        true
    }
}

fn responder_of(domain: &str) -> ResponderConfig {
    ResponderConfig::new(vec![BareJid::parse(domain).unwrap()], UnknownUsers::new(&[], &[]))
}

struct Rig {
    connection: Connection,
    version: Version,
    leader: Leader,
    now: Duration,
    bytes: Vec<u8>,
    out: Vec<Output>,
}

impl Rig {
    /// A connection with the certificate of lamp@example.org.
    fn accepted(version: Version) -> Self {
        Self::accepted_by(responder_of("example.org"), version)
    }

    fn accepted_by(responder: ResponderConfig, version: Version) -> Self {
        let limits = Limits {
            backlog_bytes_max: 1000,
            keep_alive_max: 10,
            ..Limits::default()
        };
        Self::accepted_with(responder, limits, version)
    }

    fn accepted_with(mut responder: ResponderConfig, limits: Limits, version: Version) -> Self {
        responder.feature_level = Arc::new(heronry_broker_engine::levels::MQTT.into());
        let edge = Arc::new(crate::Config {
            responder: Arc::new(responder),
            limits: EdgeLimits::default(),
            location: None,
        });
        let tls = ChannelBindings::none().with_client(vec![CertifiedName::Host("lamp.example.org".into())]);
        Self {
            connection: Connection::mqtt(CONN, Arc::new(Config { edge, limits }), Some(tls), Duration::ZERO),
            version,
            leader: Leader(Some(Term::default())),
            now: Duration::ZERO,
            bytes: Vec::new(),
            out: Vec::new(),
        }
    }

    fn authenticated(version: Version, properties: &[Property]) -> Self {
        let mut rig = Self::accepted(version);
        rig.authenticate(properties);
        rig
    }

    fn authenticate(&mut self, properties: &[Property]) {
        self.authenticate_with(false, properties);
    }

    fn authenticate_with(&mut self, clean_start: bool, properties: &[Property]) {
        self.client_sends(&Packet::Connect(Box::new(Connect {
            version: self.version,
            clean_start,
            client_id: "c".into(),
            properties: properties.iter().cloned().collect(),
            ..Connect::default()
        })));
        let credentials = Box::new(Credentials::Keys {
            keys: ScramKeys::generate(ScramHash::Sha1, &Password::new("unused").unwrap(), &mut Seeded(1)),
            version: 1,
            hashes: Box::default(),
        });
        self.step(|connection, io| {
            connection.from_shard(
                ToEdge::Credentials {
                    conn: CONN,
                    credentials,
                },
                io,
            );
        });
        assert_eq!(self.shard_gets(), ["connect"]);
    }

    fn connected(version: Version, properties: &[Property]) -> Self {
        let mut rig = Self::authenticated(version, properties);
        rig.shard_sends(Notice::Connected(Connected::default()));
        assert!(matches!(&rig.client_gets()[..], [Packet::ConnAck(ack)] if ack.reason == Reason::SUCCESS));
        rig
    }

    fn step(&mut self, step: impl FnOnce(&mut Connection, &mut Io<'_>)) {
        let mut io = Io {
            shards: &self.leader,
            elapsed: self.now,
            random: &mut Seeded(1),
            bytes: &mut self.bytes,
            taken: 0,
            out: &mut self.out,
        };
        step(&mut self.connection, &mut io);
        self.connection.flush(&mut io);
    }

    fn client_sends(&mut self, packet: &Packet) {
        let mut bytes = Vec::new();
        packet.encode(self.version, &mut bytes);
        assert!(self.connection.wants_frames());
        self.connection.record_activity(self.now);
        self.step(|connection, io| assert!(connection.mqtt_input(&mut &bytes[..], io).is_some()));
    }

    fn client_gets(&mut self) -> Vec<Packet> {
        let bytes = std::mem::take(&mut self.bytes);
        let mut input = &bytes[..];
        let frames = std::iter::from_fn(|| Framer::default().next(&mut input, usize::MAX).unwrap());
        frames
            .map(|frame| Packet::decode(frame, self.version).unwrap())
            .collect()
    }

    fn ending(&mut self) -> Option<Reason> {
        match self.client_gets().pop()? {
            Packet::Disconnect(why) => Some(why.reason),
            Packet::ConnAck(ack) => Some(ack.reason),
            _ => None,
        }
    }

    fn shard_sends(&mut self, notice: Notice) {
        let notice = Box::new(notice);
        self.step(|connection, io| connection.from_shard(ToEdge::Mqtt { conn: CONN, notice }, io));
    }

    fn shard_gets(&mut self) -> Vec<String> {
        let describe = |output| {
            let Output::Shard {
                message: ToShard::Mqtt { request, .. },
                ..
            } = output
            else {
                return None;
            };
            Some(match request.action? {
                Action::Connect(_) => "connect".to_owned(),
                Action::Publish(_) if request.repeat => format!("repeat {}", request.frame),
                Action::Publish(_) => format!("publish {}", request.frame),
                Action::Acknowledged(done) => format!("acknowledged {:?}", done.seqs),
                Action::Disconnect(end) => format!("disconnect, will: {}", !end.discard_will),
                other => format!("{other:?}"),
            })
        };
        self.out.drain(..).filter_map(describe).collect()
    }

    fn new_leader(&mut self) -> Vec<String> {
        self.out.clear();
        assert!(matches!(self.connection.attach(&SLOTS), Attach::Asking(CONN)));
        self.leader = Leader(Some(Term::default()));
        self.step(|connection, io| connection.leading(&SLOTS, io));
        self.shard_gets()
    }

    fn at_second(&mut self, second: u64) -> &mut Self {
        self.now = Duration::from_secs(second);
        self.step(Connection::tick);
        self
    }
}

fn publish(qos: QoS, id: u16) -> Packet {
    Packet::Publish(Publish {
        qos,
        id,
        topic: "t".into(),
        ..Publish::default()
    })
}

fn done(frame: u64, reason: Reason) -> Notice {
    Notice::Done(Done {
        explanation: None,
        frame,
        reasons: vec![reason.0],
    })
}

/// Delivery `seq`, with the same packet identifier. Without a QoS it is a PUBREL.
fn delivery(seq: u32, qos: Option<u32>, bytes: usize) -> Notice {
    let message = qos.map(|qos| Message {
        topic: "t".into(),
        qos,
        payload: vec![0; bytes].into(),
        ..Message::default()
    });
    Notice::Deliver(Delivery {
        seq: seq.into(),
        id: seq,
        message,
        ..Delivery::default()
    })
}

#[test]
fn many_filters_go_in_parts_and_one_answer_names_the_limit() {
    let text = "the session has too many subscriptions (limits.mqtt.subscriptions_max)";
    for (asked, expected) in [
        (None, Some(Property::ReasonString(text.into()))),
        (Some(Property::RequestProblemInformation(false)), None),
        (Some(Property::MaximumPacketSize(620)), None),
    ] {
        let mut rig = Rig::connected(Version::V5, asked.as_slice());
        rig.client_sends(&Packet::Subscribe(heronry_mqtt::Subscribe {
            id: 7,
            properties: heronry_mqtt::Properties::default(),
            filters: vec![("t".into(), heronry_mqtt::SubscriptionOptions::default()); 600],
        }));
        assert_eq!(rig.shard_gets().len(), 3);
        let parts = [vec![0; 256], vec![Reason::QUOTA_EXCEEDED.0; 256], vec![1; 88]];
        // A new leader answers the first part again.
        for frame in [1, 1, 2, 3] {
            assert_eq!(rig.client_gets(), []);
            let reasons = parts[frame as usize - 1].clone();
            rig.shard_sends(Notice::Done(Done {
                frame,
                reasons,
                explanation: None,
            }));
        }
        let answer = heronry_mqtt::SubAck {
            id: 7,
            properties: expected.into_iter().collect(),
            reasons: parts.concat().into_iter().map(Reason).collect(),
        };
        assert_eq!(rig.client_gets(), [Packet::SubAck(answer)]);
    }
}

#[test]
fn an_idle_connection_is_small() {
    assert!(size_of::<Client>() <= 168, "{}", size_of::<Client>());
}

#[test]
fn a_certificate_logs_in_only_its_own_account() {
    let mut rig = Rig::accepted(Version::V5);
    rig.client_sends(&Packet::Connect(Box::new(Connect {
        username: Some("door".into()),
        ..Connect::default()
    })));
    assert_eq!(rig.ending(), Some(Reason::NOT_AUTHORIZED));
}

#[test]
fn a_login_ends_when_the_client_or_the_shard_is_silent() {
    let mut rig = Rig::accepted(Version::V5);
    assert!(!rig.at_second(9).connection.is_over());
    assert!(rig.at_second(10).connection.is_over());

    let mut rig = Rig::accepted(Version::V5);
    rig.client_sends(&Packet::Connect(Box::default()));
    assert_eq!(rig.at_second(5).ending(), Some(Reason::SERVER_UNAVAILABLE));
}

#[test]
fn a_login_that_has_waited_for_credit_has_the_whole_time_for_its_answer() {
    let mut rig = Rig::accepted(Version::V5);
    rig.client_sends(&Packet::Connect(Box::default()));
    rig.out.clear();
    rig.now = Duration::from_secs(60);
    rig.step(Connection::ask_anew);
    let [Output::Shard { message, .. }] = &rig.out[..] else {
        panic!("{:?}", rig.out)
    };
    assert!(matches!(message, ToShard::Credentials { .. }));
    assert!(!rig.at_second(64).connection.is_over());
    assert_eq!(rig.at_second(65).ending(), Some(Reason::SERVER_UNAVAILABLE));
}

#[test]
fn a_session_that_comes_too_late_is_given_back_without_a_will() {
    let mut rig = Rig::authenticated(Version::V5, &[]);
    rig.step(Connection::closed);
    assert_eq!(rig.new_leader(), ["connect", "disconnect, will: false"]);
    rig.shard_sends(Notice::Connected(Connected::default()));
    rig.shard_sends(Notice::Closed(0));
    assert!(rig.connection.is_over() && rig.bytes.is_empty());
}

#[test]
fn only_a_client_that_still_waits_takes_a_session_over() {
    let mut rig = Rig::authenticated(Version::V5, &[]);
    rig.shard_sends(Notice::InUse(()));
    assert_eq!(rig.shard_gets(), ["connect"]);

    let mut rig = Rig::authenticated(Version::V5, &[]);
    rig.connection.mqtt_hung_up();
    rig.shard_sends(Notice::InUse(()));
    assert_eq!(rig.shard_gets(), ["disconnect, will: false"]);
    assert_eq!(rig.ending(), Some(Reason::SERVER_BUSY));
}

#[test]
fn only_a_client_without_keep_alive_is_probed_by_tcp() {
    // The rig gives clients of MQTT 5 a keep-alive.
    assert!(!Rig::connected(Version::V5, &[]).connection.needs_tcp_keepalive());
    assert!(Rig::connected(Version::V3_1_1, &[]).connection.needs_tcp_keepalive());
}

#[test]
fn a_new_leader_gets_what_is_unanswered_but_no_qos_0_twice() {
    let mut rig = Rig::connected(Version::V5, &[]);
    rig.client_sends(&publish(QoS::AtLeastOnce, 7));
    rig.client_sends(&publish(QoS::ExactlyOnce, 8));
    rig.client_sends(&publish(QoS::AtMostOnce, 0));
    assert_eq!(rig.client_gets(), []);
    rig.shard_sends(done(1, Reason::SUCCESS));
    assert_eq!(rig.client_gets(), [Packet::PubAck(Ack::new(7))]);

    rig.leader = Leader(None);
    rig.client_sends(&publish(QoS::AtMostOnce, 0));
    assert_eq!(rig.new_leader(), ["Resume(0)", "repeat 2", "publish 3"]);
    rig.client_sends(&Packet::Disconnect(Outcome::default()));
    rig.step(Connection::closed);
    assert_eq!(rig.new_leader(), ["Resume(0)", "repeat 2", "disconnect, will: false"]);
}

#[test]
fn a_repeated_qos_2_delivery_is_answered_by_the_edge_at_every_step() {
    let mut rig = Rig::connected(Version::V5, &[]);
    let (message, release) = (|| delivery(5, Some(2), 0), || delivery(5, None, 0));
    rig.shard_sends(message());
    rig.shard_sends(message());
    rig.client_sends(&Packet::PubRec(Ack::new(5)));
    rig.shard_sends(message());
    assert_eq!(rig.client_gets(), [publish(QoS::ExactlyOnce, 5)]);
    assert_eq!(rig.shard_gets(), ["Received(5)"; 2]);

    rig.shard_sends(release());
    rig.shard_sends(release());
    rig.client_sends(&Packet::PubComp(Ack::new(5)));
    rig.shard_sends(release());
    assert_eq!(rig.client_gets(), [Packet::PubRel(Ack::new(5))]);
    assert_eq!(rig.shard_gets(), ["acknowledged [5]"; 2]);
}

#[test]
fn a_new_leader_hears_pubrecs_in_their_order() {
    let mut rig = Rig::connected(Version::V5, &[]);
    let deliver = |rig: &mut Rig| (1..=3).for_each(|seq| rig.shard_sends(delivery(seq, Some(2), 0)));
    deliver(&mut rig);
    rig.client_sends(&Packet::PubRec(Ack::new(1)));
    assert_eq!(rig.new_leader(), ["Resume(3)"]);
    rig.client_sends(&Packet::PubRec(Ack::new(2)));
    deliver(&mut rig);
    rig.client_sends(&Packet::PubRec(Ack::new(3)));
    assert_eq!(rig.shard_gets(), ["Received(1)", "Received(2)", "Received(3)"]);
}

#[test]
fn a_refused_publish_is_never_acknowledged_as_done() {
    let reason = Reason::NOT_AUTHORIZED;
    let refusal = Packet::PubAck(Ack { reason, ..Ack::new(1) });
    for (version, answer) in [(Version::V5, Some(refusal)), (Version::V3_1_1, None)] {
        let mut rig = Rig::connected(version, &[]);
        rig.client_sends(&publish(QoS::AtLeastOnce, 1));
        rig.shard_sends(done(1, reason));
        assert_eq!(rig.connection.is_bound(), answer.is_some());
        assert_eq!(rig.client_gets().pop(), answer);
    }
}

#[test]
fn backpressure_covers_qos_0_and_does_not_count_as_silence() {
    let mut rig = Rig::connected(Version::V5, &[]);
    for _ in 0..FRAMES_MAX {
        rig.client_sends(&publish(QoS::AtMostOnce, 0));
    }
    assert!(!rig.connection.wants_frames());
    rig.at_second(20).shard_sends(done(1, Reason::SUCCESS));
    assert!(rig.at_second(34).connection.wants_frames());
    rig.out.clear();
    assert_eq!(rig.at_second(35).ending(), Some(Reason::KEEP_ALIVE_TIMEOUT));
    assert_eq!(rig.shard_gets(), ["disconnect, will: true"]);
}

#[test]
fn a_slow_client_loses_only_qos_0_and_paces_retained_messages() {
    let mut rig = Rig::connected(Version::V5, &[]);
    for _ in 0..5 {
        rig.shard_sends(delivery(0, Some(0), 600));
    }
    rig.shard_sends(delivery(1, Some(1), 0));
    rig.shard_sends(Notice::Flush(()));
    let end = rig.bytes.len() as u64;
    rig.step(|connection, io| connection.written(end - 1, io));
    assert!(rig.shard_gets().is_empty());
    rig.step(|connection, io| connection.written(end, io));
    assert_eq!(rig.shard_gets(), ["Flushed(())"]);
    assert_eq!(rig.client_gets()[2..], [publish(QoS::AtLeastOnce, 1)]);
}

#[test]
fn a_message_above_the_clients_limit_is_skipped_and_takes_no_alias() {
    let mut rig = Rig::connected(
        Version::V5,
        &[Property::MaximumPacketSize(100), Property::TopicAliasMaximum(1)],
    );
    for (seq, bytes) in [(1, 93), (2, 92), (3, 0), (4, 0)] {
        rig.shard_sends(delivery(seq, Some(1), bytes));
    }
    assert_eq!(rig.shard_gets(), ["acknowledged [1]"]);
    let seen = rig.client_gets().into_iter().map(|packet| match packet {
        Packet::Publish(publish) => format!("{:?} {:?}", publish.topic, publish.properties),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [r#""t" []"#, r#""t" [TopicAlias(1)]"#, r#""" [TopicAlias(1)]"#]
    );
}

#[test]
fn a_client_of_a_domain_that_may_still_come_is_told_to_try_later() {
    for (served, name, refusal) in [
        ("other.example", None, Reason::NOT_AUTHORIZED),
        (
            "example.org",
            Some("lamp@other.example"),
            Reason::BAD_USER_NAME_OR_PASSWORD,
        ),
    ] {
        for (is_incomplete, reason) in [(false, refusal), (true, Reason::SERVER_UNAVAILABLE)] {
            let responder = responder_of(served);
            responder.added_domains.set_incomplete(is_incomplete);
            let mut rig = Rig::accepted_by(responder, Version::V5);
            rig.client_sends(&Packet::Connect(Box::new(Connect {
                version: Version::V5,
                client_id: "c".into(),
                username: name.map(Into::into),
                ..Connect::default()
            })));
            assert_eq!(rig.ending(), Some(reason), "{name:?} at {served}");
        }
    }
}

#[test]
fn connack_has_no_default_and_no_number_that_paho_for_java_reads_as_negative() {
    for (topic_aliases_max, expected) in [
        (0, "[MaximumPacketSize(1000)]"),
        (32, "[MaximumPacketSize(1000), TopicAliasMaximum(32)]"),
        (u16::MAX, "[MaximumPacketSize(1000), TopicAliasMaximum(32767)]"),
    ] {
        let limits = Limits {
            topic_aliases_max,
            packet_bytes_max: 1000,
            ..Limits::default()
        };
        let mut rig = Rig::accepted_with(responder_of("example.org"), limits, Version::V5);
        rig.authenticate_with(true, &[]);
        rig.shard_sends(Notice::Connected(Connected::default()));
        let Some(Packet::ConnAck(ack)) = rig.client_gets().pop() else {
            panic!("no CONNACK");
        };
        assert_eq!(format!("{:?}", ack.properties), expected);
    }
}

#[test]
fn a_session_that_may_be_resumed_is_offered_aliases_only_on_request() {
    let (lasting, asking) = (Property::SessionExpiry(60), Property::TopicAliasMaximum(1));
    for (clean_start, properties, persistent_aliases, is_offered) in [
        (true, vec![], false, true),
        (false, vec![], false, false),
        (true, vec![lasting.clone()], false, false),
        (false, vec![lasting.clone(), asking], false, true),
        (false, vec![lasting], true, true),
    ] {
        let limits = Limits {
            persistent_aliases,
            ..Limits::default()
        };
        let mut rig = Rig::accepted_with(responder_of("example.org"), limits, Version::V5);
        rig.authenticate_with(clean_start, &properties);
        rig.shard_sends(Notice::Connected(Connected::default()));
        let Some(Packet::ConnAck(ack)) = rig.client_gets().pop() else {
            panic!("no CONNACK");
        };
        let has_offer = ack.properties.iter().any(|it| it == Property::TopicAliasMaximum(32));
        assert_eq!(has_offer, is_offered, "{clean_start} {properties:?}");
    }
}

#[test]
fn a_resent_publish_with_a_stale_alias_is_refused_and_the_connection_stays() {
    // The topic that the shard gets, or the client's answer.
    let outcome = |rig: &mut Rig, qos, dup, topic: &str| {
        rig.client_sends(&Packet::Publish(Publish {
            qos,
            dup,
            id: 7,
            topic: topic.into(),
            properties: [Property::TopicAlias(1)].into_iter().collect(),
            ..Publish::default()
        }));
        let outputs = Vec::from_iter(rig.out.drain(..));
        let is_reported = outputs.iter().any(|it| matches!(it, Output::Incident(_)));
        let published = outputs.into_iter().find_map(|output| match output {
            Output::Shard {
                message: ToShard::Mqtt { request, .. },
                ..
            } => request.action,
            _ => None,
        });
        match (published, &rig.client_gets()[..]) {
            (Some(Action::Publish(publish)), []) => publish.message.topic,
            (None, [Packet::PubAck(ack)]) if is_reported => format!("PUBACK {:#x}", ack.reason.0),
            (None, [Packet::PubRec(ack)]) if is_reported => format!("PUBREC {:#x}", ack.reason.0),
            other => panic!("{other:?}"),
        }
    };
    // What Paho for Java sends after a reconnect: its backlog, of several connections, and then new publishes.
    let mut rig = Rig::connected(Version::V5, &[Property::SessionExpiry(60)]);
    for (qos, dup, topic, expected) in [
        (QoS::AtLeastOnce, true, "", "PUBACK 0x80"),
        (QoS::ExactlyOnce, true, "", "PUBREC 0x80"),
        (QoS::AtLeastOnce, true, "a", "a"),
        (QoS::AtLeastOnce, true, "", "PUBACK 0x80"),
        (QoS::AtLeastOnce, false, "", "a"),
        (QoS::AtLeastOnce, false, "b", "b"),
        (QoS::AtLeastOnce, true, "", "b"),
    ] {
        assert_eq!(outcome(&mut rig, qos, dup, topic), expected);
    }
    // A client that was offered aliases may set them again in its backlog.
    let asking = [Property::SessionExpiry(60), Property::TopicAliasMaximum(1)];
    let mut rig = Rig::connected(Version::V5, &asking);
    let seen = ["", "a", ""].map(|topic| outcome(&mut rig, QoS::AtLeastOnce, true, topic));
    assert_eq!(seen, ["PUBACK 0x80", "a", "a"]);
}

#[test]
fn every_disconnect_has_a_reason_string() {
    let has_text = |rig: &mut Rig| {
        let Some(Packet::Disconnect(why)) = rig.client_gets().pop() else {
            panic!("no DISCONNECT");
        };
        matches!(why.properties.iter().next(), Some(Property::ReasonString(text)) if !text.is_empty())
    };
    for code in 0x80..=0xA2 {
        let mut rig = Rig::connected(Version::V5, &[Property::RequestProblemInformation(false)]);
        rig.shard_sends(Notice::Closed(code));
        assert!(has_text(&mut rig), "{code:#x}");
    }
    let mut rig = Rig::connected(Version::V5, &[]);
    rig.step(|connection, io| connection.fail(StreamCondition::SystemShutdown.into(), io));
    assert!(has_text(&mut rig));
}

#[test]
fn a_reason_string_above_the_clients_limit_is_emptied_or_left_out() {
    for (bytes_max, expected) in [(30, &b"\xe0\x05\x8e\x03\x1f\0\0"[..]), (6, b"\xe0\x01\x8e")] {
        let mut rig = Rig::connected(Version::V5, &[Property::MaximumPacketSize(bytes_max)]);
        rig.shard_sends(Notice::Closed(Reason::SESSION_TAKEN_OVER.0.into()));
        assert_eq!(rig.bytes, expected);
    }
}

#[test]
fn the_incident_of_a_disconnect_has_the_offending_value() {
    let detail = |rig: Rig| {
        let incident = rig.out.into_iter().find_map(|output| match output {
            Output::Incident(incident) => Some(incident),
            _ => None,
        });
        incident.unwrap().detail
    };
    let publish = |topic: &str, properties: &[Property]| {
        Packet::Publish(Publish {
            topic: topic.into(),
            properties: properties.iter().cloned().collect(),
            ..Publish::default()
        })
    };
    let subscribe = Packet::Subscribe(heronry_mqtt::Subscribe {
        id: 1,
        filters: vec![("a/#/b".into(), heronry_mqtt::SubscriptionOptions::default())],
        ..heronry_mqtt::Subscribe::default()
    });
    for (packet, value) in [
        (publish("t/+/bad", &[]), "wildcard: \"t/+/bad\""),
        (subscribe, "invalid: \"a/#/b\""),
        (publish("t", &[Property::TopicAlias(999)]), "alias 999 of at most 32"),
        (
            publish("", &[Property::TopicAlias(7)]),
            "not set: alias 7 of at most 32",
        ),
    ] {
        let mut rig = Rig::connected(Version::V5, &[]);
        rig.client_sends(&packet);
        let detail = detail(rig);
        assert!(detail.ends_with(value), "{detail}");
    }
    let mut rig = Rig::connected(Version::V5, &[]);
    rig.now = Duration::from_secs(16);
    rig.step(Connection::tick);
    assert_eq!(&*detail(rig), "nothing came within the keep-alive: 10 s");
}
