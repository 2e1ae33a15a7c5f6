//! Placement controller. Who makes shards be where they should: the controller, which runs where the metadata group is
//! led.
//!
//! [`Controller::next`] looks at the map and at what nodes and leaders report, and says what to do: commands for the
//! map, and steps for shards. It does nothing itself, and everything it remembers is what it has seen or asked for a
//! moment ago, so another one can go on at any time.
//!
//! * A node that is dead keeps its replicas, until an operator evicts it or `replace_after` has passed. With that
//!   setting, a new node at its address takes its place at once.
//! * A node that has lost the lead of a shard gets it back after `settle_after` at the earliest, even if it was reachable
//!   all the time. It may be overloaded, and a hand-over discards the sessions that its successor is loading. Each time
//!   that it loses the lead again while it stays reachable, it waits twice as long.
//! * A new leader keeps its shard for `settle_after`, unless it is to lose its replica. Its devices have just waited
//!   for it, and the sessions that still sleep have their second copy only at an earlier leader.
//! * A node that drains gives away leaderships, then replicas, and has left when it has nothing.
//! * When a cluster grows from one node to three, everything is replicated at once, without waiting for the nodes to
//!   settle. Nodes that come before those have settled get their part, too; later ones get replicas when something
//!   must move or balance is asked for (`rebalance`).
//! * Nothing is moved, handed over or dropped from the first attempt of a split until its shards are cut.
//!
//! # What carries it out must see to this
//!
//! Only the leader of the metadata group with a valid lease asks. An [`Order`] may still arrive late; so a node refuses
//! orders of a lower metadata term than it has seen, a shard's leader refuses orders of another term of the shard, and
//! a node that is to drop a replica first asks the shard's leader whether it is a member, and takes no message of the
//! group in between.

mod operator;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use heronry_storage::{NodeId, ShardId};
use tokio::time::Instant;

use crate::{
    map::{ClusterMap, Command, FOUNDERS, METADATA, MemberState, Rebalance},
    placement::{Candidate, Effort, Health, Plan, Present, Problem, Step, next_steps, solve, voters_wished},
};

pub use operator::{Drain, NoDrain, NoEvict, drain, evict};

/// How long a step may take until the reports show it; then it is asked for again, if it is still wanted.
const STEP_IN: Duration = Duration::from_secs(30);

/// After a step has failed, how long its shard is left alone.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// How many times `settle_after` a first placement stays open for nodes that have just come.
const SETTLE_TIMES: u32 = 4;

/// How often the wait for a hand-back doubles at most.
const HAND_BACK_DOUBLINGS_MAX: u32 = 5;

/// For how long after that wait a lost lead is remembered.
const DEPOSED_REMEMBERED: Duration = Duration::from_secs(600);

/// What the controller sees.
#[derive(Clone, Debug)]
pub struct View<'a> {
    /// The map, as the leader of the metadata group has applied it.
    pub map: &'a ClusterMap,
    /// What leaders have said last of their shards. A shard that nobody leads is not here.
    pub shards: BTreeMap<ShardId, ShardReport>,
    /// What is known of nodes, the one this runs on included. Who is not here has not been heard.
    pub nodes: BTreeMap<NodeId, NodeReport>,
}

/// A shard as its leader describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// Who leads.
    pub leader: NodeId,
    /// In which term.
    pub term: u64,
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// Who gets the log and does not vote.
    pub learners: BTreeSet<NodeId>,
    /// Those of them who have about all of the log.
    pub caught_up: BTreeSet<NodeId>,
    /// Those of them who need a snapshot.
    pub behind: BTreeSet<NodeId>,
    /// A change of voters is not finished.
    pub changing: bool,
}

/// What is known of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// Whether it can be reached.
    pub alive: bool,
    /// Since when it can, or cannot.
    pub since: Instant,
    /// The shards it keeps a replica of on its disk, when it can be reached.
    pub holds: BTreeSet<ShardId>,
    /// Connections of devices that it has.
    pub streams: u64,
    /// It may have more by now. An edge that left with them could not send their devices on: nobody is linked with it.
    pub accepts_streams: bool,
}

/// What the controller wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Propose this to the metadata group.
    Propose(Command),
    /// Let this step be taken. If it fails, tell [`Controller::failed`].
    Order(Order),
}

/// A step, and who takes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The shard's leader, or for [`Step::Drop`] the node itself.
    pub to: NodeId,
    /// The shard's term in which the step was found right.
    pub term: u64,
    /// What to do.
    pub step: Step,
}

/// How far the cluster is from what it should be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Voters that are still to come.
    pub replicas_to_come: usize,
    /// Voters, learners and left-over replicas that are still to go.
    pub replicas_to_go: usize,
    /// Shards that are not led by whom they should be.
    pub leaders_to_change: usize,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Controller {
    began: Instant,
    in_progress: BTreeMap<ShardId, InProgress>,
    /// Who was last seen to lead each shard, and since when.
    leaders: BTreeMap<ShardId, (NodeId, Instant)>,
    /// Nodes that have lately lost the lead of a shard.
    deposed: BTreeMap<(ShardId, NodeId), Deposed>,
    /// When a shard was last seen to await its first placement.
    unplaced_at: Option<Instant>,
    /// The [essence] of the last problem, and its solution. While both are the same, nothing is to be planned.
    solved: Option<(Problem, Plan)>,
}

#[derive(Clone, Copy, Debug)]
struct Deposed {
    /// When the successor was first seen.
    at: Instant,
    /// How often the wait has doubled.
    doublings: u32,
}

#[derive(Debug)]
struct InProgress {
    step: Step,
    /// The term in which it was asked for.
    term: u64,
    until: Instant,
}

impl Controller {
    /// A controller on a node that has just begun to lead the metadata group.
    pub fn new(now: Instant) -> Self {
        Self {
            began: now,
            in_progress: BTreeMap::new(),
            leaders: BTreeMap::new(),
            deposed: BTreeMap::new(),
            unplaced_at: None,
            solved: None,
        }
    }

    /// What to do now. To be asked whenever the view has changed, and every second.
    pub fn next(&mut self, view: &View<'_>, now: Instant) -> Vec<Action> {
        let mut commands = reported(view);
        if view.map.holds_placement() {
            commands.extend(leaving(view, now));
            return commands.into_iter().map(Action::Propose).collect();
        }
        let mut problem = problem(view, now);
        // Who has not been heard yet may be well.
        let has_heard_all = now >= self.began + view.map.settings().settle_after;
        let first = self.first_placement(view, &problem, now);
        let is_first = first.is_some();
        if let Some(first) = first {
            commands.extend(self.targets(view, &first));
            problem.nodes = first.nodes;
            // This controller stays, because the next would not know that the first placement is open.
            let successor = view
                .map
                .shards
                .get(&METADATA)
                .and_then(crate::map::Placement::preferred_leader);
            if let (Some(node), Some(metadata)) = (successor, problem.shards.get_mut(&METADATA))
                && metadata.voters.contains(&node)
            {
                metadata.caught_up.remove(&node);
            }
        } else if has_heard_all {
            commands.extend(self.targets(view, &problem));
        }
        commands.extend(founded(view.map));
        if has_heard_all {
            commands.extend(leaving(view, now));
            if is_balanced(view, &problem, &commands) {
                commands.push(Command::SetSetting {
                    name: "rebalance".to_owned(),
                    value: None,
                });
            }
        }
        self.pass_over_deposed(view, &mut problem, now);
        if !is_first {
            self.spare_new_leaders(view, &mut problem, now);
        }
        let orders = self.orders(view, &problem, now);
        let commands = commands.into_iter().map(Action::Propose);
        commands.chain(orders.into_iter().map(Action::Order)).collect()
    }

    /// A step of this shard has failed. It is asked for again after a while, if it is still wanted.
    pub fn failed(&mut self, shard: ShardId, now: Instant) {
        if let Some(step) = self.in_progress.get_mut(&shard) {
            step.until = now + AGAIN_AFTER;
        }
    }

    /// Steps that have been asked for and do not show yet.
    pub fn in_progress(&self) -> impl Iterator<Item = &Step> {
        self.in_progress.values().map(|in_progress| &in_progress.step)
    }

    /// Lets former leaders count as not caught up for `settle_after` or longer, so that their shards are not handed back to them.
    fn pass_over_deposed(&mut self, view: &View<'_>, problem: &mut Problem, now: Instant) {
        for (shard, report) in &view.shards {
            let (former, _) = *self.leaders.entry(*shard).or_insert((report.leader, now));
            if former != report.leader {
                self.leaders.insert(*shard, (report.leader, now));
                // A node that was away is not overloaded, and one that was not to lead has given the shard away.
                let is_meant = (view.map.shards.get(shard)).is_some_and(|it| it.target.first() == Some(&former));
                let has_stayed = |before: &&Deposed| {
                    let report = view.nodes.get(&former);
                    is_meant && report.is_some_and(|report| report.alive && report.since <= before.at)
                };
                let before = self.deposed.get(&(*shard, former)).filter(has_stayed);
                let doublings = before.map_or(0, |before| HAND_BACK_DOUBLINGS_MAX.min(before.doublings + 1));
                self.deposed.insert((*shard, former), Deposed { at: now, doublings });
            }
        }
        let settle_after = view.map.settings().settle_after;
        let until = |deposed: &Deposed| deposed.at + settle_after * (1 << deposed.doublings);
        self.deposed
            .retain(|_, deposed| now < until(deposed) + DEPOSED_REMEMBERED);
        for ((shard, node), deposed) in &self.deposed {
            if let Some(present) = problem.shards.get_mut(shard).filter(|_| now < until(deposed)) {
                present.caught_up.remove(node);
            }
        }
    }

    /// Lets the preferred leader of a shard count as not caught up until another has led for `settle_after`.
    fn spare_new_leaders(&self, view: &View<'_>, problem: &mut Problem, now: Instant) {
        let settle_after = view.map.settings().settle_after;
        for (shard, (leader, since)) in &self.leaders {
            if now < *since + settle_after
                && let Some((placement, present)) = view.map.shards.get(shard).zip(problem.shards.get_mut(shard))
                && let Some(preferred) = placement.preferred_leader()
                && placement.target.contains(leader)
                && present.voters.contains(&preferred)
            {
                present.caught_up.remove(&preferred);
            }
        }
    }

    fn orders(&mut self, view: &View<'_>, problem: &Problem, now: Instant) -> Vec<Order> {
        self.in_progress.retain(|shard, in_progress| {
            let same_term = view
                .shards
                .get(shard)
                .is_some_and(|report| report.term == in_progress.term);
            let waits = problem
                .shards
                .get(shard)
                .is_some_and(|present| !shows(present, &in_progress.step));
            same_term && now < in_progress.until && waits
        });
        let steps = self.in_progress.iter();
        let steps = steps
            .map(|(shard, in_progress)| (*shard, in_progress.step.clone()))
            .collect();
        let mut orders = Vec::new();
        for step in next_steps(problem, &planned(view.map), &steps, view.map.settings().moves_max) {
            let Some(report) = view.shards.get(&step.shard()) else {
                continue;
            };
            let to = match step {
                Step::Drop { node, .. } => node,
                _ => report.leader,
            };
            let in_progress = InProgress {
                step: step.clone(),
                term: report.term,
                until: now + STEP_IN,
            };
            self.in_progress.insert(step.shard(), in_progress);
            orders.push(Order {
                to,
                term: report.term,
                step,
            });
        }
        orders
    }

    /// Targets that should be others.
    fn targets(&mut self, view: &View<'_>, problem: &Problem) -> Vec<Command> {
        let before = planned(view.map);
        if let Some((same, plan)) = &self.solved
            && *same == essence(problem, &before)
            && *plan == before
        {
            return Vec::new();
        }
        let mut after = solve(problem, &before);
        self.solved = Some((essence(problem, &after), after.clone()));
        after.retain(|shard, target| before.get(shard) != Some(target));
        let commands = after
            .into_iter()
            .map(|(shard, target)| Command::SetShard { shard, target });
        commands.collect()
    }

    /// The problem to solve while the nodes of a first placement have not settled. One disk has everything, so they get
    /// their replicas and leaderships at once; and the plan is balanced again for each node that comes at about the same time.
    fn first_placement(&mut self, view: &View<'_>, problem: &Problem, now: Instant) -> Option<Problem> {
        let is_back = |node: &Candidate| node.holds && node.health == Health::Back;
        if !problem.nodes.values().any(is_back) {
            self.unplaced_at = None;
            return None;
        }
        let is_unplaced = |(shard, due): (ShardId, usize)| due > 1 && view.map.shards[&shard].target.len() == 1;
        if voters_due(view.map)
            .into_iter()
            .filter(|(shard, _)| *shard != METADATA)
            .any(is_unplaced)
        {
            self.unplaced_at = Some(now);
        }
        let open_for = view.map.settings().settle_after * SETTLE_TIMES;
        self.unplaced_at.filter(|at| now < *at + open_for).map(|_| {
            let mut first = problem.clone();
            first.effort = Effort::Balance;
            for node in first.nodes.values_mut().filter(|node| is_back(node)) {
                node.health = Health::Steady;
            }
            first
        })
    }
}

/// Ends the state of a [new](ClusterMap::is_new) cluster once no shard lies on one disk that could be on several.
fn founded(map: &ClusterMap) -> Option<Command> {
    let is_replicated = |(shard, due): (ShardId, usize)| map.shards[&shard].voters().len() >= due.min(2);
    let is_founded = map.is_new() && map.founders_missing() == 0 && voters_due(map).into_iter().all(is_replicated);
    is_founded.then(|| Command::SetSetting {
        name: FOUNDERS.to_owned(),
        value: None,
    })
}

/// How many voters each shard is to have with the members that there are, also with those that are not reached: they
/// are to come back, or to be evicted. More than its target has: it will be given more.
pub fn voters_due(map: &ClusterMap) -> BTreeMap<ShardId, usize> {
    let settings = map.settings();
    let holds = map
        .members()
        .filter(|(_, member)| member.roles.core && member.state == MemberState::Active);
    let holds: BTreeSet<NodeId> = holds.map(|(node, _)| node).collect();
    let due = map.shards.iter().map(|(shard, placement)| {
        let wished = match *shard == METADATA {
            true => settings.metadata_replicas,
            false => settings.replicas,
        };
        let target: BTreeSet<_> = placement.target.iter().copied().collect();
        let kept = placement
            .voters()
            .intersection(&target)
            .filter(|node| holds.contains(node))
            .count();
        (*shard, voters_wished(wished, holds.len(), kept))
    });
    due.collect()
}

impl Progress {
    /// How far the cluster is from what its map says it should be, and from what it will say once new nodes have
    /// settled.
    pub fn of(view: &View<'_>, now: Instant) -> Self {
        let problem = problem(view, now);
        let due = voters_due(view.map);
        let mut progress = Self::default();
        for (shard, target) in planned(view.map) {
            let present = &problem.shards[&shard];
            progress.replicas_to_come += due[&shard].saturating_sub(target.len());
            let target_set: BTreeSet<_> = target.iter().copied().collect();
            let kept: BTreeSet<_> = [&present.voters, &present.learners, &present.holders]
                .into_iter()
                .flatten()
                .collect();
            progress.replicas_to_come += target_set.difference(&present.voters).count();
            progress.replicas_to_go += kept.into_iter().filter(|node| !target_set.contains(node)).count();
            progress.leaders_to_change += usize::from(present.leader != target.first().copied());
        }
        progress
    }
}

/// The targets of the map.
fn planned(map: &ClusterMap) -> Plan {
    map.shards
        .iter()
        .map(|(shard, placement)| (*shard, placement.target.clone()))
        .collect()
}

/// A problem without what changes while shards move towards a plan. The plan stays a solution all that time, unless a
/// node that it keeps only for being a voter is none any more.
fn essence(problem: &Problem, plan: &Plan) -> Problem {
    let is_steady = |node: &NodeId| {
        problem
            .nodes
            .get(node)
            .is_some_and(|node| node.health == Health::Steady)
    };
    let shards = problem.shards.iter().map(|(shard, present)| {
        let planned = plan.get(shard).into_iter().flatten();
        let kept = planned.filter(|node| !is_steady(node) && present.voters.contains(node));
        let essence = Present {
            wished: present.wished,
            voters: kept.copied().collect(),
            ..Present::default()
        };
        (*shard, essence)
    });
    Problem {
        nodes: problem.nodes.clone(),
        shards: shards.collect(),
        effort: problem.effort,
    }
}

/// What placement is asked.
fn problem(view: &View<'_>, now: Instant) -> Problem {
    let settings = view.map.settings();
    let superseded = superseded(view, now);
    let candidate = |(node, member): (NodeId, &crate::map::Member)| {
        let report = view.nodes.get(&node);
        let health = match report {
            Some(report) if report.alive && now >= report.since + settings.settle_after => Health::Steady,
            Some(report) if report.alive => Health::Back,
            _ => Health::Dead,
        };
        let given_up = match (report, settings.replace_after) {
            (Some(report), Some(after)) => !report.alive && now >= report.since + after,
            _ => false,
        };
        let candidate = Candidate {
            zone: member.zone.clone(),
            machine: member.machine.clone(),
            holds: member.roles.core && member.state == MemberState::Active && !given_up && !superseded.contains(&node),
            health,
            weight: 1,
        };
        (node, candidate)
    };
    let mut holders: BTreeMap<ShardId, BTreeSet<NodeId>> = BTreeMap::new();
    let is_member = |node| view.map.nodes.get(node).is_some_and(|member| member.state.is_present());
    for (node, report) in view
        .nodes
        .iter()
        .filter(|(node, report)| report.alive && is_member(node))
    {
        for shard in &report.holds {
            holders.entry(*shard).or_default().insert(*node);
        }
    }
    let shards = view.map.shards.iter().map(|(shard, placement)| {
        let wished = match *shard == METADATA {
            true => settings.metadata_replicas,
            false => settings.replicas,
        };
        let mut present = match view.shards.get(shard) {
            Some(report) => Present {
                voters: report.voters.clone(),
                learners: report.learners.clone(),
                caught_up: report.caught_up.clone(),
                leader: Some(report.leader),
                changing: report.changing,
                ..Present::default()
            },
            None => Present {
                voters: placement.voters(),
                learners: placement.learners(),
                ..Present::default()
            },
        };
        present.wished = wished;
        present.holders = holders.remove(shard).unwrap_or_default();
        (*shard, present)
    });
    Problem {
        nodes: view.map.members().map(candidate).collect(),
        shards: shards.collect(),
        effort: match settings.rebalance {
            Rebalance::Off => Effort::Mend,
            Rebalance::Once | Rebalance::Always => Effort::Balance,
        },
    }
}

/// Dead members at whose address another member has settled, as when a machine comes back with an empty disk. None
/// unless `replace_after` is set.
fn superseded(view: &View<'_>, now: Instant) -> BTreeSet<NodeId> {
    let settings = view.map.settings();
    if settings.replace_after.is_none() {
        return BTreeSet::new();
    }
    let alive_since = |node: &NodeId| {
        view.nodes
            .get(node)
            .filter(|report| report.alive)
            .map(|report| report.since)
    };
    let settled = view
        .map
        .members()
        .filter(|(node, _)| alive_since(node).is_some_and(|since| now >= since + settings.settle_after));
    let taken: BTreeSet<_> = settled.map(|(_, member)| &member.address).collect();
    let dead = view.map.members().filter(|(node, _)| alive_since(node).is_none());
    dead.filter(|(_, member)| taken.contains(&member.address))
        .map(|(node, _)| node)
        .collect()
}

/// What leaders say that the map does not.
fn reported(view: &View<'_>) -> Vec<Command> {
    let differs = view.shards.iter().filter(|(shard, report)| {
        let placement = view.map.shards.get(shard);
        !report.changing
            && placement
                .is_some_and(|placement| placement.voters() != report.voters || placement.learners() != report.learners)
    });
    let command = differs.map(|(shard, report)| Command::SetReplicas {
        shard: *shard,
        voters: report.voters.clone(),
        learners: report.learners.clone(),
    });
    command.collect()
}

/// Nodes that have left, or count as such.
fn leaving(view: &View<'_>, now: Instant) -> Vec<Command> {
    let settings = view.map.settings();
    let superseded = superseded(view, now);
    let gone = view.map.members().filter(|(node, member)| {
        let report = view.nodes.get(node);
        let is_alive = report.is_some_and(|report| report.alive);
        let is_in_use = |report: &NodeReport| {
            report.accepts_streams || (report.alive && (!report.holds.is_empty() || report.streams > 0))
        };
        // The map may not have a new learner yet.
        let is_learner = || view.shards.values().any(|group| group.learners.contains(node));
        let has_nothing = || view.map.shards_of(*node).is_empty() && !is_learner() && !report.is_some_and(is_in_use);
        let dead_for = report
            .filter(|_| !is_alive)
            .map(|report| now.duration_since(report.since));
        let forgotten = match (dead_for, settings.forget_edges_after) {
            (Some(dead_for), Some(after)) => !member.roles.core && dead_for >= after,
            _ => false,
        };
        (member.state == MemberState::Draining || forgotten || superseded.contains(node)) && has_nothing()
    });
    let state = MemberState::Left;
    gone.map(|(node, _)| Command::SetState { node, state }).collect()
}

/// Balance was asked for once, and there is nothing left to do for it.
fn is_balanced(view: &View<'_>, problem: &Problem, commands: &[Command]) -> bool {
    let settled = problem.shards.iter().all(|(shard, present)| {
        let target = &view.map.shards[shard].target;
        present.voters == target.iter().copied().collect() && !present.changing
    });
    let changes = commands
        .iter()
        .any(|command| matches!(command, Command::SetShard { .. }));
    // Who has just come should have its part.
    let comes = problem
        .nodes
        .values()
        .any(|node| node.holds && node.health == Health::Back);
    view.map.settings().rebalance == Rebalance::Once && settled && !changes && !comes
}

/// Whether a step has been taken, as far as reports show.
fn shows(present: &Present, step: &Step) -> bool {
    match step {
        Step::AddLearner { node, .. } => present.learners.contains(node) || present.voters.contains(node),
        Step::ChangeVoters { voters, .. } => present.voters == *voters && !present.changing,
        Step::RemoveLearner { node, .. } => !present.learners.contains(node),
        Step::Drop { node, .. } => !present.holders.contains(node),
        Step::HandOver { to, .. } => present.leader == Some(*to),
    }
}
