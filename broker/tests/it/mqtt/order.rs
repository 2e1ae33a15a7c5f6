//! Order: of one client's messages across topics, of its will among them, and of retained values among live ones.

use super::faults::{leader_fails, node_dies, take_steps};
use super::*;
use heronry_broker::testkit::{Fault, Seed};

impl World {
    /// A topic in each shard.
    pub(crate) fn topic_of_each_shard(&self) -> Vec<String> {
        let is_in =
            |shard, name: &String| self.shard_config().shard_of(&format!("pubsub.example.org/{name}")).0 == shard;
        Vec::from_iter((0..3).map(|shard| {
            (0..99)
                .map(|n| format!("t/{n}"))
                .find(|name| is_in(shard, name))
                .unwrap()
        }))
    }

    /// The shard of ann's clients, another one, and a topic in each.
    pub(super) fn near_and_far(&self) -> (usize, String, String) {
        let (topics, near) = (self.topic_of_each_shard(), self.shard_of(&desk("ann").bare()));
        let far = (near + 1) % 3;
        (far, topics[near].clone(), topics[far].clone())
    }
}

fn numbers(got: &[String]) -> Vec<u32> {
    Vec::from_iter(
        got.iter()
            .map(|got| got.split_once(' ').unwrap().1.parse::<u32>().unwrap()),
    )
}

#[test]
fn a_burst_to_many_topics_arrives_as_it_was_sent() {
    for seed in 0..18 {
        let (topology, qos) = ([Topology::Apart, Topology::Alone][seed as usize % 2], (seed % 3) as u8);
        let mut world = world_of(topology, seed);
        let clients = [
            ("bob/c", "t/+", 2),
            ("cy/c", "#", 1),
            ("dan/c", "#", 0),
            ("eve/c", "$share/g/#", 1),
        ]
        .map(|(name, filter, qos)| world.subscriber(name, filter, qos));
        // Its rows make the others in its shard wait for commits.
        let (away, publisher) = (world.subscriber("dan/away", "t/3", 1), world.client("ann/c"));
        world.leave_silently(away);
        for number in 0..200 {
            let (topic, retain) = (format!("t/{}", number % 11), number % 7 == 0);
            world.send_publish(
                publisher,
                Publish {
                    retain,
                    ..message(&topic, &number.to_string(), qos)
                },
            );
        }
        for client in clients {
            assert_eq!(numbers(&world.got(client)), Vec::from_iter(0..200), "seed {seed}");
        }
    }
}

#[test]
fn later_messages_are_asked_about_while_the_first_waits() {
    let mut world = world();
    let (far, here, there) = world.near_and_far();
    let (subscriber, publisher) = (world.subscriber("ann/sub", "#", 1), world.client("ann/c"));
    world.stall(Stall::Shard(far));
    world.send_publish(publisher, message(&there, "1", 1));
    world.publish(publisher, message(&here, "2", 1));
    assert_eq!((world.rows_in(Table::PubsubItem), world.got(subscriber).len()), (1, 0));
    world.go_on();
    assert_eq!(numbers(&world.got(subscriber)), [1, 2]);
}

#[test]
fn nothing_passes_a_message_that_a_client_of_3_1_1_will_repeat() {
    for qos in [1, 2] {
        let mut world = world();
        let (far, here, there) = world.near_and_far();
        let (subscriber, publisher) = (world.subscriber("ann/sub", "#", 2), world.client("ann/c"));
        world.leave_silently(publisher);
        world.clients[publisher].connect.version = heronry_mqtt::Version::V3_1_1;
        world.reconnect(publisher);
        world.stall(Stall::Shard(far));
        world.send_publish(publisher, message(&there, "1", qos));
        world.publish(publisher, message(&here, "2", qos));
        world.sleep(11);
        assert_eq!(world.clients[publisher].edge, None);
        world.go_on();
        world.reconnect(publisher);
        assert_eq!(numbers(&world.got(subscriber)), [1, 2]);
    }
}

#[test]
fn nothing_passes_a_message_that_times_out_after_its_client_has_left() {
    for qos in [1, 2] {
        let mut world = world();
        let (far, here, there) = world.near_and_far();
        let subscriber = world.subscriber("ann/sub", "#", 2);
        let publisher = world.client_with("ann/c", lasting(100));
        world.stall(Stall::Shard(far));
        world.send_publish(publisher, message(&there, "1", qos));
        world.publish(publisher, message(&here, "2", qos));
        world.leave_silently(publisher);
        world.sleep(11);
        world.go_on();
        world.reconnect(publisher);
        assert_eq!(numbers(&world.got(subscriber)), [1, 2], "QoS {qos}");
    }
}

#[test]
fn nothing_passes_a_message_whose_refusal_dies_with_its_edge() {
    for qos in [1, 2] {
        let mut world = world();
        let (far, here, there) = world.near_and_far();
        let subscriber = world.subscriber("ann/sub", "#", 2);
        let publisher = world.client_with("ann/c", lasting(100));
        world.stall(Stall::Shard(far));
        world.send_publish(publisher, message(&there, "1", qos));
        world.publish(publisher, message(&here, "2", qos));
        world.sleep(9);
        world.stall(Stall::Edge(world.clients[publisher].edge.unwrap()));
        world.sleep(2);
        node_dies(&mut world, &mut Seed::new(1), 1);
        world.go_on();
        world.drain();
        world.reconnect(publisher);
        assert_eq!(numbers(&world.got(subscriber)), [1, 2], "QoS {qos}");
    }
}

#[test]
fn qos_0_waits_only_once_for_a_shard_that_does_not_answer() {
    let mut world = world();
    let (far, here, there) = world.near_and_far();
    let (subscriber, publisher) = (world.subscriber("ann/sub", "#", 0), world.client("ann/c"));
    world.stall(Stall::Shard(far));
    for (number, seconds) in [(1, 11), (2, 0)] {
        world.send_publish(publisher, message(&there, "0", 0));
        world.publish(publisher, message(&here, &number.to_string(), 0));
        world.sleep(seconds);
        assert_eq!(numbers(&world.got(subscriber)), [number]);
    }
    world.go_on();
    world.drain();
    world.publish(publisher, message(&there, "3", 0));
    assert_eq!(numbers(&world.got(subscriber)).last(), Some(&3));
}

#[test]
fn a_refusal_stays_one_under_the_next_leader() {
    for seed in 0..80 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.configure(|config| config.topics_are_open = false);
        let (owner, publisher) = (world.client("bob/c"), world.subscriber("ann/c", "own", 1));
        world.publish(owner, message("closed", "x", 1));
        world.clients[publisher].answers.clear();
        for topic in ["own", "closed", "own"] {
            world.send_publish(publisher, message(topic, "x", 1 + u8::from(seed % 2 == 1)));
        }
        take_steps(&mut world, &mut draw, 40);
        leader_fails(&mut world, &mut draw);
        world.calm();
        let answers = &mut world.clients[publisher].answers;
        answers.retain(|answer| !matches!(answer, Packet::PubComp(_)));
        let reasons = [(); 3].map(|()| world.reason(publisher));
        assert_eq!(
            reasons,
            [Reason::SUCCESS, Reason::NOT_AUTHORIZED, Reason::SUCCESS],
            "seed {seed}"
        );
        assert_eq!(world.got(publisher).len(), 2, "seed {seed}");
    }
}

#[test]
fn a_will_comes_between_the_messages_of_its_connection_and_the_next() {
    for seed in 0..80 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let watcher = world.subscriber("bob/c", "#", 1);
        let device = world.client_with(&format!("{}/d", USERS[draw.below(6)]), with_will(lasting(100), 0));
        world.send_publish(device, message("t/1", "before", 1));
        assert!(world.until(0, |world| world.clients[device].unanswered.is_empty()));
        world.mqtt_cut(device);
        take_steps(&mut world, &mut draw, 20);
        world.mqtt_connect(device);
        world.send_publish(device, message("t/2", "after", 1));
        take_steps(&mut world, &mut draw, 30);
        leader_fails(&mut world, &mut draw);
        world.calm();
        assert_eq!(
            world.got(watcher),
            ["t/1 before", "will gone", "t/2 after"],
            "seed {seed}"
        );
        assert_eq!(world.rows_in(Table::MqttWill), 0);
    }
}

#[test]
fn a_retained_counter_never_goes_backwards_and_ends_at_its_last_value() {
    for seed in 0..240 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let (qos, granted) = (1 + draw.below(2) as u8, draw.below(3) as u8);
        let user = USERS[draw.below(6)];
        // With a neighbour the route is there before the subscription.
        if draw.below(2) == 0 {
            world.subscriber(&format!("{user}/neighbour"), "meter/#", 1);
        }
        let (meter, panel) = (world.client("ann/meter"), world.client(&format!("{user}/panel")));
        let subscribes_at = [draw.below(12), draw.below(24)];
        let mut may_repeat = subscribes_at[1] < 12;
        for number in 0..12 {
            world.send_publish(
                meter,
                Publish {
                    retain: true,
                    ..message("meter/total", &number.to_string(), qos)
                },
            );
            if subscribes_at.contains(&number) {
                world.send_subscribe(panel, "meter/#", options(granted), &[]);
            }
            take_steps(&mut world, &mut draw, 12);
            if granted > 0 && draw.below(12) == 0 {
                leader_fails(&mut world, &mut draw);
                may_repeat = true;
            }
        }
        world.calm();
        let got = numbers(&world.got(panel));
        assert!(got.is_sorted() && got.last() == Some(&11), "seed {seed}: {got:?}");
        assert!(
            may_repeat || got.is_sorted_by(|one, next| one < next),
            "seed {seed}: {got:?}"
        );
    }
}

#[test]
fn a_new_subscriber_gets_the_retained_value_before_newer_messages_without_the_flag() {
    for seed in 0..60 {
        let (mut world, mut draw, qos) = (world_of(Topology::Apart, seed), Seed::new(seed), (seed % 2) as u8);
        let (meter, panel) = (world.client("ann/meter"), world.client("bob/panel"));
        world.subscriber("bob/neighbour", "#", 1);
        world.publish(meter, retained("t", "0"));
        world.sleep(11);
        world.send_subscribe(panel, "#", options(1), &[]);
        for number in 1..40 {
            world.send_publish(meter, message("t", &number.to_string(), qos));
            take_steps(&mut world, &mut draw, 8);
        }
        let got = numbers(&world.got(panel));
        assert!(got.is_sorted() && got.first() == Some(&0), "seed {seed}: {got:?}");
    }
}

#[test]
fn below_level_11_the_topic_delivers_and_nothing_new_is_written() {
    let mut world = world();
    world.set_level(10);
    let clients = ["bob/1", "bob/2", "cy/c"].map(|name| world.subscriber(name, "t", 2));
    let (member, publisher) = (
        world.subscriber("dan/c", "$share/g/t", 1),
        world.client_with("ann/c", with_will(lasting(9), 0)),
    );
    clients
        .into_iter()
        .chain([member])
        .for_each(|client| world.leave_silently(client));
    let publish_all = |world: &mut World, first: u8| {
        for qos in [1, 2] {
            world.publish(publisher, message("t", &format!("{:<20000}", first + qos), qos));
        }
    };
    publish_all(&mut world, 0);
    world.sleep(2);
    let new_tables = [Table::MqttSequenced, Table::MqttPayload, Table::MqttWill];
    assert_eq!(new_tables.map(|table| world.rows_in(table)), [0; 3]);
    world.set_level(11);
    publish_all(&mut world, 2);
    for client in clients.into_iter().chain([member]) {
        world.reconnect(client);
        assert_eq!(numbers(&world.got(client)), [1, 2, 3, 4]);
    }
}

#[test]
fn a_restart_does_not_bring_older_messages_to_a_new_subscriber() {
    let mut world = world_of(Topology::Alone, 1);
    world.subscriber("bob/neighbour", "t", 1);
    let meter = world.client("ann/meter");
    ["1", "2"]
        .into_iter()
        .for_each(|value| world.publish(meter, retained("t", value)));
    let panel = world.subscriber("bob/panel", "t", 1);
    assert!(world.rows_in(Table::Outbox) > 0);
    world.fault(Fault::Node {
        node: 0,
        keep_messages: false,
        keep_batches: true,
    });
    world.restart_edges();
    world.calm();
    assert!(world.reconnect(panel));
    assert_eq!(world.got(panel), ["t 2"]);
}

#[test]
fn a_lone_node_keeps_the_order_when_the_topic_or_the_connection_changes() {
    for seed in 0..60 {
        let (mut world, mut draw) = (world_of(Topology::Alone, seed), Seed::new(seed));
        let (watcher, topics) = (world.subscriber("bob/c", "#", 0), world.topic_of_each_shard());
        let (device, mut topic) = (world.client("ann/c"), &topics[0]);
        for number in 0..90 {
            if draw.below(20) == 0 {
                topic = &topics[draw.below(3)];
            }
            let retain = draw.below(15) == 0;
            world.send_publish(
                device,
                Publish {
                    retain,
                    ..message(topic, &number.to_string(), 0)
                },
            );
            take_steps(&mut world, &mut draw, 3);
            if number % 30 == 29 {
                world.mqtt_send(device, Packet::Disconnect(heronry_mqtt::Outcome::default()));
                assert!(world.until(0, |world| world.clients[device].edge.is_none()));
                world.mqtt_connect(device);
            }
        }
        assert_eq!(numbers(&world.got(watcher)), Vec::from_iter(0..90), "seed {seed}");
    }
}

#[test]
fn a_further_filter_gets_nothing_older_than_its_client_has_had_although_a_next_leader_gets_it_again() {
    for is_added_early in [false, true] {
        let mut world = world();
        let (far, old, _) = world.near_and_far();
        let near = world.shard_of(&desk("ann").bare());
        let user = USERS.iter().find(|user| world.shard_of(&desk(user).bare()) == far);
        let publisher = world.client(&format!("{}/c", user.unwrap()));
        let (other, client) = (
            world.subscriber("ann/other", &old, 1),
            world.subscriber("ann/c", "new", 1),
        );
        // Its missing PUBACK keeps both messages in their outbox.
        world.clients[other].is_stalled = true;
        world.publish(publisher, message(&old, "1", 1));
        world.publish(publisher, message("new", "2", 1));
        assert_eq!(world.got(client), ["new 2"]);
        world.stall(Stall::Shard(far));
        if is_added_early {
            assert_eq!(world.subscribe(client, &old, options(1)), Reason(1));
        }
        let (shard, keep_messages, keep_batches) = (near, false, true);
        world.fault(Fault::Leader {
            shard,
            keep_messages,
            keep_batches,
        });
        world.leave_silently(client);
        assert!(world.reconnect(client));
        world.send_subscribe(client, &old, options(1), &[]);
        world.drain();
        world.clients[other].is_stalled = false;
        world.go_on();
        world.calm();
        assert_eq!(world.reason(client), Reason(1));
        world.publish(publisher, message(&old, "3", 1));
        let mut got = numbers(&world.got(client));
        got.retain(|number| *number != 2);
        assert_eq!(got, [3], "added early: {is_added_early}");
    }
}

#[test]
fn a_message_that_a_filter_has_missed_before_its_suback_does_not_come_from_the_next_leader() {
    let mut world = world();
    let (topics, shard) = (world.topic_of_each_shard(), world.shard_of(&desk("ann").bare()));
    let (far, third) = ((shard + 1) % 3, (shard + 2) % 3);
    let user = USERS.iter().find(|user| world.shard_of(&desk(user).bare()) == far);
    let publisher = world.client(&format!("{}/c", user.unwrap()));
    world.publish(publisher, retained(&topics[third], "0"));
    let (other, client) = (
        world.subscriber("ann/other", "t/+", 1),
        world.subscriber("ann/c", &topics[shard], 1),
    );
    // The SUBACK waits for the retained value, and the other's missing PUBACK keeps both messages in their outbox.
    world.stall(Stall::Shard(third));
    world.clients[other].is_stalled = true;
    world.send_subscribe(client, "t/+", options(1), &[]);
    world.drain();
    world.publish(publisher, message(&topics[far], "1", 1));
    world.publish(publisher, message(&topics[shard], "2", 1));
    world.go_on();
    assert_eq!(numbers(&world.got(client)), [2, 0]);
    world.stall(Stall::Shard(far));
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: true,
    });
    world.leave_silently(client);
    assert!(world.reconnect(client));
    world.clients[other].is_stalled = false;
    world.go_on();
    world.calm();
    world.publish(publisher, message(&topics[far], "3", 1));
    let mut got = numbers(&world.got(client));
    got.retain(|number| ![0, 2].contains(number));
    assert_eq!(got, [3]);
}

#[test]
fn a_repeated_frame_does_not_follow_the_newer_retained_value() {
    for steps in 0..30 {
        let mut world = world_of(Topology::Apart, steps);
        let publisher = world.client("ann/c");
        for value in ["1", "2"] {
            world.send_publish(publisher, retained("t", value));
        }
        (0..steps).for_each(|_| _ = world.step());
        world.stall(Stall::Edge(world.clients[publisher].edge.unwrap()));
        world.drain();
        let subscriber = world.subscriber("bob/c", "t", 1);
        let shard = world.shard_of(&desk("ann").bare());
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: true,
        });
        world.go_on();
        world.calm();
        let got = world.got(subscriber);
        assert!(got.is_sorted() && got.last().unwrap() == "t 2", "{steps}: {got:?}");
    }
}

#[test]
fn a_retained_value_waits_for_older_ones_behind_a_repeated_subscribe() {
    let mut world = world();
    let (far, here, there) = world.near_and_far();
    let (client, shard) = (world.client("ann/c"), world.shard_of(&desk("ann").bare()));
    // Both values are stored while the message before them waits, and the edge hears no answer.
    world.stall(Stall::Shard(far));
    world.send_subscribe(client, &here, options(1), &[]);
    world.send_publish(client, message(&there, "0", 1));
    for value in ["1", "2"] {
        world.send_publish(client, retained(&here, value));
    }
    world.run_with_stalled_links(shard);
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: true,
    });
    world.go_on();
    world.sleep(2);
    assert_eq!(numbers(&world.got(client)), [1, 2]);
}
