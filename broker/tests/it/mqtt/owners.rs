//! Access rules that follow the owners of things. Bob is a lamp, Ann owns it, Cy is her guest, Dan buys it, and Fay is a
//! backend.

use super::faults::take_steps;
use super::rules::{apply, ask, insist};
use super::rules_in_xmpp::{creation, form};
use super::xmpp::assert_has;
use super::*;
use crate::operations::restored;
use crate::streams::stream;
use crate::xmpp::rooms::fault;
use heronry_broker::policy::{Action, Question, RulesQuery};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::{Fault, Seed};
use heronry_xmpp::xml::CLIENT;

pub(super) const POLICY: &str = "allow publish,subscribe who=* topics=d/${account}/#
    allow subscribe who=thing:reader topics=d/${thing}/#,s/dev-${thing}.x except_topics=d/${thing}/private
    allow publish,message who=thing:controller topics=d/${thing}/set to=${thing}
    allow subscribe who=thing:owner topics=d/${thing}/private
    allow message who=* to=thing:owner
    allow publish,subscribe who=fay topics=#
    allow subscribe who=* topics=$queue/#
    deny subscribe who=* topics=d/+/secret";

const REGISTRY: &str = "xmlns='urn:xmpp:iot:discovery'";
const RULES: &str = "xmlns='urn:heronry:things:rules:0'";
pub(super) const DONE: &str = "type='result'";
pub(super) const DENIED: &str = "the access rules do not allow";

pub(super) fn element(xml: &str) -> Element {
    Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap()
}

fn text(element: &Element) -> String {
    let mut xml = String::new();
    element.write_str(&mut xml, CLIENT);
    xml
}

fn send(world: &mut World, user: &str, payload: &str) {
    let iq = format!("<iq type='set' id='q' to='things.example.org'>{payload}</iq>");
    world.say(&desk(user), &element(&iq));
}

/// Lets things happen until a user hears a stanza with this text, and no longer.
fn await_stanza(world: &mut World, user: &str, part: &str) -> Element {
    let mut heard = std::iter::from_fn(|| world.hear(&desk(user)));
    heard.find(|stanza| text(stanza).contains(part)).expect(part)
}

#[track_caller]
fn await_result(world: &mut World, user: &str) {
    assert_has(&text(&await_stanza(world, user, "id='q'")), DONE);
}

#[track_caller]
pub(super) fn request(world: &mut World, user: &str, payload: &str) {
    send(world, user, payload);
    await_result(world, user);
}

pub(super) fn claim(world: &mut World, owner: &str, thing: &str) {
    let key = format!("<str name='KEY' value='{thing}'/>");
    request(world, thing, &format!("<register {REGISTRY}>{key}</register>"));
    request(world, owner, &format!("<mine {REGISTRY}>{key}</mine>"));
}

/// An owner asks to disown Bob, and he agrees.
fn begin_disowning(world: &mut World, owner: &str) {
    send(world, owner, &format!("<disown {REGISTRY} jid='bob@example.org'/>"));
    let question = await_stanza(world, "bob", "<disowned");
    let id = question.attr("id").unwrap();
    let consent = format!("<iq type='result' id='{id}' to='things.example.org'/>");
    world.say(&desk("bob"), &element(&consent));
}

pub(super) fn disown(world: &mut World, owner: &str) {
    begin_disowning(world, owner);
    await_result(world, owner);
}

/// A rule about Bob, for Cy unless its children say otherwise.
pub(super) fn rule(action: &str, allows: bool, children: &str) -> String {
    let attributes = format!("jid='bob@example.org' remoteJid='cy@example.org' result='{allows}'");
    format!("<can{action}Rule {RULES} {attributes}>{children}</can{action}Rule>")
}

fn deletion() -> String {
    format!("<deleteRules {RULES} jid='bob@example.org'/>")
}

/// Ann owns Bob.
fn household(topology: Topology, seed: u64) -> World {
    let mut world = world_of(topology, seed);
    conversation::play(&desks(), &mut world).unwrap();
    apply(&mut world, POLICY);
    claim(&mut world, "ann", "bob");
    world
}

/// What `policy explain` says in each shard, which has to be the same.
#[track_caller]
fn explained(world: &mut World, user: &str, action: Action, target: &str) -> (bool, String) {
    let question = Question {
        subject: format!("{user}@example.org"),
        action: action.into(),
        target: target.to_owned(),
        ..Question::default()
    };
    let mut all = Vec::from_iter((0..world.disks().count()).map(|shard| {
        let answer = ask(world, shard, RulesQuery::Explain(question.clone()));
        let found = answer.unwrap().explanation.unwrap();
        (found.permits, found.owner_rule.replace("@example.org", ""))
    }));
    all.dedup();
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

#[track_caller]
fn reads(world: &mut World, user: &str) -> bool {
    explained(world, user, Action::Subscribe, "d/bob/state").0
}

pub(super) fn remove_account(world: &mut World, user: &str) {
    let account = desk(user).bare();
    let shard = world.shard_of(&account);
    assert_eq!(insist(world, shard, &Administer::Delete(account)), Administered::Done);
}

#[test]
fn the_owner_reads_and_commands_over_mqtt_and_a_stranger_does_not() {
    for topology in [Topology::Apart, Topology::Alone] {
        let mut world = household(topology, 1);
        claim(&mut world, "dan", "eve");
        let [owner, other, stranger] = ["ann/c", "dan/c", "cy/c"].map(|name| world.subscriber(name, "d/+/state", 1));
        let (lamp, fan) = (world.subscriber("bob/c", "d/bob/set", 1), world.client("eve/c"));
        for qos in [0, 1, 2] {
            world.publish(lamp, message("d/bob/state", "on", qos));
            world.publish(fan, message("d/eve/state", "off", qos));
            assert_eq!(world.got(owner), ["d/bob/state on"]);
            assert_eq!(world.got(other), ["d/eve/state off"]);
            assert_eq!(world.got(stranger), NOTHING);
            for (client, payload) in [(stranger, "no"), (other, "no"), (owner, "yes")] {
                world.publish(client, message("d/bob/set", payload, qos));
            }
            assert_eq!(world.got(lamp), ["d/bob/set yes"]);
        }
        for (filter, for_owner, for_stranger) in [
            ("d/bob/state", true, false),
            ("d/bob/#", true, false),
            ("+/bob/+", true, false),
            ("d/BOB/state", true, false),
            ("s/dev-bob.x", true, false),
            ("s/+", true, true),
            ("s/bob", false, false),
            ("d/eve/#", false, false),
            ("d/+/secret", false, false),
            ("x/#", false, false),
        ] {
            let granted = [owner, stranger].map(|client| !world.subscribe(client, filter, options(0)).is_error());
            assert_eq!(granted, [for_owner, for_stranger], "{filter}");
        }
    }
}

#[test]
fn only_a_rule_for_all_of_a_thing_gives_its_topics_and_explain_names_it() {
    let mut world = household(Topology::Apart, 1);
    let (all, node) = (rule("Read", true, "<all/>"), "<node nodeId='7'/>");
    let partly = rule("Read", true, "<partial><field name='Power'/></partial>");
    for (rules, allows, finding) in [
        (vec![], false, "no rule of the owner ann lets cy read bob"),
        (vec![rule("Control", true, "")], false, "no rule of the owner"),
        (
            vec![rule("Read", true, "")],
            true,
            "a rule of the owner ann lets cy read bob",
        ),
        (
            vec![rule("Read", true, "<fromDomain/>")],
            true,
            "lets the domain example.org read",
        ),
        (vec![all.clone()], true, "lets everybody read bob"),
        (
            vec![all.clone(), rule("Read", false, "")],
            false,
            "forbids cy to read bob",
        ),
        (
            vec![rule("Read", false, "<all/>"), rule("Read", true, "")],
            true,
            "lets cy read",
        ),
        (vec![all.clone(), partly], false, "lets cy read only some fields of bob"),
        (vec![rule("Read", true, node)], false, "no rule of the owner"),
        (
            vec![all, rule("Read", false, node)],
            false,
            "does not let cy read all of a node",
        ),
        (
            vec![rule("Read", true, ""), rule("Read", false, node)],
            false,
            "all of a node",
        ),
    ] {
        request(&mut world, "ann", &deletion());
        rules.iter().for_each(|rule| request(&mut world, "ann", rule));
        let found = explained(&mut world, "cy", Action::Subscribe, "d/bob/state");
        assert_eq!(found.0, allows, "{rules:?}");
        assert_has(&found.1, "line 2 is for `thing:reader`, and ");
        assert_has(&found.1, finding);
    }
    request(&mut world, "ann", &format!("<deleteRules {RULES}/>"));
    request(&mut world, "ann", &rule("Read", true, ""));
    for (user, action, target, allows, finding) in [
        ("ann", Action::Subscribe, "d/bob/private", true, "ann owns bob"),
        ("cy", Action::Subscribe, "d/bob/private", false, "bob belongs to ann"),
        ("cy", Action::Publish, "d/bob/set", false, "lets cy control bob"),
        ("ann", Action::Retain, "d/bob/set", true, "ann owns bob"),
        ("ann", Action::Publish, "d/eve/set", false, "eve has no owner"),
    ] {
        let found = explained(&mut world, user, action, target);
        assert_eq!(found.0, allows, "{user} {target}");
        assert_has(&found.1, finding);
    }
}

#[test]
fn requests_notifications_lists_and_messages_of_xmpp_follow_the_owner() {
    let mut world = household(Topology::Apart, 1);
    let lamp = world.client("bob/c");
    world.publish(lamp, message("d/bob/state", "first", 1));
    let (items, subscribe) = (
        "<items node='d/bob/state'/>",
        "<subscribe node='d/bob/state' jid='cy@example.org/desk'/>",
    );
    let list =
        "<iq type='get' id='1' to='pubsub.example.org'><query xmlns='http://jabber.org/protocol/disco#items'/></iq>";
    let command =
        "<publish node='d/bob/set'><item><payload xmlns='urn:heronry:payload:0'>on</payload></item></publish>";
    let chat = |to: &str| format!("<message type='chat' to='{to}@example.org/desk'><body>hello</body></message>");
    for is_allowed in [false, true, false] {
        for action in ["Read", "Control"] {
            request(&mut world, "ann", &rule(action, is_allowed, ""));
        }
        let expected = if is_allowed { DONE } else { DENIED };
        for (kind, payload) in [("get", items), ("set", subscribe), ("set", command)] {
            assert_has(&world.pubsub("cy", kind, payload), expected);
        }
        assert_eq!(world.stanza("cy", list).contains("d/bob/state"), is_allowed);
        world.publish(lamp, message("d/bob/state", "news", 1));
        assert_eq!(world.stanzas_of("cy").contains("news"), is_allowed);
        assert_eq!(world.stanza("cy", &chat("bob")).contains(DENIED), !is_allowed);
        assert_eq!(world.stanzas_of("bob").contains("hello"), is_allowed);
    }
    assert_has(&world.stanza("bob", &chat("cy")), DENIED);
    world.stanza("bob", &chat("ann"));
    assert_has(&world.stanzas_of("ann"), "hello");
}

#[test]
fn a_buyer_gets_nothing_from_before_its_claim_and_the_seller_nothing_more() {
    let mut world = world();
    world.put_stream(stream("s", "d/#"));
    apply(&mut world, POLICY);
    let creation = "<create node='d/bob/state'/><configure><x xmlns='jabber:x:data' type='submit'>
        <field var='heronry#topic'><value>1</value></field><field var='pubsub#publish_model'><value>open</value></field>
        <field var='pubsub#send_last_published_item'><value>on_sub</value></field></x></configure>";
    assert_has(&world.pubsub("fay", "set", creation), DONE);
    let lamp = world.client("bob/c");
    world.publish(lamp, retained("d/bob/state", "unboxed"));
    claim(&mut world, "ann", "bob");
    let (seller, away) = (
        world.subscriber("ann/c", "d/+/#", 1),
        world.subscriber("ann/away", "d/+/#", 1),
    );
    assert_eq!([seller, away].map(|it| world.got(it)), [["d/bob/state unboxed"]; 2]);
    world.leave_silently(away);
    world.publish(lamp, retained("d/bob/state", "private"));
    world.publish(lamp, message("d/bob/state", "private", 0));
    world.got(seller);
    world.sleep(1);
    disown(&mut world, "ann");
    world.publish(lamp, retained("d/bob/place", "private"));
    world.sleep(1);
    claim(&mut world, "dan", "bob");
    request(&mut world, "dan", &rule("Read", true, ""));
    world.sleep(1);

    let history = |world: &mut World, user: &str| {
        let archive =
            "<iq type='set' id='1' to='pubsub.example.org'><query xmlns='urn:xmpp:mam:2' node='d/bob/state'/></iq>";
        let records = "<iq type='set' id='1' to='streams.example.org'><read xmlns='NS' stream='s' max='99'/></iq>";
        let subscribe = format!("<subscribe node='d/bob/state' jid='{user}@example.org/desk'/>");
        let found = [
            world.pubsub(user, "get", "<items node='d/bob/state'/>"),
            world.pubsub(user, "get", "<items node='d/bob/state' max_items='1'/>"),
            world.pubsub(user, "get", "<items node='d/bob/state'><item id='current'/></items>"),
            world.stanza(user, archive),
            world.stanza(user, &records.replace("NS", heronry_xmpp::xep::streams::NS)),
            world.pubsub(user, "set", &subscribe),
        ];
        world.pubsub(user, "set", &subscribe.replace("<subscribe", "<unsubscribe"));
        found.iter().for_each(|answer| assert_has(answer, DONE));
        let client = world.client(&format!("{user}/history"));
        world.subscribe(client, "d/bob/#", options(1));
        Vec::from_iter(found.into_iter().chain([world.got(client).concat()]))
    };
    for (user, sees_all) in [("dan", false), ("cy", false), ("fay", true)] {
        for answer in history(&mut world, user) {
            assert_eq!(answer.contains("private"), sees_all, "{user}: {answer}");
        }
    }
    world.publish(lamp, retained("d/bob/state", "sold"));
    for answer in history(&mut world, "dan") {
        assert!(answer.contains("sold") && !answer.contains("private"), "{answer}");
    }
    world.reconnect(away);
    assert_eq!([seller, away].map(|it| world.got(it)), [NOTHING; 2]);
    assert_has(&world.pubsub("ann", "get", "<items node='d/bob/state'/>"), DENIED);
}

#[test]
fn a_removed_account_takes_its_rights_along_and_leaves_no_row() {
    for removed in ["ann", "bob", "cy"] {
        let mut world = household(Topology::Apart, 1);
        request(&mut world, "ann", &rule("Read", true, ""));
        remove_account(&mut world, removed);
        let rights = ["ann", "cy"].map(|user| reads(&mut world, user));
        assert_eq!(rights, [removed == "cy", false], "{removed}");
        world.sleep(2);
        // Each shard notes that the domain is shared, and has Bob and Ann as long as both are there.
        let (shards, kept) = (world.disks().count(), usize::from(removed == "cy"));
        assert_eq!(world.rows_in(Table::ThingAccessCopy), shards * (1 + 2 * kept));
        assert_eq!(world.rows_in(Table::ThingAccess), kept);
    }
}

#[test]
fn things_from_before_the_policy_are_shared_before_it_and_not_without_it() {
    let names = Vec::from_iter((0..30).map(|number| format!("lamp{number}")));
    let lines = names.iter().map(String::as_str).chain(["ann"]);
    let conversation = Conversation::read(&String::from_iter(lines.map(|it| format!("{it}/desk connects\n")))).unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    apply(&mut world, "allow publish who=* topics=#");
    // More records than one slice has.
    for node in 0..520 {
        let tags = format!("<str name='KEY' value='{node}'/>");
        let register = format!("<register {REGISTRY} nodeId='{node}' selfOwned='true'>{tags}</register>");
        request(&mut world, "ann", &register);
    }
    names.iter().for_each(|name| claim(&mut world, "ann", name));
    world.calm();
    assert_eq!(
        world.rows_in(Table::ThingAccessCopy) + world.rows_in(Table::ThingAccess),
        0
    );

    for shard in 0..world.disks().count() {
        let mut share = || {
            world.drain();
            world.pass(Duration::from_millis(250));
            ask(&mut world, shard, RulesQuery::ShareOwners(())).unwrap_err()
        };
        assert_eq!(share(), Administered::Unknown);
        assert!((0..20).any(|_| share() == Administered::Done));
    }
    assert_eq!(world.rows_in(Table::ThingAccess), names.len());
    apply(&mut world, POLICY);
    for name in names {
        assert!(explained(&mut world, "ann", Action::Publish, &format!("d/{name}/set")).0);
    }
}

#[test]
fn an_answer_waits_for_a_shard_that_is_behind_also_over_a_failover() {
    let changes: [fn(&mut World); 3] = [
        |world| begin_disowning(world, "ann"),
        |world| send(world, "ann", &deletion()),
        |world| send(world, "ann", &rule("Read", false, "")),
    ];
    for (change, is_too_late) in changes.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut world = household(Topology::Apart, 1);
        request(&mut world, "ann", &rule("Read", true, ""));
        let [home, own] = ["bob", "ann"].map(|user| world.shard_of(&desk(user).bare()));
        world.stall(Stall::Shard((0..3).find(|it| ![home, own].contains(it)).unwrap()));
        change(&mut world);
        assert_eq!(world.stanzas_of("ann"), "");
        world.fault(Fault::Leader {
            shard: home,
            keep_messages: false,
            keep_batches: true,
        });
        let waited = if is_too_late {
            world.shard_config().limits.forward_timeout.as_secs() + 5
        } else {
            3
        };
        (0..waited).for_each(|_| world.sleep(1));
        let answer = world.stanzas_of("ann");
        world.go_on();
        if is_too_late {
            assert_has(&answer, "<recipient-unavailable");
        } else {
            assert_eq!(answer, "");
            await_result(&mut world, "ann");
        }
        world.calm();
        assert!(!reads(&mut world, "cy"));
        assert_eq!(world.rows_in(Table::HeldResult), 0);
    }
}

#[test]
fn rights_and_the_end_of_a_history_outlast_a_split_and_a_restore() {
    let mut world = household(Topology::Apart, 1);
    let lamp = world.client("bob/c");
    world.publish(lamp, retained("d/bob/old", "private"));
    world.sleep(1);
    disown(&mut world, "ann");
    claim(&mut world, "dan", "bob");
    request(&mut world, "dan", &rule("Read", true, ""));
    world.sleep(1);
    world.publish(lamp, retained("d/bob/new", "sold"));
    let rights = |world: &mut World| ["ann", "cy", "dan"].map(|user| reads(world, user));

    world.split(6);
    world.get_over_split();
    let mut restored = restored::restore(&restored::rows(&world));
    for world in [&mut world, &mut restored] {
        assert_eq!(rights(world), [false, true, true]);
        let buyer = world.subscriber("dan/c", "d/+/+", 1);
        assert_eq!(world.got(buyer), ["d/bob/new sold"]);
    }
    request(&mut world, "dan", &deletion());
    assert_eq!(rights(&mut world), [false, false, true]);
    remove_account(&mut restored, "dan");
    assert_eq!(rights(&mut restored), [false; 3]);
}

/// Cy's fleet loses its rights in each way, and gets them back, while messages are on their way and leaders fail.
#[test]
fn no_read_and_no_command_passes_after_the_answer() {
    for seed in 0..8 {
        let (mut world, mut draw) = (household(Topology::Apart, seed), Seed::new(seed));
        let lamp = world.subscriber("bob/c", "d/bob/set", 1);
        let guests = Vec::from_iter((0..11).map(|id| world.subscriber(&format!("cy/{id}"), "d/+/state", id % 3)));
        let (mut number, mut passed) = (0, [false; 2]);
        let mut publish = |world: &mut World, draw: &mut Seed| {
            number += 1;
            for (client, topic) in [(lamp, "d/bob/state"), (guests[draw.below(guests.len())], "d/bob/set")] {
                world.send_publish(client, message(topic, &number.to_string(), draw.below(2) as u8));
            }
            take_steps(world, draw, 60);
            number
        };
        for _ in 0..25 {
            request(&mut world, "ann", &rule("Read", true, ""));
            request(&mut world, "ann", &rule("Control", true, "<fromDomain/>"));
            let (last_open, way) = (publish(&mut world, &mut draw), draw.below(4));
            if draw.below(2) == 0 {
                world.expect_fault(world.steps() + draw.below(80), fault(&mut draw));
            }
            match way {
                0 => request(&mut world, "ann", &deletion()),
                1 => request(&mut world, "ann", &format!("<deleteRules {RULES}/>")),
                2 => request(&mut world, "bob", &format!("<unregister {REGISTRY}/>")),
                _ => disown(&mut world, "ann"),
            }
            publish(&mut world, &mut draw);
            world.calm();
            for client in guests.iter().copied().chain([lamp]) {
                for got in world.clients[client].messages.drain(..) {
                    let got: u32 = std::str::from_utf8(&got.payload).unwrap().parse().unwrap();
                    assert!(
                        got <= last_open,
                        "seed {seed}, way {way}: client {client} has got {got}"
                    );
                    passed[usize::from(client == lamp)] = true;
                }
            }
            if way >= 2 {
                claim(&mut world, "ann", "bob");
            }
        }
        assert_eq!(passed, [true; 2], "seed {seed}");
    }
}

#[test]
fn a_group_hands_the_buyer_nothing_of_the_seller() {
    let mut world = household(Topology::Apart, 1);
    let (lamp, seller) = (
        world.client("bob/c"),
        world.subscriber("ann/c", "$share/g/d/+/state", 1),
    );
    world.leave_silently(seller);
    world.publish(lamp, message("d/bob/state", "private", 1));
    world.sleep(1);
    disown(&mut world, "ann");
    claim(&mut world, "dan", "bob");
    let buyer = world.subscriber("dan/c", "$share/g/d/+/state", 1);
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!(world.got(buyer), NOTHING);
    world.publish(lamp, message("d/bob/state", "new", 1));
    (0..4).for_each(|_| world.sleep(1));
    assert_eq!(world.got(buyer), ["d/bob/state new"]);
}

/// Whether the lamp gets an account's command, with each quality of service and by `policy explain`.
#[track_caller]
pub(super) fn commands(world: &mut World, user: &str) -> bool {
    let (lamp, client) = (world.client("bob/lamp"), world.client(&format!("{user}/c")));
    world.subscribe(lamp, "d/bob/set", options(1));
    world.got(lamp);
    let mut all = Vec::from_iter([0, 1, 2, 0].map(|qos| {
        world.publish(client, message("d/bob/set", "on", qos));
        !world.got(lamp).is_empty()
    }));
    all.dedup();
    assert_eq!(all.len(), 1, "{all:?}");
    all[0]
}

pub(super) fn sell(world: &mut World) {
    disown(world, "ann");
    claim(world, "dan", "bob");
}

#[test]
fn the_node_of_a_seller_does_not_lock_the_buyer_out() {
    let outcast =
        "<affiliations node='d/bob/set'><affiliation jid='dan@example.org' affiliation='outcast'/></affiliations>";
    let redirect = "<delete node='d/bob/set'><redirect uri='xmpp:pubsub.example.org?;node=x'/></delete>";
    for (fields, change) in [
        (&[][..], None),
        (&[("pubsub#access_model", "whitelist")], None),
        (&[("pubsub#publish_model", "open")], Some(outcast)),
        (
            &[("pubsub#type", "urn:example"), ("pubsub#deliver_notifications", "0")],
            None,
        ),
        (&[("pubsub#node_type", "collection")], None),
        (&[("pubsub#title", "x")], Some(redirect)),
    ] {
        let mut world = household(Topology::Apart, 1);
        world.sets("ann", &creation("d/bob/set", fields));
        if let Some(change) = change {
            assert_has(&world.pubsub("ann", "owner", change), DONE);
        }
        // This also has the topic's rights cached.
        let is_usable = fields.is_empty() || change.is_some();
        assert_eq!(commands(&mut world, "ann"), is_usable, "{fields:?}");
        sell(&mut world);
        assert!(commands(&mut world, "dan"), "{fields:?}");
        assert!(explained(&mut world, "dan", Action::Publish, "d/bob/set").0);
        assert!(!commands(&mut world, "ann"), "{fields:?}");

        // An administrator's change brings no former affiliation back.
        world.configure(|config| config.admins = vec!["fay@example.org".into()]);
        let title = format!(
            "<configure node='d/bob/set'>{}</configure>",
            form(&[("pubsub#title", "y")])
        );
        assert_has(&world.pubsub("fay", "owner", &title), DONE);
        assert!(commands(&mut world, "dan"), "{fields:?}");
    }
}

#[test]
fn a_sale_opens_no_node_that_was_configured_by_another_right() {
    for creator in ["fay", "ann"] {
        let mut world = household(Topology::Apart, 1);
        world.sets(creator, &creation("d/bob/set", &[("pubsub#title", "x")]));
        world.configure(|config| config.admins = vec!["fay@example.org".into()]);
        let title = format!(
            "<configure node='d/bob/set'>{}</configure>",
            form(&[("pubsub#title", "y")])
        );
        assert_has(&world.pubsub("fay", "owner", &title), DONE);
        sell(&mut world);
        assert!(commands(&mut world, "fay"));
        assert!(!commands(&mut world, "dan"));
    }
}

#[test]
fn a_guest_locks_neither_the_owner_nor_the_thing_out() {
    let mut world = household(Topology::Apart, 1);
    request(&mut world, "ann", &rule("Control", true, ""));
    let closed = [("pubsub#access_model", "whitelist")];
    assert_has(
        &world.pubsub("cy", "set", &creation("d/bob/set", &closed)),
        "<forbidden ",
    );
    world.sets("cy", "<create node='d/bob/set'/>");
    let closing = format!("<configure node='d/bob/set'>{}</configure>", form(&closed));
    assert_has(&world.pubsub("cy", "owner", &closing), "<forbidden ");
    assert!(commands(&mut world, "ann") && commands(&mut world, "cy"));
}
