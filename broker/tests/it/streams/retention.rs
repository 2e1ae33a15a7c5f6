//! Retention by age and by size, and streams that refuse.

use super::catalog::{agreed_catalog, sink_of};
use super::*;
use crate::mqtt::{NOTHING, USERS, desk, message, world, world_of};
use heronry_broker::devices::Cause;
use heronry_broker::link::streams::{Commit, WhenFull};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Topology};
use heronry_mqtt::Reason;

/// The bound of the streams here: about a hundred of their records.
const MAX_BYTES: u64 = 100_000;

fn bounded(when_full: WhenFull) -> Stream {
    Stream {
        max_bytes: MAX_BYTES,
        when_full: when_full.into(),
        ..stream("s", "t/#")
    }
}

/// A client in each shard.
fn clients(world: &mut World) -> [usize; 3] {
    [0, 1, 2].map(|shard| {
        let user = USERS.iter().find(|user| world.shard_of(&desk(user).bare()) == shard);
        world.client(&format!("{}/c", user.unwrap()))
    })
}

/// Publishes a number in a record of about 1 000 bytes, a quarter of a second after the last, and returns the answer.
fn publish(world: &mut World, client: usize, number: usize) -> Reason {
    world.pass(std::time::Duration::from_millis(250));
    world.publish(client, message("t", &format!("{number:<930}"), 1));
    world.reason(client)
}

fn numbers(world: &mut World) -> Vec<usize> {
    let number = |text: &String| text[2..].parse::<usize>().unwrap();
    world.recorded("s").iter().map(number).collect()
}

/// The bytes of the stream, which are those of its rows.
fn bytes(world: &mut World) -> u64 {
    world.drain();
    let rows = world.disks().flat_map(|disk| disk.rows());
    let rows = rows.filter(|(key, _)| Table::of_key(key) == Some(Table::StreamRecord));
    let on_disks = rows.map(|(key, row)| (key.len() + row.len()) as u64).sum();
    assert_eq!(
        world.part_figures("s").iter().map(|part| part.bytes).sum::<u64>(),
        on_disks
    );
    on_disks
}

fn all_leaders_fail(world: &mut World) {
    for shard in 0..3 {
        world.fault(Fault::Leader {
            shard,
            keep_messages: true,
            keep_batches: true,
        });
    }
    world.calm();
}

#[test]
fn records_expire_without_further_traffic_and_then_nothing_is_written() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        max_age: 20,
        ..stream("s", "t/#")
    });
    let [client, ..] = clients(&mut world);
    publish(&mut world, client, 0);
    world.sleep(10);
    publish(&mut world, client, 1);
    world.sleep(9);
    assert_eq!(numbers(&mut world), [0, 1]);
    world.sleep(3);
    assert_eq!(numbers(&mut world), [1]);
    all_leaders_fail(&mut world);
    world.sleep(10);
    assert_eq!((world.recorded("s"), bytes(&mut world)), (Vec::<String>::new(), 0));
    // Notes about frames end after ten minutes.
    (0..3).for_each(|_| world.sleep(600));
    let batches = world.batches;
    (0..10).for_each(|_| world.sleep(30));
    assert_eq!(world.batches, batches);

    all_leaders_fail(&mut world);
    let client = world.client("ann/later");
    publish(&mut world, client, 2);
    let figures = world.part_figures("s");
    assert_eq!(figures.iter().map(|part| part.appended).sum::<u64>(), 3);
    assert_eq!(numbers(&mut world), [2]);
}

#[test]
fn one_publisher_fills_the_whole_stream_and_the_oldest_records_of_all_parts_go() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(bounded(WhenFull::DropOldest));
    let [first, second, third] = clients(&mut world);
    for number in 0..95 {
        publish(&mut world, first, number);
    }
    assert_eq!(numbers(&mut world).len(), 95);
    all_leaders_fail(&mut world);
    for number in 95..230 {
        assert_eq!(
            publish(&mut world, [second, third][number % 2], number),
            Reason::SUCCESS
        );
        if number == 160 {
            world.calm();
            let left = numbers(&mut world);
            assert_eq!(left, Vec::from_iter(left[0]..=160));
        }
    }
    world.calm();
    let left = numbers(&mut world);
    assert!(left[0] > 120 && left.ends_with(&Vec::from_iter(150..230)), "{left:?}");
    assert!((MAX_BYTES * 5 / 6..=MAX_BYTES).contains(&bytes(&mut world)));
}

#[test]
fn a_lower_bound_holds_at_once_however_the_records_are_spread() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "t/#"));
    let [client, ..] = clients(&mut world);
    for number in 0..200 {
        if number < 20 {
            world.sleep(3600);
        }
        publish(&mut world, client, number);
    }
    world.put_stream(bounded(WhenFull::DropOldest));
    world.calm();
    assert!((MAX_BYTES * 3 / 4..=MAX_BYTES).contains(&bytes(&mut world)));
    assert_eq!(numbers(&mut world).last(), Some(&199));
}

#[test]
fn a_full_stream_refuses_in_every_shard_and_protocol_and_drops_nothing() {
    let mut world = world();
    world.put_stream(bounded(WhenFull::Refuse));
    let clients = clients(&mut world);
    let is_taken = |number: &usize| publish(&mut world, clients[number % 3], *number) == Reason::SUCCESS;
    let taken = (0..200).take_while(is_taken).count();
    assert!((MAX_BYTES..MAX_BYTES + 4000).contains(&bytes(&mut world)));

    all_leaders_fail(&mut world);
    let subscriber = world.subscriber("bob/live", "t/#", 1);
    for (client, qos) in clients.into_iter().zip([1, 2, 1]) {
        world.publish(client, message("t", "refused", qos));
        assert_eq!(world.reason(client), Reason::QUOTA_EXCEEDED);
    }
    let full = "a stream that records this topic is full";
    let incident = world.incidents.last().unwrap();
    assert_eq!((incident.cause, &*incident.detail), (Cause::Quota, full));
    let answer = world.pubsub("ann", "set", "<publish node='t'><item><a xmlns='b'/></item></publish>");
    assert!(
        answer.contains("resource-constraint") && answer.contains(full),
        "{answer}"
    );
    assert_eq!(world.got(subscriber), NOTHING);
    world.publish(clients[0], message("t", "passes", 0));
    assert_eq!(world.got(subscriber), ["t passes"]);
    world.publish(clients[0], message("other", "", 1));
    assert_eq!(world.reason(clients[0]), Reason::SUCCESS);
    assert_eq!(numbers(&mut world), Vec::from_iter(0..taken));
    assert!(world.part_figures("s").iter().all(|part| part.is_refusing));

    world.put_stream(Stream {
        max_bytes: 2 * MAX_BYTES,
        ..bounded(WhenFull::Refuse)
    });
    assert_eq!(publish(&mut world, clients[1], taken), Reason::SUCCESS);
}

#[test]
fn a_stream_that_refuses_deletes_only_what_all_its_consumers_are_done_with() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(bounded(WhenFull::Refuse));
    for name in ["fast", "slow"] {
        world.try_change(Change::PutSink(sink_of("s", name))).unwrap();
    }
    let [client, other, _] = clients(&mut world);
    let taken = (0..200).take_while(|number| publish(&mut world, client, *number) == Reason::SUCCESS);
    let (taken, records) = (taken.count(), world.records("s"));
    for (consumer, done) in agreed_catalog(&mut world).consumers.iter().zip([50, 10]) {
        assert_eq!(numbers(&mut world), Vec::from_iter(0..taken));
        assert_eq!(publish(&mut world, other, taken), Reason::QUOTA_EXCEEDED);
        let commit = Commit {
            consumer: consumer.into(),
            id: consumer.id,
            through: records[done - 1].at,
            skipped: 3,
            ..Commit::default()
        };
        // A retry changes nothing.
        for _ in 0..2 {
            assert_eq!(world.ask_streams(0, What::Commit(commit.clone())).refusal, None);
        }
        world.calm();
    }
    assert_eq!(world.consumed(|it| it.skipped), 3);
    assert_eq!(publish(&mut world, other, taken), Reason::SUCCESS);
    assert_eq!(numbers(&mut world), Vec::from_iter(10..=taken));
}
