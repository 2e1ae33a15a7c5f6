//! A session outlives its edge and its leader together, by its copy at a third node (docs/decisions/0016-second-copy.md).

use std::time::Duration;

use super::promises::{BEFORE_ENABLED, balcony, balcony_at_once, check_resumed, looking_away};
use crate::mqtt::faults::{node_dies, take_steps};
use crate::world::World;
use crate::xmpp::rooms::{device, say, use_actors};
use heronry_broker::levels;
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Fault, Leniency, Seed, Stall, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xep::{muc, pubsub};
use heronry_xmpp::xml::{CLIENT, Element};

const SHARING: [Topology; 2] = [Topology::Together, Topology::Machines];
pub(super) const DEVICES: usize = 8;
const ROOM: &str = "hall@conference.example.org";

type Scene = fn(Topology, u64) -> World;

pub(super) fn death(machine: usize, variant: usize) -> Fault {
    Fault::Machine {
        machine,
        keep_messages: variant & 1 == 1,
        keep_batches: variant & 2 == 2,
    }
}

pub(super) fn hand_over(shard: usize, keep: bool) -> Fault {
    Fault::Deposed {
        shard,
        keep_messages: keep,
        keep_batches: keep,
    }
}

/// A scene whose two devices are each led on the machine of their edge.
fn placed(scene: Scene, topology: Topology, seed: u64) -> World {
    let mut world = scene(topology, seed);
    world.raise_level_at_edges();
    for machine in 0..2 {
        let shard = world.shard_of(&world.devices[machine].account);
        while world.node_of_leader(shard) != core_of(topology, machine) {
            world.fault(Fault::Leader {
                shard,
                keep_messages: true,
                keep_batches: true,
            });
        }
    }
    world
}

/// Fails at every step of a [`placed`] scene. `fail` gets one of the two machines, and what varies the failure.
fn at_every_step(scene: Scene, topology: Topology, seed: u64, fail: impl Fn(&mut World, usize, &mut Seed)) {
    let placed = || placed(scene, topology, seed);
    let (mut whole, mut draw) = (placed(), Seed::new(seed));
    while whole.run(1) {}
    for (step, machine) in (0..whole.steps()).flat_map(|step| [(step, 0), (step, 1)]) {
        let mut world = placed();
        world.run(step);
        fail(&mut world, machine, &mut draw);
        check_resumed(world, BEFORE_ENABLED, &(topology, seed, step, machine));
    }
}

fn core_of(topology: Topology, machine: usize) -> usize {
    machine + if topology == Topology::Machines { 2 } else { 0 }
}

fn dies(world: &mut World, machine: usize, draw: &mut Seed) {
    world.fault(death(machine, draw.below(4)));
}

fn dies_soon(world: &mut World, machine: usize, draw: &mut Seed) {
    world.run(draw.below(30));
    dies(world, machine, draw);
}

#[test]
fn a_node_with_both_roles_dies_at_every_step() {
    at_every_step(balcony, Topology::Together, 2, dies);
}

#[test]
fn a_machine_with_an_edge_and_a_core_dies_at_every_step() {
    at_every_step(balcony, Topology::Machines, 3, dies);
}

#[test]
fn a_machine_dies_at_every_step_of_logins_with_one_request() {
    at_every_step(balcony_at_once, Topology::Together, 4, dies);
}

/// With the later seed, a chat state finds no available resource, and its repeat finds one.
#[test]
fn a_machine_dies_at_every_step_of_an_inactive_device() {
    at_every_step(looking_away, Topology::Machines, 5, dies);
    at_every_step(looking_away, Topology::Together, 707, dies);
}

/// A bound session gets stanzas (RFC 6120 §7.1). XEP-0198 counts them only from `<enabled/>` on (§4), and without its id the
/// device cannot resume (§5). Two worlds that differ only in what the device has read look the same to the broker, so it has
/// to repeat the message in both, or lose it in one.
#[test]
fn only_a_device_knows_whether_it_has_read_a_message_before_enabled() {
    let mut repeated = 0;
    for (seed, machine) in (0..40).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let mut world = placed(balcony, Topology::Together, seed);
        let mut steps = 0;
        while world.devices[machine].log.messages() == 0 {
            assert!(world.run(1));
            steps += 1;
        }
        let device = &world.devices[machine];
        if device.is_online() || device.socket > 1 {
            continue;
        }
        let early = device.log.message_ids().next().unwrap().to_owned();
        // The last step has only brought bytes to the device.
        let [unread, read] = [steps - 1, steps].map(|steps| {
            let mut world = placed(balcony, Topology::Together, seed);
            world.run(steps);
            world.fault(death(machine, 0));
            world.settle();
            world.devices[machine]
                .log
                .message_ids()
                .filter(|id| *id == early)
                .count()
        });
        assert_eq!([unread, read], [1, 2], "seed {seed}");
        repeated += 1;
    }
    assert!(repeated > 0);
}

#[test]
fn the_edge_of_a_machine_dies_a_moment_before_its_core() {
    at_every_step(balcony, Topology::Machines, 6, |world, machine, draw| {
        node_dies(world, draw, machine);
        dies_soon(world, machine, draw);
    });
}

/// With 12 and 23, the next round repeats a resumption of which the holder has a copy. With 123, an edge dies with a message
/// that it has written before `<enable/>` came.
#[test]
fn a_shard_starts_over_and_its_machine_dies_at_every_step() {
    for seed in [7, 12, 23, 123] {
        at_every_step(balcony, Topology::Together, seed, |world, machine, draw| {
            let shard = world.shard_of(&world.devices[machine].account);
            world.fault(Fault::Commit { shard });
            dies_soon(world, machine, draw);
        });
    }
}

/// With the later seed, an edge dies with a message that it has written between `<enable/>` and `<enabled/>`.
#[test]
fn a_leader_hands_over_and_its_machine_dies_at_every_step() {
    for seed in [8, 25] {
        at_every_step(balcony, Topology::Together, seed, |world, machine, draw| {
            let shard = world.shard_of(&world.devices[machine].account);
            world.fault(hand_over(shard, draw.below(2) == 0));
            dies_soon(world, machine, draw);
        });
    }
}

#[test]
fn changes_for_the_holder_are_lost_at_every_step() {
    at_every_step(balcony, Topology::Together, 9, |world, machine, draw| {
        let shard = world.shard_of(&world.devices[machine].account);
        world.fault(Fault::Followers { shard });
        world.settle();
        dies(world, machine, draw);
    });
}

/// Devices that are subscribed to a pubsub node and are in a room. The even ones are at the first edge.
pub(super) fn crowd(topology: Topology, seed: u64) -> World {
    let text: String = (0..DEVICES)
        .map(|who| format!("device{who}/desk connects managed\n"))
        .collect();
    let conversation = Conversation::read(&text).unwrap();
    let mut world = World::stage(topology, seed, &conversation);
    world.raise_level_at_edges();
    conversation::play(&conversation, &mut world).unwrap();
    let open = "<field var='pubsub#publish_model'><value>open</value></field>";
    let form = format!("<x xmlns='jabber:x:data' type='submit'>{open}</x>");
    let creation = format!("<create node='news'/><configure>{form}</configure>");
    request(&mut world, 0, &creation);
    for who in 0..DEVICES {
        say(&mut world, who, "<presence/>");
        let entry = format!("<presence to='{ROOM}/{who}'><x xmlns='{}'/></presence>", muc::NS);
        say(&mut world, who, &entry);
        if who == 0 {
            let form = "<x xmlns='jabber:x:data' type='submit'/>";
            let unlock = format!("<query xmlns='{}'>{form}</query>", muc::NS_OWNER);
            say(
                &mut world,
                0,
                &format!("<iq type='set' id='1' to='{ROOM}'>{unlock}</iq>"),
            );
            world.quiet();
        }
        request(
            &mut world,
            who,
            &format!("<subscribe node='news' jid='{}'/>", device(who)),
        );
    }
    world.quiet();
    world
}

pub(super) fn request(world: &mut World, who: usize, xml: &str) {
    let pubsub = format!("<pubsub xmlns='{}'>{xml}</pubsub>", pubsub::NS);
    say(
        world,
        who,
        &format!("<iq type='set' id='1' to='pubsub.example.org'>{pubsub}</iq>"),
    );
}

/// A device publishes, speaks in the room, and writes to everybody.
pub(super) fn speak(world: &mut World, who: usize, number: usize, bytes: usize) {
    let body = format!("<body>{}</body>", "x".repeat(bytes));
    let item = format!("<item><e xmlns='urn:example'>{body}</e></item>");
    request(world, who, &format!("<publish node='news'>{item}</publish>"));
    let message = |kind: &str, to: &str| format!("<message type='{kind}' id='{number}:' to='{to}'>{body}</message>");
    say(world, who, &message("groupchat", ROOM));
    for to in 0..DEVICES {
        say(world, who, &message("chat", device(to).as_str()));
    }
}

/// Resumes the sessions of the devices that have lost their sockets.
pub(super) fn resume_all(world: &mut World) -> Vec<(FullJid, Element)> {
    let mut heard = world.quiet();
    for who in (0..DEVICES).map(device) {
        if !world.devices[world.told(&who)].is_online() {
            world.connect(&who, How::Resuming);
        }
    }
    heard.extend(world.quiet());
    heard.extend(world.quiet());
    heard
}

/// Each device has resumed, has seen nobody leave, and has got these messages of each kind once and in order.
pub(super) fn check_heard(world: &World, heard: &[(FullJid, Element)], numbers: &[usize], what: &str) {
    for who in (0..DEVICES).map(device) {
        assert_eq!(world.devices[world.told(&who)].log.rebound, 0, "{what}: {who}");
        let own = || heard.iter().filter(|(to, _)| *to == who).map(|(_, stanza)| stanza);
        assert!(own().all(|stanza| stanza.name() != "presence"), "{what}: {who}");
        for kind in ["headline", "groupchat", "chat"] {
            let ids = own().filter(|it| it.attr("type") == Some(kind)).map(|it| it.attr("id"));
            let got = Vec::from_iter(ids.map(|id| id.unwrap().split_once(':').unwrap().0.parse::<usize>().unwrap()));
            assert_eq!(got, numbers, "{what}: {kind} for {who}");
        }
    }
}

/// The shards that have sessions of an edge and are led on its machine, with the number of those sessions.
fn exposed(world: &World, topology: Topology, machine: usize) -> Vec<(usize, usize)> {
    let shards = Vec::from_iter(
        (machine..DEVICES)
            .step_by(2)
            .map(|who| world.shard_of(&device(who).bare())),
    );
    let led = (0..3).filter(|shard| world.node_of_leader(*shard) == core_of(topology, machine));
    let counted = led.map(|shard| (shard, shards.iter().filter(|it| **it == shard).count()));
    counted.filter(|(_, sessions)| *sessions > 0).collect()
}

/// A crowd in which a shard with sessions of the first edge is led on its machine. Returns that shard and their number.
pub(super) fn exposed_crowd(topology: Topology, seed: u64) -> (World, usize, usize) {
    let mut world = crowd(topology, seed);
    let shard = world.shard_of(&device(2).bare());
    while world.node_of_leader(shard) != core_of(topology, 0) {
        world.fault(hand_over(shard, true));
        world.quiet();
    }
    let (_, sessions) = exposed(&world, topology, 0)
        .into_iter()
        .find(|(it, _)| *it == shard)
        .unwrap();
    (world, shard, sessions)
}

fn uncopied(world: &World) -> usize {
    world.each_shard().map(|shard| shard.stats().uncopied).sum()
}

#[test]
fn notifications_and_the_messages_of_rooms_come_once_when_a_machine_dies() {
    for seed in 0..120 {
        let mut draw = Seed::new(seed);
        let (mut world, ..) = exposed_crowd(SHARING[draw.below(2)], seed);
        if seed % 3 == 0 {
            use_actors(&mut world, &mut draw);
        }
        let bytes = if seed % 8 == 0 { 12 << 10 } else { 10 };
        // The publisher is the node's owner, and may have to resume too.
        (1..=3).for_each(|number| speak(&mut world, 0, number, bytes));
        for _ in 0..draw.below(500) {
            world.step();
        }
        world.fault(death(draw.below(4) / 3, draw.below(4)));
        let heard = resume_all(&mut world);
        check_heard(&world, &heard, &[1, 2, 3], &format!("seed {seed}"));
        assert_eq!(uncopied(&world), 0, "seed {seed}");
    }
}

#[test]
fn idle_sessions_outlive_the_machine_that_has_just_taken_their_shard_over() {
    for steps in 0..60 {
        let mut world = crowd(Topology::Together, steps as u64);
        world.configure(|config| config.recovery_slice = 1);
        let shard = world.shard_of(&device(2).bare());
        loop {
            let is_there = world.node_of_leader(shard) == 0;
            world.fault(hand_over(shard, true));
            if !is_there && world.node_of_leader(shard) == 0 {
                break;
            }
            world.quiet();
        }
        for _ in 0..steps {
            world.step();
        }
        world.fault(death(0, steps));
        let mut heard = resume_all(&mut world);
        speak(&mut world, 0, 1, 10);
        heard.extend(world.quiet());
        check_heard(&world, &heard, &[1], &format!("after {steps} steps"));
    }
}

#[test]
fn idle_sessions_outlive_a_machine_that_has_got_their_shard_in_the_takeover_of_another() {
    let mut cases = 0;
    for seed in 0..160 {
        let (mut world, mut draw) = (crowd(Topology::Together, seed), Seed::new(seed));
        world.configure(|config| config.recovery_slice = 1);
        let shard = world.shard_of(&device(2).bare());
        while world.node_of_leader(shard) == 0 {
            world.fault(hand_over(shard, true));
            world.quiet();
        }
        for _ in 0..2 {
            world.fault(hand_over(shard, true));
            take_steps(&mut world, &mut draw, 40);
        }
        if world.node_of_leader(shard) == 0 {
            cases += 1;
            world.fault(death(0, draw.below(4)));
            let mut heard = resume_all(&mut world);
            speak(&mut world, 0, 1, 10);
            heard.extend(world.quiet());
            check_heard(&world, &heard, &[1], &format!("seed {seed}"));
        }
    }
    assert!(cases >= 20, "{cases}");
}

#[test]
fn presence_and_flags_outlive_the_machine() {
    let (mut world, ..) = exposed_crowd(Topology::Together, 1);
    let query = |items: &str| format!("<query xmlns='jabber:iq:roster'>{items}</query>");
    say(&mut world, 2, &format!("<iq type='get' id='2'>{}</iq>", query("")));
    say(&mut world, 2, "<presence><status>here</status></presence>");
    world.quiet();
    world.fault(death(0, 0));
    resume_all(&mut world);
    let item = query("<item jid='nurse@example.org'/>");
    say(&mut world, 2, &format!("<iq type='set' id='3'>{item}</iq>"));
    say(
        &mut world,
        2,
        &format!("<presence type='probe' to='{}'/>", device(2).bare()),
    );
    let heard = world.quiet();
    let is_push = |stanza: &Element| stanza.name() == "iq" && stanza.attr("type") == Some("set");
    assert!(heard.iter().any(|(_, stanza)| is_push(stanza)), "{heard:?}");
    let mut statuses = heard.iter().filter_map(|(_, stanza)| stanza.child("status", CLIENT));
    assert!(statuses.any(|status| status.text() == "here"), "{heard:?}");
}

#[test]
fn outdated_presence_that_an_inactive_device_was_spared_does_not_count() {
    let (mut world, ..) = exposed_crowd(Topology::Together, 1);
    say(&mut world, 2, "<inactive xmlns='urn:xmpp:csi:0'/>");
    for who in [1, 3, 3] {
        world.quiet();
        say(&mut world, who, &format!("<presence to='{}'/>", device(2)));
    }
    assert!(world.quiet().is_empty());
    say(
        &mut world,
        1,
        &format!("<message type='chat' to='{}'><body/></message>", device(2)),
    );
    // The device's acknowledgement dies with the machine.
    assert!(world.until(0, |world| world.devices[2].note_shown()));
    world.fault(death(0, 0));
    let heard = resume_all(&mut world);
    let names = Vec::from_iter(heard.iter().map(|(_, stanza)| stanza.name()));
    assert_eq!(names, ["presence", "presence", "message"]);
}

#[test]
fn an_inactive_device_gets_no_repeat_if_its_edge_dies_while_it_drops_outdated_presence() {
    for seed in 0..60 {
        let mut draw = Seed::new(seed);
        let (mut world, shard, _) = exposed_crowd(SHARING[draw.below(2)], seed);
        if seed % 3 == 0 {
            world.fault(hand_over(shard, true));
        }
        say(&mut world, 2, "<inactive xmlns='urn:xmpp:csi:0'/>");
        world.quiet();
        for status in 0..3 {
            say(
                &mut world,
                1,
                &format!("<presence to='{}'><status>{status}</status></presence>", device(2)),
            );
        }
        say(
            &mut world,
            1,
            &format!("<message type='chat' to='{}'><body/></message>", device(2)),
        );
        if seed % 4 == 0 {
            world.run(draw.below(40));
            say(&mut world, 2, "<active xmlns='urn:xmpp:csi:0'/>");
        }
        // Presence is accepted before it reaches an edge, so it is lost with the messages of a leader.
        let mut keeps_presence = true;
        if seed % 5 == 0 {
            world.run(draw.below(40));
            keeps_presence = draw.below(2) == 0;
            world.fault(hand_over(shard, keeps_presence));
        }
        assert!(world.until(8, |world| world.devices[2].note_shown()), "seed {seed}");
        world.fault(death(0, 0));
        let heard = resume_all(&mut world);
        let texts = Vec::from_iter(
            heard
                .iter()
                .map(|(_, it)| it.child("status", CLIENT).map(|it| it.text().to_string())),
        );
        let (last, statuses) = texts.split_last().unwrap();
        assert!(
            last.is_none() && statuses.is_sorted_by(|one, next| one < next),
            "seed {seed}: {texts:?}"
        );
        if keeps_presence {
            assert_eq!(statuses.last(), Some(&Some("2".to_owned())), "seed {seed}");
        }
        assert_eq!(world.devices[2].log.rebound, 0, "seed {seed}");
    }
}

#[test]
fn only_exposed_sessions_have_copies_and_their_messages_need_no_commit() {
    for topology in SHARING {
        let (mut world, shard, sessions) = exposed_crowd(topology, 1);
        let held = |world: &World| Vec::from_iter(world.holders(shard).into_iter().map(|(_, copies)| copies));
        assert_eq!(held(&world), [sessions]);
        let batches = world.batches;
        say(
            &mut world,
            1,
            &format!("<message type='chat' to='{}'><body/></message>", device(2)),
        );
        while world.step() {}
        assert_eq!((world.devices[2].heard().len(), world.batches), (1, batches));

        for who in (0..DEVICES).map(device) {
            world.disconnect(&who);
        }
        world.quiet();
        assert!((0..3).all(|shard| world.holders(shard).is_empty()));
    }
}

#[test]
fn only_exposed_sessions_wait_for_a_holder_that_hangs_and_only_for_a_second() {
    let (mut world, shard, sessions) = exposed_crowd(Topology::Machines, 1);
    let (former, _) = world.holders(shard)[0];
    world.stall_followers(former);
    let spared = (0..DEVICES).find(|who| world.node_of_leader(world.shard_of(&device(*who).bare())) != 2 + who % 2);
    let spared = spared.unwrap();
    for to in [2, spared] {
        say(
            &mut world,
            spared,
            &format!("<message type='chat' to='{}'><body/></message>", device(to)),
        );
    }
    let heard = |world: &mut World| [2, spared].map(|who| world.devices[who].heard().len());
    while world.step() {}
    assert_eq!(heard(&mut world), [0, 1]);
    for _ in 0..3 {
        world.pass(Duration::from_millis(250));
        while world.step() {}
    }
    assert_eq!(heard(&mut world), [1, 1]);
    assert_eq!(world.holders(shard).len(), 2);

    // It never hears that it was replaced, and has to ask.
    world.fault(Fault::Followers { shard });
    world.go_on();
    for _ in 0..4 {
        world.quiet();
    }
    let holders = world.holders(shard);
    assert!(
        holders.len() == 1 && holders[0].0 != former && holders[0].1 == sessions,
        "{holders:?}"
    );
}

#[test]
fn a_new_leader_that_has_read_nothing_for_a_while_still_takes_the_holders_answer() {
    for seed in 0..8 {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        let (holder, _) = world.holders(shard)[0];
        world.fault(death(0, 0));
        if world.node_of_leader(shard) == holder {
            world.fault(hand_over(shard, true));
        }
        world.stall_followers(holder);
        while world.step() {}
        world.skip(Duration::from_secs(3));
        speak(&mut world, 1, 1, 10);
        while world.step() {}
        world.go_on();
        let heard = resume_all(&mut world);
        check_heard(&world, &heard, &[1], &format!("seed {seed}"));
    }
}

#[test]
fn a_silent_holder_is_awaited_and_after_that_hands_in_the_messages_of_lost_sessions() {
    let cases = [(5, 0, 0), (15, 0, 1), (15, 1, 1), (15, 2, 1)];
    for (seed, (silence, hand_overs, rebound)) in (0..4).flat_map(|seed| cases.map(|case| (seed, case))) {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        let (holder, _) = world.holders(shard)[0];
        let (who, what) = (device(2), (seed, silence, hand_overs));
        world.stall(Stall::Device(world.told(&who)));
        say(
            &mut world,
            1,
            "<message type='chat' id='late' to='device2@example.org'><body>!</body></message>",
        );
        world.quiet();
        world.fault(death(0, 0));
        if world.node_of_leader(shard) == holder {
            world.fault(hand_over(shard, true));
        }
        world.stall_followers(holder);
        (0..silence).for_each(|_| world.sleep(1));
        if rebound == 1 {
            world.fault(Fault::Followers { shard });
        }
        world.go_on();
        for _ in 0..hand_overs {
            world.fault(hand_over(shard, true));
            while world.step() {}
        }
        (0..15).for_each(|_| world.sleep(1));
        world.quiet();
        world.connect(&who, How::Resuming);
        assert_eq!(world.devices[world.told(&who)].log.rebound, rebound, "{what:?}");
        say(&mut world, 2, "<presence/>");
        let heard = world.quiet();
        let late = heard
            .iter()
            .filter(|(to, it)| *to == who && it.attr("id") == Some("late"));
        assert_eq!(late.count(), 1, "{what:?}");
    }
}

#[test]
fn the_copies_of_a_former_holder_are_not_used() {
    for seed in 0..4 {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        let (former, _) = world.holders(shard)[0];
        world.stall_followers(former);
        speak(&mut world, 0, 1, 10);
        let mut heard = [world.quiet(), world.quiet()].concat();
        world.fault(Fault::Followers { shard });
        world.go_on();
        world.fault(death(0, 0));
        heard.extend(resume_all(&mut world));
        check_heard(&world, &heard, &[1], &format!("seed {seed}"));
    }
}

#[test]
fn below_the_level_of_saved_sessions_messages_without_a_holder_are_committed_and_no_stale_copy_is_used() {
    for seed in 0..4 {
        let (mut world, shard, sessions) = exposed_crowd(Topology::Machines, seed);
        world.set_level(levels::SAVED_SESSIONS - 1);
        world.quiet();
        while world.node_of_leader(shard) != 2 {
            world.fault(hand_over(shard, true));
            world.quiet();
        }
        (3..5).for_each(|node| world.stall_followers(node));
        // The device never gets the message, and its sender is answered.
        world.stall(Stall::Device(2));
        let message = format!(
            "<message type='chat' id='kept' to='{}'><body>hi</body></message>",
            device(2)
        );
        say(&mut world, 1, &message);
        world.quiet();
        assert_eq!(world.each_shard().nth(shard).unwrap().stats().uncopied, sessions);
        world.fault(Fault::Followers { shard });
        world.fault(death(0, 0));
        world.go_on();
        let mut heard = resume_all(&mut world);
        assert_eq!(world.devices[2].log.rebound, 1, "seed {seed}");
        say(&mut world, 2, "<presence/>");
        heard.extend(world.quiet());
        let kept = heard.iter().filter(|(_, stanza)| stanza.attr("id") == Some("kept"));
        assert_eq!(kept.count(), 1, "seed {seed}");
    }
}

#[test]
fn sessions_are_copied_again_when_their_holder_dies_or_the_level_is_raised() {
    let (mut world, shard, sessions) = exposed_crowd(Topology::Machines, 1);
    let (node, _) = world.holders(shard)[0];
    world.fault(Fault::Node {
        node,
        keep_messages: false,
        keep_batches: false,
    });
    while world.step() {}
    assert_eq!(world.holders(shard), [(7 - node, sessions)]);

    let mut world = balcony(Topology::Together, 1);
    world.set_level(levels::COPIES - 1);
    world.settle();
    let copies = |world: &World| (0..3).flat_map(|shard| world.holders(shard)).count();
    let shard = world.shard_of(&world.devices[0].account);
    while world.node_of_leader(shard) != 0 {
        world.fault(hand_over(shard, true));
        world.settle();
    }
    assert_eq!(copies(&world), 0);
    world.set_level(levels::COPIES);
    assert!(copies(&world) > 0);
    world.fault(death(0, 0));
    check_resumed(world, Leniency::default(), &"raised");
}
