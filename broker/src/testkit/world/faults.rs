//! What goes wrong.

use std::time::Duration;

use super::World;
use crate::shard::Shard;
use crate::testkit::device::Wish;
use crate::testkit::network::{Parcel, Party};
use heronry_broker_engine::link::{EdgeId, NodeId, ShardId};
use heronry_xmpp::stream::StreamError;

/// What goes wrong.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// A node dies: its edge with all sockets, its shards' leaders with all they had not committed.
    Node {
        /// Which.
        node: usize,
        /// What it had sent still arrives.
        keep_messages: bool,
        /// What it had proposed is committed nevertheless.
        keep_batches: bool,
    },
    /// All nodes of a machine die, as by [`Fault::Node`].
    Machine {
        /// Which.
        machine: usize,
        /// What they had sent still arrives.
        keep_messages: bool,
        /// What they had proposed is committed nevertheless.
        keep_batches: bool,
    },
    /// What is under way between a shard's leader and its followers is lost.
    Followers {
        /// Of which shard.
        shard: usize,
    },
    /// A shard gets another leader.
    Leader {
        /// Which shard.
        shard: usize,
        /// What the former leader had sent still arrives.
        keep_messages: bool,
        /// What it had proposed is committed nevertheless.
        keep_batches: bool,
    },
    /// A shard gets another leader by plan: the former one lives on.
    Deposed {
        /// Which shard.
        shard: usize,
        /// What the former leader had sent still arrives.
        keep_messages: bool,
        /// What it had proposed is committed nevertheless.
        keep_batches: bool,
    },
    /// A proposal fails: the leader starts over.
    Commit {
        /// Of which shard.
        shard: usize,
    },
    /// A read fails: the leader puts out nothing for a second, and then starts over.
    Read {
        /// Of which shard.
        shard: usize,
    },
    /// The next actors of a shard's entities that get a message panic.
    Actors {
        /// Of which shard.
        shard: usize,
        /// How many.
        panics: usize,
    },
    /// A device loses its socket.
    Socket {
        /// Which device.
        device: usize,
    },
    /// Most core nodes are gone for so long: nobody leads any shard, and edges know. What was proposed is committed
    /// when they are back.
    Quorum {
        /// How long.
        time: Duration,
    },
    /// An edge ends all its streams, as before an upgrade. Devices may say more before they hear of it (RFC 6120 §4.4).
    Unavailable {
        /// Which edge.
        edge: usize,
    },
    /// An edge is taken for dead and is back at once, with its sockets. What the shards had sent it is lost.
    GivenUp {
        /// Which edge.
        edge: usize,
        /// What it had sent still arrives.
        keep_messages: bool,
    },
    /// A split begins, unless one is under way.
    Split {
        /// By how much the number of shards is multiplied: a power of two.
        factor: u16,
    },
}

impl World {
    /// Something goes wrong.
    pub fn fault(&mut self, fault: Fault) {
        self.coordinator.stir();
        match fault {
            Fault::Split { factor } => self.split_by(factor),
            Fault::Node {
                node,
                keep_messages,
                keep_batches,
            } => self.node_dies(node, keep_messages, keep_batches),
            Fault::Machine {
                machine,
                keep_messages,
                keep_batches,
            } => {
                for node in self.topology.nodes_of(machine) {
                    self.node_dies(node, keep_messages, keep_batches);
                }
            }
            Fault::Followers { shard } => {
                for follower in self.followers(shard) {
                    self.network.dies(Party::Former(follower), false);
                }
            }
            Fault::Leader {
                shard,
                keep_messages,
                keep_batches,
            } => {
                self.leader_goes(shard, keep_messages, keep_batches);
            }
            Fault::Deposed {
                shard,
                keep_messages,
                keep_batches,
            } => {
                let (replica, former) = self.replace_leader(shard, keep_messages, keep_batches);
                self.hosts[shard].former.push((replica, former));
                self.with_replica(shard, Some(replica), Shard::follow);
            }
            Fault::GivenUp { edge, keep_messages } => self.give_up_edge(edge, keep_messages),
            Fault::Commit { shard } => self.commit_fails(shard),
            Fault::Read { shard } => self.hosts[shard].shard.void(self.elapsed),
            Fault::Actors { shard, panics } => self.hosts[shard].actors.panics = panics,
            Fault::Socket { device } => {
                if !self.devices[device].is_offline() {
                    self.devices[device].lose_socket();
                    self.grant(device, vec![Wish::HangUp]);
                }
            }
            Fault::Quorum { time } => {
                for shard in 0..self.hosts.len() {
                    self.leader_goes(shard, false, true);
                    self.hosts[shard].powerless = self.elapsed + time;
                }
                for edge in self.edges.iter_mut().flatten() {
                    edge.terms.values_mut().for_each(|(_, leads)| *leads = false);
                }
            }
            Fault::Unavailable { edge } => {
                for conn in self.conns(edge) {
                    self.with_connection(edge, conn, |connection, io| {
                        connection.shut_down(StreamError::system_shutdown(), io);
                    });
                }
            }
        }
    }

    fn give_up_edge(&mut self, place: usize, keep_messages: bool) {
        for shard in 0..self.hosts.len() {
            let Some(edge) = &mut self.edges[place] else { return };
            let (id, of_shard) = (edge.id, ShardId(shard as u16));
            edge.muted.insert(of_shard);
            edge.terms.entry(of_shard).or_default().1 = false;
            self.network.forget((Party::Shard(of_shard), Party::Edge(id)));
            if !keep_messages {
                self.network.forget((Party::Edge(id), Party::Shard(of_shard)));
            }
            if self.hosts[shard].serves() {
                self.with_shard(shard, |shard, io| shard.edge_returned(id, io));
            } else {
                self.commit_fails(shard);
            }
        }
    }

    fn leader_goes(&mut self, shard: usize, keep_messages: bool, keep_batches: bool) {
        let (process, _) = self.replace_leader(shard, keep_messages, keep_batches);
        self.dead.insert(process);
    }

    /// Returns the replica that has led.
    fn replace_leader(&mut self, shard: usize, keep_messages: bool, keep_batches: bool) -> (EdgeId, Shard) {
        if let Some(cut) = self.hosts[shard].cut.take().filter(|_| keep_batches) {
            self.apply_cut(shard, &cut);
        }
        let host = &mut self.hosts[shard];
        host.starts_over = false;
        while keep_batches && !host.proposed.is_empty() {
            if let Some((_, batch)) = host.proposed.pop_front() {
                host.disk.apply(&batch);
                host.clock = host.clock.max(batch.at.0);
            }
        }
        host.proposed.clear();
        host.applied.clear();
        host.actors.clear();
        host.scan = None;
        host.vacant = true;
        let id = ShardId(shard as u16);
        let nodes = self.topology.cores();
        let others: Vec<usize> = nodes.clone().filter(|node| *node != host.node).collect();
        let node = if others.is_empty() {
            nodes.start
        } else {
            others[self.seed.below(others.len())]
        };
        if !keep_messages {
            self.network.forget_from(Party::Shard(id));
        }
        self.promote(shard, node)
    }

    pub(super) fn commit_fails(&mut self, shard: usize) {
        let host = &mut self.hosts[shard];
        host.proposed.clear();
        host.actors.clear();
        host.scan = None;
        // What was committed before is heard of before.
        while !self.hosts[shard].applied.is_empty() {
            self.hear(shard);
        }
        let host = &mut self.hosts[shard];
        host.proposed.clear();
        (host.starts_over, host.cut) = (false, None);
        if !self.hosts[shard].vacant {
            self.with_shard(shard, |shard, io| shard.failed(io).expect("readable"));
        }
    }

    fn node_dies(&mut self, node: usize, keep_messages: bool, keep_batches: bool) {
        for shard in 0..self.hosts.len() {
            if self.hosts[shard].node == node {
                self.leader_goes(shard, keep_messages, keep_batches);
            }
            let followers = &mut self.hosts[shard].former;
            let there = Vec::from_iter(followers.extract_if(.., |(replica, _)| replica.node == NodeId(node as u64)));
            for (replica, _) in there {
                self.follower_dies(shard, replica, keep_messages);
            }
        }
        let Some(place) = self
            .edges
            .iter()
            .position(|edge| edge.as_ref().is_some_and(|edge| edge.node == node))
        else {
            return;
        };
        let Some(edge) = self.edges[place].take() else { return };
        self.dead.insert(edge.id);
        self.network.dies(Party::Edge(edge.id), keep_messages);
        for socket in edge.connections.values() {
            if let Some((device, number)) = socket.peer {
                self.network
                    .send(Party::Edge(edge.id), Party::Device(device), Parcel::End(number));
            }
        }
        for shard in 0..self.hosts.len() {
            let to = Party::Shard(ShardId(shard as u16));
            self.network.send(Party::Edge(edge.id), to, Parcel::Died(edge.id));
        }
        if self.edges.iter().all(Option::is_none) {
            self.start_edge(place);
        }
    }

    /// Starts every edge and follower that died, as another one.
    pub fn restart_edges(&mut self) {
        (0..self.hosts.len()).for_each(|shard| self.start_followers(shard));
        for place in 0..self.edges.len() {
            if self.edges[place].is_none() {
                self.start_edge(place);
            }
        }
    }
}
