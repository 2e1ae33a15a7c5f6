//! The pass through all sessions after the leader, the holder or the cluster has changed. It copies the exposed sessions
//! that have had no traffic since, and commits the messages in flight to sessions that get no copy.
//!
//! A slice begins when the one before is committed and confirmed. Former leaders and holders keep their state until the end.

use super::{State, Task};
use crate::engine::{Effect, Engine, Io, SessionIndex, Transaction};
use crate::link::copies::CopyMessage;
use crate::link::{EdgeId, ToReplica};

/// Approximate bytes that one slice sends or writes.
const SLICE_BYTES: usize = 512 << 10;

/// What a row counts towards those, besides its stanza.
const ROW_BYTES: usize = 1 << 10;

/// A pass under way.
#[derive(Debug, Default)]
pub(super) struct Pass {
    /// The number of the session at which it goes on; `None` after the last slice.
    next: Option<u32>,
    /// Whether a slice is not committed and confirmed yet.
    has_open_slice: bool,
    /// The former leaders that wait for [`ToReplica::Safe`].
    former: Vec<EdgeId>,
}

impl Engine {
    /// Begins the pass, or begins it again.
    pub(super) fn begin_pass(&mut self, io: &mut Io<'_>) {
        self.copies.pass.get_or_insert_default().next = Some(0);
        self.recover_later(io);
    }

    /// All sessions are in memory, so the pass may make the copies of former terms obsolete.
    pub(in crate::engine) fn copies_taken_over(&mut self, io: &mut Io<'_>) {
        self.claim_all(io);
        if self.copies.row.tenure != 0 || self.copies.state != State::Idle {
            self.begin_pass(io);
        }
    }

    /// Lets a former leader drop its state, unless that is the only second copy of some sessions until the pass ends.
    pub(in crate::engine) fn tell_safe(&mut self, former: EdgeId, io: &mut Io<'_>) {
        match &mut self.copies.pass {
            Some(pass) => pass.former.push(former),
            None => io.send_to_replica(Some(former), self.term, ToReplica::Safe),
        }
    }

    pub(super) fn slice_copied(&mut self, io: &mut Io<'_>) {
        if let Some(pass) = &mut self.copies.pass {
            pass.has_open_slice = false;
            self.recover_later(io);
        }
    }

    /// Does the next slice: of the effects that have waited for a holder, and then of the pass.
    pub(in crate::engine) fn continue_copies(&mut self, io: &mut Io<'_>) {
        if !self.copies.is_steady() {
            return;
        }
        if !self.copies.waiting.is_empty() {
            self.admit_waiting(io);
            return self.recover_later(io);
        }
        let Some(pass) = self.copies.pass.as_ref().filter(|pass| !pass.has_open_slice) else {
            return;
        };
        let mut number = match pass.next {
            Some(number) => number,
            None if self.takeover.is_some() => return,
            None => return self.end_pass(io),
        };
        let slice = self.paced(self.config.recovery_slice);
        let (end, mut bytes) = (number.saturating_add(slice as u32), 0);
        while number < end && bytes < SLICE_BYTES && self.sessions.is_beyond(number) {
            let id = self
                .sessions
                .numbered_if_awake(number..number + 1)
                .next()
                .map(|it| it.id);
            let index = id.and_then(|id| self.sessions.find(id));
            bytes += index.map_or(0, |index| self.protect(index, io));
            number += 1;
        }
        if let Some(pass) = &mut self.copies.pass {
            (pass.next, pass.has_open_slice) = (self.sessions.is_beyond(number).then_some(number), true);
        }
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::Copies(Task::SliceCommitted));
        self.finish(transaction, io);
    }

    /// Gives a session what it lacks to outlive this node. Returns the bytes that this takes.
    pub(in crate::engine) fn protect(&mut self, index: SessionIndex, io: &mut Io<'_>) -> usize {
        let Some(session) = self.sessions.get(index).filter(|it| it.is_attached()) else {
            return 0;
        };
        let (id, edge, conn, sent) = (session.id, session.edge, session.conn, session.outbound.last());
        let (is_known, is_resumable) = (self.copies.of(session).is_some(), session.is_resumable());
        if !is_known && !self.exposes(edge) {
            return 0;
        }
        if is_resumable && !is_known {
            self.copies.add(id, edge, conn, sent);
            self.tenure_at(edge, io);
        }
        match self.copies.state {
            State::Copying if is_resumable => self.copy_whole(edge, conn, io),
            // The pass begins again with the next tenure.
            State::Seeking | State::Noting if is_resumable => 0,
            _ => {
                let rows = std::iter::from_fn(|| self.keep_delivery(index, io));
                rows.map(|bytes| ROW_BYTES + bytes).sum()
            }
        }
    }

    fn end_pass(&mut self, io: &mut Io<'_>) {
        for former in self.copies.pass.take().unwrap_or_default().former {
            self.tell_safe(former, io);
        }
        self.copies.row.forget_before();
        let tenure = self.copies.row.tenure;
        if tenure != 0 {
            for dropped in self.held_copies.keep_current(self.term, tenure, io) {
                self.salvage(dropped, io);
            }
            self.tell_followers(None, tenure, CopyMessage::Current, io);
        }
    }
}
