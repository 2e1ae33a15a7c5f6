//! The actors of topics and sessions: audiences of several tiny slices, and queues of several tiny reads.

use std::collections::BTreeSet;

use super::faults::{leader_fails, node_dies, publish_through, take_steps};
use super::*;
use crate::xmpp::rooms::{fault, use_actors};
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::Unsubscribe;

/// A world with slices of one or two subscriptions, and reads of two rows.
fn sliced(topology: Topology, seed: u64) -> World {
    let mut world = world_of(topology, seed);
    use_actors(&mut world, &mut Seed::new(seed));
    world.configure(|config| config.limits.drain_rows = 2);
    world
}

fn panic(draw: &mut Seed) -> Fault {
    let (shard, panics) = (draw.below(3), 1 + draw.below(2));
    Fault::Actors { shard, panics }
}

fn leader_or_actor_fails(world: &mut World, draw: &mut Seed) {
    match draw.below(3) {
        0 => world.fault(panic(draw)),
        _ => leader_fails(world, draw),
    }
}

/// Those of the messages that are to one of these topics.
fn of_topics(sent: &[String], topics: &[&str]) -> Vec<String> {
    let is_of = |sent: &&String| topics.iter().any(|topic| sent.starts_with(topic));
    sent.iter().filter(is_of).cloned().collect()
}

impl World {
    /// Clients of bob whose names come before `bob/z`, which make the audience of these filters large.
    fn crowd(&mut self, filters: &[&str], qos: u8) -> Vec<usize> {
        let subscriber = |id| {
            let client = self.client_with(&format!("bob/{id}"), lasting(1000));
            for filter in filters {
                self.subscribe(client, filter, options(qos));
            }
            client
        };
        (0..3).map(subscriber).collect()
    }

    /// A client that takes so many messages at a time.
    fn narrow_subscriber(&mut self, name: &str, filter: &str, qos: u8, window: u16) -> usize {
        let properties = [Property::SessionExpiry(1000), Property::ReceiveMaximum(window)];
        let connect = Connect {
            properties: properties.into_iter().collect(),
            ..Connect::default()
        };
        let client = self.client_with(name, connect);
        self.subscribe(client, filter, options(qos));
        client
    }
}

#[test]
fn a_fault_at_any_step_of_a_fan_out_neither_loses_nor_repeats_nor_reorders() {
    for step in 0.. {
        let (mut world, mut draw) = (sliced(Topology::Apart, step), Seed::new(step));
        let qos = 1 + draw.below(2) as u8;
        let (crowd, last) = (world.crowd(&["big"], qos), world.subscriber("bob/z", "+", qos));
        let publisher = world.client("ann/pub");
        // The slices before this client need no rows.
        world.leave_silently(crowd[2]);
        world.send_publish(publisher, message("big", "1", qos));
        world.send_publish(publisher, message("small", "2", qos));
        let is_over = !(0..step).all(|_| world.step());
        let mut trouble = fault(&mut draw);
        if let Fault::Leader { shard, .. } | Fault::Deposed { shard, .. } | Fault::Commit { shard } = &mut trouble
            && step % 4 != 0
        {
            *shard = world.shard_of(&desk("bob").bare());
        }
        world.fault(trouble);
        world.calm();
        world.reconnect(crowd[2]);
        assert_eq!(world.got(last), ["big 1", "small 2"], "step {step}");
        for client in crowd {
            assert_eq!(world.got(client), ["big 1"], "step {step}");
        }
        if is_over && qos == 2 {
            break;
        }
    }
}

#[test]
fn no_client_of_a_large_audience_notices_that_leaders_and_actors_fail() {
    for seed in 0..24 {
        let (mut world, qos) = (sliced(Topology::Apart, seed), 1 + (seed % 2) as u8);
        let crowd = world.crowd(&["t/0", "t/3", "+/3"], qos);
        let all =
            [("bob/z", "t/+"), ("bob/1a", "$share/g/t/#")].map(|(name, filter)| world.subscriber(name, filter, qos));
        let volatile = world.subscriber("bob/0a", "t/0", 0);
        // The rows of one slice need several batches.
        let width = if seed % 8 < 2 { 65_000 } else { 0 };
        let sent = publish_through(&mut world, seed, qos, (10, width), leader_or_actor_fails);
        for client in all {
            assert_eq!(world.got(client), sent, "seed {seed}");
        }
        for client in crowd {
            assert_eq!(world.got(client), of_topics(&sent, &["t/0", "t/3"]), "seed {seed}");
        }
        assert!(world.got(volatile).is_sorted(), "seed {seed}");
    }
}

#[test]
fn slices_and_backlogs_keep_their_qos_when_nodes_and_sockets_die() {
    for seed in 0..36 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, qos) = (sliced(topology, seed), if seed % 4 == 0 { 1 } else { 2 });
        let mut clients = world.crowd(&["t/+"], qos);
        clients.push(world.narrow_subscriber("bob/z", "#", qos, 2));
        let sent = publish_through(&mut world, seed, qos, (12, 0), |world, draw| match draw.below(9) {
            client @ 0..5 => world.mqtt_cut(client),
            5 | 6 => {
                let node = draw.below(3);
                node_dies(world, draw, node);
            }
            _ => leader_fails(world, draw),
        });
        for client in clients {
            let (mut got, mut seen) = (world.got(client), BTreeSet::new());
            got.retain(|got| qos == 2 || seen.insert(got.clone()));
            assert_eq!(got, sent, "seed {seed}");
        }
    }
}

#[test]
fn a_publishers_order_holds_across_large_and_small_topics_with_qos_0() {
    for seed in 0..30 {
        let mut world = sliced([Topology::Apart, Topology::Alone][seed as usize % 2], seed);
        let (crowd, last) = (world.crowd(&["t/0", "t/3"], 0), world.subscriber("bob/z", "t/+", 0));
        let sent = publish_through(&mut world, seed, 0, (12, 0), |world, draw| world.fault(panic(draw)));
        assert_eq!(world.got(last), sent, "seed {seed}");
        assert_eq!(world.got(crowd[1]), of_topics(&sent, &["t/0", "t/3"]), "seed {seed}");
    }
}

#[test]
fn a_subscription_that_changes_between_slices_holds_with_its_answer() {
    for seed in 0..40 {
        let (mut world, mut draw) = (sliced(Topology::Apart, seed), Seed::new(seed));
        let (crowd, publisher) = (world.crowd(&["t/a"], 0), world.client("ann/pub"));
        let (client, filter) = (world.client("bob/1a"), ["t/a", "t/+", "#"][draw.below(3)]);
        world.publish(publisher, message("t/a", "unheard", 0));
        world.subscribe(client, filter, options(0));
        world.publish(publisher, message("t/a", "heard", 0));
        assert_eq!(world.got(client), ["t/a heard"], "seed {seed}");

        (0..6).for_each(|_| world.send_publish(publisher, message("t/a", "x", 0)));
        take_steps(&mut world, &mut draw, 40);
        let unsubscribe = Unsubscribe {
            id: 1,
            filters: vec![filter.into()],
            ..Unsubscribe::default()
        };
        world.clients[client].answers.clear();
        world.mqtt_send(client, Packet::Unsubscribe(unsubscribe));
        assert!(world.until(0, |world| !world.clients[client].answers.is_empty()));
        let before = world.clients[client].messages.len();
        assert_eq!(world.got(client).len(), before, "seed {seed}");
        for client in crowd {
            assert_eq!(world.got(client).len(), 8, "seed {seed}");
        }
    }
}

#[test]
fn a_retained_value_takes_its_place_among_fan_outs() {
    for seed in 0..60 {
        let (mut world, mut draw) = (sliced(Topology::Apart, seed), Seed::new(seed));
        world.crowd(&["t"], 0);
        let (publisher, client, qos) = (world.client("ann/pub"), world.client("bob/z"), (seed % 2) as u8);
        for number in 0..8 {
            let value = Publish {
                retain: true,
                ..message("t", &number.to_string(), qos)
            };
            world.send_publish(publisher, value);
        }
        take_steps(&mut world, &mut draw, 150);
        world.send_subscribe(client, "t", options(qos), &[]);
        let got = world.got(client);
        assert!(got.is_sorted_by(|one, next| one < next), "seed {seed}: {got:?}");
        assert_eq!(got.last().unwrap(), "t 7", "seed {seed}");
    }
}

#[test]
fn a_right_that_is_taken_away_during_a_fan_out_is_gone_with_the_answer() {
    let mut world = sliced(Topology::Apart, 1);
    let (crowd, publisher) = (world.crowd(&["t"], 0), world.client("ann/pub"));
    world.subscribe(crowd[0], "open", options(0));
    // The actor pauses for seconds before it is started again.
    let shard = world.shard_of(&desk("bob").bare());
    world.fault(Fault::Actors { shard, panics: 6 });
    world.publish(publisher, message("t", "x", 0));
    world.publish(publisher, message("open", "x", 0));
    let text = "allow publish,subscribe who=ann topics=#
                allow subscribe who=* topics=open";
    rules::apply(&mut world, text);
    assert!(world.until(200, |world| !world.clients[crowd[0]].messages.is_empty()));
    assert_eq!(world.got(crowd[0]), ["open x"]);
}

#[test]
fn an_effect_stays_in_its_outbox_until_its_last_slice_and_other_shards_pass() {
    let mut world = sliced(Topology::Apart, 1);
    world.configure(|config| config.limits.entities_active_max = 2);
    let (crowd, other) = (world.crowd(&["t"], 1), world.subscriber("bob/z", "other", 1));
    let shard = world.shard_of(&desk("bob").bare());
    let is_elsewhere = |user: &&&str| world.shard_of(&desk(user).bare()) != world.shard_of(&desk("ann").bare());
    let neighbour = format!("{}/pub", USERS.iter().find(is_elsewhere).unwrap());
    let (publisher, neighbour) = (world.client("ann/pub"), world.client(&neighbour));
    world.fault(Fault::Actors { shard, panics: 7 });
    world.publish(publisher, message("t", "x", 1));
    world.publish(neighbour, message("other", "x", 1));
    world.sleep(5);
    assert_eq!((world.got(other).len(), world.got(crowd[0]).len()), (1, 0));
    assert_eq!(world.rows_in(Table::Outbox), 1);
    assert!(world.until(200, |world| !world.clients[crowd[2]].messages.is_empty()));
    world.sleep(5);
    assert_eq!((world.got(crowd[0]).len(), world.rows_in(Table::Outbox)), (1, 0));
}

#[test]
fn a_backlog_is_read_by_its_actor_over_takeovers_and_faults() {
    for seed in 0..20 {
        let (mut world, mut draw) = (sliced(Topology::Apart, seed), Seed::new(seed));
        let (client, publisher) = (world.narrow_subscriber("bob/c", "t", 2, 3), world.client("ann/pub"));
        world.leave_silently(client);
        (0..30).for_each(|number| world.publish(publisher, message("t", &number.to_string(), 2)));
        world.mqtt_connect(client);
        for _ in 0..seed % 10 {
            take_steps(&mut world, &mut draw, 80);
            match draw.below(2) {
                0 => leader_or_actor_fails(&mut world, &mut draw),
                _ => {
                    world.mqtt_cut(client);
                    world.mqtt_connect(client);
                }
            }
        }
        world.calm();
        if seed % 10 == 0 {
            assert!((26..=30).contains(&world.rows_read_by_actors()), "seed {seed}");
        }
        if world.clients[client].edge.is_none() {
            world.reconnect(client);
        }
        let sent = Vec::from_iter((0..30).map(|number| format!("t {number}")));
        assert_eq!(world.got(client), sent, "seed {seed}");
        assert_eq!(world.rows_in(Table::MqttQueue), 0, "seed {seed}");
    }
}

#[test]
fn rows_that_an_actor_has_read_ahead_are_not_sent_once_they_are_handed_on() {
    for seed in 0..20 {
        let (mut world, mut draw) = (sliced(Topology::Apart, seed), Seed::new(seed));
        let (slow, publisher) = (
            world.narrow_subscriber("bob/c", "$share/g/t", 1, 1),
            world.client("ann/pub"),
        );
        world.subscribe(slow, "own", options(1));
        world.leave_silently(slow);
        for number in 0..20 {
            world.publish(publisher, message(["own", "t"][number % 2], &number.to_string(), 1));
        }
        world.clients[slow].is_stalled = true;
        world.reconnect(slow);
        let other = world.subscriber("cy/c", "$share/g/t", 1);
        // The acknowledgement comes about when the rows are being deleted.
        assert!(
            world.until(20, |world| world.is_deleting(Table::MqttQueue)),
            "seed {seed}"
        );
        take_steps(&mut world, &mut draw, 4);
        world.clients[slow].is_stalled = false;
        let id = world.clients[slow].messages[0].id;
        world.mqtt_send(slow, Packet::PubAck(heronry_mqtt::Ack::new(id)));
        world.calm();
        let got = [world.got(slow), world.got(other)].concat();
        assert_eq!([got.len(), BTreeSet::from_iter(got).len()], [20; 2], "seed {seed}");
    }
}
