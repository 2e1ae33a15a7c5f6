//! Topics do not use the broker up: they make room, expire, count towards a quota, and outlive their accounts.

use super::*;
use crate::operations::restored;
use crate::xmpp::rooms::fault;
use heronry_broker::link::ShardId;
use heronry_broker::policy::{PolicyRequest, PolicyRow, TopicsRow};
use heronry_broker::pubsub::address::NodeAddress;
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::rows::{node_key, state_without_usage};
use heronry_broker::testkit::{Fault, Seed};

const PAYLOAD: &str = "<item><payload xmlns='urn:heronry:payload:0'>x</payload></item>";

fn world_with_bound(nodes: u64) -> World {
    let mut world = world();
    world.configure(|config| config.limits.pubsub.nodes_per_shard_max = nodes);
    world
}

fn form(var: &str, value: &str) -> String {
    format!("<x xmlns='jabber:x:data' type='submit'><field var='{var}'><value>{value}</value></field></x>")
}

fn policy(keep: Option<u32>, expire_after: &str) -> Administer {
    let expire_after_seconds = heronry_units::duration::parse(expire_after).map(|time| time.as_secs());
    let entry = TopicsRow {
        filter: "t/#".into(),
        keep,
        expire_after_seconds,
    };
    Administer::Policy(PolicyRequest {
        domain: "example.org".into(),
        policy: Some(PolicyRow::new(&format!("{entry:?}"), vec![entry])),
        ..PolicyRequest::default()
    })
}

impl World {
    /// Names of topics of one shard.
    fn neighbours(&self, count: usize) -> Vec<String> {
        let is_here = |name: &String| self.shard_config().shard_of(&format!("pubsub.example.org/{name}")) == ShardId(0);
        let names = (0..).map(|number| format!("t/{number}"));
        names.filter(is_here).take(count).collect()
    }

    fn has_topic(&self, topic: &str) -> bool {
        let key = node_key(&NodeAddress::of_entity(&format!("pubsub.example.org/{topic}")).unwrap());
        self.disks().any(|disk| disk.keys().any(|stored| *stored == key))
    }

    /// The positions of the topics that exist.
    fn existing(&self, topics: &[String]) -> Vec<usize> {
        (0..topics.len()).filter(|at| self.has_topic(&topics[*at])).collect()
    }

    /// Publishes with QoS 1, and returns the answer.
    fn use_topic(&mut self, client: usize, topic: &str) -> Reason {
        self.publish(client, message(topic, "x", 1));
        self.reason(client)
    }

    #[track_caller]
    fn succeed(&mut self, user: &str, kind: &str, request: &str) {
        let answer = self.pubsub(user, kind, request);
        assert!(answer.contains("type='result'"), "{answer}");
    }

    /// The number of publishes that a client was told have succeeded.
    fn successes(&self, client: usize) -> usize {
        let is_success = |answer: &&Packet| matches!(answer, Packet::PubAck(ack) if !ack.reason.is_error());
        self.clients[client].answers.iter().filter(is_success).count()
    }

    fn replace_leaders(&mut self) {
        for shard in 0..3 {
            self.fault(Fault::Leader {
                shard,
                keep_messages: true,
                keep_batches: true,
            });
        }
        self.calm();
    }

    fn expire_topics_after(&mut self, after: &str) {
        (0..3).for_each(|shard| self.administer(shard, policy(None, after)));
        self.calm();
    }

    fn remove_account(&mut self, user: &str) {
        let account = desk(user).bare();
        self.administer(self.shard_of(&account), Administer::Delete(account));
        self.calm();
        assert_eq!(self.administered.pop(), Some(Administered::Done));
    }
}

#[test]
fn topics_with_only_qos_0_go_first_and_then_the_longest_unused() {
    let mut world = world_with_bound(4);
    let (t, client) = (world.neighbours(8), world.client("ann/c"));
    world.use_topic(client, &t[0]);
    world.succeed("bob", "set", &format!("<publish node='{}'>{PAYLOAD}</publish>", t[1]));
    for at in [2, 3, 2] {
        world.publish(client, message(&t[at], "x", 0));
    }
    world.use_topic(client, &t[0]);
    for (new, left) in [
        (4, [0, 1, 2, 4]),
        (5, [0, 1, 4, 5]),
        (6, [0, 4, 5, 6]),
        (7, [4, 5, 6, 7]),
    ] {
        assert_eq!(world.use_topic(client, &t[new]), Reason::SUCCESS);
        assert_eq!(world.existing(&t), left);
    }
}

#[test]
fn a_topic_makes_room_only_while_nobody_needs_it() {
    let affiliation =
        |to| format!("<affiliations node='T'><affiliation jid='bob@example.org' affiliation='{to}'/></affiliations>");
    let retain =
        "<publish node='T'><item><payload xmlns='urn:heronry:payload:0' retain='true'>x</payload></item></publish>";
    for (kind, need, undo) in [
        (
            "set",
            retain.to_owned(),
            Some("<retract node='T'><item id='current'/></retract>".to_owned()),
        ),
        (
            "set",
            "<subscribe node='T' jid='ann@example.org'/>".to_owned(),
            Some("<unsubscribe node='T' jid='ann@example.org'/>".to_owned()),
        ),
        ("owner", affiliation("member"), Some(affiliation("none"))),
        (
            "owner",
            format!("<configure node='T'>{}</configure>", form("pubsub#title", "Mine")),
            None,
        ),
    ] {
        let mut world = world_with_bound(1);
        let (t, client) = (world.neighbours(2), world.client("ann/c"));
        let named = |request: &str| request.replace("'T'", &format!("'{}'", t[0]));
        world.use_topic(client, &t[0]);
        world.succeed("ann", kind, &named(&need));
        assert_eq!(world.use_topic(client, &t[1]), Reason::QUOTA_EXCEEDED, "{need}");
        let Some(undo) = undo else { continue };
        world.succeed("ann", kind, &named(&undo));
        world.succeed("bob", "set", &format!("<create node='{}'/>", t[1]));
        assert_eq!(world.existing(&t), [1], "{need}");
    }
}

#[test]
fn created_and_private_topics_make_no_room() {
    let mut world = world_with_bound(2);
    let (t, client) = (world.neighbours(3), world.client("ann/c"));
    let configure = form("heronry#topic", "1");
    world.succeed(
        "ann",
        "set",
        &format!("<create node='{}'/><configure>{configure}</configure>", t[0]),
    );
    world.configure(|config| config.topics_are_open = false);
    let reasons = Vec::from_iter(t.iter().map(|topic| world.use_topic(client, topic)));
    assert_eq!(reasons, [Reason::SUCCESS, Reason::SUCCESS, Reason::QUOTA_EXCEEDED]);
}

#[test]
fn a_topic_whose_retained_value_has_expired_makes_room() {
    let mut world = world_with_bound(1);
    let (t, client) = (world.neighbours(2), world.client("ann/c"));
    let properties = [Property::MessageExpiry(60)].into_iter().collect();
    world.publish(
        client,
        Publish {
            properties,
            ..retained(&t[0], "x")
        },
    );
    assert_eq!(world.use_topic(client, &t[1]), Reason::QUOTA_EXCEEDED);
    world.sleep(90_000);
    assert_eq!(world.use_topic(client, &t[1]), Reason::SUCCESS);
    assert_eq!(world.rows_in(Table::MqttRetained), 0);
}

#[test]
fn many_topics_in_use_outlast_one_that_is_not() {
    let mut world = world_with_bound(200);
    let (t, client) = (world.neighbours(206), world.client("ann/c"));
    for topic in t[..200].iter().chain(&t[..190]) {
        world.use_topic(client, topic);
    }
    for topic in &t[200..] {
        assert_eq!(world.use_topic(client, topic), Reason::SUCCESS);
    }
    assert_eq!(world.existing(&t), Vec::from_iter((0..190).chain(196..206)));
}

#[test]
fn no_pipelined_publish_is_refused_and_no_row_stays_while_leaders_fail() {
    for seed in 0..12 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        world.configure(|config| config.limits.pubsub.nodes_per_shard_max = 3);
        let client = world.client("ann/c");
        for number in 0..300 {
            world.send_publish(client, message(&format!("t/{number}"), "x", 1));
        }
        for _ in 0..5 {
            world.run(draw.below(300));
            world.fault(fault(&mut draw));
        }
        world.calm();
        assert_eq!(world.successes(client), 300, "seed {seed}");
        for table in [
            Table::PubsubNode,
            Table::PubsubState,
            Table::PubsubItem,
            Table::PubsubItemOrder,
            Table::PubsubAffiliation,
            Table::PubsubNodeOfEntity,
            Table::PubsubNodeOfShard,
            Table::PubsubSpare,
        ] {
            assert_eq!(world.rows_in(table), 9, "seed {seed}: {table:?}");
        }
    }
}

#[test]
fn a_publish_to_a_known_topic_moves_no_entry_and_qos_0_writes_nothing() {
    let mut world = world();
    let client = world.client("ann/c");
    world.expire_topics_after("1h");
    world.use_topic(client, "t/1");
    let indexes = |world: &World| {
        let mut rows = restored::rows(world);
        [Table::PubsubSpare, Table::PubsubDeadline].map(|table| rows.remove(&(table as u8)).unwrap())
    };
    let before = indexes(&world);
    world.sleep(600);
    world.use_topic(client, "t/1");
    assert_eq!(indexes(&world), before);
    world.sleep(300);
    world.calm();
    let before = restored::rows(&world);
    world.publish(client, message("t/1", "x", 0));
    world.calm();
    assert_eq!(restored::rows(&world), before);
}

#[test]
fn restored_topics_make_room_also_those_of_a_former_version() {
    for is_former in [false, true] {
        let mut world = world();
        let (t, client) = (world.neighbours(8), world.client("ann/c"));
        let configure = form("heronry#topic", "1");
        world.succeed(
            "ann",
            "set",
            &format!("<create node='{}'/><configure>{configure}</configure>", t[0]),
        );
        world.publish(client, retained(&t[1], "x"));
        for at in [0, 2, 3, 4, 3] {
            world.use_topic(client, &t[at]);
        }
        let title = form("pubsub#title", "Mine");
        world.succeed(
            "ann",
            "owner",
            &format!("<configure node='{}'>{title}</configure>", t[2]),
        );

        let mut backup = restored::rows(&world);
        for row in backup.get_mut(&(Table::PubsubState as u8)).unwrap().values_mut() {
            if is_former {
                *row = state_without_usage(row.clone());
            }
        }
        let mut world = restored::restore(&backup);
        world.configure(|config| config.limits.pubsub.nodes_per_shard_max = 5);
        let client = world.client("ann/c");
        for (new, left) in [(5, [0, 1, 2, 3, 5]), (6, [0, 1, 2, 5, 6]), (7, [0, 1, 2, 6, 7])] {
            world.use_topic(client, &t[new]);
            assert_eq!(world.existing(&t), left, "{is_former}");
        }
    }
}

#[test]
fn values_expire_and_a_node_stays_that_somebody_needs() {
    let mut world = world();
    let client = world.client("ann/c");
    let topics = ["t/dead", "t/watched", "t/alive", "other"].map(str::to_owned);
    for topic in &topics {
        world.publish(client, retained(topic, "x"));
    }
    world.succeed("bob", "set", "<subscribe node='t/watched' jid='bob@example.org/desk'/>");
    world.expire_topics_after("80s");
    world.sleep(70);
    world.replace_leaders();
    assert_eq!(world.rows_in(Table::MqttRetained), 4);
    world.use_topic(client, "t/alive");
    world.sleep(20);
    world.calm();
    assert_eq!(world.existing(&topics), [1, 2, 3]);
    assert_eq!(
        [Table::MqttRetained, Table::PubsubItem].map(|table| world.rows_in(table)),
        [2, 3]
    );
    assert!(world.stanzas_of("bob").contains("<purge"));

    world.use_topic(client, "t/watched");
    assert!(world.stanzas_of("bob").contains("<payload"));
    world.sleep(91);
    world.calm();
    assert_eq!(world.existing(&topics), [1, 3]);
    assert_eq!(
        [Table::PubsubItem, Table::PubsubDeadline].map(|table| world.rows_in(table)),
        [1, 0]
    );
}

#[test]
fn qos_0_keeps_a_topic_from_expiring_while_leaders_change() {
    let mut world = world();
    let client = world.client("ann/c");
    world.publish(client, retained("t/1", "x"));
    world.publish(client, message("t/1", "x", 0));
    world.expire_topics_after("80s");
    for pause in [5, 70, 1, 70, 70, 70] {
        world.sleep(pause);
        world.publish(client, message("t/1", "x", 0));
        world.sleep(0);
        world.replace_leaders();
        assert_eq!(world.rows_in(Table::MqttRetained), 1);
    }
    world.sleep(90);
    assert!(!world.has_topic("t/1"));
}

#[test]
fn messages_that_are_not_kept_keep_a_retained_value_from_expiring() {
    let mut world = world();
    let client = world.client("ann/c");
    (0..3).for_each(|shard| world.administer(shard, policy(Some(0), "80s")));
    world.drain();
    world.publish(client, retained("t/1", "x"));
    for qos in [1, 2, 0, 1] {
        world.sleep(70);
        world.publish(client, message("t/1", "x", qos));
        world.calm();
        world.replace_leaders();
        assert_eq!(world.rows_in(Table::MqttRetained), 1, "QoS {qos}");
    }
    world.sleep(90);
    assert!(!world.has_topic("t/1"));
}

#[test]
fn a_policy_reaches_all_topics_although_its_review_is_interrupted() {
    let mut world = world();
    let client = world.client("ann/c");
    for topic in world.neighbours(300) {
        world.publish(client, message(&topic, "x", 0));
    }
    world.sleep(200_000);
    world.administer(0, policy(None, "1h"));
    world.sleep(0);
    assert!((1..300).contains(&world.rows_in(Table::PubsubNode)));
    world.replace_leaders();
    assert_eq!(
        (world.rows_in(Table::PubsubNode), world.rows_in(Table::PubsubReview)),
        (0, 1)
    );
}

#[test]
fn a_quota_is_exact_for_a_burst_in_all_shards_and_protocols() {
    let mut world = world();
    world.configure(|config| config.limits.pubsub.topics_per_account_max = 10);
    let [ann, bob] = ["ann/c", "bob/c"].map(|name| world.client(name));
    let topics = Vec::from_iter((0..40).map(|number| format!("t/{number}")));
    for topic in &topics {
        world.send_publish(ann, message(topic, "x", 1));
    }
    world.drain();
    assert_eq!((world.successes(ann), world.rows_in(Table::PubsubNode)), (10, 10));
    assert_eq!(world.use_topic(ann, "more"), Reason::QUOTA_EXCEEDED);
    let refusal = world.pubsub("ann", "set", "<create node='more'/>");
    assert!(refusal.contains("resource-constraint") && refusal.contains("limits.pubsub.topics_per_account_max"));

    assert_eq!(world.use_topic(bob, "bob's"), Reason::SUCCESS);
    assert_eq!(world.use_topic(ann, "bob's"), Reason::SUCCESS);
    let own = &topics[world.existing(&topics)[0]];
    world.succeed("ann", "owner", &format!("<delete node='{own}'/>"));
    world.succeed("ann", "set", &format!("<publish node='more'>{PAYLOAD}</publish>"));
    assert_eq!(world.use_topic(ann, own), Reason::QUOTA_EXCEEDED);

    world.remove_account("ann");
    assert_eq!(world.rows_in(Table::PubsubCreated), 1);
}

#[test]
fn a_quota_counts_older_and_restored_topics_once_whatever_fails() {
    for seed in 0..20 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        let mut client = world.client("ann/c");
        for number in 0..12 {
            if number == 6 {
                world.calm();
                world.configure(|config| config.limits.pubsub.topics_per_account_max = 15);
            }
            world.send_publish(client, message(&format!("t/{number}"), "x", 1));
            world.run(draw.below(40));
            world.fault(fault(&mut draw));
        }
        world.calm();
        if seed % 4 == 0 {
            world = restored::restore(&restored::rows(&world));
            world.configure(|config| config.limits.pubsub.topics_per_account_max = 15);
            client = world.client("ann/c");
        }
        world.sleep(11);
        for number in 12..20 {
            world.use_topic(client, &format!("t/{number}"));
        }
        assert_eq!(world.rows_in(Table::PubsubNode), 15, "seed {seed}");
    }
}

#[test]
fn an_open_topic_outlives_its_creator_and_has_no_owner() {
    let mut world = world_with_bound(3);
    let (t, [ann, bob]) = (world.neighbours(5), ["ann/c", "bob/c"].map(|name| world.client(name)));
    for at in [0, 1, 2] {
        world.use_topic(ann, &t[at]);
    }
    world.publish(bob, retained(&t[0], "night"));
    let close = form("pubsub#access_model", "whitelist");
    world.succeed(
        "ann",
        "owner",
        &format!("<configure node='{}'>{close}</configure>", t[2]),
    );
    world.remove_account("ann");
    assert_eq!(world.existing(&t), [0, 1]);
    assert_eq!(
        [Table::PubsubAffiliation, Table::PubsubNodeOfEntity].map(|table| world.rows_in(table)),
        [0, 0]
    );
    world.subscribe(bob, &t[0], options(0));
    assert_eq!(world.got(bob), [format!("{} night", t[0])]);

    for at in [3, 4] {
        world.publish(bob, retained(&t[at], "x"));
    }
    assert_eq!(world.existing(&t), [0, 3, 4]);
    let delete = format!("<delete node='{}'/>", t[0]);
    assert!(world.pubsub("cy", "owner", &delete).contains("forbidden"));
    world.configure(|config| config.admins.push("cy@example.org".into()));
    world.succeed(
        "cy",
        "owner",
        &format!(
            "<configure node='{}'>{}</configure>",
            t[0],
            form("pubsub#title", "Mode")
        ),
    );
    world.succeed("cy", "owner", &delete);
    assert_eq!(world.existing(&t), [3, 4]);
}

#[test]
fn a_topic_that_only_administrators_could_make_again_is_not_evicted() {
    let mut world = world();
    world.configure(|config| {
        (config.pubsub_creators, config.admins) =
            (heronry_broker::shard::Creators::Admins, vec!["ann@example.org".into()]);
        config.limits.pubsub.nodes_per_shard_max = 1;
    });
    let (admin, device) = (world.client("ann/c"), world.client("bob/c"));
    (0..20).for_each(|number| world.publish(admin, message(&format!("t/{number}"), "x", 1)));
    world.publish(device, message("t/0", "x", 1));
    assert_eq!(world.reason(device), Reason::SUCCESS);
}
