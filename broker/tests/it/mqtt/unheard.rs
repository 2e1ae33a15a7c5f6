//! A new leader and an edge that nobody hears: other clients do not wait for it, and its own lose nothing.

use super::*;
use heronry_broker::link::EdgeId;
use heronry_broker::testkit::Fault;

const TICK: Duration = Duration::from_millis(250);

/// A device with a will, whose edge is stalled while its shard gets a new leader; and a reader and a publisher in that
/// shard at the other edge.
fn failover() -> (World, EdgeId, [usize; 3]) {
    let mut world = world_of(Topology::Apart, 1);
    let device = world.client_with("bob/device", with_will(lasting(1000), 0));
    world.subscribe(device, "t", options(1));
    let edge = world.clients[device].edge.unwrap();
    // Clients take turns among the two edges.
    let [reader, _, publisher] = ["bob/reader", "ann/c", "bob/pub"].map(|name| world.client(name));
    world.subscribe(reader, "#", options(1));
    let shard = world.shard_of(&desk("bob").bare());
    world.unaware_of_deaths = Some(shard);
    world.stall(Stall::Edge(edge));
    world.fault(Fault::Leader {
        shard,
        keep_messages: true,
        keep_batches: true,
    });
    world.drain();
    world.pass(TICK);
    world.publish(publisher, message("t", "1", 1));
    assert_eq!(
        (world.reason(publisher), world.got(reader)),
        (Reason::SUCCESS, vec!["t 1".to_owned()])
    );
    (world, edge, [device, reader, publisher])
}

#[test]
fn its_clients_go_on_if_it_attaches_in_time() {
    let (mut world, edge, [device, reader, publisher]) = failover();
    world.sleep(1);
    world.go_on();
    (0..40).for_each(|_| world.sleep(1));
    world.publish(publisher, message("t", "2", 1));
    assert_eq!(world.got(device), ["t 1", "t 2"]);
    assert_eq!(world.got(reader), ["t 2"]);
    assert_eq!(
        (world.clients[device].edge, world.clients[device].sockets),
        (Some(edge), 1)
    );
}

#[test]
fn their_connections_end_when_its_time_is_over_and_their_messages_wait() {
    let (mut world, _, [device, reader, _]) = failover();
    world.sleep(1);
    assert_eq!(world.got(reader), NOTHING);
    let grace = world.shard_config().will_grace.as_secs();
    (0..grace + 3).for_each(|_| world.sleep(1));
    assert_eq!(world.got(reader), ["will gone"]);
    world.go_on();
    world.drain();
    assert!(world.clients[device].edge.is_none() && world.reconnect(device));
    assert_eq!(world.got(device), ["t 1"]);
}

#[test]
fn a_connection_that_it_no_longer_names_ends_when_it_attaches() {
    let (mut world, _, [device, reader, _]) = failover();
    world.mqtt_cut(device);
    world.go_on();
    world.sleep(1);
    (0..world.shard_config().will_grace.as_secs()).for_each(|_| world.sleep(1));
    assert_eq!(world.got(reader), ["will gone"]);
}
