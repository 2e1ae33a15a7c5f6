//! A large cluster from its founding on, with the real map, commands, codec, placement and controller. Groups and the
//! network are the [`Colony`]'s. `make control-plane` runs it with 300 nodes and 1 024 shards, and prints the counts.

use super::*;
use crate::{
    map::{SPLIT_LEVEL, SplitCommand},
    member::witnesses,
    transport::TransportLimits,
};

const ZONES: u64 = 3;

/// What one chapter of the cluster's life has taken.
#[derive(Debug, Default)]
struct Counts {
    /// Looks of the controller until the last one that did something.
    looks: usize,
    /// Problems that the solver was given.
    solved: usize,
    entries: u64,
    copies: usize,
    steps: usize,
    /// What the members are sent of the map, and what whole maps would have been.
    news_bytes: usize,
    whole_bytes: usize,
}

/// A core with an id and an address as long as real ones.
fn core(number: u64) -> Newcomer {
    Newcomer {
        node: NodeId(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
        address: format!("heronry-core-{number}.heronry-core.heronry.svc.cluster.local:5270"),
        zone: format!("europe-north1-{}", number % ZONES),
        feature_level: SPLIT_LEVEL,
        ..newcomer(number, true)
    }
}

/// A colony, and the map of a member that gets only the news.
struct Large {
    colony: Colony,
    told: ClusterMap,
}

impl Large {
    /// Lets something happen, and the controller work until the cluster is as planned.
    fn chapter(&mut self, name: &str, happen: impl FnOnce(&mut Colony)) -> Counts {
        let (mut counts, version) = (Counts::default(), self.colony.map.version);
        self.colony.orders.clear();
        happen(&mut self.colony);
        let mut quiet = 0;
        for look in 1.. {
            assert!(look < 20_000, "{name} never ends");
            let solved = self.colony.controller.solved.clone();
            (quiet, counts.looks) = match self.colony.tick() {
                true => (0, look),
                false => (quiet + 1, counts.looks),
            };
            counts.solved += usize::from(solved != self.colony.controller.solved);
            self.tell(&mut counts);
            if quiet > 25 {
                break;
            }
        }
        let orders = &self.colony.orders;
        let copies = orders.iter().filter(|step| matches!(step, Step::AddLearner { .. }));
        (counts.copies, counts.steps) = (copies.count(), orders.len());
        counts.entries = self.colony.map.version - version;
        println!("{name}: {counts:?}");
        assert!(counts.solved <= 4, "{name}: moves make no new problem");
        counts
    }

    fn tell(&mut self, counts: &mut Counts) {
        let map = &self.colony.map;
        if map.version > self.told.version {
            let (news, others) = (map.news_since(&self.told).unwrap().encode(), map.members().count() - 1);
            counts.news_bytes += others * news.len();
            counts.whole_bytes += others * map.encode().len();
            self.told = ClusterMap::decode(&news).unwrap().added_to(&self.told);
            assert_eq!(self.told, *map);
        }
    }

    /// The cluster is as planned, no zone has too many voters of a shard, and the nodes of each zone hold about the same.
    #[track_caller]
    fn is_balanced(&self, zones: usize) {
        let Colony { map, groups, .. } = &self.colony;
        self.colony.is_as_planned();
        for (shard, group) in groups {
            let used = BTreeSet::from_iter(group.voters.iter().map(|node| &map.nodes[node].zone));
            assert_eq!(used.len(), zones, "shard {shard}");
            assert_eq!(group.voters.len(), if *shard == METADATA { 5 } else { 3 });
        }
        let (mut replicas, mut leads) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (node, member) in map.members() {
            replicas
                .entry(&member.zone)
                .or_default()
                .push(self.colony.replicas(node.0));
            leads.push(self.colony.leads(node.0));
        }
        for counts in replicas.values().chain([&leads]) {
            let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
            assert!(most - least <= 1, "{counts:?}");
        }
    }

    /// Prints what each node has to keep up.
    fn print_standing_costs(&self) {
        let map = &self.colony.map;
        let nodes = Vec::from_iter(map.members().map(|(node, _)| node));
        let most = |count: &dyn Fn(NodeId) -> usize| nodes.iter().map(|node| count(*node)).max().unwrap();
        let others = |node: NodeId| Vec::from_iter(nodes.iter().copied().filter(|other| *other != node));
        let partners = |node| {
            let groups = self.colony.groups.values().filter(|group| group.voters.contains(&node));
            BTreeSet::from_iter(groups.flat_map(|group| &group.voters)).len() - 1
        };
        let bytes = map.encode().len();
        assert!(bytes < TransportLimits::default().call_bytes_max / 16);
        let witnesses = most(&|node| witnesses(map, node, &others(node)).len());
        assert!(witnesses <= 8);
        println!(
            "a map of {bytes} bytes; for one node at most {} links, {} nodes that share a group, {witnesses} witnesses",
            nodes.len() - 1,
            most(&partners),
        );
    }
}

fn split(colony: &mut Colony, shards: u16) {
    let from = colony.map.shards_now();
    colony.command(&Command::Split(SplitCommand::Begin(shards.into())));
    for step in [SplitCommand::Hold, SplitCommand::Decide, SplitCommand::Finish] {
        colony.command(&Command::Split(step(1)));
    }
    for shard in from..shards {
        let parent = colony.groups[&ShardId(shard % from)].clone();
        colony.groups.insert(ShardId(shard), parent);
    }
}

/// `nodes` is a multiple of 12.
fn life_of_a_cluster(nodes: u64, shards: u16) {
    let colony = Colony::founded_by(core(1), shards / 4);
    let told = colony.map.clone();
    let mut large = Large { colony, told };
    let join = |colony: &mut Colony, numbers: std::ops::RangeInclusive<u64>| {
        numbers.for_each(|number| colony.join(core(number)));
    };
    let id = |number| core(number).node.0;

    large.chapter("founding with a quarter of the nodes and shards", |colony| {
        join(colony, 2..=nodes / 4);
    });
    large.is_balanced(3);
    large.chapter("growth to half of the nodes", |colony| {
        join(colony, nodes / 4 + 1..=nodes / 2);
        colony.set("rebalance", "once");
    });
    large.is_balanced(3);
    large.chapter("split", |colony| split(colony, shards));
    large.is_balanced(3);
    let growth = large.chapter("growth to all nodes", |colony| {
        join(colony, nodes / 2 + 1..=nodes);
        colony.set("rebalance", "once");
    });
    large.is_balanced(3);
    let of_new: usize = (nodes / 2 + 1..=nodes)
        .map(|node| large.colony.replicas(id(node)))
        .sum();
    assert_eq!(growth.copies, of_new, "only the new nodes get copies");
    assert!(growth.news_bytes <= growth.whole_bytes / 4);
    large.print_standing_costs();

    let held = large.colony.replicas(id(2));
    assert_eq!(
        large
            .chapter("loss of a node", |colony| colony.turn(id(2), false))
            .copies,
        0
    );
    let eviction = large.chapter("its eviction", |colony| colony.evict(id(2), false).unwrap());
    assert_eq!(eviction.copies, held);
    large.is_balanced(3);

    let held = large.colony.replicas(id(4));
    assert_eq!(large.chapter("drain", |colony| drop(colony.drain(id(4)))).copies, held);
    assert_eq!(large.colony.state(id(4)), MemberState::Left);
    large.is_balanced(3);

    let zone = Vec::from_iter((3..=nodes).step_by(ZONES as usize).map(id));
    let held: usize = zone.iter().map(|node| large.colony.replicas(*node)).sum();
    large.chapter("loss of a zone", |colony| {
        zone.iter().for_each(|node| colony.turn(*node, false));
    });
    assert!(large.colony.groups.values().all(|group| large.colony.is_led(group)));
    let eviction = large.chapter("its eviction", |colony| {
        zone.iter().for_each(|node| colony.evict(*node, false).unwrap());
    });
    assert_eq!(eviction.copies, held);
    large.is_balanced(2);
}

#[test]
fn a_cluster_of_24_nodes_grows_splits_and_loses_a_zone() {
    life_of_a_cluster(24, 128);
}

#[test]
#[ignore = "make control-plane"]
fn a_cluster_of_300_nodes_grows_splits_and_loses_a_zone() {
    life_of_a_cluster(300, 1024);
}
