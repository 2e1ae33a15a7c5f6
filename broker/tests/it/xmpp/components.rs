//! Tests of components, and through them of routing for foreign addresses.

use std::collections::BTreeSet;

use crate::sessions::promises::Shaken;
use crate::world::World;
use heronry_broker::link::Conn;
use heronry_broker::split::Phase;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{COMPONENT_SECRET, Fault, Lone, Topology, component_listener, component_named};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::testing::stanza;
use heronry_xmpp::xep::component::{NS, handshake};
use heronry_xmpp::xml::STREAM;

pub(crate) fn conversations() -> Vec<(String, Conversation)> {
    conversation::read_all(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conversations/components").as_ref())
}

#[test]
fn conversations_with_components_come_true() {
    let mut failed = Vec::new();
    for (name, conversation) in conversations() {
        let play = |(topology, seed)| {
            let problem = conversation::play(&conversation, &mut World::stage(topology, seed, &conversation)).err()?;
            Some(format!("{name}, {topology:?}, seed {seed}: {problem}"))
        };
        let topologies = [Topology::Apart, Topology::Together, Topology::Alone];
        failed.extend(topologies.into_iter().cycle().zip(0..9).find_map(play));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

#[test]
fn conversations_with_components_survive_leader_changes() {
    let mut failed = Vec::new();
    // A new leader does not know whose turn it was, nor which connection has asked, and it searches again.
    let differ = ["xep0114_round_robin", "xep0055_partners"];
    for (name, conversation) in conversations()
        .iter()
        .filter(|(name, _)| !differ.contains(&name.as_str()))
    {
        let play = |(left, shard)| {
            let world = World::stage(Topology::Apart, 1, conversation);
            let problem = conversation::play(conversation, &mut Shaken { world, shard, left }).err()?;
            Some(format!("{name}, shard {shard} at {left}: {problem}"))
        };
        let moments = conversation.said_when_available();
        failed.extend(
            moments
                .flat_map(|left| (0..3).map(move |shard| (left, shard)))
                .find_map(play),
        );
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

/// A world in which these steps have been taken.
fn after(steps: &str, topology: Topology, seed: u64) -> World {
    let conversation = Conversation::read(steps).unwrap();
    let mut world = World::stage(topology, seed, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    world
}

fn say(world: &mut World, who: &str, xml: &str) {
    world.say(&FullJid::parse(who).unwrap(), &stanza(xml).root_element().unwrap());
}

/// A device and a component with two connections exchange messages, of which each has to arrive once. `disturb` gets
/// the world and its seed before the first is sent.
fn exchange(seeds: usize, disturb: impl Fn(&mut World, usize)) {
    let (romeo, name) = ("romeo@example.org/orchard", "round-robin.example.org");
    let steps = format!("romeo/orchard connects\n{name}/1 connects\n{name}/2 connects");
    for (seed, topology) in (0..seeds).zip([Topology::Apart, Topology::Together].into_iter().cycle()) {
        let mut world = after(&steps, topology, seed as u64);
        disturb(&mut world, seed);
        for id in 0..5 {
            say(&mut world, romeo, &format!("<message to='a@{name}' id='{id}'/>"));
            say(
                &mut world,
                &format!("{name}/1"),
                &format!("<message to='{romeo}' id='{id}'/>"),
            );
        }
        let heard = world.quiet();
        let ids_at = |domain: &str| -> Vec<&str> {
            let there = heard.iter().filter(|(who, _)| who.domain() == domain);
            there.filter_map(|(_, message)| message.attr("id")).collect()
        };
        let mut balanced = ids_at(name);
        balanced.sort_unstable();
        assert_eq!(balanced, ["0", "1", "2", "3", "4"], "seed {seed}");
        assert_eq!(ids_at("example.org"), balanced, "seed {seed}");
    }
}

#[test]
fn a_leader_that_dies_at_any_step_loses_and_doubles_no_message() {
    exchange(240, |world, seed| {
        let fault = Fault::Leader {
            shard: seed % 3,
            keep_messages: seed % 5 < 2,
            keep_batches: seed % 7 < 3,
        };
        world.expect_fault(world.steps() + seed / 4 + 1, fault);
    });
}

#[test]
fn two_components_keep_their_order_whichever_core_dies() {
    const MESSAGES: usize = 1100;
    for node in 2..5 {
        let (meters, billing) = ("meters.example.org", "billing.example.org");
        let mut world = after(
            &format!("{meters}/1 connects\n{billing}/1 connects"),
            Topology::Apart,
            1,
        );
        for id in 0..MESSAGES {
            let reading = format!("<message from='{id}@{meters}' to='{billing}' id='{id}'/>");
            say(&mut world, &format!("{meters}/1"), &reading);
            let bill = format!("<message to='{id}@{meters}' id='{id}'/>");
            say(&mut world, &format!("{billing}/1"), &bill);
            // About a hundred are in flight when the core dies.
            while !(400..=500).contains(&id) && world.step() {}
            if id == 500 {
                world.expect_fault(
                    world.steps() + 200,
                    Fault::Node {
                        node,
                        keep_messages: node == 2,
                        keep_batches: node == 3,
                    },
                );
            }
        }
        let heard = world.quiet();
        for domain in [meters, billing] {
            let there = heard.iter().filter(|(who, _)| who.domain() == domain);
            let ids = there.map(|(_, message)| {
                assert_ne!(message.attr("type"), Some("error"), "{message:?}");
                message.attr("id").unwrap().parse().unwrap()
            });
            assert_eq!(Vec::<usize>::from_iter(ids), Vec::from_iter(0..MESSAGES), "node {node}");
        }
    }
}

#[test]
fn a_split_at_any_step_loses_and_doubles_no_message() {
    exchange(40, |world, seed| {
        world.split_until(24, Phase::Ready);
        world.expect_fault(world.steps() + seed * 2, Fault::Split { factor: 8 });
    });
}

#[test]
fn an_address_keeps_its_connection_and_all_connections_are_used() {
    for (name, sticky) in [("sender.example.org", "from"), ("recipient.example.org", "to")] {
        let steps = format!("things.example.org/1 connects\n{name}/1 connects\n{name}/2 connects");
        let mut world = after(&steps, Topology::Apart, 1);
        for pair in 0..144 {
            let message = format!(
                "<message from='{}@things.example.org' to='{}@{name}'/>",
                pair / 12,
                pair % 12
            );
            say(&mut world, "things.example.org/1", &message);
        }
        let heard = world.quiet();
        let ways: BTreeSet<_> = heard
            .iter()
            .map(|(who, message)| (who.resource(), message.attr(sticky)))
            .collect();
        let connections: BTreeSet<_> = ways.iter().map(|(connection, _)| connection).collect();
        assert_eq!((heard.len(), ways.len(), connections.len()), (144, 12, 2), "{name}");
    }
}

/// A broker with the components `standby.example.org` and `things.example.org`, and small limits for them.
fn lone() -> Lone {
    Lone::new(|responder, config, edge| {
        edge.progress_bytes = 1;
        let names = ["standby.example.org", "things.example.org"];
        config.components = names.map(|name| component_named(&BareJid::parse(name).unwrap())).into();
        responder
            .component_secrets
            .clone_from(&component_listener(&config.components).responder.component_secrets);
        let limits = &mut config.limits.component;
        (limits.connections_max, limits.credit_bytes, limits.queue_bytes_max) = (2, 1000, 2000);
    })
}

fn connect(lone: &mut Lone, name: &str, secret: &str) -> (Conn, String) {
    let (conn, header) = lone.connect(&format!(
        "<stream:stream xmlns='{NS}' xmlns:stream='{STREAM}' to='{name}'>"
    ));
    let id = header.split(" id='").nth(1).unwrap().split('\'').next().unwrap();
    let answer = lone.say(conn, &format!("<handshake>{}</handshake>", handshake(id, secret)));
    (conn, header + &answer)
}

#[test]
fn a_component_needs_its_name_its_secret_and_room() {
    let mut lone = lone();
    for (name, secret, expected) in [
        ("example.org", COMPONENT_SECRET, "<host-unknown"),
        ("romeo@things.example.org", COMPONENT_SECRET, "<host-unknown"),
        ("things.example.org", "", "<not-authorized"),
        ("things.example.org", COMPONENT_SECRET, "<handshake/>"),
        ("Things.Example.org", COMPONENT_SECRET, "<handshake/>"),
        ("things.example.org", COMPONENT_SECRET, "<resource-constraint"),
    ] {
        let (conn, heard) = connect(&mut lone, name, secret);
        assert!(heard.contains(expected), "{name}: {heard}");
        assert_eq!(lone.is_open(conn), expected == "<handshake/>");
    }
    for (ns, expected) in [("jabber:client", "<invalid-namespace"), (NS, "<not-authorized")] {
        let header = format!("<stream:stream xmlns='{ns}' xmlns:stream='{STREAM}' to='standby.example.org'>");
        let (_, heard) = lone.connect(&format!("{header}<message to='things.example.org'/>"));
        assert!(heard.contains(expected), "{heard}");
    }
}

#[test]
fn a_full_queue_refuses_senders_and_passes_to_the_next_connection() {
    let mut lone = lone();
    let names = ["things.example.org", "standby.example.org", "standby.example.org"];
    let [sender, first, second] = names.map(|name| connect(&mut lone, name, COMPONENT_SECRET).0);
    lone.stall(first, true);
    let message = |id| format!("<message to='standby.example.org' from='things.example.org' id='{id}'/>");
    let errors: String = (0..100).map(|id| lone.say(sender, &message(id))).collect();
    let refused = errors.matches("<resource-constraint").count();
    assert!((40..70).contains(&refused), "{refused}");
    assert!(lone.is_open(first));

    lone.cut(first);
    lone.pass(std::time::Duration::from_secs(5));
    let heard = lone.heard(second);
    let ids: Vec<usize> = heard
        .split(" id='")
        .filter_map(|rest| rest.split('\'').next()?.parse().ok())
        .collect();
    assert_eq!(ids, (0..100 - refused).collect::<Vec<_>>());
}
