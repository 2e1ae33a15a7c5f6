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
