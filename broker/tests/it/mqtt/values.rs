//! One value for all readers: its expiry and its deletion.

use super::*;

/// Which of the texts `old` and `new` are in the latest value, the retained value, all items, the archive, and what a
/// new MQTT subscriber gets.
fn readers(world: &mut World) -> [&'static str; 5] {
    let archive = "<iq type='set' id='1' to='pubsub.example.org'><query xmlns='urn:xmpp:mam:2' node='t'/></iq>";
    let subscriber = world.subscriber("cy/c", "t", 0);
    let answers = [
        world.pubsub("cy", "get", "<items node='t' max_items='1'/>"),
        world.pubsub("cy", "get", "<items node='t'><item id='current'/></items>"),
        world.pubsub("cy", "get", "<items node='t'/>"),
        world.stanza("cy", archive),
        world.got(subscriber).concat().replace("t ", ">"),
    ];
    answers.map(|answer| match (answer.contains(">old"), answer.contains(">new")) {
        (true, true) => "both",
        (true, false) => "old",
        (false, true) => "new",
        (false, false) => "",
    })
}

fn expiring(publish: Publish) -> Publish {
    Publish {
        properties: [Property::MessageExpiry(60)].into_iter().collect(),
        ..publish
    }
}

#[test]
fn an_expired_value_is_gone_and_no_older_one_returns() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, retained("t", "old"));
    world.publish(client, expiring(retained("t", "new")));
    assert_eq!(readers(&mut world), ["new", "new", "both", "both", "new"]);
    world.sleep(61);
    assert_eq!(readers(&mut world), ["", "", "old", "old", ""]);
}

#[test]
fn the_retained_value_outlasts_a_passing_one() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, retained("t", "old"));
    world.publish(client, expiring(message("t", "new", 1)));
    world.sleep(61);
    assert_eq!(readers(&mut world), ["old"; 5]);
}

#[test]
fn a_deleted_value_is_gone_for_all_readers() {
    let empty = "<publish node='t'><item><payload xmlns='urn:heronry:payload:0' retain='true'/></item></publish>";
    for request in [
        None,
        Some(empty),
        Some("<retract node='t'><item id='current'/></retract>"),
    ] {
        let mut world = world();
        let client = world.client("ann/c");
        world.publish(client, retained("t", "old"));
        world.publish(client, retained("t", "new"));
        match request {
            None => world.publish(client, retained("t", "")),
            Some(request) => drop(world.pubsub("ann", "set", request)),
        }
        assert_eq!(readers(&mut world), ["", "", "old", "old", ""], "{request:?}");
        assert!(
            !world
                .pubsub("cy", "get", "<items node='t' max_items='1'/>")
                .contains("<item ")
        );
    }
}

#[test]
fn a_stored_message_or_notification_expires_with_its_payload() {
    let payload = |seconds| format!("<payload xmlns='urn:heronry:payload:0' expiry='{seconds}'>{seconds} s</payload>");
    let event = |seconds| {
        let items = format!("<items node='t'><item id='1'>{}</item></items>", payload(seconds));
        format!("<event xmlns='http://jabber.org/protocol/pubsub#event'>{items}</event>")
    };
    let mut world = world();
    world.stanza("bob", "<presence type='unavailable'/>");
    for content in [payload(10), event(20), payload(100), event(200)] {
        world.stanza(
            "ann",
            &format!("<message to='bob@example.org' type='chat'>{content}</message>"),
        );
    }
    world.sleep(30);
    let heard = world.stanza("bob", "<presence/>");
    let has = |seconds| heard.contains(&format!(">{seconds} s<"));
    assert_eq!([10, 20, 100, 200].map(has), [false, false, true, true]);
}
