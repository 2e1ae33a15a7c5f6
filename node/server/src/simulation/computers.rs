//! Stories of computers that hold a core and an edge, and die, pause or starve.

use super::{
    plant::{Plant, play},
    world::Layout,
};

/// Milliseconds that a publish may wait when another computer than its edge's dies.
const FAILOVER: u64 = 1_500;

#[test]
fn the_others_wait_only_for_the_election_when_a_computer_is_killed() {
    for layout in [Layout::Workers, Layout::Together] {
        play(layout, |plant| {
            // Each retransmission in the election would take two fifths of the time that the lease leaves.
            plant.world.network.lose_nothing();
            let killed = Vec::from_iter(
                plant
                    .world
                    .hosts
                    .values()
                    .filter(|it| it.computer == 1)
                    .map(|it| it.number),
            );
            for host in &killed {
                plant.world.host(*host).crash(false);
            }
            plant.clients.retain(|client| !killed.contains(&client.edge));
            // Each client publishes once in this time.
            plant.pass(500);
            let published = Vec::from_iter(plant.clients.iter().map(|client| client.seen().published));
            plant.pass(FAILOVER - 250);
            for (client, number) in plant.clients.iter().zip(published) {
                assert!(client.seen().acknowledged.contains(&number), "{}", client.name);
            }
            for host in killed {
                plant.world.host(host).start();
            }
        });
    }
}

fn pause(plant: &mut Plant, hosts: &[u8], millis: u64) {
    for host in hosts {
        plant.world.host(*host).stopped = Some(0);
    }
    plant.pass(millis);
    for host in hosts {
        plant.world.host(*host).go_on();
    }
    plant.flows_after(5_000);
}

#[test]
fn a_pause_of_five_seconds_closes_no_connection() {
    play(Layout::Workers, |plant| {
        for hosts in [&[1][..], &[1, 2, 3], &[5], &[3, 6]] {
            pause(plant, hosts, 5_000);
        }
    });
}

#[test]
fn cores_that_run_ten_times_too_slowly_keep_their_leaderships() {
    play(Layout::Workers, |plant| {
        let leaderships = |plant: &mut Plant| {
            [1, 2, 3].map(|core| {
                let groups = plant.world.host(core).node().expect("a process").groups.list();
                Vec::from_iter(groups.iter().map(|group| *group.leadership().borrow()))
            })
        };
        let before = leaderships(plant);
        (1..=3).for_each(|core| plant.world.host(core).starved = Some(20));
        plant.pass(15_000);
        for core in 1..=3 {
            plant.world.host(core).starved = None;
            plant.world.host(core).go_on();
        }
        plant.flows_after(5_000);
        assert_eq!(leaderships(plant), before);
    });
}
