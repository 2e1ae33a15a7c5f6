//! The promises of docs/reference/design.md §4, with something going wrong at every step.

use proptest::prelude::*;

use crate::world::World;
use heronry_broker::testkit::{Act, Device, Fault, Leniency, Seed, Topology, conversation};
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::xml::Element;

fn to(jid: &str) -> Jid {
    Jid::parse(jid).expect("a proper address")
}

fn message(jid: &str) -> Act {
    Act::Message { to: to(jid) }
}

/// Two devices on two edges and of two shards: 1:1 messages both ways, to bare and full addresses, requests that write
/// to the own account and to another, pings between devices, a socket that is lost.
pub(crate) fn balcony(topology: Topology, seed: u64) -> World {
    let (romeo, juliet) = ("romeo@example.org/orchard", "juliet@example.org/balcony");
    let (romeos, juliets) = scripts(romeo, juliet);
    World::new(topology, seed, vec![(romeo, true, romeos), (juliet, true, juliets)])
}

/// The same, of devices that log in, and come back, with one request (XEP-0388).
pub(crate) fn balcony_at_once(topology: Topology, seed: u64) -> World {
    let device = |jid: &str| Device::at_once(jid, Vec::new());
    let mut devices = ["romeo@example.org/orchard", "juliet@example.org/balcony"].map(device);
    let [romeo, juliet] = &mut devices;
    let (romeos, juliets) = scripts(romeo.full().as_str(), juliet.full().as_str());
    (romeo.script, juliet.script) = (romeos.into(), juliets.into());
    World::of(topology, seed, devices.into())
}

fn scripts(romeo: &str, juliet: &str) -> (Vec<Act>, Vec<Act>) {
    let romeos = vec![
        message("juliet@example.org"),
        Act::Count { to: None },
        message(juliet),
        Act::Count {
            to: Some(to("juliet@example.org")),
        },
        Act::Ping { to: to(juliet) },
        message("juliet@example.org"),
        Act::Count { to: None },
        message(juliet),
    ];
    let juliets = vec![
        message(romeo),
        Act::Cut,
        message("romeo@example.org"),
        Act::Count { to: None },
        message(romeo),
    ];
    (romeos, juliets)
}

type Scene = fn(Topology, u64) -> World;

pub(crate) fn steps_of(scene: Scene, topology: Topology, seed: u64) -> usize {
    let mut world = scene(topology, seed);
    while world.run(1) {}
    world.steps()
}

pub(crate) fn check(mut world: World, leniency: Leniency, what: &dyn std::fmt::Debug) {
    world.settle();
    let broken = world.verdict(leniency);
    assert!(broken.is_empty(), "{what:?}: {broken:#?}\n{}", world.situation());
}

/// A device that has not been told how to resume binds again after a failure, and gets again what it could not confirm.
pub(crate) const BEFORE_ENABLED: Leniency = Leniency {
    sessions_die: false,
    two_may_die: false,
    before_enabled: true,
};

/// As [`check`], and no resumption has failed.
pub(crate) fn check_resumed(mut world: World, leniency: Leniency, what: &dyn std::fmt::Debug) {
    world.settle();
    for device in &world.devices {
        assert_eq!(device.log.rebound, 0, "{what:?}: {} has begun anew", device.account);
    }
    check(world, leniency, what);
}

#[test]
fn without_a_fault_everything_comes_once_and_in_order() {
    for topology in [Topology::Apart, Topology::Together, Topology::Alone] {
        for seed in 0..50 {
            check(balcony(topology, seed), Leniency::default(), &(topology, seed));
            check(balcony_at_once(topology, seed), Leniency::default(), &(topology, seed));
        }
    }
}

pub(crate) fn at_every_step(topology: Topology, seed: u64, leniency: Leniency, faults: &[Fault]) {
    at_every_step_of(balcony, topology, seed, leniency, faults);
}

fn at_every_step_of(scene: Scene, topology: Topology, seed: u64, leniency: Leniency, faults: &[Fault]) {
    for fault in faults {
        for step in 0..steps_of(scene, topology, seed) {
            let mut world = scene(topology, seed);
            world.run(step);
            world.fault(*fault);
            check(world, leniency, &(topology, seed, step, fault));
        }
    }
}

fn leader_faults() -> Vec<Fault> {
    let mut faults = Vec::new();
    for shard in 0..3 {
        for keep_messages in [false, true] {
            for keep_batches in [false, true] {
                faults.push(Fault::Leader {
                    shard,
                    keep_messages,
                    keep_batches,
                });
            }
        }
        faults.push(Fault::Commit { shard });
    }
    faults
}

fn node_faults(nodes: std::ops::Range<usize>) -> Vec<Fault> {
    let mut faults = Vec::new();
    for node in nodes {
        for keep_messages in [false, true] {
            for keep_batches in [false, true] {
                faults.push(Fault::Node {
                    node,
                    keep_messages,
                    keep_batches,
                });
            }
        }
    }
    faults
}

#[test]
fn a_leader_changes_at_every_step() {
    at_every_step(Topology::Apart, 1, Leniency::default(), &leader_faults());
}

#[test]
fn a_leader_changes_at_every_step_beside_the_edges() {
    at_every_step(Topology::Together, 2, Leniency::default(), &leader_faults());
    // Juliet has just got what waited for her when the next message is committed.
    let fault = Fault::Leader {
        shard: 1,
        keep_messages: false,
        keep_batches: false,
    };
    at_every_step(Topology::Together, 6, Leniency::default(), &[fault]);
}

#[test]
fn a_read_fails_at_every_step() {
    let faults = [0, 1, 2].map(|shard| Fault::Read { shard });
    for topology in [Topology::Apart, Topology::Together, Topology::Alone] {
        at_every_step(topology, 14, Leniency::default(), &faults);
    }
}

#[test]
fn an_edge_dies_at_every_step() {
    at_every_step(Topology::Apart, 3, Leniency::default(), &node_faults(0..2));
}

#[test]
fn an_edge_is_taken_for_dead_and_returns_at_every_step() {
    let faults = [(0, false), (0, true), (1, false), (1, true)];
    let faults = faults.map(|(edge, keep_messages)| Fault::GivenUp { edge, keep_messages });
    at_every_step(Topology::Apart, 15, Leniency::default(), &faults[1..3]);
    at_every_step(Topology::Machines, 17, Leniency::default(), &faults[..1]);
    at_every_step_of(balcony_at_once, Topology::Apart, 16, Leniency::default(), &faults[3..]);
}

#[test]
fn the_shards_keep_their_rounds_and_other_sessions_when_an_edge_returns() {
    let mut world = balcony(Topology::Apart, 15);
    world.settle();
    let seen = |world: &World| {
        let terms = Vec::from_iter(world.each_shard().map(|shard| shard.term()));
        (
            terms,
            Vec::from_iter(world.devices.iter().map(|device| device.log.resumed)),
        )
    };
    let (terms, resumed) = seen(&world);
    let (edge, keep_messages) = (0, false);
    world.fault(Fault::GivenUp { edge, keep_messages });
    world.settle();
    assert_eq!(seen(&world), (terms, vec![resumed[0] + 1, resumed[1]]));
}

#[test]
fn a_core_node_dies_at_every_step() {
    at_every_step(Topology::Apart, 4, Leniency::default(), &node_faults(2..5));
}

#[test]
fn a_node_with_edge_and_core_dies_at_every_step() {
    for fault in node_faults(0..3) {
        for step in 0..steps_of(balcony, Topology::Together, 5) {
            let mut world = balcony(Topology::Together, 5);
            world.run(step);
            let leniency = BEFORE_ENABLED;
            world.fault(fault);
            check_resumed(world, leniency, &(step, fault));
        }
    }
}

#[test]
fn a_socket_is_lost_at_every_step() {
    let faults = [Fault::Socket { device: 0 }, Fault::Socket { device: 1 }];
    for topology in [Topology::Apart, Topology::Together, Topology::Alone] {
        at_every_step(topology, 6, BEFORE_ENABLED, &faults);
    }
}

/// Nothing is lost but the stream, also when its shard starts over meanwhile.
#[test]
fn an_edge_ends_its_streams_at_every_step() {
    let unavailables = [Fault::Unavailable { edge: 0 }, Fault::Unavailable { edge: 1 }];
    for topology in [Topology::Apart, Topology::Together] {
        at_every_step(topology, 11, Leniency::default(), &unavailables);
    }
    at_every_step_of(
        balcony_at_once,
        Topology::Alone,
        12,
        Leniency::default(),
        &unavailables[..1],
    );
    for (edge, shard) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)] {
        for step in 0..steps_of(balcony, Topology::Apart, 13) {
            let mut world = balcony(Topology::Apart, 13);
            world.run(step);
            world.fault(Fault::Unavailable { edge });
            world.run(step % 4);
            world.fault(Fault::Commit { shard });
            check(world, Leniency::default(), &(edge, shard, step));
        }
    }
}

/// docs/reference/design.md §4.2: what is accepted is in a shard and at an edge. The shard starts over, and the edge dies before
/// it has attached.
#[test]
fn a_shard_starts_over_and_an_edge_dies_at_every_step() {
    let leniency = Leniency {
        sessions_die: true,
        two_may_die: false,
        before_enabled: false,
    };
    let all = [(0, 0), (0, 1), (1, 0), (1, 1), (2, 0), (2, 1)].map(|(shard, edge)| (8, shard, edge));
    // In the other one Juliet's socket is lost, too, and that is not committed.
    for (seed, shard, edge) in all.into_iter().chain([(9, 1, 1)]) {
        for step in 0..steps_of(balcony, Topology::Apart, seed) {
            let mut world = balcony(Topology::Apart, seed);
            world.run(step);
            world.fault(Fault::Commit { shard });
            world.fault(Fault::Node {
                node: edge,
                keep_messages: false,
                keep_batches: false,
            });
            check(world, leniency, &(seed, shard, edge, step));
        }
    }
}

/// The same when the shard gets another leader by plan: the former one says what was under way, or it would be gone
/// with the edge.
#[test]
fn a_leader_is_deposed_and_an_edge_dies_at_every_step() {
    let leniency = Leniency {
        sessions_die: true,
        two_may_die: false,
        before_enabled: false,
    };
    for (shard, edge) in [(0, 0), (0, 1), (1, 0), (1, 1), (2, 0), (2, 1)] {
        for (seed, keep_batches) in [(8, false), (10, true)] {
            for step in 0..steps_of(balcony, Topology::Apart, seed) {
                let mut world = balcony(Topology::Apart, seed);
                world.run(step);
                world.fault(Fault::Deposed {
                    shard,
                    keep_messages: keep_batches,
                    keep_batches,
                });
                world.fault(Fault::Node {
                    node: edge,
                    keep_messages: false,
                    keep_batches: false,
                });
                check(world, leniency, &(seed, shard, edge, step));
            }
        }
    }
}

/// What comes to an edge when the socket is gone is as safe there as before, also when the shard starts over and
/// forgets it.
#[test]
fn a_socket_is_lost_and_a_shard_starts_over_at_every_step() {
    for (device, shard) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)] {
        for step in 0..steps_of(balcony, Topology::Apart, 9) {
            for later in [0, 3] {
                let mut world = balcony(Topology::Apart, 9);
                world.run(step);
                world.fault(Fault::Socket { device });
                world.run(later);
                world.fault(Fault::Commit { shard });
                check(world, Leniency::default(), &(device, shard, step, later));
            }
        }
    }
}

#[test]
fn who_comes_back_needs_no_password() {
    for topology in [Topology::Apart, Topology::Alone] {
        let mut world = balcony_at_once(topology, 1);
        world.settle();
        let logs = world.devices.iter().map(|device| &device.log);
        let seen: Vec<_> = logs.map(|log| (log.tokens, log.by_token, log.resumed)).collect();
        // Romeo stays, Juliet loses her connection once.
        assert_eq!(seen, [(1, 0, 0), (1, 1, 1)]);
    }
}

#[test]
fn whatever_happens_to_who_logs_in_with_one_request_is_as_with_many() {
    let sockets = [Fault::Socket { device: 0 }, Fault::Socket { device: 1 }];
    let faults = [&leader_faults()[..], &node_faults(0..2), &sockets].concat();
    at_every_step_of(balcony_at_once, Topology::Apart, 8, Leniency::default(), &faults);
    at_every_step_of(balcony_at_once, Topology::Alone, 9, Leniency::default(), &sockets);
}

/// Juliet looks away from her device while Romeo types and writes.
pub(crate) fn looking_away(topology: Topology, seed: u64) -> World {
    let state = |jid: &str| Act::ChatState { to: to(jid) };
    let romeo = vec![
        state("juliet@example.org/balcony"),
        message("juliet@example.org/balcony"),
        state("juliet@example.org/balcony"),
        state("juliet@example.org"),
        message("juliet@example.org"),
        state("juliet@example.org/balcony"),
        Act::Ping {
            to: to("juliet@example.org/balcony"),
        },
        state("juliet@example.org/balcony"),
    ];
    let juliet = vec![
        Act::Active(false),
        Act::Count { to: None },
        message("romeo@example.org/orchard"),
        Act::Active(true),
        Act::Active(false),
        Act::Count { to: None },
    ];
    let devices = vec![
        ("romeo@example.org/orchard", true, romeo),
        ("juliet@example.org/balcony", true, juliet),
    ];
    World::new(topology, seed, devices)
}

#[test]
fn what_an_inactive_device_is_spared_is_neither_repeated_nor_reordered() {
    let faults = [
        Fault::Leader {
            shard: 0,
            keep_messages: true,
            keep_batches: true,
        },
        Fault::Leader {
            shard: 2,
            keep_messages: false,
            keep_batches: false,
        },
        Fault::Socket { device: 1 },
    ];
    for topology in [Topology::Apart, Topology::Alone] {
        for seed in 0..20 {
            check(looking_away(topology, seed), Leniency::default(), &(topology, seed));
        }
        let mut world = looking_away(topology, 7);
        while world.run(1) {}
        for fault in faults {
            for step in 0..world.steps() {
                let mut world = looking_away(topology, 7);
                world.run(step);
                world.fault(fault);
                check(world, Leniency::default(), &(topology, step, fault));
            }
        }
    }
}

/// Several things go wrong, at any time; everybody comes back. If the world `is_congested`, sessions have credit for about
/// two stanzas, and a shard's messages to edges may pile up before a fault.
fn storm(topology: Topology, seed: u64, is_congested: bool) {
    let mut world = balcony(topology, seed);
    if is_congested {
        world.configure(|config| config.limits.session_credit_bytes = 200);
    }
    let mut draw = Seed::new(seed ^ 0x5eed);
    for _ in 0..1 + draw.below(4) {
        world.run(draw.below(120));
        let (keep_messages, keep_batches) = (draw.below(2) == 0, draw.below(2) == 0);
        let shards = world.disks().count();
        if is_congested && draw.below(2) == 0 {
            let shard = world.shard_of(&world.devices[1].account);
            world.run_with_stalled_links(shard);
        }
        world.fault(match draw.below(5) {
            0 => Fault::Leader {
                shard: draw.below(shards),
                // Within one process, what a shard has sent to a living edge arrives.
                keep_messages: keep_messages || topology == Topology::Alone,
                keep_batches,
            },
            1 => Fault::Commit {
                shard: draw.below(shards),
            },
            2 => Fault::Socket { device: draw.below(2) },
            3 => Fault::Split { factor: 2 },
            _ => Fault::Node {
                node: draw.below(5),
                keep_messages,
                keep_batches,
            },
        });
        world.restart_edges();
    }
    // Two deaths within one failover may take both places a session was in: what is left is that nothing is invented,
    // reordered, or carried out twice.
    let leniency = Leniency {
        sessions_die: true,
        two_may_die: true,
        before_enabled: false,
    };
    check(world, leniency, &(topology, seed));
}

/// Stored messages begin to drain between two messages of one sender, and then the leader dies.
#[test]
fn a_message_that_waits_for_stored_ones_stays_behind_one_in_flight() {
    for seed in [23_395, 24_251, 26_213, 13_065_226_187_397_997_991] {
        storm(Topology::Together, seed, false);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn a_storm_invents_nothing_and_executes_nothing_twice(
        topology in prop_oneof![Just(Topology::Apart), Just(Topology::Together), Just(Topology::Alone)],
        seed: u64,
        is_congested: bool,
    ) {
        storm(topology, seed, is_congested);
    }
}

/// The files of `tests/conversations`, which the node's tests play over TCP.
#[test]
fn conversations_come_true_wherever_edges_and_shards_are() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations");
    let mut failed = Vec::new();
    let mut played = 0;
    for (name, conversation) in conversation::read_all(directory.as_ref()) {
        played += 1;
        let stages = [Topology::Apart, Topology::Together, Topology::Alone]
            .into_iter()
            .flat_map(|topology| (0..4).map(move |seed| (topology, seed)));
        let play = |(topology, seed)| {
            let mut world = World::stage(topology, seed, &conversation);
            let problem = conversation::play(&conversation, &mut world).err()?;
            Some(format!("{name}, {topology:?}, seed {seed}: {problem}"))
        };
        failed.extend(stages.into_iter().find_map(play));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    assert!(played > 0, "there are no conversations");
}

/// The world, in which a shard gets another leader before one of the things that are said.
pub(crate) struct Shaken {
    pub(crate) world: World,
    pub(crate) shard: usize,
    /// So many things are said before.
    pub(crate) left: usize,
}

impl conversation::Stage for Shaken {
    fn connect(&mut self, who: &FullJid, how: conversation::How) {
        self.world.connect(who, how);
    }

    fn disconnect(&mut self, who: &FullJid) {
        self.world.disconnect(who);
    }

    fn cut(&mut self, who: &FullJid) {
        self.world.cut(who);
    }

    fn say(&mut self, who: &FullJid, element: &Element) {
        if self.left == 0 {
            self.world.calm();
            self.world.fault(Fault::Leader {
                shard: self.shard,
                keep_messages: true,
                keep_batches: true,
            });
        }
        self.left = self.left.wrapping_sub(1);
        self.world.say(who, element);
    }

    fn hear(&mut self, who: &FullJid) -> Option<Element> {
        self.world.hear(who)
    }

    fn quiet(&mut self) -> Vec<(FullJid, Element)> {
        self.world.quiet()
    }
}

/// Of the death of a core node devices notice nothing. When a device says that it is available soon after that, the new
/// leader cannot know whether it is the first time, and tells it again who else is: so it is said before.
#[test]
fn conversations_come_true_whatever_leader_changes() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations");
    let mut failed = Vec::new();
    for (name, conversation) in conversation::read_all(directory.as_ref()) {
        let faults = conversation
            .said_when_available()
            .flat_map(|left| (0..3).map(move |shard| (left, shard)));
        let play = |(left, shard)| {
            let world = World::stage(Topology::Apart, 1, &conversation);
            let problem = conversation::play(&conversation, &mut Shaken { world, shard, left }).err()?;
            Some(format!("{name}, shard {shard} at {left}: {problem}"))
        };
        failed.extend(faults.filter_map(play).take(1));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
