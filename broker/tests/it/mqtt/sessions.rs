//! Sessions, wills and limits, and what operators do to them.

use super::*;
use crate::operations::restored;
use heronry_broker::shard::{Account, Administer, Administered};
use heronry_broker::testkit::Seed;
use heronry_mqtt::Outcome;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

fn administer(world: &mut World, user: &str, request: Administer) -> Administered {
    world.administer(world.shard_of(&desk(user).bare()), request);
    world.calm();
    world.administered.pop().unwrap()
}

#[test]
fn a_session_keeps_messages_until_it_expires_or_starts_clean() {
    let mut world = world();
    let publisher = world.client("ann/pub");
    for (away, clean_start, is_kept) in [(999, false, true), (1, true, false), (1001, false, false)] {
        let client = world.subscriber("bob/c", "t/#", 2);
        world.leave_silently(client);
        (0..30).for_each(|number| world.publish(publisher, message("t", "x", number % 3)));
        world.sleep(away);
        assert_eq!(world.rows_in(Table::MqttSession), if away > 1000 { 1 } else { 2 });
        world.clients[client].connect.clean_start = clean_start;
        assert_eq!(world.reconnect(client), is_kept);
        assert!(world.clients[client].messages.iter().all(|got| !got.dup));
        assert_eq!(world.got(client).len(), if is_kept { 20 } else { 0 });
        assert_eq!((world.rows_in(Table::MqttQueue), world.route_rows() > 0), (0, is_kept));
    }
}

#[test]
fn a_take_over_gets_what_was_in_flight_as_duplicates() {
    let mut world = world();
    let properties = [Property::SessionExpiry(9), Property::ReceiveMaximum(2)]
        .into_iter()
        .collect();
    let first = world.client_with(
        "bob/c",
        Connect {
            properties,
            ..Connect::default()
        },
    );
    world.subscribe(first, "t", options(1));
    world.clients[first].is_stalled = true;
    // The same identifier in another account is another session.
    let publisher = world.client("ann/c");
    (0..3).for_each(|_| world.publish(publisher, message("t", "x", 1)));
    let second = world.client("bob/c");
    assert_eq!(world.reason(first), Reason::SESSION_TAKEN_OVER);
    let got = |client: usize| Vec::from_iter(world.clients[client].messages.iter().map(|got| (got.id, got.dup)));
    let id = got(first)[0].0;
    assert_eq!(got(first), [(id, false), (id + 1, false)]);
    assert_eq!(got(second), [(id, true), (id + 1, true), (id + 2, false)]);
}

#[test]
fn a_will_is_published_after_its_delay_unless_the_client_returns_or_disconnects() {
    let mut world = world();
    let watcher = world.subscriber("ann/watch", "will", 1);
    for (expiry, delay, due) in [(100, 10, 10), (10, 100, 10)] {
        let client = world.client_with("bob/c", with_will(lasting(expiry), delay));
        for _ in 0..2 {
            world.reconnect(client);
            world.leave_silently(client);
            world.sleep(due - 1);
            assert_eq!(world.got(watcher), NOTHING);
        }
        world.sleep(2);
        assert_eq!(world.got(watcher), ["will gone"]);
    }
    for (reason, wills) in [(Reason::SUCCESS, 0), (Reason::DISCONNECT_WITH_WILL, 1)] {
        let client = world.client_with("bob/c", with_will(Connect::default(), 0));
        world.mqtt_send(
            client,
            Packet::Disconnect(Outcome {
                reason,
                ..Outcome::default()
            }),
        );
        assert_eq!(world.got(watcher).len(), wills);
    }
}

#[test]
fn an_identifier_that_is_no_resource_has_a_session_of_its_own() {
    let mut world = world();
    let clients = ["bob/c", "bob/c\n", "bob/\u{1}"].map(|name| world.subscriber(name, "t", 1));
    world.publish(clients[0], message("t", "x", 1));
    assert_eq!(clients.map(|client| world.got(client)), [["t x"]; 3]);
}

#[test]
fn sessions_subscriptions_and_queues_have_limits() {
    let mut world = world();
    world.configure(|config| {
        let limits = &mut config.limits.mqtt;
        (
            limits.sessions_per_account_max,
            limits.subscriptions_max,
            limits.queue_bytes_max,
        ) = (2, 1, 2500);
    });
    let (client, publisher, third) = (
        world.subscriber("ann/1", "t", 1),
        world.client("ann/2"),
        world.client("ann/3"),
    );
    assert_eq!(world.reason(third), Reason::QUOTA_EXCEEDED);
    assert_eq!(world.subscribe(client, "u", options(0)), Reason::QUOTA_EXCEEDED);
    world.leave_silently(client);
    (0..5).for_each(|number| world.publish(publisher, message("t", &format!("{number:<1000}"), 1)));
    world.reconnect(client);
    assert_eq!(world.got(client), ["t 0", "t 1", "t 2"]);
    world.leave_silently(publisher);
    world.reconnect(third);
    assert_eq!(world.reason(third), Reason::SUCCESS);
}

#[test]
fn retained_values_wait_for_room_in_the_queue() {
    let mut world = world();
    let publisher = world.client("ann/1");
    let value = " ".repeat(100_000);
    (0..200).for_each(|number| world.publish(publisher, retained(&format!("t/{number}"), &value)));
    // A round of pages fits, and all values together do not.
    world.configure(|config| config.limits.mqtt.queue_bytes_max = 6 << 20);
    let client = world.subscriber("ann/2", "#", 1);
    world.sleep(1);
    assert_eq!(world.got(client).len(), 200);
}

#[test]
fn a_new_password_ends_connections_and_a_removed_account_leaves_nothing() {
    let (mut world, jid) = (world_of(Topology::Apart, 1), desk("bob").bare());
    let clients = [
        world.subscriber("bob/1", "#", 1),
        world.subscriber("bob/2", "$share/g/#", 1),
    ];
    let listed = administer(
        &mut world,
        "bob",
        Administer::Sessions {
            account: Some(jid.clone()),
            from: 0,
        },
    );
    assert!(matches!(listed, Administered::Sessions { sessions, .. } if sessions.len() == 2));
    let password = Password::new("another").unwrap();
    let keys = vec![ScramKeys::generate(ScramHash::Sha1, &password, &mut Seed::new(1))];
    administer(
        &mut world,
        "bob",
        Administer::SetKeys(Account { jid: jid.clone(), keys }),
    );
    assert_eq!(
        clients.map(|client| world.reason(client)),
        [Reason::ADMINISTRATIVE_ACTION; 2]
    );
    let third = world.client_with("bob/3", with_will(lasting(100), 0));
    // An open topic would stay.
    world.configure(|config| config.topics_are_open = false);
    world.publish(third, retained("t", "x"));
    assert_eq!((world.rows_in(Table::MqttQueue), world.sessions()), (2, 3));
    administer(&mut world, "bob", Administer::Delete(jid));
    assert_eq!(world.reason(third), Reason::NOT_AUTHORIZED);
    assert_eq!(TABLES.map(|table| world.rows_in(table)), [0; TABLES.len()]);
    assert_eq!((world.rows_in(Table::PubsubNode), world.sessions()), (0, 0));
}

#[test]
fn persistent_sessions_and_retained_values_come_back_from_a_backup() {
    let mut world = world();
    let away = [
        world.subscriber("bob/1", "#", 2),
        world.subscriber("bob/2", "$share/g/+", 2),
    ];
    away.into_iter().for_each(|client| world.leave_silently(client));
    let (passing, publisher) = (
        world.client("cy/c"),
        world.client_with("ann/c", with_will(lasting(100), 1)),
    );
    world.subscribe(passing, "t", options(0));
    world.publish(passing, retained("t", "kept"));
    world.send_publish(publisher, message("t", &format!("once{}", " ".repeat(120_000)), 2));
    assert!(world.until(0, |world| world.rows_in(Table::MqttReceived) > 0));
    world.mqtt_cut(publisher);
    assert!(world.until(0, |world| world.rows_in(Table::MqttPayload) > 0));
    // The progress of a fan-out is never restored.
    assert!(
        TABLES
            .iter()
            .all(|table| *table == Table::MqttProgress || world.rows_in(*table) > 0)
    );

    let clients = std::mem::take(&mut world.clients);
    let mut world = restored::restore(&restored::rows(&world));
    world.clients = clients;
    assert_eq!(
        [publisher, passing].map(|client| world.reconnect(client)),
        [true, false]
    );
    world.publish(passing, message("t", "later", 1));
    for client in away {
        assert!(!world.reconnect(client), "it has to forget its identifiers of QoS 2");
        assert_eq!(world.got(client), ["t kept", "t once", "t later"]);
    }
    let late = world.subscriber("dan/c", "#", 0);
    assert_eq!(world.got(late), ["t kept"]);
}
