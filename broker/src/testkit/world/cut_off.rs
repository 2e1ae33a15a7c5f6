//! An edge that keeps its sockets while the shards take it for dead.

use std::sync::atomic::Ordering;

use super::World;
use crate::testkit::network::Party;
use heronry_broker_engine::link::EdgeId;

impl World {
    /// Gives the edges the feature level of the shards.
    pub fn raise_level_at_edges(&self) {
        let level = &self.edge_config.responder.feature_level;
        level.fetch_max(self.shard_config.feature_level, Ordering::Relaxed);
    }

    /// Loses all messages between an edge and the shards, until [`Self::mend_cut`]. The shards take the edge for dead.
    pub fn cut_off(&mut self, edge: EdgeId) {
        self.cut_off = Some(edge);
        for shard in 0..self.hosts.len() {
            self.with_shard(shard, |shard, io| shard.edge_died(edge, io));
            for follower in self.followers(shard) {
                self.with_replica(shard, Some(follower), |shard, io| shard.edge_died(edge, io));
            }
        }
    }

    /// The edge that is cut off notices that its links are broken.
    pub fn notice_cut(&mut self) {
        let mut edges = self.edges.iter_mut().flatten();
        if let Some(edge) = edges.find(|edge| Some(edge.id) == self.cut_off) {
            edge.terms.values_mut().for_each(|(_, leads)| *leads = false);
        }
    }

    /// Lets the messages of that edge pass again. Those that were lost are repeated only in a new round of their shard.
    pub fn mend_cut(&mut self) {
        while self.step() {}
        self.cut_off = None;
    }

    pub(super) fn is_cut(&self, link: (Party, Party)) -> bool {
        match link {
            (Party::Edge(edge), Party::Shard(_)) | (Party::Shard(_), Party::Edge(edge)) => self.cut_off == Some(edge),
            _ => false,
        }
    }
}
