//! A domain's policy: how shards get and keep it, and what `keep` does in both protocols.

use super::*;
use crate::operations::restored;
use heronry_broker::policy::{PolicyRequest, PolicyRow, TopicsRow};
use heronry_broker::shard::{Administer, Administered, Creators};
use heronry_broker::testkit::Fault;

/// The policies of these tests are `FILTER keeps NUMBER`, or a comment.
const KEEP_NOTHING: &str = "t/# keeps 0";

/// The tables in which a topic leaves something behind.
const OF_TOPICS: [Table; 5] = [
    Table::PubsubNode,
    Table::PubsubState,
    Table::PubsubItem,
    Table::PubsubAffiliation,
    Table::MqttRetained,
];

impl World {
    /// Applies a policy as the Admin service does.
    pub(super) fn apply_policy(&mut self, text: &str) {
        let mut version = 0;
        for shard in 0..self.disks().count() {
            version = self.offer_policy(shard, text, version);
        }
    }

    pub(super) fn offer_policy(&mut self, shard: usize, text: &str, version: u64) -> u64 {
        let entry = text.split_once(" keeps ").map(|(filter, keep)| TopicsRow {
            filter: filter.into(),
            keep: keep.parse().ok(),
            expire_after_seconds: None,
        });
        let row = PolicyRow::new(text, Vec::from_iter(entry));
        self.ask_about_policy(shard, Some(PolicyRow { version, ..row })).0
    }

    fn ask_about_policy(&mut self, shard: usize, policy: Option<PolicyRow>) -> (u64, String) {
        let request = PolicyRequest {
            domain: "example.org".to_owned(),
            policy,
            wants_text: true,
            ..PolicyRequest::default()
        };
        self.administered.clear();
        self.administer(shard, Administer::Policy(request));
        assert!(self.until(8, |world| !world.administered.is_empty()));
        match self.administered.remove(0) {
            Administered::Policy { version, text, .. } => (version, text),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn assert_policy(&mut self, text: &str) {
        for shard in 0..self.disks().count() {
            assert_eq!(self.ask_about_policy(shard, None).1, text, "shard {shard}");
        }
    }

    fn rows_of_topics(&mut self) -> usize {
        self.sleep(5);
        OF_TOPICS.iter().map(|table| self.rows_in(*table)).sum()
    }

    fn history(&mut self, node: &str) -> usize {
        let answer = self.pubsub("ann", "get", &format!("<items node='{node}'/>"));
        assert!(answer.contains("type='result'"), "{answer}");
        answer.matches("<item ").count()
    }

    fn configure_node(&mut self, node: &str, fields: &[(&str, &str)]) {
        let field = |(var, value): &(&str, &str)| format!("<field var='pubsub#{var}'><value>{value}</value></field>");
        let fields = String::from_iter(fields.iter().map(field));
        let request =
            format!("<configure node='{node}'><x xmlns='jabber:x:data' type='submit'>{fields}</x></configure>");
        let answer = self.pubsub("ann", "owner", &request);
        assert!(answer.contains("type='result'"), "{answer}");
    }
}

fn world_that_keeps_nothing() -> World {
    let mut world = world();
    world.apply_policy(KEEP_NOTHING);
    world
}

#[test]
fn of_concurrent_policies_all_shards_end_with_the_later_and_a_repeat_changes_nothing() {
    let mut world = world();
    let (earlier, later) = (world.offer_policy(0, "# 1", 0), world.offer_policy(0, "# 2", 0));
    for shard in 1..world.disks().count() {
        let mut offers = [("# 1", earlier), ("# 2", later)];
        offers.rotate_left(shard % 2);
        for (text, version) in offers {
            assert!(world.offer_policy(shard, text, version) >= version);
        }
    }
    world.assert_policy("# 2");
    assert_eq!(world.offer_policy(0, "# 2", 0), later);
}

#[test]
fn a_policy_outlives_leaders() {
    let mut world = world_that_keeps_nothing();
    for shard in 0..world.disks().count() {
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
        world.sleep(10);
    }
    world.assert_policy(KEEP_NOTHING);
    let client = world.subscriber("ann/c", "#", 1);
    world.publish(client, message("t", "1", 1));
    assert_eq!(world.got(client), ["t 1"]);
    assert_eq!(world.rows_of_topics(), 0);
}

#[test]
fn a_restore_brings_the_latest_policy_to_all_shards() {
    let mut world = world_that_keeps_nothing();
    world.offer_policy(0, "# in one shard", 0);
    let mut world = restored::restore(&restored::rows(&world));
    world.assert_policy("# in one shard");
    assert_eq!(world.rows_in(Table::Policy), world.disks().count());
}

#[test]
fn a_restore_replaces_the_newer_policy_of_a_cluster_that_was_set_up() {
    let backup = restored::rows(&world_that_keeps_nothing());
    let mut set_up = World::of(Topology::Apart, 1, Vec::new());
    set_up.sleep(1000);
    set_up.apply_policy("# of the new cluster");
    restored::restore_into(set_up, &backup).assert_policy(KEEP_NOTHING);
}

#[test]
fn a_restore_shares_the_roles_that_only_the_policy_of_the_new_cluster_names() {
    let mut world = world();
    super::rules::give_role(&mut world, "ann", "backend");
    let mut set_up = World::of(Topology::Apart, 1, Vec::new());
    super::standing::stand(&mut set_up, vec![super::standing::for_backends()]);
    let restored = restored::restore_into(set_up, &restored::rows(&world));
    assert_eq!(world.rows_in(Table::ThingAccessCopy), 0);
    super::standing::share(&mut world, "backend");
    let copies = world.rows_in(Table::ThingAccessCopy);
    assert!(copies > 0);
    assert_eq!(restored.rows_in(Table::ThingAccessCopy), copies);
}

#[test]
fn without_history_messages_of_every_qos_and_protocol_arrive_and_leave_no_row() {
    let mut world = world_that_keeps_nothing();
    let (publisher, subscriber) = (world.client("ann/c"), world.subscriber("bob/c", "t/#", 2));
    for qos in [0, 1, 2, 0, 1, 2] {
        world.publish(publisher, message("t/1", "m", qos));
        assert_eq!(world.got(subscriber), ["t/1 m"], "QoS {qos}");
    }
    world.publish(publisher, retained("t/2", ""));
    let items = "<item><payload xmlns='urn:heronry:payload:0'>p</payload></item><item><a xmlns='b'/></item>";
    let answer = world.pubsub("cy", "set", &format!("<publish node='t/1'>{items}</publish>"));
    assert!(answer.contains("type='result'"), "{answer}");
    assert_eq!(world.got(subscriber), ["t/2 ", "t/1 p", "t/1 <a xmlns='b'/>"]);
    assert!(
        world
            .pubsub("cy", "get", "<items node='t/1'/>")
            .contains("item-not-found")
    );
    assert_eq!(world.rows_of_topics(), 0);
    world.publish(publisher, message("other", "m", 1));
    assert_eq!(world.history("other"), 1);
}

#[test]
fn without_history_a_will_arrives_and_leaves_no_row() {
    let mut world = world();
    world.apply_policy("# keeps 0");
    let subscriber = world.subscriber("bob/c", "will", 1);
    let client = world.client_with("ann/c", with_will(Connect::default(), 0));
    world.leave_silently(client);
    assert_eq!(world.rows_of_topics(), 0);
    assert_eq!(world.got(subscriber), ["will gone"]);
}

#[test]
fn without_history_the_retained_value_is_the_latest_one() {
    let mut world = world_that_keeps_nothing();
    let client = world.client("ann/c");
    world.publish(client, retained("t", "kept"));
    (0..3).for_each(|qos| world.publish(client, message("t", "passing", qos)));
    for request in ["<items node='t'/>", "<items node='t' max_items='1'/>"] {
        let answer = world.pubsub("bob", "get", request);
        assert!(answer.contains(">kept<") && !answer.contains("passing"), "{answer}");
    }
    world.pubsub(
        "cy",
        "set",
        "<publish node='t/2'><item id='current'><a xmlns='b'/></item></publish>",
    );
    assert_eq!(world.rows_in(Table::PubsubItem), 0);
    for (filter, value) in [("t", "t kept"), ("t/2", "t/2 <a xmlns='b'/>")] {
        world.subscribe(client, filter, options(1));
        assert_eq!(world.got(client), [value]);
    }
}

#[test]
fn without_history_a_node_ends_with_its_retained_value() {
    let mut world = world_that_keeps_nothing();
    let (publisher, subscriber) = (world.client("ann/c"), world.subscriber("bob/c", "t", 1));
    for qos in [Some(0), Some(1), Some(2), None] {
        let value = |payload| Publish {
            retain: true,
            ..message("t", payload, qos.unwrap_or(1))
        };
        world.publish(publisher, value("kept"));
        world.publish(publisher, message("t", "passing", 1));
        assert_eq!(world.got(subscriber), ["t kept", "t passing"]);
        assert_eq!(world.rows_in(Table::PubsubNode), 1);
        if qos.is_some() {
            world.publish(publisher, value(""));
            assert_eq!(world.got(subscriber), ["t "]);
        } else {
            world.pubsub("cy", "set", "<retract node='t'><item id='current'/></retract>");
        }
        assert_eq!(world.rows_of_topics(), 0, "QoS {qos:?}");
    }
}

#[test]
fn a_topic_that_only_had_history_ends_with_it() {
    let mut world = world();
    let client = world.subscriber("ann/c", "t", 1);
    world.publish(client, message("t", "1", 1));
    world.apply_policy(KEEP_NOTHING);
    world.publish(client, message("t", "2", 1));
    assert_eq!(world.got(client), ["t 1", "t 2"]);
    assert_eq!(world.rows_of_topics(), 0);
}

#[test]
fn without_history_messages_arrive_once_and_in_order_while_leaders_fail() {
    for seed in 0..40 {
        let (mut world, qos) = (world_of(Topology::Apart, seed), 1 + (seed % 2) as u8);
        world.drain();
        world.apply_policy(KEEP_NOTHING);
        let clients =
            [("bob/c", "t/+"), ("dan/c", "$share/g/t/#")].map(|(name, filter)| world.subscriber(name, filter, qos));
        let sent = faults::publish_through(&mut world, seed, qos, (12, 0), faults::leader_fails);
        for client in clients {
            assert_eq!(world.got(client), sent, "seed {seed}");
        }
        assert_eq!(world.rows_of_topics(), 0, "seed {seed}");
    }
}

#[test]
fn without_history_xmpp_subscribers_get_every_message() {
    let mut world = world_that_keeps_nothing();
    let client = world.client("ann/c");
    world.publish(client, message("t", "before", 1));
    world.pubsub("ann", "set", "<create node='t'/>");
    world.pubsub("bob", "set", "<subscribe node='t' jid='bob@example.org/desk'/>");
    for qos in 0..3 {
        world.publish(client, message("t", "live", qos));
        assert_eq!(world.stanzas_of("bob").matches(">live<").count(), 1, "QoS {qos}");
    }
    assert_eq!(world.history("t"), 0);
}

#[test]
fn a_topic_without_a_node_has_the_rights_of_a_new_one() {
    let mut world = world_that_keeps_nothing();
    world.configure(|config| config.topics_are_open = false);
    let clients = ["ann/c", "bob/c"].map(|name| world.subscriber(name, "t/#", 2));
    for qos in 0..3 {
        for (publisher, other) in [(0, 1), (1, 0), (1, 0)] {
            world.publish(clients[publisher], message("t/closed", "m", qos));
            assert_eq!(world.got(clients[publisher]), ["t/closed m"]);
            assert_eq!(world.got(clients[other]), NOTHING);
        }
    }
    world.configure(|config| {
        (config.topics_are_open, config.pubsub_creators) = (true, Creators::Admins);
        config.admins = vec!["ann@example.org".into()];
    });
    for (client, is_refused) in [(1, true), (0, false), (1, true)] {
        world.publish(clients[client], message("t/new", "m", 1));
        assert_eq!(world.reason(clients[client]).is_error(), is_refused);
    }
    assert_eq!(world.got(clients[1]), ["t/new m"]);
    assert_eq!(world.rows_of_topics(), 0);
}

#[test]
fn an_administrators_message_to_a_closed_topic_without_a_node_does_not_reach_its_last_publisher() {
    let mut world = world_that_keeps_nothing();
    world.configure(|config| (config.topics_are_open, config.admins) = (false, vec!["ann@example.org".into()]));
    let [admin, other] = ["ann/c", "bob/c"].map(|name| world.subscriber(name, "t/#", 1));
    for qos in 0..2 {
        world.publish(other, message("t/closed", "bob", qos));
        world.publish(admin, message("t/closed", "ann", qos));
        assert_eq!(world.got(other), ["t/closed bob"]);
    }
}

#[test]
fn an_existing_topic_follows_each_policy_from_its_next_publish_on() {
    let mut world = world();
    let client = world.subscriber("ann/c", "t", 1);
    world.pubsub("ann", "set", "<create node='t'/>");
    (0..100).for_each(|_| world.publish(client, message("t", "m", 1)));
    for (keep, qos, history) in [(3, 1, 3), (0, 0, 0), (0, 1, 0), (200, 1, 1), (0, 2, 0), (2, 0, 1)] {
        world.apply_policy(&format!("t keeps {keep}"));
        world.publish(client, message("t", "m", qos));
        world.sleep(5);
        assert_eq!(world.history("t"), history, "keep = {keep}");
        assert_eq!(world.rows_in(Table::PubsubItem), history, "keep = {keep}");
    }
}

#[test]
fn a_topic_gets_a_node_once_its_policy_is_gone() {
    let mut world = world_that_keeps_nothing();
    let client = world.subscriber("ann/c", "t", 1);
    (0..2).for_each(|_| world.publish(client, message("t", "m", 1)));
    world.apply_policy("# none");
    world.publish(client, message("t", "m", 1));
    assert_eq!(world.history("t"), 1);
}

#[test]
fn an_owner_chooses_the_history_but_not_by_sending_back_what_the_policy_says() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, message("t/default", "m", 1));
    world.configure_node("t/default", &[("max_items", "100")]);
    world.apply_policy(KEEP_NOTHING);
    world.publish(client, message("t/default", "m", 1));
    assert_eq!(world.history("t/default"), 2);
    world.pubsub("ann", "set", "<create node='t'/>");
    let info = "<iq type='get' id='1' to='pubsub.example.org'><query xmlns='http://jabber.org/protocol/disco#info' node='t'/></iq>";
    let metadata = world.stanza("ann", info);
    let (_, shown) = metadata.split_once("pubsub#max_items").unwrap();
    assert!(shown.split("</field>").next().unwrap().contains("<value>0<"), "{shown}");
    for (max_items, history) in [("0", 0), ("2", 2)] {
        world.configure_node("t", &[("title", "ours"), ("max_items", max_items)]);
        (0..3).for_each(|_| world.publish(client, message("t", "m", 1)));
        assert_eq!(world.history("t"), history);
    }
}
