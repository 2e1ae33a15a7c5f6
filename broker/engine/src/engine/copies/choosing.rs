//! The choice of the holder: the first follower in another failure domain that offers itself.
//!
//! Every change of the holder begins a tenure, and commits its row before an exposed session sees anything more. A former
//! holder's copy of a session is thereby void once the new holder has one, also if it never hears of that.

use std::time::Duration;

use super::{Feed, State, Task};
use crate::engine::{Effect, Engine, Io};
use crate::link::EdgeId;
use crate::link::copies::CopyMessage;

/// How long a holder may confirm nothing before the leader looks for another. It stays if it confirms before one offers.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);

/// That time doubles so often for holders that are late in a row. Each new holder has to be sent all copies.
const DOUBLINGS_MAX: u32 = 3;

/// It is short again when no holder has been late for so long.
const LATENESS_KEPT: Duration = Duration::from_secs(60);

/// How long exposed sessions wait for an offer, and how often a leader without a holder asks again.
const OFFER_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the holder of idle sessions is tested. It may have lost its copies together with its replica.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// A search for a holder.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    tenure: u64,
    asked_at: Duration,
}

impl Engine {
    /// Begins to lead, before any message to a session.
    pub(in crate::engine) fn begin_copies(&mut self, io: &mut Io<'_>) {
        let row = &self.copies.row;
        // The row of a standby is its original's.
        let (is_foreign, tenure) = (row.term() >= self.term, row.tenure);
        let is_own = row.term().term == self.term.term && !is_foreign;
        if is_own && row.holder().is_some_and(|holder| !self.fails_with(holder.node)) {
            // The copies of the last round count until they are replaced.
            (self.copies.state, self.copies.tenure) = (State::Copying, tenure);
            (self.copies.feed.since, self.copies.claims.has_row) = (io.elapsed, true);
        } else if is_foreign && tenure != 0 {
            let tenure = self.stamp(io).0;
            let transaction = self.void_holder(tenure);
            self.finish(transaction, io);
        }
    }

    /// The tenure whose holder will have a copy of a session at that edge before its device sees anything; 0 if there is none.
    pub(in crate::engine) fn tenure_at(&mut self, edge: EdgeId, io: &mut Io<'_>) -> u64 {
        if !self.exposes(edge) {
            return 0;
        }
        if self.copies.state == State::Idle {
            self.replace_holder(io);
        }
        self.copies.tenure
    }

    /// A process has died, which may be the holder.
    pub(in crate::engine) fn holder_may_have_died(&mut self, process: EdgeId, io: &mut Io<'_>) {
        if self.present_holder() == Some(process) {
            self.replace_holder(io);
        }
    }

    fn present_holder(&self) -> Option<EdgeId> {
        let is_named = matches!(self.copies.state, State::Noting | State::Copying);
        self.copies.row.holder().filter(|_| is_named)
    }

    /// Has exposed sessions wait for another holder.
    fn replace_holder(&mut self, io: &mut Io<'_>) {
        let tenure = self.stamp(io).0;
        self.change_tenure(State::Seeking, tenure);
        self.ask_for_holder(tenure, io);
    }

    fn ask_for_holder(&mut self, tenure: u64, io: &mut Io<'_>) {
        let asked_at = io.elapsed;
        self.copies.search = Some(Search { tenure, asked_at });
        self.tell_followers(None, tenure, CopyMessage::Wanted, io);
    }

    /// Forgets what the holder so far was sent. What has waited for it goes through the gate again.
    fn change_tenure(&mut self, state: State, tenure: u64) {
        let copies = &mut self.copies;
        (copies.state, copies.tenure, copies.search) = (state, tenure, None);
        (copies.feed, copies.copied) = (Feed::default(), 0);
        for (_, effect) in copies.held.drain(..).rev() {
            copies.waiting.push_front(effect);
        }
    }

    /// A follower offers to be the holder. An offer of the present one says that changes were lost on their way.
    pub(super) fn offered(&mut self, follower: EdgeId, tenure: u64, io: &mut Io<'_>) {
        if self.copies.search.is_some_and(|search| search.tenure == tenure) && !self.fails_with(follower.node) {
            self.note_holder(tenure, Some(follower), io);
        }
    }

    fn note_holder(&mut self, tenure: u64, holder: Option<EdgeId>, io: &mut Io<'_>) {
        let has_copies = holder.is_some() || self.feature_level >= crate::levels::SAVED_SESSIONS;
        self.change_tenure(State::Noting, if has_copies { tenure } else { 0 });
        let mut transaction = self.write_holder(tenure, holder);
        transaction.cause(Effect::Copies(Task::Noted(tenure)));
        self.finish(transaction, io);
    }

    /// The row of a tenure is committed.
    pub(super) fn holder_noted(&mut self, tenure: u64, io: &mut Io<'_>) {
        let copies = &mut self.copies;
        if copies.state == State::Noting && copies.row.tenure == tenure {
            copies.state = match copies.tenure {
                0 => State::Unprotected,
                _ => State::Copying,
            };
            copies.feed.since = io.elapsed;
            self.begin_pass(io);
            self.admit_waiting(io);
        }
    }

    /// Watches the holder, or the search for one.
    pub(in crate::engine) fn tick_copies(&mut self, io: &mut Io<'_>) {
        if std::mem::take(&mut self.copies.is_outdated) && self.may_copy() {
            if self.present_holder().is_some_and(|holder| self.fails_with(holder.node)) {
                self.replace_holder(io);
            }
            self.begin_pass(io);
        }
        if io.elapsed >= self.copies.lateness.1 + LATENESS_KEPT {
            self.copies.lateness.0 = 0;
        }
        let is_in_rows = self.copies.is_in_rows();
        if is_in_rows && !self.copies.feed.unsent.is_empty() {
            self.send_changes(io);
        }
        let timeout = CONFIRM_TIMEOUT * (1 << self.copies.lateness.0);
        let (feed, has_exposed) = (&self.copies.feed, !self.copies.exposed.is_empty());
        match (self.copies.state, self.copies.search) {
            (_, Some(search)) if io.elapsed < search.asked_at + OFFER_TIMEOUT => {}
            (State::Copying | State::Seeking, Some(_)) if !is_in_rows => {
                tracing::warn!(
                    shard = self.id.0,
                    "no replica in another failure domain keeps copies of sessions"
                );
                let tenure = self.stamp(io).0;
                self.note_holder(tenure, None, io);
                let next = self.stamp(io).0;
                self.ask_for_holder(next, io);
            }
            (State::Copying | State::Unprotected, Some(search)) if has_exposed => {
                self.ask_for_holder(search.tenure, io);
            }
            (State::Copying, None) if feed.sent > feed.confirmed && io.elapsed >= feed.since + timeout => {
                self.copies.lateness = (DOUBLINGS_MAX.min(self.copies.lateness.0 + 1), io.elapsed);
                let tenure = self.stamp(io).0;
                self.ask_for_holder(tenure, io);
            }
            (State::Copying, None)
                if !feed.unsent.is_empty() || (has_exposed && io.elapsed >= feed.since + PROBE_AFTER) =>
            {
                self.send_changes(io);
            }
            _ => {}
        }
    }
}
