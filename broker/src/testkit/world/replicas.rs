//! Machines, and the followers of shards. Where edges and cores share machines, each shard has a replica at every core, and
//! its next leader is one of those with all that it has in memory.

use std::ops::Range;
use std::sync::Arc;

use super::{Topology, World};
use crate::failure_domains::{FailureDomains, Location};
use crate::shard::{Config, Shard};
use crate::testkit::network::{Parcel, Party};
use heronry_broker_engine::link::{EdgeId, NodeId, ShardId};

/// The processes of replicas are numbered from here, apart from those of edges.
const FIRST_PROCESS: u64 = 1 << 32;

impl Topology {
    /// The nodes that may lead shards.
    pub(super) fn cores(self) -> Range<usize> {
        match self {
            Self::Apart | Self::Machines => 2..5,
            Self::Together => 0..3,
            Self::Alone => 0..1,
        }
    }

    /// Whether edges and cores share machines.
    pub(super) fn shares_machines(self) -> bool {
        matches!(self, Self::Together | Self::Machines)
    }

    /// The nodes of a machine, the edge first.
    pub(super) fn nodes_of(self, machine: usize) -> Vec<usize> {
        match self {
            Self::Machines if machine < 2 => vec![machine, 2 + machine],
            Self::Machines => vec![2 + machine],
            Self::Apart | Self::Together | Self::Alone => vec![machine],
        }
    }

    /// The failure domains as a node sees them.
    pub(super) fn seen_from(self, own: usize) -> Arc<FailureDomains> {
        let machines = 0..if self.shares_machines() { 3 } else { 0 };
        let locations = machines.flat_map(|machine| {
            self.nodes_of(machine).into_iter().map(move |node| {
                let location = Location {
                    machine: machine.to_string(),
                    is_core: self.cores().contains(&node),
                    ..Location::default()
                };
                (NodeId(node as u64), location)
            })
        });
        Arc::new(FailureDomains::new(NodeId(own as u64), locations))
    }
}

impl World {
    /// The process of a replica that starts on a node.
    pub(super) fn new_process(&mut self, node: usize) -> EdgeId {
        self.processes += 1;
        EdgeId {
            node: NodeId(node as u64),
            start: FIRST_PROCESS + self.processes,
        }
    }

    /// Starts a follower of a shard at each core that has no replica of it.
    pub(super) fn start_followers(&mut self, shard: usize) {
        if !self.topology.shares_machines() || !self.hosts[shard].exists {
            return;
        }
        for node in self.topology.cores() {
            let host = &self.hosts[shard];
            if host.node != node && host.former.iter().all(|(id, _)| id.node != NodeId(node as u64)) {
                let follower = (self.new_process(node), self.new_shard(shard, node));
                self.hosts[shard].former.push(follower);
            }
        }
    }

    /// Gives the followers of a shard the world's feature level, which is lower than theirs, and nothing in memory.
    pub(super) fn renew_followers(&mut self, shard: usize) {
        if self.topology.shares_machines() {
            for (at, id) in self.followers(shard).into_iter().enumerate() {
                self.hosts[shard].former[at].1 = self.new_shard(shard, id.node.0 as usize);
            }
        }
    }

    /// Gives a shard the replica on that node as its next leader, and returns the one that has led.
    pub(super) fn promote(&mut self, shard: usize, node: usize) -> (EdgeId, Shard) {
        let (level, followers) = (self.shard_config.feature_level, &mut self.hosts[shard].former);
        let is_there = |(id, _): &(EdgeId, Shard)| id.node == NodeId(node as u64);
        let position = followers.iter().position(is_there);
        let follower = position
            .filter(|_| self.topology.shares_machines())
            .map(|position| followers.remove(position));
        let (process, next) = match follower {
            // A feature level is never lowered.
            Some((process, mut follower)) if follower.engine.feature_level() <= level => {
                self.network.dies(Party::Former(process), true);
                follower.set_feature_level(level);
                *follower.engine.config_mut() = Config {
                    node: process.node,
                    map: follower.map().clone(),
                    ..self.shard_config.clone()
                };
                (process, follower)
            }
            _ => (self.new_process(node), self.new_shard(shard, node)),
        };
        let host = &mut self.hosts[shard];
        host.node = node;
        (
            std::mem::replace(&mut host.process, process),
            std::mem::replace(&mut host.shard, next),
        )
    }

    /// A follower has died, and the leader hears of that.
    pub(super) fn follower_dies(&mut self, shard: usize, process: EdgeId, keep_messages: bool) {
        self.network.dies(Party::Former(process), keep_messages);
        if self.topology.shares_machines() {
            self.dead.insert(process);
            let leader = Party::Shard(ShardId(shard as u16));
            self.network.send(Party::Edge(process), leader, Parcel::Died(process));
        }
    }

    /// The followers of a shard.
    pub(super) fn followers(&self, shard: usize) -> Vec<EdgeId> {
        self.hosts[shard].former.iter().map(|(id, _)| *id).collect()
    }

    /// The node of a shard's leader.
    pub fn node_of_leader(&self, shard: usize) -> usize {
        self.hosts[shard].node
    }

    /// The nodes whose followers of a shard hold copies of sessions, each with their number.
    pub fn holders(&self, shard: usize) -> Vec<(usize, usize)> {
        let followers = self.hosts[shard].former.iter();
        let held = followers.map(|(id, follower)| (id.node.0 as usize, follower.stats().copies));
        held.filter(|(_, copies)| *copies > 0).collect()
    }

    /// The followers on a node hang, until [`World::go_on`].
    pub fn stall_followers(&mut self, node: usize) {
        let followers = self.hosts.iter().flat_map(|host| &host.former);
        let there = followers.filter(|(id, _)| id.node == NodeId(node as u64));
        self.stalled.extend(there.map(|(id, _)| Party::Former(*id)));
    }
}
