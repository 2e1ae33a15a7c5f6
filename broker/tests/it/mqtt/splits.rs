//! Splits of shards: no subscriber notices one, and afterwards a publish costs what it would without it.

use std::collections::BTreeSet;

use prost::Message;

use super::faults::take_steps;
use super::*;
use crate::xmpp::rooms::fault;
use heronry_broker::link::ShardId;
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::split::Phase;
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::Unsubscribe;
use heronry_rows::{Key, Value};

const TOPICS: usize = 5;

impl World {
    /// Calls `act` with the numbers below `count` while the shards are split. With `has_faults`, leaders fail too.
    pub(super) fn across_split(
        &mut self,
        (shards, seed): (u16, u64),
        (count, has_faults): (usize, bool),
        mut act: impl FnMut(&mut Self, usize),
    ) {
        let mut draw = Seed::new(seed);
        self.split_until(shards, Phase::Ready);
        let begins_at = draw.below(count);
        for number in 0..count {
            act(self, number);
            if number == begins_at {
                self.begin_split(shards);
            }
            take_steps(self, &mut draw, 40);
            if has_faults && draw.below(8) == 0 {
                self.fault(fault(&mut draw));
            }
        }
        assert!(self.until(400, |world| world.map().shards() == shards), "seed {seed}");
        self.calm();
    }

    /// Lets the time pass in which all that follows a split is done.
    pub(crate) fn get_over_split(&mut self) {
        (0..16).for_each(|_| self.sleep(1));
    }

    /// The rows that each shard has in a table of its own slot.
    pub(super) fn own_rows(&self, table: Table) -> Vec<Vec<(Key, Value)>> {
        let of_shard = |(disk, shard): (&heronry_broker::testkit::Disk, u16)| {
            let prefix = heronry_broker::tables::shard_key(table, self.map().own_slot(ShardId(shard)), &[]);
            heronry_rows::Rows::scan(disk, &prefix, &prefix, 1 << 16).unwrap()
        };
        self.disks().zip(0..).map(of_shard).collect()
    }

    /// How many durable effects an action causes.
    pub(super) fn effects_of(&mut self, act: impl FnOnce(&mut Self)) -> u64 {
        let effects = |world: &mut Self| {
            (0..3).for_each(|_| world.sleep(2));
            let lasts = world.own_rows(Table::OutboxLast).into_iter().flatten();
            lasts.map(|(_, row)| u64::decode(row).unwrap()).sum::<u64>()
        };
        let before = effects(self);
        act(self);
        effects(self) - before
    }

    /// Gives all shards new leaders.
    pub(super) fn replace_all_leaders(&mut self) {
        for shard in 0..usize::from(self.map().shards()) {
            self.fault(Fault::Leader {
                shard,
                keep_messages: false,
                keep_batches: false,
            });
        }
        self.calm();
    }

    pub(crate) fn stop_subscribing(&mut self, client: usize, filter: &str) {
        let unsubscribe = Unsubscribe {
            id: 1,
            filters: vec![filter.into()],
            ..Unsubscribe::default()
        };
        self.mqtt_send(client, Packet::Unsubscribe(unsubscribe));
        assert_eq!(self.reason(client), Reason::SUCCESS);
    }
}

fn numbered(number: usize, qos: u8) -> Publish {
    message(&format!("t/{}", number % TOPICS), &number.to_string(), qos)
}

fn as_got(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers
        .map(|number| format!("t/{} {number}", number % TOPICS))
        .collect()
}

#[test]
fn every_message_arrives_once_and_in_order_across_two_splits() {
    for seed in 0..36 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize / 3 % 3];
        let (mut world, qos) = (world_of(topology, seed), (seed % 3) as u8);
        // QoS 0 may be lost with a leader, and a lone node has no other.
        let has_faults = seed >= 18 && qos > 0 && topology != Topology::Alone;
        let all = [("bob/c", "t/+"), ("cy/c", "#"), ("dan/c", "$share/g/t/#")];
        let all = all.map(|(name, filter)| world.subscriber(name, filter, qos));
        let exact = world.subscriber("eve/c", "t/0", qos);
        let publisher = world.client(&format!("{}/pub", USERS[seed as usize / 2 % 6]));
        for (shards, first) in [(6, 0), (12, 20)] {
            world.across_split((shards, seed), (20, has_faults), |world, number| {
                world.send_publish(publisher, numbered(first + number, qos));
            });
        }
        let mut sent = as_got(0..40);
        for client in all {
            assert_eq!(world.got(client), sent, "seed {seed}, client {client}");
        }
        sent.retain(|message| message.starts_with("t/0"));
        assert_eq!(world.got(exact), sent, "seed {seed}");
        assert_eq!(world.clients[publisher].unanswered, [], "seed {seed}");
        assert!(world.clients.iter().all(|client| client.sockets == 1), "seed {seed}");
    }
}

#[test]
fn queues_of_absent_and_slow_clients_outlast_a_split_with_their_shared_payloads() {
    let mut world = world();
    let clients = USERS.map(|user| [0, 1].map(|id| world.subscriber(&format!("{user}/{id}"), "t/+", 1)));
    let publisher = world.client("ann/pub");
    for [absent, slow] in clients {
        world.leave_silently(absent);
        world.clients[slow].is_stalled = true;
    }
    let large = |number: usize| message(&format!("t/{}", number % TOPICS), &format!("{number:<9000}"), 1);
    (0..3).for_each(|number| world.publish(publisher, large(number)));
    assert!(world.rows_in(Table::MqttPayload) > 0);
    world.split(12);
    (3..6).for_each(|number| world.publish(publisher, large(number)));
    world.get_over_split();
    for [absent, slow] in clients {
        assert_eq!(world.got(slow), as_got(0..6));
        world.clients[slow].is_stalled = false;
        world.leave_silently(slow);
        for client in [absent, slow] {
            assert!(world.reconnect(client));
            assert_eq!(world.got(client), as_got(0..6));
        }
    }
    (0..8).for_each(|_| world.sleep(20));
    assert_eq!(world.own_rows(Table::MqttPayload).concat(), []);
}

#[test]
fn subscriptions_that_change_right_after_the_cut_concern_no_other_client() {
    for filter in ["t", "+"] {
        for leaving in 0..USERS.len() {
            let mut world = world_of(Topology::Apart, 1);
            let clients = USERS.map(|user| world.subscriber(&format!("{user}/c"), filter, 1));
            let publisher = world.client("ann/pub");
            world.split(6);
            world.stop_subscribing(clients[leaving], filter);
            let late = world.subscriber(&format!("{}/late", USERS[(leaving + 1) % 6]), "#", 1);
            for _ in 0..2 {
                world.publish(publisher, message("t", "x", 1));
                let got = clients.map(|client| world.got(client).len());
                assert_eq!(got, std::array::from_fn(|at| usize::from(at != leaving)), "{filter}");
                assert_eq!(world.got(late), ["t x"]);
                world.get_over_split();
            }
        }
    }
}

#[test]
fn a_publish_goes_only_to_the_shards_of_subscribers_after_splits() {
    for splits in [&[12][..], &[6, 12]] {
        let mut world = world();
        let clients = [("bob/c", "t"), ("cy/c", "+"), ("dan/c", "$share/g/t")];
        let clients = clients.map(|(name, filter)| (world.subscriber(name, filter, 1), filter));
        let publisher = world.client("ann/pub");
        splits.iter().for_each(|shards| world.split(*shards));
        world.replace_all_leaders();
        world.get_over_split();

        let shards = BTreeSet::from(["bob", "cy", "dan"].map(|user| world.shard_of(&desk(user).bare())));
        for _ in 0..2 {
            let effects = world.effects_of(|world| world.publish(publisher, message("t", "x", 1)));
            assert_eq!(effects, shards.len() as u64, "{splits:?}");
            assert_eq!(clients.map(|(client, _)| world.got(client)), [["t x"]; 3]);
            assert_eq!(
                world.effects_of(World::replace_all_leaders),
                12,
                "only the member says again that it is connected"
            );
        }
        for (client, filter) in clients {
            world.stop_subscribing(client, filter);
        }
        world.sleep(1);
        assert_eq!(world.route_rows(), 0);
    }
}

#[test]
fn each_message_of_a_group_goes_to_one_member_across_a_split() {
    for seed in 0..12 {
        let mut world = world_of(Topology::Apart, seed);
        let members = USERS.map(|user| world.subscriber(&format!("{user}/c"), "$share/g/t/#", 2));
        let publisher = world.client("ann/pub");
        world.across_split((12, seed), (20, seed % 2 == 1), |world, number| {
            world.send_publish(publisher, numbered(number, 2));
        });
        (20..50).for_each(|number| world.publish(publisher, numbered(number, 2)));
        let got = members.map(|member| world.got(member));
        assert!(got.iter().all(|got| !got.is_empty()), "seed {seed}: {got:?}");
        let (mut got, mut sent) = (got.concat(), as_got(0..50));
        got.sort();
        sent.sort();
        assert_eq!(got, sent, "seed {seed}");
    }
}

#[test]
fn retained_values_and_wills_outlast_a_split() {
    for seed in 0..12 {
        let mut world = world_of(Topology::Apart, seed);
        let watcher = world.subscriber("ann/watch", "will", 1);
        let dying = USERS.map(|user| world.client_with(&format!("{user}/c"), with_will(lasting(9), seed as u32 % 2)));
        let publisher = world.client("bob/pub");
        world.across_split((12, seed), (12, seed >= 6), |world, number| {
            world.send_publish(publisher, retained(&format!("r/{number:02}"), "x"));
            if number % 2 == 0 {
                world.mqtt_cut(dying[number / 2]);
            }
        });
        let late = world.subscriber("cy/late", "r/+", 1);
        world.get_over_split();
        let mut got = world.got(late);
        got.sort();
        assert_eq!(
            got,
            Vec::from_iter((0..12).map(|number| format!("r/{number:02} x"))),
            "seed {seed}"
        );
        assert_eq!(world.got(watcher), ["will gone"; 6], "seed {seed}");
    }
}

#[test]
fn a_frame_that_is_repeated_to_a_successor_is_not_stored_again() {
    for user in USERS {
        let mut world = world_of(Topology::Apart, 1);
        let (publisher, shard) = (world.client(&format!("{user}/c")), world.shard_of(&desk(user).bare()));
        world.split_until(12, Phase::Ready);
        world.send_publish(publisher, message("t", "x", 1));
        assert!(world.until(0, |world| world.rows_in(Table::PubsubItem) == 1));
        world.stall(Stall::Edge(world.clients[publisher].edge.unwrap()));
        world.split_until(12, Phase::Sealed);
        // The answer is lost with the leader.
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: true,
        });
        world.go_on();
        world.split(12);
        world.calm();
        assert_eq!(world.reason(publisher), Reason::SUCCESS);
        assert_eq!(world.rows_in(Table::PubsubItem), 1, "{user}");
    }
}

#[test]
fn a_fleet_keeps_its_sessions_across_a_split_and_ends_with_its_account() {
    for seed in 0..4 {
        let mut world = world_of(Topology::Apart, seed);
        let fleet = Vec::from_iter((0..24).map(|id| world.subscriber(&format!("bob/{id}"), "t/+", 1)));
        let members = Vec::from_iter((24..40).map(|id| world.subscriber(&format!("bob/{id}"), "$share/g/t/+", 1)));
        let publisher = world.client("ann/pub");
        fleet.iter().step_by(2).for_each(|client| world.leave_silently(*client));
        world.across_split((12, seed), (10, seed % 2 == 1), |world, number| {
            world.send_publish(publisher, numbered(number, 1));
        });
        fleet
            .iter()
            .step_by(2)
            .for_each(|client| assert!(world.reconnect(*client)));
        (10..40).for_each(|number| world.publish(publisher, numbered(number, 1)));
        for client in &fleet {
            assert_eq!(world.got(*client), as_got(0..40), "seed {seed}, client {client}");
        }
        let got = BTreeSet::from_iter(members.iter().flat_map(|member| world.got(*member)));
        assert_eq!(got, BTreeSet::from_iter(as_got(0..40)), "seed {seed}");
        assert_eq!(world.rows_in(Table::MqttSession), 41, "seed {seed}");

        assert_eq!(
            world.ask_of_bob(Administer::Delete(desk("bob").bare())),
            Administered::Done
        );
        world.get_over_split();
        assert!(fleet.iter().all(|client| world.clients[*client].edge.is_none()));
        assert_eq!(
            [Table::MqttSession, Table::MqttMember].map(|table| world.rows_in(table)),
            [1, 0]
        );
        for table in [Table::MqttFleet, Table::MqttRoute, Table::MqttCopiedRoute] {
            assert_eq!(world.own_rows(table).concat(), [], "seed {seed}: {table:?}");
        }
    }
}
