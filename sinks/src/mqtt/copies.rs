//! Copies of a site's disks, and earlier states of them. Their hops have the stream and the generation of the original.
//!
//! The centre tells their records apart by the [epoch](crate::Record::epoch), which changes at each start. A machine that
//! is copied with its memory goes on in the same epoch. But the centre drops no record that is later than the last of
//! its part, which it names in CONNACK, and a site that lacks that record takes a new generation.

use serde::{Deserialize, Serialize};
use tracing::warn;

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

    /// The stream in the hop of a record with this time. The original of a restored cluster may have sent the older ones.
    pub(super) fn stream_of(&self, at: u64) -> u64 {
        let mut restores = self.context.cluster.restores().into_iter();
        restores
            .rfind(|restored_at| *restored_at <= at)
            .unwrap_or(self.context.stream_id)
    }

    /// Notes a fork if the centre's last record in the part of one of these is a copy's. That ends the connection with a
    /// problem, and the next one has the new generation.
    pub(super) async fn part_from_copy(&mut self, ids: &[RecordId]) -> Result<(), Problem> {
        if self.link.crossed.is_empty() {
            return Ok(());
        }
        for id in ids {
            let (stream, generation) = (self.stream_of(id.at), self.generation());
            let key = (stream, generation, id.part);
            let Some(&last) = self.link.crossed.get(&key) else {
                continue;
            };
            if !self.context.cluster.has_position(id.part, last).await? {
                if stream == self.context.copy() {
                    return self.fork().await;
                }
                // A restored cluster lacks the last records of its original, and has all older ones in common with it.
                if id.at <= last {
                    warn!(
                        sink = self.context.sink,
                        "records from before the restore count as sent by the original; if its machine was copied while \
                         it ran, and the copy has used the bridge, `heronry sink seek` sends them again"
                    );
                    self.link.crossed.retain(|(it, ..), _| *it != stream);
                }
            }
            self.link.crossed.remove(&key);
        }
        Ok(())
    }

    async fn fork(&mut self) -> Result<(), Problem> {
        let fork = Some(Fork {
            of: self.context.generation,
            generation: (self.context.cluster.now().as_micros() as u64).max(self.generation() + 1),
        });
        let note = Note {
            fork,
            ..self.note.clone()
        };
        note.save(&self.context).await?;
        Err(Problem(
            "a copy or a later state of this cluster's disks has sent records to the other broker, so the bridge connects \
             again and keeps its own apart from them"
                .to_owned(),
        ))
    }
}
