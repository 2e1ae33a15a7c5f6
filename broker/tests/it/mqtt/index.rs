//! The index of subscriptions: its rows follow the subscriptions, and its cache hides none.

use std::collections::{BTreeMap, BTreeSet};

use super::faults::{leader_fails, take_steps};
use super::*;
use crate::operations::restored;
use heronry_broker::levels;
use heronry_broker::shard::{Administer, Administered, Migration, Restore};
use heronry_broker::standby::{Promotion, Request, State, Step, Writes};
use heronry_broker::testkit::{Fault, Seed, probe};
use heronry_mqtt::topic::matches;
use heronry_rows::Write;

const SIZE: usize = 30;

impl World {
    /// Each shard has a row in its index for each of its own subscriptions that is not shared, and no other.
    #[track_caller]
    fn assert_indexed(&self, label: &str) {
        let text = |key: &[u8]| String::from_utf8(key[3..].to_vec()).unwrap();
        for (disk, rows) in self.disks().zip(self.own_rows(Table::MqttFilter)) {
            let keys = disk.keys().filter(|key| key[2] == Table::MqttSubscription as u8);
            let expected = keys.map(|key| text(key)).filter_map(|key| {
                let (client, filter) = key.split_once('\0').unwrap();
                match filter.split('/').next() {
                    Some("$share") => None,
                    Some("$xmpp") => Some(format!("{}/{filter}\0{client}", client.split_once('/').unwrap().0)),
                    _ => Some(format!("{label}.example.org/{filter}\0{client}")),
                }
            });
            let found = BTreeSet::from_iter(rows.iter().map(|(key, _)| text(key)));
            assert_eq!(found, expected.collect());
        }
        assert_eq!(self.unmigrated(Migration::Subscriptions), 0);
    }

    /// Connects a fleet, each below its identifier, and clients with filters of the other kinds.
    fn with_subscribers(&mut self) -> Vec<usize> {
        let fleet = Vec::from_iter((0..SIZE).map(|id| self.subscriber(&format!("bob/{id}"), &format!("c/{id}/#"), 1)));
        for user in USERS {
            let client = self.subscriber(&format!("{user}/other"), "$xmpp/#", 1);
            self.subscribe(client, "$share/g/shared", options(1));
            self.subscribe(client, "exact", options(1));
        }
        fleet
    }

    /// Each client of the fleet gets its own message and no other, when it connects again.
    #[track_caller]
    fn assert_reached(&mut self, fleet: &[usize]) {
        let publisher = self.client("ann/publisher");
        (0..SIZE).for_each(|id| self.publish(publisher, message(&format!("c/{id}/set"), "on", 1)));
        for (id, client) in fleet.iter().enumerate() {
            self.reconnect(*client);
            assert_eq!(self.got(*client), [format!("c/{id}/set on")]);
        }
    }

    fn leave_all(&mut self) {
        (0..self.clients.len()).for_each(|client| self.leave_silently(client));
        self.calm();
    }

    /// New leaders begin to migrate. No time passes.
    fn begin_migrating(&mut self) {
        self.configure(|config| config.feature_level = levels::HIGHEST);
        self.replace_leaders_at_once();
    }

    fn replace_leaders_at_once(&mut self) {
        for shard in 0..self.disks().count() {
            self.fault(Fault::Leader {
                shard,
                keep_messages: false,
                keep_batches: false,
            });
        }
        self.drain();
    }
}

/// A world whose stores are those of a version without the index.
fn older_world(seed: u64) -> World {
    let mut world = world_of(Topology::Apart, seed);
    world.set_level(levels::MIGRATIONS - 1);
    world
}

fn path(draw: &mut Seed, levels: &[&str]) -> String {
    Vec::from_iter((0..=draw.below(3)).map(|_| levels[draw.below(levels.len())])).join("/")
}

#[test]
fn deliveries_are_those_of_a_list_of_all_subscriptions() {
    const LEVELS: [&str; 7] = ["a", "a-", "a0", "$a", "0", "1", ""];
    for seed in 0..12 {
        let (mut world, mut draw) = (older_world(seed), Seed::new(seed));
        world.configure(|config| {
            config.limits.mqtt.topic_cache_bytes = [0, 3000, 1 << 20][seed as usize % 3];
            config.limits.pubsub.follower_rows = [2, 256][seed as usize % 2];
        });
        let names = (0..12).map(|id| format!("{}/{}", USERS[id % 4], id / 4));
        let clients = Vec::from_iter(names.map(|name| world.client_with(&name, lasting(10_000))));
        let publisher = world.client_with("eve/publisher", lasting(10_000));
        let mut model = BTreeMap::<(usize, String), u8>::new();
        for round in 0..240 {
            match (round, draw.below(20)) {
                (60, _) => world.begin_migrating(),
                (160, _) => world.split(6),
                (_, 0) => world.replace_leaders_at_once(),
                (_, 1 | 2) => world.sleep(1),
                (_, 3..=5) if !model.is_empty() => {
                    let key = model.keys().nth(draw.below(model.len())).unwrap().clone();
                    model.remove(&key);
                    world.stop_subscribing(key.0, &key.1);
                }
                (_, 6..=13) => {
                    let levels = [&LEVELS[..], &["+"; 4]].concat();
                    let filter = [path(&mut draw, &levels) + "/#", path(&mut draw, &levels), "#".into()];
                    let (client, filter) = (clients[draw.below(12)], filter[draw.below(9) / 4].clone());
                    let qos = draw.below(2) as u8;
                    if !filter.is_empty() {
                        assert_eq!(world.subscribe(client, &filter, options(qos)), Reason(qos));
                        model.insert((client, filter), qos);
                    }
                }
                _ => {}
            }
            let (topic, qos) = (path(&mut draw, &LEVELS), draw.below(2) as u8);
            if topic.is_empty() {
                continue;
            }
            world.publish(publisher, message(&topic, "x", 1));
            world.publish(publisher, message(&topic, "y", qos));
            for client in &clients {
                let own = model
                    .iter()
                    .filter(|((of, filter), _)| of == client && matches(filter, &topic));
                let expected = own.map(|(_, qos)| *qos).max();
                let expected = Vec::from_iter(expected.into_iter().flat_map(|most| [most, most.min(qos)]));
                let got = world.clients[*client].messages.drain(..).map(|it| it.qos as u8);
                assert_eq!(Vec::from_iter(got), expected, "seed {seed}, round {round}: {topic}");
            }
        }
        world.assert_indexed("pubsub");
    }
}

#[test]
fn an_older_store_is_migrated_while_leaders_die_and_subscriptions_change() {
    for seed in 0..8 {
        let (mut world, mut draw) = (older_world(seed), Seed::new(seed));
        let (fleet, large) = (world.with_subscribers(), world.client_with("cy/large", lasting(1000)));
        (0..600).for_each(|number| _ = world.subscribe(large, &format!("old/{number}"), options(1)));
        assert_eq!(world.rows_in(Table::MqttFilter), 0);
        world.begin_migrating();
        let mut rounds = 0;
        while world.unmigrated(Migration::Subscriptions) > 0 {
            world.pass(Duration::from_millis(250));
            take_steps(&mut world, &mut draw, 20);
            leader_fails(&mut world, &mut draw);
            world.stop_subscribing(large, &format!("old/{}", rounds * 37 % 600));
            world.subscribe(
                large,
                &format!("{}/{rounds}", ["new", "young"][draw.below(2)]),
                options(1),
            );
            if rounds == 1 && seed % 2 == 1 {
                world.split(6);
            }
            rounds += 1;
        }
        assert!(rounds > 1);
        world.assert_indexed("pubsub");
        world.replace_leaders_at_once();
        world.assert_reached(&fleet);
    }
}

#[test]
fn a_split_divides_the_rows_by_client() {
    let mut world = world();
    let fleet = world.with_subscribers();
    for shards in [6, 12] {
        world.across_split((shards, 1), (SIZE, true), |world, id| {
            world.send_subscribe(fleet[id], &format!("more/{shards}/{id}"), options(0), &[]);
        });
        world.assert_indexed("pubsub");
        world.assert_reached(&fleet);
    }
    assert_eq!(world.rows_in(Table::MqttFilter), 3 * SIZE + 2 * USERS.len());
}

#[test]
fn a_restore_rebuilds_the_rows_in_any_number_of_shards_also_from_an_older_backup() {
    for (mut original, shards) in [(world(), 3), (world(), 5), (older_world(1), 2)] {
        let fleet = original.with_subscribers();
        original.leave_all();
        let empty = World::of_shards(Topology::Apart, 1, Vec::new(), shards);
        let mut world = restored::restore_into(empty, &restored::rows(&original));
        world.clients = std::mem::take(&mut original.clients);
        world.assert_indexed("pubsub");
        assert_eq!(world.rows_in(Table::MqttFilter), SIZE + 2 * USERS.len());
        world.replace_leaders_at_once();
        world.assert_reached(&fleet);
    }
}

#[test]
fn a_standby_takes_the_rows_or_migrates_those_of_an_older_original() {
    for mut original in [world(), older_world(1)] {
        let fleet = original.with_subscribers();
        original.leave_all();
        let mut world = World::of(Topology::Apart, 1, Vec::new());
        let own = Vec::from_iter(world.disks().map(|disk| Vec::from_iter(disk.keys().cloned())));
        let mut take = |shard, step| {
            let request = Box::new(Request {
                turn: 1,
                step: Some(step),
            });
            world.administer(shard, Administer::Restore(Restore::Standby(request)));
            world.calm();
            assert!(matches!(world.administered.pop(), Some(Administered::Standby(it)) if !it.is_refused));
        };
        (0..3).for_each(|shard| take(shard, Step::Enter(State::Following.into())));
        for (shard, (disk, own)) in original.disks().zip(own).enumerate() {
            let rows = disk.rows().map(|(key, value)| Write::Put(key.clone(), value.clone()));
            let all = own.into_iter().map(Write::Delete).chain(rows).map(Into::into).collect();
            take(shard, Step::Write(Writes { all }));
        }
        (0..3).for_each(|shard| take(shard, Step::Promote(Promotion { term: 9, at: 0 })));
        world.clients = std::mem::take(&mut original.clients);
        world.assert_indexed("pubsub");
        world.replace_leaders_at_once();
        world.assert_reached(&fleet);
    }
}

#[test]
fn the_rows_follow_the_label_of_the_pubsub_services() {
    let mut world = world();
    let fleet = world.with_subscribers();
    for (label, indexed) in [("topics", "topics"), ("", "topics"), ("pubsub", "pubsub")] {
        world.configure(|config| config.pubsub_label = label.into());
        world.replace_leaders_at_once();
        // A session also ends while its domain has no topics.
        let name = format!("{}/other", USERS[label.len() % 5]);
        world.client_with(
            &name,
            Connect {
                clean_start: true,
                ..Connect::default()
            },
        );
        world.get_over_split();
        world.assert_indexed(indexed);
    }
    world.assert_reached(&fleet);
}

#[test]
fn a_new_leader_has_few_subscriptions_in_memory_and_withdraws_no_route() {
    let mut world = world();
    let fleet = world.with_subscribers();
    let readers = USERS.map(|user| world.subscriber(&format!("{user}/reader"), "z/+/state", 1));
    world.leave_all();
    world.get_over_split();
    world.configure(|config| config.limits.mqtt.topic_cache_bytes = 0);
    let routes_of = |world: &World| [Table::MqttRoute, Table::MqttCopiedRoute].map(|table| world.own_rows(table));
    let routes = routes_of(&world);
    world.replace_leaders_at_once();
    assert!(world.each_shard().all(|shard| probe::cached_subscriptions(shard) <= 4));
    world.get_over_split();
    assert_eq!(routes_of(&world), routes);
    world.assert_reached(&fleet);
    let publisher = world.client("ann/z");
    world.publish(publisher, message("z/1/state", "x", 1));
    for reader in readers {
        world.reconnect(reader);
        assert_eq!(world.got(reader), ["z/1/state x"]);
    }
}

#[test]
fn a_new_leader_finds_the_watchers_of_counters_among_many_subscriptions() {
    let mut world = world();
    world.begin_metering();
    world.configure(|config| config.admins = vec!["ann@example.org".into()]);
    let other = world.client("ann/a");
    (0..10).for_each(|number| _ = world.subscribe(other, &format!("$xmpp/{number}"), options(0)));
    let watcher = world.subscriber("ann/watcher", "$SYS/broker/version", 0);
    world.get_over_split();
    world.got(watcher);
    world.replace_leaders_at_once();
    world.get_over_split();
    assert_eq!(world.got(watcher).len(), 1);

    // One that has been away is a watcher again.
    for has_new_leader in [false, true] {
        world.leave_silently(watcher);
        if has_new_leader {
            world.replace_leaders_at_once();
        }
        world.get_over_split();
        world.reconnect(watcher);
        world.get_over_split();
        assert_eq!(world.got(watcher).len(), 1);
    }
}

#[test]
fn a_new_leader_reads_no_more_rows_beside_ten_times_the_subscriptions() {
    let read = [20, 200].map(|count| {
        let mut world = world();
        let client = world.client_with("bob/many", lasting(1000));
        (0..count).for_each(|number| _ = world.subscribe(client, &format!("$xmpp/{number}"), options(1)));
        world.leave_all();
        let before = world.work();
        world.replace_leaders_at_once();
        (world.work() - before).rows_read
    });
    // The order of events changes the count by a few rows.
    assert!(read[1] <= read[0] + 10, "{read:?}");
}
