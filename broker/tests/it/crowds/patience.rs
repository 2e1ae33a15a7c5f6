//! A takeover that outlasts `forward_timeout`.

use heronry_broker::levels::{LAZY_ATTACHMENT, MIGRATIONS, SLOW_TAKEOVERS};

use super::recovery::{OTHER, TERM, beside_another_shard, beside_another_shard_at, message_for};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn messages_wait_longer_only_while_another_shard_is_taking_over() {
    let (mut crowd, there, topic) = beside_another_shard();
    for (frame, is_told, seconds) in [(1, false, 10), (2, true, 25), (3, false, 10)] {
        let refusals = |crowd: &Crowd| {
            let done = crowd.notices.iter().filter(|it| matches!(it, Notice::Done(_)));
            [crowd.times_heard("recipient-unavailable"), done.count() as u64]
        };
        crowd.submit(0, &message_for(&there, frame), None);
        crowd.publish(0, frame, &topic, 1);
        crowd.pass(4, SECOND);
        if is_told {
            crowd.step(|shard, io| shard.from_peer(OTHER, TERM, shard.term(), ToPeer::TakingOver, io));
        }
        crowd.pass(seconds - 4, SECOND);
        assert_eq!(refusals(&crowd), [frame - 1; 2]);
        crowd.pass(1, SECOND);
        assert_eq!(refusals(&crowd), [frame; 2]);
    }
}

#[test]
fn a_leader_whose_edge_attaches_slowly_says_so_and_keeps_its_clients() {
    for (level, notices) in [(SLOW_TAKEOVERS, 3), (SLOW_TAKEOVERS - 1, 0)] {
        let (mut crowd, ..) = beside_another_shard_at(level);
        crowd.shard = Shard::new(ShardId(0), Arc::clone(probe::config(&crowd.shard)));
        crowd.step(|shard, io| shard.lead(2, io).unwrap());
        for last in [false; 14].into_iter().chain([true]) {
            crowd.shard.await_living_edges(|_| true, crowd.elapsed);
            crowd.pass(1, SECOND);
            let (sessions, asking) = (Vec::new(), vec![Conn(CROWD + u64::from(!last))]);
            crowd.send(ToShard::Attach { sessions, asking, last });
        }
        crowd.pass(10, SECOND);
        let said = crowd.to_peers.iter().filter(|it| matches!(it, ToPeer::TakingOver));
        assert_eq!((said.count(), crowd.counts().0), (notices, 1));
    }
}

#[test]
fn the_time_in_which_a_shard_has_read_nothing_is_added_to_its_time_outs() {
    let (mut crowd, there, _) = beside_another_shard();
    crowd.submit(0, &message_for(&there, 1), None);
    crowd.pass(8, SECOND);
    crowd.elapsed += 5 * SECOND;
    crowd.shard.fell_behind(5 * SECOND, crowd.elapsed);
    crowd.pass(2, SECOND);
    assert_eq!(crowd.times_heard("recipient-unavailable"), 0);
    crowd.pass(1, SECOND);
    assert_eq!(crowd.times_heard("recipient-unavailable"), 1);
}

#[test]
fn an_edge_is_awaited_while_parts_come_and_not_for_ever() {
    let (mut crowd, ..) = beside_another_shard_at(LAZY_ATTACHMENT - 1);
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    crowd.run();
    let pass = |crowd: &mut Crowd, seconds| {
        for _ in 0..seconds {
            crowd.shard.await_living_edges(|_| true, crowd.elapsed);
            crowd.pass(1, SECOND);
        }
    };
    for _ in 0..10 {
        pass(&mut crowd, 8);
        let (sessions, asking, last) = (Vec::new(), Vec::new(), false);
        crowd.send(ToShard::Attach { sessions, asking, last });
    }
    assert!(!crowd.shard.is_leading());
    let is_report = |it: &&ToPeer| matches!(it, ToPeer::Progressing { is_slow: true });
    assert!(crowd.to_peers.iter().filter(is_report).count() >= 80 / 5);
    pass(&mut crowd, 11);
    assert!(crowd.shard.is_leading());
}

#[test]
fn a_leader_that_has_much_to_load_says_so_at_once() {
    let (mut crowd, ..) = beside_another_shard_at(MIGRATIONS - 1);
    let version = crowd.account(&crowd.fleet.clone());
    for client in 1..CROWD {
        crowd.connect(client, client, version);
        crowd.run();
    }
    crowd.to_peers.clear();
    crowd.step(|shard, io| shard.lead(2, io).unwrap());
    assert!(matches!(crowd.to_peers[..], [ToPeer::TakingOver]));
}
