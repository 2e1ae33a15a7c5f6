//! Claims: a new leader voids the copies and the state of former terms edge by edge.
//!
//! What other replicas know of a session is outdated as soon as its device sees anything of this term. So the leader
//! *claims* an edge in the [row](super::row) before it takes up a session that the edge has attached. A dead edge is never
//! claimed, and what is known of its sessions stays valid until the takeover ends.

use super::{HolderRow, State};
use crate::engine::{BatchNo, Engine, Io, Transaction};
use crate::link::EdgeId;

/// The claims of one round.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The edges that the rows of this round name.
    edges: Vec<EdgeId>,
    /// Exposed edges, which are shown nothing before a row names the holder. That row claims them.
    with_holder: Vec<EdgeId>,
    /// Whether the row is this round's, or goes on from the last round.
    pub(super) has_row: bool,
    /// Whether the row has been written only for claims.
    is_only_claim: bool,
    /// The batch of the last claim.
    batch: BatchNo,
}

impl Engine {
    /// Claims an edge, unless that is done or needless.
    pub(in crate::engine) fn claim_edge(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        let (claims, state) = (&self.copies.claims, self.copies.state);
        let is_claimed = claims.edges.contains(&edge) || claims.with_holder.contains(&edge);
        if is_claimed || !(self.may_copy() || self.copies.row.tenure != 0) {
            return;
        }
        if matches!(state, State::Idle | State::Seeking) && self.exposes(edge) {
            return self.copies.claims.with_holder.push(edge);
        }
        self.copies.claims.edges.push(edge);
        let transaction = if !self.copies.claims.has_row {
            // Resumptions have noted the tenure that is sought, and count until a row has it.
            let tenure = match state {
                State::Seeking => self.copies.tenure - 1,
                _ => self.stamp(io).0,
            };
            self.next_row(tenure, None);
            self.copies.claims.is_only_claim = true;
            self.put_row()
        } else if self.copies.row.claim(edge) {
            self.put_row()
        } else {
            return;
        };
        self.copies.claims.batch = self.pipeline.upcoming();
        self.finish(transaction, io);
    }

    /// Whether sessions of the claimed edges may be shown anything.
    pub(in crate::engine) fn are_claims_committed(&self) -> bool {
        self.pipeline.is_committed(self.copies.claims.batch)
    }

    /// Claims all edges, at the end of the takeover. A search for a holder ends with a row that does.
    pub(super) fn claim_all(&mut self, io: &mut Io<'_>) {
        let has_sessions = self.may_copy() && self.sessions.len() > 0;
        let transaction = match (self.copies.state, self.copies.claims.has_row) {
            (State::Seeking, _) => return,
            (_, true) if self.copies.row.claim_all() => self.put_row(),
            (_, false) if has_sessions || self.copies.row.holder().is_some() || self.copies.row.claim_all() => {
                let tenure = self.stamp(io).0;
                self.void_holder(tenure)
            }
            _ => return,
        };
        self.finish(transaction, io);
    }

    /// The transaction that begins a tenure without copies.
    pub(super) fn void_holder(&mut self, tenure: u64) -> Transaction {
        self.next_row(tenure, None);
        self.put_row()
    }

    /// The transaction that begins a tenure with this holder, or with the rows in its place.
    pub(super) fn write_holder(&mut self, tenure: u64, holder: Option<EdgeId>) -> Transaction {
        let claims = &mut self.copies.claims;
        claims.edges.append(&mut claims.with_holder);
        let before = self.copies.row.clone();
        self.next_row(tenure, holder);
        if self.feature_level >= crate::levels::SAVED_SESSIONS {
            let nodes = self.failure_domains.close().iter().chain([&self.config.node]);
            self.copies.row.guard(nodes.copied(), &before);
        }
        self.put_row()
    }

    fn next_row(&mut self, tenure: u64, holder: Option<EdgeId>) {
        let copies = &mut self.copies;
        let mut row = copies.row.next(tenure, holder, self.term);
        if std::mem::take(&mut copies.claims.is_only_claim) {
            row.replace_claim(&copies.row);
        }
        // The row of a standby is its original's.
        if self.takeover.is_some() && copies.inherited.term() < self.term {
            row.inherit(&copies.inherited);
            for edge in &copies.claims.edges {
                row.claim(*edge);
            }
        }
        (copies.row, copies.claims.has_row) = (row, true);
    }

    fn put_row(&self) -> Transaction {
        let mut transaction = Transaction::of_shard();
        transaction.put(HolderRow::key(self.id), &self.copies.row);
        transaction
    }
}
