//! Aggregators while shards lose their leaders at any step.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::world::World;
use heronry_broker::link::address::NodeAddress;
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::rows::of_node;
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_rows::Rows;
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::{CLIENT, Element, Limits};

const SOURCES: usize = 4;

fn owner() -> FullJid {
    FullJid::parse("owner@example.org/desk").unwrap()
}

/// The result of a request to the pubsub service.
fn ask(world: &mut World, type_: &str, request: &str) -> Element {
    let iq = format!(
        "<iq xmlns='{CLIENT}' type='{type_}' id='q' to='pubsub.example.org'><pubsub xmlns='{NS}'>{request}</pubsub></iq>"
    );
    world.say(&owner(), &Element::parse(iq, &Limits::trusted()).unwrap());
    let answer = world.hear(&owner()).expect("an answer");
    assert_eq!(answer.attr("type"), Some("result"), "{request}: {answer:?}");
    answer
}

fn create(world: &mut World, node: &str, fields: &[(&str, &str)]) {
    let field = |(var, value): &(&str, &str)| format!("<field var='{var}'><value>{value}</value></field>");
    let fields: String = fields.iter().map(field).collect();
    ask(
        world,
        "set",
        &format!("<create node='{node}'/><configure><x xmlns='jabber:x:data' type='submit'>{fields}</x></configure>"),
    );
}

/// Each sample is a bit of its own, so the sums say which samples were counted, and how often.
#[test]
fn each_sample_is_in_one_window_of_its_group() {
    let conversation = Conversation::read("owner/desk connects managed").unwrap();
    for number in 0..30 {
        let (world, mut seed) = (
            &mut World::stage(Topology::Apart, number, &conversation),
            Seed::new(number),
        );
        conversation::play(&conversation, world).unwrap();
        create(
            world,
            "sums",
            &[
                ("heronry#aggregate", "sum"),
                ("heronry#aggregate_window", "1"),
                ("heronry#aggregate_by", "floor"),
                ("pubsub#max_items", "100"),
            ],
        );
        create(
            world,
            "meters",
            &[("pubsub#node_type", "collection"), ("pubsub#collection", "sums")],
        );
        for source in 0..SOURCES {
            let (parent, tag) = (["sums", "meters"][source / 2], format!("floor={}", source % 2));
            create(
                world,
                &format!("meter-{source}"),
                &[("pubsub#collection", parent), ("heronry#tags", &tag)],
            );
        }

        let mut expected: BTreeMap<String, u64> = BTreeMap::new();
        for bit in 0..24 {
            if bit % 4 == 0 {
                world.calm();
                let fault = Fault::Leader {
                    shard: seed.below(3),
                    keep_messages: seed.below(2) == 0,
                    keep_batches: seed.below(2) == 0,
                };
                world.expect_fault(world.steps() + seed.below(60), fault);
            }
            let (source, sample) = (seed.below(SOURCES), 1 << bit);
            ask(
                world,
                "set",
                &format!(
                    "<publish node='meter-{source}'><item><watts xmlns='urn:example'>{sample}</watts></item></publish>"
                ),
            );
            *expected.entry((source % 2).to_string()).or_default() += sample;
            // Windows end while samples are under way.
            world.pass(Duration::from_millis(400 * seed.below(3) as u64));
        }
        (0..22).for_each(|_| world.calm());

        let (answer, mut found) = (ask(world, "get", "<items node='sums'/>"), BTreeMap::new());
        let items = answer.child("pubsub", NS).unwrap().child("items", NS).unwrap();
        for aggregate in items.children().flat_map(Element::children) {
            *found.entry(aggregate.attr("group").unwrap().to_owned()).or_default() +=
                aggregate.attr("sum").unwrap().parse::<u64>().unwrap();
        }
        assert_eq!(found, expected, "seed {number}");
        let windows = of_node(
            Table::PubsubAggregate,
            &NodeAddress::of_entity("pubsub.example.org/sums").unwrap(),
            &[],
        );
        assert!(
            world
                .disks()
                .all(|disk| disk.scan(&windows, &windows, 1).unwrap().is_empty()),
            "seed {number}"
        );
    }
}
