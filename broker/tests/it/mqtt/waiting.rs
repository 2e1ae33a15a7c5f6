//! Answers that wait for a silent shard: no time-out turns into a success.

use super::*;
use crate::sessions::repeats::command;
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::Fault;
use heronry_mqtt::{RetainHandling, Unsubscribe};

/// Seconds beyond `forward_timeout`, and within the edge's `orphan_timeout`.
const OVERDUE: u64 = 15;

/// Lets the shards tick through so many seconds.
fn wait(world: &mut World, seconds: u64) {
    (0..seconds).for_each(|_| world.sleep(1));
}

/// Options whose SUBACK waits for no retained value.
fn without_values() -> SubscriptionOptions {
    SubscriptionOptions {
        retain_handling: RetainHandling::Never,
        ..options(1)
    }
}

#[test]
fn suback_waits_for_the_route_however_long_that_takes() {
    for prefix in ["", "$share/g/", "#"] {
        let mut world = world();
        let (far, _, there) = world.near_and_far();
        let filter = if prefix == "#" {
            "#".to_owned()
        } else {
            format!("{prefix}{there}")
        };
        let (client, publisher) = (world.client("ann/sub"), world.client("ann/pub"));
        world.clients[client].answers.clear();
        world.stall(Stall::Shard(far));
        world.send_subscribe(client, &filter, without_values(), &[]);
        wait(&mut world, OVERDUE);
        assert_eq!(world.clients[client].answers, [], "{filter}");
        world.go_on();
        assert_eq!(world.reason(client), Reason(1));
        world.publish(publisher, message(&there, "x", 1));
        assert_eq!(world.got(client), [format!("{there} x")]);
    }
}

#[test]
fn unsuback_waits_until_no_shard_chooses_the_member() {
    let mut world = world();
    let (far, _, there) = world.near_and_far();
    let filter = format!("$share/g/{there}");
    let client = world.subscriber("ann/sub", &filter, 1);
    world.clients[client].answers.clear();
    world.stall(Stall::Shard(far));
    let unsubscribe = Unsubscribe {
        id: 1,
        properties: Default::default(),
        filters: vec![filter.as_str().into()],
    };
    world.mqtt_send(client, Packet::Unsubscribe(unsubscribe));
    wait(&mut world, OVERDUE);
    assert_eq!(world.clients[client].answers, []);
    world.go_on();
    assert_eq!(world.reason(client), Reason::SUCCESS);
}

#[test]
fn a_further_filter_does_not_wait_for_a_shard_that_has_failed_long_after_the_term_began() {
    let mut world = world();
    let (far, here, _) = world.near_and_far();
    let client = world.subscriber("ann/sub", "first", 1);
    world.fault(Fault::Leader {
        shard: world.shard_of(&desk("ann").bare()),
        keep_messages: false,
        keep_batches: true,
    });
    wait(&mut world, OVERDUE);
    world.clients[client].answers.clear();
    world.stall(Stall::Shard(far));
    world.send_subscribe(client, &here, without_values(), &[]);
    world.drain();
    assert_eq!(world.clients[client].answers.len(), 1);
    assert_eq!(world.reason(client), Reason(1));
}

#[test]
fn a_further_filter_waits_for_every_shard_that_may_repeat_older_messages() {
    let mut world = world();
    let (far, here, _) = world.near_and_far();
    let client = world.subscriber("ann/sub", "first", 1);
    world.stall(Stall::Shard(far));
    world.fault(Fault::Leader {
        shard: world.shard_of(&desk("ann").bare()),
        keep_messages: false,
        keep_batches: true,
    });
    wait(&mut world, 5);
    world.clients[client].answers.clear();
    world.send_subscribe(client, &here, options(1), &[]);
    wait(&mut world, OVERDUE);
    assert_eq!(world.clients[client].answers, []);
    world.go_on();
    world.calm();
    assert_eq!(world.reason(client), Reason(1));
}

#[test]
fn a_connection_ends_although_its_suback_waits() {
    let mut world = world();
    let (far, _, there) = world.near_and_far();
    let client = world.client("ann/sub");
    world.stall(Stall::Shard(far));
    world.send_subscribe(client, &there, without_values(), &[]);
    wait(&mut world, OVERDUE);
    assert_eq!(world.rows_in(Table::MqttSession), 1);
    world.leave_silently(client);
    wait(&mut world, 1);
    assert_eq!(world.rows_in(Table::MqttSession), 0);
}

#[test]
fn a_removal_that_a_silent_shard_has_not_confirmed_is_no_success() {
    for is_own in [true, false] {
        let mut world = world_of(Topology::Apart, 1);
        let shard = |user: &str| world.shard_of(&desk(user).bare());
        let mut pairs = USERS.into_iter().flat_map(|one| USERS.map(|other| (one, other)));
        let (admin, other) = pairs
            .find(|(one, other)| one != other && shard(one) == shard(other))
            .unwrap();
        let removed = desk(other).bare();
        let (user, request) = match is_own {
            true => (
                "bob",
                "<iq type='set' id='1'><query xmlns='jabber:iq:register'><remove/></query></iq>".to_owned(),
            ),
            false => (admin, command("delete-user", &[("accountjids", removed.as_str())])),
        };
        let silent = (shard(user) + 1) % 3;
        world.allow_registration();
        world.configure(|config| config.admins = vec![format!("{admin}@example.org").into()]);
        conversation::play(&desks(), &mut world).unwrap();
        if is_own {
            world.fleet("t");
        }
        world.stanzas_of(user);
        world.stall(Stall::Shard(silent));
        assert_eq!(world.stanza(user, &request), "");
        wait(&mut world, OVERDUE);
        let heard = world.stanzas_of(user);
        assert!(heard.contains("recipient-unavailable"), "{request}: {heard}");
    }
}

#[test]
fn a_repeated_removal_does_not_say_that_the_account_is_gone_while_a_silent_shard_has_its_clients() {
    let mut world = world_of(Topology::Apart, 1);
    let (account, home) = (desk("bob").bare(), world.shard_of(&desk("bob").bare()));
    world.fleet("t");
    let remove = |world: &mut World| {
        world.administer(home, Administer::Delete(account.clone()));
        wait(world, OVERDUE);
        world.administered.pop().unwrap()
    };
    world.stall(Stall::Shard((home + 1) % 3));
    for _ in 0..2 {
        assert_eq!(remove(&mut world), Administered::Unavailable);
    }
    world.go_on();
    assert_eq!(remove(&mut world), Administered::Unknown);
}
