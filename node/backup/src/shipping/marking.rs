//! Taking a mark: rounds of questions to all cores.

use std::sync::atomic::Ordering;

use futures::future::join_all;
use heronry_broker::policy::FIRST_SHARD;
use heronry_cluster::NodeId;

use crate::{
    Cluster, Head, Result,
    error::unavailable,
    marks::Note,
    questions::{Marking, Question},
};

/// More than the marks that a former runner may still have under way.
const LEAP: u64 = 1 << 16;

/// The answers to one round.
pub(super) struct Mark {
    /// All that was committed by then is before it.
    pub(super) time: u64,
    /// Each shard in its order, with its leader.
    pub(super) shards: Vec<(NodeId, Note)>,
}

/// Takes the marks of one runner.
#[derive(Default)]
pub(super) struct Marker {
    /// The terms of the shards in the last round. A term has one leader.
    terms: Vec<u64>,
}

impl Mark {
    /// Whether the store has all entries before it.
    pub(super) fn is_shipped(&self, head: &Head) -> bool {
        self.shards
            .iter()
            .map(|(_, note)| note.index)
            .eq(head.cursors.iter().map(|cursor| cursor.index))
    }
}

impl Marker {
    /// A mark between two rounds that have found the same terms.
    pub(super) async fn take(&mut self, cluster: &Cluster, head: &Head) -> Result<Mark> {
        let (mut mark, mut is_steady) = self.round(cluster, head).await?;
        if !is_steady {
            (mark, is_steady) = self.round(cluster, head).await?;
        }
        // A mark at the indexes of the last one is as consistent as that.
        let is_known = head.reach == head.number && mark.is_shipped(head);
        match is_known || (is_steady && self.round(cluster, head).await?.1) {
            true => Ok(mark),
            false => Err(unavailable("shards are changing their leaders")),
        }
    }

    /// The flag tells that the terms are those of the round before.
    async fn round(&mut self, cluster: &Cluster, head: &Head) -> Result<(Mark, bool)> {
        let backups = &cluster.backups;
        let (time, member, map) = (backups.now(), backups.member()?, backups.map()?);
        let question = Question::Mark(Marking {
            number: cluster.marks.fetch_add(1, Ordering::Relaxed) + 1,
            shipped: head.cursors.iter().map(|cursor| cursor.index).collect(),
        });
        let cores = map
            .members()
            .filter(|(node, it)| it.roles.core && (*node == member.id().node || member.is_alive(*node)));
        let cores = Vec::from_iter(cores.map(|(node, _)| node));
        let replies = join_all(cores.iter().map(|node| backups.ask(*node, question.clone()))).await;
        let highest = replies
            .iter()
            .flatten()
            .map(|reply| reply.mark)
            .max()
            .unwrap_or_default();
        if highest > cluster.marks.load(Ordering::Relaxed) && cluster.broker.leads(FIRST_SHARD) {
            // The cores' disks were put back, and an edge knows the marks of a later term.
            cluster.marks.store(highest + LEAP, Ordering::Relaxed);
        }
        let (count, mut shards) = (u32::from(map.shards_now()), Vec::new());
        for (node, reply) in cores.into_iter().zip(replies) {
            let notes = reply
                .ok()
                .filter(|reply| reply.shards == count)
                .unwrap_or_default()
                .notes;
            shards.extend(notes.into_iter().map(|note| (node, note)));
        }
        shards.sort_unstable_by_key(|(_, note)| note.shard);
        if !shards.iter().map(|(_, note)| note.shard).eq(0..count) {
            return Err(unavailable("not every shard has a leader"));
        }
        let terms = Vec::from_iter(shards.iter().map(|(_, note)| note.term));
        let is_steady = std::mem::replace(&mut self.terms, terms) == self.terms;
        Ok((Mark { time, shards }, is_steady))
    }
}
