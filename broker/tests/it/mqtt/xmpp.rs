//! MQTT and XMPP together: items, rights, presence and messages.

use super::*;

#[track_caller]
pub(super) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part} in {text}");
}

fn affiliate(world: &mut World, user: &str, affiliation: &str) {
    let request = format!(
        "<affiliations node='t'><affiliation jid='{user}@example.org' affiliation='{affiliation}'/></affiliations>"
    );
    assert_has(&world.pubsub("ann", "owner", &request), "type='result'");
}

#[test]
fn messages_are_items_and_items_are_messages() {
    let mut world = world();
    let client = world.subscriber("ann/c", "#", 1);
    (0..2).for_each(|_| world.publish(client, message("t", "", 0)));
    world.pubsub("bob", "set", "<subscribe node='t' jid='bob@example.org/desk'/>");
    let properties = [
        Property::ContentType("a/b".into()),
        Property::User("k".into(), "v".into()),
    ];
    let binary = Publish {
        properties: properties.iter().cloned().collect(),
        ..message("t", "\0", 0)
    };
    world.publish(client, binary);
    let payload = "<payload xmlns='urn:heronry:payload:0' encoding='base64' type='a/b'>AA==<property name='k' value='v'/></payload>";
    assert_has(&world.stanzas_of("bob"), payload);
    world.got(client);
    world.pubsub(
        "cy",
        "set",
        &format!("<publish node='t'><item>{payload}</item><item><a xmlns='b'/></item></publish>"),
    );
    assert_eq!(
        Vec::from_iter(world.clients[client].messages[0].properties.iter()),
        properties
    );
    assert_eq!(world.got(client), ["t \0", "t <a xmlns='b'/>"]);
}

#[test]
fn xmpp_sets_reads_and_removes_the_retained_value() {
    let mut world = world();
    let client = world.client("bob/c");
    let flagged = "<item><payload xmlns='urn:heronry:payload:0' retain='true'>21</payload></item>";
    for (item, kind, removal) in [
        (flagged, "set", "<retract node='t'><item id='current'/></retract>"),
        (
            "<item id='current'><json xmlns='urn:xmpp:json:0'>21</json></item>",
            "owner",
            "<purge node='t'/>",
        ),
        (flagged, "owner", "<delete node='t'/>"),
    ] {
        world.pubsub("ann", "set", &format!("<publish node='t'>{item}</publish>"));
        world.publish(client, message("t", "passing", 1));
        assert_eq!(world.reason(client), Reason::SUCCESS);
        assert_has(
            &world.pubsub("cy", "get", "<items node='t'><item id='current'/></items>"),
            ">21<",
        );
        world.got(client);
        world.subscribe(client, "t", options(0));
        assert_eq!(world.got(client), ["t 21"]);
        assert_has(&world.pubsub("ann", kind, removal), "type='result'");
        assert_eq!(world.rows_in(Table::MqttRetained), 0);
    }
}

#[test]
fn nodes_with_reserved_names_reach_no_mqtt_subscriber() {
    let mut world = world();
    let subscribe = |world: &mut World, user: &str| {
        [("sys", "$SYS/#"), ("xmpp", "$xmpp/#")]
            .map(|(id, filter)| world.subscriber(&format!("{user}/{id}"), filter, 1))
    };
    let early = subscribe(&mut world, "bob");
    let state = "$SYS/broker/connection/up/state";
    let item = "<item><payload xmlns='urn:heronry:payload:0' retain='true'>1</payload></item>";
    for node in ["$SYS/broker/clients/connected", "$xmpp/from/dan@example.org", state] {
        let answer = world.pubsub("ann", "set", &format!("<publish node='{node}'>{item}</publish>"));
        assert_has(&answer, "type='result'");
    }
    let late = subscribe(&mut world, "cy");
    for [system, private] in [early, late] {
        assert_eq!(world.got(system), [format!("{state} 1")]);
        assert_eq!(world.got(private), NOTHING);
    }
}

#[test]
fn a_right_is_gone_with_the_answer() {
    let mut world = world();
    let owner = world.subscriber("ann/c", "t", 1);
    let others = [("bob/1", "t"), ("bob/2", "#"), ("bob/3", "$share/g/+")]
        .map(|(name, filter)| world.subscriber(name, filter, 1));
    world.publish(owner, retained("t", "kept"));
    for (affiliation, reads, publishes) in [
        ("none", 1, 1),
        ("outcast", 0, 0),
        ("member", 1, 1),
        ("none", 1, 1),
        ("publish-only", 0, 1),
    ] {
        affiliate(&mut world, "bob", affiliation);
        for qos in [0, 1, 2, 0] {
            world.clients.iter_mut().for_each(|client| client.messages.clear());
            world.publish(owner, message("t", "x", qos));
            assert_eq!(
                others.map(|client| world.got(client).len()),
                [reads; 3],
                "{affiliation}"
            );
            world.publish(others[0], message("t", "x", qos));
            assert_eq!(world.got(owner).len(), 1 + publishes, "{affiliation}");
        }
        assert_eq!(world.reason(others[0]) == Reason::NOT_AUTHORIZED, publishes == 0);
        let late = world.client("bob/late");
        assert_eq!(
            world.subscribe(late, "t", options(0)) == Reason::NOT_AUTHORIZED,
            reads == 0
        );
        world.subscribe(late, "+", options(0));
        assert_eq!(world.got(late).len(), 2 * reads, "{affiliation}");
    }
}

#[test]
fn topics_can_be_private_from_their_first_message() {
    let mut world = world();
    world.configure(|config| config.topics_are_open = false);
    let clients = ["ann/c", "bob/c", "cy/c"].map(|name| world.subscriber(name, "#", 1));
    world.publish(0, message("t", "x", 0));
    affiliate(&mut world, "bob", "member");
    clients
        .into_iter()
        .for_each(|client| world.publish(client, message("t", "x", 0)));
    assert_eq!(clients.map(|client| world.got(client).len()), [2, 1, 0]);
}

#[test]
fn a_connected_client_is_available_to_contacts() {
    let mut world = world();
    let client = world.client_with("bob/lamp", lasting(100));
    world.stanza("ann", "<presence/>");
    assert!(
        !world
            .stanza("ann", "<presence type='subscribe' to='bob@example.org'/>")
            .contains("lamp")
    );
    world.stanza("bob", "<presence type='subscribed' to='ann@example.org'/>");
    assert_has(&world.stanzas_of("ann"), "bob@example.org/lamp");
    world.leave_silently(client);
    assert_has(&world.stanzas_of("ann"), "unavailable");
    world.reconnect(client);
    assert_has(&world.stanzas_of("ann"), "bob@example.org/lamp");
    world.stanza("ann", "<presence type='unavailable'/>");
    for user in ["ann", "bob"] {
        assert_has(&world.stanza(user, "<presence/>"), "bob@example.org/lamp");
    }
    assert_eq!(world.rows_in(Table::Unavailable), 0);
}

#[test]
fn messages_pass_between_jids_and_clients() {
    let mut world = world();
    let [lamp, fan] = ["bob/lamp+1", "bob/fan"].map(|name| world.subscriber(name, "$xmpp/from/#", 1));
    let uninvolved = [
        world.subscriber("bob/all", "#", 1),
        world.subscriber("cy/c", "$xmpp/#", 1),
    ];
    world.leave_silently(lamp);
    for (to, body) in [("bob@example.org/lamp+1", "on"), ("bob@example.org", "all")] {
        assert_eq!(
            world.stanza(
                "ann",
                &format!("<message type='chat' to='{to}'><body>{body}</body></message>")
            ),
            ""
        );
    }
    world.reconnect(lamp);
    let back = "$xmpp/to/ann@example.org/desk";
    assert_eq!(
        world.clients[lamp].messages[0].properties.iter().next(),
        Some(Property::ResponseTopic(back.into()))
    );
    assert_eq!(
        world.got(lamp),
        [
            "$xmpp/from/ann@example.org/desk on",
            "$xmpp/from/ann@example.org/desk all"
        ]
    );
    assert_eq!(world.got(fan).len(), 1);
    for qos in [0, 0, 1, 2] {
        world.publish(lamp, message(back, "done", qos));
        assert_has(&world.stanzas_of("ann"), "<body>done</body>");
        world.publish(lamp, message("$xmpp/to/bob@example.org/fan", "hi", qos));
        assert_eq!(world.got(fan), ["$xmpp/from/bob@example.org/lamp%2B1 hi"]);
    }
    assert!(world.clients[lamp].unanswered.is_empty());
    world.stanza(
        "bob",
        "<iq type='set' id='1'><block xmlns='urn:xmpp:blocking'><item jid='ann@example.org'/></block></iq>",
    );
    world.stanza("ann", "<message to='bob@example.org/fan'><body>x</body></message>");
    world.publish(lamp, message(back, "x", 1));
    assert_eq!(world.reason(lamp), Reason::NOT_AUTHORIZED);
    assert_eq!(
        [fan, uninvolved[0], uninvolved[1]].map(|client| world.got(client).len()),
        [0; 3]
    );
}
