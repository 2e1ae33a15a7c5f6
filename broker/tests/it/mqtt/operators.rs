//! What operators see of MQTT sessions, what they are told of losses, and what a backup has of messages between shards.

use std::collections::BTreeMap;

use super::*;
use crate::operations::restored;
use heronry_broker::shard::{Administer, Administered, Findings, HOPS_MAX, Inspect, Lane, SubscribersOf};

const BOB: &str = "bob@example.org";

impl World {
    /// Lets only as much happen as the answer takes.
    pub(super) fn answer_to(&mut self, shard: usize, request: Administer) -> Administered {
        self.administered.clear();
        self.administer(shard, request);
        assert!(self.until(8, |world| !world.administered.is_empty()));
        self.administered.remove(0)
    }

    pub(super) fn findings(&mut self, shard: usize, question: Inspect) -> Findings {
        match self.answer_to(shard, Administer::Inspect(question)) {
            Administered::Findings(found) => *found,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn ask_of_bob(&mut self, request: Administer) -> Administered {
        self.answer_to(self.shard_of(&desk("bob").bare()), request)
    }

    fn session_of_bob(&mut self, id: &str) -> Findings {
        let shard = self.shard_of(&desk("bob").bare());
        self.findings(shard, Inspect::Client(format!("{BOB}/{id}")))
    }

    fn lost_by_bob(&mut self) -> BTreeMap<String, u64> {
        let shard = self.shard_of(&desk("bob").bare());
        self.findings(shard, Inspect::Account(BOB.to_owned())).lost_by_account
    }

    /// As the Admin service does before a backup.
    fn settle_for_backup(&mut self) {
        let shards = self.disks().count();
        for shard in (0..HOPS_MAX).flat_map(|_| 0..shards) {
            let awaited = self.findings(shard, Inspect::Backlog(())).lanes;
            let has_passed = |_| {
                self.step();
                Lane::have_passed(&self.findings(shard, Inspect::Backlog(())).lanes, &awaited)
            };
            assert!((0..1000).any(has_passed), "a backlog does not move");
        }
    }

    /// Publishes to six topics, and stops at the last acknowledgement.
    fn publish_until_acknowledged(&mut self, client: usize, qos: u8) {
        for number in 0..6 {
            self.send_publish(client, message(&format!("t/{number}"), "x", qos));
        }
        let is_ack = |packet: &&Packet| matches!(packet, Packet::PubAck(_) | Packet::PubRec(_));
        assert!(
            self.until(0, |world| world.clients[client].answers.iter().filter(is_ack).count()
                == 6)
        );
    }
}

fn counts<const N: usize>(counts: [(&str, u64); N]) -> BTreeMap<String, u64> {
    counts.map(|(cause, messages)| (cause.to_owned(), messages)).into()
}

#[test]
fn a_session_shows_its_filters_will_and_queue_and_ends_with_them() {
    let mut world = world();
    let client = world.client_with("bob/c", with_will(lasting(1000), 60));
    world.subscribe(client, "t/#", options(2));
    let (publisher, mourner) = (world.client("ann/c"), world.subscriber("cy/c", "will", 1));
    assert!(world.session_of_bob("c").conn.is_some());
    world.leave_silently(client);
    (0..3).for_each(|_| world.publish(publisher, message("t/1", "x", 1)));

    let shown = world.session_of_bob("c");
    assert_eq!((shown.conn, shown.queued, shown.expiry), (None, Some(3), Some(1000)));
    assert_eq!(
        (&*shown.subscriptions[0].filter, shown.subscriptions[0].qos),
        ("t/#", 2)
    );
    assert!(
        shown
            .will
            .is_some_and(|will| (&*will.topic, will.delay, will.bytes) == ("will", 60, 4))
    );

    let end = Administer::EndSession {
        account: desk("bob").bare(),
        resource: "c".to_owned(),
    };
    assert_eq!(world.ask_of_bob(end.clone()), Administered::Done);
    assert_eq!(world.got(mourner), ["will gone"]);
    assert_eq!(world.ask_of_bob(end), Administered::Unknown);
    assert_eq!(world.lost_by_bob(), counts([("mqtt-session-ended", 3)]));
    assert!(!world.reconnect(client));
    assert_eq!(world.got(client), NOTHING);
}

#[test]
fn a_topic_shows_plain_and_shared_subscribers_once() {
    let mut world = world();
    let away = world.subscriber("bob/1", "t/+", 1);
    world.leave_silently(away);
    world.subscriber("cy/2", "$share/g/t/#", 2);
    world.subscriber("dan/3", "other", 0);
    let mut shown = Vec::new();
    for shard in 0..world.disks().count() {
        let topic = "pubsub.example.org/t/1".to_owned();
        let found = world.findings(shard, Inspect::Subscribers(SubscribersOf { topic, from: 0 }));
        let lines = found.subscriptions.iter();
        shown.extend(lines.map(|one| format!("{} {} {} {}", one.client, one.filter, one.qos, one.connected)));
    }
    shown.sort();
    assert_eq!(
        shown,
        ["bob@example.org/1 t/+ 1 false", "cy@example.org/2 $share/g/t/# 2 true"]
    );
}

#[test]
fn what_waits_for_a_reader_of_events_that_has_left_is_no_loss_and_that_of_a_webhook_is() {
    let mut world = world();
    for (name, filter) in [
        ("bob/gateway-wildcards-live-1", "#"),
        ("bob/gateway-wildcards-2", "hook"),
    ] {
        let reader = world.subscriber(name, filter, 1);
        world.leave_silently(reader);
    }
    let publisher = world.client("ann/c");
    for topic in ["hook", "other"] {
        world.publish(publisher, message(topic, "x", 1));
    }
    world.sleep(1001);
    world.sleep(1);
    assert_eq!(world.lost_by_bob(), counts([("mqtt-session-expired", 1)]));
}

#[test]
fn what_a_session_loses_is_counted_for_it_and_then_for_its_account() {
    let mut world = world();
    world.configure(|config| config.limits.mqtt.queue_bytes_max = 2500);
    let small = [Property::SessionExpiry(100), Property::MaximumPacketSize(500)];
    let connect = Connect {
        properties: small.into_iter().collect(),
        ..Connect::default()
    };
    let (client, publisher) = (world.client_with("bob/c", connect), world.client("ann/c"));
    world.subscribe(client, "t", options(1));
    world.leave_silently(client);
    let fleeting = Publish {
        properties: [Property::MessageExpiry(5)].into_iter().collect(),
        ..message("t", "fleeting", 1)
    };
    world.publish(publisher, fleeting);
    (0..5).for_each(|_| world.publish(publisher, message("t", &"x".repeat(1000), 1)));
    world.sleep(10);
    world.reconnect(client);
    assert_eq!(world.got(client), NOTHING);
    let lost = counts([
        ("mqtt-message-expired", 1),
        ("mqtt-queue-full", 2),
        ("mqtt-too-large", 3),
    ]);
    assert_eq!(world.session_of_bob("c").lost, lost);
    world.sleep(1);
    assert_eq!(
        restored::restore(&restored::rows(&world)).session_of_bob("c").lost,
        lost
    );

    let member = world.subscriber("bob/member", "$share/g/jobs", 1);
    [client, member]
        .into_iter()
        .for_each(|client| world.leave_silently(client));
    for topic in ["t", "t", "jobs"] {
        world.publish(publisher, message(topic, "x", 1));
    }
    world.sleep(1001);
    world.sleep(1);
    assert_eq!(
        world.lost_by_bob(),
        counts([("mqtt-session-expired", 2), ("mqtt-shared-member", 1)])
    );
    assert_eq!(world.rows_in(Table::Losses), 1);
    assert_eq!(
        world.ask_of_bob(Administer::Delete(desk("bob").bare())),
        Administered::Done
    );
    world.sleep(1);
    assert_eq!(world.rows_in(Table::Losses), 0);
}

#[test]
fn a_queue_of_megabytes_and_seconds_is_counted_exactly() {
    let mut world = world();
    let (client, publisher) = (world.subscriber("bob/c", "t", 1), world.client("ann/c"));
    world.leave_silently(client);
    for number in 0..40 {
        world.publish(publisher, message("t", &"x".repeat(number % 2 * 100_000), 1));
        world.sleep(number as u64 % 3);
    }
    assert_eq!(world.session_of_bob("c").queued, Some(40));
}

#[test]
fn what_a_member_has_handed_on_is_not_in_its_queue() {
    let mut world = world();
    let (bob, publisher) = (world.subscriber("bob/c", "$share/g/t", 1), world.client("ann/c"));
    world.clients[bob].is_stalled = true;
    for number in 0..400 {
        world.publish(publisher, message("t", &number.to_string(), 1));
    }
    let other = world.subscriber("cy/c", "$share/g/t", 1);
    world.calm();
    assert_eq!(world.got(other).len(), 336);
    world.leave_silently(other);
    world.leave_silently(bob);
    world.calm();
    assert_eq!(world.session_of_bob("c").queued, Some(64));
}

#[test]
fn a_backup_has_each_acknowledged_publish_once() {
    let mut missed_without_waiting = 0;
    for (seed, qos) in (1..=3).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        let mut world = world_of(Topology::Apart, seed);
        let (away, publisher) = (world.subscriber("bob/c", "t/#", 2), world.client("ann/c"));
        world.leave_silently(away);
        world.publish_until_acknowledged(publisher, qos);
        missed_without_waiting += 6 - world.rows_in(Table::MqttQueue);
        world.settle_for_backup();
        assert_eq!(world.rows_in(Table::Outbox), 0);

        let clients = std::mem::take(&mut world.clients);
        let mut world = restored::restore(&restored::rows(&world));
        world.clients = clients;
        assert!(!world.reconnect(away), "it has to forget its identifiers of QoS 2");
        let mut got = world.got(away);
        got.sort();
        assert_eq!(got, [0, 1, 2, 3, 4, 5].map(|number| format!("t/{number} x")));
    }
    assert!(missed_without_waiting > 0);
}

#[test]
fn a_restored_packet_identifier_stops_a_repeat_and_no_new_message() {
    for (dup, expected) in [(true, vec!["t first"]), (false, vec!["t first", "t second"])] {
        let mut world = world();
        let (away, publisher) = (
            world.subscriber("bob/c", "t", 2),
            world.client_with("ann/c", lasting(1000)),
        );
        world.leave_silently(away);
        world.send_publish(publisher, message("t", "first", 2));
        assert!(world.until(0, |world| world.rows_in(Table::MqttReceived) == 1));
        world.leave_silently(publisher);
        world.clients[publisher].unanswered.clear();

        let clients = std::mem::take(&mut world.clients);
        let mut world = restored::restore(&restored::rows(&world));
        world.clients = clients;
        assert!(world.reconnect(publisher) && !world.reconnect(away));
        assert_eq!(world.rows_in(Table::MqttReceived), 1);
        world.publish(
            publisher,
            Publish {
                dup,
                ..message("t", "second", 2)
            },
        );
        assert_eq!(world.got(away), expected);
    }
}

#[test]
fn a_backup_has_each_notification_for_an_account_that_is_away_once() {
    let mut world = world();
    let stored = "<configure><x xmlns='jabber:x:data' type='submit'>\
                  <field var='pubsub#notification_type'><value>normal</value></field></x></configure>";
    for number in 0..6 {
        world.pubsub("ann", "set", &format!("<create node='t/{number}'/>{stored}"));
        world.pubsub("bob", "set", &format!("<subscribe node='t/{number}' jid='{BOB}'/>"));
    }
    world.disconnect(&desk("bob"));
    let publisher = world.client("ann/c");
    world.publish_until_acknowledged(publisher, 2);
    assert!(world.rows_in(Table::Stored) < 6);
    world.settle_for_backup();
    assert_eq!(restored::restore(&restored::rows(&world)).rows_in(Table::Stored), 6);
}
