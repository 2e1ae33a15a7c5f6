//! Requests that visit several shards, repeated while they run: every device hears what it would have heard without the
//! repeat.

use std::collections::BTreeSet;

use crate::world::World;
use heronry_broker::testkit::conversation::{self, Conversation, How, Stage};
use heronry_broker::testkit::{Fault, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{Element, Limits, StreamPrefixes};

/// Each shard has one of these at least.
const OTHERS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// What makes a request come again.
#[derive(Clone, Copy, Debug)]
enum Repeat {
    /// Its device loses the socket and resumes.
    Resumption,
    /// The same, at the other edge.
    OtherEdge,
    /// This shard gets another leader.
    Leader(usize),
}

fn full(name: &str) -> FullJid {
    FullJid::parse(&format!("{name}@example.org/a")).unwrap()
}

fn say(world: &mut World, name: &str, xml: &str) {
    let element = Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap();
    world.say(&full(name), &element);
}

fn iq(type_: &str, to: &str, payload: &str) -> String {
    format!("<iq type='{type_}' id='q' to='{to}'>{payload}</iq>")
}

fn to_things(type_: &str, payload: &str) -> String {
    iq(type_, "things.example.org", payload)
}

fn registry(verb: &str, thing: &str) -> String {
    let tag = format!("<str name='KEY' value='{thing}'/>");
    to_things("set", &format!("<{verb} xmlns='urn:xmpp:iot:discovery'>{tag}</{verb}>"))
}

/// A command of XEP-0133 with its form.
pub(crate) fn command(name: &str, fields: &[(&str, &str)]) -> String {
    let field = |(var, value): &(&str, &str)| format!("<field var='{var}'><value>{value}</value></field>");
    let fields: String = fields.iter().map(field).collect();
    let node = format!("http://jabber.org/protocol/admin#{name}");
    let form = format!("<x xmlns='jabber:x:data' type='submit'>{fields}</x>");
    let command = format!("<command xmlns='http://jabber.org/protocol/commands' node='{node}'>{form}</command>");
    iq("set", "example.org", &command)
}

/// What all devices hear, in no order, without what differs from run to run.
fn heard(world: &mut World) -> Vec<String> {
    let varying = regex::Regex::new(" (sessionid|created)='[^']*'").unwrap();
    let text = |(to, stanza): (FullJid, Element)| {
        let mut content = String::new();
        stanza.children().for_each(|child| child.write_str(&mut content, ""));
        format!(
            "{to} {} {:?} {}",
            stanza.name(),
            stanza.attr("type"),
            varying.replace_all(&content, "")
        )
    };
    let mut heard: Vec<String> = world.quiet().into_iter().map(text).collect();
    heard.sort();
    heard
}

/// What is heard when `admin` makes a request after the `setup` of each other device, with a repeat after so many
/// steps.
fn run(setup: fn(&mut World, &str), request: &str, repeat: Option<(Repeat, usize)>) -> Vec<String> {
    let connect = OTHERS.map(|name| format!("{name}/a connects")).join("\n");
    let conversation = Conversation::read(&format!("admin/a connects managed\n{connect}")).unwrap();
    let steps = repeat.map_or(0, |(_, steps)| steps);
    let world = &mut World::stage(Topology::Apart, steps as u64, &conversation);
    world.configure(|config| config.things.peers = vec![full("e").bare()]);
    conversation::play(&conversation, world).unwrap();
    assert_eq!(
        BTreeSet::from(OTHERS.map(|name| world.shard_of(&full(name).bare()))).len(),
        3
    );
    for name in OTHERS {
        setup(world, name);
    }
    world.quiet();
    say(world, "admin", request);
    for _ in 0..steps {
        world.step();
    }
    let (device, keep) = (world.told(&full("admin")), steps.is_multiple_of(4));
    match repeat {
        None => {}
        Some((Repeat::Leader(shard), _)) => world.fault(Fault::Leader {
            shard,
            keep_messages: keep,
            keep_batches: !steps.is_multiple_of(3),
        }),
        Some((how, _)) => {
            world.cut(&full("admin"));
            if matches!(how, Repeat::OtherEdge) {
                world.devices[device].roams += 1;
            }
            world.devices[device].comes(How::Resuming);
            // The request is still under way when it comes again: the resumption has waited for it in vain.
            world.run_with_stalled_peers();
            world.pass(std::time::Duration::from_secs(3));
            world.run_with_stalled_peers();
            assert_eq!(world.devices[device].log.resumed, 1);
        }
    }
    heard(world)
}

/// `expected` is a part of the answer, with how often it is heard.
#[track_caller]
fn check(setup: fn(&mut World, &str), request: &str, expected: (&str, usize)) {
    let leaders = (0..3).map(Repeat::Leader);
    check_after(
        [Repeat::Resumption, Repeat::OtherEdge].into_iter().chain(leaders),
        setup,
        request,
        expected,
    );
}

#[track_caller]
fn check_after(
    repeats: impl IntoIterator<Item = Repeat>,
    setup: fn(&mut World, &str),
    request: &str,
    expected: (&str, usize),
) {
    let once = run(setup, request, None);
    assert_eq!(once.concat().matches(expected.0).count(), expected.1, "{once:#?}");
    for repeat in repeats {
        for steps in [1, 2, 3, 4, 6, 8, 11, 16] {
            assert_eq!(
                run(setup, request, Some((repeat, steps))),
                once,
                "{repeat:?} after {steps} steps"
            );
        }
    }
}

fn register(world: &mut World, name: &str) {
    say(world, name, &registry("register", name));
    world.calm();
}

fn claim(world: &mut World, name: &str) {
    register(world, name);
    say(world, "admin", &registry("mine", name));
    world.calm();
}

fn be_available(world: &mut World, name: &str) {
    say(world, name, "<presence/>");
}

#[test]
fn a_claim_gets_its_thing_in_any_shard() {
    let world = World::new(Topology::Apart, 0, Vec::new());
    for shard in 0..3 {
        let thing = OTHERS
            .into_iter()
            .find(|name| world.shard_of(&full(name).bare()) == shard);
        check(register, &registry("mine", thing.unwrap()), ("<claimed ", 2));
    }
}

#[test]
fn a_list_of_things_is_whole() {
    check(
        claim,
        &to_things("get", "<getDevices xmlns='urn:heronry:things:rules:0'/>"),
        ("<thing ", 5),
    );
}

#[test]
fn a_distributed_search_asks_its_peer_once() {
    let search = to_things("get", "<search xmlns='urn:xmpp:iot:discovery' distributed='true'/>");
    let setup = |world: &mut World, name: &str| {
        claim(world, name);
        be_available(world, name);
        let subscribe = "<pubsub xmlns='http://jabber.org/protocol/pubsub'><subscribe node='nf:debby'/></pubsub>";
        say(world, name, &to_things("set", subscribe));
    };
    check(setup, &search, ("<query ", 1));
}

#[test]
fn a_sweep_tells_each_thing_once() {
    let ask = |world: &mut World, name: &str| {
        claim(world, name);
        say(
            world,
            name,
            &to_things(
                "get",
                "<isFriend xmlns='urn:xmpp:iot:provisioning' jid='admin@example.org'/>",
            ),
        );
    };
    check(
        ask,
        &to_things("set", "<clearCache xmlns='urn:heronry:things:rules:0'/>"),
        ("<clearCache ", 5),
    );
}

#[test]
fn a_list_of_nodes_is_whole() {
    let create = |world: &mut World, name: &str| {
        let create = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub'><create node='{name}'/></pubsub>");
        say(world, name, &iq("set", "pubsub.example.org", &create));
    };
    let items = "<query xmlns='http://jabber.org/protocol/disco#items'/>";
    check(create, &iq("get", "pubsub.example.org", items), ("<item ", 5));
}

#[test]
fn a_list_of_rooms_is_whole() {
    let create = |world: &mut World, name: &str| {
        let room = format!("{name}@conference.example.org");
        say(
            world,
            name,
            &format!("<presence to='{room}/n'><x xmlns='http://jabber.org/protocol/muc'/></presence>"),
        );
        let public = "<field var='muc#roomconfig_publicroom'><value>1</value></field>";
        let form = format!("<x xmlns='jabber:x:data' type='submit'>{public}</x>");
        say(
            world,
            name,
            &iq(
                "set",
                &room,
                &format!("<query xmlns='http://jabber.org/protocol/muc#owner'>{form}</query>"),
            ),
        );
    };
    let items = "<query xmlns='http://jabber.org/protocol/disco#items'/>";
    check(create, &iq("get", "conference.example.org", items), ("<item ", 5));
}

#[test]
fn a_multicast_reaches_each_recipient_once() {
    let address = |name: &str| format!("<address type='bcc' jid='{name}@example.org/a'/>");
    let addresses: String = OTHERS.into_iter().chain(["nobody"]).map(address).collect();
    let addresses = format!("<addresses xmlns='http://jabber.org/protocol/address'>{addresses}</addresses>");
    let message = format!("<message to='example.org' type='chat' id='m'><body>all</body>{addresses}</message>");
    check(be_available, &message, (">all<", 5));
}

#[test]
fn accounts_are_counted_once() {
    check(|_, _| {}, &command("get-online-users-num", &[]), (">6<", 1));
}

#[test]
fn a_new_account_is_not_in_its_own_way() {
    for jid in ["x@example.org", "y@example.org"] {
        let add = command("add-user", &[("accountjid", jid), ("password", "secret")]);
        check(|_, _| {}, &add, ("'completed'/>", 1));
    }
}

/// An announcement that is under way ends with its shard's leader.
#[test]
fn an_announcement_is_made_once() {
    let world = World::new(Topology::Apart, 0, Vec::new());
    let announce = command("announce", &[("announcement", "hear ye")]);
    check_after(
        [Repeat::Resumption, Repeat::OtherEdge],
        be_available,
        &announce,
        ("hear ye", 5),
    );
    let own = Repeat::Leader(world.shard_of(&full("admin").bare()));
    for steps in 1..16 {
        let heard = run(be_available, &announce, Some((own, steps)));
        assert_eq!(
            BTreeSet::from_iter(&heard).len(),
            heard.len(),
            "after {steps} steps: {heard:#?}"
        );
    }
}
