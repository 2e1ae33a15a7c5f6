//! Queues and reads over XMPP: the conversations of `tests/conversations/queueing`, and time, rights, sizes and faults.

use std::collections::BTreeSet;

use super::stream;
use crate::mqtt::faults::{leader_fails, take_steps};
use crate::mqtt::rules::apply;
use crate::mqtt::{desk, desks, message, world, world_of};
use crate::sessions::promises::Shaken;
use crate::world::World;
use heronry_broker::link::streams::{Change, ConsumerName};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Stage as _};
use heronry_broker::testkit::{Seed, Topology};
use heronry_mqtt::Publish;
use heronry_xmpp::xep::streams::{NS, Page, Record};
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

const SUBSCRIBE: &str = "<pubsub xmlns='http://jabber.org/protocol/pubsub'>
    <subscribe node='s/c' jid='ann@example.org'/><options><x xmlns='jabber:x:data' type='submit'>
    <field var='pubsub#queue_requests'><value>200</value></field></x></options></pubsub>";

fn with_stream(mut world: World) -> World {
    world.put_stream(stream("s", "t/#"));
    world
}

fn iq(payload: &str) -> String {
    format!("<iq type='set' id='1' to='streams.example.org'>{payload}</iq>")
}

pub(super) fn ours(name: &str, attributes: &str) -> String {
    iq(&format!("<{name} xmlns='{NS}' {attributes}/>"))
}

fn parsed(xml: &str) -> Element {
    Element::parse_in(xml, &Limits::after_auth().of_any_size(), &StreamPrefixes::client()).unwrap()
}

/// The page in the one answer that was heard.
pub(super) fn page(heard: &str) -> Page {
    let page = parsed(heard).child("records", NS).and_then(Page::parse);
    page.unwrap_or_else(|| panic!("{heard}"))
}

pub(super) fn texts(records: &[Record]) -> Vec<&str> {
    records.iter().map(|record| record.payload.text().unwrap()).collect()
}

fn acknowledgement(records: &[Record]) -> String {
    let ids = records.iter().map(|record| format!("<record id='{}'/>", record.id));
    let ids = String::from_iter(ids);
    iq(&format!(
        "<settle xmlns='{NS}' node='s/c' outcome='acknowledge'>{ids}</settle>"
    ))
}

/// The next answer to Ann, however long it takes.
fn answer(world: &mut World) -> String {
    let mut xml = String::new();
    world.hear(&desk("ann")).expect("an answer").write_str(&mut xml, CLIENT);
    xml
}

#[test]
fn conversations_come_true_also_when_a_leader_changes() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations/queueing");
    for (name, conversation) in conversation::read_all(directory.as_ref()) {
        let staged = |topology| {
            let mut world = World::stage(topology, 1, &conversation);
            world.put_stream(stream("jobs", "jobs/#"));
            world
        };
        for topology in [Topology::Apart, Topology::Together, Topology::Alone] {
            let played = conversation::play(&conversation, &mut staged(topology));
            assert_eq!(played, Ok(()), "{name}, {topology:?}");
        }
        for (left, shard) in conversation
            .said_when_available()
            .flat_map(|left| [0, 1, 2].map(|shard| (left, shard)))
        {
            let world = staged(Topology::Apart);
            let played = conversation::play(&conversation, &mut Shaken { world, shard, left });
            assert_eq!(played, Ok(()), "{name}, shard {shard} at {left}");
        }
    }
}

#[test]
fn only_a_domain_with_streams_shows_the_service() {
    let items = "<iq type='get' id='1' to='example.org'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>";
    let mut world = world();
    assert!(!world.stanza("ann", items).contains("streams"));
    assert!(
        world
            .stanza("ann", &ours("read", "stream='s'"))
            .contains("there is no stream `s`")
    );
    world.put_stream(stream("s", "t/#"));
    assert!(world.stanza("ann", items).contains("<item jid='streams.example.org'/>"));
    world.try_change(Change::RemoveStream("s".to_owned())).unwrap();
    assert!(!world.stanza("ann", items).contains("streams"));
}

#[test]
fn a_subscriber_hears_of_the_time_out_and_of_the_end() {
    let mut world = with_stream(world());
    let device = world.client("bob/device");
    world.stanza("ann", &iq(SUBSCRIBE));
    world.publish(device, message("t/1", "one", 1));
    let heard = world.stanzas_of("ann");
    assert!(
        heard.contains("<payload xmlns='urn:heronry:payload:0'>one</payload>"),
        "{heard}"
    );
    world.sleep(31);
    let heard = world.stanzas_of("ann");
    let (unlocked, again) = (heard.find("<unlock "), heard.find("tries='2'"));
    assert!(unlocked.is_some() && unlocked < again, "{heard}");
    let late =
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><retract node='s/c'><item id='1-0'/></retract></pubsub>";
    assert!(world.stanza("ann", &iq(late)).contains("<unexpected-request "));
    assert!(world.stanza("bob", &iq(late)).contains("<forbidden "));

    let (stream, name) = ("s".to_owned(), "c".to_owned());
    world
        .try_change(Change::RemoveConsumer(ConsumerName { stream, name }))
        .unwrap();
    assert!(answer(&mut world).contains("subscription='none'"));
    assert_eq!(world.rows_in(Table::StreamRequest), 0);
}

#[test]
fn a_subscriber_that_goes_gives_its_items_back() {
    for farewell in [
        "<presence type='unavailable'/>",
        "<presence type='unavailable' to='streams.example.org'/>",
        "",
    ] {
        let mut world = with_stream(world());
        let device = world.client("bob/device");
        world.stanza("ann", &iq(SUBSCRIBE));
        world.publish(device, message("t/1", "one", 1));
        assert!(world.stanzas_of("ann").contains(">one<"));
        if farewell.is_empty() {
            world.disconnect(&desk("ann"));
            world.connect(&desk("ann"), conversation::How::Unmanaged);
        } else {
            world.stanza("ann", farewell);
        }
        world.drain();
        assert_eq!(world.rows_in(Table::StreamRequest), 0, "{farewell}");
        let fetched = page(&world.stanza("ann", &ours("fetch", "node='s/c'")));
        assert_eq!(texts(&fetched.records), ["one"], "{farewell}");
    }
}

#[test]
fn requests_that_wait_hold_up_no_other_and_end_in_time() {
    let mut world = with_stream(world());
    for member in 0..20 {
        let fetch = ours("fetch", &format!("node='s/c' member='{member}' wait='40000'"));
        assert_eq!(world.stanza("ann", &fetch), "");
        assert_eq!(world.stanza("ann", &ours("read", "stream='s' wait='40000'")), "");
    }
    assert_eq!(page(&world.stanza("ann", &ours("fetch", "node='s/c'"))).records, []);
    for _ in 0..39 {
        world.sleep(1);
    }
    assert_eq!(world.stanzas_of("ann"), "");
    for _ in 0..4 {
        world.sleep(1);
    }
    assert_eq!(world.stanzas_of("ann").matches("<records ").count(), 40);
    assert_eq!(world.rows_in(Table::StreamRequest), 0);
}

#[test]
fn a_reader_gets_only_what_the_rules_allow_when_it_is_answered() {
    let mut world = with_stream(world());
    let rules = "allow publish who=bob topics=#\nallow subscribe who=ann topics=t/open";
    apply(&mut world, &format!("{rules}\nallow subscribe who=ann topics=$queue/s"));
    let device = world.client("bob/device");
    for topic in ["t/closed", "t/closed", "t/open"] {
        world.publish(device, message(topic, topic, 1));
    }
    let read = page(&world.stanza("ann", &ours("read", "stream='s'")));
    assert_eq!(texts(&read.records), ["t/open"]);
    assert!(world.stanza("cy", &ours("read", "stream='s'")).contains("<forbidden "));

    let waiting = ours("read", &format!("stream='s' from='{}' wait='20000'", read.position));
    assert_eq!(world.stanza("ann", &waiting), "");
    apply(&mut world, rules);
    world.publish(device, message("t/open", "late", 1));
    assert!(answer(&mut world).contains("<forbidden "));
}

#[test]
fn large_and_binary_records_overflow_no_session() {
    const COUNT: usize = 30;
    let mut world = with_stream(world());
    let device = world.client("bob/device");
    for byte in [0xFF, b'<'].into_iter().cycle().take(COUNT) {
        let payload = vec![byte; 30_000].into();
        world.publish(
            device,
            Publish {
                payload,
                ..message("t/1", "", 1)
            },
        );
    }
    let (mut from, mut count) = ("beginning".to_owned(), 0);
    while count < COUNT {
        world.say(
            &desk("ann"),
            &parsed(&ours("read", &format!("stream='s' max='1000' from='{from}'"))),
        );
        let heard = answer(&mut world);
        let read = page(&heard);
        assert!(heard.len() < 260 << 10 && !read.records.is_empty());
        assert!(read.records.iter().all(|record| record.payload.bytes.len() == 30_000));
        (from, count) = (read.position, count + read.records.len());
    }
    world.say(&desk("ann"), &parsed(&iq(SUBSCRIBE)));
    let heard = Vec::from_iter((0..=COUNT).map(|_| answer(&mut world)));
    assert_eq!(heard.iter().filter(|heard| heard.contains("tries='1'")).count(), COUNT);
}

#[test]
fn fetches_and_reads_get_every_record_while_leaders_fail() {
    for seed in 0..30 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        conversation::play(&desks(), &mut world).unwrap();
        let mut world = with_stream(world);
        let devices = ["bob/a", "cy/b", "dan/c"].map(|name| world.client(name));
        let sent = Vec::from_iter((0..6).map(|number| number.to_string()));
        let (mut from, mut read, mut fetched) = ("beginning".to_owned(), Vec::new(), BTreeSet::new());
        let mut ask = |world: &mut World, xml: &str, publish: Option<usize>| {
            world.say(&desk("ann"), &parsed(xml));
            if let Some(number) = publish {
                take_steps(world, &mut draw, 40);
                world.send_publish(devices[number % 3], message("t/1", &number.to_string(), 2));
            }
            take_steps(world, &mut draw, 60);
            leader_fails(world, &mut draw);
            let heard = world.hear(&desk("ann"));
            let heard = heard.unwrap_or_else(|| panic!("seed {seed}: no answer to {xml}"));
            String::from_utf8(heard.to_bytes().to_vec()).unwrap()
        };
        for number in 0..sent.len() {
            let request = ours("read", &format!("stream='s' from='{from}' wait='60000'"));
            let next = page(&ask(&mut world, &request, Some(number)));
            read.extend(texts(&next.records).into_iter().map(str::to_owned));
            from = next.position;
        }
        assert_eq!(read, sent, "seed {seed}");
        for _ in 0..3 * sent.len() {
            let batch = page(&ask(&mut world, &ours("fetch", "node='s/c' max='2' wait='5000'"), None)).records;
            fetched.extend(texts(&batch).into_iter().map(str::to_owned));
            let settled = ask(&mut world, &acknowledgement(&batch), None);
            assert!(settled.contains("type='result'"), "seed {seed}: {settled}");
            if fetched.len() == sent.len() {
                break;
            }
        }
        assert_eq!(Vec::from_iter(fetched), sent, "seed {seed}");
        world.sleep(40);
        world.say(&desk("ann"), &parsed(&ours("fetch", "node='s/c'")));
        assert_eq!(page(&answer(&mut world)).records, [], "seed {seed}");
    }
}
