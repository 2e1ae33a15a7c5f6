//! The work between a leader's death and the first message does not depend on the idle sessions, nor does that of a split's pause.

use crate::mqtt::message;
use crate::world::World;
use heronry_broker::split::Phase;
use heronry_broker::testkit::{Act, Fault, STEP_WORK_MAX, Topology, Work};
use heronry_mqtt::Packet;
use heronry_xmpp::jid::Jid;

/// The order of events varies with the seed, and so does the work, by a few messages.
const FAILOVERS: usize = 8;

/// Kills the only shard's leader, and counts until `send`'s message is through.
fn work_until(world: &mut World, send: impl Fn(&mut World), is_through: impl Fn(&World) -> bool) -> Work {
    world.drain();
    let before = world.work();
    world.fault(Fault::Leader {
        shard: 0,
        keep_messages: false,
        keep_batches: false,
    });
    send(world);
    assert!(world.until(40, is_through));
    world.work() - before
}

/// The work of some failovers until a PUBACK, and of as many until an XMPP delivery.
fn work_beside(idle: usize) -> [usize; 6] {
    let devices = ["ann", "bob"].map(|name| {
        let jid = format!("{name}@example.org/desk");
        heronry_broker::testkit::Device::new(&jid, true, Vec::new())
    });
    let mut world = World::of_shards(Topology::Apart, 1, devices.into(), 1);
    world.drain();
    let (publisher, reader) = (world.client("ann/publisher"), world.subscriber("bob/reader", "t", 1));
    for n in 0..idle / 2 {
        world.add_idle_client(&format!("m{n}"), &format!("c/m{n}/#"));
        world.add_idle_device(&format!("x{n}"));
    }
    world.calm();
    let mut sums = [0; 6];
    for round in 1..=FAILOVERS {
        let to = Jid::parse("bob@example.org/desk").unwrap();
        world.clients[publisher].answers.clear();
        let of_mqtt = work_until(
            &mut world,
            |world| world.send_publish(publisher, message("t", "1", 1)),
            |world| matches!(&world.clients[publisher].answers[..], [Packet::PubAck(ack)] if !ack.reason.is_error()),
        );
        let of_xmpp = work_until(
            &mut world,
            |world| world.devices[0].script.push_back(Act::Message { to: to.clone() }),
            |world| world.devices[1].log.messages() == round,
        );
        let counts = [of_mqtt, of_xmpp].map(|it| [it.rows_read, it.messages, it.connection_steps]);
        (sums.iter_mut().zip(counts.as_flattened())).for_each(|(sum, count)| *sum += count);
    }
    world.calm();
    assert_eq!((world.idle_sockets(), world.got(reader).len()), (idle, FAILOVERS));
    sums
}

#[test]
fn a_hundred_thousand_idle_sessions_cost_a_failover_no_more_than_a_thousand() {
    let (few, many) = (work_beside(1000), work_beside(100_000));
    let is_alike = few.iter().zip(many).all(|(few, many)| 10 * many <= 11 * few);
    assert!(
        is_alike,
        "rows, messages and steps of connections: {many:?} against {few:?}"
    );
}

/// The steps of the world for which devices wait until the only shard is sealed.
fn steps_of_drain_beside(idle: usize) -> usize {
    let mut world = World::of_shards(Topology::Apart, 1, Vec::new(), 1);
    world.drain();
    (0..idle).for_each(|n| world.add_idle_device(&format!("x{n}")));
    world.calm();
    world.split_until(2, Phase::Ready);
    let before = world.steps();
    world.split_until(2, Phase::Sealed);
    let steps = world.steps() - before;
    world.split(2);
    assert_eq!(world.idle_sockets(), idle);
    steps
}

#[test]
fn idle_sessions_do_not_prolong_the_drain_of_a_split() {
    let [few, many] = [1500, 3 * STEP_WORK_MAX].map(steps_of_drain_beside);
    assert!(2 * many <= 3 * few, "{many} steps against {few}");
}
