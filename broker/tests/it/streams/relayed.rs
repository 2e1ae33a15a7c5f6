//! Records that the bridge of another Heronry sends: each of a trusted one crosses once, and none comes back.

use super::catalog::agreed_catalog;
use super::stream;
use crate::mqtt::faults::leader_fails;
use crate::mqtt::rules::ruled;
use crate::mqtt::{lasting, message};
use crate::world::World;
use heronry_broker::testkit::Seed;
use heronry_mqtt::relay::{HOP, Hop, TRUSTED, digest, values};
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
