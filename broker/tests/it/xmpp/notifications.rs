//! Notifications in a cluster: one commit for each, and every subscriber gets each once and in order, whatever fails.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::mqtt::faults::{node_dies, take_steps};
use crate::world::World;
use crate::xmpp::rooms::{device, fault, say, use_actors};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_xmpp::xep::pubsub::NS;

/// The first publishes; the last only subscribes and unsubscribes.
const DEVICES: usize = 6;
const NODES: usize = 2;
const ITEMS: usize = 16;

fn request(world: &mut World, who: usize, xml: &str) {
    let iq = format!("<iq type='set' id='1' to='pubsub.example.org'><pubsub xmlns='{NS}'>{xml}</pubsub></iq>");
    say(world, who, &iq);
}

fn subscription(world: &mut World, who: usize, verb: &str, node: usize) {
    request(world, who, &format!("<{verb} node='{node}' jid='{}'/>", device(who)));
}

fn publish(world: &mut World, node: usize, bytes: usize) {
    let item = format!("<item><e xmlns='urn:example'>{}</e></item>", "x".repeat(bytes));
    request(world, 0, &format!("<publish node='{node}'>{item}</publish>"));
}

fn subscribed(topology: Topology, seed: u64) -> World {
    let text: String = (0..DEVICES)
        .map(|who| format!("device{who}/desk connects managed\n"))
        .collect();
    let conversation = Conversation::read(&text).unwrap();
    let mut world = World::stage(topology, seed, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    for node in 0..NODES {
        request(&mut world, 0, &format!("<create node='{node}'/>"));
        world.quiet();
        (1..DEVICES - 1).for_each(|who| subscription(&mut world, who, "subscribe", node));
    }
    world.quiet();
    world
}

fn has_row_in(world: &World, table: Table) -> bool {
    world
        .disks()
        .flat_map(|disk| disk.keys())
        .any(|key| key[2] == table as u8)
}

/// The sequence numbers that each steady subscriber has heard of each node.
fn heard(world: &mut World) -> Vec<Vec<usize>> {
    let mut heard: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (who, stanza) in [world.quiet(), world.quiet()].concat() {
        if stanza.name() == "message" && who != device(DEVICES - 1) {
            let (number, node) = stanza.attr("id").unwrap().split_once(':').unwrap();
            heard
                .entry((who, node.to_owned()))
                .or_default()
                .push(number.parse().unwrap());
        }
    }
    heard.into_values().collect()
}

#[test]
fn subscribers_shards_commit_nothing_wherever_their_edges_are() {
    for topology in [Topology::Apart, Topology::Together] {
        let mut world = subscribed(topology, 1);
        publish(&mut world, 0, 10);
        assert_eq!(heard(&mut world), [[1]; DEVICES - 2]);
        // Such a row would stay for ten seconds.
        assert!(!has_row_in(&world, Table::PubsubNotifying), "{topology:?}");
        assert!(!has_row_in(&world, Table::Outbox), "{topology:?}");
    }
}

/// Publishes while a shard of subscribers, which is not the publisher's, reaches no edge. Returns that shard.
fn publish_into_stalled_links(world: &mut World, items: usize, bytes: usize) -> usize {
    let mut shards = (0..DEVICES - 1).map(|who| world.shard_of(&device(who).bare()));
    let publishers = shards.next().unwrap();
    let shard = shards.find(|shard| *shard != publishers).unwrap();
    for _ in 0..items {
        publish(world, 0, bytes);
        world.run_with_stalled_links(shard);
    }
    shard
}

#[test]
fn a_notification_whose_edge_is_late_gets_a_row_and_leaves_the_outbox() {
    let mut world = subscribed(Topology::Apart, 1);
    let shard = publish_into_stalled_links(&mut world, 1, 10);
    assert!(!has_row_in(&world, Table::PubsubNotifying));
    for _ in 0..2 {
        world.pass(Duration::from_millis(250));
        world.run_with_stalled_links(shard);
    }
    assert!(has_row_in(&world, Table::PubsubNotifying) && !has_row_in(&world, Table::Outbox));
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: true,
    });
    assert_eq!(heard(&mut world), [[1]; DEVICES - 2]);
}

#[test]
fn what_is_lost_with_a_leader_comes_before_what_waits_in_a_queue() {
    for (seed, (bytes, is_queued)) in (0..20).zip([(10, false), (16 << 10, true)].into_iter().cycle()) {
        let mut world = subscribed(Topology::Apart, seed);
        let shard = publish_into_stalled_links(&mut world, 8, bytes);
        assert_eq!(has_row_in(&world, Table::Queue), is_queued);
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: true,
        });
        assert_eq!(
            heard(&mut world),
            [[1, 2, 3, 4, 5, 6, 7, 8]; DEVICES - 2],
            "seed {seed}"
        );
    }
}

#[test]
fn a_new_session_is_not_given_an_old_notification_without_those_after_it() {
    let mut world = subscribed(Topology::Apart, 1);
    world.cut(&device(1));
    while world.step() {}
    publish(&mut world, 0, 10);
    while world.step() {}
    assert!(has_row_in(&world, Table::PubsubNotifying));
    world.connect(&device(1), How::Resuming);
    publish(&mut world, 0, 10);
    world.quiet();
    world.disconnect(&device(1));
    world.connect(&device(1), How::Managed);
    world.fault(Fault::Commit {
        shard: world.shard_of(&device(1).bare()),
    });
    publish(&mut world, 0, 10);
    assert_eq!(heard(&mut world), [[3]; DEVICES - 2]);
}

#[test]
fn each_comes_once_and_in_order_when_a_read_fails() {
    for seed in 0..200 {
        let mut draw = Seed::new(seed);
        let mut world = subscribed([Topology::Alone, Topology::Apart][draw.below(2)], seed);
        publish(&mut world, 0, 10);
        take_steps(&mut world, &mut draw, 40);
        world.fault(Fault::Read { shard: draw.below(3) });
        publish(&mut world, 0, 10);
        while world.step() {}
        world.pass(Duration::from_secs(1));
        publish(&mut world, 0, 10);
        assert_eq!(heard(&mut world), [[1, 2, 3]; DEVICES - 2], "seed {seed}");
    }
}

/// Two leaders fail. Between the publishes come other effects of the same shards, late edges, and a device that loses
/// its socket.
fn publish_through_faults(seed: u64, bytes: usize, by_actors: bool) {
    let mut draw = Seed::new(seed);
    let mut world = subscribed([Topology::Apart, Topology::Together][draw.below(2)], seed);
    let cut_at = draw.below(2 * ITEMS);
    let panic = by_actors.then(|| use_actors(&mut world, &mut draw));
    for item in 0..ITEMS {
        if let Some(panic) = panic.filter(|_| item == ITEMS / 4) {
            world.fault(panic);
        }
        if item % (ITEMS / 2) == 0 {
            world.expect_fault(world.steps() + draw.below(200), fault(&mut draw));
        }
        if item == cut_at {
            world.cut(&device(1));
        }
        publish(&mut world, item % NODES, bytes);
        match draw.below(12) {
            0 => subscription(&mut world, DEVICES - 1, "subscribe", 0),
            1 => subscription(&mut world, DEVICES - 1, "unsubscribe", 0),
            2 => world.pass(Duration::from_millis(250)),
            _ => {}
        }
        for _ in 0..draw.below(60) {
            world.step();
        }
    }
    if cut_at < ITEMS {
        world.connect(&device(1), How::Resuming);
    }
    let all = vec![Vec::from_iter(1..=ITEMS / NODES); NODES * (DEVICES - 2)];
    assert_eq!(heard(&mut world), all, "seed {seed}");
    assert!(!has_row_in(&world, Table::Outbox), "seed {seed}");
}

#[test]
fn each_comes_once_and_in_order_whichever_leaders_fail() {
    (0..1000).for_each(|seed| publish_through_faults(seed, 10, false));
}

#[test]
fn each_comes_once_and_in_order_where_some_wait_in_the_queues_of_sessions() {
    (0..100).for_each(|seed| publish_through_faults(seed, 16 << 10, false));
}

#[test]
fn each_comes_once_and_in_order_where_the_nodes_actors_cut_the_slices_and_panic() {
    (0..300).for_each(|seed| publish_through_faults(seed, if seed % 10 == 0 { 16 << 10 } else { 10 }, true));
}

/// The edge would drop the repeats, and cannot tell the shard that they do not count.
#[test]
fn notifications_and_answers_come_once_when_an_edge_dies_during_a_replay() {
    for seed in 0..500 {
        let mut draw = Seed::new(seed);
        let mut world = subscribed(Topology::Apart, seed);
        for item in 0..8 {
            if item == 5 {
                world.fault(Fault::Commit { shard: draw.below(3) });
            }
            publish(&mut world, 0, 10);
            take_steps(&mut world, &mut draw, 40);
        }
        node_dies(&mut world, &mut draw, seed as usize % 2);
        while world.step() {}
        world.restart_edges();
        for who in (0..DEVICES).map(device) {
            let device = world.told(&who);
            world.fault(Fault::Socket { device });
            world.connect(&who, How::Resuming);
        }
        let heard = [world.quiet(), world.quiet()].concat();
        let ids = |who| {
            let own = heard.iter().filter(|(to, _)| *to == device(who));
            Vec::from_iter(own.map(|(_, stanza)| stanza.attr("id").unwrap()))
        };
        assert_eq!(ids(0), ["1"; 8], "seed {seed}");
        for who in 1..DEVICES - 1 {
            assert_eq!(ids(who).join(" "), "1:0 2:0 3:0 4:0 5:0 6:0 7:0 8:0", "seed {seed}");
        }
    }
}

/// The devices do not resume, but bind again.
#[test]
fn resources_stay_subscribed_and_miss_nothing_when_edge_and_leader_die() {
    for seed in 0..100 {
        let mut draw = Seed::new(seed);
        let mut world = subscribed(Topology::Together, seed);
        let normal = "<field var='pubsub#notification_type'><value>normal</value></field>";
        let form = format!("<x xmlns='jabber:x:data' type='submit'>{normal}</x>");
        request(
            &mut world,
            0,
            &format!("<create node='2'/><configure>{form}</configure>"),
        );
        world.quiet();
        (1..DEVICES - 1).for_each(|who| subscription(&mut world, who, "subscribe", 2));
        world.quiet();
        publish(&mut world, 2, 10);
        let mut heard = world.quiet();
        node_dies(&mut world, &mut draw, seed as usize % 3);
        for devices in [0..1, 1..DEVICES - 1] {
            for who in devices {
                heard.extend(world.quiet());
                let told = world.told(&device(who));
                world.fault(Fault::Socket { device: told });
                world.connect(&device(who), How::Managed);
                say(&mut world, who, "<presence/>");
                heard.extend(world.quiet());
            }
            publish(&mut world, 2, 10);
            heard.extend(world.quiet());
        }
        for who in (1..DEVICES - 1).map(device) {
            let own = heard.iter().filter(|(to, it)| *to == who && it.name() == "message");
            let ids = BTreeSet::from_iter(own.map(|(_, stanza)| stanza.attr("id").unwrap()));
            assert_eq!(Vec::from_iter(ids), ["1:2", "2:2", "3:2"], "seed {seed}: {who}");
        }
    }
}
