//! How devices get commands and answer them.

use super::*;
use heronry_mqtt::{Ack, Version};

/// EMQX serves no request to a device that subscribes by a wildcard.
#[test]
fn only_its_device_gets_a_command_with_any_filter_and_answers_at_the_response_topic() {
    for (topology, filter, qos) in [
        (Topology::Apart, "do/it", 0),
        (Topology::Together, "+/it", 1),
        (Topology::Alone, "#", 2),
    ] {
        let mut world = world_of(topology, 1);
        let [bob, cy] = ["bob/c", "cy/c"].map(|name| world.subscriber(name, filter, qos));
        world.subscribe(bob, "do/+", options(0));
        assert_eq!(send(&mut world, order("log")).state(), State::Sent);
        let properties = Vec::from_iter(world.clients[bob].messages[0].properties.iter());
        assert!(properties.contains(&Property::ResponseTopic("$things/answer/1".into())));
        assert!(properties.contains(&Property::CorrelationData("1".into())));
        world.publish(bob, message("$things/answer/1", "all is well", qos));
        assert_eq!(states(&mut world), ["answered all is well"]);
        assert_eq!((world.got(bob), world.got(cy)), (vec!["do/it log".to_owned()], vec![]));
    }
}

#[test]
fn a_device_with_3_1_1_answers_by_a_topic_and_a_pointer_and_its_publish_stays_ordinary() {
    for qos in 0..3 {
        let mut world = world();
        let bob = world.client_with(
            "bob/c",
            Connect {
                version: Version::V3_1_1,
                ..Connect::default()
            },
        );
        let cy = world.subscriber("cy/c", "bob/#", 0);
        world.subscribe(bob, "do/#", options(qos));
        for (filter, pointer) in [("${name}/${id}", ""), ("${name}/+", "/re/id"), ("bob/x", "/id")] {
            send(
                &mut world,
                order_with("${id}", |it| {
                    (it.answer_topic, it.answer_pointer) = (filter.into(), pointer.into());
                }),
            );
        }
        let said = [
            ("bob/2", "early"),
            ("bob/1", "one"),
            ("bob/x", "no JSON"),
            ("bob/x", r#"{"re":{"id":22}}"#),
            ("bob/x", r#"{"re":{"id":2}}"#),
            ("bob/x", r#"{"id":"3"}"#),
        ];
        for (topic, payload) in said {
            world.publish(bob, message(topic, payload, qos));
        }
        assert_eq!(
            states(&mut world),
            [1, 4, 5].map(|at| format!("answered {}", said[at].1))
        );
        assert_eq!(world.got(bob), ["do/it 1", "do/it 2", "do/it 3"]);
        assert_eq!(
            (world.got(cy).len(), world.clients[bob].unanswered.len()),
            (said.len(), 0)
        );

        // By now the client knows that it owes nothing.
        world.publish(bob, message("bob/x", "idle", qos));
        send(&mut world, order_with("", |it| it.answer_topic = "bob/x".into()));
        world.publish(bob, message("bob/x", "four", qos));
        assert_eq!(states(&mut world)[3], "answered four");
    }
}

#[test]
fn an_answer_that_comes_early_twice_late_or_from_another_device_changes_nothing() {
    for answers in ["$things/answer/", "done/"] {
        let mut world = world();
        let (bob, cy) = (device(&mut world), world.client("cy/c"));
        let say = |world: &mut World, client, id: u32, payload| {
            world.publish(client, message(&format!("{answers}{id}"), payload, 1));
        };
        (0..3).for_each(|_| {
            drop(send(
                &mut world,
                order_with("a", |it| it.answer_topic = "done/${id}".into()),
            ));
        });
        say(&mut world, bob, 1, "first");
        world.sleep(31);
        send(&mut world, order_with("a", |it| it.answer_topic = "done/${id}".into()));
        let before = commands(&mut world);
        for (client, id) in [(bob, 1), (bob, 2), (cy, 3), (bob, 4), (bob, 5)] {
            say(&mut world, client, id, "wrong");
        }
        assert_eq!(commands(&mut world), before);
        assert_eq!(states(&mut world), ["answered first", "unanswered", "sent", "waiting"]);
    }
}

/// thingsboard#8712
#[test]
fn an_answer_may_overtake_the_puback() {
    let mut world = world();
    let bob = device(&mut world);
    world.clients[bob].is_stalled = true;
    send(&mut world, order("a"));
    send(&mut world, order("b"));
    answer(&mut world, bob, 1, "done");
    let id = world.clients[bob].messages[0].id;
    world.mqtt_send(bob, Packet::PubAck(Ack::new(id)));
    assert_eq!(world.got(bob), ["do/it a", "do/it b"]);
    assert_eq!(states(&mut world), ["answered done", "sent"]);
}

#[test]
fn an_xmpp_device_gets_an_iq_when_it_is_available() {
    let mut world = world();
    let iq = |type_, id, inner| format!("<iq type='{type_}' id='command:{id}' to='things.example.org'>{inner}</iq>");
    send(&mut world, order("log"));
    for payload in [
        "<iq type='get'><query xmlns='urn:x'/></iq>\n",
        "<restart xmlns='urn:x'/>",
    ] {
        send(&mut world, order_with(payload, |it| it.topic.clear()));
    }
    assert_eq!(world.stanzas_of("bob"), "");
    has(
        &world.stanza("bob", "<presence/>"),
        "topic='do/it'><payload xmlns='urn:heronry:payload:0'>log<",
    );
    world.stanza("cy", &iq("result", 1, ""));
    let second = world.stanza(
        "bob",
        &iq("result", 1, "<payload xmlns='urn:heronry:payload:0'>well</payload>"),
    );
    assert!(
        second.contains("type='get'") && second.contains("<query xmlns='urn:x'/>"),
        "{second}"
    );
    has(
        &world.stanza("bob", &iq("result", 2, "<query xmlns='urn:x'>2.1</query>")),
        "<restart ",
    );
    let error = "<error type='cancel'><not-allowed xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></error>";
    world.stanza("bob", &iq("error", 3, error));
    assert_eq!(
        states(&mut world),
        ["answered well", "answered <query xmlns='urn:x'>2.1</query>", "failed"]
    );
    has(&commands(&mut world)[2].detail, "not-allowed");
}

#[test]
fn a_claimed_thing_with_a_profile_takes_commands_by_its_name_and_its_sets_wait_behind_them() {
    let (mut world, lamp) = crate::things::profiles::tasmota();
    world.clients[lamp].is_stalled = true;
    let status = order_with("2", |it| {
        (it.topic, it.answer_topic) = ("cmnd/${name}/Status".into(), "stat/${name}/+".into());
    });
    ask(&mut world, "ann", What::Send(Box::new(status))).unwrap();
    let set = "<boolean name='On' value='true'/><wait xmlns='urn:heronry:things:0' seconds='600'/>";
    has(&crate::things::profiles::set(&mut world, set), "<queued ");
    assert_eq!(world.got(lamp), ["cmnd/Lamp/Status 2"]);
    // It has not acknowledged that.
    world.sleep(40);
    world.clients[lamp].is_stalled = false;
    world.reconnect(lamp);
    assert_eq!(world.got(lamp), ["cmnd/Lamp/Status 2"]);
    world.publish(lamp, message("stat/Lamp/STATUS2", "{}", 0));
    assert_eq!(world.got(lamp), ["cmnd/Lamp/POWER ON"]);
}
