//! Leases of sinks: one runner at a time, whatever happens to runners and to the first shard.

use super::stream;
use crate::mqtt::{NOTHING, world_of};
use crate::world::World;
use heronry_broker::link::streams::{
    Change, ConsumerName, LEASE, Lease, Note, RefusalKind, Renewal, Seek, Sink, SinkControl, SinkState, Start, What,
};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Topology};

fn add_sink(world: &mut World, name: &str) {
    let sink = Sink {
        name: name.to_owned(),
        stream: "all".to_owned(),
        ..Sink::default()
    };
    world.try_change(Change::PutSink(sink)).unwrap();
}

fn with_sinks(names: &[&str]) -> World {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("all", "#"));
    names.iter().for_each(|name| add_sink(&mut world, name));
    world
}

fn renew(world: &mut World, runner: u64, running: Vec<SinkState>, is_leaving: bool) -> Vec<Lease> {
    let renewal = Renewal {
        runner,
        name: format!("runner {runner}"),
        running,
        is_leaving,
        level: heronry_broker::levels::HIGHEST,
    };
    world.ask_streams(0, What::Renew(renewal)).leases
}

fn sinks_of(world: &mut World, runner: u64) -> Vec<String> {
    let leases = renew(world, runner, Vec::new(), false);
    leases.into_iter().map(|lease| lease.name).collect()
}

fn note(world: &mut World, runner: u64, text: Option<&str>) -> Result<String, RefusalKind> {
    let (sink, text) = ("a".to_owned(), text.map(str::to_owned));
    let answer = world.ask_streams(0, What::Note(Note { sink, runner, text }));
    answer.refusal.map_or(Ok(answer.note), |refusal| Err(refusal.kind()))
}

#[test]
fn a_sink_goes_to_another_runner_when_its_own_is_silent_or_leaves() {
    let mut world = with_sinks(&["a"]);
    assert_eq!(sinks_of(&mut world, 1), ["a"]);
    note(&mut world, 1, Some("plan")).unwrap();
    world.sleep(LEASE.as_secs() - 1);
    assert_eq!(sinks_of(&mut world, 2), NOTHING);
    world.sleep(2);
    assert_eq!(world.ask_streams(0, What::Sinks(())).sinks, []);
    assert_eq!(sinks_of(&mut world, 2), ["a"]);
    assert_eq!(sinks_of(&mut world, 1), NOTHING);
    assert_eq!(note(&mut world, 1, Some("late")), Err(RefusalKind::Conflict));
    assert_eq!(note(&mut world, 2, None).unwrap(), "plan");

    assert_eq!(renew(&mut world, 2, Vec::new(), true), []);
    assert_eq!(sinks_of(&mut world, 1), ["a"]);
}

#[test]
fn a_new_leader_keeps_the_lease() {
    let mut world = with_sinks(&["a"]);
    assert_eq!(sinks_of(&mut world, 1), ["a"]);
    world.fault(Fault::Leader {
        shard: 0,
        keep_messages: false,
        keep_batches: false,
    });
    assert_eq!(sinks_of(&mut world, 2), NOTHING);
    assert_eq!(sinks_of(&mut world, 1), ["a"]);
}

#[test]
fn runners_share_the_sinks() {
    let mut world = with_sinks(&["a", "b", "c"]);
    assert_eq!(sinks_of(&mut world, 1).len(), 3);
    assert_eq!([2, 3].map(|runner| sinks_of(&mut world, runner).len()), [0, 0]);
    renew(&mut world, 1, Vec::new(), true);
    assert_eq!([2, 3].map(|runner| sinks_of(&mut world, runner).len()), [1, 2]);
}

#[test]
fn a_runner_reports_problems_and_hears_of_a_seek_and_a_removal() {
    let mut world = with_sinks(&["a"]);
    let lease = renew(&mut world, 1, Vec::new(), false).remove(0);
    let state = SinkState {
        domain: lease.domain,
        name: lease.name,
        revision: lease.revision,
        runner: "runner 1".to_owned(),
        problem: "it is down".to_owned(),
        since: 7,
    };
    assert_eq!(renew(&mut world, 1, vec![state.clone()], false)[0].definition, None);
    assert_eq!(
        world.ask_streams(0, What::Sinks(())).sinks,
        std::slice::from_ref(&state)
    );

    let (stream, name, to) = ("all".to_owned(), "a".to_owned(), Start::default());
    let consumer = ConsumerName { stream, name };
    world.try_change(Change::Seek(Seek { consumer, to })).unwrap();
    let moved = renew(&mut world, 1, vec![state], false).remove(0);
    assert!(moved.definition.unwrap().consumer.id > lease.revision);

    note(&mut world, 1, Some("plan")).unwrap();
    world.try_change(Change::RemoveSink("a".to_owned())).unwrap();
    assert_eq!(sinks_of(&mut world, 1), NOTHING);
    assert_eq!(
        [Table::SinkLease, Table::SinkNote].map(|table| world.rows_in(table)),
        [0, 0]
    );
}

#[test]
fn a_paused_sink_has_no_runner_also_after_it_is_applied_again() {
    let mut world = with_sinks(&["a"]);
    assert_eq!(sinks_of(&mut world, 1), ["a"]);
    for (is_paused, expected) in [(true, &[][..]), (false, &["a"])] {
        let consumer = ConsumerName {
            stream: "all".to_owned(),
            name: "a".to_owned(),
        };
        world
            .try_change(Change::ControlSink(SinkControl {
                consumer,
                is_paused,
                retry: None,
            }))
            .unwrap();
        add_sink(&mut world, "a");
        assert_eq!(sinks_of(&mut world, 1), expected);
        assert_eq!(sinks_of(&mut world, 2), NOTHING);
    }
}
