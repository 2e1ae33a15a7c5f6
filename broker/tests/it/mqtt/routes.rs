//! Routes: clients that subscribe below their own names share one, and none is left behind.

use super::faults::{leader_fails, take_steps};
use super::*;
use heronry_broker::levels;
use heronry_broker::testkit::Seed;

const SIZE: usize = 60;

impl World {
    /// Connects `bob/0` and so on, each with a subscription below its identifier.
    fn named_fleet(&mut self) -> Vec<usize> {
        Vec::from_iter((0..SIZE).map(|id| self.subscriber(&format!("bob/{id}"), &format!("c/{id}/#"), 1)))
    }

    pub(super) fn routes(&mut self) -> usize {
        self.get_over_split();
        self.route_rows()
    }

    /// The rows of routes of all kinds.
    pub(super) fn route_rows(&self) -> usize {
        let tables = [
            Table::MqttRoute,
            Table::MqttCopiedRoute,
            Table::MqttKeptRoute,
            Table::MqttShaped,
        ];
        tables.map(|table| self.own_rows(table).concat().len()).iter().sum()
    }

    /// Each client of a [`Self::named_fleet`] gets its own command, and no other.
    fn commands_arrive(&mut self, fleet: &[usize]) {
        let publisher = self.client("ann/commands");
        (0..fleet.len()).for_each(|id| self.publish(publisher, message(&format!("c/{id}/set"), "on", 1)));
        for (id, client) in fleet.iter().enumerate() {
            assert_eq!(self.got(*client), [format!("c/{id}/set on")]);
        }
    }
}

#[test]
fn a_fleet_has_one_route_for_each_shard_and_a_command_goes_to_one() {
    let mut world = world();
    let (fleet, publisher) = (world.named_fleet(), world.client("ann/pub"));
    // The first clients are in the shard of their account, which their names may not tell.
    assert!(world.routes() <= 3 * (3 + 8));
    for _ in 0..2 {
        world.commands_arrive(&fleet);
        let effects = world.effects_of(|world| world.publish(publisher, message("c/40/set", "off", 1)));
        assert_eq!((effects, world.got(fleet[40]).len()), (1, 1));
        world.replace_all_leaders();
    }
    for (id, client) in fleet.iter().enumerate() {
        world.stop_subscribing(*client, &format!("c/{id}/#"));
    }
    assert_eq!(world.routes(), 0);
}

#[test]
fn accounts_share_a_route_and_a_further_subscription_costs_no_effect() {
    let mut world = world();
    let clients = USERS.map(|user| {
        ["a", "b"].map(|id| world.subscriber(&format!("{user}/{id}"), &format!("c/{}/#", user.to_uppercase()), 1))
    });
    assert_eq!(world.routes(), 3 * 3);
    let (late, publisher) = (world.client("cy/late"), world.client("ann/pub"));
    assert_eq!(
        world.effects_of(|world| _ = world.subscribe(late, "c/cy/#", options(1))),
        0
    );
    for (user, clients) in USERS.iter().zip(clients) {
        let topic = format!("c/{}", user.to_uppercase());
        world.publish(publisher, message(&topic, "x", 1));
        assert_eq!(
            clients.map(|client| world.got(client)),
            [[format!("{topic} x")], [format!("{topic} x")]]
        );
    }
    world.publish(publisher, message("c/cy/set", "x", 1));
    assert_eq!(world.got(late), ["c/cy/set x"]);
}

#[test]
fn a_reader_of_anothers_name_has_a_route_of_its_own() {
    let mut world = world();
    let fleet = world.named_fleet();
    let (readers, publisher) = (
        USERS.map(|user| world.subscriber(&format!("{user}/r"), "c/40/#", 1)),
        world.client("ann/pub"),
    );
    for (id, client) in fleet.iter().enumerate() {
        world.stop_subscribing(*client, &format!("c/{id}/#"));
    }
    world.replace_all_leaders();
    assert_eq!(world.routes(), 3 * 3);
    world.publish(publisher, message("c/40/set", "x", 1));
    assert_eq!(readers.map(|reader| world.got(reader)), [["c/40/set x"]; 6]);
}

#[test]
fn a_second_fleet_with_the_same_filters_costs_the_first_nothing() {
    let mut world = world();
    let (_, publisher) = (world.named_fleet(), world.client("ann/pub"));
    let others = Vec::from_iter((100..130).map(|id| world.subscriber(&format!("cy/{id}"), &format!("c/{id}/#"), 1)));
    for id in 30..40 {
        assert_eq!(
            world.effects_of(|world| world.publish(publisher, message(&format!("c/{id}"), "x", 1))),
            1
        );
    }
    for (id, client) in (100..).zip(others) {
        world.publish(publisher, message(&format!("c/{id}"), "x", 1));
        assert_eq!(world.got(client), [format!("c/{id} x")]);
    }
}

#[test]
fn the_routes_of_an_older_level_give_way_while_commands_arrive() {
    let mut world = world();
    world.set_level(levels::PATTERN_ROUTES - 1);
    world.replace_all_leaders();
    let fleet = world.named_fleet();
    assert_eq!(world.routes(), 3 * SIZE);
    world.set_level(levels::PATTERN_ROUTES);
    for _ in 0..3 {
        world.pass(Duration::from_millis(250));
        world.commands_arrive(&fleet);
    }
    assert!(world.routes() <= 3 * (3 + 8));
    world.commands_arrive(&fleet);
}

#[test]
fn no_command_is_lost_while_clients_subscribe_and_leaders_fail() {
    for seed in 0..20 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let publisher = world.client_with("ann/pub", lasting(1000));
        let fleet = Vec::from_iter((0..24).map(|id| world.client_with(&format!("bob/{id}"), lasting(1000))));
        let mut is_subscribed = [false; 24];
        for _ in 0..60 {
            let id = draw.below(24);
            let (client, filter) = (fleet[id], format!("c/{id}/#"));
            is_subscribed[id] ^= true;
            let unsubscribe = heronry_mqtt::Unsubscribe {
                id: 1,
                filters: vec![filter.as_str().into()],
                ..Default::default()
            };
            match is_subscribed[id] {
                true => world.send_subscribe(client, &filter, options(1), &[]),
                false => world.mqtt_send(client, Packet::Unsubscribe(unsubscribe)),
            }
            take_steps(&mut world, &mut draw, 40);
            if draw.below(4) == 0 {
                leader_fails(&mut world, &mut draw);
            }
            world.calm();
        }
        for (id, client) in fleet.iter().enumerate() {
            world.publish(publisher, message(&format!("c/{id}/set"), "x", 1));
            assert_eq!(world.got(*client).len(), usize::from(is_subscribed[id]), "seed {seed}");
        }
        for id in (0..24).filter(|id| is_subscribed[*id]) {
            world.stop_subscribing(fleet[id], &format!("c/{id}/#"));
        }
        assert_eq!(world.routes(), 0, "seed {seed}");
    }
}

#[test]
fn commands_arrive_across_splits() {
    for seed in 0..6 {
        let mut world = world_of(Topology::Apart, seed);
        let (fleet, publisher) = (world.named_fleet(), world.client("ann/pub"));
        for shards in [6, 12] {
            world.across_split((shards, seed), (SIZE, seed % 2 == 1), |world, id| {
                world.send_publish(publisher, message(&format!("c/{id}/set"), "on", 1));
            });
            for (id, client) in fleet.iter().enumerate() {
                assert_eq!(world.got(*client), [format!("c/{id}/set on")], "seed {seed}");
            }
            world.commands_arrive(&fleet);
        }
        // The third of the fleet that was in the shard of its account has stayed there, whatever its names say.
        assert!(world.routes() < 12 * SIZE * 3 / 4, "seed {seed}");
        world.commands_arrive(&fleet);
    }
}

#[test]
fn the_many_wildcards_of_a_session_are_withdrawn_in_slices_also_by_a_next_leader() {
    for (fails, name) in [(false, "x"), (true, "x"), (false, "bob"), (true, "bob")] {
        let mut world = world();
        let (clients, publisher) = (
            ["bob/c", "bob/d"].map(|name| world.client(name)),
            world.client("ann/pub"),
        );
        // The kit fails a step that has an effect for each filter and shard.
        for client in clients {
            (0..2000).for_each(|number| _ = world.subscribe(client, &format!("plant/{number}/{name}/#"), options(1)));
        }
        world.get_over_split();
        clients.into_iter().for_each(|client| world.leave_silently(client));
        let next = world.subscriber("bob/c", "plant/999/#", 1);
        if fails {
            world.replace_all_leaders();
        }
        world.get_over_split();
        assert_eq!((world.rows_in(Table::MqttSubscription), world.routes()), (1, 3));
        world.publish(publisher, message("plant/999/t", "x", 1));
        assert_eq!(world.got(next), ["plant/999/t x"]);
    }
}

#[test]
fn subscriptions_work_again_when_their_domain_has_topics_again() {
    let mut world = world();
    let (fleet, reader) = (world.named_fleet(), world.subscriber("cy/c", "c/7/+", 1));
    let label = world.shard_config().pubsub_label.clone();
    world.configure(|config| config.pubsub_label = "".into());
    world.replace_all_leaders();
    world.get_over_split();
    world.configure(|config| config.pubsub_label = label.clone());
    world.get_over_split();
    world.commands_arrive(&fleet);
    assert_eq!(world.got(reader), ["c/7/set on"]);
}
