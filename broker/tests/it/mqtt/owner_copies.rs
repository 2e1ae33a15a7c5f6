//! Which shards keep a copy of a thing's owner. The parties are those of [`super::owners`], and there are enough shards
//! that each party and each topic has another.

use super::owners::{DENIED, DONE, POLICY, claim, commands, disown, element, remove_account, request, rule, sell};
use super::rules::{apply, ask, policy};
use super::rules_in_xmpp::{creation, iq};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;
use crate::streams::erasing::erase;
use heronry_broker::levels;
use heronry_broker::policy::{RulesQuery, Trial};
use heronry_broker::shard::Migration;
use heronry_broker::testkit::{Device, Fault};

const SHARDS: u16 = 16;

/// The rows of one copy: the thing's and its owner's.
const COPY: usize = 2;

pub(super) const LIST: &str = "<query xmlns='http://jabber.org/protocol/disco#items'/>";

pub(super) fn with_shards(shards: u16, users: &[&str]) -> World {
    let devices = users.iter().map(|user| Device::told(&desk(user))).collect();
    World::of_shards(Topology::Together, 1, devices, shards)
}

/// Ann owns Bob since the cluster had this feature level.
pub(super) fn household(level: u32) -> World {
    let mut world = with_shards(SHARDS, &USERS);
    world.set_level(level);
    conversation::play(&desks(), &mut world).unwrap();
    apply(&mut world, POLICY);
    claim(&mut world, "ann", "bob");
    assert_ne!(shard_of(&world, "ann"), shard_of(&world, "bob"));
    world
}

pub(super) fn shard_of(world: &World, user: &str) -> usize {
    world.shard_of(&desk(user).bare())
}

/// The shards whose rows about owners name a user.
pub(super) fn keepers(world: &World, user: &str) -> Vec<usize> {
    let name = desk(user).bare().to_string();
    let names = |key: &[u8]| Table::of_key(key) == Some(Table::ThingAccessCopy) && key.ends_with(name.as_bytes());
    let disks = world.disks().enumerate();
    disks
        .filter_map(|(shard, disk)| disk.keys().any(|key| names(key)).then_some(shard))
        .collect()
}

/// Topics of Bob in different shards, none of which has a user.
pub(super) fn far_topics<const N: usize>(world: &World, pattern: &str) -> [String; N] {
    let mut taken = Vec::from(USERS.map(|user| shard_of(world, user)));
    let mut topics = (0..).map(|number| pattern.replace('*', &number.to_string()));
    [(); N].map(|()| {
        let is_free = |topic: &String| {
            let shard = world
                .shard_config()
                .shard_of(&format!("pubsub.example.org/{topic}"))
                .0
                .into();
            let is_free = !taken.contains(&shard);
            taken.push(shard);
            is_free
        };
        topics.find(is_free).unwrap()
    })
}

pub(super) fn items(world: &mut World, user: &str, node: &str) -> String {
    world.pubsub(user, "get", &format!("<items node='{node}'/>"))
}

pub(super) fn kill(world: &mut World, shard: usize, keep_batches: bool) {
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches,
    });
}

/// The tables that grow by a change, each with its further rows.
pub(super) fn rows_added(world: &mut World, change: impl FnOnce(&mut World)) -> Vec<(Table, usize)> {
    // These tables have effects under way, and a row for each pair of shards.
    let passing = [Table::Outbox, Table::OutboxLast, Table::InboxLast, Table::Executed];
    let lasting = Table::ALL.iter().filter(|table| !passing.contains(table));
    let before = Vec::from_iter(lasting.map(|table| (*table, world.rows_in(*table))));
    change(world);
    world.calm();
    let added = |(table, rows): (Table, usize)| (table, world.rows_in(table).saturating_sub(rows));
    before.into_iter().map(added).filter(|(_, rows)| *rows > 0).collect()
}

#[test]
fn one_more_claimed_device_has_as_many_rows_at_64_shards_as_at_4() {
    let [few, many] = [4, 64].map(|shards| {
        let mut world = with_shards(shards, &["ann", "bob", "lamp"]);
        let connects = Conversation::read("ann/desk connects\nbob/desk connects\nlamp/desk connects\n").unwrap();
        conversation::play(&connects, &mut world).unwrap();
        assert_ne!(shard_of(&world, "ann"), shard_of(&world, "lamp"));
        apply(&mut world, POLICY);
        claim(&mut world, "ann", "bob");
        let (owner, lamp) = (world.subscriber("ann/c", "d/+/state", 1), world.client("lamp/c"));
        let added = rows_added(&mut world, |world| claim(world, "ann", "lamp"));
        world.publish(lamp, retained("d/lamp/state", "on"));
        assert_eq!(world.got(owner), ["d/lamp/state on"]);
        assert_eq!(keepers(&world, "lamp").len(), 2);
        added
    });
    assert!(
        few.iter()
            .any(|(table, rows)| *table == Table::ThingAccessCopy && *rows <= 2 * COPY)
    );
    assert_eq!(few, many);
}

#[test]
fn the_owner_gets_retained_values_from_shards_without_a_copy_and_the_buyer_only_later_ones() {
    let mut world = household(levels::HIGHEST);
    let ([plain, later], [capital]) = (far_topics(&world, "d/bob/*"), far_topics(&world, "d/BOB/*"));
    apply(&mut world, &format!("{POLICY}\nallow publish who=bob topics=d/BOB/#"));
    let lamp = world.client("bob/c");
    for topic in [&plain, &capital] {
        world.publish(lamp, retained(topic, "private"));
    }
    let seller = world.subscriber("ann/c", "d/+/+", 1);
    assert_eq!(world.got(seller).len(), 2);
    assert_eq!(keepers(&world, "bob").len(), 2);
    world.sleep(1);
    sell(&mut world);
    world.publish(lamp, retained(&later, "sold"));
    let buyer = world.subscriber("dan/c", "d/+/+", 1);
    assert_eq!(world.got(buyer), [format!("{later} sold")]);
    for topic in [&plain, &capital] {
        let answer = items(&mut world, "dan", topic);
        assert!(answer.contains(DONE) && !answer.contains("private"), "{answer}");
    }
}

#[test]
fn a_shard_without_a_copy_hands_a_shared_message_on_to_the_owner() {
    let mut world = household(levels::HIGHEST);
    let [topic] = far_topics(&world, "d/bob/*");
    let (lamp, away) = (
        world.client("bob/c"),
        world.subscriber("ann/away", "$share/g/d/bob/+", 1),
    );
    world.leave_silently(away);
    world.publish(lamp, message(&topic, "on", 1));
    let member = world.subscriber("ann/c", "$share/g/d/bob/+", 1);
    let clean = Connect {
        clean_start: true,
        ..Connect::default()
    };
    world.client_with("ann/away", clean);
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!(world.got(member), [format!("{topic} on")]);
    assert_eq!(keepers(&world, "bob").len(), 2);
}

#[test]
fn requests_wait_for_a_copy_in_their_order_and_a_change_reaches_it() {
    let mut world = household(levels::HIGHEST);
    let [topic, unowned] = far_topics(&world, "d/bob/*");
    apply(
        &mut world,
        "allow publish,subscribe who=thing:controller topics=d/${thing}/#\nallow subscribe who=bob topics=#",
    );
    let lamp = world.subscriber("bob/c", &topic, 1);
    request(&mut world, "ann", &rule("Control", true, ""));
    let publish = |text: usize| {
        let item = format!("<item><payload xmlns='urn:heronry:payload:0'>{text}</payload></item>");
        let publish = format!("<publish node='{topic}'>{item}</publish>");
        element(&iq(
            "set",
            &format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{publish}</pubsub>"),
        ))
    };
    world.stall(Stall::Shard(shard_of(&world, "bob")));
    (0..3).for_each(|text| world.say(&desk("cy"), &publish(text)));
    assert_eq!(world.stanzas_of("cy"), "");
    let at_topic = world
        .shard_config()
        .shard_of(&format!("pubsub.example.org/{topic}"))
        .0
        .into();
    kill(&mut world, at_topic, true);
    world.sleep(1);
    world.go_on();
    world.calm();
    assert_eq!(world.stanzas_of("cy").matches(DONE).count(), 3);
    assert_eq!(world.got(lamp), [0, 1, 2].map(|text| format!("{topic} {text}")));
    assert!(keepers(&world, "bob").contains(&at_topic));

    request(&mut world, "ann", &rule("Control", false, ""));
    assert_has(&items(&mut world, "cy", &topic), DENIED);
    disown(&mut world, "ann");
    assert_eq!(keepers(&world, "bob").len(), 0);

    // A shard remembers that a thing has no owner, until it is claimed.
    assert_has(&items(&mut world, "dan", &unowned), DENIED);
    claim(&mut world, "dan", "bob");
    assert_has(&items(&mut world, "dan", &unowned), "<item-not-found");
}

#[test]
fn a_request_is_refused_for_now_while_the_shard_of_its_thing_is_away() {
    let mut world = household(levels::HIGHEST);
    let [topic] = far_topics(&world, "d/bob/*");
    world.stall(Stall::Shard(shard_of(&world, "bob")));
    assert_eq!(items(&mut world, "ann", &topic), "");
    (0..world.shard_config().limits.forward_timeout.as_secs()).for_each(|_| world.sleep(1));
    assert_has(&world.stanzas_of("ann"), "the owners of things are not known here yet");
    world.go_on();
    assert_has(&items(&mut world, "ann", &topic), "<item-not-found");
}

#[test]
fn a_list_has_the_nodes_of_the_owner_and_that_of_a_stranger_leaves_no_row() {
    let mut world = household(levels::HIGHEST);
    let (topics, lamp) = (far_topics::<3>(&world, "d/bob/*"), world.client("bob/c"));
    topics
        .iter()
        .for_each(|topic| world.publish(lamp, retained(topic, "on")));
    assert!(!world.stanza("cy", &iq("get", LIST)).contains("d/bob/"));
    assert_eq!(["bob", "cy"].map(|user| keepers(&world, user).len()), [2, 0]);
    let list = world.stanza("ann", &iq("get", LIST));
    topics.iter().for_each(|topic| assert_has(&list, topic));
    assert_eq!(keepers(&world, "bob").len(), 2);

    erase(&mut world, &[], |_| {});
    world.sleep(2);
    assert_eq!(world.rows_in(Table::ThingAccessCopy), usize::from(SHARDS));
}

#[test]
fn all_clients_of_a_new_fleet_have_the_rights_of_its_account_also_when_leaders_fail() {
    for victim in [None, Some("ann"), Some("bob")] {
        for steps in (0..victim.map_or(1, |_| 1000)).step_by(250) {
            let mut world = household(levels::HIGHEST);
            let lamp = world.client("bob/c");
            let mut clients = Vec::from_iter((0..8).map(|id| world.subscriber(&format!("ann/{id}"), "d/bob/state", 1)));
            assert_eq!(keepers(&world, "bob").len(), 2);
            if let Some(victim) = victim {
                let fault = Fault::Leader {
                    shard: shard_of(&world, victim),
                    keep_messages: false,
                    keep_batches: steps % 500 == 0,
                };
                world.expect_fault(world.steps() + 40 + steps, fault);
            }
            clients.extend((8..12).map(|id| world.subscriber(&format!("ann/{id}"), "d/bob/state", 1)));
            assert!(world.rows_in(Table::MqttMember) > 0);
            world.publish(lamp, message("d/bob/state", "on", 1));
            world.calm();
            for client in clients {
                assert_eq!(world.got(client), ["d/bob/state on"], "{victim:?} {steps}");
            }
        }
    }
}

/// Ann has an aggregator that sums a topic of Eve, which she does not own yet. Returns the aggregator and the topic.
pub(super) fn aggregate(world: &mut World) -> [String; 2] {
    let [sum, source] = far_topics(world, "d/eve/*");
    let sum = sum.replace("eve", "ann");
    let rules = format!("{POLICY}\nallow publish,subscribe who=ann topics=d/eve/#");
    apply(world, &rules);
    let total = [("heronry#aggregate", "sum"), ("heronry#aggregate_window", "0")];
    world.sets("ann", &creation(&sum, &total));
    let fields = [("pubsub#collection", &*sum), ("pubsub#publish_model", "open")];
    world.sets("ann", &creation(&source, &fields));
    apply(world, POLICY);
    [sum, source]
}

#[track_caller]
pub(super) fn adds(world: &mut World, [sum, source]: &[String; 2], watts: u32, total: u32) {
    let item = format!("<item><watts xmlns='urn:example'>{watts}</watts></item>");
    world.sets("eve", &format!("<publish node='{source}'>{item}</publish>"));
    world.sleep(1);
    assert_has(&items(world, "ann", sum), &format!("sum='{total}'"));
}

#[test]
fn an_aggregator_reads_the_things_that_its_account_has_later() {
    for level in [levels::MIGRATIONS - 1, levels::HIGHEST] {
        let mut world = household(level);
        let nodes = aggregate(&mut world);
        world.set_level(levels::HIGHEST);
        (0..4).for_each(|_| world.sleep(1));
        claim(&mut world, "ann", "eve");
        adds(&mut world, &nodes, 3, 3);
    }
}

/// Ann has closed the node of Bob's commands, and Dan's fleet reads Eve.
fn before_the_upgrade() -> (World, Vec<usize>) {
    let mut world = household(levels::MIGRATIONS - 1);
    world.sets("ann", &creation("d/bob/set", &[("pubsub#title", "x")]));
    claim(&mut world, "dan", "eve");
    let fleet = Vec::from_iter((0..12).map(|id| world.subscriber(&format!("dan/{id}"), "d/eve/state", 1)));
    assert_eq!(keepers(&world, "bob").len(), usize::from(SHARDS));
    (world, fleet)
}

/// Only the shards of Bob, of Ann and of her node have his copy, and the node is still hers alone.
#[track_caller]
fn assert_narrow(world: &mut World) {
    (0..4).for_each(|_| world.sleep(1));
    let at_node = world.shard_config().shard_of("pubsub.example.org/d/bob/set").0.into();
    let mut expected = vec![shard_of(world, "ann"), shard_of(world, "bob"), at_node];
    expected.sort_unstable();
    assert_eq!(keepers(world, "bob"), expected);
    assert!(commands(world, "ann") && !commands(world, "fay"));
}

#[test]
fn an_upgrade_deletes_the_copies_that_no_shard_needs_also_when_leaders_fail() {
    for keep_batches in [None, Some(false), Some(true)] {
        let (mut world, fleet) = before_the_upgrade();
        world.set_level(levels::HIGHEST);
        for shard in (0..usize::from(SHARDS)).filter(|_| keep_batches.is_some()) {
            // Each is killed with a batch of another tick.
            if shard % 4 == 0 {
                world.drain();
                world.pass(Duration::from_millis(250));
            }
            kill(&mut world, shard, keep_batches == Some(true));
        }
        assert_narrow(&mut world);
        let fan = world.client("eve/c");
        world.publish(fan, message("d/eve/state", "on", 1));
        fleet
            .into_iter()
            .for_each(|client| assert_eq!(world.got(client), ["d/eve/state on"]));
    }
}

#[test]
fn a_split_and_a_restore_into_other_shards_leave_only_the_needed_copies() {
    let mut world = household(levels::HIGHEST);
    world.sets("ann", &creation("d/bob/set", &[("pubsub#title", "x")]));
    assert_narrow(&mut world);
    let mut restored = with_desks(restored::restore_into(with_shards(10, &[]), &restored::rows(&world)));
    world.split(2 * SHARDS);
    world.get_over_split();
    for world in [&mut world, &mut restored] {
        assert_narrow(world);
        sell(world);
        assert!(commands(world, "dan") && !commands(world, "ann"));
        remove_account(world, "bob");
        world.sleep(2);
        assert_eq!(world.rows_in(Table::ThingAccessCopy), world.disks().count());
    }
}

#[test]
fn removals_are_answered_only_so_far_ahead_of_a_slow_shard() {
    use heronry_broker::shard::{Administer, Administered};
    let names = Vec::from_iter((0..700).map(|number| format!("lamp{number}")));
    let mut world = with_shards(2, &Vec::from_iter(names.iter().map(String::as_str)));
    world.calm();
    let here = Vec::from_iter(names.iter().filter(|name| shard_of(&world, name) == 0).take(300));
    world.administered.clear();
    world.stall(Stall::Shard(1));
    for name in here {
        world.administer(0, Administer::Delete(desk(name).bare()));
        world.drain();
    }
    assert_eq!(world.administered.len(), 256);
    world.go_on();
    world.calm();
    assert_eq!(world.administered, vec![Administered::Done; 300]);
}

#[test]
fn a_dry_run_counts_no_refusal_of_the_owner_at_a_shard_without_a_copy() {
    let mut world = household(levels::HIGHEST);
    let [topic] = far_topics(&world, "d/bob/*");
    apply(&mut world, "allow publish,subscribe who=* topics=#");
    let trial = RulesQuery::Trial(Trial {
        rules: policy(POLICY).rules,
        ..Trial::default()
    });
    let refused = |world: &mut World| {
        let answers = (0..usize::from(SHARDS)).map(|shard| ask(world, shard, trial.clone()).unwrap());
        Vec::from_iter(answers.flat_map(|answer| answer.refusals).map(|refusal| refusal.client))
    };
    refused(&mut world);
    for user in ["ann", "cy"] {
        assert_has(&items(&mut world, user, &topic), "<item-not-found");
    }
    let refused = refused(&mut world);
    assert!(
        matches!(&refused[..], [client] if client.starts_with("cy@")),
        "{refused:?}"
    );
}

#[test]
fn marking_goes_on_behind_its_cursor_after_a_failover() {
    let (mut world, _) = before_the_upgrade();
    let at = |world: &World, topic: &str| world.shard_config().shard_of(&format!("pubsub.example.org/{topic}"));
    let (shard, backend) = (at(&world, "d/bob/set"), world.client("fay/c"));
    // More nodes than a slice has are listed before Ann's.
    let topics = (0..).map(|number| format!("a/{number}"));
    for topic in Vec::from_iter(topics.filter(|topic| at(&world, topic) == shard).take(520)) {
        world.publish(backend, retained(&topic, "on"));
    }
    world.raise_level(levels::HIGHEST);
    // The first tick may only begin the migrations.
    for _ in 0..2 {
        if world.unmigrated(Migration::NeededOwners) > 1 {
            world.pass(Duration::from_millis(250));
            world.drain();
        }
    }
    assert_eq!(world.unmigrated(Migration::NeededOwners), 1);
    kill(&mut world, shard.0.into(), true);
    assert_narrow(&mut world);
}

/// Gives Ann more entries in her shard's index of things than one slice has.
pub(super) fn fill_slice(world: &mut World) {
    for node in 0..520 {
        let key = format!("<str name='KEY' value='{node}'/>");
        let register =
            format!("<register xmlns='urn:xmpp:iot:discovery' nodeId='{node}' selfOwned='true'>{key}</register>");
        request(world, "ann", &register);
    }
}

#[test]
fn an_account_with_more_things_than_a_slice_has_becomes_wide() {
    let mut world = household(levels::LENT_OWNERS - 1);
    fill_slice(&mut world);
    let at_once = world.stanza("ann", &iq("get", LIST));
    (0..2).for_each(|_| world.sleep(1));
    assert_has(&(at_once + &world.stanzas_of("ann")), DONE);
    assert_eq!(keepers(&world, "bob").len(), usize::from(SHARDS));
}
