//! Finding devices by conditions.

use heronry_broker::devices::{Certificate, FoundDevice, Search, conditions::Value};
use heronry_broker::identity::IdentityChange;
use heronry_broker::levels;
use heronry_broker::link::ShardId;
use heronry_broker::rows::Counted;
use heronry_broker::shard::{Administer, Inspect};
use heronry_broker::testkit::{Disk, Fault, rows};
use heronry_broker::things::search_devices;
use heronry_rows::{Batch, Timestamp, Write};
use heronry_xmpp::jid::BareJid;
use serde_json::json;

use super::*;

/// The time of all searches: 1000 s after a world begins.
const NOW: u64 = 1_700_001_000_000_000;

fn with(conditions: &[&str]) -> Search {
    let conditions = conditions.iter().map(|it| (*it).to_owned()).collect();
    Search {
        conditions,
        now: NOW,
        ..Search::default()
    }
}

impl World {
    /// What a search finds in all shards, two at a time.
    fn devices_of(&mut self, search: &Search) -> Vec<FoundDevice> {
        let mut all = Vec::new();
        for shard in 0..self.disks().count() {
            let slots = self.shard_config().map.slots_of(ShardId(shard as u16));
            let mut from = slots.start.to_be_bytes().to_vec();
            while from != slots.end.to_be_bytes() {
                let slice = Search {
                    from,
                    until: slots.end.into(),
                    limit: 2,
                    ..search.clone()
                };
                let found = self.findings(shard, Inspect::Devices(slice)).found.unwrap();
                all.extend(found.devices);
                from = found.next;
            }
        }
        all.sort_by(|one, other| one.address.cmp(&other.address));
        all
    }

    pub(super) fn addresses_of(&mut self, search: &Search) -> Vec<String> {
        self.devices_of(search)
            .iter()
            .map(|it| it.address.replace("@example.org", ""))
            .collect()
    }

    pub(crate) fn meeting(&mut self, conditions: &[&str]) -> Vec<String> {
        self.addresses_of(&with(conditions))
    }
}

#[test]
fn a_device_is_offline_since_it_went() {
    let mut world = world_of(Topology::Apart, 1);
    let mut clients = vec![
        world.client("ann/clean"),
        world.client_with("cy/lasting", lasting(5000)),
    ];
    clients.extend((0..24).map(|id| world.client(&format!("bob/{id}"))));
    world.client("dan/stays");
    world.sleep(100);
    clients.into_iter().for_each(|client| world.leave_silently(client));
    let went = [
        "offline_for>890s",
        "offline_for<901s",
        "protocol=mqtt",
        "address=192.0.2.0/24",
    ];
    assert_eq!(world.meeting(&went), ["ann", "bob", "cy/lasting"]);
    assert_eq!(world.meeting(&["online_for>990s"]), ["dan/stays"]);
    assert_eq!(world.meeting(&["last_contact=never"]), ["eve", "fay"]);
    assert_eq!(restore(&world).meeting(&went), ["cy/lasting"]);
}

#[test]
fn an_xmpp_device_keeps_its_address_and_is_offline_since_its_node_died() {
    let mut world = world_of(Topology::Alone, 1);
    conversation::play(&desks(), &mut world).unwrap();
    world.client("ann/later");
    assert_eq!(
        world.meeting(&["name=ann", "address=192.0.2.0/24"]),
        ["ann/desk", "ann/later"]
    );
    world.sleep(20);
    world.hang_up(&desk("bob"));
    world.sleep(20);
    world.fault(Fault::Node {
        node: 0,
        keep_messages: false,
        keep_batches: true,
    });
    world.sleep(10);
    assert_eq!(world.meeting(&["offline_for>965s", "offline_for<981s"]), ["bob"]);
    assert_eq!(
        world.meeting(&["offline_for<961s", "protocol=xmpp"]),
        ["cy", "dan", "eve", "fay"]
    );
}

#[test]
fn all_xmpp_sessions_of_an_account_are_found_by_their_certificate() {
    let sessions = Vec::from_iter((10..24).map(|id| format!("ann/{id}")));
    let logins = String::from_iter(sessions.iter().map(|it| format!("{it} connects\n")));
    let logins = Conversation::read(&logins).unwrap();
    let mut world = World::stage(Topology::Apart, 1, &logins);
    world.certificate = Some(Certificate {
        id: vec![0xab; 16].into(),
        ..Certificate::default()
    });
    conversation::play(&logins, &mut world).unwrap();
    assert_eq!(
        world.meeting(&[&format!("certificate.id={}", "ab".repeat(16))]),
        sessions
    );
}

#[test]
fn each_client_of_a_fleet_has_the_fields_of_its_account_and_its_own() {
    let mut world = world_of(Topology::Apart, 1);
    let change = IdentityChange {
        add_roles: vec!["pump".to_owned(), "test".to_owned()],
        attributes: [("site".to_owned(), "north".to_owned())].into(),
        ..IdentityChange::default()
    };
    world.ask_of_bob(Administer::Identify(desk("bob").bare(), change));
    let fleet = Vec::from_iter((10..50).map(|id| world.subscriber(&format!("bob/{id}"), "$xmpp/#", 1)));
    assert!(world.rows_in(Table::MqttMember) > 0);
    world.sleep(100);
    fleet[20..].iter().for_each(|client| world.leave_silently(*client));
    let gone = Vec::from_iter((30..50).map(|id| format!("bob/{id}")));
    assert_eq!(world.meeting(&["role=pump", "address=192.0.2.0/24"]).len(), 40);
    assert_eq!(world.meeting(&["attribute.site=north", "offline_for<901s"]), gone);
    assert_eq!(world.meeting(&["offline_for<901s"]), gone);
}

#[test]
fn a_thing_is_found_by_its_tags_and_by_what_it_has_reported_to_this_owner() {
    let (mut world, lamp) = World::with_lamp();
    let report = json!({"state": {"reported": {"battery": 17, "fw": {"version": "1.10.0"}, "on": true}}});
    world.tell(lamp, "$aws/things/bob/shadow/update", &report.to_string());
    let all = [
        "tag.sn=1042",
        "owner=ann@example.org",
        "reported.battery<20",
        "reported.fw.version>1.9.0",
        "reported.on=true",
    ];
    assert_eq!(world.meeting(&all), ["bob/desk", "bob/pub"]);
    for unmet in [
        "reported.battery>17",
        "reported.none!=1",
        "reported.on<20",
        "tag.KEY=secret",
    ] {
        assert_eq!(world.meeting(&[unmet]), NOTHING, "{unmet}");
    }
    // So many fields are stored in pages.
    for part in 0..3 {
        let fields = serde_json::Value::from_iter((part * 50..part * 50 + 50).map(|it| (format!("f{it}"), it)));
        assert_eq!(world.tell(lamp, "$things/report", &fields.to_string()), Reason::SUCCESS);
    }
    let fields = ["reported.f77", "tag.SN", "role"].map(str::to_owned).into();
    let values = world.devices_of(&Search { fields, ..with(&all) }).remove(0).values;
    assert_eq!(
        Vec::from_iter(values.into_iter().map(|it| it.value)),
        [Some(Value::Number(77.0)), Some("1042".into()), None]
    );
    world.disown_bob();
    assert_eq!(world.meeting(&["reported.battery<20"]), NOTHING);
}

#[test]
fn a_session_that_a_thing_has_left_behind_is_no_silent_device() {
    let mut world = world_of(Topology::Apart, 1);
    let old = ["bob/old", "cy/old"].map(|name| world.client_with(name, lasting(5000)));
    world.tell(old[0], "$things/register", super::things::REGISTER);
    old.into_iter().for_each(|client| world.leave_silently(client));
    world.sleep(100);
    let new = ["bob/new", "cy/new"].map(|name| world.client(name));
    assert_eq!(world.meeting(&["offline_for>950s"]), ["cy/old"]);
    world.leave_silently(new[0]);
    assert_eq!(world.meeting(&["tag.SN=1042"]), ["bob"]);
}

#[test]
fn tags_that_claim_a_thing_are_not_told() {
    let mut world = world_of(Topology::Apart, 1);
    let lamp = world.client("bob/c");
    assert_eq!(
        world.tell(lamp, "$things/register", r#"{"tags": {"SN": "1042"}}"#),
        Reason::SUCCESS
    );
    assert_eq!(world.meeting(&["SN=1*"]), NOTHING);
    let of_operator = Search {
        tests_secret_tags: true,
        fields: vec!["SN".to_owned()],
        ..with(&["SN=1*"])
    };
    assert_eq!(world.devices_of(&of_operator)[0].values[0].value, None);
}

#[test]
fn no_address_is_stored_below_the_feature_level() {
    let mut world = world_of(Topology::Apart, 1);
    world.set_level(levels::CONDITIONS - 1);
    let (ann, _) = (world.client("ann/c"), world.client("bob/c"));
    world.leave_silently(ann);
    world.set_level(levels::CONDITIONS);
    assert_eq!(world.meeting(&["address=0.0.0.0/0"]), NOTHING);
    assert_eq!(world.meeting(&["last_contact!=never"]), ["ann", "bob/c"]);
}

#[test]
fn a_search_counts_and_lists_the_versions_that_it_cannot_compare() {
    let mut world = world();
    for (user, version) in [("ann", "1.20.0b1"), ("bob", "715fdae"), ("cy", "3.0.0")] {
        let client = world.client(&format!("{user}/c"));
        world.tell(
            client,
            "$things/register",
            &json!({"tags": {"KEY": user, "FIRMWARE": version}}).to_string(),
        );
    }
    let mut search = with(&["FIRMWARE<v2"]);
    assert_eq!(world.addresses_of(&search), ["ann/c", "ann/desk"]);

    let slot = heronry_xmpp::jid::slot("bob@example.org");
    let of_bob = Search {
        from: slot.to_be_bytes().to_vec(),
        until: u32::from(slot) + 1,
        limit: 9,
        ..search.clone()
    };
    let shard = world.shard_of(&desk("bob").bare());
    assert_eq!(
        world
            .findings(shard, Inspect::Devices(of_bob))
            .found
            .unwrap()
            .incomparable,
        2
    );
    search.finds_incomparable = true;
    assert_eq!(world.addresses_of(&search), ["bob/c", "bob/desk"]);
}

#[test]
fn slices_are_bounded_and_together_find_each_account_once() {
    let (_, row) = rows::account(&BareJid::parse("pump@x").unwrap(), 1, 1, &[]);
    // All in one slot, so that slices end inside a table.
    let account = |number| heronry_broker::tables::named_key(7, Table::Account, &format!("pump{number}@x"), &[]);
    let mut disk = Disk::default();
    disk.apply(&Batch {
        at: Timestamp(1),
        writes: Vec::from_iter((0..20_000).map(|number| Write::Put(account(number), row.clone()))),
    });
    let mut search = Search {
        part: "777".to_owned(),
        from: vec![0, 0],
        until: 16,
        limit: 25,
        ..Search::default()
    };
    let mut found = Vec::new();
    while search.from != [0, 16] {
        let rows = Counted::new(&disk);
        let slice = search_devices(&search, &rows).unwrap();
        assert!(rows.read() <= 2048 && slice.devices.len() <= 25);
        found.extend(slice.devices.into_iter().map(|device| device.address));
        search.from = slice.next;
    }
    let all = (0..20_000).map(|number| format!("pump{number}@x"));
    let mut expected = Vec::from_iter(all.filter(|address| address.contains("777")));
    expected.sort();
    assert_eq!(found, expected);
}
