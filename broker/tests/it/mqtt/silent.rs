//! After a failover, idle connections stay silent. They count as connected, lose nothing, and end when they have to.

use super::*;
use heronry_broker::testkit::Fault;

const TICK: Duration = Duration::from_millis(250);

/// All ways in which the leader of bob's shard fails.
fn faults(world: &World) -> Vec<Fault> {
    let shard = world.shard_of(&desk("bob").bare());
    let mut faults = vec![Fault::Commit { shard }];
    for (keep_messages, keep_batches) in [(false, false), (false, true), (true, false), (true, true)] {
        faults.push(Fault::Leader {
            shard,
            keep_messages,
            keep_batches,
        });
        faults.push(Fault::Deposed {
            shard,
            keep_messages,
            keep_batches,
        });
    }
    faults
}

/// The leader of bob's shard dies with what it has sent, after its batches are committed. No time passes.
fn bobs_leader_dies(world: &mut World) {
    world.fault(Fault::Leader {
        shard: world.shard_of(&desk("bob").bare()),
        keep_messages: false,
        keep_batches: true,
    });
    world.drain();
}

/// A publisher in another shard than bob's.
fn publisher(world: &mut World) -> usize {
    let is_elsewhere = |user: &&str| world.shard_of(&desk(user).bare()) != world.shard_of(&desk("bob").bare());
    let user = USERS.into_iter().find(is_elsewhere).unwrap();
    world.client(&format!("{user}/pub"))
}

fn ticks(world: &mut World, count: usize) {
    for _ in 0..count {
        world.drain();
        world.pass(TICK);
    }
    world.drain();
}

#[test]
fn edges_do_as_much_for_a_new_leader_beside_many_idle_clients_as_beside_few() {
    let [few, many] = [10, 400].map(|idle| {
        let mut world = world_of(Topology::Apart, 1);
        let (reader, publisher) = (world.subscriber("bob/c", "t", 1), world.client("bob/pub"));
        (0..idle).for_each(|n| world.add_idle_client(&format!("m{n}"), &format!("c/m{n}")));
        world.calm();
        let before = world.work();
        bobs_leader_dies(&mut world);
        world.publish(publisher, message("t", "1", 1));
        assert_eq!(world.reason(publisher), Reason::SUCCESS);
        assert_eq!(world.got(reader), ["t 1"]);
        let work = world.work() - before;
        // The roll call reaches all, and closes none.
        (0..40).for_each(|_| world.sleep(1));
        assert_eq!((world.silent_connections(), world.idle_sockets()), (0, idle));
        [work.messages, work.connection_steps]
    });
    assert!(
        few.iter().zip(many).all(|(few, many)| many <= few + 5),
        "{many:?} against {few:?}"
    );
}

#[test]
fn the_roll_call_has_few_connections_speak_in_each_tick() {
    let mut world = world_of(Topology::Apart, 1);
    let shard = world.shard_of(&desk("bob").bare());
    let names = (0..).map(|n| format!("m{n}"));
    let names = names.filter(|name| world.shard_of(&desk(name).bare()) == shard);
    for name in Vec::from_iter(names.take(1200)) {
        world.add_idle_client(&name, "c");
    }
    world.calm();
    bobs_leader_dies(&mut world);
    let mut silent = vec![world.silent_connections()];
    for _ in 0..12 {
        ticks(&mut world, 1);
        silent.push(world.silent_connections());
    }
    assert_eq!((silent[0], silent[12]), (1200, 0));
    // The rest of one edge, and a credit of the next.
    assert!(silent.windows(2).all(|it| it[0] - it[1] <= 2 * 256), "{silent:?}");
}

#[test]
fn a_silent_client_gets_messages_of_any_qos_at_once() {
    for qos in 0..3 {
        let mut world = world_of(Topology::Apart, 1);
        let (reader, publisher) = (world.subscriber("bob/c", "t", qos), publisher(&mut world));
        world.calm();
        bobs_leader_dies(&mut world);
        assert_eq!(world.silent_connections(), 1);
        world.publish(publisher, message("t", "1", qos));
        assert!(world.clients[reader].messages.iter().all(|publish| !publish.dup));
        assert_eq!(world.got(reader), ["t 1"], "QoS {qos}");
    }
}

#[test]
fn a_delivery_arrives_soon_once_and_in_order_whenever_its_leader_fails() {
    for (qos, kind) in [1, 2].into_iter().flat_map(|qos| (0..9).map(move |kind| (qos, kind))) {
        for steps in 0.. {
            let mut world = world_of(Topology::Apart, steps);
            let (reader, publisher) = (world.subscriber("bob/c", "t", qos), publisher(&mut world));
            world.send_publish(publisher, message("t", "1", qos));
            let is_over = !(0..steps).all(|_| world.step());
            let fault = faults(&world)[kind];
            world.fault(fault);
            if steps % 2 == 0 {
                ticks(&mut world, 2);
                assert_eq!(world.clients[reader].messages.len(), 1, "{fault:?} after {steps} steps");
            }
            world.send_publish(publisher, message("t", "2", qos));
            ticks(&mut world, 2);
            assert_eq!(world.got(reader), ["t 1", "t 2"], "{fault:?} after {steps} steps");
            ticks(&mut world, 8);
            assert_eq!((world.got(reader).len(), world.rows_in(Table::MqttQueue)), (0, 0));
            assert_eq!(world.clients[reader].sockets, 1);
            if is_over {
                break;
            }
        }
    }
}

#[test]
fn a_connection_that_its_edge_does_not_have_ends_with_its_will_when_it_is_needed() {
    for is_pulled in [false, true] {
        let mut world = world_of(Topology::Apart, 1);
        world.configure(|config| config.will_grace = Duration::ZERO);
        let (publisher, device) = (
            publisher(&mut world),
            world.client_with("bob/c", with_will(lasting(100), 0)),
        );
        world.subscribe(publisher, "will", options(1));
        world.subscribe(device, "t", options(2));
        world.lose_connection_of(device);
        if is_pulled {
            world.publish(publisher, message("t", "1", 2));
        }
        bobs_leader_dies(&mut world);
        if !is_pulled {
            world.publish(publisher, message("t", "1", 2));
        }
        ticks(&mut world, 2);
        assert_eq!(world.got(publisher), ["will gone"]);
        assert!(world.reconnect(device));
        assert_eq!(world.got(device), ["t 1"]);
    }
}

#[test]
fn the_roll_call_closes_a_socket_that_the_former_leader_has_replaced() {
    let mut world = world_of(Topology::Apart, 1);
    let former = world.client("bob/c");
    world.stall(Stall::Edge(world.clients[former].edge.unwrap()));
    let again = world.client("bob/c");
    assert_eq!(world.reason(again), Reason::SUCCESS);
    bobs_leader_dies(&mut world);
    world.go_on();
    world.drain();
    assert!(world.clients[former].edge.is_some(), "its notice has arrived");
    ticks(&mut world, 4);
    assert_eq!(world.reason(former), Reason::SESSION_TAKEN_OVER);
    assert!(world.clients[again].edge.is_some());
}

#[test]
fn an_end_reaches_the_next_leader_however_late_that_comes() {
    let mut world = world_of(Topology::Apart, 1);
    let device = world.client("bob/c");
    world.fault(Fault::Quorum {
        time: Duration::from_secs(100),
    });
    world.mqtt_cut(device);
    (0..102).for_each(|_| world.sleep(1));
    assert_eq!(world.rows_in(Table::MqttSession), 0);
}

#[test]
fn a_socket_whose_will_is_published_closes_as_soon_as_a_new_leader_hears_its_edge() {
    for kind in 0..9 {
        // Each core has a follower, which hears of the edge's death as the leader does.
        let mut world = world_of(Topology::Machines, kind as u64);
        world.configure(|config| config.will_grace = Duration::from_secs(5));
        let watcher = world.subscriber("ann/watch", "will", 1);
        let device = world.client_with("bob/c", with_will(lasting(100), 0));
        let edge = world.clients[device].edge.unwrap();
        world.cut_off(edge);
        world.notice_cut();
        (0..7).for_each(|_| world.sleep(1));
        assert_eq!(world.got(watcher), ["will gone"]);
        world.mend_cut();
        let fault = faults(&world)[kind];
        world.fault(fault);
        assert_eq!(world.reason(device), Reason::SERVER_BUSY, "{fault:?}");
    }
}

/// A world in which no roll call follows a background pass, with a watcher of wills and a device that has one.
fn without_passes(seed: u64) -> (World, usize, usize) {
    let mut world = world_of(Topology::Apart, seed);
    world.configure(|config| config.will_grace = Duration::ZERO);
    let watcher = world.subscriber("ann/watch", "will", 1);
    let device = world.client_with("bob/c", with_will(lasting(100), 0));
    world.calm();
    world.pass_held_for = Duration::from_secs(3600);
    (world, watcher, device)
}

#[test]
fn a_socket_whose_notice_has_died_with_its_leader_closes_as_soon_as_its_edge_answers() {
    for failovers in 1..3 {
        let (mut world, watcher, device) = without_passes(failovers);
        let edge = world.clients[device].edge.unwrap();
        // Clients take turns among the two edges. This one stays silent.
        world.client("ann/other");
        let bystander = world.client("bob/idle");
        let again = world.client("bob/again");
        world.leave_silently(again);
        world.clients[again].connect.client_id = "c".into();
        world.stall(Stall::Edge(edge));
        world.mqtt_connect(again);
        ticks(&mut world, 12);
        assert_eq!(world.got(watcher), ["will gone"]);
        (0..failovers).for_each(|_| bobs_leader_dies(&mut world));
        world.go_on();
        assert_eq!(world.reason(device), Reason::SESSION_TAKEN_OVER);
        assert_eq!(world.clients[bystander].edge, Some(edge));
        assert!(world.silent_connections() > 0);
        (0..100).for_each(|_| world.sleep(1));
        assert_eq!(world.rows_in(Table::MqttClosing), 0);
    }
}

#[test]
fn a_socket_whose_will_is_published_closes_as_soon_as_a_leader_that_has_started_since_hears_its_edge() {
    for splits in [false, true] {
        let (mut world, watcher, device) = without_passes(1);
        let edge = world.clients[device].edge.unwrap();
        world.cut_off(edge);
        world.notice_cut();
        (0..70).for_each(|_| world.sleep(1));
        assert_eq!(world.got(watcher), ["will gone"]);
        if splits {
            let held = std::mem::take(&mut world.pass_held_for);
            world.split(12);
            world.pass_held_for = held;
        }
        world.mend_cut();
        // In this topology the next leader is a new process.
        bobs_leader_dies(&mut world);
        assert_eq!(world.reason(device), Reason::SERVER_BUSY, "{splits}");
    }
}
