//! Progress within a batch. A target that fails after every few records, such as one with a rate limit, would never get
//! beyond them if only whole batches were confirmed.

use std::future::pending;

use crate::Problem;
#[cfg(any(feature = "http", feature = "mqtt"))]
use crate::{Batch, Position, RecordId, Rejected, Written};

/// The problem that has ended a batch of which a part was confirmed. The runner gets it next.
#[derive(Default)]
pub(crate) struct Interruption(pub(crate) Option<Problem>);

impl Interruption {
    /// What is confirmed of a batch. After a problem that is the records up to the `settled` ones, which are in order.
    #[cfg(any(feature = "http", feature = "mqtt"))]
    pub(crate) fn confirm(
        &mut self,
        batch: &Batch,
        outcome: Result<(), Problem>,
        settled: &[RecordId],
        mut rejected: Vec<Rejected>,
    ) -> Result<Written, Problem> {
        let through: Position = match outcome {
            Ok(()) => batch.through.clone(),
            Err(problem) if settled.is_empty() => return Err(problem),
            Err(problem) => {
                self.0 = Some(problem);
                settled.iter().map(|id| (id.part, id.at)).collect()
            }
        };
        rejected.retain(|rejected| rejected.id.is_behind(&through));
        Ok(Written { through, rejected })
    }

    /// Refuses a further batch after an interrupted one.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        self.0.clone().map_or(Ok(()), Err)
    }

    /// Waits for ever unless a batch was interrupted.
    pub(crate) async fn problem(&self) -> Problem {
        match self.check() {
            Ok(()) => pending().await,
            Err(problem) => problem,
        }
    }
}
