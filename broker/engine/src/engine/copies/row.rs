//! The row that names the holder. By it a new leader tells current copies from stale ones.

use prost::Message;

use crate::engine::{Engine, Io};
use crate::link::{EdgeId, NodeId, ShardId, Term};
use crate::rows::damaged_row;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, RowsError};

/// The row of [`Table::Holder`]. Exposed sessions are shown nothing in a tenure before its row is committed.
#[derive(Clone, Copy, PartialEq, prost::Message)]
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
}

impl HolderRow {
    pub(super) fn key(shard: ShardId) -> Key {
        shard_key(Table::Holder, OwnSlot::lasting(shard), &[])
    }

    /// The row that replaces this one.
    pub(super) fn next(self, tenure: u64, holder: Option<EdgeId>, Term { term, round }: Term) -> Self {
        Self {
            tenure,
            holder_node: holder.map(|holder| holder.node.0),
            holder_start: holder.map_or(0, |holder| holder.start),
            term,
            round,
            former_term: self.term,
            former_round: self.round,
        }
    }

    /// The process that holds the copies.
    pub(in crate::engine) fn holder(&self) -> Option<EdgeId> {
        let (node, start) = (NodeId(self.holder_node?), self.holder_start);
        Some(EdgeId { node, start })
    }

    /// The term in which it was written.
    pub(super) fn term(&self) -> Term {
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

    /// Whether a session is still as its row says, which a resumption has written in that tenure.
    pub(in crate::engine) fn admits_row_of(&self, tenure: u64, lacks_copy: bool) -> bool {
        tenure > self.tenure || (lacks_copy && tenure == self.tenure)
    }
}

impl Engine {
    /// Reads the row at the beginning of a round.
    pub(in crate::engine) fn load_holder(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let key = HolderRow::key(self.id);
        self.copies.row = HolderRow::decode(io.rows.row(&key)?.unwrap_or_default()).map_err(|_| damaged_row(&key))?;
        Ok(())
    }
}
