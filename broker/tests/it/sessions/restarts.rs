//! Devices that lose their power and come back with a new session: each login works, and what was sent to them comes
//! once and in order.

use std::time::Duration;

use crate::world::World;
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Fault, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{CLIENT, Element};

const PHONE: &str = "phone@example.org/pocket";
const LAMP: &str = "lamp@example.org/boot-0";
const TOPOLOGIES: [Topology; 3] = [Topology::Apart, Topology::Together, Topology::Alone];

fn full(jid: &str) -> FullJid {
    FullJid::parse(jid).expect("a proper address")
}

fn available(priority: i8) -> Element {
    let priority = Element::new("priority", CLIENT).with_text(priority.to_string());
    Element::new("presence", CLIENT).with_child(priority)
}

fn message(to: &str, body: &str) -> Element {
    Element::new("message", CLIENT)
        .with_attr("type", "chat")
        .with_attr("to", to)
        .with_child(Element::new("body", CLIENT).with_text(body))
}

/// A phone and a lamp, both available.
fn world(topology: Topology, seed: u64) -> World {
    let text = "phone/pocket connects managed\n\
                phone/pocket > <presence/>\n\
                lamp/boot-0 connects managed\n\
                lamp/boot-0 > <presence/>\n";
    let conversation = Conversation::read(text).expect("a conversation");
    let mut world = World::stage(topology, seed, &conversation);
    // What they hear meanwhile is of no interest.
    let _ = conversation::play(&conversation, &mut world);
    world.quiet();
    world
}

/// The texts that a device has heard, once all is quiet.
fn texts(world: &mut World, who: &FullJid) -> Vec<String> {
    let heard = world.quiet().into_iter().filter(|(by, _)| by == who);
    let text = |element: &Element| Some(element.child("body", CLIENT)?.text());
    heard.filter_map(|(_, element)| text(&element)).collect()
}

fn says(world: &mut World, to: &str, text: &str) {
    world.say(&full(PHONE), &message(to, text));
}

/// The lamp comes back, and is available.
fn returns(world: &mut World, lamp: &FullJid, priority: i8) {
    world.connect(lamp, How::Managed);
    world.say(lamp, &available(priority));
}

fn left(world: &World) -> usize {
    let tables = [Table::Queue, Table::Stored, Table::StoredCount].map(|table| table as u8);
    let keys = world.disks().flat_map(heronry_broker::testkit::Disk::keys);
    keys.filter(|key| key.get(2).is_some_and(|table| tables.contains(table)))
        .count()
}

/// Whether the broker notices that the device is gone or not.
#[test]
fn a_device_may_restart_a_thousand_times() {
    for (noticed, reboots) in [(true, 1000), (false, 100)] {
        let mut world = world(Topology::Apart, 1);
        let mut lamp = full(LAMP);
        for reboot in 1..=reboots {
            lamp = world.restart(&lamp, &format!("boot-{reboot}"), noticed);
            says(&mut world, "lamp@example.org", &format!("{reboot}, away"));
            world.calm();
            returns(&mut world, &lamp, 0);
            says(&mut world, "lamp@example.org", &format!("{reboot}, back"));
            let expected = ["away", "back"].map(|where_| format!("{reboot}, {where_}"));
            assert_eq!(texts(&mut world, &lamp), expected, "noticed: {noticed}");
        }
    }
}

/// So much time passes that former sessions are over, also those whose edges have not noticed that there is nobody.
fn much_later(world: &mut World) {
    for _ in 0..1000 {
        world.pass(Duration::from_secs(5));
        while world.step() {}
    }
}

/// "on" is said while the lamp has no power, "off" when it is back. Says what it hears.
fn on_and_off(world: &mut World, noticed: bool) -> Vec<String> {
    let former = full(LAMP);
    let lamp = world.restart(&former, "boot-1", noticed);
    says(world, "lamp@example.org", "on");
    // An answer to what the lamp has said before.
    says(world, former.as_str(), "brighter");
    world.calm();
    returns(world, &lamp, 0);
    // Its presence is evaluated before what is said next.
    world.calm();
    says(world, "lamp@example.org", "off");
    texts(world, &lamp)
}

#[test]
fn a_device_that_has_restarted_hears_everything_in_order() {
    for topology in TOPOLOGIES {
        for noticed in [true, false] {
            for seed in 0..10 {
                let mut world = world(topology, seed);
                let heard = on_and_off(&mut world, noticed);
                assert_eq!(heard, ["on", "brighter", "off"], "{topology:?}, {noticed}, {seed}");
                much_later(&mut world);
                let heard = texts(&mut world, &full("lamp@example.org/boot-1"));
                assert!(heard.is_empty(), "{topology:?}, {noticed}, {seed}: {heard:?}");
                assert_eq!(left(&world), 0, "{topology:?}, {noticed}, {seed}");
            }
        }
    }
}

#[test]
fn a_device_that_has_restarted_hears_everything_in_order_whoever_leads() {
    for topology in [Topology::Apart, Topology::Together] {
        for noticed in [true, false] {
            let mut calm = world(topology, 3);
            let begins = calm.steps();
            on_and_off(&mut calm, noticed);
            for steps in begins..calm.steps() {
                let mut world = world(topology, 3);
                let shard = world.shard_of(&full(LAMP).bare());
                let (keep_messages, keep_batches) = (steps % 2 == 0, steps % 3 == 0);
                let fault = match steps % 5 {
                    0 => Fault::Commit { shard },
                    _ => Fault::Leader {
                        shard,
                        keep_messages,
                        keep_batches,
                    },
                };
                world.expect_fault(steps, fault);
                let mut heard = on_and_off(&mut world, noticed);
                much_later(&mut world);
                heard.extend(texts(&mut world, &full("lamp@example.org/boot-1")));
                assert_eq!(
                    heard,
                    ["on", "brighter", "off"],
                    "{topology:?}, {noticed}, {fault:?} after {steps}"
                );
                assert_eq!(left(&world), 0, "{topology:?}, {noticed}, {fault:?} after {steps}");
            }
        }
    }
}

/// A device becomes the one that messages go to not only by coming.
#[test]
fn a_higher_priority_does_not_change_the_order() {
    for topology in TOPOLOGIES {
        let mut world = world(topology, 1);
        let former = full(LAMP);
        world.say(&former, &available(5));
        world.calm();
        let lamp = world.restart(&former, "boot-1", true);
        says(&mut world, "lamp@example.org", "on");
        returns(&mut world, &lamp, 0);
        assert!(texts(&mut world, &lamp).is_empty(), "the former session may go on");
        says(&mut world, "lamp@example.org", "brighter");
        world.calm();
        world.say(&lamp, &available(5));
        world.calm();
        says(&mut world, "lamp@example.org", "off");
        assert_eq!(texts(&mut world, &lamp), ["on", "brighter", "off"], "{topology:?}");
    }
}

/// The session that another one seemed to have replaced is resumed: it was a device of its own.
#[test]
fn whoever_comes_back_after_all_has_lost_nothing_and_hears_nothing_twice() {
    let text = "phone/pocket connects managed\n\
                phone/pocket > <presence/>\n\
                lamp/boot-0 connects managed\n\
                lamp/boot-0 > <presence/>\n\
                lamp/panel connects managed\n";
    let conversation = Conversation::read(text).expect("a conversation");
    for topology in TOPOLOGIES {
        for (seed, panel_stays) in [(1, true), (2, false), (3, true), (4, false)] {
            let mut world = World::stage(topology, seed, &conversation);
            let _ = conversation::play(&conversation, &mut world);
            world.quiet();
            let (lamp, panel) = (full(LAMP), full("lamp@example.org/panel"));
            world.cut(&lamp);
            world.calm();
            says(&mut world, "lamp@example.org", "on");
            says(&mut world, lamp.as_str(), "brighter");
            world.calm();
            world.say(&panel, &available(0));
            assert_eq!(texts(&mut world, &panel), ["on", "brighter"], "{topology:?}, {seed}");
            if !panel_stays {
                world.cut(&panel);
                world.calm();
            }
            world.connect(&lamp, How::Resuming);
            assert_eq!(texts(&mut world, &lamp), ["on", "brighter"], "{topology:?}, {seed}");
            much_later(&mut world);
            assert!(texts(&mut world, &lamp).is_empty(), "{topology:?}, {seed}");
            assert_eq!(left(&world), 0, "{topology:?}, {seed}");
        }
    }
}
