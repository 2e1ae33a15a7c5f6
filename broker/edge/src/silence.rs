//! Silence of a stream: whether there is still somebody at the other end when nothing comes.
//!
//! That a machine is gone shows when it does not acknowledge what it is sent, so now and then a stream on which nothing
//! is said carries a space (RFC 6120 §4.6.1). The operating system repeats it as often as there is time: a packet may
//! be lost. That a program hangs, or that a proxy keeps a connection whose device has left, is seen only from what the
//! device itself says: so it is asked.

use std::time::Duration;

use super::EdgeLimits;

/// The unit in which moments are kept: there are three of them for each of a million devices.
const TENTH: Duration = Duration::from_millis(100);

/// When something was said on a stream last, by whom, and what has been done since.
#[derive(Debug)]
pub(super) struct Silence {
    /// The device has said something.
    heard: Moment,
    /// Either side has.
    said: Moment,
    /// The device has been asked.
    asked: Option<Moment>,
}

/// What is to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing yet.
    Wait,
    /// The device's operating system is to be sent something that it has to acknowledge.
    Probe,
    /// The device is to be asked whether it is there.
    Ask,
    /// It has been asked, and is not.
    Gone,
}

/// So many tenths of a second after the clock's beginning.
#[derive(Clone, Copy, Debug)]
struct Moment(u32);

impl Moment {
    fn of(elapsed: Duration) -> Self {
        Self(u32::try_from(elapsed.as_millis() / TENTH.as_millis()).unwrap_or(u32::MAX))
    }

    /// When so much time will have passed since.
    fn and(self, time: Duration) -> Duration {
        TENTH * self.0 + time
    }
}

impl Silence {
    pub(super) fn since(now: Duration) -> Self {
        let now = Moment::of(now);
        Self {
            heard: now,
            said: now,
            asked: None,
        }
    }

    /// Something has come from the device, whatever it is.
    pub(super) fn ends(&mut self, now: Duration) {
        *self = Self::since(now);
    }

    /// Something has been sent to the device: its operating system acknowledges it, or the connection is lost.
    pub(super) fn note_sent(&mut self, now: Duration) {
        self.said = Moment::of(now);
    }

    /// When [`Self::judge`] may say something else than to wait.
    pub(super) fn deadline(&self, limits: &EdgeLimits) -> Option<Duration> {
        if let Some(asked) = self.asked {
            return Some(asked.and(limits.ping_timeout));
        }
        self.ping_at(limits).into_iter().chain(self.probe_at(limits)).min()
    }

    pub(super) fn judge(&mut self, now: Duration, limits: &EdgeLimits) -> Verdict {
        let has_come = |at: Option<Duration>| at.is_some_and(|at| now >= at);
        if let Some(asked) = self.asked {
            return if now >= asked.and(limits.ping_timeout) {
                Verdict::Gone
            } else {
                Verdict::Wait
            };
        }
        if has_come(self.ping_at(limits)) {
            self.asked = Some(Moment::of(now));
            return Verdict::Ask;
        }
        if has_come(self.probe_at(limits)) {
            self.note_sent(now);
            return Verdict::Probe;
        }
        Verdict::Wait
    }

    fn ping_at(&self, limits: &EdgeLimits) -> Option<Duration> {
        (!limits.ping_after.is_zero()).then(|| self.heard.and(limits.ping_after))
    }

    fn probe_at(&self, limits: &EdgeLimits) -> Option<Duration> {
        (!limits.probe_after.is_zero()).then(|| self.said.and(limits.probe_after))
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Ask, Gone, Probe, Wait};
    use super::*;

    #[test]
    fn a_silent_device_is_asked_once_and_has_time_to_answer() {
        let limits = EdgeLimits {
            ping_after: Duration::from_secs(100),
            ping_timeout: Duration::from_secs(10),
            probe_after: Duration::ZERO,
            ..EdgeLimits::default()
        };
        let second = Duration::from_secs;
        let mut silence = Silence::since(Duration::ZERO);
        assert_eq!(silence.deadline(&limits), Some(second(100)));
        // It is looked at late, and has its time all the same.
        for (now, expected) in [(99, Wait), (150, Ask), (159, Wait)] {
            assert_eq!(silence.judge(second(now), &limits), expected, "at {now}");
        }
        assert_eq!(silence.deadline(&limits), Some(second(160)));
        silence.ends(second(159));
        assert_eq!(silence.deadline(&limits), Some(second(259)));
        for (now, expected) in [(160, Wait), (259, Ask), (268, Wait), (269, Gone)] {
            assert_eq!(silence.judge(second(now), &limits), expected, "at {now}");
        }
    }

    #[test]
    fn a_stream_on_which_nothing_is_said_is_probed_again_and_again() {
        let limits = EdgeLimits {
            ping_after: Duration::from_secs(100),
            probe_after: Duration::from_secs(40),
            ..EdgeLimits::default()
        };
        let second = Duration::from_secs;
        let mut silence = Silence::since(Duration::ZERO);
        // What is written in between is as good.
        for (now, expected) in [(39, Wait), (40, Probe), (41, Wait)] {
            assert_eq!(silence.judge(second(now), &limits), expected, "at {now}");
        }
        silence.note_sent(second(50));
        assert_eq!(silence.deadline(&limits), Some(second(90)));
        for (now, expected) in [(89, Wait), (90, Probe), (99, Wait), (100, Ask), (135, Wait)] {
            assert_eq!(silence.judge(second(now), &limits), expected, "at {now}");
        }
    }
}
