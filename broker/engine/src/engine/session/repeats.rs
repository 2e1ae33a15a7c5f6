//! Duplicate detection: the origins of a device's recent deliveries, so that a repeat after a failover does not reach
//! it (docs/reference/design.md §4.7).
//!
//! The session's edge drops repeats. Its record moves with the session: to a new leader on attachment, from there into
//! the session's row when the socket is lost, and to the edge at which the session is resumed. For a resumable session
//! the shard [drops them first](super::Session::is_repeat).

use std::collections::VecDeque;
use std::time::Duration;

use super::FRAMES_MAX;
use crate::lazy_box::LazyBox;
use crate::link::{Origin, Serial, SessionId};

/// How long a stanza is remembered at least, and how long after the last report of a slow shard.
pub const REMEMBER: Duration = Duration::from_secs(60);

/// How many stanzas are remembered that do not come in order; beyond it the older half of them is forgotten.
const ODD_MAX: usize = 4096;

/// How many senders and pubsub nodes are remembered; beyond it those of the older period are forgotten.
const SENDERS_MAX: usize = 4096;

/// The origins of stanzas one session was given, in two periods: the current one and the one before.
#[derive(Debug, Default)]
pub struct Repeats {
    now: Period,
    before: Option<Box<Period>>,
    /// When the current period began, in nanoseconds: half the size of a `Duration`.
    began: u64,
}

/// Sorted lists: most devices have one or two senders, and numbers mostly arrive in order.
#[derive(Debug, Default)]
struct Period {
    senders: Vec<(SessionId, Frames)>,
    /// The frames of the device that were answered.
    answers: Vec<u64>,
    /// The stamps of stored stanzas.
    stored: Vec<u64>,
    /// The last notification of each series.
    serials: LazyBox<VecDeque<Serial>>,
}

/// Which frames of one sender have come. Of a stream no more than [`FRAMES_MAX`] are open, and only those may be sent
/// again.
#[derive(Clone, Copy, Debug, Default)]
struct Frames {
    /// The last that has come.
    last: u64,
    /// Bit `n`: the frame `last - n` has come.
    come: u32,
}

const _: () = assert!(FRAMES_MAX <= u32::BITS as u64, "a bit for each open frame");

impl Repeats {
    /// Rebuilds the record from the [`Self::seen`] of its previous holder; `None` if it is empty.
    pub fn of(origins: impl IntoIterator<Item = Origin>, elapsed: Duration) -> Option<Box<Self>> {
        let mut repeats = Self {
            began: elapsed.as_nanos() as u64,
            ..Self::default()
        };
        for origin in origins {
            repeats.now.note(origin);
        }
        (!repeats.now.is_empty()).then(|| Box::new(repeats))
    }

    /// Whether this stanza has come before; remembers it.
    #[inline]
    pub fn is_repeat(&mut self, origin: Origin, elapsed: Duration) -> bool {
        self.is_repeat_amid(origin, elapsed, || false)
    }

    /// As [`Self::is_repeat`]. If the cluster `has_long_waits`, no stanza is forgotten for its age.
    #[inline]
    pub fn is_repeat_amid(&mut self, origin: Origin, elapsed: Duration, has_long_waits: impl FnOnce() -> bool) -> bool {
        self.next_period(elapsed, has_long_waits);
        let repeat = self.contains(origin);
        if !repeat {
            self.now.note(origin);
        }
        repeat
    }

    /// Loads the fields that [`Self::is_repeat`] reads for a notification into the processor's cache.
    pub fn prefetch(&self) {
        std::hint::black_box((self.began, self.now.senders.len(), self.now.stored.last().copied()));
    }

    /// Remembers a stanza.
    pub(crate) fn note(&mut self, origin: Origin, elapsed: Duration) {
        self.next_period(elapsed, || false);
        self.now.note(origin);
    }

    /// Remembers all stanzas for as long as if they had come now.
    pub fn prolong(&mut self, elapsed: Duration) {
        self.began = elapsed.as_nanos() as u64;
    }

    /// Whether the stanza has come.
    pub(crate) fn contains(&self, origin: Origin) -> bool {
        self.now.contains(origin) || self.before.as_ref().is_some_and(|before| before.contains(origin))
    }

    /// As [`Self::contains`], but a frame that is too old to be in the record counts as new. No sender repeats such a
    /// frame, yet an edge or a replica may report it late.
    pub(crate) fn proves(&self, sender: SessionId, frame: u64) -> bool {
        let proves = |period: &Period| {
            let frames = period.sender(sender).map(|at| period.senders[at].1);
            frames.is_ok_and(|frames| frames.bit(frame).is_some_and(|bit| frames.come & bit != 0))
        };
        proves(&self.now) || self.before.as_deref().is_some_and(proves)
    }

    /// Whether a later frame of that sender has come.
    pub(crate) fn has_later(&self, sender: SessionId, frame: u64) -> bool {
        let has_later = |period: &Period| period.sender(sender).is_ok_and(|at| period.senders[at].1.last > frame);
        has_later(&self.now) || self.before.as_deref().is_some_and(has_later)
    }

    /// Removes a stanza from the record.
    pub(crate) fn retract(&mut self, origin: Origin) {
        self.now.retract(origin);
        if let Some(before) = &mut self.before {
            before.retract(origin);
        }
    }

    /// The recorded origins, for the next holder of the session. The older period comes first.
    pub fn seen(&self) -> Vec<Origin> {
        let before = self.before.iter().flat_map(|before| before.origins());
        before.chain(self.now.origins()).collect()
    }

    /// Whether the whole record has expired.
    pub fn is_stale(&self, elapsed: Duration) -> bool {
        elapsed >= self.stale_at()
    }

    /// When the current record expires.
    pub fn stale_at(&self) -> Duration {
        Duration::from_nanos(self.began) + REMEMBER * 2
    }

    fn next_period(&mut self, elapsed: Duration, has_long_waits: impl FnOnce() -> bool) {
        let full = self.now.answers.len() + self.now.stored.len() >= ODD_MAX
            || self.now.senders.len() + self.now.serials.len() >= SENDERS_MAX;
        if full || elapsed.saturating_sub(Duration::from_nanos(self.began)) > REMEMBER {
            if full || !has_long_waits() {
                self.before = (!self.now.is_empty()).then(|| Box::new(std::mem::take(&mut self.now)));
            }
            self.prolong(elapsed);
        }
    }
}

impl Period {
    fn is_empty(&self) -> bool {
        self.senders.is_empty() && self.answers.is_empty() && self.stored.is_empty() && self.serials.is_empty()
    }

    fn sender(&self, session: SessionId) -> Result<usize, usize> {
        self.senders.binary_search_by_key(&session, |(sender, _)| *sender)
    }

    fn series(&self, serial: Serial) -> Result<usize, usize> {
        self.serials.binary_search_by_key(&serial.series, |last| last.series)
    }

    fn note(&mut self, origin: Origin) {
        match origin {
            Origin::None => {}
            Origin::Frame { session, frame } => {
                let position = self.sender(session).unwrap_or_else(|position| {
                    if self.senders.is_empty() {
                        self.senders.reserve_exact(1);
                    }
                    self.senders.insert(position, (session, Frames::default()));
                    position
                });
                self.senders[position].1.note(frame);
            }
            Origin::Answer { frame } => insert_sorted(&mut self.answers, frame),
            Origin::Stored { stamp } => insert_sorted(&mut self.stored, stamp),
            Origin::Notification(serial) => match self.series(serial) {
                Ok(at) => self.serials.make_mut()[at].stamp = self.serials[at].stamp.max(serial.stamp),
                Err(at) => self.serials.make_mut().insert(at, serial),
            },
        }
    }

    fn contains(&self, origin: Origin) -> bool {
        match origin {
            Origin::None => false,
            Origin::Frame { session, frame } => self.sender(session).is_ok_and(|at| self.senders[at].1.contains(frame)),
            Origin::Answer { frame } => search(&self.answers, frame).is_ok(),
            Origin::Stored { stamp } => search(&self.stored, stamp).is_ok(),
            Origin::Notification(serial) => self
                .series(serial)
                .is_ok_and(|at| serial.stamp <= self.serials[at].stamp),
        }
    }

    fn retract(&mut self, origin: Origin) {
        match origin {
            Origin::None => {}
            Origin::Frame { session, frame } => {
                if let Ok(position) = self.sender(session) {
                    self.senders[position].1.retract(frame);
                }
            }
            Origin::Answer { frame } => self.answers.retain(|other| *other != frame),
            Origin::Stored { stamp } => self.stored.retain(|other| *other != stamp),
            Origin::Notification(serial) => {
                if let Ok(at) = self.series(serial) {
                    self.serials.make_mut()[at].stamp = self.serials[at].stamp.min(serial.stamp.saturating_sub(1));
                }
            }
        }
    }

    /// The origins of this period. A caller with limited room takes the last ones, so answers, stored stanzas and
    /// notifications alternate, with the newest last.
    fn origins(&self) -> impl Iterator<Item = Origin> {
        let frames =
            |&(session, frames): &(SessionId, Frames)| frames.each().map(move |frame| Origin::Frame { session, frame });
        let mut serials = Vec::from_iter(self.serials.iter().copied());
        serials.sort_unstable_by_key(|serial| serial.stamp);
        let ages = (0..self.answers.len().max(self.stored.len()).max(serials.len())).rev();
        let others = ages.flat_map(move |age| {
            let answer = self.answers.iter().nth_back(age).map(|&frame| Origin::Answer { frame });
            let stored = self.stored.iter().nth_back(age).map(|&stamp| Origin::Stored { stamp });
            let notification = serials.iter().nth_back(age).copied().map(Origin::Notification);
            answer.into_iter().chain(stored).chain(notification)
        });
        self.senders.iter().flat_map(frames).chain(others)
    }
}

/// A binary search that looks at the end first.
fn search(sorted: &[u64], number: u64) -> Result<usize, usize> {
    match sorted.last() {
        Some(last) if *last >= number => sorted.binary_search(&number),
        _ => Err(sorted.len()),
    }
}

fn insert_sorted(sorted: &mut Vec<u64>, number: u64) {
    if let Err(position) = search(sorted, number) {
        sorted.insert(position, number);
    }
}

impl Frames {
    fn note(&mut self, frame: u64) {
        if let Some(further) = frame.checked_sub(self.last).filter(|further| *further > 0) {
            let moved = u32::try_from(further).ok().and_then(|by| self.come.checked_shl(by));
            (self.last, self.come) = (frame, moved.unwrap_or(0) | 1);
        } else if let Some(bit) = self.bit(frame) {
            self.come |= bit;
        }
    }

    fn contains(&self, frame: u64) -> bool {
        // A frame that is older than the stream's window is never sent again.
        frame <= self.last && self.bit(frame).is_none_or(|bit| self.come & bit != 0)
    }

    fn retract(&mut self, frame: u64) {
        if let Some(bit) = self.bit(frame) {
            self.come &= !bit;
        }
    }

    fn each(self) -> impl Iterator<Item = u64> {
        let back = (0..FRAMES_MAX).rev().filter(move |back| self.come & (1 << back) != 0);
        back.map(move |back| self.last - back)
    }

    fn bit(&self, frame: u64) -> Option<u32> {
        let back = self.last.checked_sub(frame)?;
        (back < FRAMES_MAX).then(|| 1 << back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROMEO: SessionId = SessionId {
        term: 1,
        counter: 1,
        shard: 0,
    };
    const NURSE: SessionId = SessionId {
        term: 1,
        counter: 2,
        shard: 0,
    };

    fn frame(session: SessionId, frame: u64) -> Origin {
        Origin::Frame { session, frame }
    }

    #[test]
    fn a_frame_comes_once() {
        let mut repeats = Repeats::default();
        let at = Duration::ZERO;
        assert!(!repeats.is_repeat(frame(ROMEO, 4), at));
        assert!(!repeats.is_repeat(frame(NURSE, 4), at));
        assert!(repeats.is_repeat(frame(ROMEO, 4), at));
        // It went elsewhere first.
        assert!(!repeats.is_repeat(frame(ROMEO, 3), at));
        assert!(repeats.is_repeat(frame(ROMEO, 3), at));
        assert!(!repeats.is_repeat(frame(ROMEO, 5), at));
        assert!(!repeats.is_repeat(frame(ROMEO, 500), at));
        assert!(repeats.is_repeat(frame(ROMEO, 500), at));
        assert!(!repeats.is_repeat(frame(ROMEO, 499), at));
        assert!(repeats.is_repeat(frame(ROMEO, 5), at), "nobody sends it any more");
        let proven = [6, 498, 499, 500, 501].map(|frame| repeats.proves(ROMEO, frame));
        assert_eq!(proven, [false, false, true, true, false]);
    }

    #[test]
    fn a_notification_is_a_repeat_unless_it_is_the_latest_of_its_series() {
        let of = |series, stamp| Origin::Notification(Serial { series, stamp });
        let (mut repeats, at) = (Repeats::default(), Duration::ZERO);
        let came = [of(1, 20), of(2, 10), of(1, 20), of(1, 10), of(1, 30)].map(|next| repeats.is_repeat(next, at));
        assert_eq!(came, [false, false, true, true, false]);
        assert_eq!(repeats.seen(), [of(2, 10), of(1, 30)]);
        repeats.retract(of(1, 30));
        assert!(repeats.contains(of(1, 20)) && !repeats.contains(of(1, 30)));
    }

    #[test]
    fn answers_come_once_in_any_order() {
        let mut repeats = Repeats::default();
        let at = Duration::ZERO;
        assert!(!repeats.is_repeat(Origin::Answer { frame: 9 }, at));
        assert!(!repeats.is_repeat(Origin::Answer { frame: 4 }, at));
        assert!(repeats.is_repeat(Origin::Answer { frame: 9 }, at));
        assert!(!repeats.is_repeat(Origin::Stored { stamp: 9 }, at));
        assert!(!repeats.is_repeat(Origin::None, at));
        assert!(!repeats.is_repeat(Origin::None, at));
    }

    #[test]
    fn what_is_told_is_remembered_elsewhere_but_for_what_has_not_come() {
        let mut repeats = Repeats::default();
        let at = Duration::ZERO;
        for origin in [
            frame(ROMEO, 4),
            frame(NURSE, 9),
            Origin::Stored { stamp: 7 },
            Origin::None,
        ] {
            assert!(!repeats.is_repeat(origin, at));
        }
        let mut next = *Repeats::of(repeats.seen(), at).expect("something is remembered");
        next.retract(frame(NURSE, 9));
        next.retract(frame(ROMEO, 5));
        next.retract(Origin::Stored { stamp: 7 });
        assert!(next.contains(frame(ROMEO, 4)));
        assert!(!next.contains(frame(ROMEO, 5)));
        assert!(!next.contains(frame(NURSE, 9)), "it is still under way");
        assert!(!next.contains(frame(NURSE, 8)), "it was for somebody else");
        assert!(!next.contains(Origin::Stored { stamp: 7 }));
        assert!(Repeats::of([Origin::None], at).is_none());
    }

    #[test]
    fn a_minute_is_remembered_and_two_are_not() {
        let mut repeats = Repeats::default();
        assert!(!repeats.is_repeat(frame(ROMEO, 1), Duration::ZERO));
        assert!(repeats.is_repeat(frame(ROMEO, 1), Duration::from_secs(60)));
        assert!(repeats.is_repeat(frame(ROMEO, 1), Duration::from_secs(61)));
        assert!(!repeats.is_repeat(frame(ROMEO, 1), Duration::from_secs(183)));
        assert!(repeats.is_stale(Duration::from_secs(400)));
    }
}
