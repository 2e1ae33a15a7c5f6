//! Coordinator of a split: which step the shards take next, and when the map changes. It has no I/O.
//!
//! The map has all that must last, so another coordinator can go on at any time. Two rules keep a split safe: an attempt
//! is decided only when all shards were seen sealed in it, and shards are told to resume only from an attempt that the
//! map has left behind.

use std::time::Duration;

use heronry_broker::split::{Action, DRAIN_TIMEOUT, Phase, Progress, Step};
use heronry_cluster::map::{ClusterMap, Split, SplitCommand, Stage};
use tokio::time::Instant;

/// The backlog of a shard up to which an attempt is worth its stall.
const BACKLOG_SHORT: u64 = 1024;

/// How long after the start of a drain the shards have to be quiet. The rest of [`DRAIN_TIMEOUT`] is for the seals.
const QUIET_WITHIN: Duration = DRAIN_TIMEOUT.saturating_sub(Duration::from_millis(200));

/// How long after the start of a drain the seals have to be committed.
const SEALED_WITHIN: Duration = DRAIN_TIMEOUT.saturating_add(Duration::from_millis(200));

/// How long any other round waits for its answers.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// The pause between two rounds while devices wait.
const HURRIED: Duration = Duration::from_millis(2);

/// The pause between two rounds while devices are served, and the longest time without a look at the map.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The pause after the first attempt that is given up. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How often the map is told what the split waits for, at most.
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// What the coordinator wants done next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// These shards take a step, all at once. Their answers go to [`Coordinator::answered`].
    Ask {
        step: Step,
        shards: Vec<u16>,
        /// A shard that has not answered by then counts as silent.
        until: Instant,
    },
    /// The map is changed. A change that fails is ordered again.
    Commit(SplitCommand),
    /// Nothing, for so long.
    Wait(Duration),
}

/// The answer of a shard; `None` if it was silent.
pub(super) type Answer = (u16, Option<Progress>);

/// The coordinator of one term of the metadata group.
#[derive(Debug)]
pub(super) struct Coordinator {
    /// The attempt and the stage that `state` is for.
    seen: Option<(u64, Stage)>,
    state: State,
    /// The shards that the next round asks.
    open: Vec<u16>,
    not_before: Instant,
    /// Since when devices wait for an attempt of this coordinator.
    stalled_since: Option<Instant>,
    waits_for: String,
    note_not_before: Instant,
}

#[derive(Debug)]
enum State {
    Preparing,
    /// All shards are ready, and the next order begins the drain.
    Prepared,
    Draining {
        since: Instant,
        /// The marks of effects in the last round, if no shard had a backlog in it.
        quiet: Option<Vec<u64>>,
    },
    Sealing {
        since: Instant,
    },
    Committing(SplitCommand),
    Resuming,
    Cutting,
    /// The successors are awaited, for one round: placement then finds them led.
    Attaching,
    Cancelling,
}

impl Coordinator {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            seen: None,
            state: State::Preparing,
            open: Vec::new(),
            not_before: now,
            stalled_since: None,
            waits_for: String::new(),
            note_not_before: now,
        }
    }

    /// What to do now for the split that the map has.
    pub(super) fn next(&mut self, split: &Split, now: Instant) -> Order {
        if self.seen != Some((split.attempt, split.stage)) {
            self.enter(split, now);
        }
        let has_time = matches!(
            self.state,
            State::Preparing | State::Resuming | State::Cutting | State::Cancelling
        );
        if has_time && now >= self.note_not_before && self.waits_for != split.waits_for {
            self.note_not_before = now + NOTE_EVERY;
            return Order::Commit(SplitCommand::Note(split.attempt, self.waits_for.clone()));
        }
        if now < self.not_before {
            return Order::Wait(LOOK_EVERY.min(self.not_before - now));
        }
        let (mut attempt, later) = (split.attempt, now + ANSWERED_WITHIN);
        let (action, until) = match &self.state {
            State::Committing(command) => return Order::Commit(command.clone()),
            State::Preparing => (Action::Prepare, later),
            State::Prepared if split.stage == Stage::Copying => {
                self.state = State::Preparing;
                return Order::Commit(SplitCommand::Hold(attempt));
            }
            State::Prepared => {
                let (since, quiet) = (now, None);
                self.state = State::Draining { since, quiet };
                self.stalled_since = Some(now);
                (Action::Drain, now + QUIET_WITHIN)
            }
            State::Draining { since, .. } => (Action::Look, *since + QUIET_WITHIN),
            State::Sealing { since } => (Action::Seal, *since + SEALED_WITHIN),
            State::Resuming => {
                attempt -= 1;
                (Action::Resume, later)
            }
            State::Cutting => (Action::Cut, later),
            State::Attaching => (Action::Look, later),
            State::Cancelling => (Action::Cancel, later),
        };
        Order::Ask {
            step: Step {
                action,
                shards: split.to,
                attempt,
            },
            shards: self.open.clone(),
            until,
        }
    }

    /// Takes the answers to the last order, in the order of its shards. Gives the time for which devices have waited,
    /// when that ends with this round.
    pub(super) fn answered(&mut self, map: &ClusterMap, answers: &[Answer], now: Instant) -> Option<Duration> {
        let split = map.split()?;
        let is_done = match self.state {
            State::Cutting => self.all(answers, |it| it.shards == split.to, "the cut", now + HURRIED),
            State::Resuming => self.all(answers, |_| true, "an answer", now + HURRIED),
            State::Cancelling => self.all(answers, |it| it.phase == Phase::Whole, "an answer", now + LOOK_EVERY),
            _ => false,
        };
        match self.state {
            State::Preparing => self.prepared(map, split, answers, now),
            State::Draining { since, .. } => self.drained(split, answers, since, now),
            State::Sealing { since } => self.sealed(split, answers, since, now),
            State::Cutting if is_done => {
                self.state = State::Attaching;
                self.open = (split.from..split.to).collect();
            }
            State::Resuming if is_done => {
                let doublings = split.given_up.saturating_sub(1).min(16);
                self.not_before = now + PAUSE_MAX.min(PAUSE_MIN * (1 << doublings));
                self.state = State::Preparing;
                self.open = (0..split.from).collect();
                return self.stalled_since.take().map(|since| now - since);
            }
            State::Cancelling if !is_done => {}
            State::Attaching | State::Cancelling => {
                self.state = State::Committing(SplitCommand::Finish(split.attempt));
                return self.stalled_since.take().map(|since| now - since);
            }
            State::Prepared | State::Committing(_) | State::Cutting | State::Resuming => {}
        }
        None
    }

    /// Begins the work for another attempt or stage.
    fn enter(&mut self, split: &Split, now: Instant) {
        self.state = match (split.stage, self.seen) {
            // A former coordinator may have left the shards anywhere in this attempt.
            (Stage::Trying, None) => State::Committing(SplitCommand::GiveUp(split.attempt)),
            (Stage::Trying, Some((attempt, _))) if attempt != split.attempt => State::Resuming,
            (Stage::Copying | Stage::Trying, _) => State::Preparing,
            (Stage::Decided, _) => State::Cutting,
            (Stage::Cancelling | Stage::Ended, _) => State::Cancelling,
        };
        // The reason for giving up stays, and is noted during the pause.
        if !matches!(self.state, State::Resuming) {
            self.waits_for.clear();
        }
        self.seen = Some((split.attempt, split.stage));
        self.open = (0..split.from).collect();
        self.not_before = now;
        self.note_not_before = now + NOTE_EVERY / 2;
    }

    fn prepared(&mut self, map: &ClusterMap, split: &Split, answers: &[Answer], now: Instant) {
        let stalls = |it: &Progress| matches!(it.phase, Phase::Draining | Phase::Sealed);
        if answers.iter().any(|(_, it)| it.as_ref().is_some_and(stalls)) && split.stage == Stage::Trying {
            return self.give_up(split, "the drain", &failing(answers, |it| !stalls(it)));
        }
        let moving = map.shards_moving().filter(|_| split.stage == Stage::Copying);
        let awaited = [
            ("an answer", failing(answers, |_| true)),
            ("the copies", failing(answers, |it| it.phase == Phase::Ready)),
            ("the backlog", failing(answers, |it| it.backlog <= BACKLOG_SHORT)),
            ("the moving replicas", moving.map(|shard| shard.0).collect()),
        ];
        match awaited.iter().find(|(_, shards)| !shards.is_empty()) {
            Some((what, shards)) => {
                self.waits_for = in_words(what, shards);
                self.not_before = now + LOOK_EVERY;
            }
            None => self.state = State::Prepared,
        }
    }

    fn drained(&mut self, split: &Split, answers: &[Answer], since: Instant, now: Instant) {
        let out = failing(answers, |it| it.phase == Phase::Draining && it.attempt == split.attempt);
        if !out.is_empty() {
            return self.give_up(split, "the drain", &out);
        }
        let busy = failing(answers, |it| it.backlog == 0);
        let marks = answers.iter().filter_map(|(_, it)| it.map(|it| it.effects));
        let quiet: Option<Vec<u64>> = busy.is_empty().then(|| marks.collect());
        if quiet.is_some() && matches!(&self.state, State::Draining { quiet: before, .. } if *before == quiet) {
            self.state = State::Sealing { since };
        } else if now + HURRIED >= since + QUIET_WITHIN {
            self.give_up(split, "the backlog", &busy);
        } else {
            self.state = State::Draining { since, quiet };
            self.not_before = now + HURRIED;
        }
    }

    fn sealed(&mut self, split: &Split, answers: &[Answer], since: Instant, now: Instant) {
        let is_in = |it: &Progress, phase: Phase| it.phase == phase && it.attempt == split.attempt;
        let open = failing(answers, |it| is_in(it, Phase::Sealed));
        let out = failing(answers, |it| is_in(it, Phase::Sealed) || is_in(it, Phase::Draining));
        if open.is_empty() {
            self.state = State::Committing(SplitCommand::Decide(split.attempt));
        } else if !out.is_empty() || now + HURRIED >= since + SEALED_WITHIN {
            self.give_up(split, "the seal", &open);
        } else {
            self.open = open;
            self.not_before = now + HURRIED;
        }
    }

    fn give_up(&mut self, split: &Split, what: &str, shards: &[u16]) {
        self.waits_for = format!("another attempt, since the last failed at {}", in_words(what, shards));
        self.state = State::Committing(SplitCommand::GiveUp(split.attempt));
    }

    /// Whether all shards are done with a step. Those that are not are asked `again`, and named as what is awaited.
    fn all(&mut self, answers: &[Answer], is_done: impl Fn(&Progress) -> bool, what: &str, again: Instant) -> bool {
        self.open = failing(answers, is_done);
        if !self.open.is_empty() {
            self.waits_for = in_words(what, &self.open);
            self.not_before = again;
        }
        self.open.is_empty()
    }
}

/// The shards that were silent, or whose answer is not good.
fn failing(answers: &[Answer], is_good: impl Fn(&Progress) -> bool) -> Vec<u16> {
    let failing = answers.iter().filter(|(_, it)| !it.as_ref().is_some_and(&is_good));
    failing.map(|(shard, _)| *shard).collect()
}

/// For example `the copies of shard 3 and 12 more`.
fn in_words(what: &str, shards: &[u16]) -> String {
    match shards {
        [] => what.to_owned(),
        [shard] => format!("{what} of shard {shard}"),
        [shard, more @ ..] => format!("{what} of shard {shard} and {} more", more.len()),
    }
}
