use serde_json::Value;

use crate::loadtest;

/// A plan from round figures, which can be checked by hand.
fn plan(arguments: &str) -> Value {
    plan_by("plan.json", arguments)
}

fn plan_by(file: &str, arguments: &str) -> Value {
    let file = format!("{}/tests/it/{file}", env!("CARGO_MANIFEST_DIR"));
    let mut command = vec!["plan", "--json", "--measurements", &file];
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
fn a_missing_measurement_is_named() {
    let arguments = "--devices 1000 --mqtt 50 --publish-every 5m --stream-retention 7d";
    let gaps = plan(arguments)["not_measured"].to_string();
    assert!(gaps.contains("MQTT") && gaps.contains("a record"), "{gaps}");
    assert_eq!(
        plan_by("plan-all.json", arguments)["not_measured"],
        serde_json::json!([])
    );
}

#[test]
fn a_message_costs_less_the_more_a_core_carries() {
    let core_us = |devices: u32| {
        let arguments = format!("--devices {devices} --mqtt 100 --keep 0 --publish-every 1s --reconnect-every 100y");
        let all = plan_by("plan-all.json", &arguments)["per_second"]["core_us"].as_f64();
        all.map(|all| (all / f64::from(devices)).round())
    };
    assert_eq!([300, 600, 30_000].map(core_us), [Some(800.0), Some(400.0), Some(100.0)]);
}

#[test]
fn a_stream_fills_disks_by_its_retention() {
    // Each device has 1 000 bytes and 10 000 records of 200, in three replicas, and as much again: 12 TB.
    let arguments = "--devices 1000000 --publish-every 100s --stream-retention 1000000s --node-disk-gib 1000";
    let plan = plan_by("plan-all.json", arguments);
    assert_eq!(tier(&plan, "cores"), Some((13, "disk")));
}

#[test]
fn the_limit_that_is_reached_first_comes_first() {
    // A shard may use half of its million topics, so 1 024 shards hold 512 million.
    let plan = |devices: u32| plan_by("plan-all.json", &format!("--devices {devices} --publish-every 1day"));
    let large = plan(300_000_000);
    assert_eq!(
        (&large["shards"], &large["shards_for"]),
        (&1024.into(), &"topics".into())
    );
    let first = &large["limits"][0];
    assert!(first["what"].to_string().contains("nodes_per_shard_max"), "{large}");
    assert_eq!(first["devices"].as_f64().map(f64::round), Some(512_000_000.0));
    // No cluster can be founded with more shards, or split into more.
    assert_eq!(plan(900_000_000)["shards"], 1024);
}

#[test]
fn idle_devices_need_no_shards_for_their_failovers() {
    let plan = plan_by("plan-all.json", "--devices 100000000");
    assert_eq!(plan["shards_for"], "processors", "{plan}");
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
