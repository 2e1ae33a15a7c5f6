//! Probes: what the test kit needs of the engine's private fields.

use std::cell::RefCell;

use hashbrown::HashSet;

use super::{Engine, SessionIndex};
use crate::link::UnderWay;

/// Sessions that have been looked up.
#[derive(Debug, Default)]
pub(super) struct Touched(RefCell<HashSet<SessionIndex>>);

impl Touched {
    // Out of line: the instructions of a message are counted with the test kit compiled in.
    #[cold]
    #[inline(never)]
    pub(super) fn note(&self, index: SessionIndex) {
        self.0.borrow_mut().insert(index);
    }
}

impl Engine {
    /// Begins to count the sessions that are looked up.
    pub fn count_touched(&mut self) {
        self.sessions.touched = Some(Box::default());
    }

    /// Holds the background pass of a takeover back, or lets it go on with the next step.
    pub fn hold_pass(&mut self, is_held: bool) {
        self.is_pass_held = is_held;
    }

    /// Ends that count. The end of a term discards it with the sessions.
    pub fn take_touched(&mut self) -> usize {
        self.sessions
            .touched
            .take()
            .map_or(0, |touched| touched.0.borrow().len())
    }

    /// Keeps deliveries as if they had been under way when the last term ended.
    pub fn add_under_way(&mut self, under_way: UnderWay) {
        self.carried_over.add(under_way);
    }
}
