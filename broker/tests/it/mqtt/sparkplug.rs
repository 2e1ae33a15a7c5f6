//! Sparkplug births below `$sparkplug/certificates/` (Sparkplug 3.0 §10.1.4).

use super::faults::{leader_fails, take_steps};
use super::*;
use heronry_broker::testkit::Seed;

const NBIRTH: &str = "spBv1.0/g/NBIRTH/n";
const DBIRTH: &str = "spBv1.0/g/DBIRTH/n/d";

fn aware(mut world: World) -> World {
    world.configure(|config| config.retains_births = true);
    world
}

fn copy(text: &str) -> String {
    format!("$sparkplug/certificates/{text}")
}

/// The retained births, sorted.
fn certificates(world: &mut World) -> Vec<String> {
    let late = world.subscriber(&format!("cy/{}", world.clients.len()), "$sparkplug/#", 0);
    world.calm();
    assert!(world.clients[late].messages.iter().all(|message| message.retain));
    let mut values = world.got(late);
    values.sort_unstable();
    values
}

#[test]
fn each_birth_is_followed_by_its_copy_and_the_last_one_is_retained() {
    let others = [
        "spBv1.0/g/NDATA/n",
        "spBv1.0/g/NBIRTH/n/d",
        "spBv1.0/g/DBIRTH/n",
        "other/g/NBIRTH/n",
    ];
    for seed in 0..12 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let mut world = aware(world_of(topology, seed));
        let (host, node) = (world.subscriber("bob/c", "#", 0), world.client("ann/c"));
        world.subscribe(host, "$sparkplug/#", options(0));
        let mut expected = Vec::new();
        for round in ["1", "2"] {
            for topic in [NBIRTH, DBIRTH].into_iter().chain(others) {
                world.send_publish(node, message(topic, round, 0));
                expected.push(format!("{topic} {round}"));
                expected.extend((!others.contains(&topic)).then(|| copy(&format!("{topic} {round}"))));
            }
        }
        assert_eq!(world.got(host), expected, "seed {seed}");
        let last = [DBIRTH, NBIRTH].map(|topic| copy(&format!("{topic} 2")));
        assert_eq!(certificates(&mut world), last);
        let late = world.subscriber("dan/c", "#", 0);
        assert_eq!(world.got(late), NOTHING);
    }
}

#[test]
fn failing_leaders_hold_no_publisher_up_and_leave_no_older_birth() {
    for seed in 0..12 {
        let (mut world, mut draw) = (aware(world_of(Topology::Apart, seed)), Seed::new(seed));
        let node = world.client("ann/c");
        for round in 0..4 {
            world.send_publish(node, message(NBIRTH, &round.to_string(), round % 3));
            take_steps(&mut world, &mut draw, 30);
            leader_fails(&mut world, &mut draw);
        }
        world.calm();
        world.publish(node, message(NBIRTH, "last", 1));
        assert_eq!(world.clients[node].unanswered, [], "seed {seed}");
        assert_eq!(certificates(&mut world), [copy(&format!("{NBIRTH} last"))]);
    }
}

#[test]
fn no_client_changes_a_copy_and_a_refused_birth_has_none() {
    let mut world = aware(world());
    let (ann, bob, name) = (world.client("ann/c"), world.client("bob/c"), copy(NBIRTH));
    world.publish(ann, message(NBIRTH, "true", 0));
    let outcast = "<affiliation jid='bob@example.org' affiliation='outcast'/>";
    world.pubsub(
        "ann",
        "owner",
        &format!("<affiliations node='{NBIRTH}'>{outcast}</affiliations>"),
    );
    for (client, publish) in [(bob, message(NBIRTH, "forged", 1)), (ann, retained(&name, "forged"))] {
        world.publish(client, publish);
        assert_eq!(world.reason(client), Reason::NOT_AUTHORIZED);
    }
    for (kind, request) in [
        (
            "set",
            format!("<publish node='{name}'><item id='current'><a xmlns='b'/></item></publish>"),
        ),
        ("set", format!("<create node='{name}2'/>")),
        ("owner", format!("<delete node='{name}'/>")),
    ] {
        assert!(world.pubsub("ann", kind, &request).contains("<forbidden"), "{request}");
    }
    assert_eq!(certificates(&mut world), [format!("{name} true")]);
}

#[test]
fn with_rules_the_reader_of_a_copy_needs_one_and_its_publisher_none() {
    let rules = "allow publish who=ann topics=spBv1.0/#
                 allow subscribe who=* topics=#
                 allow subscribe who=cy topics=$sparkplug/certificates/#";
    let mut world = aware(super::rules::ruled(rules));
    let (ann, bob) = (world.client("ann/c"), world.client("bob/c"));
    world.publish(ann, message(NBIRTH, "true", 0));
    world.publish(bob, message(NBIRTH, "forged", 0));
    assert_eq!(world.subscribe(bob, "$sparkplug/#", options(0)), Reason::NOT_AUTHORIZED);
    assert_eq!(certificates(&mut world), [copy(&format!("{NBIRTH} true"))]);
}

#[test]
fn without_the_switch_these_are_ordinary_topics() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, message(NBIRTH, "born", 0));
    world.publish(client, retained(&copy(DBIRTH), "own"));
    assert_eq!(certificates(&mut world), [copy(&format!("{DBIRTH} own"))]);
}
