//! Devices as operators find them, and the incidents that shards report of them.

use super::rules::ruled;
use super::*;
use heronry_broker::devices::Search;
use heronry_broker::shard::{Administer, Inspect};

impl World {
    /// The addresses that a search for a part of a name finds.
    fn search(&mut self, part: &str, is_online: Option<bool>) -> Vec<String> {
        self.addresses_of(&Search {
            part: part.to_owned(),
            is_online,
            ..Search::default()
        })
    }

    /// What shards have reported since the last call, as `device cause topic`.
    fn reported(&mut self) -> Vec<String> {
        self.drain();
        let incidents = self.incidents.drain(..);
        let lines = incidents.map(|it| format!("{} {} {}", it.device, it.cause.name(), it.topic));
        lines
            .map(|line| line.replace("@example.org", "").trim().to_owned())
            .collect()
    }

    /// What shards, and then edges, have reported since the last call, as `device cause topic: detail`.
    pub(super) fn reported_in_detail(&mut self) -> Vec<String> {
        self.drain();
        let mut incidents = std::mem::take(&mut self.incidents);
        incidents.append(&mut self.edge_incidents);
        let lines = incidents.into_iter().map(|it| {
            let head = [&*it.device, it.cause.name(), &*it.topic].join(" ");
            format!("{}: {}", head.trim(), it.detail).replace("@example.org", "")
        });
        lines.collect()
    }
}

#[test]
fn a_search_finds_sessions_of_fleets_and_accounts_that_have_none() {
    let mut world = world_of(Topology::Apart, 1);
    let fleet = Vec::from_iter((10..34).map(|id| world.client_with(&format!("bob/Pump-{id}"), lasting(1000))));
    world.leave_silently(fleet[23]);
    assert_eq!(world.search("bob", None).len(), 24);
    assert_eq!(
        world.search("pump-3", Some(true)),
        ["bob/Pump-30", "bob/Pump-31", "bob/Pump-32"]
    );
    assert_eq!(
        world.search("", Some(false)),
        ["ann", "bob/Pump-33", "cy", "dan", "eve", "fay"]
    );
}

#[test]
fn an_xmpp_device_is_found_with_its_subscriptions() {
    let mut world = world();
    assert_eq!(
        world.search("ESK", Some(true)),
        USERS.map(|user| format!("{user}/desk"))
    );
    for node in ["owned", "read"] {
        world.pubsub("ann", "set", &format!("<create node='{node}'/>"));
    }
    world.pubsub("ann", "set", "<subscribe node='read' jid='ann@example.org/desk'/>");
    let question = Inspect::Subscriptions("ann@example.org".to_owned());
    let found = (0..3).flat_map(|shard| world.findings(shard, question.clone()).subscriptions);
    assert_eq!(
        Vec::from_iter(found.map(|it| format!("{} {}", it.client, it.filter))),
        ["ann@example.org/desk read"]
    );
}

#[test]
fn rules_report_whom_they_refuse_and_a_delivered_message_reports_nothing() {
    let mut world = ruled("allow publish,subscribe who=ann topics=#\nallow subscribe who=bob topics=open");
    let (ann, bob) = (world.client("ann/a"), world.subscriber("bob/b", "#", 1));
    world.publish(ann, message("open", "x", 1));
    assert_eq!((world.got(bob).len(), world.reported().len()), (1, 0));

    world.publish(ann, message("secret", "x", 1));
    world.publish(bob, message("open", "x", 0));
    world.subscribe(bob, "secret/+", options(0));
    let mut reported = world.reported();
    reported.dedup();
    assert_eq!(
        reported,
        [
            "bob/b denied-delivery secret",
            "bob/b denied-publish open",
            "bob/b denied-subscribe secret/+"
        ]
    );
}

#[test]
fn a_shard_reports_losses_and_the_ends_that_it_causes() {
    let mut world = world_of(Topology::Apart, 1);
    world.configure(|config| config.limits.mqtt.queue_bytes_max = 500);
    let (ann, _) = (world.client("ann/a"), world.subscriber("bob/b", "t", 1));
    let bob = world.client_with("bob/b", lasting(1000));
    assert_eq!(world.reported(), ["bob/b taken-over"]);

    world.leave_silently(bob);
    (0..2).for_each(|_| world.publish(ann, message("t", &"x".repeat(600), 1)));
    assert_eq!(world.reported(), ["bob/b queue-full"]);

    let account = desk("ann").bare();
    world.answer_to(world.shard_of(&account), Administer::Disable(account));
    assert_eq!(world.reported(), ["ann/a disabled"]);
}

#[test]
fn what_an_account_does_not_get_is_reported_to_both_ends() {
    let mut world = world();
    let block = "<block xmlns='urn:xmpp:blocking'><item jid='ann@example.org'/></block>";
    world.stanza("cy", &format!("<iq type='set' id='b'>{block}</iq>"));
    let request = |to: &str| {
        (
            format!("<iq type='get' id='1' to='{to}'><wake xmlns='urn:x'/></iq>"),
            "request `wake`",
        )
    };
    let headline = |to: &str| {
        (
            format!("<message type='headline' to='{to}'><body>x</body></message>"),
            "message",
        )
    };
    let not_stored = "the address has no available session, and a message of this type is not stored";
    let blocked = "the recipient blocks the account";
    for (is_request, to, cause, why) in [
        (
            true,
            "bob@example.org/desk",
            "denied-request",
            "no rule allows `request`, and the sender is no approved contact",
        ),
        (
            true,
            "bob@example.org/gone",
            "no-recipient",
            "the resource is not connected",
        ),
        (
            true,
            "bob@example.org",
            "no-recipient",
            "a request for a device needs the resource in its address",
        ),
        (true, "cy@example.org/desk", "blocked", blocked),
        (false, "cy@example.org", "blocked", blocked),
        (false, "bob@example.org", "no-recipient", not_stored),
        (false, "bob@example.org/gone", "no-recipient", not_stored),
    ] {
        let (stanza, what) = if is_request { request(to) } else { headline(to) };
        world.reported_in_detail();
        world.stanza("ann", &stanza);
        let to = to.replace("@example.org", "");
        assert_eq!(
            world.reported_in_detail(),
            [
                format!("{to} {cause}: {what} from ann: {why}"),
                format!("ann/desk {cause}: {what} to {to}: {why}")
            ]
        );
    }
    // Nothing is kept under a name that no account has.
    world.stanza("ann", &request("nobody@example.org/x").0);
    assert_eq!(
        world.reported_in_detail(),
        ["ann/desk no-recipient: request `wake` to nobody/x: there is no such account"]
    );
    world.stanza("ann", "<presence type='subscribe' to='nobody@example.org'/>");
    assert_eq!(
        world.reported_in_detail(),
        ["ann no-recipient: presence to nobody: there is no such account"]
    );
    for harmless in [
        "<presence to='cy@example.org'/>",
        "<message type='chat' to='bob@example.org'><composing xmlns='http://jabber.org/protocol/chatstates'/></message>",
        "<message type='chat' to='bob@example.org'><body>stored</body></message>",
        "<iq type='get' id='1' to='bob@example.org'><vCard xmlns='vcard-temp'/></iq>",
    ] {
        world.stanza("ann", harmless);
        assert_eq!(world.reported_in_detail(), [""; 0], "{harmless}");
    }
}

#[test]
fn a_refusal_names_its_topic_and_the_offending_size() {
    let mut world = world();
    world.configure(|config| config.limits.mqtt.payload_bytes_max = 10);
    let ann = world.client("ann/a");
    let small = Connect {
        properties: [Property::MaximumPacketSize(100)].into_iter().collect(),
        ..Connect::default()
    };
    let (bob, long) = (world.client_with("bob/b", small), "t".repeat(100));
    world.subscribe(bob, "#", options(1));
    world.reported_in_detail();
    let nowhere = "$xmpp/to/eve@nowhere.example";
    for (publish, expected) in [
        (
            message("t", "eleven byte", 0),
            "ann/a too-large t: 11 bytes, but a payload has at most 10 bytes".to_owned(),
        ),
        (
            message(nowhere, "x", 0),
            format!("ann/a error {nowhere}: reason code 0x90"),
        ),
        (message(nowhere, "x", 1), format!("error {nowhere}: reason code 0x90")),
        (
            message(&long, "x", 1),
            format!("too-large {long}: 108 bytes, but the client's Maximum Packet Size is 100"),
        ),
    ] {
        world.publish(ann, publish);
        let reported = world.reported_in_detail();
        assert!(
            reported.len() == 1 && reported[0].starts_with(&expected),
            "{reported:?}, not {expected}"
        );
    }

    world.pubsub("cy", "set", "<create node='own'/>");
    world.reported_in_detail();
    world.pubsub(
        "dan",
        "set",
        "<publish node='own'><item><a xmlns='b'/></item></publish>",
    );
    let reported = world.reported_in_detail();
    assert!(
        reported
            .iter()
            .any(|it| it.starts_with("dan/desk error own: forbidden")),
        "{reported:?}"
    );
}

#[test]
fn the_oldest_unacknowledged_message_is_known_until_it_is_acknowledged() {
    let mut world = world();
    let (ann, bob) = (world.client("ann/a"), world.subscriber("bob/b", "t", 1));
    let oldest_after_a_publish = |world: &mut World| {
        world.publish(ann, message("t", "x", 1));
        world.drain();
        let (shard, question) = (
            world.shard_of(&desk("bob").bare()),
            Inspect::Client("bob@example.org/b".to_owned()),
        );
        world.findings(shard, question).oldest_unconfirmed
    };
    assert_eq!(oldest_after_a_publish(&mut world), None);
    world.clients[bob].is_stalled = true;
    let first = oldest_after_a_publish(&mut world);
    assert!(first.is_some());
    assert_eq!(oldest_after_a_publish(&mut world), first);
}

#[test]
fn a_missing_node_is_an_incident_of_a_subscriber_but_not_of_a_reader() {
    let mut world = world();
    world.reported_in_detail();
    world.pubsub("ann", "get", "<items node='none'/>");
    assert_eq!(world.reported_in_detail(), [""; 0]);
    world.pubsub("ann", "set", "<subscribe node='none' jid='ann@example.org'/>");
    assert_eq!(world.reported_in_detail(), ["ann/desk error none: item-not-found"]);
}

#[test]
fn a_lost_queue_names_what_has_ended_its_session() {
    for (expiry, expected) in [
        (2, "session-expired: its Session Expiry Interval: 2 s"),
        (1000, "session-expired: limits.mqtt.session_expiry_max: 5 s"),
        (4, "session-ended: a clean start,"),
    ] {
        let mut world = world();
        world.configure(|config| config.limits.mqtt.session_expiry_max = 5);
        let (ann, bob) = (world.client("ann/a"), world.client_with("bob/b", lasting(expiry)));
        world.subscribe(bob, "t", options(1));
        world.leave_silently(bob);
        world.publish(ann, message("t", "x", 1));
        if expected.contains("clean start") {
            world.client_with(
                "bob/b",
                Connect {
                    clean_start: true,
                    ..Connect::default()
                },
            );
        }
        world.sleep(10);
        let reported = world.reported_in_detail();
        assert!(reported.iter().any(|it| it.contains(expected)), "{reported:?}");
    }
}
