//! Stanzas that wait for another shard for longer than `forward_timeout`.

use std::time::Duration;

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Fault, Stall, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

/// More accounts than shards, and not all in one.
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Two of these are longer than `forward_timeout`, and one is shorter.
const STEP: Duration = Duration::from_secs(6);

/// A world with a sender, and two recipients that share another shard.
fn world() -> (World, FullJid, [FullJid; 2]) {
    let connect = NAMES.map(|name| format!("{name}/a connects managed")).join("\n");
    let conversation = Conversation::read(&connect).unwrap();
    let mut world = World::stage(Topology::Apart, 0, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    let devices = NAMES.map(|name| FullJid::parse(&format!("{name}@example.org/a")).unwrap());
    for device in &devices {
        say(&mut world, device, "<presence/>");
    }
    world.quiet();
    let shard = |device: &FullJid| world.shard_of(&device.bare());
    let mut pairs = devices
        .iter()
        .flat_map(|one| devices.iter().map(move |other| [one, other]));
    let pair = pairs.find(|[one, other]| one != other && shard(one) == shard(other));
    let recipients = pair.unwrap().map(FullJid::clone);
    let sender = devices.iter().find(|device| shard(device) != shard(&recipients[0]));
    let sender = sender.unwrap().clone();
    (world, sender, recipients)
}

fn say(world: &mut World, from: &FullJid, xml: &str) {
    let element = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap();
    world.say(from, &element);
}

fn chat(world: &mut World, from: &FullJid, to: &FullJid, id: &str) {
    let to = to.bare();
    let message = format!("<message type='chat' id='{id}' to='{to}'><body>{id}</body></message>");
    say(world, from, &message);
}

/// Lets all happen that can, before and after the time passes.
fn pass(world: &mut World, time: Duration) {
    while world.step() {}
    world.pass(time);
    while world.step() {}
}

/// Gives a stalled shard another leader, which gets the stanzas that still wait.
fn replace_leader(world: &mut World, shard: usize) {
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: false,
    });
    world.go_on();
}

/// The ids of the stanzas of one type that a device has heard.
fn ids<'h>(heard: &'h [(FullJid, Element)], by: &FullJid, type_: &str) -> Vec<&'h str> {
    let matching = heard
        .iter()
        .filter(|(device, stanza)| device == by && stanza.attr("type") == Some(type_));
    matching.filter_map(|(_, stanza)| stanza.attr("id")).collect()
}

/// The sender never sees the error for the first message: its session has ended by then, or ends with the error.
#[test]
fn messages_that_a_new_session_repeats_after_a_timeout_keep_their_order() {
    for returns_before_timeout in [true, false] {
        let (mut world, sender, [recipient, _]) = world();
        let shard = world.shard_of(&recipient.bare());
        world.stall(Stall::Shard(shard));
        chat(&mut world, &sender, &recipient, "first");
        pass(&mut world, STEP);
        chat(&mut world, &sender, &recipient, "second");
        pass(&mut world, Duration::ZERO);
        world.cut(&sender);
        if !returns_before_timeout {
            pass(&mut world, STEP);
        }
        world.connect(&sender, How::Managed);
        chat(&mut world, &sender, &recipient, "first");
        chat(&mut world, &sender, &recipient, "second");
        if returns_before_timeout {
            pass(&mut world, STEP);
        }
        replace_leader(&mut world, shard);
        let heard = world.quiet();
        assert_eq!(ids(&heard, &recipient, "chat"), ["first", "second"]);
    }
}

#[test]
fn a_timeout_refuses_the_later_messages_to_the_same_account_and_no_others() {
    let (mut world, sender, [recipient, neighbour]) = world();
    let shard = world.shard_of(&recipient.bare());
    world.stall(Stall::Shard(shard));
    chat(&mut world, &sender, &recipient, "first");
    pass(&mut world, STEP);
    chat(&mut world, &sender, &recipient, "second");
    chat(&mut world, &sender, &neighbour, "other");
    pass(&mut world, STEP);
    replace_leader(&mut world, shard);
    let heard = world.quiet();
    assert_eq!(ids(&heard, &sender, "error"), ["first", "second"]);
    assert_eq!(ids(&heard, &recipient, "chat"), [""; 0]);
    assert_eq!(ids(&heard, &neighbour, "chat"), ["other"]);
}

/// The sender's shard cannot recall a request that is under way.
#[test]
fn a_publish_that_has_timed_out_may_take_effect() {
    let (mut world, owner, _) = world();
    let ask_each_node = |world: &mut World, type_: &str, verb: &str, content: &str| {
        for node in NAMES {
            let verb = format!("<{verb} node='{node}'>{content}</{verb}>");
            let pubsub = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{verb}</pubsub>");
            let request = format!("<iq type='{type_}' id='{node}' to='pubsub.example.org'>{pubsub}</iq>");
            say(world, &owner, &request);
        }
    };
    let count = |world: &mut World, part: &str| {
        let has_part = |(_, stanza): &(FullJid, Element)| {
            let mut text = String::new();
            stanza.write_str(&mut text, CLIENT);
            text.contains(part)
        };
        world.quiet().into_iter().filter(has_part).count()
    };
    ask_each_node(&mut world, "set", "create", "");
    world.quiet();
    ask_each_node(&mut world, "set", "publish", "<item><late xmlns='urn:example'/></item>");
    world.run_with_stalled_peers();
    world.pass(2 * STEP);
    assert!(count(&mut world, "<recipient-unavailable") > 0);
    ask_each_node(&mut world, "get", "items", "");
    assert_eq!(count(&mut world, "<late"), NAMES.len());
}
