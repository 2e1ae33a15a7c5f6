//! Consumers while leaders, nodes and sockets die: nothing is lost, and a failover alone repeats nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::consuming::{QUEUE, connect_with, world_with};
use crate::mqtt::faults::{node_dies, take_steps};
use crate::mqtt::{NOTHING, USERS, desk, lasting, message, options};
use crate::operations::restored;
use crate::world::World;
use crate::xmpp::rooms::fault;
use heronry_broker::shard::Administer;
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_mqtt::{Connect, Property, Publish, Reason};

const ROUNDS: usize = 8;

fn reconnect_all(world: &mut World) {
    for client in 0..world.clients.len() {
        if world.clients[client].edge.is_none() {
            world.mqtt_connect(client);
        }
    }
}

/// Each user publishes its numbers with QoS 2 while `trouble` strikes. Returns all of them, sorted.
fn publish_through(world: &mut World, seed: u64, trouble: fn(&mut World, &mut Seed)) -> Vec<String> {
    let (mut draw, mut sent) = (Seed::new(seed), Vec::new());
    let publishers = USERS.map(|user| (user, world.client_with(&format!("{user}/p"), lasting(1000))));
    for number in 0..ROUNDS {
        for (user, client) in publishers {
            world.send_publish(client, message(&format!("t/{user}"), &number.to_string(), 2));
            sent.push(format!("t/{user} {number}"));
            take_steps(world, &mut draw, 40);
        }
        if draw.below(2) == 0 {
            trouble(world, &mut draw);
        }
        reconnect_all(world);
    }
    for _ in 0..3 {
        reconnect_all(world);
        world.calm();
    }
    sent.sort();
    sent
}

#[test]
fn a_member_gets_each_record_once_and_in_order_while_leaders_fail() {
    for seed in 0..40 {
        let mut world = world_with(Topology::Apart, seed, |consumer| {
            (consumer.ordered, consumer.tries_max) = (true, 1);
        });
        let window = Property::ReceiveMaximum([1, 3, 1000][seed as usize % 3]);
        let member = world.client_with(&format!("{}/m", USERS[seed as usize % 6]), connect_with(window));
        assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason(1));
        let sent = publish_through(&mut world, seed, |world, draw| world.fault(fault(draw)));
        let mut got = world.got(member);
        // The sort is stable, so each publisher's order stays.
        got.sort_by_key(|text| text.split(' ').next().map(str::to_owned));
        assert_eq!(got, sent, "seed {seed}");
        assert_eq!(world.consumed(|it| it.lag + it.dead_letters), 0, "seed {seed}");
    }
}

#[test]
fn members_get_all_records_while_nodes_and_sockets_die() {
    for seed in 0..40 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let mut world = world_with(topology, seed, |consumer| consumer.ordered = seed % 2 == 0);
        let members = ["bob/m", "cy/m", "dan/m"].map(|name| world.subscriber(name, QUEUE, 1));
        let sent = publish_through(&mut world, seed, |world, draw| match draw.below(7) {
            client @ 0..3 => world.mqtt_cut(client),
            node @ 3..6 => node_dies(world, draw, node - 3),
            _ => world.fault(fault(draw)),
        });
        let got: BTreeSet<_> = members.into_iter().flat_map(|member| world.got(member)).collect();
        assert_eq!(Vec::from_iter(got), sent, "seed {seed}");
        assert_eq!(world.consumed(|it| it.lag + it.dead_letters), 0, "seed {seed}");
    }
}

/// Checks that each record has kept the packet identifier with which it came first, and has had DUP since (§4.4).
fn assert_repeats_are_marked(messages: &[Publish], case: &str) {
    let mut ids = BTreeMap::new();
    for got in messages {
        if let Some(id) = ids.insert((got.topic.as_str(), &got.payload), got.id) {
            assert_eq!((got.id, got.dup), (id, true), "{case}: {got:?}");
        }
    }
}

#[test]
fn unacknowledged_records_come_again_with_dup_and_to_their_session_with_their_identifiers() {
    for seed in 0..36 {
        let topology = [Topology::Together, Topology::Apart, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw) = (world_with(topology, seed, |_| {}), Seed::new(seed));
        let is_persistent = seed % 4 > 0;
        let member = world.manual_member("bob/m", lasting(if is_persistent { 1000 } else { 0 }));
        let publishers = USERS.map(|user| world.client(&format!("{user}/p")));
        for number in 0..80 {
            world.publish(publishers[draw.below(6)], message("t", &number.to_string(), 1));
            if number == 9 {
                world.answer_all(member, Reason::SUCCESS);
                world.sleep(1);
            }
        }
        (0..5).for_each(|node| node_dies(&mut world, &mut draw, node));
        world.calm();
        assert_eq!(world.reconnect(member), is_persistent);
        if !is_persistent {
            assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason(1));
        }
        world.calm();
        let messages = &world.clients[member].messages;
        assert_eq!(messages.len(), 140, "seed {seed}");
        let (first, again) = messages.split_at(70);
        assert!(first.iter().all(|got| !got.dup), "seed {seed}");
        assert!(again.iter().all(|got| got.dup), "seed {seed}");
        if is_persistent {
            assert_repeats_are_marked(messages, &format!("seed {seed}"));
        }

        let publisher = world.client("ann/new");
        world.publish(publisher, message("t", "new", 1));
        let (new, open) = world.clients[member].messages[70..].split_last().unwrap();
        assert!(!new.dup && open.iter().all(|got| got.id != new.id), "seed {seed}");
    }
}

#[test]
fn records_keep_their_identifiers_when_nodes_leaders_and_sockets_die_at_any_step() {
    for seed in 0..30 {
        let topology = [Topology::Together, Topology::Apart, Topology::Alone][seed as usize % 3];
        let mut world = world_with(topology, seed, |_| {});
        let member = world.manual_member("bob/m", lasting(1000));
        assert_eq!(world.subscribe(member, "t/ann", options(1)), Reason(1));
        // Its queue has the same messages under other topics.
        assert_eq!(world.subscribe(member, &format!("{QUEUE}/#"), options(1)), Reason(1));
        let sent = publish_through(&mut world, seed, |world, draw| match draw.below(5) {
            0 => world.mqtt_cut(0),
            node @ 1..4 => node_dies(world, draw, node - 1),
            _ => world.fault(fault(draw)),
        });
        // New deliveries wait until those of a former leader are acknowledged.
        world.leave_silently(member);
        world.clients[member].is_stalled = false;
        world.reconnect(member);
        world.calm();
        let messages = &world.clients[member].messages;
        assert_repeats_are_marked(messages, &format!("seed {seed}"));
        let distinct = BTreeSet::from_iter(messages.iter().map(|got| (got.topic.as_str(), &got.payload)));
        assert_eq!(distinct.len(), sent.len() + ROUNDS, "seed {seed}");
    }
}

/// A persistent member that is away, and the records that it has not acknowledged.
fn absent_member() -> (World, usize, Vec<Publish>) {
    let mut world = world_with(Topology::Apart, 1, |_| {});
    let (member, publisher) = (world.manual_member("bob/m", lasting(1000)), world.client("ann/p"));
    for number in 0..80 {
        world.publish(publisher, message("t", &number.to_string(), 1));
        if number == 69 {
            world.answer_all(member, Reason::SUCCESS);
        }
    }
    world.leave_silently(member);
    world.calm();
    assert_eq!(world.rows_in(Table::MqttReceived), 1);
    let open = world.clients[member].messages.clone();
    (world, member, open)
}

#[test]
fn the_identifiers_of_records_outlast_a_split_and_a_restore() {
    let (mut world, member, open) = absent_member();
    let mut copy = restored::restore_into(
        World::of_shards(Topology::Apart, 1, Vec::new(), 2),
        &restored::rows(&world),
    );
    let same = copy.client_with("bob/m", lasting(1000));
    copy.calm();
    world.split(6);
    world.calm();
    assert!(world.reconnect(member));
    world.calm();
    for messages in [
        world.clients[member].messages.clone(),
        [open, copy.clients[same].messages.clone()].concat(),
    ] {
        assert_eq!(messages.len(), 20);
        assert_repeats_are_marked(&messages, "");
    }
}

#[test]
fn the_identifiers_of_records_end_with_their_session_or_account() {
    let ends: [fn(&mut World); 3] = [
        |world| world.sleep(1001),
        |world| {
            _ = world.client_with(
                "bob/m",
                Connect {
                    clean_start: true,
                    ..lasting(1000)
                },
            );
        },
        |world| {
            world.administer(
                world.shard_of(&desk("bob").bare()),
                Administer::Delete(desk("bob").bare()),
            );
        },
    ];
    for end in ends {
        let (mut world, ..) = absent_member();
        end(&mut world);
        world.calm();
        assert_eq!(world.rows_in(Table::MqttReceived), 0);
    }
}

#[test]
fn what_a_member_holds_stays_its_own_when_all_leaders_fail_and_is_open_in_a_backup() {
    let mut world = world_with(Topology::Apart, 1, |_| {});
    let member = world.manual_member("bob/m", Connect::default());
    let publishers = USERS.map(|user| world.client(&format!("{user}/p")));
    for payload in ["done", "held"] {
        world.answer_all(member, Reason::SUCCESS);
        for client in publishers {
            world.publish(client, message("t", payload, 1));
        }
    }
    let other = world.subscriber("cy/m", QUEUE, 1);
    for shard in 0..3 {
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
    }
    world.calm();
    let backup = restored::rows(&world);
    assert_eq!(world.answer_all(member, Reason::SUCCESS), ["t held"; 6]);
    world.sleep(40);
    assert_eq!([world.got(member), world.got(other)], [NOTHING; 2]);
    assert_eq!(world.consumed(|it| it.lag), 0);

    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 2), &backup);
    let member = world.subscriber("bob/n", QUEUE, 1);
    world.calm();
    assert_eq!(world.got(member), ["t held"; 6]);
}

#[test]
fn a_consumer_from_the_end_misses_nothing_in_the_parts_that_a_restore_adds() {
    let backup = restored::rows(&world_with(Topology::Apart, 1, |consumer| consumer.start.is_end = true));
    let mut world = restored::restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 8), &backup);
    // The clock of a new world begins anew.
    world.sleep(60);
    for user in USERS {
        let publisher = world.client(&format!("{user}/p"));
        world.publish(publisher, message("t", "new", 1));
    }
    let member = world.subscriber("bob/m", QUEUE, 1);
    world.calm();
    assert_eq!(world.got(member).len(), USERS.len());
}
