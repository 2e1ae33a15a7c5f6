//! Whether a refusal is the record's fault or the target's. This stands between the pump and every kind of target.
//!
//! A [`Transport`] only notes [`Answers`]. A record that is refused in words which could hold for all, such as a missing
//! right, is a *suspect*. It becomes a dead letter when the target takes another record. Until then the position stays
//! before it, later batches are tried, and at last the sink has a problem.

#[cfg(test)]
pub(crate) mod suite;

use std::{collections::HashSet, future::pending, mem::take, time::Duration};

use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::{Batch, Position, Problem, RecordId, Rejected, Target, Written};

/// Suspects in a row for which a record that was taken before them is no proof: the target may have changed since.
pub(crate) const SUSPECTS_MAX: usize = 16;

/// Refusals that are kept while in doubt. Full: the sink waits.
const DOUBTED_MAX: usize = 1 << 16;

/// How long a sink in doubt waits for later records, before it has a problem.
const LOOK_AHEAD: Duration = Duration::from_secs(1);

/// The connection to one kind of target. The methods without a description are those of [`Target`].
pub(crate) trait Transport: Send {
    /// Sends a batch, and returns the position up to which each record is safe or noted in `answers`.
    fn send<'a>(&'a mut self, batch: &'a Batch, answers: &'a mut Answers) -> BoxFuture<'a, Result<Position, Problem>>;

    fn resumed(&mut self) -> Option<Written> {
        None
    }

    fn restored_to(&self) -> Option<Position> {
        None
    }

    fn due(&self) -> Option<Instant> {
        None
    }

    fn warning(&self) -> Option<String> {
        None
    }

    fn broken(&mut self) -> BoxFuture<'_, Problem> {
        Box::pin(pending())
    }
}

/// What a target has said about the records that are not yet confirmed.
#[derive(Default)]
pub(crate) struct Answers {
    /// Records that are certainly at fault.
    pub(crate) rejected: Vec<Rejected>,
    /// How far a batch has come that ends with a problem. A target that fails after every few records, such as one with
    /// a rate limit, would never get beyond them if only whole batches were confirmed.
    pub(crate) reached: Position,
    suspects: Vec<Rejected>,
    /// In this batch.
    has_taken: bool,
}

/// A transport as the pump sees it.
pub(crate) struct Judged {
    transport: Box<dyn Transport>,
    answers: Answers,
    /// When it stops waiting for a record that settles a doubt. The time of writing is added.
    due: Option<Instant>,
    /// What has ended a batch of which a part was confirmed. The pump gets it next.
    problem: Option<Problem>,
}

impl Answers {
    /// The target has taken a record, so the suspects up to now are at fault.
    pub(crate) fn taken(&mut self) {
        self.has_taken = true;
        self.rejected.append(&mut self.suspects);
    }

    /// The target has refused a record, and might have refused any other in the same words.
    pub(crate) fn suspect(&mut self, refusal: Rejected) {
        // Waiting would not bring back a message that is in no stream.
        match refusal.id.part {
            RecordId::NO_PART => self.rejected.push(refusal),
            _ => self.suspects.push(refusal),
        }
    }

    /// How many records it has refused since it last took one.
    pub(crate) const fn suspects(&self) -> usize {
        self.suspects.len()
    }

    /// The sink's problem if nothing shows yet that the suspects are at fault.
    pub(crate) fn doubt(&self) -> Option<Problem> {
        let Rejected { id, reason } = self.suspects.first()?;
        let is_proven = self.has_taken && self.suspects() < SUSPECTS_MAX;
        (!is_proven).then(|| Problem(format!("the target takes no record from {id} on: {reason}")))
    }
}

impl Judged {
    pub(crate) fn new(transport: Box<dyn Transport>) -> Self {
        Self {
            transport,
            answers: Answers::default(),
            due: None,
            problem: None,
        }
    }

    async fn judge(&mut self, batch: &Batch) -> Result<Written, Problem> {
        self.problem.clone().map_or(Ok(()), Err)?;
        let patience = self
            .due
            .take()
            .map_or(LOOK_AHEAD, |due| due.duration_since(Instant::now()));
        let answers = &mut self.answers;
        (answers.has_taken, answers.reached) = (false, Position::new());
        let outcome = self.transport.send(batch, answers).await;
        let mut through = match (outcome, answers.doubt()) {
            (Ok(through), None) => {
                answers.rejected.append(&mut answers.suspects);
                let rejected = take(&mut answers.rejected);
                return Ok(Written { through, rejected });
            }
            (Ok(through), Some(problem)) => {
                if patience.is_zero() || answers.suspects() + answers.rejected.len() >= DOUBTED_MAX {
                    self.problem = Some(problem);
                }
                self.due = Some(Instant::now() + patience);
                through
            }
            (Err(problem), _) => {
                self.problem = Some(problem);
                take(&mut answers.reached)
            }
        };
        if let Some(first) = answers.suspects.first() {
            // If none of this batch is taken, the first suspect may be of an earlier one.
            let ids = batch.records.iter().map(|record| record.id);
            let before = ids.take_while(|id| answers.has_taken && *id != first.id);
            through = before
                .filter(|id| id.is_behind(&through))
                .map(|id| (id.part, id.at))
                .collect();
        }
        if let Some(problem) = self.problem.clone().filter(|_| through.is_empty()) {
            return Err(problem);
        }
        let rejected = answers
            .rejected
            .extract_if(.., |it| it.id.is_behind(&through))
            .collect();
        Ok(Written { through, rejected })
    }
}

impl Target for Judged {
    fn resumed(&mut self) -> Option<Written> {
        self.transport.resumed()
    }

    fn restored_to(&self) -> Option<Position> {
        self.transport.restored_to()
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Written, Problem>> {
        Box::pin(async move {
            let (mut written, mut seen) = (self.judge(batch).await?, HashSet::new());
            // Several rows of one record may be refused.
            written.rejected.retain(|it| seen.insert(it.id));
            Ok(written)
        })
    }

    fn due(&self) -> Option<Instant> {
        self.due.or_else(|| self.transport.due())
    }

    fn warning(&self) -> Option<String> {
        self.transport.warning()
    }

    fn broken(&mut self) -> BoxFuture<'_, Problem> {
        Box::pin(async move {
            match &self.problem {
                Some(problem) => problem.clone(),
                None => self.problem.insert(self.transport.broken().await).clone(),
            }
        })
    }
}
