//! Leases: a publish does not ask its topic, and yet every change of the topic holds from its answer on.

use super::faults::take_steps;
use super::*;
use heronry_broker::levels;
use heronry_broker::testkit::{Fault, Seed};

/// Ann's client, which has published to a topic of another shard. The reader's account is in the third.
struct Lent {
    world: World,
    publisher: usize,
    holder: usize,
    lender: usize,
    topic: String,
    reader: &'static str,
}

impl Lent {
    fn new(seed: u64, keeps: bool) -> Self {
        let mut world = world_of(Topology::Apart, seed);
        conversation::play(&desks(), &mut world).unwrap();
        if !keeps {
            world.apply_policy("# keeps 0");
        }
        let holder = world.shard_of(&desk("ann").bare());
        let (lender, third) = ((holder + 1) % 3, (holder + 2) % 3);
        let reader = USERS.into_iter().find(|it| world.shard_of(&desk(it).bare()) == third);
        let (topic, publisher) = (world.topic_of_each_shard()[lender].clone(), world.client("ann/c"));
        let mut lent = Self {
            world,
            publisher,
            holder,
            lender,
            topic,
            reader: reader.unwrap(),
        };
        lent.borrow();
        lent
    }

    /// The first message may create the node.
    fn borrow(&mut self) {
        (0..2).for_each(|_| self.publish("early", 0));
    }

    fn publish(&mut self, payload: &str, qos: u8) {
        self.world.publish(self.publisher, message(&self.topic, payload, qos));
    }

    fn line(&self, payload: &str) -> Vec<String> {
        vec![format!("{} {payload}", self.topic)]
    }

    fn subscriber(&mut self, id: &str, filter: &str) -> usize {
        self.world.subscriber(&format!("{}/{id}", self.reader), filter, 2)
    }

    /// A client of the reader whose SUBSCRIBE is on its way.
    fn subscribing(&mut self, filter: &str) -> usize {
        let client = self.world.client(&format!("{}/late", self.reader));
        self.world.clients[client].answers.clear();
        let options = SubscriptionOptions {
            retain_handling: heronry_mqtt::RetainHandling::Never,
            ..options(1)
        };
        self.world.send_subscribe(client, filter, options, &[]);
        client
    }

    fn is_answered(&self, client: usize) -> bool {
        !self.world.clients[client].answers.is_empty()
    }

    fn pass_quarters(&mut self, quarters: usize) {
        for _ in 0..quarters {
            self.world.pass(Duration::from_millis(250));
            self.world.drain();
        }
    }

    fn replace_lender(&mut self) {
        self.world.fault(Fault::Commit { shard: self.lender });
    }
}

#[test]
fn a_message_reaches_every_kind_of_subscriber_without_its_topic_until_the_lease_runs_out() {
    for (keeps, qos) in [(true, 0), (false, 0), (false, 1), (false, 2)] {
        let mut lent = Lent::new(1, keeps);
        let filters = [lent.topic.clone(), "#".to_owned(), "$share/g/#".to_owned()];
        let readers = [0, 1, 2].map(|id| lent.subscriber(&id.to_string(), &filters[id]));
        lent.borrow();
        readers.iter().for_each(|it| drop(lent.world.got(*it)));
        lent.world.stall(Stall::Shard(lent.lender));
        lent.publish("lent", qos);
        assert_eq!(
            readers.map(|it| lent.world.got(it)),
            [(); 3].map(|()| lent.line("lent"))
        );
        assert_eq!(lent.world.clients[lent.publisher].unanswered, []);
        lent.pass_quarters(12);
        lent.publish("asked", qos);
        assert_eq!(lent.world.got(readers[1]), NOTHING);
        lent.world.go_on();
        assert_eq!(lent.world.got(readers[1]), lent.line("asked"));
    }
}

#[test]
fn leases_are_renewed_while_they_are_used_and_cost_nothing_afterwards() {
    let mut lent = Lent::new(1, false);
    let reader = lent.subscriber("r", "#");
    let idle_steps = |lent: &mut Lent| {
        lent.pass_quarters(20);
        let before = lent.world.steps();
        lent.pass_quarters(40);
        lent.world.steps() - before
    };
    let before = idle_steps(&mut lent);
    lent.borrow();
    lent.world.got(reader);
    for _ in 0..10 {
        lent.world.stall(Stall::Shard(lent.lender));
        lent.publish("x", 0);
        assert_eq!(lent.world.got(reader), lent.line("x"));
        lent.world.go_on();
        lent.pass_quarters(4);
    }
    assert!(idle_steps(&mut lent) <= before);
}

#[test]
fn a_suback_waits_for_the_holder_of_a_lease_and_no_longer_than_that_counts() {
    for (is_inherited, is_silent) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut lent = Lent::new(1, false);
        lent.world.stall(Stall::Shard(lent.holder));
        if is_inherited {
            lent.replace_lender();
        }
        let client = lent.subscribing(&lent.topic.clone());
        lent.pass_quarters(8);
        assert!(!lent.is_answered(client));
        if is_silent {
            lent.pass_quarters(6);
        } else {
            lent.world.go_on();
            lent.world.drain();
        }
        assert!(lent.is_answered(client));
        lent.world.send_publish(lent.publisher, message(&lent.topic, "x", 1));
        lent.world.go_on();
        assert_eq!(lent.world.got(client), lent.line("x"));
    }
}

#[test]
fn a_suback_that_waits_for_a_holder_holds_up_no_commit_and_no_next_leader_hurries_it() {
    for (is_inherited, is_shared) in [(false, false), (true, false), (true, true)] {
        let mut lent = Lent::new(1, false);
        let user = USERS
            .into_iter()
            .find(|it| lent.world.shard_of(&desk(it).bare()) == lent.lender);
        lent.world.stall(Stall::Shard(lent.holder));
        if is_inherited {
            lent.replace_lender();
        }
        let client = lent.subscribing(&format!("{}{}", if is_shared { "$share/g/" } else { "" }, lent.topic));
        for round in 0..2 {
            lent.pass_quarters(2);
            let bystander = lent
                .world
                .client_with(&format!("{}/{round}", user.unwrap()), lasting(100));
            assert_eq!(lent.world.reason(bystander), Reason::SUCCESS);
            assert!(!lent.is_answered(client));
            lent.replace_lender();
        }
        lent.world.go_on();
        lent.world.drain();
        assert!(lent.is_answered(client));
        lent.publish("x", 1);
        assert_eq!(lent.world.got(client), lent.line("x"));
    }
}

#[test]
fn held_batches_take_only_so_many_records_with_qos_0() {
    let mut lent = Lent::new(1, false);
    let other = lent.world.topic_of_each_shard()[3 - lent.holder - lent.lender].clone();
    lent.world.put_stream(crate::streams::stream("s", &other));
    let user = USERS
        .into_iter()
        .find(|it| lent.world.shard_of(&desk(it).bare()) == lent.lender);
    let flood = lent.world.client(&format!("{}/flood", user.unwrap()));
    lent.world.stall(Stall::Shard(lent.holder));
    let setter = lent.world.client(&format!("{}/setter", lent.reader));
    lent.world.publish(
        setter,
        Publish {
            retain: true,
            ..message(&lent.topic, "x", 0)
        },
    );
    (0..400).for_each(|_| lent.world.publish(flood, message(&other, &"x".repeat(1 << 16), 0)));
    lent.world.go_on();
    lent.world.drain();
    assert_eq!(lent.world.rows_in(Table::StreamRecord), 256);
}

#[test]
fn a_new_leader_of_the_holder_ends_the_wait() {
    let mut lent = Lent::new(1, false);
    lent.world.stall(Stall::Shard(lent.holder));
    let client = lent.subscribing(&lent.topic.clone());
    lent.world.drain();
    assert!(!lent.is_answered(client));
    lent.world.fault(Fault::Commit { shard: lent.holder });
    lent.world.go_on();
    lent.world.drain();
    assert!(lent.is_answered(client));
}

#[test]
fn a_message_after_a_suback_arrives_in_any_order_of_events() {
    for seed in 0..120 {
        let (mut lent, mut draw) = (Lent::new(seed, seed % 2 == 0), Seed::new(seed));
        let filters = [lent.topic.clone(), format!("$share/g/{}", lent.topic), "#".to_owned()];
        let client = lent.subscribing(&filters[draw.below(3)]);
        for step in 0.. {
            if lent.is_answered(client) {
                break;
            }
            assert!(step < 10_000, "seed {seed}");
            match draw.below(40) {
                0 if step < 60 => lent.replace_lender(),
                1..6 if step < 60 => lent
                    .world
                    .send_publish(lent.publisher, message(&lent.topic, "early", 0)),
                _ => take_steps(&mut lent.world, &mut draw, 2),
            }
        }
        lent.publish("x", u8::from(seed % 2 == 1));
        assert_eq!(lent.world.got(client).pop(), lent.line("x").pop(), "seed {seed}");
    }
}

#[test]
fn a_right_that_a_node_takes_away_is_gone_with_the_answer() {
    let request = |topic: &str, user: &str| {
        format!(
            "<iq type='set' id='1' to='pubsub.example.org'><pubsub xmlns='http://jabber.org/protocol/pubsub#owner'>\
             <affiliations node='{topic}'><affiliation jid='{user}@example.org' affiliation='outcast'/></affiliations>\
             </pubsub></iq>"
        )
    };
    let mut lent = Lent::new(1, true);
    let (reader, own) = (lent.subscriber("r", "#"), lent.world.subscriber("ann/r", "#", 0));
    let stranger = lent.world.client(&format!("{}/p", lent.reader));
    let stranger_shard = lent.world.shard_of(&desk(lent.reader).bare());
    lent.borrow();
    lent.world.publish(stranger, message(&lent.topic, "early", 0));
    assert_eq!([reader, own].map(|it| lent.world.got(it).len()), [3, 3]);

    lent.world.stall(Stall::Shard(stranger_shard));
    assert_eq!(lent.world.stanza("ann", &request(&lent.topic, lent.reader)), "");
    lent.world.go_on();
    assert!(lent.world.stanzas_of("ann").contains("type='result'"));
    for _ in 0..2 {
        lent.world.publish(stranger, message(&lent.topic, "refused", 0));
        lent.publish("private", 0);
        assert_eq!(
            [reader, own].map(|it| lent.world.got(it)),
            [vec![], lent.line("private")]
        );
    }
}

#[test]
fn a_policy_that_only_the_topics_shard_has_yet_ends_the_lease() {
    let mut lent = Lent::new(1, false);
    lent.world.offer_policy(lent.lender, "# keeps 5", 0);
    lent.publish("kept", 1);
    assert_eq!(lent.world.rows_in(Table::PubsubItem), 1);
}

#[test]
fn a_read_sees_the_last_message_under_a_lease() {
    let mut lent = Lent::new(1, true);
    lent.publish("latest", 0);
    let items = lent
        .world
        .pubsub("ann", "get", &format!("<items node='{}' max_items='1'/>", lent.topic));
    assert!(items.contains("latest"), "{items}");
}

#[test]
fn no_retained_value_follows_a_newer_message() {
    for seed in 0..150 {
        let (mut lent, mut draw) = (Lent::new(seed, seed % 2 == 0), Seed::new(seed));
        let client = lent.world.client(&format!("{}/late", lent.reader));
        let subscribes_at = draw.below(8);
        for number in 0..12 {
            if number == subscribes_at {
                lent.world.send_subscribe(client, "#", options(0), &[]);
            }
            let publish = Publish {
                retain: draw.below(4) == 0,
                ..message(&lent.topic, &format!("{number:02}"), 0)
            };
            lent.world.send_publish(lent.publisher, publish);
            take_steps(&mut lent.world, &mut draw, 15);
        }
        let got = lent.world.got(client);
        assert!(got.is_sorted(), "seed {seed}: {got:?}");
    }
}

#[test]
fn a_topic_is_asked_below_the_feature_level_and_beyond_the_memory_for_leases() {
    for is_old in [true, false] {
        let mut lent = Lent::new(1, false);
        match is_old {
            true => lent.world.set_level(levels::TOPIC_LEASES - 1),
            false => lent.world.configure(|config| config.limits.mqtt.topic_cache_bytes = 0),
        }
        lent.world.replace_all_leaders();
        let reader = lent.subscriber("r", "#");
        lent.borrow();
        assert_eq!(lent.world.got(reader).len(), 2);
        lent.world.stall(Stall::Shard(lent.lender));
        lent.publish("x", 0);
        assert_eq!(lent.world.got(reader), NOTHING);
        lent.world.go_on();
        assert_eq!(lent.world.got(reader), lent.line("x"));
    }
}

impl Lent {
    /// Ann's clients subscribe below her name until her shard has the leases of that pattern. The topic is one below it.
    fn borrow_pattern(&mut self, subscriptions: usize) {
        self.topic = self.command_topic();
        for number in 0..subscriptions {
            self.world.subscriber(&format!("ann/{number}"), "cmd/ann/in/#", 0);
            self.pass_quarters(1);
        }
    }

    fn command_topic(&self) -> String {
        let shard_of = |topic: &str| {
            self.world
                .shard_config()
                .shard_of(&format!("pubsub.example.org/{topic}"))
        };
        let mut topics = (0..99).map(|number| format!("cmd/ann/in/{number}"));
        topics.find(|it| usize::from(shard_of(it).0) == self.lender).unwrap()
    }

    fn value(&self, payload: &str) -> Publish {
        Publish {
            retain: true,
            ..message(&self.topic, payload, 1)
        }
    }

    fn ann_subscribes(&mut self, id: &str) -> usize {
        let client = self.world.client(&format!("ann/{id}"));
        self.world.clients[client].answers.clear();
        self.world.send_subscribe(client, "cmd/ann/in/#", options(1), &[]);
        client
    }
}

#[test]
fn a_subscription_does_not_ask_a_shard_without_values_until_the_lease_runs_out() {
    let mut lent = Lent::new(1, false);
    lent.borrow_pattern(3);
    lent.world.stall(Stall::Shard(lent.lender));
    let early = lent.ann_subscribes("early");
    lent.world.drain();
    assert!(lent.is_answered(early));
    lent.pass_quarters(12);
    let late = lent.ann_subscribes("late");
    lent.world.drain();
    assert!(!lent.is_answered(late));
}

#[test]
fn a_value_behind_many_others_is_found_before_a_lease_is_granted() {
    let mut lent = Lent::new(1, false);
    let others = (0..600).map(|number| format!("cmd/{number}/status"));
    for topic in others.chain([lent.command_topic()]) {
        lent.topic = topic;
        lent.world.publish(lent.publisher, lent.value("old"));
    }
    lent.borrow_pattern(1);
    for number in 0..4 {
        let client = lent.ann_subscribes(&format!("late{number}"));
        lent.pass_quarters(1);
        assert_eq!(lent.world.got(client).len(), 1);
    }
}

#[test]
fn a_subscription_under_the_lease_of_its_pattern_misses_no_value_in_any_order_of_events() {
    for seed in 0..120 {
        let (mut lent, mut draw) = (Lent::new(seed, seed % 2 == 0), Seed::new(seed));
        lent.borrow_pattern(3);
        let (publisher, during) = (
            lent.world.client(&format!("{}/p", lent.reader)),
            lent.world.client("ann/during"),
        );
        let replaced_at = draw.below(6);
        for round in 0..3 {
            if round == replaced_at {
                lent.replace_lender();
            }
            match (round + seed as usize) % 3 {
                0 => lent.world.send_publish(publisher, lent.value("new")),
                1 => lent.world.send_subscribe(during, "cmd/ann/in/#", options(1), &[]),
                _ => {}
            }
            take_steps(&mut lent.world, &mut draw, 12);
        }
        let after = lent.ann_subscribes("after");
        lent.pass_quarters(1);
        assert_ne!(lent.world.got(during), NOTHING, "seed {seed}");
        assert_eq!(lent.world.got(after).len(), 1, "seed {seed}");
    }
}
