//! The messages that a sink brings in from another broker.

use super::*;
use crate::mqtt::rules::insist;
use crate::mqtt::world;
use heronry_broker::browse::{Bridged, Browse, Browsed, Browsing, Publish};
use heronry_broker::link::mqtt::Message;
use heronry_broker::link::streams::WhenFull;
use heronry_broker::shard::Inspect;

fn bring(world: &mut World, payloads: &[&str]) -> Browsed {
    let topic = format!("pubsub.{DOMAIN}/t");
    let publish = |payload: &&str| Publish {
        topic: topic.clone(),
        message: Message {
            topic: "t".to_owned(),
            payload: payload.as_bytes().to_vec().into(),
            qos: 1,
            ..Message::default()
        },
    };
    let what = Some(Browse::Bridged(Bridged {
        sink: "site".to_owned(),
        publishes: payloads.iter().map(publish).collect(),
    }));
    let shard = world.shard_config().shard_of(&topic).0.into();
    match insist(world, shard, &Administer::Inspect(Inspect::Browse(Browsing { what }))) {
        Administered::Findings(found) => found.browsed.unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn bridged_messages_are_published_in_order_under_the_name_of_their_sink() {
    let mut world = world();
    world.put_stream(stream("s", "#"));
    let subscriber = world.subscriber("bob/live", "t", 1);
    assert_eq!(bring(&mut world, &["1", "2", "3"]).outcomes, [""; 3]);
    assert_eq!(world.recorded("s"), ["t 1", "t 2", "t 3"]);
    assert_eq!(world.got(subscriber), ["t 1", "t 2", "t 3"]);
    assert_eq!(world.records("s")[0].publisher, "example.org/operator/site");
}

#[test]
fn a_full_stream_makes_bridged_messages_wait() {
    let mut world = world();
    world.put_stream(Stream {
        max_bytes: 100_000,
        when_full: WhenFull::Refuse.into(),
        ..stream("s", "#")
    });
    let (payload, mut taken) = ("x".repeat(4000), 0);
    let refusal = (0..20).find_map(|_| {
        world.pass(std::time::Duration::from_secs(1));
        let found = bring(&mut world, &[&*payload; 4]);
        assert!(found.outcomes.iter().all(String::is_empty));
        taken += found.outcomes.len();
        found.refusal
    });
    assert_eq!(refusal.as_deref(), Some("a stream that records this topic is full"));
    assert_eq!(world.records("s").len(), taken);
}
