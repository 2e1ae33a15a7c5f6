//! What a delivery writes: no row for a client that keeps up, and one payload for many that do not.

use super::faults::{leader_fails, take_steps};
use super::*;
use crate::operations::restored;
use heronry_broker::testkit::Seed;

impl World {
    fn bytes_on_disk(&self) -> usize {
        restored::rows(self)
            .values()
            .flatten()
            .map(|(key, value)| key.len() + value.len())
            .sum()
    }
}

#[test]
fn qos_1_for_a_connected_client_is_a_batch_of_the_topic_and_one_of_the_publisher() {
    let mut world = world();
    let (subscriber, publisher) = (world.subscriber("bob/c", "t", 1), world.client("ann/c"));
    world.publish(publisher, message("t", "first", 1));
    world.sleep(5);
    let before = world.batches;
    for _ in 0..20 {
        world.publish(publisher, message("t", "x", 1));
        world.sleep(1);
    }
    assert_eq!((world.batches - before, world.got(subscriber).len()), (40, 21));
    world.sleep(2);
    assert_eq!(world.rows_in(Table::Outbox), 0);
}

#[test]
fn a_message_that_is_not_acknowledged_gets_a_row_and_keeps_its_identifier() {
    for waits in [true, false] {
        let mut world = world();
        let (subscriber, publisher) = (world.subscriber("bob/c", "t", 1), world.client("ann/c"));
        world.clients[subscriber].is_stalled = true;
        (0..70).for_each(|number| world.publish(publisher, message("t", &number.to_string(), 1)));
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
        if waits {
            world.sleep(1);
            assert_eq!(world.rows_in(Table::MqttQueue), 70);
        }
        let first = std::mem::take(&mut world.clients[subscriber].messages);
        world.leave_silently(subscriber);
        world.clients[subscriber].is_stalled = false;
        world.reconnect(subscriber);
        let again = &world.clients[subscriber].messages;
        assert_eq!((first.len(), again.len()), (64, 70));
        assert!(
            first
                .iter()
                .zip(again)
                .all(|(first, again)| again.dup && (first.id, &first.payload) == (again.id, &again.payload))
        );
        assert!(again[64..].iter().all(|got| !got.dup));
    }
}

#[test]
fn deliveries_wait_in_memory_behind_rows_and_keep_their_order() {
    let mut world = world();
    let (subscriber, publisher) = (world.subscriber("bob/c", "t", 1), world.client("ann/c"));
    world.clients[subscriber].is_stalled = true;
    for number in 0..200 {
        world.publish(publisher, message("t", &number.to_string(), 1));
        if number == 149 {
            world.sleep(1);
        }
    }
    assert_eq!(world.rows_in(Table::MqttQueue), 150);
    world.clients[subscriber].is_stalled = false;
    for id in Vec::from_iter(world.clients[subscriber].messages.iter().map(|it| it.id)) {
        world.mqtt_send(subscriber, Packet::PubAck(heronry_mqtt::Ack::new(id)));
    }
    world.drain();
    assert_eq!(
        world.got(subscriber),
        Vec::from_iter((0..200).map(|number| format!("t {number}")))
    );
}

#[test]
fn a_slow_client_does_not_hold_up_its_neighbours() {
    let mut world = world();
    world.configure(|config| config.limits.durables_under_way_max = 16);
    let [slow, fast] = ["bob/slow", "bob/fast"].map(|name| world.subscriber(name, "t", 1));
    let publisher = world.client("ann/c");
    world.clients[slow].is_stalled = true;
    (0..100).for_each(|_| world.publish(publisher, message("t", "x", 1)));
    assert_eq!(world.got(fast).len(), 100);
}

#[test]
fn a_new_leader_neither_overfills_the_window_nor_reuses_an_identifier() {
    for seed in 0..80 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let properties = [Property::SessionExpiry(99), Property::ReceiveMaximum(3)]
            .into_iter()
            .collect();
        let (client, publisher) = (
            world.client_with(
                "bob/c",
                Connect {
                    properties,
                    ..Connect::default()
                },
            ),
            world.client("ann/c"),
        );
        world.subscribe(client, "t/+", options(2));
        world.clients[client].is_stalled = true;
        for number in 0..10 {
            world.send_publish(publisher, message(&format!("t/{number}"), "x", 1));
        }
        let (mut got, mut open) = (Vec::new(), Vec::<u16>::new());
        for _ in 0..60 {
            take_steps(&mut world, &mut draw, 40);
            for publish in std::mem::take(&mut world.clients[client].messages) {
                assert!(open.len() < 3 && !open.contains(&publish.id), "seed {seed}");
                open.push(publish.id);
                got.push(publish.topic.as_str().to_owned());
            }
            match draw.below(8) {
                0 => leader_fails(&mut world, &mut draw),
                1 | 2 => world.pass(Duration::from_millis(250)),
                3 | 4 if !open.is_empty() => {
                    world.mqtt_send(client, Packet::PubAck(heronry_mqtt::Ack::new(open.remove(0))));
                }
                _ => {}
            }
        }
        world.calm();
        open.extend(world.clients[client].messages.iter().map(|publish| publish.id));
        world.clients[client].is_stalled = false;
        open.into_iter()
            .for_each(|id| world.mqtt_send(client, Packet::PubAck(heronry_mqtt::Ack::new(id))));
        world.calm();
        got.extend(
            world.clients[client]
                .messages
                .iter()
                .map(|publish| publish.topic.as_str().to_owned()),
        );
        assert_eq!(
            got,
            Vec::from_iter((0..10).map(|number| format!("t/{number}"))),
            "seed {seed}"
        );
    }
}

#[test]
fn a_payload_is_stored_once_in_a_shard_until_the_last_client_has_it() {
    let mut world = world();
    let fleet = Vec::from_iter((0..60).map(|id| world.subscriber(&format!("bob/{id}"), "t", 1)));
    fleet.iter().for_each(|client| world.leave_silently(*client));
    let (publisher, payload, before) = (world.client("ann/c"), "x".repeat(60_000), world.bytes_on_disk());
    world.publish(publisher, message("t", &payload, 1));
    world.calm();
    // Three shards, and the topic's history.
    assert_eq!((world.bytes_on_disk() - before) / 60_000, 4);

    let clients = std::mem::take(&mut world.clients);
    let mut world = restored::restore(&restored::rows(&world));
    world.clients = clients;
    for client in fleet {
        world.sleep(10);
        world.reconnect(client);
        assert_eq!(world.got(client), [format!("t {payload}")]);
    }
    world.sleep(1000);
    assert_eq!(world.rows_in(Table::MqttPayload), 0);
}

#[test]
fn a_fan_out_goes_on_where_a_former_leader_has_stopped() {
    let mut was_split = false;
    for seed in 0..8 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        // Long names fill batches.
        let fleet = Vec::from_iter((0..240).map(|id| world.subscriber(&format!("bob/{id:0900}"), "t", 2)));
        let publisher = world.client("ann/c");
        world.send_publish(publisher, message("t", &"x".repeat(9000), 2));
        was_split |= world.until(0, |world| world.rows_in(Table::MqttProgress) > 0);
        (0..3).for_each(|_| leader_fails(&mut world, &mut draw));
        world.calm();
        assert!(
            fleet.into_iter().all(|client| world.got(client).len() == 1),
            "seed {seed}"
        );
    }
    assert!(was_split);
}

#[test]
fn a_message_that_has_got_its_row_and_comes_again_is_written_to_the_next_connection_once() {
    let mut world = world();
    let (subscriber, publisher) = (world.subscriber("ann/sub", "t", 1), world.client("ann/c"));
    world.clients[subscriber].is_stalled = true;
    world.publish(publisher, message("t", "x", 1));
    world.leave_silently(subscriber);
    let (shard, keep_messages, keep_batches) = (world.shard_of(&desk("ann").bare()), true, true);
    world.fault(heronry_broker::testkit::Fault::Leader {
        shard,
        keep_messages,
        keep_batches,
    });
    world.calm();
    assert_eq!((world.rows_in(Table::MqttQueue), world.got(subscriber).len()), (2, 1));
    world.clients[subscriber].is_stalled = false;
    world.reconnect(subscriber);
    assert_eq!((world.got(subscriber).len(), world.rows_in(Table::MqttQueue)), (1, 0));
}
