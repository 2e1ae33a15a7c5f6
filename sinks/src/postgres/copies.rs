//! Copies of a sink: a cluster that is restored from a backup has the sinks of the original, which may still be running.
//!
//! Each copy moves only a row of its own in `heronry_positions`, and begins where the one that it descends from is.

use std::{collections::BTreeMap, time::UNIX_EPOCH};

use super::position::State;
use crate::Context;

/// A copy counts as running for so long after it has written, in microseconds.
const RUNS_FOR: u64 = 300_000_000;

/// A sink's place among its copies.
pub(super) struct Lineage {
    stream_id: u64,
    /// See [`Cluster::restores`](crate::Cluster::restores).
    restores: Vec<u64>,
    /// When another copy has last written while this one existed.
    other_wrote_at: u64,
}

impl Lineage {
    pub(super) fn of(context: &Context) -> Self {
        Self {
            stream_id: context.stream_id,
            restores: context.cluster.restores(),
            other_wrote_at: 0,
        }
    }

    /// The state with which a restored sink begins, out of the other rows with its name and table.
    pub(super) fn inherited(&self, others: &BTreeMap<u64, State>) -> Option<State> {
        let copies = [&[self.stream_id], &self.restores[..]].concat();
        let (state, parted_at) = copies
            .windows(2)
            .rev()
            .find_map(|pair| Some((others.get(&pair[0])?, pair[1])))?;
        let mut state = State {
            written_at: 0,
            ..state.clone()
        };
        // Later records of the original are none of this cluster's.
        state.position.values_mut().for_each(|at| *at = parted_at.min(*at));
        // An earlier restore of the same backup may have written some.
        state.known_until = state.known_until.max(parted_at);
        Some(state)
    }

    /// Notes in the own state that rows are written, and looks whether other copies write too.
    pub(super) fn writes(&mut self, own: &mut State, others: &BTreeMap<u64, State>) {
        own.written_at = now();
        let began_at = self.restores.last().copied().unwrap_or_default();
        let copies = others
            .values()
            .filter(|it| it.original == self.stream_id && it.written_at > began_at);
        self.other_wrote_at = copies.fold(self.other_wrote_at, |last, it| last.max(it.written_at));
    }

    pub(super) fn warning(&self) -> Option<String> {
        let sentence = "it writes, and so does the same sink of another cluster, since one was restored from a backup: \
                        `heronry sink pause` stops the one that should not";
        (now() < self.other_wrote_at.saturating_add(RUNS_FOR)).then(|| sentence.to_owned())
    }
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}
