//! Pings: when this node asks which others for a promise (docs/decisions/0005-cluster.md).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use heronry_proto::group as proto;
use heronry_storage::NodeId;
use prost::Message;
use tokio::{sync::watch, time::sleep_until};

use super::Epoch;
use crate::{
    group::Peers,
    message::{self, Request},
};

/// Nodes that share no group ping each other at every so many beats: twice within a lease.
const FAR_BEATS: u64 = 4;

/// At every so many of those turns both ping, since only an answer tells the other's time.
const CLOCK_TURNS: u64 = 16;

/// The nodes that this one pings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pinged {
    /// They share a group with this node, so leases depend on them.
    pub(crate) near: BTreeSet<NodeId>,
    /// It only matters whether they live.
    pub(crate) far: BTreeSet<NodeId>,
}

/// Pings, for ever. Should the other threads be stuck, this node pings nobody, and loses what it leads.
pub(crate) async fn run(peers: Arc<Peers>, mut pinged: watch::Receiver<Pinged>, lease: Duration) {
    let mut last_turn = None;
    loop {
        let Pinged { near, far } = pinged.borrow_and_update().clone();
        let (turn, liveness) = (peers.beats.current() / FAR_BEATS, &peers.liveness);
        let is_far_due = last_turn.replace(turn) != Some(turn);
        // The node with the higher id pings, and says that it gets answers.
        let is_ours = |node: NodeId| node < liveness.me().node || !liveness.is_vouched(node, lease / 2);
        let is_due = |node: &NodeId| is_far_due && (turn % CLOCK_TURNS == 0 || is_ours(*node));
        let nodes: Vec<_> = near.iter().copied().chain(far.iter().copied().filter(is_due)).collect();
        if !nodes.is_empty() && !liveness.has_ended() && !peers.vitals.is_stuck() {
            let peers = Arc::clone(&peers);
            tokio::spawn(async move { join_all(nodes.into_iter().map(|node| ping(&peers, node, lease))).await });
        }
        if near.is_empty() && far.is_empty() {
            peers.vitals.pings_at(None);
            if pinged.changed().await.is_err() {
                return;
            }
        }
        let due = peers.beats.next(if near.is_empty() { FAR_BEATS } else { 1 });
        peers.vitals.pings_at(Some(due));
        sleep_until(due).await;
    }
}

/// Asks that node for a promise.
async fn ping(peers: &Peers, other: NodeId, lease: Duration) {
    let liveness = &peers.liveness;
    let request = message::encode(Request::Ping(proto::Ping {
        committed: peers.commits.for_ping(other),
        is_answered: !liveness.is_silent() && liveness.promise_of(other).is_some(),
    }));
    let sent = liveness.now();
    let answer = peers.wire.ping(other, request, lease).await;
    let pong = answer.ok().and_then(|answer| proto::Pong::decode(answer).ok());
    // An answer is stale if this process was stopped meanwhile.
    if let Some((clocks, shown)) = peers.clocks.get().zip(pong.and_then(|pong| pong.wall_clock))
        && liveness.now() < sent + lease
    {
        clocks.heard(other, shown);
    }
    if let Some(proto::Epoch { start, number }) = pong.and_then(|pong| pong.epoch) {
        liveness.promised(other, Epoch { start, number }, sent);
    }
}
