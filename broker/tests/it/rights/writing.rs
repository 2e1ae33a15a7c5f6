//! The ways of writing. Each returns what has arrived at the lamp, or at a reader of the copy.

use super::losses::Loss;
use super::scene::{Attempt, DONE, PUBSUB, Rounds, SET, STATE, Scene, TWIN, aside, desk, form, iq, narrow, pubsub};
use crate::mqtt::message;
use heronry_broker::policy::Action;
use heronry_broker::things::Profile;
use heronry_mqtt::{Connect, Packet, Publish, Reason, Will};

const TOPIC: Attempt = Attempt::Topic(Action::Publish, SET);
const EVENTS: &str = "$things/events";

pub(super) fn publish_qos_0(loss: Loss) -> Rounds {
    publish(loss, 0, Action::Publish)
}

pub(super) fn publish_qos_1(loss: Loss) -> Rounds {
    publish(loss, 1, Action::Publish)
}

pub(super) fn publish_qos_2(loss: Loss) -> Rounds {
    publish(loss, 2, Action::Publish)
}

pub(super) fn publish_retained(loss: Loss) -> Rounds {
    publish(loss, 1, Action::Retain)
}

pub(super) fn publish_will(loss: Loss) -> Rounds {
    listening(Scene::at_home(loss)).twice(TOPIC, |scene| {
        let publish = scene.next_publish(SET, 1);
        let will = Will {
            topic: publish.topic,
            payload: publish.payload,
            qos: publish.qos,
            retain: false,
            properties: publish.properties,
        };
        let client = scene.client(Connect {
            will: Some(will),
            ..Connect::default()
        });
        assert_eq!(scene.world.reason(client), Reason::SUCCESS);
        scene.lose();
        scene.world.leave_silently(client);
        scene.world.sleep(1);
        scene.got(scene.lamp)
    })
}

pub(super) fn publish_xmpp(loss: Loss) -> Rounds {
    listening(Scene::across_domains(loss)).twice(TOPIC, |scene| {
        scene.lose();
        let request = scene.publish_request(PUBSUB, SET);
        let answer = scene.dan_sends(&request);
        scene.note_answer(answer.contains(DONE));
        scene.got(scene.lamp)
    })
}

pub(super) fn message_xmpp(loss: Loss) -> Rounds {
    let mut scene = Scene::across_domains(loss);
    scene.send(&desk("bob"), "<presence/>");
    scene.twice(Attempt::MessageToBob, |scene| {
        scene.lose();
        let chat = scene.chat("bob@example.org");
        let answer = scene.dan_sends(&chat);
        scene.note_answer(!answer.contains("type='error'"));
        scene.heard_by(&desk("bob"))
    })
}

pub(super) fn message_mqtt(loss: Loss) -> Rounds {
    let mut scene = Scene::across_domains(loss);
    scene.subscribe(scene.lamp, "$xmpp/from/#", 1);
    scene.send(&desk("bob"), "<presence/>");
    let client = scene.client(Connect::default());
    scene.twice(Attempt::MessageToBob, |scene| {
        scene.lose();
        let publish = scene.next_publish("$xmpp/to/bob@example.org", 1);
        send(scene, client, publish);
        scene.heard_by(&desk("bob")) + &scene.got(scene.lamp)
    })
}

pub(super) fn command(loss: Loss) -> Rounds {
    let mut scene = Scene::across_domains(loss);
    scene.subscribe(scene.lamp, EVENTS, 1);
    scene.twice(Attempt::None, |scene| {
        scene.lose();
        let request = control(&scene.value(), "");
        let answer = scene.dan_sends(&request);
        scene.note_answer(!answer.contains("type='error'"));
        scene.got(scene.lamp)
    })
}

/// The command is accepted while the lamp does not listen.
pub(super) fn command_that_waits(loss: Loss) -> Rounds {
    Scene::across_domains(loss).twice(Attempt::None, |scene| {
        let request = control(&scene.value(), "<wait xmlns='urn:heronry:things:0' seconds='3600'/>");
        let answer = scene.dan_sends(&request);
        assert!(answer.contains("<queued "), "{answer}");
        scene.lose();
        let listener = scene.world.client("bob/listener");
        scene.subscribe(listener, EVENTS, 1);
        let got = scene.got(listener);
        scene.world.leave_silently(listener);
        scene.dan_hears();
        got
    })
}

pub(super) fn command_by_shadow(loss: Loss) -> Rounds {
    const UPDATE: &str = "$aws/things/bob/shadow/update";
    let mut scene = Scene::at_home(loss);
    scene.subscribe(scene.lamp, &format!("{UPDATE}/delta"), 1);
    let client = scene.client(Connect::default());
    scene.twice(Attempt::Topic(Action::Publish, UPDATE), |scene| {
        scene.lose();
        let document = format!(r#"{{"state": {{"desired": {{"Level": {}}}}}}}"#, scene.value());
        scene.world.publish(client, message(UPDATE, &document, 1));
        scene.got(client);
        scene.got(scene.lamp)
    })
}

/// The lamp has a profile, so a publish is a command. It waits behind the lamp's window.
pub(super) fn command_by_profile_window(loss: Loss) -> Rounds {
    let mut scene = Scene::at_home(loss);
    scene.create_topic(SET, &[]);
    let profiles = || Profile::shipped("tasmota").into_iter().collect();
    scene.world.configure(|config| config.things.profiles = profiles());
    let choice = "<bridge xmlns='urn:heronry:things:0' generation='profile' profile='tasmota'/>";
    scene.order("bob", &iq("set", "things.example.org", choice));
    let (device, client) = (
        scene.world.client_with("bob/device", narrow(0)),
        scene.client(Connect::default()),
    );
    scene.subscribe(device, SET, 1);
    scene.twice(TOPIC, |scene| {
        scene.behind_window(device, (client, message(SET, "0", 1)), |scene| {
            let earlier = scene.next_publish(SET, 1);
            scene.world.publish(client, earlier);
            scene.lose();
            // For a sale the lamp has registered in JSON, which replaces its profile.
            scene.order("bob", &iq("set", "things.example.org", choice));
            let later = scene.next_publish(SET, 1);
            send(scene, client, later);
        });
        scene.got(device)
    })
}

/// Dan's aggregator copies the lamp's values, and Fay reads the copy. The source's owner has chosen the aggregator, so
/// only access rules have a say (`docs/messaging/pubsub.md`).
pub(super) fn aggregator_copy(loss: Loss) -> Rounds {
    let mut scene = Scene::at_home(loss);
    let mut fields = vec![
        ("heronry#aggregate", "last"),
        ("heronry#aggregate_window", "0"),
        ("pubsub#children_association_policy", "all"),
    ];
    fields.extend((loss == Loss::Clearance).then_some(("sec-label#default-label", "secret")));
    let creation = format!("<create node='sum'/><configure>{}</configure>", form(&fields));
    scene.order("dan", &pubsub("set", PUBSUB, &creation));
    scene.create_topic(STATE, &[("pubsub#collection", "sum")]);
    scene.twice(Attempt::None, |scene| {
        scene.lose();
        scene.report(1);
        scene.world.sleep(1);
        scene.send(&aside("fay"), &pubsub("get", PUBSUB, "<items node='sum'/>"))
    })
}

fn publish(loss: Loss, qos: u8, action: Action) -> Rounds {
    let mut scene = listening(Scene::at_home(loss));
    let (client, retain) = (scene.client(Connect::default()), action == Action::Retain);
    scene.twice(Attempt::Topic(action, SET), |scene| {
        scene.lose();
        let publish = scene.next_publish(SET, qos);
        send(scene, client, Publish { retain, ..publish });
        if retain {
            scene.got(scene.lamp);
            scene.subscribe(scene.lamp, SET, 2);
        }
        scene.got(scene.lamp)
    })
}

/// The lamp has subscribed to the topic that Dan writes.
fn listening(mut scene: Scene) -> Scene {
    scene.create_topic(SET, &[]);
    scene.subscribe(scene.lamp, SET, 2);
    scene
}

/// Dan publishes, and notes the answer if the QoS has one.
fn send(scene: &mut Scene, client: usize, publish: Publish) {
    let has_answer = publish.qos != heronry_mqtt::QoS::AtMostOnce;
    scene.world.clients[client].answers.clear();
    scene.world.publish(client, publish);
    let is_success = matches!(
        scene.world.clients[client].answers.first(),
        Some(Packet::PubAck(ack) | Packet::PubRec(ack)) if ack.reason == Reason::SUCCESS
    );
    if has_answer {
        scene.note_answer(is_success);
    }
    scene.got(client);
}

/// A request of XEP-0325, with further children.
pub(super) fn control(value: &str, more: &str) -> String {
    let set = format!("<set xmlns='urn:xmpp:iot:control'><int name='Level' value='{value}'/>{more}</set>");
    iq("set", TWIN, &set)
}
