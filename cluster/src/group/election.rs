//! Elections: who stands for election, and when. No group has a timer: a node looks at all of its groups some times a
//! second.

use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use heronry_proto::group as proto;
use heronry_storage::NodeId;
use openraft::{ServerState, async_runtime::watch::WatchReceiver, vote::RaftLeaderId};
use prost::Message;
use tokio::time::Instant;

use super::{
    Group,
    backoff::Backoff,
    convert,
    guard::{HandOver, Ticket},
    lease::lock,
    server,
    type_config::{LeaderId, LogId, Vote},
};
use crate::{
    PeerId,
    message::{self, Request},
    metrics,
};

/// Between those that could stand: whoever is next in the list waits that much longer.
const STEP: Duration = Duration::from_millis(150);

/// How long others may take to say whether they would vote.
const PRE_VOTE_TIMEOUT: Duration = Duration::from_millis(500);

/// From one heartbeat that is to renew a support to the next.
const HEARTBEAT_EVERY: Duration = Duration::from_millis(100);

/// From the moment a leader stops to the moment its successor hears of it.
const HAND_OVER_PAUSE: Duration = Duration::from_millis(10);

/// How long a node to which a group was handed over may take to lead it.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// From one attempt of a successor to the next.
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(20);

/// How long a successor waits for entries that another replica has: a leader that can still send them has done so by
/// then.
const TAKE_OVER_PATIENCE: Duration = Duration::from_millis(100);

/// How long, after a restart, a replica that would be elected yields to one with more entries. That may be unable to stand.
const RESTART_PATIENCE: Duration = Duration::from_secs(3);

/// How long a node may be waited for that keeps its promises as a leader's while Raft knows of no leader, in leases.
const UNKNOWN_LEASES: u32 = 2;

/// For how many further pings a node that was itself late waits before it stands.
const LATE_PINGS: u32 = 3;

/// What is remembered between looks.
#[derive(Debug, Default)]
pub(super) struct Election {
    /// Since when no promise to a leader holds.
    leaderless: Option<Instant>,
    /// Since when it has yielded to a replica with more entries.
    yields: Option<Instant>,
    /// Since when Raft has known of no leader, whatever was promised.
    unknown: Option<Instant>,
    /// Until when it stands without waiting for its turn, because it has refused a candidate with fewer entries.
    goes_first_until: Option<Instant>,
    pub(super) backoff: Backoff,
    /// Until when a new successor is left to the leader of its parent.
    pub(super) not_before: Option<Instant>,
    /// When a heartbeat was sent last.
    heartbeat: Option<Instant>,
    /// The term that is handed over, and until when that may take.
    handing_over: Option<(u64, Instant)>,
}

impl Election {
    /// Whether a replica with more entries would be let go first.
    fn may_yield(&self) -> bool {
        self.leaderless.is_some() && self.yields.is_none_or(|since| since.elapsed() < RESTART_PATIENCE)
    }

    /// No election is needed: the next one begins in order again.
    fn is_led(&mut self) {
        (self.leaderless, self.yields) = (None, None);
        self.backoff = Backoff::default();
    }
}

impl Group {
    /// Whether a look would find nothing to do, unless promises between nodes have changed since the last one.
    pub(crate) fn is_calm(&self) -> bool {
        self.0.state.is_calm.load(Ordering::Acquire)
    }

    /// Looks whether something is to be done: a support to be renewed, an election to be begun.
    pub(crate) fn look(&self) {
        // Before the look, so that a change of the role during it is not missed.
        self.0.state.is_calm.store(true, Ordering::Release);
        if !self.tend() {
            self.0.state.is_calm.store(false, Ordering::Release);
        }
    }

    /// This replica has refused a candidate that lacks entries. One follower may, since a commit needs only the other.
    pub(super) fn stand_in_place_of_candidate(&self) {
        lock(&self.0.state.election).goes_first_until = Some(Instant::now() + PRE_VOTE_TIMEOUT);
        self.look();
    }

    /// Waits for the promise to the leader if that is about to run out. A leader's last ping does not reach all replicas
    /// at once, and a refused candidate would pause, or lose its turn.
    pub(super) async fn await_lapse(&self) {
        let (liveness, leader) = (&self.0.peers.liveness, self.0.state.guard.supported());
        let left = liveness.time_to_lapse(|process| Some(process) == leader);
        if let Some(left) = left.filter(|left| *left <= STEP) {
            tokio::time::sleep(left).await;
        }
    }

    /// Begins what is due. Says whether the group is calm.
    fn tend(&self) -> bool {
        let inner = &*self.0;
        let now = Instant::now();
        let (is_leader, term, is_known) = {
            let metrics = inner.raft.server_metrics();
            let server = metrics.borrow_watched();
            let leader = server.vote.leader_id;
            let leads =
                server.state == ServerState::Leader && server.vote.committed && leader.voted_for == inner.node.0;
            (leads, leader.term, server.vote.committed)
        };
        let mut election = lock(&inner.state.election);
        if is_known {
            election.unknown = None;
        }
        if is_leader {
            election.is_led();
            if election
                .handing_over
                .is_some_and(|(of, until)| of == term && now >= until)
            {
                // It did not work: this node goes on, in a new round.
                election.handing_over = None;
                inner.state.acts_again(term);
                inner.state.released.store(0, Ordering::Release);
                inner.state.changed.notify_one();
            }
            let (is_guarded, is_supported) = (inner.state.guard.supports(term), !self.somebody_is_to_support(term));
            if !is_guarded {
                let group = self.clone();
                tokio::spawn(async move { group.support_itself(term).await });
            }
            let due = election.heartbeat.is_none_or(|last| now >= last + HEARTBEAT_EVERY);
            if due && !is_supported {
                election.heartbeat = Some(now);
                let raft = inner.raft.clone();
                // It fails only when the group has stopped.
                tokio::spawn(async move { raft.trigger().heartbeat().await });
            }
            return is_guarded && is_supported && election.handing_over.is_none();
        }
        election.handing_over = None;
        let Some(rank) = self.rank() else {
            election.is_led();
            return true;
        };
        let unknown = !is_known && {
            let since = *election.unknown.get_or_insert(now);
            now >= since + UNKNOWN_LEASES * inner.options.lease
        };
        let supported = inner.state.guard.supported();
        let is_held = supported.is_some_and(|leader| leader != inner.peers.liveness.me() && self.holds(leader));
        // Its node lives, and may yet have ceased to lead: then it says so when it is asked for its vote.
        if is_held && !unknown {
            election.is_led();
            return is_known;
        }
        // Who is not well leads nothing; alone there is nobody else.
        if inner.peers.liveness.is_silent() && !inner.state.alone.load(Ordering::Acquire) {
            return false;
        }
        let quiet = inner
            .peers
            .liveness
            .quiet_until()
            .max(election.not_before.unwrap_or(now));
        // A node that was late may have the leader's pings in its socket, or the leader was paused with it.
        let late = inner.peers.vitals.late_at();
        let awake = late.map_or(now, |at| at + LATE_PINGS * inner.options.ping_interval);
        let since = *election.leaderless.get_or_insert_with(|| now.max(quiet).max(awake));
        let save_time = inner.log.vote_save_time();
        let goes_first = election.goes_first_until.is_some_and(|until| now < until);
        let turn = if goes_first { since } else { since + STEP * rank };
        if !election.backoff.is_due(turn, now, save_time) {
            return false;
        }
        election.backoff.asks();
        drop(election);
        let group = self.clone();
        tokio::spawn(async move { group.stand(None).await });
        false
    }

    /// This node leads, and yet a vote of a later term was let through here: its own, when it stood again while it was
    /// being elected, or one that Raft has refused. Raft is asked, after that vote, whether it still leads.
    async fn support_itself(&self, term: u64) {
        let inner = &*self.0;
        let hearing = inner.state.guard.heard_of(inner.peers.liveness.me(), term, 0);
        let leads = Vote {
            leader_id: LeaderId::new(term, inner.node.0),
            committed: true,
        };
        let vote = inner.raft.with_raft_state(|state| *state.vote_ref()).await;
        if vote.is_ok_and(|vote| vote == leads) {
            inner.state.guard.accepted(hearing);
        }
    }

    /// Whether a replica on a living node does not support this leader yet.
    fn somebody_is_to_support(&self, term: u64) -> bool {
        let inner = &*self.0;
        let liveness = &inner.peers.liveness;
        let voters = Arc::clone(&lock(&inner.state.voters));
        voters.iter().flatten().any(|node| {
            *node != inner.node
                && liveness.promise_of(*node).is_some()
                && !inner.state.is_supported_by(liveness, *node, term)
        })
    }

    /// How many of the voters stand before this node does; `None`: it does not vote. Which is the first differs from
    /// shard to shard, so that the groups of a dead node do not all get the same leader.
    pub(super) fn rank(&self) -> Option<u32> {
        let inner = &*self.0;
        let voters = Arc::clone(&lock(&inner.state.voters));
        let former = inner.state.guard.leader().map(|(leader, _)| leader.node);
        let mut standing: Vec<NodeId> = voters.iter().flatten().copied().collect();
        standing.sort_unstable();
        standing.dedup();
        standing.retain(|node| Some(*node) != former || *node == inner.node);
        let own = standing.iter().position(|node| *node == inner.node)?;
        let first = usize::from(inner.shard.0) % standing.len();
        // Fewer than there are nodes.
        u32::try_from((own + standing.len() - first) % standing.len()).ok()
    }

    /// Begins an election if a majority would vote for this node.
    ///
    /// # Errors
    /// It has not. Names a replica that has more entries than this one, if one has answered.
    pub(super) async fn stand(&self, handed_over: Option<HandOver>) -> Result<(), Option<NodeId>> {
        let inner = &*self.0;
        let term = inner.told_vote().leader_id.term + 1;
        let wanted = self.is_wanted(term, handed_over).await;
        let ticket = if wanted.is_ok() {
            self.ticket(term, handed_over)
        } else {
            None
        };
        {
            let mut election = lock(&inner.state.election);
            let (now, part) = (Instant::now(), random_part());
            match &ticket {
                Some(_) => election.backoff.stands(now, part),
                None => election.backoff.refused(now, part),
            }
        }
        let Some(ticket) = ticket else {
            return Err(wanted.err().flatten());
        };
        metrics::election();
        *lock(&inner.state.handed_over) = handed_over;
        // It fails only when the group has stopped.
        let _ = inner.raft.trigger().elect(false).await;
        inner.state.guard.voted(&ticket, true);
        Ok(())
    }

    /// Whether a majority would vote for this node in that term. An error is as that of [`stand`](Self::stand).
    async fn is_wanted(&self, term: u64, handed_over: Option<HandOver>) -> Result<(), Option<NodeId>> {
        let inner = &*self.0;
        let (own_last, mut ahead) = (inner.last_log_id(), None);
        let vote = Vote {
            leader_id: LeaderId::new(term, inner.node.0),
            committed: false,
        };
        let ask = proto::Ask {
            vote: Some(convert::vote_to_proto(&vote)),
            last: own_last.as_ref().map(convert::log_id_to_proto),
            handed_over: handed_over.map(|by| proto::HandOver {
                term: by.term,
                number: by.number,
            }),
            origin: inner.state.lineage.origin(),
        };
        let voters = Arc::clone(&lock(&inner.state.voters));
        let others = voters.iter().flatten().copied().filter(|node| *node != inner.node);
        let mut asked: Vec<NodeId> = others.collect();
        asked.sort_unstable();
        asked.dedup();
        let mut answers: FuturesUnordered<_> = asked
            .into_iter()
            .map(|node| {
                let request = message::encode(Request::Group(proto::Call {
                    shard: inner.shard.0.into(),
                    what: Some(proto::call::What::PreVote(ask)),
                }));
                let call = inner.peers.wire.call(node, request, PRE_VOTE_TIMEOUT);
                async move { (node, call.await) }
            })
            .collect();
        let (mut granted, mut refused) = (vec![inner.node], Vec::new());
        let is_majority = |is_for: &dyn Fn(&NodeId) -> bool| {
            let of = |set: &Vec<NodeId>| set.iter().filter(|node| is_for(node)).count() > set.len() / 2;
            !voters.is_empty() && voters.iter().all(of)
        };
        let former = inner.state.guard.leader().map(|(leader, _)| leader.node);
        let has_time = handed_over.is_none() && lock(&inner.state.election).may_yield();
        // A former leader that has restarted, or this node, may have come from a snapshot of its disk. Its vote then does
        // not show that the candidate has all that was committed, so all replicas are heard.
        let hears_all = |granted: &[NodeId]| has_time && former.is_none_or(|former| granted.contains(&former));
        while !is_majority(&|node| granted.contains(node)) || (hears_all(&granted) && !answers.is_empty()) {
            // Who has not answered yet may be dead, and need not be waited for when it would change nothing.
            let is_possible = is_majority(&|node| !refused.contains(node));
            let next = if is_possible { answers.next().await } else { None };
            let Some((node, answer)) = next else {
                tracing::debug!(shard = %inner.shard, ?granted, "would not be elected");
                return Err(ahead);
            };
            let answer = answer.ok().and_then(|answer| proto::Voted::decode(answer).ok());
            if let Some(vote) = answer.as_ref().and_then(|voted| voted.vote.as_ref()) {
                let vote = convert::vote_from_proto(vote);
                inner.state.guard.has_moved_on(node, vote.leader_id.term);
            }
            let last = answer.as_ref().and_then(|voted| voted.last.as_ref());
            if last.map(convert::log_id_from_proto) > own_last {
                ahead = Some(node);
            }
            match answer.is_some_and(|voted| voted.granted) {
                true => granted.push(node),
                false => refused.push(node),
            }
        }
        if hears_all(&granted) && ahead.is_some() {
            lock(&inner.state.election).yields.get_or_insert_with(Instant::now);
            Err(ahead)
        } else {
            Ok(())
        }
    }

    /// Lets this node's own vote through, unless that would break a promise, or another was let go first.
    fn ticket(&self, term: u64, handed_over: Option<HandOver>) -> Option<Ticket> {
        let inner = &*self.0;
        let gave_way = lock(&inner.state.election).backoff.has_given_way();
        // An election of an earlier attempt may have come to an end.
        if (gave_way && handed_over.is_none()) || inner.vote().leader_id.term >= term {
            return None;
        }
        let holds = |leader: PeerId| leader != inner.peers.liveness.me() && self.holds(leader);
        inner.state.guard.let_through(inner.node, term, handed_over, holds)
    }

    /// The term that this node could hand over: it leads in it, or did when the group closed because its store had
    /// failed.
    pub(crate) fn handed_over_from(&self) -> Option<u64> {
        let state = &self.0.state;
        let terms = [&state.leading, &state.closed_in].map(|term| term.load(Ordering::Acquire));
        terms.into_iter().find(|term| *term != 0)
    }

    /// Gives the leadership to that replica, if this node has it: this node acts no more from now on, and goes on after
    /// a while if the other does not lead by then.
    pub fn hand_over(&self, to: NodeId) {
        let inner = &*self.0;
        let Some(term) = self.handed_over_from() else {
            return;
        };
        if to == inner.node {
            return;
        }
        let by = inner.state.hands_over(term);
        lock(&inner.state.election).handing_over = Some((term, Instant::now() + HAND_OVER_TIMEOUT));
        inner.state.released.store(term, Ordering::Release);
        inner.state.leading.store(0, Ordering::Release);
        inner.state.changed.notify_one();
        inner.state.handing_over.notify_waiters();
        let group = self.clone();
        tokio::spawn(async move {
            // Whoever is in the middle of something comes to its end; what arrives later than the successor's is
            // fenced.
            tokio::time::sleep(HAND_OVER_PAUSE).await;
            let inner = &*group.0;
            let take_over = proto::TakeOver {
                by: Some(proto::HandOver {
                    term: by.term,
                    number: by.number,
                }),
                committed: inner.committed().as_ref().map(convert::log_id_to_proto),
            };
            let request = message::encode(Request::Group(proto::Call {
                shard: inner.shard.0.into(),
                what: Some(proto::call::What::TakeOver(take_over)),
            }));
            if let Err(error) = inner.peers.wire.call(to, request, HAND_OVER_TIMEOUT).await {
                tracing::warn!(shard = %inner.shard, %to, %error, "a leadership could not be handed over");
            }
        });
    }

    /// The leader wants this node to lead, or the one that was to follow it has less than this node.
    pub(super) fn take_over(&self, take_over: proto::TakeOver) -> Result<(), String> {
        let inner = &*self.0;
        let by = take_over
            .by
            .as_ref()
            .map(server::hand_over)
            .ok_or("a hand-over names no term")?;
        let leader = inner.state.guard.leader();
        if leader.is_none_or(|(_, term)| term != by.term) {
            return Err("who hands over does not lead, as far as is known here".to_owned());
        }
        let needed: Option<LogId> = take_over.committed.as_ref().map(convert::log_id_from_proto);
        let group = self.clone();
        tokio::spawn(async move {
            let begun = Instant::now();
            while group.0.last_log_id() < needed && begun.elapsed() < TAKE_OVER_PATIENCE {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            while let Err(ahead) = group.stand(Some(by)).await {
                if group.0.state.guard.leader() != leader || begun.elapsed() >= HAND_OVER_TIMEOUT {
                    return;
                }
                match ahead {
                    Some(node) if begun.elapsed() >= TAKE_OVER_PATIENCE => return group.pass_on(node, take_over).await,
                    _ => tokio::time::sleep(TAKE_OVER_PAUSE).await,
                }
            }
        });
        Ok(())
    }

    /// Lets a replica that has more than this one take over instead.
    async fn pass_on(&self, to: NodeId, take_over: proto::TakeOver) {
        let inner = &*self.0;
        let request = message::encode(Request::Group(proto::Call {
            shard: inner.shard.0.into(),
            what: Some(proto::call::What::TakeOver(take_over)),
        }));
        if let Err(error) = inner.peers.wire.call(to, request, HAND_OVER_TIMEOUT).await {
            tracing::debug!(shard = %inner.shard, %to, %error, "a leadership could not be passed on");
        }
    }
}

/// Something between 0 and 1. Should the operating system have no randomness, candidates have the same pauses.
fn random_part() -> f64 {
    let drawn = getrandom::u32().unwrap_or_default();
    f64::from(drawn) / f64::from(u32::MAX)
}

impl super::Inner {
    /// Raft's vote.
    pub(super) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// The vote that others are told of: from one of a later term they conclude that this node does not act as leader
    /// any more. So it is Raft's, or that of the term in which this node acts, as long as it does.
    pub(super) fn told_vote(&self) -> Vote {
        // In this order: what is published after this vote is of its term or a later one.
        let vote = self.vote();
        match self.state.leading.load(Ordering::Acquire) {
            0 => vote,
            acting => Vote {
                leader_id: LeaderId::new(acting.min(vote.leader_id.term), self.node.0),
                committed: true,
            },
        }
    }

    pub(super) fn last_log_id(&self) -> Option<LogId> {
        self.log.last()
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_applied
    }
}
