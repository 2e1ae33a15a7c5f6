//! The ways of reading. Each returns what Dan has got.

use super::losses::Loss;
use super::scene::{
    Attempt, DONE, Node, PUBSUB, Rounds, SHADOW, STATE, Scene, TWIN, account, aside, desk, form, iq, narrow, pubsub,
};
use crate::mqtt::{lasting, message, options};
use crate::streams::stream;
use heronry_broker::policy::Action;
use heronry_broker::testkit::conversation::{How, Stage as _};
use heronry_mqtt::{Connect, Publish};
use heronry_xmpp::xep::streams;

const TOPIC: Attempt = Attempt::Topic(Action::Subscribe, STATE);
const ACCEPTED: &str = "$aws/things/bob/shadow/update/accepted";
const BOB: &str = "bob@example.org";

pub(super) const READ_OF_TWIN: &str = "<req xmlns='urn:xmpp:iot:sensordata' seqnr='1' momentary='true'/>";

pub(super) fn mqtt_qos_0(loss: Loss) -> Rounds {
    live(loss, STATE, 0)
}

pub(super) fn mqtt_qos_1(loss: Loss) -> Rounds {
    live(loss, STATE, 1)
}

pub(super) fn mqtt_qos_2(loss: Loss) -> Rounds {
    live(loss, STATE, 2)
}

pub(super) fn mqtt_wildcard(loss: Loss) -> Rounds {
    live(loss, "d/+/#", 1)
}

pub(super) fn mqtt_shared(loss: Loss) -> Rounds {
    live(loss, "$share/g/d/+/state", 1)
}

pub(super) fn mqtt_retained(loss: Loss) -> Rounds {
    let mut scene = Scene::at_home(loss);
    let client = scene.client(Connect::default());
    scene.twice(TOPIC, |scene| {
        retain(scene);
        scene.world.got(client);
        scene.lose();
        // A wildcard is granted where the topic is not.
        for filter in [STATE, "#"] {
            scene.world.send_subscribe(client, filter, options(1), &[]);
        }
        scene.got(client)
    })
}

pub(super) fn mqtt_offline_session(loss: Loss) -> Rounds {
    let (scene, client) = with_client(loss, lasting(1000), STATE, 2);
    scene.twice(TOPIC, |scene| {
        scene.world.leave_silently(client);
        report_around_the_loss(scene, 2);
        scene.world.reconnect(client);
        scene.got(client)
    })
}

/// The first value was sent, and is lost with the connection.
pub(super) fn mqtt_unacknowledged(loss: Loss) -> Rounds {
    let (scene, client) = with_client(loss, lasting(1000), STATE, 1);
    scene.twice(TOPIC, |scene| {
        scene.world.clients[client].is_stalled = true;
        scene.report(1);
        scene.world.leave_silently(client);
        assert_eq!(scene.world.got(client).len(), 1);
        scene.world.clients[client].is_stalled = false;
        scene.lose();
        scene.report(1);
        scene.world.reconnect(client);
        scene.got(client)
    })
}

pub(super) fn mqtt_window_in_memory(loss: Loss) -> Rounds {
    window(loss, narrow(0))
}

pub(super) fn mqtt_window_in_rows(loss: Loss) -> Rounds {
    window(loss, narrow(1000))
}

/// A 1:1 message waits for a client that is away.
pub(super) fn mqtt_queued_message(loss: Loss) -> Rounds {
    let mut scene = Scene::across_domains(loss);
    let client = scene.client(lasting(1000));
    scene.subscribe(client, "$xmpp/from/#", 1);
    let to = format!("{}/c", account(scene.dan));
    scene.twice(Attempt::MessageToDan, |scene| {
        scene.world.leave_silently(client);
        chat_around_the_loss(scene, &to);
        scene.world.reconnect(client);
        scene.got(client)
    })
}

pub(super) fn xmpp_notification(loss: Loss) -> Rounds {
    with_subscription(loss, &[], &[]).twice(TOPIC, |scene| {
        scene.lose();
        scene.report(1);
        scene.dan_hears()
    })
}

pub(super) fn xmpp_stored_notification(loss: Loss) -> Rounds {
    with_subscription(loss, &[("pubsub#notification_type", "normal")], &[]).twice(TOPIC, |scene| {
        scene.world.disconnect(&desk(scene.dan));
        report_around_the_loss(scene, 1);
        scene.dan_sends("<presence/>")
    })
}

pub(super) fn xmpp_digest(loss: Loss) -> Rounds {
    let digest = [("pubsub#digest", "1"), ("pubsub#digest_frequency", "5000")];
    with_subscription(loss, &[], &digest).twice(TOPIC, |scene| {
        scene.report(1);
        assert_eq!(scene.dan_hears(), "");
        scene.lose();
        scene.report(1);
        scene.world.sleep(10);
        scene.dan_hears()
    })
}

pub(super) fn xmpp_resumed_session(loss: Loss) -> Rounds {
    with_subscription(loss, &[], &[]).twice(TOPIC, |scene| {
        scene.world.cut(&desk(scene.dan));
        scene.world.sleep(1);
        report_around_the_loss(scene, 1);
        scene.world.connect(&desk(scene.dan), How::Resuming);
        scene.dan_hears()
    })
}

/// A subscriber that becomes available gets the last item.
pub(super) fn xmpp_last_item(loss: Loss) -> Rounds {
    let last = [("pubsub#send_last_published_item", "on_sub_and_presence")];
    with_subscription(loss, &last, &[]).twice(TOPIC, |scene| {
        scene.world.disconnect(&desk(scene.dan));
        retain(scene);
        scene.lose();
        scene.dan_sends("<presence/>")
    })
}

pub(super) fn xmpp_items(loss: Loss) -> Rounds {
    history(loss, &pubsub("get", PUBSUB, &format!("<items node='{STATE}'/>")))
}

pub(super) fn xmpp_archive(loss: Loss) -> Rounds {
    history(
        loss,
        &iq(
            "set",
            PUBSUB,
            &format!("<query xmlns='urn:xmpp:mam:2' node='{STATE}'/>"),
        ),
    )
}

/// A 1:1 message waits for an account that is away.
pub(super) fn xmpp_stored_message(loss: Loss) -> Rounds {
    Scene::across_domains(loss).twice(Attempt::MessageToDan, |scene| {
        let to = account(scene.dan);
        chat_around_the_loss(scene, to.as_str());
        let heard = scene.dan_sends("<presence/>");
        scene.world.disconnect(&desk(scene.dan));
        heard
    })
}

pub(super) fn pep_notification(loss: Loss) -> Rounds {
    let mut scene = with_own_node(loss);
    scene.dan_sends("<presence/>");
    let subscription = format!("<subscribe node='mood' jid='{}'/>", account(scene.dan));
    scene.dan_sends(&pubsub("set", BOB, &subscription));
    scene.twice(Attempt::None, |scene| {
        scene.lose();
        publish_mood(scene);
        scene.dan_hears()
    })
}

pub(super) fn pep_items(loss: Loss) -> Rounds {
    with_own_node(loss).twice(Attempt::None, |scene| {
        publish_mood(scene);
        scene.lose();
        scene.dan_sends(&pubsub("get", BOB, "<items node='mood'/>"))
    })
}

pub(super) fn stream_consumer_mqtt(loss: Loss) -> Rounds {
    let mut scene = with_stream(loss);
    let client = scene.client(Connect::default());
    scene.subscribe(client, "$queue/s/c", 1);
    scene.twice(record_attempt(loss), |scene| {
        scene.lose();
        scene.report(1);
        scene.world.calm();
        scene.got(client)
    })
}

pub(super) fn stream_consumer_xmpp(loss: Loss) -> Rounds {
    records(
        loss,
        &format!("<fetch xmlns='{}' node='s/c' max='9' wait='1000'/>", streams::NS),
    )
}

pub(super) fn stream_reader(loss: Loss) -> Rounds {
    records(loss, &format!("<read xmlns='{}' stream='s' max='9'/>", streams::NS))
}

pub(super) fn twin_read(loss: Loss) -> Rounds {
    Scene::across_domains(loss).twice(Attempt::None, |scene| {
        let report = message("$things/report", &format!(r#"{{"Level": {}}}"#, scene.value()), 1);
        scene.world.publish(scene.lamp, report);
        scene.lose();
        scene.dan_sends(&iq("get", TWIN, READ_OF_TWIN))
    })
}

pub(super) fn shadow_get(loss: Loss) -> Rounds {
    const ANSWERS: &str = "$aws/things/bob/shadow/get/accepted";
    let (scene, client) = with_client(loss, Connect::default(), &format!("{SHADOW}/get/+"), 1);
    scene.twice(Attempt::Topic(Action::Subscribe, ANSWERS), |scene| {
        update_shadow(scene);
        scene.lose();
        scene.world.publish(client, message(&format!("{SHADOW}/get"), "{}", 1));
        scene.got(client)
    })
}

pub(super) fn shadow_updates(loss: Loss) -> Rounds {
    let (scene, client) = with_client(loss, Connect::default(), "$aws/things/+/shadow/#", 1);
    scene.twice(Attempt::Topic(Action::Subscribe, ACCEPTED), |scene| {
        scene.lose();
        update_shadow(scene);
        scene.got(client)
    })
}

pub(super) fn shadow_window(loss: Loss) -> Rounds {
    let (scene, client) = with_client(loss, narrow(1000), ACCEPTED, 1);
    scene.twice(Attempt::Topic(Action::Subscribe, ACCEPTED), |scene| {
        scene.behind_window(client, (scene.lamp, reported("0")), |scene| {
            update_shadow(scene);
            scene.lose();
            update_shadow(scene);
        });
        scene.got(client)
    })
}

fn live(loss: Loss, filter: &str, qos: u8) -> Rounds {
    let (scene, client) = with_client(loss, Connect::default(), filter, qos);
    scene.twice(TOPIC, |scene| {
        scene.lose();
        scene.report(qos);
        scene.got(client)
    })
}

fn window(loss: Loss, connect: Connect) -> Rounds {
    let (scene, client) = with_client(loss, connect, STATE, 1);
    scene.twice(TOPIC, |scene| {
        let filler = (scene.lamp, message(STATE, "0", 1));
        scene.behind_window(client, filler, |scene| report_around_the_loss(scene, 1));
        scene.got(client)
    })
}

fn history(loss: Loss, request: &str) -> Rounds {
    Scene::across_domains(loss).twice(TOPIC, |scene| {
        report_around_the_loss(scene, 1);
        scene.dan_sends(request)
    })
}

fn records(loss: Loss, request: &str) -> Rounds {
    with_stream(loss).twice(record_attempt(loss), |scene| {
        report_around_the_loss(scene, 1);
        scene.world.sleep(1);
        let heard = scene.dan_sends(&iq("set", "streams.example.org", request));
        scene.world.calm();
        heard + &scene.dan_hears()
    })
}

/// An affiliation gives a topic and not its records, so an explanation of the topic says nothing about them.
fn record_attempt(loss: Loss) -> Attempt {
    if loss == Loss::Affiliation {
        Attempt::None
    } else {
        TOPIC
    }
}

/// A scene in which Dan's MQTT client has subscribed.
fn with_client(loss: Loss, connect: Connect, filter: &str, qos: u8) -> (Scene, usize) {
    let mut scene = Scene::at_home(loss);
    scene.create_topic(STATE, &[]);
    let client = scene.client(connect);
    scene.subscribe(client, filter, qos);
    (scene, client)
}

/// A scene in which Dan is available, and has subscribed with these options to a node with these fields.
fn with_subscription(loss: Loss, fields: &[(&str, &str)], options: &[(&str, &str)]) -> Scene {
    let mut scene = Scene::across_domains(loss);
    scene.create_topic(STATE, fields);
    scene.dan_sends("<presence/>");
    let (dan, options) = (account(scene.dan), form(options));
    let request = format!("<subscribe node='{STATE}' jid='{dan}'/><options>{options}</options>");
    let answer = scene.dan_sends(&pubsub("set", PUBSUB, &request));
    assert!(answer.contains(DONE), "{answer}");
    scene
}

/// A scene in which the node is one of Bob's account.
fn with_own_node(loss: Loss) -> Scene {
    let (mut scene, owner, service, name) = (Scene::across_domains(loss), "bob", BOB, "mood");
    scene.create(Node { owner, service, name }, &[]);
    scene
}

fn with_stream(loss: Loss) -> Scene {
    let mut scene = Scene::at_home(loss);
    scene.world.put_stream(stream("s", "d/#"));
    scene
}

fn report_around_the_loss(scene: &mut Scene, qos: u8) {
    scene.report(qos);
    scene.lose();
    scene.report(qos);
}

fn chat_around_the_loss(scene: &mut Scene, to: &str) {
    let earlier = scene.chat(to);
    assert_eq!(scene.send(&desk("bob"), &earlier), "");
    scene.lose();
    let later = scene.chat(to);
    scene.send(&desk("bob"), &later);
}

fn retain(scene: &mut Scene) {
    let publish = Publish {
        retain: true,
        ..scene.next_publish(STATE, 1)
    };
    scene.world.publish(scene.lamp, publish);
}

fn publish_mood(scene: &mut Scene) {
    let request = scene.publish_request(BOB, "mood");
    let answer = scene.send(&aside("bob"), &request);
    assert!(answer.contains(DONE), "{answer}");
}

fn update_shadow(scene: &mut Scene) {
    let update = reported(&scene.value());
    scene.world.publish(scene.lamp, update);
}

fn reported(value: &str) -> Publish {
    let document = format!(r#"{{"state": {{"reported": {{"Level": {value}}}}}}}"#);
    message(&format!("{SHADOW}/update"), &document, 1)
}
