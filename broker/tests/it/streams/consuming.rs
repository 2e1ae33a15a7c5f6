//! Consumers whose members are MQTT clients: windows, tries, dead letters, order and rights.

use std::collections::BTreeSet;

use super::catalog::consumer_of;
use super::*;
use crate::mqtt::rules::{apply, give_role};
use crate::mqtt::{NOTHING, USERS, lasting, message, options, world_of};
use heronry_broker::link::streams::{Consumer, ConsumerFigures, Position, Seek, Start, WhenFull};
use heronry_broker::tables::Table;
use heronry_broker::testkit::Topology;
use heronry_mqtt::{Ack, Connect, Packet, Property, Publish, QoS, Reason, Unsubscribe, Version};

pub(super) const QUEUE: &str = "$queue/s/q";

/// A world with the stream `s` of `t/#`, and its consumer `q` for all accounts.
pub(super) fn world_with(topology: Topology, seed: u64, change: impl FnOnce(&mut Consumer)) -> World {
    let (mut world, mut consumer) = (world_of(topology, seed), consumer_of("s", "q"));
    change(&mut consumer);
    world.put_stream(stream("s", "t/#"));
    world.try_change(Change::PutConsumer(consumer)).unwrap();
    world
}

fn queue(change: impl FnOnce(&mut Consumer)) -> World {
    world_with(Topology::Apart, 1, change)
}

pub(super) fn connect_with(property: Property) -> Connect {
    Connect {
        properties: [property].into_iter().collect(),
        ..Connect::default()
    }
}

/// The value of a user property, or nothing.
pub(super) fn user_property(publish: &Publish, wanted: &str) -> String {
    let values = publish.properties.iter().filter_map(|property| match property {
        Property::User(name, value) if name.as_str() == wanted => Some(value.as_str().to_owned()),
        _ => None,
    });
    values.collect()
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| format!("t {number}")).collect()
}

impl World {
    /// A member of `q` that acknowledges nothing by itself.
    pub(super) fn manual_member(&mut self, name: &str, connect: Connect) -> usize {
        let client = self.client_with(name, connect);
        self.clients[client].is_stalled = true;
        assert_eq!(self.subscribe(client, QUEUE, options(1)), Reason(1));
        client
    }

    /// Answers all that a client has got, and returns that.
    pub(super) fn answer_all(&mut self, client: usize, reason: Reason) -> Vec<String> {
        self.drain();
        let ids = Vec::from_iter(self.clients[client].messages.iter().map(|publish| publish.id));
        let got = self.got(client);
        for id in ids {
            self.mqtt_send(client, Packet::PubAck(Ack { reason, ..Ack::new(id) }));
        }
        self.drain();
        got
    }

    /// One client publishes these numbers to `t`.
    fn fill(&mut self, publisher: &str, range: std::ops::Range<usize>) {
        let client = self.client(publisher);
        for number in range {
            self.publish(client, message("t", &number.to_string(), 1));
        }
    }

    /// The sum of a figure of the only consumer over all parts.
    pub(super) fn consumed(&mut self, figure: fn(&ConsumerFigures) -> u64) -> u64 {
        self.part_figures("s")
            .iter()
            .map(|part| figure(&part.consumers[0]))
            .sum()
    }

    fn dead_reasons(&mut self) -> Vec<String> {
        let dead = self.read_all(&Read {
            stream: "s".to_owned(),
            dead_letters: Some("q".to_owned()),
            ..Read::default()
        });
        let line = |record: &Record| format!("{}: {}", text(record), record.dead_letter.as_ref().unwrap().reason);
        dead.iter().map(line).collect()
    }
}

#[test]
fn the_first_member_makes_a_consumer_of_its_account_and_gets_records_under_their_topics() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "t/#"));
    let (publisher, member) = (world.client("ann/p"), world.client("bob/m"));
    let forged = Publish {
        properties: [Property::User("heronry-publisher".into(), "eve".into())]
            .into_iter()
            .collect(),
        retain: true,
        ..message("t/1", "early", 0)
    };
    world.publish(publisher, forged);
    world.send_subscribe(member, QUEUE, options(2), &[Property::SubscriptionId(7)]);
    assert_eq!(world.reason(member), Reason::GRANTED_QOS_1);

    let (got, record) = (world.clients[member].messages[0].clone(), world.records("s").remove(0));
    assert_eq!((got.qos, got.retain, got.dup), (QoS::AtLeastOnce, false, false));
    assert_eq!(user_property(&got, "heronry-id"), record.id().to_string());
    assert_eq!(user_property(&got, "heronry-publisher"), "ann@example.org/p");
    assert!(got.properties.iter().any(|it| it == Property::SubscriptionId(7)));
    world.publish(publisher, message("t/2", "live", 1));
    world.publish(publisher, message(QUEUE, "no record", 1));
    assert_eq!(world.got(member), ["t/1 early", "t/2 live"]);
    assert_eq!((world.consumed(|it| it.lag), world.rows_in(Table::MqttQueue)), (0, 0));

    let other = world.client("cy/m");
    world.send_subscribe(other, QUEUE, options(1), &[]);
    world.drain();
    let refusal = format!("{:?}", world.clients[other].answers);
    assert!(refusal.contains("belongs to another account"), "{refusal}");
    assert_eq!(world.reason(other), Reason::NOT_AUTHORIZED);
    assert_eq!(
        world.subscribe(other, "$queue/s/#", options(1)),
        Reason::TOPIC_FILTER_INVALID
    );
}

#[test]
fn a_shared_subscription_to_a_consumer_is_refused_with_advice() {
    let mut world = queue(|_| {});
    let member = world.client("bob/m");
    for filter in ["$share/g/$queue/s/q", "$share/g/$queue/s/q/#"] {
        world.send_subscribe(member, filter, options(1), &[]);
        world.drain();
        let refusal = format!("{:?}", world.clients[member].answers);
        assert!(refusal.contains("/# without $share/GROUP/"), "{refusal}");
        assert_eq!(world.reason(member), Reason::TOPIC_FILTER_INVALID);
    }
    let without_stream = world.subscribe(member, "$share/g/$queue/other/q", options(1));
    assert_eq!(without_stream, Reason::GRANTED_QOS_1);
}

#[test]
fn a_subscription_is_ordinary_without_its_stream_and_a_member_with_it() {
    let mut world = world_of(Topology::Apart, 1);
    let (here, away) = (
        world.subscriber("bob/m", QUEUE, 2),
        world.subscriber("cy/m", "$queue/s/r", 1),
    );
    world.leave_silently(away);
    let publisher = world.client("ann/p");
    world.publish(publisher, message(QUEUE, "ordinary", 1));
    assert_eq!(world.got(here), ["$queue/s/q ordinary"]);

    world.put_stream(stream("s", "t/#"));
    world.fill("ann/n", 0..2);
    world.calm();
    assert!(world.reconnect(away));
    assert_eq!([world.got(here), world.got(away)], [numbers(0..2), numbers(0..2)]);

    // A subscriber does not undo the removal of its consumer.
    let name = (&consumer_of("s", "q")).into();
    world.try_change(Change::RemoveConsumer(name)).unwrap();
    world.fill("ann/o", 2..3);
    world.calm();
    assert_eq!([world.got(here), world.got(away)], [Vec::new(), numbers(2..3)]);
    world.try_change(Change::RemoveStream("s".to_owned())).unwrap();
    world.publish(publisher, message(QUEUE, "ordinary", 1));
    assert_eq!(world.got(here), ["$queue/s/q ordinary"]);
    assert_eq!(world.rows_in(Table::StreamPosition), 0);
}

#[test]
fn a_back_end_of_3_1_1_gets_thousands_before_it_acknowledges_and_qos_0_needs_no_answer() {
    let mut world = queue(|_| {});
    let publisher = world.client("ann/p");
    for number in 0..4200 {
        world.send_publish(publisher, message("t", &number.to_string(), 0));
        if number % 50 == 49 {
            world.drain();
        }
    }
    let old = Connect {
        version: Version::V3_1_1,
        ..Connect::default()
    };
    let member = world.manual_member("bob/m", old);
    assert_eq!(world.answer_all(member, Reason::SUCCESS), numbers(0..4096));
    assert_eq!(world.consumed(|it| it.unacknowledged), 104);

    let volatile = world.subscriber("cy/m", QUEUE, 0);
    world.leave_silently(member);
    assert_eq!(world.got(volatile), numbers(4096..4200));
    assert_eq!(world.consumed(|it| it.lag), 0);
}

#[test]
fn a_backlog_is_read_beside_the_shard() {
    let mut world = queue(|_| {});
    world.fill("ann/p", 0..700);
    world.calm();
    let member = world.client("bob/m");
    world.send_subscribe(member, QUEUE, options(1), &[]);
    assert!(world.until(1, |world| world.is_scanning()));
    assert_eq!(world.clients[member].messages, []);
    world.calm();
    assert_eq!(world.got(member), numbers(0..700));
}

#[test]
fn members_with_a_window_of_one_share_all_parts_and_their_queue_shares_the_window() {
    let mut world = queue(|_| {});
    let members = ["bob/m", "cy/m"].map(|name| world.manual_member(name, connect_with(Property::ReceiveMaximum(1))));
    for (index, user) in USERS.iter().enumerate() {
        world.fill(&format!("{user}/p"), index..index + 1);
    }
    assert_eq!(world.subscribe(members[0], "other", options(1)), Reason(1));
    let publisher = world.client("ann/other");
    world.publish(publisher, message("other", "x", 1));
    let mut got = Vec::new();
    for _ in 0..4 {
        for member in members {
            let round = world.answer_all(member, Reason::SUCCESS);
            assert!(round.len() <= 1, "{round:?}");
            got.extend(round);
        }
    }
    got.sort();
    assert_eq!(got, [vec!["other x".to_owned()], numbers(0..6)].concat());
}

#[test]
fn a_record_that_times_out_goes_to_another_member_and_at_last_to_the_dead_letters() {
    let mut world = queue(|consumer| consumer.tries_max = 2);
    let watcher = world.subscriber("dan/w", "dead-letters/s/q", 1);
    let first = world.manual_member("bob/m", Connect::default());
    world.fill("ann/p", 0..1);
    let second = world.manual_member("cy/m", Connect::default());
    world.sleep(29);
    assert_eq!([world.got(first), world.got(second)], [numbers(0..1), Vec::new()]);
    world.sleep(2);
    let again = world.clients[second].messages[0].clone();
    assert_eq!((again.dup, &*user_property(&again, "heronry-tries")), (true, "1"));
    world.sleep(31);

    let reason = "given up after try 2: its member has not acknowledged it in time";
    assert_eq!(world.dead_reasons(), [format!("t 0: {reason}")]);
    let letter = world.clients[watcher].messages[0].clone();
    assert_eq!(
        ["heronry-original-id", "heronry-original-topic", "heronry-reason"].map(|name| user_property(&letter, name)),
        [&*user_property(&again, "heronry-id"), "t", reason]
    );
    assert_eq!(
        [world.got(watcher), world.got(first)],
        [vec!["dead-letters/s/q 0"], Vec::new()]
    );
    assert_eq!(
        [world.consumed(|it| it.dead_letters), world.consumed(|it| it.lag)],
        [1, 0]
    );
}

#[test]
fn many_records_become_dead_letters_in_several_steps_and_each_once() {
    let mut world = queue(|consumer| consumer.tries_max = 1);
    let (publisher, member) = (world.client("ann/p"), world.manual_member("bob/m", Connect::default()));
    for _ in 0..1500 {
        world.publish(publisher, message("t", "", 0));
    }
    world.sleep(31);
    assert_eq!((world.got(member).len(), world.dead_reasons().len()), (1500, 1500));
    assert_eq!(world.consumed(|it| it.lag), 0);
}

#[test]
fn records_do_not_time_out_behind_those_that_a_slow_member_works_on() {
    let mut world = queue(|consumer| consumer.tries_max = 1);
    let member = world.manual_member("bob/m", Connect::default());
    for (index, user) in USERS.iter().enumerate() {
        world.fill(&format!("{user}/p"), index..index + 1);
    }
    for publish in std::mem::take(&mut world.clients[member].messages) {
        world.sleep(20);
        world.mqtt_send(member, Packet::PubAck(Ack::new(publish.id)));
    }
    assert_eq!((world.got(member), world.dead_reasons()), (Vec::new(), Vec::new()));
}

#[test]
fn reason_codes_release_or_reject_and_a_dead_letter_of_a_dead_letter_is_not_published() {
    let mut world = queue(|consumer| "t/dead".clone_into(&mut consumer.dead_letter_topic));
    let member = world.manual_member("bob/m", Connect::default());
    world.fill("ann/p", 0..1);
    for _ in 0..2 {
        assert_eq!(world.answer_all(member, Reason::UNSPECIFIED_ERROR), ["t 0"]);
    }
    assert_eq!(world.got(member), NOTHING, "the third try follows a pause");
    world.sleep(1);
    assert_eq!(world.answer_all(member, Reason::PAYLOAD_FORMAT_INVALID), ["t 0"]);
    assert_eq!(world.answer_all(member, Reason::PAYLOAD_FORMAT_INVALID), ["t/dead 0"]);
    world.calm();
    assert_eq!((world.got(member).len(), world.dead_reasons().len()), (0, 2));
}

#[test]
fn a_record_that_is_too_large_for_every_member_is_a_dead_letter() {
    let mut world = queue(|consumer| consumer.tries_max = 2);
    let member = world.manual_member("bob/m", connect_with(Property::MaximumPacketSize(500)));
    let publisher = world.client("ann/p");
    world.publish(publisher, message("t", &format!("{:<500}", "large"), 1));
    world.publish(publisher, message("t", "small", 1));
    assert_eq!(world.got(member), ["t small"]);
    let reason = "t large: given up after try 2: it is above its member's Maximum Packet Size";
    assert_eq!(world.dead_reasons(), [reason]);
}

#[test]
fn a_member_that_crashes_costs_only_its_oldest_record_a_try_and_a_take_over_none() {
    let mut world = queue(|consumer| consumer.tries_max = 1);
    world.fill("ann/p", 0..5);
    let member = world.manual_member("bob/m", lasting(100));
    let first_ids = Vec::from_iter(world.clients[member].messages.iter().map(|publish| publish.id));
    assert_eq!(world.got(member), numbers(0..5));
    world.reconnect(member);
    let again = &world.clients[member].messages;
    assert_eq!(Vec::from_iter(again.iter().map(|publish| publish.id)), first_ids);
    assert_eq!(world.got(member), numbers(0..5));
    world.leave_silently(member);
    world.reconnect(member);
    assert_eq!(world.got(member), numbers(1..5));
    assert_eq!(
        world.dead_reasons(),
        ["t 0: given up after try 1: its member lost the connection"]
    );
}

#[test]
fn a_late_acknowledgement_on_the_next_connection_meets_no_other_record() {
    for expiry in [0, 100] {
        let mut world = queue(|_| {});
        world.fill("ann/p", 0..5);
        let member = world.manual_member("bob/m", lasting(expiry));
        let first = std::mem::take(&mut world.clients[member].messages);
        world.leave_silently(member);
        let other = world.subscriber("cy/m", QUEUE, 1);
        assert_eq!(world.got(other), numbers(0..5));
        world.leave_silently(other);
        world.fill("ann/q", 5..10);
        world.reconnect(member);
        assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason(1));
        for publish in first {
            world.mqtt_send(member, Packet::PubAck(Ack::new(publish.id)));
        }
        world.drain();
        assert_eq!(world.got(member), numbers(5..10));
        assert_eq!(world.consumed(|it| it.unacknowledged), 5);
    }
}

#[test]
fn records_in_flight_can_be_acknowledged_after_unsubscribe() {
    let mut world = queue(|_| {});
    let member = world.manual_member("bob/m", Connect::default());
    world.fill("ann/p", 0..2);
    let unsubscribe = Unsubscribe {
        id: 9,
        properties: heronry_mqtt::Properties::default(),
        filters: vec![QUEUE.into()],
    };
    world.mqtt_send(member, Packet::Unsubscribe(unsubscribe));
    assert_eq!(world.reason(member), Reason::SUCCESS);
    world.fill("ann/o", 2..3);
    assert_eq!(world.answer_all(member, Reason::SUCCESS), numbers(0..2));
    assert_eq!(world.consumed(|it| it.members.into()), 0);
    let next = world.subscriber("cy/m", QUEUE, 1);
    assert_eq!(world.got(next), numbers(2..3));
}

#[test]
fn a_stuck_publisher_of_an_ordered_consumer_holds_up_no_other_and_goes_on_in_order() {
    let mut world = queue(|consumer| consumer.ordered = true);
    let stuck = world.manual_member("bob/m", connect_with(Property::ReceiveMaximum(2)));
    world.fill("ann/slow", 0..4);
    let other = world.subscriber("cy/m", QUEUE, 1);
    world.fill("ann/fast", 10..12);
    assert_eq!([world.got(stuck), world.got(other)], [numbers(0..2), numbers(10..12)]);
    world.sleep(31);
    assert_eq!(world.got(other), numbers(0..4));
}

#[test]
fn a_consumer_starts_and_is_moved_where_it_is_told_and_takes_only_its_topics() {
    let mut world = queue(|consumer| consumer.topics = vec!["t".to_owned()]);
    let publisher = world.client("ann/p");
    for _ in 0..600 {
        world.publish(publisher, message("t/other", "", 0));
    }
    world.fill("ann/n", 0..3);
    let member = world.subscriber("bob/m", QUEUE, 1);
    assert_eq!(world.got(member), numbers(0..3));
    let second = world.records("s")[601].at;
    for (is_end, position, expected) in [
        (false, Position::before(second), 1..3),
        (true, Position::default(), 0..0),
        (false, Position::default(), 0..3),
    ] {
        let (consumer, to) = ((&consumer_of("s", "q")).into(), Start { is_end, position });
        world.try_change(Change::Seek(Seek { consumer, to })).unwrap();
        world.calm();
        assert_eq!((world.got(member), world.consumed(|it| it.lag)), (numbers(expected), 0));
    }
}

#[test]
fn retention_counts_what_a_consumer_misses_and_a_full_stream_waits_for_it() {
    let mut world = queue(|_| {});
    world.put_stream(Stream {
        max_age: 10,
        ..stream("s", "t/#")
    });
    world.fill("ann/p", 0..3);
    world.sleep(1);
    world.sleep(20);
    assert_eq!([world.consumed(|it| it.missed), world.consumed(|it| it.lag)], [3, 0]);

    world.put_stream(Stream {
        max_bytes: 300,
        when_full: WhenFull::Refuse.into(),
        ..stream("s", "t/#")
    });
    let member = world.manual_member("bob/m", Connect::default());
    world.fill("ann/o", 3..13);
    world.calm();
    let kept = world.recorded("s");
    assert!((1..10).contains(&kept.len()), "{kept:?}");
    assert_eq!(world.answer_all(member, Reason::SUCCESS), kept);
    world.calm();
    world.fill("ann/n", 13..14);
    assert_eq!(
        (world.got(member), world.consumed(|it| it.missed)),
        (numbers(13..14), 3)
    );
}

#[test]
fn rules_decide_for_the_consumer_and_for_each_record_when_it_is_delivered() {
    let mut world = queue(|_| {});
    let rules = "allow publish,subscribe who=ann topics=#
                 allow subscribe who=role:back-end topics=$queue/s/q
                 allow subscribe who=bob topics=t";
    apply(&mut world, rules);
    let (member, watcher) = (world.client("bob/m"), world.subscriber("ann/w", "dead-letters/#", 1));
    assert_eq!(world.subscribe(member, QUEUE, options(1)), Reason::NOT_AUTHORIZED);
    give_role(&mut world, "bob", "back-end");
    let member = world.manual_member("bob/n", Connect::default());
    let publisher = world.client("ann/p");
    world.publish(publisher, message("t/secret", "0", 1));
    world.publish(publisher, message("t", "1", 1));
    assert_eq!(world.answer_all(member, Reason::PAYLOAD_FORMAT_INVALID), ["t 1"]);
    assert_eq!([world.consumed(|it| it.skipped), world.consumed(|it| it.lag)], [0, 1]);
    assert_eq!(
        world.got(watcher),
        ["dead-letters/s/q "],
        "a closed record stays closed"
    );

    give_role(&mut world, "bob", "none");
    world.publish(publisher, message("t", "2", 1));
    world.calm();
    assert_eq!((world.got(member).len(), world.consumed(|it| it.lag)), (0, 2));
    give_role(&mut world, "bob", "back-end");
    world.calm();
    assert_eq!(world.got(member), ["t 2"]);
}

#[test]
fn a_record_waits_for_a_member_that_may_read_it() {
    for is_ordered in [false, true] {
        let mut world = queue(|consumer| consumer.ordered = is_ordered);
        let rules = "allow publish,subscribe who=ann topics=#,$queue/s/q
                     allow subscribe who=bob topics=t,$queue/s/q";
        apply(&mut world, rules);
        let (publisher, barred) = (world.client("ann/p"), world.subscriber("bob/m", QUEUE, 1));
        world.publish(publisher, message("t/secret", "0", 1));
        world.publish(publisher, message("t", "1", 1));
        world.sleep(200);
        assert_eq!(world.got(barred), ["t 1"]);
        let allowed = world.subscriber("ann/m", QUEUE, 1);
        (2..5).for_each(|n| world.publish(publisher, message("t/secret", &n.to_string(), 1)));
        world.calm();
        assert_eq!(world.got(allowed), [0, 2, 3, 4].map(|n| format!("t/secret {n}")));
        assert_eq!([world.consumed(|it| it.skipped), world.consumed(|it| it.lag)], [0, 0]);
    }
}

#[test]
fn a_record_waits_for_the_client_of_an_account_that_may_read_it() {
    for account in ["", "bob@example.org"] {
        let mut world = queue(|consumer| account.clone_into(&mut consumer.account));
        let rules = "allow publish who=ann topics=#
                     allow subscribe who=bob topics=t/${client},$queue/s/q";
        apply(&mut world, rules);
        let (publisher, one) = (world.client("ann/p"), world.subscriber("bob/one", QUEUE, 1));
        world.publish(publisher, message("t/two", "0", 1));
        world.sleep(200);
        let two = world.subscriber("bob/two", QUEUE, 1);
        for (topic, n) in [("t/two", "1"), ("t/two", "2"), ("t/one", "3"), ("t/one", "4")] {
            world.publish(publisher, message(topic, n, 1));
        }
        world.sleep(500);
        let got = [one, two].map(|member| BTreeSet::from_iter(world.got(member)));
        assert_eq!(Vec::from_iter(&got[0]), ["t/one 3", "t/one 4"]);
        assert_eq!(Vec::from_iter(&got[1]), ["t/two 0", "t/two 1", "t/two 2"]);
        assert_eq!([world.consumed(|it| it.skipped), world.consumed(|it| it.lag)], [0, 0]);
    }
}

#[test]
fn members_that_have_gone_bar_no_later_one() {
    let mut world = queue(|_| {});
    let rules = "allow publish who=ann topics=#
                 allow subscribe who=bob topics=t/${client},$queue/s/q";
    apply(&mut world, rules);
    let publisher = world.client("ann/p");
    world.publish(publisher, message("t/last", "0", 1));
    for n in 0..40 {
        let barred = world.subscriber(&format!("bob/m{n}"), QUEUE, 1);
        world.sleep(100);
        world.leave_silently(barred);
    }
    let allowed = world.subscriber("bob/last", QUEUE, 1);
    world.sleep(500);
    assert_eq!(world.got(allowed), ["t/last 0"]);
}

#[test]
fn a_filter_with_a_wildcard_gets_topics_that_match_it_by_the_same_rights() {
    let mut world = queue(|_| {});
    apply(&mut world, "allow publish,subscribe who=ann topics=t,$queue/s/q");
    let (member, other) = (world.subscriber("ann/m", "$queue/s/q/#", 1), world.client("bob/m"));
    assert_eq!(
        world.subscribe(other, "$queue/s/q/#", options(1)),
        Reason::NOT_AUTHORIZED
    );
    world.fill("ann/p", 0..1);
    assert_eq!(world.got(member), ["$queue/s/q/t 0"]);
    assert_eq!(world.consumed(|it| it.lag), 0);
}
