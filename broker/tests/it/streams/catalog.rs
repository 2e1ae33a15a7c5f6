//! The catalog: what is refused and in which words, and that all shards have the same whatever fails.

use super::*;
use crate::mqtt::faults::{leader_fails, take_steps};
use crate::mqtt::rules::insist;
use crate::mqtt::{desk, message, world, world_of};
use heronry_broker::link::streams::{Catalog, Consumer, ConsumerName, Position, RefusalKind, Seek, Sink, Start};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Seed, Topology};

pub(super) fn consumer_of(stream: &str, name: &str) -> Consumer {
    Consumer {
        stream: stream.to_owned(),
        name: name.to_owned(),
        ..Consumer::default()
    }
}

pub(super) fn sink_of(stream: &str, name: &str) -> Sink {
    Sink {
        stream: stream.to_owned(),
        name: name.to_owned(),
        settings: "{}".to_owned(),
        ..Sink::default()
    }
}

/// The catalog, which all shards agree on.
#[track_caller]
pub(super) fn agreed_catalog(world: &mut World) -> Catalog {
    let shards = 0..world.disks().count();
    let mut copies = Vec::from_iter(shards.map(|shard| world.ask_streams(shard, What::Catalog(())).catalogs));
    copies.dedup();
    assert_eq!(copies.len(), 1, "{copies:?}");
    copies.remove(0).pop().unwrap_or_default()
}

#[track_caller]
fn assert_refused(world: &mut World, changing: impl Into<Changing>, kind: RefusalKind, words: &str) {
    let before = agreed_catalog(world);
    let refusal = world.try_change(changing).unwrap_err();
    assert!(
        refusal.kind() == kind && refusal.sentence.contains(words),
        "{refusal:?}"
    );
    assert_eq!(agreed_catalog(world), before);
}

#[test]
fn a_wrong_name_or_setting_is_refused_in_a_sentence() {
    let world = &mut world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "t/#"));
    let long = "x".repeat(100_000);
    for name in ["", "a/b", "a b", "#", "..", "-f", "größe", "a\nb", &long] {
        let change = Change::PutStream(stream(name, "#"));
        assert_refused(world, change, RefusalKind::Invalid, "is no name for a stream");
    }
    for filter in ["", "a/#/b", "a+", "$share/g/a", "$xmpp/#", "a\0b", &long] {
        let change = Change::PutStream(stream("s", filter));
        assert_refused(world, change, RefusalKind::Invalid, "is no topic filter");
    }
    type Case = (fn(&mut Consumer), &'static str);
    let wrong: [Case; 5] = [
        (|it| it.name = "a/b".into(), "is no name for a consumer"),
        (|it| it.account = "example.org".into(), "is no address of an account"),
        (|it| it.ack_timeout = 1, "between 100 ms and 24 hours"),
        (
            |it| it.dead_letter_topic = "dead/#".into(),
            "is no topic for dead letters",
        ),
        (|it| it.topics = vec!["#/a".into()], "is no topic filter"),
    ];
    for (spoil, words) in wrong {
        let mut consumer = consumer_of("s", "c");
        spoil(&mut consumer);
        assert_refused(world, Change::PutConsumer(consumer), RefusalKind::Invalid, words);
    }
    let refusal = world
        .try_change(Change::RemoveStream(format!("a\n{long}")))
        .unwrap_err();
    assert!(refusal.sentence.len() < 100 && !refusal.sentence.contains('\n'));
}

#[test]
fn each_limit_is_named_when_it_is_reached() {
    let world = &mut world_of(Topology::Apart, 1);
    world.configure(|config| {
        let limits = &mut config.limits.streams;
        (limits.streams_max, limits.consumers_max, limits.sinks_max) = (1, 1, 1);
        (limits.filters_max, limits.sink_bytes_max) = (1, 2);
    });
    world.put_stream(stream("s", "t/#"));
    world.try_change(Change::PutSink(sink_of("s", "k"))).unwrap();
    world.try_change(Change::PutConsumer(consumer_of("s", "c"))).unwrap();
    let (topics, settings) = (vec!["a".into(), "b".into()], "{ }".into());
    let (filtering, large) = (stream("s", "#"), sink_of("s", "k"));
    for (change, key) in [
        (Change::PutStream(stream("other", "#")), "streams_max"),
        (Change::PutConsumer(consumer_of("s", "other")), "consumers_max"),
        (Change::PutSink(sink_of("s", "other")), "sinks_max"),
        (Change::PutStream(Stream { topics, ..filtering }), "filters_max"),
        (Change::PutSink(Sink { settings, ..large }), "sink_bytes_max"),
    ] {
        assert_refused(world, change, RefusalKind::Limit, &format!("`limits.streams.{key}`"));
    }
    // What exists can still be changed.
    world.put_stream(stream("s", "#"));
}

#[test]
fn a_repeat_changes_nothing_and_a_change_keeps_records_and_positions() {
    let world = &mut world();
    let new = |change: Change| Changing {
        is_new: true,
        ..change.into()
    };
    let puts = [
        Change::PutStream(stream("s", "t/#")),
        Change::PutConsumer(consumer_of("s", "c")),
        Change::PutSink(sink_of("s", "k")),
    ];
    let [first, repeated] = [0, 1].map(|_| {
        for change in puts.clone() {
            world.try_change(new(change)).unwrap();
        }
        agreed_catalog(world)
    });
    assert_eq!(first, repeated);
    let client = world.client("ann/c");
    world.publish(client, message("t/1", "before", 1));

    let other = Change::PutStream(stream("s", "u/#"));
    assert_refused(world, new(other.clone()), RefusalKind::Conflict, "other settings");
    world.try_change(other).unwrap();
    world.publish(client, message("t/1", "after", 1));
    world.publish(client, message("u/1", "after", 1));
    assert_eq!(world.recorded("s"), ["t/1 before", "u/1 after"]);

    let to = Start {
        is_end: false,
        position: Position::before(7),
    };
    let changed = Consumer {
        tries_max: 3,
        start: to.clone(),
        ..consumer_of("s", "c")
    };
    world.try_change(Change::PutConsumer(changed)).unwrap();
    let kept = Consumer {
        tries_max: 3,
        ..first.consumers[0].clone()
    };
    assert_eq!(agreed_catalog(world).consumers[0], kept);
    let consumer = ConsumerName::from(&kept);
    world.try_change(Change::Seek(Seek { consumer, to })).unwrap();
    let moved = agreed_catalog(world).consumers.remove(0);
    assert!(moved.id > kept.id && moved.start.position.at == 6 && moved.tries_max == 3);
}

#[test]
fn a_sink_holds_its_stream_and_its_name() {
    let world = &mut world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "#"));
    world.put_stream(stream("other", "#"));
    world.try_change(Change::PutSink(sink_of("s", "k"))).unwrap();
    let its_consumer = consumer_of("s", "k");
    for (change, words) in [
        (Change::RemoveStream("s".into()), "has the sink `k`"),
        (Change::RemoveConsumer((&its_consumer).into()), "`k` is a sink"),
        (Change::PutConsumer(its_consumer.clone()), "`k` is a sink"),
        (Change::PutSink(sink_of("other", "k")), "reads the stream `s`"),
    ] {
        assert_refused(world, change, RefusalKind::Conflict, words);
    }
    world.try_change(Change::RemoveSink("k".into())).unwrap();
    assert_eq!(agreed_catalog(world).consumers, []);
    assert_refused(
        world,
        Change::RemoveSink("k".into()),
        RefusalKind::NotFound,
        "no sink `k`",
    );
}

#[test]
fn a_removed_stream_leaves_no_row_and_its_successor_inherits_nothing() {
    let world = &mut world();
    world.put_stream(stream("s", "#"));
    world.try_change(Change::PutConsumer(consumer_of("s", "c"))).unwrap();
    for user in ["ann/c", "bob/c", "cy/c"] {
        let client = world.client(user);
        world.publish(client, message("t", "old", 1));
    }
    world.try_change(Change::RemoveStream("s".into())).unwrap();
    let tables = [Table::StreamCatalog, Table::StreamRecord];
    assert_eq!(tables.map(|table| world.rows_in(table)), [0, 0]);
    world.put_stream(stream("s", "#"));
    assert_eq!((world.records("s"), agreed_catalog(world).consumers), (vec![], vec![]));
}

#[test]
fn a_removed_account_loses_its_consumers_and_its_records_stay() {
    let world = &mut world();
    world.put_stream(stream("s", "#"));
    for (name, account) in [
        ("a", "ann@example.org"),
        ("b", "Bob@example.org"),
        ("c", "bob@example.org"),
    ] {
        let consumer = Consumer {
            account: account.into(),
            ..consumer_of("s", name)
        };
        world.try_change(Change::PutConsumer(consumer)).unwrap();
    }
    let (client, bob) = (world.client("bob/c"), desk("bob").bare());
    world.publish(client, message("t", "stays", 1));
    let shard = world.shard_of(&bob);
    assert_eq!(insist(world, shard, &Administer::Delete(bob)), Administered::Done);
    world.calm();
    let left = agreed_catalog(world).consumers;
    assert_eq!(Vec::from_iter(left.into_iter().map(|consumer| consumer.name)), ["a"]);
    assert_eq!(world.recorded("s"), ["t stays"]);
}

#[test]
fn all_shards_have_a_change_when_it_is_answered_whichever_leader_fails() {
    for seed in 0..15 {
        let (world, mut draw) = (&mut world_of(Topology::Apart, seed), Seed::new(seed));
        for count in 1..=3 {
            let change = Change::PutStream(stream(&format!("s{count}"), "#"));
            world.administer(0, request(What::Change(Box::new(change.clone().into()))));
            take_steps(world, &mut draw, 20);
            leader_fails(world, &mut draw);
            world.calm();
            world.try_change(change).unwrap();
            assert_eq!(world.rows_in(Table::StreamCatalog), 3 * count, "seed {seed}");
            assert_eq!(agreed_catalog(world).streams.len(), count, "seed {seed}");
        }
    }
}

#[test]
fn there_are_no_streams_below_their_feature_level() {
    let mut world = world_of(Topology::Apart, 1);
    world.set_level(heronry_broker::levels::STREAMS - 1);
    let change = Change::PutStream(stream("s", "#"));
    world.administer(0, request(What::Change(Box::new(change.into()))));
    world.drain();
    assert_eq!(world.administered.pop(), Some(Administered::Unavailable));
    assert_eq!(world.rows_in(Table::StreamCatalog), 0);
}
