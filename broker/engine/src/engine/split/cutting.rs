//! The end of a shard under its old map, and the first term of its successors.

use super::SplitRow;
use super::copying::BATCH_BYTES;
use crate::engine::copies::HolderRow;
use crate::engine::lifecycle::endings::Endings;
use crate::engine::operations::scans::Scans;
use crate::engine::{Engine, Hooks, Io, Output, Role, Router, Service as _, Transaction};
use crate::link::{ShardId, Term, ToEdge};
use crate::split::Cut;
use crate::tables::{OwnSlot, Table};
use heronry_rows::{Batch, RowsError, Successor, Write};

/// A term of a shard, in a row.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct PeerTerm {
    #[prost(uint32, tag = "1")]
    shard: u32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint32, tag = "3")]
    round: u32,
}

impl PeerTerm {
    fn new(shard: ShardId, Term { term, round }: Term) -> Self {
        let shard = shard.0.into();
        Self { shard, term, round }
    }
}

impl Engine {
    /// Seals a shard that has no backlog.
    pub(super) fn seal_for_split(&mut self, io: &mut Io<'_>) {
        // No shard is cut before all are sealed, so these are terms under the old map.
        let known = |shard| PeerTerm::new(shard, self.peers.term(shard));
        self.split.row.sealed_terms = self.other_shards().map(known).collect();
        (self.split.row.is_sealed, self.split.drain) = (true, None);
        self.role = Role::Sealed;
        // Rows and edges bring this work to the next leader. Its results must not be evaluated here.
        (self.scans, self.endings) = (Scans::default(), Endings::default());
        self.actors.forget();
        self.save_split(Vec::new(), io);
    }

    /// Begins a term of a sealed shard. It needs no edge, and only takes the coordinator's steps.
    pub(in crate::engine) fn stay_sealed(&mut self, term: Term, io: &mut Io<'_>) {
        (self.term, self.role) = (term, Role::Sealed);
        io.out.push(Output::AllPeers { term });
        io.out.push(Output::Pause { term });
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Puts out the last batch of a sealed shard, unless the seal is not committed yet.
    pub(super) fn cut(&mut self, io: &mut Io<'_>) -> Result<(), RowsError> {
        let is_committed = self.engine.pipeline.uncommitted() == 0;
        let Some(successors) = self.engine.split.successors.as_ref().filter(|_| is_committed) else {
            return Ok(());
        };
        let (map, shards) = (successors.map.clone(), successors.shards.clone());
        let mut transaction = Transaction::of_shard();
        // A standby gets these writes, and the deletions, from its original's cut.
        let is_dormant = self.engine.is_dormant();
        if !self.engine.split.has_spilled && !is_dormant {
            self.services().cut(&mut transaction, &map, io)?;
        }
        debug_assert!(transaction.effects.is_empty(), "a cut has effects");
        // A cut that does not fit into an entry would leave the shard sealed for ever. The step is repeated.
        if transaction.writes.iter().map(Write::size).sum::<usize>() > BATCH_BYTES {
            self.engine.split.has_spilled = true;
            self.engine.propose_in_parts(transaction.writes, io);
            return Ok(());
        }

        let engine = &mut *self.engine;
        let (at, mut writes) = (engine.stamp(io), transaction.writes);
        let own_term = PeerTerm::new(engine.id, engine.term);
        let sealed = &engine.split.row;
        let row = SplitRow {
            shards: sealed.target,
            attempts: sealed.attempts,
            cut_at: at.0,
            former_terms: sealed.sealed_terms.iter().copied().chain([own_term]).collect(),
            terms_before: sealed.terms_before + engine.term.term,
            ..SplitRow::default()
        };
        writes.extend(shards.iter().map(|shard| row.write(*shard)));
        writes.extend(shards.iter().filter_map(|shard| engine.standby.write(*shard)));
        let new_shards = Vec::from_iter(shards.into_iter().filter(|shard| *shard != engine.id));
        if !is_dormant && !engine.alone && engine.feature_level >= crate::levels::COPIES {
            let first_row = |shard: &ShardId| HolderRow::of_successor(*shard, at.0, row.shards);
            writes.extend(new_shards.iter().map(first_row));
        }
        writes.extend(deletions(engine.own_slot()).into_iter().filter(|_| !is_dormant));
        let only = |slot: OwnSlot| slot.number()..slot.number() + 1;
        let successor = |shard: ShardId| Successor {
            shard: shard.0,
            slots: vec![
                map.slots_of(shard),
                only(OwnSlot::lasting(shard)),
                only(map.own_slot(shard)),
            ],
        };
        let cut = Cut {
            successors: new_shards.into_iter().map(successor).collect(),
            batch: Batch { at, writes },
        };
        engine.split.is_ending = true;
        io.out.push(Output::Cut(Box::new(cut)));
        Ok(())
    }
}

/// The deletions of a former own slot, around the tables that last in it.
fn deletions(slot: OwnSlot) -> Vec<Write> {
    let is_lasting = slot == OwnSlot::lasting(slot.shard());
    let stays = |number: &u8| is_lasting && Table::of_number(*number).is_some_and(Table::is_lasting);
    let (mut writes, mut first) = (Vec::new(), 0);
    for end in (0..u8::MAX).filter(stays).chain([u8::MAX]) {
        writes.extend((first < end).then(|| slot.deletion(first..end)));
        first = end.saturating_add(1);
    }
    writes
}

impl Engine {
    /// Announces that the shard leads: to the other shards, and to the edges. Soon after a cut the edges hear it only when
    /// all shards lead, for a message with QoS 0 that they have kept is lost if it meets a shard that does not.
    pub(in crate::engine) fn announce_leading(&mut self, io: &mut Io<'_>) {
        let (term, row, limits) = (self.term, &self.split.row, &self.config.limits);
        let since_cut = std::time::Duration::from_micros(io.now.0.saturating_sub(row.cut_at));
        if row.cut_at == 0 || since_cut >= limits.forward_timeout {
            let message = ToEdge::Leading;
            io.out.push(Output::AllEdges { term, message });
            return io.out.push(Output::AllPeers { term });
        }
        for former in &row.former_terms {
            // The cut ends that round. Until then its announcement is still about.
            let (shard, term, round) = (ShardId(former.shard as u16), former.term, former.round + 1);
            if shard != self.id {
                self.peers.admits(shard, Term { term, round });
            }
        }
        let leads_by = io.elapsed + limits.attach_timeout;
        self.split.leads_by = Some(leads_by);
        // Streams to other servers report once their edges have heard it. A new one would deliver their stanzas again.
        self.federation.await_reports(leads_by);
        io.out.push(Output::AllPeers { term });
        self.announce_to_edges(io);
    }

    /// Tells the edges that the shard leads, if that has waited for the other shards and need not any more.
    pub(in crate::engine) fn announce_to_edges(&mut self, io: &mut Io<'_>) {
        let Some(deadline) = self.split.leads_by else { return };
        if io.elapsed >= deadline || self.other_shards().all(|shard| self.peers.is_led(shard)) {
            self.split.leads_by = None;
            self.federation.await_reports(io.elapsed);
            let (term, message) = (self.term, ToEdge::Leading);
            io.out.push(Output::AllEdges { term, message });
        }
    }

    pub(in crate::engine) fn other_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        let own = self.id;
        let shards = (0..self.config.map.shards()).map(ShardId);
        shards.filter(move |shard| *shard != own)
    }
}
