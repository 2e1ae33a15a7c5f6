//! A delivery that is sent again has its packet identifier and the DUP flag (§4.4), whoever has died in between.

use std::collections::BTreeMap;

use super::faults::{leader_fails, node_dies, publish_through, take_steps};
use super::*;
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::Unsubscribe;

/// Checks that each message has kept the identifier with which it came first, and has had DUP since.
fn assert_repeats_are_marked(messages: &[Publish], case: &str) {
    let mut ids = BTreeMap::new();
    for got in messages {
        if let Some(id) = ids.insert((got.topic.as_str(), &got.payload), got.id) {
            assert_eq!((got.id, got.dup), (id, true), "{case}: {got:?}");
        }
    }
}

/// Kills all nodes at once, so that no edge and no leader remembers anything.
fn all_die(world: &mut World, draw: &mut Seed) {
    (0..5).for_each(|node| node_dies(world, draw, node));
}

#[test]
fn deliveries_in_flight_from_several_publishers_survive_their_edge_and_their_leader() {
    for seed in 0..60 {
        let topology = [Topology::Together, Topology::Apart, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw) = (world_of(topology, seed), Seed::new(seed));
        let clients = [("ann/c", "t/+"), ("bob/c", "$share/g/t/+"), ("cy/c", "#")]
            .map(|(name, filter)| world.subscriber(name, filter, 1));
        let publishers = USERS.map(|user| world.client(&format!("{user}/pub")));
        clients.iter().for_each(|it| world.clients[*it].is_stalled = true);
        for number in 0..12 {
            let publisher = publishers[draw.below(publishers.len())];
            world.publish(publisher, message(&format!("t/{number}"), "x", 1));
        }
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
        all_die(&mut world, &mut draw);
        for client in clients {
            take_steps(&mut world, &mut draw, 100);
            world.mqtt_connect(client);
        }
        if seed % 2 == 0 {
            take_steps(&mut world, &mut draw, 100);
            leader_fails(&mut world, &mut draw);
        }
        world.calm();
        // An edge holds a new leader's deliveries back until those of the former one are acknowledged.
        for client in clients {
            for id in Vec::from_iter(world.clients[client].messages[12..].iter().map(|got| got.id)) {
                world.mqtt_send(client, Packet::PubAck(heronry_mqtt::Ack::new(id)));
            }
        }
        world.calm();
        for client in clients {
            let messages = &world.clients[client].messages;
            assert_eq!(messages.len(), 24, "seed {seed}");
            assert!(messages[..12].iter().all(|got| !got.dup), "seed {seed}");
            assert_repeats_are_marked(messages, &format!("seed {seed}"));
        }
    }
}

#[test]
fn repeats_are_marked_when_nodes_leaders_and_sockets_die_at_any_step() {
    for seed in 0..120 {
        let topology = [Topology::Together, Topology::Apart, Topology::Alone][seed as usize % 3];
        let mut world = world_of(topology, seed);
        let clients = [("bob/c", "t/+"), ("cy/c", "$share/g/t/+")].map(|(name, it)| world.subscriber(name, it, 1));
        // A message with QoS 2 is published once, so each repeat is the subscriber's.
        publish_through(&mut world, seed, 2, (12, 0), |world, draw| match draw.below(6) {
            client @ 0..2 => world.mqtt_cut(client),
            node @ 2..5 => node_dies(world, draw, node - 2),
            _ => leader_fails(world, draw),
        });
        for client in clients {
            assert_repeats_are_marked(&world.clients[client].messages, &format!("seed {seed}"));
        }
    }
}

#[test]
fn a_connection_that_outlives_a_leader_gets_no_dup() {
    let mut world = world();
    let (far, ..) = world.near_and_far();
    let shard = world.shard_of(&desk("ann").bare());
    let user = USERS.iter().find(|user| world.shard_of(&desk(user).bare()) == far);
    let publisher = world.client(&format!("{}/pub", user.unwrap()));
    let (topic, client) = (
        world.topic_of_each_shard()[far].clone(),
        world.subscriber("ann/c", "#", 1),
    );
    world.leave_silently(client);
    world.reconnect(client);
    world.stall(Stall::Shard(shard));
    world.publish(publisher, message(&topic, "x", 1));
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: true,
    });
    world.go_on();
    world.calm();
    let flags = Vec::from_iter(world.clients[client].messages.iter().map(|got| got.dup));
    assert_eq!(flags, [false]);
}

#[test]
fn a_delivery_that_has_begun_before_unsubscribe_comes_again() {
    let (mut world, mut draw) = (world_of(Topology::Together, 1), Seed::new(1));
    let (client, publisher) = (world.subscriber("ann/c", "t", 1), world.client("bob/pub"));
    world.clients[client].is_stalled = true;
    world.publish(publisher, message("t", "x", 1));
    let unsubscribe = Unsubscribe {
        id: 1,
        properties: Default::default(),
        filters: vec!["t".into()],
    };
    world.mqtt_send(client, Packet::Unsubscribe(unsubscribe));
    assert_eq!(world.reason(client), Reason::SUCCESS);
    all_die(&mut world, &mut draw);
    world.mqtt_connect(client);
    world.calm();
    assert_eq!(world.clients[client].messages.len(), 2);
    assert_repeats_are_marked(&world.clients[client].messages, "");
}

#[test]
fn a_subscriber_with_qos_0_gets_no_repeat_on_its_next_connection() {
    let (mut world, mut draw) = (world_of(Topology::Together, 1), Seed::new(1));
    let (far, ..) = world.near_and_far();
    let user = USERS.iter().find(|user| world.shard_of(&desk(user).bare()) == far);
    let publisher = world.client(&format!("{}/pub", user.unwrap()));
    let [once, again] = [0, 1].map(|qos| world.subscriber(&format!("ann/{qos}"), "t", qos));
    world.clients[again].is_stalled = true;
    world.publish(publisher, message("t", "x", 1));
    all_die(&mut world, &mut draw);
    world.stall(Stall::Shard(far));
    world.mqtt_connect(once);
    world.mqtt_connect(again);
    (0..5).for_each(|_| world.sleep(1));
    world.go_on();
    world.calm();
    assert_eq!([once, again].map(|client| world.got(client).len()), [1, 2]);
    assert!(world.clients[once].edge.is_some());
}
