//! When commands leave, and in which order.

use super::*;
use crate::mqtt::things::waiting_set;
use heronry_broker::commands::Kind;

/// thingsboard#7123
#[test]
fn nothing_counts_as_sent_to_a_device_that_is_off_although_its_session_lasts() {
    let mut world = world_of(Topology::Apart, 1);
    let bob = world.subscriber("bob/c", "do/#", 1);
    world.leave_silently(bob);
    send(&mut world, order_with("old", |it| it.lifetime_millis = 5_000));
    send(&mut world, order("new"));
    world.sleep(60);
    let expired = commands(&mut world).remove(0);
    assert_eq!(
        (expired.attempts, expired.sent, &*expired.detail),
        (0, 0, "the device is not connected")
    );
    assert_eq!(states(&mut world), ["expired", "waiting"]);
    assert!(
        world
            .incidents
            .iter()
            .any(|it| it.cause.name() == "expired" && &*it.topic == "do/it")
    );
    assert!(world.reconnect(bob));
    assert_eq!(world.got(bob), ["do/it new"]);
}

/// thingsboard#5848
#[test]
fn commands_wait_in_order_for_the_subscriptions_of_a_clean_session() {
    let mut world = world();
    for topic in ["a", "b", "a", "b"] {
        send(
            &mut world,
            order_with("${id}", |it| (it.topic, it.needs_no_answer) = (topic.into(), true)),
        );
    }
    let bob = world.client("bob/c");
    world.subscribe(bob, "b", options(0));
    assert_eq!(world.got(bob), NOTHING);
    let waiting = commands(&mut world);
    assert_eq!(waiting[0].detail, "no subscription of the device matches the topic");
    assert_eq!(waiting[1].detail, "it is behind command 1");
    world.subscribe(bob, "a", options(1));
    assert_eq!(world.got(bob), ["a 1", "b 2", "a 3", "b 4"]);
    assert!(
        commands(&mut world)
            .iter()
            .all(|it| it.state() == State::Sent && it.ended != 0)
    );
}

#[test]
fn a_command_that_is_sent_at_most_once_is_not_resent_and_holds_the_next_until_its_time_out() {
    let mut world = world();
    let bob = world.subscriber("bob/c", "do/#", 1);
    world.clients[bob].is_stalled = true;
    send(
        &mut world,
        order_with("a", |it| (it.timeout_millis, it.is_at_most_once) = (10_000, true)),
    );
    send(&mut world, order("b"));
    world.leave_silently(bob);
    assert!(world.reconnect(bob));
    world.sleep(9);
    assert_eq!(world.got(bob), ["do/it a"]);
    world.sleep(2);
    assert_eq!(world.got(bob), ["do/it b"]);
    assert_eq!(states(&mut world), ["unanswered", "sent"]);
}

#[test]
fn a_repeatable_command_lets_the_next_pass_and_comes_again_until_it_expires() {
    let mut world = world();
    let bob = world.subscriber("bob/c", "do/#", 1);
    send(
        &mut world,
        order_with("a", |it| {
            (it.is_repeatable, it.timeout_millis, it.lifetime_millis) = (true, 10_000, 60_000);
        }),
    );
    send(&mut world, order("b"));
    world.sleep(11);
    answer(&mut world, bob, 2, "done");
    assert_eq!(world.got(bob), ["do/it a", "do/it b"]);
    world.sleep(10);
    world.subscribe(bob, "other", options(0));
    assert_eq!(world.got(bob), ["do/it a"]);
    world.leave_silently(bob);
    world.reconnect(bob);
    world.sleep(200);
    assert_eq!(world.got(bob), ["do/it a"]);
    assert_eq!(states(&mut world), ["unanswered", "answered done"]);
    assert_eq!(commands(&mut world)[0].attempts, 3);
}

#[test]
fn a_cancelled_command_frees_the_line_and_tells_whether_it_was_sent() {
    let mut world = world();
    let bob = device(&mut world);
    (0..3).for_each(|_| drop(send(&mut world, order("${id}"))));
    assert_eq!(
        ["2", "1", "1"].map(|id| cancel(&mut world, id).unwrap().attempts),
        [0, 1, 1]
    );
    (1..=3).for_each(|id| answer(&mut world, bob, id, "done"));
    assert_eq!(world.got(bob), ["do/it 1", "do/it 3"]);
    assert_eq!(states(&mut world), ["cancelled", "cancelled", "answered done"]);
    has(&cancel(&mut world, "3").unwrap_err(), "has ended as answered");
}

#[test]
fn a_waiting_set_is_a_command_in_the_same_line() {
    let (mut world, bob) = World::with_lamp();
    world.stanza("ann", "<presence/>");
    send(&mut world, order("first"));
    for on in [true, false] {
        has(&world.ask_twin("ann", "set", &waiting_set(on)), "<queued ");
    }
    send(&mut world, order("last"));
    let set = cancel(&mut world, "3").unwrap();
    assert_eq!(
        (set.kind(), &set.order.payload[..]),
        (Kind::Set, &br#"{"On":false}"#[..])
    );
    has(&world.stanzas_of("ann"), "the command is cancelled");

    world.subscribe(bob, "$things/events", options(1));
    assert_eq!(world.documents(bob).len(), 1, "only its owner");
    world.subscribe(bob, "do/#", options(1));
    assert_eq!(world.got(bob), ["do/it first"]);
    answer(&mut world, bob, 1, "done");
    assert_eq!(
        world.documents(bob),
        [serde_json::json!({"event": "set", "id": "2", "values": {"On": true}})]
    );
    world.sleep(31);
    assert_eq!(world.got(bob), ["do/it last"]);
    world.tell(bob, "$things/answer", r#"{"id": "2"}"#);
    has(&world.stanzas_of("ann"), "<setResponse ");
    assert_eq!(states(&mut world), ["answered done", "answered", "cancelled", "sent"]);
}

#[test]
fn below_their_level_commands_have_no_rows_and_sets_wait_as_before() {
    let (mut world, bob) = World::with_lamp();
    world.set_level(22);
    assert!(try_send(&mut world, order("a")).is_err());
    for on in [true, false] {
        world.ask_twin("ann", "set", &waiting_set(on));
    }
    world.subscribe(bob, "$things/events", options(1));
    assert_eq!(world.documents(bob).len(), 3);
    world.tell(bob, "$things/answer", r#"{"id": "1"}"#);
    assert_eq!(
        world.rows_in(Table::DeviceCommand) + world.rows_in(Table::CommandLine),
        0
    );
    world.set_level(23);
    assert_eq!(states(&mut world), ["sent"]);
}

#[test]
fn a_repeat_and_another_command_are_never_under_way_together() {
    let mut world = world();
    let bob = world.subscriber("bob/c", "do/#", 1);
    let without_id = |payload| {
        order_with(payload, |it| {
            (it.answer_topic, it.is_repeatable) = ("done".into(), true);
        })
    };
    send(&mut world, without_id("a"));
    assert_eq!(world.got(bob), ["do/it a"]);
    world.leave_silently(bob);
    world.sleep(31);
    send(&mut world, without_id("b"));
    world.reconnect(bob);
    for payload in ["b", "a", "c"] {
        if payload == "a" {
            send(&mut world, without_id("c"));
        }
        assert_eq!(world.got(bob), [format!("do/it {payload}")]);
        world.tell(bob, "done", payload);
    }
    assert_eq!(states(&mut world), ["answered a", "answered b", "answered c"]);
}

#[test]
fn a_full_line_leaves_in_order() {
    let mut world = world();
    (0..100).for_each(|_| drop(send(&mut world, order_with("${id}", |it| it.needs_no_answer = true))));
    let bob = device(&mut world);
    assert_eq!(
        world.got(bob),
        Vec::from_iter((1..=100).map(|id| format!("do/it {id}")))
    );
}
