//! Formats and schemas of topics: every way of publishing is checked once, also after a failover, a split and a restore.

use super::rules::{answer, apply_row, ask, insist};
use super::rules_in_xmpp::element;
use super::*;
use heronry_broker::browse::{self, Bridged, Browse, Browsing};
use heronry_broker::devices::{Cause, IncidentKind};
use heronry_broker::levels;
use heronry_broker::link::mqtt::Message;
use heronry_broker::policy::{PolicyRequest, PolicyRow, RulesQuery, TopicsRow, Trial};
use heronry_broker::shard::{Administer, Administered, Inspect};
use heronry_broker::testkit::Fault;
use heronry_mqtt::Version;
use heronry_payload::{Definitions, SchemaSource, TopicFormat};

const GOOD: &str = r#"{ "rpm": 1.50 }"#;
const BAD: &str = r#"{"rpm":3001}"#;
const REASON: &str = "the field `/rpm` is greater than the maximum of 3000";
const INVALID: Reason = Reason::PAYLOAD_FORMAT_INVALID;

fn policy(filter: &str, format: &str, refuses: bool) -> PolicyRow {
    let payloads = Definitions {
        topics: vec![TopicFormat {
            filter: filter.into(),
            format: format.into(),
            schema: "state".into(),
            refuses,
        }],
        schemas: vec![SchemaSource::new("state", r#"{"properties": {"rpm": {"maximum": 3000}}}"#, "").unwrap()],
    };
    PolicyRow {
        payloads: Some(payloads),
        ..PolicyRow::default()
    }
}

/// A world whose topics all have the schema, and a subscriber of them.
fn checking(refuses: bool) -> (World, usize) {
    let mut world = world();
    apply_row(&mut world, policy("#", "json", refuses));
    let backend = world.subscriber("ann/c", "#", 2);
    (world, backend)
}

fn incidents(world: &mut World) -> Vec<(IncidentKind, String)> {
    let all = world.incidents.drain(..).filter(|it| it.cause == Cause::InvalidPayload);
    all.map(|it| (it.kind, it.detail.into())).collect()
}

#[test]
fn a_refused_payload_reaches_nobody_whether_its_topic_is_asked_or_leased() {
    for (topology, keep) in [
        (Topology::Apart, None),
        (Topology::Apart, Some(0)),
        (Topology::Alone, Some(0)),
    ] {
        let mut world = world_of(topology, 1);
        let topics = vec![TopicsRow {
            filter: "#".into(),
            keep,
            expire_after_seconds: None,
        }];
        apply_row(
            &mut world,
            PolicyRow {
                topics,
                ..policy("pumps/+", "json", true)
            },
        );
        let (backend, device) = (world.subscriber("ann/c", "#", 2), world.client("bob/c"));
        for qos in [0, 0, 0, 1, 1, 2] {
            assert_eq!(
                answer(&mut world, device, message("pumps/7", BAD, qos)),
                (qos > 0).then_some(INVALID)
            );
            world.publish(device, message("pumps/7", GOOD, qos));
            world.publish(device, message("fans/7", BAD, qos));
            assert_eq!(world.got(backend), [format!("pumps/7 {GOOD}"), format!("fans/7 {BAD}")]);
            assert_eq!(incidents(&mut world), [(IncidentKind::Refusal, REASON.into())]);
        }
    }
}

#[test]
fn by_default_an_invalid_payload_is_delivered_and_reported_once() {
    let (mut world, backend) = checking(false);
    let device = world.client("bob/c");
    for qos in [0, 0, 1, 2] {
        world.publish(device, message("t", BAD, qos));
    }
    world.pubsub(
        "cy",
        "set",
        &format!("<publish node='t'><item><json xmlns='urn:xmpp:json:0'>{BAD}</json></item></publish>"),
    );
    assert_eq!(world.got(backend), vec![format!("t {BAD}"); 5]);
    assert_eq!(incidents(&mut world), vec![(IncidentKind::Warning, REASON.into()); 5]);
}

#[test]
fn a_dry_run_counts_the_payloads_that_its_schema_refuses_once_it_is_applied() {
    let (mut world, strict) = (world(), policy("pumps/+", "json", true));
    let (backend, device) = (world.subscriber("ann/c", "#", 2), world.client("bob/c"));
    let step = |world: &mut World| {
        let trial = Trial {
            payloads: strict.payloads.clone(),
            ..Trial::default()
        };
        Vec::from_iter(
            (0..world.disks().count()).map(|shard| ask(world, shard, RulesQuery::Trial(trial.clone())).unwrap()),
        )
    };
    let delivered = |world: &mut World| {
        for (topic, payload, qos) in [
            ("pumps/7", BAD, 0),
            ("pumps/7", BAD, 1),
            ("pumps/7", GOOD, 2),
            ("fans/7", BAD, 1),
        ] {
            world.publish(device, message(topic, payload, qos));
        }
        let item = format!("<item><json xmlns='urn:xmpp:json:0'>{BAD}</json></item>");
        world.pubsub("cy", "set", &format!("<publish node='pumps/7'>{item}</publish>"));
        world.got(backend).len()
    };
    step(&mut world);
    assert_eq!(delivered(&mut world), 5);
    let answers = step(&mut world);
    let refusals = Vec::from_iter(answers.iter().flat_map(|it| &it.refusals));
    assert_eq!(answers.iter().filter_map(|it| it.payloads).sum::<u64>(), 4);
    assert_eq!(refusals.iter().map(|it| it.count).sum::<u64>(), 3);
    assert!(
        refusals
            .iter()
            .all(|it| it.example == "pumps/7" && it.invalid == REASON)
    );

    apply_row(&mut world, strict.clone());
    assert_eq!(delivered(&mut world), 2);
}

#[test]
fn a_retained_value_outlasts_an_invalid_one_and_can_be_deleted() {
    let (mut world, _) = checking(true);
    let device = world.client("bob/c");
    world.publish(device, retained("t", GOOD));
    for refused in [retained("t", BAD), message("t", "", 1)] {
        assert_eq!(answer(&mut world, device, refused), Some(INVALID));
    }
    let late = world.subscriber("cy/c", "t", 1);
    assert_eq!(world.got(late), [format!("t {GOOD}")]);
    world.publish(device, retained("t", ""));
    let later = world.subscriber("dan/c", "t", 1);
    assert_eq!(world.got(later), NOTHING);
}

#[test]
fn a_client_of_3_1_1_is_disconnected_unless_the_policy_ignores_what_it_refuses() {
    for (topic, ignores_denied_publish) in [("t", false), ("t", true), ("$things/report", true)] {
        let (mut world, backend) = checking(true);
        apply_row(
            &mut world,
            PolicyRow {
                ignores_denied_publish,
                text: "# other".into(),
                ..policy(topic, "json", true)
            },
        );
        let device = world.client_with(
            "bob/c",
            Connect {
                version: Version::V3_1_1,
                ..Connect::default()
            },
        );
        world.publish(device, message(topic, BAD, 1));
        assert_eq!(incidents(&mut world).len(), 1);
        assert_eq!(world.clients[device].edge.is_some(), ignores_denied_publish);
        assert_eq!(world.got(backend), NOTHING);
    }
}

#[test]
fn a_will_is_checked_when_it_is_given_and_when_it_is_published() {
    let (mut world, backend) = checking(false);
    let [first, second] = ["bob/c", "cy/c"].map(|name| world.client_with(name, with_will(Connect::default(), 0)));
    world.leave_silently(first);
    assert_eq!(world.got(backend), ["will gone"]);
    apply_row(&mut world, policy("#", "json", true));
    world.leave_silently(second);
    let third = world.client_with("dan/c", with_will(Connect::default(), 0));
    assert_eq!(world.reason(third), INVALID);
    assert_eq!(world.got(backend), NOTHING);
    let kinds = Vec::from_iter(incidents(&mut world).into_iter().map(|(kind, _)| kind));
    assert_eq!(
        kinds,
        [IncidentKind::Warning, IncidentKind::Refusal, IncidentKind::Refusal]
    );
}

#[test]
fn an_xmpp_client_is_told_the_field_and_a_batch_is_refused_as_a_whole() {
    let (mut world, backend) = checking(true);
    let [good, bad] =
        [GOOD, BAD].map(|json| format!("<item><payload xmlns='urn:heronry:payload:0'>{json}</payload></item>"));
    for (items, reason) in [
        (format!("{good}{bad}"), REASON),
        ("<item><a xmlns='urn:example'/></item>".into(), "is no JSON"),
    ] {
        let error = world.pubsub("bob", "set", &format!("<publish node='t'>{items}</publish>"));
        assert!(error.contains("<invalid-payload") && error.contains(reason), "{error}");
    }
    world.pubsub("bob", "set", &format!("<publish node='t'>{good}</publish>"));
    assert_eq!(world.got(backend), [format!("t {GOOD}")]);
    assert_eq!(incidents(&mut world).len(), 2);
}

#[test]
fn a_bridge_is_told_of_a_refused_payload_and_goes_on() {
    for refuses in [true, false] {
        let ((mut world, backend), topic) = (checking(refuses), "pubsub.example.org/t");
        let publishes = [BAD, GOOD].map(|payload| browse::Publish {
            topic: topic.into(),
            message: Message {
                topic: "t".into(),
                payload: payload.into(),
                qos: 1,
                ..Message::default()
            },
        });
        let what = Some(Browse::Bridged(Bridged {
            sink: "site".into(),
            publishes: publishes.into(),
        }));
        let shard = world.shard_config().shard_of(topic).0.into();
        let answer = insist(
            &mut world,
            shard,
            &Administer::Inspect(Inspect::Browse(Browsing { what })),
        );
        let Administered::Findings(found) = answer else {
            panic!("{answer:?}")
        };
        let outcomes = found.browsed.unwrap().outcomes;
        assert_eq!(
            (outcomes[0].contains(REASON), &*outcomes[1]),
            (refuses, ""),
            "{outcomes:?}"
        );
        assert_eq!(
            world.got(backend),
            [BAD, GOOD].map(|it| format!("t {it}"))[usize::from(refuses)..]
        );
    }
}

#[test]
fn a_chained_node_checks_what_it_repeats() {
    for refuses in [true, false] {
        let conversation = Conversation::read("ann/desk connects\npubsub.example.net/1 connects\n").unwrap();
        let mut world = World::stage(Topology::Apart, 1, &conversation);
        conversation::play(&conversation, &mut world).unwrap();
        apply_row(&mut world, policy("t", "json", refuses));
        world.pubsub("ann", "set", "<create node='t'/>");
        let backend = world.subscriber("ann/c", "t", 1);
        let chain = "<iq type='set' id='x' to='pubsub.example.org'>\
            <command xmlns='http://jabber.org/protocol/commands' node='http://jabber.org/protocol/pubsub#chaining'>\
            <x xmlns='jabber:x:data' type='submit'><field var='local-node'><value>t</value></field>\
            <field var='remote-service'><value>pubsub.example.net</value></field>\
            <field var='remote-node'><value>r</value></field></x></command></iq>";
        world.say(&FullJid::parse("ann@example.org/desk").unwrap(), &element(chain));
        world.calm();
        for (id, json) in [BAD, GOOD].iter().enumerate() {
            let event = format!(
                "<message to='pubsub.example.org/t'><event xmlns='http://jabber.org/protocol/pubsub#event'>\
                 <items node='r'><item id='{id}'><json xmlns='urn:xmpp:json:0'>{json}</json></item></items>\
                 </event></message>"
            );
            world.say(&FullJid::parse("pubsub.example.net/1").unwrap(), &element(&event));
            world.calm();
        }
        assert_eq!(
            world.got(backend),
            [BAD, GOOD].map(|it| format!("t {it}"))[usize::from(refuses)..]
        );
    }
}

#[test]
fn an_aggregator_reads_the_format_of_its_source() {
    let mut world = world();
    apply_row(&mut world, policy("pump", "cbor", true));
    for (node, fields) in [
        (
            "total",
            &[
                ("heronry#aggregate", "sum"),
                ("heronry#aggregate_field", "rpm"),
                ("heronry#aggregate_window", "1"),
            ][..],
        ),
        ("pump", &[("pubsub#collection", "total")]),
    ] {
        let fields = String::from_iter(
            fields
                .iter()
                .map(|(var, value)| format!("<field var='{var}'><value>{value}</value></field>")),
        );
        let form = format!("<x xmlns='jabber:x:data' type='submit'>{fields}</x>");
        world.pubsub(
            "ann",
            "set",
            &format!("<create node='{node}'/><configure>{form}</configure>"),
        );
    }
    let device = world.client("ann/c");
    world.publish(
        device,
        Publish {
            payload: b"\xa1\x63rpm\x15"[..].into(),
            ..message("pump", "", 1)
        },
    );
    world.sleep(3);
    let items = world.pubsub("ann", "get", "<items node='total'/>");
    assert!(items.contains("sum='21'"), "{items}");
}

#[test]
fn schemas_hold_after_a_failover_a_restore_and_a_split() {
    let assert_checked = |world: &mut World, id: &str| {
        for user in USERS {
            let device = world.client(&format!("{user}/{id}"));
            assert_eq!(
                answer(world, device, message("t", BAD, 1)),
                Some(INVALID),
                "{user} {id}"
            );
        }
    };
    let (mut world, _) = checking(true);
    for shard in 0..3 {
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
    }
    world.calm();
    assert_checked(&mut world, "failover");
    assert_checked(&mut restore(&world), "restore");
    world.split(6);
    world.calm();
    assert_checked(&mut world, "split");
}

#[test]
fn a_change_needs_the_feature_level_and_the_version_that_it_was_made_of() {
    let offer = |world: &mut World, format, follows| {
        let request = PolicyRequest {
            domain: "example.org".into(),
            policy: Some(policy("#", format, true)),
            follows: Some(follows),
            ..PolicyRequest::default()
        };
        world.administer(0, Administer::Policy(request));
        world.calm();
        world.administered.pop().unwrap()
    };
    let mut world = world();
    world.set_level(levels::PAYLOAD_FORMATS - 1);
    assert_eq!(offer(&mut world, "json", 0), Administered::Unavailable);
    world.set_level(levels::PAYLOAD_FORMATS);
    let first = offer(&mut world, "json", 0);
    assert_eq!(offer(&mut world, "json", 0), first);
    assert_eq!(offer(&mut world, "cbor", 0), Administered::Unknown);
    let Administered::Policy { version, .. } = first else {
        panic!("{first:?}")
    };
    offer(&mut world, "text", version);
    let question = PolicyRequest {
        domain: "example.org".into(),
        wants_payloads: true,
        ..PolicyRequest::default()
    };
    let held = insist(&mut world, 0, &Administer::Policy(question));
    assert!(matches!(held, Administered::Policy { payloads, .. } if payloads.topics[0].format == "text"));
}
