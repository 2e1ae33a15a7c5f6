//! Probes: what the test kit needs of the engine's private fields.

use std::cell::RefCell;

use hashbrown::HashSet;

use super::{Engine, Io, SessionIndex};
use crate::link::UnderWay;

/// Sessions that have been looked up, and accounts for which none was found.
#[derive(Debug, Default)]
pub(super) struct Touched(RefCell<HashSet<SessionIndex>>, RefCell<HashSet<String>>);

impl Touched {
    // Out of line: the instructions of a message are counted with the test kit compiled in.
    #[cold]
    #[inline(never)]
    pub(super) fn note(&self, index: SessionIndex) {
        self.0.borrow_mut().insert(index);
    }

    #[cold]
    #[inline(never)]
    pub(super) fn note_missed(&self, account: &str) {
        self.1.borrow_mut().insert(account.to_owned());
    }
}

impl Engine {
    /// Begins to count the sessions that are looked up.
    pub fn count_touched(&mut self) {
        self.sessions.touched = Some(Box::default());
    }

    /// Checks that this step has not taken an account for one without sessions, which is about to get them.
    pub(super) fn check_not_missed(&self, account: &str) {
        let is_missed = (self.sessions.touched.as_ref()).is_some_and(|it| it.1.borrow().contains(account));
        assert!(!is_missed, "the sessions of {account} were looked up while it slept");
    }

    /// The same for all accounts that still sleep, at the end of a step.
    pub fn check_look_ups(&self, io: &Io<'_>) {
        let touched = self.sessions.touched.as_ref().filter(|_| self.takeover.is_some());
        for account in touched.map(|it| it.1.borrow().clone()).unwrap_or_default() {
            if self.has_sleeping_sessions(&account, io) {
                self.check_not_missed(&account);
            }
        }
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
