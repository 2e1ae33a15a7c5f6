//! Streams with `unique_by`: a reading is one record with any firmware, and no other message is taken for a repeat.

use std::collections::BTreeSet;

use super::*;
use crate::mqtt::faults::{leader_fails, node_dies, take_steps};
use crate::mqtt::rules::apply_row;
use crate::mqtt::{USERS, desk, message, with_will, world, world_of};
use crate::operations::restored;
use heronry_broker::levels;
use heronry_broker::link::streams::Unique;
use heronry_broker::policy::PolicyRow;
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Connect, Property, Publish};
use heronry_payload::{Definitions, TopicFormat};

/// The stream `s`.
pub(super) fn unique(filter: &str, by: &str, within: u64) -> Stream {
    let by = by.to_owned();
    Stream {
        unique: Some(Unique { by, within }),
        ..stream("s", filter)
    }
}

fn by_seq(topology: Topology, seed: u64, within: u64) -> World {
    let mut world = world_of(topology, seed);
    world.put_stream(unique("#", "/seq", within));
    world
}

fn reading(topic: &str, seq: usize) -> Publish {
    message(topic, &format!(r#"{{"seq":{seq}}}"#), 1)
}

fn clean() -> Connect {
    Connect {
        clean_start: true,
        ..Connect::default()
    }
}

/// The repeats that were skipped, and those without a key.
fn repeats(world: &mut World) -> (u64, u64) {
    let parts = world.part_figures("s").into_iter().filter_map(|part| part.repeats);
    parts.fold((0, 0), |sum, it| (sum.0 + it.skipped, sum.1 + it.keyless))
}

/// Makes bob a fleet, and returns a client of it in each shard.
fn fleet(world: &mut World, connect: &Connect) -> Vec<usize> {
    (0..8).for_each(|id| _ = world.client(&format!("bob/at-home-{id}")));
    let client_in = |shard| {
        let is_there = |id: &u32| world.shard_config().shard_of(&format!("bob@example.org/{id}")).0 == shard;
        let id = (0..1000).find(is_there).unwrap();
        world.client_with(&format!("bob/{id}"), connect.clone())
    };
    (0..3).map(client_in).collect()
}

#[test]
fn a_repeat_has_the_account_the_topic_the_key_and_the_bytes() {
    let mut world = by_seq(Topology::Apart, 1, 600);
    world.put_stream(stream("plain", "#"));
    let [ann, renamed] = ["ann/a", "ann/b"].map(|name| world.client(name));
    let cases = [
        (ann, "t", r#"{"seq":1,"v":1}"#, 1),
        (ann, "t", r#"{"seq":1,"v":1}"#, 0),
        (renamed, "t", r#"{"seq":1,"v":1}"#, 0),
        (ann, "u", r#"{"seq":1,"v":1}"#, 1),
        // A reboot has restarted the counter.
        (ann, "t", r#"{"seq":1,"v":2}"#, 1),
        (ann, "t", r#"{"seq":1,"v":1}"#, 0),
        (ann, "t", r#"{"seq":"12:00"}"#, 1),
        (ann, "t", r#"{"seq":"12:00"}"#, 0),
    ];
    for (number, (client, topic, payload, new)) in cases.into_iter().enumerate() {
        let before = world.records("s").len();
        world.publish(client, message(topic, payload, (number % 3) as u8));
        assert_eq!(world.records("s").len() - before, new, "case {number}");
        assert_eq!(world.clients[client].unanswered, []);
    }
    assert_eq!((world.records("plain").len(), repeats(&mut world)), (8, (4, 0)));

    let deep = "[".repeat(1000);
    let keyless = [
        "",
        "on",
        r#"{"v":1}"#,
        r#"{"seq":null}"#,
        r#"{"seq":""}"#,
        r#"{"seq":true}"#,
        r#"{"seq":"#,
        &deep,
    ];
    for payload in keyless.into_iter().chain(keyless) {
        world.publish(ann, message("t", payload, 1));
    }
    assert_eq!((world.records("s").len(), repeats(&mut world)), (4 + 16, (4, 8)));
}

#[test]
fn the_key_may_be_in_cbor_in_a_property_or_anywhere() {
    let with = |payload: &'static [u8], seq: Option<&str>| Publish {
        payload: payload.into(),
        properties: seq
            .map(|seq| Property::User("seq".into(), seq.into()))
            .into_iter()
            .collect(),
        ..message("t", "", 1)
    };
    for (by, messages) in [
        (
            "/seq",
            [
                with(b"\xa1cseq\x01", None),
                with(b"\xa1cseq\x02", None),
                with(b"\xa1av\x01", None),
            ],
        ),
        (
            "property.seq",
            [with(b"on", Some("1")), with(b"on", Some("2")), with(b"on", None)],
        ),
        ("payload", [with(b"1;on", None), with(b"2;on", None), with(b"", None)]),
    ] {
        let mut world = world_of(Topology::Apart, 1);
        let topics = vec![TopicFormat {
            filter: "t".into(),
            format: "cbor".into(),
            ..TopicFormat::default()
        }];
        let payloads = Some(Definitions {
            topics,
            ..Definitions::default()
        });
        apply_row(
            &mut world,
            PolicyRow {
                payloads,
                ..PolicyRow::new("", Vec::new())
            },
        );
        world.put_stream(unique("#", by, 600));
        let client = world.client("ann/c");
        for publish in messages.iter().chain(&messages) {
            world.publish(client, publish.clone());
        }
        assert_eq!((world.records("s").len(), repeats(&mut world)), (4, (2, 1)), "{by}");
    }
}

#[test]
fn items_of_other_protocols_are_recorded_once_for_each_account() {
    let mut world = world();
    world.put_stream(unique("#", "/seq", 600));
    let items = r#"<item><payload xmlns='urn:heronry:payload:0'>{"seq":1}</payload></item>"#.repeat(3);
    for (user, shards) in [("ann", 6), ("bob", 12), ("ann", 24)] {
        let answer = world.pubsub(user, "set", &format!("<publish node='t'>{items}</publish>"));
        assert!(answer.contains("type='result'"), "{answer}");
        world.split(shards);
        world.calm();
    }
    assert_eq!((world.records("s").len(), repeats(&mut world)), (2, (7, 0)));
}

#[test]
fn the_window_counts_from_the_record_and_leaves_no_rows() {
    let mut world = by_seq(Topology::Apart, 1, 100);
    let client = world.client("ann/c");
    // The records are at all phases of a period.
    for round in 1..=8 {
        for seconds in [90, 35] {
            world.publish(client, reading("t", 1));
            assert_eq!(world.records("s").len(), round);
            world.sleep(seconds);
        }
        assert!(world.rows_in(Table::StreamDigest) <= 2);
    }
    world.publish(client, reading("t", 2));
    // New leaders know of no deadline.
    world.split(6);
    world.calm();
    world.sleep(301);
    assert_eq!(world.rows_in(Table::StreamDigest), 0);

    for end in [Change::PutStream(stream("s", "#")), Change::RemoveStream("s".into())] {
        world.put_stream(unique("#", "/seq", 100));
        world.publish(client, reading("t", 1));
        world.put_stream(unique("t", "/seq", 100));
        assert_eq!(world.rows_in(Table::StreamDigest), 1);
        world.try_change(end).unwrap();
        assert_eq!(world.rows_in(Table::StreamDigest), 0);
    }
    assert_eq!(world.rows_in(Table::StreamRepeats), 0);
}

#[test]
fn no_copy_is_acknowledged_in_any_shard_before_the_record_is_committed() {
    for seed in 0..20 {
        let mut world = by_seq(Topology::Apart, seed, 600);
        let mut clients = fleet(&mut world, &clean());
        clients.push(0);
        clients
            .iter()
            .for_each(|client| world.send_publish(*client, reading("t", 1)));
        while clients
            .iter()
            .all(|client| !world.clients[*client].unanswered.is_empty())
        {
            assert_eq!(world.rows_in(Table::StreamDigest), world.rows_in(Table::StreamRecord));
            assert!(world.step(), "seed {seed}");
        }
        assert_eq!(world.rows_in(Table::StreamRecord), 1, "seed {seed}");
        assert_eq!((world.records("s").len(), repeats(&mut world)), (1, (3, 0)));
        assert!(world.clients.iter().all(|client| client.unanswered.is_empty()));
    }
}

#[test]
fn a_fleets_client_keeps_its_order_and_no_will_is_a_repeat() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(unique("#", "payload", 600));
    let mut sent = Vec::new();
    for client in fleet(&mut world, &with_will(clean(), 0)) {
        for qos in [1, 0, 2] {
            world.send_publish(client, message(&format!("t/{qos}"), &client.to_string(), qos));
            sent.push(format!("t/{qos} {client}"));
        }
        world.drain();
        world.leave_silently(client);
        world.calm();
        sent.push("will gone".to_owned());
    }
    assert_eq!(world.recorded("s"), sent);
    let parts = BTreeSet::from_iter(world.records("s").iter().map(|record| record.part as usize));
    assert_eq!(parts, [world.shard_of(&desk("bob").bare())].into());
}

#[test]
fn each_reading_is_one_record_while_identifiers_change_nodes_die_and_shards_split() {
    const READINGS: usize = 12;
    let mut skipped = 0;
    for seed in 0..36 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw) = (by_seq(topology, seed, 3600), Seed::new(seed));
        let mut devices = fleet(&mut world, &clean());
        devices.push(world.client_with("ann/c", clean()));
        let reconnect = |world: &mut World| {
            for &client in &devices {
                if world.clients[client].edge.is_none() {
                    world.clients[client].connect.client_id = format!("{client}-{}", world.steps()).into();
                    world.mqtt_connect(client);
                }
            }
        };
        let topic = |client: usize, seq: usize| format!("{client}/{}", seq % 3);
        for seq in 0..READINGS {
            for &client in &devices {
                world.send_publish(client, reading(&topic(client, seq), seq));
            }
            take_steps(&mut world, &mut draw, 200);
            match draw.below(10) {
                device @ 0..4 => world.mqtt_cut(devices[device]),
                node @ 4..7 => node_dies(&mut world, &mut draw, node - 4),
                7 | 8 => leader_fails(&mut world, &mut draw),
                _ => {}
            }
            if seq == 5 && seed % 2 == 0 {
                world.split(6);
            }
            take_steps(&mut world, &mut draw, 30);
            reconnect(&mut world);
        }
        for _ in 0..3 {
            world.calm();
            reconnect(&mut world);
        }
        let recorded = world.recorded("s");
        for &client in &devices {
            assert_eq!(world.clients[client].unanswered, [], "seed {seed}");
            let sent = (0..READINGS).map(|seq| format!(r#"{} {{"seq":{seq}}}"#, topic(client, seq)));
            let own = recorded.iter().filter(|text| text.starts_with(&format!("{client}/")));
            assert_eq!(Vec::from_iter(own.cloned()), Vec::from_iter(sent), "seed {seed}");
        }
        skipped += repeats(&mut world).0;
    }
    assert!(skipped > 20, "only {skipped} repeats have been met");
}

#[test]
fn repeats_are_known_after_a_split_and_after_a_restore_into_any_shards() {
    let publish = |world: &mut World| {
        for user in USERS {
            let client = world.client_with(&format!("{user}/{}", world.clients.len()), clean());
            world.publish(client, reading("t", 1));
        }
        (world.records("s").len(), repeats(world).0)
    };
    let mut world = by_seq(Topology::Apart, 1, 3600);
    assert_eq!(publish(&mut world), (6, 0));
    world.split(12);
    world.calm();
    assert_eq!((publish(&mut world), world.rows_in(Table::StreamDigest)), ((6, 6), 6));
    let backup = restored::rows(&world);
    for shards in [1, 5] {
        let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), shards), &backup);
        assert_eq!(publish(&mut world), (6, 12), "{shards} shards");
        world.sleep(4 * 3600);
        assert_eq!(world.rows_in(Table::StreamDigest), 0);
    }
}

#[test]
fn wrong_settings_are_refused_and_right_ones_need_their_level() {
    let mut world = world_of(Topology::Apart, 1);
    for (by, within) in [
        ("seq", 1),
        ("", 1),
        ("/a~", 1),
        ("/\n", 1),
        ("property.", 1),
        ("/seq", 0),
        ("/seq", u64::MAX),
    ] {
        let refusal = world
            .try_change(Change::PutStream(unique("#", by, within)))
            .unwrap_err();
        assert!(refusal.sentence.contains("`unique_"), "{refusal:?}");
    }
    let level = |stream| {
        let what = Some(What::Change(Box::new(Change::PutStream(stream).into())));
        Request {
            what,
            ..Request::default()
        }
        .level()
    };
    assert_eq!(
        [stream("s", "#"), unique("#", "/seq", 1), stream("s", "$SYS/reports/#")].map(level),
        [levels::STREAMS, levels::UNIQUE_RECORDS, levels::UNIQUE_RECORDS]
    );
}
