use serde_json::Value;

use crate::{loadtest, report};

#[test]
fn the_floor_is_measured_and_reported_as_json() {
    let report = report(&[
        "floor",
        "--pairs",
        "3",
        "--window",
        "2",
        "--warm-up",
        "0.05",
        "--duration",
        "0.3",
    ]);
    assert_eq!(
        (&report["scenario"], &report["format"]),
        (&Value::from("floor"), &Value::from(1))
    );
    let result = &report["result"];
    assert_eq!(
        (&result["pairs"], &result["window"]),
        (&Value::from(3), &Value::from(2))
    );
    assert_eq!(result["misplaced"], 0);
    let messages = result["messages"].as_u64().expect("a number");
    assert!(messages > 0);
    assert_eq!(result["latency"]["count"], messages);
    assert_eq!(result["server"]["after"]["processes"], 1);
    assert!(report["generator"]["limited"].is_boolean());
}

#[test]
fn every_subscriber_of_the_floor_gets_every_notification() {
    let report = report(&["floor", "--subscribers", "7", "--warm-up", "0", "--duration", "0.3"]);
    let count = |name: &str| report["result"][name].as_u64().expect("a number");
    // Counting begins and ends within an item.
    assert!(
        count("items") > 0 && count("notifications").abs_diff(7 * count("items")) <= 7,
        "{report}"
    );
    assert_eq!(count("misplaced"), 0);
    assert!(report["result"]["server_cpu_us_per_notification"].is_number());
}

#[test]
fn people_get_a_table() {
    let output = loadtest(&["floor", "--pairs", "1", "--warm-up", "0.05", "--duration", "0.2"]);
    assert!(output.status.success(), "{output:?}");
    let table = String::from_utf8_lossy(&output.stdout);
    for part in ["floor\n", "server CPU per message", "latency p99", "the generator"] {
        assert!(table.contains(part), "{part:?} is missing in {table}");
    }
}
