//! Lists and aggregators decide about an account's things in other shards, without a copy in every shard. The parties are
//! those of [`super::owners`].

use super::owner_copies::{LIST, adds, aggregate, far_topics, fill_slice, household, keepers, kill};
use super::owner_copies::{rows_added, shard_of, with_shards};
use super::owners::{DONE, POLICY, claim, remove_account, request, rule, sell};
use super::rules::apply;
use super::rules_in_xmpp::{creation, iq};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;
use heronry_broker::levels;
use heronry_broker::testkit::Fault;

pub(super) fn connected(shards: u16, users: &[&str]) -> World {
    let mut world = with_shards(shards, users);
    let connects = String::from_iter(users.iter().map(|user| format!("{user}/desk connects\n")));
    conversation::play(&Conversation::read(&connects).unwrap(), &mut world).unwrap();
    apply(&mut world, POLICY);
    world
}

fn lists(world: &mut World, user: &str, topic: &str) -> bool {
    let list = world.stanza(user, &iq("get", LIST));
    assert_has(&list, DONE);
    list.contains(topic)
}

#[test]
fn a_device_whose_owner_lists_nodes_and_has_an_aggregator_has_as_many_rows_at_64_shards_as_at_4() {
    let [few, many] = [4, 64].map(|shards| {
        let mut world = connected(shards, &["ann", "bob", "lamp"]);
        claim(&mut world, "ann", "bob");
        let taken = ["ann", "lamp"].map(|user| shard_of(&world, user));
        let shard_of_node = |node: &String| world.shard_config().shard_of(&format!("pubsub.example.org/{node}"));
        let mut nodes = (0..).map(|number| format!("d/ann/{number}"));
        let sum = nodes
            .find(|node| !taken.contains(&shard_of_node(node).0.into()))
            .unwrap();
        world.sets("ann", &creation(&sum, &[("heronry#aggregate", "sum")]));
        assert!(lists(&mut world, "ann", &sum));
        let added = rows_added(&mut world, |world| claim(world, "ann", "lamp"));
        let lamp = world.client("lamp/c");
        world.publish(lamp, retained("d/lamp/state", "on"));
        assert!(lists(&mut world, "ann", "d/lamp/state"));
        assert_eq!(keepers(&world, "lamp").len(), 3);
        added
    });
    assert_eq!(few, many);
}

#[test]
fn a_list_follows_rules_sales_and_removals() {
    let mut world = household(levels::HIGHEST);
    let ([topic], lamp) = (far_topics(&world, "d/bob/*"), world.client("bob/c"));
    world.publish(lamp, retained(&topic, "on"));
    let listers = |world: &mut World| ["ann", "cy", "dan"].map(|user| lists(world, user, &topic));
    for allows in [true, false] {
        request(&mut world, "ann", &rule("Read", allows, ""));
        assert_eq!(listers(&mut world), [true, allows, false]);
    }
    world.sleep(1);
    sell(&mut world);
    request(&mut world, "dan", &rule("Read", true, ""));
    assert_eq!(listers(&mut world), [false, true, true]);
    assert_eq!(keepers(&world, "bob").len(), 3);
    remove_account(&mut world, "dan");
    assert!(!lists(&mut world, "cy", &topic));
}

#[test]
fn an_owner_of_more_things_than_are_lent_lists_them_all() {
    let names = Vec::from_iter((0..33).map(|number| format!("lamp{number}")));
    let users = Vec::from_iter(names.iter().map(String::as_str).chain(["ann", "fay"]));
    let mut world = connected(4, &users);
    let backend = world.client("fay/c");
    for name in &names {
        claim(&mut world, "ann", name);
        world.publish(backend, retained(&format!("d/{name}/state"), "on"));
    }
    let list = world.stanza("ann", &iq("get", LIST));
    names.iter().for_each(|name| assert_has(&list, &format!("d/{name}/")));
    assert_eq!(keepers(&world, "lamp0").len(), 4);
}

#[test]
fn an_aggregator_reads_the_things_that_its_account_had_before_also_when_leaders_fail() {
    for (victim, steps) in [(0, 4), (0, 30), (0, 80), (1, 30), (1, 60)] {
        let mut world = household(levels::HIGHEST);
        claim(&mut world, "ann", "eve");
        let [sum] = far_topics(&world, "d/eve/*").map(|node| node.replace("eve", "ann"));
        let at_sum = world.shard_config().shard_of(&format!("pubsub.example.org/{sum}")).0;
        let fault = Fault::Leader {
            shard: [at_sum.into(), shard_of(&world, "eve")][victim],
            keep_messages: false,
            keep_batches: steps > 30,
        };
        let total = [("heronry#aggregate", "sum"), ("heronry#aggregate_window", "0")];
        world.expect_fault(world.steps() + steps, fault);
        world.sets("ann", &creation(&sum, &total));
        assert!(keepers(&world, "eve").contains(&at_sum.into()), "{victim} {steps}");
        assert!(keepers(&world, "eve").len() <= 3);
    }
}

#[test]
fn a_follower_of_several_slices_outlasts_a_failover_a_split_and_a_restore_but_not_its_account() {
    let mut world = household(levels::HIGHEST);
    fill_slice(&mut world);
    claim(&mut world, "ann", "eve");
    let nodes = aggregate(&mut world);
    let node = format!("pubsub.example.org/{}", nodes[0]);
    let at_sum = world.shard_config().shard_of(&node).0.into();
    kill(&mut world, at_sum, true);
    adds(&mut world, &nodes, 3, 3);
    let mut restored = with_desks(restored::restore_into(with_shards(10, &[]), &restored::rows(&world)));
    world.split(32);
    world.get_over_split();
    for world in [&mut world, &mut restored] {
        (0..4).for_each(|_| world.sleep(1));
        adds(world, &nodes, 5, 8);
        remove_account(world, "ann");
        (0..4).for_each(|_| world.sleep(1));
        assert_eq!(keepers(world, "ann").len(), 0);
    }
}
