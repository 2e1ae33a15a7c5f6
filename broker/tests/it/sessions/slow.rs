//! Shards that are slow: nothing is given up while they make progress.

use std::time::Duration;

use crate::mqtt::{USERS, desk, message, world};
use crate::world::World;
use heronry_broker::levels::PROGRESS;
use heronry_broker::testkit::Fault;
use heronry_mqtt::Reason;

/// From one commit of a slow shard to the next.
const COMMIT: Duration = Duration::from_secs(5);

/// Messages that take a slow shard longer than sessions remember repeats.
const MESSAGES: usize = 30;

/// A user of each shard.
fn users(world: &World) -> [&'static str; 3] {
    [0, 1, 2].map(|shard| {
        let mut users = USERS.into_iter();
        users.find(|user| world.shard_of(&desk(user).bare()) == shard).unwrap()
    })
}

fn pass(world: &mut World, seconds: u64) {
    (0..seconds).for_each(|_| world.sleep(1));
}

/// Sends messages that are stored, each in a batch of its own. Returns what the sender has heard meanwhile.
fn store(world: &mut World, from: &str, to: &str, count: usize) -> String {
    let chat = |id| format!("<message type='chat' id='{id}' to='{to}@example.org'><body>later</body></message>");
    (0..count).map(|id| world.stanza(from, &chat(id))).collect()
}

fn is_online(world: &World, user: &str) -> bool {
    let device = &world.devices[world.told(&desk(user))];
    device.is_online() && device.log.rebound == 0
}

#[test]
fn stanzas_wait_for_a_slow_shard_and_come_once_whenever_a_leader_fails() {
    for (shard, seconds) in (0..3).flat_map(|shard| [2, 20, 50, 80, 135].map(|seconds| (shard, seconds))) {
        let mut world = world();
        let [sender, away, recipient] = users(&world);
        world.slow_down(1, COMMIT);
        let mut heard = store(&mut world, sender, away, MESSAGES);
        // It arrives at once, and is accepted only behind the others.
        let chat = format!(
            "<message type='chat' to='{}'><body>now</body></message>",
            desk(recipient)
        );
        heard += &world.stanza(sender, &chat);
        pass(&mut world, seconds);
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
        pass(&mut world, 170 - seconds);
        heard += &world.stanzas_of(sender);
        let case = (shard, seconds);
        assert_eq!(heard, "", "{case:?}");
        assert!(is_online(&world, sender), "{case:?}");
        assert_eq!(world.stanzas_of(recipient).matches("<body>now").count(), 1, "{case:?}");
        world.slow_down(1, Duration::ZERO);
        let stored = world.stanza(away, "<presence/>");
        assert_eq!(stored.matches("<body>later").count(), MESSAGES, "{case:?}");
    }
}

#[test]
fn mqtt_clients_wait_behind_the_backlog_of_their_shard_from_the_level_on() {
    for level in [PROGRESS, PROGRESS - 1] {
        let mut world = world();
        world.set_level(level);
        let [sender, user, reader] = users(&world);
        let subscriber = world.subscriber(&format!("{reader}/c"), "t/+", 1);
        let publisher = world.client(&format!("{user}/c"));
        world.slow_down(1, COMMIT);
        store(&mut world, sender, user, 12);
        world.publish(publisher, message("t/1", "late", 1));
        pass(&mut world, 100);
        assert_eq!(world.clients[publisher].edge.is_some(), level == PROGRESS);
        if level == PROGRESS {
            assert_eq!(world.reason(publisher), Reason::SUCCESS);
            assert_eq!(world.got(subscriber), ["t/1 late"]);
        }
    }
}

#[test]
fn a_shard_that_commits_nothing_is_given_up_in_time_although_another_is_waited_for() {
    let mut world = world();
    let [sender, slow, stuck] = users(&world);
    world.slow_down(1, COMMIT);
    world.slow_down(2, Duration::from_secs(3600));
    store(&mut world, sender, slow, MESSAGES);
    store(&mut world, sender, stuck, 1);
    store(&mut world, stuck, stuck, 1);
    pass(&mut world, 12);
    assert_eq!(world.stanzas_of(sender).matches("<recipient-unavailable").count(), 1);
    assert!(is_online(&world, stuck));
    pass(&mut world, 20);
    assert!(!world.devices[world.told(&desk(stuck))].is_online());
    assert!(is_online(&world, sender));
    assert_eq!(world.stanzas_of(sender), "");
}
