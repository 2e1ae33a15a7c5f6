//! The sequence of frames between two processes. It outlasts the connections of their link.
//!
//! Both ends count frames, and a sender keeps each until the other end has confirmed it. On a new connection each end says
//! how many it has received and which it has forgotten. Both then know whether the sequence goes on or has a gap.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::metrics;

/// Bytes of the frames that are kept for one process, unless the link's queue is larger. Full: the oldest is forgotten.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// A receiver confirms its frames after so many bytes.
const CONFIRM_BYTES: usize = 128 << 10;

/// What a frame counts for beside its bytes.
const FRAME_OVERHEAD: usize = 1 << 10;

/// After a longer interruption the kept frames are too old to be acted on. Edges give their requests up soon after.
const INTERRUPTION_MAX: Duration = Duration::from_secs(20);

/// Connections over which no further frame arrives, before the next frame counts as one that cannot.
const ATTEMPTS_MAX: u8 = 3;

/// One end of a sequence.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// The bound of the link's queue. Half of it may be sent and not confirmed, so that a slow receiver does not overflow it.
    queue_bytes_max: usize,
    /// The number of the last frame that cannot be sent again.
    forgotten: u64,
    /// The frames after that which this connection has been given, and those that wait.
    sent: VecDeque<Bytes>,
    waiting: VecDeque<Bytes>,
    sent_bytes: usize,
    waiting_bytes: usize,
    /// The number of the last frame of the other end that has come.
    received: u64,
    unconfirmed_bytes: usize,
    phase: Phase,
    /// Since when no frame can be sent.
    interrupted_at: Option<Instant>,
    /// What the other end had received at its last greeting, and how many greetings have repeated that.
    attempts: (u64, u8),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// There is no connection.
    #[default]
    Interrupted,
    /// This end has said that it has forgotten the frames up to this one, and waits for the other's greeting.
    Greeted(u64),
    /// Frames are sent.
    Open,
}

/// What an end says first on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) received: u64,
    pub(super) forgotten: u64,
}

/// What two greetings show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing is lost, and the sequence is open.
    Whole,
    /// Frames are lost. The other end knows that, too.
    Gap,
    /// Frames were lost after this end's greeting. The connection has to be broken.
    Outdated,
}

fn weight(frame: &Bytes) -> usize {
    frame.len() + FRAME_OVERHEAD
}

impl Sequence {
    pub(super) fn new(queue_bytes_max: usize) -> Self {
        Self {
            queue_bytes_max,
            ..Self::default()
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.phase != Phase::Interrupted
    }

    pub(super) fn awaits_greeting(&self) -> bool {
        matches!(self.phase, Phase::Greeted(_))
    }

    /// Whether a further frame would have to wait.
    pub(super) fn is_backed_up(&self) -> bool {
        self.phase != Phase::Open || !self.waiting.is_empty()
    }

    /// The number of the last frame.
    pub(super) fn last(&self) -> u64 {
        self.forgotten + (self.sent.len() + self.waiting.len()) as u64
    }

    /// Adds a frame. Returns `false` if the connection has to be broken, because a frame is lost that it should carry.
    pub(super) fn push(&mut self, frame: Bytes) -> bool {
        self.waiting_bytes += weight(&frame);
        self.waiting.push_back(frame);
        let mut is_whole = true;
        while self.sent_bytes + self.waiting_bytes > KEPT_BYTES_MAX.max(self.queue_bytes_max) {
            is_whole &= self.phase != Phase::Open || !self.sent.is_empty();
            self.forget_through(self.forgotten + 1);
        }
        if !is_whole {
            self.interrupt();
        }
        is_whole
    }

    /// The next frame for the connection, if it may be sent now. It is forgotten at once unless it is to be `kept`.
    pub(super) fn next_to_send(&mut self, is_kept: bool) -> Option<Bytes> {
        if self.phase != Phase::Open || self.sent_bytes >= CONFIRM_BYTES.max(self.queue_bytes_max / 2) {
            return None;
        }
        let frame = self.waiting.pop_front()?;
        self.waiting_bytes -= weight(&frame);
        if is_kept {
            self.sent_bytes += weight(&frame);
            self.sent.push_back(frame.clone());
        } else {
            self.forgotten += 1;
        }
        Some(frame)
    }

    /// Forgets the frames up to this number, as when the other end has confirmed them.
    pub(super) fn forget_through(&mut self, number: u64) {
        while self.forgotten < number {
            if let Some(frame) = self.sent.pop_front() {
                self.sent_bytes -= weight(&frame);
            } else if let Some(frame) = self.waiting.pop_front() {
                self.waiting_bytes -= weight(&frame);
            } else {
                return;
            }
            self.forgotten += 1;
        }
    }

    /// Forgets all frames and leaves out a number. Every greeting shows a gap until a later frame has arrived.
    pub(super) fn give_up(&mut self) {
        self.forgotten = self.last() + 1;
        (self.sent, self.waiting, self.sent_bytes, self.waiting_bytes) = Default::default();
    }

    /// As [`Self::give_up`], for frames that follow at once.
    pub(super) fn start_over(&mut self) {
        self.give_up();
        (self.interrupted_at, self.attempts.1) = (None, 0);
    }

    /// Counts a frame of so many bytes; the first after a gap has its `number`. Returns what is to be confirmed now.
    pub(super) fn receive(&mut self, number: Option<u64>, bytes: usize) -> Option<u64> {
        self.received = number.unwrap_or(self.received + 1);
        self.unconfirmed_bytes += bytes + FRAME_OVERHEAD;
        if self.unconfirmed_bytes < CONFIRM_BYTES {
            return None;
        }
        self.unconfirmed_bytes = 0;
        Some(self.received)
    }

    /// The connection has ended. What it was given waits for the next one.
    pub(super) fn interrupt(&mut self) {
        self.phase = Phase::Interrupted;
        self.interrupted_at.get_or_insert_with(Instant::now);
        self.sent.append(&mut self.waiting);
        std::mem::swap(&mut self.sent, &mut self.waiting);
        self.waiting_bytes += std::mem::take(&mut self.sent_bytes);
    }

    /// There is a new connection. Returns this end's greeting.
    pub(super) fn greet(&mut self) -> Counts {
        self.interrupt();
        let is_old = self.interrupted_at.is_some_and(|at| at.elapsed() > INTERRUPTION_MAX);
        if is_old || self.attempts.1 >= ATTEMPTS_MAX {
            self.give_up();
        }
        let (received, forgotten) = (self.received, self.forgotten);
        (self.phase, self.unconfirmed_bytes) = (Phase::Greeted(forgotten), 0);
        Counts { received, forgotten }
    }

    /// Takes the other end's greeting, if one is awaited.
    pub(super) fn greeted(&mut self, other: Counts) -> Option<Verdict> {
        let Phase::Greeted(forgotten) = self.phase else {
            return None;
        };
        if other.received < forgotten || self.received < other.forgotten {
            return Some(Verdict::Gap);
        }
        if other.received < self.forgotten {
            self.interrupt();
            return Some(Verdict::Outdated);
        }
        self.forget_through(other.received);
        let is_stuck = other.received == self.attempts.0 && !self.waiting.is_empty();
        self.attempts = (other.received, if is_stuck { self.attempts.1 + 1 } else { 0 });
        metrics::resumed(self.waiting.len());
        self.open();
        Some(Verdict::Whole)
    }

    /// Frames are sent from now on, unless the connection has ended since the greeting.
    pub(super) fn open(&mut self) {
        if self.awaits_greeting() {
            (self.phase, self.interrupted_at) = (Phase::Open, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two ends, the first of which sends frames that hold their numbers.
    struct Pair {
        ends: [Sequence; 2],
        arrived: Vec<u64>,
    }

    impl Pair {
        fn new() -> Self {
            let (ends, arrived) = ([16 << 20; 2].map(Sequence::new), Vec::new());
            let mut pair = Self { ends, arrived };
            assert_eq!(pair.connect(), [Some(Verdict::Whole); 2]);
            pair
        }

        fn connect(&mut self) -> [Option<Verdict>; 2] {
            let [one, other] = self.ends.each_mut().map(Sequence::greet);
            [self.ends[0].greeted(other), self.ends[1].greeted(one)]
        }

        fn push(&mut self, bytes: usize) -> bool {
            let mut frame = (self.ends[0].last() + 1).to_be_bytes().to_vec();
            frame.resize(bytes, 0);
            self.ends[0].push(frame.into())
        }

        fn carry(&mut self) {
            while let Some(frame) = self.ends[0].next_to_send(true) {
                self.arrived.push(u64::from_be_bytes(*frame.first_chunk().unwrap()));
                if let Some(received) = self.ends[1].receive(None, frame.len()) {
                    self.ends[0].forget_through(received);
                }
            }
        }

        /// Sends what may be sent, and returns how many frames that were. None arrives.
        fn lose(&mut self) -> usize {
            std::iter::from_fn(|| self.ends[0].next_to_send(true)).count()
        }
    }

    #[test]
    fn a_slow_receiver_is_sent_a_window_and_gets_everything_over_the_next_connection() {
        let mut pair = Pair::new();
        assert!((0..40).all(|_| pair.push(1 << 20)));
        assert_eq!(pair.lose(), 8);
        assert_eq!(pair.connect(), [Some(Verdict::Whole); 2]);
        pair.carry();
        assert_eq!(pair.arrived, Vec::from_iter(1..=40));
        assert_eq!(pair.ends[0].sent_bytes + pair.ends[0].waiting_bytes, 0);
    }

    #[test]
    fn both_ends_see_the_gap_after_an_overflow() {
        let mut pair = Pair::new();
        assert!(!(0..=KEPT_BYTES_MAX >> 20).all(|_| pair.push(1 << 20)));
        assert_eq!(pair.connect(), [Some(Verdict::Gap); 2]);
    }

    #[test]
    fn as_much_is_kept_as_a_large_queue_would_hold() {
        let mut pair = Pair::new();
        pair.ends[0].queue_bytes_max = 2 * KEPT_BYTES_MAX;
        assert!((0..=KEPT_BYTES_MAX >> 20).all(|_| pair.push(1 << 20)));
    }

    #[test]
    fn a_gap_stays_until_a_later_frame_has_arrived() {
        let mut pair = Pair::new();
        pair.ends[1].give_up();
        assert_eq!([pair.connect(), pair.connect()], [[Some(Verdict::Gap); 2]; 2]);
        assert!(pair.ends[1].push(Bytes::new()));
        let number = pair.ends[1].last();
        pair.ends[0].receive(Some(number), 0);
        assert_eq!(pair.connect(), [Some(Verdict::Whole); 2]);
    }

    #[test]
    fn a_frame_that_never_arrives_is_given_up() {
        let mut pair = Pair::new();
        pair.push(8);
        for _ in 0..ATTEMPTS_MAX {
            pair.lose();
            assert_eq!(pair.connect(), [Some(Verdict::Whole); 2]);
        }
        assert_eq!(pair.connect(), [Some(Verdict::Gap); 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn old_frames_are_not_sent() {
        let mut pair = Pair::new();
        pair.ends[0].interrupt();
        pair.push(8);
        tokio::time::advance(2 * INTERRUPTION_MAX).await;
        assert_eq!(pair.connect(), [Some(Verdict::Gap); 2]);
    }
}
