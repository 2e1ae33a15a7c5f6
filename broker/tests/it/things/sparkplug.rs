//! The twin as a host application of Sparkplug 3.0. The accounts are those of `profiles`.

use super::profiles::{claimed, nested, read};
use super::{SERVICE, has, iq};
use crate::mqtt::{desk, message};
use crate::operations::restored;
use crate::world::World;
use heronry_broker::tables::Table;
use heronry_broker::testkit::Fault;
use heronry_mqtt::Publish;

const PUMP: &str = "<node nodeId='pump'/>";

/// An Int32, with more members.
fn metric(name: &str, value: u8, more: &[u8]) -> Vec<u8> {
    nested(2, &[&nested(1, &[name.as_bytes()]), &[4 << 3, 3, 10 << 3, value], more])
}

fn send((world, edge): &mut (World, usize), topic: &str, seq: u8, metrics: &[u8]) {
    let payload = [metrics, &[3 << 3, seq]].concat().into();
    world.publish(
        *edge,
        Publish {
            payload,
            ..message(&format!("spBv1.0/{topic}"), "", 1)
        },
    );
}

fn born() -> (World, usize) {
    let mut node = claimed("profile='sparkplug'", "spBv1.0/g/NCMD/ann");
    send(&mut node, "g/NBIRTH/ann", 0, &metric("bdSeq", 5, &[]));
    send(
        &mut node,
        "g/DBIRTH/ann/pump",
        1,
        &[metric("a", 1, &[]), metric("b", 2, &[])].concat(),
    );
    node
}

#[test]
fn a_death_counts_for_its_own_birth_and_for_all_devices() {
    let mut node = born();
    send(&mut node, "g/NDEATH/ann", 0, &metric("bdSeq", 4, &[]));
    send(&mut node, "other/NDEATH/ann", 0, &metric("bdSeq", 5, &[]));
    send(&mut node, "other/DDATA/ann/pump", 2, &metric("a", 9, &[]));
    assert_eq!(read(&mut node.0, PUMP), ["pump/Online true", "pump/a 1", "pump/b 2"]);
    send(&mut node, "g/NDEATH/ann", 0, &metric("bdSeq", 5, &[]));
    let shard = node.0.shard_of(&desk("ann").bare());
    node.0.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: false,
    });
    node.0.sleep(5);
    let dead = [
        "`a` of `pump` is unknown: its device is offline",
        "`b` of `pump` is unknown: its device is offline",
        "pump/Online false",
    ];
    assert_eq!(read(&mut node.0, PUMP), dead);
    send(&mut node, "g/NBIRTH/ann", 0, &metric("bdSeq", 6, &[]));
    assert_eq!(read(&mut node.0, PUMP), dead, "it needs a birth of its own");
    send(&mut node, "g/DDATA/ann/pump", 1, &metric("a", 9, &[]));
    has(&read(&mut node.0, PUMP)[0], "`a` of `pump` is unknown");
    send(&mut node, "g/DBIRTH/ann/pump", 2, &metric("Online", 3, &[]));
    assert_eq!(read(&mut node.0, PUMP), ["pump/Metrics/Online 3", "pump/Online true"]);
    send(&mut node, "g/NDEATH/ann", 0, &metric("bdSeq", 7, &[]));
    assert_eq!(read(&mut node.0, PUMP)[1], "pump/Online false", "as pysparkplug leaves");
}

#[test]
fn a_lost_message_makes_older_values_unknown_and_asks_for_one_rebirth() {
    let mut node = born();
    for (seq, rebirths) in [(2, 0), (4, 1), (5, 1)] {
        send(&mut node, "g/DDATA/ann/pump", seq, &metric("a", seq, &[]));
        node.0.calm();
        assert_eq!(node.0.clients[node.1].messages.len(), rebirths);
    }
    has(
        &String::from_utf8_lossy(&node.0.clients[node.1].messages[0].payload),
        "Node Control/Rebirth",
    );
    assert_eq!(
        read(&mut node.0, PUMP),
        [
            "`b` of `pump` is unknown: a later message is lost",
            "pump/Online true",
            "pump/a 5"
        ]
    );
}

#[test]
fn null_and_bad_quality_are_unknown() {
    let mut node = born();
    let bad = nested(9, &[&nested(1, &[b"Quality"]), &nested(2, &[&[3 << 3, 0]])]);
    send(
        &mut node,
        "g/DDATA/ann/pump",
        2,
        &[metric("a", 0, &[7 << 3, 1]), metric("b", 0, &bad)].concat(),
    );
    assert_eq!(
        read(&mut node.0, PUMP)[..2],
        [
            "`a` of `pump` is unknown: it is null",
            "`b` of `pump` is unknown: its quality is 0"
        ]
    );
}

#[test]
fn a_controller_has_thousands_of_metrics_and_says_when_it_has_too_many() {
    let name = |number: usize| format!("Line 4/Filler/Station 12/Tag {number:04}");
    let all = |count| Vec::from_iter((0..count).flat_map(|number| metric(&name(number), 1, &[])));
    let mut node = born();
    send(&mut node, "g/NBIRTH/ann", 0, &all(3000));
    let fields = read(&mut node.0, "<node nodeId=''/>").concat();
    for expected in ["Online true", "no room for some fields", "twin_fields_max"] {
        has(&fields, expected);
    }

    send(&mut node, "g/NBIRTH/ann", 0, &all(2000));
    let before = restored::rows(&node.0);
    send(&mut node, "g/NDATA/ann", 1, &metric(&name(7), 2, &[]));
    let after = restored::rows(&node.0);
    let [old, new] = [&before, &after].map(|rows| &rows[&(Table::ThingTwin as u8)]);
    let written: usize = new
        .iter()
        .filter(|(key, row)| old.get(*key) != Some(*row))
        .map(|(_, row)| row.len())
        .sum();
    assert!((1..16 << 10).contains(&written), "{written}");

    assert_eq!(
        restored::rows(&restored::restore(&after))[&(Table::ThingTwin as u8)],
        *new
    );
    let mut world = node.0;
    world.split(2 * world.disks().count() as u16);
    let mut fields = read(&mut world, "");
    fields.retain(|field| field.starts_with("Line") || field.contains("no room"));
    assert_eq!((fields.len(), &fields[7]), (2000, &format!("{} 2", name(7))));
    let disown = "<disown xmlns='urn:xmpp:iot:discovery' jid='ann@example.org'/>";
    has(&world.stanza("bob", &iq("set", SERVICE, disown)), "type='result'");
    assert_eq!(world.rows_in(Table::ThingTwin), 1, "that of the pump");
}
