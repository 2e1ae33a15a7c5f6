//! Content that the broker itself copies or generates: it reaches no reader whom the policy denies.

use super::losses::{Loss, catalogue};
use super::scene::{PUBSUB, SHADOW, STATE, Scene, pubsub, xml_of};
use crate::mqtt::rules::{apply, apply_row};
use crate::mqtt::{NOTHING, message, options};
use crate::streams::stream;
use crate::world::World;
use heronry_broker::policy::TopicLabelsRow;
use heronry_broker::testkit::rows::labels_of;
use heronry_broker::testkit::written_rules;
use heronry_mqtt::{Ack, Packet, Reason};
use heronry_xmpp::xep::security_labels::SecurityLabel;

/// A member of a consumer that acknowledges nothing by itself.
pub(super) fn member_of(world: &mut World, name: &str, queue: &str) -> usize {
    let member = world.client(name);
    world.clients[member].is_stalled = true;
    assert_eq!(world.subscribe(member, queue, options(1)), Reason(1));
    member
}

/// Makes a dead letter of the oldest record that a member holds.
pub(super) fn reject(world: &mut World, member: usize) {
    world.calm();
    let id = world.clients[member].messages.remove(0).id;
    let reason = Reason::PAYLOAD_FORMAT_INVALID;
    world.mqtt_send(member, Packet::PubAck(Ack { reason, ..Ack::new(id) }));
    world.calm();
}

/// Applies rules that allow all, and makes the topics of a filter secret by default.
fn make_secret(world: &mut World, filter: &str) {
    let mut policy = catalogue();
    policy.rules = written_rules("allow publish,subscribe who=* topics=#,$events/#,$queue/#,$aws/#,$SYS/#");
    policy.catalogue.as_mut().unwrap().topics.push(TopicLabelsRow {
        filter: filter.to_owned(),
        default_label: Some("secret".to_owned()),
        clearance: None,
    });
    apply_row(world, policy);
}

/// Clients of Dan, who is cleared for secrets, and of Ann, who is not. `NAME` in their filter stands for the user.
fn readers(world: &mut World, filter: &str) -> [usize; 2] {
    ["dan", "ann"].map(|user| world.subscriber(&format!("{user}/c"), &filter.replace("NAME", user), 1))
}

#[test]
fn a_dead_letter_has_no_payload_under_rules_that_are_newer_than_its_record() {
    let Scene { mut world, lamp, .. } = Scene::at_home(Loss::Outcast);
    world.put_stream(stream("s", "d/#"));
    let member = member_of(&mut world, "fay/c", "$queue/s/q");
    let monitor = world.subscriber("dan/c", "dead-letters/#", 1);
    for value in ["1", "2"] {
        world.publish(lamp, message(STATE, value, 1));
    }
    reject(&mut world, member);
    assert_eq!(world.got(monitor), ["dead-letters/s/q 1"]);
    apply(
        &mut world,
        "allow subscribe who=fay topics=#,$queue/#
         allow subscribe who=dan topics=dead-letters/#",
    );
    reject(&mut world, member);
    assert!(!format!("{:?}", world.clients[monitor].messages).contains(STATE));
    assert_eq!(world.got(monitor), ["dead-letters/s/q "]);
}

#[test]
fn connection_events_have_their_default_label_in_a_stream_as_at_their_topic() {
    for filter in ["$queue/s/NAME", "$events/mqtt/bob/pump"] {
        let mut world = Scene::at_home(Loss::Clearance).world;
        make_secret(&mut world, "$events/#");
        world.put_stream(stream("s", "$events/mqtt/bob/pump"));
        let [dan, ann] = readers(&mut world, filter);
        let pump = world.client("bob/pump");
        world.leave_silently(pump);
        world.calm();
        assert_eq!(world.got(dan).len(), 2, "{filter}");
        assert_eq!(world.got(ann), NOTHING, "{filter}");
    }
}

/// Only sinks read them, which pass the label on.
#[test]
fn recorded_reports_have_their_default_label() {
    let Scene { mut world, lamp, .. } = Scene::at_home(Loss::Clearance);
    make_secret(&mut world, "$SYS/reports/#");
    world.put_stream(stream("s", "$SYS/reports/#"));
    world.publish(lamp, message("$things/report", r#"{"Level": 1}"#, 1));
    assert_eq!(labels_of(&world.records("s")[0].message), ["secret"]);
}

#[test]
fn the_messages_of_a_shadow_have_their_default_label() {
    let Scene { mut world, lamp, .. } = Scene::at_home(Loss::Clearance);
    let accepted = format!("{SHADOW}/update/accepted");
    let clients = readers(&mut world, &accepted);
    for (secret, expected) in [("other", [1, 1]), (&*accepted, [1, 0])] {
        make_secret(&mut world, secret);
        let update = r#"{"state": {"reported": {"Level": 1}}}"#;
        world.publish(lamp, message(&format!("{SHADOW}/update"), update, 1));
        assert_eq!(clients.map(|client| world.got(client).len()), expected, "{secret}");
    }
}

#[test]
fn counters_have_their_default_label() {
    for (secret, expected) in [("other", [1, 1]), ("$SYS/#", [1, 0])] {
        let mut world = Scene::at_home(Loss::Clearance).world;
        world.begin_metering();
        make_secret(&mut world, secret);
        let clients = readers(&mut world, "$SYS/broker/version");
        assert_eq!(clients.map(|client| world.got(client).len()), expected, "{secret}");
    }
}

#[test]
fn a_retained_item_from_before_the_catalogue_has_the_label_in_its_payload() {
    let mut scene = Scene::at_home(Loss::Outcast);
    scene.create_topic(STATE, &[]);
    let label = xml_of(&SecurityLabel::named("secret").to_element(None));
    let publish = format!("<publish node='{STATE}'><item id='current'><x xmlns='x'>{label}</x></item></publish>");
    scene.order("fay", &pubsub("set", PUBSUB, &publish));
    apply_row(&mut scene.world, catalogue());
    scene.clear("dan", "secret");
    let clients = readers(&mut scene.world, STATE);
    assert_eq!(clients.map(|client| scene.world.got(client).len()), [1, 0]);
}
