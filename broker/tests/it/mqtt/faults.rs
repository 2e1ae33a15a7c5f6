//! Faults at random steps: nothing acknowledged is lost, QoS 2 arrives once, order holds across topics, and the death
//! of a leader closes no socket.

use super::*;
use crate::xmpp::rooms::fault;
use heronry_broker::testkit::{Fault, Seed};

const TOPICS: usize = 5;

pub(crate) fn take_steps(world: &mut World, draw: &mut Seed, most: usize) {
    for _ in 0..draw.below(most) {
        world.step();
    }
}

pub(crate) fn node_dies(world: &mut World, draw: &mut Seed, node: usize) {
    let (keep_messages, keep_batches) = (draw.below(2) == 0, draw.below(2) == 0);
    world.fault(Fault::Node {
        node,
        keep_messages,
        keep_batches,
    });
    world.restart_edges();
}

fn reconnect_all(world: &mut World) {
    for client in 0..world.clients.len() {
        if world.clients[client].edge.is_none() {
            world.mqtt_connect(client);
        }
    }
}

/// Publishes numbers to several topics while `trouble` strikes, and returns them as they are to be got.
pub(crate) fn publish_through(
    world: &mut World,
    seed: u64,
    qos: u8,
    (count, width): (usize, usize),
    trouble: fn(&mut World, &mut Seed),
) -> Vec<String> {
    let mut draw = Seed::new(seed);
    let publisher = world.client_with("ann/pub", lasting(1000));
    for number in 0..count + 3 {
        if number < count {
            world.send_publish(
                publisher,
                message(&format!("t/{}", number % TOPICS), &format!("{number:<width$}"), qos),
            );
        }
        take_steps(world, &mut draw, 50);
        reconnect_all(world);
        if draw.below(3) == 0 {
            trouble(world, &mut draw);
        }
    }
    for _ in 0..3 {
        reconnect_all(world);
        world.calm();
    }
    assert_eq!(world.clients[publisher].unanswered, [], "seed {seed}");
    for table in [
        Table::MqttQueue,
        Table::MqttReceived,
        Table::MqttProgress,
        Table::MqttPayload,
        Table::Outbox,
        Table::PubsubEvent,
    ] {
        assert_eq!(world.rows_in(table), 0, "seed {seed}: {table:?}");
    }
    Vec::from_iter((0..count).map(|number| format!("t/{} {number}", number % TOPICS)))
}

pub(crate) fn leader_fails(world: &mut World, draw: &mut Seed) {
    world.fault(fault(draw));
}

#[test]
fn no_client_notices_that_leaders_fail() {
    for seed in 0..100 {
        let (mut world, qos) = (world_of(Topology::Apart, seed), 1 + (seed % 2) as u8);
        let clients = [("bob/c", "t/+"), ("cy/c", "#"), ("dan/c", "$share/g/t/#")]
            .map(|(name, filter)| world.subscriber(name, filter, qos));
        let sent = publish_through(&mut world, seed, qos, (12, 0), leader_fails);
        for client in clients {
            assert_eq!(world.got(client), sent, "seed {seed}");
        }
        assert!(world.clients.iter().all(|client| client.sockets == 1), "seed {seed}");
    }
}

#[test]
fn no_message_or_socket_is_lost_when_reads_fail() {
    for seed in 0..100 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, qos) = (world_of(topology, seed), 1 + (seed % 2) as u8);
        let clients =
            [("bob/c", "t/+"), ("dan/c", "$share/g/t/#")].map(|(name, filter)| world.subscriber(name, filter, qos));
        let sent = publish_through(&mut world, seed, qos, (12, 0), |world, draw| {
            world.fault(Fault::Read { shard: draw.below(3) });
            take_steps(world, draw, 100);
            world.pass(Duration::from_secs(1));
        });
        // A lone node writes no note by which it would know the repeat of a frame.
        let may_repeat = qos == 1 && matches!(topology, Topology::Alone);
        for client in clients {
            let (mut got, mut seen) = (world.got(client), std::collections::BTreeSet::new());
            got.retain(|got| !may_repeat || seen.insert(got.clone()));
            assert_eq!(got, sent, "seed {seed}");
        }
        assert!(world.clients.iter().all(|client| client.sockets == 1), "seed {seed}");
    }
}

#[test]
fn qos_1_arrives_and_qos_2_arrives_once_when_nodes_and_sockets_die() {
    for seed in 0..150 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, qos) = (world_of(topology, seed), if seed % 4 == 0 { 1 } else { 2 });
        let clients = ["bob/c", "cy/c"].map(|name| world.subscriber(name, "t/+", qos));
        let sent = publish_through(&mut world, seed, qos, (12, 0), |world, draw| match draw.below(7) {
            client @ 0..3 => world.mqtt_cut(client),
            node @ 3..6 => node_dies(world, draw, node - 3),
            _ => leader_fails(world, draw),
        });
        for client in clients {
            let (mut got, mut seen) = (world.got(client), std::collections::BTreeSet::new());
            got.retain(|got| qos == 2 || seen.insert(got.clone()));
            assert_eq!(got, sent, "seed {seed}");
        }
    }
}

#[test]
fn qos_1_arrives_and_qos_2_arrives_once_when_edges_are_taken_for_dead_and_return() {
    for seed in 0..100 {
        let (mut world, qos) = (world_of(Topology::Apart, seed), if seed % 4 == 0 { 1 } else { 2 });
        let clients = ["bob/c", "cy/c"].map(|name| world.subscriber(name, "t/+", qos));
        let sent = publish_through(&mut world, seed, qos, (12, 0), |world, draw| {
            let (edge, keep_messages) = (draw.below(2), draw.below(2) == 0);
            world.fault(Fault::GivenUp { edge, keep_messages });
        });
        for client in clients {
            let (mut got, mut seen) = (world.got(client), std::collections::BTreeSet::new());
            got.retain(|got| qos == 2 || seen.insert(got.clone()));
            assert_eq!(got, sent, "seed {seed}");
        }
    }
}

#[test]
fn a_fan_out_of_several_batches_reaches_everybody_once() {
    for seed in 0..25 {
        let mut world = world_of(Topology::Apart, seed);
        let clients = Vec::from_iter((0..18).map(|id| world.subscriber(&format!("{}/{id}", USERS[id % 6]), "t/+", 1)));
        let sent = publish_through(&mut world, seed, 1, (4, 65_000), leader_fails);
        for client in clients {
            assert_eq!(world.got(client), sent, "seed {seed}");
        }
    }
}

#[test]
fn a_subscription_during_a_failover_gets_retained_and_later_values() {
    for seed in 0..60 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (publisher, client) = (world.client("ann/pub"), world.client("bob/c"));
        world.publish(publisher, retained("old", "x"));
        world.send_subscribe(client, "+", options(1), &[]);
        world.expect_fault(world.steps() + draw.below(40), fault(&mut draw));
        assert!(
            world.until(20, |world| world.clients[client].answers.len() == 2),
            "seed {seed}"
        );
        world.publish(publisher, message("new", "x", 1));
        let mut got = world.got(client);
        got.sort();
        got.dedup();
        assert_eq!(got, ["new x", "old x"], "seed {seed}");
    }
}

#[test]
fn a_will_is_published_once_when_its_edge_dies() {
    for seed in 0..60 {
        let mut draw = Seed::new(seed);
        let mut world = world_of([Topology::Apart, Topology::Together][draw.below(2)], seed);
        let watcher = world.subscriber("ann/watch", "will", 1);
        let dying = world.client_with(
            &format!("{}/c", USERS[draw.below(6)]),
            with_will(lasting(9), draw.below(2) as u32),
        );
        node_dies(&mut world, &mut draw, dying);
        take_steps(&mut world, &mut draw, 20);
        leader_fails(&mut world, &mut draw);
        world.calm();
        world.sleep(5);
        assert_eq!(world.got(watcher), ["will gone"], "seed {seed}");
    }
}

#[test]
fn a_retained_value_that_cannot_be_read_is_not_taken_for_absent() {
    for topology in [Topology::Alone, Topology::Apart] {
        let mut world = world_of(topology, 1);
        let (publisher, subscriber) = (world.client("ann/c"), world.client("bob/c"));
        world.publish(publisher, retained("t/1", "on"));
        world.calm();
        world.set_unreadable(Some(Table::MqttRetained));
        world.send_subscribe(subscriber, "t/+", options(1), &[]);
        assert_eq!(world.got(subscriber), NOTHING);
        world.set_unreadable(None);
        world.sleep(1);
        world.calm();
        // As in a failover, it may come twice.
        let got = world.got(subscriber);
        assert!(got == ["t/1 on"] || got == ["t/1 on"; 2], "{got:?}");
    }
}

/// Such a read steps over the tombstones of all deadlines that were met. Here it would fail, and silence the shard.
#[test]
fn a_tick_reads_no_index_of_deadlines_while_none_is_due() {
    for table in [
        Table::Deadline,
        Table::PubsubDigest,
        Table::PubsubDeadline,
        Table::PushDeadline,
    ] {
        let mut world = world_of(Topology::Alone, 1);
        let (publisher, subscriber) = (world.client("ann/c"), world.client("bob/c"));
        world.publish(publisher, retained("t/1", "on"));
        world.sleep(2);
        world.set_unreadable(Some(table));
        world.sleep(1);
        world.send_subscribe(subscriber, "t/+", options(1), &[]);
        assert_eq!(world.got(subscriber), ["t/1 on"], "{table:?}");
    }
}
