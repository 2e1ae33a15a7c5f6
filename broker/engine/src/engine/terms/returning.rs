//! The own round of an edge that was taken for dead and is back (`docs/decisions/0006-over-links.md`).
//!
//! Messages from and to that edge are lost, but the shard has given up its connections and so owes them nothing. It keeps
//! its term and its memory. When all of those connections have ended, it has that edge alone attach, which tells each of
//! its end, and then repeat its logins.

use crate::engine::lifecycle::endings::{Ending, Subject};
use crate::engine::{Hooks, Io, Output, Router, Transaction};
use crate::link::{EdgeId, Lazy, ToEdge, ToShard};

/// How far the round of an edge is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    /// Its connections are being searched for.
    Sweeping,
    /// Their endings are queued.
    Ending,
    /// It has been asked to attach.
    Attaching,
}

impl<H: Hooks> Router<'_, H> {
    /// See `Shard::edge_returned`.
    pub fn edge_returned(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        if !self.engine.is_leading() || self.engine.split.is_draining() {
            return io.out.push(Output::StartOver);
        }
        // Logins that were under way at its death may have been evaluated since.
        self.edge_died(edge, io);
        self.engine.returning.insert(edge, Round::Sweeping);
        self.tick_returning(io);
    }

    /// Goes on with the edges whose connections have all been found.
    pub(crate) fn tick_returning(&mut self, io: &mut Io<'_>) {
        if self.engine.returning.is_empty() || !self.engine.sweeps.is_empty() || self.engine.takeover.is_some() {
            return;
        }
        let mut endings = Vec::new();
        for (edge, round) in &mut self.engine.returning {
            if *round == Round::Sweeping {
                *round = Round::Ending;
                endings.push((Subject::Term, Ending::Returned(*edge)));
            }
        }
        self.end_in_slices(endings, io);
    }

    /// Asks an edge to attach, behind all that is still held for its former connections.
    pub(crate) fn ask_returned(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        if let Some(round @ Round::Ending) = self.engine.returning.get_mut(&edge) {
            *round = Round::Attaching;
            let shards = self.engine.config.map.after_split();
            self.tell_returned(
                edge,
                ToEdge::Lead {
                    shards,
                    lazy: Lazy::NONE,
                },
                io,
            );
        }
    }

    /// Takes a message of an edge in its round. All but its attachment was sent before the link broke.
    #[cold]
    pub(crate) fn returned_says(&mut self, edge: EdgeId, message: ToShard, io: &mut Io<'_>) {
        let ToShard::Attach { sessions, last, .. } = message else {
            return;
        };
        if self.engine.returning.get(&edge) != Some(&Round::Attaching) {
            return;
        }
        for attachment in sessions {
            self.attach_late(edge, attachment, io);
        }
        if last && !self.engine.split.is_draining() {
            self.engine.returning.remove(&edge);
            self.engine.taken_for_dead.remove(edge);
            // The attachment may answer an earlier round, while the request of this one is still held.
            self.tell_returned(edge, ToEdge::Leading, io);
        }
    }

    fn tell_returned(&mut self, edge: EdgeId, message: ToEdge, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        transaction.to_edge(edge, message);
        self.finish(transaction, io);
    }
}
