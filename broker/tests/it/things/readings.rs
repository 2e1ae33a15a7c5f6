//! Values of Tasmota and of Home Assistant's discovery are right, or visibly unknown. The accounts are those of `profiles`.

use serde_json::{Value as Json, json};

use super::profiles::{TWIN, claimed, read, set, tasmota};
use super::{has, iq};
use crate::mqtt::rules::apply_row;
use crate::mqtt::{NOTHING, message};
use crate::world::World;
use heronry_broker::policy::PolicyRow;
use heronry_broker::tables::Table;
use heronry_mqtt::Publish;
use heronry_payload::{Definitions, SchemaSource, TopicFormat};
use heronry_xmpp::xep::iot::json as forms;

/// A thing and its client.
pub(super) struct Device(pub(super) World, pub(super) usize);

impl Device {
    /// It has described entities, by `COMPONENT/OBJECT`, and takes commands in the topic `c`.
    pub(super) fn described(entities: &[(&str, Json)]) -> Self {
        let (world, client) = claimed("profile='home-assistant'", "c");
        let mut device = Self(world, client);
        for (name, options) in entities {
            device.says(&format!("homeassistant/{name}/config"), &options.to_string());
        }
        device
    }

    /// What its owner reads afterwards.
    pub(super) fn says(&mut self, topic: &str, payload: &str) -> Vec<String> {
        self.0.publish(self.1, message(topic, payload, 1));
        read(&mut self.0, "")
    }

    /// The commands that it gets for a parameter, or else the answer.
    pub(super) fn is_set(&mut self, name: &str, value: &str) -> String {
        let answer = set(&mut self.0, &format!("<string name='{name}' value='{value}'/>"));
        Some(self.0.got(self.1).concat())
            .filter(|commands| !commands.is_empty())
            .unwrap_or(answer)
    }
}

pub(crate) fn in_cbor(world: &mut World, filter: &str) {
    let topics = vec![TopicFormat {
        filter: filter.to_owned(),
        format: "cbor".to_owned(),
        ..TopicFormat::default()
    }];
    let payloads = Some(Definitions {
        topics,
        ..Definitions::default()
    });
    apply_row(
        world,
        PolicyRow {
            payloads,
            ..PolicyRow::new("formats", Vec::new())
        },
    );
}

/// A payload whose `rpm` is above 3000 is invalid, and only counted.
pub(crate) fn limit_rpm(world: &mut World, filter: &str) {
    let values = json!({"properties": {"rpm": {"maximum": 3000}}});
    let schema = json!({"properties": {"rpm": {"maximum": 3000}, "state": {"additionalProperties": values}}});
    let payloads = Some(Definitions {
        topics: vec![TopicFormat {
            filter: filter.into(),
            format: "json".into(),
            schema: "state".into(),
            refuses: false,
        }],
        schemas: vec![SchemaSource::new("state", &schema.to_string(), "").unwrap()],
    });
    apply_row(
        world,
        PolicyRow {
            payloads,
            ..PolicyRow::new("formats", Vec::new())
        },
    );
}

#[test]
fn the_values_of_a_payload_that_fails_its_schema_are_unknown() {
    let mut pump = Device::described(&[("sensor/rpm", json!({"stat_t": "s", "val_tpl": "{{ value_json.rpm }}"}))]);
    limit_rpm(&mut pump.0, "s");
    let unknown = "`rpm` is unknown: its message is invalid, as the field `/rpm` is greater than the maximum of 3000";
    for (rpm, expected) in [(9999, unknown), (1500, "rpm 1500"), (9999, unknown)] {
        has(&pump.says("s", &json!({"rpm": rpm}).to_string()).concat(), expected);
    }
}

#[test]
fn a_lock_that_is_jammed_is_unknown_in_every_read_and_confirms_nothing() {
    let mut lock = Device::described(&[("lock/door", json!({"stat_t": "s", "cmd_t": "c"}))]);
    assert_eq!(lock.says("s", "OPEN"), ["door false"]);
    assert_eq!(lock.says("s", "LOCKED"), ["door true"]);
    assert_eq!(lock.says("s", "JAMMED"), ["`door` is unknown: it is `JAMMED`"]);
    let state = lock
        .0
        .stanza("bob", &iq("get", TWIN, "<state xmlns='urn:heronry:things:0'/>"));
    has(&state, r#""reported":{"door":null}"#);
    assert_eq!(set(&mut lock.0, "<boolean name='door' value='true'/>"), "");
    lock.0.publish(lock.1, message("s", "LOCKED", 1));
    has(&lock.0.stanzas_of("bob"), "<setResponse ");
}

#[test]
fn a_text_stays_one_and_no_field_hides_another() {
    let mut device = Device::described(&[
        ("sensor/fan", json!({"stat_t": "+/text"})),
        ("light/fan", json!({"stat_t": "s", "schema": "json"})),
    ]);
    device.says("any/text", "1.10");
    device.says("s", r#"{"state": "ON", "brightness": 9007199254740993}"#);
    let state = device
        .0
        .stanza("bob", &iq("get", TWIN, "<state xmlns='urn:heronry:things:0'/>"));
    has(
        &state,
        r#"{"fan":"1.10","fan_light":true,"fan_light.brightness":9007199254740993}"#,
    );
    has(&device.says("any/text", "")[0], "`fan` is unknown");
}

#[test]
fn a_part_that_fails_leaves_the_rest_of_its_entity() {
    let options = json!({
     "stat_t": "s", "val_tpl": "{{ value_json.state }}", "cmd_t": "c",
     "pos_t": "s", "pos_tpl": "{% for a in range(999) %}{% for b in range(999) %}{% endfor %}{% endfor %}",
     "tilt_status_t": "s", "tilt_status_tpl": "{{ value_json.",
    });
    let mut blind = Device::described(&[("cover/b", options)]);
    let fields = blind.says("s", r#"{"state": "open"}"#);
    has(&fields[2], "`b.position` is unknown: it fails in its template");
    has(&fields[3], "`b.tilt` is unknown: it is left out");
    assert_eq!((&*fields[4], &*blind.is_set("b.command", "STOP")), ("b open", "c STOP"));
    assert_eq!(blind.says("s", "{}")[4], "b open");
    has(
        &blind.says("s", "{")[4],
        "`b` is unknown: a later message could not be read",
    );
    assert_eq!(
        blind.says("homeassistant/cover/b/config", "").len(),
        2,
        "only the status is left"
    );
}

#[test]
fn a_value_ends_with_its_availability_or_its_time() {
    let both = json!([{"t": "hub", "val_tpl": "{{ value_json.state }}"}, {"t": "~/up", "pl_avail": true, "pl_not_avail": false}]);
    let modes = ["all", "any", "latest"];
    let options = |mode| json!({"~": "d", "stat_t": "s", "avty": both, "avty_mode": mode});
    let mut device = Device::described(&[
        ("sensor/all", options("all")),
        ("sensor/any", options("any")),
        ("sensor/latest", options("latest")),
    ]);
    for (topic, payload, known) in [
        ("s", "1", &modes[..]),
        ("hub", r#"{"state": "offline"}"#, &[]),
        ("d/up", "true", &modes[1..]),
        ("hub", r#"{"state": "online"}"#, &modes),
        ("d/up", "false", &["any"]),
    ] {
        let fields = device.says(topic, payload);
        assert_eq!(fields.len(), 3);
        assert_eq!(
            Vec::from_iter(fields.iter().filter_map(|it| it.strip_suffix(" 1"))),
            known,
            "{payload}"
        );
    }
    // A search goes by the last value of a device that is offline.
    assert!(!device.0.meeting(&["reported.all=1"]).is_empty());
    for (mode, rows) in modes.into_iter().zip([4, 3, 0]) {
        device.says(&format!("homeassistant/sensor/{mode}/config"), "");
        assert_eq!(device.0.rows_in(Table::ThingDescription), rows);
    }

    device.says(
        "homeassistant/binary_sensor/motion/config",
        r#"{"stat_t": "s", "off_dly": 5, "exp_aft": "10"}"#,
    );
    assert_eq!(device.says("s", "ON"), ["motion true"]);
    for expected in ["motion false", "`motion` is unknown: its last value has expired"] {
        device.0.sleep(6);
        assert_eq!(read(&mut device.0, ""), [expected]);
    }
}

#[test]
fn a_control_keeps_to_what_the_device_has_announced() {
    let dims = "on{% if brightness is defined %} {{ brightness | multiply(0.3922) | round }}{% endif %}";
    let mut device = Device::described(&[
        (
            "select/mode",
            json!({"cmd_t": "c", "ops": ["eco", "full power"], "cmd_tpl": "m={{ value }}"}),
        ),
        (
            "climate/room",
            json!({"temp_cmd_t": "c", "min_temp": "5", "max_temp": "30", "mode_cmd_t": "c", "modes": ["heat"]}),
        ),
        (
            "cover/b",
            json!({"cmd_t": "c", "pl_open": "up", "pl_stop": null, "set_pos_t": "c", "pos_open": 200, "set_pos_tpl": "{{ value }} {{ position }}"}),
        ),
        (
            "light/l",
            json!({"schema": "template", "cmd_t": "c", "cmd_on_tpl": dims, "cmd_off_tpl": "off"}),
        ),
        ("siren/horn", json!({"cmd_t": "c"})),
        ("text/pin", json!({"cmd_t": "c", "max": 4, "ptrn": "[0-9]+$"})),
        ("text/label", json!({"cmd_t": "c", "cmd_tpl": r#"{"a":"{{ value }}"}"#})),
        (
            "text/quoted",
            json!({"cmd_t": "c", "cmd_tpl": "{{ {'a': value} | to_json }}"}),
        ),
        ("text/line", json!({"cmd_t": "c", "cmd_tpl": "Text {{ value }}"})),
    ]);
    for (name, value, command) in [
        ("mode", "full power", "m=full power"),
        ("room.temperature", "21.5", "21.5"),
        ("b.command", "OPEN", "up"),
        ("b.command", "up", "up"),
        ("b.position", "150", "150 75"),
        ("l", "true", "on"),
        ("l", "false", "off"),
        ("l.brightness", "255", "on 100"),
        ("horn", "true", r#"{"state":"ON"}"#),
        ("pin", "0042", "0042"),
        ("label", r#"","b":"{{ 1 }}"#, r#"{"a":"\",\"b\":\"{{ 1 }}"}"#),
        ("quoted", "\"", r#"{"a":"\""}"#),
    ] {
        assert_eq!(device.is_set(name, value), format!("c {command}"));
    }
    for (name, value, reason) in [
        ("mode", "turbo", "not one of `eco`, `full power`"),
        ("room.temperature", "31", "above 30"),
        ("room.mode", "cool", "not one of"),
        ("b.command", "STOP", "not one of"),
        ("b.position", "201", "above 200"),
        ("l.brightness", "256", "above 255"),
        ("pin", "12345", "more than 4"),
        ("pin", "12a", "does not match"),
        ("line", "a; Reset 1", "could change the command"),
    ] {
        has(&device.is_set(name, value), reason);
    }
}

#[test]
fn tasmota_has_channels_shutters_endpoints_and_any_sensor() {
    for (topic, payload, expected) in [
        (
            "tele/Lamp/SENSOR",
            r#"{"Time":"x","ENERGY":{"Power":[31.5,62]}}"#,
            &["Power1 31.5 W", "Power2 62 W"][..],
        ),
        (
            "stat/Lamp/STATUS10",
            r#"{"StatusSNS":{"DS":{"Id":"0305","Temperature":20}}}"#,
            &["DS.Id 0305", "DS.Temperature 20"],
        ),
        (
            "tele/Lamp/SENSOR",
            r#"{"ZbInfo":{"z":{"Power":1,"Reachable":false}}}"#,
            &["z/ZbInfo.Power 1", "z/ZbInfo.Reachable false"],
        ),
        (
            "tele/Lamp/SENSOR",
            r#"{"ZbResponse":{"Device":"z","Status":134}}"#,
            &[r#"ZbResponse {"Device":"z","Status":134}"#],
        ),
        (
            "tele/Lamp/RESULT",
            r#"{"ZbState":{"Status":21}}"#,
            &[r#"ZbState {"Status":21}"#],
        ),
        ("tele/Lamp/SENSOR", r#"{"ZbOther":{"a":1}}"#, &["ZbOther.a 1"]),
        ("stat/Lamp/POWER7", r#"{"POWER7":"ON"}"#, &["On7 true"]),
        ("stat/Lamp/POWERRETAIN", "ON", &[]),
        (
            "stat/Lamp/RESULT",
            r#"{"Shutter2":{"Position":7,"Target":9},"MqttUser":"u"}"#,
            &["Shutter2.Position 7 %", "Shutter2.Target 9"],
        ),
        (
            "tele/Lamp/4773/SENSOR",
            r#"{"ZbReceived":{"z":{"Contact":1,"Endpoint":1}}}"#,
            &["z/Contact 1"],
        ),
    ] {
        let (world, lamp) = tasmota();
        assert_eq!(Device(world, lamp).says(topic, payload), expected);
    }
    let (world, lamp) = tasmota();
    let mut bridge = Device(world, lamp);
    let mut reports = |endpoint: u8, power: u8| {
        bridge.says(
            "tele/Lamp/SENSOR",
            &json!({"ZbReceived": {"z": {"Power": power, "Endpoint": endpoint}}}).to_string(),
        )
    };
    assert_eq!(reports(1, 1), ["z/On true"]);
    assert_eq!(reports(2, 0), ["z/On true", "z/On2 false"]);
    assert_eq!(
        bridge.is_set("Shutter2.Position", "40"),
        "cmnd/Lamp/ShutterPosition2 40"
    );
    for name in ["On0", "On33", "OnState"] {
        has(&bridge.is_set(name, "true"), "<item-not-found ");
    }
}

#[test]
fn a_profile_reads_the_format_of_its_topic() {
    let Device(mut world, pump) = Device::described(&[(
        "sensor/rpm",
        json!({"stat_t": "s", "val_tpl": "{{ value_json.r * 2 }}"}),
    )]);
    in_cbor(&mut world, "s");
    assert_eq!(read(&mut world, ""), NOTHING);
    for (payload, expected) in [(&b"\xa1\x61r\x15"[..], "rpm 42"), (b"\xa1\x61r", "`rpm` is unknown")] {
        world.publish(
            pump,
            Publish {
                payload: payload.into(),
                ..message("s", "", 1)
            },
        );
        has(&read(&mut world, "").concat(), expected);
    }
}

#[test]
fn an_availability_or_a_description_that_fails_its_schema_is_not_believed() {
    let mut pump = Device::described(&[(
        "sensor/a",
        json!({"stat_t": "s", "avty_t": "up", "avty_tpl": "{{ value_json.is }}"}),
    )]);
    limit_rpm(&mut pump.0, "#");
    assert_eq!(pump.says("s", "1"), ["a 1"]);
    for invalid in [r#"{"is": "online", "rpm": 9999}"#, "{"] {
        assert_eq!(
            pump.says("up", invalid),
            ["`a` is unknown: the message about its availability is invalid"]
        );
        assert_eq!(pump.says("up", r#"{"is": "online"}"#), ["a 1"]);
    }
    has(
        &pump.says("homeassistant/sensor/b/config", r#"{"stat_t": "s", "rpm": 9999}"#)[0],
        "`/rpm`",
    );
    assert_eq!(pump.says("s", "2")[2..], ["a 2"]);
}

#[test]
fn a_control_neither_rounds_a_whole_number_nor_is_confirmed_by_its_neighbour() {
    let mut meter = Device::described(&[
        ("number/n", json!({"cmd_t": "c", "cmd_tpl": "{{ value }}"})),
        ("number/bounded", json!({"cmd_t": "c", "max": 1_u64 << 53})),
        ("number/reported", json!({"cmd_t": "c", "stat_t": "s"})),
    ]);
    for sent in [json!((1_u64 << 53) + 1), json!(i64::MIN + 1), json!(u64::MAX)] {
        let value = forms::value(&sent).unwrap();
        assert_eq!(forms::of_value(&value), sent);
        assert_eq!(meter.is_set("n", &value.text), format!("c {sent}"));
    }
    for (name, value, expected) in [
        ("n", "+9007199254740993.0", "c 9007199254740993"),
        ("n", "1e17", "c 100000000000000000"),
        ("n", "9.007199254740993e15", "would be rounded"),
        ("n", "18446744073709551617", "would be rounded"),
        ("bounded", "9007199254740993", "is above"),
        ("reported", "9007199254740993", "c 9007199254740993"),
    ] {
        has(&meter.is_set(name, value), expected);
    }
    for (report, confirms) in [("9007199254740992", false), ("9007199254740993", true)] {
        meter.0.publish(meter.1, message("s", report, 1));
        assert_eq!(meter.0.stanzas_of("bob").contains("<setResponse "), confirms);
    }
}

#[test]
fn a_select_without_options_is_read_and_takes_nothing() {
    let mut device = Device::described(&[("select/mode", json!({"stat_t": "s", "cmd_t": "c"}))]);
    let fields = device.says("s", "eco");
    has(&fields[0], "the control `mode` has no `options`");
    assert_eq!(fields[2], "mode eco");
    has(&device.is_set("mode", "any"), "no control `mode`");
}
