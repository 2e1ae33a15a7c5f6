//! Access rules for XMPP clients, and so for gateways: requests, notifications, unowned topics and 1:1 messages.

use std::collections::BTreeSet;

use super::faults::take_steps;
use super::rules::{apply, apply_row, ask, give_role, policy};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;
use crate::xmpp::rooms::fault;
use heronry_broker::levels;
use heronry_broker::policy::{Action, PolicyRow, RulesQuery, TopicsRow, Trial};
use heronry_broker::shard::Creators;
use heronry_broker::testkit::conversation::How;
use heronry_broker::testkit::{Seed, written_rules};

const DONE: &str = "type='result'";
const DENIED: &str = "the access rules do not allow";

const EVERYTHING: &str = "allow publish,subscribe who=* topics=#";

/// Ann may do everything, and readers may read below `t`.
const READERS: &str = "allow publish,subscribe who=ann topics=#
                       allow subscribe who=role:reader topics=t/#";

const DISCO: &str = "http://jabber.org/protocol/disco";

fn ruled(text: &str) -> World {
    let mut world = world();
    apply(&mut world, text);
    world
}

pub(crate) fn form(fields: &[(&str, &str)]) -> String {
    let field = |(var, value): &(&str, &str)| format!("<field var='{var}'><value>{value}</value></field>");
    let fields: String = fields.iter().map(field).collect();
    format!("<x xmlns='jabber:x:data' type='submit'>{fields}</x>")
}

pub(crate) fn creation(node: &str, fields: &[(&str, &str)]) -> String {
    format!("<create node='{node}'/><configure>{}</configure>", form(fields))
}

/// A publish as gateways make it.
fn value(node: &str, text: &str, retain: bool) -> String {
    let payload = format!("<payload xmlns='urn:heronry:payload:0' retain='{retain}'>{text}</payload>");
    format!("<publish node='{node}'><item>{payload}</item></publish>")
}

pub(super) fn iq(type_: &str, payload: &str) -> String {
    format!("<iq type='{type_}' id='1' to='pubsub.example.org'>{payload}</iq>")
}

fn chat(to: &str) -> String {
    format!("<message type='chat' id='m' to='{to}'><body>hello</body></message>")
}

pub(super) fn element(xml: &str) -> Element {
    Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap()
}

#[track_caller]
pub(super) fn assert_lacks(text: &str, part: &str) {
    assert!(!text.contains(part), "{part} in {text}");
}

impl World {
    #[track_caller]
    pub(crate) fn sets(&mut self, user: &str, request: &str) {
        assert_has(&self.pubsub(user, "set", request), DONE);
    }

    #[track_caller]
    pub(super) fn follows(&mut self, user: &str, node: &str, options: &[(&str, &str)]) {
        let subscribe = format!("<subscribe node='{node}' jid='{user}@example.org'/>");
        self.sets(user, &format!("{subscribe}<options>{}</options>", form(options)));
    }
}

#[test]
fn every_request_needs_its_right_even_from_the_owner() {
    let reads = [
        ("set", "<subscribe node='n' jid='bob@example.org'/>"),
        ("get", "<items node='n'/>"),
        ("get", "<options node='n' jid='bob@example.org'/>"),
    ];
    let queries = [
        iq("set", "<query xmlns='urn:xmpp:mam:2' node='n'/>"),
        iq("get", &format!("<query xmlns='{DISCO}#items' node='n'/>")),
    ];
    let configure = format!("<configure node='n'>{}</configure>", form(&[("pubsub#title", "x")]));
    let writes = [
        ("set", "<publish node='n'><item id='1'><x xmlns='x'/></item></publish>"),
        ("set", "<retract node='n'><item id='1'/></retract>"),
        ("owner", &configure),
        (
            "owner",
            "<affiliations node='n'><affiliation jid='cy@example.org' affiliation='member'/></affiliations>",
        ),
        (
            "owner",
            "<subscriptions node='n'><subscription jid='cy@example.org' subscription='subscribed'/></subscriptions>",
        ),
        ("owner", "<purge node='n'/>"),
        ("owner", "<delete node='n'/>"),
        ("set", "<create node='n'/>"),
    ];
    for right in ["publish", "subscribe"] {
        let mut world = world();
        world.sets("bob", "<create node='n'/>");
        apply(&mut world, &format!("allow {right} who=bob topics=n"));
        let expected = |needed| if needed == right { DONE } else { DENIED };
        for (kind, request) in reads {
            assert_has(&world.pubsub("bob", kind, request), expected("subscribe"));
        }
        for query in &queries {
            assert_has(&world.stanza("bob", query), expected("subscribe"));
        }
        for (kind, request) in writes {
            assert_has(&world.pubsub("bob", kind, request), expected("publish"));
        }
        let info = |node| iq("get", &format!("<query xmlns='{DISCO}#info' node='{node}'/>"));
        assert_has(&world.stanza("bob", &info("n")), DONE);
        assert_has(&world.stanza("cy", &info("n")), DENIED);
        assert_has(&world.stanza("cy", &info("missing")), DENIED);
    }
}

#[test]
fn wildcards_in_a_name_are_text_and_the_nodes_of_accounts_are_not_governed() {
    let mut world = ruled("allow publish,subscribe who=* topics=d/${account}/#,c/${client}");
    for node in ["d/+/t", "d/#", "#", "c/+", "d/cy/t"] {
        assert_has(&world.pubsub("bob", "set", &value(node, "x", false)), DENIED);
        assert_has(&world.pubsub("bob", "get", &format!("<items node='{node}'/>")), DENIED);
    }
    for node in ["d/bob/#", "c/desk"] {
        world.sets("bob", &value(node, "x", false));
    }
    let own = iq(
        "set",
        "<pubsub xmlns='http://jabber.org/protocol/pubsub'><create node='x'/></pubsub>",
    );
    assert_has(
        &world.stanza("bob", &own.replace("pubsub.example", "bob@example")),
        DONE,
    );
}

#[test]
fn lists_name_only_what_may_be_read() {
    let mut world = world();
    world.configure(|config| config.topics_are_open = false);
    world.sets("ann", &value("t/old", "x", false));
    world.sets("ann", &creation("t/all", &[("pubsub#node_type", "collection")]));
    for node in ["t/child", "hidden/child"] {
        world.sets("ann", &creation(node, &[("pubsub#collection", "t/all")]));
    }
    world.sets("bob", "<create node='hidden/own'/>");
    world.follows("bob", "hidden/own", &[]);
    apply(&mut world, READERS);
    give_role(&mut world, "bob", "reader");
    let page = "<set xmlns='http://jabber.org/protocol/rsm'><max>9</max></set>";
    for (node, shown) in [("", "t/old"), ("node='t/all'", "t/child")] {
        let query = format!("<query xmlns='{DISCO}#items' {node}>{page}</query>");
        let list = world.stanza("bob", &iq("get", &query));
        assert_has(&list, shown);
        assert_lacks(&list, "hidden/");
        assert_lacks(&list, "<count>");
    }
    let search = iq("set", &format!("<query xmlns='jabber:iq:search'>{}</query>", form(&[])));
    assert_has(&world.stanza("ann", &search), "hidden/");
    let lists = [
        world.stanza("bob", &search),
        world.pubsub("bob", "get", "<subscriptions/>"),
        world.pubsub("bob", "get", "<affiliations/>"),
    ];
    for list in lists {
        assert_has(&list, DONE);
        assert_lacks(&list, "hidden/");
    }
}

#[test]
fn no_request_changes_a_retained_value_without_the_right() {
    let mut world = world();
    world.sets("bob", &creation("t", &[("heronry#topic", "1")]));
    world.sets("bob", &value("t", "kept", true));
    apply(&mut world, &format!("{EVERYTHING}\ndeny retain who=bob topics=#"));
    let current = "<publish node='t'><item id='current'><x xmlns='x'/></item></publish>";
    for (kind, request) in [
        ("set", &*value("t", "other", true)),
        ("set", &*value("t", "", true)),
        ("set", &*value("new", "other", true)),
        ("set", current),
        ("set", "<retract node='t'><item id='current'/></retract>"),
        ("owner", "<purge node='t'/>"),
        ("owner", "<delete node='t'/>"),
    ] {
        assert_has(&world.pubsub("bob", kind, request), "do not allow `retain`");
    }
    world.sets("bob", &value("t", "passing", false));
    world.sets("bob", &current.replace("node='t'", "node='ordinary'"));
    let reader = world.subscriber("cy/c", "#", 1);
    assert_eq!(world.got(reader), ["t kept"]);
}

#[test]
fn the_first_to_use_a_name_gains_nothing() {
    let xml = "<publish node='t'><item id='current'><x xmlns='x'/></item></publish>";
    let (topic, subscribing) = (value("t", "x", true), creation("t", &[("heronry#topic", "1")]));
    let firsts = [
        (&*topic, true),
        (xml, true),
        (&*topic, false),
        (xml, false),
        (&*subscribing, false),
    ];
    for ((first, is_before), are_open) in firsts.into_iter().flat_map(|first| [(first, true), (first, false)]) {
        let mut world = world();
        world.configure(|config| config.topics_are_open = are_open);
        if !is_before {
            apply(&mut world, EVERYTHING);
        }
        world.sets("bob", first);
        apply(&mut world, &format!("{EVERYTHING}\ndeny subscribe who=bob topics=t"));
        let closing = form(&[("pubsub#access_model", "whitelist")]);
        for request in [
            &format!("<configure node='t'>{closing}</configure>"),
            "<affiliations node='t'><affiliation jid='cy@example.org' affiliation='outcast'/></affiliations>",
            "<purge node='t'/>",
            "<delete node='t'/>",
        ] {
            assert_has(&world.pubsub("bob", "owner", request), "forbidden");
        }
        let [first, other] = ["bob/c", "cy/c"].map(|name| world.subscriber(name, "#", 1));
        world.got(other);
        world.publish(other, message("t", "of cy", 1));
        assert_eq!(world.got(other), ["t of cy"]);
        assert_eq!(world.got(first), NOTHING);
        world.sets("dan", xml);
        assert_has(&world.pubsub("dan", "get", "<items node='t'/>"), "of cy");
        assert_has(&world.pubsub("bob", "get", "<items node='t'/>"), DENIED);
    }
}

#[test]
fn a_publish_configures_nothing_and_makes_its_topic_whoever_may_create_nodes() {
    let mut world = world();
    world.configure(|config| (config.topics_are_open, config.pubsub_creators) = (false, Creators::Admins));
    let passing = TopicsRow {
        filter: "passing".into(),
        keep: Some(0),
        expire_after_seconds: None,
    };
    let topics = vec![passing];
    apply_row(
        &mut world,
        PolicyRow {
            topics,
            ..policy(EVERYTHING)
        },
    );
    let with = |var, text| {
        let options = form(&[
            ("FORM_TYPE", "http://jabber.org/protocol/pubsub#publish-options"),
            (var, text),
        ]);
        format!("{}<publish-options>{options}</publish-options>", value("t", "x", false))
    };
    for (var, text) in [("pubsub#access_model", "whitelist"), ("pubsub#max_payload_size", "99")] {
        assert_has(&world.pubsub("bob", "set", &with(var, text)), "precondition-not-met");
    }
    assert_has(&world.pubsub("bob", "set", "<create node='t'/>"), "forbidden");
    let (reader, device) = (world.subscriber("cy/c", "#", 1), world.client("dan/c"));
    world.sets("bob", &with("pubsub#max_items", "5"));
    world.sets("bob", &value("passing", "1", false));
    world.publish(device, message("passing", "2", 0));
    assert_eq!(world.got(reader), ["t x", "passing 1", "passing 2"]);
}

#[test]
fn a_node_with_an_access_model_needs_both_and_a_closed_topic_closes_again() {
    let mut world = world();
    world.configure(|config| config.topics_are_open = false);
    apply(&mut world, READERS);
    world.sets("ann", &creation("t/own", &[("pubsub#access_model", "whitelist")]));
    world.sets("ann", &value("t/made", "x", false));
    let member = "<affiliations node='t/own'><affiliation jid='cy@example.org' affiliation='member'/></affiliations>";
    assert_has(&world.pubsub("ann", "owner", member), DONE);
    give_role(&mut world, "bob", "reader");
    assert_has(&world.pubsub("bob", "get", "<items node='t/own'/>"), "closed-node");
    assert_has(&world.pubsub("cy", "get", "<items node='t/own'/>"), DENIED);
    give_role(&mut world, "cy", "reader");
    assert_has(&world.pubsub("cy", "get", "<items node='t/own'/>"), DONE);
    assert_has(&world.pubsub("bob", "get", "<items node='t/made'/>"), DONE);
    apply(&mut world, "");
    assert_has(&world.pubsub("bob", "get", "<items node='t/made'/>"), "closed-node");
}

#[test]
fn a_subscription_that_only_rules_have_allowed_is_silent_without_them() {
    for are_open in [false, true] {
        let mut world = world();
        world.configure(|config| config.topics_are_open = are_open);
        apply(&mut world, EVERYTHING);
        let (publisher, users) = (world.client("ann/c"), ["ann", "bob", "cy"]);
        world.publish(publisher, message("t", "first", 1));
        for user in users {
            world.stanza(user, "<presence/>");
            world.follows(user, "t", &[]);
        }
        let hearers = |world: &mut World| {
            world.publish(publisher, message("t", "news", 1));
            users.map(|user| world.stanzas_of(user).contains(">news<"))
        };
        assert_eq!(hearers(&mut world), [true; 3]);
        apply(&mut world, "");
        assert_eq!(hearers(&mut world), [true, are_open, are_open]);
        let member = "<affiliations node='t'><affiliation jid='cy@example.org' affiliation='member'/></affiliations>";
        assert_has(&world.pubsub("ann", "owner", member), DONE);
        assert_eq!(hearers(&mut world), [true, are_open, true]);
    }
}

#[test]
fn collections_aggregators_and_attachments_reveal_no_other_topic() {
    let mut world = ruled(&format!("{READERS}\nallow publish who=bob topics=t/#,hidden/own"));
    give_role(&mut world, "bob", "reader");
    world.stanza("bob", "<presence/>");
    world.sets("ann", &creation("t/all", &[("pubsub#node_type", "collection")]));
    let all = [
        ("pubsub#subscription_type", "all"),
        ("pubsub#subscription_depth", "all"),
    ];
    world.follows("bob", "t/all", &all);
    for node in ["hidden/child", "t/child"] {
        world.sets("ann", &creation(node, &[("pubsub#collection", "t/all")]));
        world.sets("ann", &value(node, node, false));
    }
    let heard = world.stanzas_of("bob");
    assert_has(&heard, ">t/child</payload>");
    assert_lacks(&heard, "hidden");

    world.sets("bob", "<create node='hidden/own'/>");
    let sum = [("heronry#aggregate", "sum"), ("pubsub#children", "hidden/own")];
    assert_has(&world.pubsub("bob", "set", &creation("t/sum", &sum)), DENIED);
    let summary = |node| format!("<items node='urn:xmpp:pubsub-attachments:summary:1/{node}'/>");
    assert_has(&world.pubsub("bob", "get", &summary("hidden/child")), DENIED);
    assert_has(&world.pubsub("bob", "get", &summary("t/child")), "item-not-found");
}

#[test]
fn an_aggregator_counts_only_what_its_owner_may_read() {
    let mut world = ruled(EVERYTHING);
    give_role(&mut world, "ann", "reader");
    let total = [("heronry#aggregate", "sum"), ("heronry#aggregate_window", "0")];
    world.sets("ann", &creation("t/sum", &total));
    let collection = [("pubsub#node_type", "collection"), ("pubsub#collection", "t/sum")];
    world.sets("ann", &creation("t/all", &collection));
    for (node, parent) in [("t/direct", "t/sum"), ("t/child", "t/all"), ("hidden", "t/all")] {
        world.sets("ann", &creation(node, &[("pubsub#collection", parent)]));
    }
    let rules = "allow publish who=ann topics=#\nallow subscribe who=role:reader topics=t/#";
    let narrower = format!("{rules}\ndeny subscribe who=ann topics=t/direct");
    for (text, sum) in [(rules, "sum='3'"), (narrower.as_str(), "sum='5'")] {
        apply(&mut world, text);
        for (node, watts) in [("t/direct", 1), ("t/child", 2), ("hidden", 100)] {
            let item = format!("<item><watts xmlns='urn:example'>{watts}</watts></item>");
            world.sets("ann", &format!("<publish node='{node}'>{item}</publish>"));
        }
        world.sleep(1);
        assert_has(&world.pubsub("ann", "get", "<items node='t/sum'/>"), sum);
    }
}

/// Publishes a value below the aggregator of [`aggregating`], and checks its sum.
#[track_caller]
fn adds(world: &mut World, watts: u32, sum: u32) {
    let item = format!("<item><watts xmlns='urn:example'>{watts}</watts></item>");
    world.sets("ann", &format!("<publish node='t/source'>{item}</publish>"));
    world.sleep(1);
    let last = world.pubsub("bob", "get", "<items node='t/sum' max_items='1'/>");
    assert_has(&last, &format!("sum='{sum}'"));
}

/// Ann has made an aggregator at this feature level. It reads by her role.
fn aggregating(level: u32) -> World {
    let mut world = ruled("allow publish who=ann,bob topics=#\nallow subscribe who=role:reader,bob topics=#");
    world.set_level(level);
    give_role(&mut world, "ann", "reader");
    let total = [
        ("heronry#aggregate", "sum"),
        ("heronry#aggregate_window", "0"),
        ("pubsub#access_model", "open"),
    ];
    world.sets("ann", &creation("t/sum", &total));
    world.sets("ann", &creation("t/source", &[("pubsub#collection", "t/sum")]));
    world.set_level(levels::DELEGATION);
    world
}

#[test]
fn an_older_aggregator_follows_the_roles_of_its_account_too() {
    let mut world = aggregating(levels::DELEGATION - 1);
    adds(&mut world, 1, 1);
    adds(&mut world, 2, 3);
    give_role(&mut world, "ann", "guest");
    adds(&mut world, 4, 3);
}

#[test]
fn an_older_subscription_is_silent_without_rules_too() {
    let mut world = ruled(EVERYTHING);
    world.configure(|config| config.topics_are_open = false);
    world.sets("ann", &creation("t", &[("heronry#topic", "1")]));
    world.follows("bob", "t", &[]);
    let mut backup = restored::rows(&world);
    for row in backup.get_mut(&(Table::PubsubSubscription as u8)).unwrap().values_mut() {
        // The fields 7 and 8, both true.
        *row = row.strip_suffix(&[7 << 3, 1, 8 << 3, 1]).unwrap().to_vec().into();
    }
    let mut world = with_desks(restored::restore(&backup));
    world.stanza("bob", "<presence/>");
    let publisher = world.client("ann/c");
    for hears in [true, false] {
        world.publish(publisher, message("t", "news", 1));
        world.sleep(2);
        assert_eq!(world.stanzas_of("bob").contains(">news<"), hears);
        apply(&mut world, "");
    }
}

#[test]
fn an_aggregator_follows_the_roles_of_its_account_through_a_split_and_a_restore() {
    let mut world = aggregating(levels::DELEGATION);
    adds(&mut world, 1, 1);
    give_role(&mut world, "ann", "guest");
    adds(&mut world, 2, 1);

    let mut restored = restore(&world);
    world.split(6);
    world.get_over_split();
    for world in [&mut world, &mut restored] {
        adds(world, 4, 1);
        give_role(world, "ann", "reader");
        adds(world, 8, 9);
    }
}

#[test]
fn what_waits_for_a_subscriber_is_withheld_when_the_right_is_lost() {
    let away = |world: &mut World| world.disconnect(&desk("bob"));
    let back = |world: &mut World| {
        world.connect(&desk("bob"), How::Managed);
        world.stanza("bob", "<presence/>")
    };
    let stored = [("pubsub#notification_type", "normal")];
    let digest = [("pubsub#digest", "1"), ("pubsub#digest_frequency", "5000")];
    let last = [("pubsub#send_last_published_item", "on_sub_and_presence")];
    let fetch = "<iq type='get' id='1'><offline xmlns='http://jabber.org/protocol/offline'><fetch/></offline></iq>";
    for way in ["queue", "store", "retrieval", "digest", "last item"] {
        for role in ["reader", "other"] {
            let mut world = world_of(Topology::Apart, 1);
            world.connect(&desk("ann"), How::Unmanaged);
            back(&mut world);
            apply(&mut world, READERS);
            give_role(&mut world, "bob", "reader");
            let fields: &[_] = match way {
                "store" | "retrieval" => &stored,
                "last item" => &last,
                _ => &[],
            };
            world.sets("ann", &creation("t/1", fields));
            world.follows("bob", "t/1", if way == "digest" { &digest } else { &[] });
            match way {
                "queue" => world.cut(&desk("bob")),
                "digest" => {}
                _ => away(&mut world),
            }
            world.sleep(1);
            world.sets("ann", &value("t/1", "secret", false));
            give_role(&mut world, "bob", role);
            let heard = match way {
                "queue" => {
                    world.connect(&desk("bob"), How::Resuming);
                    world.stanzas_of("bob")
                }
                "digest" => {
                    world.sleep(10);
                    world.stanzas_of("bob")
                }
                "retrieval" => {
                    world.connect(&desk("bob"), How::Unmanaged);
                    world.stanza("bob", fetch)
                }
                _ => back(&mut world),
            };
            assert_eq!(heard.contains("secret"), role == "reader", "{way}: {heard}");
        }
    }
}

#[test]
fn a_foreign_address_needs_a_rule_for_its_domain() {
    let conversation = Conversation::read("ann/desk connects\ngateway.example.org/1 connects\n").unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    let component = FullJid::parse("gateway.example.org/1").unwrap();
    let heard = |world: &mut World| format!("{:?}", world.quiet());
    let asks = |world: &mut World, request: &str| {
        let request = iq(
            "set",
            &format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub>"),
        );
        world.say(
            &component,
            &element(&request.replacen("id=", "from='x@gateway.example.org' id=", 1)),
        );
        heard(world)
    };
    let subscribe = "<subscribe node='t' jid='x@gateway.example.org'/>";
    apply(&mut world, EVERYTHING);
    world.sets("ann", &value("t", "first", false));
    assert_has(&asks(&mut world, subscribe), DENIED);
    apply(
        &mut world,
        &format!("{EVERYTHING}\nallow subscribe who=*@gateway.example.org topics=t"),
    );
    assert_has(&asks(&mut world, subscribe), "subscribed");
    assert_has(&asks(&mut world, &value("t", "x", false)), DENIED);
    world.sets("ann", &value("t", "second", false));
    assert_has(&heard(&mut world), "second");
    apply(&mut world, EVERYTHING);
    world.sets("ann", &value("t", "third", false));
    assert_lacks(&heard(&mut world), "third");
}

#[test]
fn a_dry_run_counts_and_neither_refuses_nor_opens() {
    let mut world = world();
    world.configure(|config| config.topics_are_open = false);
    let step = |world: &mut World| {
        let trial = Trial {
            id: 1,
            rules: written_rules("allow publish,subscribe who=ann topics=#"),
            ..Trial::default()
        };
        let answers = (0..world.disks().count()).map(|shard| ask(world, shard, RulesQuery::Trial(trial.clone())));
        let refusals = answers.flat_map(|answer| answer.unwrap().refusals);
        Vec::from_iter(refusals.map(|refusal| (refusal.action(), refusal.count)))
    };
    step(&mut world);
    world.sets("bob", &value("t", "x", false));
    assert_has(&world.pubsub("ann", "get", "<items node='t'/>"), "closed-node");
    assert_eq!(step(&mut world), [(Action::Publish, 1)]);
}

#[test]
fn messages_are_governed_once_a_rule_names_them() {
    let mut world = ruled(EVERYTHING);
    for user in USERS {
        world.stanza(user, "<presence/>");
    }
    assert_eq!(world.stanza("bob", &chat("cy@example.org")), "");
    assert_has(&world.stanzas_of("cy"), "hello");

    apply(&mut world, "allow message who=role:device to=role:backend");
    give_role(&mut world, "bob", "device");
    for user in ["ann", "fay"] {
        give_role(&mut world, user, "backend");
    }
    world.disconnect(&desk("fay"));
    for to in [
        "ann@example.org",
        "ann@example.org/desk",
        "fay@example.org",
        "bob@example.org/desk",
    ] {
        assert_lacks(&world.stanza("bob", &chat(to)), "error");
    }
    assert_eq!(world.stanzas_of("ann").matches("hello").count(), 2);
    for (from, to) in [
        ("bob", "cy"),
        ("bob", "nobody"),
        ("ann", "bob"),
        ("cy", "ann"),
        ("cy", "fay"),
    ] {
        assert_has(&world.stanza(from, &chat(&format!("{to}@example.org"))), DENIED);
    }
    let copies = "<message to='example.org'><body>hello</body><addresses xmlns='http://jabber.org/protocol/address'>\
                  <address type='to' jid='ann@example.org'/><address type='to' jid='cy@example.org'/></addresses></message>";
    assert_eq!(world.stanza("bob", copies).matches(DENIED).count(), 1);

    let device = world.client("bob/c");
    for (to, reason) in [("ann", Reason::SUCCESS), ("cy", Reason::NOT_AUTHORIZED)] {
        world.publish(device, message(&format!("$xmpp/to/{to}@example.org"), "hello", 1));
        assert_eq!(world.reason(device), reason);
    }
    assert_eq!(world.stanzas_of("ann").matches("<body>hello").count(), 2);
    assert_lacks(&world.stanzas_of("cy"), "hello");

    let receipt = |more| {
        format!("<message to='bob@example.org/desk'><received xmlns='urn:xmpp:receipts' id='m'/>{more}</message>")
    };
    assert_has(&world.stanza("ann", &receipt("<body>hello</body>")), DENIED);
    assert_eq!(world.stanza("ann", &receipt("")), "");
    assert_has(&world.stanzas_of("bob"), "<received ");
}

#[test]
fn an_error_carries_content_only_where_a_message_may() {
    let mut world = ruled("allow message who=role:device to=role:backend");
    for (user, role) in [("bob", "device"), ("ann", "backend")] {
        world.stanza(user, "<presence/>");
        give_role(&mut world, user, role);
    }
    for (from, to, is_allowed) in [("bob", "ann", true), ("ann", "bob", false)] {
        let ns = "urn:ietf:params:xml:ns:xmpp-stanzas";
        let error = format!(
            "<message type='error' id='m' to='{to}@example.org/desk'><body>secret</body><error type='cancel'>\
             <item-not-found xmlns='{ns}'/><text xmlns='{ns}'>secret</text></error></message>"
        );
        world.stanza(from, &error);
        let heard = world.stanzas_of(to);
        assert_has(&heard, "item-not-found");
        assert_eq!(heard.contains("secret"), is_allowed, "{heard}");
    }
}

/// Readers in several shards lose a right and get it back, by a policy or by their roles, while XMPP and MQTT publish
/// and leaders fail. With one row to a page, notifications wait between their subscribers.
#[test]
fn nothing_leaks_while_changes_race_with_notifications() {
    const SUBSCRIBERS: [&str; 4] = ["bob", "cy", "dan", "eve"];
    for seed in 0..8 {
        let (mut world, mut draw) = (world_of(Topology::Apart, seed), Seed::new(seed));
        if seed % 2 == 0 {
            world.configure(|config| config.limits.pubsub.follower_rows = 1);
        }
        apply(&mut world, READERS);
        world.connect(&desk("ann"), How::Managed);
        (0..3).for_each(|node| world.sets("ann", &creation(&format!("t/{node}"), &[("heronry#topic", "1")])));
        for user in SUBSCRIBERS {
            world.connect(&desk(user), How::Managed);
            world.stanza(user, "<presence/>");
            give_role(&mut world, user, "reader");
            (0..3).for_each(|node| world.follows(user, &format!("t/{node}"), &[]));
        }
        let (device, mut delivered) = (world.client("ann/c"), BTreeSet::new());
        let publish = |world: &mut World, draw: &mut Seed, text: &str| {
            let node = format!("t/{}", draw.below(3));
            let request = format!(
                "<pubsub xmlns='http://jabber.org/protocol/pubsub'>{}</pubsub>",
                value(&node, text, false)
            );
            match draw.below(2) {
                0 => world.say(&desk("ann"), &element(&iq("set", &request))),
                _ => world.send_publish(device, message(&node, text, 1)),
            }
            take_steps(world, draw, 30);
        };
        for round in 0..60 {
            let secret = format!(">secret {round}<");
            let change: fn(&mut World, &str) = match draw.below(2) {
                0 => |world, role| SUBSCRIBERS.into_iter().for_each(|user| give_role(world, user, role)),
                _ => |world, role| apply(world, &READERS.replace("reader", role)),
            };
            if draw.below(4) == 0 {
                world.expect_fault(world.steps() + draw.below(150), fault(&mut draw));
            }
            publish(&mut world, &mut draw, "racing");
            change(&mut world, "other");
            (0..3).for_each(|_| publish(&mut world, &mut draw, secret.trim_matches(['>', '<'])));
            world.calm();
            // A new leader may still bring them when the right is back, as the history would.
            for user in SUBSCRIBERS {
                assert_lacks(&world.stanzas_of(user), &secret);
            }
            change(&mut world, "reader");
            publish(&mut world, &mut draw, "allowed");
            world.calm();
            for user in SUBSCRIBERS {
                delivered.extend(world.stanzas_of(user).contains("allowed").then_some(user));
            }
        }
        assert_eq!(delivered.len(), SUBSCRIBERS.len());
    }
}
