//! Backups: records, their ids and the positions of sinks are restored into any number of shards.

use super::catalog::{agreed_catalog, sink_of};
use super::*;
use crate::mqtt::{USERS, message, world_of};
use crate::operations::restored;
use heronry_broker::link::streams::{Commit, Rejected};
use heronry_broker::tables::Table;
use heronry_broker::testkit::Topology;

fn dead_letters(world: &mut World) -> Vec<Record> {
    world.read_all(&Read {
        stream: "s".to_owned(),
        dead_letters: Some(String::new()),
        ..Read::default()
    })
}

/// The number, the records, the bytes and the sink's position of each part that has records.
fn figures(world: &mut World) -> Vec<(u32, u64, u64, u64)> {
    let parts = world.part_figures("s").into_iter().filter(|part| part.records > 0);
    let mut figures = Vec::from_iter(parts.map(|it| (it.part, it.appended, it.bytes, it.consumers[0].position)));
    figures.sort_unstable();
    figures
}

#[test]
fn ids_and_positions_stay_in_fewer_and_in_more_shards() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(Stream {
        max_age: 100,
        ..stream("s", "t/#")
    });
    world.try_change(Change::PutSink(sink_of("s", "k"))).unwrap();
    let clients = USERS.map(|user| world.client(&format!("{user}/c")));
    for (payload, seconds) in [("expired", 200), ("kept", 1)] {
        for client in clients {
            world.publish(client, message("t", payload, 1));
        }
        world.sleep(seconds);
    }
    let (records, sink) = (world.records("s"), agreed_catalog(&mut world).consumers.remove(0));
    assert_eq!(records.len(), USERS.len());
    let last = records.iter().max_by_key(|record| record.part).unwrap();
    let commit = Commit {
        consumer: (&sink).into(),
        id: sink.id,
        part: last.part,
        through: last.at,
        skipped: 0,
        rejected: vec![Rejected {
            at: last.at,
            reason: "it does not fit".to_owned(),
        }],
    };
    assert_eq!(
        world.ask_streams(last.part as usize, What::Commit(commit)).refusal,
        None
    );
    let (dead, before) = (dead_letters(&mut world), figures(&mut world));
    assert_eq!(dead[0].dead_letter.as_ref().unwrap().original_at, last.at);
    let backup = restored::rows(&world);

    for shards in [1, 2, 3, 5] {
        let mut empty = World::of_shards(Topology::Apart, 1, Vec::new(), shards);
        empty.put_stream(stream("s", "made/before/the/restore"));
        let mut world = restored::restore_into(empty, &backup);
        assert_eq!(world.records("s"), records, "{shards} shards");
        assert_eq!(
            (dead_letters(&mut world), figures(&mut world)),
            (dead.clone(), before.clone())
        );
        let catalog = agreed_catalog(&mut world);
        assert_eq!(
            (catalog.streams[0].parts, &catalog.consumers[0]),
            (u32::from(shards.max(3)), &sink)
        );

        for user in USERS {
            let client = world.client(&format!("{user}/c"));
            world.publish(client, message("t", "new", 1));
        }
        let all = world.records("s");
        assert_eq!(all.len(), 2 * USERS.len());
        for new in all.iter().filter(|record| text(record) == "t new") {
            assert!(records.iter().all(|old| old.part != new.part || old.at < new.at));
        }
        (0..2).for_each(|_| world.sleep(400));
        assert_eq!(
            [Table::StreamRecord, Table::StreamDeadLetter].map(|table| world.rows_in(table)),
            [0, 0]
        );
    }
}
