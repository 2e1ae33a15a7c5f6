//! Backoff of candidates: when a replica may ask for votes again, and when it gives way to another that asks.
//!
//! In an election votes are saved on one disk after another, and the next one cancels it. So a candidate leaves its own
//! the time that takes, then pauses at random (Raft §5.2) and longer each time; and a replica that would vote for
//! another lets that one go first.

use std::time::Duration;

use tokio::time::Instant;

/// The first pause after others did not want to vote, which has changed nothing. Doubles up to [`PAUSE`].
const REFUSED_PAUSE: Duration = Duration::from_millis(150);

/// The first pause after an election. Doubles up to [`PAUSE_MAX`].
const PAUSE: Duration = Duration::from_millis(600);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What an election may take, in times that a vote takes to be saved: the candidate's and then another's, and each disk
/// may be in the middle of a write when its turn comes.
const SAVES: u32 = 4;

/// The backoff of a replica that has no leader.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// Others are being asked whether they would vote for this replica.
    asks: bool,
    last: Option<Attempt>,
    /// How many attempts others refused, and how many became elections.
    refused: u32,
    elections: u32,
    /// When another was let go first.
    gave_way: Option<Instant>,
    /// Another was let go first without having this replica's vote: once between its own attempts, for who hears no
    /// answers asks for ever.
    gave_way_once: bool,
}

/// An attempt to be elected that this replica has made.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    ended: Instant,
    became_election: bool,
    pause: Duration,
}

impl Backoff {
    /// Whether others may be asked now. `first`: from when on they may at all; `save_time`: how long a vote takes to be
    /// saved here.
    pub(super) fn is_due(&self, first: Instant, now: Instant, save_time: Duration) -> bool {
        let again = self.last.map(|last| match last.became_election {
            true => last.ended + SAVES * save_time + last.pause,
            false => last.ended + last.pause,
        });
        let gave_way = self.gave_way.map(|when| when + PAUSE.max(SAVES * save_time));
        !self.asks
            && [Some(first), again, gave_way]
                .into_iter()
                .flatten()
                .all(|due| now >= due)
    }

    /// Others are asked from now on, until one of the next two.
    pub(super) fn asks(&mut self) {
        self.asks = true;
        self.gave_way = None;
        self.gave_way_once = false;
    }

    /// There will be no election. `part`: at random, from 0 to 1.
    pub(super) fn refused(&mut self, now: Instant, part: f64) {
        self.refused += 1;
        let pause = pause(REFUSED_PAUSE, self.refused, PAUSE, part);
        self.ended(now, false, pause);
    }

    /// An election begins.
    pub(super) fn stands(&mut self, now: Instant, part: f64) {
        self.elections += 1;
        let pause = pause(PAUSE, self.elections, PAUSE_MAX, part);
        self.ended(now, true, pause);
    }

    fn ended(&mut self, ended: Instant, became_election: bool, pause: Duration) {
        self.asks = false;
        self.last = Some(Attempt {
            ended,
            became_election,
            pause,
        });
    }

    /// Whether another was let go first since this replica began to ask.
    pub(super) fn has_given_way(&self) -> bool {
        self.gave_way.is_some()
    }

    /// Another asks whether it would have this replica's vote: no, if this one is being elected, or asks itself and
    /// `goes_first`.
    pub(super) fn gives_way(&mut self, goes_first: bool, now: Instant, save_time: Duration) -> bool {
        let last = self.last.filter(|last| last.became_election);
        let stands = last.is_some_and(|last| now < last.ended + PAUSE.max(SAVES * save_time));
        if stands || (self.asks && goes_first) {
            return false;
        }
        if !std::mem::replace(&mut self.gave_way_once, true) {
            self.gave_way = Some(now);
        }
        true
    }

    /// Another has this replica's vote.
    pub(super) fn voted(&mut self, now: Instant) {
        self.gave_way = Some(now);
    }
}

/// The pause after that many attempts: a part, between half and the whole, of what doubles with each.
fn pause(first: Duration, attempts: u32, max: Duration, part: f64) -> Duration {
    let doublings = attempts.saturating_sub(1).min(16);
    first.saturating_mul(1 << doublings).min(max).mul_f64(0.5 + part / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: Duration = Duration::from_millis(1);
    const SLOW: Duration = Duration::from_millis(500);

    /// How long after its last attempt a replica asks again.
    fn pause_of(backoff: &Backoff, since: Instant, save_time: Duration) -> Duration {
        let millis = (0..).find(|millis| backoff.is_due(since, since + Duration::from_millis(*millis), save_time));
        Duration::from_millis(millis.unwrap())
    }

    #[test]
    fn an_election_is_left_the_time_that_the_disk_takes() {
        let now = Instant::now();
        let mut backoff = Backoff::default();
        assert!(backoff.is_due(now, now, SLOW));
        backoff.asks();
        assert!(!backoff.is_due(now, now + PAUSE_MAX, SLOW));
        backoff.stands(now, 0.0);
        assert_eq!(pause_of(&backoff, now, FAST), PAUSE / 2 + SAVES * FAST);
        assert_eq!(pause_of(&backoff, now, SLOW), PAUSE / 2 + SAVES * SLOW);
    }

    #[test]
    fn pauses_double_and_have_an_end() {
        let now = Instant::now();
        let mut backoff = Backoff::default();
        let elections: Vec<_> = (0..6)
            .map(|_| {
                backoff.stands(now, 1.0);
                pause_of(&backoff, now, Duration::ZERO).as_millis()
            })
            .collect();
        assert_eq!(elections, [600, 1200, 2400, 4800, 5000, 5000]);
        let refused: Vec<_> = (0..4)
            .map(|_| {
                backoff.refused(now, 1.0);
                pause_of(&backoff, now, SLOW).as_millis()
            })
            .collect();
        assert_eq!(refused, [150, 300, 600, 600]);
    }

    #[test]
    fn of_two_that_ask_at_the_same_time_one_gives_way() {
        let now = Instant::now();
        let (mut a, mut b) = (Backoff::default(), Backoff::default());
        a.asks();
        b.asks();
        assert!(!a.gives_way(true, now, FAST));
        assert!(b.gives_way(false, now, FAST));
        assert!(b.has_given_way() && !a.has_given_way());
    }

    #[test]
    fn who_is_being_elected_gives_way_only_when_that_has_taken_too_long() {
        let now = Instant::now();
        let mut backoff = Backoff::default();
        backoff.asks();
        backoff.stands(now, 0.0);
        assert!(!backoff.gives_way(false, now + SAVES * SLOW - FAST, SLOW));
        assert!(backoff.gives_way(false, now + SAVES * SLOW, SLOW));
    }

    #[test]
    fn who_asks_for_ever_puts_nobody_off_for_ever() {
        let now = Instant::now();
        let mut backoff = Backoff::default();
        for millis in (0..5_000).step_by(100) {
            assert!(backoff.gives_way(false, now + Duration::from_millis(millis), FAST));
        }
        assert_eq!(pause_of(&backoff, now, FAST), PAUSE);
    }
}
