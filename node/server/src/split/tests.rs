//! The coordinator against shards that are only their phases, with lost steps, failovers and cancellations.

use std::time::Duration;

use heronry_broker::split::{Action, Phase, Progress, Step};
use heronry_cluster::{
    ClusterId, NodeId,
    map::{ClusterMap, Command, Newcomer, Roles, SPLIT_ATTEMPTS_MAX, SPLIT_LEVEL, Services, SplitCommand},
};
use proptest::prelude::*;
use tokio::time::Instant;

use super::coordinator::{Coordinator, Order};

/// Two shards that are to become four.
struct Colony {
    map: ClusterMap,
    shards: Vec<Progress>,
    coordinator: Coordinator,
    now: Instant,
    /// This shard takes the next step, and its answer is lost.
    silent: Option<u16>,
    /// Each order but the pauses and notes.
    orders: Vec<String>,
    stalls: Vec<Duration>,
}

impl Colony {
    fn new() -> Self {
        let founder = Newcomer {
            node: NodeId(1),
            roles: Roles { edge: true, core: true },
            address: "nowhere".to_owned(),
            zone: String::new(),
            machine: String::new(),
            feature_level: SPLIT_LEVEL,
            version: String::new(),
            services: Services::new(),
        };
        let whole = Progress {
            shards: 2,
            phase: Phase::Whole,
            attempt: 0,
            backlog: 0,
            effects: 0,
        };
        let now = Instant::now();
        let mut colony = Self {
            map: ClusterMap::founded(ClusterId(1), "test", &founder, 2),
            shards: vec![whole; 4],
            coordinator: Coordinator::new(now),
            now,
            silent: None,
            orders: Vec::new(),
            stalls: Vec::new(),
        };
        colony.commit(SplitCommand::Begin(4));
        colony
    }

    fn commit(&mut self, command: SplitCommand) {
        let before = self.map.shards_now();
        let writes = Command::Split(command).evaluate(&self.map).unwrap_or_default();
        self.map = self.map.with(&writes, self.map.version + 1).unwrap();
        let are_sealed = self.shards[..2].iter().all(|shard| shard.phase == Phase::Sealed);
        assert!(self.map.shards_now() == before || are_sealed, "{:?}", self.orders);
    }

    /// Carries out one order, and says whether there was a split to give one.
    fn step(&mut self) -> bool {
        let Some(split) = self.map.split() else { return false };
        match self.coordinator.next(split, self.now) {
            Order::Wait(pause) => self.now += pause,
            Order::Commit(note @ SplitCommand::Note(..)) => self.commit(note),
            Order::Commit(command) => {
                self.orders.push(format!("map {command:?}"));
                self.commit(command);
            }
            Order::Ask { step, shards, until } => {
                let order = format!("{:?}({}) {shards:?}", step.action, step.attempt);
                self.orders.push(order);
                let silent = self.silent.take();
                let answer = |shard| (shard, Some(self.take(shard, step)).filter(|_| silent != Some(shard)));
                let answers: Vec<_> = shards.into_iter().map(answer).collect();
                if answers.iter().any(|(_, answer)| answer.is_none()) {
                    self.now = until;
                }
                let stall = self.coordinator.answered(&self.map, &answers, self.now);
                self.stalls.extend(stall);
            }
        }
        true
    }

    fn take(&mut self, shard: u16, step: Step) -> Progress {
        let shard = &mut self.shards[usize::from(shard)];
        assert!(step.action != Action::Cut || self.map.shards_now() == step.shards);
        if step.attempt >= shard.attempt {
            shard.attempt = step.attempt;
            shard.phase = match (step.action, shard.phase) {
                (Action::Prepare, Phase::Whole) => Phase::Copying,
                (Action::Prepare, Phase::Copying) | (Action::Resume, Phase::Draining | Phase::Sealed) => Phase::Ready,
                (Action::Drain, Phase::Ready) => Phase::Draining,
                (Action::Seal, Phase::Draining) if shard.backlog == 0 => Phase::Sealed,
                (Action::Cut, Phase::Sealed) => {
                    shard.shards = step.shards;
                    Phase::Whole
                }
                (Action::Cancel, _) => Phase::Whole,
                (_, phase) => phase,
            };
        }
        *shard
    }

    #[track_caller]
    fn until(&mut self, holds: impl Fn(&Self) -> bool) {
        for _ in 0..10_000 {
            if holds(self) {
                return;
            }
            assert!(self.step(), "{:?}", self.orders);
        }
        panic!("{:?}", self.orders);
    }

    #[track_caller]
    fn finish(&mut self) {
        self.until(|colony| colony.map.split().is_none());
    }

    fn waits_for(&self) -> &str {
        &self.map.split().unwrap().waits_for
    }
}

#[test]
fn an_undisturbed_split_asks_nothing_twice_while_devices_wait() {
    let mut colony = Colony::new();
    colony.finish();
    expect_test::expect![[r#"
        Prepare(1) [0, 1]
        Prepare(1) [0, 1]
        map Hold(1)
        Prepare(1) [0, 1]
        Drain(1) [0, 1]
        Look(1) [0, 1]
        Seal(1) [0, 1]
        map Decide(1)
        Cut(1) [0, 1]
        Look(1) [2, 3]
        map Finish(1)"#]]
    .assert_eq(&colony.orders.join("\n"));
    assert_eq!(colony.stalls, [Duration::from_millis(2)]);
}

#[test]
fn an_effect_between_two_rounds_takes_another_round() {
    let mut colony = Colony::new();
    colony.until(|colony| colony.shards[0].phase == Phase::Draining);
    colony.shards[1].effects += 1;
    colony.until(|colony| colony.shards[0].phase == Phase::Sealed);
    assert_eq!(
        colony.orders.iter().filter(|order| order.starts_with("Look")).count(),
        2
    );
}

#[test]
fn a_long_backlog_is_awaited_without_a_stall() {
    let mut colony = Colony::new();
    colony.shards[1].backlog = 100_000;
    colony.until(|colony| colony.waits_for() == "the backlog of shard 1");
    assert!(colony.orders.iter().all(|order| order.starts_with("Prepare")));
}

#[test]
fn a_backlog_that_stays_costs_short_stalls_with_growing_pauses() {
    let mut colony = Colony::new();
    colony.shards[1].backlog = 1;
    let ends = [1, 2, 3, 4].map(|stalls| {
        colony.until(|colony| colony.stalls.len() == stalls);
        colony.now
    });
    let between: Vec<_> = ends.windows(2).map(|pair| (pair[1] - pair[0]).as_secs()).collect();
    assert_eq!(between, [1, 2, 4]);
    assert!(colony.stalls.iter().all(|stall| *stall < Duration::from_secs(1)));
    assert!(
        colony
            .orders
            .ends_with(&["map GiveUp(4)".to_owned(), "Resume(4) [0, 1]".to_owned()])
    );
    colony.until(|colony| colony.waits_for() == "another attempt, since the last failed at the backlog of shard 1");
    colony.shards[1].backlog = 0;
    colony.finish();
    assert_eq!(colony.map.shards_now(), 4);
}

#[derive(Clone, Debug)]
enum Event {
    Step,
    Silence(u16),
    ShardFailover(usize),
    CoordinatorFailover,
    Cancel,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        60 => Just(Event::Step),
        3 => (0..4u16).prop_map(Event::Silence),
        2 => (0..2usize).prop_map(Event::ShardFailover),
        3 => Just(Event::CoordinatorFailover),
        1 => Just(Event::Cancel),
    ]
}

#[test]
fn a_split_whose_attempts_keep_failing_is_cancelled() {
    let mut colony = Colony::new();
    for _ in 0..10 * SPLIT_ATTEMPTS_MAX {
        let attempt = colony.map.split().map_or(0, |split| split.attempt);
        colony.commit(SplitCommand::Hold(attempt));
        colony.commit(SplitCommand::GiveUp(attempt));
    }
    assert!(!colony.map.holds_placement());
    colony.finish();
    assert_eq!((colony.map.shards_now(), colony.map.split()), (2, None));
}

proptest! {
    #[test]
    fn whatever_fails_all_shards_end_whole_with_the_number_of_the_map(events in prop::collection::vec(event(), 0..80)) {
        let (mut colony, mut is_cancelled) = (Colony::new(), false);
        for event in events {
            match event {
                Event::Step => {
                    colony.step();
                }
                Event::Silence(shard) => colony.silent = Some(shard),
                Event::ShardFailover(shard) if colony.shards[shard].phase == Phase::Sealed => {}
                Event::ShardFailover(shard) => colony.shards[shard].phase = Phase::Whole,
                Event::CoordinatorFailover => colony.coordinator = Coordinator::new(colony.now),
                Event::Cancel => {
                    is_cancelled |= colony.map.shards_now() == 2;
                    colony.commit(SplitCommand::Cancel);
                }
            }
        }
        colony.finish();
        is_cancelled |= colony.map.last_split.as_ref().is_some_and(|split| split.given_up >= SPLIT_ATTEMPTS_MAX);
        let shards = if is_cancelled { 2 } else { 4 };
        prop_assert_eq!(colony.map.shards_now(), shards);
        for shard in &colony.shards[..2] {
            prop_assert_eq!((shard.phase, shard.shards), (Phase::Whole, shards), "{:?}", colony.orders);
        }
    }
}
