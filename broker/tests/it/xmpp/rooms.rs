//! Rooms under faults: all occupants hear every message once and in one order, which is the archive's, and nobody
//! leaves.

use std::collections::BTreeMap;

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xep::{mam, muc, stanza_ids};
use heronry_xmpp::xml::{CLIENT, Element, Limits, StreamPrefixes};

const ROOM: &str = "hall@conference.example.org";
const OCCUPANTS: usize = 5;
const MESSAGES: usize = 20;

pub(crate) fn device(number: usize) -> FullJid {
    FullJid::parse(&format!("device{number}@example.org/desk")).unwrap()
}

pub(crate) fn say(world: &mut World, number: usize, xml: &str) {
    let element = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client());
    world.say(&device(number), &element.unwrap());
}

fn occupied_room(topology: Topology, seed: u64) -> World {
    room_of(OCCUPANTS, topology, seed)
}

fn room_of(occupants: usize, topology: Topology, seed: u64) -> World {
    let text: String = (0..occupants)
        .map(|number| format!("device{number}/desk connects managed\n"))
        .collect();
    let conversation = Conversation::read(&text).unwrap();
    let mut world = World::stage(topology, seed, &conversation);
    world.configure(|config| config.limits.muc.shown_occupants_max = OCCUPANTS as u32);
    conversation::play(&conversation, &mut world).unwrap();
    for number in 0..occupants {
        say(
            &mut world,
            number,
            &format!("<presence to='{ROOM}/{number}'><x xmlns='{}'/></presence>", muc::NS),
        );
        if number == 0 {
            let unlock = format!(
                "<query xmlns='{}'><x xmlns='jabber:x:data' type='submit'/></query>",
                muc::NS_OWNER
            );
            say(
                &mut world,
                0,
                &format!("<iq type='set' id='1' to='{ROOM}'>{unlock}</iq>"),
            );
        }
        if number < OCCUPANTS || number + 1 == occupants {
            world.quiet();
        }
    }
    world
}

/// A leader fails in one of its ways.
pub(crate) fn fault(draw: &mut Seed) -> Fault {
    let (shard, keep_messages, keep_batches) = (draw.below(3), draw.below(2) == 0, draw.below(2) == 0);
    match draw.below(4) {
        0 => Fault::Commit { shard },
        1 => Fault::Deposed {
            shard,
            keep_messages,
            keep_batches,
        },
        _ => Fault::Leader {
            shard,
            keep_messages,
            keep_batches,
        },
    }
}

/// Has every audience served by an actor, in slices of one or two. Returns a panic of the next actor in some shard.
pub(crate) fn use_actors(world: &mut World, draw: &mut Seed) -> Fault {
    let rows = 1 + draw.below(2);
    world.configure(|config| {
        (
            config.limits.pubsub.followers_at_once,
            config.limits.pubsub.follower_rows,
        ) = (0, rows);
        config.limits.entities_active_max = 3 - rows;
    });
    let shard = draw.below(3);
    Fault::Actors { shard, panics: 1 }
}

/// The ids of the messages in the room's archive.
fn archived(world: &mut World) -> Vec<String> {
    let mut ids: Vec<String> = Vec::new();
    loop {
        let after = ids.last().map(|id| format!("<after>{id}</after>")).unwrap_or_default();
        let query = format!(
            "<query xmlns='{}'><set xmlns='http://jabber.org/protocol/rsm'>{after}</set></query>",
            mam::NS
        );
        say(world, 0, &format!("<iq type='set' id='2' to='{ROOM}'>{query}</iq>"));
        let (known, heard) = (ids.len(), world.quiet());
        ids.extend(
            heard
                .iter()
                .filter_map(|(_, heard)| Some(heard.child("result", mam::NS)?.attr("id")?.to_owned())),
        );
        if ids.len() == known {
            return ids;
        }
    }
}

fn talk_through_a_fault(seed: u64, body_bytes: usize, by_actors: bool) {
    let mut draw = Seed::new(seed);
    let mut world = occupied_room([Topology::Apart, Topology::Together][draw.below(2)], seed);
    world.expect_fault(world.steps() + draw.below(400), fault(&mut draw));
    let panic = by_actors.then(|| use_actors(&mut world, &mut draw));
    let body = "x".repeat(body_bytes);
    for number in 0..MESSAGES {
        if let Some(panic) = panic.filter(|_| number == MESSAGES / 2) {
            world.fault(panic);
        }
        let message = format!("<message type='groupchat' id='{number}' to='{ROOM}'><body>{body}</body></message>");
        say(&mut world, number % OCCUPANTS, &message);
        for _ in 0..draw.below(20) {
            world.step();
        }
    }
    let mut heard: BTreeMap<FullJid, Vec<String>> = BTreeMap::new();
    for (occupant, stanza) in [world.quiet(), world.quiet()].concat() {
        assert!(
            stanza.child("body", CLIENT).is_some(),
            "seed {seed}: {occupant} hears {stanza:?}"
        );
        let id = stanza.child("stanza-id", stanza_ids::NS).and_then(|id| id.attr("id"));
        heard.entry(occupant).or_default().push(id.unwrap().to_owned());
    }
    let archived = archived(&mut world);
    assert_eq!((archived.len(), heard.len()), (MESSAGES, OCCUPANTS), "seed {seed}");
    for (occupant, ids) in heard {
        let order: Vec<_> = ids
            .iter()
            .map(|id| archived.iter().position(|known| known == id).unwrap())
            .collect();
        assert_eq!(order, Vec::from_iter(0..MESSAGES), "seed {seed}: {occupant}");
    }
}

#[test]
fn occupants_hear_the_archives_order_whichever_leader_fails() {
    (0..150).for_each(|seed| talk_through_a_fault(seed, 10, false));
}

#[test]
fn order_holds_where_messages_wait_in_the_queues_of_sessions() {
    (0..40).for_each(|seed| talk_through_a_fault(seed, 16 << 10, false));
}

#[test]
fn order_holds_where_the_rooms_actors_cut_the_slices_and_panic() {
    (0..100).for_each(|seed| talk_through_a_fault(seed, if seed % 5 == 0 { 16 << 10 } else { 10 }, true));
}

#[test]
fn a_thousand_occupants_hear_one_order_while_each_core_dies() {
    let (mut world, mut said) = (room_of(1000, Topology::Apart, 1), Vec::new());
    let mut heard: BTreeMap<FullJid, Vec<String>> = BTreeMap::new();
    // One of them leads the room.
    for node in 2..5 {
        for round in 0..4 {
            for speaker in 0..3 {
                let id = format!("{node} {round} {speaker}");
                let message = format!("<message type='groupchat' id='{id}' to='{ROOM}'><body>hark</body></message>");
                say(&mut world, speaker, &message);
                said.push(id);
            }
            for _ in 0..500 {
                world.step();
            }
            if round == 2 {
                world.fault(Fault::Node {
                    node,
                    keep_messages: node == 2,
                    keep_batches: node == 3,
                });
            }
        }
        for (occupant, stanza) in [world.quiet(), world.quiet()].concat() {
            assert!(stanza.child("body", CLIENT).is_some(), "{occupant} hears {stanza:?}");
            heard
                .entry(occupant)
                .or_default()
                .push(stanza.attr("id").unwrap().to_owned());
        }
    }
    let mut orders = Vec::from_iter(heard.into_values());
    assert_eq!(orders.len(), 1000);
    orders.dedup();
    assert_eq!(orders.len(), 1, "{:?}", &orders[..2]);
    orders[0].sort();
    assert_eq!(orders[0], said);
}

#[test]
fn session_that_ends_during_a_failover_exits_once() {
    for seed in 0..60 {
        let mut draw = Seed::new(seed);
        let mut world = occupied_room(Topology::Apart, seed);
        world.expect_fault(world.steps() + draw.below(30), fault(&mut draw));
        world.hang_up(&device(1));
        let heard = [world.quiet(), world.quiet()].concat();
        let exits = heard
            .iter()
            .filter(|(_, stanza)| stanza.attr("type") == Some("unavailable"));
        assert_eq!(
            (exits.count(), heard.len()),
            (OCCUPANTS - 1, OCCUPANTS - 1),
            "seed {seed}"
        );
    }
}

#[test]
fn a_new_leader_reads_quiet_rooms_later_and_their_occupants_still_hear_and_leave() {
    let conversation = Conversation::read("device0/desk connects managed\ndevice1/desk connects managed\n").unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    world.configure(|config| config.limits.muc.rooms_per_session_max = 200);
    conversation::play(&conversation, &mut world).unwrap();
    let shard = world.shard_of(&device(1).bare());
    let room = |number: usize| format!("hall{number:03}@conference.example.org");
    let mut read_after_entering = |rooms: std::ops::Range<usize>| {
        for room in rooms.map(room) {
            let enter = |nick| format!("<presence to='{room}/{nick}'><x xmlns='{}'/></presence>", muc::NS);
            let unlock = format!(
                "<query xmlns='{}'><x xmlns='jabber:x:data' type='submit'/></query>",
                muc::NS_OWNER
            );
            say(&mut world, 0, &enter(0));
            say(
                &mut world,
                0,
                &format!("<iq type='set' id='1' to='{room}'>{unlock}</iq>"),
            );
            world.drain();
            say(&mut world, 1, &enter(1));
            world.drain();
        }
        (0..30).for_each(|_| world.sleep(1));
        world.quiet();
        fail_over(&mut world, shard)
    };
    let (few, many) = (read_after_entering(0..40), read_after_entering(40..120));

    say(
        &mut world,
        0,
        &format!(
            "<message type='groupchat' to='{}'><body>hello</body></message>",
            room(119)
        ),
    );
    say(&mut world, 1, "<presence/>");
    world.drain();
    let mut heard = std::iter::from_fn(|| world.hear(&device(1)));
    assert!(heard.any(|it| it.child("body", CLIENT).is_some()));
    say(&mut world, 1, "<presence type='unavailable'/>");
    world.drain();
    fail_over(&mut world, shard);
    world.sleep(1);
    let is_exit = |(who, it): &(FullJid, Element)| *who == device(0) && it.attr("type") == Some("unavailable");
    assert_eq!(world.quiet().into_iter().filter(is_exit).count(), 120);
    assert!(many < few + 40, "{few} rows with 40 rooms, and {many} with 120");
}

/// Replaces a shard's leader, and returns the rows that are read before any time has passed.
fn fail_over(world: &mut World, shard: usize) -> usize {
    let before = world.work().rows_read;
    world.fault(Fault::Leader {
        shard,
        keep_messages: true,
        keep_batches: true,
    });
    world.drain();
    world.work().rows_read - before
}
