//! The return of a fleet: what a device costs that subscribes again, and the retained values that it gets.

use super::faults::leader_fails;
use super::*;
use heronry_broker::testkit::Seed;

fn subscribe_to(filters: &[String]) -> Packet {
    Packet::Subscribe(Subscribe {
        id: 1,
        filters: filters
            .iter()
            .map(|filter| (filter.as_str().into(), options(1)))
            .collect(),
        ..Subscribe::default()
    })
}

#[test]
fn a_device_that_returns_and_subscribes_to_what_it_had_costs_one_commit() {
    // Twenty wildcards take two rounds of pages.
    for wildcards in [1, 20] {
        let mut world = world();
        let mut filters = Vec::from_iter((0..wildcards).map(|number| format!("c/{number}/#")));
        filters.push("config/bob".to_owned());
        let (device, publisher) = (world.client_with("bob/c", lasting(1000)), world.client("ann/pub"));
        world.mqtt_send(device, subscribe_to(&filters));
        assert_eq!(world.reason(device), Reason(1));
        world.leave_silently(device);
        world.sleep(5);

        let before = world.batches;
        assert!(world.reconnect(device));
        world.mqtt_send(device, subscribe_to(&filters));
        assert_eq!((world.reason(device), world.batches - before), (Reason(1), 1));
        world.publish(publisher, message("c/0/set", "x", 1));
        assert_eq!(world.got(device), ["c/0/set x"]);
    }
}

#[test]
fn a_repeated_subscription_gets_its_retained_values_whenever_a_leader_fails() {
    // With twenty requests, the first ones are answered before their values are asked for.
    for (requests, seeds) in [(1, 0..120), (20, 0..60)] {
        for seed in seeds {
            let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
            let (device, publisher) = (world.client_with("bob/c", lasting(1000)), world.client("ann/pub"));
            for number in 0..requests {
                world.publish(publisher, retained(&format!("c/{number}/mode"), "eco"));
                world.subscribe(device, &format!("c/{number}/#"), options(1));
            }
            world.sleep(60);
            let expected = std::collections::BTreeSet::from_iter(world.got(device));
            assert_eq!(expected.len(), requests);

            (0..requests).for_each(|number| world.send_subscribe(device, &format!("c/{number}/#"), options(1), &[]));
            world.run(draw.below(30 * requests));
            (0..3).for_each(|_| leader_fails(&mut world, &mut draw));
            world.calm();
            assert_eq!(expected, world.got(device).into_iter().collect(), "seed {seed}");
        }
    }
}

#[test]
fn a_name_behind_a_wildcard_is_found_without_reading_all_retained_values() {
    let mut world = world();
    let (device, publisher) = (world.client("bob/c"), world.client("ann/pub"));
    (0..3000).for_each(|number| world.publish(publisher, retained(&format!("s{number}/d{number}/state"), "on")));
    world.sleep(60);
    let steps_of = |world: &mut World, number: usize, expected: &[&str]| {
        let before = world.steps();
        world.subscribe(device, &format!("+/d{number}/state"), options(0));
        let mut got = world.got(device);
        got.sort();
        assert_eq!(got, expected);
        world.steps() - before
    };
    let first = steps_of(&mut world, 1, &["s1/d1/state on"]);
    steps_of(&mut world, 2, &["s2/d2/state on"]);
    world.publish(publisher, retained("a/d3/state", "new"));
    world.publish(publisher, retained("s4/d4/state", ""));
    world.got(device);
    steps_of(&mut world, 3, &["a/d3/state new", "s3/d3/state on"]);
    steps_of(&mut world, 4, &[]);
    let later = steps_of(&mut world, 5, &["s5/d5/state on"]);
    assert!(later * 3 < first * 2, "{later} steps, and {first} at first");
    world.replace_all_leaders();
    steps_of(&mut world, 6, &["s6/d6/state on"]);
}

#[test]
fn a_long_request_that_is_repeated_makes_no_large_batch() {
    let mut world = world();
    let (device, publisher) = (
        world.client(&format!("bob/{}", "c".repeat(200))),
        world.client("ann/pub"),
    );
    let filters = Vec::from_iter((0..600).map(|number| format!("c/{number}")));
    world.publish(publisher, retained("c/0", "x"));
    for _ in 0..2 {
        world.mqtt_send(device, subscribe_to(&filters));
        while world.step() {
            assert!(world.proposed_bytes().iter().all(|bytes| *bytes < 64 << 10));
        }
        assert_eq!(world.got(device), ["c/0 x"]);
    }
}
