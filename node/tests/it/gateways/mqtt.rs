//! MQTT against real processes: mosquitto's clients, paho, MQTT.js and slixmpp, and raw packets for what they would not
//! send.

mod bridging;
mod browsing;
mod devices;
mod erasure;
mod events;
mod quotas;
mod sites;
mod things;
mod why_not;

use std::{
    fs,
    io::{BufRead as _, BufReader, Lines, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use heronry_mqtt::{Connect, Framer, Packet, Reason, Version};
use rcgen::{CertificateParams, KeyPair};

use crate::{
    certified::authority,
    fleet::{CORES, EDGES, Fleet, SHARDS, until},
    guide,
    interop::{modules, python},
    process::{Broker, PATIENCE, Place, ended},
};

const INTEROP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop");
const CERTIFICATE: &str = "tls/self-signed.pem";

/// A place with all four listeners.
pub(crate) fn place() -> Place {
    let mut place = Place::new();
    for (suffix, port) in [
        ("", 1883),
        ("_tls", 8883),
        ("_websocket", 8083),
        ("_websocket_tls", 8084),
    ] {
        place
            .flags
            .push(format!("--set=gateway.mqtt.listen{suffix}={}:{port}", place.ip));
    }
    place
}

pub(crate) fn add_users(place: &Place, users: &[&str]) {
    for user in users {
        place
            .run(&["user", "add", &format!("{user}@localhost"), "--password", "wherefore"])
            .ok();
    }
}

fn start(place: Place) -> (Place, Broker) {
    let broker = place.start();
    add_users(&place, &["juliet", "romeo"]);
    (place, broker)
}

fn script(interpreter: &str, name: &str, place: &Place) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(format!("{INTEROP}/gateways/{name}"));
    command.env("MQTT_HOST", place.ip.to_string());
    command.envs([("PYTHONPATH", INTEROP), ("PYTHONDONTWRITEBYTECODE", "1")]);
    command
}

/// Runs a script, and counts the checks that hold.
fn checks(script: &mut Command) -> usize {
    let said = ended(script.output().unwrap()).ok().stdout;
    said.lines().filter(|line| line.starts_with("ok ")).count()
}

/// A script that keeps MQTT messages flowing through the edges of a fleet; killed when dropped.
pub(crate) struct Flow(Child, Lines<BufReader<ChildStdout>>);

impl Flow {
    /// Starts a script with these accounts, which must exist.
    pub(crate) fn start(fleet: &Fleet, name: &str, users: &[&str]) -> Self {
        Self::between(fleet.edges(), name, users)
    }

    /// The same, with the publishers at one node and the subscribers at another or the same.
    pub(crate) fn between([from, to]: [&Place; EDGES], name: &str, users: &[&str]) -> Self {
        let mut load = script(&python(), name, from);
        load.arg(to.ip.to_string()).args(users);
        let mut load = load.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(load.stdout.take().unwrap()).lines();
        Self(load, answers)
    }

    /// Waits until every subscriber has got messages that are published after this call.
    pub(crate) fn goes_on(&mut self) {
        writeln!(self.0.stdin.as_mut().unwrap()).unwrap();
        assert_eq!(self.1.next().unwrap().unwrap(), "flowing");
    }

    /// Ends the load, and fails when the script misses a message.
    pub(crate) fn judge(mut self) {
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A connection that sends any bytes.
struct Raw(TcpStream, Version);

impl Raw {
    fn open(place: &Place, version: Version) -> Self {
        let stream = TcpStream::connect((place.ip, 1883)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Self(stream, version)
    }

    fn log_in(place: &Place, version: Version, user: &str, keep_alive: u16) -> Self {
        let connect = Connect {
            version,
            keep_alive,
            clean_start: true,
            username: Some(user.into()),
            password: Some("wherefore".into()),
            ..Connect::default()
        };
        let (mut raw, mut bytes) = (Self::open(place, version), Vec::new());
        Packet::Connect(Box::new(connect)).encode(version, &mut bytes);
        assert_eq!(raw.send(&bytes).reason(), Some(Reason::SUCCESS));
        raw
    }

    fn send(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.write_all(bytes).unwrap();
        self
    }

    /// The next packet; `None` when the broker has closed the connection.
    fn packet(&mut self) -> Option<Packet> {
        let (mut framer, mut byte) = (Framer::default(), [0]);
        while self.0.read(&mut byte).unwrap() == 1 {
            if let Some(frame) = framer.next(&mut &byte[..], usize::MAX).unwrap() {
                return Some(Packet::decode(frame, self.1).unwrap());
            }
        }
        None
    }

    fn reason(&mut self) -> Option<Reason> {
        self.packet().map(|packet| match packet {
            Packet::ConnAck(ack) => ack.reason,
            Packet::Disconnect(why) => why.reason,
            other => panic!("{other:?}"),
        })
    }
}

fn until_metric(place: &Place, line: &str) {
    until(line, || {
        let mut stream = TcpStream::connect((place.ip, 5280)).unwrap();
        write!(stream, "GET /metrics HTTP/1.0\r\nHost: {}:5280\r\n\r\n", place.ip).unwrap();
        BufReader::new(stream).lines().any(|said| said.unwrap() == line)
    });
}

#[test]
fn the_page_works_as_written() {
    guide::follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/connect/mqtt.md"));
}

#[test]
fn mosquitto_and_paho_consume_a_queue_as_its_page_says() {
    guide::follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/data/queues.md"));
}

#[test]
fn paho_uses_every_feature() {
    let (place, _broker) = start(place());
    assert_eq!(checks(&mut script(&python(), "mqtt_paho.py", &place)), 12);
}

/// Paho for Java is not a Debian package, so the tests of the edge replay its packets. With a JDK, and with
/// `org.eclipse.paho.client.mqttv3` and `org.eclipse.paho.mqttv5.client` 1.2.5 in `CLASSPATH`:
///
/// ```text
/// cargo nextest run -p heronry-node --run-ignored only paho_for_java
/// ```
#[test]
#[ignore = "needs Paho for Java in CLASSPATH"]
fn paho_for_java_works_with_both_versions() {
    for (program, count) in [("PahoMqtt3.java", 4), ("PahoMqtt5.java", 5)] {
        let (place, _broker) = start(place());
        assert_eq!(checks(&mut script("java", program, &place)), count, "{program}");
    }
}

#[test]
fn mqtt_js_uses_every_transport() {
    let (place, _broker) = start(place());
    let mut script = script("node", "mqtt.mjs", &place);
    assert_eq!(checks(script.arg(modules()).arg(place.data().join(CERTIFICATE))), 4);
    until_metric(&place, r#"heronry_mqtt_messages_total{direction="sent",qos="2"} 200"#);
    until_metric(&place, r#"heronry_mqtt_disconnects_total{cause="taken-over"} 4"#);
    until_metric(
        &place,
        r#"heronry_edge_connections_closed_total{protocol="mqtt",cause="taken-over"} 4"#,
    );
    until_metric(&place, "heronry_mqtt_connections 0");
}

#[test]
fn slixmpp_and_mqtt_clients_share_topics_and_messages() {
    let (place, _broker) = start(place());
    let mut script = script(&python(), "mqtt_xmpp.py", &place);
    script.args(["--host", &place.ip.to_string(), "--c2s=5222", "--c2s-tls=5223", "--ca"]);
    assert_eq!(checks(script.arg(place.data().join(CERTIFICATE))), 3);
}

#[test]
fn a_client_certificate_replaces_the_password() {
    let place = place().with(&["--set=tls.client_ca=ca.pem"]);
    let (authority, pem) = authority("ours");
    fs::write(place.directory.path().join("ca.pem"), pem).unwrap();
    let (place, _broker) = start(place);
    let publish = |name: &str, flags: &[&str]| {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new([name.to_owned()])
            .unwrap()
            .signed_by(&key, &authority);
        fs::write(
            place.data().join("client.pem"),
            certificate.unwrap().pem() + &key.serialize_pem(),
        )
        .unwrap();
        let mut command = Command::new("mosquitto_pub");
        command
            .args(["-h", &place.ip.to_string(), "--cafile", CERTIFICATE])
            .args(flags);
        // The broker's certificate does not name the address of this test.
        command.args("--insecure -p 8883 --cert client.pem --key client.pem -q 1 -t a -m b".split(' '));
        ended(command.current_dir(place.data()).output().unwrap())
    };
    publish("juliet.localhost", &[]).ok();
    publish("juliet.localhost", &["-u", "juliet"]).ok();
    place.run(&["user", "add", "lamp@localhost", "--no-password"]).ok();
    publish("lamp.localhost", &[]).ok();
    assert!(
        publish("juliet.localhost", &["-u", "romeo"])
            .stderr
            .contains("not authorised")
    );
    assert!(publish("nobody.localhost", &[]).stderr.contains("bad user name"));
}

#[test]
fn bad_input_gets_its_reason_code_and_disturbs_nobody() {
    let (place, _broker) = start(place());
    let mut bystander = Raw::log_in(&place, Version::V5, "juliet", 0);
    let cases: [(&[u8], Reason); 8] = [
        (b"\x30\x06\0\x03a/#\0", Reason::TOPIC_NAME_INVALID),
        (b"\x30\xff\xff\xff\x7f", Reason::PACKET_TOO_LARGE),
        (b"\x36\x00", Reason::MALFORMED_PACKET),
        (b"\x82\x08\0\x01\0\0\x02a#\0", Reason::TOPIC_FILTER_INVALID),
        (b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0", Reason::PROTOCOL_ERROR),
        (b"\x30\x06\0\0\x03\x23\0\x01", Reason::PROTOCOL_ERROR),
        (b"\x30\x06\0\0\x03\x23\0\xff", Reason::TOPIC_ALIAS_INVALID),
        (b"\xe0\x07\0\x05\x11\0\0\0\x01", Reason::PROTOCOL_ERROR),
    ];
    for (bytes, reason) in cases {
        let mut client = Raw::log_in(&place, Version::V5, "juliet", 0);
        assert_eq!(client.send(bytes).reason(), Some(reason), "{bytes:x?}");
        assert_eq!(client.packet(), None);
        assert_eq!(
            Raw::log_in(&place, Version::V3_1_1, "juliet", 0).send(bytes).packet(),
            None
        );
    }
    let first_packets: [(&[u8], _); 4] = [
        (b"GET / HTTP/1.1\r\n", None),
        (b"\x10\x09\0\x06MQIsdp\x02", Some(Reason::UNSUPPORTED_PROTOCOL_VERSION)),
        (b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0", Some(Reason::NOT_AUTHORIZED)),
        (
            b"\x10\x0c\0\x04MQTT\x04\x00\0\0\0\0",
            Some(Reason::CLIENT_IDENTIFIER_NOT_VALID),
        ),
    ];
    for (bytes, reason) in first_packets {
        assert_eq!(Raw::open(&place, Version::V3_1_1).send(bytes).reason(), reason);
    }
    assert_eq!(bystander.send(b"\xc0\0").packet(), Some(Packet::PingResp));
}

#[test]
fn a_client_is_told_why_the_broker_ends_its_connection() {
    let (place, broker) = start(place());
    let log_in = |user, keep_alive| Raw::log_in(&place, Version::V5, user, keep_alive);
    let (mut silent, mut romeo, mut juliet) = (log_in("juliet", 1), log_in("romeo", 0), log_in("juliet", 0));
    place
        .run(&["user", "passwd", "romeo@localhost", "--password", "therefore"])
        .ok();
    assert_eq!(romeo.reason(), Some(Reason::ADMINISTRATIVE_ACTION));
    assert_eq!(silent.reason(), Some(Reason::KEEP_ALIVE_TIMEOUT));
    broker.signal("TERM");
    assert_eq!(juliet.reason(), Some(Reason::SERVER_SHUTTING_DOWN));
    drop((silent, romeo, juliet));
    broker.wait().ok();

    let _broker = place.start();
    let mut banned = log_in("juliet", 0);
    place
        .run(&["ban", "add", &banned.0.local_addr().unwrap().ip().to_string()])
        .ok();
    assert_eq!(banned.reason(), Some(Reason::ADMINISTRATIVE_ACTION));
}

#[test]
fn cores_are_killed_under_load_and_no_message_is_lost_or_repeated() {
    let users = ["juliet", "romeo", "nurse", "tybalt"];
    let mut fleet = Fleet::start_at((0..CORES + EDGES).map(|_| place()).collect());
    add_users(&fleet.nodes[CORES].place, &users);
    let mut flow = Flow::start(&fleet, "mqtt_load.py", &users);
    flow.goes_on();
    for core in 0..CORES {
        fleet.leads(core);
        fleet.end(core, "KILL");
        flow.goes_on();
        if core + 1 < CORES {
            fleet.restart(core);
            fleet.holds(core, SHARDS);
            fleet.are_healthy(&[0, 1, 2]);
        }
    }
    flow.judge();
}

#[test]
fn node_red_takes_a_queue() {
    let (place, _broker) = start(place());
    place.run(&["stream", "add", "readings", "--topics", "devices/#"]).ok();
    for payload in ["230", "last"] {
        place.run(&["publish", "devices/7", payload]).ok();
    }
    let mut flow = script("node", "node_red.mjs", &place);
    flow.arg(modules())
        .arg(place.directory.path())
        .arg("$queue/readings/flow/#");
    assert_eq!(
        ended(flow.output().unwrap()).ok().stdout,
        "$queue/readings/flow/devices/7 230\n$queue/readings/flow/devices/7 last\n"
    );
}
