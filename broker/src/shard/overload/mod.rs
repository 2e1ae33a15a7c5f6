//! Load shedding. A shard whose commits stay late admits only as many writing stanzas as it can commit in time, and answers the others
//! with `resource-constraint` of type `wait` (RFC 6120 §8.3.3.18).
//!
//! One batch at a time is timed. As in CoDel (RFC 8289), only a queue that stands counts: bursts, stalls and the backlog of a failover
//! wait as ever. The limit follows from Little's law.

mod demand;

use std::sync::Arc;
use std::time::Duration;

use super::{BatchNo, Event, Io, Limits, Output, Shard, Transaction};
use crate::link::Forward;
use crate::session::Receipt;
use demand::Demand;
use heronry_xmpp::stanza::{IqType, Kind, MessageType, StanzaError};
use heronry_xmpp::xep::pubsub;

/// Uncommitted batches that are a queue: four times what one stream can have under way. With fewer, late commits are a slow disk.
const QUEUE_MIN: u64 = 128;

/// Uncommitted batches that are always admitted.
const LIMIT_MIN: u64 = 2;

/// A slower commit moves the baseline by this part of the difference.
const BASELINE_RISE: u32 = 32;

/// How long nothing is refused before the limit is lifted, and how far apart late commits may be to count as one queue.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long nothing is refused after any shard has got a new leader.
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
    /// How long a commit takes without a queue: what disks and links need, and no refusal shortens.
    baseline: Duration,
    grace_until: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Normal,
    /// Every probe has been late since `first` was committed.
    Late { since: Duration, first: BatchNo },
    /// While the demand is excessive, no more batches than `limit` are admitted.
    Shedding {
        limit: u64,
        refused_at: Duration,
        demand: Demand,
    },
}

impl Overload {
    /// This shard or another has a new leader.
    pub(super) fn after_failover(now: Duration) -> Self {
        Self {
            grace_until: now + FAILOVER_GRACE,
            ..Self::default()
        }
    }

    /// A batch has been evaluated; with it, `depth` are uncommitted.
    pub(super) fn evaluated(&mut self, batch: BatchNo, depth: u64, now: Duration) {
        self.probe.get_or_insert((batch, now));
        self.depth = self.depth.max(depth);
        if let State::Shedding { demand, .. } = &mut self.state {
            demand.count(now);
        }
    }

    /// Batches up to this one are committed. Each should take no longer than the target, or than twice the baseline if that is more.
    /// With a target of zero none is late.
    pub(super) fn committed(&mut self, batch: BatchNo, limits: &Limits, now: Duration) {
        let (target, grace) = (limits.commit_delay_target, limits.commit_delay_grace);
        let Some((_, began)) = self.probe.take_if(|(probe, _)| *probe <= batch) else {
            return;
        };
        let (took, depth) = (now.saturating_sub(began), std::mem::take(&mut self.depth));
        self.follow_baseline(took, depth);
        let allowed = target.max(self.baseline * 2);
        let is_late = !target.is_zero() && took > allowed && now >= self.grace_until;
        let is_continuous = began < self.probed_at + INTERVAL;
        let in_time = || ((depth as f64 * allowed.div_duration_f64(took)) as u64).max(LIMIT_MIN);
        self.state = match self.state {
            State::Shedding {
                limit,
                refused_at,
                demand,
            } if now < refused_at + INTERVAL => State::Shedding {
                limit: if is_late {
                    in_time().clamp(limit / 2, limit)
                } else if took < allowed / 2 {
                    (limit * 2).min(QUEUE_MIN.max(depth * 2))
                } else {
                    limit.max(depth + depth.div_ceil(8))
                },
                refused_at,
                demand,
            },
            _ if !is_late => State::Normal,
            State::Late { since, first }
                if now.saturating_sub(since) >= grace && depth >= QUEUE_MIN && is_continuous =>
            {
                let capacity = (batch.0 - first.0) as f64 / now.saturating_sub(since).max(took).as_secs_f64();
                State::Shedding {
                    limit: in_time(),
                    refused_at: now,
                    demand: Demand::above(capacity, now),
                }
            }
            late @ State::Late { .. } if is_continuous => late,
            _ if depth >= QUEUE_MIN => State::Late {
                since: now,
                first: batch,
            },
            _ => State::Normal,
        };
        self.probed_at = now;
    }

    /// The baseline falls at once. It rises slowly, and only by commits that had no queue before them.
    fn follow_baseline(&mut self, took: Duration, depth: u64) {
        let had_queue = match self.state {
            State::Shedding { limit, .. } => limit > LIMIT_MIN,
            State::Normal | State::Late { .. } => depth >= QUEUE_MIN,
        };
        if took < self.baseline {
            self.baseline = took;
        } else if !had_queue {
            self.baseline += (took - self.baseline) / BASELINE_RISE;
        }
    }

    /// Whether no batch is to be added to `depth` uncommitted ones.
    fn is_full(&self, depth: u64, now: Duration) -> bool {
        match &self.state {
            State::Shedding {
                limit,
                refused_at,
                demand,
            } => depth >= *limit && now < *refused_at + INTERVAL && demand.is_excessive(),
            State::Normal | State::Late { .. } => false,
        }
    }

    /// A stanza has been refused.
    fn refused(&mut self, now: Duration) {
        if let State::Shedding { refused_at, demand, .. } = &mut self.state {
            *refused_at = now;
            demand.count(now);
        }
    }
}

impl Shard {
    /// Refuses a stanza for an entity of this shard if there is no room for it. Says whether it did.
    pub(super) fn shed(&mut self, receipt: Receipt, forward: &Forward, io: &mut Io<'_>) -> bool {
        if !self.overload.is_full(self.pipeline.uncommitted(), io.elapsed) || !self.may_shed(forward) {
            return false;
        }
        let Some(to) = &forward.stanza.to else { return false };
        self.overload.refused(io.elapsed);
        io.out.push(Output::Count(Event::Refused("overload")));
        let error = forward.stanza.error(&StanzaError::resource_constraint());
        let mut transaction = Transaction::of(&to.to_bare());
        transaction.answer(receipt, error.map(Arc::new).into_iter().collect());
        self.finish(transaction, io);
        true
    }

    /// Messages and publishers' requests may be refused. A repeat may not, for it may have been carried out; nor a routine message, which
    /// costs no more than its refusal; nor an owner's request, which may be what ends the overload.
    fn may_shed(&self, forward: &Forward) -> bool {
        let stanza = &forward.stanza;
        !forward.repeat
            && match stanza.kind {
                Kind::Message(kind) => kind != MessageType::Error && !self.is_routine_to_receive(stanza),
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
    #[derive(Default)]
    struct Model {
        overload: Overload,
        limits: Limits,
        now: Duration,
        committed: u64,
    }

    impl Model {
        /// Offers so many batches in each round, whose commit takes `base` and `each` for every batch. Returns how many the last admitted.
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
        let admitted = model.run(100, 200, MS, 2 * MS);
        assert!((11..=14).contains(&admitted), "{admitted}");
        assert_eq!(model.run(5, 100, MS, Duration::ZERO), 100);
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
        let mut model = Model::default();
        model.run(100, 200, MS, Duration::ZERO);
        assert!(model.run(30, 200, 80 * MS, Duration::ZERO) < 200);
        assert_eq!(model.run(100, 200, 80 * MS, Duration::ZERO), 200);
    }
}
