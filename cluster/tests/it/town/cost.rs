//! What an entry costs: calls, and applies at followers.

use std::{collections::BTreeSet, time::Duration};

use heronry_cluster::{Group, ShardId, Term};
use tokio::time::{Instant, sleep};

use super::{Town, id, put, read, until};

const SHARD: ShardId = ShardId(3);

/// A group that has settled: its leader, and its two followers.
async fn three() -> (Town, (u64, Group, Term), Vec<u64>) {
    let town = Town::new(3).await;
    town.found(SHARD, &[1, 2, 3]).await;
    sleep(Duration::from_secs(5)).await;
    let leader = town.leader(SHARD).await;
    let followers = (1..=3).filter(|node| *node != leader.0).collect();
    (town, leader, followers)
}

#[tokio::test(start_paused = true)]
async fn an_entry_costs_one_call_and_followers_apply_many_at_once() {
    let (town, (leader, group, term), followers) = three().await;
    let calls = || followers.iter().map(|to| town.calls(leader, *to)).collect::<Vec<_>>();
    let (before, begun, mut applied) = (calls(), Instant::now(), BTreeSet::new());
    for value in 1..=200 {
        group.propose(term, vec![put("a", value)]).await.unwrap();
        applied.extend(
            followers
                .iter()
                .map(|node| (*node, town.group(*node, SHARD).unwrap().applied())),
        );
        sleep(Duration::from_millis(3)).await;
    }
    let pings = begun.elapsed().as_millis() as u64 / 100 + 1;
    let mut made: Vec<_> = calls().iter().zip(before).map(|(now, then)| now - then).collect();
    made.sort_unstable();
    assert!(made[0] <= 2 * pings && made[1] <= 200 + pings, "{made:?}, {pings}");
    assert!(applied.len() as u64 <= pings, "{applied:?}");
}

#[tokio::test(start_paused = true)]
async fn the_last_entry_is_applied_everywhere_without_a_call_of_its_own() {
    let (town, (leader, group, term), followers) = three().await;
    let calls = || followers.iter().map(|to| town.calls(leader, *to)).sum::<u64>();
    let before = calls();
    sleep(Duration::from_secs(1)).await;
    let (pings, before) = (calls() - before, calls());
    let second = sleep(Duration::from_secs(1));
    group.propose(term, vec![put("a", 1)]).await.unwrap();
    second.await;
    assert_eq!(calls() - before, pings + 2);
    for node in &followers {
        assert_eq!(read(&town.group(*node, SHARD).unwrap(), "a"), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_hardly_waits_when_either_follower_dies() {
    for which in 0..2 {
        let (town, (_, group, term), followers) = three().await;
        town.kill(followers[which]);
        for value in 1..=300 {
            let begun = Instant::now();
            group.propose(term, vec![put("a", value)]).await.unwrap();
            assert!(begun.elapsed() < Duration::from_millis(20), "{:?}", begun.elapsed());
            sleep(Duration::from_millis(7)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn either_follower_takes_over_at_once_after_a_commit() {
    for which in 0..2 {
        let (town, (_, group, term), followers) = three().await;
        group.propose(term, vec![put("a", 1)]).await.unwrap();
        let begun = Instant::now();
        group.hand_over(id(followers[which]));
        let leads = |(node, ..): &(u64, Group, Term)| *node == followers[which];
        until("it leads", || town.leaders(SHARD).iter().any(leads)).await;
        assert!(begun.elapsed() < Duration::from_millis(70), "{:?}", begun.elapsed());
    }
}
