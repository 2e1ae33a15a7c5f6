//! Security labels in both protocols: what is refused, what each reader gets on every way, and over failovers and a
//! restore. Ann and Bob are cleared for `secret`, Cy for `internal`, and the others for nothing.

use super::faults::take_steps;
use super::rules::{answer, apply_row, ask, insist, try_rights};
use super::rules_in_xmpp::{assert_lacks, creation, element, form, iq};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;
use crate::streams::stream;
use crate::xmpp::rooms::fault;
use heronry_broker::devices::Cause;
use heronry_broker::identity::IdentityChange;
use heronry_broker::link::streams::{Change, Consumer};
use heronry_broker::policy::{
    Action, CatalogueRow, LabelRow, PolicyRequest, PolicyRow, Question, RulesQuery, TopicLabelsRow, TopicsRow,
};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::Seed;
use heronry_broker::testkit::conversation::How;
use heronry_broker::testkit::rows::labels_of;
use heronry_mqtt::Version;
use heronry_xmpp::xep::security_labels::{NS, NS_CATALOG, PROPERTY, SecurityLabel};

const LEVELS: [&str; 3] = ["open", "internal", "secret"];
const ESS: &str = "MQYCAQQGASk=";
const ROOM: &str = "coven@conference.example.org";

/// Topics below `vault` are secret unless they say otherwise, and those below `lobby` take nothing secret.
fn policy(levels: &[&str]) -> PolicyRow {
    let label = |name: &&str| LabelRow {
        name: (*name).to_owned(),
        marking: Some(name.to_uppercase()),
        ess: (*name == "secret").then(|| ESS.to_owned()),
        ..LabelRow::default()
    };
    let topics = |filter: &str, default: Option<&str>, clearance: Option<&str>| TopicLabelsRow {
        filter: filter.to_owned(),
        default_label: default.map(str::to_owned),
        clearance: clearance.map(str::to_owned),
    };
    let catalogue = CatalogueRow {
        labels: levels.iter().map(label).collect(),
        topics: vec![
            topics("vault/#", Some("secret"), None),
            topics("lobby/#", None, Some("internal")),
        ],
    };
    let unkept = TopicsRow {
        filter: "+/unkept".to_owned(),
        keep: Some(0),
        expire_after_seconds: None,
    };
    PolicyRow {
        catalogue: Some(catalogue),
        ..PolicyRow::new("labels", vec![unkept])
    }
}

fn clear(world: &mut World, user: &str, level: &str) {
    let change = IdentityChange {
        attributes: [("clearance".to_owned(), level.to_owned())].into(),
        ..IdentityChange::default()
    };
    let account = desk(user).bare();
    let shard = world.shard_of(&account);
    assert_eq!(
        insist(world, shard, &Administer::Identify(account, change)),
        Administered::Done
    );
}

fn with_labels(mut world: World) -> World {
    apply_row(&mut world, policy(&LEVELS));
    for (user, level) in [
        ("ann", "secret"),
        ("bob", "secret"),
        ("cy", "internal"),
        ("eve", "misspelt"),
    ] {
        clear(&mut world, user, level);
    }
    world
}

/// All desks are available.
fn labelled_world() -> World {
    let mut world = with_labels(world());
    for user in USERS {
        world.stanza(user, "<presence/>");
    }
    world
}

fn label(name: &str) -> String {
    let mut xml = String::new();
    SecurityLabel::named(name).to_element(None).write_str(&mut xml, "");
    xml
}

fn labelled(publish: Publish, name: &str) -> Publish {
    let properties = [Property::User(PROPERTY.into(), name.into())].into_iter().collect();
    Publish { properties, ..publish }
}

/// A publish of the item `LEVEL-item` with the text `LEVEL-text`.
fn item(node: &str, level: &str) -> String {
    let item = format!("<item id='{level}-item'><x xmlns='x'>{level}-text</x></item>");
    format!("<publish node='{node}'>{item}{}</publish>", label(level))
}

fn chat(type_: &str, to: &str, level: &str) -> String {
    format!(
        "<message type='{type_}' id='m' to='{to}'><body>{level}-text</body>{}</message>",
        label(level)
    )
}

/// The levels whose texts are in some XML.
fn levels_in(heard: &str) -> Vec<&'static str> {
    Vec::from_iter(
        LEVELS
            .into_iter()
            .filter(|level| heard.contains(&format!("{level}-text"))),
    )
}

/// The readers, each with what it may get.
fn readers() -> [(&'static str, &'static [&'static str]); 4] {
    [
        ("bob", &LEVELS),
        ("cy", &LEVELS[..2]),
        ("dan", &LEVELS[..1]),
        ("eve", &LEVELS[..1]),
    ]
}

/// The payloads that a client has got, each with its labels.
fn got_labels(world: &mut World, client: usize) -> Vec<String> {
    world.drain();
    let text = |got: Publish| {
        let labels = got.properties.iter().filter_map(|property| match property {
            Property::User(name, value) if name.as_str() == PROPERTY => Some(format!(" {}", value.as_str())),
            _ => None,
        });
        format!("{}{}", String::from_utf8_lossy(&got.payload), String::from_iter(labels))
    };
    world.clients[client].messages.drain(..).map(text).collect()
}

fn audited(world: &mut World) -> Vec<String> {
    let lines = world.audited.drain(..);
    Vec::from_iter(lines.map(|line| format!("{} {} {}", line.actor, line.act.name(), line.subject)))
}

#[test]
fn a_dry_run_counts_what_its_labels_refuse_once_they_are_applied() {
    let mut world = world();
    for user in ["ann", "bob"] {
        clear(&mut world, user, "secret");
    }
    world.stanza("dan", "<presence/>");
    let [cleared, other] = ["bob/c", "dan/c"].map(|name| world.subscriber(name, "#", 1));
    let [ann, cy] = ["ann/c", "cy/c"].map(|name| world.client(name));
    let delivered = |world: &mut World| {
        world.publish(ann, message("vault/a", "by default", 1));
        world.publish(ann, message("plain", "for all", 1));
        world.publish(ann, labelled(message("lobby/a", "above the topic", 1), "secret"));
        world.publish(cy, labelled(message("plain", "above the sender", 1), "internal"));
        world.stanza("ann", &chat("chat", "dan@example.org/desk", "secret"));
        world.pubsub("ann", "set", &item("lobby/a", "secret"));
        [cleared, other].map(|client| world.got(client).len())
    };
    try_rights(&mut world, &policy(&LEVELS));
    assert_eq!(delivered(&mut world), [5, 5]);
    assert_eq!(
        try_rights(&mut world, &policy(&LEVELS)),
        [
            "ann@example.org/c publish lobby/a 1",
            "ann@example.org/desk publish lobby/a 1",
            "cy@example.org/c publish plain 1",
            "dan@example.org/c subscribe vault/a 3",
            "dan@example.org/desk message ann@example.org 1",
        ]
    );
    apply_row(&mut world, policy(&LEVELS));
    assert_eq!(delivered(&mut world), [2, 1]);
}

#[test]
fn a_message_above_a_clearance_is_refused_and_audited_once() {
    let mut world = labelled_world();
    for (from, to, level, problem) in [
        ("ann", "cy@example.org", "secret", "above the recipient's clearance"),
        ("cy", "ann@example.org", "secret", "above the sender's clearance"),
        ("ann", "bob@example.org", "cosmic", "not in the domain's catalogue"),
        (
            "ann",
            "x@partner.example",
            "internal",
            "above the recipient's clearance",
        ),
        (
            "ann",
            "things.example.org",
            "internal",
            "above the recipient's clearance",
        ),
    ] {
        for _ in 0..2 {
            let refusal = world.stanza(from, &chat("chat", to, level));
            assert_has(&refusal, &format!("the security label `{level}` is {problem}"));
            assert_has(&refusal, "<insufficient-clearance");
            assert_lacks(&refusal, "securitylabel");
        }
        assert_eq!(
            audited(&mut world),
            [format!("{from}@example.org/desk refuse-label {level} to {to}")]
        );
        assert_eq!(USERS.map(|user| world.stanzas_of(user)).concat(), "");
    }
    let is_loss =
        |it: &heronry_broker::devices::Incident| &*it.device == "cy@example.org" && it.cause == Cause::DeniedLabel;
    assert!(world.incidents.iter().any(is_loss));
    let presence = format!("<presence>{}</presence>", label("open"));
    assert_has(&world.stanza("ann", &presence), "bad-request");
}

#[test]
fn a_message_arrives_with_the_marking_of_its_highest_label() {
    let mut world = labelled_world();
    let ess = format!("<label><esssecuritylabel xmlns='urn:xmpp:sec-label:ess:0'>\n{ESS}</esssecuritylabel></label>");
    let lying = format!("<securitylabel xmlns='{NS}'><displaymarking>HARMLESS</displaymarking>{ess}</securitylabel>");
    let nested = format!(
        "{}<forwarded xmlns='urn:xmpp:forward:0'>{}</forwarded>",
        label("open"),
        label("secret")
    );
    for content in [lying, nested] {
        let to = |user| format!("<message type='chat' to='{user}@example.org'><body>hi</body>{content}</message>");
        assert_has(&world.stanza("ann", &to("cy")), "forbidden");
        assert_eq!(world.stanza("ann", &to("bob")), "");
        let heard = world.stanzas_of("bob");
        assert_has(&heard, "<displaymarking>SECRET</displaymarking>");
        assert_lacks(&heard, "HARMLESS");
    }
}

#[test]
fn the_catalogue_has_what_its_requester_may_use_there() {
    let request = |to: &str, attributes: &str| {
        format!("<iq type='get' id='1' to='{to}'><catalog xmlns='{NS_CATALOG}' {attributes}/></iq>")
    };
    let info =
        |to| format!("<iq type='get' id='1' to='{to}'><query xmlns='http://jabber.org/protocol/disco#info'/></iq>");
    let (mut plain, mut world) = (world(), labelled_world());
    for to in ["example.org", "pubsub.example.org"] {
        assert_lacks(&plain.stanza("ann", &info(to)), "sec-label");
        assert_has(&plain.stanza("ann", &request(to, "")), "service-unavailable");
        assert_has(&world.stanza("ann", &info(to)), NS_CATALOG);
    }
    world.sets("ann", "<create node='lobby/1'/>");
    for (user, to, attributes, count) in [
        ("ann", "example.org", "", 3),
        ("cy", "example.org", "to='ann@example.org'", 2),
        ("dan", "pubsub.example.org", "", 1),
        ("ann", "example.org", "to='x@partner.example'", 1),
        ("ann", "pubsub.example.org", "node='lobby/1'", 2),
    ] {
        let catalog = world.stanza(user, &request(to, attributes));
        let offered = LEVELS
            .into_iter()
            .filter(|level| catalog.contains(&format!("selector='{level}'")));
        assert_eq!(Vec::from_iter(offered), LEVELS[..count], "{catalog}");
    }
}

#[test]
fn each_reader_of_a_node_gets_the_items_that_it_is_cleared_for() {
    for followers_at_once in [0, 16] {
        let mut world = labelled_world();
        world.configure(|config| config.limits.pubsub.followers_at_once = followers_at_once);
        world.sets("ann", &creation("n", &[("pubsub#notify_retract", "1")]));
        let clients = readers().map(|(user, _)| {
            world.follows(user, "n", &[]);
            world.subscriber(&format!("{user}/c"), "n", 1)
        });
        LEVELS.iter().for_each(|level| world.sets("ann", &item("n", level)));
        for ((user, levels), client) in readers().into_iter().zip(clients) {
            let notified = world.stanzas_of(user);
            assert_eq!(levels_in(&notified), levels, "{user}");
            assert_eq!(
                notified.matches("</event><sequence").count(),
                notified.matches("<securitylabel").count()
            );
            let expected = levels
                .iter()
                .map(|level| format!("<x xmlns='x'>{level}-text</x> {level}"));
            assert_eq!(got_labels(&mut world, client), Vec::from_iter(expected));
            let items = world.pubsub(user, "get", "<items node='n'/>");
            assert_eq!(levels_in(&items), levels, "{user}");
            assert_has(&items, ":label='open'");
            let archive = world.stanza(user, &iq("set", "<query xmlns='urn:xmpp:mam:2' node='n'/>"));
            assert_eq!(levels_in(&archive), levels, "{user}");
            let list = iq(
                "get",
                "<query xmlns='http://jabber.org/protocol/disco#items' node='n'/>",
            );
            assert_eq!(world.stanza(user, &list).contains("secret-item"), user == "bob");
        }
        let retraction = "<retract node='n'><item id='open-item'/><item id='secret-item'/></retract>";
        clear(&mut world, "ann", "internal");
        assert_has(&world.pubsub("ann", "set", retraction), "item-not-found");
        clear(&mut world, "ann", "secret");
        world.sets("ann", retraction);
        for (user, _) in readers() {
            let heard = world.stanzas_of(user);
            assert_eq!(
                (heard.contains("open-item"), heard.contains("secret-item")),
                (true, user == "bob")
            );
        }
    }
}

#[test]
fn a_node_has_a_clearance_and_a_default_that_do_not_undercut_the_policy() {
    let (clearance, default) = ("sec-label#clearance", "sec-label#default-label");
    let configure = |node: &str, var, level| format!("<configure node='{node}'>{}</configure>", form(&[(var, level)]));
    assert_has(
        &world().pubsub("ann", "set", &creation("n", &[(default, "open")])),
        "has no security labels",
    );
    let mut world = labelled_world();
    for (fields, problem) in [
        ([(clearance, "cosmic"), (default, "open")], "no such security label"),
        ([(clearance, "open"), (default, "secret")], "above the clearance"),
    ] {
        assert_has(&world.pubsub("ann", "set", &creation("n", &fields)), problem);
    }
    let open = ("pubsub#publish_model", "open");
    world.sets(
        "ann",
        &creation("n", &[(clearance, "internal"), (default, "internal"), open]),
    );
    world.sets("ann", &creation("vault/1", &[(default, "open"), open]));
    world.sets("ann", &creation("lobby/1", &[(clearance, "secret"), open]));
    let shown = "<pubsub xmlns='http://jabber.org/protocol/pubsub#owner'><configure node='n'/></pubsub>";
    assert_has(
        &world.stanza("ann", &iq("get", shown)),
        "<option><value>secret</value></option>",
    );
    let (device, reader) = (world.client("ann/d"), world.subscriber("bob/c", "#", 1));
    for node in ["n", "lobby/1"] {
        assert_has(
            &world.pubsub("ann", "set", &item(node, "secret")),
            "above the topic's clearance",
        );
        assert_eq!(
            audited(&mut world),
            [format!(
                "ann@example.org/desk refuse-label secret to pubsub.example.org/{node}"
            )]
        );
        for qos in [0, 1, 2] {
            let refusal = answer(&mut world, device, labelled(message(node, "no", qos), "secret"));
            assert_eq!(refusal, (qos > 0).then_some(Reason::NOT_AUTHORIZED));
        }
    }
    for node in ["n", "vault/1"] {
        let payload = "<payload xmlns='urn:heronry:payload:0'>x</payload>";
        world.sets(
            "dan",
            &format!("<publish node='{node}'><item>{payload}</item></publish>"),
        );
        world.publish(device, message(node, "m", 1));
    }
    assert_eq!(
        got_labels(&mut world, reader),
        ["x internal", "m internal", "x secret", "m secret"]
    );
    let items = world.pubsub("cy", "get", "<items node='n'/>");
    assert_eq!(
        items
            .matches("<property name='security-label' value='internal'/>")
            .count(),
        2,
        "{items}"
    );
    assert_has(
        &world.pubsub("ann", "owner", &configure("vault/1", clearance, "open")),
        "purge the node",
    );
    assert_has(
        &world.pubsub("ann", "owner", &configure("n", clearance, "secret")),
        "type='result'",
    );
}

#[test]
fn mqtt_clients_get_what_they_are_cleared_for_with_every_qos() {
    for (topology, topic) in [Topology::Apart, Topology::Alone]
        .into_iter()
        .flat_map(|it| [(it, "t"), (it, "t/unkept")])
    {
        let mut world = with_labels(world_of(topology, 1));
        let clients = readers().map(|(user, _)| world.subscriber(&format!("{user}/c"), "#", 2));
        let (device, low) = (world.client("ann/d"), world.client("cy/d"));
        for qos in [0, 0, 1, 2] {
            for level in LEVELS {
                world.publish(device, labelled(message(topic, "m", qos), level));
            }
            for (sender, level) in [(low, "secret"), (device, "cosmic")] {
                let refusal = answer(&mut world, sender, labelled(message(topic, "no", qos), level));
                assert_eq!(refusal, (qos > 0).then_some(Reason::NOT_AUTHORIZED));
            }
            for ((_, levels), client) in readers().into_iter().zip(clients) {
                let expected = Vec::from_iter(levels.iter().map(|level| format!("m {level}")));
                assert_eq!(got_labels(&mut world, client), expected, "{topic} with QoS {qos}");
            }
        }
    }
}

#[test]
fn a_client_of_3_1_1_publishes_with_the_default_label_of_its_topic() {
    for (topology, topic) in [Topology::Apart, Topology::Alone]
        .into_iter()
        .flat_map(|it| [(it, "vault/1"), (it, "vault/unkept")])
    {
        let mut world = with_labels(world_of(topology, 1));
        world.put_stream(stream("s", "vault/1"));
        let (high, low) = (world.subscriber("bob/c", "#", 2), world.subscriber("cy/c", "#", 2));
        let mut old = with_will(Connect::default(), 0);
        old.version = Version::V3_1_1;
        old.will
            .iter_mut()
            .for_each(|will| (will.topic, will.properties) = (topic.into(), Default::default()));
        let sensor = world.client_with("dan/d", old);
        for (qos, retain) in [
            (0, false),
            (0, false),
            (1, false),
            (2, false),
            (0, true),
            (1, true),
            (2, true),
        ] {
            world.publish(
                sensor,
                Publish {
                    retain,
                    ..message(topic, "m", qos)
                },
            );
            if retain {
                for client in [high, low] {
                    world.subscribe(client, "#", options(2));
                }
            }
            let expected = vec!["m secret"; 1 + usize::from(retain)];
            assert_eq!(got_labels(&mut world, high), expected, "{topic} with QoS {qos}");
        }
        world.leave_silently(sensor);
        world.sleep(1);
        assert_eq!(got_labels(&mut world, high), ["gone secret"]);
        assert_eq!(world.got(low), NOTHING);
        let records = world.records("s");
        assert_eq!(records.len(), if topic == "vault/1" { 8 } else { 0 });
        assert!(records.iter().all(|record| labels_of(&record.message) == ["secret"]));
    }
}

#[test]
fn a_shared_subscription_gives_a_message_to_a_member_that_is_cleared() {
    let mut world = with_labels(world_of(Topology::Apart, 1));
    let [low, high] = ["dan/c", "bob/c"].map(|name| world.subscriber(name, "$share/g/vault/#", 2));
    let device = world.client("ann/d");
    for qos in [0, 1, 2] {
        (0..4).for_each(|_| world.publish(device, message("vault/1", "m", qos)));
        assert_eq!((world.got(low).len(), world.got(high).len()), (0, 4), "QoS {qos}");
    }
}

#[test]
fn a_message_to_an_address_keeps_its_label_between_the_protocols() {
    let mut world = labelled_world();
    let device = world.subscriber("ann/d", "$xmpp/from/#", 1);
    let to = |user| labelled(message(&format!("$xmpp/to/{user}@example.org"), "m", 1), "secret");
    assert_eq!(answer(&mut world, device, to("cy")), Some(Reason::NOT_AUTHORIZED));
    assert_eq!(answer(&mut world, device, to("bob")), Some(Reason::SUCCESS));
    assert_has(&world.stanzas_of("bob"), "<displaymarking>SECRET</displaymarking>");
    assert_eq!(world.stanzas_of("cy"), "");
    world.stanza("bob", &chat("chat", "ann@example.org/d", "secret"));
    assert_eq!(got_labels(&mut world, device), ["secret-text secret"]);
}

#[test]
fn what_waits_is_withheld_when_the_clearance_is_lowered() {
    let fetch = "<iq type='get' id='1'><offline xmlns='http://jabber.org/protocol/offline'><fetch/></offline></iq>";
    let archive = "<iq type='set' id='1'><query xmlns='urn:xmpp:mam:2'/></iq>";
    for way in ["queue", "store", "retrieval", "archive", "last item", "MQTT"] {
        for level in ["secret", "internal"] {
            let mut world = with_labels(world_of(Topology::Apart, 1));
            world.connect(&desk("ann"), How::Unmanaged);
            world.connect(&desk("bob"), How::Managed);
            world.stanza("bob", "<presence/>");
            // An archive begins with the first request to it.
            world.stanza("bob", archive);
            world.sets("ann", &creation("n", &[("pubsub#send_last_published_item", "on_sub")]));
            let client = world.subscriber("bob/c", "n", 1);
            world.leave_silently(client);
            match way {
                "queue" => world.cut(&desk("bob")),
                "store" | "retrieval" => world.disconnect(&desk("bob")),
                _ => {}
            }
            world.sleep(1);
            for sent in ["internal", "secret"] {
                world.sets("ann", &item("n", sent));
                assert_eq!(world.stanza("ann", &chat("chat", "bob@example.org", sent)), "");
            }
            if matches!(way, "archive" | "last item") {
                world.stanzas_of("bob");
            }
            clear(&mut world, "bob", level);
            let heard = match way {
                "queue" => {
                    world.connect(&desk("bob"), How::Resuming);
                    world.stanzas_of("bob")
                }
                "store" | "retrieval" => {
                    world.connect(&desk("bob"), How::Unmanaged);
                    world.stanza("bob", if way == "store" { "<presence/>" } else { fetch })
                }
                "archive" => world.stanza("bob", archive),
                "last item" => world.pubsub("bob", "set", "<subscribe node='n' jid='bob@example.org'/>"),
                _ => {
                    world.reconnect(client);
                    world.got(client).concat()
                }
            };
            assert_eq!(heard.contains("secret-text"), level == "secret", "{way}: {heard}");
            assert_eq!(heard.contains("internal-text"), way != "last item", "{way}: {heard}");
        }
    }
}

#[test]
fn a_room_gives_each_occupant_what_it_is_cleared_for() {
    let mut world = labelled_world();
    let enter = |user| format!("<presence to='{ROOM}/{user}'><x xmlns='http://jabber.org/protocol/muc'/></presence>");
    let ask = |query: &str| format!("<iq type='set' id='1' to='{ROOM}'>{query}</iq>");
    world.stanza("ann", &enter("ann"));
    let open = format!(
        "<query xmlns='http://jabber.org/protocol/muc#owner'>{}</query>",
        form(&[])
    );
    assert_has(&world.stanza("ann", &ask(&open)), "type='result'");
    for (user, _) in readers() {
        world.stanza(user, &enter(user));
    }
    for level in LEVELS {
        world.stanza("ann", &chat("groupchat", ROOM, level));
    }
    for (user, levels) in readers() {
        assert_eq!(levels_in(&world.stanzas_of(user)), levels, "{user}");
        let archive = world.stanza(user, &ask("<query xmlns='urn:xmpp:mam:2'/>"));
        assert_eq!(levels_in(&archive), levels, "{user}");
        assert_has(&archive, "<fin");
        world.stanza("ann", &chat("chat", &format!("{ROOM}/{user}"), "secret"));
        assert_eq!(world.stanzas_of(user).contains("secret-text"), user == "bob");
        world.stanza(user, &format!("<presence type='unavailable' to='{ROOM}/{user}'/>"));
        let invite = format!("<invite to='{user}@example.org'><reason>secret-text</reason></invite>");
        let invite = format!(
            "<x xmlns='http://jabber.org/protocol/muc#user'>{invite}</x>{}",
            label("secret")
        );
        world.stanza("ann", &format!("<message to='{ROOM}'>{invite}</message>"));
        assert_eq!(world.stanzas_of(user).contains("secret-text"), user == "bob");
        assert_eq!(levels_in(&world.stanza(user, &enter(user))), levels, "{user}");
    }
    let subject = chat("groupchat", ROOM, "secret").replace("body", "subject");
    assert_has(&world.stanza("ann", &subject), "not-acceptable");
}

#[test]
fn collections_and_aggregators_pass_on_nothing_above_their_label() {
    let mut world = labelled_world();
    let collection = [("pubsub#node_type", "collection"), ("sec-label#clearance", "internal")];
    world.sets("ann", &creation("all", &collection));
    let total = [
        ("heronry#aggregate", "sum"),
        ("heronry#aggregate_window", "0"),
        ("sec-label#default-label", "internal"),
    ];
    world.sets("ann", &creation("sum", &total));
    world.sets("ann", &creation("n", &[("pubsub#collection", "all")]));
    world.sets("ann", &creation("watts", &[("pubsub#collection", "sum")]));
    for user in ["bob", "dan"] {
        world.follows(user, "all", &[("pubsub#subscription_type", "items")]);
    }
    for (level, watts) in LEVELS.into_iter().zip([1, 10, 100]) {
        world.sets("ann", &item("n", level));
        let item = format!(
            "<item><watts xmlns='urn:example'>{watts}</watts></item>{}",
            label(level)
        );
        world.sets("ann", &format!("<publish node='watts'>{item}</publish>"));
    }
    world.sleep(1);
    assert_eq!(levels_in(&world.stanzas_of("bob")), LEVELS[..2]);
    assert_eq!(levels_in(&world.stanzas_of("dan")), LEVELS[..1]);
    assert_has(&world.pubsub("cy", "get", "<items node='sum'/>"), "sum='11'");
    assert_lacks(&world.pubsub("dan", "get", "<items node='sum'/>"), "sum=");
}

#[test]
fn another_domain_sends_and_gets_nothing_above_the_lowest_label() {
    let conversation = Conversation::read("ann/desk connects\ngateway.example.org/1 connects\n").unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    apply_row(&mut world, policy(&LEVELS));
    clear(&mut world, "ann", "secret");
    let says = |world: &mut World, xml: &str| {
        let stanza = element(&xml.replacen("id=", "from='x@gateway.example.org' id=", 1));
        world.say(&FullJid::parse("gateway.example.org/1").unwrap(), &stanza);
        format!("{:?}", world.quiet())
    };
    let request = |type_, content| {
        iq(
            type_,
            &format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{content}</pubsub>"),
        )
    };
    world.sets("ann", "<create node='n'/>");
    let subscribe = request("set", "<subscribe node='n' jid='x@gateway.example.org'/>");
    assert_has(&says(&mut world, &subscribe), "subscribed");
    LEVELS.iter().for_each(|level| world.sets("ann", &item("n", level)));
    assert_eq!(levels_in(&format!("{:?}", world.quiet())), ["open"]);
    assert_eq!(
        levels_in(&says(&mut world, &request("get", "<items node='n'/>"))),
        ["open"]
    );
    let refusal = says(&mut world, &chat("chat", "ann@example.org/desk", "internal"));
    assert_has(&refusal, "insufficient-clearance");
    assert_has(
        &says(&mut world, &chat("chat", "ann@example.org/desk", "open")),
        "open-text",
    );
}

#[test]
fn a_will_a_twin_and_a_shadow_take_no_label_that_they_may_not() {
    let mut world = with_labels(world_of(Topology::Apart, 1));
    let (reader, device) = (world.subscriber("bob/c", "will", 1), world.client("ann/d"));
    let mut connect = with_will(Connect::default(), 0);
    let properties = labelled(Publish::default(), "secret").properties;
    connect
        .will
        .iter_mut()
        .for_each(|will| will.properties = properties.clone());
    let refused = world.client_with("cy/w", connect.clone());
    assert_eq!(world.reason(refused), Reason::NOT_AUTHORIZED);
    for topic in ["$things/report", "$aws/things/ann/shadow/update"] {
        let refusal = answer(&mut world, device, labelled(message(topic, "{}", 1), "secret"));
        assert_eq!(refusal, Some(Reason::NOT_AUTHORIZED), "{topic}");
    }
    assert_eq!(audited(&mut world).len(), 3);
    for (level, expected) in [("secret", &["gone secret"][..]), ("open", &[])] {
        let mortal = world.client_with("ann/w", connect.clone());
        clear(&mut world, "ann", level);
        world.leave_silently(mortal);
        world.sleep(1);
        assert_eq!(got_labels(&mut world, reader), expected);
    }
}

#[test]
fn a_trace_and_an_incident_name_what_is_withheld() {
    let mut world = with_labels(world_of(Topology::Apart, 1));
    world.subscriber("dan/c", "#", 1);
    let (device, account) = (world.client("ann/d"), desk("dan").bare());
    let shard = world.shard_of(&account);
    let trace = Administer::Trace {
        id: 1,
        jid: account.into(),
    };
    insist(&mut world, shard, &trace);
    world.publish(device, message("vault/1", "m", 1));
    let clause = "the security label `secret` is above the recipient's clearance";
    let Administered::Traced { steps, .. } = insist(&mut world, shard, &trace) else {
        panic!("no trace")
    };
    assert!(
        steps.iter().any(|it| it.step == format!("withheld ({clause})")),
        "{steps:?}"
    );
    let incidents = world.incidents.iter().filter(|it| it.cause == Cause::DeniedLabel);
    let incidents = Vec::from_iter(incidents.map(|it| [&*it.device, &it.topic, &it.detail]));
    assert_eq!(incidents, [["dan@example.org/c", "vault/1", clause]]);
}

#[test]
fn a_stream_gives_no_record_above_a_clearance() {
    let mut world = labelled_world();
    world.put_stream(stream("s", "t/#"));
    let members = readers().map(|(user, _)| {
        let consumer = Consumer {
            stream: "s".to_owned(),
            name: user.to_owned(),
            ..Consumer::default()
        };
        world.try_change(Change::PutConsumer(consumer)).unwrap();
        world.subscriber(&format!("{user}/c"), &format!("$queue/s/{user}"), 1)
    });
    let device = world.client("ann/d");
    for level in LEVELS {
        world.publish(device, labelled(message("t", &format!("{level}-text"), 1), level));
    }
    world.sleep(1);
    let read = format!("<read xmlns='{}' stream='s' max='10'/>", heronry_xmpp::xep::streams::NS);
    for ((user, levels), member) in readers().into_iter().zip(members) {
        assert_eq!(levels_in(&world.got(member).concat()), levels, "{user}");
        let page = world.stanza(user, &iq("set", &read).replace("pubsub.", "streams."));
        assert_eq!(levels_in(&page), levels, "{user}");
    }
}

#[test]
fn a_label_that_leaves_the_catalogue_closes_its_items_and_the_catalogue_goes_only_on_request() {
    let mut world = labelled_world();
    LEVELS.iter().for_each(|level| world.sets("ann", &item("n", level)));
    let read = |world: &mut World, user| levels_in(&world.pubsub(user, "get", "<items node='n'/>"));
    apply_row(&mut world, policy(&["open", "secret"]));
    assert_eq!(read(&mut world, "bob"), ["open", "secret"]);
    let silent = Administer::Policy(PolicyRequest {
        domain: "example.org".to_owned(),
        policy: Some(PolicyRow::new("an older file", Vec::new())),
        ..PolicyRequest::default()
    });
    assert_eq!(insist(&mut world, 0, &silent), Administered::Exists);
    assert_eq!(read(&mut world, "dan"), ["open"]);
    apply_row(&mut world, policy(&[]));
    assert_eq!(read(&mut world, "dan"), LEVELS);
}

#[test]
fn labels_and_clearances_are_restored_and_explained() {
    let mut world = labelled_world();
    for level in LEVELS {
        world.sets("ann", &creation(&format!("t/{level}"), &[("heronry#topic", "1")]));
        world.sets(
            "ann",
            &item(&format!("t/{level}"), level).replace(&format!("{level}-item"), "current"),
        );
    }
    world.sets("ann", &creation("own", &[("sec-label#clearance", "open")]));
    let mut world = restored::restore(&restored::rows(&world));
    for (user, levels) in readers() {
        let client = world.subscriber(&format!("{user}/c"), "t/#", 1);
        assert_eq!(levels_in(&world.got(client).concat()), levels, "{user}");
    }
    let device = world.client("ann/d");
    for (level, reason) in [("open", Reason::SUCCESS), ("internal", Reason::NOT_AUTHORIZED)] {
        assert_eq!(
            answer(&mut world, device, labelled(message("own", "m", 1), level)),
            Some(reason)
        );
    }
    for (user, action, target, label, holder) in [
        ("bob", Action::Subscribe, "vault/1", "", ""),
        ("cy", Action::Subscribe, "vault/1", "", "recipient"),
        ("cy", Action::Publish, "vault/1", "", ""),
        ("cy", Action::Publish, "t", "secret", "sender"),
        ("bob", Action::Publish, "lobby/1", "secret", "topic"),
        ("bob", Action::Message, "dan@example.org", "secret", "recipient"),
    ] {
        let question = Question {
            subject: format!("{user}@example.org"),
            action: action.into(),
            target: target.to_owned(),
            label: label.to_owned(),
            ..Question::default()
        };
        let shard = world.shard_of(&desk(user).bare());
        let found = ask(&mut world, shard, RulesQuery::Explain(question))
            .unwrap()
            .explanation
            .unwrap();
        let expected =
            (!holder.is_empty()).then(|| format!("the security label `secret` is above the {holder}'s clearance"));
        assert_eq!(found.label_denial, expected.unwrap_or_default());
    }
}

#[test]
fn nothing_leaks_while_a_clearance_is_lowered_and_leaders_fail() {
    for seed in 0..4 {
        let (mut world, mut draw) = (with_labels(world_of(Topology::Apart, seed)), Seed::new(seed));
        for user in ["ann", "bob"] {
            world.connect(&desk(user), How::Managed);
            world.stanza(user, "<presence/>");
        }
        world.sets("ann", &creation("vault/1", &[("heronry#topic", "1")]));
        world.follows("bob", "vault/1", &[]);
        let (device, reader) = (world.client("ann/d"), world.subscriber("bob/c", "#", 1));
        let publish = |world: &mut World, draw: &mut Seed, text: &str| {
            let body = format!("<body>{text}</body>{}", label("secret"));
            world.say(
                &desk("ann"),
                &element(&format!("<message type='chat' to='bob@example.org'>{body}</message>")),
            );
            world.send_publish(device, message("vault/1", text, 1));
            take_steps(world, draw, 30);
        };
        for round in 0..20 {
            let (closed, allowed) = (format!("closed {round}."), format!("allowed {round}."));
            world.expect_fault(world.steps() + draw.below(100), fault(&mut draw));
            publish(&mut world, &mut draw, "racing");
            clear(&mut world, "bob", "internal");
            publish(&mut world, &mut draw, &closed);
            world.calm();
            assert_lacks(&[world.stanzas_of("bob"), world.got(reader).concat()].concat(), &closed);
            clear(&mut world, "bob", "secret");
            publish(&mut world, &mut draw, &allowed);
            world.calm();
            assert_eq!(world.stanzas_of("bob").matches(&allowed).count(), 2, "seed {seed}");
            assert_has(&world.got(reader).concat(), &allowed);
        }
    }
}

#[test]
fn a_push_notification_has_no_labelled_body() {
    let conversation =
        Conversation::read("ann/desk connects\nbob/desk connects\ngateway.example.org/1 connects\n").unwrap();
    for level in LEVELS {
        let mut world = World::stage(Topology::Apart, 1, &conversation);
        conversation::play(&conversation, &mut world).unwrap();
        apply_row(&mut world, policy(&LEVELS));
        ["ann", "bob"]
            .into_iter()
            .for_each(|user| clear(&mut world, user, "secret"));
        let summary = "<summary xmlns='urn:heronry:push:0' detail='body'/>";
        let enable = format!("<enable xmlns='urn:xmpp:push:0' jid='gateway.example.org' node='n'>{summary}</enable>");
        world.stanza("ann", &format!("<iq type='set' id='e'>{enable}</iq>"));
        world.say(&desk("ann"), &element("<inactive xmlns='urn:xmpp:csi:0'/>"));
        world.calm();
        world.say(&desk("bob"), &element(&chat("chat", "ann@example.org/desk", level)));
        let notification = world.hear(&FullJid::parse("gateway.example.org/1").unwrap()).unwrap();
        assert_eq!(
            format!("{notification:?}").contains("-text"),
            level == "open",
            "{level}"
        );
    }
}

#[test]
fn a_total_begins_anew_when_the_policy_lowers_its_label() {
    let mut world = labelled_world();
    world.sets(
        "ann",
        &creation(
            "vault/sum",
            &[("heronry#aggregate", "sum"), ("heronry#aggregate_window", "0")],
        ),
    );
    world.sets("ann", &creation("watts", &[("pubsub#collection", "vault/sum")]));
    let mut lowered = policy(&LEVELS);
    lowered.catalogue.as_mut().unwrap().topics.clear();
    for (level, watts, sum) in [("secret", 100, "sum='100'"), ("open", 1, "sum='1'")] {
        let item = format!(
            "<item><watts xmlns='urn:example'>{watts}</watts></item>{}",
            label(level)
        );
        world.sets("ann", &format!("<publish node='watts'>{item}</publish>"));
        world.sleep(1);
        assert_has(&world.pubsub("ann", "get", "<items node='vault/sum'/>"), sum);
        apply_row(&mut world, lowered.clone());
    }
}

#[test]
fn the_name_of_the_property_has_no_letter_case() {
    let mut world = labelled_world();
    let publish = Publish {
        properties: [Property::User("Security-Label".into(), "secret".into())]
            .into_iter()
            .collect(),
        ..retained("t", "secret-text")
    };
    let [ann, cy] = ["ann/d", "cy/d"].map(|name| world.client(name));
    assert_eq!(answer(&mut world, cy, publish.clone()), Some(Reason::NOT_AUTHORIZED));
    assert_eq!(answer(&mut world, ann, publish), Some(Reason::SUCCESS));
    for (user, expected) in [("bob", &["secret"][..]), ("cy", &[])] {
        let reader = world.subscriber(&format!("{user}/c"), "t", 1);
        assert_eq!(levels_in(&world.got(reader).concat()), expected);
        assert_eq!(levels_in(&world.pubsub(user, "get", "<items node='t'/>")), expected);
    }
}

#[test]
fn operators_are_told_of_a_misspelt_clearance_and_a_sender_is_not() {
    let mut world = labelled_world();
    for (user, is_misspelt) in [("eve", true), ("dan", false)] {
        let question = Question {
            subject: format!("{user}@example.org"),
            action: Action::Subscribe.into(),
            target: "vault/1".to_owned(),
            ..Question::default()
        };
        let shard = world.shard_of(&desk(user).bare());
        let found = ask(&mut world, shard, RulesQuery::Explain(question)).unwrap();
        let says_so = |clause: &str| clause.ends_with("counts as the lowest");
        assert_eq!(says_so(&found.explanation.unwrap().label_denial), is_misspelt);
        world.incidents.clear();
        let refusal = world.stanza("ann", &chat("chat", &format!("{user}@example.org"), "secret"));
        assert_has(&refusal, "<insufficient-clearance");
        assert_lacks(&refusal, "lowest");
        assert_eq!(world.incidents.iter().any(|it| says_so(&it.detail)), is_misspelt);
    }
}
