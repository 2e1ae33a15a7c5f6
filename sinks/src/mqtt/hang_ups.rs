//! Hang-ups at a record. In MQTT 3.1.1 closing the connection is the only refusal of a publish (MQTT-3.3.5-2).
//!
//! A record is rejected when it has ended two connections on which nothing else was under way, and the second of them
//! had just taken another record. A link that breaks, or a broker that takes nothing, therefore rejects none. The
//! batch's further records of that topic need no such witness, unless they are smaller.

use heronry_mqtt::{Publish, QoS};

use super::{Bridge, outward::Outward};
use crate::{Position, Problem, RecordId};

/// Hang-ups during one batch. Then the sink has a problem, and goes on behind what is settled.
const HANG_UPS_MAX: usize = 64;

impl Bridge {
    /// As [`Self::deliver`], over as many connections as the records cost. The batch ends at `through`.
    pub(super) async fn deliver_past_hang_ups(&mut self, through: &Position) -> Result<(), Problem> {
        for _ in 0..HANG_UPS_MAX {
            let problem = match self.deliver().await {
                Err(problem) if self.link.has_hung_up && self.link.limits.qos_max != QoS::AtMostOnce => problem,
                outcome => return outcome,
            };
            let suspect = self.outward.rewind();
            self.reconnect().await.map_err(|_| problem)?;
            if let Some(suspect) = suspect {
                self.judge(suspect, through).await?;
            }
        }
        self.deliver().await
    }

    /// Tries the next record behind one that the other broker takes.
    async fn judge(&mut self, suspect: (RecordId, Publish), through: &Position) -> Result<(), Problem> {
        let sentence = format!("the other broker hangs up at the record {}", suspect.0);
        if !self.outward.has_rejected_like(&suspect.1) {
            let witnesses = self.outward.witnesses();
            if !self.takes_one_of(witnesses).await? && !self.takes_newest(through).await? {
                return Err(Problem(format!("{sentence}, and has taken no later one yet")));
            }
            if self.is_taken_alone(suspect).await? {
                return Ok(());
            }
        }
        self.outward.reject_next(sentence);
        Ok(())
    }

    async fn takes_one_of(&mut self, witnesses: Vec<(RecordId, Publish)>) -> Result<bool, Problem> {
        for (id, publish) in witnesses {
            if self.is_taken_alone((id, publish)).await? {
                self.outward.witnessed.insert(id);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the other broker takes a record from the end of the stream. It may hang up at all of a batch.
    async fn takes_newest(&mut self, after: &Position) -> Result<bool, Problem> {
        let (newest, now) = (self.context.cluster.newest(after).await, self.context.cluster.now());
        let witnesses = newest.iter().filter_map(|record| {
            let publish = self.crossing.outward(record, now).ok()??;
            let retain = publish.retain && self.link.limits.has_retain;
            Some((record.id, Publish { retain, ..publish }))
        });
        let witnesses = witnesses.collect();
        self.takes_one_of(witnesses).await
    }

    /// Sends one publish out of turn. Afterwards there is a connection in either case.
    pub(super) async fn is_taken_alone(&mut self, (id, publish): (RecordId, Publish)) -> Result<bool, Problem> {
        let (mut alone, qos) = (Outward::default(), QoS::AtLeastOnce);
        alone.push(id, Publish { qos, ..publish });
        let batch = std::mem::replace(&mut self.outward, alone);
        let outcome = self.deliver().await;
        let alone = std::mem::replace(&mut self.outward, batch);
        match outcome {
            Err(_) if self.link.has_hung_up => self.reconnect().await.map(|()| false),
            outcome => outcome.map(|()| alone.last_taken.is_some()),
        }
    }

    async fn reconnect(&mut self) -> Result<(), Problem> {
        let mut new = super::open((*self.context).clone()).await?;
        // A copy may have taken the session over.
        new.part_from_copy(&self.outward.ids).await?;
        let outward = std::mem::take(&mut self.outward);
        let last_sent = std::mem::take(&mut self.last_sent);
        *self = Self {
            outward,
            last_sent,
            ..new
        };
        Ok(())
    }
}
