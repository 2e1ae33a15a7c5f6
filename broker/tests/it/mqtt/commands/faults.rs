//! Commands outlast leaders, splits and restores.

use super::*;
use crate::mqtt::faults::{leader_fails, take_steps};
use heronry_broker::testkit::Seed;

const COUNT: usize = 6;

/// Bob with [`COUNT`] commands, which any publish to `done` answers.
fn busy(seed: u64) -> (World, usize) {
    let mut world = world_of(Topology::Apart, seed);
    for _ in 0..COUNT {
        send(
            &mut world,
            order_with("${id}", |it| {
                (it.answer_topic, it.timeout_millis) = ("done".into(), 3_600_000);
            }),
        );
    }
    let bob = world.client("bob/c");
    world.send_subscribe(bob, "do/#", options(1), &[]);
    (world, bob)
}

/// Answers what has come, in both ways in turn, and notes it.
fn obey(world: &mut World, bob: usize, got: &mut Vec<usize>) {
    for command in std::mem::take(&mut world.clients[bob].messages) {
        let id: usize = String::from_utf8_lossy(&command.payload).parse().unwrap();
        let topics = [format!("$things/answer/{id}"), "done".to_owned()];
        world.send_publish(bob, message(&topics[id % 2], &id.to_string(), 1));
        got.push(id);
    }
}

/// Each has come once, in order, and has its own answer.
fn judge(world: &mut World, bob: usize, mut got: Vec<usize>, seed: u64) {
    for _ in 0..=COUNT {
        obey(world, bob, &mut got);
        world.calm();
    }
    assert_eq!(got, Vec::from_iter(1..=COUNT), "seed {seed}");
    assert_eq!(
        states(world),
        Vec::from_iter(got.iter().map(|id| format!("answered {id}"))),
        "seed {seed}"
    );
}

/// thingsboard#11642. EMQX has requests in the memory of one node.
#[test]
fn no_command_is_stuck_repeated_or_answered_wrongly_while_leaders_fail() {
    for seed in 0..60 {
        let ((mut world, bob), mut draw, mut got) = (busy(seed), Seed::new(seed), Vec::new());
        for _ in 0..30 {
            obey(&mut world, bob, &mut got);
            take_steps(&mut world, &mut draw, 30);
            if draw.below(2) == 0 {
                leader_fails(&mut world, &mut draw);
            }
        }
        judge(&mut world, bob, got, seed);
    }
}

#[test]
fn nor_while_shards_are_split() {
    for seed in 0..10 {
        let ((mut world, bob), mut got) = (busy(seed), Vec::new());
        let shards = 2 * world.map().shards();
        world.across_split((shards, seed), (8, seed % 2 == 1), |world, _| {
            obey(world, bob, &mut got);
        });
        judge(&mut world, bob, got, seed);
    }
}

/// EMQX has delayed messages in a table of one node.
#[test]
fn a_command_for_later_holds_no_other_and_leaves_at_its_time_from_any_leader() {
    let mut world = world();
    let (bob, plain) = (device(&mut world), |payload| {
        order_with(payload, |it| it.needs_no_answer = true)
    });
    let not_before = send(&mut world, plain("now")).created + 100_000_000;
    send(
        &mut world,
        Order {
            not_before,
            lifetime_millis: 50_000,
            ..plain("later")
        },
    );
    send(&mut world, plain("sooner"));
    world.replace_all_leaders();
    world.sleep(60);
    assert_eq!(world.got(bob), ["do/it now", "do/it sooner"]);
    world.sleep(41);
    assert_eq!(world.got(bob), ["do/it later"]);
    assert!(commands(&mut world)[1].sent >= not_before);
}

#[test]
fn a_backup_has_commands_with_their_order_their_keys_and_their_answers() {
    let mut world = world();
    let (bob, keyed) = (device(&mut world), |key: &str| {
        order_with(key, |it| it.key = key.into())
    });
    for key in ["a", "b", "c"] {
        send(&mut world, keyed(key));
    }
    answer(&mut world, bob, 1, "done");
    let mut world = restore(&world);
    world.sleep(40);
    let bob = device(&mut world);
    assert_eq!(world.got(bob), ["do/it c"]);
    assert_eq!(["a", "d"].map(|key| send(&mut world, keyed(key)).id), ["1", "4"]);
    assert_eq!(states(&mut world), ["answered done", "unanswered", "sent", "waiting"]);
}
