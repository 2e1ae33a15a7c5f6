//! Nodes are cut off from each other: packets are dropped, nothing is refused and nothing closes.

use std::time::Duration;

use crate::{
    confined::{Network, is_inside},
    fleet::{CORES, EDGES, Fleet},
};

/// Longer than a lease, and longer than it takes until another leads.
const CUT: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn a_core_is_cut_off_from_the_others_both_ways_and_one_way() {
    if !is_inside(
        module_path!(),
        "a_core_is_cut_off_from_the_others_both_ways_and_one_way",
    ) {
        return;
    }
    let Some(network) = Network::of(CORES + EDGES) else {
        return;
    };
    let fleet = Fleet::start_at((0..CORES + EDGES).map(|host| network.place(host)).collect());
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    for (core, hears, is_heard) in [(0, false, false), (1, false, true), (2, true, false)] {
        fleet.leads(core);
        load.longest();
        for other in (0..CORES).filter(|other| *other != core) {
            if !hears {
                network.cut(other, core);
            }
            if !is_heard {
                network.cut(core, other);
            }
        }
        tokio::time::sleep(CUT).await;
        load.catches_up().await;
        let what = format!("core {core} (hears others: {hears}, is heard: {is_heard})");
        eprintln!("{what} was cut off: the longest wait was {:?}", load.longest());
        let others: Vec<_> = (0..CORES).filter(|other| *other != core).collect();
        fleet.say(&others, &format!("at {} ", fleet.address(core)));
        // It sees only edges.
        let words = "have no majority of their replicas";
        fleet.judged(&[core], words, |said| !said.ready && said.names(words));
        for core in 0..CORES {
            network.heal(core);
        }
        load.goes_on(10).await;
        load.catches_up().await;
        eprintln!("{what} was back: the longest wait was {:?}", load.longest());
        fleet.are_healthy(&[0, 1, 2, CORES]);
    }
    load.judge_unnoticed().await;
}

/// All others see both ends of the link. What is dropped is what one end sends, or both.
#[tokio::test(flavor = "multi_thread")]
async fn a_cut_link_is_relayed_and_every_node_names_it() {
    if !is_inside(module_path!(), "a_cut_link_is_relayed_and_every_node_names_it") {
        return;
    }
    let Some(network) = Network::of(CORES + EDGES) else {
        return;
    };
    let fleet = Fleet::start_at((0..CORES + EDGES).map(|host| network.place(host)).collect());
    let load = fleet.load(16).await;
    load.goes_on(20).await;
    let all = Vec::from_iter(0..CORES + EDGES);
    for (from, to, both_ways) in [(0, CORES, false), (CORES, 1, false), (1, 2, true)] {
        load.longest();
        network.cut(from, to);
        if both_ways {
            network.cut(to, from);
        }
        let ends = [from, to].map(|node| format!("at {} ", fleet.address(node)));
        fleet.judged(&all, "the link is relayed", |said| {
            let is_named = ends.iter().all(|end| said.names(end)) && said.names("is cut: node");
            said.ready && said.problems.len() == 1 && is_named
        });
        load.catches_up().await;
        eprintln!("{to} did not hear {from}: the longest wait was {:?}", load.longest());
        // It asks the leader of every shard.
        for node in [from, to] {
            let count = fleet.nodes[node].place.run(&["user", "list", "--count"]).ok();
            assert_eq!(count.stdout.trim(), "16");
        }
        network.heal(from);
        network.heal(to);
        fleet.are_healthy(&all);
        load.goes_on(10).await;
    }
    load.judge_unnoticed().await;
}
