//! Topics, filters and retained values.

use super::*;
use heronry_mqtt::{RetainHandling, Unsubscribe};

#[test]
fn a_message_reaches_each_matching_client_once_with_the_lower_qos() {
    let mut world = world();
    let filters = [("a/b", 0), ("a/+", 1), ("#", 2), ("a/b/#", 0), ("+/b", 2), ("a/c", 1)];
    for (user, (filter, qos)) in USERS.iter().zip(filters) {
        world.subscriber(&format!("{user}/sub"), filter, qos);
    }
    world.send_subscribe(1, "a/#", options(0), &[Property::SubscriptionId(7)]);
    let publisher = world.client("ann/pub");
    for qos in [0, 0, 1, 2] {
        world.publish(publisher, message("a/b", "x", qos));
        assert_eq!(
            Vec::from_iter(world.clients[1].messages[0].properties.iter()),
            [Property::SubscriptionId(7)]
        );
        for (client, (filter, granted)) in filters.into_iter().enumerate() {
            let got: Vec<u8> = world.clients[client]
                .messages
                .drain(..)
                .map(|got| got.qos as u8)
                .collect();
            assert_eq!(
                got,
                Vec::from_iter((filter != "a/c").then_some(qos.min(granted))),
                "{filter}"
            );
        }
    }
    assert_eq!(
        (world.rows_in(Table::MqttQueue), world.rows_in(Table::MqttReceived)),
        (0, 0)
    );
}

#[test]
fn qos_0_writes_nothing_and_a_read_sees_its_last_value() {
    let mut world = world();
    let fleet: Vec<_> = (0..20)
        .map(|id| world.subscriber(&format!("bob/{id}"), "t", 1))
        .collect();
    let publisher = world.client("ann/pub");
    world.publish(publisher, message("t", "0", 0));
    let before = crate::operations::restored::rows(&world);
    for number in 1..300 {
        world.send_publish(publisher, message("t", &number.to_string(), 0));
    }
    for client in fleet {
        assert_eq!(
            world.got(client),
            Vec::from_iter((0..300).map(|number| format!("t {number}")))
        );
    }
    assert_eq!(crate::operations::restored::rows(&world), before);
    assert!(
        world
            .pubsub("cy", "get", "<items node='t' max_items='1'/>")
            .contains(">299</payload>")
    );
    assert_eq!(world.got(0), NOTHING);
}

#[test]
fn requests_that_do_not_wait_for_answers_take_effect_in_order() {
    for seed in 0..20 {
        let mut world = world_of(Topology::Apart, seed);
        let client = world.client("ann/c");
        world.send_subscribe(client, "#", options(2), &[]);
        for qos in [2, 1, 0, 2, 0] {
            world.send_publish(client, message("t", &qos.to_string(), qos));
        }
        assert_eq!(world.got(client), ["t 2", "t 1", "t 0", "t 2", "t 0"], "seed {seed}");
    }
}

#[test]
fn only_the_flag_replaces_a_retained_value_and_an_empty_one_deletes_it() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, retained("a/b", "kept"));
    world.publish(client, message("a/b", "passing", 1));
    for (filter, retain_handling, values) in [
        ("a/b", RetainHandling::IfNew, 1),
        ("a/b", RetainHandling::IfNew, 0),
        ("a/b", RetainHandling::Always, 1),
        ("a/b/#", RetainHandling::Always, 1),
        ("+/+", RetainHandling::Never, 0),
    ] {
        world.subscribe(
            client,
            filter,
            SubscriptionOptions {
                retain_handling,
                ..options(1)
            },
        );
        assert!(world.clients[client].messages.iter().all(|got| got.retain));
        assert_eq!(
            world.got(client),
            vec!["a/b kept"; values],
            "{filter} {retain_handling:?}"
        );
    }
    world.publish(client, retained("a/b", ""));
    assert!(!world.clients[client].messages[0].retain);
    assert_eq!(world.rows_in(Table::MqttRetained), 0);
}

#[test]
fn retained_values_of_many_pages_come_once_each() {
    let mut world = world();
    let publisher = world.client("ann/pub");
    let topics = Vec::from_iter((100..220).map(|number| format!("plant/{number}/state")));
    for topic in &topics {
        world.publish(publisher, retained(topic, &" ".repeat(20_000)));
        world.publish(publisher, retained(&topic.replace("state", "log"), "x"));
    }
    for qos in [0, 1] {
        let client = world.subscriber(&format!("bob/{qos}"), "plant/+/state", qos);
        let mut got = world.got(client);
        got.sort();
        assert_eq!(Vec::from_iter(got.iter().map(|got| got.trim_end())), topics);
    }
}

#[test]
fn messages_expire_while_they_are_queued_or_retained() {
    let mut world = world();
    let (away, publisher) = (world.subscriber("bob/away", "#", 1), world.client("ann/pub"));
    world.leave_silently(away);
    for (topic, seconds) in [("short", 5); 40].into_iter().chain([("long", 60)]) {
        let properties = [Property::MessageExpiry(seconds)].into_iter().collect();
        world.publish(
            publisher,
            Publish {
                properties,
                ..retained(topic, "x")
            },
        );
    }
    world.sleep(10);
    world.reconnect(away);
    for client in [away, world.subscriber("cy/late", "#", 1)] {
        let left = world.clients[client].messages[0].properties.iter().next();
        assert!(matches!(left, Some(Property::MessageExpiry(50 | 51))), "{left:?}");
        assert_eq!(world.got(client), ["long x"]);
    }
    assert_eq!(world.rows_in(Table::MqttQueue), 0);
}

#[test]
fn a_leading_wildcard_skips_names_with_a_dollar() {
    let mut world = world();
    for (filter, values) in [("#", 0), ("+/b", 0), ("$a/+", 2), ("$a/b", 2)] {
        let client = world.client("ann/c");
        world.publish(client, retained("$a/b", "kept"));
        world.subscribe(client, filter, options(0));
        world.publish(client, message("$a/b", "live", 0));
        assert_eq!(world.got(client).len(), values, "{filter}");
    }
}

#[test]
fn the_state_of_a_bridge_is_a_topic() {
    let (mut world, state) = (world(), "$SYS/broker/connection/site.up/state");
    let (early, everything) = (
        world.subscriber("bob/c", "$SYS/#", 1),
        world.subscriber("bob/all", "#", 1),
    );
    let bridge = world.client("ann/site.up");
    world.publish(bridge, retained(state, "1"));
    let late = world.subscriber("cy/c", "$SYS/broker/connection/+/state", 1);
    assert_eq!(
        [world.got(early), world.got(late)],
        [[format!("{state} 1")], [format!("{state} 1")]]
    );
    assert_eq!(world.got(everything), NOTHING);
}

#[test]
fn no_local_and_unsubscribe_stop_deliveries() {
    let mut world = world();
    let (own, other) = (world.client("ann/own"), world.subscriber("ann/other", "t/#", 1));
    world.subscribe(
        own,
        "t/#",
        SubscriptionOptions {
            no_local: true,
            ..options(1)
        },
    );
    world.publish(own, message("t", "1", 1));
    for reason in [Reason::SUCCESS, Reason::NO_SUBSCRIPTION_EXISTED] {
        let filters = vec!["t/#".into()];
        world.mqtt_send(
            other,
            Packet::Unsubscribe(Unsubscribe {
                id: 1,
                filters,
                ..Unsubscribe::default()
            }),
        );
        assert_eq!(world.reason(other), reason);
    }
    world.publish(other, message("t", "2", 1));
    assert_eq!([world.got(other), world.got(own)], [["t 1"], ["t 2"]]);
    world.leave_silently(own);
    assert_eq!((world.route_rows(), world.rows_in(Table::MqttSubscription)), (0, 0));
}

#[test]
fn members_of_a_group_take_turns_while_they_are_connected() {
    let mut world = world();
    let members = ["ann/w", "bob/w", "cy/w"].map(|name| world.subscriber(name, "$share/g/jobs/+", 1));
    let (other, publisher) = (world.subscriber("dan/w", "$share/h/jobs/+", 0), world.client("eve/pub"));
    for (leaving, shares) in members.into_iter().zip([[2, 2, 2], [0, 3, 3], [0, 0, 6]]) {
        (0..6).for_each(|number| world.publish(publisher, message("jobs/1", "x", number % 3)));
        assert_eq!(members.map(|member| world.got(member).len()), shares);
        assert_eq!(world.got(other).len(), 6);
        world.leave_silently(leaving);
    }
    world.publish(publisher, message("jobs/1", "waits", 1));
    assert_eq!(members.map(|member| world.reconnect(member)), [true; 3]);
    assert_eq!(members.map(|member| world.got(member)).concat(), ["jobs/1 waits"]);
}

#[test]
fn what_no_node_can_take_is_refused_with_its_reason() {
    let mut world = world();
    let (client, long) = (world.subscriber("ann/c", "#", 2), "x".repeat(1024));
    for (topic, bytes, reason) in [
        (&*long, 1, Reason::TOPIC_NAME_INVALID),
        ("a\u{1}", 1, Reason::TOPIC_NAME_INVALID),
        ("$SYS/a", 1, Reason::NOT_AUTHORIZED),
        ("$xmpp/to/@", 1, Reason::TOPIC_NAME_INVALID),
        ("$xmpp/to/nobody@example.org", 1, Reason::UNSPECIFIED_ERROR),
        ("a", 128 << 10, Reason::QUOTA_EXCEEDED),
    ] {
        for qos in [1, 2] {
            world.publish(client, message(topic, &"x".repeat(bytes), qos));
            assert_eq!(world.reason(client), reason, "{topic}");
        }
    }
    assert_eq!(world.subscribe(client, &long, options(0)), Reason::TOPIC_FILTER_INVALID);
    assert_eq!((world.got(client).len(), world.rows_in(Table::PubsubNode)), (0, 0));
}

#[test]
fn publishers_wait_for_subscribers_shards_and_keep_their_order() {
    let mut world = world();
    world.configure(|config| config.limits.pubsub.outbox_max = 8);
    let (subscriber, publisher) = (world.subscriber("bob/sub", "t", 1), world.client("ann/pub"));
    world.clients[subscriber].is_stalled = true;
    (0..50).for_each(|number| world.send_publish(publisher, message("t", &number.to_string(), 1)));
    world.drain();
    assert_eq!(world.clients[publisher].unanswered.len(), 42);
    world.calm();
    assert_eq!(
        world.got(subscriber),
        Vec::from_iter((0..50).map(|number| format!("t {number}")))
    );
}

#[test]
fn qos_0_is_dropped_while_too_much_is_under_way_and_flows_again_afterwards() {
    let mut world = world();
    world.configure(|config| config.limits.mqtt.qos0_bytes_max = 500);
    let clients = USERS.map(|user| world.subscriber(&format!("{user}/sub"), "t", 0));
    let publisher = world.client("ann/pub");
    (0..100).for_each(|_| world.send_publish(publisher, message("t", "x", 0)));
    assert!(clients.iter().all(|client| world.got(*client).len() < 100));
    (0..10).for_each(|_| world.publish(publisher, message("t", "x", 0)));
    assert_eq!(clients.map(|client| world.got(client).len()), [10; 6]);
}
