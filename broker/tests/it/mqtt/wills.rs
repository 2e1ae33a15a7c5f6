//! A will is true: its connection has ended without DISCONNECT, and its client has sent nothing since.

use super::*;
use crate::xmpp::rooms::fault;
use heronry_broker::shard::Administer;
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::Outcome;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

const GRACE: u64 = 60;

/// A world with a watcher of all topics at edge 0, and `bob/c` with a will at edge 1.
fn watched(seed: u64, grace: u64, connect: Connect) -> (World, usize, usize) {
    let mut world = world_of(Topology::Apart, seed);
    world.configure(|config| config.will_grace = Duration::from_secs(grace));
    world.raise_level_at_edges();
    let watcher = world.subscriber("ann/watch", "#", 1);
    let device = world.client_with("bob/c", with_will(connect, 0));
    (world, watcher, device)
}

fn clean() -> Connect {
    Connect {
        clean_start: true,
        ..Connect::default()
    }
}

impl World {
    /// Sends the CONNECT of `client` again from a new client, at the other edge, and does not wait for the answer.
    fn connect_again(&mut self, client: usize) -> usize {
        let number = self.clients.len() + (self.clients.len() + client + 1) % 2;
        self.clients.resize_with(number + 1, Default::default);
        self.clients[number].user = self.clients[client].user.clone();
        self.clients[number].connect = self.clients[client].connect.clone();
        self.mqtt_connect(number);
        number
    }

    fn edge_of(&self, client: usize) -> Stall {
        Stall::Edge(self.clients[client].edge.unwrap())
    }

    fn seconds_pass(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.sleep(1));
    }

    fn is_connected(&self, client: usize) -> bool {
        self.clients[client].edge.is_some() && self.clients[client].sockets == 1
    }

    /// The edge of a client loses its links, and counts as dead.
    fn cut_off_edge_of(&mut self, client: usize) {
        let edge = self.clients[client].edge.unwrap();
        self.cut_off(edge);
        self.notice_cut();
    }

    /// Its links are back, and each shard begins a round.
    fn links_return(&mut self) {
        self.mend_cut();
        (0..self.disks().count()).for_each(|shard| self.fault(Fault::Commit { shard }));
    }

    /// The leader of bob's shard dies with all that it has not committed.
    fn bobs_leader_dies(&self) -> Fault {
        Fault::Leader {
            shard: self.shard_of(&desk("bob").bare()),
            keep_messages: true,
            keep_batches: false,
        }
    }
}

fn edge_dies(world: &mut World) {
    world.fault(Fault::Node {
        node: 1,
        keep_messages: false,
        keep_batches: false,
    });
}

fn edge_stops(world: &mut World) {
    world.fault(Fault::Unavailable { edge: 1 });
}

#[test]
fn a_connect_that_is_given_up_at_any_step_does_not_replace_a_later_one() {
    for steps in 0..20 {
        let (mut world, watcher, device) = watched(steps, 0, lasting(100));
        world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
        world.drain();
        world.mqtt_connect(device);
        for _ in 0..steps {
            world.step();
        }
        world.stall(world.edge_of(device));
        world.mqtt_cut(device);
        let live = world.connect_again(device);
        world.send_publish(live, message("will", "online", 1));
        world.sleep(1);
        world.go_on();
        world.seconds_pass(5);
        assert!(world.is_connected(live), "{steps} steps");
        assert_eq!(world.got(watcher).last().unwrap(), "will online", "{steps} steps");
    }
}

#[test]
fn a_connect_that_has_waited_at_its_edge_does_not_replace_a_later_one() {
    let (mut world, watcher, device) = watched(1, 0, lasting(100));
    world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
    world.drain();
    world.mqtt_connect(device);
    // The edge reads CONNECT, and the device restarts without closing its socket.
    world.step();
    world.stall(world.edge_of(device));
    world.sleep(1);
    let live = world.connect_again(device);
    world.sleep(1);
    world.go_on();
    assert_eq!(world.reason(device), Reason::SERVER_UNAVAILABLE);
    assert!(world.is_connected(live));
    assert_eq!(world.got(watcher), NOTHING);
}

#[test]
fn a_disconnect_that_a_new_connect_overtakes_still_discards_the_will() {
    let (mut world, watcher, device) = watched(1, 0, lasting(100));
    world.stall(world.edge_of(device));
    world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
    let again = world.connect_again(device);
    world.sleep(1);
    world.go_on();
    assert_eq!(world.reason(again), Reason::SUCCESS);
    assert_eq!(world.got(watcher), NOTHING);
}

#[test]
fn a_new_connect_does_not_wait_for_an_edge_whose_links_have_ended() {
    let (mut world, watcher, device) = watched(1, GRACE, lasting(100));
    world.stall(world.edge_of(device));
    let again = world.connect_again(device);
    world.sleep(1);
    assert_eq!(world.clients[again].answers, []);
    let edge = world.clients[device].edge.unwrap();
    world.miss_edge(edge);
    world.sleep(0);
    assert_eq!(world.reason(again), Reason::SUCCESS);
    assert_eq!(world.got(watcher), NOTHING);
}

#[test]
fn idle_clients_and_disconnects_outlast_a_cluster_without_quorum() {
    let (mut world, watcher, leaving) = watched(1, 0, clean());
    let [idle, lost] = ["cy/c", "dan/c"].map(|name| world.client_with(name, with_will(clean(), 0)));
    world.fault(Fault::Quorum {
        time: Duration::from_secs(100),
    });
    world.mqtt_send(leaving, Packet::Disconnect(Outcome::default()));
    world.mqtt_cut(lost);
    world.seconds_pass(110);
    assert!(world.is_connected(idle) && world.is_connected(watcher));
    assert_eq!(world.got(watcher), ["will gone"]);

    world.fault(Fault::Quorum {
        time: Duration::from_secs(400),
    });
    world.seconds_pass(310);
    assert_eq!(world.reason(idle), Reason::SERVER_BUSY);
}

#[test]
fn a_will_comes_before_the_next_message_on_any_topic_while_leaders_fail() {
    for seed in 0..80 {
        let (mut world, watcher, device) = watched(seed, 0, [clean(), lasting(100)][seed as usize % 2].clone());
        let (mut draw, topic) = (Seed::new(seed), ["will", "a", "b", "c"][seed as usize / 2 % 4]);
        let again = world.connect_again(device);
        world.send_publish(again, message(topic, "online", 1));
        world.expect_fault(world.steps() + draw.below(60), fault(&mut draw));
        assert!(
            world.until(80, |world| world.clients[watcher].messages.len() == 2),
            "seed {seed}"
        );
        assert_eq!(
            world.got(watcher),
            ["will gone", &format!("{topic} online")],
            "seed {seed}"
        );
    }
}

#[test]
fn no_message_passes_a_will_that_waits_for_its_shard() {
    let (mut world, watcher, _) = watched(1, 0, clean());
    world.configure(|config| config.limits.durables_under_way_max = 1);
    let topic = usize::from(world.shard_config().shard_of("pubsub.example.org/will").0);
    let user = USERS
        .into_iter()
        .find(|user| world.shard_of(&desk(user).bare()) != topic)
        .unwrap();
    let [first, second] = ["1", "2"].map(|id| world.client_with(&format!("{user}/{id}"), with_will(clean(), 0)));
    world.stall(Stall::Shard(topic));
    world.leave_silently(first);
    let again = world.connect_again(second);
    world.send_publish(again, message("will", "early", 1));
    world.seconds_pass(12);
    assert_eq!(world.reason(again), Reason::UNSPECIFIED_ERROR);
    world.go_on();
    world.calm();
    world.publish(again, message("will", "online", 1));
    assert_eq!(world.got(watcher), ["will gone", "will gone", "will online"]);
}

#[test]
fn a_client_that_is_back_within_the_grace_period_causes_no_will() {
    for outage in [edge_dies, edge_stops] {
        for (connect, id, away) in [
            (clean(), "c", 50),
            (lasting(10), "c", 50),
            (lasting(100), "c", 50),
            (clean(), "another", 50),
            (clean(), "c", 0),
            (clean(), "another", 0),
        ] {
            let (mut world, watcher, device) = watched(away, GRACE, connect.clone());
            world.subscribe(device, "t", options(1));
            // The shards learn of the outage only after a client that is back at once.
            world.stall(world.edge_of(device));
            outage(&mut world);
            if away > 0 {
                world.go_on();
                world.seconds_pass(away);
            }
            world.clients[device].connect.client_id = id.into();
            let again = world.connect_again(device);
            world.seconds_pass(3);
            world.go_on();
            let is_present = matches!(&world.clients[again].answers[..], [Packet::ConnAck(ack)] if ack.session_present);
            assert_eq!(is_present, connect == lasting(100));
            world.seconds_pass(2 * GRACE);
            assert_eq!(world.got(watcher), NOTHING, "{id} after {away} s");
            assert_eq!(world.rows_in(Table::MqttSession), 2);
        }
    }
}

#[test]
fn a_client_that_stays_away_causes_its_will_after_the_grace_period() {
    for (outage, connect) in [(edge_dies as fn(&mut World), clean()), (edge_stops, lasting(10))] {
        let (mut world, watcher, device) = watched(1, GRACE, connect);
        world.subscribe(device, "t", options(1));
        outage(&mut world);
        world.seconds_pass(GRACE - 1);
        assert_eq!(world.got(watcher), NOTHING);
        assert_eq!(world.rows_in(Table::MqttSubscription), 1);
        world.seconds_pass(2);
        assert_eq!(world.got(watcher), ["will gone"]);
        assert_eq!(world.rows_in(Table::MqttSession), 1);
    }
}

#[test]
fn time_without_a_leader_does_not_use_up_the_grace_period() {
    let (mut world, watcher, _) = watched(1, GRACE, clean());
    edge_stops(&mut world);
    world.drain();
    world.fault(Fault::Quorum {
        time: Duration::from_secs(100),
    });
    world.seconds_pass(100 + GRACE - 2);
    assert_eq!(world.got(watcher), NOTHING);
    world.seconds_pass(5);
    assert_eq!(world.got(watcher), ["will gone"]);
}

#[test]
fn there_is_no_grace_when_the_broker_is_not_the_cause() {
    let new_password = |world: &mut World, _| {
        let (jid, password) = (desk("bob").bare(), Password::new("another").unwrap());
        let keys = vec![ScramKeys::generate(ScramHash::Sha1, &password, &mut Seed::new(1))];
        let shard = world.shard_of(&jid);
        world.administer(shard, Administer::SetKeys(heronry_broker::shard::Account { jid, keys }));
    };
    let endings: [fn(&mut World, usize); 4] = [
        World::mqtt_cut,
        |world, _| world.seconds_pass(8),
        |world, device| {
            world.connect_again(device);
        },
        new_password,
    ];
    for (number, end) in endings.into_iter().enumerate() {
        let connect = Connect {
            keep_alive: 5,
            ..clean()
        };
        let (mut world, watcher, device) = watched(1, GRACE, connect);
        end(&mut world, device);
        assert_eq!(world.got(watcher), ["will gone"], "ending {number}");
    }
}

#[test]
fn a_key_keeps_the_will_of_a_persistent_session_that_is_taken_over() {
    for (key, connect, wills) in [(true, lasting(100), 1), (false, lasting(100), 0), (false, clean(), 1)] {
        let (mut world, watcher, device) = watched(1, 0, connect);
        world.configure(|config| config.will_on_takeover = key);
        world.connect_again(device);
        world.seconds_pass(2);
        assert_eq!(world.got(watcher).len(), wills);
    }
}

#[test]
fn a_connection_whose_will_is_published_ends_when_its_edge_is_back() {
    for connect in [clean(), lasting(100)] {
        let (mut world, watcher, device) = watched(1, 0, connect);
        world.cut_off_edge_of(device);
        world.seconds_pass(40);
        assert_eq!(world.got(watcher), ["will gone"]);
        world.links_return();
        assert_eq!(world.reason(device), Reason::SERVER_BUSY);
    }
}

#[test]
fn a_request_of_a_connection_that_has_missed_its_end_closes_the_socket() {
    let (mut world, watcher, device) = watched(1, 0, clean());
    let edge = world.clients[device].edge.unwrap();
    world.cut_off(edge);
    world.mend_cut();
    world.publish(device, message("t", "late", 1));
    assert_eq!(world.reason(device), Reason::SERVER_BUSY);
    assert_eq!(world.got(watcher), ["will gone"]);
}

#[test]
fn an_idle_client_with_a_will_stays_while_the_cluster_has_no_majority() {
    let (mut world, watcher, device) = watched(1, GRACE, clean());
    let time = Duration::from_secs(2 * GRACE);
    world.fault(Fault::Quorum { time });
    world.seconds_pass(4 * GRACE);
    assert!(world.is_connected(device));
    assert_eq!(world.got(watcher), NOTHING);
}

#[test]
fn a_disconnect_that_waits_at_an_edge_that_counts_as_dead_discards_the_will_whenever_the_leader_fails() {
    for (grace, connect, delay) in [(GRACE, clean(), 0), (GRACE, lasting(1000), 0), (0, lasting(1000), 20)] {
        for steps in 0..40 {
            let mut world = world_of(Topology::Apart, steps as u64);
            world.configure(|config| config.will_grace = Duration::from_secs(grace));
            world.raise_level_at_edges();
            let watcher = world.subscriber("ann/watch", "#", 1);
            let device = world.client_with("bob/c", with_will(connect.clone(), delay));
            world.cut_off_edge_of(device);
            world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
            world.seconds_pass(5);
            world.links_return();
            world.expect_fault(world.steps() + steps, world.bobs_leader_dies());
            (0..2 * GRACE / 10).for_each(|_| world.sleep(10));
            assert_eq!(world.got(watcher), NOTHING, "{grace} s, {steps} steps");
        }
    }
}

/// Outages that end the connection of a client, which does not hear of that yet.
const CROSSING_OUTAGES: [fn(&mut World, usize); 2] = [
    |world, _| edge_stops(world),
    |world, device| {
        world.cut_off_edge_of(device);
        world.seconds_pass(5);
        world.links_return();
    },
];

#[test]
fn a_disconnect_that_crosses_the_end_of_its_connection_discards_the_will_whenever_the_leader_fails() {
    for (number, outage) in CROSSING_OUTAGES.into_iter().enumerate() {
        for (steps, is_confirmed) in (0..20).flat_map(|steps| [(steps, false), (steps, true)]) {
            let connect = [clean(), lasting(1000)][steps % 2].clone();
            let (mut world, watcher, device) = watched(steps as u64, GRACE, connect);
            world.stall(Stall::Client(device));
            outage(&mut world, device);
            if is_confirmed {
                world.drain();
            }
            world.send_publish(device, message("t", "too late", 1));
            world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
            world.go_on();
            world.expect_fault(world.steps() + steps, world.bobs_leader_dies());
            (0..2 * GRACE / 10).for_each(|_| world.sleep(10));
            let wills = world.got(watcher).into_iter().filter(|it| it == "will gone").count();
            assert_eq!(wills, 0, "outage {number}, {steps} steps, {is_confirmed}");
            assert_eq!(world.connections_at_edges(), 1, "outage {number}, {steps} steps");
        }
    }
}

#[test]
fn the_will_stays_if_a_crossing_disconnect_asks_for_it_or_none_comes() {
    let with_will = Packet::Disconnect(Outcome {
        reason: Reason::DISCONNECT_WITH_WILL,
        ..Outcome::default()
    });
    for outage in CROSSING_OUTAGES {
        for last_word in [with_will.clone(), Packet::PingReq] {
            let (mut world, watcher, device) = watched(1, GRACE, clean());
            world.stall(Stall::Client(device));
            outage(&mut world, device);
            world.drain();
            world.mqtt_send(device, last_word);
            world.go_on();
            (0..2 * GRACE / 10).for_each(|_| world.sleep(10));
            assert_eq!(world.got(watcher), ["will gone"]);
            assert_eq!(world.connections_at_edges(), 1);
        }
    }
}

#[test]
fn a_disconnect_behind_packets_that_are_held_back_discards_the_will() {
    let (mut world, watcher, device) = watched(1, GRACE, clean());
    world.cut_off_edge_of(device);
    for _ in 0..2 * heronry_broker::link::mqtt::FRAMES_MAX {
        world.send_publish(device, message("t", "unanswered", 1));
    }
    world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
    world.seconds_pass(5);
    world.links_return();
    (0..2 * GRACE / 10).for_each(|_| world.sleep(10));
    assert_eq!(world.got(watcher), NOTHING);
}

#[test]
fn a_repeated_connect_that_crosses_the_end_of_its_connection_leaves_no_will_behind() {
    let mut crossings = 0;
    for steps in 0..20 {
        let (mut world, watcher, device) = watched(steps, 0, lasting(1000));
        world.mqtt_send(device, Packet::Disconnect(Outcome::default()));
        world.drain();
        world.mqtt_connect(device);
        for _ in 0..steps {
            world.step();
        }
        world.stall(world.edge_of(device));
        world.drain();
        world.fault(Fault::Leader {
            shard: world.shard_of(&desk("bob").bare()),
            keep_messages: false,
            keep_batches: true,
        });
        world.seconds_pass(15);
        world.go_on();
        world.seconds_pass(2);
        world.got(watcher);
        let answer = world.clients[device].answers.last();
        crossings += usize::from(matches!(answer, Some(Packet::ConnAck(ack)) if ack.reason == Reason::SERVER_BUSY));
        let connections = usize::from(world.clients[device].edge.is_some());
        edge_dies(&mut world);
        world.seconds_pass(2);
        assert_eq!(world.got(watcher).len(), connections, "{steps} steps");
    }
    assert!(crossings > 0);
}

#[test]
fn a_client_that_was_back_under_another_identifier_causes_no_will_after_further_failovers() {
    for steps in 0..30 {
        let (mut world, watcher, device) = watched(steps as u64, GRACE, clean());
        edge_dies(&mut world);
        world.seconds_pass(5);
        world.clients[device].connect.client_id = "another".into();
        let again = world.connect_again(device);
        world.expect_fault(world.steps() + steps, world.bobs_leader_dies());
        world.seconds_pass(2);
        world.mqtt_send(again, Packet::Disconnect(Outcome::default()));
        world.seconds_pass(2);
        world.fault(world.bobs_leader_dies());
        (0..2 * GRACE / 10).for_each(|_| world.sleep(10));
        assert_eq!(world.got(watcher), NOTHING, "{steps} steps");
    }
}

#[test]
fn a_client_that_gives_up_on_a_failing_broker_has_the_grace_period() {
    let without_leader = |world: &mut World, _| {
        let time = Duration::from_secs(5);
        world.fault(Fault::Quorum { time });
    };
    let without_answer = |world: &mut World, device| {
        world.stall(Stall::Shard(world.shard_of(&desk("bob").bare())));
        world.send_publish(device, message("t", "unanswered", 1));
    };
    for failure in [without_leader as fn(&mut World, usize), without_answer] {
        let (mut world, watcher, device) = watched(1, GRACE, clean());
        failure(&mut world, device);
        world.seconds_pass(2);
        world.mqtt_cut(device);
        world.seconds_pass(4);
        world.go_on();
        world.seconds_pass(GRACE / 2);
        assert!(!world.got(watcher).contains(&"will gone".to_owned()));
        world.seconds_pass(GRACE);
        assert_eq!(world.got(watcher), ["will gone"]);
    }
}
