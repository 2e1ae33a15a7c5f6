//! Saving: the row of a connected session gets all that its edge would attach.
//!
//! While no follower offers to be the holder, the rows take its place: a commit confirms the changes. A
//! [split](crate::engine::split) saves the sessions that it gives to new shards.

use std::collections::BTreeSet;

use super::{State, Task};
use crate::engine::session::{DeliveryRow, SessionRow, session_key};
use crate::engine::{Effect, Engine, Io, SessionIndex, Transaction};
use crate::link::copies::{Change, Changed};

impl super::Copies {
    /// Whether the rows are the holder.
    pub(super) fn is_in_rows(&self) -> bool {
        self.state == State::Copying && self.row.is_in_rows
    }
}

impl Engine {
    /// Saves a session, and returns the size of its row. No transaction may be open.
    pub(in crate::engine) fn save_session(&mut self, index: SessionIndex, io: &mut Io<'_>) -> usize {
        let Some(session) = self.sessions.get(index) else {
            return 0;
        };
        let (account, unreleased) = (session.full.bare(), session.outbound.unreleased());
        let row = SessionRow {
            tenure: self.copies.of(session).map_or(0, |_| self.copies.tenure),
            split: self.split.target(),
            unreleased: Vec::from_iter(unreleased.map(|it| DeliveryRow::new(&it.delivery, &session.full))),
            ..session.row()
        };
        let mut transaction = Transaction::of(&account);
        transaction.put(session_key(&account, session.id), &row);
        self.finish(transaction, io);
        prost::Message::encoded_len(&row)
    }

    /// Saves the sessions that the changes with this number concern.
    pub(super) fn save_changes(&mut self, number: u64, changes: Vec<Change>, io: &mut Io<'_>) {
        let mut conns = BTreeSet::new();
        for Change { edge, conn, what } in changes {
            match what {
                Changed::Fanout(fanout) => conns.extend(fanout.recipients.iter().map(|it| (edge, it.conn))),
                _ => _ = conns.insert((edge, conn)),
            }
        }
        for (edge, conn) in conns {
            if let Some(index) = self.exposed_at(edge, conn).filter(|_| self.is_leading()) {
                self.save_session(index, io);
            }
        }
        let mut transaction = Transaction::of_shard();
        transaction.cause(Effect::Copies(Task::Saved(self.copies.tenure, number)));
        self.finish(transaction, io);
    }
}
