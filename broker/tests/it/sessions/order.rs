//! A sender's order when its later stanzas are committed, and its earlier ones die with the leader on their way to the edge.

use super::promises::check;
use crate::world::World;
use heronry_broker::testkit::{Act, Fault, Leniency, Topology};
use heronry_xmpp::jid::Jid;

const BARE: &str = "juliet@example.org";
const FULL: &str = "juliet@example.org/balcony";

/// Each world has settled, with Romeo and Juliet online.
fn worlds() -> impl Iterator<Item = World> {
    let topologies = [Topology::Apart, Topology::Together, Topology::Machines].into_iter();
    let stages = topologies.flat_map(|topology| (0..8).map(move |seed| (topology, seed)));
    stages.map(|(topology, seed)| {
        let devices = vec![("romeo@example.org/orchard", true, vec![]), (FULL, true, vec![])];
        let mut world = World::new(topology, seed, devices);
        world.settle();
        world
    })
}

/// Romeo writes to these addresses. Juliet's leader commits what it can, and dies before an edge hears from it.
fn assert_order_outlives_the_leader(mut world: World, addresses: &[&str], juliet: Option<Act>) {
    let shard = world.shard_of(&world.devices[1].account);
    let messages = addresses.iter().map(|to| Jid::parse(to).unwrap());
    world.devices[0].script.extend(messages.map(|to| Act::Message { to }));
    world.run_with_stalled_links(shard);
    world.devices[1].script.extend(juliet);
    world.run_with_stalled_links(shard);
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: true,
    });
    world.settle();
    let sent = Vec::from_iter((0..addresses.len()).map(|number| format!("romeo-{number}")));
    assert_eq!(Vec::from_iter(world.devices[1].log.message_ids()), sent);
    check(world, Leniency::default(), &addresses);
}

#[test]
fn messages_beyond_the_credit_stay_behind_those_in_flight() {
    for mut world in worlds() {
        world.configure(|config| config.limits.session_credit_bytes = 300);
        assert_order_outlives_the_leader(world, &[FULL; 12], None);
    }
}

#[test]
fn a_stored_message_stays_behind_one_in_flight() {
    for mut world in worlds() {
        world.devices[1].script.push_back(Act::Available(false));
        world.settle();
        assert_order_outlives_the_leader(world, &[FULL, BARE], Some(Act::Available(true)));
    }
}
