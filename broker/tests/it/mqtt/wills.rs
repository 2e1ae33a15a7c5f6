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
