//! Tests of the things service that conversations cannot express: faults, time, random input, and cryptography.

mod bridge;
mod errands;
mod faults;
mod lifecycle;
mod older;
mod pages;
pub(crate) mod profiles;
pub(crate) mod readings;
pub(crate) mod rollouts;
mod search;
mod sparkplug;
mod tokens;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::world::World;
use heronry_broker::link::Conn;
use heronry_broker::shard::{Account, Config};
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{Lone, Topology};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};
use heronry_xmpp::xep::iot::Generation;
use heronry_xmpp::xml::{CLIENT, Element, Limits};

const SERVICE: &str = "things.example.org";
const TWIN: &str = "lamp@things.example.org";
const REGISTER: &str = "<register xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='secret'/></register>";
const CLAIM: &str = "<mine xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='secret'/></mine>";
const CAN_READ: &str = "<canRead xmlns='urn:xmpp:iot:provisioning' jid='guest@example.org'/>";
const OPEN: &str = "<stream:stream to='example.org' version='1.0' xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'>";

fn iq(type_: &str, to: &str, payload: &str) -> String {
    format!("<iq type='{type_}' id='q' to='{to}'>{payload}</iq>")
}

/// The result for an iq that was heard.
fn result(request: &Element, payload: &str) -> String {
    format!(
        "<iq type='result' id='{}' to='{}'>{payload}</iq>",
        request.attr("id").unwrap(),
        request.attr("from").unwrap()
    )
}

/// A rule of the lamp, for the guest unless `scope` says otherwise.
fn rule(action: &str, allow: bool, scope: &str) -> String {
    let attributes = format!("jid='lamp@example.org' remoteJid='guest@example.org' result='{allow}'");
    iq(
        "set",
        SERVICE,
        &format!("<{action}Rule xmlns='urn:heronry:things:rules:0' {attributes}>{scope}</{action}Rule>"),
    )
}

fn stanzas(xml: &str) -> Vec<Element> {
    Element::parse(format!("<all xmlns='{CLIENT}'>{xml}</all>"), &Limits::trusted())
        .unwrap()
        .into_children()
        .collect()
}

#[track_caller]
fn only(xml: &str) -> Element {
    let mut all = stanzas(xml);
    assert_eq!(all.len(), 1, "{xml}");
    all.remove(0)
}

fn payload(stanza: &Element) -> &Element {
    stanza.children().next().unwrap()
}

fn text(element: &Element) -> String {
    String::from_utf8(element.to_bytes().into()).unwrap()
}

#[track_caller]
fn has(heard: &str, part: &str) {
    assert!(heard.contains(part), "no {part} in: {heard}");
}

fn full(name: &str) -> FullJid {
    FullJid::parse(&format!("{name}@example.org/a")).unwrap()
}

/// A cluster in which these are connected.
fn cluster(seed: u64, names: impl IntoIterator<Item = impl std::fmt::Display>) -> World {
    let steps: Vec<String> = names
        .into_iter()
        .map(|name| format!("{name}/a connects managed"))
        .collect();
    let conversation = Conversation::read(&steps.join("\n")).unwrap();
    let mut world = World::stage(Topology::Apart, seed, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    world
}

/// The result of a request to the service of a cluster.
fn ask(world: &mut World, name: &str, type_: &str, payload: &str) -> Element {
    world.say(&full(name), &only(&iq(type_, SERVICE, payload)));
    let answer = world.hear(&full(name)).unwrap();
    assert_eq!(answer.attr("type"), Some("result"), "{payload}: {}", text(&answer));
    answer
}

/// A lone broker with all generations.
fn lone(configure: impl FnOnce(&mut Config)) -> Lone {
    Lone::new(|_, config, _| {
        config.things.generations = Generation::ALL.into();
        configure(config);
    })
}

fn authenticated(broker: &mut Lone, name: &str) -> Conn {
    let (conn, _) = broker.connect(OPEN);
    let initial = BASE64.encode(format!("\0{name}\0secret"));
    broker.say(
        conn,
        &format!("<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{initial}</auth>{OPEN}"),
    );
    conn
}

/// An available resource of a new account.
fn join(broker: &mut Lone, name: &str) -> Conn {
    let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("secret").unwrap(), b"salt", 4096).unwrap();
    broker.add(Account {
        jid: full(name).bare(),
        keys: vec![keys],
    });
    let conn = authenticated(broker, name);
    has(
        &broker.say(
            conn,
            "<iq id='b' type='set'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq><presence/>",
        ),
        "<jid>",
    );
    conn
}

/// A lamp that has accepted the bridge, its owner, and a guest.
fn household(broker: &mut Lone) -> [Conn; 3] {
    let [lamp, owner, guest] = ["lamp", "owner", "guest"].map(|name| join(broker, name));
    broker.say(lamp, &iq("set", SERVICE, REGISTER));
    has(&broker.say(owner, &iq("set", SERVICE, CLAIM)), "<claimed ");
    let claimed = only(&broker.heard(lamp));
    broker.say(lamp, &result(&claimed, ""));
    broker.say(
        lamp,
        &iq(
            "set",
            SERVICE,
            "<bridge xmlns='urn:heronry:things:0' generation='xep'/>",
        ),
    );
    [lamp, owner, guest]
}

fn bare(name: &str) -> BareJid {
    full(name).bare()
}

#[test]
fn conversations_of_the_newest_generation_come_true_in_the_two_before() {
    for script in [
        include_str!("../../conversations/things_nfi_bridge.txt"),
        include_str!("../../conversations/things_nfi_geo.txt"),
        include_str!("../../conversations/things_nfi_registry.txt"),
        include_str!("../../conversations/things_nfi_sox.txt"),
        include_str!("../../conversations/things_nfi_twins.txt"),
        include_str!("../../conversations/things_nfi_updates.txt"),
    ] {
        for generation in ["ieee", "nf"] {
            let conversation = Conversation::read(&script.replace("nfi", generation)).unwrap();
            conversation::play(&conversation, &mut World::stage(Topology::Apart, 1, &conversation)).unwrap();
        }
    }
}

#[test]
fn only_what_is_switched_on_is_offered() {
    let answer = |configure: fn(&mut Config), type_, payload: &str| {
        let mut broker = Lone::new(|_, config, _| configure(config));
        let lamp = join(&mut broker, "lamp");
        broker.say(lamp, &iq(type_, SERVICE, payload))
    };
    let features = answer(|_| {}, "get", "<query xmlns='http://jabber.org/protocol/disco#info'/>");
    assert!(
        features.contains("urn:xmpp:iot:discovery") && !features.contains(":1.0"),
        "{features}"
    );
    has(
        &answer(|_| {}, "get", "<search xmlns='urn:nfi:iot:disco:1.0'/>"),
        "nfi is not enabled",
    );
    has(
        &answer(|config| config.things.enabled = false, "set", REGISTER),
        "<remote-server-not-found ",
    );
    has(
        &answer(|config| config.feature_level = 7, "set", REGISTER),
        "<service-unavailable ",
    );
}
