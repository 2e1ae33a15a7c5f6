//! Sessions outlive their edge during a split, and their machine while the holder changes or there is none.

use std::time::Duration;

use super::copies::{DEVICES, check_heard, crowd, death, exposed_crowd, resume_all, speak};
use crate::world::World;
use crate::xmpp::rooms::{device, say};
use heronry_broker::split::Phase;
use heronry_broker::testkit::conversation::Stage;
use heronry_broker::testkit::{Fault, Seed, Stall, Topology};

const TICK: Duration = Duration::from_millis(250);

fn steps(world: &mut World, count: usize) {
    (0..count).for_each(|_| _ = world.step());
}

/// Lets so many ticks pass. Nothing happens after the last.
fn ticks(world: &mut World, count: usize) {
    for _ in 0..count {
        while world.step() {}
        world.pass(TICK);
    }
}

#[test]
fn sessions_with_unconfirmed_stanzas_resume_at_the_successors_of_a_split() {
    for seed in 0..24 {
        let mut draw = Seed::new(seed);
        let topology = [Topology::Apart, Topology::Together, Topology::Machines][seed as usize % 3];
        let mut world = crowd(topology, seed);
        world.split_until(12, Phase::Ready);
        speak(&mut world, 1, 1, 10);
        let mut heard = world.quiet();
        if seed % 4 == 0 {
            // The rows of this attempt get outdated.
            world.split_until(12, Phase::Sealed);
            world.resume_split();
        }
        (0..DEVICES).step_by(4).for_each(|who| world.stall(Stall::Device(who)));
        speak(&mut world, 1, 2, 10);
        steps(&mut world, draw.below(300));
        world.split_until(12, Phase::Sealed);
        world.begin_split(12);
        steps(&mut world, seed as usize % 2 * draw.below(600));
        world.fault(death(0, draw.below(4)));
        world.go_on();
        world.split(12);
        heard.extend(resume_all(&mut world));
        check_heard(&world, &heard, &[1, 2], &format!("seed {seed}"));
    }
}

#[test]
fn no_session_resumes_from_a_row_that_a_successor_has_outdated() {
    let mut world = crowd(Topology::Apart, 1);
    world.split(6);
    speak(&mut world, 1, 1, 10);
    world.quiet();
    for shard in 0..6 {
        world.fault(Fault::Leader {
            shard,
            keep_messages: false,
            keep_batches: false,
        });
    }
    world.fault(death(0, 0));
    resume_all(&mut world);
    assert!((0..DEVICES).step_by(2).all(|who| world.devices[who].log.rebound == 1));
}

#[test]
fn sessions_outlive_their_machine_while_a_late_holder_is_replaced() {
    for count in 0..30 {
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, count as u64);
        let (holder, _) = world.holders(shard)[0];
        world.stall_followers(holder);
        speak(&mut world, 1, 1, 10);
        ticks(&mut world, 2);
        steps(&mut world, count);
        world.fault(Fault::Followers { shard });
        world.fault(death(0, count & 2));
        world.go_on();
        let heard = resume_all(&mut world);
        check_heard(&world, &heard, &[1], &format!("after {count} steps"));
    }
}

#[test]
fn sessions_outlive_their_machine_while_no_follower_holds_copies() {
    for seed in 0..45 {
        let mut draw = Seed::new(seed);
        let (mut world, shard, _) = exposed_crowd(Topology::Machines, seed);
        (3..5).for_each(|node| world.stall_followers(node));
        speak(&mut world, 1, 1, 10);
        // The leader gives up the search with the last tick.
        ticks(&mut world, 6);
        let (mut heard, mut numbers) = (Vec::new(), vec![1]);
        if seed % 3 > 0 {
            heard = world.quiet();
            assert_eq!(world.each_shard().nth(shard).unwrap().stats().uncopied, 0);
            speak(&mut world, 1, 2, 10);
            numbers.push(2);
            steps(&mut world, draw.below(300));
        }
        if seed % 3 == 2 {
            // A follower offers itself.
            world.go_on();
        }
        steps(&mut world, draw.below(40));
        world.fault(Fault::Followers { shard });
        world.fault(death(0, draw.below(4)));
        world.go_on();
        heard.extend(resume_all(&mut world));
        check_heard(&world, &heard, &numbers, &format!("seed {seed}"));
    }
}

#[test]
fn holders_that_are_late_in_a_row_get_more_time() {
    let (mut world, shard, _) = exposed_crowd(Topology::Machines, 1);
    let ticks_until_replaced = |world: &mut World| {
        let (holder, _) = world.holders(shard)[0];
        world.stall_followers(holder);
        let message = format!("<message type='chat' to='{}'><body/></message>", device(2));
        say(world, 1, &message);
        let waited = (1..40).find(|_| {
            ticks(world, 1);
            while world.step() {}
            !world.devices[2].heard().is_empty()
        });
        world.go_on();
        world.quiet();
        assert_eq!(world.holders(shard).len(), 1);
        waited.unwrap()
    };
    assert_eq!([(); 5].map(|()| ticks_until_replaced(&mut world)), [2, 4, 8, 16, 16]);
    ticks(&mut world, 240);
    while world.step() {}
    assert_eq!(ticks_until_replaced(&mut world), 2);
}
