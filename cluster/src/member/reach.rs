//! Reach: whether a member that this node misses is gone, or only the link with it is cut
//! (docs/decisions/0031-cut-links.md).
//!
//! A node that misses a member asks *witnesses* whether they hear it. A witness that does may relay the link. Both
//! ends of a cut link name it to all members. Nothing is sent while every link works.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Arc, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::future::join_all;
use heronry_proto::group as proto;
use heronry_storage::NodeId;
use prost::Message;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Inner, Member};
use crate::{
    Leadership, PeerId,
    map::{ClusterMap, WITNESSES_MIN},
    message::{self, Request},
    transport::Transport,
};

/// From one look at the links to the next.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The same in beats, while no member is missed.
const CALM_BEATS: u64 = 4;

/// How long a witness may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long witnesses must agree on a missed member: then it is gone, or the link with it is cut.
const CONFIRMED_AFTER: Duration = Duration::from_secs(3);

/// How long after a look that has found a majority this node is certainly not [unheard](Member::until_unheard).
const HEARD_FOR: Duration = CONFIRMED_AFTER.saturating_sub(ANSWER_TIMEOUT);

/// How long a cut that another node has named counts, unless it is named again.
const NAMED_FOR: Duration = Duration::from_secs(2);

/// How much later than the first of its links the others may come back to a node that was cut off.
const RECONNECT_SPREAD: Duration = Duration::from_secs(2);

/// The longest time from one look to the next on a node that is not late. What passes beyond it counts against no member.
const LOOK_GAP_MAX: Duration = Duration::from_secs(1);

/// How long a missed member is waited for whose process is only paused or starved.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Cores that one node asks. With all of them, one dead node would cost a large cluster a call for each pair and look.
const WITNESSES_MAX: usize = 8;

/// A link that does not work between two nodes that live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// Its ends, the lower id first.
    pub ends: [NodeId; 2],
    /// The node that carries its traffic; `None`: no traffic passes.
    pub relay: Option<NodeId>,
}

/// What this node knows of members that it misses, and of cuts.
#[derive(Debug, Default)]
pub(super) struct Reach {
    /// Members without a direct link that works.
    missed: BTreeMap<NodeId, Missed>,
    /// The cuts that each member has named last, and when.
    named: BTreeMap<NodeId, (Instant, Vec<Cut>)>,
    /// Since when this node is part of a majority; `None`: it may be the one that is cut off.
    in_majority: Option<Instant>,
    /// When the last look has ended.
    looked: Option<Instant>,
    /// See [`Member::heard_during`].
    heard: Option<Range<Instant>>,
}

#[derive(Clone, Copy, Debug)]
struct Missed {
    /// The start of the process that a witness hears; `None`: no witness hears one.
    heard: Option<u64>,
    /// Since when that is so.
    since: Instant,
    relay: Option<NodeId>,
}

impl Member {
    /// Whether a process has ended, as far as can be told: another process of its node is heard, or this node is part
    /// of a majority and neither it nor a witness has heard the process for three seconds.
    pub fn is_gone(&self, peer: PeerId) -> bool {
        if let Some(connected) = self.connected(peer.node) {
            return connected != peer;
        }
        let map = self.0.map.borrow().clone();
        let is_member = map.is_some_and(|map| map.members().any(|(node, _)| node == peer.node));
        !is_member || (!self.0.groups.is_alive(peer.node) && self.0.reach().is_gone(peer, Instant::now()))
    }

    /// Whether a process is worth waiting for: this node or a witness hears it, it is paused, or this node was late
    /// or cut off until a moment ago.
    pub fn may_live(&self, peer: PeerId) -> bool {
        let is_linked = self.connected(peer.node) == Some(peer);
        peer == self.id()
            || (is_linked && (self.is_alive(peer.node) || self.0.is_slow(peer.node)))
            || self.0.reach().may_live(peer, Instant::now())
    }

    /// Whether the link to a process has ended, and no witness has heard the process in two looks. A killed process is
    /// absent within a second, long before it [is gone](Self::is_gone).
    pub fn is_absent(&self, peer: PeerId) -> bool {
        let is_missed = self.0.reach().missed_for(peer.node, Instant::now()) >= LOOK_EVERY;
        is_missed && self.connected(peer.node).is_none() && !self.0.groups.was_late() && !self.may_live(peer)
    }

    /// Ends when neither this node nor a witness has heard a member for three seconds, and the member is not merely paused.
    /// Until then it may serve clients, although it is not [alive](Self::is_alive): pings begin after it has joined.
    pub async fn until_unheard(&self, node: NodeId) {
        let is_unheard = || {
            let is_missed = self.0.reach().missed_for(node, Instant::now()) >= CONFIRMED_AFTER;
            let is_witnessed = self.0.reach().is_witnessed(node);
            is_missed && !is_witnessed && !self.is_alive(node) && !self.0.is_slow(node)
        };
        while !is_unheard() {
            sleep(LOOK_EVERY).await;
        }
    }

    /// The latest time, without a gap, in which no member of a majority takes this node for [unheard](Self::until_unheard).
    /// Its end is in the future while the node is in touch.
    pub fn heard_during(&self) -> Option<Range<Instant>> {
        self.0.reach().heard.clone()
    }

    /// The links that are cut, between any two members.
    pub fn cuts(&self) -> Vec<Cut> {
        self.0.reach().cuts(self.id().node, Instant::now())
    }
}

impl Inner {
    /// Whether the silence of a linked node is no sign of its death: it is paused, or this node was late itself.
    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        let is_paused = self.transport().is_ok_and(|links| links.is_paused(node));
        self.groups.was_late() || (is_paused && self.reach().missed_for(node, Instant::now()) < PAUSE_MAX)
    }

    pub(super) fn reach(&self) -> MutexGuard<'_, Reach> {
        self.reach.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reach {
    /// Whether a witness hears that node.
    pub(super) fn is_witnessed(&self, node: NodeId) -> bool {
        self.missed.get(&node).is_some_and(|missed| missed.heard.is_some())
    }

    fn missed_for(&self, node: NodeId, now: Instant) -> Duration {
        self.missed
            .get(&node)
            .map_or(Duration::ZERO, |missed| now - missed.since)
    }

    /// By how much the next look is overdue.
    fn late_by(&self, now: Instant) -> Duration {
        self.looked
            .map_or(Duration::ZERO, |at| (now - at).saturating_sub(LOOK_GAP_MAX))
    }

    fn is_gone(&self, peer: PeerId, now: Instant) -> bool {
        let Some(missed) = self.missed.get(&peer.node) else {
            return false;
        };
        match (missed.heard, self.in_majority) {
            (Some(start), _) => start > peer.start,
            (None, Some(since)) => self.late_by(now).is_zero() && now >= since.max(missed.since) + CONFIRMED_AFTER,
            (None, None) => false,
        }
    }

    fn may_live(&self, peer: PeerId, now: Instant) -> bool {
        match self.missed.get(&peer.node).map(|missed| missed.heard) {
            Some(Some(start)) => start == peer.start,
            Some(None) => self.in_majority.is_none_or(|since| now < since + RECONNECT_SPREAD),
            None => false,
        }
    }

    /// The cuts of this node's own links: the other end, and the relay.
    fn own_cuts(&self, now: Instant) -> impl Iterator<Item = (NodeId, Option<NodeId>)> {
        let is_cut = move |missed: &Missed| {
            missed.relay.is_some() || (missed.heard.is_some() && now >= missed.since + CONFIRMED_AFTER)
        };
        let cut = self.missed.iter().filter(move |(_, missed)| is_cut(missed));
        cut.map(|(node, missed)| (*node, missed.relay))
    }

    fn cuts(&self, me: NodeId, now: Instant) -> Vec<Cut> {
        let own = self.own_cuts(now).map(|(node, relay)| Cut::between(me, node, relay));
        let named = self.named.values().filter(|(at, _)| now < *at + NAMED_FOR);
        let mut cuts: Vec<Cut> = own.chain(named.flat_map(|(_, cuts)| cuts).copied()).collect();
        // Both ends name a cut. One that knows of a relay knows more.
        cuts.sort_by_key(|cut| (cut.ends, cut.relay.is_none()));
        cuts.dedup_by_key(|cut| cut.ends);
        cuts
    }

    /// Notes which members are missed now, each with the start of the process that a witness hears, and its relay.
    fn note(&mut self, missed: Vec<(NodeId, Option<u64>, Option<NodeId>)>, is_in_majority: bool, now: Instant) {
        let (before, late_by) = (std::mem::take(&mut self.missed), self.late_by(now));
        self.looked = Some(now);
        for (node, heard, relay) in missed {
            let same = before.get(&node).filter(|before| before.heard == heard);
            let since = same.map_or(now, |before| before.since + late_by);
            self.missed.insert(node, Missed { heard, since, relay });
        }
        self.in_majority = is_in_majority.then(|| self.in_majority.unwrap_or(now));
        if is_in_majority {
            let unbroken = self.heard.take().filter(|heard| now < heard.end);
            self.heard = Some(unbroken.map_or(now, |heard| heard.start)..now + HEARD_FOR);
        }
        self.named.retain(|_, (at, _)| now < *at + NAMED_FOR);
    }
}

impl Cut {
    fn between(one: NodeId, other: NodeId, relay: Option<NodeId>) -> Self {
        let ends = [one.min(other), one.max(other)];
        Self { ends, relay }
    }
}

/// Looks at this node's links, for ever.
pub(super) async fn run(inner: Arc<Inner>) {
    loop {
        let map = inner.map.borrow().clone();
        if let (Some(map), Ok(transport)) = (map, inner.transport()) {
            look(&inner, transport, &map).await;
        }
        let is_calm = inner.reach().missed.is_empty();
        // A node that misses nobody looks when it pings anyway.
        match is_calm {
            true => sleep_until(inner.groups.beats().next(CALM_BEATS)).await,
            false => sleep(LOOK_EVERY).await,
        }
    }
}

/// Asks witnesses of the members that are missed, and names this node's cuts to all.
async fn look(inner: &Inner, transport: &Transport, map: &ClusterMap) {
    let others = map.members().map(|(node, _)| node);
    let (reached, missed): (Vec<_>, Vec<_>) = others
        .filter(|node| *node != inner.id.node)
        .partition(|node| hears(inner, *node).is_some() && transport.relay_of(*node).is_none());
    let cuts: Vec<_> = inner.reach().own_cuts(Instant::now()).collect();
    let witnesses = witnesses(map, inner.id.node, &reached);
    let is_asked = |node: &&NodeId| !missed.is_empty() && (!cuts.is_empty() || witnesses.contains(node));
    let asked = reached.iter().filter(is_asked).map(|node| {
        let wanted = if witnesses.contains(node) { &missed[..] } else { &[] };
        ask(transport, *node, wanted, &cuts)
    });
    let heard: Vec<(NodeId, proto::Heard)> = join_all(asked).await.into_iter().flatten().collect();
    let missed = missed.into_iter().map(|node| {
        let of_node = || heard.iter().filter(|(_, heard)| heard.node == node.0);
        let relays = of_node().filter(|(_, heard)| heard.direct);
        transport.set_relays(node, relays.map(|(witness, _)| *witness).collect());
        let start = of_node().map(|(_, heard)| heard.start).max();
        (node, start, transport.relay_of(node))
    });
    let missed = missed.collect();
    reached.iter().for_each(|node| transport.set_relays(*node, Vec::new()));
    let is_in_majority = is_in_majority(inner, map);
    inner.reach().note(missed, is_in_majority, Instant::now());
}

/// The cores among `reached`, in a large cluster those whose ids follow the asker's; in a small one some edges, too.
pub(crate) fn witnesses(map: &ClusterMap, asker: NodeId, reached: &[NodeId]) -> BTreeSet<NodeId> {
    let cores: BTreeSet<NodeId> = cores(map).collect();
    let edges = if cores.len() < WITNESSES_MIN { WITNESSES_MIN } else { 0 };
    let (mut near, far): (Vec<NodeId>, Vec<NodeId>) = reached.iter().partition(|node| cores.contains(node));
    near.sort_by_key(|node| node.0.wrapping_sub(asker.0));
    near.into_iter()
        .take(WITNESSES_MAX)
        .chain(far.into_iter().take(edges))
        .collect()
}

fn cores(map: &ClusterMap) -> impl Iterator<Item = NodeId> {
    let cores = map.members().filter(|(_, member)| member.roles.core);
    cores.map(|(node, _)| node)
}

/// Whether this node reaches a majority of the cores, or of the replicas of a group that it leads.
fn is_in_majority(inner: &Inner, map: &ClusterMap) -> bool {
    let alive = cores(map).filter(|node| inner.groups.is_alive(*node)).count();
    alive * 2 > cores(map).count()
        || inner.groups.list().iter().any(|group| {
            let leadership = *group.leadership().borrow();
            matches!(leadership, Leadership::Leader { term } if group.has_lease(term))
        })
}

/// The process of that node that is linked with this one and answers.
fn hears(inner: &Inner, node: NodeId) -> Option<PeerId> {
    let process = inner.transport.get()?.connected(node);
    process.filter(|_| inner.is_alive(node))
}

/// Which of the `missed` nodes a witness hears. One that does not answer, or does not know the request, hears none.
async fn ask(
    transport: &Transport,
    witness: NodeId,
    missed: &[NodeId],
    cuts: &[(NodeId, Option<NodeId>)],
) -> Vec<(NodeId, proto::Heard)> {
    let cuts = cuts.iter().map(|(node, relay)| proto::Cut {
        node: node.0,
        relay: relay.map(|relay| relay.0),
    });
    let request = message::encode(Request::Reach(proto::Reach {
        missed: missed.iter().map(|node| node.0).collect(),
        cuts: cuts.collect(),
    }));
    let answer = transport.call(witness, request, ANSWER_TIMEOUT).await;
    let reached = proto::Reached::decode(answer.unwrap_or_default()).unwrap_or_default();
    reached.heard.into_iter().map(|heard| (witness, heard)).collect()
}

/// Another node names its cuts, and asks which of the nodes that it misses are heard here.
pub(super) fn asked(inner: &Inner, from: NodeId, reach: proto::Reach) -> Result<Bytes, String> {
    let transport = inner.transport()?;
    let cuts = reach.cuts.into_iter();
    let cuts = cuts.map(|cut| Cut::between(from, NodeId(cut.node), cut.relay.map(NodeId)));
    inner.reach().named.insert(from, (Instant::now(), cuts.collect()));
    let heard = reach.missed.into_iter().filter_map(|node| hears(inner, NodeId(node)));
    let heard = heard.map(|process| proto::Heard {
        node: process.node.0,
        start: process.start,
        direct: transport.relay_of(process.node).is_none(),
    });
    Ok(proto::Reached { heard: heard.collect() }.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const EDGE: PeerId = PeerId {
        node: NodeId(4),
        start: 40,
    };

    /// Second by second: the start that a witness hears, and whether this node is part of a majority.
    fn after(seconds: &[(Option<u64>, bool)]) -> (Reach, Instant) {
        let (mut reach, mut now) = (Reach::default(), Instant::now());
        for (heard, is_in_majority) in seconds {
            now += Duration::from_secs(1);
            reach.note(vec![(EDGE.node, *heard, None)], *is_in_majority, now);
        }
        (reach, now)
    }

    #[test]
    fn a_process_that_a_witness_hears_lives_and_its_link_is_cut() {
        let (reach, now) = after(&[(Some(40), true); 60]);
        assert!(!reach.is_gone(EDGE, now) && reach.may_live(EDGE, now));
        assert_eq!(reach.cuts(ME, now), [Cut::between(ME, EDGE.node, None)]);
    }

    #[test]
    fn a_process_that_no_witness_hears_for_three_seconds_is_gone_and_no_link_is_cut() {
        let (reach, now) = after(&[(Some(40), true), (None, true), (None, true), (None, true)]);
        assert!(!reach.is_gone(EDGE, now) && !reach.may_live(EDGE, now));
        assert!(reach.is_gone(EDGE, now + Duration::from_secs(1)));
        assert_eq!(reach.cuts(ME, now), []);
    }

    #[test]
    fn a_process_is_gone_when_a_witness_hears_a_later_one() {
        let (reach, now) = after(&[(Some(41), true)]);
        assert!(reach.is_gone(EDGE, now) && !reach.may_live(EDGE, now));
    }

    #[test]
    fn a_node_that_is_cut_off_declares_nobody_gone_and_gives_links_time_afterwards() {
        let mut seconds = vec![(None, false); 60];
        let (reach, now) = after(&seconds);
        assert!(!reach.is_gone(EDGE, now));
        seconds.extend([(None, true); 2]);
        let (reach, now) = after(&seconds);
        assert!(!reach.is_gone(EDGE, now) && reach.may_live(EDGE, now));
        seconds.extend([(None, true); 2]);
        let (reach, now) = after(&seconds);
        assert!(reach.is_gone(EDGE, now));
    }

    #[test]
    fn a_node_is_heard_anew_after_it_was_cut_off_or_paused_for_seconds() {
        let (reach, now) = after(&[(None, true), (None, false), (None, true)]);
        assert_eq!(reach.heard, Some(now - Duration::from_secs(2)..now + HEARD_FOR));
        let (mut reach, mut now) = after(&[(None, true), (None, false), (None, false), (None, false)]);
        assert!(reach.heard.as_ref().unwrap().end < now);
        for _ in 0..2 {
            now += CONFIRMED_AFTER;
            reach.note(Vec::new(), true, now);
            assert_eq!(reach.heard, Some(now..now + HEARD_FOR));
        }
    }

    #[test]
    fn a_cut_that_both_ends_name_is_one_and_ends_when_they_are_silent() {
        let (mut reach, now) = (Reach::default(), Instant::now());
        let (two, three) = (NodeId(2), NodeId(3));
        let relayed = Cut::between(three, two, Some(ME));
        reach.named.insert(two, (now, vec![Cut::between(two, three, None)]));
        reach.named.insert(three, (now, vec![relayed]));
        assert_eq!(reach.cuts(ME, now), [relayed]);
        assert_eq!(reach.cuts(ME, now + NAMED_FOR), []);
    }

    #[test]
    fn the_time_in_which_this_node_was_late_counts_against_nobody() {
        let (mut reach, mut now) = after(&[(None, true)]);
        // A node that is always late comes to a verdict all the same.
        for is_gone in [false, false, true] {
            now += Duration::from_secs(5);
            assert!(!reach.is_gone(EDGE, now));
            reach.note(vec![(EDGE.node, None, None)], true, now);
            assert_eq!(reach.is_gone(EDGE, now), is_gone);
        }
    }
}
