//! Copies of a sink: a cluster that is restored from a backup has the sinks of the original, which may still be running.
//!
//! Each copy moves only a row of its own in `heronry_positions`, and begins where the one that it descends from is. A copy
//! of a disk knows nothing of its original, so the two share a row until one finds a position there that is not its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::position::State;
use crate::{
    Context, Position, Problem,
    writers::{Writers, now},
};

/// What the sentences about a [`Fork`] begin with.
pub(super) const MOVED: &str = "a copy or a later state of this cluster's disks has moved its position in the database";

/// A sink's place among its copies.
pub(super) struct Lineage {
    stream_id: u64,
    /// The times of [restores](crate::Cluster::restores) and of forks. The last is the key of its row.
    partings: BTreeMap<u64, Option<Fork>>,
    pub(super) writers: Writers,
}

/// Where a sink was when it left its row to a copy of the cluster's disks.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Fork {
    at: u64,
    generation: u64,
    position: Position,
}

impl Lineage {
    pub(super) fn of(context: &Context, forks: &[Fork]) -> Self {
        let restores = context.cluster.restores().into_iter().map(|at| (at, None));
        let partings = BTreeMap::from_iter(restores.chain(forks.iter().map(|fork| (fork.at, Some(fork.clone())))));
        Self {
            stream_id: context.stream_id,
            writers: Writers::since(partings.keys().last().copied().unwrap_or_default()),
            partings,
        }
    }

    /// The number in the key of its row.
    pub(super) fn copy(&self) -> u64 {
        self.partings.keys().last().copied().unwrap_or(self.stream_id)
    }

    /// The state with which a copy begins, out of the other rows with its name and table.
    pub(super) fn inherited(&self, others: &BTreeMap<u64, State>) -> Option<State> {
        let parents = std::iter::once(&self.stream_id).chain(self.partings.keys());
        let steps = parents.zip(&self.partings);
        let (state, (&parted_at, fork)) = steps.filter_map(|(it, next)| Some((others.get(it)?, next))).last()?;
        let mut state = State {
            written_at: 0,
            ..state.clone()
        };
        // Later records of the original are none of this cluster's.
        state.position.values_mut().for_each(|at| *at = parted_at.min(*at));
        if let Some(fork) = fork {
            // A database that is restored may be behind the fork.
            let behind = Some(&state.position).filter(|_| state.generation == fork.generation);
            let at_most = |part| behind.map_or(u64::MAX, |it| it.get(part).copied().unwrap_or_default());
            state = State {
                generation: fork.generation,
                position: Position::from_iter(fork.position.iter().map(|(part, at)| (*part, at_most(part).min(*at)))),
                ..State::default()
            };
        }
        // An earlier restore of the same backup may have written some.
        state.known_until = state.known_until.max(parted_at);
        Some(state)
    }

    /// The fork that the sink needs, if a copy of the cluster's disks has moved its row.
    pub(super) async fn fork(&self, context: &Context, state: &State) -> Result<Option<Fork>, Problem> {
        let (cluster, parted_at) = (&context.cluster, self.partings.keys().last().copied().unwrap_or(0));
        let mut is_moved = false;
        for (part, own) in context
            .position
            .iter()
            .filter(|_| state.generation >= context.generation)
        {
            if let Some(at) = state.position.get(part).filter(|at| **at > parted_at.max(*own)) {
                is_moved = is_moved || !cluster.has_position(*part, *at).await?;
            }
        }
        if is_moved && context.position.len() < cluster.parts() {
            return Err(Problem(format!("{MOVED}, and it takes another when all shards answer")));
        }
        Ok(is_moved.then(|| Fork {
            at: (cluster.now().as_micros() as u64).max(self.copy() + 1),
            generation: context.generation,
            position: context.position.clone(),
        }))
    }

    /// Notes in the own state that other copies may have written the records which they have in common with this one.
    pub(super) fn shares(&self, own: &mut State, others: &BTreeMap<u64, State>) {
        let partings = others.keys().filter(|copy| **copy != self.stream_id);
        own.known_until = partings.fold(own.known_until, |last, at| last.max(*at));
    }

    /// Notes in the own state that rows are written, and looks whether other copies write too.
    pub(super) fn writes(&mut self, own: &mut State, others: &BTreeMap<u64, State>) {
        own.written_at = now();
        for copy in others.values().filter(|it| it.original == self.stream_id) {
            self.writers.other_wrote(copy.written_at);
        }
    }
}
