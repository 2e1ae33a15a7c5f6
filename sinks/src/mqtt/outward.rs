//! The outward half of a bridge: the publishes of one batch, sent within the other broker's window.

use std::collections::{HashMap, HashSet};

use heronry_mqtt::{Ack, Packet, Publish, QoS, Reason};

use super::link::{Link, refusal};
use crate::{Problem, RecordId, Rejected};

/// Bytes that wait for the socket. Full: no further publish is encoded.
const BACKLOG_BYTES_MAX: usize = 256 << 10;

/// Records since the first in doubt. Full: the sink waits.
const DOUBTED_MAX: usize = 1 << 16;

/// Topics of which a record may show that the other broker takes any.
const WITNESSES_MAX: usize = 4;

/// The records of a batch that go out, and those of earlier batches that are [in doubt](Self::is_in_doubt).
#[derive(Default)]
pub(super) struct Outward {
    ids: Vec<RecordId>,
    /// Those of the last `ids`.
    publishes: Vec<Publish>,
    /// How many of `ids` are sent.
    sent: usize,
    /// After a hang-up, the window: it begins at 1 and grows with each answer.
    cautious_window: Option<usize>,
    /// Indexes into `ids`, by packet identifier.
    in_flight: HashMap<u16, usize>,
    last_id: u16,
    /// The first record with QoS 0. It counts only when a later ping has been answered.
    unanswered: Option<usize>,
    pub(super) rejected: Vec<Rejected>,
    /// Refusals that may hold for every record, such as a missing right. They are the records' only if the other broker
    /// takes one.
    suspects: Vec<(usize, Problem)>,
    pub(super) has_taken: bool,
    /// The last publish with QoS 0.
    witness: Option<(RecordId, Publish)>,
}

impl Outward {
    pub(super) fn push(&mut self, id: RecordId, publish: Publish) {
        self.ids.push(id);
        self.publishes.push(publish);
    }

    /// Sends as much as there is room for, and returns whether that was any.
    pub(super) fn send(&mut self, link: &mut Link) -> bool {
        let (before, window) = (
            self.sent,
            link.limits.window.min(self.cautious_window.unwrap_or(usize::MAX)),
        );
        while self.in_flight.len() < window
            && link.backlog() < BACKLOG_BYTES_MAX
            && let Some(mut publish) = self.unsent().first().cloned()
            && link.takes_turn()
        {
            let index = self.sent;
            self.sent += 1;
            if self.cautious_window.is_some() {
                publish.qos = link.limits.qos_max;
            }
            if publish.qos == QoS::AtMostOnce {
                self.unanswered.get_or_insert(index);
                self.witness = Some((self.ids[index], publish.clone()));
            } else {
                publish.id = self.free_id();
                self.in_flight.insert(publish.id, index);
            }
            link.send(&Packet::Publish(publish));
        }
        self.sent > before
    }

    /// Takes a PUBACK (§3.4.2.1).
    pub(super) fn acknowledged(&mut self, ack: &Ack) -> Result<(), Problem> {
        let Some(&index) = self.in_flight.get(&ack.id) else {
            return Ok(());
        };
        let id = self.ids[index];
        let refused = || refusal(&format!("refuses the record {id}"), ack.reason, &ack.properties);
        match ack.reason {
            reason if !reason.is_error() => self.has_taken = true,
            Reason::TOPIC_NAME_INVALID | Reason::PAYLOAD_FORMAT_INVALID | Reason::PACKET_TOO_LARGE => {
                self.rejected.push(Rejected {
                    id,
                    reason: refused().0,
                });
            }
            Reason::NOT_AUTHORIZED | Reason::IMPLEMENTATION_SPECIFIC_ERROR => self.suspects.push((index, refused())),
            _ => return Err(refused()),
        }
        self.in_flight.remove(&ack.id);
        self.cautious_window = self.cautious_window.map(|window| window + 1);
        Ok(())
    }

    /// Whether all are sent, and those with QoS 1 answered.
    pub(super) fn is_answered(&self) -> bool {
        self.unsent().is_empty() && self.in_flight.is_empty()
    }

    /// Whether there are suspects, and the other broker has taken no record.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.suspects.is_empty() && !self.has_taken
    }

    /// Whether later records may still settle a doubt, and there is room for them.
    pub(super) fn may_look_ahead(&self) -> bool {
        self.is_in_doubt() && self.ids.len() < DOUBTED_MAX
    }

    /// In doubt, repeats the last publish of QoS 0 with QoS 1, which is answered. Returns whether it does.
    pub(super) fn call_witness(&mut self) -> bool {
        let Some((id, mut publish)) = self.witness.take().filter(|_| self.is_in_doubt()) else {
            return false;
        };
        publish.qos = QoS::AtLeastOnce;
        self.push(id, publish);
        true
    }

    pub(super) const fn needs_ping(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Ends a batch whose answers, that to the ping included, have all come.
    pub(super) fn finish(&mut self) -> Result<(), Problem> {
        self.unanswered = None;
        if let Some((_, problem)) = self.suspects.first().filter(|_| !self.has_taken) {
            return Err(problem.clone());
        }
        Ok(())
    }

    /// Rejects the suspects if the other broker has taken a record.
    pub(super) fn settle_doubt(&mut self) {
        for (index, Problem(reason)) in self.suspects.extract_if(.., |_| self.has_taken) {
            let id = self.ids[index];
            self.rejected.push(Rejected { id, reason });
        }
    }

    /// The records before the first that is neither taken nor rejected.
    pub(super) fn settled(&self) -> &[RecordId] {
        let suspects = self.suspects.iter().map(|(index, _)| *index);
        let open = self.in_flight.values().copied().chain(self.unanswered).chain(suspects);
        &self.ids[..open.min().unwrap_or(self.sent)]
    }

    /// Frees the publishes when all are answered, and only their doubt is left.
    pub(super) fn forget_publishes(&mut self) {
        (self.publishes, self.unanswered) = (Vec::new(), None);
    }

    /// After a hang-up, makes the unanswered records unsent. Returns the first if it was all that a connection has had.
    pub(super) fn rewind(&mut self) -> Option<(RecordId, Publish)> {
        let was_alone = self.cautious_window.replace(1) == Some(1);
        let open = self
            .in_flight
            .drain()
            .map(|(_, index)| index)
            .chain(self.unanswered.take());
        let (from, until) = (open.min()?, self.sent);
        let again = HashSet::<_>::from_iter(&self.ids[from..until]);
        self.rejected.retain(|rejected| !again.contains(&rejected.id));
        self.suspects.retain(|(index, _)| *index < from);
        self.sent = from;
        was_alone.then(|| (self.ids[from], self.unsent()[0].clone()))
    }

    /// Records behind the next one that are unlike it: the first of some other topics, and the smallest.
    pub(super) fn witnesses(&self) -> Vec<(RecordId, Publish)> {
        let (all, mut topics) = (self.ids[self.sent..].iter().zip(self.unsent()), HashSet::new());
        let smallest = all
            .clone()
            .skip(1)
            .min_by_key(|(_, it)| it.topic.as_str().len() + it.payload.len());
        let firsts = all.filter(|(_, it)| topics.insert(it.topic.as_str())).skip(1);
        let chosen = firsts.take(WITNESSES_MAX).chain(smallest);
        chosen.map(|(id, publish)| (*id, publish.clone())).collect()
    }

    /// Gives up the first unsent record.
    pub(super) fn reject_next(&mut self, reason: String) {
        let id = self.ids[self.sent];
        self.rejected.push(Rejected { id, reason });
        self.sent += 1;
    }

    fn unsent(&self) -> &[Publish] {
        &self.publishes[self.publishes.len() + self.sent - self.ids.len()..]
    }

    fn free_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id % u16::MAX + 1;
            if !self.in_flight.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}
