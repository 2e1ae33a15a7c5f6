//! Splits: a coordinator whose requests are events among the others, and the cut of a shard's disk.

use std::collections::BTreeMap;
use std::time::Duration;

use super::World;
use crate::services::heirs::heirs;
use crate::shard::{Administer, Administered};
use crate::testkit::network::Party;
use heronry_broker_engine::link::{ShardId, Term};
use heronry_broker_engine::split::{Action, Cut, Heirs, Phase, Progress, Step};
use heronry_broker_engine::tables::{OwnSlot, Table};

/// The ticket of the coordinator's first round. Operators of tests have lower ones.
pub(super) const FIRST_TICKET: u64 = 1 << 62;

/// Asks all shards in rounds, and goes on by their answers.
#[derive(Debug, Default)]
pub(super) struct Coordinator {
    /// What the shards are asked; `None` without a split.
    step: Option<Step>,
    /// The last attempt, also of former splits.
    attempt: u64,
    round: u64,
    /// The term in which each shard was asked in this round. The request is lost with that term.
    asked: BTreeMap<usize, Term>,
    /// `None`: the shard was unavailable.
    answers: BTreeMap<usize, Option<Progress>>,
    /// [`Progress::effects`] of the last round, if no shard had a backlog then.
    quiet: Option<Vec<u64>>,
    /// It stops when all shards are in this phase.
    stops_at: Option<Phase>,
    has_stopped: bool,
    /// Whether anything else has happened since the round began.
    is_stirred: bool,
    /// The next round would get the same answers unless something happens.
    is_idle: bool,
}

impl Coordinator {
    /// Something has happened that may change the answers.
    pub(super) fn stir(&mut self) {
        (self.is_stirred, self.is_idle) = (true, false);
    }

    /// Whether it has nothing to do.
    pub(super) fn is_done(&self) -> bool {
        self.step.is_none() || self.has_stopped
    }

    /// Begins a round of this action.
    fn turn_to(&mut self, action: Action) {
        let attempt = self.attempt;
        self.step = self.step.map(|step| Step {
            action,
            attempt,
            ..step
        });
        (self.asked, self.answers, self.quiet) = Default::default();
        (self.has_stopped, self.is_idle) = (false, false);
        self.round += 1;
    }
}

impl World {
    /// Splits into so many shards, or completes that split. All else goes on meanwhile.
    ///
    /// # Panics
    /// When that does not come about within minutes of virtual time.
    pub fn split(&mut self, shards: u16) {
        if self.map().shards() != shards {
            self.begin_split(shards);
        }
        (self.coordinator.stops_at, self.coordinator.has_stopped) = (None, false);
        self.await_coordinator();
    }

    /// Lets a split into so many shards begin, or go on. Its steps are drawn among the others.
    ///
    /// # Panics
    /// When a split into another number is under way.
    pub fn begin_split(&mut self, shards: u16) {
        let coordinator = &mut self.coordinator;
        if coordinator.step.is_none() {
            coordinator.attempt += 1;
            let (action, attempt) = (Action::Prepare, coordinator.attempt);
            coordinator.step = Some(Step {
                action,
                shards,
                attempt,
            });
            coordinator.turn_to(action);
        }
        assert!(
            coordinator.step.is_some_and(|step| step.shards == shards),
            "another split is under way"
        );
        (coordinator.stops_at, coordinator.has_stopped) = (None, false);
    }

    /// As [`Self::split`], until all shards are ready, draining or sealed. The coordinator stops there.
    pub fn split_until(&mut self, shards: u16, phase: Phase) {
        self.begin_split(shards);
        self.coordinator.stops_at = Some(phase);
        self.await_coordinator();
    }

    /// Gives up the attempt of a split that is not decided. The coordinator stops when all shards are ready again.
    pub fn resume_split(&mut self) {
        self.coordinator.stops_at = Some(Phase::Ready);
        self.coordinator.turn_to(Action::Resume);
        self.await_coordinator();
    }

    /// Gives up a split that is not decided.
    pub fn cancel_split(&mut self) {
        self.coordinator.attempt += 1;
        self.coordinator.turn_to(Action::Cancel);
        self.await_coordinator();
    }

    /// The shards become so many times as many, unless a split is under way.
    pub(super) fn split_by(&mut self, factor: u16) {
        let under_way = self.coordinator.step.map(|step| step.shards);
        self.begin_split(under_way.unwrap_or_else(|| self.map().shards() * factor));
    }

    /// Runs until the coordinator has stopped, and all shards serve unless it holds them up.
    fn await_coordinator(&mut self) {
        let limit = self.elapsed + Duration::from_secs(240);
        loop {
            let stalls = self.coordinator.step.is_some() && self.coordinator.stops_at != Some(Phase::Ready);
            if self.coordinator.is_done() && (stalls || self.hosts.iter().all(|host| host.serves())) {
                return;
            }
            if !self.step() {
                assert!(
                    self.elapsed < limit,
                    "the split does not go on: {:#?}",
                    self.coordinator
                );
                self.pass(Duration::from_millis(50));
            }
        }
    }

    /// The shards that the coordinator would ask now.
    pub(super) fn unasked(&self) -> impl Iterator<Item = usize> {
        let coordinator = &self.coordinator;
        let shards = if coordinator.is_done() || coordinator.is_idle {
            0
        } else {
            self.hosts.len()
        };
        (0..shards).filter(move |shard| {
            let term = self.hosts[*shard].shard.term();
            !coordinator.answers.contains_key(shard) && coordinator.asked.get(shard) != Some(&term)
        })
    }

    pub(super) fn ask_to_split(&mut self, shard: usize) {
        let Some(step) = self.coordinator.step else { return };
        if step.action == Action::Cut && self.hosts.len() < step.shards.into() {
            // This is the decision.
            self.shard_config.map = self.map().with_shards(step.shards).expect("a map of this cluster");
            (self.hosts.len()..step.shards.into()).for_each(|shard| self.add_host(shard));
        }
        self.coordinator.asked.insert(shard, self.hosts[shard].shard.term());
        let ticket = FIRST_TICKET + self.coordinator.round;
        self.with_shard(shard, |shard, io| shard.administer(ticket, Administer::Split(step), io));
    }

    pub(super) fn split_answered(&mut self, shard: usize, ticket: u64, answer: &Administered) {
        let coordinator = &mut self.coordinator;
        let Some(step) = coordinator.step.filter(|_| ticket == FIRST_TICKET + coordinator.round) else {
            return;
        };
        let progress = match answer {
            Administered::Split(progress) => Some(*progress),
            _ => None,
        };
        coordinator.answers.insert(shard, progress);
        if coordinator.answers.len() == self.hosts.len() {
            self.end_round(step);
        }
    }

    fn end_round(&mut self, step: Step) {
        // A round of a real coordinator takes longer than a message of an edge.
        let is_of_shard = |party: &Party| matches!(party, Party::Shard(_));
        let is_calm = !self
            .open_links()
            .any(|(from, to)| is_of_shard(&from) || is_of_shard(&to));
        let coordinator = &mut self.coordinator;
        let answers: Option<Vec<Progress>> = coordinator.answers.values().copied().collect();
        let all = |holds: &dyn Fn(&Progress) -> bool| answers.as_ref().is_some_and(|all| all.iter().all(holds));
        let all_in = |phases: &[Phase]| all(&|it| phases.contains(&it.phase) && it.attempt == step.attempt);
        let marks = answers.iter().flatten().map(|it| it.effects);
        let quiet: Option<Vec<u64>> = all(&|it| it.backlog == 0).then(|| marks.collect());
        let was_quiet = quiet.is_some() && quiet == coordinator.quiet;
        let (next, reached) = match step.action {
            Action::Prepare if all(&|it| it.phase == Phase::Ready) => (Action::Drain, Some(Phase::Ready)),
            Action::Drain if !all_in(&[Phase::Draining]) => (Action::Resume, None),
            Action::Drain if was_quiet && is_calm => (Action::Seal, Some(Phase::Draining)),
            Action::Drain => (Action::Drain, Some(Phase::Draining)),
            Action::Seal if all_in(&[Phase::Sealed]) => (Action::Cut, Some(Phase::Sealed)),
            Action::Seal if !all_in(&[Phase::Draining, Phase::Sealed]) => (Action::Resume, None),
            Action::Resume if answers.is_some() => {
                coordinator.attempt += 1;
                (Action::Prepare, None)
            }
            Action::Cut if all(&|it| it.shards == step.shards) => return coordinator.step = None,
            Action::Cancel if all(&|it| it.phase == Phase::Whole) => return coordinator.step = None,
            action => (action, None),
        };
        let is_newly_quiet = step.action == Action::Drain && quiet.is_some() && !was_quiet;
        coordinator.turn_to(next);
        coordinator.is_idle = !std::mem::take(&mut coordinator.is_stirred) && next == step.action && !is_newly_quiet;
        coordinator.quiet = quiet.filter(|_| step.action == Action::Drain);
        coordinator.has_stopped = reached.is_some() && reached == coordinator.stops_at;
    }

    /// Commits the cut of a shard: its successors get their rows, and may have a leader on its node.
    pub(super) fn apply_cut(&mut self, shard: usize, cut: &Cut) {
        self.check_copies(shard, cut);
        let host = &mut self.hosts[shard];
        host.disk.apply(&cut.batch);
        host.clock = host.clock.max(cut.batch.at.0);
        let node = host.node;
        for successor in &cut.successors {
            let disk = self.hosts[shard].disk.give_away(&successor.slots);
            let replica = self.new_shard(successor.shard.into(), node);
            let process = self.new_process(node);
            let host = &mut self.hosts[usize::from(successor.shard)];
            host.process = process;
            (host.disk, host.shard, host.node, host.exists) = (disk, replica, node, true);
        }
    }

    /// Panics unless each heir has a copy of each of the shard's own rows, and no successor has any other.
    fn check_copies(&self, shard: usize, cut: &Cut) {
        let (config, disk, id) = (&self.shard_config, &self.hosts[shard].disk, ShardId(shard as u16));
        let new_shards = cut.successors.iter().map(|successor| ShardId(successor.shard));
        let successors: Vec<ShardId> = new_shards.chain([id]).collect();
        let former = config.map.with_shards(config.map.shards() / successors.len() as u16);
        let own = former.expect("the map before the split").own_slot(id);
        let (mut expected, mut copies) = (BTreeMap::new(), BTreeMap::new());
        for (key, value) in disk.rows() {
            let (Some(slot), Some(table)) = (OwnSlot::of_key(key), Table::of_key(key)) else {
                continue;
            };
            // The services' writes of a large cut have gone ahead of it.
            let is_session_total =
                table == Table::MqttSessionIndex && heirs(config, table, &key[3..], Some(value)) == Heirs::None;
            if is_session_total || matches!(table, Table::MqttSplit | Table::PubsubNodeCount) {
                continue;
            }
            let copied = (table != Table::StreamCatalog).then_some(value);
            if slot != own {
                copies.extend((!table.is_lasting()).then(|| (key.clone(), copied)));
                continue;
            }
            let heirs = match heirs(config, table, &key[3..], Some(value)) {
                Heirs::All => successors.clone(),
                Heirs::None => Vec::new(),
                Heirs::OfClient(slot, _) if successors.contains(&config.map.shard_of(slot)) => {
                    vec![config.map.shard_of(slot)]
                }
                Heirs::OfSlot(slot) | Heirs::OfClient(_, slot) => vec![config.map.shard_of(slot)],
            };
            expected.extend(
                heirs
                    .into_iter()
                    .map(|heir| (config.map.own_slot(heir).rebase(key), copied)),
            );
        }
        assert_eq!(copies, expected, "the copies of shard {shard}");
    }

    /// Replaces all leaders by ones that queue stanzas for other servers.
    pub fn federate(&mut self) {
        self.shard_config.federation = true;
        let time = Duration::ZERO;
        self.fault(super::Fault::Quorum { time });
        self.calm();
    }

    /// The size of each batch that is not committed.
    pub fn proposed_bytes(&self) -> Vec<usize> {
        let batches = self.hosts.iter().flat_map(|host| &host.proposed);
        batches.map(|(_, batch)| batch.size()).collect()
    }

    /// Commits the oldest batch of a shard, which does not hear of it yet.
    pub fn commit_one(&mut self, shard: usize) {
        self.apply(shard);
    }
}
