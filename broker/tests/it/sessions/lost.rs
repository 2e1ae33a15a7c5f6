//! What becomes of sessions when their edge, or everybody, is gone for a while.

use std::time::Duration;

use crate::world::World;
use heronry_broker::link::{EdgeId, NodeId};
use heronry_broker::shard::{Administer, Inspect};
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Act, Fault, Stall, Topology};
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::xml::{CLIENT, Element, Limits};

const ROMEO: &str = "romeo@example.org/orchard";
const JULIET: &str = "juliet@example.org/balcony";

/// The edge to which the second device connects first.
const SECOND_EDGE: EdgeId = EdgeId {
    node: NodeId(1),
    start: 2,
};

/// Longer than a device waits for its shard, and than an edge keeps a session that cannot be resumed.
const OUTAGE: Duration = Duration::from_secs(75);

fn message(to: &str) -> Act {
    Act::Message {
        to: Jid::parse(to).expect("a proper address"),
    }
}

/// Two devices that have nothing to say.
fn quiet(topology: Topology, seed: u64) -> World {
    let devices = vec![(ROMEO, true, Vec::new()), (JULIET, true, Vec::new())];
    let mut world = World::new(topology, seed, devices);
    world.settle();
    world
}

#[test]
fn quiet_devices_do_not_notice_that_there_is_no_quorum() {
    for topology in [Topology::Apart, Topology::Together] {
        for seed in 0..4 {
            let mut world = quiet(topology, seed);
            world.fault(Fault::Quorum { time: OUTAGE });
            world.settle();
            for device in &mut world.devices {
                assert_eq!(
                    device.socket, 1,
                    "{topology:?}, seed {seed}: {} has noticed",
                    device.account
                );
            }
            // They are where they were.
            world.devices[0].script.push_back(message(JULIET));
            world.devices[1].script.push_back(message(ROMEO));
            world.settle();
            let broken = world.verdict(heronry_broker::testkit::Leniency::default());
            assert!(broken.is_empty(), "{topology:?}, seed {seed}: {broken:#?}");
        }
    }
}

/// It looks for another edge, which cannot serve it either, and goes on with its session as soon as somebody can.
#[test]
fn who_says_something_while_there_is_no_quorum_resumes_its_session() {
    for topology in [Topology::Apart, Topology::Together] {
        for seed in 0..4 {
            let mut world = quiet(topology, seed);
            world.fault(Fault::Quorum { time: OUTAGE });
            world.devices[0].script.push_back(message(JULIET));
            world.settle();
            let log = &world.devices[0].log;
            let what = format!("{topology:?}, seed {seed}");
            assert_eq!((log.resumed, log.rebound), (1, 0), "{what}");
            let broken = world.verdict(heronry_broker::testkit::Leniency::default());
            assert!(broken.is_empty(), "{what}: {broken:#?}");
        }
    }
}

/// Whoever leads next asks the former leader, which knows as much of the sessions as the edge did.
#[test]
fn sessions_of_an_edge_that_dies_while_its_shards_change_leaders_go_on() {
    edge_dies_at_a_hand_over(true);
}

/// A death is known some seconds later, when the next leader has ceased to wait for the edge.
#[test]
fn sessions_of_an_edge_whose_death_is_not_known_at_a_hand_over_go_on() {
    edge_dies_at_a_hand_over(false);
}

fn edge_dies_at_a_hand_over(is_known: bool) {
    for (shard, edge, seed) in
        (0..3).flat_map(|shard| (0..2).flat_map(move |edge| (0..3).map(move |seed| (shard, edge, seed))))
    {
        let what = format!("shard {shard}, edge {edge}, seed {seed}");
        let mut world = quiet(Topology::Apart, seed);
        world.unaware_of_deaths = (!is_known).then_some(shard);
        world.fault(Fault::Deposed {
            shard,
            keep_messages: true,
            keep_batches: true,
        });
        world.fault(Fault::Node {
            node: edge,
            keep_messages: false,
            keep_batches: false,
        });
        world.restart_edges();
        world.settle();
        for device in &world.devices {
            assert_eq!(device.log.rebound, 0, "{what}: {} has begun anew", device.account);
        }
        world.devices[0].script.push_back(message(JULIET));
        world.devices[1].script.push_back(message(ROMEO));
        world.settle();
        let broken = world.verdict(heronry_broker::testkit::Leniency::default());
        assert!(broken.is_empty(), "{what}: {broken:#?}");
    }
}

/// The rows then still name the dead edge, while the former leader has the session at its new one.
#[test]
fn a_resumption_that_a_hand_over_leaves_uncommitted_is_repeated() {
    for (device, seed) in (0..2).flat_map(|device| (0..3).map(move |seed| (device, seed))) {
        for steps in 0.. {
            let mut world = quiet(Topology::Apart, seed);
            let shard = world.shard_of(&world.devices[device].account);
            world.unaware_of_deaths = Some(shard);
            world.fault(Fault::Node {
                node: device,
                keep_messages: false,
                keep_batches: false,
            });
            world.restart_edges();
            world.run(steps);
            if world.devices[device].log.resumed > 0 {
                break;
            }
            world.fault(Fault::Deposed {
                shard,
                keep_messages: false,
                keep_batches: false,
            });
            world.settle();
            let log = &world.devices[device].log;
            assert_eq!((log.resumed, log.rebound), (1, 0), "{:?}", (device, seed, steps));
        }
    }
}

/// The former edge reports its closed socket late, and has the only state of the session that outlives the leader.
#[test]
fn an_edge_keeps_a_session_until_its_move_is_committed() {
    for (seed, after) in (0..4).flat_map(|seed| (1..8).map(move |after| (seed, after))) {
        for before in 0.. {
            let mut world = quiet(Topology::Apart, seed);
            let shard = world.shard_of(&world.devices[1].account);
            world.stall(Stall::Edge(SECOND_EDGE));
            world.devices[1].roams += 1;
            world.fault(Fault::Socket { device: 1 });
            world.run(before);
            if world.devices[1].log.resumed > 0 {
                break;
            }
            world.go_on();
            world.run(after);
            world.fault(Fault::Leader {
                shard,
                keep_messages: true,
                keep_batches: false,
            });
            world.settle();
            let log = &world.devices[1].log;
            assert_eq!((log.resumed, log.rebound), (1, 0), "{:?}", (seed, before, after));
        }
    }
}

fn full(jid: &str) -> FullJid {
    FullJid::parse(jid).expect("a proper address")
}

fn say(world: &mut World, who: &str, xml: &str) {
    let element = Element::parse(xml, &Limits::trusted()).expect("an element");
    world.say(&full(who), &element);
}

/// The texts that a device has heard.
fn texts(heard: &[(FullJid, Element)], who: &str) -> Vec<String> {
    let messages = heard
        .iter()
        .filter(|(by, element)| by.as_str() == who && element.name() == "message");
    let texts = messages.filter_map(|(_, message)| Some(message.child("body", CLIENT)?.text()));
    texts.collect()
}

fn all_die(world: &mut World) {
    for node in 0..3 {
        world.fault(Fault::Node {
            node,
            keep_messages: false,
            keep_batches: true,
        });
    }
    world.restart_edges();
    // Devices notice.
    world.quiet();
}

/// XEP-0198 §5 cannot be kept when everybody is gone who knew how many stanzas had been handled. What comes for the
/// device until it is back is not lost for that, and those who see it hear nothing.
#[test]
fn who_could_not_resume_gets_the_messages_that_came_meanwhile() {
    let text = "romeo and juliet see each other\n\
                romeo/orchard connects managed\n\
                juliet/balcony connects managed\n\
                romeo/orchard > <presence/>\n\
                juliet/balcony > <presence/>\n";
    let conversation = Conversation::read(text).expect("a conversation");
    for seed in 0..4 {
        let mut world = World::stage(Topology::Alone, seed, &conversation);
        let _ = conversation::play(&conversation, &mut world);
        world.quiet();
        all_die(&mut world);
        world.connect(&full(JULIET), How::Resuming);
        say(&mut world, JULIET, &format!("<presence xmlns='{CLIENT}'/>"));
        for text in ["one", "two"] {
            say(&mut world, JULIET, &chat(text));
        }
        let heard = world.quiet();
        let gone = heard.iter().any(|(who, element)| {
            who.as_str() == JULIET
                && element.name() == "presence"
                && element.attr("from") == Some(ROMEO)
                && element.attr("type") == Some("unavailable")
        });
        assert!(!gone, "seed {seed}: {heard:?}");
        world.connect(&full(ROMEO), How::Resuming);
        say(&mut world, ROMEO, &format!("<presence xmlns='{CLIENT}'/>"));
        let heard = world.quiet();
        assert_eq!(texts(&heard, ROMEO), ["one", "two"], "seed {seed}: {heard:?}");
    }
}

fn chat(text: &str) -> String {
    format!("<message xmlns='{CLIENT}' to='romeo@example.org' type='chat'><body>{text}</body></message>")
}

/// Juliet sends a message, which the faults meet at each of its steps, and then another. Romeo's session is lost, and his next one
/// gets both once, unless he has had the first.
fn next_session_gets_each_once(faults: impl Fn(&mut World, Fault)) {
    let text = "romeo/orchard connects managed\n\
                juliet/balcony connects managed\n\
                romeo/orchard > <presence/>\n";
    let conversation = Conversation::read(text).expect("a conversation");
    for (seed, steps) in (0..2).flat_map(|seed| (0..12).map(move |steps| (seed, steps))) {
        let mut world = World::stage(Topology::Apart, seed, &conversation);
        let _ = conversation::play(&conversation, &mut world);
        world.quiet();
        say(&mut world, JULIET, &chat("one"));
        world.run(steps);
        world.stall(Stall::Edge(SECOND_EDGE));
        world.cut(&full(ROMEO));
        let leader_dies = Fault::Leader {
            shard: world.shard_of(&full(ROMEO).bare()),
            keep_messages: true,
            keep_batches: true,
        };
        faults(&mut world, leader_dies);
        (0..8).for_each(|_| world.sleep(1));
        say(&mut world, JULIET, &chat("two"));
        let has_seen_it = texts(&world.quiet(), ROMEO) == ["one"];
        world.go_on();
        world.quiet();
        world.connect(&full(ROMEO), How::Managed);
        say(&mut world, ROMEO, &format!("<presence xmlns='{CLIENT}'/>"));
        let texts = texts(&world.quiet(), ROMEO);
        let is_right = texts == ["one", "two"] || (has_seen_it && texts == ["two"]);
        assert!(is_right, "{:?}: {texts:?}", (seed, steps));
    }
}

#[test]
fn a_message_that_an_edge_reports_after_its_repeat_is_stored_once() {
    next_session_gets_each_once(|world, leader_dies| world.fault(leader_dies));
}

#[test]
fn a_message_that_has_a_row_for_a_backup_and_is_repeated_is_stored_once() {
    next_session_gets_each_once(|world, leader_dies| {
        let shard = world.shard_of(&full(ROMEO).bare());
        world.administer(shard, Administer::Inspect(Inspect::KeepUnconfirmed(0)));
        world.fault(leader_dies);
    });
}

#[test]
fn a_message_that_waits_beside_its_repeat_when_its_session_ends_is_stored_once() {
    next_session_gets_each_once(|world, _| {
        let shard = world.shard_of(&full(ROMEO).bare());
        world.administer(shard, Administer::Inspect(Inspect::KeepUnconfirmed(0)));
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: true,
        });
        world.go_on();
    });
}
