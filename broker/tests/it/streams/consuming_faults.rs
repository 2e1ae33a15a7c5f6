//! Consumers while leaders, nodes and sockets die: nothing is lost, and a failover alone repeats nothing.

use std::collections::BTreeSet;

use super::consuming::{QUEUE, connect_with, world_with};
use crate::mqtt::faults::{node_dies, take_steps};
use crate::mqtt::{NOTHING, USERS, lasting, message, options};
use crate::operations::restored;
use crate::world::World;
use crate::xmpp::rooms::fault;
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_mqtt::{Connect, Property, Reason};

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
