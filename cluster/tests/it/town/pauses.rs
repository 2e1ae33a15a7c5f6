//! All nodes are paused: the clock jumps, and every timer is late.

use std::time::Duration;

use heronry_cluster::ShardId;
use tokio::time::{Instant, advance, sleep};

use super::{Town, options, put};

const SHARD: ShardId = ShardId(3);

async fn three() -> Town {
    let town = Town::new(3).await;
    town.found(SHARD, &[1, 2, 3]).await;
    sleep(Duration::from_secs(5)).await;
    town
}

/// Pauses all nodes, after which no ping arrives for a while. The leader loses its lease and keeps its term.
async fn bears_pause(town: &Town, pause: Duration, without_pings: Duration) {
    let (leader, group, term) = town.leader(SHARD).await;
    town.streets().loses_pings = true;
    advance(pause).await;
    let woken = Instant::now();
    while woken.elapsed() < without_pings {
        assert!(!group.has_lease(term), "lateness has extended a lease");
        sleep(Duration::from_millis(5)).await;
    }
    town.streets().loses_pings = false;
    sleep(Duration::from_secs(3)).await;
    let (after, _, later) = town.leader(SHARD).await;
    assert_eq!((after, later), (leader, term), "after {pause:?}");
    group.propose(term, vec![put("a", 1)]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn followers_that_were_late_wait_for_further_pings() {
    let town = three().await;
    for seconds in [1, 3, 5, 60] {
        bears_pause(&town, Duration::from_secs(seconds), options().ping_interval).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_late_refuses_pre_votes_for_a_lease() {
    let town = three().await;
    let (leader, ..) = town.leader(SHARD).await;
    town.kill(leader % 3 + 1);
    bears_pause(&town, Duration::from_secs(3), options().lease * 3 / 4).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_dies_during_a_pause_is_followed_within_a_lease() {
    let town = three().await;
    let (leader, ..) = town.leader(SHARD).await;
    town.kill(leader);
    advance(Duration::from_secs(3)).await;
    let woken = Instant::now();
    assert_ne!(town.leader(SHARD).await.0, leader);
    assert!(woken.elapsed() < options().lease, "{:?}", woken.elapsed());
}
