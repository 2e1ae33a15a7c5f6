//! Appends to one replica: which of Raft's requests are sent, and when (docs/decisions/0044-cost-of-an-entry.md).
//!
//! A request without entries only says that something is committed; the next ping says that instead. A *spare* replica,
//! which a majority does without, gets its entries together with the next ping.

use std::{sync::Arc, time::Duration};

use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream, Fuse},
};
use heronry_storage::{NodeId, ShardId};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use tokio::time::{Instant, sleep_until};

use super::{
    Peers, State, cut,
    lease::lock,
    log,
    type_config::{Entry, Types},
};
use crate::map::METADATA;

type Request = AppendEntriesRequest<Types>;

/// An entry that the other replicas have not committed after this time is sent to a spare one, too.
const COMMIT_PATIENCE: Duration = Duration::from_millis(10);

/// From then on the replica counts as needed for so long.
const NEEDED_FOR: Duration = Duration::from_secs(1);

/// Entries that wait for a spare replica at most. The controller takes it for caught up.
const HELD_MAX: usize = 48;

/// Bytes of entries that are worth a frame of their own.
const HELD_BYTES_MAX: usize = 64 << 10;

/// Whether all replicas have to get and apply an entry at once, since they act upon it themselves.
pub(super) fn is_urgent(shard: ShardId, entry: &Entry) -> bool {
    shard == METADATA || !matches!(entry.payload, EntryPayload::Normal(_)) || cut::is_cut(entry)
}

/// A replica, as its leader sees it.
#[derive(Clone)]
pub(super) struct Replica {
    pub(super) shard: ShardId,
    pub(super) node: NodeId,
    pub(super) state: Arc<State>,
    pub(super) peers: Arc<Peers>,
}

/// The requests to send for a run of Raft's, each of which begins where the one before ends. The first is sent as it
/// is: it may be a probe or a heartbeat.
pub(super) fn to_send(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    to: Replica,
) -> BoxStream<'static, Request> {
    let appends = Appends {
        requests: requests.fuse(),
        to,
        has_begun: false,
        urgent: None,
        needed_until: Instant::now(),
    };
    stream::unfold(appends, |mut appends| async { Some((appends.next().await?, appends)) }).boxed()
}

struct Appends<S> {
    requests: Fuse<S>,
    to: Replica,
    has_begun: bool,
    /// The index of the last urgent entry, until the replica has been told that it is committed.
    urgent: Option<u64>,
    needed_until: Instant,
}

impl<S: Stream<Item = Request> + Unpin> Appends<S> {
    async fn next(&mut self) -> Option<Request> {
        loop {
            let request = self.requests.next().await?;
            if self.is_pressing(&request) {
                return Some(request);
            }
            if request.entries.is_empty() {
                self.leave_to_ping(&request);
            } else if Instant::now() < self.needed_until || !self.to.is_spare(request.vote.leader_id.term) {
                return Some(request);
            } else {
                return Some(self.hold(request).await);
            }
        }
    }

    /// Adds later requests to one for a spare replica, until the next ping or until the replica is needed.
    async fn hold(&mut self, mut held: Request) -> Request {
        let (state, ping) = (Arc::clone(&self.to.state), self.to.peers.beats.next(1));
        let handing_over = state.handing_over.notified();
        tokio::pin!(handing_over);
        let mut arrivals = vec![Instant::now(); held.entries.len()];
        while held.entries.len() < HELD_MAX && held.entries.iter().map(log::size).sum::<usize>() < HELD_BYTES_MAX {
            let is_open = |entry: &Entry| Some(entry.log_id) > held.leader_commit;
            let overdue = held.entries.iter().position(is_open);
            let overdue = overdue.map(|first| arrivals[first] + COMMIT_PATIENCE);
            let overdue = overdue.filter(|overdue| *overdue < ping);
            // All arms are cancel safe: a stream keeps the request that it is making.
            let request = tokio::select! {
                biased;
                request = self.requests.next() => request,
                () = &mut handing_over => None,
                () = sleep_until(overdue.unwrap_or(ping)) => {
                    self.needed_until = overdue.map_or(self.needed_until, |overdue| overdue + NEEDED_FOR);
                    None
                }
            };
            let Some(request) = request else { break };
            let is_pressing = self.is_pressing(&request);
            held.leader_commit = request.leader_commit;
            held.entries.extend(request.entries);
            arrivals.resize(held.entries.len(), Instant::now());
            if is_pressing {
                break;
            }
        }
        held
    }

    /// Whether a request is the first, has an urgent entry, or says that one is committed.
    fn is_pressing(&mut self, request: &Request) -> bool {
        let urgent = request.entries.iter().rfind(|entry| is_urgent(self.to.shard, entry));
        self.urgent = urgent.map(|entry| entry.log_id.index).or(self.urgent);
        let committed = request.leader_commit.map(|committed| committed.index);
        let commits = self.urgent.take_if(|index| Some(*index) <= committed).is_some();
        // An urgent entry may have been sent in a former run.
        !std::mem::replace(&mut self.has_begun, true) || urgent.is_some() || commits || self.to.shard == METADATA
    }

    fn leave_to_ping(&self, request: &Request) {
        if let Some(committed) = request.leader_commit {
            let Replica { shard, node, peers, .. } = &self.to;
            peers
                .commits
                .announce(*node, *shard, request.vote.leader_id.term, committed);
        }
    }
}

impl Replica {
    /// Whether a majority supports the leader of `term` without this replica. It consists of those that would stand for
    /// election first, so the next leader has all entries.
    fn is_spare(&self, term: u64) -> bool {
        let (liveness, voters) = (&self.peers.liveness, Arc::clone(&lock(&self.state.voters)));
        let [voters] = &voters[..] else { return false };
        let others = voters.iter().filter(|node| **node != liveness.me().node);
        let first = usize::from(self.shard.0) % others.clone().count().max(1);
        let mut needed = others.cycle().skip(first).take(voters.len() / 2);
        voters.contains(&self.node)
            && self.state.leading.load(std::sync::atomic::Ordering::Acquire) == term
            && needed.all(|node| *node != self.node && self.state.is_supported_by(liveness, *node, term))
    }
}
