//! Messages with QoS 1 that a client sends again on its next connection: each is one record, and no new one is dropped.

use super::stream;
use crate::mqtt::faults::{leader_fails, node_dies, take_steps};
use crate::mqtt::{lasting, message, world_of};
use crate::world::World;
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Packet, Publish};

fn recording(topology: Topology, seed: u64) -> World {
    let mut world = world_of(topology, seed);
    world.put_stream(stream("all", "t/#"));
    world
}

fn packet(topic: &str, id: u16, payload: &str) -> Packet {
    Packet::Publish(Publish {
        id,
        ..message(topic, payload, 1)
    })
}

impl World {
    /// Publishes the payload `on` with these identifiers, one after the other.
    pub(super) fn send_alike(&mut self, client: usize, ids: &[u16]) {
        for id in ids {
            self.mqtt_send(client, packet("t", *id, "on"));
            self.drain();
        }
    }

    /// The client connects again, and believes that the messages with these identifiers are not acknowledged.
    pub(super) fn resend_alike(&mut self, client: usize, ids: &[u16]) {
        self.leave_silently(client);
        self.clients[client].unanswered = ids.iter().map(|id| (*id, packet("t", *id, "on"))).collect();
        self.reconnect(client);
        assert_eq!(self.clients[client].unanswered, []);
    }
}

#[test]
fn each_reading_is_one_record_in_order_while_sockets_and_nodes_die() {
    const READINGS: u16 = 20;
    for seed in 0..90 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw) = (recording(topology, seed), Seed::new(seed));
        let subscriber = world.subscriber("dan/c", "t/0/#", 1);
        let devices = ["ann/c", "bob/c", "cy/c"].map(|name| world.client_with(name, lasting(1000)));
        let reading = |device: usize, number: u16| (format!("t/{device}/{}", number % 3), number.to_string());
        let reconnect = |world: &mut World| {
            for client in subscriber..world.clients.len() {
                if world.clients[client].edge.is_none() {
                    world.mqtt_connect(client);
                }
            }
        };
        for number in 0..READINGS {
            for (device, client) in devices.into_iter().enumerate() {
                let (topic, payload) = reading(device, number);
                // The identifiers wrap.
                let id = ((65_525 + u32::from(number)) % 65_535 + 1) as u16;
                world.mqtt_send(client, packet(&topic, id, &payload));
            }
            if number == 0 {
                world.drain();
            }
            take_steps(&mut world, &mut draw, 150);
            match draw.below(10) {
                device @ 0..3 => world.mqtt_cut(devices[device]),
                node @ 3..6 => node_dies(&mut world, &mut draw, node - 3),
                6 => leader_fails(&mut world, &mut draw),
                _ => {}
            }
            take_steps(&mut world, &mut draw, 30);
            reconnect(&mut world);
        }
        for _ in 0..3 {
            world.calm();
            reconnect(&mut world);
        }
        let recorded = world.recorded("all");
        for (device, client) in devices.into_iter().enumerate() {
            assert_eq!(world.clients[client].unanswered, [], "seed {seed}");
            let sent = (0..READINGS).map(|number| reading(device, number));
            let sent = Vec::from_iter(sent.map(|(topic, payload)| format!("{topic} {payload}")));
            let own = recorded.iter().filter(|text| text.starts_with(&format!("t/{device}/")));
            assert_eq!(Vec::from_iter(own.cloned()), sent, "seed {seed}");
        }
    }
}

#[test]
fn a_message_that_may_be_new_is_recorded() {
    let cases: [(&[u16], &[u16], usize); 6] = [
        // A client that counts has missed two acknowledgements, and its last message is new.
        (&[1, 2, 3], &[2, 3, 4], 1),
        // One that always takes the same identifier.
        (&[1, 1, 1], &[1], 1),
        (&[1], &[1], 1),
        // One that takes the lowest that is free.
        (&[1, 2, 3, 1, 2], &[1, 2], 2),
        // One that goes round, with all identifiers in flight.
        (&[4, 1, 2, 3, 4], &[1, 2, 3, 4], 4),
        (&[1, 2, 3], &[4, 1, 2, 3], 4),
    ];
    for (sent, resent, new) in cases {
        let mut world = recording(Topology::Apart, 1);
        let (subscriber, client) = (
            world.subscriber("ann/c", "t", 1),
            world.client_with("bob/c", lasting(1000)),
        );
        world.send_alike(client, sent);
        world.resend_alike(client, resent);
        let counts = [world.records("all").len(), world.got(subscriber).len()];
        assert_eq!(counts, [sent.len() + new; 2], "{sent:?} {resent:?}");
    }
}

#[test]
fn only_the_same_session_and_the_dup_flag_make_a_repeat() {
    let mut world = recording(Topology::Apart, 1);
    let [client, other] = ["bob/c", "bob/other"].map(|name| world.client_with(name, lasting(1000)));
    world.send_alike(client, &[1, 2]);
    world.resend_alike(other, &[2]);
    assert_eq!(world.records("all").len(), 3);

    world.leave_silently(client);
    world.clients[client].connect.clean_start = true;
    world.reconnect(client);
    world.clients[client].connect.clean_start = false;
    world.resend_alike(client, &[2]);
    assert_eq!(world.records("all").len(), 4);

    world.send_alike(client, &[3]);
    world.resend_alike(client, &[]);
    world.send_alike(client, &[3]);
    assert_eq!(world.records("all").len(), 6);
}

#[test]
fn a_storm_of_reconnections_finds_its_records_behind_many_others() {
    let mut world = recording(Topology::Apart, 1);
    let clients = Vec::from_iter((0..60).map(|id| world.client_with(&format!("bob/{id}"), lasting(1000))));
    clients.iter().for_each(|client| world.send_alike(*client, &[1, 2]));
    (0..2500).for_each(|_| world.send_publish(clients[0], message("t/busy", "x", 0)));
    let recorded = world.records("all").len();
    assert_eq!(recorded, 2620);
    for client in clients {
        world.mqtt_cut(client);
        world.clients[client].unanswered.push((2, packet("t", 2, "on")));
        world.mqtt_connect(client);
    }
    world.calm();
    assert!(world.clients.iter().all(|client| client.unanswered.is_empty()));
    assert_eq!(world.records("all").len(), recorded);
}

#[test]
fn repeats_are_recognized_in_many_streams_at_once() {
    let mut world = world_of(Topology::Apart, 1);
    let names = Vec::from_iter((0..40).map(|number| format!("s{number}")));
    for name in &names {
        world.put_stream(stream(name, name));
    }
    let client = world.client_with("bob/c", lasting(1000));
    let round = |first: u16| Vec::from_iter((first..).zip(&names).map(|(id, name)| (id, packet(name, id, "on"))));
    for (_, publish) in round(1).into_iter().chain(round(100)) {
        world.mqtt_send(client, publish);
        world.drain();
    }
    world.leave_silently(client);
    world.clients[client].unanswered = round(100);
    world.reconnect(client);
    world.calm();
    assert_eq!(world.clients[client].unanswered, []);
    for name in &names {
        assert_eq!(world.records(name).len(), 2, "{name}");
    }
}
