//! Nodes are stopped in order, which is no error.

use crate::{
    fleet::{CORES, EDGES, Fleet},
    process::{Ended, PATIENCE, Place},
};

#[track_caller]
fn has_logged_no_error(ended: Ended) {
    let log = ended.ok().stderr;
    assert!(log.contains(" INFO "), "{log}");
    let errors = Vec::from_iter(log.lines().filter(|line| line.contains(" ERROR ")));
    assert!(errors.is_empty(), "{errors:#?}");
}

#[test]
fn a_lone_node_logs_no_error() {
    let place = Place::new();
    for signal in ["TERM", "INT"] {
        has_logged_no_error(place.start().end_with(signal, PATIENCE));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_one_node_of_a_busy_cluster_nor_all_at_once_log_an_error() {
    let mut fleet = Fleet::start();
    let load = fleet.load(16).await;
    for node in [0, CORES] {
        load.goes_on(5).await;
        has_logged_no_error(fleet.end(node, "TERM"));
        fleet.restart(node);
    }
    load.goes_on(5).await;
    for node in 0..CORES + EDGES {
        fleet.signal(node, "TERM");
    }
    for node in 0..CORES + EDGES {
        has_logged_no_error(fleet.wait(node));
    }
}
