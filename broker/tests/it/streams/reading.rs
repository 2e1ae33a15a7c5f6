//! Reading a part: pages, filters, waits, and that nothing is read before it is committed.

use super::*;
use crate::mqtt::{desk, message, world_of};
use heronry_broker::link::streams::{Page, RefusalKind};
use heronry_broker::testkit::{Topology, probe};

/// A world with the stream `s`, a client, and the read of that client's part.
fn with_reader() -> (World, usize, Read) {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "#"));
    let client = world.client("ann/c");
    let read = Read {
        stream: "s".to_owned(),
        part: world.shard_of(&desk("ann").bare()) as u32,
        ..Read::default()
    };
    (world, client, read)
}

fn page(world: &mut World, read: &Read) -> Page {
    let answer = world.ask_streams(read.part as usize, What::Read(read.clone()));
    answer.page.unwrap()
}

fn begin(world: &mut World, read: &Read) {
    world.administered.clear();
    world.administer(read.part as usize, request(What::Read(read.clone())));
    world.drain();
}

fn answered(world: &mut World) -> Option<Answer> {
    match world.administered.pop()? {
        Administered::Streams(answer) => Some(*answer),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pages_follow_each_other_and_end_at_their_limit_or_their_size() {
    let (mut world, client, mut read) = with_reader();
    for number in 0..40 {
        world.publish(client, message(&format!("t/{}", number % 4), &number.to_string(), 0));
    }
    let all = world.records("s");
    read.limit = 7;
    assert_eq!(page(&mut world, &read).records, all[..7]);
    assert_eq!(world.read_all(&read), all);
    (read.after, read.topics) = (all[30].at, vec!["+/1".into(), "t/2".into()]);
    let found = Vec::from_iter(world.read_all(&read).iter().map(text));
    assert_eq!(found, ["t/1 33", "t/2 34", "t/1 37", "t/2 38"]);

    (read.after, read.topics, read.limit) = (u64::MAX, Vec::new(), 0);
    let end = page(&mut world, &read);
    assert_eq!((end.records.len(), end.through, end.has_more), (0, all[39].at, false));
    (0..12).for_each(|_| world.publish(client, message("large", &"x".repeat(100_000), 0)));
    read.after = end.through;
    let first = page(&mut world, &read);
    assert_eq!((first.records.len(), first.has_more), (11, true));
}

#[test]
fn a_read_waits_for_a_record_that_it_wants_or_for_its_time() {
    let (mut world, client, mut read) = with_reader();
    (read.wait, read.topics) = (u32::MAX, vec!["wanted".into()]);
    begin(&mut world, &read);
    world.publish(client, message("other", "", 1));
    assert_eq!(answered(&mut world), None);
    // No tick is needed for it.
    world.publish(client, message("wanted", "now", 1));
    let found = answered(&mut world).unwrap().page.unwrap();
    assert_eq!(Vec::from_iter(found.records.iter().map(text)), ["wanted now"]);

    read.after = found.through;
    begin(&mut world, &read);
    world.sleep(heronry_broker::streams::WAIT_MAX.as_secs() - 1);
    assert_eq!(answered(&mut world), None);
    world.sleep(1);
    let empty = answered(&mut world).unwrap().page.unwrap();
    assert_eq!((empty.records.len(), empty.through), (0, found.through));

    // Records that are passed over count as a sink's lag until it learns of them.
    begin(&mut world, &read);
    world.publish(client, message("other", "", 1));
    world.sleep(1);
    assert!(answered(&mut world).unwrap().page.unwrap().through > found.through);
}

#[test]
fn waiting_reads_are_bounded_and_end_with_their_stream() {
    let (mut world, _, mut read) = with_reader();
    world.configure(|config| config.limits.streams.waiting_reads_max = 1);
    read.wait = 10_000;
    let kind = |world: &mut World| answered(world).map(|answer| answer.refusal.unwrap().kind());
    for expected in [None, Some(RefusalKind::Limit)] {
        begin(&mut world, &read);
        assert_eq!(kind(&mut world), expected);
    }
    world.administer(
        0,
        request(What::Change(Box::new(Change::RemoveStream("s".into()).into()))),
    );
    world.drain();
    let is_refusal = |it: &Administered| matches!(it, Administered::Streams(answer) if answer.refusal.is_some());
    world.administered.retain(is_refusal);
    assert_eq!(kind(&mut world), Some(RefusalKind::NotFound));
}

#[test]
fn a_record_is_not_read_before_it_is_committed() {
    let (mut world, client, read) = with_reader();
    world.send_publish(client, message("t", "", 1));
    let is_appended = |world: &World| {
        let shard = world.each_shard().nth(read.part as usize).unwrap();
        probe::appended_records(shard, DOMAIN, "s").unwrap().contains(&1)
    };
    assert!(world.until(8, is_appended));
    world.administered.clear();
    world.administer(read.part as usize, request(What::Read(read.clone())));
    assert_eq!(answered(&mut world).unwrap().page, Some(Page::default()));
}
