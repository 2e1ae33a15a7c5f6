//! Commits at followers: a follower notes how far its leader has committed, and applies many entries at once
//! (docs/decisions/0044-cost-of-an-entry.md).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use heronry_proto::group as proto;
use heronry_storage::{NodeId, ShardId};
use openraft::raft::AppendEntriesRequest;

use super::{
    Group, appends, convert,
    lease::lock,
    log,
    type_config::{LogId, Types, Vote},
};

/// Bytes of entries after which a follower applies without waiting for its turn.
const UNAPPLIED_BYTES_MAX: usize = 32 << 10;

/// Of groups that are led here: the term, and the last committed entry.
type Unannounced = BTreeMap<ShardId, (u64, LogId)>;

/// What the groups of a node have put off.
#[derive(Default)]
pub(crate) struct Commits {
    /// What the next ping to each node says.
    unannounced: Mutex<BTreeMap<NodeId, Unannounced>>,
    /// The groups that have committed entries to apply.
    unapplied: Mutex<BTreeSet<ShardId>>,
}

impl Commits {
    pub(super) fn announce(&self, to: NodeId, shard: ShardId, term: u64, committed: LogId) {
        let mut unannounced = lock(&self.unannounced);
        unannounced.entry(to).or_default().insert(shard, (term, committed));
    }

    /// Takes what a ping to that node says. If the ping is lost, the next entry says it.
    pub(crate) fn for_ping(&self, to: NodeId) -> Vec<proto::Committed> {
        let of_node = lock(&self.unannounced).remove(&to).unwrap_or_default();
        let committed = of_node.into_iter().map(|(shard, (term, last))| proto::Committed {
            shard: shard.0.into(),
            term,
            last: Some(convert::log_id_to_proto(&last)),
        });
        committed.collect()
    }

    /// Takes the groups that have committed entries to apply, and whose turn it is.
    pub(crate) fn take_unapplied(&self, has_turn: impl FnMut(&ShardId) -> bool) -> Vec<ShardId> {
        lock(&self.unapplied).extract_if(.., has_turn).collect()
    }
}

/// What a follower knows and has not told Raft.
#[derive(Default)]
pub(super) struct Unapplied {
    /// The leader of the last accepted append, and up to where the log is known to be that leader's.
    accepted: Option<(Vote, LogId)>,
    committed: Option<LogId>,
    /// Of the entries that have come since Raft was told.
    bytes: usize,
    /// The last urgent entry, until Raft knows that it is committed.
    urgent: Option<LogId>,
}

impl Group {
    /// Takes the commit out of an append, unless it is to be applied now.
    pub(super) fn withhold_commit(&self, request: &mut AppendEntriesRequest<Types>) {
        let mut unapplied = lock(&self.0.state.unapplied);
        let urgent = request.entries.iter().rfind(|it| appends::is_urgent(self.0.shard, it));
        unapplied.urgent = urgent.map(|entry| entry.log_id).or(unapplied.urgent);
        unapplied.bytes += request.entries.iter().map(log::size).sum::<usize>();
        if request.entries.is_empty() || unapplied.urgent.is_some() || unapplied.bytes >= UNAPPLIED_BYTES_MAX {
            unapplied
                .urgent
                .take_if(|urgent| Some(*urgent) <= request.leader_commit);
            unapplied.bytes = 0;
        } else {
            request.leader_commit = None;
        }
    }

    /// Notes an accepted append that ends at `last`, and the commit that it came with.
    pub(super) fn note_append(&self, vote: Vote, last: Option<LogId>, committed: Option<LogId>) {
        let mut unapplied = lock(&self.0.state.unapplied);
        let accepted = last.map(|last| (vote, last));
        let order = |accepted: Option<(Vote, LogId)>| accepted.map(|(vote, last)| (vote.leader_id.term, last));
        if order(accepted) > order(unapplied.accepted) {
            unapplied.accepted = accepted;
        }
        self.note_commit(&mut unapplied, committed);
    }

    /// Notes what a leader's ping says.
    pub(crate) fn note_ping(&self, committed: &proto::Committed) {
        let last = committed.last.as_ref().map(convert::log_id_from_proto);
        let mut unapplied = lock(&self.0.state.unapplied);
        if (unapplied.accepted).is_some_and(|(vote, _)| vote.leader_id.term == committed.term) {
            self.note_commit(&mut unapplied, last);
        }
    }

    fn note_commit(&self, unapplied: &mut Unapplied, committed: Option<LogId>) {
        unapplied.committed = unapplied.committed.max(committed);
        if unapplied.committed.is_some_and(|last| last.index > self.applied()) {
            lock(&self.0.peers.commits.unapplied).insert(self.0.shard);
        }
    }

    /// Has Raft apply what is known to be committed, by an append that the leader could have sent.
    pub(crate) async fn apply_committed(&self) {
        let request = {
            let mut unapplied = lock(&self.0.state.unapplied);
            unapplied.bytes = 0;
            let Some((vote, last)) = unapplied.accepted else { return };
            AppendEntriesRequest::<Types> {
                vote,
                prev_log_id: Some(last),
                entries: Vec::new(),
                leader_commit: unapplied.committed,
            }
        };
        // Raft refuses it after a later vote; the next leader's commit then covers these entries.
        let _ = self.0.raft.append_entries(request).await;
    }
}
