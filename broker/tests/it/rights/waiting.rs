//! Messages that wait while a right changes: only those go whose reader has none when they leave. Bob owns the nodes.

use super::scene::{DONE, form};
use crate::mqtt::rules::{apply, apply_row, ask, give_role, policy};
use crate::mqtt::rules_in_xmpp::creation;
use crate::mqtt::{desk, lasting, message, restore, world};
use crate::world::World;
use heronry_broker::levels;
use heronry_broker::policy::{Action, Question, RulesQuery, TopicsRow};
use heronry_broker::tables::Table;
use heronry_broker::testkit::{Fault, Stall};

const READERS: [&str; 3] = ["ann", "cy", "dan"];

/// The readers have subscribed to these open topics in both protocols. They are away, and a message of each waits.
fn with_backlog(topics: &[&str], prepare: impl FnOnce(&mut World)) -> World {
    let mut world = world();
    prepare(&mut world);
    for user in READERS {
        let client = world.client_with(&format!("{user}/c"), lasting(9000));
        world.subscribe(client, "#", crate::mqtt::options(1));
        world.leave_silently(client);
    }
    let publisher = world.client("bob/c");
    for topic in topics {
        let fields = form(&[("heronry#topic", "1"), ("pubsub#notification_type", "normal")]);
        request(
            &mut world,
            "bob",
            "set",
            &format!("<create node='{topic}'/><configure>{fields}</configure>"),
        );
        for user in READERS {
            request(
                &mut world,
                user,
                "set",
                &format!("<subscribe node='{topic}' jid='{user}@example.org'/>"),
            );
        }
        world.publish(publisher, message(topic, "news", 1));
    }
    world
}

#[track_caller]
fn request(world: &mut World, user: &str, kind: &str, request: &str) {
    let answer = world.pubsub(user, kind, request);
    assert!(answer.contains(DONE), "{request}: {answer}");
}

fn affiliation(topic: &str, user: &str, affiliation: &str) -> String {
    format!(
        "<affiliations node='{topic}'><affiliation jid='{user}@example.org' affiliation='{affiliation}'/></affiliations>"
    )
}

fn affiliate(world: &mut World, topic: &str, user: &str, to: &str) {
    request(world, "bob", "owner", &affiliation(topic, user, to));
}

fn set_model(world: &mut World, model: &str) {
    let form = form(&[("pubsub#access_model", model)]);
    request(
        world,
        "bob",
        "owner",
        &format!("<configure node='t'>{form}</configure>"),
    );
}

fn by_mqtt(world: &mut World, user: &str) -> Vec<String> {
    let client = world.client_with(&format!("{user}/c"), lasting(9000));
    world.got(client)
}

/// How many messages each reader gets, which is the same in both protocols.
#[track_caller]
fn received(world: &mut World) -> [usize; 3] {
    READERS.map(|user| {
        let count = by_mqtt(world, user).len();
        assert_eq!(
            world.stanza(user, "<presence/>").matches(">news<").count(),
            count,
            "{user}"
        );
        count
    })
}

/// Ann is a member before the node closes, and Cy after that.
fn closed() -> World {
    let mut world = with_backlog(&["t", "other"], |_| ());
    affiliate(&mut world, "t", "ann", "member");
    set_model(&mut world, "whitelist");
    affiliate(&mut world, "t", "cy", "member");
    world
}

#[test]
fn a_reader_that_keeps_or_regains_its_right_loses_nothing() {
    let mut world = closed();
    assert_eq!(received(&mut world), [2, 2, 1]);
    let reported = world
        .incidents
        .iter()
        .filter(|it| it.detail.contains("stopped admitting"));
    assert_eq!(
        Vec::from_iter(reported.map(|it| &*it.device)),
        ["dan@example.org/c", "dan@example.org/desk"]
    );

    let mut world = closed();
    set_model(&mut world, "open");
    request(&mut world, "dan", "set", "<subscribe node='t' jid='dan@example.org'/>");
    assert_eq!(world.rows_in(Table::Exclusion), 0);
    assert_eq!(by_mqtt(&mut world, "dan").len(), 2);
}

#[test]
fn a_subscriber_that_leaves_gets_what_has_waited() {
    let mut world = with_backlog(&["t"], |_| ());
    request(
        &mut world,
        "dan",
        "set",
        "<unsubscribe node='t' jid='dan@example.org'/>",
    );
    request(&mut world, "bob", "owner", "<delete node='t'/>");
    assert_eq!(received(&mut world), [1; 3]);
}

#[test]
fn a_client_that_has_unsubscribed_loses_its_backlog_with_the_right() {
    // So many clients of one account are in all shards.
    for (clients, is_by_model, is_regained) in [1, 16].into_iter().flat_map(|it| {
        [
            (it, false, false),
            (it, false, true),
            (it, true, false),
            (it, true, true),
        ]
    }) {
        let mut world = world();
        world.sets("bob", &creation("t", &[]));
        let connect = |world: &mut World, id| world.client_with(&format!("dan/{id}"), lasting(9000));
        let readers = Vec::from_iter((0..clients).map(|id| connect(&mut world, id)));
        for &reader in &readers {
            world.subscribe(reader, "t", crate::mqtt::options(1));
            world.clients[reader].is_stalled = true;
        }
        let publisher = world.client("bob/c");
        world.publish(publisher, message("t", "news", 1));
        for reader in readers {
            assert_eq!(world.got(reader), ["t news"]);
            world.stop_subscribing(reader, "t");
            world.leave_silently(reader);
        }
        for (model, to) in [("whitelist", "outcast"), ("open", "none")]
            .into_iter()
            .take(1 + usize::from(is_regained))
        {
            match is_by_model {
                true => set_model(&mut world, model),
                false => affiliate(&mut world, "t", "dan", to),
            }
        }
        for id in 0..clients {
            let reader = connect(&mut world, id);
            assert_eq!(
                world.got(reader).len(),
                usize::from(is_regained),
                "{clients} {is_by_model}"
            );
        }
    }
}

#[test]
fn an_exclusion_outlasts_a_failover_a_split_and_restores() {
    let mut world = closed();
    for shard in 0..3 {
        world.fault(Fault::Commit { shard });
    }
    world.sleep(5);
    world.split(6);
    world.get_over_split();
    let (mut once, mut amended) = (restore(&world), restore(&world));
    let mut twice = restore(&once);
    for world in [&mut world, &mut once, &mut twice] {
        assert_eq!(received(world), [2, 2, 1]);
    }
    affiliate(&mut amended, "t", "dan", "member");
    assert_eq!(received(&mut amended), [2; 3]);
}

/// Topics are private, and rules have let the readers in. A message waits, and then Cy has become a member.
fn opened_by_rules() -> World {
    let mut world = with_backlog(&[], |world| {
        world.configure(|config| config.admins = vec!["bob@example.org".into()]);
        world.configure(|config| config.topics_are_open = false);
        apply(world, "allow publish,subscribe who=* topics=#");
    });
    world.sets("bob", &creation("t", &[("heronry#topic", "1")]));
    let stored = form(&[("pubsub#notification_type", "normal")]);
    request(
        &mut world,
        "bob",
        "owner",
        &format!("<configure node='t'>{stored}</configure>"),
    );
    for user in READERS {
        world.sets(user, &format!("<subscribe node='t' jid='{user}@example.org'/>"));
    }
    let publisher = world.client("bob/c");
    world.publish(publisher, message("t", "news", 1));
    for (user, to) in [("cy", "member"), ("dan", "member"), ("dan", "none")] {
        affiliate(&mut world, "t", user, to);
    }
    world
}

#[test]
fn the_note_of_a_subscription_by_rules_stays_only_for_what_waits() {
    let mut world = opened_by_rules();
    world.stanza("ann", "<presence/>");
    world.sleep(2);
    let before = world.rows_in(Table::Exclusion);
    for user in ["ann", "dan"] {
        world.sets(user, &format!("<unsubscribe node='t' jid='{user}@example.org'/>"));
    }
    assert_eq!(world.rows_in(Table::Exclusion), before - 1);
    apply(&mut world, "");
    assert!(!world.stanza("dan", "<presence/>").contains("news"));
}

#[test]
fn what_only_rules_have_allowed_goes_with_the_last_rule() {
    for (has_rules, is_restored) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut world = opened_by_rules();
        if is_restored {
            world = restore(&world);
            world.configure(|config| config.topics_are_open = false);
        }
        if !has_rules {
            apply(&mut world, "");
            affiliate(&mut world, "t", "ann", "member");
            let items = world.pubsub("dan", "get", "<items node='t'/>");
            assert!(items.contains("closed-node"), "{items}");
        }
        assert_eq!(received(&mut world), [1, 1, usize::from(has_rules)], "{is_restored}");
    }
}

fn keep_nothing(world: &mut World, rules: &str) {
    let mut policy = policy(rules);
    policy.topics.push(TopicsRow {
        filter: "t".into(),
        keep: Some(0),
        expire_after_seconds: None,
    });
    apply_row(world, policy);
}

/// As [`opened_by_rules`], but `t` needs no node, and nothing waits.
fn without_a_node() -> World {
    with_backlog(&[], |world| {
        world.configure(|config| config.topics_are_open = false);
        keep_nothing(world, "allow publish,subscribe who=* topics=#");
    })
}

#[test]
fn a_shared_message_is_handed_on_only_while_rules_open_its_topic() {
    for (has_rules, first, next, count) in [
        (true, "ann", "dan", 1),
        (false, "ann", "dan", 0),
        (false, "bob", "dan", 0),
        (false, "bob", "bob", 1),
    ] {
        let mut world = without_a_node();
        let (away, publisher) = (
            world.client_with(&format!("{first}/first"), lasting(9000)),
            world.client("bob/c"),
        );
        world.subscribe(away, "$share/g/t", crate::mqtt::options(1));
        world.leave_silently(away);
        world.publish(publisher, message("t", "news", 1));
        let other = world.subscriber(&format!("{next}/next"), "$share/g/t", 1);
        if !has_rules {
            apply(&mut world, "");
        }
        (0..3).for_each(|_| world.sleep(1));
        assert_eq!(world.got(other).len(), count, "{first} {next}");
    }
}

#[test]
fn without_rules_a_topic_without_a_node_is_its_publishers_again() {
    let mut world = without_a_node();
    for user in ["ann", "cy", "cy"] {
        let publisher = world.client(&format!("{user}/other"));
        world.publish(publisher, message("t", user, 1));
    }
    assert_eq!(world.rows_in(Table::PubsubNode), 0);
    apply(&mut world, "");
    assert_eq!(READERS.map(|user| by_mqtt(&mut world, user).len()), [1, 2, 0]);
}

#[test]
fn an_explanation_knows_that_a_topic_without_a_node_is_private() {
    let is_private = |world: &mut World| {
        let question = Question {
            subject: "dan@example.org".into(),
            action: Action::Subscribe.into(),
            target: "t".into(),
            ..Question::default()
        };
        let answers = (0..3).map(|shard| ask(world, shard, RulesQuery::Explain(question.clone())).unwrap());
        answers
            .filter_map(|it| it.explanation)
            .any(|it| !it.permits && it.denial.contains("only its own messages"))
    };
    let mut world = without_a_node();
    assert!(!is_private(&mut world));
    keep_nothing(&mut world, "");
    assert!(is_private(&mut world));
}

#[test]
fn a_queued_retained_value_goes_with_the_rules_or_the_office_that_gave_it() {
    for (is_by_rules, is_kept) in [(true, true), (true, false), (false, true), (false, false)] {
        let give = |world: &mut World, has_right: bool| match is_by_rules {
            true => apply(
                world,
                if has_right {
                    "allow publish,subscribe who=* topics=#"
                } else {
                    ""
                },
            ),
            false => {
                world.configure(|config| config.admins = Vec::from_iter(has_right.then(|| "dan@example.org".into())));
            }
        };
        let mut world = world();
        world.configure(|config| config.topics_are_open = false);
        let publisher = world.client("bob/c");
        world.publish(publisher, crate::mqtt::retained("t", "news"));
        give(&mut world, true);
        let reader = world.client_with("dan/c", lasting(9000));
        world.clients[reader].is_stalled = true;
        world.subscribe(reader, "#", crate::mqtt::options(1));
        world.leave_silently(reader);
        give(&mut world, is_kept);
        assert_eq!(by_mqtt(&mut world, "dan").len(), usize::from(is_kept), "{is_by_rules}");
    }
}

#[test]
fn a_fetch_of_stored_messages_leaves_them_out_too() {
    let fetch = "<iq type='get' id='f'><offline xmlns='http://jabber.org/protocol/offline'><fetch/></offline></iq>";
    let mut world = closed();
    assert_eq!(
        READERS.map(|user| world.stanza(user, fetch).matches(">news<").count()),
        [2, 2, 1]
    );
}

#[test]
fn the_answer_waits_for_the_shard_of_the_reader() {
    let probe = world();
    let [owners, readers] = ["bob", "dan"].map(|user| probe.shard_of(&desk(user).bare()));
    assert_ne!(owners, readers);
    let topic = probe.topic_of_each_shard()[owners].clone();
    let mut world = with_backlog(&[&topic], |_| ());
    world.stall(Stall::Shard(readers));
    assert_eq!(world.pubsub("bob", "owner", &affiliation(&topic, "dan", "outcast")), "");
    world.go_on();
    assert!(world.stanzas_of("bob").contains(DONE));
    assert_eq!(received(&mut world), [1, 1, 0]);
}

#[test]
fn a_repeated_affiliation_is_no_success_while_the_shard_of_the_reader_lacks_the_first() {
    let probe = world();
    let [owners, readers] = ["bob", "dan"].map(|user| probe.shard_of(&desk(user).bare()));
    let topic = probe.topic_of_each_shard()[owners].clone();
    let outcast = affiliation(&topic, "dan", "outcast");
    // Whether an attempt succeeds, and whether it gets an error.
    let attempt = |world: &mut World, fails: bool| {
        let mut heard = world.pubsub("bob", "owner", &outcast);
        if fails {
            world.fault(Fault::Leader {
                shard: owners,
                keep_messages: true,
                keep_batches: true,
            });
        }
        (0..28).for_each(|_| world.sleep(1));
        heard += &world.stanzas_of("bob");
        [DONE, "<recipient-unavailable"].map(|it| heard.contains(it))
    };
    for fails in [[false, false], [true, false], [false, true]] {
        let mut world = with_backlog(&[&topic], |_| ());
        world.stall(Stall::Shard(readers));
        assert_eq!(fails.map(|it| attempt(&mut world, it)), [[false, true]; 2], "{fails:?}");
        world.go_on();
        assert_eq!(attempt(&mut world, false), [true, false]);
    }
}

#[test]
fn a_revocation_that_waits_for_a_silent_shard_holds_up_no_other_entity() {
    let probe = world();
    let [owners, readers] = ["bob", "dan"].map(|user| probe.shard_of(&desk(user).bare()));
    let topic = probe.topic_of_each_shard()[owners].clone();
    let mut world = with_backlog(&[&topic], |_| ());
    world.stall(Stall::Shard(readers));
    assert_eq!(world.pubsub("bob", "owner", &affiliation(&topic, "dan", "outcast")), "");
    let roster = "<iq type='set' id='r'><query xmlns='jabber:iq:roster'><item jid='eve@example.org'/></query></iq>";
    assert!(world.stanza("bob", roster).contains(DONE));
}

#[test]
fn the_oldest_exclusions_make_room() {
    // Room for those of one topic.
    let limit = |world: &mut World| world.configure(|config| config.limits.pubsub.exclusions_bytes_max = 300);
    let mut world = with_backlog(&["a", "b"], limit);
    affiliate(&mut world, "a", "dan", "outcast");
    affiliate(&mut world, "b", "dan", "outcast");
    assert_eq!(world.rows_in(Table::Exclusion), 2);
    assert_eq!(by_mqtt(&mut world, "dan"), ["a news"]);
}

#[test]
fn an_older_cluster_has_no_exclusions() {
    let mut world = with_backlog(&["t"], |world| world.set_level(levels::EXCLUSIONS - 1));
    affiliate(&mut world, "t", "dan", "outcast");
    assert_eq!(world.rows_in(Table::Exclusion), 0);
    assert_eq!(received(&mut world), [1; 3]);
}

#[test]
fn a_stored_message_goes_only_if_no_role_of_its_sender_could_allow_it() {
    for (rules, arrives) in [
        ("allow message who=role:staff to=dan", true),
        ("allow message who=role:staff to=cy", false),
        ("allow message who=* to=*\ndeny message who=role:guest to=dan", true),
        ("allow message who=* to=*\ndeny message who=bob to=dan", false),
        (
            "allow message who=role:staff,role:guest to=*\ndeny message who=role:guest to=dan",
            true,
        ),
        ("allow message who=* to=${attribute.peer}", true),
    ] {
        let mut world = world();
        give_role(&mut world, "bob", "staff");
        for content in ["<body>news</body>", "<received xmlns='urn:xmpp:receipts' id='1'/>"] {
            world.stanza(
                "bob",
                &format!("<message type='chat' to='dan@example.org'>{content}</message>"),
            );
        }
        apply(&mut world, rules);
        let heard = world.stanza("dan", "<presence/>");
        assert_eq!(heard.contains("news"), arrives, "{rules}");
        assert!(heard.contains("<received "), "{rules}");
    }
}

#[test]
fn a_new_leader_obeys_the_exclusions_that_it_has_not_read_yet() {
    let topics = Vec::from_iter((0..60).map(|number| format!("t{number}")));
    let mut world = with_backlog(&Vec::from_iter(topics.iter().map(String::as_str)), |_| ());
    topics
        .iter()
        .for_each(|topic| affiliate(&mut world, topic, "dan", "outcast"));
    let shard = world.shard_of(&desk("dan").bare());
    world.calm();
    world.fault(Fault::Leader {
        shard,
        keep_messages: true,
        keep_batches: true,
    });
    world.drain();
    assert!(
        world
            .each_shard()
            .any(heronry_broker::testkit::probe::has_unread_exclusions)
    );
    affiliate(&mut world, "t7", "dan", "none");
    assert_eq!(received(&mut world), [60, 60, 1]);
    world.sleep(1);
    assert!(
        !world
            .each_shard()
            .any(heronry_broker::testkit::probe::has_unread_exclusions)
    );
}
