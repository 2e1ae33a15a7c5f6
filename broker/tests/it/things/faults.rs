//! Claims and decisions while leaders die.

use super::*;
use heronry_broker::testkit::{Fault, Seed};

fn kill_leader(world: &mut World, shard: usize, seed: u64) {
    world.fault(Fault::Leader {
        shard,
        keep_messages: seed & 1 == 0,
        keep_batches: seed & 2 == 0,
    });
}

#[test]
fn of_a_hundred_owners_one_gets_the_thing() {
    let owners: Vec<String> = (0..100).map(|number| format!("owner{number}")).collect();
    for seed in 0..16 {
        let mut world = cluster(seed, owners.iter().map(String::as_str).chain(["lamp"]));
        ask(&mut world, "lamp", "set", REGISTER);
        for owner in &owners {
            world.say(&full(owner), &only(&iq("set", SERVICE, CLAIM)));
        }
        // Before the first claim is evaluated, around its commit, and among the losers' answers.
        assert!(world.run(20 * seed as usize), "claims are under way");
        let shard = (world.shard_of(&bare("lamp")) + usize::from(seed % 5 == 4)) % 3;
        kill_leader(&mut world, shard, seed);
        let (told, answers): (Vec<_>, Vec<_>) = world.quiet().into_iter().partition(|(to, _)| *to == full("lamp"));
        let (won, lost): (Vec<_>, Vec<_>) = answers
            .iter()
            .partition(|(_, answer)| answer.attr("type") == Some("result"));
        assert_eq!((told.len(), won.len(), lost.len()), (1, 1, 99), "seed {seed}");
        assert_eq!(payload(&told[0].1).attr("jid"), Some(won[0].0.bare_str()));
        assert_eq!(
            payload(&ask(&mut world, "lamp", "set", REGISTER)).attr("jid"),
            Some(won[0].0.bare_str())
        );
        for (_, answer) in lost {
            assert_eq!(
                payload(answer).children().map(Element::name).collect::<Vec<_>>(),
                ["item-not-found"]
            );
        }
    }
}

#[test]
fn no_decision_is_older_than_the_last_change_that_the_device_was_told() {
    for seed in 0..120 {
        let (mut world, mut random) = (cluster(seed, ["lamp", "owner"]), Seed::new(seed));
        ask(&mut world, "lamp", "set", REGISTER);
        ask(&mut world, "lamp", "get", CAN_READ);
        ask(&mut world, "owner", "set", CLAIM);
        world.quiet();
        let (fatal, shard) = (random.below(12), world.shard_of(&bare("lamp")));
        for round in 0..12 {
            world.say(&full("lamp"), &only(&iq("get", SERVICE, CAN_READ)));
            if round % 3 == 0 {
                // A rule allows the field that is named after its number.
                let partial = format!("<partial><field name='{}'/></partial>", round / 3 + 1);
                world.say(&full("owner"), &only(&rule("canRead", true, &partial)));
            }
            for _ in 0..random.below(16) {
                world.step();
            }
            if round == fatal {
                kill_leader(&mut world, shard, seed);
            }
        }
        let (mut changes, mut decisions) = (0, 0);
        for (_, stanza) in world.quiet().iter().filter(|(to, _)| *to == full("lamp")) {
            if payload(stanza).name() == "clearCache" {
                changes += 1;
                continue;
            }
            let rule: u32 = payload(stanza)
                .children()
                .next()
                .map_or(0, |field| field.attr("name").unwrap().parse().unwrap());
            assert!(rule >= changes, "seed {seed}: rule {rule} after {changes} changes");
            decisions += 1;
        }
        assert_eq!((changes, decisions), (4, 12), "seed {seed}");
    }
}

#[test]
fn a_decision_waits_until_its_rule_is_durable() {
    let mut broker = lone(|_| {});
    let [lamp, owner, _] = household(&mut broker);
    broker.say(lamp, &iq("get", SERVICE, CAN_READ));
    broker.forget_heard();
    broker.hold_commits();
    assert_eq!(broker.say(owner, &rule("canRead", true, "")), "");
    assert_eq!(broker.say(lamp, &iq("get", SERVICE, CAN_READ)), "");
    while broker.commit(1) > 0 {}
    has(&broker.heard(lamp), "result='true'");
}
