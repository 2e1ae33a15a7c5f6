//! Single links that are cut for long, both ways and one way, while MQTT clients and XMPP devices talk
//! (docs/decisions/0031-cut-links.md). The troubles of `weather.rs` are over sooner than a link is relayed.

use std::sync::atomic::Ordering;

use futures::FutureExt as _;
use heronry_node_runtime::health::Kind;

use super::{
    host::{Host, PEER_PORT},
    net::{HostId, address},
    plant::{APART, Plant, play, problems},
    world::Layout,
};

/// Milliseconds from a cut until traffic flows again, and every node names the link.
const HEALS_WITHIN: u64 = 10_000;

/// Which packets between two machines are dropped.
#[derive(Clone, Copy, Debug)]
enum Dropped {
    Both,
    /// Those of the first.
    Forth,
    /// Those of the second.
    Back,
}

impl Plant {
    fn cut(&self, one: HostId, other: HostId, dropped: Dropped) {
        self.world.say(&format!("{dropped:?} is cut between {one} and {other}"));
        if !matches!(dropped, Dropped::Back) {
            self.world.network.cut(one, other);
        }
        if !matches!(dropped, Dropped::Forth) {
            self.world.network.cut(other, one);
        }
    }

    /// Asserts that every node names this link and no other, and its relay.
    #[track_caller]
    fn all_name(&self, one: HostId, other: HostId) {
        let [one, other] = [one, other].map(|host| format!("at {} ", address(host, PEER_PORT)));
        for host in self.world.hosts.values() {
            let said = problems(host, Kind::LinkCut);
            let names = |cut: &String| cut.contains(&one) && cut.contains(&other) && !cut.ends_with("yet");
            assert!(said.len() == 1 && names(&said[0]), "{}: {said:?}", host.number);
            assert_eq!(problems(host, Kind::CoreDead), [""; 0], "{}", host.number);
        }
    }

    /// Heals the network. Links are direct again before long, and nobody notices the change.
    #[track_caller]
    fn heal(&mut self) {
        self.world.network.heal();
        let healed = self.world.now;
        self.world.until("no link is cut", |world| {
            let is_direct = |host| problems(host, Kind::LinkCut).is_empty();
            world.now.is_multiple_of(500) && world.hosts.values().all(is_direct)
        });
        assert!(self.world.now - healed <= 15_000, "{}", self.world.now - healed);
        self.flows_after(3_000);
    }

    #[track_caller]
    fn bears_cut(&mut self, one: HostId, other: HostId, dropped: Dropped) {
        self.cut(one, other, dropped);
        self.flows_after(HEALS_WITHIN);
        self.all_name(one, other);
        self.flows_after(5_000);
        self.all_name(one, other);
        self.heal();
    }

    /// Has every shard handed over to that core.
    fn hand_over_to(&self, core: HostId) {
        let heir = heronry_cluster::NodeId(core.into());
        self.world.hosts.values().for_each(|host| host.hand_over(heir));
    }

    /// The term of each shard. Another one begins whenever a link of its leader takes another way.
    fn terms(&self) -> Vec<String> {
        let edge = self.world.hosts.values().rfind(|host| host.is_edge);
        let node = edge.and_then(Host::node).expect("an edge");
        let shards = (0..super::world::SHARDS).map(heronry_broker::link::ShardId);
        shards
            .map(|shard| format!("{:?}", node.broker.registry.term_led(shard)))
            .collect()
    }
}

#[test]
fn a_link_between_two_cores_is_relayed() {
    play(APART, |plant| {
        plant.bears_cut(1, 2, Dropped::Both);
        plant.bears_cut(2, 3, Dropped::Forth);
        plant.bears_cut(1, 3, Dropped::Back);
    });
}

#[test]
fn a_link_of_an_edge_is_relayed() {
    play(APART, |plant| {
        plant.bears_cut(1, 4, Dropped::Both);
        plant.bears_cut(2, 4, Dropped::Forth);
        plant.bears_cut(3, 5, Dropped::Back);
        // Two edges seldom probe their link.
        plant.cut(4, 5, Dropped::Both);
        plant.flows_after(30_000 + HEALS_WITHIN);
        plant.all_name(4, 5);
        plant.heal();
    });
}

#[test]
fn a_link_between_nodes_with_both_roles_is_relayed() {
    play(Layout::Together, |plant| {
        plant.bears_cut(1, 2, Dropped::Both);
        plant.bears_cut(2, 3, Dropped::Forth);
        plant.bears_cut(1, 3, Dropped::Back);
    });
}

#[test]
fn links_among_five_cores_are_relayed() {
    play(Layout::Apart { cores: 5, edges: 2 }, |plant| {
        plant.bears_cut(1, 2, Dropped::Both);
        plant.bears_cut(3, 6, Dropped::Back);
    });
}

#[test]
fn an_edge_relays_where_there_is_no_other_core() {
    play(Layout::Apart { cores: 1, edges: 2 }, |plant| {
        plant.bears_cut(1, 2, Dropped::Both);
    });
}

/// The edge cannot attach before its link is relayed, which takes longer than `attach_timeout`.
#[test]
fn a_new_leader_waits_for_an_edge_that_other_cores_hear() {
    play(APART, |plant| {
        plant.cut(1, 4, Dropped::Both);
        plant.hand_over_to(1);
        plant.flows_after(HEALS_WITHIN);
        plant.heal();
    });
}

#[test]
fn a_link_that_comes_and_goes_stays_relayed() {
    play(APART, |plant| {
        plant.bears_cut(1, 4, Dropped::Both);
        plant.cut(1, 4, Dropped::Both);
        plant.flows_after(HEALS_WITHIN);
        let terms = plant.terms();
        for _ in 0..3 {
            plant.world.network.heal();
            plant.flows_after(4_000);
            plant.cut(1, 4, Dropped::Both);
            plant.flows_after(7_000);
        }
        assert_eq!(plant.terms(), terms);
        plant.heal();
    });
}

/// An edge is ready once messages pass. The connection for calls comes up by itself, and as often later as sooner.
#[test]
fn a_call_waits_for_its_connection_while_the_node_is_linked() {
    play(APART, |plant| {
        let (world, core) = (&mut plant.world, heronry_cluster::NodeId(1));
        let edge = world.hosts[&4].node().and_then(|node| node.member()).expect("a member");
        for _ in 0..12 {
            world.network.reset(1, 4);
            world.until("the link has broken", |_| edge.connected(core).is_none());
            world.until("messages pass", |_| edge.connected(core).is_some());
            let (asker, runtime) = (edge.clone(), world.hosts[&4].runtime().expect("a process"));
            let asked = runtime.spawn(async move { asker.report_of(core).await.map(drop) });
            world.until("the call has ended", |_| asked.is_finished());
            assert_eq!(asked.now_or_never().expect("its end").expect("no panic"), Ok(()));
            // A link that breaks at once is dialed later each time.
            let steady = world.now + 1_100;
            world.until("the link is steady", |world| world.now >= steady);
        }
    });
}

/// Every core misses every edge, and none of them may conclude anything from that.
#[test]
fn no_edge_is_dead_after_all_links_were_cut() {
    play(APART, |plant| {
        plant.is_publishing.store(false, Ordering::Release);
        plant.flows_after(3_000);
        for one in 1..=5 {
            (one + 1..=5).for_each(|other| plant.cut(one, other, Dropped::Both));
        }
        plant.pass(15_000);
        plant.world.network.heal();
        plant.is_publishing.store(true, Ordering::Release);
        plant.flows_after(HEALS_WITHIN);
    });
}

#[test]
fn an_edge_that_dies_beside_a_cut_is_dead() {
    play(APART, |plant| {
        plant.cut(1, 4, Dropped::Both);
        plant.flows_after(HEALS_WITHIN);
        plant.world.hosts.get_mut(&4).expect("an edge").crash(true);
        plant.pass(12_000);
        let (dead, living): (Vec<_>, Vec<_>) = plant.clients.iter().partition(|client| client.edge == 4);
        for client in living {
            let mut wills = client.seen().wills.clone();
            wills.sort();
            assert_eq!(wills, Vec::from_iter(dead.iter().map(|client| client.name.as_str())));
        }
        assert_eq!(problems(&plant.world.hosts[&1], Kind::LinkCut), [""; 0]);
        plant.world.network.heal();
        plant.world.hosts.get_mut(&4).expect("an edge").start();
    });
}

/// What the leader says when its lease returns must not overtake what was lost with the link.
#[test]
fn a_link_breaks_and_returns_while_a_leader_has_no_lease() {
    for (layout, edge) in [(APART, 4), (Layout::Together, 2)] {
        play(layout, move |plant| {
            plant.cut(1, edge, Dropped::Forth);
            plant.pass(700);
            plant.world.hosts[&1].withhold_leases(true);
            plant.pass(3_500);
            plant.world.network.reset(1, edge);
            plant.world.network.heal();
            plant.pass(1_000);
            plant.world.hosts[&1].withhold_leases(false);
            plant.flows_after(HEALS_WITHIN);
        });
    }
}
