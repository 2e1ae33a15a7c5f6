//! Nodes hang: their sockets stay open, and nothing comes.

use std::time::Duration;

use crate::fleet::{CORES, Fleet};

/// Longer than a lease, and longer than it takes until another leads.
const HANG: Duration = Duration::from_secs(3);

/// The longest pause that closes nothing.
const PAUSE: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn cores_hang_in_turn_and_what_they_led_is_led_by_others() {
    let fleet = Fleet::start();
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    for core in 0..CORES {
        fleet.leads(core);
        load.longest();
        fleet.signal(core, "STOP");
        tokio::time::sleep(HANG).await;
        // Also while it still hangs.
        load.catches_up().await;
        eprintln!("core {core} hung: the longest wait was {:?}", load.longest());
        load.goes_on(10).await;
        let others: Vec<_> = (0..=CORES).filter(|other| *other != core).collect();
        fleet.say(
            &others,
            &format!("core node {} at {} ", fleet.id(core), fleet.address(core)),
        );
        // It wakes up as the leader that it was.
        fleet.signal(core, "CONT");
        load.goes_on(10).await;
        load.catches_up().await;
        eprintln!("core {core} went on: the longest wait was {:?}", load.longest());
        fleet.are_healthy(&[core, CORES]);
    }
    load.judge_unnoticed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_cores_and_then_an_edge_are_paused_and_no_device_notices() {
    let fleet = Fleet::start();
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    for nodes in [0..CORES, CORES..CORES + 1] {
        nodes.clone().for_each(|node| fleet.signal(node, "STOP"));
        tokio::time::sleep(PAUSE).await;
        nodes.for_each(|node| fleet.signal(node, "CONT"));
        load.goes_on(10).await;
        load.catches_up().await;
    }
    load.judge_unnoticed().await;
}
