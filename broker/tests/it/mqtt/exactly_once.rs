//! A message with QoS 2 that has been acknowledged is published, whatever has changed at its topic since.

use super::*;

fn configure(world: &mut World, fields: &[(&str, &str)]) {
    let fields = fields
        .iter()
        .map(|(var, value)| format!("<field var='pubsub#{var}'><value>{value}</value></field>"));
    let form = format!(
        "<x xmlns='jabber:x:data' type='submit'>{}</x>",
        String::from_iter(fields)
    );
    let answer = world.pubsub("ann", "owner", &format!("<configure node='t'>{form}</configure>"));
    assert!(answer.contains("type='result'"), "{answer}");
}

fn acknowledged(world: &World, client: usize) -> usize {
    let answers = world.clients[client].answers.iter();
    answers
        .filter(|answer| matches!(answer, Packet::PubRec(ack) if !ack.reason.is_error()))
        .count()
}

#[test]
fn new_topics_pass_the_limit_of_a_shard_rather_than_being_dropped() {
    let mut world = world();
    world.configure(|config| config.limits.pubsub.nodes_per_shard_max = 2);
    // Open topics would make room.
    world.configure(|config| config.topics_are_open = false);
    let (subscriber, publisher) = (world.subscriber("ann/sub", "#", 2), world.client("ann/c"));
    (0..60).for_each(|number| world.send_publish(publisher, message(&format!("t/{number}"), "x", 2)));
    let got = world.got(subscriber).len();
    assert!(got > 6, "only {got} were under way together");
    assert_eq!(got, acknowledged(&world, publisher));
    world.publish(publisher, message("more", "x", 2));
    assert_eq!(world.reason(publisher), Reason::QUOTA_EXCEEDED);

    let dying = world.client_with("ann/dying", with_will(Connect::default(), 0));
    world.leave_silently(dying);
    assert_eq!(world.got(subscriber), ["will gone"]);
}

#[test]
fn a_full_node_takes_what_it_has_acknowledged() {
    let mut world = world();
    let (subscriber, publisher) = (world.subscriber("bob/c", "t", 2), world.client("ann/c"));
    world.publish(publisher, message("t", "first", 1));
    configure(&mut world, &[("max_items", "2"), ("publish_node_full", "reject")]);
    (0..20).for_each(|_| world.send_publish(publisher, message("t", "x", 2)));
    let got = world.got(subscriber).len() - 1;
    assert!(got > 1, "only {got} were under way together");
    assert_eq!(got, acknowledged(&world, publisher));
}

#[test]
fn a_change_of_the_topic_does_not_drop_what_is_under_way() {
    for change in [
        ("publish_model", "publishers"),
        ("max_payload_size", "10"),
        ("type", "urn:example:other"),
    ] {
        let mut world = world();
        let (subscriber, owner) = (world.subscriber("ann/sub", "t", 2), world.client("ann/c"));
        world.publish(owner, message("t", "first", 1));
        let topic = world.shard_config().shard_of("pubsub.example.org/t");
        let shard_of = |user: &str| world.shard_of(&desk(user).bare());
        let user = USERS
            .into_iter()
            .find(|user| ![usize::from(topic.0), shard_of("ann")].contains(&shard_of(user)))
            .unwrap();
        let (shard, publisher) = (shard_of(user), world.client(&format!("{user}/c")));
        world.send_publish(publisher, message("t", "under way", 2));
        assert!(world.until(0, |world| world.rows_in(Table::MqttReceived) > 0));
        world.stall(Stall::Shard(shard));
        configure(&mut world, &[change]);
        world.go_on();
        assert_eq!(world.got(subscriber), ["t first", "t under way"], "{change:?}");
        world.publish(publisher, message("t", "refused", 2));
        assert_eq!((acknowledged(&world, publisher), world.got(subscriber).len()), (1, 0));
    }
}

#[test]
fn a_restored_session_with_qos_2_is_announced_as_new_until_its_client_answers() {
    use crate::operations::restored;
    for qos in [1, 2] {
        let mut original = world_of(Topology::Apart, 1);
        original.subscriber("bob/c", "t", qos);
        let empty = World::of_shards(Topology::Apart, 1, Vec::new(), 3);
        let mut world = restored::restore_into(empty, &restored::rows(&original));
        let (client, publisher) = (world.client_with("bob/c", lasting(1000)), world.client("ann/p"));
        assert!(matches!(&world.clients[client].answers[0], Packet::ConnAck(it) if it.session_present == (qos == 1)));
        // That CONNACK may have been lost.
        world.leave_silently(client);
        assert_eq!(world.reconnect(client), qos == 1);
        world.publish(publisher, message("t", "new", qos));
        assert_eq!(world.got(client), ["t new"]);
        world.leave_silently(client);
        assert!(world.reconnect(client));
    }
}
