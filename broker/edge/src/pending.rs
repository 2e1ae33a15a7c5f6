//! Pending requests: what a device with a session has sent and has no answer to yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use heronry_broker_engine::lazy_box::Idle;
use heronry_broker_engine::link::Finding;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::sm;

/// An idle session has none of this.
#[derive(Default)]
pub(super) struct Pending {
    /// The frames after the last accepted one.
    pub(super) frames: VecDeque<UnacceptedFrame>,
    pub(super) frames_bytes: usize,
    /// A stanza that changes the password: keys are made of it, and nothing is read until they are.
    pub(super) changing: Option<Box<Stanza>>,
    /// `<enable/>` has been sent to the shard; nothing is read until it answers.
    pub(super) enabling: Option<sm::Enable>,
    /// The oldest unanswered `<r/>` (XEP-0198): the frame that its answer waits for, and since when.
    pub(super) asked: Option<(u64, Duration)>,
    /// The last frame before the newest `<r/>`, until an answer has counted it.
    pub(super) owes_ack: Option<u64>,
    /// Since when the shard has answered nothing of what it was sent.
    pub(super) waits_since: Option<Duration>,
}

/// A frame the shard has not accepted.
#[derive(Clone)]
pub(super) struct UnacceptedFrame {
    pub(super) stanza: Arc<Stanza>,
    pub(super) finding: Option<Box<Finding>>,
}

impl Pending {
    /// Drops the oldest frames, `count` at most, and returns how many they were.
    pub(super) fn accept(&mut self, count: u64) -> u64 {
        let count = count.min(self.frames.len() as u64);
        for frame in self.frames.drain(..count as usize) {
            self.frames_bytes -= frame.stanza.size();
        }
        if self.frames.is_empty() && self.enabling.is_none() {
            self.waits_since = None;
        }
        count
    }
}

impl Idle for Pending {
    const IDLE: &'static Self = &Self {
        frames: VecDeque::new(),
        frames_bytes: 0,
        changing: None,
        enabling: None,
        asked: None,
        owes_ack: None,
        waits_since: None,
    };

    fn is_idle(&self) -> bool {
        self.frames.is_empty()
            && self.changing.is_none()
            && self.enabling.is_none()
            && self.asked.is_none()
            && self.owes_ack.is_none()
            && self.waits_since.is_none()
    }
}

#[cfg(test)]
mod tests {
    use crate::bound::Bound;
    use heronry_broker_engine::engine::session::{Repeats, Session};

    #[test]
    fn the_records_of_an_idle_session_are_small() {
        assert!(size_of::<Bound>() <= 224, "{}", size_of::<Bound>());
        assert!(size_of::<Session>() <= 232, "{}", size_of::<Session>());
        assert!(size_of::<Repeats>() <= 96, "{}", size_of::<Repeats>());
    }
}
