//! Connection events and the states of devices: their reasons, their order while nodes fail, and who may read them.

use std::collections::BTreeMap;

use super::stream;
use crate::mqtt::faults::{leader_fails, node_dies, take_steps};
use crate::mqtt::rules::{apply, apply_row, insist};
use crate::mqtt::{desk, lasting, message, options, retained, world_of};
use crate::operations::restored;
use crate::world::World;
use heronry_broker::edge::mqtt::Anonymous;
use heronry_broker::link::mqtt::{ANONYMOUS, Message};
use heronry_broker::link::streams::{Change, Stream, WhenFull};
use heronry_broker::policy::{PolicyRow, TopicsRow};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{How, Stage as _};
use heronry_broker::testkit::rows::retained_message;
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Connect, Outcome, Packet, Reason};

const NOTHING: [&str; 0] = [];

/// A world whose stream `events` has all of them.
fn watched(topology: Topology, seed: u64) -> World {
    let mut world = world_of(topology, seed);
    world.put_stream(stream("events", "$events/#"));
    world
}

/// An event as its consumers read it (`docs/data/connection-events.md`).
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
struct ConnectionEvent {
    event: Kind,
    account: String,
    client: String,
    protocol: String,
    reason: String,
    number: u64,
    time: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Connected,
    Disconnected,
}

impl ConnectionEvent {
    fn read(payload: &[u8]) -> Self {
        serde_json::from_slice(payload).unwrap()
    }
}

fn event(message: &Message) -> ConnectionEvent {
    ConnectionEvent::read(&message.payload)
}

impl World {
    /// The events of each topic in a stream, which have to alternate and ascend.
    #[track_caller]
    fn events_in(&mut self, stream: &str) -> BTreeMap<String, Vec<ConnectionEvent>> {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for record in self.records(stream) {
            let events = by_topic.entry(record.message.topic.clone()).or_default();
            events.push(event(&record.message));
        }
        for events in by_topic.values() {
            let turns = [Kind::Connected, Kind::Disconnected].into_iter().cycle();
            assert!(
                events.iter().zip(turns).all(|(it, kind)| it.event == kind),
                "{events:#?}"
            );
            assert!(events.is_sorted_by(|a, b| a.number < b.number), "{events:#?}");
        }
        by_topic
    }

    /// The reasons of a device's events in a stream.
    #[track_caller]
    fn reasons(&mut self, stream: &str, device: &str) -> Vec<String> {
        let events = self.events_in(stream).remove(&format!("$events/{device}"));
        events.into_iter().flatten().map(|event| event.reason).collect()
    }

    /// All retained values, by topic.
    fn states(&self) -> BTreeMap<String, Message> {
        let rows = self.disks().flat_map(|disk| disk.rows());
        let rows = rows.filter(|(key, _)| Table::of_key(key) == Some(Table::MqttRetained));
        let messages = rows.filter_map(|(_, row)| retained_message(row.clone()));
        messages.map(|message| (message.topic.clone(), message)).collect()
    }

    /// Each state is the last event of its device. Returns the topics of those that are connected.
    #[track_caller]
    pub(super) fn connected_devices(&mut self) -> Vec<String> {
        let mut last = BTreeMap::new();
        for (topic, mut events) in self.events_in("events") {
            last.extend(events.pop().map(|event| (topic, (event.event, event.number))));
        }
        let state = |(topic, message)| (topic, (event(&message).event, event(&message).number));
        assert_eq!(BTreeMap::from_iter(self.states().into_iter().map(state)), last);
        last.retain(|_, (kind, _)| *kind == Kind::Connected);
        last.into_keys().collect()
    }

    /// What a client has got, as `topic reason`.
    fn states_got(&mut self, client: usize) -> Vec<String> {
        let short = |got: String| {
            let (topic, json) = got.split_once(' ').unwrap();
            format!("{topic} {}", ConnectionEvent::read(json.as_bytes()).reason)
        };
        self.got(client).into_iter().map(short).collect()
    }

    fn dismiss(&mut self, user: &str) {
        let account = desk(user).bare();
        let (shard, request) = (self.shard_of(&account), Administer::Delete(account));
        assert_eq!(insist(self, shard, &request), Administered::Done);
        self.calm();
    }
}

#[test]
fn an_mqtt_client_has_an_event_with_a_reason_for_each_connection() {
    let mut world = watched(Topology::Apart, 1);
    let first = world.client_with("bob/c", lasting(1000));
    world.mqtt_send(first, Packet::Disconnect(Outcome::default()));
    world.drain();
    world.reconnect(first);
    let second = world.client("bob/c");
    world.leave_silently(second);
    let silent = Connect {
        keep_alive: 1,
        clean_start: true,
        ..Connect::default()
    };
    world.client_with("bob/c", silent);
    world.calm();
    let reasons = [
        "login",
        "closed",
        "resumed",
        "taken-over",
        "resumed",
        "socket-closed",
        "login",
        "keep-alive",
    ];
    assert_eq!(world.reasons("events", "mqtt/bob/c"), reasons);

    let record = world.records("events").remove(0);
    let (number, time) = (event(&record.message).number, event(&record.message).time);
    let json = format!(
        r#"{{"event":"connected","account":"bob","client":"c","protocol":"mqtt","reason":"login","number":{number},"time":"{time}"}}"#
    );
    assert_eq!(record.message.payload, json);
    assert_eq!((&*record.publisher, record.is_closed), ("bob@example.org/c", true));
    assert_eq!(world.connected_devices(), NOTHING);
    assert_eq!(world.rows_in(Table::Connection), 0);
}

#[test]
fn an_xmpp_session_is_disconnected_while_it_has_no_socket() {
    let (mut world, bob) = (watched(Topology::Apart, 1), desk("bob"));
    world.connect(&bob, How::Managed);
    world.cut(&bob);
    world.calm();
    world.connect(&bob, How::Resuming);
    // The same name in another protocol is another device.
    world.client("bob/desk");
    world.disconnect(&bob);
    world.connect(&bob, How::Managed);
    world.cut(&bob);
    world.calm();
    // The end of a detached session is no second event.
    world.connect(&bob, How::Unmanaged);
    assert_eq!(
        world.connected_devices(),
        ["$events/mqtt/bob/desk", "$events/xmpp/bob/desk"]
    );
    world.dismiss("bob");
    let reasons = [
        "login",
        "socket-closed",
        "resumed",
        "closed",
        "login",
        "socket-closed",
        "login",
        "account-removed",
    ];
    assert_eq!(world.reasons("events", "xmpp/bob/desk"), reasons);
    assert_eq!(world.reasons("events", "mqtt/bob/desk"), ["login", "account-removed"]);
    assert_eq!((world.states().len(), world.rows_in(Table::PubsubNode)), (0, 0));
}

#[test]
fn events_alternate_and_are_complete_while_nodes_fail() {
    for seed in 0..45 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw) = (watched(topology, seed), Seed::new(seed));
        world.connect(&desk("ann"), How::Managed);
        world.connect(&desk("cy"), How::Unmanaged);
        // Bob's are a fleet, and the first of them move to their hosts.
        let clients = Vec::from_iter((0..12).map(|id| world.client_with(&format!("bob/{id}"), lasting(id % 2 * 1000))));
        for _ in 0..16 {
            let client = clients[draw.below(clients.len())];
            match draw.below(8) {
                0..3 => world.mqtt_cut(client),
                3 => leader_fails(&mut world, &mut draw),
                4 => {
                    let node = draw.below(3);
                    node_dies(&mut world, &mut draw, node);
                }
                _ => {}
            }
            take_steps(&mut world, &mut draw, 60);
            if let Some(gone) = clients.iter().find(|client| world.clients[**client].edge.is_none()) {
                world.mqtt_connect(*gone);
            }
            take_steps(&mut world, &mut draw, 60);
        }
        world.calm();
        world.sleep(40);
        world.calm();

        let online = clients.iter().filter(|client| world.clients[**client].edge.is_some());
        let mut online = Vec::from_iter(online.map(|client| format!("$events/mqtt/bob/{client}")));
        online.sort();
        let desks = ["ann", "cy"]
            .into_iter()
            .filter(|user| world.devices[world.told(&desk(user))].is_online());
        online.extend(desks.map(|user| format!("$events/xmpp/{user}/desk")));
        assert_eq!(world.connected_devices(), online, "seed {seed}");
        assert_eq!(world.rows_in(Table::Connection), online.len(), "seed {seed}");
        for client in clients {
            let is_accepted = |answer: &&Packet| matches!(answer, Packet::ConnAck(ack) if !ack.reason.is_error());
            let accepted = world.clients[client].answers.iter().filter(is_accepted).count();
            let reasons = world.reasons("events", &format!("mqtt/bob/{client}"));
            let recorded = reasons.len().div_ceil(2);
            let sockets = world.clients[client].sockets as usize;
            assert!(
                (accepted..=sockets).contains(&recorded),
                "seed {seed}: {client} has {accepted} of {sockets} sockets accepted, and {reasons:?}"
            );
        }
    }
}

#[test]
fn a_new_stream_learns_who_is_connected_and_the_last_one_takes_the_states_along() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("other", "#"));
    world.connect(&desk("ann"), How::Managed);
    let (hasty, staying) = (world.client("bob/hasty"), world.client("bob/staying"));
    assert_eq!((world.rows_in(Table::Connection), world.states().len()), (0, 0));

    world.put_stream(stream("events", "$events/#"));
    world.leave_silently(hasty);
    world.calm();
    world.put_stream(stream("second", "$events/mqtt/#"));
    world.calm();
    assert_eq!(
        world.connected_devices(),
        ["$events/mqtt/bob/staying", "$events/xmpp/ann/desk"]
    );
    world.leave_silently(staying);
    let both = ["already-connected", "socket-closed"];
    for (stream, device) in [("events", "hasty"), ("events", "staying"), ("second", "staying")] {
        assert_eq!(
            world.reasons(stream, &format!("mqtt/bob/{device}")),
            both,
            "{stream} {device}"
        );
    }
    assert_eq!((world.events_in("second").len(), world.records("other").len()), (1, 0));

    for name in ["events", "second"] {
        world.try_change(Change::RemoveStream(name.to_owned())).unwrap();
    }
    world.calm();
    let left = [Table::Connection, Table::MqttRetained, Table::PubsubNode].map(|table| world.rows_in(table));
    assert_eq!(left, [0; 3]);
}

#[test]
fn a_full_stream_refuses_no_login_and_keeps_its_pairs() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        topics: vec!["$events/#".to_owned(), "t".to_owned()],
        max_bytes: 1 << 20,
        when_full: WhenFull::Refuse.into(),
        ..stream("events", "")
    });
    let (filler, large) = (world.client("bob/filler"), "x".repeat(60_000));
    let is_refused = |world: &mut World| {
        world.publish(filler, message("t", &large, 1));
        world.reason(filler).is_error()
    };
    assert!((0..100).any(|_| is_refused(&mut world)));
    let late = world.client("bob/late");
    assert_eq!(world.reason(late), Reason::SUCCESS);
    world.leave_silently(late);
    let records = world.recorded("events");
    assert_eq!(
        records
            .iter()
            .filter(|it| it.starts_with("$events/mqtt/bob/late"))
            .count(),
        2
    );
}

#[test]
fn nobody_is_connected_after_a_restore() {
    let mut world = watched(Topology::Apart, 1);
    world.connect(&desk("ann"), How::Managed);
    world.client_with("bob/c", lasting(1000));
    let mut world = restored::restore_into(World::of(Topology::Apart, 1, Vec::new()), &restored::rows(&world));
    for device in ["xmpp/ann/desk", "mqtt/bob/c"] {
        assert_eq!(world.reasons("events", device), ["login", "restored"]);
    }
    assert_eq!(world.connected_devices(), NOTHING);
    world.client_with("bob/c", lasting(1000));
    assert_eq!(world.reasons("events", "mqtt/bob/c"), ["login", "restored", "resumed"]);
    assert_eq!(world.connected_devices(), ["$events/mqtt/bob/c"]);
}

#[test]
fn the_state_of_a_device_that_does_not_return_is_removed() {
    let mut world = watched(Topology::Apart, 1);
    let client = world.client("bob/c");
    let mut expiries = Vec::new();
    for _ in 0..2 {
        world.leave_silently(client);
        expiries.push(world.states()["$events/mqtt/bob/c"].expiry);
        world.reconnect(client);
    }
    assert_eq!(expiries, [Some(25 * 3600), Some(30 * 86_400)]);

    let entry = TopicsRow {
        filter: "$events/#".into(),
        keep: None,
        expire_after_seconds: Some(10),
    };
    apply_row(&mut world, PolicyRow::new("soon", vec![entry]));
    let random = world.client("bob/random");
    world.leave_silently(random);
    world.sleep(20);
    world.calm();
    assert_eq!(Vec::from_iter(world.states().into_keys()), ["$events/mqtt/bob/c"]);
    let rows = [Table::PubsubNode, Table::PubsubItem, Table::PubsubAffiliation].map(|table| world.rows_in(table));
    assert_eq!(rows, [1; 3]);
}

#[test]
fn states_of_disconnected_devices_make_room_for_topics() {
    let mut world = watched(Topology::Apart, 1);
    world.configure(|config| config.limits.pubsub.nodes_per_shard_max = 2);
    let staying = world.client("bob/staying");
    for id in 0..30 {
        let client = world.client(&format!("cy/{id}"));
        world.leave_silently(client);
    }
    assert!(world.states().len() <= 6 && world.states().contains_key("$events/mqtt/bob/staying"));
    world.publish(staying, retained("t", "x"));
    assert_eq!(world.reason(staying), Reason::SUCCESS);
}

#[test]
fn without_rules_an_account_reads_only_its_own_states() {
    let mut world = watched(Topology::Apart, 1);
    world.connect(&desk("ann"), How::Unmanaged);
    world.connect(&desk("bob"), How::Unmanaged);
    let reader = world.subscriber("ann/reader", "$events/mqtt/#", 1);
    assert_eq!(world.states_got(reader), ["$events/mqtt/ann/reader login"]);

    // A subscriber may be there before the device.
    let node = "$events/mqtt/ann/new";
    let requests = |user: &str| {
        let subscribe = format!("<subscribe node='{node}' jid='{user}@example.org/desk'/>");
        [format!("<create node='{node}'/>"), subscribe]
    };
    for (user, answer) in [("bob", "type='error'"), ("ann", "type='result'")] {
        for request in requests(user) {
            assert!(world.pubsub(user, "set", &request).contains(answer), "{user} {request}");
        }
    }
    world.client("bob/new");
    world.client("ann/new");
    assert_eq!(world.states_got(reader), ["$events/mqtt/ann/new login"]);
    assert!(world.stanzas_of("ann").contains("connected"));
    let read = format!("<items node='{node}'/>");
    assert!(world.pubsub("ann", "get", &read).contains("connected"));
    assert!(world.pubsub("bob", "get", &read).contains("type='error'"));

    let stranger = world.clients.len();
    world.clients.resize_with(stranger + 1, Default::default);
    world.clients[stranger].listener.anonymous = Anonymous::WithoutCredentials;
    world.clients[stranger].connect.client_id = "a".into();
    world.reconnect(stranger);
    world.subscribe(stranger, "$events/#", options(1));
    assert_eq!(world.reasons("events", &format!("mqtt/{ANONYMOUS}/a")), ["login"]);
    assert_eq!(world.got(stranger), NOTHING);
}

#[test]
fn rules_open_states_and_placeholders_are_encoded_as_names_are() {
    let mut world = watched(Topology::Apart, 1);
    let rules = "allow subscribe who=ann topics=$events/#
                 allow subscribe who=* topics=$events/+/${account}/${client}";
    apply(&mut world, rules);
    let backend = world.subscriber("ann/backend", "$events/+/bob/+", 1);
    let [odd, lookalike] = ["bob/a/+#", "bob/a%2F%2B%23"].map(|name| world.subscriber(name, "$events/#", 1));
    let states = [
        "$events/mqtt/bob/a%2F%2B%23 login",
        "$events/mqtt/bob/a%252F%252B%2523 login",
    ];
    assert_eq!(world.states_got(backend), states);
    assert_eq!([odd, lookalike].map(|client| world.states_got(client).concat()), states);

    world.connect(&desk("ann"), How::Unmanaged);
    let subscribe = "<subscribe node='$events/mqtt/bob/a%2F%2B%23' jid='ann@example.org/desk'/>";
    assert!(world.pubsub("ann", "set", subscribe).contains("type='result'"));

    apply(&mut world, "");
    world.leave_silently(odd);
    assert!(!world.stanzas_of("ann").contains("disconnected"));
    assert_eq!(world.got(backend), NOTHING);
}

#[test]
fn no_client_writes_below_events() {
    for rules in ["", "allow publish,subscribe who=* topics=$events/#"] {
        let mut world = watched(Topology::Apart, 1);
        apply(&mut world, rules);
        world.connect(&desk("bob"), How::Unmanaged);
        let (client, states) = (world.client("bob/c"), world.states());
        for node in ["$events/mqtt/bob/c", "$events/mqtt/bob/other"] {
            world.publish(client, retained(node, "forged"));
            assert_eq!(world.reason(client), Reason::NOT_AUTHORIZED);
            let item = "<item><payload xmlns='urn:heronry:payload:0' retain='true'>forged</payload></item>";
            for (kind, request) in [
                ("set", format!("<publish node='{node}'>{item}</publish>")),
                ("set", format!("<retract node='{node}'><item id='current'/></retract>")),
                ("owner", format!("<purge node='{node}'/>")),
                ("owner", format!("<delete node='{node}'/>")),
            ] {
                assert!(world.pubsub("bob", kind, &request).contains("forbidden"), "{request}");
            }
        }
        assert_eq!((world.states(), world.records("events").len()), (states, 2));
    }
}
