//! Commands for devices, and rollouts of them, at the command line and their routes.

use serde_json::json;

use super::{
    Api,
    things::{refused, run, said},
};
use crate::{fleet::until, process::Place};

#[test]
fn a_command_is_sent_once_for_its_key_and_is_listed_and_cancelled() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add pump --no-password").ok();
    let (api, send) = (Api::of(&place), "command send pump --topic do --payload log");
    refused(
        &place,
        &format!("{send} --key k --wait 1s"),
        "is waiting: the device is not connected",
    );
    let new = json!({"device": "pump", "topic": "do", "payload": "log", "key": "k"});
    assert_eq!(api.send("POST /commands", new.clone()).json(201)["id"], "1");
    for (name, value, status) in [
        ("payload", json!("other"), 409),
        ("device", json!("nobody"), 404),
        ("as", json!("nobody"), 404),
        ("topic", json!("do/#"), 422),
        ("encoding", json!("base64"), 422),
        ("wait", json!(61), 422),
    ] {
        let mut wrong = new.clone();
        wrong[name] = value;
        assert_eq!(api.send("POST /commands", wrong).status, status, "{name}");
    }
    let both = json!({"device": "pump", "topic": "do", "payload": "log", "at_most_once": true, "repeatable": true});
    assert_eq!(api.send("POST /commands", both).status, 422);
    assert_eq!(said(&place, "command cancel pump 1")["state"], "cancelled");
    refused(&place, &format!("{send} --expires 1s --wait 1m"), "has expired");
    assert_eq!(
        said(&place, &format!("{send} --at 2h"))["detail"],
        "its time has not come"
    );
    refused(&place, "command show pump 9", "has no command");
    refused(&place, "command list --state wating", "one of waiting,");
    assert_eq!(said(&place, "command list pump --state expired")[0]["id"], "2");

    let reader = api.with_key(json!({"name": "eyes", "role": "reader"}));
    assert_eq!(reader.all("/commands", "id").len(), 3);
    assert_eq!(reader.ask("DELETE /commands/pump/3").status, 403);
    run(&place, "domain add other.example").ok();
    let tenant = api.with_key(json!({"name": "other", "role": "operator", "domain": "other.example"}));
    assert_eq!(tenant.all("/commands", "id").len(), 0);
    for route in [
        "GET /commands/pump@localhost/3",
        "GET /devices/jobs?device=pump@localhost",
    ] {
        assert_eq!(tenant.ask(route).status, 403, "{route}");
    }
}

#[test]
fn a_rollout_that_has_reached_nobody_is_no_success() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add pump --no-password").ok();
    run(
        &place,
        "rollout add v2 --where name=pump --topic do --payload up --open --at-most-once",
    )
    .ok();
    until("it has slept through its turn", || {
        said(&place, "rollout show v2")["asleep"] == 1
    });
    assert_eq!(
        Api::of(&place).get("/devices/jobs?device=pump")["items"][0]["rollout"],
        "v2"
    );
    assert_eq!(said(&place, "rollout show v2")["command"]["at_most_once"], true);
    run(&place, "command cancel pump 1").ok();
    refused(&place, "rollout wait v2", "no device has succeeded");
    assert_eq!(said(&place, "rollout close v2")["state"], "failed");
    assert_eq!(said(&place, "rollout retry v2")["state"], "failed");
    for (job, reason) in [
        (
            "--tasmota http://example.org/a;Reset --to 14.3.0",
            "without blanks and `;`",
        ),
        ("--tasmota http://example.org/a --to 1", "three or four numbers"),
        ("--desired {}", "at least one value"),
        ("--topic do --payload up --success reportd.version>v2", "reported"),
        ("--topic do --payload up --retries 101", "from 0 to 100"),
    ] {
        refused(&place, &format!("rollout add v3 --all {job}"), reason);
    }
}
