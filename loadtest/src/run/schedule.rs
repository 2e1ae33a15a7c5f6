//! The schedule of a device: when its messages are due. It follows from the seed alone, whatever the server does, and
//! a device that is behind keeps no queue: its schedule just lags.

use fastrand::Rng;

use super::{
    plan::{GroupPlan, Part, Publishing},
    scenario::Timing,
};

/// The due times of one device, in microseconds since the start of the warm-up.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    random: Rng,
    due: f64,
    active_until: f64,
    /// The messages that were due before.
    turn: u64,
}

impl Schedule {
    /// `place` is from [`place`].
    pub(super) fn new(publish: &Publishing, seed: u64, place: f64) -> Self {
        let mut random = Rng::with_seed(seed);
        let due = match publish.timing {
            Timing::Even => publish.gap_us * place,
            Timing::Poisson => exponential(&mut random, publish.gap_us),
            Timing::Together => 0.0,
        };
        let active_until = match publish.spells_us {
            None => f64::INFINITY,
            Some((active, idle)) if random.f64() < active / (active + idle) => exponential(&mut random, active),
            Some(_) => 0.0,
        };
        let mut schedule = Self {
            random,
            due,
            active_until,
            turn: 0,
        };
        schedule.skip_idle_time(publish);
        schedule
    }

    pub(super) fn due_us(&self) -> u64 {
        self.due as u64
    }

    /// Passes the message that is due, and gives the thing that it is from.
    pub(super) fn advance(&mut self, publish: &Publishing) -> u32 {
        self.due += match publish.timing {
            Timing::Even | Timing::Together => publish.gap_us,
            Timing::Poisson => exponential(&mut self.random, publish.gap_us),
        };
        self.skip_idle_time(publish);
        self.turn += 1;
        ((self.turn - 1) % u64::from(publish.things)) as u32
    }

    fn skip_idle_time(&mut self, publish: &Publishing) {
        if let Some((active, idle)) = publish.spells_us
            && self.due >= self.active_until
        {
            self.due = self.due.max(self.active_until + exponential(&mut self.random, idle));
            self.active_until = self.due + exponential(&mut self.random, active);
        }
    }
}

/// Where a device stands in the ramp and in an interval, from 0 to 1. Each part spreads its own devices over all of
/// that, and is shifted a little, so that groups and parts do not act at the same moments.
pub(super) fn place(seed: u64, group: &GroupPlan, part: Part, index: u32) -> f64 {
    let shift = Rng::with_seed(derive(seed, &group.name, [u32::MAX, part.index])).f64();
    (f64::from(index - group.slice.start) + shift) / group.slice.len() as f64
}

/// A seed for one purpose of one group.
pub(super) fn derive<const N: usize>(seed: u64, group: &str, numbers: [u32; N]) -> u64 {
    let words = group.bytes().map(u32::from).chain(numbers);
    let mix = |seed: u64| Rng::with_seed(seed).u64(..);
    words.fold(mix(seed), |seed, word| mix(seed ^ u64::from(word)))
}

/// The wait for an event that is equally likely at any time.
pub(super) fn exponential(random: &mut Rng, mean: f64) -> f64 {
    -mean * (1.0 - random.f64()).ln()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::plan::tests::plan;

    /// All due times of 100 devices in the first ten seconds, in order.
    fn times(publish: &str, seed: u64, part: Part) -> Vec<u64> {
        let plan = plan(
            &format!("g = {{ count = 100, publish = {{ topic = 't', {publish} }} }}"),
            part,
        );
        let (group, mut times) = (&plan.groups[0], Vec::new());
        let publish = group.publish.as_ref().unwrap();
        for index in group.slice.clone() {
            let mut schedule = Schedule::new(publish, derive(seed, "g", [index]), place(seed, group, part, index));
            while schedule.due_us() < 10_000_000 {
                times.push(schedule.due_us());
                schedule.advance(publish);
            }
        }
        times.sort_unstable();
        times
    }

    #[test]
    fn the_seed_decides_all_times() {
        for publish in ["rate = 50", "timing = 'poisson'", "active = '1s', idle = '1s'"] {
            assert_eq!(times(publish, 1, Part::WHOLE), times(publish, 1, Part::WHOLE));
            assert_ne!(times(publish, 1, Part::WHOLE), times(publish, 2, Part::WHOLE));
        }
    }

    #[test]
    fn even_timing_has_no_bursts_in_the_whole_nor_in_a_part() {
        for (part, gap_us) in [(Part::WHOLE, 2500), (Part { index: 1, count: 4 }, 10_000)] {
            let times = times("rate = 400", 1, part);
            assert_eq!(times.len() as u64, 10_000_000 / gap_us);
            assert!(times.windows(2).all(|pair| (pair[1] - pair[0]).abs_diff(gap_us) <= 1));
        }
    }

    #[test]
    fn poisson_timing_has_the_rate_and_exponential_gaps() {
        let times = times("rate = 1000, timing = 'poisson'", 1, Part::WHOLE);
        let long = times.windows(2).filter(|pair| pair[1] - pair[0] > 1000).count();
        assert!(times.len().abs_diff(10_000) < 400, "{}", times.len());
        assert!(long.abs_diff(3679) < 250, "{long}");
    }

    #[test]
    fn idle_times_take_their_share() {
        let count = times("interval = '10ms', active = '250ms', idle = '750ms'", 1, Part::WHOLE).len();
        assert!(count.abs_diff(25_000) < 3000, "{count}");
    }
}
