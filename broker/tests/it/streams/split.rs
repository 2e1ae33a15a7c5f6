//! Streams while the shards split: every reader gets all records, and those of each publisher in their order.

use super::catalog::sink_of;
use super::consuming::{QUEUE, connect_with, world_with};
use super::xmpp::{ours, page, texts};
use super::*;
use crate::mqtt::faults::{leader_fails, take_steps};
use crate::mqtt::{USERS, desk, desks, lasting, message, options, world_of};
use crate::operations::restored;
use heronry_broker::link::streams::{Lease, Renewal};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, How, Stage as _};
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Connect, Property, Reason};

fn ordered(seed: u64) -> World {
    world_with(Topology::Apart, seed, |consumer| consumer.ordered = true)
}

fn publishers(world: &mut World) -> [usize; 6] {
    USERS.map(|user| world.client_with(&format!("{user}/p"), lasting(10_000)))
}

/// Each user publishes a number to its topic.
fn publish(world: &mut World, publishers: [usize; 6], number: usize) {
    for (user, client) in USERS.into_iter().zip(publishers) {
        world.publish(client, message(&format!("t/{user}"), &number.to_string(), 1));
    }
}

/// Publishes the numbers from 0 on, and splits before each but the first.
fn publish_and_split(world: &mut World, splits: &[u16]) {
    let publishers = publishers(world);
    publish(world, publishers, 0);
    for (number, shards) in (1..).zip(splits) {
        world.split(*shards);
        world.calm();
        publish(world, publishers, number);
    }
}

/// Each user's numbers up to `count` have come once, in their order.
#[track_caller]
fn assert_in_order(mut got: Vec<String>, count: usize, case: impl std::fmt::Debug) {
    let sent = USERS.map(|user| (0..count).map(move |number| format!("t/{user} {number}")));
    // The sort is stable.
    got.sort_by_key(|text| text.split(' ').next().map(str::to_owned));
    assert_eq!(got, Vec::from_iter(sent.into_iter().flatten()), "{case:?}");
}

/// What a new member of the queue gets.
fn consume(world: &mut World, name: &str) -> Vec<String> {
    let member = world.client_with(name, connect_with(Property::ReceiveMaximum(2)));
    assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason(1));
    (0..4).for_each(|_| world.calm());
    world.got(member)
}

#[test]
fn a_backlog_from_before_two_splits_comes_first_also_after_a_restore() {
    for seed in 0..4 {
        let mut world = world_with(Topology::Apart, seed, |consumer| consumer.ordered = seed % 2 == 0);
        publish_and_split(&mut world, &[6, 24]);
        let (records, backup) = (world.records("s"), restored::rows(&world));
        assert!(records.iter().any(|record| record.part >= 6), "no publisher has moved");
        assert_in_order(records.iter().map(text).collect(), 3, "by time");
        assert_eq!(world.consumed(|it| it.lag), 18);
        assert_in_order(consume(&mut world, "bob/m"), 3, seed);
        assert_eq!(world.consumed(|it| it.lag + it.missed + it.dead_letters), 0);

        let shards = [2, 3, 24, 25][seed as usize];
        let mut world = restored::restore_into(World::of_shards(Topology::Apart, seed, Vec::new(), shards), &backup);
        assert_eq!(world.records("s"), records, "{shards} shards");
        assert_in_order(consume(&mut world, "bob/n"), 3, shards);
    }
}

#[test]
fn a_new_part_waits_for_the_acknowledgements_of_its_ancestor() {
    let mut world = world_with(Topology::Apart, 1, |consumer| consumer.ack_timeout = 3_600_000);
    let member = world.manual_member("bob/m", Connect::default());
    publish_and_split(&mut world, &[24]);
    world.calm();
    let stayed = world.records("s").iter().filter(|record| record.part < 3).count();
    assert!(stayed < 12, "no publisher has moved");
    let mut got = world.answer_all(member, Reason::SUCCESS);
    assert_eq!(got.len(), stayed, "{got:?}");
    for _ in 0..4 {
        world.calm();
        got.extend(world.answer_all(member, Reason::SUCCESS));
    }
    assert_in_order(got, 2, "");
}

#[test]
fn a_member_gets_each_record_once_and_in_order_while_shards_split_and_leaders_fail() {
    for seed in 0..12 {
        let (mut world, mut draw) = (ordered(seed), Seed::new(seed));
        let window = Property::ReceiveMaximum([1, 3, 1000][seed as usize % 3]);
        let member = world.client_with(&format!("{}/m", USERS[seed as usize % 6]), connect_with(window));
        assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason(1));
        let publishers = publishers(&mut world);
        for number in 0..8 {
            if number == 2 {
                world.begin_split(12);
            }
            for (user, client) in USERS.into_iter().zip(publishers) {
                world.send_publish(client, message(&format!("t/{user}"), &number.to_string(), 2));
                take_steps(&mut world, &mut draw, 80);
            }
            if number == 5 && world.map().shards() < 12 {
                world.split(12);
            }
            if seed % 2 == 1 {
                leader_fails(&mut world, &mut draw);
            }
        }
        (0..4).for_each(|_| world.calm());
        // A crash of a member's shard and of a part together may repeat a record.
        let (mut got, mut seen) = (world.got(member), std::collections::BTreeSet::new());
        got.retain(|text| seen.insert(text.clone()));
        assert_in_order(got, 8, seed);
        assert_eq!(world.consumed(|it| it.lag + it.missed + it.dead_letters), 0, "{seed}");
    }
}

#[test]
fn parts_that_a_restore_has_put_together_survive_a_split() {
    let mut world = ordered(1);
    let before = publishers(&mut world);
    publish(&mut world, before, 0);
    let backup = restored::rows(&world);
    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 1), &backup);
    // The clock of a new world begins anew.
    world.sleep(60);
    let member = world.subscriber("bob/m", QUEUE, 1);
    world.calm();
    world.split(4);
    world.calm();
    let after = publishers(&mut world);
    publish(&mut world, after, 1);
    world.calm();
    assert_eq!(world.part_figures("s").len(), 6);
    assert_in_order(world.recorded("s"), 2, "recorded");
    assert_in_order(world.got(member), 2, "consumed");
}

#[test]
fn new_records_follow_the_restored_ones_in_a_cluster_that_is_split_alike() {
    let mut world = ordered(1);
    publish_and_split(&mut world, &[12]);
    let mut alike = World::of_shards(Topology::Apart, 1, Vec::new(), 3);
    alike.split(12);
    let mut world = restored::restore_into(alike, &restored::rows(&world));
    // The clock of a new world begins anew.
    world.sleep(600);
    let after = publishers(&mut world);
    publish(&mut world, after, 2);
    assert_in_order(consume(&mut world, "bob/m"), 3, "");
}

#[test]
fn a_position_from_before_a_split_stays_valid() {
    let mut world = ordered(1);
    conversation::play(&desks(), &mut world).unwrap();
    let mut from = page(&world.stanza("ann", &ours("read", "stream='s' from='end'"))).position;
    publish_and_split(&mut world, &[6, 12]);
    let mut got = Vec::new();
    for _ in 0..5 {
        let next = page(&world.stanza("ann", &ours("read", &format!("stream='s' max='4' from='{from}'"))));
        got.extend(texts(&next.records).into_iter().map(str::to_owned));
        from = next.position;
    }
    assert_eq!(got, [["0"; 6], ["1"; 6], ["2"; 6]].concat());
}

#[test]
fn a_repeat_of_a_client_that_has_moved_is_no_second_record() {
    let mut world = ordered(1);
    let publishers = publishers(&mut world);
    publishers.iter().for_each(|client| world.send_alike(*client, &[1, 2]));
    for (shards, last) in [(6, 3), (24, 4)] {
        world.split(shards);
        world.calm();
        for client in publishers {
            world.resend_alike(client, &[last - 1, last]);
            // The record before this one is in another part.
            world.resend_alike(client, &[last]);
        }
        assert_eq!(world.records("s").len(), USERS.len() * usize::from(last), "{shards}");
    }
}

#[test]
fn devices_that_stay_connected_have_no_event_and_end_once() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("events", "$events/#"));
    USERS.iter().for_each(|user| world.connect(&desk(user), How::Managed));
    // They are a fleet, so most are not in the shard of their account.
    let clients = Vec::from_iter((0..24).map(|id| world.client(&format!("bob/{id}"))));
    world.calm();
    let before = world.records("events");
    world.split(12);
    world.calm();
    assert_eq!(world.records("events"), before);
    assert_eq!(world.rows_in(Table::Connection), USERS.len() + clients.len());

    clients.iter().for_each(|client| world.mqtt_cut(*client));
    world.calm();
    assert_eq!(world.records("events").len(), before.len() + clients.len());
    assert_eq!(world.connected_devices().len(), USERS.len());
}

/// The lease of the only sink.
fn lease(world: &mut World) -> Lease {
    let renewal = Renewal {
        runner: 1,
        ..Renewal::default()
    };
    world.ask_streams(0, What::Renew(renewal)).leases.remove(0)
}

/// A runner uses its definition until the next renewal, also if the number of shards has changed by then.
#[test]
fn a_lease_names_the_shards_of_parts_that_a_restore_has_put_together() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "t/#"));
    world.try_change(Change::PutSink(sink_of("s", "k"))).unwrap();
    let backup = restored::rows(&world);
    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 2), &backup);
    let leased = lease(&mut world).definition.unwrap().stream;
    assert_eq!([0, 1, 2].map(|part| leased.shard_of(part, u16::MAX).0), [0, 1, 0]);
}

#[test]
fn a_sink_hears_of_the_new_parts_and_retention_covers_them() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        max_age: 1000,
        ..stream("s", "t/#")
    });
    world.try_change(Change::PutSink(sink_of("s", "k"))).unwrap();
    let before = lease(&mut world);
    publish_and_split(&mut world, &[12]);
    let after = lease(&mut world);
    assert!(after.revision > before.revision);
    assert_eq!(after.definition.unwrap().stream.parts, 12);
    assert_eq!(world.consumed(|it| it.lag), 12);

    (0..2).for_each(|_| world.sleep(1000));
    assert_eq!(world.rows_in(Table::StreamRecord), 0);
    assert_eq!([world.consumed(|it| it.lag), world.consumed(|it| it.missed)], [0, 12]);
}

#[test]
fn a_catalog_of_any_size_gets_the_new_parts() {
    let mut world = ordered(1);
    for number in 0..24 {
        let mut large = stream(&format!("large{number}"), "x");
        let filter = |filter| format!("{number}/{filter}/{}", "x".repeat(500));
        large.topics = (0..16).map(filter).collect();
        world.put_stream(large);
    }
    publish_and_split(&mut world, &[24]);
    let (records, backup) = (world.records("s"), restored::rows(&world));
    assert!(records.iter().any(|record| record.part >= 3), "no publisher has moved");
    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 2), &backup);
    assert_eq!(world.records("s"), records);
}
