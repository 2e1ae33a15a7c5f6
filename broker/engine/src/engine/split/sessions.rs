//! The connected sessions that go to new shards. Those inherit no memory, and an edge may die before it attaches.
//!
//! So passes [save](Engine::save_session) each resumable one that has changed since it was last saved. They begin while the
//! shard still serves, which leaves only the busy sessions to the drain. The seal waits for a pass that finds none. Only the
//! first pass reads the records of idle sessions.

use std::hash::BuildHasher;

use crate::engine::session::Session;
use crate::engine::{BatchNo, Engine, Io};
use heronry_xmpp::jid;

/// Sessions that one slice saves, and the bytes of their rows.
const SLICE: (usize, usize) = (512, 512 << 10);

/// Sessions whose records one slice reads.
const READ_MAX: usize = 1024;

/// The passes of one round, for one number of shards.
#[derive(Debug, Default)]
pub(super) struct Passes {
    hasher: hashbrown::DefaultHashBuilder,
    /// The [`Self::digest`] that each session had at its last turn, by its number.
    digests: Vec<u64>,
    /// The number at which the pass goes on; 0 between two passes.
    next: u32,
    /// The last batch of the last slice.
    batch: BatchNo,
    /// How many sessions this pass has saved, and the one before.
    saved: (usize, Option<usize>),
    /// Whether further passes would hardly shorten the drain.
    has_caught_up: bool,
}

impl Passes {
    /// Changes with all that a device can notice of its session. Its presence changes only with a frame.
    fn digest(&self, session: &Session) -> u64 {
        let (outbound, flags) = (&session.outbound, session.flags.as_deref());
        self.hasher.hash_one((
            (session.id, session.edge, session.conn),
            session.managed.as_ref().map(|managed| &managed.id_hash),
            (session.inbound.accepted(), outbound.last(), outbound.released()),
            outbound.unreleased().count(),
            flags.map(|it| (it.directed.len(), it.interests.as_ref().map(|it| it.since.0))),
        ))
    }

    fn end(&mut self) {
        let (saved, before) = self.saved;
        self.has_caught_up |= saved <= SLICE.0 || before.is_some_and(|before| saved * 4 > before * 3);
        (self.next, self.saved) = (0, (0, Some(saved)));
    }
}

impl Engine {
    fn saves_for_split(&self) -> bool {
        self.split.successors.is_some() && !self.alone && self.feature_level >= crate::levels::SAVED_SESSIONS
    }

    /// Whether a drain would find few sessions to save.
    pub(super) fn has_saved_most(&self) -> bool {
        self.split.passes.has_caught_up || !self.saves_for_split()
    }

    /// Goes on with a pass that is under way, or with the next one if that saves time in the drain.
    pub(super) fn continue_saving(&mut self, io: &mut Io<'_>) {
        if self.split.passes.next > 0 || !self.has_saved_most() {
            self.save_for_split(io);
        }
    }

    /// Does the next slice, if the last one is committed. Returns `false` if that was a whole pass, and has saved nothing.
    pub(in crate::engine) fn save_for_split(&mut self, io: &mut Io<'_>) -> bool {
        if !self.saves_for_split() {
            return false;
        }
        if !self.is_leading() || self.takeover.is_some() || !self.pipeline.is_committed(self.split.passes.batch) {
            return true;
        }
        let mut passes = std::mem::take(&mut self.split.passes);
        // Devices wait for a drain, so its slices are never smaller.
        let paced = |full| {
            if self.split.is_draining() {
                full
            } else {
                self.paced(full)
            }
        };
        let most = (paced(SLICE.0), paced(SLICE.1));
        let (first, mut read, mut saved, mut bytes) = (passes.next, 0, 0, 0);
        while (read < READ_MAX && saved < most.0 && bytes < most.1)
            && let Some((index, is_changed)) = self.sessions.take_changed(passes.next)
        {
            let number = passes.next as usize;
            passes.next += 1;
            if passes.digests.len() <= number {
                passes.digests.push(0);
            } else if !is_changed {
                continue;
            }
            read += 1;
            let Some(session) = self
                .sessions
                .get(index)
                .filter(|it| it.is_resumable() && it.is_attached())
            else {
                continue;
            };
            let digest = passes.digest(session);
            let stays = |it: &super::Successors| it.map.shard_of(jid::slot(session.full.bare_str())) == self.id;
            if std::mem::replace(&mut passes.digests[number], digest) != digest
                && !self.split.successors.as_deref().is_some_and(stays)
            {
                (saved, bytes) = (saved + 1, bytes + self.save_session(index, io));
                passes.batch = self.pipeline.waits_for(None);
            }
        }
        passes.saved.0 += saved;
        if !self.sessions.is_beyond(passes.next) {
            passes.end();
        }
        let is_partial = first > 0 || passes.next > 0;
        self.split.passes = passes;
        is_partial || saved > 0
    }
}
