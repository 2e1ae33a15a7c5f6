//! The row that names the holder. By it a new leader tells current copies from stale ones.

use prost::Message;

use crate::engine::session::SessionRow;
use crate::engine::{Engine, Io};
use crate::link::{EdgeId, NodeId, ShardId, Term};
use crate::rows::damaged_row;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError, Write};

/// How deeply a row contains earlier ones.
const EARLIER_MAX: usize = 5;

/// The row of [`Table::Holder`]. Exposed sessions are shown nothing in a tenure before its row is committed.
///
/// During a takeover the row contains the one that the term has inherited. That one stays in force for each edge until the
/// leader has [claimed](Engine::claim_edge) the edge, so the sessions of a dead edge survive a further change of the leader.
///
/// A tenure *guards* the edges whose sessions are exposed in it. Such a session that has no copy of this tenure is unchanged,
/// so the row before decides about it. The fields for that are not set below feature level 32.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::engine) struct HolderRow {
    /// A stamp of the shard, so later rows have greater ones; 0 if there is no row.
    #[prost(uint64, tag = "1")]
    pub(in crate::engine) tenure: u64,
    #[prost(uint64, optional, tag = "2")]
    holder_node: Option<u64>,
    #[prost(uint64, tag = "3")]
    holder_start: u64,
    #[prost(uint64, tag = "4")]
    term: u64,
    #[prost(uint32, tag = "5")]
    round: u32,
    /// The term of the row that this one has replaced.
    #[prost(uint64, tag = "6")]
    former_term: u64,
    #[prost(uint32, tag = "7")]
    former_round: u32,
    #[prost(message, optional, boxed, tag = "8")]
    earlier: Option<Box<Self>>,
    /// The edges for which `earlier` is void.
    #[prost(message, repeated, tag = "9")]
    claimed: Vec<ClaimedEdge>,
    /// The nodes of the guarded edges.
    #[prost(uint64, repeated, tag = "10")]
    guarded: Vec<u64>,
    #[prost(message, optional, boxed, tag = "11")]
    before: Option<Box<Self>>,
    /// Whether the rows of the sessions take the place of a holder.
    #[prost(bool, tag = "12")]
    pub(in crate::engine) is_in_rows: bool,
    /// In the first row of a successor: the number of shards after its split.
    #[prost(uint32, tag = "13")]
    split: u32,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ClaimedEdge {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(uint64, tag = "2")]
    start: u64,
}

impl From<EdgeId> for ClaimedEdge {
    fn from(edge: EdgeId) -> Self {
        let (node, start) = (edge.node.0, edge.start);
        Self { node, start }
    }
}

impl HolderRow {
    pub(super) fn key(shard: ShardId) -> Key {
        shard_key(Table::Holder, OwnSlot::lasting(shard), &[])
    }

    /// The row that replaces this one.
    pub(super) fn next(&self, tenure: u64, holder: Option<EdgeId>, Term { term, round }: Term) -> Self {
        Self {
            tenure,
            holder_node: holder.map(|holder| holder.node.0),
            holder_start: holder.map_or(0, |holder| holder.start),
            term,
            round,
            former_term: self.term,
            former_round: self.round,
            ..Self::default()
        }
    }

    /// The first row of a shard that a split into so many makes at that stamp. It voids the tenures of the ancestor.
    pub(in crate::engine) fn of_successor(shard: ShardId, tenure: u64, split: u32) -> Write {
        let row = Self {
            tenure,
            split,
            ..Self::default()
        };
        Write::Put(Self::key(shard), row.encode_to_vec().into())
    }

    /// Guards the edges on these nodes.
    pub(super) fn guard(&mut self, nodes: impl Iterator<Item = NodeId>, before: &Self) {
        (self.guarded, self.is_in_rows) = (nodes.map(|node| node.0).collect(), self.holder().is_none());
        self.before = before.shortened(EARLIER_MAX);
    }

    pub(in crate::engine) fn guards(&self, edge: EdgeId) -> bool {
        self.guarded.contains(&edge.node.0)
    }

    /// The row that is in force for those sessions of an edge that have no copy of this tenure.
    pub(in crate::engine) fn before(&self, edge: EdgeId) -> Option<&Self> {
        Some(self.before.as_ref().filter(|_| self.guards(edge))?.of(edge))
    }

    /// The row that decides about a session of that edge which is unchanged in this tenure, even if the edge is claimed.
    pub(in crate::engine) fn behind(&self, edge: EdgeId) -> Option<&Self> {
        self.before(edge).or_else(|| Some(self.earlier.as_ref()?.of(edge)))
    }

    /// All exposed sessions have a copy of this tenure.
    pub(super) fn forget_before(&mut self) {
        self.before = None;
    }

    /// Keeps the row that a takeover has inherited.
    pub(super) fn inherit(&mut self, inherited: &Self) {
        self.earlier = inherited.shortened(EARLIER_MAX);
    }

    /// Takes the place of a row that has only claimed edges. That has shown exposed sessions nothing, so it does not count.
    pub(super) fn replace_claim(&mut self, claim: &Self) {
        (self.former_term, self.former_round) = (claim.former_term, claim.former_round);
    }

    fn shortened(&self, rows: usize) -> Option<Box<Self>> {
        let rest = rows.checked_sub(1)?;
        let [earlier, before] = [&self.earlier, &self.before].map(|row| row.as_ref()?.shortened(rest));
        Some(Box::new(Self {
            earlier,
            before,
            ..self.clone()
        }))
    }

    /// Voids the earlier rows for an edge. Returns whether that changes anything.
    pub(super) fn claim(&mut self, edge: EdgeId) -> bool {
        let is_new = self.earlier.is_some() && !self.claimed.contains(&edge.into());
        self.claimed.extend(is_new.then(|| ClaimedEdge::from(edge)));
        is_new
    }

    /// Voids the earlier rows for all edges. Returns whether there were any.
    pub(super) fn claim_all(&mut self) -> bool {
        self.claimed.clear();
        self.earlier.take().is_some()
    }

    /// The row that is in force for the sessions of an edge.
    pub(in crate::engine) fn of(&self, edge: EdgeId) -> &Self {
        match &self.earlier {
            Some(earlier) if !self.claimed.contains(&edge.into()) => earlier.of(edge),
            _ => self,
        }
    }

    /// The process that holds the copies.
    pub(in crate::engine) fn holder(&self) -> Option<EdgeId> {
        let (node, start) = (NodeId(self.holder_node?), self.holder_start);
        Some(EdgeId { node, start })
    }

    /// The term in which it was written.
    pub(in crate::engine) fn term(&self) -> Term {
        let Self { term, round, .. } = *self;
        Term { term, round }
    }

    /// Whether a session is still as the leader of that term has left it. If this tenure has begun since, that takes the
    /// holder's word that it `lacks_copy`: the session has then been shown nothing.
    pub(in crate::engine) fn admits_state_of(&self, term: Term, lacks_copy: bool) -> bool {
        let former = Term {
            term: self.former_term,
            round: self.former_round,
        };
        term >= self.term() || (lacks_copy && term >= former)
    }

    /// Whether a session is still as its row says, which a resumption or a [save](super::saving) has written.
    pub(in crate::engine) fn admits_row(&self, row: &SessionRow, lacks_copy: bool) -> bool {
        row.tenure > self.tenure
            || ((lacks_copy || self.is_in_rows) && row.tenure == self.tenure)
            || (self.split != 0 && row.split == self.split)
    }
}

impl Engine {
    /// Reads the row at the beginning of a round.
    pub(in crate::engine) fn load_holder(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let key = HolderRow::key(self.id);
        self.copies.row = HolderRow::decode(io.rows.row(&key)?.unwrap_or_default()).map_err(|_| damaged_row(&key))?;
        self.copies.inherited = self.copies.row.clone();
        Ok(())
    }
}
