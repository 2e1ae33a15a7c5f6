//! Erasures: Ann is erased, and all that is hers or about her has the word `secret`.

use super::consuming::{QUEUE, connect_with, world_with};
use super::*;
use crate::mqtt::rules::insist;
use crate::mqtt::standing::browse;
use crate::mqtt::{desk, message, restore, retained};
use crate::xmpp::rooms::fault;
use heronry_broker::browse::{Browse, PageOf};
use heronry_broker::erasure::{Erasing, Erasure, Step};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Connect, Property, Reason};

fn of_ann(step: Step, topics: &[&str]) -> Erasing {
    Erasing {
        erasure: Erasure {
            account: "ann@example.org".to_owned(),
            topics: topics.iter().map(|&filter| filter.to_owned()).collect(),
            at: 7,
            ..Erasure::default()
        },
        step: step.into(),
        ..Erasing::default()
    }
}

/// As the admin port does it. `before` precedes each request that erases rows.
pub(crate) fn erase(world: &mut World, topics: &[&str], before: impl FnMut(&mut World)) {
    browse(world, 0, Browse::Erase(of_ann(Step::Note, topics)));
    let home = world.shard_of(&desk("ann").bare());
    insist(world, home, &Administer::Delete(desk("ann").bare()));
    take_steps(world, |step| of_ann(step, topics), before);
}

fn take_steps(world: &mut World, request: impl Fn(Step) -> Erasing, mut before: impl FnMut(&mut World)) {
    for &step in Step::ROUNDS.into_iter().flatten() {
        for shard in 0..world.disks().count() {
            let mut request = request(step);
            loop {
                if step == Step::Await {
                    world.sleep(1);
                }
                let found = browse(world, shard, Browse::Erase(request.clone()));
                if !found.replies.is_empty() {
                    before(world);
                    browse(
                        world,
                        shard,
                        Browse::Erase(Erasing {
                            keys: found.replies,
                            ..request.clone()
                        }),
                    );
                }
                let Some(next) = found.next else { break };
                request.from = next;
            }
        }
    }
}

/// The tables with a row that has a word.
fn tables_with(world: &World, word: &str) -> Vec<Table> {
    let has_it = |bytes: &[u8]| bytes.windows(word.len()).any(|it| it == word.as_bytes());
    let rows = Vec::from_iter(
        world
            .disks()
            .flat_map(|disk| disk.rows())
            .filter(|(key, row)| has_it(key) || has_it(row)),
    );
    let is_among = |table: &Table| rows.iter().any(|(key, _)| Table::of_key(key) == Some(*table));
    Table::ALL.iter().copied().filter(is_among).collect()
}

#[test]
fn the_erasure_of_a_former_account_leaves_what_the_next_of_its_name_has_published() {
    let mut world = world_with(Topology::Apart, 1, |_| ());
    let ann = world.client("ann/c");
    world.publish(ann, retained("t/former", "secret"));
    world.sleep(5);
    let times = world.disks().flat_map(|disk| disk.rows());
    let times = times.filter(|(key, _)| Table::of_key(key) == Some(Table::StreamRecord));
    let last = times
        .map(|(key, _)| u64::from_be_bytes(*key.last_chunk().unwrap()))
        .max();
    world.publish(ann, retained("t/next", "stays"));
    let bounded = |step| {
        let mut request = of_ann(step, &[]);
        request.erasure.before = last.map(|at| at + 1_000_000);
        request
    };
    take_steps(&mut world, bounded, |_| ());
    assert_eq!(world.recorded("s"), ["t/next stays"]);
    let reader = world.subscriber("dan/c", "t/#", 1);
    assert_eq!(world.got(reader), ["t/next stays"]);
}

#[test]
fn no_row_has_anything_of_an_erased_account_also_when_leaders_fail_or_after_a_split() {
    for seed in 0..6 {
        let (mut world, mut draw) = (
            world_with(Topology::Apart, seed, |it| it.tries_max = 1),
            Seed::new(seed),
        );
        for (name, filter) in [
            ("dead", "dead-letters/#"),
            ("events", "$events/#"),
            ("plant", "spBv1.0/#"),
        ] {
            world.put_stream(stream(name, filter));
        }
        let [ann, bob] = ["ann/c", "bob/c"].map(|name| world.client(name));
        let member = world.manual_member("cy/m", Connect::default());
        for (client, publish) in [
            (ann, message("$things/register", r#"{"tags": {"KEY": "k"}}"#, 1)),
            (ann, message("$things/report", r#"{"Street": "secret"}"#, 1)),
            (ann, retained("t/secret", "secret")),
            (ann, retained("t/both", "secret")),
            (bob, retained("t/both", "stays")),
            (ann, message("t/both", "secret", 0)),
            (ann, message("spBv1.0/g/NBIRTH/e", "secret", 1)),
        ] {
            world.publish(client, publish);
        }
        let topics = &["t/about/#", "spBv1.0/about/#"][..seed as usize % 2 * 2];
        if !topics.is_empty() {
            world.publish(bob, retained("t/about/secret", "secret"));
            world.publish(bob, message("spBv1.0/about/NBIRTH/e", "secret", 1));
        }
        world.answer_all(member, Reason::UNSPECIFIED_ERROR);
        let away = world.subscriber("ann/away", "secret/filter", 1);
        world.leave_silently(away);
        world.sleep(40);
        let before = tables_with(&world, "secret");
        for table in [
            Table::MqttFilter,
            Table::ThingTwin,
            Table::MqttRetained,
            Table::PubsubItem,
            Table::StreamRecord,
            Table::StreamBirth,
        ] {
            assert!(before.contains(&table), "{before:?}");
        }
        if seed == 2 {
            world.split(6);
        }
        erase(&mut world, topics, |world| {
            if seed > 2 {
                let at = world.steps() + draw.below(3);
                world.expect_fault(at, fault(&mut draw));
            }
        });
        for shard in 0..world.disks().count() {
            // Reading stores the last value with QoS 0.
            let entity = "pubsub.example.org/t/both".to_owned();
            browse(
                &mut world,
                shard,
                Browse::Items(PageOf {
                    entity,
                    ..PageOf::default()
                }),
            );
        }
        let mut left = tables_with(&world, "secret");
        // Notes for repeated requests name their topic. Nodes rewrite their files when those have expired.
        left.retain(|table| ![Table::Executed, Table::Deadline].contains(table));
        assert_eq!(left, [], "seed {seed}");
        world.sleep(610);
        assert_eq!(tables_with(&world, "secret"), [], "seed {seed}");
        assert_eq!(tables_with(&world, "ann@"), [Table::Erasure], "seed {seed}");
        assert_eq!(world.recorded("s"), ["t/both stays"]);
        assert_eq!(world.recorded("dead"), ["dead-letters/s/q stays"]);
        assert_eq!(world.rows_in(Table::StreamDeadLetter), 1);
        let reader = world.subscriber("dan/c", "t/#", 1);
        assert_eq!(world.got(reader), ["t/both stays"]);
    }
}

#[test]
fn a_consumer_passes_over_erased_records_and_misses_none() {
    let mut world = world_with(Topology::Apart, 1, |_| {});
    let [ann, bob] = ["ann/c", "bob/c"].map(|name| world.client(name));
    for _ in 0..1100 {
        world.publish(ann, message("t", "secret", 1));
    }
    let slow = world.manual_member("cy/m", connect_with(Property::ReceiveMaximum(2)));
    world.sleep(2);
    assert_ne!(world.got(slow).len(), 0);
    world.publish(bob, message("t", "stays", 1));
    erase(&mut world, &[], |_| {});
    let member = world.subscriber("dan/m", QUEUE, 1);
    world.leave_silently(slow);
    world.sleep(40);
    assert_eq!(world.got(member), ["t stays"]);
    assert_eq!(world.consumed(|it| it.lag + it.missed + it.dead_letters), 0);
}

#[test]
fn an_erasure_is_listed_after_a_restore_and_can_be_repeated_on_an_earlier_backup() {
    let mut world = world_with(Topology::Apart, 1, |_| {});
    let ann = world.client("ann/c");
    world.publish(ann, retained("t", "secret"));
    let mut earlier = restore(&world);
    erase(&mut earlier, &[], |_| {});
    assert_eq!(tables_with(&earlier, "secret"), []);
    let mut later = crate::operations::restored::restore(&crate::operations::restored::rows(&earlier));
    let listed = browse(&mut later, 0, Browse::Erase(of_ann(Step::List, &[]))).replies;
    assert_eq!(
        listed,
        [prost::Message::encode_to_vec(&of_ann(Step::Note, &[]).erasure)]
    );
    assert_eq!(later.recorded("s").len(), 0);
}
