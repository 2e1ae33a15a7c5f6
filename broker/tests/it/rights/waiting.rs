//! Messages that wait while a right changes: only those go whose reader has none when they leave. Bob owns the nodes.

use super::scene::{DONE, form};
use crate::mqtt::rules::{apply, give_role};
use crate::mqtt::{desk, lasting, message, world};
use crate::operations::restored;
use crate::world::World;
use heronry_broker::levels;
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
fn an_exclusion_outlasts_a_failover_and_a_split_and_a_restore_drops_no_message() {
    let mut world = closed();
    for shard in 0..3 {
        world.fault(Fault::Commit { shard });
    }
    world.sleep(5);
    world.split(6);
    world.get_over_split();
    let mut restored = restored::restore(&restored::rows(&world));
    assert_eq!(received(&mut world), [2, 2, 1]);
    assert_eq!(READERS.map(|user| by_mqtt(&mut restored, user).len()), [2; 3]);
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
