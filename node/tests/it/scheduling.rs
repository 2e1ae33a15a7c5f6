//! The scheduling policy of a node's threads.

use std::{collections::BTreeSet, fs, process::Command};

use rustix::thread::{SecureComputingMode, secure_computing_mode};

use crate::process::{Broker, Place, through};

/// Policies as proc_pid_stat(5) numbers them.
const OTHER: i32 = 0;
const BATCH: i32 = 3;

/// The threads on a stanza's path.
const PATH: &[&str] = &["(edge)", "(shard)", "(raft)", "(log-writer)"];

/// Policy and nice value of these threads, in a broker that was started that much nicer than the test.
fn scheduling(names: &[&str], nicer: i32, configured: bool) -> BTreeSet<(i32, i32)> {
    let place = Place::new().with(&[&format!("--set=batch_scheduling={configured}")]);
    let mut starter = Command::new("chrt");
    starter.args(["--other", "0", "nice", "-n", &nicer.to_string()]);
    let broker = Broker::start(through(&mut starter, &place.command(&["run"])));
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.unwrap().path().join("stat")).ok());
    let found = stats.filter_map(|stat| {
        let fields: Vec<&str> = stat.split(' ').collect();
        names
            .contains(&fields[1])
            .then(|| (fields[40].parse().unwrap(), fields[18].parse().unwrap()))
    });
    found.collect()
}

#[test]
fn threads_are_scheduled_in_batches_unless_the_operator_chose_otherwise() {
    let nice = rustix::process::getpriority_process(None).unwrap();
    let policy = if nice == 0 { BATCH } else { OTHER };
    assert_eq!(scheduling(PATH, 0, true), [(policy, nice)].into());
    assert_eq!(scheduling(PATH, 0, false), [(OTHER, nice)].into());
    assert_eq!(scheduling(PATH, 1, true), [(OTHER, (nice + 1).min(19))].into());
    assert_eq!(scheduling(&["(liveness)"], 0, true), [(OTHER, nice)].into());
}

#[test]
fn passwords_are_hashed_at_a_lower_priority_unless_a_filter_may_forbid_that() {
    let is_filtered = secure_computing_mode() != Ok(SecureComputingMode::Disabled);
    let nice = rustix::process::getpriority_process(None).unwrap() + if is_filtered { 0 } else { 10 };
    assert_eq!(scheduling(&["(password)"], 0, false), [(OTHER, nice.min(19))].into());
}
