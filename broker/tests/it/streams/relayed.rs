//! Records that the bridge of another Heronry sends: each of a trusted one crosses once, and none comes back.

use std::time::Duration;

use super::catalog::agreed_catalog;
use super::stream;
use crate::mqtt::faults::leader_fails;
use crate::mqtt::rules::ruled;
use crate::mqtt::{lasting, message};
use crate::world::World;
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::relay::{Crossed, HOP, Hop, TRUSTED, digest, values};
use heronry_mqtt::{Packet, Property, Publish, Reason};

fn centre() -> World {
    let mut world = ruled("allow publish who=ann topics=t,$relay\nallow publish who=bob topics=#");
    world.put_stream(stream("s", "#"));
    world
}

/// The record with this time, on its way through these streams.
fn relayed(topic: &str, at: u64, streams: &[u64]) -> Publish {
    let hops = streams.iter().map(|&stream| Hop {
        stream,
        after: at - 1,
        at,
        digest: digest(topic, at.to_string().as_bytes()),
        ..Hop::default()
    });
    Publish {
        properties: hops
            .map(|hop| Property::User(HOP.into(), hop.to_string().into()))
            .collect(),
        ..message(topic, &at.to_string(), 1)
    }
}

#[test]
fn only_a_trusted_bridge_has_its_repeats_recognized_and_its_origins_believed() {
    for (name, expected) in [
        ("ann/b", &["t 1", "t 2", "t 3"][..]),
        ("bob/b", &["t 1", "t 2", "t 1", "t 3"]),
    ] {
        let (mut world, mut draw) = (centre(), Seed::new(1));
        let bridge = world.client_with(name, lasting(100_000));
        let Packet::ConnAck(ack) = &world.clients[bridge].answers[0] else {
            panic!()
        };
        assert_eq!(values(&ack.properties, TRUSTED).count(), usize::from(name == "ann/b"));
        for at in [1, 2, 1, 3] {
            world.publish(bridge, relayed("t", at, &[7]));
            assert_eq!(world.reason(bridge), Reason::SUCCESS);
            world.leave_silently(bridge);
            (0..6).for_each(|_| leader_fails(&mut world, &mut draw));
            world.calm();
            world.reconnect(bridge);
            world.calm();
        }
        assert_eq!(world.recorded("s"), expected);
        assert!(world.records("s").iter().all(|it| it.is_relayed == (name == "ann/b")));
    }
}

#[test]
fn a_refused_record_is_taken_later_and_an_echo_never() {
    let mut world = centre();
    let (bridge, own) = (world.client("ann/b"), agreed_catalog(&mut world).streams[0].id);
    for (topic, at) in [("t", 1), ("denied", 2), ("t", 3), ("t", 2), ("t", 3), ("t", 2)] {
        world.publish(bridge, relayed(topic, at, &[7]));
    }
    world.publish(bridge, relayed("t", 4, &[own, 7]));
    let payload = "an answer".into();
    world.publish(
        bridge,
        Publish {
            payload,
            ..relayed("t", 5, &[own, 7])
        },
    );
    assert_eq!(world.recorded("s"), ["t 1", "t 3", "t 2", "t an answer"]);
}

#[test]
fn the_records_of_a_restored_site_make_none_of_its_original_cross_again() {
    let mut world = centre();
    let bridge = world.client("ann/b");
    for (at, stream) in [(1, 7), (2, 8), (1, 7), (2, 8), (2, 7)] {
        world.publish(bridge, relayed("t", at, &[stream]));
    }
    assert_eq!(world.recorded("s"), ["t 1", "t 2", "t 2"]);
}

/// The first record of a part of the stream 7, as a sink of this generation sends it.
fn first_of(generation: u64, part: u32, at: u64) -> Publish {
    let hop = Hop {
        stream: 7,
        generation,
        part,
        at,
        ..Hop::default()
    };
    Publish {
        properties: [Property::User(HOP.into(), hop.to_string().into())]
            .into_iter()
            .collect(),
        ..message("t", &at.to_string(), 1)
    }
}

#[test]
fn the_spans_of_a_copy_cover_no_record_that_its_original_has_taken_since() {
    let mut world = centre();
    let bridge = world.client("ann/b");
    let (common, copy, original) = ([(0, 10, 1)], [(10, 20, 2), (20, 50, 2)], [(10, 30, 3), (30, 40, 3)]);
    for (after, at, epoch) in [&common[..], &copy, &original].concat().repeat(2) {
        let hop = Hop {
            stream: 7,
            after,
            at,
            epoch,
            ..Hop::default()
        };
        let mut publish = message("t", &at.to_string(), 1);
        publish
            .properties
            .extend([Property::User(HOP.into(), hop.to_string().into())]);
        world.publish(bridge, publish);
    }
    assert_eq!(world.recorded("s"), ["t 10", "t 20", "t 50", "t 30", "t 40"]);
}

#[test]
fn records_keep_their_epoch_and_a_new_term_has_another() {
    let mut world = centre();
    let device = world.client_with("ann/b", lasting(100_000));
    let epochs = |world: &mut World| Vec::from_iter(world.records("s").iter().map(|it| it.epoch));
    world.publish(device, message("t", "1", 1));
    world.publish(device, message("t", "2", 1));
    let before = epochs(&mut world);
    assert!(before[0] != 0 && before == [before[0]; 2], "{before:?}");
    world.pass(Duration::from_secs(1));
    for shard in 0..world.each_shard().count() {
        world.fault(Fault::Commit { shard });
    }
    world.calm();
    world.publish(device, message("t", "3", 1));
    let after = epochs(&mut world);
    assert!(after[..2] == before && after[2] != before[0], "{after:?}");
}

/// What the CONNACK of the next connection of the bridge names.
fn named(world: &mut World) -> Vec<Crossed> {
    let bridge = world.client_with("ann/b", lasting(100_000));
    let Packet::ConnAck(ack) = &world.clients[bridge].answers[0] else {
        panic!()
    };
    Crossed::all_in(&ack.properties).collect()
}

#[test]
fn a_site_and_its_copy_are_told_what_has_crossed_and_each_has_its_repeats_recognized() {
    let mut world = centre();
    let bridge = world.client_with("ann/b", lasting(100_000));
    for (generation, part, at) in [(1, 0, 5), (1, 3, 6), (2, 0, 4), (1, 0, 5), (2, 0, 4)] {
        world.publish(bridge, first_of(generation, part, at));
    }
    assert_eq!(world.recorded("s"), ["t 5", "t 6", "t 4"]);
    let named = named(&mut world).into_iter();
    assert_eq!(
        Vec::from_iter(named.map(|it| (it.stream, it.generation, Vec::from_iter(it.last)))),
        [(7, 1, vec![(0, 5), (3, 6)]), (7, 2, vec![(0, 4)])]
    );
}

#[test]
fn more_parts_than_fit_into_a_property_are_all_named() {
    let (mut world, parts) = (centre(), heronry_mqtt::relay::CROSSED_PARTS_MAX as u32 + 1);
    let bridge = world.client_with("ann/b", lasting(100_000));
    for part in 0..parts {
        world.publish(bridge, first_of(1, part, u64::MAX));
    }
    let named = named(&mut world);
    assert_eq!(named.len(), 2);
    assert!(named.into_iter().flat_map(|it| it.last.into_keys()).eq(0..parts));
}
