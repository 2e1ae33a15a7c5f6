//! A new leader serves at once, and wakes the accounts that steps name (docs/decisions/0059-waking.md).

use std::time::Duration;

use super::copies::{DEVICES, check_heard, crowd, death, exposed_crowd, hand_over, request, resume_all, speak};
use crate::mqtt::faults::node_dies;
use crate::world::World;
use crate::xmpp::rooms::{device, say, use_actors};
use heronry_broker::link::{EdgeId, NodeId};
use heronry_broker::shard::{Administer, Administered};
use heronry_broker::testkit::conversation::Stage;
use heronry_broker::testkit::{Fault, Seed, Stall, Topology};

const FOR_EVER: Duration = Duration::from_hours(1);
const TICK: Duration = Duration::from_millis(250);

/// The edge of the devices with odd numbers.
const SECOND_EDGE: EdgeId = EdgeId {
    node: NodeId(1),
    start: 2,
};

fn leader_dies(shard: usize) -> Fault {
    Fault::Leader {
        shard,
        keep_messages: false,
        keep_batches: false,
    }
}

/// A crowd whose leaders have all just died. No notification of theirs is left to replay.
fn orphaned_crowd(seed: u64, pass_held_for: Duration) -> World {
    let mut world = crowd(Topology::Apart, seed);
    pass(&mut world, 48);
    world.pass_held_for = pass_held_for;
    (0..3).for_each(|shard| world.fault(leader_dies(shard)));
    world
}

fn pass(world: &mut World, ticks: usize) {
    for _ in 0..ticks {
        world.pass(TICK);
        while world.step() {}
    }
}

fn take_steps(world: &mut World, steps: u64) {
    for _ in 0..steps {
        world.step();
    }
}

fn write(world: &mut World, from: usize, to: usize, number: usize) {
    let to = device(to).bare();
    say(
        world,
        from,
        &format!("<message type='chat' id='{number}' to='{to}'><body/></message>"),
    );
}

/// The ids of what a device has got since the last time, once all has happened that needs no time.
fn ids(world: &mut World, who: usize) -> Vec<String> {
    while world.step() {}
    let heard = world.devices[who].heard().drain(..);
    heard.map(|it| it.attr("id").unwrap_or_default().to_owned()).collect()
}

#[test]
fn only_the_accounts_of_a_message_wake_until_the_pass_finds_the_others() {
    let mut world = orphaned_crowd(0, Duration::from_secs(2));
    (1..=3).for_each(|number| write(&mut world, 0, 1, number));
    assert_eq!(ids(&mut world, 1), ["1", "2", "3"]);
    assert_eq!((world.sessions(), world.silent_connections()), (2, DEVICES - 2));
    pass(&mut world, 10);
    assert_eq!((world.sessions(), world.silent_connections()), (DEVICES, 0));
    assert!(world.quiet().is_empty());
}

#[test]
fn notifications_and_the_messages_of_rooms_wake_their_recipients() {
    for seed in 0..12 {
        let mut world = orphaned_crowd(seed, FOR_EVER);
        if seed % 2 == 0 {
            use_actors(&mut world, &mut Seed::new(seed));
        }
        (1..=3).for_each(|number| speak(&mut world, 0, number, 10));
        let heard = world.quiet();
        check_heard(&world, &heard, &[1, 2, 3], &format!("seed {seed}"));
    }
}

#[test]
fn a_hung_edge_holds_up_only_what_is_for_its_devices() {
    let mut world = orphaned_crowd(0, Duration::ZERO);
    world.stall(Stall::Edge(SECOND_EDGE));
    for number in 1..=3 {
        (1..DEVICES).for_each(|to| write(&mut world, 0, to, number));
    }
    for (is_hung, devices) in [(true, [2, 4, 6]), (false, [1, 3, 5])] {
        for who in devices {
            assert_eq!(ids(&mut world, who), ["1", "2", "3"], "device {who}");
        }
        if is_hung {
            assert!(ids(&mut world, 1).is_empty());
            world.go_on();
        }
    }
}

#[test]
fn a_leader_dies_at_every_step_of_the_pass() {
    for steps in 0..80 {
        let mut world = orphaned_crowd(steps, Duration::ZERO);
        world.configure(|config| config.recovery_slice = 1);
        while world.step() {}
        world.pass(TICK);
        speak(&mut world, 0, 1, 10);
        take_steps(&mut world, steps * 3);
        let shard = steps as usize % 3;
        world.fault([leader_dies(shard), hand_over(shard, false), Fault::Commit { shard }][steps as usize / 3 % 3]);
        speak(&mut world, 0, 2, 10);
        let heard = [world.quiet(), world.quiet()].concat();
        check_heard(&world, &heard, &[1, 2], &format!("after {steps} steps"));
        assert_eq!((world.sessions(), world.silent_connections()), (DEVICES, 0));
    }
}

#[test]
fn an_edge_that_dies_at_any_step_of_the_pass_loses_no_message() {
    for steps in 0..60 {
        let (mut world, mut draw) = (orphaned_crowd(steps, Duration::ZERO), Seed::new(steps));
        while world.step() {}
        world.pass(TICK);
        write(&mut world, 0, 1, 1);
        take_steps(&mut world, steps);
        node_dies(&mut world, &mut draw, 1);
        write(&mut world, 0, 1, 2);
        let mut heard = resume_all(&mut world);
        // A device that could not resume gets its stored messages.
        say(&mut world, 1, "<presence/>");
        heard.extend(world.quiet());
        let chats = heard
            .iter()
            .filter(|(to, it)| *to == device(1) && it.attr("type") == Some("chat"));
        let mut got = Vec::from_iter(chats.map(|(_, it)| it.attr("id").unwrap()));
        got.dedup();
        assert_eq!(
            (got, world.sessions()),
            (vec!["1", "2"], DEVICES),
            "after {steps} steps"
        );
    }
}

/// The dead edge is awaited for two seconds and the holder for nine, which together is more than `forward_timeout`.
#[test]
fn a_message_gets_no_error_while_a_new_leader_waits_for_the_state_of_its_recipient() {
    for seed in 0..4 {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        pass(&mut world, 48);
        let (holder, _) = world.holders(shard)[0];
        let mut senders = (1..DEVICES).step_by(2);
        let sender = senders.find(|who| world.shard_of(&device(*who).bare()) != shard);
        world.unaware_of_deaths = Some(shard);
        world.fault(death(0, 0));
        while [holder, 2].contains(&world.node_of_leader(shard)) {
            world.fault(hand_over(shard, true));
        }
        world.stall_followers(holder);
        write(&mut world, sender.unwrap(), 2, 1);
        pass(&mut world, 44);
        world.go_on();
        let mut heard = resume_all(&mut world);
        heard.retain(|(_, stanza)| stanza.attr("id") == Some("1"));
        let heard = Vec::from_iter(heard.iter().map(|(to, stanza)| (to.clone(), stanza.attr("type"))));
        assert_eq!(heard, [(device(2), Some("chat"))], "seed {seed}");
    }
}

/// The leader in between claims the edge for one session, while another sleeps through its term.
#[test]
fn idle_sessions_outlive_a_machine_whose_core_has_just_restarted_and_got_their_shard_back() {
    const CORE: usize = 2;
    let mut cases = 0;
    for seed in 0..24 {
        let mut world = crowd(Topology::Machines, seed);
        let shards = Vec::from_iter((0..DEVICES).step_by(2).map(|who| world.shard_of(&device(who).bare())));
        let busy = (0..shards.len()).find(|it| shards[it + 1..].contains(&shards[*it]));
        let (shard, busy) = busy.map(|it| (shards[it], 2 * it)).unwrap();
        while world.node_of_leader(shard) != CORE {
            world.fault(hand_over(shard, true));
            world.quiet();
        }
        pass(&mut world, 48);
        world.pass_held_for = FOR_EVER;
        node_dies(&mut world, &mut Seed::new(seed), CORE);
        write(&mut world, busy, busy, 0);
        pass(&mut world, 2);
        assert_eq!(ids(&mut world, busy), ["0"], "seed {seed}");
        world.fault(hand_over(shard, true));
        pass(&mut world, 2);
        if world.node_of_leader(shard) == CORE {
            cases += 1;
            world.pass_held_for = Duration::ZERO;
            world.fault(death(0, 0));
            let mut heard = resume_all(&mut world);
            speak(&mut world, 0, 1, 10);
            heard.extend(world.quiet());
            check_heard(&world, &heard, &[1], &format!("seed {seed}"));
        }
    }
    assert!(cases >= 6, "{cases}");
}

#[test]
fn the_copies_of_a_dead_machine_outlast_further_leaders_that_have_not_fetched_them() {
    for seed in 0..12 {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        pass(&mut world, 48);
        world.pass_held_for = FOR_EVER;
        world.fault(death(0, 0));
        for _ in 0..=seed % 3 {
            // The sessions of the other edge make the leader write its own row.
            (1..DEVICES).step_by(2).for_each(|to| write(&mut world, 1, to, 0));
            pass(&mut world, 2);
            let node = world.node_of_leader(shard);
            world.fault(if seed < 6 {
                Fault::Commit { shard }
            } else {
                hand_over(shard, true)
            });
            // The dead machine does not come back.
            while world.node_of_leader(shard) == 2 && node != 2 {
                world.fault(hand_over(shard, true));
            }
        }
        world.quiet();
        let mut heard = resume_all(&mut world);
        speak(&mut world, 0, 1, 10);
        heard.extend(world.quiet());
        check_heard(&world, &heard, &[1], &format!("seed {seed}"));
    }
}

#[test]
fn a_session_is_shown_nothing_before_its_former_copy_is_void() {
    let (mut world, shard, _) = exposed_crowd(Topology::Machines, 0);
    pass(&mut world, 48);
    world.slow_down(shard, FOR_EVER);
    world.fault(leader_dies(shard));
    write(&mut world, 2, 2, 1);
    assert!(ids(&mut world, 2).is_empty());
    world.slow_down(shard, Duration::ZERO);
    assert_eq!(ids(&mut world, 2), ["1"]);
}

#[test]
fn operators_see_and_end_sessions_that_sleep() {
    let mut world = orphaned_crowd(0, Duration::from_secs(2));
    while world.step() {}
    let account = device(1).bare();
    let shard = world.shard_of(&account);
    let others = (0..DEVICES).filter(|who| *who != 1 && world.shard_of(&device(*who).bare()) == shard);
    let others = others.count();
    world.administered.clear();
    world.administer(shard, Administer::Sessions { account: None, from: 0 });
    world.administer(shard, Administer::Disable(account));
    while world.step() {}
    assert_eq!(world.administered, [Administered::Done]);
    assert!(!world.devices[1].is_online());
    pass(&mut world, 10);
    assert!(matches!(&world.administered[1], Administered::Sessions { sessions, .. } if sessions.len() == others));
}

#[test]
fn the_pass_ends_a_detached_session_that_nothing_names() {
    let mut world = crowd(Topology::Apart, 0);
    world.cut(&device(1));
    pass(&mut world, 48);
    world.fault(leader_dies(world.shard_of(&device(1).bare())));
    while world.step() {}
    world.pass(Duration::from_secs(1));
    pass(&mut world, 2);
    assert_eq!(world.sessions(), DEVICES);
    (0..610).for_each(|_| pass(&mut world, 4));
    let is_exit = |(_, it): &(_, heronry_xmpp::xml::Element)| it.attr("type") == Some("unavailable");
    assert_eq!(world.quiet().iter().filter(|it| is_exit(it)).count(), DEVICES - 1);
}

#[test]
fn a_pending_digest_reaches_a_subscriber_that_sleeps_when_it_turns_digests_off() {
    let options = |digest: u8| {
        let field = |name: &str, value: &str| format!("<field var='{name}'><value>{value}</value></field>");
        let fields = [
            field("FORM_TYPE", "http://jabber.org/protocol/pubsub#subscribe_options"),
            field("pubsub#digest", &digest.to_string()),
            field("pubsub#digest_frequency", "3600000"),
        ];
        let form = format!("<x xmlns='jabber:x:data' type='submit'>{}</x>", fields.concat());
        format!("<options node='news' jid='{}'>{form}</options>", device(1))
    };
    for steps in 0..24 {
        let mut world = crowd(Topology::Apart, steps);
        request(&mut world, 1, &options(1));
        world.quiet();
        request(
            &mut world,
            0,
            "<publish node='news'><item id='a'><a xmlns='a'/></item></publish>",
        );
        pass(&mut world, 48);
        assert!(ids(&mut world, 1).is_empty());
        world.pass_held_for = FOR_EVER;
        request(&mut world, 1, &options(0));
        take_steps(&mut world, steps);
        (0..3).for_each(|shard| world.fault(leader_dies(shard)));
        let heard = world.quiet();
        let digests = heard
            .iter()
            .filter(|(to, it)| *to == device(1) && it.name() == "message");
        assert_eq!(digests.count(), 1, "after {steps} steps");
    }
}
