//! Cuts: each successor gets its rows, a majority and a leader, whichever replica is late, away or dead.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, future::join_all};
use heronry_cluster::{Batch, Group, NodeId, Proposal, Rows, ShardId, Store, Successor, Term, Timestamp, Write};
use tokio::time::{Instant, sleep};

use super::{Town, id, options, until};

const PARENT: ShardId = ShardId(0);
const CHILD: ShardId = ShardId(1);

/// Longer than any call or election takes.
const LONG: Duration = Duration::from_secs(20);

/// The row of a shard is in the slot of the same number.
fn key(shard: ShardId) -> Bytes {
    [&shard.0.to_be_bytes()[..], b"row"].concat().into()
}

fn put(shard: ShardId, value: impl Into<Bytes>) -> Batch {
    Batch {
        at: Timestamp(77),
        writes: vec![Write::Put(key(shard), value.into())],
    }
}

/// The row of `of` in a replica.
fn row(group: &Group, of: ShardId) -> Option<Bytes> {
    group.rows().row(&key(of)).unwrap()
}

/// Proposes a cut whose batch writes the row of each successor.
fn cut(group: &Group, term: Term, shards: &[ShardId]) -> Proposal {
    let successors = shards.iter().map(|shard| Successor {
        shard: shard.0,
        slots: std::iter::once(shard.0..shard.0 + 1).collect(),
    });
    let batch = Batch {
        at: Timestamp(77),
        writes: shards.iter().flat_map(|shard| put(*shard, "cut").writes).collect(),
    };
    group.try_cut(term, batch, successors.collect()).unwrap()
}

fn ids<const N: usize>(nodes: [u64; N]) -> BTreeSet<NodeId> {
    nodes.map(id).into()
}

/// So many nodes, of which 1 leads the parent, and 2 and 3 follow.
async fn town(nodes: u64) -> (Town, Group, Term) {
    let town = Town::new(nodes).await;
    town.found(PARENT, &[1, 2, 3]).await;
    // A process that has just started votes for no candidate.
    sleep(2 * options().lease).await;
    let (_, group, term) = town.leader(PARENT).await;
    (town, group, term)
}

/// Returns when the replica of a shard on that node has this row.
async fn has(town: &Town, node: u64, shard: ShardId, value: &str) {
    until(&format!("node {node} has {value:?} in shard {shard}"), || {
        let replica = town.group(node, shard);
        replica.is_some_and(|replica| row(&replica, shard).is_some_and(|row| row == value))
    })
    .await;
}

/// Commits a row in a shard.
async fn write(town: &Town, shard: ShardId, value: &'static str) {
    let (_, group, term) = town.leader(shard).await;
    group.propose(term, vec![put(shard, value)]).await.unwrap();
}

/// Has the parent's log purged, and leaves it a small row.
async fn outgrow_log(town: &Town) {
    let (_, group, term) = town.leader(PARENT).await;
    for _ in 0..12 {
        let filler = put(PARENT, vec![7; options().log_bytes_max / 8]);
        group.propose(term, vec![filler]).await.unwrap();
    }
    write(town, PARENT, "later").await;
    sleep(LONG).await;
    assert!(town.store(1).log_state(PARENT).unwrap().purged.is_some());
}

/// Cuts while node 3 hears nothing of node 1, and lets node 2 lead the successor, so that 3 hears of that one first.
async fn cut_behind_the_back_of_3(town: &Town, group: &Group, term: Term) {
    town.cut(1, 3);
    cut(group, term, &[CHILD]).await.unwrap();
    town.leader(CHILD).await.1.hand_over(id(2));
    assert_eq!(town.leader(CHILD).await.0, 2);
    write(town, CHILD, "later").await;
}

#[tokio::test(start_paused = true)]
async fn forty_eight_successors_are_led_at_once_where_their_parents_are() {
    let town = Town::new(3).await;
    let parents: Vec<_> = (0..16).map(ShardId).collect();
    for parent in &parents {
        let voters = [0, 1, 2].map(|turn| (u64::from(parent.0) + turn) % 3 + 1);
        town.found(*parent, &voters).await;
    }
    town.disks_take(Duration::from_millis(5));
    sleep(2 * options().lease).await;
    let begun = Instant::now();
    let split = |parent: ShardId| {
        let town = town.clone();
        async move {
            let (leader, group, term) = town.leader(parent).await;
            let successors = [16, 32, 48].map(|more| ShardId(parent.0 + more));
            cut(&group, term, &successors).await.unwrap();
            for shard in successors {
                let (led_by, successor, first_term) = town.leader(shard).await;
                assert_eq!((led_by, first_term), (leader, Term(term.0 + 1)), "shard {shard}");
                assert_eq!(successor.membership(), group.membership());
                assert_eq!(successor.last_at(), Timestamp(77));
                assert_eq!((row(&successor, shard), row(&group, shard)), (Some("cut".into()), None));
            }
            assert!(group.has_lease(term));
        }
    };
    join_all(parents.into_iter().map(split)).await;
    assert!(begun.elapsed() < Duration::from_millis(250), "{:?}", begun.elapsed());
    for shard in (16..64).map(ShardId) {
        for node in 1..=3 {
            has(&town, node, shard, "cut").await;
        }
    }
    assert_eq!(town.carried(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_dead_replica_delays_no_successor_and_needs_no_snapshot_afterwards() {
    let (town, group, term) = town(3).await;
    town.kill(3);
    let begun = Instant::now();
    cut(&group, term, &[CHILD]).await.unwrap();
    write(&town, CHILD, "later").await;
    assert!(begun.elapsed() < Duration::from_millis(250), "{:?}", begun.elapsed());
    sleep(LONG).await;
    town.revive(3).await;
    has(&town, 3, CHILD, "later").await;
    assert_eq!(town.carried(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_starts_successors_after_a_crash_and_cuts_them_again() {
    let town = Town::new(1).await;
    town.found(PARENT, &[1]).await;
    for (parent, child, is_synced) in [(PARENT, CHILD, true), (CHILD, ShardId(2), false)] {
        let (_, group, term) = town.leader(parent).await;
        cut(&group, term, &[child]).await.unwrap();
        if is_synced {
            town.store(1).sync();
        }
        town.kill(1);
        town.revive(1).await;
        let (_, successor, first_term) = town.leader(child).await;
        assert!(first_term > term);
        assert_eq!(row(&successor, child), Some("cut".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_hears_of_the_successor_first_waits_for_the_cut() {
    let (town, group, term) = town(3).await;
    cut_behind_the_back_of_3(&town, &group, term).await;
    sleep(Duration::from_millis(500)).await;
    assert!(town.group(3, CHILD).is_none());
    town.heal();
    has(&town, 3, CHILD, "later").await;
    assert_eq!(town.carried(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_late_cut_leaves_a_successor_from_a_snapshot_as_it_is() {
    let (town, group, term) = town(3).await;
    cut_behind_the_back_of_3(&town, &group, term).await;
    has(&town, 3, CHILD, "later").await;
    assert!(town.carried() > 0);
    let parent = town.group(3, PARENT).unwrap();
    assert!(parent.applied() < group.applied());
    town.heal();
    until("the cut is applied", || parent.applied() >= group.applied()).await;
    assert_eq!(row(&town.group(3, CHILD).unwrap(), CHILD), Some("later".into()));
    assert_eq!(row(&parent, CHILD), None);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_passed_the_cut_by_a_snapshot_completes_the_majority() {
    let (town, group, term) = town(3).await;
    town.kill(3);
    cut(&group, term, &[CHILD]).await.unwrap();
    outgrow_log(&town).await;
    town.kill(2);
    // The successor needs an election, and the vote of a node that knows nothing of it.
    town.kill(1);
    town.revive(1).await;
    town.revive(3).await;
    has(&town, 3, PARENT, "later").await;
    has(&town, 3, CHILD, "cut").await;
    write(&town, CHILD, "later").await;
    assert!(town.carried() > 0);
}

#[tokio::test(start_paused = true)]
async fn a_cut_in_the_log_is_applied_before_a_snapshot_replaces_it() {
    let (town, group, term) = town(3).await;
    let (large, large_bytes) = (Bytes::from([&CHILD.0.to_be_bytes()[..], b"large"].concat()), 100_000);
    let mut batch = put(CHILD, "before");
    batch.writes.push(Write::Put(large, vec![7; large_bytes].into()));
    group.propose(term, vec![batch]).await.unwrap();
    sleep(LONG).await;
    // Node 3 gets the cut, and never learns from the log that it is committed.
    town.kill(2);
    town.cut(3, 1);
    let proposal = cut(&group, term, &[CHILD]);
    sleep(Duration::from_millis(100)).await;
    assert_eq!(
        town.store(3).log_state(PARENT).unwrap().range,
        town.store(1).log_state(PARENT).unwrap().range
    );
    town.kill(3);
    town.heal();
    town.revive(2).await;
    proposal.await.unwrap();
    outgrow_log(&town).await;
    town.carried();
    town.revive(3).await;
    has(&town, 3, PARENT, "later").await;
    has(&town, 3, CHILD, "cut").await;
    let carried = town.carried();
    assert!((1..large_bytes).contains(&carried), "{carried} bytes of snapshots");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_dies_at_any_moment_leaves_the_whole_cut_or_none() {
    let mut outcomes = BTreeSet::new();
    for millis in (0..40).step_by(2) {
        let (town, group, term) = town(3).await;
        write(&town, PARENT, "kept").await;
        group.propose(term, vec![put(CHILD, "before")]).await.unwrap();
        town.disks_take(Duration::from_millis(3));
        let proposal = cut(&group, term, &[CHILD]);
        if millis > 0 {
            sleep(Duration::from_millis(millis)).await;
        }
        let was_answered = proposal.now_or_never().is_some_and(|result| result.is_ok());
        town.kill(1);
        let (_, parent, _) = town.leader(PARENT).await;
        let is_cut = row(&parent, CHILD).is_none();
        assert!(is_cut || !was_answered, "{millis} ms");
        outcomes.insert((is_cut, was_answered));
        if is_cut {
            let (_, successor, first_term) = town.leader(CHILD).await;
            assert!(first_term > term, "{millis} ms");
            assert_eq!(row(&successor, CHILD), Some("cut".into()), "{millis} ms");
        }
        town.revive(1).await;
        write(&town, PARENT, "later").await;
        for node in 1..=3 {
            has(&town, node, PARENT, "later").await;
            match is_cut {
                true => has(&town, node, CHILD, "cut").await,
                false => assert!(town.group(node, CHILD).is_none(), "{millis} ms"),
            }
        }
        (1..=3).for_each(|node| town.kill(node));
    }
    assert_eq!(outcomes, [(false, false), (true, false), (true, true)].into());
}

#[tokio::test(start_paused = true)]
async fn a_successor_has_the_learners_and_completes_the_change_of_voters_that_the_cut_has_met() {
    let (town, group, term) = town(5).await;
    for learner in [4, 5] {
        group.add_learner(id(learner)).await.unwrap();
        until("the learner has caught up", || group.lag_of(id(learner)) == Some(0)).await;
    }
    let voters = ids([1, 2, 4]);
    // The cut comes between the change's two entries.
    let mut changing = Box::pin(group.change_voters(&voters));
    assert!((&mut changing).now_or_never().is_none());
    cut(&group, term, &[CHILD]).await.unwrap();
    assert_eq!(group.membership().voters.len(), 2);
    changing.await.unwrap();
    let (_, successor, _) = town.leader(CHILD).await;
    until("it is settled", || successor.membership().settled() == Some(&voters)).await;
    assert_eq!(successor.membership().learners, ids([5]));
    for node in [4, 5] {
        has(&town, node, CHILD, "cut").await;
    }
    assert_eq!(town.carried(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_completes_a_change_of_voters() {
    let (town, group, _) = town(4).await;
    group.add_learner(id(4)).await.unwrap();
    let voters = ids([1, 2, 3, 4]);
    assert!(group.change_voters(&voters).now_or_never().is_none());
    sleep(LONG).await;
    town.kill(1);
    let (_, group, _) = town.leader(PARENT).await;
    until("it is settled", || group.membership().settled() == Some(&voters)).await;
}

#[tokio::test(start_paused = true)]
async fn a_replayed_cut_gives_no_successor_to_a_later_member_or_to_a_removed_one() {
    let (town, group, term) = town(4).await;
    cut(&group, term, &[CHILD]).await.unwrap();
    has(&town, 3, CHILD, "cut").await;
    for shard in [CHILD, PARENT] {
        town.leader(shard).await.1.change_voters(&ids([1, 2])).await.unwrap();
        sleep(LONG).await;
        town.groups(3).unwrap().remove(shard).await.unwrap();
    }
    town.kill(3);
    town.revive(3).await;
    write(&town, PARENT, "later").await;
    for node in [3, 4] {
        group.add_learner(id(node)).await.unwrap();
        has(&town, node, PARENT, "later").await;
        assert_eq!(town.store(node).present(), Ok(vec![PARENT]));
        assert_eq!(row(&town.group(node, PARENT).unwrap(), CHILD), None);
    }
    assert_eq!(town.carried(), 0);
    // The successor's own leader can bring both in, by snapshots.
    for node in [3, 4] {
        town.leader(CHILD).await.1.add_learner(id(node)).await.unwrap();
        has(&town, node, CHILD, "cut").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_does_not_vote_for_one_that_has_missed_its_removal() {
    let (town, group, term) = town(3).await;
    town.kill(3);
    cut(&group, term, &[CHILD]).await.unwrap();
    let (_, successor, _) = town.leader(CHILD).await;
    successor.change_voters(&ids([1])).await.unwrap();
    sleep(LONG).await;
    town.groups(2).unwrap().remove(CHILD).await.unwrap();
    town.revive(3).await;
    has(&town, 3, CHILD, "cut").await;
    sleep(LONG).await;
    assert!(town.group(2, CHILD).is_none());
    assert_eq!(Vec::from_iter(town.leaders(CHILD).iter().map(|(node, ..)| *node)), [1]);
}
