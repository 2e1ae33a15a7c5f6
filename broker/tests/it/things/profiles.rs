//! Devices that cannot be changed: Ann's MQTT client is the device, Bob its owner, and Cy a stranger.

use super::{CLAIM, REGISTER, SERVICE, has, iq, stanzas};
use crate::mqtt::rules::{apply_row, ask};
use crate::mqtt::rules_in_xmpp::{creation, form};
use crate::mqtt::{NOTHING, desk, desks, lasting, message, options, retained, with_will, world_of};
use crate::operations::restored;
use crate::world::World;
use heronry_broker::policy::{Action, CatalogueRow, LabelRow, PolicyRow, Question, RulesQuery};
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Stage as _};
use heronry_broker::testkit::{Fault, Seed, Topology};
use heronry_broker::things::Profile;
use heronry_mqtt::{Ack, Connect, Packet, Property, Publish, Reason, Version};
use heronry_xmpp::xep::iot::sensor_data::Response;

pub(super) const TWIN: &str = "ann@things.example.org";
const ON: &str = "<boolean name='On' value='true'/>";

/// A gateway whose devices are levels of its topics.
const VALVES: &str = r#"
name = "valves"

[[report]]
topics = ["site/${name}/valve-${node}"]
fields = [{ name = "Flow", type = "number", unit = "l/min" }]

[[control]]
name = "Label"
topic = "site/${name}/valve-${node}/set"
type = "string"
json = '{"label": "${value}", "note": "${node}: ${text}"}'
"#;

pub(super) fn with_profiles(mut world: World) -> World {
    world.configure(|config| {
        let shipped = ["tasmota", "home-assistant", "sparkplug"].map(Profile::shipped);
        let all = shipped.into_iter().chain([Profile::parse(VALVES)]);
        config.things.profiles = all.map(Result::unwrap).collect();
    });
    world
}

fn bridge(attributes: &str) -> String {
    let bridge = format!("<bridge xmlns='urn:heronry:things:0' generation='profile' {attributes}/>");
    iq("set", SERVICE, &bridge)
}

/// A registered thing, and its client, which has subscribed to a filter.
fn unclaimed(topology: Topology, seed: u64, attributes: &str, filter: &str) -> (World, usize) {
    let mut world = with_profiles(world_of(topology, seed));
    conversation::play(&desks(), &mut world).unwrap();
    // It is connected, and has published, before it has a profile.
    let device = world.subscriber("ann/device", filter, 1);
    world.publish(device, message("hello", "", 0));
    has(&world.stanza("ann", &iq("set", SERVICE, REGISTER)), "type='result'");
    has(&world.stanza("ann", &bridge(attributes)), "type='result'");
    (world, device)
}

fn claim((mut world, device): (World, usize)) -> (World, usize) {
    has(&world.stanza("bob", &iq("set", SERVICE, CLAIM)), "<claimed ");
    (world, device)
}

pub(super) fn claimed(attributes: &str, filter: &str) -> (World, usize) {
    claim(unclaimed(Topology::Apart, 1, attributes, filter))
}

pub(crate) fn tasmota() -> (World, usize) {
    claimed("profile='tasmota' name='Lamp'", "cmnd/#")
}

/// The fields that the owner reads, as `node/name value unit`, and its failures, sorted.
pub(super) fn read(world: &mut World, nodes: &str) -> Vec<String> {
    let request = format!("<req xmlns='urn:xmpp:iot:sensordata' seqnr='1' momentary='true'>{nodes}</req>");
    let mut lines = Vec::new();
    for stanza in stanzas(&world.stanza("bob", &iq("get", TWIN, &request))) {
        if let Some(Ok(Response::Readout(readout))) = stanza.children().next().map(Response::parse) {
            lines.extend(readout.failures.into_iter().map(|failure| failure.text));
            for field in readout.fields {
                let line = format!("{}/{} {} {}", field.node.id, field.name, field.value.text, field.unit);
                lines.push(line.trim_start_matches('/').trim_end().to_owned());
            }
        }
    }
    lines.sort();
    lines
}

fn set_request(parameters: &str) -> String {
    iq(
        "set",
        TWIN,
        &format!("<set xmlns='urn:xmpp:iot:control'>{parameters}</set>"),
    )
}

pub(crate) fn set(world: &mut World, parameters: &str) -> String {
    world.stanza("bob", &set_request(parameters))
}

fn allow(world: &mut World, action: &str, result: bool, scope: &str) {
    let attributes = format!("jid='ann@example.org' remoteJid='cy@example.org' result='{result}'");
    let rule = format!("<{action}Rule xmlns='urn:heronry:things:rules:0' {attributes}>{scope}</{action}Rule>");
    has(&world.stanza("bob", &iq("set", SERVICE, &rule)), "type='result'");
}

fn browse(world: &mut World, user: &str, operation: &str) -> String {
    let request = format!("<{operation} xmlns='urn:xmpp:iot:concentrators'/>");
    world.stanza(user, &iq("get", TWIN, &request))
}

#[test]
fn a_new_profile_reads_what_its_thing_has_retained_and_nothing_of_others() {
    let mut world = with_profiles(world_of(Topology::Apart, 1));
    conversation::play(&desks(), &mut world).unwrap();
    let [device, stranger] = ["ann/device", "cy/c"].map(|name| world.client(name));
    for (client, topic, payload) in [
        (device, "stat/ann/POWER", "ON"),
        (device, "tele/ann/STATE", r#"{"POWER":"OFF","Dimmer":40}"#),
        (device, "stat/ann/DIMMER", r#"{"Dimmer":50}"#),
        (stranger, "stat/ann/STATUS2", r#"{"StatusFWR":{"Version":"1.0.0"}}"#),
    ] {
        world.publish(client, retained(topic, payload));
        world.sleep(1);
    }
    world.import_value("tele/ann/LWT", "Online", None);
    has(&world.stanza("ann", &iq("set", SERVICE, REGISTER)), "type='result'");
    has(&world.stanza("ann", &bridge("profile='tasmota'")), "type='result'");
    let (mut world, _) = claim((world, device));
    assert_eq!(read(&mut world, ""), ["Dimmer 50 %", "On false", "Online true"]);
}

#[test]
fn a_new_profile_prefers_a_later_publish_of_its_thing_to_the_retained_value() {
    for qos in [0, 1] {
        let mut world = with_profiles(world_of(Topology::Apart, 1));
        conversation::play(&desks(), &mut world).unwrap();
        let device = world.client("ann/device");
        world.publish(device, retained("stat/ann/POWER", "ON"));
        world.sleep(1);
        world.publish(device, message("stat/ann/POWER", "OFF", qos));
        world.sleep(1);
        has(&world.stanza("ann", &iq("set", SERVICE, REGISTER)), "type='result'");
        has(&world.stanza("ann", &bridge("profile='tasmota'")), "type='result'");
        let (mut world, _) = claim((world, device));
        assert_eq!(read(&mut world, ""), ["On false"], "QoS {qos}");
    }
}

#[test]
fn tasmota_is_read_and_switched_and_its_publishes_stay_ordinary_ones() {
    for (topology, qos) in [
        (Topology::Apart, 0),
        (Topology::Together, 1),
        (Topology::Alone, 0),
        (Topology::Alone, 2),
    ] {
        let (mut world, lamp) = claim(unclaimed(topology, 1, "profile='tasmota'", "cmnd/ann/#"));
        let dashboard = world.subscriber("dan/c", "#", 0);
        let sent = [
            ("tele/ann/STATE", r#"{"POWER":"OFF","Dimmer":40,"Wifi":{"Signal":-61}}"#),
            (
                "tele/ann/SENSOR",
                r#"{"ENERGY":{"Power":"8.50"},"AM2301":{"Temperature":21.5,"Humidity":null},"TempUnit":"C"}"#,
            ),
            ("tele/other/STATE", r#"{"POWER":"ON"}"#),
        ];
        for (topic, payload) in sent {
            world.publish(lamp, message(topic, payload, qos));
        }
        assert_eq!(
            world.got(dashboard),
            sent.map(|(topic, payload)| format!("{topic} {payload}"))
        );
        let fields = [
            "AM2301.Temperature 21.5 °C",
            "Dimmer 40 %",
            "On false",
            "Power 8.50 W",
            "Signal -61 dBm",
        ];
        assert_eq!(read(&mut world, ""), fields);
        assert_eq!(set(&mut world, ON), "", "the result waits for the lamp");
        assert_eq!(world.got(lamp), ["cmnd/ann/POWER ON"]);
        assert_eq!(world.got(dashboard), NOTHING);
        world.publish(lamp, message("stat/ann/POWER", "ON\0", qos));
        has(&world.stanzas_of("bob"), "<setResponse ");
        assert!(read(&mut world, "").contains(&"On true".to_owned()));
    }
}

#[test]
fn a_will_tells_the_twin_that_the_device_is_gone() {
    let (mut world, _) = tasmota();
    let mut connect = with_will(Connect::default(), 0);
    let will = connect.will.as_mut().unwrap();
    (will.topic, will.payload) = ("tele/Lamp/LWT".into(), "Offline".into());
    let lamp = world.client_with("ann/second", connect);
    world.publish(lamp, retained("tele/Lamp/LWT", "Online"));
    assert_eq!(read(&mut world, ""), ["Online true"]);
    world.leave_silently(lamp);
    world.sleep(1);
    assert_eq!(read(&mut world, ""), ["Online false"]);
}

#[test]
fn a_stranger_neither_feeds_the_twin_nor_reaches_the_claimed_device() {
    let (mut world, lamp) = unclaimed(Topology::Apart, 1, "profile='tasmota' name='Lamp'", "cmnd/#");
    let (owner, stranger) = (world.client("bob/c"), world.client("cy/c"));
    let reaches = |world: &mut World, client| {
        for qos in [0, 1, 2] {
            // The second is the topic of all Tasmota devices.
            world.publish(client, message("cmnd/Lamp/POWER", "ON", qos));
            world.publish(client, message("cmnd/tasmotas/POWER", "ON", qos));
        }
        world.got(lamp).len()
    };
    assert_eq!(reaches(&mut world, stranger), 6, "nobody owns it yet");
    let (mut world, _) = claim((world, lamp));
    assert_eq!((reaches(&mut world, stranger), reaches(&mut world, owner)), (0, 6));
    assert!(
        world
            .incidents
            .iter()
            .any(|incident| incident.detail.contains("cy@example.org"))
    );

    let item = "<item><payload xmlns='urn:heronry:payload:0'>ON</payload></item>";
    let publish = format!("<publish node='cmnd/Lamp/POWER'>{item}</publish>");
    has(&world.pubsub("cy", "set", &publish), "type='result'");
    world.publish(stranger, retained("cmnd/Lamp/POWER", "ON"));
    assert_eq!(world.subscribe(lamp, "cmnd/Lamp/POWER", options(0)), Reason(0));
    assert_eq!(world.got(lamp), NOTHING);
    has(&world.stanza("cy", &set_request(ON)), "<forbidden ");

    allow(
        &mut world,
        "canControl",
        true,
        "<partial><parameter name='On'/></partial>",
    );
    assert_eq!(reaches(&mut world, stranger), 0, "a topic can set more than `On`");
    allow(&mut world, "canControl", true, "");
    assert_eq!(reaches(&mut world, stranger), 6);
    allow(&mut world, "canControl", false, "<node nodeId='0x4773'/>");
    assert_eq!(reaches(&mut world, stranger), 0, "a topic can set any node");
    allow(&mut world, "canControl", false, "");
    assert_eq!(reaches(&mut world, stranger), 0);

    world.publish(lamp, message("stat/Lamp/POWER", "OFF", 1));
    world.publish(stranger, message("stat/Lamp/POWER", "ON", 1));
    world.publish(owner, message("stat/Lamp/POWER", "ON", 1));
    assert_eq!(read(&mut world, ""), ["On false"]);
}

#[test]
fn all_clients_of_a_thing_stay_in_its_shard_and_a_fleet_gets_no_profile() {
    let (mut world, _) = tasmota();
    let more = Vec::from_iter((0..16).map(|number| world.subscriber(&format!("ann/{number}"), "cmnd/#", 1)));
    let fleet = Vec::from_iter((0..16).map(|number| world.client(&format!("cy/{number}"))));
    world.publish(fleet[15], message("cmnd/Lamp/POWER", "OFF", 1));
    set(&mut world, ON);
    for client in more {
        assert_eq!(world.got(client), ["cmnd/Lamp/POWER ON"]);
    }
    world.stanza("cy", &iq("set", SERVICE, REGISTER));
    has(&world.stanza("cy", &bridge("profile='tasmota'")), "share this account");
}

#[test]
fn what_cannot_be_read_is_counted_and_shown_and_leaves_no_former_value() {
    let (mut world, lamp) = tasmota();
    let sensor = |payload: &str| message("tele/Lamp/SENSOR", payload, 1);
    world.publish(lamp, sensor("\u{feff}{\"ENERGY\":{\"Power\":\"21.5\"}}\0"));
    world.publish(lamp, sensor(r#"{"ENERGY":{"Power":"21,5","Voltage":230}}"#));
    world.drain();
    let reported = world.incidents.iter().filter(|it| it.cause.name() == "unreadable");
    assert_eq!(Vec::from_iter(reported.map(|it| &*it.topic)), ["tele/Lamp/SENSOR"]);
    let shown = "LastUnreadable tele/Lamp/SENSOR: `Power` is `21,5`, whose comma is ambiguous";
    assert_eq!(
        read(&mut world, ""),
        [
            shown,
            "Unreadable 1",
            "Voltage 230 V",
            "`Power` is unknown: it is `21,5`, whose comma is ambiguous"
        ]
    );
    let nodes = Vec::from_iter((0..65).map(|node| format!(r#""{node}":{{"Power":1}}"#)));
    let bad = [
        ("{\"ENERGY\":".to_owned(), "no JSON"),
        ("[".repeat(1000), "no JSON"),
        (" ".repeat(70_000), "65536 bytes"),
        (r#"{"ENERGY":{"Power":"\u0001"}}"#.to_owned(), "control character"),
        (
            r#"{"\u0001":{"Humidity":1},"ENERGY":{"Power":null}}"#.to_owned(),
            "control character",
        ),
        (format!(r#"{{"ZbReceived":{{{}}}}}"#, nodes.join(",")), "64 nodes"),
    ];
    for (count, (payload, reason)) in (2..).zip(bad) {
        world.publish(lamp, sensor(r#"{"ENERGY":{"Power":1}}"#));
        world.clients[lamp].answers.clear();
        world.publish(lamp, sensor(&payload));
        assert!(!world.reason(lamp).is_error());
        let fields = read(&mut world, "");
        has(&fields[0], reason);
        assert_eq!(fields[1], format!("Unreadable {count}"));
        has(&fields[2], "`Power` is unknown");
    }
}

#[test]
fn a_wrong_request_is_refused_and_sends_nothing() {
    let (mut world, lamp) = tasmota();
    for (attributes, reason) in [
        ("profile='shelly'", "no profile `shelly`"),
        ("profile='tasmota' name='#'", "`#`"),
    ] {
        has(&world.stanza("ann", &bridge(attributes)), reason);
    }
    for (wrong, reason) in [
        ("<boolean name='Of' value='true'/>", "<item-not-found "),
        ("<int name='Dimmer' value='101'/>", "is above 100"),
        ("<string name='Dimmer' value='1; Reset 1'/>", "no number"),
        ("<node nodeId='0x4773'/>", "<item-not-found "),
    ] {
        has(&set(&mut world, &format!("{wrong}{ON}")), reason);
    }
    assert_eq!(world.got(lamp), NOTHING);
    world.set_level(heronry_broker::levels::EVERY_THING - 1);
    has(&world.stanza("ann", &bridge("profile='tasmota'")), "feature level 16");
}

#[test]
fn control_fails_or_waits_while_the_device_is_away_and_times_out_when_it_is_silent() {
    let (mut world, lamp) = tasmota();
    set(&mut world, ON);
    assert_eq!(world.got(lamp), ["cmnd/Lamp/POWER ON"]);
    world.sleep(31);
    has(&world.stanzas_of("bob"), "<remote-server-timeout ");
    world.leave_silently(lamp);
    has(&set(&mut world, ON), "<recipient-unavailable ");
    let wait = "<wait xmlns='urn:heronry:things:0' seconds='600'/>";
    has(&set(&mut world, &format!("{ON}{wait}")), "<queued ");
    let again = world.client("ann/again");
    world.publish(again, message("tele/Lamp/LWT", "Online", 0));
    world.subscribe(again, "cmnd/Lamp/#", options(0));
    assert_eq!(world.got(again), ["cmnd/Lamp/POWER ON"]);
    world.stanza("bob", "<presence/>");
    world.publish(again, message("stat/Lamp/RESULT", r#"{"POWER":"ON"}"#, 0));
    has(&world.stanzas_of("bob"), "<setResponse ");
}

#[test]
fn control_that_may_wait_and_needs_no_confirmation_outlives_a_dead_link_until_its_time_is_over() {
    for (away, count) in [(40, 1), (601, 0)] {
        let (mut world, site) = claimed("profile='valves'", "site/+/+/set");
        world.publish(site, message("site/ann/valve-1", r#"{"Flow": 1}"#, 0));
        world.clients[site].is_stalled = true;
        let wait = "<wait xmlns='urn:heronry:things:0' seconds='600'/>";
        set(
            &mut world,
            &format!("<node nodeId='1'/><string name='Label' value='a'/>{wait}"),
        );
        assert_eq!(world.got(site).len(), 1);
        world.sleep(away);
        world.reconnect(site);
        assert_eq!(world.got(site).len(), count);
    }
}

#[test]
fn control_that_may_wait_outlives_a_dead_link_whatever_the_device_has_reported_before() {
    for reported in ["ON", "OFF"] {
        let (mut world, lamp) = tasmota();
        world.publish(
            lamp,
            message("stat/Lamp/RESULT", &format!(r#"{{"POWER":"{reported}"}}"#), 0),
        );
        world.clients[lamp].is_stalled = true;
        set(
            &mut world,
            &format!("{ON}<wait xmlns='urn:heronry:things:0' seconds='600'/>"),
        );
        assert_eq!(world.got(lamp), ["cmnd/Lamp/POWER ON"]);
        world.sleep(40);
        world.reconnect(lamp);
        assert_eq!(world.got(lamp), ["cmnd/Lamp/POWER ON"]);
    }
}

#[test]
fn a_device_that_returns_to_its_session_gets_what_is_desired() {
    let (mut world, lamp) = tasmota();
    world.leave_silently(lamp);
    let state = r#"<state xmlns='urn:heronry:things:0'>{"state": {"desired": {"Dimmer": 20, "Mood": 1}}}</state>"#;
    has(&world.stanza("bob", &iq("set", TWIN, state)), "type='result'");
    assert!(world.reconnect(lamp));
    assert_eq!(world.got(lamp), ["cmnd/Lamp/Dimmer 20"]);
}

#[test]
fn a_registration_in_json_chooses_a_profile() {
    let mut world = with_profiles(crate::mqtt::world());
    let lamp = world.client("ann/device");
    let registration = r#"{"tags": {"KEY": "secret"}, "profile": "tasmota", "name": "Lamp"}"#;
    world.publish(lamp, message("$things/register", registration, 1));
    world.publish(lamp, message("stat/Lamp/POWER2", "ON", 0));
    assert_eq!(read(&mut claim((world, lamp)).0, ""), ["On2 true"]);
}

#[test]
fn a_thing_is_disowned_without_being_asked() {
    let (mut world, lamp) = tasmota();
    world.publish(lamp, message("stat/Lamp/POWER", "ON", 1));
    let disown = "<disown xmlns='urn:xmpp:iot:discovery' jid='ann@example.org'/>";
    has(&world.stanza("bob", &iq("set", SERVICE, disown)), "type='result'");
    has(&set(&mut world, ON), "<forbidden ");
    assert_eq!(world.rows_in(Table::ThingTwin), 0);
}

#[test]
fn devices_behind_a_gateway_are_nodes_and_a_value_stays_text_in_a_command() {
    let (mut world, gateway) = claimed("profile='valves'", "site/ann/+/set");
    world.publish(gateway, message("site/ann/valve-7", "\"3.5\"", 0));
    world.publish(gateway, message("site/ann/valve-8", "4", 0));
    assert_eq!(read(&mut world, ""), ["7/Flow 3.5 l/min", "8/Flow 4 l/min"]);
    assert_eq!(read(&mut world, "<node nodeId='8'/>"), ["8/Flow 4 l/min"]);
    let listed = |world: &mut World, user| {
        let result = super::only(&browse(world, user, "getAllNodes"));
        let nodes = super::payload(&result).children();
        Vec::from_iter(nodes.filter_map(|node| node.attr("nodeId").map(str::to_owned)))
    };
    assert_eq!(listed(&mut world, "bob"), ["7", "8"]);
    has(&browse(&mut world, "bob", "containsNode nodeId='9'"), ">false<");
    has(&browse(&mut world, "bob", "getNode nodeId='7'"), "nodeId='7'");
    has(&browse(&mut world, "cy", "getAllNodes"), "<forbidden ");
    allow(&mut world, "canRead", true, "<node nodeId='8'/>");
    assert_eq!(listed(&mut world, "cy"), ["8"]);
    for node in ["7", "9"] {
        has(
            &browse(&mut world, "cy", &format!("getNode nodeId='{node}'")),
            "<forbidden ",
        );
    }

    let label = r#"<node nodeId='7'/><string name='Label' value='","open":"${name}'/>"#;
    has(&set(&mut world, label), "<setResponse ");
    let command = r#"site/ann/valve-7/set {"label":"\",\"open\":\"${name}","note":"7: \",\"open\":\"${name}"}"#;
    assert_eq!(world.got(gateway), [command]);
}

/// Descriptions in the manner of Zigbee2MQTT, of ESPHome, and of a whole device.
const DESCRIPTIONS: [(&str, &str); 6] = [
    (
        "homeassistant/sensor/0x01/temperature/config",
        r#"{"state_topic":"z2m/hall","value_template":"{{ value_json.temperature }}","unit_of_measurement":"°C"}"#,
    ),
    (
        "homeassistant/binary_sensor/0x01/contact/config",
        r#"{"state_topic":"z2m/hall","value_template":"{{ value_json['contact'] }}","payload_on":false,"payload_off":true}"#,
    ),
    (
        "homeassistant/light/0x02/light/config",
        r#"{"schema":"json","brightness":true,"state_topic":"z2m/desk","command_topic":"z2m/desk/set"}"#,
    ),
    (
        "homeassistant/switch/ann/relay/config",
        r#"{"~":"esp/switch/relay","stat_t":"~/state","cmd_t":"~/set"}"#,
    ),
    (
        "homeassistant/device/pump/config",
        r#"{"stat_t":"pump/now","cmps":{
            "speed":{"p":"number","val_tpl":"{{value_json.rpm|int}}","cmd_t":"pump/a/set","cmd_tpl":"{\"rpm\":{{ value }}}","max":900},
            "load":{"p":"sensor","val_tpl":"{{ value_json.load * 10 }}"}}}"#,
    ),
    ("homeassistant/tag/0x01/reader/config", r#"{"state_topic":"z2m/hall"}"#),
];

fn discovered() -> (World, usize) {
    let (mut world, gateway) = claimed("profile='home-assistant'", "+/+/set");
    for (topic, description) in DESCRIPTIONS {
        world.publish(gateway, retained(topic, description));
    }
    (world, gateway)
}

#[test]
fn devices_describe_themselves_as_they_do_to_home_assistant() {
    let (mut world, gateway) = discovered();
    for filter in ["esp/switch/relay/set", "homeassistant/status"] {
        world.subscribe(gateway, filter, options(0));
    }
    for (topic, payload) in [
        ("z2m/hall", r#"{"temperature":19.25,"contact":true}"#),
        ("z2m/desk", r#"{"state":"OFF","brightness":3}"#),
        ("esp/switch/relay/state", "OFF"),
        ("pump/now", r#"{"rpm":"600","load":2}"#),
    ] {
        world.publish(gateway, message(topic, payload, 0));
    }
    let fields = read(&mut world, "");
    let hall = ["0x01/contact false", "0x01/temperature 19.25 °C"];
    let others = [
        "0x02/light false",
        "0x02/light.brightness 3",
        "pump/load 20",
        "pump/speed 600",
        "relay false",
    ];
    assert_eq!(fields, [&hall[..], &others].concat());

    set(&mut world, "<boolean name='relay' value='true'/>");
    set(&mut world, "<node nodeId='pump'/><int name='speed' value='700'/>");
    let light = "<node nodeId='0x02'/><boolean name='light' value='true'/><int name='light.brightness' value='200'/>";
    set(&mut world, light);
    let commands = [
        "esp/switch/relay/set ON",
        r#"pump/a/set {"rpm":700}"#,
        r#"z2m/desk/set {"state":"ON"}"#,
        r#"z2m/desk/set {"brightness":200}"#,
    ];
    assert_eq!(world.got(gateway), commands);
    world.publish(gateway, message("z2m/desk", r#"{"state":"ON","brightness":3}"#, 0));
    assert_eq!(world.stanzas_of("bob"), "");
    world.publish(gateway, message("z2m/desk", r#"{"state":"ON","brightness":200}"#, 0));
    has(&world.stanzas_of("bob"), "<setResponse ");

    let stranger = world.client("cy/c");
    world.publish(stranger, message("homeassistant/status", "online", 0));
    world.publish(stranger, retained(DESCRIPTIONS[0].0, ""));
    assert_eq!(world.got(gateway), ["homeassistant/status online"]);
    world.publish(gateway, retained(DESCRIPTIONS[1].0, ""));
    world.publish(gateway, message("z2m/hall", r#"{"temperature":20,"contact":false}"#, 0));
    assert_eq!(read(&mut world, "<node nodeId='0x01'/>"), ["0x01/temperature 20 °C"]);
}

#[test]
fn descriptions_outlive_a_restore_and_a_split_and_end_with_their_account() {
    let (world, _) = discovered();
    let mut world = with_profiles(restored::restore(&restored::rows(&world)));
    assert_eq!(world.rows_in(Table::ThingDescription), 5);
    world.split(2 * world.disks().count() as u16);
    let gateway = world.client("ann/again");
    world.publish(gateway, message("z2m/hall", r#"{"temperature":18}"#, 1));
    assert_eq!(world.rows_in(Table::ThingTwin), 1);
    let ann = desk("ann").bare();
    world.administer(world.shard_of(&ann), heronry_broker::shard::Administer::Delete(ann));
    world.sleep(5);
    assert_eq!(world.rows_in(Table::ThingDescription), 0);
}

/// A field of protobuf that has a length.
pub(super) fn nested(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[tag << 3 | 2, u8::try_from(content.len()).unwrap()], &content[..]].concat()
}

fn sparkplug(topic: &str, metrics: &[&[&[u8]]]) -> Publish {
    let payload = Vec::from_iter(metrics.iter().flat_map(|parts| nested(2, parts)));
    Publish {
        payload: payload.into(),
        ..message(&format!("spBv1.0/plant/{topic}"), "", 0)
    }
}

#[test]
fn sparkplug_births_name_the_aliases_of_data_and_commands() {
    let (mut world, edge) = claimed("profile='sparkplug' name='E1'", "spBv1.0/plant/DCMD/E1/#");
    world.subscribe(edge, "spBv1.0/plant/NCMD/E1", options(1));
    let name = |name: &str| nested(1, &[name.as_bytes()]);
    let (alias, datatype) = (|alias: u8| [2 << 3, alias], |datatype: u8| [4 << 3, datatype]);
    let (float, flag) = (
        |number: f32| [&[12 << 3 | 5][..], &number.to_le_bytes()].concat(),
        |flag: u8| [14 << 3, flag],
    );
    let unit = nested(9, &[&nested(1, &[b"engUnit"]), &nested(2, &[&nested(8, &[b"bar"])])]);
    let minus_two = [10 << 3, 0xfe, 0xff, 0xff, 0xff, 0x0f];
    let rebirth: [&[u8]; 3] = [&name("Node Control/Rebirth"), &datatype(11), &flag(0)];
    let offset: [&[u8]; 4] = [&name("Offset"), &alias(1), &datatype(2), &minus_two];
    world.publish(edge, sparkplug("NBIRTH/E1", &[&rebirth, &offset]));
    let pressure: [&[u8]; 5] = [&name("Pressure"), &alias(2), &datatype(9), &unit, &float(1.5)];
    let running: [&[u8]; 4] = [&name("Motor/On"), &alias(3), &datatype(11), &flag(0)];
    world.publish(edge, sparkplug("DBIRTH/E1/press", &[&pressure, &running]));
    world.publish(edge, sparkplug("DDATA/E1/press", &[&[&alias(2), &float(2.1)]]));
    world.publish(
        edge,
        sparkplug("DDATA/E1/press", &[&[&alias(2), &[5 << 3, 1], &float(9.0)]]),
    );
    world.publish(edge, sparkplug("DDATA/E2/press", &[&[&alias(2), &float(9.0)]]));
    let press = ["press/Motor/On false", "press/Online true", "press/Pressure 2.1 bar"];
    assert_eq!(
        read(&mut world, ""),
        [&["Offset -2", "Online true"][..], &press].concat()
    );

    assert_eq!(
        set(
            &mut world,
            "<node nodeId='press'/><boolean name='Motor/On' value='true'/>"
        ),
        ""
    );
    has(
        &set(&mut world, "<boolean name='Node Control/Rebirth' value='true'/>"),
        "<setResponse ",
    );
    has(&set(&mut world, "<int name='Offset' value='40000'/>"), "data type");
    let [command, again] = &std::mem::take(&mut world.clients[edge].messages)[..] else {
        panic!("two commands");
    };
    let contains = |publish: &Publish, part: &[u8]| publish.payload.windows(part.len()).any(|window| window == part);
    assert_eq!(command.topic.as_str(), "spBv1.0/plant/DCMD/E1/press");
    assert!(contains(command, &alias(3)) && !contains(command, b"Motor"));
    assert!(command.payload.ends_with(&[datatype(11), flag(1)].concat()));
    assert_eq!(again.topic.as_str(), "spBv1.0/plant/NCMD/E1");
    assert!(contains(again, &name("Node Control/Rebirth")));
    world.publish(edge, sparkplug("DDATA/E1/press", &[&[&alias(3), &flag(1)]]));
    has(&world.stanzas_of("bob"), "<setResponse ");

    world.publish(edge, sparkplug("DDEATH/E1/press", &[]));
    assert_eq!(read(&mut world, "<node nodeId='press'/>")[2], "press/Online false");
    world.publish(edge, sparkplug("NDATA/E1", &[&[&alias(9), &flag(1)]]));
    has(&read(&mut world, "")[0], "no birth has named the metric `9`");
    world.publish(edge, message("spBv1.0/plant/NBIRTH/E1", "ON", 0));
    has(&read(&mut world, "")[0], "no Sparkplug B");
    world.publish(edge, sparkplug("NDATA/E1", &[&[&alias(1), &[10 << 3, 7]]]));
    has(
        &read(&mut world, "").concat(),
        "`Offset` is unknown: its birth could not be read",
    );
}

#[test]
fn a_leader_that_dies_loses_no_report_repeats_no_command_and_lets_no_stranger_in() {
    for seed in 0..24 {
        let (mut world, lamp) = claim(unclaimed(Topology::Apart, seed, "profile='tasmota'", "cmnd/#"));
        let (stranger, mut draw) = (world.client("cy/c"), Seed::new(seed));
        world.say(&desk("bob"), &super::only(&set_request(ON)));
        for level in 1..=5 {
            world.send_publish(lamp, message("stat/ann/RESULT", &format!(r#"{{"Dimmer":{level}}}"#), 1));
            world.send_publish(stranger, message("cmnd/ann/POWER", "OFF", 1));
        }
        world.run(draw.below(80));
        world.fault(Fault::Leader {
            shard: world.shard_of(&desk("ann").bare()),
            keep_messages: seed & 1 == 0,
            keep_batches: seed & 2 == 0,
        });
        world.sleep(5);
        assert_eq!(world.got(lamp), ["cmnd/ann/POWER ON"], "seed {seed}");
        world.publish(lamp, message("stat/ann/POWER", "ON", 1));
        assert_eq!(
            world.stanzas_of("bob").matches("<setResponse ").count(),
            1,
            "seed {seed}"
        );
        assert_eq!(read(&mut world, ""), ["Dimmer 5 %", "On true"], "seed {seed}");
    }
}

#[test]
fn what_was_queued_without_a_lasting_right_is_withheld() {
    let (mut world, lamp) = unclaimed(Topology::Apart, 1, "profile='tasmota' name='Lamp'", "cmnd/#");
    let (owner, stranger) = (world.client("bob/c"), world.client("cy/c"));
    world.leave_silently(lamp);
    world.publish(stranger, message("cmnd/Lamp/POWER", "ON", 1));
    let (mut world, _) = claim((world, lamp));
    allow(&mut world, "canControl", true, "");
    world.publish(stranger, message("cmnd/Lamp/POWER", "TOGGLE", 1));
    allow(&mut world, "canControl", false, "");
    world.publish(owner, message("cmnd/Lamp/POWER", "OFF", 1));
    assert!(world.reconnect(lamp));
    assert_eq!(world.got(lamp), ["cmnd/Lamp/POWER OFF"]);
}

#[test]
fn a_message_that_is_handed_on_is_not_the_members_own() {
    let (mut world, _) = tasmota();
    let members = ["ann/1", "ann/2"].map(|name| world.subscriber(name, "$share/g/cmnd/#", 2));
    let stranger = world.client("cy/c");
    world.publish(stranger, message("cmnd/Lamp/POWER", "ON", 2));
    assert_eq!(members.map(|it| world.got(it)), [NOTHING; 2]);
}

/// The domain has two labels, and these nodes of Ann have the higher one as their own default.
fn with_secret_nodes(world: &mut World, nodes: &[&str]) {
    let label = |name: &str| LabelRow {
        name: name.to_owned(),
        ..LabelRow::default()
    };
    let catalogue = Some(CatalogueRow {
        labels: vec![label("open"), label("secret")],
        topics: Vec::new(),
    });
    let policy = PolicyRow::new("labels", Vec::new());
    apply_row(world, PolicyRow { catalogue, ..policy });
    let field = "<field var='sec-label#default-label'><value>secret</value></field>";
    for node in nodes {
        let form = format!("<configure><x xmlns='jabber:x:data' type='submit'>{field}</x></configure>");
        let created = world.pubsub("ann", "set", &format!("<create node='{node}'/>{form}"));
        has(&created, "type='result'");
    }
}

#[test]
fn a_twin_gets_nothing_that_the_default_label_of_its_node_restricts() {
    for (topology, qos) in [Topology::Apart, Topology::Alone]
        .into_iter()
        .flat_map(|topology| [0, 1, 2].map(|qos| (topology, qos)))
    {
        let (mut world, lamp) = claim(unclaimed(topology, 1, "profile='tasmota'", "cmnd/#"));
        with_secret_nodes(&mut world, &["tele/ann/SENSOR"]);
        let dashboard = world.subscriber("dan/c", "stat/#", 1);
        world.send_publish(lamp, message("tele/ann/SENSOR", r#"{"ENERGY":{"Power":8}}"#, qos));
        // Of two topics, the later message has the last word.
        world.send_publish(lamp, message("stat/ann/POWER", "ON", qos));
        world.send_publish(lamp, message("stat/ann/RESULT", r#"{"POWER":"OFF"}"#, qos));
        assert_eq!(world.got(dashboard).len(), 2);
        assert_eq!(read(&mut world, ""), ["On false"], "QoS {qos}");
    }
}

#[test]
fn a_twin_gets_no_will_that_the_default_label_of_its_node_restricts() {
    for (nodes, online) in [(&["tele/Lamp/LWT"][..], &[][..]), (&[], &["Online false"])] {
        let (mut world, lamp) = tasmota();
        with_secret_nodes(&mut world, nodes);
        world.publish(lamp, message("stat/Lamp/POWER", "ON", 1));
        let mut connect = with_will(Connect::default(), 0);
        let will = connect.will.as_mut().unwrap();
        (will.topic, will.payload) = ("tele/Lamp/LWT".into(), "Offline".into());
        let mortal = world.client_with("ann/second", connect);
        world.leave_silently(mortal);
        world.sleep(1);
        assert_eq!(read(&mut world, ""), [&["On true"], online].concat());
    }
}

#[test]
fn the_copy_of_a_birth_has_the_default_label_of_its_node() {
    let (mut world, edge) = claimed("profile='sparkplug'", "none");
    world.configure(|config| config.retains_births = true);
    with_secret_nodes(&mut world, &["spBv1.0/plant/NBIRTH/secret"]);
    for node in ["secret", "open"] {
        world.publish(edge, message(&format!("spBv1.0/plant/NBIRTH/{node}"), "m", 0));
    }
    let host = world.subscriber("dan/c", "$sparkplug/#", 0);
    world.calm();
    assert_eq!(world.got(host), ["$sparkplug/certificates/spBv1.0/plant/NBIRTH/open m"]);
}

#[test]
fn an_acknowledged_report_is_in_the_twin_where_there_are_labels_and_a_leader_dies() {
    for seed in 0..12 {
        let (mut world, lamp) = claim(unclaimed(Topology::Apart, seed, "profile='tasmota'", "cmnd/#"));
        with_secret_nodes(&mut world, &[]);
        for level in 1..=5 {
            world.send_publish(lamp, message("stat/ann/RESULT", &format!(r#"{{"Dimmer":{level}}}"#), 1));
        }
        world.run(Seed::new(seed).below(80));
        world.fault(Fault::Leader {
            shard: world.shard_of(&desk("ann").bare()),
            keep_messages: seed & 1 == 0,
            keep_batches: seed & 2 == 0,
        });
        world.sleep(5);
        assert_eq!(read(&mut world, ""), ["Dimmer 5 %"], "seed {seed}");
    }
}

#[test]
fn a_command_behind_a_full_window_is_withheld_when_its_caller_loses_the_right() {
    let dimmer = |level: u8| format!("<int name='Dimmer' value='{level}'/>");
    let desired = r#"<state xmlns='urn:heronry:things:0'>{"state": {"desired": {"Dimmer": 2}}}</state>"#;
    for way in ["publish", "control", "desired"] {
        for keeps_right in [true, false] {
            let (mut world, _) = claimed("profile='tasmota' name='Lamp'", "none");
            let narrow = Connect {
                properties: [Property::ReceiveMaximum(1)].into_iter().collect(),
                ..Connect::default()
            };
            let (lamp, guest) = (world.client_with("ann/slow", narrow), world.client("cy/c"));
            world.subscribe(lamp, "cmnd/#", options(1));
            allow(&mut world, "canControl", true, "");
            world.clients[lamp].is_stalled = true;
            set(&mut world, &dimmer(1));
            match way {
                "publish" => world.publish(guest, message("cmnd/Lamp/Dimmer", "2", 1)),
                "control" => drop(world.stanza("cy", &set_request(&dimmer(2)))),
                _ => drop(world.stanza("cy", &iq("set", TWIN, desired))),
            }
            set(&mut world, ON);
            allow(&mut world, "canControl", keeps_right, "");
            world.clients[lamp].is_stalled = false;
            let sent = world.clients[lamp].messages[0].id;
            world.mqtt_send(lamp, Packet::PubAck(Ack::new(sent)));
            let mut expected = vec!["cmnd/Lamp/Dimmer 1", "cmnd/Lamp/Dimmer 2", "cmnd/Lamp/POWER ON"];
            expected.retain(|command| keeps_right || !command.ends_with('2'));
            assert_eq!(world.got(lamp), expected, "{way}");
        }
    }
}

#[test]
fn the_next_owner_of_a_gateway_gets_nothing_that_its_nodes_have_reported_before() {
    let (mut world, gateway) = unclaimed(Topology::Apart, 1, "profile='valves'", "none");
    world.publish(gateway, message("site/ann/valve-6", "1", 1));
    let (mut world, _) = claim((world, gateway));
    world.publish(gateway, message("site/ann/valve-7", "2", 1));
    assert_eq!(read(&mut world, ""), ["6/Flow 1 l/min", "7/Flow 2 l/min"]);
    let disown = "<disown xmlns='urn:xmpp:iot:discovery' jid='ann@example.org'/>";
    has(&world.stanza("bob", &iq("set", SERVICE, disown)), "type='result'");
    world.publish(gateway, message("site/ann/valve-8", "3", 1));
    world.stanza("ann", &iq("set", SERVICE, REGISTER));
    let (mut world, _) = claim((world, gateway));
    world.publish(gateway, message("site/ann/valve-9", "4", 1));
    assert_eq!(read(&mut world, ""), ["9/Flow 4 l/min"]);
    assert_eq!(browse(&mut world, "bob", "getAllNodes").matches("nodeId=").count(), 1);
}

#[test]
fn the_next_owner_of_a_node_gets_nothing_from_between_the_owners() {
    let (mut world, gateway) = unclaimed(Topology::Apart, 1, "profile='valves'", "none");
    let register = REGISTER.replace("'><", "' nodeId='7'><").replace("secret", "valve");
    let disown = "<disown xmlns='urn:xmpp:iot:discovery' jid='ann@example.org' nodeId='7'/>";
    for before_claim in [&["7/Flow 1 l/min"][..], &[]] {
        world.stanza("ann", &iq("set", SERVICE, &register));
        world.publish(gateway, message("site/ann/valve-7", "1", 1));
        let claim = CLAIM.replace("secret", "valve");
        has(&world.stanza("bob", &iq("set", SERVICE, &claim)), "<claimed ");
        assert_eq!(read(&mut world, "<node nodeId='7'/>"), before_claim);
        has(&world.stanza("bob", &iq("set", SERVICE, disown)), "type='result'");
    }
}

/// What else than rules or a label stands in the way of an attempt, as the thing's shard says.
fn explained(world: &mut World, user: &str, action: Action, topic: &str) -> String {
    let question = RulesQuery::Explain(Question {
        subject: format!("{user}@example.org"),
        action: action.into(),
        target: topic.to_owned(),
        ..Question::default()
    });
    let [own, home] = [user, "ann"].map(|user| world.shard_of(&desk(user).bare()));
    let [first, found] = [own, home].map(|shard| ask(world, shard, question.clone()).unwrap().explanation.unwrap());
    let slot = u32::from(heronry_xmpp::jid::slot("ann@example.org"));
    assert!(own == home || first.further_slots.contains(&slot));
    found.denial
}

#[test]
fn a_publish_to_a_command_topic_is_refused_if_the_thing_would_not_get_it() {
    for topology in [Topology::Apart, Topology::Alone] {
        let (mut world, lamp) = unclaimed(topology, 1, "profile='tasmota'", "cmnd/ann/#");
        let (owner, stranger) = (world.client("bob/c"), world.client("cy/c"));
        let outcome = |world: &mut World, client: usize, topic: &str| {
            world.publish(client, message(topic, "ON", 0));
            let reasons = [1, 2].map(|qos| {
                world.clients[client].answers.clear();
                world.publish(client, message(topic, "ON", qos));
                world.clients[client].answers.truncate(1);
                world.reason(client)
            });
            assert_eq!(reasons[0], reasons[1]);
            (reasons[0], world.got(lamp).len())
        };
        let (refused, delivered) = ((Reason::NOT_AUTHORIZED, 0), (Reason::SUCCESS, 3));
        assert_eq!(outcome(&mut world, stranger, "cmnd/ann/POWER"), delivered);
        let (mut world, _) = claim((world, lamp));
        assert_eq!(outcome(&mut world, stranger, "cmnd/ann/POWER"), refused);
        assert_eq!(outcome(&mut world, owner, "cmnd/ann/POWER"), delivered);
        for other in ["cmnd/dan/POWER", "cmnd/nobody/POWER", "cmnd/ANN/POWER"] {
            assert_eq!(outcome(&mut world, stranger, other), (Reason::SUCCESS, 0), "{other}");
        }
        let cause = "its owner does not let cy@example.org control all of it";
        let reported = world.incidents.iter().filter(|incident| *incident.detail == *cause);
        assert_eq!(reported.count(), 6, "each for the thing and for the publisher");
        assert_eq!(explained(&mut world, "cy", Action::Publish, "cmnd/ann/POWER"), cause);
        assert_eq!(explained(&mut world, "bob", Action::Publish, "cmnd/ann/POWER"), "");

        let old = Connect {
            version: Version::V3_1_1,
            ..Connect::default()
        };
        let old = world.client_with("cy/old", old);
        assert_eq!(outcome(&mut world, old, "cmnd/ann/POWER"), (Reason::SUCCESS, 0));
        allow(&mut world, "canControl", true, "");
        assert_eq!(outcome(&mut world, stranger, "cmnd/ann/POWER"), delivered);
    }
}

#[test]
fn a_command_over_xmpp_is_answered_as_it_ends() {
    let (mut world, lamp) = claimed("profile='tasmota'", "cmnd/ann/#");
    let outcome = |world: &mut World, user, node| {
        let item = "<item><payload xmlns='urn:heronry:payload:0'>ON</payload></item>";
        let answer = world.pubsub(user, "set", &format!("<publish node='{node}'>{item}</publish>"));
        assert_ne!(
            answer.contains("type='result'"),
            answer.contains("<forbidden "),
            "{answer}"
        );
        (answer.contains("type='result'"), world.got(lamp).len())
    };
    crate::mqtt::rules::apply(&mut world, "allow publish,subscribe who=* topics=#");
    assert_eq!(outcome(&mut world, "bob", "cmnd/ann/POWER"), (true, 1));
    assert_eq!(outcome(&mut world, "cy", "cmnd/ann/POWER"), (false, 0));
    let reported = world
        .incidents
        .iter()
        .filter(|it| it.detail.contains("control all of it"));
    assert_eq!(
        Vec::from_iter(reported.map(|it| (&*it.device, it.cause.name()))),
        [
            ("ann@example.org", "denied-command"),
            ("cy@example.org/desk", "not-authorized")
        ]
    );
    assert_eq!(outcome(&mut world, "cy", "cmnd/nobody/POWER"), (true, 0));
    allow(&mut world, "canControl", true, "");
    assert_eq!(outcome(&mut world, "cy", "cmnd/ann/POWER"), (true, 1));
}

#[test]
fn a_command_topic_takes_the_will_of_the_owner_and_not_that_of_a_stranger() {
    let (mut world, lamp) = claimed("profile='tasmota'", "cmnd/ann/#");
    let dashboard = world.subscriber("bob/dashboard", "cmnd/#", 1);
    for (client, topic) in [
        ("cy/a", "cmnd/ann/POWER"),
        ("cy/b", "cmnd/nobody/POWER"),
        ("bob/c", "cmnd/ann/POWER"),
    ] {
        let mut connect = with_will(Connect::default(), 0);
        let will = connect.will.as_mut().unwrap();
        (will.topic, will.payload) = (topic.into(), client.into());
        let dying = world.client_with(client, connect);
        world.leave_silently(dying);
        world.sleep(1);
    }
    assert_eq!(world.got(dashboard), ["cmnd/nobody/POWER cy/b", "cmnd/ann/POWER bob/c"]);
    assert_eq!(world.got(lamp), ["cmnd/ann/POWER bob/c"]);
}

#[test]
fn a_stranger_closes_no_command_topic() {
    let (mut world, lamp) = claimed("profile='tasmota'", "cmnd/ann/#");
    let (topic, closed) = ("cmnd/ann/POWER", [("pubsub#access_model", "whitelist")]);
    for fields in [&closed[..], &[]] {
        has(&world.pubsub("cy", "set", &creation(topic, fields)), "<forbidden ");
    }
    has(
        &world.pubsub("cy", "set", &creation(topic, &[("heronry#topic", "1")])),
        "type='result'",
    );
    let outcast = "<affiliation jid='ann@example.org' affiliation='outcast'/>";
    for (name, content) in [
        ("configure", &*form(&closed)),
        ("affiliations", outcast),
        (
            "subscriptions",
            "<subscription jid='ann@example.org' subscription='none'/>",
        ),
        ("delete", "<redirect uri='xmpp:example.org'/>"),
    ] {
        let request = format!("<{name} node='{topic}'>{content}</{name}>");
        has(&world.pubsub("cy", "owner", &request), "<forbidden ");
    }
    let owner = world.client("bob/c");
    world.publish(owner, message(topic, "ON", 1));
    assert_eq!(world.got(lamp), ["cmnd/ann/POWER ON"]);
    has(
        &world.pubsub("bob", "set", &creation("cmnd/ann/Dimmer", &closed)),
        "type='result'",
    );
}

#[test]
fn a_restored_session_hears_only_those_who_may_control_its_thing() {
    let (mut world, _) = claimed("profile='tasmota'", "other");
    let lamp = world.client_with("ann/lamp", lasting(9000));
    world.subscribe(lamp, "cmnd/ann/#", options(1));
    world.leave_silently(lamp);
    let both_command = |world: &mut World| {
        for user in ["bob", "cy"] {
            let client = world.client(&format!("{user}/c"));
            world.publish(client, message("cmnd/ann/Backlog", user, 1));
        }
    };
    allow(&mut world, "canControl", true, "");
    both_command(&mut world);
    allow(&mut world, "canControl", false, "");
    let empty = with_profiles(World::of(Topology::Apart, 1, Vec::new()));
    let mut world = restored::restore_into(empty, &restored::rows(&world));
    let lamp = world.client_with("ann/lamp", lasting(9000));
    both_command(&mut world);
    assert_eq!(world.got(lamp), ["cmnd/ann/Backlog bob"; 2]);
}

#[test]
fn a_thing_stays_protected_when_the_configuration_lacks_its_profile() {
    let only_the_owner_reaches = |world: &mut World, lamp: usize| {
        for user in ["cy", "bob"] {
            let client = world.client(&format!("{user}/c"));
            for qos in [0, 0, 1] {
                world.publish(client, message("cmnd/ann/POWER", user, qos));
            }
        }
        assert_eq!(world.got(lamp), ["cmnd/ann/POWER bob"; 3]);
    };
    for remaining in [Some("sparkplug"), None] {
        let (mut world, lamp) = claimed("profile='tasmota'", "cmnd/#");
        world.configure(|config| {
            config
                .things
                .profiles
                .retain(|it| remaining.is_some_and(|name| it.name == name));
        });
        world.fault(Fault::Leader {
            shard: world.shard_of(&desk("ann").bare()),
            keep_messages: true,
            keep_batches: true,
        });
        world.sleep(5);
        only_the_owner_reaches(&mut world, lamp);
    }
    let (world, _) = claimed("profile='tasmota'", "other");
    let mut world = restored::restore(&restored::rows(&world));
    let lamp = world.subscriber("ann/again", "cmnd/#", 1);
    only_the_owner_reaches(&mut world, lamp);
}

#[test]
fn a_sparkplug_command_is_refused_only_in_the_group_of_the_thing() {
    let (mut world, edge) = claimed("profile='sparkplug'", "spBv1.0/+/NCMD/ann");
    world.publish(edge, sparkplug("NBIRTH/ann", &[]));
    let stranger = world.client("cy/c");
    for (group, reason) in [("plant", Reason::NOT_AUTHORIZED), ("other", Reason::SUCCESS)] {
        world.publish(stranger, message(&format!("spBv1.0/{group}/NCMD/ann"), "m", 1));
        assert_eq!(world.reason(stranger), reason);
    }
    assert_eq!(world.got(edge), NOTHING);
}
