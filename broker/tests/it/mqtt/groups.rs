//! Shared subscriptions whose members stall or leave.

use std::collections::BTreeSet;

use super::faults::{leader_fails, take_steps};
use super::*;
use heronry_broker::testkit::{Fault, Seed};

const JOBS: &str = "$share/g/jobs";

fn jobs(world: &mut World, publisher: usize, numbers: std::ops::Range<u32>, qos: u8) {
    numbers.for_each(|number| world.publish(publisher, message("jobs", &number.to_string(), qos)));
}

#[test]
fn a_member_that_has_stalled_keeps_its_window_and_is_skipped_until_it_goes_on() {
    let mut world = world();
    let [good, bad] = ["bob/w", "cy/w"].map(|name| world.subscriber(name, JOBS, 1));
    let publisher = world.client("ann/c");
    world.clients[bad].is_stalled = true;
    jobs(&mut world, publisher, 0..400, 1);
    world.calm();
    assert_eq!((world.got(good).len(), world.clients[bad].messages.len()), (336, 64));
    jobs(&mut world, publisher, 400..410, 1);
    assert_eq!(world.got(good).len(), 10);

    for publish in std::mem::take(&mut world.clients[bad].messages) {
        world.mqtt_send(bad, Packet::PubAck(heronry_mqtt::Ack::new(publish.id)));
    }
    world.calm();
    jobs(&mut world, publisher, 410..420, 1);
    assert_eq!([world.got(good).len(), world.got(bad).len()], [5, 5]);
}

#[test]
fn a_member_that_stalls_and_then_leaves_hands_on_its_window() {
    for is_alone in [false, true] {
        let mut world = world();
        let (bad, publisher) = (world.client_with("cy/w", lasting(1000)), world.client("ann/c"));
        world.subscribe(bad, JOBS, options(1));
        world.clients[bad].is_stalled = true;
        let early = (!is_alone).then(|| world.subscriber("bob/w", JOBS, 1));
        jobs(&mut world, publisher, 0..200, 1);
        world.calm();
        world.mqtt_cut(bad);
        world.calm();
        let good = early.unwrap_or_else(|| world.subscriber("bob/w", JOBS, 1));
        world.calm();
        assert_eq!(BTreeSet::from_iter(world.got(good)).len(), 200, "{is_alone}");
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
    }
}

#[test]
fn what_a_departed_member_has_not_acknowledged_goes_to_another() {
    for seed in 0..80 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (good, publisher) = (world.subscriber("bob/w", JOBS, 1), world.client("ann/c"));
        let bad = world.client_with("cy/w", lasting([0, 1000][draw.below(2)]));
        world.subscribe(bad, JOBS, options(1));
        world.clients[bad].is_stalled = true;
        for number in 0..20 {
            world.send_publish(publisher, message("jobs", &number.to_string(), 1));
            take_steps(&mut world, &mut draw, 12);
        }
        world.mqtt_cut(bad);
        take_steps(&mut world, &mut draw, 40);
        leader_fails(&mut world, &mut draw);
        world.calm();
        assert_eq!(BTreeSet::from_iter(world.got(good)).len(), 20, "seed {seed}");
        assert_eq!(world.rows_in(Table::MqttQueue), 0, "seed {seed}");
    }
}

#[test]
fn a_member_gets_what_a_failed_leader_was_about_to_hand_on() {
    for seed in 0..200 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (good, publisher) = (world.subscriber("bob/w", JOBS, 1), world.client("ann/c"));
        let properties = [Property::SessionExpiry(99), Property::ReceiveMaximum(1)]
            .into_iter()
            .collect();
        let slow = world.client_with(
            "cy/w",
            Connect {
                properties,
                ..Connect::default()
            },
        );
        for filter in [JOBS, "own"] {
            world.subscribe(slow, filter, options(1));
        }
        world.clients[slow].is_stalled = true;
        jobs(&mut world, publisher, 0..6, 1);
        world.publish(publisher, message("own", "x", 2));
        let is_handing_on = (0..20).any(|_| {
            world.drain();
            world.pass(std::time::Duration::from_millis(250));
            world.is_deleting(Table::MqttQueue)
        });
        assert!(is_handing_on);

        world.clients[slow].is_stalled = false;
        let id = world.clients[slow].messages[0].id;
        world.mqtt_send(slow, Packet::PubAck(heronry_mqtt::Ack::new(id)));
        take_steps(&mut world, &mut draw, 8);
        let shard = world.shard_of(&desk("cy").bare());
        world.fault(Fault::Leader {
            shard,
            keep_messages: true,
            keep_batches: false,
        });
        world.calm();
        let got = BTreeSet::from_iter([world.got(good), world.got(slow)].concat());
        assert_eq!(got.len(), 7, "seed {seed}: {got:?}");
    }
}

#[test]
fn qos_2_stays_with_the_member_that_it_was_sent_to() {
    let mut world = world();
    let properties = [Property::SessionExpiry(99), Property::ReceiveMaximum(2)]
        .into_iter()
        .collect();
    let (good, publisher) = (world.subscriber("bob/w", JOBS, 2), world.client("ann/c"));
    let bad = world.client_with(
        "cy/w",
        Connect {
            properties,
            ..Connect::default()
        },
    );
    world.subscribe(bad, JOBS, options(2));
    world.clients[bad].is_stalled = true;
    jobs(&mut world, publisher, 0..10, 2);
    world.leave_silently(bad);
    world.calm();
    world.clients[bad].is_stalled = false;
    world.reconnect(bad);
    let (good, bad) = (world.got(good), world.got(bad));
    assert_eq!(
        (
            good.len(),
            bad.len(),
            BTreeSet::from_iter(good.iter().chain(&bad)).len()
        ),
        (8, 2, 10)
    );
    assert_eq!(world.rows_in(Table::MqttQueue), 0);
}

#[test]
fn a_lone_member_keeps_its_messages_in_order_until_another_comes() {
    for has_company in [false, true] {
        let mut world = world();
        let (mut member, publisher) = (world.subscriber("bob/w", JOBS, 1), world.client("ann/c"));
        world.subscribe(member, "own", options(1));
        world.leave_silently(member);
        world.publish(publisher, message("own", "x", 1));
        jobs(&mut world, publisher, 0..3, 1);
        world.calm();
        let before = world.batches;
        world.calm();
        assert_eq!(world.batches, before);
        let mut expected = vec!["own x", "jobs 0", "jobs 1", "jobs 2"];
        if has_company {
            let away = std::mem::replace(&mut member, world.subscriber("cy/w", JOBS, 1));
            world.calm();
            world.reconnect(away);
            assert_eq!(world.got(away), [expected.remove(0)]);
        } else {
            world.reconnect(member);
        }
        assert_eq!(world.got(member), expected);
    }
}

#[test]
fn a_message_is_not_handed_to_a_member_that_may_not_read_it() {
    let mut world = world();
    world.configure(|config| config.topics_are_open = false);
    let (reader, stranger) = (
        world.subscriber("ann/w", "$share/g/+", 1),
        world.subscriber("bob/w", "$share/g/+", 1),
    );
    let publisher = world.client("ann/c");
    world.leave_silently(reader);
    jobs(&mut world, publisher, 0..3, 1);
    world.calm();
    let before = world.batches;
    world.calm();
    assert_eq!(world.batches, before);
    world.reconnect(reader);
    assert_eq!((world.got(stranger).len(), world.got(reader).len()), (0, 3));
}

/// Ann is a device with a profile, which hears only Bob, its owner.
#[test]
fn a_message_that_is_handed_on_has_the_rights_of_its_publisher() {
    for first in ["ann/1", "dan/1"] {
        let (mut world, _) = crate::things::profiles::tasmota();
        let (owner, stranger) = (world.client("bob/c"), world.client("cy/c"));
        let leaving = world.client(first);
        world.subscribe(leaving, JOBS, options(1));
        world.clients[leaving].is_stalled = true;
        world.publish(owner, message("jobs", "ON", 1));
        world.publish(stranger, message("jobs", "OFF", 1));
        let next = world.subscriber("ann/2", JOBS, 1);
        world.leave_silently(leaving);
        world.calm();
        assert_eq!(world.got(next), ["jobs ON"], "{first}");
    }
}
