//! What fleets bring along: MQTT 3.1, bridges, and clients that leave in untidy ways.

use std::{net::Shutdown, process::Child};

use heronry_mqtt::{Publish, QoS, Subscribe, SubscriptionOptions, Will};

use super::*;

fn connect(id: &str) -> Connect {
    Connect {
        client_id: id.into(),
        clean_start: true,
        username: Some("juliet".into()),
        password: Some("wherefore".into()),
        ..Connect::default()
    }
}

/// With the will `status dead`.
fn with_will(id: &str) -> Packet {
    let will = Will {
        topic: "status".into(),
        payload: "dead".into(),
        qos: QoS::AtLeastOnce,
        retain: true,
        ..Will::default()
    };
    Packet::Connect(Box::new(Connect {
        will: Some(will),
        ..connect(id)
    }))
}

fn publish(topic: &str, payload: &str, id: u16) -> Packet {
    Packet::Publish(Publish {
        topic: topic.into(),
        payload: payload.to_owned().into(),
        qos: QoS::AtLeastOnce,
        id,
        ..Publish::default()
    })
}

impl Raw {
    /// Sends packets in one write.
    fn packets(mut self, packets: &[Packet]) -> Self {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.encode(self.1, &mut bytes));
        self.send(&bytes);
        self
    }

    fn connected(place: &Place, connect: Packet) -> Self {
        let mut raw = Self::open(place, Version::V5).packets(&[connect]);
        assert_eq!(raw.reason(), Some(Reason::SUCCESS));
        raw
    }

    fn subscribed(self, filter: &str) -> Self {
        let mut raw = self.packets(&[Packet::Subscribe(Subscribe {
            id: 1,
            filters: vec![(filter.into(), SubscriptionOptions::default())],
            ..Subscribe::default()
        })]);
        assert!(matches!(raw.packet(), Some(Packet::SubAck(_))));
        raw
    }

    pub(super) fn watcher(place: &Place, filter: &str) -> Self {
        Self::connected(place, Packet::Connect(Box::new(connect("")))).subscribed(filter)
    }

    /// A subscriber at another broker.
    pub(super) fn watcher_at(place: &Place, port: u16, filter: &str) -> Self {
        let stream = TcpStream::connect((place.ip, port)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut raw = Self(stream, Version::V5).packets(&[Packet::Connect(Box::new(connect("local")))]);
        assert_eq!(raw.reason(), Some(Reason::SUCCESS));
        raw.subscribed(filter)
    }

    /// The payload of the next message.
    pub(super) fn payload(&mut self) -> String {
        loop {
            if let Packet::Publish(publish) = self.packet().expect("a message") {
                return String::from_utf8(publish.payload.into()).unwrap();
            }
        }
    }
}

/// Runs `mosquitto_pub` or `mosquitto_sub`, and returns what it has printed.
pub(super) fn mosquitto(place: &Place, line: &str) -> String {
    let mut words = line.split(' ');
    let mut command = Command::new(format!("mosquitto_{}", words.next().unwrap()));
    command.args(["-h", &place.ip.to_string(), "-u", "romeo", "-P", "wherefore"]);
    ended(command.args(words).output().unwrap()).ok().stdout
}

#[test]
fn a_reading_that_comes_again_under_another_identifier_is_one_record() {
    let (place, _broker) = start(place());
    place
        .run(&["stream", "add", "s", "--topics", "t", "--unique-by", "property.seq"])
        .ok();
    for seq in [1, 1, 2, 1] {
        mosquitto(
            &place,
            &format!("pub -V 5 -q 1 -t t -m on -D publish user-property seq {seq}"),
        );
    }
    let records = place.run(&["stream", "read", "s"]).ok().stdout;
    assert_eq!(records.lines().count(), 2, "{records}");
}

#[test]
fn mqtt_3_1_keeps_a_session_and_uses_every_qos() {
    let (place, _broker) = start(place());
    mosquitto(&place, "sub -V 31 -c -i old -q 2 -t t -E");
    for qos in 1..=2 {
        mosquitto(&place, &format!("pub -V 31 -q {qos} -t t -m {qos}"));
    }
    assert_eq!(mosquitto(&place, "sub -V 31 -c -i old -q 2 -t t -C 2 -W 60"), "1\n2\n");
    // MQTT 3.1 has no Session Present.
    let mut old = Raw::open(&place, Version::V3_1_1);
    old.send(b"\x10\x23\0\x06MQIsdp\x03\xc0\0\0\0\x03old\0\x05romeo\0\x09wherefore");
    assert_eq!(old.packet(), Some(Packet::ConnAck(Default::default())));

    let mut web = TcpStream::connect((place.ip, 8083)).unwrap();
    let handshake = "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: mqttv3.1\r\n\r\n";
    web.write_all(handshake.as_bytes()).unwrap();
    let head = BufReader::new(web).lines().map(|line| line.unwrap().to_lowercase());
    let head = Vec::from_iter(head.take_while(|line| !line.is_empty()));
    assert!(
        head.contains(&"sec-websocket-protocol: mqttv3.1".to_owned()),
        "{head:?}"
    );
}

pub(super) struct Site(pub(super) Child);

impl Drop for Site {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_mosquitto_bridges_in_both_directions_without_a_loop() {
    let (place, _broker) = start(place());
    let mut state = Raw::watcher(&place, "$SYS/broker/connection/+/state");
    let mut center = Raw::watcher(&place, "both");
    mosquitto(&place, "pub -q 1 -r -t cmd/mode -m eco");
    let (ip, file) = (place.ip, place.directory.path().join("site.conf"));
    let config = format!(
        "listener 1884 {ip}\nallow_anonymous true\nconnection up\naddress {ip}:1883\nremote_username juliet\n\
         remote_password wherefore\ntopic both both 1\ntopic cmd/# in 1\n"
    );
    fs::write(&file, config).unwrap();
    let site = Site(Command::new("/usr/sbin/mosquitto").arg("-c").arg(file).spawn().unwrap());
    assert_eq!(state.payload(), "1");
    // The bridge has subscribed when the retained value has come.
    assert_eq!(mosquitto(&place, "sub -p 1884 -t cmd/mode -C 1 -W 60"), "eco\n");
    let mut local = Raw::watcher_at(&place, 1884, "both");

    // An echo would come before the next message.
    for (port, payload) in [(1884, "up"), (1883, "down"), (1884, "again"), (1883, "last")] {
        mosquitto(&place, &format!("pub -p {port} -q 1 -t both -m {payload}"));
        assert_eq!([center.payload(), local.payload()], [payload; 2]);
    }
    mosquitto(&place, "pub -q 1 -r -t both -m kept");
    assert_eq!(local.payload(), "kept");
    assert_eq!(mosquitto(&place, "sub -p 1884 -t both -C 1 -W 60"), "kept\n");
    drop(site);
    assert_eq!(state.payload(), "0");
}

#[test]
fn a_connect_that_was_given_up_replaces_nobody_and_has_no_will() {
    let (place, broker) = start(place());
    let mut watcher = Raw::watcher(&place, "status");
    let live = Raw::connected(&place, with_will("lamp"));
    broker.signal("STOP");
    let abandoned = [
        vec![with_will("lamp")],
        vec![with_will("lamp"), publish("status", "stale", 1)],
        vec![with_will("other")],
    ]
    .map(|packets| Raw::open(&place, Version::V5).packets(&packets));
    abandoned
        .iter()
        .for_each(|raw| raw.0.shutdown(Shutdown::Write).unwrap());
    broker.signal("CONT");
    let reasons = abandoned.map(|mut raw| raw.reason());
    assert_eq!(reasons, [None, Some(Reason::SERVER_BUSY), None]);
    // A client's next message follows its will, if there is one.
    let _other = Raw::connected(&place, with_will("other")).packets(&[publish("status", "back", 1)]);
    assert_eq!(watcher.payload(), "back");
    let _live = live.packets(&[publish("status", "online", 1)]);
    assert_eq!(watcher.payload(), "online");
}

#[test]
fn a_client_that_does_not_wait_for_answers_has_all_its_packets_read() {
    let (place, _broker) = start(place());
    let mut watcher = Raw::watcher(&place, "status");
    let messages = (1..=300).map(|id| publish("status", &id.to_string(), id));
    let packets = [with_will("meter")].into_iter().chain(messages);
    let packets = Vec::from_iter(packets.chain([Packet::Disconnect(Default::default())]));
    drop(Raw::open(&place, Version::V5).packets(&packets));
    (1..=300).for_each(|id| assert_eq!(watcher.payload(), id.to_string()));
    let _again = Raw::connected(&place, with_will("meter")).packets(&[publish("status", "back", 1)]);
    assert_eq!(watcher.payload(), "back");
}

#[test]
fn a_restart_causes_no_will_of_a_client_that_is_back_in_time() {
    for (grace, status) in [("0s", "dead"), ("5m", "online")] {
        let (place, broker) = start(place().with(&[&format!("--set=gateway.mqtt.will_grace={grace}")]));
        mosquitto(&place, "pub -q 1 -r -t status -m online");
        let mut lamp = Raw::connected(&place, with_will("lamp"));
        broker.signal("TERM");
        assert_eq!(lamp.reason(), Some(Reason::SERVER_SHUTTING_DOWN));
        drop(lamp);
        broker.wait().ok();
        let _broker = place.start();
        let mut lamp = Raw::connected(&place, with_will("lamp")).subscribed("status");
        assert_eq!(lamp.payload(), status);
    }
}

#[test]
fn a_disconnect_that_crosses_a_stop_discards_the_will() {
    let (place, broker) = start(place().with(&["--set=gateway.mqtt.will_grace=1s"]));
    let [mut leaving, lost] = ["leaving", "lost"].map(|id| {
        let Packet::Connect(mut connect) = with_will(id) else {
            unreachable!()
        };
        connect.will.as_mut().unwrap().topic = format!("status/{id}").as_str().into();
        Raw::connected(&place, Packet::Connect(connect))
    });
    broker.signal("TERM");
    assert_eq!(leaving.reason(), Some(Reason::SERVER_SHUTTING_DOWN));
    drop(leaving.packets(&[Packet::Disconnect(heronry_mqtt::Outcome::default())]));
    broker.wait().ok();
    drop(lost);
    let _broker = place.start();
    // Both wills would be due at once.
    assert_eq!(Raw::watcher(&place, "status/lost").payload(), "dead");
    let mut watcher = Raw::watcher(&place, "status/leaving");
    mosquitto(&place, "pub -q 1 -t status/leaving -m back");
    assert_eq!(watcher.payload(), "back");
}
