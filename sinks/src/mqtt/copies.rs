//! Copies of a site's disks, and earlier states of them. Their hops have the stream and the generation of the original, so
//! the centre would take the records of one for repeats of the other's.
//!
//! The centre drops no record that is later than the last of its part, which it names in CONNACK. A site sends an earlier
//! one only if it has that last record, or else under a new generation.

use serde::{Deserialize, Serialize};

use super::{Bridge, Note};
use crate::{Problem, RecordId};

/// A generation that stands for the sink's own in hops.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Fork {
    /// The sink's generation. The fork ends with it.
    of: u64,
    generation: u64,
}

impl Bridge {
    /// The generation in its hops.
    pub(super) fn generation(&self) -> u64 {
        let fork = self.note.fork.filter(|fork| fork.of == self.context.generation);
        fork.map_or(self.context.generation, |fork| fork.generation)
    }

    /// Notes a fork if the centre would drop one of these records because of a copy's. That ends the connection with a
    /// problem, and the next one has the new generation.
    pub(super) async fn part_from_copy(&mut self, ids: &[RecordId]) -> Result<(), Problem> {
        if self.link.crossed.is_empty() {
            return Ok(());
        }
        let (cluster, generation) = (&self.context.cluster, self.generation());
        // A restored cluster lacks the last records of its original, and has all older ones in common with it.
        let (stream, restored_at) = (self.context.copy(), cluster.restores().pop().unwrap_or_default());
        for id in ids.iter().filter(|id| id.at >= restored_at) {
            let key = (stream, generation, id.part);
            let Some(&last) = self.link.crossed.get(&key).filter(|last| id.at <= **last) else {
                continue;
            };
            if !cluster.has_position(id.part, last).await? {
                let fork = Some(Fork {
                    of: self.context.generation,
                    generation: (cluster.now().as_micros() as u64).max(generation + 1),
                });
                let note = Note {
                    fork,
                    ..self.note.clone()
                };
                note.save(&self.context).await?;
                return Err(Problem(
                    "a copy or a later state of this cluster's disks has sent records to the other broker, so the bridge \
                     connects again and keeps its own apart from them"
                        .to_owned(),
                ));
            }
            self.link.crossed.remove(&key);
        }
        Ok(())
    }
}
