//! Recording: every publish that matches is one record, in its order, whichever way it takes and whatever fails.

use super::*;
use crate::mqtt::faults::{leader_fails, node_dies, publish_through, take_steps};
use crate::mqtt::rules::{apply_row, insist, policy};
use crate::mqtt::{NOTHING, desk, lasting, message, retained, with_will, world, world_of};
use heronry_broker::policy::{PolicyRow, TopicsRow};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Conversation, Stage as _};
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::{Connect, Property, Publish, Reason};
use heronry_xmpp::stanza::{IqType, Stanza};
use heronry_xmpp::xep::pubsub::NS;
use heronry_xmpp::xml::{CLIENT, Element, Limits};

fn keep_nothing(world: &mut World) {
    let topics = TopicsRow {
        filter: "#".into(),
        keep: Some(0),
        expire_after_seconds: None,
    };
    apply_row(world, PolicyRow::new("", vec![topics]));
}

fn create(world: &mut World, node: &str, fields: &[(&str, &str)]) {
    let field = |(var, value): &(&str, &str)| format!("<field var='{var}'><value>{value}</value></field>");
    let fields = fields.iter().map(field).collect::<Vec<_>>().concat();
    let form = format!("<x xmlns='jabber:x:data' type='submit'>{fields}</x>");
    let answer = world.pubsub(
        "ann",
        "set",
        &format!("<create node='{node}'/><configure>{form}</configure>"),
    );
    assert!(answer.contains("type='result'"), "{answer}");
}

fn item(payload: &str) -> String {
    format!("<item><payload xmlns='urn:heronry:payload:0'>{payload}</payload></item>")
}

#[test]
fn messages_of_every_kind_are_recorded_in_the_order_of_their_client() {
    for (topology, keeps) in [Topology::Apart, Topology::Alone]
        .into_iter()
        .flat_map(|it| [(it, true), (it, false)])
    {
        let mut world = world_of(topology, 1);
        if !keeps {
            keep_nothing(&mut world);
        }
        let client = world.client_with("ann/c", with_will(Connect::default(), 0));
        world.publish(client, message("t/0", "early", 0));
        world.put_stream(Stream {
            topics: vec!["t/+".into(), "t/0".into(), "will".into()],
            ..stream("s", "")
        });
        world.put_stream(stream("ones", "+/1"));
        let subscriber = world.subscriber("bob/c", "t/0", 0);
        for publish in [
            message("t/0", "a", 0),
            message("t/0", "b", 0),
            message("other", "no", 0),
            message("t/1", "c", 1),
            message("t/2", "d", 2),
            retained("t/3", "e"),
            retained("t/3", ""),
            message("t/1/deeper", "no", 1),
            message("t/0", "f", 0),
        ] {
            world.send_publish(client, publish);
        }
        assert_eq!(world.got(subscriber), ["t/0 a", "t/0 b", "t/0 f"]);
        world.leave_silently(client);
        world.calm();
        let expected = [
            "t/0 a",
            "t/0 b",
            "t/1 c",
            "t/2 d",
            "t/3 e",
            "t/3 ",
            "t/0 f",
            "will gone",
        ];
        assert_eq!(world.recorded("s"), expected, "{topology:?} {keeps}");
        assert_eq!(world.recorded("ones"), ["t/1 c"]);
    }
}

#[test]
fn a_record_has_its_publisher_and_properties_and_is_committed_before_the_acknowledgement() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "#"));
    let client = world.client("ann/pump");
    let publish = Publish {
        payload: vec![0, 0xff, b'\n'].into(),
        properties: [Property::User("unit".into(), "bar".into())].into_iter().collect(),
        ..message("t", "", 1)
    };
    world.send_publish(client, publish.clone());
    assert!(world.until(8, |world| world.clients[client].unanswered.is_empty()));
    assert_eq!(world.rows_in(Table::StreamRecord), 1);
    let record = world.records("s").remove(0);
    assert_eq!((&*record.publisher, record.is_closed), ("ann@example.org/pump", false));
    assert_eq!(record.part as usize, world.shard_of(&desk("ann").bare()));
    let message = record.message;
    assert_eq!(
        (message.payload, &message.properties),
        (publish.payload, publish.properties.bytes())
    );
}

#[test]
fn a_stream_adds_one_row_to_a_publish_and_no_batch() {
    let mut world = world_of(Topology::Alone, 1);
    let (client, _) = (world.client("ann/c"), world.subscriber("bob/c", "t", 1));
    let batches = |world: &mut World| {
        world.publish(client, message("t", "", 1));
        world.calm();
        let before = world.batches;
        world.publish(client, message("t", "", 1));
        world.batches - before
    };
    let without = batches(&mut world);
    world.put_stream(stream("s", "#"));
    assert_eq!(batches(&mut world), without);
    assert_eq!(world.rows_in(Table::StreamRecord), 2);
}

#[test]
fn each_publish_is_one_record_although_leaders_fail() {
    for seed in 0..30 {
        let (mut world, qos) = (world_of(Topology::Apart, seed), 1 + (seed % 2) as u8);
        world.put_stream(stream("s", "t/#"));
        match seed % 3 {
            0 => drop(world.subscriber("bob/c", "t/1", qos)),
            1 => keep_nothing(&mut world),
            _ => {}
        }
        let sent = publish_through(&mut world, seed, qos, (12, 0), leader_fails);
        assert_eq!(world.recorded("s"), sent, "seed {seed}");
        let figures = world.part_figures("s");
        assert_eq!(figures.iter().map(|part| part.records).sum::<u64>(), 12, "seed {seed}");
    }
}

#[test]
fn qos_2_is_one_record_although_nodes_and_sockets_die() {
    for seed in 0..15 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let mut world = world_of(topology, seed);
        world.put_stream(stream("s", "t/#"));
        let sent = publish_through(&mut world, seed, 2, (12, 0), |world, draw| match draw.below(4) {
            3 => world.mqtt_cut(0),
            node => node_dies(world, draw, node),
        });
        assert_eq!(world.recorded("s"), sent, "seed {seed}");
    }
}

#[test]
fn the_clients_of_a_fleet_append_in_all_shards() {
    let mut world = world_of(Topology::Apart, 1);
    world.put_stream(stream("s", "#"));
    for id in 0..24 {
        let client = world.client_with(&format!("bob/{id}"), lasting(1000));
        world.publish(client, message("t", "", 1));
    }
    let records = Vec::from_iter(world.part_figures("s").iter().map(|part| part.records));
    assert!(
        !records.contains(&0) && records.iter().sum::<u64>() == 24,
        "{records:?}"
    );
}

#[test]
fn items_are_recorded_whatever_their_node_keeps_and_delivers() {
    let mut world = world();
    world.put_stream(stream("s", "#"));
    let (no_items, no_payloads) = (("pubsub#persist_items", "0"), ("pubsub#deliver_payloads", "0"));
    create(&mut world, "transient", &[no_items]);
    create(
        &mut world,
        "mute",
        &[no_payloads, ("pubsub#deliver_notifications", "0")],
    );
    create(&mut world, "bell", &[no_items, no_payloads]);
    for (node, items, expected) in [
        (
            "new",
            item("1") + "<item><a xmlns='b'/></item>",
            &["new 1", "new <a xmlns='b'/>"][..],
        ),
        ("transient", item("2"), &["transient 2"][..]),
        ("mute", item("3"), &["mute 3"][..]),
        ("bell", String::new(), &["bell "][..]),
    ] {
        world.sleep(1);
        let before = world.records("s").len();
        world.pubsub("ann", "set", &format!("<publish node='{node}'>{items}</publish>"));
        assert_eq!(world.recorded("s")[before..], *expected);
    }
    world.sleep(1);
    let client = world.client("ann/c");
    world.publish(client, message("mute", "4", 1));
    // A read makes an item of the last message with QoS 0.
    world.publish(client, message("new", "5", 0));
    world.pubsub("ann", "get", "<items node='new'/>");
    let own = format!(
        "<pubsub xmlns='{NS}'><publish node='pep'>{}</publish></pubsub>",
        item("no")
    );
    world.stanza("ann", &format!("<iq type='set' id='1'>{own}</iq>"));
    assert_eq!(world.recorded("s")[5..], ["mute 4", "new 5"]);
    assert_eq!(world.records("s")[0].publisher, "ann@example.org/desk");
}

#[test]
fn what_an_operator_or_an_aggregator_publishes_is_recorded() {
    let mut world = world();
    world.put_stream(stream("s", "sums"));
    world.put_stream(stream("meters", "meter"));
    let sums = [("heronry#aggregate", "sum"), ("heronry#aggregate_window", "1")];
    create(&mut world, "sums", &sums);
    create(&mut world, "meter", &[("pubsub#collection", "sums")]);
    let query = format!(
        "<pubsub xmlns='{NS}'><publish node='meter'>{}</publish></pubsub>",
        item("21")
    );
    let query = Element::parse(query, &Limits::trusted()).unwrap();
    let [from, to] =
        ["example.org/operator", "pubsub.example.org"].map(|jid| heronry_xmpp::jid::Jid::parse(jid).unwrap());
    let request = Stanza::iq(IqType::Set, "1", Some(&query)).with_from(from).with_to(to);
    let shard = usize::from(world.shard_config().shard_of("pubsub.example.org/meter").0);
    world.administer(shard, Administer::Pubsub(request.into()));
    (0..10).for_each(|_| world.sleep(1));
    assert_eq!(world.recorded("meters"), ["meter 21"]);
    let sums = world.recorded("s");
    assert!(sums.len() == 1 && sums[0].contains("21"), "{sums:?}");
}

#[test]
fn an_item_of_a_transient_node_is_one_record_although_leaders_fail() {
    let conversation = Conversation::read("ann/desk connects managed").unwrap();
    for seed in 0..10 {
        let (mut world, mut draw) = (World::stage(Topology::Apart, seed, &conversation), Seed::new(seed));
        conversation::play(&conversation, &mut world).unwrap();
        world.put_stream(stream("s", "#"));
        create(&mut world, "n", &[("pubsub#persist_items", "0")]);
        for number in 0..8 {
            let publish = format!("<publish node='n'>{}</publish>", item(&number.to_string()));
            let iq = format!(
                "<iq xmlns='{CLIENT}' type='set' id='{number}' to='pubsub.example.org'>\
                 <pubsub xmlns='{NS}'>{publish}</pubsub></iq>"
            );
            world.say(&desk("ann"), &Element::parse(iq, &Limits::trusted()).unwrap());
            take_steps(&mut world, &mut draw, 20);
            leader_fails(&mut world, &mut draw);
        }
        world.calm();
        let expected = Vec::from_iter((0..8).map(|number| format!("n {number}")));
        assert_eq!(world.recorded("s"), expected, "seed {seed}");
    }
}

#[test]
fn a_refused_publish_is_not_recorded_and_one_to_a_closed_topic_is_marked() {
    let mut world = world();
    world.put_stream(stream("s", "#"));
    create(&mut world, "will", &[("pubsub#access_model", "whitelist")]);
    let stranger = world.client_with("bob/c", with_will(Connect::default(), 0));
    for qos in [0, 1, 2] {
        world.publish(stranger, message("will", "no", qos));
    }
    assert_eq!(world.reason(stranger), Reason::NOT_AUTHORIZED);
    world.leave_silently(stranger);
    let publish = format!("<publish node='will'>{}</publish>", item("1"));
    assert!(world.pubsub("bob", "set", &publish).contains("forbidden"));
    world.calm();
    assert_eq!(world.recorded("s"), NOTHING);

    world.pubsub("ann", "set", &publish);
    let owner = world.client("ann/c");
    world.publish(owner, message("will", "2", 1));
    let closed = Vec::from_iter(world.records("s").iter().map(|record| record.is_closed));
    assert_eq!(closed, [true, true]);
}

#[test]
fn only_final_rules_open_records_and_never_those_of_a_closed_node() {
    const ALL: &str = "allow publish,subscribe who=* topics=#,$queue/#";
    for (is_provisional, expected) in [(false, &["open 2"][..]), (true, &[][..])] {
        let mut world = world();
        world.put_stream(stream("s", "#"));
        create(&mut world, "secret", &[("pubsub#access_model", "whitelist")]);
        let row = PolicyRow {
            is_provisional,
            ..policy(ALL)
        };
        apply_row(&mut world, row);
        let owner = world.client("ann/c");
        world.publish(owner, message("secret", "1", 1));
        world.publish(owner, message("open", "2", 1));
        let members = ["ann", "bob"].map(|user| world.subscriber(&format!("{user}/m"), &format!("$queue/s/{user}"), 1));
        world.calm();
        assert_eq!(world.got(members[0]), ["secret 1", "open 2"]);
        assert_eq!(world.got(members[1]), expected);
    }
}

#[test]
fn a_closed_record_reaches_its_publisher_and_no_later_account_of_that_address() {
    let world = &mut world();
    world.put_stream(stream("s", "#"));
    create(world, "closed", &[("pubsub#access_model", "whitelist")]);
    let owner = world.client("ann/c");
    world.publish(owner, message("closed", "mine", 1));
    let member = world.subscriber("ann/m", "$queue/s/q", 1);
    world.calm();
    assert_eq!(world.got(member), ["closed mine"]);

    let (jid, keys) = (
        desk("ann").bare(),
        vec![heronry_broker::testkit::device_keys().server_side()],
    );
    let shard = world.shard_of(&jid);
    for request in [
        Administer::Delete(jid.clone()),
        Administer::Add(heronry_broker::shard::Account { jid, keys }),
    ] {
        assert_eq!(insist(world, shard, &request), Administered::Done);
        world.calm();
        world.sleep(1);
    }
    let successor = world.subscriber("ann/n", "$queue/s/q", 1);
    world.calm();
    assert_eq!(world.got(successor), NOTHING);
    assert_eq!(world.consumed(|it| it.skipped), 1);
}

#[test]
fn a_message_whose_copies_do_not_fit_into_a_batch_is_refused() {
    let mut world = world_of(Topology::Apart, 1);
    world.configure(|config| config.limits.streams.copies_bytes_max = 100);
    world.put_stream(stream("all", "#"));
    world.put_stream(stream("twice", "twice"));
    let (client, large) = (world.client("ann/c"), "x".repeat(200));
    for (topic, payload, reason) in [
        ("twice", &*large, Reason::QUOTA_EXCEEDED),
        ("twice", "small", Reason::SUCCESS),
        ("once", &*large, Reason::SUCCESS),
    ] {
        world.publish(client, message(topic, payload, 1));
        assert_eq!(world.reason(client), reason);
    }
    assert_eq!(["all", "twice"].map(|name| world.records(name).len()), [2, 1]);
}
