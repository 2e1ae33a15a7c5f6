//! What readers look up: the birth that names a Sparkplug record's metrics, and the attributes of accounts.

use std::cell::RefCell;
use std::task::{Context, Poll, Waker};

use super::catalog::agreed_catalog;
use super::*;
use crate::mqtt::faults::leader_fails;
use crate::mqtt::rules::insist;
use crate::mqtt::{USERS, lasting, message, world_of};
use crate::operations::restored;
use heronry_broker::identity::IdentityChange;
use heronry_broker::link::streams::{Lookup, Unique, WhenFull};
use heronry_broker::streams::Births;
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Seed, Topology};
use heronry_payload::{Definitions, Readers, TopicFormat};
use heronry_xmpp::jid::BareJid;

/// Publishes a birth with one metric of this name, as `NBIRTH/EDGE` or `DBIRTH/EDGE/DEVICE`.
fn birth(world: &mut World, client: usize, topic: &str, name: &str) {
    let length = |more: u8| char::from(name.len() as u8 + more);
    let payload = format!("\x12{}\x0a{}{name}\x10\x01", length(4), length(0));
    world.publish(client, message(&format!("spBv1.0/g/{topic}"), &payload, 0));
    world.drain();
}

/// Publishes data, whose payload is the name that its birth should have; `-` for none.
fn data(world: &mut World, client: usize, topic: &str, expected: &str) {
    world.publish(client, message(&format!("spBv1.0/g/{topic}"), expected, 1));
    world.drain();
}

/// Checks the births that a new reader finds, and returns the number of data records.
#[track_caller]
fn named(world: &mut World, change: impl FnOnce(&mut Stream)) -> usize {
    let mut records = world.records("s");
    records.retain(|it| it.message.topic.contains("DATA"));
    let (mut stream, shards) = (agreed_catalog(world).streams.remove(0), world.disks().count());
    change(&mut stream);
    let readers = Readers::new(&Definitions {
        topics: vec![TopicFormat {
            filter: "spBv1.0/#".to_owned(),
            format: "sparkplug".to_owned(),
            ..TopicFormat::default()
        }],
        schemas: Vec::new(),
    });
    let (world, mut births) = (RefCell::new(world), Births::default());
    let ask = |part, what| {
        let shard = stream.shard_of(part, shards as u16).0.into();
        let answer = world.borrow_mut().ask_streams(shard, what);
        std::future::ready(answer.refusal.clone().map_or(Ok(answer), Err))
    };
    let found = std::pin::pin!(births.of(&stream, &readers, &records, ask));
    let Poll::Ready(found) = found.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("all answers are there");
    };
    for (record, birth) in records.iter().zip(found.unwrap()) {
        let name = birth.as_ref().map_or("-", |it| &it.metrics[0].name);
        assert_eq!(record.message.payload, name, "{record:?}");
    }
    records.len()
}

#[test]
fn data_has_the_last_birth_of_its_own_account_node_and_device() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "spBv1.0/+/DDATA/#"));
    let [ann, bob] = ["ann/c", "bob/c"].map(|name| world.client(name));
    data(&mut world, ann, "DDATA/e/d", "-");
    birth(&mut world, ann, "DBIRTH/e/d", "first");
    birth(&mut world, ann, "DBIRTH/e/other", "other");
    birth(&mut world, bob, "DBIRTH/e/d", "bob's");
    data(&mut world, ann, "DDATA/e/d", "first");
    birth(&mut world, ann, "NBIRTH/e", "node");
    data(&mut world, ann, "DDATA/e/d", "-");

    // A birth counts also while the stream records other topics.
    world.put_stream(stream("s", "other"));
    birth(&mut world, ann, "DBIRTH/e/d", "second");
    world.put_stream(stream("s", "spBv1.0/#"));
    data(&mut world, ann, "DDATA/e/d", "second");

    // One that cannot be read ends its predecessor.
    data(&mut world, ann, "DBIRTH/e/d", "\x12\x7f");
    data(&mut world, ann, "DDATA/e/d", "-");
    assert_eq!(named(&mut world, |_| ()), 5);
}

#[test]
fn a_birth_outlives_its_record_and_goes_with_its_last_data() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        max_age: 100,
        ..stream("s", "spBv1.0/#")
    });
    let client = world.client("ann/c");
    birth(&mut world, client, "NBIRTH/e", "first");
    let rows_of_one = world.rows_in(Table::StreamBirth);
    world.sleep(80);
    data(&mut world, client, "NDATA/e", "first");
    birth(&mut world, client, "NBIRTH/e", "second");
    world.sleep(60);
    assert_eq!((named(&mut world, |_| ()), world.records("s").len()), (1, 2));

    world.sleep(200);
    data(&mut world, client, "NDATA/e", "second");
    assert_eq!((named(&mut world, |_| ()), world.records("s").len()), (1, 1));
    assert_eq!(world.rows_in(Table::StreamBirth), rows_of_one);
    world.try_change(Change::RemoveStream("s".to_owned())).unwrap();
    assert_eq!(world.rows_in(Table::StreamBirth), 0);
}

#[test]
fn a_full_stream_keeps_a_birth_that_it_does_not_record() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        max_bytes: 1 << 20,
        when_full: WhenFull::Refuse.into(),
        ..stream("s", "spBv1.0/#")
    });
    let client = world.client("ann/c");
    birth(&mut world, client, "NBIRTH/e", "first");
    for _ in 0..40 {
        world.publish(client, message("spBv1.0/filler", &"x".repeat(32 << 10), 0));
        world.sleep(1);
    }
    birth(&mut world, client, "NBIRTH/e", "second");
    assert!(!world.recorded("s").concat().contains("second"));
    world.put_stream(stream("s", "spBv1.0/#"));
    world.sleep(1);
    data(&mut world, client, "NDATA/e", "second");
    assert_eq!(named(&mut world, |_| ()), 1);
}

#[test]
fn births_are_found_after_failovers_splits_and_restores() {
    for seed in 0..3 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.put_stream(stream("s", "spBv1.0/#"));
        let clients = USERS.map(|user| world.client_with(&format!("{user}/c"), lasting(10_000)));
        for shards in [6, 12] {
            for client in clients {
                birth(&mut world, client, "NBIRTH/e", &format!("{client} {shards}"));
            }
            leader_fails(&mut world, &mut draw);
            world.calm();
            world.split(shards);
            world.calm();
            for client in clients {
                data(&mut world, client, "NDATA/e", &format!("{client} {shards}"));
            }
        }
        assert_eq!(named(&mut world, |_| ()), 12);
        let last = world.records("s").pop().unwrap().at;
        assert!(world.records("s").iter().any(|it| it.part >= 6), "no client has moved");

        // The original may have taken births that its backup lacks.
        let empty = World::of_shards(Topology::Apart, 1, Vec::new(), 2);
        let mut world = restored::restore_into(empty, &restored::rows(&world));
        world.sleep(3600);
        let client = world.client("ann/c");
        data(&mut world, client, "NDATA/e", "-");
        assert_eq!(named(&mut world, |stream| stream.restores = vec![last + 1]), 13);
    }
}

#[test]
fn a_client_of_a_fleet_has_its_last_birth_in_whichever_part_its_records_are() {
    let mut world = world_of(Topology::Apart, 1);
    let clients = Vec::from_iter((0..16).map(|id| world.client(&format!("bob/{id}"))));
    for round in 0..4 {
        let (by, within) = ("/seq".to_owned(), 60);
        world.put_stream(Stream {
            unique: (round % 2 == 1).then_some(Unique { by, within }),
            ..stream("s", "spBv1.0/#")
        });
        for &client in &clients {
            let expected = if round == 0 { "-".to_owned() } else { round.to_string() };
            data(&mut world, client, &format!("NDATA/{client}"), &expected);
            birth(
                &mut world,
                client,
                &format!("NBIRTH/{client}"),
                &(round + 1).to_string(),
            );
        }
        world.sleep(1);
    }
    let records = world.records("s");
    assert!(records.iter().any(|it| it.part != records[0].part), "it is no fleet");
    assert_eq!(named(&mut world, |_| ()), 64);
}

#[test]
fn too_many_births_cost_the_replaced_and_then_the_oldest_ones() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "spBv1.0/#"));
    let client = world.client("ann/c");
    for (edge, name, expected) in [
        ("a", "oldest", "-"),
        ("b", "kept", "kept"),
        ("c", "former", "-"),
        ("c", "last", "last"),
    ] {
        birth(&mut world, client, &format!("NBIRTH/{edge}"), name);
        data(&mut world, client, &format!("NDATA/{edge}"), expected);
    }
    // The last row has the part's bytes. They become too many by two births.
    let mut backup = restored::rows(&world);
    let sum = backup.get_mut(&(Table::StreamBirth as u8)).unwrap().last_entry();
    sum.unwrap()
        .insert(prost::Message::encode_to_vec(&((128_u64 << 20) + 300)).into());
    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 3), &backup);
    let client = world.client("ann/c");
    birth(&mut world, client, "NBIRTH/d", "new");
    data(&mut world, client, "NDATA/d", "new");
    assert_eq!(named(&mut world, |_| ()), 5);
}

#[test]
fn a_reader_gets_the_attributes_of_its_own_domain() {
    let mut world = World::of_shards(Topology::Apart, 1, Vec::new(), 1);
    world = restored::restore_into(world, &restored::rows(&world_of(Topology::Apart, 1)));
    let change = IdentityChange {
        attributes: [("site".to_owned(), "berlin".to_owned())].into(),
        ..IdentityChange::default()
    };
    let ann = BareJid::parse("ann@example.org").unwrap();
    insist(&mut world, 0, &Administer::Identify(ann, change.clone()));
    for (domain, expected) in [(DOMAIN, vec![change.attributes]), ("example.net", Vec::new())] {
        let what = Some(What::Lookup(Box::new(Lookup {
            accounts: ["ann@example.org", "gone@example.org", ""].map(str::to_owned).into(),
            ..Lookup::default()
        })));
        let domain = domain.to_owned();
        let request = Administer::Streams(Box::new(Request { domain, what }));
        let Administered::Streams(answer) = insist(&mut world, 0, &request) else {
            panic!()
        };
        let found = answer.found.unwrap().accounts.into_iter();
        assert_eq!(Vec::from_iter(found.map(|it| it.attributes)), expected);
    }
}
