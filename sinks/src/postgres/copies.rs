//! Copies of a sink: a cluster that is restored from a backup has the sinks of the original, which may still be running.
//!
//! Each copy moves only a row of its own in `heronry_positions`, and begins where the one that it descends from is.

use std::collections::BTreeMap;

use super::position::State;
use crate::{
    Context,
    writers::{Writers, now},
};

/// A sink's place among its copies.
pub(super) struct Lineage {
    stream_id: u64,
    /// See [`Cluster::restores`](crate::Cluster::restores).
    restores: Vec<u64>,
    pub(super) writers: Writers,
}

impl Lineage {
    pub(super) fn of(context: &Context) -> Self {
        Self {
            stream_id: context.stream_id,
            restores: context.cluster.restores(),
            writers: Writers::of(context),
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
        for copy in others.values().filter(|it| it.original == self.stream_id) {
            self.writers.other_wrote(copy.written_at);
        }
    }
}
