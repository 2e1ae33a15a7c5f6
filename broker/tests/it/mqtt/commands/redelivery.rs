//! A session keeps a command until the device acknowledges it (MQTT 5 §4.4).

use super::*;
use crate::mqtt::faults::{leader_fails, node_dies, take_steps};
use crate::mqtt::rules::{apply, ruled};
use crate::operations::restored;
use heronry_broker::levels::REDELIVERED_COMMANDS;
use heronry_broker::testkit::conversation::How;
use heronry_broker::testkit::{Fault, Seed};
use heronry_mqtt::{Ack, Version};

/// Bob with a persistent session, whose link is dead although the broker takes him for connected.
fn sleeper(world: &mut World, qos: u8) -> usize {
    let bob = world.subscriber("bob/c", "do/#", qos);
    world.clients[bob].is_stalled = true;
    bob
}

/// He has had nothing from that link, and connects again. Returns what he gets.
fn wake(world: &mut World, bob: usize) -> Vec<String> {
    world.drain();
    let client = &mut world.clients[bob];
    (client.is_stalled, client.messages, client.unreleased) = Default::default();
    world.reconnect(bob);
    world.calm();
    world.got(bob)
}

fn first(world: &mut World) -> Command {
    commands(world).remove(0)
}

fn by_ann() -> Order {
    order_with("a", |it| it.account = "ann@example.org".to_owned())
}

#[test]
fn an_unacknowledged_command_comes_again_as_a_duplicate_in_its_place_among_publishes() {
    let troubles: [fn(&mut World, usize); 5] = [
        // The new connection takes over.
        |_, _| {},
        World::leave_silently,
        |world, _| world.replace_all_leaders(),
        |world, bob| {
            let node = world.clients[bob].edge.unwrap().node.0 as usize;
            node_dies(world, &mut Seed::new(1), node);
        },
        |world, _| world.split(6),
    ];
    for (trouble, version) in troubles
        .into_iter()
        .zip([Version::V5, Version::V3_1_1].into_iter().cycle())
    {
        let mut world = world_of(Topology::Apart, 1);
        let bob = world.client_with(
            "bob/c",
            Connect {
                version,
                ..lasting(1000)
            },
        );
        world.subscribe(bob, "do/#", options(1));
        world.clients[bob].is_stalled = true;
        let cy = world.client("cy/c");
        world.tell(cy, "do/it", "before");
        send(&mut world, order("a"));
        world.tell(cy, "do/it", "after");
        send(&mut world, order("b"));
        world.sleep(100);
        let lost = std::mem::take(&mut world.clients[bob].messages);
        assert_eq!(first(&mut world).detail, "the device has not acknowledged it");
        trouble(&mut world, bob);
        world.calm();
        world.clients[bob].is_stalled = false;
        assert!(world.reconnect(bob));
        let again = Vec::from_iter(world.clients[bob].messages.iter().map(|it| (it.id, it.dup)));
        assert_eq!(again, Vec::from_iter(lost.iter().map(|it| (it.id, true))));
        assert_eq!(world.got(bob), ["do/it before", "do/it a", "do/it after"]);
        answer(&mut world, bob, 1, "done");
        assert_eq!(world.got(bob), ["do/it b"]);
        assert_eq!(states(&mut world), ["answered done", "sent"]);
    }
}

#[test]
fn the_time_for_the_answer_begins_with_the_acknowledgement_and_nothing_is_resent_after_that() {
    for qos in [1, 2] {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, qos);
        send(&mut world, order("a"));
        world.sleep(20);
        assert_eq!(first(&mut world).acknowledged, 0);
        world.clients[bob].is_stalled = false;
        world.reconnect(bob);
        world.got(bob);
        world.sleep(28);
        let command = first(&mut world);
        assert_eq!((command.state(), &*command.detail), (State::Sent, ""));
        assert!(command.acknowledged > command.sent + 19_000_000);
        world.reconnect(bob);
        world.sleep(3);
        assert_eq!(world.got(bob), NOTHING);
        assert_eq!(states(&mut world), ["unanswered"]);
    }
}

#[test]
fn a_command_that_is_answered_cancelled_or_expired_is_not_resent() {
    type Ending = fn(&mut World, usize);
    let endings: [(Ending, &str); 3] = [
        (|world, bob| answer(world, bob, 1, "done"), "answered done"),
        (|world, _| drop(cancel(world, "1")), "cancelled"),
        (|world, _| world.sleep(61), "unanswered"),
    ];
    for (qos, (ending, state)) in [1, 2].into_iter().flat_map(|qos| endings.map(|it| (qos, it))) {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, qos);
        send(&mut world, order_with("a", |it| it.lifetime_millis = 60_000));
        send(&mut world, order("b"));
        ending(&mut world, bob);
        assert_eq!(wake(&mut world, bob), ["do/it b"]);
        assert_eq!(states(&mut world), [state, "sent"]);
        assert_eq!(world.rows_in(Table::MqttQueue), 0);
        let is_reported = world.incidents.iter().any(|it| it.cause.name() == "expired");
        assert_eq!(is_reported, state == "unanswered");
    }
}

/// As for Tasmota, whose answer is its ordinary state.
fn switch_off() -> Order {
    order_with("off", |it| it.answer_topic = "state".into())
}

#[test]
fn a_report_that_crosses_a_command_does_not_answer_it() {
    for qos in [1, 2] {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, qos);
        send(&mut world, switch_off());
        world.tell(bob, "state", "on");
        let command = first(&mut world);
        assert_eq!((command.state(), command.acknowledged), (State::Sent, 0));
        assert_eq!(wake(&mut world, bob), ["do/it off"]);
        assert_eq!(states(&mut world), ["sent"]);
        world.tell(bob, "state", "off");
        assert_eq!(states(&mut world), ["answered off"]);
    }
}

#[test]
fn nor_does_a_report_from_a_session_that_has_not_been_sent_it() {
    for name in ["bob/c", "bob/new"] {
        let mut world = world_of(Topology::Apart, 1);
        let old = sleeper(&mut world, 1);
        send(&mut world, switch_off());
        world.leave_silently(old);
        let clean = Connect {
            clean_start: true,
            ..Connect::default()
        };
        let new = world.client_with(name, clean);
        world.subscribe(new, "do/#", options(1));
        world.tell(new, "state", "on");
        assert_eq!(states(&mut world), ["sent"]);
    }
}

#[test]
fn the_last_publish_before_the_acknowledgement_on_one_connection_is_the_answer() {
    for (has_second_client, leader_changes) in [(false, false), (false, true), (true, false)] {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, 1);
        send(&mut world, switch_off());
        let publisher = if has_second_client {
            world.client("bob/second")
        } else {
            bob
        };
        world.tell(publisher, "state", "on");
        world.tell(publisher, "state", "off");
        if leader_changes {
            world.replace_all_leaders();
            world.calm();
        }
        let id = world.clients[bob].messages[0].id;
        world.mqtt_send(bob, Packet::PubAck(Ack::new(id)));
        assert_eq!(states(&mut world), ["answered off"]);
    }
}

#[test]
fn a_publish_that_names_its_command_needs_no_acknowledgement() {
    for (filter, pointer, topic) in [("done/${id}", "", "done/1"), ("done", "/id", "done")] {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, 1);
        let named = order_with("a", |it| {
            (it.answer_topic, it.answer_pointer) = (filter.into(), pointer.into());
        });
        send(&mut world, named);
        world.tell(bob, topic, r#"{"id":1}"#);
        assert_eq!(wake(&mut world, bob), NOTHING);
        assert_eq!(states(&mut world), [r#"answered {"id":1}"#]);
    }
}

#[test]
fn commands_that_need_no_answer_end_when_they_are_acknowledged() {
    let mut world = world_of(Topology::Apart, 1);
    let bob = sleeper(&mut world, 1);
    (0..3).for_each(|_| drop(send(&mut world, order_with("${id}", |it| it.needs_no_answer = true))));
    world.sleep(100);
    assert!(commands(&mut world).iter().all(|it| it.attempts == 1 && it.ended == 0));
    assert_eq!(wake(&mut world, bob), ["do/it 1", "do/it 2", "do/it 3"]);
    assert!(
        commands(&mut world)
            .iter()
            .all(|it| it.state() == State::Sent && it.ended != 0)
    );
    assert_eq!(first(&mut world).detail, "it was acknowledged and needs no answer");
}

#[test]
fn a_repeatable_command_is_redelivered_once_and_repeated_only_after_that() {
    let mut world = world_of(Topology::Apart, 1);
    let bob = sleeper(&mut world, 1);
    send(&mut world, order_with("a", |it| it.is_repeatable = true));
    world.sleep(200);
    assert_eq!(wake(&mut world, bob), ["do/it a"]);
    assert_eq!(first(&mut world).attempts, 1);
    world.sleep(61);
    assert_eq!(world.got(bob), ["do/it a"]);
}

#[test]
fn qos_0_clean_sessions_and_older_nodes_are_sent_a_command_once_and_its_time_runs_from_then() {
    let level = REDELIVERED_COMMANDS;
    for (connect, qos, level) in [
        (lasting(1000), 0, level),
        (Connect::default(), 1, level),
        (Connect::default(), 2, level),
        (lasting(1000), 2, level - 1),
    ] {
        let mut world = world_of(Topology::Apart, 1);
        world.set_level(level);
        let bob = world.client_with("bob/c", connect);
        world.subscribe(bob, "do/#", options(qos));
        world.clients[bob].is_stalled = true;
        assert_eq!(send(&mut world, order("a")).unacknowledged, NOTHING);
        assert_eq!(world.clients[bob].messages[0].qos, QoS::new(qos.min(1)).unwrap());
        world.set_level(REDELIVERED_COMMANDS);
        assert_eq!(wake(&mut world, bob), NOTHING);
        world.sleep(31);
        assert_eq!(states(&mut world), ["unanswered"]);
    }
}

#[test]
fn a_session_that_ends_takes_its_command_along_and_frees_the_line() {
    let endings: [fn(&mut World, usize); 2] = [
        |world, bob| world.clients[bob].connect.clean_start = true,
        |world, bob| {
            world.leave_silently(bob);
            world.sleep(1001);
        },
    ];
    for ending in endings {
        let mut world = world_of(Topology::Apart, 1);
        let bob = sleeper(&mut world, 1);
        send(&mut world, order("a"));
        send(&mut world, order("b"));
        world.sleep(40);
        ending(&mut world, bob);
        assert_eq!(wake(&mut world, bob), NOTHING);
        world.subscribe(bob, "do/#", options(1));
        assert_eq!(world.got(bob), ["do/it b"]);
        assert_eq!(states(&mut world), ["unanswered", "sent"]);
        has(&first(&mut world).detail, "its session has ended");
    }
}

#[test]
fn a_session_that_is_left_behind_does_not_hold_the_line_for_another_client() {
    let mut world = world_of(Topology::Apart, 1);
    let old = sleeper(&mut world, 1);
    send(&mut world, order("a"));
    send(&mut world, order("b"));
    world.leave_silently(old);
    world.sleep(40);
    let new = world.subscriber("bob/new", "do/#", 1);
    assert_eq!(world.got(new), ["do/it b"]);
    assert_eq!(wake(&mut world, old), NOTHING);
    assert_eq!(states(&mut world), ["unanswered", "sent"]);
}

#[test]
fn a_session_that_is_left_behind_redelivers_a_command_unless_a_later_one_has_passed_it() {
    for (needs_no_answer, is_cut, is_passed) in (0..8).map(|bits| (bits & 1 > 0, bits & 2 > 0, bits & 4 > 0)) {
        let mut world = world_of(Topology::Apart, 1);
        let old = sleeper(&mut world, 1);
        send(&mut world, order_with("on", |it| it.needs_no_answer = needs_no_answer));
        if is_cut {
            world.leave_silently(old);
        }
        let new = world.subscriber("bob/new", "do/#", 1);
        world.sleep(40);
        if is_passed {
            send(&mut world, order("off"));
            assert_eq!(world.got(new), ["do/it off"]);
            answer(&mut world, new, 2, "done");
            assert_eq!(states(&mut world), ["unanswered", "answered done"]);
            has(&first(&mut world).detail, "listens in another session");
        }
        assert_eq!(
            wake(&mut world, old),
            Vec::from_iter((!is_passed).then_some("do/it on"))
        );
    }
}

#[test]
fn each_persistent_session_of_an_account_gets_the_command() {
    let mut world = world_of(Topology::Apart, 1);
    let (bob, watcher) = (sleeper(&mut world, 1), world.subscriber("bob/watcher", "#", 1));
    send(&mut world, order("a"));
    world.sleep(100);
    assert_eq!(first(&mut world).unacknowledged, ["bob@example.org/c"]);
    assert_eq!([wake(&mut world, bob), world.got(watcher)], [["do/it a"], ["do/it a"]]);
}

#[test]
fn a_command_that_is_too_large_for_the_device_has_failed() {
    let mut world = world_of(Topology::Apart, 1);
    let properties = [Property::SessionExpiry(1000), Property::MaximumPacketSize(200)];
    let properties = properties.into_iter().collect();
    let bob = world.client_with(
        "bob/c",
        Connect {
            properties,
            ..Connect::default()
        },
    );
    world.subscribe(bob, "do/#", options(1));
    send(&mut world, order(&"a".repeat(200)));
    send(&mut world, order("b"));
    assert_eq!(world.got(bob), ["do/it b"]);
    assert_eq!(states(&mut world), ["failed", "sent"]);
}

#[test]
fn a_command_is_not_resent_when_its_sender_has_lost_the_right_or_is_removed() {
    type Loss = fn(&mut World);
    let remove: Loss = |world| {
        let ann = desk("ann").bare();
        let shard = world.shard_of(&ann);
        insist(world, shard, &Administer::Delete(ann));
        world.sleep(1);
    };
    let losses: [(Loss, &[&str]); 3] = [
        (World::disown_bob, &["refused"]),
        (|world| apply(world, "allow subscribe who=* topics=#"), &["refused"]),
        (remove, &[]),
    ];
    for (loss, expected) in losses {
        let (mut world, _) = World::with_lamp();
        let bob = sleeper(&mut world, 1);
        send(&mut world, by_ann());
        loss(&mut world);
        assert_eq!(wake(&mut world, bob), NOTHING);
        assert_eq!(states(&mut world), expected);
    }
}

#[test]
fn nor_when_the_device_may_no_longer_read_its_topic() {
    let mut world = ruled("allow subscribe who=* topics=do/#");
    let bob = sleeper(&mut world, 1);
    send(&mut world, order("a"));
    apply(&mut world, "allow subscribe who=* topics=do/other");
    assert_eq!(wake(&mut world, bob), NOTHING);
    assert_eq!(states(&mut world), ["refused"]);
}

#[test]
fn a_restore_brings_it_back_and_a_pause_withholds_it_until_it_is_resumed() {
    for is_paused in [false, true] {
        let mut old = world();
        sleeper(&mut old, 1);
        send(&mut old, order("a"));
        send(&mut old, order("b"));
        if is_paused {
            ask(&mut old, "bob", What::Pause(Search::default())).unwrap();
        }
        let mut world = restore(&old);
        let bob = world.client_with("bob/c", lasting(1000));
        if is_paused {
            world.sleep(40);
            assert_eq!(world.got(bob), NOTHING);
            has(&first(&mut world).detail, "a restore has paused it");
            ask(&mut world, "bob", What::Resume(Search::default())).unwrap();
        }
        assert_eq!(world.got(bob), ["do/it a"]);
        answer(&mut world, bob, 1, "done");
        assert_eq!(world.got(bob), ["do/it b"]);
    }
}

#[test]
fn a_command_that_a_backup_has_caught_on_its_way_to_the_queue_does_not_hold_the_line() {
    let mut old = world();
    sleeper(&mut old, 1);
    send(&mut old, order("a"));
    send(&mut old, order("b"));
    let mut rows = restored::rows(&old);
    rows.remove(&(Table::MqttQueue as u8)).unwrap();
    let mut world = with_desks(restored::restore(&rows));
    world.sleep(31);
    let bob = world.client_with("bob/c", lasting(1000));
    assert_eq!(world.got(bob), ["do/it b"]);
    assert_eq!(states(&mut world), ["unanswered", "sent"]);
}

#[test]
fn an_acknowledgement_that_a_dying_leader_has_missed_counts() {
    let mut world = world_of(Topology::Apart, 1);
    let (bob, shard) = (sleeper(&mut world, 1), world.shard_of(&desk("bob").bare()));
    send(&mut world, order("a"));
    let id = world.clients[bob].messages.remove(0).id;
    world.mqtt_send(bob, Packet::PubAck(Ack::new(id)));
    while !world.is_deleting(Table::MqttQueue) {
        assert!(world.step());
    }
    world.fault(Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: false,
    });
    world.calm();
    assert_ne!(first(&mut world).acknowledged, 0);
    assert_eq!(world.got(bob), NOTHING);
}

#[test]
fn no_command_is_lost_and_with_qos_2_none_comes_twice_while_links_nodes_and_leaders_die() {
    const COUNT: usize = 6;
    for seed in 0..60 {
        let topology = [Topology::Apart, Topology::Together, Topology::Alone][seed as usize % 3];
        let (mut world, mut draw, qos) = (world_of(topology, seed), Seed::new(seed), 1 + (seed % 2) as u8);
        for _ in 0..COUNT {
            send(&mut world, order_with("${id}", |it| it.needs_no_answer = seed % 4 < 2));
        }
        let bob = world.client_with("bob/c", lasting(1000));
        world.send_subscribe(bob, "do/#", options(qos), &[]);
        while !world.clients[bob]
            .answers
            .iter()
            .any(|it| matches!(it, Packet::SubAck(_)))
        {
            assert!(world.step());
        }
        let mut got = Vec::new();
        for round in 0..30 + COUNT {
            for command in std::mem::take(&mut world.clients[bob].messages) {
                let id: usize = String::from_utf8_lossy(&command.payload).parse().unwrap();
                world.send_publish(bob, message(&format!("$things/answer/{id}"), "done", 1));
                got.push(id);
            }
            take_steps(&mut world, &mut draw, 30);
            let node = draw.below(3);
            match draw.below(6) {
                _ if round >= 28 => world.calm(),
                0 => world.mqtt_cut(bob),
                1 => leader_fails(&mut world, &mut draw),
                2 if matches!(topology, Topology::Alone) => node_dies(&mut world, &mut draw, 0),
                2 => node_dies(&mut world, &mut draw, node),
                _ => {}
            }
            if world.clients[bob].edge.is_none() {
                world.mqtt_connect(bob);
            }
        }
        let mut seen = std::collections::BTreeSet::new();
        got.retain(|id| qos == 2 || seen.insert(*id));
        assert_eq!(got, Vec::from_iter(1..=COUNT), "seed {seed}");
        assert!(commands(&mut world).iter().all(|it| it.ended != 0), "seed {seed}");
    }
}

#[test]
fn an_xmpp_session_that_is_resumed_gets_a_command_that_is_still_open_and_has_time_to_answer() {
    for is_cancelled in [false, true] {
        let (mut world, bob) = (world_of(Topology::Apart, 1), desk("bob"));
        world.connect(&bob, How::Managed);
        world.stanza("bob", "<presence/>");
        // The edge writes to a socket that nobody reads.
        let device = world.told(&bob);
        world.stall(Stall::Device(device));
        send(&mut world, order("a"));
        world.cut(&bob);
        world.go_on();
        world.sleep(31);
        assert_eq!(first(&mut world).detail, "the device has not acknowledged it");
        if is_cancelled {
            cancel(&mut world, "1").unwrap();
        }
        world.connect(&bob, How::Resuming);
        assert_eq!(world.stanzas_of("bob").contains("id='command:1'"), !is_cancelled);
        world.sleep(31);
        world.stanza("bob", "<iq type='result' id='command:1' to='things.example.org'/>");
        assert_eq!(
            states(&mut world),
            [if is_cancelled { "cancelled" } else { "answered " }]
        );
    }
}
