//! Reports of things as records: one form for all protocols, and only for operators and sinks.

use serde_json::{Value as Json, json};

use super::catalog::consumer_of;
use super::unique::unique;
use super::*;
use crate::mqtt::{NOTHING, message, world};
use heronry_broker::things::Profile;

const REPORT: &str = "$things/report";
const SHADOW: &str = "$aws/things/bob/shadow";

/// A world with the stream `s` of all reports, and the client of the thing bob.
fn with_thing(registration: &str) -> (World, usize) {
    let mut world = world();
    world.configure(|config| config.things.profiles = [Profile::shipped("tasmota").unwrap()].into_iter().collect());
    world.put_stream(unique("$SYS/reports/#", "/seq", 600));
    let thing = world.client("bob/c");
    world.publish(thing, message("$things/register", registration, 1));
    (world, thing)
}

/// The end of each topic, with its payload.
fn reports(world: &mut World) -> Json {
    let shown = |record: Record| {
        let payload: Json = serde_json::from_slice(&record.message.payload).unwrap();
        json!([record.message.topic.strip_prefix("$SYS/reports/"), payload])
    };
    world.records("s").into_iter().map(shown).collect()
}

#[test]
fn what_a_twin_has_accepted_in_json_is_recorded_once() {
    let (mut world, thing) = with_thing(r#"{"tags": {"KEY": "secret"}}"#);
    let (update, named) = (format!("{SHADOW}/update"), format!("{SHADOW}/name/fan/update"));
    for (topic, payload) in [
        (REPORT, r#"{"seq": 1, "Power": {"value": 8.5, "unit": "W"}}"#),
        (&update, r#"{"state": {"reported": {"seq": 2, "light": {"red": 3}}}}"#),
        (&named, r#"{"state": {"reported": {"On": true}}}"#),
        (&update, r#"{"state": {"desired": {"On": true}}}"#),
        (&update, r#"{"state": {"reported": {"seq": 3}}, "version": 999}"#),
        (REPORT, r#"{"seq": 4"#),
    ] {
        (0..2).for_each(|_| world.publish(thing, message(topic, payload, 1)));
    }
    let expected = json!([
        ["bob", {"seq": 1, "Power": {"value": 8.5, "unit": "W"}}],
        ["bob", {"seq": 2, "light.red": 3}],
        ["bob/fan", {"On": true}],
        ["bob/fan", {"On": true}],
    ]);
    assert_eq!(reports(&mut world), expected);
}

#[test]
fn sensor_data_is_a_record_for_each_node_and_time() {
    let (mut world, _) = with_thing(r#"{"tags": {"KEY": "secret"}}"#);
    let bridge = "<bridge xmlns='urn:heronry:things:0' generation='nfi'/>";
    world.stanza(
        "bob",
        &format!("<iq type='set' id='1' to='things.example.org'>{bridge}</iq>"),
    );
    let time = |hour| format!("2026-01-02T{hour}:00:00Z");
    let at = |hour| {
        format!(
            "<timestamp value='{}'><int name='n' value='{hour}'/></timestamp>",
            time(hour)
        )
    };
    let nodes = format!(
        "<node nodeId=''>{}{}</node><node nodeId='a/#'>{}</node>",
        at(10),
        at(11),
        at(12)
    );
    let fields = format!("<fields xmlns='urn:xmpp:iot:sensordata' seqnr='0'>{nodes}</fields>");
    world.stanza("bob", &format!("<message to='things.example.org'>{fields}</message>"));
    let expected = json!([["bob", {"n": 10}], ["bob", {"n": 11}], ["bob/a%2F%23", {"n": 12}]]);
    assert_eq!(reports(&mut world), expected);
    assert_eq!(
        world.records("s")[1].message.to_payload().properties,
        [("time".to_owned(), time(11))]
    );
}

#[test]
fn a_profile_reports_what_it_has_read() {
    let (mut world, thing) = with_thing(r#"{"tags": {"KEY": "secret"}, "profile": "tasmota", "name": "Lamp"}"#);
    world.publish(thing, message("tele/Lamp/LWT", "Online", 1));
    assert_eq!(reports(&mut world), json!([["bob", {"Online": true}]]));
    for payload in [r#"{"ENERGY": {"Power": 100}}"#, r#"{"ENE"#] {
        world.publish(thing, message("tele/Lamp/SENSOR", payload, 1));
    }
    let all = reports(&mut world);
    assert_eq!(all[1][1], json!({"Power": {"value": 100, "unit": "W"}}));
    assert_eq!(all[2][1], json!({"Power": null}));
    assert_eq!(all[3][1]["Unreadable"], 1);
}

#[test]
fn the_value_of_one_channel_is_not_recorded_as_that_of_another() {
    let (mut world, thing) = with_thing(r#"{"tags": {"KEY": "secret"}, "profile": "tasmota", "name": "Lamp"}"#);
    for (endpoint, power) in [(1, 1), (2, 0)] {
        let payload = json!({"ZbReceived": {"plug": {"Power": power, "Endpoint": endpoint}}});
        world.publish(thing, message("tele/Lamp/SENSOR", &payload.to_string(), 1));
    }
    assert_eq!(
        reports(&mut world),
        json!([["bob/plug", {"On": true}], ["bob/plug", {"On2": false}]])
    );
}

#[test]
fn no_account_reads_or_forges_a_report_and_no_wildcard_records_one() {
    let (mut world, thing) = with_thing(r#"{"tags": {"KEY": "secret"}}"#);
    world.configure(|config| config.admins = vec!["ann@example.org".into()]);
    world.put_stream(Stream {
        topics: vec!["$SYS/reports/+".into(), "open".into()],
        ..stream("s", "")
    });
    world.put_stream(Stream {
        topics: ["#", "$SYS/#", "$things/#"].map(String::from).into(),
        ..stream("wide", "")
    });
    let members = ["ann", "bob", "cy"].map(|user| {
        world.try_change(Change::PutConsumer(consumer_of("s", user))).unwrap();
        world.subscriber(&format!("{user}/m"), &format!("$queue/s/{user}"), 1)
    });
    world.publish(thing, message(REPORT, r#"{"On": true}"#, 1));
    let forger = world.client("cy/c");
    world.publish(forger, message("$SYS/reports/bob", "{}", 1));
    let item = "<item><payload xmlns='urn:heronry:payload:0'>{}</payload></item>";
    world.pubsub(
        "cy",
        "set",
        &format!("<publish node='$SYS/reports/bob'>{item}</publish>"),
    );
    assert_eq!(reports(&mut world), json!([["bob", {"On": true}]]));
    assert_eq!(world.recorded("wide"), NOTHING);

    world.publish(thing, message("open", "1", 1));
    world.calm();
    for member in members {
        assert_eq!(world.got(member), ["open 1"]);
    }
}
