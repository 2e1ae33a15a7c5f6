//! Sessions that sleep, and the index that stands for them. All other tests have idle sessions sleep too.

use std::collections::BTreeSet;

use super::*;
use crate::sessions::repeats::command;
use heronry_broker::levels;
use heronry_broker::shard::{Administer, Administered, Migration, Restore};
use heronry_broker::standby::{Promotion, Request, State, Step, Writes};
use heronry_broker::testkit::{Device, Fault};
use heronry_rows::Write;

const TICK: Duration = Duration::from_millis(250);

impl World {
    fn awake_clients(&self) -> usize {
        self.each_shard().map(|shard| shard.stats().awake_clients).sum()
    }

    /// Sessions with a connection and without, as the gauges show them.
    fn gauges(&self) -> (usize, usize) {
        let stats = self.each_shard().map(|shard| shard.stats());
        stats.fold((0, 0), |sums, it| (sums.0 + it.attached, sums.1 + it.detached))
    }

    pub(super) fn session_index(&self) -> BTreeSet<String> {
        let rows = self.disks().flat_map(|disk| disk.rows());
        let rows = rows.filter(|(key, _)| Table::of_key(key) == Some(Table::MqttSessionIndex));
        rows.map(|(key, row)| format!("{} {}", key.escape_ascii(), row.escape_ascii()))
            .collect()
    }

    fn kill_all_leaders(&mut self) {
        for shard in 0..self.disks().count() {
            self.fault(Fault::Leader {
                shard,
                keep_messages: true,
                keep_batches: shard % 2 == 0,
            });
        }
        self.drain();
    }

    /// Has the leaders make the index anew, from the rows of the sessions.
    #[track_caller]
    fn assert_index_is_true(&mut self) {
        self.sleep(1);
        let (index, gauges) = (self.session_index(), self.gauges());
        self.set_level(levels::MIGRATIONS - 1);
        assert_eq!((self.session_index().len(), self.gauges()), (0, gauges));
        self.set_level(levels::MIGRATIONS);
        assert!(self.until(40, |world| world.unmigrated(Migration::Sessions) == 0));
        self.sleep(1);
        assert_eq!(self.session_index(), index);
    }
}

fn of_one_shard() -> World {
    World::of_shards(Topology::Apart, 1, vec![Device::told(&desk("bob"))], 1)
}

/// A fleet of bob with wills, of which every second client has left; each has a message in its queue then.
fn with_fleet(mut world: World) -> (World, Vec<usize>) {
    let publisher = world.client("ann/c");
    let fleet =
        Vec::from_iter((0..20).map(|id| world.client_with(&format!("bob/{id}"), with_will(lasting(1000), 500))));
    for (number, &client) in fleet.iter().enumerate() {
        for filter in ["t", "$xmpp/#", "$share/g/jobs"].iter().take(1 + number % 3) {
            world.subscribe(client, filter, options(1));
        }
    }
    fleet.iter().step_by(2).for_each(|client| world.leave_silently(*client));
    world.publish(publisher, message("t", "x", 1));
    (world, fleet)
}

#[test]
fn packet_identifiers_and_order_survive_sleep() {
    let mut world = world_of(Topology::Apart, 1);
    let (reader, publisher) = (world.subscriber("bob/c", "t", 2), world.client("ann/c"));
    for number in 1..=6 {
        if number == 3 {
            world.leave_silently(reader);
        }
        assert_eq!(world.awake_clients(), 0);
        world.publish(publisher, message("t", &number.to_string(), 2));
    }
    assert!(world.reconnect(reader));
    let ids = Vec::from_iter(world.clients[reader].messages.iter().map(|message| message.id));
    assert_eq!(ids, [1, 2, 3, 4, 5, 6]);
    assert_eq!(world.got(reader), ["t 1", "t 2", "t 3", "t 4", "t 5", "t 6"]);
    assert_eq!(world.awake_clients(), 0);
}

#[test]
fn the_cache_keeps_its_bound_and_no_offline_session() {
    let mut world = of_one_shard();
    world.configure(|config| config.limits.mqtt.awake_sessions_max = 30);
    let clients = Vec::from_iter((0..100).map(|id| world.subscriber(&format!("bob/{id}"), "t", 1)));
    assert_eq!(world.awake_clients(), 30);
    world.publish(clients[0], message("t", "x", 1));
    assert!(clients.iter().all(|client| world.got(*client) == ["t x"]));
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!(world.awake_clients(), 30);
    clients.iter().for_each(|client| world.leave_silently(*client));
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!((world.awake_clients(), world.gauges()), (0, (0, 100)));
}

#[test]
fn a_migration_survives_changes_and_kills() {
    let mut world = of_one_shard();
    world.set_level(levels::MIGRATIONS - 1);
    let clients = Vec::from_iter((0..1500).map(|id| world.subscriber(&format!("bob/{id}"), &format!("t/{id}"), 1)));
    clients[100..].iter().for_each(|client| world.leave_silently(*client));
    world.configure(|config| config.feature_level = levels::MIGRATIONS);
    world.kill_all_leaders();
    let (mut ticks, mut left) = (0, 1400);
    while world.unmigrated(Migration::Sessions) > 0 {
        world.pass(TICK);
        world.drain();
        world.leave_silently(clients[left - 1400]);
        (ticks, left) = (ticks + 1, left + 1);
        if ticks == 2 {
            assert!(world.unmigrated(Migration::Sessions) > 0 && !world.session_index().is_empty());
            world.kill_all_leaders();
            // A session ends before the next leader's first slice.
            world.clients[clients[100]].connect = Connect {
                client_id: "100".into(),
                clean_start: true,
                ..Connect::default()
            };
            world.reconnect(clients[100]);
            world.leave_silently(clients[100]);
        }
    }
    assert_eq!(world.gauges(), (1500 - left, left - 1));
    world.assert_index_is_true();
    world.kill_all_leaders();
    assert_eq!(world.gauges(), (1500 - left, left - 1));
    world.sleep(1001);
    assert!(world.until(400, |world| world.gauges() == (1500 - left, 0)));
}

#[test]
fn a_split_divides_the_index_and_its_counts() {
    let (mut world, fleet) = with_fleet(world_of(Topology::Apart, 1));
    let watcher = world.subscriber("cy/c", "will", 1);
    world.split(12);
    world.kill_all_leaders();
    assert_eq!(world.gauges(), (12, 10));
    world.assert_index_is_true();
    assert!(world.reconnect(fleet[18]));
    assert_eq!(world.got(fleet[18]), ["t x"]);
    world.sleep(501);
    assert_eq!(world.got(watcher), ["will gone"; 9]);
    world.sleep(500);
    assert_eq!(world.gauges(), (13, 0));
}

#[test]
fn a_restore_makes_the_index_anew() {
    let mut world = restore(&with_fleet(world()).0);
    world.kill_all_leaders();
    // XMPP sessions count once the pass has taken them up.
    world.calm();
    assert_eq!(world.gauges(), (USERS.len(), 20));
    world.assert_index_is_true();
    let client = world.client_with("bob/18", lasting(1000));
    assert_eq!(world.got(client), ["t x"]);
    world.sleep(1001);
    assert_eq!(world.rows_in(Table::MqttSession), 1);
}

#[test]
fn the_removal_of_an_account_leaves_no_entry_with_its_name() {
    let (mut world, _) = with_fleet(world_of(Topology::Apart, 1));
    let of_bob = |world: &World| world.session_index().iter().filter(|it| it.contains("bob@")).count();
    world.kill_all_leaders();
    assert!(of_bob(&world) > 40);
    let bob = desk("bob").bare();
    world.administer(world.shard_of(&bob), Administer::Delete(bob));
    assert!(world.until(40, |world| !world.administered.is_empty()));
    world.sleep(1);
    assert_eq!((of_bob(&world), world.gauges()), (0, (1, 0)));
    world.assert_index_is_true();
}

#[test]
fn a_queue_that_the_former_leader_has_not_sent_waits_for_no_offline_session() {
    let [few, many] = [100, 1000].map(|offline| {
        let mut world = of_one_shard();
        let (publisher, reader) = (world.client("bob/publisher"), world.subscriber("bob/reader", "t", 2));
        for id in 0..offline {
            let client = world.subscriber(&format!("bob/{id}"), "old", 1);
            world.leave_silently(client);
        }
        world.publish(publisher, message("old", "x", 1));
        world.calm();
        world.stall(Stall::Edge(world.clients[reader].edge.unwrap()));
        world.publish(publisher, message("t", "x", 2));
        assert_eq!(world.rows_in(Table::MqttQueue), offline + 1);
        let before = world.work();
        world.fault(Fault::Leader {
            shard: 0,
            keep_messages: false,
            keep_batches: true,
        });
        world.go_on();
        assert!(world.until(4, |world| !world.clients[reader].messages.is_empty()));
        (world.work() - before).rows_read
    });
    assert!(10 * many <= 11 * few, "{many} rows against {few}");
}

#[test]
fn a_list_has_each_sleeping_session_once_and_wakes_none() {
    let mut world = of_one_shard();
    for id in 0..1100 {
        world.client(&format!("bob/{id}"));
    }
    world.configure(|config| config.limits.mqtt.awake_sessions_max = 2000);
    let (mut next, mut names, mut pages) = (Some(0), Vec::new(), 0);
    while let Some(from) = next {
        let Administered::Sessions { sessions, next: more } =
            world.answer_to(0, Administer::Sessions { account: None, from })
        else {
            panic!("no list");
        };
        names.extend(sessions.iter().map(|session| session.full.to_string()));
        (next, pages) = (more, pages + 1);
    }
    assert!(pages > 2 && names.is_sorted_by(|one, other| one < other));
    assert_eq!((names.len(), world.awake_clients()), (1100, 0));
}

#[test]
fn a_message_with_qos_0_wakes_its_subscribers_outside_of_routine_steps() {
    let mut world = world_of(Topology::Apart, 1);
    let readers = USERS.map(|user| world.subscriber(&format!("{user}/c"), "t/+", 0));
    let publisher = world.client("ann/publisher");
    for bound in [0, 1, 100] {
        world.configure(|config| config.limits.mqtt.awake_sessions_max = bound);
        for topic in ["t/1", "t/2", "t/3", "t/1", "t/2", "t/3"] {
            world.publish(publisher, message(topic, "x", 0));
            assert!(
                readers
                    .iter()
                    .all(|reader| world.got(*reader) == [format!("{topic} x")])
            );
        }
    }
}

#[test]
fn a_migration_ends_although_each_leader_copies_only_two_slices() {
    let mut world = of_one_shard();
    world.set_level(levels::MIGRATIONS - 1);
    let clients = Vec::from_iter((0..2500).map(|id| world.client_with(&format!("bob/{id}"), lasting(1000))));
    world.configure(|config| config.feature_level = levels::MIGRATIONS);
    for client in &clients[..4] {
        world.kill_all_leaders();
        for _ in 0..2 {
            world.leave_silently(*client);
            world.pass(TICK);
            world.drain();
        }
    }
    assert_eq!(world.unmigrated(Migration::Sessions), 0);
    world.assert_index_is_true();
}

#[test]
fn a_standby_takes_the_index_or_migrates_the_sessions_of_an_older_original() {
    for level in [levels::HIGHEST, levels::MIGRATIONS - 1] {
        let mut original = world();
        original.set_level(level);
        let (mut original, fleet) = with_fleet(original);
        original.calm();
        let mut world = World::of(Topology::Apart, 1, Vec::new());
        // Its edges are other processes than those of the original.
        for node in 0..3 {
            world.fault(Fault::Node {
                node,
                keep_messages: false,
                keep_batches: true,
            });
        }
        world.restart_edges();
        world.calm();
        let own = Vec::from_iter(world.disks().map(|disk| Vec::from_iter(disk.keys().cloned())));
        let mut take = |shard, step| {
            let (turn, step) = (1, Some(step));
            let request = Box::new(Request { turn, step });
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
        // The edges of the original never answer, so its connections end.
        assert!(world.until(400, |world| world.gauges().0 == 0
            && world.unmigrated(Migration::Sessions) == 0));
        assert!(world.gauges().1 >= fleet.len(), "{:?}", world.gauges());
        world.assert_index_is_true();
        let client = world.client_with("bob/18", lasting(1000));
        assert_eq!(world.got(client), ["t x"]);
        world.leave_silently(client);
        world.sleep(1001);
        assert!(world.until(40, |world| world.gauges().1 <= 1));
    }
}

#[test]
fn a_new_leader_goes_to_a_late_page_of_a_list_in_slices() {
    let mut world = of_one_shard();
    for id in 0..2600 {
        world.client(&format!("bob/{id:04}"));
    }
    world.kill_all_leaders();
    let pages = [(); 3].map(|()| {
        let (account, from) = (Some(desk("bob").bare()), 2560);
        match world.answer_to(0, Administer::Sessions { account, from }) {
            Administered::Sessions { sessions, next } => (sessions.len(), next),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(pages, [(0, Some(2560)), (40, None), (40, None)]);
}

#[test]
fn online_users_are_counted_in_slices_and_a_fleet_by_its_first() {
    let mut world = of_one_shard();
    world.configure(|config| config.admins = vec!["bob@example.org".into()]);
    conversation::play(&Conversation::read("bob/desk connects\n").unwrap(), &mut world).unwrap();
    (0..600).for_each(|id| world.add_idle_client(&format!("user{id}"), "t"));
    let [few, many] = [0..300, 300..1300].map(|ids| {
        for id in ids {
            world.client(&format!("bob/{id}"));
        }
        world.calm();
        let before = world.work();
        let answer = world.stanza("bob", &command("get-online-users-num", &[]));
        assert!(answer.contains(">601<"), "{answer}");
        (world.work() - before).rows_read
    });
    assert!(10 * many <= 11 * few, "{many} rows against {few}");
    assert!(world.stanza("bob", &command("get-idle-users-num", &[])).contains(">0<"));
}

#[test]
fn a_message_to_a_fleet_reads_no_other_filters_of_its_members() {
    let [few, many] = [100, 600].map(|size| {
        let mut world = world();
        for id in 0..size {
            let client = world.subscriber(&format!("bob/{id}"), &format!("$xmpp/from/user{id}@example.org/+"), 1);
            world.leave_silently(client);
        }
        let filters = [
            "$xmpp/#",
            "$xmpp/+/+/desk",
            "$xmpp/from/ann@example.org/desk",
            "$xmpp/from/+/desk/#",
        ];
        let readers = Vec::from_iter((0..12).map(|id| world.subscriber(&format!("bob/r{id}"), filters[id % 4], 1)));
        let before = world.work();
        world.stanza(
            "ann",
            "<message type='chat' to='bob@example.org'><body>x</body></message>",
        );
        let rows = (world.work() - before).rows_read;
        assert!(readers.iter().all(|reader| world.got(*reader).len() == 1));
        rows
    });
    assert!(many <= few + 50, "{many} rows against {few}");
}

#[test]
fn a_message_with_qos_0_finds_a_member_behind_many_offline_ones() {
    let mut world = world();
    let publisher = world.client("ann/c");
    for id in 0..900 {
        let client = world.subscriber(&format!("bob/{id}"), "$xmpp/#", 1);
        world.leave_silently(client);
    }
    world.publish(publisher, message("$xmpp/to/bob@example.org", "x", 0));
    let readers = Vec::from_iter((0..9).map(|id| world.subscriber(&format!("bob/r{id}"), "$xmpp/#", 1)));
    world.publish(publisher, message("$xmpp/to/bob@example.org", "y", 0));
    assert!(readers.iter().all(|reader| world.got(*reader).len() == 1));
}

fn chat(to: &str, body: usize) -> String {
    format!("<message type='chat' to='{to}'><body>{body}</body></message>")
}

#[test]
fn a_message_with_qos_1_behind_many_offline_members_with_qos_0_is_stored_unless_somebody_takes_it() {
    let mut world = world();
    for id in 0..900 {
        let client = world.subscriber(&format!("bob/{id}"), "$xmpp/#", 0);
        world.leave_silently(client);
    }
    world.stanza("bob", "<presence type='unavailable'/>");
    world.stanza("ann", &chat("bob@example.org", 1));
    assert_eq!(world.rows_in(Table::Stored), 1);
    let reader = world.subscriber("bob/reader", "$xmpp/#", 0);
    world.stanza("ann", &chat("bob@example.org", 2));
    assert_eq!((world.got(reader).len(), world.rows_in(Table::Stored)), (1, 1));
}

#[test]
fn messages_from_a_jid_reach_a_fleet_in_slices_once_and_in_order_while_leaders_fail() {
    let mut was_sliced = false;
    for steps in 0..16 {
        let mut world = world_of(Topology::Apart, steps);
        world.configure(|config| config.limits.pubsub.follower_rows = 2);
        conversation::play(&desks(), &mut world).unwrap();
        let fleet = world.fleet("$xmpp/#");
        fleet.iter().for_each(|client| world.leave_silently(*client));
        let to = ["bob@example.org", "bob@example.org/7", "bob@example.org"];
        for (body, to) in to.into_iter().enumerate() {
            world.say(&desk("ann"), &owners::element(&chat(to, body)));
        }
        for _ in 0..steps * 10 {
            world.step();
            was_sliced |= world.rows_in(Table::MqttProgress) > 0;
        }
        world.kill_all_leaders();
        world.sleep(2);
        for (id, client) in fleet.into_iter().enumerate() {
            assert!(world.reconnect(client));
            let got = String::from_iter(world.got(client).iter().filter_map(|it| it.chars().last()));
            assert_eq!(
                got,
                if id == 7 { "012" } else { "02" },
                "client {id} after {steps} steps"
            );
        }
        assert_eq!(world.rows_in(Table::MqttProgress), 0);
    }
    assert!(was_sliced);
}
