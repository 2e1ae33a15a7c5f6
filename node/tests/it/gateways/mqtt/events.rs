//! Connection events, as `docs/data/connection-events.md` shows them.

use serde_json::Value;

use super::devices::mosquitto;
use super::*;

#[test]
fn mosquitto_and_curl_read_states_and_a_crash_disconnects_everybody() {
    let place = place();
    let http = format!("--set=gateway.http.listen={}:8080", place.ip);
    let (place, broker) = start(place.with(&[&http]));
    place
        .run(&["stream", "add", "connections", "--topics", "$events/#"])
        .ok();
    let summary = |json: &str| {
        let event: Value = serde_json::from_str(json).unwrap_or_default();
        ["event", "protocol", "reason"].map(|member| event[member].as_str().unwrap_or_default().to_owned())
    };
    let first_of = |options: &str| summary(&mosquitto(&place, &format!("sub {options} -C 1 -W 60")));
    assert_eq!(
        first_of("-i p1 -t $events/mqtt/romeo/+"),
        ["connected", "mqtt", "login"]
    );

    let get = |user: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-u", &format!("{user}:wherefore")]);
        let url = format!("http://{}:8080/v1/topics/$events/mqtt/romeo/p1", place.ip);
        summary(&ended(curl.arg(url).output().unwrap()).ok().stdout)
    };
    until("the state says that it has left", || {
        get("romeo") == ["disconnected", "mqtt", "closed"]
    });
    assert_eq!(get("juliet"), [""; 3]);
    assert_eq!(first_of("-t $events/http/#"), ["connected", "http", "login"]);

    drop(broker);
    let _broker = place.start();
    until("the gateway's session is lost", || {
        first_of("-t $events/http/#") == ["disconnected", "http", "edge-lost"]
    });
    let records = place.run(&["stream", "read", "connections"]).ok().stdout;
    assert_eq!(records.matches("$events/mqtt/romeo/p1").count(), 2, "{records}");
}
