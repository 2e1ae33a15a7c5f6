//! Instructions per operation, from the sender's bytes to the recipient's, counted by callgrind: no clock, no sockets,
//! no disk.
//!
//! The counts depend on compiler, processor and profile. `instructions.txt` has those of `make test`;
//! `make instructions` records them.

#![expect(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "runs valgrind around the broker"
)]

use std::fmt::Write as _;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use heronry_broker::link::streams::{Change, Request, Stream, Unique, What};
use heronry_broker::policy::{Action, PartyKind, PartyRow, PolicyRequest, PolicyRow, RuleRow, TopicsRow};
use heronry_broker::shard::{Account, Administer};
use heronry_broker::{link::Conn, tables::Table, testkit::Lone};
use heronry_mqtt::{Ack, Connect, Framer, Packet, Publish, QoS, Subscribe, SubscriptionOptions, Version};
use heronry_payload::{Definitions, SchemaSource, TopicFormat};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Mechanism, Password, ScramHash, ScramKeys};

const TEST: &str = "instructions_per_operation_do_not_grow";
const BASELINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/instructions.txt");

/// In the order of [`workload`].
const OPERATIONS: [&str; 7] = [
    "mqtt-qos0-five-topics",
    "mqtt-qos1-five-topics",
    "message",
    "publish",
    "mqtt-qos0",
    "mqtt-qos1",
    "mqtt-qos1-keep-0",
];

/// After these comes `mqtt-qos0` again, with 10 000 access rules of each shape: its name, and the rule with a
/// number. They may add a tenth.
const RULES: [Shape; 3] = [
    ("accounts", |number| {
        let name = ["juliet", "romeo"].get(number as usize).map(|name| (*name).to_owned());
        let name = name.unwrap_or_else(|| format!("device-{number}"));
        rule(PartyRow::new(PartyKind::Account, &name), false, "plant/#".to_owned())
    }),
    ("topics", |number| {
        let everybody = PartyRow::new(PartyKind::Everybody, "");
        let level = if number == 0 {
            "mqtt".to_owned()
        } else {
            number.to_string()
        };
        rule(everybody, number % 2 == 1, format!("plant/{level}/#"))
    }),
    ("placeholders", |number| {
        let filter = match number % 3 {
            _ if number == 0 => "plant/${client}".to_owned(),
            0 => format!("plant/${{attribute.a{number}}}/#"),
            1 => format!("p{number}-${{account}}/#"),
            _ => format!("closed/{number}/${{account}}"),
        };
        rule(PartyRow::new(PartyKind::Everybody, ""), number % 3 == 2, filter)
    }),
];

/// At the end the two with QoS 1 come again, four times. Each of these features may add so many per cent to them.
const FEATURE_ADDS_MAX: f64 = 15.0;
const FEATURE_COUNTS: usize = 8;

/// The last counts are those of the ticks which index a run of records by publisher, so many rounds of so many. For each record
/// that may be so many per cent of a recorded publish.
const INDEXED: (u32, u32) = (16, 1024);
const INDEX_ADDS_MAX: f64 = 10.0;

/// 200 bytes, and a schema that says something about each of their fields.
const STATE: &str = concat!(
    r#"{"device":"pump-0007-north-basin","time":"2027-01-01T12:00:00.000Z","seq":NNNN,"mode":"automatic","rpm":1450,"#,
    r#""pressure_bar":2.75,"temperature_celsius":41.5,"is_running":true,"firmware":"2.14.0-rc.12"}"#
);
const _: () = assert!(STATE.len() == 200);
const SCHEMA: &str = r#"{"type": "object", "required": ["device", "time", "seq", "rpm"], "additionalProperties": false,
  "properties": {
    "device": {"type": "string", "maxLength": 64}, "time": {"type": "string"}, "seq": {"type": "integer"},
    "mode": {"enum": ["off", "manual", "automatic"]}, "rpm": {"type": "integer", "minimum": 0, "maximum": 3000},
    "pressure_bar": {"type": "number", "minimum": 0}, "temperature_celsius": {"type": "number"},
    "is_running": {"type": "boolean"}, "firmware": {"type": "string"}}}"#;

type Shape = (&'static str, fn(u32) -> RuleRow);

/// Freed blocks stay in the thread's cache. Else glibc's work depends on the heap's layout, by 1 % from run to run.
const STEADY_MALLOC: &str = "glibc.malloc.tcache_count=65535:glibc.malloc.arena_max=1";

const REPETITIONS: u32 = 200;

/// A count may be 5 % above its baseline. Far below it, the baseline would guard nothing.
const TOLERATED: std::ops::Range<f64> = 0.75..1.05;

#[test]
fn instructions_per_operation_do_not_grow() {
    let mode = env::var("HERON_INSTRUCTIONS").unwrap_or_default();
    if mode == "workload" {
        return workload();
    }
    let (build, counts) = (build(), count());
    let mut measured = format!("{build}\n");
    for (operation, count) in OPERATIONS.iter().zip(&counts) {
        writeln!(measured, "{operation} {count:.0}").unwrap();
    }
    print!("{measured}");
    let plain = number_after("mqtt-qos0", &measured);
    let added = Vec::from_iter(
        counts[OPERATIONS.len()..][..RULES.len()]
            .iter()
            .map(|count| 100.0 * (count / plain - 1.0)),
    );
    for ((shape, ..), added) in RULES.iter().zip(&added) {
        println!("rules for 10 000 {shape} add {added:.1} % to mqtt-qos0");
    }
    assert!(added.iter().all(|added| *added <= 10.0), "rules add more than 10 %");
    check_features(
        &counts[OPERATIONS.len() - 2..],
        &counts[OPERATIONS.len() + RULES.len()..],
    );
    if mode == "record" {
        return fs::write(BASELINE, measured).unwrap();
    }
    let baseline = fs::read_to_string(BASELINE).unwrap();
    if baseline.lines().next() != Some(&build) {
        return eprintln!("not compared, the baseline is of another build:\n{baseline}");
    }
    for (operation, count) in OPERATIONS.iter().zip(counts) {
        let recorded = number_after(operation, &baseline);
        assert!(
            TOLERATED.contains(&(count / recorded)),
            "a {operation} takes {count:.0} instructions instead of {recorded}; if that is intended, run `make instructions`"
        );
    }
}

/// Compares the pairs of counts at the end, which are in the order of [`workload`].
fn check_features(plain: &[f64], counts: &[f64]) {
    let [recorded, unique, unchecked, checked] = [0, 2, 4, 6].map(|at| &counts[at..]);
    let indexing = counts[FEATURE_COUNTS..].iter().sum::<f64>() * f64::from(REPETITIONS);
    let added = 100.0 * indexing / f64::from(INDEXED.0 * INDEXED.1) / recorded[1];
    println!("the index by publisher adds {added:.2} % to a recorded mqtt-qos1-keep-0");
    assert!(added <= INDEX_ADDS_MAX, "the index adds more than {INDEX_ADDS_MAX} %");
    let mut most = 0.0_f64;
    for (feature, without, with) in [
        ("a stream", plain, recorded),
        ("unique_by", recorded, unique),
        ("a schema", unchecked, checked),
    ] {
        for (at, operation) in OPERATIONS[OPERATIONS.len() - 2..].iter().enumerate() {
            let added = 100.0 * (with[at] / without[at] - 1.0);
            println!("{feature} adds {added:.2} % to {operation}");
            most = most.max(added);
        }
    }
    assert!(
        most <= FEATURE_ADDS_MAX,
        "a feature adds more than {FEATURE_ADDS_MAX} %"
    );
}

/// Names what the counts depend on, besides the code.
fn build() -> String {
    let compiler = Command::new("rustc").arg("--version").output().expect("rustc runs");
    let compiler = String::from_utf8_lossy(&compiler.stdout);
    let profile = match (cfg!(debug_assertions), option_env!("CARGO_INCREMENTAL")) {
        (true, Some("0")) => "dev",
        (true, _) => "dev, incremental",
        (false, _) => "release",
    };
    format!("{}, {}, {profile}", compiler.trim(), env::consts::ARCH)
}

/// Runs [`workload`] under callgrind, which writes a file for each call of [`counted`].
fn count() -> Vec<f64> {
    let file = format!("{}/callgrind.{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let run = Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--toggle-collect=instructions::counted",
            "--dump-after=instructions::counted",
        ])
        .arg(format!("--callgrind-out-file={file}"))
        .arg(env::current_exe().expect("the test has a program"))
        .args(["--exact", TEST])
        .env("HERON_INSTRUCTIONS", "workload")
        .env("GLIBC_TUNABLES", STEADY_MALLOC)
        .output()
        .expect("valgrind is installed (tools/setup.sh tests)");
    assert!(run.status.success(), "{run:?}");
    let take = |path: &str| {
        let text = fs::read_to_string(path).expect("callgrind has written it");
        fs::remove_file(path).expect("it is ours");
        text
    };
    take(&file);
    let of_dump = |dump| number_after("totals:", &take(&format!("{file}.{dump}"))) / f64::from(REPETITIONS);
    (1..=OPERATIONS.len() + RULES.len() + FEATURE_COUNTS + INDEXED.0 as usize)
        .map(of_dump)
        .collect()
}

fn number_after(label: &str, text: &str) -> f64 {
    let number = text
        .lines()
        .find_map(|line| line.strip_prefix(label)?.trim().parse().ok());
    number.unwrap_or_else(|| panic!("no line has `{label}` and a number"))
}

fn workload() {
    count_five_topics();
    let mut broker = lone();
    let [juliet, romeo] = ["juliet", "romeo"].map(|name| log_in(&mut broker, name));
    broker.say(juliet, &pubsub("<create node='n'/>"));
    broker.say(romeo, &pubsub("<subscribe node='n' jid='romeo@example.org'/>"));
    let text = "21.5 ".repeat(20);
    let message = format!("<message to='romeo@example.org/r' type='chat' id='1'><body>{text}</body></message>");
    let publish = pubsub(&format!(
        "<publish node='n'><item><e xmlns='urn:example'>{text}</e></item></publish>"
    ));
    for stanza in [message, publish] {
        counted(&mut || drop(broker.say(juliet, &stanza)));
        assert_eq!(broker.heard(romeo).matches(&text).count(), REPETITIONS as usize);
    }
    let clients = ["juliet", "romeo"].map(|name| connect_mqtt(&mut broker, name));
    count_mqtt(&mut broker, clients, "plant/0", QoS::AtMostOnce, &text);
    count_qos_1(&mut broker, clients, &text, None);
    count_rules(&mut broker, clients, &text);
    count_stream(&text, None);
    let unique = Unique {
        by: "/seq".into(),
        within: 600,
    };
    count_stream(&format!("{:100}", r#"{"seq":NNNN}"#), Some(unique));
    let (mut broker, clients) = lone_with_clients();
    count_qos_1(&mut broker, clients, STATE, None);
    count_schema();
    count_index(&text);
}

/// Counts whole ticks, since a publish itself does nothing for the index.
fn count_index(text: &str) {
    let (mut broker, [client, _]) = lone_with_stream(None);
    apply(&mut broker, keeping_nothing());
    let publishes = encoded(&Packet::Publish(Publish {
        topic: "plant/2".into(),
        payload: text.to_owned().into(),
        ..Publish::default()
    }))
    .repeat(16);
    for _ in 0..INDEXED.0 {
        (0..INDEXED.1 / 16).for_each(|_| broker.write(client, &publishes));
        let mut left = Duration::from_millis(500);
        counted(&mut || broker.pass(std::mem::take(&mut left)));
    }
    let keys = broker.rows_of_shard();
    let index = keys.iter().filter(|key| Table::of_key(key) == Some(Table::StreamIndex));
    assert_eq!(index.count(), 512, "the rows of a run");
}

fn count_schema() {
    let (mut broker, clients) = lone_with_clients();
    let payloads = Some(Definitions {
        topics: vec![TopicFormat {
            filter: "plant/+".into(),
            format: "json".into(),
            schema: "state".into(),
            refuses: true,
        }],
        schemas: vec![SchemaSource::new("state", SCHEMA, "").expect("a schema")],
    });
    apply(
        &mut broker,
        PolicyRow {
            payloads: payloads.clone(),
            ..PolicyRow::default()
        },
    );
    count_qos_1(&mut broker, clients, STATE, payloads);
    let invalid = Publish {
        topic: "plant/2".into(),
        payload: "{}".into(),
        ..Publish::default()
    };
    broker.write(clients[0], &encoded(&Packet::Publish(invalid)));
    assert!(broker.read(clients[1]).is_empty(), "the schema is not in force");
}

fn lone_with_stream(unique: Option<Unique>) -> (Lone, [Conn; 2]) {
    let (mut broker, clients) = lone_with_clients();
    let stream = Stream {
        name: "plant".into(),
        topics: vec!["plant/#".into()],
        unique,
        ..Stream::default()
    };
    broker.administer(Administer::Streams(Box::new(Request {
        domain: "example.org".into(),
        what: Some(What::Change(Box::new(Change::PutStream(stream).into()))),
    })));
    (broker, clients)
}

fn count_stream(text: &str, unique: Option<Unique>) {
    let digests = unique.as_ref().map(|_| Table::StreamDigest);
    let (mut broker, clients) = lone_with_stream(unique);
    count_qos_1(&mut broker, clients, text, None);
    let keys = broker.rows_of_shard();
    for table in digests.into_iter().chain([Table::StreamRecord]) {
        let rows = keys.iter().filter(|key| Table::of_key(key) == Some(table));
        assert!(rows.count() >= 2 * REPETITIONS as usize);
    }
}

fn lone_with_clients() -> (Lone, [Conn; 2]) {
    let mut broker = lone();
    let clients = ["juliet", "romeo"].map(|name| {
        log_in(&mut broker, name);
        connect_mqtt(&mut broker, name)
    });
    (broker, clients)
}

fn lone() -> Lone {
    // With SCRAM on offer a login would derive keys for each hash, which is slow under valgrind.
    Lone::unchecked(|responder, _, _| responder.mechanisms = vec![Mechanism::Plain])
}

/// Counts a device that takes turns among five topics below its name, under a rule and with `keep = 0`.
fn count_five_topics() {
    let (mut broker, clients) = lone_with_clients();
    let below = |name, filter: &str| rule(PartyRow::new(PartyKind::Account, name), false, filter.to_owned());
    let rules = vec![below("juliet", "+/${account}/#"), below("romeo", "#")];
    apply(
        &mut broker,
        PolicyRow {
            rules,
            ..keeping_nothing()
        },
    );
    for qos in [QoS::AtMostOnce, QoS::AtLeastOnce] {
        count_mqtt(&mut broker, clients, "plant/juliet/+", qos, &"21.5 ".repeat(20));
    }
}

/// Counts QoS 1 to a topic with a history, and then with `keep = 0`.
fn count_qos_1(broker: &mut Lone, clients: [Conn; 2], text: &str, payloads: Option<Definitions>) {
    count_mqtt(broker, clients, "plant/1", QoS::AtLeastOnce, text);
    apply(
        broker,
        PolicyRow {
            payloads,
            ..keeping_nothing()
        },
    );
    count_mqtt(broker, clients, "plant/2", QoS::AtLeastOnce, text);
}

fn keeping_nothing() -> PolicyRow {
    let topics = TopicsRow {
        filter: "#".into(),
        keep: Some(0),
        expire_after_seconds: None,
    };
    PolicyRow::new("", vec![topics])
}

fn apply(broker: &mut Lone, policy: PolicyRow) {
    broker.administer(Administer::Policy(PolicyRequest {
        domain: "example.org".into(),
        policy: Some(policy),
        ..PolicyRequest::default()
    }));
}

fn count_rules(broker: &mut Lone, clients: [Conn; 2], text: &str) {
    for (shape, rule) in RULES {
        let policy = PolicyRow {
            rules: (0..10_000).map(rule).collect(),
            ..PolicyRow::new(shape, Vec::new())
        };
        apply(broker, policy);
        count_mqtt(broker, clients, "plant/mqtt", QoS::AtMostOnce, text);
    }
}

fn rule(who: PartyRow, denies: bool, filter: String) -> RuleRow {
    RuleRow {
        line: 1,
        denies,
        actions: vec![Action::Publish.into(), Action::Subscribe.into()],
        who: vec![who],
        topics: vec![filter],
        ..RuleRow::default()
    }
}

#[inline(never)]
fn counted(operation: &mut dyn FnMut()) {
    for _ in 0..REPETITIONS {
        operation();
    }
}

/// Counts a message to a persistent session, with both acknowledgements if it has QoS 1. A `+` in the topic stands
/// for five levels in turn, and `NNNN` in the text for a counter.
fn count_mqtt(broker: &mut Lone, [publisher, subscriber]: [Conn; 2], topic: &str, qos: QoS, text: &str) {
    let options = SubscriptionOptions {
        qos,
        ..SubscriptionOptions::default()
    };
    let subscribe = Subscribe {
        id: 1,
        filters: vec![(topic.into(), options)],
        ..Subscribe::default()
    };
    broker.write(subscriber, &encoded(&Packet::Subscribe(subscribe)));
    assert!(matches!(packet(broker, subscriber), Packet::SubAck(_)));
    let numbers = (1000..1005 + REPETITIONS).zip(["a", "b", "c", "d", "e"].iter().cycle());
    let publishes = numbers.map(|(number, level)| {
        encoded(&Packet::Publish(Publish {
            qos,
            id: 1,
            topic: topic.replace('+', level).into(),
            payload: text.replace("NNNN", &number.to_string()).into(),
            ..Publish::default()
        }))
    });
    let publishes = Vec::from_iter(publishes);
    let mut publishes = publishes.iter();
    let mut operation = || {
        broker.write(publisher, publishes.next().expect("one for each operation"));
        let Packet::Publish(message) = packet(broker, subscriber) else {
            panic!("no message");
        };
        if qos == QoS::AtLeastOnce {
            broker.write(subscriber, &encoded(&Packet::PubAck(Ack::new(message.id))));
            assert_eq!(packet(broker, publisher), Packet::PubAck(Ack::new(1)));
        }
    };
    // The first message makes its topic.
    (0..if topic.contains('+') { 5 } else { 1 }).for_each(|_| operation());
    counted(&mut operation);
}

fn connect_mqtt(broker: &mut Lone, name: &str) -> Conn {
    let connect = Connect {
        version: Version::V3_1_1,
        client_id: "mqtt".into(),
        username: Some(name.into()),
        password: Some("secret".into()),
        ..Connect::default()
    };
    let conn = broker.connect_mqtt();
    broker.write(conn, &encoded(&Packet::Connect(Box::new(connect))));
    assert!(matches!(packet(broker, conn), Packet::ConnAck(ack) if !ack.reason.is_error()));
    conn
}

fn encoded(packet: &Packet) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.encode(Version::V3_1_1, &mut bytes);
    bytes
}

/// The one packet that a client has got.
fn packet(broker: &mut Lone, conn: Conn) -> Packet {
    let bytes = broker.read(conn);
    let mut input = &bytes[..];
    let frame = Framer::default().next(&mut input, bytes.len()).expect("a frame");
    assert!(input.is_empty(), "more than one packet");
    Packet::decode(frame.expect("a packet"), Version::V3_1_1).expect("a proper packet")
}

fn pubsub(request: &str) -> String {
    let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>");
    format!("<iq id='q' type='set' to='pubsub.example.org'>{pubsub}</iq>")
}

fn log_in(broker: &mut Lone, name: &str) -> Conn {
    const OPEN: &str = "<stream:stream to='example.org' version='1.0' xmlns='jabber:client' \
                        xmlns:stream='http://etherx.jabber.org/streams'>";
    const BIND: &str = "<bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'><resource>r</resource></bind>";
    let password = Password::new("secret").expect("a password");
    broker.add(Account {
        jid: BareJid::new(Some(name), "example.org").expect("an address"),
        keys: vec![ScramKeys::derive(ScramHash::Sha1, &password, b"salt", 4096).expect("keys")],
    });
    let initial = BASE64.encode(format!("\0{name}\0secret"));
    let auth = format!("<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{initial}</auth>");
    broker
        .connect(&format!(
            "{OPEN}{auth}{OPEN}<iq id='b' type='set'>{BIND}</iq><presence/>"
        ))
        .0
}
