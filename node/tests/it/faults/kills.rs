//! Nodes are killed.

use std::time::Duration;

use crate::{
    fleet::{CORES, EDGES, Fleet, SHARDS},
    process::Place,
};

/// All nodes but one.
fn others(node: usize) -> Vec<usize> {
    (0..CORES + EDGES).filter(|other| *other != node).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn cores_are_killed_in_turn_and_no_device_notices() {
    let mut fleet = Fleet::start();
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    for core in 0..CORES {
        fleet.leads(core);
        load.longest();
        fleet.end(core, "KILL");
        // Whatever it led is led by another in a moment.
        load.catches_up().await;
        eprintln!("core {core} killed: the longest wait was {:?}", load.longest());
        load.goes_on(10).await;
        fleet.say(&others(core), &format!("at {} does not answer", fleet.address(core)));
        fleet.say(&others(core), "work, and would stop if one more node were lost");
        fleet.restart(core);
        fleet.holds(core, SHARDS);
        fleet.are_healthy(&[0, 1, 2, CORES]);
    }
    load.judge_unnoticed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_is_killed_and_its_devices_go_on_at_the_other() {
    let mut fleet = Fleet::start();
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    fleet.end(CORES, "KILL");
    load.catches_up().await;
    load.goes_on(20).await;
    // Devices have the other one, and edges come and go.
    fleet.are_healthy(&others(CORES));
    fleet.restart(CORES);
    fleet.end(CORES + 1, "KILL");
    load.catches_up().await;
    load.goes_on(20).await;
    let (seen, _) = load.judge().await;
    // Half of the devices were at the first, and all at the other when its turn came.
    assert_eq!((seen.lost, seen.resumed, seen.begun_anew), (24, 24, 0), "{seen:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_every_node_says_that_nobody_can_log_in() {
    let mut fleet = Fleet::start();
    fleet.are_healthy(&[0, CORES]);
    fleet.end(0, "KILL");
    fleet.end(1, "KILL");
    let words = "all 16 shards and the metadata group have no majority of their replicas";
    fleet.judged(&[2, CORES, CORES + 1], words, |said| !said.ready && said.names(words));
    fleet.restart(0);
    fleet.say(&[0, 2, CORES], "would stop if one more node were lost");
    fleet.restart(1);
    fleet.are_healthy(&[0, 1, 2, CORES, CORES + 1]);
}

/// Edges send devices away that wait for an answer, and keep their sessions for whoever leads next.
#[tokio::test(flavor = "multi_thread")]
async fn most_cores_are_gone_for_a_while_and_every_session_is_resumed() {
    let impatient = || Place::new().with(&["--set=limits.edge.orphan_timeout=1s"]);
    let mut fleet = Fleet::start_at((0..CORES + EDGES).map(|_| impatient()).collect());
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    for core in 0..2 {
        fleet.end(core, "KILL");
    }
    // Several times as long as devices wait.
    tokio::time::sleep(Duration::from_secs(6)).await;
    for core in 0..2 {
        fleet.restart(core);
    }
    load.catches_up().await;
    load.goes_on(10).await;
    let (seen, _) = load.judge().await;
    assert!(seen.lost > 0, "nobody was sent away: {seen:?}");
    assert_eq!(seen.begun_anew, 0, "{seen:?}");
}

#[test]
fn commands_wait_for_the_successor_of_a_core_that_has_ended() {
    let mut fleet = Fleet::start();
    for (core, signal) in ["KILL", "TERM", "KILL"].into_iter().enumerate() {
        fleet.leads(core);
        fleet.end(core, signal);
        let edge = fleet.edges()[0];
        // One asks every shard, the other the metadata group.
        std::thread::scope(|scope| {
            scope.spawn(|| edge.run(&["session", "list"]).ok());
            edge.run(&["ban", "add", &format!("192.0.2.{core}")]).ok();
        });
        fleet.restart(core);
        fleet.are_healthy(&[0, 1, 2]);
    }
}
