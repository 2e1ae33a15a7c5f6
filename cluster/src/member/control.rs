//! The controller, where the metadata group is led: reports are collected, decisions carried out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use heronry_storage::{NodeId, ShardId};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior},
};

use super::{Change, CommandError, Inner, Member, Report, bans, command};
use crate::{
    Leadership, Term, blocking,
    controller::{Action, Controller, NoDrain, NoEvict, NodeReport, Order, Progress, ShardReport, View, drain, evict},
    map::{ClusterMap, Command, METADATA},
    placement::Step,
};

/// How often it is looked what is to be done.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The same while shards that have one replica get more.
const LOOK_SOON: Duration = Duration::from_millis(50);

/// Looks in a row that decide nothing because a node that lives has not reported in time. Then it counts as dead.
const SLOW_LOOKS_MAX: u32 = 30;

/// Who is at most so many entries behind has caught up.
const CAUGHT_UP: u64 = 64;

/// What is known of the cluster beside its map.
pub(super) struct Seen {
    map: Arc<ClusterMap>,
    shards: BTreeMap<ShardId, ShardReport>,
    nodes: BTreeMap<NodeId, NodeReport>,
}

impl Seen {
    /// A moment at which whoever answered just now counts as steady: since when it answers is known to the controller
    /// alone.
    fn settled(&self) -> Instant {
        Instant::now() + self.map.settings().settle_after
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            map: &self.map,
            shards: self.shards.clone(),
            nodes: self.nodes.clone(),
        }
    }
}

/// Since when nodes are reachable, or are not.
type Since = BTreeMap<NodeId, (bool, Instant)>;

/// Decides and has it done while this node leads the metadata group, for ever.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut ticks = tokio::time::interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut controlling: Option<(Term, Controller, Since)> = None;
    let (failing, mut failed) = mpsc::channel::<ShardId>(64);
    let mut slow_looks = 0;
    loop {
        ticks.tick().await;
        let Some(term) = led(&inner) else {
            controlling = None;
            continue;
        };
        if let Err(error) = bans::tend(&inner).await {
            tracing::info!(%error, "bans that have ended could not be lifted");
        }
        let now = Instant::now();
        let (_, controller, since) = match &mut controlling {
            Some(known) if known.0 == term => known,
            other => other.insert((term, Controller::new(now), Since::new())),
        };
        while let Ok(shard) = failed.try_recv() {
            controller.failed(shard, now);
        }
        let mut seen_since = since.clone();
        let Some(seen) = see(&inner, &mut seen_since).await else {
            continue;
        };
        if slow_looks < SLOW_LOOKS_MAX && lacks_slow_node(&inner, &seen, since) {
            slow_looks += 1;
            continue;
        }
        (*since, slow_looks) = (seen_since, 0);
        let now = Instant::now();
        // Placing a thousand shards takes long enough to hold up the links of this thread.
        let mut lent = std::mem::replace(controller, Controller::new(now));
        let deciding = blocking(move || {
            let actions = lent.next(&seen.view(), now);
            (actions, lent, seen)
        });
        let Ok((actions, lent, seen)) = deciding.await else {
            continue;
        };
        *controller = lent;
        let (mut commands, mut orders) = (Vec::new(), Vec::new());
        for action in actions {
            match action {
                Action::Propose(command) => commands.push(command),
                Action::Order(order) => orders.push(order),
            }
        }
        let plans = commands
            .iter()
            .any(|command| matches!(command, Command::SetShard { .. }));
        let is_at_work = plans || controller.in_progress().next().is_some();
        if is_at_work && seen.shards.values().any(|report| report.voters.len() == 1) {
            ticks.reset_after(LOOK_SOON);
        }
        if let Err(error) = propose_all(&inner, &commands).await {
            tracing::info!(%error, "the map could not be changed");
        }
        for order in orders {
            let (inner, failing) = (Arc::clone(&inner), failing.clone());
            let leader = seen.shards.get(&order.step.shard()).map(|report| report.leader);
            tokio::spawn(async move {
                let shard = order.step.shard();
                tracing::info!(step = ?order.step, to = %order.to, "a step of the cluster");
                if let Err(error) = carry_out(&inner, order, leader).await {
                    tracing::info!(%shard, %error, "a step could not be taken");
                    // Full: it is asked for again after a while anyway.
                    let _ = failing.try_send(shard);
                }
            });
        }
    }
}

/// Whether a node has ceased to report although it is linked and lives: it, or this one, is starved or paused.
fn lacks_slow_node(inner: &Inner, seen: &Seen, before: &Since) -> bool {
    seen.nodes.iter().any(|(node, report)| {
        !report.alive
            && before.get(node).is_none_or(|(was_alive, _)| *was_alive)
            && inner.transport().is_ok_and(|links| links.can_call(*node))
            && (inner.groups.is_alive(*node) || inner.is_slow(*node))
    })
}

/// Proposes the commands of one look as one entry, so that a new plan is one version of the map.
async fn propose_all(inner: &Inner, commands: &[Command]) -> Result<(), CommandError> {
    let Some(group) = inner.groups.group(METADATA).filter(|_| !commands.is_empty()) else {
        return Ok(());
    };
    let proposed = command::propose(inner, &group, |map, _| {
        let evaluated = Command::evaluate_all(commands, map);
        let (writes, refusals) = evaluated.map_err(|error| CommandError::Unavailable(error.to_string()))?;
        for error in refusals {
            tracing::info!(%error, "the map could not be changed");
        }
        Ok(writes)
    });
    proposed.await.map(drop)
}

/// The term in which this node leads the metadata group, with its lease.
pub(super) fn led(inner: &Inner) -> Option<Term> {
    let group = inner.groups.group(METADATA)?;
    match *group.leadership().borrow() {
        Leadership::Leader { term } if group.has_lease(term) => Some(term),
        _ => None,
    }
}

async fn carry_out(inner: &Inner, order: Order, leader: Option<NodeId>) -> Result<(), String> {
    let term = Some(Term(order.term));
    match order.step {
        Step::AddLearner { shard, node } => inner.change(order.to, shard, term, &Change::AddLearner(node)).await,
        Step::ChangeVoters { shard, voters } => inner.change(order.to, shard, term, &Change::Voters(voters)).await,
        Step::RemoveLearner { shard, node } => {
            let learners = BTreeSet::from([node]);
            inner
                .change(order.to, shard, term, &Change::RemoveLearners(learners))
                .await
        }
        Step::HandOver { shard, to } => inner.change(order.to, shard, term, &Change::HandOver(to)).await,
        Step::Drop { shard, node } => {
            let leader = leader.ok_or("the shard has no leader")?;
            inner.remove(node, shard, leader).await
        }
    }
}

/// Asks all members what they know of their groups.
async fn see(inner: &Arc<Inner>, since: &mut Since) -> Option<Seen> {
    let map = inner.map.borrow().clone()?;
    let asked = map.members().map(|(node, _)| {
        let inner = Arc::clone(inner);
        async move { (node, inner.report_of(node).await) }
    });
    let reports: Vec<(NodeId, Result<Report, String>)> = join_all(asked).await;
    let now = Instant::now();
    let (mut shards, mut nodes) = (BTreeMap::new(), BTreeMap::new());
    for (node, report) in reports {
        let alive = report.is_ok();
        let (was, at) = *since.entry(node).or_insert((alive, now));
        let at = if was == alive { at } else { now };
        since.insert(node, (alive, at));
        // A node that lives and has not reported may have any number of connections.
        let report = report.unwrap_or_else(|_| Report {
            accepts_streams: inner.is_known_to_live(node),
            ..Report::default()
        });
        let holds = report.groups.iter().map(|group| group.shard).collect();
        let streams = report.streams;
        nodes.insert(
            node,
            NodeReport {
                alive,
                since: at,
                holds,
                streams,
                accepts_streams: report.accepts_streams,
            },
        );
        for group in report.groups {
            let Some(term) = group.leads else { continue };
            let caught_up = group.lags.iter().filter(|(_, lag)| *lag <= CAUGHT_UP);
            let caught_up = caught_up.map(|(node, _)| *node).chain([node]).collect();
            let behind = group.lags.iter().filter(|(_, lag)| *lag == u64::MAX);
            let behind = behind.map(|(node, _)| *node).collect();
            let changing = group.membership.settled().is_none();
            let report = ShardReport {
                leader: node,
                term: term.0,
                voters: group.membership.voters.iter().flatten().copied().collect(),
                learners: group.membership.learners,
                caught_up,
                behind,
                changing,
            };
            let known: Option<&ShardReport> = shards.get(&group.shard);
            if known.is_none_or(|known| known.term < term.0) {
                shards.insert(group.shard, report);
            }
        }
    }
    Some(Seen { map, shards, nodes })
}

/// A node cannot be drained or evicted.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OperatorError {
    /// It cannot be drained.
    #[error(transparent)]
    NoDrain(#[from] NoDrain),
    /// It should not be evicted.
    #[error(transparent)]
    NoEvict(#[from] NoEvict),
    /// The map was not changed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// This node is no member of a cluster: it says what it waits for.
    #[error("{0}")]
    NoMember(String),
    /// No node can be evicted, not even by force.
    #[error(
        "no node can be evicted while the metadata group has no majority, for that would have to agree: start the missing \
         cores with their disks; if those are lost, stop this node, rescue its data with `heronry backup DIR \
         --from-data DATA`, and restore that or another backup into a new cluster"
    )]
    NoMajority,
}

impl Member {
    /// The term in which this node leads the metadata group, with its lease.
    pub fn metadata_term(&self) -> Option<Term> {
        led(&self.0.inner)
    }

    /// Has a node give away what it has, and leave. What that costs, in a sentence.
    ///
    /// # Errors
    /// See [`OperatorError`].
    pub async fn drain(&self, node: NodeId) -> Result<Option<String>, OperatorError> {
        let seen = self.see().await?;
        let settled = seen.settled();
        let drained = blocking(move || drain(&seen.view(), node, settled)).await;
        let drained = drained.map_err(|error| CommandError::Unavailable(error.to_string()))??;
        self.command(&drained.command).await?;
        Ok(drained.notice)
    }

    /// Says that a node is gone for good. `force`: even if shards stop for it.
    ///
    /// # Errors
    /// See [`OperatorError`].
    pub async fn evict(&self, node: NodeId, force: bool) -> Result<(), OperatorError> {
        let seen = self.see().await?;
        if !self.has_majority(METADATA) {
            return Err(OperatorError::NoMajority);
        }
        let command = evict(&seen.view(), node, force)?;
        self.command(&command).await?;
        Ok(())
    }

    /// How far the cluster is from what its map says it should be; who leads which shard; which nodes are reached.
    ///
    /// # Errors
    /// When this node is no member of a cluster.
    pub async fn overview(&self) -> Result<Overview, OperatorError> {
        let seen = self.see().await?;
        let progress = Progress::of(&seen.view(), seen.settled());
        Ok(Overview {
            map: seen.map,
            shards: seen.shards,
            nodes: seen.nodes,
            progress,
            to_join: self.to_join(),
        })
    }

    async fn see(&self) -> Result<Seen, OperatorError> {
        // Since when is not known here: see `Seen::settled`.
        let mut since = Since::new();
        let seen = see(&self.0.inner, &mut since).await;
        seen.ok_or_else(|| OperatorError::NoMember(self.waits_for()))
    }
}

/// A cluster as one of its members sees it.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The newest map this node has heard of.
    pub map: Arc<ClusterMap>,
    /// What leaders say of their shards. A shard that nobody leads is not here.
    pub shards: BTreeMap<ShardId, ShardReport>,
    /// What members say.
    pub nodes: BTreeMap<NodeId, NodeReport>,
    /// What is still to be done.
    pub progress: Progress,
    /// How many nodes are still to come; see [`Member::to_join`].
    pub to_join: usize,
}
