//! Twins and descriptions between this program and one of feature level 21. The accounts are those of `profiles`.

use bytes::Bytes;
use prost::Message as _;
use serde_json::json;

use super::has;
use super::profiles::{claimed, read, with_profiles};
use super::readings::Device;
use crate::mqtt::desk;
use crate::operations::restored;
use crate::world::World;
use heronry_broker::levels;
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{How, Stage as _};
use heronry_broker::testkit::{self, Topology};
use heronry_xmpp::hex;

/// Keys and values from a backup by such a program: the twins, descriptions and counts of a thing that has announced the
/// number `heat`, the switch `fan`, and in Sparkplug the device `pump`, whose metric `a` has the alias 1.
const ROWS: &str = include_str!("level-21.rows");

/// What such a program reads of a description.
#[derive(Clone, PartialEq, prost::Message)]
struct OlderDescription {
    #[prost(bytes = "bytes", tag = "1")]
    mapping: Bytes,
}

/// The thing in a restored world, in which these rows replace others.
fn with_rows(world: &World, rows: impl Iterator<Item = (Bytes, Bytes)>) -> Device {
    let mut backup = restored::rows(world);
    for (key, value) in rows {
        backup.entry(key[2]).or_default().insert(key, value);
    }
    let mut world = restored::restore_into(with_profiles(World::of(Topology::Apart, 1, Vec::new())), &backup);
    world.devices.push(testkit::Device::told(&desk("bob")));
    world.connect(&desk("bob"), How::Unmanaged);
    let client = world.subscriber("ann/again", "c", 1);
    Device(world, client)
}

#[test]
fn the_rows_of_an_older_program_open_whole() {
    let opened = |profile| {
        let bytes = |text| Bytes::from(hex::decode(text).unwrap());
        let rows = ROWS.lines().map(|line| line.split_once(' ').unwrap());
        with_rows(
            &claimed(profile, "c").0,
            rows.map(|(key, value)| (bytes(key), bytes(value))),
        )
    };
    let mut device = opened("profile='home-assistant'");
    assert_eq!(
        read(&mut device.0, ""),
        ["fan true", "heat 21.5 K", "pump/Online true", "pump/a 21"]
    );
    assert_eq!(
        device.says("s", r#"{"t": 7, "f": "OFF"}"#)[..2],
        ["fan false", "heat 7 K"]
    );
    has(&device.is_set("heat", "31"), "above 30");
    assert_eq!(device.is_set("heat", "8"), r#"c {"t":8}"#);
    assert_eq!(device.says("homeassistant/switch/fan/config", "")[0], "heat 7 K");

    let mut edge = opened("profile='sparkplug'");
    assert_eq!(
        edge.says("spBv1.0/g/DDATA/ann/pump", "\x12\x04\x10\x01\x50\x09")[3],
        "pump/a 9"
    );
}

#[test]
fn below_the_level_an_older_program_finds_what_it_can_use_and_the_same_index() {
    let mut device = Device::described(&[]);
    device.0.set_level(levels::RUN_TEMPLATES - 1);
    device.0.sleep(5);
    for (name, options) in [
        (
            "number/heat",
            json!({"stat_t": "s", "val_tpl": "{{ value_json.t }}", "cmd_t": "c", "cmd_tpl": "t={{ value }}", "avty_t": "up"}),
        ),
        (
            "number/twice",
            json!({"stat_t": "s", "val_tpl": "{{ value_json.t * 2 }}", "cmd_t": "c", "cmd_tpl": "{{ value // 2 }}"}),
        ),
        ("cover/b", json!({"cmd_t": "c"})),
        ("sensor/wild", json!({"stat_t": "+/w"})),
    ] {
        device.says(&format!("homeassistant/{name}/config"), &options.to_string());
    }
    let rows = restored::rows(&device.0);
    let cut = rows[&(Table::ThingDescription as u8)].iter().map(|(key, row)| {
        (
            key.clone(),
            OlderDescription::decode(&row[..]).unwrap().encode_to_vec().into(),
        )
    });
    let (mut older, index) = (with_rows(&device.0, cut), Table::ThingIndex as u8);
    assert_eq!(restored::rows(&older.0)[&index], rows[&index]);
    assert_eq!(older.says("s", r#"{"t": 7}"#), ["heat 7"]);
    has(&older.is_set("twice", "8"), "before its upgrade");
    assert_eq!(older.is_set("b.command", "STOP"), "c STOP");
    assert_eq!(older.is_set("heat", "8"), "c t=8");

    // The rest needs no second discovery.
    device.0.set_level(levels::RUN_TEMPLATES);
    device.says("any/w", "x");
    assert_eq!(device.says("s", r#"{"t": 7}"#), ["heat 7", "twice 14", "wild x"]);
    has(&device.says("up", "offline")[0], "`heat` is unknown");
    assert_eq!(device.is_set("twice", "8"), "c 4");
}
