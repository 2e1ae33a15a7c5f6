//! What a sale costs, and how shards without a copy of the owner hide the seller's values. The parties are those of
//! [`super::owners`].

use super::owner_copies::{far_topics, household, items, keepers, kill, rows_added, shard_of};
use super::owner_loans::connected;
use super::owners::{DONE, POLICY, claim, disown, request, rule, sell};
use super::rules::{apply, give_role};
use super::rules_in_xmpp::creation;
use super::*;
use heronry_broker::levels;

fn shard_of_topic(world: &World, topic: &str) -> usize {
    let node = format!("pubsub.example.org/{topic}");
    world.shard_config().shard_of(&node).0.into()
}

/// The buyer is in another shard than Bob.
fn seller_and_buyer(world: &World) -> [&'static str; 2] {
    match shard_of(world, "dan") == shard_of(world, "bob") {
        true => ["dan", "ann"],
        false => ["ann", "dan"],
    }
}

#[test]
fn a_resold_device_has_as_many_rows_at_64_shards_as_at_4() {
    let [few, many] = [4, 64].map(|shards| {
        let mut world = connected(shards, &["ann", "bob", "dan"]);
        let [seller, buyer] = seller_and_buyer(&world);
        let lamp = world.client("bob/c");
        let added = rows_added(&mut world, |world| {
            claim(world, seller, "bob");
            world.publish(lamp, retained("d/bob/old", "private"));
            world.sleep(1);
            disown(world, seller);
            claim(world, buyer, "bob");
            world.publish(lamp, retained("d/bob/new", "sold"));
        });
        let buyer = world.subscriber(&format!("{buyer}/c"), "d/+/+", 1);
        assert_eq!(world.got(buyer), ["d/bob/new sold"]);
        assert_eq!(keepers(&world, "bob").len(), 2);
        added
    });
    assert_eq!(few, many);
}

#[test]
fn a_fleet_and_a_role_that_read_by_the_policy_add_no_row_to_a_resold_device() {
    let [few, many] = [4, 64].map(|shards| {
        let mut world = connected(shards, &["ann", "bob", "cy", "dan", "fay"]);
        apply(
            &mut world,
            &format!("{POLICY}\nallow subscribe who=role:service topics=d/#"),
        );
        give_role(&mut world, "cy", "service");
        let names = (0..12).map(|id| format!("fay/{id}")).chain(["cy/c".to_owned()]);
        let readers = Vec::from_iter(names.map(|name| world.subscriber(&name, "d/+/state", 1)));
        assert!(world.rows_in(Table::MqttMember) > 0);
        let (pump, [seller, buyer]) = (world.client("bob/c"), seller_and_buyer(&world));
        let added = rows_added(&mut world, |world| {
            claim(world, seller, "bob");
            world.sleep(1);
            disown(world, seller);
            claim(world, buyer, "bob");
        });
        world.publish(pump, message("d/bob/state", "on", 1));
        for reader in readers {
            assert_eq!(world.got(reader), ["d/bob/state on"]);
        }
        added
    });
    assert_eq!(few, many);
}

#[test]
fn a_shard_whose_clock_is_ahead_keeps_its_own_time_of_a_sale() {
    for (qos, fails) in [(0, false), (1, false), (1, true)] {
        let mut world = household(levels::HIGHEST);
        let ([topic], lamp) = (far_topics(&world, "d/BOB/*"), world.client("bob/c"));
        apply(&mut world, &format!("{POLICY}\nallow publish who=bob topics=d/BOB/#"));
        world.publish(lamp, retained(&topic, "first"));
        world.sleep(1);
        let at_topic = shard_of_topic(&world, &topic);
        world.set_clock_ahead(at_topic, Duration::from_secs(30));
        let private = match qos {
            0 => message(&topic, "private", 0),
            _ => retained(&topic, "private"),
        };
        world.publish(lamp, private);
        if fails {
            kill(&mut world, at_topic, true);
        }
        sell(&mut world);
        assert!(keepers(&world, "bob").contains(&at_topic));
        let buyer = world.subscriber("dan/c", "d/+/+", 1);
        assert_eq!(world.got(buyer), NOTHING);
        let answer = items(&mut world, "dan", &topic);
        assert!(answer.contains(DONE) && !answer.contains("private"), "{answer}");
    }
}

#[test]
fn a_group_hands_the_buyer_nothing_that_a_clock_ahead_has_stamped() {
    let mut world = household(levels::HIGHEST);
    let ([topic], lamp) = (far_topics(&world, "d/bob/*"), world.client("bob/c"));
    let seller = world.subscriber("ann/c", "$share/g/d/+/+", 1);
    world.leave_silently(seller);
    world.sleep(1);
    let at_topic = shard_of_topic(&world, &topic);
    world.set_clock_ahead(at_topic, Duration::from_secs(30));
    world.publish(lamp, message(&topic, "private", 1));
    sell(&mut world);
    let buyer = world.subscriber("dan/c", "$share/g/d/+/+", 1);
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!(world.got(buyer), NOTHING);
}

#[test]
fn the_buyer_gets_the_next_value_although_the_clock_of_the_thing_is_ahead() {
    for (ahead, is_narrow) in [(500, true), (30_000, false)] {
        let mut world = household(levels::HIGHEST);
        let ([old, new], lamp) = (far_topics(&world, "d/bob/*"), world.client("bob/c"));
        world.publish(lamp, retained(&old, "private"));
        world.sleep(1);
        disown(&mut world, "ann");
        let home = shard_of(&world, "bob");
        world.set_clock_ahead(home, Duration::from_millis(ahead));
        claim(&mut world, "dan", "bob");
        assert_eq!(keepers(&world, "bob").len() == 2, is_narrow);
        world.publish(lamp, retained(&new, "sold"));
        let buyer = world.subscriber("dan/c", "d/+/+", 1);
        assert_eq!(world.got(buyer), [format!("{new} sold")]);
    }
}

#[test]
fn a_guest_that_buys_the_thing_gets_no_older_last_item_with_its_presence() {
    let mut world = household(levels::HIGHEST);
    let [topic] = far_topics(&world, "d/bob/*");
    let fields = [("pubsub#send_last_published_item", "on_sub_and_presence")];
    world.sets("fay", &creation(&topic, &fields));
    request(&mut world, "ann", &rule("Read", true, ""));
    world.sets("cy", &format!("<subscribe node='{topic}' jid='cy@example.org'/>"));
    let publish = |world: &mut World, text: &str| {
        let item = format!("<item><payload xmlns='urn:heronry:payload:0'>{text}</payload></item>");
        world.sets("fay", &format!("<publish node='{topic}'>{item}</publish>"));
        world.stanzas_of("cy");
    };
    let on_presence = |world: &mut World| {
        world.stanza("cy", "<presence type='unavailable'/>");
        world.stanza("cy", "<presence/>")
    };
    publish(&mut world, "private");
    assert!(on_presence(&mut world).contains("private"));
    world.sleep(1);
    disown(&mut world, "ann");
    claim(&mut world, "cy", "bob");
    assert!(!on_presence(&mut world).contains("private"));
    publish(&mut world, "sold");
    assert!(on_presence(&mut world).contains("sold"));
    assert!(!keepers(&world, "bob").contains(&shard_of_topic(&world, &topic)));
}

#[test]
fn own_times_of_a_sale_outlast_an_upgrade_a_change_and_a_split() {
    for level in [levels::MIGRATIONS - 1, levels::MIGRATIONS, levels::HIGHEST] {
        let mut world = household(level);
        claim(&mut world, "ann", "eve");
        world.sleep(1);
        sell(&mut world);
        world.set_level(levels::HIGHEST);
        request(&mut world, "dan", &rule("Read", true, ""));
        let shards = 2 * world.disks().count();
        world.split(shards as u16);
        world.get_over_split();
        (0..4).for_each(|_| world.sleep(1));
        // Otherwise Bob, Dan and Cy have one each.
        let of_bob = if level < levels::SHARED_SALE_TIMES { shards } else { 3 };
        assert_eq!(["bob", "eve"].map(|thing| keepers(&world, thing).len()), [of_bob, 2]);
    }
}
