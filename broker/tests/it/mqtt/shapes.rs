//! Shapes: the route of one device's wildcard is in one shard, and a new leader does not read it.

use super::faults::{leader_fails, take_steps};
use super::*;
use heronry_broker::levels;
use heronry_broker::shard::{Administer, Administered, Migration};
use heronry_broker::testkit::{Device, Fault, Seed};

/// Devices of a fleet, enough for a shape.
const SIZE: usize = 40;

impl World {
    /// Connects a client of some account, with a subscription below a serial number that is not its name.
    fn serial_device(&mut self, serial: usize) -> usize {
        self.subscriber(
            &format!("{}/d{serial}", USERS[serial % 6]),
            &format!("cmd/{serial}/#"),
            1,
        )
    }

    fn serial_fleet(&mut self) -> Vec<usize> {
        Vec::from_iter((0..SIZE).map(|serial| self.serial_device(serial)))
    }

    /// Each device gets its own command, and no other.
    fn serial_commands_arrive(&mut self, fleet: &[usize]) {
        let publisher = self.client("ann/commands");
        (0..fleet.len()).for_each(|serial| self.publish(publisher, command(serial, "on", 1)));
        for (serial, client) in fleet.iter().enumerate() {
            assert_eq!(self.got(*client), [format!("cmd/{serial}/set on")]);
        }
    }

    /// The rows of copied routes and of kept ones, once all is settled.
    fn copied_and_kept(&mut self) -> [usize; 2] {
        self.get_over_split();
        [Table::MqttCopiedRoute, Table::MqttKeptRoute].map(|table| self.own_rows(table).concat().len())
    }

    fn shard_of_name(&self, name: &str) -> usize {
        self.shard_config()
            .shard_of(&format!("pubsub.example.org/{name}"))
            .0
            .into()
    }

    /// A serial number from `first` on whose topic and filter are in different shards, neither of them Ann's.
    fn far_serial(&self, first: usize) -> (usize, usize) {
        let ann = self.shard_of(&desk("ann").bare());
        let shards =
            |serial| [format!("cmd/{serial}/set"), format!("cmd/{serial}/#")].map(|it| self.shard_of_name(&it));
        let serial = (first..)
            .find(|it| matches!(shards(*it), [home, keeper] if home != ann && keeper != ann && home != keeper));
        serial.map(|serial| (serial, shards(serial)[1])).unwrap()
    }
}

fn command(serial: usize, payload: &str, qos: u8) -> Publish {
    message(&format!("cmd/{serial}/set"), payload, qos)
}

/// A world whose fleet has its shape in place.
fn shaped(seed: u64) -> (World, Vec<usize>) {
    let mut world = world_of(Topology::Apart, seed);
    conversation::play(&desks(), &mut world).unwrap();
    let fleet = world.serial_fleet();
    assert_eq!(world.copied_and_kept(), [3 * 3, SIZE]);
    (world, fleet)
}

#[test]
fn one_more_device_costs_the_same_rows_at_4_and_at_64_shards() {
    for filter in ["NAME/#", "cmd/SERIAL/#", "SERIAL/cmd/+", "cmd/SERIAL"] {
        let rows = [4, 64].map(|shards| {
            let mut world = World::of_shards(Topology::Apart, 1, vec![Device::told(&desk("ann"))], shards);
            world.calm();
            // A shard's first device announces the shape, so all are in one.
            let is_first = |name: &String| heronry_xmpp::jid::slot(&format!("{name}@example.org")) < 64;
            let mut names = (0..).map(|number| format!("d{number}")).filter(is_first);
            let mut add = |count: usize| {
                for name in names.by_ref().take(count) {
                    world.add_idle_client(
                        &name,
                        &filter.replace("NAME", &name).replace("SERIAL", &format!("s{name}")),
                    );
                }
                (0..8).for_each(|_| world.sleep(2));
                // These are of pairs of shards.
                let lasts = world.rows_in(Table::OutboxLast) + world.rows_in(Table::InboxLast);
                world.disks().map(|disk| disk.keys().count()).sum::<usize>() - lasts
            };
            let before = add(SIZE);
            let rows = add(2) - before;
            assert!(
                world.route_rows() <= usize::from(shards) + 2 * (SIZE + 2) + 1,
                "{filter}"
            );
            rows
        });
        assert!(rows[0] > 0 && rows[0] == rows[1], "{filter}: {rows:?}");
    }
}

#[test]
fn a_new_leader_reads_no_route_of_a_device() {
    let (mut world, fleet) = shaped(1);
    let exact = world.subscriber("cy/exact", "t", 1);
    let idle = Vec::from_iter((0..SIZE).map(|number| world.subscriber("dan/idle", &format!("t/{number}"), 1)));
    for table in [Table::MqttRoute, Table::MqttKeptRoute, Table::MqttShaped] {
        world.set_unreadable(Some(table));
        world.replace_all_leaders();
        world.sleep(2);
        let client = world.client("ann/new");
        assert_eq!(world.reason(client), Reason::SUCCESS, "{table:?}");
    }
    world.set_unreadable(None);
    world.serial_commands_arrive(&fleet);
    let publisher = world.client("ann/pub");
    ["t", "t/7"]
        .into_iter()
        .for_each(|topic| world.publish(publisher, message(topic, "x", 1)));
    assert_eq!([world.got(exact), world.got(idle[SIZE - 1])], [["t x"], ["t/7 x"]]);
}

#[test]
fn every_kind_of_publish_goes_to_the_devices_shard_alone() {
    let (mut world, fleet) = shaped(1);
    let publisher = world.client("ann/pub");
    let far = |world: &World, after: usize| world.far_serial(after + 1).0;
    let mut serial = far(&world, 0);
    for _ in 0..2 {
        assert_eq!(
            world.effects_of(|world| world.publish(publisher, command(serial, "x", 1))),
            1
        );
        assert_eq!(world.got(fleet[serial]).len(), 1);
    }
    serial = far(&world, serial);
    let item = format!(
        "<publish node='cmd/{serial}/set'><item><payload xmlns='urn:heronry:payload:0'>x</payload></item></publish>"
    );
    world.replace_all_leaders();
    assert_eq!(
        world.effects_of(|world| assert!(world.pubsub("ann", "set", &item).contains("type='result'"))),
        1
    );
    assert_eq!(world.got(fleet[serial]), [format!("cmd/{serial}/set x")]);

    serial = far(&world, serial);
    let mut connect = with_will(Connect::default(), 0);
    connect.will.as_mut().unwrap().topic = format!("cmd/{serial}/set").into();
    let [without, with] = [Connect::default(), connect].map(|connect| {
        let dying = world.client_with("ann/dying", connect);
        world.effects_of(|world| world.leave_silently(dying))
    });
    assert_eq!(
        with - without,
        4,
        "to the topic, the keeper, the client's shard and the device's"
    );
    assert_eq!(world.got(fleet[serial]), [format!("cmd/{serial}/set gone")]);
    assert!(fleet.iter().all(|client| world.got(*client).is_empty()));
}

#[test]
fn only_the_first_message_asks_the_keeper_and_a_silent_keeper_loses_none() {
    let (mut world, fleet) = shaped(1);
    let (mut serial, mut keeper) = world.far_serial(0);
    while world.shard_of(&desk(USERS[serial % 6]).bare()) == keeper {
        (serial, keeper) = world.far_serial(serial + 1);
    }
    let publisher = world.client("ann/pub");
    world.publish(publisher, command(serial, "asked", 1));
    world.stall(Stall::Shard(keeper));
    world.publish(publisher, command(serial, "lent", 1));
    assert_eq!(world.got(fleet[serial]).len(), 2);
    world.sleep(4);
    world.publish(publisher, command(serial, "late", 1));
    assert_eq!(world.got(fleet[serial]), NOTHING);
    (0..12).for_each(|_| world.sleep(1));
    assert_eq!(world.got(fleet[serial]), [format!("cmd/{serial}/set late")]);
    let item = format!(
        "<publish node='cmd/{serial}/set'><item><payload xmlns='urn:heronry:payload:0'>x</payload></item></publish>"
    );
    world.pubsub("ann", "set", &item);
    world.sleep(3);
    assert_eq!(world.got(fleet[serial]), [format!("cmd/{serial}/set x")]);
}

#[test]
fn a_few_readers_and_a_fleet_below_its_names_get_no_shape() {
    let mut world = World::of_shards(Topology::Apart, 1, vec![Device::told(&desk("ann"))], 48);
    world.calm();
    for number in 0..100 {
        let name = format!("d{number}");
        let filter = if number % 10 == 0 {
            format!("telemetry/{number}/#")
        } else {
            format!("c/{name}/#")
        };
        world.add_idle_client(&name, &filter);
    }
    assert_eq!(world.copied_and_kept()[1], 0);
}

#[test]
fn a_message_after_a_suback_arrives_in_any_order_of_events() {
    for seed in 0..4 {
        let ((mut world, _), mut draw) = (shaped(seed), Seed::new(seed));
        if seed == 1 {
            world.apply_policy("# keeps 0");
        } else if seed == 2 {
            world.configure(|config| config.limits.mqtt.topic_cache_bytes = 0);
        }
        let publisher = world.client("ann/pub");
        for serial in 100..130 {
            let client = world.client(&format!("{}/d{serial}", USERS[serial % 6]));
            world.publish(publisher, command(serial, "early", 0));
            world.clients[client].answers.clear();
            let retain_handling = heronry_mqtt::RetainHandling::Never;
            let options = SubscriptionOptions {
                retain_handling,
                ..options(1)
            };
            world.send_subscribe(client, &format!("cmd/{serial}/#"), options, &[]);
            for step in 0.. {
                if !world.clients[client].answers.is_empty() {
                    break;
                }
                assert!(step < 10_000, "seed {seed}");
                match draw.below(40) {
                    0 if step < 60 => world.fault(Fault::Commit { shard: draw.below(3) }),
                    1..6 if step < 60 => world.send_publish(publisher, command(serial, "early", 0)),
                    _ => take_steps(&mut world, &mut draw, 2),
                }
            }
            world.publish(publisher, command(serial, "x", 1));
            assert_eq!(
                world.got(client).pop(),
                Some(format!("cmd/{serial}/set x")),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_suback_waits_for_the_holder_of_the_filters_lease() {
    let (mut world, _) = shaped(1);
    let ((serial, keeper), holder) = (world.far_serial(100), world.shard_of(&desk("ann").bare()));
    let user = USERS
        .into_iter()
        .find(|it| world.shard_of(&desk(it).bare()) == keeper)
        .unwrap();
    let (publisher, client) = (world.client("ann/pub"), world.client(&format!("{user}/late")));
    world.publish(publisher, command(serial, "early", 1));
    world.clients[client].answers.clear();
    world.stall(Stall::Shard(holder));
    let retain_handling = heronry_mqtt::RetainHandling::Never;
    let options = SubscriptionOptions {
        retain_handling,
        ..options(1)
    };
    world.send_subscribe(client, &format!("cmd/{serial}/#"), options, &[]);
    world.sleep(2);
    assert_eq!(world.clients[client].answers, []);
    world.sleep(2);
    assert_eq!(world.reason(client), Reason(1));
    world.send_publish(publisher, command(serial, "x", 1));
    world.go_on();
    assert_eq!(world.got(client), [format!("cmd/{serial}/set x")]);
}

#[test]
fn a_subscription_asks_for_retained_values_only_where_its_shape_has_some() {
    let (mut world, _) = shaped(1);
    let ((serial, keeper), ann) = (world.far_serial(200), world.shard_of(&desk("ann").bare()));
    let (client, publisher) = (world.client("ann/d0"), world.client("bob/pub"));
    for serial in 100..104 {
        world.subscribe(client, &format!("cmd/{serial}/#"), options(1));
        world.pass(Duration::from_millis(250));
    }
    world.drain();
    world.stall(Stall::Shard(3 - keeper - ann));
    assert_eq!(
        world.subscribe(client, &format!("cmd/{serial}/#"), options(1)),
        Reason(1)
    );
    world.go_on();
    world.publish(publisher, retained("cmd/999/set", "x"));
    world.subscribe(client, "cmd/999/#", options(1));
    assert_eq!(world.got(client), ["cmd/999/set x"]);
}

#[test]
fn the_routes_of_an_older_store_move_while_leaders_fail_and_messages_keep_their_order() {
    for seed in 0..4 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.set_level(levels::MIGRATIONS - 1);
        let (fleet, publisher) = (world.serial_fleet(), world.client("ann/pub"));
        let (reader, member) = (
            world.subscriber("cy/all", "t", 1),
            world.subscriber("dan/m", "$share/g/t", 1),
        );
        // More than one slice of the migration.
        (0..600).for_each(|number| {
            _ = world.subscribe(
                reader,
                &format!("cmd/{}/#", number + 1000 * (number / SIZE)),
                options(1),
            );
        });
        assert!(world.rows_in(Table::MqttRoute) > 3 * 600 && world.rows_in(Table::MqttCopiedRoute) == 0);
        world.raise_level(levels::MIGRATIONS);
        let mut sent = Vec::new();
        for number in 0..3 * SIZE {
            let topic = if number % 7 == 0 {
                "t".to_owned()
            } else {
                format!("cmd/{}/set", number % SIZE)
            };
            world.send_publish(publisher, message(&topic, &number.to_string(), 1));
            sent.push(format!("{topic} {number}"));
            take_steps(&mut world, &mut draw, 60);
            if number % 6 == 0 {
                world.pass(Duration::from_millis(250));
                take_steps(&mut world, &mut draw, 20);
            }
            if number % 12 == seed as usize {
                leader_fails(&mut world, &mut draw);
            }
        }
        world.calm();
        let of = |start: &str| Vec::from_iter(sent.iter().filter(|it| it.starts_with(start)).cloned());
        assert_eq!([world.got(reader), world.got(member)], [of(""), of("t")], "seed {seed}");
        for (serial, client) in fleet.iter().enumerate() {
            assert_eq!(world.got(*client), of(&format!("cmd/{serial}/")), "seed {seed}");
        }
        assert_eq!(world.copied_and_kept()[0], 3 * (3 + 1), "seed {seed}");
        assert_eq!(
            (world.rows_in(Table::MqttRoute), world.unmigrated(Migration::Routes)),
            (1, 0)
        );
        world.replace_all_leaders();
        world.serial_commands_arrive(&fleet);
    }
}

#[test]
fn commands_arrive_across_splits_also_from_an_older_store() {
    for seed in 0..4 {
        let mut world = world_of(Topology::Apart, seed);
        world.set_level(levels::MIGRATIONS - u32::from(seed >= 2));
        let (fleet, publisher) = (world.serial_fleet(), world.client("ann/pub"));
        for shards in [6, 12] {
            world.across_split((shards, seed), (SIZE, seed % 2 == 1), |world, serial| {
                world.send_publish(publisher, command(serial, "on", 1));
            });
            for (serial, client) in fleet.iter().enumerate() {
                assert_eq!(world.got(*client), [format!("cmd/{serial}/set on")], "seed {seed}");
            }
            world.set_level(levels::MIGRATIONS);
            world.serial_commands_arrive(&fleet);
        }
        assert_eq!(world.copied_and_kept()[1], SIZE, "seed {seed}");
        world.replace_all_leaders();
        world.serial_commands_arrive(&fleet);
        for (serial, client) in fleet.iter().enumerate() {
            world.stop_subscribing(*client, &format!("cmd/{serial}/#"));
        }
        assert_eq!(world.routes(), 0, "seed {seed}");
    }
}

#[test]
fn a_restore_makes_the_routes_anew_and_removed_accounts_leave_none() {
    let (mut world, fleet) = shaped(1);
    fleet.iter().for_each(|client| world.leave_silently(*client));
    let mut world = restore(&world);
    assert_eq!(world.copied_and_kept(), [3 * 3, SIZE]);
    let publisher = world.client("ann/pub");
    world.publish(publisher, command(7, "x", 1));
    let back = world.client_with("bob/d7", lasting(1000));
    assert_eq!(world.got(back), ["cmd/7/set x"]);
    for user in USERS {
        let (account, shard) = (desk(user).bare(), world.shard_of(&desk(user).bare()));
        assert_eq!(world.answer_to(shard, Administer::Delete(account)), Administered::Done);
    }
    assert_eq!(world.routes(), 0);
}
