//! Frames: a connection's requests begin in order, run side by side where they cannot overtake each other, and are
//! answered in order (§4.6).

use std::collections::VecDeque;
use std::time::Duration;

use super::turns::Turns;
use crate::session::subscribing::Granted;
use heronry_broker_engine::engine::{Effect, Pipeline};
use heronry_broker_engine::link::mqtt::{Action, Disconnect, FRAMES_MAX};
use heronry_mqtt::Reason;

/// Open requests of one connection, those without a number included. An edge stops reading long before. Beyond: the
/// connection ends.
const WAITING_MAX: usize = 64 * FRAMES_MAX;

/// The unanswered requests of a connection.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// As in [`FrameRef`](crate::session::FrameRef).
    pub(super) connection: u64,
    pub(super) running: VecDeque<(u64, Lane, Running)>,
    pub(super) waiting: VecDeque<Waiting>,
    /// Publishes that have begun and are not sent on, also those without a number.
    pub(super) turns: Turns,
    /// The refusal that ends the connection. No later publish is taken.
    pub(super) refusal: Option<Reason>,
    /// A publish has timed out. Until then, later ones wait for the edge's word that the connection lasts.
    pub(super) checked_until: Option<Duration>,
}

/// A frame that has not begun.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) frame: u64,
    pub(super) repeat: bool,
    pub(super) action: Action,
}

/// A frame that has begun.
#[derive(Debug)]
pub(in crate::session) struct Running {
    /// Calls and commits that it waits for.
    pub(in crate::session) steps: usize,
    pub(in crate::session) reasons: Vec<u8>,
    /// The subscriptions that a SUBSCRIBE has added.
    pub(in crate::session) granted: Vec<Granted>,
    /// The limit behind a refusal, if the edge cannot know it.
    pub(in crate::session) explanation: Option<String>,
}

/// The path that a request takes. A request begins when all running ones are direct or in its own lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Straight to its topic: nothing that begins later gets there first, and no later publish is sent on before it.
    Direct,
    ExactlyOnce,
    Subscribe,
    Unsubscribe,
    /// Waits for everything, and nothing begins while it runs.
    Last,
}

impl Lane {
    pub(super) fn of(action: &Action) -> Self {
        match action {
            Action::Publish(publish) if publish.message.qos < 2 => Self::Direct,
            Action::Publish(_) | Action::Release(_) => Self::ExactlyOnce,
            Action::Subscribe(_) => Self::Subscribe,
            Action::Unsubscribe(_) => Self::Unsubscribe,
            _ => Self::Last,
        }
    }
}

impl Running {
    pub(super) fn new(steps: usize) -> Self {
        Self {
            steps,
            reasons: vec![Reason::SUCCESS.0],
            granted: Vec::new(),
            explanation: None,
        }
    }
}

impl Frames {
    /// The DISCONNECT that waits.
    pub(super) fn disconnect(&self) -> Option<Disconnect> {
        match self.waiting.back()?.action {
            Action::Disconnect(wish) => Some(wish),
            _ => None,
        }
    }

    /// Whether one has not begun that a former leader may have begun. Such frames precede all others.
    pub(super) fn has_waiting_repeat(&self) -> bool {
        self.waiting.front().is_some_and(|first| first.repeat)
    }

    /// Whether all are publishes on their way to their topics.
    pub(super) fn are_direct(&self) -> bool {
        self.waiting.is_empty() && self.running.back().is_none_or(|(_, lane, _)| *lane == Lane::Direct)
    }

    /// A step of a frame has ended. A reason other than success is the answer for that `part`.
    pub(super) fn step(&mut self, frame: u64, part: usize, reason: Reason) {
        let mut running = self.running.iter_mut();
        if let Some((.., running)) = running.find(|(of, _, running)| *of == frame && running.steps > 0) {
            running.steps -= 1;
            if let Some(answer) = running.reasons.get_mut(part).filter(|_| reason != Reason::SUCCESS) {
                *answer = reason.0;
            }
        }
    }

    /// Whether one more would be too many.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() + self.running.len() >= WAITING_MAX
    }

    /// Whether nothing that has begun needs to be remembered.
    pub(super) fn are_over(&self, pipeline: &Pipeline<Effect>) -> bool {
        self.running.is_empty() && self.turns.are_over(pipeline) && self.refusal.is_none()
    }

    pub(super) fn next_to_begin(&mut self) -> Option<Waiting> {
        let lane = Lane::of(&self.waiting.front()?.action);
        // Only frames of its own lane follow one that is not direct, so the last one decides.
        let may_follow = |last: Lane| lane != Lane::Last && (last == Lane::Direct || last == lane);
        let is_free = self.running.back().is_none_or(|(_, last, _)| may_follow(*last));
        self.waiting
            .pop_front_if(|_| is_free && (lane != Lane::Last || self.turns.is_empty()))
    }
}
