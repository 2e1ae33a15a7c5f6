//! The drain before a seal: the shard finishes what its successors could not take over.
//!
//! Edges are paused and timers stand still, so no new work comes. What is on its way is still evaluated, since no sender
//! repeats a message with QoS 0. Paused edges confirm nothing, so whatever waits for them gets its row.

use std::time::Duration;

use crate::engine::session::Queued;
use crate::engine::{Engine, Hooks, Io, Output, Router, Service as _, SessionIndex};
use crate::split::DRAIN_TIMEOUT;

/// How long a drain also waits for unanswered messages. Edges repeat their frames, so these hold up no split for long.
const ANSWERS_AWAITED: Duration = Duration::from_millis(300);

/// Deliveries that get their rows in one step, and their bytes.
const KEPT: (usize, usize) = (512, 512 << 10);

/// A drain that is under way.
#[derive(Debug)]
pub(super) struct Drain {
    since: Duration,
    /// The session at which the search for deliveries without a row goes on; `None`: it begins anew.
    next_session: Option<SessionIndex>,
}

impl Engine {
    /// Pauses the edges, and saves the attempt.
    pub(super) fn begin_draining(&mut self, io: &mut Io<'_>) {
        self.split.drain = Some(Drain {
            since: io.elapsed,
            next_session: None,
        });
        self.split.leads_by = None;
        io.out.push(Output::Pause { term: self.term });
        self.read_outbox_ends(io);
        self.save_split(Vec::new(), io);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes the place of a tick: gives the attempt up when its time is over.
    pub(in crate::engine) fn tick_drain(&mut self, io: &mut Io<'_>) {
        let split = &self.engine.split;
        let is_over = |drain: &Drain| io.elapsed >= drain.since + DRAIN_TIMEOUT;
        if !split.is_ending && split.drain.as_ref().is_some_and(is_over) {
            self.engine.serve_again(Vec::new(), io);
        }
    }

    /// Drives the work of durable effects and services on, after a run of messages. Returns how much is left.
    #[cold]
    pub(in crate::engine) fn drain_effects(&mut self, io: &mut Io<'_>) -> u64 {
        self.commit_overdue_notifications(io);
        self.perform_ready(io);
        let of_services = self.services().drain(io);
        self.perform_ready(io);
        self.report_done(io);
        self.perform_ready(io);
        of_services + self.engine.peers.backlog()
    }

    /// Drives all work on. Returns the backlog, which is 0 when the shard may be sealed.
    pub(super) fn drain_all(&mut self, io: &mut Io<'_>) -> u64 {
        if self.engine.is_dormant() {
            return self.engine.pipeline.uncommitted();
        }
        self.administration().tick_commands(io);
        if let Some(all) = self.engine.all_awake() {
            self.engine.tick_components(all, io);
        }
        self.engine.store_all_waiting(io);
        let has_deliveries = self.engine.keep_deliveries(io);
        let effects = self.drain_effects(io);
        let has_changed = self.engine.save_for_split(io) || has_deliveries;
        let engine = &*self.engine;
        let is_early = |drain: &Drain| io.elapsed < drain.since + ANSWERS_AWAITED;
        let unanswered = match engine.split.drain.as_ref().is_some_and(is_early) {
            true => engine.peers.forwards() + engine.actors.load().1 + usize::from(engine.has_endings()),
            false => 0,
        };
        let in_memory = engine.commands.announcements() + engine.components.presence_walks() + engine.copies.backlog();
        effects + engine.pipeline.uncommitted() + (unanswered + in_memory + usize::from(has_changed)) as u64
    }
}

impl Engine {
    /// Goes on with [`Engine::keep_deliveries`] once its last slice is committed.
    pub(super) fn continue_keeping_deliveries(&mut self, io: &mut Io<'_>) {
        let has_more = |drain: &Drain| drain.next_session.is_some();
        if self.split.drain.as_ref().is_some_and(has_more) && self.pipeline.uncommitted() == 0 {
            self.keep_deliveries(io);
        }
    }

    /// Writes rows for a slice of the deliveries whose copies are only in this shard's memory and at an edge. Successors
    /// inherit no memory, and that edge may die before it attaches. Returns whether any session may have had such a delivery.
    fn keep_deliveries(&mut self, io: &mut Io<'_>) -> bool {
        // The edge of a lone node dies only together with its shards.
        let Some(drain) = self.split.drain.as_mut().filter(|_| !self.alone) else {
            return false;
        };
        let from = drain.next_session.take();
        let sessions = self.sessions.busy().skip_while(|(index, _)| Some(*index) < from);
        let sessions = sessions.filter(|(_, session)| session.outbound.unreleased().any(Queued::is_safe_without_row));
        let indexes: Vec<_> = sessions.map(|(index, _)| index).take(KEPT.0 + 1).collect();
        let (mut kept, mut bytes) = (0, 0);
        for index in indexes {
            while kept < KEPT.0
                && bytes < KEPT.1
                && let Some(size) = self.keep_delivery(index, io)
            {
                (kept, bytes) = (kept + 1, bytes + size);
            }
            if let Some(drain) = self.split.drain.as_mut().filter(|_| kept >= KEPT.0 || bytes >= KEPT.1) {
                drain.next_session = Some(index);
                break;
            }
        }
        from.is_some() || kept > 0
    }
}
