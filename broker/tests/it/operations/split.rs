//! Splits (`docs/decisions/0043-split.md`): what devices see, and where the rows are afterwards. Each cut in a world also
//! compares the copies with their rows.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::operations::restored::{restore_into, rows};
use crate::sessions::promises::{BEFORE_ENABLED, at_every_step, balcony, check, check_resumed};
use crate::world::World;
use heronry_broker::link::ShardId;
use heronry_broker::policy::{PolicyRequest, PolicyRow};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::split::{Action, DRAIN_TIMEOUT, Phase, Progress, Step};
use heronry_broker::tables::{OwnSlot, SHARD_SLOTS, Table};
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::rows::{is_lasting, session_resource};
use heronry_broker::testkit::{Fault, Leniency, Topology};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::xml::{CLIENT, Element};

const TOPOLOGIES: [Topology; 3] = [Topology::Apart, Topology::Together, Topology::Alone];

/// The steps of [`balcony`] after which its devices are in the middle of their scripts.
const LOGGED_IN: usize = 90;

fn new_leader(shard: usize, keep: bool) -> Fault {
    Fault::Leader {
        shard,
        keep_messages: keep,
        keep_batches: keep,
    }
}

fn death(node: usize) -> Fault {
    Fault::Node {
        node,
        keep_messages: false,
        keep_batches: false,
    }
}

fn device(name: &str) -> FullJid {
    FullJid::parse(&name.replace('/', "@example.org/")).unwrap()
}

/// A world in which a conversation has been played.
fn after(topology: Topology, text: &str) -> World {
    let conversation = Conversation::read(text).unwrap();
    let mut world = World::stage(topology, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    world
}

/// Two devices of different shards. The first split gives romeo to a new one.
fn two_devices(topology: Topology) -> World {
    after(
        topology,
        "nurse/street connects managed\nromeo/orchard connects managed",
    )
}

fn message(id: &str) -> Element {
    let message = Element::new("message", CLIENT).with_attr("to", "romeo@example.org/orchard");
    let body = Element::new("body", CLIENT).with_text("hello");
    message.with_attr("type", "chat").with_attr("id", id).with_child(body)
}

impl World {
    #[track_caller]
    fn assert_served(&mut self) {
        self.say(&device("nurse/street"), &message("served"));
        let heard = self.hear(&device("romeo/orchard"));
        assert_eq!(heard.as_ref().and_then(|heard| heard.attr("id")), Some("served"));
    }

    fn answer_of(&mut self, shard: usize, request: Administer) -> Administered {
        self.administered.clear();
        self.administer(shard, request);
        assert!(self.until(8, |world| !world.administered.is_empty()));
        self.administered.remove(0)
    }

    /// Has one shard take a step of a split into six.
    fn split_step(&mut self, shard: usize, action: Action, attempt: u64) -> Progress {
        let shards = 6;
        match self.answer_of(
            shard,
            Administer::Split(Step {
                action,
                shards,
                attempt,
            }),
        ) {
            Administered::Split(progress) => progress,
            other => panic!("{other:?}"),
        }
    }

    /// Each shard has only rows of its slots: no copies, and nothing of a former map.
    #[track_caller]
    fn assert_rows_in_place(&self, shards: u16) {
        assert_eq!(self.map().shards(), shards);
        for (shard, disk) in (0..).map(ShardId).zip(self.disks()) {
            for key in disk.keys() {
                let table = Table::of_key(key).unwrap();
                let is_in_place = match OwnSlot::of_key(key) {
                    None => self.map().shard_of(u16::from_be_bytes([key[0], key[1]])) == shard,
                    Some(slot) if is_lasting(table) => slot == OwnSlot::lasting(shard),
                    Some(slot) => slot == self.map().own_slot(shard),
                };
                assert!(is_in_place, "{shard:?} has {table:?} {}", key.escape_ascii());
            }
        }
    }
}

#[test]
fn a_split_begins_at_every_step() {
    for (seed, topology) in (1..).zip(TOPOLOGIES) {
        at_every_step(topology, seed, Leniency::default(), &[Fault::Split { factor: 2 }]);
    }
}

/// Lets something go wrong after each step of a split. A shard that does not exist yet is replaced by its parent.
fn at_every_step_of_a_split(topology: Topology, leniency: Leniency, fault: impl Fn(usize, usize) -> Fault) {
    let begun = || {
        let mut world = balcony(topology, 7);
        world.run(LOGGED_IN);
        world.begin_split(6);
        world
    };
    let mut whole = begun();
    whole.split(6);
    for step in 0..whole.steps() - LOGGED_IN {
        let mut world = begun();
        for _ in 0..step {
            world.step();
        }
        let fault = fault(step, world.disks().count());
        world.fault(fault);
        world.restart_edges();
        world.settle();
        world.assert_rows_in_place(6);
        let check = if leniency.sessions_die { check } else { check_resumed };
        check(world, leniency, &(topology, step, fault));
    }
}

#[test]
fn a_leader_changes_at_every_step_of_a_split() {
    for first in 0..3 {
        at_every_step_of_a_split(Topology::Apart, Leniency::default(), |step, shards| {
            let shard = (first + 3 * (step % 2)) % shards;
            match step / 2 % 4 {
                0 => Fault::Commit { shard },
                1 => Fault::Deposed {
                    shard,
                    keep_messages: false,
                    keep_batches: true,
                },
                keep => new_leader(shard, keep == 2),
            }
        });
    }
}

#[test]
fn an_edge_dies_at_every_step_of_a_split() {
    for edge in 0..2 {
        at_every_step_of_a_split(Topology::Apart, BEFORE_ENABLED, |_, _| death(edge));
    }
}

#[test]
fn a_node_dies_at_every_step_of_a_split() {
    at_every_step_of_a_split(Topology::Apart, Leniency::default(), |step, _| death(2 + step % 3));
    at_every_step_of_a_split(Topology::Together, BEFORE_ENABLED, |step, _| death(step % 3));
}

#[test]
fn a_lone_node_is_killed_at_every_step_of_a_split() {
    let leniency = Leniency {
        sessions_die: true,
        two_may_die: true,
        before_enabled: false,
    };
    at_every_step_of_a_split(Topology::Alone, leniency, |_, _| death(0));
}

#[test]
fn one_split_follows_another() {
    for (seed, topology) in (0..12).zip(TOPOLOGIES.into_iter().cycle()) {
        let mut world = balcony(topology, seed);
        world.run(seed as usize * 15);
        world.split(6);
        world.split(24);
        world.settle();
        world.assert_rows_in_place(24);
        check(world, Leniency::default(), &(topology, seed));
    }
}

#[test]
fn a_split_that_is_cancelled_in_any_phase_leaves_no_copies_and_may_begin_again() {
    for phase in [Phase::Ready, Phase::Draining, Phase::Sealed] {
        let mut world = balcony(Topology::Apart, 3);
        world.run(2 * LOGGED_IN);
        world.split_until(12, phase);
        let is_copy = |key: &[u8]| OwnSlot::of_key(key).is_some_and(|slot| slot.number() >= 2 * SHARD_SLOTS);
        assert!(
            world.disks().any(|disk| disk.keys().any(|key| is_copy(key))),
            "{phase:?}"
        );
        world.cancel_split();
        world.assert_rows_in_place(3);
        world.split(6);
        world.assert_rows_in_place(6);
        check(world, Leniency::default(), &phase);
    }
}

#[test]
fn a_drain_ends_by_itself_and_its_attempt_with_it() {
    let mut world = two_devices(Topology::Apart);
    world.split_until(6, Phase::Draining);
    assert_eq!(world.answer_of(0, Administer::Federation), Administered::Unavailable);
    world.pass(DRAIN_TIMEOUT);
    world.assert_served();
    // A shard is ready only after the background pass of its new round.
    world.calm();
    for action in [Action::Seal, Action::Drain, Action::Cut] {
        assert_eq!(world.split_step(0, action, 1).phase, Phase::Ready, "{action:?}");
    }
    world.split(6);
    world.assert_served();
}

#[test]
fn a_seal_holds_in_later_terms_until_its_attempt_is_given_up() {
    for topology in TOPOLOGIES {
        let mut world = two_devices(topology);
        world.split_until(6, Phase::Sealed);
        world.say(&device("nurse/street"), &message("waits"));
        (0..3).for_each(|shard| world.fault(new_leader(shard, false)));
        assert_eq!(world.quiet(), []);
        // That attempt is an earlier one.
        assert_eq!(world.split_step(1, Action::Resume, 0).phase, Phase::Sealed);
        world.resume_split();
        let heard = world.hear(&device("romeo/orchard")).unwrap();
        assert_eq!(heard.attr("id"), Some("waits"));
        assert_eq!(world.split_step(1, Action::Drain, 1).phase, Phase::Ready);
        world.split(6);
        world.assert_served();
    }
}

#[test]
fn a_shard_with_an_effect_under_way_is_not_sealed() {
    let mut world = two_devices(Topology::Apart);
    let [sender, recipient] = ["nurse/street", "romeo/orchard"].map(|name| world.shard_of(&device(name).bare()));
    world.split_until(6, Phase::Ready);
    world.split_step(recipient, Action::Drain, 1);
    assert_eq!(world.split_step(recipient, Action::Seal, 1).phase, Phase::Sealed);
    let request = Element::new("presence", CLIENT).with_attr("type", "subscribe");
    world.say(&device("nurse/street"), &request.with_attr("to", "romeo@example.org"));
    world.calm();
    world.split_step(sender, Action::Drain, 1);
    world.pass(DRAIN_TIMEOUT / 2);
    let progress = world.split_step(sender, Action::Seal, 1);
    assert_eq!((progress.phase, progress.backlog), (Phase::Draining, 1));
}

/// The message is accepted because a shard and an edge have it. The successor is neither.
#[test]
fn an_accepted_message_outlives_its_edge_and_a_cut() {
    let mut world = two_devices(Topology::Apart);
    let romeo = device("romeo/orchard");
    world.say(&device("nurse/street"), &message("accepted"));
    let place = world.told(&romeo);
    // His acknowledgement never comes.
    assert!(world.until(8, |world| world.devices[place].note_shown()));
    world.stall(heronry_broker::testkit::Stall::Device(place));
    world.split_until(6, Phase::Sealed);
    (0..2).for_each(|edge| world.fault(death(edge)));
    world.split(6);
    world.calm();
    let kept = [Table::Queue, Table::Stored].map(|table| world.rows_in(table));
    assert_eq!(kept.iter().sum::<usize>(), 1, "{kept:?}");
}

/// A stream that has outlived the cut drops the repeats of its queue, and a new one would deliver them.
#[test]
fn successors_inherit_the_queues_for_other_servers_and_wait_for_their_streams() {
    let domains = Vec::from_iter((0..8).map(|number| BareJid::parse(&format!("remote{number}.example")).unwrap()));
    for topology in TOPOLOGIES {
        let mut world = two_devices(topology);
        world.federate();
        for domain in &domains {
            let message = message("far").with_attr("to", format!("romeo@{domain}"));
            world.say(&device("nurse/street"), &message);
        }
        assert!(world.until(8, |world| world.rows_in(Table::FederationQueue) == domains.len()));
        world.split_until(12, Phase::Sealed);
        world.dials.clear();
        world.split(12);
        world.pass(Duration::from_millis(250));
        assert!(world.dials.is_empty(), "{topology:?}: {:?}", world.dials);
        world.calm();
        world.dials.sort_by(|one, other| one.1.cmp(&other.1));
        let expected = domains.iter().map(|domain| (world.shard_of(domain), domain.clone()));
        assert_eq!(world.dials, Vec::from_iter(expected), "{topology:?}");
    }
}

#[test]
fn a_session_of_a_successor_is_younger_than_those_of_its_ancestor() {
    let mut world = after(
        Topology::Apart,
        "romeo/new connects\nromeo/new disconnects\nromeo/old connects\nromeo/old disconnects",
    );
    let account = device("romeo/old").bare();
    let parent = world.shard_of(&account);
    for _ in 0..3 {
        world.fault(new_leader(parent, true));
        world.calm();
    }
    world.connect(&device("romeo/old"), How::Managed);
    world.split(6);
    assert_ne!(world.shard_of(&account), parent);
    world.connect(&device("romeo/new"), How::Managed);
    let sessions = rows(&world).remove(&(Table::Session as u8)).unwrap();
    let resources = sessions.into_values().map(session_resource);
    assert_eq!(Vec::from_iter(resources), ["old", "new"]);
}

fn policy(domain: usize, bytes: usize) -> Administer {
    Administer::Policy(PolicyRequest {
        domain: format!("{domain}.example.org"),
        policy: Some(PolicyRow::new(&"#".repeat(bytes), Vec::new())),
        ..PolicyRequest::default()
    })
}

#[test]
fn copying_goes_on_under_a_new_leader_while_rows_change() {
    for step in (0..60).step_by(3) {
        let mut world = World::of_shards(Topology::Apart, step, Vec::new(), 1);
        for domain in 0..40 {
            world.answer_of(0, policy(domain, 10_000));
        }
        world.begin_split(4);
        for domain in 0..step as usize {
            world.step();
            world.administer(0, policy(domain * 7 % 50, 100));
        }
        world.fault(new_leader(0, step % 2 == 0));
        world.split(4);
        assert!(world.disks().all(|disk| disk.keys().count() > 40));
    }
}

#[test]
fn the_copies_of_a_large_row_fit_into_entries_and_survive_the_loss_of_some() {
    const BYTES: usize = 300_000;
    for committed in 0..12 {
        let mut world = World::of_shards(Topology::Apart, 1, Vec::new(), 1);
        world.split_until(8, Phase::Ready);
        world.administer(0, policy(1, BYTES));
        let sizes = world.proposed_bytes();
        assert!(
            sizes.len() > 8 && sizes.iter().all(|size| *size < BYTES + 1000),
            "{sizes:?}"
        );
        (0..committed).for_each(|_| world.commit_one(0));
        world.fault(new_leader(0, false));
        world.split(8);
        assert_eq!(world.rows_in(Table::Policy), if committed > 0 { 8 } else { 0 });
    }
}

/// The world, in which the shards are doubled before each of two things that are said.
struct Doubled {
    world: World,
    /// So many things are said before the first split.
    left: isize,
}

impl Stage for Doubled {
    fn connect(&mut self, who: &FullJid, how: How) {
        self.world.connect(who, how);
    }

    fn disconnect(&mut self, who: &FullJid) {
        self.world.disconnect(who);
    }

    fn cut(&mut self, who: &FullJid) {
        self.world.cut(who);
    }

    fn say(&mut self, who: &FullJid, element: &Element) {
        match self.left {
            0 => self.world.split(6),
            // This one meets the stanza in some phase.
            -1 => self.world.begin_split(12),
            _ => {}
        }
        self.left -= 1;
        self.world.say(who, element);
    }

    fn hear(&mut self, who: &FullJid) -> Option<Element> {
        self.world.hear(who)
    }

    fn quiet(&mut self) -> Vec<(FullJid, Element)> {
        self.world.quiet()
    }
}

fn conversations() -> Vec<(String, Conversation)> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations");
    [
        conversation::read_all(directory.as_ref()),
        crate::xmpp::components::conversations(),
    ]
    .concat()
}

/// As after a failover, a device that says it is available is told again who else is. So that is said before.
#[test]
fn conversations_come_true_whenever_the_shards_are_split() {
    let mut failed = Vec::new();
    // As any new leader, a successor does not know whose turn it was, nor which connection has asked.
    let differ = ["xep0114_round_robin", "xep0055_partners"];
    for (name, conversation) in conversations()
        .into_iter()
        .filter(|(name, _)| !differ.contains(&&**name))
    {
        let play = |left: usize| {
            let world = World::stage(TOPOLOGIES[left / 2 % 3], left as u64, &conversation);
            let mut stage = Doubled {
                world,
                left: left as isize,
            };
            let problem = conversation::play(&conversation, &mut stage).err()?;
            Some(format!("{name}, at {left}: {problem}"))
        };
        failed.extend(conversation.said_when_available().step_by(2).find_map(play));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

/// The keys of the indexes and settings in own slots, each with the first slot of its shard.
fn own_rows(world: &World) -> BTreeSet<(u16, String)> {
    const COMPARED: [Table; 12] = [
        Table::AccessList,
        Table::ArchiveExpiry,
        Table::Notice,
        Table::PubsubFollowed,
        Table::PubsubNodeOfEntity,
        Table::PubsubNodeOfShard,
        Table::PubsubRooted,
        Table::PubsubSubscriber,
        Table::PubsubTerm,
        Table::RoomDirectory,
        Table::RoomOfUser,
        Table::ThingIndex,
    ];
    let keys = world.disks().flat_map(|disk| disk.keys());
    let own_rows = keys.filter_map(|key| {
        let table = Table::of_key(key).filter(|table| COMPARED.contains(table))?;
        let first_slot = world.map().slots_of(OwnSlot::of_key(key)?.shard()).start;
        Some((first_slot, format!("{table:?} {}", key[3..].escape_ascii())))
    });
    own_rows.collect()
}

/// A restore makes the indexes anew, in a cluster that is founded with as many shards.
#[test]
fn successors_have_the_own_rows_of_a_cluster_that_is_founded_so() {
    let mut wrong = Vec::new();
    for (name, conversation) in conversations() {
        let mut world = World::stage(Topology::Apart, 1, &conversation);
        world.split_until(12, Phase::Ready);
        conversation::play(&conversation, &mut world).unwrap_or_else(|problem| panic!("{name}: {problem}"));
        world.split(12);
        world.calm();
        world.assert_rows_in_place(12);
        let founded = restore_into(World::of_shards(Topology::Apart, 1, Vec::new(), 12), &rows(&world));
        let (split, founded) = (own_rows(&world), own_rows(&founded));
        wrong.extend(split.difference(&founded).map(|row| format!("{name} has {row:?}")));
        wrong.extend(founded.difference(&split).map(|row| format!("{name} lacks {row:?}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
