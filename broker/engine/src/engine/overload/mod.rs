//! Load shedding. A shard whose commits stay late admits only as many writing stanzas as it can commit in time, and
//! answers the others with `resource-constraint` of type `wait` (RFC 6120 §8.3.3.18).
//!
//! One batch at a time is timed. As in CoDel (RFC 8289), only a standing queue counts: bursts, stalls and the backlog
//! of a failover only wait. The limit follows from Little's law, and is at least `commit_queue_min`.

mod baseline;
mod pace;
mod relief;

use std::time::Duration;

use super::{BatchNo, Engine, Hooks, Io, Limits, RefusalReason, Router, Transaction};
use crate::engine::session::Receipt;
use crate::link::Forward;
use baseline::{Baseline, Wait};
use heronry_xmpp::stanza::{IqType, Kind, MessageType, StanzaError};
use heronry_xmpp::xep::pubsub;
use pace::Pace;
use relief::Offered;

pub use pace::Lull;
pub use relief::Relief;

/// The fewest uncommitted batches that count as a queue: four times what one stream can have in flight. With fewer,
/// late commits mean a slow disk.
const QUEUE_MIN: u64 = 128;

/// While load is shed, a commit may wait in the queue for this part of the target. A publish passes four more queues on
/// its way to a subscriber, which on a busy processor are as long.
const QUEUE_SHARE: u32 = 5;

/// How long nothing is refused before an overload is forgotten, and how far apart late commits may be to count as one
/// queue.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long nothing is refused after any shard has got a new leader, unless load is being shed already.
const FAILOVER_GRACE: Duration = Duration::from_secs(10);

/// How a shard's commits keep up.
#[derive(Debug, Default)]
pub(super) struct Overload {
    /// The batch that is timed, and when it was evaluated.
    probe: Option<(BatchNo, Duration)>,
    /// The most uncommitted batches since then.
    depth: u64,
    /// When the last probe was committed.
    probed_at: Duration,
    baseline: Baseline,
    pub(super) pace: Pace,
    lull: Lull,
    /// Whether a lull has begun, and had not ended at the last tick.
    pub(super) is_in_lull: bool,
    grace_until: Duration,
    /// When a stanza was refused last, or shedding began.
    refused_at: Duration,
    state: State,
    /// Whether stanzas were being refused at the last tick.
    pub(super) is_shedding: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Normal,
    /// Every probe has been late since then.
    Late { since: Duration },
    /// No more batches than `limit` are admitted.
    Shedding {
        limit: u64,
        since: Duration,
        offered: Offered,
    },
    /// Everything is admitted, but a queue gets no grace.
    Trying,
}

impl Overload {
    /// This shard or another has a new leader.
    pub(super) fn after_failover(now: Duration) -> Self {
        Self {
            grace_until: now + FAILOVER_GRACE,
            pace: Pace::slowest(),
            ..Self::default()
        }
    }

    /// Another shard has a new leader. A shard that was overloaded before still is: that is no backlog of the failover.
    pub(super) fn peer_leads(&mut self, now: Duration) {
        self.tick(now);
        if !self.is_shedding {
            *self = Self {
                lull: self.lull,
                ..Self::after_failover(now)
            };
        }
    }

    /// Has sweeps and the pass of a takeover pause for so long.
    pub(super) fn begin_lull(&mut self, now: Duration, length: Duration) {
        self.lull.begin(now, length);
        self.tick_lull(now);
    }

    /// Ends a lull whose time is over.
    pub(super) fn tick_lull(&mut self, now: Duration) {
        self.is_in_lull = !self.lull.left(now).is_zero();
    }

    /// A batch has been evaluated; with it, `depth` are uncommitted.
    pub(super) fn evaluated(&mut self, batch: BatchNo, depth: u64, now: Duration) {
        self.probe.get_or_insert((batch, now));
        self.depth = self.depth.max(depth);
        self.offered(false);
    }

    /// Time has passed.
    pub(super) fn tick(&mut self, now: Duration) {
        if self.probe.is_none() {
            self.pace.recover();
        }
        self.is_shedding =
            matches!(self.state, State::Shedding { .. } | State::Trying) && now < self.refused_at + INTERVAL;
    }

    /// A stanza has been refused.
    fn refused(&mut self, now: Duration) {
        self.refused_at = now;
        self.offered(true);
    }

    fn offered(&mut self, is_refused: bool) {
        if let State::Shedding { offered, .. } = &mut self.state {
            offered.all += 1;
            offered.refused += u64::from(is_refused);
        }
    }

    fn consult(&mut self, relief: &mut Relief, now: Duration) {
        if let State::Shedding { since, offered, .. } = &mut self.state
            && relief.count(*since, std::mem::take(offered), now)
        {
            self.state = State::Trying;
        }
    }

    /// Batches up to this one are committed. One is late if it took longer than the target and than twice the baseline.
    /// With a target of zero none is.
    pub(super) fn committed(&mut self, batch: BatchNo, limits: &Limits, now: Duration) {
        let (target, grace) = (limits.commit_delay_target, limits.commit_delay_grace);
        let Some((_, began)) = self.probe.take_if(|(probe, _)| *probe <= batch) else {
            return;
        };
        let (took, depth) = (now.saturating_sub(began), std::mem::take(&mut self.depth));
        let floor = limits.commit_queue_min.max(1);
        self.pace.follow(took, target);
        self.baseline.follow(took, self.wait_at(depth, floor), now);
        let unqueued = self.baseline.get() * 2;
        let is_late = !target.is_zero() && took > target.max(unqueued) && now >= self.grace_until;
        let is_queued = is_late && depth >= QUEUE_MIN;
        let is_continuous = began < std::mem::replace(&mut self.probed_at, now) + INTERVAL;
        let is_recent = now < self.refused_at + INTERVAL;
        let aim = unqueued + target / QUEUE_SHARE;
        let in_time = ((depth as f64 * aim.div_duration_f64(took)) as u64).max(floor);
        match &mut self.state {
            // The limit rises slowly, for all shards of a processor raise theirs at the same time.
            State::Shedding { limit, .. } if is_recent => {
                *limit = if took > aim {
                    in_time.clamp(*limit / 2, *limit)
                } else {
                    (*limit).max(depth + depth.div_ceil(8))
                };
            }
            State::Trying if is_recent && is_queued => self.begin_shedding(in_time, now),
            State::Trying if is_recent => {}
            State::Late { since } if is_late && is_continuous => {
                if is_queued && now >= *since + grace {
                    self.begin_shedding(in_time, now);
                }
            }
            _ if is_queued => self.state = State::Late { since: now },
            _ => self.state = State::Normal,
        }
    }

    fn begin_shedding(&mut self, limit: u64, now: Duration) {
        self.refused_at = now;
        self.state = State::Shedding {
            limit,
            since: now,
            offered: Offered::default(),
        };
    }

    /// What a commit has waited for while up to `depth` batches were uncommitted.
    fn wait_at(&self, depth: u64, floor: u64) -> Wait {
        match self.state {
            State::Shedding { limit, .. } if limit <= floor => Wait::Processor,
            State::Normal | State::Late { .. } if depth < QUEUE_MIN => Wait::Nothing,
            _ => Wait::Queue,
        }
    }

    /// Whether no batch is to be added to `depth` uncommitted ones.
    fn is_full(&self, depth: u64, now: Duration) -> bool {
        matches!(self.state, State::Shedding { limit, .. } if depth >= limit) && now < self.refused_at + INTERVAL
    }
}

impl Engine {
    /// See `Shard::has_shed`.
    #[inline]
    pub fn has_shed(&self) -> bool {
        matches!(self.overload.state, State::Shedding { offered, .. } if offered.all > 0)
    }

    /// See `Shard::consult`.
    pub fn consult(&mut self, relief: &mut Relief, elapsed: Duration) {
        self.overload.consult(relief, elapsed);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Refuses a stanza for an entity of this shard if there is no room for it. Returns whether it did.
    pub(super) fn shed(&mut self, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) -> bool {
        if !self
            .engine
            .overload
            .is_full(self.engine.pipeline.uncommitted(), io.elapsed)
            || !self.may_shed(forward)
        {
            return false;
        }
        let Some(to) = &forward.stanza.to else { return false };
        self.engine.overload.refused(io.elapsed);
        io.count_refusal(RefusalReason::Overload);
        let error = forward.stanza.error(&StanzaError::resource_constraint());
        let mut transaction = Transaction::of(&to.to_bare());
        transaction.reply(receipt, error);
        self.finish(transaction, io);
        true
    }

    /// Messages and publishers' requests may be refused. A repeat may not, for it may have been carried out; nor a
    /// routine message, which costs no more than its refusal; nor an owner's request, which may be what ends the
    /// overload. A sender with no other open stanza waits, and so do all while a shard is [slow](super::shards::progress): their
    /// edges hold them back.
    fn may_shed(&self, forward: &Forward) -> bool {
        let stanza = &forward.stanza;
        !forward.repeat
            && forward.frame > forward.settled + 1
            && !self.engine.makes_progress(self.engine.id)
            && match stanza.kind {
                Kind::Message(kind) => {
                    kind != MessageType::Error && !self.engine.is_routine_to_receive(self.hooks, stanza)
                }
                Kind::Iq(IqType::Set) => stanza.payload().is_some_and(|payload| payload.ns == pubsub::NS),
                Kind::Iq(_) | Kind::Presence(_) => false,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A shard that commits all it has admitted, round after round.
    struct Model {
        overload: Overload,
        relief: Relief,
        limits: Limits,
        now: Duration,
        committed: u64,
    }

    /// It prefers latency to throughput.
    impl Default for Model {
        fn default() -> Self {
            Self::of(Limits {
                commit_queue_min: 2,
                ..Limits::default()
            })
        }
    }

    impl Model {
        fn of(limits: Limits) -> Self {
            Self {
                overload: Overload::default(),
                relief: Relief::default(),
                limits,
                now: Duration::ZERO,
                committed: 0,
            }
        }

        /// Offers `offered` batches in each round, whose commit takes `base` plus `each` for every batch. Returns how
        /// many the last round admitted.
        fn run(&mut self, rounds: u32, offered: u64, base: Duration, each: Duration) -> u64 {
            let mut depth = 0;
            for _ in 0..rounds {
                depth = 0;
                while depth < offered && !self.overload.is_full(depth, self.now) {
                    depth += 1;
                    self.overload
                        .evaluated(BatchNo(self.committed + depth), depth, self.now);
                }
                (depth..offered).for_each(|_| self.overload.refused(self.now));
                self.overload.consult(&mut self.relief, self.now);
                self.committed += depth;
                self.now += base + each * depth as u32;
                self.overload.committed(BatchNo(self.committed), &self.limits, self.now);
            }
            depth
        }
    }

    #[test]
    fn a_busy_processor_is_given_what_it_commits_within_the_target_and_all_once_it_has_room() {
        let mut model = Model::default();
        model.run(10, 1, MS, Duration::ZERO);
        let admitted = model.run(100, 400, MS, MS / 2);
        assert!((8..=12).contains(&admitted), "{admitted}");
        assert_eq!(model.run(30, 100, MS, Duration::ZERO), 100);
    }

    #[test]
    fn by_default_a_busy_cluster_keeps_most_of_its_throughput_and_refuses_nothing_afterwards() {
        let (entry, each) = (20 * MS, MS / 2);
        let per_second = |batches: u64| batches as f64 / (entry + each * batches as u32).as_secs_f64();
        let mut model = Model::of(Limits::default());
        model.run(10, 1, MS, Duration::ZERO);
        for _ in 0..4 {
            let admitted = model.run(10, 1000, entry, each);
            assert!((256..3 * 256).contains(&admitted), "{admitted}");
            assert!(per_second(admitted) > 0.85 * per_second(300), "{admitted}");
        }
        assert_eq!(model.run(1, 100, entry, each), 100);
    }

    #[test]
    fn refusals_end_when_the_load_falls_although_commits_stay_slower_than_the_aim() {
        let mut model = Model::default();
        model.run(10, 1, MS, Duration::ZERO);
        let limit = model.run(100, 400, MS, MS / 2);
        let offered = limit + 3;
        assert!(model.run(2, offered, MS, MS / 2) < offered);
        model.run(100, offered, MS, MS / 2);
        for _ in 0..500 {
            assert_eq!(model.run(1, offered, MS, MS / 2), offered);
        }
    }

    #[test]
    fn a_limit_lapses_when_nothing_more_is_offered() {
        let mut model = Model::default();
        assert!(model.run(100, 400, MS, MS / 2) < 40);
        model.overload.tick(model.now);
        assert!(model.overload.is_shedding);
        model.now += INTERVAL;
        model.overload.tick(model.now);
        assert!(!model.overload.is_shedding);
        assert_eq!(model.run(2, 400, MS, MS / 2), 400);
    }

    #[test]
    fn the_failover_of_another_shard_gives_grace_only_to_a_shard_that_kept_up() {
        for (offered, is_shed) in [(1, false), (400, true)] {
            let mut model = Model::default();
            model.run(10, 1, MS, Duration::ZERO);
            model.run(100, offered, MS, MS / 2);
            model.overload.peer_leads(model.now);
            assert_eq!(model.run(30, 400, MS, MS / 2) < 400, is_shed);
        }
    }

    #[test]
    fn an_overload_that_returns_gets_no_second_grace() {
        let mut model = Model::default();
        model.run(100, 400, MS, MS / 2);
        model.run(700, 1, MS, Duration::ZERO);
        assert_eq!(model.run(1, 400, MS, MS / 2), 400);
        assert!(model.run(1, 400, MS, MS / 2) < 40);
    }

    /// The shards share a processor: a commit takes as long as the batches of all of them.
    #[test]
    fn shards_that_wait_for_each_other_do_not_raise_each_others_limits() {
        let mut shards: [Model; 16] = Default::default();
        let mut admitted = [200; 16];
        // Spread evenly over 0 to 1.
        let mut lucks = (0..).map(|n| (f64::from(n) * 0.618).fract());
        let mut longest = Duration::ZERO;
        for round in 0..3000 {
            let cycle = 4 * MS + MS / 10 * admitted.iter().sum::<u64>() as u32;
            for (shard, admitted) in shards.iter_mut().zip(&mut admitted) {
                let took = cycle.mul_f64(0.3 + 0.7 * lucks.next().unwrap());
                *admitted = shard.run(1, 200, took, Duration::ZERO);
                shard.now += cycle - took;
            }
            if round >= 100 && shards[0].now < Duration::from_secs(30) {
                longest = longest.max(cycle);
            }
        }
        assert!((MS..25 * MS).contains(&longest), "{longest:?}");
    }

    #[test]
    fn a_burst_waits_for_as_long_as_the_grace_says() {
        for (grace, is_shed) in [(2000 * MS, false), (100 * MS, true)] {
            let mut model = Model::default();
            model.limits.commit_delay_grace = grace;
            assert_eq!(model.run(3, 200, MS, MS) < 200, is_shed, "{grace:?}");
        }
    }

    #[test]
    fn links_that_are_always_slower_than_the_target_are_no_overload() {
        let mut model = Model::default();
        model.run(100, 1, 80 * MS, Duration::ZERO);
        for _ in 0..100 {
            assert_eq!(model.run(1, 1000, 80 * MS, Duration::ZERO), 1000);
        }
    }

    #[test]
    fn a_disk_that_turns_slow_under_load_is_not_shed_for_good() {
        for mut model in [Model::default(), Model::of(Limits::default())] {
            model.run(100, 300, MS, Duration::ZERO);
            assert!(model.run(20, 300, 80 * MS, Duration::ZERO) < 300);
            assert_eq!(model.run(100, 300, 80 * MS, Duration::ZERO), 300);
        }
    }
}
