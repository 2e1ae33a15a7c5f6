//! Things that speak JSON: bob is the thing, ann its owner, cy a guest and dan a stranger.

use serde_json::{Value as Json, json};

use super::faults::{leader_fails, take_steps};
use super::*;
use heronry_broker::testkit::Seed;
use heronry_mqtt::Version;
use heronry_xmpp::xep::iot::control::SetRequest;
use heronry_xmpp::xep::iot::sensor_data::ReadRequest;
use heronry_xmpp::xep::iot::{Generation, Value};

pub(super) const REGISTER: &str = r#"{"tags": {"SN": "1042", "KEY": "secret"}}"#;
const EVENTS: &str = "$things/events";

impl World {
    /// The payloads that a client has got since it was last asked.
    pub(super) fn documents(&mut self, client: usize) -> Vec<Json> {
        self.drain();
        let got = self.clients[client].messages.drain(..);
        got.map(|got| serde_json::from_slice(&got.payload).unwrap()).collect()
    }

    /// Publishes with QoS 1, and returns the reason code.
    pub(super) fn tell(&mut self, client: usize, topic: &str, payload: &str) -> Reason {
        self.publish(client, message(topic, payload, 1));
        self.reason(client)
    }

    pub(super) fn ask_registry(&mut self, user: &str, payload: &str) -> String {
        self.stanza(
            user,
            &format!("<iq type='set' id='1' to='things.example.org'>{payload}</iq>"),
        )
    }

    pub(super) fn ask_twin(&mut self, user: &str, type_: &str, payload: &str) -> String {
        self.stanza(
            user,
            &format!("<iq type='{type_}' id='1' to='bob@things.example.org'>{payload}</iq>"),
        )
    }

    pub(super) fn claim_bob(&mut self, user: &str) {
        let tags = "<str name='SN' value='1042'/><str name='KEY' value='secret'/>";
        let claim = format!("<mine xmlns='urn:xmpp:iot:discovery'>{tags}</mine>");
        has(&self.ask_registry(user, &claim), "<claimed ");
    }

    pub(super) fn disown_bob(&mut self) {
        let disown = "<disown xmlns='urn:xmpp:iot:discovery' jid='bob@example.org'/>";
        has(&self.ask_registry("ann", disown), "type='result'");
    }

    /// Ann sets a rule for cy.
    pub(super) fn rule_for_cy(&mut self, action: &str, allow: bool, inner: &str) {
        let attributes = format!("jid='bob@example.org' remoteJid='cy@example.org' result='{allow}'");
        let rule = format!("<{action}Rule xmlns='urn:heronry:things:rules:0' {attributes}>{inner}</{action}Rule>");
        has(&self.ask_registry("ann", &rule), "type='result'");
    }

    /// A read of XEP-0323.
    pub(super) fn read_bob(&mut self, user: &str, generation: Generation) -> String {
        let request = ReadRequest {
            id: "1".into(),
            ..ReadRequest::default()
        };
        self.ask_twin(user, "get", &xml(&request.to_element(generation)))
    }

    /// Control of XEP-0325.
    pub(super) fn switch_bob(&mut self, user: &str, generation: Generation, on: bool) -> String {
        let request = SetRequest {
            parameters: vec![("On".to_owned(), Value::from(on))],
            ..SetRequest::default()
        };
        self.ask_twin(user, "set", &xml(&request.to_element(generation)))
    }

    /// The state document as a user reads it.
    pub(super) fn state_of_bob(&mut self, user: &str) -> Json {
        let heard = self.ask_twin(user, "get", "<state xmlns='urn:heronry:things:0'/>");
        let result = Element::parse(&heard[heard.find("<iq").unwrap()..], &Limits::trusted()).unwrap();
        serde_json::from_str(&result.children().next().unwrap().text()).expect(&heard)
    }

    pub(super) fn desire(&mut self, user: &str, document: &Json) -> String {
        self.ask_twin(
            user,
            "set",
            &format!("<state xmlns='urn:heronry:things:0'>{document}</state>"),
        )
    }

    /// Bob registers from a connection of its own, which is returned, and ann claims it.
    pub(super) fn with_lamp() -> (Self, usize) {
        let mut world = world();
        let lamp = world.client("bob/pub");
        assert_eq!(world.tell(lamp, "$things/register", REGISTER), Reason::SUCCESS);
        world.claim_bob("ann");
        (world, lamp)
    }
}

fn xml(element: &Element) -> String {
    String::from_utf8(element.to_bytes().into()).unwrap()
}

#[track_caller]
pub(super) fn has(heard: &str, part: &str) {
    assert!(heard.contains(part), "no {part} in: {heard}");
}

fn claimed() -> Json {
    json!({"event": "claimed", "owner": "ann@example.org"})
}

pub(super) fn waiting_set(on: bool) -> String {
    let wait = "<wait xmlns='urn:heronry:things:0' seconds='3600'/>";
    format!("<set xmlns='urn:xmpp:iot:control'><boolean name='On' value='{on}'/>{wait}</set>")
}

/// The life of a thing whose clients are these.
fn live(world: &mut World, (publisher, subscriber): (usize, usize), qos: u8, generation: Generation) {
    let say = |world: &mut World, action: &str, payload: &str| {
        world.publish(publisher, message(&format!("$things/{action}"), payload, qos));
        assert_eq!(world.clients[publisher].unanswered, []);
    };
    say(world, "register", REGISTER);
    assert_eq!(
        world.documents(subscriber),
        [json!({"event": "registered", "claimed": false})]
    );
    world.claim_bob("ann");
    assert_eq!(world.documents(subscriber), [claimed()]);
    say(world, "register", REGISTER);
    assert_eq!(world.documents(subscriber)[0]["owner"], "ann@example.org");

    say(
        world,
        "report",
        r#"{"On": false, "Power": {"value": 8.5, "unit": "W"}}"#,
    );
    let read = world.read_bob("ann", generation);
    assert!(read.contains("='8.5'") && read.contains("='W'"), "{read}");
    has(&world.read_bob("dan", generation), "<forbidden ");
    has(&world.switch_bob("dan", generation, true), "<forbidden ");
    world.stanzas_of("ann");

    for (error, outcome) in [(Json::Null, "type='result'"), (json!("too hot"), "too hot")] {
        assert_eq!(world.switch_bob("ann", generation, true), "");
        let [set] = &world.documents(subscriber)[..] else {
            panic!("not one event");
        };
        assert_eq!((&set["event"], &set["values"]), (&json!("set"), &json!({"On": true})));
        say(world, "answer", &json!({"id": set["id"], "error": error}).to_string());
        has(&world.stanzas_of("ann"), outcome);
    }

    world.disown_bob();
    assert_eq!(world.documents(subscriber), [json!({"event": "disowned"})]);
    has(&world.read_bob("ann", generation), "<forbidden ");
    say(world, "unregister", "");
    assert_eq!(
        (world.rows_in(Table::ThingRecord), world.rows_in(Table::ThingTwin)),
        (0, 0)
    );
}

#[test]
fn a_thing_lives_in_every_version_and_qos_for_callers_of_every_generation() {
    for (number, generation) in Generation::ALL.into_iter().cycle().take(6).enumerate() {
        let (mut world, qos) = (world(), (number / 2) as u8);
        let connect = Connect {
            version: [Version::V3_1_1, Version::V5][number % 2],
            clean_start: true,
            ..Connect::default()
        };
        let [publisher, subscriber] = ["bob/pub", "bob/sub"].map(|name| world.client_with(name, connect.clone()));
        world.subscribe(subscriber, EVENTS, options(qos));
        let others =
            [EVENTS, "$things/#", "#"].map(|filter| world.subscriber(&format!("dan/{}", filter.len()), filter, 1));
        live(&mut world, (publisher, subscriber), qos, generation);
        assert!(others.iter().all(|other| world.got(*other).is_empty()));
    }
}

#[test]
fn clients_of_a_fleet_are_the_thing_in_any_shard() {
    let mut world = world();
    let clients = Vec::from_iter((0..24).map(|id| world.client(&format!("bob/{id}"))));
    let shard_of = |name: String| world.shard_config().shard_of(&name);
    let home = shard_of("bob@example.org".to_owned());
    let mut hosted = (8..24).filter(|id| shard_of(format!("bob@example.org/{id}")) != home);
    let [publisher, subscriber] = [(); 2].map(|()| clients[hosted.next().unwrap()]);
    world.subscribe(subscriber, EVENTS, options(1));
    live(&mut world, (publisher, subscriber), 1, Generation::Xep);
}

#[test]
fn a_thing_that_returns_gets_its_owner_and_the_control_that_is_still_allowed() {
    let (mut world, lamp) = World::with_lamp();
    has(
        &world.switch_bob("ann", Generation::Xep, true),
        "<recipient-unavailable ",
    );
    world.rule_for_cy("canControl", true, "");
    has(&world.ask_twin("ann", "set", &waiting_set(true)), "<queued ");
    has(&world.ask_twin("cy", "set", &waiting_set(false)), "<queued ");
    world.rule_for_cy("canControl", false, "");

    let listener = world.subscriber("bob/sub", EVENTS, 1);
    let events = world.documents(listener);
    assert_eq!((events.len(), &events[0]), (2, &claimed()));
    assert_eq!(events[1]["values"], json!({"On": true}));
    has(&world.stanza("cy", "<presence/>"), "<forbidden ");

    // Its session has kept the subscription, and the request is not answered.
    world.leave_silently(listener);
    assert!(world.reconnect(listener));
    assert_eq!(world.documents(listener), events);
    world.tell(lamp, "$things/answer", &json!({"id": events[1]["id"]}).to_string());
    has(&world.stanza("ann", "<presence/>"), "<setResponse ");

    world.leave_silently(listener);
    world.disown_bob();
    world.reconnect(listener);
    assert_eq!(world.documents(listener), [json!({"event": "disowned"})]);
}

#[test]
fn a_bad_publish_changes_nothing_and_is_told_why() {
    let (mut world, lamp) = World::with_lamp();
    let old = Connect {
        version: Version::V3_1_1,
        ..Connect::default()
    };
    let (old, listener) = (
        world.client_with("bob/old", old),
        world.subscriber("bob/sub", EVENTS, 1),
    );
    world.tell(lamp, "$things/report", r#"{"On": true}"#);
    world.documents(listener);
    let before = world.state_of_bob("ann");
    let deep = format!("{}1{}", r#"{"On":"#.repeat(9), "}".repeat(9));
    let large = json!({"On": "x".repeat(40_000)}).to_string();
    let many = Json::Object((0..2501).map(|number| (number.to_string(), json!(1))).collect()).to_string();
    let (invalid, quota) = (Reason::PAYLOAD_FORMAT_INVALID, Reason::QUOTA_EXCEEDED);
    for (action, payload, reason, why) in [
        ("report", "ON", invalid, "no JSON"),
        ("report", &*"[".repeat(30_000), invalid, "no JSON"),
        ("report", &*deep, invalid, "8 levels"),
        ("report", &*large, quota, "32768 bytes"),
        ("report", &*many, quota, "2500 fields"),
        ("register", r#"{"tags": {"SN": true}}"#, invalid, "`SN`"),
        ("answer", "{}", invalid, "`id`"),
        ("events", r#"{"event": "disowned"}"#, invalid, "publishes to"),
    ] {
        // MQTT 3.1.1 keeps its connection.
        for (client, reason) in [(lamp, reason), (old, Reason::SUCCESS)] {
            assert_eq!(
                world.tell(client, &format!("$things/{action}"), payload),
                reason,
                "{why}"
            );
            let [error] = &world.documents(listener)[..] else {
                panic!("not one event for {why}");
            };
            assert_eq!((&error["event"], &error["request"]), (&json!("error"), &json!(action)));
            has(error["error"].as_str().unwrap(), why);
        }
    }
    let after = world.state_of_bob("ann");
    assert_eq!(
        (&after["state"], &after["version"]),
        (&before["state"], &before["version"])
    );

    let stranger = world.client("dan/c");
    assert_eq!(world.tell(stranger, "$things/report", "{}"), Reason::NOT_AUTHORIZED);
    world.set_level(heronry_broker::levels::EVERY_THING - 1);
    assert_eq!(world.tell(lamp, "$things/report", "{}"), Reason::TOPIC_NAME_INVALID);
    has(&world.desire("ann", &json!({"state": {}})), "feature level 16");
}

#[test]
fn the_values_of_a_report_that_fails_its_schema_are_unknown() {
    let (mut world, pump) = World::with_lamp();
    crate::things::readings::limit_rpm(&mut world, "$things/report");
    for (rpm, expected) in [(1500, json!(1500)), (9999, Json::Null), (3000, json!(3000))] {
        let report = json!({"rpm": rpm}).to_string();
        assert_eq!(world.tell(pump, "$things/report", &report), Reason::SUCCESS);
        assert_eq!(
            world.state_of_bob("ann")["state"],
            json!({"reported": {"rpm": expected}})
        );
    }
}

#[test]
fn a_will_is_a_report() {
    let (mut world, _) = World::with_lamp();
    let mut connect = with_will(Connect::default(), 0);
    let will = connect.will.as_mut().unwrap();
    (will.topic, will.payload) = ("$things/report".into(), r#"{"Online": false}"#.into());
    let lamp = world.client_with("bob/c", connect);
    world.leave_silently(lamp);
    assert_eq!(
        world.state_of_bob("ann")["state"],
        json!({"reported": {"Online": false}})
    );
}

#[test]
fn each_acknowledged_report_counts_once_while_leaders_fail() {
    for seed in 0..20 {
        let ((mut world, lamp), mut draw) = (World::with_lamp(), Seed::new(seed));
        for number in 1..=10 {
            let report = json!({"Count": number}).to_string();
            world.send_publish(lamp, message("$things/report", &report, 1 + (seed % 2) as u8));
            take_steps(&mut world, &mut draw, 12);
            if draw.below(3) == 0 {
                leader_fails(&mut world, &mut draw);
            }
        }
        world.calm();
        let state = world.state_of_bob("ann");
        assert_eq!(world.clients[lamp].unanswered, [], "seed {seed}");
        assert_eq!(
            (&state["state"]["reported"]["Count"], &state["version"]),
            (&json!(10), &json!(10)),
            "seed {seed}"
        );
    }
}

#[test]
fn the_delta_is_control_for_a_thing_that_has_no_shadow() {
    let (mut world, lamp) = World::with_lamp();
    world.tell(lamp, "$things/report", r#"{"On": false, "Level": 3}"#);
    has(
        &world.desire("ann", &json!({"state": {"desired": {"On": true, "Level": 3.0}}})),
        "type='result'",
    );
    let listener = world.subscriber("bob/sub", EVENTS, 1);
    assert_eq!(world.documents(listener)[1]["values"], json!({"On": true}));
    world.tell(lamp, "$things/report", r#"{"On": true}"#);
    assert_eq!(world.state_of_bob("ann")["state"]["delta"], Json::Null);

    // The desired value would switch it on again.
    world.switch_bob("ann", Generation::Xep, false);
    assert_eq!(world.state_of_bob("ann")["state"]["desired"], json!({"Level": 3.0}));
}

#[test]
fn a_thing_of_xmpp_gets_the_delta_in_its_generation_when_it_wakes() {
    let mut world = world();
    let tags = "<str name='SN' value='1042'/><str name='KEY' value='secret'/>";
    world.ask_registry(
        "bob",
        &format!("<register xmlns='urn:xmpp:iot:discovery'>{tags}</register>"),
    );
    world.ask_registry("bob", "<bridge xmlns='urn:heronry:things:0' generation='nfi'/>");
    world.claim_bob("ann");
    let fields = "<node nodeId=''><timestamp value='2026-01-02T15:22:33Z'><numeric name='Level' value='0.5' unit=''/></timestamp></node>";
    let report = format!("<fields xmlns='urn:xmpp:iot:sensordata' seqnr='0'>{fields}</fields>");
    world.stanza("bob", &format!("<message to='things.example.org'>{report}</message>"));
    world.stanza("bob", "<presence type='unavailable'/>");

    has(
        &world.desire("ann", &json!({"state": {"desired": {"Level": 1}}, "version": 0})),
        "<conflict ",
    );
    has(
        &world.desire("ann", &json!({"state": {"desired": {"Level": 1}}, "version": 1})),
        "type='result'",
    );
    assert_eq!(world.state_of_bob("ann")["state"]["delta"], json!({"Level": 1}));
    assert_eq!(world.stanzas_of("bob"), "");
    has(
        &world.stanza("bob", "<presence/>"),
        "<set xmlns='urn:nfi:iot:ctr:1.0'><db n='Level' v='1'/>",
    );
}

#[test]
fn an_owner_claims_by_a_publish_also_while_leaders_fail() {
    for seed in 0..20 {
        let (mut world, mut draw) = (world(), Seed::new(seed));
        let (lamp, ann) = (world.client("bob/pub"), world.subscriber("ann/c", EVENTS, 1));
        world.tell(lamp, "$things/register", REGISTER);
        for (claim, reason, why) in [
            (
                REGISTER.replace("1042", "1043"),
                Reason::NOT_AUTHORIZED,
                "no unclaimed thing",
            ),
            (
                r#"{"tags": {}, "owner": "dan"}"#.to_owned(),
                Reason::PAYLOAD_FORMAT_INVALID,
                "only `public`",
            ),
        ] {
            assert_eq!(world.tell(ann, "$things/claim", &claim), reason);
            has(world.documents(ann)[0]["error"].as_str().unwrap(), why);
        }
        let claim = r#"{"code": "iotdisco:SN=1042;KEY=secret"}"#;
        world.send_publish(ann, message("$things/claim", claim, 1));
        take_steps(&mut world, &mut draw, 30);
        leader_fails(&mut world, &mut draw);
        world.calm();
        assert_eq!(world.reason(ann), Reason::SUCCESS, "seed {seed}");
        let owned = json!({"event": "owned", "thing": "bob@example.org"});
        assert_eq!(world.documents(ann).pop(), Some(owned), "seed {seed}");
        has(
            &world.desire("ann", &json!({"state": {"desired": {"On": true}}})),
            "type='result'",
        );
    }
}

#[test]
fn other_topics_below_things_are_ordinary() {
    let mut world = world();
    let (publisher, subscriber) = (world.client("bob/pub"), world.subscriber("bob/sub", "$things/#", 1));
    assert_eq!(world.tell(publisher, "$things/7/state", "1"), Reason::SUCCESS);
    assert_eq!(world.tell(publisher, "$things/register", REGISTER), Reason::SUCCESS);
    assert_eq!(world.documents(subscriber), [json!(1)]);
}

#[test]
fn a_thing_gets_its_job_when_it_listens_and_again_until_it_has_a_result() {
    use crate::things::rollouts::{FAST, create, plan, progress};
    let mut world = world();
    let lamp = world.client("bob/pub");
    world.tell(lamp, "$things/register", r#"{"tags": {"MODEL": "lamp"}}"#);
    let after_a_while = |world: &mut World| {
        for _ in 0..12 {
            world.drain();
            world.pass(Duration::from_millis(250));
        }
        progress(world)
    };
    create(&mut world, plan(FAST));
    assert_eq!(after_a_while(&mut world), "running: 1 queued");
    let listener = world.subscriber("bob/sub", EVENTS, 1);
    assert_eq!(after_a_while(&mut world), "running: 1 sent");
    let job = [json!({"event": "job", "id": "v2", "document": {"version": "<2>"}})];
    assert_eq!(world.documents(listener), job);
    world.tell(lamp, "$things/answer", r#"{"job": "v2", "state": "running"}"#);
    assert_eq!(after_a_while(&mut world), "running: 1 running");

    world.leave_silently(listener);
    world.reconnect(listener);
    assert_eq!(world.documents(listener), job);
    let result = r#"{"job": "v2", "state": "failed", "detail": "\u001b[31mno space"}"#;
    assert_eq!(world.tell(lamp, "$things/answer", result), Reason::SUCCESS);
    assert_eq!(after_a_while(&mut world), "failed: 1 failed");
    world.tell(lamp, "$things/answer", result);
    has(world.documents(listener)[0]["error"].as_str().unwrap(), "no such job");
}

#[test]
fn a_queued_set_ends_with_its_right() {
    let (mut world, _) = World::with_lamp();
    world.rule_for_cy("canControl", true, "");
    let [away, _] = ["bob/a", "bob/b"].map(|name| world.subscriber(name, EVENTS, 1));
    world.documents(away);
    world.leave_silently(away);
    world.switch_bob("cy", Generation::Xep, true);
    world.rule_for_cy("canControl", false, "");
    assert!(world.reconnect(away));
    assert_eq!(world.documents(away), [claimed()]);
}

#[test]
fn a_desired_value_does_not_return_with_the_right_of_its_author() {
    let (mut world, _) = World::with_lamp();
    world.rule_for_cy("canControl", true, "");
    has(
        &world.desire("cy", &json!({"state": {"desired": {"On": true}}, "verison": 9})),
        "<bad-request ",
    );
    has(
        &world.desire("cy", &json!({"state": {"desired": {"On": true}}})),
        "type='result'",
    );
    world.rule_for_cy("canControl", false, "");
    world.rule_for_cy("canControl", true, "");
    let state = world.state_of_bob("ann");
    assert_eq!(
        (&state["state"]["desired"], &state["version"]),
        (&Json::Null, &json!(2))
    );
}

#[test]
fn the_next_owner_reads_nothing_from_before_its_claim() {
    let (mut world, lamp) = World::with_lamp();
    world.disown_bob();
    world.tell(lamp, "$things/register", REGISTER);
    world.tell(lamp, "$things/report", r#"{"Room": "ann's"}"#);
    world.claim_bob("dan");
    world.tell(lamp, "$things/report", r#"{"On": true}"#);
    assert_eq!(world.state_of_bob("dan")["state"], json!({"reported": {"On": true}}));
}

#[test]
fn the_refusal_of_a_large_report_names_the_limit_that_it_exceeds() {
    let mut world = world();
    world.configure(|config| config.limits.things.twin_fields_max = 2);
    let lamp = world.client("bob/c");
    assert_eq!(world.tell(lamp, "$things/register", REGISTER), Reason::SUCCESS);
    let large = json!({"On": "x".repeat(40_000)}).to_string();
    for (payload, limit) in [
        (
            r#"{"a": 1, "b": 2, "c": 3}"#,
            "2 fields (limits.things.twin_fields_max)",
        ),
        (&*large, "32768 bytes"),
    ] {
        world.clients[lamp].answers.clear();
        world.publish(lamp, message("$things/report", payload, 1));
        let (reason, text) = super::quotas::explained(world.clients[lamp].answers.pop());
        assert_eq!(reason, Reason::QUOTA_EXCEEDED);
        has(&text, limit);
    }
}
