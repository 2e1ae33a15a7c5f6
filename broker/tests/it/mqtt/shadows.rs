//! Device shadows, with the accounts of [`things`](super::things).

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::faults::{leader_fails, take_steps};
use super::things::{REGISTER, has};
use super::*;
use crate::operations::restored;
use crate::streams::stream;
use heronry_broker::browse::{self, Bridged, Browse, Browsing};
use heronry_broker::devices::Incident;
use heronry_broker::link::mqtt::{ImportedValue, Message};
use heronry_broker::policy::{Action, Question, RulesQuery};
use heronry_broker::shard::{Administer, Inspect};
use heronry_broker::testkit::{Fault, Seed};
use heronry_xmpp::xep::iot::Generation;

const SHADOW: &str = "$aws/things/bob/shadow";

impl World {
    /// A client that follows all topics of bob's shadows.
    fn follower(&mut self, name: &str) -> usize {
        self.subscriber(name, &format!("{SHADOW}/#"), 1)
    }

    /// What a client has got, by the levels after `shadow/`. No topic has had two.
    fn by_topic(&mut self, client: usize) -> Json {
        self.drain();
        let mut all = json!({});
        for got in self.clients[client].messages.drain(..) {
            let (_, action) = got.topic.as_str().split_once("/shadow/").unwrap();
            assert_eq!(all[action], Json::Null, "{action}");
            all[action] = serde_json::from_slice(&got.payload).unwrap();
        }
        all
    }

    /// Publishes a request, and returns what its client gets.
    fn request(&mut self, client: usize, action: &str, document: &Json) -> Json {
        let reason = self.tell(client, &format!("{SHADOW}/{action}"), &document.to_string());
        assert_eq!(reason, Reason::SUCCESS);
        self.by_topic(client)
    }
}

fn desired(values: Json) -> Json {
    json!({"state": {"desired": values}})
}

fn reported(values: Json) -> Json {
    json!({"state": {"reported": values}})
}

fn topics(got: &Json) -> BTreeSet<&str> {
    got.as_object().unwrap().keys().map(String::as_str).collect()
}

#[test]
fn a_shadow_is_updated_read_and_deleted() {
    let (mut world, _) = World::with_lamp();
    let [lamp, owner] = ["bob/c", "ann/c"].map(|name| world.follower(name));
    assert_eq!(world.request(lamp, "get", &json!({}))["get/rejected"]["code"], 404);

    let values = json!({"On": false, "light": {"red": 1, "green": 2.5}, "ids": [1, {"a": 2}], "fw.name": "x"});
    let got = world.request(
        lamp,
        "update",
        &json!({"state": {"reported": values}, "clientToken": "t"}),
    );
    assert_eq!(topics(&got), ["update/accepted", "update/documents"].into());
    let accepted = &got["update/accepted"];
    assert_eq!(accepted["state"], json!({"reported": values}));
    assert_eq!(
        (&accepted["version"], &accepted["clientToken"]),
        (&json!(1), &json!("t"))
    );
    assert_eq!(
        accepted["metadata"]["reported"]["light"]["red"]["timestamp"],
        accepted["timestamp"]
    );
    assert_eq!(world.by_topic(owner), got);

    world.request(
        owner,
        "update",
        &desired(json!({"On": true, "light": {"red": 1, "green": 7}})),
    );
    let got = world.by_topic(lamp);
    assert_eq!(got["update/delta"]["state"], json!({"On": true, "light": {"green": 7}}));
    let documents = &got["update/documents"];
    assert_eq!(documents["previous"]["state"], json!({"reported": values}));
    assert_eq!(documents["current"]["version"], 2);

    let got = world.request(
        lamp,
        "update",
        &json!({"state": {"reported": {"On": true, "ids": null}, "desired": {"light": null}}}),
    );
    assert_eq!(topics(&got), ["update/accepted", "update/documents"].into());
    world.by_topic(owner);
    let state =
        json!({"desired": {"On": true}, "reported": {"On": true, "light": {"red": 1, "green": 2.5}, "fw.name": "x"}});
    assert_eq!(world.request(owner, "get", &json!({}))["get/accepted"]["state"], state);
    assert_eq!(world.state_of_bob("ann")["state"], state);
    assert_eq!(world.by_topic(lamp), json!({}));

    // A named shadow is another, and a report of any kind is announced.
    let got = world.request(lamp, "name/fan/update", &reported(json!({"Speed": 2})));
    assert_eq!(got["name/fan/update/accepted"]["version"], 1);
    world.tell(lamp, "$things/report", r#"{"On": false}"#);
    assert_eq!(world.by_topic(lamp)["update/delta"]["state"], json!({"On": true}));

    assert_eq!(
        world.request(lamp, "delete", &json!({}))["delete/accepted"]["version"],
        5
    );
    assert_eq!(world.request(lamp, "get", &json!({}))["get/rejected"]["code"], 404);
    assert_eq!(
        world.request(lamp, "update", &reported(json!({"On": true})))["update/accepted"]["version"],
        6
    );
}

#[test]
fn a_bad_update_is_rejected_and_changes_nothing() {
    let (mut world, _) = World::with_lamp();
    let [lamp, owner] = ["bob/c", "ann/c"].map(|name| world.follower(name));
    world.request(lamp, "update", &reported(json!({"On": true})));
    world.by_topic(owner);
    let deep = (0..9).fold(json!(1), |inner, _| json!({"a": inner}));
    let many = Json::Object((0..2500).map(|number| (number.to_string(), json!(1))).collect());
    for (payload, code) in [
        ("ON".to_owned(), 400),
        (String::new(), 400),
        ("{}".to_owned(), 400),
        (json!({"state": {"wanted": {}}}).to_string(), 400),
        (json!({"state": {}, "clientToken": "t".repeat(65)}).to_string(), 400),
        (json!({"state": {}, "version": "1"}).to_string(), 400),
        (desired(json!(1)).to_string(), 400),
        (reported(deep).to_string(), 400),
        (reported(json!({"On": false, "a": "\u{1}"})).to_string(), 400),
        (
            json!({"state": {"reported": {"On": false}}, "version": 0}).to_string(),
            409,
        ),
        (reported(json!({"On": "x".repeat(40_000)})).to_string(), 413),
        (reported(many).to_string(), 413),
    ] {
        assert_eq!(world.tell(lamp, &format!("{SHADOW}/update"), &payload), Reason::SUCCESS);
        let got = world.by_topic(lamp);
        assert_eq!(
            (topics(&got).len(), &got["update/rejected"]["code"]),
            (1, &json!(code)),
            "{got}"
        );
    }
    assert_eq!(world.by_topic(owner), json!({}));
    let state = world.state_of_bob("ann");
    assert_eq!(
        (&state["state"], &state["version"]),
        (&json!({"reported": {"On": true}}), &json!(1))
    );
}

#[test]
fn a_stranger_neither_reads_nor_sets_nor_forges() {
    let mut world = world();
    let (stranger, delta) = (world.follower("dan/c"), format!("{SHADOW}/update/delta"));
    world.publish(stranger, retained(&delta, "{}"));
    assert_eq!(world.got(stranger).len(), 1);
    let lamp = world.client("bob/c");
    world.tell(lamp, "$things/register", REGISTER);
    world.claim_bob("ann");
    world.subscribe(lamp, &format!("{SHADOW}/#"), options(1));
    world.configure(|config| config.admins = vec!["eve@example.org".into()]);
    let filters = ["$aws/#", "$aws/things/+/shadow/update/+", "$share/g/$aws/#", &delta];
    let spies = Vec::from_iter(
        (0..8).map(|id| world.subscriber(&format!("{}/{id}", ["dan", "eve"][id / 4]), filters[id % 4], 1)),
    );
    assert_eq!(world.got(lamp), NOTHING);

    let update = json!({"state": {"reported": {"On": true}, "desired": {"On": false}}});
    assert_eq!(topics(&world.request(lamp, "update", &update)).len(), 3);
    assert!(spies.iter().chain([&stranger]).all(|spy| world.got(*spy).is_empty()));
    for (action, document) in [
        ("get", json!({})),
        ("delete", json!({})),
        ("update", desired(json!({"On": true}))),
        ("update", json!({"state": {"desired": null}, "version": 7})),
        ("update", reported(json!({"On": true}))),
    ] {
        world.incidents.clear();
        let got = world.request(stranger, action, &document);
        assert_eq!(
            (topics(&got).len(), &got[format!("{action}/rejected")]["code"]),
            (1, &json!(403))
        );
        let is_reported = |it: &&Incident| it.topic.ends_with(action) && it.detail.contains("rejected with 403");
        let reported = Vec::from_iter(world.incidents.iter().filter(is_reported));
        assert!(
            matches!(reported[..], [thing, asker] if thing.other == asker.device),
            "{reported:?}"
        );
    }
    has(&world.desire("dan", &desired(json!({"On": true}))), "<forbidden ");
    has(&world.desire("ann", &reported(json!({"On": false}))), "<forbidden ");

    for qos in 0..3 {
        world.publish(stranger, message(&delta, "{}", qos));
        assert!(qos == 0 || world.reason(stranger) == Reason::NOT_AUTHORIZED);
    }
    let item = "<item><payload xmlns='urn:heronry:payload:0'>{}</payload></item>";
    has(
        &world.pubsub("dan", "set", &format!("<publish node='{delta}'>{item}</publish>")),
        "<forbidden ",
    );
    let mut connect = with_will(Connect::default(), 0);
    connect.will.as_mut().unwrap().topic = delta.as_str().into();
    let dying = world.client_with("dan/will", connect);
    world.leave_silently(dying);
    assert_eq!(world.got(lamp), NOTHING);
    assert_eq!(world.state_of_bob("ann")["version"], 1);
}

#[test]
fn the_topics_are_ordinary_and_in_order_while_the_name_is_no_thing() {
    for topology in [Topology::Apart, Topology::Alone] {
        let mut world = world_of(topology, 1);
        let (publisher, client) = (world.client("ann/c"), world.subscriber("cy/c", "$aws/#", 2));
        for qos in 0..3 {
            let topics = [
                format!("{SHADOW}/update"),
                "$aws/other".to_owned(),
                format!("{SHADOW}/update/delta"),
            ];
            for topic in &topics {
                world.send_publish(publisher, message(topic, "no JSON", qos));
            }
            assert_eq!(world.got(client), topics.map(|topic| topic + " no JSON"));
        }
    }
    let (mut world, lamp) = World::with_lamp();
    world.configure(|config| config.things.shadow_prefix = "twins".into());
    let (ordinary, client) = (world.follower("dan/c"), world.subscriber("bob/c", "twins/#", 1));
    world.tell(lamp, &format!("{SHADOW}/get"), "");
    world.tell(lamp, "twins/bob/shadow/get", "");
    assert_eq!(world.got(ordinary), [format!("{SHADOW}/get ")]);
    assert_eq!(world.by_topic(client)["get/rejected"]["code"], 404);
}

#[test]
fn a_guest_has_its_part_until_the_right_is_taken() {
    let (mut world, _) = World::with_lamp();
    let [lamp, guest, away] = ["bob/c", "cy/c", "cy/away"].map(|name| world.follower(name));
    let other = world.subscriber("fay/c", "$share/g/$aws/things/+/shadow/update/documents", 1);
    world.leave_silently(away);
    world.rule_for_cy("canRead", true, "<partial><field name='Power'/></partial>");
    world.rule_for_cy("canControl", true, "<partial><parameter name='On'/></partial>");
    world.request(lamp, "update", &reported(json!({"Power": 8, "Code": 1234})));
    let got = world.by_topic(guest);
    assert_eq!(got["update/accepted"]["state"], json!({"reported": {"Power": 8}}));
    assert_eq!(
        got["update/documents"]["current"]["state"],
        json!({"reported": {"Power": 8}})
    );
    assert_eq!(world.state_of_bob("cy")["state"], json!({"reported": {"Power": 8}}));
    world.request(lamp, "update", &reported(json!({"Code": 4321})));
    assert_eq!(world.by_topic(guest), json!({}));

    for denied in [json!({"On": true, "Code": 0}), Json::Null] {
        assert_eq!(
            world.request(guest, "update", &desired(denied))["update/rejected"]["code"],
            403
        );
    }
    world.leave_silently(lamp);
    let got = world.request(guest, "update", &desired(json!({"On": true})));
    assert_eq!(topics(&got), ["update/accepted"].into());

    // All of the domain may read, but for cy. What cy has desired is gone with its right.
    world.rule_for_cy("canRead", true, "<fromDomain/>");
    world.rule_for_cy("canRead", false, "");
    world.rule_for_cy("canControl", false, "");
    world.reconnect(lamp);
    world.reconnect(away);
    assert_eq!(world.by_topic(lamp), json!({}));
    world.request(lamp, "update", &reported(json!({"Power": 9})));
    assert_eq!([world.got(guest), world.got(away)], [NOTHING; 2]);
    assert_eq!(world.documents(other).len(), 1);

    // The next owner inherits nothing.
    world.disown_bob();
    world.tell(lamp, "$things/register", REGISTER);
    world.claim_bob("dan");
    assert_eq!(world.state_of_bob("dan")["state"], json!({}));
}

#[test]
fn a_sleeping_device_gets_the_delta_under_the_name_that_it_writes() {
    let (mut world, _) = World::with_lamp();
    world.desire("ann", &desired(json!({"On": true})));
    let mut world = restored::restore(&restored::rows(&world));
    let lamp = world.subscriber("bob/c", "$aws/things/Bob/shadow/update/delta", 0);
    assert_eq!(world.documents(lamp)[0]["state"], json!({"On": true}));
    world.leave_silently(lamp);
    let owner = world.follower("ann/c");
    assert_eq!(
        world.request(owner, "update", &desired(json!({"Level": 3})))["update/accepted"]["version"],
        2
    );
    assert!(world.reconnect(lamp));
    let [delta] = &world.documents(lamp)[..] else {
        panic!("not one delta");
    };
    assert_eq!(
        (&delta["state"], &delta["version"]),
        (&json!({"On": true, "Level": 3}), &json!(2))
    );
}

#[test]
fn a_device_that_has_only_its_shadow_is_read_and_controlled_in_every_generation() {
    let (mut world, _) = World::with_lamp();
    let lamp = world.subscriber("bob/c", &format!("{SHADOW}/update/delta"), 1);
    for (generation, on) in Generation::ALL.into_iter().zip([true, false, true, false]) {
        assert_eq!(world.switch_bob("ann", generation, on), "");
        assert_eq!(world.documents(lamp)[0]["state"], json!({"On": on}));
        world.request(lamp, "update", &reported(json!({"On": on})));
        has(&world.stanzas_of("ann"), "type='result'");
        has(&world.read_bob("ann", generation), &format!("='{on}'"));
    }
    has(&world.switch_bob("ann", Generation::Xep, false), "type='result'");
}

#[test]
fn of_a_hundred_conditional_updates_one_wins_each_version_while_leaders_die() {
    for seed in 0..8 {
        let ((mut world, _), mut draw) = (World::with_lamp(), Seed::new(seed));
        world.rule_for_cy("canControl", true, "<fromDomain/>");
        let users = ["ann", "cy", "dan", "eve", "fay"];
        let watchers = users.map(|user| world.subscriber(&format!("{user}/watch"), &format!("{SHADOW}/update/+"), 1));
        let racers = Vec::from_iter((0..100).map(|id| world.client(&format!("{}/{id}", users[id % 5]))));
        for version in 0..3 {
            for (id, racer) in racers.iter().enumerate() {
                let update =
                    json!({"state": {"desired": {"By": id}}, "version": version, "clientToken": id.to_string()});
                world.send_publish(*racer, message(&format!("{SHADOW}/update"), &update.to_string(), 1));
            }
            take_steps(&mut world, &mut draw, 300);
            world.fault(Fault::Leader {
                shard: world.shard_of(&desk("bob").bare()),
                keep_messages: seed & 1 == 0,
                keep_batches: seed & 2 == 0,
            });
            take_steps(&mut world, &mut draw, 300);
            leader_fails(&mut world, &mut draw);
            world.calm();

            let (mut winners, mut losers) = (Vec::new(), Vec::new());
            for (user, watcher) in watchers.into_iter().enumerate() {
                for answer in world.documents(watcher) {
                    let id: usize = answer["clientToken"].as_str().unwrap().parse().unwrap();
                    if answer["code"] == 409 {
                        losers.push(id);
                    } else if id % 5 == user && answer["state"]["desired"].is_object() {
                        winners.push(id);
                    }
                }
            }
            assert_eq!((winners.len(), losers.len()), (1, 99), "seed {seed}");
            assert_eq!(
                BTreeSet::from_iter(winners.iter().chain(&losers)).len(),
                100,
                "seed {seed}"
            );
            let state = world.state_of_bob("ann");
            assert_eq!(state["state"]["desired"]["By"], winners[0], "seed {seed}");
            assert_eq!(state["version"], version + 1, "seed {seed}");
        }
        assert!(
            world
                .clients
                .iter()
                .all(|client| client.sockets == 1 && client.unanswered.is_empty())
        );
    }
}

/// Publishes to a topic in every way but as an MQTT client's request, each with its name as the payload.
fn publish_otherwise(world: &mut World, topic: &str) {
    let item = "<item><payload xmlns='urn:heronry:payload:0' retain='true'>stanza</payload></item>";
    world.pubsub("ann", "set", &format!("<publish node='{topic}'>{item}</publish>"));
    let mut connect = with_will(Connect::default(), 0);
    connect.will.as_mut().unwrap().topic = topic.into();
    let dying = world.client_with("ann/will", connect);
    world.leave_silently(dying);
    let node = format!("pubsub.example.org/{topic}");
    let message = |payload: &'static str| Message {
        topic: topic.to_owned(),
        payload: payload.into(),
        qos: 1,
        ..Message::default()
    };
    let publish = |payload| browse::Publish {
        topic: node.clone(),
        message: message(payload),
    };
    let browsing = |what| Administer::Inspect(Inspect::Browse(Browsing { what: Some(what) }));
    let shard = world.shard_config().shard_of(&node).0.into();
    for request in [
        browsing(Browse::Publish(publish("operator"))),
        browsing(Browse::Bridged(Bridged {
            sink: "site".to_owned(),
            publishes: vec![publish("bridge")],
        })),
    ] {
        super::rules::insist(world, shard, &request);
    }
    // An import replaces no retained value of a client.
    let purge = browsing(Browse::Clear(node.clone()));
    super::rules::insist(world, shard, &purge);
    let value = ImportedValue {
        domain: "example.org".to_owned(),
        node: node.clone(),
        message: Message {
            retain: true,
            ..message("import")
        },
    };
    super::rules::insist(world, shard, &Administer::Retain(Box::new(value)));
}

#[test]
fn a_publish_that_is_no_request_leaves_nothing_at_the_shadow_of_a_thing() {
    for (name, is_thing) in [("bob", true), ("BOB", true), ("eve", false)] {
        for action in ["update", "update/delta", "name/fan/update"] {
            let (mut world, _) = World::with_lamp();
            let topic = format!("$aws/things/{name}/shadow/{action}");
            world.put_stream(stream("s", "$aws/#"));
            world.stanza("dan", "<presence/>");
            world.sets(
                "dan",
                &super::rules_in_xmpp::creation(&topic, &[("heronry#topic", "1")]),
            );
            world.follows("dan", &topic, &[]);
            publish_otherwise(&mut world, &topic);
            let notified = world.stanzas_of("dan");
            for payload in ["stanza", "gone", "operator", "bridge", "import"] {
                assert_eq!(
                    notified.contains(&format!(">{payload}<")),
                    !is_thing,
                    "{topic} {payload}: {notified}"
                );
            }
            let items = world.pubsub("dan", "get", &format!("<items node='{topic}'/>"));
            assert_eq!(items.contains("import"), !is_thing, "{items}");
            assert_eq!(world.recorded("s").len(), if is_thing { 0 } else { 5 }, "{topic}");
            assert_eq!(world.rows_in(Table::MqttWill), 0);

            let question = Question {
                subject: "ann@example.org".to_owned(),
                action: Action::Publish.into(),
                target: topic,
                ..Question::default()
            };
            let permits = (0..world.disks().count()).all(|shard| {
                let answer = super::rules::ask(&mut world, shard, RulesQuery::Explain(question.clone()));
                answer.unwrap().explanation.unwrap().permits
            });
            assert_eq!(permits, !is_thing || action != "update/delta");
        }
    }
}

#[test]
fn a_stanza_does_not_publish_to_the_topics_of_the_things_service() {
    let mut world = world();
    let item = "<item><payload xmlns='urn:heronry:payload:0'>{}</payload></item>";
    for (topic, answer) in [
        ("claim", "<forbidden "),
        ("events", "<forbidden "),
        ("other", "type='result'"),
    ] {
        let publish = format!("<publish node='$things/{topic}'>{item}</publish>");
        has(&world.pubsub("ann", "set", &publish), answer);
    }
}

#[test]
fn an_event_or_a_delta_behind_a_full_window_is_withheld_when_its_caller_loses_the_right() {
    for filter in ["$things/events", &format!("{SHADOW}/update/delta")] {
        for keeps_right in [true, false] {
            let (mut world, _) = World::with_lamp();
            let narrow = Connect {
                properties: [Property::ReceiveMaximum(1)].into_iter().collect(),
                ..Connect::default()
            };
            let lamp = world.client_with("bob/slow", narrow);
            world.subscribe(lamp, filter, options(1));
            world.rule_for_cy("canControl", true, "");
            world.got(lamp);
            world.clients[lamp].is_stalled = true;
            for (user, level) in [("ann", "first"), ("cy", "second"), ("ann", "third")] {
                world.desire(user, &desired(json!({"Level": level})));
            }
            world.rule_for_cy("canControl", keeps_right, "");
            world.clients[lamp].is_stalled = false;
            let sent = world.clients[lamp].messages[0].id;
            world.mqtt_send(lamp, Packet::PubAck(heronry_mqtt::Ack::new(sent)));
            let got = world.got(lamp).concat();
            let has = ["first", "second", "third"].map(|level| got.contains(level));
            assert_eq!(has, [true, keeps_right, true], "{got}");
        }
    }
}

#[test]
fn a_shadow_takes_eight_kilobytes_keeps_numbers_and_is_cleared_by_null() {
    let (mut world, _) = World::with_lamp();
    let [lamp, owner] = ["bob/c", "ann/c"].map(|name| world.follower(name));
    let mut many = Json::from_iter((0..1100).map(|number| (number.to_string(), 1)));
    many["double"] = json!(94.95886283158103);
    assert!(many.to_string().len() > 8 << 10);
    for client in [lamp, owner] {
        many["list"] = json!([1.0, {"a": 2}]);
        assert_eq!(
            world.request(owner, "update", &desired(many.clone()))["update/delta"]["state"],
            many
        );
        world.by_topic(lamp);
        many["list"] = json!([1, {"a": 2.0}]);
        world.request(lamp, "update", &reported(many.clone()));
        world.by_topic(owner);
        let got = world.request(lamp, "get", &json!({}));
        assert_eq!(got["get/accepted"]["state"]["reported"], many);
        assert_eq!(got["get/accepted"]["state"]["delta"], Json::Null);
        let got = world.request(client, "update", &json!({"state": null}));
        assert_eq!(got["update/documents"]["current"]["state"], json!({}));
        world.by_topic(lamp);
        world.by_topic(owner);
    }
}

#[test]
fn an_update_has_the_format_of_its_topic() {
    let (mut world, _) = World::with_lamp();
    let (lamp, topic) = (world.follower("bob/c"), format!("{SHADOW}/update"));
    crate::things::readings::in_cbor(&mut world, "$aws/things/+/shadow/update");
    let payload = b"\xa1\x65state\xa1\x68reported\xa1\x62On\xf5"[..].into();
    world.publish(
        lamp,
        Publish {
            payload,
            ..message(&topic, "", 1)
        },
    );
    assert_eq!(
        world.by_topic(lamp)["update/accepted"]["state"],
        json!({"reported": {"On": true}})
    );
}

#[test]
fn an_update_that_fails_its_schema_is_rejected_and_leaves_no_outdated_report() {
    let (mut world, _) = World::with_lamp();
    let [lamp, owner] = ["bob/c", "ann/c"].map(|name| world.follower(name));
    crate::things::readings::limit_rpm(&mut world, "$aws/things/+/shadow/update");
    let first = json!({"rpm": 1, "a.b": 1, "c": 1});
    for (client, update, is_valid, expected) in [
        (lamp, reported(first.clone()), true, &first),
        (owner, desired(json!({"rpm": 9999})), false, &first),
        (owner, reported(json!({"rpm": 9999})), false, &first),
        (
            lamp,
            reported(json!({"rpm": 9999, "a.b": 2})),
            false,
            &json!({"rpm": null, "a.b": null, "c": 1}),
        ),
        (lamp, reported(first.clone()), true, &first),
    ] {
        let got = world.request(client, "update", &update);
        assert_eq!(got["update/rejected"].to_string().contains("/rpm`"), !is_valid, "{got}");
        world.by_topic(owner);
        assert_eq!(
            world.request(lamp, "get", &json!({}))["get/accepted"]["state"],
            json!({"reported": expected})
        );
    }
}
