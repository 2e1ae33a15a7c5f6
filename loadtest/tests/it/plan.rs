use serde_json::Value;

use crate::loadtest;

/// A plan from round figures, which can be checked by hand.
fn plan(arguments: &str) -> Value {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/plan.json");
    let mut command = vec!["plan", "--json", "--measurements", file];
    command.extend(arguments.split(' '));
    serde_json::from_slice(&loadtest(&command).stdout).expect("JSON")
}

fn tier<'a>(plan: &'a Value, role: &str) -> Option<(u64, &'a str)> {
    plan[role]["nodes"].as_u64().zip(plan[role]["limited_by"].as_str())
}

#[test]
fn the_scarcest_resource_decides_and_one_node_is_spare() {
    // 100 000 publishes a second keep 30 processors of cores busy, and a node may use 4.
    let busy = plan("--devices 9000000 --publish-every 90s");
    assert_eq!(tier(&busy, "cores"), Some((9, "processors")));
    assert_eq!(tier(&busy, "edges"), Some((10, "connections")));
    assert_eq!(busy["shards"], 128);
    // A million devices for each core, with 5 000 bytes in three replicas, and as much again.
    assert_eq!(busy["disk_bytes_per_core"], 30e9);
    // 72 GB of sessions and sockets, and a node may use 4.16.
    let quiet = plan("--devices 9000000 --node-memory-gib 8");
    assert_eq!(tier(&quiet, "edges"), Some((19, "memory")));
}

#[test]
fn the_smallest_plan_survives_the_loss_of_a_node() {
    let small = plan("--devices 1");
    assert_eq!(tier(&small, "cores"), Some((3, "replicas")));
    assert_eq!(small["edges"]["nodes"], 2);
}

#[test]
fn the_built_in_measurements_are_shown_with_their_source() {
    let output = loadtest(&["plan", "--devices", "20000000", "--publish-every", "900s"]);
    let text = String::from_utf8_lossy(&output.stdout);
    for part in ["22222 publishes", "make million", "make scale-out"] {
        assert!(text.contains(part), "{part:?} is missing in {output:?}");
    }
}

#[test]
fn bad_input_is_named() {
    for (flag, value) in [
        ("--publish-every", "0s"),
        ("--message-every", "often"),
        ("--measurements", "absent.json"),
    ] {
        let output = loadtest(&["plan", "--devices", "5", flag, value]);
        assert!(!output.status.success());
        assert!(String::from_utf8_lossy(&output.stderr).contains(value), "{output:?}");
    }
}
